"""The Produce requests of one connection that wait until they are durable, while its later requests are already appended.

A client may send many requests without waiting for their responses, and librdkafka sends one for each partition. Kafka reads
the next one only after it has responded. A connection then gets one request per flush or round trip to the followers, or 125
per second on a disk that takes 8 ms. Here a waiting request steps aside into this queue, so that many share each wait.

Responses leave in order, so only the oldest request is in the purgatory. When it completes, the following ones are
checked too, and the responses that are ready are sent together. One flush can complete thousands of requests, so other
connections get their turns after every MAX_RESPONSES_AT_ONCE.

The price is paid when a leader crashes or a follower hangs. All waiting requests then fail or time out, although the next
leader may have their batches, and a producer without idempotence writes them again. So there are these limits:

1. If a request's partition has in-sync followers, at most MAX_REPLICATED_REQUESTS wait, and only the last one may take
   their records beyond MAX_REPLICATED_BYTES. An only replica has no failover, and is exempt.
2. If one of those followers has stopped fetching, the request is the last one. Otherwise the retries would fill the queue
   again after each timeout. The follower of an idle broker looks the same, which costs one round trip.
3. The memory of all queues is limited (server/net/pipelining.py).

The request that reaches a limit is not queued. It waits as its connection's current request, so nothing more is read until
all of them have their responses.

Example: a follower hangs, and just then a producer sends 1,000 small requests. 255 are queued, the next one mutes the
connection, and 744 stay in the socket. If the leader crashes now, the producer sends all 1,000 to the new leader, which
has 256 of them. If they time out instead, the leader takes the following requests one at a time, as Kafka does.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING, Any

from pykbroker.api.delayed.purgatory import DelayedRequest, Purgatory
from pykbroker.api.quotas.request_costs import RequestCost
from pykbroker.server.net.connection import Connection, ResponseFrame

if TYPE_CHECKING:
    from pykbroker.api.producing.acks import DelayedProduce
    from wire.messages.produce import ProduceResponse

Encode = Callable[["ProduceResponse"], ResponseFrame | None]

MAX_RESPONSES_AT_ONCE = 256  # Encoding them takes a millisecond or two.
MAX_REPLICATED_REQUESTS = (
    256  # With 32, a request took 1.8 times the CPU time. Without a limit, it took a tenth less.
)
MAX_REPLICATED_BYTES = 4 * 1024 * 1024


class ProducePipeline:
    """The pipelined requests of a connection. `purgatory` must not be the one for its current request."""

    __slots__ = ("_connection", "_cost", "_encoded_charge", "_purgatory", "_record_bytes", "_requests")

    def __init__(self, connection: Connection, purgatory: Purgatory) -> None:
        self._connection = connection
        self._purgatory = purgatory
        self._requests: deque[tuple[DelayedProduce, Encode, int]] = deque()  # with their charges
        self._record_bytes = 0  # that `_requests` have appended
        self._encoded_charge = 0  # of the requests whose responses `_send` is about to get
        self._cost: RequestCost | None = None

    def try_add(self, operation: DelayedProduce, encode: Encode, cost: RequestCost | None) -> bool:
        """Queue the connection's current request, or return False if it reaches a limit."""
        record_bytes = self._record_bytes + operation.appender.record_bytes
        is_full = len(self._requests) + 1 >= MAX_REPLICATED_REQUESTS or record_bytes >= MAX_REPLICATED_BYTES
        if is_full and operation.has_in_sync_followers():
            return False
        if operation.has_silent_follower(self._connection.last_active_ms):
            return False
        charge = self._connection.pipeline_request()
        if not charge:
            return False

        self._record_bytes = record_bytes
        self._cost = cost
        self._requests.append((operation, encode, charge))
        if len(self._requests) == 1:
            self._wait_for_oldest()
        return True

    def discard(self) -> None:
        """Free the requests of a closed connection, which no limit counts any more. The purgatory ends the oldest one."""
        while len(self._requests) > 1:
            self._requests.pop()

    def _wait_for_oldest(self) -> None:
        operation, _, _ = self._requests[0]
        self._purgatory.add(
            DelayedRequest(
                self._connection, operation, self._encode_ready, close_on_error, self._send, self._cost
            )
        )

    def _encode_ready(self, oldest: ProduceResponse) -> ResponseFrame:
        """Remove the oldest request and those after it that are complete, and return their responses."""
        requests = self._requests
        parts: ResponseFrame = []
        operation, encode, self._encoded_charge = requests.popleft()
        self._record_bytes -= operation.appender.record_bytes
        parts += encode(oldest) or ()
        for _ in range(min(len(requests), MAX_RESPONSES_AT_ONCE - 1)):
            operation, encode, charge = requests[0]
            response = operation.response_if_settled()
            if response is None:
                break
            requests.popleft()
            self._record_bytes -= operation.appender.record_bytes
            parts += encode(response) or ()
            self._encoded_charge += charge
        return parts

    def _send(self, parts: ResponseFrame | None) -> None:
        if self._requests:
            self._wait_for_oldest()
        self._connection.send_pipelined(parts, self._encoded_charge)


def close_on_error(failing: Awaitable[Any]) -> Awaitable[Any]:
    """Leave the error of a pipelined request to its connection, which closes."""
    return failing
