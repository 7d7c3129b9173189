"""`pykbroker consume`: print the records of a topic.

Characters that would control a terminal are escaped, except with `--output raw`.
"""

from __future__ import annotations

import sys
from collections.abc import Callable
from typing import TYPE_CHECKING

from pykbroker.cli.client_options import CLUSTER, Cluster
from pykbroker.cli.command_tree import command
from pykbroker.cli.decoded_records import decoded_fields, decoded_text, registry_client, schema_registry
from pykbroker.cli.options import argument, flag, option
from pykbroker.client.errors import CommandError, print_notice
from pykbroker.client.offset_target import parse_target, resolve_target
from pykbroker.client.read_ends import readable_ends
from pykbroker.client.record_receiver import ConsumedRecord, StandaloneReceiver, TopicSubscription
from pykbroker.client.topic_lookup import require_topics, with_partitions
from pykbroker.text.terminal import decode_for_display, escape_line, escape_lines
from wire.records import json_lines
from wire.records.record import Record

if TYPE_CHECKING:
    from pykbroker.registry.values.client import RegistryClient


@command(
    "pykbroker consume orders",
    "pykbroker consume orders --from end --keys --headers",
    "pykbroker consume orders --from -10 --stop-at-end",
    "pykbroker consume orders --partition 0 --from 42 --max-messages 1 --output json",
    "pykbroker consume orders --schema-registry http://127.0.0.1:8081",
)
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
    schemas = registry_client(registry)
    topics, target = require_topics(cluster, [topic]), parse_target(start, "--from")
    existing = sorted(each.partition_index for each in topics[0].partitions)
    if unknown := sorted(set(partitions).difference(existing)):
        raise CommandError(f"topic {topic} has no partition {unknown[0]}; it has {existing}")
    if partitions:
        topics = [with_partitions(topics[0], partitions)]
    ranges = resolve_target(cluster, topics, target, None, readable_ends(cluster, topics, committed))
    by_partition = {number: span for (_, number), span in ranges.items()}
    leaderless = [f"{topic}-{number}" for number in partitions or existing if number not in by_partition]
    if leaderless and partitions:
        raise CommandError(f"{leaderless[0]} has no leader")
    if leaderless and not stop_at_end:
        print_notice(f"Waiting for a leader of {', '.join(leaderless)}, to read from the beginning there.")
    end_offsets = {number: by_partition[number].end for number in partitions or by_partition}
    highest_end = max(end_offsets.values(), default=0)
    if target.time is None and target.offset is not None and target.offset > highest_end:
        outcome = "There is nothing to print." if stop_at_end else "Starting at the end instead."
        print_notice(f"--from {start} is after the end of {topic} (offset {highest_end}). {outcome}")
    if stop_at_end:
        end_offsets = {
            number: end for number, end in end_offsets.items() if by_partition[number].target < end
        }
    settings = {"isolation.level": "read_committed" if committed else "read_uncommitted"}
    settings |= {"fetch.wait.max.ms": "100"} if stop_at_end else {}
    offsets = {(topic, number): by_partition[number].target for number in end_offsets}
    source = StandaloneReceiver(
        cluster,
        TopicSubscription(topic),
        offsets,
        settings,
        adds_partitions=not partitions,
        waits_for_topic=not stop_at_end,
    )
    remaining = max_messages or -1  # negative means no limit
    has_printed_hint = not sys.stderr.isatty()
    try:
        while remaining and (end_offsets or not stop_at_end):
            records = source.poll()
            if stop_at_end:
                if source.is_missing and not records:
                    require_topics(cluster, [topic])  # raises if the topic has been deleted
                # The last record of each partition wins.
                positions = {each.partition: each.offset + 1 for each in records}
                records = [each for each in records if each.offset < end_offsets.get(each.partition, 0)]
                end_offsets = {
                    number: end
                    for number, end in end_offsets.items()
                    if positions.get(number, 0) < end and (topic, number) not in source.ended
                }
            elif source.is_reading and not records and not has_printed_hint:
                has_printed_hint = True
                print_notice(f"Waiting for more records from {topic}. Press Ctrl-C to stop.")
            records = records if remaining < 0 else records[:remaining]
            sys.stdout.buffer.writelines(
                record_line(each, output, keys, headers, schemas) for each in records
            )
            if records:
                sys.stdout.buffer.flush()
                remaining -= len(records) if remaining > 0 else 0
    finally:
        source.close()
    if leaderless and stop_at_end and remaining:
        raise CommandError(f"the output is incomplete, because there is no leader of {', '.join(leaderless)}")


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
