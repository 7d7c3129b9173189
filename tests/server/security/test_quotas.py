"""What a broker remembers of clients' quotas."""

from __future__ import annotations

from pykbroker.core.security.quotas import Windows
from pykbroker.server.security.quotas import MOST_CLIENTS, ClientQuotas
from pykbroker.server.security.recent import Recent

WINDOWS = Windows(11, 1000)
BYTES = "producer_byte_rate"


def quotas(configs: dict[str, dict[str, str]]) -> ClientQuotas:
    made = ClientQuotas(WINDOWS, WINDOWS)
    for entity, config in configs.items():
        made.put(entity, config)
    return made


def test_clients_that_share_a_quota_share_the_usage() -> None:
    known = quotas({"users/alice": {BYTES: "10"}, "clients/<default>": {BYTES: "10"}})
    first, second, other, another = (
        known.account(user, client_id, 0).produce
        for user, client_id in (("alice", "a"), ("alice", "b"), ("bob", "a"), ("bob", "b"))
    )
    assert first
    assert second
    assert other
    assert another
    assert first.use(200, 0) == 10_000
    assert second.use(10, 0) == 11_000
    assert other.use(1, 0) == another.use(1, 0) == 0


def test_changed_quota_keeps_the_usage() -> None:
    known = quotas({"users/alice": {BYTES: "10"}})
    bound = known.account("alice", "a", 0).produce
    assert bound
    assert bound.use(100, 0) == 0
    known.put("users/alice", {BYTES: "5"})
    bound = known.account("alice", "a", 0).produce
    assert bound
    assert bound.wait_ms(0, 0) == 10_000
    known.put("users/alice", {})
    assert known.account("alice", "a", 0).produce is None
    assert not known.are_set


def test_legacy_quota_values_are_tolerated() -> None:
    """Kafka 3.9 took 0, and somebody may have typed anything."""
    known = quotas({"users/a": {BYTES: "0"}, "users/b": {BYTES: "nan"}, "users/c": {BYTES: "many"}})
    bound = known.account("a", "", 0).produce
    assert bound
    assert bound.use(1, 0) > 900_000
    assert known.account("b", "", 0).produce is None
    assert known.account("c", "", 0).produce is None


def test_invented_client_ids_use_bounded_memory() -> None:
    known = quotas({"clients/<default>": {BYTES: "10"}, "clients/" + "x" * 500: {BYTES: "1"}})
    for number in range(3 * MOST_CLIENTS):
        bound = known.account("ANONYMOUS", f"{number}" * 100, number).produce
        assert bound
        assert bound.use(1, number) == 0
    assert len(known._accounts) <= 2 * MOST_CLIENTS
    assert len(known._rates) <= 2 * MOST_CLIENTS
    assert max(len(client_id) for _, client_id in known._accounts._older) < 300
    bound = known.account("ANONYMOUS", "x" * 500, 0).produce
    assert bound
    assert bound.use(100, 0) == 90_000


def test_recently_used_entries_are_retained() -> None:
    made = iter(range(1000))
    recent = Recent[str, int](lambda: next(made), max_size=3, retention_ms=100)
    assert recent.of("a", 0) == 0
    for number, other in enumerate("bcdefgh", 1):
        assert (recent.of(other, 0), recent.of("a", 0)) == (number, 0)
        assert len(recent) <= 6
    assert recent.of("b", 0) > 7
    assert recent.of("a", 150) == 0
    assert recent.of("a", 350) == 0
    recent.of("other", 450)
    recent.of("other", 550)
    assert recent.of("a", 550) > 0
