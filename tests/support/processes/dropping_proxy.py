"""A loopback TCP proxy that can drop a broker's responses.

A broker that is killed at a random moment has nearly always acknowledged what it stored. Dropping the responses first
leaves in-flight batches stored but unacknowledged, so that the client must resend them after the crash.
"""

from __future__ import annotations

import contextlib
import socket
import struct
import threading

from pykbroker_conformance.harness.rawwire import parse_address


class DroppingProxy:
    """A proxy that forwards connections to `target` (HOST:PORT), which may be set later."""

    def __init__(self) -> None:
        self.target = ""
        self._listener = socket.create_server(("127.0.0.1", 0))
        self.port = int(self._listener.getsockname()[1])
        self._changed = threading.Condition()
        self._dropping = False
        self._dropped = 0
        self._socks: set[socket.socket] = set()
        self._threads: list[threading.Thread] = []
        self._start(self._accept)

    def drop_responses(self) -> None:
        with self._changed:
            self._dropping, self._dropped = True, 0

    def wait_dropped(self, frames: int, timeout_s: float = 10.0) -> bool:
        """Wait until this many responses were dropped, and return False on timeout."""
        with self._changed:
            return self._changed.wait_for(lambda: self._dropped >= frames, timeout_s)

    def forward(self) -> None:
        """Close all connections and resume forwarding."""
        self._disconnect_all()
        with self._changed:
            self._dropping = False

    def close(self) -> None:
        with contextlib.suppress(OSError):
            self._listener.shutdown(socket.SHUT_RDWR)
        self._listener.close()
        self._disconnect_all()
        for thread in self._threads:
            thread.join(5)

    def _start(self, work: object, *arguments: object) -> None:
        thread = threading.Thread(target=work, args=arguments, daemon=True)  # type: ignore[arg-type]
        self._threads.append(thread)
        thread.start()

    def _disconnect_all(self) -> None:
        with self._changed:
            socks = list(self._socks)
        for sock in socks:
            with contextlib.suppress(OSError):
                sock.shutdown(socket.SHUT_RDWR)

    def _accept(self) -> None:
        while True:
            try:
                client, _ = self._listener.accept()
            except OSError:
                return
            try:
                broker = socket.create_connection(parse_address(self.target), 5)
            except OSError:
                client.close()
                continue
            broker.settimeout(None)
            for sock in (client, broker):
                sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            with self._changed:
                self._socks |= {client, broker}
            self._start(self._forward_requests, client, broker)
            self._start(self._forward_responses, broker, client)

    def _forward_requests(self, client: socket.socket, broker: socket.socket) -> None:
        with contextlib.suppress(OSError):
            while data := client.recv(1 << 18):
                broker.sendall(data)
        self._shut(client, broker)
        with self._changed:
            self._socks -= {client}
        client.close()

    def _forward_responses(self, broker: socket.socket, client: socket.socket) -> None:
        pending = bytearray()
        with contextlib.suppress(OSError):
            while data := broker.recv(1 << 18):
                pending += data
                frames = _complete_frames(pending)
                with self._changed:
                    if frames and self._dropping:
                        self._dropped += len(frames)
                        self._changed.notify_all()
                        continue
                if frames:
                    client.sendall(b"".join(frames))
        self._shut(client, broker)
        with self._changed:
            self._socks -= {broker}
        broker.close()

    @staticmethod
    def _shut(*socks: socket.socket) -> None:
        for sock in socks:
            with contextlib.suppress(OSError):
                sock.shutdown(socket.SHUT_RDWR)


def _complete_frames(pending: bytearray) -> list[bytes]:
    """Remove and return the complete frames at the start of the buffer, with their length prefixes."""
    frames, at = [], 0
    while len(pending) - at >= 4:
        end = at + 4 + struct.unpack_from(">i", pending, at)[0]
        if len(pending) < end:
            break
        frames.append(bytes(pending[at:end]))
        at = end
    del pending[:at]
    return frames
