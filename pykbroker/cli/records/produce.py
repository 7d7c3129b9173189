"""`pykbroker produce`: write one record for each argument or input line."""

from __future__ import annotations

import os
import sys
from collections.abc import Iterator, Sequence

from pykbroker.base.installation.collector import rare_collections
from pykbroker.base.processes.standard_streams import stdin_reader
from pykbroker.base.text.words import pluralize
from pykbroker.cli.common.client_options import CLUSTER, Cluster, parse_pairs
from pykbroker.cli.common.command_tree import command
from pykbroker.cli.common.decoded_records import await_registry, registry_client
from pykbroker.cli.common.form_options import KEY_COLUMN, check_form, records_as
from pykbroker.cli.common.options import argument, option, options
from pykbroker.cli.common.progress import Progress
from pykbroker.cli.records.partitioner_option import PARTITIONER
from pykbroker.cli.records.record_lines import LineFormat, line_blocks, to_unicode
from pykbroker.cli.records.schema_options import SchemaOptions
from pykbroker.tools.client.errors import CommandError, print_notice
from pykbroker.tools.client.key_placement import BOTH_OPTIONS, KeyPlacer, Placement, UnknownPartitioner
from pykbroker.tools.client.partitioner import LIBRDKAFKA_PARTITIONERS
from pykbroker.tools.client.record_files.import_options import ImportOptions
from pykbroker.tools.client.record_files.import_state import ImportState
from pykbroker.tools.client.record_files.record_form import RecordForm
from pykbroker.tools.client.record_sender import ANY_PARTITION, OutgoingRecord, RecordSender
from pykbroker.tools.client.topic_lookup import require_topics
from pykbroker.tools.client.topic_requests import auto_create_unless_typo

CODECS = ("none", "gzip", "snappy", "lz4", "zstd")


@command(
    "pykbroker produce orders 'a book'",
    "pykbroker produce orders < orders.txt",
    "echo '42:a book' | pykbroker produce orders --key-separator :",
    "pykbroker produce orders --records-as array --key-column id < orders.json",
    "pykbroker produce orders 'a book' --key 42 --header source=shop",
    """pykbroker produce orders '{"id": 7}' --schema-registry http://127.0.0.1:8081""",
)
@rare_collections()
def produce(
    topic: str = argument(),
    values: tuple[str, ...] = argument("[VALUE]..."),
    key: str | None = option("", "The key of all records."),
    key_separator: str | None = option("TEXT", "Separates the key from the value in each line."),
    records_as: str = records_as(["lines", "array", "file", "table"]),
    key_column: str | None = KEY_COLUMN,
    headers: tuple[str, ...] = option("--header NAME=VALUE", "A header of all records; may be repeated."),
    null: str | None = option("TEXT", "Write this value as null: a tombstone in a compacted topic."),
    partition: int | None = option("N", "The partition of all records. [chosen by the key]", minimum=0),
    partitioner: str | None = PARTITIONER,
    compression: str = option("", shown_default="none", choices=CODECS),
    schemas: SchemaOptions = options(SchemaOptions),
    cluster: Cluster = CLUSTER,
) -> None:
    """Write each VALUE, or each input line, to a topic."""
    if key is not None and key_separator is not None:
        raise CommandError(
            "--key sets one key for all records, and --key-separator reads a key from each line; use only one",
            2,
        )
    form = RecordForm(records_as, key_separator or None, key_column, is_option=True)
    check_form(form)
    if key is not None and key_column is not None:
        raise CommandError("--key and --key-column both choose the key; use only one", 2)
    if records_as != "lines" and (values or null is not None):
        raise CommandError(
            f"--records-as {records_as} reads standard input, and takes neither VALUE nor --null", 2
        )
    unit = "line" if records_as == "lines" and not values else "value"
    has_keys = key is not None or bool(key_separator) or key_column is not None
    line_format = LineFormat(
        unit,
        None if key is None else os.fsencode(key),
        os.fsencode(key_separator or ""),
        None if null is None else os.fsencode(null),
        [(to_unicode(name), os.fsencode(value)) for name, value in parse_pairs("--header", headers)],
        *schemas.serializers(topic, has_keys=has_keys),
    )
    auto_create_unless_typo(cluster, topic)
    (metadata,) = require_topics(cluster, [topic])
    partitions = sorted(each.partition_index for each in metadata.partitions)
    if partition is not None and partition not in partitions:
        raise CommandError(f"topic {topic} has no partition {partition}; it has {partitions}")
    target = ANY_PARTITION if partition is None else partition

    settings = {"compression.type": compression}
    is_configured = partitioner is None and "partitioner" in cluster.client.values
    placer = None
    if has_keys and partition is None and not is_configured:
        given = None if partitioner is None else Placement(partitioner)
        placer = KeyPlacer(cluster, topic, given, advice=f"{BOTH_OPTIONS}, or give --partition")
        settings["partitioner"] = LIBRDKAFKA_PARTITIONERS[placer.placement.partitioner]

    with RecordSender(cluster, topic, settings, unit) as sender, Progress() as progress:
        if values:
            for number, value in enumerate(values, 1):
                sender.send(number, checked_record(line_format, os.fsencode(value), number, placer), target)
        elif records_as != "lines":
            for number, record in enumerate(input_records(topic, form, line_format), 1):
                sender.send(number, record, target)
                progress.update(f"{sender.written:,} records")
        else:
            if sys.stdin.isatty():
                print_notice("Each line becomes a record. Press Ctrl-D to finish.")
            for first_number, lines in line_blocks(stdin_reader(sender.poll)):
                if sender.outages.take_outage():
                    line_format = with_current_schemas(line_format, schemas, topic, has_keys)
                send_lines(sender, line_format, first_number, lines, target, placer)
                sender.poll()
                progress.update(f"{sender.written:,} records")
    print_notice(f"{pluralize(sender.written, 'record')} written to {topic}")


