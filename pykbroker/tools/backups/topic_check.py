"""Check everything that the restore of a topic needs, before it changes the cluster.

While a topic is loaded, nothing is deleted from it (restore_settings.py). So a partition's end offset shows how far an
interrupted restore got. The topic gets its own settings last, after its groups' offsets. So a topic that has all of its
records and no longer the loading mark is complete, and a repeated restore does not rewind its groups.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING

from pykbroker.base.machine.clock import SystemClock
from pykbroker.tools.backups.restore_plan import PartitionPlan, RestoreOptions, TopicPlan
from pykbroker.tools.backups.restore_settings import (
    ORIGINAL_OFFSETS_MARK,
    has_loading_mark,
    lost_defaults,
)
from pykbroker.tools.backups.restored_batches import largest_batch_bytes
from pykbroker.tools.backups.restored_records import match_prefix
from pykbroker.tools.backups.saved_records import RecordCounter, SavedChunk
from pykbroker.tools.backups.source import TopicConfig, read_configs, read_offset_ranges
from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.config_requests import TOPIC, alter_configs
from pykbroker.tools.client.errors import CommandError, require_success
from pykbroker.tools.client.record_chunks import RecordChunk
from pykbroker.tools.client.retention import UNLIMITED, Retention, RetentionCheck, WouldExpire
from pykbroker.tools.client.topic_lookup import require_topics
from pykbroker.tools.client.topic_requests import add_partitions, create_topic, topic_exists
from wire.records.batch import NO_TIMESTAMP, read_header
from wire.records.record import build_batch

if TYPE_CHECKING:
    from wire.messages.metadata import MetadataResponseTopic


class ExpiringTopic(CommandError):
    """Retention would delete restored records at once. `option` is the one that prevents it, for this topic only."""

    def __init__(self, topic: str, cause: WouldExpire) -> None:
        super().__init__(str(cause))
        self.option = f"--set {topic}:{cause.setting}=-1"


class TopicChecker:
    """Completes plans. `can_keep_offsets` says whether the cluster supports wire/records/gaps.py."""

    def __init__(
        self,
        cluster: Cluster,
        options: RestoreOptions,
        can_keep_offsets: bool,
        show_progress: Callable[[str], None],
    ) -> None:
        self._cluster = cluster
        self._options = options
        self._can_keep_offsets = can_keep_offsets
        self._show_progress = show_progress
        self._valid_settings: list[dict[str, str]] = []

    def check(self, plan: TopicPlan) -> None:
        """Complete the plan, or raise CommandError if the files, the cluster or the retention do not allow it."""
        cluster = self._cluster
        plan.keeps_offsets = self._can_keep_offsets
        topic = require_topics(cluster, [plan.name])[0] if topic_exists(cluster, plan.name) else None
        if topic is None:
            plan.values = check_creation(cluster, plan, plan.overrides) | plan.overrides
        else:
            config = read_config(cluster, plan.name)
            plan.existing_partitions = len(topic.partitions)
            plan.existing_overrides = config.overrides
            # This rejects a malformed value of --set before it is used.
            alter_configs(cluster, TOPIC, plan.name, plan.overrides, dry_run=True)
            # Its overrides are the loading settings, or those of a user who has created it.
            plan.values = config.defaults | plan.overrides

        chosen = {*plan.overrides, *self._options.changes_of(plan.name)}
        plan.kept_defaults = lost_defaults(plan.generation.effective, plan.values, chosen, plan.replicas)
        plan.overrides |= plan.kept_defaults
        plan.values |= plan.kept_defaults

        for number in range(plan.partition_count):
            plan.notices += plan.records.verify(number, self._options.skips_damaged)
            try:
                plan.partitions.append(self._check_partition(plan, number))
            except WouldExpire as error:
                raise ExpiringTopic(plan.name, error) from None
        if topic is not None:
            self._check_existing_topic(plan, topic)
        if not plan.is_complete:
            self._check_settings(
                plan, plan.kept_defaults, "the defaults of its cluster", "; --unset leaves one out"
            )
            self._check_settings(plan, plan.loading_settings, "the temporary settings")

    def _check_settings(self, plan: TopicPlan, added: Mapping[str, str], noun: str, fix: str = "") -> None:
        """Let the cluster validate settings in addition to the topic's own."""
        settings = {**plan.overrides, **added}
        # On Apache Kafka, even a dry run uses up the quota for new partitions.
        if not added or settings in self._valid_settings:
            return
        try:
            if plan.existing_partitions:
                alter_configs(self._cluster, TOPIC, plan.name, settings, dry_run=True)
            else:
                check_creation(self._cluster, plan, settings)
        except CommandError as error:
            listed = ", ".join(f"{name}={value}" for name, value in added.items())
            raise CommandError(f"{error}; a restore gives it {noun} {listed}{fix}") from error
        self._valid_settings.append(settings)

    def _check_partition(self, plan: TopicPlan, number: int) -> PartitionPlan:
        """Count a partition's records, and raise WouldExpire if retention would delete them."""
        counter = RecordCounter({each.offset for each in plan.saved_offsets if each.partition == number})
        retention_check = RetentionCheck(plan.name, limits_to_enforce(plan, self._options))
        max_merged_bytes = plan.max_merged_bytes
        newest_ms = NO_TIMESTAMP

        for chunk in plan.records.chunks(number):
            batch = chunk.batch
            if batch is None and retention_check.limits_size:
                batch = build_batch(chunk.decode(), codec=chunk.codec)
            retention_check.add(
                number, RecordChunk(number, chunk.offset, chunk.record_count, chunk.records, batch)
            )
            counter.add(chunk)
            newest_ms = max(newest_ms, max_timestamp_of(chunk))
            plan.largest_batch_bytes = max(
                plan.largest_batch_bytes, largest_batch_bytes(chunk, max_merged_bytes)
            )
            self._show_progress(f"{plan.name}-{number}: {counter.record_count:,} records checked")
        check_not_all_expired(plan, number, newest_ms)
        return PartitionPlan(plan.records.offsets(number), counter)

    def _check_existing_topic(self, plan: TopicPlan, topic: MetadataResponseTopic) -> None:
        """Accept a topic only if it has never had a record, or has only those of an earlier restore of this generation."""
        name = plan.name
        fix = "delete it, restore it under another name with --topic and --as, or leave it out with --exclude-topic"
        ends = {number: offsets.stop for number, offsets in read_offset_ranges(self._cluster, topic).items()}
        if plan.existing_partitions > plan.partition_count:
            raise CommandError(
                f"topic {name} exists with {plan.existing_partitions} partitions, and the backup has"
                f" {plan.partition_count}; {fix}"
            )

        is_loading = has_loading_mark(plan.existing_overrides)
        if any(ends.values()):
            if not (self._continues(plan, ends) if is_loading else self._is_complete(plan, ends)):
                raise CommandError(f"topic {name} exists and has other records; {fix}")
        elif not is_loading:
            for setting, value in plan.existing_overrides.items():
                if plan.overrides.get(setting) != value:
                    raise CommandError(
                        f"topic {name} exists with {setting}={value}, unlike the backup; delete it, or give"
                        f" --set {name}:{setting}={value}"
                    )

        if plan.existing_partitions < plan.partition_count:
            result = add_partitions(self._cluster, name, plan.partition_count, dry_run=True)
            require_success(result, f"cannot add partitions to topic {name}", "ALTER")

    def _continues(self, plan: TopicPlan, ends: Mapping[int, int]) -> bool:
        """Return whether the topic is left from an interrupted restore, whose kind of offsets the plan then gets."""
        plan.keeps_offsets = ORIGINAL_OFFSETS_MARK in plan.existing_overrides.items()
        if plan.keeps_offsets and not self._can_keep_offsets:
            raise CommandError(
                f"topic {plan.name} was restored in part with its original offsets, which a broker of this cluster cannot"
                " keep; upgrade that broker, or delete the topic"
            )
        return self._match(plan, ends) and all(each.restored.is_whole for each in plan.partitions)

    def _is_complete(self, plan: TopicPlan, ends: Mapping[int, int]) -> bool:
        for keeps_offsets in (True, False):
            plan.keeps_offsets = keeps_offsets
            new_ends = {number: each.new_end(keeps_offsets) for number, each in enumerate(plan.partitions)}
            if ends == new_ends and self._match(plan, ends):
                plan.is_complete = True
                break
        return plan.is_complete

    def _match(self, plan: TopicPlan, ends: Mapping[int, int]) -> bool:
        for number, end in ends.items():
            prefix = match_prefix(self._cluster, plan.name, plan.records, number, end, plan.keeps_offsets)
            if prefix is None:
                return False
            plan.partitions[number] = plan.partitions[number]._replace(existing_end=end, restored=prefix)
        return True


