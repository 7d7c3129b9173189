"""The replay of a recording, with the same connections, order and timing.

A request is sent only after all responses that preceded it in the recording, because its client may have depended on
them. The exception is a fetch, which waits for records and so blocks only its own connection. When the target broker is
slower than the recorded one, all later requests are delayed by the difference.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Set
from dataclasses import dataclass, field
from typing import Any

from pykbroker.api.security.named_resources import groups, transactional_ids
from pykbroker.base.machine.clock import SystemClock
from pykbroker.base.machine.readiness import poll
from pykbroker.base.text.addresses import format_address
from pykbroker.errors import StartError
from pykbroker.tools.client.cluster import GROUP, TRANSACTION, Cluster
from pykbroker.tools.traffic.address_rewriting import addresses_in, may_need_rewrite
from pykbroker.tools.traffic.conversation import NO_RESPONSE
from pykbroker.tools.traffic.id_mapping import IdMapping
from pykbroker.tools.traffic.proxy import Address
from pykbroker.tools.traffic.recording import CLOSED, LEFT_OUT, OPENED, REQUEST, RESPONSE, SASL, Event
from pykbroker.tools.traffic.replay_outcome import ReplayOutcome
from pykbroker.tools.traffic.replayed_groups import ReplayedGroups
from pykbroker.tools.traffic.replayed_requests import RecordedRequest, ReplayConnection
from wire.api_keys import API_VERSIONS, FETCH, JOIN_GROUP, PRODUCE, SHARE_FETCH
from wire.catalog import apis
from wire.contents import errors_in
from wire.errors import ErrorCode, WireError
from wire.framing import frame
from wire.headers import build_request_header

FETCHES = (FETCH, SHARE_FETCH)
REBALANCE_IN_PROGRESS = ErrorCode.REBALANCE_IN_PROGRESS.name
NOT_READY_ERRORS = {
    ErrorCode.LEADER_NOT_AVAILABLE.name,
    ErrorCode.COORDINATOR_LOAD_IN_PROGRESS.name,
    ErrorCode.COORDINATOR_NOT_AVAILABLE.name,
    ErrorCode.CONCURRENT_TRANSACTIONS.name,
}
"""Errors that mean "not ready yet", such as the missing leader of a new topic."""
RESPONSE_TIMEOUT_MS = 30_000  # This is added to the recorded latency.
RETRY_BACKOFF_MS = 100


@dataclass
class RecordedConnection:
    """The replay state of one recorded connection.

    Attributes:
        broker: The recorded broker's address.
        address: The coordinator to connect to instead, after NOT_COORDINATOR.
        pending: The requests whose recorded response has not been read yet, by correlation ID.
        fetches: The fetches that must complete before the connection's next request.
        is_past_authentication: It has sent a request other than ApiVersions.
    """

    broker: str
    address: Address | None = None
    connection: ReplayConnection | None = None
    pending: dict[int, RecordedRequest] = field(default_factory=dict)
    fetches: list[RecordedRequest] = field(default_factory=list)
    is_past_authentication: bool = False


class Replayer:
    """Sends recorded requests to a cluster. A `speed` of 2 halves the delays between them, and None removes them."""

    def __init__(
        self,
        cluster: Cluster,
        speed: float | None,
        outcome: ReplayOutcome,
        on_progress: Callable[[str], None],
    ) -> None:
        self._cluster = cluster
        self._versions = cluster.versions
        self._speed = speed
        self._outcome = outcome
        self._on_progress = on_progress
        self._clients: dict[int, RecordedConnection] = {}
        self._ids = IdMapping()
        self._groups = ReplayedGroups(self)
        self._brokers: dict[str, Address] = {}  # Recorded HOST:PORT to actual address.
        self._now_ms = SystemClock().monotonic_ms
        self._start_ms = 0

    def run(self, events: Iterable[Event]) -> None:
        """Replay the events. Raise OSError or StartError if no broker is reachable, and WireError for a corrupt message."""
        self._start_ms = self._now_ms()
        for event in events:
            if event.kind == OPENED:
                self._clients[event.connection] = RecordedConnection(event.broker)
            elif event.connection in self._clients:
                self._handle_event(event, self._clients[event.connection])
        for number in list(self._clients):
            self._close(number)

    def _handle_event(self, event: Event, client: RecordedConnection) -> None:
        if event.kind == REQUEST:
            self._complete_fetches(client)
            self._wait_until_due(event.ms)
            self._start_request(RecordedRequest(event), client)
        elif event.kind == RESPONSE:
            correlation_id = int.from_bytes(event.data[:4], "big", signed=True)
            request = client.pending.pop(correlation_id, None)
            if request is not None:  # Otherwise the recording omits the request.
                request.recorded_data = event.data
                if request.key in FETCHES:
                    client.fetches.append(request)
                else:
                    self._complete(request, event.ms - request.ms)
                    if self._speed:  # Delay all later requests by the time that this response was late.
                        self._start_ms += max(round(self._now_ms() - self._due_ms(event.ms)), 0)
        elif event.kind == LEFT_OUT:
            # The replay authenticates by itself. Older recordings have no reason, but SASL comes first on a connection.
            is_sasl = event.reason == SASL if event.reason else not client.is_past_authentication
            if not is_sasl:
                self._outcome.skipped += 1
        elif event.kind == CLOSED:
            self._wait_until_due(event.ms)
            self._close(event.connection)

    def _start_request(self, request: RecordedRequest, client: RecordedConnection) -> None:
        self._outcome.requests += 1
        if request.key != API_VERSIONS:
            client.is_past_authentication = True
        self._on_progress(f"{self._outcome.requests} requests")
        if request.expects_response:
            client.pending[request.correlation_id] = request
        self._groups.track(request)
        self.send(request)

    def send(self, request: RecordedRequest) -> None:
        """Send a request with the target broker's IDs, in the nearest version that it supports."""
        request.response_data = None
        request.failure = ""
        supported = self._versions.get(request.key)
        if supported is None:
            request.failure = "the broker does not support this API"
            return
        request.version = min(max(request.recorded_version, supported[0]), supported[1])
        body = request.body()
        if request.version != request.recorded_version:
            self._ids.fill_topic_names(body)
        if request.has_recorded_ids:
            self._ids.apply(request.key, request.connection, body)
        if request.member_id:
            body.member_id = request.member_id
        header = build_request_header(request.key, request.version, request.correlation_id, request.client_id)
        try:
            data = frame([header, *map(bytes, apis()[request.key][0].build(request.version, body))])
        except WireError as error:
            request.failure = f"cannot encode the request in version {request.version}: {error.message}"
            return
        connection = self._connection_for(self._clients[request.connection])
        if connection is None:
            request.failure = "cannot connect to the broker"
        else:
            connection.send(request, data)

    def _connection_for(self, client: RecordedConnection) -> ReplayConnection | None:
        """Return the client's connection. Reconnect if the broker has closed it, as a real client does."""
        if client.connection is None or client.connection.is_closed:
            address = client.address or self._brokers.get(client.broker)
            try:
                client.connection = ReplayConnection(self._cluster.connect(address).detach())
            except (OSError, StartError):
                if address is None:
                    raise
                return None
        return client.connection

    def wait(self, *requests: RecordedRequest, timeout_ms: float) -> bool:
        """Wait until all the requests have a response or have failed. Return False on timeout."""
        self._poll_until(lambda: all(each.is_done for each in requests), self._now_ms() + timeout_ms)
        return all(each.is_done for each in requests)

    def learn(self, request: RecordedRequest) -> None:
        """Map the IDs and addresses of the recorded response to those of the actual one."""
        recorded = request.recorded_response()
        actual = request.response()
        self._ids.learn(request.key, request.connection, request.body(), recorded, actual)
        if may_need_rewrite(request.key, request.version):
            self._brokers.update(map_addresses(recorded, actual))

    def _complete_fetches(self, client: RecordedConnection) -> None:
        for request in client.fetches:
            self._complete(request, 0)
        client.fetches.clear()

    def _complete(self, request: RecordedRequest, recorded_ms: float) -> None:
        """Wait for the response, retry after transient errors, and compare the result with the recorded response."""
        remaining_ms = RESPONSE_TIMEOUT_MS + recorded_ms
        recorded = request.recorded_response()
        while True:
            if request.key == JOIN_GROUP:
                self._groups.await_join(request, remaining_ms)
            else:
                self.wait(request, timeout_ms=remaining_ms)
            if request.response_data is None:
                self._outcome.compare(request.key, request.ms, recorded, request.failure or NO_RESPONSE)
                return
            try:
                actual = request.response()
            except WireError:
                self._outcome.compare(request.key, request.ms, recorded, "malformed response")
                return
            remaining_ms -= RETRY_BACKOFF_MS
            new_errors = count_errors(actual).keys() - count_errors(recorded).keys()
            if remaining_ms <= 0 or not new_errors:
                break
            if new_errors == {REBALANCE_IN_PROGRESS}:
                if not self._groups.rejoin(request, remaining_ms):
                    break
            elif new_errors == {ErrorCode.NOT_COORDINATOR.name}:
                if not self._switch_to_coordinator(request):
                    break
            elif should_retry(request.key, actual, new_errors):
                self._poll_until(lambda: False, self._now_ms() + RETRY_BACKOFF_MS)
            else:
                break
            self.send(request)
        self.learn(request)
        self._outcome.compare(request.key, request.ms, recorded, actual)

    def _switch_to_coordinator(self, request: RecordedRequest) -> bool:
        """Point the request's connection at the actual coordinator, and return whether its address changed."""
        body = request.body()
        client = self._clients[request.connection]
        for kind, names in ((GROUP, groups(body)), (TRANSACTION, transactional_ids(body))):
            for name in names:
                address = self._cluster.address(self._cluster.coordinator(name, kind))
                is_new = client.address != address
                client.address = address
                if is_new and client.connection is not None:
                    client.connection.close()
                return is_new
        return False

    def _close(self, number: int) -> None:
        client = self._clients[number]
        self._complete_fetches(client)
        if client.connection is not None and not client.connection.is_closed:
            client.connection.close()
        self._groups.forget(number)
        del self._clients[number]

    def _due_ms(self, ms: float) -> float:
        return self._start_ms + (ms / self._speed if self._speed else 0)

    def _wait_until_due(self, ms: float) -> None:
        if self._speed:
            self._poll_until(lambda: False, self._due_ms(ms))

    def _poll_until(self, is_done: Callable[[], bool], deadline_ms: float) -> None:
        """Send and receive on all connections until `is_done` returns true or the deadline passes."""
        while not is_done():
            remaining_ms = deadline_ms - self._now_ms()
            if remaining_ms <= 0:
                return
            connections = {
                client.connection.stream.fileno(): client.connection
                for client in self._clients.values()
                if client.connection is not None and not client.connection.is_closed
            }
            poller = poll()
            for fd, connection in connections.items():
                poller.register(fd, connection.poll_mask)
            has_buffered_data = any(connection.has_buffered_data for connection in connections.values())
            timeout_ms = 0 if has_buffered_data else remaining_ms
            for fd, _ in poller.poll(timeout_ms):
                connections[fd].pump()


