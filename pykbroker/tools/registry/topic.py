"""Create the schemas topic, and make sure that its cleanup policy never deletes a schema."""

from __future__ import annotations

from typing import NamedTuple

from pykbroker.base.program_log import get_logger
from pykbroker.tools.client import config_requests
from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.errors import BrokerUnavailable, CommandError, NotFound, broker_error
from pykbroker.tools.client.topic_requests import create_topic
from pykbroker.tools.registry.records import TOPIC
from wire.errors import ErrorCode

logger = get_logger(__name__)

POLICY, COMPACT = "cleanup.policy", "compact"


class SchemasTopic(NamedTuple):
    """The topic that stores the schemas. A cluster with fewer brokers gets a lower replication factor."""

    name: str = TOPIC
    replication_factor: int = 3


def try_create_topic(cluster: Cluster, topic: SchemasTopic) -> bool:
    """Create the topic. Return False if another client created it first.

    Raises:
        CommandError: The broker rejected the request.
    """
    replicas = min(topic.replication_factor, len(cluster.nodes()))
    result = create_topic(cluster, topic.name, 1, replicas, [(POLICY, COMPACT)])
    if result.error_code not in (ErrorCode.NONE, ErrorCode.TOPIC_ALREADY_EXISTS):
        raise broker_error(result.error_code, result.error_message, f"the topic {topic.name}", "CREATE")
    return not result.error_code


def ensure_compacted(cluster: Cluster, topic: str) -> None:
    """Set `cleanup.policy=compact` on an existing topic.

    A consumer may have auto-created the topic with the broker's defaults, which delete records after a week.

    Raises:
        CommandError: The broker rejected the request.
    """
    try:
        configs = config_requests.describe_configs(cluster, config_requests.TOPIC, topic)
        policy = next((each.value for each in configs if each.name == POLICY), COMPACT)
    except (BrokerUnavailable, NotFound):
        raise
    except CommandError as error:
        logger.info("Cannot check the %s of topic %s: %s", POLICY, topic, error)
        return
    if policy == COMPACT:
        return
    try:
        config_requests.alter_configs(cluster, config_requests.TOPIC, topic, {POLICY: COMPACT})
    except CommandError as error:
        cause = f"the topic {topic} has {POLICY}={policy} and would lose schemas; set {POLICY}={COMPACT}"
        failed = CommandError(f"{cause} (the registry could not change it: {error})")
        failed.is_final = error.is_final
        raise failed from error
    logger.warning(
        "Changed %s of topic %s from %s to %s, so that no schema is deleted", POLICY, topic, policy, COMPACT
    )
