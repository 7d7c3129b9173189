"""DescribeDelegationToken (key 41): list the tokens of some or all owners, including their HMACs (KIP-48).

A token is visible to its owner, requester and renewers. Other principals need DESCRIBE on the token, or DESCRIBE_TOKENS
on its owner (KIP-373).
"""

from __future__ import annotations

from collections.abc import Iterable

from pykbroker.api.context import Context
from pykbroker.api.dispatching.eager import eager
from pykbroker.api.security.delegation_tokens import check_token_requests_allowed, require_token_manager
from pykbroker.api.security.operations import AclOperation, ResourceType
from pykbroker.core.security.principals import Principal
from pykbroker.core.security.tokens import DelegationToken
from pykbroker.errors import ApiError
from pykbroker.server.security.tokens import DelegationTokenManager
from wire.messages.describe_delegation_token import (
    DescribedDelegationToken,
    DescribedDelegationTokenRenewer,
    DescribeDelegationTokenRequest,
    DescribeDelegationTokenResponse,
)

MAX_INLINE_TOKENS = 100  # more are searched in a worker thread


@eager
async def handle(ctx: Context, request: DescribeDelegationTokenRequest) -> DescribeDelegationTokenResponse:
    check_token_requests_allowed(ctx)
    manager = require_token_manager(ctx)
    tokens = list(manager)
    is_large = len(tokens) > MAX_INLINE_TOKENS
    return await ctx.maybe_offload(describe, ctx, manager, tokens, request, is_large=is_large)


def describe(
    ctx: Context,
    manager: DelegationTokenManager,
    tokens: Iterable[DelegationToken],
    request: DescribeDelegationTokenRequest,
) -> DescribeDelegationTokenResponse:
    owners = None
    if request.owners is not None:
        owners = {Principal(each.principal_type, each.principal_name) for each in request.owners}
    rows = [
        token_row(token, manager.secret(token))
        for token in tokens
        if (owners is None or not owners.isdisjoint(token.principals)) and is_visible(ctx, token)
    ]
    return DescribeDelegationTokenResponse(tokens=rows)


def is_visible(ctx: Context, token: DelegationToken) -> bool:
    return (
        ctx.connection.principal in token.principals
        or ctx.allows(AclOperation.DESCRIBE, ResourceType.DELEGATION_TOKEN, token.id)
        or ctx.allows(AclOperation.DESCRIBE_TOKENS, ResourceType.USER, str(token.owner))
    )


def token_row(token: DelegationToken, secret: bytes) -> DescribedDelegationToken:
    return DescribedDelegationToken(
        principal_type=token.owner.principal_type,
        principal_name=token.owner.name,
        token_requester_principal_type=token.requester.principal_type,
        token_requester_principal_name=token.requester.name,
        issue_timestamp=token.issued_ms,
        expiry_timestamp=token.expires_ms,
        max_timestamp=token.max_ms,
        token_id=token.id,
        hmac=secret,
        renewers=[
            DescribedDelegationTokenRenewer(principal_type=each.principal_type, principal_name=each.name)
            for each in token.renewers
        ],
    )


def error_response(
    _ctx: Context, _request: DescribeDelegationTokenRequest, error: ApiError
) -> DescribeDelegationTokenResponse:
    return DescribeDelegationTokenResponse(error_code=int(error.code))
