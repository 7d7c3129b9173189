"""Name lookups for the connections between nodes. A slow or failing name server delays only a name's first connection.

1. Every connection starts a lookup, unless one is running. A lookup has its own timeout, and outlives the attempt.
2. While a lookup is slow or fails for any reason, connections use the name's last addresses. An outage can look like a
   deleted name, because getaddrinfo reports only the result of the last source in nsswitch.conf.
3. A pending attempt repeats the lookup, and starts again if the addresses have changed.
4. An attempt fails after `DEAD_PEER_S`. TCP's own retries soon become so rare that it would miss the end of an outage.

So a connection may reach the wrong host, as it may through any DNS cache, and its user must check the peer's identity. Code
that cannot do so calls `lookup_in_time` instead, which remembers nothing.

A broker and its voter share a resolver between their two event loops. Each loop runs its own lookups.
"""

from __future__ import annotations

import math
import socket
from collections.abc import Awaitable, Callable, Iterable, Sequence
from dataclasses import dataclass, field
from ipaddress import ip_address
from typing import NamedTuple, Protocol

import trio

from pykbroker.base.machine.tcp_options import DEAD_PEER_S
from pykbroker.base.program_log import get_logger

logger = get_logger(__name__)

LOOKUP_TIMEOUT_S = 30.0  # The C library waits 5 s for each silent name server and each search domain.
SLOW_S = 2.0  # A lookup that takes longer is reported.
REFRESH_WAIT_S = 0.25  # how long a connection waits for a lookup before it uses the last addresses
RECHECK_S = 1.0  # between the lookups of a pending attempt
REFRESH_INTERVAL_S = 10.0  # between the lookups of `keep_current`
DEADLINE_MARGIN_S = 0.05
MAX_NAMES = 2000
NEXT_ATTEMPT_S = 0.25  # before the next address of a host is tried, as in RFC 8305


class LookupFailed(socket.gaierror):
    """A name has no known address. The message gives the name and the cause."""


class LookupProblem(NamedTuple):
    """What is wrong with the lookups of a name. They are only slow unless `has_failed`."""

    text: str
    has_failed: bool


class UncachedNetwork(Protocol):
    """The part of `Network` that a resolver uses."""

    async def lookup(self, host: str) -> list[str]: ...

    async def connect_to(self, addresses: Sequence[str], port: int) -> trio.abc.Stream: ...


class Lookup(NamedTuple):
    started_s: float
    done: trio.Event


@dataclass
class Name:
    """What is known about a name. `running` has the lookup of each event loop."""

    host: str
    addresses: Sequence[str] = ()
    problem: LookupProblem | None = None
    running: dict[trio.lowlevel.TrioToken, Lookup] = field(default_factory=dict)


