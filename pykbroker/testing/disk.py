"""A disk in memory that fills up, fails, and forgets what was not synced when its machine stops.

What a crash leaves: of each file what was fsynced, and some first part of the writes since, the last of them torn at
any byte. Names (new, renamed and removed files) come back as they were at some moment since the last
`sync_directory`: journaling file systems keep the order of these, and nothing else.

To go back from what is there, a file remembers what each write since the last fsync has overwritten. The oldest of
these are forgotten after a while, as a kernel writes back in the end; so a file that nobody syncs takes no more
memory than its bytes.
"""

from __future__ import annotations

import errno
import os
import random
from collections import deque
from collections.abc import Callable, Mapping, Sequence
from copy import copy, deepcopy
from itertools import count

from pykbroker.machine.files import Buffer, readable, replace_whole
from pykbroker.testing.clock import START_MS

BOOT_ID = "/proc/sys/kernel/random/boot_id"
NO_BOUND = 1 << 50  # bytes of a disk that never fills up
REMEMBERED = 1_000  # writes to one file that a crash may undo


def failure(number: int, path: str | None = None) -> OSError:
    """What the operating system would raise."""
    return OSError(number, os.strerror(number), path)


class Inode:
    """A file's bytes, and how to undo what was done to them since the last fsync.

    An entry of `unsynced`: position, the bytes that were there, the file's size before. number: no other file has it.
    """

    __slots__ = ("data", "modified_ms", "number", "unsynced")

    def __init__(self, data: bytes, modified_ms: int, number: int) -> None:
        self.number = number
        self.data = bytearray(data)
        self.modified_ms = modified_ms
        self.unsynced: deque[tuple[int, bytes, int]] = deque(maxlen=REMEMBERED)

    def __deepcopy__(self, memo: dict[int, object]) -> Inode:
        made = Inode(bytes(self.data), self.modified_ms, self.number)
        made.unsynced = copy(self.unsynced)
        return made

    def write(self, position: int, data: Buffer) -> None:
        size, end = len(self.data), position + len(data)
        self.unsynced.append((position, bytes(self.data[position:end]), size))
        if size < position:
            self.data.extend(bytes(position - size))
        self.data[position:end] = data

    def truncate(self, size: int) -> None:
        before = len(self.data)
        self.unsynced.append((size, bytes(self.data[size:]), before))
        if size < before:
            del self.data[size:]
        else:
            self.data.extend(bytes(size - before))

    def fsync(self) -> None:
        self.unsynced.clear()

    def after_crash(self, dice: random.Random | None) -> Inode:
        """What a machine that stops now leaves; without dice only what was synced."""
        data, undo = bytearray(self.data), list(self.unsynced)
        kept = dice.randint(0, len(undo)) if dice is not None else 0
        for position, overwritten, size in reversed(undo[kept:]):
            data[position : position + len(overwritten)] = overwritten
            del data[size:]
        if kept and dice is not None:
            tear(data, undo[kept - 1], dice)
        return Inode(bytes(data), self.modified_ms, self.number)


NEVER_TORN = 16
"""Bytes that are written over others: disks write whole sectors, and so few lie in one."""


def tear(data: bytearray, last: tuple[int, bytes, int], dice: random.Random) -> None:
    """Only a first part of the last write to a file arrived."""
    position, overwritten, size = last
    if size <= position < len(data):  # it made the file longer
        del data[dice.randint(position, len(data)) :]
    elif len(data) >= size:  # it wrote over something
        arrived = dice.randint(0, len(overwritten))
        if arrived < len(overwritten) <= NEVER_TORN:
            arrived = 0
        if arrived < len(overwritten):
            data[position + arrived : position + len(overwritten)] = overwritten[arrived:]
            del data[size:]


class Names:
    """Which names there are: directory -> name -> its file, None for a directory."""

    def __init__(self) -> None:
        self.entries: dict[str, dict[str, Inode | None]] = {"/": {}}

    def __copy__(self) -> Names:
        made = Names()
        made.entries = {path: dict(entries) for path, entries in self.entries.items()}
        return made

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
        (old_parent, old_name), (new_parent, new_name) = split(old), split(new)
        inode = self.entries[new_parent][new_name] = self.entries[old_parent].pop(old_name)
        if inode is None:
            below = old + "/"
            for path in [path for path in self.entries if path == old or path.startswith(below)]:
                self.entries[new + path[len(old) :]] = self.entries.pop(path)


