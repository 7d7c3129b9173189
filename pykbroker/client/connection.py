"""One connection of a command to a broker, with one request at a time.

It waits in plain sockets: to import Trio, by which brokers talk to each other, takes longer than a whole command may take.
"""

from __future__ import annotations

import socket
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import TYPE_CHECKING, Any, NamedTuple, NoReturn, cast

from pykbroker.machine.clock import SystemClock
from pykbroker.text.words import list_of
from wire.client_side import ClientSide, Response
from wire.errors import FrameError, WireError

if TYPE_CHECKING:
    from ssl import SSLContext, SSLSocket

    from pykbroker.client.settings import ClientSettings
    from pykbroker.core.security.client_logins import ClientLogin
    from pykbroker.server.peers.own_login import OwnLogin
    from wire.typed import TypedRequest

CONNECT_S = 10.0
REST_MS = 60_000  # brokers close a connection after 10 minutes, unless they are told otherwise
PIECE_BYTES = 256 * 1024  # of one read; smaller and larger ones measured slower for a fetch


class Habits(NamedTuple):
    """client_id: as whom it asks. largest_answer: bytes; a longer one ends the connection, and is not read."""

    client_id: str = "pykbroker-command"
    largest_answer: int = 128 * 1024 * 1024  # a fetch answers 8 MiB and one batch


USUAL = Habits()


class NoAnswer(OSError):
    """The broker closed the connection, or its answer makes no sense."""


class LoginFailed(NoAnswer):
    """The broker wants another user, password or mechanism."""


class BrokerConnection:
    """stream: from now on it is this connection's."""

    def __init__(self, stream: socket.socket, habits: Habits) -> None:
        self._stream = stream
        self._side = ClientSide(habits.client_id, habits.largest_answer)
        self._clock = SystemClock()
        self._used_ms = self._clock.monotonic_ms()

    @property
    def is_stale(self) -> bool:
        """It has rested for so long that the broker may close it any moment."""
        return self._clock.monotonic_ms() - self._used_ms > REST_MS

    def ask(self, version: int, request: TypedRequest[Response], timeout_s: float = 30.0) -> Response:
        """Raises: OSError, also where a broker is silent for so long; the connection is of no use then."""
        kind: Any = request._group
        self._used_ms = self._clock.monotonic_ms()
        self._stream.settimeout(timeout_s)
        self._stream.sendall(self._side.ask(kind, version, request))
        try:
            while data := self._stream.recv(PIECE_BYTES):
                if (answer := self._side.hear(data, kind.response, version)) is not None:
                    return cast(Response, answer)
        except FrameError:
            raise
        except WireError as error:
            raise NoAnswer(f"it does not speak as a broker: {error}") from error
        raise NoAnswer("it closed the connection")

    def close(self) -> None:
        self._stream.close()

    def abort(self) -> None:
        """From another thread: who waits for an answer gets none."""
        with suppress(OSError):
            self._stream.shutdown(socket.SHUT_RDWR)

    def detach(self) -> socket.socket:
        """The stream, logged in, for who speaks through it himself; this object is of no use then."""
        return self._stream


Connect = Callable[[str, int], BrokerConnection]
"""connect(host, port). Raises: OSError, FrameError."""


def way_in(settings: ClientSettings, habits: Habits = USUAL) -> Connect:
    """Connects in the clear or by TLS, and logs in."""
    context = tls_context(settings) if settings.protocol.endswith("SSL") else None
    login = settings.login(SystemClock())

    def connect(host: str, port: int) -> BrokerConnection:
        stream = socket.create_connection((host, port), CONNECT_S)
        stream.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        try:
            if context is not None:
                stream = context.wrap_socket(stream, server_hostname=host)
                check_cipher_suite(stream, settings)
            connection = BrokerConnection(stream, habits)
            if login is not None:
                log_in(connection, login)
        except BaseException:
            stream.close()
            raise
        return connection

    return connect


def tls_context(settings: ClientSettings) -> SSLContext:
    from ssl import VerifyMode

    from pykbroker.machine.files import DiskFiles
    from pykbroker.server.net.tls_settings import client_context

    context = client_context(settings.as_of_a_listener(), DiskFiles())
    if not settings.checks_certificate:
        context.check_hostname, context.verify_mode = False, VerifyMode.CERT_NONE
    return context


def check_cipher_suite(stream: SSLSocket, settings: ClientSettings) -> None:
    """Enforce `ssl.cipher.suites` for TLS 1.3, whose suites Python before 3.15 cannot restrict. Raises: OSError."""
    allowed = list_of(settings.values.get("ssl.cipher.suites", ""))
    suite, version, _ = stream.cipher() or ("", "", 0)
    if allowed and version == "TLSv1.3" and suite not in allowed:
        raise NoAnswer(f"the broker chose the cipher suite {suite}, which is not in ssl.cipher.suites")


def log_in(connection: BrokerConnection, login: OwnLogin) -> None:
    """Raises: OSError, LoginFailed among others."""
    from pykbroker.core.security.client_logins import Unproven
    from wire.messages.sasl_authenticate import SaslAuthenticateRequest
    from wire.messages.sasl_handshake import SaslHandshakeRequest

    wanted = SaslHandshakeRequest(mechanism=login.mechanism)
    offered = connection.ask(1, wanted)
    if offered.error_code:
        refuse_login(f"it does not offer {login.mechanism}, but {', '.join(offered.mechanisms) or 'nothing'}")
    begun = login.begin()
    steps = waited_for(begun) if isinstance(begun, Awaitable) else begun
    message: bytes | None = steps.first()
    while message is not None:
        request = SaslAuthenticateRequest(auth_bytes=message)
        reply = connection.ask(1, request)
        if reply.error_code:
            refuse_login(reply.error_message or f"error {reply.error_code}")
        try:
            message = steps.answer(bytes(reply.auth_bytes))
        except Unproven as error:
            refuse_login(str(error))


def waited_for(begun: Awaitable[ClientLogin]) -> ClientLogin:
    """A login that has to ask somebody first, for a token. Raises: OSError."""
    import trio  # it is not needed for anything else

    async def main() -> ClientLogin:
        return await begun

    return trio.run(main)


def refuse_login(reason: str) -> NoReturn:
    """Raises: LoginFailed."""
    raise LoginFailed(f"the login failed: {reason}")
