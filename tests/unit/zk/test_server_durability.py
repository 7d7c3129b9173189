"""The server responds in order, and only after the disk has what a response shows."""

from __future__ import annotations

import errno
from itertools import pairwise
from pathlib import Path
from typing import Any

import pytest
import trio
import trio.testing

from pykbroker.testing.simulated.disk import MemoryDisk, failure
from tests.support.waiting import DEADLINE_S
from tests.support.zk.raw_client import RawClient, connect_raw, create
from tests.support.zk.standalone_server import standalone_server
from zk import proto, schemas
from zk.data import OPEN_ACL_UNSAFE, EventType
from zk.database import Database
from zk.errors import NoNode, Unimplemented
from zk.operations import Create, Multi
from zk.proto import Flags, Op

pytestmark = pytest.mark.usefixtures("each_transport")


@pytest.mark.slower
async def test_pipelined_requests_get_ordered_responses_and_share_fsyncs(tmp_path: Path) -> None:
    async with standalone_server(directory=tmp_path) as standalone:
        clients = [await connect_raw(standalone) for _ in range(8)]

        async def pipeline(client: RawClient) -> None:
            body = proto.build(
                schemas.CreateRequest, path="/n-", data=b"x", acl=OPEN_ACL_UNSAFE, flags=Flags.SEQUENTIAL
            )
            packets = [proto.request_packet(xid, Op.CREATE, body) for xid in range(1, 1001)]
            await client.stream.send_all(b"".join(packets))
            replies = [await client.reply() for _ in packets]
            assert [xid for xid, _, _, _ in replies] == list(range(1, 1001))
            zxids = [zxid for _, zxid, _, _ in replies]
            assert zxids == sorted(set(zxids))
            assert {error for _, _, error, _ in replies} == {0}

        async with trio.open_nursery() as nursery:
            for client in clients:
                nursery.start_soon(pipeline, client)
        assert standalone.database.tree.nodes["/"].cversion == 8000
        assert standalone.database.statistics().syncs < 400


async def test_responses_and_events_wait_for_the_fsync() -> None:
    disk = MemoryDisk()
    async with standalone_server(disk) as standalone:
        client, reader = await connect_raw(standalone), await connect_raw(standalone)
        assert await reader.request(Op.EXISTS, schemas.ReadRequest, path="/a", watch=True) == NoNode.code
        gate = trio.Event()

        async def wait_for_gate(work: Any) -> None:
            await gate.wait()
            work()

        standalone.database.run_blocking = wait_for_gate
        await client.send(Op.CREATE, schemas.CreateRequest, path="/a", data=b"x", acl=OPEN_ACL_UNSAFE)
        while "/a" not in standalone.database.tree.nodes:
            await trio.lowlevel.checkpoint()
        await reader.send(Op.GET_DATA, schemas.ReadRequest, path="/a", watch=False)
        for each in (client, reader):
            with trio.move_on_after(0.05) as scope:
                await each.stream.receive_some(1)
            assert scope.cancelled_caught
        gate.set()
        assert (await client.reply())[2] == 0
        xid, zxid, _, body = await reader.reply()
        event = schemas.WatcherEvent.parse(0, body)[0]
        assert (xid, zxid, event.type, event.path) == (
            -1,
            standalone.database.tree.zxid,
            EventType.NODE_CREATED,
            "/a",
        )
        assert schemas.GetDataResponse.parse(0, (await reader.reply())[3])[0].data == b"x"


async def test_watcher_gets_flushed_events_while_later_writes_wait_for_the_next_fsync() -> None:
    async with standalone_server() as standalone:
        client, watcher = await connect_raw(standalone), await connect_raw(standalone)
        assert await watcher.request(Op.ADD_WATCH, schemas.WatchesRequest, path="/", type=1) == 0
        begun, gate = trio.Semaphore(0), trio.Semaphore(0)

        async def sync(work: Any) -> None:
            work()
            begun.release()
            await gate.acquire()

        standalone.database.run_blocking = sync
        try:
            standalone.database.submit(Create("/0"), client.session_id)
            for number in range(1, 20):
                await begun.acquire()
                # The next fsync covers this write.
                standalone.database.submit(Create(f"/{number}"), client.session_id)
                gate.release()
                with trio.fail_after(DEADLINE_S):
                    _, _, _, body = await watcher.reply()
                assert schemas.WatcherEvent.parse(0, body)[0].path == f"/{number - 1}"
        finally:
            for _ in range(20):
                gate.release()


