"""ZooKeeper clients that share the cluster's metadata store: a counter, a queue, and a watcher of the queue.

No acknowledged write may be lost or applied twice. A write whose response was lost may be applied at most once. Two
clients increment the counter, so that version conflicts are frequent.
"""

from __future__ import annotations

import random
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager

import trio

from tests.programs.simulation.retrying_client import PAUSE_S
from tests.programs.simulation.run_context import InvariantViolation, RunContext
from zk.client import ClientStore
from zk.client_session import Connect
from zk.errors import BadVersion, ConnectionLoss, MultiError, NoNode, SessionExpired, ZkError
from zk.operations import Check, SetData

COUNTER, ITEMS = "/others/counter", "/others/items"
COUNTER_CLIENTS = 2
SESSION_MS = 6_000
DISCONNECTS = 0.3  # the probability that the watcher is disconnected before a write
NOTIFIED_S = 60.0  # the time within which the watcher must be notified
END_S = 60.0


class ZnodeClients:
    """Runs the clients, and tracks their acknowledged and uncertain writes."""

    def __init__(self, context: RunContext) -> None:
        self._context = context
        self._cluster = context.cluster
        self._pace = context.pace
        self._rng = random.Random(f"{context.seed} znodes")
        self._counted = self._uncertain = 0
        self._added: dict[str, bytes] = {}  # by path
        self._notified: list[str] = []  # the items that the watcher has seen
        self._tried = 0
        self._watcher_connection: trio.abc.Stream | None = None

    async def _connect_watcher(self, host: str, port: int) -> trio.abc.Stream:
        self._watcher_connection = await self._cluster.network.connect(host, port)
        return self._watcher_connection

    @asynccontextmanager
    async def _store(self, connect: Connect | None = None) -> AsyncIterator[ClientStore]:
        store = ClientStore(
            "zk:2181",
            timeout_ms=SESSION_MS,
            random_bytes=self._rng.randbytes,
            connect=connect or self._cluster.network.connect,
        )
        async with trio.open_nursery() as nursery:
            nursery.start_soon(store.run)
            yield store
            nursery.cancel_scope.cancel()

    async def run(self, until: trio.Event) -> None:
        async with trio.open_nursery() as nursery:
            for work in (*[self._count] * COUNTER_CLIENTS, self._watch, self._add):
                nursery.start_soon(self._run_client, work)
            await until.wait()
            await self._wait_for_watcher()
            nursery.cancel_scope.cancel()

    async def _run_client(self, work: Callable[[ClientStore], Awaitable[None]]) -> None:
        """Repeat `work` in a session of its own, until cancelled or until the store is restored from a backup."""
        async with self._store(self._connect_watcher if work == self._watch else None) as store:
            while not self._context.restored_backup:
                try:
                    await store.ensure_paths((COUNTER, ITEMS))
                    while not self._context.restored_backup:
                        await work(store)
                except (ConnectionLoss, SessionExpired):
                    await store.renew()
                except NoNode:
                    if not self._context.restored_backup:
                        raise
                except ZkError as error:
                    if error.code != ZkError.code:
                        raise
                    await trio.sleep(PAUSE_S)  # The server could not write, and has changed nothing.

    async def _count(self, store: ClientStore) -> None:
        await self._pace.rest(2)
        data, stat = await store.get(COUNTER)
        step = SetData(COUNTER, b"%d" % (int(data or b"0") + 1), stat.version)
        self._uncertain += 1
        try:
            if self._rng.random() < 0.5:
                await store.set(*step)
            else:
                await store.multi([Check(COUNTER, stat.version), step._replace(version=-1)])
            self._counted += 1
        except (BadVersion, MultiError):  # The other client was first.
            pass
        self._uncertain -= 1

    async def _watch(self, store: ClientStore) -> None:
        changed = trio.Event()
        self._notified, _ = await store.children(ITEMS, lambda _: changed.set())
        await changed.wait()

    async def _add(self, store: ClientStore) -> None:
        """Add an item, often while the watcher is disconnected, and wait for its notification."""
        await self._pace.rest(4)
        if self._watcher_connection is not None and self._rng.random() < DISCONNECTS:
            await trio.aclose_forcefully(self._watcher_connection)
        self._tried += 1
        data = b"%d" % self._tried
        path = await store.create(f"{ITEMS}/item-", data, sequential=True)
        self._added[path] = data
        await self._wait_for_watcher()

    async def _wait_for_watcher(self) -> None:
        """Wait until the watcher has seen every added item."""
        with trio.move_on_after(NOTIFIED_S) as deadline:
            while not self._context.restored_backup and self._not_notified():  # noqa: ASYNC110 - polls the watcher's state
                await trio.sleep(PAUSE_S)
        if deadline.cancelled_caught:
            raise InvariantViolation(f"the watcher of {ITEMS} was not notified of {self._not_notified()}")

    def _not_notified(self) -> set[str]:
        return self._added.keys() - {f"{ITEMS}/{name}" for name in self._notified}

    async def finish(self) -> None:
        """Check that no acknowledged write is lost, and that none was applied twice."""
        if self._context.restored_backup:
            return
        items: dict[str, bytes | None] = {}
        with trio.fail_after(END_S):
            async with self._store() as store:
                # A short run can end before any client has created them.
                await store.ensure_paths((COUNTER, ITEMS))
                names, _ = await store.children(ITEMS)
                for name in names:
                    items[f"{ITEMS}/{name}"], _ = await store.get(f"{ITEMS}/{name}")
                data, _ = await store.get(COUNTER)
        count = int(data or b"0")
        if not self._counted <= count <= self._counted + self._uncertain:
            raise InvariantViolation(
                f"{COUNTER} is {count}, but {self._counted} increments were acknowledged and {self._uncertain} are uncertain"
            )
        if not self._added.items() <= items.items():
            raise InvariantViolation(f"these znodes are lost: {sorted(self._added.keys() - items.keys())}")
        if len({*items.values()}) < len(items):
            raise InvariantViolation(f"an item was added twice to {ITEMS}: {items}")
