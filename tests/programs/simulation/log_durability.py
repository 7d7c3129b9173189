"""Check that a broker's logs survive a crash whenever the broker promises that they do.

At each promise below, the check recovers a copy of the disk with the broker's own startup code (crash_images.py). The
run continues on the original disk.

    promise                                  what the recovered copy must have
    a higher recovery point                  every record below it, and the log's topic ID
    a leader commits                         every record below the high watermark
    a truncation                             no checkpoint above the new end
    a flush after a truncation               none of the truncated records
    an append, a compaction, a new epoch     after a kill, exactly the same records
    a checkpoint                             the checkpoint's offsets, and no recovery point above the flushed records
    a registration                           the broker's identity and run, and no clean shutdown file
    a clean shutdown                         every record, and the clean shutdown file
    an acknowledged DeleteRecords request    none of the deleted records
    a completed topic deletion               no log of the topic

Every recovered log must also have the leader epochs, producer state and indexes that its batches imply (log_model.py).
recovery_rules.py checks how much recovery reads, and what it does if a flushed batch is damaged.
power_cut_check.py checks the disks of all replicas together.
"""

from __future__ import annotations

import random
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field

from pykbroker.assembly.broker import Broker
from pykbroker.base.partition_ids import TopicPartition
from pykbroker.core.cluster.znodes import deleted_logs_path
from pykbroker.errors import StartError
from pykbroker.log.checkpoints import (
    CLEAN_SHUTDOWN,
    PARTITION_METADATA,
    parse_partition_metadata,
    read_topic_id,
)
from pykbroker.log.directories import metadata_copy, move_switch
from pykbroker.log.directories.log_incarnation import read_incarnation, read_run
from pykbroker.log.directories.log_manager import LogManager
from pykbroker.log.directories.offset_checkpoints import OffsetCheckpointFile
from pykbroker.log.log import Log
from pykbroker.server.partitions.partition import Partition
from pykbroker.testing.simulated.disk import MemoryDisk
from tests.programs.simulation.commit_check import topic_id_of
from tests.programs.simulation.crash_images import Crash, crash_image
from tests.programs.simulation.log_model import Batch, inconsistencies, stored_batches, transactions_in
from tests.programs.simulation.recovery_rules import broken_rules
from tests.programs.simulation.run_context import InvariantViolation
from tests.programs.simulation.sampling import Sampler
from tests.support.log.log_directories import open_deferred
from tests.support.world.cluster import Cluster

POWER_CUTS = (Crash.NOTHING, Crash.NOTHING, Crash.NAMES, Crash.WRITES, Crash.SOME)


@dataclass
class Promise:
    """What a broker has promised about one log.

    Attributes:
        durable_end: The records below this offset must survive a power cut.
        may_resurrect: No flush has followed the last truncation, so truncated records may return after a power cut.
            That is also assumed of a log that was just opened, because an earlier process may have truncated it.
        deleted_upto: The records below this offset must not return.
    """

    durable_end: int
    may_resurrect: bool = True
    deleted_upto: int = 0


@dataclass
class LogWatch:
    """The state of a log when the check last saw it, and what the broker has promised so far."""

    log: Log
    promise: Promise
    truncations: int
    recovery_point: int
    bases: tuple[int, int] = (0, 0)  # of the first and the last segment
    cleaned_upto: int = 0
    epoch: int = -1
    committed: tuple[int, int] | None = None  # the leader epoch and the high watermark, if it was the leader


@dataclass
class BrokerWatch:
    """The state of one run of a broker when the check last saw it."""

    broker: Broker
    logs: dict[Partition, LogWatch] = field(default_factory=dict)
    checkpoints: dict[OffsetCheckpointFile, dict[TopicPartition, int]] = field(default_factory=dict)
    is_registered: bool = False

    @property
    def has_all_log_dirs(self) -> bool:
        """Whether no fault has moved a log directory away."""
        return all(map(self.disk.exists, self.broker.log_dirs.paths))

    @property
    def disk(self) -> MemoryDisk:
        disk = self.broker.world.files
        assert isinstance(disk, MemoryDisk)
        return disk


