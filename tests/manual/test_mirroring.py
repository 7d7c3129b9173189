"""A cluster migrates from Apache Kafka 4.4 to pykbroker and back with the commands of docs/cluster/mirroring.md.

The test is skipped if Java or the jars are missing.
"""

from __future__ import annotations

import os
import re
import shlex
import shutil
import signal
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager, suppress
from pathlib import Path

import pytest
from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition

from pykbroker_conformance.harness.fetched import Unavailable
from pykbroker_conformance.reference.kafka import QUICK_START, ApacheKafka, jars, java_command
from tests.support.processes.procedures import Machines, attempts
from tests.support.processes.process import ENVIRON, PYKBROKER
from tests.support.waiting import DEADLINE_S

pytestmark = [
    pytest.mark.timeout(1500),
    pytest.mark.skipif(not (shutil.which("bash") and shutil.which("jq")), reason="needs bash and jq"),
]
PAGE = "mirroring.md"
PARTITIONS = 3
SETTINGS = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:ANONYMOUS",
    "group.initial.rebalance.delay.ms": "0",
}
ORDERS = "retention.ms=2592000000", "max.message.bytes=3000000", "unclean.leader.election.enable=true"
ACLS = (
    "allow shop write --topic orders --transactional-id shop",
    "allow billing all --topic orders --group billing",
    "deny guest read --topic pay --prefix --host 10.0.0.1",
    "allow operator alter --cluster",
)


class Migration(Machines):
    """The machine `m`, with two clusters of one broker each."""

    old = new = ""

    def install(self, name: str, command: list[str]) -> None:
        script = self.home("m") / "bin" / name
        script.parent.mkdir(exist_ok=True)
        script.write_text(f'#!/bin/sh\nexec {shlex.join(command)} "$@"\n')
        script.chmod(0o755)

    def localize(self, machine: str, text: str) -> str:
        text = text.replace("old:9092", self.old).replace("new:9092", self.new)
        return super().localize(machine, re.sub(r"(?<=replication\.factor=)3", "1", text))

    def pykbroker(self, words: str, cluster: str) -> str:
        return self.run("m", f"pykbroker {words} --bootstrap-server {cluster}")

    def close(self) -> None:
        with suppress(OSError):
            pid = int((self.home("m") / "mm2.pid").read_text())
            if Path(f"/proc/{pid}/cwd").resolve() == self.home("m"):
                os.kill(pid, signal.SIGKILL)
        super().close()


class Orders:
    """Writes numbered records to the topic `orders` in transactions, and aborts some others between them."""

    def __init__(self) -> None:
        self.committed: list[int] = []

    def write(self, cluster: str, is_stopped: threading.Event) -> None:
        settings = {"bootstrap.servers": cluster, "transactional.id": "shop", "message.max.bytes": 3_000_000}
        producer = Producer(settings)
        producer.init_transactions(DEADLINE_S)
        padding = b"x" * 1_500_000  # The first record exceeds the default limit of MirrorMaker's producer.
        while True:
            producer.begin_transaction()
            producer.produce("orders", key=b"-1", partition=0)
            producer.flush(DEADLINE_S)
            producer.abort_transaction(DEADLINE_S)
            producer.begin_transaction()
            numbers = range(len(self.committed), len(self.committed) + 30)
            for number in numbers:
                producer.produce("orders", padding, str(number), partition=number % PARTITIONS)
                padding = b"\xff"
            producer.commit_transaction(DEADLINE_S)
            self.committed += numbers
            if is_stopped.wait(0.5):
                return

    @contextmanager
    def writing(self, cluster: str) -> Iterator[None]:
        is_stopped = threading.Event()
        with ThreadPoolExecutor() as pool:
            writer = pool.submit(self.write, cluster, is_stopped)
            try:
                yield
            finally:
                is_stopped.set()
            writer.result()


def consume(cluster: str, group: str, limit: int | None = None, reset: str = "error") -> list[int]:
    """Return the numbers of the group's next `limit` orders, or of all remaining ones, and commit the offsets."""
    settings = {"bootstrap.servers": cluster, "group.id": group, "auto.offset.reset": reset}
    numbers: list[int] = []
    ended: set[int] = set()
    positions: dict[int, int] = {}
    # An automatic commit would include the transaction markers that librdkafka has fetched beyond the last polled record.
    with closing(
        Consumer({**settings, "enable.partition.eof": True, "enable.auto.commit": False})
    ) as consumer:
        consumer.subscribe(["orders"])
        while len(ended) < PARTITIONS and len(numbers) != limit:
            message = consumer.poll(DEADLINE_S)
            assert message is not None
            error, partition, offset = message.error(), message.partition(), message.offset()
            assert error is None or error.code() == KafkaError._PARTITION_EOF, error
            assert partition is not None
            assert offset is not None
            if error is None:
                numbers.append(int(message.key() or b""))
                positions[partition] = offset + 1
            else:
                ended.add(partition)
                positions[partition] = offset
        offsets = [TopicPartition("orders", *each) for each in positions.items()]
        consumer.commit(offsets=offsets, asynchronous=False)
    return numbers


