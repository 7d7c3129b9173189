"""A `Store` that is one session of an in-process `Database`. Any number of them can share a database.

Reads see applied transactions even before they are durable. That is safe: the reader dies with the same process, and any
write that depends on the read comes later in the log. Writes wait as the database's `sync` mode demands.

A session lasts until it is closed. Tests and simulations can expire it with `expire`.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress

import trio

from zk.data import OPEN_ACL_UNSAFE, Acl, EventType, KeeperState, Stat, WatchEvent, check_path, parent_of
from zk.database import SNAPSHOT_EVERY, Database, RunBlocking, Sync
from zk.errors import ConnectionLoss, NoNode, SessionExpired, StorageError
from zk.files import Files
from zk.operations import (
    CloseSession,
    Create,
    Delete,
    Multi,
    Operation,
    SetAcl,
    SetData,
    Step,
    check_arguments,
)
from zk.store import StateListener, Watch
from zk.transactions import CloseSessionTxn, Txn
from zk.tree import Applied, Node
from zk.watches import Mode, Watches


class EmbeddedStore:
    """An in-process store. Create one with `Database.connect` or with `open`."""

    def __init__(self, database: Database, *, owns_database: bool = False) -> None:
        """Create a session. With `owns_database`, `close` also closes the database."""
        self.database = database
        self._owns_database = owns_database
        self._watches: Watches[Watch] = Watches()
        self._listeners: list[StateListener] = []
        self._state = KeeperState.SYNC_CONNECTED
        self._ended = trio.Event()
        self._session_id = database.create_session()
        database.observe(self)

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
    ) -> EmbeddedStore:
        """Open a database for this store alone. See `Database.open` for the arguments and errors."""
        database = Database.open(
            directory,
            now_ms=now_ms,
            files=files,
            sync=sync,
            snapshot_every=snapshot_every,
            run_blocking=run_blocking,
        )
        try:
            return cls(database, owns_database=True)
        except BaseException:
            database.storage.close()
            raise

    # -- the session

    @property
    def session_id(self) -> int:
        return self._session_id

    @property
    def state(self) -> KeeperState:
        return self._state

    @property
    def lives_until(self) -> float:
        return math.inf if self._state is KeeperState.SYNC_CONNECTED else 0.0

    @property
    def closed(self) -> bool:
        return self._ended.is_set()

    async def wait_closed(self) -> None:
        await self._ended.wait()

    def listen(self, listener: StateListener) -> None:
        self._listeners.append(listener)

    async def renew(self) -> None:
        if self._state is KeeperState.CLOSED:
            self._check_open()
        if self._state is KeeperState.EXPIRED:
            self._session_id = self.database.create_session()
            self.database.observe(self)
            self._ended = trio.Event()
            self._set_state(KeeperState.SYNC_CONNECTED)
            await self.database.wait_written()

    def expire(self) -> None:
        """End the session as if it had timed out. Raise StorageError."""
        if not self.closed:
            self.database.submit(CloseSession(), self._session_id)

    async def close(self) -> None:
        if not self.closed:
            with suppress(StorageError):  # On a full disk, the next startup closes the session.
                self._end_session(KeeperState.CLOSED)
                self.database.submit(CloseSession(), self._session_id)
        elif self._state is not KeeperState.CLOSED:
            self._set_state(KeeperState.CLOSED)
        if self._owns_database:
            await self.database.close()
        else:
            with suppress(ConnectionLoss):
                await self.database.wait_written()

    def _end_session(self, state: KeeperState) -> None:
        self.database.unobserve(self)
        self._ended.set()
        self._set_state(state)
        for watch in self._watches.clear():
            watch(WatchEvent(EventType.NONE, None, -1, state))

    def _set_state(self, state: KeeperState) -> None:
        self._state = state
        for listener in tuple(self._listeners):
            listener(state)

    # -- Observer

    def applied(self, txn: Txn, events: tuple[WatchEvent, ...]) -> None:
        for watch, event in self._watches.trigger(events):
            watch(event)
        if txn.session_id == self._session_id and isinstance(txn.body, CloseSessionTxn):
            self._end_session(KeeperState.EXPIRED)

    def synced(self) -> None:
        """Do nothing: writers wait in `Database.wait_written`."""

    def database_closed(self) -> None:
        self._end_session(KeeperState.EXPIRED if self.database.failure else KeeperState.CLOSED)

    # -- reading

    def _check_open(self) -> None:
        if self._ended.is_set():
            self.database.check_open()
            raise SessionExpired(None, f"the session 0x{self._session_id:x} has ended")

    def _node(self, path: str) -> Node:
        """Return a znode, or raise SessionExpired, BadArguments or NoNode."""
        self._check_open()
        node = self.database.tree.nodes.get(path)
        if node is None:
            check_path(path)
            raise NoNode(path)
        return node

    async def get(self, path: str, watch: Watch | None = None) -> tuple[bytes | None, Stat]:
        node = self._node(path)
        if watch is not None:
            self._watches.watch_data(path, watch)
        return node.data, self.database.tree.stat(path, node)

    async def exists(self, path: str, watch: Watch | None = None) -> Stat | None:
        self._check_open()
        node = self.database.tree.nodes.get(path)
        if node is None:
            check_path(path)
        if watch is not None:
            self._watches.watch_data(path, watch)
        return None if node is None else self.database.tree.stat(path, node)

    async def missing(self, paths: Iterable[str]) -> list[str]:
        return [path for path in paths if await self.exists(path) is None]

    async def children(self, path: str, watch: Watch | None = None) -> tuple[list[str], Stat]:
        node = self._node(path)
        if watch is not None:
            self._watches.watch_children(path, watch)
        return self.database.tree.children(path), self.database.tree.stat(path, node)

    async def get_acl(self, path: str) -> tuple[tuple[Acl, ...], Stat]:
        node = self._node(path)
        return node.acl, self.database.tree.stat(path, node)

    async def sync(self, path: str = "/") -> None:
        self._check_open()
        check_path(path)

    async def add_watch(self, path: str, watch: Watch, *, recursive: bool = False) -> None:
        self._check_open()
        check_path(path)
        self._watches.watch_persistent(path, watch, Mode.RECURSIVE if recursive else Mode.PERSISTENT)

    async def remove_watch(self, path: str, watch: Watch) -> None:
        self._check_open()
        self._watches.remove(path, watch)

    # -- writing

    async def create(
        self,
        path: str,
        data: bytes | None = None,
        *,
        ephemeral: bool = False,
        sequential: bool = False,
        acl: Sequence[Acl] = OPEN_ACL_UNSAFE,
    ) -> str:
        applied = await self._submit(Create(path, data, ephemeral, sequential, tuple(acl)))
        created = applied.results[0].path
        assert created is not None
        return created

    async def set(self, path: str, data: bytes | None, version: int = -1) -> Stat:
        return _stat(await self._submit(SetData(path, data, version)))

    async def set_acl(self, path: str, acl: Sequence[Acl], version: int = -1) -> Stat:
        return _stat(await self._submit(SetAcl(path, tuple(acl), version)))

    async def delete(self, path: str, version: int = -1) -> None:
        await self._submit(Delete(path, version))

    async def multi(self, operations: Iterable[Step]) -> list[str | Stat | None]:
        steps = tuple(operations)
        if not steps:
            return []
        applied = await self._submit(Multi(steps))
        return [
            result.path if isinstance(step, Create) else result.stat
            for step, result in zip(steps, applied.results, strict=True)
        ]

    async def ensure_paths(self, paths: Iterable[str]) -> None:
        """Create the missing znodes, with their parents, and wait for one fsync."""
        self._check_open()
        for path in paths:
            check_path(path)
            self._ensure(path)
        await self.database.wait_written()

    def _ensure(self, path: str) -> None:
        if path not in self.database.tree.nodes:
            self._ensure(parent_of(path))
            self.database.submit(Create(path), self._session_id)

    async def _submit(self, operation: Operation) -> Applied:
        self._check_open()
        check_arguments(operation)
        applied = self.database.submit(operation, self._session_id)
        await self.database.wait_written()
        return applied


def _stat(applied: Applied) -> Stat:
    stat = applied.results[0].stat
    assert stat is not None
    return stat
