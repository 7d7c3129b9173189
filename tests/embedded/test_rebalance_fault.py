"""`faults.rebalance` takes all partitions from each kind of consumer, and a wait names a member that is gone."""

from __future__ import annotations

import asyncio
import subprocess
import sys

import aiokafka
import confluent_kafka
import kafka
import pytest
from kafka.coordinator.assignors.cooperative_sticky import CooperativeStickyAssignor

from pykbroker.testing import Broker
from tests.support.waiting import DEADLINE_S, eventually

FAST = {"group.consumer.min.heartbeat.interval.ms": 50, "group.consumer.heartbeat.interval.ms": 50}
EAGER = {"heartbeat.interval.ms": 50}
COOPERATIVE = EAGER | {"partition.assignment.strategy": "cooperative-sticky"}
MODERN = {"group.protocol": "consumer"}


@pytest.fixture
def broker():
    with Broker(FAST) as running:
        yield running


class Changes:
    """The partitions that the members of a group own, and those that they have revoked."""

    def __init__(self):
        self.owned = []
        self.revoked = []

    def on_partitions_assigned(self, partitions):
        self.owned += [each.partition for each in partitions]

    def on_partitions_revoked(self, partitions):
        for each in partitions:
            self.owned.remove(each.partition)
            self.revoked.append(each.partition)


def check_rebalance(broker, changes, poll, members, partitions):
    everything = [*range(partitions)]

    def is_stable():
        poll()
        group = broker.groups.get("g")
        has_settled = group and group.state == "Stable" and len(group.members) == members
        return has_settled and sorted(changes.owned) == everything

    eventually(is_stable)
    changes.revoked.clear()
    broker.faults.rebalance("g")
    eventually(lambda: is_stable() and sorted(set(changes.revoked)) == everything)


@pytest.mark.slower(keep=["eager-1", "cooperative-4", "modern-1", "two cooperative-1", "mixed-4"])
@pytest.mark.parametrize("partitions", [1, 4])
@pytest.mark.parametrize(
    "kinds",
    [[EAGER], [COOPERATIVE], [MODERN], [COOPERATIVE, COOPERATIVE], [MODERN, COOPERATIVE], [MODERN, EAGER]],
    ids=["eager", "cooperative", "modern", "two cooperative", "mixed", "mixed eager"],
)
def test_confluent_kafka_revokes_everything(broker, kinds, partitions):
    broker.create_topic("t", partitions)
    changes = Changes()
    consumers = []
    try:
        for kind in kinds:
            consumers.append(confluent_kafka.Consumer(broker.client_settings() | {"group.id": "g"} | kind))
            consumers[-1].subscribe(
                ["t"],
                on_assign=lambda _, assigned: changes.on_partitions_assigned(assigned),
                on_revoke=lambda _, revoked: changes.on_partitions_revoked(revoked),
            )
            eventually(lambda: consumers[0].poll(0.01) or changes.owned)
        check_rebalance(
            broker, changes, lambda: [each.poll(0.01) for each in consumers], len(kinds), partitions
        )
    finally:
        for consumer in consumers:
            consumer.close()


@pytest.mark.parametrize("options", [{}, {"partition_assignment_strategy": [CooperativeStickyAssignor]}])
def test_kafka_python_revokes_everything(broker, options):
    class Listener(Changes, kafka.ConsumerRebalanceListener):
        pass

    broker.create_topic("t", 1)
    changes = Listener()
    consumer = kafka.KafkaConsumer(
        bootstrap_servers=broker.bootstrap_servers, group_id="g", heartbeat_interval_ms=50, **options
    )
    try:
        consumer.subscribe(["t"], listener=changes)
        # kafka-python can join before it has the topic's metadata, and then assigns nothing.
        eventually(lambda: consumer.partitions_for_topic("t"))
        check_rebalance(broker, changes, lambda: consumer.poll(500), 1, 1)
    finally:
        consumer.close()


def test_aiokafka_revokes_everything(broker):
    class Listener(Changes, aiokafka.ConsumerRebalanceListener):
        pass

    async def consume():
        consumer = aiokafka.AIOKafkaConsumer(
            bootstrap_servers=broker.bootstrap_servers, group_id="g", heartbeat_interval_ms=50
        )
        consumer.subscribe(["t"], listener=changes)
        async with consumer:
            await asyncio.to_thread(check_rebalance, broker, changes, lambda: None, 1, 1)

    broker.create_topic("t", 1)
    changes = Listener()
    asyncio.run(consume())


WORKER = """
import sys
from confluent_kafka import Consumer
settings = {"bootstrap.servers": sys.argv[1], "group.id": "g", "client.id": "worker", "group.protocol": sys.argv[2]}
consumer = Consumer(settings | {"enable.auto.commit": False})
consumer.subscribe(["t"])
while True:
    consumer.poll(0.1)
"""


@pytest.mark.parametrize("protocol", ["classic", "consumer"])
def test_wait_names_a_killed_member(broker, protocol):
    def cause():
        with pytest.raises(TimeoutError) as error:
            broker.wait_consumed("t", "g", timeout=0.01)
        return str(error.value)

    broker.produce("t", "x")
    with subprocess.Popen([sys.executable, "-c", WORKER, broker.bootstrap_servers, protocol]) as worker:
        try:
            [member] = broker.wait_assigned("g", timeout=DEADLINE_S)
            assert "expire_session" not in cause()
        finally:
            worker.kill()
    eventually(lambda: f"waits for {member.member_id}, whose client is gone" in cause())
    assert "faults.expire_session('g', 'worker')" in cause()
