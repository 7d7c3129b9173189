"""`pykbroker copy`: what it copies and where to, and that it copies each record once."""

import json
import struct
from collections import Counter
from contextlib import suppress
from functools import partial
from pathlib import Path
from types import SimpleNamespace

import pytest

from pykbroker.testing import Broker
from pykbroker.tools.client import target_topic
from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.partitioner import partition_for_key
from pykbroker.tools.client.read_ends import readable_ends, require_stable
from pykbroker.tools.client.record_reader import RecordReader
from pykbroker.tools.client.record_writer import RecordWriter
from pykbroker.tools.client.topic_lookup import require_topics
from pykbroker.tools.client.transactional_producer import TransactionalProducer
from pykbroker.tools.copying import copy_run
from pykbroker.tools.copying.origins import find_origin
from wire.records.batch import Codec
from wire.records.record import Record

OLD_MS = 1_700_000_000_000
KEEPS_ALL = {"retention.ms": "-1"}
REPLAY = "copy", "dlt", "--to-origin", "--job", "fix"
PLAIN = "copy", "source", "--to", "target", "--job", "fix", "--from", "beginning"


def spring(topic, partition, prefix="kafka_dlt-original-"):
    return [(f"{prefix}topic", topic.encode()), (f"{prefix}partition", struct.pack(">i", partition))]


def textual(prefix, topic, partition):
    return [(f"{prefix}topic", topic.encode()), (f"{prefix}partition", b"%d" % partition)]


def add_letters(broker, numbers, origin="orders"):
    for number in numbers:
        headers = [("error", b"poison" if number == 9 else b"deploy"), *spring(origin, number % 2)]
        broker.produce("dlt", b"%d" % number, key=b"k%d" % number, headers=headers)


def write(broker, topic, records, partition=0, codec=Codec.NONE):
    with Cluster.bootstrap(broker.bootstrap_servers, None) as cluster:
        RecordWriter(cluster, topic, codec).write_records(partition, records)


def committed(broker, topic):
    """Return the committed records of each partition. This fails if a transaction has been left open."""
    with Cluster.bootstrap(broker.bootstrap_servers, None) as cluster:
        offsets = readable_ends(cluster, require_topics(cluster, [topic])).offsets
        require_stable(cluster, offsets, timeout_ms=10_000)
        ends = {number: end for (_, number), end in offsets.items()}
        reader = RecordReader(cluster, topic, dict.fromkeys(ends, 0), ends, committed_only=True)
        found = []
        while reader.unfinished_partitions():
            found += reader.poll()
    return [[each.record for each in found if each.partition == number] for number in sorted(ends)]


def numbers(broker, topic="orders"):
    return [[int(record.value) for record in partition] for partition in committed(broker, topic)]


@pytest.fixture(autouse=True)
def no_pause_after_fencing(monkeypatch):
    monkeypatch.setattr(copy_run, "TAKEOVER_S", 0)


@pytest.fixture
def orders(broker):
    broker.create_topic("orders", partitions=2)


@pytest.fixture
def plain(broker):
    for topic in ("source", "target"):
        broker.create_topic(topic, partitions=2, config=KEEPS_ALL)


@pytest.fixture
def one_record_each(monkeypatch):
    """With `--rate 1`, each record gets a transaction of its own, and nothing waits."""
    monkeypatch.setattr(copy_run.CopyRun, "_wait_for_rate", lambda *_: None)
    return "--rate", "1"


def before_offsets_are_committed(monkeypatch, number, action):
    """Run `action` within the transaction with this number. The first one only stores the round."""
    commit_offsets = TransactionalProducer.commit_offsets
    calls = Counter()

    def intercepted(*arguments):
        calls["all"] += 1
        if calls["all"] == number:
            action()
        commit_offsets(*arguments)

    monkeypatch.setattr(TransactionalProducer, "commit_offsets", intercepted)


