"""Produce: appends, acks and validation errors."""

from __future__ import annotations

import errno
from typing import Any
from unittest.mock import Mock

import pytest
import trio
import trio.testing

from pykbroker.server.net.connection import Disconnect
from tests.support.handlers.produce_requests import idempotent_batch, only_partition, partitions_of, produce
from tests.support.handlers.storage_broker import (
    NOW_MS,
    StorageBroker,
    batch,
    keyed_batch,
    topic,
    values,
)
from wire.errors import ErrorCode
from wire.records.batch import CONTROL_BIT, TRANSACTIONAL_BIT, Codec

VERSIONS = range(3, 14)


@pytest.mark.parametrize("version", VERSIONS)
def test_batch_is_appended_in_every_version(broker: StorageBroker, version: int) -> None:
    broker.set_topics(topic("t"))
    produce(broker, ("t", 0, batch(b"a", b"b")), version=version)
    result = only_partition(produce(broker, ("t", 0, batch(b"c")), version=version))
    assert (result.error_code, result.base_offset, result.log_append_time_ms) == (0, 2, -1)
    assert result.log_start_offset == (0 if version >= 5 else -1)
    assert values(broker.partition().read(0, 10_000).records) == [b"a", b"b", b"c"]


def test_partitions_fail_independently(broker: StorageBroker) -> None:
    broker.set_topics(topic("t", 2))
    results = partitions_of(
        produce(broker, ("t", 0, batch()), ("t", 7, batch()), ("nope", 0, batch()), ("t", 1, batch(b"x")))
    )
    assert [result.error_code for result in results] == [
        0,
        ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
        ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
        0,
    ]
    assert [result.base_offset for result in results] == [0, -1, -1, 0]
    assert results[1].error_message == "there is no partition t-7"


def test_duplicate_partition_is_appended_twice_in_order(broker: StorageBroker) -> None:
    broker.set_topics(topic("t"))
    results = partitions_of(produce(broker, ("t", 0, batch(b"a")), ("t", 0, batch(b"b"))))
    assert [result.base_offset for result in results] == [0, 1]
    assert values(broker.partition().read(0, 1000).records) == [b"a", b"b"]


def test_unknown_topic_id_is_rejected(broker: StorageBroker) -> None:
    broker.set_topics(topic("t"))
    assert (
        only_partition(produce(broker, ("x", 0, batch()), version=13)).error_code
        == ErrorCode.UNKNOWN_TOPIC_ID
    )
    assert (
        only_partition(produce(broker, ("t", 3, batch()), version=13)).error_code
        == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    )


def test_log_append_time_is_returned(broker: StorageBroker) -> None:
    broker.set_topics(topic("t", config={"message.timestamp.type": "LogAppendTime"}))
    assert only_partition(produce(broker, ("t", 0, batch(timestamp=5)))).log_append_time_ms == NOW_MS


@pytest.mark.parametrize("acks", [2, -2, 100])
def test_invalid_acks_are_rejected_and_nothing_is_appended(broker: StorageBroker, acks: int) -> None:
    broker.set_topics(topic("t"))
    results = partitions_of(produce(broker, ("t", 0, batch()), ("nope", 0, batch()), acks=acks))
    assert [result.error_code for result in results] == [
        ErrorCode.INVALID_REQUIRED_ACKS,
        ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
    ]
    assert only_partition(produce(broker, ("t", 0, b""), acks=acks)).error_code == ErrorCode.INVALID_RECORD
    assert broker.partition().log_end_offset == 0


def test_acks_0_has_no_response(broker: StorageBroker) -> None:
    broker.set_topics(topic("t"))
    assert produce(broker, ("t", 0, batch()), acks=0) is None
    assert broker.partition().log_end_offset == 1


def test_failed_acks_0_request_appends_the_rest_and_disconnects(broker: StorageBroker) -> None:
    broker.set_topics(topic("t"))
    with pytest.raises(Disconnect, match="nope-0: UNKNOWN_TOPIC_OR_PARTITION"):
        produce(broker, ("nope", 0, batch()), ("t", 0, batch()), acks=0)
    assert broker.partition().log_end_offset == 1


