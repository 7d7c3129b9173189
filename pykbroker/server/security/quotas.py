"""Tracks each client's quota usage on this broker, and computes how long to throttle it.

A client is a user with a client ID. Its `ClientAccount` has the quota of each type that applies to it, and the usage.
Clients that share a quota also share the usage (core/security/quotas.py). After quotas change, an account is refreshed
at its next use, and keeps its usage.

A client can send a new client ID with every request. So an account is dropped (recent_cache.py) once MAX_CLIENTS others have
been used since, or once it has been idle for longer than the quota windows. The latter loses nothing, because its
windows are empty by then.

Kafka counterparts: ClientQuotaManager and ControllerMutationQuotaManager.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, TypeVar
from weakref import WeakValueDictionary

from pykbroker.core.security.quota_entities import (
    CLIENT_ID,
    CLIENT_QUOTA_KEYS,
    FETCH,
    MUTATION,
    PRODUCE,
    REQUEST,
    USER,
    entity_at,
    quotas_in,
)
from pykbroker.core.security.quotas import (
    ALL,
    DEFAULT,
    EntityName,
    QuotaKey,
    Rate,
    TokenBucket,
    Windows,
    resolve_quota,
)
from pykbroker.server.security.recent_cache import RecentCache

if TYPE_CHECKING:
    from pykbroker.config.broker import BrokerConfig

MAX_CLIENTS = 5_000
MIN_RETENTION_MS = 60_000
MAX_CLIENT_ID_LENGTH = 256  # Longer client IDs are truncated and get a hash appended.
MIN_QUOTA = 0.001  # Kafka 3.9 can store a quota of 0, which would cause a division by zero.

T = TypeVar("T", Rate, TokenBucket)


def quota_windows(config: BrokerConfig) -> tuple[Windows, Windows]:
    """Return the windows for rate quotas and for the controller mutation quota."""
    number = config.integer("quota.window.num")
    seconds = config.integer("quota.window.size.seconds")
    mutation_number = config.integer("controller.quota.window.num")
    mutation_seconds = config.integer("controller.quota.window.size.seconds")
    return Windows(number, 1000 * seconds), Windows(mutation_number, 1000 * mutation_seconds)


class RateQuota:
    """One client's byte rate or request rate quota. Amounts are in the quota's unit, and times in monotonic milliseconds.

    Attributes:
        max_burst: The largest amount that an idle client can use at once without being throttled.
    """

    __slots__ = ("_limit", "_rate", "max_burst")

    def __init__(self, limit: float, rate: Rate, windows: Windows) -> None:
        self._limit = limit
        self._rate = rate
        self.max_burst = limit * (windows.number - 1) * windows.length_ms / 1000

    def record_and_throttle(self, amount: float, now_ms: int) -> int:
        """Record usage, and return the throttle time in milliseconds."""
        # Nearly always the total is within `max_burst`, and so within the quota whenever it was used.
        return 0 if self._rate.record(amount, now_ms) <= self.max_burst else self.throttle_ms(0, now_ms)

    def record(self, amount: float, now_ms: int) -> None:
        self._rate.record(amount, now_ms)

    def throttle_ms(self, extra: float, now_ms: int) -> int:
        """Return the throttle time before `extra` more may be used, or 0."""
        return self._rate.throttle_ms(self._limit, now_ms, extra)


class MutationQuota:
    """One client's controller mutation quota, which allows bursts (KIP-599)."""

    __slots__ = ("_bucket", "_limit")

    def __init__(self, limit: float, bucket: TokenBucket) -> None:
        self._limit = limit
        self._bucket = bucket

    def record(self, amount: float, now_ms: int) -> None:
        self._bucket.consume(amount, self._limit, now_ms)

    def throttle_ms(self, now_ms: int) -> int:
        """Return the throttle time before the next mutation is allowed, or 0."""
        return self._bucket.throttle_ms(self._limit, now_ms)


class ClientAccount:
    """The quotas of one user and client ID, or None for each type that has none.

    `version` is that of the `ClientQuotas` from which they were resolved.
    """

    __slots__ = ("fetch", "mutation", "produce", "request", "version")

    def __init__(self) -> None:
        self.version = 0
        self.produce: RateQuota | None = None
        self.fetch: RateQuota | None = None
        self.request: RateQuota | None = None
        self.mutation: MutationQuota | None = None


