"""Each background job of a log is held at each of its waits, while each event changes or replaces that log.

A thread hop counts as two waits, before and after its work. Afterwards the log must have exactly the expected records, also
after a restart, and the broker must not have reported a failure that did not happen.
"""

import logging
from contextlib import closing, suppress
from itertools import count
from pathlib import PurePosixPath
from types import SimpleNamespace

import pytest
import trio
import trio.testing

from pykbroker.base.machine import page_cache
from pykbroker.errors import ApiError
from pykbroker.log.directories import move_copy
from pykbroker.server.coordinators import shard_replay
from pykbroker.server.partitions import cold_reads
from pykbroker.server.partitions.record_deletion import delete_records
from pykbroker.server.replication.truncation import truncate_to_leader
from pykbroker.server.upkeep.log_cleaner import LogCleaner
from pykbroker.server.upkeep.log_recovery import LogRecovery
from pykbroker.server.upkeep.missing_log_dirs import CHECK_INTERVAL_MS
from pykbroker.testing.simulated.disk import MemoryDisk
from pykbroker.testing.simulated.threads import InlineThreads
from tests.support.batches import records_in
from tests.support.handlers.storage_broker import CLIENT, NOW_MS, StorageBroker, topic
from tests.support.world.pausing import PROCESS, Pauses
from wire.records.batch import iterate_batches
from wire.records.record import Record, build_batch
from zk.disk_reserve import DiskReserve

CONFIG = {
    "cleanup.policy": "compact,delete",
    "min.cleanable.dirty.ratio": "0.01",
    "segment.bytes": "400",
    "file.delete.delay.ms": "100",
    "retention.ms": "1000000",
}
RECORDS = 16  # five in each segment
JOB_S = 1  # Each job ends its first round within this virtual time, and does not start the second.
JOB = "job"


class HoldAtWait(Pauses):
    """Suspends the tasks of the job when one of them wakes up for the `number`th time."""

    def __init__(self, number):
        super().__init__()
        self._left = number
        self.is_holding = False
        trio.lowlevel.add_instrument(self)

    def task_scheduled(self, task):
        if task.context.get(PROCESS) == JOB:
            self._left -= 1
            if self._left == 0:
                self._held[JOB] = []
                self.is_holding = True
        super().task_scheduled(task)


class Scene:
    """A broker with one log, and the records that this log must have.

    Attributes:
        expected: The key and the value at each offset.
        removable: The values that the job may remove.
    """

    def __init__(self):
        self.disk = MemoryDisk(now_ms=lambda: NOW_MS)
        self.threads = InlineThreads(lambda: 0.001)
        self.broker = StorageBroker(PurePosixPath("/data"), dirs=2, files=self.disk, threads=self.threads)
        self.broker.set_topics(topic("t", config=CONFIG))
        self.expected = {}
        self.removable = set()
        self.is_compacting = False
        self.has_lost_directory = False
        self._numbers = count()
        self.append(RECORDS)

    def append(self, total, timestamp=NOW_MS):
        for _ in range(total):
            number = next(self._numbers)
            key = b"key %d" % number if number % 4 else b"shared"
            value = b"%d" % number
            batch = build_batch([Record(0, timestamp, key, value)])
            offset = self.broker.partition().append_as_leader(batch, CLIENT).base_offset
            self.expected[offset] = key, value
            self.allow_compaction()

    def allow_compaction(self):
        if self.is_compacting:
            self.removable.update([value for key, value in self.expected.values() if key == b"shared"][:-1])

    def keep(self, offsets):
        self.expected = {offset: record for offset, record in self.expected.items() if offset in offsets}

    def delete_before(self, offset):
        delete_records(self.broker.partition(), offset)
        self.keep(range(offset, 1000))

    async def partition(self):
        """Return the partition once it is open."""
        while True:
            with suppress(ApiError):
                return self.broker.partition()
            self.broker.replicas.retry_failed()
            await trio.sleep(0.1)

    def other_directory(self):
        return next(each for each in self.broker.log_dirs.dirs if ("t", 0) not in each.logs)

    def check(self):
        log = self.broker.partition().log
        found = {}
        offset = log.log_start_offset
        while data := log.read(offset, 1 << 20, log.log_end_offset):
            found |= {
                each.offset: (each.key, each.value) for each in records_in(data) if each.offset >= offset
            }
            offset = max(header.next_offset for _, header in iterate_batches(data))
        assert found == {
            offset: (key, value)
            for offset, (key, value) in self.expected.items()
            if offset in found or value not in self.removable
        }
        assert not log.damage.offsets
        assert log.failure is None
        assert log.settings == self.broker.partition().settings


