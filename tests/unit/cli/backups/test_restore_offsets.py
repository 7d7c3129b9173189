"""`pykbroker restore`: the offsets of the records, and those of deleted groups."""

from __future__ import annotations

from itertools import pairwise

import pytest

from pykbroker.testing import Broker
from pykbroker.tools.backups import restored_batches
from pykbroker.tools.backups.restore_settings import FORMER_MARK
from pykbroker.tools.backups.saved_records import SavedChunk
from pykbroker.tools.client.errors import CommandError
from pykbroker.tools.client.record_writer import RecordWriter
from tests.support.cli.backups import (
    any_site,
    bounds,
    contents,
    kafka_target,
    module_target,
    run_later,
    set_offset,
    site,
    unread,
    values,
    write_batch_at_once,
    write_transactions,
)
from tests.support.cli.groups import active_consumer
from tests.support.seeds import seeded_random
from wire.records import gaps
from wire.records.batch import Codec, read_header
from wire.records.record import Record, read_records

__all__ = ["any_site", "kafka_target", "module_target", "site"]

LARGE = "x" * 70_000


def write_with_gaps(site):
    """Give `orders` records at the offsets 1, 2, 6 and 10, and the end offset 14."""
    site.old.produce("orders", "deleted", "a")
    write_transactions(
        site.old,
        (True, ["b"]),
        (False, ["-"]),
        (True, [LARGE]),
        (False, ["-"]),
        (True, ["c"]),
        (False, ["-"]),
    )
    site.delete_before(1)
    set_offset(site.old, "billing", 4)


def test_records_keep_their_offsets_and_producers_continue_at_the_same_end(site):
    write_with_gaps(site)
    site.backup()
    done = site.restore()
    assert "new offsets" not in done.err
    assert "lies beyond the restored end" in done.err
    assert site.new.records("orders") == site.old.records("orders")
    assert [each.offset for each in site.new.records("orders")] == [1, 2, 6, 10]
    assert bounds(site.new) == bounds(site.old) == [(1, 14)]
    assert site.new.groups["billing"].offsets == {("orders", 0): 4}
    assert "Restored 0 topics" in site.restore().err


def test_partition_without_records_keeps_its_offsets(site):
    site.old.produce("orders", "a", "b")
    site.delete_before(2)
    site.backup()
    site.restore()
    assert bounds(site.new) == [(2, 2)]
    assert "Restored 0 topics" in site.restore().err


def test_new_offsets_are_reported_where_the_cluster_cannot_keep_them(site, kafka_target):
    site.new = kafka_target
    site.new.clear()
    write_with_gaps(site)
    site.old.produce("other", "x")
    site.backup()
    done = site.restore()
    assert "The records of orders-0 get new offsets: its end offset was 14, and becomes 4." in done.err
    assert "other-0" not in done.err
    assert "lies beyond the restored end" in done.err
    assert contents(site.new) == contents(site.old)
    assert "Restored 0 topics" in site.restore().err


@pytest.mark.slower
def test_user_who_may_not_delete_records_keeps_the_offsets_without_the_log_start_offset(site):
    site.old.produce("orders", "a", "b")
    site.delete_before(1)
    site.backup()
    settings = {"authorizer.class.name": "kafka.security.authorizer.AclAuthorizer"}
    with Broker(settings | {"allow.everyone.if.no.acl.found": "true"}) as site.new:
        for rule in ("allow ANONYMOUS all", "deny ANONYMOUS delete"):
            assert site.run(site.new, "acl", *rule.split(), "--topic", "orders").code == 0
        assert "needs the DELETE permission" in site.restore().err
        assert site.new.records("orders") == site.old.records("orders")
        assert bounds(site.new) == [(0, 2)]


@pytest.mark.slower(keep=1)
@pytest.mark.parametrize(
    ("any_site", "batch_count"),
    [*(("pykbroker", count) for count in range(1, 7)), *(("kafka", count) for count in range(1, 4))],
    indirect=["any_site"],
)
def test_interrupted_restore_continues_with_the_same_offsets(any_site, monkeypatch, batch_count):
    site = any_site
    write_with_gaps(site)
    site.backup()
    site.restore("--topic", "orders", "--as", "reference")
    stored = []

    def write_and_fail(writer, partition, batch):
        write_batch_at_once(writer, partition, batch)
        stored.append(batch)
        if len(stored) == batch_count:
            raise CommandError("interrupted")

    with monkeypatch.context() as patches:
        patches.setattr(RecordWriter, "write_batch", write_and_fail)
        site.restore(code=1)
    site.restore()
    assert [each[1:] for each in site.new.records("orders")] == [
        each[1:] for each in site.new.records("reference")
    ]
    assert bounds(site.new) == bounds(site.new, "reference")
    assert unread(site.new, "billing") == [LARGE, "c"]
    assert site.new.topics["orders"].config == site.new.topics["reference"].config


