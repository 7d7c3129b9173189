"""The SASL/GSSAPI exchange. These cases run if --command-config has the settings of a Kerberos client."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import ExitStack
from functools import partial
from typing import Any

import pytest

from pykbroker.base.machine.clock import SystemClock
from pykbroker.tools.client.connection import tls_context
from pykbroker_conformance.frame import Connection, Kafka, Kerberos, Setting, case
from pykbroker_conformance.frame.sasl import REFUSED, handshake, is_authenticated, token
from wire.messages.sasl_authenticate import SaslAuthenticateRequest
from wire.messages.sasl_handshake import SaslHandshakeRequest

INVALID_TOKENS: dict[str, Callable[[bytes], bytes]] = {
    "empty": lambda valid: b"",
    "truncated": lambda valid: valid[:-40],
    "altered": lambda valid: valid[:-1] + bytes([valid[-1] ^ 1]),
    "plain": lambda valid: b"\0alice\0secret",
}

kerberos = partial(
    case,
    SaslAuthenticateRequest,
    feature="SASL GSSAPI",
    why="KIP-12; RFC 4752; SaslServerAuthenticator",
    also=(SaslHandshakeRequest,),
    needs=(Kerberos(),),
)


@pytest.fixture
def connect(kafka: Kafka) -> Iterator[Callable[..., Connection]]:
    """Yield a function that opens a connection to the bootstrap listener, and selects GSSAPI on it."""
    with ExitStack() as stack:

        def open_connection(handshake_version: int = 1) -> Connection:
            settings = kafka.broker_info.client_settings
            tls = tls_context(settings) if settings.protocol.endswith("SSL") else None
            connection = stack.enter_context(
                Connection(kafka.broker_info.address, kafka.trace, kafka.version, tls=tls)
            )
            assert handshake(connection, "GSSAPI", handshake_version).error_code == 0
            return connection

        yield open_connection


def new_client(kafka: Kafka) -> Any:
    credentials = kafka.broker_info.client_settings.sasl_credentials(SystemClock())
    return credentials.create_client(kafka.broker_info.address[0])


def layer_choice(connection: Connection, client: Any) -> bytes:
    """Run the exchange up to the client's last token, and return that."""
    proof = token(connection, client.initial_response()).auth_bytes
    offer = token(connection, client.evaluate_challenge(bytes(proof))).auth_bytes
    return client.evaluate_challenge(bytes(offer))


@kerberos()
def test_gssapi(kafka: Kafka, connect: Any) -> None:
    """The broker proves its key, offers to use no security layer, and accepts that choice with an empty token."""
    connection = connect()
    response = token(connection, layer_choice(connection, new_client(kafka)))
    assert (response.error_code, response.auth_bytes) == (0, b"")
    assert is_authenticated(connection)


@case(SaslHandshakeRequest, versions="0", feature="SASL GSSAPI", why="KIP-43; RFC 4752", needs=(Kerberos(),))
def test_gssapi_without_request_headers(kafka: Kafka, connect: Any) -> None:
    """After SaslHandshake v0, the tokens have only a length prefix, and the client's last token gets no response."""
    connection, client = connect(0), new_client(kafka)
    message = client.initial_response()
    for _ in range(2):
        connection.send_raw(len(message).to_bytes(4) + message)
        message = client.evaluate_challenge(connection.receive_frame())
    connection.send_raw(len(message).to_bytes(4) + message)
    assert is_authenticated(connection)


@pytest.mark.parametrize("defect", INVALID_TOKENS)
@kerberos(versions="latest")
def test_invalid_ticket(kafka: Kafka, connect: Any, defect: str) -> None:
    """A first token that is not a valid ticket returns SASL_AUTHENTICATION_FAILED, and the connection is closed."""
    connection = connect()
    response = token(connection, INVALID_TOKENS[defect](new_client(kafka).initial_response()))
    assert (response.error_code, response.auth_bytes) == REFUSED
    assert connection.wait_closed()


@kerberos(versions="latest")
def test_altered_layer_choice(kafka: Kafka, connect: Any) -> None:
    """A last token with a wrong signature returns SASL_AUTHENTICATION_FAILED, and the connection is closed."""
    connection = connect()
    response = token(connection, INVALID_TOKENS["altered"](layer_choice(connection, new_client(kafka))))
    assert (response.error_code, response.auth_bytes) == REFUSED
    assert connection.wait_closed()


@kerberos(versions="latest")
def test_replayed_ticket(kafka: Kafka, connect: Any) -> None:
    """A replayed token returns SASL_AUTHENTICATION_FAILED, and the connection is closed."""
    first = new_client(kafka).initial_response()
    assert token(connect(), first).error_code == 0
    connection = connect()
    response = token(connection, first)
    assert (response.error_code, response.auth_bytes) == REFUSED
    assert connection.wait_closed()


@kerberos(
    versions="latest", why="KIP-368", needs=(Kerberos(), Setting("connections.max.reauth.ms", at_least=1))
)
def test_gssapi_reauthentication(kafka: Kafka, connect: Any) -> None:
    """A session gets a lifetime from connections.max.reauth.ms, and the client can authenticate again."""
    connection = connect()
    assert token(connection, layer_choice(connection, new_client(kafka))).session_lifetime_ms > 0
    assert handshake(connection, "GSSAPI").error_code == 0
    assert token(connection, layer_choice(connection, new_client(kafka))).session_lifetime_ms > 0
    assert is_authenticated(connection)
