"""A `BrokerStore` on the network: a ZooKeeper ensemble, `pykbroker zookeeper`, or the quorum's voters.

After a kill, a broker's old registration stays until its session expires. So each broker saves its session next to its
data, and the next run closes that session, which moves its leaderships immediately. If it cannot, it waits for the
expiry. A running broker whose session expires gets a new one and registers again.

A server rejects a client that has seen a later zxid than its own, because another server may be more current. If the
metadata was lost or restored from a backup, no server is, and the broker would retry forever. So a rejected broker
connects as a new client to find out the servers' latest zxid.

Kafka counterpart: ZooKeeperClient.
"""

from __future__ import annotations

import math
import ssl
from collections.abc import Awaitable, Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from typing import TYPE_CHECKING

import trio

from pykbroker.base.program_log import get_logger
from pykbroker.config.tables import BROKER
from pykbroker.config.values import TypedValues, Value
from pykbroker.core.cluster import znodes
from pykbroker.credentials.tls_settings import client_context
from pykbroker.errors import ConfigError, ExitCode, StartError, StartInterrupted
from pykbroker.log.directories.metadata_copy import ChangeCount
from pykbroker.server.cluster.broker_registration import wait_unregistered
from pykbroker.server.cluster.broker_stores import BrokerStore
from pykbroker.server.cluster.quorum_status import LeaderQuery, NoLeader, QuorumStatus
from pykbroker.server.cluster.saved_session import load_session, save_session
from pykbroker.server.cluster.store_identity import CheckedConnector
from zk.client import ClientStore, parse_connect, with_tls
from zk.client_session import SessionCredentials
from zk.data import KeeperState, Stat
from zk.errors import MultiError, NoAuth, NoNode, SessionExpired, ZkError
from zk.operations import Step

if TYPE_CHECKING:
    from pykbroker.base.machine.clock import Clock
    from pykbroker.base.machine.files import Files
    from pykbroker.base.machine.resolver import Resolver
    from pykbroker.config.broker import BrokerConfig
    from pykbroker.config.kraft_quorum import QuorumPlan, Voter
    from zk.client_session import Connect

logger = get_logger(__name__)

COPY_WRITES = "notes"  # the kind of change count: writes of the local metadata copy
SHUTDOWN_WAIT_S = 3.0  # how long a broker that is shutting down waits for a server
# For the warning that no server responds. Each server has 5 s.
FIRST_WARNING_S = 6.0
WARNING_INTERVAL_S = 300.0
EXTRA_SESSION_TIMEOUT_S = 5.0  # for a short-lived extra session
MAX_CHROOTS = 1000  # searched for the cluster's metadata


class BrokerClient(ClientStore):
    """A client that raises NoAuth directly. Callers retry after a MultiError, and would do so forever without permission."""

    def use_servers(self, servers: str) -> None:
        self._link.use_addresses(parse_connect(servers)[0])

    async def multi(self, operations: Iterable[Step]) -> list[str | Stat | None]:
        try:
            return await super().multi(operations)
        except MultiError as error:
            if isinstance(error.error, NoAuth):
                raise error.error from error
            raise


