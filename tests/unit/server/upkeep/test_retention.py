"""The retention task: when it runs, what it logs, and when it removes files."""

from __future__ import annotations

import logging
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
import trio
import trio.testing

from pykbroker.log.batches.validate import AppendOrigin
from pykbroker.log.retention.timestamp_check import TimestampCheck
from pykbroker.server.partitions.record_deletion import delete_records
from pykbroker.testing.simulated.threads import InlineThreads
from tests.support.handlers.storage_broker import NOW_MS, StorageBroker, batch, topic, topic_id
from wire.errors import ErrorCode
from wire.messages.fetch import FetchPartition, FetchRequest, FetchTopic

DAY_MS = 86_400_000
SETTINGS = {"log.initial.task.delay.ms": "5000", "log.retention.check.interval.ms": "2000"}


@pytest.fixture
def broker(tmp_path: Path) -> Any:
    broker = StorageBroker(tmp_path, settings=SETTINGS, threads=InlineThreads())
    yield broker
    broker.log_dirs.abandon()


def fill(broker: StorageBroker, name: str = "t", count: int = 3, timestamp: int = NOW_MS) -> None:
    """Append `count` batches that each fill a segment of a `small_segments` topic."""
    for _ in range(count):
        records = batch(b"x" * 600, timestamp=timestamp)
        broker.partition(name).append_as_leader(records, AppendOrigin.CLIENT)


def small_segments(name: str = "t", **config: str) -> Any:
    return topic(
        name, config={"segment.bytes": "1000", **{key.replace("_", "."): config[key] for key in config}}
    )


async def with_upkeep(broker: StorageBroker, body: Callable[[], Any]) -> None:
    async with trio.open_nursery() as nursery:
        nursery.start_soon(broker.upkeep.run)
        await body()
        nursery.cancel_scope.cancel()


def deleted_files(tmp_path: Path, name: str = "t-0") -> set[str]:
    """Return the names of the log files that are waiting for removal."""
    return {path.name for path in (tmp_path / "log0" / name).iterdir() if path.name.endswith(".log.deleted")}


async def test_retention_runs_after_initial_delay_and_then_every_interval(
    broker: StorageBroker, autojump_clock: Any
) -> None:
    broker.set_topics(small_segments(retention_bytes="700"))
    fill(broker)

    async def body() -> None:
        await trio.sleep(4.9)
        assert broker.partition().log_start_offset == 0
        await trio.sleep(0.2)
        assert broker.partition().log_start_offset == 1
        fill(broker)
        await trio.sleep(1.8)
        assert broker.partition().log_start_offset == 1
        await trio.sleep(0.2)
        assert broker.partition().log_start_offset == 4

    await with_upkeep(broker, body)


