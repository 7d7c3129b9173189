"""The Produce requests of one connection that wait for flushes, while its later requests are already appended.

A client may send many requests without waiting for their responses. If each had to be flushed before the next one was
read, a connection would get one request per flush, or 125 per second on a disk that takes 8 ms. So a request that waits
only for a flush steps aside into this queue (server/net/pipelining.py has the limits).

Responses leave in order, so only the oldest request is in the purgatory. When it completes, the following ones are
checked too, and the responses that are ready are sent together. One flush can complete thousands of requests, so other
connections get their turns after every MAX_RESPONSES_AT_ONCE.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING, Any

from pykbroker.api.purgatory import DelayedRequest, Purgatory
from pykbroker.api.request_costs import RequestCost
from pykbroker.server.net.connection import Connection, ResponseFrame

if TYPE_CHECKING:
    from pykbroker.api.producing.acks import DelayedProduce
    from wire.messages.produce import ProduceResponse

Encode = Callable[["ProduceResponse"], ResponseFrame | None]

MAX_RESPONSES_AT_ONCE = 256  # Encoding them takes a millisecond or two.


class ProducePipeline:
    """The pipelined requests of a connection. `purgatory` must not be the one for its current request."""

    __slots__ = ("_connection", "_cost", "_encoded_charge", "_purgatory", "_requests")

    def __init__(self, connection: Connection, purgatory: Purgatory) -> None:
        self._connection = connection
        self._purgatory = purgatory
        self._requests: deque[tuple[DelayedProduce, Encode, int]] = deque()  # with their charges
        self._encoded_charge = 0  # of the requests whose responses `_send` is about to get
        self._cost: RequestCost | None = None

    def add(self, operation: DelayedProduce, encode: Encode, charge: int, cost: RequestCost | None) -> None:
        """Queue a request for which `Connection.pipeline_request` has returned `charge`."""
        self._cost = cost
        self._requests.append((operation, encode, charge))
        if len(self._requests) == 1:
            self._wait_for_oldest()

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
        _, encode, self._encoded_charge = requests.popleft()
        parts += encode(oldest) or ()
        for _ in range(min(len(requests), MAX_RESPONSES_AT_ONCE - 1)):
            operation, encode, charge = requests[0]
            response = operation.response_if_settled()
            if response is None:
                break
            requests.popleft()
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
