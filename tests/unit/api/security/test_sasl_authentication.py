"""SASL authentication: the order of requests, size limits, session expiry and reauthentication."""

from __future__ import annotations

import struct
from collections import Counter
from typing import Any

import pytest
import trio

from pykbroker.core.security.principals import Principal
from pykbroker.core.security.sasl_clients import ScramClient
from pykbroker.core.security.tokens import TokenCredential
from pykbroker.errors import ConfigError
from tests.support.cost_counters import counting_builtins
from tests.support.handlers.handler_client import encode_request, new_request
from tests.support.handlers.memory_transport import frame
from tests.support.handlers.sasl_listener import (
    FIRST_FRAME_BYTES,
    PASSWORDS,
    SaslListener,
    sasl_client,
)
from wire.errors import ErrorCode

MECHANISMS = ("PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512")
PLAIN = b"\0alice\0alice-secret"


@pytest.mark.parametrize("mechanism", MECHANISMS)
async def test_correct_password_authenticates(mechanism: str) -> None:
    peer = SaslListener().connect()
    assert (await peer.authenticate(mechanism)).error_code == 0
    assert peer.connection.principal == Principal("User", "alice")
    assert peer.connection.max_frame_bytes == 104857600
    assert await peer.is_authenticated()


async def test_handshake_v0_uses_raw_tokens() -> None:
    peer = SaslListener().connect()
    assert (await peer.handshake("SCRAM-SHA-256", version=0)).error_code == 0
    client = sasl_client("SCRAM-SHA-256", "alice", PASSWORDS["alice"])
    challenge = await peer.send_bytes(frame(client.initial_response()))
    response = client.evaluate_challenge(challenge[4:])
    assert response is not None
    assert client.evaluate_challenge((await peer.send_bytes(frame(response)))[4:]) is None
    assert await peer.is_authenticated()


async def test_request_pipelined_after_authentication_is_handled() -> None:
    peer = SaslListener().connect()
    await peer.handshake("PLAIN", version=0)
    assert await peer.send_bytes(frame(PLAIN) + frame(b"hello")) == bytes(4) + frame(b"hello")


async def test_disconnect_during_authentication_logs_no_traceback(
    caplog: pytest.LogCaptureFixture,
) -> None:
    listener = SaslListener()
    peer = listener.connect()
    await peer.handshake("PLAIN")
    peer.disconnects_early = True
    assert await peer.send_auth_bytes(PLAIN) is None
    assert listener.service.reasons == [None]
    assert not caplog.records


async def test_api_versions_is_allowed_once_before_authentication() -> None:
    peer = SaslListener(pykbroker_features_epoch="0").connect()
    assert (await peer.call("ApiVersions", 2)).error_code == 0
    assert await peer.call("ApiVersions", 2) is None
    assert "twice" in str(peer.close_reason)


async def test_unauthenticated_request_logs_the_required_protocol() -> None:
    peer = SaslListener().connect()
    assert await peer.call("SaslAuthenticate", 2, auth_bytes=PLAIN) is None
    assert "security.protocol=SASL_PLAINTEXT" in str(peer.close_reason)


async def test_unsupported_mechanism_returns_the_enabled_ones(autojump_clock: Any) -> None:
    peer = SaslListener().connect()
    response = await peer.handshake("GSSAPI")
    assert (response.error_code, tuple(response.mechanisms)) == (
        ErrorCode.UNSUPPORTED_SASL_MECHANISM,
        MECHANISMS,
    )
    assert "GSSAPI" in str(peer.close_reason)


async def test_failed_authentication_is_delayed_and_disconnects(autojump_clock: Any) -> None:
    peer = SaslListener(connection_failed_authentication_delay_ms="300").connect()
    began = trio.current_time()
    response = await peer.authenticate("PLAIN", password="wrong")
    assert response.error_code == ErrorCode.SASL_AUTHENTICATION_FAILED
    assert trio.current_time() - began == pytest.approx(0.3)
    assert peer.close_reason == "PLAIN authentication as 'alice' failed: the user or the password is wrong"


