"""The transaction log and the snapshots of a store, in ZooKeeper's formats and with its file names (FileTxnSnapLog).

    <directory>/.lock                      held while the store is open
    <directory>/.session-secret            the secret for the passwords of network sessions
    <directory>/.reserve                   space for writes on a full disk (zk/disk_reserve.py)
    <directory>/version-2/log.<zxid>       transactions from this hexadecimal zxid on (zk/txnlog.py, zk/log_directory.py)
    <directory>/version-2/snapshot.<zxid>  the state after this transaction (zk/snapshot.py)

`append` writes one record to the kernel, after which it survives a process crash. Surviving a power failure takes three more
steps: `unsynced` returns a job, the job runs in any thread while appends continue, and `synced` records the result. One job
covers everything appended before it runs (group commit).

Each snapshot starts a new log file. The store keeps the two latest snapshots and the log from the older one on, so a corrupt
latest snapshot loses nothing. A crash at any point leaves equivalent files: a snapshot exists only once it is renamed, and a
log file that a snapshot covers merely slows down startup.

Opening replays the log over the latest snapshot, and truncates a torn record at the end of the last file. A corrupt record
looks the same and hides the records after it, so the removed bytes are saved in cut.<name> and a warning is logged. A
server of an ensemble may have acknowledged them, so it becomes provisional, as after a disk replacement
(zk/ensemble/quorum.py). Damage that a crash cannot cause (zk/txnlog.py) and gaps between zxids are errors, because
continuing would lose acknowledged writes.

The previous process may have ended with a failed fsync, whose transactions are then readable but not on the disk. So opening
rewrites the log files that it replays (`File.rewrite`). Snapshots need no such step, because they get their name after their
fsync has succeeded.
"""

from __future__ import annotations

import logging
import os
from collections.abc import Callable
from contextlib import closing, suppress
from typing import NamedTuple, TypeVarTuple

from zk import snapshot as snapshots
from zk import txnlog
from zk.disk_reserve import OUT_OF_SPACE, DiskReserve
from zk.errors import CorruptStore, DirectoryInUse, ForeignDirectory
from zk.files import DATA_NAME as DATA_NAME
from zk.files import LOCK_NAME, OUT_OF_DESCRIPTORS, File, FileLock, Files
from zk.files import files_by_zxid as files_by_zxid
from zk.jute import JuteError
from zk.log_directory import check_log_directory, with_log_directory
from zk.snapshot import Snapshot
from zk.transactions import Txn, changes_of, decode, encode

logger = logging.getLogger(__name__)

MAX_TXN_BYTES = 0xFFFFF + 1024  # jute.maxbuffer plus its extrasize: the most that ZooKeeper can read.
SNAPSHOTS_KEPT = 2
# A log file is preallocated by up to this much, because an fsync that need not update the length is a fifth faster.
PREALLOCATION_BYTES = 64 * 1024
SECRET_NAME = ".session-secret"
SECRET_BYTES = 32
RESERVE_NAME = ".reserve"
RESERVE_STEP_BYTES = 32 * 1024
TEMPORARY_SNAPSHOT_NAME = ".snapshot"
MEMBER_NAME = "memberSince"  # Marks a full member of an ensemble (zk/ensemble/replica.py).
MEMBERSHIP_NAME = "membership"  # The voter set in which it became one.
_EXPECTED_NAMES = frozenset(
    (
        LOCK_NAME,
        SECRET_NAME,
        RESERVE_NAME,
        DATA_NAME,
        "myid",
        "initialize",
        "zookeeper_server.pid",
        "lost+found",
    )
)

Arguments = TypeVarTuple("Arguments")


class Recovery(NamedTuple):
    """What opening a store found.

    Attributes:
        snapshot_zxid: The snapshot that was loaded, or 0 if there was none.
        replayed: The number of transactions that were applied after it.
        truncated_bytes: The length of the truncated tail.
        bad_snapshots: The newer snapshots that could not be read, each with the reason.
    """

    snapshot_zxid: int
    replayed: int
    truncated_bytes: int
    bad_snapshots: tuple[str, ...]


