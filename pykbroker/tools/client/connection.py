"""A blocking connection to a broker.

It uses plain sockets, because importing Trio takes longer than a whole command.
"""

from __future__ import annotations

import math
import socket
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import TYPE_CHECKING, Any, NamedTuple, NoReturn, cast

from pykbroker.base.machine import system
from pykbroker.base.machine.clock import SystemClock
from pykbroker.base.machine.files import DiskFiles
from pykbroker.base.machine.readiness import readiness
from pykbroker.base.machine.tcp_options import detect_dead_peer
from pykbroker.base.text.words import parse_list
from pykbroker.core.security.sasl_clients import CredentialsUnavailable, SaslClient, ServerVerificationError
from pykbroker.tools.client.errors import AuthenticationFailed, NoResponse
from wire.client_protocol import ClientProtocol, Response
from wire.errors import FrameError, WireError
from wire.messages.sasl_authenticate import SaslAuthenticateRequest
from wire.messages.sasl_handshake import SaslHandshakeRequest

if TYPE_CHECKING:
    from ssl import SSLContext, SSLSocket

    from pykbroker.credentials.sasl_credentials import SaslCredentials
    from pykbroker.tools.client.settings import ClientSettings
    from wire.typed import TypedRequest

CONNECT_TIMEOUT_S = 10.0
REQUEST_TIMEOUT_S = 30.0
MAX_IDLE_MS = 60_000  # Brokers close idle connections after 10 minutes by default.
READ_BYTES = 256 * 1024  # Smaller and larger reads measured slower for a fetch.


class ConnectionOptions(NamedTuple):
    """The options of a connection.

    Attributes:
        max_response_bytes: A larger response is not read, and makes the connection unusable.
        detects_dead_peer: The connection fails within seconds if the broker's host is unreachable. This suits
            a server, which reconnects.
    """

    client_id: str = "pykbroker-command"
    max_response_bytes: int = 128 * 1024 * 1024  # A fetch returns up to 8 MiB plus one batch.
    detects_dead_peer: bool = False


DEFAULT_OPTIONS = ConnectionOptions()


class BrokerConnection:
    """A connection that owns its socket."""

    def __init__(self, stream: socket.socket, options: ConnectionOptions) -> None:
        self._stream = stream
        self._side = ClientProtocol(options.client_id, options.max_response_bytes)
        self._detects_dead_peer = options.detects_dead_peer
        self._clock = SystemClock()
        self._used_ms = self._clock.monotonic_ms()
        self._replace_at_ms = math.inf
        self._muted_until_ms = 0

    def limit_lifetime(self, lifetime_ms: int) -> None:
        """Record that a SASL session has just begun, after which the broker closes the connection (KIP-368)."""
        self._replace_at_ms = self._clock.monotonic_ms() + lifetime_ms // 2

    @property
    def is_stale(self) -> bool:
        """Whether the connection is known to have ended, or the broker may be about to close it.

        The broker does that to an idle connection, and when the SASL session expires.
        """
        now_ms = self._clock.monotonic_ms()
        if now_ms - self._used_ms > MAX_IDLE_MS or now_ms >= self._replace_at_ms:
            return True
        return self._detects_dead_peer and readiness(self._stream.fileno()).has_ended

    def send(
        self, version: int, request: TypedRequest[Response], timeout_s: float = REQUEST_TIMEOUT_S
    ) -> Response:
        """Send a request and return the response. After an OSError, which includes a timeout, the connection is unusable."""
        self.write(version, request, timeout_s)
        return self.read(version, request, timeout_s)

    def write(self, version: int, request: TypedRequest[Any], timeout_s: float = REQUEST_TIMEOUT_S) -> None:
        """Send a request without waiting for the response. Call `read` for each such request, in the same order."""
        api: Any = request._group
        self._start_timeout(timeout_s)
        self._stream.sendall(self._side.encode_request(api, version, request))

    def _start_timeout(self, timeout_s: float) -> None:
        # A broker ignores a throttled connection for `throttle_time_ms` (KIP-219).
        self._used_ms = self._clock.monotonic_ms()
        self._stream.settimeout(timeout_s + max(self._muted_until_ms - self._used_ms, 0) / 1000)

    def read(
        self, version: int, request: TypedRequest[Response], timeout_s: float = REQUEST_TIMEOUT_S
    ) -> Response:
        """Return the response to the oldest request that has none yet."""
        api: Any = request._group
        self._start_timeout(timeout_s)
        try:
            # The previous read may have received this response too.
            response = self._side.receive_response(b"", api.response, version)
            while response is None and (data := self._stream.recv(READ_BYTES)):
                response = self._side.receive_response(data, api.response, version)
        except FrameError:
            raise
        except WireError as error:
            raise NoResponse(f"the response is not in Kafka's protocol: {error}") from error
        if response is None:
            raise NoResponse("the server closed the connection")
        self._muted_until_ms = self._clock.monotonic_ms() + getattr(response, "throttle_time_ms", 0)
        return cast(Response, response)

    def close(self) -> None:
        self._detects_dead_peer = False
        self._stream.close()

    def abort(self) -> None:
        """Make a pending request fail. Another thread may call this."""
        self._detects_dead_peer = False  # A request that is about to start must fail too, and not reconnect.
        with suppress(OSError):
            self._stream.shutdown(socket.SHUT_RDWR)

    def detach(self) -> socket.socket:
        """Hand the authenticated socket over to the caller. This object must not be used afterwards."""
        return self._stream


