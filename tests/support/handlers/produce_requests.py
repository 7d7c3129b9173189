"""Builds Produce requests and reads their responses, for the handler tests."""

from __future__ import annotations

from typing import Any

from tests.support.handlers.handler_client import HandlerClient
from tests.support.handlers.storage_broker import (
    StorageBroker,
    batch,
    topic_id,
)
from wire.messages.produce import PartitionProduceData, ProduceRequest, TopicProduceData


def idempotent_batch(sequence: int, count: int = 1, epoch: int = 0, producer_id: int = 9) -> bytes:
    return batch(*[b"v"] * count, producer_id=producer_id, producer_epoch=epoch, base_sequence=sequence)


def request(*entries: tuple[str, int, Any], acks: int = -1, timeout_ms: int = 600_000, **options: Any) -> Any:
    topics = [
        TopicProduceData(
            name=name,
            topic_id=topic_id(name),
            partition_data=[PartitionProduceData(index=index, records=records)],
        )
        for name, index, records in entries
    ]
    return ProduceRequest(acks=acks, timeout_ms=timeout_ms, topic_data=topics, **options)


def produce(broker: StorageBroker, *entries: tuple[str, int, Any], version: int = 9, **options: Any) -> Any:
    client_id = options.pop("client_id", "test")
    return HandlerClient(broker, client_id=client_id).send(version, request(*entries, **options))


def partitions_of(response: Any) -> list[Any]:
    return [row for each in response.responses for row in each.partition_responses]


def only_partition(response: Any) -> Any:
    (only,) = partitions_of(response)
    return only
