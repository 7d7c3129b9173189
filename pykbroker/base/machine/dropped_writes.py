"""Writing again what the kernel has dropped after a failed flush. This implements `File.rewrite`.

If Linux cannot write a page, it reports that to one fsync, and keeps the page in its cache as *clean*. The page stays
readable, also for the next process, and every later fsync succeeds without writing it. Its content is lost when it leaves
the cache. So a process that takes over unflushed bytes must make them dirty again before its fsync can vouch for them.

It cannot rely on a record of the failure, because its predecessor may have been killed inside that fsync. Nor can it
simply write everything: a replicated log is flushed only when it rolls, so a restart would write up to 1 GiB for each
partition. The bytes are therefore treated in three ways:

    the last TAIL_BYTES         written, which is faster than a read from the disk, and also stores the file's length
    earlier, and not cached     left alone, because a read gets them from the disk
    earlier, and cached         compared with a direct read from the disk, and written unless they match

Overwriting needs free space on a copy-on-write file system. A lack of it is an error only for bytes that are known to
differ, so that a broker with a full disk can start.

Some file systems silently answer a direct read from their cache, such as btrfs with compression and ext4 with
data=journal. So a match counts only if the kernel has charged the thread for reading those bytes from a device.

Example: the flush of 600 MiB fails for 3 MiB in the middle. The next process reads 600 MiB from the disk, and writes
the one or two chunks with those 3 MiB, and the tail. After a reboot, it would compare nothing and write only the tail.
"""

from __future__ import annotations

import errno
import mmap
import os
import sys
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Protocol

from pykbroker.base.machine.linux_calls import DIRECT_ALIGNMENT, cached_pages, pread_aligned

if TYPE_CHECKING or sys.platform != "win32":
    import fcntl
    import resource

TAIL_BYTES = 256 * 1024
CHUNK_BYTES = 4 * 1024 * 1024
BLOCK_BYTES = 512  # the unit of getrusage
OUT_OF_SPACE = (errno.ENOSPC, errno.EDQUOT)


class CachedFile(Protocol):
    """A file whose cached content can differ from that on its disk."""

    def pread(self, length: int, position: int) -> bytes: ...

    def pwritev(self, buffers: Sequence[bytes], size: int, position: int) -> None: ...

    def pread_from_disk(self, length: int, position: int) -> bytes | None:
        """Like `pread`, but write the dirty pages and then bypass the cache. Return None if that is not possible."""

    def select_cached(self, chunks: list[range]) -> list[range]:
        """Return the chunks of which any part may be in the cache."""


def rewrite_dropped(file: CachedFile, positions: range, on_progress: Callable[[], None]) -> None:
    """Make the next fsync cover these bytes, even if an earlier one has failed. Raise OSError if it would not."""
    tail = positions[-TAIL_BYTES:]
    earlier = positions[:-TAIL_BYTES]
    chunks = [earlier[start : start + CHUNK_BYTES] for start in range(0, len(earlier), CHUNK_BYTES)]

    for chunk in file.select_cached(chunks):
        cached = file.pread(len(chunk), chunk.start)
        stored = file.pread_from_disk(len(chunk), chunk.start)
        # Zeros may be preallocated space, and a block that was never written reads as zeros anyway.
        is_blank = stored is None and cached.count(0) == len(cached)
        if stored != cached and not is_blank:
            _write(file, cached, chunk.start)
        on_progress()

    if tail:
        _write(file, file.pread(len(tail), tail.start), tail.start)


def _write(file: CachedFile, cached: bytes, position: int) -> None:
    try:
        file.pwritev([cached], len(cached), position)
    except OSError as error:
        stored = file.pread_from_disk(len(cached), position)
        is_tolerated = error.errno in OUT_OF_SPACE if stored is None else stored == cached
        if not is_tolerated:
            raise


def pread_direct(fd: int, length: int, position: int) -> bytes | None:
    """Implement `pread_from_disk` on Linux. No other thread may use `fd` meanwhile."""
    if sys.platform != "linux":
        return None
    flags = fcntl.fcntl(fd, fcntl.F_GETFL)
    blocks_before = resource.getrusage(resource.RUSAGE_THREAD).ru_inblock
    try:
        fcntl.fcntl(fd, fcntl.F_SETFL, flags | os.O_DIRECT)
        data = pread_aligned(fd, length, position)
    except OSError:
        return None
    finally:
        fcntl.fcntl(fd, fcntl.F_SETFL, flags)
    blocks_read = resource.getrusage(resource.RUSAGE_THREAD).ru_inblock - blocks_before

    # A hole is not read from the device either, but it differs from the cache.
    is_from_device = blocks_read * BLOCK_BYTES >= position % DIRECT_ALIGNMENT + len(data)
    return data if is_from_device or data != os.pread(fd, length, position) else None


def select_cached(fd: int, chunks: list[range]) -> list[range]:
    """Implement `select_cached` on Linux. Other systems are not known to keep dropped pages, so they get no chunk."""
    if sys.platform != "linux" or not chunks:
        return []
    try:
        pages = cached_pages(fd, chunks[-1].stop)
    except OSError:
        return chunks
    page_size = mmap.PAGESIZE
    return [chunk for chunk in chunks if any(pages[chunk.start // page_size : chunk[-1] // page_size + 1])]
