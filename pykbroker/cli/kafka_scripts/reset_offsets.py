"""The `--reset-offsets` action of the group scripts."""

from __future__ import annotations

import csv
import io
import re
from collections.abc import Collection, Mapping, Sequence
from datetime import UTC
from typing import TYPE_CHECKING

from pykbroker.base.machine.clock import SystemClock
from pykbroker.base.partition_ids import TopicPartition
from pykbroker.base.text.files import read_text
from pykbroker.base.text.times import parse_time
from pykbroker.base.text.words import pluralize
from pykbroker.cli.common.client_options import Cluster
from pykbroker.cli.common.tables import print_lines
from pykbroker.cli.kafka_scripts.script import print_rows
from pykbroker.tools.client.errors import CommandError, print_notice
from pykbroker.tools.client.group_descriptions import find_groups, format_members
from pykbroker.tools.client.group_offsets import set_offsets
from pykbroker.tools.client.offset_reset import OffsetChange, plan_reset, plan_reset_to_offsets
from pykbroker.tools.client.offset_target import Target
from pykbroker.tools.client.topic_lookup import EARLIEST, LATEST

if TYPE_CHECKING:
    from pykbroker.cli.kafka_scripts.group_options import GroupKind, GroupOptions

TARGETS = ("to_earliest", "to_latest", "to_current", "to_offset", "shift_by", "to_datetime", "by_duration")
DURATION = re.compile(r"P(?:(\d+)D)?(?:T(?:(\d+)H)?(?:(\d+)M)?(?:(\d+(?:\.\d+)?)S)?)?", re.IGNORECASE)
RESET_HEADINGS = ["GROUP", "TOPIC", "PARTITION", "NEW-OFFSET"]
HEADER = re.compile(r"(group,)?topic,partition,((new|current)[-_ ])?offset", re.IGNORECASE)
COLUMNS = "give TOPIC,PARTITION,OFFSET, or GROUP before them"


def check_reset(kind: GroupKind, opts: GroupOptions, scope: Mapping[str, object]) -> None:
    """Validate the options of a reset. `scope` has the options that select topics; without --from-file, one is required."""
    targets = {name: getattr(opts, name) for name in (*TARGETS, "from_file") if hasattr(opts, name)}
    if sum(value not in (None, False) for value in targets.values()) != 1:
        known = ", ".join(f"--{name.replace('_', '-')}" for name in targets)
        raise CommandError(f"--reset-offsets needs exactly one of: {known}")
    if opts.dry_run and opts.execute:
        raise CommandError("--dry-run and --execute are mutually exclusive")
    if not (opts.dry_run or opts.execute):
        if kind.is_kafka_4_tool:
            raise CommandError("--reset-offsets takes the option --execute or --dry-run")
        print_notice("WARN: No action will be performed as the --execute option is missing.")
    if opts.from_file is None and not any(scope.values()):
        raise CommandError(f"One of the reset scopes should be defined: {', '.join(scope)}")


def reset_offsets(
    cluster: Cluster,
    kind: GroupKind,
    names: Mapping[str, int],
    opts: GroupOptions,
    topics: Sequence[str],
) -> int:
    """Plan the reset, apply it with --execute, and return the exit code. A group with members is skipped with an error."""
    groups = find_groups(cluster, names)
    if others := [name for name, each in groups.items() if each.protocol_type not in kind.protocol_types]:
        raise CommandError(f"Group {others[0]} is not a {kind.noun.lower()} group.")
    target = None if opts.from_file else parse_target(opts)
    offsets = read_offsets(opts.from_file, names) if opts.from_file else {}
    code = 0
    plans: dict[str, Sequence[OffsetChange]] = {}
    for name in names:
        group = groups.get(name)
        if group is not None and group.members:
            print_lines(
                f"\nError: Assignments can only be reset if the group '{name}' is inactive, but the current state is"
                f" {group.state}."
            )
            print_notice(f"Stop its consumers first: {format_members(group)}")
            code = 1
        elif target is not None:
            plans[name] = plan_reset(cluster, name, target, topics, whole_topics=False)
        elif name in offsets:
            plans[name] = plan_reset_to_offsets(cluster, name, offsets[name])
        else:
            print_lines(f"\nError: No reset plan for group {name} found")
            code = 1
    for name, steps in plans.items():
        for step in steps:
            if step.is_after_last_record:
                partition = f"Partition {step.topic_partition[1]} from topic {step.topic_partition[0]}"
                print_lines(f"Warn: {partition} is empty. Falling back to latest known offset.")
        if opts.execute and steps:
            set_offsets(
                cluster, name, {step.topic_partition: step.new for step in steps}, kind.protocol_types[0]
            )
    print_plans(plans, opts.export)
    return code


