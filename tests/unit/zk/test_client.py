"""`ClientStore` against our server: the store contract, and reconnection after broken connections."""

from __future__ import annotations

from typing import Any

import pytest
import trio
import trio.testing

from tests.support.waiting import DEADLINE_MS
from tests.support.zk.standalone_server import standalone_server
from tests.support.zk.store_conformance import CHECKS, StoreCheck, WatchRecorder
from zk.client import parse_connect
from zk.client_session import Address, Credential
from zk.data import Acl, EventType, KeeperState, Perms, WatchEvent
from zk.errors import ConnectionLoss, NoAuth, SessionExpired
from zk.operations import CloseSession


@pytest.mark.parametrize("chroot", ["", "/kafka"])
@pytest.mark.parametrize("store_check", CHECKS, ids=lambda check: check.__name__)
async def test_client_passes_the_store_contract(store_check: StoreCheck, chroot: str) -> None:
    async with standalone_server() as standalone:
        await standalone.database.connect().ensure_paths([f"{chroot}/root"])
        await store_check(standalone.client(chroot, timeout_ms=DEADLINE_MS), "/root")


def test_connect_string_is_parsed_as_in_kafka() -> None:
    two = [Address("a", 1), Address("b", 2181)]
    assert parse_connect("a:1, b") == (two, "")
    assert parse_connect("a:1,b/") == (two, "")
    assert parse_connect("a:1,b:2181/kafka/x/") == (two, "/kafka/x")
    assert parse_connect("[::1]:7/k") == ([Address("::1", 7)], "/k")
    assert parse_connect("[::1]") == ([Address("::1", 2181)], "")
    for wrong in ("", "/kafka", "a:x", "a:0", ":1", "a:1//b"):
        with pytest.raises(ValueError, match=r"HOST:PORT|znode path"):
            parse_connect(wrong)


async def test_session_survives_a_reconnect_and_watches_get_the_missed_events(
    autojump_clock: Any,
) -> None:
    async with standalone_server() as standalone:
        store, other = standalone.client(), standalone.database.connect()
        states: list[KeeperState] = []
        store.listen(states.append)
        await store.create("/e", ephemeral=True)
        for path in ("/data", "/children", "/gone", "/same"):
            await store.create(path)
        recorders = {
            path: WatchRecorder() for path in ("/data", "/children", "/gone", "/same", "/new", "/never")
        }
        for path in ("/data", "/gone", "/same", "/new", "/never"):
            await store.exists(path, recorders[path])
        await store.children("/children", recorders["/children"])
        events: list[WatchEvent] = []
        await store.add_watch("/same", events.append)
        session_id = store.session_id
        standalone.network.is_open = False
        standalone.network.cut()
        await trio.testing.wait_all_tasks_blocked()
        assert store.state is KeeperState.DISCONNECTED
        await other.set("/data", b"x")
        await other.create("/children/one")
        await other.delete("/gone")
        await other.create("/new")
        await trio.sleep(2)
        standalone.network.is_open = True
        assert (await store.get("/data"))[0] == b"x"
        assert await recorders["/data"].take() == (EventType.NODE_DATA_CHANGED, "/data")
        assert await recorders["/children"].take() == (EventType.NODE_CHILDREN_CHANGED, "/children")
        assert await recorders["/gone"].take() == (EventType.NODE_DELETED, "/gone")
        assert await recorders["/new"].take() == (EventType.NODE_CREATED, "/new")
        assert recorders["/same"].events == recorders["/never"].events == []
        assert [(event.type, event.state) for event in events] == [
            (EventType.NONE, KeeperState.SYNC_CONNECTED)
        ]
        await other.set("/same", b"x")
        assert await recorders["/same"].take() == (EventType.NODE_DATA_CHANGED, "/same")
        assert store.session_id == session_id
        assert await store.exists("/e")
        assert states == [KeeperState.SYNC_CONNECTED, KeeperState.DISCONNECTED, KeeperState.SYNC_CONNECTED]


async def test_renew_succeeds_if_the_session_is_abandoned_again_meanwhile(autojump_clock: Any) -> None:
    """A broker abandons its session when it finds that the servers are behind what it has seen."""
    async with standalone_server() as standalone, trio.open_nursery() as nursery:
        store = standalone.client(timeout_ms=6000)
        await store.create("/e", ephemeral=True)
        standalone.network.is_open = False
        store.abandon_session()

        @nursery.start_soon
        async def abandon_again() -> None:
            await trio.sleep(1)
            store.abandon_session()
            standalone.network.is_open = True

        await store.renew()
        assert store.state is KeeperState.SYNC_CONNECTED


