"""Large messages are freed in chunks, without changing the objects in them."""

from __future__ import annotations

from typing import Any

from pykbroker.api.dispatching.long_requests import FREE_CHUNK_SIZE, collect_chunks, free
from wire.messages.list_offsets import ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic

MANY = 10 * FREE_CHUNK_SIZE


def rows() -> list[Any]:
    return [ListOffsetsPartition(partition_index=index) for index in range(MANY)]


def test_chunks_are_bounded_and_cover_every_element_of_long_lists() -> None:
    topics = [ListOffsetsTopic(name=name, partitions=rows()) for name in "ab"]
    chunks: list[list[Any]] = []
    collect_chunks(ListOffsetsRequest(topics=topics), chunks)
    assert {len(chunk) for chunk in chunks} == {FREE_CHUNK_SIZE}
    assert [id(row) for chunk in chunks for row in chunk] == [
        id(row) for topic in topics for row in topic.partitions
    ]


def test_objects_referenced_elsewhere_are_left_intact() -> None:
    topics = [ListOffsetsTopic(name="t", partitions=rows())]
    only_reference = [ListOffsetsRequest(topics=topics)]
    free(only_reference)
    assert only_reference == []
    assert [each.partition_index for each in topics[0].partitions] == [*range(MANY)]