def with_current_schemas(
    line_format: LineFormat, schemas: SchemaOptions, topic: str, has_keys: bool
) -> LineFormat:
    """Look up or register the schemas again, because their IDs may have changed during an outage."""
    registry = registry_client(schemas.registry)
    if registry is None:
        return line_format
    await_registry(registry)
    serialize_key, serialize_value = schemas.serializers(topic, has_keys=has_keys)
    return line_format._replace(serialize_key=serialize_key, serialize_value=serialize_value)


def input_records(topic: str, form: RecordForm, line_format: LineFormat) -> Iterator[OutgoingRecord]:
    """Read standard input as `pykbroker import` does, and add the key and the headers of the options."""
    from pykbroker.tools.client.record_files.import_source import read_source  # noqa: PLC0415

    encoders = {"key": line_format.serialize_key, "value": line_format.serialize_value}
    state = ImportState(ImportOptions(form, encoders=lambda _topic, part: encoders[part]))
    key = line_format.key
    if key is not None and line_format.serialize_key is not None:
        try:
            key = line_format.serialize_key(key)
        except ValueError as error:
            raise CommandError(f"--key: {error}") from None
    for chunk in read_source("-", topic, state):
        for record in chunk.decode():
            yield OutgoingRecord(record.key if key is None else key, record.value, line_format.headers)


def send_lines(
    sender: RecordSender,
    line_format: LineFormat,
    first_number: int,
    lines: Sequence[bytes],
    partition: int,
    placer: KeyPlacer | None,
) -> None:
    if line_format.is_verbatim and not line_format.headers:
        sender.send_values(first_number, line_format.key, lines, partition)
        return
    for number, line in enumerate(lines, first_number):
        if not line_format.skips(line):
            sender.send(number, checked_record(line_format, line, number, placer), partition)


def checked_record(
    line_format: LineFormat, line: bytes, number: int, placer: KeyPlacer | None
) -> OutgoingRecord:
    """Return the record of a line. Raise CommandError for a tombstone that could miss its key."""
    record = line_format.record(line, number)
    is_tombstone = record.value is None and record.key is not None
    if is_tombstone and placer is not None:
        try:
            placer.check_tombstone()
        except UnknownPartitioner as error:
            raise CommandError(f"{line_format.unit} {number}: {error}") from None
    return record
