"""Delegation tokens (KIP-48, KIP-373): creating, renewing, expiring and describing them, and token authentication."""

from __future__ import annotations

import base64
from typing import Any

import pytest

from pykbroker_conformance.frame import (
    AuthenticationFailed,
    Credentials,
    Kafka,
    Listener,
    Setting,
    case,
    eventually,
    make,
)
from wire.errors import ErrorCode
from wire.messages.create_delegation_token import CreateDelegationTokenRequest
from wire.messages.describe_delegation_token import DescribeDelegationTokenRequest
from wire.messages.expire_delegation_token import ExpireDelegationTokenRequest
from wire.messages.renew_delegation_token import RenewDelegationTokenRequest

FEATURE = "delegation tokens"
WHY = "KIP-48; DelegationTokenControlManager"
ALL = (
    CreateDelegationTokenRequest,
    RenewDelegationTokenRequest,
    ExpireDelegationTokenRequest,
    DescribeDelegationTokenRequest,
)
NEEDS = (
    Listener("SASL_PLAINTEXT"),
    Credentials("PLAIN", "alice"),
    Credentials("PLAIN", "bob"),
    Setting("delegation.token.max.lifetime.ms", at_least=1),
)
ALICE, BOB = ("User", "alice"), ("User", "bob")
AGES_MS = 10**15


@pytest.fixture
def alice(kafka: Kafka) -> Kafka:
    return kafka.login("SASL_PLAINTEXT", "alice")


@pytest.fixture
def bob(kafka: Kafka) -> Kafka:
    return kafka.login("SASL_PLAINTEXT", "bob")


def create(kafka: Kafka, *renewers: tuple[str, str], lifetime_ms: int = -1) -> Any:
    """Create a token, wait until the broker has it (in KRaft, from the metadata log), and return the response."""
    values = {
        "renewers": [{"principal_type": kind, "principal_name": name} for kind, name in renewers],
        "max_lifetime_ms": lifetime_ms,
        "owner_principal_type": None,
        "owner_principal_name": None,
    }
    made = kafka.request(make(CreateDelegationTokenRequest, values))
    if made.error_code == 0:
        eventually(lambda: made.token_id in tokens(kafka))
    return made


def renew(kafka: Kafka, hmac: bytes, period_ms: int = -1) -> Any:
    return kafka.request(RenewDelegationTokenRequest(hmac=bytes(hmac), renew_period_ms=period_ms))


def expire(kafka: Kafka, hmac: bytes, period_ms: int = -1) -> Any:
    return kafka.request(ExpireDelegationTokenRequest(hmac=bytes(hmac), expiry_time_period_ms=period_ms))


def tokens(kafka: Kafka, *owners: tuple[str, str], all_owners: bool = True) -> dict[str, Any]:
    """Return the tokens from DescribeDelegationToken, keyed by token ID."""
    rows = [{"principal_type": kind, "principal_name": name} for kind, name in owners]
    response = kafka.request(
        make(DescribeDelegationTokenRequest, {"owners": None if all_owners and not owners else rows})
    )
    assert response.error_code == 0
    return {row.token_id: row for row in response.tokens}


def setting(kafka: Kafka, name: str) -> int:
    return int(kafka.broker_info.setting(name) or 0)


# --- connections that cannot make token requests


@case(*ALL, feature=FEATURE, why="KafkaApis.allowTokenRequests")
def test_not_over_plaintext(kafka: Kafka, api: Any) -> None:
    """A token request on an unauthenticated connection returns DELEGATION_TOKEN_REQUEST_NOT_ALLOWED."""
    assert kafka.request(api()).error_code == ErrorCode.DELEGATION_TOKEN_REQUEST_NOT_ALLOWED


@case(*ALL, feature=FEATURE, why="KafkaApis.allowTokenRequests", needs=NEEDS, also=ALL)
def test_not_with_a_token(kafka: Kafka, alice: Kafka, api: Any) -> None:
    """A token request on a connection that authenticated with a token returns DELEGATION_TOKEN_REQUEST_NOT_ALLOWED."""
    user = with_token(kafka, create(alice))
    assert user.request(api()).error_code == ErrorCode.DELEGATION_TOKEN_REQUEST_NOT_ALLOWED


def with_token(kafka: Kafka, made: Any) -> Kafka:
    """Return a client that has authenticated with the token over SCRAM."""
    password = base64.b64encode(bytes(made.hmac)).decode()

    def logged_in() -> Kafka | None:
        user = kafka.login("SASL_PLAINTEXT", made.token_id, "SCRAM-SHA-256", password=password, token=True)
        try:
            user.connection()
        except AuthenticationFailed:
            return None
        return user

    found = eventually(logged_in)
    assert found is not None
    return found


# --- create


