"""`pykbroker dev --compose` has a project's topics and users, the console, and a data directory."""

from __future__ import annotations

import re
import subprocess

import pytest

from tests.support.json_http import request_json
from tests.support.processes.process import PYKBROKER, ServerProcess
from tests.support.waiting import eventually

BROKER = """
  kafka{number}:
    image: confluentinc/cp-kafka:7.6.0
    environment:
      KAFKA_BROKER_ID: {number}
      KAFKA_ZOOKEEPER_CONNECT: zookeeper:2181
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://kafka{number}:29092
      KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: 1
"""
PROJECT = """services:
  zookeeper:
    image: confluentinc/cp-zookeeper:7.6.0
{brokers}
  init:
    image: confluentinc/cp-kafka:7.6.0
    command:
      - sh
      - -ec
      - |
        for name in {topics}; do
          kafka-topics --bootstrap-server kafka1:29092 --create --topic $$name --replication-factor {count}
          kafka-topics --bootstrap-server kafka1:29092 --alter --topic $$name --partitions 2
        done
"""


def run_command(dev, *words):
    return subprocess.check_output([*PYKBROKER, *words, "--bootstrap-server", dev.bootstrap], text=True)


@pytest.mark.slower(keep=["1-kill"])
@pytest.mark.parametrize("ending", ["stop", "kill"])
@pytest.mark.parametrize("count", [1, 3])
def test_data_survives_a_restart_and_a_new_topic_is_created(tmp_path, count, ending):
    def start(topics):
        brokers = "".join(BROKER.format(number=number + 1) for number in range(count))
        (tmp_path / "compose.yml").write_text(PROJECT.format(brokers=brokers, topics=topics, count=count))
        arguments = (
            "--compose",
            str(tmp_path / "compose.yml"),
            "--data-dir",
            str(tmp_path / "kept"),
            "--console",
            "0",
        )
        return ServerProcess(tmp_path / topics, *arguments, command="dev", default_options=False)

    with start("orders") as dev:
        run_command(dev.start(), "produce", "orders", "a book")
        getattr(dev, ending)()

    with start("orders bills") as dev:
        assert run_command(dev.start(), "consume", "orders", "--stop-at-end") == "a book\n"
        console = eventually(lambda: re.search(r"console +(http://\S+)\n", dev.out))[1].rstrip("/")
        _, listed = request_json(console, "GET", "/api/topics", None, {})
        assert {"bills", "orders"} <= {topic["name"] for topic in listed["rows"]}
        assert "already" not in dev.err


@pytest.mark.parametrize("starts_with_compose", [True, False])
def test_data_directory_is_not_shared_with_a_single_broker(tmp_path, starts_with_compose):
    project = tmp_path / "compose.yml"
    project.write_text(PROJECT.format(brokers=BROKER.format(number=1), topics="", count=1))
    common = "--data-dir", str(tmp_path / "kept"), "--console", "0"
    first = "--compose", str(project)
    second = "--port", "0"
    if not starts_with_compose:
        first, second = second, first

    with ServerProcess(tmp_path / "first", *first, *common, command="dev", default_options=False) as dev:
        dev.start()
        result = subprocess.run(
            [*PYKBROKER, "dev", *second, *common], capture_output=True, text=True, timeout=60, check=False
        )
    assert result.returncode != 0
    assert "whose topics would be missing here" in result.stderr