def should_retry(key: int, actual: Any, errors: Set[str]) -> bool:
    """Return whether a client would retry. `errors` are those that the recorded response does not have."""
    if key in FETCHES or not errors <= NOT_READY_ERRORS:
        return False  # A fetch cannot be repeated, because its session epoch has advanced.
    if key != PRODUCE:
        return True
    partitions = sum(len(row.partition_responses) for row in actual.responses)
    # If only some partitions failed, a retry would duplicate the records of the others.
    return sum(count_errors(actual).values()) == partitions


def count_errors(response: Any) -> Mapping[str, int]:
    return Counter(errors_in(response))


def map_addresses(recorded: Any, actual: Any) -> dict[str, Address]:
    """Map each recorded HOST:PORT to the actual address of the broker with the same node ID or coordinator key."""
    addresses = {address_key(row): (row.host, row.port) for row in addresses_in(actual) if row.host}
    return {
        format_address((row.host, row.port)): addresses[address_key(row)]
        for row in addresses_in(recorded)
        if row.host and address_key(row) in addresses
    }


def address_key(row: Any) -> Any:
    for name in ("key", "broker_id", "node_id"):
        if hasattr(row, name) and not hasattr(row, "coordinators"):
            return getattr(row, name)
    return ""  # FindCoordinator before version 4 has a single coordinator.
