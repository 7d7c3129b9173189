"""The login on a listener: what a connection may say before it is known who speaks, and when he has to say it again.

    ApiVersions                once, if at all
    SaslHandshake              picks a mechanism; version 0: its messages follow bare, each behind its length alone
    SaslAuthenticate ...       the mechanism's messages, until `server.security.mechanisms` says who it is, or refuses
    anything else              ends the connection

`Door` is the service of such a connection at first. It has a dispatcher of its own, with handlers that know only this. Who
is let in gets the broker's dispatcher instead, and pays nothing for having come this way; unless his login has an end
(KIP-368: connections.max.reauth.ms, or that of a token): then a `LimitedLogin` looks at the time of each request. Who comes
later is cut off; before and also then he can log in again on the same connection, as the same user by the same mechanism.

A login that fails is answered after connection.failed.authentication.delay.ms, so that nobody tries many passwords by one
connection after the other; meanwhile nothing is read from him. Who takes too long is cut by the listener.

Kafka counterpart: SaslServerAuthenticator.
"""

from __future__ import annotations

import struct
from collections.abc import Callable
from typing import TYPE_CHECKING, Any, NoReturn

import trio

from pykbroker.api.bound_apis import Bound
from pykbroker.api.context import Context
from pykbroker.api.dispatch import Dispatcher
from pykbroker.api.dispatchers import new_dispatcher
from pykbroker.config.loading import protocol_on
from pykbroker.errors import ApiError, shortened
from pykbroker.machine.transport import Buffer
from pykbroker.server.net.connection import Answer, Connection, ProtocolError
from pykbroker.server.security.mechanisms import LoginExchange, LoginRefused, Success, run_step
from pykbroker.server.security.offered_mechanisms import OfferedMechanisms
from wire.errors import ErrorCode
from wire.messages.sasl_authenticate import SaslAuthenticateRequest, SaslAuthenticateResponse
from wire.messages.sasl_handshake import SaslHandshakeRequest, SaslHandshakeResponse

if TYPE_CHECKING:
    from pykbroker.api.services import Services

SASL_HANDSHAKE, API_VERSIONS, SASL_AUTHENTICATE = 17, 18, 36
HANDSHAKE = struct.pack(">h", SASL_HANDSHAKE)  # a request begins with its key
LENGTH = struct.Struct(">i")
LONGEST_NAME = 100  # characters of a user's name in the log
LEAST_BETWEEN_LOGINS_MS = 1000  # of one connection


class Login:
    """How far one connection has come.

    exchange: of the mechanism that it has picked. is_bare: its messages come without Kafka's header. failure: why the
    connection ends, once its answer is sent. former: the login that this one repeats.
    """

    __slots__ = ("exchange", "failure", "former", "has_asked_versions", "is_bare", "mechanism")

    def __init__(self, former: LimitedLogin | None = None) -> None:
        self.exchange: LoginExchange | None = None
        self.mechanism = ""
        self.is_bare = False
        self.has_asked_versions = False
        self.failure: str | None = None
        self.former = former


