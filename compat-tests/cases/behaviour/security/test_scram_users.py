"""DescribeUserScramCredentials and AlterUserScramCredentials (KIP-554)."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import pytest

from pykbroker_conformance.frame import ClusterChanges, Kafka, case, eventually
from wire.errors import ErrorCode
from wire.messages.alter_user_scram_credentials import (
    AlterUserScramCredentialsRequest,
    ScramCredentialDeletion,
    ScramCredentialUpsertion,
)
from wire.messages.describe_user_scram_credentials import DescribeUserScramCredentialsRequest, UserName

FEATURE = "SCRAM users"
WHY = "KIP-554; ScramControlManager"
ALSO = (AlterUserScramCredentialsRequest, DescribeUserScramCredentialsRequest)
SHA_256, SHA_512 = 1, 2


def upsertion(user: str, mechanism: int = SHA_256, iterations: int = 4096) -> Any:
    password = bytes(32 * mechanism)
    return ScramCredentialUpsertion(
        name=user, mechanism=mechanism, iterations=iterations, salt=b"salt", salted_password=password
    )


def deletion(user: str, mechanism: int = SHA_256) -> Any:
    return ScramCredentialDeletion(name=user, mechanism=mechanism)


def alter(kafka: Kafka, *rows: Any) -> dict[str, int]:
    """Send the upsertions and deletions in one request and return each user's error code."""
    deletions = [row for row in rows if isinstance(row, ScramCredentialDeletion.cls)]
    upsertions = [row for row in rows if isinstance(row, ScramCredentialUpsertion.cls)]
    response = kafka.request(AlterUserScramCredentialsRequest(deletions=deletions, upsertions=upsertions))
    codes = {row.user: row.error_code for row in response.results}
    assert len(codes) == len(response.results), "the response lists a user more than once"
    return codes


def describe(kafka: Kafka, *users: str) -> dict[str, Any]:
    """Return the DescribeUserScramCredentials results, keyed by user name."""
    response = kafka.request(
        DescribeUserScramCredentialsRequest(users=[UserName(name=user) for user in users])
    )
    assert response.error_code == 0
    return {row.user: row for row in response.results}


def credentials(row: Any) -> set[tuple[int, int]]:
    return {(info.mechanism, info.iterations) for info in row.credential_infos}


@contextmanager
def user_with(kafka: Kafka, *mechanisms: int) -> Iterator[str]:
    user = kafka.name("user")
    for mechanism in mechanisms:
        assert alter(kafka, upsertion(user, mechanism)) == {user: 0}
    eventually(lambda: len(describe(kafka, user)[user].credential_infos) == len(mechanisms))
    yield user
    for mechanism in (SHA_256, SHA_512):
        alter(kafka, deletion(user, mechanism))


@case(AlterUserScramCredentialsRequest, feature=FEATURE, why=WHY, also=ALSO)
def test_upsert(kafka: Kafka) -> None:
    """A user can have one credential per SCRAM mechanism, and each is described with its iteration count."""
    with user_with(kafka, SHA_256, SHA_512) as user:
        row = describe(kafka, user)[user]
        assert row.error_code == 0
        assert credentials(row) == {(SHA_256, 4096), (SHA_512, 4096)}


@case(AlterUserScramCredentialsRequest, feature=FEATURE, why=WHY, also=ALSO)
def test_upsert_again(kafka: Kafka) -> None:
    """An upsertion replaces the user's credential for that mechanism and keeps the other one."""
    with user_with(kafka, SHA_256, SHA_512) as user:
        assert alter(kafka, upsertion(user, SHA_256, 8192)) == {user: 0}
        eventually(lambda: credentials(describe(kafka, user)[user]) == {(SHA_256, 8192), (SHA_512, 4096)})


