"""Read one partition of a Fetch request, and build its row of the response. reading.py and cached.py share these steps.

record_memory.py decides which records are read into memory, and which stay in their files.
"""

from __future__ import annotations

from collections.abc import Callable

from pykbroker.api.context import Context
from pykbroker.api.error_codes import client_code
from pykbroker.api.fetching.record_memory import read_limits
from pykbroker.api.fetching.request import (
    FIRST_WITH_BATCHES,
    FIRST_WITH_CURRENT_LEADER,
    FIRST_WITH_FOLLOWER_READS,
    FIRST_WITH_TOPIC_IDS,
    FIRST_WITH_ZSTD,
    Fetch,
)
from pykbroker.api.metadata.stranded_clients import record_rejection
from pykbroker.api.partitions.partition_results import LEADER_ERRORS, current_leader
from pykbroker.api.security.operations import AclOperation, ResourceType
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
    """Read up to `limit` bytes of one partition, for a response that has `byte_count` bytes so far.

    The caller must finish the result's `check`.
    """
    ctx = fetch.ctx
    if ctx.version < FIRST_WITH_BATCHES:
        # message_sets.py adds the records.
        return read_offsets_only(fetch, partition, requested)
    check_readable(fetch, partition, requested)

    limit, inline_bytes = read_limits(ctx.connection, partition, limit, byte_count)
    # The first batch of a response is returned even if it is too large (KIP-74).
    min_one = not byte_count
    fetched_epoch = requested.last_fetched_epoch if requested.last_fetched_epoch >= 0 else NO_EPOCH
    # A repair copies the log with this replica ID. It verifies the batches itself, and needs the empty ones, which have a
    # producer's last sequence number.
    as_stored = fetch.replica_id == DEBUGGING_REPLICA_ID
    result = partition.read(
        requested.fetch_offset,
        limit,
        fetch.isolation,
        min_one,
        fetched_epoch,
        inline_bytes,
        as_stored,
        defers_check=True,
    )
    if isinstance(result.records, FileSlice):
        ctx.connection.allow_file_parts()
    return result


def read_offsets_only(
    fetch: Fetch, partition: Partition, requested: SessionPartition | FetchPartition
) -> PartitionRead:
    """Return what `read_partition` would, without any records."""
    check_readable(fetch, partition, requested)
    return partition.read(
        requested.fetch_offset,
        max_bytes=0,
        isolation=fetch.isolation,
        min_one=False,
        last_fetched_epoch=max(requested.last_fetched_epoch, NO_EPOCH),
    )


def check_readable(fetch: Fetch, partition: Partition, requested: SessionPartition | FetchPartition) -> None:
    """Raise ApiError unless this replica may serve the fetch. The usual fetch passes without a further call."""
    epoch = requested.current_leader_epoch
    if not partition.is_leader or (epoch >= 0 and epoch != partition.leader_epoch):
        check_role(fetch, partition, epoch)
    if requested.fetch_offset > partition.log.log_end_offset:
        check_end_is_known(fetch, partition)
    elif partition.high_watermark < partition.epoch_start_offset:
        check_flushed(fetch, partition, requested.fetch_offset)
    if fetch.ctx.version < FIRST_WITH_ZSTD:
        check_old_version(fetch.ctx, partition)


def check_role(fetch: Fetch, partition: Partition, epoch: int) -> None:
    """Check the leader epoch of the request, and whether its sender may read from a replica that is not the leader."""
    if fetch.is_follower:
        allow_follower = partition.role is Role.SUSPENDED
    else:
        allow_follower = fetch.ctx.version >= FIRST_WITH_FOLLOWER_READS
    # Every negative epoch means "none" (FetchRequest.optionalEpoch).
    partition.check_leader(max(epoch, NO_EPOCH), allow_follower)


def check_end_is_known(fetch: Fetch, partition: Partition) -> None:
    """Reject an offset after the log end with a retriable error, if this replica may simply lag behind the real leader.

    OFFSET_OUT_OF_RANGE would make a consumer reset its offset, and then repeat or skip records.
    """
    if not partition.is_leader:
        raise ApiError(ErrorCode.OFFSET_NOT_AVAILABLE)
    if not fetch.is_follower and (partition.is_leadership_in_doubt() or partition.is_isolated()):
        raise ApiError(ErrorCode.NOT_LEADER_OR_FOLLOWER, f"{partition} may have a newer leader.")


def check_flushed(fetch: Fetch, partition: Partition, offset: int) -> None:
    """Reject a consumer's read at the high watermark while an only replica flushes the records that it has recovered.

    An empty response would tell the consumer that it has reached the end.
    """
    is_only_replica = partition.followers is None
    if is_only_replica and offset >= partition.high_watermark and not fetch.is_follower:
        raise FlushPending(ErrorCode.NOT_LEADER_OR_FOLLOWER, f"{partition} is being flushed after a crash.")


def check_old_version(ctx: Context, partition: Partition) -> None:
    """Check that the topic's settings allow a Fetch version without zstd, or one without record batches."""
    settings = partition.settings
    if settings.compression_type == "zstd" and ctx.broker.config.behavior.rejects_old_fetch_of_zstd_topic:
        raise ApiError(ErrorCode.UNSUPPORTED_COMPRESSION_TYPE)
    if ctx.version < FIRST_WITH_BATCHES and not settings.message_downconversion_enable:
        raise ApiError(
            ErrorCode.UNSUPPORTED_VERSION,
            f"Fetch v{ctx.version} needs down-conversion, but {partition.topic} has"
            " message.downconversion.enable=false.",
        )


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

    A consumer is authorized at each read, and not by api/security/authorization.py, because a session has topics that its
    requests omit.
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
