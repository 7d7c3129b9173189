"""An operator who keeps moving two partitions and their leaders, while producers write with acks=1 and with acks=all.

One partition has a single replica, under min.insync.replicas=2, and the other has two or three. They move during the
faults, and again when the cluster is calm. The checks:

1. A record that was acknowledged with acks=all survives, unless a fault has destroyed data before the calm moves.
2. The calm moves lose no record that was acknowledged with acks=1 either. The exception is a leader that responds so
   slowly that the controller replaces it anyway, and logs that.
3. The calm moves never make the single replica reject acks=all for lack of in-sync replicas.
4. Every calm move ends.
5. On a fast network, moves and a controlled shutdown store no write that fails, even with several requests in flight. A
   producer without idempotence would repeat that write, and so duplicate it.
"""

from __future__ import annotations

import logging
import math
import random
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Sequence
from contextlib import asynccontextmanager, contextmanager
from itertools import count
from typing import Any

import trio

from pykbroker.core.cluster.image import PartitionImage
from pykbroker.server.controller import planned_changes
from tests.programs.simulation.commit_check import log_incarnations
from tests.programs.simulation.retrying_client import PAUSE_S, RetryingClient
from tests.programs.simulation.run_context import BROKERS, MOVING_TOPIC, InvariantViolation, RunContext
from tests.support.world.client import topic_data
from wire.errors import ErrorCode
from wire.messages.alter_partition_reassignments import ReassignablePartition, ReassignableTopic
from wire.messages.elect_leaders import TopicPartitions
from wire.records.record import Record, build_batch

SINGLE, REPLICATED = PARTITIONS = range(2)
# A fetch returns at most one segment. With tiny ones, a distant replica would never catch up with the writers.
SETTINGS = {"segment.bytes": str(1 << 20)}
CALM_MOVES = 4
END_S = 180.0
WRITE_PAUSE_S = 0.005
IN_FLIGHT = 4
SETTLE_S = 10.0
TOO_FEW_REPLICAS = ErrorCode.NOT_ENOUGH_REPLICAS, ErrorCode.NOT_ENOUGH_REPLICAS_AFTER_APPEND


class Writer(RetryingClient):
    """Writes to one partition without retries.

    Attributes:
        acknowledged: The time of each acknowledgement, by offset and value.
        failed: The values that got an error or no response.
        errors: The error codes of the responses.
    """

    def __init__(self, context: RunContext, index: int, acks: int) -> None:
        super().__init__(context)
        self.index = index
        self.acks = acks
        self.acknowledged: dict[tuple[int, bytes], float] = {}
        self.failed: set[bytes] = set()
        self.errors: set[int] = set()
        self._numbers = count()

    async def write(self, in_flight: int = 1) -> bool:
        """Send this many requests with one record each, and return whether all were acknowledged."""
        leader = await self.leader(MOVING_TOPIC, self.index)
        if leader is None:
            return False
        values = [b"%d with acks=%d" % (next(self._numbers), self.acks) for _ in range(in_flight)]
        responses = await self.request_all(leader, "Produce", 9, [self._request(each) for each in values])

        failed = set(values)
        for value, response in zip(values, responses, strict=False):
            row = response.responses[0].partition_responses[0]
            if row.error_code:
                self.errors.add(row.error_code)
                self.forget_leader()
            else:
                self.acknowledged[row.base_offset, value] = trio.current_time()
                failed.remove(value)
        self.failed |= failed
        return not failed

    def _request(self, value: bytes) -> dict[str, Any]:
        batch = build_batch([Record(0, self._cluster.record_time_ms(), None, value, ())])
        return {
            "acks": self.acks,
            "timeout_ms": 3_000,
            "topic_data": [topic_data(MOVING_TOPIC, batch, self.index)],
        }

    async def write_slowly(self) -> None:
        while True:
            await self.write()
            await self._pace.rest(10)

    async def write_fast(self) -> None:
        while True:
            await self.write()
            await trio.sleep(WRITE_PAUSE_S if self.acks == 1 else 10 * WRITE_PAUSE_S)

    async def write_pipelined(self) -> None:
        while True:
            is_acknowledged = await self.write(IN_FLIGHT)
            await trio.sleep(WRITE_PAUSE_S if is_acknowledged and self.acks == -1 else 10 * WRITE_PAUSE_S)

    async def disconnect(self) -> None:
        """Close the connections, on which the response to a cancelled request may still arrive."""
        while self._streams:
            await trio.aclose_forcefully(self._streams.popitem()[1])

    async def wait_until_writable(self) -> None:
        self._epoch = -1  # The leader epoch can go back after a restore of the metadata.
        while not await self.write():  # noqa: ASYNC110 - it sends requests
            await trio.sleep(PAUSE_S)
        self.errors.clear()

    async def check_stored(self, since_s: float) -> None:
        """Check the records that were acknowledged since then. A later record must have been committed."""
        missing = {record for record, at_s in self.acknowledged.items() if at_s >= since_s}
        offset = min(missing, default=(0,))[0]
        while missing and offset <= max(missing)[0]:
            found = await self.read(MOVING_TOPIC, self.index, offset)
            missing -= {*found}
            offset = found[-1][0] + 1 if found else offset
        if missing:
            raise InvariantViolation(f"{MOVING_TOPIC}-{self.index}: a move has lost {sorted(missing)}")

    async def check_failed_not_stored(self, start: int, end: int) -> None:
        """Check that no failed write is between these offsets, which must be committed."""
        offset = start
        while offset < end:
            found = await self.read(MOVING_TOPIC, self.index, offset)
            if stored := [record for record in found if record[1] in self.failed]:
                raise InvariantViolation(
                    f"{MOVING_TOPIC}-{self.index}: a planned change has failed the stored writes {stored}, so their"
                    " retries would be duplicates"
                )
            offset = found[-1][0] + 1 if found else offset


