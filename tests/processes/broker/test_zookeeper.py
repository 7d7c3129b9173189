"""`pykbroker zookeeper` as a process: durability across SIGKILL, TLS, and brokers that keep their metadata in it."""

from __future__ import annotations

import os
import signal
import socket
import ssl
from pathlib import Path

import pytest
import trio
import trustme

from pykbroker_conformance.harness.process import free_port
from tests.support.processes.process import ServerProcess
from tests.support.processes.socket_client import SocketClient, batch
from wire.errors import ErrorCode
from zk.client import ClientStore, with_tls
from zk.data import Acl, KeeperState, Perms
from zk.errors import ConnectionLoss

ROUNDS = int(os.environ.get("ZOOKEEPER_KILL_ROUNDS", "3"))


def start(work_dir: Path, listen: str = "127.0.0.1:0") -> ServerProcess:
    return ServerProcess(work_dir, "--listen", listen, "--tick-ms", "500", command="zookeeper").start()


def client(server: ServerProcess) -> ClientStore:
    return ClientStore(server.bootstrap, timeout_ms=10_000, random_bytes=os.urandom)


async def test_acknowledged_writes_and_sessions_survive_sigkill(tmp_path: Path) -> None:
    # The system could give a port of its own choice to another process while the server is down.
    server = start(tmp_path, f"127.0.0.1:{free_port()}")
    store = client(server)
    states: list[KeeperState] = []
    store.listen(states.append)
    acknowledged: set[str] = set()
    enough = trio.Event()
    in_doubt = 0

    async def write(number: int) -> None:
        nonlocal in_doubt
        while True:
            try:
                acknowledged.add(await store.create(f"/w{number}-", b"x", sequential=True))
                if len(acknowledged) % 200 == 0:
                    enough.set()
            except ConnectionLoss:
                in_doubt += 1

    try:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(store.run)
            await store.create("/ephemeral", ephemeral=True)
            session_id = store.session_id
            async with trio.open_nursery() as writers:
                for number in range(5):
                    writers.start_soon(write, number)
                for _ in range(ROUNDS):
                    await enough.wait()
                    server.kill()
                    enough = trio.Event()
                    server = await trio.to_thread.run_sync(start, tmp_path, server.bootstrap)
                writers.cancel_scope.cancel()
            names, _ = await store.children("/")
            assert {path[1:] for path in acknowledged} <= set(names)
            # The 5 are the writes that were cancelled at the end.
            assert len(names) - 2 <= len(acknowledged) + in_doubt + 5
            assert store.session_id == session_id
            assert await store.exists("/ephemeral")
            assert KeeperState.EXPIRED not in states
            await store.close()
            nursery.cancel_scope.cancel()
        assert server.stop() == 0
        assert server.warnings_and_errors() == []
    finally:
        server.kill()


def test_startup_errors_name_the_busy_port_or_directory(tmp_path: Path) -> None:
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = taken.getsockname()[1]
        busy = ServerProcess(tmp_path / "busy", "--listen", f"127.0.0.1:{port}", command="zookeeper")
        os.close(busy.launch())
        assert busy.wait() == 69
        assert f"--listen 127.0.0.1:{port}: port {port} is in use" in busy.err
    server = start(tmp_path / "one")
    try:
        second = ServerProcess(tmp_path / "two", "--data-dir", str(server.data_dir), command="zookeeper")
        os.close(second.launch())
        assert second.wait() == 75
        assert "in use by another process" in second.err
        assert server.signal(signal.SIGINT) == 130
    finally:
        server.kill()


# Brokers that keep their metadata in ZooKeeper.


async def create_topic(broker: ServerProcess, topic: str) -> None:
    """Create a topic and write to it. Like a client, retry until the broker is the controller and is registered."""
    retriable = (ErrorCode.NOT_CONTROLLER, ErrorCode.INVALID_REPLICATION_FACTOR)
    with SocketClient(broker.address) as connection:
        while (code := connection.create_topic(topic)) in retriable:
            await trio.lowlevel.checkpoint()
        assert code == 0
        assert connection.produce(topic, batch(b"x")).error_code == 0


def topics_of(broker: ServerProcess) -> list[str]:
    with SocketClient(broker.address) as connection:
        response = connection.call("Metadata", 12, topics=None)
        assert all(partition.leader_id == 0 for topic in response.topics for partition in topic.partitions)
        return sorted(topic.name for topic in response.topics)


