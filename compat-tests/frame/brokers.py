"""Connections to the brokers under test, and the routing of requests to leaders and coordinators."""

from __future__ import annotations

import ssl
from collections.abc import Mapping
from functools import cached_property
from typing import Any, NamedTuple, Self, TypeVar

from pykbroker_conformance.frame.broker_info import BrokerInfo
from pykbroker_conformance.frame.cases import Check, NotSupported, api_name, check_needs
from pykbroker_conformance.frame.connection import Connection
from pykbroker_conformance.frame.exchanges import Trace
from pykbroker_conformance.frame.foreign_changes import check_request, is_cluster_change
from pykbroker_conformance.frame.messages import message_of
from pykbroker_conformance.frame.needs import Need
from pykbroker_conformance.frame.polling import DEFAULT_TIMEOUT_S
from pykbroker_conformance.frame.polling import eventually as eventually
from pykbroker_conformance.frame.routing import (
    GROUP,
    CommonCoordinator,
    Controller,
    Coordinator,
    Leader,
    destination_of,
)
from pykbroker_conformance.frame.security import Login, authenticate, tls_context
from pykbroker_conformance.frame.setup_steps import setup_step
from pykbroker_conformance.harness.rawwire import parse_address
from wire.errors import ErrorCode
from wire.messages.find_coordinator import FindCoordinatorRequest
from wire.messages.metadata import MetadataRequest, MetadataRequestTopic
from wire.schema import Message

T = TypeVar("T")
COORDINATOR_NOT_READY = {
    ErrorCode.COORDINATOR_NOT_AVAILABLE,
    ErrorCode.NOT_COORDINATOR,
    ErrorCode.COORDINATOR_LOAD_IN_PROGRESS,
}


class Topic(NamedTuple):
    """A topic that a case created. `id` is all zeros if the broker has no topic IDs."""

    name: str
    id: bytes
    partitions: int