Connect = Callable[[str, int], BrokerConnection]
"""A function that connects to a host and port. It raises OSError or FrameError."""


def make_connector(settings: ClientSettings, options: ConnectionOptions = DEFAULT_OPTIONS) -> Connect:
    """Return a function that connects and authenticates as the settings require."""
    context = tls_context(settings) if settings.protocol.endswith("SSL") else None
    credentials = settings.sasl_credentials(SystemClock())

    def connect(host: str, port: int) -> BrokerConnection:
        stream = system.socket.create_connection((host, port), CONNECT_TIMEOUT_S)
        stream.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if options.detects_dead_peer:
            detect_dead_peer(stream)
        try:
            if context is not None:
                stream = context.wrap_socket(stream, server_hostname=host)
                check_cipher_suite(stream, settings)
            connection = BrokerConnection(stream, options)
            if credentials is not None:
                authenticate(connection, credentials, host)
        except BaseException:
            stream.close()
            raise
        return connection

    return connect


def tls_context(settings: ClientSettings) -> SSLContext:
    from ssl import VerifyMode  # noqa: PLC0415

    from pykbroker.credentials.tls_settings import client_context  # noqa: PLC0415

    context = client_context(settings.as_listener_settings(), DiskFiles())
    if not settings.verifies_certificate:
        context.check_hostname, context.verify_mode = False, VerifyMode.CERT_NONE
    return context


def check_cipher_suite(stream: SSLSocket, settings: ClientSettings) -> None:
    """Enforce `ssl.cipher.suites` for TLS 1.3, whose suites Python before 3.15 cannot restrict."""
    allowed = parse_list(settings.values.get("ssl.cipher.suites", ""))
    suite, version, _ = stream.cipher() or ("", "", 0)
    if allowed and version == "TLSv1.3" and suite not in allowed:
        raise NoResponse(f"the broker chose the cipher suite {suite}, which is not in ssl.cipher.suites")


def authenticate(connection: BrokerConnection, credentials: SaslCredentials, host: str) -> None:
    """Perform the SASL handshake and exchange. Raise AuthenticationFailed or another OSError."""
    handshake = SaslHandshakeRequest(mechanism=credentials.mechanism)
    offered = connection.send(1, handshake)
    if offered.error_code:
        fail_authentication(
            f"the broker does not offer {credentials.mechanism}; it offers {', '.join(offered.mechanisms) or 'no mechanism'}"
        )
    try:
        created = credentials.create_client(host)
        client = wait_for_token(created) if isinstance(created, Awaitable) else created
    except CredentialsUnavailable as error:
        fail_authentication(str(error))
    message: bytes | None = client.initial_response()
    while message is not None:
        request = SaslAuthenticateRequest(auth_bytes=message)
        response = connection.send(1, request)
        if response.error_code:
            credentials.on_rejected()
            fail_authentication(response.error_message or f"error {response.error_code}")
        if response.session_lifetime_ms > 0:
            connection.limit_lifetime(response.session_lifetime_ms)
        try:
            message = client.evaluate_challenge(bytes(response.auth_bytes))
        except ServerVerificationError as error:
            fail_authentication(str(error))


def wait_for_token(pending: Awaitable[SaslClient]) -> SaslClient:
    """Wait for a SASL client that has to fetch a token first."""
    import trio  # Only OAUTHBEARER needs it.  # noqa: PLC0415

    async def main() -> SaslClient:
        return await pending

    return trio.run(main)


def fail_authentication(reason: str) -> NoReturn:
    raise AuthenticationFailed(f"authentication failed: {reason}")
