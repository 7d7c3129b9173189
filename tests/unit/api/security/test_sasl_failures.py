"""Invalid SASL exchanges fail authentication, close the connection and log no error.

Each entry of `INVALID_ATTEMPTS` is one client's behavior. An error response must contain neither SASL bytes nor a secret.
"""

from __future__ import annotations

import base64
import hashlib
import hmac
import logging
from collections import Counter
from collections.abc import Awaitable, Callable
from typing import Any

import pytest
import trio

from pykbroker.core.security.sasl_clients import ScramClient, read_challenge
from pykbroker.core.security.scram import salted_password
from pykbroker.server.security.mechanisms import MECHANISMS, SaslAuthenticationError
from pykbroker.testing.simulated.threads import InlineThreads
from tests.support.clocks import NOW_MS
from tests.support.cost_counters import counting_builtins
from tests.support.handlers.memory_transport import frame
from tests.support.handlers.sasl_listener import (
    PASSWORDS,
    SaslConnection,
    SaslListener,
    sasl_client,
)
from tests.support.identity_provider import AUDIENCE, ISSUER, IdentityProvider
from wire.errors import ErrorCode

Attempt = Callable[[SaslConnection], Awaitable[Any]]
SHA_256, SHA_512 = "SCRAM-SHA-256", "SCRAM-SHA-512"


def plain(data: bytes) -> Attempt:
    async def attempt(peer: SaslConnection) -> Any:
        await peer.handshake("PLAIN")
        return await peer.send_auth_bytes(data)

    return attempt


def scram_first(data: bytes) -> Attempt:
    """Return an attempt that sends only SCRAM's client-first message."""

    async def attempt(peer: SaslConnection) -> Any:
        await peer.handshake(SHA_256)
        return await peer.send_auth_bytes(data)

    return attempt


def scram(
    tamper: Callable[[bytes, bytes], bytes] = lambda final, challenge: final,
    user: str = "alice",
    password: str = PASSWORDS["alice"],
    mechanism: str = SHA_256,
    handshake_mechanism: str | None = None,
    **options: str,
) -> Attempt:
    """Return an attempt that runs a whole SCRAM exchange.

    `tamper` receives the correct client-final message and the server's challenge, and returns the message to send.
    """

    async def attempt(peer: SaslConnection) -> Any:
        await peer.handshake(handshake_mechanism or mechanism)
        client = ScramClient(mechanism, user, password, "fyko", **options)
        response = await peer.send_auth_bytes(client.initial_response())
        assert response.error_code == 0, response.error_message
        challenge = bytes(response.auth_bytes)
        final = client.evaluate_challenge(challenge)
        assert final is not None
        return await peer.send_auth_bytes(tamper(final, challenge))

    return attempt


def with_nonce(change: Callable[[bytes], bytes]) -> Attempt:
    """Return an attempt with a changed nonce and a valid proof for it. Only a nonce check rejects it (CVE-2024-56128)."""

    def tamper(_: bytes, challenge: bytes) -> bytes:
        nonce, salt, iterations = read_challenge(challenge)
        bare = b"c=biws,r=" + change(nonce.encode())
        salted = salted_password(SHA_256, PASSWORDS["alice"], salt, iterations)
        client_key = hmac.digest(salted, b"Client Key", "sha256")
        signed = b",".join((b"n=alice,r=fyko", challenge, bare))
        signature = hmac.digest(hashlib.sha256(client_key).digest(), signed, "sha256")
        return (
            bare + b",p=" + base64.b64encode(bytes(a ^ b for a, b in zip(client_key, signature, strict=True)))
        )

    return scram(tamper)


def proof(change: Callable[[bytes], bytes]) -> Attempt:
    def tamper(final: bytes, challenge: bytes) -> bytes:
        head, _, text = final.rpartition(b",p=")
        return head + b",p=" + base64.b64encode(change(base64.b64decode(text)))

    return scram(tamper)


async def unknown_mechanism(peer: SaslConnection) -> Any:
    await peer.handshake("GSSAPI")
    return await peer.send_auth_bytes(b"\0alice\0alice-secret")


async def no_handshake(peer: SaslConnection) -> Any:
    return await peer.send_auth_bytes(b"\0alice\0alice-secret")


