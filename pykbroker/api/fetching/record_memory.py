"""How many bytes of records a Fetch or ShareFetch response may hold in memory.

A response is charged to the pool for responses only once it is complete (server/net/memory_budget.py), and many can be
built at the same time. So each holds at most `SEND_ABOVE` bytes of records. For the rest, it refers to file slices, which
the connection reads while sending. Two shortages change that:

- A slice keeps its file open. While file descriptors are scarce, a response is read into memory instead,
  and ends after `MAX_IN_MEMORY_BYTES`.
- While unread responses crowd the memory, all records stay in their files. If descriptors are scarce too, a response has
  the records of only one partition.
"""

from __future__ import annotations

from pykbroker.server.net.connection import Connection
from pykbroker.server.net.response_queue import SEND_ABOVE
from pykbroker.server.partitions.partition import Partition

MAX_IN_MEMORY_BYTES = 2 * 1024 * 1024


def read_limits(connection: Connection, partition: Partition, limit: int, byte_count: int) -> tuple[int, int]:
    """Return how many bytes to read from a partition, and the size above which they must stay in their file.

    Args:
        limit: The bytes that the client accepts from this partition.
        byte_count: The bytes of records that the response has so far.
    """
    are_descriptors_scarce = partition.log.pool.is_crowded
    if connection.memory.budget.responses.is_crowded:
        if are_descriptors_scarce and byte_count:
            return 0, 0
        return limit, 0
    if are_descriptors_scarce:
        limit = min(limit, max(0, MAX_IN_MEMORY_BYTES - byte_count))
        return limit, limit
    return limit, SEND_ABOVE - byte_count if byte_count < SEND_ABOVE else 0
