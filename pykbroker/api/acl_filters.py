"""What DescribeAcls, CreateAcls and DeleteAcls have in common.

In all enumerations of these requests 0 means "unknown". Kafka's clients do not send it, and whoever does is cut off.
A number that no enumeration has finds nothing.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from pykbroker.core.security.acls import Filter
from pykbroker.errors import ApiError
from pykbroker.server.net.connection import Disconnect
from wire.errors import ErrorCode

if TYPE_CHECKING:
    from pykbroker.api.context import Context
    from pykbroker.server.security.authorizer import Authorizer

UNKNOWN = 0
MANY = 1_000  # ACLs: to look through them takes a millisecond


def authorizer_of(ctx: Context) -> Authorizer:
    """Raises: SECURITY_DISABLED, which consoles ask for to find out whether there are ACLs."""
    if ctx.broker.authorizer is None:
        raise ApiError(ErrorCode.SECURITY_DISABLED, "No Authorizer is configured on the broker")
    return ctx.broker.authorizer


def filter_of(row: Any) -> Filter:
    """row: a DescribeAclsRequest or a DeleteAclsFilter. Raises: Disconnect."""
    check_known(row.resource_type_filter, row.pattern_type_filter, row.operation, row.permission_type)
    return Filter(
        row.resource_type_filter,
        row.resource_name_filter,
        row.pattern_type_filter,
        row.principal_filter,
        row.host_filter,
        row.operation,
        row.permission_type,
    )


def check_known(*codes: int) -> None:
    """Raises: Disconnect."""
    if UNKNOWN in codes:
        raise Disconnect("it sent an ACL with an element of type UNKNOWN")
