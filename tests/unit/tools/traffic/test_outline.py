"""The tap streams messages that are too large to buffer, and decodes an outline without their records."""

from __future__ import annotations

from itertools import pairwise
from typing import Any

import pytest

from pykbroker.tools.traffic.frames import MAX_COPY_BYTES
from pykbroker.tools.traffic.outline import MAX_OUTLINE_BYTES
from pykbroker.tools.traffic.summary import ExchangeSummary, TopicNameCache
from tests.support.traffic.sample_messages import ConversationDriver, request, response
from wire.messages.fetch import (
    FetchableTopicResponse,
    FetchRequest,
    FetchResponse,
    LeaderIdAndEpoch,
    NodeEndpoint,
    PartitionData,
)
from wire.messages.produce import PartitionProduceData, ProduceRequest, TopicProduceData
from wire.records.record import Record, build_batch

BATCH = build_batch([Record(0, 0, b"42", bytes(1000), ()) for _ in range(600)])
SIZES = (7, 1000, 1 << 20)


def pieces(data: bytes, size: int) -> list[bytes]:
    """Split the start and the end into pieces of `size` bytes, and the middle into large ones."""
    middle = range(2000, len(data) - 2000, 100_000)
    boundaries = [*range(0, 2000, size), *middle, *range(len(data) - 2000, len(data), size), len(data)]
    return [data[start:end] for start, end in pairwise(boundaries)]


def summary_of(driver: ConversationDriver) -> ExchangeSummary:
    (exchange,) = driver.exchanges
    found = ExchangeSummary(exchange, TopicNameCache())
    assert not found.notes
    return found


@pytest.mark.parametrize("size", SIZES)
@pytest.mark.parametrize("version", [4, 16])
def test_large_fetch_response_is_streamed_and_summarized(version: int, size: int) -> None:
    driver = ConversationDriver()
    rows = [PartitionData(partition_index=0, records=BATCH * 2 + BATCH[:100])]
    rows += [PartitionData(partition_index=1, error_code=6, current_leader=LeaderIdAndEpoch(leader_id=2))]
    fields: dict[str, Any] = {
        "responses": [FetchableTopicResponse(topic="orders", topic_id=b"o" * 16, partitions=rows)]
    }
    if version == 16:
        fields["node_endpoints"] = [NodeEndpoint(node_id=2, host="kafka-2", port=9092)]
    exchange = response(FetchResponse, version, 1, **fields)
    assert len(exchange) > MAX_COPY_BYTES
    driver.feed_request(request(FetchRequest, version, 1))
    passed = [driver.feed_response(piece) for piece in pieces(exchange, size)]
    assert all(passed[:-1]) or size < 10, "the bytes must be forwarded before the response is complete"
    body, _ = FetchResponse.parse(version, b"".join(passed), 9 if version == 16 else 8)
    assert body.node_endpoints == (), "the leader's address must be rewritten"
    body.unknown_tags = None
    fields.pop("node_endpoints", None)
    assert response(FetchResponse, version, 1, **fields) == response(
        FetchResponse, version, 1, responses=body.responses
    )
    found = summary_of(driver)
    assert [partition.partition for partition in found.partitions] == [0, 1]
    assert (found.records, found.record_bytes) == (1200, 2 * len(BATCH) + 100)
    assert found.errors == {"NOT_LEADER_OR_FOLLOWER": 1}


def test_addresses_are_rewritten_when_the_memory_budget_is_exhausted() -> None:
    driver = ConversationDriver(budget=50)
    topics = [FetchableTopicResponse(partitions=[PartitionData(records=BATCH * 2)])]
    endpoints = [NodeEndpoint(node_id=2, host="kafka-2", port=9092)]
    driver.feed_request(request(FetchRequest, 16, 1))
    passed = driver.feed_response(response(FetchResponse, 16, 1, responses=topics, node_endpoints=endpoints))
    assert FetchResponse.parse(16, passed, 9)[0].node_endpoints == ()
    assert driver.exchanges[0].is_over_budget


@pytest.mark.parametrize("version", [3, 9])
def test_large_produce_request_is_summarized(version: int) -> None:
    driver = ConversationDriver()
    rows = [PartitionProduceData(index=number, records=BATCH) for number in (0, 1)]
    sent = request(
        ProduceRequest, version, 1, acks=0, topic_data=[TopicProduceData(name="orders", partition_data=rows)]
    )
    for piece in pieces(sent, 7):
        driver.feed_request(piece)
    found = summary_of(driver)
    assert [tuple(partition) for partition in found.partitions] == [("orders", 0), ("orders", 1)]
    assert (found.records, found.record_bytes) == (1200, 2 * len(BATCH))


def test_outline_size_is_bounded() -> None:
    driver = ConversationDriver()
    topics = [TopicProduceData(name="x" * 1000) for _ in range(2000)]
    driver.feed_request(request(ProduceRequest, 9, 1, acks=0, topic_data=topics))
    (exchange,) = driver.exchanges
    assert exchange.request is not None
    assert not exchange.request.is_complete
    assert len(exchange.request.data) <= MAX_OUTLINE_BYTES
    exchange.free()
    assert driver.budget.try_acquire(1 << 20), "the whole memory budget must be released"
