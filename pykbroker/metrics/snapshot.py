"""Collection of the partition and group state for one scrape, yielding to other tasks regularly.

Each object is reported by one broker, so that sums over all brokers count nothing twice: a partition by its leader, a topic
by the leader of its first partition, and a group by its coordinator. The controller reports partitions without a leader.

A group can consume partitions that other brokers lead. Their offsets then come from a local replica if there is one,
and otherwise from the leader. If the leader does not respond in time, that partition's lag is omitted.

The lag is that of `pykbroker lag`: it covers all partitions of the topics that a group subscribes to or has committed
offsets for, and counts from the log start offset where there is no commit.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, Any, NamedTuple

import trio

from pykbroker.base.machine.time_slice import TimeSlice
from pykbroker.base.program_log import get_logger
from pykbroker.core.cluster.image import NO_LEADER, PartitionImage
from pykbroker.core.groups.group_types import SHARE
from pykbroker.core.groups.offsets import current_offsets
from pykbroker.core.share_state.commands import ReadSummary
from pykbroker.core.share_state.records import UNKNOWN, ShareKey
from pykbroker.errors import ApiError
from pykbroker.metrics.exposition import quote_label
from pykbroker.server.partitions.failed_log_dirs import directory_of
from pykbroker.server.peers.log_requests import earliest_offsets, high_watermarks

if TYPE_CHECKING:
    from pykbroker.api.services import Services
    from pykbroker.base.partition_ids import TopicPartition
    from pykbroker.server.partitions.partition import Partition

logger = get_logger(__name__)

REQUEST_TIMEOUT_S = 3.0  # For requests to partition leaders and share coordinators.
MAX_OFFSETS = 200_000  # The limit on committed offsets per scrape.


class LogBounds(NamedTuple):
    """The known offsets of the partitions that groups consume, by topic and partition."""

    starts: dict[str, dict[int, int]]
    high_watermarks: dict[str, dict[int, int]]


class TopicRow(NamedTuple):
    """A topic. In all rows, `labels` is the formatted text that follows the metric's name."""

    labels: str
    partitions: int


class PartitionRow(NamedTuple):
    """A partition.

    Attributes:
        replica: The local replica, or None if there is none or its log is offline.
        spare: The size of the ISR minus min.insync.replicas. It is 1 on a follower, because the leader reports this.
    """

    labels: str
    image: PartitionImage
    replica: Partition | None
    spare: int


class PartitionCounts:
    """Numbers of partitions.

    Attributes:
        partitions: All partitions in the cluster.
        offline: Those without a leader.
        imbalanced: Those whose leader is not the preferred replica.
        replicas: The replicas assigned to this broker.
        failed: Those whose log cannot be opened.
        failed_directories: The local log directories that cannot be written.
        leaders: The partitions that this broker leads. The remaining counts are subsets of these.
    """

    def __init__(self) -> None:
        self.partitions = self.offline = self.imbalanced = 0
        self.replicas = self.failed = 0
        self.failed_directories: set[str] = set()
        self.leaders = self.under_replicated = self.under_min_isr = self.at_min_isr = 0

    def add_leader(self, image: PartitionImage, spare: int) -> None:
        self.leaders += 1
        self.under_replicated += len(image.isr) < len(image.replicas)
        self.under_min_isr += spare < 0
        self.at_min_isr += spare == 0


class GroupRow(NamedTuple):
    labels: str
    members: int


class OffsetsRow(NamedTuple):
    """A group's offsets for one topic.

    Attributes:
        committed: The committed offset of each partition, or the start offset for a share group.
        done: For a share group, the number of completed records after the start offset.
        uncommitted: The topic's other partitions, unless it is a share group.
    """

    labels: str
    topic: str
    committed: dict[int, int]
    done: Mapping[int, int] = {}
    uncommitted: Sequence[int] = ()


class MetricsSnapshot(NamedTuple):
    """The state that one scrape reports.

    Attributes:
        topics, led: The topics and partitions that this broker reports.
        hosted: The partitions that have a replica on this broker.
        states: The number of groups in each state.
        omitted: The number of offsets that were omitted because of MAX_OFFSETS.
    """

    topics: list[TopicRow]
    led: list[PartitionRow]
    hosted: list[PartitionRow]
    counts: PartitionCounts
    groups: list[GroupRow]
    states: Mapping[str, int]
    offsets: list[OffsetsRow]
    bounds: LogBounds
    omitted: int