class LogDurabilityCheck:
    """Finds the promises that the brokers have made since the last call, and checks a sample of them."""

    def __init__(
        self, cluster: Cluster, seed: int, rate: float, deleted_upto: Mapping[bytes, int] = {}
    ) -> None:
        self._deleted_upto = deleted_upto
        self._cluster = cluster
        self._rng = random.Random(f"{seed} log durability")
        self._sampler = Sampler(self._rng, rate)
        self._brokers: dict[int, BrokerWatch] = {}
        self._zxid = 0

    def __call__(self, changed: Sequence[Partition]) -> None:
        """Check the brokers that have registered. `changed` are the partitions whose offsets have changed."""
        for broker_id, stopped in [*self._brokers.items()]:
            if self._cluster.alive.get(broker_id) is not stopped.broker:
                del self._brokers[broker_id]
                if (
                    broker_id not in self._cluster.alive
                    and self._cluster.host(broker_id).disk is stopped.disk
                ):
                    self._check_shutdown(stopped)
        zxid, self._zxid = self._zxid, self._cluster.znodes.tree.zxid
        if not changed and zxid == self._zxid:
            return
        for broker_id, broker in self._cluster.brokers.items():
            watch = self._brokers.get(broker_id)
            if watch is None:
                watch = self._brokers[broker_id] = BrokerWatch(broker)
                if self._sampler.selects("registration"):
                    self._check_registration(watch)
            may_have_capped = False
            for partition in changed:
                if partition.broker_id == broker_id and partition.log.pool.files is watch.disk:
                    may_have_capped |= self._observe(watch, partition)
            if not watch.has_all_log_dirs:
                continue
            self._check_checkpoints(watch, may_have_capped)
            if zxid != self._zxid:
                self._check_deletions(watch)

    def _observe(self, watch: BrokerWatch, partition: Partition) -> bool:
        """Update and check the promise for a partition. Return whether its log is new or was truncated."""
        log = partition.log
        seen = watch.logs.get(partition)
        is_reset = seen is None or seen.log is not log or seen.truncations != log.truncations
        events = []
        if seen is None or is_reset:
            events.append("open" if seen is None or seen.log is not log else "truncation")
            seen = watch.logs[partition] = LogWatch(
                log, Promise(log.recovery_point), log.truncations, log.recovery_point
            )
        if "truncation" in events and log.failure is None:
            check_capped_checkpoints(watch.broker, log)
        promise = seen.promise
        if log.recovery_point > seen.recovery_point:
            events.append("first flush" if promise.may_resurrect else "flush")
            promise.durable_end, promise.may_resurrect = max(promise.durable_end, log.recovery_point), False
        # A follower's failed write can have complete batches, which the log has truncated again.
        promise.may_resurrect |= partition.faults.write_failed and not partition.is_leader
        committed = (partition.leader_epoch, partition.high_watermark) if partition.is_leader else None
        has_committed = (
            committed and seen.committed and committed[0] == seen.committed[0] and committed > seen.committed
        )
        must_flush = partition.settings.flush_messages in (None, 1)
        if must_flush and has_committed and partition.high_watermark > promise.durable_end:
            events.append("commit")
            promise.durable_end = partition.high_watermark
        # A leader has acknowledged a deletion, or was elected after it. Any replica may have reported its own.
        deleted = self._deleted_upto.get(partition.topic_id, 0) * partition.is_leader
        deleted = max(min(deleted, log.log_start_offset), log.flush_state.durable_log_start)
        if deleted > promise.deleted_upto:
            events.append("deletion")
            promise.deleted_upto = deleted
        bases = log.segments[0].base_offset, log.segments[-1].base_offset
        if not is_reset:
            differences = {
                "segment deletion": bases[0] != seen.bases[0],
                "roll": bases[1] != seen.bases[1],
                "compaction": log.cleaned_upto != seen.cleaned_upto,
                "leader epoch": log.epochs.latest != seen.epoch,
            }
            events += [event for event, differs in differences.items() if differs]
        seen.recovery_point, seen.committed, seen.bases = log.recovery_point, committed, bases
        seen.cleaned_upto = log.cleaned_upto
        seen.epoch = log.epochs.latest
        if log.failure is None and log.log_end_offset and watch.has_all_log_dirs:
            has_transactions = any(each.coordinator_epoch >= 0 for each in log.producers.entries.values())
            if event := next((each for each in events if self._sampler.selects(each, has_transactions)), ""):
                crashes = POWER_CUTS if "flush" in event or event in ("commit", "deletion") else [*Crash]
                self._check_logs(watch, {log: promise}, self._rng.choice(crashes), event)
        return is_reset

    def _check_logs(self, watch: BrokerWatch, promises: dict[Log, Promise], crash: Crash, event: str) -> None:
        with crash_image(watch.disk, crash, self._rng) as image:
            manager = start_up(watch.broker, image, crash)
            for log, promise in promises.items():
                if crash is Crash.EVERYTHING:
                    promise = Promise(log.log_end_offset, False, promise.deleted_upto)
                for problem in broken_promises(manager, log, promise, self._rng):
                    raise InvariantViolation(
                        f"{log.topic}-{log.partition} on broker {watch.broker.id} is not durable (checked at: {event})."
                        f" After {crash.value}, {problem}"
                    )
        log = self._rng.choice(list(promises))
        with crash_image(watch.disk, Crash.EVERYTHING, self._rng) as image:
            for problem in broken_rules(start_up(watch.broker, image, Crash.EVERYTHING), log, self._rng):
                raise InvariantViolation(
                    f"{log.topic}-{log.partition} on broker {watch.broker.id}: after a kill, {problem}"
                )

    def _check_registration(self, watch: BrokerWatch) -> None:
        def identity(disk: MemoryDisk) -> tuple[object, ...]:
            paths = watch.broker.log_dirs.paths
            runs = [read_run(disk, path) for path in paths]
            return runs, read_incarnation(disk, paths), metadata_copy.read(disk, paths)

        broker = watch.broker
        with crash_image(watch.disk, Crash.EVERYTHING, self._rng) as image:
            written = identity(image)
        with crash_image(watch.disk, Crash.NOTHING, self._rng) as image:
            manager = start_up(broker, image, Crash.NOTHING)
            if any(each.clean for each in manager.dirs):
                raise InvariantViolation(
                    f"broker {broker.id} is running, but a power cut would look like a clean shutdown"
                )
            if manager.cluster_id != broker.log_dirs.cluster_id or identity(image)[:2] != written[:2]:
                raise InvariantViolation(
                    f"broker {broker.id} has registered, but its identity or run is not durable"
                )
            if identity(image) != written and broker.id not in self._failing_disks():
                raise InvariantViolation(f"the metadata copy of broker {broker.id} is not durable")

    def _failing_disks(self) -> list[int]:
        """Return the brokers whose disks have had injected errors, which can leave a rename without its sync."""
        return [
            each for each, host in self._cluster.host_names.items() if host in self._cluster.disks_fail_until
        ]

    def _check_checkpoints(self, watch: BrokerWatch, may_have_capped: bool) -> None:
        """Check that a new checkpoint is complete whenever its name survives. Only capping an entry needs no sync."""
        for directory in watch.broker.log_dirs.dirs:
            for file in (directory.checkpoints.recovery_points, directory.checkpoints.log_starts):
                before, watch.checkpoints[file] = watch.checkpoints.get(file, file.offsets), file.offsets
                if before is file.offsets or may_have_capped:
                    continue
                is_capped = any(offset < before.get(key, 0) for key, offset in file.offsets.items())
                if not is_capped and self._sampler.selects("checkpoint"):
                    with crash_image(watch.disk, Crash.NAMES, self._rng) as image:
                        stored = OffsetCheckpointFile(image, *file.path.rsplit("/", 1))
                        if not stored.load() or stored.offsets != file.offsets:
                            raise InvariantViolation(
                                f"{file.path} of broker {watch.broker.id} was renamed before its sync"
                            )

    def _check_deletions(self, watch: BrokerWatch) -> None:
        """Check that the logs of a deleted topic cannot return, once the metadata store has forgotten the topic."""
        for partition in [each for each in watch.logs if each.closed]:
            if topic_id_of(self._cluster, partition.topic) is not None:
                continue
            # When the name is freed for a new topic, this znode takes over the list of the remaining logs.
            if deleted_logs_path(partition.topic_id) in self._cluster.znodes.tree.nodes:
                continue
            path = watch.logs.pop(partition).log.path
            if watch.disk.exists(path):
                continue
            with crash_image(watch.disk, Crash.NOTHING, self._rng) as image:
                if image.exists(path) and read_topic_id(image, path) == partition.topic_id:
                    raise InvariantViolation(
                        f"{partition} was deleted, but a power cut would restore its log on broker {watch.broker.id}"
                    )

    def _check_shutdown(self, watch: BrokerWatch) -> None:
        """Check that everything is durable if the broker, which has just stopped, wrote its clean shutdown file."""
        broker = watch.broker
        clean = [each for each in broker.log_dirs.dirs if watch.disk.exists(f"{each.path}/{CLEAN_SHUTDOWN}")]
        logs = [log for each in clean for log in each.logs.values() if log.log_end_offset]
        if logs and self._sampler.selects("clean shutdown"):
            promises = {log: Promise(log.log_end_offset, may_resurrect=False) for log in logs}
            self._check_logs(
                watch, promises, self._rng.choice((Crash.NOTHING, Crash.NAMES)), "clean shutdown"
            )
            with crash_image(watch.disk, Crash.NOTHING, self._rng) as image:
                is_durable = all(image.exists(f"{each.path}/{CLEAN_SHUTDOWN}") for each in clean)
            if not is_durable and broker.id not in self._failing_disks():
                raise InvariantViolation(f"the clean shutdown file of broker {broker.id} is not durable")


