"""CreateDelegationToken (key 38): create a short-lived credential that a user can give to its jobs (KIP-48).

Versions: v3 can create a token for another owner (KIP-373).
"""

from __future__ import annotations

from pykbroker.api.context import Context
from pykbroker.api.security.delegation_tokens import (
    NO_TIMESTAMP,
    check_token_requests_allowed,
    require_token_manager,
)
from pykbroker.api.security.operations import AclOperation, ResourceType
from pykbroker.core.security.principals import Principal
from pykbroker.errors import ApiError
from wire.errors import ErrorCode
from wire.messages.create_delegation_token import CreateDelegationTokenRequest, CreateDelegationTokenResponse


async def handle(ctx: Context, request: CreateDelegationTokenRequest) -> CreateDelegationTokenResponse:
    check_token_requests_allowed(ctx)
    requester = ctx.connection.principal
    owner = owner_of(ctx, request)
    if owner != requester and not ctx.allows(AclOperation.CREATE_TOKENS, ResourceType.USER, str(owner)):
        raise ApiError(ErrorCode.DELEGATION_TOKEN_AUTHORIZATION_FAILED)
    tokens = require_token_manager(ctx)
    renewers = [Principal(each.principal_type, each.principal_name) for each in request.renewers]
    token = await tokens.create(owner, requester, renewers, request.max_lifetime_ms)
    return CreateDelegationTokenResponse(
        principal_type=owner.principal_type,
        principal_name=owner.name,
        token_requester_principal_type=requester.principal_type,
        token_requester_principal_name=requester.name,
        issue_timestamp_ms=token.issued_ms,
        expiry_timestamp_ms=token.expires_ms,
        max_timestamp_ms=token.max_ms,
        token_id=token.id,
        hmac=tokens.secret(token),
    )


def owner_of(ctx: Context, request: CreateDelegationTokenRequest) -> Principal:
    """Return the owner that the request names, which defaults to the requester."""
    if request.owner_principal_name:
        return Principal(request.owner_principal_type or "", request.owner_principal_name)
    return ctx.connection.principal


def error_response(
    ctx: Context, request: CreateDelegationTokenRequest, error: ApiError
) -> CreateDelegationTokenResponse:
    requester = ctx.connection.principal
    owner = owner_of(ctx, request)
    return CreateDelegationTokenResponse(
        error_code=int(error.code),
        principal_type=owner.principal_type,
        principal_name=owner.name,
        token_requester_principal_type=requester.principal_type,
        token_requester_principal_name=requester.name,
        issue_timestamp_ms=NO_TIMESTAMP,
        expiry_timestamp_ms=NO_TIMESTAMP,
        max_timestamp_ms=NO_TIMESTAMP,
    )
