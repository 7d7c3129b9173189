"""The offsets that `--from` and `--until` select in each partition, for the commands that must read all of them."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, NamedTuple

from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.errors import CommandError, print_notice
from pykbroker.tools.client.offset_target import parse_target, resolve_target
from pykbroker.tools.client.read_ends import ReadableEnds

if TYPE_CHECKING:
    from wire.messages.metadata import MetadataResponseTopic


class Range(NamedTuple):
    """The offsets to read from one partition. The end is exclusive."""

    begin: int
    end: int


Ranges = Mapping[int, Range]


def resolve_ranges(
    cluster: Cluster,
    metadata: Sequence[MetadataResponseTopic],
    start: str,
    until: str | None,
    readable: ReadableEnds,
) -> dict[str, Ranges]:
    target = parse_target(start, "--from")
    begins = resolve_target(cluster, metadata, target, None, readable)
    ends = resolve_target(cluster, metadata, parse_target(until or "end", "--until"), None, readable)
    ranges: dict[str, Ranges] = {}
    for topic in metadata:
        name = topic.name or ""
        available = {number for topic_name, number in begins.keys() & ends.keys() if topic_name == name}
        numbers = [each.partition_index for each in topic.partitions]
        if missing := sorted(set(numbers) - available):
            raise CommandError(
                f"{name}-{missing[0]} has no leader that can be read; --partition selects the others"
            )
        highest_end = max((begins[name, number].end for number in numbers), default=0)
        if target.time is None and target.offset is not None and target.offset > highest_end:
            print_notice(
                f"--from {start} is after the end of {name} (offset {highest_end}). Starting at the end instead."
            )
        ranges[name] = {
            number: Range(
                begins[name, number].target, max(begins[name, number].target, ends[name, number].target)
            )
            for number in sorted(numbers)
        }
    return ranges
