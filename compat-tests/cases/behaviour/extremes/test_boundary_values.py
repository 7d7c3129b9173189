"""Limits, timeouts and settings at the ends of their ranges, which clients use to mean "unlimited"."""

from __future__ import annotations

from functools import partial

import pytest

from pykbroker_conformance.frame import (
    EARLIEST,
    Codec,
    Kafka,
    Record,
    batch,
    case,
    eventually,
    fetch_request,
    now_ms,
    records_in,
)
from pykbroker_conformance.frame.admin import TOPIC, describe
from pykbroker_conformance.frame.groups import stable
from pykbroker_conformance.frame.logs import CLEANER, RETENTION, CompactedLog
from pykbroker_conformance.frame.partitions import (
    fetch_of,
    fetch_partition,
    part,
    parts,
    produce_to,
    topic_with,
)
from pykbroker_conformance.frame.share_groups import SHARE_GROUPS, acquired, partition_of, sharing
from wire.messages.create_topics import CreateTopicsRequest
from wire.messages.describe_configs import DescribeConfigsRequest
from wire.messages.fetch import FetchRequest
from wire.messages.heartbeat import HeartbeatRequest
from wire.messages.join_group import JoinGroupRequest
from wire.messages.list_offsets import ListOffsetsRequest
from wire.messages.produce import ProduceRequest
from wire.messages.share_fetch import ShareFetchRequest
from wire.messages.share_group_heartbeat import ShareGroupHeartbeatRequest
from wire.messages.sync_group import SyncGroupRequest

INT_MAX, LONG_MAX = 2**31 - 1, 2**63 - 1
NEVER_MS = 60_000  # A max_wait_ms that outlasts the timeout of the response.
VALUE = bytes(1000)
LIMIT = 7 * len(batch(VALUE)) // 2  # It ends inside the fourth batch.

boundary_case = partial(
    case, feature="boundary values", versions="latest", also=(ProduceRequest, FetchRequest)
)


@pytest.mark.parametrize("limit", ["partition_max_bytes", "max_bytes"])
@boundary_case(FetchRequest, versions="3+", why="DelayedFetch.tryComplete")
def test_min_bytes_above_the_complete_batches(kafka: Kafka, limit: str) -> None:
    """A Fetch of a backlog returns at once, even if the complete batches within its size limit fall short of min_bytes."""
    topic = kafka.topic()
    for _ in range(5):
        kafka.produce(topic, VALUE)
    request = fetch_request(topic, min_bytes=LIMIT, max_wait_ms=NEVER_MS, **{limit: LIMIT})
    assert [each.offset for each in records_in(part(kafka.request(request, timeout_s=5), topic).records)][
        :3
    ] == [0, 1, 2]


@boundary_case(FetchRequest, why="DelayedFetch.tryComplete")
def test_batch_that_does_not_fit_ends_the_wait(kafka: Kafka) -> None:
    """A waiting Fetch returns when its partitions have min_bytes, even if the last batch does not fit into the response."""
    topic = kafka.topic(2)
    rows = [(topic, fetch_partition(index, partition_max_bytes=LIMIT)) for index in range(2)]
    connection = kafka.connection(
        about=(request := fetch_of(*rows, min_bytes=2 * LIMIT, max_wait_ms=NEVER_MS))
    )
    connection.send(request)
    for _ in range(4):
        kafka.request(produce_to((topic, 0, batch(VALUE)), (topic, 1, batch(VALUE))))
    assert [len(records_in(row.records)) for _, _, row in parts(connection.receive(timeout_s=5))] == [3, 3]


@boundary_case(
    ShareFetchRequest,
    why="DelayedShareFetch.isMinBytesSatisfied",
    also=(ShareGroupHeartbeatRequest,),
    needs=SHARE_GROUPS,
)
def test_share_fetch_with_min_bytes_above_the_complete_batches(kafka: Kafka) -> None:
    """A ShareFetch of a backlog returns at once, even if the complete batches within max_bytes fall short of min_bytes."""
    topic = topic_with(kafka, b"first")
    member = sharing(kafka, topic)
    member.take(topic)
    for _ in range(5):
        kafka.produce(topic, VALUE)
    row = partition_of(member.fetch(topic, min_bytes=LIMIT, max_bytes=LIMIT, max_wait_ms=NEVER_MS))
    assert acquired(row) == [(1, 3, 1)]


