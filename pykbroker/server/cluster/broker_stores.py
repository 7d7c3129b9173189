"""A broker's metadata store, which is embedded in its process or reached through `zookeeper.connect`.

Both kinds provide the same `Store`. `BrokerStore` covers what differs: running the store, waiting for it at startup,
and replacing a lost session.
"""

from __future__ import annotations

import ssl
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager, nullcontext
from functools import partial
from typing import TYPE_CHECKING

import trio

from pykbroker.base.machine.threads import Worker
from pykbroker.core.cluster import znodes
from pykbroker.errors import ConfigError, ExitCode, StartError
from pykbroker.log.directories.metadata_copy import TRANSACTIONS, ChangeCount
from pykbroker.server.cluster.crash_detection import CrashDetector
from pykbroker.server.cluster.quorum_status import NoLeader, QuorumStatus, only_voter_status, status_command
from zk.database import Database, Sync
from zk.errors import CorruptStore, DirectoryInUse, StoreOpenError
from zk.files import FileLock
from zk.operations import CloseSession
from zk.storage import DATA_NAME, MEMBER_NAME
from zk.store import Store
from zk.transactions import Txn

if TYPE_CHECKING:
    from pykbroker.base.machine.files import Files
    from pykbroker.base.machine.network import ListeningSocket
    from pykbroker.base.machine.poller import Poller
    from pykbroker.base.machine.world import World
    from pykbroker.config.broker import BrokerConfig
    from pykbroker.config.kraft_quorum import QuorumPlan
    from pykbroker.server.cluster.controller_network import ControllerNetwork
    from zk.ensemble.node_ids import NodeIds
    from zk.server import Limits, Server

# The part of the store's disk reserve that does not depend on the size of the metadata (zk/storage.py).
RESERVE_BYTES = 256 * 1024
# The limit for a ZooKeeper client's transaction. One of this size blocks the broker's event loop for about 30 ms.
MAX_OPERATIONS = 1000
MIN_SESSION_TIMEOUT_MS = 1000  # of a single voter's brokers; ZooKeeper's default would raise theirs to 4 s
DATABASE_THREADS = 2  # A sync and a snapshot never wait for the shared worker threads.
RECOVER = (
    "For a broker's embedded metadata, `pykbroker recover` rebuilds the topics from their logs; run it as the broker's user,"
    " with the same --config, --data-dir and --set options"
)


class BrokerStore:
    """A metadata store and its lifecycle. The default implementations suit an embedded store."""

    store: Store
    is_shared: bool  # Other brokers can join, and one of them can be the controller.
    servers = ""  # `zookeeper.connect`, or empty for an embedded store
    hosts: Sequence[str] = ()  # those of `servers`
    # Set if the settings describe a controller quorum, even one of a single voter.
    quorum: QuorumPlan | None = None

    @property
    def is_lost(self) -> bool:
        """Whether the broker has been without the store for so long that its session may have expired."""
        return False

    def voter_ids(self) -> NodeIds:
        """Return the node ID of each voter, or None for one whose ID this node does not know."""
        return () if self.quorum is None else tuple(each.id for each in self.quorum.voters)

    def voter_status(self) -> QuorumStatus | None:
        """Return this node's view of the quorum, or None if it is not a voter."""
        return None

    async def leader_status(self) -> QuorumStatus | NoLeader:
        """Return the view of the quorum's leader, or why no voter responds as the leader."""
        raise NotImplementedError

    async def stored_change_count(self) -> ChangeCount:
        """Return the change count that this broker found in the store.

        It only increases, unless the metadata is lost or restored from a backup.
        """
        raise NotImplementedError

    async def next_change_count(self) -> ChangeCount:
        """Return a durable change count for the current metadata. It is larger than the last if the metadata has changed."""
        raise NotImplementedError

    async def now_ms(self) -> int | None:
        """Return the time on the store's server, or None if the store uses this broker's clock."""
        return None

    async def run(self, on_new_session: Callable[[], Awaitable[None]]) -> OSError | None:
        """Run the store until it is closed or fails permanently, and return the failure, if any.

        Args:
            on_new_session: Called when a new session has replaced a lost one. The broker must then register again.
        """
        raise NotImplementedError

    async def wait_ready(self) -> None:
        """Wait until the broker can register, or raise StartError."""

    def startup_reconnect_limit(self) -> AbstractContextManager[None]:
        """Return a context for startup's requests, which raises StartInterrupted if the servers reject a reconnect."""
        return nullcontext()

    def expect_cluster(self, cluster_id: str) -> None:
        """Record the ID of the cluster that this broker has joined, by which it recognizes the store (store_identity.py)."""

    async def check_chroot(self, cluster_id: str) -> None:
        """Raise StartError if the metadata of this cluster, which appears to be lost, is under a different chroot."""

    @property
    def has_lost_commits(self) -> bool:
        """Whether this node's voter has found that the quorum lacks committed changes, since `forget_lost_commits`."""
        return False

    def forget_lost_commits(self) -> None:
        """Record that the broker has reported its logs."""

    def make_durable(self) -> None:
        """Make every later write wait until it is on disk, as it always does in an ensemble."""

    async def bound_shutdown_time(self) -> None:
        """Until cancelled, make writes fail instead of waiting for unreachable servers, so that shutdown can finish."""

    async def close(self) -> None:
        raise NotImplementedError