async def collect_snapshot(broker: Services) -> MetricsSnapshot:
    """Collect the broker's current state. Other tasks run meanwhile, so the result is not atomic."""
    topics: list[TopicRow] = []
    led: list[PartitionRow] = []
    held: list[PartitionRow] = []
    counts = PartitionCounts()
    turns = TimeSlice(broker.clock)
    image, broker_id = broker.metadata.image, broker.id
    is_controller = image.controller_id == broker_id
    for name, topic in image.topics.items():
        await turns.yield_if_due()
        text = f"{{topic={quote_label(name)}"
        counts.partitions += len(topic.partitions)
        for each in topic.partitions:
            if each.leader == NO_LEADER:
                counts.offline += 1
            elif each.leader != each.replicas[0]:
                counts.imbalanced += 1
            is_reported = each.leader == broker_id or (is_controller and each.leader == NO_LEADER)
            if is_reported and not each.index:
                topics.append(TopicRow(text + "}", len(topic.partitions)))
            if not is_reported and broker_id not in each.replicas:
                continue
            await turns.yield_if_due()
            replica = open_replica(broker, name, each.index) if broker_id in each.replicas else None
            spare = 1 if replica is None else min_isr_margin(replica)
            row = PartitionRow(f'{text},partition="{each.index}"}}', each, replica, spare)
            if is_reported:
                led.append(row)
            if each.leader == broker_id:
                counts.add_leader(each, spare)
            if broker_id in each.replicas:
                counts.replicas += 1
                counts.failed += replica is None
                if replica is not None and (replica.faults.write_failed or replica.is_offline):
                    counts.failed_directories.add(directory_of(replica))
                held.append(row)
    groups, states = await collect_groups(broker, turns)
    offsets, left_out = await collect_offsets(broker, turns)
    with trio.move_on_after(REQUEST_TIMEOUT_S):
        left_out += await collect_share_offsets(broker, offsets, turns)
    bounds = await collect_bounds(broker, offsets, turns)
    return MetricsSnapshot(topics, led, held, counts, groups, states, offsets, bounds, left_out)


def min_isr_margin(partition: Partition) -> int:
    if not partition.is_leader:
        return 1
    return len(partition.isr) - partition.min_isr


def open_replica(broker: Services, topic: str, index: int) -> Partition | None:
    """Return the local replica, opening its log if it has not been used since startup, or None if that fails."""
    try:
        return broker.replicas.partition(topic, index)
    except ApiError:
        return None


async def collect_groups(broker: Services, turns: TimeSlice) -> tuple[list[GroupRow], dict[str, int]]:
    """Return the groups, and the number of groups in each state."""
    groups: list[GroupRow] = []
    states: dict[str, int] = {}
    for machine in broker.groups.machines():
        rows = [(each.group_id, each.state.value, len(each.members)) for each in machine.groups.values()]
        for group_id, state, members in rows:
            await turns.yield_if_due()
            states[state] = states.get(state, 0) + 1
            groups.append(GroupRow(f"{{consumergroup={quote_label(group_id)}}}", members))
    return groups, states


async def collect_offsets(broker: Services, turns: TimeSlice) -> tuple[list[OffsetsRow], int]:
    """Return a row for each topic that a group consumes, and the number of partitions omitted."""
    rows: list[OffsetsRow] = []
    count = left_out = 0
    for machine in broker.groups.machines():
        for group_id in list(dict.fromkeys([*machine.offsets.by_group, *machine.groups])):
            await turns.yield_if_due()
            stored = dict(machine.offsets.by_group.get(group_id, {}))
            group = machine.groups.get(group_id)
            subscribed = group.consumed_topics() if group is not None and group.keeps_offsets else ()
            text = f"{{consumergroup={quote_label(group_id)},topic="
            for name in sorted({*stored, *subscribed}):
                await turns.yield_if_due()
                topic = broker.metadata.image.topics.get(name)
                if topic is None:
                    continue
                committed = current_offsets(stored.get(name, {}), topic)
                if not committed and name not in subscribed:
                    continue
                if count + len(topic.partitions) > MAX_OFFSETS:
                    left_out += len(topic.partitions)
                    continue
                count += len(topic.partitions)
                uncommitted = [each.index for each in topic.partitions if each.index not in committed]
                rows.append(
                    OffsetsRow(f"{text}{quote_label(name)}}}", name, committed, uncommitted=uncommitted)
                )
    return rows, left_out


