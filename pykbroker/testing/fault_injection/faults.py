"""Fault injection: the active faults of a broker, and the handler wrapper that applies them to requests.

request_faults.py defines the faults of requests, and broker_faults.py those of the broker as a whole.

Faults are added in the test's thread and applied in the broker's. No lock is needed, because the tuple of active faults
is always replaced and never modified.
"""

from __future__ import annotations

import random
import threading
from collections.abc import Callable, Mapping
from contextlib import suppress
from copy import copy
from functools import partial
from itertools import count
from types import TracebackType
from typing import Any, Self

import trio

from pykbroker.api.context import Context
from pykbroker.api.dispatching.bound_apis import BoundApi, Encoded, Hooks, ResponseBody, call_handler
from pykbroker.api.security.named_resources import with_field
from pykbroker.server.peers.client_ids import OBSERVER_CLIENT_ID, is_broker_client, purpose_of
from pykbroker.testing.arguments import check_type
from pykbroker.testing.fault_injection.broker_faults import BrokerFaults
from pykbroker.testing.fault_injection.request_actions import Action, CallNext, FaultHit
from pykbroker.testing.fault_injection.request_faults import RequestSelector
from pykbroker.testing.filter_fields import explain_mismatch
from pykbroker.testing.mistakes import OPTIONAL_HINT, FinalChecks
from pykbroker.testing.requests import (
    LARGE_REQUEST_BYTES,
    SERVED_BY_NAME,
    TYPICAL_REQUEST_BYTES,
    Request,
    Requests,
    make_filter,
)
from pykbroker.testing.topic_names import TopicNameVersions
from wire.errors import ErrorCode

NO_MATCH = "no request of a client matched it, and methods such as produce() send no requests"
NO_EFFECT_REASONS = {
    "not_enough_replicas": "no matching request had acks=all",
    "corrupt": "no matching response had records",
    "throttle": "no matching response had a throttle time",
}


class ActiveFault:
    """An injected fault, which lasts until it is removed. As a context manager, it is removed when the block ends.

    Attributes:
        id: The number that identifies it on the control port.
        kind: The name of the method that added it.
        details: That method's arguments.
    """

    def __init__(
        self, faults: Faults, number: int, kind: str, details: Mapping[str, Any], undo: Callable[[], object]
    ) -> None:
        self.id = number
        self.kind = kind
        self.details = details
        self._faults = faults
        self._undo: Callable[[], object] | None = undo

    def remove(self) -> None:
        """End the fault and release the requests that it holds. A second call does nothing."""
        undo, self._undo = self._undo, None
        if undo is not None:
            self._faults.forget(self)
            undo()

    def optional(self) -> Self:
        """Let the test pass even if this fault affects nothing, and return the fault.

        Use it to show that something keeps working during a fault. The other checks of the test still apply.
        """
        self._faults._checks.waive(self)
        return self

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.remove()

    def __repr__(self) -> str:
        details = "".join(f" {name}={value}" for name, value in self.details.items())
        return f"<fault {self.id}: {self.kind}{details}>"


class Fault(ActiveFault):
    """An `ActiveFault` that applies to requests."""

    def __init__(
        self,
        faults: Faults,
        number: int,
        kind: str,
        details: Mapping[str, Any],
        on: RequestSelector,
        action: Action,
    ) -> None:
        super().__init__(faults, number, kind, details, self._release)
        self.on = on
        self._hits = 0
        self._has_shown_no_hits = False
        self._match_count = 0
        self._lock = threading.Lock()
        self._rng = random.Random(on.seed)
        self._action = action
        self._is_removed = False
        self._has_effect = False
        self._running: dict[int, FaultHit] = {}
        self._waiting: list[Callable[[], object]] = []

    @property
    def hits(self) -> int:
        """The number of requests that it has affected. A test that has read 0 here does not fail for an unused fault."""
        self._has_shown_no_hits |= self._hits == 0
        return self._hits

    def matches(self, request: Request) -> bool:
        """Return whether the fault applies to `request`, and count the hit.

        :meta private:
        """
        on = self.on
        applies_to_api = on.apis is None or request.api in on.apis
        if not applies_to_api or not on.filter.matches(request):
            return False
        with self._lock:  # The brokers of a cluster share its faults.
            self._match_count += 1
            is_too_early = self._match_count < on.nth
            is_used_up = on.times is not None and self._hits >= on.times
            if is_too_early or is_used_up:
                return False
            if on.probability < 1 and self._rng.random() >= on.probability:
                return False
            self._hits += 1
            return True

    def may_match(self, api: str, client_id: str | None) -> bool:
        """Return whether the fault can apply to a request with this header.

        :meta private:
        """
        on = self.on
        return (
            (on.apis is None or api in on.apis)
            and on.filter.api in (None, api)
            and on.filter.client_id in (None, client_id)
            and (on.times is None or self._hits < on.times)
        )

    async def act(self, ctx: Context, bound: BoundApi, call_next: CallNext, request: Any) -> Any:
        """Handle a request under this fault.

        :meta private:
        """
        hit = FaultHit(ctx, bound, self.on.filter, self._wait_removed)
        self._running[id(hit)] = hit
        try:
            return await self._action(hit, request, call_next)
        finally:
            self._has_effect |= hit.has_effect
            del self._running[id(hit)]

    def _explain_no_effect(self) -> str | None:
        on = self.on
        running = [*self._running.values()]
        if self._has_effect or any(each.has_effect for each in running):
            return None
        if self._hits:
            reason = NO_EFFECT_REASONS.get(self.kind)
        elif self._has_shown_no_hits:
            reason = None
        elif self._match_count:
            reason = f"nth and probability selected none of the {self._match_count} matching requests"
        elif on.apis is not None and on.filter.api not in (None, *on.apis):
            reason = f"it applies only to {', '.join(sorted(on.apis))}"
        elif on.apis:
            reason = explain_mismatch(on.apis, on.filter) or NO_MATCH
        else:
            reason = NO_MATCH
        return reason and f"the fault {self.kind} ({on.filter}) had no effect: {reason}. {OPTIONAL_HINT}"

    async def _wait_removed(self) -> None:
        removed = trio.Event()
        token = trio.lowlevel.current_trio_token()
        notify = partial(token.run_sync_soon, removed.set)
        self._waiting.append(notify)
        try:
            if not self._is_removed:
                await removed.wait()
        finally:
            with suppress(ValueError):  # `_release` has already removed it.
                self._waiting.remove(notify)

    def _release(self) -> None:
        self._is_removed = True
        while self._waiting:
            with suppress(trio.RunFinishedError):
                notify = self._waiting.pop()
                notify()