async def another_request(peer: SaslConnection) -> Any:
    return await peer.call("DescribeCluster", 0)


async def another_request_after_the_handshake(peer: SaslConnection) -> Any:
    await peer.handshake("PLAIN")
    return await peer.call("DescribeCluster", 0)


async def versions_after_the_handshake(peer: SaslConnection) -> Any:
    await peer.handshake("PLAIN")
    return await peer.call("ApiVersions", 2)


async def two_handshakes(peer: SaslConnection) -> Any:
    await peer.handshake("PLAIN")
    return await peer.handshake("PLAIN")


async def final_message_first(peer: SaslConnection) -> Any:
    await peer.handshake(SHA_256)
    return await peer.send_auth_bytes(b"c=biws,r=fyko,p=" + base64.b64encode(bytes(32)))


async def replayed_exchange(peer: SaslConnection) -> Any:
    """Replay the messages of another connection's successful exchange."""
    other = peer.listener.connect()
    sent = []
    send = other.send_auth_bytes
    other.send_auth_bytes = lambda data, version=2: sent.append(data) or send(data, version)
    await other.authenticate(SHA_256)
    await peer.handshake(SHA_256)
    await peer.send_auth_bytes(sent[0])
    return await peer.send_auth_bytes(sent[1])


async def first_message_twice(peer: SaslConnection) -> Any:
    await peer.handshake(SHA_256)
    await peer.send_auth_bytes(b"n,,n=alice,r=fyko")
    return await peer.send_auth_bytes(b"n,,n=alice,r=fyko")


async def retry_after_failure(peer: SaslConnection) -> Any:
    await peer.handshake("PLAIN")
    await peer.send_auth_bytes(b"\0alice\0wrong")
    return await peer.send_auth_bytes(b"\0alice\0alice-secret")


async def pipelined_retry(peer: SaslConnection) -> Any:
    """Send a wrong password and the correct one in one write."""
    await peer.handshake("PLAIN", version=0)
    await peer.send_bytes(frame(b"\0alice\0wrong") + frame(b"\0alice\0alice-secret"))


async def raw_token_after_handshake_v1(peer: SaslConnection) -> Any:
    await peer.handshake("PLAIN")
    await peer.send_bytes(frame(b"\0alice\0alice-secret"))


async def request_after_handshake_v0(peer: SaslConnection) -> Any:
    await peer.handshake("PLAIN", version=0)
    await peer.call("SaslAuthenticate", 1, auth_bytes=b"\0alice\0alice-secret")


async def deleted_user(peer: SaslConnection) -> Any:
    peer.listener.set_user("alice", {})
    return await scram()(peer)


async def corrupt_credential(peer: SaslConnection) -> Any:
    peer.listener.set_user("alice", {SHA_256: "salt=,stored_key=,server_key=,iterations=0"})
    await peer.handshake(SHA_256)
    return await peer.send_auth_bytes(b"n,,n=alice,r=fyko")


async def send_token(peer: SaslConnection, token: str, authzid: str = "") -> bytes:
    """Send an OAUTHBEARER token, and return the server's message, which is empty on success."""
    async with trio.open_nursery() as nursery:
        nursery.start_soon(peer.listener.enabled.run)  # loads the provider's keys
        await peer.handshake("OAUTHBEARER")
        response = await peer.send_auth_bytes(f"n,{authzid},\1auth=Bearer {token}\1\1".encode())
        nursery.cancel_scope.cancel()
    return bytes(response.auth_bytes)


def bearer(create_token: Callable[[], str], authzid: str = "") -> Attempt:
    """Return an attempt with a token that must be rejected. The client acknowledges the error to get the reason."""

    async def attempt(peer: SaslConnection) -> Any:
        assert await send_token(peer, create_token(), authzid) == b'{"status":"invalid_token"}'
        return await peer.send_auth_bytes(b"\1")

    return attempt


def unsigned() -> str:
    """Return a token with the provider's claims and no signature."""
    head = base64.urlsafe_b64encode(b'{"alg":"none"}').rstrip(b"=").decode()
    return f"{head}.{PROVIDER.token('alice').split('.')[1]}."


