"""The rules that determine which broker of a cluster must handle a request."""

from __future__ import annotations

from typing import Any, NamedTuple

from pykbroker_conformance.frame.cases import api_name
from pykbroker_conformance.frame.messages import message_of

# Coordinator types of FindCoordinator
GROUP = 0
TRANSACTION = 1
SHARE = 2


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
    topics = _first(request, "topic_data", "topics")
    if not topics:
        return None
    key = _first(topics[0], "name", "topic", "topic_id")
    if not key or not any(key):  # A topic ID of zeros names no topic.
        return None
    entries = _first(topics[0], "partition_data", "partitions", "partition_indexes")
    return Leader(key, _partition_index(entries[0]) if entries else 0)


def _partition_index(entry: Any) -> int:
    if isinstance(entry, int):
        return entry
    return _first(entry, "partition_index", "partition", "index") or 0


def _group(request: Any) -> str | None:
    if found := _first(request, "group_id"):
        return str(found)
    if groups := _first(request, "groups", "group_ids", "groups_names"):
        group = groups[0]
        return str(group if isinstance(group, str) else group.group_id)
    return getattr(request, "group_id", None)  # An empty ID also has a coordinator.


def _transactional_id(request: Any) -> str | None:
    if found := _first(request, "transactional_id", "v3_and_below_transactional_id"):
        return str(found)
    if transactions := _first(request, "transactions", "transactional_ids"):
        transaction = transactions[0]
        return str(transaction if isinstance(transaction, str) else transaction.transactional_id)
    return None


def _first(obj: Any, *names: str) -> Any:
    """Return the first of these attributes that exists and is not empty."""
    for name in names:
        if value := getattr(obj, name, None):
            return value
    return None
