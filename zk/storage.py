"""Where transactions become durable: a directory with a log and snapshots, in ZooKeeper's own formats and
under its names.

    <directory>/.lock                      held as long as the store is open
    <directory>/.session-secret            what the passwords of network sessions are made from
    <directory>/.reserve                   room for a full disk (zk/disk_reserve.py)
    <directory>/version-2/log.<zxid>       transactions, the first of which has this number in hex (zk/txnlog.py)
    <directory>/version-2/snapshot.<zxid>  the tree after this transaction (zk/snapshot.py)

`append` writes one record and returns when the kernel has it; a crash of the process loses nothing from then
on. Durability against a crash of the machine is apart: `unsynced` hands out what to sync, its `run` may be
called in a thread while more is appended, and `synced` takes note. One run covers everything appended before
it (group commit).

After a snapshot a new log file is begun. The two latest snapshots are kept, and the log from the older one
on: if the latest turns out damaged, nothing is lost. A crash at any point leaves files that mean the same: a
snapshot counts from its rename on, and a log file that a snapshot covers is only slow.

Opening replays the log over the latest snapshot, and cuts off what a crash left at the end of the last file; that is kept
in cut.<name>, and a line says so, since a damaged record looks the same and takes along those behind it. A member of an
ensemble may have acknowledged what is gone, so it counts as one whose disk was replaced (zk/ensemble/quorum.py).
What no crash leaves (zk/txnlog.py), or a gap between the transactions, is an error: to go on would be to
forget what was acknowledged.
"""

from __future__ import annotations

import logging
import os
from collections.abc import Callable
from contextlib import suppress
from typing import NamedTuple, TypeVarTuple

from zk import snapshot as snapshots
from zk import txnlog
from zk.disk_reserve import OUT_OF_SPACE, Reserve
from zk.errors import CorruptStore, DirectoryInUse, ForeignDirectory
from zk.files import DATA_NAME as DATA_NAME
from zk.files import LOCK_NAME, OUT_OF_DESCRIPTORS, File, FileLock, Files
from zk.files import numbered as numbered
from zk.jute import JuteError
from zk.log_directory import check_log_directory, with_log_directory
from zk.snapshot import Snapshot
from zk.transactions import Txn, changes_of, decode, encode

logger = logging.getLogger(__name__)

