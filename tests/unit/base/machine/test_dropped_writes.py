"""Tests of `File.rewrite`: which bytes it writes, and how it learns what a real disk has."""

from __future__ import annotations

import errno
import os
import sys
from contextlib import closing
from pathlib import Path
from unittest.mock import Mock

import pytest

from pykbroker.base.machine import dropped_writes
from pykbroker.base.machine.dropped_writes import CHUNK_BYTES, TAIL_BYTES, rewrite_dropped
from pykbroker.base.machine.files import DiskFiles

CONTENT = b"a" * CHUNK_BYTES + bytes(CHUNK_BYTES) + b"b" * 100 + b"c" * TAIL_BYTES
LAST_CHUNK = 2 * CHUNK_BYTES
TAIL = LAST_CHUNK + 100
linux_only = pytest.mark.skipif(sys.platform != "linux", reason="only Linux compares files with their disk")


def cached_file(stored: bytes | None) -> Mock:
    """Return a file that has CONTENT in its cache and `stored` on its disk. With None, it has no direct reads."""
    file = Mock()
    file.pread = lambda length, position: CONTENT[position : position + length]
    file.pread_from_disk = lambda length, position: stored and stored[position : position + length]
    file.select_cached = lambda chunks: chunks
    return file


def rewritten_positions(file: Mock) -> list[int]:
    rewrite_dropped(file, range(len(CONTENT)), lambda: None)
    return [call.args[2] for call in file.pwritev.call_args_list]


def test_only_the_tail_and_differing_chunks_are_written() -> None:
    assert rewritten_positions(cached_file(CONTENT)) == [TAIL]
    assert rewritten_positions(cached_file(CONTENT.replace(b"b", b"\0"))) == [LAST_CHUNK, TAIL]


def test_without_direct_reads_everything_but_preallocated_space_is_written() -> None:
    assert rewritten_positions(cached_file(None)) == [0, LAST_CHUNK, TAIL]


def test_uncached_chunks_are_not_read() -> None:
    file = cached_file(None)
    file.select_cached = lambda chunks: []
    assert rewritten_positions(file) == [TAIL]


@pytest.mark.parametrize(
    ("stored", "number", "is_raised"),
    [
        (CONTENT, errno.EIO, False),
        (None, errno.ENOSPC, False),
        (None, errno.EIO, True),
        (bytes(len(CONTENT)), errno.ENOSPC, True),
    ],
    ids=["intact", "unknown and full", "unknown and failing", "dropped and full"],
)
def test_failed_write_is_an_error_depending_on_the_disks_content(
    stored: bytes | None, number: int, is_raised: bool
) -> None:
    file = cached_file(stored)
    file.pwritev.side_effect = OSError(number, "injected")
    if is_raised:
        with pytest.raises(OSError, match="injected"):
            rewritten_positions(file)
    else:
        assert TAIL in rewritten_positions(file)


def test_real_file_keeps_its_content_and_accepts_unaligned_writes(tmp_path: Path) -> None:
    path = tmp_path / "file"
    path.write_bytes(CONTENT)
    with closing(DiskFiles().open(str(path))) as file:
        file.rewrite(range(3, len(CONTENT)))
        assert file.pread_from_disk(200, LAST_CHUNK - 1) in (None, b"\0" + b"b" * 100 + b"c" * 99)
        file.pwritev([b"end"], 3, len(CONTENT))
    assert path.read_bytes() == CONTENT + b"end"


@linux_only
def test_chunk_is_cached_if_any_of_its_pages_is(monkeypatch: pytest.MonkeyPatch) -> None:
    page_size = os.sysconf("SC_PAGE_SIZE")
    chunks = [range(start * page_size + 1, (start + 1) * page_size + 1) for start in range(4)]
    monkeypatch.setattr(dropped_writes, "cached_pages", lambda fd, size: bytes([0, 0, 1, 0, 0]))
    assert dropped_writes.select_cached(0, chunks) == chunks[1:3]

    monkeypatch.setattr(dropped_writes, "cached_pages", Mock(side_effect=OSError(errno.ENODEV, "no mmap")))
    assert dropped_writes.select_cached(0, chunks) == chunks


@linux_only
@pytest.mark.parametrize(
    ("direct", "blocks_read", "expected"),
    [(b"cached", 8, b"cached"), (b"cached", 0, None), (bytes(6), 0, bytes(6))],
    ids=["from the device", "from the cache", "a hole"],
)
def test_direct_read_that_matches_the_cache_counts_only_if_it_came_from_the_device(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, direct: bytes, blocks_read: int, expected: bytes | None
) -> None:
    path = tmp_path / "file"
    path.write_bytes(b"cached")
    usages = [Mock(ru_inblock=100), Mock(ru_inblock=100 + blocks_read)]
    monkeypatch.setattr(dropped_writes, "resource", Mock(getrusage=Mock(side_effect=usages)))
    monkeypatch.setattr(dropped_writes, "fcntl", Mock(fcntl=Mock(return_value=0)))
    monkeypatch.setattr(dropped_writes, "pread_aligned", Mock(return_value=direct))

    with closing(DiskFiles().open(str(path))) as file:
        assert file.pread_from_disk(6, 0) == expected
