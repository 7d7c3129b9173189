"""OAUTHBEARER authentication: which tokens, messages and keys are accepted, and which are rejected."""

from __future__ import annotations

import hashlib
import hmac
import json
from base64 import urlsafe_b64encode
from collections.abc import Awaitable, Callable
from functools import cache
from typing import Any

import jwt
import pytest
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat
from jwt.algorithms import ECAlgorithm, OKPAlgorithm, RSAAlgorithm

from pykbroker.core.security.jwts import ClaimRules
from pykbroker.core.security.principals import Principal
from pykbroker.server.security.jwks import VerificationKey, parse_keys
from pykbroker.server.security.mechanisms import SaslAuthenticationError, SaslSuccess
from pykbroker.server.security.oauthbearer import (
    ClientMessage,
    JwksVerifier,
    OAuthBearerSaslServer,
    check_unsecured,
    parse_message,
)
from tests.support.identity_provider import signing_key

NOW_S = 1_700_000_000
RULES = ClaimRules("https://idp", frozenset({"kafka", "other"}), 30, "sub", "scope")
CLAIMS = {
    "iss": "https://idp",
    "aud": "kafka",
    "sub": "alice",
    "iat": NOW_S - 60,
    "exp": NOW_S + 300,
    "scope": "read write",
}
INVALID = b'{"status":"invalid_token"}'


@cache
def rsa_key(name: str = "", bits: int = 2048) -> rsa.RSAPrivateKey:
    return rsa.generate_private_key(65537, bits)


@cache
def ec_key() -> ec.EllipticCurvePrivateKey:
    return ec.generate_private_key(ec.SECP256R1())


@cache
def ed_key() -> ed25519.Ed25519PrivateKey:
    return ed25519.Ed25519PrivateKey.generate()


def key_set() -> bytes:
    """Return the provider's JWKS document."""
    return json.dumps(
        {
            "keys": [
                {**RSAAlgorithm.to_jwk(rsa_key().public_key(), as_dict=True), "kid": "rsa", "alg": "RS256"},
                {**ECAlgorithm.to_jwk(ec_key().public_key(), as_dict=True), "kid": "ec", "use": "sig"},
                {**OKPAlgorithm.to_jwk(ed_key().public_key(), as_dict=True), "kid": "ed"},
                {"kty": "oct", "k": "c2VjcmV0", "kid": "shared", "alg": "HS256"},
            ]
        }
    ).encode()


class Provider:
    """A key cache with the provider's keys. The keys in `later` appear at the next refresh."""

    def __init__(self, *later: VerificationKey) -> None:
        self.known = parse_keys(key_set())
        self.later = later
        self.refreshes = 0

    def why_no_keys(self) -> None:
        return None

    def matching_keys(self, key_id: str | None, algorithm: str) -> list[VerificationKey]:
        return [each for each in self.known if algorithm in each.algorithms and key_id in (None, each.id)]

    async def refresh(self) -> None:
        self.refreshes += 1
        self.known = (*self.known, *self.later)


def token(
    key: Any = None, algorithm: str = "RS256", kid: str | None = "rsa", header: Any = None, **claims: Any
) -> str:
    """Return a token, signed by the provider unless `key` is given. A claim that is None is omitted."""
    found = {name: value for name, value in {**CLAIMS, **claims}.items() if value is not None}
    headers = ({} if kid is None else {"kid": kid}) | (header or {})
    return jwt.encode(found, signing_key(key or rsa_key(), algorithm), algorithm, headers)


def base64url(part: Any) -> str:
    text = part if isinstance(part, bytes) else json.dumps(part).encode()
    return urlsafe_b64encode(text).rstrip(b"=").decode()


def message(token: str, authzid: str = "", extensions: str = "") -> bytes:
    given = f"a={authzid}" if authzid else ""
    return f"n,{given},\x01auth=Bearer {token}\x01{extensions}\x01".encode()


def new_server(provider: Provider | None = None, rules: ClaimRules = RULES) -> OAuthBearerSaslServer:
    provider = provider or Provider()
    check = JwksVerifier(provider)
    return OAuthBearerSaslServer(check, rules, lambda: NOW_S * 1000, provider.refresh)


async def step(server: OAuthBearerSaslServer, data: bytes) -> bytes | SaslSuccess:
    found = server.step(data)
    return await found if isinstance(found, Awaitable) else found


async def rejection_reason(data: bytes, server: OAuthBearerSaslServer | None = None) -> str:
    """Assert that the message fails authentication, and return the reason.

    The server first sends an error challenge, and raises the reason once the client has acknowledged it.
    """
    server = server or new_server()
    assert await step(server, data) == INVALID
    with pytest.raises(SaslAuthenticationError) as rejected:
        server.step(b"\x01")
    with pytest.raises(SaslAuthenticationError):  # A second attempt is not allowed.
        server.step(message(token()))
    return str(rejected.value)


