"""Whatever has work gets its turn within a few rounds, in any mix of clients (base/machine/poller.py).

The real poller, listeners, connections and purgatory run on the in-memory network. Only the broker's work advances the
clock, and a round is the work of one turn for every client.
"""

import os
import ssl
import sys
from collections import Counter, defaultdict

import pytest
import trio

from pykbroker.api.delayed.delayed_operations import DelayedOperation
from pykbroker.api.delayed.purgatory import DelayedRequest, Purgatory
from pykbroker.base.machine import poller
from pykbroker.base.machine.files import DiskFiles
from pykbroker.config.broker import BrokerConfig
from pykbroker.config.listener_settings import ListenerSettings
from pykbroker.server.net import response_queue
from pykbroker.server.net.connection import DELAYED
from pykbroker.server.net.listener import Listener, ListenerLimits
from pykbroker.server.net.listener_tls import ListenerTls
from pykbroker.server.net.memory_budget import MemoryBudget
from pykbroker.server.partitions.waiters import RequestWaiter, WakeupQueue
from pykbroker.testing.simulated.network import MemoryNetwork
from pykbroker.testing.simulated.sockets import MemoryStream
from pykbroker.testing.simulated.threads import InlineThreads
from tests.support.handlers.memory_transport import frame
from tests.support.handlers.tls_listener import BROKER_KEY_STORE, TRUSTED_CA
from tests.support.seeds import seeded_random

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="epoll requires Linux")

MAX_ROUNDS_PER_TURN = 6
REQUEST_MS = 0.4
PIECE_BYTES = 2_000
LARGE = bytes(30 * PIECE_BYTES)
TURNS = {
    "light": 1,
    "pipelined": 1,
    "large request": 2,
    "streamed": 2,
    "woken": 2,
    "task": 2,
    "new": 3,
    "TLS and SASL": 6,
}
"""How many turns each kind of client needs for one response."""
TURN_MS = {"pipelined": 2, "streamed": 1, "task": 1}  # The others take REQUEST_MS.


class MemoryEpoll:
    """An edge-triggered epoll for the in-memory network."""

    closed = False

    def __init__(self, network):
        self._sources = network.sources
        self._events = {}
        self._wakeup = os.eventfd(0)

    def fileno(self):
        return self._wakeup

    def register(self, fd, _mask):
        self._sources[fd].poller = self
        self.notify(fd, False)

    modify = register

    def unregister(self, fd):
        self._sources[fd].poller = None

    def notify(self, fd, ended):
        if not self._events and not self.closed:
            os.eventfd_write(self._wakeup, 1)
        self._events[fd] = self._events.get(fd, poller.READABLE) | ended * poller.ENDED

    def poll(self, _timeout):
        events = list(self._events.items())
        if events:
            os.eventfd_read(self._wakeup)
        self._events.clear()
        return events

    def close(self):
        self.closed = True
        os.close(self._wakeup)


class PromptStream(MemoryStream):
    """A client's stream without checkpoints, because a real client does not queue in the broker's event loop."""

    async def send_all(self, data):
        assert self.transport.send([data], len(data)) == len(data)

    async def receive_some(self, max_bytes=None):
        while (data := self.transport.receive(max_bytes or 1 << 16)) is None:
            await self.transport.wait_change()
        return data


class WokenFetch(DelayedOperation):
    def __init__(self, broker):
        self.broker = broker
        self.deadline = trio.current_time() + 10**6

    def watch(self, on_resume):
        self.waiter = RequestWaiter((), 1, self.broker.wakeups, 0, on_resume)
        self.waiter.wake()

    def try_complete(self):
        self.broker.ms += REQUEST_MS
        return [frame(b"done")]


