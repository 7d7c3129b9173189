"""Three brokers in this process, on real sockets: pykbroker.testing.Cluster."""

from __future__ import annotations

import threading

import pytest
from confluent_kafka import Producer

from pykbroker.testing import Cluster
from tests.support.waiting import DEADLINE_S


def test_cluster_shutdown_logs_no_warnings(caplog: pytest.LogCaptureFixture) -> None:
    with Cluster() as cluster:
        cluster.brokers[0].create_topic("t", 3)
        with pytest.raises(
            TimeoutError, match=r"T-0 has no leader after 0 s: there is no such topic \(existing: t\)"
        ):
            cluster.leader("T", timeout=0)
        caplog.clear()
    assert caplog.messages == []


def test_leader_failover_and_restart() -> None:
    before = set(threading.enumerate())
    with Cluster() as cluster:
        producer = Producer({"bootstrap.servers": cluster.bootstrap_servers})
        producer.produce("t", b"1")
        assert producer.flush(DEADLINE_S) == 0
        first = cluster.leader("t")
        down = cluster.kill(first)
        producer.produce("t", b"2")
        assert producer.flush(DEADLINE_S) == 0
        second = cluster.leader("t")
        assert second is not first
        assert [record.value for record in second.records("t", 2, timeout=DEADLINE_S)] == [b"1", b"2"]
        down.remove()
        assert [record.value for record in first.records("t", 2, timeout=DEADLINE_S)] == [b"1", b"2"]
    assert set(threading.enumerate()) <= before, "idle threads of earlier tests may have ended"
