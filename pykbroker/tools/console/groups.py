"""API handlers for consumer groups, their members and their lag."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable, Sequence
from typing import Any

from pykbroker.base.machine.clock import SystemClock
from pykbroker.core.cluster.topics import OFFSETS_TOPIC
from pykbroker.tools.client.acl_requests import has_authorizer
from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.errors import CommandError
from pykbroker.tools.client.group_descriptions import (
    ListedGroup,
    describe_group,
    find_groups,
    list_all_groups,
)
from pykbroker.tools.client.group_documents import group_document, progress_row
from pykbroker.tools.client.group_offsets import PartitionLag, describe_lags, total_lag
from pykbroker.tools.client.group_requests import CONSUMING_TYPES, Group
from pykbroker.tools.client.lag_age import age_problem, oldest_age_ms, to_seconds, with_ages
from pykbroker.tools.client.topic_lookup import require_topics, topic_metadata
from pykbroker.tools.console.params import Params
from wire.messages.metadata import MetadataRequest

MAX_GROUPS = 50  # per response
MAX_TOPIC_GROUPS = 200  # groups per topic
MAX_PARTITIONS = 200  # per response
MAX_MEMBERS = 1000
DESCRIBE_TIMEOUT_MS = 3000  # The groups that remain after this time are listed without their lag.
AGE_TIMEOUT_MS = 2000
GROUPS_PER_REQUEST = 100

GroupResult = tuple[Group, list[PartitionLag]] | CommandError
"""A group with its progress per partition, or the error that describing it raised."""


def list_groups(cluster: Cluster, params: Params) -> Any:
    """List the groups whose name contains `search`, starting at index `from`."""
    search = params.text("search", "").lower()
    start = params.number("from", 0)
    is_incomplete = lacks_coordinator(cluster)
    listed = list_all_groups(cluster)
    matching = [row for row in listed if search in row.name.lower()]
    page = matching[start : start + MAX_GROUPS]
    results = add_ages(cluster, describe_groups(cluster, page))
    rows = [
        {"name": row.name, "state": row.state or None, "type": row.type or row.protocol_type or None}
        | (group_row(results[row.name]) if row.name in results else {})
        for row in page
    ]
    return {
        "all": len(listed),
        "fitting": len(matching),
        "from": start,
        "rows": rows,
        "is_incomplete": is_incomplete,
        "may_be_hidden": not listed and has_authorizer(cluster),
    }


def lacks_coordinator(cluster: Cluster) -> bool:
    """Refresh the list of brokers, and return whether a coordinator is unavailable. No broker lists its groups then."""
    partitions = topic_metadata(cluster, [OFFSETS_TOPIC])[OFFSETS_TOPIC].partitions
    return any(each.leader_id < 0 for each in partitions) or any(map(cluster.skips, cluster.nodes()))


def list_topic_groups(cluster: Cluster, params: Params) -> Any:
    """List the groups that consume topic `name`."""
    topic = params.text("name")
    require_topics(cluster, [topic])
    is_incomplete = lacks_coordinator(cluster)
    groups = [row for row in list_all_groups(cluster) if row.protocol_type in CONSUMING_TYPES]
    results = add_ages(cluster, describe_groups(cluster, groups, topic))
    summaries = [{"name": name} | group_row(each) for name, each in sorted(results.items())]
    rows = [row for row in summaries if row.get("topics")]
    unknown = len(groups) - sum("trouble" not in row for row in summaries)
    return {
        "rows": rows[:MAX_TOPIC_GROUPS],
        "omitted": unknown + len(rows[MAX_TOPIC_GROUPS:]),
        "is_incomplete": is_incomplete,
    }


def list_lags(cluster: Cluster, _: Params) -> dict[str, int | None]:
    """Return the lag of all groups that can be described before the timeout."""
    cluster.metadata(MetadataRequest(topics=[]))  # Refresh the list of brokers.
    return {
        name: group_row(each).get("lag")
        for name, each in describe_groups(cluster, list_all_groups(cluster)).items()
    }


def describe_groups(
    cluster: Cluster, groups: Sequence[ListedGroup], topic: str | None = None
) -> dict[str, GroupResult]:
    """Describe the consumer groups until the timeout, with their partitions of one topic or of all.

    A batch that fails is bisected, so that one error hides no other group.
    """
    clock = SystemClock()
    deadline_ms = clock.monotonic_ms() + DESCRIBE_TIMEOUT_MS
    consumer_groups = [row for row in groups if row.protocol_type in CONSUMING_TYPES]
    results: dict[str, GroupResult] = {}
    batches = deque(
        consumer_groups[at : at + GROUPS_PER_REQUEST]
        for at in range(0, len(consumer_groups), GROUPS_PER_REQUEST)
    )
    while batches and clock.monotonic_ms() < deadline_ms:
        rows = batches.popleft()
        try:
            described = find_groups(cluster, {row.name: row.coordinator for row in rows})
            for name, partitions in describe_lags(cluster, [*described.values()], skip_errors=True).items():
                selected = [each for each in partitions if topic in (None, each.topic_partition[0])]
                results[name] = described[name], selected
        except CommandError as error:
            if len(rows) == 1:
                results[rows[0].name] = error
            else:
                middle = len(rows) // 2
                batches += rows[:middle], rows[middle:]
    return results


def add_ages(cluster: Cluster, results: dict[str, GroupResult]) -> dict[str, GroupResult]:
    described = {name: each for name, each in results.items() if not isinstance(each, CommandError)}
    aged = with_ages(
        cluster, {name: partitions for name, (_, partitions) in described.items()}, AGE_TIMEOUT_MS
    )
    return results | {name: (group, aged[name]) for name, (group, _) in described.items()}


def complete_total(lags: Iterable[int | None]) -> int | None:
    """Sum lags. The sum is None if one of them is unknown, because it would fall although nothing was consumed."""
    lags = list(lags)
    return None if None in lags else total_lag(lags)


def lag_summary(partitions: Sequence[PartitionLag]) -> dict[str, Any]:
    """Return the total lag and the highest age, why they are unknown, and how many partitions have a negative lag."""
    return {
        "lag": complete_total(each.lag for each in partitions),
        "age_seconds": to_seconds(oldest_age_ms(partitions)) if partitions else None,
        "unknown_because": age_problem(partitions),
        "after_end": sum(each.is_after_end for each in partitions),
    }


def group_row(result: GroupResult) -> dict[str, Any]:
    if isinstance(result, CommandError):
        return {"trouble": str(result)}
    group, partitions = result
    return {
        "state": group.state,
        "members": len(group.members),
        "topics": sorted({each.topic_partition[0] for each in partitions})[:20],
        **lag_summary(partitions),
    }


def show_group(cluster: Cluster, params: Params) -> Any:
    """Describe group `name`, with its partitions starting at index `from`."""
    start = params.number("from", 0)
    group = describe_group(cluster, params.text("name"))
    partitions = with_ages(cluster, describe_lags(cluster, [group], skip_errors=True), AGE_TIMEOUT_MS)[
        group.name
    ]
    rows = [progress_row(each) for each in partitions]
    document = group_document(group, rows[start : start + MAX_PARTITIONS])
    count_of = {member.member_id: len(member.partitions) for member in group.members}
    members = [
        member | {"partitions": count_of[member["id"]]} for member in document["members"][:MAX_MEMBERS]
    ]
    return document | {
        "members": members,
        "member_count": len(group.members),
        "partition_count": len(rows),
        "from": start,
        "topics": sorted({row["topic"] for row in rows}),
        "kafka_lag": complete_total(each.lag for each in partitions if each.committed is not None),
        **lag_summary(partitions),
    }
