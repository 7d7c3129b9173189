"""Read the partitions of a Fetch request once, without waiting.

Each partition returns at most partition_max_bytes, and all together at most max_bytes. As an exception, the first batch
of the first partition with records is always returned in full (KIP-74).

Records past the connection's limit of pending response bytes are not read here. The response refers to a file slice,
which the connection reads while sending. That keeps one file open per partition, so while file descriptors are scarce
the response is read into memory instead, up to `MAX_IN_MEMORY_BYTES`. While unread responses crowd the memory, all records
stay in their files.

Kafka counterpart: ReplicaManager.readFromLog.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence

from pykbroker.api.context import Context
from pykbroker.api.error_codes import client_code
from pykbroker.api.operations import AclOperation, ResourceType
from pykbroker.api.partitions import LEADER_ERRORS, PARTITION_ERRORS, current_leader
from pykbroker.api.stranded_clients import is_cut_off, record_rejection
from pykbroker.core.fetch_sessions import PartitionResponses, SessionPartition
from pykbroker.core.replication.nearest_replica import preferred_read_replica
from pykbroker.errors import ApiError
from pykbroker.log.segments.cold_data import IndexLoad
from pykbroker.log.segments.file_slice import FileSlice
from pykbroker.log.state.epochs import NO_EPOCH
from pykbroker.server.net.response_queue import SEND_ABOVE
from pykbroker.server.partitions.cold_reads import ColdRead, cold_reads
from pykbroker.server.partitions.partition import Partition
from pykbroker.server.partitions.partition_reads import (
    READ_ALL,
    READ_COMMITTED,
    PartitionRead,
    available_bytes,
    read_error_code,
)
from pykbroker.server.partitions.roles import Role
from pykbroker.server.peers.log_requests import DEBUGGING_REPLICA_ID
from wire.errors import ErrorCode
from wire.messages.fetch import (
    AbortedTransaction,
    EpochEndOffset,
    FetchPartition,
    FetchRequest,
    LeaderIdAndEpoch,
    PartitionData,
)

FIRST_WITH_BATCHES = 4
FIRST_WITH_ZSTD = 10
FIRST_WITH_FOLLOWER_READS = 11
FIRST_WITH_TOPIC_IDS = 13
FIRST_WITH_CURRENT_LEADER = 16
MAX_IN_MEMORY_BYTES = 2 * 1024 * 1024
UNKNOWN_TOPIC_ERRORS = (ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, ErrorCode.UNKNOWN_TOPIC_ID)

new_row = PartitionData.cls


class FlushPending(ApiError):
    """An only replica has not flushed its recovered records yet. A fetch gets this error only at its timeout."""


class FetchPass:
    """The result of reading the partitions of a fetch once.

    Attributes:
        responses: Each partition that was read, with its entry for the response.
        byte_count: The size of all records read.
        available_bytes: The bytes that count towards min_bytes. They include batches that did not fit into the response.
        throttled_bytes: The part of `byte_count` that counts towards the replication throttle.
        respond_now: The response must be sent now, even with fewer than min_bytes.
        watched: The partitions that may get more records, each with the version of its log at the time of the read.
        cut_off: The positions in `responses` of the leaders that are cut off, and have nothing for this consumer.
        idle_count, activations: Those of the session's `IdlePartitions` when the pass began.
        skips_cold: A partition is not read if that would wait for the disk.
        cold: What must be loaded for those partitions. If there is any, the pass is incomplete and must be repeated.
    """

    __slots__ = (
        "activations",
        "available_bytes",
        "byte_count",
        "cold",
        "cut_off",
        "idle_count",
        "respond_now",
        "responses",
        "skips_cold",
        "throttled_bytes",
        "watched",
    )

    def __init__(self, skips_cold: bool = False) -> None:
        self.skips_cold = skips_cold
        self.cold: list[ColdRead] = []
        self.responses: PartitionResponses = []
        self.cut_off: list[int] = []
        self.byte_count = 0
        self.available_bytes = 0
        self.throttled_bytes = 0
        self.respond_now = False
        self.idle_count = 0
        self.activations = 0
        self.watched: list[tuple[Partition, int]] = []

    def add_cold(self, reads: list[ColdRead], limit: int) -> int:
        """Record the loads of a partition that may return `limit` bytes, and return how many it is expected to return."""
        if limit <= 0 and self.cold and isinstance(reads[0].load, IndexLoad):
            return (
                0  # The indexes of partitions that do not fit into the response would evict the needed ones.
            )
        expected_bytes = min(max(limit, 0), sum(read.load.size for read in reads))
        self.cold += reads
        self.byte_count += expected_bytes
        return expected_bytes


def wants_empty_batches(request: FetchRequest) -> bool:
    """Return whether the reader copies the log, as a repair does. An empty batch has a producer's last sequence number."""
    return DEBUGGING_REPLICA_ID in (request.replica_id, request.replica_state.replica_id)


