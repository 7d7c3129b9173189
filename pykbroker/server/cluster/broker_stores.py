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
    from pykbroker.config.kraft_quorum import Seat
    from pykbroker.machine.clock import Clock
    from pykbroker.machine.network import ListeningSocket
    from pykbroker.machine.world import World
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
    seat: Seat | None = None,
    noted: Count = Count(),  # noqa: B008 - it never changes
) -> BrokerStore:
    """The store that the settings ask for. port: where others may use it, too. first: as `Database.open` has it, for the
    broker's own. seat: among those that keep the znodes together. noted: what the logs know of them.

    Raises: StartError, ConfigError.
    """
    servers = config.text("zookeeper.connect")
    if not servers:
        with opening(directory):
            if world.files.exists(f"{directory}/{DATA_NAME}/{MEMBER_NAME}"):
                raise StartError(
                    f"{directory} belongs to one of several nodes that keep the metadata together, and the settings name"
                    " no others: give all of them in controller.quorum.voters. If they are gone for good, `pykbroker"
                    " recover` with the same --data-dir has this one go on alone",
                    ExitCode.CONFIG,
                )
            database = open_database(directory, world, "background", first)
            try:
                end_former_sessions(database, broker_id, is_alone=port is None)
                return OwnStore(database, world.clock, port)
            except BaseException:
                database.storage.close()
                raise
    if port is not None and seat is None:
        fix = "the znodes are there, and not here to be served: leave out --zookeeper-listen"
        raise ConfigError("zookeeper.connect", servers, fix)
    # Its messages cost a start that has no use for them.
    from pykbroker.server.cluster.ensemble_store import EnsembleStore

    note = f"{directory}.session"
    around = (
        broker_id,
        config,
        servers,
        world.clock,
        world.network.connect,
        world.files,
        note,
        noted.number > 0,
    )
    if seat is None or port is None:
        return EnsembleStore(*around)
    from pykbroker.server.cluster.voting import Voting, VotingStore, set_aside_former

    with opening(directory):
        set_aside_former(world.files, directory, noted, world.clock.now_ms())
    voting = Voting(seat, directory, world, port, config.integer("zookeeper.session.timeout.ms"))
    return VotingStore(voting, world.threads, *around)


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
    """Clients of ZooKeeper, beside a broker, until cancelled. The owner runs the database."""
    from zk.server import Limits, Server

    limits = Limits(max_operations=MOST_OPERATIONS)
    await Server(database, database.storage.secret(clock.random_bytes), limits=limits).run([port])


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

    def __init__(self, database: Database, clock: Clock, port: ListeningSocket | None = None) -> None:
        self.database = database
        self.store: Store = database.connect()
        self._clock, self._port = clock, port
        self.is_shared = port is not None
        self._is_counted = False  # by this process, which goes on with what it has found

    async def found_count(self) -> Count:
        found = self.database.durable_zxid if self._is_counted else self.database.found_zxid
        return Count(found, TRANSACTIONS)

    async def next_count(self) -> Count:
        self._is_counted = True
        return Count(self.database.durable_zxid, TRANSACTIONS)

    async def run(self, lost: Callable[[], Awaitable[None]]) -> OSError | None:
        async with trio.open_nursery() as nursery:
            if self._port is not None:
                nursery.start_soon(serve_znodes, self.database, self._port, self._clock)
            await self.database.run()
            nursery.cancel_scope.cancel()
        return self.database.failure

    def make_durable(self) -> None:
        self.database.sync = "always"

    async def close(self) -> None:
        if self._port is not None:
            self._port.close()
        await self.database.close()
