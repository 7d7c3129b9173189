"""Check everything that a restore needs, before it changes the cluster.

While a topic is loaded, it has the *loading settings* in place of its own. They keep the timestamps, accept every saved
batch, and delete and compact nothing. The records therefore get the offsets 0, 1, 2 and so on, and a partition's end offset
shows how far an interrupted restore got. The topic gets its own settings last, after its groups' offsets. So a topic that
has all of its records and no longer the loading settings is complete, and a repeated restore does not rewind its groups.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Mapping
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from pykbroker.base.machine.clock import SystemClock
from pykbroker.base.text.words import parse_list, pluralize
from pykbroker.tools.backups.folder import BackupFolder
from pykbroker.tools.backups.manifest import Generation, SavedOffset
from pykbroker.tools.backups.saved_records import OffsetMap, SavedRecords
from pykbroker.tools.backups.source import GROUPS, TopicConfig, read_configs
from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.config_requests import TOPIC, alter_configs
from pykbroker.tools.client.errors import CommandError, require_success
from pykbroker.tools.client.partial_import import read_tails, require_prefix
from pykbroker.tools.client.record_chunks import RecordChunk
from pykbroker.tools.client.retention import UNLIMITED, Retention, RetentionCheck, WouldExpire
from pykbroker.tools.client.topic_lookup import LATEST, list_offsets, require_topics
from pykbroker.tools.client.topic_requests import add_partitions, create_topic, topic_exists
from wire.records.batch import NO_TIMESTAMP, read_header

if TYPE_CHECKING:
    from wire.messages.metadata import MetadataResponseTopic

NO_LIMIT = str((1 << 63) - 1)
POLICY = "cleanup.policy"
MIN_ISR = "min.insync.replicas"
LOADING_MARK = ("max.message.bytes", "2147483646")
"""No user chooses this value, so it identifies a topic that is being loaded."""
LOADING_SETTINGS = dict(
    (
        LOADING_MARK,
        (POLICY, "delete"),
        ("retention.ms", "-1"),
        ("retention.bytes", "-1"),
        ("message.timestamp.type", "CreateTime"),
    )
)
TIMESTAMP_LIMITS = ("message.timestamp.before.max.ms", "message.timestamp.after.max.ms")
FORMER_TIMESTAMP_LIMIT = "message.timestamp.difference.max.ms"  # before Kafka 3.6


@dataclass(frozen=True)
class RestoreOptions:
    """The options of the command. In `setting_changes`, None removes a topic's saved setting."""

    without: Collection[str]
    includes_deleted: bool
    setting_changes: Mapping[str, str | None]


@dataclass
class TopicPlan:
    """How one generation is restored as the topic `name`.

    Attributes:
        overrides: The topic's own settings after the restore.
        values: The effective values of all its settings then.
        existing_partitions: 0 if the topic does not exist.
        counts: The number of records to restore in each partition.
        restored: The number that each partition has from an interrupted restore.
        offsets: The groups' offsets in the restored topic.
        is_complete: An earlier restore has finished this topic.
    """

    name: str
    generation: Generation
    records: SavedRecords
    replicas: int
    overrides: dict[str, str]
    values: dict[str, str] = field(default_factory=dict)
    existing_partitions: int = 0
    counts: dict[int, int] = field(default_factory=dict)
    restored: dict[int, int] = field(default_factory=dict)
    offsets: list[SavedOffset] = field(default_factory=list)
    is_complete: bool = False
    notices: list[str] = field(default_factory=list)

    @property
    def partition_count(self) -> int:
        return len(self.generation.partitions)

    @property
    def loading_settings(self) -> dict[str, str]:
        limits = [name for name in TIMESTAMP_LIMITS if name in self.values]
        if not limits and FORMER_TIMESTAMP_LIMIT in self.values:
            limits = [FORMER_TIMESTAMP_LIMIT]
        return LOADING_SETTINGS | dict.fromkeys(limits, NO_LIMIT)

    def chunks(self) -> Iterator[tuple[int, RecordChunk]]:
        for number in range(self.partition_count):
            yield from ((number, chunk) for chunk in self.records.chunks(number))


def new_plan(
    cluster: Cluster, folder: BackupFolder, generation: Generation, name: str, options: RestoreOptions
) -> TopicPlan:
    """Return a plan with the topic's replicas and settings, fitted to the cluster's size."""
    changed = {**generation.overrides, **options.setting_changes}
    plan = TopicPlan(
        name=name,
        generation=generation,
        records=SavedRecords(folder, generation, options.includes_deleted),
        replicas=min(generation.replicas, len(cluster.nodes())),
        overrides={setting: value for setting, value in changed.items() if value is not None},
    )
    if plan.replicas < generation.replicas:
        plan.notices.append(
            f"Topic {name} gets {pluralize(plan.replicas, 'replica')} instead of {generation.replicas}."
        )
        min_isr = plan.overrides.get(MIN_ISR, "1")
        if min_isr.isdecimal() and int(min_isr) > plan.replicas:
            plan.overrides[MIN_ISR] = str(plan.replicas)
            plan.notices.append(f"Topic {name} gets {MIN_ISR}={plan.replicas} instead of {min_isr}.")
    return plan