@case(CreateDelegationTokenRequest, feature=FEATURE, why=WHY, needs=NEEDS, also=ALL)
def test_create(kafka: Kafka, alice: Kafka) -> None:
    """A new token belongs to the requester, and has an ID, an HMAC, and the broker's expiry time and maximum lifetime."""
    made = create(alice)
    assert (made.error_code, made.principal_type, made.principal_name) == (0, *ALICE)
    limit, period = (
        setting(kafka, f"delegation.token.{name}") for name in ("max.lifetime.ms", "expiry.time.ms")
    )
    assert made.max_timestamp_ms - made.issue_timestamp_ms == limit
    assert made.expiry_timestamp_ms - made.issue_timestamp_ms == min(period, limit)
    assert made.token_id
    assert len(made.hmac) >= 32


@pytest.mark.parametrize("lifetime_ms", [0, -1, -2, AGES_MS])
@case(CreateDelegationTokenRequest, versions="latest", feature=FEATURE, why=WHY, needs=NEEDS, also=ALL)
def test_maximum_lifetime(kafka: Kafka, alice: Kafka, lifetime_ms: int) -> None:
    """A max_lifetime_ms of 0 or less, or above delegation.token.max.lifetime.ms, is replaced by that limit."""
    made = create(alice, lifetime_ms=lifetime_ms)
    limit = setting(kafka, "delegation.token.max.lifetime.ms")
    assert (made.error_code, made.max_timestamp_ms - made.issue_timestamp_ms) == (0, limit)


@case(CreateDelegationTokenRequest, feature=FEATURE, why=WHY, needs=NEEDS, also=ALL)
def test_short_lifetime(alice: Kafka) -> None:
    """A max_lifetime_ms below delegation.token.expiry.time.ms also limits the token's expiry time."""
    made = create(alice, lifetime_ms=60_000)
    assert made.max_timestamp_ms - made.issue_timestamp_ms == 60_000
    assert made.expiry_timestamp_ms == made.max_timestamp_ms


@case(
    CreateDelegationTokenRequest,
    feature=FEATURE,
    why="KafkaApis.handleCreateTokenRequest",
    needs=NEEDS,
    also=ALL,
)
def test_renewers_are_users(alice: Kafka) -> None:
    """A renewer whose principal type is not User returns INVALID_PRINCIPAL_TYPE and no token."""
    made = create(alice, ("Group", "staff"))
    assert made.error_code == ErrorCode.INVALID_PRINCIPAL_TYPE
    assert (made.issue_timestamp_ms, made.token_id, bytes(made.hmac)) == (-1, "", b"")


@case(CreateDelegationTokenRequest, versions="3+", feature=FEATURE, why="KIP-373", needs=NEEDS, also=ALL)
def test_token_for_another_owner(alice: Kafka) -> None:
    """An authorized user can create a token for another owner from v3, and the response names both owner and requester."""
    values = {"owner_principal_type": "User", "owner_principal_name": "bob", "max_lifetime_ms": 60_000}
    made = alice.request(make(CreateDelegationTokenRequest, values))
    assert (made.error_code, made.principal_type, made.principal_name) == (0, *BOB)
    assert (made.token_requester_principal_type, made.token_requester_principal_name) == ALICE


@case(CreateDelegationTokenRequest, versions="latest", feature=FEATURE, why=WHY, needs=NEEDS, also=ALL)
def test_two_tokens(alice: Kafka) -> None:
    """Two tokens of the same user have different IDs and different HMACs."""
    first, second = create(alice), create(alice)
    assert first.token_id != second.token_id
    assert bytes(first.hmac) != bytes(second.hmac)


# --- renew and expire


@case(RenewDelegationTokenRequest, feature=FEATURE, why=WHY, needs=NEEDS, also=ALL)
def test_renew(alice: Kafka) -> None:
    """The owner can renew a token for a given period, which is capped at the token's maximum lifetime. Kafka 4.x also
    caps it at delegation.token.expiry.time.ms.
    """
    made = create(alice)
    soon, late = renew(alice, made.hmac, 60_000), renew(alice, made.hmac, AGES_MS)
    assert (soon.error_code, late.error_code) == (0, 0)
    assert 60_000 <= soon.expiry_timestamp_ms - made.issue_timestamp_ms < 120_000
    assert soon.expiry_timestamp_ms < late.expiry_timestamp_ms <= made.max_timestamp_ms
    assert late.expiry_timestamp_ms == made.max_timestamp_ms or alice.line != "3.9"


@case(RenewDelegationTokenRequest, feature=FEATURE, why=WHY, needs=NEEDS, also=ALL)
def test_renewer(alice: Kafka, bob: Kafka) -> None:
    """A listed renewer can renew and expire a token. Any other non-owner gets DELEGATION_TOKEN_OWNER_MISMATCH."""
    with_bob, without = create(alice, BOB), create(alice)
    assert renew(bob, with_bob.hmac).error_code == 0
    assert renew(bob, without.hmac).error_code == ErrorCode.DELEGATION_TOKEN_OWNER_MISMATCH
    assert expire(bob, without.hmac).error_code == ErrorCode.DELEGATION_TOKEN_OWNER_MISMATCH
    assert expire(bob, with_bob.hmac).error_code == 0


