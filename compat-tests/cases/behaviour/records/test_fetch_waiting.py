"""Long polling in Fetch: min_bytes, max_wait_ms, and the events that complete a waiting fetch."""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import Any

import pytest

from pykbroker_conformance.frame import Connection, Kafka, batch, case, produce_request, records_in
from pykbroker_conformance.frame.partitions import fetch_of, fetch_partition, part, unknown_topic
from pykbroker_conformance.frame.polling import SHORT_TIMEOUT_MS
from wire.errors import ErrorCode
from wire.messages.delete_topics import DeleteTopicsRequest, DeleteTopicState
from wire.messages.fetch import FetchRequest
from wire.messages.produce import ProduceRequest

FEATURE = "long polls"
WHY = "DelayedFetch; ReplicaManager.fetchMessages"
ALSO = (ProduceRequest,)
LONG_MS = 20_000  # longer than any check waits for a response
SOON_S = 5.0  # a response within this time counts as immediate, even on a busy machine
TOPIC_IDS_FROM = 13


def took(work: Callable[[], Any]) -> tuple[Any, float]:
    """Return the result of `work` and its duration in seconds."""
    start = time.monotonic()
    result = work()
    return result, time.monotonic() - start


def waiting(kafka: Kafka, version: int, request: Any) -> Connection:
    """Send the fetch on a new connection, assert that it is waiting, and return the connection."""
    connection = kafka.connection(about=request)
    connection.send(request, version)
    assert connection.silent(0.15)
    return connection


@case(FetchRequest, versions="4+", feature=FEATURE, why=WHY)
def test_nothing_comes(kafka: Kafka) -> None:
    """A fetch that finds no records waits for max_wait_ms and then returns no records and no error."""
    topic = kafka.topic()
    response, seconds = took(lambda: kafka.request(fetch_of((topic, fetch_partition(0)), max_wait_ms=300)))
    assert (part(response, topic).error_code, len(part(response, topic).records)) == (0, 0)
    assert 0.28 <= seconds < SOON_S


@pytest.mark.parametrize("max_wait_ms", [0, -1])
@case(FetchRequest, versions="4+", feature=FEATURE, why=WHY)
def test_no_time_to_wait(kafka: Kafka, max_wait_ms: int) -> None:
    """A fetch returns immediately if max_wait_ms is 0 or less."""
    topic = kafka.topic()
    response = kafka.request(
        fetch_of((topic, fetch_partition(0)), max_wait_ms=max_wait_ms, min_bytes=1000), timeout_s=SOON_S
    )
    assert part(response, topic).error_code == 0


@pytest.mark.parametrize("min_bytes", [0, -1])
@case(FetchRequest, versions="4+", feature=FEATURE, why=WHY)
def test_no_bytes_wanted(kafka: Kafka, min_bytes: int) -> None:
    """A fetch returns immediately if min_bytes is 0 or less, regardless of max_wait_ms."""
    topic = kafka.topic()
    response = kafka.request(
        fetch_of((topic, fetch_partition(0)), max_wait_ms=LONG_MS, min_bytes=min_bytes), timeout_s=SOON_S
    )
    assert part(response, topic).error_code == 0


@case(FetchRequest, versions="4+", feature=FEATURE, why=WHY, also=ALSO)
def test_min_bytes_already_available(kafka: Kafka) -> None:
    """A fetch returns immediately if min_bytes are already available."""
    topic = kafka.topic()
    data = batch(b"x" * 100)
    kafka.produce(topic, records=data)
    response = kafka.request(
        fetch_of((topic, fetch_partition(0)), max_wait_ms=LONG_MS, min_bytes=len(data)), timeout_s=SOON_S
    )
    assert len(records_in(part(response, topic).records)) == 1


@case(FetchRequest, versions="4+", feature=FEATURE, why=WHY, also=ALSO)
def test_a_byte_is_missing(kafka: Kafka) -> None:
    """A fetch that is one byte short of min_bytes waits for max_wait_ms and then returns the available records."""
    topic = kafka.topic()
    data = batch(b"x" * 100)
    kafka.produce(topic, records=data)
    request = fetch_of((topic, fetch_partition(0)), max_wait_ms=300, min_bytes=len(data) + 1)
    response, seconds = took(lambda: kafka.request(request))
    assert len(records_in(part(response, topic).records)) == 1
    assert seconds >= 0.28


@case(FetchRequest, versions="4+", feature=FEATURE, why=WHY, also=ALSO)
def test_an_append_wakes(kafka: Kafka, version: int) -> None:
    """A waiting fetch returns as soon as a record is appended, and includes that record."""
    topic = kafka.topic()
    connection = waiting(kafka, version, fetch_of((topic, fetch_partition(0)), max_wait_ms=LONG_MS))
    kafka.produce(topic, b"here it is")
    row = part(connection.receive(timeout_s=SOON_S), topic)
    assert [record.value for record in records_in(row.records)] == [b"here it is"]
    assert row.high_watermark == 1


