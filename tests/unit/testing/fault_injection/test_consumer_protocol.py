"""A test broker reports consumer groups of KIP-848, and applies group faults to them."""

from __future__ import annotations

from collections.abc import Callable, Iterator

import pytest
from confluent_kafka import Consumer

from pykbroker.testing import Broker

FAST = {
    "group.consumer.min.heartbeat.interval.ms": "50",
    "group.consumer.heartbeat.interval.ms": "50",
    "group.consumer.assignment.interval.ms": "0",
}


@pytest.fixture
def broker() -> Iterator[Broker]:
    with Broker(FAST) as running:
        yield running


class Member:
    """A consumer that records the values that it reads, and counts its revocations."""

    def __init__(self, broker: Broker) -> None:
        self.values: list[bytes | None] = []
        self.revoked = 0
        settings = {"group.id": "g", "client.id": "member", "group.protocol": "consumer"}
        self.consumer = Consumer(
            settings | {"bootstrap.servers": broker.bootstrap_servers, "auto.offset.reset": "earliest"}
        )
        self.consumer.subscribe(["t"], on_revoke=self._revoke, on_lost=self._revoke)

    def _revoke(self, _consumer: Consumer, _partitions: object) -> None:
        self.revoked += 1

    def poll_until(self, reached: Callable[[], bool]) -> None:
        while not reached():
            message = self.consumer.poll(0.05)
            if message is not None:
                assert message.error() is None
                self.values.append(message.value())


@pytest.mark.slower
def test_group_is_reported_and_its_member_recovers_from_group_faults(broker: Broker) -> None:
    broker.produce("t", b"x")
    member = Member(broker)
    try:
        member.poll_until(lambda: member.values == [b"x"])
        member.consumer.commit(asynchronous=False)
        group = broker.groups["g"]
        assert (group.state, group.members, group.offsets) == ("Stable", ("member",), {("t", 0): 1})
        broker.faults.rebalance("g")
        broker.faults.expire_session("g")
        member.poll_until(lambda: member.revoked == 1)
        broker.produce("t", b"y")
        member.poll_until(lambda: member.values == [b"x", b"y"])
        broker.clear()
        broker.produce("t", b"z")
        member.poll_until(lambda: member.values == [b"x", b"y", b"z"])
    finally:
        member.consumer.close()
    assert broker.groups["g"].state == "Empty"
