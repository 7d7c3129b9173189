from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Any

from pykbroker.cli.common.client_options import CLUSTER, Cluster
from pykbroker.cli.common.options import flag, option, options
from pykbroker.cli.common.tables import print_lines
from pykbroker.cli.kafka_scripts import group_script, reset_offsets
from pykbroker.cli.kafka_scripts.group_options import GroupKind, GroupOptions
from pykbroker.cli.kafka_scripts.group_script import ACTIONS
from pykbroker.cli.kafka_scripts.script import print_failure, script
from pykbroker.tools.client.errors import CommandError
from pykbroker.tools.client.group_descriptions import find_groups
from pykbroker.tools.client.group_offsets import committed_offsets, existing_topics
from pykbroker.tools.client.topic_requests import delete_topics
from wire.messages.streams_group_describe import StreamsGroupDescribeRequest

if TYPE_CHECKING:
    from pykbroker.tools.client.group_requests import Group, GroupMember

TASKS = ("active", "standby", "warmup")


def format_tasks(assignment: Any, prefix: str = "") -> str:
    """Format a task assignment as `ACTIVE: 0:[0,1]; ...`."""
    text = ""
    for kind in TASKS:
        if tasks := getattr(assignment, f"{kind}_tasks"):
            parts = (f"{each.subtopology_id}:[{','.join(map(str, each.partitions))}]; " for each in tasks)
            text += f"{prefix}{kind.upper()}: {''.join(parts)}"
    return text


KIND = GroupKind(
    "Streams",
    ("Empty", "NotReady", "Stable", "Assigning", "Reconciling", "Dead"),
    ("streams",),
    {
        "TOPIC": lambda _, each: each.topic_partition[0],
        "PARTITION": lambda _, each: each.topic_partition[1],
        "CURRENT-OFFSET": lambda _, each: each.committed,
        "LEADER-EPOCH": lambda _, each: each.leader_epoch,
        "LOG-END-OFFSET": lambda _, each: each.end,
        "OFFSET-LAG": lambda _, each: each.lag,
    },
    {
        "TARGET-ASSIGNMENT-EPOCH": lambda group, _: group.row.assignment_epoch,
        "TOPOLOGY-EPOCH": lambda _, each: each.row.topology_epoch,
        "MEMBER": lambda _, each: each.member_id,
        "MEMBER-PROTOCOL": lambda _, each: "classic" if each.row.is_classic else "streams",
        "MEMBER-EPOCH": lambda _, each: each.row.member_epoch,
        "PROCESS": lambda _, each: each.row.process_id,
        "CLIENT-ID": lambda _, each: each.client_id,
        "ASSIGNMENTS": lambda _, each: format_tasks(each.row.assignment),
    },
    verbose_columns=(
        "CURRENT-OFFSET",
        "LEADER-EPOCH",
        "LOG-END-OFFSET",
        "TARGET-ASSIGNMENT-EPOCH",
        "TOPOLOGY-EPOCH",
        "MEMBER-PROTOCOL",
        "MEMBER-EPOCH",
    ),
    assignor="ASSIGNOR",
)


def format_verbose_assignment(_: Group, each: GroupMember) -> str:
    """Format a member's current and target assignment."""
    return format_tasks(each.row.assignment) + format_tasks(each.row.target_assignment, "TARGET-")


class StreamsGroupOptions(GroupOptions):
    topics: tuple[str, ...] = option(
        "--input-topic NAME[:N,...]",
        "An input topic, or some of its partitions. May be repeated.",
        only_for="delete-offsets reset-offsets",
    )
    all_input_topics: bool = flag(
        "All topics that the application consumes, except its internal topics.",
        only_for="delete-offsets reset-offsets",
    )
    shift_by: int | None = option("N", "Shift the offsets by N, which can be negative.")
    by_duration: str | None = option("PnDTnHnMnS", "Reset to this long before now.")
    topology: bool = flag("With --describe: show the topology.", only_for="describe")
    delete_all: bool = flag(
        "Also delete the application's repartition and changelog topics.",
        "--delete-all-internal-topics",
        only_for="delete reset-offsets",
    )
    internal: tuple[str, ...] = option(
        "--delete-internal-topic NAME", "Also delete this internal topic.", only_for="reset-offsets"
    )


