"""Read the partitions of a Fetch request once, without waiting.

Each partition returns at most partition_max_bytes, and all together at most max_bytes. As an exception, the first batch
of the first partition with records is always returned in full (KIP-74).

Kafka counterpart: ReplicaManager.readFromLog.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from pykbroker.api.dispatching.eager import eager
from pykbroker.api.fetching.message_sets import MAX_CONVERTED_BYTES, read_message_set
from pykbroker.api.fetching.request import FIRST_WITH_BATCHES, Fetch
from pykbroker.api.fetching.rows import (
    UNKNOWN_TOPIC_ERRORS,
    FlushPending,
    authorize_read,
    error_row,
    find_partition,
    preferred_replica_row,
    read_authorizer,
    read_offsets_only,
    read_partition,
    row_of,
)
from pykbroker.api.metadata.stranded_clients import is_cut_off
from pykbroker.api.partitions.partition_results import PARTITION_ERRORS
from pykbroker.core.fetch_sessions import PartitionResponses, SessionPartition
from pykbroker.errors import ApiError
from pykbroker.log.segments.cold_data import IndexLoad
from pykbroker.log.verification.read_check import STEP_BYTES
from pykbroker.server.partitions.cold_reads import ColdRead, cold_reads
from pykbroker.server.partitions.partition import Partition
from pykbroker.server.partitions.partition_reads import PartitionRead, available_bytes
from pykbroker.server.partitions.roles import Role
from wire.errors import ErrorCode
from wire.messages.fetch import EpochEndOffset

PARTITIONS_PER_STEP = 50  # reading 1,000 partitions takes 10 ms


class Findings:
    """What a read has found that can end the wait of a fetch. `must_respond` in delayed.py explains each attribute."""

    available_bytes = 0
    has_error = False
    has_diverged = False
    has_redirect = False
    has_older_segment = False
    has_urgent_offsets = False
    has_partitions = False

    def count_unread(self, fetch: Fetch, partition: Partition, offset: int, limit: int, size: int) -> None:
        """Record what a read from `offset` has left in the log, having returned `size` of at most `limit` bytes."""
        upto = partition.readable_end_offset(fetch.isolation)
        self.available_bytes += max(0, available_bytes(partition.log, offset, upto, limit) - size)
        if size and offset < partition.log.segments.active.base_offset:
            self.has_older_segment = True


class FetchPass(Findings):
    """One read of the active partitions of a fetch, in order. Once max_bytes is used up, the rest return only offsets.

    Attributes:
        responses: Each partition that was read, with its entry for the response.
        byte_count: The size of all records read.
        throttled_bytes: The part of `byte_count` that counts towards the replication throttle.
        watched: The partitions that may get more records, each with the version of its log at the time of the read.
        cut_off: The positions in `responses` of the leaders that are cut off, and have nothing for this consumer.
        idle_count, activations: Those of the session's `IdlePartitions` when the pass began.
        skips_cold: A partition is not read if that would wait for the disk.
        cold: What must be loaded for those partitions. If there is any, the pass is incomplete and must be repeated.
        unchecked: The positions in `responses` whose records `check_records` must verify before they are sent.
    """

    def __init__(self, fetch: Fetch, skips_cold: bool = False) -> None:
        self.fetch = fetch
        self._converts = fetch.ctx.version < FIRST_WITH_BATCHES
        self.skips_cold = skips_cold and not self._converts
        self.cold: list[ColdRead] = []
        self.responses: PartitionResponses = []
        self.unchecked: list[tuple[int, Partition, PartitionRead]] = []
        self.watched: list[tuple[Partition, int]] = []
        self.cut_off: list[int] = []
        self.byte_count = 0
        self.throttled_bytes = 0
        self.idle_count = 0
        self.activations = 0
        idle = fetch.idle_partitions()
        if idle is not None and idle.partitions:
            fetch.check_permissions(idle)
            self.idle_count = len(idle.partitions)
            self.activations = idle.activations
        self.has_partitions = self.idle_count > 0
        self._partitions = fetch.plan.active_partitions()

    def readable_partitions(self) -> Iterator[Partition]:
        """Yield the partitions that were read without an error, and the idle ones."""
        yield from (partition for partition, _ in self.watched)
        idle = self.fetch.idle_partitions()
        if idle is not None:
            yield from (each.partition for each in idle.partitions.values())

    @eager
    async def read_all(self) -> None:
        """Read the partitions in steps, between which other tasks can run."""
        ctx = self.fetch.ctx
        partitions = self._partitions
        if self._converts:
            for requested in partitions:
                await ctx.yield_if_due()
                await ctx.run_in_task(self._read_for_old_consumer, requested)
            return

        for start in range(0, len(partitions), PARTITIONS_PER_STEP):
            if start:
                await ctx.yield_if_due()
            self.read_partitions(partitions[start : start + PARTITIONS_PER_STEP])

    @eager
    async def check_records(self) -> None:
        """Verify the records in steps. A row then ends before a damaged batch, or has an error if that is its first."""
        ctx = self.fetch.ctx
        isolation = self.fetch.isolation
        bytes_since_yield = 0
        for position, partition, result in self.unchecked:
            if bytes_since_yield >= STEP_BYTES:
                bytes_since_yield = 0
                await ctx.yield_if_due()
            while result.check is not None and result.check.step():
                await ctx.yield_if_due()

            requested, _ = self.responses[position]
            size = len(result.records)
            bytes_since_yield += size
            self.byte_count -= size
            try:
                checked = partition.finish_check(result, isolation)
            except PARTITION_ERRORS as error:
                self.responses[position] = (requested, error_row(ctx, requested, error))
                self.has_error = True
            else:
                self.responses[position] = (requested, row_of(requested.index, checked, isolation))
                self.byte_count += len(checked.records)
        self.unchecked.clear()

    def read_partitions(self, partitions: Sequence[SessionPartition]) -> None:
        fetch = self.fetch
        ctx = fetch.ctx
        may_read = None if fetch.is_follower else read_authorizer(ctx)
        for requested in partitions:
            # This runs for every partition of every fetch, and a comparison is several times faster than `min`.
            remaining_bytes = fetch.max_bytes - self.byte_count if self.byte_count < fetch.max_bytes else 0
            limit = requested.max_bytes if requested.max_bytes < remaining_bytes else remaining_bytes
            partition = None
            try:
                if may_read is not None:
                    authorize_read(ctx, requested, may_read)
                partition = find_partition(ctx, requested)
                if fetch.is_follower:
                    self._read_for_follower(requested, partition, limit)
                else:
                    self._read_for_consumer(requested, partition, limit)
            except PARTITION_ERRORS as error:
                self._add_error(requested, partition, error)

    def _read_for_follower(self, requested: SessionPartition, partition: Partition, limit: int) -> None:
        """Add the records up to the log end offset, or only the offsets if the follower is throttled."""
        fetch = self.fetch
        is_throttled = partition.is_leader_throttled and fetch.replica_id not in partition.isr
        if is_throttled and is_sending_rate_exceeded(fetch):
            result = read_offsets_only(fetch, partition, requested)
        elif self.skips_cold and self._skip_if_cold(requested, partition, limit):
            return
        else:
            result = self._read_records(requested, partition, limit)
        if is_throttled:
            self.throttled_bytes += len(result.records)
        has_nothing = self._add_row(requested, partition, result, limit)
        if has_nothing and are_offsets_urgent(requested, partition, result):
            self.has_urgent_offsets = True

    def _read_for_consumer(self, requested: SessionPartition, partition: Partition, limit: int) -> None:
        """Add the records up to the high watermark or the last stable offset, or a redirect to the consumer's rack."""
        if self.fetch.nearer_brokers:
            redirect = preferred_replica_row(self.fetch, partition, requested)
            if redirect is not None:
                self.has_redirect = True
                self.responses.append((requested, redirect))
                return
        if self.skips_cold and self._skip_if_cold(requested, partition, limit):
            return
        result = self._read_records(requested, partition, limit)
        has_nothing = self._add_row(requested, partition, result, limit)
        if has_nothing and partition.in_doubt and is_cut_off(partition):
            self.cut_off.append(len(self.responses) - 1)

    async def _read_for_old_consumer(self, requested: SessionPartition) -> None:
        """Add the usual row, which has no records before v4, and then its message set."""
        ctx = self.fetch.ctx
        self.read_partitions([requested])
        _, row = self.responses[-1]
        if row.error_code:
            return
        partition, _ = self.watched[-1]
        memory = ctx.connection.memory
        limit = min(requested.max_bytes, max(0, self.fetch.max_bytes - self.byte_count))
        if self.byte_count >= MAX_CONVERTED_BYTES and memory.budget.responses.is_crowded:
            limit = 0

        try:
            result = await read_message_set(
                ctx, partition, requested.fetch_offset, limit, not self.byte_count
            )
        except PARTITION_ERRORS as error:
            self.responses[-1] = (requested, error_row(ctx, requested, error))
            self.has_error = True
            return
        row.records = result.records
        row.high_watermark = result.high_watermark
        self.byte_count += len(result.records)
        # Converted records cannot stay in a file, and other responses are built meanwhile, so they are charged at once.
        if not ctx.connection.closed:
            memory.hold_responses(max(memory.response_bytes, self.byte_count))

        self.available_bytes = max(self.available_bytes, self.byte_count)
        if result.records and requested.fetch_offset < partition.log.segments.active.base_offset:
            self.has_older_segment = True

    def _skip_if_cold(self, requested: SessionPartition, partition: Partition, limit: int) -> bool:
        """Return whether a read would wait for the disk. If so, record its loads, and reserve its share of max_bytes."""
        if not (partition.is_leader or partition.options.allows_follower_reads):
            return False
        loads = partition.log.loads_for_read(requested.fetch_offset, limit)
        if not loads:
            return False
        reads = cold_reads(partition, requested.fetch_offset, loads)
        # The indexes of partitions that do not fit into the response would evict the needed ones.
        is_needless = limit <= 0 and self.cold and isinstance(reads[0].load, IndexLoad)
        if not is_needless:
            self.cold += reads
            self.byte_count += min(max(limit, 0), sum(read.load.size for read in reads))
        return True

    def _read_records(self, requested: SessionPartition, partition: Partition, limit: int) -> PartitionRead:
        """Read a partition, and count its bytes towards min_bytes and max_bytes."""
        fetch = self.fetch
        result = read_partition(fetch, partition, requested, limit, self.byte_count)
        size = len(result.records)
        self.available_bytes += size
        if fetch.min_bytes > 1 and self.available_bytes < fetch.min_bytes:
            self.count_unread(fetch, partition, requested.fetch_offset, requested.max_bytes, size)
        self.byte_count += size
        return result

    def _add_row(
        self, requested: SessionPartition, partition: Partition, result: PartitionRead, limit: int
    ) -> bool:
        """Add the row of a read. Return whether it has found nothing: no records, no divergence and no withheld batch."""
        row = row_of(requested.index, result, self.fetch.isolation)
        if result.check is not None:
            self.unchecked.append((len(self.responses), partition, result))
        self.responses.append((requested, row))
        self.watched.append((partition, partition.log.version))
        self.has_partitions = True
        if result.records:
            return False
        if result.diverging is not None:
            epoch, end_offset = result.diverging
            row.diverging_epoch = EpochEndOffset(epoch=epoch, end_offset=end_offset)
            row.aborted_transactions = None
            self.has_diverged = True
            return False
        if requested.fetch_offset < result.last_stable_offset and limit > 0:
            # The next batch did not fit. Kafka then returns no aborted transactions (ReplicaManager.readFromLog).
            row.aborted_transactions = None
            return False
        return True

    def _add_error(
        self, requested: SessionPartition, partition: Partition | None, error: ApiError | OSError
    ) -> None:
        row = error_row(self.fetch.ctx, requested, error)
        self.responses.append((requested, row))
        if self.fetch.is_follower:
            self.has_error = True
            if partition is not None and row.error_code == ErrorCode.OFFSET_OUT_OF_RANGE:
                # The follower is about to skip records. This tells it which of them are lost, and not deleted.
                replicated_start = partition.log.replicated_start_offset
                if replicated_start < partition.log_start_offset:
                    row.log_start_offset = replicated_start
        elif partition is not None and isinstance(error, FlushPending):
            self.watched.append((partition, partition.log.version))
            self.has_partitions = True
        elif row.error_code not in UNKNOWN_TOPIC_ERRORS:
            # A consumer can learn of a new topic before its leader does, and would retry that error in a tight loop.
            self.has_error = True


def is_sending_rate_exceeded(fetch: Fetch) -> bool:
    """Return whether leader.replication.throttled.rate is exceeded (KIP-73)."""
    broker = fetch.ctx.broker
    return broker.replicas.throttles.sending.wait_ms(broker.clock.monotonic_ms()) > 0


def are_offsets_urgent(requested: SessionPartition, partition: Partition, result: PartitionRead) -> bool:
    """Return whether a follower needs the partition's new offsets now, and not only with the next records."""
    if 0 <= requested.sent_log_start_offset < result.log_start_offset:
        return True  # DeleteRecords waits for all replicas.
    if requested.sent_high_watermark >= result.high_watermark:
        return False
    # It needs the high watermark if consumers read from it, or if it may become the only replica and leader, when it could
    # not work out the committed offset itself.
    return (
        partition.options.allows_follower_reads
        or partition.role is Role.SUSPENDED
        or not partition.covers_epoch_start(requested.sent_high_watermark)
    )
