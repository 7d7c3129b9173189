"""`pykbroker produce` and `kafka-console-producer`: input parsing, options and failures."""

from __future__ import annotations

import gc
import re
import weakref

import pytest
from confluent_kafka import Producer

from pykbroker.cli.kafka_scripts.kafka_console_producer import LINE_READER_DEFAULTS
from pykbroker.cli.kafka_scripts.line_parser import LineParser
from pykbroker.testing import Broker
from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.errors import CommandError
from pykbroker.tools.client.librdkafka import is_at_least
from pykbroker.tools.client.record_sender import OutgoingRecord, RecordSender
from pykbroker.tools.client.topic_lookup import all_topics
from tests.support.cli.fixtures import Run

BOTH = (["produce", "orders"], ["kafka-console-producer", "--topic", "orders"])


@pytest.mark.parametrize("command", BOTH)
def test_rejected_line_does_not_block_the_others(command: list[str], run: Run, broker: Broker) -> None:
    broker.create_topic("orders", config={"max.message.bytes": 2000})
    done = run(*command, stdin=b"first\n" + b"x" * 3000 + b"\nlast\n")
    assert [record.value for record in broker.records("orders")] == [b"first", b"last"]
    assert done.code == 1
    assert "line 2 was not written: " in done.err
    assert "1 record not written, and 2 written" in done.err


@pytest.mark.parametrize("buffered", [1, 100])
def test_equal_rejected_lines_are_reported_with_their_own_numbers(run, broker, tmp_path, buffered):
    broker.create_topic("orders", config={"max.message.bytes": 2000})
    (tmp_path / "settings").write_text(f"queue.buffering.max.messages={buffered}")
    large = b"x" * 3000
    lines = [large, b"", large, b"a", large]
    done = run("produce", "orders", "--command-config", str(tmp_path / "settings"), stdin=b"\n".join(lines))
    assert re.findall(r"line (\d) was not written", done.err) == ["1", "3", "5"]
    assert "3 records not written, and 2 written" in done.err


@pytest.mark.skipif(not is_at_least((2, 4)), reason="older clients fail the whole batch")
def test_valid_record_is_written_despite_an_invalid_one_in_its_batch(run: Run, broker: Broker) -> None:
    """The broker rejects a batch as a whole."""
    broker.create_topic("orders", config={"cleanup.policy": "compact"})
    properties = ["parse.key=true", "key.separator=:", "ignore.error=true"]
    options = [word for each in properties for word in ("--property", each)]
    done = run("kafka-console-producer", "--topic", "orders", *options, stdin=b"1:a\nb\n2:c\nd\n3:e\n")
    assert [record.value for record in broker.records("orders")] == [b"a", b"c", b"e"]
    assert (done.code, done.err.count("rejects records without a key")) == (1, 2)


def test_producer_waits_for_an_unreachable_broker(broker: Broker, capsys: pytest.CaptureFixture[str]) -> None:
    broker.create_topic("orders")
    with (
        Cluster.bootstrap(broker.bootstrap_servers, None) as cluster,
        RecordSender(cluster, "orders", {"queue.buffering.max.messages": "1"}) as sender,
    ):
        sender.send(1, OutgoingRecord(None, b"1"))
        with broker.faults.down():
            while "All brokers are down." not in capsys.readouterr().err:
                sender.poll()
        for number in (2, 3):
            sender.send(number, OutgoingRecord(None, b"%d" % number))
    assert [record.value for record in broker.records("orders")] == [b"1", b"2", b"3"]


def test_lines_wait_for_a_full_buffer_and_keep_their_order(run, broker, tmp_path):
    (tmp_path / "small").write_text("queue.buffering.max.messages=2")
    lines = [b"%d" % number for number in range(9)]
    done = run("produce", "orders", "--command-config", str(tmp_path / "small"), stdin=b"\r\n".join(lines))
    assert done.err.endswith("9 records written to orders\n")
    assert [record.value for record in broker.records("orders")] == lines


