"""ACL requests: DescribeAcls, CreateAcls and DeleteAcls."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Any, NamedTuple

from pykbroker.core.security.acls import (
    ALL,
    ALLOW,
    DENY,
    LITERAL,
    PREFIXED,
    AclEntry,
    AclFilter,
    ResourcePattern,
)
from pykbroker.core.security.operations import AclOperation, ResourceType
from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.errors import CommandError, require_success
from wire.errors import ErrorCode
from wire.messages.create_acls import AclCreation, CreateAclsRequest
from wire.messages.delete_acls import DeleteAclsFilter, DeleteAclsRequest
from wire.messages.describe_acls import DescribeAclsRequest

CLUSTER_NAME = "kafka-cluster"
"""The name of the only resource of type CLUSTER."""

OPERATIONS = {"all": ALL, **{each.name.lower().replace("_", "-"): each.value for each in AclOperation}}
RESOURCE_TYPES = {each.name.lower().replace("_", "-"): each.value for each in ResourceType}
PATTERN_TYPES = {"literal": LITERAL, "prefix": PREFIXED}
PERMISSIONS = {"deny": DENY, "allow": ALLOW}
"""These map the words of the command line to Kafka's codes."""

CREATION_FIELDS = (
    "resource_type",
    "resource_name",
    "resource_pattern_type",
    "principal",
    "host",
    "operation",
    "permission_type",
)
FILTER_FIELDS = (
    "resource_type_filter",
    "resource_name_filter",
    "pattern_type_filter",
    "principal_filter",
    "host_filter",
    "operation",
    "permission_type",
)
"""The request fields, in the order of the fields of Pattern and Entry, and of Filter."""


class Acl(NamedTuple):
    """A resource pattern and an access control entry. Kafka counterpart: AclBinding."""

    pattern: ResourcePattern
    entry: AclEntry


def describe_acls(cluster: Cluster, acl_filter: AclFilter) -> list[Acl]:
    """Return the ACLs that match a filter, sorted by resource."""
    response = cluster.send(DescribeAclsRequest(**fields(FILTER_FIELDS, acl_filter)))
    require_success(response, "cannot list ACLs")
    return sorted(
        Acl(
            ResourcePattern(row.resource_type, row.resource_name, row.pattern_type),
            AclEntry(each.principal, each.host, each.operation, each.permission_type),
        )
        for row in response.resources
        for each in row.acls
    )


def has_authorizer(cluster: Cluster) -> bool:
    """Return whether the cluster checks ACLs. Its lists then silently omit what the user may not describe."""
    try:
        describe_acls(cluster, AclFilter(name=CLUSTER_NAME))
    except CommandError as error:
        return error.code != ErrorCode.SECURITY_DISABLED
    return True


def is_denied(operation: AclOperation, authorized_operations: int) -> bool:
    """Return whether a bit mask lacks the operation. A negative one means that the broker has not reported any."""
    return authorized_operations >= 0 and not authorized_operations >> operation & 1


def fields(names: Sequence[str], values: Sequence[object]) -> dict[str, Any]:
    return dict(zip(names, values, strict=True))


def create_acls(cluster: Cluster, acls: Sequence[Acl]) -> None:
    rows = [AclCreation(**fields(CREATION_FIELDS, (*pattern, *entry))) for pattern, entry in acls]
    for row in cluster.send_to_controller(CreateAclsRequest(creations=rows)).results:
        require_success(row, "cannot create the ACL", "ALTER")


def delete_acls(cluster: Cluster, acls: Iterable[Acl]) -> None:
    """Delete exactly these ACLs."""
    rows = [DeleteAclsFilter(**fields(FILTER_FIELDS, (*pattern, *entry))) for pattern, entry in acls]
    for response in cluster.send_to_controller(DeleteAclsRequest(filters=rows)).filter_results:
        require_success(response, "cannot delete the ACL", "ALTER")
        for row in response.matching_acls:
            require_success(row, "cannot delete the ACL", "ALTER")


def code_name(codes: dict[str, int], code: int) -> str:
    """Return the command-line word for one of Kafka's codes."""
    return next((word for word, each in codes.items() if each == code), str(code))


def acl_row(acl: Acl) -> dict[str, Any]:
    """Return an ACL in the words of the command line."""
    pattern, entry = acl
    return {
        "user": entry.principal.removeprefix("User:"),
        "rule": code_name(PERMISSIONS, entry.permission),
        "operation": code_name(OPERATIONS, entry.operation),
        "resource": code_name(RESOURCE_TYPES, pattern.resource_type),
        "name": pattern.name,
        "match": code_name(PATTERN_TYPES, pattern.pattern_type),
        "host": entry.host,
    }
