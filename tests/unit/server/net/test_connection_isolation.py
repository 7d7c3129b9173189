"""An eviction, a shutdown or an error ends one connection of a broker or controller listener, and nothing else.

The tests call the poller's callbacks themselves, so that an event falls between two particular steps of the listener.
"""

from __future__ import annotations

import errno
import ssl
from contextlib import asynccontextmanager, suppress
from itertools import count
from types import SimpleNamespace

import pytest
import trio
from trio.testing import wait_all_tasks_blocked

from pykbroker.api.delayed.purgatory import DelayedRequest, Purgatory
from pykbroker.base.machine.files import DiskFiles
from pykbroker.base.machine.world import World
from pykbroker.config.broker import BrokerConfig
from pykbroker.config.listener_settings import ListenerSettings
from pykbroker.config.listeners import ListenerAddress
from pykbroker.server.net import pending_connections
from pykbroker.server.net.connection import DELAYED
from pykbroker.server.net.listener import Listener, ListenerLimits
from pykbroker.server.net.listener_tls import ListenerTls
from pykbroker.server.net.memory_budget import MemoryBudget
from pykbroker.server.net.stalls import STALL_MS
from pykbroker.server.security.controller_listener import SecureControllerListener
from pykbroker.testing.simulated.network import MemoryNetwork, MemoryPoller
from pykbroker.testing.simulated.sockets import MemoryStream, os_error
from pykbroker.testing.simulated.threads import InlineThreads
from tests.support.clocks import TrioClock
from tests.support.handlers.memory_transport import EchoService, frame
from tests.support.handlers.tls_listener import BROKER_KEY_STORE, TRUSTED_CA
from tests.support.waiting import DEADLINE_S

on_both_listeners = pytest.mark.parametrize("kind", ["broker", "controller"])


class ReusingNetwork(MemoryNetwork):
    """Gives the server's sockets the lowest free descriptor, as the operating system does."""

    def add(self, source):
        first = 3 if source.owner.host_name == "server" else 1000
        number = next(each for each in count(first) if each not in self.sources)
        self.sources[number] = source
        return number


class FailingPoller(MemoryPoller):
    """Fails the `add` that follows `adds_before_failure` others, as epoll does at its limit."""

    adds_before_failure = -1

    def add(self, fd, on_ready):
        self.adds_before_failure -= 1
        if self.adds_before_failure == -1:
            raise os_error(errno.ENOSPC)
        super().add(fd, on_ready)

    def callback_of(self, socket):
        return self._watched[socket.fileno()]


class Server:
    """A listener of either kind, which echoes what its clients send."""

    def __init__(self, kind, max_connections=100, uses_tls=True):
        self.network, self.clock, self.service = ReusingNetwork(), TrioClock(), EchoService()
        host, self.threads = self.network.host("server"), InlineThreads()
        self.poller, self.socket = FailingPoller(self.network), host.listen("", 0)
        settings = ListenerSettings(BrokerConfig({"ssl.keystore.key": BROKER_KEY_STORE}), "SSL")
        self.tls = ListenerTls(settings, DiskFiles(), uses_sasl=False) if uses_tls else None
        self.context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        TRUSTED_CA.configure_trust(self.context)
        if kind == "broker":
            limits = ListenerLimits(1 << 20, max_connections, 100, 0)
            budget = MemoryBudget(-1, self.clock)
            arguments = self.socket, self.service, self.poller, limits, self.clock, budget
            self.listener = Listener("SSL", *arguments, tls=self.tls, threads=self.threads)
            self.pending = self.listener._pending
        else:
            address = ListenerAddress("CONTROLLER", "", self.socket.port, "SSL")
            world = World(self.clock, DiskFiles(), host, self.threads)
            access = SimpleNamespace(allows_cluster_action=lambda principal, host: True)
            self.listener = SecureControllerListener(
                address, self.socket, world, access, self.tls, None, lambda: None
            )
            self.pending = self.listener._unauthenticated

    @asynccontextmanager
    async def running(self):
        async def echo(stream):
            async for data in stream:
                await stream.send_all(data)

        with trio.fail_after(DEADLINE_S):
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self.poller.run)
                if isinstance(self.listener, Listener):
                    nursery.start_soon(self.listener.run)
                else:
                    nursery.start_soon(self.listener.run, self.poller)
                    nursery.start_soon(trio.serve_listeners, echo, [self.listener])
                await wait_all_tasks_blocked()
                yield self
                nursery.cancel_scope.cancel()

    async def dial(self):
        """Return a client's transport before the listener has accepted it."""
        return await self.network.host("client").connect_transport("server", self.socket.port)

    async def connect(self):
        client = await self.dial()
        await wait_all_tasks_blocked()
        return client

    def send_hello(self, client):
        """Have the listener read a ClientHello. It spawns the handshake's task or queues it, but no task runs yet."""
        outgoing = ssl.MemoryBIO()
        with suppress(ssl.SSLWantReadError):
            self.context.wrap_bio(ssl.MemoryBIO(), outgoing, server_hostname="broker").do_handshake()
        hello = outgoing.read()
        client.send([hello], len(hello))
        self.poller.callback_of(client.far)(False)

    async def echoes(self, client):
        stream = MemoryStream(client)
        if self.tls is not None:
            stream = trio.SSLStream(stream, self.context, server_hostname="broker")
        try:
            await stream.send_all(frame(b"hello"))
            return await stream.receive_some() == frame(b"hello")
        except trio.BrokenResourceError:
            return False

    async def wait_closed(self, client):
        with suppress(trio.BrokenResourceError):
            async for _ in MemoryStream(client):
                pass


