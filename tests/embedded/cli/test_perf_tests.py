"""`pykbroker kafka-producer-perf-test` and `kafka-consumer-perf-test` print the lines of Kafka's scripts."""

from __future__ import annotations

import json
import re
from pathlib import Path
from typing import Any

from pykbroker.cli.kafka_scripts.perf_report import quantiles
from pykbroker.testing import Broker
from tests.support.cli.fixtures import Run

SENT = re.compile(
    r"(\d+) (?:steady state )?records sent, \d+\.\d{6} records/sec \(\d+\.\d\d MB/sec\), "
    r"\d+\.\d\d ms avg latency, \d+\.\d\d ms max latency, "
    r"\d+ ms 50th, \d+ ms 95th, \d+ ms 99th, \d+ ms 99\.9th\.\n"
)


def test_consumer_perf_test_reads_what_the_producer_perf_test_wrote(
    run_plain: Run, run: Run, broker: Broker, tmp_path: Path
) -> None:
    broker.create_topic("orders")
    produce = ["kafka-producer-perf-test", "--topic", "orders", "--throughput", "-1"]
    where = [
        "--producer-props",
        f"bootstrap.servers={broker.bootstrap_servers}",
        "acks=all",
        "compression.type=zstd",
    ]
    done = run_plain(*produce, "--num-records", "1500", "--record-size", "100", *where)
    summary = SENT.fullmatch(done.out)
    assert summary is not None, done
    assert summary[1] == "1500"
    assert {len(record.value or b"") for record in broker.records("orders")} == {100}
    headers, row = run("kafka-consumer-perf-test", "--topic", "orders", "--messages", "1500").out.splitlines()
    facts = dict(zip(headers.split(", "), row.split(", "), strict=True))
    assert (facts["data.consumed.in.nMsg"], facts["data.consumed.in.MB"]) == ("1500", "0.1431")
    few = run(
        "kafka-consumer-perf-test",
        "--topic",
        "orders",
        "--messages",
        "1501",
        "--timeout",
        "1",
        "--hide-header",
    )
    assert "Received only 1500 of 1501 messages" in few.err
    assert (few.code, few.out.count("\n")) == (1, 1)


def test_payloads_come_from_a_file_or_a_counter(run: Run, broker: Broker, tmp_path: Path) -> None:
    (tmp_path / "payloads").write_text("aöbö")
    broker.create_topic("orders")
    produce = ["kafka-producer-perf-test", "--topic", "orders", "--num-records", "3", "--throughput", "1000"]
    run(*produce, "--payload-file", str(tmp_path / "payloads"), "--payload-delimiter", "ö")
    run(*produce, "--payload-monotonic")
    assert [record.value for record in broker.records("orders")] == [b"a", b"b", b"a", b"0", b"1", b"2"]
    assert "use exactly one of --record-size N" in run(*produce).err
    run(*produce, "--record-size", "900000")
    large = {record.value or b"" for record in broker.records("orders")[6:]}
    assert [len(value) for value in large] == [900_000] * 3, "random payloads must differ"


def test_producer_supports_warmup_transactions_and_keys(run: Run, broker: Broker) -> None:
    test = ["kafka-producer-perf-test", "--topic", "orders", "--num-records", "300", "--throughput", "-1"]
    options = "--payload-monotonic --warmup-records 100 --transaction-duration-ms 50 --record-key-range 3"
    first, steady, *results = run(*test, *options.split(), "--key-distribution", "range").out.splitlines()
    assert first.startswith("Warmup first 100 records.")
    assert steady == "In steady state."
    assert [summary[1] for line in results if (summary := SENT.fullmatch(line + "\n"))] == ["300", "200"]
    records = broker.records("orders")
    assert [record.key for record in records[:4]] == [b"0", b"1", b"2", b"0"]
    assert "must be given together" in run(*test, "--record-size", "1", "--key-distribution", "random").err
    assert run(*test, "--record-size", "1", "--producer-props", "acks=most").code == 2


def test_consumer_prints_detailed_statistics(run: Run, broker: Broker) -> None:
    broker.produce("orders", "a", "b")
    test = ["kafka-consumer-perf-test", "--topic", "orders", "--messages", "2", "--show-detailed-stats"]
    headers, *rows = run(*test, "--reporting-interval", "1", "--date-format", "HH:mm").out.splitlines()
    assert headers.startswith("time, threadId, data.consumed.in.MB, ")
    assert re.match(r"\d\d:\d\d, 0, 0\.0000, ", rows[-1])
    assert rows[-1].split(", ")[4] == "2"
    assert "EEE is not supported" in run(*test, "--date-format", "EEE").err
    assert "Exactly one of --include/--topic" in run(*test, "--include", "o.*").err


def test_quantiles_are_weighted_by_record_count() -> None:
    assert quantiles([(9, 1), (1, 98), (5, 1)], (0.5, 0.98, 0.99, 1)) == [1, 1, 5, 9]


def test_verifiable_producer_and_consumer_print_the_events_of_kafka(run: Run, broker: Broker) -> None:
    produce = ["kafka-verifiable-producer", "--topic", "orders", "--max-messages", "3"]
    sent = events(
        run(*produce, "--repeating-keys", "2", "--value-prefix", "7", "--message-create-time", "9000").out
    )
    assert [event["name"] for event in sent] == [
        "startup_complete",
        *["producer_send_success"] * 3,
        "shutdown_complete",
        "tool_data",
    ]
    assert (sent[3]["key"], sent[3]["value"], sent[3]["offset"]) == ("0", "7.2", 2)
    assert (sent[-1]["sent"], sent[-1]["acked"]) == (3, 3)
    consume = [
        "kafka-verifiable-consumer",
        "--topic",
        "orders",
        "--group-id",
        "readers",
        "--max-messages",
        "3",
    ]
    found = {event["name"]: event for event in events(run(*consume, "--verbose").out)}
    assert found["records_consumed"]["partitions"] == [
        {"topic": "orders", "partition": 0, "count": 3, "minOffset": 0, "maxOffset": 2}
    ]
    assert found["offsets_committed"]["offsets"] == [{"topic": "orders", "partition": 0, "offset": 3}]
    assert found["record_data"]["value"] == "7.2"
    consume[consume.index("readers")] = "others"
    done = run(*consume, "--reset-policy", "none")
    assert (done.code, "no previously committed offset" in done.err) == (1, True), "nothing would ever come"


def test_verifiable_producer_fails_if_a_record_is_rejected(run: Run, broker: Broker) -> None:
    broker.create_topic("orders", config={"cleanup.policy": "compact"})
    done = run("kafka-verifiable-producer", "--topic", "orders", "--max-messages", "2")
    assert events(done.out)[-1]["acked"] == 0
    assert (done.code, "only 0 of 2 records were acknowledged" in done.err) == (1, True)


def events(text: str) -> list[dict[str, Any]]:
    return [json.loads(line) for line in text.splitlines()]
