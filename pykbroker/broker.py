"""Wiring only: what is built from what, what starts before what, and how it all stops.

Start: bind the ports, lock and open the data directories, enter the cluster, load the image, recover the logs, and only then
accept. Stop: the same backwards; what was acknowledged is on disk anyway, a clean stop only spares the next start its
recovery.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import ExitStack
from functools import partial
from typing import TYPE_CHECKING

import trio

from pykbroker.api.bound_apis import Around
from pykbroker.api.dispatchers import new_dispatcher
from pykbroker.config.dynamic import in_force
from pykbroker.config.loading import security_warnings
from pykbroker.core.cluster import cordoned
from pykbroker.core.cluster.image import NO_CONTROLLER, BrokerImage, ClusterImage
from pykbroker.core.cluster.topics import SHARE_GROUP_STATE_TOPIC
from pykbroker.core.cluster.znodes import MalformedZnode
from pykbroker.errors import ApiError, ExitCode, StartError, StartInterrupted
from pykbroker.log.log_dir_owner import check_owner
from pykbroker.log.log_dirs import LogDirs
from pykbroker.log.znodes_copy import noted_count
from pykbroker.machine.files import most_open_files
from pykbroker.machine.poller import Poller
from pykbroker.machine.world import World, machine
from pykbroker.program_log import get_logger
from pykbroker.protection import Protection
from pykbroker.registration import RETRY_S, Registration, failed
from pykbroker.server.cluster.broker_stores import check_configured_cluster_id, open_store
from pykbroker.server.cluster.feature_levels import FeatureLevels
from pykbroker.server.cluster.membership import Membership
from pykbroker.server.cluster.metadata_cache import MetadataCache
from pykbroker.server.cluster.producer_ids import ProducerIds
from pykbroker.server.cluster.restore_progress import begin_if_older
from pykbroker.server.controller.controller import Controller
from pykbroker.server.controller.first_topics import create_first_topics, wanted_topics
from pykbroker.server.coordinators.groups import GroupCoordinator
from pykbroker.server.coordinators.transactions import TransactionCoordinator
from pykbroker.server.net.binding import bind_option
from pykbroker.server.net.ports import Ports
from pykbroker.server.partitions.fetches import Fetches
from pykbroker.server.partitions.own_orders import OwnOrders
from pykbroker.server.partitions.replicas import Replicas
from pykbroker.server.peers.connections import Peers
from pykbroker.server.upkeep.startup_recovery import StartupRecovery
from pykbroker.server.upkeep.upkeep import Upkeep
from pykbroker.server.znode_recovery.outdated_znodes import OutdatedZnodesCheck
from zk.errors import SessionExpired, StorageError, ZkError

if TYPE_CHECKING:
    from pykbroker.api.client_rights import ClientRights
    from pykbroker.api.waiting_admin_clients import WaitingAdminClients
    from pykbroker.config.broker import BrokerConfig
    from pykbroker.config.kraft_quorum import QuorumPlan
    from pykbroker.config.paths import DataPaths
    from pykbroker.core.telemetry.clients import ClientTelemetry
    from pykbroker.metrics.port import Metrics
    from pykbroker.server.net.connection import Connection
    from pykbroker.server.partitions.partition import Partition
    from pykbroker.server.replication.replication import Replication
    from pykbroker.server.security.authorizer import Authorizer
    from pykbroker.server.security.tokens import DelegationTokens
    from pykbroker.server.sharing.services import ShareServices

logger = get_logger(__name__)


class Broker:
    """The services of one broker, as handlers see them (`ctx.broker`)."""

    def __init__(
        self,
        config: BrokerConfig,
        paths: DataPaths,
        world: World | None = None,
        zookeeper_listen: str | None = None,
        around: Sequence[Around] = (),
        quorum: QuorumPlan | None = None,
    ) -> None:
        """Binds the ports and opens the directories, which `run` gives back. world: the machine's own if None.
        zookeeper_listen: HOST:PORT where clients of ZooKeeper may use the znodes. around: as in `Dispatcher`.
        quorum: the node's part in a metadata quorum, if it has one.

        Raises: StartError, and nothing is held.
        """
        self.world = world or machine()
        self.static_config = config
        self.config = config
        self.paths = paths
        self._around = around
        self.id = config.integer("broker.id")
        self.clock, threads = self.world.clock, self.world.threads
        first_topics = config.listing("pykbroker.create.topics")
        self.first_topics = wanted_topics(first_topics) if first_topics else []
        self.metadata = MetadataCache()
        with ExitStack() as undo:
            self.metrics: Metrics | None = None
            if metrics_address := config.text("pykbroker.metrics.listen"):
                from pykbroker.metrics import port as metrics_port  # a broker without it does not pay for it

                self.metrics = metrics_port.Metrics(self, config, self.world, metrics_address)
                undo.callback(self.metrics.port.close)
                around = self._around = self.metrics.traffic.around, *around
            self.protection = Protection(
                config, lambda: self.config, self.metadata, self.world, around, quorum
            )
            ways = self.protection.ways_to_brokers(self.id, lambda: self.poller)
            self.ports = Ports(self.world.network, config)
            undo.callback(self.ports.close)
            is_shared = bool(config.text("zookeeper.connect"))
            self.log_dirs = LogDirs.open(
                self.world.files, paths.log_dirs, most_open_files(), may_lack=is_shared
            )
            undo.callback(self.log_dirs.abandon)
            cordoned.check_cordoned(config, paths.log_dirs)
            port = None
            if zookeeper_listen is not None:
                port = bind_option(self.world.network, "--zookeeper-listen", zookeeper_listen)
                undo.callback(port.close)
            noted = noted_count(self.world.files, self.log_dirs.signed_paths)
            first = partial(begin_if_older, noted, self.log_dirs.cluster_id, self.id)
            cluster_id = self._check_identity()
            if (controller := self.protection.controller) is not None:
                controller.bind()
                undo.callback(controller.close)
            self.znodes = open_store(
                self.id, config, paths.store_dir, self.world, port, first, controller, noted, cluster_id
            )
            self.store = self.znodes.store
            undo.pop_all()
        self.advertises = self.ports.are_advertised
        self.znodes_check = OutdatedZnodesCheck(
            self.id,
            self.znodes,
            self.log_dirs,
            self.metadata,
            threads,
            config.integer("zookeeper.session.timeout.ms"),
            lambda broker: self.peers.to(broker),
        )
        self.replicas = Replicas(
            self.log_dirs,
            config,
            self.clock,
            threads,
            self.id,
            lambda: self.metadata.image,
            lambda: trio.current_time() >= self.store.lives_until,
        )
        self.fetches = Fetches(config, self.clock)
        self._own_orders = OwnOrders(self.id, self.replicas)
        self._cordon()
        self.feature_level = FeatureLevels(lambda: self.config, self.metadata).level
        if self.metrics is not None:
            self.replicas.new_partition = self.metrics.traffic.new_partition
            self.metadata.subscribe(self.metrics.image_changed)
        self.upkeep = Upkeep(
            self.replicas,
            self.log_dirs,
            lambda: self.config,
            self.clock,
            threads,
            self.znodes.now_ms,
            lambda: self.metadata.image,
        )
        self.groups = GroupCoordinator(
            self.id, config, self.clock, self.replicas.partition, threads, lambda: self.sharing.states
        )
        self.producer_ids = ProducerIds(self.store, self.id, self.clock.now_ms)
        self.peers: Peers = Peers(self.id, ways, lambda: self.metadata.image, self.protection.between)
        self.replication: Replication | None = None  # while this broker is alone
        self._waiting_admins: WaitingAdminClients | None = None
        self.controller = Controller(
            self.id,
            self.store,
            self.metadata,
            self.clock,
            lambda: self.config,
            self.replicas,
            self.peers.to,
            self._check_change,
        )
        self.registration = Registration(
            BrokerImage(
                self.id,
                0,
                self.ports.endpoints,
                config.text("broker.rack"),
                log_dirs=self.log_dirs.paths,
                cordoned=tuple(config.listing(cordoned.SETTING)),
            ),
            self.znodes,
            self.znodes_check,
            self.log_dirs,
            self.metadata,
            self.controller,
            self._own_orders,
            self.clock,
            threads,
            config.text("pykbroker.cluster.id") or self.log_dirs.formatted_for,
        )
        self._membership = Membership(
            self.id,
            self.store,
            self.metadata,
            self.controller,
            self.clock,
            self.registration.wait,
            self.registration.renew,
            lambda: self.registration.last_epoch,
        )
        self.protection.open(self.store, self.registration.wait)
        self.znodes_check.authorizer = self.protection.authorizer
        self.poller: Poller  # once clients are served
        self.transactions = TransactionCoordinator(
            self.id,
            config,
            self.clock,
            self.replicas.partition,
            self.producer_ids,
            self.groups,
            lambda: self.metadata.image,
            self.peers.shared,
            partial(self.feature_level, "transaction.version"),
        )
        self._nursery: trio.Nursery | None = None
        self._coordinating: trio.Nursery  # once it runs
        self._sharing: ShareServices | None = None
        self._stopping = trio.Event()
        self._entering = trio.CancelScope()  # the cluster, at the start
        self._exit_code = 0
        self._recovered = False
        self._is_ready = False
        self.metadata.subscribe(self._image_changed)

    def _check_identity(self) -> str | None:
        """Return the cluster ID that the log directories or the settings name. Raise StartError if they contradict.

        This comes before the store is opened, so that a voter with another node's volume never takes part in the quorum.
        """
        stored_id = self.log_dirs.cluster_id
        if stored_id is None:
            return self.config.text("pykbroker.cluster.id") or self.log_dirs.formatted_for
        check_configured_cluster_id(self.config, stored_id, ",".join(self.log_dirs.signed_paths))
        for directory in self.log_dirs.dirs:
            if (directory.properties or {}).get("cluster.id") == stored_id:
                check_owner(directory.path, directory.properties, self.id, stored_id)
        return stored_id

    @property
    def authorizer(self) -> Authorizer | None:
        return self.protection.authorizer

    @property
    def rights(self) -> ClientRights | None:
        return self.protection.rights

    @property
    def telemetry(self) -> ClientTelemetry | None:
        return None if self.metrics is None else self.metrics.telemetry

    @property
    def tokens(self) -> DelegationTokens | None:
        return self.protection.tokens

    @property
    def sharing(self) -> ShareServices:
        """For share groups."""
        if self._sharing is None:
            from pykbroker.server.sharing.services import ShareServices  # nothing that a start should pay for

            self._sharing = ShareServices(
                self.id,
                lambda: self.config,
                self.clock,
                self.world.threads,
                self.replicas,
                lambda: self.metadata.image,
                self.peers.shared,
                self.controller.topic_auto_creation.ensure,
                self.controller.topic_auto_creation.create_anywhere,
                partial(self.feature_level, "share.version"),
                self._coordinating,
            )
            if self._recovered:
                self._sharing.image_changed(ClusterImage(), self.metadata.image)
        return self._sharing

    def unready(self) -> str | None:
        """What the broker does while it does not serve clients yet, or no longer; None while it does."""
        if self._stopping.is_set():
            return "the broker stops"
        if self._is_ready:
            return None
        if self._recovered:
            return "the broker is about to serve clients"
        return (
            "the broker recovers its logs" if self._own_orders.have_begun else "the broker enters its cluster"
        )

    def stop(self, exit_code: int = 0) -> None:
        """Ask for a clean stop; `run` then returns this code."""
        if not self._stopping.is_set():
            self._exit_code = exit_code
            self._stopping.set()
            self._entering.cancel()  # it may wait for long

    async def run(self, on_ready: Callable[[], None]) -> int:
        """Serve until `stop`. Returns the exit code. Raises: StartError."""
        async with trio.open_nursery() as nursery:
            # To the very end: with the store's session this broker's registration goes.
            nursery.start_soon(self._watch_store)
            nursery.start_soon(self._hurry_at_the_end)
            if self.metrics is not None:
                nursery.start_soon(self.metrics.run)
            try:
                await self._serve(on_ready)
            finally:
                with trio.CancelScope(shield=True):
                    await self._close()
            nursery.cancel_scope.cancel()
        return self._exit_code

    async def _serve(self, on_ready: Callable[[], None]) -> None:
        async with trio.open_nursery() as nursery:
            self._coordinating = nursery
            self.groups.start(nursery)
            self.transactions.start(nursery)
            await self._enter_cluster()
            if not self._stopping.is_set():
                await self._recover()
            if not self._stopping.is_set():
                nursery.start_soon(self.upkeep.run)
                self.znodes.make_durable()  # what a start writes is written again by the next one
                self._accept(nursery)
                self._nursery = nursery
                self._meet(self.metadata.image)
                nursery.start_soon(self._membership.run)
                nursery.start_soon(self.registration.begin_life, self.replicas.has_doubtful_log)
                nursery.start_soon(self.znodes_check.run)
                nursery.start_soon(self.znodes_check.compare_after_reconnects, self.registration.renew)
                await self.protection.create_first_users(self.controller.configs)
                if self.first_topics:
                    await nursery.start(
                        create_first_topics,
                        self.first_topics,
                        self.controller.topic_auto_creation.create_anywhere,
                    )
                self._is_ready = True
                on_ready()
            await self._stopping.wait()
            self.transactions.finish()
            if self.replication is not None:
                await self._leave(self.replication)
            if self._own_orders.have_begun:
                await self.znodes_check.finish()
            nursery.cancel_scope.cancel()

    async def _enter_cluster(self) -> None:
        """Returns early if the broker is to stop. Raises: StartError."""
        try:
            with self._entering, self.znodes.bounded_silence():
                await self.registration.enter(self.protection.load)
        except MalformedZnode as error:
            raise StartError(f"{error}; mend or delete that znode", ExitCode.DATAERR) from error
        except SessionExpired as error:
            if self._stopping.is_set():
                return  # it was to stop before there was a server
            raise StartInterrupted(
                f"the session with the store ended while the broker started ({error})"
            ) from error
        except StorageError as error:
            raise StartError(
                f"{self.paths.store_dir}: the store cannot be written: {error.strerror}; mend that, or give its disk room",
                ExitCode.IOERR,
            ) from error
        except (ApiError, ZkError) as error:
            if isinstance(error, ZkError) and not self.znodes.is_shared:
                raise  # nobody else writes there
            await trio.sleep(RETRY_S)
            raise failed(error) from error

    async def _recover(self) -> None:
        """Until it is done, or the broker is to stop; then the coordinators may read their logs."""
        per_dir = self.config.integer("num.recovery.threads.per.data.dir")
        recovering = StartupRecovery(
            self.log_dirs, self.replicas.settings.of, self.clock, self.world.threads, per_dir
        )
        async with trio.open_nursery() as nursery:

            async def give_up() -> None:
                await self._stopping.wait()
                nursery.cancel_scope.cancel()

            nursery.start_soon(give_up)
            await recovering.run()
            self._recovered = True
            self._tell_coordinators(ClusterImage(), self.metadata.image)
            nursery.cancel_scope.cancel()

    async def _check_change(self, before: BrokerConfig, after: BrokerConfig) -> None:
        """Whether this broker can use the new settings. Raises: ConfigError."""
        if after.listing(cordoned.SETTING) != before.listing(cordoned.SETTING):
            cordoned.check_cordoned(after, self.paths.log_dirs)
        await self.protection.check_change(before, after)

    def _image_changed(self, old: ClusterImage, new: ClusterImage) -> None:
        """Settings first, then the logs, then who works on them."""
        entities = (f"brokers/{self.id}", "brokers/<default>")
        if any(old.config(entity) is not new.config(entity) for entity in entities):
            mine, everyones = (new.config(entity) for entity in entities)
            self.config, problems = in_force(self.static_config, mine, everyones)
            for problem in problems:
                logger.error("a stored setting is ignored, because it cannot be used: %s", problem)
            for warning in security_warnings(self.config, {**everyones, **mine}):
                logger.warning("The dynamic setting %s", warning)
            self.replicas.reconfigure(self.config)
            self.fetches.reconfigure(self.config)
            self.ports.reconfigure(self.config)
            self.protection.settings_changed()
            self._cordon()
        if old.configs is not new.configs:
            self.protection.take_in_quotas(old, new)
        self._own_orders.image_changed(old, new)
        if old.brokers is not new.brokers:
            self._meet(new)
            if self.replication is not None:
                self.replication.brokers_changed(old, new)
        if self._recovered:
            self._tell_coordinators(old, new)

    def _cordon(self) -> None:
        names = self.config.listing(cordoned.SETTING)
        self.log_dirs.cordoned = cordoned.cordoned_among(self.log_dirs.paths, names)

    def _meet(self, image: ClusterImage) -> None:
        """The first other broker, or a partition with replicas elsewhere."""
        if self.replication is not None or self._nursery is None:
            return
        if len(image.brokers) > 1 or any(each.followers is not None for each in self.replicas):
            # Nothing that a broker alone should pay for.
            from pykbroker.api.waiting_admin_clients import WaitingAdminClients
            from pykbroker.server.replication.replication import Replication

            self.replication = Replication(self)
            self._waiting_admins = WaitingAdminClients(lambda: self.controller_id)
            self._nursery.start_soon(self.replication.run)
            self._nursery.start_soon(self._waiting_admins.run)

    async def _leave(self, replication: Replication) -> None:
        try:
            await replication.leave()
        except (ApiError, OSError) as error:
            logger.warning("what this broker leads could not be handed over: %s", error)

    @property
    def controller_id(self) -> int:
        """As clients are told: nobody, while the last one does not answer and no other is elected."""
        controller_id = self.metadata.image.controller_id
        has_lost = self.replication is not None and self.replication.fetchers.has_lost(controller_id)
        return NO_CONTROLLER if has_lost else controller_id

    def _is_controller(self) -> bool:
        return self.metadata.image.controller_id == self.id

    def has_told_controller(self, client: Connection, correlation_id: int, controller_id: int) -> None:
        """A client has asked for the brokers alone."""
        if self._waiting_admins is not None:
            self._waiting_admins.note(client, correlation_id, controller_id)

    def follower_caught_up(self, partition: Partition) -> None:
        """It may come into the ISR."""
        if self.replication is not None:
            self.replication.caught_up(partition)

    def _tell_coordinators(self, old: ClusterImage, new: ClusterImage) -> None:
        self.groups.image_changed(old, new)
        self.transactions.image_changed(old, new)
        if self._sharing is not None:
            self._sharing.image_changed(old, new)
        elif SHARE_GROUP_STATE_TOPIC in new.topics:
            self.sharing  # noqa: B018 - is made when it is first asked for

    def _accept(self, nursery: trio.Nursery) -> None:
        poller = self.poller = self.world.network.new_poller(self.clock)
        if self.config.release is not None:
            logger.info("Emulating %s", self.config.release)
        dispatcher = new_dispatcher(self, *self._around)
        nursery.start_soon(poller.run)
        self.protection.start(nursery, dispatcher, self.registration.wait, self._is_controller)
        self.ports.serve(
            nursery,
            dispatcher,
            poller,
            self.config,
            self.clock,
            self.world.threads,
            lambda listener: self.protection.login(listener, self, dispatcher),
            self.protection.tls,
        )
        self.protection.bound_new_connections(self.ports.listeners)

    async def _watch_store(self) -> None:
        """When the store's disk fails the broker cannot go on; when its session was lost it registers again."""
        failure = await self.znodes.run(self.registration.renew)
        if failure is not None:
            logger.error("the store failed and the broker stops: %s", failure)
            self.stop(ExitCode.IOERR)

    async def _hurry_at_the_end(self) -> None:
        await self._stopping.wait()
        await self.znodes.hurry()

    async def _close(self) -> None:
        self.ports.close()
        if self._own_orders.have_begun:
            self.replicas.close(self.registration.last_epoch)
        else:
            self.log_dirs.abandon()
        await self.peers.aclose()
        await self.znodes.close()
