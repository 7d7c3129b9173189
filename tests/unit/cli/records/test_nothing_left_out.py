"""`export`, `import` and `consume --stop-at-end` succeed only if they have delivered every record."""

from __future__ import annotations

import errno
import json
import os
import threading

import pytest
from confluent_kafka import Producer

from pykbroker.cli.records import consume
from pykbroker.log.log import Log
from pykbroker.server.partitions.partition import Partition
from pykbroker.testing.simulated.disk import failure
from pykbroker.tools.client import read_ends, retries
from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.record_files.segment_files import read_segments
from pykbroker.tools.client.record_reader import RecordReader
from pykbroker.tools.client.transaction_requests import get_transaction
from tests.support.cli.interleaving import before_first_call
from tests.support.waiting import DEADLINE_S

OLD_MS = 1_700_000_000_000


def open_transaction(broker, name, value):
    producer = Producer(broker.client_settings() | {"transactional.id": name, "log_level": 0})
    producer.init_transactions(DEADLINE_S)
    producer.begin_transaction()
    producer.produce("orders", value)
    producer.flush(DEADLINE_S)
    return producer


def values(lines):
    return [json.loads(line)["value"] for line in lines.splitlines()]


@pytest.mark.slower
@pytest.mark.parametrize(
    "command", [("export", "orders", "--to", "-"), ("consume", "orders", "--stop-at-end")]
)
def test_command_fails_at_a_damaged_batch(run, broker, monkeypatch, command):
    broker.produce("orders", "first")
    broker.produce("orders", "amount=1000")
    read = Log.read_or_slice
    monkeypatch.setattr(Log, "read_or_slice", lambda *args: bytes(read(*args)).replace(b"=1000", b"=9000"))
    done = run(*command)
    assert done.code == 1
    assert "orders-0 at offset 1: the stored batch is damaged (CORRUPT_MESSAGE)" in done.err
    assert "9000" not in done.out
    if command[0] == "consume":
        assert "first" in done.out


@pytest.mark.slower
def test_export_names_the_transaction_that_hides_records(run, broker, tmp_path):
    broker.produce("orders", "first")
    producer = open_transaction(broker, "slow", "open")
    broker.produce("orders", "last")
    done = run("export", "orders", "--to", str(tmp_path / "orders.jsonl"), "--transaction-wait", "0")
    assert done.code == 1
    assert "orders-0: transaction slow is still open, and hides the offsets 1 to 2" in done.err
    assert not (tmp_path / "orders.jsonl").exists()
    assert values(run("export", "orders", "--to", "-", "--until", "1").out) == ["first"]
    assert values(run("export", "orders", "--to", "-", "--uncommitted").out) == ["first", "open", "last"]
    producer.abort_transaction(DEADLINE_S)


@pytest.mark.slower
def test_export_waits_for_the_timeout_of_a_transaction(run, broker, monkeypatch):
    monkeypatch.setattr(read_ends, "SILENT_WAIT_MS", 0)
    broker.produce("orders", "first")
    producer = open_transaction(broker, "slow", "open")
    with Cluster.bootstrap(broker.bootstrap_servers, None) as cluster:
        timeout_ms = get_transaction(cluster, "slow").transaction_timeout_ms
    before_first_call(monkeypatch, read_ends, "print_notice", lambda: producer.commit_transaction(DEADLINE_S))
    done = run("export", "orders", "--to", "-")
    assert (done.code, values(done.out)) == (0, ["first", "open"])
    assert f"Waiting up to {timeout_ms // 1000 + 30} s for an open transaction in orders-0." in done.err


