"""The topics that must exist before a replay, and those whose data the replay would delete."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping
from typing import NamedTuple

from pykbroker.api.security.named_resources import named_partitions
from pykbroker.base.text.words import pluralize
from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.errors import require_success
from pykbroker.tools.client.retries import polls
from pykbroker.tools.client.topic_lookup import all_topics
from pykbroker.tools.client.topic_requests import create_topic
from pykbroker.tools.traffic.recording import REQUEST, RESPONSE, Event
from pykbroker.tools.traffic.replayed_requests import RecordedRequest
from pykbroker.tools.traffic.summary import TopicNameCache
from wire.api_keys import CREATE_TOPICS, DELETE_RECORDS, DELETE_TOPICS, METADATA


class TopicUsage(NamedTuple):
    """How a recording uses topics.

    Attributes:
        required: The partition count of each topic that existed before the recording began.
        deleted: The topics named in DeleteTopics and DeleteRecords requests.
    """

    required: Mapping[str, int]
    deleted: Collection[str]


def scan_topic_usage(events: Iterable[Event]) -> TopicUsage:
    """Scan a recording. Raise WireError or `InvalidRecordingError` if it is corrupt."""
    names = TopicNameCache()
    deleted: dict[str, None] = {}
    # Partition counts at first mention; 0 if the topic is internal, did not exist, or is created by a client.
    known: dict[str, int] = {}
    used: dict[str, None] = {}
    pending: dict[tuple[int, int], RecordedRequest] = {}
    for event in events:
        if event.kind == REQUEST:
            request = RecordedRequest(event)
            body = request.body()
            if request.key == CREATE_TOPICS:
                for row in body.topics:
                    known.setdefault(row.name, 0)
            named = dict.fromkeys(each.topic for each in named_partitions(body, names))
            used.update(named)
            if request.key in (DELETE_TOPICS, DELETE_RECORDS):
                deleted.update(named)
            if request.key == METADATA:
                pending[event.connection, request.correlation_id] = request
        elif event.kind == RESPONSE:
            metadata_request = pending.pop(
                (event.connection, int.from_bytes(event.data[:4], "big", signed=True)), None
            )
            if metadata_request is not None:
                metadata_request.recorded_data = event.data
                response = metadata_request.recorded_response()
                names.learn(response)
                for topic in response.topics:
                    known.setdefault(topic.name, 0 if topic.is_internal else len(topic.partitions))
    return TopicUsage({name: known[name] for name in used if known.get(name)}, deleted)


def existing_topics(cluster: Cluster, deleted: Collection[str]) -> list[str]:
    """Return those of the given topics that the cluster has."""
    existing = {topic.name for topic in all_topics(cluster)} if deleted else set()
    return [name for name in deleted if name in existing]


def create_missing_topics(cluster: Cluster, required: Mapping[str, int]) -> Iterator[str]:
    """Create the missing topics and wait for their leaders.

    Yield a message for each, and for each with too few partitions.
    """
    existing = {topic.name: len(topic.partitions) for topic in all_topics(cluster)} if required else {}
    missing = required.keys() - existing.keys()
    for name, partitions in required.items():
        recorded_count = pluralize(partitions, "partition")
        if name in missing:
            result = create_topic(cluster, name, partitions, None)
            require_success(result, name, "CREATE")
            yield f"created topic {name} with {recorded_count}, as on the recorded broker"
        elif existing[name] < partitions:
            actual_count = pluralize(existing[name], "partition")
            yield f"topic {name} has only {actual_count}, but had {recorded_count} on the recorded broker"
    for _ in polls():
        with_leaders = {
            row.name for row in all_topics(cluster) if all(each.leader_id >= 0 for each in row.partitions)
        }
        if missing <= with_leaders:
            break