async def test_expired_session_is_reported_and_can_be_renewed(autojump_clock: Any) -> None:
    async with standalone_server() as standalone:
        store = standalone.client(timeout_ms=6000)
        states: list[KeeperState] = []
        store.listen(states.append)
        await store.create("/e", ephemeral=True)
        recorder = WatchRecorder()
        await store.exists("/other", recorder)
        standalone.network.is_open = False
        standalone.network.cut()
        await trio.sleep(7)
        assert standalone.database.sessions.ids() == []
        standalone.network.is_open = True
        with pytest.raises(SessionExpired):
            await store.get("/")
        await store.wait_closed()
        assert (store.state, store.closed) == (KeeperState.EXPIRED, True)
        assert [(event.type, event.state) for event in recorder.events] == [
            (EventType.NONE, KeeperState.EXPIRED)
        ]
        with pytest.raises(SessionExpired):
            await store.create("/e", ephemeral=True)
        await store.renew()
        assert not store.closed
        await store.create("/e", ephemeral=True)
        assert states == [
            KeeperState.SYNC_CONNECTED,
            KeeperState.DISCONNECTED,
            KeeperState.EXPIRED,
            KeeperState.SYNC_CONNECTED,
        ]


async def test_pings_keep_an_idle_session_and_a_hung_server_is_detected_before_it_expires(
    autojump_clock: Any,
) -> None:
    async with standalone_server() as standalone:
        store = standalone.client(timeout_ms=6000)
        await store.create("/e", ephemeral=True)
        await trio.sleep(60)
        assert store.state is KeeperState.SYNC_CONNECTED
        assert await store.exists("/e")
        # The server hangs: it sends no response, and the stream stays open.
        for connection in standalone.server.connections:
            connection.transport.send = lambda buffers, size: 0
        standalone.network.is_open = False
        lost = trio.Event()
        store.listen(lambda state: lost.set())
        hung_at = trio.current_time()
        await lost.wait()
        assert store.state is KeeperState.DISCONNECTED
        assert trio.current_time() - hung_at <= 4.001  # Two thirds of the session timeout.
        assert store.session_id in standalone.database.sessions


async def test_connection_loss_fails_writes_in_flight_and_retries_reads(autojump_clock: Any) -> None:
    async with standalone_server() as standalone:
        store = standalone.client()
        await store.create("/a", b"x")
        outcomes: dict[str, Any] = {}

        async def attempt(name: str, call: Any) -> None:
            try:
                outcomes[name] = await call
            except ConnectionLoss as error:
                outcomes[name] = error

        async with trio.open_nursery() as nursery:
            nursery.start_soon(attempt, "write", store.set("/a", b"y"))
            nursery.start_soon(attempt, "read", store.get("/a"))
            link = store._link
            while not link._in_flight:
                await trio.lowlevel.checkpoint()
            standalone.network.cut()
        assert isinstance(outcomes["write"], ConnectionLoss)
        assert outcomes["read"][0] in (b"x", b"y")
        assert await store.create("/b") == "/b"


async def test_credentials_grant_access_and_are_resent_after_a_reconnect() -> None:
    async with standalone_server() as standalone:
        owner = standalone.client(credentials=[Credential("digest", b"me:secret")], timeout_ms=DEADLINE_MS)
        stranger = standalone.client(timeout_ms=DEADLINE_MS)
        await owner.create("/mine", b"x", acl=(Acl(Perms.ALL, "auth", ""),))
        assert (await owner.get("/mine"))[0] == b"x"
        standalone.network.cut()
        assert (await owner.get("/mine"))[0] == b"x"  # The client has authenticated again.
        for attempt in (stranger.get("/mine"), stranger.set("/mine", b""), stranger.create("/mine/a")):
            with pytest.raises(NoAuth):
                await attempt


async def test_client_notices_at_once_that_the_server_closed_its_session(autojump_clock: Any) -> None:
    async with standalone_server() as standalone:
        store = standalone.client()
        await store.create("/e", ephemeral=True)
        standalone.database.submit(CloseSession(), store.session_id)
        with trio.fail_after(1):
            await store.wait_closed()
        assert store.state is KeeperState.EXPIRED
