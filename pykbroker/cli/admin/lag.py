"""`pykbroker lag`: the consumer lag of groups, summed per topic."""

from __future__ import annotations

import time
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from typing import Any

from pykbroker.base.processes.programs import quote_argument
from pykbroker.base.text.terminal import escape_line
from pykbroker.base.text.times import AmbiguousTime, format_age, parse_age
from pykbroker.base.text.words import join_first, pluralize
from pykbroker.cli.common.client_options import CLUSTER, OUTPUT, Cluster
from pykbroker.cli.common.command_tree import command
from pykbroker.cli.common.options import argument, flag, option
from pykbroker.cli.common.tables import print_line, print_rows
from pykbroker.tools.client.errors import BrokerUnavailable, CommandError, print_notice
from pykbroker.tools.client.group_descriptions import describe_group, find_groups, list_all_groups
from pykbroker.tools.client.group_offsets import PartitionLag, describe_lags, total_lag
from pykbroker.tools.client.group_requests import CONSUMING_TYPES, COPY_GROUP_PREFIX, SHARE_TYPE, Group
from pykbroker.tools.client.lag_age import age_problem, oldest_age_ms, to_seconds, with_ages

REFRESH_INTERVAL_S = 1.0
UNCOMMITTED_WARNING = (
    "has no committed offset in {count} of {topic}, so all records there count as lag. The group skips them only if its"
    " consumers have auto.offset.reset=latest. Kafka's tools omit {them}."
)
UNSTARTED_SHARE_WARNING = (
    "has no start offset in {count} of {topic}, so all records there count as lag. The group skips them only if it has"
    " share.auto.offset.reset=latest. Kafka's tools omit {them}."
)

GroupLags = Sequence[tuple[Group, list[PartitionLag]]]


@command(
    "pykbroker lag",
    "pykbroker lag readers --output json",
    "pykbroker lag -f",
    "pykbroker lag readers --max-age 5m",
)
def lag(
    groups: tuple[str, ...] = argument("[GROUP]..."),
    follow: bool = flag("Print the lag again whenever it changes, until Ctrl-C.", "--follow -f"),
    max_age: str | None = option(
        "AGE",
        "Exit with 1 if an unread record is older than this, such as 90s or 5m, if its age is unknown, or if it was lost.",
    ),
    output: str = OUTPUT,
    cluster: Cluster = CLUSTER,
) -> None:
    """Show the consumer lag of groups.

    For each topic, it prints the number of unread records and the age of the oldest one. `pykbroker group describe`
    shows each partition.
    """
    if max_age is not None and follow:
        raise CommandError("--max-age checks the lag once, so it cannot be used with --follow", exit_code=2)
    max_age_ms = None if max_age is None else parse_max_age(max_age)

    previous = None
    last_error = ""
    while True:
        try:
            lags = fetch_lags(cluster, groups)
            # The rows have no ages yet, which would differ every second.
            rows = lag_rows(lags)
            if rows != previous:
                lags = add_ages(cluster, lags)
                if previous is not None and output == "table":
                    print_line(f"\n{time.strftime('%H:%M:%S')}")
                print_lags(lags, output)
                report_unknown_lags(lags, is_fatal=not follow)
                if max_age_ms is not None:
                    require_max_age(lags, max_age_ms)
            previous = rows
            last_error = ""
        except BrokerUnavailable as error:  # A broker may be restarting.
            if not follow or previous is None:
                raise
            if str(error) != last_error:
                last_error = str(error)
                print_notice(f"{last_error}. Retrying.")
        if not follow:
            return
        time.sleep(REFRESH_INTERVAL_S)


def parse_max_age(text: str) -> int:
    with suppress(AmbiguousTime):
        if (age_ms := parse_age(text)) is not None:
            return age_ms
    raise CommandError(f"--max-age {text}: give a number with a unit, such as 90s, 5m, 2h or 1d", exit_code=2)


def require_max_age(lags: GroupLags, max_age_ms: int) -> None:
    """Raise CommandError unless each group has lost no records, and its oldest unread one is known to be young enough."""
    late = []
    for group, partitions in lags:
        age_ms = oldest_age_ms(partitions)
        if any(each.deleted or each.is_after_end for each in partitions):
            late.append(f"{group.name} (lost records)")
        elif age_ms is None:
            late.append(f"{group.name} (unknown)")
        elif age_ms > max_age_ms:
            late.append(f"{group.name} ({format_age(age_ms / 1000)})")
    if late:
        raise CommandError(f"the oldest unread record is not within --max-age for {join_first(late)}")


def add_ages(cluster: Cluster, lags: GroupLags) -> GroupLags:
    aged = with_ages(cluster, {group.name: partitions for group, partitions in lags})

    # Kafka Streams deletes records as soon as it has committed them, so an offset that was read earlier proves no loss.
    suspects = [group for group, _ in lags if any(each.deleted for each in aged[group.name])]
    if suspects:
        for name, partitions in describe_lags(cluster, suspects).items():
            current = {each.topic_partition: each.committed for each in partitions}
            aged[name] = [
                each if current.get(each.topic_partition) == each.committed else each._replace(deleted=0)
                for each in aged[name]
            ]
    return [(group, aged[group.name]) for group, _ in lags]


