"""Model test of one replica under random role changes, appends, fetches and waiting requests.

The model is the transition table of roles.py. After every step, the test also checks that the high watermark is as high
as it may be and no higher, that every reader sees exactly its part of the log, and that no waiting request has missed a
wakeup or was completed too early.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import dataclass, replace
from pathlib import PurePosixPath
from random import Random

import pytest
import trio

from pykbroker.core.cluster.image import NO_LEADER, PartitionImage
from pykbroker.errors import ApiError
from pykbroker.log.batches.validate import AppendOrigin
from pykbroker.server.partitions import offset_lookups
from pykbroker.server.partitions.follower_tracking import record_follower_fetch
from pykbroker.server.partitions.partition_reads import READ_ALL, READ_COMMITTED, READ_UNCOMMITTED
from pykbroker.server.partitions.record_deletion import delete_records, wait_low_watermark
from pykbroker.server.partitions.roles import Role
from pykbroker.server.partitions.waiters import RequestWaiter, WakeupQueue
from pykbroker.testing.simulated.disk import MemoryDisk
from pykbroker.testing.simulated.threads import InlineThreads
from tests.support.batches import records_in
from tests.support.handlers.storage_broker import StorageBroker, batch, topic
from tests.support.random_histories import run_history
from tests.support.seeds import seeded_random
from wire.errors import ErrorCode
from wire.records.batch import PREFIX, TRANSACTIONAL_BIT, read_header
from wire.records.markers import EndMarker

ISOLATIONS = (READ_UNCOMMITTED, READ_COMMITTED, READ_ALL)
NOT_LEADER = ErrorCode.NOT_LEADER_OR_FOLLOWER


def code_of(call: Callable[..., object], *arguments: object) -> ErrorCode:
    try:
        call(*arguments)
    except ApiError as error:
        return error.code
    return ErrorCode.NONE


@dataclass
class Wait:
    """A waiting request. `expected` returns the result that it must have by now, or None if it must still wait."""

    expected: Callable[[], ErrorCode | None]
    result: ErrorCode | None = None


class RecordingWaiter(RequestWaiter):
    is_woken = False

    def wake(self) -> None:
        self.is_woken = True


class History:
    """Broker 0's replica of a partition, and its model. Time stands still, so no follower ever lags."""

    def __init__(self, rng: Random, nursery: trio.Nursery) -> None:
        self.rng, self.nursery = rng, nursery
        self.replicas = rng.choice(((0,), (0, 1, 2), (0, 1, 2)))
        self.min_isr = rng.choice((1, 2))
        broker = StorageBroker(PurePosixPath("/data"), files=MemoryDisk(), threads=InlineThreads())
        config = {"min.insync.replicas": str(self.min_isr)}
        broker.set_topics(topic("t", config=config, replicas=self.replicas))
        self.partition = broker.partition()
        self.partition.update_settings(replace(self.partition.settings, segment_bytes=300))
        self.state = PartitionImage(0, 0, 0, self.replicas, self.replicas)
        self.role, self.in_doubt = Role.LEADER, False
        self.start = self.high_watermark = self.end = self.epoch_start = self.leadership_start = (
            self.sequence
        ) = 0
        # The first offset of each, and that of its marker if it has one.
        self.transactions: list[list[int]] = []
        # The log start and end offsets that followers reported.
        self.fetched: dict[int, tuple[int, int]] = {}
        self.previous_end: dict[int, int] = {}  # The log end offset at the last fetch of each follower.
        self.awaited = set(self.replicas)  # The replicas that the high watermark waits for.
        self.waits: list[Wait] = []
        self.fetches: list[tuple[RecordingWaiter, int, int, Role, int]] = []

    @property
    def is_leader(self) -> bool:
        return self.role is Role.LEADER

    @property
    def has_followers(self) -> bool:
        return self.role in (Role.LEADER, Role.SUSPENDED) and len(self.replicas) > 1

    @property
    def is_under_min_isr(self) -> bool:
        return len(self.state.isr) < min(self.min_isr, len(self.replicas))

    def readable_end(self, isolation: int) -> int:
        unstable = [
            first for first, *marker in self.transactions if min([self.end, *marker]) >= self.high_watermark
        ]
        stable = max(min([self.high_watermark, *unstable]), self.start)
        return (self.high_watermark, stable, self.end)[isolation]

    # Role changes.

    def random_state(self) -> PartitionImage:
        rng, state = self.rng, self.state
        epoch = state.leader_epoch + rng.choice((-1, 0, 0, 0, 1))
        leader = state.leader if epoch == state.leader_epoch else rng.choice((0, 0, *self.replicas))
        isr = tuple(each for each in self.replicas if each == leader or rng.random() < 0.6)
        step = 1 if epoch > state.leader_epoch else rng.choice((-1, 1, 1))
        return PartitionImage(0, leader, epoch, isr, self.replicas, state.partition_epoch + step)

    def adopt(self, state: PartitionImage) -> bool:
        """Apply a state to the model, and return False if it is stale."""
        old = self.state
        is_new_epoch = state.leader_epoch > old.leader_epoch
        if state.leader_epoch < old.leader_epoch or (self.role is Role.DEPOSED and not is_new_epoch):
            return False
        if self.has_followers and state.partition_epoch < old.partition_epoch:
            return False
        if is_new_epoch or self.role not in (Role.LEADER, Role.SUSPENDED):
            self.fetched, self.awaited = {}, set(state.isr)
            self.epoch_start = self.end if state.leader == 0 else 0
            was_leading = self.role is Role.LEADER and not self.in_doubt
            if not (was_leading and state.leader == 0 and state.leader_epoch == old.leader_epoch + 1):
                self.leadership_start = self.epoch_start
        else:
            self.awaited -= {*old.isr} - {*state.isr}
        self.state, self.role = state, Role.LEADER if state.leader == 0 else Role.FOLLOWER
        return True

    def leader_and_isr(self) -> None:
        state = self.random_state()
        self.partition.apply_leader_and_isr(state)
        if self.adopt(state):
            self.in_doubt = False

    def metadata(self) -> None:
        state = self.random_state()
        self.partition.apply_metadata(state)
        if self.is_leader and state.leader_epoch == self.state.leader_epoch:
            self.adopt(state)
        elif self.in_doubt and state.leader_epoch > self.state.leader_epoch:
            self.role = Role.DEPOSED

    def lose_session(self) -> None:
        """Take the next step of a leader whose session may have expired."""
        if not self.has_followers:
            return
        if not self.in_doubt:
            self.partition.in_doubt = self.in_doubt = True
        elif self.rng.random() < 0.3:
            self.partition.confirm_leadership()
            self.role, self.in_doubt = Role.LEADER, False
        elif self.is_leader:
            self.partition.suspend()
            self.role = Role.SUSPENDED
        else:
            self.partition.resume()
            self.role = Role.LEADER

    def resign(self) -> None:
        if self.has_followers:
            self.partition.resign()
            self.role, self.in_doubt = Role.RESIGNED, True

    # Requests.

    def append_error(self, acks: int) -> ErrorCode:
        if not self.is_leader:
            return NOT_LEADER
        return ErrorCode.NOT_ENOUGH_REPLICAS if acks == -1 and self.is_under_min_isr else ErrorCode.NONE

    def produce(self) -> None:
        partition, acks, is_transactional = self.partition, self.rng.choice((-1, 1)), self.rng.random() < 0.3
        producer = {"producer_id": 7, "producer_epoch": 0, "base_sequence": self.sequence}
        records = batch(attributes=TRANSACTIONAL_BIT, **producer) if is_transactional else batch()
        assert code_of(partition.append_as_leader, records, AppendOrigin.CLIENT, acks) is self.append_error(
            acks
        )
        if self.append_error(acks):
            return
        if is_transactional and (not self.transactions or len(self.transactions[-1]) == 2):
            self.transactions.append([self.end])
        self.sequence += is_transactional
        offset = self.end = self.end + 1

        def result_of_acks_all() -> ErrorCode | None:
            if not self.is_leader:
                return NOT_LEADER
            if self.is_under_min_isr:
                return ErrorCode.NOT_ENOUGH_REPLICAS_AFTER_APPEND
            return ErrorCode.NONE if self.high_watermark >= offset else None

        def result_of_acks_1() -> ErrorCode | None:
            if self.high_watermark >= offset:
                return ErrorCode.NONE
            return NOT_LEADER if not self.is_leader else None if self.in_doubt else ErrorCode.NONE

        async def wait_until_stored() -> None:
            while not partition.is_stored(offset, 0):
                await partition.waiters.park()

        if acks == -1:
            self.start_wait(result_of_acks_all, partition.wait_high_watermark, offset)
        else:
            assert partition.may_acknowledge(partition.log_end_offset) != self.in_doubt
            self.start_wait(result_of_acks_1, wait_until_stored)

    def end_transaction(self) -> None:
        if self.transactions and len(self.transactions[-1]) == 1:
            marker = EndMarker(True, 0)
            assert code_of(self.partition.append_marker, marker, 7, 0, False) is self.append_error(-1)
            if not self.append_error(-1):
                self.transactions[-1].append(self.end)
                self.end += 1

    def follower_fetch(self) -> None:
        broker_id = self.rng.choice((1, 1, 2, 2, 3))
        start, end = self.fetched.get(broker_id, (0, self.start))
        start, end = (
            self.rng.choice((start, self.start)),
            self.rng.choice((self.end, self.rng.randint(end, self.end))),
        )
        if not self.has_followers or broker_id not in self.replicas:
            code = code_of(record_follower_fetch, self.partition, broker_id, end, start, 1)
            assert code is ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
            return
        may_join = record_follower_fetch(self.partition, broker_id, end, start, 1)
        assert may_join == (broker_id not in self.state.isr and end >= self.partition.high_watermark)
        if end == self.end or (
            end >= self.previous_end.get(broker_id, self.end) and broker_id in self.fetched
        ):
            self.awaited.add(broker_id)
        self.fetched[broker_id], self.previous_end[broker_id] = (start, end), self.end

    def replicate(self) -> None:
        """Append a fetch response from another leader, whose offsets may be ahead of this log."""
        if self.role is not Role.FOLLOWER:
            return
        records = bytearray(batch())
        PREFIX.pack_into(records, 0, self.end, read_header(records).batch_length, self.state.leader_epoch)
        has_batch = self.rng.random() < 0.7
        self.end += has_batch
        high_watermark = self.rng.randint(max(self.end - 3, 0), self.end + 1)
        start = self.rng.choice((0, 0, 0, self.rng.randint(0, high_watermark)))
        self.partition.append_as_follower(bytes(records) * has_batch, high_watermark, start, 0)
        self.high_watermark = max(self.high_watermark, min(high_watermark, self.end))
        self.start = max(self.start, min(start, self.end))

    def delete_records(self) -> None:
        requested = self.rng.choice((-2, -1, 0, self.start + 1, self.high_watermark, self.high_watermark + 1))
        offset = self.high_watermark if requested == -1 else requested
        expected = ErrorCode.NONE if 0 <= offset <= self.high_watermark else ErrorCode.OFFSET_OUT_OF_RANGE
        if self.high_watermark < self.leadership_start and (
            requested == -1 or requested > self.high_watermark
        ):
            expected = ErrorCode.LEADER_NOT_AVAILABLE
            if self.is_leader and requested <= self.end:  # What is known to be committed is deleted at once.
                self.start = max(self.start, self.high_watermark)
        assert code_of(delete_records, self.partition, requested) is (
            expected if self.is_leader else NOT_LEADER
        )
        if not self.is_leader or expected:
            return
        self.start = max(self.start, offset)
        live = (0, 1)

        def result() -> ErrorCode | None:
            if not self.is_leader:
                return NOT_LEADER
            awaited = {*live, *self.state.isr} - {0} if self.has_followers else ()
            return (
                ErrorCode.NONE
                if all(self.fetched.get(each, (-1,))[0] >= offset for each in awaited)
                else None
            )

        self.start_wait(result, wait_low_watermark, self.partition, offset, lambda: live)

    def park_fetch(self) -> None:
        isolation = self.rng.choice(ISOLATIONS if self.has_followers else ISOLATIONS[:2])
        waiter = RecordingWaiter([self.partition], 1, WakeupQueue(), isolation)
        self.fetches.append(
            (waiter, isolation, self.readable_end(isolation), self.role, self.state.leader_epoch)
        )

    def start_wait(
        self,
        expected: Callable[[], ErrorCode | None],
        call: Callable[..., Awaitable[object]],
        *arguments: object,
    ) -> None:
        async def run() -> None:
            try:
                await call(*arguments)
                wait.result = ErrorCode.NONE
            except ApiError as error:
                wait.result = error.code

        self.waits.append(wait := Wait(expected))
        self.nursery.start_soon(run)

    # Checks.

    def check(self) -> None:
        if self.is_leader and not self.is_under_min_isr:
            followers = (self.awaited | {*self.state.isr}) - {0}
            ends = [self.fetched.get(each, (-1, -1))[1] for each in followers]
            self.high_watermark = max(self.high_watermark, min([self.end, *ends]))
        self.check_role()
        self.check_reads()
        self.check_waits()

    def check_role(self) -> None:
        partition, state = self.partition, self.state
        assert (partition.role, partition.is_leader, partition.in_doubt) == (
            self.role,
            self.is_leader,
            self.in_doubt,
        )
        assert (partition.leader_epoch, partition.isr) == (state.leader_epoch, state.isr)
        assert partition.leader == (state.leader if self.role in (Role.LEADER, Role.FOLLOWER) else NO_LEADER)
        assert (partition.followers is not None) == self.has_followers
        assert partition.is_leadership_in_doubt() == (self.has_followers and self.in_doubt)
        assert partition.knows_committed_end == (self.high_watermark >= self.leadership_start)
        assert partition.covers_epoch_start(self.high_watermark) == (
            self.high_watermark >= self.epoch_start or not self.has_followers
        )
        if self.is_leader:
            assert partition.epoch_end_offset(state.leader_epoch) == (state.leader_epoch, self.end)
        codes = [code_of(partition.check_leader, state.leader_epoch + step) for step in (0, 1)]
        assert codes == [ErrorCode.NONE if self.is_leader else NOT_LEADER, ErrorCode.UNKNOWN_LEADER_EPOCH]
        assert code_of(partition.check_leader, -1, True) is ErrorCode.NONE

    def check_reads(self) -> None:
        partition, isolation = self.partition, self.rng.choice(ISOLATIONS)
        offsets = (self.high_watermark, self.readable_end(READ_COMMITTED), self.start)
        assert (partition.high_watermark, partition.last_stable_offset, partition.log_start_offset) == offsets
        end = self.readable_end(isolation)
        latest = offset_lookups.special_offset(partition, offset_lookups.LATEST, isolation)
        assert latest == (-1, end, self.state.leader_epoch)
        offset = self.rng.randint(self.start, self.end)
        max_bytes, min_one = self.rng.choice((0, 1, 1000)), self.rng.random() < 0.5
        read = partition.read(offset, max_bytes, isolation, min_one)
        assert read[1:4] == offsets
        found = [record.offset for record in records_in(read.records)]
        assert found == [*range(offset, end)][: max(len(found), 1) if max_bytes > 1 else min_one]
        bases = [max(segment.base_offset, self.start) for segment in partition.log.segments]
        boundaries = [*bases, self.end][: len(bases) + bool(partition.log.segments[-1].size)][::-1]
        count = self.rng.randint(-1, 4)
        clamped = [min(each, self.high_watermark) for each in boundaries[: max(count, 0)]]
        legacy = offset_lookups.segment_offsets(partition, offset_lookups.LATEST, count, 0)
        assert dict.fromkeys(legacy) == dict.fromkeys(clamped)
        assert legacy == sorted(legacy, reverse=True)

    def check_waits(self) -> None:
        for wait in self.waits:
            # A request need not fail before its timeout when the minimum ISR is lost, as in Kafka.
            if (wait.result, wait.expected()) != (None, ErrorCode.NOT_ENOUGH_REPLICAS_AFTER_APPEND):
                assert wait.result is wait.expected(), wait.expected.__name__
        self.waits = [wait for wait in self.waits if wait.result is None]
        for waiter, isolation, end, role, epoch in self.fetches:
            has_lost_leader = (role is Role.LEADER and not self.is_leader) or self.state.leader_epoch > epoch
            if self.readable_end(isolation) > max(end, self.start) or has_lost_leader:
                assert waiter.is_woken, f"a fetch with isolation level {isolation} has missed its wakeup"
            if waiter.is_woken:
                waiter.close()
        self.fetches = [each for each in self.fetches if not each[0].is_woken]
        assert sum(map(len, self.partition.waiters.fetches)) == len(self.fetches)


@pytest.mark.parametrize("seed", range(12))
async def test_replica_matches_its_model(seed: int) -> None:
    async with trio.open_nursery() as nursery:
        history = History(seeded_random(seed), nursery)
        steps = {
            history.leader_and_isr: 4,
            history.metadata: 1,
            history.lose_session: 3,
            history.resign: 1,
            history.produce: 10,
            history.end_transaction: 2,
            history.follower_fetch: 12,
            history.replicate: 4,
            history.delete_records: 2,
            history.park_fetch: 5,
        }
        await run_history(history.rng, steps, 300, history.check)
        history.partition.close()
    assert history.high_watermark > 0
    assert {wait.result for wait in history.waits} <= {NOT_LEADER}
    assert all(waiter.is_woken for waiter, *_ in history.fetches)
