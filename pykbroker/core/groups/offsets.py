"""Commits, fetches, deletes and expires offsets. Kafka counterpart: OffsetMetadataManager.

A commit for an unknown group, from an admin client or a consumer without group management, creates a *simple* group: an
empty classic group without a protocol type.

Offsets are keyed by topic name, so two rules keep those of a deleted topic from applying to a new topic with its name:

1. A coordinator that sees the deletion writes tombstones for the committed and the pending offsets.
2. Each offset stores its topic's ID, and a fetch ignores an offset with another ID. This covers a deletion that no
   coordinator saw. An offset without an ID counts as valid until offset_migration.py has given it one.
"""

from __future__ import annotations

from collections.abc import Container, Iterator, Mapping

from pykbroker.core.cluster.image import TopicImage
from pykbroker.core.coordinator_machine import TransactionBatch
from pykbroker.core.groups.commands import (
    CommitOffsets,
    CommitResult,
    DeleteOffsets,
    FetchedOffset,
    FetchOffsets,
)
from pykbroker.core.groups.commit_size import CommitSize
from pykbroker.core.groups.decision_context import DecisionContext
from pykbroker.core.groups.group import Group
from pykbroker.core.groups.pending_offsets import GroupPartition, PendingOffsets
from pykbroker.core.groups.records import OffsetRecord, StoredOffset
from wire.errors import ErrorCode

MAX_TIMESTAMP_MS = 2**63 - 1
TopicOffsets = dict[str, dict[int, StoredOffset]]  # Keyed by topic, then by partition.

_new_tuple = tuple.__new__  # saves a function call compared with the NamedTuple constructor


class Offsets:
    """The committed offsets of a coordinator shard, and the pending offsets of open transactions."""

    def __init__(self) -> None:
        self.by_group: dict[str, TopicOffsets] = {}
        self.pending = PendingOffsets()

    def apply_pending(self, record: OffsetRecord, producer_id: int) -> None:
        """Apply a record that takes effect when the producer's transaction commits."""
        self.pending.add(record[:3], record.stored, producer_id)

    def end_transaction(self, producer_id: int, committed: bool) -> None:
        if committed:
            for key, stored in self.pending.commit(producer_id):
                self._put(key, stored)
        else:
            self.pending.abort(producer_id)

    def apply(self, record: OffsetRecord) -> None:
        key = record[:3]
        stored = record.stored
        if stored is not None:
            self.pending.supersede(key)
            self._put(key, stored)
        else:
            self.pending.drop(key)
            self._remove(key)

    def _put(self, key: GroupPartition, stored: StoredOffset) -> None:
        group_id, topic, partition = key
        try:
            self.by_group[group_id][topic][partition] = stored
        except KeyError:
            self.by_group.setdefault(group_id, {})[topic] = {partition: stored}

    def _remove(self, key: GroupPartition) -> None:
        group_id, topic, partition = key
        topics = self.by_group.get(group_id)
        if topics is None or topic not in topics:
            return
        topics[topic].pop(partition, None)
        if not topics[topic]:
            del topics[topic]
        if not topics:
            del self.by_group[group_id]

    def of_group(self, group_id: str) -> TopicOffsets:
        return self.by_group.get(group_id, {})

    def tombstones(self, group_id: str, topics: Container[str] | None = None) -> Iterator[OffsetRecord]:
        """Yield tombstones for the group's committed and pending offsets, optionally only for some topics."""
        committed = self.of_group(group_id)
        for topic, partitions in committed.items():
            if topics is None or topic in topics:
                for partition in partitions:
                    yield OffsetRecord(group_id, topic, partition, None)
        for topic, partition in list(self.pending.partitions_of(group_id)):
            if (topics is None or topic in topics) and partition not in committed.get(topic, {}):
                yield OffsetRecord(group_id, topic, partition, None)

    def tombstones_of_topics(
        self, deleted: Container[str], existing: Mapping[str, TopicImage]
    ) -> Iterator[OffsetRecord]:
        """Yield tombstones for all groups' offsets of deleted topics.

        A partition that already has an offset for a new topic with the same name keeps it.
        """
        for group_id in {**self.by_group, **dict.fromkeys(self.pending.group_ids)}:
            for tombstone in self.tombstones(group_id, deleted):
                successor = existing.get(tombstone.topic)
                if successor is None or successor.topic_id not in self._topic_ids(tombstone[:3]):
                    yield tombstone

    def _topic_ids(self, key: GroupPartition) -> set[bytes]:
        group_id, topic, partition = key
        committed = self.of_group(group_id).get(topic, {}).get(partition)
        return {each.topic_id for each in (committed, *self.pending.offsets_of(key)) if each is not None}


# --- commit -----------------------------------------------------------------------------------------------------------


