"""The log directories that are full or have reached their size limit, for /health and /metrics."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING

from pykbroker.base.text.words import join_first
from pykbroker.core.size_limit import SETTING
from pykbroker.metrics.exposition import Family, counter, gauge, labels

if TYPE_CHECKING:
    from pykbroker.api.services import Services


def size_limit_problems(broker: Services) -> list[str]:
    return [
        f"log directory {path} of this broker exceeds {SETTING}, and rejects the records of"
        f" {join_first(sorted(limiter.space.blocked_topics))}"
        for path, limiter in broker.upkeep.size_limiters.items()
        if limiter.space.blocked_topics
    ]


def disk_space_metrics(broker: Services) -> Iterator[Family]:
    upkeep = broker.upkeep
    full_paths = upkeep.full_disks.paths()
    yield gauge(
        "pykbroker_log_dir_full",
        "1 while the log directory is full, otherwise 0.",
        [(labels(path=path), int(path in full_paths)) for path in broker.log_dirs.paths],
    )

    limited = {path: limiter for path, limiter in upkeep.size_limiters.items() if limiter.limit_bytes >= 0}
    if not limited:
        return
    yield gauge(
        "pykbroker_log_dir_limit_bytes",
        f"The value of {SETTING}.",
        [(labels(path=path), limiter.limit_bytes) for path, limiter in limited.items()],
    )
    yield gauge(
        "pykbroker_log_dir_used_bytes",
        "Size of the log directory's segments, which count towards its limit.",
        [(labels(path=path), limiter.size_bytes) for path, limiter in limited.items()],
    )
    yield counter(
        "pykbroker_log_dir_limit_deleted_bytes_total",
        "Bytes that the limit has deleted from the partitions that this broker leads.",
        [(labels(path=path), limiter.reports.deleted_bytes) for path, limiter in limited.items()],
    )
    yield gauge(
        "pykbroker_log_dir_limit_trimmed_topic",
        "1 for each topic from which the limit has deleted records in the last 15 minutes.",
        [
            (labels(path=path, topic=topic), 1)
            for path, limiter in limited.items()
            for topic in limiter.reports.trimmed.current()
        ],
    )
    yield gauge(
        "pykbroker_log_dir_limit_blocked_topic",
        "1 for each topic whose records the log directory rejects because of its limit.",
        [
            (labels(path=path, topic=topic), 1)
            for path, limiter in limited.items()
            for topic in sorted(limiter.space.blocked_topics)
        ],
    )
    yield gauge(
        "pykbroker_log_dir_limit_overtaken_group",
        "1 for each group that had not committed records that the limit has deleted in the last 15 minutes.",
        [
            (labels(consumergroup=group, topic=topic), 1)
            for group, topic in upkeep.group_losses.recent.current()
        ],
    )