class Door:
    """The service of all connections of one listener that nobody has logged in on."""

    def __init__(self, broker: Services, dispatcher: Dispatcher, offered: OfferedMechanisms) -> None:
        """dispatcher: who is let in is served by it."""
        self._broker = broker
        self._inner = dispatcher
        self._offered = offered
        self._dispatcher = new_dispatcher(broker, self._handler)
        self._logins: dict[Connection, Login] = {}

    # --- requests --------------------------------------------------------------------------------------------------

    def serve(self, connection: Connection, buffer: Buffer, start: int, end: int) -> Any:
        """See `server.net.connection.Service`. Also for a `LimitedLogin`, when somebody logs in again."""
        login = self._logins.get(connection)
        if login is None:
            login = self._logins[connection] = Login()
        if login.is_bare:
            answer: Any = self._answer_bare(connection, login, bytes(buffer[start:end]))
        else:
            answer = self._dispatcher.serve(connection, buffer, start, end)
        return (
            answer
            if type(answer) is list and login.failure is None
            else self._finish(connection, login, answer)
        )

    async def _answer_bare(self, connection: Connection, login: Login, data: bytes) -> Answer | None:
        try:
            message, _ = await self._step(connection, login, data)
        except LoginRefused:
            return None  # such a client knows no other sign than the end
        return [LENGTH.pack(len(message)), message]

    async def _finish(self, connection: Connection, login: Login, answer: Any) -> Answer | None:
        """The answer; after a failure it comes late, and is the last one. Raises: ProtocolError."""
        whole: Answer | None = answer if answer is None or type(answer) is list else await answer
        if login.failure is None:
            return whole
        delay_ms = self._offered.settings().integer("connection.failed.authentication.delay.ms")
        await trio.sleep(delay_ms / 1000)
        connection.reply(whole)
        raise ProtocolError(login.failure)

    def begin_again(self, connection: Connection, session: LimitedLogin) -> None:
        self._logins[connection] = Login(session)

    def is_busy_with(self, connection: Connection) -> bool:
        return connection in self._logins

    def closed(self, connection: Connection, reason: str | None) -> None:
        self._logins.pop(connection, None)
        self._inner.closed(connection, reason)

    # --- handlers --------------------------------------------------------------------------------------------------

    def _handler(self, bound: Bound) -> Callable[..., Any]:
        """Stands in for the API's own (`dispatch.Around`)."""
        if bound.api.key == SASL_HANDSHAKE:
            return self._handshake
        if bound.api.key == SASL_AUTHENTICATE:
            return self._authenticate
        if bound.api.key == API_VERSIONS:
            handle = bound.handle
            return lambda ctx, request: self._versions(ctx, request, handle)
        name = bound.api.name
        return lambda ctx, request: self._refuse(ctx, name)

    def _login_of(self, ctx: Context) -> Login:
        """Raises: ProtocolError, which nobody is told of, if the connection has ended before its request's turn came."""
        login = self._logins.get(ctx.connection)
        if login is None:
            raise ProtocolError("it left in the middle of its login")
        return login

    def _refuse(self, ctx: Context, api: str) -> NoReturn:
        """Raises: ApiError where an answer is expected, else ProtocolError."""
        login = self._login_of(ctx)
        login.failure = f"it sent {api} before it had logged in"
        if login.exchange is None:
            listener = self._offered.listener
            protocol = protocol_on(self._broker.config, listener)
            raise ProtocolError(
                f"{login.failure}; a client of listener {listener} needs security.protocol={protocol}"
            )
        raise ApiError(ErrorCode.ILLEGAL_SASL_STATE)

    def _versions(self, ctx: Context, request: Any, handle: Callable[..., Any]) -> Any:
        """Once, before a mechanism is picked."""
        login = self._login_of(ctx)
        if login.exchange is not None:
            self._refuse(ctx, "ApiVersions")
        if login.has_asked_versions:
            raise ProtocolError("it asked for ApiVersions twice before it logged in")
        response = handle(ctx, request)
        login.has_asked_versions = response.error_code == ErrorCode.NONE
        return response

    def _handshake(self, ctx: Context, request: SaslHandshakeRequest) -> SaslHandshakeResponse:
        login = self._login_of(ctx)
        if login.exchange is not None:
            login.failure = "it began its login twice"
            return SaslHandshakeResponse(error_code=ErrorCode.ILLEGAL_SASL_STATE)
        offered = self._offered.names
        mechanism = request.mechanism
        if mechanism not in offered:
            login.failure = (
                f"it wants to log in by {mechanism[:40]!r}, which listener {self._offered.listener} does not offer; a client"
                f" needs sasl.mechanism={' or '.join(offered)} there"
            )
            code = ErrorCode.UNSUPPORTED_SASL_MECHANISM
            return SaslHandshakeResponse(error_code=code, mechanisms=offered)
        login.mechanism = mechanism
        login.is_bare = ctx.version == 0
        login.exchange = self._offered.begin(mechanism)
        ctx.connection.max_frame_bytes = self._broker.config.integer("sasl.server.max.receive.size")
        return SaslHandshakeResponse(mechanisms=offered)

    async def _authenticate(self, ctx: Context, request: SaslAuthenticateRequest) -> SaslAuthenticateResponse:
        login = self._login_of(ctx)
        if login.exchange is None:
            self._refuse(ctx, "SaslAuthenticate")
        try:
            message, lifetime_ms = await self._step(ctx.connection, login, bytes(request.auth_bytes))
        except LoginRefused as error:
            # Only the reason: clients put before it that the login failed.
            code = ErrorCode.SASL_AUTHENTICATION_FAILED
            return SaslAuthenticateResponse(error_code=code, error_message=str(error))
        return SaslAuthenticateResponse(auth_bytes=message, session_lifetime_ms=lifetime_ms)

    # --- the login itself ------------------------------------------------------------------------------------------

    async def _step(self, connection: Connection, login: Login, data: bytes) -> tuple[bytes, int]:
        """The mechanism's next message; and after the last one, for how many milliseconds the login counts (0: for ever).

        After a failure, also one by a bug, there is no further step. Raises: LoginRefused.
        """
        assert login.exchange is not None
        login.failure = f"its login by {login.mechanism} failed"
        try:
            outcome = await run_step(login.exchange, data, self._broker.world.threads)
            lifetime_ms = self._let_in(connection, login, outcome) if isinstance(outcome, Success) else 0
        except LoginRefused as error:
            named = f" as {shortened(error.user, LONGEST_NAME)!r}" if error.user else ""
            login.failure = f"its login by {login.mechanism}{named} failed: {error}"
            raise
        login.failure = None
        return (outcome.answer if isinstance(outcome, Success) else outcome), lifetime_ms

    def _let_in(self, connection: Connection, login: Login, success: Success) -> int:
        """For how many milliseconds; 0: for ever. Raises: LoginRefused."""
        session = login.former
        now = login.mechanism, success.principal
        if session is not None and now != (session.mechanism, connection.principal):
            raise LoginRefused("a connection stays with its user and its mechanism")
        most_ms = self._offered.settings(login.mechanism).integer("connections.max.reauth.ms")
        lifetimes_ms = [most_ms] if most_ms > 0 else []
        if success.expires_ms is not None:
            lifetimes_ms.append(success.expires_ms - self._broker.clock.now_ms())
            if lifetimes_ms[-1] <= 0:
                raise LoginRefused("what it logs in by does not count any more")
        self._logins.pop(connection, None)  # it may have gone meanwhile
        connection.principal = success.principal
        connection.max_frame_bytes = self._broker.config.integer("socket.request.max.bytes")
        connection.context = None  # the dispatcher makes its own
        if not lifetimes_ms:
            connection.service = self._inner
            return 0
        lifetime_ms = min(lifetimes_ms)
        connection.service = LimitedLogin(
            self, self._inner, login.mechanism, self._broker.clock.monotonic_ms, lifetime_ms
        )
        return lifetime_ms


