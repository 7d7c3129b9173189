"""Exactly-once semantics: stock clients copy a topic in transactions while brokers and the copier get SIGKILL.

    make eos MESSAGES=100000
    make eos MESSAGES=100000 ARGS="-k 'Three and java'"

It runs with one broker and with three. The copier uses confluent-kafka, or is Kafka's TransactionalMessageCopier (JDK 17,
Maven). The steps that the copier reports trigger the kills, so no timer is involved.
"""

from __future__ import annotations

import os
import random
import signal
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Protocol

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from pykbroker_conformance.harness.fetched import Unavailable
from pykbroker_conformance.reference.kafka import QUICK_START, ApacheKafka, jars, java_command
from tests.support.processes.copier_supervisor import CopierSupervisor
from tests.support.processes.process import ServerProcess
from tests.support.waiting import DEADLINE_S

MESSAGES = int(os.environ.get("EOS_MESSAGES", "2000"))
TRANSACTION_SIZE = 750 if MESSAGES > 10_000 else 100
BETWEEN_KILLS = 8, 22  # A range of transaction counts.
COPIER_KILL_PROBABILITY = 0.3


class Brokers(Protocol):
    bootstrap: str

    def kill_one(self, rng: random.Random) -> None:
        """Kill one broker with SIGKILL, and restart it."""

    def close(self) -> None: ...


class OneBroker:
    def __init__(self, work_dir: Path) -> None:
        self._work_dir = work_dir
        self._broker = ServerProcess(work_dir).start()
        self.bootstrap = self._broker.bootstrap

    def kill_one(self, _rng: random.Random) -> None:
        self._broker.kill()
        self._broker = ServerProcess(self._work_dir, "--listen", self.bootstrap).start()

    def close(self) -> None:
        self._broker.kill()


class ThreeBrokers:
    """`pykbroker cluster 3 --kill-one`, which kills and restarts the broker named on its standard input."""

    def __init__(self, work_dir: Path) -> None:
        settings = {"min.insync.replicas": "2"}
        arguments = "3", "--kill-one"
        self._cluster = ServerProcess(
            work_dir, *arguments, settings=settings, command="cluster", stdin=subprocess.PIPE
        )
        self.bootstrap = self._cluster.start().bootstrap
        assert self._cluster.process.stdin is not None
        self._stdin = self._cluster.process.stdin
        self._admin = AdminClient({"bootstrap.servers": self.bootstrap, "log_level": 0})

    def kill_one(self, rng: random.Random) -> None:
        """Kill a leader of the output topic, the transaction log or the offsets topic."""
        topic = rng.choice(("out", "__transaction_state", "__consumer_offsets"))
        partitions = self._admin.list_topics(topic, 30).topics[topic].partitions
        leader = rng.choice([each.leader for each in partitions.values()])
        self._stdin.write(b"%d\n" % leader)
        self._stdin.flush()

    def close(self) -> None:
        self._stdin.close()
        self._cluster.process.send_signal(signal.SIGTERM)
        self._cluster.process.wait(DEADLINE_S)


def confluent_copier(bootstrap: str, start: int) -> list[str]:
    numbers = map(str, (MESSAGES, TRANSACTION_SIZE, start))
    return [sys.executable, "-m", "tests.support.processes.copier", bootstrap, "in", "out", *numbers]


def java_copier(bootstrap: str, _start: int) -> list[str]:
    """Return the command of Kafka's copier, or raise Unavailable."""
    options = {
        "broker-list": bootstrap,
        "input-topic": "in",
        "input-partition": "0",
        "output-topic": "out",
        "consumer-group": "copiers",
        "transactional-id": "copier",
        "transaction-size": str(TRANSACTION_SIZE),
    }
    given = [f"--{name}={value}" for name, value in options.items()]
    program = "org.apache.kafka.tools.TransactionalMessageCopier"
    command = java_command(
        jars(ApacheKafka.artifact),
        QUICK_START,
        program,
        *given,
        "--enable-random-aborts",
        "--use-group-metadata",
    )
    return list(map(str, command))


# The lines that each copier prints per transaction.
STEPS: dict[Callable[[str, int], list[str]], int] = {confluent_copier: 4, java_copier: 1}


def write_input(bootstrap: str) -> None:
    admin = AdminClient({"bootstrap.servers": bootstrap})
    for future in admin.create_topics([NewTopic("in", 1), NewTopic("out", 1)]).values():
        future.result(DEADLINE_S)
    producer = Producer({"bootstrap.servers": bootstrap, "enable.idempotence": True})
    for number in range(MESSAGES):
        while True:
            try:
                producer.produce("in", b"%d" % number, partition=0)
                break
            except BufferError:
                producer.poll(1)
    assert producer.flush(DEADLINE_S) == 0


def read_output(bootstrap: str) -> list[int]:
    """Return the numbers that a read_committed consumer gets."""
    consumer = Consumer(
        {
            "bootstrap.servers": bootstrap,
            "group.id": "reader",
            "isolation.level": "read_committed",
            "enable.partition.eof": True,
        }
    )
    consumer.assign([TopicPartition("out", 0, 0)])
    found: list[int] = []
    while True:
        for message in consumer.consume(10_000, 1):
            if message.error() is not None:
                consumer.close()
                return found
            found.append(int(message.value() or b""))


@pytest.mark.slower(keep=1)
@pytest.mark.timeout(0 if MESSAGES > 10_000 else 240)
@pytest.mark.parametrize(
    ("brokers", "copier"),
    [
        (OneBroker, confluent_copier),
        (ThreeBrokers, confluent_copier),
        (ThreeBrokers, java_copier),
    ],
)
def test_transactional_copy_equals_the_source_despite_kills(
    brokers: Callable[[Path], Brokers], copier: Callable[[str, int], list[str]], tmp_path: Path
) -> None:
    try:
        copier("", 0)
    except Unavailable as error:
        pytest.skip(str(error))
    rng = random.Random(MESSAGES)
    kills = 0
    running = brokers(tmp_path)
    try:
        write_input(running.bootstrap)
        supervisor = CopierSupervisor(copier, running.bootstrap)
        steps_to_kill = STEPS[copier] * rng.randint(*BETWEEN_KILLS)
        for process in supervisor.steps():
            steps_to_kill -= 1
            if steps_to_kill:
                continue
            steps_to_kill = STEPS[copier] * rng.randint(*BETWEEN_KILLS)
            kills += 1
            if rng.random() < COPIER_KILL_PROBABILITY:
                process.kill()
            else:
                running.kill_one(rng)
        assert read_output(running.bootstrap) == list(range(MESSAGES))
        assert kills
    finally:
        running.close()
    print(f"{MESSAGES} messages, {kills} killed, {supervisor.starts} copiers")