@case(AlterUserScramCredentialsRequest, feature=FEATURE, why=WHY, also=ALSO)
def test_delete(kafka: Kafka) -> None:
    """A deletion removes one credential. After the last one is removed, describing the user returns RESOURCE_NOT_FOUND."""
    with user_with(kafka, SHA_256, SHA_512) as user:
        assert alter(kafka, deletion(user, SHA_256)) == {user: 0}
        eventually(lambda: credentials(describe(kafka, user)[user]) == {(SHA_512, 4096)})
        assert alter(kafka, deletion(user, SHA_512)) == {user: 0}
        eventually(lambda: describe(kafka, user)[user].error_code == ErrorCode.RESOURCE_NOT_FOUND)


@case(AlterUserScramCredentialsRequest, feature=FEATURE, why=WHY, also=ALSO)
def test_delete_unknown_credential(kafka: Kafka) -> None:
    """Deleting a credential that does not exist returns RESOURCE_NOT_FOUND, whether or not the user exists."""
    stranger = kafka.name("user")
    with user_with(kafka, SHA_256) as user:
        assert alter(kafka, deletion(user, SHA_512)) == {user: ErrorCode.RESOURCE_NOT_FOUND}
    assert alter(kafka, deletion(stranger)) == {stranger: ErrorCode.RESOURCE_NOT_FOUND}


@pytest.mark.parametrize("iterations", [4095, 16385, 0, -1, 2**31 - 1])
@case(AlterUserScramCredentialsRequest, feature=FEATURE, why="ScramControlManager; ScramMechanism")
def test_iterations(kafka: Kafka, iterations: int) -> None:
    """An iteration count below 4096 or above 16384 returns UNACCEPTABLE_CREDENTIAL."""
    user = kafka.name("user")
    assert alter(kafka, upsertion(user, SHA_256, iterations)) == {user: ErrorCode.UNACCEPTABLE_CREDENTIAL}


@case(AlterUserScramCredentialsRequest, feature=FEATURE, why="ScramControlManager", also=ALSO)
def test_most_iterations(kafka: Kafka) -> None:
    """The broker accepts an iteration count of 16384."""
    with user_with(kafka, SHA_256) as user:
        assert alter(kafka, upsertion(user, SHA_256, 16384)) == {user: 0}


@pytest.mark.parametrize("make", [upsertion, deletion], ids=["upsert", "delete"])
@pytest.mark.parametrize("mechanism", [0, 3, 127, -1])
@case(AlterUserScramCredentialsRequest, feature=FEATURE, why=WHY)
def test_unknown_mechanism(kafka: Kafka, make: Any, mechanism: int) -> None:
    """An unknown mechanism returns UNSUPPORTED_SASL_MECHANISM."""
    user = kafka.name("user")
    row = make(user)
    row.mechanism = mechanism
    assert alter(kafka, row) == {user: ErrorCode.UNSUPPORTED_SASL_MECHANISM}


@pytest.mark.parametrize("make", [upsertion, deletion], ids=["upsert", "delete"])
@case(AlterUserScramCredentialsRequest, feature=FEATURE, why=WHY, needs=(ClusterChanges(),))
def test_no_name(kafka: Kafka, make: Any) -> None:
    """An empty user name returns UNACCEPTABLE_CREDENTIAL."""
    assert alter(kafka, make("")) == {"": ErrorCode.UNACCEPTABLE_CREDENTIAL}


@pytest.mark.parametrize("first", [upsertion, deletion], ids=["upsert", "delete"])
@pytest.mark.parametrize("second", [upsertion, deletion], ids=["upsert", "delete"])
@case(AlterUserScramCredentialsRequest, feature=FEATURE, why=WHY, also=ALSO)
def test_twice_in_a_request(kafka: Kafka, first: Any, second: Any) -> None:
    """Two changes to the same user and mechanism return a single DUPLICATE_RESOURCE result and change nothing."""
    with user_with(kafka, SHA_256) as user:
        assert alter(kafka, first(user), second(user)) == {user: ErrorCode.DUPLICATE_RESOURCE}
        assert credentials(describe(kafka, user)[user]) == {(SHA_256, 4096)}