def test_null_or_empty_records_are_rejected(broker: StorageBroker) -> None:
    broker.set_topics(topic("t"))
    for records in (None, b""):
        assert only_partition(produce(broker, ("t", 0, records))).error_code == ErrorCode.INVALID_RECORD


def damaged() -> bytes:
    raw = bytearray(batch(b"abc"))
    raw[-2] ^= 1
    return bytes(raw)


@pytest.mark.parametrize(
    ("records", "code", "start"),
    [
        (damaged(), ErrorCode.CORRUPT_MESSAGE, -1),
        (batch() + batch(), ErrorCode.INVALID_RECORD, -1),
        (batch(attributes=CONTROL_BIT, producer_id=1, producer_epoch=0), ErrorCode.INVALID_RECORD, 0),
        (batch(b"x" * 2_000_000), ErrorCode.MESSAGE_TOO_LARGE, -1),
        (batch(timestamp=NOW_MS + 2 * 60 * 60 * 1000), ErrorCode.INVALID_TIMESTAMP, 0),
    ],
    ids=["crc", "two batches", "control", "too large", "from the future"],
)
def test_invalid_batch_is_rejected_with_a_code_and_a_message(
    broker: StorageBroker, records: bytes, code: int, start: int
) -> None:
    """`start` is the expected log start offset, which only the errors of the log's own validation include."""
    broker.set_topics(topic("t"))
    result = only_partition(produce(broker, ("t", 0, records)))
    assert result.log_start_offset == start
    assert result.error_code == code
    assert result.error_message
    assert result.base_offset == -1
    assert broker.partition().log_end_offset == 0


def test_incomplete_last_batch_is_dropped(broker: StorageBroker) -> None:
    broker.set_topics(topic("t"))
    assert only_partition(produce(broker, ("t", 0, batch(b"a") + batch(b"b")[:-1]))).error_code == 0
    assert values(broker.partition().read(0, 1000).records) == [b"a"]


def test_compacted_topic_rejects_records_without_keys(broker: StorageBroker) -> None:
    broker.set_topics(topic("t", config={"cleanup.policy": "compact"}))
    rejected = only_partition(produce(broker, ("t", 0, batch())))
    assert rejected.error_code == ErrorCode.INVALID_RECORD
    assert [error.batch_index for error in rejected.record_errors] == [0]
    assert only_partition(produce(broker, ("t", 0, keyed_batch(b"k")))).error_code == 0


def test_zstd_needs_version_7(broker: StorageBroker) -> None:
    broker.set_topics(topic("t"))
    records = batch(b"x" * 100, codec=Codec.ZSTD)
    assert (
        only_partition(produce(broker, ("t", 0, records), version=6)).error_code
        == ErrorCode.UNSUPPORTED_COMPRESSION_TYPE
    )
    assert only_partition(produce(broker, ("t", 0, records), version=7)).error_code == 0


def test_a_transactional_batch_needs_a_transactional_request(broker: StorageBroker) -> None:
    broker.set_topics(topic("t"))
    records = batch(attributes=TRANSACTIONAL_BIT, producer_id=1, producer_epoch=0, base_sequence=0)
    result = only_partition(produce(broker, ("t", 0, records)))
    assert result.error_code == ErrorCode.TRANSACTIONAL_ID_AUTHORIZATION_FAILED
    assert broker.partition().log_end_offset == 0


def test_internal_topic_accepts_only_the_admin_client_id(broker: StorageBroker) -> None:
    broker.set_topics(topic("__consumer_offsets", config={"cleanup.policy": "compact"}))
    entry = ("__consumer_offsets", 0, keyed_batch(b"k"))
    assert only_partition(produce(broker, entry)).error_code == ErrorCode.INVALID_TOPIC_EXCEPTION
    assert only_partition(produce(broker, entry, client_id="__admin_client")).error_code == 0


