"""`pykbroker topic`: list, describe, create, alter and delete topics. Kafka counterpart: TopicCommand."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from pykbroker.base.text.words import format_bytes, pluralize
from pykbroker.cli.admin.setting_changes import review_settings
from pykbroker.cli.common.client_options import CLUSTER, DRY_RUN, OUTPUT, YES, Cluster, confirm, parse_pairs
from pykbroker.cli.common.command_tree import command_group
from pykbroker.cli.common.options import argument, flag, option
from pykbroker.cli.common.tables import format_cell, print_json, print_line, print_rows
from pykbroker.tools.client.config_requests import TOPIC, alter_configs, describe_configs
from pykbroker.tools.client.errors import CommandError, require_success
from pykbroker.tools.client.log_dir_requests import partition_sizes
from pykbroker.tools.client.offline_partitions import offline_replica_rows
from pykbroker.tools.client.offset_target import Target, resolve_target
from pykbroker.tools.client.read_ends import readable_ends
from pykbroker.tools.client.topic_lookup import (
    EARLIEST,
    all_topics,
    format_topic_id,
    list_offsets,
    partitions_by_key,
    replica_summary,
    require_topics,
)
from pykbroker.tools.client.topic_requests import (
    DELETION_WARNINGS,
    GROWTH_WARNING,
    add_partitions,
    create_topic,
    delete_topics,
)
from wire.errors import ErrorCode

SETTINGS = option("--set NAME=VALUE", "Set a topic setting; may be repeated.")


@command_group(
    "pykbroker topic list",
    "pykbroker topic create orders --partitions 3",
    "pykbroker topic describe orders",
    default_command="list",
)
def topic() -> None:
    """List, describe, create, alter and delete topics."""


@topic.command("pykbroker topic list", "pykbroker topic list --output json", name="list")
def list_topics(
    internal: bool = flag("Include internal topics."), output: str = OUTPUT, cluster: Cluster = CLUSTER
) -> None:
    """List topics, with the size of one replica of each partition."""
    metadata = [row for row in all_topics(cluster) if internal or not row.is_internal]
    sizes = partition_sizes(cluster, metadata)
    rows = [
        {
            "name": row.name,
            "partitions": len(row.partitions),
            "replicas": max((len(each.replica_nodes) for each in row.partitions), default=0),
            "bytes": total_size([sizes.get(tp) for tp in partitions_by_key([row])]),
        }
        for row in metadata
    ]
    if_none = "There are no topics yet. `pykbroker topic create NAME` creates one."
    print_rows(rows if output == "json" else [*map(with_readable_size, rows)], output, if_none=if_none)


def total_size(sizes: Sequence[int | None]) -> int | None:
    """Return the sum, or None if a part is unknown."""
    known = [size for size in sizes if size is not None]
    return sum(known) if len(known) == len(sizes) else None


def with_readable_size(row: Mapping[str, Any]) -> dict[str, Any]:
    """Replace the `bytes` of a JSON row with a table's `size`."""
    cells = dict(row)
    size = cells.pop("bytes")
    return cells | {"size": None if size is None else format_bytes(size)}


@topic.command("pykbroker topic describe orders", "pykbroker topic describe orders --output json")
def describe(
    names: tuple[str, ...] = argument("NAME..."), output: str = OUTPUT, cluster: Cluster = CLUSTER
) -> None:
    """Show partitions, replicas, offsets, sizes and settings of topics."""
    metadata = require_topics(cluster, names)
    first = list_offsets(cluster, metadata, EARLIEST)
    ends = readable_ends(cluster, metadata)
    sizes = partition_sizes(cluster, metadata)
    documents: list[dict[str, Any]] = []
    for row in metadata:
        name = row.name or ""
        partitions = [
            replica_summary(each)
            | {"first_offset": first.get(tp), "end_offset": ends.offsets.get(tp), "bytes": sizes.get(tp)}
            for tp, each in partitions_by_key([row]).items()
        ]
        overrides = {
            each.name: each.value for each in describe_configs(cluster, TOPIC, name) if each.is_override
        }
        documents.append(
            {"name": name, "id": format_topic_id(row), "partitions": partitions, "settings": overrides}
        )
    if output == "json":
        print_json(documents)
    else:
        print_descriptions(documents)
    ends.require_certain("the end offsets may be too low")


def print_descriptions(documents: Sequence[Mapping[str, Any]]) -> None:
    for each in documents:
        print_line(f"{each['name']}  ({pluralize(len(each['partitions']), 'partition')})")
        print_rows([*map(with_readable_size, each["partitions"])], "table", indent="  ")
        for setting, value in each["settings"].items():
            print(f"  {format_cell(setting)}={format_cell(value)}")


