"""`pykbroker restore`: what it brings back, what it refuses, and how it continues."""

from __future__ import annotations

import shutil
import tracemalloc
from pathlib import Path

import pytest
from confluent_kafka import Producer

from pykbroker.base.machine.clock import SystemClock
from pykbroker.testing import Broker
from pykbroker.tools.backups import group_restore, restore_run, topic_check
from pykbroker.tools.backups.restore_settings import NO_LIMIT, loading_settings
from pykbroker.tools.backups.source import TIMESTAMP_LIMITS
from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.errors import CommandError
from pykbroker.tools.client.group_offsets import fetch_offsets
from pykbroker.tools.client.partial_import import read_tails
from pykbroker.tools.client.record_writer import RecordWriter
from pykbroker.tools.client.share_group_requests import set_start_offsets, start_offsets
from tests.support.cli.backups import (
    any_site,
    contents,
    kafka_target,
    module_target,
    set_offset,
    site,
    unread,
    values,
    write_batch_at_once,
    write_transactions,
)
from tests.support.cli.groups import active_consumer
from tests.support.cli.interleaving import before_first_call
from tests.support.waiting import DEADLINE_S
from wire.errors import ErrorCode
from wire.messages.produce import PartitionProduceData, ProduceRequest, TopicProduceData
from wire.records.batch import Codec
from wire.records.record import Record, build_batch

__all__ = ["any_site", "kafka_target", "module_target", "site"]

OLD_MS = 1_700_000_000_000
AUTHORIZER = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:ANONYMOUS",
}


@pytest.mark.parametrize(
    "config",
    [
        {"retention.ms": "-1"},
        {"message.timestamp.type": "LogAppendTime"},
        {"cleanup.policy": "compact", "compression.type": "zstd", "max.message.bytes": "2000"},
    ],
)
def test_records_and_settings_are_unchanged(site, config):
    site.old.create_topic("orders", 3, config)
    site.old.produce(
        "orders", "a", None, key="k", headers=[("h", b"\xff"), ("h", None)], partition=0, timestamp_ms=OLD_MS
    )
    site.old.produce("orders", b"", key=b"", partition=2)
    site.backup()
    site.new.clock.advance(seconds=1)
    site.restore()
    assert contents(site.new) == contents(site.old)
    assert site.new.topics == site.old.topics


@pytest.mark.slower
def test_every_group_continues_with_the_same_record(any_site):
    site = any_site
    site.old.produce("orders", "deleted", "a")
    write_transactions(site.old, *[(each, [f"{each} 1", f"{each} 2"]) for each in (True, False, True)])
    site.delete_before(1)
    groups = {f"group-{offset}": offset for offset in range(12)}
    for group, offset in groups.items():
        set_offset(site.old, group, offset)
    site.backup()
    site.restore()
    assert values(site.new) == ["a", "True 1", "True 2", "True 1", "True 2"]
    for group in groups:
        assert unread(site.new, group) == unread(site.old, group)


def test_offset_metadata_and_share_groups_are_restored(site):
    site.old.produce("orders", "a", "b", "c")
    site.delete_before(1)
    set_offset(site.old, "streams", 2, metadata="state")
    with Cluster.bootstrap(site.old.bootstrap_servers, None) as cluster:
        set_start_offsets(cluster, "workers", {("orders", 0): 2})
    site.backup()
    site.restore()
    with Cluster.bootstrap(site.new.bootstrap_servers, None) as cluster:
        committed = fetch_offsets(cluster, {"streams": site.new.id})["streams"]["orders", 0]
        assert (committed.offset, committed.metadata) == (2, "state")
        assert start_offsets(cluster, "workers")["orders", 0].offset == 2


def test_deleted_records_return_only_on_request(site):
    site.old.produce("orders", "a", "b", "c")
    set_offset(site.old, "billing", 2)
    site.backup()
    site.delete_before(1)
    site.backup()
    site.restore()
    site.restore("--topic", "orders", "--as", "all", "--include-deleted")
    assert (values(site.new), values(site.new, "all")) == (["b", "c"], ["a", "b", "c"])
    assert unread(site.new, "billing") == unread(site.new, "billing", "all") == ["c"]


