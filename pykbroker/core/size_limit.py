"""Which segments give way when a log directory exceeds `pykbroker.log.dir.max.bytes`. Kafka has no counterpart.

Deleting the oldest records of all topics would remove old orders and keep a debug logger's fresh junk. So the largest topic
loses the first segment of its largest partition, and that is repeated until the directory is one *step* below its limit.
No clock is involved, so the brokers of a cluster come to nearly the same result, and a command can predict it.

A topic is *protected* if it is internal or compacted, or has unlimited retention. It never loses records. If such a topic is
what fills the directory, deleting all others would only delay its rejection. So a topic also stays as it is while the
largest protected one is at least PROTECTED_RATIO times as large.

There is one exception, or a runaway producer could get a large protected topic rejected: the topic that is filling the
directory at the moment gives way however small it is. It does so only if the directory would otherwise stay above its
limit, and gets within it that way. So a plan that suffices without the exception is the one that a command predicts.

Examples, with a limit of 64 MB and so a step of 2 MB:

    orders    debug    audit (protected)    result
    5 MB      60 MB                         debug loses 3 MB
    5 MB      30 MB    30 MB                debug loses 3 MB
    5 MB               60 MB                nothing is deleted, and the plan does not suffice
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Container, Mapping, Sequence
from heapq import heapify, heappop, heappush
from typing import NamedTuple

from pykbroker.base.partition_ids import TopicPartition
from pykbroker.core.cluster.topics import is_internal

SETTING = "pykbroker.log.dir.max.bytes"
STEPS = 32  # A step is this fraction of the limit.
PROTECTED_RATIO = 4


class DeletionPlan(NamedTuple):
    """The number of segments that each log loses, and whether the directory is within its limit afterwards."""

    segment_counts: Mapping[TopicPartition, int]
    suffices: bool


def is_protected(
    topic: str, cleanup_policy: Collection[str], retention_ms: int, retention_bytes: int
) -> bool:
    is_unlimited = "delete" not in cleanup_policy or (retention_ms < 0 and retention_bytes < 0)
    return is_unlimited or "compact" in cleanup_policy or is_internal(topic)


def plan_deletion(
    segment_sizes: Mapping[TopicPartition, Sequence[int]],
    protected: Container[str],
    limit_bytes: int,
    growing: str | None = None,
) -> DeletionPlan:
    """Plan the deletion for one directory.

    Args:
        segment_sizes: The segments of each of its logs, oldest first.
        growing: The topic that has got most of the latest writes.
    """
    plan = _plan_largest_first(segment_sizes, protected, limit_bytes, growing=None)
    if plan.suffices or growing is None:
        return plan
    plan_with_growing = _plan_largest_first(segment_sizes, protected, limit_bytes, growing)
    return plan_with_growing if plan_with_growing.suffices else plan


def _plan_largest_first(
    segment_sizes: Mapping[TopicPartition, Sequence[int]],
    protected: Container[str],
    limit_bytes: int,
    growing: str | None,
) -> DeletionPlan:
    # Both kinds of heap hold negated sizes, so that the largest comes first.
    partition_heaps: dict[str, list[tuple[int, int]]] = {}
    topic_sizes: Counter[str] = Counter()
    for (topic, index), sizes in segment_sizes.items():
        log_size = sum(sizes)
        topic_sizes[topic] += log_size
        heappush(partition_heaps.setdefault(topic, []), (-log_size, index))
    total = topic_sizes.total()
    if total <= limit_bytes:
        return DeletionPlan({}, suffices=True)

    largest_protected = max((size for topic, size in topic_sizes.items() if topic in protected), default=0)
    topic_heap = [(-size, topic) for topic, size in topic_sizes.items() if topic not in protected]
    heapify(topic_heap)
    segment_counts: Counter[TopicPartition] = Counter()
    while topic_heap and total > limit_bytes - limit_bytes // STEPS:
        _, topic = heappop(topic_heap)
        min_size = 0 if topic == growing else largest_protected // PROTECTED_RATIO
        if topic_sizes[topic] <= min_size:
            continue

        negated_log_size, index = heappop(partition_heaps[topic])
        freed = segment_sizes[topic, index][segment_counts[topic, index]]
        segment_counts[topic, index] += 1
        topic_sizes[topic] -= freed
        total -= freed
        heappush(partition_heaps[topic], (negated_log_size + freed, index))
        heappush(topic_heap, (-topic_sizes[topic], topic))

    return DeletionPlan(segment_counts, suffices=total <= limit_bytes)
