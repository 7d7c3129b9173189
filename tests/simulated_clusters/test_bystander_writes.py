"""An operation on many partitions delays the writes to other topics about as much as one on few.

The disks and the network have latency, so a flush or a round trip per partition or per request shows in virtual time.
"""

from contextlib import suppress

import pytest
import trio

from tests.support.seeds import seeded_world
from tests.support.world.cluster import UNLIMITED_RETENTION, Cluster
from wire.messages.alter_partition_reassignments import ReassignablePartition, ReassignableTopic
from wire.messages.produce import PartitionProduceData, TopicProduceData
from wire.records.record import Record, build_batch

SETTINGS = UNLIMITED_RETENTION | {"auto.leader.rebalance.enable": "false", "min.insync.replicas": "2"}
NETWORK_S = 0.01
DISK_S = 0.008
BATCH = build_batch([Record(0, 0, None, b"v")])


class Operations:
    """Runs operations on the topic `many`, while the topics that were created before and after it are written."""

    def __init__(self, cluster, count):
        self.cluster = cluster
        self.count = count
        self.node = cluster.others(cluster.controller)[0]
        self.waits = []

    async def write(self, topic, index, is_done):
        while not is_done.is_set():
            began = trio.current_time()
            while not await self.try_write(topic, index):  # noqa: ASYNC110 - it sends requests
                await trio.sleep(0.005)
            self.waits.append(trio.current_time() - began)

    async def try_write(self, topic, index):
        leader = self.cluster.partition(topic, index, known_by=self.cluster.controller).leader
        with suppress(OSError, trio.BrokenResourceError):
            return not (await self.cluster.send_batch(leader, topic, BATCH, index)).error_code
        return False

    async def longest_write(self, operation, topics):
        self.waits.clear()
        is_done = trio.Event()
        async with trio.open_nursery() as nursery:
            for topic in topics:
                for index in range(3):
                    nursery.start_soon(self.write, topic, index, is_done)
            await trio.sleep(0.1)
            await operation()
            await trio.sleep(0.5)
            is_done.set()
        return round(max(self.waits), 3)

    def states(self):
        return self.cluster.brokers[self.cluster.controller].metadata.image.topics["many"].partitions

    async def wait_until_in_sync(self):
        await self.cluster.wait_until(
            lambda: all(len(each.isr) == len(each.replicas) for each in self.states())
        )

    async def fill(self):
        for leader in self.cluster.brokers:
            rows = [
                PartitionProduceData(index=each.index, records=BATCH)
                for each in self.states()
                if each.leader == leader
            ]
            topics = [TopicProduceData(name="many", partition_data=rows)]
            response = await self.cluster.request(
                leader, "Produce", 9, acks=-1, timeout_ms=30_000, topic_data=topics
            )
            assert not any(row.error_code for row in response.responses[0].partition_responses)

    async def creation(self):
        await self.cluster.create_topic("many", self.count)

    async def stop(self):
        await self.cluster.stop(self.node)

    async def start(self):
        await self.cluster.start(self.node)
        await self.wait_until_in_sync()

    async def election(self):
        await self.cluster.request_controller("ElectLeaders", topic_partitions=None, timeout_ms=60_000)
        assert all(each.leader == each.replicas[0] for each in self.states())

    async def reassignment(self):
        """Remove each partition's leader, and add it again."""
        original = self.states()
        for first in (1, 0):
            rows = [
                ReassignablePartition(partition_index=each.index, replicas=each.replicas[first:])
                for each in original
            ]
            topics = [ReassignableTopic(name="many", partitions=rows)]
            await self.cluster.request_controller(
                "AlterPartitionReassignments", topics=topics, timeout_ms=60_000
            )
            await self.wait_until_in_sync()
            assert {len(each.replicas) for each in self.states()} == {3 - first}

    async def deletion(self):
        await self.cluster.delete_topic("many")


def longest_writes(count):
    """Return the longest write during each operation on `count` partitions."""
    world = seeded_world(delay=lambda start, end: 0.001 if "client" in (start, end) else NETWORK_S)
    world.work_s = lambda host: DISK_S

    async def main():
        async with Cluster.running(world, 3, **SETTINGS) as cluster:
            operations = Operations(cluster, count)
            await cluster.create_topic("first", 3)
            await trio.sleep(1)
            longest = {"creation": await operations.longest_write(operations.creation, ["first"])}
            await cluster.create_topic("last", 3)
            await operations.fill()
            for name in ("stop", "start", "election", "reassignment", "deletion"):
                longest[name] = await operations.longest_write(getattr(operations, name), ["first", "last"])
        return longest

    return world.run(main)


@pytest.mark.slower
def test_longest_write_barely_grows_from_200_to_1000_partitions():
    few = longest_writes(200)
    many = longest_writes(1000)
    allowance_s = 3 * 2 * NETWORK_S  # A write can meet a change at a better or a worse moment.
    grown = {name: (few[name], many[name]) for name in few if many[name] > few[name] + allowance_s}
    assert grown == {}
