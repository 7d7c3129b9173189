"""Clients across a broker restart, after a clean shutdown (SIGTERM) and after a crash (SIGKILL).

Acknowledged records must survive in order and without duplicates, as must topics, configs and committed offsets.
Killing the process loses nothing that it has already written to the operating system.
"""

from __future__ import annotations

from collections.abc import Callable

import pytest

from pykbroker_conformance.clients.drivers.base import Driver, Message
from pykbroker_conformance.clients.members import Group
from pykbroker_conformance.clients.offsets import wait_committed
from pykbroker_conformance.clients.topics import MakeTopic, Names
from pykbroker_conformance.frame.broker_info import BrokerInfo
from pykbroker_conformance.harness.process import BrokerProcess
from wire.errors import ErrorCode

Interruption = Callable[[BrokerProcess], None]


pytestmark = pytest.mark.usefixtures("dropped_sockets_are_collected")


def cleanly(broker: BrokerProcess) -> None:
    broker.stop()
    broker.start()


def killed(broker: BrokerProcess) -> None:
    broker.kill9()
    broker.start()


both = pytest.mark.parametrize("interruption", [cleanly, killed], ids=["SIGTERM", "SIGKILL"])


@both
def test_data_survives_a_restart(
    driver: Driver,
    own_broker: BrokerProcess,
    make_topic: MakeTopic,
    fresh_name: Names,
    interruption: Interruption,
) -> None:
    """Records, topic configs and committed offsets survive a restart, and new records continue at the next offset."""
    topic, group = make_topic("kept", 3, {"retention.ms": "777777777777"}), fresh_name("group")
    sent = [
        Message(b"%d" % i, b"k%d" % i, i % 3, 1_700_000_000_000 + i, (("h", b"%d" % i),)) for i in range(300)
    ]
    driver.produce(topic, sent[:150], codec="gzip")
    driver.produce(topic, sent[150:])
    if "commit" not in driver.cannot:
        driver.commit(group, topic, {0: 11, 2: 22})
    interruption(own_broker)
    make_topic.wait_for_leaders(topic, 3)
    if "topic_configs" not in driver.cannot:
        assert driver.topic_configs(topic)["retention.ms"] == "777777777777"
    if "commit" not in driver.cannot:
        wait_committed(driver, group, topic, {0: 11, 1: None, 2: 22})
    got = driver.read(topic, {0: 0, 1: 0, 2: 0}, 300)
    for partition in range(3):
        mine = [r for r in got if r.partition == partition]
        wanted = [m for m in sent if m.partition == partition]
        assert [r.offset for r in mine] == list(range(100))
        assert [(r.key, r.value, r.timestamp_ms, r.headers) for r in mine] == [
            (m.key, m.value, m.timestamp_ms, m.headers) for m in wanted
        ]
    assert driver.offsets_for_times(topic, {0: 1_700_000_000_150}) == {0: 50}
    assert driver.produce(topic, [Message(b"next", partition=1)]) == [(1, 100)]


@both
def test_idempotent_producer_survives_a_restart(
    driver: Driver, own_broker: BrokerProcess, make_topic: MakeTopic, interruption: Interruption
) -> None:
    """An idempotent producer continues across a restart without losing or duplicating records that were in flight."""
    topic = make_topic("lives")
    with driver.producer(idempotent=True) as producer:
        for i in range(400):
            producer.send(topic, Message(b"%d" % i))
        acked = producer.flush()
        for i in range(400, 600):
            producer.send(topic, Message(b"%d" % i))  # may be in flight when the broker stops
        interruption(own_broker)
        for i in range(600, 800):
            producer.send(topic, Message(b"%d" % i))
        acked += producer.flush(40)
    assert acked == [(0, offset) for offset in range(800)]
    assert [r.value for r in driver.read(topic, {0: 0}, 800)] == [b"%d" % i for i in range(800)]


@both
def test_group_survives_a_restart(
    driver: Driver,
    broker_info: BrokerInfo,
    own_broker: BrokerProcess,
    make_topic: MakeTopic,
    fresh_name: Names,
    interruption: Interruption,
) -> None:
    """After a restart, group members find the coordinator again and continue, and each record is consumed exactly once."""
    topic = make_topic("group-lives", 4)
    with Group(driver, fresh_name("group"), topic, "range") as group:
        group.join()
        group.join()
        group.wait_assignment_sizes(2, 2)
        sent = driver.produce(topic, [Message(b"a", partition=i % 4) for i in range(100)])
        group.wait_processed(100)
        # In ZooKeeper mode, a broker responds before the controller has sent it the topics, or elected their leaders.
        if broker_info.line == "3.9":
            for member in group.members:
                member.ignored_errors = (ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, ErrorCode.LEADER_NOT_AVAILABLE)
        interruption(own_broker)
        make_topic.wait_for_leaders(topic, 4)
        sent += driver.produce(topic, [Message(b"b", partition=i % 4) for i in range(100)])
        group.wait("200 records consumed", lambda: len(group.processed()) >= 200, 40)
    group.assert_each_exactly_once(sent)