def read_partitions(
    ctx: Context,
    request: FetchRequest,
    partitions: Sequence[SessionPartition],
    isolation: int,
    fetch_pass: FetchPass,
) -> FetchPass:
    """Read the partitions in order and add them to `fetch_pass`. Once max_bytes is used up, the rest return only offsets."""
    remaining_bytes = max(0, min(request.max_bytes, ctx.broker.fetches.max_bytes) - fetch_pass.byte_count)
    responses = fetch_pass.responses
    reads_from_followers = ctx.broker.replicas.options.allows_follower_reads
    may_read = read_authorizer(ctx, isolation)
    is_follower = isolation == READ_ALL
    keeps_empty = wants_empty_batches(request)
    for requested in partitions:
        try:
            if may_read is not None:
                authorize_read(ctx, requested, may_read)
            partition = find_partition(ctx, requested)
            if reads_from_followers and not is_follower:
                redirection = preferred_replica_row(ctx, partition, requested, request)
                if redirection is not None:
                    fetch_pass.respond_now = True
                    responses.append((requested, redirection))
                    continue
            is_throttled_replica = is_follower and partition.is_leader_throttled
            if is_throttled_replica and is_follower_throttled(ctx, partition, request):
                # Return only the offsets. A response that seems to have records gets no oversized first batch.
                result = read_partition(ctx, partition, requested, limit=0, isolation=isolation, byte_count=1)
            else:
                # This runs for every partition of every fetch, and a comparison is several times faster than `min`.
                limit = requested.max_bytes if requested.max_bytes < remaining_bytes else remaining_bytes
                if fetch_pass.skips_cold and (partition.is_leader or reads_from_followers):
                    loads = partition.log.loads_for_read(requested.fetch_offset, limit)
                    if loads:
                        reads = cold_reads(partition, requested.fetch_offset, loads)
                        remaining_bytes -= fetch_pass.add_cold(reads, limit)
                        continue
                result = read_partition(
                    ctx, partition, requested, limit, isolation, fetch_pass.byte_count, keeps_empty
                )
                fetch_pass.available_bytes += len(result.records)
                if request.min_bytes > 1 and fetch_pass.available_bytes < request.min_bytes:
                    fetch_pass.available_bytes += unreturned_bytes(partition, requested, result, isolation)
        except FlushPending as error:
            responses.append((requested, error_row(ctx, requested, error)))
            fetch_pass.watched.append((partition, partition.log.version))
            continue
        except PARTITION_ERRORS as error:
            row = error_row(ctx, requested, error)
            if (
                is_follower
                and row.error_code == ErrorCode.OFFSET_OUT_OF_RANGE
                and partition.log.replicated_start_offset < partition.log_start_offset
            ):
                # The follower is about to skip records. This tells it which of them are lost, and not deleted.
                row.log_start_offset = partition.log.replicated_start_offset
            # A client can learn of a new topic before its leader does. For a consumer, that error waits for max_wait_ms.
            # A follower gets it at once and retries soon.
            if is_follower or row.error_code not in UNKNOWN_TOPIC_ERRORS:
                fetch_pass.respond_now = True
            responses.append((requested, row))
            continue
        records = result.records
        row = row_of(requested.index, result, isolation)
        responses.append((requested, row))
        if records:
            remaining_bytes = max(0, remaining_bytes - len(records))
            fetch_pass.byte_count += len(records)
            if is_throttled_replica:
                fetch_pass.throttled_bytes += len(records)
            if requested.fetch_offset < partition.log.segments.active.base_offset:
                # A read stops at the end of a segment, so waiting would add nothing.
                fetch_pass.respond_now = True
        elif result.diverging is not None:
            epoch, end_offset = result.diverging
            row.diverging_epoch = EpochEndOffset(epoch=epoch, end_offset=end_offset)
            row.aborted_transactions = None
            fetch_pass.respond_now = True
        elif (
            requested.fetch_offset < result.last_stable_offset
            and min(requested.max_bytes, remaining_bytes) > 0
        ):
            # The next batch did not fit. Kafka then returns no aborted transactions (ReplicaManager.readFromLog).
            row.aborted_transactions = None
        elif is_follower:
            if requested.sent_high_watermark < result.high_watermark:
                # Send a new high watermark at once if consumers read from this follower, or if it may become the only
                # replica and leader, when it could not work out the committed offset itself.
                fetch_pass.respond_now |= (
                    reads_from_followers
                    or partition.role is Role.SUSPENDED
                    or not partition.covers_epoch_start(requested.sent_high_watermark)
                )
            if 0 <= requested.sent_log_start_offset < result.log_start_offset:
                fetch_pass.respond_now = True  # DeleteRecords waits for all replicas
        elif partition.in_doubt and is_cut_off(partition):
            fetch_pass.cut_off.append(len(responses) - 1)
        fetch_pass.watched.append((partition, partition.log.version))
    return fetch_pass