def test_selected_dead_letters_return_once_and_later_runs_copy_only_new_ones(run, broker, orders):
    broker.create_topic("refunds", partitions=2)
    add_letters(broker, [0, 1, 2, 9])
    add_letters(broker, [3], "refunds")
    run("group", "reset", "billing", "--topic", "orders", "--to", "earliest", "--execute")
    command = *REPLAY, "--where", "header.error=deploy"

    assert run(*command).out.splitlines()[:2] == [
        "4 of 5 records match: 3 for orders, and 1 for refunds. Add --execute to copy them.",
        "These groups read orders, and each of them gets the copies: billing.",
    ]
    assert numbers(broker) == [[], []]
    assert run(*command, "--execute").out.startswith(
        "Job fix has copied 4 records: 3 for orders, and 1 for refunds."
    )
    assert (numbers(broker), numbers(broker, "refunds")) == ([[0, 2], [1]], [[], [3]])
    first = committed(broker, "orders")[0][0]
    assert (first.key, list(first.headers)) == (b"k0", [("error", b"deploy")])

    add_letters(broker, [4])
    assert "pykbroker-copy" not in run("lag").out
    for _ in range(2):
        assert run(*command, "--execute").code == 0
    assert numbers(broker) == [[0, 2, 4], [1]]
    assert len(broker.records("dlt")) == 6


def test_interrupted_run_is_finished_with_its_own_end(run, broker, orders, monkeypatch, one_record_each):
    def interrupt():
        raise KeyboardInterrupt

    add_letters(broker, range(4))
    before_offsets_are_committed(monkeypatch, 4, interrupt)
    done = run(*REPLAY, *one_record_each, "--execute")
    assert done.code == 130
    assert "has copied 2 records: 2 for orders. It has not finished" in done.err
    assert numbers(broker) == [[0], [1]]

    add_letters(broker, [4])  # This one has failed again.
    assert "2 of 2 records match" in run(*REPLAY).out
    assert run(*REPLAY, "--until", "1", "--execute").code == 1
    assert run(*REPLAY, "--execute").code == 0
    assert numbers(broker) == [[0, 2], [1, 3]]


@pytest.mark.parametrize("is_committed", [False, True])
def test_run_that_its_coordinator_has_fenced_continues_the_same_round(
    run, broker, orders, monkeypatch, is_committed
):
    def fence():
        add_letters(broker, [2])
        if is_committed:  # A new coordinator does not recognize the retry of the request for the next epoch.
            broker.faults.on("InitProducerId", times=1).fail("PRODUCER_FENCED")
        else:
            with Cluster.bootstrap(broker.bootstrap_servers, None) as cluster:
                TransactionalProducer(cluster, "pykbroker-copy-fix")

    add_letters(broker, [0, 1])
    before_offsets_are_committed(monkeypatch, 2, fence)
    assert "has copied 2 records" in run(*REPLAY, "--execute").out
    assert numbers(broker) == [[0], [1]]


def test_run_gives_up_if_none_of_its_transactions_can_commit(run, broker, orders):
    add_letters(broker, [0])
    fault = broker.faults.on("Produce").fail("INVALID_PRODUCER_EPOCH")
    assert "its transactions keep timing out" in run(*REPLAY, "--execute").err
    assert fault.hits == copy_run.MAX_FAILURES_IN_A_ROW


def test_second_run_fences_the_first(run, broker, orders, monkeypatch, one_record_each):
    add_letters(broker, range(4))
    before_offsets_are_committed(monkeypatch, 3, lambda: run(*REPLAY, "--execute"))
    done = run(*REPLAY, *one_record_each, "--execute")
    assert done.code == 1
    assert "another run of job fix has taken over" in done.err
    assert numbers(broker) == [[0, 2], [1, 3]]


@pytest.mark.parametrize(
    "change", [("--where", "key=k1"), ("--from", "end"), ("--set-header", "a=b"), ("--partition", "0")]
)
def test_job_with_another_selection_is_refused(run, broker, orders, change):
    add_letters(broker, [0])
    run(*REPLAY, "--execute")
    add_letters(broker, [1])
    done = run(*REPLAY, *change, "--execute")
    assert done.code == 1
    assert "job fix was begun with" in done.err
    assert numbers(broker) == [[0], []]


