"""The topics, schemas and records with which a test broker starts: the option --records, and pytest's `kafka_records`.

All files are read and encoded before the broker starts, so that a mistake ends the startup before anything is stored. The
schemas have no IDs at that time. The encoded keys and values therefore get their IDs when they are loaded.
"""

from __future__ import annotations

import os
from collections import defaultdict
from collections.abc import Mapping, Sequence
from functools import partial
from typing import TYPE_CHECKING

from pykbroker.base.text.paths import parse_path
from pykbroker.base.text.words import pluralize
from pykbroker.errors import ApiError, ExitCode, StartError
from pykbroker.testing.data import contents, kept_schemas
from pykbroker.testing.data.initial_state import InitialState
from pykbroker.testing.data.loading import Notify, Source, TopicRecords, read_sources, write_records
from pykbroker.tools.client.errors import CommandError, print_notice
from pykbroker.tools.client.record_chunks import RecordChunk, to_chunks
from pykbroker.tools.client.record_files.import_state import MixedTopics
from pykbroker.tools.client.record_files.partitioning import MissingPartition
from pykbroker.tools.client.record_files.record_form import RecordForm
from pykbroker.tools.client.record_files.schema_encoding import Encode, Encoded, FoundIds
from pykbroker.tools.project.folder import read_folder, topic_of
from pykbroker.tools.project.topics_file import DeclaredTopic
from pykbroker.tools.registry.values.client import RegisteredSchema, RegistryClient
from pykbroker.tools.registry.values.framing import ID_PREFIX_BYTES, with_schema_id
from pykbroker.tools.registry.values.schema_ids import check_schema_ids
from pykbroker.tools.registry.values.serde import Serializer

if TYPE_CHECKING:
    from pykbroker.assembly.broker import Broker as Server
    from pykbroker.testing.broker import Broker
    from pykbroker.testing.data.record_methods import RecordMethods
    from pykbroker.tools.project.schemas import DeclaredSchema
    from wire.records.record import Record

RETENTION_LIMITS = ("retention.ms", "retention.bytes")


class StartupData:
    """The contents of some files and folders. It can be loaded into several brokers. All methods raise StartError.

    Args:
        values: Each is TOPIC=PATH, or a path whose names are the topics.
        option: Begins the messages.
    """

    def __init__(
        self, values: Sequence[str], now_ms: int, form: RecordForm, option: str = "--records"
    ) -> None:
        self._option = option
        self._read_ms = now_ms
        self._topics: dict[str, DeclaredTopic] = {}
        self._schemas: dict[str, DeclaredSchema] = {}
        self._found_ids = FoundIds()
        try:
            sources = [source for value in values for source in self._add(value)]
            encoders = self._encoder if self._schemas else None
            self._records = read_sources(sources, now_ms, form, encoders, self._found_ids)
        except MixedTopics as error:
            hint = "`--records FILE`, without a topic, loads each record into the topic that it names"
            raise StartError(f"{option}: {error}; {hint}", ExitCode.DATAERR) from None
        except CommandError as error:
            raise StartError(f"{option}: {error}", ExitCode.DATAERR) from None
        except OSError as error:
            raise StartError(f"{option}: {error.filename}: {error.strerror}", ExitCode.NOINPUT) from None

    @property
    def has_schemas(self) -> bool:
        return bool(self._schemas)

    def _add(self, value: str) -> list[Source]:
        """Read the declarations of one value, and return its files of records."""
        topic, equals, path = value.partition("=")
        has_topic = equals and not os.path.exists(value)
        path = parse_path(path if has_topic else value)
        os.stat(path)
        if has_topic:
            return [Source(topic, path)]
        if (named := topic_of(path)) is not None:
            return [Source(named, path, keeps_topics=True)]
        if not os.path.isdir(path):
            raise CommandError(f"{path}: its name does not give a topic; write TOPIC={path}")

        folder = read_folder(path)
        if not any(folder):
            raise CommandError(
                f"{path}: it has no files of records, such as orders.jsonl, and no topics or schemas"
            )
        for name, declared in folder.topics.items():
            if self._topics.setdefault(name, declared) != declared:
                raise CommandError(f"{path}: an earlier folder declares the topic {name} differently")
        for subject, schema in folder.schemas.items():
            if self._schemas.setdefault(subject, schema).template != schema.template:
                raise CommandError(f"{path}: an earlier folder has another schema for {subject}")
        return [Source(*each) for each in folder.record_files]

    def _encoder(self, topic: str, part: str) -> Encode | None:
        declared = self._schemas.get(f"{topic}-{part}")
        return (
            None
            if declared is None
            else Serializer(partial(RegisteredSchema, 0, declared.schema), part).serialize
        )

    def load(
        self,
        broker: Broker,
        registry: RegistryClient | None,
        is_persistent: bool,
        notify: Notify = print_notice,
    ) -> None:
        """Fill a broker and its registry. Unless the broker is part of a cluster, each reset then restores this state.

        With `is_persistent`, a topic that has records is skipped, unless an earlier load has stopped halfway.
        """
        try:
            ids = self._register_schemas(registry)
            for warning in check_schema_ids(self._found_ids, registry, "--reencode"):
                notify(warning)
            for declared in self._topics.values():
                create_declared_topic(broker, declared, notify)
        except (ApiError, CommandError) as error:
            raise StartError(f"{self._option}: {error}", ExitCode.DATAERR) from None

        topics = [with_schema_ids(records, ids) for records in self._records]
        for records in topics:
            try:
                load_missing_records(broker, records, is_persistent, notify)
            except (ApiError, CommandError) as error:
                raise StartError(
                    f"{self._option}: cannot load {records.topic}: {error}", ExitCode.DATAERR
                ) from None
        broker.reset_races()
        if len(broker._router.image().brokers) == 1:
            broker.harness.set_initial_state(self._initial_state(broker, topics))

    def _register_schemas(self, registry: RegistryClient | None) -> dict[str, int]:
        if not self._schemas:
            return {}
        assert registry is not None
        versions: dict[str, int] = {}
        return {subject: declared.register(registry, versions) for subject, declared in self._schemas.items()}

    def _initial_state(self, broker: Broker, loaded: Sequence[TopicRecords]) -> InitialState:
        names = {*self._topics, *(records.topic for records in loaded)}
        topics = {name: topic for name, topic in broker.topics.items() if name in names}
        by_partition: dict[tuple[str, int], list[Record]] = defaultdict(list)
        for records in loaded:
            # A stored topic that was skipped may lack a partition of its file, and gets it at the first reset.
            topic = topics[records.topic]
            topic = topics[topic.name] = topic._replace(
                partitions=max(topic.partitions, records.needed_partitions)
            )
            for partition, chunk in records.assigned(topic.partitions):
                by_partition[topic.name, partition] += chunk.decode()
        schemas = broker._node.run(kept_schemas.read_records) if self._schemas else []
        return InitialState(topics, schemas, dict(by_partition), self._read_ms)


