"""Creates, renews, expires and looks up the cluster's delegation tokens on one broker.

The tokens are stored in znodes. Every broker caches all of them and learns of changes through notifications
(server/cluster/notifications.py). Any broker may change a token. Its write is conditional on the znode version that it
read, so no concurrent update is lost. The controller deletes expired tokens.

core/security/tokens.py has the rules. Kafka counterparts: DelegationTokenManagerZk and DelegationTokenCache.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Awaitable, Callable, Iterable, Iterator, Sequence
from hashlib import sha256

import trio

from pykbroker.base.machine.clock import Clock, random_uuid
from pykbroker.base.program_log import get_logger
from pykbroker.base.uuids import format_uuid
from pykbroker.config.broker import BrokerConfig
from pykbroker.core.cluster.stored_json import MalformedZnode
from pykbroker.core.security import tokens
from pykbroker.core.security.principals import Principal
from pykbroker.core.security.tokens import DelegationToken, TokenCredential, TokenLifetimes
from pykbroker.errors import ApiError
from pykbroker.server.cluster.image_loading import children
from pykbroker.server.cluster.notifications import Notifications
from pykbroker.server.cluster.pipelined import map_concurrently
from pykbroker.server.cluster.unreadable_znodes import UnreadableZnodes
from wire.errors import ErrorCode
from zk.errors import BadVersion, MultiError, NoNode, ZkError
from zk.operations import Create, Delete, SetData, Step
from zk.store import Store

logger = get_logger(__name__)

MAX_TOKENS_PER_REQUESTER = 10_000
"""The limit exists because every broker keeps all tokens in memory."""
MAX_RENEWERS = 1_000
RETRY_S = 0.5
SESSION_WAIT_S = 0.01


def create_token_manager(
    key: str, config: BrokerConfig, store: Store, clock: Clock
) -> DelegationTokenManager:
    max_lifetime_ms = config.integer("delegation.token.max.lifetime.ms")
    period_ms = config.integer("delegation.token.expiry.time.ms")
    interval_ms = config.integer("delegation.token.expiry.check.interval.ms")
    return DelegationTokenManager(
        store, clock, key.encode(), TokenLifetimes(max_lifetime_ms, period_ms), interval_ms
    )


class DelegationTokenManager:
    """The token cache and operations of one broker.

    Args:
        key: The key from which secrets are derived. It must be the same on all brokers.
        interval_ms: The interval between checks for expired tokens.
    """

    def __init__(
        self, store: Store, clock: Clock, key: bytes, lifetimes: TokenLifetimes, interval_ms: int
    ) -> None:
        self._store = store
        self._clock = clock
        self._key = key
        self._lifetimes = lifetimes
        self._interval_ms = interval_ms
        self._unreadable = UnreadableZnodes()
        self._notifications = Notifications(store, tokens.CHANGE_PREFIX, clock)
        self._tokens: dict[str, DelegationToken] = {}
        self._ids: dict[bytes, str] = {}  # By the hash of the secret.
        self._count_by_requester: Counter[Principal] = Counter()

    # -- lookups

    def __iter__(self) -> Iterator[DelegationToken]:
        return iter(self._tokens.values())

    def secret(self, token: DelegationToken) -> bytes:
        return tokens.token_hmac(token.id, self._key)

    def credential(self, token_id: str) -> TokenCredential | None:
        """Return the credential for authenticating with a token, or None if it is unknown or has expired."""
        token = self._tokens.get(token_id)
        if token is None or not token.is_valid(self._clock.now_ms()):
            return None
        owner = token.owner._replace(token_authenticated=True)
        return TokenCredential(owner, tokens.password_of(self.secret(token)), token.expires_ms)

    # -- client requests

    async def create(
        self, owner: Principal, requester: Principal, renewers: Sequence[Principal], lifetime_ms: int
    ) -> DelegationToken:
        if len(renewers) > MAX_RENEWERS:
            raise ApiError(ErrorCode.INVALID_REQUEST, f"A token may have at most {MAX_RENEWERS} renewers.")
        if self._count_by_requester[requester] >= MAX_TOKENS_PER_REQUESTER:
            raise ApiError(
                ErrorCode.POLICY_VIOLATION,
                f"{requester} already has the maximum of {MAX_TOKENS_PER_REQUESTER} delegation tokens; expire some of them.",
            )
        token_id = format_uuid(random_uuid(self._clock))
        now_ms = self._clock.now_ms()
        token = tokens.new_token(token_id, owner, requester, renewers, now_ms, lifetime_ms, self._lifetimes)
        try:
            with trio.CancelScope(shield=True):
                await self._write(token_id, Create(tokens.token_path(token_id), tokens.format_token(token)))
                self._update_cache(token_id, token)
        except ZkError as error:
            raise to_api_error(error) from error
        logger.info("Created delegation token %s for %s at the request of %s", token_id, owner, requester)
        return token

    async def renew(self, caller: Principal, secret: bytes, period_ms: int) -> int:
        """Renew a token (see `renew_token`) and return its new expiry time. Raise ApiError on failure."""
        now_ms = self._clock.now_ms()
        after = await self._update(
            secret, lambda token: tokens.renew_token(token, caller, now_ms, period_ms, self._lifetimes)
        )
        assert after is not None
        return after.expires_ms

    async def expire(self, caller: Principal, secret: bytes, period_ms: int) -> int:
        """Expire a token (see `expire_token`) and return its new expiry time. Raise ApiError on failure."""
        now_ms = self._clock.now_ms()
        after = await self._update(
            secret, lambda token: tokens.expire_token(token, caller, now_ms, period_ms)
        )
        return now_ms if after is None else after.expires_ms

    async def _update(
        self, secret: bytes, update: Callable[[DelegationToken], DelegationToken | None]
    ) -> DelegationToken | None:
        """Apply `update` to the stored token with this secret, and return the result. None deletes the token."""
        token_id = self._ids.get(hash_secret(secret)) or await self._look_up(secret)
        while True:
            try:
                token, version = await self._read(token_id)
                if token is None:
                    raise ApiError(ErrorCode.DELEGATION_TOKEN_NOT_FOUND)
                after = update(token)
                path = tokens.token_path(token_id)
                with trio.CancelScope(shield=True):
                    await self._write(
                        token_id,
                        Delete(path, version)
                        if after is None
                        else SetData(path, tokens.format_token(after), version),
                    )
                    self._update_cache(token_id, after)
            except (BadVersion, NoNode):
                continue  # Another broker changed it concurrently.
            except ZkError as error:
                raise to_api_error(error) from error
            logger.info(
                "Delegation token %s of %s %s",
                token_id,
                token.owner,
                "was deleted" if after is None else f"now expires at {after.expires_ms}",
            )
            return after

    async def _look_up(self, secret: bytes) -> str:
        """Search the store for a token that is not cached yet, and return its ID. Raise ApiError if there is none."""
        try:
            await self._store.sync(tokens.TOKENS_PATH)
            await self._reload(set(await children(self._store, tokens.TOKENS_PATH)) - self._tokens.keys())
        except ZkError as error:
            raise to_api_error(error) from error
        token_id = self._ids.get(hash_secret(secret))
        if token_id is None:
            raise ApiError(ErrorCode.DELEGATION_TOKEN_NOT_FOUND)
        return token_id

    async def _write(self, token_id: str, step: Step) -> None:
        """Write the step together with its change notification. Raise the ZkError of the step that fails."""
        await self._notifications.purge()
        try:
            await self._store.multi([step, self._notifications.create(token_id.encode())])
        except MultiError as error:
            raise error.error from error

    # -- changes by other brokers

    async def run(self, registered: Callable[[], Awaitable[None]], is_controller: Callable[[], bool]) -> None:
        """Watch for changes and delete expired tokens, until cancelled.

        `registered` waits until the broker is registered in the current store session.
        """
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._watch_changes, registered)
            nursery.start_soon(self._delete_expired, is_controller)

    async def load(self) -> None:
        """Load all tokens. Raise ZkError if the store fails."""
        await self._store.ensure_paths((tokens.TOKENS_PATH, tokens.CHANGES_PATH))
        await self._reload({*await children(self._store, tokens.TOKENS_PATH), *self._tokens})

    async def _watch_changes(self, registered: Callable[[], Awaitable[None]]) -> None:
        """Apply the changes of all brokers, reloading all tokens in each new store session."""
        while True:
            await registered()
            try:
                await self.load()
                await self._notifications.watch(self._on_notifications)
            except ZkError as error:
                if not self._store.closed:
                    logger.warning("Cannot watch for delegation token changes; will retry: %s", error)
                    await trio.sleep(RETRY_S)
                # The broker may be stopping, in which case no new session follows.
                await trio.sleep(SESSION_WAIT_S)

    async def _on_notifications(self, notifications: Sequence[str]) -> None:
        await self._reload(
            {each for each in await map_concurrently(notifications, self._changed_token_id) if each}
        )

    async def _changed_token_id(self, notification: str) -> str:
        try:
            data, _ = await self._store.get(notification)
        except NoNode:
            return ""
        text = (data or b"").decode(errors="replace")
        return text if tokens.is_token_id(text) else ""

    async def _reload(self, ids: Iterable[str]) -> None:
        names = list(ids)
        for token_id, (token, _) in zip(names, await map_concurrently(names, self._read), strict=True):
            self._update_cache(token_id, token)

    async def _read(self, token_id: str) -> tuple[DelegationToken | None, int]:
        """Read a token and its znode version. The token is None if it is missing or malformed."""
        try:
            data, stat = await self._store.get(tokens.token_path(token_id))
        except NoNode:
            return None, -1
        try:
            return tokens.parse_token(token_id, data), stat.version
        except MalformedZnode as error:
            self._unreadable.report(error, "the token cannot be used to authenticate; delete the znode")
            return None, stat.version

    def _update_cache(self, token_id: str, token: DelegationToken | None) -> None:
        previous = self._tokens.pop(token_id, None)
        if previous is not None:
            self._count_by_requester[previous.requester] -= 1
            if not self._count_by_requester[previous.requester]:
                del self._count_by_requester[previous.requester]
        secret = hash_secret(tokens.token_hmac(token_id, self._key))
        if token is None:
            self._ids.pop(secret, None)
            return
        self._tokens[token_id] = token
        self._ids[secret] = token_id
        self._count_by_requester[token.requester] += 1

    # -- expiration

    async def _delete_expired(self, is_controller: Callable[[], bool]) -> None:
        while True:
            await trio.sleep(self._interval_ms / 1000)
            now_ms = self._clock.now_ms()
            expired = [each.id for each in self._tokens.values() if not each.is_valid(now_ms)]
            if not expired or not is_controller():
                continue
            try:
                for token_id in expired:
                    await self._delete_if_expired(token_id)
            except ZkError as error:
                logger.warning("Cannot delete expired delegation tokens; will retry: %s", error)

    async def _delete_if_expired(self, token_id: str) -> None:
        """Delete a token if its znode confirms that it has expired."""
        token, version = await self._read(token_id)
        if token is not None:
            if token.is_valid(self._clock.now_ms()):
                self._update_cache(token_id, token)
                return
            try:
                await self._write(token_id, Delete(tokens.token_path(token_id), version))
            except (BadVersion, NoNode):
                return  # The notification of that change updates the cache.
            logger.info("Deleted the expired delegation token %s of %s", token_id, token.owner)
        self._update_cache(token_id, None)


def hash_secret(secret: bytes) -> bytes:
    """Return the lookup key for a secret. Hashing keeps the lookup time from revealing anything about secrets."""
    return sha256(secret).digest()


def to_api_error(error: ZkError) -> ApiError:
    """Convert a failure of the metadata store to a retriable error for the client."""
    return ApiError(ErrorCode.KAFKA_STORAGE_ERROR, f"Cannot access the metadata store: {error}. Try again.")
