"""Produce: slow requests do not block the event loop, and notice a transaction that ends meanwhile."""

from __future__ import annotations

import math
from collections.abc import Coroutine
from typing import Any
from unittest.mock import Mock

import pytest

from pykbroker.log.batches.validate import SLOW_CHECKSUM_BYTES, SLOW_RECORD_COUNT
from pykbroker.server.coordinators.transaction_verification import PendingVerification, VerificationGuards
from tests.support.handlers.produce_requests import only_partition, partitions_of, produce
from tests.support.handlers.storage_broker import (
    NOW_MS,
    StorageBroker,
    batch,
    topic,
)
from tests.support.seeds import seeded_random
from wire.errors import ErrorCode
from wire.records import bounded
from wire.records.batch import TRANSACTIONAL_BIT, Codec
from wire.records.markers import EndMarker
from wire.records.record import Record, build_batch


@pytest.mark.slower
async def test_slow_validation_runs_off_the_event_loop(broker: StorageBroker) -> None:
    """The request has a batch with many records, a compressed one, a plain one and a corrupt one."""
    broker.set_topics(topic("t"), topic("u", config={"cleanup.policy": "compact"}), topic("v"), topic("w"))
    many = batch(*[b""] * (SLOW_RECORD_COUNT + 1))
    compressed = build_batch([Record(0, NOW_MS, b"k", bytes(10_000))] * 1000, codec=Codec.GZIP)
    bad = bytearray(many)
    bad[70] ^= 1
    waiting = produce(broker, ("t", 0, many), ("u", 0, compressed), ("v", 0, batch()), ("w", 0, bytes(bad)))
    assert isinstance(waiting, Coroutine)
    assert broker.partition("v").log_end_offset == 0  # the handler has yielded before this partition
    found = partitions_of(await waiting)
    assert [each.error_code for each in found] == [0, 0, 0, ErrorCode.CORRUPT_MESSAGE]
    assert [broker.partition(name).log_end_offset for name in "tuvw"] == [
        SLOW_RECORD_COUNT + 1,
        1000,
        1,
        0,
    ]
    assert not isinstance(produce(broker, ("t", 0, batch(*[b""] * SLOW_RECORD_COUNT))), Coroutine)


@pytest.mark.parametrize("codec", list(Codec)[1:])
def test_ordinary_compressed_batch_is_decompressed_once_without_a_task(
    broker: StorageBroker, monkeypatch: pytest.MonkeyPatch, codec: Codec
) -> None:
    decompress = Mock(wraps=bounded.decompress_bounded)
    monkeypatch.setattr("pykbroker.log.batches.validate.decompress_bounded", decompress)
    monkeypatch.setattr("wire.records.slices.decompress_pieces", None)
    monkeypatch.setattr(bounded, "MAX_CPU_S", math.inf)
    broker.set_topics(
        topic("t"),
        topic("u", config={"cleanup.policy": "compact"}),
        topic("v", config={"compression.type": "uncompressed"}),
    )
    rng = seeded_random(1)
    values = [rng.randbytes(30) * 10 for _ in range(1000)]
    records = build_batch([Record(0, NOW_MS, b"k", each) for each in values], codec=codec)
    for name in "tuv":
        assert only_partition(produce(broker, (name, 0, records))).error_code == 0
    assert decompress.call_count == 3


