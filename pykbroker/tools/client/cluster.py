"""Routing of requests to any broker, a partition leader, the controller or a coordinator.

    with Cluster.bootstrap("127.0.0.1:9092", None) as cluster:
        response = cluster.send(MetadataRequest(topics=None))

Each request uses the highest version that both sides support. Requests and responses have the fields of all versions
(wire/schema.py). retries.py explains when a request is repeated. Kafka counterpart: NetworkClient.

A wrong setting must fail at once, although it looks much like a broker that restarts. A failure counts as transient unless:

- no bootstrap server has responded yet;
- the broker has rejected the certificate or the credentials, or speaks another protocol;
- brokers have twice closed the connection without ever responding, as they do if SASL or TLS is missing; or
- the bootstrap server responds, but none of the advertised addresses does, as with a wrong `advertised.listeners`.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, Any, NamedTuple, NoReturn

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
    BrokerUnavailable,
    CommandError,
    NoResponse,
    advertised_address_error,
    broker_error,
    is_misconfiguration,
    lost_broker_error,
    no_response_error,
    require_success,
)
from pykbroker.tools.client.request_effects import ALREADY_REMOVED, clear_error, effect_of, with_uncertainty
from pykbroker.tools.client.retries import (
    BRIEF_TIMEOUT_MS,
    LEADER_ERRORS,
    TRANSIENT_ERRORS,
    Key,
    Outcome,
    Result,
    Retrier,
    RetryPolicy,
    RetryRule,
    command_policy,
    polls,
)
from pykbroker.tools.client.settings import ClientSettings, read_client_settings
from wire.client_protocol import Response
from wire.errors import ErrorCode, FrameError, WireError
from wire.messages.api_versions import ApiVersionsRequest
from wire.messages.find_coordinator import FindCoordinatorRequest
from wire.messages.metadata import MetadataRequest, MetadataResponse

if TYPE_CHECKING:
    from wire.typed import TypedMessage, TypedRequest

attempts = polls

API_VERSIONS_TIMEOUT_S = 10.0
GROUP, TRANSACTION = 0, 1
"""The key types of FindCoordinator."""

METADATA_RULE = RetryRule(
    errors=LEADER_ERRORS - {ErrorCode.UNKNOWN_TOPIC_OR_PARTITION},
    error_timeout_ms=BRIEF_TIMEOUT_MS,
    rows=lambda response: response.topics,
)
"""A topic has such an error while it is being created. The errors of its partitions describe their state."""

Address = tuple[str, int]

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
        policy: RetryPolicy | None = None,
    ) -> None:
        self.servers = servers
        self.client = client
        self.retrier = Retrier(policy or command_policy(client.api_timeout_ms))
        self.controller = -1
        self._connect = connect or make_connector(client, options)
        self._seeds = bootstrap_addresses(servers, client)
        self._bootstrap = self._seeds[0]  # where requests for any broker go
        self._brokers: dict[Address, ConnectedBroker] = {}
        self._busy: list[ConnectedBroker] = []  # the connections of `send_pipelined`
        self._addresses: dict[int, Address] = {}
        self._former_nodes: set[int] = set()
        self._failed: list[Address] = []  # those whose last use has failed, with the latest failure last
        self._expects_broker = False  # A refused connection is no proof of a wrong address.
        # Brokers that have responded to more than ApiVersions, which proves that the security settings are right.
        self._responsive: set[Address] = set()
        self._unexplained_closes = 0

    @classmethod
    def bootstrap(
        cls,
        bootstrap_server: str,
        command_config: str | ClientSettings | None,
        options: ConnectionOptions = DEFAULT_OPTIONS,
        connect: Connect | None = None,
        policy: RetryPolicy | None = None,
        waits_for_start: bool = False,
    ) -> Cluster:
        """Connect to the first bootstrap server that responds.

        Args:
            command_config: A file of client settings, or the settings themselves.
            connect: Replaces the function that opens each connection.
            policy: Replaces the retry policy of a command.
            waits_for_start: Also retry if the connection is refused.
        """
        if not isinstance(command_config, ClientSettings):
            command_config = read_client_settings(command_config)
        cluster = cls(bootstrap_server, command_config, options, connect, policy)
        cluster._expects_broker = waits_for_start
        cluster._any_broker()
        return cluster

    def send(
        self,
        request: TypedRequest[Response],
        node: int | None = None,
        versions: Versions | None = None,
        timeout_s: float = REQUEST_TIMEOUT_S,
        errors: Collection[int] = TRANSIENT_ERRORS,
    ) -> Response:
        """Send a request to a node, or to any broker.

        Args:
            versions: Overrides the range in `USABLE_VERSIONS`.
            timeout_s: How long each attempt waits for the response.
            errors: The error codes after which the request is repeated.
        """

        def attempt(is_retry: bool) -> Response:
            if is_retry and node is not None:
                self.refresh()
            return self.send_once(request, node, versions, timeout_s)

        return self._repeat(request, attempt, errors)

    def send_to_controller(
        self, request: TypedRequest[Response], versions: Versions | None = None
    ) -> Response:
        return self._repeat(
            request, lambda is_retry: self.send_once(request, self.find_controller(is_retry), versions)
        )

    def find_controller(self, is_retry: bool) -> int | None:
        """Return the controller's ID, or None if it is no broker, so that any broker forwards its requests."""
        if is_retry:
            self.refresh()
        return self.controller if self.nodes() and self.controller in self._addresses else None

    def send_to_coordinator(
        self,
        key: str,
        request: TypedRequest[Response],
        versions: Versions | None = None,
        key_type: int = GROUP,
    ) -> Response:
        """Send a request to the coordinator of a group or a transactional ID."""
        return self._repeat(
            request,
            lambda _: self.send_once(request, self.coordinator(key, key_type), versions),
            subject=f"{'group' if key_type == GROUP else 'transaction'} {key}",
        )

    def send_to_all(
        self, request: TypedRequest[Response], versions: Versions | None = None
    ) -> dict[int, Response]:
        """Send a read-only request to all live brokers. A retry goes to all, because they take over from each other."""

        def attempt(is_retry: bool) -> dict[int, Response]:
            if is_retry:
                self.refresh()
            nodes = [node for node in self.nodes() if not self.skips(node)]
            return {node: self.send_once(request, node, versions) for node in nodes}

        return self._run(api_name(request), attempt, RetryRule(rows=dict.values))[0]

    def send_by_key(
        self,
        keys: Iterable[Key],
        locate: Callable[[list[Key], bool], Mapping[Key, int | None]],
        send: Callable[[Any, list[Key]], Mapping[Key, Result]],
        rule: RetryRule,
    ) -> Outcome[Key, Result]:
        """Find the broker of each key, send one request per broker, and repeat that for the keys that have failed.

        Args:
            locate: Returns the node of each of the keys, and omits those to give up. Its second argument says that this
                is a retry, for which it must use fresh metadata.
            send: Calls `send_once` for a node and its keys, and returns the response's entry for each key.
        """

        def attempt(pending: list[Key], is_retry: bool) -> dict[Key, Result | BrokerUnavailable]:
            by_node = defaultdict(list)
            for key, node in locate(pending, is_retry).items():
                by_node[node].append(key)
            results: dict[Key, Result | BrokerUnavailable] = {}
            for node, node_keys in by_node.items():
                try:
                    results.update(send(node, node_keys))
                except BrokerUnavailable as error:
                    results.update(dict.fromkeys(node_keys, error))
            return results

        return self.retrier.run(keys, attempt, rule)

    def repeat_read(self, attempt: Callable[[bool], Result]) -> Result:
        """Repeat several read-only requests together after a lost connection. The argument says that it is a retry."""
        return self._run("", attempt, RetryRule(errors=()))[0]

    def _repeat(
        self,
        request: TypedRequest[Response],
        attempt: Callable[[bool], Response],
        errors: Collection[int] = TRANSIENT_ERRORS,
        subject: str | None = None,
    ) -> Response:
        """Repeat a whole request, and account for an attempt that may have been applied."""
        subject = subject or api_name(request)
        rule = RetryRule(effect_of(request), errors)
        response, is_uncertain = self._run(subject, attempt, rule)
        if is_uncertain:
            if code := rule.retriable_error(response):
                raise with_uncertainty(broker_error(code, None, subject))
            clear_error(response, ALREADY_REMOVED.get(request._group.name))
        return response

    def _run(self, subject: str, attempt: Callable[[bool], Result], rule: RetryRule) -> tuple[Result, bool]:
        """Run the retrier for a single key. Return its result, and whether an attempt had an unknown effect."""

        def attempt_key(_keys: list[str], is_retry: bool) -> dict[str, Result | BrokerUnavailable]:
            try:
                return {subject: attempt(is_retry)}
            except BrokerUnavailable as error:
                return {subject: error}

        outcome = self.retrier.run([subject], attempt_key, rule)
        return outcome.results[subject], bool(outcome.uncertain)

    def send_once(
        self,
        request: TypedRequest[Response],
        node: int | None = None,
        versions: Versions | None = None,
        timeout_s: float = REQUEST_TIMEOUT_S,
    ) -> Response:
        """Like `send`, with a single attempt."""
        address = self._any_address() if node is None else self.address(node)
        broker = self._broker(address)
        version = require_version(request, broker, address, versions)
        try:
            response = broker.connection.send(version, request, timeout_s)
        except (
            BaseException
        ) as error:  # After a signal, too, the response is still pending on this connection.
            self._brokers.pop(address).connection.close()
            self._raise_request_failure(error, address)
        self._on_response(address, request, response)
        return response

    def send_pipelined(self, requests: Sequence[TypedRequest[Response]], node: int) -> Iterator[Response]:
        """Send requests once, without waiting. The result yields their responses, and raises any BrokerUnavailable.

        Meanwhile, other requests to the broker use another connection.
        """

        def exchange() -> Iterator[Any]:
            address = self.address(node)
            broker = self._broker(address)
            version = require_version(requests[0], broker, address, None)
            self._busy.append(self._brokers.pop(address))
            try:
                for request in requests:
                    broker.connection.write(version, request)
                yield None
                for request in requests:
                    response = broker.connection.read(version, request)
                    self._on_response(address, request, response)
                    yield response
            except BaseException as error:
                broker.connection.close()
                self._raise_request_failure(error, address)
            finally:
                self._busy.remove(broker)
            if self._brokers.setdefault(address, broker) is not broker:
                broker.connection.close()

        def fail(error: BrokerUnavailable) -> Iterator[Response]:
            yield from ()
            raise error

        responses = exchange()
        try:
            next(responses)
        except BrokerUnavailable as error:
            return fail(error)
        return responses

    def _on_response(self, address: Address, request: object, response: object) -> None:
        if api_name(request) != "ApiVersions":
            self._responsive.add(address)
        self.retrier.on_response(response)

    def _raise_request_failure(self, error: BaseException, address: Address) -> NoReturn:
        """Convert the exception of a request on an open connection."""
        if isinstance(error, OSError | FrameError):
            if self._responsive:
                failure = lost_broker_error(error, format_address(address))
            else:
                failure = no_response_error(
                    error, format_address(address), self.client.protocol, is_first=False
                )
            failure.was_sent = True
            failure.is_transient = self._is_transient(error)
            self._mark_failed(address)
            raise failure from error
        if isinstance(error, WireError):  # such as an integer that is out of range, or invalid Unicode
            raise CommandError(f"cannot encode the request: {error}", exit_code=2) from None
        raise error

    def _is_transient(self, error: Exception) -> bool:
        if is_misconfiguration(error):
            return False
        is_closed = isinstance(error, NoResponse | ConnectionResetError | BrokenPipeError)
        if is_closed and not self._responsive:
            self._unexplained_closes += 1
            return self._unexplained_closes <= len(self._seeds)
        return self._expects_broker and (
            bool(self._addresses) or isinstance(error, ConnectionError | TimeoutError)
        )

    def _mark_failed(self, address: Address) -> None:
        self._failed = [*(each for each in self._failed if each != address), address]

    def _any_address(self) -> Address:
        """Return the address of a broker that accepts a connection. Stay with it for as long as it does not fail."""
        known = dict.fromkeys([self._bootstrap, *self._seeds, *self._addresses.values()])
        candidates = [each for each in known if each not in self._failed]
        candidates += [each for each in self._failed if each in known]
        failures = {}
        for address in candidates:
            try:
                self._broker(address, is_advertised=False)
            except BrokerUnavailable as error:
                failures[address] = error
            else:
                self._bootstrap = address
                return address
        transient = (each for each in failures.values() if each.is_transient)
        failure = failures[self._bootstrap]
        raise failure if failure.is_transient or is_rejection(failure) else next(transient, failure)

    def _any_broker(self) -> ConnectedBroker:
        return self.repeat_read(lambda _: self._brokers[self._any_address()])

    def metadata(self, request: MetadataRequest) -> MetadataResponse:
        """Send a Metadata request, and record the brokers and the controller.

        A response without brokers is retried, because it would look like an empty cluster. A broker sends one if it has
        no metadata yet, or if the request has failed: before v13, the response has no error code of its own.
        """

        def attempt(_is_retry: bool) -> MetadataResponse:
            response = self.send_once(request)
            if not response.brokers:
                self._mark_failed(self._bootstrap)
                failure = BrokerUnavailable(
                    f"{format_address(self._bootstrap)}: this broker returns no cluster metadata;"
                    " check its log, or give another broker with --bootstrap-server"
                )
                failure.is_transient = True
                raise failure
            return response

        response, _ = self._run("Metadata", attempt, METADATA_RULE)
        self._former_nodes.update(self._addresses)
        self._addresses = {broker.node_id: (broker.host, broker.port) for broker in response.brokers}
        self.controller = response.controller_id
        return response

    def refresh(self) -> None:
        """Request the live brokers and the controller again."""
        self.metadata(MetadataRequest(topics=[]))

    def nodes(self) -> Sequence[int]:
        """Return the IDs of the live brokers."""
        if not self._addresses:
            self.refresh()
        return sorted(self._addresses)

    def skips(self, node: int) -> bool:
        """Return whether requests to all brokers or all leaders omit this one, because it is known not to respond."""
        return False

    def supports(self, request: type[TypedMessage], versions: Versions | None = None) -> bool:
        """Return whether the bootstrap broker supports the request."""
        return self.negotiated_version(request, versions) is not None

    def negotiated_version(self, request: type[TypedMessage], versions: Versions | None = None) -> int | None:
        """Return the version in which the request would be sent, or None if it is unsupported."""
        return negotiate_version(request, self._any_broker(), versions)

    def coordinator(self, key: str, key_type: int = GROUP) -> int:
        """Return the ID of the coordinator of a group or a transactional ID."""
        self.nodes()  # A coordinator's address must not be mistaken for the list of all brokers.
        response = self.send(FindCoordinatorRequest(key=key, key_type=key_type, coordinator_keys=[key]))
        result = response.coordinators[0] if response.coordinators else response
        require_success(result, key)
        self._addresses[result.node_id] = result.host, result.port
        return result.node_id

    def address(self, node: int) -> tuple[str, int]:
        """Return a broker's advertised address."""
        self.nodes()
        if node not in self._addresses:
            live = ", ".join(map(str, sorted(self._addresses)))
            message = f"broker {node} is not available; the live brokers are {live}"
            if node not in self._former_nodes:
                raise CommandError(message)
            failure = BrokerUnavailable(message)
            failure.is_transient = True
            raise failure
        return self._addresses[node]

    @property
    def versions(self) -> dict[int, tuple[int, int]]:
        """The version range that the bootstrap broker supports for each API key."""
        return self._any_broker().versions

    def connect(self, address: tuple[str, int] | None = None) -> BrokerConnection:
        """Open a separate connection, by default to the bootstrap broker. Raise OSError if that fails."""
        return self._connect(*(address or self._bootstrap))

    def _broker(self, address: Address, is_advertised: bool = True) -> ConnectedBroker:
        """Return the connection to a broker, and open it if necessary."""
        broker = self._brokers.get(address)
        if broker is not None and broker.connection.is_stale:
            self._brokers.pop(address).connection.close()
            broker = None
        if broker is None:
            broker = self._brokers[address] = self._open_broker(address, is_advertised)
        return broker

    def _open_broker(self, address: Address, is_advertised: bool = True) -> ConnectedBroker:
        """Open a connection, or raise BrokerUnavailable. `is_advertised` selects the message."""
        connection = None
        try:
            connection = self._connect(*address)
            response = connection.send(0, ApiVersionsRequest(), API_VERSIONS_TIMEOUT_S)
        except (OSError, FrameError) as error:
            if connection is not None:
                connection.close()
            self._mark_failed(address)
            raise self._connection_failure(error, address, is_advertised, connection is not None) from error
        self._expects_broker = True
        with suppress(ValueError):
            self._failed.remove(address)
        versions = {row.api_key: (row.min_version, row.max_version) for row in response.api_keys}
        return ConnectedBroker(connection, versions)

    def _connection_failure(
        self, error: Exception, address: Address, is_advertised: bool, was_connected: bool
    ) -> BrokerUnavailable:
        name = format_address(address)
        is_transient = self._is_transient(error)
        node = next((node for node, each in self._addresses.items() if each == address), None)
        failure: BrokerUnavailable
        if is_transient and address in self._responsive:
            failure = lost_broker_error(error, name)
        elif is_advertised and node is not None and address != self._bootstrap:
            failure = advertised_address_error(node, name, format_address(self._bootstrap), error)
            is_transient = is_transient and not self._are_advertised_addresses_wrong(address, error)
        else:
            failure = no_response_error(
                error, name, self.client.protocol, is_first=True, was_connected=was_connected
            )
        failure.is_transient = is_transient
        return failure

    def _are_advertised_addresses_wrong(self, unreachable: Address, error: Exception) -> bool:
        """Return whether the bootstrap server accepts a connection, although no advertised address does."""
        if not self._responsive.isdisjoint(self._addresses.values()) or not self._accepts_connection(
            self._bootstrap
        ):
            return False
        # The broker may have finished a restart just now. After a timeout, trying it again would take too long.
        is_slow = isinstance(error, TimeoutError)
        candidates = [each for each in self._addresses.values() if each != unreachable or not is_slow]
        return not any(map(self._accepts_connection, candidates))

    def _accepts_connection(self, address: Address) -> bool:
        try:
            self._open_broker(address, is_advertised=False).connection.close()
        except BrokerUnavailable:
            return False
        return True

    def close(self) -> None:
        for broker in [*self._brokers.values(), *self._busy]:
            broker.connection.close()

    def abort(self) -> None:
        """Make pending requests fail. Another thread may call this."""
        self.retrier.abort()
        for broker in [*self._brokers.values(), *self._busy]:
            broker.connection.abort()

    def __enter__(self) -> Cluster:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