class Resolver:
    """Connects to names as the module describes."""

    def __init__(self, network: UncachedNetwork) -> None:
        self._network = network
        self._names: dict[str, Name] = {}

    async def connect(self, host: str, port: int) -> trio.abc.Stream:
        """Open a connection, or raise OSError. The caller sets the deadline."""
        if is_address(host):
            return await self._connect_in_time([host], port)
        name = self._name(host)
        while True:
            addresses = await self._addresses(name)
            if (stream := await self._connect_unless_changed(name, addresses, port)) is not None:
                return stream

    async def keep_current(self, hosts: Callable[[], Iterable[str]]) -> None:
        """Look up these hosts regularly until cancelled, so that their addresses are known when a failover needs them."""
        while True:
            for host in hosts():
                if not is_address(host):
                    self._refresh(self._name(host))
            await trio.sleep(REFRESH_INTERVAL_S)

    def problem(self, host: str) -> LookupProblem | None:
        """Return what is wrong with the latest lookup of a host, if anything."""
        name = self._names.get(host)
        return None if name is None else name.problem

    def uses_unconfirmed_address(self, host: str) -> bool:
        """Return whether connections to a host use its last addresses, because its latest lookup has failed."""
        name = self._names.get(host)
        if name is None or not name.addresses:
            return False
        problem = name.problem
        return problem is not None and problem.has_failed

    def _name(self, host: str) -> Name:
        if host not in self._names and len(self._names) >= MAX_NAMES:
            self._names.pop(list(self._names)[0], None)  # noqa: RUF015 - Another thread may change the dict.
        return self._names.setdefault(host, Name(host))

    async def _addresses(self, name: Name) -> Sequence[str]:
        """Return the new addresses if they come soon, or else the last ones. Raise LookupFailed if there are none."""
        lookup = self._refresh(name)
        if not name.addresses:
            # This ends before the caller's deadline, so that the caller does not blame the peer.
            deadline = trio.current_effective_deadline() - DEADLINE_MARGIN_S
        elif name.problem is None or name.problem.has_failed:
            deadline = lookup.started_s + REFRESH_WAIT_S
        else:
            deadline = -math.inf
        with trio.move_on_at(deadline):
            await lookup.done.wait()
        if addresses := name.addresses:
            return addresses
        problem = name.problem
        raise LookupFailed(
            f"the lookup of {name.host} has not finished yet" if problem is None else problem.text
        )

    async def _connect_unless_changed(
        self, name: Name, addresses: Sequence[str], port: int
    ) -> trio.abc.Stream | None:
        """Connect to the addresses, or return None as soon as the name has others. Raise OSError."""

        async def wait_for_change() -> None:
            while {*name.addresses} == {*addresses}:
                await trio.sleep(RECHECK_S)
                await self._refresh(name).done.wait()

        return await first_connection([lambda: self._connect_in_time(addresses, port)], wait_for_change)

    async def _connect_in_time(self, addresses: Sequence[str], port: int) -> trio.abc.Stream:
        last_attempt_s = NEXT_ATTEMPT_S * (len(addresses) - 1)
        with trio.move_on_after(last_attempt_s + DEAD_PEER_S):
            return await self._network.connect_to(addresses, port)
        raise TimeoutError(f"could not connect within {DEAD_PEER_S} s")

    def _refresh(self, name: Name) -> Lookup:
        """Return this loop's running lookup of a name, after starting one if necessary."""
        loop = trio.lowlevel.current_trio_token()
        if loop not in name.running:
            name.running[loop] = Lookup(trio.current_time(), trio.Event())
            trio.lowlevel.spawn_system_task(self._look_up, name, loop)
        return name.running[loop]

    async def _look_up(self, name: Name, loop: trio.lowlevel.TrioToken) -> None:
        async def report_delay() -> None:
            await trio.sleep(SLOW_S)
            if name.problem is None:
                self._report(name, slow)

        slow = LookupProblem(f"the lookup of {name.host} takes more than {SLOW_S:g} s", has_failed=False)
        try:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(report_delay)
                try:
                    self._store(name, await lookup_in_time(self._network, name.host))
                    is_slow = trio.current_time() - name.running[loop].started_s > SLOW_S
                    self._report(name, slow if is_slow else None)
                except LookupFailed as error:
                    self._report(name, LookupProblem(str(error), has_failed=True))
                nursery.cancel_scope.cancel()
        finally:
            name.running.pop(loop).done.set()

    def _store(self, name: Name, addresses: Sequence[str]) -> None:
        if name.addresses and {*addresses} != {*name.addresses}:
            change = ", ".join(name.addresses), ", ".join(addresses)
            logger.info("The address of %s has changed from %s to %s", name.host, *change)
        name.addresses = addresses

    def _report(self, name: Name, problem: LookupProblem | None) -> None:
        """Log a change of the problem. The caller of `connect` reports a failure that leaves no address."""
        previous, name.problem = name.problem, problem
        if problem is None and previous is not None:
            logger.info("The lookup of %s works again", name.host)
        elif problem is not None and problem != previous:
            if name.addresses:
                logger.warning("Using the last known address %s: %s", ", ".join(name.addresses), problem.text)
            elif not problem.has_failed:
                logger.warning("Waiting for the name server: %s", problem.text)


async def lookup_in_time(network: UncachedNetwork, host: str) -> list[str]:
    """Return the addresses that the name server gives now, or raise LookupFailed."""
    try:
        with trio.move_on_after(LOOKUP_TIMEOUT_S):
            return [host] if is_address(host) else await network.lookup(host)
    except Exception as error:  # This includes an invalid name, and the failure to start a thread.
        raise LookupFailed(
            f"the lookup of {host} failed: {getattr(error, 'strerror', None) or error}"
        ) from error
    raise LookupFailed(f"the lookup of {host} failed: no response within {LOOKUP_TIMEOUT_S:g} s")


def is_address(host: str) -> bool:
    try:
        ip_address(host)
    except ValueError:
        return False
    return True


async def first_connection(
    attempts: Sequence[Callable[[], Awaitable[trio.abc.Stream]]],
    give_up: Callable[[], Awaitable[object]] = trio.sleep_forever,
) -> trio.abc.Stream | None:
    """Start the attempts in turn, without waiting long for one, and return the first connection.

    The result is None if `give_up` returns first. If all attempts fail, this raises an OSError with their causes.
    """
    streams: list[trio.abc.Stream] = []
    errors: list[OSError] = []

    async def attempt(connect: Callable[[], Awaitable[trio.abc.Stream]], failed: trio.Event) -> None:
        try:
            streams.append(await connect())
        except OSError as error:
            errors.append(error)
            failed.set()
        if streams or len(errors) == len(attempts):
            nursery.cancel_scope.cancel()

    result = None
    try:
        async with trio.open_nursery() as nursery:
            for connect in attempts:
                nursery.start_soon(attempt, connect, failed := trio.Event())
                with trio.move_on_after(NEXT_ATTEMPT_S):
                    await failed.wait()
            await give_up()
            nursery.cancel_scope.cancel()
        result = streams.pop() if streams else None
    finally:
        for stream in streams:
            await trio.aclose_forcefully(stream)
    if result is not None or len(errors) < len(attempts):
        return result
    if len(errors) == 1:
        raise errors.pop()
    raise OSError(str(errors[0])) from ExceptionGroup("all addresses have failed", errors)
