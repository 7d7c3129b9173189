"""What a broker that is none answers to a login of this one: nothing of it hurts, and none is believed."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pykbroker.core.security import sasl_clients
from pykbroker.core.security.sasl_clients import MAX_SERVER_ITERATIONS, ScramClient, ServerVerificationError

SALT = b"c2FsdHNhbHQ="


@pytest.fixture(autouse=True, scope="module")
def costs_nothing() -> None:
    """Deriving a key does not belong to the tests."""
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
        b"r=fyko,s=" + SALT + b",i=4096",  # adds nothing to our nonce, so an old answer would fit
        b"r=else,s=" + SALT + b",i=4096",
        b"r=fykoX,s=!!!,i=4096",
        b"r=fykoX,s=,i=4096",  # without a salt, whoever has a list of proofs knows the password
        b"r=fykoX,s=" + SALT,
        b"r=fykoX,s=" + SALT + b",i=1",  # makes the password cheap to guess
        b"r=fykoX,s=" + SALT + b",i=%d" % (MAX_SERVER_ITERATIONS + 1),  # keeps us busy for ever
        b"r=fykoX,s=" + SALT + b",i=" + b"9" * 10_000,
        b"r=fykoX,s=" + SALT + b",i=-4096",
        b"s=" + SALT + b",r=fykoX,i=4096",
    ],
    ids=str,
)
def test_what_is_no_challenge(challenge: bytes) -> None:
    with pytest.raises(ServerVerificationError):
        client().evaluate_challenge(challenge)


@pytest.mark.parametrize("last", [b"", b"v=", b"v=AAAA", b"e=invalid-proof", b"\xff"])
def test_a_broker_has_to_prove_that_it_knows_the_user(last: bytes) -> None:
    login = client()
    assert login.evaluate_challenge(b"r=fykoX,s=" + SALT + b",i=4096")
    with pytest.raises(ServerVerificationError, match="does not know"):
        login.evaluate_challenge(last)


@given(
    st.lists(st.binary(max_size=60) | st.from_regex(rb"r=fyko\w*,s=[\w=]*,i=\d+", fullmatch=True), max_size=3)
)
def test_any_answer_is_answered_or_ends_the_login(answers: list[bytes]) -> None:
    login = client()
    try:
        for each in answers:
            assert login.evaluate_challenge(each)
    except ServerVerificationError:
        pass
