"""The option `--skip`, with which the user lets a copy pass records that it cannot copy."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable

from pykbroker.base.partition_ids import TopicPartition
from pykbroker.tools.client.errors import CommandError
from pykbroker.tools.client.topic_lookup import format_partition

SKIP = re.compile(r"(.+)-([0-9]{1,9}):([0-9]{1,18})(?:-([0-9]{1,18}))?")


class Skips:
    """The offsets to skip. Each text is TOPIC-PARTITION:OFFSET, or TOPIC-PARTITION:FIRST-LAST."""

    def __init__(self, texts: Iterable[str]) -> None:
        self.ranges: dict[TopicPartition, list[range]] = {}
        for text in texts:
            match = SKIP.fullmatch(text)
            if match is None or int(match[4] or match[3]) < int(match[3]):
                raise CommandError(
                    f"--skip {text}: give a partition and offsets, such as orders-0:17 or orders-0:17-20", 2
                )
            topic, number, first, last = match.groups()
            self.ranges.setdefault((topic, int(number)), []).append(range(int(first), int(last or first) + 1))

    def require_among(self, sources: Collection[TopicPartition]) -> None:
        """Reject a mistyped partition, because the record that the user meant would be copied."""
        for tp in self.ranges:
            if tp not in sources:
                raise CommandError(f"--skip: {format_partition(tp)} is not one of the source's partitions", 2)

    def has(self, tp: TopicPartition, offset: int) -> bool:
        return any(offset in each for each in self.ranges.get(tp, ()))

    def first_unskipped(self, tp: TopicPartition, offset: int) -> int:
        """Return the first offset from this one on that is not skipped."""
        for skipped in sorted(self.ranges.get(tp, ()), key=lambda skipped: skipped.start):
            if offset in skipped:
                offset = skipped.stop
        return offset


def skip_option(tp: TopicPartition, first: int, last: int) -> str:
    return f"--skip {format_partition(tp)}:{first}" + ("" if last == first else f"-{last}")
