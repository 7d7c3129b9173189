"""The journal's file: its format, its size and its free space."""

from __future__ import annotations

import pytest

from pykbroker.log.flushing.journal_link import JournalEntry, Marker
from pykbroker.log.journal.ring import Journal
from pykbroker.log.journal.rounds import BLOCK_BYTES, MAX_ENTRY_OVERHEAD, encode_round, read_journals
from pykbroker.testing.simulated.disk import MemoryDisk
from tests.support.seeds import seeded_random

MIB = 1024 * 1024
JOURNAL_ID = b"journal!"
PATH = f"/d/pykbroker.journal-{JOURNAL_ID.hex()}"
ENTRY = JournalEntry(b"link-id!", "t-0", 100, 900, 105, 107, b"batches")
STORED_ROUND = (
    "6a6f75726e616c21c3c6493f0000000000000007000000000000000700000037"
    "6c696e6b2d696421000000000000006400000000000003840000000000000069000000000000006b0000000703"
    "742d3062617463686573"
)


def test_stored_format_is_stable():
    stored = bytes.fromhex(STORED_ROUND).ljust(BLOCK_BYTES, b"\0")
    assert encode_round(JOURNAL_ID, 7, 7, [ENTRY]) == stored
    assert read_journals(MemoryDisk.from_contents({PATH: stored}), [PATH]) == ({ENTRY.link_id: [ENTRY]}, 0)
    assert Marker(b"link-id!", 900).name == "09223372036854775807.journal-6c696e6b2d696421-900.cleaned"


def test_record_that_looks_like_another_journals_round_is_ignored():
    content = encode_round(JOURNAL_ID, 0, 0, []) + encode_round(b"another!", 1, 0, [ENTRY])
    assert read_journals(MemoryDisk.from_contents({PATH: content}), [PATH]) == ({}, 0)


@pytest.mark.parametrize(
    ("total", "used", "size"), [(None, 0, 32 * MIB), (128 * MIB, 0, 2 * MIB), (64 * MIB, 60 * MIB, MIB // 2)]
)
def test_size_fits_the_disk(total, used, size):
    disk = MemoryDisk.from_contents({"/d/other": bytes(used)})
    disk.capacity = total
    assert Journal.create(disk, "/d", JOURNAL_ID).size == disk.size(PATH) == size


@pytest.mark.parametrize("fault", ["capacity", "fsync_fails"])
def test_failed_creation_leaves_no_file(fault):
    disk = MemoryDisk.from_contents({"/d/other": b""})
    disk.capacity = MIB if fault == "capacity" else 64 * MIB
    disk.fsync_fails = fault == "fsync_fails"
    with pytest.raises(OSError, match=r"too little free space|Input/output"):
        Journal.create(disk, "/d", JOURNAL_ID)
    assert (disk.listdir("/d"), disk.open_files) == ([("other", False)], 0)


@pytest.mark.parametrize("seed", range(10))
def test_round_never_touches_a_block_of_a_live_one(seed):
    rng = seeded_random(seed)
    disk = MemoryDisk.from_contents({PATH: bytes(12 * BLOCK_BYTES)})
    journal = Journal(disk, PATH, JOURNAL_ID, disk.open(PATH), 12 * BLOCK_BYTES)
    checkpoint = journal.begin_checkpoint()
    count = 0
    for number in range(200):
        if rng.random() < 0.3:
            journal.end_checkpoint(checkpoint)
            checkpoint = journal.begin_checkpoint()
        size = min(rng.choice((10, 5_000, 20_000)), journal.room - MAX_ENTRY_OVERHEAD)
        entries = [ENTRY._replace(position=number, data=bytes(size))] if size > 0 else []
        if not entries and not journal.has_undeclared_space:
            continue

        before = read_journals(disk, [PATH])
        written = journal.begin_round(entries)
        assert written.position % BLOCK_BYTES == len(written.data) % BLOCK_BYTES == 0
        written._replace(data=b"\xff" * len(written.data)).write()
        assert read_journals(disk, [PATH]) == before
        written.write()
        journal.end_round(written)
        assert read_journals(disk, [PATH]).damaged_rounds == 0
        count += len(entries)
    assert disk.size(PATH) == 12 * BLOCK_BYTES
    assert count > 40
