"""Ending the session of a broker whose process has died, without waiting for the session timeout.

A broker that is ready offers itself for this test with an ephemeral znode that names its inter-broker address
(`offer_crash_detection`). The metadata server ends the session that owns the znode if all of these hold:

1. The session's connection was closed or reset, or this server has just become the quorum leader.
2. The session has not reconnected to any server `GRACE_S` later.
3. The address refuses a connection, although it has accepted one from this server during that session.
4. If the address has a name, a new lookup gives the very IP addresses that have accepted. A remembered one is no evidence.
5. No other offer leads to the same IP address and port, as it does while a name server gives a broker's former address.

A timeout is never evidence, so a paused process, a slow disk and a network partition still take the session timeout.
Other clients and Apache Kafka's brokers create no such znode, and Apache ZooKeeper ignores it.

A firewall, a proxy, or a name server that mixes up several brokers can make the verdict wrong. That loses no committed
record, because no election depends on which brokers are alive (core/controller/leader_election.py). A broker that has
made the offer is also in doubt (partitions/roles.py) as soon as it notices that its connection is lost.
"""

from __future__ import annotations

import re
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import TYPE_CHECKING, NamedTuple

import trio

from pykbroker.base.machine.resolver import lookup_in_time
from pykbroker.base.program_log import get_logger
from pykbroker.server.cluster.watches import OneShotWatch
from zk.data import EventType, WatchEvent
from zk.errors import ConnectionLoss, NodeExists, NoNode, SessionExpired, ZkError

if TYPE_CHECKING:
    from pykbroker.base.machine.network import Network
    from zk.server import Server
    from zk.store import Store
    from zk.transactions import Txn

logger = get_logger(__name__)

OFFERS = "/brokers/crash_detection"
OFFER_PATH = re.compile(rf".*{OFFERS}/(\d{{1,10}})")  # under any chroot
ADDRESS = re.compile(rb"([\w.:%-]{1,253}):(\d{1,5})")
GRACE_S = 0.2  # A live broker reconnects within a few round trips.
CONNECT_TIMEOUT_S = 5.0  # Windows reports a refusal after two seconds.
VERIFY_INTERVAL_S = 1.0
MAX_VERIFY_INTERVAL_S = 300.0
MAX_OFFERS = 1000  # Each one costs the server a task and a connection attempt.
RETRY_S = 0.5


async def offer_crash_detection(
    store: Store, broker_id: int, host: str, port: int, registered: Callable[[], Awaitable[None]]
) -> None:
    """Keep this broker's offer in each of its sessions, until cancelled. `registered` waits for its registration."""
    path = f"{OFFERS}/{broker_id}"
    while True:
        await registered()
        try:
            changed = OneShotWatch()
            if await store.exists(path, changed) is None:
                await store.ensure_paths([OFFERS])
                await store.create(path, f"{host}:{port}".encode(), ephemeral=True)
            await changed.wait()
        except (ConnectionLoss, SessionExpired, NodeExists, NoNode):
            await trio.sleep(RETRY_S)
        except ZkError as error:
            logger.warning(
                "Cannot create %s, so a crash of this broker takes the session timeout: %s", path, error
            )
            await trio.sleep(MAX_VERIFY_INTERVAL_S)


class Target(NamedTuple):
    """The IP addresses and the port to which an offer leads."""

    addresses: tuple[str, ...]
    port: int

    def overlaps(self, other: Target) -> bool:
        return self.port == other.port and not {*self.addresses}.isdisjoint(other.addresses)