MAX_TXN_BYTES = 0xFFFFF + 1024  # jute.maxbuffer and its extrasize: a ZooKeeper can read no more
SNAPSHOTS_KEPT = 2
# A log file is longer than it has to be by up to so much: a sync that need not write the file's length takes a fifth less
# time.
ROOM_BYTES = 64 * 1024
SECRET_NAME = ".session-secret"
SECRET_BYTES = 32
RESERVE_NAME = ".reserve"
MEMBER_NAME = "memberSince"  # of a member of an ensemble (zk/ensemble/replica.py)
_HARMLESS_NAMES = frozenset(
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
    """What opening found.

    snapshot_zxid: of the snapshot it began with (0: none). replayed: transactions applied over it. cut_bytes:
    length of the torn tail. bad_snapshots: names of newer snapshots that could not be read, with the reason.
    """

    snapshot_zxid: int
    replayed: int
    cut_bytes: int
    bad_snapshots: tuple[str, ...]


class SyncJob:
    """Makes durable what is written when `run` begins, which may be more than when the job was made. zxid: up to here; valid
    when it has run.
    """

    def __init__(self, storage: Storage, directories: list[str]) -> None:
        self.zxid = storage.last_zxid
        self._storage = storage
        self.directories = directories

    def run(self) -> None:
        """Blocks, and may be called in any thread while more is written.

        Raises: OSError; then nobody knows what is durable, and the store must not be written any more. Only where no
        descriptor was left for a directory, nothing is lost (`put_off`).
        """
        storage = self._storage
        zxid = storage.last_zxid  # first: what comes later may stand in a file that is not looked at here
        log, retired = storage._log, tuple(storage._retired)  # in this order: a log may retire in between
        for file in (*(file for _, file in retired), log):
            if file is not None:
                file.fsync()
        for directory in (*self.directories, *storage._dirty_directories):
            storage._files.sync_directory(directory)
        self.zxid = zxid


class Storage:
    """The files of one store, open for this process alone. Synchronous and not thread-safe, `SyncJob.run` and
    `write_snapshot` apart.
    """

    def __init__(self, files: Files, directory: str, log_directory: str | None, lock: FileLock) -> None:
        self._files = files
        self.directory = directory
        self.log_directory = log_directory or directory
        self._data = f"{directory}/{DATA_NAME}"
        self._logs = f"{self.log_directory}/{DATA_NAME}"
        self._lock = lock
        self._log: File | None = None  # the next append begins a file if there is none
        self._size = 0  # of the current file, as far as it is good
        self._torn = False  # bytes of a failed write may stand behind `_size`
        self._room = 0  # up to here there are zeros behind `_size`; 0: there are none
        self._retired: list[tuple[int, File]] = []  # complete, but not yet synced: last zxid in it, file
        self._dirty_directories: list[str] = []
        self._dirty = False
        self._reserve: Reserve | None = None
        self.last_zxid = 0
        self.latest = b""  # the last transaction that was appended, as the log has it
        self.is_member = False  # it is no newcomer in an ensemble
        # Changes of znodes appended or replayed since: what the next start has to replay.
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
    ) -> tuple[Storage, Recovery]:
        """Opens or makes a store: calls `restore` with the latest snapshot, if there is one, and `apply` with
        every later transaction.

        lock: what `hand_over` returned.
        Raises: DirectoryInUse, ForeignDirectory, CorruptStore, OSError.
        """
        made = [] if lock else _make_directory(files, directory, log_directory)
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
                made = [*made, directory, storage._data]
            storage._dirty_directories = made
            return storage, storage._recover(restore, apply)
        except BaseException:
            lock.release()
            raise

    def _recover(self, restore: Callable[[Snapshot], None], apply: Callable[[Txn], object]) -> Recovery:
        names = [name for name, _ in self._files.listdir(self._data)]
        self.is_member = MEMBER_NAME in names
        found, logs = numbered(names, "snapshot."), numbered(names, "log.")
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
        replayed, cut_bytes = self._replay(logs, apply)
        if bad and self.last_zxid < found[-1][0]:
            self.leave_ensemble()
        return Recovery(snapshot.zxid if snapshot else 0, replayed, cut_bytes, tuple(bad))

    def _load_snapshot(
        self, found: list[tuple[int, str]], logged_from: int | None
    ) -> tuple[Snapshot | None, list[str]]:
        """The latest that can be read. Only the log makes up for a later one, and none stands before a leader's snapshot."""
        bad: list[str] = []
        for zxid, name in reversed(found):
            try:
                return snapshots.decode(zxid, self._files.read(f"{self._data}/{name}")), bad
            except (JuteError, OSError) as error:
                is_logged = not zxid or (logged_from is not None and logged_from <= zxid)
                if isinstance(error, OSError) and (error.errno in OUT_OF_DESCRIPTORS or not is_logged):
                    raise  # the next try may go well
                if not is_logged and logged_from is not None:
                    raise self._corrupt(
                        f"{name} cannot be read ({error}), and the log begins behind it"
                    ) from None
                bad.append(f"{name}: {error}")
                logger.warning("%s/%s cannot be read, an older one is taken: %s", self._data, name, error)
        return None, bad

    def _replay(self, found: list[tuple[int, str]], apply: Callable[[Txn], object]) -> tuple[int, int]:
        """Applies what is later than the snapshot. Returns (transactions applied, bytes cut off)."""
        covered = self.last_zxid
        first = max((index for index, (zxid, _) in enumerate(found) if zxid <= covered + 1), default=0)
        replayed = cut_bytes = 0
        for begin_zxid, name in found[first:]:
            path = f"{self._logs}/{name}"
            raw = self._files.read(path)
            records, end = txnlog.scan(path, raw)
            replayed += self._apply_records(path, raw, records, apply)
            reached = records[-1][0] if records else begin_zxid - 1
            if reached >= covered and (torn := raw[end:].rstrip(b"\0")):
                self._keep_cut(name, torn, end)
                self.leave_ensemble()
            if name == found[-1][1] and end and covered < reached == self.last_zxid:
                cut_bytes = len(raw) - end
                self._continue_file(path, end, cut_bytes)
            elif reached > covered:  # whoever wrote it may have been killed before it was synced
                self._retired.append((reached, self._files.open(path)))
        return replayed, cut_bytes

    def _apply_records(
        self, path: str, raw: bytes, records: list[tuple[int, int, int]], apply: Callable[[Txn], object]
    ) -> int:
        applied = 0
        for zxid, start, end in records:
            if zxid <= self.last_zxid:
                continue
            self._check_next(zxid, path)
            try:
                txn = decode(raw[start:end])
            except JuteError as error:
                raise self._corrupt(f"{path} holds at byte {start} what cannot be read: {error}") from None
            apply(txn)
            self.last_zxid = zxid
            self.since_snapshot += changes_of(txn)
            applied += 1
        return applied

    def _check_next(self, zxid: int, path: str) -> None:
        if zxid != self.last_zxid + 1 and not _new_epoch(self.last_zxid, zxid):
            raise self._corrupt(
                f"transactions 0x{self.last_zxid + 1:x} to 0x{zxid - 1:x} are missing before {path}"
            )

    def _corrupt(self, what: str) -> CorruptStore:
        return CorruptStore(
            f"{self.directory}: {what}. Restore the files from a backup, or choose another directory"
        )

    def _keep_cut(self, name: str, cut: bytes, position: int) -> None:
        kept = f"{self._data}/cut.{name}"
        try:
            file = self._files.open(kept, create=True)
            try:
                file.truncate(0)
                file.pwritev([cut], len(cut), 0)
            finally:
                file.close()
        except OSError as error:
            kept = f"nowhere ({error.strerror})"
        logger.warning(
            "%s/%s holds no whole transaction at byte %d: it ends there, and the %d bytes behind are kept in %s",
            self._logs,
            name,
            position,
            len(cut),
            kept,
        )

    def _continue_file(self, path: str, end: int, cut_bytes: int) -> None:
        self._log = self._files.open(path)
        self._size = end
        self._dirty = True  # what the kernel still had may be newer than what the disk has
        if self._data not in self._dirty_directories:
            self._dirty_directories.append(self._data)  # the file's name as well
        if cut_bytes:
            self._log.truncate(end)

    def leave_ensemble(self) -> None:
        """From here on it is a newcomer: what it has may differ from what it acknowledged. So it is with one that goes on
        alone, and gives its transactions numbers that others use, too. Raises: OSError.
        """
        if self.is_member:
            self.is_member = False
            self._files.unlink(f"{self._data}/{MEMBER_NAME}")
            self._files.sync_directory(self._data)

    # -- appending

    def append(self, txn: Txn) -> None:
        """Returns when the kernel has the transaction.

        Raises: OSError, and the log is as before; ValueError if it is larger than MAX_TXN_BYTES.
        """
        raw = encode(txn)
        record = txnlog.record_of(raw)
        if len(record) > MAX_TXN_BYTES:
            raise ValueError(f"a transaction of {len(record)} bytes is larger than {MAX_TXN_BYTES}")
        self.write_with_reserve(len(record), self._append, txn.zxid, record)
        self._size += len(record)
        self._dirty = True
        self.last_zxid, self.latest = txn.zxid, raw
        self.since_snapshot += changes_of(txn)

    def write_with_reserve(
        self, size: int, write: Callable[[*Arguments], None], *arguments: *Arguments
    ) -> None:
        """Call `write`. If the disk is full, release `size` bytes of the reserve and call it once more."""
        try:
            write(*arguments)
        except OSError as error:
            if self._reserve is None or error.errno not in OUT_OF_SPACE or not self._reserve.give(size):
                raise
            write(*arguments)

    def refill_reserve(self) -> None:
        """Restore the reserve to its full size, if the disk has enough free space."""
        if self._reserve is not None:
            self._reserve.fill()

    def keep_reserve(self, size: int) -> None:
        """Keep so many bytes for a disk that is full."""
        self._reserve = Reserve(self._files, f"{self.directory}/{RESERVE_NAME}", size)
        self._reserve.fill()

    def _append(self, zxid: int, record: bytes) -> None:
        """Raises: OSError, and the log is as before."""
        log = self._log if self._log is not None else self._begin_file(zxid)
        if self._torn:
            self._cut(log)
        if self._size + len(record) > self._room:
            self._room = self._size + len(record) + ROOM_BYTES
            log.make_room(self._room)
        try:
            log.pwritev([record], len(record), self._size)
        except OSError:
            self._torn = True
            self._mend(log)
            raise

    def _mend(self, log: File) -> None:
        """Takes away what a failed write left, so that a crash now does not leave it to be found; else the
        next append does.
        """
        with suppress(OSError):
            self._cut(log)

    def _cut(self, log: File) -> None:
        """Ends the file where its good part ends. Raises: OSError."""
        log.truncate(self._size)
        self._torn, self._room = False, 0

    def _begin_file(self, zxid: int) -> File:
        path = f"{self._logs}/log.{zxid:x}"
        log = self._files.open(path, create=True)
        try:
            log.truncate(0)
            log.pwritev([txnlog.HEADER], len(txnlog.HEADER), 0)
        except OSError:
            log.close()
            self._files.unlink(path)
            raise
        self._log, self._size, self._torn, self._room = log, len(txnlog.HEADER), False, 0
        if self._data not in self._dirty_directories:
            self._dirty_directories.append(self._data)
        return log

    @property
    def is_dirty(self) -> bool:
        """Something is written that the disk may not have, and no sync has begun that covers it."""
        return bool(self._dirty or self._retired or self._dirty_directories)

    def unsynced(self) -> SyncJob | None:
        """What would make everything appended so far durable; None: it is."""
        if not self.is_dirty:
            return None
        directories, self._dirty_directories = self._dirty_directories, []
        self._dirty = False
        return SyncJob(self, directories)

    def put_off(self, job: SyncJob) -> None:
        """The next job covers what this one was to."""
        self._dirty_directories += [each for each in job.directories if each not in self._dirty_directories]
        self._dirty = True

    def synced(self, job: SyncJob) -> None:
        """`job` has run without an error."""
        done = [file for zxid, file in self._retired if zxid <= job.zxid]
        self._retired = self._retired[len(done) :]
        for file in done:
            file.close()

    # -- the secret of sessions

    def secret(self, random_bytes: Callable[[int], bytes]) -> bytes:
        """32 bytes that are the same every time, drawn at the first. Blocks. Raises: OSError."""
        path = f"{self.directory}/{SECRET_NAME}"
        file = self._files.open(path, create=True)
        try:
            secret = self._files.read(path)
            if len(secret) != SECRET_BYTES:
                secret = random_bytes(SECRET_BYTES)
                file.truncate(0)
                file.pwritev([secret], len(secret), 0)
                file.fsync()
        finally:
            file.close()
        self._files.sync_directory(self.directory)
        return secret

    # -- snapshots

    def begin_snapshot(self) -> None:
        """From here on a new log file is written. The caller takes its picture of the tree now, at
        `last_zxid`.

        Raises: OSError, and nothing has changed.
        """
        if self._log is not None:
            if self._torn or self._room:
                self._cut(self._log)
            self._retired.append((self.last_zxid, self._log))
            self._log = None
        self.since_snapshot = 0
        self.refill_reserve()

    def write_snapshot(self, snapshot: Snapshot) -> None:
        """Writes it and deletes what it makes superfluous. Blocks; may run in a thread while transactions are
        appended.

        Raises: OSError; the log alone still holds everything.
        """
        temporary = f"{self._data}/.snapshot"
        try:
            encoded = snapshots.encode(snapshot)
            file = self._files.open(temporary, create=True)
            try:
                file.truncate(0)
                file.pwritev([encoded], len(encoded), 0)
                file.fsync()
            finally:
                file.close()
            self._files.rename(temporary, f"{self._data}/snapshot.{snapshot.zxid:x}")
            self._files.sync_directory(self._data)
        except OSError:
            self._files.unlink(temporary)
            raise
        self._purge()

    def _purge(self) -> None:
        """Keeps the two latest snapshots, and the log from the older of them on."""
        names = [name for name, _ in self._files.listdir(self._data)]
        found = numbered(names, "snapshot.")
        if len(found) < SNAPSHOTS_KEPT:
            return
        oldest = found[-SNAPSHOTS_KEPT][0]
        logs = numbered(names, "log.")
        needed = max((zxid for zxid, _ in logs if zxid <= oldest + 1), default=0)
        for name in [name for zxid, name in found if zxid < oldest] + [
            name for zxid, name in logs if zxid < needed
        ]:
            self._files.unlink(f"{self._data}/{name}")

    def close(self) -> None:
        """Gives up the files as they are. What must be durable is to be synced before."""
        self.hand_over().release()

    def hand_over(self) -> FileLock:
        """As `close`, but the directory stays this process's: its files may be changed now, and opened again."""
        if self._log is not None and self._room:
            with suppress(OSError):  # the next start reads past zeros
                self._cut(self._log)
        for file in (*(file for _, file in self._retired), self._log):
            if file is not None:
                file.close()
        self._retired, self._log = [], None
        self.since_snapshot = 0  # a close must not write one any more
        if self._reserve is not None:
            self._reserve.close()
        return self._lock


