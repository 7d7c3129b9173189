"""Checks the Transport contract, for each implementation."""

from __future__ import annotations

from collections.abc import Callable

from pykbroker.base.machine.transport import Transport


class InMemory:
    """Stored bytes that are in memory instead of a file."""

    def __init__(self, data: bytes) -> None:
        self._data = data

    def __len__(self) -> int:
        return len(self._data)

    def read(self, count: int) -> bytes:
        return self._data[:count]

    def after(self, count: int) -> InMemory:
        return InMemory(self._data[count:])

    def file_position(self) -> None:
        return None


def check_transport(
    make: Callable[[], tuple[Transport, Callable[[bytes], None], Callable[[int], bytes]]],
) -> None:
    """Check a transport. `make` returns it, with functions that let its peer send data and read n bytes."""
    transport, peer_send, peer_read = make()
    assert transport.receive(10) is None, "no data has arrived yet"
    assert transport.receive_into(memoryview(bytearray(4))) is None
    peer_send(b"hello world")
    assert transport.receive(5) == b"hello"
    target = bytearray(8)
    assert transport.receive_into(memoryview(target)) == 6
    assert target[:6] == b" world"
    buffers = [b"a" * 10, memoryview(b"b" * 20), bytearray(b"c" * 30)]
    assert transport.send(buffers, 60) == 60
    assert peer_read(60) == b"a" * 10 + b"b" * 20 + b"c" * 30
    large = [b"d" * 30_000, b"e" * 30_000]
    assert transport.send(large, 60_000) == 60_000
    assert peer_read(60_000) == b"".join(large)
    assert transport.send_stored(InMemory(b"stored bytes"), 6) == 6
    assert peer_read(6) == b"stored"
    transport.close()
