"""What one member of an ensemble has on its disk: the znodes, as a server alone has them, and what it has promised.

    version-2/acceptedEpoch   no leader of an earlier epoch will be followed
    version-2/currentEpoch    the log is the history of this epoch's leader, and what followed from it
    version-2/memberSince     from this epoch on it was no newcomer (zk/ensemble/quorum.py)

The names are ZooKeeper's, but for the last one, which is there only where newcomers are told apart. The tree is always what
the log says, also of what is not yet committed; what clients may hear of waits for the majority (`Database.settled_zxid`).
So a new leader's history is its tree, and giving up what nobody was told of means to cut the log and to open it again.

The functions here block, and are to run in a thread. While one that opens the database anew runs, nothing else may use it.
Where such a one fails, the files may differ from the tree in memory, and `is_closed` says so until `reopen` has gone well.
"""

from __future__ import annotations

from bisect import bisect_right
from collections import deque
from collections.abc import Callable, Iterable
from contextlib import suppress
from functools import partial
from typing import Protocol
from zlib import adler32

from zk import snapshot as snapshots
from zk import txnlog
from zk.database import SNAPSHOT_EVERY, Database
from zk.ensemble.packets import ProtocolError
from zk.errors import CorruptStore
from zk.files import FileLock, Files
from zk.jute import LONG, pack_string
from zk.storage import DATA_NAME, MEMBER_NAME, numbered
from zk.transactions import Txn, encode

KEPT = 1_000  # transactions in memory, for followers that come back; with an older log they get a snapshot
KEPT_BYTES = 16 * 1024 * 1024
ACCEPTED, CURRENT, MEMBER = "acceptedEpoch", "currentEpoch", MEMBER_NAME


class OpenDatabase(Protocol):
    """`Database.open` for the directory of this member."""

    def __call__(
        self, *, is_member: bool, replayed: Callable[[Txn], None], lock: FileLock | None
    ) -> Database: ...