# -- valid tokens -----------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    "create_token",
    [
        lambda: token(),
        lambda: token(kid=None),
        lambda: token(ec_key(), "ES256", "ec"),
        lambda: token(ed_key(), "EdDSA", "ed"),
        lambda: token(aud=["nobody", "other"]),
        lambda: token(exp=NOW_S - 29),
        lambda: token(nbf=NOW_S + 29, iat=NOW_S + 29),
        lambda: token(exp=NOW_S + 0.5),
        lambda: token(scope=["read"]),
        lambda: token(scope=None),
        lambda: signed_payload(json.dumps(CLAIMS | {"scope": None}).encode()),
        lambda: token(scope={"read": True}),
    ],
    ids=[
        "RS256",
        "no key id",
        "ES256",
        "EdDSA",
        "one of several audiences",
        "expired within the clock skew",
        "valid soon, within the clock skew",
        "fractional seconds",
        "list of scopes",
        "no scope",
        "null scope",
        "scope of another type",
    ],
)
async def test_provider_token_authenticates(create_token: Callable[[], str]) -> None:
    success = await step(new_server(), message(create_token()))
    assert isinstance(success, SaslSuccess)
    assert (success.principal, success.response) == (Principal("User", "alice"), b"")


async def test_session_expires_with_its_token() -> None:
    success = await step(new_server(), message(token()))
    assert isinstance(success, SaslSuccess)
    assert success.expires_ms == CLAIMS["exp"] * 1000


async def test_user_claim_is_configurable() -> None:
    rules = RULES._replace(user_claim="preferred_username")
    success = await step(new_server(rules=rules), message(token(preferred_username="bob"), "bob"))
    assert isinstance(success, SaslSuccess)
    assert success.principal.name == "bob"


async def test_unknown_key_triggers_a_refresh() -> None:
    """Providers rotate their keys without notice, and Java clients do not retry a failed authentication."""
    new = VerificationKey("new", frozenset({"RS256"}), rsa_key("new").public_key())
    provider = Provider(new)
    success = await step(new_server(provider), message(token(rsa_key("new"), kid="new")))
    assert isinstance(success, SaslSuccess)
    assert provider.refreshes == 1


# -- invalid tokens ---------------------------------------------------------------------------------------------------


def signed_with_public_key() -> str:
    """Return a token whose HMAC secret is the provider's public key, to test for algorithm confusion."""
    pem = rsa_key().public_key().public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo)
    signed = f"{base64url({'alg': 'HS256', 'kid': 'rsa'})}.{base64url(CLAIMS)}"
    return f"{signed}.{base64url(hmac.new(pem, signed.encode(), hashlib.sha256).digest())}"


def unsigned(algorithm: str) -> str:
    return f"{base64url({'alg': algorithm, 'kid': 'rsa'})}.{base64url(CLAIMS)}."


def tampered(**claims: Any) -> str:
    head, _, signature = token().split(".")
    return f"{head}.{base64url(CLAIMS | claims)}.{signature}"


def signed_payload(payload: bytes) -> str:
    """Return any payload with a valid signature of the provider."""
    return jwt.api_jws.encode(payload, signing_key(rsa_key(), "RS256"), "RS256", {"kid": "rsa"})


def with_raw_claims(text: str) -> str:
    return signed_payload(f'{{"iss":"https://idp","aud":"kafka","sub":"alice","iat":1,{text}}}'.encode())


