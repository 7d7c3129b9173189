"""Each piece of a log's state is the same after a restart and on another leader, as far as a client can observe it."""

from __future__ import annotations

from typing import Any

import pytest
import trio

from pykbroker.testing.simulated.disk import MemoryDisk
from tests.support.world.admin import TOPIC, alter_config, create_topic_on
from tests.support.world.client import fetch
from tests.support.world.cluster import UNLIMITED_RETENTION, Cluster
from tests.support.world.decorators import on_cluster
from tests.support.world.transactional import ClusterClient, TransactionalProducer
from wire.errors import ErrorCode
from wire.messages.delete_records import DeleteRecordsPartition, DeleteRecordsTopic
from wire.messages.describe_producers import TopicRequest
from wire.messages.list_offsets import ListOffsetsPartition, ListOffsetsTopic
from wire.messages.offset_for_leader_epoch import OffsetForLeaderPartition, OffsetForLeaderTopic
from wire.records.record import Record, build_batch

CHECKPOINT_S = 5
SETTINGS = UNLIMITED_RETENTION | {
    "log.initial.task.delay.ms": "0",
    "log.flush.offset.checkpoint.interval.ms": str(1000 * CHECKPOINT_S),
    "transaction.state.log.num.partitions": "1",
}
EARLIEST, MAX_TIMESTAMP = -2, -3
PRODUCER = 7


