"""Finds the brokers that respond, so that one that hangs does not delay what the console shows of the others.

A hung broker accepts connections, and stays in the metadata until its session expires. A short timeout for all requests
would also fail those that are merely large. Instead, each operation begins with a `check`, which sends ApiVersions to all
brokers in parallel. The operation then uses only those that have responded, with the usual timeouts.

1. Each broker has at most one pending ping, which all checks share. A check waits for it until PATIENCE_MS after its
   start, so only the first check after a failure is slow.
2. While no broker has responded, a check keeps waiting, because it has nothing else to show.

Example: broker 3 hangs at 12:00:00. The check at 12:00:03 returns at 12:00:05 without it. The check at 12:00:10 finds the
same ping overdue, and returns as soon as brokers 1 and 2 have responded.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import NamedTuple

from pykbroker.base.machine.clock import SystemClock
from pykbroker.base.text.addresses import format_address
from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.errors import BrokerUnavailable
from wire.messages.api_versions import ApiVersionsRequest

PATIENCE_MS = 2000
PATIENCE_AFTER_TIMEOUT_MS = 250
RECONNECT_AFTER_S = 5.0

Address = tuple[str, int]
Connect = Callable[[str], Cluster]
"""Returns a client that has received a response from the broker at HOST:PORT."""


@dataclass
class Ping:
    overdue_at_ms: int
    is_done: bool = False
    error: Exception | None = None

    @property
    def has_succeeded(self) -> bool:
        return self.is_done and self.error is None

    @property
    def has_timed_out(self) -> bool:
        return self.error is not None and isinstance(self.error.__cause__, TimeoutError)


class Pinger:
    """Pings one address over a connection of its own. Callers hold `changed`, which is notified when a ping ends."""

    def __init__(self, address: Address, connect: Connect, changed: threading.Condition) -> None:
        self._address = address
        self._connect = connect
        self._changed = changed
        self._client: Cluster | None = None
        self._last = Ping(overdue_at_ms=0, is_done=True)
        self._is_closed = False

    def ping(self) -> Ping:
        """Return the pending ping, or start one."""
        if self._last.is_done:
            patience_ms = PATIENCE_AFTER_TIMEOUT_MS if self._last.has_timed_out else PATIENCE_MS
            ping = Ping(SystemClock().monotonic_ms() + patience_ms)
            threading.Thread(target=self._run, args=[ping], name="console ping", daemon=True).start()
            self._last = ping
        return self._last

    def _run(self, ping: Ping) -> None:
        try:
            self._send()
        except Exception as error:  # The check raises it if no other broker responds.
            ping.error = error
        with self._changed:
            ping.is_done = True
            if self._is_closed:
                self._disconnect()
            self._changed.notify_all()

    def _send(self) -> None:
        if self._client is not None:
            try:
                self._client.send(ApiVersionsRequest(), versions=(0, 0), timeout_s=RECONNECT_AFTER_S)
                return
            except BrokerUnavailable:  # The broker may have restarted since the last ping.
                self._disconnect()
        self._client = self._connect(format_address(self._address))

    def _disconnect(self) -> None:
        if self._client is not None:
            self._client.close()
            self._client = None

    def close(self) -> None:
        """Close the connection, or let a pending ping do that when it ends."""
        self._is_closed = True
        if self._last.is_done:
            self._disconnect()


class Reachability(NamedTuple):
    """The result of a check. At least one address is responsive, and the bootstrap servers come first."""

    responsive: list[Address]
    unresponsive: frozenset[Address]


class BrokerMonitor:
    """Watches the bootstrap servers and the brokers in the latest metadata. Any thread may use it."""

    def __init__(self, bootstrap: Iterable[Address], connect: Connect) -> None:
        self._bootstrap = list(bootstrap)
        self._connect = connect
        self._changed = threading.Condition()
        self._pingers: dict[Address, Pinger] = {}
        self.set_brokers(())

    def set_brokers(self, addresses: Iterable[Address]) -> None:
        with self._changed:
            watched = [*self._bootstrap, *addresses]
            for address in self._pingers.keys() - watched:
                self._pingers.pop(address).close()
            for address in watched:
                if address not in self._pingers:
                    self._pingers[address] = Pinger(address, self._connect, self._changed)

    def check(self) -> Reachability:
        """Ping all addresses. If none responds, raise the error of the first."""
        clock = SystemClock()
        with self._changed:
            pings = {address: pinger.ping() for address, pinger in self._pingers.items()}
            while pending := [ping for ping in pings.values() if not ping.is_done]:
                remaining_ms = max(ping.overdue_at_ms for ping in pending) - clock.monotonic_ms()
                if remaining_ms > 0:
                    self._changed.wait(remaining_ms / 1000)
                elif any(ping.has_succeeded for ping in pings.values()):
                    break
                else:
                    self._changed.wait()
            responsive = [address for address, ping in pings.items() if ping.has_succeeded]

        if not responsive:
            error = pings[self._bootstrap[0]].error
            assert error is not None, "all pings have ended"
            raise error
        return Reachability(responsive, frozenset(pings).difference(responsive))

    def close(self) -> None:
        with self._changed:
            for pinger in self._pingers.values():
                pinger.close()
