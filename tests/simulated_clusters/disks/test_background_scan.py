"""The background scan marks damage that no client reads, and nothing else."""

from __future__ import annotations

import errno

import pytest
import trio

from pykbroker.server.upkeep.repair.log_scan import MIN_CHARGE_BYTES
from pykbroker.server.upkeep.repair.scan_files import ScannedSegment
from pykbroker.server.upkeep.repair.scan_progress import ScanProgress, read_progress, write_progress
from pykbroker.testing.simulated.disk import MemoryFile, failure
from tests.support.scraping import scrape
from tests.support.world import damage
from tests.support.world.admin import delete_records
from tests.support.world.client import fetch
from tests.support.world.damaged_topic import SETTINGS, content, fill, segment
from tests.support.world.decorators import on_cluster
from tests.support.world.scanning import NO_REPAIR, start_scan, with_stopped_scan

INTERVAL = "pykbroker.log.scan.interval.ms"
with_frequent_scans = on_cluster(NO_REPAIR | {INTERVAL: "2000"}, within_s=300)


def remove_with_indexes(disk, path):
    damage.remove_segment(disk, path, with_indexes=True)


def fail_reads(monkeypatch, is_bad):
    """Make each read of a file for which `is_bad` is true fail with EIO."""
    pread = MemoryFile.pread

    def failing_pread(file, length, position):
        if is_bad(file):
            raise failure(errno.EIO)
        return pread(file, length, position)

    monkeypatch.setattr(MemoryFile, "pread", failing_pread)


@pytest.mark.parametrize("apply_damage", [damage.flip_bit, damage.truncate_file, remove_with_indexes])
@with_frequent_scans
async def test_unread_damage_is_marked(cluster, apply_damage):
    await fill(cluster)
    apply_damage(*segment(cluster, 1, 1))
    await trio.sleep(5)
    assert [damage.markers(cluster, each, "t") for each in range(3)] == [[], ["pykbroker.damaged-4-7"], []]


@with_frequent_scans
async def test_gap_that_all_replicas_have_is_not_marked(cluster):
    await fill(cluster)
    await cluster.stop_all()
    for node in range(3):
        remove_with_indexes(*segment(cluster, node, 1))
    await cluster.start(0, 1, 2)
    await trio.sleep(10)
    assert not any(damage.markers(cluster, each, "t") for each in range(3))


@with_stopped_scan
async def test_pass_ends_although_each_segment_is_deleted_before_its_scan_ends(cluster, monkeypatch):
    def find_deleted(file, length, position):
        raise failure(errno.ENOENT)

    async def write_and_delete():
        while True:
            offset = await cluster.produce("t", b"x")
            assert await delete_records(cluster, "t", offset) == 0
            await trio.sleep(0.1)

    node = await fill(cluster)
    monkeypatch.setattr(ScannedSegment, "pread", find_deleted)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(write_and_delete)
        await start_scan(cluster, node)
        nursery.cancel_scope.cancel()
    assert read_progress(cluster.host(node).disk, "/data/log").finished_ms > 0
    assert not damage.markers(cluster, node, "t")


@with_stopped_scan
async def test_scan_marks_one_replicated_log_a_minute(cluster):
    await cluster.create_topic("alone", partitions=3, replicas=1)
    await cluster.produce("alone", b"x")
    node = await cluster.leader("alone")
    for topic in "tu":
        await cluster.create_topic(topic)
        await cluster.produce(topic, b"x")
    damaged = cluster.brokers[node].replicas.damaged
    with damage.false_findings():
        await start_scan(cluster, node)
        await trio.sleep(50)
        assert [*damaged.offsets()] == [("t", 0)]
        await trio.sleep(10)
        assert [*damaged.offsets()] == [("t", 0), ("u", 0)]


@with_stopped_scan
async def test_scan_pauses_after_each_read(cluster, monkeypatch):
    await fill(cluster)
    pauses = []
    monkeypatch.setattr(cluster.brokers[0].world.threads, "pause", pauses.append)
    await start_scan(cluster, 0, rate=MIN_CHARGE_BYTES // 2)
    assert sum(pauses) >= 2 * len(damage.segment_files(cluster, 0, "t"))
    assert max(pauses) == 1


@with_stopped_scan
async def test_pass_continues_at_its_saved_position(cluster):
    await fill(cluster)
    for number in 0, 2:
        damage.flip_bit(*segment(cluster, 0, number))
    progress = ScanProgress(cluster.world.clock.now_ms(), is_running=True, topic="t", offset=4)
    write_progress(cluster.host(0).disk, "/data/log", progress)
    await start_scan(cluster, 0)
    assert damage.markers(cluster, 0, "t") == ["pykbroker.damaged-8-11"]


@pytest.mark.parametrize("stored", [b"", b"[]", b'{"started_ms": "x"}', b'{"started_ms": 99999999999999}'])
@with_stopped_scan
async def test_unusable_progress_file_starts_a_pass(cluster, stored):
    disk = cluster.host(0).disk
    disk.atomic_write("/data/log/pykbroker.scan", stored)
    await start_scan(cluster, 0)
    assert read_progress(disk, "/data/log").finished_ms > 0


@on_cluster(NO_REPAIR | {INTERVAL: "60000"}, within_s=300)
async def test_restart_keeps_the_schedule(cluster):
    async def finished_s():
        return (await scrape(cluster.network, "b0")).value("pykbroker_log_scan_finished_timestamp_seconds")

    await fill(cluster)
    first_s = await finished_s()
    await cluster.stop(0)
    await cluster.start(0)
    await trio.sleep(10)
    assert await finished_s() == first_s > 0
    await trio.sleep(60)
    assert await finished_s() == pytest.approx(first_s + 60, abs=1)


@on_cluster(SETTINGS, within_s=300)
async def test_replica_whose_read_meets_eio_is_repaired_at_once(cluster, monkeypatch):
    node = await fill(cluster)
    original = content(cluster, node)
    disk, path = segment(cluster, node, 1)
    bad_inode = disk.inode(path)
    fail_reads(monkeypatch, lambda file: file._inode is bad_inode)
    async with await cluster.connect(node) as client:
        assert (await fetch(client, "t", 5)).error_code
    await cluster.wait_until(lambda: cluster.brokers[node].replicas.damaged.repair_count, 10)
    await cluster.wait_until_in_sync("t")
    assert content(cluster, node) == original


@with_frequent_scans
async def test_disk_that_fails_as_a_whole_gets_no_marker(cluster, monkeypatch, caplog):
    await fill(cluster)
    fail_reads(monkeypatch, lambda file: file._disk is cluster.host(0).disk)
    await trio.sleep(10)
    assert "The scan skips t-0 from offset 0" in caplog.text
    assert not damage.markers(cluster, 0, "t")


@with_frequent_scans
async def test_read_that_succeeds_after_some_failures_is_no_damage(cluster, monkeypatch):
    await fill(cluster)
    disk, path = segment(cluster, 0, 1)
    failures = iter([True] * 5)
    fail_reads(monkeypatch, lambda file: file._inode is disk.inode(path) and next(failures, False))
    await trio.sleep(10)
    assert not [*failures]
    assert not damage.markers(cluster, 0, "t")


@on_cluster(SETTINGS, brokers=1, within_s=300)
async def test_single_broker_does_not_scan(cluster):
    await fill(cluster)
    assert not cluster.host(0).disk.exists("/data/log/pykbroker.scan")