def fetch_lags(cluster: Cluster, names: Sequence[str]) -> GroupLags:
    """Return the named groups, or all consuming groups, each with the lag of its partitions."""
    if names:
        groups = [describe_group(cluster, name) for name in dict.fromkeys(names)]
    else:
        coordinators = {
            row.name: row.coordinator
            for row in list_all_groups(cluster)
            if row.protocol_type in CONSUMING_TYPES and not row.name.startswith(COPY_GROUP_PREFIX)
        }
        described = find_groups(cluster, coordinators)
        groups = [described[name] for name in coordinators if name in described]
    partitions = describe_lags(cluster, groups)
    return [(group, partitions[group.name]) for group in groups]


def lag_rows(lags: GroupLags) -> list[dict[str, Any]]:
    """Return one row for each group and topic."""
    return [
        {
            "group": group.name,
            "state": group.state,
            "topic": topic,
            "partitions": len(of_topic),
            "lag": total_lag(each.lag for each in of_topic),
            "kafka_lag": total_lag(each.kafka_lag for each in of_topic),
            "age_seconds": to_seconds(oldest_age_ms(of_topic)),
        }
        for group, partitions in lags
        for topic, of_topic in by_topic(partitions).items()
    ]


def by_topic(partitions: Iterable[PartitionLag]) -> Mapping[str, list[PartitionLag]]:
    grouped = defaultdict(list)
    for each in partitions:
        grouped[each.topic_partition[0]].append(each)
    return grouped


def with_readable_age(row: Mapping[str, Any]) -> dict[str, Any]:
    """Return a row for a table, in which `age` replaces `age_seconds`."""
    readable = {}
    for name, value in row.items():
        if name == "age_seconds":
            readable["age"] = None if value is None else format_age(value)
        else:
            readable[name] = value
    return readable


def print_lags(lags: GroupLags, output: str) -> None:
    """Print the lags, with a column for Kafka's figure if it differs from ours."""
    rows = lag_rows(lags)
    if all(row["lag"] == row["kafka_lag"] for row in rows):
        rows = [{name: value for name, value in row.items() if name != "kafka_lag"} for row in rows]
    if output == "table":
        rows = [with_readable_age(row) for row in rows]
    print_rows(rows, output)
    warn_about_unknown_ages(each for _, partitions in lags for each in partitions if each.lag is not None)
    for group, partitions in lags:
        warn_about_lost_records(group.name, partitions)
        template = UNSTARTED_SHARE_WARNING if group.protocol_type == SHARE_TYPE else UNCOMMITTED_WARNING
        for topic, of_topic in by_topic(partitions).items():
            if uncommitted := [each for each in of_topic if each.lag and each.committed is None]:
                count = pluralize(len(uncommitted), "partition")
                them = "that partition" if len(uncommitted) == 1 else "those partitions"
                warning = template.format(count=count, topic=topic, them=them)
                print_notice(f"Group {escape_line(group.name)} {warning}")
    if not rows and output == "table":
        print_notice("No group has committed offsets or assigned partitions.")


def warn_about_unknown_ages(partitions: Iterable[PartitionLag]) -> None:
    if problem := age_problem(partitions):
        print_notice(f"The age of some unread records is unknown: {problem}.")


def report_unknown_lags(lags: GroupLags, is_fatal: bool) -> None:
    count = sum(each.lag is None for _, partitions in lags for each in partitions)
    if not count:
        return
    omission = f"sums omit {pluralize(count, 'partition')} without a leader, whose lag is unknown"
    if is_fatal:
        raise CommandError(f"the {omission}")
    print_notice(f"The {omission}.")


def warn_about_lost_records(group: str, partitions: Sequence[PartitionLag]) -> None:
    """Warn if a group's committed offsets are outside the logs of partitions."""
    problems = []
    if count := sum(each.is_after_end for each in partitions):
        subject = f"{pluralize(count, 'partition')} end{'s' * (count == 1)}"
        problems.append(
            f"{subject} before the committed offset of group {escape_line(group)}: records were lost."
        )
    if deleted := [each for each in partitions if each.deleted]:
        records = pluralize(sum(each.deleted for each in deleted), "record")
        names = join_first(
            [f"{topic}-{number}" for topic, number in (each.topic_partition for each in deleted)]
        )
        problems.append(
            f"Group {escape_line(group)} has lost up to {records} of {names}, deleted before it had read them."
        )
    if not problems:
        return

    # Any client can choose a group's name, so the command must be safe to paste.
    name = quote_argument(group) if group.isprintable() and not group.startswith("-") else "GROUP"
    print_notice(
        f"{' '.join(problems)} Its consumers will apply auto.offset.reset."
        f" `pykbroker group reset {name} --to latest --execute` skips to new records, and `--to earliest` reads all"
        " remaining ones."
    )
