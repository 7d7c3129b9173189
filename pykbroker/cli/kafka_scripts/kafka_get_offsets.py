from __future__ import annotations

import re
from collections.abc import Callable

from pykbroker.base.text.java_patterns import compile_pattern
from pykbroker.base.text.words import strip_list_spaces
from pykbroker.cli.common.client_options import Cluster, connection_options
from pykbroker.cli.common.options import flag, option
from pykbroker.cli.common.tables import print_lines
from pykbroker.cli.kafka_scripts.script import script
from pykbroker.tools.client.errors import CommandError
from pykbroker.tools.client.topic_lookup import all_topics, await_leaders, list_offsets, require_leaders

TIMES = {
    "latest": -1,
    "earliest": -2,
    "max-timestamp": -3,
    "earliest-local": -4,
    "latest-tiered": -5,
    "earliest-pending-upload": -6,
}
TIERED = (-5, -6)
"""These refer to tiered storage, which is not supported, so no partition has such an offset."""
RULE = re.compile(r"([^:,]*)(?::(?:([0-9]+)|([0-9]*)-([0-9]*))?)?")

PartitionFilter = Callable[[str, int], bool]
"""Returns whether a topic and partition are selected."""


@script(
    "pykbroker kafka-get-offsets --topic orders",
    "pykbroker kafka-get-offsets --topic-partitions orders:0-2,clients:1 --time earliest",
)
def kafka_get_offsets(
    topic: str | None = option("REGEX", "[all]"),
    partitions: str | None = option("N,...", "[all]"),
    rules: str | None = option(
        "--topic-partitions REGEX:N,REGEX:N-M,...", "Topics and partitions. A range excludes M."
    ),
    time: str = option(
        "MS",
        f"Print the first offset at or after this timestamp, or one of {', '.join(TIMES)}.",
        shown_default="latest",
    ),
    exclude_internal_topics: bool = flag(),
    cluster: Cluster = connection_options("--broker-list"),
) -> None:
    """Print the offsets of partitions."""
    if rules is not None and (topic is not None or partitions is not None):
        raise CommandError("--topic-partitions cannot be used with --topic or --partitions")
    is_selected = filter_from_rules(rules) if rules is not None else filter_from_names(topic, partitions)
    time_ms = TIMES.get(time, time)
    if not re.fullmatch(r"-[1-6]|[0-9]{1,18}", str(time_ms)):
        raise CommandError(f"--time {time}: use milliseconds since the epoch, or one of {', '.join(TIMES)}")
    selected = []
    for row in all_topics(cluster):
        row.partitions = [
            each for each in row.partitions if is_selected(row.name or "", each.partition_index)
        ]
        if row.partitions and not (exclude_internal_topics and row.is_internal):
            selected.append(row)
    if not selected:
        raise CommandError("Could not match any topic-partitions with the specified filters")
    if int(time_ms) in TIERED:
        return
    selected = await_leaders(cluster, selected)
    offsets = list_offsets(cluster, selected, int(time_ms))
    for (name, number), offset in sorted(offsets.items()):
        if offset >= 0:
            print_lines(f"{name}:{number}:{offset}")
    require_leaders(selected, offsets)


def filter_from_names(topic: str | None, partitions: str | None) -> PartitionFilter:
    if partitions is not None and not re.fullmatch("[0-9]+(,[0-9]+)*", strip_list_spaces(partitions)):
        raise CommandError(f"--partitions {partitions}: use numbers, such as 0,1")
    numbers = None if partitions is None else {*map(int, strip_list_spaces(partitions).split(","))}
    matches = regex_matcher(".*" if topic is None else strip_list_spaces(topic).replace(",", "|"))
    return lambda name, number: (numbers is None or number in numbers) and matches(name)


def filter_from_rules(text: str) -> PartitionFilter:
    rules = []
    for part in strip_list_spaces(text).split(","):
        match = RULE.fullmatch(part)
        if match is None:
            raise CommandError(f"--topic-partitions {part}: use REGEX, REGEX:N or REGEX:N-M")
        name, one, first, end = match.groups()
        low = int(one or first or 0)
        rules.append((regex_matcher(name or ".*"), low, low + 1 if one else int(end) if end else 1 << 31))
    return lambda name, number: any(low <= number < end and matches(name) for matches, low, end in rules)


def regex_matcher(pattern: str) -> Callable[[str], bool]:
    try:
        expression = compile_pattern(pattern)
    except ValueError as error:
        raise CommandError(f"{pattern} is an invalid regex: {error}") from None
    return lambda name: expression.fullmatch(name) is not None