class MovingClient(RetryingClient):
    def __init__(self, context: RunContext) -> None:
        super().__init__(context)
        self._rng = random.Random(f"{context.seed} moves")
        self._writers = [Writer(context, index, acks) for index in PARTITIONS for acks in (1, -1)]
        self._first_incarnations = log_incarnations(self._cluster)

    async def run(self, until: trio.Event) -> None:
        async with trio.open_nursery() as nursery:
            for writer in self._writers:
                nursery.start_soon(writer.write_slowly)
            while not until.is_set():
                await self._reassign(self._draw_targets())
                with trio.move_on_after(self._rng.uniform(1, 8)):
                    await until.wait()
                await self._elect()
            nursery.cancel_scope.cancel()
        for writer in self._writers:
            await writer.disconnect()

    async def finish(self) -> None:
        with trio.move_on_after(END_S * (CALM_MOVES + 4)):
            await self._recover_partitions_without_logs()
            await self._move(self._draw_targets())
            for writer in self._writers:
                await writer.wait_until_writable()
            calm_since_s = trio.current_time()
            with silent_leader_times() as silent_s:
                async with self._writing(Writer.write_fast):
                    for _ in range(CALM_MOVES):
                        await self._move(self._draw_targets())
            await self._check(calm_since_s, max([calm_since_s, *silent_s]))
            with self._context.latencies.fast():
                await self._check_no_duplicates()
            return
        raise InvariantViolation(f"{MOVING_TOPIC} did not become writable and readable again")

    async def _recover_partitions_without_logs(self) -> None:
        """Run the unclean election that the manual prescribes when the only in-sync replica has lost its disk."""
        while lost := [each.index for each in self._states() if not each.isr]:
            self._log(f"electing unclean leaders for the partitions {lost} of {MOVING_TOPIC}")
            rows = [TopicPartitions(topic=MOVING_TOPIC, partitions=lost)]
            await self._request_controller("ElectLeaders", 2, election_type=1, topic_partitions=rows)
            await trio.sleep(PAUSE_S)

    @asynccontextmanager
    async def _writing(self, write: Callable[[Writer], Awaitable[None]]) -> AsyncIterator[None]:
        async with trio.open_nursery() as nursery:
            for writer in self._writers:
                nursery.start_soon(write, writer)
            yield
            nursery.cancel_scope.cancel()
        for writer in self._writers:
            await writer.disconnect()

    async def _check_no_duplicates(self) -> None:
        # Connections lose responses until the run is quiet, and slow messages may still be under way.
        await trio.sleep(SETTLE_S)
        await self._cluster.wait_until(lambda: self._pace.is_quiet)
        since_s = trio.current_time()
        starts = await self._committed_ends()
        for writer in self._writers:
            writer.failed.clear()

        async with self._writing(Writer.write_pipelined):
            await self._move(self._draw_targets())
            # With two replicas, a shutdown would leave fewer than min.insync.replicas, which fails the appended writes.
            targets = self._rng.sample(BROKERS, 1), self._rng.sample(BROKERS, len(BROKERS))
            await self._move(targets)
            stopped = self._rng.choice((targets[REPLICATED][0], self._rng.choice(BROKERS)))
            self._log(f"--- restarting broker {stopped}")
            await self._cluster.stop(stopped)
            await self._cluster.start(stopped)
            await self._move(targets)

        ends = await self._committed_ends()
        for writer in self._writers:
            await writer.check_failed_not_stored(starts[writer.index], ends[writer.index])
            await writer.check_stored(since_s)

    async def _committed_ends(self) -> dict[int, int]:
        """Commit a record in each partition, and return the offsets after them."""
        ends = {}
        for writer in self._writers:
            if writer.acks == -1:
                await writer.wait_until_writable()
                offset, _ = next(reversed(writer.acknowledged))
                ends[writer.index] = offset + 1
        return ends

    async def _check(self, calm_since_s: float, responsive_since_s: float) -> None:
        context = self._context
        has_lost_data = context.has_destroyed_data and (
            context.restored_backup
            or context.removed_logs.total() > 0
            or log_incarnations(self._cluster) != self._first_incarnations
        )
        for writer in self._writers:
            if writer.index == SINGLE and not writer.errors.isdisjoint(TOO_FEW_REPLICAS):
                raise InvariantViolation(f"{MOVING_TOPIC}-{SINGLE} lacked in-sync replicas during its move")
        for writer in self._writers:
            if writer.acks == -1:
                await writer.wait_until_writable()
        for writer in self._writers:
            if writer.acks == 1:
                await writer.check_stored(responsive_since_s)
            else:
                await writer.check_stored(calm_since_s if has_lost_data else 0)

    def _draw_targets(self) -> Sequence[list[int]]:
        return self._rng.sample(BROKERS, 1), self._rng.sample(BROKERS, self._rng.choice((2, 3)))

    async def _move(self, targets: Sequence[list[int]]) -> None:
        """Return when the partitions have these replicas, all in sync, and their preferred leaders."""
        with trio.move_on_after(END_S):
            while not await self._reassign(targets):  # noqa: ASYNC110 - it sends requests
                await trio.sleep(PAUSE_S)
            await self._cluster.wait_until(lambda: self._are_in_sync_on(targets), math.inf)
            while any(each.leader != targets[each.index][0] for each in self._states()):
                await self._elect()
                await trio.sleep(0.02)
            return
        raise InvariantViolation(f"{MOVING_TOPIC} did not move to {targets}: {self._states()}")

    def _are_in_sync_on(self, targets: Sequence[list[int]]) -> bool:
        return all({*each.isr} == {*each.replicas} == {*targets[each.index]} for each in self._states())

    def _states(self) -> Sequence[PartitionImage]:
        return [self._cluster.partition(MOVING_TOPIC, index) for index in PARTITIONS]

    async def _reassign(self, targets: Sequence[list[int]]) -> bool:
        rows = [ReassignablePartition(partition_index=index, replicas=targets[index]) for index in PARTITIONS]
        response = await self._request_controller(
            "AlterPartitionReassignments", 0, topics=[ReassignableTopic(name=MOVING_TOPIC, partitions=rows)]
        )
        self._log(f"reassigning {MOVING_TOPIC} to {targets}")
        if response is None or response.error_code:
            return False
        return not any(row.error_code for row in response.responses[0].partitions)

    async def _elect(self) -> None:
        rows = [TopicPartitions(topic=MOVING_TOPIC, partitions=[REPLICATED])]
        await self._request_controller("ElectLeaders", 2, election_type=0, topic_partitions=rows)

    async def _request_controller(self, api: str, version: int, **fields):
        known = await self.request(self._rng.choice(BROKERS), "Metadata", 9, topics=[])
        if known is None or known.controller_id < 0:
            return None
        return await self.request(known.controller_id, api, version, timeout_ms=4_000, **fields)


@contextmanager
def silent_leader_times() -> Iterator[list[float]]:
    """Collect, for each leader that the controller replaces without its response, the time by which it surely knows."""
    times: list[float] = []

    def record(entry: logging.LogRecord) -> bool:
        times.append(trio.current_time() + 10)
        return True

    logger = logging.getLogger(planned_changes.__name__)
    logger.addFilter(record)
    try:
        yield times
    finally:
        logger.removeFilter(record)
