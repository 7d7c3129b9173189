"""A broker that ignores a share group's heartbeat interval does not block the share cases."""

from __future__ import annotations

from contextlib import closing

from pykbroker.testing import Broker
from pykbroker_conformance.frame import BrokerInfo, Kafka, share_groups


def test_ignored_heartbeat_interval_is_awaited_only_once(monkeypatch):
    heartbeat = share_groups.ShareMember.heartbeat
    polled_groups = set()

    def with_the_default_interval(member, **changes):
        if not changes:
            polled_groups.add(member.group)
        response = heartbeat(member, **changes)
        response.heartbeat_interval_ms = 5000
        return response

    monkeypatch.setattr(share_groups.ShareMember, "heartbeat", with_the_default_interval)
    monkeypatch.setattr(share_groups, "FIRST_PROBE_TIMEOUT_S", 0)
    with Broker() as broker, closing(Kafka(BrokerInfo(broker.bootstrap_servers))) as kafka:
        first = share_groups.share_group(kafka)
        share_groups.share_group(kafka)
    assert polled_groups == {first}
