"""Long messages are freed part by part, and nothing else of them is touched."""

from __future__ import annotations

from typing import Any

from pykbroker.api.long_requests import FREE_CHUNK_SIZE, collect_chunks, free
from wire.messages.list_offsets import ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic

MANY = 10 * FREE_CHUNK_SIZE


def rows() -> list[Any]:
    return [ListOffsetsPartition(partition_index=index) for index in range(MANY)]


def test_the_parts_are_short_and_are_all_that_is_in_long_lists() -> None:
    topics = [ListOffsetsTopic(name=name, partitions=rows()) for name in "ab"]
    parts: list[list[Any]] = []
    collect_chunks(ListOffsetsRequest(topics=topics), parts)
    assert {len(part) for part in parts} == {FREE_CHUNK_SIZE}
    assert [id(row) for part in parts for row in part] == [
        id(row) for topic in topics for row in topic.partitions
    ]


def test_what_somebody_else_holds_stays_as_it_is() -> None:
    topics = [ListOffsetsTopic(name="t", partitions=rows())]
    whole = [ListOffsetsRequest(topics=topics)]
    free(whole)
    assert whole == []
    assert [each.partition_index for each in topics[0].partitions] == [*range(MANY)]
