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
from pykbroker.core.telemetry.subscriptions import ENTITIES
from pykbroker.errors import ConfigError
from pykbroker.machine.files import DiskFiles
from pykbroker.machine.process_figures import CollectorTimes, Idleness, process_figures
from pykbroker.metrics import exposition, families
from pykbroker.metrics.changes import PartitionChanges
from pykbroker.metrics.clients import Clients, survey_clients
from pykbroker.metrics.http import Answer, HttpRequest, gzipped, said, serve, takes_gzip
from pykbroker.metrics.survey import Survey, survey
from pykbroker.metrics.traffic import Traffic
from pykbroker.program_log import get_logger
from pykbroker.server.net.binding import bind_option
from pykbroker.server.net.ports import Ports
from pykbroker.text.addresses import bracketed, split_address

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
        self._idleness = Idleness(world.clock)
        self._collector = CollectorTimes(world.clock)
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
            self._tls = ListenerTls(ListenerSettings(config, LISTENER), DiskFiles(), by_login=True)
        self.port: ListeningSocket = bind_option(world.network, SETTING, full_address)

    async def run(self) -> None:
        """Serve the port until cancelled."""
        scheme = "http" if self._tls is None else "https"
        logger.info("Serving %s on %s://%s:%d", PATHS, scheme, bracketed(self.port.host), self.port.port)
        self._collector.watch()
        try:
            async with trio.open_nursery() as nursery:
                if self._tls is not None:
                    from pykbroker.server.net.new_certificates import NewCertificates

                    listeners = {LISTENER: self._tls}
                    renewal = NewCertificates(listeners, lambda: self._broker.config, self._world.threads)
                    nursery.start_soon(renewal.run)
                await serve(self.port, self.answer, self._tls)
        finally:
            self._collector.leave()

    def image_changed(self, old: ClusterImage, new: ClusterImage) -> None:
        """Apply changed client metrics subscriptions, and count partition changes."""
        if any(entity.startswith(ENTITIES) for entity in new.configs.changed_since(old.configs)):
            self.telemetry.take_settings(new.configs)
        self._changes.note(old, new)

    async def answer(self, request: HttpRequest) -> Answer:
        if request.path == "/live":
            return said(200, "the broker is running")
        reason = self._broker.unready()
        if request.path == "/ready":
            return said(200, "the broker is ready") if reason is None else said(503, reason)
        if request.path == "/metrics":
            return said(503, reason) if reason is not None else await self._metrics(request)
        return said(404, f"not found; the available paths are {PATHS}")

    async def _metrics(self, request: HttpRequest) -> Answer:
        async with self._scrapes:
            snapshot = await survey(self._broker)
            figures = await self._world.threads.run(process_figures)
        image, replicas = self._broker.metadata.image, self._broker.replicas
        self.traffic.forget(
            lambda name, topic_id: topic_id not in image.topic_names and replicas.held_id(name) != topic_id
        )
        clients = await survey_clients(self.telemetry.pushed, self._world.clock)
        process = families.OfProcess(figures, self._collector, self._idleness.part())
        is_openmetrics = exposition.is_open(request.headers.get("accept", ""))
        text = exposition.pieces(
            self._families(snapshot, clients, process), self._world.clock.monotonic_ms, is_openmetrics
        )
        content_type = exposition.OPEN if is_openmetrics else exposition.PLAIN
        if takes_gzip(request.headers.get("accept-encoding", "")):
            return Answer(200, gzipped(text), content_type, "gzip")
        return Answer(200, text, content_type)

    def _families(
        self, snapshot: Survey, clients: Clients, process: families.OfProcess
    ) -> Iterator[exposition.Family]:
        broker = self._broker
        yield from families.of_cluster(broker)
        yield from families.of_partitions(snapshot)
        yield from families.of_groups(snapshot)
        yield from families.of_controller(broker, snapshot, self._changes)
        yield from families.of_replicas(snapshot, self._changes)
        yield from families.of_topics(self.traffic)
        yield from families.of_requests(self.traffic)
        yield from families.of_connections(broker.ports.listeners)
        yield from families.of_coordinator(snapshot)
        yield from families.of_process(process)
        yield from families.of_clients(clients, self.telemetry.pushed.left_out)
