"""SaslHandshake: which login mechanism will be used.

Here it comes from whoever has no need to log in: his listener has no logins, or he is logged in for as long as he likes. A
login itself is served by `pykbroker.api.login`. The version says how the mechanism's messages follow: v0 bare, v1 in
SaslAuthenticate (KIP-152).

Clients print the list of mechanisms with such an error, and nothing else. So it says what helps if there are none, in parts
that librdkafka does not cut.
"""

from __future__ import annotations

from pykbroker.api.context import Context
from pykbroker.config.loading import protocol_on
from wire.errors import ErrorCode
from wire.messages.sasl_handshake import SaslHandshakeRequest, SaslHandshakeResponse


def handle(ctx: Context, request: SaslHandshakeRequest) -> SaslHandshakeResponse:
    answer = SaslHandshakeResponse(error_code=ErrorCode.ILLEGAL_SASL_STATE)
    listener = ctx.connection.listener
    protocol = protocol_on(ctx.broker.config, listener)
    if not protocol.startswith("SASL_"):
        reason = f"listener {listener} has no logins; a client needs security.protocol={protocol} there"
        ctx.complain(
            ctx.connection, f"{ctx.connection.peer} wants to log in by {request.mechanism[:40]!r}", reason
        )
        if ctx.broker.config.behavior.explains_missing_sasl:
            answer.mechanisms = [
                "none",
                " since this port has no logins",
                f" so set security.protocol={protocol}",
            ]
    return answer
