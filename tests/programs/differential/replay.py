"""Send requests to a broker in their recorded order, and collect the outcomes.

A request is sent only after all responses that preceded it in the recording have arrived. So a long poll or a JoinGroup that
waited for another connection also waits in the replay. One thread sends and receives, because a response can stay in its
socket until it is needed.

An outcome is a response as plain data, or a string: CLOSED, TIMED_OUT, NO_RESPONSE, or the reason why parsing failed.
"""

from __future__ import annotations

import contextlib
import socket
import struct
import time
from collections.abc import Iterator
from typing import Any

from pykbroker_conformance.harness import rawwire
from tests.programs.differential.corpus import MARKER, Exchange, Recording
from tests.programs.differential.fields import (
    Request,
    build_request,
    has_error,
    parse_request,
    parse_response,
)
from tests.programs.differential.translation import Translation
from wire.errors import ErrorCode, WireError

CLOSED = "the broker closed the connection"
TIMED_OUT = "no response within the timeout"
# Apache Kafka responds to these APIs shortly before the change is visible everywhere.
ASYNCHRONOUS_APIS = {0, 19, 20, 21, 33, 37, 44, 47}
# Topic changes take longer: a partition needs a leader, and the coordinators are notified last.
TOPIC_APIS = {19, 20, 37}
# Log directory moves and delegation token changes take about a second.
SLOW_APIS, SLOW_API_WAIT_S = {34, 38, 39, 40}, 1.2
# A partition is temporarily unknown or leaderless, a coordinator is not ready, or a transaction is still completing.
RETRIABLE = {3, 5, 6, 14, 15, 16, 51}
NOT_LEADER, CONCURRENT_TRANSACTIONS = 6, 51
COMPLETION_TIMEOUT_S = 10.0  # the maximum wait for a transaction's markers
TRANSACTION_APIS = {0, 22, 24, 25, 26, 28}
SPARE_CONNECTION = -1  # a connection number that no recording uses
USERS = {-2: "ann", -3: "bob"}  # connections that authenticate by PLAIN, with the name as password

NO_RESPONSE = "no response, as requested (acks=0)"
PRODUCE, FETCH, METADATA, FIND_COORDINATOR, JOIN_GROUP, API_VERSIONS = 0, 1, 3, 10, 11, 18
SASL_HANDSHAKE, SASL_AUTHENTICATE = 17, 36
INIT_PRODUCER_ID, END_TXN = 22, 26
GROUP, TRANSACTION = 0, 1  # coordinator types

Outcome = dict[str, Any] | str


class Connections:
    """Numbered connections to one broker. Each is opened at its first use, and reopened after it was closed.

    Args:
        sasl_address: The listener for the connections in USERS. Without it, they are anonymous.
    """

    def __init__(self, bootstrap: str, timeout_s: float = 8.0, sasl_address: str = "") -> None:
        self.bootstrap = bootstrap
        self.sasl_address = sasl_address
        self.timeout_s = timeout_s
        self._socks: dict[int, socket.socket] = {}

    def __enter__(self) -> Connections:
        return self

    def __exit__(self, *exc: object) -> None:
        for number in list(self._socks):
            self._drop(number)

    def _drop(self, number: int) -> None:
        with contextlib.suppress(KeyError):
            self._socks.pop(number).close()

    def send(self, number: int, frame: bytes) -> None:
        """Send a frame. If that fails, `receive` reports the connection as closed."""
        if number not in self._socks:
            self._socks[number] = self._open(number)
        with contextlib.suppress(OSError):
            self._socks[number].sendall(struct.pack(">i", len(frame)) + frame)

    def _open(self, number: int) -> socket.socket:
        """Connect, and authenticate if the connection belongs to a user. Raises OSError."""
        user = USERS.get(number) if self.sasl_address else None
        if user is None:
            return rawwire.connect(self.bootstrap, self.timeout_s)
        sock = rawwire.connect(self.sasl_address, self.timeout_s)
        for key, version, body in (
            (SASL_HANDSHAKE, 1, {"mechanism": "PLAIN"}),
            (SASL_AUTHENTICATE, 0, {"auth_bytes": f"\0{user}\0{user}".encode()}),
        ):
            frame = build_request(Request(key, version, 1, "login", body))
            sock.sendall(struct.pack(">i", len(frame)) + frame)
            if has_error(
                parse_outcome(key, version, rawwire.read_frame(sock)), {*ErrorCode} - {ErrorCode.NONE}
            ):
                raise OSError(f"{user} cannot authenticate at {self.sasl_address}")
        return sock

    def receive(self, number: int) -> bytes | str:
        """Return the next response frame, or CLOSED or TIMED_OUT, after which the connection is discarded."""
        if number not in self._socks:
            return CLOSED
        try:
            return rawwire.read_frame(self._socks[number])
        except TimeoutError:
            self._drop(number)
            return TIMED_OUT
        except OSError:
            self._drop(number)
            return CLOSED