class SyncJob:
    """An fsync of everything that is written when `run` starts, which may be more than when the job was created.

    Attributes:
        zxid: After `run`, the last transaction that is durable.
    """

    def __init__(self, storage: Storage, directories: list[str]) -> None:
        self.zxid = storage.last_zxid
        self._storage = storage
        self.directories = directories

    def run(self) -> None:
        """Flush the files. This blocks, and may run in any thread while appends continue.

        Raises:
            OSError: What is durable is now unknown, and the store must not be written again. The exception is a lack of file
                descriptors for a directory, which loses nothing (`Storage.postpone`).
        """
        storage = self._storage
        zxid = storage.last_zxid  # Read it first: later appends may go to a file that this job misses.
        # In this order, because the log may roll in between.
        log = storage._log
        retired = tuple(storage._retired)
        for file in (*(file for _, file in retired), log):
            if file is not None:
                file.fsync()
        for directory in (*self.directories, *storage._dirty_directories):
            storage._files.sync_directory(directory)
        self.zxid = zxid


class Storage:
    """The locked files of one store. Only the methods that say so may be called from other threads."""

    def __init__(self, files: Files, directory: str, log_directory: str | None, lock: FileLock) -> None:
        self._files = files
        self.directory = directory
        self.log_directory = log_directory or directory
        self._data = f"{directory}/{DATA_NAME}"
        self._logs = f"{self.log_directory}/{DATA_NAME}"
        self._lock = lock
        self._log: File | None = None  # If None, the next append creates a file.
        self._size = 0  # The end of the last complete record in the current file.
        self._has_torn_write = False  # Bytes of a failed write may follow `_size`.
        self._preallocated_end = 0  # The end of the preallocated zeros after `_size`, or 0 if there are none.
        # (last zxid, file) of rolled files that are not flushed yet.
        self._retired: list[tuple[int, File]] = []
        self._dirty_directories: list[str] = []
        self._dirty = False
        self._reserve: DiskReserve | None = None
        self._min_reserve_bytes = 0
        self._snapshot_bytes = 0  # The size of the latest snapshot, or an estimate until that is written.
        self._logged_bytes = 0  # The size of the transactions after it.
        self.last_zxid = 0
        self.last_txn = b""  # The last appended transaction, encoded.
        self.is_member = False  # The server is a full member of an ensemble, not a provisional one.
        # The znode changes since the last snapshot, which the next startup would have to replay.
        self.since_snapshot = 0

    # -- opening

    @classmethod
    def open(
        cls,
        files: Files,
        directory: str,
        restore: Callable[[Snapshot], None],
        apply: Callable[[Txn], object],
        lock: FileLock | None = None,
        log_directory: str | None = None,
        is_standalone: bool = False,
    ) -> tuple[Storage, Recovery]:
        """Open or create a store. Call `restore` with the latest snapshot, if any, and `apply` with each later transaction.

        Args:
            lock: The result of `close_keeping_lock`, when reopening.
            log_directory: ZooKeeper's dataLogDir; None keeps the log in `directory`.
            is_standalone: No leader can replace lost data, even if the directory has belonged to an ensemble.

        Raises:
            DirectoryInUse, ForeignDirectory, CorruptStore, OSError: The directory cannot be used.
        """
        changed_directories = [] if lock else _make_directory(files, directory, log_directory)
        view = with_log_directory(files, directory, log_directory)
        lock = lock or view.lock(f"{directory}/{LOCK_NAME}")
        if lock is None:
            raise DirectoryInUse(
                f"{directory} is in use by another process: stop it, or choose another directory"
            )
        try:
            check_log_directory(files, directory, log_directory)
            storage = cls(view, directory, log_directory, lock)
            if files.mkdir(storage._data):
                changed_directories = [*changed_directories, directory, storage._data]
            storage._dirty_directories = changed_directories
            return storage, storage._recover(restore, apply, is_standalone)
        except BaseException:
            lock.release()
            raise

    def _recover(
        self, restore: Callable[[Snapshot], None], apply: Callable[[Txn], object], is_standalone: bool
    ) -> Recovery:
        names = [name for name, _ in self._files.listdir(self._data)]
        self.is_member = MEMBER_NAME in names
        found = files_by_zxid(names, "snapshot.")
        logs = files_by_zxid(names, "log.")
        # A standalone server that has written a log starts with snapshot.0 or has taken several snapshots. A single later
        # one is a copy, and a follower may have received all its snapshots from leaders.
        if found and not logs and (len(found) > 1 or not found[0][0]) and "acceptedEpoch" not in names:
            logger.warning(
                "%s has no transaction log, so changes after %s are missing; if the server had a dataLogDir, set it",
                self._logs,
                found[-1][1],
            )
        snapshot, bad = self._load_snapshot(found, logs[0][0] if logs else None)
        if snapshot is not None:
            restore(snapshot)
            self.last_zxid = snapshot.zxid
            self._mark_directory_dirty()  # Its writer may have been killed right after renaming it.
        replayed, truncated_bytes = self._replay(logs, apply)
        if bad and self.last_zxid < found[-1][0]:
            has_peers = not is_standalone and (self.is_member or "acceptedEpoch" in names)
            if snapshot is None and not logs and not has_peers:
                raise self._corrupt(f"no snapshot can be read ({bad[0]}), and no log replaces it")
            self.forget_membership()
        return Recovery(snapshot.zxid if snapshot else 0, replayed, truncated_bytes, tuple(bad))

    def _load_snapshot(
        self, found: list[tuple[int, str]], logged_from: int | None
    ) -> tuple[Snapshot | None, list[str]]:
        """Return the latest readable snapshot, and the errors of the newer ones.

        An older snapshot can replace a newer one only if the log covers the difference. That is not so for a snapshot
        that came from a leader, which no log precedes.
        """
        bad: list[str] = []
        for zxid, name in reversed(found):
            try:
                content = self._files.read(f"{self._data}/{name}")
                snapshot = snapshots.decode(zxid, content)
                self._snapshot_bytes = len(content)
                return snapshot, bad
            except (JuteError, OSError) as error:
                is_logged = not zxid or (logged_from is not None and logged_from <= zxid)
                if isinstance(error, OSError) and (error.errno in OUT_OF_DESCRIPTORS or not is_logged):
                    raise  # The error may be transient.
                if not is_logged and logged_from is not None:
                    raise self._corrupt(
                        f"{name} cannot be read ({error}), and the log begins after it"
                    ) from None
                bad.append(f"{name}: {error}")
                logger.warning(
                    "Falling back to an older snapshot, because %s/%s cannot be read: %s",
                    self._data,
                    name,
                    error,
                )
        return None, bad

    def _replay(self, found: list[tuple[int, str]], apply: Callable[[Txn], object]) -> tuple[int, int]:
        """Apply the transactions after the snapshot. Return their number, and the number of bytes truncated."""
        covered = self.last_zxid
        first = max((index for index, (zxid, _) in enumerate(found) if zxid <= covered + 1), default=0)
        replayed = truncated_bytes = 0
        for begin_zxid, name in found[first:]:
            path = f"{self._logs}/{name}"
            with closing(self._files.open(path)) as file:
                file.rewrite(range(self._files.size(path)))
            raw = self._files.read(path)
            records, end = txnlog.scan(path, raw)
            replayed += self._apply_records(path, raw, records, apply)
            reached = records[-1][0] if records else begin_zxid - 1
            if reached >= covered and (torn := raw[end:].rstrip(b"\0")):
                self._save_truncated_tail(name, torn, end)
                self.mark_provisional()
            if name == found[-1][1] and end and covered < reached == self.last_zxid:
                truncated_bytes = len(raw) - end
                self._resume_file(path, end, truncated_bytes)
            elif reached > covered:  # Its writer may have been killed before flushing it.
                self._retired.append((reached, self._files.open(path)))
        return replayed, truncated_bytes

    def _apply_records(
        self, path: str, raw: bytes, records: list[tuple[int, int, int]], apply: Callable[[Txn], object]
    ) -> int:
        applied = 0
        for zxid, start, end in records:
            if zxid <= self.last_zxid:
                continue
            self._check_no_gap(zxid, path)
            try:
                txn = decode(raw[start:end])
            except JuteError as error:
                raise self._corrupt(
                    f"{path} has an unreadable transaction at byte {start}: {error}"
                ) from None
            apply(txn)
            self.last_zxid = zxid
            self.since_snapshot += changes_of(txn)
            self._logged_bytes += end - start
            applied += 1
        return applied

    def _check_no_gap(self, zxid: int, path: str) -> None:
        if zxid != self.last_zxid + 1 and not _starts_new_epoch(self.last_zxid, zxid):
            raise self._corrupt(
                f"transactions 0x{self.last_zxid + 1:x} to 0x{zxid - 1:x} are missing before {path}"
            )

    def _corrupt(self, what: str) -> CorruptStore:
        return CorruptStore(f"{self.directory}: {what}. Restore the files from a backup")

    def _save_truncated_tail(self, name: str, tail: bytes, position: int) -> None:
        kept = f"{self._data}/cut.{name}"
        try:
            file = self._files.open(kept, create=True)
            try:
                file.truncate(0)
                file.pwritev([tail], len(tail), 0)
            finally:
                file.close()
        except OSError as error:
            kept = f"no file ({error.strerror})"
        logger.warning(
            "Truncating %s/%s at byte %d, where a transaction is torn or corrupt; the %d bytes after it are saved in %s",
            self._logs,
            name,
            position,
            len(tail),
            kept,
        )

    def _resume_file(self, path: str, end: int, truncated_bytes: int) -> None:
        self._log = self._files.open(path)
        self._size = end
        self._dirty = True  # The page cache may be ahead of the disk.
        self._mark_directory_dirty()  # The same goes for the file's name.
        if truncated_bytes:
            self._log.truncate(end)

    def mark_provisional(self) -> None:
        """Make this server provisional, because its log may differ from what it acknowledged. Raise OSError."""
        if self.is_member:
            self.is_member = False
            self._files.unlink(f"{self._data}/{MEMBER_NAME}")
            self._files.sync_directory(self._data)

    def forget_membership(self) -> None:
        """Make this server provisional, and a voter without data for a change of the voters. Raise OSError.

        This also applies to a server that continues standalone, which assigns zxids that the ensemble uses too. It does not
        apply after a torn write, because any power cut during a change could then block the quorum.
        """
        self.mark_provisional()
        if any(name == MEMBERSHIP_NAME for name, _ in self._files.listdir(self._data)):
            self._files.unlink(f"{self._data}/{MEMBERSHIP_NAME}")
            self._files.sync_directory(self._data)

    # -- appending

    def append(self, txn: Txn) -> None:
        """Write a transaction to the log, without flushing it.

        Raises:
            OSError: The log is unchanged.
            ValueError: The transaction is larger than MAX_TXN_BYTES.
        """
        raw = encode(txn)
        record = txnlog.frame_record(raw)
        if len(record) > MAX_TXN_BYTES:
            raise ValueError(f"a transaction of {len(record)} bytes is larger than {MAX_TXN_BYTES}")
        self.write_with_reserve(len(record), self._append, txn.zxid, record)
        self._size += len(record)
        self._logged_bytes += len(record)
        self._dirty = True
        self.last_zxid = txn.zxid
        self.last_txn = raw
        self.since_snapshot += changes_of(txn)

    def write_with_reserve(
        self, size: int, write: Callable[[*Arguments], None], *arguments: *Arguments
    ) -> None:
        """Call `write`. If the disk is full, release `size` bytes of the reserve and call it once more."""
        try:
            write(*arguments)
        except OSError as error:
            if self._reserve is None or error.errno not in OUT_OF_SPACE or not self._reserve.available:
                raise
            with self._reserve.released(size):
                write(*arguments)

    def refill_reserve(self) -> None:
        """Restore the reserve to its full size, as far as the disk has free space."""
        if self._reserve is not None:
            self._reserve.size = self._reserve_bytes
            self._reserve.fill(is_partial_enough=self._reserve.available > 0)

    @property
    def _reserve_bytes(self) -> int:
        """The full size of the reserve, which allows for the next snapshot and for as many bytes of transactions.

        Both grow with the tree: a broker's startup or a topic's deletion changes the znodes of every partition.
        """
        steps = (self._snapshot_bytes + self._logged_bytes) // RESERVE_STEP_BYTES
        return self._min_reserve_bytes + 2 * steps * RESERVE_STEP_BYTES

    def allocate_reserve(self, size: int) -> None:
        """Set aside at least `size` bytes for writes on a full disk."""
        self._min_reserve_bytes = size
        with suppress(OSError):  # An interrupted snapshot may have space of the reserve.
            self._files.unlink(f"{self._data}/{TEMPORARY_SNAPSHOT_NAME}")
        self._reserve = DiskReserve(self._files, f"{self.directory}/{RESERVE_NAME}", size)
        self.refill_reserve()

    @property
    def is_reserve_short(self) -> bool:
        return self._reserve is not None and self._reserve.available < self._reserve_bytes

    @property
    def needs_compaction(self) -> bool:
        """Whether the disk is full, and a snapshot must replace the log while the reserve still has space for one."""
        return (
            self._reserve is not None
            and self._reserve.is_short
            and self._logged_bytes >= RESERVE_STEP_BYTES + self._snapshot_bytes // 4
        )

    def _append(self, zxid: int, record: bytes) -> None:
        """Write a record. If this raises OSError, the log is unchanged."""
        log = self._log if self._log is not None else self._create_log_file(zxid)
        if self._has_torn_write:
            self._truncate_tail(log)
        if self._size + len(record) > self._preallocated_end:
            self._preallocated_end = self._size + len(record) + PREALLOCATION_BYTES
            log.preallocate(self._preallocated_end)
        try:
            log.pwritev([record], len(record), self._size)
        except OSError:
            self._has_torn_write = True
            self._remove_torn_write(log)
            raise

    def _remove_torn_write(self, log: File) -> None:
        """Try to remove the bytes of a failed write before a crash can preserve them. Otherwise the next append does it."""
        with suppress(OSError):
            self._truncate_tail(log)

    def _truncate_tail(self, log: File) -> None:
        """Truncate the file after its last complete record. Raise OSError."""
        log.truncate(self._size)
        self._has_torn_write = False
        self._preallocated_end = 0

    def _create_log_file(self, zxid: int) -> File:
        path = f"{self._logs}/log.{zxid:x}"
        log = self._files.open(path, create=True)
        try:
            log.truncate(0)
            log.pwritev([txnlog.HEADER], len(txnlog.HEADER), 0)
        except OSError:
            log.close()
            self._files.unlink(path)
            raise
        self._log = log
        self._size = len(txnlog.HEADER)
        self._has_torn_write = False
        self._preallocated_end = 0
        self._mark_directory_dirty()
        return log

    def _mark_directory_dirty(self) -> None:
        """Have the next job flush the names of the logs and snapshots."""
        if self._data not in self._dirty_directories:
            self._dirty_directories.append(self._data)

    @property
    def is_dirty(self) -> bool:
        """Whether something has been written that no started fsync covers."""
        return bool(self._dirty or self._retired or self._dirty_directories)

    def unsynced(self) -> SyncJob | None:
        """Return a job that makes all appends durable, or None if there is nothing to flush."""
        if not self.is_dirty:
            return None
        directories, self._dirty_directories = self._dirty_directories, []
        self._dirty = False
        return SyncJob(self, directories)

    def postpone(self, job: SyncJob) -> None:
        """Leave the work of a job that could not run to the next one."""
        self._dirty_directories += [each for each in job.directories if each not in self._dirty_directories]
        self._dirty = True

    def synced(self, job: SyncJob) -> None:
        """Record that a job succeeded, and close the retired files that it flushed."""
        self._close_retired(job.zxid)

    def _close_retired(self, max_zxid: int) -> None:
        done = [file for zxid, file in self._retired if zxid <= max_zxid]
        self._retired = self._retired[len(done) :]
        for file in done:
            file.close()

    # -- the secret for session passwords

    def secret(self, random_bytes: Callable[[int], bytes]) -> bytes:
        """Return the store's 32-byte secret, generating it on first use. This blocks, and raises OSError."""
        path = f"{self.directory}/{SECRET_NAME}"
        file = self._files.open(path, create=True)
        try:
            secret = self._files.read(path)
            if len(secret) != SECRET_BYTES:
                secret = random_bytes(SECRET_BYTES)
                file.truncate(0)
                file.pwritev([secret], len(secret), 0)
            else:
                file.rewrite(range(SECRET_BYTES))  # Its first fsync may have failed.
            file.fsync()
        finally:
            file.close()
        self._files.sync_directory(self.directory)
        return secret

    # -- snapshots

    def begin_snapshot(self) -> None:
        """Roll the log. The caller must capture the tree now, at `last_zxid`.

        Raises:
            OSError: Nothing has changed.
        """
        if self._log is not None:
            if self._has_torn_write or self._preallocated_end:
                self._truncate_tail(self._log)
            self._retired.append((self.last_zxid, self._log))
            self._log = None
        self._snapshot_bytes += self._logged_bytes
        self.since_snapshot = self._logged_bytes = 0
        self.refill_reserve()

    def write_snapshot(self, snapshot: Snapshot) -> None:
        """Write a snapshot and purge obsolete files. This blocks, and may run in a thread while appends continue.

        Raises:
            OSError: The log still contains every transaction.
        """
        self._write_temporary_snapshot(snapshots.encode(snapshot))
        self.publish_snapshot(snapshot.zxid)
        self._purge()

    def _write_temporary_snapshot(self, encoded: bytes) -> None:
        path = f"{self._data}/{TEMPORARY_SNAPSHOT_NAME}"
        try:
            with closing(self._files.open(path, create=True)) as file:
                file.truncate(0)
                file.pwritev([encoded], len(encoded), 0)
        except OSError:
            self._files.unlink(path)
            raise

    def write_snapshot_to_reserve(self, encoded: bytes) -> None:
        """Begin a snapshot on a full disk, or raise OSError. `publish_snapshot` and `purge_all` must follow.

        This is not for other threads, because the broker's appends could then take the released space first.
        """
        self.write_with_reserve(len(encoded), self._write_temporary_snapshot, encoded)

    def publish_snapshot(self, zxid: int) -> None:
        """Make the written snapshot durable under its name, or raise OSError. This blocks, and may run in a thread."""
        path = f"{self._data}/{TEMPORARY_SNAPSHOT_NAME}"
        try:
            size = self._files.size(path)
            with closing(self._files.open(path)) as file:
                file.fsync()
            self._files.rename(path, f"{self._data}/snapshot.{zxid:x}")
            self._files.sync_directory(self._data)
        except OSError:
            self._files.unlink(path)
            raise
        self._snapshot_bytes = size

    def purge_all(self, zxid: int) -> None:
        """Delete everything that the durable snapshot at `zxid` replaces, or raise OSError. No fsync may be running."""
        self._close_retired(zxid)
        names = [name for name, _ in self._files.listdir(self._data)]
        older = [name for found, name in files_by_zxid(names, "snapshot.") if found < zxid]
        for name in older + [name for first, name in files_by_zxid(names, "log.") if first <= zxid]:
            self._files.unlink(f"{self._data}/{name}")

    def _purge(self) -> None:
        """Delete all but the two latest snapshots and the log from the older of them on."""
        names = [name for name, _ in self._files.listdir(self._data)]
        found = files_by_zxid(names, "snapshot.")
        if len(found) < SNAPSHOTS_KEPT:
            return
        oldest = found[-SNAPSHOTS_KEPT][0]
        logs = files_by_zxid(names, "log.")
        needed = max((zxid for zxid, _ in logs if zxid <= oldest + 1), default=0)
        for name in [name for zxid, name in found if zxid < oldest] + [
            name for zxid, name in logs if zxid < needed
        ]:
            self._files.unlink(f"{self._data}/{name}")

    def close(self) -> None:
        """Close the files and release the lock, without flushing."""
        self.close_keeping_lock().release()

    def close_keeping_lock(self) -> FileLock:
        """Close the files but keep and return the lock, so that the caller can modify and reopen them."""
        if self._log is not None and self._preallocated_end:
            with suppress(OSError):  # Recovery tolerates trailing zeros.
                self._truncate_tail(self._log)
        for file in (*(file for _, file in self._retired), self._log):
            if file is not None:
                file.close()
        self._retired = []
        self._log = None
        self.since_snapshot = 0  # Closing must not write a snapshot now.
        if self._reserve is not None:
            self._reserve.close()
        return self._lock


