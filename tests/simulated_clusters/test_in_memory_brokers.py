"""Several brokers run in one `MemoryWorld`, where they serve clients, stop, crash and restart."""

from __future__ import annotations

import gc
import hashlib
import os
import subprocess
import sys
import threading
from pathlib import Path

import pytest
import trio

from pykbroker.assembly.broker import Broker
from pykbroker.config.broker import BrokerConfig
from pykbroker.config.paths import from_data_dir
from pykbroker.errors import StartError
from pykbroker.testing.simulated.client import Client
from pykbroker.testing.simulated.world import MemoryWorld
from tests.support.paths import ROOT
from tests.support.seeds import seeded_random, seeded_world
from tests.support.world.broker import broker_client, create_broker, running_broker
from tests.support.world.client import consume, create_topic, produce
from tests.support.world.decorators import in_world


@in_world()
async def test_two_brokers_serve_clients_in_one_process(world: MemoryWorld) -> None:
    network = world.host("client").world.network
    async with running_broker(world.host("a")), running_broker(world.host("b")):
        for name in ("a", "b"):
            async with await Client.connect(network, name, 9092) as client:
                await create_topic(client, "t")
                await produce(client, "t", name.encode(), b"more")
        for name in ("a", "b"):
            async with await Client.connect(network, name, 9092) as client:
                assert await consume(client, "t") == [name.encode(), b"more"]


@in_world(delay_s=0.002)
async def test_three_brokers_share_one_metadata_store(world: MemoryWorld) -> None:
    """One broker hosts the store. The others reach it over the network, and register again after a partition."""
    shared = {"zookeeper.connect": "a:2181"}
    async with (
        running_broker(world.host("a"), {"broker.id": "0"}, zookeeper_listen="a:2181") as first,
        running_broker(world.host("b"), {"broker.id": "1"} | shared),
        running_broker(world.host("c"), {"broker.id": "2"} | shared),
    ):
        assert await registered(first) == {0, 1, 2}
        world.network.cut("a", "c")
        await trio.sleep(300)
        assert await registered(first) == {0, 1}
        world.network.heal()
        await trio.sleep(60)
        assert await registered(first) == {0, 1, 2}


async def registered(broker: Broker) -> set[int]:
    """Return the IDs of the brokers that have a session with the store."""
    names, _ = await broker.store.children("/brokers/ids")
    return set(map(int, names))


@pytest.mark.parametrize("how", ["stop", "kill", "crash"])
def test_acknowledged_records_survive_a_restart(how: str) -> None:
    """With flush.messages=1 they survive a power cut too."""
    world, rng = seeded_world(), seeded_random()

    async def main() -> None:
        host = world.host("a")
        written: list[bytes] = []
        for number in range(5):
            async with broker_client(host, {"log.flush.interval.messages": "1"}) as client:
                if number == 0:
                    await create_topic(client, "t")
                assert await consume(client, "t") == written
                for _ in range(3):
                    value = f"{number}-{len(written)}".encode()
                    assert await produce(client, "t", value) == len(written)
                    written.append(value)
                if how == "kill":
                    host.kill()
                elif how == "crash":
                    host.crash(rng)
                if how != "stop":
                    with pytest.raises(trio.BrokenResourceError):
                        await consume(client, "t")

    world.run(main)


@in_world()
async def test_restarts_leak_nothing(world: MemoryWorld) -> None:
    """No thread, descriptor, task, open file, socket or object remains."""

    def resources() -> dict[str, int]:
        gc.collect()
        return {
            "threads": threading.active_count(),
            "descriptors": len(os.listdir("/dev/fd")),
            "tasks": trio.lowlevel.current_statistics().tasks_living,
            "files": sum(world.host(name).disk.open_files for name in "ab"),
            "locks": sum(len(world.host(name).disk.locks) for name in "ab"),
            "sockets": len(world.network.sources),
            "brokers": sum(isinstance(each, Broker) for each in gc.get_objects()),
        }

    before = resources()
    for _ in range(50):
        async with running_broker(world.host("a")), running_broker(world.host("b")):
            pass
    after = resources()
    # Earlier tests' idle threads end meanwhile.
    assert all(after[kind] <= count for kind, count in before.items()), after


def test_restarts_on_real_sockets_and_disk_leak_nothing(tmp_path: Path) -> None:
    async def start_and_stop() -> None:
        ready = trio.Event()
        broker = Broker(BrokerConfig({"listeners": "PLAINTEXT://127.0.0.1:0"}), from_data_dir(str(tmp_path)))
        async with trio.open_nursery() as nursery:
            nursery.start_soon(broker.run, ready.set)
            await ready.wait()
            async with await Client.connect(
                broker.world.network, "127.0.0.1", broker.ports.sockets[0][1].port
            ) as client:
                await client.request("ApiVersions")
            broker.stop()

    async def main() -> None:
        resources = []
        for _ in range(8):
            await start_and_stop()
            gc.collect()
            resources.append((len(os.listdir("/dev/fd")), trio.lowlevel.current_statistics().tasks_living))
        assert resources[1:] == resources[:-1]

    trio.run(main)


@in_world()
async def test_broker_waiting_for_its_store_can_be_stopped(world: MemoryWorld) -> None:
    broker = create_broker(world.host("a"), {"zookeeper.connect": "nobody:2181"})
    async with trio.open_nursery() as nursery:

        @nursery.start_soon
        async def stop() -> None:
            await trio.sleep(1)
            broker.stop()

        with trio.fail_after(10):
            assert await broker.run(lambda: None) == 0


@in_world()
async def test_failed_start_leaks_nothing(world: MemoryWorld) -> None:
    host = world.host("a")
    async with running_broker(host):
        with pytest.raises(StartError, match=r"port 9092 is in use.* with `--listen"):
            create_broker(host)
        with pytest.raises(StartError, match="another broker"):
            create_broker(host, {"listeners": "PLAINTEXT://a:9093"})
        assert len(host.disk.locks) == 2
        assert [*world.network.host("a").ports] == [9092]


def history(seed: int) -> str:
    """Run two brokers with a slow network and crashes, and return a digest of all results and their times."""
    rng = seeded_random(seed)
    world = seeded_world(seed, delay=lambda start, end: rng.uniform(0.001, 0.2))

    async def run_client(name: str) -> None:
        for _ in range(3):
            host = world.host(name)
            async with broker_client(host) as client:
                response = await client.request("Metadata", topics=None)
                if not response.topics:
                    await create_topic(client, "t")
                await produce(client, "t", name.encode())
                await trio.sleep(rng.uniform(0, 100))
                host.crash(rng)

    async def main() -> str:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(run_client, "a")
            nursery.start_soon(run_client, "b")
        digest = hashlib.sha256(str(world.clock.now_ms()).encode())
        for name in ("a", "b"):
            for path, data in sorted(world.host(name).disk.contents().items()):
                digest.update(path.encode() + b"=" + data)
        return digest.hexdigest()

    return world.run(main)


def test_history_is_determined_by_its_seed() -> None:
    """This holds in another process too, where strings have different hashes."""
    first = history(1)
    assert history(1) == first != history(2)
    command = "from tests.simulated_clusters.test_in_memory_brokers import history; print(history(1))"
    for hash_seed in ("1", "2"):
        found = subprocess.run(
            [sys.executable, "-c", command],
            cwd=ROOT,
            env=os.environ | {"PYTHONHASHSEED": hash_seed},
            capture_output=True,
            text=True,
            check=True,
        )
        assert found.stdout.strip() == first
