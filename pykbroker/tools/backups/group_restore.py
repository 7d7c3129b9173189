"""Set the saved offsets of groups. `restore --group` does only that, in topics that already have their records."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Mapping, Sequence

from pykbroker.base.text.words import closest_name, join_first
from pykbroker.tools.backups.folder import BackupFolder
from pykbroker.tools.backups.manifest import Generation, SavedOffset
from pykbroker.tools.backups.restore_plan import PartitionPlan, RestoreOptions
from pykbroker.tools.backups.restored_records import match_prefix
from pykbroker.tools.backups.saved_records import RecordCounter, SavedRecords
from pykbroker.tools.backups.source import read_offset_ranges
from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.errors import CommandError
from pykbroker.tools.client.group_descriptions import list_all_groups
from pykbroker.tools.client.group_offsets import commit
from pykbroker.tools.client.group_requests import DEAD
from pykbroker.tools.client.share_group_requests import set_start_offsets
from pykbroker.tools.client.topic_lookup import format_topic_id, require_topics
from pykbroker.tools.client.topic_requests import topic_exists

IDLE_STATES = ("Empty", DEAD, "")  # Old brokers report no state.

GroupOffsets = dict[str, list[tuple[str, SavedOffset]]]
"""The offsets of each group, each with its topic."""


def require_idle(cluster: Cluster, groups: Collection[str], fix: str = "") -> None:
    if not groups:
        return
    listed = list_all_groups(cluster)
    if active := [each.name for each in listed if each.name in groups and each.state not in IDLE_STATES]:
        raise CommandError(
            f"the offsets of a group can be set only while it has no members; stop the consumers of"
            f" {join_first(active)}{fix}"
        )


def set_offsets(cluster: Cluster, groups: GroupOffsets) -> None:
    for group, rows in groups.items():
        offsets = {(topic, each.partition): each.offset for topic, each in rows}
        metadata = {(topic, each.partition): each.metadata for topic, each in rows}
        _, first = rows[0]
        try:
            if first.is_share_group:
                set_start_offsets(cluster, group, offsets)
            else:
                commit(cluster, group, offsets, metadata=metadata)
        except CommandError as error:
            raise CommandError(
                f"cannot set the offsets of group {group}: {error}", error.exit_code
            ) from error


def find_offsets(
    cluster: Cluster,
    folder: BackupFolder,
    topics: Mapping[str, Generation],
    groups: Collection[str],
    options: RestoreOptions,
) -> GroupOffsets:
    """Return where these groups continue in the cluster's topics, also if the source had deleted their offsets."""
    saved_groups = {each.group for generation in topics.values() for each in generation.offsets}
    for group in groups:
        if group not in saved_groups:
            closest = closest_name(group, saved_groups)
            hint = f"; did you mean {closest}?" if closest else ""
            raise CommandError(f"the backup has no offsets of group {group} in the chosen topics{hint}")

    found: GroupOffsets = defaultdict(list)
    for name, generation in topics.items():
        if saved := [each for each in generation.offsets if each.group in groups]:
            for offset in translate_offsets(cluster, folder, name, generation, saved, options):
                found[offset.group].append((name, offset))
    return found


def translate_offsets(
    cluster: Cluster,
    folder: BackupFolder,
    name: str,
    generation: Generation,
    saved: Sequence[SavedOffset],
    options: RestoreOptions,
) -> list[SavedOffset]:
    """Return the offsets for the topic `name`, which must be the saved topic or the result of its restore."""
    fix = "restore it first, or leave it out with --exclude-topic"
    if not topic_exists(cluster, name):
        raise CommandError(f"topic {name} does not exist; {fix}")
    (topic,) = require_topics(cluster, [name])
    existing = read_offset_ranges(cluster, topic)
    numbers = range(len(generation.partitions))
    if len(existing) < len(numbers):
        raise CommandError(f"topic {name} has fewer partitions than in the backup; {fix}")

    is_same_topic = generation.topic_id is not None and generation.topic_id == format_topic_id(topic)
    has_saved_ends = all(
        existing[number].stop >= generation.partitions[number].end_offset for number in numbers
    )
    if is_same_topic and has_saved_ends and generation.end_reason is None:
        return list(saved)

    records = SavedRecords(folder, generation, options.includes_deleted)
    partitions = []
    for number in numbers:
        records.verify(number, options.skips_damaged)
        counter = RecordCounter({each.offset for each in saved if each.partition == number})
        for chunk in records.chunks(number):
            counter.add(chunk)
        partitions.append(PartitionPlan(records.offsets(number), counter))

    def matches(number: int, keeps_offsets: bool) -> bool:
        end = partitions[number].new_end(keeps_offsets)
        if end > existing[number].stop:
            return False
        return match_prefix(cluster, name, records, number, end, keeps_offsets) is not None

    for keeps_offsets in (True, False):
        if not all(matches(number, keeps_offsets) for number in numbers):
            continue

        translated = []
        for committed in saved:
            new_offset = partitions[committed.partition].new_offset(committed.offset, keeps_offsets)
            log_start_offset = existing[committed.partition].start
            translated.append(committed._replace(offset=max(new_offset, log_start_offset)))
        return translated
    raise CommandError(
        f"topic {name} does not have the saved records, so their offsets mean nothing there; {fix}"
    )
