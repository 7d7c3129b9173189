"""CreateAcls (key 30): create ACLs that allow or deny operations (KIP-140).

Each ACL has its own result, but a value that is valid only in filters (ANY, MATCH) fails the whole request.

Versions: v1 adds prefixed patterns (KIP-290), and v3 the USER resource type (KIP-373).

Kafka counterpart: AclApis.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from pykbroker.api.context import Context
from pykbroker.api.security.acl_filters import check_no_unknown, require_authorizer
from pykbroker.api.security.named_resources import CLUSTER_NAME
from pykbroker.core.security.acl_znodes import needs_escape
from pykbroker.core.security.acls import (
    ALLOW,
    ANY,
    DENY,
    LITERAL,
    MATCH,
    OPERATIONS,
    PREFIXED,
    AclEntry,
    ResourcePattern,
    parse_network,
)
from pykbroker.core.security.operations import ResourceType
from pykbroker.errors import ApiError
from wire.errors import ErrorCode
from wire.messages.create_acls import AclCreation, AclCreationResult, CreateAclsRequest, CreateAclsResponse

RESOURCE_TYPES = frozenset(map(int, ResourceType))


async def handle(ctx: Context, request: CreateAclsRequest) -> CreateAclsResponse:
    await ctx.maybe_offload(check_all_enums, request.creations)
    authorizer = require_authorizer(ctx)
    older_brokers = [
        each.id for each in ctx.broker.metadata.image.brokers.values() if not each.reads_escaped_acls
    ]
    errors = await ctx.maybe_offload(validate_all, request.creations, sorted(older_brokers))
    bindings = [
        (
            ResourcePattern(row.resource_type, row.resource_name, row.resource_pattern_type),
            AclEntry(row.principal, row.host, row.operation, row.permission_type),
        )
        for row, error in zip(request.creations, errors, strict=True)
        if error is None
    ]
    creation_errors = iter(await authorizer.create(bindings))
    return build_response(error or next(creation_errors) for error in errors)


def error_response(_ctx: Context, request: CreateAclsRequest, error: ApiError) -> CreateAclsResponse:
    return build_response(error for _ in request.creations)


def build_response(errors: Iterable[ApiError | None]) -> CreateAclsResponse:
    return CreateAclsResponse(
        results=[
            AclCreationResult(error_message=None)
            if error is None
            else AclCreationResult(
                error_code=int(error.code), error_message=error.message or error.code.meaning
            )
            for error in errors
        ]
    )


def check_all_enums(rows: Sequence[AclCreation]) -> None:
    """Disconnect the client if any ACL has an UNKNOWN enum value."""
    for row in rows:
        check_no_unknown(row.resource_type, row.resource_pattern_type, row.operation, row.permission_type)


def validate_all(rows: Sequence[AclCreation], older_brokers: Sequence[int]) -> list[ApiError | None]:
    """Return each ACL's validation error, or None if it is valid. Raise INVALID_REQUEST for a filter-only value."""
    for row in rows:
        if ANY in (row.resource_type, row.resource_pattern_type, row.operation, row.permission_type):
            raise ApiError(
                ErrorCode.INVALID_REQUEST,
                "ANY is valid only in filters. An ACL needs a specific resource type, pattern type, operation and"
                " permission type.",
            )
        if row.resource_pattern_type == MATCH:
            raise ApiError(
                ErrorCode.INVALID_REQUEST,
                "MATCH is valid only in filters. The pattern type of an ACL must be LITERAL or PREFIXED.",
            )
    reasons = (invalid_acl_reason(row) or unenforced_acl_reason(row, older_brokers) for row in rows)
    return [None if reason is None else ApiError(ErrorCode.INVALID_REQUEST, reason) for reason in reasons]


def unenforced_acl_reason(row: AclCreation, older_brokers: Sequence[int]) -> str | None:
    """Return why some brokers would ignore the ACL, or None if all of them enforce it."""
    if not older_brokers or not needs_escape(row.resource_name):
        return None
    return (
        f"Broker {older_brokers[0]} would ignore an ACL for {row.resource_name!r}, because that is not a valid znode"
        " name. Such an ACL requires pykbroker 1.8.0 or later on all brokers."
    )


def invalid_acl_reason(row: AclCreation) -> str | None:
    """Return why the ACL is invalid, or None if it is valid."""
    if row.resource_type not in RESOURCE_TYPES:
        return f"Unknown resource type {row.resource_type}."
    if row.resource_type == ResourceType.CLUSTER and row.resource_name != CLUSTER_NAME:
        return f"The only valid name for the CLUSTER resource is {CLUSTER_NAME}"
    if not row.resource_name:
        return "Resource name should not be empty"
    if row.resource_pattern_type not in (LITERAL, PREFIXED):
        return f"Unknown pattern type {row.resource_pattern_type}; expected LITERAL or PREFIXED."
    if row.operation not in OPERATIONS:
        return f"Unknown operation {row.operation}."
    if row.permission_type not in (ALLOW, DENY):
        return f"Unknown permission type {row.permission_type}; expected ALLOW or DENY."
    if ":" not in row.principal:
        return f"Invalid principal {row.principal!r}; expected TYPE:NAME, such as User:alice."
    return invalid_host_reason(row.host)


def invalid_host_reason(host: str) -> str | None:
    if not host:
        return "The host must not be empty; expected an IP address, a network, or * for all hosts."
    if "/" in host:
        try:
            parse_network(host)
        except ValueError as error:
            return str(error)
    return None
