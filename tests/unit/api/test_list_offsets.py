"""ListOffsets: special timestamps, lookups by time, and the differences between versions."""

from __future__ import annotations

import os
from collections.abc import Coroutine
from typing import Any

import pytest
import trio

from pykbroker.log.batches.validate import AppendOrigin
from pykbroker.server.partitions.record_deletion import delete_records
from tests.support.handlers.handler_client import versions_of
from tests.support.handlers.storage_broker import StorageBroker, batch, topic
from wire.errors import ErrorCode
from wire.messages.list_offsets import ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic
from wire.records.batch import Codec
from wire.records.record import Record, build_batch

LATEST, EARLIEST, MAX_TIMESTAMP, EARLIEST_LOCAL, LATEST_TIERED, PENDING_UPLOAD = -1, -2, -3, -4, -5, -6


def append(broker: StorageBroker, *timestamps: int, codec: Codec = Codec.NONE) -> None:
    records = [Record(0, timestamp, None, b"v" * 50, ()) for timestamp in timestamps]
    broker.partition().append_as_leader(build_batch(records, codec=codec), AppendOrigin.CLIENT, 1)


def list_offsets(
    broker: StorageBroker, *requested: Any, version: int = 11, name: str = "t", isolation_level: int = 0
) -> list[Any]:
    topics = [ListOffsetsTopic(name=name, partitions=list(requested))]
    request = ListOffsetsRequest(replica_id=-1, isolation_level=isolation_level, topics=topics)
    response = broker.client.send(version, request)
    if isinstance(response, Coroutine):  # a lookup by time has to read the log

        async def wait() -> Any:
            return await response

        response = trio.run(wait)
    return list(response.topics[0].partitions)


def look_up(broker: StorageBroker, timestamp: int, version: int = 11, **options: Any) -> tuple[int, int, int]:
    """Look up a timestamp in partition 0, and return the offset, timestamp and leader epoch."""
    requested = ListOffsetsPartition(partition_index=0, timestamp=timestamp)
    (row,) = list_offsets(broker, requested, version=version, **options)
    assert row.error_code == 0, ErrorCode(row.error_code).name
    return row.offset, row.timestamp, row.leader_epoch


def error_code(broker: StorageBroker, requested: Any, version: int = 11, name: str = "t") -> int:
    (row,) = list_offsets(broker, requested, version=version, name=name)
    assert (row.offset, row.timestamp) == (-1, -1)
    return int(row.error_code)


@pytest.mark.parametrize("version", versions_of("ListOffsets", since=1))
def test_earliest_and_latest_in_every_version(broker: StorageBroker, version: int) -> None:
    broker.set_topics(topic("t", leader_epoch=3))
    append(broker, 1, 2, 3)
    append(broker, 4)
    delete_records(broker.partition(), 1)
    epoch = 3 if version >= 4 else -1
    assert look_up(broker, LATEST, version) == (4, -1, epoch)
    assert look_up(broker, EARLIEST, version) == (1, -1, epoch)


def test_empty_log_has_offset_zero_and_no_timestamps(broker: StorageBroker) -> None:
    broker.set_topics(topic("t", leader_epoch=3))
    assert look_up(broker, LATEST) == (0, -1, 3)
    assert look_up(broker, EARLIEST) == (0, -1, 3)
    assert look_up(broker, MAX_TIMESTAMP) == (-1, -1, -1)
    assert look_up(broker, 0) == (-1, -1, -1)


@pytest.mark.parametrize("codec", list(Codec))
def test_timestamp_lookup_finds_the_exact_record_with_any_codec(broker: StorageBroker, codec: Codec) -> None:
    broker.set_topics(topic("t"))
    append(broker, 100, 200, 300, codec=codec)
    append(broker, 400, 500, codec=codec)
    found = {
        requested: look_up(broker, requested)[:2] for requested in (0, 100, 101, 250, 300, 301, 450, 500, 501)
    }
    assert found == {
        0: (0, 100),
        100: (0, 100),
        101: (1, 200),
        250: (2, 300),
        300: (2, 300),
        301: (3, 400),
        450: (4, 500),
        500: (4, 500),
        501: (-1, -1),
    }


def test_timestamp_lookup_skips_records_below_the_log_start(broker: StorageBroker) -> None:
    broker.set_topics(topic("t"))
    append(broker, 100, 200, 300)
    delete_records(broker.partition(), 2)
    assert look_up(broker, 50)[:2] == (2, 300)