class Faults(BrokerFaults):
    """The fault injector of one broker, `broker.faults`, or of a cluster, `cluster.faults`.

    Faults that last return an `ActiveFault`. The others return None when they have taken effect. If several faults
    match a request, all of them apply, oldest first. Delays follow the broker's clock, so `clock.advance(hours=1)` ends
    a delay of an hour.

    A cluster's request faults apply to the clients of all its brokers, which count `nth` and `times` together. Its faults
    of the process, the connections and the disk affect every broker. The faults of a group, a producer or a partition
    always go to the responsible broker.
    """

    def __init__(self, requests: Requests) -> None:
        self._requests = requests
        self._active: tuple[ActiveFault, ...] = ()
        self._request_faults: tuple[Fault, ...] = ()  # The subset that applies to requests.
        self._ids = count(1)
        self._checks = FinalChecks()
        self._topic_names = TopicNameVersions()

    def on(
        self,
        api: str | None = None,
        *,
        topic: str | None = None,
        partition: int | None = None,
        group: str | None = None,
        client_id: str | None = None,
        transactional_id: str | None = None,
        nth: int = 1,
        times: int | None = None,
        probability: float = 1.0,
        seed: int = 0,
    ) -> RequestSelector:
        """Select the requests that match all given filters. A method of the result then adds the fault.

        If a request has several partitions, only the selected ones get an error.

        Args:
            api: Kafka's name of the API, such as "Produce".
            nth: The first matching request to affect, counted from now.
            times: How many requests to affect. The default is one if `nth` is greater than 1, and otherwise all.
            probability: The probability that a matching request is affected.
            seed: The seed for `probability`. The same seed selects the same requests in each run.
        """
        __tracebackhide__ = True
        check_type(int, nth=nth, times=times)
        check_type(float, probability=probability)
        has_valid_counts = nth >= 1 and (times is None or times >= 1)
        if not has_valid_counts or not 0 <= probability <= 1:
            raise ValueError("nth and times must be at least 1, and probability must be between 0 and 1")
        if times is None and nth > 1:
            times = 1
        request_filter = make_filter(
            api,
            topic=topic,
            partition=partition,
            group=group,
            client_id=client_id,
            transactional_id=transactional_id,
        )
        selector = RequestSelector(self, request_filter, nth, times, probability, seed)
        self._checks.add(
            selector,
            lambda: f"faults.on({request_filter}) only selects requests; add an effect, such as .fail(error)",
        )
        return selector

    def list(self) -> list[ActiveFault]:
        """Return the active faults, oldest first."""
        return [*self._active]

    def clear(self) -> None:
        """Remove all faults. A broker that is down starts last, after its disk faults are gone."""
        for fault in sorted(self._active, key=lambda each: each.kind == "down"):
            fault.remove()

    def add(self, kind: str, details: Mapping[str, Any], on: RequestSelector, action: Action) -> Fault:
        """Activate a request fault.

        :meta private:
        """
        fault = Fault(self, next(self._ids), kind, details, on, action)
        self._checks.waive(on)
        self._checks.add(fault, fault._explain_no_effect)
        self._set((*self._active, fault))
        return fault

    def forget(self, condition: ActiveFault) -> None:
        """Drop a removed fault from the list.

        :meta private:
        """
        self._set(tuple(each for each in self._active if each is not condition))

    def can_affect_brokers(self) -> bool:
        """Return whether an active fault may keep this broker from replicating.

        :meta private:
        """
        faults = [*self._active]
        if self.of_cluster is not None:
            # A cluster's request faults apply only to clients.
            faults += [fault for fault in self.of_cluster._active if not isinstance(fault, Fault)]
        return any(map(_can_affect_brokers, faults))

    def _set(self, active: tuple[ActiveFault, ...]) -> None:
        self._active = active
        self._request_faults = tuple(each for each in active if isinstance(each, Fault))

    def _activate(self, kind: str, undo: Callable[[], object], **details: Any) -> ActiveFault:
        fault = ActiveFault(self, next(self._ids), kind, details, undo)
        self._set((*self._active, fault))
        return fault

    # The remaining methods run in the broker's thread.

    def wrap_handler(self, bound: BoundApi) -> Hooks:
        """Return the hooks that record an API's requests and apply faults to them.

        :meta private:
        """
        handle = bound.handle
        name = bound.api.name

        record = partial(self._record, name)

        def diverts(ctx: Context) -> bool:
            faults = self._faults_of(ctx)
            return bool(faults) and any(fault.may_match(name, ctx.client_id) for fault in faults)

        def handle_with_faults(ctx: Context, request: Any) -> Any:
            record(ctx, copy_produce(request) if name == "Produce" else request)
            may_create_topics = name == "Metadata" and request.allow_auto_topic_creation
            if may_create_topics and ctx.client_id != OBSERVER_CLIENT_ID:
                known = ctx.broker.metadata.image.topics
                ctx.recorded._missing_topics = [
                    each.name for each in request.topics or () if each.name not in known
                ]
            faults = self._faults_of(ctx)
            matching = [fault for fault in faults if fault.matches(ctx.recorded)] if faults else ()
            if not matching:
                return handle(ctx, request)
            ctx.recorded.faults = tuple(fault.kind for fault in matching)
            call_next: CallNext = partial(call_handler, handle, ctx)
            for fault in reversed(matching):
                call_next = partial(fault.act, ctx, bound, call_next)
            return ctx.run_in_task(call_next, request)

        return Hooks(handle_with_faults, diverts, record, record_errors)

    def _record(self, api: str, ctx: Context, body: Any) -> None:
        if ctx.client_id == OBSERVER_CLIENT_ID:
            return
        broker = ctx.broker
        size = ctx.request_bytes + (LARGE_REQUEST_BYTES if ctx.is_large else TYPICAL_REQUEST_BYTES)
        at_ms = broker.clock.now_ms()
        names = self._topic_names.view_of(broker.metadata.image.topic_names)
        ctx.recorded = Request(api, ctx.version, ctx.client_id, ctx.connection.peer, at_ms, body, names, size)
        self._requests.add(ctx.recorded)
        if self.of_cluster is not None and not ctx.recorded.is_from_broker:
            self.of_cluster._requests.add(ctx.recorded)

    def record_failed_authentication(self, ctx: Context, api: str, error: ErrorCode, reason: str) -> None:
        """Record the request that has ended an authentication. Its body stays empty, because it may hold a password.

        :meta private:
        """
        request_class, _ = SERVED_BY_NAME[api].messages()
        self._record(api, ctx, request_class())
        recorded, ctx.recorded = ctx.recorded, None
        if recorded is not None:
            recorded.record_rejection(error.name, reason)

    def _faults_of(self, ctx: Context) -> tuple[Fault, ...]:
        """Return the request faults that a client is subject to."""
        if ctx.client_id == OBSERVER_CLIENT_ID:
            return ()
        if self.of_cluster is None or is_broker_client(ctx.client_id):
            return self._request_faults
        return self._request_faults + self.of_cluster._request_faults


def _can_affect_brokers(fault: ActiveFault) -> bool:
    if not isinstance(fault, Fault):
        return fault.kind != "down"
    client_id = fault.on.filter.client_id
    return client_id is None or purpose_of(client_id) is not None


def copy_produce(request: Any) -> Any:
    """Return a copy of a Produce request that keeps its records when the handler removes them from the original."""
    topics = []
    for topic in request.topic_data:
        partitions = [copy(partition) for partition in topic.partition_data]
        topics.append(with_field(topic, "partition_data", partitions))
    return with_field(request, "topic_data", topics)


def record_errors(ctx: Context, _request: object, response: ResponseBody) -> None:
    recorded, ctx.recorded = ctx.recorded, None
    if recorded is None or response is None:
        return
    if type(response) is not Encoded:
        recorded.record_errors(response)
    elif response.errors:
        recorded.errors = tuple(response.errors)
