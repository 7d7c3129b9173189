"""`pykbroker backup`: what each run saves, and how the directory survives failures."""

from __future__ import annotations

import errno
import os
import shutil
import stat

import pytest

from pykbroker.testing import Broker
from pykbroker.tools.backups import backup_run, topic_copy
from pykbroker.tools.backups.folder import BackupFolder
from pykbroker.tools.client import read_ends, record_reader, share_group_requests
from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.config_requests import TOPIC, alter_configs
from pykbroker.tools.client.record_reader import RecordReader
from pykbroker.tools.client.transaction_requests import get_transaction
from tests.support.cli.backups import (
    Site,
    begin,
    module_target,
    run_later,
    set_offset,
    site,
    transactional_producer,
    unread,
    values,
)
from tests.support.cli.interleaving import before_first_call
from tests.support.waiting import DEADLINE_S
from wire.errors import ErrorCode

__all__ = ["module_target", "site"]

COMPACTED = {"cleanup.policy": "compact", "segment.ms": 1000, "min.cleanable.dirty.ratio": 0}


def test_second_run_copies_only_new_records(site):
    site.old.produce("orders", "a", "b")
    first = site.backup()
    assert "Saved 1 topic with 2 new records" in first.err
    assert "SCRAM credentials" in first.err
    assert "Cannot tell" not in first.err
    assert "with 0 new records" in site.backup().err
    site.old.produce("orders", "c")
    assert "with 1 new record " in site.backup().err
    site.restore()
    assert values(site.new) == ["a", "b", "c"]


@pytest.mark.skipif(os.name == "nt", reason="Windows has no file modes")
def test_files_are_private(site):
    site.old.produce("orders", "a")
    site.backup()
    for path in (site.path, *site.path.rglob("*")):
        assert path.name == ".lock" or not stat.S_IMODE(path.stat().st_mode) & 0o077, path


def test_internal_topics_throttles_and_excluded_topics_are_left_out(site):
    site.old.create_topic("orders", config={"leader.replication.throttled.replicas": "*", "segment.ms": 9000})
    site.old.produce("tmp-1", "a")
    set_offset(site.old, "billing", 0)
    site.backup("--exclude-topic", "tmp-*")
    saved = BackupFolder(str(site.path)).read_manifest().generations
    assert [(each.topic, each.overrides) for each in saved] == [("orders", {"segment.ms": "9000"})]


@pytest.mark.slower
def test_open_transaction_is_named_and_its_records_are_restored_once(site):
    site.old.produce("orders", "first")
    producer = transactional_producer(site.old, "slow")
    begin(producer, "open")
    site.old.produce("orders", "hidden")
    site.old.produce("other", "x")
    done = site.backup("--transaction-wait", "0", code=1)
    assert "transaction slow is still open, and hides the offsets 1 to 2" in done.err
    assert "Saved 2 topics with 2 new records" in done.err

    producer.commit_transaction(DEADLINE_S)
    site.backup()
    site.restore()
    assert values(site.new) == ["first", "open", "hidden"]


@pytest.mark.slower
def test_backup_waits_for_the_timeout_of_a_transaction(site, monkeypatch):
    monkeypatch.setattr(read_ends, "SILENT_WAIT_MS", 0)
    site.old.create_topic("orders")
    producer = transactional_producer(site.old, "slow")
    begin(producer, "open")
    with Cluster.bootstrap(site.old.bootstrap_servers, None) as cluster:
        timeout_ms = get_transaction(cluster, "slow").transaction_timeout_ms
    before_first_call(monkeypatch, read_ends, "print_notice", lambda: producer.commit_transaction(DEADLINE_S))
    done = site.backup()
    assert f"Waiting up to {timeout_ms // 1000 + 30} s for an open transaction in orders-0." in done.err
    assert "with 1 new record " in done.err


