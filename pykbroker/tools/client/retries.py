"""The one rule by which a request is repeated. Kafka counterpart: AdminApiDriver.

A broker that restarts closes connections, and its partitions, groups and the controller move to other brokers. So every
request goes through `Retrier.run`, which repeats it for the keys (partitions, groups or topics) that have met a lost
connection or a retriable error. Each attempt finds their brokers again. Callers never write a retry loop, but use:

    cluster.send(request)                                    any broker
    cluster.send(request, node)                              one broker, which may restart meanwhile
    cluster.send_to_all(request)                             all live brokers
    cluster.send_to_controller(request)                      the controller
    cluster.send_to_coordinator(key, request)                the coordinator of a group or a transactional ID
    send_to_coordinators(cluster, groups, build_request)     those of many groups (group_requests.py)
    send_to_leaders(cluster, topics, send)                   the leaders of many partitions (topic_lookup.py)
    cluster.send_by_key(keys, locate, send)                  the general form of the last two
    cluster.send_once(request, node)                         no retry; the `send` function of the last two calls it

    with cluster.retrier.using(BRIEF): ...                   for what is optional, or only probes a broker
    for _ in polls(timeout_ms): ...                          to wait for a state, as opposed to repeating a failed request

1. A call has one deadline, and prints one notice once it has taken two seconds. The lookups inside it share both.
2. At the deadline, a lost connection raises BrokerUnavailable. An error code is returned, so callers check it as usual.
3. A wrong address, certificate or password is not transient, and fails at once. `Cluster` tells them from a restart.
4. The pause before an attempt lasts until `throttle_time_ms` has passed, because an earlier attempt would be rejected too.
5. After a lost response or one of the UNCERTAIN_ERRORS, a change may have been applied. It is then repeated only if it
   is idempotent, and an error that ends the call says so (request_effects.py).

Example: ListOffsets for orders-0 and orders-1, whose leaders are 1 and 2. Broker 2 has just been killed. The first attempt
gets the result for orders-0. The following ones request metadata, and try broker 2 again for orders-1 alone. After six
seconds the metadata names broker 3, which responds.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Hashable, Iterable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Any, Generic, NamedTuple, TypeVar

from pykbroker.base.machine import system
from pykbroker.base.machine.clock import SystemClock
from pykbroker.tools.client.errors import BrokerUnavailable, CommandError, print_notice
from pykbroker.tools.client.request_effects import MAY_BE_APPLIED, Effect, error_rows, with_uncertainty
from wire.errors import ErrorCode

Key = TypeVar("Key", bound=Hashable)
Result = TypeVar("Result")

RETRY_TIMEOUT_MS = 60_000  # how long a broker may take to restart; also Kafka's default.api.timeout.ms
TRANSFER_TIMEOUT_MS = 300_000  # the same as librdkafka's delivery timeout
BRIEF_TIMEOUT_MS = 500
SETTLE_TIMEOUT_MS = 15_000  # for a change to reach all brokers, or for an election
NOTICE_AFTER_MS = 2000
FIRST_BACKOFF_MS = 50
MAX_BACKOFF_MS = 500
POLL_INTERVAL_S = 0.1

TRANSIENT_ERRORS = frozenset(
    {
        ErrorCode.CONCURRENT_TRANSACTIONS,
        ErrorCode.COORDINATOR_LOAD_IN_PROGRESS,
        ErrorCode.COORDINATOR_NOT_AVAILABLE,
        ErrorCode.NETWORK_EXCEPTION,
        ErrorCode.NOT_CONTROLLER,
        ErrorCode.NOT_COORDINATOR,
        ErrorCode.REQUEST_TIMED_OUT,
        ErrorCode.THROTTLING_QUOTA_EXCEEDED,
        ErrorCode.UNSTABLE_OFFSET_COMMIT,
    }
)
"""The errors after which any request is repeated. Kafka's other retriable errors describe a partition or a disk."""

LEADER_ERRORS = frozenset(code for code in ErrorCode if code.retriable) - {ErrorCode.CORRUPT_MESSAGE}
"""Those for a request to a partition's leader. A broker returns CORRUPT_MESSAGE only if no intact replica can lead."""

UNCERTAIN_ERRORS = frozenset(
    {
        ErrorCode.KAFKA_STORAGE_ERROR,
        ErrorCode.NETWORK_EXCEPTION,
        ErrorCode.NOT_ENOUGH_REPLICAS_AFTER_APPEND,
        ErrorCode.NOT_LEADER_OR_FOLLOWER,  # The leader may have been replaced while it waited for its followers.
        ErrorCode.REQUEST_TIMED_OUT,
        ErrorCode.UNKNOWN_SERVER_ERROR,
    }
)
"""The errors that a broker can return although it has applied the change."""


