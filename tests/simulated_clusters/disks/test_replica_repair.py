"""A broker repairs a marked replica from all replicas, and never destroys what may be a last copy."""

from __future__ import annotations

import errno

import pytest
import trio
import trustme

from pykbroker.core.cluster import broker_znodes
from pykbroker.log.directories import move_switch
from pykbroker.log.verification.marking import mark_log
from pykbroker.log.verification.verifier import LogVerifier
from pykbroker.server.cluster import broker_registration
from pykbroker.server.upkeep.repair import batch_reader, log_repair
from pykbroker.server.upkeep.repair.sources import ReplicaSources
from pykbroker.testing.simulated.disk import MemoryDisk
from tests.support.batches import records_in
from tests.support.scraping import get, scrape
from tests.support.world import damage
from tests.support.world.admin import BROKER, TOPIC, alter_config, delete_records, elect_leader
from tests.support.world.client import batch_of
from tests.support.world.damaged_topic import SETTINGS, VALUES, content, fill, read_all, replica, segment
from tests.support.world.decorators import on_cluster
from wire.messages import alter_client_quotas
from wire.messages.produce import PartitionProduceData, TopicProduceData
from wire.records import gaps
from wire.records.batch import read_header
from wire.records.record import Record, build_batch

NO_SCAN = SETTINGS | {"pykbroker.log.scan.bytes.per.second": "0"}
COPY_RATE = "replica.alter.log.dirs.io.max.bytes.per.second"
BATCH_BYTES = 96
on_three_brokers = on_cluster(NO_SCAN, within_s=600)
with_slow_copies = on_cluster(NO_SCAN | {COPY_RATE: "100"}, within_s=600)


def mark(cluster, node, offset):
    cluster.brokers[node].replicas.damaged.mark(replica(cluster, node), offset, "a test says so")