@pytest.mark.parametrize("records", [b"", bytes(5)], ids=["nothing", "part of a batch"])
def test_topic_whose_fetches_do_not_advance_is_reported(site, monkeypatch, records):
    site.old.produce("orders", "a")
    site.old.produce("other", "b")
    fetch = record_reader.fetch

    def stall_orders(cluster, topic, *arguments):
        rows = fetch(cluster, topic, *arguments)
        if topic == "orders":
            rows[0].records = records
        return rows

    monkeypatch.setattr(record_reader, "fetch", stall_orders)
    monkeypatch.setattr(record_reader, "MAX_STALL_MS", 0)
    assert "Topic orders was not saved: orders-0: the leader has returned nothing" in site.backup(code=1).err
    assert site.generations("other")


@pytest.mark.slower
@pytest.mark.parametrize("commits", [True, False])
def test_transaction_that_spans_two_runs_is_restored_whole_or_not_at_all(site, commits):
    site.old.create_topic("orders")
    early, late = (transactional_producer(site.old, name) for name in ("early", "late"))
    begin(early, "e1")
    begin(late, "l1")
    early.produce("orders", "e2")
    early.flush(DEADLINE_S)
    early.commit_transaction(DEADLINE_S) if commits else early.abort_transaction(DEADLINE_S)
    site.backup("--transaction-wait", "0", code=1)
    late.commit_transaction(DEADLINE_S)
    site.backup()
    site.restore()
    assert values(site.new) == (["e1", "l1", "e2"] if commits else ["l1"])


def test_no_saved_offset_is_ahead_of_the_saved_records(site, monkeypatch):
    site.old.produce("orders", "a")

    def consume_more():
        site.old.produce("orders", "b", "c")
        set_offset(site.old, "billing", 2)

    before_first_call(monkeypatch, backup_run, "read_offsets", consume_more)
    site.backup()
    site.restore()
    assert unread(site.new, "billing") == ["c"]


def test_deleted_topic_stays_with_its_offsets(site):
    site.old.produce("orders", "a", "b")
    set_offset(site.old, "billing", 1)
    site.backup()
    site.old.delete_topic("orders")
    assert "Topic orders was deleted" in site.backup().err
    assert "need --topic: orders" in site.restore().err
    assert not site.new.topics
    site.restore("--topic", "orders")
    assert unread(site.new, "billing") == ["b"]


def test_recreated_topic_begins_a_generation_and_fails_once(site):
    site.old.produce("orders", "a", "b")
    set_offset(site.old, "billing", 1)
    site.backup()
    site.old.delete_topic("orders")
    site.old.produce("orders", "x", "y", "z")
    site.old.produce("other", "saved too")
    assert "begins generation 2, because the topic was deleted and created again" in site.backup(code=1).err
    assert site.generations("other")
    site.backup()

    assert "choose one of these generations" in site.restore("--topic", "orders", code=1).err
    site.restore("--topic", "orders", "--generation", "1", "--as", "earlier")
    assert unread(site.new, "billing", "earlier") == ["b"]
    site.restore()
    assert values(site.new) == ["x", "y", "z"]


def test_topic_that_is_recreated_during_a_run_does_not_change_its_generation(site, monkeypatch):
    site.old.produce("orders", "a", "b")
    set_offset(site.old, "billing", 1)
    site.backup()

    def recreate():
        site.old.delete_topic("orders")
        site.old.produce("orders", "x", "y", "z")

    before_first_call(monkeypatch, backup_run, "read_offsets", recreate)
    assert "deleted during the backup" in site.backup(code=1).err
    site.restore("--topic", "orders", "--generation", "1")
    assert values(site.new) == ["a", "b"]
    assert unread(site.new, "billing") == ["b"]


@pytest.mark.parametrize("during_the_copy", [False, True])
def test_gap_begins_a_generation(site, monkeypatch, during_the_copy):
    site.old.produce("orders", "a")
    site.backup()
    site.old.produce("orders", "b", "c", "d")
    if during_the_copy:
        before_first_call(monkeypatch, RecordReader, "fetch", lambda: site.delete_before(3))
    else:
        site.delete_before(3)
    assert "the offsets 1 to 2 of partition 0 were deleted before they were saved" in site.backup(code=1).err
    site.backup()
    site.restore()
    site.restore("--topic", "orders", "--generation", "1", "--as", "earlier")
    assert (values(site.new, "earlier"), values(site.new)) == (["a"], ["d"])


