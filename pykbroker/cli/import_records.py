"""`pykbroker import`: write the records of a file to a topic. The file may come from `pykbroker export` or from other
tools.

An interrupted import can be resumed, because the end offsets show how far it got: in a topic that was empty, the file's
records for a partition have the offsets 0, 1, 2 and so on. `--resume` first checks this against the last records of
each partition. It compares many, because a single record could match by chance.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, NamedTuple

from pykbroker.cli.client_options import CLUSTER, Cluster
from pykbroker.cli.command_tree import command
from pykbroker.cli.options import argument, flag, option
from pykbroker.cli.produce import CODECS
from pykbroker.cli.progress import Progress
from pykbroker.cli.tables import print_rows
from pykbroker.client.config_requests import TOPIC, describe_configs
from pykbroker.client.errors import CommandError, print_notice
from pykbroker.client.offset_target import Target, resolve_target
from pykbroker.client.record_files.byte_encodings import ENCODINGS
from pykbroker.client.record_files.csv_escapes import ESCAPES
from pykbroker.client.record_files.import_options import ImportOptions
from pykbroker.client.record_files.import_source import read_source
from pykbroker.client.record_files.partitioning import AssignedChunk, MissingPartition, assign_partitions
from pykbroker.client.record_reader import RecordReader
from pykbroker.client.record_writer import RecordWriter
from pykbroker.client.topic_lookup import require_topics
from pykbroker.machine.clock import SystemClock
from pykbroker.text.words import pluralize

if TYPE_CHECKING:
    from wire.records.record import Record

COMPARED_RECORDS = 100  # per partition
DUPLICATE_WARNING = "importing again could duplicate them"


class PartitionTail(NamedTuple):
    """The end offset and the last records of a non-empty partition. A transaction marker may follow the records."""

    end: int
    last: Sequence[Record]


@command(
    "pykbroker import orders.jsonl --topic orders",
    "pykbroker import orders.parquet --topic copy --dry-run",
    "pykbroker import customers.csv --topic customers --table --key-column id",
    "pykbroker import backup/ --topic orders --resume",
    "pykbroker import - --topic orders < orders.jsonl",
)
def import_records(
    source: str = argument("FILE|DIR"),
    topic: str = option("NAME", "The topic to write to, which must exist."),
    by_key: bool = flag("Partition the records by key instead of keeping the partitions in the file."),
    table: bool = flag("Write each row of a CSV file as a JSON object, whatever its columns are."),
    key_column: str | None = option("NAME", "The column that has each record's key. It implies --table."),
    key_encoding: str | None = option("", "How the file writes keys. [detected]", choices=ENCODINGS),
    value_encoding: str | None = option("", "How the file writes values. [detected]", choices=ENCODINGS),
    csv_escape: str | None = option("", "What escapes a quote in CSV. [detected]", choices=ESCAPES),
    append: bool = flag("Append to a topic that already has records."),
    resume: bool = flag("Write only the records that an interrupted import did not write."),
    compression: str = option("", "The codec for new batches.", shown_default="none", choices=CODECS),
    dry_run: bool = flag("Only read the file and count its records."),
    cluster: Cluster = CLUSTER,
) -> None:
    """Import records from a file into a topic.

    FILE is JSON Lines, CSV, Parquet or a Kafka log segment. DIR contains segments, or the parts that Spark writes. `-`
    reads JSON Lines or CSV from standard input.
    """
    if append and resume:
        raise CommandError(
            "--append writes the whole file, and --resume only the missing records; use only one", exit_code=2
        )
    if resume and source == "-":
        raise CommandError("--resume reads the file twice, so it cannot read standard input", exit_code=2)
    is_table = table or key_column is not None
    encodings = {field: each for field, each in (("key", key_encoding), ("value", value_encoding)) if each}
    if is_table and encodings:
        raise CommandError("--table stores the cells as text, so it takes no encoding", exit_code=2)
    options = ImportOptions(is_table, key_column, encodings, csv_escape)
    writer = RecordWriter(cluster, topic, CODECS.index(compression))
    tails = {} if append else read_tails(cluster, topic)
    if tails and not resume and not dry_run:
        if source != "-":
            next(read_source(source, topic, options), None)  # Report an unreadable file first.
        count = pluralize(sum(each.end for each in tails.values()), "record")
        hint = "--resume writes only the missing records of this file, and --append writes all of them"
        raise CommandError(f"topic {topic} already has {count}, and {DUPLICATE_WARNING}; {hint}")

    def read_chunks() -> Iterator[AssignedChunk]:
        return assign_partitions(read_source(source, topic, options), writer.partitions, by_key, topic)

    if dry_run:
        counts = Counter[int]()
        for number, chunk in read_chunks():
            counts[number] += 0 if chunk.is_aborted else chunk.count
        print_rows([{"partition": number, "records": counts[number]} for number in sorted(counts)], "table")
        print_notice("Nothing was written.")
        return
    if source != "-" and not by_key:
        require_partitions(read_chunks())
    if resume:
        require_prefix(read_chunks(), tails, f"topic {topic}", source)
    imported = {number: each.end for number, each in tails.items()}
    oldest_ms = write_chunks(
        writer, skip_imported(read_chunks(), imported), topic, None if append else imported
    )
    if oldest_ms is not None:
        warn_about_retention(cluster, topic, oldest_ms)


def read_tails(cluster: Cluster, topic: str) -> dict[int, PartitionTail]:
    """Read the tail of each partition that has records."""
    ranges = resolve_target(cluster, require_topics(cluster, [topic]), Target(shift=-COMPARED_RECORDS), None)
    non_empty = {number: span for (_, number), span in ranges.items() if span.end > span.first}
    ends = {number: span.end for number, span in non_empty.items()}
    reader = RecordReader(cluster, topic, {number: span.target for number, span in non_empty.items()}, ends)
    last: dict[int, list[Record]] = defaultdict(list)
    while reader.unfinished_partitions():
        for each in reader.poll():
            last[each.partition].append(each.record)
    return {number: PartitionTail(end, last[number]) for number, end in ends.items()}


def require_partitions(chunks: Iterable[AssignedChunk]) -> None:
    """Read the whole file to check that the topic has its partitions, before anything is written."""
    count = 0
    with Progress() as progress:
        try:
            for _, chunk in chunks:
                count += chunk.count
                progress.update(f"{count:,} records checked")
        except MissingPartition:
            raise
        except CommandError:  # The records before a malformed one can still be written.
            pass


def require_prefix(
    chunks: Iterable[AssignedChunk], tails: Mapping[int, PartitionTail], topic: str, source: str
) -> None:
    """Raise CommandError unless the last records of each partition match the file's records at the same positions."""
    remaining = dict(tails)
    passed = Counter[int]()
    for number, chunk in chunks:
        if not remaining:
            return
        if chunk.is_aborted or number not in remaining:
            continue
        before = passed[number]
        passed[number] += chunk.count
        end, last = remaining[number]
        if passed[number] < end - COMPARED_RECORDS:
            continue  # No need to decode it.
        records = chunk.decode()
        overlap = [each for each in last if before <= each.offset < passed[number]]
        differs = any(records[each.offset - before][2:] != each[2:] for each in overlap)
        if passed[number] >= end:
            del remaining[number]
            differs |= not last or last[-1].offset != end - 1  # The last offset is a transaction marker.
        if differs:
            mismatch = f"the last records of partition {number} differ"
            raise CommandError(
                f"{topic} is not a partial import of {source}: {mismatch}; --append writes the whole file"
            )
    if remaining:
        number = min(remaining)
        excess = f"partition {number} has {remaining[number].end} records, and the file has {passed[number]}"
        raise CommandError(
            f"{topic} is not a partial import of {source}: {excess}; --append writes the whole file"
        )


