"""A test broker reports share groups (KIP-932), and applies group faults to them."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from itertools import dropwhile

import confluent_kafka
import pytest
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource, ResourceType

from pykbroker.testing import Broker
from tests.support.waiting import DEADLINE_S

pytestmark = pytest.mark.skipif(
    not hasattr(confluent_kafka, "ShareConsumer"), reason="this version of the client has no share groups"
)

FAST = {
    "group.share.min.heartbeat.interval.ms": "50",
    "group.share.heartbeat.interval.ms": "50",
    "group.share.assignment.interval.ms": "0",
}


@pytest.fixture
def broker() -> Iterator[Broker]:
    with Broker(FAST) as running:
        yield running


class Member:
    """A share consumer that records the values that it reads."""

    def __init__(self, broker: Broker) -> None:
        self.values: list[bytes | None] = []
        settings = {"group.id": "g", "client.id": "member", "bootstrap.servers": broker.bootstrap_servers}
        self.consumer = confluent_kafka.ShareConsumer(settings)
        self.consumer.subscribe(["t"])

    def poll_until(self, reached: Callable[[], bool]) -> None:
        while not reached():
            for message in self.consumer.poll(0.05):
                assert message.error() is None
                self.values.append(message.value())


def read_from_the_beginning(broker: Broker) -> None:
    """Set share.auto.offset.reset, which is a group config and not a consumer setting."""
    admin = AdminClient({"bootstrap.servers": broker.bootstrap_servers})
    entry = ConfigEntry("share.auto.offset.reset", "earliest", incremental_operation=AlterConfigOpType.SET)
    (done,) = admin.incremental_alter_configs(
        [ConfigResource(ResourceType.GROUP, "g", incremental_configs=[entry])]
    ).values()
    done.result()


def has_rejoined(broker: Broker) -> bool:
    """Return whether an expelled member has joined again, and has sent a heartbeat with its new epoch."""
    heartbeats = broker.requests.of("ShareGroupHeartbeat")
    since_expulsion = dropwhile(lambda request: "UNKNOWN_MEMBER_ID" not in request.errors, heartbeats)
    epochs = [request.body.member_epoch for request in since_expulsion]
    return 0 in epochs and epochs[-1] > 0


def test_group_is_reported_and_its_member_recovers_from_group_faults(broker: Broker) -> None:
    read_from_the_beginning(broker)
    broker.produce("t", b"x")
    member = Member(broker)
    try:
        member.poll_until(lambda: member.values == [b"x"])
        member.consumer.commit_sync()
        broker.wait_consumed("t", "g", timeout=DEADLINE_S)
        group = broker.groups["g"]
        assert (group.state, group.members, group.offsets) == ("Stable", ("member",), {("t", 0): 1})
        broker.faults.rebalance("g")
        broker.faults.expire_session("g")
        # An expelled member can still fetch. If it closes while it rejoins, librdkafka does not leave the group.
        member.poll_until(lambda: has_rejoined(broker))
        broker.produce("t", b"y")
        member.poll_until(lambda: member.values == [b"x", b"y"])
    finally:
        member.consumer.close()
    assert broker.groups["g"].state == "Empty"
