"""A pool of cluster clients. Each HTTP request has exclusive use of one."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from typing import TypeVar

from pykbroker.base.text.addresses import format_address
from pykbroker.server.peers.client_ids import OBSERVER_CLIENT_ID
from pykbroker.tools.client.broker_connections import ConnectedBroker, bootstrap_addresses
from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.connection import ConnectionOptions
from pykbroker.tools.client.errors import BrokerUnavailable
from pykbroker.tools.client.retries import SETTLE_TIMEOUT_MS, RetryPolicy
from pykbroker.tools.client.settings import ClientSettings, read_client_settings
from pykbroker.tools.console.broker_monitor import Address, BrokerMonitor, Reachability
from pykbroker.tools.console.lag_history import LagHistory
from wire.messages.metadata import MetadataRequest, MetadataResponse

T = TypeVar("T")

MAX_IDLE_CLIENTS = 8
CONNECTION_OPTIONS = ConnectionOptions(OBSERVER_CLIENT_ID, max_response_bytes=32 * 1024 * 1024)
CHANGE_POLICY = RetryPolicy(SETTLE_TIMEOUT_MS, reconnect_ms=SETTLE_TIMEOUT_MS, transfer_ms=SETTLE_TIMEOUT_MS)
READ_POLICY = CHANGE_POLICY._replace(
    reconnect_ms=0
)  # `ClientPool.read` continues without the broker instead.
PING_POLICY = RetryPolicy(timeout_ms=0, reconnect_ms=0, transfer_ms=0)


class BrokerUnresponsive(BrokerUnavailable):
    """A request needs a broker that does not respond, while others do. It was not sent."""


class MonitoredCluster(Cluster):
    """A client that sends nothing to the brokers that the monitor has found unresponsive."""

    def __init__(self, servers: str, settings: ClientSettings, monitor: BrokerMonitor) -> None:
        super().__init__(servers, settings, CONNECTION_OPTIONS, policy=READ_POLICY)
        self._monitor = monitor
        self._unresponsive: frozenset[Address] = frozenset()
        self._is_read_only = False

    def begin(self, reachability: Reachability, is_read_only: bool) -> None:
        """Prepare for an operation. A read omits the unresponsive brokers, while a change fails if it needs one."""
        self._bootstrap = reachability.responsive[0]
        self._unresponsive = reachability.unresponsive
        self._is_read_only = is_read_only
        self.retrier.policy = READ_POLICY if is_read_only else CHANGE_POLICY

    def skips(self, node: int) -> bool:
        return self._is_read_only and self._addresses.get(node) in self._unresponsive

    def metadata(self, request: MetadataRequest) -> MetadataResponse:
        response = super().metadata(request)
        self._monitor.set_brokers((broker.host, broker.port) for broker in response.brokers)
        return response

    def _broker(self, address: Address, is_advertised: bool = True) -> ConnectedBroker:
        if address in self._unresponsive:
            raise BrokerUnresponsive(
                f"this needs the broker at {format_address(address)}, which does not respond"
            )
        return super()._broker(address, is_advertised)


class ClientPool:
    """Lends clients for one cluster, and holds its lag history. Leaving the `with` block closes the idle clients."""

    def __init__(
        self,
        bootstrap_server: str,
        command_config: str | ClientSettings | None = None,
        lags: LagHistory | None = None,
    ) -> None:
        if not isinstance(command_config, ClientSettings):
            command_config = read_client_settings(command_config)
        self.bootstrap_server = bootstrap_server
        self.lags = lags or LagHistory()
        self._settings = command_config
        self._monitor = BrokerMonitor(
            bootstrap_addresses(bootstrap_server, command_config),
            lambda address: Cluster.bootstrap(
                address, self._settings, CONNECTION_OPTIONS, policy=PING_POLICY
            ),
        )
        self._idle: list[MonitoredCluster] = []
        self._is_closed = False

    def read(self, operation: Callable[[Cluster], T]) -> T:
        """Run a read-only operation. Retry it once if a broker has just failed, or has closed an idle connection."""
        reachability = self._monitor.check()
        try:
            return self._run(self._idle_client(), reachability, operation, is_read_only=True)
        except BrokerUnavailable:
            return self._run(self._new_client(), self._monitor.check(), operation, is_read_only=True)

    def run_once(self, operation: Callable[[Cluster], T]) -> T:
        """Run an operation with a new client. Its requests may be repeated, but the operation is not."""
        return self._run(self._new_client(), self._monitor.check(), operation, is_read_only=False)

    def _idle_client(self) -> MonitoredCluster:
        try:
            return self._idle.pop()
        except IndexError:
            return self._new_client()

    def _new_client(self) -> MonitoredCluster:
        return MonitoredCluster(self.bootstrap_server, self._settings, self._monitor)

    def _run(
        self,
        cluster: MonitoredCluster,
        reachability: Reachability,
        operation: Callable[[Cluster], T],
        is_read_only: bool,
    ) -> T:
        is_reusable = False
        try:
            cluster.begin(reachability, is_read_only)
            result = operation(cluster)
            is_reusable = len(self._idle) < MAX_IDLE_CLIENTS
            return result
        finally:
            if is_reusable:
                self._idle.append(cluster)
            else:
                cluster.close()
            if self._is_closed:  # This request has outlived the `with` block.
                self._close()

    def __enter__(self) -> ClientPool:
        return self

    def __exit__(self, *_: object) -> None:
        self._is_closed = True
        self._close()

    def _close(self) -> None:
        self._monitor.close()
        with suppress(IndexError):  # Another thread may take the last client.
            while True:
                self._idle.pop().close()
