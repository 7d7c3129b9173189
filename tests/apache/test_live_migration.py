"""Migrate a live cluster from Apache Kafka 3.9.2 to pykbroker and back, broker by broker, as in docs/cluster/migration.md.

All three methods run in both directions: the new broker takes over the old one's directory and server.properties, starts
with an empty directory, or joins under a new ID and gets the partitions by reassignment. A producer writes throughout,
and every record must be stored once and in order. The test is skipped if Java or the jars are missing.
"""

from __future__ import annotations

import threading
from itertools import count
from pathlib import Path

import pytest

from pykbroker_conformance.harness.fetched import Unavailable
from pykbroker_conformance.harness.process import BrokerProcess, free_port
from pykbroker_conformance.reference.kafka import QUICK_START, jars, java_command, write_properties
from tests.support.processes.mixed_cluster import start_zookeeper
from tests.support.processes.process import PYKBROKER, parse_address
from tests.support.processes.socket_client import SocketClient
from tests.support.waiting import DEADLINE_S, eventually
from wire.errors import ErrorCode
from wire.messages.alter_partition_reassignments import ReassignablePartition, ReassignableTopic

confluent_kafka = pytest.importorskip("confluent_kafka")
admin = pytest.importorskip("confluent_kafka.admin")

KAFKA = "kafka-3.9.2"
PARTITIONS = 3


class Member(BrokerProcess):
    """A broker whose server.properties works for both Apache Kafka and pykbroker. `is_kafka` selects which starts next."""

    name = "member"
    start_timeout_s = DEADLINE_S
    stop_timeout_s = DEADLINE_S

    def __init__(self, work_dir: Path, broker_id: int, zookeeper: str) -> None:
        super().__init__(work_dir)
        self.broker_id = broker_id
        self.is_kafka = True
        self.bootstrap = f"127.0.0.1:{free_port()}"
        self._zookeeper = zookeeper
        self.use_log_dir("logs")

    @property
    def address(self) -> tuple[str, int]:
        return parse_address(self.bootstrap)

    def use_log_dir(self, name: str) -> None:
        settings = {
            "broker.id": str(self.broker_id),
            "listeners": f"PLAINTEXT://{self.bootstrap}",
            "log.dirs": str(self.work_dir / name),
            "zookeeper.connect": self._zookeeper,
            "zookeeper.session.timeout.ms": "18000",
            "default.replication.factor": "3",
            "min.insync.replicas": "2",
            "offsets.topic.num.partitions": "1",
            "offsets.topic.replication.factor": "3",
            "group.initial.rebalance.delay.ms": "0",
        }
        write_properties(self.work_dir / "server.properties", settings)

    def command(self) -> list[str]:
        properties = str(self.work_dir / "server.properties")
        if self.is_kafka:
            return java_command(jars(KAFKA), QUICK_START, "kafka.Kafka", properties)
        return [*PYKBROKER, "serve", "--config", properties]


class Writer:
    """Produce consecutive numbers in a thread, until `stop` is called."""

    def __init__(self, servers: str) -> None:
        self._settings = {"bootstrap.servers": servers, "enable.idempotence": True, "linger.ms": 0}
        self._stopped = threading.Event()
        self.failures: list[str] = []
        self.written = 0
        self._thread = threading.Thread(target=self._run)
        self._thread.start()

    def _run(self) -> None:
        producer = confluent_kafka.Producer(self._settings)
        for number in count():
            if self._stopped.is_set():
                break
            producer.produce("t", b"%d" % number, partition=number % PARTITIONS, on_delivery=self._delivered)
            self.written += 1
            producer.poll(0.1)  # A low rate leaves CPU time for the seven broker starts.
        if left := producer.flush(DEADLINE_S):
            self.failures.append(f"{left} are not delivered")

    def _delivered(self, error: object, _message: object) -> None:
        if error is not None:
            self.failures.append(str(error))

    def stop(self) -> None:
        self._stopped.set()
        self._thread.join()


def partitions(address: tuple[str, int]) -> dict[tuple[str, int], tuple[int, set[int], set[int]]]:
    """Return the leader, replicas and ISR of each partition, according to this broker."""
    with SocketClient(address) as client:
        response = client.call("Metadata", 7, topics=None)
    return {
        (topic.name, each.partition_index): (each.leader_id, {*each.replica_nodes}, {*each.isr_nodes})
        for topic in response.topics
        for each in topic.partitions
    }


def wait_in_sync(*members: Member) -> None:
    """Wait until every broker reports all replicas in sync, as an operator does before the next step."""
    ids = {each.broker_id for each in members}

    def in_sync() -> bool:
        found = [partitions(each.address) for each in members]
        return all(
            leader in ids and isr == replicas == ids
            for each in found
            for leader, replicas, isr in each.values()
        )

    eventually(in_sync)