def spliced() -> str:
    """Return a token with one user's claims and the signature of another user's token."""
    alice, bob = (PROVIDER.token(name).split(".") for name in ("alice", "bob"))
    return ".".join((*bob[:2], alice[2]))


def raw_token(mechanism: str, data: bytes) -> Attempt:
    async def attempt(peer: SaslConnection) -> Any:
        await peer.handshake(mechanism, version=0)
        assert await peer.send_bytes(frame(data)) == b""

    return attempt


PROVIDER, OTHER_PROVIDER = (IdentityProvider(lambda: NOW_MS / 1000) for _ in range(2))
AN_HOUR_AGO_S = NOW_MS // 1000 - 3600

INVALID_ATTEMPTS: dict[str, Attempt] = {
    # PLAIN
    "a wrong password": plain(b"\0alice\0wrong"),
    "an unknown user": plain(b"\0nobody\0alice-secret"),
    "the password of another user": plain(b"\0alice\0bob-secret"),
    "a name in another case": plain(b"\0Alice\0alice-secret"),
    "a password in another case": plain(b"\0alice\0ALICE-SECRET"),
    "half a password": plain(b"\0alice\0alice-sec"),
    "more than the password": plain(b"\0alice\0alice-secret "),
    "no name": plain(b"\0\0alice-secret"),
    "no password": plain(b"\0alice\0"),
    "an unknown user without a password": plain(b"\0nobody\0"),
    "the authorization id of another user": plain(b"bob\0alice\0alice-secret"),
    "the authorization id of the super user": plain(b"User:admin\0alice\0alice-secret"),
    "two parts": plain(b"alice\0alice-secret"),
    "four parts": plain(b"\0alice\0alice-secret\0"),
    "nothing": plain(b""),
    "only separators": plain(b"\0\0"),
    "invalid UTF-8": plain(b"\0alice\0\xff\xfe"),
    "100 KB": plain(b"\0alice\0" + b"x" * 100_000),
    "a message of SCRAM for PLAIN": plain(b"n,,n=alice,r=fyko"),
    "raw token, a wrong password": raw_token("PLAIN", b"\0alice\0wrong"),
    "raw token, nothing": raw_token("PLAIN", b""),
    # the first message of SCRAM
    "no GS2 header": scram_first(b"n=alice,r=fyko"),
    "channel binding": scram_first(b"p=tls-unique,,n=alice,r=fyko"),
    "channel binding of no kind": scram_first(b"p=,,n=alice,r=fyko"),
    "an unknown flag": scram_first(b"x,,n=alice,r=fyko"),
    "an authorization id of another in SCRAM": scram_first(b"n,a=bob,n=alice,r=fyko"),
    "an authorization id without its letter": scram_first(b"n,alice,n=alice,r=fyko"),
    "an extension that is mandatory": scram_first(b"n,,m=x,n=alice,r=fyko"),
    "no nonce": scram_first(b"n,,n=alice"),
    "an empty nonce": scram_first(b"n,,n=alice,r="),
    "a nonce with a space": scram_first(b"n,,n=alice,r=fy ko"),
    "no name in SCRAM": scram_first(b"n,,r=fyko"),
    "an empty name in SCRAM": scram_first(b"n,,n=,r=fyko"),
    "a name with a bad escape": scram_first(b"n,,n=al=2Fice,r=fyko"),
    "nothing in SCRAM": scram_first(b""),
    "invalid UTF-8 in SCRAM": scram_first(b"n,,n=\xff,r=fyko"),
    "a message of PLAIN for SCRAM": scram_first(b"\0alice\0alice-secret"),
    "100 KB in SCRAM": scram_first(b"n,,n=" + b"a" * 100_000),
    "raw token, no message of SCRAM": raw_token(SHA_256, b"garbage"),
    # the final message of SCRAM
    "a wrong password in SCRAM": scram(password="wrong"),
    "an unknown user in SCRAM": scram(user="nobody"),
    "a name in another case in SCRAM": scram(user="ALICE"),
    "a user name as a delegation token": scram(extensions="tokenauth=true"),
    "the keys of the other mechanism": scram(mechanism=SHA_512, handshake_mechanism=SHA_256),
    "a longer nonce": with_nonce(lambda nonce: nonce + b"x"),
    "a shorter nonce": with_nonce(lambda nonce: nonce[:-1]),
    "a nonce after other text": with_nonce(lambda nonce: b"okyf" + nonce),
    "the client's nonce three times": with_nonce(lambda nonce: b"fykofyko" + nonce),
    "a nonce of another exchange": with_nonce(lambda nonce: nonce[:4] + b"z" * 26),
    "only the client's nonce": scram(lambda final, _: b"c=biws,r=fyko," + final.split(b",")[2]),
    "a proof with a wrong bit": proof(lambda proof: bytes([proof[0] ^ 1]) + proof[1:]),
    "a proof of zeros": proof(lambda proof: bytes(len(proof))),
    "half a proof": proof(lambda proof: proof[:16]),
    "a longer proof": proof(lambda proof: proof + b"\0"),
    "an empty proof": proof(lambda proof: b""),
    "a proof that is not base64": scram(lambda final, _: final.rpartition(b"p=")[0] + b"p=!!!"),
    "no proof": scram(lambda final, _: final.rpartition(b",p=")[0]),
    "another binding": scram(lambda final, _: final.replace(b"c=biws", b"c=eSws")),
    "no binding": scram(lambda final, _: final.partition(b",")[2]),
    "the challenge sent back": scram(lambda _, challenge: challenge),
    "an empty final message": scram(lambda final, _: b""),
    "a tampered extension": scram(lambda final, _: final.replace(b",p=", b",x=1,p=")),
    "a user who was removed": deleted_user,
    "a user whose credential cannot be read": corrupt_credential,
    # OAUTHBEARER; tests/unit/server/security/test_oauthbearer.py has many more tokens
    "an expired token": bearer(lambda: PROVIDER.token("alice", iat=AN_HOUR_AGO_S, exp=AN_HOUR_AGO_S + 60)),
    "a token without a signature": bearer(unsigned),
    "a token of another provider": bearer(lambda: OTHER_PROVIDER.token("alice")),
    "a token for another service": bearer(lambda: PROVIDER.token("alice", aud="billing")),
    "a token of another issuer": bearer(lambda: PROVIDER.token("alice", iss="https://else.example")),
    "a token with the signature of another user": bearer(spliced),
    "the authorization id of another user with a token": bearer(lambda: PROVIDER.token("alice"), "a=bob"),
    "no token": bearer(lambda: "alice-secret"),
    "a token as the password": plain(b"\0alice\0" + PROVIDER.token("alice").encode()),
    # requests out of order
    "a mechanism that is not enabled": unknown_mechanism,
    "no handshake": no_handshake,
    "another request": another_request,
    "another request after the handshake": another_request_after_the_handshake,
    "ApiVersions after the handshake": versions_after_the_handshake,
    "two handshakes": two_handshakes,
    "the last message first": final_message_first,
    "the last message of another exchange": replayed_exchange,
    "the first message twice": first_message_twice,
    "a retry after a failure": retry_after_failure,
    "a wrong and a right password at once": pipelined_retry,
    "a raw token after a handshake of version 1": raw_token_after_handshake_v1,
    "a header after a handshake of version 0": request_after_handshake_v0,
}


