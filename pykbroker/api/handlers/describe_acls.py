"""DescribeAcls (key 29): list the ACLs that match a filter (KIP-140).

Versions: v0 matches only literal patterns (KIP-290).
"""

from __future__ import annotations

from pykbroker.api.context import Context
from pykbroker.api.dispatching.eager import eager
from pykbroker.api.security.acl_filters import MAX_INLINE_ACLS, require_authorizer, to_acl_filter
from pykbroker.core.security.acls import AclFilter
from pykbroker.server.security.authorizer import Authorizer
from wire.messages.describe_acls import (
    AclDescription,
    DescribeAclsRequest,
    DescribeAclsResource,
    DescribeAclsResponse,
)


@eager
async def handle(ctx: Context, request: DescribeAclsRequest) -> DescribeAclsResponse:
    acl_filter = to_acl_filter(request)
    authorizer = require_authorizer(ctx)
    is_large = len(authorizer.acls) > MAX_INLINE_ACLS
    return await ctx.maybe_offload(build_response, authorizer, acl_filter, is_large=is_large)


def build_response(authorizer: Authorizer, acl_filter: AclFilter) -> DescribeAclsResponse:
    return DescribeAclsResponse(
        error_message=None,
        resources=[
            DescribeAclsResource(
                resource_type=pattern.resource_type,
                resource_name=pattern.name,
                pattern_type=pattern.pattern_type,
                acls=[
                    AclDescription(
                        principal=each.principal,
                        host=each.host,
                        operation=each.operation,
                        permission_type=each.permission,
                    )
                    for each in entries
                ],
            )
            for pattern, entries in authorizer.find(acl_filter)
        ],
    )
