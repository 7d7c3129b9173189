"""Whose a delegation token is, how long it holds, and how it stands in the znodes."""

from __future__ import annotations

import json

import pytest

from pykbroker.core.cluster.stored_json import MalformedZnode
from pykbroker.core.security.principals import Principal
from pykbroker.core.security.tokens import (
    DelegationToken,
    TokenCredential,
    TokenLifetimes,
    expire_token,
    format_token,
    new_token,
    parse_token,
    password_of,
    renew_token,
    token_hmac,
)
from pykbroker.errors import ApiError
from wire.errors import ErrorCode

ALICE, BOB, CAROL = (Principal("User", name) for name in ("alice", "bob", "carol"))
WEEK, DAY = TokenLifetimes(700, 100), 100
AGES = 2**63 - 1


def made(lifetime_ms: int = -1, *renewers: Principal) -> DelegationToken:
    return new_token("id", ALICE, CAROL, renewers, 1000, lifetime_ms, WEEK)


@pytest.mark.parametrize(
    ("asked", "expires", "ends"),
    [
        (-1, 1100, 1700),
        (0, 1100, 1700),
        (-2, 1100, 1700),
        (AGES, 1100, 1700),
        (300, 1100, 1300),
        (40, 1040, 1040),
    ],
)
def test_a_token_lives_as_long_as_the_settings_grant(asked: int, expires: int, ends: int) -> None:
    token = made(asked)
    assert (token.expires_ms, token.max_ms) == (expires, ends)
    assert token.is_valid(expires - 1)
    assert not token.is_valid(expires)


def test_renewers_are_users() -> None:
    with pytest.raises(ApiError) as refused:
        made(-1, BOB, Principal("Group", "staff"))
    assert refused.value.code == ErrorCode.INVALID_PRINCIPAL_TYPE


def test_a_renewal_counts_from_now_and_ends_with_the_token() -> None:
    token = made(-1, BOB)
    assert renew_token(token, BOB, 1050, 500, WEEK).expires_ms == 1550
    assert renew_token(token, ALICE, 1050, AGES, WEEK).expires_ms == 1700
    for usual in (-1, 0):
        assert renew_token(token, ALICE, 1050, usual, WEEK).expires_ms == 1150
    assert renew_token(token, ALICE, 1050, 10, WEEK).expires_ms == 1060


def test_a_token_is_ended_sooner_or_at_once() -> None:
    token = made(-1, BOB)
    later = expire_token(token, BOB, 1050, 0)
    assert later is not None
    assert later.expires_ms == 1050
    assert expire_token(token, ALICE, 1050, -1) is None
    assert expire_token(token, ALICE, 5000, -1) is None  # also one that has expired already


@pytest.mark.parametrize(
    "who", [CAROL, Principal("Group", "bob"), ALICE._replace(token_authenticated=True)], ids=str
)
def test_others_change_nothing(who: Principal) -> None:
    """Neither who has made it for another, nor the owner who has come by a token."""
    token = made(-1, BOB)
    for change in (
        lambda: renew_token(token, who, 1050, 1, WEEK),
        lambda: expire_token(token, who, 1050, -1),
    ):
        with pytest.raises(ApiError) as refused:
            change()
        assert refused.value.code == ErrorCode.DELEGATION_TOKEN_OWNER_MISMATCH


def test_what_has_expired_stays_so() -> None:
    for change in (
        lambda: renew_token(made(), ALICE, 1100, 50, WEEK),
        lambda: expire_token(made(), ALICE, 1100, 50),
    ):
        with pytest.raises(ApiError) as refused:
            change()
        assert refused.value.code == ErrorCode.DELEGATION_TOKEN_EXPIRED


def test_the_secret_is_an_hmac_of_the_id() -> None:
    """HMAC-SHA512, by a vector of RFC 4231: brokers of Apache Kafka take the same tokens."""
    secret = token_hmac("what do ya want for nothing?", b"Jefe")
    assert secret.hex().startswith("164b7a7bfcf819e2e395fbe73b56e0a387bd64222e831fd6")
    assert password_of(secret).startswith("Fkt6e/z4GeLjlfvnO1bgo4e9ZCIugx/W")


def test_no_secret_is_shown() -> None:
    login = TokenCredential(ALICE, "planted secret", 5)
    assert "planted" not in f"{login!r} {login}"


def test_a_znode_is_written_as_kafka_does() -> None:
    """What a broker of Apache Kafka 3.9 had written (names changed)."""
    written = (
        b'{"issueTimestamp":1595463812469,"renewers":["User%3Abob"],"tokenRequester":"User%3Acarol","tokenId":"Nk3_-x",'
        b'"owner":"User%3Aalice%20b","expiryTimestamp":1595550212469,"maxTimestamp":1596068612469,"version":3}'
    )
    token = parse_token("Nk3_-x", written)
    assert token.owner == Principal("User", "alice b")
    assert (token.requester, token.renewers) == (CAROL, (BOB,))
    assert format_token(token) == written


def test_a_znode_of_an_older_version_has_no_requester() -> None:
    value = json.loads(format_token(made()))
    del value["tokenRequester"]
    assert parse_token("id", json.dumps(value | {"version": 2}).encode()).requester == ALICE


@pytest.mark.parametrize("name", ["", " alice ", "a:b", 'CN="x,y"', "ä%20", "*"])
def test_every_name_is_read_as_it_was_written(name: str) -> None:
    token = made()._replace(owner=Principal("User", name))
    assert parse_token("id", format_token(token)) == token


@pytest.mark.parametrize(
    "change",
    [
        {"tokenId": "other"},
        {"owner": "alice"},
        {"owner": "%zz"},
        {"owner": None},
        {"renewers": None},
        {"renewers": [7]},
        {"expiryTimestamp": "soon"},
        {"maxTimestamp": -1},
        {"issueTimestamp": 2**63},
        {"version": 4},
        {"version": 3, "tokenRequester": 1},
    ],
    ids=str,
)
def test_a_znode_that_is_none_says_so(change: dict[str, object]) -> None:
    written = json.dumps(json.loads(format_token(made())) | change).encode()
    with pytest.raises(MalformedZnode, match="/delegation_token/tokens/id"):
        parse_token("id", written)
