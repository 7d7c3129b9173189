"""The registration of a broker: how it enters its cluster at the start, and comes back into it later on.

Once a broker is registered any controller may elect it. So what could be wrong is looked at first, in this order: whether
the znodes are those that its logs remember, whose cluster it is, and which logs it has lost since its last run. Then the
logs say what the znodes lack, and the broker registers.

A registration lasts as long as the session with the store. When that was lost, or somebody has deleted the registration, all
but the broker's own losses is looked at again.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from contextlib import suppress

import trio

from pykbroker.core.cluster.image import BrokerImage
from pykbroker.core.cluster.znodes import BROKER_TOPICS
from pykbroker.errors import ApiError, ExitCode, StartError, StartInterrupted
from pykbroker.log import replaced_disks
from pykbroker.log.log_dir_owner import start_errors
from pykbroker.log.log_dirs import LogDirs
from pykbroker.machine.clock import Clock
from pykbroker.machine.threads import Threads
from pykbroker.program_log import get_logger
from pykbroker.server.cluster import broker_registration
from pykbroker.server.cluster.broker_stores import BrokerStore
from pykbroker.server.cluster.image_loading import children
from pykbroker.server.cluster.metadata_cache import MetadataCache
from pykbroker.server.controller.controller import Controller
from pykbroker.server.partitions.own_orders import OwnOrders
from pykbroker.server.znode_recovery.outdated_znodes import OutdatedZnodesCheck
from wire.errors import ErrorCode
from zk.data import KeeperState
from zk.errors import (
    BadVersion,
    ConnectionLoss,
    LoginRequired,
    NoAuth,
    NodeExists,
    NoNode,
    NotEmpty,
    SessionExpired,
    ZkError,
)

logger = get_logger(__name__)

RETRY_S = 0.5
REFUSED_S = 30.0

# Others write to the znodes, or have put back older ones.
CHANGED = {each.code for each in (ConnectionLoss, NoNode, BadVersion, NodeExists, NotEmpty)}


class Registration:
    """current: in the session of now, if there is one. last_epoch: of the latest; -1 before the first. ordered_over: the
    number of the connection over which the latest order of a controller has come.
    """

    def __init__(
        self,
        broker: BrokerImage,
        znodes: BrokerStore,
        znodes_check: OutdatedZnodesCheck,
        log_dirs: LogDirs,
        metadata: MetadataCache,
        controller: Controller,
        orders: OwnOrders,
        clock: Clock,
        threads: Threads,
        new_cluster_id: str | None,
    ) -> None:
        """broker: this one, as it offers itself. new_cluster_id: of a cluster that begins with it."""
        self._new_cluster_id = new_cluster_id
        self._threads = threads
        self._broker = broker
        self._broker_id = broker.id
        self._znodes = znodes
        self._store = znodes.store
        self._znodes_check = znodes_check
        self._log_dirs = log_dirs
        self._metadata = metadata
        self._controller = controller
        self._orders = orders
        self._clock = clock
        self.current: BrokerImage | None = None
        self.last_epoch = -1
        self.ordered_over = 0
        self._first_epoch = 0
        self._life = 0  # as in BrokerImage
        self._registered = trio.Event()
        self._turn = trio.Lock()
        self._store.listen(self._session_changed)

    def _session_changed(self, state: KeeperState) -> None:
        if state in (KeeperState.EXPIRED, KeeperState.CLOSED):
            self.current = None  # so that no order for the former registration is carried out
            if self._registered.is_set():  # else there are some who wait for it already
                self._registered = trio.Event()

    async def wait(self) -> None:
        """Returns when this broker is registered, in the session of now."""
        await self._registered.wait()

    async def enter(self, load: Callable[[], Awaitable[None]]) -> None:
        """At the start. load: reads what else the broker needs of the znodes, once they are right.

        Raises: StartError, ZkError, MalformedZnode.
        """
        await self._znodes.wait_ready()
        doubt = await self._znodes_check.doubt_at_start()
        cluster_id = await broker_registration.prepare(
            self._store, self._log_dirs.cluster_id, self._clock, self._new_cluster_id
        )
        died = not self._log_dirs.left_cleanly
        self._log_dirs.identify(self._broker_id, cluster_id)
        is_shared, files, dirs = self._znodes.is_shared, self._log_dirs.files, self._log_dirs.dirs
        had = len(dirs) if is_shared else replaced_disks.noted_directories(files, dirs)
        may_lack_logs = is_shared or (
            (self._log_dirs.has_new or had > len(dirs)) and bool(await children(self._store, BROKER_TOPICS))
        )
        if not is_shared:
            with start_errors(",".join(self._log_dirs.paths)):
                life = replaced_disks.noted_life(files, self._log_dirs.paths)
            self._life = life or replaced_disks.FIRST_LIFE
        if may_lack_logs:
            # Nothing that a broker alone should pay for.
            from pykbroker.server.znode_recovery import lost_logs

            run = await lost_logs.begin_run(
                self._store,
                self._broker_id,
                self._log_dirs,
                is_shared,
                died,
                self._controller.registered_brokers.read,
            )
            self._life = run.life or self._life
        if doubt is not None:
            self._znodes.make_durable()  # what was lost is not to be lost again
            await self._znodes_check.put_in(doubt)
        await load()
        if died:
            self._znodes.make_durable()  # new leader epochs are durable before they are used
        await self._register(cluster_id, died)
        if may_lack_logs:
            await lost_logs.note_run(self._store, self._broker_id, run)
        if had != len(dirs):
            with suppress(OSError):  # a full disk: a later start notes it
                replaced_disks.note_directories(files, dirs)

    async def _register(self, cluster_id: str, died: bool) -> None:
        broker = self._broker._replace(first_epoch=self._first_epoch, life=self._life)
        registered = await self._controller.start(cluster_id, broker, died)
        self.current, self.last_epoch, self._first_epoch = registered, registered.epoch, registered.since
        self._registered.set()

    async def begin_life(self, has_doubtful_log: trio.Event) -> None:
        """When a log turns out to be shorter than it was, this broker says so by another life of its logs
        (log/replaced_disks.py), and by another registration. Once is enough: no log of the former life counts any more, and
        all are compared.
        """
        await has_doubtful_log.wait()
        if not self._znodes.is_shared:
            return
        from pykbroker.server.znode_recovery import lost_logs

        while True:
            with suppress(ZkError):
                await self.wait()
                last = await lost_logs.last_run(self._store, self._broker_id)
                begun = await self._threads.run(lost_logs.next_run, self._log_dirs, last, False)
                self._life = begun.life
                await lost_logs.note_run(self._store, self._broker_id, begun)
                # Who watches the brokers renews it.
                await broker_registration.withdraw(self._store, self._broker_id)
                return
            await trio.sleep(RETRY_S)

    async def renew(self) -> None:
        """The registration is gone: the session was lost, and another one has begun, or somebody has deleted it."""
        cluster_id = self._metadata.image.cluster_id
        if not cluster_id:
            return  # the start has not come so far, and fails
        self._orders.put_in_doubt()
        # Of two at once the later one takes back what the earlier one has written, which would end as the current one.
        async with self._turn:
            await self._renew(cluster_id)

    async def _renew(self, cluster_id: str) -> None:
        while True:
            try:
                doubt = await self._znodes_check.doubt()
                await broker_registration.withdraw(self._store, self._broker_id)
                if doubt is not None:  # they were lost, or put back from a copy, while this broker ran
                    self.current = None
                    self._orders.lead_nothing()
                    await broker_registration.prepare(self._store, cluster_id, self._clock)
                    await self._znodes_check.put_in(doubt)
                self._orders.lead_again()
                await self._register(cluster_id, died=False)
                self._orders.repeat(self._metadata.image)
                return
            except SessionExpired:
                return  # and this is called again for the next one
            except broker_registration.RegisteredAlready as error:
                # Of a session of our own that was given up, or of another broker, which others may still stop.
                logger.warning("this broker waits until it can register: %s", error)
                with suppress(ZkError), trio.move_on_after(REFUSED_S):
                    await broker_registration.wait_unregistered(self._store, self._broker_id)
            except StartError as error:  # another cluster is there now: others may still see to that
                logger.error("this broker cannot register: %s", error)
                await trio.sleep(REFUSED_S)
            except (ZkError, ApiError, OSError) as error:
                logger.warning("this broker cannot register now: %s", error)
                await trio.sleep(RETRY_S)


def failed(error: ApiError | ZkError) -> StartError:
    """Why the broker did not enter its cluster."""
    if isinstance(error, ApiError):
        if error.code is ErrorCode.KAFKA_STORAGE_ERROR:
            return StartError(str(error.message), ExitCode.IOERR)
        return StartInterrupted(f"the broker could not become the controller ({error})")
    if error.code in CHANGED:
        return StartInterrupted(f"the znodes changed while the broker started ({error})")
    if error.code == ZkError.code:
        return StartInterrupted(f"ZooKeeper cannot write now, as when its disk is full ({error})")
    fix = "a broker needs all rights there"
    if error.code == LoginRequired.code:
        fix = "a broker does not log in there: give it neither `enforce.auth.enabled` nor `sessionRequireClientSASLAuth`"
    elif error.code == NoAuth.code:
        fix += ": `zookeeper-security-migration.sh --zookeeper.acl=unsecure`, of Apache Kafka 3.9, gives them"
    return StartError(f"ZooKeeper refuses what the broker asks of it ({error}); {fix}", ExitCode.NOPERM)
