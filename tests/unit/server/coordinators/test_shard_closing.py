"""A shard that is closed after any number of steps does no more work and leaves no task behind."""

from __future__ import annotations

from typing import Any

import pytest
import trio

from pykbroker.core.coordinator_machine import Decision
from pykbroker.errors import ApiError
from pykbroker.server.coordinators import shard as shard_module
from pykbroker.server.coordinators.shard import ShardState
from tests.support.clocks import BusyClock
from tests.support.handlers.memory_partition import MemoryPartition
from tests.support.handlers.shard_harness import ShardHarness
from wire.errors import ErrorCode
from wire.records.record import Record, build_batch

RECORDS = 7


class WritingMachine:
    """Writes several records when it is loaded and for each command, and then starts an effect."""

    last_record_wins = True

    def __init__(self) -> None:
        self.applied: list[bytes] = []

    def decide(self, command: Any, now_ms: int, ticket: Any = None) -> Decision[bytes]:
        decision = Decision[bytes]()
        decision.records += [b"%s %d" % (command, number) for number in range(RECORDS)]
        decision.effects.append(command)
        return decision

    def on_loaded(self, now_ms: int) -> Decision[bytes]:
        return self.decide(b"loaded", now_ms)

    def is_read_only(self, command: Any) -> bool:
        return False

    def apply(self, record: bytes, producer: Any = None) -> None:
        self.applied.append(record)

    def encode(self, record: bytes) -> tuple[bytes, bytes]:
        return record, b""

    def decode(self, key: bytes, value: bytes | None) -> bytes:
        return key


async def test_shard_stops_at_once_whenever_it_is_closed(
    autojump_clock: object, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(shard_module, "RECORDS_PER_TURN", 2)
    progress = []
    for steps in range(40):
        partition = MemoryPartition()
        partition.log.batches.append(build_batch([Record(0, 1, b"stored", b"")]))
        partition.high_watermark = partition.log.log_end_offset = 1
        with trio.fail_after(1):
            async with trio.open_nursery() as nursery:
                harness = ShardHarness(WritingMachine, partition, nursery, BusyClock)
                harness.shard.send(b"sent")
                for _ in range(steps):
                    await trio.lowlevel.checkpoint()
                was_loading = harness.shard.is_loading
                progress.append(
                    (len(harness.machine.applied), partition.log.log_end_offset, len(harness.effects))
                )
                for _ in range(2):
                    harness.shard.close()
                    harness.shard.send(b"late")
                    harness.shard.enqueue(b"late")
        assert (harness.shard.state, harness.failures) == (ShardState.CLOSED, 0)
        assert (partition.log.log_end_offset, len(harness.effects)) == progress[-1][1:]
        assert len(harness.machine.applied) == progress[-1][0] or (
            was_loading and harness.machine.applied == [b"stored"]
        )
    assert harness.effects == [b"loaded", b"sent"]
    assert [each.key for each in partition.records()] == harness.machine.applied
    assert progress[-1] == (1 + 2 * RECORDS, 1 + 2 * RECORDS, 2)
    assert len({applied for applied, _, _ in progress}) > 4, "the large decisions were not applied in parts"


@pytest.mark.parametrize("error", [OSError("the disk is full"), ApiError(ErrorCode.NOT_ENOUGH_REPLICAS)])
@pytest.mark.parametrize("records_per_turn", [2, 100])
async def test_failed_write_after_loading_closes_the_shard_and_is_reported(
    autojump_clock: object, monkeypatch: pytest.MonkeyPatch, error: Exception, records_per_turn: int
) -> None:
    monkeypatch.setattr(shard_module, "RECORDS_PER_TURN", records_per_turn)
    partition = MemoryPartition()
    partition.fails_with = error
    with trio.fail_after(1):
        async with trio.open_nursery() as nursery:
            harness = ShardHarness(WritingMachine, partition, nursery)
    assert (harness.shard.state, harness.failures, harness.effects) == (ShardState.CLOSED, 1, [])
