"""Model test of a fetcher against a leader that is slow, fails, forgets its session, truncates and deletes records.

The leader keeps the fetch session as a real one does, and checks in every request that the session shows the true
position of exactly the partitions that are due. The follower's logs must always be consistent with the leader's, and
become identical to them once the faults stop.
"""

from __future__ import annotations

import errno
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, replace
from pathlib import PurePosixPath
from random import Random
from typing import Any
from unittest.mock import Mock

import pytest
import trio
import trio.testing

from pykbroker.config.topic_settings import TopicSettings
from pykbroker.core.replication.throttle import ReplicationThrottle
from pykbroker.errors import ApiError
from pykbroker.log.log import Log
from pykbroker.server.partitions.partition import Partition
from pykbroker.server.partitions.partition_reads import diverging_epoch
from pykbroker.server.replication import fetcher as fetcher_module
from pykbroker.server.replication.fetch_session import FetcherOptions
from pykbroker.server.replication.fetch_states import MIN_BACKOFF_MS
from pykbroker.server.replication.fetcher import ReplicaFetcher
from pykbroker.testing.simulated.disk import MemoryDisk
from pykbroker.testing.simulated.threads import InlineThreads
from tests.support.clocks import NOW_MS, TrioClock
from tests.support.handlers.storage_broker import StorageBroker, batch, topic, topic_id
from tests.support.random_histories import run_history
from tests.support.seeds import seeded_random
from wire.errors import ErrorCode
from wire.messages.fetch import (
    EpochEndOffset,
    FetchableTopicResponse,
    FetchPartition,
    FetchRequest,
    FetchResponse,
    PartitionData,
    ReplicaState,
)
from wire.records.batch import iterate_batches

OPTIONS = FetcherOptions(wait_ms=500, partition_max_bytes=300, backoff_ms=1000, idle_wait_ms=2000)
INDEXES = range(3)
TOPIC_ID = topic_id("t")
NOT_READY, OTHER_ERROR = ErrorCode.UNKNOWN_LEADER_EPOCH, ErrorCode.KAFKA_STORAGE_ERROR


@dataclass
class Backoff:
    until_ms: int
    length_ms: int


def batches_in(log: Log, start: int, end: int) -> list[bytes]:
    found = []
    while start < end and (data := log.read(start, 10_000, end)):
        for position, header in iterate_batches(data):
            found.append(data[position : position + header.size])
            start = header.next_offset
    return found