async def collect_share_offsets(broker: Services, rows: list[OffsetsRow], turns: TimeSlice) -> int:
    """Add the offsets of share groups to `rows`, and return the number of partitions omitted because of MAX_OFFSETS.

    The share coordinator can be another broker, so this may wait for the network.
    """
    remaining = MAX_OFFSETS - sum(len(each.committed) + len(each.uncommitted) for each in rows)
    left_out = 0
    names = broker.metadata.image.topic_names
    for machine in broker.groups.machines():
        sharing: list[Any] = [each for each in machine.groups.values() if each.group_type == SHARE]
        for group in sharing:
            for topic_id, initialized in list(group.states.initialized.items()):
                await turns.yield_if_due()
                partitions = tuple(initialized.partitions)
                if topic_id not in names:
                    continue
                if len(partitions) > remaining:
                    left_out += len(partitions)
                    continue
                remaining -= len(partitions)
                share_offsets = await read_share_offsets(broker, group.group_id, topic_id, partitions)
                text = f"{{consumergroup={quote_label(group.group_id)},topic={quote_label(names[topic_id])}}}"
                starts = {index: start for index, (start, _) in share_offsets.items()}
                done = {index: count for index, (_, count) in share_offsets.items()}
                rows.append(OffsetsRow(text, names[topic_id], starts, done))
    return left_out


async def read_share_offsets(
    broker: Services, group_id: str, topic_id: bytes, partitions: Iterable[int]
) -> dict[int, tuple[int, int]]:
    """Return each partition's start offset and the number of completed records after it."""
    keys = [ShareKey(group_id, topic_id, index) for index in partitions]
    responses = await broker.sharing.persister.submit_all([ReadSummary(key) for key in keys])
    return {
        key.partition: (each.start_offset, max(each.complete_count, 0))
        for key, each in zip(keys, responses, strict=True)
        if not each.error and each.start_offset != UNKNOWN
    }


async def collect_bounds(broker: Services, offsets: Iterable[OffsetsRow], turns: TimeSlice) -> LogBounds:
    """Return the offsets from which the lag of these rows is computed."""
    needed: dict[str, set[int]] = {}
    uncommitted: set[TopicPartition] = set()
    for row in offsets:
        await turns.yield_if_due()
        needed.setdefault(row.topic, set()).update(row.committed, row.uncommitted)
        uncommitted.update((row.topic, index) for index in row.uncommitted)

    bounds = LogBounds({topic: {} for topic in needed}, {topic: {} for topic in needed})
    by_leader: dict[int, list[TopicPartition]] = {}
    image = broker.metadata.image
    for topic, indexes in needed.items():
        for index in indexes:
            await turns.yield_if_due()
            partition = image.partition(topic, index)
            if partition is None:
                continue
            if broker.id in partition.replicas and (held := open_replica(broker, topic, index)) is not None:
                bounds.starts[topic][index] = held.log_start_offset
                bounds.high_watermarks[topic][index] = held.high_watermark
            elif partition.leader not in (broker.id, NO_LEADER):
                by_leader.setdefault(partition.leader, []).append((topic, index))

    if by_leader:
        async with trio.open_nursery() as nursery:
            for leader, partitions in by_leader.items():
                without_commit = [each for each in partitions if each in uncommitted]
                nursery.start_soon(fetch_bounds, broker, leader, partitions, without_commit, bounds)
    return bounds


async def fetch_bounds(
    broker: Services,
    leader: int,
    partitions: list[TopicPartition],
    without_commit: list[TopicPartition],
    bounds: LogBounds,
) -> None:
    """Add the high watermarks of a leader's partitions, and the log start offsets of those `without_commit`."""
    try:
        peer = broker.peers.shared(leader, "metrics")
        for (topic, index), end in (await high_watermarks(peer, partitions, REQUEST_TIMEOUT_S)).items():
            bounds.high_watermarks[topic][index] = end
        if without_commit:
            for (topic, index), start in (
                await earliest_offsets(peer, without_commit, REQUEST_TIMEOUT_S)
            ).items():
                bounds.starts[topic][index] = start
    except OSError as error:
        logger.debug("Cannot fetch offsets from broker %d: %s", leader, error)
