"""The stand-in for kafka-verifiable-producer.sh.

Each event is a line of JSON: {"timestamp":1797841195454,"name":"producer_send_success","key":null,"value":"0", ...}
"""

from __future__ import annotations

import json
from functools import partial
from itertools import count

import click
from confluent_kafka import KafkaError, Message, Producer

from pykbroker.base.machine.clock import SystemClock
from pykbroker.base.text.words import pluralize
from pykbroker.cli.common.client_options import CONNECT_WITH_RETRIES, Cluster, connection_options
from pykbroker.cli.common.command_tree import Command
from pykbroker.cli.common.options import option
from pykbroker.cli.kafka_scripts.kafka_producer_perf_test import send
from pykbroker.cli.kafka_scripts.script import script
from pykbroker.tools.client.errors import CommandError
from pykbroker.tools.client.librdkafka import create_client, librdkafka_settings
from pykbroker.tools.client.topic_requests import auto_create


@script("pykbroker kafka-verifiable-producer --topic orders --max-messages 100", cls=Command)
def kafka_verifiable_producer(
    topic: str = option("NAME"),
    max_records: int = option("--max-messages N", "Stop after N records. [no limit]", default=-1),
    throughput: int = option("N", "The maximum records per second. [no limit]", default=-1),
    acks: str = option("N", shown_default="-1"),
    time_ms: int = option("--message-create-time MS", "The timestamp of the first record. [now]", default=-1),
    prefix: int | None = option("--value-prefix N", "Start each value with N and a dot."),
    keys: int | None = option("--repeating-keys N", "Use the keys 0 to N - 1.", minimum=1),
    cluster: Cluster = connection_options("--broker-list", "--producer.config", connect=CONNECT_WITH_RETRIES),
) -> None:
    """Produce 0, 1, 2 and so on, with a JSON report.

    Each record's acknowledgement or error is printed as an event.
    """
    clock = SystemClock()
    acked = sent = 0

    def emit(name: str, **fields: object) -> None:
        event = {"timestamp": clock.now_ms(), "name": name, **fields}
        click.echo(json.dumps(event, separators=(",", ":")))

    def on_delivered(key: str | None, value: str, error: KafkaError | None, message: Message) -> None:
        nonlocal acked
        if error is None:
            acked += 1
            position = {"offset": message.offset(), "topic": topic, "partition": message.partition()}
            emit("producer_send_success", key=key, value=value, **position)
        else:
            failure = {"exception": error.name(), "message": error.str()}
            emit("producer_send_error", key=key, value=value, topic=topic, **failure)

    auto_create(cluster, topic)
    producer = create_client(
        Producer, librdkafka_settings(cluster, {"partitioner": "murmur2_random"}, {"acks": acks})
    )
    begin_ms = clock.monotonic_ms()
    emit("startup_complete")
    try:
        for number in count() if max_records < 0 else range(max_records):
            value = str(number) if prefix is None else f"{prefix}.{number}"
            key = None if keys is None else str(number % keys)
            time = {} if time_ms < 0 else {"timestamp": time_ms + clock.monotonic_ms() - begin_ms}
            send(producer, topic, value, key, on_delivery=partial(on_delivered, key, value), **time)
            sent += 1
            while (
                throughput > 0
                and (ahead_s := sent / throughput - (clock.monotonic_ms() - begin_ms) / 1000) > 0
            ):
                producer.poll(ahead_s)
    finally:
        producer.flush(60)
        emit("shutdown_complete")
        speed = acked * 1000 / max(clock.monotonic_ms() - begin_ms, 1)
        emit("tool_data", sent=sent, acked=acked, target_throughput=throughput, avg_throughput=speed)
    if acked < sent:
        raise CommandError(f"only {acked} of {pluralize(sent, 'record')} were acknowledged")
