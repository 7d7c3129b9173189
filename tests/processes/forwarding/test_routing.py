"""A client of --forward-to sees one engine."""

import logging
import socket
import threading
from collections.abc import Iterator
from contextlib import closing
from itertools import islice

import pytest
from docker import DockerClient
from docker.errors import APIError

from pykbroker.testing.docker.engine.server import Request
from pykbroker.testing.docker.engine.session import Session
from tests.support.run.containers import APACHE, API_VERSIONS, archive, connect, host_port, start
from tests.support.run.forwarding import REAL, Run, forwarding_to, names, replace_route
from tests.support.waiting import DEADLINE_S


def test_containers_run_in_the_engine_of_their_image(
    run: Run, client: DockerClient, upstream: Session
) -> None:
    kafka = client.containers.create(APACHE, name="kafka")
    name = kafka.id[:4]  # A name takes precedence over the start of an ID.
    real = client.containers.create("redis", name=name)
    assert (names(run.session), names(upstream)) == ({"kafka"}, {name})
    assert {*client.containers.list(all=True)} == {kafka, real}
    assert len(client.containers.list(limit=1)) == 1
    assert (client.containers.get(name), client.containers.get(kafka.id[:11])) == (real, kafka)
    assert {tag for each in client.images.list() for tag in each.tags} == {APACHE, "redis:latest"}
    assert client.info()["Containers"] == 2
    for image, container, taken in (APACHE, kafka, name), ("redis", real, "kafka"):
        with pytest.raises(APIError, match="already in use"):
            client.containers.create(image, name=taken)
        with pytest.raises(APIError, match="already in use"):
            container.rename(taken)
    with pytest.raises(APIError, match="cannot share the namespaces or volumes of kafka"):
        client.containers.create("redis", network_mode="container:kafka")


def test_unknown_image_names_the_option(direct: DockerClient) -> None:
    with pytest.raises(APIError, match="Add --forward-to"):
        direct.containers.create("postgres")


def test_archives_logs_and_exec_are_relayed(client: DockerClient) -> None:
    real = client.containers.run(REAL, ["sh", "-c", "echo hello; sleep 1000"], detach=True)
    with closing(real.logs(stream=True)) as lines:
        assert next(lines) == b"hello\n"
    real.put_archive("/tmp", archive({"file": "content"}))
    assert real.exec_run("cat /tmp/file") == (0, b"content")
    with real.exec_run("cat", stdin=True, socket=True).output as stream:
        stream._sock.sendall(b"input\n")
        stream._sock.shutdown(socket.SHUT_WR)
        assert stream.read()[8:] == b"input\n"
        stream._response.close()


def test_bodies_are_streamed_and_credentials_are_not_logged(
    client: DockerClient, upstream: Session, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level(logging.DEBUG, "pykbroker")
    has_begun, received = threading.Event(), []

    def context() -> Iterator[bytes]:
        yield b"first"
        assert has_begun.wait(DEADLINE_S)
        yield b"second"

    def build(request: Request) -> object:
        assert request.rfile.read(10) == b"5\r\nfirst\r\n"
        has_begun.set()
        received.extend((request.body(), request.headers["X-Registry-Config"], request.query["buildargs"]))
        return {}

    replace_route(upstream, "/build", build)
    url = f"{client.api.base_url}/build?buildargs=secret"
    assert client.api.post(url, data=context(), headers={"X-Registry-Config": "secret"}).ok
    assert received == [b"second", "secret", "secret"]
    logged = " ".join(each.getMessage() for each in caplog.records if each.name.startswith("pykbroker"))
    assert "/build" in logged
    assert "secret" not in logged


def test_events_of_both_engines_are_merged(client: DockerClient) -> None:
    with closing(client.events(decode=True, filters={"event": "create"})) as events:
        client.networks.create("net")
        client.containers.create(APACHE, name="kafka")
        client.containers.create("redis", name="redis")
        assert {each["Actor"]["Attributes"]["name"] for each in islice(events, 3)} == {
            "net",
            "kafka",
            "redis",
        }


def test_networks_and_volumes_exist_on_both_sides(run: Run, client: DockerClient, upstream: Session) -> None:
    network = client.networks.create("net")
    options = {"network": "net", "volumes": ["data:/data"], "detach": True}
    local = client.containers.run(APACHE, ["sleep", "1000"], name="local", **options)
    real = client.containers.run("redis", **options)
    assert {*client.networks.get(network.id).containers} == {local, real}
    assert any("both mount the volume data" in each for each in run.session.engine.unmet.lines())
    real.remove(force=True)
    (volume,) = client.volumes.list()
    assert client.volumes.list(filters={"dangling": True}) == []
    assert client.networks.prune()["NetworksDeleted"] == []
    for each in network, volume:
        with pytest.raises(APIError, match=r"active endpoints|in use"):
            each.remove()
    local.remove(force=True)
    network.remove()
    volume.remove()
    assert names(run.session) == names(upstream) == set()


def test_brokers_outlive_the_engine(upstream: Session, caplog: pytest.LogCaptureFixture) -> None:
    with forwarding_to(upstream) as run:
        first, real = start(run.client), run.client.containers.create("redis")
        upstream.socket.dispatch = lambda request: request.connection.shutdown(socket.SHUT_RDWR)
        for call in real.reload, real.start, run.client.containers.list:
            with pytest.raises(APIError, match=r"502.*cannot reach the Docker engine at unix://"):
                call()
        for kafka in first, start(run.client, name="second"):
            with connect(host_port(kafka)) as connection:
                connection.sendall(API_VERSIONS)
                assert connection.recv(1)
    assert f"org.pykbroker.run={run.forwarder.run_id}" in caplog.text
