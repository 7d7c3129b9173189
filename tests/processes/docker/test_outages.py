"""What tests do to their Kafka containers has the effect that it has with Docker."""

import socket

import pytest
from docker import DockerClient
from docker.errors import APIError
from docker.models.containers import Container

from pykbroker.testing.docker.engine.session import Session
from tests.support.run.containers import (
    APACHE,
    API_VERSIONS,
    CONFLUENT,
    REDPANDA,
    WAITING,
    WITH_ZOOKEEPER,
    ZOOKEEPER,
    archive,
    broker_of,
    connect,
    host_port,
    start,
    state,
    values,
)
from tests.support.waiting import eventually


def test_volume_keeps_records_until_it_is_removed(session: Session, client: DockerClient) -> None:
    def start_at(target: str) -> Container:
        return start(client, environment={"KAFKA_LOG_DIRS": f"{target}/logs"}, volumes=[f"data:{target}"])

    first = start_at("/a")
    broker_of(session, first).produce("orders", "a book")
    first.remove(force=True, v=True)
    second = start_at("/b")
    assert values(session, second) == [b"a book"]
    second.remove(force=True)
    client.volumes.get("data").remove()
    assert broker_of(session, start_at("/a")).topics == {}


@pytest.mark.parametrize("zookeeper_volumes", [["zk:/data"], []])
def test_replaced_zookeeper_and_broker_have_the_records(
    session: Session, client: DockerClient, zookeeper_volumes: list[str]
) -> None:
    def up() -> tuple[Container, Container]:
        zookeeper = start(client, ZOOKEEPER, name="zk", ports={}, volumes=zookeeper_volumes)
        return start(
            client, CONFLUENT, environment=WITH_ZOOKEEPER, volumes=["data:/var/lib/kafka"]
        ), zookeeper

    containers = up()
    broker_of(session, containers[0]).produce("orders", "a book")
    for each in containers:
        each.stop()
        each.remove()
    assert values(session, up()[0]) == [b"a book"]


def test_containers_share_the_files_of_a_volume(client: DockerClient) -> None:
    script = "until [ -f /in/written ]; do sleep 1; done; cat /in/*; /etc/kafka/docker/run"
    kafka = start(client, APACHE, ["sh", "-c", script], volumes=["files:/in"])
    writer = client.containers.create(
        APACHE, ["sh", "-c", "echo b > /out/written"], volumes=["files:/out"], auto_remove=True
    )
    writer.put_archive("/out", archive({"uploaded": "a"}))
    writer.start()
    eventually(lambda: b"Kafka Server started" in kafka.logs())
    assert kafka.logs().startswith(b"ab\n")


def test_disconnected_broker_responds_when_it_is_connected_again(
    session: Session, client: DockerClient
) -> None:
    network = client.networks.create("shop")
    kafka = start(client, network="shop")
    with connect(host_port(kafka)) as connection:
        network.disconnect(kafka)
        kafka.pause()
        kafka.unpause()
        connection.sendall(API_VERSIONS)
        with pytest.raises(TimeoutError):
            broker_of(session, kafka)._call(lambda: None, timeout=0.05)
        with pytest.raises(BlockingIOError):
            connection.recv(8, socket.MSG_DONTWAIT)
        network.connect(kafka)
        assert connection.recv(8)[4:] == API_VERSIONS[8:12]
    network.disconnect(kafka)
    kafka.stop()


def test_zookeeper_can_be_disconnected_but_not_partitioned(session: Session, client: DockerClient) -> None:
    network, other = client.networks.create("shop"), client.networks.create("other")
    zookeeper = start(client, ZOOKEEPER, name="zk", network="shop", ports={})
    store = broker_of(session, start(client, CONFLUENT, network="shop", environment=WITH_ZOOKEEPER))._store
    network.disconnect(zookeeper)
    assert not store.is_reachable
    network.connect(zookeeper)
    assert store.is_reachable
    other.connect(zookeeper)
    with pytest.raises(APIError, match="cannot separate zk from"):
        network.disconnect(zookeeper)


def test_failed_init_container_runs_again(client: DockerClient) -> None:
    options = {"ports": {}, "restart_policy": {"Name": "on-failure"}}
    init, hopeless, refused = (
        start(client, APACHE, each, **options) for each in ("nc -z kafka 9092", "false", "perl")
    )
    eventually(lambda: state(init) and init.attrs["RestartCount"])
    start(client, name="kafka")
    hopeless.stop()
    eventually(lambda: all(state(each)["Status"] == "exited" for each in (init, hopeless, refused)))
    assert (state(init)["ExitCode"], refused.attrs["RestartCount"]) == (0, 0)


@pytest.mark.parametrize(
    ("image", "options"),
    [
        (
            APACHE,
            {
                "environment": {
                    "KAFKA_LISTENERS": "PLAINTEXT://:9092",
                    "KAFKA_ADVERTISED_LISTENERS": "PLAINTEXT://localhost:{}",
                }
            },
        ),
        (REDPANDA, {"environment": {"REDPANDA_ADVERTISE_KAFKA_ADDRESS": "127.0.0.1:{}"}}),
    ],
)
def test_address_of_a_proxy_is_advertised(
    session: Session, client: DockerClient, image: str, options: dict
) -> None:
    with socket.create_server(("127.0.0.1", 0)) as proxy:
        port = proxy.getsockname()[1]
        kafka = start(
            client,
            image,
            environment={name: value.format(port) for name, value in options["environment"].items()},
        )
        assert [each.port for each in broker_of(session, kafka)._server.ports.endpoints] == [port]


def test_tools_wait_for_a_broker_that_is_starting(client: DockerClient) -> None:
    kafka = start(client, APACHE, WAITING, name="kafka")
    scripts = [
        "kafka-topics --bootstrap-server kafka:9092 --list",
        "echo bootstrap.servers=kafka:9092 > /tmp/c; cub kafka-ready --config /tmp/c 1 200",
    ]
    tools = [start(client, CONFLUENT, ["sh", "-c", each], ports={}) for each in scripts]
    kafka.put_archive("/", archive({"start.sh": "/etc/kafka/docker/run"}))
    assert [each.wait()["StatusCode"] for each in tools] == [0, 0]


def test_only_redpanda_has_its_topic_properties(client: DockerClient) -> None:
    create = "kafka-topics --bootstrap-server localhost:9092 --topic a"
    script = ["sh", "-c", f"{create} --create --config redpanda.remote.read=false && {create} --describe"]
    assert b"Configs: redpanda.remote.read=false" in start(client, REDPANDA).exec_run(script).output
    assert b"Unknown topic config name" in start(client).exec_run(script).output
