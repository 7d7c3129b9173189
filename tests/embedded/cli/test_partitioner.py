"""The commands and the console write a key to the partition in which the application's producer has put it."""

from __future__ import annotations

import json
from collections.abc import Sequence
from pathlib import Path

import pytest
from confluent_kafka import Producer
from kafka import KafkaProducer

from pykbroker.testing import Broker
from pykbroker.tools.console.listener import ConsoleListener
from tests.support.cli.fixtures import Run
from tests.support.json_http import apply_api, call_api
from tests.support.waiting import DEADLINE_S

KEYS = [f"customer-{number}-{'ü' * (number % 4)}" for number in range(20)]
PRODUCE = ("produce", "customers", "--key-separator", ":", "--null", "NULL")
NOTICE = "Using librdkafka's partitioner (crc32)"


@pytest.fixture(autouse=True)
def topic(broker: Broker) -> None:
    broker.create_topic("customers", 7)


def write_with_librdkafka(broker: Broker, keys: Sequence[str] = KEYS) -> None:
    producer = Producer(broker.client_settings() | {"log_level": 0})
    for key in keys:
        producer.produce("customers", b"an address", key.encode())
    assert producer.flush(DEADLINE_S) == 0


def write_with_kafka_python(broker: Broker, keys: Sequence[str] = KEYS) -> None:
    producer = KafkaProducer(bootstrap_servers=broker.bootstrap_servers)
    for key in keys:
        producer.send("customers", b"an address", key.encode())
    producer.flush(DEADLINE_S)
    producer.close(DEADLINE_S)


def lines(value: str, keys: Sequence[str] = KEYS) -> bytes:
    return "".join(f"{key}:{value}\n" for key in keys).encode()


def tombstone_file(folder: Path) -> str:
    path = folder / "tombstones.jsonl"
    documents = [{"key": key, "value": None} for key in KEYS]
    path.write_text("".join(json.dumps(each) + "\n" for each in [{"value": "no key"}, *documents]))
    return str(path)


def live_keys(broker: Broker) -> int:
    latest = {(each.partition, each.key): each.value for each in broker.records("customers") if each.key}
    return sum(value is not None for value in latest.values())


@pytest.mark.parametrize("write", [write_with_librdkafka, write_with_kafka_python])
@pytest.mark.parametrize("command", ["produce", "import"])
def test_tombstones_reach_the_keys_of_the_application(run, broker, tmp_path, write, command):
    write(broker)
    if command == "produce":
        done = run(*PRODUCE, stdin=lines("NULL"))
    else:
        done = run("import", tombstone_file(tmp_path), "--topic", "customers", "--append")
    assert (done.code, live_keys(broker)) == (0, 0)
    assert done.err.count(NOTICE) == (write is write_with_librdkafka)


def test_empty_keys_do_not_hide_the_partitioner(run: Run, broker: Broker) -> None:
    write_with_librdkafka(broker)
    broker.produce("customers", "an address", key="", partition=3)
    assert NOTICE in run(*PRODUCE, stdin=lines("NULL")).err


def test_too_few_keys_keep_the_java_partitioner_and_refuse_a_tombstone(run: Run, broker: Broker) -> None:
    write_with_librdkafka(broker, KEYS[:19] * 2)
    done = run(*PRODUCE, stdin=lines("NULL"))
    assert (done.code, "too few to prove" in done.err) == (1, True)
    assert run(*PRODUCE, stdin=lines("ours")).err == "20 records written to customers\n"
    ours = {(each.key, each.partition) for each in broker.records("customers") if each.value == b"ours"}
    write_with_kafka_python(broker)
    assert ours <= {
        (each.key, each.partition) for each in broker.records("customers") if each.value != b"ours"
    }


def test_tombstone_needs_a_choice_if_the_keys_fit_neither(run: Run, broker: Broker, tmp_path: Path) -> None:
    write_with_librdkafka(broker)
    write_with_kafka_python(broker, [f"other-{key}" for key in KEYS])
    into = ("import", tombstone_file(tmp_path), "--topic", "customers", "--append")
    for done in run(*PRODUCE, stdin=lines("NULL")), run(*into):
        assert (done.code, "fit neither" in done.err, "--partitioner crc32" in done.err) == (1, True, True)
    assert len(broker.records("customers")) == 40

    assert run(*PRODUCE, "--partition", "0", stdin=b"unknown:NULL").code == 0
    assert run(*into, "--partitioner", "crc32").code == 0
    assert live_keys(broker) == 20
    others = lines("NULL", [f"other-{key}" for key in KEYS])
    assert run(*PRODUCE, "--partitioner", "murmur2", stdin=others).code == 0
    assert live_keys(broker) == 0


def test_partitioner_of_the_command_config_is_kept(run: Run, broker: Broker, tmp_path: Path) -> None:
    write_with_librdkafka(broker, KEYS[:9])
    (tmp_path / "settings").write_text("partitioner=consistent_random")
    assert run(*PRODUCE, "--command-config", str(tmp_path / "settings"), stdin=lines("NULL")).code == 0
    assert live_keys(broker) == 0


def test_user_who_may_not_read_can_still_write(run: Run, broker: Broker) -> None:
    write_with_kafka_python(broker)
    with broker.faults.on("Fetch").fail("TOPIC_AUTHORIZATION_FAILED"):
        assert run(*PRODUCE, stdin=lines("ours")).err == "20 records written to customers\n"
        assert run(*PRODUCE, stdin=lines("NULL")).err.count("Without the READ permission") == 1
    assert live_keys(broker) == 0


def test_unreadable_topic_needs_a_choice(run: Run, broker: Broker, tmp_path: Path) -> None:
    write_with_librdkafka(broker)
    with broker.faults.on("Fetch").fail("UNKNOWN_SERVER_ERROR"):
        done = run("import", tombstone_file(tmp_path), "--topic", "customers", "--append")
    assert (done.code, "--partitioner crc32" in done.err) == (1, True)
    assert len(broker.records("customers")) == 20


def test_console_producer_never_infers(run: Run, broker: Broker) -> None:
    write_with_librdkafka(broker)
    properties = ["parse.key=true", "key.separator=:", "null.marker=NULL"]
    script = [
        "kafka-console-producer",
        "--topic",
        "customers",
        *(f"--property={each}" for each in properties),
    ]
    assert run(*script, stdin=lines("NULL")).code == 0
    assert live_keys(broker) > 0
    assert run(*script, "--partitioner", "crc32", stdin=lines("NULL")).code == 0
    assert live_keys(broker) == 0


def test_web_console_follows_the_rule_of_the_commands(console: ConsoleListener, broker: Broker) -> None:
    write_with_librdkafka(broker)
    for key in KEYS[:5]:
        _, preview = apply_api(console, "/api/produce", {"topic": "customers", "key": key, "value": None})
        assert preview["partition_reason"] == "key-crc32"
    assert live_keys(broker) == 15

    write_with_kafka_python(broker)
    tombstone = {"topic": "customers", "key": "k", "value": None}
    status, result = call_api(console, "/api/produce", tombstone)
    assert (status, "fit neither" in result["error"]) == (400, True)
    assert call_api(console, "/api/produce", tombstone | {"partition": "0"})[0] == 200
