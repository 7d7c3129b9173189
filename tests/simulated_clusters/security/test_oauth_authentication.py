"""Authentication with OAuth tokens from an identity provider, and with delegation tokens."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

import pytest
import trio

from pykbroker.config.broker import BrokerConfig
from pykbroker.config.listener_settings import ListenerSettings
from pykbroker.core.security.tokens import password_of
from pykbroker.credentials.sasl_credentials import SaslCredentials, password_credentials
from pykbroker.server.peers.peer import Unreachable
from pykbroker.server.peers.sasl_authentication import authenticate, inter_broker_credentials
from pykbroker.testing.simulated.client import Client
from pykbroker.testing.simulated.world import MemoryWorld
from tests.support.identity_provider import AUDIENCE, ISSUER, TOKEN_LIFETIME_S, IdentityProvider
from tests.support.world.cluster import Cluster
from tests.support.world.decorators import in_world
from wire.errors import ErrorCode

SETTINGS = {
    "listeners": "PLAINTEXT://b{id}:9092,SASL_PLAINTEXT://b{id}:9093",
    "sasl.enabled.mechanisms": "OAUTHBEARER,SCRAM-SHA-256",
    "sasl.oauthbearer.jwks.endpoint.url": "http://localhost:8080/keys",
    "sasl.oauthbearer.expected.issuer": ISSUER,
    "sasl.oauthbearer.expected.audience": AUDIENCE,
    "delegation.token.secret.key": "of all brokers",
}
CLIENTS = {
    "sasl.oauthbearer.token.endpoint.url": "http://localhost:8080/token",
    "sasl.oauthbearer.client.credentials.client.id": "alice",
    "sasl.oauthbearer.client.credentials.client.secret": "alice-secret",
    "sasl.oauthbearer.scope": "produce",
}


@asynccontextmanager
async def cluster_with_provider(
    world: MemoryWorld, brokers: int = 1, **settings: str
) -> AsyncIterator[tuple[Cluster, IdentityProvider]]:
    """Run a cluster with an identity provider on every host, because brokers use plain HTTP only for localhost."""
    provider = IdentityProvider(lambda: world.clock.now_ms() / 1000, alice="alice-secret")
    async with trio.open_nursery() as nursery:
        for host in ("client", *(f"b{each}" for each in range(brokers))):
            port = world.host(host).world.network.listen("localhost", 8080)
            nursery.start_soon(trio.serve_listeners, provider.serve, [port])
        async with Cluster.running(world, brokers, **SETTINGS | settings) as cluster:
            yield cluster, provider
        nursery.cancel_scope.cancel()


def oauth_credentials(world: MemoryWorld, **settings: str) -> SaslCredentials:
    """Return the credentials with which one broker authenticates to another."""
    given = CLIENTS | {name.replace("_", "."): value for name, value in settings.items()}
    of_listener = ListenerSettings(BrokerConfig(given), "SASL_PLAINTEXT", "OAUTHBEARER")
    return inter_broker_credentials(of_listener, "OAUTHBEARER", world.host("client").world)


async def connect_with(cluster: Cluster, broker_id: int, credentials: SaslCredentials) -> Client:
    """Return an authenticated client, or raise Unreachable."""
    client_world, name = cluster.world.host("client").world, f"b{broker_id}"
    stream = await client_world.network.connect(name, 9093)
    await authenticate(stream, credentials, client_world.threads, name, 9093, "test")
    return Client(stream)


async def create_token(client: Client, **fields: Any) -> Any:
    return await client.request("CreateDelegationToken", max_lifetime_ms=-1, **fields)


@in_world()
async def test_broker_authenticates_with_a_provider_token(world: MemoryWorld) -> None:
    async with cluster_with_provider(world) as (cluster, provider):
        credentials = oauth_credentials(world)
        for _ in range(3):
            async with await connect_with(cluster, 0, credentials) as client:
                token = await create_token(client)
                assert (token.error_code, token.principal_name) == (0, "alice")
        assert provider.requests.count("/token") == 1
        assert provider.forms == [{"grant_type": ["client_credentials"], "scope": ["produce"]}]
        await trio.sleep(TOKEN_LIFETIME_S * 0.9)
        async with await connect_with(cluster, 0, credentials):
            assert provider.requests.count("/token") == 2


@in_world()
async def test_rotated_provider_keys_are_used_at_once(world: MemoryWorld) -> None:
    async with cluster_with_provider(world) as (cluster, provider):
        async with await connect_with(cluster, 0, oauth_credentials(world)):
            await trio.sleep(60)
        provider.rotate_key("second")
        async with await connect_with(cluster, 0, oauth_credentials(world)) as client:
            assert (await create_token(client)).error_code == 0


@in_world()
async def test_authentication_fails_without_a_token(world: MemoryWorld) -> None:
    async with cluster_with_provider(world) as (cluster, provider):
        credentials = oauth_credentials(world, sasl_oauthbearer_client_credentials_client_secret="guessed")
        for _ in range(5):
            with pytest.raises(Unreachable, match="status 401") as rejected:
                await connect_with(cluster, 0, credentials)
            assert "guessed" not in str(rejected.value)
        assert provider.requests.count("/token") == 1  # The client backs off after a failure.


@in_world()
async def test_token_of_another_issuer_is_rejected_with_a_reason(world: MemoryWorld) -> None:
    async with cluster_with_provider(world) as (cluster, provider):
        issue_token = provider.token
        provider.token = lambda user, **claims: issue_token(user, iss="another")
        with pytest.raises(Unreachable, match="unexpected issuer"):
            await connect_with(cluster, 0, oauth_credentials(world))


@in_world()
async def test_delegation_token_authenticates_its_owner_on_every_broker(world: MemoryWorld) -> None:
    async with cluster_with_provider(world, 2) as (cluster, _):
        async with await connect_with(cluster, 0, oauth_credentials(world)) as client:
            token = await create_token(client)
        client_world = world.host("client").world
        password = password_of(bytes(token.hmac))
        credentials = password_credentials(
            "SCRAM-SHA-256", token.token_id, password, client_world.clock, by_token=True
        )
        await cluster.wait_until(
            lambda: all(len(list(each.tokens or ())) == 1 for each in cluster.brokers.values())
        )
        for broker_id in (0, 1):
            async with await connect_with(cluster, broker_id, credentials) as client:
                assert (await client.request("Metadata", topics=None)).controller_id >= 0
                rejected = await create_token(client)
                assert rejected.error_code == ErrorCode.DELEGATION_TOKEN_REQUEST_NOT_ALLOWED
                assert rejected.principal_name == "alice"
        wrong = password_credentials(
            "SCRAM-SHA-256", token.token_id, "guessed", client_world.clock, by_token=True
        )
        without = password_credentials("SCRAM-SHA-256", token.token_id, password, client_world.clock)
        for each in (wrong, without):
            with pytest.raises(Unreachable, match="SASL authentication failed"):
                await connect_with(cluster, 0, each)
        async with await connect_with(cluster, 0, oauth_credentials(world)) as client:
            await client.request("ExpireDelegationToken", hmac=bytes(token.hmac), expiry_time_period_ms=-1)
        with pytest.raises(Unreachable, match="SASL authentication failed"):
            await connect_with(cluster, 0, credentials)


@in_world()
async def test_brokers_replicate_with_provider_tokens(world: MemoryWorld) -> None:
    inter_broker = {
        "security.inter.broker.protocol": "SASL_PLAINTEXT",
        "sasl.mechanism.inter.broker.protocol": "OAUTHBEARER",
    }
    async with cluster_with_provider(world, 3, **SETTINGS | CLIENTS | inter_broker) as (cluster, provider):
        await cluster.create_topic("orders", replicas=3)
        await cluster.produce("orders", b"one")
        await cluster.wait_until_in_sync("orders")
        assert provider.requests.count("/token") <= 3  # Each broker requested at most one token.
        await trio.sleep(2 * TOKEN_LIFETIME_S)  # The tokens expire, and the brokers re-authenticate.
        offset = await cluster.produce("orders", b"two")
        await cluster.wait_until_in_sync("orders")
        assert await cluster.consume("orders", offset) == [b"two"]