@pytest.mark.slower
@pytest.mark.parametrize("later", [[], ["x"], ["x", "y"]])
def test_truncation_begins_a_generation_even_if_the_log_has_grown_again(site, tmp_path, later):
    with Broker(data_dir=str(tmp_path / "data")) as site.old:
        site.old.produce("orders", "a")
    shutil.copytree(tmp_path / "data", tmp_path / "rolled-back")
    with Broker(data_dir=str(tmp_path / "data")) as site.old:
        site.old.produce("orders", "b")
        site.backup()

    with Broker(data_dir=str(tmp_path / "rolled-back")) as site.old:
        for value in later:
            site.old.produce("orders", value)
        if len(later) == 1:  # A run without new records reads nothing.
            site.backup()
            site.old.produce("orders", "z")
        assert "because partition 0 was truncated" in site.backup(code=1).err
        site.restore()
        assert values(site.new) == values(site.old)
    site.restore("--topic", "orders", "--generation", "1", "--as", "earlier")
    assert values(site.new, "earlier") == ["a", "b"]


def compact(broker):
    broker.clock.advance(seconds=2)
    broker.produce("orders", "-", key="active segment")
    broker.clock.advance(minutes=1)


@pytest.mark.slower
def test_compaction_is_no_gap(site):
    with Broker() as site.old:
        site.old.create_topic("orders", config=COMPACTED)
        site.old.produce("orders", "a", key="k")
        site.backup()
        site.old.produce("orders", "b", key="k")
        site.old.produce("orders", "c", key="k")
        set_offset(site.old, "billing", 1)
        compact(site.old)
        assert values(site.old) == ["c", "-"]
        site.backup()
    site.restore()
    assert values(site.new) == ["a", "c", "-"]
    assert unread(site.new, "billing") == ["c", "-"]


@pytest.mark.slower
def test_compacted_topic_is_copied_afresh_after_its_tombstones_may_have_expired(site, monkeypatch):
    with Broker() as site.old:
        site.old.create_topic("orders", config=COMPACTED)
        site.old.produce("orders", "deleted later", key="k")
        site.backup()
        site.old.produce("orders", None, key="k")
        compact(site.old)
        site.old.clock.advance(days=2)
        compact(site.old)
        assert b"k" not in {each.key for each in site.old.records("orders")}
        run_later(monkeypatch, days=2)
        site.backup()
    site.restore()
    assert b"k" not in {each.key for each in site.new.records("orders")}
    assert len(site.segments()) == 1


@pytest.mark.slower
@pytest.mark.parametrize("max_passes", [1, 10])
def test_key_that_is_compacted_during_the_copy_is_saved_or_reported(site, monkeypatch, max_passes):
    def replace_value():
        site.old.produce("orders", "new", key="k")
        compact(site.old)
        assert "old" not in values(site.old)

    monkeypatch.setattr(topic_copy, "MAX_PASSES", max_passes)
    with Broker() as site.old:
        site.old.create_topic("orders", config=COMPACTED)
        site.old.produce("orders", "old", key="k")
        before_first_call(monkeypatch, RecordReader, "fetch", replace_value)
        if max_passes == 1:
            assert "keys may be missing" in site.backup(code=1).err
        site.backup()
    site.restore()
    assert values(site.new) == ["new", "-"]


def test_tombstones_that_may_expire_during_the_copy_cause_a_fresh_one(site, monkeypatch):
    site.old.create_topic("orders", config={"cleanup.policy": "compact"})
    site.old.produce("orders", "a", key="k")
    site.backup()
    site.old.produce("orders", "b", key="k")
    before_first_call(monkeypatch, RecordReader, "fetch", lambda: run_later(monkeypatch, days=2))
    assert "with 2 new records" in site.backup().err