async def test_changed_settings_apply_at_the_next_check(tmp_path: Path, autojump_clock: Any) -> None:
    broker = StorageBroker(tmp_path, settings=SETTINGS, threads=InlineThreads())
    broker.set_topics(small_segments(), small_segments("u"))
    fill(broker, timestamp=NOW_MS - DAY_MS)
    fill(broker, "u", timestamp=NOW_MS - DAY_MS)

    async def body() -> None:
        await trio.sleep(5.1)
        assert broker.partition().log_start_offset == 0
        broker.set_topics(small_segments(retention_ms=str(DAY_MS // 2)))
        await trio.sleep(2)
        assert (broker.partition().log_start_offset, broker.partition("u").log_start_offset) == (3, 0)
        broker.replicas.reconfigure(broker.config.with_dynamic(default={"log.retention.ms": "1000"}))
        await trio.sleep(2)
        assert broker.partition("u").log_start_offset == 3

    await with_upkeep(broker, body)


async def test_recent_records_without_timestamps_are_kept(tmp_path: Path, autojump_clock: Any) -> None:
    """Their segment's age is the modification time of its file."""
    broker = StorageBroker(tmp_path, settings=SETTINGS, threads=InlineThreads())
    now_ms = broker.clock.time_ms = broker.files.modified_ms(str(tmp_path))  # the file system's current time
    broker.set_topics(topic("old"), topic("both"))
    for name in ("old", "both"):
        fill(broker, name, timestamp=now_ms - 8 * DAY_MS)
    fill(broker, "both", timestamp=-1)

    async def body() -> None:
        await trio.sleep(10)
        assert broker.partition("old").log_start_offset == 3
        assert broker.partition("both").log_start_offset == 0
        broker.clock.time_ms += 8 * DAY_MS
        await trio.sleep(2)
        assert broker.partition("both").log_start_offset == 6

    await with_upkeep(broker, body)


async def test_segment_that_grows_during_its_scan_waits_for_the_next_run(
    broker: StorageBroker, tmp_path: Path, autojump_clock: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    broker.clock.time_ms = broker.files.modified_ms(str(tmp_path))
    old_ms = broker.clock.time_ms - 8 * DAY_MS
    broker.set_topics(topic("t"))
    fill(broker, count=1, timestamp=old_ms)
    scan = TimestampCheck.run

    def scan_while_a_producer_appends(check: TimestampCheck) -> None:
        scan(check)
        fill(broker, count=1, timestamp=old_ms)
        monkeypatch.setattr(TimestampCheck, "run", scan)

    monkeypatch.setattr(TimestampCheck, "run", scan_while_a_producer_appends)

    async def body() -> None:
        await trio.sleep(6)
        assert broker.partition().log.log_end_offset == 2
        assert broker.partition().log_start_offset == 0
        await trio.sleep(2)
        assert broker.partition().log_start_offset == 2

    await with_upkeep(broker, body)


async def test_files_are_removed_after_file_delete_delay(
    broker: StorageBroker, tmp_path: Path, autojump_clock: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    broker.set_topics(small_segments(retention_bytes="700", file_delete_delay_ms="1000"))
    fill(broker)
    removed, unlink = trio.Event(), broker.files.unlink

    def unlink_and_notify(path: str) -> None:
        unlink(path)
        if path.endswith(".deleted"):
            removed.set()

    monkeypatch.setattr(broker.files, "unlink", unlink_and_notify)

    async def body() -> None:
        await trio.sleep(5.9)
        assert deleted_files(tmp_path) == {"00000000000000000000.log.deleted"}
        assert not removed.is_set()
        await removed.wait()
        assert deleted_files(tmp_path) == set()
        assert trio.current_time() >= started + 6

    started = trio.current_time()
    await with_upkeep(broker, body)


async def test_startup_removes_leftover_deleted_files(
    broker: StorageBroker, tmp_path: Path, autojump_clock: Any
) -> None:
    broker.set_topics(small_segments(retention_bytes="0"))
    fill(broker)

    async def body() -> None:
        await trio.sleep(5.1)

    await with_upkeep(broker, body)
    assert len(deleted_files(tmp_path)) == 3
    broker.restart(crash=True)
    broker.partition()
    assert deleted_files(tmp_path) == set()
    partition = broker.partition()
    assert (partition.log_start_offset, partition.high_watermark, partition.log_end_offset) == (3, 3, 3)


async def test_deletion_is_logged_with_its_reason(
    broker: StorageBroker, autojump_clock: Any, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level(logging.INFO)
    broker.set_topics(small_segments(retention_bytes="700"))
    fill(broker)

    async def body() -> None:
        await trio.sleep(5.1)

    await with_upkeep(broker, body)
    messages = [record.getMessage() for record in caplog.records if "Deleting" in record.getMessage()]
    assert messages == [
        "Deleting segments 0 of t-0 due to log retention size 700 breach; the log start offset is now 1"
    ]


async def test_disk_error_is_logged_and_retried(
    broker: StorageBroker, autojump_clock: Any, caplog: pytest.LogCaptureFixture
) -> None:
    broker.set_topics(small_segments(retention_bytes="0"), small_segments("u", retention_bytes="0"))
    fill(broker)

    async def body() -> None:
        broker.files.full = True  # a new active segment cannot be created
        await trio.sleep(5.1)
        assert "Failed to delete expired segments of t-0" in caplog.text
        broker.files.full = False
        fill(broker, "u", 1)
        await trio.sleep(2)
        assert (broker.partition().log_start_offset, broker.partition("u").log_start_offset) == (3, 1)

    await with_upkeep(broker, body)


async def test_waiting_fetch_fails_when_its_offset_is_deleted(
    broker: StorageBroker, autojump_clock: Any
) -> None:
    broker.set_topics(small_segments(retention_bytes="700"))
    fill(broker)
    requested = FetchRequest(
        max_wait_ms=60_000,
        min_bytes=1_000_000,
        max_bytes=1 << 20,
        topics=[
            FetchTopic(
                topic="t",
                topic_id=topic_id("t"),
                partitions=[FetchPartition(partition=0, fetch_offset=2, partition_max_bytes=1 << 20)],
            )
        ],
    )
    responses: list[Any] = []

    async def fetch() -> None:
        responses.append(await broker.client.send(12, requested))

    async with trio.open_nursery() as nursery:
        nursery.start_soon(fetch)
        await trio.testing.wait_all_tasks_blocked()
        assert not responses
        delete_records(broker.partition(), 3)
    (row,) = responses[0].responses[0].partitions
    assert row.error_code == ErrorCode.OFFSET_OUT_OF_RANGE
    assert trio.current_time() < 60
