"""Routing of requests to any broker, a partition leader, the controller or a coordinator.

    with Cluster.bootstrap("127.0.0.1:9092", None) as cluster:
        response = cluster.send(MetadataRequest(topics=None))

Each request uses the highest version that both sides support. Requests and responses have the fields of all versions
(wire/schema.py). Kafka counterpart: NetworkClient.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Any, NamedTuple, TypeVar

from pykbroker.base.machine import system
from pykbroker.base.machine.clock import SystemClock
from pykbroker.base.text.addresses import format_address, parse_addresses
from pykbroker.errors import ConfigError
from pykbroker.tools.client.connection import (
    DEFAULT_OPTIONS,
    REQUEST_TIMEOUT_S,
    BrokerConnection,
    Connect,
    ConnectionOptions,
    make_connector,
)
from pykbroker.tools.client.errors import (
    AdvertisedAddressUnreachable,
    AuthenticationFailed,
    BrokerUnavailable,
    CommandError,
    advertised_address_error,
    broker_error,
    lost_broker_error,
    no_response_error,
    print_notice,
)
from pykbroker.tools.client.settings import ClientSettings, read_client_settings
from wire.client_protocol import Response
from wire.errors import ErrorCode, FrameError, WireError
from wire.messages.api_versions import ApiVersionsRequest
from wire.messages.find_coordinator import FindCoordinatorRequest
from wire.messages.metadata import MetadataRequest, MetadataResponse
from wire.schema import has_error

if TYPE_CHECKING:
    from wire.typed import TypedMessage, TypedRequest

Result = TypeVar("Result")

API_VERSIONS_TIMEOUT_S = 10.0
RETRY_TIMEOUT_MS = 15_000  # for retriable errors
RESTART_TIMEOUT_MS = 60_000  # how long a broker may take to restart
RETRY_BACKOFF_S = 0.1
GROUP, TRANSACTION = 0, 1
"""The key types of FindCoordinator."""


Versions = tuple[int, int]
"""An inclusive range of API versions."""

USABLE_VERSIONS: Mapping[str, Versions] = {
    "CreateAclsRequest": (1, 3),
    "CreateTopicsRequest": (4, 7),
    "DeleteAclsRequest": (1, 3),
    "DeleteGroupsRequest": (0, 2),
    "DeleteTopicsRequest": (1, 5),
    "DescribeAclsRequest": (1, 3),
    "DescribeConfigsRequest": (1, 4),
    "DescribeLogDirsRequest": (0, 5),
    "FetchRequest": (4, 12),
    "FindCoordinatorRequest": (1, 4),
    "InitProducerIdRequest": (0, 4),
    "ListOffsetsRequest": (1, 8),
    "MetadataRequest": (1, 12),
    "OffsetCommitRequest": (2, 9),
    "OffsetFetchRequest": (8, 9),
    "ProduceRequest": (3, 12),
    "ShareGroupDescribeRequest": (1, 1),
    "WriteTxnMarkersRequest": (0, 1),
}
"""Requests that can use only some versions: older ones lack needed fields, and newer ones identify topics by ID."""


class ConnectedBroker(NamedTuple):
    """A connected broker and the version range that it supports for each API key."""

    connection: BrokerConnection
    versions: dict[int, tuple[int, int]]


class Cluster:
    """Connections to the brokers of a cluster. Create it with `bootstrap`, and use it as a context manager."""

    def __init__(
        self,
        servers: str,
        client: ClientSettings,
        options: ConnectionOptions = DEFAULT_OPTIONS,
        connect: Connect | None = None,
    ) -> None:
        self.servers = servers
        self.client = client
        self._connect = connect or make_connector(client, options)
        self._brokers: dict[tuple[str, int], ConnectedBroker] = {}
        self._addresses: dict[int, tuple[str, int]] = {}
        self._bootstrap = ("", 0)
        # Brokers that have responded to more than ApiVersions, which proves that the security settings are right.
        self._responsive: set[tuple[str, int]] = set()
        self.controller = -1

    @classmethod
    def bootstrap(
        cls,
        bootstrap_server: str,
        command_config: str | ClientSettings | None,
        options: ConnectionOptions = DEFAULT_OPTIONS,
        connect: Connect | None = None,
    ) -> Cluster:
        """Connect to the first bootstrap server that responds.

        `command_config` is a file of client settings, or the settings themselves. `connect` replaces the function that
        opens each connection.
        """
        if not isinstance(command_config, ClientSettings):
            command_config = read_client_settings(command_config)
        cluster = cls(bootstrap_server, command_config, options, connect)
        failure = None
        for address in bootstrap_addresses(bootstrap_server, command_config):
            try:
                cluster._broker(address)
            except CommandError as error:
                failure = failure or error
            else:
                cluster._bootstrap = address
                return cluster
        assert failure is not None, "there is at least one address"
        raise failure

    def send(
        self,
        request: TypedRequest[Response],
        node: int | None = None,
        versions: Versions | None = None,
        timeout_s: float = REQUEST_TIMEOUT_S,
    ) -> Response:
        """Send a request to a node, or to the bootstrap broker. `versions` overrides the range in `USABLE_VERSIONS`."""
        address = self._bootstrap if node is None else self.address(node)
        broker = self._broker(address)
        version = negotiate_version(request._group, broker, versions)
        if version is None:
            raise CommandError(
                f"{format_address(address)}: this broker does not support {request._group.name.removesuffix('Request')}"
            )
        try:
            response = broker.connection.send(version, request, timeout_s)
            self._responsive.add(address)
            return response
        except (OSError, FrameError) as error:
            self._brokers.pop(address).connection.close()
            if address in self._responsive:
                raise lost_broker_error(error, format_address(address)) from error
            raise no_response_error(
                error, format_address(address), self.client.protocol, is_first=False
            ) from error
        except WireError as error:  # such as an integer that is out of range, or invalid Unicode
            raise CommandError(f"cannot encode the request: {error}", exit_code=2) from None
        except BaseException:  # A signal arrived, and the response is still pending on this connection.
            self._brokers.pop(address).connection.close()
            raise

    def _send_to_any(self, request: TypedRequest[Response]) -> Response:
        """Send a request to the bootstrap broker. If that is down, make another broker the bootstrap broker."""
        try:
            return self.send(request)
        except BrokerUnavailable:
            for address in self._addresses.values():
                with suppress(BrokerUnavailable):
                    self._broker(address)
                    self._bootstrap = address
                    return self.send(request)
            raise

    def metadata(self, request: MetadataRequest) -> MetadataResponse:
        """Send a Metadata request, and record the brokers and the controller.

        A response without brokers is retried, because it would look like an empty cluster. A broker sends one if it has
        no metadata yet, or if the request has failed: before v13, the response has no error code of its own.
        """
        for _ in attempts():
            response = self._send_to_any(request)
            if response.brokers:
                self._addresses = {broker.node_id: (broker.host, broker.port) for broker in response.brokers}
                self.controller = response.controller_id
                return response
        raise BrokerUnavailable(
            f"{format_address(self._bootstrap)}: this broker returns no cluster metadata;"
            " check its log, or give another broker with --bootstrap-server"
        )

    def nodes(self) -> Sequence[int]:
        """Return the IDs of the live brokers."""
        if not self._addresses:
            self.metadata(MetadataRequest(topics=[]))
        return sorted(self._addresses)

    def skips(self, node: int) -> bool:
        """Return whether requests to all brokers or all leaders omit this one, because it is known not to respond."""
        return False

    def supports(self, request: type[TypedMessage], versions: Versions | None = None) -> bool:
        """Return whether the bootstrap broker supports the request."""
        return self.negotiated_version(request, versions) is not None

    def negotiated_version(self, request: type[TypedMessage], versions: Versions | None = None) -> int | None:
        """Return the version in which the request would be sent, or None if it is unsupported."""
        return negotiate_version(request, self._broker(self._bootstrap), versions)

    def send_to_controller(
        self, request: TypedRequest[Response], versions: Versions | None = None
    ) -> Response:
        """Send a request to the controller, following failovers. A request that may have been applied is never retried."""
        self.nodes()
        for _ in attempts():
            node = self.controller if self.controller in self._addresses else None
            failure, response = None, None
            try:
                self._broker(self._bootstrap if node is None else self._addresses[node])
            except BrokerUnavailable as error:
                failure = error
            else:
                response = self.send(request, node, versions)
                if not has_error(response, ErrorCode.NOT_CONTROLLER):
                    return response
            self.metadata(MetadataRequest(topics=[]))
        if response is None:
            assert failure is not None, "either the connection failed or there is a response"
            raise failure
        return response

    def coordinator(self, key: str, key_type: int = GROUP) -> int:
        """Return the ID of the coordinator of a group or a transactional ID."""
        request = FindCoordinatorRequest(key=key, key_type=key_type, coordinator_keys=[key])
        for _ in attempts():  # The first lookup in a cluster has to create the internal topic.
            response = self._send_to_any(request)
            result = response.coordinators[0] if response.coordinators else response
            if not result.error_code:
                self._addresses[result.node_id] = result.host, result.port
                return result.node_id
            if result.error_code != ErrorCode.COORDINATOR_NOT_AVAILABLE:
                raise broker_error(result.error_code, result.error_message, key)
        raise broker_error(ErrorCode.COORDINATOR_NOT_AVAILABLE, None, key)

    def address(self, node: int) -> tuple[str, int]:
        """Return a broker's advertised address."""
        self.nodes()
        if node not in self._addresses:
            live = ", ".join(map(str, sorted(self._addresses)))
            raise CommandError(f"broker {node} is not available; the live brokers are {live}")
        return self._addresses[node]

    @property
    def versions(self) -> dict[int, tuple[int, int]]:
        """The version range that the bootstrap broker supports for each API key."""
        return self._broker(self._bootstrap).versions

    def connect(self, address: tuple[str, int] | None = None) -> BrokerConnection:
        """Open a separate connection, by default to the bootstrap broker. Raise OSError if that fails."""
        return self._connect(*(address or self._bootstrap))

    def _broker(self, address: tuple[str, int]) -> ConnectedBroker:
        broker = self._brokers.get(address)
        if broker is not None and broker.connection.is_stale:
            broker.connection.close()
            broker = None
        if broker is None:
            connection = None
            try:
                connection = self._connect(*address)
                response = connection.send(0, ApiVersionsRequest(), API_VERSIONS_TIMEOUT_S)
            except (OSError, FrameError) as error:
                if connection is not None:
                    connection.close()
                node = next((node for node, each in self._addresses.items() if each == address), None)
                if node is not None and address != self._bootstrap:
                    raise advertised_address_error(
                        node, format_address(address), format_address(self._bootstrap), error
                    ) from error
                raise no_response_error(
                    error,
                    format_address(address),
                    self.client.protocol,
                    is_first=True,
                    was_connected=connection is not None,
                ) from error
            versions = {row.api_key: (row.min_version, row.max_version) for row in response.api_keys}
            broker = self._brokers[address] = ConnectedBroker(connection, versions)
        return broker

    def close(self) -> None:
        for broker in self._brokers.values():
            broker.connection.close()

    def abort(self) -> None:
        """Make pending requests fail. Another thread may call this."""
        for broker in [*self._brokers.values()]:
            broker.connection.abort()

    def __enter__(self) -> Cluster:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class RetryingCluster(Cluster):
    """A cluster that waits for unavailable brokers. Its requests may be sent twice, so they must be idempotent."""

    @classmethod
    def bootstrap(cls, *args: Any) -> Cluster:
        # Retry only a ConnectionError: a peer that closes the connection at once may speak another protocol.
        return retry_while_unavailable(partial(super().bootstrap, *args), ConnectionError)

    def send(self, *args: Any, **kwargs: Any) -> Any:
        return retry_while_unavailable(partial(super().send, *args, **kwargs), OSError)