def test_job_without_a_position_needs_a_start_for_old_records(run, broker, plain):
    write(broker, "source", [Record(0, OLD_MS, None, b"1")])
    command = "copy", "source", "--to", "target", "--execute"
    assert "give --from with a time, or --from beginning" in run(*command).err
    assert run(*command, "--from", "beginning").code == run(*command).code == 0
    assert numbers(broker, "target") == [[1], []]


@pytest.mark.parametrize(
    ("headers", "reason"),
    [
        ([], "it has no header that names its origin"),
        (spring("gone", 0), "its origin gone-0 does not exist"),
        (spring("orders", 2), "its origin orders-2 does not exist"),
        (spring("__consumer_offsets", 0), "or is internal"),
        ([("__dlq.errors.offset", b"70"), *textual("__dlq.errors.", "orders", 0)], "has no value"),
    ],
)
def test_record_without_an_origin_stops_the_copy_until_it_is_skipped(run, broker, orders, headers, reason):
    add_letters(broker, [0])
    broker.produce("dlt", None, key="k", headers=headers)
    add_letters(broker, [2])
    for done in run(*REPLAY), run(*REPLAY, "--execute"):
        assert done.code == 1
        assert "dlt-0 at offset 1 cannot be copied" in done.err
        assert reason in done.err
        assert done.err.endswith("add --skip dlt-0:1\n")
    assert numbers(broker) == [[0], []]
    assert "--skip leaves out 1." in run(*REPLAY, "--skip", "dlt-0:1", "--execute").out
    assert numbers(broker) == [[0, 2], []]


@pytest.mark.parametrize("knows_settings", [True, False])
@pytest.mark.parametrize(
    ("settings", "bad"),
    [
        ({"max.message.bytes": "2000"}, Record(0, OLD_MS, b"k", bytes(5000))),
        ({"cleanup.policy": "compact"}, None),
    ],
)
def test_rejected_record_is_named(run, broker, monkeypatch, settings, bad, knows_settings):
    broker.create_topic("source", config=KEEPS_ALL)
    broker.create_topic("target", config=KEEPS_ALL | settings)
    good = [Record(0, OLD_MS, b"k%d" % number, b"%d" % number) for number in range(6)]
    write(broker, "source", [*good[:3], bad or Record(0, OLD_MS, None, b"no key"), *good[3:]])
    if not knows_settings:
        monkeypatch.setattr(target_topic, "describe_topic_configs", lambda *_: {})

    assert "source-0 at offset 3 cannot be copied" in run(*PLAIN, "--execute").err
    assert numbers(broker, "target") == [[0, 1, 2]]
    aborted_count = len(run("consume", "target", "--stop-at-end").out.split()) - 3
    assert aborted_count == (0 if knows_settings else 3)
    assert run(*PLAIN, "--skip", "source-0:3", "--execute").code == 0
    assert numbers(broker, "target") == [[0, 1, 2, 3, 4, 5]]


@pytest.mark.parametrize("partition", ["sorce-0", "source-9"])
def test_mistyped_skip_copies_nothing(run, broker, plain, partition):
    write(broker, "source", [Record(0, OLD_MS, None, b"0")])
    done = run(*PLAIN, "--skip", f"{partition}:0", "--execute")
    assert (done.code, broker.records("target")) == (2, [])
    assert f"{partition} is not one of the source's partitions" in done.err


@pytest.mark.parametrize("options", [(), ("--execute",)])
def test_start_after_the_end_is_reported(run, broker, plain, options):
    write(broker, "source", [Record(0, OLD_MS, None, b"0")])
    assert "after the end" not in run("copy", "source", "--to", "target", "--from", "1").err
    done = run("copy", "source", "--to", "target", "--from", "2", *options)
    assert "--from 2 is after the end of source (offset 1)" in done.err


