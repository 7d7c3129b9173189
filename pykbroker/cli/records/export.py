"""`pykbroker export`: write the records of topics to files that `pykbroker import` can read."""

from __future__ import annotations

import os
import sys
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from typing import IO, TYPE_CHECKING, TypeAlias

from pykbroker.base.installation.collector import rare_collections
from pykbroker.base.text.words import pluralize
from pykbroker.cli.common.client_options import CLUSTER, YES, Cluster, confirm
from pykbroker.cli.common.command_tree import command
from pykbroker.cli.common.decoded_records import decoded_fields, registry_client, schema_registry
from pykbroker.cli.common.options import flag, option
from pykbroker.cli.common.progress import Progress
from pykbroker.cli.common.tables import print_rows
from pykbroker.cli.records.selection_options import TOPICS, UNTIL, WHERE
from pykbroker.tools.client.errors import CommandError, print_notice
from pykbroker.tools.client.read_ends import readable_ends, require_stable
from pykbroker.tools.client.read_ranges import Ranges, resolve_ranges
from pykbroker.tools.client.record_files.atomic_files import atomic_paths, is_stream
from pykbroker.tools.client.record_files.parquet_file import ParquetFile
from pykbroker.tools.client.record_files.segment_files import SegmentFiles
from pykbroker.tools.client.record_reader import RecordReader
from pykbroker.tools.client.topic_lookup import await_leaders, select_partitions
from pykbroker.tools.client.topic_patterns import find_topics, is_one_topic
from pykbroker.tools.decoding.selection import Selection
from wire.records.json_lines import to_json_line

if TYPE_CHECKING:
    from pykbroker.tools.registry.values.client import RegistryClient

    ExportFile: TypeAlias = "JsonLinesFile | ParquetFile | SegmentFiles"

EXTENSIONS = {".jsonl": "jsonl", ".ndjson": "jsonl", ".json": "jsonl", ".parquet": "parquet"}
FORMATS = ("jsonl", "parquet", "segments")


class JsonLinesFile:
    """A JSON Lines export. With `schemas`, each line also has the decoded key and value."""

    def __init__(self, file: IO[bytes], topic: str, schemas: RegistryClient | None) -> None:
        self._file = file
        self._topic = topic
        self._schemas = schemas

    def write_next(self, reader: RecordReader) -> int:
        records = reader.poll()
        if (schemas := self._schemas) is None:
            lines = [to_json_line(self._topic, *each) for each in records]
        else:
            lines = [
                to_json_line(
                    self._topic,
                    *each,
                    decoded_fields(schemas, self._topic, record.key, record.value, record.headers),
                )
                for each in records
                for record in [each.record]
            ]
        self._file.write("".join(lines).encode())
        return len(records)

    def close(self) -> None:
        self._file.flush()


@command(
    "pykbroker export orders --to orders.jsonl",
    "pykbroker export orders --to orders.parquet --from 2026-12-01 --until 2026-12-08",
    "pykbroker export orders clients --to backup/ --format segments",
    "pykbroker export orders --to - --from -1000",
)
@rare_collections()
def export(
    arguments: tuple[str, ...] = TOPICS,
    target: str = option(
        "--to FILE|DIR",
        "The output file, or - to print JSON Lines. Several topics, or segments, need a directory.",
    ),
    format: str | None = option(
        "", "The file format. [from the file's extension, or jsonl]", choices=FORMATS
    ),
    start: str = option(
        "--from WHERE",
        "An offset, -N for the last N of each partition, or a time such as 2026-12-20T08:00.",
        shown_default="beginning",
    ),
    until: str | None = UNTIL,
    conditions: tuple[str, ...] = WHERE,
    partitions: tuple[int, ...] = option(
        "--partition N", "Export only this partition; may be repeated. [all]"
    ),
    uncommitted: bool = flag("Include the records of open and aborted transactions."),
    transaction_wait: int | None = option(
        "SECONDS", "How long to wait for open transactions. [until their own timeout]", minimum=0
    ),
    registry: str | None = schema_registry(
        "Add the decoded keys and values to JSON Lines, using the schemas in this registry."
    ),
    dry_run: bool = flag("Only show the offset ranges that would be exported."),
    yes: bool = YES,
    cluster: Cluster = CLUSTER,
) -> None:
    """Export the records of topics to files.

    JSON Lines and Parquet use one file per topic. Segments are Kafka's log files, in one directory per partition. A
    file appears only when it is complete. A TOPIC may be a pattern such as 'orders*'.
    """
    file_format, is_directory = plan_files(target, format, is_one_topic(arguments))
    if conditions and file_format == "segments":
        raise CommandError(
            "--where: segments keep their batches unchanged; give another --format", exit_code=2
        )
    schemas = registry_client(registry) if file_format == "jsonl" or conditions else None
    selection = Selection(conditions, schemas)
    metadata = [select_partitions(topic, partitions) for topic in find_topics(cluster, arguments)]
    paths = file_paths(target, file_format, is_directory, [topic.name or "" for topic in metadata])
    metadata = await_leaders(cluster, metadata)
    ends = readable_ends(cluster, metadata)
    ranges = resolve_ranges(cluster, metadata, start, until, ends)
    if dry_run:
        rows = [
            {"topic": topic, "partition": number, "first_offset": begin, "end_offset": end}
            for topic, topic_ranges in ranges.items()
            for number, (begin, end) in topic_ranges.items()
        ]
        print_rows(rows, "table")
        print_notice("Nothing was written.")
        ends.require_certain("the end offsets may be too low")
        return
    for topic, topic_ranges in ranges.items():
        path = paths.get(topic)
        if file_format == "segments":
            existing = [
                each
                for each in partition_directories(target, topic, topic_ranges).values()
                if os.path.exists(each)
            ]
            if existing:
                raise CommandError(
                    f"{existing[0]} already exists; give another directory, or remove it first"
                )
        elif path is not None and os.path.exists(path) and not is_stream(path):
            confirm(f"{path} already exists and will be replaced. Continue?", yes)
    if not uncommitted:
        require_stable(
            cluster,
            {
                (topic, number): end
                for topic, topic_ranges in ranges.items()
                for number, (begin, end) in topic_ranges.items()
                if begin < end
            },
            None if transaction_wait is None else transaction_wait * 1000,
        )
    # Segments have the batches and markers of all transactions, and `import` skips the aborted ones.
    committed_only = not uncommitted and file_format != "segments"
    for topic, topic_ranges in ranges.items():
        try:
            with export_file(
                file_format, target, paths.get(topic), topic, topic_ranges, not uncommitted, schemas
            ) as file:
                count = copy_records(cluster, topic, topic_ranges, file, committed_only, selection)
        except (KeyboardInterrupt, SystemExit):
            print_notice(f"Interrupted: {topic} was not exported.")
            raise
        destination = f" to {paths.get(topic, target)}" if target != "-" else ""
        print_notice(f"{pluralize(count, 'record')} exported from {topic}{destination}")
    if conditions:
        print_notice(selection.summary())
    ends.require_certain("the export may be incomplete")