def split(path: str) -> tuple[str, str]:
    parent, _, name = path.rpartition("/")
    return parent or "/", name


class MemoryDisk:
    """`Files` in memory.

    capacity: bytes that fit, None for no bound. truncate_fails, fsync_fails: such calls raise EIO. renames_left: so many
    succeed before there is no space for another name, None: all. fsyncs: how many there were. now_ms: the time with
    which written files are stamped. boot_id: what the machine calls its present start; empty if it does not say.
    copies: how often all of it was copied, after which its directories are other ones. file_numbers: for new files.
    Brokers write them down, so a world whose histories are to repeat counts for itself, from a lower number.
    before: hears of a call before it is done, and may raise in its place. It is told the kind: "open", "read", "write",
    "name" for what changes a directory, or "open directory" for its sync.
    """

    file_numbers = count(10**11)

    def __init__(self, capacity: int | None = None, now_ms: Callable[[], int] = lambda: START_MS) -> None:
        self.capacity = capacity
        self.now_ms = now_ms
        self.truncate_fails = self.fsync_fails = False
        self.renames_left: int | None = None
        self.before: Callable[[str], None] = lambda kind: None
        self.fsyncs = 0
        self.boot_id = ""
        self.copies = 0
        self.open_files = 0
        self.locks: set[str] = set()
        self._names = Names()
        self._synced = Names()
        # Changes of names since the last sync.
        self._changes: list[tuple[Callable[..., None], tuple[object, ...]]] = []

    # what a test looks at

    @property
    def names(self) -> dict[str, Inode]:
        """All files by their paths."""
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
        """The bytes of all files by their paths."""
        return {path: bytes(inode.data) for path, inode in self.names.items()}

    @classmethod
    def holding(cls, contents: Mapping[str, bytes]) -> MemoryDisk:
        """A disk with these files, synced."""
        disk = cls()
        for path, data in contents.items():
            disk.mkdir(split(path)[0])
            disk.atomic_write(path, data)
        disk.fsyncs = 0
        return disk

    def is_synced(self, path: str) -> bool:
        """Whether a crash leaves the file's bytes, but for what was cut off at its end. One that has just got the name of
        another may be found by its former one. Raises: OSError.
        """
        inode = self.inode(path)
        parent, name = split(path)
        named = self._synced.entries.get(parent, {})
        return (name in named or inode in named.values()) and all(
            position >= len(inode.data) for position, _, _ in inode.unsynced
        )

    def room(self, wanted: int) -> int:
        """How many of `wanted` more bytes fit."""
        if self.capacity is None:
            return wanted
        return max(min(wanted, self.capacity - self.used_bytes), 0)

    def after_crash(self, dice: random.Random | None = None) -> MemoryDisk:
        """The disk that the machine finds after it stopped now; without dice only what was synced is on it."""
        names = copy(self._synced)
        kept = dice.randint(0, len(self._changes)) if dice is not None else 0
        for change, arguments in self._changes[:kept]:
            change(names, *arguments)
        return self._with(names, lambda inode: inode.after_crash(dice))

    def after_kill(self) -> MemoryDisk:
        """The disk that the next process finds after this one was killed: everything is there, and no lock is held. A crash
        may still take what was not synced before.
        """
        found = self._empty()
        found._names, found._synced, found._changes = deepcopy((self._names, self._synced, self._changes))
        return found

    def _empty(self) -> MemoryDisk:
        found = type(self)(self.capacity, self.now_ms)
        found.copies, found.file_numbers, found.before = self.copies, self.file_numbers, self.before
        return found

    def _with(self, names: Names, keep: Callable[[Inode], Inode]) -> MemoryDisk:
        found = self._empty()
        for entries in names.entries.values():
            for name, inode in entries.items():
                entries[name] = None if inode is None else keep(inode)
        found._names, found._synced = names, copy(names)
        return found

    # the interface

    def _change(self, change: Callable[..., None], *arguments: object) -> None:
        self.before("name")
        change(self._names, *arguments)
        self._changes.append((change, arguments))

    def inode(self, path: str) -> Inode:
        """Raises: OSError."""
        parent, name = split(path)
        inode = self._names.entries.get(parent, {}).get(name)
        if inode is None:
            raise failure(errno.EISDIR if path in self._names.entries else errno.ENOENT, path)
        return inode

    def open(self, path: str, *, create: bool = False, write: bool = True) -> MemoryFile:
        self.before("open")
        parent, name = split(path)
        if create and name not in self._names.entries.get(parent, {name: None}):
            if self.room(1) < 1:
                raise failure(errno.ENOSPC, path)
            self._change(Names.link, path, Inode(b"", self.now_ms(), next(self.file_numbers)))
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
        total = NO_BOUND if self.capacity is None else self.capacity
        return total, min(total, self.room(total))

    def modified_ms(self, path: str) -> int:
        return self.inode(path).modified_ms

    def identity(self, path: str) -> str:
        if not self.exists(path):
            raise failure(errno.ENOENT, path)
        if path in self._names.entries:
            return readable(path) + "'" * self.copies
        # Of one length, or a torn write would tell how many files this process has made before.
        return f"{self.inode(path).number:012d}"

    def set_modified_ms(self, path: str, modified_ms: int) -> None:
        self.inode(path).modified_ms = modified_ms

    def exists(self, path: str) -> bool:
        parent, name = split(path)
        return path in self._names.entries or name in self._names.entries.get(parent, {})

    def mkdir(self, path: str) -> bool:
        path = path.rstrip("/") or "/"
        if path in self._names.entries:
            return False
        if self.exists(path):
            raise failure(errno.EEXIST, path)
        self.mkdir(split(path)[0])
        self._change(Names.link, path, None)
        return True

    def rename(self, old: str, new: str) -> None:
        if not self.exists(old) or split(new)[0] not in self._names.entries:
            raise failure(errno.ENOENT, old)
        if self._names.entries.get(new):
            raise failure(errno.ENOTEMPTY, new)
        if self.renames_left is not None:
            if self.renames_left == 0:
                raise failure(errno.ENOSPC, new)
            self.renames_left -= 1
        if old != new:
            self._change(Names.move, old, new)

    def unlink(self, path: str) -> None:
        if path in self._names.entries:
            raise failure(errno.EISDIR, path)
        if self.exists(path):
            self._change(Names.unlink, path)

    def rmdir(self, path: str) -> None:
        if self._names.entries.get(path):
            raise failure(errno.ENOTEMPTY, path)
        if self.exists(path):
            self._change(Names.unlink, path)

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
        replace_whole(self, path, data, durable)

    def lock(self, path: str) -> MemoryLock | None:
        if path in self.locks:
            return None
        self.open(path, create=True).close()
        self.locks.add(path)
        return MemoryLock(self, path)


class MemoryFile:
    """An open file of a MemoryDisk."""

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
        inode, data = self._inode, b"".join(buffers)
        assert len(data) == size, "the size that was given is that of the buffers"
        longer = max(position + size - len(inode.data), 0)
        missing = longer - self._disk.room(longer)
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

    def make_room(self, size: int) -> None:
        """There is no length to be written."""

    def reserve(self, size: int) -> None:
        """Room is counted when it is used."""

    def fsync(self) -> None:
        inode = self._inode
        self._disk.fsyncs += 1
        if self._disk.fsync_fails:
            raise failure(errno.EIO)
        inode.fsync()

    def size(self) -> int:
        return len(self._inode.data)

    def fileno(self) -> int:
        return -1

    def close(self) -> None:
        if self._open is not None:
            self._open = None
            self._disk.open_files -= 1


class MemoryLock:
    """Held until `release`."""

    def __init__(self, disk: MemoryDisk, path: str) -> None:
        self._disk = disk
        self._path = path

    def release(self) -> None:
        self._disk.locks.discard(self._path)
