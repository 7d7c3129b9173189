"""The controller's part of a planned change: a preferred election, or a reassignment that removes replicas.

Before it replaces a leader, the controller asks that leader to yield (partitions/yielding.py). It holds the writer's lock
meanwhile, so the leader epoch that it names is the one that it ends. The leader's response decides:

- The successor has all acknowledged records, and no write waits for its commit: the change is written.
- Otherwise the change is left out, and tried again. The successor catches up or leaves the ISR, since the leader
  acknowledges no uncommitted record while the successor makes progress.
- There is no response within RESPONSE_TIMEOUT_S: the change is written, because it may be what ends an outage. It can then
  lose records that were written with `acks=1`, as the failure of that leader would.

Before it removes any replica, the controller asks one that remains to flush (partitions/remaining_replica.py). That is the
next leader if it responds, because it would have to flush before its first commit anyway. The change is left out, and tried
again, until that replica confirms its flush. Here a missing response counts as a refusal, because that broker may just have
lost its power.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping, Sequence

import trio

from pykbroker.base.partition_ids import TopicPartition
from pykbroker.base.program_log import get_logger
from pykbroker.core.cluster.image import NO_LEADER, ClusterImage
from pykbroker.core.controller.leader_election import incarnations_of
from pykbroker.core.controller.partition_changes import diff_partitions
from pykbroker.core.controller.reassignment import replica_to_flush
from pykbroker.errors import ApiError
from pykbroker.server.cluster.liveness_check import LivenessCheck
from pykbroker.server.peers.planned_change_tag import PlannedChange, planned_change_tag, tagged_changes
from wire.errors import ErrorCode

logger = get_logger(__name__)

RESPONSE_TIMEOUT_S = 1.5  # The leader itself waits for up to 0.5 s.
CATCH_UP_TIMEOUT_S = 5.0  # How long a client's request waits for a successor.
MIN_ATTEMPT_S = 0.1  # An attempt ends at once if a broker refuses the connection.

PrepareLocally = Callable[[Sequence[PlannedChange]], Awaitable[Sequence[PlannedChange]]]
"""Prepares the controller's own replicas, and returns the changes that are not safe yet."""
Outcome = dict[TopicPartition, ApiError | None]


class SuccessorLags(ApiError):
    """A client's request would leave a leader that lacks records, or has to flush them first."""

    def __init__(self, code: ErrorCode) -> None:
        super().__init__(code, "The new leader has not fetched or flushed all records yet. Try again.")


async def prepare_remaining_replicas(
    before: ClusterImage,
    after: ClusterImage,
    brokers: LivenessCheck,
    prepare_locally: PrepareLocally,
    responsive: Mapping[int, float],
) -> list[TopicPartition]:
    """Make a replica flush wherever `after` removes others, and return the partitions that must not change yet.

    `responsive` has the brokers that have responded recently, each with the additional time that it needs.
    """
    unflushed: set[PlannedChange] = set()

    async def prepare(broker_id: int, changes: Sequence[PlannedChange]) -> None:
        if broker_id == before.controller_id:
            unflushed.update(await prepare_locally(changes))
            return
        timeout_s = RESPONSE_TIMEOUT_S + responsive.get(broker_id, 0.0)
        response = await brokers.request(before.brokers[broker_id], timeout_s, planned_change_tag(changes))
        unflushed.update(changes if response is None else tagged_changes(response.unknown_tags))

    by_replica = changes_by_remaining_replica(before, after, responsive)
    if not by_replica:
        return []
    async with trio.open_nursery() as nursery:
        for broker_id, changes in by_replica.items():
            nursery.start_soon(prepare, broker_id, changes)
    return _partitions_of(before, by_replica, unflushed)


def changes_by_remaining_replica(
    before: ClusterImage, after: ClusterImage, responsive: Collection[int]
) -> dict[int, list[PlannedChange]]:
    """Return the changes that remove a replica, by the broker that has to flush first."""
    incarnations = incarnations_of(before.brokers)
    changes = defaultdict(list)
    for name, partitions in diff_partitions(before, after).items():
        topic = before.topics[name]
        for new in partitions:
            old = topic.partitions[new.index]
            remaining = replica_to_flush(old, new, incarnations, responsive)
            if remaining is not None:
                changes[remaining].append(
                    PlannedChange(topic.topic_id, old.index, old.leader_epoch, remaining)
                )
    return changes


async def prepare_leader_changes(
    before: ClusterImage, after: ClusterImage, brokers: LivenessCheck, prepare_locally: PrepareLocally
) -> list[TopicPartition]:
    """Make the leaders that `after` replaces yield, and return the partitions that must not change yet."""
    lagging: set[PlannedChange] = set()

    async def prepare(leader: int, changes: Sequence[PlannedChange]) -> None:
        if leader == before.controller_id:
            lagging.update(await prepare_locally(changes))
            return
        response = await brokers.request(
            before.brokers[leader], RESPONSE_TIMEOUT_S, planned_change_tag(changes)
        )
        if response is None:
            logger.warning(
                "Replacing broker %d as the leader of %d partitions although it does not respond: its last records"
                " with acks=1 may be lost",
                leader,
                len(changes),
            )
        else:
            lagging.update(tagged_changes(response.unknown_tags))

    by_leader = changes_by_leader(before, after)
    if not by_leader:
        return []
    async with trio.open_nursery() as nursery:
        for leader, changes in by_leader.items():
            nursery.start_soon(prepare, leader, changes)
    return _partitions_of(before, by_leader, lagging)


def _partitions_of(
    image: ClusterImage, announced: Mapping[int, Sequence[PlannedChange]], unsafe: Collection[PlannedChange]
) -> list[TopicPartition]:
    """Return the partitions of the announced changes that are not safe."""
    return [
        (image.topic_names[change.topic_id], change.partition)
        for changes in announced.values()
        for change in changes
        if change in unsafe
    ]


def changes_by_leader(before: ClusterImage, after: ClusterImage) -> dict[int, list[PlannedChange]]:
    """Return the leader changes between the images, by the registered broker that leads so far."""
    changes = defaultdict(list)
    for name, partitions in diff_partitions(before, after).items():
        topic = before.topics[name]
        for new in partitions:
            old = topic.partitions[new.index]
            if old.leader in before.brokers and new.leader not in (old.leader, NO_LEADER):
                changes[old.leader].append(
                    PlannedChange(topic.topic_id, old.index, old.leader_epoch, new.leader)
                )
    return changes


async def repeat_while_lagging(
    keys: Iterable[TopicPartition], attempt: Callable[[Iterable[TopicPartition]], Awaitable[Outcome]]
) -> Outcome:
    """Repeat a client's change for the partitions whose successors lag. Each attempt waits for them."""
    began = trio.current_time()
    deadline = began + CATCH_UP_TIMEOUT_S
    outcome = await attempt(keys)
    while (lagging := _lagging(outcome)) and trio.current_time() < deadline:
        await trio.sleep_until(began + MIN_ATTEMPT_S)
        began = trio.current_time()
        outcome |= await attempt(lagging)
    return outcome


def _lagging(outcome: Outcome) -> Collection[TopicPartition]:
    return [key for key, error in outcome.items() if isinstance(error, SuccessorLags)]
