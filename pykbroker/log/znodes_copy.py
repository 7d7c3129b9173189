"""A copy of the znodes beside the logs: what a broker knew last of topics and settings.

The logs outlive a loss of the znodes, but say neither the settings of their topics nor who else has replicas; and from the
logs alone nobody can tell whether the znodes that are found are the latest ones, or were put back from a copy. So each log
directory has both in a file of ours, as they were at the last clean stop, or some seconds ago (in a cluster a minute):

    pykbroker.znodes    1 <kind> <number> <losses> <sum>    of a count that only rises, and that the znodes have, too
                        <number of lines that follow>
                        <path> <data>        of topics and settings; the states of partitions are not among them
        zookeeper.connect <value>           where the znodes were; there is none for a broker's own

The sum is the CRC-32 of what follows the first line. Former commits wrote none, and did not wait until the file was on the
disk, so that a power cut may have torn it. The file is read when the znodes turn out to be older
(server/znode_recovery/restore_from_logs.py), and else only its first line.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import NamedTuple
from zlib import crc32

from pykbroker.machine.files import Files

NAME = "pykbroker.znodes"
VERSION = "1"
TRANSACTIONS = "transactions"  # what is counted of a broker's own znodes
FIRST_LINE = 64  # bytes that it fits into
CONNECT = "zookeeper.connect"


class Count(NamedTuple):
    """kind: of what; only counts of one kind can be compared. losses: how often znodes were lost or older before: others
    took their place then, and began with a smaller number.
    """

    number: int = 0
    kind: str = ""
    losses: int = 0

    @property
    def order(self) -> tuple[int, int]:
        """By it, the later of two counts is the larger one."""
        return self.losses, self.number


class ZnodesCopy(NamedTuple):
    """znodes: data by path. servers: `zookeeper.connect`; empty for a broker's own znodes, and of former commits."""

    count: Count = Count()  # type: ignore[assignment]  # hides tuple.count
    znodes: Mapping[str, bytes] = {}
    servers: str = ""


def write(files: Files, directories: Iterable[str], copy: ZnodesCopy) -> int:
    """Returns its size in bytes. Raises: OSError."""
    number, kind, losses = copy.count
    noted = dict(copy.znodes)
    if copy.servers:
        noted[CONNECT] = copy.servers.encode()
    lines = [f"{path} ".encode() + data for path, data in noted.items() if b"\n" not in data]
    rest = b"\n".join((b"%d" % len(lines), *lines, b""))
    data = f"{VERSION} {kind} {number} {losses} {crc32(rest)}\n".encode() + rest
    for directory in directories:
        files.atomic_write(f"{directory}/{NAME}", data)
    return len(data)


def noted_count(files: Files, directories: Iterable[str]) -> Count:
    """The latest that any of these directories knows of; a number of 0: none does."""
    counts = (_first_line(files, f"{directory}/{NAME}") for directory in directories)
    return max(counts, key=lambda each: each.order, default=Count())


def _first_line(files: Files, path: str) -> Count:
    try:
        file = files.open(path, write=False)
        try:
            return _count_of(file.pread(FIRST_LINE, 0).partition(b"\n")[0])
        finally:
            file.close()
    except OSError:
        return Count()


def _count_of(line: bytes) -> Count:
    """losses is missing where former commits wrote it."""
    version, kind, number, losses, *_ = *line[:FIRST_LINE].decode("ascii", "replace").split(), "", "", "", ""
    if version != VERSION or not number.isdecimal():
        return Count()
    return Count(int(number), kind, int(losses) if losses.isdecimal() else 0)


def read(files: Files, directories: Iterable[str]) -> ZnodesCopy:
    """The latest copy that is whole; an empty one if there is none."""
    copies = (_read(files, f"{directory}/{NAME}") for directory in directories)
    return max(copies, key=lambda each: each.count.order, default=ZnodesCopy())


def _read(files: Files, path: str) -> ZnodesCopy:
    try:
        first, _, rest = files.read(path).partition(b"\n")
    except OSError:
        return ZnodesCopy()
    sums = first.split()[4:]  # former commits wrote none
    count, *lines = rest.split(b"\n")
    is_whole = sums == [b"%d" % crc32(rest)] if sums else count.isdigit() and len(lines) == int(count) + 1
    if not is_whole:
        return ZnodesCopy()
    pairs = (line.partition(b" ") for line in lines[:-1])
    noted = {path.decode(errors="replace"): data for path, _, data in pairs}
    servers = noted.pop(CONNECT, b"").decode(errors="replace")
    return ZnodesCopy(_count_of(first), noted, servers)
