"""Tests of the socket pollers: readiness callbacks, fairness and deferred calls."""

from __future__ import annotations

import math
import socket
import sys
from collections.abc import Callable, Iterator
from contextlib import ExitStack, suppress
from functools import partial
from itertools import chain

import pytest
import trio
import trio.testing

from pykbroker.base.machine.poller import (
    ALONE_LINGER_S,
    LINGER_S,
    MIN_CHURN_PER_PASS,
    TURN_MS,
    EpollPoller,
    Poller,
)
from pykbroker.base.machine.task_poller import TaskPoller
from pykbroker.base.machine.transport import SocketTransport
from tests.support.clocks import CountingClock, SteppingClock

Connect = Callable[[int], list[tuple[socket.socket, socket.socket]]]

on_linux = pytest.mark.skipif(sys.platform != "linux", reason="epoll requires Linux")
EPOLL = pytest.param(lambda: EpollPoller(SteppingClock()), id="epoll", marks=on_linux)
TASKS = pytest.param(TaskPoller, id="tasks")


@pytest.fixture
def pair() -> Iterator[tuple[socket.socket, socket.socket]]:
    ours, theirs = socket.socketpair()
    with ours, theirs:
        yield ours, theirs


@pytest.fixture
def connect() -> Iterator[Connect]:
    """A function that creates `count` socket pairs, each as (ours, theirs)."""
    with ExitStack() as stack:

        def make(count: int) -> list[tuple[socket.socket, socket.socket]]:
            pairs = [socket.socketpair() for _ in range(count)]
            for end in chain.from_iterable(pairs):
                stack.enter_context(end)
            return pairs

        yield make


@on_linux
def test_socket_that_could_not_be_added_is_not_watched(pair: tuple[socket.socket, socket.socket]) -> None:
    poller, descriptor = EpollPoller(SteppingClock()), pair[0].fileno()
    pair[0].close()
    with pytest.raises(OSError, match="Bad file descriptor"):
        poller.add(descriptor, lambda _ended: False)
    assert not poller._watched
    poller.remove(descriptor)


@on_linux
async def test_lingers_longer_only_if_no_other_task_has_run(
    pair: tuple[socket.socket, socket.socket],
) -> None:
    """Other tasks may be waiting for a thread or a socket, and lingering would delay them."""
    poller, linger_times, served = EpollPoller(SteppingClock(1)), [], trio.Event()
    ours, theirs = pair

    def respond(_ended: bool) -> bool:
        linger_times.append(poller._linger_s)
        if len(linger_times) == 30:
            served.set()
        return not served.is_set()

    async with trio.open_nursery() as nursery:
        poller.add(ours.fileno(), respond)
        nursery.start_soon(poller.run)
        theirs.send(b"x")
        await served.wait()
        nursery.cancel_scope.cancel()
    assert (linger_times[0], linger_times[-1]) == (LINGER_S, ALONE_LINGER_S)


@on_linux
async def test_other_tasks_are_not_starved(pair: tuple[socket.socket, socket.socket]) -> None:
    """A socket that always has more work delays each step of another task by at most TURN_MS."""
    poller, served = EpollPoller(SteppingClock(1)), 0

    def greedy(_ended: bool) -> bool:
        nonlocal served
        served += 1
        return True

    async with trio.open_nursery() as nursery:
        poller.add(pair[0].fileno(), greedy)
        nursery.start_soon(poller.run)
        while not served:
            await trio.lowlevel.checkpoint()
        for _ in range(50):
            before = served
            await trio.lowlevel.checkpoint()
            assert served - before <= 2 * TURN_MS
        nursery.cancel_scope.cancel()


@on_linux
async def test_ready_socket_is_handled_before_those_that_yielded(connect: Connect) -> None:
    poller, order = EpollPoller(SteppingClock(1)), []
    pairs = connect(21)
    done = trio.Event()

    def greedy(number: int) -> bool:
        order.append(number)
        if len(order) == 100:
            pairs[20][1].send(b"x")
        return True

    def modest(_ended: bool) -> bool:
        if len(order) >= 100:
            order.append(20)
            done.set()
        return False

    async with trio.open_nursery() as nursery:
        for number in range(20):
            poller.add(pairs[number][0].fileno(), lambda _, number=number: greedy(number))
        poller.add(pairs[20][0].fileno(), modest)
        nursery.start_soon(poller.run)
        await done.wait()
        nursery.cancel_scope.cancel()
    assert order.index(20) <= 103
    assert {order.count(number) for number in range(20)} <= {4, 5, 6}  # The other sockets got equal shares.


@on_linux
async def test_many_light_sockets_wait_for_only_one_heavy_turn_per_pass(connect: Connect) -> None:
    """Sockets that yielded get the time of the ready ones, and not their number of turns."""
    clock = CountingClock()
    poller, order, done = EpollPoller(clock), list[str](), trio.Event()

    def heavy(_ended: bool) -> bool:
        clock.time_ms += 1
        order.append("H")
        if len(order) > 500:
            done.set()
        return True

    def light(fd: int, _ended: bool) -> bool:
        order.append("l")
        poller.reschedule(fd)
        return False

    async with trio.open_nursery() as nursery:
        for number, (ours, theirs) in enumerate(connect(40)):
            theirs.send(b"x")
            poller.add(ours.fileno(), heavy if number < 20 else partial(light, ours.fileno()))
        nursery.start_soon(poller.run)
        await done.wait()
        nursery.cancel_scope.cancel()
    assert order[-210:].count("H") == 10


