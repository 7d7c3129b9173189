"""A check of which registered brokers are really alive, for the decisions in core/controller/partition_changes.py.

A killed broker stays registered until its session expires. A broker that accepts a controller request for the broker
epoch of its registration is alive and has not restarted. So the check sends each broker an UpdateMetadata request with
the broker list.

A new connection with TLS and SCRAM takes about seven round trips, which a distant or busy broker cannot finish within
`PROBE_TIMEOUT_S`. So a probe borrows the connection that the controller's pings keep open (controller/isolation_check.py).
It opens one of its own if there is none, or if the broker gets more time, which would delay the pings.

A broker that needs more than MAX_RESPONSE_S is never confirmed. A reassignment to it then keeps the old replicas.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping

import trio

from pykbroker.base.partition_ids import TopicPartition
from pykbroker.base.program_log import get_logger
from pykbroker.core.cluster.image import EMPTY_MAP, NO_BROKERS, BrokerImage, ClusterImage, PartitionImage
from pykbroker.server.peers.control_requests import UPDATE_METADATA, ControlHeader, update_metadata
from pykbroker.server.peers.peer import Peer
from wire.messages.update_metadata import UpdateMetadataResponse

logger = get_logger(__name__)

PROBE_TIMEOUT_S = 1.0  # The replacement of dead leaders waits for this.
MAX_BORROWED_S = 1.5  # A longer wait gets its own connection.
MAX_RESPONSE_S = 10.0  # A broker that needs longer to connect and respond is never confirmed.

Connect = Callable[[BrokerImage], "Peer | None"]
"""Returns a connection to another broker."""


class LivenessCheck:
    """The brokers that are confirmed to be alive at one moment. They are probed once, and only if a decision needs it."""

    def __init__(self, image: ClusterImage, connect: Connect, open_connection: Connect) -> None:
        """`image` is that of this broker, which is the controller. `open_connection` returns one to borrow, if any."""
        self.confirmed = frozenset({image.controller_id})
        # The additional time that the probe gave slow brokers.
        self._needed_s: Mapping[int, float] = EMPTY_MAP
        self._image = image
        self._connect = connect
        self._open_connection = open_connection
        self._has_probed = False

    @property
    def responsive(self) -> dict[int, float]:
        """The confirmed brokers, each with the additional time that a request to it needs."""
        return {each: self._needed_s.get(each, 0.0) for each in self.confirmed}

    async def probe(self, needed_s: Mapping[int, float] = EMPTY_MAP) -> bool:
        """Probe the other brokers, unless that was done before. Return whether `confirmed` has grown.

        `needed_s` is the additional time for slow brokers, from `time_unconfirmed`.
        """
        if self._has_probed:
            return False
        self._has_probed = True
        self._needed_s = needed_s
        responded = await self._probe_unconfirmed(PROBE_TIMEOUT_S, needed_s)
        self.confirmed = self.confirmed.union(responded)
        return bool(responded)

    async def probe_one_of_each(self, groups: Collection[frozenset[int]]) -> None:
        """Probe the members of these groups until one of each is confirmed, for at most MAX_RESPONSE_S."""

        def unconfirmed_members() -> set[int]:
            return {each for group in groups if group.isdisjoint(self.confirmed) for each in group}

        started = trio.current_time()

        async def confirm(broker_id: int) -> None:
            if await self.request(self._image.brokers[broker_id], MAX_RESPONSE_S) is not None:
                self.confirmed |= {broker_id}
                self._needed_s = {**self._needed_s, broker_id: trio.current_time() - started}
                if not unconfirmed_members():
                    nursery.cancel_scope.cancel()

        async with trio.open_nursery() as nursery:
            for broker_id in sorted(unconfirmed_members()):
                nursery.start_soon(confirm, broker_id)

    def confirmed_for(self, key: TopicPartition, partition: PartitionImage) -> frozenset[int]:
        """Return `confirmed`, or no brokers if the partition has changed: a response confirms only earlier states."""
        return self.confirmed if self._image.partition(*key) == partition else NO_BROKERS

    async def time_unconfirmed(self) -> dict[int, float]:
        """Return the response time of each unconfirmed broker that responds."""
        return await self._probe_unconfirmed(MAX_RESPONSE_S, EMPTY_MAP)

    async def _probe_unconfirmed(self, timeout_s: float, needed_s: Mapping[int, float]) -> dict[int, float]:
        """Return the response time of each broker that responds."""
        started = trio.current_time()
        times = {}

        async def measure(broker: BrokerImage) -> None:
            own_s = needed_s.get(broker.id, 0.0)
            if needed_s:  # Ask faster brokers later, so that no response is old when the last one arrives.
                await trio.sleep(max(needed_s.values()) - own_s)
            if await self.request(broker, timeout_s + own_s) is not None:
                times[broker.id] = trio.current_time() - started

        async with trio.open_nursery() as nursery:
            for broker in self._image.brokers.values():
                if broker.id not in self.confirmed:
                    nursery.start_soon(measure, broker)
        return times

    async def request(
        self, broker: BrokerImage, timeout_s: float, tags: dict[int, bytes] | None = None
    ) -> UpdateMetadataResponse | None:
        """Send one probe with these tagged fields, and return the response if the broker accepts it in time."""
        borrowed = self._open_connection(broker) if timeout_s <= MAX_BORROWED_S else None
        peer = borrowed or self._connect(broker)
        if peer is None:
            return None
        image = self._image
        header: ControlHeader = {
            "controller_id": image.controller_id,
            "controller_epoch": image.controller_epoch,
            "broker_epoch": broker.epoch,
        }
        request = update_metadata(header, image, image)
        request.unknown_tags = tags
        try:
            with trio.move_on_after(timeout_s):  # This includes the wait for a ping's response.
                response = await peer.request(UPDATE_METADATA, request)
                return None if response.error_code else response
            logger.debug("Broker %d did not respond to a liveness check within %g s", broker.id, timeout_s)
        except OSError as error:
            logger.debug("Broker %d did not respond to a liveness check: %s", broker.id, error)
        finally:
            # The pings may have ended meanwhile, and would then not close a borrowed connection.
            if peer is not self._open_connection(broker):
                await peer.aclose()
        return None
