"""Resolves which quota applies to a client, and computes the throttle time of a client that exceeds it.

For each quota type, the most specific quota that is set applies (`resolve_quota`). It limits all clients that share it.
A user quota covers all client IDs of the user together, a client ID quota covers all its users together, and a default
quota applies to each user or client ID separately.

A rate is measured over the last quota.window.num windows. Windows before a new client's first request count as idle. A
client above its quota is throttled until the same usage, spread over the longer time, is within the quota:

    throttle time = usage / quota - duration of the windows

Topic changes come in bursts, so their quota uses a token bucket instead (KIP-599). It refills at the quota's rate and
holds what all windows together allow. A request may overdraw a bucket that is not in debt, and further mutations are
throttled until the debt is repaid.

Kafka counterparts: ClientQuotaManager, Rate, SampledStat, QuotaUtils, ControllerMutationQuotaManager and TokenBucket.
"""

from __future__ import annotations

from collections.abc import Mapping
from enum import Enum
from typing import NamedTuple


class Scope(Enum):
    """A placeholder for a name in a quota entity."""

    DEFAULT = "default"  # Every name that has no quota of its own.
    ALL = "all"  # The quota does not depend on this name.


EntityName = str | Scope
QuotaKey = tuple[EntityName, EntityName]
"""A user and a client ID."""

DEFAULT = Scope.DEFAULT
ALL = Scope.ALL
MAX_THROTTLE_MS = (1 << 31) - 1


class ResolvedQuota(NamedTuple):
    """The quota that applies to a client. All clients with the same `usage_key` share it."""

    limit: float
    usage_key: QuotaKey


def resolve_quota(quotas: Mapping[QuotaKey, float], user: str, client_id: str) -> ResolvedQuota | None:
    """Return the most specific of `quotas`, which are of one type, that applies to the client.

    As in Kafka, a client without an ID has only the quotas of its user.
    """
    both = (user, client_id)
    by_user = (user, ALL)
    by_client = (ALL, client_id)
    for entity, usage_key in (
        (both, both),
        ((user, DEFAULT), both),
        (by_user, by_user),
        ((DEFAULT, client_id), both),
        ((DEFAULT, DEFAULT), both),
        ((DEFAULT, ALL), by_user),
        (by_client, by_client),
        ((ALL, DEFAULT), by_client),
    ):
        limit = quotas.get(entity)
        if limit is not None and (client_id or entity[1] is ALL):
            return ResolvedQuota(limit, usage_key)
    return None


class Windows(NamedTuple):
    """The sampling windows: quota.window.num, and quota.window.size.seconds in milliseconds."""

    number: int
    length_ms: int

    @property
    def total_ms(self) -> int:
        return self.number * self.length_ms


class Rate:
    """The usage in the most recent windows. Times are monotonic milliseconds."""

    __slots__ = ("__weakref__", "_samples", "_used", "_windows")

    def __init__(self, windows: Windows) -> None:
        self._windows = windows
        self._samples: list[tuple[int, int, float]] = []  # (start, last use, amount), oldest first.
        self._used = 0.0  # The sum of all samples.

    def record(self, amount: float, now_ms: int) -> float:
        """Record usage, and return an upper bound for the total, which may include expired windows."""
        samples = self._samples
        self._used += amount
        if samples:
            begin_ms, _, used = samples[-1]
            if now_ms - begin_ms < self._windows.length_ms:
                samples[-1] = begin_ms, now_ms, used + amount
                return self._used
            if len(samples) > self._windows.number:
                self._used -= samples.pop(0)[2]
        samples.append((now_ms, now_ms, amount))
        return self._used

    def throttle_ms(self, limit: float, now_ms: int, extra: float = 0.0) -> int:
        """Return the throttle time until the usage plus `extra` is within `limit` units per second.

        It is 0 if there is no recent usage, so a request larger than the windows allow succeeds after an idle period.
        """
        samples = self._samples
        number, length_ms = self._windows
        oldest_ms = now_ms - number * length_ms
        while samples and samples[0][1] <= oldest_ms:
            self._used -= samples.pop(0)[2]
        if not samples:
            self._used = 0.0  # Discard rounding errors.
            return 0
        elapsed_ms = now_ms - samples[0][0]
        elapsed_ms += max(0, number - 1 - elapsed_ms // length_ms) * length_ms
        over_ms = 1000 * (self._used + extra) / limit - max(1, elapsed_ms)
        return round_throttle_ms(over_ms) if over_ms > 0 else 0


class TokenBucket:
    """Limits a rate while allowing bursts up to the bucket's capacity. Times are monotonic milliseconds."""

    __slots__ = ("__weakref__", "_tokens", "_updated_ms", "_windows")

    def __init__(self, windows: Windows) -> None:
        self._windows = windows
        self._tokens: float | None = None  # None means full.
        self._updated_ms = 0

    def consume(self, amount: float, limit: float, now_ms: int) -> None:
        """Take tokens, going into debt if necessary. `limit` is the refill rate per second."""
        self._tokens = self._available(limit, now_ms) - amount
        self._updated_ms = now_ms

    def throttle_ms(self, limit: float, now_ms: int) -> int:
        return round_throttle_ms(-1000 * self._available(limit, now_ms) / limit)

    def _available(self, limit: float, now_ms: int) -> float:
        capacity = limit * self._windows.total_ms / 1000
        return (
            capacity
            if self._tokens is None
            else min(capacity, self._tokens + limit * (now_ms - self._updated_ms) / 1000)
        )


def round_throttle_ms(wait_ms: float) -> int:
    """Round a throttle time to the int32 of a response. A positive time never rounds to 0."""
    return min(max(1, round(wait_ms)), MAX_THROTTLE_MS) if wait_ms > 0 else 0
