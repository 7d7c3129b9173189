"""Keeps the records of one test out of the next, and names the clients that outlive their test.

Such a client may be a leak, or an application that the tests share on purpose, even one that the first test has created.
So it is never disconnected. Three observations tell the cases apart:

- A client cannot connect before its test has read the broker's address. So a connection *belongs* to the last test that
  had read the address when it was opened. kafka-python and aiokafka number their producers, so a later connection with
  such a client ID belongs to the same test as the first.
- If the address is read outside of any test, or from `kafka_session_broker` before the test has got `kafka_broker`, the
  broker is *shared* with an application, and connections belong to no test.
- A producer stamps a record when the application sends it. A batch is *late* if its timestamp lies within an earlier test.

A late batch is acknowledged and discarded if its connection belongs to that same earlier test. For the producer, that is
as if it had arrived just before the broker was cleared. Any other late batch is stored and only reported, because the
current test may have chosen its timestamp. That includes all batches of a connection that has already sent a timestamp
from outside its own test: its producer is still in use, or sets the timestamps itself.
"""

from __future__ import annotations

import re
from bisect import bisect_left, bisect_right
from dataclasses import dataclass, field
from typing import Any

from pykbroker.api.context import Context
from pykbroker.api.dispatching.bound_apis import BoundApi, Hooks, build_error_response
from pykbroker.api.dispatching.eager import eager
from pykbroker.base.machine.clock import SystemClock
from pykbroker.errors import ApiError, shorten
from pykbroker.log.batches.validate import header_of
from pykbroker.server.net.connection import CONNECTION_NUMBERS
from pykbroker.server.peers.client_ids import OBSERVER_CLIENT_ID
from pykbroker.testing.mistakes import warn
from wire.errors import ErrorCode

NUMBERED_CLIENT_ID = re.compile(r"(kafka-python|aiokafka)-producer-\d{1,9}")
CHANGING_APIS = ("Produce", "JoinGroup", "ConsumerGroupHeartbeat", "ShareGroupHeartbeat", "OffsetCommit")
WATCHED_APIS = (*CHANGING_APIS, "ApiVersions", "Metadata", "Fetch")
MAX_NOTES = 20
MAX_NUMBERED_CLIENTS = 100_000
MAX_CLIENT_ID_CHARS = 200


@dataclass(eq=False, slots=True)
class Period:
    """The time in which one test has used the broker.

    Attributes:
        owns_clients: The test has got the broker as its own, so that reading the address does not share it.
        first_connection: The connection number at which the test first read the address, or 0 if it has not.
        has_traffic: A client has produced or fetched, so it has finished connecting.
        may_have_leaked: A client was still connected when the next test began, or may not have connected yet.
        is_reported: A warning has named a client that it left running.
        kept_connections: Its connections that have sent a timestamp from outside of it, by number.
        notes: What the clients of earlier tests did in this one, for the report of a failure.
        warnings: The notes that are also warnings, and whether each fails a strict test.
    """

    name: str
    start_ms: int
    end_ms: int = 0
    owns_clients: bool = False
    first_connection: int = 0
    has_traffic: bool = False
    may_have_leaked: bool = False
    is_reported: bool = False
    kept_connections: set[int] = field(default_factory=set)
    notes: list[str] = field(default_factory=list)
    warnings: list[tuple[str, bool]] = field(default_factory=list)

    def add_note(self, text: str, *, warns: bool, may_fail: bool = True) -> None:
        if text not in self.notes and len(self.notes) < MAX_NOTES:
            self.notes.append(text)
            if warns:
                self.warnings.append((text, may_fail))