def test_one_topic_is_restored_into_its_own_broker_and_nothing_else_changes(site):
    site.old.create_topic("orders", 2)
    site.old.produce("orders", "a", "b")
    site.old.produce("other", "x", "y")
    set_offset(site.old, "billing", 1)
    set_offset(site.old, "billing", 1, "other")
    site.backup()
    set_offset(site.old, "billing", 2, "other")
    site.old.delete_topic("orders")
    site.old.create_topic("orders")  # as a consumer's metadata request does
    site.new = site.old
    site.restore("--topic", "orders")
    assert values(site.old) == ["a", "b"]
    assert site.old.topics["orders"].partitions == 2
    assert site.old.groups["billing"].offsets == {("orders", 0): 1, ("other", 0): 2}


def test_dry_run_changes_nothing(site):
    site.old.produce("orders", "a", "b")
    set_offset(site.old, "billing", 1)
    site.backup()
    assert "would add 1 topic with 2 records, the offsets of 1 group" in site.restore("--dry-run").err
    assert (site.new.topics, site.new.groups) == ({}, {})


@pytest.mark.slower(keep=1)
@pytest.mark.parametrize("existing", [["x"], ["x", "y"], ["a"], ["a", "b", "c"]])
def test_existing_records_stop_the_restore_before_any_change(site, existing):
    site.old.produce("a-first", "a")
    site.old.produce("orders", "a", "b")
    site.backup()
    site.new.produce("orders", *existing)
    assert "topic orders exists and has other records" in site.restore(code=1).err
    assert (list(site.new.topics), values(site.new)) == (["orders"], existing)


@pytest.mark.parametrize(
    ("damage", "message"),
    [
        (lambda data: data[:-1] + b"!", "its checksum is wrong"),
        (lambda data: b"\1" + data[1:], "its checksum is wrong"),
        (lambda data: data[:-3], "its last 3 bytes are missing"),
    ],
)
def test_damaged_segment_stops_the_restore_before_any_change(site, damage, message):
    site.old.produce("a-first", "a")
    site.old.produce("orders", "b")
    site.backup()
    (segment,) = site.path.rglob("orders-0/*.log")
    segment.write_bytes(damage(segment.read_bytes()))
    assert f"{segment} is damaged: {message}" in site.restore(code=1).err
    assert not site.new.topics
    site.restore("--exclude-topic", "orders")
    assert list(site.new.topics) == ["a-first"]


@pytest.mark.parametrize(
    ("old", "new", "message"),
    [('"orders"', '"orderz"', "its checksum is wrong"), ('"format": 2', '"format": 9', "format version 9")],
)
def test_damaged_or_newer_manifest_is_refused(site, old, new, message):
    site.old.produce("orders", "a")
    site.backup()
    manifest = site.path / "backup.jsonl"
    manifest.write_text(manifest.read_text().replace(old, new))
    assert message in site.restore(code=1).err
    assert message in site.backup(code=1).err
    assert site.segments()


def test_backup_of_format_1_is_restored(site):
    shutil.copytree(Path(__file__).with_name("backup_format_1"), site.path)
    site.restore("--without", "acls")
    assert values(site.new) == ["b", "c"]
    assert unread(site.new, "billing") == ["c"]
    assert site.new.topics["orders"].config == {"retention.ms": "-1"}


@pytest.mark.slower
def test_stricter_retention_is_refused_with_the_option_that_changes_it(site):
    with Broker({"log.retention.ms": -1}) as site.old:
        site.old.produce("orders", "old", timestamp_ms=OLD_MS)
        site.backup()
    assert "give --set orders:retention.ms=-1," in site.restore("--unset", "retention.ms", code=1).err
    assert not site.new.topics
    site.restore("--unset", "retention.ms", "--set", "orders:retention.ms=-1")
    assert (values(site.new), site.new.topics["orders"].config) == (["old"], {"retention.ms": "-1"})


def test_advice_for_expired_topics_changes_only_those(site, monkeypatch):
    site.old.create_topic("ledger", config={"retention.ms": 30 * 86_400_000})
    for topic in ("ledger", "orders", "visits"):
        site.old.produce(topic, "a")
    site.backup()
    saved_ms = site.generations()[0].saved_ms
    with monkeypatch.context() as patches:
        clock = type("Clock", (), {"now_ms": lambda _: saved_ms + 8 * 86_400_000})
        patches.setattr("pykbroker.tools.backups.topic_check.SystemClock", clock)
        advice = "--set orders:retention.ms=-1 --set visits:retention.ms=-1"
        assert f"since the backup, so the topic would delete them; give {advice}," in site.restore(code=1).err
        assert "restores no topic ordrs" in site.restore("--set", "ordrs:retention.ms=-1", code=2).err
        site.restore(*advice.split())
    retentions = {name: topic.config["retention.ms"] for name, topic in site.new.topics.items()}
    assert retentions == {"ledger": "2592000000", "orders": "-1", "visits": "-1"}