@case(
    AlterUserScramCredentialsRequest,
    feature=FEATURE,
    why="ScramControlManager",
    line="4.x",
    also=ALSO,
    differs="two-scram-mechanisms",
)
def test_two_mechanisms_in_a_request(kafka: Kafka) -> None:
    """Upserting two mechanisms for one user stores both, as in ZooKeeper mode, or neither with DUPLICATE_RESOURCE."""
    user = kafka.name("user")
    codes = alter(kafka, upsertion(user, SHA_256), upsertion(user, SHA_512))
    if codes == {user: 0}:
        eventually(lambda: credentials(describe(kafka, user)[user]) == {(SHA_256, 4096), (SHA_512, 4096)})
        assert alter(kafka, deletion(user, SHA_256), deletion(user, SHA_512)) == {user: 0}
    else:
        assert codes == {user: ErrorCode.DUPLICATE_RESOURCE}
        assert describe(kafka, user)[user].error_code == ErrorCode.RESOURCE_NOT_FOUND


@case(AlterUserScramCredentialsRequest, feature=FEATURE, why=WHY, also=ALSO)
def test_errors_are_per_entry(kafka: Kafka) -> None:
    """An error for one user does not affect the other users in the request."""
    bad = kafka.name("user")
    with user_with(kafka, SHA_256) as user:
        codes = alter(kafka, upsertion(bad, SHA_256, 1), upsertion(user, SHA_256, 5000))
        assert codes == {bad: ErrorCode.UNACCEPTABLE_CREDENTIAL, user: 0}


@case(AlterUserScramCredentialsRequest, feature=FEATURE, why=WHY)
def test_no_rows(kafka: Kafka) -> None:
    """A request with no changes gets a response with no results."""
    assert alter(kafka) == {}


@case(DescribeUserScramCredentialsRequest, feature=FEATURE, why=WHY)
def test_describe_unknown(kafka: Kafka) -> None:
    """An unknown user returns RESOURCE_NOT_FOUND with an error message, and there is no top-level error."""
    user = kafka.name("user")
    row = describe(kafka, user)[user]
    assert (row.error_code, list(row.credential_infos)) == (ErrorCode.RESOURCE_NOT_FOUND, [])
    assert row.error_message


@case(DescribeUserScramCredentialsRequest, feature=FEATURE, why=WHY)
def test_describe_no_name(kafka: Kafka) -> None:
    """Describing an empty user name returns RESOURCE_NOT_FOUND."""
    assert describe(kafka, "")[""].error_code == ErrorCode.RESOURCE_NOT_FOUND


@case(DescribeUserScramCredentialsRequest, feature=FEATURE, why=WHY, also=ALSO)
def test_describe_twice(kafka: Kafka) -> None:
    """A duplicate user returns DUPLICATE_RESOURCE without affecting the other users."""
    with user_with(kafka, SHA_256) as twice, user_with(kafka, SHA_256) as once:
        rows = describe(kafka, twice, twice, once)
        assert {user: row.error_code for user, row in rows.items()} == {
            twice: ErrorCode.DUPLICATE_RESOURCE,
            once: 0,
        }


@pytest.mark.parametrize("users", [None, []], ids=["null", "empty"])
@case(DescribeUserScramCredentialsRequest, feature=FEATURE, why=WHY, also=ALSO)
def test_describe_all(kafka: Kafka, users: list[Any] | None) -> None:
    """A null or empty user list returns all users."""
    with user_with(kafka, SHA_512) as user:
        response = kafka.request(DescribeUserScramCredentialsRequest(users=users))
        assert response.error_code == 0
        rows = {row.user: row for row in response.results}
        assert credentials(rows[user]) == {(SHA_512, 4096)}


@case(AlterUserScramCredentialsRequest, feature=FEATURE, why=WHY, also=ALSO, needs=(ClusterChanges(),))
def test_invalid_change_is_reported_before_a_repetition(kafka: Kafka) -> None:
    """A user with an invalid change and further changes gets the error of the invalid one, not DUPLICATE_RESOURCE."""
    user = kafka.name("user")
    assert alter(kafka, deletion(user, 0), deletion(user)) == {user: ErrorCode.UNSUPPORTED_SASL_MECHANISM}
    assert alter(kafka, deletion(""), deletion("")) == {"": ErrorCode.UNACCEPTABLE_CREDENTIAL}