@script(
    "pykbroker kafka-streams-groups --list",
    "pykbroker kafka-streams-groups --describe --group app --members",
    "pykbroker kafka-streams-groups --reset-offsets --group app --all-input-topics --to-earliest --execute",
    actions=ACTIONS,
)
def kafka_streams_groups(
    action: str, opts: StreamsGroupOptions = options(StreamsGroupOptions), cluster: Cluster = CLUSTER
) -> int:
    """Manage streams groups and their offsets."""
    groups, topics = opts.groups, opts.topics
    if action == "list":
        group_script.print_groups(cluster, KIND, opts)
        return 0
    group_script.check_group_options(action, opts)
    scope = {"--all-input-topics": opts.all_input_topics, "--input-topic": topics}
    if action == "delete-offsets" and (len(groups) != 1 or not any(scope.values())):
        raise CommandError(
            "--delete-offsets needs exactly one --group, and --input-topic or --all-input-topics"
        )
    if action == "reset-offsets":
        reset_offsets.check_reset(KIND, opts, scope)
        if (opts.internal or opts.delete_all) and not opts.execute:
            raise CommandError("deleting internal topics requires --execute")
    with print_failure("\nError: ") as outcome:
        names = group_script.select_groups(cluster, KIND, opts)
        if opts.topology:
            for group in group_script.fetch_groups(cluster, KIND, names):
                print_topology(cluster, group)
            return 0
        if action == "describe":
            members = (
                {**KIND.members, "ASSIGNMENTS": format_verbose_assignment} if opts.verbose else KIND.members
            )
            group_script.describe_groups(cluster, KIND._replace(members=members), names, opts)
            return 0
        internal_by_group = internal_topics(cluster, names)
        if action == "delete":
            group_script.delete_groups(cluster, KIND, names)
            delete_internal_topics(
                cluster,
                [topic for name in names for topic in internal_by_group[name]] if opts.delete_all else [],
            )
        elif action == "delete-offsets":
            inputs = topics or input_topics(cluster, groups[0], internal_by_group[groups[0]])
            return group_script.delete_committed_offsets(cluster, groups[0], inputs)
        else:
            return reset_streams(cluster, names, internal_by_group, opts)
    return outcome.exit_code


# --- Topics -----------------------------------------------------------------------------------------------------------


def internal_topics(cluster: Cluster, names: Mapping[str, int]) -> dict[str, list[str]]:
    """Return the repartition and changelog topics of each group that reports its topology."""
    by_group: dict[str, list[str]] = {name: [] for name in names}
    for name, group in find_groups(cluster, names).items():
        topology = getattr(group.row, "topology", None)
        for part in (topology.subtopologies or ()) if topology is not None else ():
            by_group[name] += [
                each.name for each in (*part.repartition_source_topics, *part.state_changelog_topics)
            ]
    return by_group


def input_topics(cluster: Cluster, name: str, internal: Sequence[str]) -> list[str]:
    """Return the non-internal topics for which the group has committed offsets."""
    return sorted({topic for topic, _ in committed_offsets(cluster, name)} - {*internal})


def delete_internal_topics(cluster: Cluster, names: Sequence[str]) -> None:
    """Delete those of the topics that exist."""
    if existing := [*existing_topics(cluster, {*names})]:
        delete_topics(cluster, existing)
        deleted = ", ".join(existing)
        print_lines(
            f"Deletion of associated internal topics of the streams groups ('{deleted}') was successful."
        )


def reset_streams(
    cluster: Cluster,
    names: Mapping[str, int],
    internal_by_group: Mapping[str, Sequence[str]],
    opts: StreamsGroupOptions,
) -> int:
    """Reset the groups' input offsets, delete the requested internal topics, and return the exit code."""
    known = {topic for each in internal_by_group.values() for topic in each}
    if unknown := [topic for topic in opts.internal if topic not in known]:
        raise CommandError(
            f"{unknown[0]} is no internal topic of these groups; there are: {', '.join(sorted(known)) or 'none'}"
        )
    code = 0
    for name, node in names.items():
        inputs = opts.topics or (
            [] if opts.from_file else input_topics(cluster, name, internal_by_group[name])
        )
        code |= reset_offsets.reset_offsets(cluster, KIND, {name: node}, opts, inputs)
    if not code:
        delete_internal_topics(cluster, sorted(known) if opts.delete_all else opts.internal)
    return code


# --- Topology ---------------------------------------------------------------------------------------------------------


def print_topology(cluster: Cluster, group: Group) -> None:
    """Print the topology description that the group's members have sent to the broker."""
    request = StreamsGroupDescribeRequest(group_ids=[group.name], include_topology_description=True)
    description = (
        cluster.send_to_coordinator(group.name, request, versions=(1, 1)).groups[0].topology_description
    )
    if description is None:
        raise CommandError(
            f"the broker knows no topology of group {group.name}; its setting"
            " group.streams.topology.description.plugin.class has members describe theirs"
        )
    lines = ["Topologies:"]
    for part in description.subtopologies:
        lines.append(f"   Sub-topology: {part.subtopology_id}")
        lines += [line for node in part.nodes for line in node_lines(node, part.nodes)]
    for number, store in enumerate(description.global_stores, len(description.subtopologies)):
        lines.append(f"   Sub-topology: {number} for global store (will not generate tasks)")
        nodes = store.source, store.processor
        lines += [line for node in nodes for line in node_lines(node, nodes)]
    print_lines("\n".join(lines))


SOURCE, PROCESSOR, SINK = 1, 2, 3


def node_lines(node: Any, siblings: Sequence[Any]) -> Iterator[str]:
    """Yield the lines for a node. Its predecessors are among `siblings`."""
    kind = {SOURCE: "Source", PROCESSOR: "Processor", SINK: "Sink"}[node.node_type]
    details = {
        SOURCE: f"topics: [{', '.join(sorted(node.source_topics))}]",
        PROCESSOR: f"stores: [{', '.join(sorted(node.stores))}]",
        SINK: f"topic: {node.sink_topic}",
    }
    yield f"    {kind}: {node.name} ({details[node.node_type]})"
    if node.node_type != SINK:
        yield f"      --> {', '.join(sorted(node.successors)) or 'none'}"
    if node.node_type != SOURCE:
        predecessors = sorted(each.name for each in siblings if node.name in each.successors)
        yield f"      <-- {', '.join(predecessors) or 'none'}"