def read_config(cluster: Cluster, name: str) -> TopicConfig:
    config = read_configs(cluster, [name], with_defaults=True)[name]
    if isinstance(config, CommandError):
        raise CommandError(f"topic {name}: {config}")
    return config


def check_creation(cluster: Cluster, plan: TopicPlan, settings: Mapping[str, str]) -> dict[str, str]:
    """Return the effective values that the topic would have with these settings."""
    result = create_topic(
        cluster, plan.name, plan.partition_count, plan.replicas, [*settings.items()], dry_run=True
    )
    require_success(result, f"cannot create topic {plan.name}", "CREATE")
    return {each.name: each.value for each in result.configs or () if each.value is not None}


def max_timestamp_of(chunk: SavedChunk) -> int:
    if chunk.batch is not None:
        return read_header(chunk.batch).max_timestamp
    return max(each.timestamp for each in chunk.decode())


def limits_to_enforce(plan: TopicPlan, options: RestoreOptions) -> dict[str, str]:
    """Return the retention settings that no record may exceed.

    A topic usually has some records beyond its limits, and more of them have expired since the backup. The source would
    have deleted those too. So a limit counts only if it is stricter than the source's, or if deleted records are wanted.
    """
    source = plan.generation.retention
    target = Retention.from_settings(plan.values)

    def enforced(source_limit: int, target_limit: int) -> str:
        is_stricter = source_limit < 0 or target_limit < source_limit
        return str(target_limit if is_stricter or options.includes_deleted else UNLIMITED)

    return {
        "retention.ms": enforced(source.max_age_ms, target.max_age_ms),
        "retention.bytes": enforced(source.max_bytes, target.max_bytes),
    }


def check_not_all_expired(plan: TopicPlan, number: int, newest_ms: int) -> None:
    """Raise WouldExpire if the backup is so old that nothing would remain of a partition that had unexpired records."""
    max_age_ms = Retention.from_settings(plan.values).max_age_ms
    if max_age_ms < 0 or newest_ms < 0:
        return
    if plan.generation.saved_ms <= newest_ms + max_age_ms < SystemClock().now_ms():
        raise WouldExpire(
            f"all records of {plan.name}-{number} have become older than retention.ms={max_age_ms} since the backup,"
            " so the topic would delete them",
            "retention.ms",
        )
