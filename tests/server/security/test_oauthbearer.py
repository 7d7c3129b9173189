"""Logging in by OAUTHBEARER: what gets in, and above all what does not."""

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
    """As a provider tells it."""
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
    """The provider's keys; later: those that it has from the next reading on."""

    def __init__(self, *later: VerificationKey) -> None:
        self.known = parse_keys(key_set())
        self.later = later
        self.readings = 0

    def matching_keys(self, key_id: str | None, algorithm: str) -> list[VerificationKey]:
        return [each for each in self.known if algorithm in each.algorithms and key_id in (None, each.id)]

    async def refresh(self) -> None:
        self.readings += 1
        self.known = (*self.known, *self.later)


def token(
    key: Any = None, algorithm: str = "RS256", kid: str | None = "rsa", header: Any = None, **claims: Any
) -> str:
    """Signed by the provider, unless the test says otherwise. A claim of None is left out."""
    found = {name: value for name, value in {**CLAIMS, **claims}.items() if value is not None}
    headers = ({} if kid is None else {"kid": kid}) | (header or {})
    return jwt.encode(found, key or rsa_key(), algorithm, headers)


def plain(part: Any) -> str:
    text = part if isinstance(part, bytes) else json.dumps(part).encode()
    return urlsafe_b64encode(text).rstrip(b"=").decode()


def message(token: str, authzid: str = "", extensions: str = "") -> bytes:
    given = f"a={authzid}" if authzid else ""
    return f"n,{given},\x01auth=Bearer {token}\x01{extensions}\x01".encode()


def exchange(provider: Provider | None = None, rules: ClaimRules = RULES) -> OAuthBearerSaslServer:
    provider = provider or Provider()
    check = JwksVerifier(provider)
    return OAuthBearerSaslServer(check, rules, lambda: NOW_S * 1000, provider.refresh)


async def outcome(login: OAuthBearerSaslServer, data: bytes) -> bytes | SaslSuccess:
    found = login.step(data)
    return await found if isinstance(found, Awaitable) else found


async def refusal(data: bytes, login: OAuthBearerSaslServer | None = None) -> str:
    """Why it is refused: the broker answers that the token is invalid, and says more when the client has heard that."""
    login = login or exchange()
    assert await outcome(login, data) == INVALID
    with pytest.raises(SaslAuthenticationError) as refused:
        login.step(b"\x01")
    with pytest.raises(SaslAuthenticationError):  # there is no second try
        login.step(message(token()))
    return str(refused.value)


# -- what gets in -----------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    "made",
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
    ],
    ids=[
        "RS256",
        "no key id",
        "ES256",
        "EdDSA",
        "one of several audiences",
        "ended within the clocks' difference",
        "begins within it",
        "parts of seconds",
        "list of scopes",
        "no scope",
    ],
)
async def test_provider_token_authenticates(made: Callable[[], str]) -> None:
    success = await outcome(exchange(), message(made()))
    assert isinstance(success, SaslSuccess)
    assert (success.principal, success.response) == (Principal("User", "alice"), b"")


async def test_session_expires_with_its_token() -> None:
    success = await outcome(exchange(), message(token()))
    assert isinstance(success, SaslSuccess)
    assert success.expires_ms == (CLAIMS["exp"] + 30) * 1000  # type: ignore[operator]


async def test_user_claim_is_configurable() -> None:
    rules = RULES._replace(user_claim="preferred_username")
    success = await outcome(exchange(rules=rules), message(token(preferred_username="bob"), "bob"))
    assert isinstance(success, SaslSuccess)
    assert success.principal.name == "bob"


async def test_unknown_key_triggers_a_refresh() -> None:
    """Providers change their keys without notice, and Java clients do not try again after a refusal."""
    new = VerificationKey("new", frozenset({"RS256"}), rsa_key("new").public_key())
    provider = Provider(new)
    success = await outcome(exchange(provider), message(token(rsa_key("new"), kid="new")))
    assert isinstance(success, SaslSuccess)
    assert provider.readings == 1


# -- what does not ----------------------------------------------------------------------------------------------------


def signed_with_public_key() -> str:
    """HMAC with the text of the provider's public key, for programs that take any algorithm with any key."""
    pem = rsa_key().public_key().public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo)
    signed = f"{plain({'alg': 'HS256', 'kid': 'rsa'})}.{plain(CLAIMS)}"
    return f"{signed}.{plain(hmac.new(pem, signed.encode(), hashlib.sha256).digest())}"


def unsigned(algorithm: str) -> str:
    return f"{plain({'alg': algorithm, 'kid': 'rsa'})}.{plain(CLAIMS)}."


def tampered(**claims: Any) -> str:
    head, _, signature = token().split(".")
    return f"{head}.{plain(CLAIMS | claims)}.{signature}"


def resigned(payload: bytes) -> str:
    """Signed by the provider, whatever it says."""
    return jwt.api_jws.encode(payload, rsa_key(), "RS256", {"kid": "rsa"})


def odd_claims(text: str) -> str:
    return resigned(f'{{"iss":"https://idp","aud":"kafka","sub":"alice","iat":1,{text}}}'.encode())


