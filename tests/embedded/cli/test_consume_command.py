"""`pykbroker consume` and `kafka-console-consumer` while brokers, partitions and group members change."""

from __future__ import annotations

import json
import os
import re
import signal
import struct
import subprocess
import sys
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any

import confluent_kafka
import pytest
from confluent_kafka import Consumer, KafkaError, Message, Producer

from pykbroker import testing
from pykbroker.testing import Broker
from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.librdkafka import CONSUMER_PROTOCOL_SINCE, is_at_least
from pykbroker.tools.client.record_reader import FetchedBatches, RecordReader
from pykbroker.tools.client.record_receiver import (
    GroupReceiver,
    RecordSource,
    StandaloneReceiver,
    TopicSubscription,
)
from pykbroker.tools.client.settings import ClientSettings
from tests.support.cli.fixtures import Run
from tests.support.processes.process import PYKBROKER
from tests.support.waiting import DEADLINE_S, eventually

FAST_REFRESH = ClientSettings({"metadata.max.age.ms": "100"})


def values(source: RecordSource, count: int) -> list[bytes]:
    """Poll until `count` records have arrived, and return their values."""
    found: list[bytes] = []
    while len(found) < count:
        records = source.poll()
        source.acknowledge(records)
        found += [each.value or b"" for each in records]
    return found


@contextmanager
def member(broker: Broker, where: str, client: ClientSettings = FAST_REFRESH) -> Iterator[GroupReceiver]:
    """Join the group `readers` as `kafka-console-consumer --group` does."""
    with (
        Cluster.bootstrap(broker.bootstrap_servers, client, waits_for_start=True) as cluster,
        closing(
            GroupReceiver(cluster, TopicSubscription("orders"), "readers", {"auto.offset.reset": where})
        ) as source,
    ):
        yield source


def test_consumer_survives_a_restart_and_reads_new_partitions(broker: Broker, run: Run) -> None:
    broker.produce("orders", "before")
    with (
        Cluster.bootstrap(broker.bootstrap_servers, FAST_REFRESH) as cluster,
        closing(StandaloneReceiver(cluster, TopicSubscription("orders"), {("orders", 0): 0})) as source,
    ):
        assert values(source, 1) == [b"before"]
        broker.faults.restart()
        assert run("kafka-topics", "--alter", "--topic", "orders", "--partitions", "2").code == 0
        broker.produce("orders", "behind", partition=1)
        assert values(source, 1) == [b"behind"]


def test_consumer_waits_for_a_matching_topic(broker: Broker, capsys: pytest.CaptureFixture[str]) -> None:
    with (
        Cluster.bootstrap(broker.bootstrap_servers, FAST_REFRESH) as cluster,
        closing(StandaloneReceiver(cluster, TopicSubscription(None, "ord.*,x"), {})) as source,
    ):
        assert source.poll() == []
        assert "The topic does not exist yet. Waiting for it." in capsys.readouterr().err
        broker.produce("orders", "a")
        assert values(source, 1) == [b"a"]


@pytest.mark.parametrize("partitions", [[], ["--partition", "0"]])
def test_bounded_read_does_not_wait_for_a_deleted_topic(
    partitions: list[str], run: Run, broker: Broker, monkeypatch: pytest.MonkeyPatch
) -> None:
    broker.produce("orders", "a")

    class TopicDeletingReader(RecordReader):
        def __init__(self, *args: Any, **options: Any) -> None:
            assert run("topic", "delete", "orders", "--yes").code == 0
            super().__init__(*args, **options)

    monkeypatch.setattr("pykbroker.cli.records.consume.RecordReader", TopicDeletingReader)
    found = run("consume", "orders", "--stop-at-end", *partitions)
    assert (found.code, found.out) == (1, "")
    assert found.err.startswith("pykbroker: topic orders does not exist;")


