"""The four delegation token APIs: who may create tokens for which owner, and who may describe them."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import pytest

from pykbroker.api.security.operations import AclOperation, ResourceType
from pykbroker.core.security.principals import ANONYMOUS, Principal
from pykbroker.core.security.tokens import TokenLifetimes
from pykbroker.server.net.connection import Connection
from pykbroker.server.security.tokens import DelegationTokenManager
from tests.support.handlers.controller_broker import ControllerClient, controller_client
from tests.support.handlers.handler_client import versions_of
from wire.errors import ErrorCode
from wire.messages.create_delegation_token import CreatableRenewers
from wire.messages.describe_delegation_token import DescribeDelegationTokenOwner

ALICE, BOB, CAROL = (Principal("User", name) for name in ("alice", "bob", "carol"))
TOKEN_APIS = (
    "CreateDelegationToken",
    "RenewDelegationToken",
    "ExpireDelegationToken",
    "DescribeDelegationToken",
)


class FakeAuthorizer:
    """An authorizer that allows only the listed operations."""

    def __init__(self, *allowed: tuple[Principal, AclOperation, ResourceType, str]) -> None:
        self.allowed = allowed

    def allows(self, client: Connection, operation: AclOperation, kind: ResourceType, name: str) -> bool:
        return (client.principal, operation, kind, name) in self.allowed


@asynccontextmanager
async def token_client(directory: Path, principal: Principal = ALICE) -> AsyncIterator[ControllerClient]:
    """Yield a client that is authenticated as `principal`, on a broker with delegation tokens enabled."""
    async with controller_client(directory) as client:
        cluster = client.broker
        tokens = DelegationTokenManager(
            cluster.store, cluster.clock, b"key", TokenLifetimes(10_000, 2_000), 60_000
        )
        await tokens.load()
        client.broker.tokens, client.connection.principal = tokens, principal
        yield client


async def create(client: ControllerClient, version: int = 3, *renewers: Principal, **fields: Any) -> Any:
    rows = [
        CreatableRenewers(principal_type=each.principal_type, principal_name=each.name) for each in renewers
    ]
    return await client.call(
        "CreateDelegationToken", version, **{"max_lifetime_ms": -1, "renewers": rows} | fields
    )


async def described_token_ids(client: ControllerClient, *owners: Principal) -> list[str]:
    """Return the IDs of the tokens that the client may describe, filtered by owner if any are given."""
    rows = [
        DescribeDelegationTokenOwner(principal_type=each.principal_type, principal_name=each.name)
        for each in owners
    ]
    response = await client.call("DescribeDelegationToken", 3, owners=rows or None)
    assert response.error_code == 0
    return [each.token_id for each in response.tokens]


@pytest.mark.parametrize("version", versions_of("CreateDelegationToken"))
async def test_token_is_created_renewed_described_and_expired_in_every_version(
    tmp_path: Path, version: int
) -> None:
    async with token_client(tmp_path) as client:
        created = await create(client, version, BOB)
        now_ms = client.broker.clock.now_ms()
        assert (created.error_code, created.principal_type, created.principal_name) == (0, "User", "alice")
        assert (created.issue_timestamp_ms, created.expiry_timestamp_ms, created.max_timestamp_ms) == (
            now_ms,
            now_ms + 2_000,
            now_ms + 10_000,
        )
        older = min(version, 2)
        renewed = await client.call("RenewDelegationToken", older, hmac=created.hmac, renew_period_ms=5_000)
        assert (renewed.error_code, renewed.expiry_timestamp_ms) == (0, now_ms + 5_000)
        described = await client.call("DescribeDelegationToken", version, owners=None)
        (row,) = described.tokens
        assert (row.token_id, bytes(row.hmac), row.expiry_timestamp) == (
            created.token_id,
            bytes(created.hmac),
            now_ms + 5_000,
        )
        assert [(each.principal_type, each.principal_name) for each in row.renewers] == [("User", "bob")]
        expired = await client.call(
            "ExpireDelegationToken", older, hmac=created.hmac, expiry_time_period_ms=-1
        )
        assert (expired.error_code, expired.expiry_timestamp_ms) == (0, now_ms)
        assert await described_token_ids(client) == []


@pytest.mark.parametrize("name", TOKEN_APIS)
@pytest.mark.parametrize(
    "principal",
    [ANONYMOUS, ALICE._replace(token_authenticated=True)],
    ids=["anonymous", "token-authenticated"],
)
async def test_anonymous_and_token_authenticated_clients_are_not_allowed(
    tmp_path: Path, name: str, principal: Principal
) -> None:
    async with token_client(tmp_path, principal) as client:
        for version in versions_of(name):
            response = await client.call(name, version)
            assert response.error_code == ErrorCode.DELEGATION_TOKEN_REQUEST_NOT_ALLOWED
        client.broker.tokens = None
        assert (await client.call(name, 1)).error_code == ErrorCode.DELEGATION_TOKEN_REQUEST_NOT_ALLOWED


@pytest.mark.parametrize("name", TOKEN_APIS)
async def test_token_requests_fail_without_a_secret_key(tmp_path: Path, name: str) -> None:
    async with token_client(tmp_path) as client:
        client.broker.tokens = None
        response = await client.call(name, 2)
        assert response.error_code == ErrorCode.DELEGATION_TOKEN_AUTH_DISABLED


async def test_error_response_contains_no_token_data(tmp_path: Path) -> None:
    async with token_client(tmp_path) as client:
        created = await create(client, 3, Principal("Group", "staff"))
        assert created.error_code == ErrorCode.INVALID_PRINCIPAL_TYPE
        assert (created.principal_name, created.issue_timestamp_ms, created.expiry_timestamp_ms) == (
            "alice",
            -1,
            -1,
        )
        assert (created.token_id, bytes(created.hmac)) == ("", b"")
        unknown = await client.call("RenewDelegationToken", 2, hmac=b"nobody's", renew_period_ms=1)
        assert (unknown.error_code, unknown.expiry_timestamp_ms) == (
            ErrorCode.DELEGATION_TOKEN_NOT_FOUND,
            -1,
        )


async def test_token_for_another_owner_requires_create_tokens_permission(tmp_path: Path) -> None:
    async with token_client(tmp_path) as client:
        for_bob = {"owner_principal_type": "User", "owner_principal_name": "bob"}
        client.broker.client_authorizer = FakeAuthorizer()
        rejected = await create(client, **for_bob)
        assert rejected.error_code == ErrorCode.DELEGATION_TOKEN_AUTHORIZATION_FAILED
        assert (await create(client)).error_code == 0  # Its own token needs no ACL.
        client.broker.client_authorizer = FakeAuthorizer(
            (ALICE, AclOperation.CREATE_TOKENS, ResourceType.USER, "User:bob")
        )
        created = await create(client, **for_bob)
        assert (created.error_code, created.principal_name, created.token_requester_principal_name) == (
            0,
            "bob",
            "alice",
        )


async def test_describe_returns_only_owned_renewable_or_authorized_tokens(tmp_path: Path) -> None:
    async with token_client(tmp_path) as client:
        own, with_bob = [(await create(client, 3, *renewers)).token_id for renewers in ((), (BOB,))]
        assert sorted(await described_token_ids(client)) == sorted([own, with_bob])
        assert await described_token_ids(client, BOB) == [with_bob]
        client.broker.client_authorizer = FakeAuthorizer()
        client.connection.principal = BOB
        assert await described_token_ids(client) == [with_bob]
        client.connection.principal = CAROL
        assert await described_token_ids(client, ALICE) == []
        client.broker.client_authorizer = FakeAuthorizer(
            (CAROL, AclOperation.DESCRIBE, ResourceType.DELEGATION_TOKEN, own)
        )
        assert await described_token_ids(client) == [own]
        client.broker.client_authorizer = FakeAuthorizer(
            (CAROL, AclOperation.DESCRIBE_TOKENS, ResourceType.USER, "User:alice")
        )
        assert len(await described_token_ids(client, ALICE)) == 2


async def test_empty_owner_list_matches_no_tokens(tmp_path: Path) -> None:
    """Only a null list matches all owners."""
    async with token_client(tmp_path) as client:
        await create(client)
        response = await client.call("DescribeDelegationToken", 3, owners=[])
        assert (response.error_code, list(response.tokens)) == (0, [])


async def test_many_tokens_are_all_described(tmp_path: Path) -> None:
    """A response this large is built in a worker thread."""
    async with token_client(tmp_path) as client:
        created = {(await create(client)).token_id for _ in range(101)}
        assert set(await described_token_ids(client)) == created
