"""Delegation tokens (KIP-48): short-lived credentials that a user creates for jobs, so that they need no password.

A token's secret is the HMAC of its ID under a key that all brokers share, so it is never stored. The token's znode
holds only its principals and times:

    issued_ms                   expires_ms                       max_ms
      |--------- valid ------------>|------------------------------>|
                                      a renewal moves expires_ms, at most to max_ms

A client authenticates as the owner through SCRAM, with the ID as user name and the secret as password. The current time
is always passed in.

Kafka counterparts: DelegationTokenManagerZk, DelegationTokenControlManager and TokenInformation.
"""

from __future__ import annotations

import hmac
from binascii import b2a_base64
from collections.abc import Sequence
from typing import NamedTuple

from pykbroker.core.cluster.stored_json import ZnodeJson, parse_int, parse_string, quote
from pykbroker.core.cluster.znodes import desanitize, sanitize
from pykbroker.core.security.principals import Principal
from pykbroker.errors import ApiError
from wire.errors import ErrorCode

TOKENS_PATH = "/delegation_token/tokens"
CHANGES_PATH = "/delegation_token/token_changes"
CHANGE_PREFIX = f"{CHANGES_PATH}/token_change_"
FORMAT_VERSION = 3  # Earlier versions of the znode have no requester.
MAX_TIMESTAMP_MS = 2**63 - 1
MAX_ID_LENGTH = 100


class TokenLifetimes(NamedTuple):
    """The settings delegation.token.max.lifetime.ms and delegation.token.expiry.time.ms."""

    max_lifetime_ms: int
    period_ms: int


class DelegationToken(NamedTuple):
    """A delegation token. Times are Unix milliseconds.

    Attributes:
        requester: The principal that created it for the owner.
        expires_ms: The time from which it is invalid, unless it is renewed.
        max_ms: The latest time to which a renewal can extend it.
    """

    id: str
    owner: Principal
    requester: Principal
    renewers: tuple[Principal, ...]
    issued_ms: int
    expires_ms: int
    max_ms: int

    def is_valid(self, now_ms: int) -> bool:
        return now_ms < min(self.expires_ms, self.max_ms)

    @property
    def principals(self) -> tuple[Principal, ...]:
        """The principals that may describe the token without an ACL."""
        return self.owner, self.requester, *self.renewers


class TokenCredential(NamedTuple):
    """What SCRAM needs to authenticate a token's holder as `owner`. `password` is the encoded secret."""

    owner: Principal
    password: str
    expires_ms: int

    def __repr__(self) -> str:
        return f"TokenLogin({self.owner}, expires_ms={self.expires_ms})"


def is_token_id(text: str) -> bool:
    """Return whether the text can be a token ID, which is short URL-safe base64."""
    return (
        0 < len(text) <= MAX_ID_LENGTH and text.isascii() and text.replace("-", "").replace("_", "").isalnum()
    )


def token_hmac(token_id: str, key: bytes) -> bytes:
    """Return the token's secret, which Kafka calls its HMAC."""
    return hmac.digest(key, token_id.encode(), "sha512")


def password_of(secret: bytes) -> str:
    """Encode a secret as the SCRAM password that clients use."""
    return b2a_base64(secret, newline=False).decode()


# -- operations -------------------------------------------------------------------------------------------------------


def new_token(
    token_id: str,
    owner: Principal,
    requester: Principal,
    renewers: Sequence[Principal],
    now_ms: int,
    lifetime_ms: int,
    lifetimes: TokenLifetimes,
) -> DelegationToken:
    """Create a token. A `lifetime_ms` of 0 or less selects the maximum lifetime.

    Raises:
        ApiError: INVALID_PRINCIPAL_TYPE if a renewer is not a user.
    """
    for renewer in renewers:
        if renewer.principal_type != "User":
            raise ApiError(
                ErrorCode.INVALID_PRINCIPAL_TYPE,
                f"{renewer} cannot renew a token; specify renewers as User:NAME.",
            )
    max_lifetime_ms = lifetimes.max_lifetime_ms
    max_ms = now_ms + (min(lifetime_ms, max_lifetime_ms) if lifetime_ms > 0 else max_lifetime_ms)
    expires_ms = min(now_ms + lifetimes.period_ms, max_ms)
    return DelegationToken(
        token_id,
        owner,
        requester,
        tuple(renewers),
        now_ms,
        min(expires_ms, MAX_TIMESTAMP_MS),
        min(max_ms, MAX_TIMESTAMP_MS),
    )


