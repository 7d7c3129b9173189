"""DescribeDelegationToken (key 41): list the tokens of some or all owners, including their HMACs (KIP-48).

A token is visible to its owner, requester and renewers. Other principals need DESCRIBE on the token, or DESCRIBE_TOKENS
on its owner (KIP-373).
"""

from __future__ import annotations

from collections.abc import Iterable

from pykbroker.api.context import AtOnceOrLater, Context
from pykbroker.api.delegation_tokens import check_may_ask, tokens_of
from pykbroker.api.operations import AclOperation, Kind
from pykbroker.core.security.principals import Principal
from pykbroker.core.security.tokens import Token
from pykbroker.errors import ApiError
from pykbroker.server.security.tokens import DelegationTokens
from wire.messages.describe_delegation_token import (
    DescribedDelegationToken,
    DescribedDelegationTokenRenewer,
    DescribeDelegationTokenRequest,
    DescribeDelegationTokenResponse,
)

MAX_INLINE_TOKENS = 100  # more are searched in a worker thread


def handle(
    ctx: Context, request: DescribeDelegationTokenRequest
) -> AtOnceOrLater[DescribeDelegationTokenResponse]:
    check_may_ask(ctx)
    manager = tokens_of(ctx)
    tokens = list(manager)
    if ctx.is_long or len(tokens) > MAX_INLINE_TOKENS:
        return ctx.run_in_thread(describe, ctx, manager, tokens, request)
    return describe(ctx, manager, tokens, request)


def describe(
    ctx: Context, manager: DelegationTokens, tokens: Iterable[Token], request: DescribeDelegationTokenRequest
) -> DescribeDelegationTokenResponse:
    owners = None
    if request.owners is not None:
        owners = {Principal(each.principal_type, each.principal_name) for each in request.owners}
    rows = [
        token_row(token, manager.secret(token))
        for token in tokens
        if (owners is None or not owners.isdisjoint(token.people)) and is_visible(ctx, token)
    ]
    return DescribeDelegationTokenResponse(tokens=rows)


def is_visible(ctx: Context, token: Token) -> bool:
    return (
        ctx.connection.principal in token.people
        or ctx.allows(AclOperation.DESCRIBE, Kind.DELEGATION_TOKEN, token.id)
        or ctx.allows(AclOperation.DESCRIBE_TOKENS, Kind.USER, str(token.owner))
    )


def token_row(token: Token, secret: bytes) -> DescribedDelegationToken:
    return DescribedDelegationToken(
        principal_type=token.owner.kind,
        principal_name=token.owner.name,
        token_requester_principal_type=token.requester.kind,
        token_requester_principal_name=token.requester.name,
        issue_timestamp=token.issued_ms,
        expiry_timestamp=token.expires_ms,
        max_timestamp=token.ends_ms,
        token_id=token.id,
        hmac=secret,
        renewers=[
            DescribedDelegationTokenRenewer(principal_type=each.kind, principal_name=each.name)
            for each in token.renewers
        ],
    )


def refuse(
    _ctx: Context, _request: DescribeDelegationTokenRequest, error: ApiError
) -> DescribeDelegationTokenResponse:
    return DescribeDelegationTokenResponse(error_code=int(error.code))
