"""ZooKeeper clients that share the cluster's metadata store: a counter, a queue, and a watcher of the queue.

No acknowledged write may be lost or applied twice. A write whose response was lost may be applied at most once. Two
clients increment the counter, so that version conflicts are frequent.
"""

from __future__ import annotations

import random
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager

import trio

from tests.simulation.retrying_client import PAUSE_S
from tests.simulation.run_context import Scene, Surprise
from zk.client import ClientStore
from zk.client_session import Connect
from zk.errors import BadVersion, ConnectionLoss, MultiError, NoNode, SessionExpired, ZkError
from zk.operations import Check, SetData

COUNTER, ITEMS = "/others/counter", "/others/items"
COUNTING = 2  # programs
SESSION_MS = 6_000
BROKEN = 0.3  # how often
HEARD_S = 60.0  # within which whoever watches hears of a change
END_S = 60.0


class ZnodeUsers:
    """counted, added: what was acknowledged. perhaps: so many more may count."""

    def __init__(self, scene: Scene) -> None:
        self._scene = scene
        self._cluster = scene.cluster
        self._pace = scene.pace
        self._rng = random.Random(f"{scene.seed} znodes")
        self._counted = self._perhaps = 0
        self._added: dict[str, bytes] = {}  # by path
        self._heard: list[str] = []  # names of items
        self._tried = 0
        self._watching: trio.abc.Stream | None = None  # the connection of who watches

    async def _connect_watcher(self, host: str, port: int) -> trio.abc.Stream:
        self._watching = await self._cluster.network.connect(host, port)
        return self._watching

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
            for work in (*[self._count] * COUNTING, self._watch, self._add):
                nursery.start_soon(self._go_on, work)
            await until.wait()
            await self._hear_all()
            nursery.cancel_scope.cancel()

    async def _go_on(self, work: Callable[[ClientStore], Awaitable[None]]) -> None:
        """One program, until it is cancelled, or the znodes are those of a while ago."""
        async with self._store(self._connect_watcher if work == self._watch else None) as store:
            while not self._scene.took_back:
                try:
                    await store.ensure_paths((COUNTER, ITEMS))
                    while not self._scene.took_back:
                        await work(store)
                except (ConnectionLoss, SessionExpired):
                    await store.renew()
                except NoNode:
                    if not self._scene.took_back:
                        raise
                except ZkError as error:
                    if error.code != ZkError.code:
                        raise
                    await trio.sleep(PAUSE_S)  # the server could not write, and has changed nothing

    async def _count(self, store: ClientStore) -> None:
        await self._pace.rest(2)
        data, stat = await store.get(COUNTER)
        step = SetData(COUNTER, b"%d" % (int(data or b"0") + 1), stat.version)
        self._perhaps += 1
        try:
            if self._rng.random() < 0.5:
                await store.set(*step)
            else:
                await store.multi([Check(COUNTER, stat.version), step._replace(version=-1)])
            self._counted += 1
        except (BadVersion, MultiError):  # the other one was first
            pass
        self._perhaps -= 1

    async def _watch(self, store: ClientStore) -> None:
        changed = trio.Event()
        self._heard, _ = await store.children(ITEMS, lambda _: changed.set())
        await changed.wait()

    async def _add(self, store: ClientStore) -> None:
        """Often just when who watches has no connection. Raises: Surprise."""
        await self._pace.rest(4)
        if self._watching is not None and self._rng.random() < BROKEN:
            await trio.aclose_forcefully(self._watching)
        self._tried += 1
        data = b"%d" % self._tried
        path = await store.create(f"{ITEMS}/item-", data, sequential=True)
        self._added[path] = data
        await self._hear_all()

    async def _hear_all(self) -> None:
        """Returns when who watches has heard of all that was added. Raises: Surprise."""
        with trio.move_on_after(HEARD_S) as patience:
            while not self._scene.took_back and self._unheard():  # noqa: ASYNC110 - others hear
                await trio.sleep(PAUSE_S)
        if patience.cancelled_caught:
            raise Surprise(f"the watcher of {ITEMS} was not notified of {self._unheard()}")

    def _unheard(self) -> set[str]:
        return self._added.keys() - {f"{ITEMS}/{name}" for name in self._heard}

    async def finish(self) -> None:
        """Raises: Surprise."""
        if self._scene.took_back:
            return
        items: dict[str, bytes | None] = {}
        with trio.fail_after(END_S):
            async with self._store() as store:
                await store.ensure_paths((COUNTER, ITEMS))  # a short run may end before anybody has
                names, _ = await store.children(ITEMS)
                for name in names:
                    items[f"{ITEMS}/{name}"], _ = await store.get(f"{ITEMS}/{name}")
                data, _ = await store.get(COUNTER)
        count = int(data or b"0")
        if not self._counted <= count <= self._counted + self._perhaps:
            raise Surprise(
                f"{COUNTER} is {count}, but {self._counted} increments were acknowledged and {self._perhaps} are uncertain"
            )
        if not self._added.items() <= items.items():
            raise Surprise(f"these znodes are lost: {sorted(self._added.keys() - items.keys())}")
        if len({*items.values()}) < len(items):
            raise Surprise(f"an item was added twice to {ITEMS}: {items}")
