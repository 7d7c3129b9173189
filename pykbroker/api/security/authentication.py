"""SASL authentication and re-authentication of client connections.

An unauthenticated connection may send only this sequence:

    ApiVersions            optional, at most once
    SaslHandshake          selects a mechanism; after version 0 the tokens follow raw, with only a length prefix
    SaslAuthenticate ...   the mechanism's tokens, until it succeeds or fails (server/security/mechanisms.py)

Any other request closes the connection. A connection that begins with a Kerberos token selects GSSAPI with raw tokens.

A new connection's service is the listener's `SaslServerAuthenticator`, which has its own dispatcher. After
authentication the broker's dispatcher takes over, so later requests have no overhead. If the session expires (KIP-368:
connections.max.reauth.ms, or a token's lifetime), an `ExpiringSession` checks the time of each request instead, and
closes the connection after the expiry. The client may re-authenticate before or after the expiry, with the same
principal and mechanism.

The response to a failed authentication is delayed by connection.failed.authentication.delay.ms to slow down password
guessing, and nothing is read from the connection meanwhile. The listener learns of each step, so that it can tell a
slow client from a stalled one (server/net/pending_connections.py).

Kafka counterpart: SaslServerAuthenticator.
"""

from __future__ import annotations

import struct
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, NoReturn

import trio

from pykbroker.api.context import Context, Handler
from pykbroker.api.dispatch import Dispatcher
from pykbroker.api.dispatching.bound_apis import BoundApi
from pykbroker.api.dispatching.dispatchers import new_dispatcher
from pykbroker.api.dispatching.eager import eager
from pykbroker.base.machine.transport import Buffer
from pykbroker.config.listeners import listener_protocol
from pykbroker.errors import ApiError, shorten
from pykbroker.server.net.connection import DELAYED, Connection, ProtocolError, ResponseFrame, ServeResult
from pykbroker.server.security.enabled_mechanisms import EnabledMechanisms
from pykbroker.server.security.mechanisms import SaslAuthenticationError, SaslServer, SaslSuccess, run_step
from wire.api_keys import API_VERSIONS, SASL_AUTHENTICATE, SASL_HANDSHAKE
from wire.errors import ErrorCode
from wire.messages.api_versions import ApiVersionsRequest, ApiVersionsResponse
from wire.messages.sasl_authenticate import SaslAuthenticateRequest, SaslAuthenticateResponse
from wire.messages.sasl_handshake import SaslHandshakeRequest, SaslHandshakeResponse

if TYPE_CHECKING:
    from pykbroker.api.services import Services

HANDSHAKE_PREFIX = struct.pack(">h", SASL_HANDSHAKE)  # a request begins with its API key
GSSAPI = "GSSAPI"
GSSAPI_TOKEN_TAG = 0x60  # No API key begins with this byte.
LENGTH = struct.Struct(">i")
MAX_LOGGED_USER_LENGTH = 100  # for user names in log lines
MIN_REAUTH_INTERVAL_MS = 1000  # between two re-authentications of one connection

AuthenticationObserver = Callable[[Context, str, ErrorCode, str], None]
"""Receives the context and the API name of a request that has ended an authentication, the error, and the logged reason."""


class AuthenticationState:
    """The progress of one connection's authentication.

    Attributes:
        exchange: The server side of the selected mechanism.
        is_raw: The tokens arrive without a request header (SaslHandshake v0).
        failure: The reason for closing the connection once the response is sent.
        previous_session: The session that is being re-authenticated.
    """

    __slots__ = ("exchange", "failure", "has_sent_api_versions", "is_raw", "mechanism", "previous_session")

    def __init__(self, previous_session: ExpiringSession | None = None) -> None:
        self.exchange: SaslServer | None = None
        self.mechanism = ""
        self.is_raw = False
        self.has_sent_api_versions = False
        self.failure: str | None = None
        self.previous_session = previous_session


