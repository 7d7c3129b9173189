"""Where a broker's znodes are: in its own process, or behind `zookeeper.connect`.

Both give the same `Store`. What differs is what the broker has to do for it, and stands here: keep it running, wait for it
at the start, and come back when its session was lost.
"""

from __future__ import annotations

import ssl
from collections.abc import Awaitable, Callable, Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext
from functools import partial
from typing import TYPE_CHECKING, Any

import trio

from pykbroker.core.cluster import znodes
from pykbroker.errors import ConfigError, ExitCode, StartError
from pykbroker.log.znodes_copy import TRANSACTIONS, Count
from zk.database import Database, Sync
from zk.errors import CorruptStore, DirectoryInUse, StoreOpenError
from zk.operations import CloseSession
from zk.storage import DATA_NAME, MEMBER_NAME
from zk.store import Store

if TYPE_CHECKING:
    from pykbroker.config.broker import BrokerConfig
    from pykbroker.machine.clock import Clock
    from pykbroker.machine.files import Files
    from pykbroker.machine.network import ListeningSocket
    from pykbroker.machine.world import World
    from pykbroker.server.cluster.controller_network import ControllerNetwork
    from zk.server import Limits

RESERVE_BYTES = 256 * 1024  # some hundred writes on a full disk: starts, and deletions of topics
# Of a transaction that a client of ZooKeeper asks of a broker: others wait some 30 ms for it.
MOST_OPERATIONS = 1000
DATABASE_THREADS = 2  # a sync and a snapshot wait for nobody else's threads


class BrokerStore:
    """A store, and what a broker does for it. What is done here is enough where the store is in the broker's own process."""

    store: Store
    is_shared: bool  # other brokers can be in it, and one of them the controller
    servers = ""  # zookeeper.connect; empty for a broker's own

    async def found_count(self) -> Count:
        """Of the znodes, as this broker found them: a number that only rises, unless they are lost or put back from a copy.

        Raises: ZkError.
        """
        raise NotImplementedError

    async def next_count(self) -> Count:
        """The same for now: larger than before if the znodes have changed, and not to be lost any more. Raises: ZkError."""
        raise NotImplementedError

    async def now_ms(self) -> int | None:
        """What the clock of its server says; None: it is this broker's. Raises: ZkError."""
        return None

    async def run(self, lost: Callable[[], Awaitable[None]]) -> OSError | None:
        """Keeps it until it is closed, or has failed for good: then the reason. lost: called when the session was lost,
        and with it the broker's registration, and a new one has begun.
        """
        raise NotImplementedError

    async def wait_ready(self) -> None:
        """Returns when the broker can register. Raises: StartError."""

    def bounded_silence(self) -> AbstractContextManager[None]:
        """For what else a start asks of it. Raises: StartInterrupted when a lost connection does not come back."""
        return nullcontext()

    async def check_chroot(self, cluster_id: str) -> None:
        """The logs are of that cluster, and there are no znodes. Raises: ZkError, StartError if it has some elsewhere."""

    def make_durable(self) -> None:
        """From now on a write waits until it would survive the machine, as in an ensemble it always does."""

    async def hurry(self) -> None:
        """The broker stops: until cancelled, writes do not wait for servers that cannot be reached. They fail."""

    async def close(self) -> None:
        raise NotImplementedError


def open_store(
    broker_id: int,
    config: BrokerConfig,
    directory: str,
    world: World,
    port: ListeningSocket | None = None,
    first: Callable[[Database], None] | None = None,
    controller: ControllerNetwork | None = None,
    noted: Count = Count(),  # noqa: B008 - it never changes
    cluster_id: str | None = None,
) -> BrokerStore:
    """Open the metadata store that the settings ask for, or raise StartError.

    Args:
        port: A port on which an embedded store also serves ZooKeeper clients.
        first: Passed to `Database.open` for an embedded store.
        controller: The node's controller network, already bound, if the settings describe a quorum.
        noted: What the log directories have recorded about the metadata that the broker used last.
        cluster_id: The cluster ID according to the log directories or the settings.
    """
    servers = config.text("zookeeper.connect")
    if not servers:
        with opening(directory):
            refuse_quorum_member(world.files, directory)
            database = open_database(directory, world, "background", first)
            try:
                is_shared = port is not None or (controller is not None and bool(controller.listeners))
                end_former_sessions(database, broker_id, is_alone=not is_shared)
                return OwnStore(database, world, is_shared, port, controller)
            except BaseException:
                database.storage.close()
                raise
    if port is not None:
        fix = "this broker has no embedded metadata to serve; remove --zookeeper-listen"
        raise ConfigError("zookeeper.connect", servers, fix)
    # Imported late, because a broker with an embedded store does not need ZooKeeper's messages.
    from pykbroker.server.cluster.ensemble_store import EnsembleStore

    connect = world.network.connect if controller is None else controller.connect
    has_run = noted.number > 0
    arguments = broker_id, config, servers, world.clock, connect, world.files, f"{directory}.session", has_run
    if controller is None or not controller.plan.is_ensemble_member:
        return EnsembleStore(*arguments)
    from pykbroker.server.cluster.voter import QuorumVoter, VoterStore, set_aside_standalone_metadata

    with opening(directory):
        set_aside_standalone_metadata(world.files, directory, noted, world.clock.now_ms())
    return VoterStore(
        QuorumVoter(config, controller, directory, world, cluster_id), world.threads, *arguments
    )


