"""Fill the disks of an in-memory cluster with one topic, and free them by one of the usual means."""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress

import trio

from tests.support.world.admin import TOPIC, alter_config, delete_records
from tests.support.world.client import send_batch
from tests.support.world.cluster import Cluster
from wire.errors import ErrorCode
from wire.records.record import Record, build_batch

# The simulation deletes the topics with this prefix after it has filled the disks with them.
BULK_PREFIX = "bulk-"
FREE_BYTES = 13_000_000  # The broker keeps 4 MiB of that as its margin.
EXPIRY_S = 150
MEANS = ("retention.ms", "retention.bytes", "expiry", "DeleteRecords", "DeleteTopics")
SMALL_SEGMENT_BYTES, LARGE_SEGMENT_BYTES = 1_100_000, 1 << 30
LOST_CONNECTION = (OSError, trio.BrokenResourceError)


class SingleBroker(Cluster):
    """One broker with the embedded metadata store."""

    def new_broker(self, broker_id, overrides=None):
        self.settings.pop("zookeeper.connect", None)
        self.settings |= {name: "1" for name in self.settings if name.endswith("replication.factor")}
        self.settings["default.replication.factor"] = "1"
        return super().new_broker(broker_id)


def topic_settings(means: str, segment_bytes: int) -> dict[str, str]:
    """Return the settings of the topic that fills the disks. retention.bytes needs a log of several segments."""
    return {
        "segment.bytes": str(SMALL_SEGMENT_BYTES if means == "retention.bytes" else segment_bytes),
        "retention.ms": str(EXPIRY_S * 1000 if means == "expiry" else -1),
    }


async def fill(
    cluster: Cluster, topic: str, brokers: Iterable[int], acks: int = -1, timestamp_ms: int | None = None
) -> None:
    """Limit the disks of these brokers, and write to the topic until they reject it. Other programs then take the margin.

    The records have `timestamp_ms`, or by default the time at which they are sent.
    """
    disks = [cluster.host(each).disk for each in brokers]
    for disk in disks:
        disk.capacity = disk.used_bytes + FREE_BYTES
    for size in (300_000, 10_000):
        for _ in range(FREE_BYTES // 300_000 + 5):
            batch = build_batch([Record(0, timestamp_ms or cluster.record_time_ms(), None, bytes(size))])
            with suppress(*LOST_CONNECTION), trio.move_on_after(2):
                await cluster.send_batch(
                    await cluster.leader(topic), topic, batch, acks=acks, timeout_ms=1000
                )
    for disk in disks:
        if disk.room(FREE_BYTES) < FREE_BYTES // 2:  # A follower that lags has too little to free.
            disk.capacity = disk.used_bytes


async def free(cluster: Cluster, topic: str, means: str) -> None:
    """Apply one of MEANS, and retry as an administrator would until the cluster has accepted it."""
    while True:
        with suppress(*LOST_CONNECTION), trio.move_on_after(30):
            if await _request(cluster, topic, means) in (
                ErrorCode.NONE,
                ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
            ):
                return
        await trio.sleep(1)


async def _request(cluster: Cluster, topic: str, means: str) -> int:
    if means == "expiry":
        await trio.sleep(1)
        return ErrorCode.NONE
    if means == "DeleteRecords":
        return await delete_records(cluster, topic)
    if means == "DeleteTopics":
        response = await cluster.request_controller("DeleteTopics", 5, topic_names=[topic], timeout_ms=10_000)
        return response.responses[0].error_code
    return await alter_config(cluster, min(cluster.brokers), TOPIC, topic, means, "1000")


async def write(
    cluster: Cluster, topic: str, size: int = 200_000, index: int = 0, client_id: str = "test"
) -> ErrorCode:
    """Send one batch with `acks=all`, without retries, and return its error code."""
    batch = build_batch([Record(0, cluster.record_time_ms(), None, bytes(size))])
    async with await cluster.connect(await cluster.leader(topic, index), client_id) as client:
        row = await send_batch(client, topic, batch, index, timeout_ms=10_000)
    return ErrorCode(row.error_code)


async def flood(cluster: Cluster, topic: str, megabytes: int, partitions: int = 1) -> set[ErrorCode]:
    """Write as the client `runaway`, at about 10 MB/s, and return the error codes."""
    codes = set()
    for number in range(5 * megabytes):
        codes.add(await write(cluster, topic, index=number % partitions, client_id="runaway"))
        await trio.sleep(0.02)
    return codes
