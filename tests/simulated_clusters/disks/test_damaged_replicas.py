"""A replica that is known to be damaged does not lead while a healthy one can, and a marker harms nothing."""

from __future__ import annotations

import errno

import pytest
import trio

from pykbroker.core.cluster.topics import OFFSETS_TOPIC
from pykbroker.log.batches.validate import AppendOrigin
from pykbroker.log.verification.verifier import LogVerifier
from pykbroker.testing.simulated.disk import MemoryDisk
from tests.support.scraping import get, scrape
from tests.support.world import damage
from tests.support.world.admin import TOPIC, alter_config, delete_records, elect_leader
from tests.support.world.client import fetch
from tests.support.world.damaged_topic import SETTINGS, VALUES, fill, read_all, replica, segment
from tests.support.world.decorators import on_cluster
from wire.errors import ErrorCode
from wire.messages.offset_commit import OffsetCommitRequestPartition, OffsetCommitRequestTopic
from wire.records.record import Record, build_batch

on_three_brokers = on_cluster(SETTINGS | damage.MARKERS_ONLY, within_s=300)


async def restart_without_segment(cluster, node, number, with_indexes=False):
    await cluster.stop(node)
    damage.remove_segment(*segment(cluster, node, number), with_indexes)
    await cluster.start(node)
    await cluster.wait_until_in_sync("t")


async def assert_handed_over(cluster, node):
    await cluster.wait_until(lambda: cluster.partition("t").leader in cluster.others(node))
    await cluster.wait_until_in_sync("t")
    assert await elect_leader(cluster, "t") == ErrorCode.PREFERRED_LEADER_NOT_AVAILABLE
    assert [each for each in cluster.brokers if damage.markers(cluster, each, "t")] == [node]


@on_three_brokers
async def test_missing_segment_is_reported_and_probes_pass(cluster, caplog):
    node = await fill(cluster)
    await restart_without_segment(cluster, node, 1)
    await assert_handed_over(cluster, node)
    assert await read_all(cluster) == VALUES

    assert "t-0 is damaged within offsets 4 to 7: segment files are missing" in caplog.text
    metrics = await scrape(cluster.network, f"b{node}")
    assert metrics.value("pykbroker_log_damaged", topic="t", partition="0", first_offset="4", last_offset="7")
    for each in cluster.brokers:
        health = await get(cluster.network, f"b{each}", "/health")
        assert health.status == 503
        assert f"broker {node}: 1, such as t-0 within offsets 4 to 7; see 'Repair" in health.text
    for probe in "/live", "/ready", "/in-sync":
        assert (await get(cluster.network, f"b{node}", probe)).status == 200


@on_three_brokers
async def test_recovery_marks_a_flipped_bit(cluster):
    node = await fill(cluster)
    cluster.kill(node)
    damage.flip_bit(*segment(cluster, node, -1))
    await cluster.start(node)
    await assert_handed_over(cluster, node)
    assert await read_all(cluster) == VALUES


@on_three_brokers
async def test_failed_read_is_retriable_and_its_marker_is_durable(cluster):
    node = await fill(cluster)
    damage.zero_block(*segment(cluster, node, 1))
    async with await cluster.connect(node) as client:
        assert (await fetch(client, "t", 4)).error_code == ErrorCode.NOT_LEADER_OR_FOLLOWER
    await assert_handed_over(cluster, node)
    assert await read_all(cluster) == VALUES
    assert cluster.host(node).disk.after_crash().exists("/data/log/t-0/pykbroker.damaged-4-7")


@pytest.mark.parametrize("position", [5, 7, 70], ids=["raised offset", "changed offset", "value"])
@on_three_brokers
async def test_consumer_gets_the_right_values_from_another_replica(cluster, position):
    node = await fill(cluster)
    damage.flip_bit(*segment(cluster, node, 1), position, mask=4)
    async with await cluster.connect(node) as client:
        assert (await fetch(client, "t", 4)).error_code == ErrorCode.NOT_LEADER_OR_FOLLOWER
    await assert_handed_over(cluster, node)
    assert await read_all(cluster) == VALUES


@on_three_brokers
async def test_compaction_marks_a_flipped_bit(cluster):
    node = await fill(cluster)
    damage.flip_bit(*segment(cluster, node, 1))
    assert await alter_config(cluster, node, TOPIC, "t", "cleanup.policy", "compact") == 0
    await assert_handed_over(cluster, node)


@on_three_brokers
async def test_leader_hands_over_if_a_new_replica_rejects_its_batch(cluster):
    node = await fill(cluster)
    damage.flip_bit(*segment(cluster, node, 1))
    follower = cluster.others(node)[0]
    cluster.kill(follower, disk=MemoryDisk())
    await cluster.start(follower)
    await assert_handed_over(cluster, node)
    assert await read_all(cluster) == VALUES


