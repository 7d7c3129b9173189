"""DescribeAcls (key 29): list the ACLs that match a filter (KIP-140).

Versions: v0 matches only literal patterns (KIP-290).
"""

from __future__ import annotations

from pykbroker.api.acl_filters import MANY, authorizer_of, filter_of
from pykbroker.api.context import AtOnceOrLater, Context
from pykbroker.core.security.acls import Filter
from pykbroker.server.security.authorizer import Authorizer
from wire.messages.describe_acls import (
    AclDescription,
    DescribeAclsRequest,
    DescribeAclsResource,
    DescribeAclsResponse,
)


def handle(ctx: Context, request: DescribeAclsRequest) -> AtOnceOrLater[DescribeAclsResponse]:
    acl_filter = filter_of(request)
    authorizer = authorizer_of(ctx)
    if len(authorizer.acls) > MANY:
        return ctx.run_in_thread(build_response, authorizer, acl_filter)
    return build_response(authorizer, acl_filter)


def build_response(authorizer: Authorizer, acl_filter: Filter) -> DescribeAclsResponse:
    return DescribeAclsResponse(
        error_message=None,
        resources=[
            DescribeAclsResource(
                resource_type=pattern.kind,
                resource_name=pattern.name,
                pattern_type=pattern.form,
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
