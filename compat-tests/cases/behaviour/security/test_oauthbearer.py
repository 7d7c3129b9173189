"""SASL/OAUTHBEARER with unsigned tokens, which Kafka accepts without an identity provider."""

from __future__ import annotations

import base64
import json
from contextlib import suppress
from functools import partial

import pytest

from pykbroker_conformance.frame import (
    AUTHORIZER,
    Closed,
    Credentials,
    Kafka,
    Listener,
    Setting,
    case,
    now_ms,
)
from pykbroker_conformance.frame.acls import APIS, TOPICS, WRITE, acl, with_acls
from pykbroker_conformance.frame.sasl import REFUSED, after_handshake, is_authenticated, token
from pykbroker_conformance.frame.security import bearer
from wire.errors import ErrorCode
from wire.messages.sasl_authenticate import SaslAuthenticateRequest

MECHANISM, PROTOCOL = "OAUTHBEARER", "SASL_PLAINTEXT"
NEEDS = (
    Listener(PROTOCOL),
    Credentials(MECHANISM, "alice"),
    Setting("sasl.enabled.mechanisms", lists=MECHANISM),
)

bearer_case = partial(
    case,
    SaslAuthenticateRequest,
    feature="SASL OAUTHBEARER",
    why="KIP-255; RFC 7628; OAuthBearerSaslServer",
    needs=NEEDS,
    profile="connections",
)


@pytest.mark.parametrize("extension", [b"", b"traceId=123\x01"], ids=["plain", "extension"])
@bearer_case()
def test_valid_token(kafka: Kafka, extension: bytes) -> None:
    """A valid token authenticates the client in one step. The broker ignores an unknown extension."""
    connection = after_handshake(kafka.login(PROTOCOL).connection(), MECHANISM)
    response = token(connection, bearer("alice")[:-1] + extension + b"\x01")
    assert (response.error_code, response.auth_bytes) == (0, b"")
    assert is_authenticated(connection)


@bearer_case(versions="latest")
def test_expired_token(kafka: Kafka) -> None:
    """An expired token gets a JSON error as a challenge, and the client's acknowledgement SASL_AUTHENTICATION_FAILED."""
    connection = after_handshake(kafka.login(PROTOCOL).connection(), MECHANISM)
    challenge = token(connection, bearer("alice", lifetime_s=-3600))
    assert (challenge.error_code, json.loads(challenge.auth_bytes)["status"]) == (0, "invalid_token")
    response = token(connection, b"\x01")
    assert (response.error_code, response.auth_bytes) == REFUSED
    assert connection.wait_closed()


@bearer_case(versions="latest", also=APIS, needs=(*NEEDS, AUTHORIZER))
def test_subject_is_the_principal(kafka: Kafka) -> None:
    """ACLs apply to the token's `sub` claim."""
    topic, subject = kafka.topic(), kafka.name("user")
    with with_acls(kafka, acl(f"User:{subject}", WRITE, TOPICS, topic.name)):
        codes = [
            kafka.login(PROTOCOL, each, MECHANISM).produce(topic, b"x").error_code
            for each in (subject, "alice")
        ]
    assert codes == [0, ErrorCode.TOPIC_AUTHORIZATION_FAILED]


def unsigned_token(claims: object) -> bytes:
    parts = (
        base64.urlsafe_b64encode(json.dumps(part).encode()).rstrip(b"=") for part in ({"alg": "none"}, claims)
    )
    return b"%s.%s." % tuple(parts)


@bearer_case(versions="latest", why="KIP-255; OAuthBearerUnsecuredValidatorCallbackHandler")
def test_invalid_claims(kafka: Kafka) -> None:
    """A malformed token, one from the future, or one without a subject or an expiry time does not authenticate."""
    now_s = now_ms() // 1000
    valid = {"sub": "alice", "iat": now_s - 60, "exp": now_s + 7200}
    tokens = {
        "one part": b"token",
        "not base64": b"a.a.",
        "not JSON": b"YWJj.YWJj.",
        "not an object": unsigned_token([]),
        "no expiry": unsigned_token({"sub": "alice", "iat": valid["iat"]}),
        "expiry as text": unsigned_token(valid | {"exp": "never"}),
        "from the future": unsigned_token(valid | {"iat": now_s + 3600}),
        "empty subject": unsigned_token(valid | {"sub": ""}),
        "valid": unsigned_token(valid),
    }
    accepted = []
    for name, text in tokens.items():
        with after_handshake(kafka.login(PROTOCOL).connection(), MECHANISM) as connection, suppress(Closed):
            response = token(connection, b"n,,\x01auth=Bearer %s\x01\x01" % text)
            if (response.error_code, response.auth_bytes) == (0, b""):
                accepted.append(name)
    assert accepted == ["valid"]
