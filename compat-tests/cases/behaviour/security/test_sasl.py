"""The SASL state machine: request order, the messages of each mechanism, and the errors that close a connection.

These cases open their own connections and send each step themselves, instead of authenticating with `kafka.login`.
"""

from __future__ import annotations

import base64
from collections.abc import Callable
from functools import partial
from typing import Any

import pytest

from pykbroker_conformance.frame import Closed, Connection, Credentials, Kafka, Listener, Setting, case
from pykbroker_conformance.frame.sasl import (
    REFUSED,
    Exchange,
    after_handshake,
    authenticated,
    handshake,
    is_authenticated,
    plain,
    secret,
    token,
)
from pykbroker_conformance.frame.security import tls_context
from pykbroker_conformance.harness.rawwire import parse_address
from wire.errors import ErrorCode
from wire.messages.api_versions import ApiVersionsRequest
from wire.messages.describe_cluster import DescribeClusterRequest
from wire.messages.metadata import MetadataRequest
from wire.messages.sasl_authenticate import SaslAuthenticateRequest
from wire.messages.sasl_handshake import SaslHandshakeRequest

WHY = "KIP-43, KIP-152; SaslServerAuthenticator"
PLAINTEXT_SASL = (Listener("SASL_PLAINTEXT"),)
ALICE = (*PLAINTEXT_SASL, Credentials("PLAIN", "alice"))
SCRAM = (*PLAINTEXT_SASL, Credentials("SCRAM-SHA-256", "alice"))
BOTH = (SaslHandshakeRequest, SaslAuthenticateRequest)
VERSIONS = ApiVersionsRequest(client_software_name="conformance", client_software_version="1")

sasl = partial(case, feature="SASL", needs=ALICE, also=BOTH)
plainly = partial(case, SaslAuthenticateRequest, feature="SASL PLAIN", needs=ALICE, also=BOTH)
scram = partial(
    case,
    SaslAuthenticateRequest,
    versions="latest",
    feature="SASL SCRAM",
    why="RFC 5802",
    needs=SCRAM,
    also=BOTH,
)


@pytest.fixture
def open_unauthenticated(kafka: Kafka) -> Callable[..., Connection]:
    """Yield a function that opens an unauthenticated connection to a listener."""
    opened: list[Connection] = []

    def connect(protocol: str = "SASL_PLAINTEXT", *, tls: bool = False) -> Connection:
        address = parse_address(kafka.broker_info.listeners[protocol])
        context = tls_context("SSL", kafka.broker_info.ca_file) if tls else None
        opened.append(Connection(address, kafka.trace, kafka.version, tls=context))
        return opened[-1]

    yield connect  # type: ignore[misc]
    for connection in opened:
        connection.close()


# --- the handshake


