"""A reset ends, whatever a fault has done to an open transaction or a shared topic."""

from contextlib import closing

import pytest
import trio
from confluent_kafka import Consumer, Producer

from pykbroker.errors import ApiError
from pykbroker.testing import Broker, Cluster
from pykbroker.testing.data import broker_lookup
from tests.support.waiting import DEADLINE_S, eventually


def open_transaction(kafka, name):
    kafka.create_topic("orders")
    kafka.create_topic("other")
    producer = Producer(kafka.client_settings() | {"transactional.id": name, "log_level": 0})
    producer.init_transactions(DEADLINE_S)
    producer.list_topics("other", DEADLINE_S)
    producer.list_topics("orders", DEADLINE_S)
    producer.begin_transaction()
    producer.produce("orders", name)
    assert producer.flush(DEADLINE_S) == 0
    return producer


# A record for another topic makes the coordinator write, so its log fails instead of the topic's.
@pytest.mark.slower(keep=2)
@pytest.mark.parametrize("topic", ["orders", "other"])
@pytest.mark.parametrize("start", [Broker, Cluster])
def test_reset_ends_after_a_failed_flush_in_a_transaction(start, topic):
    with start(settings={"log.flush.interval.messages": 1}) as kafka:
        brokers = getattr(kafka, "brokers", [kafka])
        first = open_transaction(kafka, "first")
        kafka.faults.flush_fails()
        first.produce(topic, "lost")
        eventually(lambda: any(broker._supervisor.has_failed_flush for broker in brokers))
        first.purge()
        del first
        kafka.clear()
        open_transaction(kafka, "second").commit_transaction(DEADLINE_S)
        assert [record.value for record in kafka.records("orders", 1, timeout=DEADLINE_S)] == [b"second"]
        servers = [broker.harness.server for broker in brokers]
        kafka.clear()
        assert [broker.harness.server for broker in brokers] == servers


def fail_log(broker, topic):
    broker.create_topic(topic, config={"flush.messages": 1})
    with broker.faults.flush_fails(), pytest.raises((ApiError, OSError)):
        broker.produce(topic, "lost")


def test_shared_consumer_stays_in_its_group_after_another_topic_has_failed():
    with Broker() as broker:
        broker.share(topics=["orders"], groups=["shop"])
        broker.produce("orders", "first")
        settings = {"group.id": "shop", "auto.offset.reset": "earliest", "enable.auto.commit": False}
        with closing(Consumer(broker.client_settings() | settings)) as consumer:
            consumer.subscribe(["orders"])
            assert consumer.poll(DEADLINE_S).value() == b"first"
            fail_log(broker, "other")
            broker.clear()
            assert [partition.offset for partition in consumer.commit(asynchronous=False)] == [1]
        broker.produce("other", "new")


def test_failed_shared_topic_accepts_records_after_a_reset():
    with Broker() as broker:
        broker.share(topics=["orders"])
        fail_log(broker, "orders")
        broker.clear()
        broker.produce("orders", "new")
        assert [record.value for record in broker.records("orders")] == [b"new"]


def test_failed_topic_of_a_paused_shared_consumer_accepts_records_after_a_reset():
    def pause(consumer, partitions):
        consumer.assign(partitions)
        consumer.pause(partitions)

    with Broker() as broker:
        broker.share(groups=["shop"])
        fail_log(broker, "orders")
        settings = {"group.id": "shop", "enable.auto.commit": False}
        with closing(Consumer(broker.client_settings() | settings)) as consumer:
            consumer.subscribe(["orders"], on_assign=pause)
            eventually(lambda: consumer.poll(0) is None and consumer.assignment())
            broker.clear()
            broker.produce("orders", "new")
            assert [record.value for record in broker.records("orders")] == [b"new"]


def test_unshared_consumer_of_a_failed_topic_causes_no_restart():
    with Broker() as broker:
        broker.share(groups=["shop"])
        broker.create_topic("other", config={"flush.messages": 1})
        broker.produce("other", "first")
        settings = {"group.id": "own", "auto.offset.reset": "earliest", "enable.auto.commit": False}
        with closing(Consumer(broker.client_settings() | settings)) as consumer:
            consumer.subscribe(["other"])
            assert consumer.poll(DEADLINE_S).value() == b"first"
            with broker.faults.flush_fails(), pytest.raises((ApiError, OSError)):
                broker.produce("other", "lost")
            server = broker.harness.server
            broker.clear()
            assert broker.harness.server is server
            broker.produce("other", "new")


def test_timeout_states_how_long_the_operation_has_waited(monkeypatch):
    async def hang(_server):
        await trio.sleep_forever()

    with Broker() as broker, monkeypatch.context() as patched:
        patched.setattr(broker_lookup, "RESPONSE_TIMEOUT_S", 0.05)
        router = broker._router
        with pytest.raises(TimeoutError, match=r"within 0\.05 s$"):
            router.retry(lambda: router.ask(broker._node, hang), timeout=0)


def test_disk_that_was_full_takes_no_new_replica_offline_after_a_reset():
    with Cluster(2) as cluster:
        cluster.create_topic("orders")
        cluster.faults.disk_full()
        with pytest.raises((ApiError, OSError)):
            cluster.produce("orders", "lost")
        cluster.clear()
        cluster.produce("orders", "new")
        replicas = [broker.harness.server.replicas.partition("orders", 0) for broker in cluster.brokers]
        assert [replica.is_offline for replica in replicas] == [False, False]