def _make_directory(files: Files, directory: str, log_directory: str | None) -> list[str]:
    """Makes the directory, or looks whether it can be ours. Returns the directories whose entries changed.

    Raises: ForeignDirectory.
    """
    try:
        names = {name for name, _ in files.listdir(directory)}
    except FileNotFoundError:
        files.mkdir(directory)
        above = directory.rstrip("/").rpartition("/")[0]
        return [above or ("/" if directory.startswith("/") else ".")]
    except NotADirectoryError:
        raise ForeignDirectory(f"{directory} is a file: choose another directory") from None
    if log_directory is not None:  # dataLogDir may be inside dataDir.
        inside = f"{os.path.realpath(log_directory)}{os.sep}".startswith
        names = {name for name in names if not inside(f"{os.path.realpath(f'{directory}/{name}')}{os.sep}")}
    if DATA_NAME not in names and not names <= _HARMLESS_NAMES:
        foreign = min(names - _HARMLESS_NAMES)
        raise ForeignDirectory(
            f"{directory} is not empty and holds no store (there is {foreign!r}): choose another directory"
        )
    return []


def _new_epoch(before: int, after: int) -> bool:
    """The high half of a zxid counts elections; after one, a ZooKeeper ensemble begins the low half anew, with 1."""
    return after >> 32 > before >> 32 and after & 0xFFFFFFFF <= 1
