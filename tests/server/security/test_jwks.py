"""Keeping the keys of an identity provider fresh, on virtual time."""

from __future__ import annotations

import json
from collections.abc import Awaitable, Callable, Iterable

import pytest
import trio
from cryptography.hazmat.primitives.asymmetric import ed25519
from jwt.algorithms import OKPAlgorithm

from pykbroker.machine.url_fetch import DocumentUrl
from pykbroker.server.security.jwks import REFRESH_TIMEOUT_S, JwksCache, RefreshPolicy
from pykbroker.testing.world import MemoryWorld

PLACE = DocumentUrl("http", "localhost", 8080, "/keys")
HOURLY = RefreshPolicy(3_600_000, 100, 10_000)


class Provider:
    """names: ids of its keys; None: it does not answer."""

    def __init__(self, *names: str) -> None:
        self.names: Iterable[str] | None = names
        self.readings = 0

    async def serve(self, stream: trio.abc.Stream) -> None:
        async with stream:
            await stream.receive_some()
            self.readings += 1
            if self.names is not None:
                body = json.dumps({"keys": [key(name) for name in self.names]}).encode()
                await stream.send_all(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n" % len(body) + body)


def key(name: str) -> dict[str, object]:
    public = ed25519.Ed25519PrivateKey.generate().public_key()
    return {**OKPAlgorithm.to_jwk(public, as_dict=True), "kid": name}


def with_keys(
    provider: Provider,
    test: Callable[[JwksCache], Awaitable[None]],
    refreshing: RefreshPolicy = HOURLY,
) -> None:
    world = MemoryWorld()

    async def main() -> None:
        host = world.host("broker").world
        keys = JwksCache(PLACE, host, refreshing)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(trio.serve_listeners, provider.serve, [host.network.listen("localhost", 8080)])
            nursery.start_soon(keys.run)
            await test(keys)
            nursery.cancel_scope.cancel()

    world.run(main)


def knows(keys: JwksCache, name: str) -> bool:
    return bool(keys.matching_keys(name, "EdDSA"))


def test_the_first_login_waits_for_the_keys() -> None:
    async def test(keys: JwksCache) -> None:
        assert not knows(keys, "one")
        await keys.refresh()
        assert knows(keys, "one")

    with_keys(Provider("one"), test)


def test_keys_are_read_again_when_it_is_time() -> None:
    provider = Provider("one")

    async def test(keys: JwksCache) -> None:
        await trio.sleep(3_599)
        provider.names = ("two",)
        assert knows(keys, "one")
        await trio.sleep(2)
        assert knows(keys, "two")
        assert not knows(keys, "one")
        assert provider.readings == 2

    with_keys(provider, test)


def test_known_keys_stay_while_the_provider_is_away(caplog: pytest.LogCaptureFixture) -> None:
    provider = Provider("one")

    async def test(keys: JwksCache) -> None:
        await trio.sleep(1)
        provider.names = None
        await trio.sleep(3_700)
        assert knows(keys, "one")
        # after 0.1, 0.2, 0.4 ... 6.4 s, and then every 10 s
        assert 10 <= provider.readings <= 20
        provider.names = ("two",)
        await trio.sleep(11)
        assert knows(keys, "two")

    with_keys(provider, test)
    assert [each.levelname for each in caplog.records] == ["ERROR", "WARNING"]


def test_tokens_with_made_up_keys_do_not_keep_the_provider_busy() -> None:
    provider = Provider("one")

    async def test(keys: JwksCache) -> None:
        await trio.sleep(60)
        began = trio.current_time()
        for _ in range(100):
            await keys.refresh()
            await trio.sleep(0.1)
        assert trio.current_time() - began < 11
        assert provider.readings <= 3

    with_keys(provider, test)


def test_a_login_does_not_wait_for_ever() -> None:
    provider = Provider()
    provider.names = None

    async def test(keys: JwksCache) -> None:
        await trio.sleep(60)
        with trio.fail_after(REFRESH_TIMEOUT_S + 1):
            await keys.refresh()
        before = provider.readings
        async with trio.open_nursery() as nursery:
            for _ in range(100):
                nursery.start_soon(keys.refresh)
        assert provider.readings <= before + 1

    with_keys(provider, test)