class Brokers:
    """One case's connections to the broker or cluster under test."""

    def __init__(
        self,
        broker_info: BrokerInfo,
        check: Check | None = None,
        trace: Trace | None = None,
        login: Login | None = None,
        number: int = 0,
    ) -> None:
        """`number` identifies the case and selects its `home` broker."""
        self.broker_info = broker_info
        self.number = number
        self.trace = trace or Trace()
        self._check = check
        self._login = login
        # The highest version of each API, when imitating another client.
        self._max_versions: Mapping[str, int] = {}
        self._cached: dict[tuple[str, int], Connection] = {}
        self._opened: list[Connection] = []
        self._children: list[Brokers] = []
        self._router = self  # Does the routing lookups, for which a SASL user may lack permission.
        self._coordinators: dict[Coordinator, int] = {}
        # For each coordinator type, the coordinator of all the case's keys.
        self._common_coordinators: dict[int, int] = {}

    def require(self, *needs: Need) -> None:
        """Skip the check unless these needs are met. Use it for needs that only some checks of a case have."""
        check_needs(self.broker_info, needs)
        self.trace.needs += needs

    # --- requests

    @property
    def line(self) -> str | None:
        """The broker's Kafka release line: "3.9", "4.x" or None."""
        return self.broker_info.line

    def either(self, *, v3: T, v4: T) -> tuple[T, ...]:
        """Return the values to accept where Kafka 3.9 and 4.x differ: both, if the broker resembles neither."""
        return {"3.9": (v3,), "4.x": (v4,)}.get(self.line or "", (v3, v4))

    def by_mode(self, *, zookeeper: T, kraft: T) -> tuple[T, ...]:
        """Like `either`, where the modes of Kafka 3.9 differ. A 3.9 broker without ZooKeeper may return both."""
        if self.line == "3.9" and not self.broker_info.is_zookeeper_mode:
            return (zookeeper, kraft)
        return self.either(v3=zookeeper, v4=kraft)

    def version(self, message: Message) -> int:
        """Return the version in which `request` sends this request type."""
        if self._check is not None and self._check.api is message and self._check.version is not None:
            return self._check.version
        highest = self.broker_info.version(message)
        return min(highest, self._max_versions.get(api_name(message), highest))

    def announces(self, message: Message, version: int | None = None) -> bool:
        """Return whether the broker advertises this API, in this version if one is given."""
        if version is None:
            return message.key in self.broker_info.announced
        return self.broker_info.announces(message, version)

    def request(
        self,
        request: Any,
        version: int | None = None,
        *,
        to: int | None = None,
        timeout_s: float | None = None,
        client_id: str | None = "conformance",
    ) -> Any:
        """Send a request and return the response. `to`, a broker ID, overrides the routing.

        Raises:
            NoResponse, Closed, InvalidResponse: All are subclasses of AssertionError.
            WireError: The request cannot be encoded in this version.
        """
        version = self.version(message_of(request)) if version is None else version
        connection = self._connection_to(self._address(request, to))
        return connection.request(request, version, timeout_s=timeout_s, client_id=client_id)

    def connection(
        self, to: int | None = None, *, about: Any = None, timeout_s: float = DEFAULT_TIMEOUT_S
    ) -> Connection:
        """Open a connection, closed with the case, to broker `to` or to the broker that handles the request `about`."""
        return self._open(self._address(about, to), timeout_s)

    def login(self, protocol: str, user: str | None = None, mechanism: str = "PLAIN", **options: Any) -> Self:
        """Return a client that connects through another listener, as a user from --credentials.

        `options` are `password`, to override the user's, and `token=True` if `user` is a delegation token ID. Each
        connection authenticates when it opens, and may raise AuthenticationFailed then. Without `user`, connections
        to a SASL listener go to its bootstrap address, and the case authenticates them itself.
        """
        account = self.broker_info.accounts.get(user or "")
        password = options.pop("password", account.password if account else None)
        child = type(self)(
            self.broker_info,
            self._check,
            self.trace,
            Login(protocol, user, password, mechanism, **options),
            self.number,
        )
        child._router = self._router
        self._children.append(child)
        return child

    def as_client(self, newest: Mapping[str, int]) -> Self:
        """Return a client that uses at most these versions, given by API name."""
        child = type(self)(self.broker_info, None, self.trace, self._login, self.number)
        child._max_versions = newest
        self._children.append(child)
        return child

    def _connection_to(self, address: tuple[str, int]) -> Connection:
        cached = self._cached.get(address)
        if cached is None or cached.waiting:  # A connection with an outstanding response cannot be reused.
            cached = self._cached[address] = self._open(address)
        return cached

    def _open(self, address: tuple[str, int], timeout_s: float = DEFAULT_TIMEOUT_S) -> Connection:
        tls = tls_context(self._login.protocol, self.broker_info.ca_file) if self._login else None
        connector = None if self._login else self.broker_info.connector
        connection = Connection(
            address,
            self.trace,
            self.version,
            tls=tls,
            connector=connector,
            timeout_s=timeout_s,
            guard=self._guard,
        )
        self._opened.append(connection)
        if self._login is not None:
            authenticate(connection, self._login)
        return connection

    def _guard(self, request: Any) -> None:
        message = message_of(request)
        is_of_a_case = self._check is not None or bool(self._max_versions)
        # Another listener may advertise other APIs.
        if is_of_a_case and self._login is None and not self.announces(message):
            raise NotSupported(f"the broker does not advertise {api_name(message)}", _use_item_location=True)

        if is_cluster_change(request):
            self.trace.cluster_change = api_name(message)
        check_request(self.broker_info, request)

    def tls_context(self) -> ssl.SSLContext | None:
        return tls_context("SSL", self.broker_info.ca_file)

    def reconnect(self) -> None:
        """Drop the cached connections and coordinators after a restart."""
        for connection in self._cached.values():
            connection.close()
        self._cached.clear()
        self._coordinators.clear()

    def close(self) -> None:
        for child in self._children:
            child.close()
        for connection in self._opened:
            connection.close()

    # --- routing

    @property
    def _bootstrap(self) -> tuple[str, int]:
        """The bootstrap address of the listener in use."""
        if self._login is None:
            return self.broker_info.address
        return parse_address(self.broker_info.listeners[self._login.protocol])

    @cached_property
    def nodes(self) -> dict[int, tuple[str, int]]:
        """The address of each broker ID, on the listener in use."""
        if self._login is None:
            return self.broker_info.nodes
        if len(self.broker_info.nodes) == 1:
            return dict.fromkeys(self.broker_info.nodes, self._bootstrap)
        request = MetadataRequest(topics=[])
        response = self._connection_to(self._bootstrap).request(request, self.broker_info.metadata_version)
        return {broker.node_id: (broker.host, broker.port) for broker in response.brokers}

    @property
    def home(self) -> int:
        """The broker that leads all partitions that this case creates."""
        return sorted(self.nodes)[self.number % len(self.nodes)]

    def _address(self, request: Any, to: int | None) -> tuple[str, int]:
        is_unauthenticated = self._login is not None and self._login.uses_sasl and self._login.user is None
        if to is None and is_unauthenticated:
            return self._bootstrap  # `nodes` needs Metadata, which a broker rejects before authentication.
        if to is None and request is not None and len(self.nodes) > 1:
            to = self._router.node_of(request)
        return self.nodes[self.home if to is None else to]

    def node_of(self, request: Any) -> int | None:
        """Return the broker that must handle the request, or None if any can."""
        match destination_of(request):
            case Leader(topic, partition):
                return self.leader(topic, partition)
            case Coordinator() as route:
                if route not in self._coordinators:
                    self._coordinators[route] = self.coordinator(route.key, route.kind)
                return self._coordinators[route]
            case CommonCoordinator(kind):
                return self._common_coordinators.get(kind)
            case Controller():
                return self.broker_info.controller
        return None

    def leader(self, topic: Topic | str | bytes, partition: int = 0) -> int | None:
        """Return the partition's current leader, if it has one. `topic` can also be a name or an ID."""
        key = topic.name if isinstance(topic, Topic) else topic
        if isinstance(key, str):
            requested = MetadataRequestTopic(name=key)
        else:
            requested = MetadataRequestTopic(topic_id=bytes(key), name=None)
        (found,) = self._metadata([requested]).topics
        for row in found.partitions:
            if row.partition_index == partition and row.leader_id >= 0:
                return int(row.leader_id)
        return None

    def _metadata(self, topics: list[Any], to: int | None = None, *, create: bool = False) -> Any:
        request = MetadataRequest(topics=topics, allow_auto_topic_creation=create)
        address = self._address(None, to)
        return self._connection_to(address).request(request, self.broker_info.metadata_version)

    @setup_step("find a coordinator")
    def coordinator(self, key: str, kind: int = GROUP) -> int:
        """Wait until the key has a coordinator of this type (GROUP, TRANSACTION or SHARE), and return its broker ID."""

        def find() -> int | None:
            request = FindCoordinatorRequest(key=key, key_type=kind, coordinator_keys=[key])
            version = self.broker_info.version(FindCoordinatorRequest)
            response = self._connection_to(self._address(None, None)).request(request, version)
            row = response.coordinators[0] if version >= 4 else response
            assert row.error_code in (0, *COORDINATOR_NOT_READY), (
                f"FindCoordinator: {ErrorCode(row.error_code)!r}"
            )
            return None if row.error_code else int(row.node_id)

        # The tuple makes broker 0 a true result.
        found = eventually(lambda: (node := find()) is not None and (node,))
        assert found
        return found[0]
