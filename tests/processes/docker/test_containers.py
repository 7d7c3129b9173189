"""Containers start, stop and find each other as tests expect."""

import gc
import json
import os
import re
import socket
import sys
import threading
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path

import pytest
from docker import DockerClient
from docker.errors import APIError, ContainerError, NotFound

from pykbroker.assembly.broker import Broker as Server
from pykbroker.testing.docker.engine import service_process
from pykbroker.testing.docker.engine.container import Container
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


@pytest.mark.parametrize(
    ("image", "environment", "line", "release"),
    [
        (APACHE, {}, b"[KafkaRaftServer nodeId=1] Kafka Server started", "3.9"),
        (APACHE, {}, b"INFO Kafka startTimeMs: ", "3.9"),
        ("corp/kafka:1.0", {}, b"Transitioning from RECOVERY to RUNNING", "3.9"),
        (
            CONFLUENT,
            {
                "KAFKA_ZOOKEEPER_CONNECT": "localhost:2181",
                "KAFKA_BROKER_ID": 4,
                "KAFKA_CONTROLLER_QUORUM_VOTERS": "4@localhost:9094",
            },
            b"INFO [KafkaServer id=4] started",
            "3.6",
        ),
    ],
)
def test_broker_emulates_its_image_and_listens_at_the_published_port(
    session: Session, client: DockerClient, image: str, environment: dict[str, str], line: bytes, release: str
) -> None:
    container = start(client, image, environment=environment)
    broker = broker_of(session, container)
    assert line in container.logs()
    assert broker.bootstrap_servers == f"127.0.0.1:{host_port(container)}"
    assert broker._settings["pykbroker.emulate"].startswith(release)


@pytest.mark.parametrize(("end", "exit_code", "is_clean"), [("stop", 143, True), ("kill", 137, False)])
def test_data_and_ports_survive_a_restart(
    session: Session, client: DockerClient, end: str, exit_code: int, is_clean: bool
) -> None:
    container = start(client)
    port, before = host_port(container), broker_of(session, container)
    before.produce("orders", "a book")
    getattr(container, end)()
    assert (state(container)["Status"], container.wait()["StatusCode"]) == ("exited", exit_code)
    files = dict(before._supervisor.disk.listdir(before._memory_paths.log_dirs[0]))
    assert (".kafka_cleanshutdown" in files) == is_clean
    with pytest.raises(ConnectionRefusedError):
        connect(port)
    container.start()
    container.reload()
    assert (host_port(container), values(session, container)) == (port, [b"a book"])


def test_paused_broker_accepts_connections_and_responds_after_unpause(
    session: Session, client: DockerClient
) -> None:
    container = start(client)
    container.pause()
    with connect(host_port(container)) as connection:
        connection.sendall(API_VERSIONS)
        with pytest.raises(TimeoutError):
            broker_of(session, container)._call(lambda: None, timeout=0.05)
        with pytest.raises(BlockingIOError):
            connection.recv(8, socket.MSG_DONTWAIT)
        with pytest.raises(APIError, match="is paused"):
            container.exec_run("true")
        container.unpause()
        assert connection.recv(8)[4:] == bytes.fromhex("00000007")
    container.pause()
    container.remove(force=True)


def test_broker_waits_for_the_zookeeper_of_its_own_network(session: Session, client: DockerClient) -> None:
    for name in "ours", "theirs":
        client.networks.create(name)
    start(client, ZOOKEEPER, network="theirs", hostname="zk", ports={})
    kafka = start(client, CONFLUENT, network="ours", environment=WITH_ZOOKEEPER)
    assert b"waiting for zookeeper.connect=zk:2181" in kafka.logs()
    assert kafka.name not in session.stack.brokers
    zookeeper = client.containers.create(ZOOKEEPER)
    client.networks.get("ours").connect(zookeeper, aliases=["zk"])
    zookeeper.start()
    eventually(lambda: b"] started" in kafka.logs())
    broker_of(session, kafka).produce("orders", "a book")

    for container in zookeeper, kafka:
        container.stop()
    for container in zookeeper, kafka:
        container.start()
    assert values(session, kafka) == [b"a book"]


