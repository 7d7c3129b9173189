"""The TCP proxy of `pykbroker tap` and `record`: one local port per broker, and one thread per connection (relay.py)."""

from __future__ import annotations

import errno
import selectors
import socket
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Any

from pykbroker.base.machine.clock import SystemClock
from pykbroker.base.machine.localhost import (
    is_localhost,
    listen_on_localhost,
)
from pykbroker.base.processes.this_process import SIGNAL_CHECK_INTERVAL_S
from pykbroker.base.text.addresses import format_address
from pykbroker.errors import StartError
from pykbroker.tools.traffic.conversation import Conversation, ExchangeListener, Peers
from pykbroker.tools.traffic.frames import MemoryBudget
from pykbroker.tools.traffic.relay import Relay
from wire.errors import WireError

MAX_PORTS = 1000  # One per broker.
BACKLOG = 128
ACCEPT_BACKOFF_S = 0.5

Connect = Callable[[str, int], socket.socket]
"""Connects to a broker's host and port, and authenticates if configured to. It raises OSError or StartError."""

Address = tuple[str, int]


class Tap:
    """A proxy in front of a Kafka cluster. The constructor raises OSError if it cannot listen.

    Args:
        upstream: The broker that the first port leads to.
        exchange_listener, report: These are called from the connections' threads.
        advertised: The host to advertise to clients. If None, each client gets the address that it connected to.
    """

    def __init__(
        self,
        upstream: Address,
        listen: Address,
        connect: Connect,
        exchange_listener: ExchangeListener,
        report: Callable[[str], None],
        advertised: str | None = None,
        budget: MemoryBudget | None = None,
    ) -> None:
        self._connect = connect
        self._exchange_listener = exchange_listener
        self._report = report
        self._advertised = advertised
        self._listen = listen
        self._clock = SystemClock()
        self._budget = budget or MemoryBudget()
        self._lock = threading.Lock()
        self._connection_closed = threading.Condition()
        self._listeners: dict[Address, list[socket.socket]] = {}
        self._wakeup_sender, self._wakeup_receiver = socket.socketpair()
        self._connections: dict[int, tuple[threading.Thread, socket.socket]] = {}
        self._count = 0
        self._is_closing = False
        try:
            self.port = self._port_for(upstream)
        except OSError:
            self._wakeup_sender.close()
            self._wakeup_receiver.close()
            raise

    def run(self) -> None:
        """Accept connections until `close` is called."""
        with selectors.DefaultSelector() as selector:
            selector.register(self._wakeup_receiver, selectors.EVENT_READ)
            while not self._is_closing:
                with self._lock:
                    for broker, listeners in self._listeners.items():
                        for listener in listeners:
                            if listener.fileno() not in selector.get_map():
                                selector.register(listener, selectors.EVENT_READ, broker)
                for key, _ in selector.select():
                    if key.data is None:
                        self._wakeup_receiver.recv(100)
                    else:
                        self._accept(key.fileobj, key.data)
        for thread, client in list(self._connections.values()):
            with suppress(OSError):
                client.shutdown(socket.SHUT_RDWR)
            thread.join()
        for listeners in self._listeners.values():
            for listener in listeners:
                listener.close()
        self._wakeup_sender.close()
        self._wakeup_receiver.close()

    def close(self) -> None:
        """Stop the proxy. This is safe to call from any thread and from a signal handler."""
        self._is_closing = True
        self._wakeup_sender.send(b"x")

    @property
    def has_clients(self) -> bool:
        return bool(self._connections)

    def wait_until_idle(self) -> None:
        """Block until the last client has disconnected."""
        with self._connection_closed:
            while self._connections:
                self._connection_closed.wait(SIGNAL_CHECK_INTERVAL_S)

    def _accept(self, listener: Any, broker: Address) -> None:
        try:
            client, peer = listener.accept()
        except OSError as error:
            if error.errno in (errno.EMFILE, errno.ENFILE):
                self._report(f"cannot accept a connection, retrying: {error.strerror}")
                time.sleep(ACCEPT_BACKOFF_S)
            return  # Any other error means that the client has already disconnected.
        client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._count += 1
        peers = Peers(self._count, format_address(peer), format_address(broker))
        thread = threading.Thread(target=self._serve, args=(client, broker, peers), daemon=True)
        self._connections[peers.number] = thread, client
        thread.start()

    def _serve(self, client: socket.socket, broker: Address, peers: Peers) -> None:
        """Relay one connection. The broker's address comes from a response, so it can be invalid."""
        with client:
            try:
                server = self._connect(*broker)
            except (OSError, StartError, WireError, ValueError, OverflowError) as error:
                self._report(f"cannot connect to {peers.broker} for client {peers.client}: {error}")
            else:
                with server:
                    host = self._advertised or self._local_host(client, broker)
                    map_address = partial(self._map_address, host)
                    conversation = Conversation(
                        peers, self._exchange_listener, self._report, self._budget, map_address
                    )
                    Relay(client, server, conversation, self._clock).run()
        with self._connection_closed:
            self._connections.pop(peers.number, None)
            self._connection_closed.notify_all()

    def _local_host(self, client: socket.socket, broker: Address) -> str:
        # With localhost, another program may have a further broker's port on ::1.
        sock = self._listeners[broker][0] if is_localhost(self._listen[0]) else client
        return str(sock.getsockname()[0])

    def _map_address(self, proxy_host: str, host: str, port: int) -> Address:
        try:
            return proxy_host, self._port_for((host, port))
        except OSError as error:
            self._report(
                f"cannot open a port for {host}:{port}, so clients bypass the tap for that broker: {error}"
            )
            return host, port

    def _port_for(self, broker: Address) -> int:
        """Return the local port that leads to a broker. Open it if necessary, which can raise OSError."""
        with self._lock:
            if broker not in self._listeners:
                if len(self._listeners) >= MAX_PORTS:
                    raise OSError(errno.EMFILE, f"there are more than {MAX_PORTS} brokers")
                self._listeners[broker] = self._open_next()
                self._wakeup_sender.send(b"x")
            port: int = self._listeners[broker][0].getsockname()[1]
            return port

    def _open_next(self) -> list[socket.socket]:
        """Listen on the configured port for the first broker, and on the next free port for each further one."""
        host, first = self._listen
        family = socket.AF_INET6 if ":" in host else socket.AF_INET
        for port in range(first + len(self._listeners), 65536) if first else (0,):
            try:
                if is_localhost(host):
                    listeners = listen_on_localhost(port)
                else:
                    listeners = [socket.create_server((host, port), family=family, backlog=BACKLOG)]
            except OSError as error:
                if error.errno != errno.EADDRINUSE or not self._listeners:
                    raise
            else:
                for listener in listeners:
                    listener.setblocking(False)
                return listeners
        raise OSError(errno.EADDRINUSE, "no port is free")