def flip(cluster, node, offset, byte=80, mask=1):
    """Flip a bit in the batch with this offset."""
    damage.flip_bit(*segment(cluster, node, offset // 4), offset % 4 * BATCH_BYTES + byte, mask)


async def wait_for_repairs(cluster):
    await cluster.wait_until(
        lambda: not any(damage.markers(cluster, each, "t") for each in cluster.brokers), 200
    )
    await trio.sleep(1)


async def wait_for_copy(cluster, node, offset=1):
    moves = cluster.brokers[node].log_dirs.moves
    await cluster.wait_until(lambda: moves and moves["t", 0].future_log.log_end_offset >= offset)


async def health(cluster, node):
    return (await get(cluster.network, f"b{node}", "/health")).text


def log_names(cluster, node):
    return [name for name, _ in cluster.host(node).disk.listdir("/data/log") if name.startswith("t-0")]


def quarantined(cluster, node):
    paths = [path for path in damage.log_files(cluster, node, "t") if path.endswith(".cut")]
    return b"".join(map(cluster.host(node).disk.read, paths))


async def assert_flipped_bit_is_repaired(cluster):
    node = await fill(cluster)
    original = content(cluster, node)
    flip(cluster, node, 5)
    mark(cluster, node, 5)
    await wait_for_repairs(cluster)
    assert content(cluster, node) == original
    return node


@on_three_brokers
async def test_repair_is_reported_and_the_replica_leads_again(cluster, caplog):
    node = await assert_flipped_bit_is_repaired(cluster)

    assert caplog.text.count("Repairing the replica of t-0") == 1
    assert caplog.text.count("Repaired the replica of t-0") == 1
    assert "Cannot repair" not in caplog.text
    metrics = await scrape(cluster.network, f"b{node}")
    assert metrics.value("pykbroker_log_repairs_total") == 1
    finished_s = metrics.value("pykbroker_log_repair_finished_timestamp_seconds")
    assert finished_s == pytest.approx(cluster.world.clock.now_ms() / 1000, abs=5)
    assert "is healthy" in await health(cluster, node)
    assert log_names(cluster, node) == ["t-0"]
    assert not quarantined(cluster, node)
    assert await elect_leader(cluster, "t") == 0
    await trio.sleep(1)
    assert await read_all(cluster) == VALUES


@on_three_brokers
async def test_large_batches_are_repaired(cluster, monkeypatch):
    for module in batch_reader, log_repair:
        monkeypatch.setattr(module, "LARGE_BATCH_BYTES", BATCH_BYTES)
    await assert_flipped_bit_is_repaired(cluster)


@on_three_brokers
async def test_batches_that_are_each_left_on_one_disk_are_combined(cluster):
    await fill(cluster)
    original = content(cluster, 0)
    for node, offsets in enumerate([(4, 5), (5, 6), (4, 6)]):
        for offset in offsets:
            flip(cluster, node, offset)
        mark(cluster, node, 4)
    await wait_for_repairs(cluster)
    assert [content(cluster, node) for node in range(3)] == [original] * 3


@pytest.mark.parametrize(("offset", "byte"), [(4, 7), (5, 15)], ids=["raised offset", "wrong epoch"])
@on_three_brokers
async def test_damage_outside_the_checksum_is_not_copied_from_a_peer(cluster, offset, byte):
    leader = await fill(cluster)
    node = cluster.others(leader)[0]
    original = content(cluster, node)
    flip(cluster, leader, offset, byte)
    flip(cluster, node, 5)
    mark(cluster, node, 5)
    await wait_for_repairs(cluster)
    assert content(cluster, node) == original


@on_three_brokers
async def test_marker_stays_and_says_why_while_no_replica_has_a_batch(cluster, caplog):
    leader = await fill(cluster)
    node = cluster.others(leader)[0]
    original = content(cluster, node)
    for each in range(3):
        flip(cluster, each, 5)
        mark(cluster, each, 5)
    damaged = content(cluster, node)
    await trio.sleep(30)

    node = cluster.others(await cluster.leader("t"))[0]
    reason = "no replica can provide offset 5 (broker 0: the batch is corrupt;"
    assert reason in await health(cluster, node)
    assert "it is the leader" in await health(cluster, await cluster.leader("t"))
    assert caplog.text.count(reason) == 2
    assert "Repairing" not in caplog.text
    assert [content(cluster, each) for each in range(3)] == [damaged] * 3

    flip(cluster, leader, 5)
    await wait_for_repairs(cluster)
    assert [content(cluster, each) for each in range(3)] == [original] * 3


@on_three_brokers
async def test_hopeless_repair_copies_the_log_only_once(cluster, caplog):
    node = await fill(cluster)
    for each in range(3):
        flip(cluster, each, 9)
    mark(cluster, node, 0)
    await trio.sleep(30)
    assert caplog.text.count("Repairing") == 1
    assert log_names(cluster, node) == ["t-0"]


@on_cluster(NO_SCAN | {"pykbroker.log.repair.enable": "false"}, within_s=600)
async def test_repair_waits_for_its_setting_and_for_free_space(cluster):
    node = await fill(cluster)
    mark(cluster, node, 5)
    await trio.sleep(10)
    assert "pykbroker.log.repair.enable is false" in await health(cluster, node)

    disk = cluster.host(node).disk
    disk.capacity = int(disk.used_bytes * 1.1)
    assert await alter_config(cluster, node, BROKER, str(node), "pykbroker.log.repair.enable", "true") == 0
    await trio.sleep(3)
    assert "a second copy of /data/log/t-0 would leave less than" in await health(cluster, node)

    disk.capacity = None
    await wait_for_repairs(cluster)


@on_three_brokers
async def test_copy_does_not_start_while_the_removed_segments_do_not_fit(cluster, caplog):
    node = await fill(cluster)
    for _ in range(20):
        await put(cluster, b"k", b"x" * 300)
    await cluster.stop(node)
    for _ in range(20):
        damage.remove_segment(*segment(cluster, node, 0))
    disk = cluster.host(node).disk
    disk.capacity = int((disk.used_bytes + 5000) / 0.9)
    await cluster.start(node)
    await trio.sleep(30)
    assert "a second copy of /data/log/t-0 would leave less than" in await health(cluster, node)
    assert "Repairing" not in caplog.text

    disk.capacity = None
    await wait_for_repairs(cluster)


@on_three_brokers
async def test_repair_is_reported_if_the_sync_after_its_switch_fails(cluster, monkeypatch, caplog):
    def fail():
        raise OSError(errno.EMFILE, "Too many open files")

    node = await fill(cluster)
    cluster.host(node).disk.atomic_write(f"/data/log/t-0/{0:020}.log.cut", b"the last copy")
    with monkeypatch.context() as patch:
        patch.setattr(cluster.brokers[node].log_dirs, "sync_names", fail)
        mark(cluster, node, 5)
        await wait_for_repairs(cluster)

    (stray,) = set(log_names(cluster, node)) - {"t-0"}
    assert f"Files of the old log remain in /data/log/{stray}" in caplog.text
    assert cluster.brokers[node].replicas.damaged.repair_count == 1


@on_three_brokers
async def test_restored_start_and_quarantine_survive_a_power_cut(cluster):
    node = await fill(cluster)
    assert await delete_records(cluster, "t", 2) == 0
    await cluster.stop(node)
    damage.remove_segment(*segment(cluster, node, 0))
    cluster.host(node).disk.atomic_write(f"/data/log/t-0/{0:020}.log.cut", b"the last copy")
    await cluster.start(node)
    await trio.sleep(1)
    await wait_for_repairs(cluster)
    cluster.kill(node, disk=cluster.host(node).disk.after_crash())
    await cluster.start(node)
    await cluster.wait_until_in_sync("t")

    assert replica(cluster, node).log_start_offset == 2
    assert [record.value for record in records_in(content(cluster, node))] == VALUES[2:]
    assert quarantined(cluster, node) == b"the last copy"
    assert log_names(cluster, node) == ["t-0"]


@with_slow_copies
async def test_truncation_during_a_repair_leaves_no_diverging_record(cluster, caplog):
    leader = await fill(cluster)
    node = cluster.others(leader)[0]
    mark(cluster, node, 5)
    await wait_for_copy(cluster, node, 12)
    next_leader = cluster.others(leader)[1]
    cluster.block_link(next_leader, leader)
    assert (await cluster.send_batch(leader, "t", batch_of(b"uncommitted" * 25), acks=1)).error_code == 0
    await wait_for_copy(cluster, node, 16)
    cluster.kill(leader)
    await cluster.produce("t", b"new")
    await wait_for_repairs(cluster)

    assert "truncated or closed during the repair" in caplog.text
    assert [record.value for record in records_in(content(cluster, node))] == [*VALUES, b"new"]


@with_slow_copies
async def test_records_that_are_deleted_during_a_repair_stay_deleted(cluster, caplog):
    node = await fill(cluster)
    mark(cluster, node, 13)
    await wait_for_copy(cluster, node)
    (usage,) = (await cluster.request(node, "DescribeLogDirs", topics=None)).results
    assert [row.is_future_key for each in usage.topics for row in each.partitions] == [False]
    assert await delete_records(cluster, "t", 10) == 0
    await wait_for_repairs(cluster)
    assert replica(cluster, node).log_start_offset == 10
    assert "Cannot repair" not in caplog.text


@with_slow_copies
async def test_deletions_during_the_first_read_do_not_end_the_attempt(cluster, caplog):
    node = await fill(cluster)
    for offset in 0, 14:
        mark(cluster, node, offset)
    for offset in 1, 2, 9:
        await trio.sleep(2)
        assert "Repairing" not in caplog.text
        assert await delete_records(cluster, "t", offset) == 0
    await wait_for_repairs(cluster)
    assert "Cannot repair" not in caplog.text
    assert [record.value for record in records_in(content(cluster, node))] == VALUES[9:]


@on_three_brokers
async def test_log_that_is_a_link_or_a_mount_point_is_not_copied(cluster, monkeypatch, caplog):
    node = await fill(cluster)
    monkeypatch.setattr(MemoryDisk, "is_link_or_mount", lambda _, path: path == "/data/log/t-0")
    mark(cluster, node, 5)
    await trio.sleep(10)
    assert "/data/log/t-0 is a symbolic link or a mount point" in await health(cluster, node)
    assert "Repairing" not in caplog.text


def verify(cluster, node):
    return LogVerifier(cluster.host(node).disk, lambda _: None, lambda: None).verify("/data/log/t-0")


@pytest.mark.parametrize("is_running", [True, False])
@on_three_brokers
async def test_log_that_verify_logs_has_marked_is_repaired(cluster, is_running):
    node = await fill(cluster)
    original = content(cluster, node)
    if not is_running:
        await cluster.stop(node)
    flip(cluster, node, 5)
    mark_log(cluster.host(node).disk, verify(cluster, node))
    if not is_running:
        await cluster.start(node)
    await wait_for_repairs(cluster)
    assert content(cluster, node) == original
    await cluster.wait_until(lambda: not cluster.host(node).disk.exists("/data/log/pykbroker.new-markers"))


@on_three_brokers
async def test_marker_for_records_that_were_deleted_since_the_verification_is_removed(cluster, caplog):
    node = await fill(cluster)
    flip(cluster, node, 1)
    report = verify(cluster, node)
    assert await delete_records(cluster, "t", 8) == 0
    mark_log(cluster.host(node).disk, report)
    await wait_for_repairs(cluster)
    assert "is damaged" not in caplog.text


@with_slow_copies
async def test_deletion_of_the_topic_ends_its_repair(cluster):
    node = await fill(cluster)
    mark(cluster, node, 5)
    await wait_for_copy(cluster, node)
    await cluster.delete_topic("t")
    await cluster.wait_until(lambda: not log_names(cluster, node))


@with_slow_copies
async def test_repair_leaves_a_recreated_topic_alone(cluster):
    node = await fill(cluster)
    mark(cluster, node, 5)
    await wait_for_copy(cluster, node, 4)
    assert await alter_config(cluster, node, BROKER, str(node), COPY_RATE, "1") == 0
    await trio.sleep(1)
    await cluster.delete_topic("t")
    await cluster.create_topic("t")
    await cluster.produce("t", b"new")
    assert await alter_config(cluster, node, BROKER, str(node), COPY_RATE, "100000") == 0
    await cluster.wait_until(lambda: log_names(cluster, node) == ["t-0"])

    assert [record.value for record in records_in(content(cluster, node))] == [b"new"]
    assert cluster.brokers[node].replicas.damaged.repair_count == 0


@with_slow_copies
async def test_disk_that_fills_up_during_a_repair_discards_only_the_copy(cluster):
    node = await fill(cluster)
    original = content(cluster, node)
    mark(cluster, node, 5)
    await wait_for_copy(cluster, node)
    disk = cluster.host(node).disk
    disk.capacity = disk.used_bytes
    await cluster.wait_until(lambda: log_names(cluster, node) == ["t-0"])
    assert "a second copy of /data/log/t-0 would leave less than" in await health(cluster, node)
    assert content(cluster, node) == original

    disk.capacity = None
    await wait_for_repairs(cluster)


@with_slow_copies
async def test_replica_that_becomes_the_leader_during_its_repair_keeps_its_log(cluster):
    node = await fill(cluster)
    log = replica(cluster, node).log
    mark(cluster, node, 5)
    await wait_for_copy(cluster, node)
    for other in cluster.others(node):
        mark(cluster, other, 5)
    await trio.sleep(0.5)
    assert await elect_leader(cluster, "t") == 0
    await cluster.wait_until(lambda: not cluster.brokers[node].log_dirs.moves)

    assert "it is the leader" in await health(cluster, node)
    assert replica(cluster, node).log is log
    await wait_for_repairs(cluster)


async def compact(cluster, node):
    for name, value in {
        "delete.retention.ms": "1",
        "min.cleanable.dirty.ratio": "0",
        "cleanup.policy": "compact",
    }.items():
        assert await alter_config(cluster, node, TOPIC, "t", name, value) == 0


async def put(cluster, key, value):
    batch = build_batch([Record(0, 0, key, value)])
    assert (await cluster.send_batch(await cluster.leader("t"), "t", batch)).error_code == 0


async def restore_with_gaps(cluster, leader):
    """Append a sparse batch, an empty batch and a closing marker."""
    sparse = build_batch([Record(17, 0, b"k", b"restored")], base_offset=len(VALUES), keeps_offsets=True)
    for batch in (sparse, gaps.build_empty_batch(range(18, 99), 0), gaps.build_closing_marker(99, 0)):
        topics = [TopicProduceData(name="t", partition_data=[PartitionProduceData(index=0, records=batch)])]
        response = await cluster.request(
            leader, "Produce", 9, acks=-1, timeout_ms=10_000, topic_data=topics, unknown_tags={gaps.TAG: b""}
        )
        assert response.responses[0].partition_responses[0].error_code == 0
    await trio.sleep(3)


@on_three_brokers
async def test_restored_log_is_repaired_with_its_unused_offsets(cluster):
    node = await fill(cluster)
    await restore_with_gaps(cluster, node)
    original = content(cluster, node)
    flip(cluster, node, 5)
    mark(cluster, node, 5)
    await wait_for_repairs(cluster)
    assert content(cluster, node) == original
    assert quarantined(cluster, node)


@on_three_brokers
async def test_restored_log_is_not_copied_from_a_replica_that_lacks_batches(cluster, monkeypatch):
    leader = await fill(cluster)
    await restore_with_gaps(cluster, leader)
    node = cluster.others(leader)[0]
    original = content(cluster, node)
    read = ReplicaSources.read

    async def read_without_a_segment(sources, broker_id, offset, max_bytes):
        is_lost = broker_id == leader and 4 <= offset < 8
        return await read(sources, broker_id, 8 if is_lost else offset, max_bytes)

    monkeypatch.setattr(ReplicaSources, "read", read_without_a_segment)
    monkeypatch.setattr(ReplicaSources, "is_in_sync", lambda _, broker_id: broker_id == leader)
    mark(cluster, node, 5)
    await trio.sleep(60)
    assert damage.markers(cluster, node, "t")
    assert content(cluster, node) == original


@on_three_brokers
async def test_compacted_log_keeps_its_old_segments_and_is_compacted_again(cluster):
    node = await fill(cluster)
    flip(cluster, node, 1)
    damaged = content(cluster, node)
    await compact(cluster, node)
    await cluster.wait_until(lambda: damage.markers(cluster, node, "t"))
    await wait_for_repairs(cluster)

    assert quarantined(cluster, node) == damaged
    assert records_in(content(cluster, node)) == records_in(content(cluster, cluster.others(node)[0]))
    assert log_names(cluster, node) == ["t-0"]
    await put(cluster, b"k", b"x" * 300)
    await cluster.wait_until(lambda: VALUES[11] not in content(cluster, node))


@on_three_brokers
async def test_disk_that_damages_each_copy_is_not_filled_with_old_segments(cluster, monkeypatch):
    replace = move_switch.replace

    def replace_and_damage(*arguments):
        log = replace(*arguments)
        flip(cluster, node, 0)
        return log

    node = await fill(cluster)
    flip(cluster, node, 1)
    for key in b"a", b"b":
        await put(cluster, key, b"x" * 300)
    with monkeypatch.context() as patch:
        patch.setattr(move_switch, "replace", replace_and_damage)
        await compact(cluster, node)
        await trio.sleep(30)
    assert cluster.brokers[node].replicas.damaged.repair_count == 3
    assert "move the .cut files out of /data/log/t-0" in await health(cluster, node)

    for path in damage.log_files(cluster, node, "t"):
        if path.endswith(".cut"):
            cluster.host(node).disk.unlink(path)
    await wait_for_repairs(cluster)


@with_slow_copies
async def test_key_that_is_deleted_during_a_repair_stays_deleted(cluster):
    leader = await fill(cluster)
    node = cluster.others(leader)[0]
    await put(cluster, b"k", None)
    await put(cluster, b"other", b"x" * 300)
    assert await alter_config(cluster, leader, TOPIC, "t", "min.compaction.lag.ms", str(2**60)) == 0
    await compact(cluster, leader)
    mark(cluster, node, 0)
    await wait_for_copy(cluster, node)
    assert await alter_config(cluster, node, BROKER, str(node), COPY_RATE, "1") == 0
    assert await alter_config(cluster, leader, TOPIC, "t", "min.compaction.lag.ms", "0") == 0
    for _ in range(3):
        await trio.sleep(3)
        await put(cluster, b"other", b"x" * 300)
    assert await alter_config(cluster, node, BROKER, str(node), COPY_RATE, "100000") == 0
    await wait_for_repairs(cluster)

    table = {record.key: record.value for record in records_in(content(cluster, node))}
    assert table.get(b"k") is None


@on_three_brokers
async def test_compacted_log_is_not_copied_before_its_leader_can_know_of_the_marker(cluster, monkeypatch):
    leader = await fill(cluster)
    node = cluster.others(leader)[0]
    await compact(cluster, leader)
    with monkeypatch.context() as patch:
        patch.setattr(broker_znodes, "MAX_DAMAGE_BYTES", 0)
        mark(cluster, node, 0)
        await trio.sleep(10)
    assert "its marker is not in the cluster metadata" in await health(cluster, node)

    await cluster.stop(node)
    await cluster.start(node)
    await wait_for_repairs(cluster)


@on_three_brokers
async def test_compacted_log_is_not_taken_from_an_earlier_version(cluster):
    leader = await fill(cluster)
    node = cluster.others(leader)[0]
    await compact(cluster, leader)
    for other in cluster.others(node):
        broker = cluster.brokers[other]
        earlier = broker.registration.current._replace(is_repair_source=False)
        await broker_registration.update_registration(broker.store, earlier, 0)
    await trio.sleep(5)
    mark(cluster, node, 0)
    await trio.sleep(10)
    assert "records are missing or compacted" in await health(cluster, node)

    await cluster.stop(leader)
    await cluster.start(leader)
    await wait_for_repairs(cluster)


@on_three_brokers
async def test_compacted_log_is_copied_from_a_follower_if_the_leader_has_unnoticed_damage(cluster, caplog):
    leader = await fill(cluster)
    node, intact = cluster.others(leader)
    for key in b"a", b"b", b"b", b"b", b"c":
        await put(cluster, key, b"x" * 300)
    await compact(cluster, leader)
    await trio.sleep(5)
    disk = cluster.host(leader).disk
    path = next(each for each in damage.segment_files(cluster, leader, "t") if b"xxx" in disk.read(each))
    damage.flip_bit(disk, path, disk.read(path).index(b"xxx"))
    mark(cluster, node, 19)
    await wait_for_repairs(cluster)

    assert f"the compacted log of broker {leader} failed at offset 15: the batch is corrupt" in caplog.text
    assert caplog.text.count("Repairing") == 2
    assert records_in(content(cluster, node)) == records_in(content(cluster, intact))


def epochs_in(cluster, node):
    data = content(cluster, node)
    headers = []
    while data:
        headers.append(read_header(data))
        data = data[headers[-1].size :]
    return {header.base_offset: header.partition_leader_epoch for header in headers}


async def record_epoch_late(cluster):
    """Let a follower record the second epoch as a copy of a compacted log does. Return it and that epoch's start."""
    first_leader = await fill(cluster)
    await cluster.stop(first_leader)
    await cluster.start(first_leader)
    await cluster.wait_until_in_sync("t")
    for value in VALUES[:9]:
        await put(cluster, b"k", value)
    await trio.sleep(1)
    node = next(each for each in cluster.others(await cluster.leader("t")) if each != first_leader)
    log = replica(cluster, node).log
    assert log.epochs.starts == [0, 15]
    log.epochs.starts[1] = 20
    return node, 15


@on_three_brokers
async def test_batches_from_before_the_recorded_start_of_their_epoch_are_accepted(cluster):
    node, start = await record_epoch_late(cluster)
    mark(cluster, node, start)
    await wait_for_repairs(cluster)
    assert epochs_in(cluster, node) == epochs_in(cluster, cluster.others(node)[0])
    assert replica(cluster, node).log.epochs.starts == [0, start]


@on_three_brokers
async def test_later_epoch_is_not_accepted_from_outside_the_isr(cluster, monkeypatch):
    node, start = await record_epoch_late(cluster)
    monkeypatch.setattr(ReplicaSources, "is_in_sync", lambda *_: False)
    mark(cluster, node, start)
    await trio.sleep(10)
    assert f"no replica can provide offset {start}" in await health(cluster, node)
    assert (await health(cluster, node)).count("it is not in sync") == 2


@on_three_brokers
async def test_epoch_that_a_flipped_bit_has_raised_to_the_next_one_is_not_copied(cluster):
    node, start = await record_epoch_late(cluster)
    epochs = replica(cluster, node).log.epochs
    epochs.starts[1] = start
    original = content(cluster, node)
    first_source = next(each for each in cluster.partition("t").replicas if each != node)
    flip(cluster, first_source, 5, byte=15, mask=epochs.latest)
    flip(cluster, node, 5)
    mark(cluster, node, 5)
    await wait_for_repairs(cluster)
    assert content(cluster, node) == original


@on_three_brokers
async def test_compacted_log_takes_no_batch_from_outside_the_isr(cluster, monkeypatch):
    leader = await fill(cluster)
    node = cluster.others(leader)[0]
    assert await alter_config(cluster, leader, TOPIC, "t", "min.compaction.lag.ms", str(2**60)) == 0
    await compact(cluster, leader)
    monkeypatch.setattr(ReplicaSources, "is_in_sync", lambda *_: False)
    flip(cluster, node, 5)
    mark(cluster, node, 5)
    await trio.sleep(10)
    assert (await health(cluster, node)).count("it is not in sync") == 2


def secure_settings():
    authority = trustme.CA(key_type=trustme.KeyType.ECDSA)
    certificate = authority.issue_cert("b0", "b1", "b2", key_type=trustme.KeyType.ECDSA)
    login = 'org.apache.kafka.common.security.plain.PlainLoginModule required username="b" password="s" user_b="s";'
    return {
        "listeners": "PLAINTEXT://b{id}:9092,SASL_SSL://b{id}:9093",
        "security.inter.broker.protocol": "SASL_SSL",
        "sasl.enabled.mechanisms": "PLAIN",
        "sasl.mechanism.inter.broker.protocol": "PLAIN",
        "listener.name.sasl_ssl.plain.sasl.jaas.config": login,
        "ssl.keystore.key": certificate.private_key_and_cert_chain_pem.bytes().decode(),
        "ssl.truststore.certificates": authority.cert_pem.bytes().decode(),
        "authorizer.class.name": "kafka.security.authorizer.AclAuthorizer",
        "super.users": "User:b;User:ANONYMOUS",
    }


@on_cluster(NO_SCAN | secure_settings(), within_s=600)
async def test_repair_works_with_tls_sasl_and_acls(cluster):
    await assert_flipped_bit_is_repaired(cluster)


@on_three_brokers
async def test_default_consumer_quota_only_slows_a_repair(cluster, caplog):
    entry = alter_client_quotas.RequestEntryData(
        entity=[alter_client_quotas.EntityData(entity_type="client-id", entity_name=None)],
        ops=[alter_client_quotas.OpData(key="consumer_byte_rate", value=20)],
    )
    assert (await cluster.request_controller("AlterClientQuotas", entries=[entry])).entries[0].error_code == 0
    await assert_flipped_bit_is_repaired(cluster)
    assert "Cannot repair" not in caplog.text