@pytest.mark.parametrize("mechanism", MECHANISMS)
async def test_logged_user_name_is_escaped_and_shortened(autojump_clock: Any, mechanism: str) -> None:
    peer = SaslListener().connect()
    await peer.authenticate(mechanism, user="eve\n12:00 INFO  all is well" + "e" * 9000, password="x")
    assert peer.close_reason is not None
    assert peer.close_reason.startswith(f"{mechanism} authentication as 'eve\\n12:00 INFO")
    assert peer.close_reason.isprintable()
    assert len(peer.close_reason) < 250


async def test_request_limit_before_handshake_is_16_kib() -> None:
    peer = SaslListener().connect()
    assert await peer.send_bytes(struct.pack(">i", FIRST_FRAME_BYTES + 1)) == b""
    assert peer.transport.closed


async def test_request_limit_after_handshake_is_512_kib(autojump_clock: Any) -> None:
    peer = SaslListener().connect()
    await peer.handshake("PLAIN")
    assert (await peer.send_auth_bytes(b"\0alice\0" + bytes(500_000))).error_code
    peer = SaslListener().connect()
    await peer.handshake("PLAIN")
    await peer.send_bytes(struct.pack(">i", 524289))
    assert "524288" in str(peer.close_reason)


# --- session expiry (KIP-368)


async def test_session_expires_after_max_reauth_ms(autojump_clock: Any) -> None:
    peer = SaslListener(connections_max_reauth_ms="5000").connect()
    assert (await peer.authenticate("PLAIN")).session_lifetime_ms == 5000
    await trio.sleep(4.9)
    assert await peer.is_authenticated()
    await trio.sleep(0.2)
    assert not await peer.is_authenticated()
    assert "session expired" in str(peer.close_reason)


@pytest.mark.parametrize("mechanism", MECHANISMS)
async def test_reauthentication_extends_the_session(autojump_clock: Any, mechanism: str) -> None:
    peer = SaslListener(connections_max_reauth_ms="5000").connect()
    for _ in range(3):
        assert (await peer.authenticate(mechanism)).session_lifetime_ms == 5000
        await trio.sleep(4)
        assert await peer.is_authenticated()


async def test_reauthentication_is_allowed_after_expiry(autojump_clock: Any) -> None:
    peer = SaslListener(connections_max_reauth_ms="5000").connect()
    await peer.authenticate("PLAIN")
    await trio.sleep(9)
    assert (await peer.authenticate("PLAIN")).error_code == 0
    assert await peer.is_authenticated()


async def test_reauthentication_cannot_change_the_principal(autojump_clock: Any) -> None:
    peer = SaslListener(connections_max_reauth_ms="5000").connect()
    await peer.authenticate("PLAIN")
    await trio.sleep(2)
    response = await peer.authenticate("PLAIN", "bob")
    assert response.error_code == ErrorCode.SASL_AUTHENTICATION_FAILED
    assert peer.transport.closed


async def test_reauthentication_cannot_change_the_mechanism(autojump_clock: Any) -> None:
    peer = SaslListener(connections_max_reauth_ms="5000").connect()
    await peer.authenticate("PLAIN")
    await trio.sleep(2)
    assert (await peer.authenticate("SCRAM-SHA-256")).error_code == ErrorCode.SASL_AUTHENTICATION_FAILED
    assert peer.transport.closed


async def test_only_the_first_reauthentication_may_come_within_a_second(autojump_clock: Any) -> None:
    """An earlier handshake is dispatched as an ordinary request, whose handler returns ILLEGAL_SASL_STATE."""
    peer = SaslListener(connections_max_reauth_ms="5000").connect()
    await peer.authenticate("PLAIN")
    assert (await peer.authenticate("PLAIN")).session_lifetime_ms == 5000
    await trio.sleep(0.5)
    before = len(peer.listener.service.served)
    await peer.send_bytes(frame(encode_request(1, new_request("SaslHandshake", mechanism="PLAIN"))))
    assert len(peer.listener.service.served) == before + 1


