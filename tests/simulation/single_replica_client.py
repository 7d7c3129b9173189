"""A producer for a topic with replication factor 1, which is the brokers' default.

No other broker can lead these partitions, so each must accept writes again whatever its broker has lost. Acknowledged
records must survive as long as the broker's log incarnation stays the same (core/controller/leader_election.py).
"""

from __future__ import annotations

from itertools import count

import trio

from tests.simulation.commit_check import log_lives
from tests.simulation.retrying_client import PAUSE_S, Patient
from tests.simulation.run_context import ALONE, Scene, Surprise
from wire.messages.produce import PartitionProduceData, TopicProduceData
from wire.records.record import Record, build_batch

END_S = 120.0


class Loner(Patient):
    """Of one partition. He sends nothing twice: a record without an answer may be there or not."""

    def __init__(self, scene: Scene, index: int) -> None:
        super().__init__(scene)
        self._index = index
        self._numbers = count()
        # By the life of the logs in which they were acknowledged: offsets and values.
        self._acknowledged: dict[int | None, set[tuple[int, bytes]]] = {}

    async def run(self, until: trio.Event) -> None:
        while not until.is_set():
            await self._write()
            await self._pace.rest(10)

    async def _write(self) -> int | None:
        """The life of the logs in which one more record is acknowledged; None if none is, or it is not known."""
        leader = await self.leader(ALONE, self._index)
        if leader is None:
            return None
        value, life = b"%d" % next(self._numbers), log_lives(self._cluster).get(leader)
        batch = build_batch([Record(0, self._cluster.record_time_ms(), None, value, ())])
        rows = [PartitionProduceData(index=self._index, records=batch)]
        data = [TopicProduceData(name=ALONE, partition_data=rows)]
        answer = await self.ask(leader, "Produce", 9, acks=-1, timeout_ms=3_000, topic_data=data)
        if answer is None or (row := answer.responses[0].partition_responses[0]).error_code:
            self.forget_leader()
            return None
        self._acknowledged.setdefault(life, set()).add((row.base_offset, value))
        return life

    async def finish(self) -> None:
        """Raises: Surprise."""
        self._epoch = -1  # older znodes and a lost disk together know of no later one
        with trio.move_on_after(END_S):
            while (life := await self._write()) is None:  # noqa: ASYNC110 - it asks
                await trio.sleep(PAUSE_S)
            missing, offset = self._acknowledged.get(life, set()), 0
            while missing and offset <= max(missing)[0]:
                found = await self.read(ALONE, self._index, offset)
                missing, offset = missing - {*found}, found[-1][0] + 1 if found else offset
            if missing:
                raise Surprise(f"{ALONE}-{self._index}: these offsets and values are lost: {sorted(missing)}")
            return
        raise Surprise(f"{ALONE}-{self._index} did not become writable and readable again")
