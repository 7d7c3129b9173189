"""Faults of a whole test broker, as a confluent-kafka client sees them."""

from __future__ import annotations

import socket
import threading
from collections.abc import Iterator
from pathlib import Path

import pytest
from confluent_kafka import Consumer, KafkaException, Producer

from pykbroker.testing import Broker
from tests.support.faults.clients import send, stored_values
from tests.support.waiting import DEADLINE_S


@pytest.fixture
def broker() -> Iterator[Broker]:
    with Broker({"group.initial.rebalance.delay.ms": "0"}) as running:
        yield running


def test_restart_keeps_all_records(broker: Broker) -> None:
    port = broker.bootstrap_servers
    assert send(broker, b"before") is None
    broker.faults.restart()
    assert broker.bootstrap_servers == port
    assert send(broker, b"after") is None
    assert stored_values(broker) == [b"before", b"after"]


def test_power_cut_loses_unsynced_records(broker: Broker) -> None:
    broker.create_topic("t", config={"flush.messages": "1"})
    broker.create_topic("u")
    broker.produce("u", b"lost")
    assert send(broker, b"kept") is None
    broker.faults.power_cut()
    assert stored_values(broker) == [b"kept"]
    assert broker.records("u") == []


@pytest.mark.parametrize("fault", ["restart", "power_cut"])
def test_flushed_records_are_visible_as_soon_as_the_broker_is_back(fault: str) -> None:
    with Broker({"log.flush.interval.messages": "1"}) as broker:
        broker.produce("t", b"kept")
        with broker.faults.disk_slow(0.02):  # The background flush is then too late.
            getattr(broker.faults, fault)()
            assert stored_values(broker) == [b"kept"]


def test_down_refuses_connections_until_the_broker_is_restored(broker: Broker) -> None:
    broker.produce("t", b"x")
    host, _, port = broker.bootstrap_servers.partition(":")
    with broker.faults.down(), pytest.raises(ConnectionRefusedError):
        socket.create_connection((host, int(port)))
    assert stored_values(broker) == [b"x"]
    with broker.faults.down():
        broker.faults.restart()
        assert stored_values(broker) == [b"x"]
    with broker.faults.down(), pytest.raises(ConnectionRefusedError):
        socket.create_connection((host, int(port)))
    broker.faults.down()
    broker.clear()
    broker.produce("t", b"y")
    broker.faults.down()  # The fixture has to stop a broker that is down.


def test_refuse_connections_closes_new_connections_and_disconnect_closes_old_ones(broker: Broker) -> None:
    host, _, port = broker.bootstrap_servers.partition(":")
    with socket.create_connection((host, int(port))) as old, broker.faults.refuse_connections():
        with socket.create_connection((host, int(port))) as new:
            new.settimeout(DEADLINE_S)
            assert new.recv(1) == b""
        broker.faults.disconnect()
        old.settimeout(DEADLINE_S)
        assert old.recv(1) == b""
    assert send(broker, b"x") is None


def test_full_and_unreadable_disks_cause_storage_errors(broker: Broker) -> None:
    broker.create_topic("t")
    once = {"retries": 0}
    with broker.faults.disk_full():
        assert send(broker, b"no room", **once) == "KAFKA_STORAGE_ERROR"
    assert send(broker, b"room") is None
    with broker.faults.disk_unreadable(), pytest.raises(OSError, match="Input/output error"):
        broker.records("t")
    assert stored_values(broker) == [b"room"]


def test_failing_flush_causes_a_storage_error(broker: Broker) -> None:
    broker.create_topic("t", config={"flush.messages": "1"})
    assert send(broker, b"before") is None
    with broker.faults.flush_fails():
        assert send(broker, b"lost", retries=0) == "KAFKA_STORAGE_ERROR"
    broker.faults.restart()
    assert send(broker, b"after") is None
    kept = stored_values(broker)
    assert (kept[0], kept[-1]) == (b"before", b"after")


