"""Helpers for DescribeAcls, CreateAcls and DeleteAcls.

In every enum of these requests, 0 means UNKNOWN. Kafka's clients never send it, and a client that does is disconnected.
A filter with an undefined enum value matches nothing.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from pykbroker.core.security.acls import AclFilter
from pykbroker.errors import ApiError
from pykbroker.server.net.connection import Disconnect
from wire.errors import ErrorCode

if TYPE_CHECKING:
    from pykbroker.api.context import Context
    from pykbroker.server.security.authorizer import Authorizer
    from wire.messages.delete_acls import DeleteAclsFilter
    from wire.messages.describe_acls import DescribeAclsRequest

UNKNOWN = 0
MAX_INLINE_ACLS = 1_000  # scanning this many ACLs takes about a millisecond


def require_authorizer(ctx: Context) -> Authorizer:
    """Return the authorizer, or raise SECURITY_DISABLED. Consoles rely on that error to detect whether ACLs are enabled."""
    if ctx.broker.authorizer is None:
        raise ApiError(ErrorCode.SECURITY_DISABLED, "No Authorizer is configured on the broker")
    return ctx.broker.authorizer


def to_acl_filter(row: DescribeAclsRequest | DeleteAclsFilter) -> AclFilter:
    check_no_unknown(row.resource_type_filter, row.pattern_type_filter, row.operation, row.permission_type)
    return AclFilter(
        row.resource_type_filter,
        row.resource_name_filter,
        row.pattern_type_filter,
        row.principal_filter,
        row.host_filter,
        row.operation,
        row.permission_type,
    )


def check_no_unknown(*codes: int) -> None:
    """Disconnect the client if any of the enum values is UNKNOWN."""
    if UNKNOWN in codes:
        raise Disconnect("it sent an ACL with an element of type UNKNOWN")