def reject_quorum_member(files: Files, directory: str) -> None:
    """Raise StartError if a node is about to use a voter's metadata without the other voters."""
    if files.exists(f"{directory}/{DATA_NAME}/{MEMBER_NAME}"):
        raise StartError(
            f"{directory} belongs to one of several voters, but the settings name no others; list all of them in"
            " controller.quorum.voters. If they are permanently lost, run `pykbroker recover` with the same --data-dir"
            " to continue with this node alone",
            ExitCode.CONFIG,
        )


def check_configured_cluster_id(config: BrokerConfig, stored_id: str | None, directory: str) -> None:
    """Raise ConfigError if pykbroker.cluster.id contradicts the cluster ID that is stored in `directory`."""
    configured = config.text("pykbroker.cluster.id")
    if configured and stored_id and configured != stored_id:
        raise ConfigError(
            "pykbroker.cluster.id",
            configured,
            f"{directory} belongs to cluster {stored_id} (INCONSISTENT_CLUSTER_ID); set that ID, or use another directory",
        )


def open_database(
    directory: str,
    world: World,
    sync: Sync,
    on_open: Callable[[Database], None] | None = None,
    is_member: bool = False,
    on_replay: Callable[[Txn], None] | None = None,
    lock: FileLock | None = None,
    log_directory: str | None = None,
) -> Database:
    """Call `Database.open` with a broker's clock, disk and threads."""
    run_blocking = partial(world.threads.run, limiter=trio.CapacityLimiter(DATABASE_THREADS))
    return Database.open(
        directory,
        now_ms=world.clock.now_ms,
        files=world.files.private(),
        sync=sync,
        run_blocking=run_blocking,
        reserve_bytes=RESERVE_BYTES,
        on_open=on_open,
        is_member=is_member,
        on_replay=on_replay,
        lock=lock,
        log_directory=log_directory,
    )


def close_stale_sessions(database: Database, broker_id: int, *, is_alone: bool) -> None:
    """Close leftover sessions that no client can resume.

    Files that were copied from a ZooKeeper server contain the sessions of killed brokers, and their timeouts would
    restart with every startup. If the store serves no port, all sessions are closed, and otherwise only this broker's.
    """
    registration = database.tree.nodes.get(znodes.broker_path(broker_id))
    own_session = None if registration is None else registration.ephemeral_owner
    for session_id in tuple(database.sessions.ids()):
        if is_alone or session_id == own_session:
            database.submit(CloseSession(), session_id)


async def serve_brokers(
    server: Server,
    world: World,
    *listeners: trio.abc.Listener[trio.abc.Stream],
    port: ListeningSocket | None = None,
    poller: Poller | None = None,
) -> None:
    """Call `Server.run`, and end the sessions of crashed brokers early."""
    await CrashDetector(world.network).run(server, partial(server.run, listeners, port=port, poller=poller))


async def serve_znodes(database: Database, port: ListeningSocket, world: World) -> None:
    """Serve ZooKeeper clients on a broker's loop until cancelled. The caller runs the database."""
    from zk.server import Limits, Server  # noqa: PLC0415

    limits = Limits(max_operations=MAX_OPERATIONS)
    await serve_brokers(
        Server(database, database.storage.secret(world.clock.random_bytes), limits=limits), world, port
    )


