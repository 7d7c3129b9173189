"""`pykbroker lag`: the consumer lag of groups, summed per topic."""

from __future__ import annotations

import time
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from pykbroker.cli.client_options import CLUSTER, OUTPUT, Cluster
from pykbroker.cli.command_tree import command
from pykbroker.cli.options import argument, flag
from pykbroker.cli.tables import print_line, print_rows
from pykbroker.client.errors import BrokerUnavailable, CommandError, print_notice
from pykbroker.client.group_descriptions import describe_group, find_groups, list_all_groups
from pykbroker.client.group_offsets import PartitionLag, describe_lags, total_lag
from pykbroker.client.group_requests import CONSUMING_TYPES, Group
from pykbroker.processes.programs import quote_argument
from pykbroker.text.terminal import escape_line
from pykbroker.text.words import pluralize

REFRESH_INTERVAL_S = 1.0
UNCOMMITTED_WARNING = (
    "has no committed offset in {count} of {topic}, so all records there count as lag. The group skips them only if its"
    " consumers have auto.offset.reset=latest. Kafka's tools omit {them}."
)


@command("pykbroker lag", "pykbroker lag readers --output json", "pykbroker lag -f")
def lag(
    groups: tuple[str, ...] = argument("[GROUP]..."),
    follow: bool = flag("Print the lag again whenever it changes, until Ctrl-C.", "--follow -f"),
    output: str = OUTPUT,
    cluster: Cluster = CLUSTER,
) -> None:
    """Show the consumer lag of groups.

    It prints the sum for each topic. `pykbroker group describe` shows each partition.
    """
    previous = None
    last_error = ""
    while True:
        try:
            lags = fetch_lags(cluster, groups)
            rows = [row for group, partitions in lags for row in lag_rows(group, partitions)]
            if rows != previous:
                if previous is not None and output == "table":
                    print_line(f"\n{time.strftime('%H:%M:%S')}")
                print_lags(lags, rows, output)
                report_unknown_lags(lags, is_fatal=not follow)
            previous, last_error = rows, ""
        except BrokerUnavailable as error:  # A broker may be restarting.
            if not follow or previous is None:
                raise
            if str(error) != last_error:
                last_error = str(error)
                print_notice(f"{last_error}. Retrying.")
        if not follow:
            return
        time.sleep(REFRESH_INTERVAL_S)


def fetch_lags(cluster: Cluster, names: Sequence[str]) -> list[tuple[Group, list[PartitionLag]]]:
    """Return the named groups, or all consuming groups, each with the lag of its partitions."""
    if names:
        groups = [describe_group(cluster, name) for name in dict.fromkeys(names)]
    else:
        coordinators = {
            row.name: row.coordinator
            for row in list_all_groups(cluster)
            if row.protocol_type in CONSUMING_TYPES
        }
        described = find_groups(cluster, coordinators)
        groups = [described[name] for name in coordinators if name in described]
    partitions = describe_lags(cluster, groups)
    return [(group, partitions[group.name]) for group in groups]


def lag_rows(group: Group, partitions: Iterable[PartitionLag]) -> list[dict[str, Any]]:
    """Return one table row for each topic."""
    return [
        {
            "group": group.name,
            "state": group.state,
            "topic": topic,
            "partitions": len(of_topic),
            "lag": total_lag(each.lag for each in of_topic),
            "kafka_lag": total_lag(each.kafka_lag for each in of_topic),
        }
        for topic, of_topic in by_topic(partitions).items()
    ]


def by_topic(partitions: Iterable[PartitionLag]) -> Mapping[str, list[PartitionLag]]:
    grouped = defaultdict(list)
    for each in partitions:
        grouped[each.topic_partition[0]].append(each)
    return grouped


def print_lags(
    lags: Sequence[tuple[Group, list[PartitionLag]]], rows: Sequence[dict[str, Any]], output: str
) -> None:
    """Print the lags, with a column for Kafka's figure if it differs from ours."""
    if all(row["lag"] == row["kafka_lag"] for row in rows):
        rows = [{name: value for name, value in row.items() if name != "kafka_lag"} for row in rows]
    print_rows(rows, output)
    for group, partitions in lags:
        warn_about_lost_records(group.name, [each.lag for each in partitions])
        for topic, of_topic in by_topic(partitions).items():
            if uncommitted := [each for each in of_topic if each.lag and each.committed is None]:
                count, them = (
                    pluralize(len(uncommitted), "partition"),
                    "that partition" if len(uncommitted) == 1 else "those partitions",
                )
                warning = UNCOMMITTED_WARNING.format(count=count, topic=topic, them=them)
                print_notice(f"Group {escape_line(group.name)} {warning}")
    if not rows and output == "table":
        print_notice("No group has committed offsets or assigned partitions.")


def report_unknown_lags(lags: Sequence[tuple[Group, list[PartitionLag]]], is_fatal: bool) -> None:
    count = sum(each.lag is None for _, partitions in lags for each in partitions)
    if not count:
        return
    omission = f"sums omit {pluralize(count, 'partition')} without a leader, whose lag is unknown"
    if is_fatal:
        raise CommandError(f"the {omission}")
    print_notice(f"The {omission}.")


def warn_about_lost_records(group: str, lags: Iterable[int | None]) -> None:
    """Warn if a group's committed offsets are after the end offsets of partitions."""
    count = sum(each is not None and each < 0 for each in lags)
    if not count:
        return
    problem = f"{pluralize(count, 'partition')} end{'s' * (count == 1)} before the committed offset"
    # Any client can choose a group's name, so the command must be safe to paste.
    name = quote_argument(group) if group.isprintable() and not group.startswith("-") else "GROUP"
    print_notice(
        f"{problem} of group {escape_line(group)}: records were lost. Its consumers will apply auto.offset.reset."
        f" `pykbroker group reset {name} --to latest --execute` skips to new records, and `--to earliest` reads all"
        " remaining ones."
    )
