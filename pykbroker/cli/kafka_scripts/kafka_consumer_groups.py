from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING

import click

from pykbroker.cli.common.client_options import CLUSTER, Cluster
from pykbroker.cli.common.options import flag, option, options
from pykbroker.cli.common.tables import print_lines
from pykbroker.cli.kafka_scripts import group_script
from pykbroker.cli.kafka_scripts.group_options import GroupKind, TopicGroupOptions
from pykbroker.cli.kafka_scripts.group_script import ACTIONS, INSTANCE, format_assignment
from pykbroker.cli.kafka_scripts.script import script
from pykbroker.core.patterns import compile_pattern
from pykbroker.tools.client.group_requests import Group, GroupMember, flatten_partitions

if TYPE_CHECKING:
    from pykbroker.tools.client.group_offsets import PartitionLag


def member_column(name: str) -> Callable[[Group, PartitionLag], object]:
    """Return a column that shows an attribute of the first member to which a partition is assigned."""
    return lambda _, each: getattr(each.members[0], name) if each.members else None


def target_assignment(group: Group, member: GroupMember) -> str:
    target = getattr(member.row, "target_assignment", None)
    return format_assignment(flatten_partitions(target.topic_partitions) if target else ())


KIND = GroupKind(
    "Consumer",
    ("PreparingRebalance", "Assigning", "CompletingRebalance", "Reconciling", "Dead", "Stable", "Empty"),
    ("consumer", ""),
    {
        "TOPIC": lambda _, each: each.topic_partition[0],
        "PARTITION": lambda _, each: each.topic_partition[1] if each.topic_partition[0] else None,
        "CURRENT-OFFSET": lambda _, each: each.committed,
        "LOG-END-OFFSET": lambda _, each: each.end,
        "LAG": lambda _, each: each.kafka_lag,
        "CONSUMER-ID": member_column("member_id"),
        "HOST": member_column("kafka_host"),
        "CLIENT-ID": member_column("client_id"),
    },
    {
        "CONSUMER-ID": lambda _, each: each.member_id,
        INSTANCE: lambda _, each: each.instance_id or " ",
        "HOST": lambda _, each: each.kafka_host,
        "CLIENT-ID": lambda _, each: each.client_id,
        "#PARTITIONS": lambda _, each: len(each.partitions),
        "CURRENT-EPOCH": lambda _, each: getattr(each.row, "member_epoch", None),
        "CURRENT-ASSIGNMENT": lambda _, each: format_assignment(each.partitions),
        "TARGET-EPOCH": lambda group, _: getattr(group.row, "assignment_epoch", None),
        "TARGET-ASSIGNMENT": target_assignment,
    },
    verbose_columns=("CURRENT-EPOCH", "CURRENT-ASSIGNMENT", "TARGET-EPOCH", "TARGET-ASSIGNMENT"),
    assignor="ASSIGNMENT-STRATEGY",
    is_kafka_4_tool=False,
)


def validate_regex(context: click.Context, _option: click.Parameter, expression: str | None) -> None:
    """Validate a subscription pattern locally, print the result and exit."""
    if expression is None:
        return
    try:
        for _ in compile_pattern(expression):
            pass
    except ValueError as error:
        print_lines(f"The regular expression `{expression}` is invalid: {error}.")
    else:
        print_lines(f"The regular expression `{expression}` is valid.")
    context.exit()


class ConsumerGroupOptions(TopicGroupOptions):
    all_topics: bool = flag("Reset all topics for which the group has offsets.")
    type_: str | None = option(
        "[TYPE,...]", "With --list: show the group type, or filter by it.", bare_value="", only_for="list"
    )
    shift_by: int | None = option("N", "Shift the offsets by N, which can be negative.")
    by_duration: str | None = option("PnDTnHnMnS", "Reset to this long before now.")
    validate_regex: str | None = option(
        "REGEX", "Check the syntax of a subscription pattern.", is_eager=True, callback=validate_regex
    )


@script(
    "pykbroker kafka-consumer-groups --list",
    "pykbroker kafka-consumer-groups --describe --group readers",
    "pykbroker kafka-consumer-groups --reset-offsets --group readers --topic orders --to-earliest --execute",
    actions=ACTIONS,
)
def kafka_consumer_groups(
    action: str, opts: ConsumerGroupOptions = options(ConsumerGroupOptions), cluster: Cluster = CLUSTER
) -> int:
    """Manage consumer groups and their offsets."""
    return group_script.run(cluster, KIND, action, opts, group_script.delete_committed_offsets)