# Leaders


@pytest.mark.parametrize("version", [9, 10, 13])
def test_current_leader_is_returned_from_version_10(broker: StorageBroker, version: int) -> None:
    broker.set_topics(topic("t", leader=1, leader_epoch=4, replicas=(1,)))
    response = produce(broker, ("t", 0, batch()), version=version)
    result = only_partition(response)
    assert result.error_code == ErrorCode.NOT_LEADER_OR_FOLLOWER
    leader = (result.current_leader.leader_id, result.current_leader.leader_epoch)
    nodes = [(node.node_id, node.host, node.port, node.rack) for node in response.node_endpoints]
    if version >= 10:
        assert (leader, nodes) == ((1, 4), [(1, "host1", 9093, "rack1")])
    else:
        assert (leader, nodes) == ((-1, -1), [])


def test_successful_response_has_no_current_leader(broker: StorageBroker) -> None:
    broker.set_topics(topic("t"))
    response = produce(broker, ("t", 0, batch()), version=10)
    assert not response.node_endpoints
    assert only_partition(response).current_leader.leader_id == -1


def test_under_min_isr_rejects_acks_all_but_not_acks_1(broker: StorageBroker) -> None:
    broker.set_topics(topic("t", replicas=(0, 1), isr=(0,), config={"min.insync.replicas": "2"}))
    assert only_partition(produce(broker, ("t", 0, batch()))).error_code == ErrorCode.NOT_ENOUGH_REPLICAS
    assert only_partition(produce(broker, ("t", 0, batch()), acks=1)).error_code == 0


# acks=all waits


async def test_acks_all_waits_for_the_high_watermark(broker: StorageBroker, autojump_clock: Any) -> None:
    broker.set_topics(topic("t", replicas=(0, 1)), topic("u"))
    waiting = produce(broker, ("t", 0, batch()), ("u", 0, batch()), timeout_ms=5000)
    responses: list[Any] = []

    async def client() -> None:
        responses.append(await waiting)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(client)
        await trio.sleep(4.9)
        assert not responses
        broker.update_partitions("t", isr=(0,), partition_epoch=1)
    assert [result.error_code for result in partitions_of(responses[0])] == [0, 0]


async def test_acks_all_timeout_fails_only_the_unreplicated_partition(
    broker: StorageBroker, autojump_clock: Any
) -> None:
    broker.set_topics(topic("t", replicas=(0, 1)), topic("u"))
    start = trio.current_time()
    results = partitions_of(await produce(broker, ("t", 0, batch()), ("u", 0, batch()), timeout_ms=5000))
    assert trio.current_time() - start == pytest.approx(5)
    assert [result.error_code for result in results] == [ErrorCode.REQUEST_TIMED_OUT, 0]


async def test_acks_all_fails_when_leadership_is_lost(broker: StorageBroker, autojump_clock: Any) -> None:
    broker.set_topics(topic("t", replicas=(0, 1)))
    waiting = produce(broker, ("t", 0, batch()), version=10, timeout_ms=5000)
    responses: list[Any] = []

    async def client() -> None:
        responses.append(await waiting)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(client)
        await trio.testing.wait_all_tasks_blocked()
        broker.update_partitions("t", leader=1, leader_epoch=1)
    assert only_partition(responses[0]).error_code == ErrorCode.NOT_LEADER_OR_FOLLOWER
    assert [node.node_id for node in responses[0].node_endpoints] == [1]


async def test_acks_all_fails_if_its_record_was_truncated_while_it_waited(
    broker: StorageBroker, autojump_clock: Any
) -> None:
    """While the request waits for another partition, leadership is lost and regained, and the offset is reused."""
    broker.set_topics(topic("slow", replicas=(0, 1)), topic("t", replicas=(0, 1)))
    results: list[Any] = []

    async def send() -> None:
        results.extend(partitions_of(await produce(broker, ("slow", 0, batch()), ("t", 0, batch(b"lost")))))

    async with trio.open_nursery() as nursery:
        nursery.start_soon(send)
        await trio.testing.wait_all_tasks_blocked()
        broker.update_partitions("t", leader=1, leader_epoch=1)
        broker.partition("t").log.truncate_to(0)
        broker.update_partitions("t", leader=0, leader_epoch=2, isr=(0,))
        produce(broker, ("t", 0, batch(b"another")))
        broker.update_partitions("slow", isr=(0,), partition_epoch=1)
    assert [each.error_code for each in results] == [0, ErrorCode.NOT_LEADER_OR_FOLLOWER]


