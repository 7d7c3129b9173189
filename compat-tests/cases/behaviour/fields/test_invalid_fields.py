"""Requests that are valid except for one field."""

from __future__ import annotations

from functools import partial

import pytest

from pykbroker_conformance.frame import (
    AUTHORIZER,
    Alone,
    Kafka,
    case,
    make,
)
from pykbroker_conformance.frame.acls import ANY, APIS, READ, TOPICS, acl, describe_acls
from pykbroker_conformance.frame.admin import (
    APPEND,
    BROKER,
    CLIENT_METRICS,
    CONFIG_APIS,
    SET,
    TOPIC,
    alter,
    create,
    new_topic,
)
from pykbroker_conformance.frame.groups import Member, lasting_group
from pykbroker_conformance.frame.messages import error_codes
from pykbroker_conformance.frame.transactions import TRANSACTION_APIS, transactional
from wire.errors import ErrorCode
from wire.messages.create_acls import CreateAclsRequest
from wire.messages.create_topics import CreateTopicsRequest
from wire.messages.end_txn import EndTxnRequest
from wire.messages.incremental_alter_configs import IncrementalAlterConfigsRequest
from wire.messages.list_groups import ListGroupsRequest
from wire.messages.metadata import MetadataRequest

INVALID_BROKER_SETTINGS = {
    "log.cleanup.policy": "unknown",
    "log.cleaner.threads": "many",
    "compression.type": "unknown",
    "message.max.bytes": "-5",
    "max.connections.per.ip.overrides": "127.0.0.1:many",
    "listener.name.plaintext.ssl.client.auth": "sometimes",
}

field_case = partial(case, versions="latest", feature="rejected changes", why="KafkaApis", line="4.x")


@field_case(MetadataRequest, versions="10-11", feature="metadata")
def test_topic_id_with_a_name_before_v12(kafka: Kafka) -> None:
    """A request before v12 returns INVALID_REQUEST for a topic ID, even together with the topic's name."""
    topic = kafka.topic()
    request = make(MetadataRequest, {"topics": [{"name": topic.name, "topic_id": topic.id}]})
    assert error_codes(kafka.request(request)) == {ErrorCode.INVALID_REQUEST}


@field_case(MetadataRequest, versions="12", feature="metadata")
def test_operations_of_an_unknown_topic_id(kafka: Kafka) -> None:
    """An unknown topic ID returns UNKNOWN_TOPIC_ID also if the client requests the authorized operations."""
    topics = [{"name": None, "topic_id": b"an unknown topic"}]
    request = make(MetadataRequest, {"topics": topics, "include_topic_authorized_operations": True})
    assert error_codes(kafka.request(request)) == {ErrorCode.UNKNOWN_TOPIC_ID}


@field_case(ListGroupsRequest, versions="4", feature="classic groups", why="KIP-518")
def test_several_unknown_group_states(kafka: Kafka) -> None:
    """A filter that has only unknown states matches no group."""
    assert Member(kafka, lasting_group(kafka)).join().error_code == 0
    assert not kafka.request(ListGroupsRequest(states_filter=["Unheard", "Unseen"])).groups


@field_case(
    EndTxnRequest,
    versions="4+",
    feature="transactions",
    why="TransactionCoordinator.endTransaction",
    also=TRANSACTION_APIS,
)
def test_end_without_a_transactional_id(kafka: Kafka) -> None:
    """An empty transactional ID returns INVALID_REQUEST."""
    producer = transactional(kafka)
    request = EndTxnRequest(transactional_id="", producer_id=producer.id, producer_epoch=producer.epoch)
    assert kafka.request(request, to=kafka.home).error_code == ErrorCode.INVALID_REQUEST


@field_case(
    IncrementalAlterConfigsRequest,
    why="KIP-226; DynamicBrokerConfig.validate",
    also=CONFIG_APIS,
    needs=(Alone(),),
)
def test_invalid_dynamic_broker_settings(kafka: Kafka) -> None:
    """The validation rejects an invalid value of a broker setting."""
    for name, value in INVALID_BROKER_SETTINGS.items():
        result = alter(kafka, BROKER, str(kafka.home), (name, SET, value), validate_only=True)
        assert result.error_code in (ErrorCode.INVALID_REQUEST, ErrorCode.INVALID_CONFIG), name


@field_case(IncrementalAlterConfigsRequest, why="KIP-714; ClientMetricsConfigs.validate", needs=(Alone(),))
def test_subscription_without_a_name(kafka: Kafka) -> None:
    """Client metrics have no default subscription."""
    result = alter(kafka, CLIENT_METRICS, "", ("interval.ms", SET, "60000"), validate_only=True)
    assert result.error_code == ErrorCode.INVALID_REQUEST


@pytest.mark.parametrize("field", ["resource_type", "resource_pattern_type", "permission_type"])
@field_case(CreateAclsRequest, feature="ACLs", why="AclBinding", also=APIS, needs=(AUTHORIZER,))
def test_acl_with_a_filter_value(kafka: Kafka, field: str) -> None:
    """ANY is valid only in a filter, so an ACL with it is rejected."""
    row = acl(f"User:{kafka.name('user')}", READ, TOPICS, kafka.name("topic"))
    setattr(row, field, ANY)
    assert error_codes(kafka.request(CreateAclsRequest(creations=[row])))
    assert not describe_acls(kafka, principal_filter=row.principal)


@field_case(CreateTopicsRequest, why="ControllerApis.createTopics")
def test_topic_is_listed_many_times(kafka: Kafka) -> None:
    """A topic that a request lists 150 times returns INVALID_REQUEST."""
    results = create(kafka, *[new_topic(kafka.name("topic"))] * 150)
    assert {result.error_code for result in results} == {ErrorCode.INVALID_REQUEST}


@field_case(
    IncrementalAlterConfigsRequest, why="ConfigurationControlManager.validateAlterConfig", also=CONFIG_APIS
)
def test_appended_value_is_too_long(kafka: Kafka) -> None:
    """APPEND returns INVALID_CONFIG if the list would exceed 32,767 bytes."""
    first, second = (",".join(f"{index}:{broker}" for index in range(3000)) for broker in (98, 99))
    topic = kafka.topic(leader_replication_throttled_replicas=first)
    change = ("leader.replication.throttled.replicas", APPEND, second)
    assert alter(kafka, TOPIC, topic.name, change, validate_only=True).error_code == ErrorCode.INVALID_CONFIG
