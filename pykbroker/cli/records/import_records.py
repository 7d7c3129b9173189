"""`pykbroker import`: write the records of a file to a topic.

The file may come from `pykbroker export` or from other tools.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Mapping

from pykbroker.base.installation.collector import rare_collections
from pykbroker.base.text.words import pluralize
from pykbroker.cli.common.client_options import CLUSTER, Cluster
from pykbroker.cli.common.command_tree import command
from pykbroker.cli.common.decoded_records import registry_client
from pykbroker.cli.common.form_options import KEY_COLUMN, KEY_SEPARATOR, REENCODE, check_form, records_as
from pykbroker.cli.common.options import argument, flag, option, options
from pykbroker.cli.common.progress import Progress
from pykbroker.cli.common.tables import print_rows
from pykbroker.cli.records.append_run import RESUME_HINT, AppendRun
from pykbroker.cli.records.partitioner_option import PARTITIONER
from pykbroker.cli.records.produce import CODECS
from pykbroker.cli.records.schema_options import SchemaOptions
from pykbroker.errors import StartError
from pykbroker.tools.client.append_journal import JournalFile
from pykbroker.tools.client.errors import CommandError, print_notice
from pykbroker.tools.client.key_placement import KeyPlacer, Placement, UnknownPartitioner
from pykbroker.tools.client.partial_import import read_tails, require_prefix, skip_imported
from pykbroker.tools.client.record_chunks import RecordChunk
from pykbroker.tools.client.record_files.atomic_files import is_stream
from pykbroker.tools.client.record_files.byte_encodings import ENCODINGS
from pykbroker.tools.client.record_files.csv_escapes import ESCAPES
from pykbroker.tools.client.record_files.import_options import ImportOptions
from pykbroker.tools.client.record_files.import_source import read_source
from pykbroker.tools.client.record_files.import_state import ImportState, MixedTopics
from pykbroker.tools.client.record_files.partitioning import (
    AssignedChunk,
    MissingPartition,
    assign_partitions,
)
from pykbroker.tools.client.record_files.record_form import RecordForm
from pykbroker.tools.client.record_writer import RecordWriter
from pykbroker.tools.client.retention import RetentionCheck, WouldExpire
from pykbroker.tools.registry.values.schema_ids import check_schema_ids

DUPLICATE_WARNING = "importing again could duplicate them"


@command(
    "pykbroker import orders.jsonl --topic orders",
    "pykbroker import orders.parquet --topic copy --dry-run",
    "pykbroker import customers.csv --topic customers --table --key-column id",
    "pykbroker import orders.jsonl --topic orders --schema-registry http://127.0.0.1:8081 --reencode",
    "pykbroker import backup/ --topic orders --resume",
    "pykbroker import letters.jsonl --topic orders --append --resume",
    "pykbroker import - --topic orders < orders.jsonl",
)
@rare_collections()
def import_records(
    source: str = argument("FILE|DIR"),
    topic: str = option("NAME", "The topic to write to, which must exist."),
    by_key: bool = flag("Partition the records by key instead of keeping the partitions in the file."),
    partitioner: str | None = PARTITIONER,
    records_as: str = records_as(),
    table: bool = flag("Short for --records-as table, which --key-column alone also implies."),
    key_separator: str | None = KEY_SEPARATOR,
    key_column: str | None = KEY_COLUMN,
    schemas: SchemaOptions = options(SchemaOptions),
    reencode: bool = REENCODE,
    key_encoding: str | None = option("", "How the file writes keys. [detected]", choices=ENCODINGS),
    value_encoding: str | None = option("", "How the file writes values. [detected]", choices=ENCODINGS),
    header_encoding: str | None = option(
        "", "How the file writes the values of headers. [detected]", choices=ENCODINGS
    ),
    csv_escape: str | None = option("", "What escapes a quote in CSV. [detected]", choices=ESCAPES),
    append: bool = flag("Append to a topic that already has records."),
    resume: bool = flag("Write only the records that an interrupted import did not write."),
    allow_expired: bool = flag("Import records even if the topic's retention will delete them."),
    compression: str = option("", "The codec for new batches.", shown_default="none", choices=CODECS),
    dry_run: bool = flag("Only read the file and count its records."),
    cluster: Cluster = CLUSTER,
) -> None:
    """Import records from a file into a topic.

    FILE is JSON Lines, CSV, Parquet or a Kafka log segment. DIR contains segments, or the parts that Spark writes. `-`
    reads JSON Lines or CSV from standard input.
    """
    is_pipe = source == "-" or is_stream(source)
    if resume and is_pipe:
        raise CommandError(
            "--resume reads the file twice, so it cannot read standard input or a pipe", exit_code=2
        )
    if table and records_as not in ("records", "table"):
        raise CommandError(f"--table contradicts --records-as {records_as}", exit_code=2)
    is_table = table or (key_column is not None and records_as == "records")
    form = RecordForm(
        "table" if is_table else records_as, key_separator, key_column, reencode=reencode, is_option=True
    )
    check_form(form)
    given = {"key": key_encoding, "value": value_encoding, "headers": header_encoding}
    encodings = {field: encoding for field, encoding in given.items() if encoding}
    if form.form != "records" and encodings:
        raise CommandError(
            f"{form.spell(form.form)} stores the text of the file, so it takes no encoding", exit_code=2
        )

    # The environment variable is set for other commands too. Alone, it must not change the imported bytes, or make a
    # restore depend on a registry.
    if not reencode and not schemas.are_on_command_line():
        schemas = SchemaOptions()
    registry = registry_client(schemas.registry)
    if reencode and registry is None:
        raise CommandError("--reencode needs the target's registry; give --schema-registry URL", exit_code=2)
    if dry_run and (schemas.key_schema or schemas.value_schema):
        raise CommandError(
            "--dry-run cannot be used with a schema file, which would be registered", exit_code=2
        )

    writer = RecordWriter(cluster, topic, CODECS.index(compression))
    state = ImportState(
        ImportOptions(
            form, encodings, csv_escape, encoders=schemas.encoders(topic), finds_ids=registry is not None
        )
    )
    placer = KeyPlacer(cluster, topic, None if partitioner is None else Placement(partitioner))
    journal = None if is_pipe else JournalFile(cluster, topic, source)
    appending = None
    if journal is not None and (append or (resume and journal.exists())):
        appending = AppendRun(cluster, topic, source, journal)

    if appending is not None and resume:
        tails = appending.resume(placer)
    elif append:
        tails = {}
    else:
        tails = read_tails(cluster, topic)
        # The topic had no keys when the import began, and a resumed import has to place them as that run did.
        placer.chosen = placer.chosen or Placement()
    if tails and not resume and not dry_run:
        if not is_pipe:
            next(read_source(source, topic, state), None)  # Report an unreadable file first.
        count = pluralize(sum(each.end for each in tails.values()), "record")
        hint = "--append writes all records of this file, and --resume finishes an interrupted import of it"
        raise CommandError(f"topic {topic} already has {count}, and {DUPLICATE_WARNING}; {hint}")

    retention = None if allow_expired else RetentionCheck.for_topic(cluster, topic)

    def read_chunks(
        is_first_pass: bool, allows_outlines: bool = False, placer: KeyPlacer = placer
    ) -> Iterator[AssignedChunk]:
        state.allows_outlines = allows_outlines and registry is None
        chunks = assign_partitions(
            read_source(source, topic, state), writer.partitions, by_key, topic, placer.choose_partition
        )
        return check_retention(chunks, retention, topic) if retention and is_first_pass else chunks

    def check_ids() -> None:
        for warning in check_schema_ids(state.found_ids, registry, "--reencode"):
            state.notify(warning)

    if dry_run:
        counts = Counter[int]()
        for number, chunk in read_chunks(is_first_pass=True):
            counts[number] += 0 if chunk.is_aborted else chunk.count
        check_ids()
        print_rows([{"partition": number, "records": counts[number]} for number in sorted(counts)], "table")
        print_notice("Nothing was written.")
        return
    if appending is not None and not resume:
        appending.refuse_repetition(lambda earlier: read_chunks(is_first_pass=False, placer=earlier))
    if not is_pipe:
        needs_records = by_key or (retention is not None and retention.limits_size)
        check_file(read_chunks(is_first_pass=True, allows_outlines=not needs_records))
        check_ids()
    if resume:
        require_prefix(read_chunks(is_first_pass=False), tails, f"topic {topic}", source)
    imported = {number: each.end for number, each in tails.items()}
    chunks = skip_imported(read_chunks(is_first_pass=is_pipe), imported)
    if appending is not None:
        with appending.writing(writer, placer, imported) as resume_hint:
            write_chunks(writer, chunks, topic, OffsetTracker(None, resume_hint))
    else:
        if journal is not None:
            journal.delete()  # That of an earlier --append would mislead --resume.
        write_chunks(writer, chunks, topic, OffsetTracker(None if append else imported))
    check_ids()  # A pipe or an outline shows its IDs only now.


def check_retention(
    chunks: Iterable[AssignedChunk], check: RetentionCheck, topic: str
) -> Iterator[AssignedChunk]:
    """Yield the chunks, but raise WouldExpire in place of one that the topic would not keep."""
    for number, chunk in chunks:
        try:
            check.add(number, chunk)
        except WouldExpire as error:
            fix = (
                f"run `pykbroker topic alter {topic} --set {error.setting}=-1` first, or give --allow-expired"
            )
            raise WouldExpire(f"{error}; {fix}", error.setting) from None
        yield number, chunk


def check_file(chunks: Iterable[AssignedChunk]) -> None:
    """Read the whole file to check that it suits the topic, before anything is written."""
    count = 0
    with Progress() as progress:
        try:
            for _, chunk in chunks:
                count += chunk.count
                progress.update(f"{count:,} records checked")
        except (MissingPartition, MixedTopics, UnknownPartitioner, WouldExpire):
            raise
        except CommandError:  # The records before a malformed one can still be written.
            pass


class OffsetTracker:
    """Compares the offsets at which the records are stored with those in the file.

    A record's *shift* is its offset minus the number of records that this run has written to its partition before it.

    Args:
        imported: The number of the file's records in each partition, or None when appending.
        append_hint: What `resume_hint` returns when appending.
    """

    def __init__(self, imported: Mapping[int, int] | None, append_hint: str = "") -> None:
        self._imported = imported
        self._append_hint = append_hint
        self._queued = Counter[int]()
        self._stored = Counter[int]()
        self._file_shifts: dict[int, int] = {}
        self._stored_shifts: dict[int, set[int]] = defaultdict(set)
        self._has_gaps = False

    def on_queued(self, partition: int, chunk: RecordChunk) -> None:
        if chunk.offset != -1:
            shift = chunk.offset - self._queued[partition]
            self._has_gaps |= self._file_shifts.setdefault(partition, shift) != shift
        self._queued[partition] += chunk.count

    def on_stored(self, partition: int, offset: int, count: int) -> None:
        self._stored_shifts[partition].add(offset - self._stored[partition])
        self._stored[partition] += count

    @property
    def has_new_offsets(self) -> bool:
        is_shifted = any(
            self._stored_shifts[number] != {shift} for number, shift in self._file_shifts.items()
        )
        return self._has_gaps or is_shifted

    def resume_hint(self) -> str:
        if self._imported is None:
            return self._append_hint
        # If another producer has written too, the offsets no longer show how far the import got.
        if any(shifts != {self._imported.get(number, 0)} for number, shifts in self._stored_shifts.items()):
            return "; --resume will not work, because the topic has other records too"
        return RESUME_HINT


def flush_before_error(chunks: Iterable[AssignedChunk], writer: RecordWriter) -> Iterator[AssignedChunk]:
    """Yield the chunks. If the file has a malformed record, write those before it first."""
    try:
        yield from chunks
    except (StartError, OSError):
        writer.flush()
        raise


def write_chunks(
    writer: RecordWriter, chunks: Iterable[AssignedChunk], topic: str, offsets: OffsetTracker
) -> None:
    """Write the chunks, and report what differs from the file."""
    aborted = 0
    had_append_time = False
    writer.on_stored = offsets.on_stored
    try:
        with Progress() as progress:
            for number, chunk in flush_before_error(chunks, writer):
                if chunk.is_aborted:
                    aborted += chunk.count
                    continue
                offsets.on_queued(number, chunk)
                writer.write_chunk(number, chunk)
                had_append_time |= chunk.is_append_time
                progress.update(f"{writer.written:,} records")
            writer.flush()
    except BaseException as error:
        may_have_more = writer.is_waiting
        if isinstance(error, CommandError):
            may_have_more = error.may_have_been_applied
        if writer.written or may_have_more:
            more = ", and possibly more" if may_have_more else ""
            sent = pluralize(writer.written, "record")
            print_notice(f"The import is incomplete: {sent} written to {topic}{more}{offsets.resume_hint()}.")
        raise
    print_notice(f"{pluralize(writer.written, 'record')} written to {topic}")
    if aborted:
        print_notice(f"{pluralize(aborted, 'record')} of aborted or open transactions skipped")
    if offsets.has_new_offsets:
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