@case(FetchRequest, versions="latest", feature=FEATURE, why=WHY, also=ALSO)
def test_an_append_with_acks_0_and_1_wakes(kafka: Kafka, version: int) -> None:
    """Records that are produced with acks=0 or acks=1 also complete a waiting fetch."""
    topic = kafka.topic()
    for offset, acks in enumerate((0, 1)):
        connection = waiting(
            kafka, version, fetch_of((topic, fetch_partition(0, offset)), max_wait_ms=LONG_MS)
        )
        producing = kafka.connection(about=produce_request(topic, None))
        producing.send(produce_request(topic, batch(b"a"), acks=acks), expects_response=acks != 0)
        assert len(records_in(part(connection.receive(timeout_s=SOON_S), topic).records)) == 1


@case(FetchRequest, versions="4+", feature=FEATURE, why=WHY, also=ALSO)
def test_too_little_does_not_wake(kafka: Kafka, version: int) -> None:
    """A fetch keeps waiting until the appended records reach min_bytes, and then returns all of them."""
    topic = kafka.topic()
    data = batch(b"x" * 100)
    request = fetch_of((topic, fetch_partition(0)), max_wait_ms=LONG_MS, min_bytes=2 * len(data))
    connection = waiting(kafka, version, request)
    kafka.produce(topic, records=data)
    assert connection.silent(0.2)
    kafka.produce(topic, records=data)
    assert len(records_in(part(connection.receive(timeout_s=SOON_S), topic).records)) == 2


@case(FetchRequest, versions="4+", feature=FEATURE, why=WHY, also=ALSO)
def test_min_bytes_count_over_all_partitions(kafka: Kafka, version: int) -> None:
    """min_bytes applies to the total over all partitions in the request."""
    topic = kafka.topic(2)
    data = batch(b"x" * 100)
    request = fetch_of(
        (topic, fetch_partition(0)), (topic, fetch_partition(1)), max_wait_ms=LONG_MS, min_bytes=2 * len(data)
    )
    connection = waiting(kafka, version, request)
    for partition in (0, 1):
        kafka.produce(topic, records=data, partition=partition)
    response = connection.receive(timeout_s=SOON_S)
    assert [len(records_in(part(response, topic, index).records)) for index in (0, 1)] == [1, 1]


@case(FetchRequest, versions="latest", feature=FEATURE, why=WHY, also=ALSO)
def test_other_partitions_do_not_wake(kafka: Kafka, version: int) -> None:
    """An append to a partition that is not in the request does not complete a waiting fetch."""
    topic = kafka.topic(2)
    started_s = time.monotonic()
    connection = waiting(kafka, version, fetch_of((topic, fetch_partition(0)), max_wait_ms=SHORT_TIMEOUT_MS))
    kafka.produce(topic, b"a", partition=1)
    assert len(part(connection.receive(), topic).records) == 0
    assert time.monotonic() - started_s > 0.9 * SHORT_TIMEOUT_MS / 1000


@case(FetchRequest, versions="latest", feature=FEATURE, why=WHY, also=ALSO)
def test_min_bytes_above_max_bytes(kafka: Kafka) -> None:
    """If min_bytes exceeds max_bytes, a fetch returns as soon as max_bytes are available."""
    topic = kafka.topic()
    data = batch(b"x" * 100)
    kafka.produce(topic, records=data)
    request = fetch_of(
        (topic, fetch_partition(0)), max_wait_ms=LONG_MS, min_bytes=100_000, max_bytes=len(data)
    )
    assert len(records_in(part(kafka.request(request, timeout_s=SOON_S), topic).records)) == 1


@case(
    FetchRequest,
    versions="4+",
    feature=FEATURE,
    why="ReplicaManager.fetchMessages: errorReadingData",
    also=ALSO,
)
def test_error_is_returned_immediately(kafka: Kafka) -> None:
    """A fetch returns immediately if one partition has OFFSET_OUT_OF_RANGE, even if another partition has no records."""
    topic = kafka.topic(2)
    request = fetch_of((topic, fetch_partition(0)), (topic, fetch_partition(1, 9)), max_wait_ms=LONG_MS)
    response = kafka.request(request, timeout_s=SOON_S)
    assert part(response, topic, 0).error_code == 0
    assert part(response, topic, 1).error_code == ErrorCode.OFFSET_OUT_OF_RANGE