def check_capped_checkpoints(broker: Broker, log: Log) -> None:
    """Check that no checkpoint covers the offsets that a truncation has freed, which get other, unflushed records."""
    key = log.topic, log.partition
    for directory in broker.log_dirs.dirs:
        checkpoints = directory.checkpoints
        flushed_end = max(log.recovery_point, log.log_start_offset)
        if checkpoints.recovery_points.offsets.get(key, 0) > flushed_end:
            # More may be flushed than the log knows. After a log directory move, only the former directory has an entry
            # until the next checkpoint, so a restart in between opens the log with a recovery point of 0.
            flushed_end = min(end_after_power_cut(broker, log), log.log_end_offset)
        limits = {
            checkpoints.recovery_points: flushed_end,
            checkpoints.high_watermarks: log.log_end_offset,
        }
        for file, limit in limits.items():
            if file.offsets.get(key, 0) > limit:
                raise InvariantViolation(
                    f"{log.topic}-{log.partition} was truncated on broker {broker.id}, but {file.path} still has offset"
                    f" {file.offsets[key]}"
                )


def end_after_power_cut(broker: Broker, log: Log) -> int:
    """Return the end offset that the log would have after losing all unsynced changes."""
    key = log.topic, log.partition
    disk = log.pool.files
    assert isinstance(disk, MemoryDisk)
    with crash_image(disk, Crash.NOTHING, random.Random(0)) as image:
        manager = start_up(broker, image, Crash.NOTHING)
        if key not in manager.deferred:
            return 0
        return open_deferred(manager, key, log.settings, 0).log_end_offset


