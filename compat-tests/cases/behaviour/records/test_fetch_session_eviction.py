"""Which fetch sessions a full cache keeps (KIP-227)."""

from __future__ import annotations

from typing import Any

from pykbroker_conformance.frame import (
    Brokers,
    Exclusive,
    Kafka,
    Setting,
    case,
    eventually,
)
from pykbroker_conformance.frame.kafka import fetch_request
from wire.messages.fetch import FetchRequest

SLOTS = "max.incremental.fetch.session.cache.slots"
CLOSE = -1


@case(
    FetchRequest,
    versions="12",
    feature="fetch sessions",
    why="KIP-227; FetchSessionCacheShard.tryEvict",
    needs=(Exclusive(), Brokers(at_most=1), Setting(SLOTS, at_least=8, at_most=16)),
    profile="compaction",
)
def test_new_sessions_are_not_evicted(kafka: Kafka) -> None:
    """If the cache is full of new sessions, another consumer gets none until one is closed."""
    topic = kafka.topic()
    slots = kafka.broker_info.number(SLOTS)

    def fetch(session_id: int, epoch: int) -> Any:
        request = fetch_request(topic)
        request.session_id = session_id
        request.session_epoch = epoch
        return kafka.request(request)

    sessions = {fetch(0, 0).session_id for _ in range(2 * slots)} - {0}
    try:
        assert 0 < len(sessions) <= slots
        assert {fetch(session_id, 1).error_code for session_id in sessions} == {0}
        fetch(sessions.pop(), CLOSE)
        sessions.add(eventually(lambda: max(fetch(0, 0).session_id for _ in range(slots))))
    finally:
        for session_id in sessions:
            fetch(session_id, CLOSE)
