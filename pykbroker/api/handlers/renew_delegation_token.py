"""RenewDelegationToken (key 39): extend a token's expiry time, at most to its maximum lifetime (KIP-48)."""

from __future__ import annotations

from pykbroker.api.context import Context
from pykbroker.api.security.delegation_tokens import (
    NO_TIMESTAMP,
    check_token_requests_allowed,
    require_token_manager,
)
from pykbroker.errors import ApiError
from wire.messages.renew_delegation_token import RenewDelegationTokenRequest, RenewDelegationTokenResponse


async def handle(ctx: Context, request: RenewDelegationTokenRequest) -> RenewDelegationTokenResponse:
    check_token_requests_allowed(ctx)
    expires_ms = await require_token_manager(ctx).renew(
        ctx.connection.principal, bytes(request.hmac), request.renew_period_ms
    )
    return RenewDelegationTokenResponse(expiry_timestamp_ms=expires_ms)


def error_response(
    _ctx: Context, _request: RenewDelegationTokenRequest, error: ApiError
) -> RenewDelegationTokenResponse:
    return RenewDelegationTokenResponse(error_code=int(error.code), expiry_timestamp_ms=NO_TIMESTAMP)