def test_records_that_the_source_would_have_deleted_too_are_no_obstacle(site):
    site.old.produce("orders", "expired", timestamp_ms=OLD_MS)
    site.old.produce("orders", "new")
    site.backup()
    site.restore()
    assert values(site.new) == ["expired", "new"]


@pytest.mark.slower
def test_defaults_of_the_source_are_kept(site):
    defaults = {"cleanup.policy": "compact", "retention.ms": "-1", "message.timestamp.type": "LogAppendTime"}
    settings = {f"log.{name}": value for name, value in defaults.items()}
    with Broker(settings | {"message.max.bytes": 5_000_000, "log.segment.bytes": 50_000_000}) as site.old:
        site.old.produce("orders", "current", key="k")
        site.backup()
    assert (
        "These topics get retention.ms=-1, which was the default of their cluster: orders"
        in site.restore().err
    )
    assert site.new.topics["orders"].config == defaults | {"max.message.bytes": "5000000"}


def test_temporary_settings_are_validated_and_ask_only_for_what_is_needed(site, monkeypatch):
    site.old.produce("small", "a")
    site.old.produce("orders", "x" * 200_000)
    site.backup()
    create_topic = topic_check.create_topic
    requested = {}

    def apply_policy(cluster, name, partitions, replicas, settings, dry_run):
        requested[name] = dict(settings)
        result = create_topic(cluster, name, partitions, replicas, settings, dry_run=dry_run)
        if int(requested[name].get("max.message.bytes", 0)) > limit:
            result.error_code = ErrorCode.POLICY_VIOLATION
        return result

    monkeypatch.setattr(topic_check, "create_topic", apply_policy)
    options = ("--set", "orders:max.message.bytes=1000")
    limit = 100_000
    assert "a restore gives it the temporary settings" in site.restore("--dry-run", *options, code=1).err
    limit = 201_000
    site.restore(*options)
    assert "max.message.bytes" not in requested["small"]
    assert contents(site.new) == contents(site.old)
    assert site.new.topics["orders"].config == {"max.message.bytes": "1000"}


def test_all_timestamp_limits_are_lifted_while_a_topic_is_loaded():
    values = dict.fromkeys(TIMESTAMP_LIMITS, NO_LIMIT) | {"message.timestamp.difference.max.ms": "86400000"}
    assert loading_settings(values, 0, keeps_offsets=False).items() >= dict.fromkeys(values, NO_LIMIT).items()


@pytest.mark.slower
@pytest.mark.parametrize("timestamp_type", ["CreateTime", "LogAppendTime"])
def test_small_batch_that_decompresses_to_much_needs_little_memory(site, timestamp_type):
    site.old.create_topic("orders", config={"message.timestamp.type": timestamp_type})
    value = bytes(100_000)
    batch = build_batch([Record(0, SystemClock().now_ms(), None, value)] * 1000, codec=Codec.ZSTD)
    with Cluster.bootstrap(site.old.bootstrap_servers, None) as cluster:
        data = TopicProduceData(name="orders", partition_data=[PartitionProduceData(index=0, records=batch)])
        cluster.send(ProduceRequest(acks=-1, timeout_ms=60_000, topic_data=[data]))
    site.backup()
    tracemalloc.start()
    try:
        assert "with 1000 records" in site.restore().err
        assert "Restored 0 topics" in site.restore().err
        _, peak_bytes = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert peak_bytes < 1000 * len(value) // 2


@pytest.mark.slower(keep=1)
@pytest.mark.parametrize("failing_call", range(1, 8))
def test_interrupted_restore_continues_without_duplicates(site, monkeypatch, failing_call):
    for topic in ("orders", "other"):
        site.old.create_topic(topic, config={"max.message.bytes": 1000})
        for value in "ab":
            site.old.produce(topic, value * 600)
    set_offset(site.old, "billing", 1)
    site.backup()
    calls = []

    def failing_afterwards(original):
        def call(*arguments, **options):
            result = original(*arguments, **options)
            calls.append(original)
            if len(calls) == failing_call:
                raise CommandError("the connection was lost")
            return result

        return call

    with monkeypatch.context() as patches:
        patches.setattr(RecordWriter, "write_batch", write_batch_at_once)
        for owner, name in (
            (RecordWriter, "write_batch"),
            (group_restore, "commit"),
            (restore_run, "alter_configs"),
        ):
            patches.setattr(owner, name, failing_afterwards(getattr(owner, name)))
        assert "run the same command again" in site.restore(code=1).err
    site.restore()
    for topic in ("orders", "other"):
        assert contents(site.new, topic) == contents(site.old, topic)
    assert site.new.topics == site.old.topics
    assert unread(site.new, "billing") == ["b" * 600]


