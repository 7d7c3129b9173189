"""SaslAuthenticate (key 36): exchange one SASL token.

api/security/authentication.py handles the request during authentication. This handler sees it only at other times, and
rejects it.

Versions: v1 returns the session lifetime (KIP-368). v2 is flexible.
"""

from __future__ import annotations

from pykbroker.api.context import Context
from pykbroker.api.dispatching.eager import eager
from pykbroker.errors import ApiError
from wire.errors import ErrorCode
from wire.messages.sasl_authenticate import SaslAuthenticateRequest, SaslAuthenticateResponse


@eager
async def handle(ctx: Context, request: SaslAuthenticateRequest) -> SaslAuthenticateResponse:
    raise ApiError(
        ErrorCode.ILLEGAL_SASL_STATE,
        "SaslAuthenticate is valid only after a SaslHandshake on a SASL listener.",
    )
