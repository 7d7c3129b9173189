"""Parsing and resolving positions in partitions: the beginning, the end, an offset, a shift or a time."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from datetime import datetime
from typing import TYPE_CHECKING, NamedTuple

from pykbroker.base.machine.clock import SystemClock
from pykbroker.base.partition_ids import TopicPartition
from pykbroker.base.text.times import EXAMPLE, AmbiguousTime, parse_time
from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.errors import CommandError, print_notice
from pykbroker.tools.client.topic_lookup import EARLIEST, LATEST, list_offsets

if TYPE_CHECKING:
    from pykbroker.tools.client.read_ends import ReadableEnds
    from wire.messages.metadata import MetadataResponseTopic

KEYWORDS = {"earliest": EARLIEST, "beginning": EARLIEST, "latest": LATEST, "end": LATEST}
POSITIONS = f"beginning, end, an offset, -N, or a time such as {EXAMPLE}"


class Target(NamedTuple):
    """A position: a time in milliseconds (or EARLIEST or LATEST), an offset, or a shift.

    A number that is valid both as an offset and as a time sets both fields. `argument` then quotes it for messages.
    """

    time: int | None = None
    offset: int | None = None
    shift: int | None = None
    argument: str = ""


class OffsetRange(NamedTuple):
    """A partition's start and end offsets, and the resolved target between them.

    `is_after_last_record` means that the target time is later than every record.
    """

    first: int
    end: int
    target: int
    is_after_last_record: bool = False


def parse_target(text: str, option: str, expected: str = POSITIONS) -> Target:
    """Parse the value of an option such as `--from`. `expected` lists its valid values for the error message."""
    if text in KEYWORDS:
        return Target(time=KEYWORDS[text])
    if re.fullmatch("[+-][0-9]{1,18}", text):
        return Target(shift=int(text))
    if re.fullmatch("offset:[0-9]{1,18}", text):
        return Target(offset=int(text.removeprefix("offset:")))
    try:
        time = parse_time(text, SystemClock().now_ms())
    except AmbiguousTime as error:
        raise CommandError(f"{option} {text}: {error}", exit_code=2) from None
    except ValueError:
        time = None
    if re.fullmatch("[0-9]{1,18}", text):
        return (
            Target(offset=int(text)) if time is None else Target(time, int(text), argument=f"{option} {text}")
        )
    if time is None:
        raise CommandError(f"{option} {text}: give {expected}", exit_code=2)
    return Target(time=time)


def disambiguate(target: Target, ends: Mapping[TopicPartition, int]) -> Target:
    """Treat an ambiguous number as a time if it exceeds every end offset. Otherwise raise CommandError."""
    if not target.argument or target.time is None or target.offset is None:
        return target
    time = datetime.fromtimestamp(target.time / 1000).astimezone().isoformat(timespec="seconds")
    for (topic, number), end in ends.items():
        if target.offset <= end:
            raise CommandError(
                f"{target.argument}: this could be an offset of {topic}-{number} or the time {time}; write"
                f" offset:{target.offset} or {time}",
                exit_code=2,
            )
    print_notice(f"Treating {target.argument} as the time {time}, because no partition has such an offset.")
    return Target(time=target.time)


def resolve_target(
    cluster: Cluster,
    topics: Sequence[MetadataResponseTopic],
    target: Target,
    current: Mapping[TopicPartition, int] | None,
    ends: ReadableEnds | None = None,
) -> dict[TopicPartition, OffsetRange]:
    """Resolve a target in each partition that has a leader.

    Args:
        current: The offsets from which a shift counts. For other partitions it counts from the end.
        ends: The ends for a command that only reads. Without them, an unknown high watermark is an error.
    """
    first = list_offsets(cluster, topics, EARLIEST)
    end = list_offsets(cluster, topics, LATEST) if ends is None else ends.offsets
    end = {tp: offset for tp, offset in end.items() if tp in first}
    target = disambiguate(target, end)
    offsets: Mapping[TopicPartition, int] = {}
    if target.offset is not None:
        offsets = dict.fromkeys(end, target.offset)
    elif target.shift is not None:
        if current is None and target.shift > 0:
            raise CommandError(
                f"+{target.shift} would be after the end offset; use -{target.shift} to count back from the end",
                2,
            )
        origins = {**end, **(current or {})}
        offsets = {tp: origins[tp] + target.shift for tp in end}
    elif target.time == EARLIEST:
        offsets = first
    elif target.time is not None and target.time != LATEST:
        # A leader that does not know its high watermark returns an error in place of "no such record".
        later = list_offsets(cluster, topics, target.time, skip_errors=bool(ends and ends.uncertain))
        offsets = {tp: offset for tp, offset in later.items() if offset >= 0}
    ranges = {}
    for tp, last in end.items():
        is_after_last_record = tp not in offsets and target.time != LATEST
        ranges[tp] = OffsetRange(
            first[tp], last, min(max(offsets.get(tp, last), first[tp]), last), is_after_last_record
        )
    return ranges
