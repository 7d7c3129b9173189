"""A compaction pass in a real child process, which fails at each point. The broker's side runs in the test's process."""

import errno
import math
import sys
from itertools import count

import pytest
import trio
import trio.testing

from pykbroker.base.installation.package_stamp import package_stamp
from pykbroker.server.upkeep.cleaner import in_child
from pykbroker.server.upkeep.file_deleter import FileDeleter
from pykbroker.server.upkeep.log_cleaner import LogCleaner
from tests.support.handlers.storage_broker import CLIENT, NOW_MS, StorageBroker, topic
from tests.support.log.log_contents import key_values
from tests.support.processes.proc_files import STOPPED, state_of
from wire.records.record import Record, build_batch

CONFIG = {"cleanup.policy": "compact", "min.cleanable.dirty.ratio": "0.01", "segment.bytes": "800"}

# The child's program, which runs ACTION before its POINTth call that changes a file or sends a message.
FAULTY_CHILD = """
import itertools, os, signal
from pykbroker.base.machine.files import DiskFile
from pykbroker.server.upkeep.cleaner import child

calls = itertools.count(1)

def with_fault(function):
    def call(*arguments):
        if next(calls) == {point}:
            {action}
        return function(*arguments)
    return call

DiskFile.pwritev = with_fault(DiskFile.pwritev)
DiskFile.fsync = with_fault(DiskFile.fsync)
child.BrokerPipe.send = with_fault(child.BrokerPipe.send)
child.main()
"""


class CleanedBroker:
    """A broker with a dirty log, of which a pass makes two new segments."""

    def __init__(self, path, stamp=None):
        broker = StorageBroker(path)
        broker.set_topics(topic("t", config=CONFIG))
        self.broker = broker
        self.partition = broker.partition()
        self.cleaner = LogCleaner(
            broker.log_dirs,
            list,
            lambda: broker.config,
            broker.clock,
            broker.threads,
            FileDeleter(broker.threads),
            package_stamp=stamp or package_stamp(),
        )
        self.fill()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.broker.log_dirs.abandon()

    def fill(self):
        log = self.partition.log
        for number in range(20):
            key = b"%d" % (number if number % 5 else 0)
            self.partition.append_as_leader(build_batch([Record(0, NOW_MS, key, b"value")]), CLIENT)
        log.roll_segment(log.log_end_offset, NOW_MS)
        self.before = key_values(log)

    async def clean(self):
        log = self.partition.log
        async with trio.open_nursery() as nursery:
            await self.cleaner._clean(nursery, self.partition, self.cleaner._plan(self.partition), log.token)
            nursery.cancel_scope.cancel()
        assert not [name for name, _ in log.files.listdir(log.path) if ".cleaned" in name]

    async def clean_completely(self):
        await self.clean()
        log = self.partition.log
        assert key_values(log) == sorted({record[1]: record for record in self.before}.values())
        assert log.cleaned_upto == log.log_end_offset
        assert not log.damage.offsets


@pytest.fixture(autouse=True)
def children(monkeypatch):
    """The processes that were started. Every pass counts as large."""
    started = []
    start = in_child._start_child

    async def record():
        started.append(await start())
        return started[-1]

    monkeypatch.setattr(in_child, "LARGE_PASS_RECORDS", 1)
    monkeypatch.setattr(in_child, "has_resources_for_child", lambda: True)
    monkeypatch.setattr(in_child, "_start_child", record)
    yield started
    assert all(process.returncode is not None for process in started)


@pytest.fixture
def inject(monkeypatch):
    open_process = trio.lowlevel.open_process

    def inject(point, action):
        command = [sys.executable, "-c", FAULTY_CHILD.format(point=point, action=action)]
        monkeypatch.setattr(
            trio.lowlevel, "open_process", lambda _, **options: open_process(command, **options)
        )

    return inject


async def test_only_a_large_pass_runs_in_a_child(tmp_path, children, caplog, monkeypatch):
    with CleanedBroker(tmp_path) as cleaned:
        await cleaned.clean_completely()
        monkeypatch.setattr(in_child, "LARGE_PASS_RECORDS", 21)
        cleaned.fill()
        await cleaned.clean_completely()
    assert len(children) == 1
    assert "in a thread" not in caplog.text


async def test_child_starts_with_a_path_object_in_sys_path(tmp_path, children, monkeypatch):
    monkeypatch.setattr(sys, "path", [*sys.path, tmp_path])
    with CleanedBroker(tmp_path) as cleaned:
        await cleaned.clean_completely()
    assert len(children) == 1


@pytest.mark.parametrize("is_paused", [False, True])
async def test_log_is_compacted_although_the_child_stops_at_any_point(
    is_paused, tmp_path, inject, children, caplog, autojump_clock
):
    if is_paused and sys.platform != "linux":
        pytest.skip("this needs the /proc of Linux")

    autojump_clock.autojump_threshold = math.inf

    async def pass_time_while_paused():
        while True:
            await trio.testing.wait_all_tasks_blocked(0.001)
            if children and state_of(children[-1].pid) == STOPPED:
                autojump_clock.jump(1)

    async with trio.open_nursery() as nursery:
        if is_paused:
            nursery.start_soon(pass_time_while_paused)
        for point in count(1):
            caplog.clear()
            inject(point, "signal.raise_signal(signal.SIGSTOP)" if is_paused else "os._exit(9)")
            with CleanedBroker(tmp_path / str(point)) as cleaned:
                await cleaned.clean_completely()
            if "in a thread" not in caplog.text:
                break
            assert ("has not responded for 30 s" if is_paused else "has exited or was killed") in caplog.text
        nursery.cancel_scope.cancel()
    assert point > 10


async def test_full_disk_is_reported_and_the_pass_is_retried(tmp_path, inject, caplog):
    with CleanedBroker(tmp_path) as cleaned:
        inject(2, f"raise OSError({errno.ENOSPC}, 'No space left on device')")
        await cleaned.clean()
        assert (
            "Failed to compact t-0, will retry: [Errno 28] No space left on device; it needs up to"
            in caplog.text
        )
        assert key_values(cleaned.partition.log) == cleaned.before
        inject(0, "pass")
        await cleaned.clean_completely()


async def test_corrupt_batch_marks_the_replica(tmp_path, caplog):
    with CleanedBroker(tmp_path) as cleaned:
        log = cleaned.partition.log
        log.segments[0].handle.open().pwritev([b"\xff"], 1, 140)
        await cleaned.clean()
        assert log.damage.offsets.start == 1
    assert "Marking t-0 as uncleanable" in caplog.text
    assert "in a thread" not in caplog.text


@pytest.mark.parametrize("reason", ["the installed package has changed", "no child process can start"])
async def test_passes_without_a_child_run_in_the_thread_with_one_warning(
    reason, tmp_path, caplog, monkeypatch
):
    if "start" in reason:
        monkeypatch.setattr(sys, "executable", str(tmp_path / "removed"))
    with CleanedBroker(tmp_path, stamp="of an earlier installation") as cleaned:
        await cleaned.clean_completely()
        cleaned.fill()
        await cleaned.clean_completely()
    assert caplog.text.count(f"Compacting t-0 in a thread, which is slower: {reason}") == 1
