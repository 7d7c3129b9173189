"""Topic requests: CreateTopics, CreatePartitions, DeleteTopics and automatic topic creation.

None of these is idempotent: after a lost response, the repeated request fails because of the first one. So each function
compares the topic's metadata from before the first attempt with that after the failure.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from difflib import SequenceMatcher
from operator import attrgetter
from typing import TYPE_CHECKING, Any

from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.config_requests import TOPIC, describe_configs
from pykbroker.tools.client.errors import CommandError, broker_error, print_notice
from pykbroker.tools.client.request_effects import Effect, effect_of, with_uncertainty
from pykbroker.tools.client.retries import Outcome, Result, RetryRule, polls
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
from wire.messages.delete_topics import DeletableTopicResult, DeleteTopicsRequest
from wire.messages.metadata import MetadataRequest, MetadataRequestTopic

if TYPE_CHECKING:
    from wire.messages.create_partitions import CreatePartitionsTopicResult
    from wire.messages.create_topics import CreatableTopicResult


DELETION_WARNINGS = {
    "__consumer_offsets": "All consumer groups lose their committed offsets.",
    "__transaction_state": "All transactional producers lose their state, and open transactions may never end.",
    "__share_group_state": "All share groups lose their progress.",
    "_schemas": "A schema registry that uses this topic loses all schemas, so their records become unreadable.",
}
GROWTH_WARNING = "Partitions cannot be removed again, and keys will map to different partitions."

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
    is_new = dry_run or not topic_exists(cluster, name)

    def is_own_work(result: CreatableTopicResult) -> bool:
        if not is_new or result.error_code != ErrorCode.TOPIC_ALREADY_EXISTS:
            return False
        # A client may have created it automatically meanwhile, which gives it the broker's defaults.
        count = partitions or len(brokers) or None
        return reaches_size(cluster, name, count) and has_overrides(
            cluster, name, [each for each, _ in settings]
        )

    return change_topic(cluster, name, request, attrgetter("topics"), is_own_work)


def change_topic(
    cluster: Cluster,
    name: str,
    request: Any,
    results_of: Callable[[Any], Sequence[Any]],
    is_own_work: Callable[[Result], bool],
) -> Result:
    """Send a request about one topic to the controller, and return its result.

    `is_own_work` says whether an error is the consequence of an earlier attempt that has succeeded.
    """
    rule = RetryRule(effect_of(request), describe="topic {}".format)
    outcome: Outcome[str, Result] = cluster.send_by_key(
        [name],
        lambda _, is_retry: {name: cluster.find_controller(is_retry)},
        lambda node, _: {name: results_of(cluster.send_once(request, node))[0]},
        rule,
    )
    result: Any = outcome.results[name]
    if outcome.uncertain and result.error_code:
        if rule.retriable_error(result):
            raise with_uncertainty(broker_error(result.error_code, result.error_message, f"topic {name}"))
        if is_own_work(result):
            result.error_code = ErrorCode.NONE
    return outcome.results[name]


def partition_count(cluster: Cluster, name: str) -> int:
    return len(topic_metadata(cluster, [name])[name].partitions)


def reaches_size(cluster: Cluster, name: str, count: int | None) -> bool:
    """Wait until the metadata shows at least `count` partitions, or any. Return whether it has exactly that many."""
    for _ in polls():
        actual = partition_count(cluster, name)
        if actual >= (count or 1):
            return count in (None, actual)
    return False


def has_overrides(cluster: Cluster, name: str, settings: Sequence[str]) -> bool:
    """Return whether the topic is known to override these settings."""
    if not settings:
        return True
    try:
        configs = describe_configs(cluster, TOPIC, name)
    except CommandError:  # The user may lack the permission.
        return False
    return {each.name for each in configs if each.is_override}.issuperset(settings)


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
    count_before = partition_count(cluster, name)

    def is_own_work(result: CreatePartitionsTopicResult) -> bool:
        has_grown = count_before < count and result.error_code == ErrorCode.INVALID_PARTITIONS
        return has_grown and reaches_size(cluster, name, count)

    return change_topic(cluster, name, request, attrgetter("results"), is_own_work)


def delete_topics(cluster: Cluster, names: Sequence[str]) -> Sequence[DeletableTopicResult]:
    """Delete topics. Each result may have an error code."""
    ids_before = topic_ids(cluster, names)
    deleted: set[str] = set()

    def locate(pending: list[str], is_retry: bool) -> dict[str, int | None]:
        if is_retry:
            # A client may have created a deleted topic again, and the new one must stay.
            ids = topic_ids(cluster, pending)
            deleted.update(
                name for name in pending if name in ids_before and ids.get(name) != ids_before[name]
            )
        controller = cluster.find_controller(is_retry=False)
        return {name: controller for name in pending if name not in deleted}

    def send(node: int | None, pending: list[str]) -> dict[str, DeletableTopicResult]:
        request = DeleteTopicsRequest(topic_names=pending, timeout_ms=REQUEST_TIMEOUT_MS)
        return {row.name or "": row for row in cluster.send_once(request, node).responses}

    rule = RetryRule(Effect.IDEMPOTENT, describe="topic {}".format)
    outcome = cluster.send_by_key(dict.fromkeys(names), locate, send, rule)
    for name in outcome.uncertain - deleted:
        result = outcome.results[name]
        if rule.retriable_error(result):
            raise with_uncertainty(broker_error(result.error_code, result.error_message, f"topic {name}"))
        if result.error_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION and name in ids_before:
            deleted.add(name)
    return [
        DeletableTopicResult(name=name) if name in deleted else outcome.results[name]
        for name in dict.fromkeys(names)
    ]


def topic_ids(cluster: Cluster, names: Sequence[str]) -> dict[str, bytes]:
    """Return the IDs of those of the topics that exist."""
    topics = topic_metadata(cluster, names)
    unknown = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    return {name: bytes(topic.topic_id) for name, topic in topics.items() if topic.error_code != unknown}


def auto_create(cluster: Cluster, name: str) -> bool:
    """Let the broker create a missing topic if auto.create.topics.enable allows it. Return whether the topic exists.

    The response does not say whether the topic is being created, so this polls for a while.
    """
    if topic_exists(cluster, name):
        return True
    request = MetadataRequest(topics=[MetadataRequestTopic(name=name)], allow_auto_topic_creation=True)
    for number, _ in enumerate(polls()):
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