def test_bounded_read_fails_if_fetches_keep_being_rejected(run: Run, broker: Broker, tmp_path: Path) -> None:
    broker.produce("orders", "a")
    (tmp_path / "impatient").write_text("default.api.timeout.ms=200")
    broker.faults.on("Fetch").fail("NOT_LEADER_OR_FOLLOWER")
    found = run("consume", "orders", "--stop-at-end", "--command-config", str(tmp_path / "impatient"))
    assert (found.code, found.out) == (1, "")
    assert "NOT_LEADER_OR_FOLLOWER" in found.err


def test_bounded_read_stops_despite_a_busy_producer(
    run: Run, broker: Broker, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The last offset of the range is a transaction marker, and new records keep arriving after it."""
    broker.create_topic("orders")
    producer = Producer(broker.client_settings() | {"transactional.id": "shop"})
    producer.init_transactions(DEADLINE_S)
    producer.begin_transaction()
    producer.produce("orders", "a")
    producer.commit_transaction(DEADLINE_S)

    class ProducingReader(RecordReader):
        def fetch(self) -> list[FetchedBatches]:
            broker.produce("orders", "later")
            return super().fetch()

    monkeypatch.setattr("pykbroker.cli.records.consume.RecordReader", ProducingReader)
    assert run("consume", "orders", "--stop-at-end").out == "a\n"


def test_single_partition_consumer_adds_no_partitions(broker: Broker) -> None:
    """Not even when it refreshes the metadata to check that the topic exists."""
    broker.create_topic("orders", 2)
    broker.produce("orders", "other", partition=1)
    with (
        Cluster.bootstrap(broker.bootstrap_servers, FAST_REFRESH) as cluster,
        closing(
            StandaloneReceiver(
                cluster, TopicSubscription("orders"), {("orders", 0): 0}, adds_partitions=False
            )
        ) as source,
    ):
        assert [source.poll() for _ in range(5)] == [[]] * 5


def test_group_misses_no_record_between_two_runs(broker: Broker) -> None:
    """The first run starts at the end and receives nothing, but still commits its position."""
    broker.produce("orders", "old")
    with member(broker, "latest") as source:
        while not source.is_reading:
            source.poll()
    broker.produce("orders", "new")
    with member(broker, "latest") as source:
        assert values(source, 1) == [b"new"]


@pytest.mark.slower(keep=["True-range", "False-cooperative-sticky"])
@pytest.mark.parametrize("strategy", ["range", "cooperative-sticky"])
@pytest.mark.parametrize("is_first", [True, False])
def test_consumer_shares_a_group_with_members_of_any_assignor(
    is_first: bool, strategy: str, broker: Broker
) -> None:
    if is_first and strategy != "range" and not is_at_least(CONSUMER_PROTOCOL_SINCE):
        pytest.skip("only the consumer group protocol can be joined with any assignor")
    broker.create_topic("orders", 2)
    settings = {"group.id": "readers", "partition.assignment.strategy": strategy, "log_level": 0}
    other = Consumer(broker.client_settings() | settings | {"heartbeat.interval.ms": 200})
    with closing(other):
        other.subscribe(["orders"])
        while not is_first and len(other.assignment()) < 2:
            other.poll(0.1)
        with member(broker, "earliest") as source:
            while not source.is_reading:
                source.poll()
                assert_no_error(other.poll(0.1))
            while len(other.assignment()) != 1:
                source.poll()
                assert_no_error(other.poll(0.1))


def assert_no_error(message: Message | None) -> None:
    """Fail on any consumer error except a rebalance in progress."""
    error = None if message is None else message.error()
    assert error is None or error.code() == KafkaError.REBALANCE_IN_PROGRESS, error


def test_consumer_exits_when_its_output_pipe_closes(broker: Broker) -> None:
    """The command exits when its reader does, as in `... | head -1`, although no further record arrives."""
    broker.produce("orders", "a")
    program = [
        sys.executable,
        "-m",
        "pykbroker",
        "kafka-console-consumer",
        "--topic",
        "orders",
        "--from-beginning",
    ]
    command = [*program, "--bootstrap-server", broker.bootstrap_servers]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE) as process:
        assert process.stdout is not None
        assert process.stdout.readline() == b"a\n"
        process.stdout.close()
        assert process.wait(DEADLINE_S) == 1
        assert process.stderr is not None
        assert process.stderr.read() == b"Processed a total of 1 messages\n"


def test_waiting_notice_is_printed_on_a_terminal(broker: Broker) -> None:
    broker.produce("orders", "a")
    keyboard, terminal = os.openpty()
    command = [*PYKBROKER, "consume", "orders"]
    command += ["--bootstrap-server", broker.bootstrap_servers]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=terminal) as process:
        printed = b""
        while b"Waiting for more records from orders. Press Ctrl-C to stop." not in printed:
            printed += os.read(keyboard, 1000)
        process.send_signal(signal.SIGINT)
        assert process.wait(DEADLINE_S) == 130
        assert process.stdout is not None
        assert process.stdout.read() == b"a\n"
    os.close(keyboard)
    os.close(terminal)


def test_options_that_conflict_with_properties_are_rejected(run: Run, broker: Broker) -> None:
    broker.create_topic("orders")
    read = ["kafka-console-consumer", "--topic", "orders"]
    given = ["--consumer-property", "group.id=a", "--consumer-property", "auto.offset.reset=latest"]
    assert "--group b conflicts with group.id=a" in run(*read, *given, "--group", "b").err
    assert (
        "--from-beginning conflicts with auto.offset.reset=latest"
        in run(*read, *given, "--from-beginning").err
    )
    assert (
        "--partition needs --topic NAME, and cannot be combined with --group"
        in run(*read, *given, "--partition", "0").err
    )


def test_print_properties_select_the_fields(run: Run, broker: Broker) -> None:
    broker.produce("orders", "a", key="k")
    read = ["kafka-console-consumer", "--topic", "orders", "--from-beginning", "--max-messages", "1"]
    shown = [f"--property=print.{name}=True" for name in ("partition", "offset", "delivery", "epoch", "key")]
    assert run(*read, *shown).out == "Partition:0\tOffset:0\tDelivery:NOT_PRESENT\tEpoch:0\tk\ta\n"
    assert run(*read, "--property", "print.value=false").out == ""
    assert run(*read, "--timeout-ms", "-1", "--enable-systest-events").out == "a\nshutdown_complete\n"
    assert run(*read, "--formatter", "org.apache.kafka.tools.consumer.LoggingMessageFormatter").out == "a\n"
    assert "without Java, the only formatters are" in run(*read, "--formatter", "my.Formatter").err


def test_console_consumer_stops_at_its_timeout(run: Run, broker: Broker) -> None:
    broker.produce("orders", "a")
    done = run("kafka-console-consumer", "--topic", "orders", "--from-beginning", "--timeout-ms", "100")
    assert done.out == "a\n"


def test_formatters_decode_the_internal_topics(run: Run, broker: Broker) -> None:
    broker.produce("orders", "a")
    producer = Producer(broker.client_settings() | {"transactional.id": "shop", "log_level": 0})
    producer.init_transactions(DEADLINE_S)
    with member(broker, "earliest", ClientSettings({"group.protocol": "classic"})) as source:
        values(source, 1)

    def read(topic: str, formatter: str) -> list[dict[str, dict[str, object]]]:
        count = len(broker.records(topic))
        command = ["kafka-console-consumer", "--topic", topic, "--from-beginning", f"--max-messages={count}"]
        done = run(*command, "--formatter", f"org.apache.kafka.tools.consumer.{formatter}")
        return [json.loads(line) for line in done.out.splitlines()]

    *_, last = read("__consumer_offsets", "OffsetsMessageFormatter")
    assert last["key"] == {"type": 1, "data": {"group": "readers", "topic": "orders", "partition": 0}}
    topic_id = run("kafka-topics", "--describe", "--topic", "orders").out.split("TopicId: ")[1].split()[0]
    assert last["value"]["data"] | {"commitTimestamp": 0} == {
        "offset": 1,
        "leaderEpoch": 0,
        "metadata": "",
        "commitTimestamp": 0,
        "topicId": topic_id,
    }
    first, *_ = read("__consumer_offsets", "GroupMetadataMessageFormatter")
    assert first["key"] == {"type": 2, "data": {"group": "readers"}}
    *_, state = read("__transaction_state", "TransactionLogMessageFormatter")
    assert state["key"] == {"type": 0, "data": {"transactionalId": "shop"}}
    assert state["value"]["data"]["transactionStatus"] == "Empty"


@pytest.mark.skipif(
    not hasattr(confluent_kafka, "ShareConsumer"), reason="this version of the client has no share groups"
)
def test_share_consumer_reads_and_releases_records(run: Run, broker: Broker) -> None:
    broker.produce("orders", "a", "b", struct.pack(">q", 3))
    run("kafka-configs", "--alter", "--group", "packers", "--add-config", "share.auto.offset.reset=earliest")
    read = ["kafka-console-share-consumer", "--topic", "orders", "--group", "packers"]
    counted = "--property=print.delivery=true"
    assert run(*read, "--max-messages", "1", "--release").out == "a\n"
    assert run(*read, "--max-messages", "2", counted).out == "Delivery:2\ta\nDelivery:2\tb\n"
    broker.produce("orders", "text", struct.pack(">q", 4))
    done = run(
        *read, "--max-messages", "3", "--value-deserializer", "LongDeserializer", "--reject-message-on-error"
    )
    assert (done.out, "cannot deserialize b'text'" in done.err) == ("3\n4\n", True)
    assert run(*read, "--timeout-ms", "100").out == ""
    assert "--reject conflicts with --release" in run(*read, "--reject", "--release").err


def test_one_partition_is_read_while_the_leader_of_another_is_unreachable(
    run_plain: Run, monkeypatch: pytest.MonkeyPatch
) -> None:
    with testing.Cluster(2) as cluster:
        cluster.create_topic("orders", partitions=2, replication_factor=1)
        cluster.produce("orders", "a", partition=0)
        other, send = cluster.leader("orders", 1).leader_id("orders", 1), Cluster.send_once

        def send_unless_down(self: Cluster, request: Any, node: int | None = None, *options: Any) -> Any:
            assert node != other
            return send(self, request, node, *options)

        monkeypatch.setattr(Cluster, "send_once", send_unless_down)
        where = "--bootstrap-server", cluster.bootstrap_servers
        assert run_plain("consume", "orders", "--partition", "0", "--stop-at-end", *where).out == "a\n"


def test_partition_without_a_leader_is_reported_and_awaited(
    run_plain: Run, monkeypatch: pytest.MonkeyPatch
) -> None:
    with testing.Cluster(2) as cluster:
        cluster.create_topic("orders", partitions=2, replication_factor=1)
        cluster.create_topic("solo", partitions=1, replication_factor=1)
        alive, victim = cluster.brokers
        for topic, partition, broker in ("orders", 0, alive), ("orders", 1, victim), ("solo", 0, victim):
            cluster.move_leader(topic, partition, to=broker, timeout=DEADLINE_S)
            cluster.produce(topic, f"{topic}-{partition}", partition=partition)
        fault = cluster.kill(victim)
        where = "--bootstrap-server", alive.bootstrap_servers
        describe = "kafka-topics", "--describe", "--unavailable-partitions", *where
        eventually(lambda: len(re.findall("Topic: (orders|solo)", run_plain(*describe).out)) == 2)

        monkeypatch.setattr("pykbroker.tools.client.retries.RETRY_TIMEOUT_MS", 500)
        done = run_plain("consume", "orders", "--stop-at-end", *where)
        assert (done.code, done.out) == (1, "orders-0\n")
        assert "the output is incomplete, because there is no leader of orders-1" in done.err

        notices: list[str] = []

        def restart_victim(notice: str) -> None:
            notices.append(notice)
            fault.remove()

        monkeypatch.setattr("pykbroker.cli.records.consume.print_notice", restart_victim)
        done = run_plain("consume", "solo", "--max-messages", "1", *where)
        assert (done.code, done.out) == (0, "solo-0\n")
        assert notices == ["Waiting for a leader of solo-0, to read from the beginning there."]
