"""A Produce request that waits for its replicas holds no memory for its records."""

from __future__ import annotations

import gc
import tracemalloc

import pytest
import trio

from pykbroker.core.security.acls import DENY
from pykbroker.server.net import frame_receiver, memory_budget
from tests.support.seeds import seeded_random
from tests.support.world.acls import AUTHORIZER, WRITE, create_acls, topic_acl
from tests.support.world.admin import TOPIC, alter_config, create_topic_on
from tests.support.world.client import topic_data
from tests.support.world.cluster import NO_CRASH_DETECTION
from tests.support.world.decorators import on_cluster
from wire.errors import ErrorCode
from wire.records.compression import Codec
from wire.records.record import Record, build_batch

LEADER, FOLLOWER = 1, 2
SETTINGS = {
    **NO_CRASH_DETECTION,
    "message.max.bytes": "10000000",
    "authorizer.class.name": AUTHORIZER["authorizer.class.name"],
    "allow.everyone.if.no.acl.found": "true",
}


def frame_bytes():
    """Return the size of the receive buffers that are still allocated."""
    snapshot = tracemalloc.take_snapshot().filter_traces([tracemalloc.Filter(True, frame_receiver.__file__)])
    return sum(trace.size for trace in snapshot.traces)


@pytest.mark.parametrize(
    ("size", "codec", "other_topic"),
    [
        (20_000, Codec.NONE, None),
        (500_000, Codec.NONE, None),
        (3_000_000, Codec.NONE, None),
        (3_000_000, Codec.GZIP, None),
        (500_000, Codec.NONE, "missing"),
        (500_000, Codec.NONE, "denied"),
        (20_000, Codec.NONE, "compacted"),
    ],
)
@on_cluster(SETTINGS, within_s=300)
async def test_records_are_freed_once_they_are_in_the_log(cluster, size, codec, other_topic, monkeypatch):
    monkeypatch.setattr(memory_budget, "MAX_SPARE_BYTES", 0)
    await create_topic_on(cluster, "t", LEADER, FOLLOWER)
    await create_acls(cluster, LEADER, topic_acl("denied", WRITE, permission=DENY, principal="User:*"))
    await cluster.produce("t", b"first")
    value = seeded_random(0).randbytes(size)
    data = [topic_data("t", build_batch([Record(0, cluster.record_time_ms(), None, value)], codec=codec))]
    if other_topic == "compacted":  # A worker thread rejects this batch, because it has no key.
        await create_topic_on(cluster, other_topic, LEADER, FOLLOWER)
        assert await alter_config(cluster, LEADER, TOPIC, other_topic, "cleanup.policy", "compact") == 0
        data.append(topic_data(other_topic, build_batch([Record(0, 0, None, value * 5)], codec=Codec.GZIP)))
    elif other_topic:
        data.append(topic_data(other_topic, build_batch([Record(0, 0, None, b"v")])))
    broker = cluster.brokers[LEADER]
    log = broker.replicas.partition("t", 0).log
    responses = []

    async def produce():
        responses.append(
            await cluster.request(LEADER, "Produce", 12, acks=-1, timeout_ms=60_000, topic_data=data)
        )

    cluster.pause(FOLLOWER)
    gc.disable()  # Reference counts alone must free the buffer.
    tracemalloc.start()
    try:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(produce)
            await cluster.wait_until(lambda: log.log_end_offset == 2)
            assert not responses
            assert broker.ports.listeners[0]._budget.produce._held == {}
            assert frame_bytes() < 15_000
            cluster.resume(FOLLOWER)
    finally:
        tracemalloc.stop()
        gc.enable()
    assert responses[0].responses[0].partition_responses[0].error_code == ErrorCode.NONE
    assert await cluster.consume("t", 1) == [value]
