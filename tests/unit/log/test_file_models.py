"""Model tests of the file pool and of the offset checkpoints, and the recognition of old message formats on disk."""

from __future__ import annotations

import pytest

from pykbroker.errors import StartError
from pykbroker.log.checkpoints import read_offsets
from pykbroker.log.directories.offset_checkpoints import CheckpointJob, Checkpoints
from pykbroker.log.segments.batch_scan import scan_batches
from pykbroker.log.segments.file_pool import FILES_PER_FLUSH, FileHandle, FilePool
from pykbroker.testing.simulated.disk import MemoryDisk
from tests.support.seeds import seeded_random
from wire.records.batch import HEADER_SIZE, MAGIC_OFFSET, read_header
from wire.records.convert import batch_to_messages
from wire.records.record import Record, build_batch


@pytest.mark.parametrize("limit", [1, 3, 4])
def test_pool_closes_a_file_only_when_it_must_and_never_a_pinned_one(limit: int) -> None:
    rng, disk = seeded_random(limit), MemoryDisk()
    disk.mkdir("/d")
    pool = FilePool(disk, limit)
    pins = {FileHandle(pool, f"/d/{number}"): 0 for number in range(6)}
    closing: set[FileHandle] = set()
    for _ in range(1_000):
        handle, step = (
            rng.choice([*pins]),
            rng.choice(("open", "open", "open", "pin", "unpin", "unpin", "close")),
        )
        before = {each for each in pins if each.file is not None}
        pinned = {each for each, count in pins.items() if count}
        if step in ("open", "pin"):
            handle.open(create=True)
            count = len(before) if handle in before else max(min(len(before), limit - 1), len(pinned)) + 1
            if step == "pin":
                assert handle.pin() is handle.file
                pins[handle] += 1
        elif step == "unpin" and not pins[handle]:
            continue
        else:
            getattr(handle, step)()
            pins[handle] -= step == "unpin"
            closing |= {handle} if step == "close" else set()
            count = len(before - {handle}) if handle in closing and not pins[handle] else len(before)
            closing -= set() if pins[handle] else {handle}
        pinned = {each for each, count in pins.items() if count}
        assert disk.open_files == count
        assert all(each.file is not None and each.is_pinned for each in pinned)
        assert (pool.pinned, pool.is_crowded) == (len(pinned), len(pinned) >= limit / 2)


@pytest.mark.parametrize("descriptors", [8, 100, 191, 192, 4096])
def test_flushes_can_take_half_of_the_pool(descriptors: int) -> None:
    pool = FilePool.of_process(MemoryDisk(), descriptors)
    assert pool.limit == descriptors // 8
    assert pool.max_flushes == max(int(pool.limit / 2 / FILES_PER_FLUSH), 1)


def test_checkpoint_never_has_an_entry_above_a_cap() -> None:
    """A cap can arrive before, during or after a write. It changes nothing else."""
    rng, disk, keys = seeded_random(1), MemoryDisk(), [("t", 0), ("t", 1)]
    disk.mkdir("/d")
    file, stored = Checkpoints(disk, "/d").high_watermarks, {}
    for _ in range(500):
        offsets = {key: rng.randint(1, 2) for key in rng.sample(keys, rng.randint(0, 2))}
        job = CheckpointJob([(file, offsets)])
        assert bool(job) == (offsets != stored)
        is_cancelled = not job
        for step in (job.run, job.end):
            if rng.random() < 0.4:
                key, cap = rng.choice(keys), rng.randint(0, 2)
                file.cap(key, cap)
                is_cancelled |= offsets.get(key, 0) > cap
                stored = {
                    each: min(offset, cap) if each == key else offset for each, offset in stored.items()
                }
            step()
        stored = stored if is_cancelled else offsets
        assert file.offsets == stored == read_offsets(disk, "/d", file.path.removeprefix("/d/"))


@pytest.mark.parametrize("magic", [0, 1])
@pytest.mark.parametrize("value_bytes", [0, 5, 200])
@pytest.mark.parametrize("preceding", [0, 2])
def test_intact_old_message_stops_startup_but_a_damaged_one_ends_the_scan(
    magic: int, value_bytes: int, preceding: int
) -> None:
    """A message can be shorter than a batch header. Recovery would truncate it if it took it for damage."""
    batch = build_batch([Record(0, 1, None, bytes(value_bytes))])
    message = batch_to_messages(batch, read_header(batch), 0, magic, 0)
    message = (2**40 + 255).to_bytes(8) + message[8:]

    def count_batches(tail: bytes) -> int:
        data = batch * preceding + tail
        file = MemoryDisk.from_contents({"/d/0.log": data}).open("/d/0.log")
        return len(list(scan_batches(file, 0, len(data), verify=True)))

    for following in (b"", b"\1", message, bytes(HEADER_SIZE)):
        with pytest.raises(StartError, match=f"message format v{magic}"):
            count_batches(message + following)
    for damaged in (message[:-1], message[:MAGIC_OFFSET], message[:-1] + b"?"):
        assert count_batches(damaged) == preceding
