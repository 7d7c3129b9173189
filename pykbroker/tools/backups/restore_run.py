"""One run of `pykbroker restore`: check everything, and then change the cluster.

The order is topics, records, schemas, offsets, topic settings, quotas and ACLs. Each step skips what an interrupted run has
done. Quotas and ACLs come last, because they could throttle the restore or lock it out.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping, Sequence

from pykbroker.base.text.words import join_first
from pykbroker.core.security.operations import AclOperation
from pykbroker.tools.backups.folder import BackupFolder
from pykbroker.tools.backups.group_restore import GroupOffsets, require_idle, set_offsets
from pykbroker.tools.backups.manifest import Generation, Quota
from pykbroker.tools.backups.restore_plan import (
    RestoreOptions,
    TopicPlan,
    new_plan,
)
from pykbroker.tools.backups.saved_records import SavedRecords
from pykbroker.tools.backups.schemas import missing_schema_records, missing_schemas_of_topic
from pykbroker.tools.backups.source import ACLS, GROUPS, await_brokers, read_acls
from pykbroker.tools.backups.topic_check import ExpiringTopic, TopicChecker, check_creation
from pykbroker.tools.backups.topic_load import can_keep_offsets, load_topic, set_log_start_offsets
from pykbroker.tools.client.acl_requests import Acl, create_acls
from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.config_requests import TOPIC, alter_configs
from pykbroker.tools.client.errors import CommandError, require_success
from pykbroker.tools.client.permissions import require_permissions
from pykbroker.tools.client.quota_requests import alter_quotas
from pykbroker.tools.client.record_writer import RecordWriter
from pykbroker.tools.client.topic_requests import add_partitions, create_topic, reaches_size, topic_exists
from pykbroker.tools.registry.records import TOPIC as SCHEMAS_TOPIC
from pykbroker.tools.registry.topic import ensure_compacted
from wire.records.record import Record


class RestoreRun:
    """Restores generations under the names that `topics` gives them, and ACLs and quotas.

    With `used_schemas`, there is one topic, and the schemas that it uses are restored from those generations of the
    registry's, of which the last is the newest.

    Attributes:
        plans: The topics, except the registry's. `check` fills it.
        schema_records: What the registry's topic lacks.
        notices: What the user should know about those.
    """

    def __init__(
        self,
        cluster: Cluster,
        folder: BackupFolder,
        topics: Mapping[str, Generation],
        acls: Sequence[Acl],
        quotas: Sequence[Quota],
        used_schemas: Sequence[Generation],
        options: RestoreOptions,
    ) -> None:
        self.acls = acls
        self.quotas = quotas
        self.plans: list[TopicPlan] = []
        self.schema_records: list[Record] = []
        self.notices: list[str] = []
        self._cluster = cluster
        self._folder = folder
        self._topics = topics
        self._used_schemas = used_schemas
        self._options = options
        self._broker_count = 0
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
        wanted_count = max((each.replicas for each in self._topics.values()), default=1)
        self._broker_count = await_brokers(cluster, wanted_count)

        checker = TopicChecker(cluster, self._options, can_keep_offsets(cluster), show_progress)
        expiring = []
        for name, generation in self._topics.items():
            if name == generation.topic == SCHEMAS_TOPIC:
                self.schema_records = missing_schema_records(cluster, self._saved_schemas(generation))
                continue
            plan = new_plan(self._broker_count, self._folder, generation, name, self._options)
            try:
                checker.check(plan)
            except ExpiringTopic as error:
                expiring.append(error)
            self.plans.append(plan)
        if expiring:
            options = " ".join(each.option for each in expiring)
            raise CommandError(
                f"{join_first([str(each) for each in expiring], 3)}; give {options}, or a higher limit"
            )

        self._check_schemas()
        self._check_permissions()
        require_idle(cluster, self.offsets_by_group(), f", or give --without {GROUPS}")

    def _saved_schemas(self, generation: Generation) -> Iterator[Record]:
        plan = new_plan(self._broker_count, self._folder, generation, SCHEMAS_TOPIC, RestoreOptions())
        self._schemas_plan = plan
        self.notices += plan.records.verify(0, self._options.skips_damaged)
        return plan.records.decode(0)

    def _schema_history(self) -> Iterator[Record]:
        for generation in self._used_schemas:
            records = SavedRecords(self._folder, generation, includes_deleted=True)
            notices = records.verify(0, self._options.skips_damaged)
            self.notices += [each for each in notices if each not in self.notices]
            yield from records.decode(0)

    def _check_schemas(self) -> None:
        if self._used_schemas:
            (plan,) = self.plans
            records = (
                record for number in range(plan.partition_count) for record in plan.records.decode(number)
            )
            saved = self._saved_schemas(self._used_schemas[-1])
            self.schema_records = missing_schemas_of_topic(
                self._cluster, saved, self._schema_history(), plan.generation.topic, records
            )
            if not self.schema_records:
                self._schemas_plan = None
        if self._schemas_plan is not None and not topic_exists(self._cluster, SCHEMAS_TOPIC):
            check_creation(self._cluster, self._schemas_plan, self._schemas_plan.overrides)

    def _unfinished_plans(self) -> list[TopicPlan]:
        return [each for each in self.plans if not each.is_complete]

    def offsets_by_group(self) -> GroupOffsets:
        """Return the offsets that the restore sets."""
        groups = defaultdict(list)
        for plan in self._unfinished_plans():
            for offset in plan.new_offsets():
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

    def execute(self, show_progress: Callable[[str], None], notify: Callable[[str], None]) -> None:
        cluster = self._cluster
        plans = self._unfinished_plans()
        for plan in plans:
            self._prepare_topic(plan, plan.overrides | plan.loading_settings)
            load_topic(cluster, plan, show_progress)
            try:
                set_log_start_offsets(cluster, plan)
            except CommandError as error:
                if not error.is_unauthorized:
                    raise
                notify(f"The partitions of {plan.name} begin with unused offsets: {error}")
        if self._schemas_plan is not None:
            self._write_schemas(self._schemas_plan)
        set_offsets(cluster, self.offsets_by_group())
        for plan in plans:
            alter_configs(cluster, TOPIC, plan.name, dict.fromkeys(plan.loading_settings) | plan.overrides)
        self._set_quotas(dry_run=False)
        if self.acls:
            create_acls(cluster, self.acls)

    def _prepare_topic(self, plan: TopicPlan, settings: Mapping[str, str]) -> None:
        """Create the topic or adapt the existing one, and wait until the metadata has all its partitions."""
        cluster = self._cluster
        name = plan.name
        if plan.existing_partitions < plan.partition_count:
            await_brokers(cluster, plan.replicas)
        if not plan.existing_partitions:
            created = create_topic(cluster, name, plan.partition_count, plan.replicas, list(settings.items()))
            require_success(created, f"cannot create topic {name}", "CREATE")
        else:
            alter_configs(cluster, TOPIC, name, dict.fromkeys(plan.existing_overrides) | dict(settings))
            if plan.existing_partitions < plan.partition_count:
                added = add_partitions(cluster, name, plan.partition_count)
                require_success(added, f"cannot add partitions to topic {name}", "ALTER")

        if not reaches_size(cluster, name, plan.partition_count):
            raise CommandError(
                f"the metadata of topic {name} does not show its {plan.partition_count} partitions"
            )

    def _write_schemas(self, plan: TopicPlan) -> None:
        if not topic_exists(self._cluster, plan.name):
            self._prepare_topic(plan, plan.overrides)
        ensure_compacted(self._cluster, plan.name)
        if self.schema_records:
            RecordWriter(self._cluster, plan.name).write_records(0, self.schema_records)

    def _set_quotas(self, dry_run: bool) -> None:
        for entity, values in self.quotas:
            alter_quotas(self._cluster, entity, {name: str(value) for name, value in values.items()}, dry_run)
