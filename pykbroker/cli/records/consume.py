"""`pykbroker consume`: print the records of a topic.

Characters that would control a terminal are escaped, except with `--output raw`.
"""

from __future__ import annotations

import sys
from bisect import bisect_left
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import closing
from dataclasses import dataclass
from operator import attrgetter
from typing import TYPE_CHECKING

from pykbroker.base.installation.collector import rare_collections
from pykbroker.base.text.terminal import decode_for_display, escape_line, escape_lines, escape_utf8_lines
from pykbroker.cli.common.client_options import CLUSTER, Cluster
from pykbroker.cli.common.command_tree import command
from pykbroker.cli.common.decoded_records import (
    decoded_fields,
    decoded_text,
    registry_client,
    schema_registry,
)
from pykbroker.cli.common.options import argument, flag, option
from pykbroker.tools.client import TopicPartition
from pykbroker.tools.client.errors import CommandError, print_notice
from pykbroker.tools.client.offset_target import parse_target, resolve_target
from pykbroker.tools.client.read_ends import TRANSACTION_WAIT_MS, readable_ends, require_reached, stable_ends
from pykbroker.tools.client.record_receiver import (
    ConsumedRecord,
    StandaloneReceiver,
    TopicSubscription,
    partition_runs,
)
from pykbroker.tools.client.topic_lookup import partitions_by_key, require_topics, select_partitions
from wire.records import json_lines
from wire.records.record import Record

if TYPE_CHECKING:
    from pykbroker.tools.registry.values.client import RegistryClient

Offsets = Mapping[TopicPartition, int]


@command(
    "pykbroker consume orders",
    "pykbroker consume orders --from end --keys --headers",
    "pykbroker consume orders --from -10 --stop-at-end",
    "pykbroker consume orders --partition 0 --from 42 --max-messages 1 --output json",
    "pykbroker consume orders --schema-registry http://127.0.0.1:8081",
)
@rare_collections()
def consume(
    topic: str = argument(),
    start: str = option(
        "--from WHERE",
        "beginning, end, an offset, -N for the last N of each partition, or a time such as 2026-12-20T08:00.",
        shown_default="beginning",
    ),
    partitions: tuple[int, ...] = option("--partition N", "Read only this partition; may be repeated. [all]"),
    max_messages: int | None = option("N", "Stop after N records.", minimum=1),
    stop_at_end: bool = flag("Stop at the current end of each partition."),
    keys: bool = flag("Print the key and a tab before each value."),
    headers: bool = flag("Print the headers as NAME=VALUE,... and a tab before each value."),
    committed: bool = flag("Skip the records of open and aborted transactions (read_committed)."),
    output: str = option(
        "",
        "json prints each record with its metadata on one line; raw prints the bytes unchanged.",
        shown_default="text",
        choices=["text", "json", "raw"],
    ),
    registry: str | None = schema_registry("Decode keys and values with the schemas in this registry."),
    cluster: Cluster = CLUSTER,
) -> None:
    """Print the records of a topic. Wait for new records until Ctrl-C."""
    printer = RecordPrinter(output, keys, headers, registry_client(registry), max_messages)
    topics = [select_partitions(each, partitions) for each in require_topics(cluster, [topic])]
    target = parse_target(start, "--from")
    ends = readable_ends(cluster, topics, committed and not stop_at_end)
    ranges = resolve_target(cluster, topics, target, None, ends)
    leaderless = [
        f"{topic}-{number}" for _, number in sorted(partitions_by_key(topics).keys() - ranges.keys())
    ]
    if leaderless and partitions:
        raise CommandError(f"{leaderless[0]} has no leader")
    if leaderless and not stop_at_end:
        print_notice(f"Waiting for a leader of {', '.join(leaderless)}, to read from the beginning there.")
    highest_end = max((span.end for span in ranges.values()), default=0)
    if target.time is None and target.offset is not None and target.offset > highest_end:
        outcome = "There is nothing to print." if stop_at_end else "Starting at the end instead."
        print_notice(f"--from {start} is after the end of {topic} (offset {highest_end}). {outcome}")

    begins = {tp: span.target for tp, span in ranges.items()}
    settings = {"isolation.level": "read_committed" if committed else "read_uncommitted"}
    if not stop_at_end:
        follow(cluster, topic, begins, settings, printer, adds_partitions=not partitions)
        return

    end_offsets = {tp: span.end for tp, span in ranges.items() if span.target < span.end}
    print_range = print_committed if committed else print_until
    print_range(cluster, topic, begins, end_offsets, settings, printer)
    if leaderless and not printer.is_done:
        raise CommandError(f"the output is incomplete, because there is no leader of {', '.join(leaderless)}")
    if not printer.is_done:
        ends.require_certain()


