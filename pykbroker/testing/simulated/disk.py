"""An in-memory disk that can fill up, fail, and lose unsynced data in a crash.

After a crash, each file has its fsynced content plus a prefix of the later writes, the last of which may be torn at any
byte. Directory entries are as they were at some moment since the last `sync_directory`, because journaling file systems
preserve the order of those changes and nothing else.

To roll back, a file keeps an undo log of the writes since its last fsync. The oldest entries are dropped, just as a
kernel eventually writes data back, so the log of a file that is never synced does not grow without limit.

A failed fsync *drops* the unsynced writes, as Linux does. They stay readable, but no later fsync covers them, and a crash
replaces them with the earlier content, or with zeros. Only writing them again saves them. Unlike Linux, which then writes
whole pages, this disk saves only the written bytes, so that tests with small files notice every omission.
"""

from __future__ import annotations

import errno
import os
import random
from collections import deque
from collections.abc import Callable, Mapping, Sequence
from copy import copy, deepcopy
from itertools import count

from pykbroker.base.machine.dropped_writes import rewrite_dropped
from pykbroker.base.machine.files import Buffer, printable_path, replace_atomically
from pykbroker.testing.clock import START_MS

BOOT_ID = "/proc/sys/kernel/random/boot_id"
UNLIMITED_BYTES = 1 << 50  # The size that a disk without a capacity reports.
MAX_UNDO_ENTRIES = 1_000  # Per file.


def failure(number: int, path: str | None = None) -> OSError:
    """Return the error that the operating system would raise."""
    return OSError(number, os.strerror(number), path)


class Inode:
    """A file's content, and the undo log of its unsynced changes.

    An entry of `unsynced` holds a position, the overwritten bytes and the previous file size. `number` is unique per file.
    An entry of `dropped` holds the position of a dropped write, and the bytes that the disk has there instead.
    """

    __slots__ = ("data", "dropped", "modified_ms", "number", "unsynced")

    def __init__(self, data: bytes, modified_ms: int, number: int) -> None:
        self.number = number
        self.data = bytearray(data)
        self.modified_ms = modified_ms
        self.unsynced: deque[tuple[int, bytes, int]] = deque(maxlen=MAX_UNDO_ENTRIES)
        self.dropped: list[tuple[int, bytes]] = []

    def __deepcopy__(self, memo: dict[int, object]) -> Inode:
        duplicate = Inode(bytes(self.data), self.modified_ms, self.number)
        duplicate.unsynced = copy(self.unsynced)
        duplicate.dropped = copy(self.dropped)
        return duplicate

    def stored(self, start: int, end: int) -> bytearray:
        """Return what the disk would have in this range after a successful fsync."""
        content = self.data[start:end]
        for position, kept in self.dropped:
            first = max(position, start)
            stop = min(position + len(kept), start + len(content))
            if first < stop:
                content[first - start : stop - start] = kept[first - position : stop - position]
        return content

    def _begin_change(self, start: int, end: int) -> None:
        """Record how to undo a change of this range, which the next fsync covers even if it was dropped."""
        self.unsynced.append((start, bytes(self.stored(start, end)), len(self.data)))
        remaining = []
        for position, kept in self.dropped:
            if position < start:
                remaining.append((position, kept[: start - position]))
            if position + len(kept) > end:
                first = max(position, end)
                remaining.append((first, kept[first - position :]))
        self.dropped = remaining

    def write(self, position: int, data: Buffer) -> None:
        size = len(self.data)
        end = position + len(data)
        self._begin_change(position, end)
        if size < position:
            self.data.extend(bytes(position - size))
        self.data[position:end] = data

    def truncate(self, size: int) -> None:
        before = len(self.data)
        self._begin_change(size, max(size, before))
        if size < before:
            del self.data[size:]
        else:
            self.data.extend(bytes(size - before))

    def fsync(self) -> None:
        self.unsynced.clear()

    def fail_fsync(self) -> None:
        """Drop the unsynced writes. The file keeps its size."""
        size = len(self.data)
        synced = self.after_crash(None).data[:size].ljust(size, b"\0")
        changed = [(position, position + len(overwritten)) for position, overwritten, _ in self.unsynced]
        smallest_size = min((earlier_size for _, _, earlier_size in self.unsynced), default=size)
        changed.append((smallest_size, size))
        self.dropped += [
            (start, bytes(synced[start:end])) for start, end in changed if start < min(end, size)
        ]
        self.unsynced.clear()

    def after_crash(self, rng: random.Random | None) -> Inode:
        """Return the file as a crash would leave it. Without `rng`, only synced data survives."""
        data = self.stored(0, len(self.data))
        undo = list(self.unsynced)
        kept = rng.randint(0, len(undo)) if rng is not None else 0
        for position, overwritten, size in reversed(undo[kept:]):
            data[position : position + len(overwritten)] = overwritten
            del data[size:]
        if kept and rng is not None:
            tear(data, undo[kept - 1], rng)
        return Inode(bytes(data), self.modified_ms, self.number)


