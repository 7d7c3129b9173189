"""The API table: the supported versions and the required permissions of each API.

ApiVersions and docs/generated/protocol.md are derived from this table. A version is listed only if it is fully
implemented. An API's name selects its key in wire/api_keys.py, its message module and its handler module. The two
modules are imported at its first request to keep startup fast.

Each row has the name, the lowest and the highest version, and the permissions (api/security/operations.py). The rows are
ordered by key. If there is an authorizer, api/security/authorization.py checks the permissions before the handler is called.

Kafka counterpart: ApiKeys.
"""

from __future__ import annotations

from collections.abc import Callable
from importlib import import_module
from typing import TYPE_CHECKING

from pykbroker.api.security.operations import (
    AclOperation,
    RequiredPermission,
    ResourceType,
    finds_share_coordinator,
    is_from_broker,
    is_from_consumer,
    is_from_follower,
    is_idempotent_only,
    is_transactional,
    would_auto_create,
)
from wire import api_keys

if TYPE_CHECKING:
    from pykbroker.api.context import Handler
    from wire.schema import Message, WireStruct

TOPIC = ResourceType.TOPIC
GROUP = ResourceType.GROUP
CLUSTER = ResourceType.CLUSTER
TRANSACTIONAL_ID = ResourceType.TRANSACTIONAL_ID

READ = AclOperation.READ
WRITE = AclOperation.WRITE
CREATE = AclOperation.CREATE
DELETE = AclOperation.DELETE
ALTER = AclOperation.ALTER
DESCRIBE = AclOperation.DESCRIBE
CLUSTER_ACTION = AclOperation.CLUSTER_ACTION
DESCRIBE_CONFIGS = AclOperation.DESCRIBE_CONFIGS
ALTER_CONFIGS = AclOperation.ALTER_CONFIGS
IDEMPOTENT_WRITE = AclOperation.IDEMPOTENT_WRITE


class Api:
    """An API that is supported from version `lowest` to `highest`, and the permissions that its requests require."""

    __slots__ = ("highest", "key", "lowest", "name", "permissions")

    def __init__(self, name: str, lowest: int, highest: int, *permissions: RequiredPermission) -> None:
        self.name = name
        self.key: int = getattr(api_keys, self.module.upper())
        self.lowest = lowest
        self.highest = highest
        self.permissions = permissions

    @property
    def module(self) -> str:
        """The name of the API's modules in wire.messages and pykbroker.api.handlers."""
        return "".join("_" + c.lower() if c.isupper() else c for c in self.name).lstrip("_")

    def messages(self) -> tuple[Message, Message]:
        """Import and return the request and response declarations."""
        module = import_module(f"wire.messages.{self.module}")
        return getattr(module, self.name + "Request"), getattr(module, self.name + "Response")

    def handler(self) -> tuple[Handler, Callable[..., WireStruct] | None]:
        """Import the handler module, and return its `handle` and its optional `error_response` function."""
        module = import_module(f"pykbroker.api.handlers.{self.module}")
        return module.handle, getattr(module, "error_response", None)


def config_permissions(operation: AclOperation) -> tuple[RequiredPermission, ...]:
    """Return the permissions of a config API. Each resource is authorized as a topic, a group or the cluster."""
    return operation.on(TOPIC), operation.on(GROUP), operation.on(CLUSTER)


