"""The metrics port of a broker: what it adds to that of every node (endpoint.py)."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from typing import TYPE_CHECKING, Protocol

from pykbroker.api.services import Services
from pykbroker.core.telemetry.clients import ClientTelemetry
from pykbroker.core.telemetry.subscriptions import ENTITY_PREFIX
from pykbroker.metrics import disk_health, disk_space, families, health, storage
from pykbroker.metrics.changes import PartitionChanges
from pykbroker.metrics.clients import PushedSamples, collect_client_metrics
from pykbroker.metrics.endpoint import MetricsEndpoint, NodeSecurity
from pykbroker.metrics.exposition import Family
from pykbroker.metrics.snapshot import MetricsSnapshot, collect_snapshot
from pykbroker.metrics.traffic import Traffic
from pykbroker.server.cluster.shared_query import SharedQuery
from pykbroker.server.net.ports import Ports

if TYPE_CHECKING:
    from pykbroker.config.paths import DataPaths
    from pykbroker.core.cluster.image import ClusterImage
    from pykbroker.server.cluster.quorum_status import ChangeStatus


class MonitoredBroker(Services, Protocol):
    """The parts of a broker that the metrics port uses."""

    ports: Ports

    def unready(self) -> str | None: ...
    def node_hosts(self) -> list[str]: ...


class Metrics(MetricsEndpoint):
    """A broker's metrics endpoint."""

    role = "broker"

    def __init__(
        self, broker: MonitoredBroker, paths: DataPaths, security: Callable[[], NodeSecurity]
    ) -> None:
        config = broker.config
        self._broker = broker
        self._query_problems = SharedQuery(lambda: health.cluster_problems(broker))
        self._query_own_problems = SharedQuery(lambda: health.own_problems(broker))
        self.traffic = Traffic(broker.clock)
        self._changes = PartitionChanges(config.integer("broker.id"))
        self.telemetry = ClientTelemetry(config.integer("telemetry.max.bytes"))
        super().__init__(lambda: broker.config, broker.world, [*paths.log_dirs, paths.store_dir], security)

    def image_changed(self, old: ClusterImage, new: ClusterImage) -> None:
        """Apply changed client metrics subscriptions, and count partition changes."""
        if any(entity.startswith(ENTITY_PREFIX) for entity in new.configs.changed_since(old.configs)):
            self.telemetry.update_subscriptions(new.configs)
        self._changes.record(old, new)

    def not_running_reason(self) -> str | None:
        return self._broker.unready()

    def unready_reason(self) -> str | None:
        return health.cannot_serve_reason(self._broker)

    async def find_problems(self) -> list[str]:
        return await self._query_problems()

    async def find_own_problems(self) -> list[str]:
        return await self._query_own_problems()

    def voter_change(self) -> ChangeStatus | None:
        status = self._broker.metadata_store.voter_status()
        return None if status is None else status.change

    def node_hosts(self) -> list[str]:
        return self._broker.node_hosts()

    async def collect(self) -> Iterable[Family]:
        snapshot = await collect_snapshot(self._broker)
        image, replicas = self._broker.metadata.image, self._broker.replicas
        self.traffic.remove_deleted_topics(
            lambda name, topic_id: (
                topic_id not in image.topic_names and replicas.hosted_topic_id(name) != topic_id
            )
        )
        found = self._families(
            snapshot, await collect_client_metrics(self.telemetry.pushed, self._world.clock)
        )
        if self._broker.metadata_store.is_lost:
            return (each for each in found if not families.FROM_METADATA.fullmatch(each.name))
        return found

    def _families(self, snapshot: MetricsSnapshot, clients: PushedSamples) -> Iterator[Family]:
        broker = self._broker
        yield from families.cluster_metrics(broker)
        if (status := broker.metadata_store.voter_status()) is not None:
            yield from storage.quorum_metrics(status)
        yield from families.partition_metrics(snapshot)
        yield from families.group_metrics(snapshot)
        yield from families.controller_metrics(broker, snapshot, self._changes)
        yield from families.replica_metrics(snapshot, self._changes)
        yield from families.repair_metrics(broker)
        yield from disk_health.disk_health_metrics(broker)
        yield from disk_space.disk_space_metrics(broker)
        yield from families.topic_metrics(self.traffic)
        yield from families.request_metrics(self.traffic)
        yield from families.connection_metrics(broker.ports.listeners)
        yield from families.coordinator_metrics(snapshot)
        yield from families.client_metrics(clients, self.telemetry.pushed.dropped_count)
