"""The options that the three group scripts share, and the description of what differs between them."""

from __future__ import annotations

from collections.abc import Callable, Container, Mapping, Sequence
from typing import Any, NamedTuple

from pykbroker.cli.common.options import Options, flag, option

Columns = Mapping[str, Callable[[Any, Any], object]]
"""For each column heading, a function that computes a cell from the group and a partition or member."""


class GroupKind(NamedTuple):
    """What distinguishes the script for one type of group.

    Attributes:
        noun: The group type in messages.
        offsets, members: The columns of --offsets and --members.
        verbose_columns: The headings that only --verbose shows.
        assignor, epoch: Headings for --state. An empty `assignor` omits that column.
        is_kafka_4_tool: Whether the script is new in Kafka 4. These require --dry-run or --execute for a reset, and
            differ in when they print an empty table.
    """

    noun: str
    states: Sequence[str]
    protocol_types: Sequence[str]
    offsets: Columns
    members: Columns
    verbose_columns: Container[str]
    assignor: str = ""
    epoch: str = "TARGET-ASSIGNMENT-EPOCH"
    is_kafka_4_tool: bool = True


class GroupOptions(Options):
    """The options of all three scripts."""

    groups: tuple[str, ...] = option(
        "--group NAME", "The group. May be repeated.", only_for="describe delete delete-offsets reset-offsets"
    )
    all_groups: bool = flag("Apply to all groups.")
    offsets: bool = flag("With --describe: show offsets and lag (the default).", only_for="describe")
    members: bool = flag("With --describe: show the members.", only_for="describe")
    state: str | None = option(
        "[STATE,...]",
        "With --describe or --list: show the state. --list can filter by it.",
        bare_value="",
        only_for="describe list",
    )
    verbose: bool = flag("With --describe: show more columns.", only_for="describe")
    to_earliest: bool = flag("Reset to the log start offset.")
    to_latest: bool = flag("Reset to the log end offset.")
    to_current: bool = flag("Reset to the committed offset.")
    to_offset: int | None = option("N", "Reset to this offset.", minimum=0)
    to_datetime: str | None = option(
        "TIME", "Reset to a time such as 2026-12-20T08:00:00.000 (UTC unless it has a zone)."
    )
    from_file: str | None = option("FILE", "Reset to the offsets in a CSV file, as --export prints it.")
    execute: bool = flag("Apply the reset.")
    dry_run: bool = flag("Only show the new offsets.")
    export: bool = flag("Print the new offsets as CSV.")
    timeout: int | None = option("MS", hidden=True)


class TopicGroupOptions(GroupOptions):
    """The options for consumer groups and share groups, which have no internal topics."""

    topics: tuple[str, ...] = option(
        "--topic NAME[:N,...]",
        "A topic, or some of its partitions. May be repeated.",
        only_for="delete-offsets reset-offsets",
    )
    all_topics: bool