def renew_token(
    token: DelegationToken, caller: Principal, now_ms: int, period_ms: int, lifetimes: TokenLifetimes
) -> DelegationToken:
    """Extend the token to `period_ms` from now, or the default period if that is 0 or less.

    Raise ApiError if the caller may not renew it or it has expired.
    """
    check_owner_or_renewer(token, caller)
    check_not_expired(token, now_ms)
    period_ms = period_ms if period_ms > 0 else lifetimes.period_ms
    return token._replace(expires_ms=min(now_ms + period_ms, token.max_ms))


def expire_token(
    token: DelegationToken, caller: Principal, now_ms: int, period_ms: int
) -> DelegationToken | None:
    """Make the token expire after `period_ms`, or return None to delete it if that is negative.

    Errors are as for `renew_token`.
    """
    check_owner_or_renewer(token, caller)
    if period_ms < 0:
        return None
    check_not_expired(token, now_ms)
    return token._replace(expires_ms=min(now_ms + period_ms, token.max_ms))


def check_owner_or_renewer(token: DelegationToken, caller: Principal) -> None:
    if caller != token.owner and caller not in token.renewers:
        raise ApiError(ErrorCode.DELEGATION_TOKEN_OWNER_MISMATCH)


def check_not_expired(token: DelegationToken, now_ms: int) -> None:
    if not token.is_valid(now_ms):
        raise ApiError(ErrorCode.DELEGATION_TOKEN_EXPIRED)


# -- the znode format -------------------------------------------------------------------------------------------------


def token_path(token_id: str) -> str:
    return f"{TOKENS_PATH}/{token_id}"


def format_token(token: DelegationToken) -> bytes:
    renewers = ",".join(_format_principal(each) for each in token.renewers)
    return (
        f'{{"issueTimestamp":{token.issued_ms},"renewers":[{renewers}],"tokenRequester":{_format_principal(token.requester)},'
        f'"tokenId":{quote(token.id)},"owner":{_format_principal(token.owner)},"expiryTimestamp":{token.expires_ms},'
        f'"maxTimestamp":{token.max_ms},"version":{FORMAT_VERSION}}}'
    ).encode()


def _format_principal(principal: Principal) -> str:
    return quote(sanitize(str(principal)))


def parse_token(token_id: str, data: bytes | None) -> DelegationToken:
    """Parse the znode named `token_id`. Raise MalformedZnode if it is invalid."""
    path = token_path(token_id)
    with ZnodeJson(path, data) as value:
        if value["tokenId"] != token_id:
            raise ValueError("its tokenId differs from the znode's name")
        parse_int(value["version"], 1, FORMAT_VERSION)
        owner = _parse_principal(value["owner"])
        return DelegationToken(
            token_id,
            owner,
            _parse_principal(value["tokenRequester"]) if value["version"] >= FORMAT_VERSION else owner,
            tuple(map(_parse_principal, value["renewers"])),
            parse_int(value["issueTimestamp"], maximum=MAX_TIMESTAMP_MS),
            parse_int(value["expiryTimestamp"], maximum=MAX_TIMESTAMP_MS),
            parse_int(value["maxTimestamp"], maximum=MAX_TIMESTAMP_MS),
        )


def _parse_principal(value: object) -> Principal:
    principal_type, colon, name = desanitize(parse_string(value)).partition(":")
    if not colon or not principal_type:
        raise ValueError(f"invalid principal {value!r}; expected TYPE:NAME")
    return Principal(principal_type, name)
