"""Read one partition of a Fetch request, and build its row of the response. reading.py and cached.py share these steps.

record_memory.py decides which records are read into memory, and which stay in their files.
"""

from __future__ import annotations

from collections.abc import Callable

from pykbroker.api.context import Context
from pykbroker.api.error_codes import client_code
from pykbroker.api.fetching.request import (
    FIRST_WITH_BATCHES,
    FIRST_WITH_CURRENT_LEADER,
    FIRST_WITH_FOLLOWER_READS,
    FIRST_WITH_TOPIC_IDS,
    FIRST_WITH_ZSTD,
    Fetch,
)
from pykbroker.api.operations import AclOperation, ResourceType
from pykbroker.api.partitions import LEADER_ERRORS, current_leader
from pykbroker.api.record_memory import read_limits
from pykbroker.api.stranded_clients import record_rejection
from pykbroker.core.fetch_sessions import SessionPartition
from pykbroker.core.replication.nearest_replica import preferred_read_replica
from pykbroker.errors import ApiError
from pykbroker.log.segments.file_slice import FileSlice
from pykbroker.log.state.epochs import NO_EPOCH
from pykbroker.server.partitions.partition import Partition
from pykbroker.server.partitions.partition_reads import READ_COMMITTED, PartitionRead, read_error_code
from pykbroker.server.partitions.roles import Role
from pykbroker.server.peers.log_requests import DEBUGGING_REPLICA_ID
from wire.errors import ErrorCode
from wire.messages.fetch import AbortedTransaction, FetchPartition, LeaderIdAndEpoch, PartitionData

UNKNOWN_TOPIC_ERRORS = (ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, ErrorCode.UNKNOWN_TOPIC_ID)

new_row = PartitionData.cls


class FlushPending(ApiError):
    """An only replica has not flushed its recovered records yet. A fetch gets this error only at its timeout."""


def row_of(index: int, result: PartitionRead, isolation: int) -> PartitionData:
    """Return the entry of a partition that was read."""
    row = new_row(index, 0, result.high_watermark, result.last_stable_offset, result.log_start_offset)
    row.records = result.records
    if result.aborted:
        row.aborted_transactions = [AbortedTransaction(*each) for each in result.aborted]
    else:  # They are null unless the consumer reads only committed records.
        row.aborted_transactions = () if isolation == READ_COMMITTED else None
    return row


def read_partition(
    fetch: Fetch,
    partition: Partition,
    requested: SessionPartition | FetchPartition,
    limit: int,
    byte_count: int,
) -> PartitionRead:
    """Read up to `limit` bytes of one partition, for a response that has `byte_count` bytes so far."""
    ctx = fetch.ctx
    min_one = not byte_count
    epoch = requested.current_leader_epoch  # Every negative epoch means "none" (FetchRequest.optionalEpoch).
    has_other_epoch = epoch >= 0 and epoch != partition.leader_epoch
    if not partition.is_leader or has_other_epoch:
        if fetch.is_follower:
            allow_follower = partition.role is Role.SUSPENDED
        else:
            allow_follower = ctx.version >= FIRST_WITH_FOLLOWER_READS
        partition.check_leader(epoch if epoch >= 0 else NO_EPOCH, allow_follower)
    if requested.fetch_offset > partition.log.log_end_offset:
        # This replica may simply lag behind the real leader. OFFSET_OUT_OF_RANGE would make a consumer reset its offset,
        # and then repeat or skip records.
        if not partition.is_leader:
            raise ApiError(ErrorCode.OFFSET_NOT_AVAILABLE)
        if not fetch.is_follower and (partition.is_leadership_in_doubt() or partition.is_isolated()):
            raise ApiError(ErrorCode.NOT_LEADER_OR_FOLLOWER, f"{partition} may have a newer leader.")
    elif (
        partition.high_watermark < partition.epoch_start_offset
        and requested.fetch_offset >= partition.high_watermark
        and partition.followers is None
        and not fetch.is_follower
    ):
        # An empty response would tell the consumer that it has reached the end.
        raise FlushPending(ErrorCode.NOT_LEADER_OR_FOLLOWER, f"{partition} is being flushed after a crash.")
    if ctx.version < FIRST_WITH_ZSTD:
        if (
            partition.settings.compression_type == "zstd"
            and ctx.broker.config.behavior.rejects_old_fetch_of_zstd_topic
        ):
            raise ApiError(ErrorCode.UNSUPPORTED_COMPRESSION_TYPE)
        if ctx.version < FIRST_WITH_BATCHES:
            if not partition.settings.message_downconversion_enable:
                raise ApiError(
                    ErrorCode.UNSUPPORTED_VERSION,
                    f"Fetch v{ctx.version} needs down-conversion, but {partition.topic} has"
                    " message.downconversion.enable=false.",
                )
            # message_sets.py adds the records.
            limit = 0
            min_one = False
    fetched_epoch = requested.last_fetched_epoch if requested.last_fetched_epoch >= 0 else NO_EPOCH
    limit, inline_bytes = read_limits(ctx.connection, partition, limit, byte_count)
    # A repair copies the log with this replica ID, and an empty batch has a producer's last sequence number.
    keeps_empty = fetch.replica_id == DEBUGGING_REPLICA_ID
    result = partition.read(
        requested.fetch_offset, limit, fetch.isolation, min_one, fetched_epoch, inline_bytes, keeps_empty
    )
    if isinstance(result.records, FileSlice):
        ctx.connection.allow_file_parts()
    return result


