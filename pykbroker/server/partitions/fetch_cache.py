"""Encoded partition responses of Fetch, which all consumers of a broker share (api/fetching/cached.py).

An *entry* is one partition of a Fetch request, and a *row* is one partition of the response, both as they are encoded.
The same entry gets the same row until its log reports a change (`Log.invalidate_reads`).
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from pykbroker.log.log import Log

if TYPE_CHECKING:
    from pykbroker.server.partitions.partition import Partition

MAX_CACHE_BYTES = 8 * 1024 * 1024
MAX_ROW_BYTES = 32 * 1024  # Reading a larger row costs little compared with sending it.
MAX_ROWS_PER_LOG = 32
OVERHEAD_BYTES = 900  # The most that the objects around a row take.

# The topic's ID or name, the isolation level, the version, and the brokers to which the consumer may be redirected.
TableKey = tuple[bytes | str, int, int, tuple[int, ...]]
Row = tuple[bytes, "Partition", int]  # The encoded row, its partition and the size of its records.


class FetchCache:
    """The rows that are still valid. `tables` maps the entries of each topic to their rows."""

    def __init__(self) -> None:
        self.tables: dict[TableKey, dict[bytes, Row]] = {}
        self.size = 0
        self._by_log: dict[Log, list[tuple[TableKey, bytes]]] = {}  # The oldest first.

    def add(self, log: Log, key: TableKey, entry: bytes, row: Row) -> None:
        """Keep the row of an entry."""
        size = len(row[0])
        if size > MAX_ROW_BYTES:
            return
        table = self.tables.get(key) or self.tables.setdefault(key, {})
        if table.setdefault(entry, row) is not row:
            return  # The entry already has a row.
        self.size += OVERHEAD_BYTES + size
        if (cached := self._by_log.get(log)) is None:
            self._by_log[log] = [(key, entry)]
            log.watchers[self._evict] = None
        else:
            cached.append((key, entry))
            if len(cached) > MAX_ROWS_PER_LOG:
                self._evict(log)
        while self.size > MAX_CACHE_BYTES:
            self._evict(next(iter(self._by_log)))

    def _evict(self, log: Log) -> None:
        log.watchers.pop(self._evict, None)
        for key, entry in self._by_log.pop(log):
            table = self.tables[key]
            self.size -= OVERHEAD_BYTES + len(table.pop(entry)[0])
            if not table:
                del self.tables[key]