def reassign_all(members: list[Member], replicas: list[int]) -> None:
    """Send a reassignment of all partitions to the controller, as kafka-reassign-partitions.sh does."""
    named: dict[str, list[int]] = {}
    for topic, index in partitions(members[0].address):
        named.setdefault(topic, []).append(index)
    topics = [
        ReassignableTopic(
            name=topic,
            partitions=[ReassignablePartition(partition_index=index, replicas=replicas) for index in indexes],
        )
        for topic, indexes in named.items()
    ]

    def is_accepted() -> bool:
        with SocketClient(members[0].address) as client:
            controller = client.call("Metadata", 7, topics=[]).controller_id
        broker = next(each for each in members if each.broker_id == controller)
        with SocketClient(broker.address) as client:
            response = client.call("AlterPartitionReassignments", 0, topics=topics, timeout_ms=10_000)
        return response.error_code == ErrorCode.NONE

    eventually(is_accepted)


def migrate(members: list[Member], new: Member, to_kafka: bool) -> list[Member]:
    """Migrate each member by one of the three methods, and return the new members. `new` replaces the last one."""
    same, empty, old = members
    same.stop()
    same.is_kafka = to_kafka
    same.start()
    wait_in_sync(*members)

    empty.stop()
    empty.is_kafka = to_kafka
    empty.use_log_dir(f"logs-{to_kafka}")
    empty.start()
    wait_in_sync(*members)

    new.is_kafka = to_kafka
    new.use_log_dir(f"logs-{to_kafka}")
    new.start()
    after = [same, empty, new]
    reassign_all([*members, new], [each.broker_id for each in after])
    wait_in_sync(*after)
    old.stop()
    return after


def read_all(servers: str) -> list[list[int]]:
    """Return the numbers in each partition."""
    consumer = confluent_kafka.Consumer(
        {"bootstrap.servers": servers, "group.id": "checks", "enable.partition.eof": True}
    )
    found: list[list[int]] = [[] for _ in range(PARTITIONS)]
    consumer.assign([confluent_kafka.TopicPartition("t", each, 0) for each in range(PARTITIONS)])
    ended = 0
    while ended < PARTITIONS:
        message = consumer.poll(DEADLINE_S)
        assert message is not None, "the consumer did not reach the end of the topic"
        if message.error() is None:
            found[message.partition()].append(int(message.value()))
        else:
            assert message.error().code() == confluent_kafka.KafkaError._PARTITION_EOF, message.error()
            ended += 1
    consumer.close()
    return found


@pytest.mark.slower
@pytest.mark.timeout(600)
def test_live_cluster_migrates_from_kafka_and_back(tmp_path: Path) -> None:
    try:
        jars(KAFKA)
    except Unavailable as error:
        pytest.skip(str(error))
    zookeeper = start_zookeeper(tmp_path)
    one, two, three, four = (Member(tmp_path / f"{n}", n, zookeeper.bootstrap) for n in (1, 2, 3, 4))
    all_members = [one, two, three, four]
    servers = ",".join(each.bootstrap for each in all_members)
    writer = None
    try:
        for each in (one, two, three):
            each.launch()
        for each in (one, two, three):
            each.wait_ready()
        administrator = admin.AdminClient({"bootstrap.servers": servers})
        administrator.create_topics([admin.NewTopic("t", PARTITIONS, 3)])["t"].result()
        group = {"bootstrap.servers": servers, "group.id": "away"}
        position = confluent_kafka.TopicPartition("t", 0, 7)
        consumer = confluent_kafka.Consumer(group)
        consumer.commit(offsets=[position], asynchronous=False)
        consumer.close()
        writer = Writer(servers)
        wait_in_sync(one, two, three)

        moved = migrate([one, two, three], four, to_kafka=False)
        assert [each.is_kafka for each in moved] == [False] * 3
        consumer = confluent_kafka.Consumer(group)  # Kafka must load an offset in pykbroker's format too.
        consumer.commit(offsets=[confluent_kafka.TopicPartition("t", 0, 8)], asynchronous=False)
        consumer.close()
        back = migrate([one, two, four], three, to_kafka=True)
        assert [each.is_kafka for each in back] == [True] * 3

        writer.stop()
        assert writer.failures == []
        assert read_all(servers) == [[*range(each, writer.written, PARTITIONS)] for each in range(PARTITIONS)]
        consumer = confluent_kafka.Consumer(group)
        assert [each.offset for each in consumer.committed([position], timeout=DEADLINE_S)] == [8]
        consumer.close()
    finally:
        if writer is not None:
            writer.stop()
        for each in all_members:
            each.kill9()
            each.close()
        zookeeper.kill()
