"""Moving a log between the log directories of one broker (KIP-113)."""

from __future__ import annotations

import errno
import os
from collections.abc import Iterator
from pathlib import Path

import pytest
import trio
import trio.testing

from pykbroker.core.cluster.image import ClusterImage
from pykbroker.errors import ApiError, StartError
from pykbroker.log.batches.validate import AppendOrigin
from pykbroker.log.directories import move_copy, move_switch
from pykbroker.server.partitions.partition_reads import READ_ALL
from pykbroker.server.partitions.record_deletion import delete_records
from pykbroker.testing.simulated.threads import InlineThreads
from tests.support.handlers.storage_broker import StorageBroker, batch, topic, values
from wire.errors import ErrorCode


@pytest.fixture
def broker(tmp_path: Path) -> Iterator[StorageBroker]:
    broker = StorageBroker(tmp_path, dirs=2)
    broker.set_topics(topic("t"))
    yield broker
    broker.log_dirs.abandon()


def append(broker: StorageBroker, *records: bytes, **options: int) -> int:
    found = broker.partition().append_as_leader(batch(*records, **options), AppendOrigin.CLIENT)
    return found.base_offset


def contents(broker: StorageBroker) -> list[bytes | None]:
    partition, found, offset = broker.partition(), [], broker.partition().log_start_offset
    while offset < partition.log_end_offset:
        found += values(partition.read(offset, 1 << 20, READ_ALL).records)
        offset = partition.log_start_offset + len(found)
    return found


def dirs_with_log(broker: StorageBroker) -> list[str]:
    """Return the log directories that hold t-0."""
    return [directory.path for directory in broker.log_dirs.dirs if ("t", 0) in directory.logs]


async def wait_for_move(broker: StorageBroker, target: str) -> None:
    """Wait until t-0 has moved to `target`."""
    while dirs_with_log(broker) != [target]:
        await trio.lowlevel.checkpoint()


def other_dir(broker: StorageBroker) -> str:
    (source,) = dirs_with_log(broker)
    return next(each.path for each in broker.log_dirs.dirs if each.path != source)


