from __future__ import annotations

import sys

import click

from pykbroker.base.processes.standard_streams import stdin_reader
from pykbroker.cli.common.client_options import CONNECT_WITH_RETRIES, Cluster, connection_options
from pykbroker.cli.common.command_tree import Command
from pykbroker.cli.common.decoded_records import await_registry
from pykbroker.cli.common.options import Options, flag, one_of, option, options
from pykbroker.cli.kafka_scripts.line_parser import LineParser
from pykbroker.cli.kafka_scripts.schema_properties import (
    READER_DEFAULTS,
    SCHEMA_READERS,
    Serialize,
    line_serializers,
    registry_client,
)
from pykbroker.cli.kafka_scripts.script import ignored_options, merge_properties, script
from pykbroker.cli.records.produce import CODECS
from pykbroker.cli.records.record_lines import numbered_lines
from pykbroker.tools.client.errors import CommandError
from pykbroker.tools.client.partitioner import LIBRDKAFKA_PARTITIONERS, PARTITIONERS
from pykbroker.tools.client.record_sender import OutgoingRecord, RecordSender
from pykbroker.tools.client.topic_requests import auto_create

POLL_INTERVAL_RECORDS = 1000
"""The number of records after which the producer handles its delivery reports."""
LINE_READER_DEFAULTS = {
    "parse.key": "false",
    "parse.headers": "false",
    "key.separator": "\t",
    "headers.delimiter": "\t",
    "headers.separator": ",",
    "headers.key.separator": ":",
    "null.marker": None,
    "ignore.error": "false",
}
"""The properties of LineMessageReader, with their defaults."""

READER = "LineMessageReader"


class ProducerOptions(Options):
    """Options that set producer properties. Each field is named after its property: `batch_size` sets batch.size."""

    acks: str | None = option("--request-required-acks N", "acks=N")
    batch_size: str | None = one_of(
        option("--batch-size BYTES", "batch.size=BYTES"),
        option("--max-partition-memory-bytes BYTES", "batch.size=BYTES"),
    )
    buffer_memory: str | None = option("--max-memory-bytes BYTES", "buffer.memory=BYTES")
    linger_ms: str | None = option("--timeout MS", "linger.ms=MS")
    metadata_max_age_ms: str | None = option("--metadata-expiry-ms MS", "metadata.max.age.ms=MS")
    request_timeout_ms: str | None = option("MS", "request.timeout.ms=MS")
    retries: str | None = option("--message-send-max-retries N", "retries=N")
    retry_backoff_ms: str | None = option("MS", "retry.backoff.ms=MS")
    send_buffer_bytes: str | None = option("--socket-buffer-size BYTES", "send.buffer.bytes=BYTES")


@script(
    "pykbroker kafka-console-producer --topic orders < orders.txt",
    "echo 42:x | pykbroker kafka-console-producer --topic orders --property parse.key=true --property key.separator=:",
    cls=Command,
)
@ignored_options("--max-block-ms", reason="delivery.timeout.ms limits how long a line waits")
def kafka_console_producer(
    topic: str = option("NAME"),
    reader_properties: tuple[str, ...] = option(
        "--property --reader-property NAME=VALUE", "A property of the line reader, such as parse.key=true."
    ),
    reader_config: str | None = option("FILE", "A properties file for the line reader."),
    line_reader: str = option(
        "CLASS", "LineMessageReader, or one of Confluent's readers for schemas.", shown_default=READER
    ),
    compression_codec: str | None = option(
        "", "[none; gzip if not named]", bare_value="gzip", choices=CODECS
    ),
    partitioner: str | None = option(
        "",
        "Kafka's script lacks this. With crc32, a key chooses its partition as in librdkafka. [murmur2]",
        choices=PARTITIONERS,
    ),
    sync: bool = flag("Wait for each record's acknowledgement before reading the next line."),
    settings: ProducerOptions = options(ProducerOptions),
    cluster: Cluster = connection_options(
        "--broker-list",
        "--producer.config",
        "--producer-property --command-property",
        connect=CONNECT_WITH_RETRIES,
    ),
) -> None:
    """Produce a record for each line of input."""
    reader = line_reader.rpartition(".")[2]
    if reader != READER and reader not in SCHEMA_READERS:
        raise CommandError(
            f"--line-reader {line_reader}: without Java, the only readers are {', '.join([READER, *SCHEMA_READERS])}",
            2,
        )
    defaults = LINE_READER_DEFAULTS if reader == READER else {**LINE_READER_DEFAULTS, **READER_DEFAULTS}
    properties = merge_properties("--property", reader_properties, "--reader-config", reader_config, defaults)
    parser = LineParser(properties)
    serializers = None if reader == READER else line_serializers(properties, SCHEMA_READERS[reader], topic)
    overrides = {name.replace("_", "."): text for name, text in vars(settings).items() if text is not None}
    if compression_codec is not None:
        overrides["compression.type"] = compression_codec
    if partitioner is not None:
        overrides["partitioner"] = LIBRDKAFKA_PARTITIONERS[partitioner]
    auto_create(cluster, topic)
    is_terminal = sys.stdin.isatty()
    with RecordSender(cluster, topic, overrides) as sender:
        if is_terminal:
            click.echo(">", nl=False)
        for number, line in numbered_lines(stdin_reader(sender.poll)):
            if serializers is None:
                sender.send(number, parser.parse(line, number))
            elif line.strip() or properties["null.marker"] == "":
                if sender.outages.take_outage():
                    await_registry(registry_client(properties))
                    serializers = line_serializers(properties, SCHEMA_READERS[reader], topic)
                sender.send(number, serialized(parser.parse(line, number), number, *serializers))
            if sync:
                sender.flush()
            elif number % POLL_INTERVAL_RECORDS == 0:
                sender.poll()
            if is_terminal:
                click.echo(">", nl=False)


def serialized(
    record: OutgoingRecord, number: int, serialize_key: Serialize, serialize_value: Serialize
) -> OutgoingRecord:
    """Serialize the key and the value of line `number`, unless they are null."""
    try:
        key = None if record.key is None else serialize_key(record.key)
        return record._replace(key=key, value=None if record.value is None else serialize_value(record.value))
    except ValueError as error:
        raise CommandError(f"line {number}: {error}") from None