@pytest.mark.parametrize("mechanism", ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"])
@case(SaslHandshakeRequest, versions="1", feature="SASL", why=WHY, needs=ALICE)
def test_mechanisms(open_unauthenticated: Any, mechanism: str) -> None:
    """A handshake for an enabled mechanism succeeds and returns the list of enabled mechanisms."""
    response = handshake(open_unauthenticated(), mechanism)
    assert response.error_code == 0
    assert mechanism in response.mechanisms


@pytest.mark.parametrize("mechanism", ["NOPE", "plain", "", "GSSAPI", "OAUTHBEARER"])
@case(SaslHandshakeRequest, feature="SASL", why=WHY, needs=ALICE)
def test_unsupported_mechanism(open_unauthenticated: Any, version: int, mechanism: str) -> None:
    """A disabled mechanism returns UNSUPPORTED_SASL_MECHANISM with the enabled ones, and the connection is closed."""
    connection = open_unauthenticated()
    response = handshake(connection, mechanism, version)
    assert response.error_code == ErrorCode.UNSUPPORTED_SASL_MECHANISM
    assert "PLAIN" in response.mechanisms
    assert connection.wait_closed()


@case(SaslHandshakeRequest, feature="SASL", why="SaslServerAuthenticator.handleHandshakeRequest", needs=ALICE)
def test_handshake_twice(open_unauthenticated: Any, version: int) -> None:
    """A second SaslHandshake during authentication returns ILLEGAL_SASL_STATE, and the connection is closed."""
    connection = after_handshake(open_unauthenticated())
    assert handshake(connection, version=version).error_code == ErrorCode.ILLEGAL_SASL_STATE
    assert connection.wait_closed()


@case(SaslHandshakeRequest, feature="SASL", why="KafkaApis.handleSaslHandshakeRequest")
def test_handshake_on_plaintext(kafka: Kafka) -> None:
    """On a non-SASL listener, SaslHandshake returns ILLEGAL_SASL_STATE and no mechanisms, and the connection stays open."""
    response = kafka.request(SaslHandshakeRequest(mechanism="PLAIN"))
    assert response.error_code == ErrorCode.ILLEGAL_SASL_STATE
    assert not {"PLAIN", "GSSAPI", "OAUTHBEARER", "SCRAM-SHA-256", "SCRAM-SHA-512"}.intersection(
        response.mechanisms
    )
    assert kafka.request(MetadataRequest(topics=[])).brokers


@case(SaslAuthenticateRequest, feature="SASL", why="KafkaApis.handleSaslAuthenticateRequest")
def test_authenticate_on_plaintext(kafka: Kafka) -> None:
    """On a non-SASL listener, SaslAuthenticate returns ILLEGAL_SASL_STATE, and the connection stays open."""
    response = kafka.request(SaslAuthenticateRequest(auth_bytes=b"\0alice\0secret"))
    assert response.error_code == ErrorCode.ILLEGAL_SASL_STATE
    assert kafka.request(MetadataRequest(topics=[])).brokers


@sasl(SaslHandshakeRequest, versions="0", why="KIP-152; KIP-43")
def test_tokens_without_header(kafka: Kafka, open_unauthenticated: Any) -> None:
    """After SaslHandshake v0, SASL tokens are exchanged as size-prefixed bytes without Kafka headers."""
    connection = open_unauthenticated()
    assert handshake(connection, version=0).error_code == 0
    data = plain(kafka)
    connection.send_raw(len(data).to_bytes(4, "big") + data)
    assert connection.receive_bytes(4) == bytes(4)  # PLAIN replies with an empty token
    assert is_authenticated(connection)


# --- request order


@pytest.mark.parametrize("mechanism", ["PLAIN", "SCRAM-SHA-256"])
@sasl(ApiVersionsRequest, why="KIP-35, KIP-152")
def test_api_versions_first(open_unauthenticated: Any, version: int, mechanism: str) -> None:
    """A client can send ApiVersions before SaslHandshake."""
    connection = open_unauthenticated()
    assert len(connection.request(VERSIONS, version).api_keys) > 10
    assert handshake(connection, mechanism).error_code == 0


@sasl(ApiVersionsRequest, versions="latest", why="SaslServerAuthenticator")
def test_api_versions_twice(open_unauthenticated: Any) -> None:
    """The broker closes the connection on a second ApiVersions request before SaslHandshake."""
    connection = open_unauthenticated()
    connection.request(VERSIONS)
    with pytest.raises(Closed):
        connection.request(VERSIONS)


@sasl(ApiVersionsRequest, versions="latest", why="SaslServerAuthenticator")
def test_api_versions_of_an_unknown_version(kafka: Kafka, open_unauthenticated: Any) -> None:
    """Before SaslHandshake, an unsupported ApiVersions version gets a v0 UNSUPPORTED_VERSION response and can be retried."""
    connection = open_unauthenticated()
    # key 18, version 99, correlation id 7, client id "c", no tagged fields
    connection.send_raw(bytes.fromhex("0000000c 0012 0063 00000007 0001 63 00"))
    response = connection.receive_frame()
    assert response[:6] == bytes.fromhex("00000007 0023")
    assert connection.request(VERSIONS, 3).error_code == 0
    assert handshake(connection).error_code == 0


@sasl(MetadataRequest, SaslAuthenticateRequest, DescribeClusterRequest, why=WHY)
def test_anything_else_first(open_unauthenticated: Any, api: Any, version: int) -> None:
    """The broker closes the connection on any request other than ApiVersions before SaslHandshake."""
    connection = open_unauthenticated()
    with pytest.raises(Closed):
        connection.request(api(**({"topics": []} if api is MetadataRequest else {})), version)


@sasl(DescribeClusterRequest, versions="all", why=WHY)
def test_request_between(open_unauthenticated: Any, version: int) -> None:
    """A request between SaslHandshake and SaslAuthenticate returns ILLEGAL_SASL_STATE, and the connection is closed."""
    connection = after_handshake(open_unauthenticated())
    response = connection.request(DescribeClusterRequest(), version)
    assert response.error_code == ErrorCode.ILLEGAL_SASL_STATE
    assert connection.wait_closed()


@sasl(ApiVersionsRequest, why=WHY)
def test_api_versions_between(open_unauthenticated: Any, version: int) -> None:
    """ApiVersions between SaslHandshake and SaslAuthenticate returns ILLEGAL_SASL_STATE, and the connection is closed."""
    connection = after_handshake(open_unauthenticated())
    assert connection.request(VERSIONS, version).error_code == ErrorCode.ILLEGAL_SASL_STATE
    assert connection.wait_closed()


@sasl(ApiVersionsRequest, why=WHY)
def test_api_versions_afterwards(kafka: Kafka, open_unauthenticated: Any, version: int) -> None:
    """After authentication, a client can send ApiVersions any number of times."""
    connection = authenticated(kafka, open_unauthenticated())
    assert connection.request(VERSIONS, version).error_code == 0
    assert connection.request(VERSIONS, version).error_code == 0


@sasl(SaslAuthenticateRequest, why="KafkaApis.handleSaslAuthenticateRequest")
def test_authenticate_again(kafka: Kafka, open_unauthenticated: Any, version: int) -> None:
    """After authentication, SaslAuthenticate without a new handshake returns ILLEGAL_SASL_STATE. The session stays valid."""
    connection = authenticated(kafka, open_unauthenticated())
    assert token(connection, plain(kafka), version).error_code == ErrorCode.ILLEGAL_SASL_STATE
    assert is_authenticated(connection)


@case(
    SaslHandshakeRequest,
    feature="SASL",
    why="KIP-368; KafkaApis.handleSaslHandshakeRequest",
    needs=(*ALICE, Setting("connections.max.reauth.ms", at_most=0)),
    also=BOTH,
)
def test_handshake_again(kafka: Kafka, open_unauthenticated: Any, version: int) -> None:
    """With connections.max.reauth.ms=0, a second SaslHandshake returns ILLEGAL_SASL_STATE. The session stays valid."""
    connection = authenticated(kafka, open_unauthenticated())
    assert handshake(connection, version=version).error_code == ErrorCode.ILLEGAL_SASL_STATE
    assert is_authenticated(connection)


# --- PLAIN


@plainly(why="RFC 4616")
def test_plain(kafka: Kafka, open_unauthenticated: Any, version: int) -> None:
    """SASL/PLAIN with the correct password succeeds with no error message and empty auth_bytes."""
    connection = after_handshake(open_unauthenticated())
    response = token(connection, plain(kafka), version)
    assert (response.error_code, response.error_message or "", bytes(response.auth_bytes)) == (0, "", b"")
    assert is_authenticated(connection)


@case(
    SaslAuthenticateRequest,
    versions="1+",
    feature="SASL",
    why="KIP-368",
    needs=(*ALICE, Setting("connections.max.reauth.ms", at_most=0)),
    also=BOTH,
)
def test_no_lifetime(kafka: Kafka, open_unauthenticated: Any, version: int) -> None:
    """With connections.max.reauth.ms=0, session_lifetime_ms is 0, which means that the session does not expire."""
    connection = after_handshake(open_unauthenticated())
    assert token(connection, plain(kafka), version).session_lifetime_ms == 0


@plainly(why="RFC 4616")
def test_plain_with_own_authorization_id(kafka: Kafka, open_unauthenticated: Any, version: int) -> None:
    """SASL/PLAIN accepts an authorization ID that equals the user name."""
    connection = after_handshake(open_unauthenticated())
    assert token(connection, b"alice" + plain(kafka), version).error_code == 0


@pytest.mark.parametrize(
    "data",
    [
        b"\0alice\0wrong",
        b"\0nobody\0secret",
        b"\0Alice\0SECRET",
        b"\0\0SECRET",
        b"\0alice\0",
        b"bob\0alice\0SECRET",
        b"alice\0SECRET",
        b"\0alice\0SECRET\0more",
        b"garbage",
        b"",
    ],
    ids=repr,
)
@plainly(versions="latest", why="RFC 4616")
def test_plain_refused(kafka: Kafka, open_unauthenticated: Any, data: bytes) -> None:
    """Wrong or malformed PLAIN credentials return SASL_AUTHENTICATION_FAILED with a message that does not contain the
    password, and the connection is closed.
    """
    connection = after_handshake(open_unauthenticated())
    response = token(connection, data.replace(b"SECRET", secret(kafka)))
    assert (response.error_code, bytes(response.auth_bytes)) == REFUSED
    assert response.error_message
    assert secret(kafka).decode() not in response.error_message
    assert connection.wait_closed()


@plainly(versions="latest", why="PlainSaslServer")
def test_unknown_user_and_wrong_password_look_alike(open_unauthenticated: Any) -> None:
    """A wrong password and an unknown user return the same error message."""
    messages = set()
    for data in (b"\0alice\0wrong", b"\0nobody\0wrong"):
        connection = after_handshake(open_unauthenticated())
        messages.add(token(connection, data).error_message)
    assert len(messages) == 1


# --- SCRAM


@scram()
def test_scram_challenge(kafka: Kafka, open_unauthenticated: Any) -> None:
    """The server-first message has a nonce that extends the client's nonce, a salt, and at least 4096 iterations."""
    exchange = Exchange(kafka, open_unauthenticated())
    nonce = exchange.parts["r"]
    assert nonce.startswith("fyko")
    assert len(nonce) > 16
    assert base64.b64decode(exchange.parts["s"])
    assert int(exchange.parts["i"]) >= 4096


@scram()
def test_scram_nonces_differ(kafka: Kafka, open_unauthenticated: Any) -> None:
    """The server nonce differs between exchanges, even for the same client nonce."""
    assert (
        Exchange(kafka, open_unauthenticated()).parts["r"]
        != Exchange(kafka, open_unauthenticated()).parts["r"]
    )


@scram()
def test_scram_authenticates(kafka: Kafka, open_unauthenticated: Any) -> None:
    """A valid client proof returns the server signature and completes authentication."""
    connection = open_unauthenticated()
    exchange = Exchange(kafka, connection)
    response = token(connection, exchange.final(exchange.parts["r"]))
    assert (response.error_code, bytes(response.auth_bytes)[:2]) == (0, b"v=")
    assert is_authenticated(connection)


@pytest.mark.parametrize(
    "data",
    [
        b"n=alice,r=fyko",
        b"p=tls-unique,,n=alice,r=fyko",
        b"n,a=bob,n=alice,r=fyko",
        b"n,,n=alice",
        b"n,,r=fyko",
        b"garbage",
        b"",
    ],
    ids=repr,
)
@scram()
def test_scram_first_refused(open_unauthenticated: Any, data: bytes) -> None:
    """A client-first message that is malformed, requests channel binding or names another authorization ID returns
    SASL_AUTHENTICATION_FAILED, and the connection is closed.
    """
    connection = after_handshake(open_unauthenticated(), "SCRAM-SHA-256")
    response = token(connection, data)
    assert (response.error_code, bytes(response.auth_bytes)) == REFUSED
    assert response.error_message
    assert connection.wait_closed()


@case(
    SaslAuthenticateRequest,
    versions="latest",
    feature="SASL SCRAM",
    why="RFC 5802",
    needs=SCRAM,
    also=BOTH,
    differs="scram-user-enumeration",
)
def test_scram_unknown_user(open_unauthenticated: Any) -> None:
    """An unknown user gets SASL_AUTHENTICATION_FAILED, either immediately or, to hide which users exist, after the proof."""
    connection = after_handshake(open_unauthenticated(), "SCRAM-SHA-256")
    response = token(connection, b"n,,n=nobody,r=fyko")
    if not response.error_code:
        nonce = bytes(response.auth_bytes).partition(b",")[0]
        response = token(connection, b"c=biws," + nonce + b",p=" + base64.b64encode(bytes(32)))
    assert (response.error_code, bytes(response.auth_bytes)) == REFUSED
    assert response.error_message
    assert connection.wait_closed()


@scram()
def test_scram_extensions(open_unauthenticated: Any) -> None:
    """SCRAM accepts an authorization ID that equals the user name, and ignores unknown extensions."""
    for data in (b"n,a=alice,n=alice,r=fyko", b"n,,n=alice,r=fyko,colour=blue"):
        connection = after_handshake(open_unauthenticated(), "SCRAM-SHA-256")
        assert token(connection, data).auth_bytes.startswith(b"r=fyko")


@pytest.mark.parametrize("fault", ["nonce", "client nonce", "proof", "no proof", "other user's proof"])
@scram()
def test_scram_final_refused(kafka: Kafka, open_unauthenticated: Any, fault: str) -> None:
    """A wrong nonce or a wrong or missing proof returns SASL_AUTHENTICATION_FAILED, and the connection is closed."""
    connection = open_unauthenticated()
    exchange = Exchange(kafka, connection)
    nonce = exchange.parts["r"]
    if fault == "other user's proof":
        exchange.salted = bytes(32)
    data = {
        "nonce": exchange.final(nonce + "x"),
        "client nonce": exchange.final("fyko"),
        "proof": exchange.final(nonce)[:-44] + base64.b64encode(bytes(32)),
        "no proof": exchange.final(nonce).partition(b",p=")[0],
        "other user's proof": exchange.final(nonce),
    }[fault]
    response = token(connection, data)
    assert (response.error_code, bytes(response.auth_bytes)) == REFUSED
    assert connection.wait_closed()


# --- TLS


@case(ApiVersionsRequest, versions="latest", feature="TLS", why="SslTransportLayer", needs=(Listener("SSL"),))
def test_plaintext_to_tls(open_unauthenticated: Any) -> None:
    """A plaintext request to an SSL listener gets no Kafka response."""
    connection = open_unauthenticated("SSL")
    connection.send(VERSIONS, 3)
    with pytest.raises((Closed, AssertionError)):
        connection.receive(timeout_s=5)


@case(ApiVersionsRequest, feature="TLS", why="SslTransportLayer", needs=(Listener("SSL"),))
def test_over_tls(open_unauthenticated: Any, version: int) -> None:
    """An SSL listener handles pipelined requests after the TLS handshake."""
    connection = open_unauthenticated("SSL", tls=True)
    connection.send(VERSIONS, version)
    connection.send(VERSIONS, version)
    assert connection.receive().api_keys
    assert connection.receive().api_keys


@case(
    SaslAuthenticateRequest,
    feature="TLS",
    why="SaslChannelBuilder",
    needs=(Listener("SASL_SSL"), *ALICE),
    also=BOTH,
)
def test_sasl_over_tls(kafka: Kafka, open_unauthenticated: Any, version: int) -> None:
    """SASL authentication on a SASL_SSL listener works as it does on SASL_PLAINTEXT."""
    connection = after_handshake(open_unauthenticated("SASL_SSL", tls=True))
    assert token(connection, plain(kafka), version).error_code == 0
    assert is_authenticated(connection)
