"""Delegation tokens on several brokers that share a metadata store."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from pathlib import Path

import pytest
import trio
import trio.testing

from pykbroker.core.security import tokens as rules
from pykbroker.core.security.principals import Principal
from pykbroker.core.security.tokens import CHANGES_PATH, TOKENS_PATH, TokenLifetimes, token_path
from pykbroker.errors import ApiError
from pykbroker.server.cluster.notifications import PURGE_INTERVAL_MS, RETENTION_MS
from pykbroker.server.security import tokens
from pykbroker.server.security.tokens import DelegationTokenManager
from tests.support.clocks import CountingClock, TrioClock
from tests.support.handlers.controller_broker import open_store
from wire.errors import ErrorCode
from zk.store import Store

ALICE, BOB = Principal("User", "alice"), Principal("User", "bob")
LIFETIMES = TokenLifetimes(max_lifetime_ms=10_000, period_ms=2_000)


class Brokers:
    """The token managers of several brokers, each with its own session. The last broker is the controller."""

    def __init__(self, store: Store, clock: CountingClock, tokens: list[DelegationTokenManager]) -> None:
        self.store, self.clock, self.tokens = store, clock, tokens

    def __getitem__(self, index: int) -> DelegationTokenManager:
        return self.tokens[index]


@asynccontextmanager
async def brokers(
    directory: Path, count: int = 2, clock: CountingClock | None = None
) -> AsyncIterator[Brokers]:
    """Start the token managers. The default clock stands still, so that no token expires on a slow machine."""
    clock = clock or CountingClock()
    async with open_store(directory, clock) as store, trio.open_nursery() as nursery:
        managers = [
            DelegationTokenManager(store.database.connect(), clock, b"key", LIFETIMES, 60_000)
            for _ in range(count)
        ]
        for index, each in enumerate(managers):
            nursery.start_soon(each.run, trio.lowlevel.checkpoint, lambda index=index: index == count - 1)
        await settle()
        yield Brokers(store, clock, managers)
        nursery.cancel_scope.cancel()


async def settle() -> None:
    """Wait until every broker has processed all notifications."""
    await trio.testing.wait_all_tasks_blocked(0.001)


async def raised_code(call: Callable[[], object]) -> ErrorCode:
    """Assert that the call raises an ApiError, and return its error code."""
    with pytest.raises(ApiError) as rejected:
        await call()
    return rejected.value.code


async def test_token_reaches_every_broker(tmp_path: Path) -> None:
    async with brokers(tmp_path) as both:
        token = await both[0].create(ALICE, ALICE, (BOB,), -1)
        await settle()
        assert list(both[1]) == [token]
        credential = both[1].credential(token.id)
        assert credential == both[0].credential(token.id)
        assert credential is not None
        assert credential.owner == ALICE._replace(token_authenticated=True)
        assert credential.password == rules.password_of(both[0].secret(token))
        assert await both[1].expire(BOB, both[0].secret(token), -1)
        await settle()
        assert not list(both[0])
        assert both[0].credential(token.id) is None
        assert await both.store.children(TOKENS_PATH) == ([], (await both.store.children(TOKENS_PATH))[1])


async def test_starting_broker_loads_existing_tokens(tmp_path: Path) -> None:
    async with brokers(tmp_path, 1) as one:
        token = await one[0].create(ALICE, ALICE, (), -1)
    async with brokers(tmp_path, 1) as one:
        assert list(one[0]) == [token]


async def test_token_is_found_before_its_notification(tmp_path: Path) -> None:
    """A client may create a token on one broker and use it on another at once."""
    async with brokers(tmp_path, 1) as one:
        # This manager gets no notifications.
        unwatched = DelegationTokenManager(one.store, one.clock, b"key", LIFETIMES, 60_000)
        token = await one[0].create(ALICE, ALICE, (), -1)
        assert await unwatched.renew(ALICE, one[0].secret(token), 5_000) >= token.issued_ms + 5_000
        unknown = await raised_code(lambda: unwatched.renew(ALICE, b"nobody's", 1))
        assert unknown == ErrorCode.DELEGATION_TOKEN_NOT_FOUND


async def test_change_by_another_broker_is_respected(tmp_path: Path) -> None:
    async with brokers(tmp_path, 1) as one:
        unwatched = DelegationTokenManager(one.store, one.clock, b"key", LIFETIMES, 60_000)
        token = await one[0].create(ALICE, ALICE, (), -1)
        secret = one[0].secret(token)
        await unwatched.renew(ALICE, secret, 5_000)
        await one[0].expire(ALICE, secret, -1)
        assert (
            await raised_code(lambda: unwatched.renew(ALICE, secret, 1))
            == ErrorCode.DELEGATION_TOKEN_NOT_FOUND
        )


async def test_concurrent_renewals_both_apply(tmp_path: Path) -> None:
    async with brokers(tmp_path) as both:
        token = await both[0].create(ALICE, ALICE, (), -1)
        await settle()
        async with trio.open_nursery() as nursery:
            for each in both.tokens * 5:
                nursery.start_soon(each.renew, ALICE, both[0].secret(token), 7_000)
        await settle()
        (one,), (other,) = both.tokens
        assert one == other
        assert one.expires_ms >= token.issued_ms + 7_000


async def test_token_is_valid_until_expiry_and_deleted_later(
    tmp_path: Path, autojump_clock: trio.testing.MockClock
) -> None:
    async with brokers(tmp_path, clock=TrioClock()) as both:
        token = await both[0].create(ALICE, ALICE, (), -1)
        secret = both[0].secret(token)
        await trio.sleep(1.9)
        assert both[1].credential(token.id) is not None
        await trio.sleep(0.2)
        assert both[1].credential(token.id) is None
        assert (
            await raised_code(lambda: both[1].renew(ALICE, secret, 1)) == ErrorCode.DELEGATION_TOKEN_EXPIRED
        )
        await trio.sleep(60)
        assert not [*both[0], *both[1]]
        assert await both.store.exists(token_path(token.id)) is None


async def test_old_notifications_are_deleted(tmp_path: Path, autojump_clock: trio.testing.MockClock) -> None:
    async with brokers(tmp_path, clock=TrioClock()) as both:
        for _ in range(3):
            await both[0].create(ALICE, ALICE, (), -1)
        await trio.sleep(RETENTION_MS / 1000 + 100)  # The notifications of their expiry are old by then too.
        for _ in range(2):  # A purge measures age against newer notifications.
            await both[1].create(ALICE, ALICE, (), -1)
            await trio.sleep(PURGE_INTERVAL_MS / 1000)
        assert len((await both.store.children(CHANGES_PATH))[0]) == 4


async def test_malformed_token_znode_is_skipped(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    async with brokers(tmp_path) as both:
        await both.store.create(token_path("odd"), b"{}")
        await both.store.create(rules.CHANGE_PREFIX, b"odd", sequential=True)
        await both.store.create(rules.CHANGE_PREFIX, b"../../config", sequential=True)
        await both.store.create(rules.CHANGE_PREFIX, b"\xff\0", sequential=True)
        token = await both[0].create(ALICE, ALICE, (), -1)
        await settle()
        assert list(both[1]) == [token]
    assert "/delegation_token/tokens/odd cannot be read" in caplog.text


async def test_tokens_per_requester_are_limited(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(tokens, "MAX_TOKENS_PER_REQUESTER", 2)
    async with brokers(tmp_path, 1) as one:
        first = await one[0].create(BOB, ALICE, (), -1)
        await one[0].create(ALICE, ALICE, (), -1)
        assert await raised_code(lambda: one[0].create(BOB, ALICE, (), -1)) == ErrorCode.POLICY_VIOLATION
        many = [BOB] * (tokens.MAX_RENEWERS + 1)
        assert await raised_code(lambda: one[0].create(BOB, BOB, many, -1)) == ErrorCode.INVALID_REQUEST
        await one[0].create(BOB, BOB, (), -1)
        await one[0].expire(BOB, one[0].secret(first), -1)
        await one[0].create(BOB, ALICE, (), -1)


async def test_secret_is_neither_stored_nor_logged(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level("DEBUG")
    async with brokers(tmp_path, 1) as one:
        token = await one[0].create(ALICE, ALICE, (), -1)
        secret = one[0].secret(token)
        await one[0].renew(ALICE, secret, 1)
        data, _ = await one.store.get(token_path(token.id))
    for form in (rules.password_of(secret), secret.hex(), repr(secret)):
        assert form not in caplog.text
        assert form not in repr(data)
