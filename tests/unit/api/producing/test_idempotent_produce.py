"""Produce: the sequence numbers and epochs of idempotent producers."""

from __future__ import annotations

import sys
from typing import Any

import pytest
import trio
import trio.testing

from pykbroker.api.dispatching.eager import start
from pykbroker.api.handlers.produce import handle
from tests.support.handlers.produce_requests import idempotent_batch, only_partition, produce, request
from tests.support.handlers.storage_broker import (
    StorageBroker,
    batch,
    topic,
)
from wire.errors import ErrorCode
from wire.records.batch import HEADER, Codec


def send(broker: StorageBroker, records: bytes) -> tuple[int, int]:
    result = only_partition(produce(broker, ("t", 0, records)))
    return result.error_code, result.base_offset


def test_duplicate_batch_returns_its_original_offset_and_is_not_appended(broker: StorageBroker) -> None:
    broker.set_topics(topic("t"))
    for sequence in range(5):
        assert send(broker, idempotent_batch(2 * sequence, 2)) == (0, 2 * sequence)
    assert send(broker, idempotent_batch(0, 2)) == (0, 0)
    assert send(broker, idempotent_batch(8, 2)) == (0, 8)
    assert broker.partition().log_end_offset == 10
    assert send(broker, idempotent_batch(10, 2)) == (0, 10)
    assert send(broker, idempotent_batch(0, 2))[0] == ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER, (
        "only the last five batches are remembered"
    )


def test_sequence_gap_is_rejected(broker: StorageBroker) -> None:
    broker.set_topics(topic("t"))
    assert send(broker, idempotent_batch(0)) == (0, 0)
    assert send(broker, idempotent_batch(2)) == (ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER, -1)
    assert send(broker, idempotent_batch(1)) == (0, 1)


@pytest.mark.parametrize("appended", [0, 2], ids=["first batches", "later batches"])
def test_batches_after_a_rejected_one_are_rejected_until_it_is_retried(
    broker: StorageBroker, appended: int
) -> None:
    """Otherwise the producer would bump its epoch and resend unacknowledged batches, which duplicates them."""
    broker.set_topics(topic("t"))
    partition = broker.partition()
    for sequence in range(appended):
        send(broker, idempotent_batch(sequence))
    partition.suspend()
    assert send(broker, idempotent_batch(appended))[0] == ErrorCode.NOT_LEADER_OR_FOLLOWER
    partition.resume()
    assert send(broker, idempotent_batch(appended + 1))[0] == ErrorCode.NOT_LEADER_OR_FOLLOWER
    for sequence in range(appended, appended + 3):
        assert send(broker, idempotent_batch(sequence)) == (0, sequence)
    assert send(broker, idempotent_batch(appended + 4)) == (ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER, -1)


@pytest.mark.parametrize("codec", [Codec.NONE, Codec.GZIP])
def test_batch_header_is_parsed_once(broker: StorageBroker, codec: Codec) -> None:
    """This also holds while rejected batches are tracked, which needs the header too."""
    broker.set_topics(topic("t", 2, {"min.insync.replicas": "2"}, replicas=(0, 1), isr=(0,)))
    produce(broker, ("t", 1, idempotent_batch(0)))
    assert broker.replicas.options.rejected_batches.entries
    requested = request(
        ("t", 0, batch(b"v", codec=codec, producer_id=9, producer_epoch=0, base_sequence=0)), acks=1
    )
    read: list[Any] = []

    def record_unpack(_frame: Any, event: str, called: Any) -> None:
        if event == "c_call" and called.__name__ in ("unpack", "unpack_from"):
            read.append(called.__self__)

    ctx = broker.client.context(9)
    sys.setprofile(record_unpack)
    try:
        result = start(ctx, handle(ctx, requested))
    finally:
        sys.setprofile(None)
    assert only_partition(result).base_offset == 0
    assert read == [HEADER]


def test_new_epoch_starts_at_0_and_fences_the_old_one(broker: StorageBroker) -> None:
    broker.set_topics(topic("t"))
    send(broker, idempotent_batch(0))
    assert send(broker, idempotent_batch(5, epoch=1))[0] == ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER
    assert send(broker, idempotent_batch(0, epoch=1)) == (0, 1)
    assert send(broker, idempotent_batch(1, epoch=0))[0] == ErrorCode.INVALID_PRODUCER_EPOCH


@pytest.mark.parametrize("crash", [False, True], ids=["clean", "crash"])
def test_sequences_survive_a_restart(broker: StorageBroker, crash: bool) -> None:
    broker.set_topics(topic("t"))
    send(broker, idempotent_batch(0, 3))
    broker.restart(crash=crash)
    assert send(broker, idempotent_batch(0, 3)) == (0, 0)
    assert send(broker, idempotent_batch(4)) == (ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER, -1)
    assert send(broker, idempotent_batch(3)) == (0, 3)


def test_duplicate_batch_also_waits_for_replication(broker: StorageBroker) -> None:
    broker.set_topics(topic("t", replicas=(0, 1)))

    async def run() -> None:
        for _ in range(2):
            response = await produce(broker, ("t", 0, idempotent_batch(0)), timeout_ms=10)
            assert only_partition(response).error_code == ErrorCode.REQUEST_TIMED_OUT

    trio.run(run)
    assert broker.partition().log_end_offset == 1
