"""Reads skip the empty batches that compaction leaves, so that consumers that only see records can advance."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from pykbroker.server.net.response_queue import SEND_ABOVE
from pykbroker.server.partitions.partition_reads import READ_ALL, READ_COMMITTED, READ_UNCOMMITTED
from tests.support.handlers.fetch_requests import fetch, fetch_topic, only_partition
from tests.support.handlers.storage_broker import NOW_MS, StorageBroker, batch, topic, values
from wire.messages.fetch import ReplicaState
from wire.records.batch import HEADER_SIZE, iterate_batches, read_header
from wire.records.retain import empty_batch


@pytest.fixture
def broker(tmp_path: Path) -> Any:
    broker = StorageBroker(tmp_path)
    broker.set_topics(topic("t", config={"segment.bytes": "1000000"}))
    yield broker
    broker.log_dirs.abandon()


def empty_batches(offset: int, count: int = 1) -> bytes:
    """Return `count` consecutive empty batches that each span one offset."""
    header = read_header(batch(b"gone", leader_epoch=0))
    return b"".join(empty_batch(header._replace(base_offset=offset + more)) for more in range(count))


def fill(broker: StorageBroker, *segments: bytes) -> Any:
    """Append each argument in its own segment, commit everything, and return the partition."""
    partition = broker.partition()
    for number, records in enumerate(segments):
        if number:
            partition.log.roll_segment(partition.log.log_end_offset, NOW_MS)
        partition.log.append_as_follower(records, NOW_MS)
    partition.high_watermark = partition.log_end_offset
    return partition


@pytest.mark.parametrize("isolation", [READ_UNCOMMITTED, READ_COMMITTED])
def test_empty_batches_at_the_end_of_a_segment_are_skipped(broker: StorageBroker, isolation: int) -> None:
    partition = fill(
        broker,
        batch(b"a", base_offset=0, leader_epoch=0) + empty_batches(1),
        empty_batches(2, 3),
        batch(b"b", base_offset=5, leader_epoch=0),
    )
    assert values(partition.read(0, 1 << 20, isolation).records) == [b"a"]
    for offset in range(1, 6):
        assert values(partition.read(offset, 1 << 20, isolation).records) == [b"b"]
        assert values(partition.read(offset, HEADER_SIZE, isolation).records) == [b"b"]


def test_last_empty_batch_of_the_log_is_returned(broker: StorageBroker) -> None:
    """Otherwise a consumer would never reach the end offset."""
    partition = fill(broker, batch(b"a", base_offset=0, leader_epoch=0) + empty_batches(1), empty_batches(2))
    found = [header.last_offset for _, header in iterate_batches(partition.read(1, 1 << 20).records)]
    assert found == [2]


def test_followers_receive_all_empty_batches(broker: StorageBroker) -> None:
    partition = fill(broker, empty_batches(0, 2), batch(b"b", base_offset=2, leader_epoch=0))
    assert partition.read(0, 1 << 20, READ_ALL).records == empty_batches(0, 2)


@pytest.mark.parametrize(
    "fields",
    [{"version": 12, "replica_id": -2}, {"version": 17, "replica_state": ReplicaState(replica_id=-2)}],
)
def test_debugging_replica_id_receives_all_empty_batches(broker: StorageBroker, fields: Any) -> None:
    fill(broker, empty_batches(0, 2), batch(b"b", base_offset=2, leader_epoch=0))
    response = fetch(broker, fetch_topic("t"), min_bytes=1, **fields)
    assert only_partition(response).records == empty_batches(0, 2)


def test_empty_batches_above_the_in_memory_limit_are_skipped(broker: StorageBroker) -> None:
    count = SEND_ABOVE // HEADER_SIZE + 2
    partition = fill(broker, empty_batches(0, count), batch(b"b", base_offset=count, leader_epoch=0))
    assert values(partition.read(0, 1 << 20, max_in_memory=SEND_ABOVE).records) == [b"b"]
    again = partition.read(0, HEADER_SIZE * (count - 1), max_in_memory=SEND_ABOVE).records
    assert values(bytes(again)) == [b"b"]


def test_batch_sized_like_several_empty_batches_is_not_skipped(broker: StorageBroker) -> None:
    plain = len(batch(b"", base_offset=0))
    value = b"x" * (2 * HEADER_SIZE - plain)
    large = b"y" * (SEND_ABOVE // HEADER_SIZE * HEADER_SIZE + 4 * HEADER_SIZE - plain - 4)
    for records in (batch(value, leader_epoch=0), batch(large, leader_epoch=0)):
        assert len(records) % HEADER_SIZE == 0
    partition = fill(broker, batch(value, leader_epoch=0), batch(large, base_offset=1, leader_epoch=0))
    assert values(bytes(partition.read(0, 1 << 20, max_in_memory=SEND_ABOVE).records)) == [value]
    assert values(bytes(partition.read(1, 1 << 20, max_in_memory=SEND_ABOVE).records)) == [large]
