"""DeleteRecords (KIP-107)."""

from __future__ import annotations

from pathlib import Path

import pytest
import trio

from pykbroker.errors import ApiError
from pykbroker.log.batches.validate import AppendOrigin
from pykbroker.server.partitions.record_deletion import delete_records, wait_low_watermark
from tests.support.handlers.handler_client import response_of
from tests.support.handlers.storage_broker import StorageBroker, batch, keyed_batch, topic, values
from wire.errors import ErrorCode
from wire.messages.delete_records import DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic


def append(broker: StorageBroker, count: int, name: str = "t") -> None:
    for number in range(count):
        broker.partition(name).append_as_leader(batch(b"%d" % number), AppendOrigin.CLIENT, 1)


async def delete(
    broker: StorageBroker, offset: int, name: str = "t", index: int = 0, version: int = 2
) -> tuple[int, int]:
    """Send DeleteRecords for one partition, and return the error code and the low watermark."""
    requested = DeleteRecordsPartition(partition_index=index, offset=offset)
    request = DeleteRecordsRequest(
        topics=[DeleteRecordsTopic(name=name, partitions=[requested])], timeout_ms=1000
    )
    (topic_response,) = (await response_of(broker.client.send(version, request))).topics
    (row,) = topic_response.partitions
    assert (topic_response.name, row.partition_index) == (name, index)
    return row.error_code, row.low_watermark


@pytest.mark.parametrize("version", [0, 1, 2])
async def test_log_start_offset_advances_in_every_version(broker: StorageBroker, version: int) -> None:
    broker.set_topics(topic("t"))
    append(broker, 5)
    assert await delete(broker, 2, version=version) == (0, 2)
    assert values(broker.partition().read(2, 10_000).records) == [b"2", b"3", b"4"]
    with pytest.raises(ApiError) as raised:
        broker.partition().read(1, 10_000)
    assert raised.value.code == ErrorCode.OFFSET_OUT_OF_RANGE


async def test_offset_minus_one_deletes_up_to_the_high_watermark(broker: StorageBroker) -> None:
    broker.set_topics(topic("t"))
    append(broker, 5)
    assert await delete(broker, -1) == (0, 5)
    append(broker, 1)
    assert broker.partition().log_end_offset == 6


async def test_offset_below_the_log_start_changes_nothing(broker: StorageBroker) -> None:
    broker.set_topics(topic("t"))
    append(broker, 5)
    await delete(broker, 3)
    assert await delete(broker, 1) == (0, 3)


@pytest.mark.parametrize("offset", [6, -2])
async def test_offset_out_of_range_is_rejected(broker: StorageBroker, offset: int) -> None:
    broker.set_topics(topic("t"))
    append(broker, 5)
    assert await delete(broker, offset) == (ErrorCode.OFFSET_OUT_OF_RANGE, -1)


async def test_offset_above_the_high_watermark_is_rejected(broker: StorageBroker) -> None:
    broker.set_topics(topic("t", replicas=(0, 1)))
    append(broker, 2)
    assert await delete(broker, 1) == (ErrorCode.OFFSET_OUT_OF_RANGE, -1)


async def test_compact_only_topic_returns_policy_violation(broker: StorageBroker) -> None:
    broker.set_topics(
        topic("t", config={"cleanup.policy": "compact"}),
        topic("both", config={"cleanup.policy": "compact,delete"}),
        topic("neither", config={"cleanup.policy": ""}),
    )
    for name in ("t", "both", "neither"):
        broker.partition(name).append_as_leader(keyed_batch(b"k"), AppendOrigin.CLIENT, 1)
    assert await delete(broker, 1) == (ErrorCode.POLICY_VIOLATION, -1)
    assert await delete(broker, 1, "both") == (0, 1)
    assert await delete(broker, 1, "neither") == (0, 1)


async def test_internal_topic_is_rejected(broker: StorageBroker) -> None:
    broker.set_topics(topic("__consumer_offsets"))
    assert await delete(broker, -1, "__consumer_offsets") == (ErrorCode.INVALID_TOPIC_EXCEPTION, -1)


async def test_unknown_or_remote_partition_returns_an_error(broker: StorageBroker) -> None:
    broker.set_topics(topic("t"), topic("far", leader=1, replicas=(1,)))
    assert await delete(broker, 0, "nope") == (ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, -1)
    assert await delete(broker, 0, index=3) == (ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, -1)
    assert await delete(broker, 0, "far") == (ErrorCode.NOT_LEADER_OR_FOLLOWER, -1)


async def test_segments_below_the_log_start_are_deleted(broker: StorageBroker, tmp_path: Path) -> None:
    broker.set_topics(topic("t", config={"segment.bytes": "1024"}))
    for _ in range(10):
        broker.partition().append_as_leader(batch(b"x" * 500), AppendOrigin.CLIENT, 1)
    before = len(list((tmp_path / "log0" / "t-0").glob("*.log")))
    await delete(broker, -1)
    assert before > 3
    assert len(list((tmp_path / "log0" / "t-0").glob("*.log"))) == 1


async def test_concurrent_deletions_share_their_fsyncs_and_survive_a_crash(broker: StorageBroker) -> None:
    broker.set_topics(topic("t", 50))
    for index in range(50):
        broker.partition("t", index).append_as_leader(batch(b"1", b"2"), AppendOrigin.CLIENT, 1)
    broker.files.fsyncs = 0
    async with trio.open_nursery() as nursery:
        for index in range(50):
            nursery.start_soon(delete, broker, 1, "t", index)
    assert broker.files.fsyncs <= 2
    broker.restart(crash=True)
    assert {each.log_start_offset for each in broker.replicas} == {1}


async def test_deletion_that_cannot_be_stored_is_not_acknowledged(broker: StorageBroker) -> None:
    broker.set_topics(topic("t"))
    append(broker, 5)
    broker.files.fsync_fails = True
    assert await delete(broker, 2) == (ErrorCode.KAFKA_STORAGE_ERROR, -1)
    broker.files.fsync_fails = False
    assert await delete(broker, 2) == (0, 2)


async def test_low_watermark_covers_only_durable_deletions(broker: StorageBroker) -> None:
    broker.set_topics(topic("t"))
    append(broker, 5)
    await delete(broker, 2)
    delete_records(broker.partition(), 4)  # Another request, whose fsync has not finished.
    assert await wait_low_watermark(broker.partition(), 2, list) == 2