class LogWithState:
    """The partition t-0 on the brokers 1 and 2, with every kind of state that a log derives from its batches."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster, self.start_ms = cluster, cluster.record_time_ms()

    async def send(self, sequence: int, epoch: int = 1, after_ms: int = 0) -> tuple[int, int]:
        records = 2 * [Record(0, self.start_ms + after_ms, None, b"idempotent")]
        batch = build_batch(records, producer_id=PRODUCER, producer_epoch=epoch, base_sequence=sequence)
        while True:
            row = await self.cluster.send_batch(await self.cluster.leader("t"), "t", batch)
            if row.error_code != ErrorCode.NOT_LEADER_OR_FOLLOWER:
                return row.error_code, row.base_offset
            await trio.sleep(0.1)

    async def fill(self, segment_ms: int) -> None:
        cluster = self.cluster
        await create_topic_on(cluster, "t", 2, 1)
        assert await alter_config(cluster, 0, TOPIC, "t", "segment.ms", str(segment_ms)) == 0
        await cluster.produce("t", b"deleted", b"in the same batch")
        await self.send(0, epoch=0)
        await cluster.stop(2)  # The next leader epoch begins.
        await cluster.start(2)
        await self.wait_for_isr(1, 2)
        for name in "aborted", "committed", "open":
            await trio.sleep(0.1)
            self.producer = TransactionalProducer(cluster, name, legacy_protocol=name == "committed")
            await self.producer.init_transactions(900_000)
            await self.producer.send("t", 0, name.encode())
            if name != "open":
                await self.producer.end_transaction(name == "committed")
        await self.send(0, after_ms=600_000)  # The highest timestamp is not the last.
        await self.send(2, after_ms=500_000)
        topics = [
            DeleteRecordsTopic(name="t", partitions=[DeleteRecordsPartition(partition_index=0, offset=1)])
        ]
        await cluster.request(1, "DeleteRecords", topics=topics, timeout_ms=10_000)

    async def wait_for_isr(self, *brokers: int) -> None:
        await self.cluster.wait_until(lambda: self.cluster.isr("t") == {*brokers})

    async def observe(self) -> dict[Any, Any]:
        state: dict[Any, Any] = {
            "retry": await self.send(2),  # This also waits for the new leader's high watermark.
            "sequence gap": await self.send(9),
            "former producer epoch": await self.send(2, epoch=0),
            "committed": await ClusterClient(self.cluster).read_committed("t", from_offset=1),
        }
        async with await self.cluster.connect(await self.cluster.leader("t")) as client:
            row = await fetch(client, "t", 1)
            state["offsets"] = row.log_start_offset, row.last_stable_offset, row.high_watermark
            state["deleted"] = (await fetch(client, "t", 0)).error_code
            for timestamp in EARLIEST, MAX_TIMESTAMP, 0, self.start_ms + 1, self.start_ms + 500_000:
                topics: list[Any] = [
                    ListOffsetsTopic(name="t", partitions=[ListOffsetsPartition(timestamp=timestamp)])
                ]
                (row,) = (
                    (await client.request("ListOffsets", 7, replica_id=-1, topics=topics))
                    .topics[0]
                    .partitions
                )
                state["timestamp", timestamp] = row.error_code, row.offset, row.timestamp, row.leader_epoch
            topics = [OffsetForLeaderTopic(topic="t", partitions=[OffsetForLeaderPartition(leader_epoch=0)])]
            (row,) = (await client.request("OffsetForLeaderEpoch", topics=topics)).topics[0].partitions
            state["end of epoch 0"] = row.leader_epoch, row.end_offset
            topics = [TopicRequest(name="t", partition_indexes=[0])]
            (row,) = (await client.request("DescribeProducers", topics=topics)).topics[0].partitions
            # The producer of the first batch has the timestamp 0, and may expire.
            state |= {
                ("producer", each.producer_id): repr(each)
                for each in row.active_producers
                if each.last_timestamp
            }
        return state


async def restart(log: LogWithState) -> None:
    for each in 2, 1:
        await log.cluster.stop(each)
    await log.cluster.start(1, 2)
    await log.wait_for_isr(1, 2)


async def kill(log: LogWithState) -> None:
    await trio.sleep(CHECKPOINT_S + 1)
    log.cluster.kill_all()
    await log.cluster.start(0, 1, 2)
    await log.wait_for_isr(1, 2)


async def lose_derived_files(log: LogWithState) -> None:
    await trio.sleep(CHECKPOINT_S + 1)
    for each in 1, 2:
        files = log.cluster.host(each).disk.contents()
        derived = "index", ".snapshot", "leader-epoch-checkpoint"
        kept = {path: data for path, data in files.items() if not path.endswith(derived)}
        log.cluster.kill(each, disk=MemoryDisk.from_contents(kept))
    await log.cluster.start(1, 2)
    await log.wait_for_isr(1, 2)


async def fail_over(log: LogWithState) -> None:
    log.cluster.kill(1)
    await log.wait_for_isr(2)


async def fail_over_to_restarted_follower(log: LogWithState) -> None:
    log.cluster.kill(2)
    await log.wait_for_isr(1)
    await log.cluster.start(2)
    await log.wait_for_isr(1, 2)
    await fail_over(log)


async def truncate_and_lead_again(log: LogWithState) -> None:
    """The leader forgets a batch that only it had, with a new producer epoch and the highest timestamp."""
    log.cluster.isolate(1)
    with trio.move_on_after(0.1):
        await log.send(0, epoch=2, after_ms=700_000)
    assert log.cluster.brokers[1].replicas.partition("t", 0).log.log_end_offset == 15
    await fail_over(log)
    log.cluster.heal()
    await log.cluster.start(1)
    await log.wait_for_isr(1, 2)
    await log.cluster.stop(2)


async def reassign(log: LogWithState) -> None:
    await log.cluster.reassign("t", 0)
    await log.wait_for_isr(0)


@pytest.mark.slower(keep=3)
@pytest.mark.parametrize("segment_ms", [10**15, 1], ids=["one segment", "many segments"])
@pytest.mark.parametrize(
    "transition",
    [
        restart,
        kill,
        lose_derived_files,
        fail_over,
        fail_over_to_restarted_follower,
        truncate_and_lead_again,
        reassign,
    ],
)
@on_cluster(SETTINGS, within_s=300)
async def test_log_state_survives(cluster: Cluster, transition: Any, segment_ms: int) -> None:
    log = LogWithState(cluster)
    await log.fill(segment_ms)
    before = await log.observe()
    assert (before["offsets"], before["retry"], before["end of epoch 0"]) == (
        (1, 8, 13),
        (ErrorCode.NONE, 11),
        (0, 4),
    )
    await transition(log)
    assert await log.observe() == before
    assert await log.send(4) == (ErrorCode.NONE, 13)
    await log.producer.end_transaction(committed=False)
    await log.producer.init_transactions()  # This waits for the marker.
    assert [offset for offset, _ in await log.producer.read_committed("t", from_offset=8)] == [*range(9, 15)]
