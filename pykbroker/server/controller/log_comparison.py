"""Electing the most complete log: after a power cut, and in an unclean election.

A committed record is on all ISR members, but only the leader that committed it has to have flushed it. Machines that lose
power each lose a different unflushed tail, and followers truncate their logs to match the leader. So if no
candidate is trusted (core/controller/leader_election.py), the controller asks the registered replicas for their
log ends, and core/controller/log_choice.py decides.

A clean election has no timeout. An unclean election waits up to `REPORT_WAIT_S` for a registered broker that does not
report. If it follows from `unclean.leader.election.enable` and a clean election is still possible, it also waits up to
`RESTART_WAIT_S` for the brokers that are down, because machines that lost power together return at different times.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping

import trio

from pykbroker.base.partition_ids import TopicPartition
from pykbroker.base.program_log import get_logger
from pykbroker.base.text.words import join_first
from pykbroker.core.cluster.image import NO_LEADER, BrokerImage, ClusterImage, PartitionImage
from pykbroker.core.controller.leader_election import awaits_comparison, incarnations_of
from pykbroker.core.controller.log_choice import (
    LogChoice,
    LogEnd,
    awaited_replicas,
    choose_log,
    counted_end,
    possibly_diverging,
)
from pykbroker.errors import ApiError
from pykbroker.server.cluster.metadata_cache import MetadataCache
from pykbroker.server.controller.partition_state_machine import PartitionStateMachine
from pykbroker.server.peers.log_requests import epoch_ends, log_ends
from pykbroker.server.peers.peer import Peer
from wire.errors import ErrorCode

logger = get_logger(__name__)

REPORT_WAIT_S = 10.0
RESTART_WAIT_S = 30.0
# A change of the metadata ends the interval early.
MIN_POLL_INTERVAL_S = 0.5
MAX_POLL_INTERVAL_S = 5.0
REQUEST_TIMEOUT_S = 5.0

Partitions = Mapping[TopicPartition, PartitionImage]
LogEnds = Mapping[TopicPartition, LogEnd]
Reports = Mapping[TopicPartition, Mapping[int, LogEnd]]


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
        self._logged: Collection[int] = ()  # The brokers that the last warning named.

    async def run(self) -> None:
        """Compare logs and elect leaders until no partition is waiting."""
        began: dict[TopicPartition, float] = {}
        while waiting := self._state_machine.awaiting_comparison():
            image = self._metadata.image
            now = trio.current_time()
            began = {key: began.get(key, now) for key in waiting}
            reports = await self._request_reports(image, waiting)
            incarnations = incarnations_of(image.brokers)
            chosen = {}
            for key, partition in waiting.items():
                choice = choose_log(partition, reports[key], image.damaged_replicas(*key))
                waited_s = now - began[key]
                if choice is not None and (
                    choice.is_clean
                    or (
                        self._state_machine.allows_unclean(image.topics[key[0]])
                        and has_waited_for_reports(image, partition, reports[key], waited_s)
                        and (waited_s >= RESTART_WAIT_S or not awaits_comparison(partition, incarnations))
                    )
                ):
                    chosen[key] = choice
            self._log_wait({key: each for key, each in waiting.items() if key not in chosen}, reports)
            try:
                await self._elect(image, chosen, reports)
            except ApiError as error:
                logger.warning("Cannot elect leaders after the log comparison; retrying: %s", error)
            await trio.sleep(MIN_POLL_INTERVAL_S)
            # Poll rarely while the only missing reports are those of brokers that are down.
            if self._metadata.image is image and all(
                has_waited_for_reports(image, each, reports[key], 0) for key, each in waiting.items()
            ):
                with trio.move_on_after(MAX_POLL_INTERVAL_S - MIN_POLL_INTERVAL_S):
                    await self._metadata.wait_change()

    async def elect_unclean(self, keys: Collection[TopicPartition]) -> dict[TopicPartition, ApiError | None]:
        """Give each of these leaderless partitions to its most complete available log, and return an error or None for each.

        Raises:
            ApiError: The write failed, or this broker is not the controller.
        """
        outcome: dict[TopicPartition, ApiError | None] = {}
        began = trio.current_time()
        while True:
            image = self._metadata.image
            waited_s = trio.current_time() - began
            waiting = {}
            for key in (each for each in keys if each not in outcome):
                partition = image.partition(*key)
                if partition is None:
                    outcome[key] = ApiError(
                        ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, "The partition was deleted."
                    )
                elif partition.leader != NO_LEADER:
                    outcome[key] = None
                else:
                    waiting[key] = partition
            reports = await self._request_reports(image, waiting)
            chosen = {}
            for key, partition in waiting.items():
                if has_waited_for_reports(image, partition, reports[key], waited_s):
                    if choice := choose_log(partition, reports[key], image.damaged_replicas(*key)):
                        chosen[key] = choice
                    else:
                        outcome[key] = ApiError(
                            ErrorCode.ELIGIBLE_LEADERS_NOT_AVAILABLE, "No replica is alive."
                        )
            outcome |= dict.fromkeys(await self._elect(image, chosen, reports))
            if len(outcome) == len(keys):
                return outcome
            await trio.sleep(MIN_POLL_INTERVAL_S)

    async def _elect(
        self, image: ClusterImage, chosen: Mapping[TopicPartition, LogChoice], reports: Reports
    ) -> Collection[TopicPartition]:
        """Write and log the elections that were decided on `image`, and return those that were still valid."""
        elected = await self._state_machine.elect_compared(image, chosen) if chosen else ()
        if clean := sum(chosen[key].is_clean for key in elected):
            logger.info("Compared the logs of %d partitions that have no trusted in-sync replica", clean)
        for key in elected:
            if not chosen[key].is_clean:
                logger.warning(
                    "Elected broker %d as the leader of %s-%d in an unclean election, which may lose committed records."
                    " It has the most complete available log (%s)",
                    chosen[key].leader,
                    *key,
                    "; ".join(
                        f"broker {replica}: epoch {epoch if epoch >= 0 else 'unknown'}, end offset {end}"
                        for replica, (epoch, end) in sorted(reports[key].items())
                    ),
                )
        return elected

    def _log_wait(self, waiting: Partitions, reports: Reports) -> None:
        awaited = sorted({each for key in waiting for each in awaited_replicas(waiting[key], reports[key])})
        if awaited and awaited != self._logged:
            logger.warning(
                "Delaying the leader election of %d partitions (%s) until brokers %s report their logs: no running replica"
                " is known to have all committed records. `pykbroker topic offline` shows the replicas",
                len(waiting),
                join_first([f"{topic}-{index}" for topic, index in waiting]),
                awaited,
            )
        self._logged = awaited

    async def _request_reports(self, image: ClusterImage, waiting: Partitions) -> Reports:
        """Return the log ends of each partition's registered replicas, without the tails that are known to be obsolete."""
        reports: dict[TopicPartition, dict[int, LogEnd]] = {key: {} for key in waiting}

        async def request_ends(broker: BrokerImage, keys: list[TopicPartition]) -> None:
            if broker.id == self._broker_id:
                ends = self._local_ends(keys)
            else:
                knows_epochs = broker.transaction_version > 0
                ends = (
                    await self._request(
                        broker, lambda peer: log_ends(peer, keys, REQUEST_TIMEOUT_S, knows_epochs)
                    )
                    or {}
                )
            for key in ends.keys() & keys:
                reports[key][broker.id] = ends[key]

        async def check_divergence(broker: BrokerImage, required: LogEnds) -> None:
            epochs = {key: epoch for key, (epoch, _) in required.items()}
            ends = await self._request(broker, lambda peer: epoch_ends(peer, epochs, REQUEST_TIMEOUT_S))
            for key, required_end in required.items():
                if ends is None:
                    del reports[key][broker.id]
                elif key in ends:
                    reports[key][broker.id] = counted_end(reports[key][broker.id], required_end, ends[key])

        async with trio.open_nursery() as nursery:
            for broker in image.brokers.values():
                if keys := [key for key, each in waiting.items() if broker.id in each.replicas]:
                    nursery.start_soon(request_ends, broker, keys)
        suspects: dict[int, dict[TopicPartition, LogEnd]] = {}
        for key, partition in waiting.items():
            for replica, end in possibly_diverging(partition, reports[key]).items():
                suspects.setdefault(replica, {})[key] = end
        async with trio.open_nursery() as nursery:
            for replica, required in suspects.items():
                nursery.start_soon(check_divergence, image.brokers[replica], required)
        return reports

    async def _request(
        self, broker: BrokerImage, send: Callable[[Peer], Awaitable[LogEnds]]
    ) -> LogEnds | None:
        """Send one request over a new connection. Return None if the broker is unreachable."""
        peer = self._connect(broker)
        if peer is None:
            return None
        try:
            return await send(peer)
        except OSError as error:
            logger.debug("Cannot get the log ends of broker %d: %s", broker.id, error)
            return None
        finally:
            await peer.aclose()


def has_waited_for_reports(
    image: ClusterImage, partition: PartitionImage, reported: Collection[int], waited_s: float
) -> bool:
    """Return whether every registered replica has reported, or has had enough time to."""
    return waited_s >= REPORT_WAIT_S or all(
        each in reported for each in partition.replicas if each in image.brokers
    )
