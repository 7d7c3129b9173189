"""`pykbroker group`: list, describe and delete groups, and reset their offsets. Kafka counterpart: ConsumerGroupCommand."""

from __future__ import annotations

from pykbroker.base.text.words import pluralize
from pykbroker.cli.admin.lag import (
    add_ages,
    warn_about_lost_records,
    warn_about_unknown_ages,
    with_readable_age,
)
from pykbroker.cli.common.client_options import CLUSTER, OUTPUT, YES, Cluster, confirm
from pykbroker.cli.common.command_tree import command_group
from pykbroker.cli.common.options import argument, flag, option
from pykbroker.cli.common.tables import print_json, print_line, print_rows
from pykbroker.tools.client.errors import broker_error, print_notice
from pykbroker.tools.client.group_descriptions import (
    delete_group,
    describe_group,
    list_all_groups,
    require_inactive,
)
from pykbroker.tools.client.group_documents import group_document, progress_row
from pykbroker.tools.client.group_offsets import describe_lag
from pykbroker.tools.client.offset_reset import apply_reset, plan_reset
from pykbroker.tools.client.offset_target import parse_target

RESET_TARGETS = (
    "earliest, latest, an offset, +N or -N from the committed offset,"
    " or a time such as 2026-12-20T08:00 or '1h ago'"
)


@command_group(
    "pykbroker group list",
    "pykbroker group describe readers",
    "pykbroker group reset readers --to earliest",
    default_command="list",
)
def group() -> None:
    """List, describe, reset and delete consumer groups."""


@group.command("pykbroker group list", "pykbroker group list --output json", name="list")
def list_groups(output: str = OUTPUT, cluster: Cluster = CLUSTER) -> None:
    """List groups with their state."""
    rows = [
        {"name": row.name, "state": row.state or None, "type": row.type or row.protocol_type or None}
        for row in list_all_groups(cluster)
    ]
    print_rows(rows, output, if_none="There are no groups. A consumer with a group.id creates one.")


@group.command("pykbroker group describe readers", "pykbroker group describe readers --output json")
def describe(
    names: tuple[str, ...] = argument("NAME..."), output: str = OUTPUT, cluster: Cluster = CLUSTER
) -> None:
    """Show a group's members, committed offsets, lag, and the age of its oldest unread records."""
    documents = []
    for name in names:
        description = describe_group(cluster, name)
        [(_, partitions)] = add_ages(cluster, [(description, describe_lag(cluster, description))])
        warn_about_unknown_ages(partitions)
        rows = [progress_row(each) for each in partitions]
        if output == "json":
            documents.append(group_document(description, rows))
            continue
        assignor = f", assignor {description.assignor}" if description.assignor else ""
        members = pluralize(len(description.members), "member")
        print_line(
            f"{name}  ({description.state.lower()}, {members}{assignor}, coordinator {description.coordinator})"
        )
        print_rows([with_readable_age(row) for row in rows], output, indent="  ")
        warn_about_lost_records(name, partitions)
        idle = [f"{each.client_id}@{each.host}" for each in description.members if not each.partitions]
        if idle:
            print_line(f"  members without partitions: {', '.join(idle)}")
    if output == "json":
        print_json(documents)


@group.command("pykbroker group delete readers", "pykbroker group delete readers --yes")
def delete(names: tuple[str, ...] = argument("NAME..."), yes: bool = YES, cluster: Cluster = CLUSTER) -> None:
    """Delete groups and their committed offsets."""
    for name in names:
        require_inactive(describe_group(cluster, name), "a group with members cannot be deleted")
    confirm(f"This permanently deletes the offsets of {', '.join(names)}. Continue?", yes)
    for name in names:
        if error := delete_group(cluster, name):
            raise broker_error(error.code, error.message, f"group {name}", "DELETE")
        print_line(f"Deleted group {name}.")


@group.command(
    "pykbroker group reset readers --to earliest",
    "pykbroker group reset readers --to latest --topic orders --execute",
    "pykbroker group reset readers --to -10 --topic orders:0,1",
    "pykbroker group reset readers --to 2026-12-20T08:00",
)
def reset(
    name: str = argument(),
    target: str = option("--to WHERE", f"{RESET_TARGETS}."),
    topics: tuple[str, ...] = option(
        "--topic NAME[:N,...]",
        "Reset only this topic, or these partitions of it; may be repeated. [all topics with committed offsets]",
    ),
    execute: bool = flag("Apply the reset. Without this, only show the new offsets."),
    output: str = OUTPUT,
    cluster: Cluster = CLUSTER,
) -> None:
    """Reset a consumer group's offsets.

    Stop the group's consumers first.
    """
    position = parse_target(target, "--to", RESET_TARGETS)
    changes = plan_reset(cluster, name, position, topics)
    rows = [
        {
            "topic": each.topic_partition[0],
            "partition": each.topic_partition[1],
            "committed": each.current,
            "new": each.new,
        }
        for each in changes
    ]
    print_rows(rows, output)
    if not execute:
        print_notice("Nothing was changed. Add --execute to apply the reset.")
        return
    apply_reset(cluster, name, changes)
