"""AlterUserScramCredentials and DescribeUserScramCredentials, and the znode format that Kafka shares."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest

from pykbroker.core.security.scram import parse_credential, salted_password, stored_credential
from tests.support.handlers.controller_broker import ControllerClient, controller_client
from wire.errors import ErrorCode
from wire.messages.alter_user_scram_credentials import ScramCredentialDeletion, ScramCredentialUpsertion
from wire.messages.describe_user_scram_credentials import UserName

NAMES = {1: "SCRAM-SHA-256", 2: "SCRAM-SHA-512"}


def upsertion(name: str, mechanism: int = 1, **fields: Any) -> Any:
    salted = salted_password(NAMES[mechanism], "a password", b"salt", 4096)
    given = {"iterations": 4096, "salt": b"salt", "salted_password": salted} | fields
    return ScramCredentialUpsertion(name=name, mechanism=mechanism, **given)


def deletion(name: str, mechanism: int = 1) -> Any:
    return ScramCredentialDeletion(name=name, mechanism=mechanism)


async def alter(client: ControllerClient, upsertions: Any = (), deletions: Any = ()) -> dict[str, int]:
    response = await client.call(
        "AlterUserScramCredentials", 0, upsertions=list(upsertions), deletions=list(deletions)
    )
    return {row.user: row.error_code for row in response.results}


async def test_credentials_are_stored_in_kafkas_format(tmp_path: Path) -> None:
    async with controller_client(tmp_path) as client:
        assert await alter(client, [upsertion("Ann Lee"), upsertion("Ann Lee", 2)]) == {"Ann Lee": 0}
        stored = json.loads(await client.broker.data("/config/users/Ann%20Lee") or b"")
        assert stored == {
            "version": 1,
            "config": {name: stored_credential("a password", name, b"salt") for name in NAMES.values()},
        }
        parts = [part.partition("=")[0] for part in stored["config"]["SCRAM-SHA-256"].split(",")]
        assert parts == ["salt", "stored_key", "server_key", "iterations"]


async def test_changing_credentials_keeps_the_users_quotas(tmp_path: Path) -> None:
    async with controller_client(tmp_path) as client:
        quota = {"producer_byte_rate": "1000"}
        await client.broker.controller.configs.change("users/ann", lambda _: quota)
        await alter(client, [upsertion("ann")])
        assert await alter(client, deletions=[deletion("ann")]) == {"ann": 0}
        assert client.broker.image.config("users/ann") == quota
        response = await client.call("DescribeUserScramCredentials", 0, users=[UserName(name="ann")])
        assert [row.error_code for row in response.results] == [ErrorCode.RESOURCE_NOT_FOUND]


@pytest.mark.parametrize(
    ("row", "code"),
    [
        (upsertion("ann", iterations=4095), ErrorCode.UNACCEPTABLE_CREDENTIAL),
        (upsertion("ann", iterations=16385), ErrorCode.UNACCEPTABLE_CREDENTIAL),
        (upsertion("ann", salt=b""), ErrorCode.UNACCEPTABLE_CREDENTIAL),
        (upsertion("ann", salted_password=b"short"), ErrorCode.UNACCEPTABLE_CREDENTIAL),
        (upsertion(""), ErrorCode.UNACCEPTABLE_CREDENTIAL),
        (ScramCredentialUpsertion(name="ann", mechanism=3), ErrorCode.UNSUPPORTED_SASL_MECHANISM),
    ],
)
async def test_invalid_credential_does_not_affect_other_users(
    tmp_path: Path, row: Any, code: ErrorCode
) -> None:
    async with controller_client(tmp_path) as client:
        assert await alter(client, [row, upsertion("bob")]) == {row.name: code, "bob": 0}
        assert list(client.broker.image.configs) == ["users/bob"]


async def test_changes_to_one_user_are_atomic(tmp_path: Path) -> None:
    async with controller_client(tmp_path) as client:
        assert await alter(client, [upsertion("ann")], [deletion("ann", 2)]) == {
            "ann": ErrorCode.RESOURCE_NOT_FOUND
        }
        assert await alter(client, [upsertion("ann")], [deletion("ann")]) == {
            "ann": ErrorCode.DUPLICATE_RESOURCE
        }
        assert not client.broker.image.configs


async def test_describe_lists_mechanisms_and_iterations_of_all_valid_credentials(tmp_path: Path) -> None:
    async with controller_client(tmp_path) as client:
        await alter(client, [upsertion("ann, once=twice"), upsertion("bob", 2)])
        await client.broker.controller.configs.change("users/carl", lambda _: {"SCRAM-SHA-256": "garbage"})
        response = await client.call("DescribeUserScramCredentials", 0, users=None)
        found = {
            row.user: [(i.mechanism, i.iterations) for i in row.credential_infos] for row in response.results
        }
        assert found == {"ann, once=twice": [(1, 4096)], "bob": [(2, 4096)]}


def test_stored_credential_is_parsed_and_its_repr_hides_the_keys() -> None:
    text = stored_credential("a password", "SCRAM-SHA-256", b"salt", 5000)
    credential = parse_credential(text)
    assert (credential.salt, credential.iterations) == (b"salt", 5000)
    assert repr(credential) == "<SCRAM credential of 5000 iterations>"


@pytest.mark.parametrize(
    "text", ["", "planted", "salt=planted", "salt=,stored_key=,server_key=,iterations=1"]
)
def test_invalid_stored_credential_is_not_quoted_in_the_error(text: str) -> None:
    with pytest.raises(ValueError, match="not a valid SCRAM credential") as caught:
        parse_credential(text)
    assert "planted" not in str(caught.value)
