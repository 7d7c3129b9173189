from __future__ import annotations

import re
from collections.abc import Callable

from pykbroker.cli.asking import Cluster, brokers
from pykbroker.cli.kafka_scripts.script import script
from pykbroker.cli.options import flag, option
from pykbroker.cli.tables import say_lines
from pykbroker.client.failure import Failed
from pykbroker.text.words import strip_list_spaces

TIMES = {
    "latest": -1,
    "earliest": -2,
    "max-timestamp": -3,
    "earliest-local": -4,
    "latest-tiered": -5,
    "earliest-pending-upload": -6,
}
TIERED = (-5, -6)
"""Of what is on another tier, of which there is none: no partition has such an offset."""
RULE = re.compile(r"([^:,]*)(?::(?:([0-9]+)|([0-9]*)-([0-9]*))?)?")

Chooses = Callable[[str, int], bool]
"""chooses(topic, partition)"""


@script(
    "pykbroker kafka-get-offsets --topic orders",
    "pykbroker kafka-get-offsets --topic-partitions orders:0-2,clients:1 --time earliest",
)
def kafka_get_offsets(
    topic: str | None = option("REGEX", "[all]"),
    partitions: str | None = option("N,...", "[all]"),
    rules: str | None = option("--topic-partitions REGEX:N,REGEX:N-M,...", "M is not in it."),
    time: str = option(
        "MS", f"The first offset that is not before it; or {', '.join(TIMES)}.", usual="latest"
    ),
    exclude_internal_topics: bool = flag(),
    cluster: Cluster = brokers("--broker-list"),
) -> None:
    from pykbroker.client.topic_lookup import all_topics, offsets_at

    if rules is not None and (topic is not None or partitions is not None):
        raise Failed("--topic-partitions cannot be used with --topic or --partitions")
    chooses = by_rules(rules) if rules is not None else by_names(topic, partitions)
    time_ms = TIMES.get(time, time)
    if not re.fullmatch(r"-[1-6]|[0-9]{1,18}", str(time_ms)):
        raise Failed(f"--time {time}: give a number of ms since 1970, or one of {', '.join(TIMES)}")
    found = []
    for row in all_topics(cluster):
        row.partitions = [each for each in row.partitions if chooses(row.name or "", each.partition_index)]
        if row.partitions and not (exclude_internal_topics and row.is_internal):
            found.append(row)
    if not found:
        raise Failed("Could not match any topic-partitions with the specified filters")
    if int(time_ms) in TIERED:
        return
    for (name, number), offset in sorted(offsets_at(cluster, found, int(time_ms)).items()):
        if offset >= 0:
            say_lines(f"{name}:{number}:{offset}")


def by_names(topic: str | None, partitions: str | None) -> Chooses:
    if partitions is not None and not re.fullmatch("[0-9]+(,[0-9]+)*", strip_list_spaces(partitions)):
        raise Failed(f"--partitions {partitions}: give numbers, such as 0,1")
    numbers = None if partitions is None else {*map(int, strip_list_spaces(partitions).split(","))}
    fits = regex(".*" if topic is None else strip_list_spaces(topic).replace(",", "|"))
    return lambda name, number: (numbers is None or number in numbers) and fits(name)


def by_rules(text: str) -> Chooses:
    rules = []
    for part in strip_list_spaces(text).split(","):
        found = RULE.fullmatch(part)
        if found is None:
            raise Failed(f"--topic-partitions {part}: give REGEX, REGEX:N or REGEX:N-M")
        name, one, first, end = found.groups()
        low = int(one or first or 0)
        rules.append((regex(name or ".*"), low, low + 1 if one else int(end) if end else 1 << 31))
    return lambda name, number: any(low <= number < end and fits(name) for fits, low, end in rules)


def regex(pattern: str) -> Callable[[str], bool]:
    from pykbroker.text.java_patterns import compiled

    try:
        fits = compiled(pattern)
    except ValueError as error:
        raise Failed(f"{pattern} is an invalid regex: {error}") from None
    return lambda name: fits.fullmatch(name) is not None