@pytest.mark.parametrize("restored_count", [0, 1, 4])
def test_interrupted_restore_of_2_0_0_is_finished(site, restored_count):
    write_with_gaps(site)
    site.backup()
    site.new.create_topic(
        "orders", config=dict([FORMER_MARK], **{"retention.ms": "-1", "retention.bytes": "-1"})
    )
    for record in site.old.records("orders")[:restored_count]:
        site.new.produce("orders", record.value, key=record.key, timestamp_ms=record.timestamp_ms)
    assert ("get new offsets" in site.restore().err) == bool(restored_count)
    assert contents(site.new) == contents(site.old)
    assert unread(site.new, "billing") == [LARGE, "c"]
    assert site.new.topics == site.old.topics


def test_batches_take_every_offset_and_end_with_a_record():
    rng = seeded_random()
    for _ in range(200):
        offsets = [rng.randrange(3)]
        for _ in range(rng.randrange(8)):
            offsets.append(
                offsets[-1] + rng.choice([1, 2, 1 << 19, 1 << 20, gaps.MAX_BATCH_OFFSETS + 1, 1 << 32])
            )
        *offsets, end = offsets
        records = [Record(offset, 1000, None, bytes(rng.choice([1, 400]))) for offset in offsets]
        chunks = [SavedChunk.of([each], Codec.NONE) for each in records]

        batches = list(restored_batches.batches_with_offsets(chunks, 500, range(end)))
        headers = [read_header(each) for each in batches]
        assert [(each.base_offset, each.next_offset) for each in headers] == [
            *pairwise([0, *(each.next_offset for each in headers)])
        ]
        assert all(each.last_offset_delta < gaps.MAX_BATCH_OFFSETS for each in headers)
        assert [
            record for each in batches if not read_header(each).is_control for record in read_records(each)
        ] == records
        assert not end or read_records(batches[-1])[-1].offset == end - 1


def delete_group(site):
    assert site.run(site.old, "group", "delete", "billing", "--yes").code == 0
    assert "were deleted or have expired: billing" in site.backup().err


def test_deleted_group_returns_to_its_own_cluster(site):
    site.old.produce("orders", "a", "b")
    set_offset(site.old, "billing", 1, metadata="state")
    set_offset(site.old, "audit", 1)
    site.backup()
    delete_group(site)
    assert "billing" not in site.backup().err
    site.old.produce("orders", "c")
    set_offset(site.old, "audit", 3)
    site.new = site.old

    assert "did you mean billing?" in site.restore("--group", "biling", code=1).err
    site.restore("--group", "billing", "--dry-run")
    assert "billing" not in site.old.groups
    site.restore("--group", "billing")
    assert (unread(site.old, "billing"), unread(site.old, "audit")) == (["b", "c"], [])


def test_deleted_group_is_restored_only_on_request(any_site):
    site = any_site
    write_with_gaps(site)
    site.backup()
    delete_group(site)
    assert "topic orders does not exist" in site.restore("--group", "billing", code=1).err
    assert "deleted offsets, which need --group: billing" in site.restore().err
    assert not site.new.groups
    site.new.produce("orders", *["later"] * 12)
    site.restore("--group", "billing")
    assert unread(site.new, "billing") == [LARGE, "c", *["later"] * 12]
    site.restore("--topic", "orders", "--as", "all", "--include-deleted")
    assert unread(site.new, "billing", "all") == [LARGE, "c"]


def test_offsets_are_not_set_in_a_topic_with_other_records(site):
    site.old.produce("orders", "a", "b")
    set_offset(site.old, "billing", 1)
    site.backup()
    site.new.produce("orders", "x", "y")
    assert "does not have the saved records" in site.restore("--group", "billing", code=1).err
    assert (site.new.groups, values(site.new)) == ({}, ["x", "y"])


@pytest.mark.slower
def test_offsets_of_an_active_group_are_not_set(site):
    site.old.produce("orders", "a")
    set_offset(site.old, "billing", 0)
    site.backup()
    site.new = site.old
    with active_consumer(site.old, "billing"):
        assert "stop the consumers of billing" in site.restore("--group", "billing", code=1).err


def test_keep_removes_the_offsets_of_a_deleted_group(site, monkeypatch):
    site.old.produce("orders", "a")
    set_offset(site.old, "billing", 1)
    site.backup()
    delete_group(site)
    for days, groups in ((29, ["billing"]), (31, [])):
        run_later(monkeypatch, days)
        site.backup("--keep", "30d")
        assert [each.group for each in site.generations()[0].offsets] == groups
