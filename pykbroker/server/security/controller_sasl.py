"""The server side of SASL on a controller listener: Kafka's SaslHandshake and SaslAuthenticate requests over a stream.

The connection speaks ZooKeeper's protocol afterwards. server/peers/sasl_authentication.py is the client side.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, NamedTuple

import trio

from pykbroker.errors import shorten
from pykbroker.server.security.mechanisms import SaslAuthenticationError, SaslSuccess, run_step
from wire.client_protocol import Request
from wire.errors import ErrorCode, FrameError, WireError
from wire.framing import LENGTH_BYTES, check_length, frame
from wire.headers import RequestHeader, build_response_header, parse_request_header
from wire.messages.sasl_authenticate import SaslAuthenticateRequest, SaslAuthenticateResponse
from wire.messages.sasl_handshake import SaslHandshakeRequest, SaslHandshakeResponse
from wire.schema import Message

if TYPE_CHECKING:
    from pykbroker.base.machine.threads import Threads
    from pykbroker.config.listener_settings import ListenerSettings
    from pykbroker.core.security.principals import Principal
    from pykbroker.server.security.enabled_mechanisms import EnabledMechanisms

VERSION = 1  # of both requests
MAX_REQUEST_BYTES = 64 * 1024
MAX_LOGGED_NAME = 100


class AccessDenied(Exception):
    """A peer may not use the controller listener. The text is for the log."""


class AuthenticatedPeer(NamedTuple):
    """The result of an exchange. `lifetime_ms` is 0 if the session does not expire."""

    principal: Principal
    client_id: str | None
    lifetime_ms: int


async def authenticate(
    stream: trio.abc.Stream,
    offered: EnabledMechanisms,
    threads: Threads,
    authorize: Callable[[Principal], None],
    now_ms: Callable[[], int],
) -> AuthenticatedPeer:
    """Run one SASL exchange.

    Args:
        authorize: Raises AccessDenied for a principal without permission. The peer then learns the reason.

    Raises:
        AccessDenied, BrokenResourceError
    """
    header, handshake = await _receive(stream, SaslHandshakeRequest)
    mechanism = handshake.mechanism
    enabled = offered.names
    code = ErrorCode.NONE if mechanism in enabled else ErrorCode.UNSUPPORTED_SASL_MECHANISM
    await _send(stream, header, SaslHandshakeResponse(error_code=code, mechanisms=enabled))
    if code:
        raise AccessDenied(
            f"it uses the SASL mechanism {mechanism[:40]!r}, but only {', '.join(enabled)} is enabled"
        )
    exchange = offered.create_server(mechanism)
    while True:
        header, request = await _receive(stream, SaslAuthenticateRequest)
        try:
            outcome = await run_step(exchange, bytes(request.auth_bytes), threads)
            if isinstance(outcome, SaslSuccess):
                authorize(outcome.principal)
        except SaslAuthenticationError as error:
            await trio.sleep(offered.settings().integer("connection.failed.authentication.delay.ms") / 1000)
            await _send_error(stream, header, ErrorCode.SASL_AUTHENTICATION_FAILED, error)
            user = f" as {shorten(error.user, MAX_LOGGED_NAME)!r}" if error.user else ""
            raise AccessDenied(f"{mechanism} authentication{user} failed: {error.cause}") from None
        except AccessDenied as error:
            await _send_error(stream, header, ErrorCode.CLUSTER_AUTHORIZATION_FAILED, error)
            raise
        if isinstance(outcome, SaslSuccess):
            lifetime_ms = _lifetime_ms(offered.settings(mechanism), outcome, now_ms())
            response = SaslAuthenticateResponse(
                auth_bytes=outcome.response or b"", session_lifetime_ms=lifetime_ms
            )
            await _send(stream, header, response)
            return AuthenticatedPeer(outcome.principal, header.client_id, lifetime_ms)
        await _send(stream, header, SaslAuthenticateResponse(auth_bytes=outcome))


def _lifetime_ms(settings: ListenerSettings, success: SaslSuccess, now_ms: int) -> int:
    limits = [settings.integer("connections.max.reauth.ms")]
    if success.expires_ms is not None:
        limits.append(max(success.expires_ms - now_ms, 1))
    return min((each for each in limits if each > 0), default=0)


async def _receive(stream: trio.abc.Stream, expected: type[Request]) -> tuple[RequestHeader, Request]:
    try:
        data = await _read(stream, check_length(await _read(stream, LENGTH_BYTES), MAX_REQUEST_BYTES))
        header, start = parse_request_header(data)
        if (header.key, header.version) == (expected.key, VERSION):
            return header, expected.parse(VERSION, data, start)[0]
    except (FrameError, WireError):
        pass
    raise AccessDenied(
        "it did not authenticate with SASL; use the same security protocol for this listener on all nodes"
    )


async def _read(stream: trio.abc.Stream, count: int) -> bytes:
    data = bytearray()
    while len(data) < count:
        piece = await stream.receive_some(count - len(data))
        if not piece:
            raise trio.BrokenResourceError
        data += piece
    return bytes(data)


async def _send(
    stream: trio.abc.Stream,
    request: RequestHeader,
    response: SaslHandshakeResponse | SaslAuthenticateResponse,
) -> None:
    kind: Message = (
        SaslHandshakeResponse if request.key == SaslHandshakeRequest.key else SaslAuthenticateResponse
    )
    header = build_response_header(request.key, VERSION, request.correlation_id)
    await stream.send_all(frame([header, *kind.build(VERSION, response)]))


async def _send_error(stream: trio.abc.Stream, request: RequestHeader, code: int, error: Exception) -> None:
    await _send(stream, request, SaslAuthenticateResponse(error_code=code, error_message=str(error)))