async def test_batch_that_takes_long_to_decompress_is_validated_off_the_event_loop(
    broker: StorageBroker, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("pykbroker.api.producing.appender.thread_time", iter(range(100)).__next__)
    broker.set_topics(topic("t"))
    value = seeded_random(1).randbytes(2 * bounded.STEP_BYTES)
    waiting = produce(broker, ("t", 0, batch(value, codec=Codec.GZIP)))
    assert isinstance(waiting, Coroutine)
    assert only_partition(await waiting).error_code == 0


async def test_checksum_of_a_huge_record_is_computed_off_the_event_loop(broker: StorageBroker) -> None:
    broker.set_topics(topic("t", config={"max.message.bytes": "100000000"}))
    waiting = produce(broker, ("t", 0, batch(bytes(SLOW_CHECKSUM_BYTES))))
    assert isinstance(waiting, Coroutine)
    assert only_partition(await waiting).error_code == 0


async def test_large_batch_is_written_off_the_event_loop(
    broker: StorageBroker, monkeypatch: pytest.MonkeyPatch
) -> None:
    """It starts a new segment, and a full disk is reported as usual."""
    monkeypatch.setattr("pykbroker.log.log.LARGE_BATCH_BYTES", 1000)
    broker.set_topics(topic("t"))
    produce(broker, ("t", 0, batch()))
    large = batch(*[b""] * (SLOW_RECORD_COUNT + 1))
    broker.files.full = True
    assert only_partition(await produce(broker, ("t", 0, large))).error_code == ErrorCode.KAFKA_STORAGE_ERROR
    broker.files.full = False
    assert only_partition(await produce(broker, ("t", 0, large))).base_offset == 1
    assert [segment.base_offset for segment in broker.partition().log.segments] == [0, 1]
    broker.restart(crash=True)
    assert broker.partition().log_end_offset == SLOW_RECORD_COUNT + 2


@pytest.mark.parametrize(
    ("options", "code"),
    [
        ({"leader": 1}, ErrorCode.NOT_LEADER_OR_FOLLOWER),
        ({"config": {"min.insync.replicas": "2"}}, ErrorCode.NOT_ENOUGH_REPLICAS),
    ],
)
def test_large_batch_that_cannot_be_appended_is_rejected_before_validation(
    broker: StorageBroker, options: Any, code: ErrorCode
) -> None:
    """A producer may resend 80 MB many times until enough replicas are in sync."""
    broker.set_topics(topic("t", replicas=(0, 1), isr=(0,), **options))
    rejected = produce(broker, ("t", 0, batch(*[b""] * (SLOW_RECORD_COUNT + 1))))
    assert only_partition(rejected).error_code == code


@pytest.mark.slower
async def test_highly_compressed_batch_is_validated_off_the_event_loop(
    broker: StorageBroker,
) -> None:
    broker.set_topics(
        topic("plain"),
        topic("compacted", config={"cleanup.policy": "compact"}),
        topic("timed", config={"message.timestamp.type": "LogAppendTime"}),
        topic("packed", config={"compression.type": "lz4"}),
    )
    zeros = bytes(20 << 20)
    dense = build_batch([Record(0, NOW_MS, b"k", zeros)], codec=Codec.ZSTD)
    late = build_batch([Record(0, NOW_MS + 7 * 86_400_000, b"k", zeros)], codec=Codec.ZSTD)
    assert len(dense) < 4096
    for name in ("plain", "compacted", "timed", "packed"):
        waiting = produce(broker, (name, 0, dense))
        assert isinstance(waiting, Coroutine)
        assert only_partition(await waiting).error_code == 0
        small = build_batch([Record(0, NOW_MS, b"k", b"v")], codec=Codec.ZSTD)
        assert not isinstance(produce(broker, (name, 0, small)), Coroutine)
    waiting = produce(broker, ("plain", 0, late))
    assert isinstance(waiting, Coroutine)
    assert only_partition(await waiting).error_code == ErrorCode.INVALID_TIMESTAMP


async def test_produce_to_many_partitions_yields_to_other_tasks(broker: StorageBroker) -> None:
    broker.set_topics(topic("t", partitions=100))
    steps = iter(range(10, 1 << 30))
    broker.clock.monotonic_ms = lambda: next(steps) // 10
    waiting = produce(broker, *[("t", index, batch()) for index in range(100)])
    assert isinstance(waiting, Coroutine)
    done = sum(broker.partition(index=index).log_end_offset for index in range(100))
    assert 10 < done < 20  # The clock ticks after every ten partitions.
    assert [each.error_code for each in partitions_of(await waiting)] == [0] * 100


async def test_small_produce_needs_no_task_if_the_clock_ticks_once(broker: StorageBroker) -> None:
    broker.set_topics(topic("t", partitions=12))
    first_readings = iter([1, 1, 1])
    broker.clock.monotonic_ms = lambda: next(first_readings, 2)
    response = produce(broker, *[("t", index, batch()) for index in range(12)])
    assert [each.error_code for each in partitions_of(response)] == [0] * 12


async def test_slow_batch_is_rejected_if_its_transaction_ends_before_its_task_starts(
    broker: StorageBroker, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("pykbroker.log.batches.validate.SLOW_RECORD_COUNT", 0)
    broker.set_topics(topic("t"))
    guards = VerificationGuards(lambda _: 0)
    broker.transactions = Mock(watch=guards.watch, verify=lambda _: ErrorCode.NONE)
    records = batch(attributes=TRANSACTIONAL_BIT, producer_id=1, producer_epoch=0, base_sequence=0)
    waiting = produce(broker, ("t", 0, records), transactional_id="x")
    guards.invalidate(producer_id=1)
    assert only_partition(await waiting).error_code == ErrorCode.NOT_ENOUGH_REPLICAS
    assert broker.partition().log_end_offset == 0


def transactional_batch(producer_id: int, sequence: int = 0) -> bytes:
    return batch(
        attributes=TRANSACTIONAL_BIT, producer_id=producer_id, producer_epoch=0, base_sequence=sequence
    )


@pytest.mark.parametrize("ends", [False, True])
async def test_batch_is_rejected_if_its_transaction_ends_while_another_is_verified(
    broker: StorageBroker, ends: bool
) -> None:
    broker.set_topics(topic("t", partitions=2))
    pending = Mock(spec=PendingVerification)
    pending.wait.return_value = ErrorCode.NONE
    broker.transactions = Mock(verify=Mock(side_effect=[ErrorCode.NONE, pending]))
    produce(broker, ("t", 0, transactional_batch(1)), transactional_id="x")
    waiting = produce(
        broker, ("t", 0, transactional_batch(1, 1)), ("t", 1, transactional_batch(1)), transactional_id="x"
    )
    if ends:
        broker.partition().append_marker(EndMarker(False, 0), 1, 0, False)
    assert partitions_of(await waiting)[0].error_code == (ErrorCode.NOT_ENOUGH_REPLICAS if ends else 0)
    assert bool(broker.partition().log.producers.ongoing) != ends


async def test_request_with_many_producer_ids_watches_no_transaction(broker: StorageBroker) -> None:
    """One watch of all batches for each producer would take quadratic time."""
    broker.set_topics(topic("t"))
    broker.clock.monotonic_ms = iter(range(1 << 30)).__next__
    broker.transactions = Mock(watch=Mock(wraps=VerificationGuards(lambda _: 0).watch))
    response = await produce(
        broker, *[("t", 0, transactional_batch(each)) for each in range(20)], transactional_id="x"
    )
    assert {row.error_code for row in partitions_of(response)} == {ErrorCode.INVALID_PRODUCER_ID_MAPPING}
    assert not broker.transactions.watch.called
