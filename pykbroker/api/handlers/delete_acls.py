"""DeleteAcls (key 31): delete the ACLs that match filters, and return them (KIP-140).

Versions: v0 matches only literal patterns (KIP-290).
"""

from __future__ import annotations

from pykbroker.api.context import Context
from pykbroker.api.security.acl_filters import MAX_INLINE_ACLS, require_authorizer, to_acl_filter
from pykbroker.core.security.acls import AclEntry, ResourcePattern
from pykbroker.errors import ApiError
from wire.messages.delete_acls import (
    DeleteAclsFilterResult,
    DeleteAclsMatchingAcl,
    DeleteAclsRequest,
    DeleteAclsResponse,
)


async def handle(ctx: Context, request: DeleteAclsRequest) -> DeleteAclsResponse:
    filters = [to_acl_filter(each) for each in request.filters]
    authorizer = require_authorizer(ctx)
    if len(authorizer.acls) > MAX_INLINE_ACLS:
        candidates = await ctx.run_in_thread(authorizer.deletion_candidates, filters)
    else:
        candidates = authorizer.deletion_candidates(filters)
    deleted = await authorizer.delete(filters, candidates)
    return DeleteAclsResponse(
        filter_results=[
            DeleteAclsFilterResult(
                error_message=None, matching_acls=[matching_acl_row(*each) for each in matches]
            )
            for matches in deleted
        ]
    )


def error_response(_ctx: Context, request: DeleteAclsRequest, error: ApiError) -> DeleteAclsResponse:
    message = error.message or error.code.meaning
    return DeleteAclsResponse(
        filter_results=[
            DeleteAclsFilterResult(error_code=int(error.code), error_message=message) for _ in request.filters
        ]
    )


def matching_acl_row(
    pattern: ResourcePattern, entry: AclEntry, error: ApiError | None
) -> DeleteAclsMatchingAcl:
    return DeleteAclsMatchingAcl(
        error_code=0 if error is None else int(error.code),
        error_message=None if error is None else error.message,
        resource_type=pattern.resource_type,
        resource_name=pattern.name,
        pattern_type=pattern.pattern_type,
        principal=entry.principal,
        host=entry.host,
        operation=entry.operation,
        permission_type=entry.permission,
    )