class RetryPolicy(NamedTuple):
    """How long requests are repeated.

    Attributes:
        timeout_ms: The deadline of a call, from its start.
        reconnect_ms: The deadline for lost connections. It is shorter for a caller that handles them itself.
        transfer_ms: Replaces both while records are read or written, because more work is lost by giving up then.
        is_interactive: Print the notice, and wait for a quota even beyond the deadline.
    """

    timeout_ms: int
    reconnect_ms: int
    transfer_ms: int
    is_interactive: bool = False

    def for_transfer(self) -> RetryPolicy:
        return self._replace(timeout_ms=self.transfer_ms, reconnect_ms=self.transfer_ms)


BRIEF = RetryPolicy(BRIEF_TIMEOUT_MS, BRIEF_TIMEOUT_MS, BRIEF_TIMEOUT_MS)


def command_policy(timeout_ms: int | None = None) -> RetryPolicy:
    """Return the policy of a command. `timeout_ms` is the user's choice, which replaces all deadlines."""
    if timeout_ms is None:
        return RetryPolicy(RETRY_TIMEOUT_MS, RETRY_TIMEOUT_MS, TRANSFER_TIMEOUT_MS, is_interactive=True)
    return RetryPolicy(timeout_ms, timeout_ms, timeout_ms, is_interactive=True)


class RetryRule(NamedTuple):
    """When one kind of request is repeated.

    Attributes:
        errors: The error codes to repeat it for.
        error_timeout_ms: Return such an error already after this time, because the caller can do without the result.
        describe: Names a key in the notice.
        rows: Returns the parts of a result whose error codes count.
        uncertainty: What an error says after an attempt with an unknown effect.
    """

    effect: Effect = Effect.READ
    errors: Collection[int] = TRANSIENT_ERRORS
    error_timeout_ms: int | None = None
    describe: Callable[[Any], str] = str
    rows: Callable[[Any], Iterable[Any]] = error_rows
    uncertainty: str = MAY_BE_APPLIED

    def retriable_error(self, result: object) -> ErrorCode | None:
        codes = (row.error_code for row in self.rows(result))
        return next((ErrorCode(code) for code in codes if code in self.errors), None)


class Outcome(NamedTuple, Generic[Key, Result]):
    """The last result of each key, and the keys for which an attempt with an unknown effect was made."""

    results: dict[Key, Result]
    uncertain: set[Key]


@dataclass
class Call:
    """What a call shares with the calls inside it."""

    started_ms: int
    has_reported: bool = False


