"""Tells the operator what a reassignment has been waiting for."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterable, Mapping
from typing import Protocol

from pykbroker.base.partition_ids import TopicPartition
from pykbroker.base.text.words import join_first

REPORT_AFTER_MS = 10_000
"""A shorter delay is normal during an election or a restart."""
REPEAT_REPORT_MS = 60_000

Causes = Mapping[TopicPartition, str | None]
"""Why each partition is waiting, or None if it is not."""


class StatusLine(Protocol):
    """Shows progress in a line that is replaced, and erased on exit. Notices stay."""

    def update(self, text: str) -> None: ...

    def notice(self, text: str) -> None: ...

    def __enter__(self) -> object: ...

    def __exit__(self, *_: object) -> None: ...


class Delays:
    """Reports the causes that last, with one line for each."""

    def __init__(self, notify: Callable[[str], None]) -> None:
        self._notify = notify
        self._since_ms: dict[TopicPartition, int] = {}
        self._reported_ms: dict[str, int] = {}

    def update(self, causes: Causes, now_ms: int) -> None:
        overdue = defaultdict(list)
        for partition, cause in causes.items():
            if cause is None:
                self._since_ms.pop(partition, None)
            elif now_ms - self._since_ms.setdefault(partition, now_ms) >= REPORT_AFTER_MS:
                overdue[cause].append(partition)
        for cause, partitions in overdue.items():
            self.report(format_partitions(partitions), cause, now_ms)

    def report(self, subject: str, cause: str, now_ms: int) -> None:
        """Report a cause, unless it was reported recently."""
        if cause not in self._reported_ms or now_ms - self._reported_ms[cause] >= REPEAT_REPORT_MS:
            self._reported_ms[cause] = now_ms
            self._notify(f"Waiting for {subject}: {cause}")


def format_partitions(partitions: Iterable[TopicPartition]) -> str:
    return join_first([f"{topic}-{index}" for topic, index in sorted(partitions)], limit=5)