@on_linux
@pytest.mark.parametrize("churn", ["connect", "disconnect"])
async def test_connection_storm_does_not_delay_established_sockets(churn: str, connect: Connect) -> None:
    poller, order = EpollPoller(SteppingClock()), []
    pairs = connect(201)
    others, served = pairs[:200], pairs[200]

    def read(number: int) -> bool:
        with suppress(BlockingIOError):
            pairs[number][0].recv(1)
            order.append(number)
        return False

    async def wait_for_reads(count: int) -> None:
        while len(order) < count:
            await trio.lowlevel.checkpoint()

    async with trio.open_nursery() as nursery:
        nursery.start_soon(poller.run)
        for number, (ours, _) in enumerate(pairs):
            ours.setblocking(False)
            poller.add(ours.fileno(), partial(lambda number, _: read(number), number))
        established = [served] if churn == "connect" else pairs
        for _, theirs in established:
            theirs.send(b"x")
        await wait_for_reads(len(established))
        order.clear()
        for _, theirs in others:
            theirs.send(b"x") if churn == "connect" else theirs.close()
        served[1].send(b"x")
        await wait_for_reads(len(pairs))
        nursery.cancel_scope.cancel()
    assert order.index(200) <= MIN_CHURN_PER_PASS


@pytest.mark.parametrize("make", [EPOLL, TASKS])
async def test_reschedule_calls_back_again(
    make: Callable[[], Poller], pair: tuple[socket.socket, socket.socket]
) -> None:
    poller, calls = make(), trio.Event()

    def first(_ended: bool) -> bool:
        calls.set()
        return False

    async with trio.open_nursery() as nursery:
        poller.add(pair[0].fileno(), first)
        nursery.start_soon(poller.run)
        for _ in range(3):
            await calls.wait()
            calls = trio.Event()
            poller.reschedule(pair[0].fileno())
        nursery.cancel_scope.cancel()


@pytest.mark.parametrize("make", [EPOLL, TASKS])
@pytest.mark.skipif(sys.platform == "win32", reason="Wine reports no end of stream after unread bytes")
async def test_callback_gets_data_and_end_of_stream(
    make: Callable[[], Poller], pair: tuple[socket.socket, socket.socket]
) -> None:
    """The callback reads nothing, like a connection whose request is pending."""
    poller, called = make(), [trio.Event(), trio.Event()]

    def served(ended: bool) -> bool:
        called[ended].set()
        return False

    async with trio.open_nursery() as nursery:
        nursery.start_soon(poller.run)
        poller.add(pair[0].fileno(), served)
        pair[1].send(b"x")
        await called[False].wait()
        assert not called[True].is_set()
        pair[1].close()
        await called[True].wait()
        await trio.testing.wait_all_tasks_blocked()
        assert trio.lowlevel.current_statistics().seconds_to_next_deadline == math.inf, (
            "the socket is still being polled"
        )
        poller.remove(pair[0].fileno())
        nursery.cancel_scope.cancel()