def plan_files(target: str, given: str | None, is_one: bool) -> tuple[str, bool]:
    """Return the format, and whether the target is a directory. `given` is --format, and `is_one` means one topic."""
    extension = os.path.splitext(target)[1]
    is_directory = target.endswith("/") or os.path.isdir(target) or not is_one
    if target == "-" and (given not in (None, "jsonl") or not is_one):
        raise CommandError("--to -: standard output takes only JSON Lines of one topic", exit_code=2)
    if not is_one and extension in EXTENSIONS and not os.path.isdir(target):
        raise CommandError(f"--to {target}: several topics need a directory, such as backup/", exit_code=2)
    if given is None and extension and target != "-" and not is_directory and extension not in EXTENSIONS:
        raise CommandError(
            f"--to {target}: unknown extension; give --format jsonl, parquet or segments", exit_code=2
        )
    file_format = given or ("jsonl" if is_directory else EXTENSIONS.get(extension, "jsonl"))
    return file_format, is_directory


def file_paths(target: str, file_format: str, is_directory: bool, topics: Sequence[str]) -> dict[str, str]:
    """Return each topic's file. Segments and standard output have none."""
    if file_format == "segments" or target == "-":
        return {}
    files = [os.path.join(target, f"{topic}.{file_format}") for topic in topics] if is_directory else [target]
    return dict(zip(topics, files, strict=True))


def partition_directories(target: str, topic: str, partitions: Ranges) -> dict[int, str]:
    return {number: os.path.join(target, f"{topic}-{number}") for number in partitions}


@contextmanager
def export_file(
    file_format: str,
    target: str,
    path: str | None,
    topic: str,
    partitions: Ranges,
    committed_only: bool,
    schemas: RegistryClient | None,
) -> Iterator[ExportFile]:
    """Open the export of one topic. `path` is None for segments and for standard output."""
    file: ExportFile
    if target == "-":
        file = JsonLinesFile(sys.stdout.buffer, topic, schemas)
        yield file
        file.close()
        return
    try:
        os.makedirs(target if path is None else os.path.dirname(path) or ".", exist_ok=True)
    except OSError as error:
        raise CommandError(f"{target}: {error.strerror}") from error
    partition_dirs = partition_directories(target, topic, partitions)
    with (
        atomic_paths(*(partition_dirs.values() if path is None else [path])) as temporary,
        ExitStack() as opened,
    ):
        if path is None:
            ends = {number: each.end for number, each in partitions.items()}
            file = SegmentFiles(dict(zip(partition_dirs, temporary, strict=True)), ends, committed_only)
        elif file_format == "parquet":
            file = ParquetFile(temporary[0], topic)
        else:
            file = JsonLinesFile(opened.enter_context(open(temporary[0], "wb")), topic, schemas)
        yield file
        file.close()


def copy_records(
    cluster: Cluster, topic: str, ranges: Ranges, file: ExportFile, committed_only: bool, selection: Selection
) -> int:
    """Copy the records in these ranges to the file, and return their number."""
    begins = {number: each.begin for number, each in ranges.items()}
    ends = {number: each.end for number, each in ranges.items()}
    reader = RecordReader(cluster, topic, begins, ends, committed_only, select=selection.select)
    total = sum(ends.values()) - sum(begins.values())
    count = 0
    with Progress() as progress:
        while reader.unfinished_partitions():
            count += file.write_next(reader)
            done = sum(reader.positions.values()) - sum(begins.values())
            progress.update(f"{topic}: {count:,} records, {done * 100 // max(total, 1)} %")
    return count