async def test_acks_all_fails_when_the_isr_shrinks_below_the_minimum(
    broker: StorageBroker, autojump_clock: Any
) -> None:
    broker.set_topics(topic("t", replicas=(0, 1), config={"min.insync.replicas": "2"}))
    waiting = produce(broker, ("t", 0, batch()), timeout_ms=5000)
    broker.update_partitions("t", isr=(0,), partition_epoch=1)
    assert only_partition(await waiting).error_code == ErrorCode.NOT_ENOUGH_REPLICAS_AFTER_APPEND


def test_acks_1_does_not_wait(broker: StorageBroker) -> None:
    broker.set_topics(topic("t", replicas=(0, 1)))
    assert only_partition(produce(broker, ("t", 0, batch()), acks=1)).base_offset == 0


@pytest.mark.parametrize("acks", [-1, 1])
async def test_flush_messages_delays_the_response_with_any_acks(broker: StorageBroker, acks: int) -> None:
    broker.set_topics(topic("t", config={"flush.messages": "1"}))
    response = await produce(broker, ("t", 0, batch()), acks=acks)
    assert broker.partition().log.recovery_point == 1
    assert only_partition(response).error_code == 0


async def test_flush_messages_flushes_a_write_with_acks_0(broker: StorageBroker) -> None:
    broker.set_topics(topic("t", config={"flush.messages": "1"}))
    assert produce(broker, ("t", 0, batch()), acks=0) is None
    await broker.partition().wait_flushed(1)
    assert broker.partition().log.recovery_point == 1


async def test_failed_flush_is_a_storage_error(broker: StorageBroker) -> None:
    broker.set_topics(topic("t", config={"flush.messages": "1"}))
    broker.files.fsync_fails = True
    assert (
        only_partition(await produce(broker, ("t", 0, batch()))).error_code == ErrorCode.KAFKA_STORAGE_ERROR
    )
    assert only_partition(produce(broker, ("t", 0, batch()))).error_code == ErrorCode.KAFKA_STORAGE_ERROR


async def test_flush_without_a_free_descriptor_times_out_and_the_retry_succeeds(
    broker: StorageBroker, monkeypatch: pytest.MonkeyPatch
) -> None:
    broker.set_topics(topic("t", config={"flush.messages": "1"}))
    monkeypatch.setattr(
        broker.files, "sync_directory", Mock(side_effect=[OSError(errno.EMFILE, "too many"), None])
    )
    results = [only_partition(await produce(broker, ("t", 0, idempotent_batch(0)))) for _ in range(2)]
    assert [each.error_code for each in results] == [ErrorCode.REQUEST_TIMED_OUT, 0]
    assert broker.partition().high_watermark == 1


def test_full_disk_is_a_storage_error_until_space_is_freed(broker: StorageBroker) -> None:
    broker.set_topics(topic("t"))
    broker.files.full = True
    result = only_partition(produce(broker, ("t", 0, batch())))
    assert result.error_code == ErrorCode.KAFKA_STORAGE_ERROR
    assert result.error_message == "Disk error when accessing the log: No space left on device"
    older = only_partition(produce(broker, ("t", 0, batch()), version=3))
    assert older.error_code == ErrorCode.NOT_LEADER_OR_FOLLOWER, (
        "v3 producers do not know KAFKA_STORAGE_ERROR"
    )
    broker.files.full = False
    assert only_partition(produce(broker, ("t", 0, batch()))).base_offset == 0