def print_plans(plans: Mapping[str, Sequence[OffsetChange]], as_csv: bool) -> None:
    rows = [(name, *step.topic_partition, step.new) for name, steps in plans.items() for step in steps]
    if as_csv:
        text = io.StringIO()
        csv.writer(text, lineterminator="\n").writerows(row[len(plans) == 1 :] for row in rows)
        print_lines(text.getvalue())
    elif plans:
        print_rows(RESET_HEADINGS, rows)


def parse_target(opts: GroupOptions) -> Target:
    name, value = next(
        (name, getattr(opts, name)) for name in TARGETS if getattr(opts, name, None) not in (None, False)
    )
    now_ms = SystemClock().now_ms()
    if name == "to_datetime":
        try:
            return Target(time=parse_time(value, now_ms, UTC))
        except ValueError as error:
            raise CommandError(f"--to-datetime {value}: {error}") from None
    if name == "by_duration":
        match = DURATION.fullmatch(value)
        if match is None or not any(match.groups()):
            raise CommandError(f"--by-duration {value}: give a duration such as P7D or PT1H30M")
        days, hours, minutes, seconds = (float(part or 0) for part in match.groups())
        return Target(time=now_ms - int((((days * 24 + hours) * 60 + minutes) * 60 + seconds) * 1000))
    return {
        "to_earliest": Target(time=EARLIEST),
        "to_latest": Target(time=LATEST),
        "to_current": Target(shift=0),
        "to_offset": Target(offset=value),
        "shift_by": Target(shift=value),
    }[name]


def read_offsets(path: str, names: Collection[str]) -> dict[str, dict[TopicPartition, int]]:
    """Read each group's offsets from a file of [GROUP,]TOPIC,PARTITION,OFFSET. A line without a group is for all `names`."""
    offsets: dict[str, dict[TopicPartition, int]] = {}
    numeric_topic_line = None
    for index, (number, cells) in enumerate(read_rows(path)):
        if index == 0 and HEADER.fullmatch(",".join(cells)):
            continue
        if not is_offset_row(cells):
            raise CommandError(f"{path}, line {number}: {explain_row(cells)}; {COLUMNS}")
        group, topic, partition, offset = ["", *cells][-4:]
        if group and topic.isdecimal():
            numeric_topic_line = numeric_topic_line or number
        for name in [group] if group else names:
            offsets.setdefault(name, {})[topic, int(partition)] = int(offset)
    # TOPIC,PARTITION,OFFSET,LAG parses as a line for a group that is named after the topic.
    if numeric_topic_line and offsets.keys().isdisjoint(names):
        raise CommandError(
            f"{path}, line {numeric_topic_line}: it seems to have an extra column, such as LAG; {COLUMNS}"
        )
    return offsets


def read_rows(path: str) -> list[tuple[int, list[str]]]:
    """Return the non-empty rows with their line numbers. Spreadsheets may separate the columns by semicolons or tabs."""
    lines = read_text(path, "--from-file").splitlines()
    first = next((line for line in lines if line.strip()), "")
    # A group ID can contain any separator, but the columns after it cannot, so the last one on the line decides.
    separator = max(",;\t", key=first.rstrip().rfind)
    try:
        rows = [
            [*map(str.strip, row)] for row in csv.reader(lines, delimiter=separator, skipinitialspace=True)
        ]
    except csv.Error as error:
        raise CommandError(f"{path}: {error}") from None
    return [(number, cells) for number, cells in enumerate(rows, 1) if any(cells)]


def is_offset_row(cells: Sequence[str]) -> bool:
    return (
        len(cells) in (3, 4)
        and re.fullmatch("[^,]+,[0-9]{1,9},[0-9]{1,18}", ",".join(cells[-3:])) is not None
    )


def explain_row(cells: Sequence[str]) -> str:
    if len(cells) not in (3, 4):
        return f"it has {pluralize(len(cells), 'column')}"
    if "partition" in map(str.lower, cells):
        return "this header has other columns, or is not the first line"
    return "it does not end with a topic and two numbers"