class Isolation:
    """The tests that have used one broker. The handlers run in the broker's thread, and the rest in the test's."""

    def __init__(self) -> None:
        self.current: Period | None = None
        self._clock = SystemClock()
        self._ended: list[Period] = []
        self._with_address: list[Period] = []
        self._numbered_clients: dict[str, Period] = {}
        self._is_shared = False

    def begin_test(self, name: str, has_clients: bool) -> Period:
        """Call this before the broker is cleared, so that no late batch arrives in between."""
        if self._ended:
            last = self._ended[-1]
            knew_address = self._is_shared or last.first_connection > 0
            may_be_connecting = not last.has_traffic
            last.may_have_leaked = knew_address and (has_clients or may_be_connecting)
        self.current = Period(name, self._clock.now_ms())
        return self.current

    def own_new_clients(self) -> None:
        if self.current is not None:
            self.current.owns_clients = True

    def on_clear(self) -> None:
        """Let the test begin now if it has no clients yet, which separates it more clearly from the previous one."""
        if self.current is not None and not self.current.first_connection:
            self.current.start_ms = self._clock.now_ms()

    def end_test(self) -> None:
        ended, self.current = self.current, None
        if ended is not None:
            ended.end_ms = self._clock.now_ms()
            self._ended.append(ended)

    def on_address_read(self) -> None:
        if (current := self.current) is None or not current.owns_clients:
            self._is_shared = True
        elif not current.first_connection:
            current.first_connection = next(CONNECTION_NUMBERS)
            self._with_address.append(current)

    @property
    def is_address_known(self) -> bool:
        return self._is_shared or bool(self._with_address)

    def issue_warnings(self, location: tuple[str, int] | None) -> None:
        while self.current is not None and self.current.warnings:
            text, may_fail = self.current.warnings.pop(0)
            warn(text, location, may_fail=may_fail)

    def wrap_handler(self, bound: BoundApi) -> Hooks:
        """Return the hooks that notice the clients of earlier tests."""
        handle = bound.handle
        api = bound.api.name

        @eager
        async def handle_isolated(ctx: Context, request: Any) -> Any:
            current = self.current
            if current is None or ctx.client_id == OBSERVER_CLIENT_ID:
                return await handle(ctx, request)
            if self._admit(current, api, ctx, request):
                return await handle(ctx, request)
            # The batch is discarded, and acknowledged if its producer expects that.
            if not request.acks:
                return None
            return build_error_response(bound, ctx, request, ApiError(ErrorCode.NONE))

        def on_cached(ctx: Context, body: bytes) -> None:
            if (current := self.current) is not None and ctx.client_id != OBSERVER_CLIENT_ID:
                self._admit(current, api, ctx, body)

        if api == "Produce":  # The records' timestamps decide whether it is discarded.
            return Hooks(handle_isolated, diverts=lambda _: self.current is not None)
        return Hooks(handle_isolated, on_cached=on_cached) if api in WATCHED_APIS else Hooks()

    def _admit(self, current: Period, api: str, ctx: Context, request: Any) -> bool:
        """Report a request of an earlier test's client. Return False for a Produce request that must be discarded."""
        owner = self._owner_of(ctx) or current
        timestamps = timestamps_of(request) if api == "Produce" else []
        has_earlier_timestamp = bool(timestamps) and min(timestamps) < current.start_ms
        if owner is current and not has_earlier_timestamp:
            current.has_traffic |= api in ("Produce", "Fetch")
            return True
        client = f"the client {shorten(ctx.client_id or ctx.connection.peer, MAX_CLIENT_ID_CHARS)}"
        origins = {self._origin_of(each, current) for each in timestamps}
        is_from_outside_owner = bool(timestamps) and (origins != {owner} or min(timestamps) < owner.start_ms)
        if is_from_outside_owner:
            owner.kept_connections.add(ctx.connection.number)
        may_discard = owner is not current and ctx.connection.number not in owner.kept_connections
        if may_discard and timestamps and request.transactional_id is None:
            text = (
                f"{owner.name} left {client} unflushed, so its records were discarded; flush it in that test,"
                " or share it through a fixture that uses kafka_session_broker"
            )
            current.add_note(text, warns=True, may_fail=False)
            return False
        if late := next((each for each in origins if each.may_have_leaked), None):
            text = (
                f"{client} wrote records into this test that have timestamps from {late.name};"
                " flush the producer before that test ends"
            )
            current.add_note(text, warns=True)
        elif owner is current:
            current.has_traffic |= api in ("Produce", "Fetch")
        elif api != "ApiVersions":
            text = (
                f"{owner.name} left {client} running, which sent {api} in this test; close it,"
                " or share it through a fixture that uses kafka_session_broker"
            )
            warns = api in CHANGING_APIS and not owner.is_reported
            owner.is_reported |= warns
            current.add_note(text, warns=warns)
        return True

    def _owner_of(self, ctx: Context) -> Period | None:
        at = bisect_left(self._with_address, ctx.connection.number, key=lambda each: each.first_connection)
        if self._is_shared or not at:
            return None
        owner = self._with_address[at - 1]
        client_id = ctx.client_id or ""
        if NUMBERED_CLIENT_ID.fullmatch(client_id) and len(self._numbered_clients) < MAX_NUMBERED_CLIENTS:
            first = self._numbered_clients.setdefault(client_id, owner)
            if first.may_have_leaked:
                return first
            # It is a new process, which numbers its producers from 1 again.
            self._numbered_clients[client_id] = owner
        return owner

    def _origin_of(self, at_ms: int, current: Period) -> Period:
        """Return the earlier test in which a timestamp lies, or else the current one."""
        started_count = bisect_right(self._ended, at_ms, key=lambda period: period.start_ms)
        if not started_count:
            return current
        last_started = self._ended[started_count - 1]
        is_late = at_ms <= last_started.end_ms and at_ms < current.start_ms
        return last_started if is_late else current


def timestamps_of(request: Any) -> list[int]:
    """Return the first and the largest timestamp of each batch of a Produce request, or -1 for an invalid batch."""
    found: list[int] = []
    for topic in request.topic_data:
        for partition in topic.partition_data:
            header = header_of(partition.records)
            found += (-1,) if header is None else (header.base_timestamp, header.max_timestamp)
    return found