async def test_received_requests_are_processed_during_an_fsync(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """A client sends more requests than fit into one turn, and they still share an fsync."""
    monkeypatch.setattr("zk.connection.TURN_S", 0.0)
    async with standalone_server() as standalone:
        client = await connect_raw(standalone)
        gate = trio.Event()

        async def wait_for_gate(work: Any) -> None:
            await gate.wait()
            work()

        standalone.database.run_blocking = wait_for_gate
        body = proto.build(
            schemas.CreateRequest, path="/n-", data=b"x", acl=OPEN_ACL_UNSAFE, flags=Flags.SEQUENTIAL
        )
        await client.stream.send_all(
            b"".join(proto.request_packet(xid, Op.CREATE, body) for xid in range(50))
        )
        try:
            with trio.fail_after(DEADLINE_S):
                while standalone.database.tree.nodes["/"].cversion < 50:
                    await trio.lowlevel.checkpoint()
        finally:
            gate.set()
        assert [(await client.reply())[0] for _ in range(50)] == list(range(50))
        assert standalone.server.latency.count == 50


async def test_requests_after_an_unsupported_one_are_not_processed(monkeypatch: pytest.MonkeyPatch) -> None:
    """This holds even if they have already arrived, and the connection waits for an fsync."""
    monkeypatch.setattr("zk.connection.TURN_S", 0.0)
    async with standalone_server() as standalone:
        client = await connect_raw(standalone)

        async def slow(work: Any) -> None:
            for _ in range(100):
                await trio.lowlevel.checkpoint()
            work()

        standalone.database.run_blocking = slow
        first, last = (
            proto.build(schemas.CreateRequest, path=path, data=b"x", acl=OPEN_ACL_UNSAFE, flags=0)
            for path in ("/a", "/b")
        )
        packets = [(Op.CREATE, first), (999, b""), (Op.CREATE, last)]
        await client.stream.send_all(b"".join(proto.request_packet(7, op, body) for op, body in packets))
        assert [(await client.reply())[2] for _ in range(2)] == [0, Unimplemented.code]
        assert await client.frame() is None
        assert "/b" not in standalone.database.tree.nodes


async def test_failed_fsync_closes_connections_without_acknowledging() -> None:
    disk = MemoryDisk()
    async with standalone_server(disk) as standalone:
        client = await connect_raw(standalone)
        disk.fsync_fails = True
        await client.send(Op.CREATE, schemas.CreateRequest, path="/a", data=b"x", acl=OPEN_ACL_UNSAFE)
        assert await client.frame() is None
        assert isinstance(standalone.database.failure, OSError)
        assert not standalone.server.connections


async def test_event_for_many_watchers_is_sent_in_small_batches(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("zk.server.RESUME_BATCH_SIZE", 2)
    async with standalone_server() as standalone:
        clients = [await connect_raw(standalone) for _ in range(20)]
        for client in clients:
            assert await client.request(Op.EXISTS, schemas.ReadRequest, path="/a", watch=True) == NoNode.code
        await create(clients[0], "/b")
        standalone.database.submit(Create("/a"), clients[0].session_id)
        unsent = [len(clients)]  # One sample per turn of this task.
        while unsent[-1]:
            await trio.lowlevel.checkpoint()
            unsent.append(sum(each.unsent for each in standalone.server.connections))
        assert max(before - after for before, after in pairwise(unsent)) <= 4
        for client in clients:
            assert (await client.reply())[0] == proto.XID_EVENT


@pytest.mark.slower
async def test_session_expires_with_more_ephemerals_than_fit_into_one_transaction(
    autojump_clock: Any,
) -> None:
    disk = MemoryDisk()
    async with standalone_server(disk) as standalone:
        client = await connect_raw(standalone)
        assert client.session_id
        for number in range(20):
            steps = [Create(f"/{number}-{each}-{'x' * 400}", ephemeral=True) for each in range(200)]
            standalone.database.submit(Multi(tuple(steps)), client.session_id)
        await trio.sleep(60)
        assert not standalone.database.tree.ephemerals
        assert len(standalone.database.tree.nodes) == 4
    async with standalone_server(disk) as standalone:
        assert len(standalone.database.tree.nodes) == 4


async def test_fsync_that_lacks_a_file_descriptor_is_retried(autojump_clock: trio.testing.MockClock) -> None:
    disk = MemoryDisk()

    def fail_during_first_second(kind: str) -> None:
        if kind == "open directory" and trio.current_time() < 1:
            raise failure(errno.ENFILE)

    disk.before = fail_during_first_second
    async with standalone_server(disk) as standalone:
        await standalone.client().create("/a")
        assert 1 <= trio.current_time() < 2
        left = Database.open("/zk", now_ms=lambda: 0, files=disk.after_crash())
        assert "/a" in left.tree.nodes
