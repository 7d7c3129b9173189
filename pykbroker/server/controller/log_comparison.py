"""Whose log goes on furthest, when everybody in sync was away and may have lost records (a power cut).

A record counts as committed when all in sync have it, on the disk or not. Machines that stop lose what was not flushed,
each another part; and whoever leads has the others cut their logs to its own. So the controller elects nobody at first, and
asks those that are back for the ends of their logs. It decides when all replicas have answered, and after LONGEST_WAIT_S
with what is known by then; after FOR_MORE_S where a broker has told of a longer log, and is away again.
Of two logs the one with the later leader epoch in its last record goes on further, or else the
longer one: it has every committed record that any of them has. That holds for replicas outside the ISR, too. They may have
left it moments before the last machine in it stopped.

The question is a ListOffsets of a debugging replica, which followers answer as well. Apache Kafka's brokers are asked
whenever everybody was away, since one that has lost its disk does not say so. They answer with the partition's leader epoch,
and not with that of the last record; beside them the offsets alone are compared, and only those of the ISR.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping

import trio

from pykbroker.core.cluster.image import BrokerImage, PartitionImage
from pykbroker.errors import ApiError
from pykbroker.partition_ids import TopicPartition
from pykbroker.program_log import get_logger
from pykbroker.server.cluster.metadata_cache import MetadataCache
from pykbroker.server.controller.leaders import Leaders
from pykbroker.server.peers.log_requests import UNKNOWN, LogEnd, log_ends
from pykbroker.server.peers.peer import Peer

logger = get_logger(__name__)

LONGEST_WAIT_S, FOR_MORE_S = 30.0, 300.0  # for anybody, and for who has told of more and is away again
ASKED_EACH_S = 0.5
ANSWER_S = 5.0

NOTHING: LogEnd = (UNKNOWN, 0)
Ends = Mapping[TopicPartition, LogEnd]


class LogComparison:
    """Runs while this broker is the controller. own: the ends of its own logs."""

    def __init__(
        self,
        broker_id: int,
        metadata: MetadataCache,
        leaders: Leaders,
        connect: Callable[[BrokerImage], Peer | None],
        own: Callable[[Iterable[TopicPartition]], Ends],
    ) -> None:
        self._broker_id = broker_id
        self._metadata = metadata
        self._leaders = leaders
        self._connect = connect
        self._own = own

    async def run(self) -> None:
        """Returns when no partition waits for it any more."""
        began: dict[TopicPartition, float] = {}
        most: Ends = {}  # that anybody has told of
        while waiting := self._leaders.to_compare():
            now = trio.current_time()
            self._tell([each for place, each in waiting.items() if place not in began])
            began = {place: began.get(place, now) for place in waiting}
            ends = await self._ask(waiting)
            told = {place: max(each.get(place, NOTHING) for each in (*ends.values(), {})) for place in began}
            most = {place: max(end, most.get(place, NOTHING)) for place, end in told.items()}
            wait_s = {place: FOR_MORE_S if told[place] < most[place] else LONGEST_WAIT_S for place in began}
            patient = {place for place, since in began.items() if now - since < wait_s[place]}
            chosen = decided(waiting, ends, patient)
            if chosen:
                logger.info("compared the logs of %d partitions whose brokers were all away", len(chosen))
                try:
                    await self._leaders.settle(chosen)
                except ApiError as error:
                    logger.warning("partitions cannot be given leaders now: %s", error)
            await trio.sleep(ASKED_EACH_S)

    def _tell(self, new: Collection[PartitionImage]) -> None:
        holders = {each for partition in new for each in partition.replicas}
        if missing := holders - self._metadata.image.brokers.keys():
            logger.warning(
                "%d partitions wait for a leader, for %d s, or %d s if a longer log is told of: machines have stopped, and"
                " brokers that are not back may have records that others have lost: %s",
                len(new),
                LONGEST_WAIT_S,
                FOR_MORE_S,
                sorted(missing),
            )

    async def _ask(self, waiting: Mapping[TopicPartition, PartitionImage]) -> dict[int, Ends]:
        """What the brokers that are there say, each of its own logs."""
        ends: dict[int, Ends] = {}

        async def ask(broker: BrokerImage, places: list[TopicPartition]) -> None:
            peer = self._connect(broker)
            if peer is None:
                return
            try:
                ends[broker.id] = await log_ends(peer, places, ANSWER_S, broker.transaction_version > 0)
            except OSError as error:
                logger.debug("broker %d cannot be asked for its logs now: %s", broker.id, error)
            finally:
                await peer.aclose()

        async with trio.open_nursery() as nursery:
            for broker in self._metadata.image.brokers.values():
                places = [place for place, each in waiting.items() if broker.id in each.replicas]
                if places and broker.id == self._broker_id:
                    ends[broker.id] = self._own(places)
                elif places:
                    nursery.start_soon(ask, broker, places)
        return ends


def decided(
    waiting: Mapping[TopicPartition, PartitionImage],
    ends: Mapping[int, Ends],
    patient: Iterable[TopicPartition],
) -> dict[TopicPartition, tuple[int, int]]:
    """The brokers that are to lead, with the latest leader epoch that a log knows. patient: partitions that can still wait
    for all replicas.
    """
    chosen = {}
    for place, partition in waiting.items():
        candidates = partition.replicas
        known = {each: ends[each][place] for each in candidates if place in ends.get(each, ())}
        last_epoch = max((epoch for epoch, _ in known.values()), default=UNKNOWN)
        if any(epoch == UNKNOWN and end for epoch, end in known.values()):
            candidates = partition.isr  # a long log outside may be one of former days
            known = {each: (UNKNOWN, end) for each, (_, end) in known.items() if each in candidates}
        if place in patient and len(known) < len(candidates):
            continue
        # Who answers, and not for this log, is of an earlier commit.
        there = [each for each in partition.replicas if each in (known or ends) and each in candidates]
        if there:
            most = max(known.get(each, NOTHING) for each in there)
            chosen[place] = next(each for each in there if known.get(each, NOTHING) == most), last_epoch
    return chosen