@pytest.fixture(scope="module")
def jwks_url(tmp_path_factory: pytest.TempPathFactory) -> str:
    """The URL of the provider's JWKS."""
    file = tmp_path_factory.mktemp("provider") / "keys.json"
    file.write_bytes(PROVIDER.keys)
    return f"file://{file}"


class AllMechanismsListener(SaslListener):
    """A listener with every supported mechanism enabled."""

    threads = InlineThreads()  # virtual time would jump while a real thread works

    def __init__(self, jwks_url: str) -> None:
        super().__init__(
            pykbroker_features_epoch="0",
            sasl_enabled_mechanisms=",".join(
                each for each in MECHANISMS if each != "GSSAPI"
            ),  # It needs a KDC.
            sasl_oauthbearer_jwks_endpoint_url=jwks_url,
            sasl_oauthbearer_expected_issuer=ISSUER,
            sasl_oauthbearer_expected_audience=AUDIENCE,
        )


@pytest.mark.parametrize("name", INVALID_ATTEMPTS)
async def test_invalid_attempt_fails_authentication(
    name: str, jwks_url: str, autojump_clock: Any, caplog: pytest.LogCaptureFixture
) -> None:
    peer = AllMechanismsListener(jwks_url).connect()
    response = await INVALID_ATTEMPTS[name](peer)
    if response is not None:
        assert response.error_code != ErrorCode.NONE
        assert response.error_code != ErrorCode.UNKNOWN_SERVER_ERROR
        assert "secret" not in str(response)
        if hasattr(response, "auth_bytes"):
            assert bytes(response.auth_bytes) == b""
    assert not await peer.is_authenticated()
    assert peer.transport.closed
    assert "secret" not in str(peer.close_reason)
    assert [record for record in caplog.records if record.levelno >= logging.ERROR] == []


