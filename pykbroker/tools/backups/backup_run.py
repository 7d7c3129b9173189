"""One run of `pykbroker backup`.

The run reads the cluster in this order:

1. The topics and their IDs.
2. The groups' offsets. They come before the end offsets, so that no saved offset is ahead of the saved records.
3. The end offsets, which are lowered to the last stable offsets after a bounded wait.
4. The records up to those ends. Before that, the run commits what --keep removes, because a full disk may need that space,
   and verifies saved segments.
5. The topics again. The results for a topic that was deleted or recreated meanwhile are discarded, because its offsets or
   records may belong to another topic of that name.

Whatever cannot be saved keeps its state of the previous run, and becomes one of the run's *problems*. The run commits
everything else, and the command then exits with 1.

A copy of a compacted topic is correct only if it has every tombstone. So a topic whose tombstones may have expired since its
last run is copied afresh, into a new directory of the same generation. That discards records, so it must not follow a
change of `cleanup.policy`, which may be a mistake that is about to delete them in the cluster too. Such a change begins
a new generation. So does a fresh copy of the registry's topic that lacks a hard-deleted schema, because the saved records of
other topics may need that.

A damaged segment is copied again. If that gives other bytes, because some of its records were deleted or compacted since,
the topic begins a new generation too.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from copy import deepcopy
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, TypeVar

from pykbroker.base.machine.clock import SystemClock
from pykbroker.base.text.words import join_first, parse_list
from pykbroker.tools.backups.folder import BackupFolder
from pykbroker.tools.backups.manifest import Generation, Manifest, SavedOffset, encode_manifest
from pykbroker.tools.backups.partition_bounds import Bounds, await_responding_leaders
from pykbroker.tools.backups.pruning import mark_deleted_segments, prune, replace_offsets
from pykbroker.tools.backups.repartition_topics import StreamsProgress, is_repartition_topic
from pykbroker.tools.backups.saved_records import SavedRecords
from pykbroker.tools.backups.schemas import SCHEMAS_DELETED, registered_versions
from pykbroker.tools.backups.source import (
    ACLS,
    EFFECTIVE_SETTINGS,
    GROUPS,
    QUOTAS,
    TopicConfig,
    is_excluded,
    read_acls,
    read_configs,
    read_offsets,
    read_stored_topics,
    read_topics,
)
from pykbroker.tools.backups.topic_copy import HistoryBroken, TopicCopy, check_continuity
from pykbroker.tools.backups.verification import find_damage
from pykbroker.tools.client.acl_requests import has_authorizer
from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.errors import BrokerUnavailable, CommandError, broker_error
from pykbroker.tools.client.quota_requests import describe_client_quotas
from pykbroker.tools.client.read_ends import ReadableEnds, require_reached
from pykbroker.tools.client.retries import LEADER_ERRORS
from pykbroker.tools.client.topic_lookup import (
    format_topic_id,
    topic_metadata,
)
from pykbroker.tools.registry.records import TOPIC as SCHEMAS_TOPIC
from wire.errors import ErrorCode
from wire.messages.metadata import MetadataRequest

if TYPE_CHECKING:
    from wire.messages.metadata import MetadataResponseTopic

T = TypeVar("T")

DELETED = "the topic was deleted"
RECREATED = "the topic was deleted and created again"
DEFAULT_DELETE_RETENTION_MS = 86_400_000


@dataclass(frozen=True)
class BackupOptions:
    """The options of the command.

    Attributes:
        transaction_wait_ms: None waits until the transactions' own timeouts.
        keep_since_ms: The time that --keep means, or None.
    """

    excluded_topics: Collection[str]
    without: Collection[str]
    transaction_wait_ms: int | None
    keep_since_ms: int | None


@dataclass
class CopiedTopic:
    """A topic's generation after its copy. `ends_previous` is why it is a new one, unless it is the topic's first."""

    generation: Generation
    record_count: int
    may_lack_keys: bool
    ends_previous: str | None = None


class BackupRun:
    """Updates a manifest from the cluster.

    Attributes:
        problems: What the backup lacks, or has only in an earlier generation.
        notices: What else the user should know.
        topic_count, record_count: The topics that were saved, and their new records.
    """

    def __init__(
        self, cluster: Cluster, folder: BackupFolder, manifest: Manifest, options: BackupOptions
    ) -> None:
        self.problems: list[str] = []
        self.notices: list[str] = []
        self.topic_count = 0
        self.record_count = 0
        self._cluster = cluster
        self._folder = folder
        self._manifest = manifest
        self._options = options
        self._current = manifest.current_generations()
        self._streams = StreamsProgress(cluster)
        self._now_ms = SystemClock().now_ms()

    def run(self, show_progress: Callable[[str], None]) -> None:
        cluster = self._cluster
        self._check_cluster_id()
        listed = read_topics(cluster)
        # Repartition topics go first, before their applications delete more records.
        topics = {
            name: listed[name]
            for name in sorted(listed, key=is_repartition_topic, reverse=True)
            if not is_excluded(name, self._options.excluded_topics)
        }
        offsets = self._read_part(GROUPS, lambda: read_offsets(cluster))
        topics = self._with_responding_leaders(topics)
        configs = read_configs(cluster, topics)
        topics, bounds = self._read_bounds(topics)
        self._prune(listed, bounds)
        damaged = find_damage(self._folder, self._manifest, bounds.stable, self._now_ms, show_progress)

        copies = {}
        while topics:
            name = next(iter(topics))
            topic = topics.pop(name)
            try:
                copies[name] = self._copy_topic(topic, configs[name], bounds, show_progress)
                self._report_missing_records(copies[name], bounds)
            except CommandError as error:
                fix = "; or leave it out with --exclude-topic" if error.is_unauthorized else ""
                self.problems.append(f"Topic {name} was not saved: {error}{fix}")
                if isinstance(error, BrokerUnavailable) or error.code in LEADER_ERRORS:
                    # Otherwise the run would wait as long again for each other topic of the failed broker.
                    topics = self._with_responding_leaders(topics)

        self._adopt(copies, offsets)
        self._report_damage(damaged)
        self._save_acls_and_quotas()
        self._manifest.saved_ms = self._now_ms
        self._folder.commit(self._manifest)

    def _check_cluster_id(self) -> None:
        """Refuse another cluster. The empty replacement of a lost machine would end all generations and erase the ACLs."""
        saved_id = self._manifest.cluster_id
        cluster_id = self._cluster.metadata(MetadataRequest(topics=[])).cluster_id
        if saved_id not in (None, cluster_id):
            raise CommandError(
                f"{self._folder.path} has a backup of the cluster {saved_id}, but this is {cluster_id};"
                " give another directory"
            )
        self._manifest.cluster_id = cluster_id

    def _read_part(self, part: str, read: Callable[[], T]) -> T | None:
        """Return the result of `read`, or None if it fails or --without names the part."""
        if part in self._options.without:
            return None
        try:
            return read()
        except CommandError as error:
            self.problems.append(
                f"The {part} were not saved: {error}; or leave them out with --without {part}"
            )
            return None

    def _with_responding_leaders(
        self, topics: Mapping[str, MetadataResponseTopic]
    ) -> dict[str, MetadataResponseTopic]:
        """Wait for the topics' leaders. Return the topics whose leaders all respond, and report the others."""
        failures = await_responding_leaders(self._cluster, topics)
        self.problems += [f"Topic {name} was not saved: {failures[name]}" for name in sorted(failures)]
        return {name: topic for name, topic in topics.items() if name not in failures}

    def _read_bounds(
        self, topics: Mapping[str, MetadataResponseTopic]
    ) -> tuple[dict[str, MetadataResponseTopic], Bounds]:
        """Return the topics that still have their leaders, and the offsets."""
        bounds = Bounds()
        bounds.read(self._cluster, topics, self._options.transaction_wait_ms)
        complete = {name: topic for name, topic in topics.items() if bounds.has_all(topic)}
        # A leader may have stopped since it responded.
        if others := {name: topic for name, topic in topics.items() if name not in complete}:
            others = self._with_responding_leaders(others)
            bounds.read(self._cluster, others, self._options.transaction_wait_ms)
        return complete | others, bounds

    def _prune(self, listed: Mapping[str, MetadataResponseTopic], bounds: Bounds) -> None:
        """Mark what the source has deleted, and remove what it deleted before the time of --keep."""
        before = encode_manifest(self._manifest)
        self._end_deleted_topics(self._current.keys() - listed.keys())
        for name, generation in self._current.items():
            if name in listed and generation.topic_id == format_topic_id(listed[name]):
                starts = [
                    bounds.starts.get((name, number), 0) for number in range(len(generation.partitions))
                ]
                mark_deleted_segments(generation, starts, self._now_ms)
        if self._options.keep_since_ms is not None:
            prune(self._manifest, self._options.keep_since_ms)
        if encode_manifest(self._manifest) != before:
            self._folder.commit_removals(self._manifest)

    # Topics

    def _copy_topic(
        self,
        topic: MetadataResponseTopic,
        config: TopicConfig | CommandError,
        bounds: Bounds,
        show_progress: Callable[[str], None],
    ) -> CopiedTopic:
        """Copy a topic's new records. This changes no generation of the manifest."""
        name = topic.name or ""
        if isinstance(config, CommandError):
            raise config
        if not topic.partitions:
            raise broker_error(topic.error_code, None, "its metadata")
        keys = [(name, number) for number in range(len(topic.partitions))]
        for key in keys:
            if key not in bounds.starts or key not in bounds.stable:
                raise CommandError(f"partition {key[1]} has no leader that can be read")
        starts = {key[1]: bounds.starts[key] for key in keys}
        ends = {key[1]: bounds.stable[key] for key in keys}
        certain_ends = {key[1]: bounds.ends[key] for key in keys if key not in bounds.uncertain}

        def copy_into(generation: Generation, ends_previous: str | None = None) -> CopiedTopic:
            self._describe(generation, topic, config)
            copy = TopicCopy(self._cluster, self._folder, generation, self._streams)
            copy.run(starts, ends, lambda count: show_progress(f"{name}: {count:,} records"))
            return CopiedTopic(generation, copy.record_count, copy.may_lack_keys, ends_previous)

        current = self._current.get(name)
        if current is None:
            return copy_into(self._new_generation(topic))
        try:
            if current.topic_id != format_topic_id(topic) or len(current.partitions) > len(keys):
                raise HistoryBroken(RECREATED)
            check_same_policy(current, config)
            check_continuity(current, starts, certain_ends, self._streams)
            self._repair(current, starts)
            # This precedes a fresh copy, because only it notices a truncated log, and tombstones may expire meanwhile.
            copied = copy_into(deepcopy(current))
            if not self._needs_fresh_copy(current, config):
                return copied
            fresh = copy_into(self._without_records(current, ends))
            if name == SCHEMAS_TOPIC and self._has_other_schemas(current, fresh.generation):
                fresh.generation.number += 1
                fresh.ends_previous = SCHEMAS_DELETED
            return fresh
        except HistoryBroken as reason:
            return copy_into(self._new_generation(topic), str(reason))

    def _describe(self, generation: Generation, topic: MetadataResponseTopic, config: TopicConfig) -> None:
        generation.saved_ms = self._now_ms
        generation.is_excluded = False
        # A partition has additional replicas during a reassignment.
        generation.replicas = min(len(each.replica_nodes) for each in topic.partitions)
        generation.overrides = config.overrides
        generation.effective = {
            name: config.values[name] for name in EFFECTIVE_SETTINGS if name in config.values
        }

    def _new_generation(self, topic: MetadataResponseTopic) -> Generation:
        name = topic.name or ""
        number = 1 + max((each.number for each in self._manifest.generations_of(name)), default=0)
        return Generation(name, number, format_topic_id(topic), self._new_directory(), self._now_ms)

    def _new_directory(self) -> int:
        self._manifest.next_directory += 1
        return self._manifest.next_directory - 1

    def _without_records(self, current: Generation, ends: Mapping[int, int]) -> Generation:
        """Return the generation for a fresh copy up to `ends`, unless that would have less than the saved one."""
        for number, partition in enumerate(current.partitions):
            if ends[number] < partition.end_offset:
                raise CommandError(f"partition {number} can be read only up to offset {ends[number]}")
        return replace(current, directory=self._new_directory(), copied_ms=self._now_ms, partitions=[])

    def _repair(self, generation: Generation, starts: Mapping[int, int]) -> None:
        """Repair the damaged segments that have records which the source still has, or raise HistoryBroken."""
        copy = TopicCopy(self._cluster, self._folder, generation, self._streams)
        for number, partition in enumerate(generation.partitions):
            for segment in partition.segments:
                damage = segment.damage
                if damage is None or segment.end_offset <= starts[number]:
                    continue
                copy.repair(number, segment, self._new_directory())
                path = self._folder.segment_path(generation, number, segment)
                if segment.damage is not None:
                    raise HistoryBroken(f"{path} is damaged")
                self.notices.append(f"{path} was damaged ({damage}), and was copied again. Check its disk.")

    def _report_damage(self, damaged: Collection[str]) -> None:
        """Report the newly damaged files that could not be repaired."""
        for path, generation, segment in self._folder.listed_segments(self._manifest):
            if path in damaged and segment.damage is not None:
                self.problems.append(
                    f"{path} is damaged: {segment.damage}; `pykbroker restore --topic {generation.topic}"
                    f" --generation {generation.number} --skip-damaged` restores the intact records"
                )

    def _needs_fresh_copy(self, current: Generation, config: TopicConfig) -> bool:
        if not current.retention.is_compacted:
            return False
        # The setting may have changed at any time since the last run.
        settings = (current.effective, config.values)
        tombstone_ms = min(
            int(each.get("delete.retention.ms", DEFAULT_DELETE_RETENTION_MS)) for each in settings
        )
        keep_since_ms = self._options.keep_since_ms
        is_too_old = keep_since_ms is not None and current.copied_ms < keep_since_ms
        return is_too_old or SystemClock().now_ms() - current.saved_ms >= tombstone_ms

    def _has_other_schemas(self, saved: Generation, fresh: Generation) -> bool:
        """Return whether the saved copy of the registry's topic has a version that the fresh one lacks."""
        saved_versions, fresh_versions = (
            registered_versions(SavedRecords(self._folder, each, includes_deleted=True).decode(0))
            for each in (saved, fresh)
        )
        return not saved_versions.keys() <= fresh_versions.keys()

    def _report_missing_records(self, copied: CopiedTopic, bounds: Bounds) -> None:
        name = copied.generation.topic
        if copied.may_lack_keys:
            self.problems.append(
                f"Topic {name} was saved in part: it is compacted faster than it is copied, so keys may be missing"
            )
        keys = [(name, number) for number in range(len(copied.generation.partitions))]
        ends = {key: bounds.ends[key] for key in keys}
        try:
            require_reached(self._cluster, bounds.stable, ends)
            ReadableEnds(ends, [key for key in keys if key in bounds.uncertain]).require_certain(
                "records may be missing"
            )
        except CommandError as error:
            self.problems.append(f"Topic {name} was saved in part: {error}")

    def _adopt(
        self, copies: Mapping[str, CopiedTopic], offsets: Mapping[str, list[SavedOffset]] | None
    ) -> None:
        """Put the copies into the manifest, and end the generations of deleted topics."""
        stored = self._stored_topics()
        topic_ids = {name: format_topic_id(topic) for name, topic in read_topics(self._cluster).items()}
        generations = self._manifest.generations
        deleted_groups: set[str] = set()

        for name, copied in copies.items():
            generation = copied.generation
            if name not in topic_ids or topic_ids[name] != generation.topic_id:
                self.problems.append(f"Topic {name} was not saved: it was deleted during the backup")
                continue
            if offsets is not None:
                count = len(generation.partitions)
                present = [each for each in offsets.get(name, ()) if each.partition < count]
                deleted_groups |= replace_offsets(generation, present, self._now_ms)
            previous = self._current.get(name)
            if previous is not None and copied.ends_previous is None:
                generations.remove(previous)
            elif previous is not None and copied.ends_previous == SCHEMAS_DELETED:
                previous.end(SCHEMAS_DELETED, self._now_ms)
                self.notices.append(
                    f"Schemas were hard-deleted. The backup keeps them in generation {previous.number} of {name}."
                )
            elif generation.number > 1:
                reason = copied.ends_previous or RECREATED
                if previous is not None:
                    previous.end(reason, self._now_ms)
                self.problems.append(
                    f"Topic {name} begins generation {generation.number}, because {reason}; `pykbroker restore"
                    f" --topic {name} --generation {generation.number - 1}` restores the earlier records"
                )
            generations.append(generation)
            self.topic_count += 1
            self.record_count += copied.record_count

        if deleted_groups:
            self.notices.append(
                f"Offsets of these groups were deleted or have expired: {join_first(sorted(deleted_groups))}."
                " The backup keeps them for `pykbroker restore --group`."
            )
        for name, generation in self._current.items():
            generation.is_excluded |= is_excluded(name, self._options.excluded_topics)
        for name, error_code in self._end_deleted_topics(
            stored.union(self._current).difference(topic_ids)
        ).items():
            if not is_excluded(name, self._options.excluded_topics):
                error = broker_error(error_code, None, f"Topic {name} was not saved")
                self.problems.append(f"{error}; or leave it out with --exclude-topic")
        generations.sort(key=lambda each: (each.topic, each.number))

    def _stored_topics(self) -> set[str]:
        """Return the topics on the brokers' disks, if an authorizer may hide some of them from the topic list."""
        topics: set[str] = set()
        if not has_authorizer(self._cluster):
            return topics
        unknown = None
        for node in self._cluster.nodes():
            try:
                topics |= read_stored_topics(self._cluster, node)
            except CommandError as error:
                unknown = error
        if unknown is not None:
            message = f"Cannot tell whether ACLs hide further topics or groups from this user: {unknown}"
            # A user without permissions on the cluster may still choose to back up its own topics.
            if ACLS in self._options.without:
                self.notices.append(message)
            else:
                self.problems.append(f"{message}; or accept that with --without {ACLS}")
        return {name for name in topics if not is_excluded(name, self._options.excluded_topics)}

    def _end_deleted_topics(self, unlisted: Collection[str]) -> dict[str, int]:
        """End the generations of the unlisted topics that do not exist. Return the error codes of the hidden ones."""
        hidden: dict[str, int] = {}
        if not unlisted:
            return hidden
        for name, topic in topic_metadata(self._cluster, sorted(unlisted)).items():
            if topic.error_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
                if previous := self._current.pop(name, None):
                    previous.end(DELETED, self._now_ms)
                    self.notices.append(
                        f"Topic {name} was deleted. The backup keeps it as generation {previous.number}."
                    )
            elif topic.error_code:
                hidden[name] = topic.error_code
        return hidden

    def _save_acls_and_quotas(self) -> None:
        acls = self._read_part(ACLS, lambda: read_acls(self._cluster))
        if acls is not None:
            self._manifest.acls = acls
        quotas = self._read_part(QUOTAS, lambda: describe_client_quotas(self._cluster, {}, strict=False))
        if quotas is not None:
            self._manifest.quotas = quotas


def check_same_policy(current: Generation, config: TopicConfig) -> None:
    old, new = (each.get("cleanup.policy", "delete") for each in (current.effective, config.values))
    if set(parse_list(old)) != set(parse_list(new)):
        raise HistoryBroken(f"its cleanup.policy was changed from {old} to {new}")
