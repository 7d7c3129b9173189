"""Refreshing the cached keys of an identity provider, on virtual time."""

from __future__ import annotations

import json
from collections.abc import Awaitable, Callable, Iterable

import pytest
import trio
from cryptography.hazmat.primitives.asymmetric import ed25519
from jwt.algorithms import OKPAlgorithm

from pykbroker.base.web.url_fetch import DocumentUrl
from pykbroker.server.security.jwks import REFRESH_TIMEOUT_S, JwksCache, RefreshPolicy
from tests.support.seeds import seeded_world

JWKS_URL = DocumentUrl("http", "localhost", 8080, "/keys")
HOURLY = RefreshPolicy(3_600_000, 100, 10_000)


class Provider:
    """A JWKS endpoint that serves keys with the IDs in `names`, or closes the connection if that is None."""

    def __init__(self, *names: str) -> None:
        self.names: Iterable[str] | None = names
        self.requests = 0
        self.delay_s = 0

    async def serve(self, stream: trio.abc.Stream) -> None:
        async with stream:
            await stream.receive_some()
            self.requests += 1
            await trio.sleep(self.delay_s)
            if self.names is not None:
                body = json.dumps({"keys": [key(name) for name in self.names]}).encode()
                await stream.send_all(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n" % len(body) + body)


def key(name: str) -> dict[str, object]:
    public = ed25519.Ed25519PrivateKey.generate().public_key()
    return {**OKPAlgorithm.to_jwk(public, as_dict=True), "kid": name}


def with_keys(
    provider: Provider,
    test: Callable[[JwksCache], Awaitable[None]],
    policy: RefreshPolicy = HOURLY,
) -> None:
    world = seeded_world()

    async def main() -> None:
        host = world.host("broker").world
        keys = JwksCache(JWKS_URL, host, policy)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(trio.serve_listeners, provider.serve, [host.network.listen("localhost", 8080)])
            nursery.start_soon(keys.run)
            await test(keys)
            nursery.cancel_scope.cancel()

    world.run(main)


def has_key(keys: JwksCache, name: str) -> bool:
    return bool(keys.matching_keys(name, "EdDSA"))


def test_first_refresh_waits_for_the_keys() -> None:
    async def test(keys: JwksCache) -> None:
        assert not has_key(keys, "one")
        await keys.refresh()
        assert has_key(keys, "one")

    with_keys(Provider("one"), test)


def test_keys_are_refreshed_after_the_interval() -> None:
    provider = Provider("one")

    async def test(keys: JwksCache) -> None:
        await trio.sleep(3_599)
        provider.names = ("two",)
        assert has_key(keys, "one")
        await trio.sleep(2)
        assert has_key(keys, "two")
        assert not has_key(keys, "one")
        assert provider.requests == 2

    with_keys(provider, test)


def test_cached_keys_are_kept_while_the_provider_is_down(caplog: pytest.LogCaptureFixture) -> None:
    provider = Provider("one")

    async def test(keys: JwksCache) -> None:
        await trio.sleep(1)
        provider.names = None
        await trio.sleep(3_700)
        assert has_key(keys, "one")
        # after 0.1, 0.2, 0.4 ... 6.4 s, and then every 10 s
        assert 10 <= provider.requests <= 20
        provider.names = ("two",)
        await trio.sleep(11)
        assert has_key(keys, "two")

    with_keys(provider, test)
    assert [each.levelname for each in caplog.records] == ["ERROR", "WARNING"]


def test_on_demand_refreshes_are_rate_limited() -> None:
    provider = Provider("one")

    async def test(keys: JwksCache) -> None:
        await trio.sleep(60)
        began = trio.current_time()
        for _ in range(100):
            await keys.refresh()
            await trio.sleep(0.1)
        assert trio.current_time() - began < 11
        assert provider.requests <= 3

    with_keys(provider, test)


def test_refresh_times_out_and_concurrent_refreshes_share_a_request() -> None:
    provider = Provider()
    provider.names = None

    async def test(keys: JwksCache) -> None:
        await trio.sleep(60)
        with trio.fail_after(REFRESH_TIMEOUT_S + 1):
            await keys.refresh()
        before = provider.requests
        async with trio.open_nursery() as nursery:
            for _ in range(100):
                nursery.start_soon(keys.refresh)
        assert provider.requests <= before + 1

    with_keys(provider, test)


def test_every_refresh_waits_for_the_load_that_is_running() -> None:
    provider = Provider("one")
    found = []

    async def log_in(keys: JwksCache) -> None:
        await keys.refresh()
        found.append(has_key(keys, "two"))

    async def test(keys: JwksCache) -> None:
        await trio.sleep(60)
        provider.names = ("one", "two")
        provider.delay_s = 1
        async with trio.open_nursery() as nursery:
            for _ in range(4):
                nursery.start_soon(log_in, keys)
                await trio.sleep(0.2)

    with_keys(provider, test)
    assert found == [True] * 4
    assert provider.requests == 2


def test_empty_key_set_revokes_the_known_keys() -> None:
    provider = Provider("one")

    async def test(keys: JwksCache) -> None:
        await trio.sleep(1)
        provider.names = ()
        await trio.sleep(3_600)
        assert not has_key(keys, "one")
        assert "has no key" in keys.why_no_keys()
        provider.names = ("two",)
        await trio.sleep(11)
        assert has_key(keys, "two")

    with_keys(provider, test)