class Side:
    """One broker in one run, with its connections, its IDs and the marker in its names.

    Callers use the recorded IDs and names, which this class translates.
    """

    def __init__(self, connections: Connections, marker: bytes, settle_s: float = 0.04) -> None:
        assert len(marker) == len(MARKER)
        self.connections = connections
        self.marker = marker
        self.settle_s = settle_s  # how long a change may take to become visible after its response
        self.translation = Translation()

    def send(self, number: int, frame: bytes) -> None:
        """Send a recorded request with this broker's IDs and marker."""
        request = parse_request(frame)
        body = self.translation.forward(request.body)
        if body != request.body:
            frame = build_request(request._replace(body=body))
        self.connections.send(number, frame.replace(MARKER, self.marker))

    def receive(self, number: int, key: int, version: int, correlation_id: int) -> Outcome:
        """Return the outcome of a request. Its IDs are not translated yet."""
        frame = self.connections.receive(number)
        if isinstance(frame, str):
            return frame
        got = struct.unpack_from(">i", frame.ljust(4, b"\0"))[0]
        if got != correlation_id:
            return f"correlation ID {got} instead of {correlation_id}"
        return parse_outcome(key, version, frame.replace(self.marker, MARKER))

    def settle(self, key: int) -> None:
        """Wait if the response to this API can precede the visibility of its change."""
        if key in ASYNCHRONOUS_APIS:
            time.sleep(self.settle_s * (4 if key in TOPIC_APIS else 1))

    def is_open(self, number: int) -> bool:
        """Return whether a connection is still open. With acks=0, a broker reports an error by closing it."""
        probe = rawwire.request(API_VERSIONS, 0, 0x0BADCAFE, b"")[4:]
        self.connections.send(number, probe)
        return not isinstance(self.connections.receive(number), str)


def parse_outcome(key: int, version: int, frame: bytes) -> Outcome:
    """Parse a response frame, or return the reason why that failed."""
    try:
        return parse_response(key, version, frame)
    except WireError as error:
        return f"undecodable: {error}"


def expects_response(request: Request) -> bool:
    """Return whether the broker responds, which it does to everything but a Produce with acks=0."""
    return not (request.key == 0 and request.body["acks"] == 0)


def warm_up(bootstrap: str, timeout_s: float = 30.0) -> None:
    """Wait until the coordinators and producer IDs are available. Apache Kafka creates its internal topics on demand.

    Raises:
        TimeoutError: They were not available within `timeout_s`.
    """
    name = f"{MARKER.decode()}-warm-up"
    requests = (
        Request(FIND_COORDINATOR, 1, 1, "warm-up", {"key": name, "key_type": GROUP}),
        Request(FIND_COORDINATOR, 1, 1, "warm-up", {"key": name, "key_type": TRANSACTION}),
        Request(
            INIT_PRODUCER_ID, 1, 1, "warm-up", {"transactional_id": None, "transaction_timeout_ms": 1000}
        ),
    )
    deadline = time.monotonic() + timeout_s
    with Connections(bootstrap) as connections:
        side = Side(connections, MARKER)
        for request in requests:
            while not (isinstance(got := call(side, 0, request), dict) and got["error_code"] == 0):
                if time.monotonic() > deadline:
                    raise TimeoutError(f"{bootstrap} did not accept {request.body} in time: {got}")
                time.sleep(0.05)


def recorded_outcomes(recording: Recording) -> list[Outcome | None]:
    """Return the recorded outcomes, with None for each retriable error, since those depend on timing."""
    outcomes: list[Outcome | None] = []
    for exchange in recording.exchanges:
        if exchange.response is None:
            outcomes.append(NO_RESPONSE)
        else:
            outcome = parse_outcome(exchange.key, exchange.version, exchange.response)
            outcomes.append(None if has_error(outcome, RETRIABLE) else outcome)
    return outcomes


def replay(
    recording: Recording, side: Side, common_versions: dict[int, tuple[int, int]]
) -> list[Outcome | None]:
    """Replay a recording. Return each outcome with the recorded IDs, or None if the version is not supported."""
    outcomes: list[Outcome | None] = [None] * len(recording.exchanges)
    waiting: list[tuple[int, Exchange]] = []
    for position, exchange in enumerate(recording.exchanges):
        for due in _pop_due(waiting, position):
            outcomes[due[0]] = _receive(side, due[1])
        low, high = common_versions.get(exchange.key, (0, -1))
        if not low <= exchange.version <= high:
            continue
        side.send(exchange.connection, exchange.request)
        waiting.append((position, exchange))
        if exchange.sent_before_response > position + 1:
            # The next request may use another connection, and must not overtake this one.
            time.sleep(side.settle_s)
    for position, exchange in _pop_due(waiting, len(recording.exchanges)):
        outcomes[position] = _receive(side, exchange)
    return outcomes