def reject_stranded_consumer(ctx: Context, fetch_pass: FetchPass) -> None:
    """Apply rule 2 of stranded_clients.py to the last pass of a Fetch."""
    has_nothing = bool(fetch_pass.cut_off) and not fetch_pass.byte_count
    if has_nothing and ctx.has_fetched_nothing:
        error = ApiError(ErrorCode.NOT_LEADER_OR_FOLLOWER)
        for position in fetch_pass.cut_off:
            requested, _ = fetch_pass.responses[position]
            fetch_pass.responses[position] = requested, error_row(ctx, requested, error)
    ctx.has_fetched_nothing = has_nothing


def unreturned_bytes(
    partition: Partition, requested: SessionPartition, result: PartitionRead, isolation: int
) -> int:
    """Return how many of the partition's available bytes the read did not return."""
    upto = partition.readable_end_offset(isolation)
    available = available_bytes(partition.log, requested.fetch_offset, upto, requested.max_bytes)
    return max(0, available - len(result.records))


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
    ctx: Context,
    partition: Partition,
    requested: SessionPartition | FetchPartition,
    limit: int,
    isolation: int,
    byte_count: int,
    keeps_empty: bool = False,
) -> PartitionRead:
    """Read up to `limit` bytes of one partition, for a response that has `byte_count` bytes so far."""
    min_one = not byte_count
    epoch = requested.current_leader_epoch  # Every negative epoch means "none" (FetchRequest.optionalEpoch).
    has_other_epoch = epoch >= 0 and epoch != partition.leader_epoch
    if not partition.is_leader or has_other_epoch:
        if isolation == READ_ALL:
            allow_follower = partition.role is Role.SUSPENDED
        else:
            allow_follower = ctx.version >= FIRST_WITH_FOLLOWER_READS
        partition.check_leader(epoch if epoch >= 0 else NO_EPOCH, allow_follower)
    if requested.fetch_offset > partition.log.log_end_offset:
        # This replica may simply lag behind the real leader. OFFSET_OUT_OF_RANGE would make a consumer reset its offset,
        # and then repeat or skip records.
        if not partition.is_leader:
            raise ApiError(ErrorCode.OFFSET_NOT_AVAILABLE)
        if isolation != READ_ALL and (partition.is_leadership_in_doubt() or partition.is_isolated()):
            raise ApiError(ErrorCode.NOT_LEADER_OR_FOLLOWER, f"{partition} may have a newer leader.")
    elif (
        partition.high_watermark < partition.epoch_start_offset
        and requested.fetch_offset >= partition.high_watermark
        and partition.followers is None
        and isolation != READ_ALL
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
    inline_bytes = SEND_ABOVE - byte_count if byte_count < SEND_ABOVE else 0
    are_descriptors_scarce = partition.log.pool.is_crowded
    if ctx.connection.memory.budget.responses.is_crowded:
        inline_bytes = 0
        if are_descriptors_scarce and byte_count:
            limit = 0  # The response keeps only one file open.
    elif are_descriptors_scarce:
        limit = min(limit, max(0, MAX_IN_MEMORY_BYTES - byte_count))
        inline_bytes = limit
    result = partition.read(
        requested.fetch_offset, limit, isolation, min_one, fetched_epoch, inline_bytes, keeps_empty
    )
    if isinstance(result.records, FileSlice):
        ctx.connection.allow_file_parts()
    return result


def preferred_replica_row(
    ctx: Context, partition: Partition, requested: SessionPartition, request: FetchRequest
) -> PartitionData | None:
    """Return an entry that redirects the consumer to a replica in its rack (KIP-392), or None if it should read here."""
    if partition.followers is None or not request.rack_id:
        return None
    image = ctx.broker.metadata.image
    damaged = image.damaged_replicas(partition.topic, partition.index)
    racks = {each.id: each.rack for each in image.brokers.values() if each.id not in damaged}
    replica = preferred_read_replica(partition.followers, request.rack_id, requested.fetch_offset, racks)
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


def is_follower_throttled(ctx: Context, partition: Partition, request: FetchRequest) -> bool:
    """Return whether the follower is outside the ISR and leader.replication.throttled.rate is exceeded (KIP-73)."""
    if request.replica_state.replica_id in partition.isr:
        return False
    return ctx.broker.replicas.throttles.sending.wait_ms(ctx.broker.clock.monotonic_ms()) > 0


def read_authorizer(ctx: Context, isolation: int) -> Callable[[str], bool] | None:
    """Return whether the client may read a topic, as a predicate, or None if it may read all.

    A consumer is authorized at each read, and not by authorization.py, because a session has topics that its requests omit.
    """
    return None if isolation == READ_ALL else ctx.topic_authorizer(AclOperation.READ)


def authorize_read(ctx: Context, requested: SessionPartition, may_read: Callable[[str], bool]) -> None:
    """Raise TOPIC_AUTHORIZATION_FAILED if the client may not read the topic, whether or not the topic exists."""
    name = requested.topic
    if name is None:
        name = ctx.broker.metadata.image.topic_names.get(requested.topic_id)
    if name is not None and not may_read(name):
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
