"""The components of a broker: how they are built, connected, and updated when the metadata changes.

broker.py starts and stops them. Kafka counterpart: KafkaServer.
"""

from __future__ import annotations

import os
from abc import ABC, abstractmethod
from collections.abc import Callable, Sequence
from contextlib import ExitStack, suppress
from copy import copy
from functools import partial
from typing import TYPE_CHECKING

import trio

from pykbroker.api.controller.waiting_admin_clients import WaitingAdminClients
from pykbroker.api.dispatch import Dispatcher
from pykbroker.api.dispatching.bound_apis import HandlerWrapper
from pykbroker.api.dispatching.dispatchers import new_dispatcher
from pykbroker.api.groups.member_connections import track_member_connections
from pykbroker.assembly.security import BrokerSecurity
from pykbroker.base.machine.clock import ClockJumpDetector
from pykbroker.base.machine.files import max_open_files
from pykbroker.base.machine.poller import Poller
from pykbroker.base.machine.world import World, real_world
from pykbroker.base.program_log import get_logger
from pykbroker.config.dynamic import apply_dynamic
from pykbroker.config.loading import security_warnings
from pykbroker.core.cluster import cordoned
from pykbroker.core.cluster.image import NO_CONTROLLER, BrokerImage, ClusterImage
from pykbroker.core.cluster.topics import OFFSETS_TOPIC, SHARE_GROUP_STATE_TOPIC, TRANSACTION_STATE_TOPIC
from pykbroker.errors import ConfigError
from pykbroker.log.directories.log_dir import check_owner
from pykbroker.log.directories.log_manager import LogManager
from pykbroker.log.directories.metadata_copy import ChangeCount, read_count
from pykbroker.server.cluster.broker_stores import (
    BrokerStore,
    InProcessStore,
    check_configured_cluster_id,
    close_stale_sessions,
    open_database,
    open_errors,
    reject_quorum_member,
)
from pykbroker.server.cluster.feature_levels import FeatureLevels
from pykbroker.server.cluster.metadata_cache import MetadataCache
from pykbroker.server.cluster.producer_ids import ProducerIdManager
from pykbroker.server.cluster.recovery_progress import start_if_outdated
from pykbroker.server.controller.controller import Controller
from pykbroker.server.controller.membership import ClusterMembership
from pykbroker.server.controller.startup_topics import parse_startup_topics
from pykbroker.server.net.binding import bind_option
from pykbroker.server.net.ports import Ports
from pykbroker.server.partitions.fetch_manager import FetchManager
from pykbroker.server.partitions.local_commands import LocalCommands
from pykbroker.server.partitions.partition import Partition
from pykbroker.server.partitions.replica_manager import ReplicaManager
from pykbroker.server.peers.connections import Peers
from pykbroker.server.race_hooks import RaceHooks
from pykbroker.server.registration import Registration
from pykbroker.server.upkeep.upkeep import Upkeep
from pykbroker.server.znode_recovery.loss_detection import MetadataRecovery
from zk.data import KeeperState
from zk.database import Database

if TYPE_CHECKING:
    from pykbroker.api.security.authentication import AuthenticationObserver
    from pykbroker.api.security.client_authorizer import ClientAuthorizer
    from pykbroker.base.machine.network import ListeningSocket
    from pykbroker.config.broker import BrokerConfig
    from pykbroker.config.kraft_quorum import QuorumPlan
    from pykbroker.config.paths import DataPaths
    from pykbroker.core.telemetry.clients import ClientTelemetry
    from pykbroker.metrics.port import Metrics
    from pykbroker.races.injector import RaceInjector
    from pykbroker.server.cluster.controller_network import ControllerNetwork
    from pykbroker.server.coordinators.groups import GroupCoordinator
    from pykbroker.server.coordinators.share_states import ShareStatePersister
    from pykbroker.server.coordinators.transactions import TransactionCoordinator
    from pykbroker.server.net.connection import Connection
    from pykbroker.server.replication.replication import Replication
    from pykbroker.server.security.authorizer import Authorizer
    from pykbroker.server.security.tokens import DelegationTokenManager
    from pykbroker.server.sharing.services import ShareServices
    from pykbroker.server.upkeep.repair.scanner import Scanner