def _make_directory(files: Files, directory: str, log_directory: str | None) -> list[str]:
    """Create the directory, and return the directories whose entries changed.

    Raises:
        ForeignDirectory: It exists, and contains something other than a store.
    """
    try:
        names = {name for name, _ in files.listdir(directory)}
    except FileNotFoundError:
        parent = os.path.dirname(directory.rstrip("/")) or "."
        changed = [parent, os.path.dirname(parent) or "."] if files.mkdir(parent) else [parent]
        files.mkdir(directory)
        return changed
    except NotADirectoryError:
        raise ForeignDirectory(f"{directory} is a file: choose another directory") from None
    if log_directory is not None:  # dataLogDir may be inside dataDir.
        inside = f"{os.path.realpath(log_directory)}{os.sep}".startswith
        names = {name for name in names if not inside(f"{os.path.realpath(f'{directory}/{name}')}{os.sep}")}
    if DATA_NAME not in names and not names <= _EXPECTED_NAMES:
        foreign = min(names - _EXPECTED_NAMES)
        raise ForeignDirectory(
            f"{directory} is not a ZooKeeper data directory (it contains {foreign!r}); choose another directory"
        )
    return []


def _starts_new_epoch(before: int, after: int) -> bool:
    """Return whether `after` starts a later epoch. A zxid is a 32-bit epoch and a counter that restarts at 1."""
    return after >> 32 > before >> 32 and after & 0xFFFFFFFF <= 1
