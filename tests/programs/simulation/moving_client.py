"""An operator who keeps moving two partitions and their leaders, while producers write with acks=1 and with acks=all.

One partition has a single replica, under min.insync.replicas=2, and the other has two or three. They move during the
faults, and again when the cluster is calm. The checks:

1. A record that was acknowledged with acks=all survives, unless a fault has destroyed data before the calm moves.
2. The calm moves lose no record that was acknowledged with acks=1 either. The exception is a leader that responds so
   slowly that the controller replaces it anyway, and logs that.
3. The calm moves never make the single replica reject acks=all for lack of in-sync replicas.
4. Every calm move ends.
"""

from __future__ import annotations

import logging
import math
import random
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from itertools import count

import trio

from pykbroker.core.cluster.image import PartitionImage
from pykbroker.server.controller import planned_changes
from tests.programs.simulation.commit_check import log_incarnations
from tests.programs.simulation.retrying_client import PAUSE_S, RetryingClient
from tests.programs.simulation.run_context import BROKERS, MOVING_TOPIC, InvariantViolation, RunContext
from wire.errors import ErrorCode
from wire.messages.alter_partition_reassignments import ReassignablePartition, ReassignableTopic
from wire.messages.elect_leaders import TopicPartitions
from wire.messages.produce import PartitionProduceData, TopicProduceData
from wire.records.record import Record, build_batch

SINGLE, REPLICATED = PARTITIONS = range(2)
# A fetch returns at most one segment. With tiny ones, a distant replica would never catch up with the writers.
SETTINGS = {"segment.bytes": str(1 << 20)}
CALM_MOVES = 4
END_S = 180.0
WRITE_PAUSE_S = 0.005
TOO_FEW_REPLICAS = ErrorCode.NOT_ENOUGH_REPLICAS, ErrorCode.NOT_ENOUGH_REPLICAS_AFTER_APPEND


class Writer(RetryingClient):
    """Writes to one partition without retries.

    Attributes:
        acknowledged: The time of each acknowledgement, by offset and value.
        errors: The error codes of the responses.
    """

    def __init__(self, context: RunContext, index: int, acks: int) -> None:
        super().__init__(context)
        self.index = index
        self.acks = acks
        self.acknowledged: dict[tuple[int, bytes], float] = {}
        self.errors: set[int] = set()
        self._numbers = count()

    async def write(self) -> bool:
        """Write one record, and return whether it was acknowledged."""
        leader = await self.leader(MOVING_TOPIC, self.index)
        if leader is None:
            return False
        value = b"%d with acks=%d" % (next(self._numbers), self.acks)
        batch = build_batch([Record(0, self._cluster.record_time_ms(), None, value, ())])
        data = [
            TopicProduceData(
                name=MOVING_TOPIC, partition_data=[PartitionProduceData(index=self.index, records=batch)]
            )
        ]
        response = await self.request(leader, "Produce", 9, acks=self.acks, timeout_ms=3_000, topic_data=data)
        if response is None:
            return False
        row = response.responses[0].partition_responses[0]
        if row.error_code:
            self.errors.add(row.error_code)
            self.forget_leader()
            return False
        self.acknowledged[row.base_offset, value] = trio.current_time()
        return True

    async def write_slowly(self) -> None:
        while True:
            await self.write()
            await self._pace.rest(10)

    async def write_fast(self) -> None:
        while True:
            await self.write()
            await trio.sleep(WRITE_PAUSE_S if self.acks == 1 else 10 * WRITE_PAUSE_S)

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
        with trio.move_on_after(END_S * (CALM_MOVES + 2)):
            await self._recover_partitions_without_logs()
            await self._move(self._draw_targets())
            for writer in self._writers:
                await writer.wait_until_writable()
            calm_since_s = trio.current_time()
            with silent_leader_times() as silent_s:
                await self._move_while_writing()
            await self._check(calm_since_s, max([calm_since_s, *silent_s]))
            return
        raise InvariantViolation(f"{MOVING_TOPIC} did not become writable and readable again")

    async def _recover_partitions_without_logs(self) -> None:
        """Run the unclean election that the manual prescribes when the only in-sync replica has lost its disk."""
        while lost := [each.index for each in self._states() if not each.isr]:
            self._log(f"electing unclean leaders for the partitions {lost} of {MOVING_TOPIC}")
            rows = [TopicPartitions(topic=MOVING_TOPIC, partitions=lost)]
            await self._request_controller("ElectLeaders", 2, election_type=1, topic_partitions=rows)
            await trio.sleep(PAUSE_S)

    async def _move_while_writing(self) -> None:
        async with trio.open_nursery() as nursery:
            for writer in self._writers:
                nursery.start_soon(writer.write_fast)
            for _ in range(CALM_MOVES):
                await self._move(self._draw_targets())
            nursery.cancel_scope.cancel()
        for writer in self._writers:
            await writer.disconnect()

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