def commit_offsets(ctx: DecisionContext, command: CommitOffsets) -> CommitResult:
    """Write the offsets of a commit that the group has already validated."""
    rules = ctx.rules
    max_bytes = rules.max_batch_bytes()
    sizes = CommitSize(command.group_id, command.retention_ms != -1, rules.offset_value_version)
    results: list[ErrorCode] = []
    records: list[OffsetRecord] = []
    expires_ms = (
        -1 if command.retention_ms == -1 else min(ctx.now_ms + command.retention_ms, MAX_TIMESTAMP_MS)
    )
    for topic, partition, offset, leader_epoch, metadata, timestamp_ms, topic_id in command.offsets:
        text = metadata or ""
        if len(text) > rules.offset_metadata_max_bytes:
            results.append(ErrorCode.OFFSET_METADATA_TOO_LARGE)
            continue
        results.append(ErrorCode.NONE)
        committed_ms = ctx.now_ms if timestamp_ms == -1 else timestamp_ms
        stored = _new_tuple(StoredOffset, (offset, leader_epoch, text, committed_ms, expires_ms, topic_id))
        records.append(_new_tuple(OffsetRecord, (command.group_id, topic, partition, stored)))
        sizes.add(topic, text)
        if sizes.total > max_bytes:
            return ErrorCode.INVALID_COMMIT_OFFSET_SIZE
    if command.producer is None:
        ctx.out.records.extend(records)
    elif records:
        ctx.out.batches.append(TransactionBatch(command.producer, tuple(records)))
    return results


# --- fetch ------------------------------------------------------------------------------------------------------------


def fetch(offsets: Offsets, command: FetchOffsets) -> list[FetchedOffset]:
    """Return the requested offsets. An unknown group is treated as one without offsets."""
    committed = offsets.of_group(command.group_id)
    topics = command.topics
    existing = command.existing
    if topics is None:
        topics = tuple(
            (topic, tuple(current_offsets(partitions, existing.get(topic))))
            for topic, partitions in committed.items()
        )
    results: list[FetchedOffset] = []
    for topic, requested in topics:
        partitions = committed.get(topic, {})
        topic_image = existing.get(topic)
        for partition in requested:
            stored = partitions.get(partition)
            if command.requires_stable and (command.group_id, topic, partition) in offsets.pending:
                results.append(FetchedOffset(topic, partition, is_unstable=True))
            elif stored is None or stored.is_stale(topic_image):
                results.append(FetchedOffset(topic, partition))
            else:
                results.append(to_fetched_offset(topic, partition, stored))
    return results


def current_offsets(partitions: Mapping[int, StoredOffset], topic: TopicImage | None) -> dict[int, int]:
    """Return a topic's offsets by partition, without those of a deleted topic that had its name."""
    return {index: stored.offset for index, stored in partitions.items() if not stored.is_stale(topic)}


def to_fetched_offset(topic: str, partition: int, stored: StoredOffset) -> FetchedOffset:
    return FetchedOffset(topic, partition, stored.offset, stored.leader_epoch, stored.metadata)


# --- delete and expire ------------------------------------------------------------------------------------------------


def delete(
    ctx: DecisionContext, group: Group, offsets: Offsets, command: DeleteOffsets
) -> ErrorCode | list[ErrorCode]:
    """Delete the offsets of topics that the group does not subscribe to (KIP-496)."""
    if group.has_unknown_subscriptions:
        return ErrorCode.NON_EMPTY_GROUP
    committed = offsets.of_group(command.group_id)
    results: list[ErrorCode] = []
    for topic, partitions in command.topics:
        if group.is_subscribed_to(topic):
            results.append(ErrorCode.GROUP_SUBSCRIBED_TO_TOPIC)
            continue
        results.append(ErrorCode.NONE)
        for partition in partitions:
            key = command.group_id, topic, partition
            if partition in committed.get(topic, {}) or key in offsets.pending:
                ctx.out.records.append(OffsetRecord(command.group_id, topic, partition, None))
    return results


def expire_offsets(ctx: DecisionContext, group: Group, offsets: Offsets) -> bool:
    """Write tombstones for the group's expired offsets (KIP-211), and return whether no offsets remain."""
    group_id = group.group_id
    if offsets.pending.partitions_of(group_id):
        return False
    all_expired = True
    for topic, partitions in offsets.of_group(group_id).items():
        is_used = group.uses_offsets_of(topic)
        for partition, stored in partitions.items():
            since_ms = group.retention_start_ms
            if is_used or not is_expired(
                ctx, stored, stored.commit_timestamp_ms if since_ms == -1 else since_ms
            ):
                all_expired = False
            else:
                ctx.out.records.append(OffsetRecord(group_id, topic, partition, None))
    return all_expired


def is_expired(ctx: DecisionContext, stored: StoredOffset, base_ms: int) -> bool:
    if stored.expire_timestamp_ms != -1:
        return ctx.now_ms >= stored.expire_timestamp_ms
    return ctx.now_ms - base_ms >= ctx.rules.offsets_retention_ms
