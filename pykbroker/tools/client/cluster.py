"""Routing of requests to any broker, a partition leader, the controller or a coordinator.

    with Cluster.bootstrap("127.0.0.1:9092", None) as cluster:
        response = cluster.send(MetadataRequest(topics=None))

Requests and responses have the fields of all versions
(wire/schema.py). retries.py explains when a request is repeated. Kafka counterpart: NetworkClient.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Any

from pykbroker.base.text.addresses import format_address
from pykbroker.tools.client.broker_connections import (
    BrokerConnections,
    ConnectedBroker,
    Versions,
    api_name,
    negotiate_version,
)
from pykbroker.tools.client.connection import (
    DEFAULT_OPTIONS,
    REQUEST_TIMEOUT_S,
    Connect,
    ConnectionOptions,
    make_connector,
)
from pykbroker.tools.client.errors import (
    BrokerUnavailable,
    CommandError,
    broker_error,
    require_success,
)
from pykbroker.tools.client.request_effects import ALREADY_REMOVED, clear_error, effect_of, with_uncertainty
from pykbroker.tools.client.retries import (
    BRIEF_TIMEOUT_MS,
    LEADER_ERRORS,
    Key,
    Outcome,
    Result,
    Retrier,
    RetryPolicy,
    RetryRule,
    command_policy,
)
from pykbroker.tools.client.settings import ClientSettings, read_client_settings
from wire.client_protocol import Response
from wire.errors import ErrorCode
from wire.messages.find_coordinator import FindCoordinatorRequest
from wire.messages.metadata import MetadataRequest, MetadataResponse

if TYPE_CHECKING:
    from wire.typed import TypedMessage, TypedRequest


GROUP, TRANSACTION = 0, 1
"""The key types of FindCoordinator."""

METADATA_RULE = RetryRule(
    errors=LEADER_ERRORS - {ErrorCode.UNKNOWN_TOPIC_OR_PARTITION},
    error_timeout_ms=BRIEF_TIMEOUT_MS,
    rows=lambda response: response.topics,
)
"""A topic has such an error while it is being created. The errors of its partitions describe their state."""


class Cluster(BrokerConnections):
    """Connections to the brokers of a cluster. Create it with `bootstrap`, and use it as a context manager."""

    def __init__(
        self,
        servers: str,
        client: ClientSettings,
        options: ConnectionOptions = DEFAULT_OPTIONS,
        connect: Connect | None = None,
        policy: RetryPolicy | None = None,
    ) -> None:
        super().__init__(servers, client, connect or make_connector(client, options))
        self.retrier = Retrier(policy or command_policy(client.api_timeout_ms))
        self.controller = -1
        self._former_nodes: set[int] = set()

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
        cluster._waits_for_start = waits_for_start
        cluster._any_broker()
        return cluster

    def send(
        self,
        request: TypedRequest[Response],
        node: int | None = None,
        versions: Versions | None = None,
        timeout_s: float = REQUEST_TIMEOUT_S,
    ) -> Response:
        """Send a request to a node, or to any broker.

        Args:
            versions: Overrides the range in `USABLE_VERSIONS`.
            timeout_s: How long each attempt waits for the response.
        """

        def attempt(is_retry: bool) -> Response:
            if is_retry and node is not None:
                self.refresh()
            return self.send_once(request, node, versions, timeout_s)

        return self._repeat(request, attempt)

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
        subject: str | None = None,
    ) -> Response:
        """Repeat a whole request, and account for an attempt that may have been applied."""
        subject = subject or api_name(request)
        rule = RetryRule(effect_of(request))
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
        response = self._send_to(address, request, versions, timeout_s)
        self.retrier.on_response(response)
        return response

    def send_pipelined(
        self, requests: Sequence[TypedRequest[Response]], node: int, versions: Versions | None = None
    ) -> Iterator[Response]:
        """Send requests once, without waiting. The result yields their responses, and raises any BrokerUnavailable.

        Meanwhile, other requests to the broker use another connection.
        """

        def fail(error: BrokerUnavailable) -> Iterator[Response]:
            yield from ()
            raise error

        try:
            responses = self._exchange(self.address(node), requests, versions)
            next(responses)
        except BrokerUnavailable as error:
            return fail(error)
        return responses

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

    def abort(self) -> None:
        self.retrier.abort()
        super().abort()

    def __enter__(self) -> Cluster:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