ATOMIC_WRITE_BYTES = 16
"""An overwrite of up to this many bytes is assumed to lie within one sector, which disks write atomically."""


def tear(data: bytearray, last: tuple[int, bytes, int], rng: random.Random) -> None:
    """Undo a random suffix of the last write."""
    position, overwritten, size = last
    if size <= position < len(data):  # It was an append.
        del data[rng.randint(position, len(data)) :]
    elif len(data) >= size:  # It was an overwrite.
        arrived = rng.randint(0, len(overwritten))
        if arrived < len(overwritten) <= ATOMIC_WRITE_BYTES:
            arrived = 0
        if arrived < len(overwritten):
            data[position + arrived : position + len(overwritten)] = overwritten[arrived:]
            del data[size:]


class DirectoryTree:
    """The directory tree. `entries` maps a directory to its entries, each an inode or None for a subdirectory."""

    def __init__(self) -> None:
        self.entries: dict[str, dict[str, Inode | None]] = {"/": {}}

    def __copy__(self) -> DirectoryTree:
        duplicate = DirectoryTree()
        duplicate.entries = {path: dict(entries) for path, entries in self.entries.items()}
        return duplicate

    def link(self, path: str, inode: Inode | None) -> None:
        parent, name = split(path)
        self.entries[parent][name] = inode
        if inode is None:
            self.entries[path] = {}

    def unlink(self, path: str) -> None:
        parent, name = split(path)
        if self.entries[parent].pop(name) is None:
            del self.entries[path]

    def move(self, old: str, new: str) -> None:
        old_parent, old_name = split(old)
        new_parent, new_name = split(new)
        inode = self.entries[old_parent].pop(old_name)
        self.entries[new_parent][new_name] = inode
        if inode is None:
            self._move_entries(old, new)

    def _move_entries(self, old: str, new: str) -> None:
        entries = self.entries.pop(old)
        self.entries[new] = entries
        for name, inode in entries.items():
            if inode is None:
                self._move_entries(f"{old}/{name}", f"{new}/{name}")


def split(path: str) -> tuple[str, str]:
    parent, _, name = path.rpartition("/")
    return parent or "/", name