def test_repeated_restore_does_not_rewind_groups(site):
    site.old.produce("orders", "a", "b")
    set_offset(site.old, "billing", 1)
    site.backup()
    site.restore()
    set_offset(site.new, "billing", 2)
    assert "Restored 0 topics" in site.restore().err
    assert (values(site.new), unread(site.new, "billing")) == (["a", "b"], [])


def test_check_of_an_interrupted_restore_keeps_no_records_in_memory(site):
    value = "x" * 100_000
    site.new.produce("orders", *[value] * 50)
    with Cluster.bootstrap(site.new.bootstrap_servers, None) as cluster:
        tracemalloc.start()
        try:
            tails = read_tails(cluster, "orders")
            assert tails[0].end == 50
            size_with_tails, _ = tracemalloc.get_traced_memory()
            del tails
            size_without_tails, _ = tracemalloc.get_traced_memory()
        finally:
            tracemalloc.stop()
    assert size_with_tails - size_without_tails < 10 * len(value)


def test_another_producer_fails_the_restore(any_site, monkeypatch):
    site = any_site
    site.old.produce("orders", "a")
    site.backup()
    before_first_call(monkeypatch, RecordWriter, "write_batch", lambda: site.new.produce("orders", "early"))
    assert "another producer writes to orders" in site.restore(code=1).err


@pytest.mark.slower
def test_active_group_stops_the_restore_before_any_change(site):
    site.old.produce("other", "a")
    set_offset(site.old, "billing", 1, "other")
    site.backup()
    site.new.produce("orders", "x")
    with active_consumer(site.new, "billing"):
        assert "stop the consumers of billing" in site.restore(code=1).err
        assert "other" not in site.new.topics
        site.restore("--without", "groups")


def test_small_batches_share_one_request(site):
    for number in range(50):
        site.old.produce("orders", str(number))
    site.backup()
    site.restore()
    assert contents(site.new) == contents(site.old)
    assert len(site.new.requests.of("Produce")) == 1


@pytest.mark.slower
def test_large_compressed_batches_fit_the_topics_limit(site):
    site.old.create_topic("orders", config={"max.message.bytes": 5000})
    producer = Producer(site.old.client_settings() | {"compression.type": "gzip", "linger.ms": 1000})
    for _ in range(100):
        producer.produce("orders", b"x" * 9000)
    assert producer.flush(DEADLINE_S) == 0
    site.backup()
    site.restore()
    assert len(site.new.records("orders")) == 100


@pytest.mark.slower
def test_acls_and_quotas_are_restored_and_need_an_authorizer(site):
    with Broker(AUTHORIZER) as site.old:
        site.old.produce("orders", "a")
        assert site.run(site.old, "acl", "allow", "shop", "write", "--topic", "orders").code == 0
        assert site.run(site.old, "config", "set", "user", "shop", "producer_byte_rate=1000").code == 0
        site.backup()
        assert "this cluster has no authorizer" in site.restore(code=1).err
        with Broker(AUTHORIZER) as site.new:
            site.restore()
            for command in (("acl", "list"), ("config", "describe", "user", "shop")):
                assert "shop" in site.run(site.new, *command).out
                assert site.run(site.new, *command) == site.run(site.old, *command)


@pytest.mark.slower
@pytest.mark.parametrize(
    ("operation", "resource"),
    [
        ("write", "--topic orders"),
        ("read", "--topic orders"),
        ("alter-configs", "--topic orders"),
        ("read", "--group billing"),
        ("alter", "--cluster"),
    ],
)
def test_missing_permission_stops_the_restore_before_any_change(site, operation, resource):
    settings = AUTHORIZER | {"super.users": "User:admin", "allow.everyone.if.no.acl.found": "true"}
    with Broker(AUTHORIZER) as site.old:
        site.old.produce("orders", "a")
        set_offset(site.old, "billing", 1)
        assert site.run(site.old, "acl", "allow", "shop", "write", "--topic", "other").code == 0
        site.backup()
    with Broker(settings) as site.new:
        for rule in (f"allow ANONYMOUS all {resource}", f"deny ANONYMOUS {operation} {resource}"):
            assert site.run(site.new, "acl", *rule.split()).code == 0
        assert f"needs the {operation.upper().replace('-', '_')} permission" in site.restore(code=1).err
        assert not site.new.topics
