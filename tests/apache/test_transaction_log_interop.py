"""Move a data directory with committed, aborted and open transactions to Apache Kafka 3.9 and back.

The test is skipped if Java or the jars are missing.
"""

from __future__ import annotations

from pathlib import Path

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from pykbroker_conformance.harness.fetched import Unavailable
from pykbroker_conformance.reference.kafka import ApacheKafkaWithZooKeeper
from tests.support.processes.mixed_cluster import start_zookeeper
from tests.support.processes.process import ServerProcess
from tests.support.waiting import DEADLINE_S

SETTINGS = {
    "zookeeper.session.timeout.ms": "18000",
    "transaction.state.log.num.partitions": "2",
    "offsets.topic.num.partitions": "2",
}


def transactional_producer(bootstrap: str, name: str) -> Producer:
    """Return a new producer. This fences the previous one with this ID, and aborts its open transaction."""
    producer = Producer({"bootstrap.servers": bootstrap, "transactional.id": name})
    producer.init_transactions(DEADLINE_S)
    return producer


def write(producer: Producer, value: str) -> None:
    """Write a record in a new transaction, and leave the transaction open."""
    producer.begin_transaction()
    producer.produce("t", value, partition=0)
    assert producer.flush(DEADLINE_S) == 0


def write_transactions(bootstrap: str, broker_name: str) -> Producer:
    """Write a committed, an aborted and an open transaction, and return the producer of the open one."""
    first = transactional_producer(bootstrap, "first")
    write(first, f"committed by {broker_name}")
    first.commit_transaction(DEADLINE_S)
    write(first, f"aborted by {broker_name}")
    first.abort_transaction(DEADLINE_S)
    second = transactional_producer(bootstrap, "second")
    write(second, f"left open by {broker_name}")
    return second


def read_committed(bootstrap: str) -> list[str]:
    """Return the committed values up to the last stable offset."""
    consumer = Consumer(
        {
            "bootstrap.servers": bootstrap,
            "group.id": "g",
            "isolation.level": "read_committed",
            "enable.partition.eof": True,
        }
    )
    consumer.assign([TopicPartition("t", 0, 0)])
    found = []
    while (message := consumer.poll(DEADLINE_S)) is not None and message.error() is None:
        found.append((message.value() or b"").decode())
    assert message is not None, "the consumer did not reach the end of the partition"
    consumer.close()
    return found


@pytest.mark.slower
@pytest.mark.timeout(240)
def test_transaction_state_survives_a_move_to_kafka_and_back(tmp_path: Path) -> None:
    zookeeper = start_zookeeper(tmp_path)
    kafka = ApacheKafkaWithZooKeeper(tmp_path / "kafka", SETTINGS, zookeeper=zookeeper)
    ours = ServerProcess(
        tmp_path / "ours",
        "--listen",
        "127.0.0.1:0",
        f"--set=log.dirs={kafka.data_dir}",
        settings=SETTINGS | {"zookeeper.connect": zookeeper.bootstrap},
        default_options=False,
    )
    try:
        ours.start()
        admin = AdminClient({"bootstrap.servers": ours.bootstrap})
        for created in admin.create_topics([NewTopic("t", 1, 1)]).values():
            created.result(DEADLINE_S)
        open_here = write_transactions(ours.bootstrap, "us")
        assert read_committed(ours.bootstrap) == ["committed by us"]
        assert ours.stop() == 0
        try:
            kafka.start()
        except Unavailable as error:
            pytest.skip(str(error))
        assert read_committed(kafka.bootstrap) == ["committed by us"]
        open_there = write_transactions(kafka.bootstrap, "Kafka")
        expected = ["committed by us", "committed by Kafka"]
        assert read_committed(kafka.bootstrap) == expected
        assert kafka.stop() in (0, 143)
        ours.start()
        assert read_committed(ours.bootstrap) == expected
        open_again = write_transactions(ours.bootstrap, "us again")
        assert read_committed(ours.bootstrap) == [*expected, "committed by us again"]
        assert ours.warnings_and_errors() == []
        del open_here, open_there, open_again
    finally:
        ours.kill()
        kafka.close()
        zookeeper.kill()
