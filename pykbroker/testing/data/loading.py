"""Loads files of records into a test broker, for `Broker.load` and the option --records.

Every file is read completely before anything is written, so a bad file changes nothing. The records keep the timestamps that
the file gives them. Files in version control get old, so their topic gets unlimited retention.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterator, Sequence
from functools import partial
from typing import TYPE_CHECKING, NamedTuple

from pykbroker.base.text.paths import parse_path
from pykbroker.base.text.words import pluralize
from pykbroker.core.cluster.topics import invalid_topic_name, is_internal
from pykbroker.errors import ApiError, ExitCode, StartError
from pykbroker.testing.data import contents
from pykbroker.testing.data.record_form import RecordForm
from pykbroker.testing.data.reset import set_topic_config
from pykbroker.tools.client.errors import CommandError, print_notice
from pykbroker.tools.client.partitioner import partition_for_key
from pykbroker.tools.client.record_chunks import RecordChunk, to_chunks
from pykbroker.tools.client.record_files.import_options import ImportOptions
from pykbroker.tools.client.record_files.import_source import read_source, spark_parts
from pykbroker.tools.client.record_files.import_state import ImportState, MixedTopics
from pykbroker.tools.client.record_files.partitioning import MissingPartition, assign_partitions
from pykbroker.tools.client.record_files.segment_files import LOG_DIRECTORY, segments_in

if TYPE_CHECKING:
    from pykbroker.assembly.broker import Broker as Server
    from pykbroker.testing.data.record_methods import RecordMethods
    from wire.records.record import Record

RECORD_FILE = re.compile(r"(.+)\.(?:jsonl?|ndjson|csv|tsv|txt|parquet)", re.IGNORECASE)
NOT_DATA = re.compile(r"[._].*|README.*", re.IGNORECASE)
"""The files in a folder that are skipped. Any other file must have records."""
NEVER_DATA = re.compile(r"\..*|(_|README).*\.txt", re.IGNORECASE)
"""Those of them that are skipped even with the suffix of a file of records."""


class TopicRecords(NamedTuple):
    """The records for one topic. `read_ms` is the timestamp of those that have none in their file."""

    topic: str
    chunks: list[RecordChunk]
    read_ms: int
    partitioner: str

    def choose_partition(self, key: bytes, _value: bytes | None, partitions: int) -> int:
        return partition_for_key(key, partitions, self.partitioner)

    @property
    def size(self) -> int:
        return sum(chunk.count for chunk in self.chunks)


class Source(NamedTuple):
    """A file to load. With `keeps_topics`, `topic` applies only to the records that name none."""

    topic: str
    path: str
    keeps_topics: bool = False


def read_records(topic: str, paths: Sequence[str], now_ms: int, form: RecordForm) -> TopicRecords:
    """Read the files of one topic. Raise CommandError."""
    (records,) = read_sources([Source(topic, path) for path in paths], now_ms, form)
    return records


def read_sources(sources: Sequence[Source], now_ms: int, form: RecordForm) -> list[TopicRecords]:
    """Read files, and return their records by topic. Raise CommandError."""
    by_topic: dict[str, list[RecordChunk]] = {}
    for source in sources:
        options = ImportOptions(
            is_table=form.form == "table",
            key_column=form.key_column,
            is_lines=form.form == "lines",
            key_separator=form.key_separator,
            now_ms=now_ms,
            keeps_topics=source.keeps_topics,
            lines_hint=f"{form.spell('lines')} loads each line as a value",
            table_hint=f"{form.spell('table')} loads each row of a table as a JSON object",
        )
        state = ImportState(options)
        chunks = [chunk for chunk in read_source(source.path, source.topic, state) if not chunk.is_aborted]
        if not chunks:
            by_topic.setdefault(source.topic, [])
        for chunk in chunks:
            by_topic.setdefault(source.topic if chunk.topic is None else chunk.topic, []).append(chunk)

    for topic in by_topic:
        if reason := invalid_topic_name(topic):
            raise CommandError(reason)
        if is_internal(topic):
            raise CommandError(f"{topic} is internal: only the broker writes to it")
    return [TopicRecords(topic, chunks, now_ms, form.partitioner) for topic, chunks in by_topic.items()]


def write_records(api: RecordMethods, records: TopicRecords) -> None:
    """Append the records, and create their topic if it is missing.

    Raises:
        CommandError: The topic exists, and does not suit the records.
        ApiError: The broker rejected a record. A topic that was created for the records is deleted again.
    """
    name = records.topic
    needed = 1 + max((chunk.partition or 0 for chunk in records.chunks), default=0)
    is_new = name not in api.topics
    if is_new:
        default = api._router.running()[0].server.config.integer("num.partitions")
        api.create_topic(name, max(needed, default))

    try:
        topic = api.topics[name]
        if needed > topic.partitions:
            raise CommandError(
                f"the file has partition {needed - 1}, but topic {name} has {pluralize(topic.partitions, 'partition')}"
            )
        keep_old_records(api, topic, records)
        for partition, chunk in assign_partitions(
            records.chunks, topic.partitions, False, name, records.choose_partition
        ):
            api._leader(name, partition).run(contents.append, name, partition, chunk.decode())
    except BaseException:
        # The corrected file may need other partitions, or begin with other records.
        if is_new:
            api.delete_topic(name)
        raise


def keep_old_records(api: RecordMethods, topic: contents.Topic, records: TopicRecords) -> None:
    """Turn retention off for past timestamps. Raise CommandError if the topic's own setting would delete the records."""
    timestamps = (record.timestamp for chunk in records.chunks for record in chunk.decode())
    age_ms = records.read_ms - min((each for each in timestamps if each >= 0), default=records.read_ms)
    if age_ms <= 0 or "delete" not in topic.config.get("cleanup.policy", "delete"):
        return
    if "retention.ms" not in topic.config:
        controller = api._router.retry(api._router.controller)
        controller.run(set_topic_config, topic.name, {**topic.config, "retention.ms": "-1"})
        api._router.wait_until_known(
            f"the retention of {topic.name}", lambda image: "retention.ms" in image.topics[topic.name].config
        )
    elif 0 <= int(topic.config["retention.ms"]) < age_ms:
        raise CommandError(
            f"topic {topic.name} has retention.ms={topic.config['retention.ms']}, which would delete the oldest records of"
            " the file; remove that setting, or the file's timestamps"
        )


