"""All logs are recovered in worker threads, and an interrupted recovery resumes."""

from __future__ import annotations

import logging
import threading

import pytest
import trio

from pykbroker.base.machine.threads import WorkerThreads
from pykbroker.log.recovery import segment_reader
from pykbroker.server.upkeep.log_recovery import PROGRESS_INTERVAL_S, LogRecovery
from tests.support.handlers.storage_broker import StorageBroker, append_batch, raised_code, topic
from wire.errors import ErrorCode

LARGE = b"x" * 400_000


@pytest.fixture
def broker(tmp_path):
    """A broker after a crash. It leads four large logs of topic "t", and follows a small one of topic "u"."""
    broker = StorageBroker(tmp_path, dirs=2, recovers=False)
    broker.set_topics(topic("t", 4), topic("u"))
    for index in range(4):
        for _ in range(3):
            append_batch(broker.partition("t", index), LARGE)
    append_batch(broker.partition("u"), b"small")
    broker.update_partitions("u", leader=1, leader_epoch=1, replicas=(0, 1), isr=(0, 1))
    broker.restart(crash=True)
    yield broker
    broker.log_dirs.abandon()


@pytest.fixture
def scans(monkeypatch):
    """The thread of each scan that reads a batch."""
    found, real = [], segment_reader.scan_batches

    def scan(file, position, end, *, verify):
        found.extend([threading.current_thread()] * (position < end))
        return real(file, position, end, verify=verify)

    monkeypatch.setattr(segment_reader, "scan_batches", scan)
    return found


def recovery_of(broker, threads=None):
    return LogRecovery(broker.replicas, broker.log_dirs, broker.clock, threads or WorkerThreads(), 1)


async def test_leaders_and_followers_are_recovered_in_worker_threads(scans, broker):
    assert [raised_code(broker.partition, name) for name in "tu"] == [ErrorCode.KAFKA_STORAGE_ERROR] * 2
    await recovery_of(broker).recover_queued()
    assert sorted(each.log_end_offset for each in broker.replicas) == [1, 3, 3, 3, 3]
    assert len(scans) == 5
    assert threading.current_thread() not in scans


async def test_command_that_arrives_during_a_recovery_replaces_the_earlier_one(broker):
    broker.update_partitions("u", leader=0, leader_epoch=2)
    await recovery_of(broker).recover_queued()
    assert (broker.partition("u").is_leader, broker.partition("u").leader_epoch) == (True, 2)


async def test_topic_that_is_recreated_during_its_recovery_starts_empty(broker):
    broker.delete_topics("t")
    broker.set_topics(topic("t", 4, generation=1))
    await recovery_of(broker).recover_queued()
    assert [broker.partition("t", index).log_end_offset for index in range(4)] == [0] * 4
    assert broker.log_dirs.purge() == 4


async def test_log_that_needs_recovery_after_a_clean_shutdown_gets_it_at_its_first_use(broker, scans):
    broker.recover_logs()
    path = broker.partition("t").log.segments[0].prefix + ".index"
    broker.restart()
    broker.files.unlink(path)
    scans.clear()
    assert raised_code(broker.partition, "t") is ErrorCode.KAFKA_STORAGE_ERROR
    await recovery_of(broker).recover_queued()
    assert broker.partition("t").log_end_offset == 3
    assert [each is threading.current_thread() for each in scans] == [False]


async def test_interrupted_startup_resumes_recovery(broker, scans):
    """The shutdown interrupts the third log, and the first two are not scanned again."""

    class Stopping(WorkerThreads):
        def pause(self, seconds):
            if len(scans) > 2:
                trio.from_thread.run_sync(scope.cancel)
            super().pause(seconds)

    task = recovery_of(broker, Stopping())
    task._limiter = trio.CapacityLimiter(1)
    with trio.CancelScope() as scope:
        await task.recover_queued()
    assert scope.cancelled_caught
    for remaining in (3, 0):
        broker.restart()
        scans.clear()
        await recovery_of(broker).recover_queued()
        assert [broker.partition("t", index).log_end_offset for index in range(4)] == [3] * 4
        assert len(scans) == remaining


async def test_records_appended_after_a_recovery_are_recovered_too(broker):
    broker.recover_logs()
    broker.log_dirs.checkpoint()
    append_batch(broker.partition("t", 2), LARGE)
    broker.restart(crash=True)
    await recovery_of(broker).recover_queued()
    assert broker.partition("t", 2).log_end_offset == 4


@pytest.mark.slower
async def test_long_recovery_logs_its_progress(broker, caplog, autojump_clock):
    caplog.set_level(logging.INFO)

    class Slow(WorkerThreads):
        def pause(self, seconds):
            super().pause(PROGRESS_INTERVAL_S)

    await recovery_of(broker, Slow()).recover_queued()
    assert "Recovering logs after an unclean shutdown: 0 of 5 logs, " in caplog.text
