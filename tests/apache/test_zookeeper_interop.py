"""Interoperability with Apache ZooKeeper and Apache Kafka: our client, our data directories and our server.

The tests are skipped if Java or the jars are missing.
"""

from __future__ import annotations

import os
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest
import trio

from pykbroker.base.machine.files import DiskFiles
from pykbroker.base.machine.world import real_world
from pykbroker.cli.storage.copy_metadata import copy
from pykbroker.config.broker import BrokerConfig
from pykbroker_conformance.harness.fetched import Unavailable
from pykbroker_conformance.reference.kafka import ApacheKafkaWithZooKeeper, ZooKeeperServer
from tests.support.processes.process import ServerProcess
from tests.support.processes.socket_client import SocketClient, batch
from tests.support.zk.store_conformance import CHECKS, StoreCheck
from tests.support.zk.subtree import read_subtree
from zk.client import ClientStore
from zk.embedded import EmbeddedStore


@pytest.fixture(scope="module", params=["3.8.4", "3.9.3"])
def server(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[ZooKeeperServer]:
    server = ZooKeeperServer(tmp_path_factory.mktemp("zookeeper"), request.param)
    try:
        server.start()
    except Unavailable as error:
        pytest.skip(str(error))
    yield server
    server.close()


@asynccontextmanager
async def connected(server: ZooKeeperServer, chroot: str = "") -> AsyncIterator[ClientStore]:
    store = ClientStore(server.bootstrap + chroot, timeout_ms=10_000, random_bytes=os.urandom)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(store.run)
        try:
            yield store
        finally:
            with trio.CancelScope(shield=True):
                await store.close()
            nursery.cancel_scope.cancel()


@pytest.mark.slower
@pytest.mark.parametrize("store_check", CHECKS, ids=lambda check: check.__name__)
async def test_client_passes_the_store_contract_on_apache_zookeeper(
    server: ZooKeeperServer, store_check: StoreCheck
) -> None:
    home = f"/{store_check.__name__}"
    async with connected(server) as outside:
        await outside.ensure_paths([f"{home}/root"])
    async with connected(server, home) as store:
        await store_check(store, "/root")


@pytest.mark.slower
async def test_data_directory_moves_from_apache_zookeeper_and_back(tmp_path: Path) -> None:
    theirs = ZooKeeperServer(tmp_path / "apache", "3.9.3")
    data = tmp_path / "apache" / "data"
    try:
        try:
            await trio.to_thread.run_sync(theirs.start)
        except Unavailable as error:
            pytest.skip(str(error))
        async with connected(theirs) as store:
            await store.ensure_paths(["/a/b", "/c"])
            await store.set("/a", b"theirs")
            await store.create("/a/s-", sequential=True)
            before = await read_subtree(store)
        theirs.stop()
        ours = EmbeddedStore.open(str(data), now_ms=lambda: 1_800_000_000_000, files=DiskFiles())
        assert await read_subtree(ours) == before
        await ours.set("/a", b"ours")
        await ours.create("/a/s-", sequential=True)
        await ours.delete("/c")
        after = await read_subtree(ours)
        await ours.close()
        await trio.to_thread.run_sync(theirs.start)
        async with connected(theirs) as store:
            assert await read_subtree(store) == after
            assert await store.create("/a/s-", sequential=True) == "/a/s-0000000003"
    finally:
        theirs.close()


@pytest.mark.slower
async def test_copy_metadata_moves_a_cluster_between_apache_servers(tmp_path: Path) -> None:
    """The first copy goes to a running server, and the second into the directory of a stopped one."""
    first, second = (ZooKeeperServer(tmp_path / name, "3.9.3") for name in ("first", "second"))
    world, defaults = real_world(), BrokerConfig({})
    broker = ServerProcess(tmp_path / "broker").start()
    try:
        try:
            await trio.to_thread.run_sync(first.start)
        except Unavailable as error:
            pytest.skip(str(error))
        with SocketClient(broker.address) as client:
            assert client.create_topic("t") == 0
            assert client.produce("t", batch(b"kept")).error_code == 0
        assert broker.stop() == 0
        await copy(str(tmp_path / "broker" / "data"), f"{first.bootstrap}/kafka", world, defaults)
        async with connected(first, "/kafka") as store:
            before = await read_subtree(store)
        await copy(f"{first.bootstrap}/kafka", str(tmp_path / "second" / "data"), world, defaults)
        await trio.to_thread.run_sync(second.start)
        async with connected(second) as store:
            after = await read_subtree(store)
        assert {path: after[path] for path in before.keys() - {"/"}} == {
            path: before[path] for path in before.keys() - {"/"}
        }
        settings = {"zookeeper.connect": second.bootstrap}
        successor = ServerProcess(tmp_path / "broker", settings=settings)
        try:
            with SocketClient((await trio.to_thread.run_sync(successor.start)).address) as client:
                assert client.fetch("t").high_watermark == 1
        finally:
            successor.kill()
    finally:
        broker.kill()
        first.close()
        second.close()


class PykbrokerZooKeeper(ServerProcess):
    """A `pykbroker zookeeper` process with the interface that `ApacheKafkaWithZooKeeper` needs."""

    def close(self) -> None:
        self.kill()


@pytest.mark.slower
def test_apache_kafka_runs_on_our_server_and_pykbroker_takes_over_its_cluster(tmp_path: Path) -> None:
    ours = PykbrokerZooKeeper(tmp_path / "zookeeper", command="zookeeper")
    kafka = ApacheKafkaWithZooKeeper(tmp_path / "kafka", {"zookeeper.session.timeout.ms": "18000"})
    kafka.zookeeper = ours
    successor = ServerProcess(tmp_path / "heir", "--listen", "127.0.0.1:0", default_options=False)
    try:
        try:
            kafka.start()
        except Unavailable as error:
            pytest.skip(str(error))
        host, _, port = kafka.bootstrap.rpartition(":")
        with SocketClient((host, int(port))) as client:
            assert client.create_topic("t") == 0
            while client.produce("t", batch(b"left behind")).error_code:
                continue  # The leader has not been notified of the topic yet.
        assert kafka.stop() in (0, 143)
        successor.arguments += [
            f"--set=zookeeper.connect={ours.bootstrap}",
            f"--set=log.dirs={kafka.data_dir}",
        ]
        with SocketClient(successor.start().address) as client:
            assert client.fetch("t").high_watermark == 1
            assert client.create_topic("u") == 0
        assert successor.stop() == 0
    finally:
        successor.kill()
        kafka.close()
        ours.kill()
