"""Helpers for the handlers of the transaction APIs."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Sequence
from typing import Protocol, TypeVar

import trio

from pykbroker.base.machine.time_slice import TimeSlice
from pykbroker.base.partition_ids import TopicPartition
from pykbroker.core.cluster.image import ClusterImage
from pykbroker.core.controller.duplicate_names import distinct

Item = TypeVar("Item")
Row = TypeVar("Row")

MAX_CONCURRENT = 100  # transactions of one request


class Topic(Protocol):
    """A topic entry of a request."""

    @property
    def name(self) -> str: ...

    @property
    def partitions(self) -> Sequence[int]: ...


def topic_partitions(topics: Iterable[Topic]) -> list[TopicPartition]:
    """Return the distinct partitions of the topic entries, in order."""
    return list(distinct((topic.name, index) for topic in topics for index in topic.partitions))


def unknown_partitions(image: ClusterImage, partitions: Iterable[TopicPartition]) -> set[TopicPartition]:
    return {each for each in partitions if image.partition(*each) is None}


async def map_concurrently(
    turns: TimeSlice, work: Callable[[Item], Awaitable[Row]], items: Sequence[Item]
) -> list[Row]:
    """Apply `work` to each item and return the results in order. Calls overlap, because they mostly wait for replication."""
    results: dict[int, Row] = {}

    async def run_one(index: int) -> None:
        results[index] = await work(items[index])

    for at in range(0, len(items), MAX_CONCURRENT):
        await turns.yield_if_due()
        async with trio.open_nursery() as nursery:
            for index in range(at, min(at + MAX_CONCURRENT, len(items))):
                nursery.start_soon(run_one, index)
    return [results[index] for index in range(len(items))]