def preferred_replica_row(
    fetch: Fetch, partition: Partition, requested: SessionPartition
) -> PartitionData | None:
    """Return an entry that redirects the consumer to a replica in its rack (KIP-392), or None if it should read here."""
    if partition.followers is None:
        return None
    image = fetch.ctx.broker.metadata.image
    damaged = image.damaged_replicas(partition.topic, partition.index)
    racks = {each.id: each.rack for each in image.brokers.values() if each.id not in damaged}
    replica = preferred_read_replica(
        partition.followers, fetch.request.rack_id, requested.fetch_offset, racks
    )
    if replica is None:
        return None
    epoch = requested.current_leader_epoch
    partition.check_leader(epoch if epoch >= 0 else NO_EPOCH)
    return PartitionData(
        partition_index=requested.index,
        high_watermark=partition.high_watermark,
        last_stable_offset=partition.last_stable_offset,
        log_start_offset=partition.log_start_offset,
        preferred_read_replica=replica,
        aborted_transactions=None,
        records=b"",
    )


def read_authorizer(ctx: Context) -> Callable[[str], bool] | None:
    """Return whether a consumer may read a topic, as a predicate, or None if it may read all.

    A consumer is authorized at each read, and not by authorization.py, because a session has topics that its requests omit.
    """
    return ctx.topic_authorizer(AclOperation.READ)


def authorize_read(ctx: Context, requested: SessionPartition, may_read: Callable[[str], bool]) -> None:
    """Check that the client may read the topic.

    Raises:
        ApiError: UNKNOWN_TOPIC_ID, or TOPIC_AUTHORIZATION_FAILED whether or not a topic of that name exists.
    """
    name = requested.topic
    if name is None:
        name = ctx.topic_name(requested.topic_id)
    if name is None:
        raise ApiError(ErrorCode.UNKNOWN_TOPIC_ID)
    if not may_read(name):
        if ctx.broker.client_authorizer is not None:
            ctx.broker.client_authorizer.log_denial(
                ctx.connection, "Fetch", AclOperation.READ, ResourceType.TOPIC, name
            )
        raise ApiError(ErrorCode.TOPIC_AUTHORIZATION_FAILED)


def find_partition(ctx: Context, requested: SessionPartition) -> Partition:
    """Return the local partition, looked up by topic name or, from version 13 on, by topic ID.

    Raises:
        ApiError: UNKNOWN_TOPIC_ID, INCONSISTENT_TOPIC_ID, UNKNOWN_TOPIC_OR_PARTITION or NOT_LEADER_OR_FOLLOWER.
    """
    replicas = ctx.broker.replicas
    if ctx.version < FIRST_WITH_TOPIC_IDS:
        assert requested.topic is not None
        return replicas.partition(requested.topic, requested.index)
    if requested.topic is None:
        requested.topic = ctx.broker.metadata.image.topic_names.get(requested.topic_id)
        if requested.topic is None:
            raise ApiError(ErrorCode.UNKNOWN_TOPIC_ID)
    try:
        return replicas.partition_by_id(requested.topic_id, requested.index)
    except ApiError as error:
        if error.code != ErrorCode.UNKNOWN_TOPIC_ID:
            raise
        # The session knew this topic, which has since been deleted or recreated with another ID.
        replicas.partition(requested.topic, requested.index)
        raise ApiError(ErrorCode.INCONSISTENT_TOPIC_ID) from None


def error_row(ctx: Context, requested: SessionPartition, error: ApiError | OSError) -> PartitionData:
    """Return the entry of a partition that could not be read."""
    code = client_code("Fetch", ctx.version, read_error_code(error))
    row = PartitionData(
        partition_index=requested.index,
        error_code=int(code),
        high_watermark=-1,
        last_stable_offset=-1,
        aborted_transactions=[] if code in UNKNOWN_TOPIC_ERRORS else None,
        records=b"",
    )
    record_rejection(ctx, requested.topic, requested.index)
    if ctx.version >= FIRST_WITH_CURRENT_LEADER and code in LEADER_ERRORS:
        leader, epoch = current_leader(ctx, requested.topic, requested.index)
        row.current_leader = LeaderIdAndEpoch(leader_id=leader, leader_epoch=epoch)
    return row
