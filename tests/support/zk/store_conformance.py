"""The contract of `zk.store.Store`, as a list of checks that every implementation must pass.

Each check gets a store and the path of an empty znode. It works only below that path, so checks can share a real ZooKeeper.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable

import pytest
import trio

from tests.support.waiting import DEADLINE_S
from zk.data import OPEN_ACL_UNSAFE, READ_ACL_UNSAFE, Acl, EventType, KeeperState, Perms, WatchEvent
from zk.errors import (
    BadArguments,
    BadVersion,
    InvalidACL,
    MultiError,
    NoChildrenForEphemerals,
    NodeExists,
    NoNode,
    NotEmpty,
    RuntimeInconsistency,
    SessionExpired,
)
from zk.operations import Check, Create, Delete, SetData
from zk.store import Store

StoreCheck = Callable[[Store, str], Awaitable[None]]
CHECKS: list[StoreCheck] = []


def check(function: StoreCheck) -> StoreCheck:
    CHECKS.append(function)
    return function


class WatchRecorder:
    """A watch that records its events."""

    def __init__(self) -> None:
        self.events: list[WatchEvent] = []
        self._arrived = trio.Event()

    def __call__(self, event: WatchEvent) -> None:
        self.events.append(event)
        self._arrived.set()

    async def take(self) -> tuple[EventType, str | None]:
        """Wait for an event, check that it is the only one, and return its type and path."""
        with trio.fail_after(DEADLINE_S):
            await self._arrived.wait()
        (event,) = self.events
        self.events, self._arrived = [], trio.Event()
        return event.type, event.path


@check
async def null_and_empty_data_are_distinct(store: Store, root: str) -> None:
    for name, data in (("none", None), ("empty", b""), ("some", b"\0\xff")):
        path = f"{root}/{name}"
        assert await store.create(path, data) == path
        got, stat = await store.get(path)
        assert (got, stat.data_length) == (data, len(data or b""))
        for other in (b"", None, b"x"):
            await store.set(path, other)
            assert (await store.get(path))[0] == other


@check
async def stat_counts_versions_children_and_transactions(store: Store, root: str) -> None:
    path = await store.create(f"{root}/a", b"x")
    _, new = await store.get(path)
    assert (new.version, new.cversion, new.aversion, new.num_children) == (0, 0, 0, 0)
    assert new.czxid == new.mzxid == new.pzxid
    assert new.ctime == new.mtime > 0
    assert new.ephemeral_owner == 0
    written = await store.set(path, b"yy")
    assert (written.version, written.data_length, written.czxid) == (1, 2, new.czxid)
    assert written.mzxid > new.mzxid
    await store.create(f"{path}/child")
    await store.delete(f"{path}/child")
    stat = await store.exists(path)
    assert stat is not None
    assert (stat.version, stat.cversion, stat.num_children) == (1, 2, 0)
    assert stat.pzxid > stat.mzxid == written.mzxid


@check
async def operations_on_a_missing_znode_raise_no_node(store: Store, root: str) -> None:
    assert await store.exists(f"{root}/no") is None
    for attempt in (
        store.get(f"{root}/no"),
        store.children(f"{root}/no"),
        store.set(f"{root}/no", b""),
        store.delete(f"{root}/no"),
        store.create(f"{root}/no/child"),
        store.get_acl(f"{root}/no"),
        store.set_acl(f"{root}/no", OPEN_ACL_UNSAFE),
    ):
        with pytest.raises(NoNode):
            await attempt


@check
async def second_create_raises_node_exists(store: Store, root: str) -> None:
    await store.create(f"{root}/a", b"first")
    with pytest.raises(NodeExists):
        await store.create(f"{root}/a", b"second")
    assert (await store.get(f"{root}/a"))[0] == b"first"


@check
async def wrong_version_rejects_set_and_delete(store: Store, root: str) -> None:
    path = await store.create(f"{root}/a")
    assert (await store.set(path, b"1", version=0)).version == 1
    for attempt in (store.set(path, b"2", version=0), store.delete(path, version=0)):
        with pytest.raises(BadVersion):
            await attempt
    assert (await store.set(path, b"3", version=-1)).version == 2
    await store.delete(path, version=2)
    assert await store.exists(path) is None


@check
async def znode_with_children_cannot_be_deleted(store: Store, root: str) -> None:
    await store.create(f"{root}/a")
    await store.create(f"{root}/a/b")
    names, stat = await store.children(f"{root}/a")
    assert (names, stat.num_children) == (["b"], 1)
    with pytest.raises(NotEmpty):
        await store.delete(f"{root}/a")
    await store.delete(f"{root}/a/b")
    await store.delete(f"{root}/a")


@check
async def ephemeral_has_an_owner_and_no_children(store: Store, root: str) -> None:
    path = await store.create(f"{root}/e", ephemeral=True)
    stat = await store.exists(path)
    assert stat is not None
    assert stat.ephemeral_owner == store.session_id != 0
    with pytest.raises(NoChildrenForEphemerals):
        await store.create(f"{path}/child")


@check
async def sequence_numbers_are_never_reused(store: Store, root: str) -> None:
    first = await store.create(f"{root}/s-", sequential=True)
    assert first == f"{root}/s-0000000000"
    await store.create(f"{root}/other")  # This also takes a number.
    third = await store.create(f"{root}/s-", b"x", sequential=True, ephemeral=True)
    assert third == f"{root}/s-0000000002"
    await store.delete(third)
    assert await store.create(f"{root}/t", sequential=True) == f"{root}/t0000000003"
    await store.create(f"{root}/dir")
    assert await store.create(f"{root}/dir/", sequential=True) == f"{root}/dir/0000000000"


@check
async def illegal_paths_are_rejected(store: Store, root: str) -> None:
    for path in (
        "",
        "a",
        f"{root}/",
        f"{root}//a",
        f"{root}/.",
        f"{root}/../a",
        f"{root}/a\0b",
        f"{root}/\x7f",
    ):
        for attempt in (store.create(path), store.get(path), store.exists(path), store.delete(path)):
            with pytest.raises(BadArguments):
                await attempt
    for path in (f"{root}/...", f"{root}/.a", f"{root}/<default>", f"{root}/a%20b", f"{root}/ä€"):
        await store.create(path)
    with pytest.raises(NodeExists):
        await store.create("/")


@check
async def multi_applies_all_operations(store: Store, root: str) -> None:
    await store.create(f"{root}/old", b"")
    results = await store.multi(
        [
            Check(f"{root}/old", 0),
            Create(f"{root}/new", None),
            SetData(f"{root}/new", b"x", 0),
            Create(f"{root}/new/s", sequential=True),
            Delete(f"{root}/old"),
        ]
    )
    assert results[:2] == [None, f"{root}/new"]
    assert results[3:] == [f"{root}/new/s0000000000", None]
    _, stat = await store.get(f"{root}/new")
    assert results[2] == stat._replace(cversion=0, num_children=0)
    assert (stat.version, stat.czxid, stat.mzxid, stat.pzxid) == (1, stat.czxid, stat.czxid, stat.czxid)
    assert await store.exists(f"{root}/old") is None
    assert await store.multi([]) == []


@check
async def failed_multi_applies_nothing(store: Store, root: str) -> None:
    await store.create(f"{root}/a", b"1")
    before = await store.get(f"{root}/a"), await store.exists(root)
    recorder = WatchRecorder()
    await store.get(f"{root}/a", recorder)
    with pytest.raises(MultiError) as raised:
        await store.multi(
            [
                SetData(f"{root}/a", b"2"),
                Create(f"{root}/a/s", sequential=True),
                Delete(f"{root}/a", 0),
                Create(f"{root}/z"),
            ]
        )
    assert raised.value.index == 2
    assert isinstance(raised.value.error, BadVersion)
    assert raised.value.results == (0, 0, BadVersion.code, RuntimeInconsistency.code)
    assert (await store.get(f"{root}/a"), await store.exists(root)) == before
    assert recorder.events == []
    assert await store.create(f"{root}/a/s", sequential=True) == f"{root}/a/s0000000000"


@check
async def data_watches_fire_once(store: Store, root: str) -> None:
    path = await store.create(f"{root}/a")
    recorder = WatchRecorder()
    await store.get(path, recorder)
    await store.exists(path, recorder)  # The same watch again, which still fires once.
    await store.create(f"{path}/child")  # A data watch ignores this.
    await store.set(path, b"x")
    assert await recorder.take() == (EventType.NODE_DATA_CHANGED, path)
    await store.set(path, b"y")
    assert recorder.events == []
    await store.exists(path, recorder)
    await store.delete(f"{path}/child")
    await store.delete(path)
    assert await recorder.take() == (EventType.NODE_DELETED, path)


@check
async def exists_watch_fires_on_creation(store: Store, root: str) -> None:
    recorder = WatchRecorder()
    assert await store.exists(f"{root}/a", recorder) is None
    for read in (store.get(f"{root}/a", recorder), store.children(f"{root}/a", recorder)):
        with pytest.raises(NoNode):
            await read
    await store.multi([Create(f"{root}/a"), SetData(f"{root}/a", b"x")])
    assert await recorder.take() == (EventType.NODE_CREATED, f"{root}/a")
    await store.create(f"{root}/a/b")
    await store.set(f"{root}/a", b"y")
    assert recorder.events == []


@check
async def child_watches_fire_on_creation_and_deletion(store: Store, root: str) -> None:
    recorder = WatchRecorder()
    await store.create(f"{root}/a", b"")
    await store.children(f"{root}/a", recorder)
    await store.set(f"{root}/a", b"x")  # A child watch ignores this.
    await store.create(f"{root}/a/b")
    assert await recorder.take() == (EventType.NODE_CHILDREN_CHANGED, f"{root}/a")
    await store.children(f"{root}/a", recorder)
    await store.set(f"{root}/a/b", b"x")
    await store.delete(f"{root}/a/b")
    assert await recorder.take() == (EventType.NODE_CHILDREN_CHANGED, f"{root}/a")
    await store.children(f"{root}/a", recorder)
    await store.get(f"{root}/a", recorder)
    await store.delete(f"{root}/a")
    assert await recorder.take() == (EventType.NODE_DELETED, f"{root}/a")


@check
async def persistent_watch_fires_until_it_is_removed(store: Store, root: str) -> None:
    recorder = WatchRecorder()
    path = f"{root}/a"
    await store.add_watch(path, recorder)
    await store.create(path)
    assert await recorder.take() == (EventType.NODE_CREATED, path)
    await store.set(path, b"x")
    assert await recorder.take() == (EventType.NODE_DATA_CHANGED, path)
    await store.create(f"{path}/b")
    assert await recorder.take() == (EventType.NODE_CHILDREN_CHANGED, path)
    await store.set(f"{path}/b", b"x")  # A watch that is not recursive ignores this.
    await store.remove_watch(path, recorder)
    await store.set(path, b"y")
    await store.remove_watch(path, recorder)
    await store.sync(path)
    assert recorder.events == []


@check
async def recursive_watch_fires_for_all_descendants(store: Store, root: str) -> None:
    events: list[tuple[EventType, str | None]] = []
    await store.create(f"{root}/a")

    def record(event: WatchEvent) -> None:
        events.append((event.type, event.path))

    once = WatchRecorder()
    await store.add_watch(f"{root}/a", record, recursive=True)
    await store.children(f"{root}/a", once)
    await store.create(f"{root}/ab")  # A sibling, not a descendant.
    await store.create(f"{root}/a/b")
    await store.create(f"{root}/a/b/c")
    await store.set(f"{root}/a", b"x")
    await store.delete(f"{root}/a/b/c")
    await store.sync(root)
    assert events == [
        (EventType.NODE_CREATED, f"{root}/a/b"),
        (EventType.NODE_CREATED, f"{root}/a/b/c"),
        (EventType.NODE_DATA_CHANGED, f"{root}/a"),
        (EventType.NODE_DELETED, f"{root}/a/b/c"),
    ]
    assert await once.take() == (EventType.NODE_CHILDREN_CHANGED, f"{root}/a")
    await store.remove_watch(f"{root}/a", record)
    await store.delete(f"{root}/a/b")
    await store.sync(root)
    assert len(events) == 4


@check
async def acls_are_stored_and_validated(store: Store, root: str) -> None:
    mine = (Acl(Perms.READ | Perms.WRITE | Perms.ADMIN, "world", "anyone"),)
    await store.create(f"{root}/open")
    await store.create(f"{root}/mine", acl=mine + mine)
    assert (await store.get_acl(f"{root}/open"))[0] == OPEN_ACL_UNSAFE
    assert (await store.get_acl(f"{root}/mine"))[0] == mine
    stat = await store.set_acl(f"{root}/open", mine, version=0)
    assert (stat.aversion, stat.version) == (1, 0)
    with pytest.raises(BadVersion):
        await store.set_acl(f"{root}/open", READ_ACL_UNSAFE, version=0)
    for wrong in ((), (Acl(31, "world", "me"),), (Acl(31, "digest", "me"),), (Acl(31, "nobody", "knows"),)):
        with pytest.raises(InvalidACL):
            await store.create(f"{root}/wrong", acl=wrong)


@check
async def ensure_paths_creates_parents(store: Store, root: str) -> None:
    await store.create(f"{root}/there", b"data")
    wanted = [f"{root}/there", f"{root}/a/b/c", f"{root}/a/d"]
    assert await store.missing(wanted) == wanted[1:]
    await store.ensure_paths(wanted)
    assert await store.missing(wanted) == []
    assert sorted((await store.children(f"{root}/a"))[0]) == ["b", "d"]
    assert (await store.get(f"{root}/a/b/c"))[0] is None
    assert (await store.get(f"{root}/there"))[0] == b"data"


@check
async def concurrent_creates_get_consecutive_sequence_numbers(store: Store, root: str) -> None:
    created: list[str] = []

    async def create_one() -> None:
        created.append(await store.create(f"{root}/n", sequential=True))

    async with trio.open_nursery() as nursery:
        for _ in range(50):
            nursery.start_soon(create_one)
    assert sorted(created) == [f"{root}/n{number:010d}" for number in range(50)]


@check
async def closed_store_rejects_all_operations(store: Store, root: str) -> None:
    await store.create(f"{root}/e", ephemeral=True)
    recorder = WatchRecorder()
    await store.get(f"{root}/e", recorder)
    states: list[KeeperState] = []
    store.listen(states.append)
    assert not store.closed
    assert store.state is KeeperState.SYNC_CONNECTED
    await store.close()
    await store.close()
    await store.wait_closed()
    assert store.closed
    assert states == [KeeperState.CLOSED] == [store.state]
    event_types = [event.type for event in recorder.events]
    # The event depends on whether the deletion arrives before the session ends.
    assert event_types in ([EventType.NODE_DELETED], [EventType.NONE])
    for attempt in (
        store.get(root),
        store.exists(root),
        store.create(f"{root}/a"),
        store.multi([Check(root)]),
        store.renew(),
    ):
        with pytest.raises(SessionExpired):
            await attempt