async def serve_only_voter(
    node_id: int,
    database: Database,
    world: World,
    controller: ControllerNetwork,
    port: ListeningSocket | None = None,
) -> None:
    """Serve a single voter's metadata on its controller listeners, and on `port` if there is one, until cancelled."""
    from zk.server import Limits, Server  # noqa: PLC0415

    commands = status_command(partial(only_voter_status, node_id, database))
    limits = Limits(
        max_connections_per_ip=0,
        max_operations=MAX_OPERATIONS,
        min_session_timeout_ms=MIN_SESSION_TIMEOUT_MS,
        extra_commands=commands,
    )
    server = Server(database, database.storage.secret(world.clock.random_bytes), limits=limits)
    async with trio.open_nursery() as nursery:
        poller = world.network.new_poller(world.clock)
        nursery.start_soon(poller.run)
        nursery.start_soon(controller.run, poller, lambda: database.tree)
        await serve_brokers(server, world, *controller.listeners, *([] if port is None else [port]))
        nursery.cancel_scope.cancel()


async def serve_dedicated(
    database: Database,
    port: ListeningSocket,
    world: World,
    limits: Limits | None = None,
    tls: ssl.SSLContext | None = None,
) -> None:
    """Serve ZooKeeper clients in a dedicated process. Its own poller and worker thread halve the cost of a request."""
    from zk.server import Server  # noqa: PLC0415

    secret = database.storage.secret(world.clock.random_bytes)
    if tls is not None:
        await serve_brokers(Server(database, secret, limits=limits), world, trio.SSLListener(port, tls))
        return
    poller = world.network.new_poller(world.clock)
    worker = Worker(poller)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(poller.run)
        try:
            server = Server(database, secret, limits=limits, start_blocking=worker.start)
            await serve_brokers(server, world, port=port, poller=poller)
        finally:
            port.close()
            worker.close()
        nursery.cancel_scope.cancel()


@contextmanager
def open_errors(directory: str, fix: str = RECOVER) -> Iterator[None]:
    """Convert any failure to open the store into a StartError. `fix` is the advice for a corrupt store."""
    try:
        yield
    except DirectoryInUse as error:
        raise StartError(str(error), ExitCode.TEMPFAIL) from error
    except CorruptStore as error:
        raise StartError(f"{error}. {fix}", ExitCode.DATAERR) from error
    except StoreOpenError as error:
        raise StartError(str(error), ExitCode.DATAERR) from error
    except OSError as error:
        raise StartError(
            f"{error.filename or directory}: cannot open the metadata store: {error.strerror or error}; fix that, or"
            " choose another directory with --data-dir or metadata.log.dir",
            ExitCode.CANTCREAT,
        ) from error


class InProcessStore(BrokerStore):
    """A store in the broker's process. Its session lasts as long as the broker, and opening it closes the previous one."""

    def __init__(
        self,
        broker_id: int,
        database: Database,
        world: World,
        is_shared: bool,
        port: ListeningSocket | None,
        controller: ControllerNetwork | None,
    ) -> None:
        self.database = database
        self.store: Store = database.connect()
        self._world = world
        self._port = port
        self._controller = controller
        self._broker_id = broker_id
        self.is_shared = is_shared
        self.quorum = None if controller is None else controller.plan
        # Once this process has taken a count, later comparisons use the current zxid.
        self._is_counted = False

    def voter_status(self) -> QuorumStatus | None:
        return None if self.quorum is None else self._own_status()

    async def leader_status(self) -> QuorumStatus:
        return self._own_status()

    def _own_status(self) -> QuorumStatus:
        return only_voter_status(self._broker_id, self.database)

    async def stored_change_count(self) -> ChangeCount:
        zxid = self.database.durable_zxid if self._is_counted else self.database.recovered_zxid
        return ChangeCount(zxid, TRANSACTIONS)

    async def next_change_count(self) -> ChangeCount:
        self._is_counted = True
        return ChangeCount(self.database.durable_zxid, TRANSACTIONS)

    async def run(self, on_new_session: Callable[[], Awaitable[None]]) -> OSError | None:
        async with trio.open_nursery() as nursery:
            if self._controller is not None and self._controller.listeners:
                nursery.start_soon(
                    serve_only_voter,
                    self._broker_id,
                    self.database,
                    self._world,
                    self._controller,
                    self._port,
                )
            elif self._port is not None:
                nursery.start_soon(serve_znodes, self.database, self._port, self._world)
            await self.database.run()
            nursery.cancel_scope.cancel()
        return self.database.failure

    def make_durable(self) -> None:
        self.database.sync = "always"

    async def close(self) -> None:
        if self._port is not None:
            self._port.close()
        if self._controller is not None:
            self._controller.close()
        await self.database.close()
