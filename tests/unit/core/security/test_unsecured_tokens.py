"""Tests of unsigned OAUTHBEARER tokens, configured with the options of Kafka's login module."""

from __future__ import annotations

import pytest

from pykbroker.core.security.jwts import ClaimRules, InvalidToken, parse_jwt, validate_claims
from pykbroker.core.security.unsecured_tokens import (
    claim_rules,
    create_token,
    extensions_of,
    has_unsecured_options,
)
from tests.support.clocks import NOW_MS

ANY = ClaimRules(None, None, 30, "sub", "scope")


def test_login_options_become_claims() -> None:
    options = {
        "unsecuredLoginStringClaim_sub": "admin",
        "unsecuredLoginNumberClaim_floor": "7",
        "unsecuredLoginListClaim_scope": "|READ|WRITE",
        "unsecuredLoginLifetimeSeconds": "60",
        "unsecuredLoginExtension_traceId": "123",
        "unsecuredValidatorRequiredScope": "READ",
    }
    token = parse_jwt(create_token(options, NOW_MS))
    assert (token.header, token.signature) == ({"alg": "none"}, b"")
    now_s = NOW_MS / 1000
    claims = {"sub": "admin", "floor": 7.0, "scope": ["READ", "WRITE"], "iat": now_s, "exp": now_s + 60}
    assert token.claims == claims
    assert extensions_of(options) == {"traceId": "123"}
    assert validate_claims(claims, claim_rules(options, ANY), NOW_MS).user == "admin"


@pytest.mark.parametrize(
    ("options", "reason"),
    [
        ({}, "no principal claim"),
        ({"unsecuredLoginStringClaim_sub": " "}, "no principal claim"),
        (
            {"unsecuredLoginStringClaim_sub": "a", "unsecuredLoginPrincipalClaimName": "me"},
            "no principal claim",
        ),
        ({"unsecuredLoginStringClaim_exp": "1"}, "is generated"),
        ({"unsecuredLoginNumberClaim_n": "x"}, "must be a number"),
        ({"unsecuredLoginStringClaim_sub": "a", "unsecuredLoginLifetimeSeconds": "-1"}, "number of seconds"),
    ],
)
def test_invalid_login_options_are_rejected(options: dict[str, str], reason: str) -> None:
    with pytest.raises(ValueError, match=reason):
        create_token(options, NOW_MS)


def test_validator_options_set_the_claim_rules() -> None:
    options = {
        "unsecuredValidatorPrincipalClaimName": "me",
        "unsecuredValidatorScopeClaimName": "may",
        "unsecuredValidatorRequiredScope": "READ WRITE",
        "unsecuredValidatorAllowableClockSkewMs": "2500",
    }
    assert has_unsecured_options(options)
    assert not has_unsecured_options({"clientId": "x"})
    rules = claim_rules(options, ANY)
    assert rules == (None, None, 2.5, "me", "may", {"READ", "WRITE"}, True)
    claims = {"me": "alice", "may": "WRITE READ", "iat": 0, "exp": NOW_MS}
    assert validate_claims(claims, rules, NOW_MS).user == "alice"
    with pytest.raises(InvalidToken, match="lacks a required scope"):
        validate_claims(claims | {"may": ["READ"]}, rules, NOW_MS)
    with pytest.raises(InvalidToken, match="claim may"):
        validate_claims(claims | {"may": None}, rules, NOW_MS)
    assert claim_rules({}, ANY) == ANY
    with pytest.raises(ValueError, match="milliseconds"):
        claim_rules({"unsecuredValidatorAllowableClockSkewMs": "soon"}, ANY)