class Broker:
    """The service and the clock of two listeners, and their clients."""

    def __init__(self, monkeypatch):
        self.ms = 0.0
        self.network = MemoryNetwork()
        self.network.tap = self._charge_send
        self.purgatory = Purgatory()
        self.wakeups = WakeupQueue()
        self.waits_ms = defaultdict(list)
        self.context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        TRUSTED_CA.configure_trust(self.context)
        monkeypatch.setattr(poller, "epoll", lambda: MemoryEpoll(self.network))
        monkeypatch.setattr(response_queue, "SEND_ABOVE", PIECE_BYTES)
        monkeypatch.setattr(response_queue, "PIECE_BYTES", PIECE_BYTES)
        self.poller = poller.EpollPoller(self)
        settings = ListenerSettings(BrokerConfig({"ssl.keystore.key": BROKER_KEY_STORE}), "SSL")
        tls = ListenerTls(settings, DiskFiles(), uses_sasl=True)
        self.plain = self._listen()
        self.secure = self._listen(tls=tls, sasl=self, threads=InlineThreads())

    def _listen(self, **options):
        socket = self.network.host("broker").listen("", 0)
        accept = socket.accept_nowait

        def accept_slowly():
            self.ms += REQUEST_MS
            return accept()

        socket.accept_nowait = accept_slowly
        limits = ListenerLimits(1 << 20, 10**6, 10**6, 0)
        return Listener("TEST", socket, self, self.poller, limits, self, MemoryBudget(-1, self), **options)

    def _charge_send(self, transport, data):
        if transport.owner.host_name == "broker":
            self.ms += len(data) / len(LARGE)

    def monotonic_ms(self):
        return int(self.ms)

    def serve(self, connection, buffer, start, end):
        self.ms += REQUEST_MS
        request = bytes(buffer[start:end])
        if request == b"woken":
            self.purgatory.add(DelayedRequest(connection, WokenFetch(self), list, None, connection.complete))
            return DELAYED
        if request == b"task":
            return self._work_in_task()
        if request == b"follower":
            connection.record_replicated(10**6)
        return [frame(LARGE if request == b"streamed" else b"done")]

    async def _work_in_task(self):
        self.ms += TURN_MS["task"]
        return [frame(b"done")]

    def closed(self, connection, reason):
        assert reason is None

    async def connect(self, listener):
        return PromptStream(await self.network.host("client").connect_transport("broker", listener.port))

    async def run_client(self, kind, established, done):
        """Send requests until `done`. The wait of the last one counts too, however long it takes."""
        stream = await self.connect(self.plain)
        request = frame(LARGE * 2 if kind == "large request" else kind.encode())
        response = frame(LARGE if kind == "streamed" else b"done")
        await stream.send_all(frame(b"first"))
        await receive(stream, frame(b"done"))
        await established()
        if kind in ("pipelined", "task"):
            await stream.send_all(request * 10)
        while not done() or not self.waits_ms[kind]:
            began_ms = self.ms
            if kind == "new":
                stream = await self.connect(self.plain)
            elif kind == "TLS and SASL":
                stream = trio.SSLStream(
                    await self.connect(self.secure), self.context, server_hostname="broker"
                )
                await stream.send_all(request)
                await receive(stream, response)
            await stream.send_all(request)
            await receive(stream, response)
            self.waits_ms[kind].append(self.ms - began_ms)

    async def stay_quiet(self, seconds):
        """Let time pass in which only a timer's task runs."""
        for _ in range(seconds):
            self.ms += 1000
            await trio.lowlevel.checkpoint()

    async def run(self, counts, rounds, quiet_s=0):
        """Run these numbers of clients after a quiet period, and return the length of a round."""
        round_ms = sum(count * TURN_MS.get(kind, REQUEST_MS) for kind, count in counts.items())
        all_established = trio.Event()
        established_ms = []

        async def established():
            established_ms.append(self.ms)
            if len(established_ms) == sum(counts.values()):
                await self.stay_quiet(quiet_s)
                established_ms[-1] = self.ms
                all_established.set()
            await all_established.wait()

        def done():
            return self.ms > established_ms[-1] + rounds * round_ms

        async with trio.open_nursery() as services:
            for service in self.poller, self.plain, self.secure:
                services.start_soon(service.run)
            async with trio.open_nursery() as clients:
                for kind in Counter(counts).elements():
                    clients.start_soon(self.run_client, kind, established, done)
            services.cancel_scope.cancel()
        return round_ms


async def receive(stream, expected):
    received = b""
    while len(received) < len(expected):
        data = await stream.receive_some(len(expected) - len(received))
        assert data
        received += data
    assert received == expected


@pytest.mark.slower(keep=7)
@pytest.mark.parametrize("crowd", TURNS)
@pytest.mark.parametrize("quiet_s", [0, 3600])
async def test_every_kind_of_client_gets_its_turns_within_a_few_rounds(monkeypatch, crowd, quiet_s):
    rng = seeded_random(list(TURNS).index(crowd))
    counts = {kind: rng.choice((1, 1, 2, 10)) for kind in TURNS}
    counts["light"] = rng.randrange(50, 200)
    counts[crowd] += rng.randrange(50, 200)
    broker = Broker(monkeypatch)
    round_ms = await broker.run(counts, rounds=4 * MAX_ROUNDS_PER_TURN, quiet_s=quiet_s)
    rounds = {kind: max(broker.waits_ms[kind]) / round_ms / turns for kind, turns in TURNS.items()}
    assert max(rounds.values()) <= MAX_ROUNDS_PER_TURN, (counts, rounds)


async def test_pipelining_gains_at_most_one_full_turn_per_round(monkeypatch):
    broker = Broker(monkeypatch)
    await broker.run({"light": 200, "pipelined": 50}, rounds=8)
    share = len(broker.waits_ms["pipelined"]) / 50 / (len(broker.waits_ms["light"]) / 200)
    assert 1 <= share <= TURN_MS["pipelined"] / REQUEST_MS


async def test_follower_with_large_responses_gets_several_turns_per_round(monkeypatch):
    broker = Broker(monkeypatch)
    await broker.run({"light": 200, "follower": 1}, rounds=10)
    assert len(broker.waits_ms["follower"]) > 4 * len(broker.waits_ms["light"]) / 200


@pytest.mark.parametrize("quiet_s", [0, 3600])
async def test_tasks_get_their_turns_during_a_backlog(monkeypatch, quiet_s):
    broker = Broker(monkeypatch)
    async with trio.open_nursery() as services:
        services.start_soon(broker.poller.run)
        services.start_soon(broker.plain.run)
        stream = await broker.connect(broker.plain)
        await broker.stay_quiet(quiet_s)
        await stream.send_all(frame(b"light") * 1000)
        end_ms = broker.ms + 900 * REQUEST_MS
        while broker.ms < end_ms:
            began_ms = broker.ms
            await trio.lowlevel.checkpoint()
            assert broker.ms - began_ms <= MAX_ROUNDS_PER_TURN * TURN_MS["pipelined"]
        services.cancel_scope.cancel()
