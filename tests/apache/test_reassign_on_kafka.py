"""`pykbroker reassign balance` and `drain` work on Apache Kafka."""

from __future__ import annotations

import pytest

from pykbroker.tools.reassignment import mover
from pykbroker_conformance.reference.cluster import KafkaCluster
from tests.support.cli.fixtures import run_plain
from tests.support.cli.reassigning import Operator, small_topics
from tests.support.waiting import eventually

__all__ = ["run_plain"]


@pytest.mark.slower
@pytest.mark.timeout(900)
@pytest.mark.parametrize(
    ("version", "cordon_notice"),
    [("4.4.0", "Cordoned broker 3"), ("3.9.2", "Broker 3 does not support cordons")],
)
def test_apache_kafka_is_balanced_and_drained(version, cordon_notice, tmp_path, run_plain, monkeypatch):
    monkeypatch.setattr(mover, "MAX_IN_FLIGHT", 10)
    with KafkaCluster(tmp_path, version, count=4) as cluster:
        bootstrap = cluster.nodes[0].bootstrap
        operator = Operator(run_plain, monkeypatch, bootstrap)
        operator.create(small_topics(24, brokers=2, factor=2))
        assert run_plain("produce", "t0", "--bootstrap-server", bootstrap, stdin=b"a book\n").code == 0
        operator.run("config set broker 0 leader.replication.throttled.rate=9000000")
        foreign_throttle = eventually(operator.throttles)

        operator.interrupt("reassign balance --execute --throttle 1000000")
        assert operator.throttles()["0", "leader.replication.throttled.rate"] == "1000000"
        operator.run("reassign balance --execute --throttle 1000000")
        assert operator.replicas() == dict.fromkeys(range(4), 24)
        assert operator.leaders() == dict.fromkeys(range(4), 12)
        assert operator.throttles() == foreign_throttle
        assert "The plan reassigns" not in operator.run("reassign balance").err

        result = operator.run("reassign drain 3 --execute")
        assert cordon_notice in result.err
        assert "Broker 3 has no replicas" in result.out
        assert ("kafka-cluster unregister --id 3" in result.out) == version.startswith("4")
        assert "copies 24 replicas" in result.err
        assert operator.replicas().keys() == {0, 1, 2}

        # The throttle keeps these moves from finishing. They are reverted, and then their destination dies.
        operator.create({"large": [[0], [0], [1], [1]]})
        for index in range(4):
            records = (b"x" * 900_000 + b"\n") * 5
            line = f"produce large --partition {index} --bootstrap-server {bootstrap}"
            assert run_plain(*line.split(), stdin=records).code == 0
        operator.interrupt("reassign move large --brokers 2 --execute --throttle 1")
        operator.run("reassign move large --brokers 0 --execute --throttle 100000000")
        operator.interrupt("reassign move large --brokers 2 --execute --throttle 1")
        cluster.nodes[2].kill9()
        eventually(lambda: all(2 not in state.in_sync for state in operator.partitions().values()))
        assert "broker 2 has replicas, but is down" in operator.run("reassign balance", code=1).err
        operator.run("reassign drain 2 3 --execute")
        for (topic, _), state in operator.partitions().items():
            assert set(state.in_sync) == state.brokers <= {0, 1}
            assert len(state.brokers) == (1 if topic == "large" else 2)
        assert operator.throttles() == foreign_throttle
        assert operator.run("consume t0 --stop-at-end").out == "a book\n"
