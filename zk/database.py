"""The znodes of one data directory: the tree in memory, the transaction log and the sessions (ZKDatabase).

A write is validated, appended to the log, applied and announced to the observers without an `await` in between. So writes
need no lock, and a failed one (StorageError on a full disk) changes nothing. The writer then waits for an fsync. The first
waiter runs it in a thread for everything written so far, and later waiters share the next one (group commit). The log is
therefore always flushed in order.

    sync="always"      a write completes when it would survive a power failure
    sync="background"  a write completes when it would survive a process crash, and `run` flushes soon after

`sync` may change at any time. A broker starts with "background", because it acknowledges nothing before it is ready and the
fsyncs would be a large part of its startup. The first write that waits flushes all earlier ones.

After a failed fsync the content of the disk is unknown: Linux may drop the dirty pages and let the next fsync succeed. So
the database closes and notifies its observers. Waiting writes fail with ConnectionLoss, and later ones with SessionExpired.
Only an fsync that lacked a file descriptor for a directory is retried.

In-process sessions (`connect`, zk/embedded.py) and network sessions (zk/server.py) see the same tree. Opening the database
logs the end of earlier processes' in-process sessions, so that their ephemeral znodes never block a successor. Network
sessions survive a restart, and get a full timeout to reconnect.

The owner should start `run`, which flushes in the background, expires sessions and takes snapshots. Everything else works
without it, but the log then grows until `close`.
"""

from __future__ import annotations

import logging
from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import partial
from math import inf
from typing import TYPE_CHECKING, Literal, NamedTuple, Protocol

import trio

from zk import snapshot as snapshots
from zk.access import Identities
from zk.data import WatchEvent
from zk.disk_reserve import OUT_OF_SPACE
from zk.errors import BadArguments, ConnectionLoss, CorruptStore, SessionExpired, StorageError
from zk.expiry import Expiry, monotonic_ms
from zk.files import OUT_OF_DESCRIPTORS, FileLock, Files
from zk.operations import CloseSession, CreateSession, Operation
from zk.preparation import prepare_txn
from zk.sessions import EMBEDDED_SERVER_ID, SessionTable, is_embedded
from zk.snapshot import Snapshot
from zk.storage import Recovery, Storage, SyncJob
from zk.transactions import Txn
from zk.tree import Applied, Tree

if TYPE_CHECKING:
    from zk.embedded import EmbeddedStore

logger = logging.getLogger(__name__)

# The znode changes between snapshots; one multi may have thousands. Replaying this many takes 0.01 to 0.06 s.
SNAPSHOT_EVERY = 1_000
# A snapshot also waits for changes worth a quarter of the tree's size, so that its cost per write stays small.
SNAPSHOT_TREE_DIVISOR = 4
# The minimum time between snapshots, so that creating thousands of partitions causes one or two, not ten.
SNAPSHOT_PAUSE_S = 1.0
REFILL_INTERVAL_S = 2.0  # How often a disk reserve that is not full takes the free space.
SYNC_RETRY_S = 0.1  # The delay before retrying an fsync that lacked a file descriptor.
# A clean shutdown takes a snapshot if startup would have to replay this many changes.
SNAPSHOT_ON_CLOSE = 500
# The timeout logged for in-process sessions. They never expire here, but a ZooKeeper that reads the log needs one.
SESSION_TIMEOUT_MS = 18_000

Sync = Literal["always", "background"]
RunBlocking = Callable[[Callable[[], None]], Awaitable[None]]
StartBlocking = Callable[[Callable[[], None], Callable[[OSError | None], None]], None]
"""Runs the first function in a thread, then calls the second on the event loop with its error or None."""


