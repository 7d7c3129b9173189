"""The stand-in for kafka-verifiable-consumer.sh.

Each event is a line of JSON: {"timestamp":1797841219713,"name":"records_consumed","count":4,"partitions":[ ... ]}
"""

from __future__ import annotations

import json
from collections import defaultdict

import click
from confluent_kafka import Consumer, KafkaException, TopicPartition

from pykbroker.base.machine.clock import SystemClock
from pykbroker.cli.common.client_options import CONNECT_WITH_RETRIES, Cluster, connection_options
from pykbroker.cli.common.command_tree import Command
from pykbroker.cli.common.options import flag, option
from pykbroker.cli.kafka_scripts.script import script
from pykbroker.tools.client.librdkafka import (
    consumer_defaults,
    create_client,
    librdkafka_settings,
    raise_unless_transient,
)
from pykbroker.tools.client.record_receiver import to_consumed_record

MAX_POLL_RECORDS = 500  # The Java client's default for max.poll.records.
POLL_TIMEOUT_S = 0.5


@script(
    "pykbroker kafka-verifiable-consumer --topic orders --group-id readers --max-messages 100", cls=Command
)
def kafka_verifiable_consumer(
    topic: str = option("NAME"),
    group: str = option("--group-id NAME"),
    group_instance_id: str | None = option("NAME"),
    group_protocol: str = option(
        "", type=click.Choice(["classic", "consumer"], case_sensitive=False), default="classic"
    ),
    group_remote_assignor: str | None = option("NAME", "The assignor for --group-protocol consumer."),
    assignment_strategy: str = option("CLASS", shown_default="RangeAssignor"),
    session_timeout: str | None = option("MS", "The session timeout for --group-protocol classic."),
    reset_policy: str = option("", choices=["earliest", "latest", "none"], default="earliest"),
    max_records: int = option("--max-messages N", "Stop after N records. [no limit]", default=-1),
    auto_commit: bool = flag(words="--enable-autocommit"),
    verbose: bool = flag("Print an event for each record."),
    cluster: Cluster = connection_options("--broker-list", "--consumer.config", connect=CONNECT_WITH_RETRIES),
) -> None:
    """Consume records, and print each event as JSON.

    The events are partition assignments, consumed records and commits.
    """
    clock = SystemClock()

    def emit(name: str, **fields: object) -> None:
        event = {"timestamp": clock.now_ms(), "name": name, **fields}
        click.echo(json.dumps(event, separators=(",", ":")))

    def partitions_json(partitions: list[TopicPartition]) -> list[dict[str, object]]:
        return [{"topic": each.topic, "partition": each.partition} for each in partitions]

    properties = {
        "group.id": group,
        "group.protocol": group_protocol.lower(),
        "auto.offset.reset": reset_policy,
        "enable.auto.commit": str(auto_commit).lower(),
        "group.instance.id": group_instance_id,
        "group.remote.assignor": group_remote_assignor,
        "session.timeout.ms": session_timeout,
        "partition.assignment.strategy": assignment_strategy if group_protocol.lower() == "classic" else None,
    }
    overrides = {name: value for name, value in properties.items() if value is not None}
    consumer: Consumer = create_client(Consumer, librdkafka_settings(cluster, consumer_defaults(), overrides))
    emit("startup_complete")
    consumer.subscribe(
        [topic],
        on_assign=lambda _, partitions: emit("partitions_assigned", partitions=partitions_json(partitions)),
        on_revoke=lambda _, partitions: emit("partitions_revoked", partitions=partitions_json(partitions)),
    )
    count = 0
    try:
        while count != max_records:
            messages = consumer.consume(
                MAX_POLL_RECORDS if max_records < 0 else min(MAX_POLL_RECORDS, max_records - count),
                POLL_TIMEOUT_S,
            )
            records = []
            for message in messages:
                if (message_error := message.error()) is None:
                    records.append(to_consumed_record(message))
                else:
                    raise_unless_transient(message_error, "reading")
            if not records:
                continue
            count += len(records)
            offsets = defaultdict(list)
            for each in records:
                offsets[each.partition].append(each.offset)
                if verbose:
                    position = {"topic": topic, "partition": each.partition, "offset": each.offset}
                    key, value = (data and data.decode(errors="replace") for data in (each.key, each.value))
                    emit("record_data", key=key, value=value, **position)
            rows = [
                {
                    "topic": topic,
                    "partition": partition,
                    "count": len(partition_offsets),
                    "minOffset": partition_offsets[0],
                    "maxOffset": partition_offsets[-1],
                }
                for partition, partition_offsets in offsets.items()
            ]
            emit("records_consumed", count=len(records), partitions=rows)
            if not auto_commit:
                ends = [
                    TopicPartition(topic, number, consumed[-1] + 1) for number, consumed in offsets.items()
                ]
                committed = [
                    {"topic": topic, "partition": each.partition, "offset": each.offset} for each in ends
                ]
                try:
                    consumer.commit(offsets=ends, asynchronous=False)
                    emit("offsets_committed", offsets=committed, success=True)
                except KafkaException as error:
                    emit("offsets_committed", offsets=committed, success=False, error=error.args[0].str())
    finally:
        consumer.close()
        emit("shutdown_complete")
