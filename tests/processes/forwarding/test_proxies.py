"""Real containers reach the brokers. Here each proxy is a process with its own loopback address instead of a container."""

import socket
import subprocess
import sys
import threading
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from ipaddress import IPv4Interface
from pathlib import Path

import pytest
from docker import DockerClient
from docker.models.containers import Container

from pykbroker.base.web.web_server import HttpError
from pykbroker.testing.docker.engine.config import Attachment
from pykbroker.testing.docker.engine.server import Request
from pykbroker.testing.docker.engine.session import Session
from pykbroker.testing.docker.forwarding import tunnel
from pykbroker.testing.docker.forwarding.proxies import Proxies
from pykbroker.testing.docker.forwarding.proxy import ProxyStream, proxy_container
from pykbroker.testing.docker.forwarding.proxy_image import (
    PUBLIC_IMAGE,
    ProxyImage,
    pack_python,
    provide_image,
)
from pykbroker.testing.docker.forwarding.upstream import Upstream
from tests.support.run.containers import APACHE, CONFLUENT, host_port, start
from tests.support.run.forwarding import Run, replace_route
from tests.support.seeds import seeded_random
from tests.support.waiting import DEADLINE_S, eventually

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="needs several loopback addresses and ldd")

METADATA_V1 = bytes.fromhex("0000000e 0003 0001 00000007 ffff 00000000")


@pytest.fixture
def port() -> Iterator[int]:
    """A port that nothing else can bind on all addresses."""
    with socket.socket() as reserved:
        reserved.bind(("127.0.0.1", 0))
        yield reserved.getsockname()[1]


@pytest.fixture
def dns(monkeypatch: pytest.MonkeyPatch, client: DockerClient) -> dict[str, str]:
    """The addresses of the running proxies in the network `net`, by alias."""
    names, addresses = {}, (f"127.0.0.{number}" for number in range(100, 200))

    @contextmanager
    def launch(self: Proxies, name: str, networks: Mapping[str, Attachment]) -> Iterator[ProxyStream]:
        address, aliases = next(addresses), networks["net"].aliases
        ours, theirs = socket.socketpair()
        command = [sys.executable, "-IS", tunnel.__file__, address]
        with ours, subprocess.Popen(command, stdin=theirs.fileno(), stdout=theirs.fileno()):
            theirs.close()
            names.update(dict.fromkeys(aliases, address))
            yield ProxyStream(
                reader(ours), ours.sendall, {"net": IPv4Interface(f"{address}/24")}, bytearray()
            )
            ours.shutdown(socket.SHUT_RDWR)
        for each in aliases:
            del names[each]

    monkeypatch.setattr(Proxies, "_launch", launch)
    client.networks.create("net")
    return names


def reader(connection: socket.socket) -> object:
    return lambda size: connection.recv(size, socket.MSG_WAITALL) if size else b""


def brokers_at(host: str, port: int) -> set[tuple[str, int]]:
    with socket.create_connection((host, port)) as connection, connection.makefile("rb") as response:
        connection.sendall(METADATA_V1)
        found = set()
        for _ in range(int.from_bytes(response.read(12)[8:])):
            name = response.read(int.from_bytes(response.read(6)[4:])).decode()
            found.add((name, int.from_bytes(response.read(6)[:4])))
        return found


def start_broker(client: DockerClient, name: str, port: int, advertised: str) -> Container:
    environment = {
        "KAFKA_ZOOKEEPER_CONNECT": f"zk:{port}",
        "KAFKA_LISTENERS": f"PLAINTEXT://:{port}",
        "KAFKA_ADVERTISED_LISTENERS": f"PLAINTEXT://{advertised}:{port}",
    }
    return start(
        client,
        CONFLUENT,
        name=name,
        hostname=f"{name}-host",
        network="net",
        environment=environment,
        ports={port: None},
    )


def test_each_side_gets_addresses_that_work_for_it(client: DockerClient, dns: dict, port: int) -> None:
    start(
        client,
        "confluentinc/cp-zookeeper:7.6.0",
        name="zk",
        network="net",
        ports={},
        environment={"ZOOKEEPER_CLIENT_PORT": port},
    )
    one, two = start_broker(client, "one", port, "one-host"), start_broker(client, "two", port, "localhost")
    assert dns == {}
    client.containers.run("redis", network="net", detach=True)
    for name in "one-host", "two":
        assert brokers_at(dns[name], port) == {("one-host", port), ("two", port)}
    assert brokers_at("127.0.0.1", host_port(one, port)) == {
        ("localhost", host_port(each, port)) for each in (one, two)
    }
    with socket.create_connection((dns["zk"], port)) as connection:
        connection.sendall(b"srvr")
        assert connection.recv(9, socket.MSG_WAITALL) == b"Zookeeper"
    with socket.create_connection((dns["one"], port), DEADLINE_S, ("127.0.1.1", 0)) as outsider:
        assert outsider.recv(1) == b""
    two.kill()
    eventually(lambda: "two" not in dns)
    two.start()
    eventually(lambda: "two" in dns)


