"""The log cleaner on real logs: which logs it compacts, which files it leaves, and aborted passes."""

from __future__ import annotations

import math
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest
import trio
import trio.testing

from pykbroker.config.broker import BrokerConfig
from pykbroker.core.cluster.topics import OFFSETS_TOPIC
from pykbroker.log.batches.validate import AppendOrigin
from pykbroker.log.compaction.planning import plan_for_log
from pykbroker.log.directories import move_switch
from pykbroker.server.partitions.partition import Partition
from pykbroker.server.partitions.record_deletion import delete_records
from pykbroker.server.upkeep import log_cleaner
from pykbroker.server.upkeep.file_deleter import FileDeleter
from pykbroker.server.upkeep.log_cleaner import LogCleaner
from pykbroker.testing.simulated.threads import InlineThreads
from tests.support.handlers.storage_broker import NOW_MS, StorageBroker, topic
from tests.support.waiting import DEADLINE_S
from wire.records.batch import iterate_batches
from wire.records.record import Record, build_batch, read_records

COMPACT = {"cleanup.policy": "compact", "min.cleanable.dirty.ratio": "0.01", "segment.bytes": "4096"}


@pytest.fixture
def broker(tmp_path: Path) -> Any:
    broker = StorageBroker(tmp_path, {"log.cleaner.backoff.ms": "100"})
    yield broker
    broker.log_dirs.abandon()


def put(partition: Partition, key: str, value: str) -> int:
    record = Record(0, NOW_MS, key.encode(), value.encode())
    return partition.append_as_leader(build_batch([record]), AppendOrigin.CLIENT, -1).base_offset


def fill(partition: Partition, rounds: int = 40) -> dict[str, str]:
    """Write `rounds` values for each of five keys, and return the last value of each key."""
    table: dict[str, str] = {}
    for number in range(rounds):
        for key in "abcde":
            table[key] = f"{number}" + "x" * 50
            put(partition, key, table[key])
    return table


def records_of(partition: Partition) -> list[Record]:
    found: list[Record] = []
    offset = partition.log_start_offset
    while offset < partition.high_watermark:
        data = partition.read(offset, 1 << 20).records
        for position, header in iterate_batches(data):
            found += read_records(data, header, position)
            offset = header.next_offset
    return found


def table_of(partition: Partition) -> dict[str, str]:
    """Return the last value of each key in the log."""
    return {(r.key or b"").decode(): (r.value or b"").decode() for r in records_of(partition)}


def names(path: Path, suffix: str | tuple[str, ...]) -> list[str]:
    return sorted(file.name for file in path.iterdir() if file.name.endswith(suffix))


def cleaner_of(broker: StorageBroker) -> LogCleaner:
    return LogCleaner(
        broker.log_dirs,
        lambda: list(broker.replicas),
        lambda: broker.config,
        broker.clock,
        broker.threads,
        FileDeleter(broker.threads),
    )


async def until(condition: Any) -> None:
    """Poll a condition in real time, because worker threads do not follow virtual time."""
    with trio.fail_after(DEADLINE_S):
        while not condition():  # noqa: ASYNC110  files and log lines have no event to wait for
            await trio.sleep(0.01)


async def test_dirty_logs_are_compacted_and_old_files_deleted_later(
    broker: StorageBroker, tmp_path: Path, autojump_clock: trio.testing.MockClock
) -> None:
    autojump_clock.autojump_threshold, autojump_clock.rate = math.inf, 1  # real time, until the jump below
    broker.set_topics(topic("t", config={**COMPACT, "file.delete.delay.ms": "3600000"}), topic("u"))
    table = fill(broker.partition("t"))
    put(broker.partition("u"), "k", "v")
    before = broker.partition().log.size_bytes
    cleaner = cleaner_of(broker)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(cleaner.run)
        await until(lambda: cleaner.passes)
        assert names(tmp_path / "log0/t-0", ".deleted")
        autojump_clock.jump(3600)
        await until(lambda: not names(tmp_path / "log0/t-0", ".deleted"))
        nursery.cancel_scope.cancel()
    partition = broker.partition("t")
    active = partition.log.segments[-1].base_offset
    # Otherwise a crash could lose the records that replaced the removed ones.
    assert partition.log.recovery_point >= active
    below = [record.key for record in records_of(partition) if record.offset < active]
    assert table_of(partition) == table
    assert sorted(set(below)) == sorted(below)
    await broker.upkeep.checkpoint()
    assert (tmp_path / "log0/cleaner-offset-checkpoint").read_text() == f"0\n1\nt 0 {active}\n"
    for crash in (False, True):
        broker.restart(crash=crash)
        assert table_of(broker.partition("t")) == table
        assert broker.partition("t").log.cleaned_upto == active
        assert broker.partition("t").log.size_bytes < before / 2


