"""A partition's flushes, the requests that wait for them, and disk failures."""

from __future__ import annotations

from pathlib import Path

import pytest
import trio
import trio.testing

from pykbroker.log.segments.file_pool import FilePool
from pykbroker.server.partitions.waiters import RequestWaiter, WakeupQueue
from pykbroker.testing.simulated.threads import InlineThreads
from tests.support.handlers.storage_broker import StorageBroker, append_batch, raised_code, topic, values
from wire.errors import ErrorCode


def test_read_error_is_logged_once(
    broker: StorageBroker, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    broker.set_topics(topic("t"))
    append_batch(broker.partition(), b"a")
    append_batch(broker.partition(), b"b")
    (tmp_path / "log0/t-0/00000000000000000000.log").write_bytes(b"")
    for _ in range(3):
        with pytest.raises(OSError, match="no record batch"):
            broker.partition().read(0, 1000)
    line, marker_line = [record.getMessage() for record in caplog.records if record.levelname == "ERROR"]
    assert line.startswith("Cannot read from t-0: [Errno 5] no record batch at byte 0")
    assert marker_line.startswith("The replica of t-0 is damaged within offsets 0 to 1")


def test_full_disk_rejects_appends_until_space_is_freed(broker: StorageBroker) -> None:
    broker.set_topics(topic("t"))
    partition = broker.partition()
    append_batch(partition, b"a")
    broker.files.full = True
    for _ in range(2):
        with pytest.raises(OSError, match="No space"):
            append_batch(partition, b"b")
    assert values(partition.read(0, 1000).records) == [b"a"]
    broker.files.full = False
    assert append_batch(partition, b"c") == 1
    broker.restart(crash=True)
    assert values(broker.partition().read(0, 1000).records) == [b"a", b"c"]


def test_failed_log_creation_returns_storage_error_until_it_succeeds(broker: StorageBroker) -> None:
    broker.files.full = True
    broker.set_topics(topic("t"))
    assert raised_code(broker.partition, "t", 0) == ErrorCode.KAFKA_STORAGE_ERROR
    assert not broker.replicas.retry_failed()
    broker.files.full = False
    assert broker.replicas.retry_failed()
    assert append_batch(broker.partition()) == 0


def test_new_leader_epoch_is_known_on_a_full_disk(broker: StorageBroker) -> None:
    broker.set_topics(topic("t"))
    append_batch(broker.partition())
    broker.files.full = True
    broker.update_partitions("t", leader_epoch=1)
    broker.files.full = False
    assert append_batch(broker.partition()) == 1
    assert broker.partition().epoch_end_offset(0) == (0, 1)
    broker.restart(crash=True)
    assert broker.partition().epoch_end_offset(0) == (0, 1)


def test_topic_whose_log_could_not_be_created_can_be_deleted(broker: StorageBroker) -> None:
    broker.files.full = True
    broker.set_topics(topic("t"))
    broker.files.full = False
    broker.delete_topics("t")
    assert raised_code(broker.partition, "t", 0) == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION


async def test_flush_messages_commits_after_the_fsync(broker: StorageBroker) -> None:
    broker.set_topics(topic("t", config={"flush.messages": "2"}))
    partition = broker.partition()
    append_batch(partition, b"a")
    assert partition.high_watermark == 1, "flush.messages=2 allows one unflushed record"
    append_batch(partition, b"b")
    assert partition.high_watermark == 1
    await partition.wait_high_watermark(2)
    assert (partition.high_watermark, partition.log.recovery_point) == (2, 2)


async def test_many_waiters_share_an_fsync(broker: StorageBroker) -> None:
    broker.set_topics(topic("t", config={"flush.messages": "1"}))
    partition = broker.partition()
    await partition.flush()
    before = broker.files.fsyncs
    async with trio.open_nursery() as nursery:
        for _ in range(20):
            append_batch(partition)
            nursery.start_soon(partition.wait_high_watermark, partition.log_end_offset)
    assert partition.high_watermark == 20
    assert broker.files.fsyncs - before <= 2


async def test_failed_fsync_fails_the_waiters_and_stops_the_log(broker: StorageBroker) -> None:
    broker.set_topics(topic("t", config={"flush.messages": "1"}))
    partition = broker.partition()
    append_batch(partition)
    broker.files.fsync_fails = True
    with pytest.raises(OSError, match="Input/output"):
        await partition.wait_high_watermark(1)
    broker.files.fsync_fails = False
    with pytest.raises(OSError, match="an earlier disk error"):
        append_batch(partition)
    assert not broker.replicas.close(), "the shutdown must not be marked as clean"
    broker.start()


async def test_no_record_is_acknowledged_after_a_failed_fsync(broker: StorageBroker) -> None:
    """The kernel reports an error only once, so the next fsync succeeds even if the pages were lost."""
    broker.set_topics(topic("t", config={"flush.messages": "1"}))
    partition = broker.partition()
    failed: list[OSError] = []

    async def wait(offset: int) -> None:
        try:
            await partition.wait_high_watermark(offset)
        except OSError as error:
            broker.files.fsync_fails = False
            failed.append(error)

    broker.files.fsync_fails = True
    async with trio.open_nursery() as nursery:
        for offset in (1, 2, 3):
            append_batch(partition)
            nursery.start_soon(wait, offset)
    assert len(failed) == 3
    broker.update_partitions("t", leader_epoch=1)
    assert partition.high_watermark == 0


async def test_new_leader_flushes_recovered_records_before_committing_them(broker: StorageBroker) -> None:
    """Records above the recovery point need an fsync, which the background task must start."""
    broker.set_topics(topic("t", config={"flush.messages": "1"}))
    append_batch(broker.partition())
    broker.restart(crash=True)
    partition = broker.partition()
    assert (partition.log_end_offset, partition.high_watermark) == (1, 0)
    async with trio.open_nursery() as nursery:
        reader = RequestWaiter([partition], 1, WakeupQueue())
        nursery.start_soon(broker.upkeep.run)
        await reader.wait()
        nursery.cancel_scope.cancel()
    assert partition.high_watermark == 1


async def test_wait_flushed_does_not_wait_for_replicas(broker: StorageBroker) -> None:
    broker.set_topics(topic("t", replicas=(0, 1), config={"flush.messages": "1"}))
    partition = broker.partition()
    append_batch(partition, acks=1)
    await partition.wait_flushed(1)
    assert (partition.log.recovery_point, partition.high_watermark) == (1, 0)


async def test_concurrent_flushes_stay_within_their_share_of_open_files(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, autojump_clock: trio.testing.MockClock
) -> None:
    monkeypatch.setattr(FilePool, "of_process", lambda files, _: FilePool(files, limit=24))
    pinned = []

    def duration_s() -> float:
        pinned.append(pool.pinned)
        return 1.0

    broker = StorageBroker(tmp_path, threads=InlineThreads(duration_s))
    pool, count = broker.log_dirs.pool, broker.log_dirs.pool.limit
    broker.set_topics(topic("t", count))
    async with trio.open_nursery() as nursery:
        for index in range(count):
            append_batch(broker.partition("t", index))
            nursery.start_soon(broker.partition("t", index).flush)
    broker.log_dirs.abandon()
    assert len(pinned) == count
    assert 0 < max(pinned) <= pool.limit // 2
