"""The quota usage that a broker tracks for its clients."""

from __future__ import annotations

import pytest

from pykbroker.core.security.quotas import Windows
from pykbroker.server.security.quotas import MAX_CLIENTS, ClientQuotas
from pykbroker.server.security.recent_cache import RecentCache

WINDOWS = Windows(11, 1000)
PRODUCER_RATE = "producer_byte_rate"


def quotas(configs: dict[str, dict[str, str]]) -> ClientQuotas:
    client_quotas = ClientQuotas(WINDOWS, WINDOWS)
    for entity, config in configs.items():
        client_quotas.update_entity(entity, config)
    return client_quotas


def test_clients_that_share_a_quota_share_the_usage() -> None:
    client_quotas = quotas({"users/alice": {PRODUCER_RATE: "10"}, "clients/<default>": {PRODUCER_RATE: "10"}})
    first, second, other, another = (
        client_quotas.account(user, client_id, 0).produce
        for user, client_id in (("alice", "a"), ("alice", "b"), ("bob", "a"), ("bob", "b"))
    )
    assert first
    assert second
    assert other
    assert another
    assert first.record_and_throttle(200, 0) == 10_000
    assert second.record_and_throttle(10, 0) == 11_000
    assert other.record_and_throttle(1, 0) == another.record_and_throttle(1, 0) == 0


def test_client_without_an_id_has_only_the_quotas_of_its_user() -> None:
    """Kafka 3.9.2 and 4.4.0 do the same. Otherwise all such clients would share one quota."""
    rate = {PRODUCER_RATE: "10"}
    client_quotas = quotas(
        {"clients/<default>": rate, "users/<default>/clients/<default>": rate, "users/bob": rate}
    )
    assert client_quotas.account("alice", "a", 0).produce
    assert client_quotas.account("alice", "", 0).produce is None
    assert client_quotas.account("bob", "", 0).produce


def test_changed_quota_keeps_the_usage() -> None:
    client_quotas = quotas({"users/alice": {PRODUCER_RATE: "10"}})
    bound = client_quotas.account("alice", "a", 0).produce
    assert bound
    assert bound.record_and_throttle(100, 0) == 0
    client_quotas.update_entity("users/alice", {PRODUCER_RATE: "5"})
    bound = client_quotas.account("alice", "a", 0).produce
    assert bound
    assert bound.throttle_ms(0, 0) == 10_000
    client_quotas.update_entity("users/alice", {})
    assert client_quotas.account("alice", "a", 0).produce is None
    assert not client_quotas.has_quotas


def test_legacy_quota_values_are_tolerated() -> None:
    """Kafka 3.9 accepted 0, and a znode that was edited by hand can contain anything."""
    client_quotas = quotas(
        {
            "users/a": {PRODUCER_RATE: "0"},
            "users/b": {PRODUCER_RATE: "nan"},
            "users/c": {PRODUCER_RATE: "many"},
        }
    )
    bound = client_quotas.account("a", "", 0).produce
    assert bound
    assert bound.record_and_throttle(1, 0) > 900_000
    assert client_quotas.account("b", "", 0).produce is None
    assert client_quotas.account("c", "", 0).produce is None


@pytest.mark.slower
def test_invented_client_ids_use_bounded_memory() -> None:
    client_quotas = quotas(
        {"clients/<default>": {PRODUCER_RATE: "10"}, "clients/" + "x" * 500: {PRODUCER_RATE: "1"}}
    )
    for number in range(3 * MAX_CLIENTS):
        bound = client_quotas.account("ANONYMOUS", f"{number}" * 100, number).produce
        assert bound
        assert bound.record_and_throttle(1, number) == 0
    assert len(client_quotas._accounts) <= 2 * MAX_CLIENTS
    assert len(client_quotas._rates) <= 2 * MAX_CLIENTS
    assert max(len(client_id) for _, client_id in client_quotas._accounts._older) < 300
    bound = client_quotas.account("ANONYMOUS", "x" * 500, 0).produce
    assert bound
    assert bound.record_and_throttle(100, 0) == 90_000


def test_recently_used_entries_are_retained() -> None:
    counter = iter(range(1000))
    recent = RecentCache[str, int](lambda: next(counter), max_size=3, retention_ms=100)
    assert recent.get_or_create("a", 0) == 0
    for number, other in enumerate("bcdefgh", 1):
        assert (recent.get_or_create(other, 0), recent.get_or_create("a", 0)) == (number, 0)
        assert len(recent) <= 6
    assert recent.get_or_create("b", 0) > 7
    assert recent.get_or_create("a", 150) == 0
    assert recent.get_or_create("a", 350) == 0
    recent.get_or_create("other", 450)
    recent.get_or_create("other", 550)
    assert recent.get_or_create("a", 550) > 0