def _pop_due(waiting: list[tuple[int, Exchange]], position: int) -> Iterator[tuple[int, Exchange]]:
    """Remove and yield the exchanges whose responses precede the request at `position`, earliest first."""
    due = sorted(
        (item for item in waiting if item[1].sent_before_response <= position),
        key=lambda item: item[1].sent_before_response,
    )
    for item in due:
        waiting.remove(item)
        yield item


def _receive(side: Side, exchange: Exchange) -> Outcome:
    if exchange.response is None:
        time.sleep(side.settle_s)  # Requests on other connections must not overtake it.
        return NO_RESPONSE
    (correlation_id,) = struct.unpack_from(">i", exchange.request, 4)
    outcome = side.receive(exchange.connection, exchange.key, exchange.version, correlation_id)
    if isinstance(outcome, str):
        return outcome
    side.settle(exchange.key)
    if exchange.key == END_TXN:
        _wait_for_completion(side, exchange.version, exchange.request, correlation_id)
    if has_error(outcome, RETRIABLE):
        time.sleep(side.settle_s)  # The client backed off too, which the recording does not show.
    side.translation.learn(parse_outcome(exchange.key, exchange.version, exchange.response), outcome)
    return side.translation.backward(outcome)


def _wait_for_completion(side: Side, version: int, end: bytes, correlation_id: int) -> None:
    """Wait until a transaction has completed. Until then, Apache Kafka rejects a repeated EndTxn as concurrent."""
    deadline = time.monotonic() + COMPLETION_TIMEOUT_S
    while time.monotonic() < deadline:
        side.send(SPARE_CONNECTION, end)
        outcome = side.receive(SPARE_CONNECTION, END_TXN, version, correlation_id)
        if not has_error(outcome, {CONCURRENT_TRANSACTIONS}):
            return
        time.sleep(side.settle_s)


def call(
    side: Side, number: int, request: Request, other: Outcome | None = None, retries: int = 10
) -> Outcome:
    """Send one generated request and return its outcome, retrying as a client would.

    Args:
        other: The other broker's outcome of the same request. The request uses that broker's IDs.
        retries: The number of retries that are left.
    """
    frame = build_request(request)
    side.send(number, frame)
    if not expects_response(request):
        return NO_RESPONSE if side.is_open(number) else CLOSED
    outcome = side.receive(number, request.key, request.version, request.correlation_id)
    if isinstance(outcome, str):
        return outcome
    side.settle(request.key)
    if request.key in TRANSACTION_APIS and retries and has_error(outcome, {CONCURRENT_TRANSACTIONS}):
        time.sleep(side.settle_s * 2)  # the retry backoff
        return call(side, number, request, other, retries - 1)
    if request.key == END_TXN and not has_error(outcome, {*ErrorCode} - {ErrorCode.NONE}):
        _wait_for_completion(side, request.version, frame, request.correlation_id)
    if request.key == JOIN_GROUP:
        _wait_for_rebalance_timeout(request.body)
    retriable = {METADATA: RETRIABLE, FETCH: {NOT_LEADER}, PRODUCE: {NOT_LEADER}}.get(request.key, set())
    is_done = request.key == PRODUCE and has_error(outcome, {ErrorCode.NONE})  # partly appended, so no retry
    if (
        retries
        and other
        and not is_done
        and has_error(outcome, retriable)
        and not has_error(other, retriable)
    ):
        time.sleep(
            side.settle_s
        )  # Retry as a client would (all-differences.md: auto-creation-returns-leader).
        return call(side, number, request, other, retries - 1)
    if other is not None:
        if request.key in SLOW_APIS and has_error(outcome, {ErrorCode.NONE}):
            time.sleep(SLOW_API_WAIT_S)
        side.translation.learn(other, outcome)
    return side.translation.backward(outcome)


def _wait_for_rebalance_timeout(join: dict[str, Any]) -> None:
    """Wait out a short rebalance timeout, so that both brokers remove the member before the next request."""
    allowed_ms = join.get("rebalance_timeout_ms", join["session_timeout_ms"])
    if 0 <= allowed_ms <= 1000:
        time.sleep((allowed_ms + 50) / 1000)