async def test_valid_token_authenticates(jwks_url: str, autojump_clock: Any) -> None:
    """This is the control for the invalid tokens above."""
    peer = AllMechanismsListener(jwks_url).connect()
    assert await send_token(peer, PROVIDER.token("alice")) == b""
    assert await peer.is_authenticated()


async def test_valid_proof_with_the_unchanged_nonce_authenticates() -> None:
    """This is the control for the attempts above that change the nonce."""
    peer = SaslListener().connect()
    assert (await with_nonce(lambda nonce: nonce)(peer)).error_code == 0
    assert await peer.is_authenticated()


@pytest.mark.parametrize(
    ("settings", "is_accepted"),
    [({}, True), ({"pykbroker_emulate": "3.9"}, True), ({"pykbroker_emulate": "4.0"}, False)],
)
async def test_repeated_nonce_of_old_librdkafka_is_accepted_unless_kafka_4_is_emulated(settings, is_accepted):
    peer = SaslListener(**settings).connect()
    response = await with_nonce(lambda nonce: b"fyko" + nonce)(peer)
    assert response.error_code == (0 if is_accepted else ErrorCode.SASL_AUTHENTICATION_FAILED)


async def test_unknown_user_gets_the_same_response_and_delay_as_a_wrong_password(autojump_clock: Any) -> None:
    for known, unknown in (
        (plain(b"\0alice\0wrong"), plain(b"\0nobody\0wrong")),
        (scram(password="wrong"), scram(user="nobody")),
    ):
        responses = []
        for attempt in (known, unknown):
            began = trio.current_time()
            responses.append(
                (str(await attempt(SaslListener().connect())), round(trio.current_time() - began, 3))
            )
        assert responses[0] == responses[1]


def count_hashes(listener: SaslListener, mechanism: str, user: str) -> Counter[str]:
    """Count the broker's hash operations, which dominate its time, for an attempt with a wrong password."""
    exchange, client = listener.enabled.create_server(mechanism), sasl_client(mechanism, user, "wrong")
    message, calls = client.initial_response(), Counter[str]()
    while True:
        try:
            with counting_builtins(calls):
                response = exchange.step(message)
        except SaslAuthenticationError:
            return Counter(name for name in calls.elements() if "hmac" in name or "digest" in name)
        assert isinstance(response, bytes)
        message = client.evaluate_challenge(response) or b""


@pytest.mark.parametrize("mechanism", ["PLAIN", SHA_256, SHA_512])
def test_unknown_user_costs_the_same_hashes_as_a_wrong_password(mechanism: str) -> None:
    """SCRAM needs one more HMAC, to derive a fake credential instead of reading a stored one."""
    known, unknown = (count_hashes(SaslListener(), mechanism, user) for user in ("alice", "nobody"))
    assert known
    assert unknown == known + Counter(hmac_digest=int(mechanism != "PLAIN"))


async def test_scram_challenge_does_not_reveal_whether_the_user_exists() -> None:
    """An unknown user's challenge has the same form, and its salt is the same every time."""

    async def challenge(user: str) -> list[bytes]:
        response = await scram_first(f"n,,n={user},r=fyko".encode())(listener.connect())
        return bytes(response.auth_bytes).split(b",")

    listener = SaslListener()
    known, unknown, again, other = [await challenge(user) for user in ("alice", "nobody", "nobody", "else")]
    assert known[2] == unknown[2] == b"i=4096"
    assert unknown[1] == again[1] != other[1]
    assert len(known[0]) == len(unknown[0])