async def test_large_active_segment_of_internal_topic_is_rolled(
    broker: StorageBroker, monkeypatch: pytest.MonkeyPatch
) -> None:
    """An internal topic's active segment is compacted long before it is full. Other topics are not affected."""
    monkeypatch.setattr(log_cleaner, "MAX_INTERNAL_ACTIVE_BYTES", 4096)
    settings = {**COMPACT, "segment.bytes": "1000000"}
    broker.set_topics(topic(OFFSETS_TOPIC, config=settings), topic("t", config=settings))
    offsets, other = broker.partition(OFFSETS_TOPIC), broker.partition("t")
    table = fill(offsets)
    fill(other)
    cleaner = cleaner_of(broker)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(cleaner.run)
        await until(lambda: cleaner.passes)
        nursery.cancel_scope.cancel()
    assert len(records_of(offsets)) == len(table)
    assert table_of(offsets) == table
    assert len(records_of(other)) == 40 * len(table)


async def test_bug_in_a_pass_marks_only_that_log_uncleanable(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    """A rate of 0, which a real broker's validation rejects, stands in for the bug."""
    broker = StorageBroker(
        tmp_path, {"log.cleaner.backoff.ms": "100", "log.cleaner.io.max.bytes.per.second": "0"}
    )
    broker.set_topics(topic("t", config=COMPACT))
    table = fill(broker.partition("t"), 100)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(cleaner_of(broker).run)
        await until(lambda: "Marking t-0 as uncleanable because of a bug" in caplog.text)
        nursery.cancel_scope.cancel()
    assert table_of(broker.partition("t")) == table
    broker.log_dirs.abandon()


def test_cleaner_runs_only_if_log_cleaner_enable_is_true(broker: StorageBroker) -> None:

    async def run() -> None:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(broker.upkeep.run)
            await trio.sleep(5)
            nursery.cancel_scope.cancel()

    broker.threads = InlineThreads()  # Virtual time would jump while a real thread compacts.
    for enabled in (False, True):
        broker.settings["log.cleaner.enable"] = str(enabled).lower()
        broker.config = type(broker.config)(broker.settings)
        broker.restart()
        broker.set_topics(topic("t", config=COMPACT))
        table = fill(broker.partition("t"))
        before = len(records_of(broker.partition("t")))
        trio.run(run, clock=trio.testing.MockClock(autojump_threshold=0))
        assert (len(records_of(broker.partition("t"))) < before) == enabled
        assert table_of(broker.partition("t")) == table


async def test_corrupt_log_is_uncleanable_and_others_are_compacted(
    broker: StorageBroker, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    broker.set_topics(topic("t", config=COMPACT), topic("u", config=COMPACT))
    for name in "tu":
        fill(broker.partition(name))
    damaged = tmp_path / "log0/t-0/00000000000000000000.log"
    data = bytearray(damaged.read_bytes())
    data[300] ^= 1
    damaged.write_bytes(data)
    cleaner = cleaner_of(broker)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(cleaner.run)
        await until(lambda: cleaner.passes and "Marking t-0 as uncleanable" in caplog.text)
        nursery.cancel_scope.cancel()
    assert damaged.read_bytes() == data
    assert broker.partition("u").log.size_bytes < broker.partition("t").log.size_bytes / 2
    assert not names(tmp_path / "log0/t-0", (".cleaned", ".tmp"))


async def test_pass_is_retried_after_full_disk(
    broker: StorageBroker, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    broker.set_topics(topic("t", config=COMPACT))
    table = fill(broker.partition("t"))
    before = broker.partition("t").log.size_bytes
    cleaner = cleaner_of(broker)
    async with trio.open_nursery() as nursery:
        broker.files.full = True
        failures = cleaner._log_failure = Mock(wraps=cleaner._log_failure)
        nursery.start_soon(cleaner.run)
        await until(lambda: "Failed to compact t-0" in caplog.text)
        await until(lambda: failures.call_count >= 2)
        await until(lambda: not cleaner._busy)
        assert caplog.text.count("Failed to compact") == 1
        assert not names(tmp_path / "log0/t-0", (".cleaned", ".tmp"))
        assert table_of(broker.partition("t")) == table
        broker.files.full = False
        await until(lambda: cleaner.passes)
        nursery.cancel_scope.cancel()
    assert broker.partition("t").log.size_bytes < before / 2
    assert table_of(broker.partition("t")) == table


@pytest.mark.parametrize("cause", ["stop", "delete"])
async def test_pass_is_aborted_when_no_longer_needed(
    broker: StorageBroker, tmp_path: Path, cause: str
) -> None:
    """The low log.cleaner.io.max.bytes.per.second would make the pass take hours."""
    config = {"log.cleaner.io.max.bytes.per.second": "10.0", "log.cleaner.backoff.ms": "1000"}
    broker.config = BrokerConfig(config)
    broker.set_topics(topic("t", config={**COMPACT, "segment.bytes": "100000"}))
    table = fill(broker.partition("t"), 500)
    cleaner = cleaner_of(broker)
    with trio.fail_after(DEADLINE_S):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(cleaner.run)
            await until(lambda: cleaner._busy)
            if cause == "delete":
                broker.delete_topics("t")
                await until(lambda: not cleaner._busy)
            nursery.cancel_scope.cancel()
    assert cleaner.passes == 0
    if cause == "stop":
        assert table_of(broker.partition("t")) == table
        assert not names(tmp_path / "log0/t-0", (".cleaned", ".tmp"))


@pytest.mark.slower
async def test_concurrent_passes_are_limited_by_cleaner_threads(broker: StorageBroker) -> None:
    config = {"log.cleaner.io.max.bytes.per.second": "10.0", "log.cleaner.threads": "2"}
    broker.config = BrokerConfig(config)
    broker.set_topics(topic("t", 3, config={**COMPACT, "segment.bytes": "100000"}))
    for index in range(3):
        fill(broker.partition("t", index), 500)
    cleaner = cleaner_of(broker)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(cleaner.run)
        await until(lambda: len(cleaner._busy) == 2)
        await trio.testing.wait_all_tasks_blocked(0.01)
        assert len(cleaner._busy) == 2
        nursery.cancel_scope.cancel()


async def test_one_scan_serves_all_due_logs(broker: StorageBroker, monkeypatch: pytest.MonkeyPatch) -> None:
    """The cleaner does not rescan every log before each pass."""
    count, scans = 12, 0

    def counted(*log: Any) -> Any:
        nonlocal scans
        scans += cleaner.passes < count - 1  # later rounds find nothing to do
        return plan_for_log(*log)

    monkeypatch.setattr("pykbroker.server.upkeep.log_cleaner.plan_for_log", counted)
    monkeypatch.setattr(log_cleaner, "SCAN_BATCH_SIZE", 5)
    broker.set_topics(topic("t", count, config=COMPACT))
    for index in range(count):
        fill(broker.partition("t", index), 15)
    cleaner = cleaner_of(broker)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(cleaner.run)
        await until(lambda: cleaner.passes >= count - 1)
        nursery.cancel_scope.cancel()
    assert scans <= 3 * count


async def test_appends_and_reads_continue_during_passes(broker: StorageBroker) -> None:
    broker.set_topics(topic("t", config={**COMPACT, "file.delete.delay.ms": "0"}))
    partition = broker.partition("t")
    table = fill(partition)
    cleaner = cleaner_of(broker)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(cleaner.run)
        number = 0
        while cleaner.passes < 3:
            number += 1
            key = "abcdefgh"[number % 8]
            table[key] = f"later {number}" + "y" * 100
            put(partition, key, table[key])
            if number % 50 == 0:
                assert table_of(partition) == table
            await trio.lowlevel.checkpoint()
        nursery.cancel_scope.cancel()
    broker.restart(crash=True)
    assert table_of(broker.partition("t")) == table


async def test_pass_is_aborted_and_retried_when_its_segments_are_deleted(
    broker: StorageBroker, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    broker.set_topics(topic("t", config={**COMPACT, "cleanup.policy": "compact,delete"}))
    partition = broker.partition()
    table = fill(partition)
    second, open_file = partition.log.segments[1].base_offset, broker.files.open

    def delete_first(path: str, *, create: bool = False, write: bool = True) -> Any:
        if path.endswith("00000000000000000000.log") and not write:  # the pass begins to read
            trio.from_thread.run_sync(delete_records, partition, second)
        return open_file(path, create=create, write=write)

    monkeypatch.setattr(broker.files, "open", delete_first)
    cleaner = cleaner_of(broker)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(cleaner.run)
        await until(lambda: cleaner.passes)
        nursery.cancel_scope.cancel()
    assert "as uncleanable" not in caplog.text
    assert partition.log_start_offset == second
    assert table_of(partition) == table


def test_log_is_not_compacted_while_it_moves(tmp_path: Path) -> None:
    """The copy could otherwise get a value, and miss the tombstone that deletes it."""
    broker = StorageBroker(tmp_path, dirs=2)
    broker.set_topics(topic("t", config=COMPACT))
    partition = broker.partition()
    fill(partition)
    move = move_switch.begin(broker.log_dirs, partition.log, broker.log_dirs.dirs[1], bytes(16), NOW_MS)
    assert cleaner_of(broker)._plan(partition) is None
    move_switch.cancel(broker.log_dirs, move)
    assert cleaner_of(broker)._plan(partition) is not None
    broker.log_dirs.abandon()