@pytest.mark.parametrize(
    ("operation", "resource", "error"),
    [
        ("write", "--topic=target", "cannot copy to topic target"),
        ("read", "--group=pykbroker-copy-fix", "cannot set the offsets of group pykbroker-copy-fix"),
        ("all", "--transactional-id=pykbroker-copy-fix", "TRANSACTIONAL_ID_AUTHORIZATION_FAILED"),
    ],
)
def test_preview_fails_without_a_permission_that_the_copy_needs(run_plain, operation, resource, error):
    settings = {
        "authorizer.class.name": "kafka.security.authorizer.AclAuthorizer",
        "allow.everyone.if.no.acl.found": "true",
    }
    with Broker(settings) as secured:
        run = partial(run_secured, run_plain, secured)
        secured.create_topic("target", config=KEEPS_ALL)
        secured.produce("source", "a")
        assert run("acl", "allow", "*", "all", resource).code == 0
        assert run(*PLAIN).code == 0

        assert run("acl", "deny", "*", operation, resource).code == 0
        done = run(*PLAIN)
    assert (done.code, done.out) == (1, "")
    assert error in done.err


def run_secured(run_plain, broker, *arguments):
    return run_plain(*arguments, "--bootstrap-server", broker.bootstrap_servers)


def test_records_that_were_deleted_before_the_job_read_them_are_named(run, broker, plain, tmp_path):
    write(broker, "source", [Record(0, OLD_MS, None, b"0")])
    run(*PLAIN, "--execute")
    write(broker, "source", [Record(0, OLD_MS, None, b"%d" % number) for number in (1, 2, 3)])
    write(broker, "source", [Record(0, OLD_MS, None, b"7")], partition=1)
    (tmp_path / "offsets").write_text(
        '{"version": 1, "partitions": [{"topic": "source", "partition": 0, "offset": 3}]}'
    )
    run("kafka-delete-records", "--offset-json-file", str(tmp_path / "offsets"))

    assert run(*PLAIN, "--execute").err.endswith("add --skip source-0:1-2\n")
    assert run(*PLAIN, "--skip", "source-0:1-2", "--execute").code == 0
    assert numbers(broker, "target") == [[0, 3], [7]]


@pytest.mark.parametrize("codec", [Codec.NONE, Codec.ZSTD])
@pytest.mark.parametrize("options", [(), ("--where", "header.\udcff")], ids=["whole batches", "decoded"])
def test_plain_copy_keeps_bytes_timestamps_and_partitions(run, broker, plain, codec, options):
    records = [
        Record(offset, OLD_MS + offset, b"\xff", None, [("\udcff", None), ("a", b"")]) for offset in range(3)
    ]
    write(broker, "source", records, partition=1, codec=codec)
    assert run(*PLAIN, *options, "--execute").code == 0
    assert committed(broker, "target") == committed(broker, "source")


def test_copy_leaves_out_aborted_records_and_those_outside_its_range(run, broker, plain):
    write(broker, "source", [Record(0, OLD_MS, None, b"%d" % number) for number in (0, 1)])
    with Cluster.bootstrap(broker.bootstrap_servers, None) as cluster:
        producer = TransactionalProducer(cluster, "service")
        with suppress(KeyboardInterrupt), producer.transaction([("source", 0)]) as transaction:
            writer = RecordWriter(cluster, "source", transaction=transaction)
            writer.write_records(0, [Record(0, OLD_MS, None, b"99")])
            raise KeyboardInterrupt
        TransactionalProducer(cluster, "service")  # This waits for the abort.
    write(broker, "source", [Record(0, OLD_MS, None, b"%d" % number) for number in (4, 5)])
    assert run("copy", "source", "--to", "target", "--from", "1", "--until", "5", "--execute").code == 0
    assert numbers(broker, "target") == [[1, 4], []]


