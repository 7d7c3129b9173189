"""Parses JSON Web Tokens (RFC 7519) and validates their claims.

This module does not verify signatures. The caller must do that before it trusts any claim.
"""

from __future__ import annotations

import json
from base64 import urlsafe_b64decode
from collections.abc import Mapping
from typing import NamedTuple

MAX_TIMESTAMP_MS = 2**53


class InvalidToken(Exception):
    """A token is rejected. The message gives the reason and contains no part of the token."""


class ClaimRules(NamedTuple):
    """The requirements for a token's claims.

    Attributes:
        issuer, audiences: The accepted values, or None to accept any.
        skew_s: The allowed clock skew.
        scopes: The scopes that the token must all have.
        requires_issue_time: The token must have the claim `iat`.
    """

    issuer: str | None
    audiences: frozenset[str] | None
    skew_s: float
    user_claim: str
    scope_claim: str
    scopes: frozenset[str] = frozenset()
    requires_issue_time: bool = True


class Jwt(NamedTuple):
    """A parsed token. `signed` is the input of the signature."""

    header: Mapping[str, object]
    claims: Mapping[str, object]
    signed: bytes
    signature: bytes


class TokenIdentity(NamedTuple):
    user: str
    expires_ms: int


def parse_jwt(token: str) -> Jwt:
    parts = token.split(".")
    if len(parts) != 3:
        raise InvalidToken("the token is not a valid JWT")
    header, claims, signature = map(decode_base64url, parts)
    return Jwt(
        parse_json_object(header), parse_json_object(claims), token.rpartition(".")[0].encode(), signature
    )


def decode_base64url(part: str) -> bytes:
    try:
        return urlsafe_b64decode(part + "=" * (-len(part) % 4))
    except ValueError:
        raise InvalidToken("the token is not a valid JWT") from None


def parse_json_object(text: bytes) -> Mapping[str, object]:
    try:
        value = json.loads(text.decode())
    except (ValueError, RecursionError):
        value = None
    if not isinstance(value, dict):
        raise InvalidToken("the token is not a valid JWT")
    return value


def validate_claims(claims: Mapping[str, object], rules: ClaimRules, now_ms: int) -> TokenIdentity:
    """Return the token's user and expiry time. Raise InvalidToken if the claims violate the rules.

    As in Kafka, the clock skew does not extend the expiry time, at which the session ends.
    """
    now_s = now_ms / 1000
    expires_s = time_claim(claims, "exp")
    lacks_issue_time = rules.requires_issue_time and time_claim(claims, "iat") is None
    if expires_s is None or lacks_issue_time:
        raise InvalidToken("the token lacks the iat or exp claim")
    if now_s >= expires_s + rules.skew_s:
        raise InvalidToken("the token has expired")
    if any((time_claim(claims, name) or 0) > now_s + rules.skew_s for name in ("nbf", "iat")):
        raise InvalidToken("the token is not valid yet")
    if rules.issuer is not None and claims.get("iss") != rules.issuer:
        raise InvalidToken("the token has an unexpected issuer")
    if rules.audiences is not None and rules.audiences.isdisjoint(string_claims(claims, "aud")):
        raise InvalidToken("the token is for another audience")
    if rules.scopes:  # Otherwise the claim is not used, and may have any type.
        scopes = {scope for text in string_claims(claims, rules.scope_claim) for scope in text.split()}
        if not rules.scopes <= scopes:
            raise InvalidToken("the token lacks a required scope")
    user = claims.get(rules.user_claim)
    if not isinstance(user, str) or not user.strip():
        raise InvalidToken("the token names no user")
    return TokenIdentity(user, min(int(expires_s * 1000), MAX_TIMESTAMP_MS))


def time_claim(claims: Mapping[str, object], name: str) -> float | None:
    """Return a time claim in Unix seconds, or None if it is absent."""
    value = claims.get(name)
    if value is None:
        return None
    if isinstance(value, bool) or not isinstance(value, int | float) or not 0 <= value <= MAX_TIMESTAMP_MS:
        raise InvalidToken(f"the token's claim {name} is not a valid timestamp")
    return float(value)


def string_claims(claims: Mapping[str, object], name: str) -> list[str]:
    """Return a claim that is a string or a list of strings as a list, which is empty if the claim is absent."""
    value = claims.get(name, [])
    values = [value] if isinstance(value, str) else value
    if not isinstance(values, list) or not all(isinstance(each, str) for each in values):
        raise InvalidToken(f"the token's claim {name} is not a string or a list of strings")
    return values
