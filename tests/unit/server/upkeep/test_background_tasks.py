"""A broker's background tasks: flushes, checkpoints, removal of deleted logs and producer expiry."""

from __future__ import annotations

import errno
import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest
import trio
import trio.testing

from pykbroker.base.machine.threads import WorkerThreads
from pykbroker.server.partitions.record_deletion import delete_records
from pykbroker.testing.simulated.disk import failure
from pykbroker.testing.simulated.threads import InlineThreads
from tests.support.handlers.storage_broker import StorageBroker, append_batch, topic


class TimedUpkeep:
    """Run the broker's background tasks for a number of virtual seconds."""

    def __init__(self, broker: StorageBroker, seconds: float) -> None:
        self._broker, self._seconds = broker, seconds

    async def run(self) -> None:
        """Run them, with the broker's monotonic clock following Trio's."""
        start, began = trio.current_time(), self._broker.clock.time_ms
        clock: Any = self._broker.clock
        clock.monotonic_ms = lambda: began + int((trio.current_time() - start) * 1000)
        with trio.move_on_after(self._seconds):
            await self._broker.upkeep.run()


@pytest.fixture
def broker(tmp_path: Path) -> Iterator[StorageBroker]:
    """A broker that does its disk I/O on the event loop, so that virtual time cannot jump past a thread."""
    broker = StorageBroker(tmp_path, threads=InlineThreads())
    yield broker
    broker.log_dirs.abandon()


def autojump() -> trio.testing.MockClock:
    return trio.testing.MockClock(autojump_threshold=0)


def test_flush_ms_flushes_only_the_topic_that_sets_it(broker: StorageBroker) -> None:
    async def run() -> None:
        broker.set_topics(topic("t", config={"flush.ms": "500"}), topic("u"))
        append_batch(broker.partition("t"))
        append_batch(broker.partition("u"))
        await TimedUpkeep(broker, 0.9).run()

    trio.run(run, clock=autojump())
    assert broker.partition("t").log.recovery_point == 1
    assert broker.partition("u").log.recovery_point == 0


def test_flush_ms_applies_when_set_on_an_existing_topic(broker: StorageBroker) -> None:
    async def run() -> None:
        broker.set_topics(topic("t"))
        append_batch(broker.partition("t"))
        async with trio.open_nursery() as nursery:
            nursery.start_soon(TimedUpkeep(broker, 20).run)
            await trio.sleep(10)
            broker.set_topics(topic("t", config={"flush.ms": "500"}))

    trio.run(run, clock=autojump())
    assert broker.partition("t").log.recovery_point == 1


def test_checkpoint_flushes_rolled_logs_and_records_their_recovery_point(
    broker: StorageBroker, tmp_path: Path
) -> None:
    async def run() -> None:
        broker.set_topics(topic("t", config={"segment.bytes": "1024"}), topic("u"))
        for _ in range(10):
            append_batch(broker.partition("t"), b"x" * 300)
        append_batch(broker.partition("u"))
        await broker.upkeep.checkpoint()

    trio.run(run)
    text = (tmp_path / "log0" / "recovery-point-offset-checkpoint").read_text()
    assert text.split("\n")[2:-1] == ["t 0 10", "u 0 0"]


def test_idle_broker_writes_no_checkpoints(broker: StorageBroker, tmp_path: Path) -> None:
    async def run() -> None:
        broker.set_topics(topic("t"))
        await broker.upkeep.checkpoint()
        before = broker.files.fsyncs
        await TimedUpkeep(broker, 300).run()
        assert broker.files.fsyncs == before

    trio.run(run, clock=autojump())


def test_log_start_offset_survives_a_crash(broker: StorageBroker) -> None:
    broker.set_topics(topic("t"))
    for _ in range(5):
        append_batch(broker.partition())
    assert delete_records(broker.partition(), 3) == 3
    trio.run(broker.upkeep.checkpoint)
    broker.restart(crash=True)
    assert (broker.partition().log_start_offset, broker.partition().log_end_offset) == (3, 5)


async def test_failed_flush_that_holds_back_the_high_watermark_is_retried(
    broker: StorageBroker, autojump_clock: object, monkeypatch: pytest.MonkeyPatch
) -> None:
    broker.set_topics(topic("t", config={"flush.messages": "1"}))
    append_batch(broker.partition())
    monkeypatch.setattr(
        broker.files, "sync_directory", Mock(side_effect=[failure(errno.EMFILE), *[None] * 9])
    )
    await trio.sleep(3)
    assert broker.partition().high_watermark == 1


def test_deleted_logs_are_removed_from_disk(broker: StorageBroker, tmp_path: Path) -> None:
    async def run() -> None:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(TimedUpkeep(broker, 10).run)
            broker.set_topics(topic("t", 3))
            await trio.sleep(1)
            broker.delete_topics("t")

    trio.run(run, clock=autojump())
    assert not [path for path in (tmp_path / "log0").iterdir() if path.is_dir()]


def test_failed_removal_of_a_deleted_log_is_retried(
    broker: StorageBroker, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def run() -> None:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(TimedUpkeep(broker, 100).run)
            broker.set_topics(topic("t"))
            with monkeypatch.context() as patch:
                patch.setattr(broker.files, "rmdir", Mock(side_effect=failure(errno.EIO)))
                broker.delete_topics("t")
                await trio.sleep(1)
            assert [*(tmp_path / "log0").glob("*-delete")]

    trio.run(run, clock=autojump())
    assert not [*(tmp_path / "log0").glob("*-delete")]


def test_deleted_log_that_is_already_removed_is_not_an_error(broker: StorageBroker, tmp_path: Path) -> None:
    broker.set_topics(topic("t"))
    broker.delete_topics("t")
    shutil.rmtree(*(tmp_path / "log0").glob("*-delete"))
    broker.log_dirs.purge()
    assert not broker.log_dirs.has_deleted


async def test_shutdown_does_not_wait_for_all_deleted_logs_to_be_removed(tmp_path: Path) -> None:
    """It waits only for the current removal. The rest are removed after the next startup."""

    class Stopping(WorkerThreads):
        def pause(self, seconds: float) -> None:
            if count_deleted() == 15:
                trio.from_thread.run_sync(scope.cancel)
            super().pause(seconds)

    def count_deleted() -> int:
        return sum(path.name.endswith("-delete") for path in (tmp_path / "log0").iterdir())

    broker = StorageBroker(tmp_path, threads=Stopping())
    broker.set_topics(topic("t", 20))
    broker.delete_topics("t")
    with trio.CancelScope() as scope:
        await broker.upkeep.run()
    assert broker.replicas.close()
    remaining = count_deleted()
    assert remaining >= 14  # the thread may have begun with the next one
    broker.start()
    assert broker.log_dirs.purge() == remaining
    broker.log_dirs.abandon()


def test_idle_producers_expire(broker: StorageBroker) -> None:
    async def run() -> None:
        broker.set_topics(topic("t"))
        append_batch(broker.partition(), producer_id=7, producer_epoch=0, base_sequence=0)
        broker.clock.time_ms += 2 * 24 * 60 * 60 * 1000
        append_batch(
            broker.partition(),
            timestamp=broker.clock.time_ms,
            producer_id=8,
            producer_epoch=0,
            base_sequence=0,
        )
        await TimedUpkeep(broker, 601).run()

    trio.run(run, clock=autojump())
    assert list(broker.partition().log.producers.entries) == [8]
