"""Compaction removes a key's older value only if the newer one survives a power cut."""

from __future__ import annotations

import pytest
import trio

from tests.support.world.decorators import on_cluster
from tests.support.world.transactional import TransactionalProducer

TOPIC_SETTINGS = {"cleanup.policy": "compact", "segment.bytes": "1048576", "min.cleanable.dirty.ratio": "0"}


@pytest.mark.parametrize("is_another_open", [False, True])
@on_cluster({"log.cleaner.backoff.ms": "500"})
async def test_commit_marker_is_flushed_before_the_older_value_is_removed(cluster, is_another_open):
    """The marker is after the last stable offset if another transaction is open."""
    await cluster.create_topic("t", settings=TOPIC_SETTINGS)
    producer, other = TransactionalProducer(cluster, "me"), TransactionalProducer(cluster, "other")
    for each in producer, other:
        await each.init_transactions(300_000)
    await producer.send("t", 0, keyed=[(b"key", b"old")])
    await producer.end_transaction(True)
    await producer.send("t", 0, keyed=[(b"key", b"new")])
    for _ in range(2):
        await producer.send("t", 0, keyed=[(b"padding", bytes(600_000))])
    if is_another_open:
        await other.send("t", 0, keyed=[(b"other", b"open")])
    replicas = [each.replicas.partition("t", 0) for each in cluster.brokers.values()]
    await trio.sleep(1)
    for each in replicas:
        await each.flush()
    await producer.end_transaction(True)
    await cluster.wait_until(lambda: all(each.log.cleaned_upto > 2 for each in replicas))

    for each in list(cluster.brokers):
        cluster.host(each).crash()
        cluster.kill(each)
    await cluster.start(0, 1, 2)
    records = await producer.read_committed_records("t")
    assert [each.value for each in records if each.key == b"key"] == [b"new"]
