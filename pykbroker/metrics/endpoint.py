"""The metrics port of any node: /metrics for Prometheus, and /live, /ready, /in-sync and /health for probes (metrics.md).

The port opens at the beginning of startup, so that /ready can report what the node is still doing. With the prefix SSL:// it
uses TLS, configured like a listener named METRICS.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from itertools import chain
from typing import TYPE_CHECKING, Protocol

import trio

from pykbroker.base.machine.clock import SystemClock
from pykbroker.base.machine.files import DiskFiles
from pykbroker.base.machine.localhost import LOCALHOST
from pykbroker.base.processes.process_stats import GcTimer, IdleMeter, process_stats
from pykbroker.base.program_log import get_logger
from pykbroker.base.text.addresses import bracket_host, split_address
from pykbroker.base.web.host_check import HostCheck
from pykbroker.config.listener_settings import ListenerSettings
from pykbroker.errors import ConfigError
from pykbroker.metrics import exposition, families, storage
from pykbroker.metrics.exposition import Family
from pykbroker.metrics.health import Notice
from pykbroker.metrics.http import HttpRequest, HttpResponse, accepts_gzip, gzip_chunks, serve, text_response
from pykbroker.server.net.binding import bind_option
from pykbroker.server.net.certificate_checks import validity_problem
from pykbroker.server.net.certificate_reloader import CertificateReloader
from pykbroker.server.net.listener_tls import ListenerTls

if TYPE_CHECKING:
    from pykbroker.base.machine.network import ListeningSocket
    from pykbroker.base.machine.world import World
    from pykbroker.config.broker import BrokerConfig
    from pykbroker.server.cluster.quorum_status import ChangeStatus

logger = get_logger(__name__)

SETTING = "pykbroker.metrics.listen"
LISTENER, TLS_PREFIX = "METRICS", "SSL://"
MAX_CONCURRENT_SCRAPES = 2
PATHS = "/metrics, /live, /ready, /in-sync and /health"


class NodeSecurity(Protocol):
    """The security of a node's listeners, apart from the metrics port."""

    @property
    def certificates(self) -> Mapping[str, ListenerTls]:
        """The TLS state of each listener, by name."""

    def sasl_problems(self) -> list[str]:
        """Return why a SASL mechanism can authenticate no client. This blocks."""