def bootstrap_addresses(bootstrap_server: str, client: ClientSettings) -> list[tuple[str, int]]:
    """Parse the value of --bootstrap-server, or raise ConfigError."""
    try:
        addresses = parse_addresses(bootstrap_server, client.protocol)
    except ValueError as error:
        raise ConfigError("--bootstrap-server", bootstrap_server, str(error)) from None
    return [(host or "localhost", port) for host, port in addresses]


def retry_while_unavailable(operation: Callable[[], Result], transient: type[OSError]) -> Result:
    """Call `operation` again for as long as it fails with a cause of type `transient`, up to a timeout."""
    clock = SystemClock()
    deadline_ms = clock.monotonic_ms() + RESTART_TIMEOUT_MS
    has_reported = False
    while True:
        try:
            return operation()
        except BrokerUnavailable as error:
            cause = error.__cause__
            is_permanent = not isinstance(cause, transient) or isinstance(cause, AuthenticationFailed)
            if (
                is_permanent
                or isinstance(error, AdvertisedAddressUnreachable)
                or clock.monotonic_ms() > deadline_ms
            ):
                raise
            if not has_reported:
                has_reported = True
                print_notice(f"{error}. Retrying for up to {RESTART_TIMEOUT_MS // 1000} s.")
            system.time.sleep(RETRY_BACKOFF_S)


def attempts(timeout_ms: int = RETRY_TIMEOUT_MS) -> Iterator[None]:
    """Yield once for each attempt of a retry loop, with a backoff in between, until the timeout."""
    clock = SystemClock()
    deadline_ms = clock.monotonic_ms() + timeout_ms
    yield
    while clock.monotonic_ms() < deadline_ms:
        system.time.sleep(RETRY_BACKOFF_S)
        yield


def negotiate_version(request: Any, broker: ConnectedBroker, versions: Versions | None) -> int | None:
    """Return the highest version of a request class that both sides support, or None."""
    usable = versions or USABLE_VERSIONS.get(request.name) or (request.versions.first, request.versions.last)
    lowest, highest = broker.versions.get(request.key, (0, -1))
    version = min(highest, usable[1])
    return version if version >= max(lowest, usable[0]) else None
