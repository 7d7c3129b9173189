"""ACL helpers for cases.

Cases run in parallel on a broker with `allow.everyone.if.no.acl.found=true`. To test a denial, a case adds an ACL for
another principal to a resource of its own, and connects as a user that is not a super user.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from pykbroker_conformance.frame.brokers import eventually
from pykbroker_conformance.frame.kafka import Kafka
from wire.messages.create_acls import AclCreation, CreateAclsRequest
from wire.messages.delete_acls import DeleteAclsFilter, DeleteAclsRequest
from wire.messages.describe_acls import DescribeAclsRequest

TOPICS, GROUPS, CLUSTER, TRANSACTIONS, TOKENS, USERS = range(2, 8)  # ResourceType
CLUSTER_NAME = "kafka-cluster"
ANY = 1  # It has this value in every filter enum.

# AclOperation
ALL = 2
READ, WRITE, CREATE, DELETE, ALTER, DESCRIBE = range(3, 9)
CLUSTER_ACTION, DESCRIBE_CONFIGS, ALTER_CONFIGS, IDEMPOTENT_WRITE = range(9, 13)

# AclPermissionType
DENY = 2
ALLOW = 3

# PatternType
MATCH = 2
LITERAL = 3
PREFIXED = 4

APIS = (CreateAclsRequest, DeleteAclsRequest, DescribeAclsRequest)


def acl(
    principal: str,
    operation: int,
    kind: int,
    name: str,
    *,
    pattern: int = LITERAL,
    permission: int = ALLOW,
    host: str = "*",
) -> Any:
    """Build a CreateAcls entry."""
    return AclCreation(
        resource_type=kind,
        resource_name=name,
        resource_pattern_type=pattern,
        principal=principal,
        host=host,
        operation=operation,
        permission_type=permission,
    )


EVERY_ACL: dict[str, Any] = {
    "resource_type_filter": ANY,
    "resource_name_filter": None,
    "pattern_type_filter": ANY,
    "principal_filter": None,
    "host_filter": None,
    "operation": ANY,
    "permission_type": ANY,
}


def acl_filter(group: Any, **fields: Any) -> Any:
    """Build a DescribeAclsRequest or DeleteAclsFilter that matches any value in the fields that are not given."""
    return group(**{**EVERY_ACL, **fields})


def describe_acls(
    kafka: Kafka, *, version: int | None = None, to: int | None = None, **fields: Any
) -> set[tuple[Any, ...]]:
    """Return (type, name, pattern, principal, host, operation, permission) of each matching ACL."""
    response = kafka.request(acl_filter(DescribeAclsRequest, **fields), version, to=to)
    assert response.error_code == 0, response.error_message
    return {
        (
            row.resource_type, row.resource_name, row.pattern_type,
            each.principal, each.host, each.operation, each.permission_type,
        )
        for row in response.resources
        for each in row.acls
    }  # fmt: skip


@contextmanager
def with_acls(kafka: Kafka, *rows: Any) -> Iterator[None]:
    """Create ACLs, wait until every broker has them, and delete them on exit."""
    highest = kafka.broker_info.version
    filters = [_exact_filter(row) for row in rows]
    try:
        response = kafka.request(CreateAclsRequest(creations=list(rows)), highest(CreateAclsRequest))
        assert {result.error_code for result in response.results} <= {0}
        version = highest(DescribeAclsRequest)
        for node in kafka.nodes:
            for fields in filters:
                eventually(lambda n=node, g=fields: describe_acls(kafka, version=version, to=n, **g))
        yield
    finally:
        request = DeleteAclsRequest(filters=[acl_filter(DeleteAclsFilter, **fields) for fields in filters])
        kafka.request(request, highest(DeleteAclsRequest))
    # Until a broker has dropped an ACL of a shared resource, that ACL also applies to the next case.
    shared = [_exact_filter(row) for row in rows if row.resource_type == CLUSTER or row.resource_name == "*"]
    for node in kafka.nodes:
        for fields in shared:
            eventually(lambda n=node, g=fields: not describe_acls(kafka, version=version, to=n, **g))


def _exact_filter(row: Any) -> dict[str, Any]:
    return {
        "resource_type_filter": row.resource_type,
        "resource_name_filter": row.resource_name,
        "pattern_type_filter": row.resource_pattern_type,
        "principal_filter": row.principal,
        "host_filter": row.host,
        "operation": row.operation,
        "permission_type": row.permission_type,
    }


@contextmanager
def restricted(kafka: Kafka, *resources: tuple[int, str]) -> Iterator[None]:
    """Restrict (type, name) resources to super users, by adding ACLs for a principal that does not exist."""
    other_user = f"User:{kafka.name('somebody')}"
    with with_acls(kafka, *(acl(other_user, ALL, kind, name) for kind, name in resources)):
        yield
