"""Tests of the broker's SCRAM client against a malicious or broken server."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pykbroker.core.security import sasl_clients
from pykbroker.core.security.sasl_clients import MAX_SERVER_ITERATIONS, ScramClient, ServerVerificationError

SALT = b"c2FsdHNhbHQ="


@pytest.fixture(autouse=True, scope="module")
def skip_key_derivation() -> None:
    """Skip the expensive key derivation."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(sasl_clients, "salted_password", lambda *_: bytes(32))
        yield


def client() -> ScramClient:
    return ScramClient("SCRAM-SHA-256", "alice", "alice-secret", "fyko")


@pytest.mark.parametrize(
    "challenge",
    [
        b"",
        b"\xff\xfe",
        b"e=other-error",
        b"r=fyko,s=" + SALT + b",i=4096",  # The nonce is not extended, so a replay would work.
        b"r=else,s=" + SALT + b",i=4096",
        b"r=fykoX,s=!!!,i=4096",
        b"r=fykoX,s=,i=4096",  # An empty salt allows precomputed attacks.
        b"r=fykoX,s=" + SALT,
        b"r=fykoX,s=" + SALT + b",i=1",  # One iteration makes the password cheap to guess.
        # Too many iterations would exhaust the CPU.
        b"r=fykoX,s=" + SALT + b",i=%d" % (MAX_SERVER_ITERATIONS + 1),
        b"r=fykoX,s=" + SALT + b",i=" + b"9" * 10_000,
        b"r=fykoX,s=" + SALT + b",i=-4096",
        b"s=" + SALT + b",r=fykoX,i=4096",
    ],
    ids=str,
)
def test_invalid_challenge_is_rejected(challenge: bytes) -> None:
    with pytest.raises(ServerVerificationError):
        client().evaluate_challenge(challenge)


@pytest.mark.parametrize("last", [b"", b"v=", b"v=AAAA", b"e=invalid-proof", b"\xff"])
def test_invalid_server_signature_is_rejected(last: bytes) -> None:
    scram = client()
    assert scram.evaluate_challenge(b"r=fykoX,s=" + SALT + b",i=4096")
    with pytest.raises(ServerVerificationError, match="does not know"):
        scram.evaluate_challenge(last)


@pytest.mark.slower
@given(
    st.lists(st.binary(max_size=60) | st.from_regex(rb"r=fyko\w*,s=[\w=]*,i=\d+", fullmatch=True), max_size=3)
)
def test_arbitrary_server_messages_raise_only_verification_errors(messages: list[bytes]) -> None:
    scram = client()
    try:
        for each in messages:
            assert scram.evaluate_challenge(each)
    except ServerVerificationError:
        pass