def test_headers_are_dropped_and_set(run, broker, plain):
    write(
        broker,
        "source",
        [Record(0, OLD_MS, None, b"1", [("trace-a", b"1"), ("try", b"3"), ("try", b"4"), ("id", b"7")])],
    )
    run(*PLAIN, "--drop-header", "trace-*", "--set-header", "try=0", "--execute")
    assert list(committed(broker, "target")[0][0].headers) == [("id", b"7"), ("try", b"0")]


def test_records_that_the_target_would_delete_are_refused(run, broker, plain):
    run("topic", "alter", "target", "--set", "retention.ms=86400000", "--yes")
    write(broker, "source", [Record(0, OLD_MS, None, b"1")])
    assert "or give --allow-expired" in run(*PLAIN, "--execute").err
    assert numbers(broker, "target") == [[], []]
    assert run(*PLAIN, "--allow-expired", "--execute").code == 0
    assert numbers(broker, "target") == [[1], []]


@pytest.mark.parametrize("target", [("--to-origin",), ("--to", "retry")])
def test_dead_letter_of_a_share_group_gets_its_original(run, broker, target):
    broker.create_topic("retry")
    broker.produce("orders", "1", key="k", headers=[("trace", b"t")])
    broker.produce(
        "dlt", None, headers=[*textual("__dlq.errors.", "orders", 0), ("__dlq.errors.offset", b"0")]
    )
    assert run("copy", "dlt", *target, "--execute").code == 0
    copy = committed(broker, "retry" if "retry" in target else "orders")[0][-1]
    assert (copy.key, copy.value, copy.headers[0]) == (b"k", b"1", ("trace", b"t"))


def test_dead_letters_that_the_frameworks_have_written_return_as_they_were(run, broker):
    """Spring Kafka 4.2.0, and Connect and Streams 4.4.0 wrote these. Stack traces are shortened, and times changed."""
    origins = "spring", "retrying", "connect", "streams"
    for topic in origins:
        broker.create_topic(topic, partitions=2)
    for line in Path(__file__).with_name("framework_dead_letters.jsonl").read_text().splitlines():
        letter = json.loads(line)
        broker.create_topic(letter["topic"], partitions=2, config=KEEPS_ALL)
        assert run("import", "-", "--topic", letter["topic"], stdin=line.encode()).code == 0

    assert run("copy", "*-dl?", "--to-origin", "--from", "beginning", "--execute").code == 0
    for topic in origins:
        in_first, (copy,) = committed(broker, topic)
        assert (in_first, copy.key, copy.value, list(copy.headers)) == (
            [],
            b"k",
            b"not json",
            [("trace", b"t1")],
        )


def test_rate_spaces_the_transactions(run, broker, orders, monkeypatch):
    pauses = []
    monkeypatch.setattr(copy_run, "SystemClock", lambda: SimpleNamespace(monotonic_ms=lambda: 0))
    monkeypatch.setattr(copy_run, "system", SimpleNamespace(time=SimpleNamespace(sleep=pauses.append)))
    add_letters(broker, range(6))
    run(*REPLAY, "--rate", "8", "--execute")
    assert pauses == [0, 0.25, 0.5]


@pytest.mark.parametrize(
    ("headers", "expected"),
    [
        ([*spring("a", 1), *spring("b", 2)], ("b", 2)),
        ([*spring("a", 1, "kafka_original-"), *spring("a-retry", 2, "kafka_original-")], ("a", 1)),
        ([*textual("dead-letter-", "b", 2), *textual("dead-letter-", "a", 1)], ("b", 2)),
        (textual("__connect.errors.", "a", 11), ("a", 11)),
        (textual("__streams.errors.", "a", 11), ("a", 11)),
        (textual("source_", "a", 1), ("a", 1)),
        ([*textual("source_", "a", 1), *spring("b", 2)], ("b", 2)),
    ],
)
def test_origin_is_found_in_each_framework(headers, expected):
    assert find_origin(headers)[:2] == expected


