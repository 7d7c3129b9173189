"""Stores the latest value of each pushed metric until its client expires."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping

from pykbroker.core.telemetry.otlp import Attributes, DataPoint

MAX_BYTES = 32 * 1024 * 1024  # The approximate limit for all clients. A typical value takes 300 bytes.
# In addition to their strings.
CLIENT_OVERHEAD_BYTES = 1000
VALUE_OVERHEAD_BYTES = 100
EXPIRY_INTERVAL_MS = 1000


class ClientValues:
    """One client's metric values, by name and attributes. They are exported until `expires_ms`."""

    __slots__ = ("attributes", "expires_ms", "size", "values")

    def __init__(self, attributes: Mapping[str, str]) -> None:
        self.attributes = attributes
        self.values: dict[tuple[str, Attributes], float] = {}
        self.expires_ms = 0
        self.size = CLIENT_OVERHEAD_BYTES + sum(map(len, attributes.values()))


class PushedMetrics:
    """The pushed metrics of all clients. `dropped_count` counts the values that exceeded the memory limit."""

    def __init__(self) -> None:
        self._clients: dict[bytes, ClientValues] = {}
        self._size = 0
        self._next_expiry_ms = 0
        self.dropped_count = 0

    def record(
        self,
        instance_id: bytes,
        client_attributes: Mapping[str, str],
        points: Iterable[DataPoint],
        now_ms: int,
        expires_ms: int,
    ) -> None:
        if now_ms >= self._next_expiry_ms:  # Not on every push, since there may be thousands per second.
            self.expire(now_ms)
        client = self._clients.get(instance_id)
        if client is None:
            client = ClientValues(client_attributes)
            if self._size + client.size > MAX_BYTES:
                self.dropped_count += sum(1 for _ in points)
                return
            self._clients[instance_id] = client
            self._size += client.size
        client.expires_ms = expires_ms
        values = client.values
        for name, attributes, value, is_delta in points:
            key = name, attributes
            if key in values:
                values[key] = values[key] + value if is_delta else value
                continue
            size = VALUE_OVERHEAD_BYTES + len(name) + sum(len(key) + len(text) for key, text in attributes)
            if self._size + size > MAX_BYTES:
                self.dropped_count += 1
            else:
                values[key] = value
                client.size += size
                self._size += size

    def expire(self, now_ms: int) -> None:
        self._next_expiry_ms = now_ms + EXPIRY_INTERVAL_MS
        for instance_id, client in list(self._clients.items()):
            if client.expires_ms <= now_ms:
                self._size -= client.size
                del self._clients[instance_id]

    def __iter__(self) -> Iterator[ClientValues]:
        return iter(list(self._clients.values()))
