"""A copy of the topic and config metadata in each log directory, for metadata recovery. Kafka has no counterpart.

The logs survive a loss of the metadata store, but contain neither their topics' configs nor the replica assignments.
Nor do they show whether the store is current or was restored from a backup. The file pykbroker.znodes supplies both, as
of the last clean shutdown or a few seconds ago (up to a minute in a cluster):

    1 <kind> <number> <losses> <crc>    a `ChangeCount`, which only increases and which the store has too
    <number of lines that follow>
    <path> <data>                       one line per topic or config znode; partition states are not included
    zookeeper.connect <value>           the store's address; absent for a broker's embedded store
    version <losses> <epoch> <zxid>     a `CopyVersion`; earlier versions did not write it

The CRC-32 covers everything after the first line. Earlier versions wrote no CRC and did not sync the file, so a power
failure may have torn theirs. Startup reads only the first line, unless the store turns out to be outdated
(server/znode_recovery/restore_from_logs.py).
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import NamedTuple
from zlib import crc32

from pykbroker.base.machine.files import Files

FILE_NAME = "pykbroker.znodes"
VERSION = "1"
TRANSACTIONS = "transactions"  # the kind of count for an embedded store
MAX_FIRST_LINE_BYTES = 64  # the first line fits into this many bytes
CONNECT = "zookeeper.connect"
COPY_VERSION = "version"


class ChangeCount(NamedTuple):
    """A counter that orders the states of the metadata.

    Attributes:
        kind: What `number` counts. Only counts of the same kind are comparable.
        losses: How often the metadata was lost or outdated before. Each replacement restarts at a smaller `number`.
    """

    number: int = 0
    kind: str = ""
    losses: int = 0

    @property
    def sort_key(self) -> tuple[int, int]:
        """The sort key: the later of two counts has the larger one."""
        return self.losses, self.number


class CopyVersion(NamedTuple):
    """When a copy's content was current. Unlike a `ChangeCount`, it orders the copies of different brokers.

    The zxid restarts when the metadata is lost or moved to another store, and the first two fields then increase.
    """

    losses: int
    controller_epoch: int
    zxid: int


class MetadataCopy(NamedTuple):
    """The content of the file: data by znode path, and `zookeeper.connect` (empty for an embedded store or an old file)."""

    count: ChangeCount = ChangeCount()  # type: ignore[assignment]  # hides tuple.count
    znodes: Mapping[str, bytes] = {}
    servers: str = ""
    version: CopyVersion | None = None


def write(files: Files, directories: Iterable[str], copy: MetadataCopy) -> int:
    """Durably write the copy to each directory, and return its size in bytes."""
    number, kind, losses = copy.count
    entries = dict(copy.znodes)
    if copy.servers:
        entries[CONNECT] = copy.servers.encode()
    if copy.version is not None:
        entries[COPY_VERSION] = b"%d %d %d" % copy.version
    lines = [f"{path} ".encode() + data for path, data in entries.items() if b"\n" not in data]
    rest = b"\n".join((b"%d" % len(lines), *lines, b""))
    data = f"{VERSION} {kind} {number} {losses} {crc32(rest)}\n".encode() + rest
    for directory in directories:
        files.private().atomic_write(f"{directory}/{FILE_NAME}", data)
    return len(data)


def read_count(files: Files, directories: Iterable[str]) -> ChangeCount:
    """Return the latest count in any of the directories. Its number is 0 if none has one."""
    counts = (_first_line(files, f"{directory}/{FILE_NAME}") for directory in directories)
    return max(counts, key=lambda each: each.sort_key, default=ChangeCount())


def _first_line(files: Files, path: str) -> ChangeCount:
    try:
        file = files.open(path, write=False)
        try:
            return _count_of(file.pread(MAX_FIRST_LINE_BYTES, 0).partition(b"\n")[0])
        finally:
            file.close()
    except OSError:
        return ChangeCount()


def _count_of(line: bytes) -> ChangeCount:
    """Parse the first line. Earlier versions wrote no `losses`."""
    words = line[:MAX_FIRST_LINE_BYTES].decode("ascii", "replace").split()
    padded = words + [""] * 4
    version, kind, number, losses = padded[:4]
    if version != VERSION or not number.isdecimal():
        return ChangeCount()
    return ChangeCount(int(number), kind, int(losses) if losses.isdecimal() else 0)


def read(files: Files, directories: Iterable[str]) -> MetadataCopy:
    """Return the latest intact copy, or an empty one if there is none."""
    copies = (_read(files, f"{directory}/{FILE_NAME}") for directory in directories)
    return max(copies, key=lambda each: each.count.sort_key, default=MetadataCopy())


def _read(files: Files, path: str) -> MetadataCopy:
    try:
        first, _, rest = files.read(path).partition(b"\n")
    except OSError:
        return MetadataCopy()
    checksums = first.split()[4:]  # earlier versions wrote no CRC
    count, *lines = rest.split(b"\n")
    if checksums:
        is_intact = checksums == [b"%d" % crc32(rest)]
    else:
        # The last item of `lines` is the empty one after the final newline.
        is_intact = count.isdigit() and len(lines) == int(count) + 1
    if not is_intact:
        return MetadataCopy()
    pairs = (line.partition(b" ") for line in lines[:-1])
    entries = {path.decode(errors="replace"): data for path, _, data in pairs}
    servers = entries.pop(CONNECT, b"").decode(errors="replace")
    numbers = entries.pop(COPY_VERSION, b"").split()
    has_version = len(numbers) == 3 and all(number.isdigit() for number in numbers)
    version = CopyVersion(*map(int, numbers)) if has_version else None
    return MetadataCopy(_count_of(first), entries, servers, version)
