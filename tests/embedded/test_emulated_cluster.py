"""A cluster that emulates a Kafka release."""

from collections.abc import Iterator
from contextlib import contextmanager

import pytest
from confluent_kafka import Producer

from pykbroker.testing import Broker, Cluster
from pykbroker_conformance.frame import admin
from pykbroker_conformance.frame.broker_info import BrokerInfo
from pykbroker_conformance.frame.kafka import Kafka
from tests.support.waiting import DEADLINE_S, eventually
from wire.errors import ErrorCode
from wire.messages.describe_quorum import DescribeQuorumRequest


@contextmanager
def client_of(broker: Broker) -> Iterator[Kafka]:
    kafka = Kafka(BrokerInfo(broker.bootstrap_servers))
    try:
        yield kafka
    finally:
        kafka.close()


@pytest.mark.parametrize(("release", "error"), [("2.8", ErrorCode.INVALID_REPLICATION_FACTOR), ("4.4", 0)])
def test_cluster_replicates_a_transaction_and_assigns_replicas_like_the_release(
    release: str, error: int
) -> None:
    """The brokers use request versions with each other that they do not accept from clients."""
    with Cluster(3, {"min.insync.replicas": 3, "num.partitions": 3}, emulate=release) as cluster:
        producer = Producer({"bootstrap.servers": cluster.bootstrap_servers, "transactional.id": "t"})
        producer.init_transactions(DEADLINE_S)
        producer.begin_transaction()
        for partition in range(3):
            producer.produce("orders", b"x", partition=partition)
        producer.commit_transaction(DEADLINE_S)
        del producer
        first, _, last = cluster.brokers
        cluster.kill(last)
        with client_of(first) as kafka:
            eventually(lambda: len(BrokerInfo(first.bootstrap_servers).nodes) == 2)
            assert not kafka.announces(DescribeQuorumRequest)
            assert admin.create_one(kafka, "payments", 1, 3).error_code == error
