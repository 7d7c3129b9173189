"""The metrics port: /metrics for Prometheus, and /ready and /live for health probes. See docs/metrics.md.

The port opens at the beginning of startup, so that /ready can report what the broker is still doing. With the prefix
SSL:// it uses TLS, configured like a listener named METRICS.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING, Protocol

import trio

from pykbroker.api.services import Services
from pykbroker.config.listener_settings import ListenerSettings
from pykbroker.core.telemetry.clients import ClientTelemetry
from pykbroker.core.telemetry.subscriptions import ENTITY_PREFIX
from pykbroker.errors import ConfigError
from pykbroker.machine.files import DiskFiles
from pykbroker.machine.process_stats import GcTimer, IdleMeter, process_stats
from pykbroker.metrics import exposition, families
from pykbroker.metrics.changes import PartitionChanges
from pykbroker.metrics.clients import PushedSamples, collect_client_metrics
from pykbroker.metrics.http import HttpRequest, HttpResponse, accepts_gzip, gzip_chunks, serve, text_response
from pykbroker.metrics.snapshot import MetricsSnapshot, collect_snapshot
from pykbroker.metrics.traffic import Traffic
from pykbroker.program_log import get_logger
from pykbroker.server.net.binding import bind_option
from pykbroker.server.net.ports import Ports
from pykbroker.text.addresses import bracket_host, split_address

if TYPE_CHECKING:
    from pykbroker.config.broker import BrokerConfig
    from pykbroker.core.cluster.image import ClusterImage
    from pykbroker.machine.network import ListeningSocket
    from pykbroker.machine.world import World
    from pykbroker.server.net.tls_settings import ListenerTls

logger = get_logger(__name__)

SETTING = "pykbroker.metrics.listen"
LISTENER, TLS_PREFIX = "METRICS", "SSL://"
LOOPBACK = "127.0.0.1"
MAX_CONCURRENT_SCRAPES = 2
PATHS = "/metrics, /ready and /live"


class MonitoredBroker(Services, Protocol):
    """The parts of a broker that the metrics port uses."""

    ports: Ports

    def unready(self) -> str | None: ...


class Metrics:
    """A broker's metrics endpoint. The constructor binds the port, and `run` serves it."""

    def __init__(self, broker: MonitoredBroker, config: BrokerConfig, world: World, address: str) -> None:
        """Bind `address`, or raise StartError. It is HOST:PORT or a loopback port, with the prefix SSL:// for TLS."""
        self._broker = broker
        self._world = world
        self.traffic = Traffic(world.clock)
        self._idleness = IdleMeter(world.clock)
        self._collector = GcTimer(world.clock)
        self._scrapes = trio.CapacityLimiter(MAX_CONCURRENT_SCRAPES)
        self._changes = PartitionChanges(config.integer("broker.id"))
        self.telemetry = ClientTelemetry(config.integer("telemetry.max.bytes"))
        host_port = address.removeprefix(TLS_PREFIX)
        full_address = f"{LOOPBACK}:{host_port}" if host_port.isdecimal() else host_port
        if split_address(full_address) is None:
            raise ConfigError(
                SETTING,
                address,
                "not a port or HOST:PORT; give for example 9308, 0.0.0.0:9308 or SSL://0.0.0.0:9308",
            )
        self._tls: ListenerTls | None = None
        if host_port != address:
            from pykbroker.server.net.tls_settings import ListenerTls

            # As on a SASL listener, only a listener-prefixed setting requests client certificates. Probes have none.
            self._tls = ListenerTls(ListenerSettings(config, LISTENER), DiskFiles(), uses_sasl=True)
        self.port: ListeningSocket = bind_option(world.network, SETTING, full_address)

    async def run(self) -> None:
        """Serve the port until cancelled."""
        scheme = "http" if self._tls is None else "https"
        logger.info("Serving %s on %s://%s:%d", PATHS, scheme, bracket_host(self.port.host), self.port.port)
        self._collector.start()
        try:
            async with trio.open_nursery() as nursery:
                if self._tls is not None:
                    from pykbroker.server.net.certificate_reloader import CertificateReloader

                    listeners = {LISTENER: self._tls}
                    renewal = CertificateReloader(listeners, lambda: self._broker.config, self._world.threads)
                    nursery.start_soon(renewal.run)
                await serve(self.port, self.handle_request, self._tls)
        finally:
            self._collector.stop()

    def image_changed(self, old: ClusterImage, new: ClusterImage) -> None:
        """Apply changed client metrics subscriptions, and count partition changes."""
        if any(entity.startswith(ENTITY_PREFIX) for entity in new.configs.changed_since(old.configs)):
            self.telemetry.update_subscriptions(new.configs)
        self._changes.record(old, new)

    async def handle_request(self, request: HttpRequest) -> HttpResponse:
        if request.path == "/live":
            return text_response(200, "the broker is running")
        reason = self._broker.unready()
        if request.path == "/ready":
            return text_response(200, "the broker is ready") if reason is None else text_response(503, reason)
        if request.path == "/metrics":
            return text_response(503, reason) if reason is not None else await self._metrics(request)
        return text_response(404, f"not found; the available paths are {PATHS}")

    async def _metrics(self, request: HttpRequest) -> HttpResponse:
        async with self._scrapes:
            snapshot = await collect_snapshot(self._broker)
            figures = await self._world.threads.run(process_stats)
        image, replicas = self._broker.metadata.image, self._broker.replicas
        self.traffic.remove_deleted_topics(
            lambda name, topic_id: (
                topic_id not in image.topic_names and replicas.hosted_topic_id(name) != topic_id
            )
        )
        clients = await collect_client_metrics(self.telemetry.pushed, self._world.clock)
        process = families.ProcessSample(figures, self._collector, self._idleness.idle_fraction())
        is_openmetrics = exposition.accepts_openmetrics(request.headers.get("accept", ""))
        text = exposition.encode_chunks(
            self._families(snapshot, clients, process), self._world.clock.monotonic_ms, is_openmetrics
        )
        content_type = (
            exposition.OPENMETRICS_CONTENT_TYPE if is_openmetrics else exposition.PROMETHEUS_CONTENT_TYPE
        )
        if accepts_gzip(request.headers.get("accept-encoding", "")):
            return HttpResponse(200, gzip_chunks(text), content_type, "gzip")
        return HttpResponse(200, text, content_type)

    def _families(
        self, snapshot: MetricsSnapshot, clients: PushedSamples, process: families.ProcessSample
    ) -> Iterator[exposition.Family]:
        broker = self._broker
        yield from families.cluster_metrics(broker)
        yield from families.partition_metrics(snapshot)
        yield from families.group_metrics(snapshot)
        yield from families.controller_metrics(broker, snapshot, self._changes)
        yield from families.replica_metrics(snapshot, self._changes)
        yield from families.topic_metrics(self.traffic)
        yield from families.request_metrics(self.traffic)
        yield from families.connection_metrics(broker.ports.listeners)
        yield from families.coordinator_metrics(snapshot)
        yield from families.process_metrics(process)
        yield from families.client_metrics(clients, self.telemetry.pushed.dropped_count)
