"""Detecting that the controller is isolated from most brokers, so that it can resign.

A controller that reaches ZooKeeper keeps its session and its role, whatever happens to the network between the brokers.
Its decisions then reach no broker, and the partitions that it leads accept no writes with `acks=all`. So it pings all
other brokers every few seconds. If it reaches fewer than half of the cluster twice in a row, it deletes /controller and
lets the others run for election first.

Another controller may do no better, because every broker may be isolated or all others may hang. So a broker resigns at
most once a minute. In a cluster of two, neither broker is better placed, and the controller stays.

Kafka with ZooKeeper keeps an isolated controller.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable

import trio

from pykbroker.base.program_log import get_logger
from pykbroker.core.cluster.image import BrokerImage, ClusterImage
from pykbroker.server.peers.control_requests import API_VERSIONS
from pykbroker.server.peers.peer import Peer
from wire.messages.api_versions import ApiVersionsRequest

logger = get_logger(__name__)

CHECK_INTERVAL_S = 2.0  # The time between two checks, and the timeout of a ping.
MAX_FAILED_CHECKS = 2  # The number of consecutive failed checks before the controller resigns.
MIN_RESIGNATION_INTERVAL_S = 60.0


def is_minority(reached: int, brokers: int) -> bool:
    """Return whether more than half of all brokers are unreachable. `reached` does not count this broker."""
    return 2 * (reached + 1) < brokers


class IsolationCheck:
    """Pings the other brokers while this one is the controller. `connect` returns a new connection to a broker."""

    def __init__(
        self, broker_id: int, image: Callable[[], ClusterImage], connect: Callable[[BrokerImage], Peer | None]
    ) -> None:
        self._broker_id = broker_id
        self._image = image
        self._connect = connect
        self._peers: dict[object, Peer] = {}
        self._next_resignation = 0.0  # The earliest time at which this broker may resign again.

    def open_connection(self, broker: BrokerImage) -> Peer | None:
        """Return the connection of the pings, if it is open. The caller must not close it."""
        peer = self._peers.get(_connection_key(broker))
        return peer if peer is not None and peer.is_connected else None

    async def wait_until_isolated(self) -> None:
        """Wait until this controller should resign."""
        try:
            failed_checks = 0
            while failed_checks < MAX_FAILED_CHECKS:
                await trio.sleep(CHECK_INTERVAL_S)
                others = [each for each in self._image().brokers.values() if each.id != self._broker_id]
                unresponsive = (
                    await self._unresponsive(others) if trio.current_time() >= self._next_resignation else []
                )
                failed_checks = (
                    failed_checks + 1 if is_minority(len(others) - len(unresponsive), len(others) + 1) else 0
                )
        finally:
            with trio.CancelScope(shield=True):
                while self._peers:
                    await self._peers.popitem()[1].aclose()
        self._next_resignation = trio.current_time() + MIN_RESIGNATION_INTERVAL_S
        logger.warning(
            "Resigning as controller: most brokers are unreachable (%s do not respond)",
            ", ".join(str(each) for each in unresponsive),
        )

    async def _unresponsive(self, brokers: Iterable[BrokerImage]) -> list[int]:
        """Return the IDs of the brokers that do not respond to a ping."""
        unresponsive: list[int] = []

        async def ping(broker: BrokerImage, peer: Peer) -> None:
            try:
                await peer.request(API_VERSIONS, ApiVersionsRequest(), CHECK_INTERVAL_S)
            except OSError as error:
                logger.debug("Broker %d does not respond to a ping: %s", broker.id, error)
                unresponsive.append(broker.id)

        async with trio.open_nursery() as nursery:
            for broker in brokers:
                peer = self._connect(broker)
                if peer is not None:
                    nursery.start_soon(ping, broker, self._peers.setdefault(_connection_key(broker), peer))
        return sorted(unresponsive)


def _connection_key(broker: BrokerImage) -> object:
    return broker.id, broker.endpoints
