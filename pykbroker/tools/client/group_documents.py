"""A described group as JSON, which `pykbroker group describe` prints and the web console shows."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from pykbroker.tools.client.lag_age import to_seconds

if TYPE_CHECKING:
    from pykbroker.tools.client.group_offsets import PartitionLag
    from pykbroker.tools.client.group_requests import Group


def progress_row(each: PartitionLag) -> dict[str, Any]:
    return {
        "topic": each.topic_partition[0],
        "partition": each.topic_partition[1],
        "committed": each.committed,
        "end": each.end,
        "lag": each.lag,
        "age_seconds": to_seconds(each.age_ms),
        "consumer": ", ".join(f"{member.client_id}@{member.host}" for member in each.members) or None,
    }


def group_document(description: Group, rows: list[dict[str, Any]]) -> dict[str, Any]:
    members = [
        {"id": each.member_id, "instance": each.instance_id, "client": each.client_id, "host": each.host}
        for each in description.members
    ]
    return {
        "name": description.name,
        "state": description.state,
        "assignor": description.assignor or None,
        "coordinator": description.coordinator,
        "members": members,
        "partitions": rows,
    }
