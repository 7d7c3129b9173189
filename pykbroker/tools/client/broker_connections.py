"""The connections of a `Cluster`: which broker to use, which API version, and whether a failure is transient.

A wrong setting must fail at once, although it looks much like a broker that restarts. A failure counts as transient unless:

- no bootstrap server has responded yet;
- the broker has rejected the certificate or the credentials, or speaks another protocol;
- brokers have twice closed the connection without ever responding, as they do if SASL or TLS is missing; or
- the bootstrap server responds, but none of the advertised addresses does, as with a wrong `advertised.listeners`.

Requests for any broker stay with one until it fails, and then prefer those that have not failed, or did so longest ago.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, Any, NamedTuple, NoReturn

from pykbroker.base.text.addresses import format_address, parse_addresses
from pykbroker.errors import ConfigError
from pykbroker.tools.client.connection import (
    BrokerConnection,
    Connect,
)
from pykbroker.tools.client.errors import (
    BrokerUnavailable,
    CommandError,
    NoResponse,
    advertised_address_error,
    is_misconfiguration,
    lost_broker_error,
    no_response_error,
)
from pykbroker.tools.client.settings import ClientSettings
from wire.client_protocol import Response
from wire.errors import FrameError, WireError
from wire.messages.api_versions import ApiVersionsRequest

if TYPE_CHECKING:
    from wire.typed import TypedRequest


API_VERSIONS_TIMEOUT_S = 10.0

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


class BrokerConnections:
    """Keeps one connection to each broker, and sends single attempts at the highest version that both sides support."""

    def __init__(self, servers: str, client: ClientSettings, connect: Connect) -> None:
        self.servers = servers
        self.client = client
        self._connect = connect
        self._seeds = bootstrap_addresses(servers, client)
        self._bootstrap = self._seeds[0]  # where requests for any broker go
        self._brokers: dict[Address, ConnectedBroker] = {}
        self._busy: list[ConnectedBroker] = []  # the connections of `_exchange`
        self._addresses: dict[int, Address] = {}
        self._failed: list[Address] = []  # those whose last use has failed, with the latest failure last
        self._waits_for_start = False
        self._has_connected = False
        # Brokers that have responded to more than ApiVersions, which proves that the security settings are right.
        self._responsive: set[Address] = set()
        self._unexplained_closes = 0

    def _send_to(
        self, address: Address, request: TypedRequest[Response], versions: Versions | None, timeout_s: float
    ) -> Response:
        broker = self._broker(address)
        version = require_version(request, broker, address, versions)
        try:
            response = broker.connection.send(version, request, timeout_s)
        except BaseException as error:
            # After a signal, too, the response is still pending on this connection.
            self._brokers.pop(address).connection.close()
            self._raise_request_failure(error, address)
        self._on_response(address, request)
        return response

    def _exchange(
        self, address: Address, requests: Sequence[TypedRequest[Any]], versions: Versions | None
    ) -> Iterator[Any]:
        """Write all requests and yield None, and then yield their responses."""
        broker = self._broker(address)
        version = require_version(requests[0], broker, address, versions)
        self._busy.append(self._brokers.pop(address))
        try:
            for request in requests:
                broker.connection.write(version, request)
            yield None
            for request in requests:
                response = broker.connection.read(version, request)
                self._on_response(address, request)
                yield response
        except BaseException as error:
            broker.connection.close()
            self._raise_request_failure(error, address)
        finally:
            self._busy.remove(broker)
        if self._brokers.setdefault(address, broker) is not broker:
            broker.connection.close()

    def _on_response(self, address: Address, request: object) -> None:
        if api_name(request) != "ApiVersions":
            self._responsive.add(address)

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
        if self._waits_for_start and not self._has_connected and isinstance(error, ConnectionError):
            return True
        is_closed = isinstance(error, NoResponse | ConnectionResetError | BrokenPipeError)
        if is_closed and not self._responsive:
            self._unexplained_closes += 1
            return self._unexplained_closes <= len(self._seeds)
        return self._has_connected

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
        self._has_connected = True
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
        for broker in [*self._brokers.values(), *self._busy]:
            broker.connection.abort()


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
