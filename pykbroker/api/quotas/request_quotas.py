"""Charge requests against client quotas, and throttle the clients that exceed them (KIP-13, KIP-124, KIP-599).

    produce bytes          The size of a Produce request is charged before the response is sent.
    fetch bytes            Records are charged before they are sent. Over the quota the response is empty, as in Kafka, and
                           nothing is lost.
    request time           Every client request is charged the event loop's time from decoding it to encoding its response,
                           across any waits, and the time of worker threads that work for it. The kernel's time to receive
                           and send is not charged, nor is work that is shared with other requests.
    controller mutations   Partitions are charged as they are created or deleted (`QuotaUsage.charge_mutations`).

While quotas exist, the dispatcher gives each request a `QuotaUsage`, which handlers find as `ctx.quota_usage`. It settles
the cost when the response is ready, and the response reports the throttle time. Time that is spent after that, such as on
encoding, is charged to the connection's next request.

A throttled client gets its response at once, and its connection is then muted for the throttle time, as in Kafka (KIP-219).
Kafka's counterparts are ClientQuotaManager and RequestHandlerHelper.
"""

from __future__ import annotations

from collections.abc import Awaitable
from copy import copy
from functools import partial
from typing import TYPE_CHECKING

import trio

from pykbroker.api.dispatching.long_requests import ON_THREAD_CPU_TIME
from pykbroker.api.quotas.request_costs import TimedAwaitable
from pykbroker.api.security.operations import AclOperation
from pykbroker.api.served_versions import APIS
from pykbroker.errors import ApiError
from pykbroker.server.net.connection import Connection, Delayed, ResponseFrame, ServeResult, as_coroutine
from pykbroker.server.security.quotas import ClientAccount, ClientQuotas, MutationQuota
from wire.api_keys import PRODUCE
from wire.errors import ErrorCode

if TYPE_CHECKING:
    from pykbroker.api.context import AnyFetch, Context
    from pykbroker.base.machine.clock import Clock

INTER_BROKER_APIS = frozenset(
    api.key
    for api in APIS
    if any(need.operation is AclOperation.CLUSTER_ACTION and need.when is None for need in api.permissions)
)
NS_PER_PERCENT = 10_000_000  # request quotas are in percent of one second