INVALID_TOKENS: dict[str, tuple[Callable[[], str], str]] = {
    # time
    "expired": (lambda: token(exp=NOW_S - 31), "expired"),
    "expired long ago": (lambda: token(exp=1), "expired"),
    "not yet valid": (lambda: token(nbf=NOW_S + 31), "not valid yet"),
    "issued in the future": (lambda: token(iat=NOW_S + 31), "not valid yet"),
    "no exp": (lambda: token(exp=None), "lacks the iat or exp"),
    "no iat": (lambda: token(iat=None), "lacks the iat or exp"),
    "exp is a string": (lambda: with_raw_claims('"exp":"9999999999"'), "not a valid timestamp"),
    "exp is true": (lambda: with_raw_claims('"exp":true'), "not a valid timestamp"),
    "exp is not a number": (lambda: with_raw_claims('"exp":NaN'), "not a valid timestamp"),
    "exp is infinite": (lambda: with_raw_claims('"exp":Infinity'), "not a valid timestamp"),
    "exp is huge": (lambda: with_raw_claims('"exp":' + "9" * 400), "not a valid timestamp"),
    "exp is negative": (lambda: with_raw_claims('"exp":-1'), "not a valid timestamp"),
    "nbf is a list": (lambda: with_raw_claims(f'"exp":{NOW_S + 9},"nbf":[1]'), "not a valid timestamp"),
    # signature
    "no signature": (lambda: unsigned("none"), "not signed"),
    "no signature, in mixed case": (lambda: unsigned("NoNe"), "not signed"),
    "an empty signature": (lambda: unsigned("RS256"), "signature is invalid"),
    "a shared secret": (lambda: token("secret" * 9, "HS256"), "not signed"),
    "a public key as the secret": (signed_with_public_key, "not signed"),
    "another key": (lambda: token(rsa_key("other")), "signature is invalid"),
    "another key, without a key id": (lambda: token(rsa_key("other"), kid=None), "signature is invalid"),
    "a key of its own in the header": (
        lambda: token(
            rsa_key("other"),
            header={"jwk": RSAAlgorithm.to_jwk(rsa_key("other").public_key(), as_dict=True)},
        ),
        "signature is invalid",
    ),
    "unknown key id": (lambda: token(kid="nobody"), "no key"),
    "a key id that is a path": (lambda: token(kid="../../dev/null"), "no key"),
    "a key id that is a number": (
        lambda: f"{base64url({'alg': 'RS256', 'kid': 7})}.{base64url(CLAIMS)}.AAAA",
        "crit parameter or an invalid key ID",
    ),
    "an algorithm that the key is not for": (lambda: token(algorithm="RS512"), "no key"),
    "the key of another algorithm": (lambda: token(ec_key(), "ES256", "rsa"), "no key"),
    "an algorithm that is a list": (
        lambda: f"{base64url({'alg': ['RS256']})}.{base64url(CLAIMS)}.AAAA",
        "not signed",
    ),
    "a critical header": (
        lambda: f"{base64url({'alg': 'RS256', 'kid': 'rsa', 'crit': ['x']})}.{base64url(CLAIMS)}.AAAA",
        "crit parameter or an invalid key ID",
    ),
    "another user": (lambda: tampered(sub="admin"), "signature is invalid"),
    "a later exp": (lambda: tampered(exp=NOW_S + 10**6), "signature is invalid"),
    "a truncated signature": (lambda: token()[:-8], "signature is invalid"),
    "a truncated token": (lambda: token()[:40], "not a valid JWT"),
    # issuer, audience and subject
    "another issuer": (lambda: token(iss="https://idp/"), "unexpected issuer"),
    "no issuer": (lambda: token(iss=None), "unexpected issuer"),
    "issuers in a list": (
        lambda: with_raw_claims(f'"exp":{NOW_S + 9},"iss":["https://idp"]'),
        "unexpected issuer",
    ),
    "another audience": (lambda: token(aud="billing"), "another audience"),
    "no audience": (lambda: token(aud=None), "another audience"),
    "an audience that is a number": (lambda: with_raw_claims(f'"exp":{NOW_S + 9},"aud":[7]'), "not a string"),
    "no user": (lambda: token(sub=None), "no user"),
    "an empty user": (lambda: token(sub=" "), "no user"),
    "a user that is a list": (lambda: with_raw_claims(f'"exp":{NOW_S + 9},"sub":["alice"]'), "no user"),
    # malformed tokens
    "one part": (lambda: "abc", "not a valid JWT"),
    "five parts": (lambda: "a.b.c.d.e", "not a valid JWT"),
    "empty parts": (lambda: "..", "not a valid JWT"),
    "claims that are a list": (lambda: signed_payload(b"[]"), "not a valid JWT"),
    "claims that are not JSON": (lambda: signed_payload(b"{"), "not a valid JWT"),
    "deeply nested claims": (lambda: signed_payload(b"[" * 100_000), "not a valid JWT"),
    "a huge token": (
        lambda: f"{base64url({'alg': 'RS256', 'kid': 'rsa'})}.{base64url(b' ' * 300_000)}.AAAA",
        "not a valid JWT",
    ),
}


@pytest.mark.parametrize("name", INVALID_TOKENS)
async def test_invalid_token_is_rejected(name: str) -> None:
    create_token, reason = INVALID_TOKENS[name]
    assert reason in await rejection_reason(message(create_token()))


async def test_different_authorization_id_is_rejected() -> None:
    assert "authorization ID differs" in await rejection_reason(message(token(), "bob"))


async def test_unknown_key_triggers_only_one_refresh() -> None:
    provider = Provider()
    await rejection_reason(message(token(kid="nobody")), new_server(provider))
    assert provider.refreshes == 1


# -- messages ---------------------------------------------------------------------------------------------------------