def test_max_timestamp_returns_the_first_record_that_has_it(broker: StorageBroker) -> None:
    """KIP-734."""
    broker.set_topics(topic("t"))
    append(broker, 100, 900, 300)
    append(broker, 400, 900)
    assert look_up(broker, MAX_TIMESTAMP, 7)[:2] == (1, 900)


def test_tiered_storage_timestamps_report_a_purely_local_log(broker: StorageBroker) -> None:
    broker.set_topics(topic("t"))
    append(broker, 1)
    assert look_up(broker, EARLIEST_LOCAL, 8)[0] == 0
    assert look_up(broker, LATEST_TIERED, 9) == (-1, -1, -1)
    assert look_up(broker, PENDING_UPLOAD, 11) == (-1, -1, -1)


@pytest.mark.parametrize(
    ("timestamp", "first_version"),
    [(MAX_TIMESTAMP, 7), (EARLIEST_LOCAL, 8), (LATEST_TIERED, 9), (PENDING_UPLOAD, 11)],
)
def test_special_timestamp_is_rejected_before_its_version(
    broker: StorageBroker, timestamp: int, first_version: int
) -> None:
    broker.set_topics(topic("t"))
    requested = ListOffsetsPartition(partition_index=0, timestamp=timestamp)
    assert error_code(broker, requested, version=first_version - 1) == ErrorCode.UNSUPPORTED_VERSION
    (row,) = list_offsets(broker, requested, version=first_version)
    assert row.error_code == 0


def test_unknown_special_timestamp_is_rejected(broker: StorageBroker) -> None:
    broker.set_topics(topic("t"))
    requested = ListOffsetsPartition(partition_index=0, timestamp=-7)
    assert error_code(broker, requested) == ErrorCode.UNSUPPORTED_VERSION


def test_lookups_ignore_records_above_the_high_watermark(broker: StorageBroker) -> None:
    broker.set_topics(topic("t"))
    append(broker, 100)
    broker.set_topics(topic("t", replicas=(0, 1), leader_epoch=1))
    append(broker, 200)
    for isolation in (0, 1):
        assert look_up(broker, LATEST, isolation_level=isolation)[0] == 1
        assert look_up(broker, 100, isolation_level=isolation)[:2] == (0, 100)
        assert look_up(broker, 150, isolation_level=isolation)[:2] == (-1, -1)
        assert look_up(broker, MAX_TIMESTAMP, isolation_level=isolation)[:2] == (-1, -1)


def test_duplicate_partition_is_rejected(broker: StorageBroker) -> None:
    broker.set_topics(topic("t", 2))
    requested = [ListOffsetsPartition(partition_index=index, timestamp=LATEST) for index in (0, 1, 0)]
    codes = [row.error_code for row in list_offsets(broker, *requested)]
    assert codes == [ErrorCode.INVALID_REQUEST, 0, ErrorCode.INVALID_REQUEST]


def test_unknown_partition_wrong_leader_or_wrong_epoch_returns_an_error(broker: StorageBroker) -> None:
    broker.set_topics(topic("t", leader_epoch=5), topic("far", leader=1, replicas=(1,)))
    latest = {"partition_index": 0, "timestamp": LATEST}
    request = ListOffsetsPartition(**latest)
    assert error_code(broker, request, name="nope") == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    assert error_code(broker, request, name="far") == ErrorCode.NOT_LEADER_OR_FOLLOWER
    fenced, unknown = (ListOffsetsPartition(current_leader_epoch=epoch, **latest) for epoch in (4, 6))
    assert error_code(broker, fenced) == ErrorCode.FENCED_LEADER_EPOCH
    assert error_code(broker, unknown) == ErrorCode.UNKNOWN_LEADER_EPOCH


def test_timestamp_lookup_works_across_segments(broker: StorageBroker) -> None:
    broker.set_topics(topic("t", config={"segment.bytes": "1024"}))
    for number in range(40):
        broker.partition().append_as_leader(
            batch(b"x" * 300, timestamp=1000 + number), AppendOrigin.CLIENT, 1
        )
    assert len(broker.partition().log.segments) > 10
    assert [look_up(broker, 1000 + number)[:2] for number in (0, 17, 39)] == [
        (0, 1000),
        (17, 1017),
        (39, 1039),
    ]


# v0 returns the base offsets of segments.

SECOND = 1000


