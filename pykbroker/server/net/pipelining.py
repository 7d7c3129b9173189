"""The limits for a connection's *pipelined* requests: those whose responses are still owed when the next one starts.

Only Produce requests are pipelined, and only they start while others are. Any other request waits until all responses
have left, so it sees the effects of the earlier ones, as it does in Kafka. `RequestState` in connection.py has the states.

A pipelined request has given up its records and its buffer. What remains are its decoded fields, which take up to 30
times their encoded size. That size is limited for a request and for the broker. At a limit, the next request simply
waits for the earlier ones.

A connection has no fixed share, because librdkafka sends one request per partition, and needs thousands of them under way
on a slow disk. Instead, it may hold as much as it leaves free for the others. So one busy connection gets half of the
broker's limit, or about 8,000 small requests, and three get a quarter each.

Requests can wait for many seconds if a follower or a disk hangs, and about 60 such connections use up the limit. So that
they do not slow down the producers of other partitions, a connection may always hold GUARANTEED_BYTES. That is 32 small
requests, and half the size of the one waiting request that any connection may hold without a charge.
"""

from __future__ import annotations

from pykbroker.base.machine.transport import Buffer
from pykbroker.server.net.frame_receiver import HEAD_BYTES
from pykbroker.server.net.memory_budget import ENCODED_PRODUCE_KEY, FREE_BYTES, MemoryBudget
from wire.framing import LENGTH_BYTES

MAX_BROKER_BYTES = 1024 * 1024
GUARANTEED_BYTES = 2 * 1024
MIN_REQUEST_BYTES = 64  # A smaller request counts as this much, because its objects take as much memory.


class PipelineAccount:
    """What the pipelined requests of one connection are charged. `byte_count` is 0 only if there are none."""

    __slots__ = ("_budget", "byte_count")

    def __init__(self, budget: MemoryBudget) -> None:
        self.byte_count = 0
        self._budget = budget

    def try_charge(self, size: int) -> int:
        """Charge a request of this encoded size, and return the charge. Return 0 if it exceeds a limit."""
        charge = size if size > MIN_REQUEST_BYTES else MIN_REQUEST_BYTES
        left_free = MAX_BROKER_BYTES - self._budget.pipelined_bytes - charge
        total = self.byte_count + charge
        if charge > FREE_BYTES or (total > left_free and total > GUARANTEED_BYTES):
            return 0
        self.byte_count += charge
        self._budget.pipelined_bytes += charge
        return charge

    def release(self, charge: int) -> None:
        self.byte_count -= charge
        self._budget.pipelined_bytes -= charge


def may_start_while_pipelining(data: Buffer, at: int, size: int) -> bool:
    """Return whether the frame that begins in `data[at:size]` is a Produce request, or too short to tell yet."""
    return size - at < HEAD_BYTES or data[at + LENGTH_BYTES : at + HEAD_BYTES] == ENCODED_PRODUCE_KEY