def refuse_quorum_member(files: Files, directory: str) -> None:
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
    directory: str, world: World, sync: Sync, first: Callable[[Database], None] | None = None, **more: Any
) -> Database:
    """more: further arguments of `Database.open`. Raises: as it does."""
    run_blocking = partial(world.threads.run, limiter=trio.CapacityLimiter(DATABASE_THREADS))
    return Database.open(
        directory,
        now_ms=world.clock.now_ms,
        files=world.files,
        sync=sync,
        run_blocking=run_blocking,
        reserve_bytes=RESERVE_BYTES,
        first=first,
        **more,
    )


def end_former_sessions(database: Database, broker_id: int, *, is_alone: bool) -> None:
    """Files that were copied from a server have the sessions of brokers that were killed, and each start would count their
    time anew. Nobody can come back to them where no port is served, and else this broker does not. Raises: StorageError.
    """
    registration = database.tree.nodes.get(znodes.broker_path(broker_id))
    own = None if registration is None else registration.ephemeral_owner
    for session_id in tuple(database.sessions.ids()):
        if is_alone or session_id == own:
            database.submit(CloseSession(), session_id)


async def serve_znodes(database: Database, port: ListeningSocket, clock: Clock) -> None:
    """Serve ZooKeeper clients on a broker's loop until cancelled. The caller runs the database."""
    from zk.server import Limits, Server

    limits = Limits(max_operations=MOST_OPERATIONS)
    await Server(database, database.storage.secret(clock.random_bytes), limits=limits).run([port])


async def serve_only_voter(
    database: Database, world: World, controller: ControllerNetwork, port: ListeningSocket | None = None
) -> None:
    """Serve a single voter's metadata on its controller listeners, and on `port` if there is one, until cancelled."""
    from zk.server import Limits, Server

    limits = Limits(max_connections_per_ip=0, max_operations=MOST_OPERATIONS)
    server = Server(database, database.storage.secret(world.clock.random_bytes), limits=limits)
    async with trio.open_nursery() as nursery:
        poller = world.network.new_poller(world.clock)
        nursery.start_soon(poller.run)
        nursery.start_soon(controller.run, poller, lambda: database.tree)
        await server.run([*controller.listeners, *([] if port is None else [port])])
        nursery.cancel_scope.cancel()


async def serve_many(
    database: Database,
    port: ListeningSocket,
    world: World,
    limits: Limits | None = None,
    tls: ssl.SSLContext | None = None,
) -> None:
    """As `serve_znodes`, for a process of this machine that does nothing else: a poller and a thread of their own make a
    request cost half as much.
    """
    from pykbroker.machine.threads import Worker
    from zk.server import Server

    secret = database.storage.secret(world.clock.random_bytes)
    if tls is not None:
        await Server(database, secret, limits=limits).run([trio.SSLListener(port, tls)])
        return
    poller = world.network.new_poller(world.clock)
    worker = Worker(poller)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(poller.run)
        try:
            server = Server(database, secret, limits=limits, start_blocking=worker.start)
            await server.run(port=port, poller=poller)
        finally:
            port.close()
            worker.close()
        nursery.cancel_scope.cancel()


@contextmanager
def opening(directory: str) -> Iterator[None]:
    """Whatever keeps a store from being opened, as a StartError with the fix."""
    try:
        yield
    except DirectoryInUse as error:
        raise StartError(str(error), ExitCode.TEMPFAIL) from error
    except CorruptStore as error:
        fix = "For a broker's own znodes, `pykbroker recover --data-dir DIR` makes the topics anew from their logs"
        raise StartError(f"{error}. {fix}", ExitCode.DATAERR) from error
    except StoreOpenError as error:
        raise StartError(str(error), ExitCode.DATAERR) from error
    except OSError as error:
        raise StartError(
            f"{error.filename or directory}: the store cannot be opened: {error.strerror or error}; mend that or give"
            " another --data-dir",
            ExitCode.CANTCREAT,
        ) from error


class OwnStore(BrokerStore):
    """In this process. Its session lasts as long as the broker, and its former one was ended by the opening."""

    def __init__(
        self,
        database: Database,
        world: World,
        is_shared: bool,
        port: ListeningSocket | None,
        controller: ControllerNetwork | None,
    ) -> None:
        self.database = database
        self.store: Store = database.connect()
        self._world, self._port, self._controller = world, port, controller
        self.is_shared = is_shared
        self._is_counted = False  # by this process, which goes on with what it has found

    async def found_count(self) -> Count:
        found = self.database.durable_zxid if self._is_counted else self.database.found_zxid
        return Count(found, TRANSACTIONS)

    async def next_count(self) -> Count:
        self._is_counted = True
        return Count(self.database.durable_zxid, TRANSACTIONS)

    async def run(self, lost: Callable[[], Awaitable[None]]) -> OSError | None:
        async with trio.open_nursery() as nursery:
            if self._controller is not None and self._controller.listeners:
                nursery.start_soon(serve_only_voter, self.database, self._world, self._controller, self._port)
            elif self._port is not None:
                nursery.start_soon(serve_znodes, self.database, self._port, self._world.clock)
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