class Statistics(NamedTuple):
    """The current sizes, and counters since the database was opened."""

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
    """A listener for changes of the database. Its methods must not block, raise or write."""

    def applied(self, txn: Txn, events: tuple[WatchEvent, ...]) -> None:
        """Handle a transaction that has been applied but may not be durable yet. Calls are in zxid order."""

    def synced(self) -> None:
        """Handle an increase of `durable_zxid` or `committed_zxid`."""

    def database_closed(self) -> None:
        """Handle the end of the database, after which no operation succeeds."""


class Database:
    """A data directory that this process has locked. Create one with `open`."""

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
        self.recovered_zxid = storage.last_zxid  # The last transaction of earlier processes.
        self.ended_sessions: tuple[int, ...] = ()  # The sessions that opening closed.
        self.snapshot_every = SNAPSHOT_EVERY
        self.failure: OSError | None = None  # The error that closed the database, if one did.
        self.on_write_error: Callable[[OSError], None] = lambda error: None  # Called when an append fails.
        self.durable_zxid = 0 if storage.is_dirty else storage.last_zxid
        # Clients may see transactions up to here: they are flushed or, in an ensemble, committed by a majority.
        self.committed_zxid = self.durable_zxid
        self.is_member = False
        self._committed = trio.Event()  # Set and replaced by each `commit`.
        self.tree = tree
        self.sessions = sessions
        self.storage = storage
        self.now_ms = now_ms
        self._observers: dict[Observer, None] = {}
        self._closed = trio.Event()
        self._warned_zxid = -1  # `durable_zxid` at the last warning about a postponed fsync.
        self._is_closing = False  # `close` has been called.
        self._syncing: trio.Event | None = None  # Set when the running fsync ends.
        self._snapshotting: trio.Event | None = None  # Set when the running snapshot ends.
        self._threads = trio.CapacityLimiter(2)  # An fsync and a snapshot never wait for other threads.
        self.run_blocking = run_blocking or self._in_thread
        self._work = trio.Event()  # Wakes `run`.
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
        on_open: Callable[[Database], None] | None = None,
        is_member: bool = False,
        on_replay: Callable[[Txn], None] | None = None,
        lock: FileLock | None = None,
        log_directory: str | None = None,
    ) -> Database:
        """Open or create the database, and close the in-process sessions of earlier processes.

        This is synchronous, and does not wait for the log to be flushed.

        Args:
            now_ms: The wall clock, for ctime, mtime and session IDs.
            run_blocking: Runs blocking file operations. The default uses a worker thread.
            reserve_bytes: The disk space to set aside for writes on a full disk.
            on_open: Called before any other write. It may write, and may raise the same errors as this method.
            is_member: The server is part of an ensemble (zk/ensemble), so it writes nothing until a leader tells it to.
            on_replay: Called with each transaction after the latest snapshot.
            lock: The directory's lock, from `Storage.close_keeping_lock`.
            log_directory: ZooKeeper's dataLogDir; None keeps the log in `directory`.

        Raises:
            DirectoryInUse, ForeignDirectory, CorruptStore, StorageError, OSError: The directory cannot be used.
        """
        database = cls._load(
            files,
            directory.rstrip("/") or "/",
            log_directory,
            now_ms,
            run_blocking,
            on_replay,
            lock,
            is_member,
        )
        database.sync = sync
        database.is_member = is_member
        database.snapshot_every = snapshot_every
        try:
            if reserve_bytes:
                database.storage.allocate_reserve(reserve_bytes)
            if on_open is not None:
                on_open(database)
            if not is_member:
                database.storage.forget_membership()
                database.close_stale_sessions()
        except BaseException:
            database.storage.close()
            raise
        return database

    def close_stale_sessions(self, include_network_sessions: bool = False) -> None:
        """Close earlier processes' in-process sessions, and delete the ephemerals of closed sessions.

        Args:
            include_network_sessions: Also close the network sessions, for callers whose clients cannot resume them.

        Raises:
            StorageError: The log cannot be written.
        """
        self.ended_sessions = tuple(
            [each for each in self.sessions.ids() if include_network_sessions or is_embedded(each)]
        )
        orphaned = self.tree.ephemerals.keys() - self.sessions.ids()
        for session_id in (*self.ended_sessions, *orphaned):
            self.submit(CloseSession(), session_id)

    @classmethod
    def _load(
        cls,
        files: Files,
        directory: str,
        log_directory: str | None,
        now_ms: Callable[[], int],
        run_blocking: RunBlocking | None,
        on_replay: Callable[[Txn], None] | None,
        lock: FileLock | None,
        is_member: bool,
    ) -> Database:
        tree = Tree()
        sessions = SessionTable()

        def restore(snapshot: Snapshot) -> None:
            try:
                tree.load(snapshot.zxid, snapshot.nodes)
            except KeyError as error:
                raise CorruptStore(f"{directory}: the znode {error} in the snapshot has no parent") from None
            for session_id, timeout_ms in snapshot.sessions.items():
                sessions.add(session_id, timeout_ms, 0)  # `run` starts the timeout.

        def apply(txn: Txn) -> None:
            tree.apply(txn)
            sessions.apply(txn, 0)
            if on_replay is not None:
                on_replay(txn)

        storage, recovery = Storage.open(
            files, directory, restore, apply, lock, log_directory, is_standalone=not is_member
        )
        return cls(storage, tree, sessions, now_ms, recovery, run_blocking)

    # -- sessions

    def connect(self) -> EmbeddedStore:
        """Return a store with a new in-process session. Raise StorageError or SessionExpired."""
        from zk.embedded import EmbeddedStore  # noqa: PLC0415

        return EmbeddedStore(self)

    def create_session(self) -> int:
        """Create an in-process session, which lasts until a CloseSession, and return its ID."""
        session_id = self.sessions.next_id(EMBEDDED_SERVER_ID, self.now_ms())
        self.submit(CreateSession(SESSION_TIMEOUT_MS), session_id)
        return session_id

    def create_network_session(self, server_id: int, timeout_ms: int) -> int:
        """Create a session that expires after `timeout_ms` without a touch, and return its ID."""
        session_id = self.sessions.next_id(server_id, self.now_ms())
        self.submit(CreateSession(timeout_ms), session_id)
        self.sessions.touch(session_id, monotonic_ms())
        self.expiry.session_added()
        return session_id

    def observe(self, observer: Observer) -> None:
        self._observers[observer] = None

    def unobserve(self, observer: Observer) -> None:
        self._observers.pop(observer, None)

    # -- writing

    def check_open(self) -> None:
        """Raise SessionExpired if the database is closed."""
        if self._closed.is_set():
            raise SessionExpired(None, "the store is closed" + (f": {self.failure}" if self.failure else ""))

    def submit(
        self, operation: Operation, session_id: int, cxid: int = 0, identities: Identities | None = None
    ) -> Applied:
        """Validate, log and apply an operation atomically. `wait_durable(tree.zxid)` then waits for its fsync.

        Args:
            identities: The client's identities. None skips the ACL checks.

        Raises:
            ZkError: The operation failed and changed nothing.
        """
        self.check_open()
        return self._write(operation, session_id, cxid, identities)

    def _write(
        self, operation: Operation, session_id: int, cxid: int = 0, identities: Identities | None = None
    ) -> Applied:
        return self.append_and_apply(
            prepare_txn(self.tree, operation, session_id, self.now_ms(), cxid, identities)
        )

    def append_and_apply(self, txn: Txn) -> Applied:
        """Log and apply a transaction that this server or its leader prepared. Raise StorageError or BadArguments."""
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
        if self.sync == "background" or self._is_snapshot_due() or self.storage.is_reserve_short:
            self._work.set()
        for observer in tuple(self._observers):
            observer.applied(txn, applied.events)
        return applied

    # -- durability

    async def wait_written(self) -> None:
        """Wait until an in-process write is as durable as `sync` demands. Raise ConnectionLoss."""
        if self.sync == "always":
            await self.wait_durable(self.tree.zxid)

    async def wait_durable(self, zxid: int) -> None:
        """Wait until the log is flushed up to `zxid`. Raise ConnectionLoss if an fsync fails."""
        while self.durable_zxid < zxid:
            if self.failure is not None:
                raise ConnectionLoss(None, f"the transaction log could not be flushed: {self.failure}")
            if self._syncing is not None:
                await self._syncing.wait()
            else:
                await self._sync_once()

    async def _in_thread(self, work: Callable[[], None]) -> None:
        await trio.to_thread.run_sync(work, limiter=self._threads)

    async def _sync_once(self) -> None:
        """Run one fsync, which covers everything written before it starts."""
        await trio.lowlevel.checkpoint_if_cancelled()  # What follows is shielded.
        job = self.begin_sync()
        if job is not None:
            await self.run_with_callback(job.run, partial(self.end_sync, job))
            if self.durable_zxid < job.zxid and self.failure is None:
                await trio.sleep(SYNC_RETRY_S)

    async def run_with_callback(
        self, work: Callable[[], None], done: Callable[[OSError | None], None]
    ) -> None:
        """Run `work` without blocking the loop, then call `done` with its error. Cancellation cannot separate them."""
        with trio.CancelScope(shield=True):
            try:
                await self.run_blocking(work)
            except OSError as error:
                done(error)
            else:
                done(None)

    async def wait_flushed(self) -> None:
        """Wait until the whole log is flushed and no fsync is using its files. Raise ConnectionLoss."""
        await self.wait_durable(self.storage.last_zxid)
        while self._syncing is not None:
            await self._syncing.wait()

    def begin_sync(self) -> SyncJob | None:
        """Return a job that flushes the log, or None if an fsync is in progress or there is nothing to flush.

        The caller may run the job in any thread, and must then pass it to `end_sync`.
        """
        if self._syncing is not None or self.failure is not None:
            return None
        job = self.storage.unsynced()
        if job is None:
            self._mark_durable(self.storage.last_zxid)
        else:
            self._syncing = trio.Event()
        return job

    def _mark_durable(self, zxid: int) -> None:
        self.durable_zxid = zxid
        if not self.is_member:
            self.committed_zxid = zxid

    def commit(self, zxid: int) -> None:
        """Record that a majority of the ensemble has committed everything up to `zxid`."""
        self.committed_zxid = zxid
        self._committed.set()
        self._committed = trio.Event()
        for observer in tuple(self._observers):
            observer.synced()

    def begin_epoch(self, epoch: int) -> None:
        """Restart the zxid counter in a new epoch, above all earlier zxids."""
        self.tree.zxid = self.storage.last_zxid = epoch << 32

    def end_sync(self, job: SyncJob, error: OSError | None = None) -> None:
        """Record the result of a job from `begin_sync`."""
        assert self._syncing is not None, "begin_sync must be called first"
        self._syncing.set()
        self._syncing = None
        if error is None:
            self.storage.synced(job)
            self._mark_durable(job.zxid)
            self._syncs += 1
            for observer in tuple(self._observers):
                observer.synced()
        elif error.errno in OUT_OF_DESCRIPTORS and not self._is_closing:
            if self._warned_zxid != self.durable_zxid:
                self._warned_zxid = self.durable_zxid
                logger.warning("Delaying metadata writes until the transaction log can be flushed: %s", error)
            self.storage.postpone(job)
            self._work.set()  # `run` retries on behalf of callers that do not wait in a task.
        else:
            self.failure = error
            self._mark_closed()

    # -- background work

    async def run(self, *, expires: bool = True) -> None:
        """Flush in the background, expire sessions and take snapshots, until closed or cancelled.

        Args:
            expires: False on a follower, because only the leader expires sessions.
        """
        self.sessions.touch_all(monotonic_ms())
        async with trio.open_nursery() as nursery:
            if expires:
                self.expiry.start(nursery)
            await self._maintain()
            nursery.cancel_scope.cancel()

    async def _maintain(self) -> None:
        while not self.closed:
            with trio.move_on_after(REFILL_INTERVAL_S if self.storage.is_reserve_short else inf):
                await self._work.wait()
            self._work = trio.Event()
            self.storage.refill_reserve()
            with suppress(ConnectionLoss):  # The database has closed, and `failure` has the cause.
                await self.wait_durable(self.tree.zxid)
            if self._is_snapshot_due() and not self.closed:
                await self._take_snapshot()
                with trio.move_on_after(SNAPSHOT_PAUSE_S):
                    await self._closed.wait()

    def _is_snapshot_due(self) -> bool:
        since = self.storage.since_snapshot
        is_long = since >= self.snapshot_every and since >= len(self.tree.nodes) // SNAPSHOT_TREE_DIVISOR
        return is_long or self.storage.needs_compaction

    async def _take_snapshot(self) -> None:
        """Write a snapshot in a worker thread.

        A failure is harmless, because the log has everything. The next attempt follows after the
        usual number of transactions.
        """
        self._snapshotting = trio.Event()
        try:
            self.storage.begin_snapshot()
            snapshot = self.capture_snapshot()
            # A snapshot must contain only committed transactions, because it cannot be truncated like the log.
            while self.is_member and self.committed_zxid < snapshot.zxid:
                await self._committed.wait()
            with trio.CancelScope(shield=True):
                await self._write_snapshot(snapshot)
        except OSError:
            self._snapshot_failures += 1
        else:
            self._snapshots += 1
        finally:
            self._snapshotting.set()
            self._snapshotting = None

    async def _write_snapshot(self, snapshot: Snapshot) -> None:
        """Write a snapshot. On a full disk it borrows from the reserve, and repays it by replacing all older files."""
        storage = self.storage
        encoded = list[bytes]()
        try:
            await self.run_blocking(lambda: storage.write_snapshot(snapshot))
        except OSError as error:
            if error.errno not in OUT_OF_SPACE:
                raise
            await self.run_blocking(lambda: encoded.append(snapshots.encode(snapshot)))
            storage.write_snapshot_to_reserve(encoded.pop())
            await self.run_blocking(lambda: storage.publish_snapshot(snapshot.zxid))
            while self._syncing is not None:
                await self._syncing.wait()
            storage.purge_all(snapshot.zxid)
        finally:
            storage.refill_reserve()

    def capture_snapshot(self) -> Snapshot:
        """Return a snapshot of the current state. Znodes are immutable, so a shallow copy is enough."""
        return Snapshot(self.tree.zxid, dict(self.tree.nodes), self.sessions.timeouts_ms())

    # -- closing

    @property
    def closed(self) -> bool:
        return self._closed.is_set()

    async def close(self) -> None:
        """Close the in-process sessions, flush the log and unlock the directory. Further calls do nothing."""
        if self._is_closing:
            return
        self._is_closing = True
        with trio.CancelScope() as scope:
            scope.shield = True  # An interrupted close would leave the directory locked.
            await self._flush_for_close()
        self.storage.close()

    async def _flush_for_close(self) -> None:
        if not self.closed:
            self._mark_closed()
            if not self.is_member:
                with suppress(StorageError):  # On a full disk, the next startup closes them.
                    for session_id in filter(is_embedded, self.sessions.ids()):
                        self._write(CloseSession(), session_id)
        with suppress(ConnectionLoss):  # `failure` has the cause.
            await self.wait_durable(self.tree.zxid)
        while self._snapshotting is not None:
            await self._snapshotting.wait()
        is_final = not self.is_member or self.committed_zxid >= self.tree.zxid
        if self.failure is None and is_final and self.storage.since_snapshot >= SNAPSHOT_ON_CLOSE:
            await self._take_snapshot()

    def _mark_closed(self) -> None:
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