@pytest.mark.slower
async def test_broker_registers_again_after_a_kill_and_after_session_expiry(tmp_path: Path) -> None:
    zookeeper = start(tmp_path / "zookeeper")
    settings = {
        "zookeeper.connect": f"{zookeeper.bootstrap}/kafka/one",
        "zookeeper.session.timeout.ms": "5000",
    }
    broker = ServerProcess(tmp_path / "broker", settings=settings)
    store = ClientStore(f"{zookeeper.bootstrap}/kafka/one", timeout_ms=10_000, random_bytes=os.urandom)
    try:
        broker.start()
        async with trio.open_nursery() as nursery:
            nursery.start_soon(store.run)
            await create_topic(broker, "t")
            assert (await store.children("/brokers/topics"))[0] == ["t"]
            registered = await store.exists("/brokers/ids/0")
            assert registered is not None

            broker.kill()  # The next start waits for the old session to expire.
            broker = await trio.to_thread.run_sync(
                ServerProcess(tmp_path / "broker", settings=settings).start
            )
            second = await store.exists("/brokers/ids/0")
            assert second is not None
            assert second.czxid > registered.czxid
            assert topics_of(broker) == ["t"]

            broker.pause()  # Its session expires while it is paused.
            gone = trio.Event()
            await store.exists("/brokers/ids/0", lambda event: gone.set())
            await gone.wait()
            back = trio.Event()
            assert await store.exists("/brokers/ids/0", lambda event: back.set()) is None
            broker.resume()
            await back.wait()
            await create_topic(broker, "u")
            assert topics_of(broker) == ["t", "u"]
            assert (await store.get("/controller"))[1].ephemeral_owner == (await store.get("/brokers/ids/0"))[
                1
            ].ephemeral_owner
            await store.close()
            nursery.cancel_scope.cancel()
        assert broker.stop() == 0
        assert not (tmp_path / "broker" / "data" / "zk").exists()
    finally:
        broker.kill()
        zookeeper.kill()


def test_unreachable_zookeeper_fails_startup_with_a_clear_error(tmp_path: Path) -> None:
    settings = {"zookeeper.connect": "127.0.0.1:1", "zookeeper.connection.timeout.ms": "3000"}
    broker = ServerProcess(tmp_path, settings=settings)
    os.close(broker.launch())
    assert broker.wait() == 75
    assert "Connecting to the metadata store at 127.0.0.1:1 for up to 3000 ms" in broker.err
    assert (
        "cannot connect to the metadata store at 127.0.0.1:1 within 3000 ms (127.0.0.1:1: Conn" in broker.err
    )


async def test_zookeeper_listen_exposes_the_embedded_metadata_store(tmp_path: Path) -> None:
    port = free_port()
    broker = ServerProcess(tmp_path, "--zookeeper-listen", f"127.0.0.1:{port}").start()
    store = ClientStore(f"127.0.0.1:{port}", timeout_ms=10_000, random_bytes=os.urandom)
    try:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(store.run)
            changed = trio.Event()
            await store.children("/brokers/topics", lambda event: changed.set())
            await create_topic(broker, "t")
            await changed.wait()
            assert (await store.children("/brokers/topics"))[0] == ["t"]
            await store.close()
            nursery.cancel_scope.cancel()
        assert broker.stop() == 0
        assert broker.warnings_and_errors() == []
    finally:
        broker.kill()


async def test_mutual_tls_authenticates_clients_and_brokers(tmp_path: Path) -> None:
    authority = trustme.CA()
    trusted, server_pem, client_pem = (
        str(tmp_path / name) for name in ("ca.pem", "server.pem", "client.pem")
    )
    authority.cert_pem.write_to_path(trusted)
    authority.issue_cert("127.0.0.1").private_key_and_cert_chain_pem.write_to_path(server_pem)
    authority.issue_cert("client@here", common_name="me").private_key_and_cert_chain_pem.write_to_path(
        client_pem
    )
    server = ServerProcess(
        tmp_path / "zookeeper",
        *("--listen", "127.0.0.1:0", "--tls-certificate", server_pem, "--tls-client-ca", trusted),
        command="zookeeper",
    ).start()
    context = ssl.create_default_context(cafile=trusted)
    context.load_cert_chain(client_pem)
    store = ClientStore(
        server.bootstrap,
        timeout_ms=10_000,
        random_bytes=os.urandom,
        connect=with_tls(trio.open_tcp_stream, context),
    )
    settings = {
        "zookeeper.connect": server.bootstrap,
        "zookeeper.ssl.client.enable": "true",
        "zookeeper.ssl.truststore.location": trusted,
        "zookeeper.ssl.keystore.location": client_pem,
    }
    broker = ServerProcess(tmp_path / "broker", settings=settings)
    untrusting_broker = ServerProcess(
        tmp_path / "stranger",
        settings={
            "zookeeper.connect": server.bootstrap,
            "zookeeper.connection.timeout.ms": "3000",
            "zookeeper.ssl.client.enable": "true",
        },
    )
    try:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(store.run)
            await store.create("/mine", acl=(Acl(Perms.ALL, "auth", ""),))
            (entry,), _ = await store.get_acl("/mine")
            assert entry.scheme == "x509"
            assert entry.id.startswith("CN=me,")
            await trio.to_thread.run_sync(broker.start)
            assert await store.exists("/brokers/ids/0")
            await store.close()
            nursery.cancel_scope.cancel()
        assert broker.stop() == 0
        os.close(untrusting_broker.launch())
        assert untrusting_broker.wait() == 75
        assert "certificate verify failed" in untrusting_broker.err
        assert server.warnings_and_errors() == []
    finally:
        for process in (broker, untrusting_broker, server):
            process.kill()