class EnsembleStore(BrokerStore):
    """A metadata store on ZooKeeper servers or quorum voters."""

    is_shared = True

    def __init__(
        self,
        broker_id: int,
        config: BrokerConfig,
        servers: str,
        clock: Clock,
        connect: Connect,
        resolver: Resolver,
        files: Files,
        session_path: str,
        has_run: bool,
        quorum: QuorumPlan | None = None,
    ) -> None:
        """Create the client, or raise ConfigError.

        Args:
            session_path: The file in which the session is saved. It may not survive a power failure.
            has_run: The log directories show that this broker has run before.
        """
        self._broker_id = broker_id
        self._files = files
        self._session_path = session_path
        self._previous_session = load_session(files, session_path)
        self._has_run = has_run or self._previous_session is not None
        self.servers = servers
        self.quorum = quorum
        self._query_leader = LeaderQuery(connect, () if quorum is None else quorum.voters)
        timeout_ms = config.integer("zookeeper.session.timeout.ms")
        wait_ms = config.value("zookeeper.connection.timeout.ms")
        self._wait_ms = int(wait_ms) if wait_ms else None  # for a server at startup; None is unlimited
        self._reconnect_timeout_s = (self._wait_ms or timeout_ms) / 1000  # for a reconnect during startup
        tls = client_tls_context(config, files)
        if tls is not None:
            connect = with_tls(connect, tls)
        self._connector = CheckedConnector(connect, resolver, servers)

        def client(ticket: SessionCredentials | None = None, address: str | None = None) -> BrokerClient:
            return BrokerClient(
                address or self.servers,
                timeout_ms=timeout_ms,
                random_bytes=clock.random_bytes,
                connect=self._connector.connect,
                session_credentials=ticket,
            )

        self._connected_at = 0.0
        self._state_changed = trio.Event()
        self._rejected = trio.Event()
        self._has_started = False
        self._startup_scope = trio.CancelScope()  # Cancelled if the servers keep rejecting a reconnect.
        self._make_client = client
        try:
            self._client = client()
        except ValueError as error:
            raise ConfigError("zookeeper.connect", servers, str(error)) from None
        self._client.listen(self._on_state_change)
        self._client.on_handshake_closed(self._on_rejected)
        self.store = self._client
        self.hosts = [each.host for each in parse_connect(servers)[0]]

    @property
    def is_lost(self) -> bool:
        client = self._client
        return client.state is not KeeperState.SYNC_CONNECTED and trio.current_time() >= client.lives_until

    def _use_voters(self, voters: Sequence[Voter]) -> None:
        """Make the next connections to these voters. The current connection stays."""
        self.servers = ",".join(map(str, voters))
        self.hosts = [each.host for each in voters]
        self._query_leader.voters = voters
        self._client.use_servers(self.servers)

    async def leader_status(self) -> QuorumStatus | NoLeader:
        return await self._query_leader()

    # An ensemble's zxids jump with each new leader, so each broker keeps its change count in a znode of its own.

    async def stored_change_count(self) -> ChangeCount:
        await self._client.sync(znodes.CHANGE_COUNTS)  # The server may lag behind the leader.
        try:
            data, _ = await self._client.get(znodes.change_count_path(self._broker_id))
        except NoNode:
            return ChangeCount(0, COPY_WRITES)
        return ChangeCount(znodes.parse_change_count(data), COPY_WRITES)

    async def next_change_count(self) -> ChangeCount:
        path = znodes.change_count_path(self._broker_id)
        await self._client.ensure_paths([path])
        found = await self.stored_change_count()
        await self._client.set(path, b"%d" % (found.number + 1))
        return ChangeCount(found.number + 1, COPY_WRITES)

    async def now_ms(self) -> int | None:
        # A server reveals its time only in the mtime of a write.
        path = f"{znodes.change_count_path(self._broker_id)}/time"
        try:
            stat = await self._client.set(path, None)
        except NoNode:
            await self._client.ensure_paths([path])
            stat = await self._client.set(path, None)
        return stat.mtime

    def _on_state_change(self, state: KeeperState) -> None:
        self._state_changed.set()
        if state is KeeperState.DISCONNECTED:
            # This is routine when one server restarts. `_warn_while_disconnected` reports an outage.
            logger.info("Lost the connection to the metadata store at %s; reconnecting", self.servers)
        elif state is KeeperState.SYNC_CONNECTED:
            self._connected_at = trio.current_time()
            self._startup_scope.deadline = math.inf
            logger.info("Connected to the metadata store with session 0x%x", self._client.session_id)
            with suppress(OSError):  # Without the file, the next startup waits for the session to expire.
                save_session(self._files, self._session_path, self._client.session_credentials)

    async def _close_previous_session(self) -> None:
        """Close the session of this broker's last run if that was killed, which removes its registration."""
        if self._previous_session is None:
            return
        if self._previous_session.may_be_in_use(self._files, self._session_path):
            logger.info(
                "Not closing the session in %s: the file is from another process, directory or boot, so a running"
                " broker may own the session",
                self._session_path,
            )
            return
        with trio.move_on_after(EXTRA_SESSION_TIMEOUT_S), suppress(SessionExpired):
            async with self._make_client(self._previous_session.ticket).running() as previous:
                await previous.exists("/")
                logger.info("Closing session 0x%x of this broker's last run", previous.session_id)

    def expect_cluster(self, cluster_id: str) -> None:
        self._connector.cluster_id = cluster_id

    async def check_chroot(self, cluster_id: str) -> None:
        hosts, _, chroot = self.servers.partition("/")
        async with self._make_client(address=hosts).running() as client:
            found = await find_chroot(client, cluster_id)
        # If it is in our own chroot, another broker has just recovered it.
        if found not in (None, f"/{chroot}".rstrip("/")):
            raise StartError(
                f"zookeeper.connect={self.servers}: the logs belong to the cluster whose metadata is at {hosts}{found};"
                f" use that address, or delete that metadata if /{chroot} is meant to replace it",
                ExitCode.CONFIG,
            )

    async def run(self, on_new_session: Callable[[], Awaitable[None]]) -> OSError | None:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._client.run)
            nursery.start_soon(self._detect_outdated_servers)
            nursery.start_soon(self._warn_while_disconnected)
            while True:
                await self._client.wait_closed()
                if self._client.state is KeeperState.CLOSED:
                    nursery.cancel_scope.cancel()
                    return None
                logger.warning("The session with the metadata store has expired; registering again")
                try:
                    await self._client.renew()
                except SessionExpired:  # The client was closed, because the broker is shutting down.
                    nursery.cancel_scope.cancel()
                    return None
                await on_new_session()

    async def _warn_while_disconnected(self) -> None:
        """Warn while no server is reachable, soon at first and then rarely, until cancelled."""
        while True:
            self._state_changed = trio.Event()
            pause_s = FIRST_WARNING_S
            while self._client.state is not KeeperState.SYNC_CONNECTED and not self._state_changed.is_set():
                with trio.move_on_after(pause_s) as scope:
                    await self._state_changed.wait()
                if scope.cancelled_caught:
                    logger.warning(
                        "Waiting for the metadata store (ZooKeeper or controller quorum) at %s (%s)",
                        self.servers,
                        self._client.connect_error,
                    )
                    pause_s = WARNING_INTERVAL_S
            await self._state_changed.wait()

    async def wait_ready(self) -> None:
        """Connect, create the chroot, and wait for the registration of a killed previous run to disappear."""
        limit = "" if self._wait_ms is None else f" for up to {self._wait_ms} ms"
        logger.info("Connecting to the metadata store at %s%s", self.servers, limit)
        with trio.move_on_after(math.inf if self._wait_ms is None else self._wait_ms / 1000) as scope:
            await self._client.create_chroot()
            await self._close_previous_session()
        if scope.cancelled_caught:
            raise StartError(
                f"cannot connect to the metadata store at {self.servers} within {self._wait_ms} ms"
                f" ({self._client.connect_error}); start the server in zookeeper.connect"
                " (for example with `pykbroker zookeeper`),"
                " or a majority of controller.quorum.voters. With neither setting, a broker keeps its metadata itself",
                ExitCode.TEMPFAIL,
            )
        # The old session has the same timeout as this one, and servers check for expiry at intervals of up to half of
        # that. The timeout restarts after a failed attempt to close the session, and when a server restarts. If this
        # broker has run before, the last packet of that run may also arrive that late and extend the session.
        sessions = 3 if self._has_run else 1.5
        max_wait_s = sessions * self._client.timeout_ms / 1000 + 1
        tried_at = trio.current_time()
        while trio.current_time() < (deadline := max(tried_at, self._connected_at) + max_wait_s):
            with trio.move_on_at(deadline):
                await wait_unregistered(self._client, self._broker_id)
                return
            # Sessions do not expire while no server is up, so wait for one.
            await self._client.exists(znodes.broker_path(self._broker_id))

    def _on_rejected(self) -> None:
        if self._client.last_zxid:
            self._startup_scope.deadline = min(
                self._startup_scope.deadline, trio.current_time() + self._reconnect_timeout_s
            )
        self._rejected.set()

    async def _detect_outdated_servers(self) -> None:
        """Abandon the session whenever the servers reject it because their metadata is older. Run until cancelled."""
        while True:
            await self._rejected.wait()
            # Read this before the query, during which another server may accept this client and advance its zxid.
            seen = self._client.last_zxid
            are_outdated = self._has_started and await self._server_zxid() < seen
            if are_outdated and self._client.state is KeeperState.DISCONNECTED:
                logger.warning(
                    "The metadata store was lost or restored from a backup; starting a new session"
                )
                self._client.abandon_session()
            await trio.sleep(SHUTDOWN_WAIT_S)
            self._rejected = trio.Event()

    async def _server_zxid(self) -> float:
        """Return the latest zxid that the servers report to a new client, or infinity if they do not respond."""
        found = math.inf
        with trio.move_on_after(EXTRA_SESSION_TIMEOUT_S), suppress(ZkError):
            async with self._make_client().running() as new_client:
                await new_client.sync()  # The server may lag behind the leader.
                found = new_client.last_zxid
        return found

    @contextmanager
    def startup_reconnect_limit(self) -> Iterator[None]:
        """Interrupt startup if reconnects keep failing.

        Servers with older metadata accept only the next attempt's client.
        """
        with self._startup_scope:
            yield
            self._has_started = True
        if self._startup_scope.cancelled_caught:
            raise StartInterrupted(
                f"could not reconnect to the metadata store within {self._reconnect_timeout_s:g} s"
                f" ({self._client.connect_error})"
            )

    async def bound_shutdown_time(self) -> None:
        while not self._client.closed:
            await trio.sleep(SHUTDOWN_WAIT_S)
            if self._client.state is KeeperState.DISCONNECTED:
                logger.warning("Shutting down without deregistering: the metadata store is unreachable")
                await self._client.close()

    async def close(self) -> None:
        await self._client.close()
        with suppress(OSError):
            self._files.unlink(self._session_path)


