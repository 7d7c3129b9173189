"""How pykbroker's commands ask a cluster: any of its brokers, a partition's leader, or the coordinator of a group.

    with Cluster.reach("127.0.0.1:9092", None) as cluster:
        found = cluster.ask(MetadataRequest(topics=None))

A request goes out in the highest version that both sides know, so that brokers of any age understand it. It has the fields
of all versions, and the answer, too (wire/schema.py).
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Any, NamedTuple, TypeVar

from pykbroker.client.connection import (
    USUAL,
    BrokerConnection,
    Connect,
    Habits,
    LoginFailed,
    way_in,
)
from pykbroker.client.failure import (
    Failed,
    NotReached,
    NotThere,
    no_answer,
    not_where_it_says,
    note,
    refusal,
    stopped_answering,
)
from pykbroker.client.settings import ClientSettings, read_client_settings
from pykbroker.errors import ConfigError
from pykbroker.machine.clock import SystemClock
from pykbroker.text.addresses import addresses_of, host_and_port
from wire.client_side import Response
from wire.errors import ErrorCode, FrameError, WireError
from wire.messages.api_versions import ApiVersionsRequest
from wire.messages.find_coordinator import FindCoordinatorRequest
from wire.messages.metadata import MetadataRequest, MetadataResponse
from wire.schema import has_error

if TYPE_CHECKING:
    from wire.typed import TypedMessage, TypedRequest

Result = TypeVar("Result")

FIRST_ANSWER_S = 10.0
PATIENCE_MS = 15_000  # with what is only not ready yet
RESTART_MS = 60_000  # what a broker may take to start
PAUSE_S = 0.1
GROUP, TRANSACTION = 0, 1
"""What has a coordinator (FindCoordinator's key_type)."""


Versions = tuple[int, int]
"""The lowest and the highest."""

USED: Mapping[str, Versions] = {
    "CreateAclsRequest": (1, 3),
    "CreateTopicsRequest": (4, 7),
    "DeleteAclsRequest": (1, 3),
    "DeleteGroupsRequest": (0, 2),
    "DeleteTopicsRequest": (1, 5),
    "DescribeAclsRequest": (1, 3),
    "DescribeConfigsRequest": (1, 4),
    "DescribeLogDirsRequest": (0, 4),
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
"""Requests of which not all versions will do: older ones cannot say it, and newer ones know topics by their ids."""


class Broker(NamedTuple):
    """One broker. versions: API key -> (lowest, highest) that it serves."""

    connection: BrokerConnection
    versions: dict[int, tuple[int, int]]


class Cluster:
    """Made by `reach`. A context manager. servers: as they were given. client: the settings by which it logs in."""

    def __init__(
        self, servers: str, client: ClientSettings, habits: Habits = USUAL, connect: Connect | None = None
    ) -> None:
        self.servers = servers
        self.client = client
        self._connect = connect or way_in(client, habits)
        self._brokers: dict[tuple[str, int], Broker] = {}
        self._addresses: dict[int, tuple[str, int]] = {}
        self._first = ("", 0)
        # Those that have answered more than which versions they know.
        self._helpful: set[tuple[str, int]] = set()
        self.controller = -1

    @classmethod
    def reach(
        cls,
        bootstrap_server: str,
        command_config: str | ClientSettings | None,
        habits: Habits = USUAL,
        connect: Connect | None = None,
    ) -> Cluster:
        """Connect to the first bootstrap server that responds.

        `command_config` is a file of client settings, or the settings themselves. `connect` replaces the function that
        opens each connection.
        """
        if not isinstance(command_config, ClientSettings):
            command_config = read_client_settings(command_config)
        cluster = cls(bootstrap_server, command_config, habits, connect)
        try:
            addresses = addresses_of(bootstrap_server, command_config.protocol)
        except ValueError as error:
            raise ConfigError("--bootstrap-server", bootstrap_server, str(error)) from None
        failure = None
        for host, port in addresses:
            address = host or "localhost", port
            try:
                cluster._broker(address)
            except Failed as error:
                failure = failure or error
            else:
                cluster._first = address
                return cluster
        assert failure is not None, "there is at least one address"
        raise failure

    def ask(
        self, request: TypedRequest[Response], node: int | None = None, versions: Versions | None = None
    ) -> Response:
        """node: which broker; None: any. versions: which will do, if not those in USED."""
        address = self._first if node is None else self.address(node)
        broker = self._broker(address)
        version = shared_version(request._group, broker, versions)
        if version is None:
            raise Failed(
                f"{host_and_port(address)}: this broker does not serve {request._group.name.removesuffix('Request')}"
            )
        try:
            answer = broker.connection.ask(version, request)
            self._helpful.add(address)
            return answer
        except (OSError, FrameError) as error:
            self._brokers.pop(address).connection.close()
            if address in self._helpful:
                raise stopped_answering(error, host_and_port(address)) from error
            raise no_answer(error, host_and_port(address), self.client.protocol, is_first=False) from error
        except WireError as error:  # a number that is too large, a name that is no text
            raise Failed(f"this cannot be asked: {error}", exit_code=2) from None
        except BaseException:  # by Ctrl-C or another signal; the answer is still to come
            self._brokers.pop(address).connection.close()
            raise

    def _ask_somebody(self, request: TypedRequest[Response]) -> Response:
        """What all brokers know. If the first one has gone, another one takes its place."""
        try:
            return self.ask(request)
        except NotReached:
            for address in self._addresses.values():
                with suppress(NotReached):
                    self._broker(address)
                    self._first = address
                    return self.ask(request)
            raise

    def metadata(self, request: MetadataRequest) -> MetadataResponse:
        found = self._ask_somebody(request)
        self._addresses = {broker.node_id: (broker.host, broker.port) for broker in found.brokers}
        self.controller = found.controller_id
        return found

    def nodes(self) -> Sequence[int]:
        """All brokers that are there."""
        if not self._addresses:
            self.metadata(MetadataRequest(topics=[]))
        return sorted(self._addresses)

    def serves(self, request: type[TypedMessage], versions: Versions | None = None) -> bool:
        """Whether the broker that was reached first does."""
        return self.version_of(request, versions) is not None

    def version_of(self, request: type[TypedMessage], versions: Versions | None = None) -> int | None:
        """In which it is asked."""
        return shared_version(request, self._broker(self._first), versions)

    def ask_controller(self, request: TypedRequest[Response], versions: Versions | None = None) -> Response:
        """Where another broker has become the controller, that one. Nothing is asked twice that may have been done."""
        self.nodes()
        for _ in attempts():
            node = self.controller if self.controller in self._addresses else None
            gone, answer = None, None
            try:
                self._broker(self._first if node is None else self._addresses[node])
            except NotReached as error:
                gone = error
            else:
                answer = self.ask(request, node, versions)
                if not has_error(answer, ErrorCode.NOT_CONTROLLER):
                    return answer
            self.metadata(MetadataRequest(topics=[]))
        if answer is None:
            assert gone is not None, "one of both is the reason"
            raise gone
        return answer

    def coordinator(self, name: str, kind: int = GROUP) -> int:
        """The broker that looks after a group or a transactional id."""
        request = FindCoordinatorRequest(key=name, key_type=kind, coordinator_keys=[name])
        for _ in attempts():  # the first group of a cluster has its topic made
            answer = self._ask_somebody(request)
            found = answer.coordinators[0] if answer.coordinators else answer
            if not found.error_code:
                self._addresses[found.node_id] = found.host, found.port
                return found.node_id
            if found.error_code != ErrorCode.COORDINATOR_NOT_AVAILABLE:
                raise refusal(found.error_code, found.error_message, name)
        raise refusal(ErrorCode.COORDINATOR_NOT_AVAILABLE, None, name)

    def address(self, node: int) -> tuple[str, int]:
        """Host and port of a broker, as clients reach it."""
        self.nodes()
        if node not in self._addresses:
            there = ", ".join(map(str, sorted(self._addresses)))
            raise Failed(f"broker {node} is not there; there are: {there}")
        return self._addresses[node]

    @property
    def versions(self) -> dict[int, tuple[int, int]]:
        """API key -> (lowest, highest) that the broker serves which was reached first."""
        return self._broker(self._first).versions

    def connect(self, address: tuple[str, int] | None = None) -> BrokerConnection:
        """A connection of the caller's own. address: None: to the first broker. Raises: OSError, StartError."""
        return self._connect(*(address or self._first))

    def _broker(self, address: tuple[str, int]) -> Broker:
        found = self._brokers.get(address)
        if found is not None and found.connection.is_stale:
            found.connection.close()
            found = None
        if found is None:
            connection = None
            try:
                connection = self._connect(*address)
                known = connection.ask(0, ApiVersionsRequest(), FIRST_ANSWER_S)
            except (OSError, FrameError) as error:
                if connection is not None:
                    connection.close()
                node = next((node for node, each in self._addresses.items() if each == address), None)
                if node is not None and address != self._first:
                    raise not_where_it_says(
                        node, host_and_port(address), host_and_port(self._first), error
                    ) from error
                raise no_answer(error, host_and_port(address), self.client.protocol, is_first=True) from error
            versions = {row.api_key: (row.min_version, row.max_version) for row in known.api_keys}
            found = self._brokers[address] = Broker(connection, versions)
        return found

    def close(self) -> None:
        for broker in self._brokers.values():
            broker.connection.close()

    def abort(self) -> None:
        """From another thread: what is asked now is not answered."""
        for broker in [*self._brokers.values()]:
            broker.connection.abort()

    def __enter__(self) -> Cluster:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class PatientCluster(Cluster):
    """Waits for a broker that is not there, or not any more. What is asked of it must not mind to be asked twice."""

    @classmethod
    def reach(cls, *given: Any) -> Cluster:
        # Whoever closes the connection at once may speak another protocol.
        return patiently(partial(super().reach, *given), ConnectionError)

    def ask(self, *given: Any, **more: Any) -> Any:
        return patiently(partial(super().ask, *given, **more), OSError)


def patiently(work: Callable[[], Result], away: type[OSError]) -> Result:
    """Again and again while the broker is only away. away: how that shows."""
    clock = SystemClock()
    until_ms = clock.monotonic_ms() + RESTART_MS
    has_told = False
    while True:
        try:
            return work()
        except NotReached as error:
            cause = error.__cause__
            is_mistake = not isinstance(cause, away) or isinstance(cause, LoginFailed)
            if is_mistake or isinstance(error, NotThere) or clock.monotonic_ms() > until_ms:
                raise
            if not has_told:
                has_told = True
                note(f"{error}. It waits for a minute.")
            time.sleep(PAUSE_S)


def attempts(patience_ms: int = PATIENCE_MS) -> Iterator[None]:
    """Again and again, with pauses, as long as it makes sense to wait for what is only not ready yet."""
    clock = SystemClock()
    deadline_ms = clock.monotonic_ms() + patience_ms
    yield
    while clock.monotonic_ms() < deadline_ms:
        time.sleep(PAUSE_S)
        yield


def shared_version(request: Any, broker: Broker, versions: Versions | None) -> int | None:
    """The highest version that both sides know, if there is one. request: its declaration."""
    used = versions or USED.get(request.name) or (request.versions.first, request.versions.last)
    lowest, highest = broker.versions.get(request.key, (0, -1))
    version = min(highest, used[1])
    return version if version >= max(lowest, used[0]) else None
