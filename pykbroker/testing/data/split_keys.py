"""Finds a key that a test and its application have written to different partitions.

`produce` without a `partition` or a `partitioner` writes to partition 0. That is harmless unless a client writes the same
key elsewhere, before or after it. The check reads the recorded Produce requests, so it also works while a broker is down.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator
from contextlib import suppress

from pykbroker.testing.requests import Request
from wire.errors import WireError
from wire.records.visible import visible_records


def explain_split_key(topic: str, keys: Collection[bytes], requests: Iterable[Request]) -> str | None:
    """Return a warning if one of these Produce requests has one of the keys outside of partition 0."""
    for request in requests:
        for partition, key in keys_outside_partition_0(request, topic):
            if key in keys:
                return (
                    f"produce() wrote a key to partition 0 of {topic}, but a client wrote that key, {key[:60]!r}, to"
                    f' partition {partition}; give partition=, partitioner="crc32" for confluent-kafka, or'
                    ' partitioner="murmur2"'
                )
    return None


def keys_outside_partition_0(request: Request, topic: str) -> Iterator[tuple[int, bytes]]:
    rows = [row for entry in request.body.topic_data for row in entry.partition_data]
    for (name, partition), row in zip(request.topic_partitions, rows, strict=True):
        if name == topic and partition:
            with suppress(WireError):  # The broker has rejected such records.
                for record in visible_records(bytes(row.records or b"")):
                    if record.key is not None:
                        yield partition, record.key
