"""What a new size limit would delete, and where it would free nothing, for the commands that change settings.

Brokers report the size of each log, but not its segments. With segments as large as `segment.bytes` allows, the
largest topic loses most. With small ones, it loses less, and the next topic more. So the prediction covers both.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping

from pykbroker.base.partition_ids import TopicPartition
from pykbroker.base.text.words import format_bytes, join_first, parse_list
from pykbroker.core.size_limit import SETTING, is_protected, plan_deletion
from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.config_requests import (
    BROKER,
    TOPIC,
    describe_configs,
    describe_topic_configs,
    target_node,
)
from pykbroker.tools.client.errors import CommandError, require_success
from pykbroker.tools.client.log_dir_requests import describe_log_dirs, partition_sizes, replica_sizes
from pykbroker.tools.client.retention import RETENTION_SETTINGS
from pykbroker.tools.client.retention_changes import BROKER_SOURCE, CLUSTER_SOURCE
from pykbroker.tools.client.topic_lookup import require_topics

Changes = Mapping[str, str | None]
SEGMENT_BYTES = "segment.bytes"
RETENTION_BYTES = "retention.bytes"
SMALL_SEGMENTS_PER_LOG = 16


def size_limit_warning(cluster: Cluster, kind: int, name: str, changes: Changes) -> str | None:
    """Say what a valid change of the directories' limit would delete or reject, or that this is unknown.

    The arguments are those of `alter_configs`. Return None if the logs are within the new limit.
    """
    if kind != BROKER or SETTING not in changes:
        return None
    only_node = target_node(kind, name)
    source = CLUSTER_SOURCE if only_node is None else BROKER_SOURCE
    sentences: list[str] = []
    try:
        nodes = cluster.nodes() if only_node is None else [only_node]
        for node in nodes:
            limit_bytes = _limit_after_change(cluster, node, source, changes[SETTING])
            if limit_bytes >= 0:
                sentences += _describe_effects(cluster, node, limit_bytes)
    except CommandError as error:
        sentences.append(f"This may permanently delete records, which cannot be checked: {error}.")
    return " ".join(sentences) or None


def _limit_after_change(cluster: Cluster, node: int, source: int, value: str | None) -> int:
    """Return a broker's limit once `source` has this value. A broker without the setting has none."""
    for config in describe_configs(cluster, BROKER, str(node)):
        if config.name == SETTING:
            values = {defined_by: text for _, text, defined_by in config.synonyms} | {source: value}
            defined = [text for _, text in sorted(values.items()) if text is not None]
            return int(defined[0]) if defined else -1
    return -1


def _describe_effects(cluster: Cluster, node: int, limit_bytes: int) -> Iterator[str]:
    for log_dir in describe_log_dirs(cluster, node):
        require_success(log_dir, f"log directory {log_dir.log_dir} of broker {node}")
        sizes = replica_sizes([log_dir])
        total = sum(sizes.values())
        if total <= limit_bytes:
            continue

        names = {topic for topic, _ in sizes}
        settings = describe_topic_configs(cluster, names, [*RETENTION_SETTINGS, SEGMENT_BYTES])
        sizes = {key: size for key, size in sizes.items() if key[0] in settings}
        protected = _find_protected(settings)
        losses, suffices = _predict_losses(sizes, settings, protected, limit_bytes)
        effects = []
        if losses:
            effects.append(f"permanently deletes, on all replicas, {join_first(losses)}")
        if not suffices:
            effects.append(
                "rejects the records of the largest topic that is compacted or has unlimited retention"
            )
            # Whether the small topics are spared depends on which of them is growing, and only the broker knows that.
            unprotected = sorted({topic for topic, _ in sizes} - protected)
            if unprotected:
                effects.append(f"may permanently delete any records of {join_first(unprotected)}")
        if effects:
            directory = f"Log directory {log_dir.log_dir} of broker {node} has {format_bytes(total)}"
            yield f"{directory}, so this {', and '.join(effects)}."


def _find_protected(settings: Mapping[str, Mapping[str, str]]) -> set[str]:
    return {
        topic
        for topic, own in settings.items()
        if is_protected(
            topic, parse_list(own["cleanup.policy"]), int(own["retention.ms"]), int(own[RETENTION_BYTES])
        )
    }


def _predict_losses(
    sizes: Mapping[TopicPartition, int],
    settings: Mapping[str, Mapping[str, str]],
    protected: set[str],
    limit_bytes: int,
) -> tuple[list[str], bool]:
    """Describe what each topic of one directory loses, and return whether that brings it within the limit."""
    large = {key: _split(size, int(settings[key[0]][SEGMENT_BYTES])) for key, size in sizes.items()}
    small = {key: _split(size, size // SMALL_SEGMENTS_PER_LOG + 1) for key, size in sizes.items()}
    lost: Counter[str] = Counter()
    suffices = True
    for segments in large, small:
        plan = plan_deletion(segments, protected, limit_bytes)
        lost |= _sum_by_topic({key: sum(segments[key][:count]) for key, count in plan.segment_counts.items()})
        suffices = suffices and plan.suffices

    stored = _sum_by_topic(sizes)
    losses = [
        f"up to about {format_bytes(size)} of the {format_bytes(stored[topic])} of topic {topic}"
        for topic, size in lost.most_common()
    ]
    return losses, suffices


def _sum_by_topic(sizes: Mapping[TopicPartition, int]) -> Counter[str]:
    sums: Counter[str] = Counter()
    for (topic, _), size in sizes.items():
        sums[topic] += size
    return sums


def _split(size: int, segment_bytes: int) -> list[int]:
    full_count, rest = divmod(size, segment_bytes)
    return [segment_bytes] * full_count + [rest]


def single_segment_notice(cluster: Cluster, kind: int, name: str, changes: Changes) -> str | None:
    """Say that a topic's new, valid `retention.bytes` may free nothing, or return None."""
    max_bytes = int(changes.get(RETENTION_BYTES) or -1) if kind == TOPIC else -1
    if max_bytes <= 0:  # A limit of 0 deletes even the last segment.
        return None
    try:
        segment_bytes = int(describe_topic_configs(cluster, [name], [SEGMENT_BYTES])[name][SEGMENT_BYTES])
        sizes = partition_sizes(cluster, require_topics(cluster, [name]))
    except CommandError:  # The user may change the topic, but not describe it.
        return None
    stuck = [
        f"{name}-{index}" for (_, index), size in sorted(sizes.items()) if max_bytes < size <= segment_bytes
    ]
    if not stuck:
        return None
    return (
        f"{RETENTION_BYTES} frees only whole segments, and nothing of a log that is one segment. That is likely for"
        f" {join_first(stuck)}, because {SEGMENT_BYTES} is {format_bytes(segment_bytes)}. To free space now, lower"
        f" retention.ms or run `pykbroker kafka-delete-records`. For new records, set {SEGMENT_BYTES} well below"
        f" {RETENTION_BYTES}."
    )