logger = get_logger(f"{__package__}.broker")


class BrokerComponents(ABC):
    """The components of one broker. Request handlers see them as `ctx.broker`.

    The constructor binds the ports and locks the data directories, and `Broker.run` releases them. If the constructor
    raises StartError, it holds nothing.

    Args:
        world: The clock, disk, network and threads. The default is the real machine.
        zookeeper_listen: HOST:PORT on which the embedded metadata store serves ZooKeeper clients.
        wrappers: Wrappers for every request, as in `Dispatcher`.
        quorum: The node's role in a metadata quorum, if it has one.
    """

    poller: Poller  # Set by `accept_clients`.
    dispatcher: Dispatcher  # So is this.
    on_failed_authentication: AuthenticationObserver | None = None  # Set by the test API.
    _coordinator_nursery: trio.Nursery | None = None  # Set by `start_coordinators`.
    _has_recovered_logs = False  # Set by `load_coordinators`.

    def __init__(
        self,
        config: BrokerConfig,
        paths: DataPaths,
        world: World | None = None,
        zookeeper_listen: str | None = None,
        wrappers: Sequence[HandlerWrapper] = (),
        quorum: QuorumPlan | None = None,
        has_default_host: bool = False,
    ) -> None:
        self.world = world or real_world()
        self.clock = self.world.clock
        self.static_config = config
        self.config = config
        self.paths = paths
        self.id = config.integer("broker.id")
        first_topics = config.listing("pykbroker.create.topics")
        self.startup_topics = parse_startup_topics(first_topics) if first_topics else []
        self.metadata = MetadataCache()
        self.feature_level = FeatureLevels(self._current_config, self.metadata).level
        self._wrappers = wrappers
        self.race_hooks = RaceHooks(self.metadata)
        self.races: RaceInjector | None = None  # for the test API
        if config.boolean("pykbroker.races"):
            from pykbroker.races import handlers, injector  # noqa: PLC0415

            self.race_hooks = self.races = injector.RaceInjector(self)
            self._wrappers = partial(handlers.wrap_handler, self.races), *wrappers
        if config.boolean("pykbroker.group.expire.disconnected.members"):
            self._wrappers = track_member_connections, *self._wrappers

        # Many brokers never need these, so they are imported and built on demand.
        self.replication: Replication | None = None
        self._waiting_admins: WaitingAdminClients | None = None
        self._scanner: Scanner | None = None
        self._replication_nursery: trio.Nursery | None = None
        self._groups: GroupCoordinator | None = None
        self._transactions: TransactionCoordinator | None = None
        self._sharing: ShareServices | None = None
        self._coordinators: tuple[GroupCoordinator | TransactionCoordinator, ...] = ()
        # Coordinators copy it, and so see the jumps since startup.
        self._jumps = ClockJumpDetector(self.clock)

        with ExitStack() as on_failure:
            self._open_metrics(on_failure)
            self._open_network(on_failure, quorum, has_default_host)
            self._open_log_dirs(on_failure)
            self._open_metadata_store(on_failure, zookeeper_listen)
            on_failure.pop_all()
        self._build_partitions()
        self._build_cluster_membership()
        self.producer_ids = ProducerIdManager(self.store, self.id, self.clock.now_ms)
        self.race_hooks.attach(self.security.update_quotas)
        self.metadata.subscribe(self._image_changed)

    # The phases of construction, in order.

    def _open_metrics(self, on_failure: ExitStack) -> None:
        self.metrics: Metrics | None = None
        if self.config.text("pykbroker.metrics.listen"):
            from pykbroker.metrics import port as metrics_port  # noqa: PLC0415

            self.metrics = metrics_port.Metrics(self, self.paths, lambda: self.security)
            on_failure.callback(self.metrics.port.close)
            self._wrappers = self.metrics.traffic.wrap_handler, *self._wrappers

    def _open_network(self, on_failure: ExitStack, quorum: QuorumPlan | None, has_default_host: bool) -> None:
        """Load the security settings of incoming and inter-broker connections, and bind the listeners."""
        self.security = BrokerSecurity(
            static_config=self.static_config,
            config=self._current_config,
            metadata=self.metadata,
            world=self.world,
            wrappers=self._wrappers,
            quorum=quorum,
            user_config=self.race_hooks.applied_user,
        )
        network = self.security.inter_broker_network(self.id, self._current_poller)
        self.peers = Peers(self.id, network, self._current_image, self.security.inter_broker)
        self.ports = Ports(self.world.network, self.config, has_default_host)
        on_failure.callback(self.ports.close)
        self.advertises = self.ports.are_advertised

    def _open_log_dirs(self, on_failure: ExitStack) -> None:
        is_shared = bool(self.config.text("zookeeper.connect"))
        self.log_dirs = LogManager.open(
            self.world.files,
            self.paths.log_dirs,
            max_open_files(),
            tolerate_failed=is_shared,
            for_each=self.world.threads.for_each,
        )
        on_failure.callback(self.log_dirs.abandon)
        cordoned.check_cordoned(self.config, self.paths.log_dirs)
        self._cordon()

    def _open_metadata_store(self, on_failure: ExitStack, zookeeper_listen: str | None) -> None:
        port = None
        if zookeeper_listen is not None:
            port = bind_option(self.world.network, "--zookeeper-listen", zookeeper_listen)
            on_failure.callback(port.close)
        backup_count = read_count(self.world.files, self.log_dirs.owned_paths)
        cluster_id = self._check_identity()
        if (controller_network := self.security.controller_network) is not None:
            controller_network.bind()
            on_failure.callback(controller_network.close)
        self.metadata_store = open_store(
            self.id,
            self.config,
            self.paths.store_dir,
            self.world,
            port=port,
            on_open=partial(start_if_outdated, backup_count, self.log_dirs.cluster_id, self.id),
            controller=controller_network,
            local_count=backup_count,
            cluster_id=cluster_id,
        )
        self.store = self.metadata_store.store

    def _check_identity(self) -> str | None:
        """Return the cluster ID that the log directories or the settings name. Raise StartError if they contradict.

        This comes before the store is opened, so that a voter with another node's volume never takes part in the quorum.
        """
        stored_id = self.log_dirs.cluster_id
        if stored_id is None:
            return self.config.text("pykbroker.cluster.id") or self.log_dirs.formatted_for
        check_configured_cluster_id(self.config, stored_id, ",".join(self.log_dirs.owned_paths))
        for directory in self.log_dirs.dirs:
            if (directory.properties or {}).get("cluster.id") == stored_id:
                check_owner(directory.path, directory.properties, self.id, stored_id)
        return stored_id

    def _build_partitions(self) -> None:
        self.replicas = ReplicaManager(
            log_dirs=self.log_dirs,
            config=self.config,
            clock=self.clock,
            threads=self.world.threads,
            broker_id=self.id,
            image=self._current_image,
            session_may_have_expired=self._may_have_lost_session,
            new_partition=Partition if self.metrics is None else self.metrics.traffic.new_partition,
            is_temporary=self.world.is_temporary,
        )
        self.fetches = FetchManager(self.config, self.clock)
        self.local_commands = LocalCommands(self.id, self.replicas)
        if self.metrics is not None:
            self.metadata.subscribe(self.metrics.image_changed)
        self.upkeep = Upkeep(
            replicas=self.replicas,
            log_dirs=self.log_dirs,
            config=self._current_config,
            clock=self.clock,
            threads=self.world.threads,
            server_time=self.metadata_store.now_ms,
            image=self._current_image,
            package_stamp=self.world.package_stamp,
        )

    def _build_cluster_membership(self) -> None:
        """Build the controller, this broker's registration, and the components that depend on being registered."""
        self.security.open(self.store, self._wait_until_registered)
        self.metadata_recovery = MetadataRecovery(
            broker_id=self.id,
            store=self.metadata_store,
            log_dirs=self.log_dirs,
            metadata=self.metadata,
            threads=self.world.threads,
            session_timeout_ms=self.config.integer("zookeeper.session.timeout.ms"),
            connect=self.peers.new_peer,
            authorizer=self.security.authorizer,
        )
        self.controller = Controller(
            broker_id=self.id,
            store=self.store,
            metadata=self.metadata,
            clock=self.clock,
            config=self._current_config,
            logs=self.replicas,
            connect=self.peers.new_peer,
            check_change=self._check_change,
            voters=self.metadata_store.voter_ids,
        )
        self.registration = Registration(
            broker=BrokerImage(
                id=self.id,
                epoch=0,
                endpoints=self.ports.endpoints,
                rack=self.config.text("broker.rack"),
                log_dirs=self.log_dirs.paths,
                cordoned=tuple(self.config.listing(cordoned.SETTING)),
                static_min_isr=self.config.with_dynamic({}, {}).integer("min.insync.replicas"),
                is_repair_source=True,
                reads_escaped_acls=True,
                accepts_shutdown_batches=True,
            ),
            metadata_store=self.metadata_store,
            metadata_recovery=self.metadata_recovery,
            log_dirs=self.log_dirs,
            metadata=self.metadata,
            controller=self.controller,
            local_commands=self.local_commands,
            clock=self.clock,
            threads=self.world.threads,
            new_cluster_id=self.config.text("pykbroker.cluster.id") or self.log_dirs.formatted_for,
        )
        self.membership = ClusterMembership(
            broker_id=self.id,
            store=self.store,
            metadata=self.metadata,
            controller=self.controller,
            clock=self.clock,
            registered=self.registration.wait,
            register=self.registration.renew,
            own_epoch=self._broker_epoch,
        )

    # Components get these callbacks for values that change while the broker runs, or that do not exist yet.

    def _current_config(self) -> BrokerConfig:
        return self.config

    def _current_image(self) -> ClusterImage:
        return self.metadata.image

    def _current_poller(self) -> Poller:
        return self.poller

    def _broker_epoch(self) -> int:
        return self.registration.last_epoch

    async def _wait_until_registered(self) -> None:
        await self.registration.wait()

    def _share_states(self) -> ShareStatePersister:
        return self.sharing.persister

    def _may_have_lost_session(self) -> bool:
        store = self.store
        if store.state is not KeeperState.SYNC_CONNECTED and self.config.boolean(
            "pykbroker.crash.detection.enable"
        ):
            return True
        return trio.current_time() >= store.lives_until

    def _is_controller(self) -> bool:
        return self.metadata.image.controller_id == self.id

    # Services for request handlers (api/services.py).

    @property
    def authorizer(self) -> Authorizer | None:
        return self.security.authorizer

    @property
    def client_authorizer(self) -> ClientAuthorizer | None:
        return self.security.client_authorizer

    @property
    def telemetry(self) -> ClientTelemetry | None:
        return None if self.metrics is None else self.metrics.telemetry

    @property
    def tokens(self) -> DelegationTokenManager | None:
        return self.security.tokens

    @property
    def groups(self) -> GroupCoordinator:
        """The group coordinator, which is built at first use or when its topic appears."""
        return self._groups or self._build_groups()

    @property
    def transactions(self) -> TransactionCoordinator:
        """The transaction coordinator, which is built at first use or when its topic appears."""
        return self._transactions or self._build_transactions()

    @property
    def sharing(self) -> ShareServices:
        """The components for share groups, which are built at first use or when their topic appears."""
        return self._sharing or self._build_sharing()

    def _build_groups(self) -> GroupCoordinator:
        from pykbroker.server.coordinators.groups import GroupCoordinator  # noqa: PLC0415

        groups = self._groups = GroupCoordinator(
            broker_id=self.id,
            config=self.static_config,
            clock=self.clock,
            partition=self.replicas.partition,
            threads=self.world.threads,
            share_states=self._share_states,
            before_matched=self.race_hooks.delay_matches,
            jumps=copy(self._jumps),
        )
        self._add_coordinator(groups)
        return groups

    def _build_transactions(self) -> TransactionCoordinator:
        from pykbroker.server.coordinators.transactions import TransactionCoordinator  # noqa: PLC0415

        transactions = self._transactions = TransactionCoordinator(
            broker_id=self.id,
            config=self.static_config,
            clock=self.clock,
            partition=self.replicas.partition,
            producer_ids=self.producer_ids,
            groups=self.groups,
            image=self._current_image,
            peer=self.peers.shared,
            version=partial(self.feature_level, "transaction.version"),
            before_markers=self.race_hooks.delay_markers,
            jumps=copy(self._jumps),
        )
        self._add_coordinator(transactions)
        return transactions

    def _add_coordinator(self, coordinator: GroupCoordinator | TransactionCoordinator) -> None:
        self._coordinators += (coordinator,)
        if self._coordinator_nursery is not None:
            coordinator.start(self._coordinator_nursery)
        if self._has_recovered_logs:
            coordinator.image_changed(ClusterImage(), self.metadata.image)

    def _build_sharing(self) -> ShareServices:
        from pykbroker.server.sharing.services import ShareServices  # noqa: PLC0415

        assert self._coordinator_nursery is not None
        self._sharing = ShareServices(
            broker_id=self.id,
            current=self._current_config,
            clock=self.clock,
            threads=self.world.threads,
            replicas=self.replicas,
            image=self._current_image,
            peer=self.peers.shared,
            ensure_topic=self.controller.topic_auto_creation.ensure,
            create_topics=self.controller.topic_auto_creation.create_via_controller,
            level=partial(self.feature_level, "share.version"),
            nursery=self._coordinator_nursery,
        )
        if self._has_recovered_logs:
            self._sharing.image_changed(ClusterImage(), self.metadata.image)
        return self._sharing

    @property
    def controller_id(self) -> int:
        """The controller ID to report, or NO_CONTROLLER while that controller or the metadata store is unreachable."""
        controller_id = self.metadata.image.controller_id
        has_lost = self.replication is not None and self.replication.fetchers.is_unreachable(controller_id)
        return NO_CONTROLLER if has_lost or self.metadata_store.is_lost else controller_id

    def node_hosts(self) -> list[str]:
        """Return the hosts of the metadata store's servers and of the other brokers."""
        return [*self.metadata_store.hosts, *self.peers.hosts()]

    def on_controller_reported(self, client: Connection, correlation_id: int, controller_id: int) -> None:
        """Record which controller a client was given in response to a Metadata request without topics."""
        if self._waiting_admins is not None:
            self._waiting_admins.record(client, correlation_id, controller_id)

    def follower_caught_up(self, partition: Partition) -> None:
        """Check whether a follower can join the partition's ISR."""
        if self.replication is not None:
            self.replication.caught_up(partition)

    # Startup and shutdown. `Broker` decides the order.

    @abstractmethod
    def unready(self) -> str | None:
        """Return why the broker is not serving clients, or None if it is."""

    def start_coordinators(self, nursery: trio.Nursery) -> None:
        self._coordinator_nursery = nursery
        for coordinator in self._coordinators:
            coordinator.start(nursery)

    def load_coordinators(self) -> None:
        """Let the coordinators load the partitions that this broker leads. The logs must be recovered first."""
        self._has_recovered_logs = True
        self._update_coordinators(ClusterImage(), self.metadata.image)

    def accept_clients(self, nursery: trio.Nursery) -> None:
        poller = self.poller = self.world.network.new_poller(self.clock)
        if self.config.release is not None:
            logger.info("Emulating %s", self.config.release)
        dispatcher = self.dispatcher = new_dispatcher(self, *self._wrappers)
        nursery.start_soon(poller.run)
        self.replicas.flusher.use_poller(poller)
        self.security.start(nursery, dispatcher, self.registration.wait, self._is_controller)
        self.ports.serve(
            nursery,
            service=dispatcher,
            poller=poller,
            config=self.config,
            clock=self.clock,
            threads=self.world.threads,
            sasl=lambda listener: self.security.sasl_service(listener, self, dispatcher),
            tls=self.security.tls,
        )
        self.security.limit_connection_rates(self.ports.listeners)

    def enable_replication(self, nursery: trio.Nursery) -> None:
        """Start replication in `nursery` as soon as there is another broker or a replicated partition."""
        self._replication_nursery = nursery
        self._start_replication_if_needed(self.metadata.image)

    def _start_replication_if_needed(self, image: ClusterImage) -> None:
        if self.replication is not None or self._replication_nursery is None:
            return
        if len(image.brokers) > 1 or any(each.followers is not None for each in self.replicas):
            from pykbroker.server.replication.replication import Replication  # noqa: PLC0415

            self.replication = Replication(self)
            self._waiting_admins = WaitingAdminClients(lambda: self.controller_id)
            self._replication_nursery.start_soon(self.replication.run)
            self._replication_nursery.start_soon(self._waiting_admins.run)
            self._replication_nursery.start_soon(self._run_repairs)
            self._update_scanner()

    async def _run_repairs(self) -> None:
        await self.replicas.damaged.wait_for_marker()
        from pykbroker.server.upkeep.repair.repairs import Repairs  # noqa: PLC0415

        await Repairs(
            replicas=self.replicas,
            log_dirs=self.log_dirs,
            moves=self.upkeep.moves,
            peers=self.peers,
            config=self._current_config,
            image=self._current_image,
            threads=self.world.threads,
        ).run()

    def _update_scanner(self) -> None:
        """Start the background scan once the broker replicates and its rate is above 0, or pass it the new settings."""
        if self._scanner is not None:
            self._scanner.reconfigure()
        elif self.replication is not None and self.config.integer("pykbroker.log.scan.bytes.per.second") > 0:
            from pykbroker.server.upkeep.repair.scanner import Scanner  # noqa: PLC0415

            self._scanner = Scanner(
                replicas=self.replicas,
                log_dirs=self.log_dirs,
                peers=self.peers,
                config=self._current_config,
                image=self._current_image,
                world=self.world,
            )
            assert self._replication_nursery is not None
            self._replication_nursery.start_soon(self._scanner.run)

    # Metadata changes.

    async def _check_change(self, before: BrokerConfig, after: BrokerConfig) -> None:
        """Raise ConfigError if this broker cannot use the new settings."""
        if after.listing(cordoned.SETTING) != before.listing(cordoned.SETTING):
            cordoned.check_cordoned(after, self.paths.log_dirs)
        await self.security.check_change(before, after)

    def _image_changed(self, old: ClusterImage, new: ClusterImage) -> None:
        """Apply a new metadata image: first the settings, then the partitions, and then the coordinators."""
        entities = (f"brokers/{self.id}", "brokers/<default>")
        if any(old.config(entity) is not new.config(entity) for entity in entities):
            per_broker, cluster_wide = (new.config(entity) for entity in entities)
            self.config, problems = apply_dynamic(self.static_config, per_broker, cluster_wide)
            for problem in problems:
                logger.error("Ignoring an invalid dynamic setting: %s", problem)
            for warning in security_warnings(self.config, {**cluster_wide, **per_broker}):
                logger.warning("The dynamic setting %s", warning)
            self.replicas.reconfigure(self.config)
            self.fetches.reconfigure(self.config)
            self.ports.reconfigure(self.config)
            self.security.settings_changed()
            self._update_scanner()
            self._cordon()
        self.race_hooks.update_quotas(old, new)
        self.local_commands.image_changed(old, new)
        if old.brokers is not new.brokers:
            self._start_replication_if_needed(new)
            if self.replication is not None:
                self.replication.brokers_changed(old, new)
        if self._has_recovered_logs:
            self._update_coordinators(old, new)

    def _cordon(self) -> None:
        names = self.config.listing(cordoned.SETTING)
        self.log_dirs.cordoned = cordoned.cordoned_among(self.log_dirs.paths, names)

    def _update_coordinators(self, old: ClusterImage, new: ClusterImage) -> None:
        for coordinator in self._coordinators:
            coordinator.image_changed(old, new)
        if self._groups is None and OFFSETS_TOPIC in new.topics:
            self._build_groups()
        if self._transactions is None and TRANSACTION_STATE_TOPIC in new.topics:
            self._build_transactions()
        if self._sharing is not None:
            self._sharing.image_changed(old, new)
        elif SHARE_GROUP_STATE_TOPIC in new.topics:
            self._build_sharing()