def v0_offsets(broker: StorageBroker, timestamp: int, max_offsets: int = 100) -> list[int]:
    """Send ListOffsets v0, and return its offsets. Kafka 3.9.2 computes them in UnifiedLog.legacyFetchOffsetsBefore."""
    requested = ListOffsetsPartition(partition_index=0, timestamp=timestamp, max_num_offsets=max_offsets)
    (row,) = list_offsets(broker, requested, version=0)
    assert row.error_code == 0, ErrorCode(row.error_code).name
    return list(row.old_style_offsets)


@pytest.fixture
def segmented(broker: StorageBroker) -> StorageBroker:
    """Segments that start at 0, 2, 4, 6 and 8 and were modified at second 1, 2 and so on.

    The log ends at 9, and the time is second 100.
    """
    broker.set_topics(topic("t", config={"segment.bytes": "1024"}))
    for _ in range(9):
        broker.partition().append_as_leader(batch(b"x" * 400), AppendOrigin.CLIENT, 1)
    for number, segment in enumerate(broker.partition().log.segments, 1):
        os.utime(segment.handle.path, (number, number))
    broker.clock.time_ms = 100 * SECOND
    return broker


def test_v0_latest_and_earliest_return_segment_offsets(segmented: StorageBroker) -> None:
    assert v0_offsets(segmented, LATEST) == [9, 8, 6, 4, 2, 0]
    assert v0_offsets(segmented, LATEST, 1) == [9]
    assert v0_offsets(segmented, LATEST, 2**31 - 1) == [9, 8, 6, 4, 2, 0]
    assert v0_offsets(segmented, LATEST, 0) == []
    assert v0_offsets(segmented, EARLIEST) == v0_offsets(segmented, EARLIEST, 1) == [0]


def test_v0_timestamps_compare_with_file_modification_times(segmented: StorageBroker) -> None:
    assert v0_offsets(segmented, 0) == v0_offsets(segmented, SECOND - 1) == []
    assert v0_offsets(segmented, SECOND) == [0]
    assert v0_offsets(segmented, 3 * SECOND + 1) == [4, 2, 0]
    assert v0_offsets(segmented, 3 * SECOND + 1, 2) == [4, 2]
    assert v0_offsets(segmented, 99 * SECOND) == [8, 6, 4, 2, 0]
    assert v0_offsets(segmented, 100 * SECOND) == [9, 8, 6, 4, 2, 0]


def test_v0_log_start_offset_replaces_lower_segment_offsets(segmented: StorageBroker) -> None:
    delete_records(segmented.partition(), 5)
    assert v0_offsets(segmented, LATEST) == [9, 8, 6, 5]
    assert v0_offsets(segmented, EARLIEST) == [5]


def test_v0_empty_log_returns_offset_zero(broker: StorageBroker) -> None:
    broker.set_topics(topic("t"))
    assert v0_offsets(broker, LATEST) == v0_offsets(broker, EARLIEST) == [0]


def test_v0_offsets_are_capped_at_the_high_watermark(segmented: StorageBroker) -> None:
    segmented.set_topics(topic("t", replicas=(0, 1), leader_epoch=1, config={"segment.bytes": "1024"}))
    segmented.partition().append_as_leader(batch(b"x" * 800, timestamp=1), AppendOrigin.CLIENT, 1)
    assert [segment.base_offset for segment in segmented.partition().log.segments][-1] == 9
    assert (segmented.partition().high_watermark, segmented.partition().log_end_offset) == (9, 10)
    assert v0_offsets(segmented, LATEST) == [9, 9, 8, 6, 4, 2, 0]
    assert v0_offsets(segmented, LATEST, 1) == [9]


def test_v0_invalid_requests_are_rejected(broker: StorageBroker) -> None:
    broker.set_topics(topic("t"))
    latest = ListOffsetsPartition(partition_index=0, timestamp=LATEST)
    newer = ListOffsetsPartition(partition_index=0, timestamp=MAX_TIMESTAMP)
    negative = ListOffsetsPartition(partition_index=0, timestamp=LATEST, max_num_offsets=-1)
    assert error_code(broker, newer, version=0) == ErrorCode.UNSUPPORTED_VERSION
    assert error_code(broker, latest, version=0, name="nope") == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    assert error_code(broker, negative, version=0) == ErrorCode.INVALID_REQUEST
    assert error_code(broker, negative, version=0, name="nope") == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    assert [row.error_code for row in list_offsets(broker, latest, latest, version=0)] == [0, 0], (
        "v0 allows duplicate partitions"
    )
