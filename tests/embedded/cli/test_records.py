"""`pykbroker produce` and `pykbroker consume`."""

from __future__ import annotations

import json
import os
from pathlib import Path

import pytest
from confluent_kafka import Producer

from pykbroker.cli.common.progress import Progress
from pykbroker.testing import Broker
from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.partitioner import murmur2
from pykbroker.tools.client.record_reader import RecordReader
from tests.support.cli.fixtures import Run
from tests.support.waiting import DEADLINE_S

ESCAPES = b"\x1b]0;a title\x07\x1b[31mred"


def test_lines_become_records(run: Run, broker: Broker) -> None:
    run("topic", "create", "orders")
    done = run("produce", "orders", stdin="a book\r\nGrüße\n\nno end of line".encode())
    assert (done.code, done.out, done.err) == (0, "", "4 records written to orders\n")
    assert [record.value for record in broker.records("orders")] == [
        b"a book",
        "Grüße".encode(),
        b"",
        b"no end of line",
    ]
    assert run("consume", "orders", "--stop-at-end").out == "a book\nGrüße\n\nno end of line\n"


def test_keys_headers_and_nulls_are_produced(run: Run, broker: Broker) -> None:
    run("topic", "create", "orders")
    parts = ["--key-separator", ":", "--header", "a=b=c", "--header", "d=", "--null", "-"]
    run("produce", "orders", *parts, stdin=b"42:a:book\n43:-\n")
    found = broker.records("orders")
    assert [(record.key, record.value) for record in found] == [(b"42", b"a:book"), (b"43", None)]
    assert found[0].headers == (("a", b"b=c"), ("d", b""))
    output = run("consume", "orders", "--stop-at-end", "--keys", "--headers").out
    assert output == "42\ta=b=c,d=\ta:book\n43\ta=b=c,d=\tnull\n"
    done = run("produce", "orders", "--key-separator", ":", stdin=b"42:a book\n\n")
    assert "there is no ':' between key and value in line 2: ''" in done.err
    done = run("produce", "orders", "--key-separator", ":", "a book")
    assert "there is no ':' between key and value in value 1: 'a book'" in done.err


def test_console_producer_auto_creates_its_topic(run: Run, broker: Broker) -> None:
    assert run("kafka-console-producer", "--topic", "orders", stdin=b"a book\n").code == 0
    assert [record.value for record in broker.records("orders")] == [b"a book"]


def test_lines_before_an_invalid_one_are_written(run: Run, broker: Broker) -> None:
    run("topic", "create", "orders")
    ours, kafkas = ["--key-separator", ":"], ["--property", "parse.key=true", "--property", "key.separator=:"]
    for command in (["produce", "orders", *ours], ["kafka-console-producer", "--topic", "orders", *kafkas]):
        done = run(*command, stdin=b"42:a\n43:b\nwrong\n44:c\n")
        assert (done.code, "Stopped: 2 records written to orders\n" in done.err) == (1, True)
    assert [record.value for record in broker.records("orders")] == [b"a", b"b"] * 2


@pytest.mark.slower(keep=1)
@pytest.mark.parametrize("codec", ["gzip", "snappy", "lz4", "zstd"])
def test_compressed_records_are_produced_and_consumed(codec: str, run: Run, broker: Broker) -> None:
    run("topic", "create", "orders")
    run("produce", "orders", "a book", "a pen", "--compression", codec)
    assert run("consume", "orders", "--stop-at-end").out == "a book\na pen\n"


def test_keys_are_partitioned_like_the_java_client(run: Run, broker: Broker) -> None:
    """librdkafka's murmur2 partitioner is the reference, because it matches Java's."""
    run("topic", "create", "orders", "--partitions", "7")
    keys = ["", "a", "ab", "abc", "abcd", "abcde", "Grüße", "x" * 1000]
    producer = Producer(broker.client_settings() | {"partitioner": "murmur2", "log_level": 0})
    for key in keys:
        producer.produce("orders", b"theirs", key.encode())
    producer.flush(DEADLINE_S)
    theirs = {record.key: record.partition for record in broker.records("orders")}
    assert {key.encode(): (murmur2(key.encode()) & 0x7FFF_FFFF) % 7 for key in keys} == theirs
    run("produce", "orders", "ours", "--key", "abc")
    (ours,) = [record for record in broker.records("orders") if record.value == b"ours"]
    assert ours.partition == theirs[b"abc"]


def test_options_select_where_consuming_starts_and_stops(run: Run, broker: Broker) -> None:
    run("topic", "create", "orders", "--partitions", "2")
    for number in range(4):
        run("produce", "orders", str(number), "--partition", str(number % 2))
    everything = ["consume", "orders", "--stop-at-end"]
    assert sorted(run(*everything).out.split()) == ["0", "1", "2", "3"]
    assert run(*everything, "--partition", "1").out.split() == ["1", "3"]
    assert sorted(run(*everything, "--from", "-1").out.split()) == ["2", "3"]
    assert sorted(run(*everything, "--from", "1").out.split()) == ["2", "3"]
    assert run(*everything, "--from", "end").out == ""
    assert run(*everything, "--from", "2") == (0, "", "")
    notice = "--from 999 is after the end of orders (offset 2). There is nothing to print.\n"
    assert run(*everything, "--from", "999").err.splitlines() == notice.splitlines()
    assert sorted(run(*everything, "--from", "2000-01-01").out.split()) == ["0", "1", "2", "3"]
    assert run("consume", "orders", "--partition", "0", "--max-messages", "1").out == "0\n"