@pytest.mark.parametrize("apply_damage", [damage.flip_bit, damage.zero_block])
@on_three_brokers
async def test_damaged_coordinator_never_returns_a_wrong_offset(cluster, apply_damage):
    await cluster.create_topic("t")
    await cluster.request_controller("FindCoordinator", 3, key="g")
    node = await cluster.leader(OFFSETS_TOPIC)
    await trio.sleep(1)
    row = OffsetCommitRequestPartition(
        partition_index=0, committed_offset=4000, committed_metadata="m" * 3000
    )
    topics = [OffsetCommitRequestTopic(name="t", partitions=[row])]
    for group in "ghijk":
        await cluster.request(node, "OffsetCommit", 7, group_id=group, topics=topics)
    await cluster.stop(node)
    disk, path = segment(cluster, node, 0, OFFSETS_TOPIC)
    apply_damage(disk, path, disk.read(path).index((4000).to_bytes(8)) + 6)
    await cluster.start(node)
    await cluster.wait_until_in_sync(OFFSETS_TOPIC)
    await elect_leader(cluster, OFFSETS_TOPIC)

    offsets = set()
    for each in [*cluster.brokers] * 10:
        response = await cluster.request(each, "OffsetFetch", 5, group_id="g", topics=None)
        if not response.error_code:
            offsets.add(response.topics[0].partitions[0].committed_offset)
        await trio.sleep(0.05)
    assert offsets == {4000}
    assert damage.markers(cluster, node, OFFSETS_TOPIC)


@pytest.mark.parametrize("with_indexes", [False, True])
@on_three_brokers
async def test_last_copy_serves_what_it_has_and_its_start_does_not_spread(cluster, with_indexes):
    node = await fill(cluster)
    await restart_without_segment(cluster, node, 0, with_indexes)
    others = cluster.others(node)
    for each in others:
        await cluster.stop(each)
    await trio.sleep(1)
    assert await cluster.consume("t", 4) == VALUES[4:8]

    await cluster.start(*others)
    await assert_handed_over(cluster, node)
    await trio.sleep(5)
    assert [cluster.brokers[each].replicas.partition("t", 0).log_start_offset for each in others] == [0, 0]
    assert await read_all(cluster) == VALUES


@on_three_brokers
async def test_wrong_markers_on_all_replicas_are_harmless(cluster):
    await fill(cluster)
    await cluster.stop_all()
    for each in range(3):
        cluster.host(each).disk.atomic_write("/data/log/t-0/pykbroker.damaged-0-14", b"")
    await cluster.start(0, 1, 2)
    await cluster.wait_until_in_sync("t")
    await cluster.produce("t", b"new")
    epoch = cluster.partition("t").leader_epoch
    await trio.sleep(10)
    assert cluster.brokers[0].metadata.image.damaged_replicas("t", 0) == {0, 1, 2}
    assert cluster.partition("t").leader_epoch == epoch
    assert await read_all(cluster) == [*VALUES, b"new"]


@pytest.mark.parametrize(("number", "is_deleted"), [(0, True), (1, True), (1, False)])
@on_three_brokers
async def test_marker_ends_with_its_records_or_its_file(cluster, number, is_deleted):
    node = await fill(cluster)
    await restart_without_segment(cluster, node, number)
    (marker,) = damage.markers(cluster, node, "t")
    if is_deleted:
        assert await delete_records(cluster, "t", 4 * (number + 1)) == 0
    else:
        cluster.host(node).disk.unlink(f"/data/log/t-0/{marker}")
    await trio.sleep(10)
    assert not damage.markers(cluster, node, "t")
    assert (await get(cluster.network, "b0", "/health")).status == 200
    await elect_leader(cluster, "t")
    assert await cluster.leader("t") == node


@on_cluster(SETTINGS, brokers=1, within_s=300)
async def test_single_broker_warns_once_of_removed_old_segments(cluster, caplog):
    await fill(cluster)
    await restart_without_segment(cluster, 0, 0)
    for _ in range(2):
        assert await cluster.consume("t", 4) == VALUES[4:8]
        assert (await get(cluster.network, "b0", "/health")).status == 200
        await cluster.stop(0)
        await cluster.start(0)
    assert caplog.text.count("The segments of t-0 with offsets 0 to 3 were removed") == 1
    assert not damage.markers(cluster, 0, "t")


async def compact_first_segment(cluster, has_index=True):
    """Return the leader, whose first segment has the name of one that waits for its deletion."""
    node = await fill(cluster)
    if not has_index:
        disk, path = segment(cluster, node, 0)
        disk.unlink(path.removesuffix(".log") + ".index")
    assert await alter_config(cluster, node, TOPIC, "t", "cleanup.policy", "compact,delete") == 0
    await trio.sleep(5)
    disk, path = segment(cluster, node, 0)
    assert disk.exists(f"{path}.deleted")
    return node


@pytest.mark.parametrize("has_index", [True, False])
@on_three_brokers
async def test_removed_segment_is_noticed_just_after_its_compaction(cluster, has_index):
    node = await compact_first_segment(cluster, has_index)
    cluster.kill(node)
    disk, path = segment(cluster, node, 0)
    disk.unlink(path)
    report = LogVerifier(disk, lambda _: None, lambda: None).verify("/data/log/t-0")
    assert [finding.kind for finding in report.findings] == ["missing"]
    await cluster.start(node)
    await cluster.wait_until_in_sync("t")
    assert damage.markers(cluster, node, "t")


