"""The rules that determine which broker of a cluster must handle a request."""

from __future__ import annotations

from typing import Any, NamedTuple

from pykbroker_conformance.frame.cases import api_name
from pykbroker_conformance.frame.messages import message_of

GROUP, TRANSACTION, SHARE = 0, 1, 2  # coordinator types of FindCoordinator

_BY_LEADER = {
    "Produce", "Fetch", "ListOffsets", "OffsetForLeaderEpoch", "DeleteRecords", "DescribeProducers",
    "ShareFetch", "ShareAcknowledge",
}  # fmt: skip
_BY_GROUP = {
    "OffsetCommit", "OffsetFetch", "JoinGroup", "Heartbeat", "LeaveGroup", "SyncGroup", "DescribeGroups", "DeleteGroups",
    "OffsetDelete", "TxnOffsetCommit", "ConsumerGroupHeartbeat", "ConsumerGroupDescribe", "ShareGroupHeartbeat",
    "ShareGroupDescribe", "StreamsGroupHeartbeat", "StreamsGroupDescribe", "DescribeShareGroupOffsets",
    "AlterShareGroupOffsets", "DeleteShareGroupOffsets", "StreamsGroupTopologyDescriptionUpdate",
}  # fmt: skip
_BY_TRANSACTION = {
    "InitProducerId", "AddPartitionsToTxn", "AddOffsetsToTxn", "EndTxn", "DescribeTransactions",
}  # fmt: skip
_BY_CONTROLLER = {
    "CreateTopics", "DeleteTopics", "CreatePartitions", "ElectLeaders", "AlterPartitionReassignments",
    "ListPartitionReassignments", "UpdateFeatures", "AlterPartition", "AllocateProducerIds", "UnregisterBroker",
    "UnregisterController",
    "CreateDelegationToken", "RenewDelegationToken", "ExpireDelegationToken",
    "AlterUserScramCredentials", "AlterClientQuotas",
}  # fmt: skip

_LISTS = {"ListGroups": GROUP, "ListTransactions": TRANSACTION}  # A broker lists only what it coordinates.


class Leader(NamedTuple):
    """The leader of a partition. `topic` is a name or a topic ID."""

    topic: str | bytes
    partition: int


class Coordinator(NamedTuple):
    """The coordinator of a key. `kind` is GROUP, TRANSACTION or SHARE."""

    key: str
    kind: int


class CommonCoordinator(NamedTuple):
    """The coordinator that all the case's keys of this kind share."""

    kind: int


class Controller(NamedTuple):
    """The cluster's controller."""


Destination = Leader | Coordinator | CommonCoordinator | Controller | None


def destination_of(request: Any) -> Destination:
    """Return the request's destination, or None if any broker will do."""
    api = api_name(message_of(request))
    if api in _BY_LEADER:
        return _first_partition(request)
    if api in _BY_GROUP:
        group = _group(request)
        return None if group is None else Coordinator(group, GROUP)
    if api in _BY_TRANSACTION:
        key = _transactional_id(request)
        return Coordinator(key, TRANSACTION) if key else None
    if api in _LISTS:
        return CommonCoordinator(_LISTS[api])
    return Controller() if api in _BY_CONTROLLER else None


def _first_partition(request: Any) -> Leader | None:
    for topic in _first(request, "topic_data", "topics") or ():
        partition = 0
        for entry in _first(topic, "partition_data", "partitions", "partition_indexes") or ():
            partition = (
                entry
                if isinstance(entry, int)
                else _first(entry, "partition_index", "partition", "index") or 0
            )
            break
        key = _first(topic, "name", "topic", "topic_id")
        return Leader(key, partition) if key and any(key) else None
    return None


def _group(request: Any) -> str | None:
    if found := _first(request, "group_id"):
        return str(found)
    for group in _first(request, "groups", "group_ids", "groups_names") or ():
        return str(group if isinstance(group, str) else group.group_id)
    return getattr(request, "group_id", None)  # An empty ID also has a coordinator.


def _transactional_id(request: Any) -> str | None:
    if found := _first(request, "transactional_id", "v3_and_below_transactional_id"):
        return str(found)
    for transaction in _first(request, "transactions", "transactional_ids") or ():
        return str(transaction if isinstance(transaction, str) else transaction.transactional_id)
    return None


def _first(obj: Any, *names: str) -> Any:
    """Return the first of these attributes that exists and is not empty."""
    for name in names:
        if value := getattr(obj, name, None):
            return value
    return None
