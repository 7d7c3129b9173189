"""The broker's registration in the cluster, at startup and after a lost session.

Once a broker is registered, any controller may elect it as a leader. So before it registers, it checks in this order:

1. Whether the metadata is lost or older than its log directories.
2. Whether the metadata and the log directories belong to the same cluster.
3. Which logs it has lost since its last run.

It then runs metadata recovery if the first check calls for it, and registers.

A registration lasts as long as the session with the metadata store. If the session is lost or the registration is
deleted, the broker repeats all steps except the third. Kafka counterpart: KafkaZkClient.registerBroker.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress

import trio

from pykbroker.base.machine.clock import Clock
from pykbroker.base.machine.threads import Threads
from pykbroker.base.partition_ids import TopicPartition
from pykbroker.base.program_log import get_logger
from pykbroker.core.cluster.image import BrokerImage
from pykbroker.errors import ApiError, ExitCode, StartError, StartInterrupted
from pykbroker.log.directories import log_incarnation
from pykbroker.log.directories.log_dir import start_errors
from pykbroker.log.directories.log_manager import LogManager
from pykbroker.server.cluster import broker_registration
from pykbroker.server.cluster.broker_stores import BrokerStore
from pykbroker.server.cluster.metadata_cache import MetadataCache
from pykbroker.server.cluster.recovery_progress import QUORUM_RESTORED
from pykbroker.server.controller.controller import Controller
from pykbroker.server.partitions.local_commands import LocalCommands
from pykbroker.server.znode_recovery import lost_logs
from pykbroker.server.znode_recovery.loss_detection import MetadataRecovery
from wire.errors import ErrorCode
from zk.data import KeeperState
from zk.errors import (
    AuthenticationRequired,
    BadVersion,
    ConnectionLoss,
    NoAuth,
    NodeExists,
    NoNode,
    NotEmpty,
    SessionExpired,
    ZkError,
)

logger = get_logger(__name__)

RETRY_S = 0.5
REJECTED_RETRY_S = 30.0

# These errors mean that others are writing to the metadata store, or have restored it from a backup.
CONCURRENT_CHANGE_CODES = {each.code for each in (NoNode, BadVersion, NodeExists, NotEmpty)}


class Registration:
    """This broker's registration.

    Attributes:
        description: What this broker registers, without an epoch.
        current: The registration in the current session, if there is one.
        last_epoch: The broker epoch of the latest registration, or -1 before the first.
        controller_connection: The number of the connection that carried the latest controller request.

    Args:
        new_cluster_id: The ID to use if this broker creates the cluster.
    """

    def __init__(
        self,
        broker: BrokerImage,
        metadata_store: BrokerStore,
        metadata_recovery: MetadataRecovery,
        log_dirs: LogManager,
        metadata: MetadataCache,
        controller: Controller,
        local_commands: LocalCommands,
        clock: Clock,
        threads: Threads,
        new_cluster_id: str | None,
    ) -> None:
        self._new_cluster_id = new_cluster_id
        self._threads = threads
        self.description = broker
        self._broker_id = broker.id
        self._metadata_store = metadata_store
        self._store = metadata_store.store
        self._metadata_recovery = metadata_recovery
        self._log_dirs = log_dirs
        self._metadata = metadata
        self._controller = controller
        self._local_commands = local_commands
        self._clock = clock
        self.current: BrokerImage | None = None
        self.last_epoch = -1
        self.controller_connection = 0
        self._first_epoch = 0
        self._incarnation = 0  # as in `BrokerImage`
        self._registered = trio.Event()
        self._renew_lock = trio.Lock()
        self._store.listen(self._session_changed)

    def _session_changed(self, state: KeeperState) -> None:
        if state in (KeeperState.EXPIRED, KeeperState.CLOSED):
            self.current = None  # Controller requests for the old registration must be rejected.
            if self._registered.is_set():  # Otherwise tasks may already be waiting for this event.
                self._registered = trio.Event()

    async def wait(self) -> None:
        """Wait until this broker is registered in its current session."""
        await self._registered.wait()

    async def register(self, load: Callable[[], Awaitable[None]]) -> None:
        """Run the checks and register for the first time.

        Args:
            load: Reads the other metadata that the broker needs. It is called after metadata recovery.

        Raises:
            StartError, ZkError, MalformedZnode: Startup fails.
        """
        await self._metadata_store.wait_ready()
        loss = await self._metadata_recovery.detect_loss_at_startup()
        cluster_id = await broker_registration.prepare_cluster(
            self._store, self._log_dirs.cluster_id, self._clock, self._new_cluster_id
        )
        unclean_shutdown = not self._log_dirs.had_clean_shutdown
        self._metadata_store.expect_cluster(cluster_id)
        self._log_dirs.check_owners(self._broker_id, cluster_id)
        is_shared = self._metadata_store.is_shared
        files = self._log_dirs.files
        dirs = self._log_dirs.dirs
        previous_dir_count = len(dirs) if is_shared else log_incarnation.read_directory_count(files, dirs)
        if not is_shared:
            with start_errors(",".join(self._log_dirs.paths)):
                life = log_incarnation.read_incarnation(files, self._log_dirs.paths)
            self._incarnation = life or log_incarnation.FIRST_INCARNATION
        run = await lost_logs.begin_run(
            self._metadata_store,
            self._broker_id,
            self._log_dirs,
            unclean_shutdown,
            self._controller.registered_brokers.read,
            is_restored=loss is not None and loss.cause == QUORUM_RESTORED,
        )
        self._incarnation = run.incarnation or self._incarnation
        # A new directory may be the only sign of lost logs, so it stays new until they are recorded.
        self._log_dirs.claim_new_directories(self._broker_id, cluster_id)
        if loss is not None:
            self._metadata_store.make_durable()  # The recovered metadata must not be lost again.
            await self._metadata_recovery.recover(loss)
        await load()
        if unclean_shutdown:
            self._metadata_store.make_durable()  # New leader epochs must be durable before they are used.
        await self._register(cluster_id, unclean_shutdown)
        await self._local_commands.finish_loading(self._clock)
        if is_shared:
            await lost_logs.record_run(self._store, self._broker_id, run)
        if previous_dir_count != len(dirs):
            with suppress(OSError):  # If the disk is full, a later startup records it.
                log_incarnation.write_directory_count(files, dirs)

    async def _register(self, cluster_id: str, unclean_shutdown: bool) -> None:
        broker = self.description._replace(first_epoch=self._first_epoch, incarnation=self._incarnation)
        registered = await self._controller.start(cluster_id, broker, unclean_shutdown)
        self.current = registered
        self.last_epoch = registered.epoch
        self._first_epoch = registered.running_since
        self._registered.set()

    async def publish_damage(self, damaged: Mapping[TopicPartition, range]) -> None:
        """List these replicas as damaged in the current registration, and in all later ones."""
        self.description = self.description._replace(damaged=damaged)
        while True:
            with suppress(ZkError):
                async with self._renew_lock:  # A renewal may be writing the former description.
                    if self.current is not None:
                        updated = self.current._replace(damaged=damaged)
                        await broker_registration.update_registration(
                            self._store, updated, self._clock.now_ms()
                        )
                return
            await trio.sleep(RETRY_S)

    async def renew_on_suspect_log(self, has_doubtful_log: trio.Event) -> None:
        """Start a new log incarnation and register again if a log turns out to be shorter than it was.

        Once is enough: no log of the old incarnation counts as trusted any more, so all of them are compared before an
        election (log/directories/log_incarnation.py).
        """
        await has_doubtful_log.wait()
        if not self._metadata_store.is_shared:
            return
        while True:
            with suppress(ZkError):
                await self.wait()
                last = await lost_logs.last_run(self._store, self._broker_id)
                new_run = await self._begin_incarnation(last)
                self._incarnation = new_run.incarnation
                await lost_logs.record_run(self._store, self._broker_id, new_run)
                # `ClusterMembership` notices the missing registration and renews it.
                await broker_registration.deregister(self._store, self._broker_id)
                break
            await trio.sleep(RETRY_S)
        if new_run.number is not None:
            for _ in self._log_dirs.adopt_copies():
                await trio.lowlevel.checkpoint()

    async def _begin_incarnation(self, last: log_incarnation.LastRun) -> lost_logs.NewRun:
        """Write the run files in a worker thread. `LogManager.record_loss` must not write them meanwhile."""
        dirs = self._log_dirs
        new_run = lost_logs.NewRun(None)
        was_unrecorded, dirs.has_unrecorded_loss = dirs.has_unrecorded_loss, False
        try:
            new_run = await self._threads.run(lost_logs.next_run, dirs, last, False)
        finally:
            dirs.has_unrecorded_loss = was_unrecorded and new_run.number is None
        return new_run

    async def renew(self) -> None:
        """Register again after the session was replaced or the registration was deleted."""
        cluster_id = self._metadata.image.cluster_id
        if not cluster_id:
            return  # Startup has not got this far, and will fail.
        self._local_commands.put_in_doubt()
        # Renewals must not overlap. The later one withdraws the earlier one's registration, which could otherwise end up
        # as `current`.
        async with self._renew_lock:
            await self._renew(cluster_id)

    async def _renew(self, cluster_id: str) -> None:
        while True:
            try:
                loss = await self._metadata_recovery.detect_loss()
                await broker_registration.deregister(self._store, self._broker_id)
                # The metadata was lost or restored from a backup while this broker ran.
                if loss is not None:
                    self.current = None
                    self._local_commands.resign_all()
                    await broker_registration.prepare_cluster(self._store, cluster_id, self._clock)
                    await self._metadata_recovery.recover(loss)
                self._local_commands.allow_leading()
                await self._register(cluster_id, unclean_shutdown=False)
                self._local_commands.reapply(self._metadata.image)
                return
            except SessionExpired:
                return  # `renew` is called again for the next session.
            except broker_registration.AlreadyRegistered as error:
                # The registration belongs to a session that this broker has abandoned, or to another broker with this ID,
                # which the operator may yet stop.
                logger.warning("Waiting to register with the cluster: %s", error)
                with suppress(ZkError), trio.move_on_after(REJECTED_RETRY_S):
                    await broker_registration.wait_unregistered(self._store, self._broker_id)
            except StartError as error:  # The store now has another cluster, which the operator may yet fix.
                logger.error(
                    "Cannot register with the cluster; retrying in %g s: %s", REJECTED_RETRY_S, error
                )
                await trio.sleep(REJECTED_RETRY_S)
            except (ZkError, ApiError, OSError) as error:
                logger.warning("Failed to register with the cluster; retrying: %s", error)
                await trio.sleep(RETRY_S)


def to_start_error(error: ApiError | ZkError) -> StartError:
    """Convert an error from the first registration into a StartError, or a StartInterrupted if a retry can help."""
    if isinstance(error, ApiError):
        if error.code is ErrorCode.KAFKA_STORAGE_ERROR:
            return StartError(str(error.message), ExitCode.IOERR)
        return StartInterrupted(f"the broker could not become the controller ({error})")
    if error.code in CONCURRENT_CHANGE_CODES:
        return StartInterrupted(f"another broker changed the metadata at the same time ({error})", True)
    if error.code == ConnectionLoss.code:
        return StartInterrupted(f"the connection to the metadata store was lost ({error})")
    if error.code == ZkError.code:
        return StartInterrupted(f"the metadata store cannot write; its disk may be full ({error})")
    fix = "the broker needs all permissions on it"
    if error.code == AuthenticationRequired.code:
        fix = (
            "brokers do not authenticate to ZooKeeper with SASL, so disable `enforce.auth.enabled` and"
            " `sessionRequireClientSASLAuth` on it"
        )
    elif error.code == NoAuth.code:
        fix += "; Apache Kafka 3.9's `zookeeper-security-migration.sh --zookeeper.acl=unsecure` grants them"
    return StartError(f"the metadata store rejected a request ({error}); {fix}", ExitCode.NOPERM)