@on_three_brokers
async def test_interrupted_deletion_just_after_a_compaction_is_no_damage(cluster, monkeypatch, caplog):
    node = await compact_first_segment(cluster)
    rename = MemoryDisk.rename

    def rename_no_index(disk, source, target):
        if source.endswith(".index"):
            raise OSError(errno.EIO, "the process is killed here")
        rename(disk, source, target)

    first_segment = next(iter(replica(cluster, node).log.segments))
    with monkeypatch.context() as patch:
        patch.setattr(MemoryDisk, "rename", rename_no_index)
        with pytest.raises(OSError, match="killed"):
            first_segment.rename_to_deleted()
    cluster.kill(node)
    await cluster.start(node)
    await cluster.wait_until_in_sync("t")
    assert "is damaged" not in caplog.text


@on_three_brokers
async def test_gaps_of_a_formerly_compacted_topic_are_no_damage(cluster):
    node = await fill(cluster)
    for policy in "compact", "delete":
        assert await alter_config(cluster, node, TOPIC, "t", "cleanup.policy", policy) == 0
        await trio.sleep(5)
    assert (await cluster.consume("t"))[0] == VALUES[11]
    for each, disk in enumerate((None, MemoryDisk(), None)):
        cluster.kill(each, disk=disk)
        await cluster.start(each)
        await trio.sleep(5)
    await cluster.stop_all()
    await cluster.start(0, 1, 2)
    await cluster.wait_until_in_sync("t")
    assert not any(damage.markers(cluster, each, "t") for each in cluster.brokers)


@pytest.mark.parametrize("event", ["marker removed", "more segments removed", "power cut"])
@on_three_brokers
async def test_lost_start_stays_marked(cluster, event):
    node = await fill(cluster)
    others = cluster.others(node)
    for each in (*others, node):
        await cluster.stop(each)
    damage.remove_segment(*segment(cluster, node, 0), with_indexes=True)
    await cluster.start(node)
    await cluster.wait_until(lambda: damage.markers(cluster, node, "t"), 0.5)
    disk = cluster.host(node).disk
    if event == "marker removed":
        disk.unlink("/data/log/t-0/pykbroker.damaged-0-3")
    else:
        cluster.kill(node, disk=disk.after_crash())
        if event == "more segments removed":
            damage.remove_segment(*segment(cluster, node, 0), with_indexes=True)
        await cluster.start(node)
    await cluster.start(*others)
    await trio.sleep(5)
    await assert_handed_over(cluster, node)
    assert await read_all(cluster) == VALUES


@on_three_brokers
async def test_lagging_follower_keeps_the_records_that_its_leader_has_lost(cluster):
    node = await fill(cluster)
    assert await alter_config(cluster, node, TOPIC, "t", "min.insync.replicas", "1") == 0
    others = cluster.others(node)
    for each in others:
        await cluster.stop(each)
    for value in b"x" * 300, b"y" * 300:
        await cluster.produce("t", value)
    await cluster.stop(node)
    for path in damage.segment_files(cluster, node, "t")[:-1]:
        damage.remove_segment(cluster.host(node).disk, path)
    await cluster.start(node, *others)
    await cluster.wait_until_in_sync("t")
    for each in others:
        files = cluster.host(each).disk.contents()
        kept = b"".join(data for path, data in files.items() if path.endswith(".cut"))
        assert all(value in kept for value in VALUES)
        assert damage.markers(cluster, each, "t") == ["pykbroker.damaged-0-15"]


@on_three_brokers
async def test_reassignment_cannot_keep_only_the_damaged_replica(cluster):
    node = await fill(cluster)
    await restart_without_segment(cluster, node, 1)
    with pytest.raises(AssertionError, match="Only the damaged replicas"):
        await cluster.reassign("t", node)


@on_cluster(SETTINGS, brokers=1, within_s=300)
async def test_truncation_during_a_timestamp_search_is_no_damage(cluster):
    await cluster.create_topic("t", replicas=1, settings={"index.interval.bytes": "1000000"})
    replicas = cluster.brokers[0].replicas
    partition = replicas.partition("t", 0)

    def append(count, size, timestamp):
        batch = build_batch([Record(0, timestamp, None, b"x" * size)])
        for _ in range(count):
            partition.append_as_leader(batch, AppendOrigin.CLIENT)

    async def rewrite():
        await trio.lowlevel.checkpoint()
        partition.log.truncate_to(500)
        partition.log.flush()
        partition.set_high_watermark(500)
        append(3000, 200, timestamp=1)

    append(6000, 9, timestamp=1)
    append(1, 9, timestamp=50)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(rewrite)
        assert await replicas.searches.run(partition, 50) is None
    assert not partition.log.damage.offsets