class Retrier:
    """Repeats the requests of one `Cluster`."""

    def __init__(self, policy: RetryPolicy) -> None:
        self.policy = policy
        self._clock = SystemClock()
        self._call: Call | None = None
        self._throttled_until_ms = 0
        self._is_aborted = False

    @contextmanager
    def using(self, policy: RetryPolicy) -> Iterator[None]:
        """Apply another policy to the calls in the block."""
        previous = self.policy
        self.policy = policy
        try:
            yield
        finally:
            self.policy = previous

    def on_response(self, response: object) -> None:
        """Record the throttle time of a response."""
        if throttle_ms := getattr(response, "throttle_time_ms", 0):
            self._throttled_until_ms = self._clock.monotonic_ms() + throttle_ms

    def abort(self) -> None:
        """Repeat nothing from now on. Another thread may call this."""
        self._is_aborted = True

    def run(
        self,
        keys: Iterable[Key],
        attempt: Callable[[list[Key], bool], Mapping[Key, Result | BrokerUnavailable]],
        rule: RetryRule,
    ) -> Outcome[Key, Result]:
        """Call `attempt` until no key has a transient failure, or the deadline has passed.

        Args:
            attempt: Receives the unfinished keys, and whether this is a retry, for which it must find their brokers
                again. It returns a result or a failure for each key. A key that it omits is finished without a result.

        Raises:
            BrokerUnavailable: A failure is not transient, or has lasted until the deadline.
        """
        outer_call = self._call
        call = self._call = outer_call or Call(self._clock.monotonic_ms())
        outcome: Outcome[Key, Result] = Outcome({}, set())
        try:
            self._repeat(call, list(keys), attempt, rule, outcome)
        except CommandError as error:
            if isinstance(error, BrokerUnavailable):
                # If this call was a lookup, the request that it was for has not been sent.
                error.was_sent = False
            if outcome.uncertain:
                with_uncertainty(error, rule.uncertainty)
            raise
        finally:
            self._call = outer_call
        return outcome

    def _repeat(
        self,
        call: Call,
        keys: list[Key],
        attempt: Callable[[list[Key], bool], Mapping[Key, Result | BrokerUnavailable]],
        rule: RetryRule,
        outcome: Outcome[Key, Result],
    ) -> None:
        first_error_ms = None
        backoff_ms = FIRST_BACKOFF_MS
        is_retry = False
        while keys:
            results = attempt(keys, is_retry)
            for key in keys:
                outcome.results.pop(key, None)
            failures = self._record(results, rule, outcome)
            pause_ms = max(backoff_ms, self._throttled_until_ms - self._clock.monotonic_ms())

            keys = []
            for key, failure in failures.items():
                is_repeatable = rule.effect is not Effect.NOT_IDEMPOTENT or key not in outcome.uncertain
                if isinstance(failure, BrokerUnavailable):
                    deadline_ms = call.started_ms + self.policy.reconnect_ms
                    if not (is_repeatable and failure.is_transient and self._has_time(deadline_ms, pause_ms)):
                        raise failure
                    keys.append(key)
                    continue
                deadline_ms = call.started_ms + self.policy.timeout_ms
                if rule.error_timeout_ms is not None:
                    first_error_ms = first_error_ms or self._clock.monotonic_ms()
                    deadline_ms = min(deadline_ms, first_error_ms + rule.error_timeout_ms)
                if is_repeatable and self._has_time(deadline_ms, pause_ms):
                    keys.append(key)

            if keys:
                self._report(call, rule, keys[0], failures[keys[0]], pause_ms)
                system.time.sleep(pause_ms / 1000)
                backoff_ms = min(backoff_ms * 2, MAX_BACKOFF_MS)
                is_retry = True

    def _record(
        self,
        results: Mapping[Key, Result | BrokerUnavailable],
        rule: RetryRule,
        outcome: Outcome[Key, Result],
    ) -> dict[Key, BrokerUnavailable | ErrorCode]:
        """Add the results of an attempt to the outcome, and return the failures that a retry might overcome."""
        failures: dict[Key, BrokerUnavailable | ErrorCode] = {}
        for key, result in results.items():
            if isinstance(result, BrokerUnavailable):
                failures[key] = result
                is_uncertain = rule.effect is not Effect.READ and result.was_sent
            else:
                outcome.results[key] = result
                code = rule.retriable_error(result)
                if code is not None:
                    failures[key] = code
                is_uncertain = rule.effect is not Effect.READ and any(
                    row.error_code in UNCERTAIN_ERRORS for row in rule.rows(result)
                )
            if is_uncertain:
                outcome.uncertain.add(key)
        return failures

    def _has_time(self, deadline_ms: int, pause_ms: int) -> bool:
        remaining_ms = deadline_ms - self._clock.monotonic_ms()
        if self._is_aborted or remaining_ms <= 0:
            return False
        return self.policy.is_interactive or pause_ms <= remaining_ms

    def _report(
        self, call: Call, rule: RetryRule, key: object, failure: BrokerUnavailable | ErrorCode, pause_ms: int
    ) -> None:
        is_noticeable = self._clock.monotonic_ms() + pause_ms - call.started_ms >= NOTICE_AFTER_MS
        if call.has_reported or not is_noticeable or not self.policy.is_interactive:
            return
        call.has_reported = True
        timeout_ms = self.policy.timeout_ms
        if isinstance(failure, BrokerUnavailable):
            cause = str(failure)
        else:
            cause = f"{rule.describe(key)}: {failure.meaning.removesuffix('; retry')} ({failure.name})"
            timeout_ms = min(timeout_ms, rule.error_timeout_ms or timeout_ms)
        if failure is ErrorCode.THROTTLING_QUOTA_EXCEEDED:
            print_notice(f"{cause}. Retrying in {pause_ms / 1000:.0f} s.")
        else:
            print_notice(f"{cause}. Retrying for up to {timeout_ms // 1000} s.")


def polls(timeout_ms: int = SETTLE_TIMEOUT_MS) -> Iterator[None]:
    """Yield once for each check of a state that the caller waits for, with a pause in between, until the timeout."""
    clock = SystemClock()
    deadline_ms = clock.monotonic_ms() + timeout_ms
    yield
    while clock.monotonic_ms() < deadline_ms:
        system.time.sleep(POLL_INTERVAL_S)
        yield