def logged_errors(caplog):
    return [type(each.exc_info[1]) for each in caplog.records if each.exc_info]


def evict_oldest(server):
    server.pending._close(next(iter(server.pending._connections)), None)


def fail(*_):
    raise ZeroDivisionError


async def test_slot_of_a_handshake_whose_task_has_not_started_is_free_after_its_eviction(
    autojump_clock, caplog
):
    async with Server("broker", max_connections=1).running() as server:
        evicted = await server.connect()
        client = await server.dial()
        caplog.clear()  # The listener may already have reported that this client waits.
        server.send_hello(evicted)
        evict_oldest(server)
        server.poller.callback_of(server.socket)(False)
        assert await server.echoes(client)
        assert not evicted.far.is_open
    assert not caplog.records


async def test_controller_stops_before_the_task_of_a_handshake_starts(autojump_clock, caplog):
    async def stop():
        server.send_hello(client)
        raise trio.ClosedResourceError

    async with Server("controller").running() as server:
        client = await server.connect()
        server.socket.accept = stop
        await server.connect()  # This ends the `accept` that was already waiting.
        assert not client.far.is_open
    assert not caplog.records


@on_both_listeners
@pytest.mark.parametrize("stage", ["silent", "queued", "spawned", "running"])
async def test_descriptor_of_an_evicted_connection_is_reused(
    kind, stage, autojump_clock, caplog, monkeypatch
):
    async with Server(kind).running() as server:
        evicted = await server.connect()
        descriptor, on_ready = evicted.far.fileno(), server.poller.callback_of(evicted.far)
        with monkeypatch.context() as patch:
            if stage == "queued":
                patch.setattr(pending_connections, "MAX_SLOTS", 0)
            if stage != "silent":
                server.send_hello(evicted)
            if stage == "running":
                await wait_all_tasks_blocked()
            evict_oldest(server)
        await wait_all_tasks_blocked()
        client = await server.connect()
        assert client.far.fileno() == descriptor
        if stage == "silent":
            on_ready(False)  # epoll may have collected an event before the eviction.
        assert len(server.pending) == 1
        assert await server.echoes(client)
        assert not server.pending
    assert not caplog.records


@on_both_listeners
async def test_connection_that_was_evicted_from_the_queue_takes_no_slot(kind, autojump_clock, monkeypatch):
    monkeypatch.setattr(pending_connections, "MAX_SLOTS", 1)
    async with Server(kind).running() as server:
        queued, stalled = await server.connect(), await server.connect()
        server.send_hello(stalled)
        server.send_hello(queued)
        await wait_all_tasks_blocked()
        evict_oldest(server)
        await trio.sleep(1.5 * STALL_MS / 1000)
        assert (queued.far.is_open, stalled.far.is_open) == (False, True)


@on_both_listeners
async def test_eviction_during_the_last_step_of_a_handshake_closes_the_connection(kind, autojump_clock):
    async def run_and_evict(work, jobs, limiter):
        work(jobs)
        if jobs[0].result is True:
            evict_oldest(server)

    async with Server(kind).running() as server:
        server.threads.run = run_and_evict
        assert not await server.echoes(await server.connect())
        assert not server.pending


@on_both_listeners
@pytest.mark.parametrize(
    ("uses_tls", "adds"),
    [(False, 0), (True, 0), (True, 1), (True, 2)],
    ids=["without TLS", "before the handshake", "in the handshake", "after the handshake"],
)
async def test_poller_failure_closes_one_connection(kind, uses_tls, adds, autojump_clock, caplog):
    async with Server(kind, max_connections=1, uses_tls=uses_tls).running() as server:
        server.poller.adds_before_failure = adds
        assert not await server.echoes(await server.connect())
        assert await server.echoes(await server.connect())
        assert not server.pending
    assert caplog.text.count(f"[Errno {errno.ENOSPC}]") == len(caplog.records) == 1


async def test_error_in_a_throttle_pause_closes_one_connection(autojump_clock, caplog):
    async with Server("broker", uses_tls=False).running() as server:
        client = await server.connect()
        [connection] = server.listener.connections
        connection.pause_after_response(fail)
        await MemoryStream(client).send_all(frame(b"wait"))
        await server.wait_closed(client)
        assert await server.echoes(await server.connect())
    assert logged_errors(caplog) == [ZeroDivisionError]


async def test_error_in_a_delayed_operation_closes_one_connection(autojump_clock, caplog, monkeypatch):
    def delay(connection, *_):
        waiter = SimpleNamespace(close=lambda: None)
        operation = SimpleNamespace(deadline=0, watch=lambda _: None, expire=fail, waiter=waiter)
        Purgatory().add(DelayedRequest(connection, operation, None, None, None))
        return DELAYED

    async with Server("broker", uses_tls=False).running() as server:
        with monkeypatch.context() as patch:
            patch.setattr(server.service, "serve", delay)
            assert not await server.echoes(await server.connect())
        assert await server.echoes(await server.connect())
    assert logged_errors(caplog) == [ZeroDivisionError]


async def test_error_while_closing_a_connection_does_not_reach_the_caller(autojump_clock, caplog):
    async with Server("broker", uses_tls=False).running() as server:
        server.service.closed = fail
        clients = [await server.connect() for _ in range(2)]
    assert not any(each.far.is_open for each in clients)
    assert logged_errors(caplog) == [ZeroDivisionError] * 2
