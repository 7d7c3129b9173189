"""ExpireDelegationToken (key 40): set a token's expiry time, or expire it immediately (KIP-48)."""

from __future__ import annotations

from pykbroker.api.context import Context
from pykbroker.api.security.delegation_tokens import (
    NO_TIMESTAMP,
    check_token_requests_allowed,
    require_token_manager,
)
from pykbroker.errors import ApiError
from wire.messages.expire_delegation_token import ExpireDelegationTokenRequest, ExpireDelegationTokenResponse


async def handle(ctx: Context, request: ExpireDelegationTokenRequest) -> ExpireDelegationTokenResponse:
    check_token_requests_allowed(ctx)
    expires_ms = await require_token_manager(ctx).expire(
        ctx.connection.principal, bytes(request.hmac), request.expiry_time_period_ms
    )
    return ExpireDelegationTokenResponse(expiry_timestamp_ms=expires_ms)


def error_response(
    _ctx: Context, _request: ExpireDelegationTokenRequest, error: ApiError
) -> ExpireDelegationTokenResponse:
    return ExpireDelegationTokenResponse(error_code=int(error.code), expiry_timestamp_ms=NO_TIMESTAMP)