@pytest.mark.slower
@pytest.mark.parametrize("file_format", ["jsonl", "segments"])
def test_export_waits_only_for_the_transactions_before_its_end(
    run, broker, tmp_path, monkeypatch, file_format
):
    broker.produce("orders", "first")
    producers = [open_transaction(broker, "early", "early")]
    broker.produce("orders", "last")

    def overlap():
        producers.append(open_transaction(broker, "late", "late"))
        producers[0].commit_transaction(DEADLINE_S)

    before_first_call(monkeypatch, read_ends, "last_stable_offsets", overlap)
    path = tmp_path / "exported"
    assert run("export", "orders", "--to", str(path), "--format", file_format).code == 0
    if file_format == "jsonl":
        assert values(path.read_text()) == ["first", "early", "last"]
    else:
        chunks = list(read_segments(str(path), "orders"))
        assert [chunk.is_aborted for chunk in chunks] == [False] * 3
        assert [chunk.decode()[0].value for chunk in chunks] == [b"first", b"early", b"last"]
    producers[1].abort_transaction(DEADLINE_S)


def delete_before(run, tmp_path, offset):
    plan = {"partitions": [{"topic": "orders", "partition": 0, "offset": offset}]}
    (tmp_path / "plan.json").write_text(json.dumps(plan))
    assert run("kafka-delete-records", "--offset-json-file", str(tmp_path / "plan.json")).code == 0


@pytest.mark.parametrize("file_format", ["jsonl", "segments"])
def test_export_names_the_records_that_are_deleted_meanwhile(run, broker, tmp_path, monkeypatch, file_format):
    broker.produce("orders", "a", "b", "c")
    before_first_call(monkeypatch, RecordReader, "fetch", lambda: delete_before(run, tmp_path, 2))
    done = run("export", "orders", "--to", str(tmp_path / "out") + "/", "--format", file_format)
    assert done.code == 1
    assert "orders-0: the offsets 0 to 1 were deleted before they could be read" in done.err
    assert not os.listdir(tmp_path / "out")


@pytest.mark.parametrize("options", [[], ["--by-key"], ["--dry-run"]])
@pytest.mark.parametrize("file_format", ["jsonl", "segments"])
def test_import_refuses_records_that_retention_would_delete(run, broker, tmp_path, file_format, options):
    broker.produce("orders", "new")
    broker.produce("orders", "old", timestamp_ms=OLD_MS)
    path = str(tmp_path / "exported")
    run("export", "orders", "--to", path, "--format", file_format)
    broker.create_topic("copy")
    done = run("import", path, "--topic", "copy", *options)
    assert done.code == 1
    assert "`pykbroker topic alter copy --set retention.ms=-1` first, or give --allow-expired" in done.err
    assert not broker.records("copy")
    assert run("import", path, "--topic", "copy", "--allow-expired", *options).code == 0


@pytest.mark.parametrize(
    ("config", "refused"),
    [
        ({}, "retention.ms"),
        ({"cleanup.policy": "compact,delete"}, "retention.ms"),
        ({"retention.ms": -1, "retention.bytes": 50}, "retention.bytes"),
        ({"retention.ms": -1, "retention.bytes": 5000}, None),
        ({"cleanup.policy": "compact"}, None),
        ({"message.timestamp.type": "LogAppendTime"}, None),
    ],
)
def test_import_from_standard_input_follows_the_topics_limits(run, broker, config, refused):
    broker.create_topic("orders", config=config)
    line = json.dumps({"key": "1", "value": "x" * 100, "timestamp": OLD_MS})
    done = run("import", "-", "--topic", "orders", stdin=line.encode())
    assert (done.code, len(broker.records("orders"))) == ((1, 0) if refused else (0, 1))
    assert refused is None or f"--set {refused}=-1" in done.err


@pytest.mark.skipif(not hasattr(os, "mkfifo"), reason="needs POSIX")
def test_import_reads_a_named_pipe_once(run, broker, tmp_path):
    broker.create_topic("orders")
    path = tmp_path / "pipe"
    os.mkfifo(path)
    threading.Thread(target=path.write_text, args=['{"value": "a book"}\n'], daemon=True).start()
    assert run("import", str(path), "--topic", "orders").err == "1 record written to orders\n"


