"""The logs that reject writes and the disks that hang, for /health, /in-sync and /metrics.

Everything here reads only the broker's memory, so it works while a disk hangs.
"""

from __future__ import annotations

import errno
from collections.abc import Iterator
from typing import TYPE_CHECKING

from pykbroker.metrics.exposition import Family, gauge, labels
from zk.disk_reserve import OUT_OF_SPACE

if TYPE_CHECKING:
    from pykbroker.api.services import Services
    from pykbroker.base.partition_ids import TopicPartition

DISK_FAILURES = (errno.EIO, errno.EROFS)  # Other errors, such as a full disk, pass without a repair.


def failed_logs(broker: Services) -> dict[TopicPartition, OSError]:
    """Return why each of this broker's failed logs rejects writes."""
    log_dirs = broker.log_dirs
    errors = dict(log_dirs.offline)
    for partition in broker.replicas:
        # Only the next append ends this state. With other replicas, a probe ends it, and the ISR shows it until then.
        error = partition.faults.write_error
        if error is not None and error.errno in DISK_FAILURES and len(partition.replicas) == 1:
            errors[partition.topic, partition.index] = error
    errors |= {key: log.failure for key, log in log_dirs.logs.items() if log.failure is not None}

    def is_assigned(key: TopicPartition) -> bool:
        partition = broker.metadata.image.partition(*key)
        return partition is not None and broker.id in partition.replicas

    return {key: error for key, error in errors.items() if is_assigned(key)}


def flush_duration_s(broker: Services, path: str) -> float:
    """Return how long the oldest running flush of a log directory has taken so far, or 0 if there is none."""
    since_ms = broker.replicas.flusher.running_since_ms(path)
    return 0 if since_ms is None else (broker.clock.monotonic_ms() - since_ms) / 1000


def failed_log_problems(broker: Services) -> list[str]:
    failed = failed_logs(broker)
    if not failed:
        return []
    topic, index = min(failed)
    remedy = "repair the disk, and then restart the broker"
    if failed[topic, index].errno in OUT_OF_SPACE and (topic, index) in broker.log_dirs.offline:
        remedy = "free some space"  # The broker keeps trying to open the log.
    return [
        f"logs of this broker that reject writes: {len(failed)}, such as {topic}-{index} ({failed[topic, index]});"
        f" {remedy}"
    ]


def hanging_disk_problems(broker: Services) -> list[str]:
    return [
        f"log directory {path} of this broker hangs: a flush has been running for {flush_duration_s(broker, path):.0f} s"
        for path in broker.log_dirs.paths
        if broker.replicas.flusher.is_hanging(path)
    ]


def disk_health_metrics(broker: Services) -> Iterator[Family]:
    paths = broker.log_dirs.paths
    yield gauge(
        "pykbroker_logs_rejecting_writes",
        "Number of this broker's logs that reject writes because their disk has failed.",
        len(failed_logs(broker)),
    )
    yield gauge(
        "pykbroker_disk_flush_running_seconds",
        "How long the oldest running flush of the log directory has taken so far, or 0.",
        [(labels(path=path), flush_duration_s(broker, path)) for path in paths],
    )
    yield gauge(
        "pykbroker_disk_hanging",
        "1 while the flushes of the log directory hang, otherwise 0.",
        [(labels(path=path), int(broker.replicas.flusher.is_hanging(path))) for path in paths],
    )