# --- the option --records


def read_option(values: Sequence[str], now_ms: int, form: RecordForm) -> list[TopicRecords]:
    """Read the files that --records names, each as TOPIC=PATH or as a path whose names are the topics. Raise StartError."""
    try:
        return read_sources([source for value in values for source in option_sources(value)], now_ms, form)
    except MixedTopics as error:
        hint = "`--records FILE`, without a topic, loads each record into the topic that it names"
        raise StartError(f"--records: {error}; {hint}", ExitCode.DATAERR) from None
    except CommandError as error:
        raise StartError(f"--records: {error}", ExitCode.DATAERR) from None
    except OSError as error:
        raise StartError(f"--records: {error.filename}: {error.strerror}", ExitCode.NOINPUT) from None


def option_sources(value: str) -> list[Source]:
    """Return the files of one --records. Raise CommandError or OSError."""
    topic, equals, path = value.partition("=")
    has_topic = equals and not os.path.exists(value)
    path = parse_path(path if has_topic else value)
    os.stat(path)
    if has_topic:
        return [Source(topic, path)]
    if topic_of(path) is None and os.path.isdir(path):
        found = list(dict.fromkeys(folder_topics(path)))
        if not found:
            raise CommandError(f"{path}: it has no files of records, such as orders.jsonl")
        return [Source(*each) for each in found]
    if (named := topic_of(path)) is None:
        raise CommandError(f"{path}: its name does not give a topic; write TOPIC={path}")
    return [Source(named, path, keeps_topics=True)]