@pytest.mark.parametrize("command", BOTH)
def test_producer_stops_on_an_authorization_error(command: list[str], run: Run, broker: Broker) -> None:
    broker.create_topic("orders")
    broker.faults.on("Produce").topic_unauthorized()
    done = run(*command, stdin=b"a\nb\n")
    assert done.code == 1
    assert "line 1 was not written: " in done.err
    assert "Stopped: 0 records written to orders, and 2 not written" in done.err


@pytest.mark.slower(keep=1)
@pytest.mark.parametrize("attempt", range(3))
def test_no_callback_runs_while_a_fatal_error_is_pending(attempt, run, broker, monkeypatch):
    """That is a SystemError, and the callback can clear its cause. The order of librdkafka's events varies."""

    class CheckedProducer(Producer):
        def flush(self, timeout):
            try:
                return super().flush(timeout)
            except SystemError as error:
                pytest.fail(str(error))

    monkeypatch.setattr("pykbroker.tools.client.record_sender.Producer", CheckedProducer)
    broker.create_topic("orders")
    broker.faults.on("InitProducerId").fail("CLUSTER_AUTHORIZATION_FAILED")
    assert "the user needs the WRITE permission" in run("produce", "orders", "a").err


def test_fatal_error_is_not_counted_as_a_record(run: Run, broker: Broker) -> None:
    broker.create_topic("orders")
    broker.faults.on("InitProducerId").fail("CLUSTER_AUTHORIZATION_FAILED")
    assert "Stopped: 0 records written to orders, and 1 not written" in run("produce", "orders", "a").err


def test_aborted_sender_with_an_undelivered_record_is_freed(broker, monkeypatch, capsys):
    """Otherwise its producer would keep reconnecting, and create `orders` on the next broker that gets this port."""
    monkeypatch.setattr("pykbroker.tools.client.record_sender.ABORT_FLUSH_TIMEOUT_MS", 0)
    broker.create_topic("orders")
    with Cluster.bootstrap(broker.bootstrap_servers, None) as cluster:
        sender = RecordSender(cluster, "orders")
    with broker.faults.down():
        sender.send(1, OutgoingRecord(None, b"a"))
        with pytest.raises(KeyboardInterrupt), sender:
            raise KeyboardInterrupt
    assert "Stopped: 0 records written to orders, and 1 not written" in capsys.readouterr().err

    reference = weakref.ref(sender)
    del sender
    gc.collect()
    assert reference() is None


@pytest.mark.skipif(not hasattr(Producer, "close"), reason="older clients cannot close a producer")
@pytest.mark.parametrize("failing_api", [None, "InitProducerId", "Produce"])
def test_command_closes_its_producer(failing_api, run, broker, monkeypatch):
    producers = []

    def create_producer(settings):
        producers.append(Producer(settings))
        return producers[-1]

    monkeypatch.setattr("pykbroker.tools.client.record_sender.Producer", create_producer)
    broker.create_topic("orders")
    if failing_api is not None:
        broker.faults.on(failing_api).fail("CLUSTER_AUTHORIZATION_FAILED")
    assert run("produce", "orders", "a").code == (0 if failing_api is None else 1)

    (producer,) = producers
    with pytest.raises(RuntimeError, match="closed"):
        producer.poll(0)


def test_topic_is_auto_created_unless_its_name_looks_like_a_typo(run: Run, broker: Broker) -> None:
    assert run("produce", "orders", "a").code == 0
    assert run("produce", "orders-2", "a").code == 0
    assert "did you mean orders?" in run("produce", "order", "a").err
    assert sorted(broker.topics) == ["orders", "orders-2"]


def test_topic_that_another_client_has_just_created_is_not_a_typo(run, broker, monkeypatch):
    def create_and_list(cluster):
        broker.create_topic("orders")
        return all_topics(cluster)

    broker.create_topic("order")
    monkeypatch.setattr("pykbroker.tools.client.topic_requests.all_topics", create_and_list)
    assert run("produce", "orders", "a").code == 0