def test_partition_that_cannot_be_read_does_not_replace_a_compacted_topic(site, monkeypatch):
    site.old.create_topic("orders", config={"cleanup.policy": "compact"})
    site.old.produce("orders", "a", key="k")
    site.backup()
    run_later(monkeypatch, days=2)
    monkeypatch.setattr("pykbroker.tools.client.read_ends.last_stable_offsets", lambda *_: {})
    site.backup("--transaction-wait", "0", code=1)
    site.restore()
    assert values(site.new) == ["a"]


@pytest.mark.parametrize(("old", "new"), [("compact", "delete"), ("delete", "compact")])
def test_changed_cleanup_policy_keeps_the_saved_records(site, monkeypatch, old, new):
    site.old.create_topic("orders", config={"cleanup.policy": old})
    site.old.produce("orders", "a", "b", key="k")
    site.backup()
    with Cluster.bootstrap(site.old.bootstrap_servers, None) as cluster:
        alter_configs(cluster, TOPIC, "orders", {"cleanup.policy": new})
    run_later(monkeypatch, days=2)
    assert f"cleanup.policy was changed from {old} to {new}" in site.backup(code=1).err
    site.backup()
    site.restore("--topic", "orders", "--generation", "1")
    assert (values(site.new), site.new.topics["orders"].config) == (["a", "b"], {"cleanup.policy": old})


def test_topic_that_returns_after_a_run_without_it_fails_once(site):
    site.old.produce("orders", "a")
    site.backup()
    site.old.delete_topic("orders")
    site.backup()
    site.old.create_topic("orders")
    assert "--generation 1` restores the earlier records" in site.backup(code=1).err
    site.backup()


@pytest.mark.slower
def test_topic_that_becomes_hidden_is_not_taken_for_deleted(site, monkeypatch):
    settings = {"authorizer.class.name": "kafka.security.authorizer.AclAuthorizer"}
    with Broker(settings | {"allow.everyone.if.no.acl.found": "true"}) as site.old:
        site.old.produce("orders", "a")
        site.backup()
        assert site.run(site.old, "acl", "allow", "shop", "read", "--topic", "orders").code == 0
        assert "Topic orders was not saved" in site.backup(code=1).err
        run_later(monkeypatch, days=2)
        site.backup("--keep", "1d", "--exclude-topic", "orders")
    site.restore("--topic", "orders")
    assert values(site.new) == ["a"]


def test_start_offset_that_cannot_be_read_is_reported_and_stays(site, monkeypatch):
    site.old.produce("orders", "a", "b")
    with Cluster.bootstrap(site.old.bootstrap_servers, None) as cluster:
        share_group_requests.set_start_offsets(cluster, "workers", {("orders", 0): 1})
    site.backup()
    send = Cluster.send_to_coordinator

    def fail_partition(*arguments):
        response = send(*arguments)
        response.groups[0].topics[0].partitions[0].error_code = ErrorCode.UNKNOWN_SERVER_ERROR
        return response

    monkeypatch.setattr(Cluster, "send_to_coordinator", fail_partition)
    assert "The groups were not saved" in site.backup(code=1).err
    assert [each.offset for each in site.generations()[0].offsets] == [1]


def test_keep_removes_only_what_the_cluster_deleted_long_ago(site, monkeypatch):
    monkeypatch.setattr(topic_copy, "MIN_SEGMENT_BYTES", 0)
    site.old.create_topic("prices", config={"cleanup.policy": "compact"})
    site.old.produce("prices", "current", key="k")
    site.old.produce("gone", "x")
    site.old.produce("orders", "a")
    site.backup()
    site.delete_before(1)
    site.old.delete_topic("gone")
    site.old.produce("orders", "b")
    site.backup("--keep", "30d")

    run_later(monkeypatch, days=29)
    site.backup("--keep", "30d")
    assert len(site.segments()) == 4
    run_later(monkeypatch, days=31)
    site.backup("--keep", "30d")
    assert len(site.segments()) == 2
    assert not site.generations("gone")
    site.restore("--include-deleted")
    assert (values(site.new), values(site.new, "prices")) == (["b"], ["current"])