def test_slow_disk_delays_the_acknowledgement_until_the_clock_advances(broker: Broker) -> None:
    broker.create_topic("t", config={"flush.messages": "1"})
    with broker.faults.disk_slow(3600):
        producer = Producer({"bootstrap.servers": broker.bootstrap_servers})
        producer.produce("t", b"x")
        producer.poll(0)
        broker.requests.wait("Produce", timeout=DEADLINE_S)
        assert producer.flush(0) == 1
        broker.clock.advance(hours=2)
        assert producer.flush(DEADLINE_S) == 0


class Member:
    """A consumer in group "g" that counts its assignments and revocations."""

    def __init__(self, broker: Broker) -> None:
        self.assigned = self.revoked = 0
        settings = {
            "bootstrap.servers": broker.bootstrap_servers,
            "group.id": "g",
            "client.id": "member",
            "auto.offset.reset": "earliest",
            "heartbeat.interval.ms": 50,
            "enable.auto.commit": False,
        }
        self.consumer = Consumer(settings)
        self.consumer.subscribe(["t"], on_assign=self._assign, on_revoke=self._revoke, on_lost=self._revoke)

    def _assign(self, _consumer: Consumer, _partitions: object) -> None:
        self.assigned += 1

    def _revoke(self, _consumer: Consumer, _partitions: object) -> None:
        self.revoked += 1

    def poll_until_assigned(self, times: int) -> None:
        while self.assigned < times:
            self.consumer.poll(0.05)


@pytest.mark.slower
def test_rebalance_and_expire_session_make_members_rejoin(broker: Broker) -> None:
    broker.produce("t", b"x")
    member = Member(broker)
    try:
        member.poll_until_assigned(1)
        broker.faults.rebalance("g")
        member.poll_until_assigned(2)
        broker.faults.expire_session("g", client_id="member")
        member.poll_until_assigned(3)
        assert member.revoked == 2
        with pytest.raises(ValueError, match="no member with the client ID"):
            broker.faults.expire_session("g", client_id="nobody")
    finally:
        member.consumer.close()
    with pytest.raises(ValueError, match="has no members"):
        broker.faults.rebalance("g")


def test_fence_producer_makes_the_commit_fail_fatally(broker: Broker) -> None:
    broker.create_topic("t")
    producer = Producer({"bootstrap.servers": broker.bootstrap_servers, "transactional.id": "x"})
    producer.init_transactions(DEADLINE_S)
    producer.begin_transaction()
    producer.produce("t", b"never committed")
    producer.flush(DEADLINE_S)
    broker.faults.fence_producer("x")
    with pytest.raises(KafkaException) as caught:
        producer.commit_transaction(DEADLINE_S)
    assert caught.value.args[0].fatal()
    assert stored_values(broker) == []


def test_lose_records_advances_the_log_start_offset(broker: Broker) -> None:
    broker.produce("t", b"0", b"1", b"2")
    broker.faults.lose_records("t", before=2)
    assert stored_values(broker) == [b"2"]
    broker.faults.lose_records("t")
    assert stored_values(broker) == []


def test_broker_with_a_data_dir_supports_restart_but_not_power_cut(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    with Broker(data_dir=str(tmp_path)) as broker:
        broker.produce("t", b"x")
        broker.faults.restart()
        assert stored_values(broker) == [b"x"]
        with pytest.raises(ValueError, match="needs a broker with its data in memory"):
            broker.faults.power_cut()
        assert stored_values(broker) == [b"x"]
    assert [record for record in caplog.records if record.levelname == "ERROR"] == []


def test_disk_latency_ends_with_the_fault(broker: Broker) -> None:
    broker.create_topic("t", config={"flush.messages": "1"})
    slow = broker.faults.disk_slow(10 * DEADLINE_S)
    sending = threading.Thread(target=send, args=(broker, b"x"))
    sending.start()
    broker.requests.wait("Produce", timeout=DEADLINE_S)
    slow.remove()
    assert broker.records("t", 1, timeout=DEADLINE_S)
    sending.join()


def test_slow_disk_does_not_delay_shutdown(broker: Broker) -> None:
    broker.produce("t", b"x")
    broker.faults.disk_slow(3600)
    stopping = threading.Thread(target=broker.stop, daemon=True)
    stopping.start()
    stopping.join(DEADLINE_S)
    assert not stopping.is_alive()