def test_script_probes_the_ports_of_real_containers(client: DockerClient, dns: dict, port: int) -> None:
    client.containers.run("redis", network="net", hostname="127.0.0.2", detach=True)
    script = client.containers.run(APACHE, ["sleep", "1000"], network="net", detach=True)
    assert script.exec_run(f"nc -z 127.0.0.2 {port}").exit_code == 1
    with socket.create_server(("127.0.0.2", port)), socket.create_server(("127.0.0.3", port)):
        assert script.exec_run(f"nc -z 127.0.0.2 {port}").exit_code == 0
        assert script.exec_run(f"nc -z 127.0.0.3 {port}").exit_code == 1  # It is no container's name.


def test_broker_is_not_opened_to_a_network_of_other_machines(
    run: Run, client: DockerClient, dns: dict
) -> None:
    client.networks.create("lan", driver="macvlan")
    start(client, network="lan")
    client.containers.run("redis", network="lan", detach=True)
    assert dns == {}
    assert "the macvlan network lan could open it" in run.session.engine.unmet.lines()[0]


def test_stalled_connection_neither_blocks_others_nor_loses_data() -> None:
    streams = socket.socketpair()
    ends = [tunnel.Tunnel(reader(each), each.sendall) for each in streams]
    sockets = []
    for end in ends:
        for number in range(2):
            inner, outer = socket.socketpair()
            end.add(number, inner, lambda: None)
            sockets.append(outer)
        threading.Thread(target=list, args=(end.frames(),), daemon=True).start()
    sender, other_sender, receiver, other_receiver = sockets
    data = seeded_random().randbytes(4 * 1024 * 1024)
    sending = threading.Thread(target=sender.sendall, args=(data,), daemon=True)
    sending.start()
    eventually(lambda: ends[1].channels[0].received.qsize() >= tunnel.WINDOW - 1)
    other_sender.sendall(b"x")
    assert other_receiver.recv(1) == b"x"
    assert sending.is_alive()
    with receiver.makefile("rb") as file:
        assert file.read(len(data)) == data
    for each in sockets:
        each.close()
    eventually(lambda: not any(each.channels for each in ends))
    streams[0].shutdown(socket.SHUT_RDWR)
    for each in streams:
        each.close()


def test_image_has_every_module_that_the_program_imports(tmp_path: Path) -> None:
    with open(tmp_path / "image.tar", "wb") as archive:
        image = pack_python("proxy", archive)
    subprocess.run(["tar", "xf", "image.tar"], cwd=tmp_path, check=True)
    moved = (each.replace("=/", f"={tmp_path}/").replace(":/", f":{tmp_path}/") for each in image.environment)
    command = [f"{tmp_path}{image.python}", *image.command[1:], "127.0.0.1"]
    with (
        socket.create_server(("127.0.0.1", 0)) as server,
        subprocess.Popen(
            command,
            env=dict(each.split("=", 1) for each in moved),
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            bufsize=0,
        ) as process,
    ):
        end = tunnel.Tunnel(process.stdout.read, process.stdin.write)
        end.send(tunnel.PROBE, 7, b"127.0.0.1 %d" % server.getsockname()[1])
        assert next(end.frames()) == (tunnel.RESULT, 7, b"")


def test_image_is_pulled_for_an_engine_of_another_architecture(upstream: Session) -> None:
    engine = Upstream(upstream.variables["DOCKER_HOST"])
    replace_route(upstream, "/images/create", lambda request: {"status": "done"})
    assert provide_image(engine, "other", "run").name == PUBLIC_IMAGE
    replace_route(
        upstream, "/images/create", lambda request: {"errorDetail": {"message": request.query["fromImage"]}}
    )
    with pytest.raises(HttpError, match=PUBLIC_IMAGE):
        provide_image(engine, "other", "run")


def test_proxy_joins_the_default_network_of_podman(upstream: Session) -> None:
    def dispatch(request: Request) -> object:
        if request.resource == "/containers/create":
            if "bridge" in request.json()["NetworkingConfig"]["EndpointsConfig"]:
                raise HttpError(500, "network not found")
            return {"Id": "proxy"}
        return {"NetworkSettings": {"Networks": {"podman": {"IPAddress": "10.88.0.2", "IPPrefixLen": 16}}}}

    upstream.socket.dispatch = dispatch
    engine, image, identifiers = (
        Upstream(upstream.variables["DOCKER_HOST"]),
        ProxyImage("i", "python", []),
        set(),
    )
    with proxy_container(engine, image, "run", "kafka", {"bridge": Attachment()}, identifiers) as stream:
        assert (stream.addresses, identifiers) == ({"bridge": IPv4Interface("10.88.0.2/16")}, {"proxy"})