@pytest.mark.parametrize(
    "headers",
    [
        [*spring("a", 1), *textual("__connect.errors.", "b", 1)],
        spring("a", 1)[:1],
        textual("kafka_dlt-original-", "a", 1),
        spring("a", 1, "__connect.errors."),
    ],
)
def test_unclear_origin_is_not_guessed(headers):
    with pytest.raises(ValueError, match="header"):
        find_origin(headers)


def fill_by_key(broker, topic, partitioner, keys=range(20), value="old"):
    for number in keys:
        broker.produce(topic, value, key=f"k{number}", partitioner=partitioner)


def copies_fit(broker, partitioner):
    copies = [each for each in broker.records("target") if each.value != b"old"]
    assert copies
    return all(each.partition == partition_for_key(each.key, 3, partitioner) for each in copies)


def test_job_keeps_the_partitioner_that_it_has_inferred(run, broker):
    broker.create_topic("target", partitions=3)
    fill_by_key(broker, "target", "crc32")
    fill_by_key(broker, "source", "crc32", range(10), "new")
    assert "librdkafka's partitioner" in run(*PLAIN, "--execute").err

    fill_by_key(broker, "target", "murmur2")
    fill_by_key(broker, "source", "crc32", range(10), None)
    assert (
        "an earlier run has placed keys with crc32"
        in run(*PLAIN, "--execute", "--partitioner", "murmur2").err
    )
    assert "has copied 10 records" in run(*PLAIN, "--execute").out
    assert copies_fit(broker, "crc32")


def test_partitioner_for_a_refused_tombstone_continues_the_same_job(run, broker):
    broker.create_topic("target", partitions=3)
    fill_by_key(broker, "target", "crc32", range(9))
    broker.produce("source", "new", None, key="k1")
    unnamed = "copy", "source", "--to", "target", "--execute"
    for _ in range(2):
        done = run(*unnamed)
        assert (done.code, "offset 1 cannot be copied: a tombstone could miss" in done.err) == (1, True)
    assert "has copied 1 record" in run(*unnamed, "--partitioner", "murmur2").out
    assert [each.value for each in broker.records("target") if each.value != b"old"] == [b"new", None]
    assert run(*REPLAY, "--partitioner", "crc32").code == 2


@pytest.mark.parametrize("has_wrong_registry", [False, True])
def test_job_does_not_pass_a_record_whose_schema_is_unavailable(
    run, broker, plain, tmp_path, has_wrong_registry
):
    schema = tmp_path / "order.avsc"
    schema.write_text(
        json.dumps({"type": "record", "name": "Order", "fields": [{"name": "id", "type": "int"}]})
    )
    registry = "--schema-registry", broker.schema_registry_url
    broker.produce("source", b'{"id": 1', partition=0)
    broker.produce("source", b'{"id": 1}', partition=0)
    run(
        "produce",
        "source",
        '{"id": 1}',
        '{"id": 2}',
        "--partition",
        "0",
        "--value-schema",
        str(schema),
        *registry,
    )
    selected = [record.value for record in committed(broker, "source")[0][1:3]]
    broker.produce("source", selected[1][:-1], partition=0)  # It has a schema, but does not match it.
    command = *PLAIN, "--where", "id=1"

    wrong_registry = (
        ["--schema-registry", f"{broker.schema_registry_url}/wrong"] if has_wrong_registry else []
    )
    for done in run(*command, *wrong_registry), run(*command, *wrong_registry, "--execute"):
        assert done.code == 1
        assert "source-0 at offset 2 cannot be copied: --where cannot decode it" in done.err
    assert run(*command, *registry, "--execute").code == 0
    assert [record.value for record in committed(broker, "target")[0]] == selected


def test_copy_to_its_own_source_does_not_copy_the_copies(run, broker, plain):
    broker.produce("source", b"1", partition=0)
    command = "copy", "source", "--to", "source", "--execute"
    assert run(*command).code == 0
    again = run(*command)
    assert again.code == 1
    assert "has finished, and another run would copy its copies" in again.err
    assert numbers(broker, "source") == [[1, 1], []]