def open_store(
    broker_id: int,
    config: BrokerConfig,
    directory: str,
    world: World,
    port: ListeningSocket | None = None,
    on_open: Callable[[Database], None] | None = None,
    controller: ControllerNetwork | None = None,
    local_count: ChangeCount = ChangeCount(),  # noqa: B008 - it never changes
    cluster_id: str | None = None,
) -> BrokerStore:
    """Open the metadata store that the settings ask for, or raise StartError.

    Args:
        port: A port on which an embedded store also serves ZooKeeper clients.
        on_open: Passed to `Database.open` for an embedded store.
        controller: The node's controller network, already bound, if the settings describe a quorum.
        local_count: The change count in the log directories' copy of the metadata.
        cluster_id: The cluster ID according to the log directories or the settings.
    """
    servers = config.text("zookeeper.connect")
    if not servers:
        with open_errors(directory):
            reject_quorum_member(world.files, directory)
            database = open_database(directory, world, "background", on_open)
            try:
                is_shared = port is not None or (controller is not None and bool(controller.listeners))
                close_stale_sessions(database, broker_id, is_alone=not is_shared)
                return InProcessStore(broker_id, database, world, is_shared, port, controller)
            except BaseException:
                database.storage.close()
                raise
    if port is not None:
        fix = "this broker has no embedded metadata to serve; remove --zookeeper-listen"
        raise ConfigError("zookeeper.connect", servers, fix)
    # Imported late, because a broker with an embedded store does not need ZooKeeper's messages.
    from pykbroker.server.cluster.ensemble_store import EnsembleStore  # noqa: PLC0415

    connect = world.network.connect if controller is None else controller.connect
    has_run = local_count.number > 0
    with suppress(OSError):  # It is for the session file, which is optional.
        world.files.mkdir(os.path.dirname(directory))
    plan = None if controller is None else controller.plan
    resolver = world.network.resolver
    session_path = f"{directory}.session"
    arguments = broker_id, config, servers, world.clock, connect, resolver, world.files, session_path, has_run
    if controller is None or not controller.plan.is_ensemble_member:
        store = EnsembleStore(*arguments, plan)
    else:
        from pykbroker.server.cluster.voter import QuorumVoter, VoterStore, set_aside_standalone_metadata  # noqa: PLC0415

        with open_errors(directory):
            set_aside_standalone_metadata(world, directory, broker_id, local_count)
        voter = QuorumVoter(config, controller, directory, world, cluster_id)
        store = VoterStore(voter, world.threads, *arguments, plan)
    if has_run and cluster_id:
        store.expect_cluster(cluster_id)
    return store
