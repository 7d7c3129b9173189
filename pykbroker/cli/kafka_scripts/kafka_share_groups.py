from __future__ import annotations

from collections.abc import Sequence

from pykbroker.cli.common.client_options import CLUSTER, Cluster
from pykbroker.cli.common.options import flag, options
from pykbroker.cli.kafka_scripts import group_script
from pykbroker.cli.kafka_scripts.group_options import GroupKind, TopicGroupOptions
from pykbroker.cli.kafka_scripts.group_script import ACTIONS, format_assignment
from pykbroker.cli.kafka_scripts.script import print_rows, script
from pykbroker.tools.client.share_group_requests import delete_start_offsets

KIND = GroupKind(
    "Share",
    ("Empty", "Stable", "Dead"),
    ("share",),
    {
        "TOPIC": lambda _, each: each.topic_partition[0],
        "PARTITION": lambda _, each: each.topic_partition[1],
        "LEADER-EPOCH": lambda _, each: each.leader_epoch,
        "START-OFFSET": lambda _, each: each.committed,
        "LAG": lambda _, each: each.lag,
    },
    {
        "CONSUMER-ID": lambda _, each: each.member_id,
        "HOST": lambda _, each: each.kafka_host,
        "CLIENT-ID": lambda _, each: each.client_id,
        "#PARTITIONS": lambda _, each: len(each.partitions),
        "MEMBER-EPOCH": lambda _, each: each.row.member_epoch,
        "ASSIGNMENT": lambda _, each: format_assignment(each.partitions),
    },
    verbose_columns=("LEADER-EPOCH", "MEMBER-EPOCH"),
    epoch="ASSIGNMENT-EPOCH",
)


class ShareGroupOptions(TopicGroupOptions):
    all_topics: bool = flag("Reset all topics for which the group has start offsets.")


@script(
    "pykbroker kafka-share-groups --list",
    "pykbroker kafka-share-groups --describe --group workers",
    "pykbroker kafka-share-groups --reset-offsets --group workers --topic orders --to-earliest --execute",
    actions=ACTIONS,
)
def kafka_share_groups(
    action: str, opts: ShareGroupOptions = options(ShareGroupOptions), cluster: Cluster = CLUSTER
) -> int:
    """Manage share groups and their start offsets."""
    return group_script.run(cluster, KIND, action, opts, delete_share_offsets)


def delete_share_offsets(cluster: Cluster, name: str, topics: Sequence[str]) -> int:
    """Delete a share group's start offsets, print the result per topic, and return the exit code."""
    errors = delete_start_offsets(cluster, name, topics)
    print_rows(
        ["TOPIC", "STATUS"],
        [[topic, f"Error: {error}" if error else "Successful"] for topic, error in sorted(errors.items())],
    )
    return int(any(errors.values()))
