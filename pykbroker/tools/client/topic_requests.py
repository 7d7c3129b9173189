"""Topic requests: CreateTopics, CreatePartitions, DeleteTopics and automatic topic creation."""

from __future__ import annotations

import re
from collections.abc import Sequence
from difflib import SequenceMatcher
from typing import TYPE_CHECKING

from pykbroker.tools.client.cluster import Cluster, attempts
from pykbroker.tools.client.errors import print_notice
from pykbroker.tools.client.topic_lookup import all_topics, topic_metadata, unknown_topic_error
from wire.errors import ErrorCode
from wire.messages.create_partitions import (
    CreatePartitionsAssignment,
    CreatePartitionsRequest,
    CreatePartitionsTopic,
)
from wire.messages.create_topics import (
    CreatableReplicaAssignment,
    CreatableTopic,
    CreatableTopicConfig,
    CreateTopicsRequest,
)
from wire.messages.delete_topics import DeleteTopicsRequest
from wire.messages.metadata import MetadataRequest, MetadataRequestTopic

if TYPE_CHECKING:
    from wire.messages.create_partitions import CreatePartitionsTopicResult
    from wire.messages.create_topics import CreatableTopicResult
    from wire.messages.delete_topics import DeletableTopicResult


DELETION_WARNINGS = {
    "__consumer_offsets": "All consumer groups lose their committed offsets.",
    "__transaction_state": "All transactional producers lose their state, and open transactions may never end.",
    "__share_group_state": "All share groups lose their progress.",
    "_schemas": "A schema registry that uses this topic loses all schemas, so their records become unreadable.",
}

BROKER_DEFAULT = -1
REQUEST_TIMEOUT_MS = 20_000  # shorter than the connection's response timeout
NON_LETTERS = re.compile(r"[^a-zA-Z]")
MIN_TYPO_SIMILARITY = 0.8  # "orders" and "ordrs" have a similarity of 0.91.
MAX_AUTO_CREATE_POLLS = 20  # 0.1 s apart


def create_topic(
    cluster: Cluster,
    name: str,
    partitions: int | None,
    replicas: int | None,
    settings: Sequence[tuple[str, str]] = (),
    brokers: Sequence[Sequence[int]] = (),
    dry_run: bool = False,
) -> CreatableTopicResult:
    """Create a topic, and return the result, which may have an error code.

    None for `partitions` or `replicas` means the broker's default. `brokers` is an explicit assignment, which implies both.
    """
    topic = CreatableTopic(
        name=name,
        num_partitions=partitions or BROKER_DEFAULT,
        replication_factor=replicas or BROKER_DEFAULT,
        configs=[CreatableTopicConfig(name=setting, value=value) for setting, value in settings],
        assignments=[
            CreatableReplicaAssignment(partition_index=number, broker_ids=ids)
            for number, ids in enumerate(brokers)
        ],
    )
    request = CreateTopicsRequest(topics=[topic], timeout_ms=REQUEST_TIMEOUT_MS, validate_only=dry_run)
    return cluster.send_to_controller(request).topics[0]


def add_partitions(
    cluster: Cluster,
    name: str,
    count: int,
    brokers: Sequence[Sequence[int]] | None = None,
    dry_run: bool = False,
) -> CreatePartitionsTopicResult:
    """Grow a topic to `count` partitions. `brokers` assigns the new ones. The result may have an error code."""
    assignments = None if brokers is None else [CreatePartitionsAssignment(broker_ids=ids) for ids in brokers]
    topic = CreatePartitionsTopic(name=name, count=count, assignments=assignments)
    request = CreatePartitionsRequest(topics=[topic], timeout_ms=REQUEST_TIMEOUT_MS, validate_only=dry_run)
    return cluster.send_to_controller(request).results[0]


def delete_topics(cluster: Cluster, names: Sequence[str]) -> Sequence[DeletableTopicResult]:
    """Delete topics. Each result may have an error code."""
    request = DeleteTopicsRequest(topic_names=list(names), timeout_ms=REQUEST_TIMEOUT_MS)
    return cluster.send_to_controller(request).responses


def auto_create(cluster: Cluster, name: str) -> bool:
    """Let the broker create a missing topic if auto.create.topics.enable allows it. Return whether the topic exists.

    The response does not say whether the topic is being created, so this polls for a while.
    """
    if topic_exists(cluster, name):
        return True
    request = MetadataRequest(topics=[MetadataRequestTopic(name=name)], allow_auto_topic_creation=True)
    for number, _ in enumerate(attempts()):
        code = cluster.metadata(request).topics[0].error_code
        if code != ErrorCode.UNKNOWN_TOPIC_OR_PARTITION or number == MAX_AUTO_CREATE_POLLS:
            break
    is_created = topic_exists(cluster, name)
    if is_created:
        print_notice(f"Topic {name} did not exist, so the broker created it.")
    return is_created


def auto_create_unless_typo(cluster: Cluster, name: str) -> bool:
    """Like `auto_create`, but raise NotFound if the name looks like a misspelling of an existing topic."""
    if topic_exists(cluster, name):
        return True
    existing_names = [topic.name or "" for topic in all_topics(cluster)]
    if name in existing_names:
        return True  # Another client has just created it.
    if any(is_typo(name, existing) for existing in existing_names):
        raise unknown_topic_error(cluster, name)
    return auto_create(cluster, name)


def topic_exists(cluster: Cluster, name: str) -> bool:
    (topic,) = topic_metadata(cluster, [name]).values()
    return topic.error_code != ErrorCode.UNKNOWN_TOPIC_OR_PARTITION


def is_typo(name: str, existing: str) -> bool:
    """Return whether two names differ by about one letter: `ordrs` is a typo of `orders`, but `orders-2` is not."""
    if abs(len(name) - len(existing)) > 1 or NON_LETTERS.findall(name) != NON_LETTERS.findall(existing):
        return False
    return SequenceMatcher(None, name, existing).ratio() > MIN_TYPO_SIMILARITY
