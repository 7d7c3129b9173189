"""What a copy would do, without writing anything."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection
from dataclasses import dataclass, field

from pykbroker.core.security.operations import AclOperation
from pykbroker.tools.client.cluster import TRANSACTION, Cluster
from pykbroker.tools.client.group_descriptions import find_groups, list_all_groups
from pykbroker.tools.client.group_offsets import fetch_offsets
from pykbroker.tools.client.group_requests import CONSUMING_TYPES, COPY_GROUP_PREFIX, SHARE_TYPE
from pykbroker.tools.client.permissions import require_permissions
from pykbroker.tools.client.read_ends import require_stable
from pykbroker.tools.client.share_group_requests import start_offsets
from pykbroker.tools.copying.expiry import ExpiryCheck
from pykbroker.tools.copying.job import Job, Ranges
from pykbroker.tools.copying.source_steps import Obstacle, SourceSteps


@dataclass
class Preview:
    """The number of copies for each target topic, and the obstacles."""

    counts: Counter[str] = field(default_factory=Counter)
    obstacle_count: int = 0
    first_obstacle: Obstacle | None = None


def preview_round(
    cluster: Cluster,
    ranges: Ranges,
    steps: SourceSteps,
    expiry: ExpiryCheck | None,
    on_progress: Callable[[], object],
) -> Preview:
    require_stable(cluster, {tp: end for tp, (begin, end) in ranges.items() if begin < end})
    preview = Preview()
    for step in steps.read(ranges):
        if expiry is not None:
            expiry.check(step)
        for (topic, _), chunk in step.pieces:
            preview.counts[topic] += chunk.count
        if step.obstacle is not None:
            preview.obstacle_count += 1
            preview.first_obstacle = preview.first_obstacle or step.obstacle
        on_progress()
    return preview


def require_write_permissions(cluster: Cluster, job: Job, targets: Collection[str]) -> None:
    """Raise CommandError if the user may not write the copies or the job's position."""
    require_permissions(cluster, dict.fromkeys(targets, (AclOperation.WRITE,)), [job.group], action="copy to")
    # Brokers report no operations for a transactional ID. This lookup needs DESCRIBE, which WRITE implies.
    cluster.coordinator(job.group, TRANSACTION)


def reading_groups(cluster: Cluster, topics: Collection[str]) -> dict[str, list[str]]:
    """Return the groups that have an offset or an assignment in each topic, as far as the user may see them."""
    listed = [
        each
        for each in list_all_groups(cluster)
        if each.protocol_type in CONSUMING_TYPES and not each.name.startswith(COPY_GROUP_PREFIX)
    ]
    offsets = fetch_offsets(
        cluster, {each.name: each.coordinator for each in listed if each.protocol_type != SHARE_TYPE}
    )
    offsets |= {
        each.name: start_offsets(cluster, each.name) for each in listed if each.protocol_type == SHARE_TYPE
    }
    read_topics = {name: {topic for topic, _ in partitions} for name, partitions in offsets.items()}
    for name, group in find_groups(cluster, {each.name: each.coordinator for each in listed}).items():
        read_topics[name].update(topic for member in group.members for topic, _ in member.partitions)
    return {topic: sorted(name for name, read in read_topics.items() if topic in read) for topic in topics}
