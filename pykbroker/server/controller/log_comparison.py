"""Choosing the most complete log when no ISR member is intact, as after a power cut
(core/controller/leader_election.py).

A record is committed when all ISR members have it, whether or not they have flushed it. Machines that lose power each
lose a different unflushed tail, and followers truncate their logs to match the leader. So the controller elects no
leader at first, and asks the registered replicas for their log ends.

1. The log whose last record has the latest leader epoch wins, and among those the longest. It has every committed
   record that any of the logs has.
2. Replicas outside the ISR take part, because they may have left it moments before the last member stopped.
3. The controller decides when all replicas have responded, or after `REPLICA_WAIT_S` with the responses that it has. It
   waits for `LONGER_LOG_WAIT_S` if a broker has reported a more complete log and has gone down again.

The request is a ListOffsets with the debugging replica ID, to which followers respond too. Kafka's brokers are compared
whenever all replicas were down, because they do not report a lost disk. They return the partition's leader epoch
instead of the last record's. So if one of them takes part, only end offsets are compared, and only within the ISR.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping

import trio

from pykbroker.core.cluster.image import BrokerImage, PartitionImage
from pykbroker.errors import ApiError
from pykbroker.partition_ids import TopicPartition
from pykbroker.program_log import get_logger
from pykbroker.server.cluster.metadata_cache import MetadataCache
from pykbroker.server.controller.partition_state_machine import PartitionStateMachine
from pykbroker.server.peers.log_requests import UNKNOWN_EPOCH, LogEnd, log_ends
from pykbroker.server.peers.peer import Peer

logger = get_logger(__name__)

REPLICA_WAIT_S, LONGER_LOG_WAIT_S = 30.0, 300.0
POLL_INTERVAL_S = 0.5
REQUEST_TIMEOUT_S = 5.0

NO_LOG_END: LogEnd = (UNKNOWN_EPOCH, 0)
LogEnds = Mapping[TopicPartition, LogEnd]


class LogComparison:
    """Runs log comparisons on the controller. `local_ends` returns the ends of this broker's own logs."""

    def __init__(
        self,
        broker_id: int,
        metadata: MetadataCache,
        state_machine: PartitionStateMachine,
        connect: Callable[[BrokerImage], Peer | None],
        local_ends: Callable[[Iterable[TopicPartition]], LogEnds],
    ) -> None:
        self._broker_id = broker_id
        self._metadata = metadata
        self._state_machine = state_machine
        self._connect = connect
        self._local_ends = local_ends

    async def run(self) -> None:
        """Compare logs and elect leaders until no partition is waiting."""
        began: dict[TopicPartition, float] = {}
        best: LogEnds = {}  # The most complete log end that was ever reported.
        while waiting := self._state_machine.awaiting_comparison():
            now = trio.current_time()
            self._log_missing_brokers([each for key, each in waiting.items() if key not in began])
            began = {key: began.get(key, now) for key in waiting}
            ends = await self._fetch_log_ends(waiting)
            reported = {key: max(each.get(key, NO_LOG_END) for each in (*ends.values(), {})) for key in began}
            best = {key: max(end, best.get(key, NO_LOG_END)) for key, end in reported.items()}
            wait_s = {
                key: LONGER_LOG_WAIT_S if reported[key] < best[key] else REPLICA_WAIT_S for key in began
            }
            may_wait = {key for key, since in began.items() if now - since < wait_s[key]}
            chosen = choose_leaders(waiting, ends, may_wait)
            if chosen:
                logger.info(
                    "Compared the logs of %d partitions that have no intact in-sync replica", len(chosen)
                )
                try:
                    await self._state_machine.elect_compared(chosen)
                except ApiError as error:
                    logger.warning("Cannot elect leaders after the log comparison; retrying: %s", error)
            await trio.sleep(POLL_INTERVAL_S)

    def _log_missing_brokers(self, new: Collection[PartitionImage]) -> None:
        replicas = {each for partition in new for each in partition.replicas}
        if missing := replicas - self._metadata.image.brokers.keys():
            logger.warning(
                "Delaying the leader election of %d partitions for up to %d s (%d s if a longer log was reported): brokers"
                " %s are down and may have records that the others lost in an unclean shutdown",
                len(new),
                REPLICA_WAIT_S,
                LONGER_LOG_WAIT_S,
                sorted(missing),
            )

    async def _fetch_log_ends(self, waiting: Mapping[TopicPartition, PartitionImage]) -> dict[int, LogEnds]:
        """Return the log ends that each registered broker reports."""
        ends: dict[int, LogEnds] = {}

        async def fetch(broker: BrokerImage, keys: list[TopicPartition]) -> None:
            peer = self._connect(broker)
            if peer is None:
                return
            try:
                ends[broker.id] = await log_ends(
                    peer, keys, REQUEST_TIMEOUT_S, broker.transaction_version > 0
                )
            except OSError as error:
                logger.debug("Cannot get the log ends of broker %d: %s", broker.id, error)
            finally:
                await peer.aclose()

        async with trio.open_nursery() as nursery:
            for broker in self._metadata.image.brokers.values():
                keys = [key for key, each in waiting.items() if broker.id in each.replicas]
                if keys and broker.id == self._broker_id:
                    ends[broker.id] = self._local_ends(keys)
                elif keys:
                    nursery.start_soon(fetch, broker, keys)
        return ends


def choose_leaders(
    waiting: Mapping[TopicPartition, PartitionImage],
    ends: Mapping[int, LogEnds],
    may_wait: Iterable[TopicPartition],
) -> dict[TopicPartition, tuple[int, int]]:
    """Return the leader to elect for each partition that can be decided, with the latest leader epoch in its logs.

    The partitions in `may_wait` are decided only if all of their replicas have responded.
    """
    chosen = {}
    for key, partition in waiting.items():
        candidates = partition.replicas
        known = {each: ends[each][key] for each in candidates if key in ends.get(each, ())}
        last_epoch = max((epoch for epoch, _ in known.values()), default=UNKNOWN_EPOCH)
        if any(epoch == UNKNOWN_EPOCH and end for epoch, end in known.values()):
            candidates = partition.isr  # Without epochs, a long log outside the ISR may be an obsolete one.
            known = {each: (UNKNOWN_EPOCH, end) for each, (_, end) in known.items() if each in candidates}
        if key in may_wait and len(known) < len(candidates):
            continue
        # A broker that responds but omits this log runs an older version of pykbroker.
        present = [each for each in partition.replicas if each in (known or ends) and each in candidates]
        if present:
            best = max(known.get(each, NO_LOG_END) for each in present)
            chosen[key] = next(each for each in present if known.get(each, NO_LOG_END) == best), last_epoch
    return chosen