WRONG: dict[str, tuple[Callable[[], str], str]] = {
    # time
    "expired": (lambda: token(exp=NOW_S - 31), "expired"),
    "expired long ago": (lambda: token(exp=1), "expired"),
    "not yet valid": (lambda: token(nbf=NOW_S + 31), "not valid yet"),
    "issued in the future": (lambda: token(iat=NOW_S + 31), "not valid yet"),
    "without an end": (lambda: token(exp=None), "lacks the iat or exp"),
    "without a beginning": (lambda: token(iat=None), "lacks the iat or exp"),
    "end is a text": (lambda: odd_claims('"exp":"9999999999"'), "not a valid timestamp"),
    "end is true": (lambda: odd_claims('"exp":true'), "not a valid timestamp"),
    "end is not a number": (lambda: odd_claims('"exp":NaN'), "not a valid timestamp"),
    "end is infinite": (lambda: odd_claims('"exp":Infinity'), "not a valid timestamp"),
    "end is beyond all numbers": (lambda: odd_claims('"exp":' + "9" * 400), "not a valid timestamp"),
    "end is negative": (lambda: odd_claims('"exp":-1'), "not a valid timestamp"),
    "beginning is a list": (lambda: odd_claims(f'"exp":{NOW_S + 9},"nbf":[1]'), "not a valid timestamp"),
    # who signed it
    "no signature": (lambda: unsigned("none"), "not signed"),
    "no signature, in other letters": (lambda: unsigned("NoNe"), "not signed"),
    "an empty signature": (lambda: unsigned("RS256"), "signature is invalid"),
    "a shared secret": (lambda: token("secret" * 9, "HS256"), "not signed"),
    "a public key as the secret": (signed_with_public_key, "not signed"),
    "another key": (lambda: token(rsa_key("other")), "signature is invalid"),
    "another key, its id not told": (lambda: token(rsa_key("other"), kid=None), "signature is invalid"),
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
        lambda: f"{plain({'alg': 'RS256', 'kid': 7})}.{plain(CLAIMS)}.AAAA",
        "crit parameter or an invalid key ID",
    ),
    "an algorithm that the key is not for": (lambda: token(algorithm="RS512"), "no key"),
    "the key of another algorithm": (lambda: token(ec_key(), "ES256", "rsa"), "no key"),
    "an algorithm that is a list": (
        lambda: f"{plain({'alg': ['RS256']})}.{plain(CLAIMS)}.AAAA",
        "not signed",
    ),
    "a header that must be understood": (
        lambda: f"{plain({'alg': 'RS256', 'kid': 'rsa', 'crit': ['x']})}.{plain(CLAIMS)}.AAAA",
        "crit parameter or an invalid key ID",
    ),
    "another user": (lambda: tampered(sub="admin"), "signature is invalid"),
    "a later end": (lambda: tampered(exp=NOW_S + 10**6), "signature is invalid"),
    "a truncated signature": (lambda: token()[:-8], "signature is invalid"),
    "a truncated token": (lambda: token()[:40], "not a valid JWT"),
    # for whom it is
    "another issuer": (lambda: token(iss="https://idp/"), "unexpected issuer"),
    "no issuer": (lambda: token(iss=None), "unexpected issuer"),
    "issuers in a list": (
        lambda: odd_claims(f'"exp":{NOW_S + 9},"iss":["https://idp"]'),
        "unexpected issuer",
    ),
    "another audience": (lambda: token(aud="billing"), "another audience"),
    "no audience": (lambda: token(aud=None), "another audience"),
    "an audience that is a number": (lambda: odd_claims(f'"exp":{NOW_S + 9},"aud":[7]'), "not a string"),
    "no user": (lambda: token(sub=None), "no user"),
    "an empty user": (lambda: token(sub=" "), "no user"),
    "a user that is a list": (lambda: odd_claims(f'"exp":{NOW_S + 9},"sub":["alice"]'), "no user"),
    "a scope that is a number": (lambda: odd_claims(f'"exp":{NOW_S + 9},"scope":3'), "not a string"),
    # no token at all
    "one part": (lambda: "abc", "not a valid JWT"),
    "five parts": (lambda: "a.b.c.d.e", "not a valid JWT"),
    "parts that are nothing": (lambda: "..", "not a valid JWT"),
    "claims that are a list": (lambda: resigned(b"[]"), "not a valid JWT"),
    "claims that are no JSON": (lambda: resigned(b"{"), "not a valid JWT"),
    "claims without an end of brackets": (lambda: resigned(b"[" * 100_000), "not a valid JWT"),
    "a huge token": (
        lambda: f"{plain({'alg': 'RS256', 'kid': 'rsa'})}.{plain(b' ' * 300_000)}.AAAA",
        "not a valid JWT",
    ),
}


@pytest.mark.parametrize("name", WRONG)
async def test_invalid_token_is_rejected(name: str) -> None:
    made, reason = WRONG[name]
    assert reason in await refusal(message(made()))


async def test_different_authorization_id_is_rejected() -> None:
    assert "authorization ID differs" in await refusal(message(token(), "bob"))


async def test_unknown_key_triggers_only_one_refresh() -> None:
    provider = Provider()
    await refusal(message(token(kid="nobody")), exchange(provider))
    assert provider.readings == 1


# -- messages ---------------------------------------------------------------------------------------------------------


def test_message_with_extensions_is_parsed() -> None:
    """Names and values as Kafka takes them; confluent's and MSK's clients send some."""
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
        exchange().step(data)


# -- tokens without a signature ---------------------------------------------------------------------------------------


async def test_unsigned_tokens_are_accepted_only_if_enabled() -> None:
    def login() -> OAuthBearerSaslServer:
        rules = ClaimRules(None, None, 0, "sub", "scope")
        return OAuthBearerSaslServer(check_unsecured, rules, lambda: NOW_S * 1000)

    assert isinstance(await outcome(login(), message(unsigned("none"))), SaslSuccess)
    assert "only unsigned tokens" in await refusal(message(token()), login())
    assert "only unsigned tokens" in await refusal(message(unsigned("none") + "AAAA"), login())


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
    """Refusals go to the log and to the client."""
    made = token(rsa_key("other"))
    login = exchange()
    login.step(message(made))
    with pytest.raises(SaslAuthenticationError) as refused:
        login.step(b"\x01")
    assert not any(part in str(refused.value) for part in made.split("."))