class SaslServerAuthenticator:
    """The service of a SASL listener's connections while they authenticate."""

    def __init__(self, broker: Services, dispatcher: Dispatcher, mechanisms: EnabledMechanisms) -> None:
        """`dispatcher` takes over each connection once it has authenticated."""
        self._broker = broker
        self._inner = dispatcher
        self._mechanisms = mechanisms
        self._dispatcher = new_dispatcher(broker, self._wrap_handler)
        self._states: dict[Connection, AuthenticationState] = {}

    # Requests.

    def serve(self, connection: Connection, buffer: Buffer, start: int, end: int) -> ServeResult:
        """Process a request (see `server.net.connection.Service`). `ExpiringSession` calls this to re-authenticate."""
        state = self._states.get(connection)
        if state is None:
            state = self._states[connection] = AuthenticationState()
            if self._begins_gssapi(buffer, start, end):
                self._select(connection, state, GSSAPI, is_raw=True)
        if state.is_raw:
            response: ServeResult = self._handle_raw_token(connection, state, bytes(buffer[start:end]))
        else:
            response = self._dispatcher.serve(connection, buffer, start, end)
        return (
            response
            if type(response) is list and state.failure is None
            else self._finish(connection, state, response)
        )

    def _begins_gssapi(self, buffer: Buffer, start: int, end: int) -> bool:
        return (
            start < end
            and buffer[start] == GSSAPI_TOKEN_TAG
            and GSSAPI in self._mechanisms.names
            and self._broker.config.behavior.accepts_gssapi_without_handshake
        )

    def _select(
        self, connection: Connection, state: AuthenticationState, mechanism: str, is_raw: bool
    ) -> None:
        state.mechanism = mechanism
        state.is_raw = is_raw
        state.exchange = self._mechanisms.create_server(mechanism)
        self._limit_frames(connection, "sasl.server.max.receive.size")
        connection.report_sasl_step(is_authenticated=False)

    async def _handle_raw_token(
        self, connection: Connection, state: AuthenticationState, data: bytes
    ) -> ResponseFrame | None:
        try:
            message, _ = await self._evaluate(connection, state, data)
        except SaslAuthenticationError:
            if connection.context is not None:
                self._report_failure(
                    connection.context, state, "SaslHandshake", ErrorCode.SASL_AUTHENTICATION_FAILED
                )
            return None  # this protocol reports a failure only by closing the connection
        return None if message is None else [LENGTH.pack(len(message)), message]

    async def _finish(
        self, connection: Connection, state: AuthenticationState, response: ServeResult
    ) -> ResponseFrame | None:
        """Return the response. After a failure, send it with a delay and raise ProtocolError to close the connection."""
        assert response is not DELAYED, "no handler here returns a delayed operation"
        frame = response if response is None or isinstance(response, list) else await response
        if state.failure is None:
            return frame
        delay_ms = self._mechanisms.settings().integer("connection.failed.authentication.delay.ms")
        await trio.sleep(delay_ms / 1000)
        connection.reply(frame)
        raise ProtocolError(state.failure)

    def start_reauthentication(self, connection: Connection, session: ExpiringSession) -> None:
        self._states[connection] = AuthenticationState(session)

    def is_authenticating(self, connection: Connection) -> bool:
        return connection in self._states

    def closed(self, connection: Connection, reason: str | None) -> None:
        self._states.pop(connection, None)
        self._inner.closed(connection, reason)

    # Handlers.

    def _limit_frames(self, connection: Connection, setting: str) -> None:
        connection.limit_frames(self._broker.config.integer(setting), setting)

    def _wrap_handler(self, bound: BoundApi) -> Handler:
        """Return the handler that replaces the API's own during authentication (a `HandlerWrapper`)."""
        if bound.api.key == SASL_HANDSHAKE:
            return self._handshake
        if bound.api.key == SASL_AUTHENTICATE:
            return self._authenticate
        if bound.api.key == API_VERSIONS:
            return partial(self._api_versions, bound.handle)
        name = bound.api.name
        return lambda ctx, request: self._reject(ctx, name)

    def _state_of(self, ctx: Context) -> AuthenticationState:
        """Return the connection's state. Raise ProtocolError if the connection closed before its request was handled."""
        state = self._states.get(ctx.connection)
        if state is None:
            raise ProtocolError("it disconnected during SASL authentication")
        return state

    def _reject(self, ctx: Context, api: str) -> NoReturn:
        """Reject an unexpected request: with ILLEGAL_SASL_STATE after the handshake, by disconnecting before it."""
        state = self._state_of(ctx)
        state.failure = f"it sent {api} before SASL authentication"
        if state.exchange is None:
            listener = self._mechanisms.listener
            protocol = listener_protocol(self._broker.config, listener)
            state.failure += f"; a client of listener {listener} needs security.protocol={protocol}"
        self._report_failure(ctx, state, api, ErrorCode.ILLEGAL_SASL_STATE)
        if state.exchange is None:
            raise ProtocolError(state.failure)
        raise ApiError(ErrorCode.ILLEGAL_SASL_STATE)

    def _report_failure(self, ctx: Context, state: AuthenticationState, api: str, error: ErrorCode) -> None:
        if (observe := self._broker.on_failed_authentication) is not None:
            observe(ctx, api, error, state.failure or "")

    @eager
    async def _api_versions(
        self, handle: Handler, ctx: Context, request: ApiVersionsRequest
    ) -> ApiVersionsResponse:
        """Handle ApiVersions, which is allowed once before the handshake."""
        state = self._state_of(ctx)
        if state.exchange is not None:
            self._reject(ctx, "ApiVersions")
        if state.has_sent_api_versions:
            raise ProtocolError("it sent ApiVersions twice before SASL authentication")
        response = await handle(ctx, request)
        assert isinstance(response, ApiVersionsResponse)
        if response.error_code == ErrorCode.NONE:
            state.has_sent_api_versions = True
            ctx.connection.report_sasl_step(is_authenticated=False)
        return response

    @eager
    async def _handshake(self, ctx: Context, request: SaslHandshakeRequest) -> SaslHandshakeResponse:
        state = self._state_of(ctx)
        if state.exchange is not None:
            state.failure = "it sent SaslHandshake twice"
            self._report_failure(ctx, state, "SaslHandshake", ErrorCode.ILLEGAL_SASL_STATE)
            return SaslHandshakeResponse(error_code=ErrorCode.ILLEGAL_SASL_STATE)
        enabled = self._mechanisms.names
        mechanism = request.mechanism
        if mechanism not in enabled:
            state.failure = (
                f"it requested the SASL mechanism {mechanism[:40]!r}, which is not enabled on listener"
                f" {self._mechanisms.listener}; a client needs sasl.mechanism={' or '.join(enabled)} there"
            )
            code = ErrorCode.UNSUPPORTED_SASL_MECHANISM
            self._report_failure(ctx, state, "SaslHandshake", code)
            return SaslHandshakeResponse(error_code=code, mechanisms=enabled)
        self._select(ctx.connection, state, mechanism, is_raw=ctx.version == 0)
        return SaslHandshakeResponse(mechanisms=enabled)

    async def _authenticate(self, ctx: Context, request: SaslAuthenticateRequest) -> SaslAuthenticateResponse:
        state = self._state_of(ctx)
        if state.exchange is None:
            self._reject(ctx, "SaslAuthenticate")
        try:
            message, lifetime_ms = await self._evaluate(ctx.connection, state, bytes(request.auth_bytes))
        except SaslAuthenticationError as error:
            # Send only the reason, because clients prefix it with "Authentication failed".
            code = ErrorCode.SASL_AUTHENTICATION_FAILED
            self._report_failure(ctx, state, "SaslAuthenticate", code)
            return SaslAuthenticateResponse(error_code=code, error_message=str(error))
        return SaslAuthenticateResponse(auth_bytes=message or b"", session_lifetime_ms=lifetime_ms)

    # The SASL exchange.

    async def _evaluate(
        self, connection: Connection, state: AuthenticationState, data: bytes
    ) -> tuple[bytes | None, int]:
        """Evaluate the client's token. Return the server's token and the session lifetime in milliseconds.

        The lifetime is 0 until the last step, and also for a session that never expires. Any exception, even from a
        bug, ends the exchange. Wrong credentials raise `SaslAuthenticationError`.
        """
        assert state.exchange is not None
        state.failure = f"{state.mechanism} authentication failed"
        try:
            outcome = await run_step(state.exchange, data, self._broker.world.threads)
            lifetime_ms = (
                self._start_session(connection, state, outcome) if isinstance(outcome, SaslSuccess) else 0
            )
        except SaslAuthenticationError as error:
            as_user = f" as {shorten(error.user, MAX_LOGGED_USER_LENGTH)!r}" if error.user else ""
            state.failure = f"{state.mechanism} authentication{as_user} failed: {error.cause}"
            raise
        state.failure = None
        connection.report_sasl_step(isinstance(outcome, SaslSuccess))
        return (outcome.response if isinstance(outcome, SaslSuccess) else outcome), lifetime_ms

    def _start_session(self, connection: Connection, state: AuthenticationState, success: SaslSuccess) -> int:
        """Hand the connection to the broker. Return the session lifetime in milliseconds, or 0 for no limit."""
        session = state.previous_session
        identity = state.mechanism, success.principal
        if session is not None and identity != (session.mechanism, connection.principal):
            raise SaslAuthenticationError(
                "re-authentication cannot change the principal or the SASL mechanism"
            )
        max_reauth_ms = self._mechanisms.settings(state.mechanism).integer("connections.max.reauth.ms")
        lifetimes_ms = [max_reauth_ms] if max_reauth_ms > 0 else []
        if success.expires_ms is not None:
            lifetimes_ms.append(success.expires_ms - self._broker.clock.now_ms())
            if lifetimes_ms[-1] <= 0:
                raise SaslAuthenticationError("the credentials have expired")
        self._states.pop(connection, None)  # the connection may have closed meanwhile
        self._limit_frames(connection, "socket.request.max.bytes")
        if not lifetimes_ms:
            connection.start_session(success.principal, self._inner)
            return 0
        lifetime_ms = min(lifetimes_ms)
        new_session = ExpiringSession(
            self,
            self._inner,
            state.mechanism,
            self._broker.clock.monotonic_ms,
            lifetime_ms,
            is_first=session is None,
        )
        connection.start_session(success.principal, new_session)
        return lifetime_ms