class Leader:
    """A `LeaderEndpoint` with real logs. A request waits until the test calls `respond` or `disconnect`."""

    reconnect_s = 0.0

    def __init__(self, rng: Random, follower: StorageBroker, events: Counter[str]) -> None:
        self.rng, self.follower, self.events = rng, follower, events
        disk, settings = MemoryDisk(), TopicSettings(segment_bytes=400)
        self.logs = [Log.open(disk, f"/leader/t-{index}", "t", index, settings, 0) for index in INDEXES]
        self.epoch = self.session_id = self.session_epoch = 0
        self.session: dict[int, FetchPartition] = {}
        self.followed = set(INDEXES)
        self.backoffs: dict[int, Backoff] = {}
        self.awaits_log_start = False
        self.has_faults, self.is_waiting, self.was_empty, self.is_closed = True, False, False, False
        self.silent_until_ms = 0
        self.interrupt: Callable[[], None] = lambda: None
        self.send_verdict, self._verdicts = trio.open_memory_channel[bool](0)

    @property
    def now_ms(self) -> int:
        return self.follower.clock.monotonic_ms()

    def due(self) -> set[int]:
        return {
            each for each in self.followed if self.backoffs.get(each, Backoff(0, 0)).until_ms <= self.now_ms
        }

    async def fetch(
        self, request: FetchRequest | None, on_response: Callable[..., FetchRequest | None]
    ) -> None:
        while request is not None:
            is_known = self.receive(request)
            self.is_waiting = True
            try:
                is_connected = await self._verdicts.receive()
            finally:
                self.is_waiting = False
            if not is_connected:
                self.silent_until_ms = self.now_ms + OPTIONS.backoff_ms
                raise OSError(errno.ECONNRESET, "the connection was reset")
            response = self.build_response() if is_known else self.build_session_error()
            self.was_empty = not response.responses
            request = on_response(response)

    def receive(self, request: FetchRequest) -> bool:
        """Apply a request to the session, and return False if the leader has forgotten that session."""
        assert self.now_ms >= self.silent_until_ms, "the fetcher reconnects without a backoff"
        if request.session_epoch == 0:
            self.session, self.session_id, self.session_epoch = {}, self.rng.randint(0, 5), 0
            assert not request.forgotten_topics_data
        elif self.session_epoch < 0:
            return False
        else:
            assert (request.session_id, request.session_epoch) == (self.session_id, self.session_epoch + 1)
            assert request.session_id, "an incremental request needs a session"
            self.session_epoch += 1
        for each in request.forgotten_topics_data:
            del self.session[each.partitions[0]]
        for row in (row for each in request.topics for row in each.partitions):
            assert self.session.get(row.partition) != row, "an incremental request repeats a position"
            self.session[row.partition] = row
        assert self.session.keys() == self.due()
        for index, row in self.session.items():
            log = self.follower.partition("t", index).log
            assert (row.current_leader_epoch, row.partition_max_bytes) == (
                self.epoch,
                OPTIONS.partition_max_bytes,
            )
            assert (row.log_start_offset, row.fetch_offset) == (log.log_start_offset, log.log_end_offset)
            assert row.last_fetched_epoch == log.epochs.latest
        waits = [
            each.until_ms - self.now_ms for each in self.backoffs.values() if each.until_ms > self.now_ms
        ]
        usual_ms = OPTIONS.idle_wait_ms if self.was_empty and not self.backoffs else OPTIONS.wait_ms
        if self.awaits_log_start:  # The leader should soon learn that the offset is durable.
            assert request.max_wait_ms <= min([OPTIONS.wait_ms, *waits])
        else:
            assert request.max_wait_ms == min([usual_ms, *waits])
        self.awaits_log_start = False
        return True

    def build_session_error(self) -> FetchResponse:
        self.events["session error"] += 1
        # The rows of such a response are not valid, and the follower must not look at them.
        rows = [PartitionData(partition_index=each, error_code=OTHER_ERROR) for each in INDEXES]
        topics = [FetchableTopicResponse(topic_id=TOPIC_ID, partitions=rows)]
        return FetchResponse(error_code=ErrorCode.FETCH_SESSION_ID_NOT_FOUND, responses=topics)

    def build_response(self) -> FetchResponse:
        rows = [found for index, row in self.session.items() if (found := self.read(index, row))]
        topics = [FetchableTopicResponse(topic_id=TOPIC_ID, partitions=rows)] if rows else []
        return FetchResponse(session_id=self.session_id, responses=topics)

    def read(self, index: int, row: FetchPartition) -> PartitionData | None:
        log, is_current = self.logs[index], index in self.followed and row.current_leader_epoch == self.epoch
        if not is_current:  # The follower must drop whatever it gets.
            return PartitionData(partition_index=index, diverging_epoch=EpochEndOffset(epoch=0, end_offset=0))
        if self.has_faults and self.rng.random() < 0.15:
            code, last = self.rng.choice((NOT_READY, NOT_READY, OTHER_ERROR)), self.backoffs.get(index)
            length_ms = OPTIONS.backoff_ms
            if code is NOT_READY:
                length_ms = min(length_ms, 2 * last.length_ms if last else MIN_BACKOFF_MS)
            self.backoffs[index] = Backoff(self.now_ms + length_ms, length_ms)
            return PartitionData(partition_index=index, error_code=code)
        # A leader before Kafka 2.7 reports no divergence, and any leader may be wrong about its range.
        if self.has_faults and self.rng.random() < (0.5 if row.fetch_offset > log.log_end_offset else 0.03):
            return PartitionData(partition_index=index, error_code=ErrorCode.OFFSET_OUT_OF_RANGE)
        try:
            if row.last_fetched_epoch >= 0 and (
                end := diverging_epoch(log, row.fetch_offset, row.last_fetched_epoch)
            ):
                self.events["divergence"] += 1
                diverging = EpochEndOffset(epoch=end.epoch, end_offset=end.end_offset)
                return PartitionData(partition_index=index, diverging_epoch=diverging)
            records = log.read(row.fetch_offset, row.partition_max_bytes, log.log_end_offset)
        except ApiError as error:
            self.events["out of range"] += 1
            return PartitionData(partition_index=index, error_code=error.code)
        if not records and index not in self.backoffs and row.log_start_offset >= log.log_start_offset:
            return None
        self.backoffs.pop(index, None)
        committed = max(log.log_start_offset, row.fetch_offset - self.rng.randint(0, 4))
        return PartitionData(
            partition_index=index,
            records=records,
            high_watermark=committed,
            log_start_offset=log.log_start_offset,
        )

    async def fetch_offset_range(self, partition: Partition) -> tuple[int, int]:
        log, epoch = self.logs[partition.index], self.epoch
        start, end = log.log_start_offset, log.log_end_offset
        has_failed = self.has_faults and self.rng.random() < 0.2
        if not has_failed:
            self.interrupt()
        if self.epoch == epoch and (has_failed or start <= partition.log_end_offset <= end):
            self.backoffs[partition.index] = Backoff(self.now_ms + OPTIONS.backoff_ms, OPTIONS.backoff_ms)
        if has_failed:
            raise self.rng.choice((OSError("unreachable"), ApiError(OTHER_ERROR)))
        return (start, end) if self.epoch == epoch else (end + 100, end + 100)  # The follower must drop this.

    async def aclose(self) -> None:
        self.is_closed = True