@pytest.mark.slower
def test_consume_prints_what_follows_a_transaction_once_it_has_ended(run, broker, monkeypatch):
    broker.produce("orders", "first")
    producer = open_transaction(broker, "slow", "slow")
    broker.produce("orders", "last")
    words = "consume", "orders", "--committed", "--stop-at-end"
    assert run(*words, "--max-messages", "1") == (0, "first\n", "")
    with monkeypatch.context() as patch:
        patch.setattr(consume, "TRANSACTION_WAIT_MS", 0)
        done = run(*words)
    assert (done.code, done.out, "transaction slow is still open" in done.err) == (1, "first\n", True)
    before_first_call(monkeypatch, consume, "print_until", lambda: producer.commit_transaction(DEADLINE_S))
    assert run(*words)[:2] == (0, "first\nslow\nlast\n")


@pytest.mark.slower
def test_consume_never_jumps_over_the_records_that_remain(run, broker, tmp_path, monkeypatch):
    broker.produce("orders", "a", "b", "c")
    before_first_call(monkeypatch, consume, "print_until", lambda: delete_before(run, tmp_path, 1))
    done = run("consume", "orders", "--stop-at-end")
    assert (done.code, "orders-0: the offsets 0 to 0 were deleted" in done.err) == (1, True)
    before_first_call(monkeypatch, consume, "follow", lambda: delete_before(run, tmp_path, 2))
    assert run("consume", "orders", "--max-messages", "1").out == "c\n"


@pytest.fixture
def new_leader(broker, monkeypatch):
    """The leader of orders-0 does not know its high watermark, as when its followers' disks are full."""
    broker.create_topic("orders", 2)
    broker.produce("orders", "a", "b", partition=0)
    broker.produce("orders", "c", partition=1)
    monkeypatch.setattr(
        Partition, "knows_committed_end", property(lambda each: (each.topic, each.index) != ("orders", 0))
    )
    monkeypatch.setattr(retries, "RETRY_TIMEOUT_MS", 0)


@pytest.mark.slower(keep=2)
@pytest.mark.parametrize(
    ("words", "lines"),
    [
        ("export orders --to -", 3),
        ("topic describe orders", 4),
        ("export orders --to - --until 9999-01-01T00:00Z", 3),
        ("consume orders --stop-at-end", 3),
        ("consume orders --stop-at-end --committed", 3),
    ],
)
def test_unknown_high_watermark_delivers_what_can_be_read_and_fails(run, new_leader, words, lines):
    done = run(*words.split())
    assert (done.code, done.out.count("\n")) == (1, lines)
    assert "the high watermark of orders-0 is unknown" in done.err


def test_unknown_high_watermark_does_not_affect_other_partitions(run, new_leader):
    done = run("export", "orders", "--to", "-", "--partition", "1")
    assert (done.code, values(done.out)) == (0, ["c"])


def test_unknown_high_watermark_never_feeds_a_reset(run, new_leader):
    done = run("group", "reset", "readers", "--topic", "orders", "--to", "latest", "--execute")
    assert (done.code, done.out, "OFFSET_NOT_AVAILABLE" in done.err) == (1, "", True)


def test_delete_records_reports_what_it_has_deleted_despite_an_error(run, new_leader, tmp_path):
    plan = {"partitions": [{"topic": "orders", "partition": 0, "offset": -1}]}
    (tmp_path / "plan.json").write_text(json.dumps(plan))
    done = run("kafka-delete-records", "--offset-json-file", str(tmp_path / "plan.json"))
    assert (done.code, "the records before offset 2 are deleted" in done.out) == (1, True)