def test_keep_removes_a_deleted_compacted_topic(site, monkeypatch):
    site.old.create_topic("orders", config={"cleanup.policy": "compact"})
    site.old.produce("orders", "personal", key="k")
    site.backup()
    site.old.delete_topic("orders")
    site.backup("--keep", "30d")
    assert site.segments()
    run_later(monkeypatch, days=31)
    site.backup("--keep", "30d")
    assert not site.segments()


@pytest.mark.parametrize("fits_manifest", [True, False])
def test_keep_frees_a_full_disk_before_the_copy(site, monkeypatch, fits_manifest):
    site.old.produce("orders", "a")
    site.backup()
    (oldest,) = site.segments()
    site.delete_before(1)
    site.old.produce("orders", "b")

    def fail_until_pruned(name):
        original = getattr(BackupFolder, name)

        def call(*arguments):
            if oldest.exists():
                raise OSError(errno.ENOSPC, "No space left on device")
            original(*arguments)

        monkeypatch.setattr(BackupFolder, name, call)

    fail_until_pruned("append")
    assert "No space left" in site.backup("--keep", "30d", code=1).err
    site.restore("--topic", "orders", "--as", "earlier")
    if not fits_manifest:
        fail_until_pruned("commit")
    run_later(monkeypatch, days=2)
    site.backup("--keep", "1d")
    site.restore()
    assert (values(site.new, "earlier"), values(site.new)) == (["a"], ["b"])


def test_topic_is_removed_from_the_backup_with_all_generations(site):
    for _ in range(2):
        site.old.produce("orders", "personal")
        site.old.produce("other", "x")
        site.run(site.old, "backup", str(site.path))
        site.old.delete_topic("orders")
    assert len(site.generations()) == 2
    remove = ("remove-from-backup", str(site.path))
    assert "did you mean orders?" in site.run_plain(*remove, "ordrs", "--yes").err
    assert "add --yes" in site.run_plain(*remove, "orders").err
    assert len(site.segments()) == 3

    assert site.run_plain(*remove, "orders", "--yes").code == 0
    assert not any(b"personal" in each.read_bytes() for each in site.segments())
    site.restore()
    assert (list(site.new.topics), values(site.new, "other")) == (["other"], ["x", "x"])


@pytest.mark.parametrize("during_the_copy", [False, True])
@pytest.mark.parametrize(
    ("topic", "group", "committed", "code"),
    [
        ("shop-counts-repartition", "shop", 3, 0),
        ("shop-counts-repartition", "shop", 2, 1),
        ("shop-counts-repartition", "audit", 3, 1),
        ("shop-orders", "shop", 3, 1),
    ],
)
def test_records_that_a_streams_application_has_purged_are_no_gap(
    site, monkeypatch, during_the_copy, topic, group, committed, code
):
    site.old.produce(topic, "a")
    site.backup()
    site.old.produce(topic, "b", "c", "d")

    def purge():
        set_offset(site.old, group, committed, topic)
        site.delete_before(3, topic)

    if during_the_copy:
        before_first_call(monkeypatch, RecordReader, "fetch", purge)
    else:
        purge()
    site.backup(code=code)
    assert len(site.generations(topic)) == 1 + code
    site.restore()
    assert values(site.new, topic) == ["d"]


def test_gap_in_a_topic_without_a_cleanup_policy_is_reported(site):
    site.old.create_topic("orders", config={"cleanup.policy": ""})
    site.old.produce("orders", "a")
    site.backup()
    site.old.produce("orders", "b", "c")
    site.delete_before(2)
    assert "the offsets 1 to 1 of partition 0 were deleted" in site.backup(code=1).err


def test_excluded_topic_is_restored_only_by_name_until_it_is_saved_again(site):
    site.old.produce("orders", "a")
    site.backup()
    site.backup("--exclude-topic", "ord*")
    assert "excluded these topics, so their older copies need --topic: orders" in site.restore().err
    assert not site.new.topics
    site.old.produce("orders", "b")
    assert "with 1 new record " in site.backup().err
    site.restore()
    assert values(site.new) == ["a", "b"]


def test_runs_cannot_overlap(site):
    with BackupFolder(str(site.path)).open_for_run():
        assert "another backup is writing" in site.backup(code=1).err
    site.backup()