async def test_log_moves_during_appends_truncations_and_reads(
    broker: StorageBroker, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(move_copy, "CHUNK_BYTES", 1000)
    written: list[bytes | None] = []
    for number in range(200):
        written.append(b"%d" % number * 50)
        append(broker, written[-1])
    source, target = dirs_with_log(broker)[0], other_dir(broker)
    before = broker.partition()
    broker.upkeep.moves.request_move("t", 0, target)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(broker.upkeep.moves.run)
        while not broker.log_dirs.moves:
            await trio.lowlevel.checkpoint()
        while broker.log_dirs.moves["t", 0].future_log.log_end_offset < 100:
            await trio.lowlevel.checkpoint()
        before.log.truncate_to(90)
        before.log.flush()
        del written[90:]
        while dirs_with_log(broker) == [source] and len(written) < 2000:
            written.append(b"later %d" % len(written))
            assert append(broker, written[-1]) == len(written) - 1
            await trio.lowlevel.checkpoint()
        await wait_for_move(broker, target)
        nursery.cancel_scope.cancel()
    assert broker.partition() is before
    assert contents(broker) == written
    append(broker, b"last")
    assert not broker.files.exists(f"{source}/t-0")
    for crash in (False, True):
        broker.restart(crash=crash)
        assert contents(broker) == [*written, b"last"]
        assert dirs_with_log(broker) == [target]


async def test_large_batches_are_copied_in_a_worker_thread(
    broker: StorageBroker, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(move_copy, "CHUNK_BYTES", 500)
    monkeypatch.setattr(move_copy, "LARGE_BATCH_BYTES", 1000)
    written = [b"small", b"large" * 300, b"small", b"larger" * 300]
    for value in written:
        append(broker, value)
    target = other_dir(broker)
    broker.upkeep.moves.request_move("t", 0, target)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(broker.upkeep.moves.run)
        await wait_for_move(broker, target)
        nursery.cancel_scope.cancel()
    assert contents(broker) == written
    assert [segment.base_offset for segment in broker.partition().log.segments] == [0, 1, 3]


async def test_move_does_not_fail_produce_waiting_for_replication(broker: StorageBroker) -> None:
    """Otherwise the producer would resend the record."""
    broker.update_partitions("t", replicas=(0, 1), isr=(0, 1), partition_epoch=1)
    append(broker, b"a")
    partition, target = broker.partition(), other_dir(broker)
    partition.log.truncate_to(0)
    partition.log.flush()
    append(broker, b"b")
    async with trio.open_nursery() as moving:
        moving.start_soon(broker.upkeep.moves.run)
        async with trio.open_nursery() as waiting:
            waiting.start_soon(partition.wait_high_watermark, 1)
            await trio.testing.wait_all_tasks_blocked()
            broker.upkeep.moves.request_move("t", 0, target)
            await wait_for_move(broker, target)
            broker.update_partitions("t", isr=(0,), partition_epoch=2)
        moving.cancel_scope.cancel()


async def test_log_that_starts_within_a_batch_moves(broker: StorageBroker) -> None:
    append(broker, b"0", b"1", b"2")
    append(broker, b"3")
    partition, target = broker.partition(), other_dir(broker)
    delete_records(partition, 2)
    broker.upkeep.moves.request_move("t", 0, target)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(broker.upkeep.moves.run)
        await wait_for_move(broker, target)
        nursery.cancel_scope.cancel()
    for _ in range(2):
        partition = broker.partition()
        assert (partition.log_start_offset, partition.log_end_offset) == (2, 4)
        assert values(partition.read(2, 1 << 20, READ_ALL).records) == [b"0", b"1", b"2", b"3"]
        broker.restart()


async def test_move_keeps_producer_state(broker: StorageBroker) -> None:
    assert append(broker, b"a", producer_id=7, producer_epoch=0, base_sequence=0) == 0
    target = other_dir(broker)
    broker.upkeep.moves.request_move("t", 0, target)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(broker.upkeep.moves.run)
        await wait_for_move(broker, target)
        nursery.cancel_scope.cancel()
    assert append(broker, b"a", producer_id=7, producer_epoch=0, base_sequence=0) == 0
    assert append(broker, b"b", producer_id=7, producer_epoch=0, base_sequence=1) == 1


async def test_move_to_missing_directory_is_rejected(broker: StorageBroker) -> None:
    """The log would be written below an empty mount point, and be hidden when the disk is mounted again."""
    append(broker, b"a")
    target = other_dir(broker)
    os.rename(target, f"{target}-away")
    os.mkdir(target)
    broker.upkeep.moves.request_move("t", 0, target)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(broker.upkeep.moves.run)
        await trio.testing.wait_all_tasks_blocked()
        nursery.cancel_scope.cancel()
    assert os.listdir(target) == []
    assert contents(broker) == [b"a"]


@pytest.mark.parametrize("crash", [False, True])
async def test_interrupted_move_resumes_at_next_startup(broker: StorageBroker, crash: bool) -> None:
    append(broker, b"a")
    target = other_dir(broker)
    target_dir = next(each for each in broker.log_dirs.dirs if each.path == target)
    moving = move_switch.begin(broker.log_dirs, broker.partition().log, target_dir, b"x" * 16, 0)
    assert moving.step(0) > 0
    moving.future_log.abandon()
    broker.restart(crash=crash)
    assert contents(broker) == [b"a"]
    async with trio.open_nursery() as nursery:
        nursery.start_soon(broker.upkeep.moves.run)
        await wait_for_move(broker, target)
        nursery.cancel_scope.cancel()
    assert contents(broker) == [b"a"]
    broker.log_dirs.purge()
    for directory in broker.log_dirs.dirs:
        names = [name for name, is_directory in broker.files.listdir(directory.path) if is_directory]
        assert names == (["t-0"] if directory.path == target else [])


def test_invalid_move_requests_are_rejected(broker: StorageBroker) -> None:
    def error_code(name: str, index: int, path: str) -> ErrorCode | None:
        try:
            broker.upkeep.moves.request_move(name, index, path)
        except ApiError as error:
            return error.code
        return None

    source, target = dirs_with_log(broker)[0], other_dir(broker)
    assert error_code("t", 0, source) is None
    assert error_code("t", 0, "/no/such") == ErrorCode.LOG_DIR_NOT_FOUND
    assert error_code("t", 1, target) == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    image: ClusterImage = broker.metadata.image.with_topics([topic("u", replicas=(1,), leader=1)])
    broker.set_image(image)
    for path in (target, source):
        assert error_code("u", 0, path) == ErrorCode.REPLICA_NOT_AVAILABLE
    broker.update_partitions("u", replicas=(1, 0), isr=(1,), leader=1, leader_epoch=1)
    assert Path(source, "u-0").exists(), "the log is created in the directory that was requested last"


def fail_renames(broker: StorageBroker, patch: pytest.MonkeyPatch) -> None:
    """Make every rename of a directory to t-0 fail."""
    rename = broker.files.rename

    def failing_rename(old: str, new: str) -> None:
        if new.endswith("/t-0"):
            raise OSError(errno.EIO, "failed")
        rename(old, new)

    patch.setattr(broker.files, "rename", failing_rename)


@pytest.mark.parametrize("stops", [False, True])
async def test_failed_switch_and_rollback_lose_no_records(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, autojump_clock: trio.testing.MockClock, stops: bool
) -> None:
    broker = StorageBroker(tmp_path, dirs=2, threads=InlineThreads())
    broker.set_topics(topic("t"))
    append(broker, b"a")
    broker.upkeep.moves.request_move("t", 0, other_dir(broker))
    fail_renames(broker, monkeypatch)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(broker.upkeep.moves.run)
        await trio.sleep(10)
        with pytest.raises(OSError, match="cannot restore the log's name"):
            append(broker, b"b")
        if not stops:
            monkeypatch.undo()
            await trio.sleep(10)
            append(broker, b"c")
        nursery.cancel_scope.cancel()
    broker.log_dirs.purge()
    if stops:
        with pytest.raises(StartError, match="failed"):  # instead of creating an empty log
            broker.restart(crash=True)
        monkeypatch.undo()
    broker.restart(crash=True)
    assert contents(broker) == ([b"a"] if stops else [b"a", b"c"])
    broker.log_dirs.abandon()


async def move_to_other_dir(broker: StorageBroker) -> None:
    target = other_dir(broker)
    broker.upkeep.moves.request_move("t", 0, target)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(broker.upkeep.moves.run)
        await wait_for_move(broker, target)
        nursery.cancel_scope.cancel()


async def test_move_keeps_quarantine_files_and_their_age(broker: StorageBroker, monkeypatch) -> None:
    monkeypatch.setattr(move_copy, "CHUNK_BYTES", 4)
    append(broker, b"a")
    name = f"{1:020}-{5:020}.log.cut"
    path = Path(broker.partition().log.path, name)
    broker.files.atomic_write(str(path), b"the last copy")
    os.utime(path, (1000, 1000))

    await move_to_other_dir(broker)

    log = broker.partition().log
    assert broker.files.read(f"{log.path}/{name}") == b"the last copy"
    assert log.quarantine == [(name, 13, 1_000_000, 5)]


async def test_constantly_flushed_log_moves_without_lowering_its_recovery_point(
    tmp_path: Path, autojump_clock
) -> None:
    def takes_s() -> float:
        is_writer = trio.lowlevel.current_task().name == "writer"
        return 0.01 if is_writer else 0.1

    broker = StorageBroker(tmp_path, dirs=2, threads=InlineThreads(takes_s))
    broker.set_topics(topic("t"))
    partition = broker.partition()
    old = partition.log

    async def write() -> None:
        while True:
            append(broker, b"a")
            await partition.flush()
            await trio.lowlevel.checkpoint_if_cancelled()

    broker.upkeep.moves.request_move("t", 0, other_dir(broker))
    async with trio.open_nursery() as nursery:
        nursery.start_soon(write, name="writer")
        nursery.start_soon(broker.upkeep.moves.run)
        with trio.fail_after(5):
            while partition.log is old:  # noqa: ASYNC110 - the switch signals no event
                await trio.sleep(0.002)
        assert partition.log.recovery_point >= old.recovery_point > 0
        nursery.cancel_scope.cancel()
    broker.log_dirs.abandon()