class Replica:
    """One member's database, epochs and latest transactions. It is a `History` (leading.py). is_new: it is a newcomer."""

    def __init__(
        self,
        files: Files,
        open_database: OpenDatabase,
        snapshot_every: int = SNAPSHOT_EVERY,
        *,
        knows_newcomers: bool = False,
    ) -> None:
        """knows_newcomers: so do all members; else there are none. Raises: as `Database.open`."""
        self._files = files
        self._snapshot_every = snapshot_every
        self._open_database = open_database
        self.zxids: list[int] = []
        self._raw: list[bytes] = []  # of zxids[1:]
        self._raw_bytes = 0
        self.database = self._open(None)
        self.is_closed = False
        self._lock: FileLock | None = None  # of the directory, while it is closed
        self.accepted_epoch = self.current_epoch = self.database.tree.zxid >> 32
        with suppress(FileNotFoundError):
            self.current_epoch = self._read(CURRENT)
        with suppress(FileNotFoundError):
            self.accepted_epoch = self._read(ACCEPTED)
        self.needs_snapshot = False  # to give up what a leader wants to be given up
        self.is_new = knows_newcomers and not self.database.storage.is_member

    @property
    def _data(self) -> str:
        return f"{self.database.storage.directory}/{DATA_NAME}"

    def _open(self, lock: FileLock | None) -> Database:
        latest: deque[Txn] = deque(maxlen=KEPT)
        database = self._open_database(is_member=True, replayed=latest.append, lock=lock)
        database.snapshot_every = self._snapshot_every
        replayed = database.recovery.replayed
        first = database.recovery.snapshot_zxid
        if replayed > len(latest):
            first = latest.popleft().zxid
        self.zxids, self._raw, self._raw_bytes = [first], [], 0
        for txn in latest:
            self.note(txn.zxid, encode(txn))
        return database

    # -- the latest transactions

    @property
    def last_zxid(self) -> int:
        return self.database.tree.zxid

    def note(self, zxid: int, raw: bytes) -> None:
        """A transaction is in the log."""
        self.zxids.append(zxid)
        self._raw.append(raw)
        self._raw_bytes += len(raw)
        if len(self._raw) > 2 * KEPT or self._raw_bytes > 2 * KEPT_BYTES:
            self._trim()

    def _trim(self) -> None:
        most = bisect_right(self.zxids, self.database.settled_zxid) - 1  # others are still to be committed
        count = 0
        while count < most and (len(self._raw) - count > KEPT or self._raw_bytes > KEPT_BYTES):
            self._raw_bytes -= len(self._raw[count])
            count += 1
        del self.zxids[:count], self._raw[:count]

    def proposals(self, first: int) -> Iterable[bytes]:
        return self._raw[first - 1 :]

    def picture(self) -> Callable[[], bytes]:
        return partial(_inside, self.database.picture())

    # -- promises

    def _read(self, name: str) -> int:
        path = f"{self._data}/{name}"
        text = self._files.read(path).strip()
        if not text.isdigit():
            raise CorruptStore(f"{path} holds no number: restore it from a backup, or empty the directory")
        return int(text)

    def _write(self, name: str, epoch: int) -> None:
        """Durable when it returns. Raises: OSError."""
        raw = str(epoch).encode()
        file = self._files.open(f"{self._data}/.{name}", create=True)
        try:
            file.truncate(0)
            file.pwritev([raw], len(raw), 0)
            file.fsync()
        finally:
            file.close()
        self._files.rename(f"{self._data}/.{name}", f"{self._data}/{name}")
        self._files.sync_directory(self._data)

    def promise(self, epoch: int) -> None:
        self._write(ACCEPTED, epoch)
        self.accepted_epoch = epoch

    def adopt(self, epoch: int) -> None:
        """What is logged has to be durable before."""
        self._write(CURRENT, epoch)
        self.current_epoch, self.needs_snapshot = epoch, False

    def admit(self, epoch: int) -> None:
        self._write(MEMBER, epoch)
        self.is_new = False

    # -- the leader's history instead of ours

    def truncate(self, zxid: int) -> None:
        """Forgets what is later than `zxid`. Raises: as `Database.open`, and ProtocolError if only a snapshot is there that
        has some of it already. All stays then until a leader's snapshot takes its place: others may count on the rest.
        """
        if zxid < self.zxids[0]:
            self.needs_snapshot = True
            raise ProtocolError(
                f"a snapshot has more than 0x{zxid:x}, and only another one can take its place"
            )
        data, files = self._data, self._files
        self._close()
        names = [name for name, _ in files.listdir(data)]
        for found, name in reversed(numbered(names, "snapshot.")):
            if found > zxid:
                files.unlink(f"{data}/{name}")
        for first, name in reversed(numbered(names, "log.")):
            if first > zxid:
                files.unlink(f"{data}/{name}")
                continue
            self._cut(f"{data}/{name}", zxid)
            break
        self.reopen()

    def _close(self) -> None:
        self._lock, self.is_closed = self.database.storage.hand_over(), True

    def reopen(self) -> None:
        """Reads the files as a start does, once their names are durable. Raises: as `Database.open`."""
        self._files.sync_directory(self._data)
        lock, self._lock = self._lock, None  # an opening that fails gives it back
        self.database, self.is_closed = self._open(lock), False

    def _cut(self, path: str, zxid: int) -> None:
        records, end = txnlog.scan(path, self._files.read(path))
        ends = [end_of_txn + 1 for found, _, end_of_txn in records if found <= zxid]
        file = self._files.open(path)
        try:
            file.truncate(ends[-1] if ends else min(end, len(txnlog.HEADER)))
            file.fsync()
        finally:
            file.close()

    def restore(self, zxid: int, inside: bytes) -> None:
        """Becomes the snapshot that a leader sent, and forgets all there was. Raises: as `Database.open`."""
        data, files = self._data, self._files
        body = snapshots.HEADER + inside
        snapshots.decode(zxid, raw := body + LONG.pack(adler32(body)) + _END)
        name, temporary = f"snapshot.{zxid:x}", f"{data}/.snapshot"
        self._close()
        file = files.open(temporary, create=True)
        try:
            file.truncate(0)
            file.pwritev([raw], len(raw), 0)
            file.fsync()
        finally:
            file.close()
        files.rename(temporary, f"{data}/{name}")
        files.sync_directory(data)
        names = [name for name, _ in files.listdir(data)]
        for _, other in [*reversed(numbered(names, "log.")), *reversed(numbered(names, "snapshot."))]:
            if other != name:
                files.unlink(f"{data}/{other}")
        self.reopen()


_END = pack_string("/")


def _inside(snapshot: snapshots.Snapshot) -> bytes:
    """A snapshot's file without its header and seal, as it goes to followers."""
    return snapshots.encode(snapshot)[len(snapshots.HEADER) : -LONG.size - len(_END)]