@case(
    FetchRequest,
    versions="4+",
    feature=FEATURE,
    why="KafkaApis.handleFetchRequest: no partition is left to read",
)
def test_nothing_but_unknown_topics(kafka: Kafka) -> None:
    """A fetch for only unknown topics returns immediately."""
    topic = unknown_topic(kafka)
    response = kafka.request(fetch_of((topic, fetch_partition(0)), max_wait_ms=LONG_MS), timeout_s=SOON_S)
    assert part(response, topic).error_code in (
        ErrorCode.UNKNOWN_TOPIC_ID,
        ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
    )


@case(
    FetchRequest,
    versions="latest",
    feature=FEATURE,
    why="KafkaApis.handleFetchRequest adds unknown partitions to the response after the read",
)
def test_unknown_topic_does_not_end_the_wait(kafka: Kafka, version: int) -> None:
    """An unknown topic does not end the wait for the other partitions in the request."""
    topic, missing = kafka.topic(), unknown_topic(kafka)
    request = fetch_of((topic, fetch_partition(0)), (missing, fetch_partition(0)), max_wait_ms=300)
    response, seconds = took(lambda: kafka.request(request))
    assert part(response, missing).error_code != 0
    assert seconds >= 0.28


@case(
    FetchRequest,
    versions="latest",
    feature=FEATURE,
    why="SocketServer processes one request per connection at a time",
    also=ALSO,
)
def test_requests_after_a_waiting_fetch(kafka: Kafka, version: int) -> None:
    """A request that follows a waiting fetch on the same connection is processed only after the fetch completes."""
    topic = kafka.topic()
    connection = kafka.connection(about=produce_request(topic, None))
    connection.send(fetch_of((topic, fetch_partition(0)), max_wait_ms=300), version)
    connection.send(produce_request(topic, batch(b"a")))
    first = connection.receive()
    second = connection.receive()
    assert len(part(first, topic).records) == 0
    assert part(second, topic).base_offset == 0


@case(FetchRequest, versions="latest", feature=FEATURE, why=WHY, also=ALSO)
def test_many_wait_for_one(kafka: Kafka, version: int) -> None:
    """One append completes all fetches that are waiting on the partition."""
    topic = kafka.topic()
    connections = [
        waiting(kafka, version, fetch_of((topic, fetch_partition(0)), max_wait_ms=LONG_MS)) for _ in range(3)
    ]
    kafka.produce(topic, b"a")
    for connection in connections:
        assert len(records_in(part(connection.receive(timeout_s=SOON_S), topic).records)) == 1


@case(FetchRequest, versions="latest", feature=FEATURE, why=WHY, also=(*ALSO, DeleteTopicsRequest))
def test_a_topic_deleted_under_a_waiting_fetch(kafka: Kafka, version: int) -> None:
    """Deleting a topic completes a waiting fetch early with an error for the partition."""
    topic = kafka.topic()
    connection = waiting(kafka, version, fetch_of((topic, fetch_partition(0)), max_wait_ms=LONG_MS))
    state = DeleteTopicState(name=topic.name)
    deletion = DeleteTopicsRequest(topics=[state], topic_names=[topic.name], timeout_ms=10_000)
    kafka.request(deletion)
    row = part(connection.receive(timeout_s=SOON_S), topic)
    assert row.error_code in (
        ErrorCode.UNKNOWN_TOPIC_ID,
        ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
        ErrorCode.NOT_LEADER_OR_FOLLOWER,
    )


@case(FetchRequest, versions="latest", feature=FEATURE, why=WHY, also=ALSO)
def test_a_waiter_that_left(kafka: Kafka, version: int) -> None:
    """A client that disconnects during a waiting fetch does not affect other fetches on the partition."""
    topic = kafka.topic()
    gone = waiting(kafka, version, fetch_of((topic, fetch_partition(0)), max_wait_ms=LONG_MS))
    stays = waiting(kafka, version, fetch_of((topic, fetch_partition(0)), max_wait_ms=LONG_MS))
    gone.reset()
    kafka.produce(topic, b"a")
    assert len(records_in(part(stays.receive(timeout_s=SOON_S), topic).records)) == 1


@case(FetchRequest, versions="latest", feature=FEATURE, why=WHY, also=ALSO)
def test_bytes_above_a_partition_limit_do_not_count(kafka: Kafka, version: int) -> None:
    """Bytes above partition_max_bytes do not count for min_bytes, so the fetch waits for another partition."""
    topic = kafka.topic(2)
    data = batch(b"x" * 100)
    limited = fetch_partition(0)
    limited.partition_max_bytes = len(data)
    request = fetch_of(
        (topic, limited), (topic, fetch_partition(1)), max_wait_ms=LONG_MS, min_bytes=2 * len(data)
    )
    connection = waiting(kafka, version, request)
    for partition in 0, 0, 0, 1:
        assert kafka.produce(topic, records=data, partition=partition).error_code == 0
    response = connection.receive(timeout_s=SOON_S)
    assert [len(records_in(part(response, topic, index).records)) for index in (0, 1)] == [1, 1]