def start_up(broker: Broker, image: MemoryDisk, crash: Crash) -> LogManager:
    """Load the broker's log directories from `image`, as its next startup would."""
    try:
        manager = LogManager.open(image, broker.log_dirs.paths)
        manager.identify(broker.id, broker.log_dirs.cluster_id or "")
        if manager.has_new_directory:
            raise StartError("meta.properties is missing")
        manager.load()
        move_switch.resume(manager, lambda topic_id: None)
    except StartError as error:
        raise InvariantViolation(
            f"broker {broker.id} would not find its logs after {crash.value}: {error}"
        ) from error
    return manager


def broken_promises(manager: LogManager, log: Log, promise: Promise, rng: random.Random) -> Iterator[str]:
    """Recover the copy of `log` in `manager`, and yield a sentence for each way in which it breaks the promise."""
    key = log.topic, log.partition
    has_promised_records = promise.durable_end > log.log_start_offset
    if key not in manager.deferred:
        if has_promised_records:
            yield "the log is missing"
        return
    checkpointed = manager.deferred[key][0].checkpoints.recovery_points.offsets.get(key, 0)
    try:
        recovered = open_deferred(manager, key, log.settings, 0)
    except OSError as error:
        yield f"the log cannot be opened: {error}"
        return
    if recovered.log_start_offset < min(promise.deleted_upto, recovered.log_end_offset):
        yield f"the deleted records before offset {promise.deleted_upto} are back"
    if has_promised_records:
        if recovered.topic_id != stored_topic_id(log):
            yield "the log has another topic ID, or none"
        if recovered.log_end_offset < promise.durable_end:
            yield f"the log ends at offset {recovered.log_end_offset}, before {promise.durable_end}"
        if recovered.log_start_offset > log.log_start_offset:
            yield f"the log starts at offset {recovered.log_start_offset}, after {log.log_start_offset}"
        if checkpointed > recovered.log_end_offset and not promise.may_resurrect:
            yield f"the log ends before its checkpointed recovery point {checkpointed}"
    batches = stored_batches(recovered)
    if has_promised_records:
        yield from differences(log, batches, promise)
    reopened = {
        header.producer_id
        for header, _ in (stored_batches(log) if log.cleaned_upto else ())
        if header.is_control and header.base_offset >= recovered.log_end_offset
    }
    yield from inconsistencies(recovered, batches, rng, reopened=reopened)


