"""DeleteAcls (key 31): delete the ACLs that match filters, and return them (KIP-140).

Versions: v0 matches only literal patterns (KIP-290).
"""

from __future__ import annotations

from pykbroker.api.acl_filters import MANY, authorizer_of, filter_of
from pykbroker.api.context import Context
from pykbroker.core.security.acls import Entry, Pattern
from pykbroker.errors import ApiError
from wire.messages.delete_acls import (
    DeleteAclsFilterResult,
    DeleteAclsMatchingAcl,
    DeleteAclsRequest,
    DeleteAclsResponse,
)


async def handle(ctx: Context, request: DeleteAclsRequest) -> DeleteAclsResponse:
    filters = [filter_of(each) for each in request.filters]
    authorizer = authorizer_of(ctx)
    if len(authorizer.acls) > MANY:
        candidates = await ctx.run_in_thread(authorizer.concerned, filters)
    else:
        candidates = authorizer.concerned(filters)
    deleted = await authorizer.delete(filters, candidates)
    return DeleteAclsResponse(
        filter_results=[
            DeleteAclsFilterResult(
                error_message=None, matching_acls=[matching_acl_row(*each) for each in matches]
            )
            for matches in deleted
        ]
    )


def refuse(_ctx: Context, request: DeleteAclsRequest, error: ApiError) -> DeleteAclsResponse:
    message = error.message or error.code.meaning
    return DeleteAclsResponse(
        filter_results=[
            DeleteAclsFilterResult(error_code=int(error.code), error_message=message) for _ in request.filters
        ]
    )


def matching_acl_row(pattern: Pattern, entry: Entry, error: ApiError | None) -> DeleteAclsMatchingAcl:
    return DeleteAclsMatchingAcl(
        error_code=0 if error is None else int(error.code),
        error_message=None if error is None else error.message,
        resource_type=pattern.kind,
        resource_name=pattern.name,
        pattern_type=pattern.form,
        principal=entry.principal,
        host=entry.host,
        operation=entry.operation,
        permission_type=entry.permission,
    )