def test_embedded_zookeeper_is_reachable_from_its_container(client: DockerClient) -> None:
    environment = {"KAFKA_ZOOKEEPER_CONNECT": "localhost:2181", "KAFKA_BROKER_ID": 4}
    result = start(client, CONFLUENT, environment=environment).exec_run(
        "zookeeper-shell localhost:2181 ls /brokers/ids"
    )
    assert result.output.endswith(b"[4]\n")


def test_broker_fails_if_its_zookeeper_never_starts(
    client: DockerClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(service_process, "MISSING_SERVICE_TIMEOUT_S", 0)
    with pytest.raises(APIError, match="zk:2181: no running container of its network"):
        start(client, CONFLUENT, environment=WITH_ZOOKEEPER)


def test_kraft_nodes_form_a_cluster_that_survives_a_kill(session: Session, client: DockerClient) -> None:
    client.networks.create("kafka")
    shared = {
        "KAFKA_PROCESS_ROLES": "broker,controller",
        "KAFKA_LISTENERS": "PLAINTEXT://:9092,CONTROLLER://:9093",
        "KAFKA_CONTROLLER_LISTENER_NAMES": "CONTROLLER",
        "KAFKA_CONTROLLER_QUORUM_VOTERS": "1@k1:9093,2@k2:9093,3@k3:9093",
    }
    nodes = {
        each: start(client, name=f"k{each}", network="kafka", environment=shared | {"KAFKA_NODE_ID": each})
        for each in (2, 1, 3)
    }
    create = "kafka-topics.sh --bootstrap-server k2:9092 --create --topic orders --replica-assignment 1:3"
    assert nodes[3].exec_run(create) == (0, b"Created topic orders.\n")
    eventually(lambda: broker_of(session, nodes[1]).leader_id("orders") == 1)
    broker_of(session, nodes[1]).produce("orders", "a book")
    nodes[1].kill()
    eventually(lambda: broker_of(session, nodes[3]).leader_id("orders") == 3)
    assert values(session, nodes[3]) == [b"a book"]


def test_single_nodes_with_equal_settings_stay_separate(session: Session, client: DockerClient) -> None:
    first, second = start(client), start(client)
    broker_of(session, first).create_topic("orders")
    assert broker_of(session, second).topics == {}
    assert len(broker_of(session, second)._server.metadata.image.brokers) == 1


def test_script_starts_the_broker_when_it_is_uploaded(client: DockerClient) -> None:
    container = start(client, APACHE, WAITING)
    probe = "nc -z localhost 9092"
    assert container.exec_run(probe).exit_code == 1
    socket.create_connection(("127.0.0.1", host_port(container))).close()  # Go's module waits for this
    container.put_archive("/tmp", archive({"other": ""}))
    container.put_archive("/", archive({"start.sh": "echo a > /tmp/written; /etc/kafka/docker/run"}))
    assert container.logs().startswith(b"waiting\n===> Configuring")
    assert container.exec_run(probe).exit_code == 0
    assert container.exec_run("cat /tmp/written") == (0, b"a\n")


def test_script_starts_the_broker_when_exec_writes_it(client: DockerClient) -> None:
    container = start(client, APACHE, WAITING)
    container.exec_run(["sh", "-c", "echo /etc/kafka/docker/run > /s; chmod +x /s; cp /s /start.sh"])
    eventually(lambda: b"Kafka Server started" in container.logs())


def test_security_settings_in_a_later_upload_are_applied(session: Session, client: DockerClient) -> None:
    container = start(client, REDPANDA, entrypoint=WAITING)
    container.put_archive(
        "/", archive({"start.sh": "mkdir /tmp/once && rpk redpanda start --mode dev-container"})
    )
    first = broker_of(session, container)
    container.put_archive("/", archive({"tmp/client.properties": ""}))
    assert broker_of(session, container) is first
    container.put_archive(
        "/etc/redpanda", archive({"redpanda.yaml": "redpanda: {enable_sasl: true, node_id: 7}"})
    )
    (listener,) = broker_of(session, container).listeners
    assert (listener.protocol, listener.port) == ("SASL_PLAINTEXT", host_port(container))
    assert not first.is_running


@pytest.mark.parametrize(
    ("options", "reason"),
    [
        ({"environment": {"KAFKA_NUM_PARTITIONS": "many"}}, "many"),
        ({"command": ["sh", "-c", "./secure-it; /etc/kafka/docker/run"]}, "secure-it"),
    ],
)
def test_failed_start_reports_the_reason(
    client: DockerClient, options: dict[str, object], reason: str
) -> None:
    container = client.containers.create(APACHE, name="kafka", ports={9092: None}, **options)
    with pytest.raises(APIError, match=f"cannot start the container kafka: .*{reason}"):
        container.start()
    assert (state(container)["Status"], state(container)["ExitCode"]) == ("exited", 1)
    assert reason.encode() in container.logs(stdout=False)


def test_fixed_port_belongs_to_one_running_container(client: DockerClient) -> None:
    first = start(client)
    port = host_port(first)
    second = client.containers.create(APACHE, ports={9092: port})
    with pytest.raises(APIError, match="port is already allocated"):
        second.start()
    first.stop()
    second.start()
    connect(port).close()


def test_port_without_a_server_passes_probes_and_reports_requests(
    session: Session, client: DockerClient
) -> None:
    container = start(client, name="kafka", ports={9092: None, 9101: None})
    assert container.exec_run(["sh", "-c", "cat /proc/net/tcp /proc/net/tcp6 | grep :238D"]).exit_code == 0
    with connect(host_port(container, 9101)) as connection:
        connection.sendall(b"?")
        assert connection.recv(1) == b""
    assert session.engine.unmet.lines() == [
        "kafka: a client sent a request to port 9101, for which pykbroker has no server"
    ]


def test_exec_has_input_output_and_exit_status(session: Session, client: DockerClient) -> None:
    container = start(client)
    command = "kafka-console-producer.sh --bootstrap-server localhost:9092 --topic orders"
    execution = client.api.exec_create(container.id, command, stdin=True)
    with closing(client.api.exec_start(execution, socket=True)) as stream:
        stream._sock.sendall(b"a book\n")
        stream._sock.shutdown(socket.SHUT_WR)
        stream.read()
        stream._response.close()
    assert client.api.exec_inspect(execution)["ExitCode"] == 0
    assert values(session, container) == [b"a book"]
    script = ["sh", "-c", "echo $WORD; echo error >&2; exit 3"]
    assert container.exec_run(script, environment={"WORD": "a"}, demux=True) == (3, (b"a\n", b"error\n"))


def test_exec_executes_nothing(client: DockerClient, tmp_path: Path) -> None:
    container = start(client, volumes=[f"{tmp_path}:/data"])
    status, output = container.exec_run([sys.executable, "-c", f"open('{tmp_path}/a', 'w')"])
    assert status == 127
    assert b"pykbroker executes nothing" in output
    assert container.exec_run(["sh", "-c", "echo b > /data/b && cat /data/b"]) == (0, b"b\n")
    assert os.listdir(tmp_path) == []


def test_stop_ends_a_running_exec(client: DockerClient) -> None:
    container = start(client)
    execution = client.api.exec_create(container.id, "sleep infinity")
    client.api.exec_start(execution, detach=True)
    assert client.api.exec_inspect(execution)["Running"]
    container.kill()
    eventually(lambda: client.api.exec_inspect(execution)["ExitCode"] == 137)


def test_container_without_a_server_runs_its_command(session: Session, client: DockerClient) -> None:
    client.networks.create("shop")
    script = "until nc -z kafka 9092; do sleep 0.01; done; "
    script += "kafka-topics --bootstrap-server kafka:9092 --create --topic orders"
    helper = start(client, CONFLUENT, ["sh", "-c", script], network="shop", ports={})
    kafka = start(client, name="kafka", network="shop")
    assert b"".join(helper.logs(stream=True, follow=True)) == b"Created topic orders.\n"
    assert helper.wait() == {"StatusCode": 0}
    assert [*broker_of(session, kafka).topics] == ["orders"]
    with pytest.raises(ContainerError, match="exit status 1"):  # It is not on that network.
        client.containers.run(CONFLUENT, "nc -z kafka 9092")
    client.containers.run(CONFLUENT, f"nc -z localhost {host_port(kafka)}", network_mode="host")


def test_health_follows_readiness_and_the_check(
    client: DockerClient, caplog: pytest.LogCaptureFixture
) -> None:
    def health() -> str:
        return state(container)["Health"]["Status"]

    container = start(
        client, APACHE, WAITING, healthcheck={"test": "test -f /done", "interval": 10**6, "retries": 1}
    )
    assert health() == "starting"
    container.put_archive("/", archive({"start.sh": "/etc/kafka/docker/run"}))
    eventually(lambda: health() == "unhealthy")
    container.put_archive("/", archive({"done": ""}))
    eventually(lambda: health() == "healthy")
    container.pause()
    assert health() == "unhealthy"
    container = start(client, healthcheck={"test": "some-probe --deep"})
    eventually(lambda: health() == "healthy")
    assert "some-probe" in state(container)["Health"]["Log"][0]["Output"]
    assert re.search("healthy without its health check.*some-probe", caplog.text)


@pytest.mark.parametrize(
    ("check", "expected"), [("some-probe && {create}", "unhealthy"), ("{create} && some-probe", "healthy")]
)
def test_health_check_fails_if_it_must_skip_a_setup_command(
    client: DockerClient, check: str, expected: str
) -> None:
    create = "kafka-topics --bootstrap-server localhost:9092 --create --if-not-exists --topic orders"
    container = start(client, APACHE, healthcheck={"test": check.format(create=create)})
    eventually(lambda: state(container)["Health"]["Status"] != "starting")
    assert state(container)["Health"]["Status"] == expected


def test_redpanda_admin_port_creates_users_for_superusers_only(
    session: Session, client: DockerClient
) -> None:
    options = "--set redpanda.admin_api_require_auth=true --set redpanda.superusers=[admin]"
    environment = {"RP_BOOTSTRAP_USER": "admin:secret"}
    container = start(
        client, REDPANDA, f"redpanda start {options}", environment=environment, ports={9644: None}
    )

    def create(user: str, authorization: str) -> int:
        with closing(HTTPConnection("127.0.0.1", host_port(container, 9644))) as connection:
            body = json.dumps({"username": user, "password": "pw", "algorithm": "SCRAM-SHA-256"})
            headers = {"Content-Type": "application/json", "Authorization": f"Basic {authorization}"}
            connection.request("POST", "/v1/security/users", body, headers)
            with connection.getresponse() as response:
                return response.status

    admin, bob = "YWRtaW46c2VjcmV0", "Ym9iOnB3"
    assert [create("eve", bob), create("bob", admin), create("eve", bob), create("admin", admin)] == [
        401,
        200,
        403,
        400,
    ]
    assert not broker_of(session, container).user_config("eve")


def test_ryuk_removes_a_session_after_its_last_connection(client: DockerClient) -> None:
    environment = {"RYUK_RECONNECTION_TIMEOUT": "1ms", "RYUK_CONNECTION_TIMEOUT": "1h"}
    ryuk = start(
        client, "testcontainers/ryuk:0.8.1", ports={8080: None}, environment=environment, auto_remove=True
    )
    ours, other = start(client, labels={"session": "1"}), start(client, labels={"session": "2"})
    network = client.networks.create("ours", labels={"session": "1"})
    with connect(host_port(ryuk, 8080)) as connection:
        connection.sendall(b"label=session%3D1\r\n")
        assert connection.recv(10) == b"ACK\n"
        assert state(ours)["Running"]
    eventually(lambda: [each["Id"] for each in client.api.containers(all=True)] == [other.id])
    with pytest.raises(NotFound):
        network.reload()


def test_removed_containers_leave_no_threads_files_or_objects(session: Session, client: DockerClient) -> None:
    def cycle() -> None:
        container = start(client, APACHE, WAITING)
        container.put_archive("/", archive({"start.sh": "/etc/kafka/docker/run"}))
        broker_of(session, container).produce("orders", "a book")
        container.restart()
        container.remove(force=True)

    def leftovers() -> tuple[int, ...]:
        client.close()  # It keeps a connection for each URL.
        gc.collect()
        objects = sum(isinstance(each, Server | Container) for each in gc.get_objects())
        directory = os.path.dirname(session.variables["DOCKER_HOST"].removeprefix("unix://"))
        return threading.active_count(), len(os.listdir("/dev/fd")), len(os.listdir(directory)), objects

    client.ping()
    before = leftovers()
    for _ in range(3):
        cycle()
    eventually(lambda: all(now <= then for now, then in zip(leftovers(), before, strict=True)))
