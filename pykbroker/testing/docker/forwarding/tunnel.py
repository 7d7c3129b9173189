"""Carry TCP connections over one byte stream. This is also the program of a proxy, so it imports no other of our modules.

The proxy accepts connections in a container network, and pykbroker connects each to a server on loopback. The stream is
the proxy's standard input and output, so no port of this machine is opened for it. A frame has a kind, a number and data:

    LISTEN    to the proxy     The data lists the ports at which to listen from now on.
    PROBE     to the proxy     The data is a host and a port to connect to.
    RESULT    to pykbroker     The response to the LISTEN or PROBE with the same number: an error message, or nothing.
    OPEN      to pykbroker     A new connection with this number. The data is the client's address and the port.
    DATA      both ways        Bytes of a connection. Without data, the sender will send no more.
    ACK       both ways        A DATA frame was delivered, or with data, it could not be.

A connection has at most WINDOW frames in transit, so a slow reader neither fills memory nor delays other connections.
"""

from __future__ import annotations

import os
import socket
import struct
import sys
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import suppress
from itertools import count
from queue import SimpleQueue

LISTEN, PROBE, RESULT, OPEN, DATA, ACK = range(6)
HEADER = struct.Struct(">BQI")
MAX_DATA_BYTES = 64 * 1024
WINDOW = 4
MAX_CONNECTIONS = 500
PROBE_TIMEOUT_S = 5.0
ACCEPT_RETRY_S = 0.1


def _spawn(function: Callable[..., object], *arguments: object) -> threading.Thread:
    thread = threading.Thread(target=function, args=arguments, daemon=True)
    thread.start()
    return thread


class Channel:
    """One connection of a tunnel."""

    def __init__(self, connection: socket.socket) -> None:
        self.connection = connection
        self.received: SimpleQueue[bytes] = SimpleQueue()
        self.credit = threading.Semaphore(WINDOW)

    def shut_down(self, how: int = socket.SHUT_RDWR) -> None:
        with suppress(OSError):
            self.connection.shutdown(how)


class Tunnel:
    """One end of a tunnel. `read(count)` returns fewer bytes only at the end of the stream, and `write` writes all."""

    def __init__(self, read: Callable[[int], bytes], write: Callable[[bytes], object]) -> None:
        self._read, self._write = read, write
        self._lock = threading.Lock()
        self.channels: dict[int, Channel] = {}
        self.has_ended = False

    def send(self, kind: int, number: int, data: bytes = b"") -> None:
        with self._lock, suppress(OSError):  # `frames` ends if the stream is broken.
            self._write(HEADER.pack(kind, number, len(data)) + data)

    def frames(self) -> Iterator[tuple[int, int, bytes]]:
        """Deliver the frames of connections, and yield the others. The caller must not block, or send a frame."""
        with suppress(OSError):
            while len(header := self._read(HEADER.size)) == HEADER.size:
                kind, number, size = HEADER.unpack(header)
                if size > MAX_DATA_BYTES or len(data := self._read(size)) < size:
                    break
                if kind not in (DATA, ACK):
                    yield kind, number, data
                elif (channel := self.channels.get(number)) and kind == DATA:
                    channel.received.put(data)
                elif channel:
                    channel.credit.release()
                    if data:
                        channel.shut_down()
        self.has_ended = True
        for channel in [*self.channels.values()]:
            channel.shut_down()
            channel.received.put(b"")
            channel.credit.release()

    def add(self, number: int, connection: socket.socket, prepare: Callable[[], object]) -> None:
        """Carry a connection until both directions have ended, and close it. Its thread first calls `prepare`."""
        self.channels[number] = Channel(connection)
        _spawn(self._carry, number, prepare)

    def _carry(self, number: int, prepare: Callable[[], object]) -> None:
        channel = self.channels[number]
        with channel.connection as connection:
            with suppress(OSError):  # Reading then fails too, which ends the connection.
                prepare()
                connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            delivery = _spawn(self._deliver, number, channel)
            with suppress(OSError):
                while (
                    not self.has_ended
                    and channel.credit.acquire()
                    and (data := connection.recv(MAX_DATA_BYTES))
                ):
                    self.send(DATA, number, data)
            self.send(DATA, number)
            delivery.join()
            del self.channels[number]

    def _deliver(self, number: int, channel: Channel) -> None:
        while data := channel.received.get():
            try:
                channel.connection.sendall(data)
                self.send(ACK, number)
            except OSError:
                self.send(ACK, number, b"closed")
        channel.shut_down(socket.SHUT_WR)


class ProxyProgram:
    """The end of the tunnel that is in a container."""

    def __init__(self, host: str) -> None:
        self._host = host
        self._tunnel = Tunnel(sys.stdin.buffer.read, self._write)
        self._listeners: dict[int, socket.socket] = {}
        self._numbers = count()

    def _write(self, data: bytes) -> None:
        sys.stdout.buffer.write(data)
        sys.stdout.buffer.flush()

    def run(self) -> None:
        for frame in self._tunnel.frames():
            _spawn(self._respond, *frame)

    def _respond(self, kind: int, number: int, data: bytes) -> None:
        words = data.decode().split()
        try:
            if kind == LISTEN:
                self._listen({*map(int, words)})
            else:
                socket.create_connection((words[0], int(words[1])), PROBE_TIMEOUT_S).close()
            self._tunnel.send(RESULT, number)
        except (OSError, ValueError, OverflowError) as error:
            self._tunnel.send(RESULT, number, str(error).encode())

    def _listen(self, ports: set[int]) -> None:
        for port in self._listeners.keys() - ports:
            with self._listeners.pop(port) as listener, suppress(OSError):
                listener.shutdown(socket.SHUT_RDWR)
        for port in ports - self._listeners.keys():
            self._listeners[port] = socket.create_server((self._host, port))
            _spawn(self._accept, self._listeners[port], port)

    def _accept(self, listener: socket.socket, port: int) -> None:
        while self._listeners.get(port) is listener:
            try:
                connection, (address, _) = listener.accept()
            except OSError:
                time.sleep(ACCEPT_RETRY_S)
            else:
                self._open(connection, f"{address} {port}".encode())

    def _open(self, connection: socket.socket, description: bytes) -> None:
        if len(self._tunnel.channels) < MAX_CONNECTIONS:
            number = next(self._numbers)
            self._tunnel.add(number, connection, lambda: self._tunnel.send(OPEN, number, description))
        else:
            connection.close()


if __name__ == "__main__":
    ProxyProgram(sys.argv[1]).run()
    os._exit(0)  # A normal exit would wait for the output's lock, which another thread may hold.
