"""What a scrape looks at, gathered in short turns: the partitions, and the groups that this broker coordinates.

The broker that leads a partition tells of it, the one that leads a topic's first partition of the topic, and the coordinator
of a group of the group. So sums over all brokers count nothing twice. Of what nobody leads the controller tells.

A group may read partitions that other brokers lead. Where this broker has a replica, that says how far the partition goes;
else its leader is asked. If he does not answer in time, the lag there stays untold.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, Any, NamedTuple

import trio

from pykbroker.core.cluster.image import NO_LEADER, PartitionImage
from pykbroker.core.groups.group_types import SHARE
from pykbroker.errors import ApiError
from pykbroker.machine.turns import Turns
from pykbroker.metrics.exposition import quoted
from pykbroker.program_log import get_logger
from pykbroker.server.replication.failed_log_dirs import directory_of

if TYPE_CHECKING:
    from pykbroker.api.services import Services
    from pykbroker.partition_ids import TopicPartition
    from pykbroker.server.partitions.partition import Partition

logger = get_logger(__name__)

PATIENCE_S = 3.0  # with a leader that is asked how far its partitions go
MOST_OFFSETS = 200_000  # of groups that are told of


Ends = dict[str, dict[int, int]]
"""High watermarks by topic and partition, as far as they can be known."""


class TopicRow(NamedTuple):
    """labels: as they stand behind a metric's name."""

    labels: str
    partitions: int


class PartitionRow(NamedTuple):
    """image: as the cluster knows it. held: this broker's replica; None if it has none, or its log is shut. spare: in-sync
    replicas above min.insync.replicas; 1 where another broker leads, which has to know.
    """

    labels: str
    image: PartitionImage
    held: Partition | None
    spare: int


class Counts:
    """Partitions. Of the whole cluster: all, those without a leader (offline), and those that another than their first
    replica leads (imbalanced). Of this broker: those that it has a replica of, and among them those whose log is shut
    (failed); those that it leads, and among them those with an ISR that is not whole, too small for acks=all, or as small as
    it may be. failed_directories: of logs here that cannot be written.
    """

    def __init__(self) -> None:
        self.partitions = self.offline = self.imbalanced = 0
        self.replicas = self.failed = 0
        self.failed_directories: set[str] = set()
        self.leaders = self.under_replicated = self.under_min_isr = self.at_min_isr = 0

    def note_led(self, image: PartitionImage, spare: int) -> None:
        self.leaders += 1
        self.under_replicated += len(image.isr) < len(image.replicas)
        self.under_min_isr += spare < 0
        self.at_min_isr += spare == 0


class GroupRow(NamedTuple):
    labels: str
    members: int


class OffsetsRow(NamedTuple):
    """What a group has committed for a topic. labels: its own and the topic's. committed: by partition; of a share group,
    where it begins. done: how many records behind that it is done with.
    """

    labels: str
    topic: str
    committed: dict[int, int]
    done: Mapping[int, int] = {}


class Survey(NamedTuple):
    """topics, led: what this broker tells of. held: partitions that it has a replica of. states: how many groups each has.
    left_out: offsets of groups, because there are too many.
    """

    topics: list[TopicRow]
    led: list[PartitionRow]
    held: list[PartitionRow]
    counts: Counts
    groups: list[GroupRow]
    states: Mapping[str, int]
    offsets: list[OffsetsRow]
    ends: Ends
    left_out: int


async def survey(broker: Services) -> Survey:
    """As the broker is now. It takes a moment, in which others have their turns."""
    topics: list[TopicRow] = []
    led: list[PartitionRow] = []
    held: list[PartitionRow] = []
    counts = Counts()
    turns = Turns(broker.clock)
    image, me = broker.metadata.image, broker.id
    is_controller = image.controller_id == me
    for name, topic in image.topics.items():
        await turns.others()
        text = f"{{topic={quoted(name)}"
        counts.partitions += len(topic.partitions)
        for each in topic.partitions:
            if each.leader == NO_LEADER:
                counts.offline += 1
            elif each.leader != each.replicas[0]:
                counts.imbalanced += 1
            is_told = each.leader == me or (is_controller and each.leader == NO_LEADER)
            if is_told and not each.index:
                topics.append(TopicRow(text + "}", len(topic.partitions)))
            if not is_told and me not in each.replicas:
                continue
            await turns.others()
            replica = open_replica(broker, name, each.index) if me in each.replicas else None
            spare = 1 if replica is None else spare_replicas(replica)
            row = PartitionRow(f'{text},partition="{each.index}"}}', each, replica, spare)
            if is_told:
                led.append(row)
            if each.leader == me:
                counts.note_led(each, spare)
            if me in each.replicas:
                counts.replicas += 1
                counts.failed += replica is None
                if replica is not None and (replica.faults.write_failed or replica.is_offline):
                    counts.failed_directories.add(directory_of(replica))
                held.append(row)
    groups, states = await survey_groups(broker, turns)
    offsets, left_out = await survey_offsets(broker, turns)
    with trio.move_on_after(PATIENCE_S):
        left_out += await survey_shared(broker, offsets, turns)
    ends = await ends_of(broker, offsets, turns)
    return Survey(topics, led, held, counts, groups, states, offsets, ends, left_out)


