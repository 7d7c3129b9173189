"""Inter-broker requests about logs: Fetch, ListOffsets and OffsetForLeaderEpoch.

Each function raises OSError if the peer is unreachable.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from pykbroker.base.partition_ids import TopicPartition
from pykbroker.core.controller.log_choice import ANY_REPLICA_ID, UNKNOWN_EPOCH, LogEnd
from pykbroker.errors import ApiError
from pykbroker.server.peers.peer import Peer, PeerRequest
from wire.errors import ErrorCode
from wire.messages.fetch import FetchRequest, FetchResponse
from wire.messages.list_offsets import (
    ListOffsetsPartition,
    ListOffsetsPartitionResponse,
    ListOffsetsRequest,
    ListOffsetsResponse,
    ListOffsetsTopic,
)
from wire.messages.offset_for_leader_epoch import (
    OffsetForLeaderEpochRequest,
    OffsetForLeaderEpochResponse,
    OffsetForLeaderPartition,
    OffsetForLeaderTopic,
)

FETCH = PeerRequest(FetchRequest, FetchResponse, 17)
LIST_OFFSETS = PeerRequest(ListOffsetsRequest, ListOffsetsResponse, 8)
OFFSET_FOR_LEADER_EPOCH = PeerRequest(OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse, 4)
CONSUMER_REPLICA_ID = -1  # the replica ID that gets the high watermark
DEBUGGING_REPLICA_ID = -2  # the replica ID that followers respond to as well
# The timestamps that request the end and the start of the log.
LATEST_TIMESTAMP = -1
EARLIEST_TIMESTAMP = -2


async def log_ends(
    peer: Peer, partitions: Iterable[TopicPartition], timeout_s: float, knows_epochs: bool = False
) -> Mapping[TopicPartition, LogEnd]:
    """Return the log ends of the peer's leader and follower replicas. Partitions that it does not have are omitted.

    Args:
        knows_epochs: The peer reports the epoch of the last record. Apache Kafka reports the partition's current epoch.
    """
    return {
        partition: (row.leader_epoch if knows_epochs else UNKNOWN_EPOCH, row.offset)
        for partition, row in (
            await list_latest_offsets(peer, DEBUGGING_REPLICA_ID, partitions, timeout_s)
        ).items()
    }


async def epoch_ends(
    peer: Peer, epochs: Mapping[TopicPartition, int], timeout_s: float
) -> Mapping[TopicPartition, LogEnd]:
    """Return where these leader epochs end in the peer's logs. Kafka's followers report nothing."""
    topics: dict[str, list[OffsetForLeaderPartition]] = {}
    for (topic, index), epoch in epochs.items():
        topics.setdefault(topic, []).append(OffsetForLeaderPartition(partition=index, leader_epoch=epoch))
    request = OffsetForLeaderEpochRequest(
        replica_id=ANY_REPLICA_ID,
        topics=[OffsetForLeaderTopic(topic=name, partitions=rows) for name, rows in topics.items()],
    )
    response = await peer.request(OFFSET_FOR_LEADER_EPOCH, request, timeout_s)
    return {
        (topic.topic, row.partition): (row.leader_epoch, row.end_offset)
        for topic in response.topics
        for row in topic.partitions
        if not row.error_code and row.end_offset >= 0
    }


async def high_watermarks(
    peer: Peer, partitions: Iterable[TopicPartition], timeout_s: float
) -> Mapping[TopicPartition, int]:
    """Return the high watermarks of those partitions that the peer leads."""
    rows = await list_latest_offsets(peer, CONSUMER_REPLICA_ID, partitions, timeout_s)
    return {partition: row.offset for partition, row in rows.items()}


async def earliest_offsets(
    peer: Peer, partitions: Iterable[TopicPartition], timeout_s: float
) -> Mapping[TopicPartition, int]:
    """Return the log start offsets of those partitions that the peer leads, as a consumer gets them."""
    rows = await list_offsets(
        peer, CONSUMER_REPLICA_ID, dict.fromkeys(partitions, -1), EARLIEST_TIMESTAMP, timeout_s
    )
    return {partition: row.offset for partition, row in rows.items()}


async def list_latest_offsets(
    peer: Peer, replica_id: int, partitions: Iterable[TopicPartition], timeout_s: float
) -> Mapping[TopicPartition, ListOffsetsPartitionResponse]:
    return await list_offsets(peer, replica_id, dict.fromkeys(partitions, -1), LATEST_TIMESTAMP, timeout_s)


async def log_start_offsets(
    peer: Peer, follower_id: int, epochs: Mapping[TopicPartition, int], timeout_s: float
) -> Mapping[TopicPartition, int]:
    """Return the log start offsets of those partitions that the peer leads in these leader epochs."""
    rows = await list_offsets(peer, follower_id, epochs, EARLIEST_TIMESTAMP, timeout_s)
    return {partition: row.offset for partition, row in rows.items()}


async def list_offsets(
    peer: Peer, replica_id: int, epochs: Mapping[TopicPartition, int], timestamp: int, timeout_s: float
) -> Mapping[TopicPartition, ListOffsetsPartitionResponse]:
    """Request offsets as `replica_id`, and return the results that have no error. A leader epoch of -1 is not checked."""
    topics: dict[str, list[ListOffsetsPartition]] = {}
    for (topic, index), epoch in epochs.items():
        topics.setdefault(topic, []).append(
            ListOffsetsPartition(partition_index=index, current_leader_epoch=epoch, timestamp=timestamp)
        )
    request = ListOffsetsRequest(
        replica_id=replica_id,
        topics=[ListOffsetsTopic(name=name, partitions=rows) for name, rows in topics.items()],
    )
    response = await peer.request(LIST_OFFSETS, request, timeout_s)
    return {
        (topic.name, row.partition_index): row
        for topic in response.topics
        for row in topic.partitions
        if not row.error_code
    }


async def offset_at_leader(
    peer: Peer, follower_id: int, topic: str, index: int, leader_epoch: int, timestamp: int
) -> int:
    """Look up an offset at the partition's leader, as a follower. Raise ApiError if the leader returns an error."""
    query = ListOffsetsPartition(
        partition_index=index, current_leader_epoch=leader_epoch, timestamp=timestamp
    )
    request = ListOffsetsRequest(
        replica_id=follower_id, topics=[ListOffsetsTopic(name=topic, partitions=[query])]
    )
    response = await peer.request(LIST_OFFSETS, request)
    row = next((row for each in response.topics for row in each.partitions), None)
    if row is None:  # Something else may be listening at that address now.
        raise OSError(f"the ListOffsets response omits {topic}-{index}")
    if row.error_code:
        raise ApiError(ErrorCode(row.error_code))
    return int(row.offset)
