"""`pykbroker consume`: print the records of topics.

With --stop-at-end, it decodes the batches itself, which is faster than librdkafka's object for each record.
Otherwise librdkafka follows the topic, because it waits through any outage.
"""

from __future__ import annotations

import sys
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import closing, contextmanager

from pykbroker.base.installation.collector import rare_collections
from pykbroker.base.partition_ids import TopicPartition
from pykbroker.cli.common.client_options import CLUSTER, Cluster
from pykbroker.cli.common.command_tree import command
from pykbroker.cli.common.decoded_records import (
    registry_client,
    schema_registry,
)
from pykbroker.cli.common.options import flag, option
from pykbroker.cli.records.record_printer import RecordPrinter
from pykbroker.cli.records.selection_options import TOPICS, UNTIL, WHERE
from pykbroker.tools.client.errors import CommandError, print_notice
from pykbroker.tools.client.offset_target import parse_target, resolve_target
from pykbroker.tools.client.read_ends import TRANSACTION_WAIT_MS, readable_ends, require_reached, stable_ends
from pykbroker.tools.client.record_reader import RecordReader
from pykbroker.tools.client.record_receiver import (
    ConsumedRecord,
    StandaloneReceiver,
    TopicSubscription,
    partition_runs,
)
from pykbroker.tools.client.topic_lookup import (
    await_leaders,
    format_partition,
    group_by_topic,
    partitions_by_key,
    require_leaders,
    select_partitions,
)
from pykbroker.tools.client.topic_patterns import find_topics, is_one_topic, matches
from pykbroker.tools.decoding.selection import Selection
from wire.records.record import Record

Offsets = Mapping[TopicPartition, int]


