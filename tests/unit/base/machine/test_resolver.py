"""Connections to names, with a name server that is slow, fails, or gives a former address."""

import socket
from functools import partial

import pytest
import trio

from pykbroker.base.machine.network import SocketNetwork
from pykbroker.base.machine.resolver import LookupFailed, first_connection
from pykbroker.server.cluster.crash_detection import is_refusal
from tests.support.world.decorators import in_world


async def connect(network, timeout_s=0.5):
    """Connect to the host `server` within the shortest timeout that a node uses."""
    with trio.fail_after(timeout_s):
        await (await network.host("client").connect("server", 1)).aclose()


def with_server(world):
    world.network.host("server").listen("", 1)
    return world.network


@in_world()
async def test_slow_lookup_delays_only_the_first_connection(world, caplog):
    network = with_server(world)
    network.lookup_s["client"] = 5
    with pytest.raises(LookupFailed, match="the lookup of server has not finished"):
        await connect(network)
    await trio.sleep(5)
    for _ in range(30):
        await connect(network, timeout_s=0.01)
        await trio.sleep(1)
    assert caplog.text.count("the lookup of server takes more than 2 s") == 1
    network.heal()
    await trio.sleep(5)
    await connect(network)
    await trio.sleep(0.1)
    assert network.host("client").resolver.problem("server") is None


@pytest.mark.parametrize("error", [None, socket.EAI_AGAIN, socket.EAI_NONAME, socket.EAI_FAIL])
@in_world(within_s=2000)
async def test_last_address_is_used_while_lookups_fail(world, caplog, error):
    network = with_server(world)
    await connect(network)
    if error is None:
        network.lookup_s["client"] = 1e6
    else:
        network.lookup_errors["client"] = error
    for _ in range(10):
        await connect(network)
        await trio.sleep(100)
    assert network.host("client").resolver.problem("server").has_failed
    assert caplog.text.count("Using the last known address server: the lookup of server failed") == 1


@in_world()
async def test_next_connection_uses_a_changed_address(world):
    network = with_server(world)
    await connect(network)
    network.move(network.host("other").host_name, network.move("server"))
    await connect(network)


@pytest.mark.parametrize("lookup_s", [0, 1])
@in_world()
async def test_pending_attempt_switches_to_a_corrected_address(world, lookup_s):
    network = with_server(world)
    await connect(network)
    network.stale_addresses["server"] = network.move("server")
    network.lookup_s["client"] = lookup_s
    async with trio.open_nursery() as nursery:
        nursery.start_soon(connect, network, 60)
        await trio.sleep(2)
        assert nursery.child_tasks
        network.stale_addresses.clear()


@in_world()
async def test_attempt_times_out_and_a_later_one_uses_its_slow_lookup(world):
    network = with_server(world)
    await connect(network)
    network.move("server")
    network.lookup_s["client"] = 7
    with pytest.raises(TimeoutError, match="could not connect within 5 s"):
        await connect(network, 60)
    await connect(network, 4)


@in_world()
async def test_regular_lookups_prepare_the_first_connection(world):
    network = with_server(world)
    network.lookup_s["client"] = 5
    with trio.move_on_after(6):
        await network.host("client").resolver.keep_current(lambda: ["server", "10.0.0.1"])
    await connect(network)


@pytest.mark.parametrize("durations_s", [(0, 0), (0.25, 0), (100, 0), (1, 100)])
@in_world()
async def test_only_the_first_connection_stays_open(world, durations_s):
    network, streams = with_server(world), []

    async def attempt(duration_s):
        await trio.sleep(duration_s)
        streams.append(await network.host("client").connect("server", 1))
        return streams[-1]

    with trio.fail_after(2):
        first = await first_connection([partial(attempt, each) for each in durations_s])
    assert [each for each in streams if each.transport.is_open] == [first]


def test_sockets_try_each_address_of_a_name():
    async def main():
        network = SocketNetwork()
        with socket.socket() as sock:
            sock.bind(("127.0.0.1", 0))
            port = sock.getsockname()[1]
            with pytest.raises(OSError) as refused:  # noqa: PT011
                await network.connect_to(["127.0.0.1", "127.0.0.1"], port)
            assert is_refusal(refused.value)
            sock.listen()
            await (await network.connect("localhost", port)).aclose()
        with pytest.raises(LookupFailed, match=r"the lookup of a\.\.b failed"):
            await network.connect("a..b", port)

    trio.run(main)