class InterruptedThreads(InlineThreads):
    """Lets the test change the partitions while the fetcher waits for the disk."""

    interrupt: Callable[[], None] = lambda _: None

    async def run(self, work: Callable[..., Any], *arguments: Any, limiter: object = None) -> Any:
        result = await super().run(work, *arguments)
        self.interrupt()
        return result


class History:
    def __init__(self, rng: Random, events: Counter[str]) -> None:
        self.rng, self.events = rng, events
        self.broker = StorageBroker(
            PurePosixPath("/data"),
            files=MemoryDisk(),
            clock=TrioClock(),
            threads=(threads := InterruptedThreads()),
        )
        config = {"flush.messages": "1"} if rng.random() < 0.3 else {}
        self.broker.set_topics(topic("t", len(INDEXES), config, leader=1, replicas=(1, 0)))
        self.partitions = [self.broker.partition("t", index) for index in INDEXES]
        self.leader = Leader(rng, self.broker, events)
        self.leader.interrupt = threads.interrupt = self.maybe_elect
        self.reported_truncations = dict.fromkeys(INDEXES, 0)
        self.is_reachable = True
        self.fetcher = ReplicaFetcher(
            1,
            self.leader,
            ReplicaState,
            OPTIONS,
            self.broker.clock,
            self.on_truncated,
            ReplicationThrottle(),
            self.sync_log_start,
        )
        for partition in self.partitions:
            self.fetcher.add_partition(partition)

    def sync_log_start(self, partition) -> None:
        partition.log.flush_state.durable_log_start = partition.log_start_offset
        self.leader.awaits_log_start = True

    def on_truncated(self, log: Log) -> None:
        self.events["needless checkpoint"] += self.reported_truncations[log.partition] == log.truncations
        self.reported_truncations[log.partition] = log.truncations

    def produce(self) -> None:
        log = self.rng.choice(self.leader.logs)
        log.append(batch(*[self.rng.randbytes(4)] * self.rng.randint(1, 3)), self.leader.epoch, NOW_MS)

    def delete_records(self) -> None:
        log = self.rng.choice(self.leader.logs)
        log.increment_log_start_offset(self.rng.randint(log.log_start_offset, log.log_end_offset))

    def elect(self) -> None:
        """Begin a leader epoch in which the leader has lost its last records, which may have been committed."""
        leader = self.leader
        leader.epoch += 1
        self.broker.update_partitions("t", leader_epoch=leader.epoch)
        for log, partition in zip(leader.logs, self.partitions, strict=True):
            if (offset := log.log_end_offset - self.rng.randint(0, 6)) > log.log_start_offset + 3:
                log.truncate_to(offset)
            log.assign_epoch(leader.epoch)
            if partition.needs_flush:  # Upkeep does this in a broker.
                partition.log.flush()
            if partition.index in leader.followed:
                leader.backoffs.pop(partition.index, None)
                self.fetcher.add_partition(partition)

    def maybe_elect(self) -> None:
        if self.leader.has_faults and self.rng.random() < 0.1:
            self.elect()

    def remove_or_add(self) -> None:
        leader, partition = self.leader, self.rng.choice(self.partitions)
        if partition.index not in leader.followed and leader.is_waiting and partition.index in leader.session:
            return  # The pending response would count again, but the model has decided to drop it.
        leader.backoffs.pop(partition.index, None)
        leader.followed ^= {partition.index}
        (self.fetcher.add_partition if partition.index in leader.followed else self.fetcher.remove_partition)(
            partition
        )

    def forget_session(self) -> None:
        if not self.leader.is_waiting or self.leader.session_epoch > 0:
            self.leader.session_epoch = -1

    async def respond(self) -> None:
        if self.leader.is_waiting:
            self.is_reachable = True
            await self.leader.send_verdict.send(True)
        else:
            await self.wait()

    async def disconnect(self) -> None:
        if self.leader.is_waiting:
            self.is_reachable = False
            await self.leader.send_verdict.send(False)

    async def wait(self) -> None:
        await trio.sleep(self.rng.choice((0.125, 0.25, 1)))
        await trio.testing.wait_all_tasks_blocked()
        leader = self.leader
        if leader.due() and leader.now_ms > leader.silent_until_ms:
            assert leader.is_waiting, "the fetcher is idle although partitions are due"
        if leader.is_waiting and leader.session_epoch >= 0:
            epochs = {index: row.current_leader_epoch for index, row in leader.session.items()}
            unhindered = leader.followed - leader.backoffs.keys()
            assert all(epochs.get(each) == leader.epoch for each in unhindered), (
                "a new partition waits too long"
            )

    def check(self) -> None:
        assert self.fetcher.is_reachable == self.is_reachable
        for partition in self.partitions:
            log = partition.log
            assert self.reported_truncations[partition.index] == log.truncations, (
                "a truncation was not checkpointed"
            )
            assert log.log_start_offset <= partition.high_watermark <= log.log_end_offset
            assert not (partition.needs_flush and log.size_bytes)

    async def check_convergence(self) -> None:
        leader = self.leader
        leader.has_faults = False
        for log in leader.logs:
            log.append(batch(), leader.epoch, NOW_MS)
        for _ in range(40):
            await self.respond()
            await trio.sleep(0.125)
        for index in leader.followed:
            original, copy = leader.logs[index], self.partitions[index].log
            span = original.log_start_offset, original.log_end_offset
            assert (copy.log_start_offset, copy.log_end_offset) == span
            assert batches_in(copy, *span) == batches_in(original, *span)