@command(
    "pykbroker consume orders",
    "pykbroker consume orders --from end --keys --headers",
    "pykbroker consume orders --from -10 --stop-at-end",
    "pykbroker consume 'orders*' --where customer.id=c3 --from '2h ago' --stop-at-end",
    "pykbroker consume orders --partition 0 --from 42 --max-messages 1 --output json",
    "pykbroker consume orders --schema-registry http://127.0.0.1:8081",
)
@rare_collections()
def consume(
    arguments: tuple[str, ...] = TOPICS,
    conditions: tuple[str, ...] = WHERE,
    start: str = option(
        "--from WHERE",
        "beginning, end, an offset, -N for the last N of each partition, or a time such as 2026-12-20T08:00.",
        shown_default="beginning",
    ),
    until: str | None = UNTIL,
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
    """Print the records of topics. Wait for new records until Ctrl-C.

    A TOPIC may be a pattern such as 'orders*'. With a pattern or several topics, each line begins with its topic.
    """
    schemas = registry_client(registry)
    selection = Selection(conditions, schemas)
    printer = RecordPrinter(output, keys, headers, schemas, max_messages, not is_one_topic(arguments))
    stop_at_end = stop_at_end or until is not None
    topics = [select_partitions(each, partitions) for each in find_topics(cluster, arguments)]
    target = parse_target(start, "--from")
    until_target = None if until is None else parse_target(until, "--until")
    if stop_at_end:
        topics = await_leaders(cluster, topics)
    ends = readable_ends(cluster, topics, committed and not stop_at_end)
    ranges = resolve_target(cluster, topics, target, None, ends)
    leaderless = [format_partition(tp) for tp in sorted(partitions_by_key(topics).keys() - ranges.keys())]
    if leaderless and partitions:
        raise CommandError(f"{leaderless[0]} has no leader")
    if leaderless and not stop_at_end:
        print_notice(f"Waiting for a leader of {', '.join(leaderless)}, to read from the beginning there.")
    highest_end = max((span.end for span in ranges.values()), default=0)
    if target.time is None and target.offset is not None and target.offset > highest_end:
        outcome = "There is nothing to print." if stop_at_end else "Starting at the end instead."
        print_notice(
            f"--from {start} is after the end of {', '.join(arguments)} (offset {highest_end}). {outcome}"
        )

    begins = {tp: span.target for tp, span in ranges.items()}
    if not stop_at_end:
        settings = {"isolation.level": "read_committed" if committed else "read_uncommitted"}
        with reporting_matches(selection):
            follow(cluster, arguments, begins, settings, printer, selection, adds_partitions=not partitions)
        return

    end_offsets = {tp: span.end for tp, span in ranges.items()}
    if until_target is not None:
        until_ranges = resolve_target(cluster, topics, until_target, None, ends)
        require_leaders(topics, until_ranges)
        end_offsets = {tp: until_ranges[tp].target for tp in ranges}
    end_offsets = {tp: end for tp, end in end_offsets.items() if begins[tp] < end}
    print_range = print_committed if committed else print_until
    with reporting_matches(selection):
        print_range(cluster, begins, end_offsets, printer, selection)
    if leaderless and not printer.is_done:
        raise CommandError(f"the output is incomplete, because there is no leader of {', '.join(leaderless)}")
    if not printer.is_done:
        ends.require_certain()


@contextmanager
def reporting_matches(selection: Selection) -> Iterator[None]:
    """Say at the end, and also after Ctrl-C, how many records have matched."""
    try:
        yield
    finally:
        if selection.conditions:
            print_notice(selection.summary())


class ArgumentSubscription(TopicSubscription):
    """The topics that the arguments select, including those that are created later."""

    def __init__(self, arguments: Sequence[str]) -> None:
        super().__init__(arguments[0] if is_one_topic(arguments) else None)
        self._arguments = arguments

    def select(self, names: Iterable[str]) -> list[str]:
        return [name for name in names if any(matches(name, each) for each in self._arguments)]


def follow(
    cluster: Cluster,
    arguments: Sequence[str],
    begins: Offsets,
    settings: Mapping[str, str],
    printer: RecordPrinter,
    selection: Selection,
    adds_partitions: bool,
) -> None:
    """Print records as they arrive. If retention overtakes the consumer, continue with the oldest that remain."""
    reset = {"auto.offset.reset": cluster.client.values.get("auto.offset.reset", "earliest")}
    source = StandaloneReceiver(
        cluster,
        ArgumentSubscription(arguments),
        begins,
        {**settings, **reset},
        adds_partitions=adds_partitions,
    )
    has_printed_hint = not sys.stderr.isatty()
    with closing(source):
        while not printer.is_done:
            records = source.poll()
            if printer.schemas is not None and source.outages.take_outage():
                printer.schemas.expire_schemas()  # A development broker returns with an empty registry.
            if source.is_reading and not records and not has_printed_hint:
                has_printed_hint = True
                print_notice(f"Waiting for more records from {', '.join(arguments)}. Press Ctrl-C to stop.")
            printer.write_consumed(select_consumed(selection, records) if selection.conditions else records)


def select_consumed(selection: Selection, records: list[ConsumedRecord]) -> list[ConsumedRecord]:
    selected = []
    for (topic, partition), run in partition_runs(records):
        decoded = [Record(each.offset, each.timestamp, each.key, each.value, each.headers) for each in run]
        offsets = {each.offset for each in selection.select(topic, partition, decoded)}
        selected += [each for each in run if each.offset in offsets]
    return selected


def print_committed(
    cluster: Cluster, begins: Offsets, ends: Offsets, printer: RecordPrinter, selection: Selection
) -> None:
    """Print the records that are stable now, and only then wait for the transactions that hide the others."""
    for timeout_ms in (0, TRANSACTION_WAIT_MS):
        stable = stable_ends(cluster, ends, timeout_ms)
        print_until(cluster, begins, stable, printer, selection, committed_only=True)
        if printer.is_done or stable == ends:
            return
        begins = {tp: max(begins[tp], offset) for tp, offset in stable.items()}
    require_reached(cluster, stable, ends)


def print_until(
    cluster: Cluster,
    begins: Offsets,
    ends: Offsets,
    printer: RecordPrinter,
    selection: Selection,
    committed_only: bool = False,
) -> None:
    """Print the records before the ends. Raise CommandError if some are deleted before they are read."""
    for topic, numbers in group_by_topic(ends).items():
        reader = RecordReader(
            cluster,
            topic,
            positions={number: begins[topic, number] for number in numbers},
            ends={number: ends[topic, number] for number in numbers},
            committed_only=committed_only,
            select=selection.select,
        )
        while reader.unfinished_partitions():
            for run in reader.poll_runs():
                printer.write_run(topic, run)
                if printer.is_done:
                    return
