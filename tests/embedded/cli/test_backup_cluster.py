"""`pykbroker backup` and `pykbroker restore` on a cluster."""

from __future__ import annotations

import pytest

from pykbroker.testing import Broker, Cluster
from pykbroker.tools.backups import source, topic_copy
from pykbroker.tools.backups.folder import BackupFolder
from pykbroker.tools.client import retries
from pykbroker.tools.client.cluster import Cluster as ClientCluster
from pykbroker.tools.client.record_writer import RecordWriter
from tests.support.cli.backups import (
    bounds,
    module_target,
    set_offset,
    site,
    unread,
    values,
    write_batch_at_once,
    write_transactions,
)
from tests.support.cli.interleaving import before_first_call
from tests.support.waiting import eventually

__all__ = ["module_target", "site"]


def backup_without_waiting(site):
    """Run a backup that gives up at once on a broker that stays down."""
    with pytest.MonkeyPatch.context() as patches:
        patches.setattr(retries, "RETRY_TIMEOUT_MS", 0)
        patches.setattr(retries, "TRANSFER_TIMEOUT_MS", 0)
        return site.backup(code=1)


def test_backup_of_a_cluster_fits_one_broker(site):
    with Cluster(3) as site.old:
        site.old.create_topic("orders", 3, {"min.insync.replicas": 2}, replication_factor=3)
        for number in range(3):
            site.old.produce("orders", str(number), partition=number)
        site.backup()
    assert "gets 1 replica instead of 3" in site.restore().err
    assert site.new.topics["orders"].config == {"min.insync.replicas": "1"}
    assert values(site.new) == ["0", "1", "2"]


def test_offsets_are_kept_although_the_leader_fails_during_the_restore(site, monkeypatch):
    write_transactions(site.old, *[(number % 3 != 2, [str(number) * 70_000]) for number in range(6)])
    site.delete_before(1)
    site.backup()
    batches = []
    faults = []

    def write_with_failover(writer, partition, batch):
        batches.append(batch)
        if len(batches) == 4:
            faults.append(site.new.kill(site.new.leader_id("orders")))
        write_batch_at_once(writer, partition, batch)

    monkeypatch.setattr(RecordWriter, "write_batch", write_with_failover)
    monkeypatch.setattr(BackupFolder, "read_complete_manifest", with_three_replicas)
    with Cluster(3) as site.new:
        site.restore()
        (fault,) = faults
        fault.remove()
        for node in site.new.replicas("orders"):
            site.new.move_leader("orders", to=node)
            assert site.new.records("orders") == site.old.records("orders")
            assert bounds(site.new) == [(1, 12)]


def test_restore_waits_for_a_restarting_broker_instead_of_dropping_a_replica(site, monkeypatch):
    site.old.produce("orders", "a")
    site.backup()
    monkeypatch.setattr(BackupFolder, "read_complete_manifest", with_three_replicas)
    with Cluster(3) as site.new:
        site.new.create_topic("other", replication_factor=3)
        fault = site.new.kill(site.new.leader_id("other"))
        eventually(lambda: len(live_brokers(site.new)) == 2)
        before_first_call(monkeypatch, source, "transient_failure", fault.remove)
        site.restore()
        assert len(site.new.replicas("orders")) == 3


def live_brokers(brokers):
    with ClientCluster.bootstrap(brokers.bootstrap_servers, None) as cluster:
        return cluster.nodes()


def with_three_replicas(folder):
    manifest = folder.read_manifest()
    for generation in manifest.generations:
        generation.replicas = 3
    return manifest


def test_restored_topic_is_compacted_and_survives_a_restart(site, tmp_path):
    settings = {"cleanup.policy": "compact", "segment.ms": 1000, "min.cleanable.dirty.ratio": 0}
    site.old.create_topic("orders", config=settings)
    write_transactions(site.old, (True, ["old"]), (False, ["-"]), (True, ["new"]), (False, ["-"]))
    site.backup()
    data_dir = str(tmp_path / "data")
    with Broker(data_dir=data_dir) as site.new:
        site.restore()
        site.new.clock.advance(seconds=2)
        site.new.produce("orders", "later", key="other")
        site.new.clock.advance(minutes=1)
    assert site.run_plain("verify-logs", data_dir).code == 0
    with Broker(data_dir=data_dir) as site.new:
        assert [(each.offset, each.value) for each in site.new.records("orders")] == [
            (4, b"new"),
            (8, b"later"),
        ]


def test_damaged_batch_of_the_only_replica_fails_the_backup(site, tmp_path):
    with Broker(data_dir=str(tmp_path / "data")) as site.old:
        for value in ("first", "second", "third"):
            site.old.produce("orders", value)
        site.old.produce("other", "x")
    (segment,) = tmp_path.rglob("orders-0/*.log")
    segment.write_bytes(segment.read_bytes().replace(b"second", b"recond"))
    with Broker(data_dir=str(tmp_path / "data")) as site.old:
        assert "orders-0 at offset 1: the stored batch is damaged" in site.backup(code=1).err
    assert site.generations("other")
    assert not site.generations("orders")


def test_topic_without_a_leader_keeps_its_previous_records_and_continues_later(site):
    with Cluster(3) as site.old:
        site.old.create_topic("orders", replication_factor=1)
        site.old.create_topic("other", replication_factor=3)
        site.old.move_leader(
            "other",
            to=next(each for each in site.old.replicas("other") if each != site.old.leader_id("orders")),
        )
        site.old.produce("orders", "a")
        site.backup()
        site.old.produce("orders", "b")
        site.old.produce("other", "x")

        with site.old.leader("orders").faults.down():
            done = backup_without_waiting(site)
        assert "Topic orders was not saved" in done.err
        site.restore("--topic", "other")
        assert values(site.new, "other") == ["x"]

        site.old.produce("orders", "c")
        site.backup()
    site.restore()
    assert values(site.new) == ["a", "b", "c"]


def test_broker_that_fails_during_a_run_is_waited_for_only_once(site, monkeypatch):
    with Cluster(3) as site.old:
        # Without retries, the loss of the bootstrap broker would also fail a topic of another broker.
        bootstrap, failing, _ = site.old.brokers
        lost = ["c", "d"]
        for name in "abcd":
            site.old.create_topic(name, replication_factor=1)
            site.old.move_leader(name, to=failing if name in lost else bootstrap)
            site.old.produce(name, "x")

        def kill_broker():
            site.old.kill(failing)
            eventually(lambda: all(site.old.leader_id(name) is None for name in lost))

        before_first_call(monkeypatch, topic_copy.TopicCopy, "run", kill_broker)
        done = backup_without_waiting(site)
    assert done.err.count("was not saved") == len(lost) > 1
    assert done.err.count("LEADER_NOT_AVAILABLE") == 1
    assert [name for name in "abcd" if not site.generations(name)] == lost


def test_offsets_without_a_coordinator_are_reported_and_stay_in_the_backup(site):
    with Cluster(3, {"offsets.topic.replication.factor": 1}) as site.old:
        site.old.create_topic("orders", replication_factor=3)
        site.old.produce("orders", "a", "b")
        set_offset(site.old, "billing", 1)
        site.backup()
        coordinator = site.old.coordinator("billing")
        site.old.kill(coordinator)
        eventually(lambda: site.old.leader_id("__consumer_offsets") is None)
        assert "The groups were not saved" in backup_without_waiting(site).err
    site.restore()
    assert unread(site.new, "billing") == ["b"]