# Each job prepares the scene, and returns the async function that runs it.


def compaction(scene):
    broker = scene.broker
    scene.is_compacting = True
    scene.allow_compaction()
    return LogCleaner(
        broker.log_dirs,
        lambda: list(broker.replicas),
        lambda: broker.config,
        broker.clock,
        scene.threads,
        broker.upkeep._deleter,
    ).run


def flush(scene):
    partition = scene.broker.partition()
    flusher = scene.broker.replicas.flusher
    del flusher.request  # The flusher belongs to the job, so it must not be started on demand.

    async def run():
        async with trio.open_nursery() as nursery:
            nursery.start_soon(flusher.run)
            try:
                await partition.flush()
            except OSError:
                assert partition.closed or scene.has_lost_directory

    return run


def retention(scene):
    """The timestamps have expired, but the files are new. So a thread checks each segment before it is deleted."""
    scene.delete_before(RECORDS)
    scene.broker.partition().log.truncate_fully_and_start_at(0)
    scene.append(10, timestamp=1)
    scene.removable.update(value for _, value in scene.expected.values())
    scene.append(RECORDS - 10)
    return scene.broker.upkeep._retention.run


def delayed_deletion(scene):
    scene.delete_before(5)
    log = scene.broker.partition().log
    return lambda: scene.broker.upkeep._deleter.delete_later(log.files, log.files_to_delete, 100)


def shrinking(scene):
    scene.delete_before(2)
    reserve = DiskReserve(scene.disk, "/data/log0/pykbroker.reserve", 4096)
    reserve.fill()
    return lambda: scene.broker.upkeep.full_disks._shrink_segments([scene.broker.partition()], reserve)


def moving(scene):
    scene.broker.upkeep.moves.request_move("t", 0, scene.other_directory().path)
    return scene.broker.upkeep.moves.run


def recovery(scene):
    broker = scene.broker
    broker.recovers = False
    broker.restart(crash=True)
    broker.recovers = True
    return LogRecovery(broker.replicas, broker.log_dirs, broker.clock, scene.threads, 1).run


def cold_read(scene):
    scene.broker.restart()
    partition = scene.broker.partition()
    return lambda: partition.options.cold_data.load_records(partition, 6, 1000)


def index_rebuild(scene):
    run = cold_read(scene)
    scene.disk.atomic_write(f"/data/log0/t-0/{5:020}.index", b"\xff" * 16)
    return run


def verification(scene):
    damaged = scene.broker.replicas.damaged
    damaged.on_follower_stalled(scene.broker.partition(), 1, 5)
    return damaged.verify_for_followers


def coordinator_load(scene):
    partition = scene.broker.partition()
    before = dict(scene.expected)
    loaded = {}
    machine = SimpleNamespace(
        last_record_wins=True, decode=lambda key, value: {key: value}, apply=lambda row, _: loaded.update(row)
    )

    async def run():
        with suppress(ApiError, OSError):
            await shard_replay.replay(partition, machine)
        if before.items() <= scene.expected.items():  # Otherwise its shard is closed.
            assert loaded == dict(before.values())

    return run


# Events


async def move(scene):
    await scene.partition()
    destination = scene.other_directory()
    scene.broker.upkeep.moves.request_move("t", 0, destination.path)
    while ("t", 0) not in destination.logs:  # noqa: ASYNC110 - A move has no event to wait for.
        await trio.sleep(0.01)


async def move_and_back(scene):
    """The larger segments of the copy start at the same offset, but have more records."""
    scene.broker.set_topics(topic("t", config=CONFIG | {"segment.bytes": "800"}))
    await move(scene)
    await move(scene)


async def truncation(scene):
    partition = await scene.partition()
    offset = max(7, partition.log_start_offset)
    truncate_to_leader(partition, offset)
    scene.broker.log_dirs.checkpoint_truncation(partition.log)
    scene.keep(range(offset))
    scene.broker.partition().log.flush()
    scene.append(RECORDS)


async def record_deletion(scene):
    partition = await scene.partition()
    scene.delete_before(12)
    await scene.broker.replicas.checkpointer.sync_log_start(partition, 12)