@case(
    RenewDelegationTokenRequest, ExpireDelegationTokenRequest, feature=FEATURE, why=WHY, needs=NEEDS, also=ALL
)
def test_unknown_token(alice: Kafka, api: Any) -> None:
    """An unknown HMAC returns DELEGATION_TOKEN_NOT_FOUND."""
    assert alice.request(api(hmac=b"nobody's")).error_code == ErrorCode.DELEGATION_TOKEN_NOT_FOUND


@case(ExpireDelegationTokenRequest, feature=FEATURE, why=WHY, needs=NEEDS, also=ALL)
def test_expire_later(alice: Kafka) -> None:
    """A non-negative expiry period sets the token's expiry time, capped at its maximum lifetime."""
    made = create(alice)
    late, soon = expire(alice, made.hmac, AGES_MS), expire(alice, made.hmac, 60_000)
    assert (late.error_code, late.expiry_timestamp_ms) == (0, made.max_timestamp_ms)
    assert 60_000 <= soon.expiry_timestamp_ms - made.issue_timestamp_ms < 120_000


@case(ExpireDelegationTokenRequest, feature=FEATURE, why=WHY, needs=NEEDS, also=ALL)
def test_expire_now(alice: Kafka) -> None:
    """A negative expiry period removes the token immediately."""
    made = create(alice)
    assert expire(alice, made.hmac, -1).error_code == 0
    eventually(lambda: made.token_id not in tokens(alice))
    assert renew(alice, made.hmac).error_code == ErrorCode.DELEGATION_TOKEN_NOT_FOUND


# --- describe


@case(DescribeDelegationTokenRequest, feature=FEATURE, why=WHY, needs=NEEDS, also=ALL)
def test_describe(alice: Kafka) -> None:
    """The owner can describe a token and gets its HMAC, timestamps and renewers."""
    made = create(alice, BOB)
    row = tokens(alice)[made.token_id]
    assert (row.principal_type, row.principal_name, bytes(row.hmac)) == (*ALICE, bytes(made.hmac))
    assert (row.issue_timestamp, row.max_timestamp) == (made.issue_timestamp_ms, made.max_timestamp_ms)
    assert [(each.principal_type, each.principal_name) for each in row.renewers] == [BOB]


@case(DescribeDelegationTokenRequest, feature=FEATURE, why=WHY, needs=NEEDS, also=ALL)
def test_describe_by_owner(alice: Kafka) -> None:
    """A list of owners selects only their tokens, and an empty list selects none."""
    made = create(alice)
    assert made.token_id in tokens(alice, ALICE)
    assert made.token_id not in tokens(alice, BOB)
    assert tokens(alice, all_owners=False) == {}


# --- authentication


@case(CreateDelegationTokenRequest, versions="latest", feature=FEATURE, why="KIP-48", needs=NEEDS, also=ALL)
def test_authenticate(kafka: Kafka, alice: Kafka) -> None:
    """A client can authenticate over SCRAM with a token's ID and HMAC."""
    user = with_token(kafka, create(alice))
    assert user.topic().partitions == 1


@case(CreateDelegationTokenRequest, versions="latest", feature=FEATURE, why="KIP-48", needs=NEEDS, also=ALL)
def test_authenticate_with_the_wrong_hmac(kafka: Kafka, alice: Kafka) -> None:
    """Token authentication with the wrong HMAC returns SASL_AUTHENTICATION_FAILED."""
    made = create(alice)
    with_token(kafka, made)
    login = kafka.login("SASL_PLAINTEXT", made.token_id, "SCRAM-SHA-256", password="wrong", token=True)
    with pytest.raises(AuthenticationFailed) as refused:
        login.connection()
    assert refused.value.code == ErrorCode.SASL_AUTHENTICATION_FAILED


@case(DescribeDelegationTokenRequest, versions="3+", feature=FEATURE, why="KIP-373", needs=NEEDS, also=ALL)
def test_described_expiry_and_requester(kafka: Kafka, alice: Kafka) -> None:
    """The broker describes a token with its requester as well as its expiry time, in v3 and later."""
    made = create(alice)
    (found,) = (
        each
        for each in alice.request(DescribeDelegationTokenRequest(owners=None)).tokens
        if each.token_id == made.token_id
    )
    assert (found.token_requester_principal_type, found.token_requester_principal_name) == ALICE
    assert found.expiry_timestamp == made.expiry_timestamp_ms


@case(RenewDelegationTokenRequest, versions="latest", feature=FEATURE, why=WHY, needs=NEEDS, also=ALL)
def test_shortest_renewal(alice: Kafka) -> None:
    """A renewal for 1 ms sets that period, and not the broker's default."""
    made = create(alice)
    renewed = renew(alice, made.hmac, 1)
    assert renewed.error_code == 0
    assert renewed.expiry_timestamp_ms - made.issue_timestamp_ms < 60_000
