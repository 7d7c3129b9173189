"""Administrative requests that must change nothing, because they are invalid or only validated."""

from __future__ import annotations

from functools import partial

from pykbroker_conformance.frame import (
    Alone,
    Feature,
    Kafka,
    NotObservable,
    case,
    make,
)
from pykbroker_conformance.frame.admin import (
    BROKER,
    CONFIG_APIS,
    SET,
    alter,
    create,
    new_topic,
)
from pykbroker_conformance.frame.quotas import CLIENT_ID
from wire.errors import ErrorCode
from wire.messages.alter_client_quotas import AlterClientQuotasRequest
from wire.messages.api_versions import ApiVersionsRequest
from wire.messages.create_topics import CreateTopicsRequest
from wire.messages.incremental_alter_configs import IncrementalAlterConfigsRequest
from wire.messages.update_features import UpdateFeaturesRequest

rejection_case = partial(case, versions="latest", feature="rejected changes", line="4.x")


@rejection_case(CreateTopicsRequest, why="ReplicationControlManager.createTopic")
def test_partition_is_assigned_twice(kafka: Kafka) -> None:
    """Two manual assignments for one partition return INVALID_REPLICA_ASSIGNMENT."""
    topic = new_topic(kafka.name("topic"), -1, -1, assigned=[[kafka.home], [kafka.home]])
    topic.assignments[1].partition_index = 0
    assert create(kafka, topic)[0].error_code == ErrorCode.INVALID_REPLICA_ASSIGNMENT


@rejection_case(AlterClientQuotasRequest, why="ClientQuotaControlManager.alterClientQuotas")
def test_quota_is_listed_twice(kafka: Kafka) -> None:
    """Two operations on one quota of an entity return INVALID_REQUEST."""
    entry = {
        "entity": [{"entity_type": CLIENT_ID, "entity_name": kafka.name("client")}],
        "ops": [{"key": "producer_byte_rate", "remove": True}] * 2,
    }
    (result,) = kafka.request(make(AlterClientQuotasRequest, {"entries": [entry]})).entries
    assert result.error_code == ErrorCode.INVALID_REQUEST


@rejection_case(IncrementalAlterConfigsRequest, why="KIP-1066", also=CONFIG_APIS, needs=(Alone(),))
def test_unknown_directory_is_cordoned(kafka: Kafka) -> None:
    """cordoned.log.dirs accepts only the broker's log directories, or `*` alone."""
    if "cordoned.log.dirs" not in kafka.broker_info.settings:
        raise NotObservable("cordoned.log.dirs is not shown by DescribeConfigs")
    for value in "/unknown", "*,/unknown":
        result = alter(kafka, BROKER, str(kafka.home), ("cordoned.log.dirs", SET, value), validate_only=True)
        assert result.error_code == ErrorCode.INVALID_REQUEST


@rejection_case(
    UpdateFeaturesRequest,
    versions="2+",
    why="KIP-778; FeatureControlManager",
    needs=(Alone(), Feature("share.version")),
)
def test_validated_downgrade(kafka: Kafka) -> None:
    """A downgrade with validate_only succeeds, and changes no feature level."""
    update = {"feature": "share.version", "max_version_level": 0, "upgrade_type": 2}
    request = make(UpdateFeaturesRequest, {"feature_updates": [update], "validate_only": True})
    assert kafka.request(request).error_code == 0
    versions = kafka.request(
        ApiVersionsRequest(client_software_name="conformance", client_software_version="1")
    )
    assert {
        row.name: row.max_version_level for row in versions.finalized_features
    } == kafka.broker_info.features
