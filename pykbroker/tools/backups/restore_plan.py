"""The options of a restore, and how it restores each topic. topic_check.py completes the plans."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from typing import NamedTuple

from pykbroker.base.text.words import pluralize
from pykbroker.tools.backups.folder import BackupFolder
from pykbroker.tools.backups.manifest import Generation, SavedOffset
from pykbroker.tools.backups.restore_settings import (
    BATCH_LIMITS,
    loading_settings,
)
from pykbroker.tools.backups.restored_records import Prefix
from pykbroker.tools.backups.saved_records import RecordCounter, SavedRecords
from pykbroker.tools.backups.source import GROUPS, MIN_ISR
from pykbroker.tools.client.record_writer import BATCH_BYTES
from wire.records.batch import HEADER_SIZE

NOTHING_RESTORED = Prefix(record_count=0, next_offset=0, is_whole=True)


@dataclass(frozen=True)
class RestoreOptions:
    """The options of the command.

    Attributes:
        setting_changes: A name is a setting of all topics, or TOPIC:SETTING. None leaves out the saved value.
    """

    without: Collection[str] = ()
    includes_deleted: bool = False
    skips_damaged: bool = False
    setting_changes: Mapping[str, str | None] = field(default_factory=dict)

    def changes_of(self, topic: str) -> dict[str, str | None]:
        general = {name: value for name, value in self.setting_changes.items() if ":" not in name}
        prefix = f"{topic}:"
        return general | {
            name.removeprefix(prefix): value
            for name, value in self.setting_changes.items()
            if name.startswith(prefix)
        }


class PartitionPlan(NamedTuple):
    """The saved records of a partition, and how far an earlier restore got.

    Attributes:
        offsets: The original ones.
        counter: It knows the offsets of the partition's groups.
        existing_end: The partition's end offset in the cluster.
    """

    offsets: range
    counter: RecordCounter
    existing_end: int = 0
    restored: Prefix = NOTHING_RESTORED

    def new_offset(self, offset: int, keeps_offsets: bool) -> int:
        """Return where a group continues that had this offset."""
        if keeps_offsets:
            return min(max(offset, self.offsets.start), self.offsets.stop)
        return self.counter.count_before(offset)

    def new_end(self, keeps_offsets: bool) -> int:
        return self.offsets.stop if keeps_offsets else self.counter.record_count


@dataclass
class TopicPlan:
    """How one generation is restored as the topic `name`.

    Attributes:
        overrides: The topic's own settings after the restore.
        values: The effective values of all its settings then.
        kept_defaults: The overrides that were defaults of the source.
        existing_partitions: 0 if the topic does not exist.
        existing_overrides: The own settings of the topic that exists.
        saved_offsets: The groups' offsets that are restored, as they were in the source.
        is_complete: An earlier restore has finished this topic.
    """

    name: str
    generation: Generation
    records: SavedRecords
    replicas: int
    overrides: dict[str, str]
    keeps_offsets: bool = False
    values: dict[str, str] = field(default_factory=dict)
    kept_defaults: dict[str, str] = field(default_factory=dict)
    existing_partitions: int = 0
    existing_overrides: dict[str, str] = field(default_factory=dict)
    partitions: list[PartitionPlan] = field(default_factory=list)
    largest_batch_bytes: int = 0
    saved_offsets: list[SavedOffset] = field(default_factory=list)
    is_complete: bool = False
    notices: list[str] = field(default_factory=list)

    @property
    def partition_count(self) -> int:
        return len(self.generation.partitions)

    @property
    def record_count(self) -> int:
        return sum(each.counter.record_count for each in self.partitions)

    @property
    def restored_count(self) -> int:
        return sum(each.restored.record_count for each in self.partitions)

    @property
    def max_merged_bytes(self) -> int:
        return (
            min(BATCH_BYTES, *(int(self.values.get(name, BATCH_BYTES)) for name in BATCH_LIMITS))
            - HEADER_SIZE
        )

    @property
    def loading_settings(self) -> dict[str, str]:
        # Compression can make a merged batch a little larger.
        merged_bytes = self.max_merged_bytes * 5 // 4 + 256
        return loading_settings(self.values, max(self.largest_batch_bytes, merged_bytes), self.keeps_offsets)

    def new_offsets(self) -> list[SavedOffset]:
        return [
            each._replace(offset=self.partitions[each.partition].new_offset(each.offset, self.keeps_offsets))
            for each in self.saved_offsets
        ]


def new_plan(
    broker_count: int, folder: BackupFolder, generation: Generation, name: str, options: RestoreOptions
) -> TopicPlan:
    """Return a plan with the topic's replicas and settings, fitted to the cluster's size."""
    changed = {**generation.overrides, **options.changes_of(name)}
    plan = TopicPlan(
        name=name,
        generation=generation,
        records=SavedRecords(folder, generation, options.includes_deleted),
        replicas=min(generation.replicas, broker_count),
        overrides={setting: value for setting, value in changed.items() if value is not None},
    )
    if GROUPS not in options.without:
        plan.saved_offsets = [
            each for each in generation.offsets if each.deleted_ms is None or options.includes_deleted
        ]
    if plan.replicas < generation.replicas:
        plan.notices.append(
            f"Topic {name} gets {pluralize(plan.replicas, 'replica')} instead of {generation.replicas}."
        )
        min_isr = plan.overrides.get(MIN_ISR, "1")
        if min_isr.isdecimal() and int(min_isr) > plan.replicas:
            plan.overrides[MIN_ISR] = str(plan.replicas)
            plan.notices.append(f"Topic {name} gets {MIN_ISR}={plan.replicas} instead of {min_isr}.")
    return plan
