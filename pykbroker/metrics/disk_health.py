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

HANG_S = 60
"""A slow disk takes seconds for a large flush. This is twice a producer's request timeout. alerts.yml repeats it."""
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


def flush_durations_s(broker: Services) -> dict[str, float]:
    """Return how long the oldest running flush of each log directory has taken so far, or 0 if there is none."""
    now_ms = broker.clock.monotonic_ms()
    since_ms = broker.replicas.flusher.running_since_ms()
    return {path: (now_ms - since_ms.get(path, now_ms)) / 1000 for path in broker.log_dirs.paths}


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
        f"log directory {path} of this broker hangs: a flush has been running for {duration_s:.0f} s"
        for path, duration_s in flush_durations_s(broker).items()
        if duration_s > HANG_S
    ]


def disk_health_metrics(broker: Services) -> Iterator[Family]:
    yield gauge(
        "pykbroker_logs_rejecting_writes",
        "Number of this broker's logs that reject writes because their disk has failed.",
        len(failed_logs(broker)),
    )
    yield gauge(
        "pykbroker_disk_flush_running_seconds",
        "How long the oldest running flush of the log directory has taken so far, or 0.",
        [(labels(path=path), duration_s) for path, duration_s in flush_durations_s(broker).items()],
    )
