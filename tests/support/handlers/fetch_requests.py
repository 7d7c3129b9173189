"""Send Fetch requests to a `StorageBroker`, and take their responses apart."""

from __future__ import annotations

from typing import Any

import trio
import trio.testing

from pykbroker.log.batches.validate import AppendOrigin
from tests.support.handlers.storage_broker import StorageBroker, batch, topic_id
from wire.messages.fetch import FetchPartition, FetchRequest, FetchTopic

BATCH_SIZE = len(batch())


def append_values(broker: StorageBroker, *records: bytes, name: str = "t", index: int = 0) -> None:
    """Append one batch for each value, with acks=1."""
    for value in records:
        broker.partition(name, index).append_as_leader(batch(value), AppendOrigin.CLIENT, 1)


def fetch_topic(name: str, index: int = 0, offset: int = 0, **fields: Any) -> Any:
    """Return the entry of a Fetch request for one partition."""
    fields.setdefault("partition_max_bytes", 100_000)
    partition = FetchPartition(partition=index, fetch_offset=offset, **fields)
    return FetchTopic(topic=name, topic_id=topic_id(name), partitions=[partition])


def fetch(broker: StorageBroker, *topics: Any, version: int = 12, **fields: Any) -> Any:
    """Send a Fetch request. Return the response, or a coroutine if the fetch has to wait."""
    fields.setdefault("max_bytes", 1_000_000)
    return broker.client.send(version, FetchRequest(topics=list(topics), **fields))


def partitions_of(response: Any) -> list[Any]:
    return [row for each in response.responses for row in each.partitions]


def only_partition(response: Any) -> Any:
    (only,) = partitions_of(response)
    return only


def record_sizes(response: Any) -> list[int]:
    """Return the number of record bytes of each partition."""
    return [len(each.records) for each in partitions_of(response)]


async def timed(pending: Any) -> tuple[Any, float]:
    """Wait for a response, and return it with the seconds that passed on Trio's clock."""
    start = trio.current_time()
    response = await pending
    return response, trio.current_time() - start
