"""Checks that the four delegation token APIs share.

Anonymous clients may not use these APIs. Nor may a client that authenticated with a token, or a stolen token
could be extended forever. Tokens are not resources that authorization.py can find in a request, so the
handlers authorize access themselves.

Kafka counterpart: KafkaApis.allowTokenRequests.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from pykbroker.core.security.principals import ANONYMOUS
from pykbroker.errors import ApiError
from wire.errors import ErrorCode

if TYPE_CHECKING:
    from pykbroker.api.context import Context
    from pykbroker.server.security.tokens import DelegationTokenManager

NO_TIMESTAMP = -1  # the timestamp in error responses


def check_token_requests_allowed(ctx: Context) -> None:
    """Raise DELEGATION_TOKEN_REQUEST_NOT_ALLOWED if the client is anonymous or authenticated with a token."""
    principal = ctx.connection.principal
    if principal == ANONYMOUS or principal.token_authenticated:
        raise ApiError(ErrorCode.DELEGATION_TOKEN_REQUEST_NOT_ALLOWED)


def require_token_manager(ctx: Context) -> DelegationTokenManager:
    """Return the token manager, or raise DELEGATION_TOKEN_AUTH_DISABLED."""
    tokens = ctx.broker.tokens
    if tokens is None:
        raise ApiError(
            ErrorCode.DELEGATION_TOKEN_AUTH_DISABLED,
            "Delegation tokens are disabled. Set the same delegation.token.secret.key on all brokers.",
        )
    return tokens