@pytest.mark.parametrize("max_inline_bytes", [100, fetcher_module.MAX_INLINE_BYTES])
async def test_follower_converges_with_a_faulty_leader(
    autojump_clock: object, monkeypatch: pytest.MonkeyPatch, max_inline_bytes: int
) -> None:
    monkeypatch.setattr(fetcher_module, "MAX_INLINE_BYTES", max_inline_bytes)
    monkeypatch.setattr(fetcher_module, "LARGE_BATCH_BYTES", 2 * max_inline_bytes)
    events: Counter[str] = Counter()
    for seed in range(6):
        history = History(seeded_random(seed + max_inline_bytes), events)
        steps = {
            history.produce: 12,
            history.respond: 12,
            history.wait: 4,
            history.elect: 1,
            history.delete_records: 2,
            history.remove_or_add: 1,
            history.forget_session: 1,
            history.disconnect: 1,
        }
        async with trio.open_nursery() as nursery:
            nursery.start_soon(history.fetcher.run)
            await run_history(history.rng, steps, 200, history.check)
            await history.check_convergence()
            nursery.cancel_scope.cancel()
        assert history.leader.is_closed
    assert events.pop("needless checkpoint") <= events["divergence"]
    assert min(events[each] for each in ("session error", "divergence", "out of range")) >= 2, events


@pytest.mark.parametrize("operation", ["append_as_follower", "begin_flush", "_truncate_to"])
@pytest.mark.parametrize("was_committed", [False, True])
async def test_disk_error_is_recorded_and_delays_only_its_partition(
    autojump_clock: object, monkeypatch: pytest.MonkeyPatch, operation: str, was_committed: bool
) -> None:
    history = History(seeded_random(1), Counter())
    leader, partition = history.leader, history.partitions[0]
    leader.has_faults = False
    partition.update_settings(replace(partition.settings, flush_messages=1))
    async with trio.open_nursery() as nursery:
        nursery.start_soon(history.fetcher.run)
        await history.check_convergence()
        await history.check_convergence()
        partition.set_high_watermark(2 if was_committed else 0)
        leader.logs[0].truncate_to(1)
        history.elect()
        leader.logs[0].append(batch(), leader.epoch, NOW_MS)

        def fail(*_: object) -> None:
            leader.backoffs[0] = Backoff(leader.now_ms + OPTIONS.backoff_ms, OPTIONS.backoff_ms)
            raise OSError(errno.EIO, "the disk has failed")

        monkeypatch.setattr(partition.log, operation, failing := Mock(side_effect=fail))
        await trio.sleep(0.125)
        for _ in range(5):
            await history.respond()
            await trio.testing.wait_all_tasks_blocked()
        assert (failing.call_count, leader.session.keys()) == (1, {1, 2})
        assert partition.faults.write_failed
        nursery.cancel_scope.cancel()


async def test_diverged_follower_continues_if_the_leader_has_deleted_up_to_its_log_end(
    autojump_clock: object,
) -> None:
    """The follower's log then ends inside the leader's first batch."""
    history = History(seeded_random(1), Counter())
    leader, log = history.leader, history.leader.logs[0]
    leader.has_faults = False
    async with trio.open_nursery() as nursery:
        nursery.start_soon(history.fetcher.run)
        await history.check_convergence()
        log.truncate_to(0)
        history.elect()
        log.append(batch(b"a", b"b"), leader.epoch, NOW_MS)
        log.increment_log_start_offset(1)
        await history.check_convergence()
        nursery.cancel_scope.cancel()