def check_topic(
    cluster: Cluster, plan: TopicPlan, options: RestoreOptions, show_progress: Callable[[str], None]
) -> None:
    """Complete the plan, or raise CommandError if the files, the cluster or the retention do not allow it."""
    topic = require_topics(cluster, [plan.name])[0] if topic_exists(cluster, plan.name) else None
    config = None if topic is None else read_config(cluster, plan.name)
    if topic is None or config is None:
        check_creation(cluster, plan)
    else:
        # Its values are those of the loading settings, or of a user who has created it.
        plan.values = config.defaults | plan.overrides
        plan.existing_partitions = len(topic.partitions)
    keep_cleanup_policy(plan, options)

    for number in range(plan.partition_count):
        check_partition(plan, number, options, show_progress)
    if topic is not None and config is not None:
        check_existing_topic(cluster, plan, topic, config)


def read_config(cluster: Cluster, name: str) -> TopicConfig:
    config = read_configs(cluster, [name], with_defaults=True)[name]
    if isinstance(config, CommandError):
        raise CommandError(f"topic {name}: {config}")
    return config


def check_creation(cluster: Cluster, plan: TopicPlan) -> None:
    settings = list(plan.overrides.items())
    result = create_topic(cluster, plan.name, plan.partition_count, plan.replicas, settings, dry_run=True)
    require_success(result, f"cannot create topic {plan.name}", "CREATE")
    plan.values = {
        each.name: each.value for each in result.configs or () if each.value is not None
    } | plan.overrides


def keep_cleanup_policy(plan: TopicPlan, options: RestoreOptions) -> None:
    """Give the topic the source's default policy if this cluster has another, which would delete or compact its records."""
    saved = plan.generation.effective.get(POLICY)
    if saved is None or POLICY in options.setting_changes:
        return
    if set(parse_list(saved)) != set(parse_list(plan.values.get(POLICY, saved))):
        plan.overrides[POLICY] = saved
        plan.values[POLICY] = saved
        plan.notices.append(f"Topic {plan.name} gets {POLICY}={saved}, which was the default of its cluster.")


def check_partition(
    plan: TopicPlan, number: int, options: RestoreOptions, show_progress: Callable[[str], None]
) -> None:
    """Verify and count a partition's records, and map its groups' offsets."""
    saved_offsets = [each for each in plan.generation.offsets if each.partition == number]
    offset_map = OffsetMap({each.offset for each in saved_offsets})
    retention_check = RetentionCheck(plan.name, limits_to_enforce(plan, options))
    newest_ms = NO_TIMESTAMP

    plan.records.verify(number)
    try:
        for chunk in plan.records.chunks(number):
            retention_check.add(number, chunk)
            offset_map.add(chunk)
            newest_ms = max(newest_ms, max_timestamp_of(chunk))
            show_progress(f"{plan.name}-{number}: {offset_map.record_count:,} records checked")
        check_not_all_expired(plan, number, newest_ms)
    except WouldExpire as error:
        raise CommandError(f"{error}; give --set {error.setting}=-1, or a higher limit") from None

    plan.counts[number] = offset_map.record_count
    if GROUPS not in options.without:
        plan.offsets += [each._replace(offset=offset_map.new_offset(each.offset)) for each in saved_offsets]


def max_timestamp_of(chunk: RecordChunk) -> int:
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


def check_existing_topic(
    cluster: Cluster, plan: TopicPlan, topic: MetadataResponseTopic, config: TopicConfig
) -> None:
    """Accept a topic only if it has never had a record, or has only those of an earlier restore of this generation."""
    name = plan.name
    fix = (
        "delete it, restore it under another name with --topic and --as, or leave it out with --exclude-topic"
    )
    ends = {number: end for (_, number), end in list_offsets(cluster, [topic], LATEST).items()}
    if len(ends) < plan.existing_partitions:
        raise CommandError(f"topic {name} exists, and has a partition without a leader")
    if plan.existing_partitions > plan.partition_count:
        raise CommandError(
            f"topic {name} exists with {plan.existing_partitions} partitions, and the backup has"
            f" {plan.partition_count}; {fix}"
        )

    is_loading = LOADING_MARK in config.overrides.items()
    if any(ends.values()):
        plan.restored = ends
        plan.is_complete = not is_loading and ends == plan.counts
        if not ((is_loading or plan.is_complete) and has_only_saved_records(cluster, plan)):
            raise CommandError(f"topic {name} exists and has other records; {fix}")
    elif not is_loading:
        for setting, value in config.overrides.items():
            if plan.overrides.get(setting) != value:
                raise CommandError(
                    f"topic {name} exists with {setting}={value}, unlike the backup; delete it, or give"
                    f" --set {setting}={value}"
                )

    if not plan.is_complete:
        alter_configs(cluster, TOPIC, name, plan.overrides, dry_run=True)
    if plan.existing_partitions < plan.partition_count:
        result = add_partitions(cluster, name, plan.partition_count, dry_run=True)
        require_success(result, f"cannot add partitions to topic {name}", "ALTER")


def has_only_saved_records(cluster: Cluster, plan: TopicPlan) -> bool:
    tails = read_tails(cluster, plan.name)
    if any(end and number not in tails for number, end in plan.restored.items()):
        return False  # Its records are deleted, so nothing shows where they came from.
    try:
        require_prefix(plan.chunks(), tails, plan.name, "the backup")
    except CommandError:
        return False
    return True