async def fill_new_log(scene):
    scene.expected = {}
    await scene.partition()
    scene.append(RECORDS)


async def recreation(scene):
    scene.broker.delete_topics("t")
    scene.broker.set_topics(topic("t", config=CONFIG, generation=1))
    await fill_new_log(scene)


async def reassignment_and_back(scene):
    scene.broker.set_topics(topic("t", config=CONFIG, leader=1, replicas=(1,), leader_epoch=1))
    scene.broker.set_topics(topic("t", config=CONFIG, leader_epoch=2))
    await fill_new_log(scene)


async def directory_outage(scene):
    """The job continues while the directory is missing, and before the broker has noticed that."""
    scene.has_lost_directory = True
    scene.disk.rename("/data/log0", "/data/away")
    await trio.sleep(CHECK_INTERVAL_MS / 1000)
    scene.disk.rename("/data/away", "/data/log0")
    await trio.sleep(CHECK_INTERVAL_MS / 1000)


async def shutdown(scene):
    scene.tasks.cancel_scope.cancel()


JOBS = [
    compaction,
    flush,
    retention,
    shrinking,
    moving,
    recovery,
    cold_read,
    index_rebuild,
    verification,
    coordinator_load,
    delayed_deletion,
]
EVENTS = [
    move,
    move_and_back,
    truncation,
    record_deletion,
    recreation,
    reassignment_and_back,
    directory_outage,
    shutdown,
]


@pytest.fixture(autouse=True)
def _small_steps_and_cold_data(monkeypatch):
    def load(files, path, positions, *_):
        with closing(files.open(path, write=False)) as file:
            file.pread(len(positions), positions.start)

    monkeypatch.setattr(page_cache, "has_page_cache", lambda files: True)
    monkeypatch.setattr(page_cache, "is_cold", lambda file, positions: True)
    monkeypatch.setattr(page_cache, "load", load)
    monkeypatch.setattr(cold_reads, "run_abandonable", lambda work, _: InlineThreads(lambda: 0.001).run(work))
    monkeypatch.setattr(move_copy, "LARGE_BATCH_BYTES", 370)


async def run_pair(job, event, wait):
    """Run the event while the job is held at this wait. Return False if the job has fewer waits."""
    scene = Scene()
    broker = scene.broker
    run = job(scene)
    hold = HoldAtWait(wait)

    async def run_job():
        PROCESS.set(JOB)
        await run()

    async with trio.open_nursery() as scene.tasks:
        scene.tasks.start_soon(run_job)
        scene.tasks.start_soon(broker.upkeep._missing.run)
        if job is not moving:
            scene.tasks.start_soon(broker.upkeep.moves.run)
        await trio.sleep(JOB_S)
        was_held = hold.is_holding
        with trio.fail_after(100):
            if was_held:
                async with trio.open_nursery() as events:
                    events.start_soon(event, scene)
                    try:
                        await trio.sleep(JOB_S)  # Some events have to wait for the job.
                    finally:
                        hold.resume_all()
            else:
                trio.lowlevel.remove_instrument(hold)
            await trio.sleep(JOB_S)
            await scene.partition()
        scene.append(1)
        scene.check()
        scene.tasks.cancel_scope.cancel()

    broker.log_dirs.purge()
    if not scene.has_lost_directory:
        assert not [
            name
            for name in scene.disk.names
            if "/t-0/" in name and name.endswith((".tmp", ".cleaned", ".swap"))
        ]
    broker.log_dirs.checkpoint()
    for crash in (event is not shutdown, False):
        broker.restart(crash=crash)
        with suppress(ApiError):  # The first use of a log can show that it needs recovery.
            broker.partition()
        broker.recover_logs()
        scene.check()
    return was_held


@pytest.mark.parametrize("event", EVENTS)
@pytest.mark.parametrize("job", JOBS)
def test_job_harms_no_log_whatever_happens_while_it_waits(job, event, caplog):
    for wait in count(1):
        print(f"The job is held at wait {wait}.")
        was_held = trio.run(run_pair, job, event, wait, clock=trio.testing.MockClock(autojump_threshold=0))
        assert "uncleanable" not in caplog.text
        if event is not directory_outage:
            assert not [each.getMessage() for each in caplog.records if each.levelno >= logging.WARNING]
        if not was_held:
            break
    assert wait > 2, "the job had nothing to do"
