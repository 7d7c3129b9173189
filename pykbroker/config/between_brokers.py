"""Selection of the inter-broker listener and its security protocol.

Kafka requires a listener that matches inter.broker.listener.name or security.inter.broker.protocol. If neither is set
and there is no PLAINTEXT listener, pykbroker uses the first listener instead of failing.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from pykbroker.config.loading import listeners_of
from pykbroker.errors import ConfigError

if TYPE_CHECKING:
    from pykbroker.config.broker import BrokerConfig

NAME, PROTOCOL = "inter.broker.listener.name", "security.inter.broker.protocol"
PLAINTEXT = "PLAINTEXT"


class BetweenBrokers(NamedTuple):
    """The inter-broker listener. A broker without a listener of this name is reached on any with the same protocol."""

    listener: str
    protocol: str


def between_brokers(config: BrokerConfig) -> BetweenBrokers:
    """Return the inter-broker listener, or raise ConfigError if the settings contradict each other."""
    listeners = listeners_of(config)
    protocols = {each.name: each.protocol for each in listeners}
    name, protocol = (config.text(NAME) or "").upper(), config.text(PROTOCOL) or PLAINTEXT
    if name:
        if config.is_set(PROTOCOL) and protocols.get(name, protocol) != protocol:
            fix = f"{NAME} names listener {name}, which uses {protocols[name]}; give only one of the two settings"
            raise ConfigError(PROTOCOL, protocol, fix)
        return BetweenBrokers(name, protocols.get(name, protocol))
    is_explicit = config.is_set(PROTOCOL)
    # Kafka looks only for a listener that is named after the protocol.
    if is_explicit and protocols.get(protocol) == protocol:
        return BetweenBrokers(protocol, protocol)
    matching = [each for each in listeners if each.protocol == protocol]
    if is_explicit and listeners and not matching:
        raise ConfigError(PROTOCOL, protocol, f"no listener uses it; add {protocol}://HOST:PORT to listeners")
    first = next(iter(matching or listeners), None)
    return (
        BetweenBrokers(PLAINTEXT, protocol) if first is None else BetweenBrokers(first.name, first.protocol)
    )
