"""The guard that keeps a run from changing anything that it did not create.

Every request that a case sends passes `check_request`. Unless the suite started the broker or has
`--allow-cluster-changes`, a request that could change the whole cluster or a foreign resource is not sent, and its check is
not observable. That includes requests which Kafka rejects or only validates, because the broker under test may not.

A case that sends such a request on every broker declares `ClusterChanges()`, and is then skipped before it starts. A
check's result names a request that its case should have declared, also in a run without the guard.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING, Any

from pykbroker_conformance.frame.cases import NotObservable, api_name
from pykbroker_conformance.frame.messages import message_of
from pykbroker_conformance.frame.names import is_own
from pykbroker_conformance.frame.needs import NO_CLUSTER_CHANGES
from wire.schema import WireStruct

if TYPE_CHECKING:
    from pykbroker_conformance.frame.broker_info import BrokerInfo

BROKER_CONFIG_TYPES = 4, 8  # ConfigResource.Type.BROKER and BROKER_LOGGER
MATCH_PATTERN = 2  # PatternType.MATCH
INTERNAL_PREFIX = "__"

READS = ("Describe", "List", "Get", "Read", "Sasl")
OTHER_READS = {"ApiVersions", "Metadata", "Fetch", "OffsetFetch", "OffsetForLeaderEpoch", "FindCoordinator"}

CLUSTER_APIS = {
    "AddRaftVoter", "AlterPartition", "BeginQuorumEpoch", "BrokerHeartbeat", "BrokerRegistration", "ControlledShutdown",
    "ControllerRegistration", "EndQuorumEpoch", "Envelope", "LeaderAndIsr", "RemoveRaftVoter", "StopReplica",
    "UnregisterBroker", "UnregisterController", "UpdateFeatures", "UpdateMetadata", "UpdateRaftVoter", "Vote",
}  # fmt: skip
"""The APIs whose every request concerns the cluster as a whole."""


def _changes_a_broker(request: Any) -> bool:
    return any(each.resource_type in BROKER_CONFIG_TYPES for each in request.resources)


def _selects_only_own_acls(acl_filter: Any) -> bool:
    # MATCH also selects the wildcard, and each prefix of the name.
    has_own_resource = (
        is_own(acl_filter.resource_name_filter) and acl_filter.pattern_type_filter != MATCH_PATTERN
    )
    return has_own_resource or is_own(acl_filter.principal_filter)


IS_TOO_BROAD: dict[str, Callable[[Any], bool]] = {
    "AlterConfigs": _changes_a_broker,
    "IncrementalAlterConfigs": _changes_a_broker,
    "ElectLeaders": lambda request: request.topic_partitions is None,
    # An ACL on a foreign resource locks out everyone who relied on allow.everyone.if.no.acl.found.
    "CreateAcls": lambda request: not all(is_own(each.resource_name) for each in request.creations),
    "DeleteAcls": lambda request: not all(map(_selects_only_own_acls, request.filters)),
    "AlterClientQuotas": lambda request: (
        not all(any(is_own(each.entity_name) for each in entry.entity) for entry in request.entries)
    ),
    "AlterUserScramCredentials": lambda request: (
        not all(is_own(each.name) for each in (*request.deletions, *request.upsertions))
    ),
}
"""Each predicate returns whether a request of its API reaches beyond the topics and groups that it names."""


def check_request(broker_info: BrokerInfo, request: Any) -> None:
    """Raise NotObservable if the request must not be sent to this broker."""
    if broker_info.allows_cluster_changes or _is_read(request):
        return
    if is_cluster_change(request):
        raise NotObservable(NO_CLUSTER_CHANGES)
    for identifier in _identifiers(request):
        if is_foreign(broker_info, identifier):
            raise NotObservable(
                f"the case could change {identifier!r}, which existed before the run (--allow-cluster-changes)"
            )


def is_cluster_change(request: Any) -> bool:
    """Return whether a request could change more than the run's own resources, whatever else the broker has."""
    if _is_read(request):
        return False
    name = api_name(message_of(request))
    is_too_broad = name in CLUSTER_APIS or (name in IS_TOO_BROAD and IS_TOO_BROAD[name](request))
    return is_too_broad or any(map(_is_internal, _identifiers(request)))


def _is_read(request: Any) -> bool:
    name = api_name(message_of(request))
    return name.startswith(READS) or name.endswith("Describe") or name in OTHER_READS


def _is_internal(identifier: str | bytes) -> bool:
    return isinstance(identifier, str) and identifier.startswith(INTERNAL_PREFIX) and not is_own(identifier)


def is_foreign(broker_info: BrokerInfo, identifier: str | bytes) -> bool:
    """Return whether a name or a topic ID belongs to an internal topic, or to something that existed before the run."""
    if isinstance(identifier, str) and is_own(identifier):
        return False
    return _is_internal(identifier) or identifier in broker_info.foreign_identifiers


def _identifiers(value: Any, field: str = "") -> Iterator[str | bytes]:
    """Yield the values of a request's fields that can name a topic, a group or a transaction, at any depth."""
    if isinstance(value, WireStruct):
        for declared in value._group.fields:
            yield from _identifiers(getattr(value, declared.name), declared.name)
    elif isinstance(value, list | tuple):
        for each in value:
            yield from _identifiers(each, field)
    elif _is_identifier(value, field):
        yield value


def _is_identifier(value: Any, field: str) -> bool:
    if isinstance(value, str):
        return field.endswith(("name", "names", "topic", "group_id", "transactional_id"))
    return isinstance(value, bytes) and field == "topic_id"