@dataclass
class RecordPrinter:
    """Prints records to standard output. `remaining` is the number that may still be printed, or None for all."""

    output: str
    keys: bool
    headers: bool
    schemas: RegistryClient | None
    remaining: int | None

    @property
    def is_done(self) -> bool:
        return self.remaining == 0

    def write(self, records: Sequence[ConsumedRecord]) -> None:
        if self.remaining is not None:
            records = records[: self.remaining]
            self.remaining -= len(records)
        if records:
            sys.stdout.buffer.writelines(self._format(records))
            sys.stdout.buffer.flush()

    def _format(self, records: Sequence[ConsumedRecord]) -> Iterable[bytes]:
        if self.output == "text" and not (self.keys or self.headers or self.schemas):
            # This gives the same lines as `record_line`, several times as fast.
            values = [b"null" if each.value is None else each.value for each in records]
            return escape_utf8_lines(b"\n".join(values)), b"\n"
        return (record_line(each, self.output, self.keys, self.headers, self.schemas) for each in records)


def follow(
    cluster: Cluster,
    topic: str,
    begins: Offsets,
    settings: Mapping[str, str],
    printer: RecordPrinter,
    adds_partitions: bool,
) -> None:
    """Print records as they arrive. If retention overtakes the consumer, continue with the oldest that remain."""
    reset = {"auto.offset.reset": cluster.client.values.get("auto.offset.reset", "earliest")}
    source = StandaloneReceiver(
        cluster, TopicSubscription(topic), begins, {**settings, **reset}, adds_partitions=adds_partitions
    )
    has_printed_hint = not sys.stderr.isatty()
    with closing(source):
        while not printer.is_done:
            records = source.poll()
            if source.is_reading and not records and not has_printed_hint:
                has_printed_hint = True
                print_notice(f"Waiting for more records from {topic}. Press Ctrl-C to stop.")
            printer.write(records)


def print_committed(
    cluster: Cluster,
    topic: str,
    begins: Offsets,
    ends: Offsets,
    settings: Mapping[str, str],
    printer: RecordPrinter,
) -> None:
    """Print the records that are stable now, and only then wait for the transactions that hide the others."""
    for timeout_ms in (0, TRANSACTION_WAIT_MS):
        stable = stable_ends(cluster, ends, timeout_ms)
        print_until(cluster, topic, begins, stable, settings, printer)
        if printer.is_done or stable == ends:
            return
        begins = {tp: max(begins[tp], offset) for tp, offset in stable.items()}
    require_reached(cluster, stable, ends)


def print_until(
    cluster: Cluster,
    topic: str,
    begins: Offsets,
    ends: Offsets,
    settings: Mapping[str, str],
    printer: RecordPrinter,
) -> None:
    """Print the records before the ends. Raise CommandError if some are deleted before they are read."""
    unfinished = {tp for tp, end in ends.items() if begins[tp] < end}
    source = StandaloneReceiver(
        cluster,
        TopicSubscription(topic),
        {tp: begins[tp] for tp in sorted(unfinished)},
        {**settings, "fetch.wait.max.ms": "100", "auto.offset.reset": "error"},
        adds_partitions=False,
        waits_for_topic=False,
    )
    with closing(source):
        while unfinished and not printer.is_done:
            records = source.poll()
            if source.is_missing and not records:
                require_topics(cluster, [topic])  # raises if the topic has been deleted
            for tp, run in partition_runs(records):
                printer.write(run[: bisect_left(run, ends[tp], key=attrgetter("offset"))])
            unfinished = {tp for tp in unfinished if source.positions[tp] < ends[tp]} - source.ended


def record_line(
    received: ConsumedRecord, output: str, keys: bool, headers: bool, schemas: RegistryClient | None = None
) -> bytes:
    """Format one record. `schemas` decodes keys and values, except in the raw output."""
    topic, partition, offset, key, value, _ = received
    shown_headers = received.headers if headers or output == "json" else ()
    if output == "json":
        record = Record(offset, received.timestamp, key, value, shown_headers)
        decoded = decoded_fields(schemas, key, value, received.headers) if schemas else ""
        return json_lines.to_json_line(topic, partition, record, received.is_append_time, decoded).encode()
    if output == "raw":
        prefixes = [key or b""] if keys else []
        if headers:
            prefixes.append(
                b",".join(name.encode() + b"=" + (content or b"") for name, content in shown_headers)
            )
        return b"\t".join([*prefixes, value or b""]) + b"\n"

    def text_of(part: str, data: bytes | None, escape: Callable[[str], str]) -> str:
        if data is None:
            return "null"
        text = decoded_text(schemas, part, data, received.headers) if schemas else None
        return escape(decode_for_display(data)) if text is None else text

    parts = []
    if keys:
        parts.append(text_of("key", key, escape_line))
    if headers:
        parts.append(
            ",".join(
                escape_line(f"{name}={decode_for_display(content or b'')}") for name, content in shown_headers
            )
        )
    parts.append(text_of("value", value, escape_lines))
    return "\t".join(parts).encode("utf-8", "backslashreplace") + b"\n"