async def find_chroot(client: ClientStore, cluster_id: str) -> str | None:
    """Return the top-level chroot that holds this cluster's metadata, "" for the root, or None if there is none."""
    names: Sequence[str] = ()
    with suppress(NoAuth):
        names, _ = await client.children("/")
    for chroot in ["", *(f"/{name}" for name in names[:MAX_CHROOTS])]:
        with suppress(NoNode, NoAuth, znodes.MalformedZnode):
            data, _ = await client.get(chroot + znodes.CLUSTER_ID)
            if znodes.parse_cluster_id(data) == cluster_id:
                return chroot
    return None


class EnsembleTls(TypedValues):
    """The `zookeeper.ssl.*` settings under a listener's setting names. The key uses the key store's password."""

    def __init__(self, config: BrokerConfig) -> None:
        self._config = config

    def name(self, setting: str) -> str:
        return f"zookeeper.{setting}".replace("ssl.key.password", "ssl.keystore.password")

    def parsed(self, setting: str) -> Value:
        name = self.name(setting)
        return self._config.parsed(name) if name in BROKER else None


def client_tls_context(config: BrokerConfig, files: Files) -> ssl.SSLContext | None:
    """Return the TLS context for `zookeeper.ssl.*`, or None if TLS is disabled. Raise ConfigError if it is unusable."""
    if not config.boolean("zookeeper.ssl.client.enable"):
        return None
    return client_context(EnsembleTls(config), files)