class QuotaUsage:
    """The quota usage of a connection's current request. `QuotaMeter.begin` resets it for the next one.

    Attributes:
        account: The quotas and the usage of the user and `client_id`.
        is_exempt: The request comes from a broker, so no quota applies.
        is_timed: The client has a request quota.
        throttle_ms: How long the client is throttled; None until that is decided.
        overdrawn: The mutation quota, if this request may have exceeded it.
    """

    __slots__ = (
        "_began_ns",
        "_worked_ns",
        "account",
        "client_id",
        "ctx",
        "is_exempt",
        "is_timed",
        "meter",
        "overdrawn",
        "throttle_ms",
        "version",
    )

    def __init__(self, meter: QuotaMeter, ctx: Context) -> None:
        self.meter = meter
        self.ctx = ctx
        self.client_id = ctx.client_id
        self.version = meter.quotas.version
        self.account: ClientAccount = meter.quotas.account(
            ctx.connection.principal.name, ctx.client_id or "", meter.now_ms()
        )
        self.is_timed = self.account.request is not None
        self.is_exempt = False
        self.throttle_ms: int | None = None
        self.overdrawn: MutationQuota | None = None
        self._began_ns = self._worked_ns = 0  # Time that is not charged yet carries over to the next request.

    def end(self, result: ServeResult) -> ServeResult:
        """Return the result for the connection, when the event loop stops working on the request."""
        if self.is_timed:
            self.suspend()
        if type(result) is list or result is None:
            return result if self.ctx.connection.pause is None else as_coroutine(result)
        return self._time(result) if self.is_timed and not isinstance(result, list | Delayed) else result

    async def _time(self, waiting: Awaitable[ResponseFrame | None]) -> ResponseFrame | None:
        ON_THREAD_CPU_TIME.set(self.add_thread_time)
        frame: ResponseFrame | None = await TimedAwaitable(waiting, self)
        return frame

    # -- request time

    def resume(self) -> None:
        """Start timing, because the event loop works on the request again."""
        self._began_ns = self.meter.work_ns()

    def suspend(self) -> None:
        """Stop timing, because the request waits or is finished."""
        self._worked_ns += self.meter.work_ns() - self._began_ns

    def add_thread_time(self, ns: int) -> None:
        self._worked_ns += ns

    def charge_time(self) -> int:
        """Charge the time that was not charged yet, and return the throttle time in ms."""
        if not self.is_timed:
            return 0
        quota = None if self.is_exempt else self.account.request
        now_ns = self.meter.work_ns()
        worked_ns = self._worked_ns + now_ns - self._began_ns
        self._worked_ns = 0
        self._began_ns = now_ns
        if quota is None:
            return 0
        wait_ms = quota.record_and_throttle(worked_ns / NS_PER_PERCENT, self.meter.now_ms())
        max_ms = self.meter.quotas.windows.length_ms  # one slow request must not throttle for minutes
        return min(wait_ms, max_ms)

    # -- for handlers

    @property
    def has_mutation_quota(self) -> bool:
        """Whether the client has a controller mutation quota."""
        return self.account.mutation is not None

    def begin_fetch(self, request: AnyFetch, is_follower: bool) -> AnyFetch:
        """Exempt a follower's fetch. Return the request, with a consumer's `max_bytes` limited to its largest burst."""
        self.is_exempt = is_follower
        quota = None if is_follower else self.account.fetch
        if quota is not None and quota.max_burst < request.max_bytes:
            request = copy(request)  # A test broker has recorded the original.
            request.max_bytes = int(quota.max_burst)
        return request

    def throttle_fetch(self, count: int) -> bool:
        """Return whether a fetch of `count` bytes is throttled. If it is not, charge the bytes."""
        if self.is_exempt:
            return False
        now_ms = self.meter.now_ms()
        quota = self.account.fetch
        self.throttle_ms = max(self.charge_time(), 0 if quota is None else quota.throttle_ms(count, now_ms))
        if self.throttle_ms:
            return True
        if quota is not None:
            quota.record(count, now_ms)
        return False

    def charge_fetched(self, count: int) -> None:
        """Charge fetched bytes whose number was not known in advance."""
        quota = self.account.fetch
        if quota is not None:
            quota.record(count, self.meter.now_ms())

    def charge_mutations(self, is_strict: bool, count: int) -> None:
        """Charge `count` partitions that are about to be created or deleted.

        Args:
            is_strict: The request's version knows THROTTLING_QUOTA_EXCEEDED. Older clients proceed
                and are throttled afterwards.

        Raises:
            ApiError: THROTTLING_QUOTA_EXCEEDED, if earlier mutations have used up the quota.
        """
        allowance = self.account.mutation
        if allowance is None:
            return
        now_ms = self.meter.now_ms()
        if is_strict and allowance.throttle_ms(now_ms):
            self.overdrawn = allowance
            raise ApiError(
                ErrorCode.THROTTLING_QUOTA_EXCEEDED,
                "The controller mutation quota (controller_mutation_rate) is exceeded; retry after the throttle time.",
            )
        allowance.record(count, now_ms)
        if not is_strict:
            self.overdrawn = allowance

    def settle(self, key: int, request: object) -> int:
        """Charge the request with API key `key`, arrange the throttling, and return its duration in ms."""
        throttle_ms = self.throttle_ms
        if throttle_ms is None:
            throttle_ms = 0
            account = self.account
            if key == PRODUCE:
                if account.produce is not None:
                    throttle_ms = account.produce.record_and_throttle(
                        self.ctx.request_bytes, self.ctx.connection.last_active_ms
                    )
            elif key in INTER_BROKER_APIS:
                self.is_exempt = True
            elif self.overdrawn is not None:
                throttle_ms = self.overdrawn.throttle_ms(self.meter.now_ms())
            # A request with acks=0 is exempt from the request quota, and is never cached.
            if self.is_timed and (key != PRODUCE or getattr(request, "acks", 1) != 0):
                throttle_ms = max(throttle_ms, self.charge_time())
            self.throttle_ms = throttle_ms
        if throttle_ms:
            self.ctx.connection.pause_after_response(partial(sleep_while_open, throttle_ms))
        return throttle_ms


class QuotaMeter:
    """Measure the requests of one broker while it has quotas."""

    def __init__(self, quotas: ClientQuotas, clock: Clock) -> None:
        self.quotas = quotas
        self.now_ms = clock.monotonic_ms
        self.work_ns = clock.work_ns

    def begin(self, ctx: Context, usage: QuotaUsage | None) -> QuotaUsage:
        """Return the usage of the request whose header has just been read. `usage` is that of the previous one."""
        if usage is None or usage.version != self.quotas.version or usage.client_id != ctx.client_id:
            usage = QuotaUsage(self, ctx)
        usage.ctx = ctx
        usage.is_exempt = False
        usage.throttle_ms = usage.overdrawn = None
        if usage.is_timed:
            usage.resume()
        return usage


async def sleep_while_open(throttle_ms: int, connection: Connection) -> None:
    """Sleep for the throttle time, or until the connection is closed."""
    closed = trio.Event()
    connection.when_ended(lambda: closed.set() if connection.closed else None)
    with trio.move_on_after(throttle_ms / 1000):
        await closed.wait()
