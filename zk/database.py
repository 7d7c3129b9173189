"""The znodes of one directory: the tree in memory, its transactions on disk, and everybody who has a session.

A write is decided, written to the log, applied and told to the observers in one go without an await, so that
writes need no lock and a failed one (a full disk: StorageError) has changed nothing. Then who wrote it waits
until the disk has it. Whoever waits first syncs in a thread, for all that was written until then; who comes
meanwhile is in the next round. So any number of concurrent writes share the syncs, and the log is always
synced in its order.

    sync="always"      a write is done when it would survive the machine
    sync="background"  a write is done when it would survive the process; `run` syncs soon after

`sync` may be set at any time. A broker starts with "background", since nothing is acknowledged to anyone
before it is ready, and waiting for the disk is a good part of its start; the first write that waits covers
everything before.

If a sync fails, nobody knows any more what the disk has (Linux may drop the pages and report the next sync as
good). Then the database closes: writes that wait fail with ConnectionLoss, later ones with SessionExpired, and
the observers are told. A sync that only finds no file descriptor for a directory is tried again.

Sessions in this process come from `connect` (zk/embedded.py), those over the network from zk/server.py; all see
one tree. Opening first ends, as transactions of the log, the sessions that former processes held in themselves:
so their ephemeral znodes never stand in the way of their successor. Sessions of network clients go on, and have
a whole timeout to come back.

`run` is to be started by the owner in a nursery of its own: it syncs in the background, ends sessions whose time
is up, and takes snapshots, in a thread and from a copy of the dict. Without it everything else works, but the
log grows until `close`.
"""

from __future__ import annotations

import logging
from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Literal, NamedTuple, Protocol

import trio

from zk.access import Identities
from zk.data import WatchEvent
from zk.decisions import decide
from zk.errors import BadArguments, ConnectionLoss, CorruptStore, SessionExpired, StorageError
from zk.expiry import Expiry, monotonic_ms
from zk.files import OUT_OF_DESCRIPTORS, FileLock, Files
from zk.operations import CloseSession, CreateSession, Operation
from zk.sessions import EMBEDDED_SERVER_ID, SessionTable, is_embedded
from zk.snapshot import Snapshot
from zk.storage import Recovery, Storage, SyncJob
from zk.transactions import Txn
from zk.tree import Applied, Tree

if TYPE_CHECKING:
    from zk.embedded import EmbeddedStore

logger = logging.getLogger(__name__)

# Changes of znodes, of which a transaction may have thousands: replaying them takes 0.01 to 0.06 s.
SNAPSHOT_EVERY = 1_000
SNAPSHOT_SHARE = 4  # nor before a quarter of the znodes' number: snapshots stay cheap beside the writes
# Between two: thousands of partitions that are created at once cost one or two snapshots, not ten.
SNAPSHOT_PAUSE_S = 1.0
SYNC_AGAIN_S = 0.1  # after there was no file descriptor
SNAPSHOT_ON_CLOSE = 500  # a clean stop takes one so that the next start replays next to nothing
# What the log says of our sessions, for a ZooKeeper that reads it; here they do not expire.
SESSION_TIMEOUT_MS = 18_000

Sync = Literal["always", "background"]
RunBlocking = Callable[[Callable[[], None]], Awaitable[None]]
StartBlocking = Callable[[Callable[[], None], Callable[[OSError | None], None]], None]
"""Has a function called in some thread, and then, on the loop, another one with its error."""


class Statistics(NamedTuple):
    """A snapshot of the database's numbers. Counters count from the opening on."""

    zxid: int
    durable_zxid: int
    znodes: int
    ephemerals: int
    sessions: int
    writes: int
    syncs: int
    snapshots: int
    snapshot_failures: int
    since_snapshot: int


class Observer(Protocol):
    """Somebody who has sessions with the database. Neither call may wait, raise, or write."""

    def applied(self, txn: Txn, events: tuple[WatchEvent, ...]) -> None:
        """A transaction has been done; all are told, in their order. It may not be durable yet."""

    def synced(self) -> None:
        """The disk has more than before: `durable_zxid` tells how much."""

    def database_closed(self) -> None:
        """Nothing can be done any more."""


