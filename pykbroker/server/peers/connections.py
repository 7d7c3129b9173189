"""Connections to the other brokers. There is one per broker and purpose, so a waiting request blocks no other kind."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Protocol

import trio

from pykbroker.core.cluster.image import BrokerImage, ClusterImage, Endpoint
from pykbroker.server.peers.client_ids import broker_client_id
from pykbroker.server.peers.identity_check import ExpectedBroker
from pykbroker.server.peers.peer import Connect, Peer

if TYPE_CHECKING:
    from pykbroker.base.machine.transport import Transport
    from pykbroker.config.inter_broker import InterBrokerListener


class PeerNetwork(Protocol):
    """The network between brokers: a plain `Network`, or one with TLS and SASL (secure_network.py)."""

    async def connect(self, host: str, port: int) -> trio.abc.Stream:
        """Connect and return a stream, or raise OSError."""

    async def connect_transport(self, host: str, port: int) -> Transport:
        """Connect and return a transport for a poller, or raise OSError."""


def _no_listener(broker_id: int, protocol: str) -> Connect:
    """Return a connect function that always fails. Falling back to another listener could bypass security."""

    async def connect(_host: str, _port: int) -> trio.abc.Stream:
        raise OSError(f"broker {broker_id} has no listener for the inter-broker security protocol {protocol}")

    return connect


class Peers:
    """The source of connections to other brokers. `network` must use the security protocol of `inter_broker`."""

    def __init__(
        self,
        broker_id: int,
        network: PeerNetwork,
        image: Callable[[], ClusterImage],
        inter_broker: InterBrokerListener,
    ) -> None:
        self._broker_id = broker_id
        self._connect = network.connect
        self.connect_transport = network.connect_transport
        self._image = image
        self._inter_broker = inter_broker
        self._shared: dict[tuple[int, str, int, str], Peer] = {}  # by broker, host, port and purpose

    def shared(self, broker_id: int, purpose: str) -> Peer:
        """Return the shared connection for this purpose. Raise OSError if the broker is not registered."""
        broker = self._image().brokers.get(broker_id)
        if broker is None:
            raise OSError(f"broker {broker_id} is not registered")
        peer = self.new_peer(broker, purpose)
        return self._shared.setdefault((broker_id, peer.host, peer.port, purpose), peer)

    def new_peer(self, broker: BrokerImage, purpose: str = "controller") -> Peer:
        """Return a new connection, which the caller must close."""
        endpoint = self._endpoint(broker)
        protocol = self._inter_broker.protocol
        client_id = broker_client_id(self._broker_id, purpose)
        if endpoint is None:
            return Peer(_no_listener(broker.id, protocol), broker.endpoints[0].host, 0, client_id)
        cluster_id = self._image().cluster_id  # This is empty until startup has loaded the metadata.
        expected = ExpectedBroker(cluster_id, broker.id) if cluster_id else None
        return Peer(self._connect, endpoint.host, endpoint.port, client_id, expected)

    def hosts(self) -> list[str]:
        """Return the hosts at which this broker reaches the other registered ones."""
        others = [each for each in self._image().brokers.values() if each.id != self._broker_id]
        return [each.host for each in map(self._endpoint, others) if each is not None]

    def _endpoint(self, broker: BrokerImage) -> Endpoint | None:
        name, protocol = self._inter_broker
        matching = [each for each in broker.endpoints if each.protocol == protocol]
        return next((each for each in matching if each.listener == name), matching[0] if matching else None)

    async def aclose(self) -> None:
        """Close the shared connections."""
        for peer in self._shared.values():
            await peer.aclose()
