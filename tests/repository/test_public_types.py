"""Type checkers find the annotations of pykbroker.testing from another project (py.typed)."""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Sequence
from importlib.util import find_spec
from pathlib import Path

import pytest

PROGRAM = """
from datetime import datetime
from typing import assert_type
from unittest import TestCase

import pytest

from pykbroker.testing import Broker, Cluster, ControlPort, Fault, KafkaMixin, Request, StoredRecord


@pytest.fixture
def address(kafka_session_broker: Broker) -> str:
    return kafka_session_broker.bootstrap_servers


def test_orders(kafka_broker: Broker, kafka_cluster: Cluster, kafka_topic: str) -> None:
    assert_type(kafka_broker.produce(kafka_topic, "x", key=b"42", headers={"a": "b"}), int)
    [record] = kafka_broker.records(kafka_topic, 1)
    assert_type(record, StoredRecord)
    assert_type(record.value, bytes | None)
    fault = kafka_broker.faults.on(api="Produce", nth=3).fail("NOT_LEADER_OR_FOLLOWER")
    assert_type(fault, Fault)
    assert_type(fault.hits, int)
    with kafka_broker.faults.on(group="billing").hold() as held, kafka_broker.faults.disk_full():
        assert_type(held, Fault)
    assert_type(kafka_broker.requests.wait("Produce"), list[Request])
    assert_type(kafka_broker.topics["orders"].partitions, int)
    assert_type(kafka_broker.groups["billing"].offsets["orders", 0], int)
    assert_type(kafka_broker.clock.now(), datetime)
    assert_type(kafka_cluster.leader("orders"), Broker)
    with ControlPort(kafka_broker) as control:
        assert_type(control.url, str)


class OrderTest(KafkaMixin, TestCase):
    kafka_settings = {"num.partitions": 3}

    def test_order(self) -> None:
        assert_type(self.kafka_broker, Broker)


async def main() -> None:
    async with Broker({"num.partitions": 3}) as broker:
        assert_type(broker, Broker)
"""


@pytest.mark.parametrize(
    "checker",
    [["mypy", "--strict", "--cache-dir=/dev/null"], ["pyright", "--pythonpath", sys.executable]],
    ids=lambda command: command[0],
)
def test_type_checker_accepts_correct_use_and_finds_a_mistake(checker: Sequence[str], tmp_path: Path) -> None:
    """`make examples` installs pyright."""
    if find_spec(checker[0]) is None:
        pytest.skip(f"{checker[0]} is not installed")
    mistake = "Broker().faults.on().fail(error=3)"
    (tmp_path / "test_right.py").write_text(PROGRAM)
    (tmp_path / "test_wrong.py").write_text(f"from pykbroker.testing import Broker\n\n{mistake}\n")
    (tmp_path / "pyrightconfig.json").write_text('{"typeCheckingMode": "strict"}')
    done = subprocess.run(
        [sys.executable, "-m", *checker, "test_right.py", "test_wrong.py"],
        cwd=tmp_path,
        capture_output=True,
        text=True,
    )
    errors = [line for line in done.stdout.splitlines() if "error:" in line or "- error" in line]
    assert ["test_wrong.py:3" in line for line in errors] == [True], done.stdout + done.stderr
