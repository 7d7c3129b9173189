"""Tracks each client's quota usage on this broker, and computes how long to throttle it.

A client is a user with a client ID. Its `ClientAccount` has the quota of each type that applies to it, and the usage.
Clients that share a quota also share the usage (core/security/quotas.py). After quotas change, an account is refreshed
at its next use, and keeps its usage.

A client can send a new client ID with every request. So an account is dropped (recent.py) once MAX_CLIENTS others have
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
    FETCH,
    MUTATION,
    OF_CLIENTS,
    PRODUCE,
    REQUEST,
    USER,
    entity_at,
    quotas_in,
)
from pykbroker.core.security.quotas import ALL, DEFAULT, Name, Purse, Rate, Whom, Windows, quota_of
from pykbroker.server.security.recent import Recent

if TYPE_CHECKING:
    from pykbroker.config.broker import BrokerConfig

MOST_CLIENTS = 5_000
SHORTEST_MEMORY_MS = 60_000
LONGEST_ID = 256  # Longer client IDs are truncated and get a hash appended.
SMALLEST = 0.001  # Kafka 3.9 can store a quota of 0, which would cause a division by zero.

T = TypeVar("T", Rate, Purse)


def windows_of(config: BrokerConfig) -> tuple[Windows, Windows]:
    """Return the windows for rate quotas and for the controller mutation quota."""
    number, seconds = config.integer("quota.window.num"), config.integer("quota.window.size.seconds")
    mutation_number = config.integer("controller.quota.window.num")
    mutation_seconds = config.integer("controller.quota.window.size.seconds")
    return Windows(number, 1000 * seconds), Windows(mutation_number, 1000 * mutation_seconds)


class Bound:
    """One client's byte rate or request rate quota. Amounts are in the quota's unit, and times in monotonic
    milliseconds.

    Attributes:
        max_burst: The largest amount that an idle client can use at once without being throttled.
    """

    __slots__ = ("_limit", "_rate", "most_at_once")

    def __init__(self, limit: float, rate: Rate, windows: Windows) -> None:
        self._limit = limit
        self._rate = rate
        self.most_at_once = limit * (windows.number - 1) * windows.length_ms / 1000

    def use(self, amount: float, now_ms: int) -> int:
        """Record usage, and return the throttle time in milliseconds."""
        # Nearly always the total is within `max_burst`, and so within the quota whenever it was used.
        return 0 if self._rate.record(amount, now_ms) <= self.most_at_once else self.wait_ms(0, now_ms)

    def record(self, amount: float, now_ms: int) -> None:
        self._rate.record(amount, now_ms)

    def wait_ms(self, extra: float, now_ms: int) -> int:
        """Return the throttle time before `extra` more may be used, or 0."""
        return self._rate.wait_ms(self._limit, now_ms, extra)


class Allowance:
    """One client's controller mutation quota, which allows bursts (KIP-599)."""

    __slots__ = ("_bucket", "_limit")

    def __init__(self, limit: float, bucket: Purse) -> None:
        self._limit = limit
        self._bucket = bucket

    def spend(self, amount: float, now_ms: int) -> None:
        self._bucket.spend(amount, self._limit, now_ms)

    def wait_ms(self, now_ms: int) -> int:
        """Return the throttle time before the next mutation is allowed, or 0."""
        return self._bucket.wait_ms(self._limit, now_ms)


class Account:
    """The quotas of one user and client ID, or None for each type that has none.

    `version` is that of the `ClientQuotas` from which they were resolved.
    """

    __slots__ = ("fetch", "mutation", "produce", "request", "version")

    def __init__(self) -> None:
        self.version = 0
        self.produce: Bound | None = None
        self.fetch: Bound | None = None
        self.request: Bound | None = None
        self.mutation: Allowance | None = None


class ClientQuotas:
    """All client quotas on this broker. `version` increases with every change to them."""

    def __init__(self, windows: Windows, mutation_windows: Windows) -> None:
        self.windows = windows
        self._mutation_windows = mutation_windows
        self.version = 0
        self._limits: dict[str, dict[Whom, float]] = {quota_type: {} for quota_type in OF_CLIENTS}
        retention_ms = max(SHORTEST_MEMORY_MS, windows.total_ms, mutation_windows.total_ms)
        self._accounts: Recent[tuple[str, str], Account] = Recent(Account, MOST_CLIENTS, retention_ms)
        # Shared usage, kept only while an account refers to it.
        self._rates: WeakValueDictionary[tuple[str, Whom], Rate] = WeakValueDictionary()
        self._buckets: WeakValueDictionary[tuple[str, Whom], Purse] = WeakValueDictionary()

    @property
    def are_set(self) -> bool:
        return any(self._limits.values())

    def put(self, path: str, config: Mapping[str, str]) -> None:
        """Apply the new config of the entity at `path` below /config."""
        entity = entity_at(path)
        if entity is None or not (USER in entity or CLIENT_ID in entity):
            return
        key = named(entity, USER), named(entity, CLIENT_ID)
        quotas = quotas_in(config)
        for quota_type, limits in self._limits.items():
            limit = quotas.get(quota_type, math.nan)
            if math.isnan(limit):
                limits.pop(key, None)
            else:
                limits[key] = max(limit, SMALLEST)
        self.version += 1

    def account(self, user: str, client_id: str, now_ms: int) -> Account:
        if len(client_id) > LONGEST_ID:
            client_id = short(client_id)
        account = self._accounts.of((user, client_id), now_ms)
        if account.version != self.version:
            self._resolve(account, user, client_id)
        return account

    def _resolve(self, account: Account, user: str, client_id: str) -> None:
        account.produce = self._rate_quota(PRODUCE, user, client_id)
        account.fetch = self._rate_quota(FETCH, user, client_id)
        account.request = self._rate_quota(REQUEST, user, client_id)
        resolved = quota_of(self._limits[MUTATION], user, client_id)
        if resolved is None:
            account.mutation = None
        else:
            bucket = shared(self._buckets, (MUTATION, resolved.sharers), Purse, self._mutation_windows)
            account.mutation = Allowance(resolved.limit, bucket)
        account.version = self.version

    def _rate_quota(self, quota_type: str, user: str, client_id: str) -> Bound | None:
        resolved = quota_of(self._limits[quota_type], user, client_id)
        if resolved is None:
            return None
        rate = shared(self._rates, (quota_type, resolved.sharers), Rate, self.windows)
        return Bound(resolved.limit, rate, self.windows)


def shared(
    cache: WeakValueDictionary[tuple[str, Whom], T],
    key: tuple[str, Whom],
    make: Callable[[Windows], T],
    windows: Windows,
) -> T:
    usage = cache.get(key)
    if usage is None:
        usage = cache[key] = make(windows)
    return usage


def named(entity: Mapping[str, str | None], entity_type: str) -> Name:
    if entity_type not in entity:
        return ALL
    name = entity[entity_type]
    return DEFAULT if name is None else short(name) if entity_type == CLIENT_ID else name


def short(client_id: str) -> str:
    """Return a stable key of bounded length for a client ID, because a client can invent thousands of long ones."""
    return client_id if len(client_id) <= LONGEST_ID else f"{client_id[:LONGEST_ID]} {hash(client_id)}"