class CrashDetector:
    """Applies the test for one metadata server. It outlives the server's terms, to remember the targets that it reached."""

    def __init__(self, network: Network) -> None:
        self._network = network
        self._reached: dict[int, Target] = {}  # by session
        self._offers: dict[int, str] = {}  # the path, by session
        self._suspects: set[int] = set()  # the sessions that are being tested
        self._server: Server
        self._nursery: trio.Nursery

    async def run(self, server: Server, serve: Callable[[], Awaitable[None]]) -> None:
        """Run `serve`, which runs `server`, and detect crashes until it returns."""
        self._server = server
        self._offers = {}
        self._suspects = set()
        database = server.database
        self._reached = {each: found for each, found in self._reached.items() if each in database.sessions}
        async with trio.open_nursery() as self._nursery:
            for paths in database.tree.ephemerals.values():
                for path in paths:
                    self._add_offer(path)
            for session_id in self._offers:
                self._suspect(session_id)
            server.on_connection_lost = self._suspect
            database.observe(self)
            try:
                await serve()
            finally:
                database.unobserve(self)
                server.on_connection_lost = None
            self._nursery.cancel_scope.cancel()

    # The database's observer.

    def applied(self, txn: Txn, events: tuple[WatchEvent, ...]) -> None:
        for event in events:
            if event.path is not None and OFFERS in event.path:
                if event.type is EventType.NODE_CREATED:
                    self._add_offer(event.path)
                elif event.type is EventType.NODE_DELETED:
                    self._remove_offer(event.path)

    def synced(self) -> None:
        pass

    def database_closed(self) -> None:
        pass

    # The test.

    def _add_offer(self, path: str) -> None:
        node = self._server.database.tree.nodes.get(path)
        if node is None or not OFFER_PATH.fullmatch(path) or len(self._offers) >= MAX_OFFERS:
            return
        session_id = node.ephemeral_owner
        if session_id in self._server.database.sessions and session_id not in self._offers:
            self._offers[session_id] = path
            self._nursery.start_soon(self._reach, session_id)

    def _remove_offer(self, path: str) -> None:
        """Forget an offer and its target. Another offer that led there must reach it again, because of rule 5."""
        self._offers = {each: found for each, found in self._offers.items() if found != path}
        gone = [target for each, target in self._reached.items() if each not in self._offers]
        self._reached = {
            each: target for each, target in self._reached.items() if not any(map(target.overlaps, gone))
        }

    def _address(self, session_id: int) -> bytes | None:
        node = self._server.database.tree.nodes.get(self._offers.get(session_id, ""))
        return None if node is None else node.data

    async def _reach(self, session_id: int) -> None:
        """Connect once to each target that the session's offer leads to. An address that always refuses proves nothing."""
        pause_s = VERIFY_INTERVAL_S
        while address := self._address(session_id):
            with suppress(OSError):
                if (target := await self._look_up(address)) != self._reached.get(session_id):
                    self._reached.pop(session_id, None)
                    await self._probe(target)
                    if session_id in self._offers:
                        self._reached[session_id] = target
            await trio.sleep(pause_s)
            pause_s = min(2 * pause_s, MAX_VERIFY_INTERVAL_S)

    def _suspect(self, session_id: int) -> None:
        if session_id in self._offers and session_id not in self._suspects:
            self._suspects.add(session_id)
            self._nursery.start_soon(self._test, session_id)

    async def _test(self, session_id: int) -> None:
        await trio.sleep(GRACE_S)
        self._suspects.discard(session_id)
        address = self._address(session_id)
        server = self._server
        if address is None or session_id not in self._reached or not server.is_detached(session_id):
            return
        try:
            target = await self._look_up(address)
            overlapping = {each: found for each, found in self._reached.items() if found.overlaps(target)}
            if overlapping == {session_id: target}:
                await self._probe(target)
        except OSError as error:
            if is_refusal(error) and session_id in self._offers and server.is_detached(session_id):
                logger.warning(
                    "Ending session 0x%x of broker %s: its connection was closed, and %s refuses connections",
                    session_id,
                    self._offers[session_id].rpartition("/")[2],
                    address.decode(),
                )
                with suppress(ZkError):  # On a full disk, the session expires later.
                    server.end_session(session_id)

    async def _look_up(self, address: bytes) -> Target:
        """Return where an offer's address leads now, or raise OSError."""
        match = ADDRESS.fullmatch(address)
        if match is None or int(match[2]) > 0xFFFF:
            raise OSError(f"{address!r} is not HOST:PORT")
        return Target(tuple(sorted(await lookup_in_time(self._network, match[1].decode()))), int(match[2]))

    async def _probe(self, target: Target) -> None:
        """Open and close a connection, or raise OSError."""
        try:
            with trio.fail_after(CONNECT_TIMEOUT_S):
                stream = await self._network.connect_to(*target)
        except trio.TooSlowError as error:
            raise OSError(f"cannot connect to {target}") from error
        await trio.aclose_forcefully(stream)


def is_refusal(error: BaseException) -> bool:
    """Return whether every address of a host has refused a connection."""
    if isinstance(error, BaseExceptionGroup):
        return all(map(is_refusal, error.exceptions))
    return isinstance(error, ConnectionRefusedError) or (
        error.__cause__ is not None and is_refusal(error.__cause__)
    )