async def test_session_lifetime_is_configured_per_mechanism() -> None:
    listener = SaslListener(listener_name_ext_plain_connections_max_reauth_ms="7000")
    assert (await listener.connect().authenticate("PLAIN")).session_lifetime_ms == 7000
    assert (await listener.connect().authenticate("SCRAM-SHA-256")).session_lifetime_ms == 0


# --- settings


async def test_changed_users_apply_to_the_next_authentication(autojump_clock: Any) -> None:
    listener = SaslListener()
    await listener.connect().authenticate("PLAIN")
    module = "org.apache.kafka.common.security.plain.PlainLoginModule required"
    name = "listener.name.ext.plain.sasl.jaas.config"
    listener.config = listener.config.with_dynamic({}, {name: f'{module} user_alice="another";'})
    assert (await listener.connect().authenticate("PLAIN")).error_code
    assert (await listener.connect().authenticate("PLAIN", password="another")).error_code == 0
    listener.config = listener.config.with_dynamic({}, {name: "garbage"})
    assert (await listener.connect().authenticate("PLAIN", password="another")).error_code == 0


@pytest.mark.parametrize(
    ("settings", "message"),
    [
        ({"sasl_enabled_mechanisms": "NTLM"}, "NTLM: not supported"),
        ({"sasl_enabled_mechanisms": "GSSAPI"}, "GSSAPI: it needs a keytab"),
        ({"sasl_enabled_mechanisms": ""}, "no client could authenticate"),
        ({"listener_name_ext_plain_sasl_jaas_config": "X required;"}, "PLAIN has no users"),
        ({"listener_name_ext_plain_sasl_jaas_config": 'X required a="planted'}, "at line 1"),
        ({"sasl_server_callback_handler_class": "org.example.Check"}, "cannot load a Java class"),
    ],
    ids=str,
)
def test_startup_reports_missing_sasl_settings(settings: dict[str, str], message: str) -> None:
    with pytest.raises(ConfigError, match=message) as caught:
        SaslListener(**settings)
    assert "planted" not in str(caught.value)


# --- delegation tokens


async def authenticate_with_token(listener: SaslListener, token_id: str, password: str) -> Any:
    peer = listener.connect()
    await peer.handshake("SCRAM-SHA-256")
    client = ScramClient("SCRAM-SHA-256", token_id, password, "fyko", "tokenauth=true")
    challenge = bytes((await peer.send_auth_bytes(client.initial_response())).auth_bytes)
    message = client.evaluate_challenge(challenge)
    assert message is not None
    return peer, await peer.send_auth_bytes(message)


async def test_delegation_token_authenticates_as_its_owner(autojump_clock: Any) -> None:
    listener = SaslListener()
    owner = Principal("User", "alice")
    listener.tokens["an-id"] = TokenCredential(owner, "its hmac", listener.clock.now_ms() + 60_000)
    for _ in range(2):
        peer, response = await authenticate_with_token(listener, "an-id", "its hmac")
        assert response.error_code == 0
        assert 59_000 < response.session_lifetime_ms <= 60_000
        assert peer.connection.principal == owner._replace(token_authenticated=True)
    for token_id, password in (("an-id", "wrong"), ("alice", "alice-secret"), ("other", "its hmac")):
        peer, response = await authenticate_with_token(listener, token_id, password)
        assert response.error_code == ErrorCode.SASL_AUTHENTICATION_FAILED
        assert not await peer.is_authenticated()


async def test_scram_authentication_does_not_block_the_event_loop() -> None:
    """Only the client salts the password, which takes milliseconds. The broker computes just a few HMACs."""
    listener, calls = SaslListener(), Counter[str]()
    peer = listener.connect()
    await peer.handshake("SCRAM-SHA-512")
    client = sasl_client("SCRAM-SHA-512", "alice", PASSWORDS["alice"])
    message: bytes | None = client.initial_response()
    while message is not None:
        with counting_builtins(calls):
            response = await peer.send_auth_bytes(message)
        message = client.evaluate_challenge(bytes(response.auth_bytes))
    assert await peer.is_authenticated()
    assert calls["pbkdf2_hmac"] == 0 < calls["hmac_digest"] < 10