def spare_replicas(partition: Partition) -> int:
    if not partition.is_leader:
        return 1
    return len(partition.isr) - min(partition.settings.min_insync_replicas, len(partition.replicas))


def open_replica(broker: Services, topic: str, index: int) -> Partition | None:
    """A log that rests since the start is opened: it is part of what there is."""
    try:
        return broker.replicas.partition(topic, index)
    except ApiError:
        return None


async def survey_groups(broker: Services, turns: Turns) -> tuple[list[GroupRow], dict[str, int]]:
    """The groups, and how many are in which state."""
    groups: list[GroupRow] = []
    states: dict[str, int] = {}
    for machine in broker.groups.machines():
        found = [(each.group_id, each.state.value, len(each.members)) for each in machine.groups.values()]
        for group_id, state, members in found:
            await turns.others()
            states[state] = states.get(state, 0) + 1
            groups.append(GroupRow(f"{{consumergroup={quoted(group_id)}}}", members))
    return groups, states


async def survey_offsets(broker: Services, turns: Turns) -> tuple[list[OffsetsRow], int]:
    """What groups have committed, and how many of these offsets are left out."""
    found: list[OffsetsRow] = []
    count = left_out = 0
    for machine in broker.groups.machines():
        for group_id, topics in list(machine.offsets.by_group.items()):
            text = f"{{consumergroup={quoted(group_id)},topic="
            for topic, partitions in list(topics.items()):
                await turns.others()
                if count + len(partitions) > MOST_OFFSETS:
                    left_out += len(partitions)
                    continue
                count += len(partitions)
                committed = {index: stored.offset for index, stored in partitions.items()}
                found.append(OffsetsRow(f"{text}{quoted(topic)}}}", topic, committed))
    return found, left_out


async def survey_shared(broker: Services, found: list[OffsetsRow], turns: Turns) -> int:
    """Adds where share groups stand, as far as there is room: who keeps that may be another broker. Returns how many
    partitions are left out.
    """
    room = MOST_OFFSETS - sum(len(each.committed) for each in found)
    left_out = 0
    names = broker.metadata.image.topic_names
    for machine in broker.groups.machines():
        sharing: list[Any] = [each for each in machine.groups.values() if each.group_type == SHARE]
        for group in sharing:
            for topic_id, made in list(group.states.made.items()):
                await turns.others()
                partitions = tuple(made.partitions)
                if topic_id not in names:
                    continue
                if len(partitions) > room:
                    left_out += len(partitions)
                    continue
                room -= len(partitions)
                stands = await shared_offsets(broker, group.group_id, topic_id, partitions)
                text = f"{{consumergroup={quoted(group.group_id)},topic={quoted(names[topic_id])}}}"
                starts = {index: start for index, (start, _) in stands.items()}
                done = {index: count for index, (_, count) in stands.items()}
                found.append(OffsetsRow(text, names[topic_id], starts, done))
    return left_out


async def shared_offsets(
    broker: Services, group_id: str, topic_id: bytes, partitions: Iterable[int]
) -> dict[int, tuple[int, int]]:
    """Where a share group begins, and with how many records behind that it is done, by partition."""
    from pykbroker.core.share_state.commands import Summarize  # few have share groups
    from pykbroker.core.share_state.records import UNKNOWN, ShareKey

    keys = [ShareKey(group_id, topic_id, index) for index in partitions]
    answers = await broker.sharing.states.ask([Summarize(key) for key in keys])
    return {
        key.partition: (each.start_offset, max(each.done, 0))
        for key, each in zip(keys, answers, strict=True)
        if not each.error and each.start_offset != UNKNOWN
    }


async def ends_of(broker: Services, offsets: Iterable[OffsetsRow], turns: Turns) -> Ends:
    """Of all partitions for which something is committed."""
    found: Ends = {}
    wanted: dict[str, set[int]] = {}
    for row in offsets:
        await turns.others()
        wanted.setdefault(row.topic, set()).update(row.committed)
    elsewhere: dict[int, list[TopicPartition]] = {}
    image = broker.metadata.image
    for topic, indexes in wanted.items():
        ends = found[topic] = {}
        for index in indexes:
            await turns.others()
            partition = image.partition(topic, index)
            if partition is None:
                continue
            if broker.id in partition.replicas and (held := open_replica(broker, topic, index)) is not None:
                ends[index] = held.high_watermark
            elif partition.leader not in (broker.id, NO_LEADER):
                elsewhere.setdefault(partition.leader, []).append((topic, index))
    if elsewhere:
        async with trio.open_nursery() as nursery:
            for leader, places in elsewhere.items():
                nursery.start_soon(ask_leader, broker, leader, places, found)
    return found


async def ask_leader(broker: Services, leader: int, places: list[TopicPartition], found: Ends) -> None:
    from pykbroker.server.peers.log_requests import high_watermarks  # a broker that is alone asks nobody

    try:
        ends = await high_watermarks(broker.peers.shared(leader, "metrics"), places, PATIENCE_S)
    except OSError as error:
        logger.debug("broker %d does not say how far its partitions go: %s", leader, error)
        return
    for (topic, index), end in ends.items():
        found[topic][index] = end