APIS = (
    Api("Produce", 0, 13, WRITE.on(TRANSACTIONAL_ID, when=is_transactional), WRITE.on(TOPIC)),
    Api(
        "Fetch",
        0,
        18,
        READ.on(TOPIC, when=is_from_consumer),
        CLUSTER_ACTION.on(CLUSTER, when=is_from_follower, reported_as=TOPIC),
    ),
    Api("ListOffsets", 0, 11, DESCRIBE.on(TOPIC)),
    Api(
        "Metadata",
        0,
        13,
        DESCRIBE.on(TOPIC, filters_response=True),
        CREATE.on(TOPIC, when=would_auto_create, or_cluster=CREATE),
    ),
    Api("LeaderAndIsr", 5, 7, CLUSTER_ACTION.on(CLUSTER)),
    Api("StopReplica", 3, 4, CLUSTER_ACTION.on(CLUSTER)),
    Api("UpdateMetadata", 7, 8, CLUSTER_ACTION.on(CLUSTER)),
    Api("ControlledShutdown", 3, 3, CLUSTER_ACTION.on(CLUSTER)),
    Api("OffsetCommit", 0, 10, READ.on(GROUP), READ.on(TOPIC)),
    Api("OffsetFetch", 0, 10, DESCRIBE.on(GROUP), DESCRIBE.on(TOPIC, filters_response=True)),
    Api(
        "FindCoordinator",
        0,
        6,
        DESCRIBE.on(GROUP),
        DESCRIBE.on(TRANSACTIONAL_ID),
        CLUSTER_ACTION.on(CLUSTER, when=finds_share_coordinator),
    ),
    Api("JoinGroup", 0, 9, READ.on(GROUP)),
    Api("Heartbeat", 0, 4, READ.on(GROUP)),
    Api("LeaveGroup", 0, 5, READ.on(GROUP)),
    Api("SyncGroup", 0, 5, READ.on(GROUP)),
    Api("DescribeGroups", 0, 6, DESCRIBE.on(GROUP)),
    Api("ListGroups", 0, 5, DESCRIBE.on(GROUP, filters_response=True, or_cluster=DESCRIBE)),
    Api("SaslHandshake", 0, 1),
    Api("ApiVersions", 0, 5),
    Api("CreateTopics", 0, 7, CREATE.on(TOPIC, or_cluster=CREATE)),
    Api("DeleteTopics", 0, 6, DELETE.on(TOPIC, reports_missing=True)),
    Api("DeleteRecords", 0, 2, DELETE.on(TOPIC)),
    Api(
        "InitProducerId",
        0,
        5,
        WRITE.on(TRANSACTIONAL_ID),
        IDEMPOTENT_WRITE.on(CLUSTER, when=is_idempotent_only, or_any=(WRITE, TOPIC)),
    ),
    Api("OffsetForLeaderEpoch", 0, 4, DESCRIBE.on(TOPIC, or_cluster=CLUSTER_ACTION)),
    Api(
        "AddPartitionsToTxn",
        0,
        5,
        WRITE.on(TRANSACTIONAL_ID),
        WRITE.on(TOPIC, all_or_nothing=True),
        CLUSTER_ACTION.on(CLUSTER, when=is_from_broker),
    ),
    Api("AddOffsetsToTxn", 0, 4, WRITE.on(TRANSACTIONAL_ID), READ.on(GROUP)),
    Api("EndTxn", 0, 5, WRITE.on(TRANSACTIONAL_ID)),
    Api("WriteTxnMarkers", 0, 2, CLUSTER_ACTION.on(CLUSTER, or_cluster=ALTER)),
    Api("TxnOffsetCommit", 0, 6, WRITE.on(TRANSACTIONAL_ID), READ.on(GROUP), READ.on(TOPIC)),
    Api("DescribeAcls", 0, 3, DESCRIBE.on(CLUSTER)),
    Api("CreateAcls", 0, 3, ALTER.on(CLUSTER)),
    Api("DeleteAcls", 0, 3, ALTER.on(CLUSTER)),
    Api("DescribeConfigs", 0, 4, *config_permissions(DESCRIBE_CONFIGS)),
    Api("AlterConfigs", 0, 2, *config_permissions(ALTER_CONFIGS)),
    Api("AlterReplicaLogDirs", 0, 2, ALTER.on(CLUSTER)),
    Api("DescribeLogDirs", 0, 5, DESCRIBE.on(CLUSTER)),
    Api("SaslAuthenticate", 0, 2),
    Api("CreatePartitions", 0, 3, ALTER.on(TOPIC)),
    # The token handlers authorize requests themselves (api/security/delegation_tokens.py).
    Api("CreateDelegationToken", 0, 3),
    Api("RenewDelegationToken", 0, 2),
    Api("ExpireDelegationToken", 0, 2),
    Api("DescribeDelegationToken", 0, 3),
    Api("DeleteGroups", 0, 3, DELETE.on(GROUP)),
    Api("ElectLeaders", 0, 2, ALTER.on(CLUSTER)),
    Api("IncrementalAlterConfigs", 0, 1, *config_permissions(ALTER_CONFIGS)),
    Api("AlterPartitionReassignments", 0, 1, ALTER.on(CLUSTER)),
    Api("ListPartitionReassignments", 0, 0, DESCRIBE.on(CLUSTER)),
    Api("OffsetDelete", 0, 0, DELETE.on(GROUP), READ.on(TOPIC)),
    Api("DescribeClientQuotas", 0, 1, DESCRIBE_CONFIGS.on(CLUSTER)),
    Api("AlterClientQuotas", 0, 1, ALTER_CONFIGS.on(CLUSTER)),
    Api("DescribeUserScramCredentials", 0, 0, DESCRIBE.on(CLUSTER)),
    Api("AlterUserScramCredentials", 0, 0, ALTER.on(CLUSTER)),
    Api("AlterPartition", 2, 3, CLUSTER_ACTION.on(CLUSTER)),
    Api("UpdateFeatures", 0, 2, ALTER.on(CLUSTER)),
    Api("DescribeCluster", 0, 2),
    Api("DescribeProducers", 0, 0, READ.on(TOPIC)),
    Api(
        "DescribeTransactions", 0, 0, DESCRIBE.on(TRANSACTIONAL_ID), DESCRIBE.on(TOPIC, filters_response=True)
    ),
    Api("ListTransactions", 0, 2, DESCRIBE.on(TRANSACTIONAL_ID, filters_response=True)),
    Api("AllocateProducerIds", 0, 0, CLUSTER_ACTION.on(CLUSTER)),
    Api("ConsumerGroupHeartbeat", 0, 1, READ.on(GROUP), DESCRIBE.on(TOPIC, all_or_nothing=True)),
    Api("ConsumerGroupDescribe", 0, 1, DESCRIBE.on(GROUP)),
    # These two are advertised only if the metrics endpoint is enabled (handlers/api_versions.py).
    Api("GetTelemetrySubscriptions", 0, 0),
    Api("PushTelemetry", 0, 0),
    Api("ListConfigResources", 0, 1, DESCRIBE_CONFIGS.on(CLUSTER)),
    Api("DescribeTopicPartitions", 0, 0, DESCRIBE.on(TOPIC, filters_response=True)),
    Api("ShareGroupHeartbeat", 1, 1, READ.on(GROUP), DESCRIBE.on(TOPIC, all_or_nothing=True)),
    Api("ShareGroupDescribe", 1, 1, DESCRIBE.on(GROUP)),
    # A share session has topics that the request omits, so these handlers authorize READ on topics themselves.
    Api("ShareFetch", 1, 2, READ.on(GROUP)),
    Api("ShareAcknowledge", 1, 2, READ.on(GROUP)),
    Api("InitializeShareGroupState", 0, 0, CLUSTER_ACTION.on(CLUSTER)),
    Api("ReadShareGroupState", 0, 0, CLUSTER_ACTION.on(CLUSTER)),
    Api("WriteShareGroupState", 0, 1, CLUSTER_ACTION.on(CLUSTER)),
    Api("DeleteShareGroupState", 0, 0, CLUSTER_ACTION.on(CLUSTER)),
    Api("ReadShareGroupStateSummary", 0, 1, CLUSTER_ACTION.on(CLUSTER)),
    # The topics are nested in the topology, so these handlers authorize them.
    Api("StreamsGroupHeartbeat", 0, 1, READ.on(GROUP)),
    Api("StreamsGroupDescribe", 0, 1, DESCRIBE.on(GROUP)),
    Api("DescribeShareGroupOffsets", 0, 1, DESCRIBE.on(GROUP), DESCRIBE.on(TOPIC, filters_response=True)),
    Api("AlterShareGroupOffsets", 0, 0, READ.on(GROUP), READ.on(TOPIC)),
    Api("DeleteShareGroupOffsets", 0, 0, DELETE.on(GROUP), READ.on(TOPIC)),
    Api("StreamsGroupTopologyDescriptionUpdate", 0, 0, READ.on(GROUP)),
)

DESCRIBE_QUORUM = Api("DescribeQuorum", 0, 2, DESCRIBE.on(CLUSTER))
"""Offered only by a broker whose metadata is on voters, or that emulates a KRaft release on its own."""

BY_KEY = {api.key: api for api in APIS}


def own_apis(has_quorum: bool) -> list[Api]:
    """Return the APIs of a broker that emulates no release, ordered by key."""
    return sorted((*APIS, DESCRIBE_QUORUM) if has_quorum else APIS, key=lambda api: api.key)