class MemoryDisk:
    """An in-memory implementation of `Files`.

    Attributes:
        capacity: The disk's size in bytes, or None for no limit.
        truncate_fails, fsync_fails: Make those calls raise EIO. A file's failed fsync drops its unsynced writes.
        renames_left: How many more renames succeed before ENOSPC, or None for all.
        fsyncs: The number of fsyncs so far.
        now_ms: The source of modification times.
        boot_id: The machine's boot ID, or "" if it reports none.
        copies: How often the disk was copied. A copy changes the identity of its directories.
        file_numbers: The source of inode numbers. Brokers persist these, so a reproducible simulation uses its own
            counter, which starts at a lower number.
        before: Called before each operation, which fails if it raises. Its argument is "open", "read", "write", "name"
            for a change to a directory, or "open directory" for a directory's sync.
    """

    file_numbers = count(10**11)

    def __init__(self, capacity: int | None = None, now_ms: Callable[[], int] = lambda: START_MS) -> None:
        self.capacity = capacity
        self.now_ms = now_ms
        self.truncate_fails = False
        self.fsync_fails = False
        self.renames_left: int | None = None
        self.before: Callable[[str], None] = lambda kind: None
        self.fsyncs = 0
        self.boot_id = ""
        self.copies = 0
        self.open_files = 0
        self.locks: set[str] = set()
        self._names = DirectoryTree()
        self._synced = DirectoryTree()
        # Directory changes since the last sync.
        self._changes: list[tuple[Callable[..., None], tuple[object, ...]]] = []

    @property
    def names(self) -> dict[str, Inode]:
        """All files by path."""
        return {
            f"{parent.rstrip('/')}/{name}": inode
            for parent, entries in self._names.entries.items()
            for name, inode in entries.items()
            if inode is not None
        }

    @property
    def used_bytes(self) -> int:
        return sum(len(inode.data) for inode in self.names.values())

    def contents(self) -> dict[str, bytes]:
        """Return the content of all files by path."""
        return {path: bytes(inode.data) for path, inode in self.names.items()}

    @classmethod
    def from_contents(cls, contents: Mapping[str, bytes]) -> MemoryDisk:
        """Create a disk with these files, already synced."""
        disk = cls()
        for path, data in contents.items():
            disk.mkdir(split(path)[0])
            disk.atomic_write(path, data)
        disk.fsyncs = 0
        return disk

    def is_synced(self, path: str) -> bool:
        """Return whether a file's content would survive a crash, ignoring an unsynced truncation.

        A file that was just renamed over another one may survive under its former name.
        """
        inode = self.inode(path)
        parent, name = split(path)
        named = self._synced.entries.get(parent, {})
        has_synced_name = name in named or inode in named.values()
        has_unsynced_data = any(position < len(inode.data) for position, _, _ in inode.unsynced)
        has_dropped_data = bool(inode.dropped) and inode.stored(0, len(inode.data)) != inode.data
        return has_synced_name and not has_unsynced_data and not has_dropped_data

    def room(self, wanted: int) -> int:
        """Return how many of `wanted` additional bytes fit."""
        if self.capacity is None:
            return wanted
        return max(min(wanted, self.capacity - self.used_bytes), 0)

    def after_crash(self, rng: random.Random | None = None) -> MemoryDisk:
        """Return the disk as a crash would leave it. Without `rng`, only synced data survives."""
        names = copy(self._synced)
        kept = rng.randint(0, len(self._changes)) if rng is not None else 0
        for change, arguments in self._changes[:kept]:
            change(names, *arguments)
        return self._with_tree(names, lambda inode: inode.after_crash(rng))

    def after_kill(self) -> MemoryDisk:
        """Return the disk as the next process finds it after a kill: with all data, and without locks.

        A later crash can still lose the unsynced data.
        """
        disk = self._empty_copy()
        # One copy of all three, because they share their inodes.
        disk._names, disk._synced, disk._changes = deepcopy((self._names, self._synced, self._changes))
        return disk

    def _empty_copy(self) -> MemoryDisk:
        disk = type(self)(self.capacity, self.now_ms)
        disk.copies = self.copies
        disk.file_numbers = self.file_numbers
        disk.before = self.before
        return disk

    def _with_tree(self, names: DirectoryTree, keep: Callable[[Inode], Inode]) -> MemoryDisk:
        disk = self._empty_copy()
        for entries in names.entries.values():
            for name, inode in entries.items():
                entries[name] = None if inode is None else keep(inode)
        disk._names = names
        disk._synced = copy(names)
        return disk

    def _change(self, change: Callable[..., None], *arguments: object) -> None:
        self.before("name")
        change(self._names, *arguments)
        self._changes.append((change, arguments))

    def inode(self, path: str) -> Inode:
        parent, name = split(path)
        inode = self._names.entries.get(parent, {}).get(name)
        if inode is None:
            raise failure(errno.EISDIR if path in self._names.entries else errno.ENOENT, path)
        return inode

    def open(self, path: str, *, create: bool = False, write: bool = True) -> MemoryFile:
        self.before("open")
        parent, name = split(path)
        siblings = self._names.entries.get(parent)
        is_name_free = siblings is not None and name not in siblings
        if create and is_name_free:
            if self.room(1) < 1:
                raise failure(errno.ENOSPC, path)
            inode = Inode(b"", self.now_ms(), next(self.file_numbers))
            self._change(DirectoryTree.link, path, inode)
        return MemoryFile(self, self.inode(path))

    def read(self, path: str) -> bytes:
        self.before("open")
        if path == BOOT_ID and self.boot_id:
            return f"{self.boot_id}\n".encode()
        return bytes(self.inode(path).data)

    def listdir(self, path: str) -> list[tuple[str, bool]]:
        self.before("open")
        entries = self._names.entries.get(path.rstrip("/") or "/")
        if entries is None:
            raise failure(errno.ENOTDIR if self.exists(path) else errno.ENOENT, path)
        return [(name, inode is None) for name, inode in entries.items()]

    def size(self, path: str) -> int:
        return len(self.inode(path).data)

    def space(self, path: str) -> tuple[int, int]:
        total = UNLIMITED_BYTES if self.capacity is None else self.capacity
        return total, min(total, self.room(total))

    def modified_ms(self, path: str) -> int:
        return self.inode(path).modified_ms

    def identity(self, path: str) -> str:
        if not self.exists(path):
            raise failure(errno.ENOENT, path)
        if path in self._names.entries:
            return printable_path(path) + "'" * self.copies
        # A fixed length keeps torn writes independent of how many files this process has created before.
        return f"{self.inode(path).number:012d}"

    def fingerprint(self, path: str) -> str:
        return self.identity(path) + "'" * self.copies

    def set_modified_ms(self, path: str, modified_ms: int) -> None:
        self.inode(path).modified_ms = modified_ms

    def exists(self, path: str) -> bool:
        parent, name = split(path)
        return path in self._names.entries or name in self._names.entries.get(parent, {})

    def is_link_or_mount(self, path: str) -> bool:
        return False

    def mkdir(self, path: str) -> bool:
        path = path.rstrip("/") or "/"
        if path in self._names.entries:
            return False
        if self.exists(path):
            raise failure(errno.EEXIST, path)
        self.mkdir(split(path)[0])
        self._change(DirectoryTree.link, path, None)
        return True

    def rename(self, old: str, new: str) -> None:
        new_parent, _ = split(new)
        if not self.exists(old) or new_parent not in self._names.entries:
            raise failure(errno.ENOENT, old)
        if self._names.entries.get(new):
            raise failure(errno.ENOTEMPTY, new)
        if self.renames_left is not None:
            if self.renames_left == 0:
                raise failure(errno.ENOSPC, new)
            self.renames_left -= 1
        if old != new:
            self._change(DirectoryTree.move, old, new)

    def unlink(self, path: str) -> None:
        if path in self._names.entries:
            raise failure(errno.EISDIR, path)
        if self.exists(path):
            self._change(DirectoryTree.unlink, path)

    def rmdir(self, path: str) -> None:
        if self._names.entries.get(path):
            raise failure(errno.ENOTEMPTY, path)
        if self.exists(path):
            self._change(DirectoryTree.unlink, path)

    def sync_directory(self, path: str) -> None:
        self.before("open directory")
        if path.rstrip("/") not in self._names.entries and path != "/":
            raise failure(errno.ENOENT, path)
        self.fsyncs += 1
        if self.fsync_fails:
            raise failure(errno.EIO, path)
        changes, self._changes = self._changes, []
        for change, arguments in changes:
            change(self._synced, *arguments)

    def atomic_write(self, path: str, data: bytes, *, durable: bool = True) -> None:
        replace_atomically(self, path, data, durable)

    def private(self) -> MemoryDisk:
        return self

    def lock(self, path: str) -> MemoryLock | None:
        if path in self.locks:
            return None
        self.open(path, create=True).close()
        self.locks.add(path)
        return MemoryLock(self, path)


