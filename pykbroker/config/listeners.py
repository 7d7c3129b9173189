"""Parsing of listeners (NAME://HOST:PORT) and of their security protocols.

listener.security.protocol.map gives each name's protocol. A name that is itself a protocol needs no entry. The
listeners in controller.listener.names (usually CONTROLLER) serve the metadata quorum (kraft_quorum.py), not Kafka
clients.
"""

from __future__ import annotations

from typing import NamedTuple

from pykbroker.errors import ConfigError
from pykbroker.text.addresses import bracket_host, split_address
from pykbroker.text.words import parse_list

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