def test_json_output_contains_the_whole_record(run: Run, broker: Broker) -> None:
    run("topic", "create", "orders")
    run("produce", "orders", "a book", "--key", "42", "--header", "a=b")
    broker.produce("orders", b"\xff\n", key=None)
    first, second = run("consume", "orders", "--stop-at-end", "--output", "json").out.splitlines()
    assert '"key": "42", "value": "a book", "headers": [{"name": "a", "value": "b"}]' in first
    assert '"offset": 1' in second
    assert '"key": null, "value": {"base64": "/wo="}, "headers": []' in second


def test_control_characters_in_records_are_escaped(run: Run, broker: Broker) -> None:
    broker.produce("orders", ESCAPES, key=ESCAPES, headers=[("\x1b[2J", ESCAPES)])
    broker.produce("orders", b"two\nlines\tand a tab\xff")
    for how in (["--keys", "--headers"], ["--output", "json"]):
        done = run("consume", "orders", "--stop-at-end", *how)
        assert "red" in done.out
        assert not {"\x1b", "\x07"} & {*done.out}
    assert run("consume", "orders", "--stop-at-end").out.endswith("two\nlines\tand a tab\\xff\n")


def test_raw_output_prints_bytes_unchanged(
    run_plain: Run, broker: Broker, capfdbinary: pytest.CaptureFixture[bytes]
) -> None:
    broker.produce("orders", ESCAPES)
    where = ["--bootstrap-server", broker.bootstrap_servers]
    assert (
        run_plain("consume", "orders", "--stop-at-end", "--output", "raw", *where).out.encode()
        == ESCAPES + b"\n"
    )


def test_only_committed_records_are_consumed(
    run: Run, broker: Broker, monkeypatch: pytest.MonkeyPatch
) -> None:
    run("topic", "create", "orders")
    producer = Producer(broker.client_settings() | {"transactional.id": "shop", "log_level": 0})
    producer.init_transactions(DEADLINE_S)
    for value, end in ((b"lost", producer.abort_transaction), (b"kept", producer.commit_transaction)):
        producer.begin_transaction()
        producer.produce("orders", value)
        producer.flush(DEADLINE_S)
        end(10)
    assert run("consume", "orders", "--stop-at-end").out == "lost\nkept\n"
    assert run("consume", "orders", "--stop-at-end", "--committed").out == "kept\n"
    producer.begin_transaction()
    producer.produce("orders", "open")
    producer.flush(DEADLINE_S)
    monkeypatch.setattr("pykbroker.cli.records.consume.TRANSACTION_WAIT_MS", 0)
    done = run("consume", "orders", "--stop-at-end", "--committed")
    assert (done.code, done.out) == (1, "kept\n"), "an open transaction must not block the command"
    producer.abort_transaction(DEADLINE_S)


def test_records_deleted_during_a_read_are_handled(run: Run, broker: Broker, tmp_path: Path) -> None:
    broker.produce("orders", "a", "b", "c")
    with Cluster.bootstrap(broker.bootstrap_servers, None) as cluster:
        reader = RecordReader(cluster, "orders", {0: 0}, {0: 3}, skips_deleted=True)
        plan = {"partitions": [{"topic": "orders", "partition": 0, "offset": 2}]}
        (tmp_path / "plan.json").write_text(json.dumps(plan))
        assert run("kafka-delete-records", "--offset-json-file", str(tmp_path / "plan.json")).code == 0
        assert not reader.poll()
        assert [found.record.value for found in reader.poll()] == [b"c"]
        assert not reader.unfinished_partitions()


def test_missing_topic_is_reported_with_a_suggestion(run: Run, broker: Broker) -> None:
    run("topic", "create", "orders")
    for command in ("consume", "produce"):
        done = run(command, "ordrs")
        assert (done.code, done.err) == (1, "pykbroker: topic ordrs does not exist; did you mean orders?\n")
    assert list(broker.topics) == ["orders"], "a typo must not create a topic"
    assert "has no partition 3" in run("produce", "orders", "x", "--partition", "3").err
    assert "has no partition 3" in run("consume", "orders", "--partition", "3").err


def test_progress_is_shown_only_on_a_terminal(monkeypatch: pytest.MonkeyPatch) -> None:
    keyboard, terminal = os.openpty()
    monkeypatch.setattr("pykbroker.cli.common.progress.UPDATE_INTERVAL_MS", 0)
    for is_shown, target in ((True, terminal), (False, os.open(os.devnull, os.O_WRONLY))):
        with open(target, "w") as stderr:
            monkeypatch.setattr("sys.stderr", stderr)
            with Progress() as progress:
                progress.update("7 records")
                if is_shown:
                    assert os.read(keyboard, 100) == b"\r7 records"
                assert bool(progress._width) is is_shown
    os.close(keyboard)
