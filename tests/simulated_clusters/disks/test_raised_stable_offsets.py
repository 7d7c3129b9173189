"""Tests of transaction indexes with a last stable offset that is too high, as an Apache Kafka follower writes it."""

from __future__ import annotations

import pytest
import trio

from pykbroker.log.segments.index import ABORTED_ENTRY
from pykbroker.log.verification.marking import mark_log
from pykbroker.log.verification.verifier import LogVerifier
from pykbroker.server.upkeep.repair.scan_progress import read_progress
from tests.support.world import damage
from tests.support.world.damaged_topic import VALUES, replica
from tests.support.world.scanning import start_scan, with_stopped_scan
from tests.support.world.transactional import TransactionalProducer


async def start_producers(cluster):
    await cluster.create_topic("t", replicas=3, settings={"segment.bytes": "400"})
    producers = [TransactionalProducer(cluster, name) for name in ("first", "second")]
    for producer in producers:
        await producer.init_transactions()
    return producers


async def fill_segments(cluster):
    for value in VALUES:
        await cluster.produce("t", value)
    await trio.sleep(3)


def index_paths(cluster, node):
    return [path for path in damage.log_files(cluster, node, "t") if path.endswith(".txnindex")]


def set_first_stable_offset(cluster, node, offset):
    inode = cluster.host(node).disk.inode(index_paths(cluster, node)[0])
    inode.data[ABORTED_ENTRY.size - 8 : ABORTED_ENTRY.size] = offset.to_bytes(8, "big")
    inode.fsync()
    for segment in replica(cluster, node).log.segments:
        segment.aborted.evict()


@pytest.mark.parametrize("has_open_transaction", [False, True])
@with_stopped_scan
async def test_raised_stable_offset_is_marked_unless_kafka_may_have_written_it(cluster, has_open_transaction):
    await cluster.create_topic("t", replicas=3, settings={"segment.bytes": "400"})
    aborting = TransactionalProducer(cluster, "aborting")
    other = TransactionalProducer(cluster, "other")
    await aborting.init_transactions()
    await other.init_transactions()
    await aborting.send("t", 0, b"x")
    if has_open_transaction:
        await other.send("t", 0, b"y")
    await aborting.end_transaction(committed=False)
    for value in VALUES:
        await cluster.produce("t", value)
    await trio.sleep(3)

    disk = cluster.host(0).disk
    (path,) = [each for each in damage.log_files(cluster, 0, "t") if each.endswith(".txnindex")]
    damage.flip_bit(disk, path, position=-1, mask=8)  # The entry ends with its last stable offset.
    await start_scan(cluster, 0)
    await cluster.wait_until(lambda: read_progress(disk, "/data/log").finished_ms, 120)

    report = LogVerifier(disk, lambda size: None, lambda: None).verify(damage.log_path(cluster, "t"))
    assert "index" in [finding.kind for finding in report.findings]
    assert bool(damage.markers(cluster, 0, "t")) == has_open_transaction
    mark_log(disk, report)
    assert bool(damage.markers(cluster, 0, "t")) == has_open_transaction


@pytest.mark.parametrize("has_kafka_entry", [False, True])
@with_stopped_scan
async def test_lost_abort_in_the_next_segment_is_marked(cluster, has_kafka_entry):
    first, second = await start_producers(cluster)
    await first.send("t", 0, b"aborted")
    await first.end_transaction(committed=False)
    await trio.sleep(1)
    await first.send("t", 0, b"aborted")
    await second.send("t", 0, b"aborted")
    await fill_segments(cluster)
    await first.end_transaction(committed=False)
    await second.end_transaction(committed=False)
    await fill_segments(cluster)

    leader = await cluster.leader("t")
    disk = cluster.host(leader).disk
    for path in index_paths(cluster, leader)[1:]:
        disk.unlink(path)
    set_first_stable_offset(cluster, leader, 3 if has_kafka_entry else 2)
    assert (2, b"aborted") in await first.read_committed("t")
    await start_scan(cluster, leader)
    await cluster.wait_until(lambda: read_progress(disk, "/data/log").finished_ms, 200)
    assert damage.markers(cluster, leader, "t")


@pytest.mark.parametrize("cause", ["Kafka follower", "flipped bit"])
@with_stopped_scan
async def test_raised_stable_offset_exposes_no_aborted_record(cluster, cause):
    first, second = await start_producers(cluster)
    for _ in range(2):
        await first.send("t", 0, b"aborted")
        await first.end_transaction(committed=False)
        await trio.sleep(1)
    if cause == "Kafka follower":
        await second.send("t", 0, b"open")
    await fill_segments(cluster)

    leader = await cluster.leader("t")
    # Kafka writes the first offset of the other producer's transaction.
    set_first_stable_offset(cluster, leader, 4 if cause == "Kafka follower" else 2 + 2**20)
    assert b"aborted" not in [value for _, value in await first.read_committed("t")]