@boundary_case(FetchRequest, versions="4+", why="FetchRequest.DEFAULT_RESPONSE_MAX_BYTES")
def test_fetch_without_limits(kafka: Kafka) -> None:
    """With the largest max_bytes, partition_max_bytes and max_wait_ms, a Fetch waits and then returns each partition."""
    topic = kafka.topic(2)
    rows = [(topic, fetch_partition(index, partition_max_bytes=INT_MAX)) for index in range(2)]
    request = fetch_of(*rows, min_bytes=2 * len(batch(VALUE)), max_bytes=INT_MAX, max_wait_ms=INT_MAX)
    connection = kafka.connection(about=request)
    connection.send(request)
    for index in range(2):
        assert connection.silent(0.01)
        kafka.produce(topic, VALUE, partition=index)
    assert [len(records_in(row.records)) for _, _, row in parts(connection.receive())] == [1, 1]


@pytest.mark.parametrize("timeout_ms", [0, INT_MAX])
@boundary_case(ProduceRequest, why="ReplicaManager.appendRecords")
def test_produce_timeout(kafka: Kafka, timeout_ms: int) -> None:
    """With acks=1, a Produce succeeds with any timeout, which applies only to replication."""
    topic = kafka.topic()
    assert (
        part(
            kafka.request(produce_to((topic, 0, batch(b"x")), acks=1, timeout_ms=timeout_ms)), topic
        ).error_code
        == 0
    )
    eventually(lambda: kafka.offset(topic) == 1)


@boundary_case(
    JoinGroupRequest, why="KIP-62: max.poll.interval.ms", also=(SyncGroupRequest, HeartbeatRequest)
)
def test_longest_rebalance_timeout(kafka: Kafka) -> None:
    """Members with the largest rebalance timeout, which Kafka Streams has used, can form a group."""
    assert [member.heartbeat() for member in stable(kafka, 2, rebalance_timeout_ms=INT_MAX)] == [0, 0]


@pytest.mark.parametrize("codec", [Codec.NONE, Codec.GZIP], ids=["producer", "recompressed"])
@boundary_case(ListOffsetsRequest, why="DefaultRecord: the timestamp delta is a varlong")
def test_distant_timestamps_in_one_batch(kafka: Kafka, codec: Codec) -> None:
    """A batch keeps timestamps that are decades apart in either direction, and a search after all of them finds nothing."""
    topic = kafka.topic(
        retention_ms=-1, message_timestamp_after_max_ms=LONG_MAX, compression_type="uncompressed"
    )
    times = [now_ms(), 1, now_ms() + 100 * 365 * 86_400_000]
    assert kafka.produce(topic, *(Record(0, each, None, b"x") for each in times), codec=codec).error_code == 0
    assert [each.timestamp for each in kafka.records(topic)] == times
    assert [kafka.offset(topic, each) for each in (1, times[0] + 1, LONG_MAX)] == [0, 2, -1]


UNLIMITED = {
    "retention_ms": LONG_MAX,
    "retention_bytes": LONG_MAX,
    "segment_bytes": INT_MAX,
    "max_message_bytes": INT_MAX,
    "delete_retention_ms": 2**62,
    "max_compaction_lag_ms": LONG_MAX,
    "flush_messages": LONG_MAX,
    "message_timestamp_before_max_ms": LONG_MAX,
    "message_timestamp_after_max_ms": LONG_MAX,
}


@boundary_case(
    CreateTopicsRequest,
    why="LogConfig",
    also=(DescribeConfigsRequest,),
    needs=(*CLEANER, *RETENTION),
)
def test_largest_topic_settings(kafka: Kafka) -> None:
    """A topic with the largest retention times and sizes reports them exactly, and loses neither records nor tombstones."""
    log = CompactedLog(kafka, cleanup_policy="compact,delete", **UNLIMITED)
    found = {
        each.name.replace(".", "_"): each.value for each in describe(kafka, TOPIC, log.topic.name).configs
    }
    assert {name: found.get(name) for name in UNLIMITED} == {
        name: str(value) for name, value in UNLIMITED.items()
    }
    log.append(log.record(b"kept", b"value"), log.record(b"deleted", None))
    log.compact()
    log.compact()
    witness = topic_with(kafka, Record(0, now_ms() - 60_000, None, b"expired"), retention_ms=1)
    eventually(lambda: kafka.offset(witness, EARLIEST) == 1)
    assert log.contents() == [(b"kept", b"value"), (b"deleted", None)]
