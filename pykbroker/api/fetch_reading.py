"""One pass over the partitions of a fetch: what each of them gives, refuses, or leaves out.

A partition gives what stands in the log, at most partition_max_bytes of it, all together at most max_bytes; but the first
batch of the first partition that has one is always given whole (KIP-74). What goes beyond SEND_ABOVE is not read here but
pointed to: the connection reads it as it sends it. That keeps a file open for each partition. While the broker has none to
spare, an answer is read into memory instead, and ends at MOST_IN_MEMORY.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence

from pykbroker.api.context import Context
from pykbroker.api.error_codes import told
from pykbroker.api.operations import AclOperation, Kind
from pykbroker.api.partitions import FAILURES, LEADER_ERRORS, code_of, current_leader
from pykbroker.core.fetch_sessions import Answers, SessionPartition
from pykbroker.core.replication.nearest_replica import nearest_replica
from pykbroker.errors import ApiError
from pykbroker.log.epochs import NO_EPOCH
from pykbroker.server.net.connection import SEND_ABOVE
from pykbroker.server.partitions.partition import Partition
from pykbroker.server.partitions.partition_reads import (
    READ_ALL,
    READ_COMMITTED,
    READ_UNCOMMITTED,
    PartitionRead,
)
from pykbroker.server.partitions.roles import Role
from wire.errors import ErrorCode
from wire.messages.fetch import (
    AbortedTransaction,
    EpochEndOffset,
    FetchRequest,
    LeaderIdAndEpoch,
    PartitionData,
)

FIRST_WITH_BATCHES = 4
FIRST_WITH_ZSTD = 10
FIRST_FROM_FOLLOWERS = 11
MOST_IN_MEMORY = 2 * 1024 * 1024
UNKNOWN = (ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, ErrorCode.UNKNOWN_TOPIC_ID)

new_row = PartitionData.cls


class Reading:
    """What one pass over the partitions of a fetch gave.

    byte_count: of all records. throttled_bytes: of those to followers at a bounded rate. at_once: something is worth an
    answer whatever the byte count. watched: the partitions that can bring more, with what `reached` said at the reading.
    rests: the reader knows all of them as they are.
    """

    __slots__ = ("answers", "at_once", "byte_count", "rests", "throttled_bytes", "watched")

    def __init__(self) -> None:
        self.answers: Answers = []
        self.byte_count = 0
        self.throttled_bytes = 0
        self.at_once = False
        self.rests = True
        self.watched: list[tuple[Partition, int]] = []


def read(
    ctx: Context,
    request: FetchRequest,
    partitions: Sequence[SessionPartition],
    isolation: int,
    reading: Reading,
) -> Reading:
    """Add these partitions, in order, until max_bytes are used up; the rest is still asked for its offsets."""
    aborted: Sequence[AbortedTransaction] | None = [] if isolation == READ_COMMITTED else None
    left = max(0, min(request.max_bytes, ctx.broker.fetches.max_bytes) - reading.byte_count)
    answers = reading.answers
    nearest = ctx.broker.replicas.rules.reads_nearest
    may_read = None if isolation == READ_ALL else ctx.allowed_topics(AclOperation.READ)
    for wanted in partitions:
        try:
            if may_read is not None:
                check_allowed(ctx, wanted, may_read)
            partition = find(ctx, wanted)
            if wanted.is_told and is_quiet(partition, wanted, isolation):
                reading.watched.append((partition, reached(partition, isolation)))
                reading.rests = reading.rests and not partition.in_doubt
                continue
            reading.rests = False
            if nearest and isolation != READ_ALL and (row := sent_elsewhere(ctx, partition, wanted, request)):
                reading.at_once = True
                answers.append((wanted, row))
                continue
            if isolation == READ_ALL and partition.sends_throttled and is_held_back(ctx, partition, request):
                got = read_one(ctx, partition, wanted, 0, isolation, 1)  # no room for a record
            else:
                got = read_one(ctx, partition, wanted, left, isolation, reading.byte_count)
        except FAILURES as error:
            row = refused(ctx, wanted, error)
            # A follower hears of a new topic before its leader may have, and asks again soon.
            reading.at_once = reading.at_once or isolation == READ_ALL or row.error_code not in UNKNOWN
            answers.append((wanted, row))
            continue
        records = got.records
        row = new_row()
        row.partition_index = wanted.index
        row.high_watermark = got.high_watermark
        row.last_stable_offset = got.last_stable_offset
        row.log_start_offset = got.log_start_offset
        row.aborted_transactions = (
            [AbortedTransaction(producer_id=producer, first_offset=first) for producer, first in got.aborted]
            if got.aborted
            else aborted
        )
        row.records = records
        answers.append((wanted, row))
        if records:
            left = max(0, left - len(records))
            reading.byte_count += len(records)
            if isolation == READ_ALL and partition.sends_throttled:
                reading.throttled_bytes += len(records)
            if wanted.fetch_offset < partition.log.segments[-1].base_offset:
                reading.at_once = True  # a read ends with its segment: waiting would not add to this one
        elif got.diverging is not None:
            epoch, end_offset = got.diverging
            row.diverging_epoch = EpochEndOffset(epoch=epoch, end_offset=end_offset)
            row.aborted_transactions = None
            reading.at_once = True
        elif wanted.fetch_offset < got.last_stable_offset and min(wanted.max_bytes, left) > 0:
            # A batch that does not fit goes with its list (ReplicaManager.readFromLog).
            row.aborted_transactions = None
            if reading.byte_count and partition.log.pool.is_crowded:
                reading.at_once = True  # waiting would not make room for it
        elif isolation == READ_ALL:
            if wanted.sent_high_watermark < got.high_watermark:
                # Its consumers wait for that; or it may be the next leader, and alone then: it could not find out itself.
                reading.at_once |= nearest or not partition.was_committed(wanted.sent_high_watermark)
            if 0 <= wanted.sent_log_start_offset < got.log_start_offset:
                reading.at_once = True  # who has deleted records waits for all replicas
        seen = got.high_watermark if isolation == READ_UNCOMMITTED else reached(partition, isolation)
        reading.watched.append((partition, seen))
    return reading


def reached(partition: Partition, isolation: int) -> int:
    """Another number when there is more for a reader of this isolation; to a follower a later high watermark is more."""
    upto = partition.readable_upto(isolation)
    return upto + partition.high_watermark if isolation == READ_ALL else upto


def is_quiet(partition: Partition, wanted: SessionPartition, isolation: int) -> bool:
    """Would the session leave out its row? A fetcher may have thousands of partitions, and records for one."""
    return (
        wanted.fetch_offset == partition.readable_upto(isolation)
        and wanted.sent_high_watermark == partition.high_watermark
        and wanted.sent_log_start_offset == partition.log_start_offset
        and partition.is_leader
        and wanted.current_leader_epoch in (NO_EPOCH, partition.leader_epoch)
    )


def read_one(
    ctx: Context, partition: Partition, wanted: SessionPartition, left: int, isolation: int, byte_count: int
) -> PartitionRead:
    """left, byte_count: bytes that the answer may still take, and has. Raises: ApiError, OSError."""
    min_one = not byte_count
    epoch = wanted.current_leader_epoch  # every negative number means none (FetchRequest.optionalEpoch)
    from_any = (
        partition.role is Role.SUSPENDED if isolation == READ_ALL else ctx.version >= FIRST_FROM_FOLLOWERS
    )
    partition.check_leader(epoch if epoch >= 0 else NO_EPOCH, from_any)
    if wanted.fetch_offset > partition.log.log_end_offset:
        # This replica has not come that far, which says nothing of the leader. A consumer that heard OFFSET_OUT_OF_RANGE
        # would begin anew at one end of the log, and repeat records or pass them by.
        if not partition.is_leader:
            raise ApiError(ErrorCode.OFFSET_NOT_AVAILABLE)
        if isolation != READ_ALL and (partition.has_doubt() or partition.is_cut_off()):
            raise ApiError(ErrorCode.NOT_LEADER_OR_FOLLOWER, f"another broker may lead {partition} by now")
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
                    f"{partition.topic} has message.downconversion.enable=false, and Fetch v{ctx.version} needs it",
                )
            left, min_one = 0, False  # message_sets.py adds the records
    limit, epoch = min(wanted.max_bytes, left), max(wanted.last_fetched_epoch, NO_EPOCH)
    at_once = max(0, SEND_ABOVE - byte_count)
    if partition.log.pool.is_crowded:
        limit = at_once = min(limit, max(0, MOST_IN_MEMORY - byte_count))
    return partition.read(wanted.fetch_offset, limit, isolation, min_one, epoch, at_once)


def sent_elsewhere(
    ctx: Context, partition: Partition, wanted: SessionPartition, request: FetchRequest
) -> PartitionData | None:
    """The row that names a replica in the consumer's rack (KIP-392); None if this one is the nearest that it has."""
    if partition.followers is None or not request.rack_id:
        return None
    racks = {each.id: each.rack for each in ctx.broker.metadata.image.brokers.values()}
    replica = nearest_replica(partition.followers, request.rack_id, wanted.fetch_offset, racks)
    if replica is None:
        return None
    epoch = wanted.current_leader_epoch
    partition.check_leader(epoch if epoch >= 0 else NO_EPOCH)
    return PartitionData(
        partition_index=wanted.index,
        high_watermark=partition.high_watermark,
        last_stable_offset=partition.last_stable_offset,
        log_start_offset=partition.log_start_offset,
        preferred_read_replica=replica,
        aborted_transactions=None,
        records=b"",
    )