def test_console_producer_accepts_the_options_of_kafka(run: Run, broker: Broker) -> None:
    options = "--sync --request-required-acks 1 --batch-size 999 --max-memory-bytes 999999 --timeout 1 --retry-backoff-ms 9"
    more = "--metadata-expiry-ms 1000 --request-timeout-ms 9000 --message-send-max-retries 3 --socket-buffer-size 100000"
    properties = ["--producer-property", "delivery.timeout.ms=60000", "--max-block-ms", "5"]
    broker.create_topic("orders")
    done = run(
        "kafka-console-producer",
        "--topic",
        "orders",
        *options.split(),
        *more.split(),
        *properties,
        stdin=b"a\nb\n",
    )
    assert (done.code, done.err.splitlines()) == (
        0,
        ["--max-block-ms has no effect here: delivery.timeout.ms limits how long a line waits"],
    )
    assert [record.value for record in broker.records("orders")] == [b"a", b"b"]
    done = run("kafka-console-producer", "--topic", "orders", "--request-required-acks", "most", stdin=b"a\n")
    assert (done.code, "acks" in done.err) == (2, True)
    assert (
        "without Java" in run("kafka-console-producer", "--topic", "orders", "--line-reader", "my.Reader").err
    )


@pytest.mark.parametrize(
    ("given", "line", "record"),
    [
        ({"parse.key": " TRUE "}, b"k\tv", OutgoingRecord(b"k", b"v", [])),
        ({"parse.key": "true", "ignore.error": "true"}, b"v", OutgoingRecord(None, b"v", [])),
        ({"parse.headers": "true", "parse.key": "true"}, b"a:1,b:\tk\tv",
         OutgoingRecord(b"k", b"v", [("a", b"1"), ("b", b"")])),
        ({"parse.headers": "true", "ignore.error": "true"}, b"a,b:1\tv",
         OutgoingRecord(None, b"v", [("a", None), ("b", b"1")])),
        ({"parse.headers": "true", "null.marker": "-"}, b"a:-\t-", OutgoingRecord(None, None, [("a", None)])),
        ({"parse.headers": "true", "null.marker": "-"}, b"-\tv", OutgoingRecord(None, b"v", [])),
        ({"null.marker": ""}, b"", OutgoingRecord(None, None, [])),
        ({}, b"", OutgoingRecord(None, b"", [])),
    ],
)  # fmt: skip
def test_lines_are_parsed_according_to_the_properties(
    given: dict[str, str], line: bytes, record: OutgoingRecord
) -> None:
    assert LineParser(LINE_READER_DEFAULTS | given).parse(line, 1) == record


@pytest.mark.parametrize(
    ("given", "line", "expected"),
    [
        ({"parse.key": "true"}, b"v", "No key separator found on line number 7: 'v'"),
        ({"parse.headers": "true"}, b"v", "No headers delimiter found on line number 7: 'v'"),
        ({"parse.headers": "true"}, b"a\tv", "No header key separator found in pair 'a' on line number 7"),
        ({"parse.headers": "true", "null.marker": "-"}, b"-:1\tv", "null marker"),
        ({"parse.key": "yes"}, b"", "parse.key=yes: not true or false"),
        ({"key.separator": ""}, b"", "key.separator is empty"),
        ({"headers.separator": ":"}, b"", "headers.separator and headers.key.separator may not be equal"),
        ({"null.marker": ","}, b"", "headers.separator and null.marker may not be equal"),
    ],
)
def test_invalid_lines_and_properties_are_rejected(given: dict[str, str], line: bytes, expected: str) -> None:
    with pytest.raises(CommandError, match=expected):
        LineParser(LINE_READER_DEFAULTS | given).parse(line, 7)