class Database:
    """The znodes of a directory that is this process's alone. Make one with `open`."""

    def __init__(
        self,
        storage: Storage,
        tree: Tree,
        sessions: SessionTable,
        now_ms: Callable[[], int],
        recovery: Recovery,
        run_blocking: RunBlocking | None = None,
    ) -> None:
        self.sync: Sync = "always"
        self.recovery = recovery
        self.found_zxid = storage.last_zxid  # the last transaction of former processes
        self.ended_sessions: tuple[int, ...] = ()  # of former processes, ended when this one opened
        self.snapshot_every = SNAPSHOT_EVERY
        self.failure: OSError | None = None  # why the database closed by itself; None if it did not
        self.on_write_error: Callable[[OSError], None] = lambda error: None  # An append has failed.
        self.durable_zxid = 0 if storage.is_dirty else storage.last_zxid
        # Clients may hear of what was written up to here: the disk has it, or, of a member of an ensemble, a majority.
        self.settled_zxid = self.durable_zxid
        self.is_member = False
        self._settling = trio.Event()  # set when a member's `settled_zxid` has changed
        self.tree = tree
        self.sessions = sessions
        self.storage = storage
        self.now_ms = now_ms
        self._observers: dict[Observer, None] = {}
        self._closed = trio.Event()
        self._told_zxid = -1  # `durable_zxid` when a line has told that a sync has to wait
        self._released = False  # the directory is given back, or about to be
        self._syncing: trio.Event | None = None  # set when the sync under way has ended
        self._snapshotting: trio.Event | None = None  # likewise for the snapshot
        self._threads = trio.CapacityLimiter(2)  # a sync and a snapshot wait for nobody else's threads
        self.run_blocking = run_blocking or self._in_thread
        self._work = trio.Event()  # wakes `run`
        self.expiry = Expiry(self)
        self._writes = self._syncs = self._snapshots = self._snapshot_failures = 0

    # -- opening

    @classmethod
    def open(
        cls,
        directory: str,
        *,
        now_ms: Callable[[], int],
        files: Files,
        sync: Sync = "always",
        snapshot_every: int = SNAPSHOT_EVERY,
        run_blocking: RunBlocking | None = None,
        reserve_bytes: int = 0,
        first: Callable[[Database], None] | None = None,
        is_member: bool = False,
        replayed: Callable[[Txn], None] | None = None,
        lock: FileLock | None = None,
        log_directory: str | None = None,
    ) -> Database:
        """Opens or makes the database in `directory` and ends the sessions of former processes. Synchronous, and
        waits for no disk.

        now_ms: wall clock, for ctime, mtime and session ids.
        run_blocking: how to wait for the disk without holding up the loop; None: in a thread.
        reserve_bytes: to be kept for a disk that is full.
        first: called before anything is written, and may do so; it may raise what this does.
        is_member: of an ensemble (zk/ensemble), which decides together what is written: nothing is, before a leader says so.
        replayed: called with the transactions behind the last snapshot. lock: from `Storage.hand_over`.
        Raises: DirectoryInUse, ForeignDirectory, CorruptStore; StorageError, OSError.
        """
        database = cls._load(
            files, directory.rstrip("/") or "/", log_directory, now_ms, run_blocking, replayed, lock
        )
        database.sync = sync
        database.is_member = is_member
        database.snapshot_every = snapshot_every
        try:
            if reserve_bytes:
                database.storage.keep_reserve(reserve_bytes)
            if first is not None:
                first(database)
            if not is_member:
                database.storage.leave_ensemble()
                database.end_left_behind()
        except BaseException:
            database.storage.close()
            raise
        return database

    def end_left_behind(self, all_of_them: bool = False) -> None:
        """Ends the sessions that former processes held in themselves, and those that had ended in portions. all_of_them: and
        those of network clients, who cannot take them up again.

        Raises: StorageError.
        """
        self.ended_sessions = tuple(
            [each for each in self.sessions.ids() if all_of_them or is_embedded(each)]
        )
        left_behind = self.tree.ephemerals.keys() - self.sessions.ids()
        for session_id in (*self.ended_sessions, *left_behind):
            self.submit(CloseSession(), session_id)

    @classmethod
    def _load(
        cls,
        files: Files,
        directory: str,
        log_directory: str | None,
        now_ms: Callable[[], int],
        run_blocking: RunBlocking | None,
        replayed: Callable[[Txn], None] | None,
        lock: FileLock | None,
    ) -> Database:
        tree, sessions = Tree(), SessionTable()

        def restore(snapshot: Snapshot) -> None:
            try:
                tree.load(snapshot.zxid, snapshot.nodes)
            except KeyError as error:
                raise CorruptStore(f"{directory}: in its snapshot {error} has no parent") from None
            for session_id, timeout_ms in snapshot.sessions.items():
                sessions.add(session_id, timeout_ms, 0)  # `run` gives them their time

        def apply(txn: Txn) -> None:
            tree.apply(txn)
            sessions.apply(txn, 0)
            if replayed is not None:
                replayed(txn)

        storage, recovery = Storage.open(files, directory, restore, apply, lock, log_directory)
        return cls(storage, tree, sessions, now_ms, recovery, run_blocking)

    # -- sessions

    def connect(self) -> EmbeddedStore:
        """A new session in this process. Raises: StorageError, SessionExpired."""
        from zk.embedded import EmbeddedStore

        return EmbeddedStore(self)

    def begin_session(self) -> int:
        """The id of a new session in this process, which lasts until a CloseSession."""
        session_id = self.sessions.next_id(EMBEDDED_SERVER_ID, self.now_ms())
        self.submit(CreateSession(SESSION_TIMEOUT_MS), session_id)
        return session_id

    def begin_network_session(self, server_id: int, timeout_ms: int) -> int:
        """The id of a new session that ends when it has not been touched for `timeout_ms`."""
        session_id = self.sessions.next_id(server_id, self.now_ms())
        self.submit(CreateSession(timeout_ms), session_id)
        self.sessions.touch(session_id, monotonic_ms())
        self.expiry.session_came()
        return session_id

    def observe(self, observer: Observer) -> None:
        self._observers[observer] = None

    def unobserve(self, observer: Observer) -> None:
        self._observers.pop(observer, None)

    # -- writing

    def check_open(self) -> None:
        """Raises: SessionExpired."""
        if self._closed.is_set():
            raise SessionExpired(None, "the store is closed" + (f": {self.failure}" if self.failure else ""))

    def submit(
        self, operation: Operation, session_id: int, cxid: int = 0, who: Identities | None = None
    ) -> Applied:
        """Decide, append, apply, tell: no await, so nothing comes in between. It is durable when `wait_durable`
        of `tree.zxid` returns.

        who: whose rights are to be looked at; None: nobody's. Raises: ZkError, and nothing has changed.
        """
        self.check_open()
        return self._write(operation, session_id, cxid, who)

    def _write(
        self, operation: Operation, session_id: int, cxid: int = 0, who: Identities | None = None
    ) -> Applied:
        return self.accept(decide(self.tree, operation, session_id, self.now_ms(), cxid, who))

    def accept(self, txn: Txn) -> Applied:
        """Does what is decided: here, or by the leader of an ensemble. Raises: StorageError, BadArguments."""
        try:
            self.storage.append(txn)
        except OSError as error:
            self.on_write_error(error)
            raise StorageError(error) from error
        except ValueError as error:
            raise BadArguments(None, str(error)) from None
        applied = self.tree.apply(txn)
        self.sessions.apply(txn, 0)
        self._writes += 1
        if self.sync == "background" or self._wants_snapshot():
            self._work.set()
        for observer in tuple(self._observers):
            observer.applied(txn, applied.events)
        return applied

    # -- durability

    async def wait_written(self) -> None:
        """What a write in this process waits for, by `sync`. Raises: ConnectionLoss."""
        if self.sync == "always":
            await self.wait_durable(self.tree.zxid)

    async def wait_durable(self, zxid: int) -> None:
        """Returns when the disk has everything up to `zxid`. Raises: ConnectionLoss."""
        while self.durable_zxid < zxid:
            if self.failure is not None:
                raise ConnectionLoss(None, f"the log could not be synced: {self.failure}")
            if self._syncing is not None:
                await self._syncing.wait()
            else:
                await self._sync_once()

    async def _in_thread(self, work: Callable[[], None]) -> None:
        await trio.to_thread.run_sync(work, limiter=self._threads)

    async def _sync_once(self) -> None:
        """One sync, for all that is written when it begins."""
        await trio.lowlevel.checkpoint_if_cancelled()  # from here on a cancel does not come through
        job = self.begin_sync()
        if job is not None:
            await self.do_blocking(job.run, partial(self.end_sync, job))
            if self.durable_zxid < job.zxid and self.failure is None:
                await trio.sleep(SYNC_AGAIN_S)

    async def do_blocking(self, work: Callable[[], None], done: Callable[[OSError | None], None]) -> None:
        """As StartBlocking, for a task of its own. It is not cancelled in between."""
        with trio.CancelScope(shield=True):
            try:
                await self.run_blocking(work)
            except OSError as error:
                done(error)
            else:
                done(None)

    async def come_to_rest(self) -> None:
        """Returns when all that is written is durable, and nobody uses the files of the log. Raises: ConnectionLoss."""
        await self.wait_durable(self.storage.last_zxid)
        while self._syncing is not None:
            await self._syncing.wait()

    def begin_sync(self) -> SyncJob | None:
        """What to run, in any thread, for all that is written now to be durable; then it is to be given to `end_sync`.
        None: a sync is under way, or there is nothing to sync.
        """
        if self._syncing is not None or self.failure is not None:
            return None
        job = self.storage.unsynced()
        if job is None:
            self._is_durable(self.storage.last_zxid)
        else:
            self._syncing = trio.Event()
        return job

    def _is_durable(self, zxid: int) -> None:
        self.durable_zxid = zxid
        if not self.is_member:
            self.settled_zxid = zxid

    def settle(self, zxid: int) -> None:
        """A majority of the ensemble has everything up to `zxid`."""
        self.settled_zxid = zxid
        self._settling.set()
        self._settling = trio.Event()
        for observer in tuple(self._observers):
            observer.synced()

    def begin_epoch(self, epoch: int) -> None:
        """The numbers of transactions begin anew, above all that there were."""
        self.tree.zxid = self.storage.last_zxid = epoch << 32

    def end_sync(self, job: SyncJob, error: OSError | None = None) -> None:
        """`job` has run, or failed."""
        assert self._syncing is not None, "it was begun"
        self._syncing.set()
        self._syncing = None
        if error is None:
            self.storage.synced(job)
            self._is_durable(job.zxid)
            self._syncs += 1
            for observer in tuple(self._observers):
                observer.synced()
        elif error.errno in OUT_OF_DESCRIPTORS and not self._released:
            if self._told_zxid != self.durable_zxid:
                self._told_zxid = self.durable_zxid
                logger.warning("changes of znodes wait until the disk can be synced: %s", error)
            self.storage.put_off(job)
            self._work.set()  # `run` tries again, for those who do not wait in a task
        else:
            self.failure = error
            self._end()

    # -- upkeep

    async def run(self, *, expires: bool = True) -> None:
        """Syncs in the background, ends sessions whose time is up and takes snapshots, until the database is
        closed or this is cancelled.

        expires: False for a follower in an ensemble, whose leader ends sessions.
        """
        self.sessions.touch_all(monotonic_ms())
        async with trio.open_nursery() as nursery:
            if expires:
                self.expiry.start(nursery)
            await self._keep()
            nursery.cancel_scope.cancel()

    async def _keep(self) -> None:
        while not self.closed:
            await self._work.wait()
            self._work = trio.Event()
            with suppress(ConnectionLoss):  # the database has closed, and `failure` says why
                await self.wait_durable(self.tree.zxid)
            if self._wants_snapshot() and not self.closed:
                await self._take_snapshot()
                with trio.move_on_after(SNAPSHOT_PAUSE_S):
                    await self._closed.wait()

    def _wants_snapshot(self) -> bool:
        since = self.storage.since_snapshot
        return since >= self.snapshot_every and since >= len(self.tree.nodes) // SNAPSHOT_SHARE

    async def _take_snapshot(self) -> None:
        """A failure (a full disk) is no harm: the log has everything, and the next try comes after as many
        transactions again.
        """
        self._snapshotting = trio.Event()
        try:
            self.storage.begin_snapshot()
            picture = self.picture()
            # A member's log can be cut back, and a snapshot cannot.
            while self.is_member and self.settled_zxid < picture.zxid:
                await self._settling.wait()
            with trio.CancelScope(shield=True):
                await self.run_blocking(lambda: self.storage.write_snapshot(picture))
        except OSError:
            self._snapshot_failures += 1
        else:
            self._snapshots += 1
        finally:
            self._snapshotting.set()
            self._snapshotting = None

    def picture(self) -> Snapshot:
        """The tree as it is now: znodes never change, so a copy of the dict is enough."""
        return Snapshot(self.tree.zxid, dict(self.tree.nodes), self.sessions.timeouts_ms())

    # -- closing

    @property
    def closed(self) -> bool:
        return self._closed.is_set()

    async def close(self) -> None:
        """Ends the sessions in this process; returns when everything is durable and the directory is free. Again:
        does nothing.
        """
        if self._released:
            return
        self._released = True
        with trio.CancelScope() as scope:
            scope.shield = True  # bounded by the disk; half a close would leave the directory locked
            await self._finish()
        self.storage.close()

    async def _finish(self) -> None:
        if not self.closed:
            self._end()
            with suppress(StorageError):  # a full disk: then the next opening ends the sessions
                for session_id in () if self.is_member else filter(is_embedded, self.sessions.ids()):
                    self._write(CloseSession(), session_id)
        with suppress(ConnectionLoss):  # `failure` says so
            await self.wait_durable(self.tree.zxid)
        while self._snapshotting is not None:
            await self._snapshotting.wait()
        is_final = not self.is_member or self.settled_zxid >= self.tree.zxid
        if self.failure is None and is_final and self.storage.since_snapshot >= SNAPSHOT_ON_CLOSE:
            await self._take_snapshot()

    def _end(self) -> None:
        if self.closed:
            return
        self._closed.set()
        self._work.set()
        for observer in tuple(self._observers):
            observer.database_closed()
        self._observers.clear()

    def statistics(self) -> Statistics:
        return Statistics(
            zxid=self.tree.zxid,
            durable_zxid=self.durable_zxid,
            znodes=len(self.tree.nodes),
            ephemerals=sum(map(len, self.tree.ephemerals.values())),
            sessions=len(self.sessions),
            writes=self._writes,
            syncs=self._syncs,
            snapshots=self._snapshots,
            snapshot_failures=self._snapshot_failures,
            since_snapshot=self.storage.since_snapshot,
        )