def description(machines: Migration, cluster: str) -> tuple[str, list[list[str]]]:
    """Return the cluster's ACLs, and the words that describe each topic's own settings."""
    topics = machines.pykbroker("kafka-topics --describe --exclude-internal", cluster)
    wanted = {*ORDERS, "message.timestamp.type=LogAppendTime"}
    rows = re.findall(r"(?m)^Topic: (\S+).*PartitionCount: (\d+).*Configs: ?(.*)", topics)
    settings = [[name, count, *sorted(wanted.intersection(given.split(",")))] for name, count, given in rows]
    return machines.pykbroker("acl list", cluster), sorted(settings)


@pytest.mark.slower
def test_cluster_migrates_from_kraft_and_back(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    try:
        jars(ApacheKafka.artifact)
        mirror_jars = jars("mirror-maker-4.3.1")
    except Unavailable as error:
        pytest.skip(str(error))
    # MirrorMaker starts slowly.
    monkeypatch.setattr("tests.support.processes.procedures.DEADLINE_S", 2 * DEADLINE_S)
    with ExitStack() as stack:
        machines = stack.enter_context(closing(Migration(tmp_path)))
        main = "org.apache.kafka.connect.mirror.MirrorMaker"
        machines.install("connect-mirror-maker.sh", java_command(mirror_jars, QUICK_START, main))
        machines.install("pykbroker", list(PYKBROKER))
        monkeypatch.setitem(ENVIRON, "PATH", f"{machines.home('m') / 'bin'}{os.pathsep}{ENVIRON['PATH']}")
        options = [f"--set={name}={value}" for name, value in SETTINGS.items()]
        machines.start("a", "serve", "--listen", "a:9092", "--data-dir", "/var/lib/pykbroker", *options)
        kafka = stack.enter_context(closing(ApacheKafka(tmp_path / "kafka", SETTINGS)))
        kafka.start_timeout_s = DEADLINE_S
        kafka.start()
        machines.old, machines.new = kafka.bootstrap, machines.localize("a", "a:9092")

        create = f"kafka-topics --create --partitions {PARTITIONS} --topic"
        machines.pykbroker(f"{create} orders --config {' --config '.join(ORDERS)}", machines.old)
        machines.pykbroker(f"{create} payments --config message.timestamp.type=LogAppendTime", machines.old)
        machines.pykbroker("produce payments paid", machines.old)
        for acl in ACLS:
            machines.pykbroker(f"acl {acl}", machines.old)
        original = description(machines, machines.old)
        assert [len(each) for each in original[1]] == [2 + len(ORDERS), 3]
        for group in "billing", "audit":
            machines.pykbroker(f"group reset {group} --topic orders --to earliest --execute", machines.old)

        orders = Orders()
        billed: list[int] = []
        audited: list[int] = []
        for is_way_back in False, True:
            if is_way_back:
                machines.old, machines.new = machines.new, machines.old
                machines.follow(PAGE, "Go back")
            before = len(orders.committed)
            with orders.writing(machines.old):
                assert any(len(orders.committed) > before + 30 for _ in attempts())
                billed += consume(machines.old, "billing")
                machines.follow(PAGE, "Copy the data")
                audited += consume(machines.old, "audit", limit=100)  # This group keeps a lag.
            billed += consume(machines.old, "billing")
            machines.follow(PAGE, "Switch the clients")
            assert description(machines, machines.new) == original
            assert machines.run("m", "bash missing-records.sh payments").strip() == "0"
            assert machines.pykbroker("consume payments --stop-at-end", machines.new) == "paid\n"

        with orders.writing(machines.new):
            pass
        assert sorted(billed + consume(machines.new, "billing")) == orders.committed
        assert sorted({*audited, *consume(machines.new, "audit")}) == orders.committed
        copied = consume(machines.new, "new-group", reset="earliest")
        assert sorted(copied, key=lambda number: number % PARTITIONS) == sorted(
            orders.committed, key=lambda number: number % PARTITIONS
        )
        assert machines.errors() == []
