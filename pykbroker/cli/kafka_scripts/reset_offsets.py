"""The `--reset-offsets` action of the group scripts."""

from __future__ import annotations

import csv
import io
import re
from collections.abc import Collection, Mapping, Sequence
from datetime import UTC
from typing import TYPE_CHECKING

from pykbroker.cli.asking import Cluster
from pykbroker.cli.kafka_scripts.script import print_rows
from pykbroker.cli.tables import say_lines
from pykbroker.client import Place
from pykbroker.client.failure import Failed, note
from pykbroker.machine.clock import SystemClock
from pykbroker.text.files import read_text
from pykbroker.text.times import parse_time
from pykbroker.text.words import pluralize

if TYPE_CHECKING:
    from pykbroker.cli.kafka_scripts.group_options import Given, Kind
    from pykbroker.client.offset_reset import Step
    from pykbroker.client.offset_target import Target

TARGETS = ("to_earliest", "to_latest", "to_current", "to_offset", "shift_by", "to_datetime", "by_duration")
DURATION = re.compile(r"P(?:(\d+)D)?(?:T(?:(\d+)H)?(?:(\d+)M)?(?:(\d+(?:\.\d+)?)S)?)?", re.IGNORECASE)
RESET_HEADINGS = ["GROUP", "TOPIC", "PARTITION", "NEW-OFFSET"]
HEADER = re.compile(r"(group,)?topic,partition,((new|current)[-_ ])?offset", re.IGNORECASE)
COLUMNS = "give TOPIC,PARTITION,OFFSET, or GROUP before them"


def check_reset(kind: Kind, opts: Given, scope: Mapping[str, object]) -> None:
    """Validate the options of a reset. `scope` has the options that select topics; without --from-file, one is required."""
    targets = {name: getattr(opts, name) for name in (*TARGETS, "from_file") if hasattr(opts, name)}
    if sum(value not in (None, False) for value in targets.values()) != 1:
        known = ", ".join(f"--{name.replace('_', '-')}" for name in targets)
        raise Failed(f"--reset-offsets needs exactly one of: {known}")
    if opts.dry_run and opts.execute:
        raise Failed("--dry-run and --execute are mutually exclusive")
    if not (opts.dry_run or opts.execute):
        if kind.is_newer:
            raise Failed("--reset-offsets takes the option --execute or --dry-run")
        note("WARN: No action will be performed as the --execute option is missing.")
    if opts.from_file is None and not any(scope.values()):
        raise Failed(f"One of the reset scopes should be defined: {', '.join(scope)}")


def reset_offsets(
    cluster: Cluster,
    kind: Kind,
    names: Mapping[str, int],
    opts: Given,
    topics: Sequence[str],
) -> int:
    """Plan the reset, apply it with --execute, and return the exit code. A group with members is skipped with an error."""
    from pykbroker.client.group_descriptions import groups_if_any, who_is_in
    from pykbroker.client.group_offsets import set_offsets
    from pykbroker.client.offset_reset import planned, planned_each

    groups = groups_if_any(cluster, names)
    if others := [name for name, each in groups.items() if each.protocol_type not in kind.protocol_types]:
        raise Failed(f"Group {others[0]} is not a {kind.noun.lower()} group.")
    target = None if opts.from_file else parse_target(opts)
    offsets = read_offsets(opts.from_file, names) if opts.from_file else {}
    code = 0
    plans: dict[str, Sequence[Step]] = {}
    for name in names:
        group = groups.get(name)
        if group is not None and group.members:
            say_lines(
                f"\nError: Assignments can only be reset if the group '{name}' is inactive, but the current state is"
                f" {group.state}."
            )
            note(f"Stop its consumers first: {who_is_in(group)}")
            code = 1
        elif target is not None:
            plans[name] = planned(cluster, name, target, topics, whole_topics=False)
        elif name in offsets:
            plans[name] = planned_each(cluster, name, offsets[name])
        else:
            say_lines(f"\nError: No reset plan for group {name} found")
            code = 1
    for name, steps in plans.items():
        for step in steps:
            if step.is_behind_all:
                partition = f"Partition {step.place[1]} from topic {step.place[0]}"
                say_lines(f"Warn: {partition} is empty. Falling back to latest known offset.")
        if opts.execute and steps:
            set_offsets(cluster, name, {step.place: step.new for step in steps}, kind.protocol_types[0])
    print_plans(plans, opts.export)
    return code


def print_plans(plans: Mapping[str, Sequence[Step]], as_csv: bool) -> None:
    rows = [(name, *step.place, step.new) for name, steps in plans.items() for step in steps]
    if as_csv:
        text = io.StringIO()
        csv.writer(text, lineterminator="\n").writerows(row[len(plans) == 1 :] for row in rows)
        say_lines(text.getvalue())
    elif plans:
        print_rows(RESET_HEADINGS, rows)


def parse_target(opts: Given) -> Target:
    from pykbroker.client.offset_target import Target
    from pykbroker.client.topic_lookup import EARLIEST, LATEST

    name, value = next(
        (name, getattr(opts, name)) for name in TARGETS if getattr(opts, name, None) not in (None, False)
    )
    now_ms = SystemClock().now_ms()
    if name == "to_datetime":
        try:
            return Target(time=parse_time(value, now_ms, UTC))
        except ValueError as error:
            raise Failed(f"--to-datetime {value}: {error}") from None
    if name == "by_duration":
        match = DURATION.fullmatch(value)
        if match is None or not any(match.groups()):
            raise Failed(f"--by-duration {value}: give a duration such as P7D or PT1H30M")
        days, hours, minutes, seconds = (float(part or 0) for part in match.groups())
        return Target(time=now_ms - int((((days * 24 + hours) * 60 + minutes) * 60 + seconds) * 1000))
    return {
        "to_earliest": Target(time=EARLIEST),
        "to_latest": Target(time=LATEST),
        "to_current": Target(shift=0),
        "to_offset": Target(offset=value),
        "shift_by": Target(shift=value),
    }[name]


def read_offsets(path: str, names: Collection[str]) -> dict[str, dict[Place, int]]:
    """Read each group's offsets from a file of [GROUP,]TOPIC,PARTITION,OFFSET. A line without a group is for all `names`."""
    offsets: dict[str, dict[Place, int]] = {}
    numeric_topic_line = None
    for index, (number, cells) in enumerate(read_rows(path)):
        if index == 0 and HEADER.fullmatch(",".join(cells)):
            continue
        if not is_offset_row(cells):
            raise Failed(f"{path}, line {number}: {explain_row(cells)}; {COLUMNS}")
        group, topic, partition, offset = ["", *cells][-4:]
        if group and topic.isdecimal():
            numeric_topic_line = numeric_topic_line or number
        for name in [group] if group else names:
            offsets.setdefault(name, {})[topic, int(partition)] = int(offset)
    # TOPIC,PARTITION,OFFSET,LAG parses as a line for a group that is named after the topic.
    if numeric_topic_line and offsets.keys().isdisjoint(names):
        raise Failed(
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
        raise Failed(f"{path}: {error}") from None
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