def topic_of(path: str) -> str | None:
    """Return the topic that a file or a folder of Spark's parts is named after, or None for anything else."""
    name = os.path.basename(os.path.abspath(path))
    if os.path.isdir(path) and not spark_parts(path):
        return None
    if named := RECORD_FILE.fullmatch(name):
        return named[1]
    return name if os.path.isdir(path) else None


def folder_topics(folder: str) -> Iterator[tuple[str, str]]:
    """Yield the topic and the path of each entry of a folder. The path of exported segments is the folder itself."""
    for name in sorted(os.listdir(folder)):
        path = os.path.join(folder, name)
        partition = LOG_DIRECTORY.fullmatch(name)
        if partition and os.path.isdir(path) and segments_in(path):
            yield partition[1], folder
        elif not NEVER_DATA.fullmatch(name) and (topic := topic_of(path)) is not None:
            yield topic, path
        elif os.path.isdir(path) and not os.listdir(path):
            continue  # An export has such a directory for an empty partition.
        elif not NOT_DATA.fullmatch(name):
            raise CommandError(
                f"{path}: it is not JSON, CSV, text, Parquet or a folder of parts or segments; convert it, or begin its name"
                " with _ to skip it"
            )


def load_at_startup(api: RecordMethods, topics: Sequence[TopicRecords], is_persistent: bool) -> None:
    """Write the records of --records. Raise StartError.

    With a data directory, a topic that has records is skipped, unless an earlier load has stopped halfway.
    """
    for records in topics:
        try:
            offsets = stored_offsets(api, records.topic) if is_persistent else []
            stored = sum(map(len, offsets))
            if not stored:
                write_records(api, records)
            elif rest := unloaded_chunks(api, records, offsets):
                write_records(api, records._replace(chunks=rest))
                print_notice(
                    f"--records: {records.topic} had {stored} of its {records.size} records; loaded the others"
                )
            else:
                print_notice(
                    f"--records: not loading {records.topic} ({pluralize(records.size, 'record')}), because the topic"
                    f" already has {stored}; delete the topic to load it at the next startup"
                )
        except (ApiError, CommandError) as error:
            raise StartError(f"--records: cannot load {records.topic}: {error}", ExitCode.DATAERR) from None


def unloaded_chunks(api: RecordMethods, records: TopicRecords, offsets: Sequence[range]) -> list[RecordChunk]:
    """Return what a topic lacks if each partition has exactly the first of its records, and otherwise nothing."""
    has_deletions = any(each.start > 0 for each in offsets)
    if has_deletions or sum(map(len, offsets)) >= records.size:
        return []

    expected: list[list[Record]] = [[] for _ in offsets]
    try:
        for partition, chunk in assign_partitions(
            records.chunks, len(offsets), False, records.topic, records.choose_partition
        ):
            expected[partition] += chunk.decode()
    except MissingPartition:
        return []

    # Timestamps are not compared, because a record without one in its file gets the time of the startup.
    found: list[list[object]] = [[] for _ in offsets]
    for stored in api.records(records.topic):
        found[stored.partition].append((stored.key, stored.value, tuple(stored.headers)))

    rest: dict[int | None, list[Record]] = {}
    for partition, wanted in enumerate(expected):
        count = len(offsets[partition])
        if found[partition] != [(each.key, each.value, tuple(each.headers)) for each in wanted[:count]]:
            return []
        if count < len(wanted):
            rest[partition] = wanted[count:]
    return list(to_chunks(rest, ()))


def stored_offsets(api: RecordMethods, name: str) -> list[range]:
    """Return the offsets that each partition's log spans. A missing topic has no partitions."""

    async def span(server: Server, index: int) -> range:
        partition = contents.led_partition(server, name, index)
        return range(partition.log_start_offset, partition.high_watermark)

    def span_on_leader(index: int) -> range:
        return api._router.ask(api._router.leader(name, index), span, index)

    topic = api.topics.get(name)
    indexes = range(0 if topic is None else topic.partitions)
    return [api._router.retry(partial(span_on_leader, index)) for index in indexes]
