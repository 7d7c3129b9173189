"""A minimal Kafka client on raw sockets, for a few requests in non-flexible versions.

It deliberately uses neither `wire` nor a client library: it must probe brokers that these reject, and must not share a
bug with the broker under test.
"""

from __future__ import annotations

import socket
import struct

PRODUCE, LIST_OFFSETS, METADATA, API_VERSIONS = 0, 2, 3, 18


def parse_address(bootstrap: str) -> tuple[str, int]:
    """Return (host, port) of the first address in a bootstrap list."""
    host, port = bootstrap.split(",")[0].rsplit(":", 1)
    return host.strip("[]"), int(port)


def connect(bootstrap: str, timeout_s: float = 10.0) -> socket.socket:
    sock = socket.create_connection(parse_address(bootstrap), timeout=timeout_s)
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return sock


def read_exactly(sock: socket.socket, count: int) -> bytes:
    parts = []
    while count:
        data = sock.recv(count)
        if not data:
            raise ConnectionError("the broker closed the connection")
        parts.append(data)
        count -= len(data)
    return b"".join(parts)


def read_frame(sock: socket.socket) -> bytes:
    """Read one response, without its length prefix."""
    (size,) = struct.unpack(">i", read_exactly(sock, 4))
    return read_exactly(sock, size)


def string(text: str) -> bytes:
    data = text.encode()
    return struct.pack(">h", len(data)) + data


def request(key: int, version: int, correlation_id: int, body: bytes, client_id: str = "raw") -> bytes:
    """Build a frame with request header v1. The correlation ID is in bytes 8 to 11."""
    header = struct.pack(">hhi", key, version, correlation_id) + string(client_id)
    return struct.pack(">i", len(header) + len(body)) + header + body


def with_correlation_id(frame: bytes, correlation_id: int) -> bytes:
    return frame[:8] + struct.pack(">i", correlation_id) + frame[12:]


def api_versions(bootstrap: str, timeout_s: float = 5.0) -> dict[int, tuple[int, int]]:
    """Return {API key: (lowest, highest)} from ApiVersions v0."""
    with connect(bootstrap, timeout_s) as sock:
        sock.sendall(request(API_VERSIONS, 0, 7, b""))
        response = read_frame(sock)
    if len(response) < 10:
        raise ValueError(f"the ApiVersions v0 response has {len(response)} bytes; the minimum is 10")
    correlation_id, error, count = struct.unpack_from(">ihi", response)
    if correlation_id != 7 or error:
        raise ValueError(
            f"the ApiVersions v0 response has correlation ID {correlation_id} (expected 7) and error code {error}"
        )
    return {key: (low, high) for key, low, high in struct.iter_unpack(">hhh", response[10 : 10 + 6 * count])}


def metadata_request(correlation_id: int, *topics: str, version: int = 4) -> bytes:
    """Build a Metadata request that allows auto-creation. Without topics, it requests only the brokers."""
    body = struct.pack(">i", len(topics)) + b"".join(map(string, topics)) + b"\1"
    return request(METADATA, version, correlation_id, body)


def broker_count(bootstrap: str, timeout_s: float = 5.0) -> int:
    """Return the number of brokers in Metadata, which is 0 until the broker has joined its cluster."""
    with connect(bootstrap, timeout_s) as sock:
        sock.sendall(metadata_request(8))
        response = read_frame(sock)
    return int(struct.unpack_from(">i", response, 8)[0])  # correlation id, throttle_time_ms, count


def list_offsets_request(correlation_id: int, topic: str, partitions: int) -> bytes:
    """Build a ListOffsets v1 for the log end offsets of the first `partitions` partitions."""
    body = struct.pack(">ii", -1, 1) + string(topic) + struct.pack(">i", partitions)
    body += b"".join(struct.pack(">iq", index, -1) for index in range(partitions))
    return request(LIST_OFFSETS, 1, correlation_id, body)


def partition_errors(bootstrap: str, topic: str, partitions: int, timeout_s: float = 5.0) -> set[int]:
    """Return the ListOffsets error codes of these partitions: {0} if all have a leader."""
    with connect(bootstrap, timeout_s) as sock:
        sock.sendall(list_offsets_request(9, topic, partitions))
        response = read_frame(sock)
    (size,) = struct.unpack_from(">h", response, 8)
    start = 10 + size + 4
    return {
        error for _, error, _, _ in struct.iter_unpack(">ihqq", response[start : start + 22 * partitions])
    }


def produce_request(correlation_id: int, topic: str, batch: bytes, version: int = 7, acks: int = -1) -> bytes:
    """Build a Produce of one batch to partition 0."""
    body = struct.pack(">hhii", -1, acks, 5000, 1) + string(topic)
    body += struct.pack(">iii", 1, 0, len(batch)) + batch
    return request(PRODUCE, version, correlation_id, body)


def produce_error(response: bytes) -> int:
    """Return the error code from a response to `produce_request`."""
    (size,) = struct.unpack_from(">h", response, 8)
    return int(struct.unpack_from(">h", response, 10 + size + 8)[0])


def _crc32c_table() -> list[int]:
    table = []
    for value in range(256):
        for _ in range(8):
            value = (value >> 1) ^ 0x82F63B78 if value & 1 else value >> 1
        table.append(value)
    return table


_CRC32C = _crc32c_table()


def crc32c(data: bytes) -> int:
    crc = 0xFFFFFFFF
    for byte in data:
        crc = _CRC32C[(crc ^ byte) & 0xFF] ^ (crc >> 8)
    return crc ^ 0xFFFFFFFF


def varint(number: int) -> bytes:
    """Encode a zigzag varint."""
    number = ((number << 1) ^ (number >> 63)) & (1 << 64) - 1
    out = bytearray()
    while number > 0x7F:
        out.append(number & 0x7F | 0x80)
        number >>= 7
    out.append(number)
    return bytes(out)


def record_batch(value: bytes, timestamp_ms: int) -> bytes:
    """Build a v2 batch with one record and no key, headers or producer ID."""
    record = b"\0" + varint(0) + varint(0) + varint(-1) + varint(len(value)) + value + varint(0)
    record = varint(len(record)) + record
    covered = struct.pack(">hiqqqhii", 0, 0, timestamp_ms, timestamp_ms, -1, -1, -1, 1) + record
    body = struct.pack(">iB", -1, 2) + struct.pack(">I", crc32c(covered)) + covered
    return struct.pack(">qi", 0, len(body)) + body
