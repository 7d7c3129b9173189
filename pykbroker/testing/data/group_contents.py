"""Reads the groups of a test broker or cluster: their members, assignments, offsets and lag.

The coroutines run on the event loop of the responsible broker. The functions that take a `Router` run in the test's thread,
and raise `NotYet` instead of returning an incomplete result.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, NamedTuple

from pykbroker.base.partition_ids import TopicPartition
from pykbroker.core.cluster.topics import OFFSETS_TOPIC
from pykbroker.core.groups.commands import NO_GENERATION, CommitOffsets, ListGroups, OffsetToCommit
from pykbroker.errors import ApiError
from pykbroker.server.partitions.partition_reads import READ_COMMITTED
from pykbroker.testing.data.broker_lookup import NotYet, Router
from pykbroker.testing.data.contents import Group, Member, led_partition, read_all
from wire.errors import ErrorCode

if TYPE_CHECKING:
    from pykbroker.assembly.broker import Broker as Server
    from pykbroker.testing.data.broker_lookup import Node
    from pykbroker.testing.data.group_access import GroupAccess


class Positions(NamedTuple):
    """A group's committed offsets. A share group has none: the leaders of its `shared` partitions know its progress."""

    committed: dict[TopicPartition, int]
    shared: list[TopicPartition]


class ShareProgress(NamedTuple):
    """A share group's progress in a partition: all offsets before `start` are complete, and so are those in `done`."""

    start: int
    done: list[range]


def access(server: Server) -> GroupAccess:
    from pykbroker.testing.data.group_access import GroupAccess  # noqa: PLC0415 - It imports all group types.

    return GroupAccess(server)


# --- in the test's thread


def groups(router: Router) -> dict[str, Group]:
    found = {}
    for node, indexes in router.leaders(OFFSETS_TOPIC).items():
        for name in router.ask(node, group_names, indexes):
            described = router.ask(node, lambda server, name: access(server).describe_group(name), name)
            if described is None:
                continue
            offsets, shared = positions(router, node, name)
            for topic, index in shared:
                leader = router.leader(topic, index)
                progress = router.ask(leader, share_progress, name, topic, index)
                if progress.start >= 0:
                    offsets[topic, index] = progress.start
            clients = tuple(sorted(member.client_id for member in described.members))
            found[name] = Group(name, described.state, clients, offsets)
    return dict(sorted(found.items()))


def positions(router: Router, node: Node, group: str) -> Positions:
    return router.ask(node, lambda server: access(server).positions(group))


def assignment(router: Router, group: str) -> tuple[str, list[Member]] | None:
    """Return a group's state and members, or None if it does not exist."""
    node = router.coordinator(OFFSETS_TOPIC, group)
    return None if node is None else router.ask(node, lambda server: access(server).assigned_members(group))


def absent_members(router: Router, group: str) -> list[Member]:
    """Return the members whose clients have disconnected without leaving the group."""
    node = router.coordinator(OFFSETS_TOPIC, group)
    _, members = assignment(router, group) or ("", [])
    return [each for each in members if node and not node.is_member_connected(group, each.member_id)]


def lag(router: Router, group: str, topic: str) -> int:
    """Return how many offsets of a topic the group has not committed."""
    node = router.coordinator(OFFSETS_TOPIC, group)
    known = Positions({}, []) if node is None else positions(router, node, group)
    leaders = router.leaders(topic)
    if not leaders:
        raise NotYet("there is no such topic")
    return sum(
        router.ask(leader, partition_lag, group, topic, index, known)
        for leader, indexes in leaders.items()
        for index in indexes
    )


def set_offsets(router: Router, group: str, topic: str, offsets: int | Mapping[int, int]) -> None:
    __tracebackhide__ = True
    router.partition(topic, 0)
    image = router.image().topics[topic]
    by_partition = (
        offsets if isinstance(offsets, Mapping) else dict.fromkeys(range(len(image.partitions)), offsets)
    )
    for index, offset in by_partition.items():
        router.partition(topic, index)
        if not isinstance(offset, int) or offset < 0:
            raise ValueError(f"an offset must be an integer of at least 0, not {offset!r}")
    rows = tuple(
        OffsetToCommit(topic, index, offset, topic_id=image.topic_id)
        for index, offset in by_partition.items()
    )

    def commit() -> None:
        __tracebackhide__ = True
        node = router.coordinator(OFFSETS_TOPIC, group)
        if node is None:
            router.ask(router.controller(), create_offsets_topic)
            raise NotYet(f"{OFFSETS_TOPIC} is being created")
        router.ask(node, commit_offsets, CommitOffsets(group, "", None, NO_GENERATION, rows))

    router.retry(commit)


# --- on the responsible broker


async def create_offsets_topic(server: Server) -> None:
    await server.controller.topic_auto_creation.ensure_coordinators(OFFSETS_TOPIC)


async def commit_offsets(server: Server, command: CommitOffsets) -> None:
    """Commit as an admin client does, or raise ApiError."""
    result = await server.groups.submit(command.group_id, command)
    codes = result if isinstance(result, list) else [result]
    for code in codes:
        if code is ErrorCode.UNKNOWN_MEMBER_ID:
            raise ApiError(code, f"the group {command.group_id} has members; close its consumers first")
        if code is ErrorCode.GROUP_ID_NOT_FOUND:  # Any other group would be created.
            raise ApiError(code, f"{command.group_id} is a share group, which has no committed offsets")
        if code:
            raise ApiError(code)


async def group_names(server: Server, indexes: Iterable[int]) -> list[str]:
    """Return the groups in these partitions of the offsets topic."""
    names: list[str] = []
    for index in indexes:
        pending = server.groups.shard_at(index).post(ListGroups())
        listed = pending.result if pending.is_done else await pending.wait()
        names += [group.group_id for group in listed]
    return names


async def share_progress(server: Server, group: str, topic: str, index: int) -> ShareProgress:
    return await access(server).share_progress(group, topic, index)


async def partition_lag(server: Server, group: str, topic: str, index: int, known: Positions) -> int:
    """Return how many offsets the group has not committed.

    Offsets that no consumer sees, such as a trailing transaction marker, do not keep the lag above 0. Records that are
    still being replicated do, because a producer with acks=1 already has their acknowledgment.
    """
    if (topic, index) in known.shared:
        start, done = await share_progress(server, group, topic, index)
    else:
        start = known.committed.get((topic, index), -1)
        done = []
    partition = led_partition(server, topic, index)
    start = max(start, partition.log_start_offset)
    unreplicated = partition.log.log_end_offset - partition.high_watermark
    left = partition.last_stable_offset - start
    if left <= 0:
        return unreplicated
    for record in read_all(partition, READ_COMMITTED, start):
        is_done = any(record.offset in offsets for offsets in done)
        if not is_done:
            done_count = sum(map(len, done))
            return max(left - done_count, 1) + unreplicated
    return unreplicated
