"""The requests of the ACL matrix: at least one per API, built from a shared table of field values."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, NamedTuple

from wire.records.batch import TRANSACTIONAL_BIT
from wire.records.record import Record, build_batch
from wire.schema import Array, Group, Message

TRANSACTIONAL = {
    "transactional_id": "{txn}",
    "records": build_batch(
        [Record(0, 0, None, b"value", ())],
        producer_id=7,
        producer_epoch=0,
        base_sequence=0,
        attributes=TRANSACTIONAL_BIT,
    ),
}
BATCH = build_batch([Record(0, 0, None, b"value", ())])
NO_ID = bytes(16)


class Names(NamedTuple):
    """The resources that a request names. For a topic that does not exist, `topic_id` is an unknown ID."""

    topic: str
    topic_id: bytes
    group: str
    transactional_id: str


class Case(NamedTuple):
    """One request of the matrix.

    Attributes:
        about: What distinguishes it from other cases of the same API.
        fields: Values that override those in FIELDS.
        versions: The lowest and the highest version that have these fields.
        is_new: The request gets its own topic and group, because it may delete them.
        is_new_group: The request is sent only for resources that do not exist.
    """

    api: str
    about: str = ""
    fields: Mapping[str, Any] = {}
    versions: tuple[int, int] = (0, 99)
    is_new: bool = False
    is_new_group: bool = False

    def __str__(self) -> str:
        return f"{self.api} {self.about}".strip()


BROKER = {"resources": [{"resource_type": 4, "resource_name": "0", "configuration_keys": ["num.io.threads"]}]}
GROUP_CONFIG = {"resources": [{"resource_type": 32, "configuration_keys": None}]}
TOPIC_CONFIG = {"resources": [{"resource_type": 2, "configuration_keys": ["cleanup.policy"]}]}
FOLLOWER = {"replica_id": 5, "replica_state": {"replica_id": 5, "replica_epoch": -1}}
MATCH_ALL_ACLS = {
    "resource_type_filter": 1,
    "resource_name_filter": None,
    "pattern_type_filter": 1,
    "principal_filter": None,
    "host_filter": None,
    "operation": 1,
    "permission_type": 1,
}
ACL = {
    "resource_type": 6,
    "resource_name": "t",
    "resource_pattern_type": 3,
    "principal": "User:x",
    "operation": 8,
    "permission_type": 3,
}
TRANSACTION_KEY = {"key_type": 1, "key": "{txn}", "coordinator_keys": ["{txn}"]}
SHARE_KEY = {"key_type": 2, "coordinator_keys": ["workers:AQEBAQEBAQEBAQEBAQEBAQ:0"]}
MATCH_NO_ACLS = {"pattern_type_filter": 3, "principal_filter": "User:nobody"}

FIELDS: dict[str, Any] = {
    # client identity
    "producer_id": 7,
    "v3_and_below_producer_id": 7,
    "member_id": "",
    "group_instance_id": None,
    "replica_id": -1,
    "broker_epoch": 0,
    "rack_id": "",
    # timeouts and limits
    "timeout_ms": 5000,
    "transaction_timeout_ms": 10_000,
    "session_timeout_ms": 10_000,
    "rebalance_timeout_ms": 10_000,
    "max_wait_ms": 0,
    "max_bytes": 1000,
    "partition_max_bytes": 1000,
    "max_num_offsets": 1,
    # records and offsets
    "records": BATCH,
    "acks": 1,
    "timestamp": -1,
    "offset": 0,
    "committed_offset": 5,
    "committed_metadata": None,
    "current_leader_epoch": -1,
    "forgotten_topics_data": [],
    # groups
    "generation_id": -1,
    "generation_id_or_member_epoch": -1,
    "protocol_type": "consumer",
    "protocol_name": "range",
    "metadata": b"",
    "assignments": [],
    "reason": None,
    # administration, without changes that other cases could see
    "validate_only": True,
    "allow_auto_topic_creation": False,
    "num_partitions": 1,
    "replication_factor": 1,
    "count": 2,
    "replicas": None,
    "configs": [],
    "path": "/nowhere",
    "host": "*",
    "host_filter": None,
    "endpoint_type": 1,
    # list filters and options
    "include_authorized_operations": True,
    "include_topic_authorized_operations": True,
    "include_cluster_authorized_operations": True,
    "states_filter": [],
    "types_filter": [],
    "duration_filter": -1,
    "transactional_id_pattern": None,
}

CASES = (
    Case("Produce"),
    Case("Produce", "in a transaction", TRANSACTIONAL, (3, 99)),
    Case("Fetch"),
    Case("Fetch", "by a follower", FOLLOWER),
    Case("ListOffsets"),
    Case("Metadata", "", {"topics": [{"topic_id": NO_ID}]}),
    Case("Metadata", "by id", {"topics": [{"name": None}]}, (12, 99)),
    Case("Metadata", "of all", {"topics": None}, (1, 99)),
    Case("OffsetCommit"),
    Case("OffsetFetch"),
    Case("OffsetFetch", "of all topics", {"topics": None}, (2, 99)),
    Case("FindCoordinator", "of a group"),
    Case("FindCoordinator", "of a transactional id", TRANSACTION_KEY, (1, 99)),
    Case("FindCoordinator", "of a share partition", SHARE_KEY, (6, 99)),
    Case("JoinGroup", is_new_group=True),
    Case("Heartbeat"),
    Case("LeaveGroup"),
    Case("SyncGroup"),
    Case("DescribeGroups", "", {"groups": ["{group}"]}),
    Case("ListGroups"),
    Case("CreateTopics"),
    Case("DeleteTopics", "", {"topics": [{"topic_id": NO_ID}], "topic_names": ["{topic}"]}, is_new=True),
    Case("DeleteTopics", "by id", {"topics": [{"name": None}]}, (6, 99), is_new=True),
    Case("DeleteRecords"),
    Case("InitProducerId", "without transactions", {"transactional_id": None}),
    Case("InitProducerId"),
    Case("OffsetForLeaderEpoch"),
    Case("AddPartitionsToTxn"),
    Case("AddOffsetsToTxn"),
    Case("EndTxn"),
    Case("WriteTxnMarkers"),
    Case("TxnOffsetCommit"),
    Case("DescribeAcls", "", MATCH_ALL_ACLS | MATCH_NO_ACLS),
    Case("CreateAcls", "", ACL),
    Case("DeleteAcls", "", MATCH_ALL_ACLS | MATCH_NO_ACLS),
    *(
        Case(api, about, fields)
        for api in ("DescribeConfigs", "AlterConfigs", "IncrementalAlterConfigs")
        for about, fields in (("of a topic", TOPIC_CONFIG), ("of a broker", BROKER), ("of a group", GROUP_CONFIG))
    ),
    Case("AlterReplicaLogDirs"),
    Case("DescribeLogDirs"),
    Case("CreatePartitions"),
    Case("DeleteGroups", "", {"groups_names": ["{group}"]}, is_new=True),
    Case("ElectLeaders"),
    Case("AlterPartitionReassignments"),
    Case("ListPartitionReassignments"),
    Case("OffsetDelete", is_new=True),
    Case("DescribeClientQuotas", "", {"components": []}),
    Case("AlterClientQuotas", "", {"entity_type": "user", "entity_name": "x", "ops": []}),
    Case("DescribeUserScramCredentials", "", {"users": [{"name": "nobody"}]}),
    Case("AlterUserScramCredentials", "", {"deletions": [{"name": "nobody", "mechanism": 1}], "upsertions": []}),
    Case("UpdateFeatures", "", {"feature": "x", "max_version_level": 1}),
    Case("DescribeCluster"),
    Case("DescribeProducers"),
    Case("DescribeTransactions", "", {"transactional_ids": ["{txn}"]}),
    Case("ListConfigResources", "", {"resource_types": [4]}),
    Case("DescribeTopicPartitions", "", {"cursor": None}),
    Case("ListTransactions", "", {"state_filters": [], "producer_id_filters": []}),
    Case("ConsumerGroupHeartbeat", is_new_group=True),
    Case("ConsumerGroupDescribe", "", {"group_ids": ["{group}"]}),
    Case("StreamsGroupHeartbeat", is_new_group=True),
    Case("StreamsGroupDescribe", "", {"group_ids": ["{group}"]}),
    Case("StreamsGroupTopologyDescriptionUpdate", "", {"subtopologies": [], "global_stores": []}),
    Case("ListConfigResources", "", {"resource_types": []}),
    Case("DescribeTopicPartitions"),
    Case("ShareGroupHeartbeat", is_new_group=True),
    Case("ShareGroupDescribe", "", {"group_ids": ["{group}"]}),
    Case("ShareFetch", is_new_group=True),
    Case("ShareAcknowledge", is_new_group=True),
    Case("DescribeShareGroupOffsets"),
    Case("DescribeShareGroupOffsets", "of all topics", {"groups": [{"topics": None}]}),
    Case("AlterShareGroupOffsets", is_new_group=True),
    Case("DeleteShareGroupOffsets", is_new_group=True),
    # Between brokers.
    Case("LeaderAndIsr"),
    Case("StopReplica"),
    Case("UpdateMetadata"),
    Case("ControlledShutdown"),
    Case("AlterPartition"),
    Case("AllocateProducerIds"),
    Case("InitializeShareGroupState"),
    Case("ReadShareGroupState"),
    Case("WriteShareGroupState"),
    Case("DeleteShareGroupState"),
    Case("ReadShareGroupStateSummary"),
)  # fmt: skip


def field_values(names: Names) -> dict[str, Any]:
    """Return the default value of each field name, for any request about these resources."""
    of_topic = dict.fromkeys(("name", "topic", "topic_name", "resource_name"), names.topic)
    of_group = {"group_id": names.group, "key": names.group, "coordinator_keys": [names.group]}
    of_transaction = dict.fromkeys(
        ("transactional_id", "v3_and_below_transactional_id"), names.transactional_id
    )
    return {**FIELDS, **of_topic, "topic_id": names.topic_id, **of_group, **of_transaction}


SPECIAL: dict[str, dict[str, Any]] = {
    "Produce": {"transactional_id": None},
    "OffsetCommit": {"metadata": None},
    "TxnOffsetCommit": {"metadata": None},
    "OffsetFetch": {"member_id": None, "member_epoch": -1},
    "CreatePartitions": {"assignments": None},
    "ListPartitionReassignments": {"topics": None},
    "DescribeLogDirs": {"topics": None},
    "DescribeTopicPartitions": {"cursor": None},
    "ConsumerGroupHeartbeat": {
        "member_id": "new",
        "subscribed_topic_names": ["{topic}"],
        "subscribed_topic_regex": None,
        "rack_id": None,
        "server_assignor": None,
        "topic_partitions": [],
    },
    "StreamsGroupHeartbeat": {
        "member_id": "new",
        "instance_id": None,
        "rack_id": None,
        "user_endpoint": None,
        "source_topics": ["{topic}"],
        "state_changelog_topics": [],
        "repartition_source_topics": [],
        "copartition_groups": [],
        "active_tasks": [],
        "standby_tasks": [],
        "warmup_tasks": [],
        "task_offsets": [],
        "task_end_offsets": [],
    },
    "ShareGroupHeartbeat": {"member_id": "new", "subscribed_topic_names": ["{topic}"], "rack_id": None},
    "ShareFetch": {"member_id": "new", "acknowledgement_batches": []},
    "ShareAcknowledge": {"member_id": "new", "share_session_epoch": 1},
    **{api: {"replicas": [0]} for api in ("LeaderAndIsr", "UpdateMetadata")},
}


def request_of(case: Case, message: Message, names: Names) -> Any:
    values = field_values(names) | SPECIAL.get(case.api, {}) | dict(case.fields)
    return build_struct(message, values, names)


def build_struct(group: Group, values: Mapping[str, Any], names: Names) -> Any:
    """Return a struct with these field values, and with one entry in each list that has no given value."""
    found = {}
    for field in group.fields:
        of = field.type.element if isinstance(field.type, Array) else field.type
        if field.name in values:
            found[field.name] = substitute(values[field.name], of, values, names)
        elif isinstance(of, Group):
            row = build_struct(of, values, names)
            found[field.name] = [row] if isinstance(field.type, Array) else row
        elif isinstance(field.type, Array):
            found[field.name] = [0] if isinstance(of.default, int) else []
    return group(**found)


def substitute(value: Any, of: Any, values: Mapping[str, Any], names: Names) -> Any:
    """Replace {topic}, {group} and {txn} with the names, and dictionaries with structs."""
    if isinstance(value, list):
        return [substitute(each, of, values, names) for each in value]
    if isinstance(value, Mapping) and isinstance(of, Group):
        return build_struct(of, {**values, **value}, names)
    if isinstance(value, str) and value.startswith("{"):
        return value.format(topic=names.topic, group=names.group, txn=names.transactional_id)
    return value
