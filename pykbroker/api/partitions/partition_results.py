"""Helpers for requests with one result per partition, where one partition's error does not affect the others.

A handler catches `PARTITION_ERRORS` around each partition, and nothing else. Any other exception is a bug,
which the dispatcher handles.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from functools import partial
from typing import TypeVar

from pykbroker.api.context import Context
from pykbroker.api.dispatching.long_requests import Steps, run_inline
from pykbroker.base.partition_ids import TopicPartition
from pykbroker.core.controller.duplicate_names import distinct
from pykbroker.errors import ApiError
from wire.errors import ErrorCode

Topic = TypeVar("Topic")  # a topic entry of the request
RequestPartition = TypeVar("RequestPartition")  # a partition entry of the request
Row = TypeVar("Row")  # a partition entry of the response

PARTITION_ERRORS = (ApiError, OSError)
LEADER_ERRORS = (ErrorCode.NOT_LEADER_OR_FOLLOWER, ErrorCode.FENCED_LEADER_EPOCH)
"""With these errors, the response also names the current leader (KIP-951)."""


def error_code_of(error: ApiError | OSError) -> ErrorCode:
    """Return the error's code, which is KAFKA_STORAGE_ERROR for every OSError."""
    return error.code if isinstance(error, ApiError) else ErrorCode.KAFKA_STORAGE_ERROR


def error_message_of(error: ApiError | OSError) -> str:
    """Return the error message for the client, without revealing file paths."""
    if isinstance(error, ApiError):
        return error.message or error.code.meaning
    return f"Disk error when accessing the log: {error.strerror or 'I/O error'}"


Rows = list[tuple[Topic, list[Row]]]
"""Each topic entry of a request, with the response entries of its partitions."""


def build_rows(
    topics: Iterable[Topic],
    partitions: Callable[[Topic], Iterable[RequestPartition]],
    row: Callable[[Topic, RequestPartition], Row],
) -> Steps[Rows[Topic, Row]]:
    """Call `row` for each partition of each topic, yielding in between. `partitions` returns a topic's partition entries."""
    topic_rows: Rows[Topic, Row] = []
    for topic in topics:
        rows = []
        for partition in partitions(topic):
            rows.append(row(topic, partition))
            yield
        topic_rows.append((topic, rows))
        yield
    return topic_rows


def error_rows(
    topics: Iterable[Topic],
    partitions: Callable[[Topic], Iterable[RequestPartition]],
    error_row: Callable[[ApiError, Topic, RequestPartition], Row],
    error: ApiError,
) -> Rows[Topic, Row]:
    """Return the same error for every partition. `error_row` builds one partition's entry."""
    return run_inline(build_rows(topics, partitions, partial(error_row, error)))


def distinct_partitions(topics: Iterable[tuple[str, Iterable[int]]]) -> dict[TopicPartition, None]:
    """Return the distinct partitions of (topic, partition indexes) pairs, in order."""
    return distinct((topic, index) for topic, indexes in topics for index in indexes)


def by_topic(
    errors: Mapping[TopicPartition, ApiError | None],
) -> Iterator[tuple[str, list[tuple[int, int, str | None]]]]:
    """Group the results by topic, as (partition index, error code, error message) tuples."""
    topics: dict[str, list[tuple[int, int, str | None]]] = {}
    for (topic, index), error in errors.items():
        code_and_message = (0, None) if error is None else (int(error.code), error_message_of(error))
        topics.setdefault(topic, []).append((index, *code_and_message))
    yield from topics.items()


def current_leader(ctx: Context, topic: str | None, index: int) -> tuple[int, int]:
    """Return the partition's leader and leader epoch from the metadata image, or (-1, -1) if it is unknown (KIP-951)."""
    image = None if topic is None else ctx.broker.metadata.image.partition(topic, index)
    return (-1, -1) if image is None else (image.leader, image.leader_epoch)


def node_endpoints(ctx: Context, leaders: set[int], node_endpoint: Callable[..., Row]) -> list[Row]:
    """Return the API's NodeEndpoint for each of the leaders that the client can reach (KIP-951)."""
    endpoints = []
    for leader in sorted(leaders):
        address = ctx.endpoint(leader) if leader >= 0 else None
        if address is not None:
            broker = ctx.broker.metadata.image.brokers.get(leader)
            rack = None if broker is None else broker.rack
            endpoints.append(node_endpoint(node_id=leader, host=address[0], port=address[1], rack=rack))
    return endpoints