def skip_imported(chunks: Iterable[AssignedChunk], imported: Mapping[int, int]) -> Iterator[AssignedChunk]:
    """Skip the first records of each partition. `imported` says how many the topic already has."""
    remaining = Counter(imported)
    for number, chunk in chunks:
        skipped = 0 if chunk.is_aborted else min(remaining[number], chunk.count)
        remaining[number] -= skipped
        if not skipped:
            yield (number, chunk)
        elif skipped < chunk.count:
            records: Sequence[Record] = chunk.decode()[skipped:]
            yield (
                number,
                chunk._replace(offset=records[0].offset, count=len(records), records=records, batch=None),
            )


def write_chunks(
    writer: RecordWriter, chunks: Iterable[AssignedChunk], topic: str, imported: Mapping[int, int] | None
) -> int | None:
    """Write the chunks, and report what differs from the file. Return the oldest timestamp, unless the broker replaced
    it.

    `imported` is the number of the file's records in each partition, or None when appending.
    """
    aborted, has_new_offsets, had_append_time = 0, False, False
    oldest_ms: int | None = None
    can_resume, ends = imported is not None, Counter(imported)
    try:
        with Progress() as progress:
            for number, chunk in chunks:
                if chunk.is_aborted:
                    aborted += chunk.count
                    continue
                offset = writer.write_chunk(number, chunk)
                # If another producer has written too, the offsets no longer show how far the import got.
                can_resume &= offset == ends[number]
                ends[number] = offset + chunk.count
                oldest_ms = (
                    chunk.first_timestamp if oldest_ms is None else min(oldest_ms, chunk.first_timestamp)
                )
                has_new_offsets |= chunk.offset not in (-1, offset)
                had_append_time |= chunk.is_append_time
                progress.update(f"{writer.written:,} records")
    except BaseException:
        if writer.written:
            rest = "; run the same command with --resume to write the rest"
            if not can_resume:
                rest = (
                    ""
                    if imported is None
                    else "; --resume will not work, because the topic has other records too"
                )
            sent = pluralize(writer.written, "record")
            print_notice(f"The import is incomplete: {sent} written to {topic}{rest}.")
        raise
    print_notice(f"{pluralize(writer.written, 'record')} written to {topic}")
    if aborted:
        print_notice(f"{pluralize(aborted, 'record')} of aborted or open transactions skipped")
    if has_new_offsets:
        print_notice(
            "The records have new offsets, so committed offsets from the original topic do not apply."
        )
    if writer.has_replaced_timestamps:
        print_notice(
            f"The broker replaced the timestamps, because {topic} has message.timestamp.type=LogAppendTime."
        )
    elif had_append_time:
        print_notice(
            "The timestamps are unchanged, but their type is now CreateTime instead of LogAppendTime."
        )
    return None if writer.has_replaced_timestamps else oldest_ms


def warn_about_retention(cluster: Cluster, topic: str, oldest_ms: int) -> None:
    """Warn if retention will delete imported records because of their old timestamps."""
    try:
        settings = {each.name: each.value or "" for each in describe_configs(cluster, TOPIC, topic)}
    except CommandError:  # A producer may lack the DescribeConfigs permission.
        return
    retention_ms = int(settings.get("retention.ms", -1))
    if (
        "delete" in settings.get("cleanup.policy", "")
        and 0 <= retention_ms < SystemClock().now_ms() - oldest_ms
    ):
        keeps = f"`pykbroker topic alter {topic} --set retention.ms=-1` keeps them"
        print_notice(
            f"Some records are older than the retention.ms of {topic} and will soon be deleted; {keeps}."
        )