class MemoryFile:
    """An open file of a `MemoryDisk`."""

    __slots__ = ("_disk", "_open")

    def __init__(self, disk: MemoryDisk, inode: Inode) -> None:
        self._disk = disk
        self._open: Inode | None = inode
        disk.open_files += 1

    @property
    def _inode(self) -> Inode:
        if self._open is None:
            raise failure(errno.EBADF)
        return self._open

    def pread(self, length: int, position: int) -> bytes:
        self._disk.before("read")
        return bytes(self._inode.data[position : position + length])

    def pwritev(self, buffers: Sequence[Buffer], size: int, position: int) -> None:
        self._disk.before("write")
        inode = self._inode
        data = b"".join(buffers)
        assert len(data) == size, "size must be the total length of the buffers"
        growth = max(position + size - len(inode.data), 0)
        missing = growth - self._disk.room(growth)
        inode.write(position, data[: size - missing] if missing else data)
        inode.modified_ms = self._disk.now_ms()
        if missing:
            raise failure(errno.ENOSPC)

    def truncate(self, size: int) -> None:
        self._disk.before("write")
        inode = self._inode
        if self._disk.truncate_fails:
            raise failure(errno.EIO)
        inode.truncate(size)
        inode.modified_ms = self._disk.now_ms()

    def preallocate(self, size: int) -> None:
        """Do nothing: in memory, extending a file early gains nothing."""

    def reserve(self, size: int) -> None:
        """Do nothing: space is counted when it is written."""

    def fsync(self) -> None:
        inode = self._inode
        self._disk.fsyncs += 1
        if self._disk.fsync_fails:
            inode.fail_fsync()
            raise failure(errno.EIO)
        inode.fsync()

    def rewrite(self, positions: range, on_progress: Callable[[], None] = lambda: None) -> None:
        rewrite_dropped(self, positions, on_progress)

    def pread_from_disk(self, length: int, position: int) -> bytes | None:
        self._disk.before("read")
        return bytes(self._inode.stored(position, position + length))

    def select_cached(self, chunks: list[range]) -> list[range]:
        return chunks

    def size(self) -> int:
        return len(self._inode.data)

    def fileno(self) -> int:
        return -1

    def close(self) -> None:
        if self._open is not None:
            self._open = None
            self._disk.open_files -= 1


class MemoryLock:
    """A file lock of a `MemoryDisk`."""

    def __init__(self, disk: MemoryDisk, path: str) -> None:
        self._disk = disk
        self._path = path

    def release(self) -> None:
        self._disk.locks.discard(self._path)
