"""Changes that have been previewed, and wait for the user's confirmation.

A write takes two requests. The first validates the input and builds the whole change, such as a record's bytes or a group's
new offsets, and returns a preview with an ID. The second has only that ID. So the console applies exactly what it has shown,
although a schema, the end of a partition or the time may have changed since, and it applies it at most once.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Mapping, Sequence
from typing import TYPE_CHECKING, Any, NamedTuple

from pykbroker.base.machine.clock import SystemClock
from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.errors import CommandError
from pykbroker.tools.client.topic_lookup import require_topics
from pykbroker.tools.console.params import Params
from wire.messages.metadata import MetadataRequest

if TYPE_CHECKING:
    from wire.messages.metadata import MetadataResponseTopic

MAX_PENDING = 16
MAX_PENDING_BYTES = 32 * 1024 * 1024  # The latest change is kept even if it alone is larger.
ID_BYTES = 16


class Change(NamedTuple):
    """A validated change that has not been applied.

    Attributes:
        preview: The JSON that describes it.
        apply: Sends it to the cluster.
        topics: The topics that it was built for. It does not apply to a later topic with the same name.
        record_bytes: The size of the record that `apply` holds.
    """

    preview: Mapping[str, Any]
    apply: Callable[[Cluster], object]
    topics: Sequence[MetadataResponseTopic] = ()
    record_bytes: int = 0


class PendingChange(NamedTuple):
    """A change without its preview, and the cluster that it was built for. Another one may take over the address."""

    apply: Callable[[Cluster], object]
    topics: Sequence[MetadataResponseTopic]
    record_bytes: int
    cluster_id: str | None


pending: dict[str, PendingChange] = {}
"""By ID, oldest first."""
pending_lock = threading.Lock()


def previewed(build: Callable[[Cluster, Params], Change]) -> Callable[[Cluster, Params], Any]:
    """Return an API handler that builds a change, and responds with its preview and its ID in `change`."""

    def handle(cluster: Cluster, params: Params) -> Any:
        cluster_id = fetch_cluster_id(cluster)
        change = build(cluster, params)
        change_id = SystemClock().random_bytes(ID_BYTES).hex()
        with pending_lock:
            pending[change_id] = PendingChange(change.apply, change.topics, change.record_bytes, cluster_id)
            while len(pending) > 1 and exceeds_limits():
                del pending[next(iter(pending))]
        return {**change.preview, "change": change_id}

    return handle


def exceeds_limits() -> bool:
    record_bytes = sum(change.record_bytes for change in pending.values())
    return len(pending) > MAX_PENDING or record_bytes > MAX_PENDING_BYTES


def fetch_cluster_id(cluster: Cluster) -> str | None:
    return cluster.metadata(MetadataRequest(topics=[])).cluster_id


def apply_change(cluster: Cluster, params: Params) -> Any:
    """Apply the previewed change with the ID `change`."""
    with pending_lock:
        change = pending.pop(params.text("change"), None)
    if change is None:
        raise CommandError("this preview has been used or has expired; preview the change again")

    if fetch_cluster_id(cluster) != change.cluster_id:
        raise CommandError("this preview was made for another cluster; nothing was changed")
    for topic in change.topics:
        (current,) = require_topics(cluster, [topic.name or ""])
        if bytes(current.topic_id) != bytes(topic.topic_id):
            raise CommandError(
                f"topic {topic.name} has been recreated since the preview; nothing was changed"
            )

    change.apply(cluster)
    return {}
