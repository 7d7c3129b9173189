"""The parts of a broker that handlers can use, as `ctx.broker`."""

from __future__ import annotations

from typing import TYPE_CHECKING, Protocol

if TYPE_CHECKING:
    from pykbroker.api.client_rights import ClientRights
    from pykbroker.config.broker import BrokerConfig
    from pykbroker.core.telemetry.clients import ClientTelemetry
    from pykbroker.log.log_dirs import LogDirs
    from pykbroker.machine.clock import Clock
    from pykbroker.machine.world import World
    from pykbroker.registration import Registration
    from pykbroker.server.cluster.broker_stores import BrokerStore
    from pykbroker.server.cluster.metadata_cache import MetadataCache
    from pykbroker.server.cluster.producer_ids import ProducerIds
    from pykbroker.server.controller.controller import Controller
    from pykbroker.server.coordinators.groups import GroupCoordinator
    from pykbroker.server.coordinators.transactions import TransactionCoordinator
    from pykbroker.server.net.connection import Connection
    from pykbroker.server.partitions.fetches import Fetches
    from pykbroker.server.partitions.partition import Partition
    from pykbroker.server.partitions.replicas import Replicas
    from pykbroker.server.peers.connections import Peers
    from pykbroker.server.security.authorizer import Authorizer
    from pykbroker.server.security.tokens import DelegationTokens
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
    def rights(self) -> ClientRights | None: ...
    @property
    def tokens(self) -> DelegationTokens | None: ...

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
    def znodes(self) -> BrokerStore: ...
    @property
    def peers(self) -> Peers: ...

    # The partitions of this broker.

    @property
    def replicas(self) -> Replicas: ...
    @property
    def fetches(self) -> Fetches: ...
    @property
    def log_dirs(self) -> LogDirs: ...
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
    def producer_ids(self) -> ProducerIds: ...
    def feature_level(self, feature: str) -> int: ...

    # Notifications from handlers.

    def has_told_controller(self, client: Connection, correlation_id: int, controller_id: int) -> None: ...
    def follower_caught_up(self, partition: Partition) -> None: ...
