"""The parts of a broker that handlers can use, as `ctx.broker`."""

from __future__ import annotations

from typing import TYPE_CHECKING, Protocol

if TYPE_CHECKING:
    from pykbroker.api.security.authentication import AuthenticationObserver
    from pykbroker.api.security.client_authorizer import ClientAuthorizer
    from pykbroker.base.machine.clock import Clock
    from pykbroker.base.machine.world import World
    from pykbroker.config.broker import BrokerConfig
    from pykbroker.core.telemetry.clients import ClientTelemetry
    from pykbroker.log.directories.log_manager import LogManager
    from pykbroker.server.cluster.broker_stores import BrokerStore
    from pykbroker.server.cluster.metadata_cache import MetadataCache
    from pykbroker.server.cluster.producer_ids import ProducerIdManager
    from pykbroker.server.controller.controller import Controller
    from pykbroker.server.coordinators.groups import GroupCoordinator
    from pykbroker.server.coordinators.transactions import TransactionCoordinator
    from pykbroker.server.net.connection import Connection
    from pykbroker.server.partitions.fetch_manager import FetchManager
    from pykbroker.server.partitions.partition import Partition
    from pykbroker.server.partitions.replica_manager import ReplicaManager
    from pykbroker.server.peers.connections import Peers
    from pykbroker.server.registration import Registration
    from pykbroker.server.replication.replication import Replication
    from pykbroker.server.security.authorizer import Authorizer
    from pykbroker.server.security.tokens import DelegationTokenManager
    from pykbroker.server.sharing.services import ShareServices
    from pykbroker.server.upkeep.upkeep import Upkeep
    from zk.store import Store


class Services(Protocol):
    """A broker's services, without its startup and shutdown.

    Attributes:
        advertises: The broker has configured advertised listeners.
    """

    @property
    def id(self) -> int: ...
    @property
    def advertises(self) -> bool: ...
    @property
    def registration(self) -> Registration: ...
    @property
    def config(self) -> BrokerConfig: ...
    @property
    def world(self) -> World: ...
    @property
    def clock(self) -> Clock: ...

    # Security. Each is None if the feature is disabled.

    @property
    def authorizer(self) -> Authorizer | None: ...
    @property
    def client_authorizer(self) -> ClientAuthorizer | None: ...
    @property
    def tokens(self) -> DelegationTokenManager | None: ...

    # Client telemetry (KIP-714), or None if it is disabled.

    @property
    def telemetry(self) -> ClientTelemetry | None: ...

    # The cluster.

    @property
    def metadata(self) -> MetadataCache: ...
    @property
    def controller(self) -> Controller: ...
    @property
    def controller_id(self) -> int: ...
    @property
    def store(self) -> Store: ...
    @property
    def metadata_store(self) -> BrokerStore: ...
    @property
    def peers(self) -> Peers: ...

    # The partitions of this broker.

    @property
    def replicas(self) -> ReplicaManager: ...
    @property
    def fetches(self) -> FetchManager: ...
    @property
    def replication(self) -> Replication | None: ...
    @property
    def log_dirs(self) -> LogManager: ...
    @property
    def upkeep(self) -> Upkeep: ...

    # Groups and transactions.

    @property
    def groups(self) -> GroupCoordinator: ...
    @property
    def sharing(self) -> ShareServices: ...
    @property
    def transactions(self) -> TransactionCoordinator: ...
    @property
    def producer_ids(self) -> ProducerIdManager: ...
    def feature_level(self, feature: str) -> int: ...

    # Notifications from handlers.

    def on_controller_reported(self, client: Connection, correlation_id: int, controller_id: int) -> None: ...
    @property
    def on_failed_authentication(self) -> AuthenticationObserver | None: ...
    def follower_caught_up(self, partition: Partition) -> None: ...