class MetricsEndpoint:
    """The port, and the metrics of the process and its disks. The constructor binds the port, and `run` serves it.

    Args:
        config: Returns the current settings. Their `pykbroker.metrics.listen` is HOST:PORT or a loopback port.
        directories: Those whose disks to report.
        security: Returns the node's security, which is built after this port.

    Raises:
        StartError: The address is malformed or cannot be bound.
    """

    role: str  # what responses call the node

    def __init__(
        self,
        config: Callable[[], BrokerConfig],
        world: World,
        directories: Sequence[str],
        security: Callable[[], NodeSecurity],
    ) -> None:
        self._config, self._world, self._security = config, world, security
        self._disks = storage.DiskSpace(world, directories)
        self._idleness = IdleMeter(world.clock)
        self._collector = GcTimer(world.clock)
        self._scrapes = trio.CapacityLimiter(MAX_CONCURRENT_SCRAPES)
        address = config().text(SETTING) or ""
        host_port = address.removeprefix(TLS_PREFIX)
        full_address = f"{LOCALHOST}:{host_port}" if host_port.isdecimal() else host_port
        if split_address(full_address) is None:
            raise ConfigError(
                SETTING,
                address,
                "not a port or HOST:PORT; give for example 9308, 0.0.0.0:9308 or SSL://0.0.0.0:9308",
            )
        self._tls: ListenerTls | None = None
        if host_port != address:
            # As on a SASL listener, only a listener-prefixed setting requests client certificates. Probes have none.
            self._tls = ListenerTls(ListenerSettings(config(), LISTENER), DiskFiles(), uses_sasl=True)
        advertised = config().listing("advertised.listeners")
        own_names = [
            full_address,
            world.network.host_name,
            *(each.partition("://")[2] for each in advertised),
        ]
        self._host_check = HostCheck(filter(None, own_names))
        self.port: ListeningSocket = bind_option(world.network, SETTING, full_address, dual_stack=True)

    def not_running_reason(self) -> str | None:
        """Return why the node has no metrics at the moment, or None."""
        return None

    def unready_reason(self) -> str | None:
        """Return why the running node cannot do its work, or None."""
        raise NotImplementedError

    async def find_problems(self) -> list[str]:
        """Return why it is not safe to stop another node of the cluster now."""
        raise NotImplementedError

    async def find_own_problems(self) -> list[str]:
        """Return why this node could not take over if another one stopped now."""
        raise NotImplementedError

    def voter_change(self) -> ChangeStatus | None:
        """Return the part of this node's voter in a change of the voters, if it has a voter."""
        raise NotImplementedError

    def node_hosts(self) -> list[str]:
        """Return the hosts of the nodes to which this one connects."""
        raise NotImplementedError

    async def collect(self) -> Iterable[Family]:
        """Return the node's own metrics."""
        raise NotImplementedError

    async def _listener_problems(self) -> list[str]:
        """Return why a listener rejects all clients, or all of one SASL mechanism."""
        security, now_s = self._security(), SystemClock().now_ms() // 1000  # This is the clock of TLS peers.
        problems = [
            f"clients reject listener {name}: {problem}"
            for name, tls in security.certificates.items()
            if (problem := validity_problem(tls.loaded, now_s)) is not None
        ]
        return problems + await self._world.threads.run(security.sasl_problems)

    def _certificate_metrics(self) -> Iterable[Family]:
        listeners = {**self._security().certificates, **({} if self._tls is None else {LISTENER: self._tls})}
        samples = [
            (exposition.labels(listener=name, certificate=role), certificate.not_after_s)
            for name, tls in listeners.items()
            for role, certificate in tls.loaded.expiring()
        ]
        if samples:
            description = "When the certificate that a listener uses, or its CA's, expires."
            yield exposition.gauge("pykbroker_certificate_expiry_timestamp_seconds", description, samples)

    async def run(self) -> None:
        """Serve the port until cancelled."""
        scheme = "http" if self._tls is None else "https"
        logger.info("Serving %s on %s://%s:%d", PATHS, scheme, bracket_host(self.port.host), self.port.port)
        self._collector.start()
        try:
            async with trio.open_nursery() as nursery:
                if self._tls is not None:
                    renewal = CertificateReloader({LISTENER: self._tls}, self._config, self._world.threads)
                    nursery.start_soon(renewal.run)
                await serve(self.port, self.handle_request, self._tls)
        finally:
            self._collector.stop()

    async def handle_request(self, request: HttpRequest) -> HttpResponse:
        if self._tls is None and (rejection := self._host_check.rejection(request.headers)):
            return text_response(403, rejection)
        if request.path == "/live":
            return text_response(200, f"the {self.role} is running")
        if request.path == "/health":
            healthy = "is healthy, and all replicas and voters that it knows are in sync"
            return await self._check(self.find_problems, healthy)
        if request.path == "/in-sync":
            return await self._check(self.find_own_problems, "is in sync, and reaches the other nodes")
        if request.path not in ("/metrics", "/ready"):
            return text_response(404, f"not found; the available paths are {PATHS}")
        if reason := self.not_running_reason():
            return text_response(503, reason)
        if request.path == "/metrics":
            return await self._metrics(request)
        if reason := self.unready_reason():
            return text_response(503, reason)
        return text_response(200, f"the {self.role} is ready")

    async def _check(self, find_problems: Callable[[], Awaitable[list[str]]], success: str) -> HttpResponse:
        """Respond with the problems or with `success`, followed by notices and the name lookups that are slow or fail."""
        reason = self.not_running_reason() or self.unready_reason()
        found = [reason] if reason else [*await self._listener_problems(), *await find_problems()]
        problems = [each for each in found if not isinstance(each, Notice)]
        notices: list[str] = [each for each in found if isinstance(each, Notice)]
        # Without a quorum, only this node's own voter can say that a change is the cause.
        change = self.voter_change()
        if change is not None and change.is_pending and not notices:
            notices.append(change.describe())
        text = "\n".join([*(problems or [f"the {self.role} {success}"]), *notices])
        for lookup in filter(None, map(self._world.network.resolver.problem, self.node_hosts())):
            if lookup.text not in text:
                text += f"\n{lookup.text}"
        return text_response(503 if problems else 200, text)

    async def _metrics(self, request: HttpRequest) -> HttpResponse:
        async with self._scrapes:
            own = await self.collect()
            figures = await self._world.threads.run(process_stats)
            disks = await self._disks.collect()
        process = families.ProcessSample(figures, self._collector, self._idleness.idle_fraction())
        is_openmetrics = exposition.accepts_openmetrics(request.headers.get("accept", ""))
        text = exposition.encode_chunks(
            chain(own, disks, self._certificate_metrics(), families.process_metrics(process)),
            self._world.clock.monotonic_ms,
            is_openmetrics,
        )
        content_type = (
            exposition.OPENMETRICS_CONTENT_TYPE if is_openmetrics else exposition.PROMETHEUS_CONTENT_TYPE
        )
        if accepts_gzip(request.headers.get("accept-encoding", "")):
            return HttpResponse(200, gzip_chunks(text), content_type, "gzip")
        return HttpResponse(200, text, content_type)
