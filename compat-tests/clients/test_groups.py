"""Classic consumer groups: assignment as members join and leave, and resuming from committed offsets."""

from __future__ import annotations

import pytest

from pykbroker_conformance.clients.drivers.base import Driver, Message
from pykbroker_conformance.clients.members import Group
from pykbroker_conformance.clients.topics import MakeTopic, Names

PARTITIONS = 6


def send(driver: Driver, topic: str, count: int) -> list[tuple[int, int]]:
    """Produce `count` records round-robin over the partitions and return each record's (partition, offset)."""
    sent = [Message(b"%d" % i, partition=i % PARTITIONS) for i in range(count)]
    return driver.produce(topic, sent)


@pytest.mark.parametrize("assignor", ["range", "roundrobin", "sticky", "cooperative-sticky"])
def test_members_come_and_go(driver: Driver, make_topic: MakeTopic, fresh_name: Names, assignor: str) -> None:
    """As members join and leave, partitions are rebalanced evenly, and each record is consumed exactly once."""
    driver.needs("member", f"assignor {assignor}", "rebalance in the flow")
    topic, name = make_topic("shared", PARTITIONS), fresh_name("group")
    with Group(driver, name, topic, assignor) as group:
        sent = send(driver, topic, 60)
        group.join()
        group.wait_assignment_sizes(6)
        group.wait_processed(60)
        for _ in range(2):
            group.join()
        group.wait_assignment_sizes(2, 2, 2)
        sent += send(driver, topic, 300)
        group.wait_processed(360)
        group.leave(group.members[0])
        group.wait_assignment_sizes(3, 3)
        sent += send(driver, topic, 60)
        group.wait_processed(420)
    group.assert_each_exactly_once(sent)
    assert driver.committed(name, topic, range(PARTITIONS)) == dict.fromkeys(range(PARTITIONS), 70)


def test_records_flow_while_members_join(driver: Driver, make_topic: MakeTopic, fresh_name: Names) -> None:
    """A rebalance during consumption neither loses nor duplicates records."""
    driver.needs("rebalance in the flow")
    topic, name = make_topic("flow", PARTITIONS), fresh_name("group")
    with Group(driver, name, topic, "range") as group:
        group.join()
        group.wait_assignment_sizes(6)
        sent = send(driver, topic, 600)
        group.join()
        sent += send(driver, topic, 600)
        group.wait_assignment_sizes(3, 3)
        sent += send(driver, topic, 600)
        group.wait_processed(1800)
    group.assert_each_exactly_once(sent)


def test_more_members_than_partitions(driver: Driver, make_topic: MakeTopic, fresh_name: Names) -> None:
    """With three members and two partitions, one member is idle and takes over a partition when another leaves."""
    topic, name = make_topic("few", 2), fresh_name("group")
    with Group(driver, name, topic, "roundrobin") as group:
        for _ in range(3):
            group.join()
        group.wait_assignment_sizes(0, 1, 1)
        group.leave(next(member for member in group.members if member.assigned))
        group.wait_assignment_sizes(1, 1)


def test_a_group_resumes_where_it_committed(driver: Driver, make_topic: MakeTopic, fresh_name: Names) -> None:
    """After all members have left, a new member resumes from the group's committed offsets."""
    topic, name = make_topic("resume", PARTITIONS), fresh_name("group")
    first = send(driver, topic, 120)
    with Group(driver, name, topic) as group:
        group.join()
        group.wait_processed(120)
    group.assert_each_exactly_once(first)
    second = send(driver, topic, 60)
    with Group(driver, name, topic) as group:
        group.join()
        group.wait_processed(60)
    group.assert_each_exactly_once(second)


def test_commits_without_membership(driver: Driver, make_topic: MakeTopic, fresh_name: Names) -> None:
    """A consumer with manual assignment can commit offsets for a group. Partitions without a commit have no offset."""
    topic, name = make_topic("simple", 3), fresh_name("group")
    driver.produce(topic, [Message(b"x", partition=i % 3) for i in range(30)])
    driver.commit(name, topic, {0: 4, 2: 0})
    assert driver.committed(name, topic, [0, 1, 2]) == {0: 4, 1: None, 2: 0}
    driver.commit(name, topic, {0: 7})
    assert driver.committed(name, topic, [0, 1, 2]) == {0: 7, 1: None, 2: 0}


def test_a_static_member_returns(driver: Driver, make_topic: MakeTopic, fresh_name: Names) -> None:
    """Two static members (KIP-345) share the partitions evenly and consume each record exactly once."""
    topic, name = make_topic("static", 4), fresh_name("group")
    with Group(driver, name, topic) as group:
        group.join("one")
        group.join("two")
        group.wait_assignment_sizes(2, 2)
        sent = driver.produce(topic, [Message(b"x", partition=i % 4) for i in range(40)])
        group.wait_processed(40)
    group.assert_each_exactly_once(sent)


def test_a_group_reads_new_partitions(driver: Driver, make_topic: MakeTopic, fresh_name: Names) -> None:
    """After CreatePartitions, the consumer refreshes its metadata, rejoins and consumes the new partitions."""
    driver.needs("new partitions")
    topic, name = make_topic("grows", 2), fresh_name("group")
    with Group(driver, name, topic, "range") as group:
        group.join()
        group.wait_assignment_sizes(2)
        driver.create_partitions(topic, 5)
        group.wait_assignment_sizes(5)
        sent = driver.produce(topic, [Message(b"x", partition=i % 5) for i in range(50)])
        group.wait_processed(50)
    group.assert_each_exactly_once(sent)