class LimitedLogin:
    """The service of a connection whose login has an end."""

    def __init__(
        self,
        door: Door,
        dispatcher: Dispatcher,
        mechanism: str,
        monotonic_ms: Callable[[], int],
        lifetime_ms: int,
    ) -> None:
        self.mechanism = mechanism
        self._door = door
        self._inner = dispatcher
        self._now_ms = monotonic_ms
        self._began_ms = monotonic_ms()
        self._ends_ms = self._began_ms + lifetime_ms

    def serve(self, connection: Connection, buffer: Buffer, start: int, end: int) -> Any:
        """See `server.net.connection.Service`."""
        if self._door.is_busy_with(connection):
            return self._door.serve(connection, buffer, start, end)
        now_ms = self._now_ms()
        is_handshake = buffer[start : min(start + 2, end)] == HANDSHAKE
        if is_handshake and now_ms - self._began_ms >= LEAST_BETWEEN_LOGINS_MS:
            self._door.begin_again(connection, self)
            return self._door.serve(connection, buffer, start, end)
        if now_ms > self._ends_ms:
            raise ProtocolError("its login had ended, and it did not log in again")
        return self._inner.serve(connection, buffer, start, end)

    def postpone(self, milliseconds: int) -> None:
        """Its end comes so much later: a test moves the clock."""
        self._began_ms += milliseconds
        self._ends_ms += milliseconds

    def closed(self, connection: Connection, reason: str | None) -> None:
        self._door.closed(connection, reason)
