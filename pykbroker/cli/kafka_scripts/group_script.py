"""The shared implementation of kafka-consumer-groups, kafka-share-groups and kafka-streams-groups."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, Any

from pykbroker.base.partition_ids import TopicPartition
from pykbroker.base.text.terminal import escape_line
from pykbroker.cli.common.client_options import Cluster
from pykbroker.cli.common.tables import print_lines
from pykbroker.cli.kafka_scripts.group_options import Columns, GroupKind, GroupOptions, TopicGroupOptions
from pykbroker.cli.kafka_scripts.java_errors import java_error
from pykbroker.cli.kafka_scripts.reset_offsets import check_reset, reset_offsets
from pykbroker.cli.kafka_scripts.script import (
    MIN_COLUMN_WIDTH,
    format_cell,
    print_failure,
    print_rows,
)
from pykbroker.errors import ApiError
from pykbroker.tools.client.errors import CommandError, print_notice
from pykbroker.tools.client.group_descriptions import ListedGroup, delete_group, find_groups, list_all_groups
from pykbroker.tools.client.group_offsets import NO_PARTITION, PartitionLag, delete_offsets, describe_lags
from pykbroker.tools.client.offset_reset import parse_topic_partitions
from pykbroker.tools.client.topic_lookup import all_topics, group_by_topic
from wire.errors import ErrorCode

if TYPE_CHECKING:
    from pykbroker.tools.client.group_requests import Group

INSTANCE = "GROUP-INSTANCE-ID"
"""This column is omitted if no member is static."""

ACTIONS = {
    "list": "List the groups.",
    "describe": "Show the offsets, the members or the state of groups.",
    "delete": "Delete groups, without confirmation.",
    "delete-offsets": "Delete a group's offsets for some topics.",
    "reset-offsets": "Reset the offsets of inactive groups.",
}
TYPES = ("Consumer", "Classic")


def run(
    cluster: Cluster,
    kind: GroupKind,
    action: str,
    opts: TopicGroupOptions,
    delete_offsets: Callable[[Cluster, str, Sequence[str]], int],
) -> int:
    """Run an action of kafka-consumer-groups or kafka-share-groups, and return the exit code."""
    groups, topics = opts.groups, opts.topics
    if action == "list":
        print_groups(cluster, kind, opts)
        return 0
    check_group_options(action, opts)
    if action == "delete-offsets" and (len(groups) != 1 or not topics):
        raise CommandError("--delete-offsets needs exactly one --group, and --topic")
    if action == "reset-offsets":
        check_reset(kind, opts, {"--all-topics": opts.all_topics, "--topic": topics})
    with print_failure("\nError: ") as outcome:
        names = select_groups(cluster, kind, opts)
        if action == "describe":
            describe_groups(cluster, kind, names, opts)
        elif action == "delete":
            delete_groups(cluster, kind, names)
        elif action == "delete-offsets":
            return delete_offsets(cluster, groups[0], topics)
        else:
            return reset_offsets(cluster, kind, names, opts, topics)
    return outcome.exit_code


# --- Selecting groups -------------------------------------------------------------------------------------------------


def list_groups_of_kind(cluster: Cluster, kind: GroupKind) -> list[ListedGroup]:
    return [row for row in list_all_groups(cluster) if row.protocol_type in kind.protocol_types]


def select_groups(cluster: Cluster, kind: GroupKind, opts: GroupOptions) -> dict[str, int]:
    """Return the selected group names with their coordinators."""
    if opts.all_groups:
        return {row.name: row.coordinator for row in list_groups_of_kind(cluster, kind)}
    return {name: cluster.coordinator(name) for name in opts.groups}


def fetch_groups(cluster: Cluster, kind: GroupKind, names: Mapping[str, int]) -> list[Group]:
    """Describe the groups, and warn about those that are empty or rebalancing."""
    groups = find_groups(cluster, names)
    for name in names:
        if name not in groups or groups[name].protocol_type not in kind.protocol_types:
            raise CommandError(f"{kind.noun} group '{name}' does not exist.")
        if not groups[name].members:
            print_notice(f"\n{kind.noun} group '{escape_line(name)}' has no active members.")
        elif groups[name].state != "Stable":
            print_notice(f"\nWarning: {kind.noun} group '{escape_line(name)}' is rebalancing.")
    return [groups[name] for name in sorted(names)]


def parse_filter(text: str, known: Sequence[str], what: str) -> set[str]:
    """Parse a comma-separated filter into lower-case words. An empty filter selects all known words."""
    words = {word.strip().lower() for word in text.split(",")} - {""}
    if not words <= {word.lower() for word in known}:
        raise CommandError(
            f"Invalid {what} list '{text}'. Valid {what.removesuffix('s')}s are: {', '.join(known)}"
        )
    return words or {word.lower() for word in known}


def print_groups(cluster: Cluster, kind: GroupKind, opts: GroupOptions) -> None:
    """List the groups. --state and --type each add a column, and filter by their value if they have one."""
    state, type_ = opts.state, getattr(opts, "type_", None)
    states = parse_filter(state or "", kind.states, "state")
    types = parse_filter(type_ or "", TYPES, "types")
    rows = [
        row
        for row in list_groups_of_kind(cluster, kind)
        if (not state or row.state.lower() in states) and (not type_ or row.type in types)
    ]
    columns = {"GROUP": [row.name for row in rows]}
    if type_ is not None:
        columns["TYPE"] = [row.type.capitalize() for row in rows]
    if state is not None:
        columns["STATE"] = [row.state for row in rows]
    if len(columns) == 1:
        print_lines("\n".join(columns["GROUP"]))
        return
    width = max([MIN_COLUMN_WIDTH, *map(len, columns["GROUP"])]) + 10
    for name, *cells in zip(*([heading, *column] for heading, column in columns.items()), strict=True):
        print_lines(" ".join([name.ljust(width), *(cell.ljust(20) for cell in cells)]))


def check_group_options(action: str, opts: GroupOptions) -> None:
    if not opts.groups and not opts.all_groups:
        raise CommandError(f"--{action} needs --group NAME or --all-groups")
    if opts.groups and opts.all_groups:
        raise CommandError("--group and --all-groups are mutually exclusive")
    if sum([opts.members, opts.offsets, opts.state is not None]) > 1:
        raise CommandError("--describe takes at most one of these options: --members, --offsets, --state")
    if opts.state:
        raise CommandError("--describe takes no value for --state")


def format_assignment(partitions: Iterable[TopicPartition]) -> str:
    """Format partitions as `orders:0,1;payments:0`."""
    return ";".join(
        f"{topic}:{','.join(map(str, numbers))}" for topic, numbers in group_by_topic(partitions).items()
    )


# --- describe ---------------------------------------------------------------------------------------------------------


def describe_groups(cluster: Cluster, kind: GroupKind, names: Mapping[str, int], opts: GroupOptions) -> None:
    groups = fetch_groups(cluster, kind, names)
    if opts.state is not None:
        print_states(cluster, kind, groups, opts.verbose)
        return
    partitions = {} if opts.members else describe_lags(cluster, groups)
    for group in groups:
        rows: Sequence[Any] = group.members if opts.members else partitions[group.name]
        if not opts.members and not kind.is_kafka_4_tool:
            rows = [each for each in rows if each.committed is not None or each.members]
            rows += [
                PartitionLag(NO_PARTITION, None, None, None, [each])
                for each in group.members
                if not each.partitions
            ]
        if rows or opts.members != kind.is_kafka_4_tool:
            print_columns(kind.members if opts.members else kind.offsets, kind, group, rows, opts.verbose)


def print_columns(
    columns: Columns, kind: GroupKind, group: Group, rows: Sequence[Any], verbose: bool
) -> None:
    shown = {
        heading: cell for heading, cell in columns.items() if verbose or heading not in kind.verbose_columns
    }
    if not any(getattr(each, "instance_id", None) for each in rows):
        shown.pop(INSTANCE, None)
    lines = [[group.name, *(cell(group, each) for cell in shown.values())] for each in rows]
    print_rows(["GROUP", *shown], lines)


def print_states(cluster: Cluster, kind: GroupKind, groups: Sequence[Group], verbose: bool) -> None:
    for group in groups:
        host, port = cluster.address(group.coordinator)
        group_epoch, epoch = (getattr(group.row, name, None) for name in ("group_epoch", "assignment_epoch"))
        row: dict[str, object] = {
            "GROUP": group.name,
            "COORDINATOR (ID)": f"{host}:{port}  ({group.coordinator})",
        }
        if kind.assignor:
            # Kafka leaves this cell blank for a classic group.
            placeholder = " " if group_epoch is None and not verbose else None
            row[kind.assignor] = group.assignor or placeholder
        row["STATE"] = group.state
        row |= {"GROUP-EPOCH": group_epoch, kind.epoch: epoch} if verbose else {}
        row["#MEMBERS"] = len(group.members)
        print_rows([*row], [[*row.values()]])


# --- delete -----------------------------------------------------------------------------------------------------------


def delete_groups(cluster: Cluster, kind: GroupKind, names: Iterable[str]) -> None:
    """Delete the groups, and raise `CommandError` if any deletion fails."""
    noun = kind.noun.lower()
    others = {row.name for row in list_all_groups(cluster)} - {
        row.name for row in list_groups_of_kind(cluster, kind)
    }
    outcome = {
        name: ApiError(ErrorCode.GROUP_ID_NOT_FOUND, f"Group '{name}' is not a {noun} group.")
        if name in others
        else delete_group(cluster, name)
        for name in names
    }
    failures = {name: java_error(error.code, error.message) for name, error in outcome.items() if error}
    done = [name for name in outcome if name not in failures]
    deleted = ", ".join(f"'{name}'" for name in done)
    if failures:
        lines = "".join(
            f"\n* Group '{name}' could not be deleted due to: {reason}" for name, reason in failures.items()
        )
        successes = f"\n\nThese {noun} groups were deleted successfully: {deleted}" if done else ""
        raise CommandError(f"Deletion of some {noun} groups failed:{lines}{successes}")
    print_lines(f"Deletion of requested {noun} groups ({deleted}) was successful.")


def delete_committed_offsets(cluster: Cluster, name: str, topics: Sequence[str]) -> int:
    """Delete a group's committed offsets, print the result per partition, and return the exit code."""
    existing = {
        topic.name: {each.partition_index for each in topic.partitions} for topic in all_topics(cluster)
    }
    requested = parse_topic_partitions(topics)
    partitions = [
        (topic, number) for topic in requested for number in requested[topic] or existing.get(topic, set())
    ]
    error, errors = delete_offsets(cluster, name, partitions)
    if error == ErrorCode.NON_EMPTY_GROUP:
        message = f"Deleting offsets of a consumer group '{name}' is forbidden if the group is not empty."
        print_lines(f"\nError: {message}")
    elif error:
        print_lines(f"\nError: {java_error(error)}")
    elif any(errors.values()):
        print_lines("\nError: Encountered some partition-level error, see the follow-up details.")
    else:
        print_lines(f"Request succeed for deleting offsets with topic {', '.join(topics)} group {name}")
    rows = [
        [topic, "Not Provided", f"Error: {java_error(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)}"]
        for topic in requested
        if not requested[topic] and topic not in existing
    ]
    for topic, number in sorted(partitions):
        code = error or errors.get((topic, number), ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
        rows.append([topic, format_cell(number), f"Error: {java_error(code)}" if code else "Successful"])
    print_rows(["TOPIC", "PARTITION", "STATUS"], rows)
    return int(any(row[2] != "Successful" for row in rows))
