"""Loads files of records into a test broker, for `Broker.load` and the option --records.

Every file is read completely before anything is written, so a bad file changes nothing. The records keep the timestamps that
the file gives them. Files in version control get old, so their topic gets unlimited retention.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from typing import TYPE_CHECKING, NamedTuple

from pykbroker.base.text.words import pluralize
from pykbroker.config.topic import resolve
from pykbroker.core.cluster.topics import invalid_topic_name, is_internal
from pykbroker.testing.data import contents
from pykbroker.testing.data.reset import set_topic_config
from pykbroker.tools.client.errors import CommandError, print_notice
from pykbroker.tools.client.partitioner import partition_for_key
from pykbroker.tools.client.record_chunks import RecordChunk, estimated_size
from pykbroker.tools.client.record_files.import_options import ImportOptions
from pykbroker.tools.client.record_files.import_source import read_source
from pykbroker.tools.client.record_files.import_state import ImportState
from pykbroker.tools.client.record_files.partitioning import AssignedChunk, assign_partitions
from pykbroker.tools.client.record_files.record_form import RecordForm
from pykbroker.tools.client.record_files.schema_encoding import Encoders, FoundIds
from pykbroker.tools.registry.values.schema_ids import check_schema_ids

if TYPE_CHECKING:
    from pykbroker.testing.data.record_methods import RecordMethods

Notify = Callable[[str], None]


class TopicRecords(NamedTuple):
    """The records for one topic. `read_ms` is the timestamp of those that have none in their file."""

    topic: str
    chunks: list[RecordChunk]
    read_ms: int
    partitioner: str

    def choose_partition(self, key: bytes, _value: bytes | None, partitions: int) -> int:
        return partition_for_key(key, partitions, self.partitioner)

    def assigned(self, partitions: int) -> Iterator[AssignedChunk]:
        """Raise MissingPartition."""
        return assign_partitions(self.chunks, partitions, False, self.topic, self.choose_partition)

    @property
    def needed_partitions(self) -> int:
        return 1 + max((chunk.partition or 0 for chunk in self.chunks), default=0)

    @property
    def size(self) -> int:
        return sum(chunk.count for chunk in self.chunks)


class Source(NamedTuple):
    """A file to load. With `keeps_topics`, `topic` applies only to the records that name none."""

    topic: str
    path: str
    keeps_topics: bool = False


def load_file(api: RecordMethods, topic: str, path: str, form: RecordForm, encoders: Encoders | None) -> int:
    """Append the records of a file, and return their number. Raise CommandError or ApiError."""
    now_ms = api._router.running()[0].server.clock.now_ms()
    found_ids = FoundIds()
    (records,) = read_sources([Source(topic, path)], now_ms, form, encoders, found_ids)
    registry = api._registry_client() if found_ids.by_part and api.has_schema_registry else None
    for warning in check_schema_ids(found_ids, registry, form.reencode_option):
        print_notice(warning)
    write_records(api, records)
    return records.size


def read_sources(
    sources: Sequence[Source], now_ms: int, form: RecordForm, encoders: Encoders | None, found_ids: FoundIds
) -> list[TopicRecords]:
    """Read files, and return their records by topic. Add the IDs in their bytes to `found_ids`. Raise CommandError."""
    by_topic: dict[str, list[RecordChunk]] = {}
    for source in sources:
        options = ImportOptions(
            form, now_ms=now_ms, keeps_topics=source.keeps_topics, encoders=encoders, finds_ids=True
        )
        state = ImportState(options)
        state.found_ids = found_ids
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


def write_records(api: RecordMethods, records: TopicRecords, notify: Notify | None = None) -> None:
    """Append the records, and create their topic if it is missing. `notify` is as for `keep_records`.

    Raises:
        CommandError: The topic exists, and does not suit the records.
        ApiError: The broker rejected a record. A topic that was created for the records is deleted again.
    """
    name = records.topic
    needed = records.needed_partitions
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
        keep_records(api, topic, records, notify)
        for partition, chunk in records.assigned(topic.partitions):
            api._leader(name, partition).run(contents.append, name, partition, chunk.decode())
    except BaseException:
        # The corrected file may need other partitions, or begin with other records.
        if is_new:
            api.delete_topic(name)
        raise


def keep_records(
    api: RecordMethods, topic: contents.Topic, records: TopicRecords, notify: Notify | None
) -> None:
    """Lift the retention that would delete the records. Without `notify`, a topic's own setting raises CommandError."""
    stored = [record for chunk in records.chunks for record in chunk.decode()]
    oldest_ms = min((record.timestamp for record in stored if record.timestamp >= 0), default=records.read_ms)
    age_ms = records.read_ms - oldest_ms
    settings = resolve(api._router.running()[0].server.config, topic.config)
    if "delete" not in topic.config.get("cleanup.policy", "delete"):
        return

    exceeded = {}
    if 0 <= settings.retention_ms < age_ms:
        exceeded["retention.ms"] = settings.retention_ms
    # All records may be in one partition.
    if notify is not None and 0 <= settings.retention_bytes < sum(map(estimated_size, stored)):
        exceeded["retention.bytes"] = settings.retention_bytes
    if notify is None and exceeded and "retention.ms" in topic.config:
        raise CommandError(
            f"topic {topic.name} has retention.ms={topic.config['retention.ms']}, which would delete the oldest records of"
            " the file; remove that setting, or the file's timestamps"
        )

    lifted = dict.fromkeys(exceeded, "-1")
    if age_ms > 0 and "retention.ms" not in topic.config:
        lifted["retention.ms"] = "-1"
    if not lifted:
        return
    controller = api._router.retry(api._router.controller)
    controller.run(set_topic_config, topic.name, {**topic.config, **lifted})
    api._router.wait_until_known(
        f"the retention of {topic.name}",
        lambda image: lifted.items() <= image.topics[topic.name].config.items(),
    )
    if notify is not None:
        for name, limit in exceeded.items():
            notify(
                f"Topic {topic.name} gets {name}=-1 instead of {limit}, which would delete its sample records."
            )
