"""The durable state of one ensemble server: the znodes, as a standalone server stores them, and its epochs.

    version-2/acceptedEpoch   The server follows no leader of an earlier epoch.
    version-2/currentEpoch    The log holds the history of this epoch's leader, and what followed it.
    version-2/memberSince     The server has been a full member since this epoch (quorum.py).
    version-2/membership      The configuration in which it became a member, as text that the caller defines.
    version-2/directoryId     The ID of this directory, which a copy does not keep (directory_id.py).
    version-2/committedZxid   The log was committed at least up to here. The file lags, and is not flushed.
    version-2/cut.snapshot.*  The quarantine: a tree with committed transactions that a leader did not have.

The first two files are ZooKeeper's. The tree always reflects the whole log, including uncommitted transactions, and
responses to clients wait for the commit (`Database.committed_zxid`). So a new leader's history is simply its tree, and a
follower discards uncommitted transactions by truncating the log and reopening the database.

Methods that touch files block, and must run in a worker thread. Nothing else may use the database while one of them reopens
it. If such a method fails, the files may differ from the tree in memory, and `is_closed` stays true until `reopen` succeeds.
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
from zk.ensemble.change_rules import is_full_member
from zk.ensemble.digest import DigestedNodes
from zk.ensemble.directory_id import DirectoryId
from zk.ensemble.packets import ProtocolError
from zk.errors import CorruptStore
from zk.files import FileLock, Files
from zk.jute import LONG, pack_string
from zk.storage import DATA_NAME, MEMBER_NAME, MEMBERSHIP_NAME, files_by_zxid
from zk.transactions import Txn, encode

# The transactions that stay in memory for reconnecting followers. A follower that lags further gets a snapshot.
CACHED_TXNS = 1_000
CACHED_BYTES = 16 * 1024 * 1024
PROBE_BYTES = 64 * 1024  # A disk counts as writable again when it accepts a file of this size.
ACCEPTED_EPOCH_FILE = "acceptedEpoch"
CURRENT_EPOCH_FILE = "currentEpoch"
COMMITTED_FILE = "committedZxid"
QUARANTINE_PREFIX = "cut.snapshot."

_END_OF_SNAPSHOT = pack_string("/")


class OpenDatabase(Protocol):
    """`Database.open`, bound to this server's directory."""

    def __call__(
        self, *, is_member: bool, on_replay: Callable[[Txn], None], lock: FileLock | None
    ) -> Database: ...


