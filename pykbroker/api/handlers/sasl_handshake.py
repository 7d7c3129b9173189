"""SaslHandshake (key 17): select a SASL mechanism.

api/security/authentication.py handles the request during authentication. This handler sees it only if the listener does not
use SASL or the client is already authenticated, and rejects it.

With this error, clients print only the list of mechanisms. So on a listener without SASL that list contains advice, in
pieces short enough that librdkafka does not truncate them.

Versions: after v0 the SASL tokens follow raw, and after v1 in SaslAuthenticate requests (KIP-152).
"""

from __future__ import annotations

from pykbroker.api.context import Context
from pykbroker.api.dispatching.eager import eager
from pykbroker.config.listeners import listener_protocol
from wire.errors import ErrorCode
from wire.messages.sasl_handshake import SaslHandshakeRequest, SaslHandshakeResponse


@eager
async def handle(ctx: Context, request: SaslHandshakeRequest) -> SaslHandshakeResponse:
    response = SaslHandshakeResponse(error_code=ErrorCode.ILLEGAL_SASL_STATE)
    listener = ctx.connection.listener
    protocol = listener_protocol(ctx.broker.config, listener)
    if not protocol.startswith("SASL_"):
        reason = f"listener {listener} does not use SASL; a client needs security.protocol={protocol} there"
        ctx.warn_about_client(
            ctx.connection,
            f"Rejected a SaslHandshake for {request.mechanism[:40]!r} from {ctx.connection.peer}",
            reason,
        )
        if ctx.broker.config.behavior.explains_missing_sasl:
            response.mechanisms = [
                "none",
                " since this port has no SASL",
                f" so set security.protocol={protocol}",
            ]
    return response
