"""One run of `pykbroker restore`: check everything, and then change the cluster.

The order is topics, records, schemas, offsets, topic settings, quotas and ACLs. Each step skips what an interrupted run has
done. Quotas and ACLs come last, because they could throttle the restore or lock it out.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Callable, Mapping, Sequence

from pykbroker.base.text.words import join_first
from pykbroker.core.security.operations import AclOperation
from pykbroker.tools.backups.folder import BackupFolder
from pykbroker.tools.backups.manifest import Generation, Quota, SavedOffset
from pykbroker.tools.backups.permissions import require_permissions
from pykbroker.tools.backups.restore_plan import (
    RestoreOptions,
    TopicPlan,
    check_creation,
    check_topic,
    new_plan,
)
from pykbroker.tools.backups.saved_records import merge_small
from pykbroker.tools.backups.schemas import missing_schema_records
from pykbroker.tools.backups.source import ACLS, GROUPS, read_acls
from pykbroker.tools.client.acl_requests import Acl, create_acls
from pykbroker.tools.client.cluster import Cluster, attempts
from pykbroker.tools.client.config_requests import TOPIC, alter_configs
from pykbroker.tools.client.errors import CommandError, require_success
from pykbroker.tools.client.group_descriptions import list_all_groups
from pykbroker.tools.client.group_offsets import commit
from pykbroker.tools.client.group_requests import DEAD
from pykbroker.tools.client.partial_import import skip_imported
from pykbroker.tools.client.quota_requests import alter_quotas
from pykbroker.tools.client.record_writer import BATCH_BYTES, RecordWriter
from pykbroker.tools.client.share_group_requests import set_start_offsets
from pykbroker.tools.client.topic_lookup import LATEST, list_offsets, topic_metadata
from pykbroker.tools.client.topic_requests import add_partitions, create_topic, topic_exists
from pykbroker.tools.registry.records import TOPIC as SCHEMAS_TOPIC
from pykbroker.tools.registry.topic import ensure_compacted
from wire.records.batch import HEADER_SIZE
from wire.records.record import Record

IDLE_STATES = ("Empty", DEAD, "")  # Old brokers report no state.
LEADER_WAIT_MS = 60_000


class RestoreRun:
    """Restores generations under the names that `topics` gives them, and ACLs and quotas.

    Attributes:
        plans: The topics, except the registry's. `check` fills it.
        schema_records: What the registry's topic lacks.
    """

    def __init__(
        self,
        cluster: Cluster,
        folder: BackupFolder,
        topics: Mapping[str, Generation],
        acls: Sequence[Acl],
        quotas: Sequence[Quota],
        options: RestoreOptions,
    ) -> None:
        self.acls = acls
        self.quotas = quotas
        self.plans: list[TopicPlan] = []
        self.schema_records: list[Record] = []
        self._cluster = cluster
        self._folder = folder
        self._topics = topics
        self._options = options
        self._schemas_plan: TopicPlan | None = None

    def check(self, show_progress: Callable[[str], None]) -> None:
        """Raise CommandError or OSError if anything cannot be restored. This changes nothing."""
        cluster = self._cluster
        if self.acls and read_acls(cluster) is None:
            raise CommandError(
                "the backup has ACLs, and this cluster has no authorizer to enforce them;"
                f" set authorizer.class.name on its brokers, or give --without {ACLS}"
            )
        self._set_quotas(dry_run=True)

        for name, generation in self._topics.items():
            if name == generation.topic == SCHEMAS_TOPIC:
                self._check_schemas(generation)
            else:
                plan = new_plan(cluster, self._folder, generation, name, self._options)
                check_topic(cluster, plan, self._options, show_progress)
                self.plans.append(plan)
        self._check_permissions()
        self._check_groups()

    def _check_schemas(self, generation: Generation) -> None:
        options = RestoreOptions(without=(), includes_deleted=False, setting_changes={})
        plan = self._schemas_plan = new_plan(self._cluster, self._folder, generation, SCHEMAS_TOPIC, options)
        plan.records.verify(0)
        saved = (record for chunk in plan.records.chunks(0) for record in chunk.decode())
        self.schema_records = missing_schema_records(self._cluster, saved)
        if not topic_exists(self._cluster, SCHEMAS_TOPIC):
            check_creation(self._cluster, plan)

    def _unfinished_plans(self) -> list[TopicPlan]:
        return [each for each in self.plans if not each.is_complete]

    def offsets_by_group(self) -> dict[str, list[tuple[str, SavedOffset]]]:
        """Return the offsets that the restore sets, each with its topic."""
        groups = defaultdict(list)
        for plan in self._unfinished_plans():
            for offset in plan.offsets:
                groups[offset.group].append((plan.name, offset))
        return groups

    def _check_permissions(self) -> None:
        # Commits need READ, and so does a restore that continues after an interruption.
        needed = (AclOperation.WRITE, AclOperation.READ, AclOperation.ALTER_CONFIGS)
        names = [each.name for each in self._unfinished_plans()]
        if self.schema_records:
            names.append(SCHEMAS_TOPIC)
        topics = dict.fromkeys(names, needed)
        require_permissions(self._cluster, topics, self.offsets_by_group(), creates_acls=bool(self.acls))

    def _check_groups(self) -> None:
        groups = self.offsets_by_group()
        if not groups:
            return
        listed = list_all_groups(self._cluster)
        if active := [each.name for each in listed if each.name in groups and each.state not in IDLE_STATES]:
            raise CommandError(
                f"the offsets of a group can be set only while it has no members; stop the consumers of"
                f" {join_first(active)}, or give --without {GROUPS}"
            )

    def execute(self, show_progress: Callable[[str], None]) -> None:
        cluster = self._cluster
        plans = self._unfinished_plans()
        for plan in plans:
            self._prepare_topic(plan, plan.loading_settings)
            self._load(plan, show_progress)
        if self._schemas_plan is not None:
            self._write_schemas(self._schemas_plan)
        self._set_offsets()
        for plan in plans:
            alter_configs(cluster, TOPIC, plan.name, dict.fromkeys(plan.loading_settings) | plan.overrides)
        self._set_quotas(dry_run=False)
        if self.acls:
            create_acls(cluster, self.acls)

    def _prepare_topic(self, plan: TopicPlan, settings: Mapping[str, str]) -> None:
        """Create the topic or adapt the existing one, and wait until all its leaders serve requests."""
        cluster = self._cluster
        name = plan.name
        if not plan.existing_partitions:
            created = create_topic(cluster, name, plan.partition_count, plan.replicas, list(settings.items()))
            require_success(created, f"cannot create topic {name}", "CREATE")
        else:
            alter_configs(cluster, TOPIC, name, settings)
            if plan.existing_partitions < plan.partition_count:
                added = add_partitions(cluster, name, plan.partition_count)
                require_success(added, f"cannot add partitions to topic {name}", "ALTER")

        for _ in attempts(LEADER_WAIT_MS):
            topics = list(topic_metadata(cluster, [name]).values())
            if len(list_offsets(cluster, topics, LATEST, skip_errors=True)) == plan.partition_count:
                return
        raise CommandError(f"topic {name} still has a partition without a leader")

    def _load(self, plan: TopicPlan, show_progress: Callable[[str], None]) -> None:
        total_count = sum(plan.counts.values())
        done_count = sum(plan.restored.values())
        # Followers and the log cleaner still read the batches when the topic has its own limits.
        limits = [int(plan.values.get(name, BATCH_BYTES)) for name in ("max.message.bytes", "segment.bytes")]
        max_bytes = min(BATCH_BYTES, *limits) - HEADER_SIZE

        ends = Counter(plan.restored)

        def check_stored(number: int, offset: int, count: int) -> None:
            if offset != ends[number]:
                raise CommandError(
                    f"another producer writes to {plan.name}, so its groups' offsets would be wrong; stop that"
                    " producer, delete the topic, and restore again"
                )
            if writer.has_replaced_timestamps:
                raise CommandError(
                    f"the broker has replaced timestamps in {plan.name}; delete the topic, and restore again"
                )
            ends[number] += count

        writer = RecordWriter(self._cluster, plan.name, on_stored=check_stored, max_batch_bytes=max_bytes)
        for number in range(plan.partition_count):
            saved = ((number, chunk) for chunk in plan.records.chunks(number))
            missing = (chunk for _, chunk in skip_imported(saved, plan.restored))
            for chunk in merge_small(missing, max_bytes):
                writer.write_chunk(number, chunk)
                done_count += chunk.count
                show_progress(f"{plan.name}: {done_count:,} records, {done_count * 100 // total_count} %")
        writer.flush()

    def _write_schemas(self, plan: TopicPlan) -> None:
        if not topic_exists(self._cluster, plan.name):
            self._prepare_topic(plan, plan.overrides)
        ensure_compacted(self._cluster, plan.name)
        if self.schema_records:
            RecordWriter(self._cluster, plan.name).write_records(0, self.schema_records)

    def _set_offsets(self) -> None:
        for group, rows in self.offsets_by_group().items():
            offsets = {(topic, each.partition): each.offset for topic, each in rows}
            metadata = {(topic, each.partition): each.metadata for topic, each in rows}
            _, first = rows[0]
            try:
                if first.is_share_group:
                    set_start_offsets(self._cluster, group, offsets)
                else:
                    commit(self._cluster, group, offsets, metadata=metadata)
            except CommandError as error:
                raise CommandError(
                    f"cannot set the offsets of group {group}: {error}", error.exit_code
                ) from error

    def _set_quotas(self, dry_run: bool) -> None:
        for entity, values in self.quotas:
            alter_quotas(self._cluster, entity, {name: str(value) for name, value in values.items()}, dry_run)