def stored_topic_id(log: Log) -> bytes | None:
    disk = log.pool.files
    assert isinstance(disk, MemoryDisk)
    return parse_partition_metadata(bytes(disk.inode(f"{log.path}/{PARTITION_METADATA}").data))


def differences(log: Log, recovered: Sequence[Batch], promise: Promise) -> Iterator[str]:
    """Yield the promised batches that `recovered` lacks, and the batches that it must not have."""
    start = log.log_start_offset
    batches = [each for each in stored_batches(log) if each.header.next_offset > start]
    recovered = [each for each in recovered if each.header.next_offset > start]
    if promise.may_resurrect:
        batches = [each for each in batches if each.header.base_offset < promise.durable_end]
        recovered = [each for each in recovered if each.header.base_offset < promise.durable_end]
    if batches[: len(recovered)] == recovered and all(
        each.header.base_offset >= promise.durable_end for each in batches[len(recovered) :][:1]
    ):
        return
    if log.settings.is_compacted:
        yield from _compacted_differences(batches, recovered, promise)
        return
    for header, _ in sorted({*batches} ^ {*recovered})[:1]:
        yield f"the batch at offset {header.base_offset} is missing, different, or was truncated before"


def _compacted_differences(
    batches: Sequence[Batch], recovered: Sequence[Batch], promise: Promise
) -> Iterator[str]:
    """Compare the last value of each key, because the two logs may be compacted to different degrees."""

    def table(batches: Sequence[Batch], end: int) -> dict[bytes | None, tuple[int, bytes]]:
        aborted = transactions_in(batches).aborted | aborted_in_log
        latest = {
            record.key: (record.offset, record.value)
            for batch in batches
            if batch.header.base_offset < end
            if not batch.header.is_control and batch.header.base_offset not in aborted
            for record in batch.records()
        }
        return {key: (offset, value) for key, (offset, value) in latest.items() if value is not None}

    aborted_in_log = transactions_in(batches).aborted
    end = max(promise.durable_end, recovered[-1].header.next_offset if recovered else 0)
    expected, found = table(batches, end), table(recovered, end)
    for key in sorted(expected.keys() | found.keys(), key=repr):
        if expected.get(key) != found.get(key):
            yield f"the key {key!r} has the offset and value {found.get(key)} instead of {expected.get(key)}"
