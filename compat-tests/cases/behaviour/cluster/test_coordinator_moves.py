"""A group coordinator that moves while its broker keeps running."""

from __future__ import annotations

import pytest

from pykbroker_conformance.frame import (
    Brokers,
    Kafka,
    case,
    eventually,
)
from pykbroker_conformance.frame.failover import ELECTION_APIS, Outages
from pykbroker_conformance.frame.groups import Member, joined, lasting_group, stable
from wire.errors import ErrorCode
from wire.messages.join_group import JoinGroupRequest
from wire.messages.sync_group import SyncGroupRequest


@pytest.mark.timeout(300)
@case(
    JoinGroupRequest,
    versions="latest",
    feature="failover",
    why="GroupMetadataManager.onUnloaded",
    also=(*ELECTION_APIS, SyncGroupRequest),
    needs=(Brokers(3),),
    slow=True,
)
def test_waiting_members_are_redirected(kafka: Kafka, outages: Outages) -> None:
    """When a coordinator returns to its preferred broker, a waiting JoinGroup or SyncGroup gets NOT_COORDINATOR."""
    joining_group, syncing_group = (lasting_group(kafka) for _ in range(2))
    outages.restore()
    outages.stop(kafka.coordinator(joining_group))
    for group in joining_group, syncing_group:
        eventually(lambda group=group: kafka.coordinator(group) in kafka.nodes)
        kafka.wait_coordinator(group)
    timeouts = {"session_timeout_ms": 240_000, "rebalance_timeout_ms": 240_000}
    (leader,) = stable(kafka, group=joining_group, **timeouts)
    joining = Member(kafka, joining_group, **timeouts)
    joining.send_join()
    leader.notices_rebalance()
    _, syncing = joined(kafka, 2, syncing_group, **timeouts)
    syncing.connection.send(syncing.sync_request())
    outages.restore()
    assert [member.connection.receive().error_code for member in (joining, syncing)] == [
        ErrorCode.NOT_COORDINATOR
    ] * 2
