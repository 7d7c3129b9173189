"""API handlers for consumer groups, their members and their lag."""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence
from typing import Any

from pykbroker.cli.group import group_document, progress_row
from pykbroker.cli.web_console.asked import AskedValues
from pykbroker.client.cluster import Cluster
from pykbroker.client.failure import Failed
from pykbroker.client.group_descriptions import ListedGroup, all_groups, group_named, groups_if_any
from pykbroker.client.group_offsets import GroupProgress, progress, progress_of, total_lag
from pykbroker.client.group_requests import READERS, Group
from pykbroker.client.topic_lookup import topics_named
from pykbroker.machine.clock import SystemClock
from wire.messages.metadata import MetadataRequest

MAX_GROUPS = 50  # per response
MAX_TOPIC_GROUPS = 200  # groups per topic
MAX_PARTITIONS = 200  # per response
MAX_MEMBERS = 1000
DESCRIBE_TIMEOUT_MS = 3000  # The groups that remain after this time are listed without their lag.
GROUPS_PER_REQUEST = 100

GroupResult = tuple[Group, list[GroupProgress]] | Failed
"""A group with its progress per partition, or the error that describing it raised."""


def list_groups(cluster: Cluster, params: AskedValues) -> Any:
    """List the groups whose name contains `search`, starting at index `from`."""
    search, start = params.text("search", "").lower(), params.number("from", 0)
    cluster.metadata(MetadataRequest(topics=[]))  # Refresh the list of brokers.
    listed = all_groups(cluster)
    matching = [row for row in listed if search in row.name.lower()]
    page = matching[start : start + MAX_GROUPS]
    results = describe_groups(cluster, page)
    rows = [
        {"name": row.name, "state": row.state or None, "type": row.type or row.protocol_type or None}
        | (group_row(results[row.name]) if row.name in results else {})
        for row in page
    ]
    return {"all": len(listed), "fitting": len(matching), "from": start, "rows": rows}


def list_readers(cluster: Cluster, params: AskedValues) -> Any:
    """List the groups that consume topic `name`."""
    topic = params.text("name")
    topics_named(cluster, [topic])
    groups = [row for row in all_groups(cluster) if row.protocol_type in READERS]
    results = describe_groups(cluster, groups)
    summaries = [{"name": name} | group_row(each, topic) for name, each in sorted(results.items())]
    rows = [row for row in summaries if row.get("topics")]
    unknown = len(groups) - sum("trouble" not in row for row in summaries)
    return {"rows": rows[:MAX_TOPIC_GROUPS], "omitted": unknown + len(rows[MAX_TOPIC_GROUPS:])}


def list_lags(cluster: Cluster, _: AskedValues) -> dict[str, int | None]:
    """Return the lag of all groups that can be described before the timeout."""
    return {
        name: group_row(each).get("lag")
        for name, each in describe_groups(cluster, all_groups(cluster)).items()
    }


def describe_groups(cluster: Cluster, groups: Sequence[ListedGroup]) -> dict[str, GroupResult]:
    """Describe the consumer groups until the timeout. Bisect a batch that fails, so that one error hides no other group."""
    clock = SystemClock()
    deadline_ms = clock.monotonic_ms() + DESCRIBE_TIMEOUT_MS
    consumer_groups = [row for row in groups if row.protocol_type in READERS]
    results: dict[str, GroupResult] = {}
    batches = deque(
        consumer_groups[at : at + GROUPS_PER_REQUEST]
        for at in range(0, len(consumer_groups), GROUPS_PER_REQUEST)
    )
    while batches and clock.monotonic_ms() < deadline_ms:
        rows = batches.popleft()
        try:
            described = groups_if_any(cluster, {row.name: row.coordinator for row in rows})
            for name, partitions in progress_of(cluster, [*described.values()]).items():
                results[name] = described[name], partitions
        except Failed as error:
            if len(rows) == 1:
                results[rows[0].name] = error
            else:
                middle = len(rows) // 2
                batches += rows[:middle], rows[middle:]
    return results


def group_row(result: GroupResult, topic: str | None = None) -> dict[str, Any]:
    """Summarize a group for one topic, or for all its topics."""
    if isinstance(result, Failed):
        return {"trouble": str(result)}
    group, partitions = result
    selected = [each for each in partitions if topic in (None, each.place[0])]
    return {
        "state": group.state,
        "members": len(group.members),
        "topics": sorted({each.place[0] for each in selected})[:20],
        "lag": total_lag(each.lag for each in selected),
    }


def show_group(cluster: Cluster, params: AskedValues) -> Any:
    """Describe group `name`, with its partitions starting at index `from`."""
    start = params.number("from", 0)
    group = group_named(cluster, params.text("name"))
    partitions = progress(cluster, group)
    rows = [progress_row(each) for each in partitions]
    document = group_document(group, rows[start : start + MAX_PARTITIONS])
    count_of = {member.member_id: len(member.places) for member in group.members}
    members = [
        member | {"partitions": count_of[member["id"]]} for member in document["members"][:MAX_MEMBERS]
    ]
    return document | {
        "members": members,
        "member_count": len(group.members),
        "partition_count": len(rows),
        "from": start,
        "topics": sorted({row["topic"] for row in rows}),
        "lag": total_lag(each.lag for each in partitions),
        "kafka_lag": total_lag(each.kafkas_lag for each in partitions),
    }