@pytest.mark.parametrize("make", [EPOLL, TASKS])
async def test_blocked_sender_is_called_when_writable(make: Callable[[], Poller]) -> None:
    """This also holds if the send happened outside a callback and there is nothing to read."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        theirs = socket.create_connection(listener.getsockname())
        transport = SocketTransport(listener.accept()[0])
    poller, left, is_sent = make(), 0, trio.Event()

    def send(_ended: bool = False) -> bool:
        nonlocal left
        while left > 0 and (sent := transport.send([bytes(100_000)], 100_000)):
            left -= sent
            if left <= 0:
                is_sent.set()
        return False

    with theirs:
        theirs.setblocking(False)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(poller.run)
            poller.add(transport.fileno(), send)
            await trio.testing.wait_all_tasks_blocked()
            left = 20_000_000
            send()
            assert left > 0
            while not is_sent.is_set():
                await trio.lowlevel.wait_readable(theirs)
                with suppress(BlockingIOError):
                    theirs.recv(1_000_000)
            poller.remove(transport.fileno())
            transport.close()
            nursery.cancel_scope.cancel()


@pytest.mark.parametrize("make", [EPOLL, TASKS])
async def test_idle_socket_costs_nothing(make: Callable[[], Poller], connect: Connect) -> None:
    """Idle sockets wake no task."""
    poller, turns = make(), 0

    class Counted(trio.abc.Instrument):
        def before_task_step(self, task: trio.lowlevel.Task) -> None:
            nonlocal turns
            turns += 1

    async with trio.open_nursery() as nursery:
        nursery.start_soon(poller.run)
        for ours, _ in connect(20):
            poller.add(ours.fileno(), lambda _ended: False)
        await trio.testing.wait_all_tasks_blocked(0.01)
        trio.lowlevel.add_instrument(counted := Counted())
        await trio.sleep(0.1)
        trio.lowlevel.remove_instrument(counted)
        nursery.cancel_scope.cancel()
    assert turns < 5


@on_linux
@pytest.mark.parametrize("count", [1, 3])
async def test_deferred_call_runs_after_all_ready_sockets(count: int, connect: Connect) -> None:
    """A single ready socket is not deferred: `defer` returns False."""
    poller, order = EpollPoller(SteppingClock()), list[str]()
    pairs = connect(count)
    done = trio.Event()

    def serve(ours: socket.socket, _ended: bool) -> bool:
        with suppress(BlockingIOError):
            ours.recv(1)
            order.append("served")
            if not poller.defer(lambda: order.append("after others")):
                order.append("at once")
            if order.count("served") == 2 * count:
                done.set()
        return False

    async with trio.open_nursery() as nursery:
        for ours, theirs in pairs:
            ours.setblocking(False)
            poller.add(ours.fileno(), partial(serve, ours))
            theirs.send(b"xx")  # The first callback reads one byte, and the rescheduled one the other.
        nursery.start_soon(poller.run)
        while order.count("served") < count:
            await trio.lowlevel.checkpoint()
        for ours, _ in pairs:
            poller.reschedule(ours.fileno())
        await done.wait()
        nursery.cancel_scope.cancel()
    assert order == (["served", "at once"] * 2 if count == 1 else (["served"] * 3 + ["after others"] * 3) * 2)


@on_linux
@pytest.mark.parametrize(("step_ms", "callbacks_before"), [(0, 5), (1, 1)])
async def test_call_soon_runs_when_the_sockets_are_idle_or_after_a_millisecond(
    connect: Connect, step_ms: int, callbacks_before: int
) -> None:
    poller, order, done = EpollPoller(SteppingClock(step_ms)), list[str](), trio.Event()
    ((ours, _),) = connect(1)

    def soon(_ended: bool) -> bool:
        order.append("soon")
        done.set()
        return False

    def serve(_ended: bool) -> bool:
        order.append("served" if order else f"accepted: {poller.call_soon(soon)}")
        return len(order) <= 5

    async with trio.open_nursery() as nursery:
        poller.add(ours.fileno(), serve)
        nursery.start_soon(poller.run)
        await done.wait()
        assert not poller.call_soon(soon)
        nursery.cancel_scope.cancel()
    assert order[: order.index("soon")] == ["accepted: True", *["served"] * callbacks_before]


@on_linux
async def test_deferred_call_waits_at_most_a_millisecond(connect: Connect) -> None:
    poller, order, done = EpollPoller(SteppingClock(0.5)), list[str](), trio.Event()
    pairs = connect(6)

    def serve(_ended: bool) -> bool:
        order.append("served")
        poller.defer(lambda: order.append("after others"))
        if order.count("served") == len(pairs):
            done.set()
        return False

    async with trio.open_nursery() as nursery:
        for ours, _ in pairs:
            poller.add(ours.fileno(), serve)
        nursery.start_soon(poller.run)
        await done.wait()
        nursery.cancel_scope.cancel()
    assert "served served served served" not in " ".join(order)
    assert order.count("after others") == len(pairs)


@on_linux
@pytest.mark.parametrize("stage", ["handling a socket", "sending a deferred response"])
async def test_callback_exception_does_not_stop_the_poller(
    caplog: pytest.LogCaptureFixture, connect: Connect, stage: str
) -> None:
    """The poller task keeps running, and the later responses are still sent."""
    poller, responded, done = EpollPoller(SteppingClock()), list[int](), trio.Event()
    pairs = connect(3)

    def respond(number: int) -> None:
        if not number:
            raise KeyError(number)
        responded.append(number)
        if len(responded) == 2:
            done.set()

    def serve(number: int, _ended: bool) -> bool:
        if stage == "handling a socket":
            respond(number)
        else:
            poller.defer(partial(respond, number))
        return False

    async with trio.open_nursery() as nursery:
        for number, (ours, _) in enumerate(pairs):
            poller.add(ours.fileno(), partial(serve, number))
        nursery.start_soon(poller.run)
        await done.wait()
        nursery.cancel_scope.cancel()
    assert responded == [1, 2]
    assert f"Unexpected error while {stage}" in caplog.text


@pytest.mark.parametrize("make", [EPOLL, TASKS])
async def test_socket_can_be_added_after_the_poller_has_stopped(
    make: Callable[[], Poller], pair: tuple[socket.socket, socket.socket]
) -> None:
    """A TLS handshake can finish in a worker thread while the broker shuts down."""
    poller, fd = make(), pair[0].fileno()
    async with trio.open_nursery() as nursery:
        nursery.start_soon(poller.run)
        await trio.lowlevel.checkpoint()
        nursery.cancel_scope.cancel()
    calls: list[bool] = []

    def on_ready(ended: bool) -> bool:
        calls.append(ended)
        return False

    poller.add(fd, on_ready)
    poller.reschedule(fd)
    await trio.lowlevel.checkpoint()
    poller.remove(fd)
    assert calls == []