class ExpiringSession:
    """The service of an authenticated connection whose SASL session expires (KIP-368)."""

    def __init__(
        self,
        authenticator: SaslServerAuthenticator,
        dispatcher: Dispatcher,
        mechanism: str,
        monotonic_ms: Callable[[], int],
        lifetime_ms: int,
        is_first: bool,
    ) -> None:
        self.mechanism = mechanism
        self._authenticator = authenticator
        self._inner = dispatcher
        self._now_ms = monotonic_ms
        now_ms = monotonic_ms()
        self._renewable_ms = now_ms if is_first else now_ms + MIN_REAUTH_INTERVAL_MS
        self._expires_ms = now_ms + lifetime_ms

    def serve(self, connection: Connection, buffer: Buffer, start: int, end: int) -> ServeResult:
        """Process a request, as `server.net.connection.Service` specifies."""
        if self._authenticator.is_authenticating(connection):
            return self._authenticator.serve(connection, buffer, start, end)
        now_ms = self._now_ms()
        is_handshake = buffer[start : min(start + 2, end)] == HANDSHAKE_PREFIX
        if is_handshake and now_ms >= self._renewable_ms:
            self._authenticator.start_reauthentication(connection, self)
            return self._authenticator.serve(connection, buffer, start, end)
        if now_ms > self._expires_ms:
            raise ProtocolError("its SASL session expired, and it did not re-authenticate")
        return self._inner.serve(connection, buffer, start, end)

    def postpone(self, milliseconds: int) -> None:
        """Delay the expiry. Tests call this when they advance the clock."""
        self._renewable_ms += milliseconds
        self._expires_ms += milliseconds

    def closed(self, connection: Connection, reason: str | None) -> None:
        self._authenticator.closed(connection, reason)