def test_message_with_extensions_is_parsed() -> None:
    """Extensions follow Kafka's syntax. Clients for Confluent Cloud and MSK send some."""
    data = message("a.b-c_d", "al=2Cice=3D", "logicalCluster=lkc-1\x01traceId=a=b, c\t\x01")
    assert parse_message(data) == ClientMessage("al,ice=", "a.b-c_d")
    assert parse_message(b"n,,\x01auth=bEARER  t\x01\x01") == ClientMessage("", "t")


@pytest.mark.parametrize(
    "data",
    [
        b"",
        b"\x01",
        b"n,,",
        b"n,,\x01",
        b"n,,\x01\x01",
        b"y,,\x01auth=Bearer t\x01\x01",
        b"n,alice,\x01auth=Bearer t\x01\x01",
        b"n,a=al=ice,\x01auth=Bearer t\x01\x01",
        b"n,a=,\x01auth=Bearer t\x01\x01",
        b"n,,\x01auth=Bearer t\x01",
        b"n,,\x01auth=Bearer t",
        b"n,,\x01auth=Basic t\x01\x01",
        b"n,,\x01auth=Bearer\x01\x01",
        b"n,,\x01auth=Bearer t t\x01\x01",
        b"n,,\x01auth=Bearer t+/=\x01\x01",
        b"n,,\x01auth=Bearer t\x01auth=Bearer u\x01\x01",
        b"n,,\x01auth=Bearer t\x01x1=y\x01\x01",
        b"n,,\x01auth=Bearer t\x01=y\x01\x01",
        b"n,,\x01auth=Bearer t\x01x=\x01\x01",
        b"n,,\x01auth=Bearer t\x01x=\x02\x01\x01",
        b"n,,\x01auth=Bearer t\x01x\x01\x01",
        b"n,,\x01auth=Bearer t\x01\x01\x01",
        "n,,\x01auth=Bearer t\x01x=\u00e4\x01\x01".encode(),
        b"n,,\x01auth=Bearer t\xff\x01\x01",
        b"\0alice\0secret",
        b"n,,n=alice,r=nonce",
    ],
    ids=repr,
)
def test_malformed_message_fails_authentication(data: bytes) -> None:
    with pytest.raises(SaslAuthenticationError):
        new_server().step(data)


# -- tokens without a signature ---------------------------------------------------------------------------------------


async def test_unsigned_tokens_are_accepted_only_if_enabled() -> None:
    def server() -> OAuthBearerSaslServer:
        rules = ClaimRules(None, None, 0, "sub", "scope")
        return OAuthBearerSaslServer(check_unsecured, rules, lambda: NOW_S * 1000)

    assert isinstance(await step(server(), message(unsigned("none"))), SaslSuccess)
    assert "only unsigned tokens" in await rejection_reason(message(token()), server())
    assert "only unsigned tokens" in await rejection_reason(message(unsigned("none") + "AAAA"), server())


# -- keys -------------------------------------------------------------------------------------------------------------


def test_only_public_signature_keys_are_loaded(caplog: pytest.LogCaptureFixture) -> None:
    public = {**RSAAlgorithm.to_jwk(rsa_key().public_key(), as_dict=True), "kid": "good"}
    private = {**RSAAlgorithm.to_jwk(rsa_key(), as_dict=True), "kid": "private", "key_ops": ["verify"]}
    short = RSAAlgorithm.to_jwk(rsa_key(bits=1024).public_key(), as_dict=True)
    rows = [
        public,
        private,
        {**public, "kid": "for secrets", "use": "enc"},
        {**public, "kid": "of another kind", "alg": "ES256"},
        {**public, "kid": "to wrap", "key_ops": ["wrapKey"]},
        {**short, "kid": "short"},
        {"kty": "RSA", "n": "AQAB", "kid": "no exponent"},
        {"kty": "oct", "k": "AAAA"},
        {},
        "text",
        None,
    ]
    keys = parse_keys(json.dumps({"keys": rows}).encode())
    assert [each.id for each in keys] == ["good", "private"]
    assert all(hasattr(each.public, "verify") and not hasattr(each.public, "sign") for each in keys)


@pytest.mark.parametrize(
    "document", [b"", b"{}", b"[]", b'{"keys":7}', b'{"keys":[]}', b'{"keys":[{"kty":"oct"}]}']
)
def test_key_set_without_keys_is_rejected(document: bytes) -> None:
    with pytest.raises(ValueError, match="key"):
        parse_keys(document)


def test_error_does_not_contain_the_token() -> None:
    """The error is logged and sent to the client."""
    forged = token(rsa_key("other"))
    server = new_server()
    server.step(message(forged))
    with pytest.raises(SaslAuthenticationError) as rejected:
        server.step(b"\x01")
    assert not any(part in str(rejected.value) for part in forged.split("."))