@pytest.mark.parametrize("failing", ["append", "commit"])
def test_full_disk_leaves_the_previous_backup_and_its_size(site, monkeypatch, failing):
    site.old.produce("a-first", "a")
    site.backup()
    sizes = {path: path.stat().st_size for path in site.segments()}
    site.old.produce("a-first", "b")
    site.old.produce("second", "c")
    original = getattr(BackupFolder, failing)

    def fail(folder, *arguments):
        if failing == "commit" or "second" in arguments[0]:
            raise OSError(errno.ENOSPC, "No space left on device")
        original(folder, *arguments)

    with monkeypatch.context() as patches:
        patches.setattr(BackupFolder, failing, fail)
        assert "No space left on device" in site.backup(code=1).err
    assert {path: path.stat().st_size for path in site.segments()} == sizes
    site.restore()
    assert values(site.new, "a-first") == ["a"]


def test_remains_of_a_killed_run_are_ignored(site):
    site.old.produce("orders", "a")
    site.backup()
    (segment,) = site.segments()
    with segment.open("ab") as file:
        file.write(b"half of a batch")
    segment.with_name(f"{7:020}.log").write_bytes(b"unlisted")
    site.restore("--topic", "orders", "--as", "early")
    site.old.produce("orders", "b")
    site.backup()
    site.restore()
    assert (values(site.new, "early"), values(site.new)) == (["a"], ["a", "b"])
    assert site.segments() == [segment]


def test_directory_of_other_files_or_of_another_cluster_is_refused(site, tmp_path):
    site.backup()
    swapped = Site(site.run_plain, site.new, site.old, site.path)
    assert "has a backup of the cluster" in swapped.backup(code=1).err
    site.path = tmp_path
    assert "has other files and no backup" in site.backup(code=1).err


@pytest.mark.slower
def test_forbidden_parts_are_errors_unless_they_are_left_out(site):
    settings = {
        "authorizer.class.name": "kafka.security.authorizer.AclAuthorizer",
        "super.users": "User:admin",
    }
    with Broker(settings | {"allow.everyone.if.no.acl.found": "true"}) as site.old:
        site.old.produce("orders", "a")
        site.old.produce("secret", "b")
        for rule in ("allow ANONYMOUS describe --topic secret", "allow admin all --cluster"):
            assert site.run(site.old, "acl", *rule.split()).code == 0
        done = site.backup(code=1)
        for part in ("Topic secret was not saved", "The acls were not saved", "The quotas were not saved"):
            assert part in done.err
        assert site.generations("orders")
        done = site.backup("--exclude-topic", "secret", "--without", "acls", "--without", "quotas")
        assert "Cannot tell whether ACLs hide further topics or groups" in done.err


def test_run_fails_if_it_cannot_look_for_hidden_topics(site):
    settings = {"authorizer.class.name": "kafka.security.authorizer.AclAuthorizer"}
    with Broker(settings | {"allow.everyone.if.no.acl.found": "true"}) as site.old:
        site.old.produce("orders", "a")
        with site.old.faults.on(api="DescribeLogDirs").fail("CLUSTER_AUTHORIZATION_FAILED"):
            assert "Cannot tell whether ACLs hide" in site.backup(code=1).err
        assert site.generations("orders")


@pytest.mark.slower
def test_hidden_topics_and_groups_fail_the_first_run(site):
    settings = {"authorizer.class.name": "kafka.security.authorizer.AclAuthorizer"}
    with Broker(settings | {"allow.everyone.if.no.acl.found": "true"}) as site.old:
        site.old.produce("orders", "a")
        site.old.produce("secret", "b")
        set_offset(site.old, "audit", 1)
        assert (
            site.run(
                site.old, *["acl", "allow", "shop", "read", "--topic", "secret", "--group", "audit"]
            ).code
            == 0
        )
        done = site.backup(code=1)
        assert "Topic secret was not saved" in done.err
        assert "cannot fetch the offsets of group audit" in done.err
        assert site.generations("orders")
        assert "Cannot tell" not in site.backup("--exclude-topic", "secret", "--without", "groups").err