def bootstrap_addresses(bootstrap_server: str, client: ClientSettings) -> list[tuple[str, int]]:
    """Parse the value of --bootstrap-server, or raise ConfigError."""
    try:
        addresses = parse_addresses(bootstrap_server, client.protocol)
    except ValueError as error:
        raise ConfigError("--bootstrap-server", bootstrap_server, str(error)) from None
    return [(host or "localhost", port) for host, port in addresses]


def is_rejection(failure: BrokerUnavailable) -> bool:
    return isinstance(failure.__cause__, Exception) and is_misconfiguration(failure.__cause__)


def api_name(request: Any) -> str:
    return str(request._group.name.removesuffix("Request"))


def require_version(
    request: Any, broker: ConnectedBroker, address: Address, versions: Versions | None
) -> int:
    version = negotiate_version(request._group, broker, versions)
    if version is None:
        raise CommandError(f"{format_address(address)}: this broker does not support {api_name(request)}")
    return version


def negotiate_version(request: Any, broker: ConnectedBroker, versions: Versions | None) -> int | None:
    """Return the highest version of a request class that both sides support, or None."""
    usable = versions or USABLE_VERSIONS.get(request.name) or (request.versions.first, request.versions.last)
    lowest, highest = broker.versions.get(request.key, (0, -1))
    version = min(highest, usable[1])
    return version if version >= max(lowest, usable[0]) else None
