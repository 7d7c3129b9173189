"""An in-memory partition for coordinators, whose appends fail or replicate as the test decides."""

from __future__ import annotations

from pykbroker.config.topic_settings import TopicSettings
from pykbroker.errors import ApiError
from pykbroker.log.batches.validate import AppendOrigin
from pykbroker.log.log import LogAppendInfo
from pykbroker.log.state.damage_marker import DamageMarker
from pykbroker.log.state.producers import ProducerStateManager
from pykbroker.server.partitions.disk_faults import DiskFaults
from pykbroker.server.partitions.waiters import PartitionWaiters
from pykbroker.testing.simulated.disk import MemoryDisk
from wire.errors import ErrorCode
from wire.records.batch import PREFIX, iterate_batches, read_header
from wire.records.record import Record, read_records


class MemoryLog:
    """A list of batches that is read like a `Log`. Reads raise `read_error` if it is set."""

    def __init__(self) -> None:
        self.batches: list[bytes] = []
        self.log_start_offset = 0
        self.log_end_offset = 0
        self.replicated_start_offset = 0
        self.damage = DamageMarker(MemoryDisk(), "/")
        self.producers = ProducerStateManager()
        self.read_error: Exception | None = None

    def read(self, offset: int, max_bytes: int, upto_offset: int, min_one: bool = True) -> bytes:
        if self.read_error is not None:
            raise self.read_error
        found = b""
        for batch in self.batches:
            header = read_header(batch)
            if header.last_offset < offset or header.base_offset >= upto_offset:
                continue
            if len(found) + len(batch) > max_bytes and (found or not min_one):
                break
            found += batch
        return found


class MemoryPartition:
    """The part of a `Partition` that coordinators use.

    Attributes:
        replicates: Appends are committed at once. Otherwise they wait for `replicate`.
        fails_with: The exception that appends raise.
        in_sync: The ISR has at least min.insync.replicas members.
    """

    topic = "__consumer_offsets"
    index = 0
    closed = False

    def __init__(self, log: MemoryLog | None = None) -> None:
        self.log = log or MemoryLog()
        self.settings = TopicSettings()
        self.leader_epoch = 0
        self.is_leader = True
        self.high_watermark = self.log.log_end_offset
        self.replicates = True
        self.in_sync = True
        self.logged_rejections = 0
        self.fails_with: Exception | None = None
        self.faults = DiskFaults(self.topic, self.index)
        self.waiters = PartitionWaiters()
        self._lost = False

    def append_as_leader(
        self, records: bytes, origin: AppendOrigin, required_acks: int = -1
    ) -> LogAppendInfo:
        assert origin is AppendOrigin.COORDINATOR
        assert required_acks == -1
        self.faults.write_failed = isinstance(self.fails_with, OSError)
        if self.fails_with is not None:
            raise self.fails_with
        ((_, header),) = iterate_batches(records)
        base = self.log.log_end_offset
        self.log.batches.append(
            PREFIX.pack(base, header.batch_length, self.leader_epoch) + records[PREFIX.size :]
        )
        self.log.log_end_offset = base + header.count
        written = self.log.batches[-1]
        self.log.producers.replay(read_header(written), written)
        if self.replicates:
            self.replicate()
        return LogAppendInfo(base, self.log.log_end_offset - 1, -1, 0, False)

    def check_min_insync_replicas(self, quiet: bool = False) -> None:
        if not self.in_sync:
            self.logged_rejections += not quiet
            raise ApiError(ErrorCode.NOT_ENOUGH_REPLICAS, "too few replicas are in sync")

    def may_be_deposed(self) -> bool:
        return False

    def awaits_flush(self, _offset: int) -> bool:
        return False

    def replicate(self) -> None:
        """Commit everything that has been appended."""
        self.high_watermark = self.log.log_end_offset
        self.waiters.unpark()

    def lose_leadership(self) -> None:
        self._lost = True
        self.waiters.unpark()

    def become_leader(self) -> None:
        """Become the leader, as after a LeaderAndIsr request."""
        self.is_leader = True
        self.replicate()

    async def wait_high_watermark(self, offset: int) -> None:
        while self.high_watermark < offset:
            if self._lost or not self.is_leader:
                raise ApiError(ErrorCode.NOT_LEADER_OR_FOLLOWER)
            await self.waiters.park()

    def records(self) -> list[Record]:
        return [record for batch in self.log.batches for record in read_records(batch)]
