"""Measures the copies of a reassignment: the bytes, the rate, the remaining time, and why a copy makes no progress.

The remaining work is the difference between each leader's log and the new replicas, so it includes what producers add
meanwhile. It makes progress when it reaches a new low, which a copy that is slower than its producers never does.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Mapping
from typing import NamedTuple

from pykbroker.base.partition_ids import TopicPartition
from pykbroker.base.text.words import format_bytes
from pykbroker.tools.client.log_dir_requests import replica_sizes
from pykbroker.tools.reassignment.replica_placement import Assignment
from pykbroker.tools.reassignment.snapshot import Disks, PartitionState

RATE_WINDOW_MS = 30_000
MIN_SAMPLE_MS = 5000
STALL_MS = 20_000
"""How long there may be no progress without a known cause. A throttled replica can pause for about half of this."""
FULL_DISK_BYTES = 16_000_000


class Remaining(NamedTuple):
    at_ms: int
    partitions: int
    size: int


class CopyMonitor:
    """Follows the partitions of `states`, which are to be moved as in `plan`."""

    def __init__(
        self, plan: Assignment, states: Mapping[TopicPartition, PartitionState], disks: Disks, now_ms: int
    ) -> None:
        self._plan = plan
        self._disks = disks
        self._missing_bytes = {each: self._bytes_to_copy(each, state) for each, state in states.items()}
        self._total = self._remaining(now_ms)
        self._lowest = self._total
        self._recent = deque([self._total])

    @property
    def measured_ms(self) -> int:
        return self._recent[-1].at_ms

    def finish(self, partition: TopicPartition) -> None:
        del self._missing_bytes[partition]

    def record(self, in_flight: Mapping[TopicPartition, PartitionState], disks: Disks, now_ms: int) -> None:
        """Record new sizes. A partition keeps its last figure if one of its brokers has not responded."""
        self._disks = disks
        for partition, state in in_flight.items():
            if {state.leader, *state.destinations(self._plan[partition])} <= disks.log_dirs.keys():
                self._missing_bytes[partition] = self._bytes_to_copy(partition, state)

        remaining = self._remaining(now_ms)
        self._recent.append(remaining)
        while len(self._recent) > 2 and now_ms - self._recent[0].at_ms > RATE_WINDOW_MS:
            self._recent.popleft()
        if remaining.partitions < self._lowest.partitions or remaining.size < self._lowest.size:
            self._lowest = remaining

    def describe(self) -> str:
        first = self._recent[0]
        last = self._recent[-1]
        elapsed_s = max(last.at_ms - first.at_ms, 1) / 1000
        bytes_per_s = max(first.size - last.size, 0) / elapsed_s
        partitions_per_s = (first.partitions - last.partitions) / elapsed_s
        time_left = "time left unknown"
        if last.at_ms - self._total.at_ms >= MIN_SAMPLE_MS:
            if last.size and bytes_per_s:
                time_left = f"{format_duration(last.size / bytes_per_s)} left"
            elif partitions_per_s:
                time_left = f"{format_duration(last.partitions / partitions_per_s)} left"

        moved = self._total.partitions - last.partitions
        copied = max(self._total.size - last.size, 0)
        return (
            f"Moved {moved} of {self._total.partitions} partitions,"
            f" {format_bytes(copied)} of {format_bytes(self._total.size)},"
            f" {format_bytes(round(bytes_per_s))}/s, {time_left}"
        )

    def problem(self, partition: TopicPartition, state: PartitionState) -> str | None:
        """Return why a partition in flight makes no progress although its brokers are listed, or None if it does."""
        target = self._plan[partition]
        copying = [broker for broker in state.destinations(target) if broker not in state.in_sync]
        for broker in copying:
            if broker not in self._disks.log_dirs:
                return f"broker {broker} does not respond"
            if self._has_bad_disk(broker, partition):
                return f"a log directory of broker {broker} is full or has failed"

        if self.measured_ms - self._lowest.at_ms < STALL_MS:
            return None
        if copying:
            return (
                f"broker {copying[0]} is not catching up; a throttle must exceed the producers' rate,"
                " and the broker's log shows other causes"
            )
        if lagging := [broker for broker in target if broker not in state.in_sync]:
            return f"the replica on broker {lagging[0]} is not in sync"
        return (
            "the new replicas are in sync, but the controller has not completed the move; its log shows why"
        )

    def _has_bad_disk(self, broker: int, partition: TopicPartition) -> bool:
        """Return whether the directory of the broker's copy is full or has failed, or any directory if it has no copy."""
        log_dirs = self._disks.log_dirs[broker]
        suspects = [each for each in log_dirs if partition in replica_sizes([each])] or log_dirs
        return any(each.error_code or 0 <= each.usable_bytes < FULL_DISK_BYTES for each in suspects)

    def _bytes_to_copy(self, partition: TopicPartition, state: PartitionState) -> int:
        destinations = state.destinations(self._plan[partition])
        return sum(self._disks.missing_bytes(partition, state, broker) for broker in destinations)

    def _remaining(self, now_ms: int) -> Remaining:
        return Remaining(now_ms, len(self._missing_bytes), sum(self._missing_bytes.values()))


def format_duration(seconds: float) -> str:
    if seconds < 120:
        return f"{seconds:.0f} s"
    if seconds < 2 * 3600:
        return f"{seconds / 60:.0f} min"
    return f"{seconds / 3600:.1f} h"