class Replica:
    """One server's database, epochs and most recent transactions. It implements `leader.History`.

    Args:
        membership: A description of this server and its voter set. The server is provisional until it has become a member
            with exactly this description. None turns provisional servers off, as ensembles with Apache ZooKeeper require.
        earlier_membership: The same description as earlier releases wrote it, if it differs.
        directory_id: The ID of the directory, if the server has one. A server whose directory is a copy is provisional.

    Attributes:
        stored_membership: The description with which the directory last became a member, if it has one.
        is_copy: The directory was restored from a backup or copied since the server last ran.
        committed_zxid: The last transaction that this server knows to be committed, or 0.
        has_foreign_history: Its zxids may stand for other committed transactions than the leader's do.
        has_lost_commits: A leader lacked transactions that this server knew to be committed. The owner may reset it.
        needs_snapshot: Only a snapshot can bring this server in line with its leader.

    Raises:
        StoreOpenError, OSError: See `Database.open`.
    """

    def __init__(
        self,
        files: Files,
        open_database: OpenDatabase,
        snapshot_every: int = SNAPSHOT_EVERY,
        *,
        membership: str | None = None,
        earlier_membership: str | None = None,
        directory_id: DirectoryId | None = None,
    ) -> None:
        self._files = files
        self._snapshot_every = snapshot_every
        self._open_database = open_database
        self._membership = membership
        self._directory_id = directory_id
        self.zxids: list[int] = []
        self._cached: list[bytes] = []  # The encoded transactions of zxids[1:].
        self._cached_bytes = 0
        self._nodes: DigestedNodes
        self.database = self._open(None)
        self.is_closed = False
        self._lock: FileLock | None = None  # The directory's lock, while the database is closed.
        self.accepted_epoch = self.current_epoch = self.database.tree.zxid >> 32
        with suppress(FileNotFoundError):
            self.current_epoch = self._read_epoch(CURRENT_EPOCH_FILE)
        self.has_foreign_history = membership is not None and self.last_zxid > 0  # It ran standalone,
        with suppress(FileNotFoundError):
            self.accepted_epoch = self._read_epoch(ACCEPTED_EPOCH_FILE)
            self.has_foreign_history = False  # unless it has been in an ensemble.
        self.committed_zxid = self._recorded_commit = self._read_commit()
        self.needs_snapshot = self.has_lost_commits = False
        self.stored_membership: str | None = None
        with suppress(FileNotFoundError):
            self.stored_membership = files.read(self._path(MEMBERSHIP_NAME)).decode(errors="replace")
        self.is_copy = directory_id is not None and directory_id.is_copy
        self._is_outdated = self.is_copy
        # Earlier releases recorded the membership in another form, or not at all.
        is_earlier_form = self.stored_membership in (None, earlier_membership)
        self._update_provisional(membership if is_earlier_form else self.stored_membership)

    @property
    def admitted_membership(self) -> str | None:
        """The description with which this server last became a member, unless it has lost more than a torn write since."""
        return None if self._is_outdated else self.stored_membership

    def switch_membership(self, membership: str) -> None:
        """Take part in another voter set from now on. No term may be running."""
        self._membership = membership
        self._update_provisional(self.stored_membership)

    def _update_provisional(self, member_of: str | None) -> None:
        is_intact = self.database.storage.is_member and not self._is_outdated
        is_member = is_intact and is_full_member(member_of, self._membership)
        self.is_provisional = self._membership is not None and not is_member

    @property
    def directory_id(self) -> str | None:
        return None if self._directory_id is None else self._directory_id.value

    @property
    def _directory(self) -> str:
        return f"{self.database.storage.directory}/{DATA_NAME}"

    def _path(self, name: str) -> str:
        return f"{self._directory}/{name}"

    def _open(self, lock: FileLock | None) -> Database:
        latest: deque[Txn] = deque(maxlen=CACHED_TXNS)
        database = self._open_database(is_member=True, on_replay=latest.append, lock=lock)
        database.snapshot_every = self._snapshot_every
        database.tree.nodes = self._nodes = DigestedNodes(database.tree.nodes)
        first = database.recovery.snapshot_zxid
        if database.recovery.replayed > len(latest):
            first = latest.popleft().zxid
        self.zxids = [first, *(txn.zxid for txn in latest)]
        self._cached = [encode(txn) for txn in latest]
        self._cached_bytes = sum(map(len, self._cached))
        return database

    # -- the most recent transactions

    @property
    def last_zxid(self) -> int:
        return self.database.tree.zxid

    @property
    def checksum(self) -> int:
        return self._nodes.digest

    def cache(self, zxid: int, raw: bytes) -> None:
        """Keep a transaction that was appended to the log in memory, for followers that may need it."""
        self.zxids.append(zxid)
        self._cached.append(raw)
        self._cached_bytes += len(raw)
        if len(self._cached) > 2 * CACHED_TXNS or self._cached_bytes > 2 * CACHED_BYTES:
            self._trim_cache()

    def _trim_cache(self) -> None:
        committed = bisect_right(self.zxids, self.database.committed_zxid) - 1  # The leader needs the others.
        count = 0
        while count < committed and (
            len(self._cached) - count > CACHED_TXNS or self._cached_bytes > CACHED_BYTES
        ):
            self._cached_bytes -= len(self._cached[count])
            count += 1
        del self.zxids[:count], self._cached[:count]

    def proposals(self, first: int) -> Iterable[bytes]:
        return self._cached[first - 1 :]

    def capture_snapshot(self) -> Callable[[], bytes]:
        return partial(_snapshot_body, self.database.capture_snapshot())

    # -- epochs and membership

    def _read_epoch(self, name: str) -> int:
        path = self._path(name)
        text = self._files.read(path).strip()
        if not text.isdigit():
            raise CorruptStore(
                f"{path} does not contain a number; restore it from a backup, or empty the directory"
            )
        return int(text)

    def _write_temporary(self, name: str, content: bytes) -> None:
        """Write and flush a file, or remove it again so that it takes no space."""
        file = self._files.open(self._path(name), create=True)
        try:
            try:
                file.truncate(0)
                file.pwritev([content], len(content), 0)
                file.fsync()
            finally:
                file.close()
        except OSError:
            self._files.unlink(self._path(name))
            raise

    def _replace(self, name: str, content: bytes, temporary: str | None = None) -> None:
        """Replace a file atomically and durably."""
        temporary = temporary or f".{name}"
        self._write_temporary(temporary, content)
        self._files.rename(self._path(temporary), self._path(name))
        self._files.sync_directory(self._directory)

    def _write_epoch(self, name: str, epoch: int) -> None:
        """Record an epoch. This may use the disk reserve, so that an ensemble whose disks are all full can still elect."""
        content = b"%d" % epoch
        self.database.storage.write_with_reserve(len(content), self._replace, name, content)

    def accept_epoch(self, epoch: int) -> None:
        self._write_epoch(ACCEPTED_EPOCH_FILE, epoch)
        self.accepted_epoch = epoch

    def adopt_epoch(self, epoch: int) -> None:
        """Record the current epoch. The caller must have flushed the log."""
        self._record_directory_id()
        self._write_epoch(CURRENT_EPOCH_FILE, epoch)
        self.current_epoch = epoch
        self.needs_snapshot = False
        self.has_foreign_history = False
        # Earlier releases did not record the membership.
        if not self.is_provisional and self._membership != self.stored_membership:
            with suppress(OSError):
                self._record_membership()

    def mark_outdated(self) -> None:
        """Become provisional under a new directory ID. The disk records this before it takes anything from a leader."""
        self.is_provisional = True
        self._is_outdated = True
        if self._directory_id is not None:
            self._directory_id.replace()

    def _record_directory_id(self) -> None:
        """Write the directory ID once per run. A full disk postpones it, but an outdated directory stays recognizable."""
        directory_id = self._directory_id
        if directory_id is not None and not directory_id.is_recorded:
            if directory_id.is_replaced:
                self.database.storage.forget_membership()
                self.stored_membership = None
            with suppress(OSError):
                directory_id.record()

    def become_member(self, epoch: int) -> None:
        if self._directory_id is not None and not self._directory_id.is_recorded:
            self._directory_id.record()
        self._record_membership()
        self._replace(MEMBER_NAME, b"%d" % epoch)
        self.is_provisional = False
        self.database.storage.is_member = True

    def _record_membership(self) -> None:
        if self._membership is not None:
            self._replace(MEMBERSHIP_NAME, self._membership.encode())
            self.stored_membership = self._membership
            self._is_outdated = False

    def check_writable(self) -> None:
        """Raise OSError unless the disk accepts writes again. Reopen the database if a failure has left it closed."""
        if self.is_closed:
            self.reopen()
        self._write_temporary(".probe", bytes(PROBE_BYTES))
        self._files.unlink(self._path(".probe"))
        self.database.storage.refill_reserve()

    # -- committed transactions, which only a restored or misconfigured quorum can lack

    def commit(self, zxid: int) -> None:
        self.database.commit(zxid)
        last = self.zxids[max(bisect_right(self.zxids, zxid) - 1, 0)]
        if last <= zxid and last & 0xFFFFFFFF:  # The start of an epoch is no transaction.
            self.committed_zxid = last

    @property
    def has_unrecorded_commit(self) -> bool:
        return self.committed_zxid != self._recorded_commit

    def _read_commit(self) -> int:
        with suppress(OSError, ValueError):
            return min(int(self._files.read(self._path(COMMITTED_FILE)), 16), self.last_zxid)
        return 0

    def record_commit(self) -> None:
        """Write `committed_zxid` for the next run, if the disk accepts it."""
        zxid = self.committed_zxid
        with suppress(OSError):
            file = self._files.open(self._path(COMMITTED_FILE), create=True)
            try:
                file.pwritev([b"%016x" % zxid], 16, 0)
            finally:
                file.close()
            self._recorded_commit = zxid

    def compare_with_snapshot(self, zxid: int, body: bytes) -> None:
        """Clear `has_foreign_history` if the leader has the same tree, as when both began with one copy. Raise JuteError."""
        leader_checksum = DigestedNodes(snapshots.decode(zxid, _snapshot_file(body)).nodes).digest
        if leader_checksum == self.checksum:
            self.has_foreign_history = False

    def quarantine(self) -> str:
        """Save the tree durably before committed transactions are removed from it, and return the file's path."""
        name = f"{QUARANTINE_PREFIX}{self.last_zxid:x}"
        self._replace(name, snapshots.encode(self.database.capture_snapshot()), ".snapshot")
        self._remove([COMMITTED_FILE])
        self.committed_zxid = self._recorded_commit = 0
        self.has_foreign_history = False
        return self._path(name)

    # -- replacing the local history with the leader's

    def truncate(self, zxid: int) -> None:
        """Remove the transactions after `zxid`. A power cut at any point leaves a prefix of the old history.

        Raises:
            ProtocolError: A local snapshot already contains some of them. The data then stays until the leader's snapshot
                replaces it, because a quorum may depend on the earlier transactions.
            StoreOpenError, OSError: See `Database.open`.
        """
        if zxid < self.zxids[0]:
            self.needs_snapshot = True
            raise ProtocolError(
                f"this server cannot truncate its snapshot to zxid 0x{zxid:x}, and will request another"
            )
        self._close()
        snapshot_files, log_files = self._list_files()
        self._remove(name for first, name in (*snapshot_files, *log_files) if first > zxid)
        last_log = next((name for first, name in log_files if first <= zxid), None)
        if last_log is not None:
            self._truncate_log_file(self._path(last_log), zxid)
        self.reopen()

    def install_snapshot(self, zxid: int, body: bytes) -> None:
        """Replace all data with a snapshot that the leader sent.

        Raises:
            JuteError: The snapshot is malformed, and nothing has changed.
            StoreOpenError, OSError: See `Database.open`.
        """
        content = _snapshot_file(body)
        snapshots.decode(zxid, content)
        name = f"snapshot.{zxid:x}"
        self._record_directory_id()
        self._close()
        self._replace(name, content, ".snapshot")
        snapshot_files, log_files = self._list_files()
        self._remove(other for _, other in (*log_files, *snapshot_files) if other != name)
        self.reopen()

    def _list_files(self) -> tuple[list[tuple[int, str]], list[tuple[int, str]]]:
        """Return (zxid, name) of the snapshots and of the log files, newest first."""
        names = [name for name, _ in self._files.listdir(self._directory)]
        return files_by_zxid(names, "snapshot.")[::-1], files_by_zxid(names, "log.")[::-1]

    def _remove(self, names: Iterable[str]) -> None:
        """Remove files durably, one by one. A power cut could otherwise keep a later step and undo this one."""
        for name in names:
            self._files.unlink(self._path(name))
            self._files.sync_directory(self._directory)

    def _truncate_log_file(self, path: str, zxid: int) -> None:
        records, end = txnlog.scan(path, self._files.read(path))
        ends = [end_of_txn + 1 for found, _, end_of_txn in records if found <= zxid]
        file = self._files.open(path)
        try:
            file.truncate(ends[-1] if ends else min(end, len(txnlog.HEADER)))
            file.fsync()
        finally:
            file.close()

    def _close(self) -> None:
        self._lock = self.database.storage.close_keeping_lock()
        self.is_closed = True

    def reopen(self) -> None:
        """Make the directory's entries durable, and load the files as at startup."""
        self._files.sync_directory(self._directory)
        lock, self._lock = self._lock, None  # `Database.open` releases the lock if it fails.
        self.database = self._open(lock)
        self.is_closed = False


def _snapshot_file(body: bytes) -> bytes:
    content = snapshots.HEADER + body
    return content + LONG.pack(adler32(content)) + _END_OF_SNAPSHOT


def _snapshot_body(snapshot: snapshots.Snapshot) -> bytes:
    """Encode a snapshot as followers receive it: without the header and the checksum of its file."""
    return snapshots.encode(snapshot)[len(snapshots.HEADER) : -LONG.size - len(_END_OF_SNAPSHOT)]
