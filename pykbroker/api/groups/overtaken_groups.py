"""Find the groups that had not read the records that the size limit has deleted (server/upkeep/size_limit).

Only the leader knows of a deletion, and only a group's coordinator knows its offsets. A running consumer soon skips the gap
and commits, which erases the evidence. So the leader asks all coordinators right after a deletion. A runaway producer causes
deletions all the time, so each check is followed by a pause that grows with the time that the check took.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, NamedTuple

import trio

from pykbroker.base.machine.time_slice import TimeSlice
from pykbroker.base.program_log import RepetitionCounter, get_logger
from pykbroker.core.cluster.topics import OFFSETS_TOPIC
from pykbroker.core.groups.group_types import SHARE
from pykbroker.core.groups.offsets import current_offsets
from pykbroker.core.share_state.commands import ReadSummary
from pykbroker.core.share_state.records import ShareKey
from pykbroker.server.peers.peer import Peer, PeerRequest
from wire.errors import ErrorCode
from wire.messages.list_groups import ListGroupsRequest, ListGroupsResponse
from wire.messages.offset_fetch import (
    OffsetFetchRequest,
    OffsetFetchRequestGroup,
    OffsetFetchRequestTopics,
    OffsetFetchResponse,
)

if TYPE_CHECKING:
    from pykbroker.api.services import Services
    from pykbroker.server.partitions.partition import Partition

logger = get_logger(__name__)

LIST_GROUPS = PeerRequest(ListGroupsRequest, ListGroupsResponse, 4)
OFFSET_FETCH = PeerRequest(OffsetFetchRequest, OffsetFetchResponse, 8)
REQUEST_TIMEOUT_S = 5.0
MAX_OFFSETS_PER_REQUEST = 2_000
MIN_PAUSE_S = 2.0
MAX_PAUSE_S = 60.0
PAUSE_FACTOR = 20

Trimmed = Mapping[str, Mapping[int, "Partition"]]
"""The partitions that have lost records, by topic and index."""


class Position(NamedTuple):
    """A group's committed offset in a partition, or a share group's start offset. It is -1 if there is none."""

    group: str
    partition: Partition
    offset: int


class OvertakenGroups:
    """The task that reports these groups."""

    def __init__(self, broker: Services) -> None:
        self._broker = broker
        self._failures = RepetitionCounter(broker.clock.monotonic_ms)

    async def run(self) -> None:
        """Run until cancelled."""
        losses = self._broker.upkeep.group_losses
        while True:
            partitions = await losses.take_unchecked()
            began_at = trio.current_time()
            if OFFSETS_TOPIC in self._broker.metadata.image.topics:
                await self._check(partitions)
            pause_s = PAUSE_FACTOR * (trio.current_time() - began_at)
            await trio.sleep(min(max(pause_s, MIN_PAUSE_S), MAX_PAUSE_S))

    async def _check(self, partitions: Iterable[Partition]) -> None:
        trimmed: dict[str, dict[int, Partition]] = {}
        # A later deletion must not count against an offset that was read before it.
        starts: dict[Partition, int] = {}
        for partition in partitions:
            trimmed.setdefault(partition.topic, {})[partition.index] = partition
            starts[partition] = partition.log_start_offset

        async def check_coordinator(broker_id: int) -> None:
            try:
                positions = await self._positions_at(broker_id, trimmed)
            except OSError as error:
                if self._failures.count(broker_id):
                    logger.warning(
                        "Cannot check which groups of broker %d have lost records: %s", broker_id, error
                    )
                return
            lost: Counter[tuple[str, str]] = Counter()
            for group, partition, offset in positions:
                if 0 <= offset < starts[partition]:
                    lost[group, partition.topic] += starts[partition] - offset
            for (group, topic), record_count in sorted(lost.items()):
                self._broker.upkeep.group_losses.record_loss(group, topic, record_count)

        async with trio.open_nursery() as nursery:
            for broker_id in self._broker.metadata.image.brokers:
                nursery.start_soon(check_coordinator, broker_id)

    async def _positions_at(self, broker_id: int, trimmed: Trimmed) -> list[Position]:
        """Return the positions of the groups that one broker coordinates, or raise OSError."""
        if broker_id == self._broker.id:
            positions = await self._local_positions(trimmed)
            groups = (
                group for machine in self._broker.groups.machines() for group in machine.groups.values()
            )
            share_groups = [group.group_id for group in groups if group.group_type == SHARE]
        else:
            peer = self._broker.peers.shared(broker_id, "size-limit")
            listed = await peer.request(LIST_GROUPS, ListGroupsRequest(), REQUEST_TIMEOUT_S)
            _check_success(listed.error_code)
            share_groups = [each.group_id for each in listed.groups if each.protocol_type == SHARE]
            other_groups = [each.group_id for each in listed.groups if each.protocol_type != SHARE]
            positions = await _fetch_positions(peer, other_groups, trimmed)

        for group in share_groups:
            positions += await self._share_positions(group, trimmed)
        return positions

    async def _local_positions(self, trimmed: Trimmed) -> list[Position]:
        positions = []
        turns = TimeSlice(self._broker.clock)
        for machine in self._broker.groups.machines():
            for group, topics in list(machine.offsets.by_group.items()):
                await turns.yield_if_due()
                for topic in topics.keys() & trimmed.keys():
                    offsets = current_offsets(topics[topic], self._broker.metadata.image.topics.get(topic))
                    positions += [
                        Position(group, partition, offsets.get(index, -1))
                        for index, partition in trimmed[topic].items()
                    ]
        return positions

    async def _share_positions(self, group: str, trimmed: Trimmed) -> list[Position]:
        partitions = [partition for by_index in trimmed.values() for partition in by_index.values()]
        commands = [ReadSummary(ShareKey(group, each.topic_id, each.index)) for each in partitions]
        with trio.move_on_after(REQUEST_TIMEOUT_S):
            summaries = await self._broker.sharing.persister.submit_all(commands)
            return [
                Position(group, partition, summary.start_offset)
                for partition, summary in zip(partitions, summaries, strict=True)
                if not summary.error
            ]
        raise TimeoutError(f"the share coordinator of group {group} did not respond")


async def _fetch_positions(peer: Peer, groups: Sequence[str], trimmed: Trimmed) -> list[Position]:
    topics = [
        OffsetFetchRequestTopics(name=name, partition_indexes=list(each)) for name, each in trimmed.items()
    ]
    groups_per_request = max(MAX_OFFSETS_PER_REQUEST // sum(map(len, trimmed.values())), 1)
    positions = []
    for first in range(0, len(groups), groups_per_request):
        batch = [
            OffsetFetchRequestGroup(group_id=each, topics=topics)
            for each in groups[first : first + groups_per_request]
        ]
        response = await peer.request(OFFSET_FETCH, OffsetFetchRequest(groups=batch), REQUEST_TIMEOUT_S)
        for group in response.groups:
            if group.error_code != ErrorCode.GROUP_ID_NOT_FOUND:
                _check_success(group.error_code)
            positions += [
                Position(group.group_id, trimmed[topic.name][row.partition_index], row.committed_offset)
                for topic in group.topics
                for row in topic.partitions
            ]
    return positions


def _check_success(error_code: int) -> None:
    if error_code:
        raise OSError(f"it responded with {ErrorCode(error_code).name}")
