"""`pykbroker consume`: print the records of a topic.

Characters that would control a terminal are escaped, except with `--output raw`.
"""

from __future__ import annotations

import sys
from collections.abc import Callable
from typing import TYPE_CHECKING

from pykbroker.cli.asking import CLUSTER, Cluster
from pykbroker.cli.command_tree import command
from pykbroker.cli.options import argument, flag, option
from pykbroker.cli.readable_records import decoded_fields, decoded_text, schema_registry, source_at
from pykbroker.cli.terminal_text import in_lines, on_one_line, text_of_bytes
from pykbroker.client.failure import Failed, note

if TYPE_CHECKING:
    from pykbroker.client.record_receiver import Received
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
        usual="beginning",
    ),
    partitions: tuple[int, ...] = option("--partition N", "Read only this partition; may be repeated. [all]"),
    max_messages: int | None = option("N", "Stop after N records.", least=1),
    stop_at_end: bool = flag("Stop at the current end of each partition."),
    keys: bool = flag("Print the key and a tab before each value."),
    headers: bool = flag("Print the headers as NAME=VALUE,... and a tab before each value."),
    committed: bool = flag("Skip the records of open and aborted transactions (read_committed)."),
    output: str = option(
        "",
        "json prints each record with its metadata on one line; raw prints the bytes unchanged.",
        usual="text",
        among=["text", "json", "raw"],
    ),
    registry: str | None = schema_registry("Decode keys and values with the schemas in this registry."),
    cluster: Cluster = CLUSTER,
) -> None:
    """Print the records of a topic. Wait for new records until Ctrl-C."""
    from pykbroker.client.offset_target import spans, target_from
    from pykbroker.client.record_receiver import Alone, Wanted
    from pykbroker.client.topic_lookup import topics_named

    schemas = source_at(registry)
    ranges = spans(cluster, topics_named(cluster, [topic]), target_from(start, "--from"), None, committed)
    by_partition = {number: span for (_, number), span in ranges.items()}
    if missing := sorted(set(partitions) - by_partition.keys()):
        raise Failed(
            f"topic {topic} has no partition {missing[0]} with a leader; it has {sorted(by_partition)}"
        )
    end_offsets = {number: by_partition[number].end for number in partitions or by_partition}
    if stop_at_end:
        end_offsets = {
            number: end for number, end in end_offsets.items() if by_partition[number].target < end
        }
    settings = {"isolation.level": "read_committed" if committed else "read_uncommitted"}
    settings |= {"fetch.wait.max.ms": "100"} if stop_at_end else {}
    offsets = {(topic, number): by_partition[number].target for number in end_offsets}
    source = Alone(cluster, Wanted(topic), offsets, settings, is_all=not partitions, waits=not stop_at_end)
    remaining = max_messages or -1  # negative means no limit
    has_printed_hint = not sys.stderr.isatty()
    try:
        while end_offsets and remaining:
            records = source.more()
            if stop_at_end:
                if source.is_missing and not records:
                    topics_named(cluster, [topic])  # raises if the topic has been deleted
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
                note(f"Waiting for more records from {topic}. Press Ctrl-C to stop.")
            records = records if remaining < 0 else records[:remaining]
            sys.stdout.buffer.writelines(
                record_line(each, output, keys, headers, schemas) for each in records
            )
            if records:
                sys.stdout.buffer.flush()
                remaining -= len(records) if remaining > 0 else 0
    finally:
        source.close()


def record_line(
    received: Received, output: str, keys: bool, headers: bool, schemas: RegistryClient | None = None
) -> bytes:
    """Format one record. `schemas` decodes keys and values, except in the raw output."""
    topic, partition, offset, key, value, _ = received
    shown_headers = received.headers if headers or output == "json" else ()
    if output == "json":
        from wire.records import json_lines
        from wire.records.record import Record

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
        return escape(text_of_bytes(data)) if text is None else text

    parts = []
    if keys:
        parts.append(text_of("key", key, on_one_line))
    if headers:
        parts.append(
            ",".join(
                on_one_line(f"{name}={text_of_bytes(content or b'')}") for name, content in shown_headers
            )
        )
    parts.append(text_of("value", value, in_lines))
    return "\t".join(parts).encode("utf-8", "backslashreplace") + b"\n"