@pytest.fixture
def failed_flush(broker, monkeypatch):
    """orders-0 has two committed records, and a third one that was acknowledged before its flush failed."""
    broker.create_topic("orders", 1, config={"flush.messages": "1"})
    broker.produce("orders", "a", "b")
    # As by default on a real disk, acks=1 does not wait for the flush.
    monkeypatch.setattr(Partition, "may_acknowledge", lambda _partition, _offset: True)
    monkeypatch.setattr(retries, "RETRY_TIMEOUT_MS", 0)

    segment = broker._server.replicas.partition("orders", 0).log.segments.active.handle.open()
    real_fsync = type(segment).fsync

    def fsync(file):
        if file is segment:
            raise failure(errno.EIO)
        real_fsync(file)

    monkeypatch.setattr(type(segment), "fsync", fsync)
    producer = Producer(broker.client_settings() | {"acks": 1, "log_level": 0})
    producer.produce("orders", "c")
    assert producer.flush(DEADLINE_S) == 0


@pytest.mark.parametrize(
    "words",
    ["export orders --to -", "consume orders --stop-at-end", "consume orders --stop-at-end --committed"],
)
def test_failed_flush_delivers_the_committed_records_and_fails(run, failed_flush, words):
    done = run(*words.split())
    assert (done.code, done.out.count("\n")) == (1, 2)
    assert "the high watermark of orders-0 is unknown" in done.err


def test_backup_after_a_failed_flush_saves_the_committed_records_and_fails(run, failed_flush, tmp_path):
    done = run("backup", str(tmp_path / "backup"))
    assert (done.code, "Topic orders was saved in part" in done.err) == (1, True)


def test_delete_records_after_a_failed_flush_reports_what_it_has_deleted(run, failed_flush, tmp_path):
    plan = {"partitions": [{"topic": "orders", "partition": 0, "offset": -1}]}
    (tmp_path / "plan.json").write_text(json.dumps(plan))
    done = run("kafka-delete-records", "--offset-json-file", str(tmp_path / "plan.json"))
    assert (done.code, "the records before offset 2 are deleted" in done.out) == (1, True)


def hide_leader_of_partition_1(monkeypatch):
    metadata = Cluster.metadata

    def without_a_leader(cluster, request):
        response = metadata(cluster, request)
        for topic in response.topics:
            for partition in topic.partitions:
                if (topic.name, partition.partition_index) == ("orders", 1):
                    partition.leader_id = -1
        return response

    monkeypatch.setattr(Cluster, "metadata", without_a_leader)


@pytest.mark.parametrize(
    "words",
    [
        "group reset readers --topic orders --to earliest --execute",
        "kafka-get-offsets --topic orders",
        "import - --topic orders",
    ],
)
def test_partition_without_a_leader_is_not_left_out_silently(run, broker, monkeypatch, words):
    broker.create_topic("orders", 2)
    hide_leader_of_partition_1(monkeypatch)
    monkeypatch.setattr(retries, "RETRY_TIMEOUT_MS", 0)
    done = run(*words.split())
    assert (done.code, "there is no leader of orders-1" in done.err) == (1, True)


def test_lag_fails_after_printing_a_sum_without_a_partition(run, broker, monkeypatch):
    broker.create_topic("orders", 2)
    broker.produce("orders", "a")
    run("group", "reset", "readers", "--topic", "orders", "--to", "earliest", "--execute")
    hide_leader_of_partition_1(monkeypatch)
    done = run("lag", "--output", "json")
    assert (done.code, done.json[0]["lag"]) == (1, 1)
    assert "the sums omit 1 partition without a leader" in done.err


def test_import_assumes_the_default_retention_if_it_may_not_read_the_setting(run, broker):
    broker.create_topic("orders", config={"retention.ms": -1})
    broker.faults.on("DescribeConfigs").fail("TOPIC_AUTHORIZATION_FAILED")
    assert run("import", "-", "--topic", "orders", stdin=b'{"value": "new"}').code == 0
    old = json.dumps({"value": "old", "timestamp": OLD_MS}).encode()
    done = run("import", "-", "--topic", "orders", "--append", stdin=old)
    assert (done.code, "needs the DESCRIBE_CONFIGS permission" in done.err) == (1, True)
