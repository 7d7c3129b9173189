"""Parsing of listeners (NAME://HOST:PORT) and of their security protocols.

listener.security.protocol.map gives each name's protocol. A name that is itself a protocol needs no entry. The listeners in
controller.listener.names (usually CONTROLLER) serve the metadata quorum (kraft_quorum.py), not Kafka clients.
"""

from __future__ import annotations

from collections.abc import Container
from typing import TYPE_CHECKING, NamedTuple

from pykbroker.base.text.addresses import bracket_host, split_address
from pykbroker.base.text.words import parse_list
from pykbroker.errors import ConfigError

if TYPE_CHECKING:
    from pykbroker.config.broker import BrokerConfig

PROTOCOLS = ("PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL")

PLACEHOLDERS = "${}<>"
"""Characters of an unexpanded variable. `docker run --env-file` expands none, and wurstmeister's image runs a command."""


class ListenerAddress(NamedTuple):
    """An address to bind or to advertise. An empty host binds all interfaces, and port 0 picks a free port."""

    name: str
    host: str
    port: int
    protocol: str = "PLAINTEXT"

    def __str__(self) -> str:
        return f"{self.name}://{bracket_host(self.host)}:{self.port}"


def parse_listeners(setting: str, text: str) -> tuple[ListenerAddress, ...]:
    """Parse a comma-separated list of listeners, or raise ConfigError."""
    found = tuple(_parse_listener(setting, text, part) for part in parse_list(text))
    if not found:
        raise ConfigError(
            setting, text, "no listener; give NAME://HOST:PORT, such as PLAINTEXT://127.0.0.1:9092"
        )
    names = [listener.name for listener in found]
    if len(set(names)) != len(names):
        raise ConfigError(setting, text, "two listeners have the same name; give each a unique name")
    return found


def _parse_listener(setting: str, text: str, part: str) -> ListenerAddress:
    name, colons, address = part.partition("://")
    if any(char in address for char in PLACEHOLDERS):
        raise ConfigError(
            setting, text, f"{address!r} contains an unexpanded placeholder; write the host name"
        )
    parsed = split_address(address) if colons and name else None
    if parsed is None:
        raise ConfigError(
            setting, text, f"{part!r} is not NAME://HOST:PORT, such as PLAINTEXT://127.0.0.1:9092"
        )
    return ListenerAddress(name.upper(), *parsed)


def parse_protocol_map(setting: str, text: str) -> dict[str, str]:
    """Return the security protocol of each listener name, or raise ConfigError."""
    found: dict[str, str] = {}
    for part in parse_list(text):
        name, colon, protocol = (piece.strip() for piece in part.rpartition(":"))
        if not colon or not name or protocol.upper() not in PROTOCOLS:
            fix = f"{part!r} is not NAME:PROTOCOL; protocols are {', '.join(PROTOCOLS)}"
            raise ConfigError(setting, text, fix)
        found[name.upper()] = protocol.upper()
    return found


def security_protocol(name: str, protocols: dict[str, str]) -> str | None:
    """Return a listener's security protocol, or None if it is not defined."""
    return protocols.get(name) or (name if name in PROTOCOLS else None)


def parse_broker_listeners(
    listeners: str, protocol_map: str, controller_names: Container[str], setting: str = "listeners"
) -> tuple[ListenerAddress, ...]:
    """Parse `listeners` or `advertised.listeners`, omitting controller listeners and adding each protocol.

    `setting` is the name to use in a ConfigError.
    """
    protocols = parse_protocol_map("listener.security.protocol.map", protocol_map)
    parsed = []
    for listener in parse_listeners(setting, listeners):
        if listener.name in controller_names:
            continue
        protocol = security_protocol(listener.name, protocols)
        if protocol is None:
            fix = f"no protocol for {listener.name}; add {listener.name}:PLAINTEXT to listener.security.protocol.map"
            raise ConfigError(setting, listeners, fix)
        parsed.append(listener._replace(protocol=protocol))
    if not parsed:
        raise ConfigError(
            setting, listeners, "only controller listeners; add one for clients, such as PLAINTEXT://:9092"
        )
    return tuple(parsed)


def broker_listeners(config: BrokerConfig) -> tuple[ListenerAddress, ...]:
    """Return the listeners for clients and brokers, without the controller listeners. Raise ConfigError."""
    if is_controller_only(config):
        return ()
    return parse_broker_listeners(
        config.value("listeners") or "",
        config.value("listener.security.protocol.map") or "",
        controller_names(config),
    )


def listener_protocol(config: BrokerConfig, listener: str) -> str:
    """Return the security.protocol that a client needs on a listener."""
    return next((each.protocol for each in broker_listeners(config) if each.name == listener), "PLAINTEXT")


def advertised_listeners(config: BrokerConfig) -> tuple[ListenerAddress, ...] | None:
    """Return the advertised listeners, or None if they are not set and each client gets the address that it connected to."""
    text = config.value("advertised.listeners")
    if not text or is_controller_only(config):
        return None
    protocols = config.value("listener.security.protocol.map") or ""
    return parse_broker_listeners(text, protocols, controller_names(config), "advertised.listeners")


def is_controller_only(config: BrokerConfig) -> bool:
    """Return whether the node is only a controller. Such a node may still be given the brokers' settings."""
    return config.listing("process.roles") == ["controller"]


def get_controller_listeners(config: BrokerConfig) -> tuple[ListenerAddress, ...]:
    """Return the controller listeners in `listeners`, each with its security protocol. Raise ConfigError."""
    names = controller_names(config)
    listeners = parse_listeners("listeners", config.value("listeners") or "")
    return tuple(
        each._replace(protocol=controller_protocol(config, each.name))
        for each in listeners
        if each.name in names
    )


def controller_protocol(config: BrokerConfig, listener: str) -> str:
    """Return the security protocol of a controller listener, which is PLAINTEXT unless the settings name another."""
    setting = "listener.security.protocol.map"
    return (
        security_protocol(listener, parse_protocol_map(setting, config.value(setting) or "")) or "PLAINTEXT"
    )


def controller_names(config: BrokerConfig) -> set[str]:
    """Return the names of the controller listeners, which default to CONTROLLER."""
    return {*map(str.upper, config.listing("controller.listener.names") or ["CONTROLLER"])}