@topic.command("pykbroker topic offline", "pykbroker topic offline --output json")
def offline(output: str = OUTPUT, cluster: Cluster = CLUSTER) -> None:
    """Show the replicas of the partitions that have no leader, and which of them are awaited."""
    topics = all_topics(cluster)
    if cluster.controller < 0:
        raise CommandError(
            "the broker has no controller, so its metadata may be outdated; start a majority of the voters or ZooKeeper"
        )
    count = pluralize(sum(len(each.partitions) for each in topics), "partition")
    print_rows(offline_replica_rows(cluster, topics), output, if_none=f"Checked {count}: none is offline.")


@topic.command(
    "pykbroker topic create orders",
    "pykbroker topic create orders --partitions 3 --replicas 2",
    "pykbroker topic create orders --set retention.ms=3600000 --set cleanup.policy=compact",
)
def create(
    names: tuple[str, ...] = argument("NAME..."),
    partitions: int | None = option(
        "N", "The number of partitions. [the broker's num.partitions]", minimum=1
    ),
    replicas: int | None = option(
        "--replicas --replication-factor N",
        "The replication factor. [the broker's default.replication.factor]",
        minimum=1,
    ),
    sets: tuple[str, ...] = SETTINGS,
    if_not_exists: bool = flag("Leave an existing topic as it is, instead of failing."),
    dry_run: bool = DRY_RUN,
    cluster: Cluster = CLUSTER,
) -> None:
    """Create topics."""
    settings = parse_pairs("--set", sets)
    for name in names:
        row = create_topic(cluster, name, partitions, replicas, settings, dry_run=dry_run)
        if if_not_exists and row.error_code == ErrorCode.TOPIC_ALREADY_EXISTS:
            print_line(f"Topic {name} already exists.")
            continue
        require_success(row, f"topic {name}", "CREATE")
        print_line(f"Topic {name} can be created." if dry_run else f"Created topic {name}.")


@topic.command(
    "pykbroker topic alter orders --partitions 6",
    "pykbroker topic alter orders --set retention.ms=3600000 --unset cleanup.policy",
)
def alter(
    name: str = argument(),
    partitions: int | None = option("N", "Increase the number of partitions to N.", minimum=1),
    sets: tuple[str, ...] = SETTINGS,
    unsets: tuple[str, ...] = option(
        "--unset NAME", "Reset a topic setting to its default; may be repeated."
    ),
    dry_run: bool = DRY_RUN,
    yes: bool = YES,
    cluster: Cluster = CLUSTER,
) -> None:
    """Change a topic's settings, or add partitions."""
    if partitions is None and not sets and not unsets:
        raise CommandError("nothing to change; give --partitions, --set or --unset", exit_code=2)
    (metadata,) = require_topics(cluster, [name])
    changes = dict(parse_pairs("--set", sets)) | dict.fromkeys(unsets)
    if changes:
        review_settings(cluster, TOPIC, name, changes, dry_run=dry_run, yes=yes)
    if partitions is not None:
        if partitions <= len(metadata.partitions):
            current = pluralize(len(metadata.partitions), "partition")
            raise CommandError(
                f"{name} has {current}, and that number can only increase; create a new topic for fewer"
            )
        if not dry_run:
            confirm(
                f"This grows {name} from {len(metadata.partitions)} to {partitions} partitions. {GROWTH_WARNING} Continue?",
                yes,
            )
        row = add_partitions(cluster, name, partitions, dry_run=dry_run)
        require_success(row, f"topic {name}", "ALTER")
    if changes and not dry_run:
        alter_configs(cluster, TOPIC, name, changes)
    print_line(f"The change to topic {name} is valid." if dry_run else f"Updated topic {name}.")


@topic.command("pykbroker topic delete orders", "pykbroker topic delete orders --yes")
def delete(names: tuple[str, ...] = argument("NAME..."), yes: bool = YES, cluster: Cluster = CLUSTER) -> None:
    """Delete topics with all their records."""
    metadata = require_topics(cluster, names)
    if not yes:
        ends = readable_ends(cluster, metadata)
        ranges = resolve_target(cluster, metadata, Target(time=EARLIEST), None, ends)
        records = pluralize(sum(span.end - span.first for span in ranges.values()), "record")
        if ends.uncertain or len(ranges) < len(partitions_by_key(metadata)):
            records = f"at least {records}"
        effects = [f"This permanently deletes {', '.join(names)} with {records}."]
        effects += [DELETION_WARNINGS[name] for name in names if name in DELETION_WARNINGS]
        confirm(f"{' '.join(effects)} Continue?", yes)
    rows = delete_topics(cluster, [row.name or "" for row in metadata])
    for row in rows:
        if not row.error_code:
            print_line(f"Deleted topic {row.name}.")
    for row in rows:
        require_success(row, f"topic {row.name}", "DELETE")
