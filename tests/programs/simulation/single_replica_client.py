"""A producer for a topic with replication factor 1, which is the brokers' default.

No other broker can lead these partitions, so each must accept writes again whatever its broker has lost. That may
take an unclean election only if a fault has destroyed data. Acknowledged records must survive. After such a fault,
only those of the broker's current log incarnation must (core/controller/leader_election.py).
"""

from __future__ import annotations

from itertools import count

import trio

from tests.programs.simulation.commit_check import log_incarnations
from tests.programs.simulation.retrying_client import PAUSE_S, RetryingClient
from tests.programs.simulation.run_context import SINGLE_REPLICA_TOPIC, InvariantViolation, RunContext
from wire.messages.elect_leaders import TopicPartitions
from wire.messages.produce import PartitionProduceData, TopicProduceData
from wire.records.record import Record, build_batch

END_S = 120.0


class SingleReplicaProducer(RetryingClient):
    """Writes to one partition without retries, so a record without a response may or may not be stored."""

    def __init__(self, context: RunContext, index: int) -> None:
        super().__init__(context)
        self._index = index
        self._numbers = count()
        # The offsets and values, by the log incarnation and the number of removed logs when they were acknowledged.
        self._acknowledged: dict[tuple[int | None, int], set[tuple[int, bytes]]] = {}

    async def run(self, until: trio.Event) -> None:
        while not until.is_set():
            await self._write()
            await self._pace.rest(10)

    async def _write(self) -> int | None:
        """Write one record, and return the leader's log incarnation if it was acknowledged and that is known."""
        leader = await self.leader(SINGLE_REPLICA_TOPIC, self._index)
        if leader is None:
            return None
        value, incarnation = b"%d" % next(self._numbers), log_incarnations(self._cluster).get(leader)
        removals = self._removals()
        batch = build_batch([Record(0, self._cluster.record_time_ms(), None, value, ())])
        rows = [PartitionProduceData(index=self._index, records=batch)]
        data = [TopicProduceData(name=SINGLE_REPLICA_TOPIC, partition_data=rows)]
        response = await self.request(leader, "Produce", 9, acks=-1, timeout_ms=3_000, topic_data=data)
        if response is None or (row := response.responses[0].partition_responses[0]).error_code:
            self.forget_leader()
            return None
        self._acknowledged.setdefault((incarnation, removals), set()).add((row.base_offset, value))
        return incarnation

    def _removals(self) -> int:
        """Return how often the only replica was removed with one log directory, which does not end the incarnation."""
        return self._context.removed_logs[f"{SINGLE_REPLICA_TOPIC}-{self._index}"]

    async def _accept_loss(self) -> None:
        """Run the unclean election that the manual prescribes, if the partition waits for a lost log."""
        for broker in list(self._cluster.brokers.values()):
            image = broker.metadata.image
            partition = image.partition(SINGLE_REPLICA_TOPIC, self._index)
            if image.controller_id == broker.id and partition is not None and not partition.isr:
                rows = [TopicPartitions(topic=SINGLE_REPLICA_TOPIC, partitions=[self._index])]
                await self.request(
                    broker.id, "ElectLeaders", 2, election_type=1, topic_partitions=rows, timeout_ms=4_000
                )

    async def finish(self) -> None:
        """Check that the partition accepts writes, and has the acknowledged records."""
        # The leader epoch can go back after a restore of the metadata together with a lost disk.
        self._epoch = -1
        with trio.move_on_after(END_S):
            while (incarnation := await self._write()) is None:
                if self._context.has_destroyed_data:
                    await self._accept_loss()
                await trio.sleep(PAUSE_S)
            if self._context.has_destroyed_data:
                missing = self._acknowledged.get((incarnation, self._removals()), set())
            else:
                missing = set().union(*self._acknowledged.values())
            offset = 0
            while missing and offset <= max(missing)[0]:
                found = await self.read(SINGLE_REPLICA_TOPIC, self._index, offset)
                missing, offset = missing - {*found}, found[-1][0] + 1 if found else offset
            if missing:
                raise InvariantViolation(
                    f"{SINGLE_REPLICA_TOPIC}-{self._index}: these offsets and values are lost: {sorted(missing)}"
                )
            return
        raise InvariantViolation(
            f"{SINGLE_REPLICA_TOPIC}-{self._index} did not become writable and readable again"
        )
