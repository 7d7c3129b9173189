"""The examples of docs/testing/replace-docker.md work. A Python client stands in for go, mvn and npm."""

from __future__ import annotations

import re
import shlex
import subprocess
import sys
from pathlib import Path

import pytest

from pykbroker_conformance.harness.process import free_port
from tests.support.paths import ROOT
from tests.support.processes.process import PYKBROKER

pytest_plugins = ["pytester"]

PAGE = (ROOT / "docs" / "testing/replace-docker.md").read_text()
COMMANDS = sorted(
    {*re.findall(r"pykbroker run (--[^`\n]*) -- ", PAGE)} - {"--docker", "--docker --forward-to"} | {""}
)
"""tests/processes/docker covers --docker, and tests/processes/forwarding covers --forward-to."""
COMPOSE_FILE = 'services: {kafka: {image: "apache/kafka:3.9.1", ports: ["${KAFKA_PORT}:9092"]}}'
ROUND_TRIP = """
import os, sys
from confluent_kafka import Consumer, Producer, TopicPartition
(servers,) = {os.environ[name] for name in sys.argv[1:]}
producer = Producer({"bootstrap.servers": servers})
producer.produce("orders", "a book", partition=0)
producer.flush()
consumer = Consumer({"bootstrap.servers": servers, "group.id": "g"})
consumer.assign([TopicPartition("orders", 0, 0)])
print(consumer.consume(1)[0].value().decode())
os._exit(sys.stdout.flush() or 0)
"""


def blocks(language: str) -> list[str]:
    return re.findall(rf"^```{language}\n(.*?)^```$", PAGE, re.MULTILINE | re.DOTALL)


@pytest.mark.slower(keep=1)
@pytest.mark.parametrize("options", COMMANDS)
def test_command_serves_a_round_trip(options: str, tmp_path: Path) -> None:
    port = str(free_port())
    (tmp_path / "docker-compose.yml").write_text(COMPOSE_FILE)
    (tmp_path / ".env").write_text(f"KAFKA_PORT={port}")
    (tmp_path / "test-data").mkdir()
    (tmp_path / "test-data" / "customers.jsonl").write_text('{"key": "42", "value": {"id": 42}}')
    variables = [
        "KAFKA_BOOTSTRAP_SERVERS",
        "SPRING_KAFKA_BOOTSTRAP_SERVERS",
        *re.findall(r"--export (\w+)", options),
    ]
    command = [
        *PYKBROKER,
        "run",
        *shlex.split(options.replace("9092", port)),
        "--",
        sys.executable,
        "-c",
        ROUND_TRIP,
        *variables,
    ]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True)
    assert (done.returncode, done.stdout) == (0, "a book\n"), done.stderr


@pytest.mark.slower
def test_python_example_passes(pytester: pytest.Pytester) -> None:
    pytester.makepyfile(*blocks("python"))
    pytester.runpytest_subprocess("-p", "no:hypothesispytest").assert_outcomes(passed=1)