class ClientQuotas:
    """All client quotas on this broker. `version` increases with every change to them."""

    def __init__(self, windows: Windows, mutation_windows: Windows) -> None:
        self.windows = windows
        self._mutation_windows = mutation_windows
        self.version = 0
        self._limits: dict[str, dict[QuotaKey, float]] = {quota_type: {} for quota_type in CLIENT_QUOTA_KEYS}
        retention_ms = max(MIN_RETENTION_MS, windows.total_ms, mutation_windows.total_ms)
        self._accounts: RecentCache[tuple[str, str], ClientAccount] = RecentCache(
            ClientAccount, MAX_CLIENTS, retention_ms
        )
        # Shared usage, kept only while an account refers to it.
        self._rates: WeakValueDictionary[tuple[str, QuotaKey], Rate] = WeakValueDictionary()
        self._buckets: WeakValueDictionary[tuple[str, QuotaKey], TokenBucket] = WeakValueDictionary()

    @property
    def has_quotas(self) -> bool:
        return any(self._limits.values())

    def update_entity(self, path: str, config: Mapping[str, str]) -> None:
        """Apply the new config of the entity at `path` below /config."""
        entity = entity_at(path)
        if entity is None or not (USER in entity or CLIENT_ID in entity):
            return
        key = entity_name(entity, USER), entity_name(entity, CLIENT_ID)
        quotas = quotas_in(config)
        for quota_type, limits in self._limits.items():
            limit = quotas.get(quota_type, math.nan)
            if math.isnan(limit):
                limits.pop(key, None)
            else:
                limits[key] = max(limit, MIN_QUOTA)
        self.version += 1

    def account(self, user: str, client_id: str, now_ms: int) -> ClientAccount:
        if len(client_id) > MAX_CLIENT_ID_LENGTH:
            client_id = shorten_client_id(client_id)
        account = self._accounts.get_or_create((user, client_id), now_ms)
        if account.version != self.version:
            self._resolve(account, user, client_id)
        return account

    def _resolve(self, account: ClientAccount, user: str, client_id: str) -> None:
        account.produce = self._rate_quota(PRODUCE, user, client_id)
        account.fetch = self._rate_quota(FETCH, user, client_id)
        account.request = self._rate_quota(REQUEST, user, client_id)
        resolved = resolve_quota(self._limits[MUTATION], user, client_id)
        if resolved is None:
            account.mutation = None
        else:
            bucket = get_or_create(
                self._buckets, (MUTATION, resolved.usage_key), TokenBucket, self._mutation_windows
            )
            account.mutation = MutationQuota(resolved.limit, bucket)
        account.version = self.version

    def _rate_quota(self, quota_type: str, user: str, client_id: str) -> RateQuota | None:
        resolved = resolve_quota(self._limits[quota_type], user, client_id)
        if resolved is None:
            return None
        rate = get_or_create(self._rates, (quota_type, resolved.usage_key), Rate, self.windows)
        return RateQuota(resolved.limit, rate, self.windows)


def get_or_create(
    cache: WeakValueDictionary[tuple[str, QuotaKey], T],
    key: tuple[str, QuotaKey],
    make: Callable[[Windows], T],
    windows: Windows,
) -> T:
    usage = cache.get(key)
    if usage is None:
        usage = cache[key] = make(windows)
    return usage


def entity_name(entity: Mapping[str, str | None], entity_type: str) -> EntityName:
    if entity_type not in entity:
        return ALL
    name = entity[entity_type]
    if name is None:
        return DEFAULT
    return shorten_client_id(name) if entity_type == CLIENT_ID else name


def shorten_client_id(client_id: str) -> str:
    """Return a stable key of bounded length for a client ID, because a client can invent thousands of long ones."""
    return (
        client_id
        if len(client_id) <= MAX_CLIENT_ID_LENGTH
        else f"{client_id[:MAX_CLIENT_ID_LENGTH]} {hash(client_id)}"
    )
