"""The topic `t` with small segments, for tests that damage its replicas."""

from __future__ import annotations

import trio

from tests.support.world import damage
from tests.support.world.client import consume
from tests.support.world.cluster import UNLIMITED_RETENTION
from wire.records.record import Record, build_batch

SETTINGS = UNLIMITED_RETENTION | {
    "offsets.topic.num.partitions": "1",
    "log.retention.check.interval.ms": "1000",
    "log.flush.offset.checkpoint.interval.ms": "1000",
    "log.initial.task.delay.ms": "1000",
    "log.cleaner.backoff.ms": "1000",
    "pykbroker.metrics.listen": "b{id}:9308",
}
VALUES = [b"%027d" % number for number in range(15)]  # four in each segment


async def fill(cluster):
    """Create the topic `t` with `VALUES`, all with one key, and return its preferred leader."""
    settings = {"segment.bytes": "400", "flush.messages": "1", "min.insync.replicas": "2"}
    await cluster.create_topic("t", replicas=len(cluster.brokers), settings=settings)
    leader = await cluster.leader("t")
    for value in VALUES:
        batch = build_batch([Record(0, 0, b"k", value)])
        assert (await cluster.send_batch(leader, "t", batch)).error_code == 0
    await trio.sleep(3)
    return leader


def segment(cluster, node, number, topic="t"):
    return cluster.host(node).disk, damage.segment_files(cluster, node, topic)[number]


async def read_all(cluster):
    async with await cluster.connect(await cluster.leader("t")) as client:
        return await consume(client, "t")


def replica(cluster, node):
    return cluster.brokers[node].replicas.partition("t", 0)


def content(cluster, node):
    """Return the batches of a replica, whatever its segments are."""
    return b"".join(map(cluster.host(node).disk.read, damage.segment_files(cluster, node, "t")))