def with_schema_ids(records: TopicRecords, ids: Mapping[str, int]) -> TopicRecords:
    """Give the encoded keys and values the IDs that their subjects have got."""

    def with_id(data: bytes | None, part: str) -> bytes | None:
        if not isinstance(data, Encoded):
            return data
        return with_schema_id(ids[f"{records.topic}-{part}"], data[ID_PREFIX_BYTES:])

    def complete(chunk: RecordChunk) -> RecordChunk:
        if chunk.batch is not None:  # It is from a segment, so nothing in it was encoded.
            return chunk
        completed = [
            record._replace(key=with_id(record.key, "key"), value=with_id(record.value, "value"))
            for record in chunk.decode()
        ]
        return chunk._replace(records=completed)

    return records._replace(chunks=[*map(complete, records.chunks)]) if ids else records


def create_declared_topic(api: RecordMethods, declared: DeclaredTopic, notify: Notify) -> None:
    """Create a topic. One that differs is replaced if it is empty, and otherwise left with a notice."""
    name = declared.name
    declared = declared.fitted_to(len(api._router.image().brokers))
    default_partitions = api._router.running()[0].server.config.integer("num.partitions")
    existing = api.topics.get(name)
    base = existing or contents.Topic(name, default_partitions, {})
    wanted = contents.Topic(
        name, declared.partitions or base.partitions, {**base.config, **declared.settings}
    )
    if existing == wanted:
        return

    if existing is not None and any(offsets.stop for offsets in stored_offsets(api, name)):
        lifted = {limit: "-1" for limit in RETENTION_LIMITS if existing.config.get(limit) == "-1"}
        if existing != wanted._replace(config={**wanted.config, **lifted}):
            notify(
                f"Topic {name} has records, so it keeps its partitions and settings; `pykbroker apply` changes them."
            )
        return
    try:
        if existing is not None:
            api.delete_topic(name)
        api.create_topic(
            name, wanted.partitions, wanted.config, replication_factor=declared.replication_factor or -1
        )
    except ApiError as error:
        raise CommandError(f"cannot create {name}: {error}") from None


def load_missing_records(
    api: RecordMethods, records: TopicRecords, is_persistent: bool, notify: Notify
) -> None:
    offsets = stored_offsets(api, records.topic) if is_persistent else []
    stored = sum(map(len, offsets))
    if not stored:
        write_records(api, records, notify)
    elif rest := unloaded_chunks(api, records, offsets):
        write_records(api, records._replace(chunks=rest), notify)
        notify(f"--records: {records.topic} had {stored} of its {records.size} records; loaded the others")
    else:
        notify(
            f"--records: not loading {records.topic} ({pluralize(records.size, 'record')}), because the topic"
            f" already has {stored}; delete the topic to load it at the next startup"
        )


def unloaded_chunks(api: RecordMethods, records: TopicRecords, offsets: Sequence[range]) -> list[RecordChunk]:
    """Return what a topic lacks if each partition has exactly the first of its records, and otherwise nothing."""
    has_deletions = any(each.start > 0 for each in offsets)
    if has_deletions or sum(map(len, offsets)) >= records.size:
        return []

    expected: list[list[Record]] = [[] for _ in offsets]
    try:
        for partition, chunk in records.assigned(len(offsets)):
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
