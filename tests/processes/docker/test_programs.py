"""The commands of `docker exec`, against a running broker."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator
from io import BytesIO
from pathlib import Path
from threading import Event

import pytest

from pykbroker.testing.docker.containers.programs import Endpoint, execute
from pykbroker.testing.docker.containers.service import Service
from pykbroker.testing.docker.containers.spec import spec_of_options
from pykbroker.testing.docker.stack.running import Stack

Run = Callable[..., tuple[int, str, str]]
SERVER = "--bootstrap-server localhost:9093"


@pytest.fixture(scope="module")
def run() -> Iterator[Run]:
    stack = Stack(spec_of_options({"broker.id": "7", "group.initial.rebalance.delay.ms": "0"}, 1, None))
    (broker,) = stack.brokers.values()
    endpoints = [
        Endpoint({"kafka"}, 9093, "kafka", broker.listeners[0].port, broker, is_own=True),
        Endpoint({"zk"}, 2181, "zookeeper", 0, broker, is_own=False),
    ]

    def run(script: str, stdin: bytes = b"", stops_at_output: bool = False) -> tuple[int, str, str]:
        stdout, stderr, stop = BytesIO(), BytesIO(), Event()

        def write(data: bytes) -> None:
            stdout.write(data)
            if stops_at_output:
                stop.set()

        service = Service("kafka", "confluentinc/cp-kafka")
        argv = ["/bin/sh", "-c", script]
        status = execute(service, argv, lambda: endpoints, BytesIO(stdin), write, stderr.write, stop=stop)
        return status, stdout.getvalue().decode("latin-1"), stderr.getvalue().decode()

    yield run
    stack.stop()


def test_scripts_have_their_input_output_and_status(run: Run) -> None:
    assert run(f"/usr/bin/kafka-console-producer {SERVER} --topic t", b"a\xff\nb\n")[0] == 0
    consume = f"/opt/kafka/bin/kafka-console-consumer.sh {SERVER} --topic t --from-beginning"
    assert run(f"{consume} --max-messages 2")[:2] == (0, "a\xff\nb\n")
    status, output, _ = run(f"kafka-topics {SERVER} --create --topic t")
    assert (status, "already exists" in output) == (1, True)
    assert run(consume, stops_at_output=True)[0] == 137


@pytest.mark.parametrize(
    "probe",
    [
        "grep -i ':0*{port:x}' /proc/net/tcp*",
        "cat /proc/net/tcp* | awk '{{print $2}}' | grep -i ':0*{port:x}'",
        "nc -vz -w 1 localhost {port}",
        "/bin/bash -c '</dev/tcp/localhost/{port}'",
        "timeout 0.01 sh -c 'until nc -z kafka {port}; do sleep 1; done'",
    ],
)
def test_port_probe_reports_the_real_state(run: Run, probe: str) -> None:
    assert run(probe.format(port=9093))[0] == 0
    assert run(probe.format(port=2181))[0] in (1, 124)


def test_advertised_listeners_can_be_replaced_as_older_testcontainers_does(run: Run) -> None:
    alter = (
        "kafka-configs --alter --bootstrap-server BROKER://kafka:9093 --entity-type brokers --entity-name 7"
    )
    setting = "--add-config advertised.listeners=[PLAINTEXT://localhost:9093,BROKER://kafka:9093]"
    assert run(f"{alter} {setting}") == (0, "Completed updating config for broker 7.\n", "")
    assert run(f"{alter} {setting},log.retention.ms=1")[0] == 1
    assert "cannot begin to advertise localhost:1;" in run(f"{alter} {setting.replace('9093', '1', 1)}")[2]


def test_zookeeper_shell_reads_the_metadata(run: Run) -> None:
    assert run("zookeeper-shell zk:2181 ls /brokers/ids | tail -n 1") == (0, "[7]\n", "")
    assert run("zookeeper-shell zk:2181 get /none")[::2] == (1, "Node does not exist: /none\n")
    assert run("cub kafka-ready -b kafka:9093 1 60")[0] == 0
    assert run("cub kafka-ready -b kafka:9093 2 0.01")[0] == 1


def test_unknown_command_ends_the_script_and_is_not_executed(run: Run, tmp_path: Path) -> None:
    status, output, errors = run(
        f"mkdir -p {tmp_path.as_posix()}; touch {tmp_path.as_posix()}/a; jps || echo fallback"
    )
    assert (status, output) == (127, "")
    assert errors == "pykbroker executes nothing, and cannot reproduce the effect of `jps`\n"
    assert not os.listdir(tmp_path)


@pytest.mark.parametrize(
    ("arguments", "reason"),
    [
        ("--bootstrap-server localhost:0", "no broker that pykbroker runs listens at localhost:0"),
        ("-bootstrap-server=localhost:0", "no broker that pykbroker runs"),
        ("", "--bootstrap-server must be specified"),
        (f"{SERVER} --producer.config FILE", "No such file"),
        (f"{SERVER} --producer-property ssl.ca.location=FILE", "No such file"),
        (f"{SERVER} --producer-property plugin.library.paths=FILE", "not supported in a container"),
        (f"{SERVER} --producer-property sasl.oauthbearer.token.endpoint.url=file:FILE", "does not name"),
    ],
)
def test_scripts_reach_no_other_address_and_no_file_of_this_machine(
    run: Run, tmp_path: Path, arguments: str, reason: str
) -> None:
    (file := tmp_path / "file").write_text("")
    status, _, errors = run(f"kafka-console-producer --topic t {arguments.replace('FILE', file.as_posix())}")
    assert status != 0
    assert reason in errors