def is_held_back(ctx: Context, partition: Partition, request: FetchRequest) -> bool:
    """A follower outside the ISR waits while more was sent than leader.replication.throttled.rate allows (KIP-73)."""
    if request.replica_state.replica_id in partition.isr:
        return False
    return ctx.broker.replicas.throttles.sending.wait_ms(ctx.broker.clock.monotonic_ms()) > 0


def check_allowed(ctx: Context, wanted: SessionPartition, may_read: Callable[[str], bool]) -> None:
    """Raises: ApiError TOPIC_AUTHORIZATION_FAILED, whether or not there is such a topic."""
    name = wanted.topic or ctx.broker.metadata.image.topic_names.get(wanted.topic_id)
    if name is not None and not may_read(name):
        if ctx.broker.rights is not None:
            ctx.broker.rights.report_refusal(ctx.connection, "Fetch", AclOperation.READ, Kind.TOPIC, name)
        raise ApiError(ErrorCode.TOPIC_AUTHORIZATION_FAILED)


def find(ctx: Context, wanted: SessionPartition) -> Partition:
    """Raises: ApiError UNKNOWN_TOPIC_ID, INCONSISTENT_TOPIC_ID, UNKNOWN_TOPIC_OR_PARTITION, NOT_LEADER_OR_FOLLOWER."""
    replicas = ctx.broker.replicas
    if ctx.version < 13:
        assert wanted.topic is not None
        return replicas.partition(wanted.topic, wanted.index)
    if wanted.topic is None:
        wanted.topic = ctx.broker.metadata.image.topic_names.get(wanted.topic_id)
        if wanted.topic is None:
            raise ApiError(ErrorCode.UNKNOWN_TOPIC_ID)
    try:
        return replicas.partition_by_id(wanted.topic_id, wanted.index)
    except ApiError as error:
        if error.code != ErrorCode.UNKNOWN_TOPIC_ID:
            raise
        # The session saw the topic, and now it is another one of the same name, or gone.
        replicas.partition(wanted.topic, wanted.index)
        raise ApiError(ErrorCode.INCONSISTENT_TOPIC_ID) from None


def refused(ctx: Context, wanted: SessionPartition, error: ApiError | OSError) -> PartitionData:
    """The row of a partition that could not be read: no offsets, no records."""
    code = told("Fetch", ctx.version, code_of(error))
    row = PartitionData(
        partition_index=wanted.index,
        error_code=int(code),
        high_watermark=-1,
        last_stable_offset=-1,
        aborted_transactions=[] if code in UNKNOWN else None,
        records=b"",
    )
    if ctx.version >= 16 and code in LEADER_ERRORS:
        leader, epoch = current_leader(ctx, wanted.topic, wanted.index)
        row.current_leader = LeaderIdAndEpoch(leader_id=leader, leader_epoch=epoch)
    return row
