"""Coordinators split long work so that each iteration of the event loop does only a bounded part.

The tests count work instead of timing it. `BusyClock` uses up every time slice at once, and `monitor_loop` records
how much work each iteration does.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager
from typing import Any, NamedTuple

import pytest
import trio
from trio.testing import MockClock, wait_all_tasks_blocked

from pykbroker.base.machine.time_slice import TimeSlice
from pykbroker.core.cluster.image import ClusterImage, PartitionImage, TopicImage
from pykbroker.core.coordinator_machine import Decision, Marker, Producer, Ticket, Timer, TransactionBatch
from pykbroker.core.transactions.fencing import TxnMarker
from pykbroker.errors import ApiError
from pykbroker.server.coordinators.markers import MARKERS_PER_YIELD, MAX_INLINE_MARKERS, MarkerWriter
from pykbroker.server.coordinators.shard import (
    EFFECTS_PER_TURN,
    RECORDS_PER_TURN,
    REPLIES_PER_TURN,
    TIMERS_PER_TURN,
    ShardState,
)
from tests.support.clocks import BusyClock
from tests.support.handlers.loop_monitor import monitor_loop
from tests.support.handlers.memory_partition import MemoryPartition
from tests.support.handlers.shard_harness import ShardHarness
from wire.errors import ErrorCode
from wire.records.batch import read_header
from wire.records.markers import EndMarker

PRODUCER = Producer(7, 0)


async def test_tasks_that_share_a_time_slice_run_one_per_iteration() -> None:
    pieces: Counter[int] = Counter()
    time_slice = TimeSlice(BusyClock())

    async def work(number: int) -> None:
        for _ in range(5):
            await time_slice.yield_if_due()
            pieces[number] += 1

    with monitor_loop(pieces.total) as monitor:
        async with trio.open_nursery() as nursery:
            for number in range(20):
                nursery.start_soon(work, number)
    assert pieces.total() == 100
    assert monitor.max_per_iteration == 1
    assert monitor.iterations == 100


# --- a shard ----------------------------------------------------------------------------------------------------------


class Write(NamedTuple):
    """Write `count` lines, in a transaction of `PRODUCER` unless `plain` is set."""

    count: int
    plain: bool = True


class SetTimers(NamedTuple):
    """Set `count` timers that expire one millisecond apart."""

    count: int


class TimerExpired(NamedTuple):
    """A timer has expired. An even-numbered timer cancels the next one."""

    number: int


class StartEffects(NamedTuple):
    """Start `count` effects."""

    count: int


class Barrier(NamedTuple):
    """Wait until `count` such commands have arrived, and then reply to all of them."""

    count: int


class Count(NamedTuple):
    """Return the number of lines and the number of expired timers."""


class WorkloadMachine:
    """A coordinator state machine whose records are lines of text, with commands that cause a lot of work."""

    last_record_wins = True

    def __init__(self) -> None:
        self.lines: list[str] = []
        self.open: list[str] = []
        self.expired: list[int] = []
        self.at_barrier: list[Ticket | None] = []
        self.loaded_lines = 0

    def decide(self, command: Any, now_ms: int, ticket: Ticket | None = None) -> Decision[str]:
        out: Decision[str] = Decision()
        match command:
            case Write(count, plain):
                lines = [f"line {number}" for number in range(count)]
                if plain:
                    out.records += lines
                else:
                    out.batches.append(TransactionBatch(PRODUCER, tuple(lines)))
                    out.batches.append(Marker(PRODUCER, True, 0))
                out.reply(ticket, "written")
            case SetTimers(count):
                out.timers += [Timer(number, 1_000 + number, TimerExpired(number)) for number in range(count)]
            case TimerExpired(number):
                self.expired.append(number)
                if not number % 2:
                    out.cancel(number + 1)
            case StartEffects(count):
                out.effects += range(count)
                out.reply(ticket, "sent")
            case Barrier(count):
                self.at_barrier.append(ticket)
                for each in self.at_barrier if len(self.at_barrier) == count else ():
                    out.reply(each, "met")
            case Count():
                out.reply(ticket, (len(self.lines), len(self.expired)))
        return out

    def is_read_only(self, command: Any) -> bool:
        return isinstance(command, Count)

    def apply(self, record: str, producer: Producer | None = None) -> None:
        (self.lines if producer is None else self.open).append(record)

    def apply_marker(self, producer: Producer, committed: bool) -> None:
        self.lines += self.open
        self.open.clear()

    def on_loaded(self, now_ms: int) -> Decision[str]:
        self.loaded_lines = len(self.lines)
        out: Decision[str] = Decision()
        out.effects += range(self.loaded_lines)
        return out

    def parked(self) -> Iterator[Ticket]:
        return iter(())

    def encode(self, record: str) -> tuple[bytes, bytes | None]:
        return record.encode(), b""

    def decode(self, key: bytes, value: bytes | None) -> str | None:
        return key.decode()


@asynccontextmanager
async def open_shard(partition: MemoryPartition | None = None) -> AsyncIterator[ShardHarness]:
    async with trio.open_nursery() as nursery:
        yield ShardHarness(WorkloadMachine, partition or MemoryPartition(), nursery, BusyClock)
        nursery.cancel_scope.cancel()


@pytest.mark.parametrize("plain", [True, False])
async def test_large_write_is_applied_in_chunks_and_appended_as_one_batch(
    autojump_clock: MockClock, plain: bool
) -> None:
    async with open_shard() as harness:
        machine = harness.machine
        with monitor_loop(lambda: len(machine.open if machine.open else machine.lines)) as monitor:
            written = harness.shard.post(Write(10 * RECORDS_PER_TURN, plain))
            counted = harness.shard.post(Count())
            assert not counted.is_done, "a later read must not see a partial write"
            assert await written.wait() == "written"
            assert await counted.wait() == (10 * RECORDS_PER_TURN, 0)
        assert monitor.max_per_iteration <= RECORDS_PER_TURN or not plain
        assert monitor.iterations >= 10
        first, *more = [read_header(batch) for batch in harness.partition.log.batches]
        assert first.count == 10 * RECORDS_PER_TURN, "the records must be appended as one batch"
        assert [each.is_control for each in more] == ([] if plain else [True])


async def test_shard_closed_during_a_large_write_appends_nothing(autojump_clock: MockClock) -> None:
    async with open_shard() as harness:
        written = harness.shard.post(Write(10 * RECORDS_PER_TURN))
        later = harness.shard.post(Write(1))
        while not harness.machine.lines:
            await trio.lowlevel.checkpoint()
        harness.shard.close()
        for each in (written, later):
            with pytest.raises(ApiError, match="NOT_COORDINATOR"):
                await each.wait()
        await wait_all_tasks_blocked()
        assert harness.partition.log.batches == []


async def test_failed_append_of_a_large_write_fails_the_shard(
    autojump_clock: MockClock,
) -> None:
    async with open_shard() as harness:
        harness.partition.fails_with = OSError(28, "No space left on device")
        with pytest.raises(ApiError, match="NOT_COORDINATOR"):
            await harness.submit(Write(10 * RECORDS_PER_TURN))
        assert harness.failures == 1


async def test_commands_queued_after_a_large_write_keep_their_order(autojump_clock: MockClock) -> None:
    async with open_shard() as harness:
        harness.partition.replicates = False
        pending = [
            harness.shard.post(each)
            for each in (Write(1), Write(2), Write(1_000), Count(), Write(1), Write(1_000), Count())
        ]
        harness.partition.replicates = True
        harness.partition.replicate()
        assert [await each.wait() for each in pending] == [
            "written",
            "written",
            "written",
            (1_003, 0),
            "written",
            "written",
            (2_004, 0),
        ]


async def test_timers_that_expire_together_run_in_small_batches(autojump_clock: MockClock) -> None:
    async with open_shard() as harness:
        with monitor_loop(lambda: len(harness.machine.expired)) as monitor:
            harness.shard.send(SetTimers(100))
            autojump_clock.jump(5)  # as if the process had been paused
            await wait_all_tasks_blocked()
        assert harness.machine.expired == [*range(0, 100, 2)], "each timer cancels the next"
        assert monitor.max_per_iteration <= TIMERS_PER_TURN


async def test_timers_run_under_continuous_load(autojump_clock: MockClock) -> None:
    """On a busy partition, new requests are waiting whenever an append has been replicated."""
    async with open_shard() as harness:
        harness.shard.send(SetTimers(1))
        harness.partition.replicates = False
        harness.shard.post(Write(1))
        for _ in range(30):
            harness.shard.post(Write(1))
            await trio.sleep(0.1)
            harness.partition.replicate()
        assert harness.machine.expired == [0]


async def test_many_replies_are_delivered_in_small_batches(autojump_clock: MockClock) -> None:
    """Each reply makes a handler build and send a response."""
    replies: list[str] = []
    async with open_shard() as harness, trio.open_nursery() as nursery:

        async def wait_at_barrier() -> None:
            replies.append(await harness.submit(Barrier(20 * REPLIES_PER_TURN)))

        with monitor_loop(lambda: len(replies)) as monitor:
            for _ in range(20 * REPLIES_PER_TURN):
                nursery.start_soon(wait_at_barrier)
            await wait_all_tasks_blocked()
            assert await harness.submit(Count()) == (0, 0)
        assert replies == 20 * REPLIES_PER_TURN * ["met"]
        assert monitor.max_per_iteration <= 2 * REPLIES_PER_TURN


async def test_many_effects_are_started_in_small_batches(autojump_clock: MockClock) -> None:
    """A coordinator that has just loaded may have to write the markers of many prepared transactions."""
    async with open_shard() as harness:
        await harness.submit(Write(100))
        partition = MemoryPartition(harness.partition.log)
    async with open_shard(partition) as harness:
        with monitor_loop(lambda: len(harness.effects)) as monitor:
            assert await harness.submit(StartEffects(3)) == "sent"
            await wait_all_tasks_blocked()
        assert harness.effects == [*range(100), *range(3)]
        assert monitor.max_per_iteration <= 2 * EFFECTS_PER_TURN


# --- markers ----------------------------------------------------------------------------------------------------------

PARTITION_COUNT = 10 * MAX_INLINE_MARKERS
COMMIT_MARKER = TxnMarker(PRODUCER, EndMarker(True, 3), 0)


class MarkerHarness:
    """A `MarkerWriter` for a topic whose partitions this broker leads.

    Attributes:
        marked: The partitions that have received their marker, in order.
        last_notified: The number of markers written when the writer last announced the end of the transaction.
        notified_at: The value of `last_notified` at each marker.
    """

    def __init__(self) -> None:
        self.marked: list[int] = []
        self.notified_at: list[int] = []
        self.last_notified = 0
        rows = tuple(PartitionImage(index, 0, 0, (0,), (0,)) for index in range(PARTITION_COUNT))
        image = ClusterImage(topics={"t": TopicImage("t", bytes(16), rows)})
        self.markers = MarkerWriter(
            0,
            lambda: image,
            lambda _, index: FakePartition(self, index),
            None,
            None,
            self._ending,
            TimeSlice(BusyClock()),
        )

    def _ending(self, producer_id: int) -> None:
        assert producer_id == PRODUCER.id
        self.last_notified = len(self.marked)


class FakePartition:
    """A partition that records the markers appended to it."""

    followers = None

    def __init__(self, harness: MarkerHarness, index: int) -> None:
        self.harness, self.index = harness, index
        self.log = self
        self.truncations = 0

    def append_marker(self, *_ending: Any) -> int:
        self.harness.notified_at.append(self.harness.last_notified)
        self.harness.marked.append(self.index)
        return 1

    def is_committed(self, _offset: int, _truncations: int) -> bool:
        return True


async def test_markers_for_many_partitions_are_written_in_small_batches() -> None:
    harness = MarkerHarness()
    partitions = [("t", index) for index in range(PARTITION_COUNT)]
    remaining = harness.markers.write_inline(COMMIT_MARKER, partitions).unwritten
    assert harness.marked == []
    with monitor_loop(lambda: len(harness.marked)) as monitor:
        await harness.markers.write(COMMIT_MARKER, remaining, lambda: True)
    assert harness.marked == [*range(PARTITION_COUNT)]
    assert harness.notified_at == [number - number % MARKERS_PER_YIELD for number in range(PARTITION_COUNT)]
    assert monitor.max_per_iteration == MARKERS_PER_YIELD
    assert harness.markers.write_inline(COMMIT_MARKER, partitions[:MAX_INLINE_MARKERS]) == ([], []), (
        "a small transaction completes inline"
    )


async def test_closed_shard_stops_writing_markers() -> None:
    """A reloaded shard has the same coordinator epoch, so a late marker would end the producer's next transaction."""
    harness = MarkerHarness()
    state = ShardState.ACTIVE

    async def replace() -> None:
        nonlocal state
        while len(harness.marked) < 100:
            await trio.lowlevel.checkpoint()
        state = ShardState.CLOSED

    async with trio.open_nursery() as nursery:
        nursery.start_soon(replace)
        partitions = [("t", index) for index in range(PARTITION_COUNT)]
        await harness.markers.write(COMMIT_MARKER, partitions, lambda: state is not ShardState.CLOSED)
    assert 100 <= len(harness.marked) <= 100 + 2 * MARKERS_PER_YIELD


async def test_many_remote_markers_are_split_into_several_requests() -> None:
    harness = MarkerHarness()
    request_sizes: list[int] = []

    async def remote(_leader: int, _ending: TxnMarker, partitions: Any) -> dict[Any, ErrorCode]:
        await trio.lowlevel.checkpoint()
        request_sizes.append(len(partitions))
        return dict.fromkeys(partitions, ErrorCode.NONE)

    rows = tuple(PartitionImage(index, 1, 0, (1,), (1,)) for index in range(6_000))
    image = ClusterImage(topics={"t": TopicImage("t", bytes(16), rows)})
    harness.markers._image = lambda: image
    harness.markers._remote = remote
    await harness.markers.write(COMMIT_MARKER, [("t", index) for index in range(6_000)], lambda: True)
    assert sum(request_sizes) == 6_000
    assert max(request_sizes) <= 2_500
