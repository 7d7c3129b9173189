"""Assemble one schema registry from its components, and start and stop them.

    clients -> http/server.py -> http/reads.py        -> subjects.py <- store_reader.py <- the schemas topic
                              -> store_writer.py: decide, write, wait until it is read back      ^
                              -> the leader, if this is not it (group_election.py) ---------'

A request that arrives before the topic has been read waits until it has.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack
from functools import partial
from socket import gethostname
from threading import Lock
from typing import TYPE_CHECKING, Any, NamedTuple, Protocol

from pykbroker.base.web.host_check import HostCheck
from pykbroker.base.web.lazy_port import LazyPort
from pykbroker.errors import ExitCode, StartError
from pykbroker.server.net.binding import explain_bind_error
from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.connection import Connect, ConnectionOptions
from pykbroker.tools.client.retries import (
    BRIEF_TIMEOUT_MS,
    SETTLE_TIMEOUT_MS,
    TRANSFER_TIMEOUT_MS,
    RetryPolicy,
)
from pykbroker.tools.client.settings import ClientSettings
from pykbroker.tools.registry.components import Components
from pykbroker.tools.registry.election import DEFAULT_GROUP_ID, Election, Identity, SoleInstance
from pykbroker.tools.registry.errors import store_unavailable
from pykbroker.tools.registry.group_election import GroupElection
from pykbroker.tools.registry.http.server import RegistryServer
from pykbroker.tools.registry.store_reader import StoreReader
from pykbroker.tools.registry.store_writer import StoreWriter
from pykbroker.tools.registry.subjects import Subjects
from pykbroker.tools.registry.topic import SchemasTopic
from wire.messages.metadata import MetadataRequest

if TYPE_CHECKING:
    from ssl import SSLContext

    from pykbroker.base.web.web_server import ServerTls

RETRY_POLICY = RetryPolicy(SETTLE_TIMEOUT_MS, reconnect_ms=BRIEF_TIMEOUT_MS, transfer_ms=TRANSFER_TIMEOUT_MS)
"""The registry's threads connect again themselves, and report an outage meanwhile."""


class ClusterAccess(NamedTuple):
    """How the registry connects to the Kafka cluster.

    `servers` is a comma-separated list of HOST:PORT. `connector`, if given, creates the function that opens connections.
    """

    servers: str
    client: ClientSettings
    client_id: str = "pykbroker-registry"
    connector: Callable[[ConnectionOptions], Connect] | None = None

    def connect(self) -> Cluster:
        """Connect to the cluster.

        Raises:
            StartError: No bootstrap server accepted the connection.
        """
        connection_options = ConnectionOptions(self.client_id, detects_dead_peer=True)
        return Cluster.bootstrap(
            self.servers,
            self.client,
            connection_options,
            self.connector(connection_options) if self.connector else None,
            RETRY_POLICY,
        )


class HttpListener(NamedTuple):
    """An HTTP listener of the registry. Port 0 picks a free port."""

    host: str
    port: int
    tls: ServerTls | None = None


class Authenticator(Protocol):
    def check(self, authorization: str | None) -> None:
        """Check the Authorization header of a request.

        Raises:
            HttpError: The credentials are missing or wrong, or the user has no access.
        """


class RegistryOptions(NamedTuple):
    """The settings that concern neither the listeners nor the connection to the brokers.

    Attributes:
        advertised_host: Where other registries reach this one; by default the address of its first listener.
        advertised_port: Likewise.
        forwarding_tls: Used to forward writes to a leader that advertises HTTPS.
        requires_https: Never forward writes to a leader over plain HTTP.
        default_config: The fields of a CONFIG record that apply where no stored record sets them.
        release: The release of Confluent Platform whose response fields are returned; by default the newest.
    """

    topic: SchemasTopic = SchemasTopic()
    group_id: str = DEFAULT_GROUP_ID
    is_leader_eligible: bool = True
    advertised_host: str | None = None
    advertised_port: int | None = None
    forwarding_tls: SSLContext | None = None
    requires_https: bool = False
    default_config: Mapping[str, Any] = {}
    is_mode_mutable: bool = True
    release: tuple[int, int] | None = None


DEFAULT_OPTIONS = RegistryOptions()


class Registry:
    """A schema registry. It listens from its creation until `close`, and connects at `start` or at the first request.

    Args:
        cluster: The connection to the cluster.
        listeners: One or several. The first is advertised to the other registries.
        is_alone: The cluster has no other registry, so there is no leader election.
        authenticator: Checks every request. With None, anyone can use the registry.
        before_request: Called with the method and the path of each request. It may block or raise HttpError.

    Raises:
        StartError: A listener cannot be opened.
    """

    def __init__(
        self,
        cluster: ClusterAccess,
        listeners: HttpListener | Sequence[HttpListener],
        is_alone: bool = False,
        authenticator: Authenticator | None = None,
        before_request: Callable[[str, str], None] = lambda method, path: None,
        options: RegistryOptions = DEFAULT_OPTIONS,
    ) -> None:
        self._cluster_access, self._is_alone, self._authenticator, self._options = (
            cluster,
            is_alone,
            authenticator,
            options,
        )
        self.forwarding_tls, self.before_request = options.forwarding_tls, before_request
        self.release = options.release
        self._components: Components | None = None
        self._lock = Lock()
        self._cluster_id: str | None = None
        listeners = [listeners] if isinstance(listeners, HttpListener) else listeners
        # The lock keeps an early request from starting the election before the identity is known.
        with ExitStack() as stack:
            with self._lock:
                ports = [self._listen(listener, stack) for listener in listeners]
                self.identity = Identity(
                    options.advertised_host or ports[0].host,
                    options.advertised_port or ports[0].number,
                    "http" if listeners[0].tls is None else "https",
                    options.is_leader_eligible,
                )
            self._ports = stack.pop_all()
        self.urls = [
            port.url if listener.tls is None else port.url.replace("http:", "https:", 1)
            for listener, port in zip(listeners, ports, strict=True)
        ]
        """The URL of each listener, as clients on this machine use it."""
        self.url = self.urls[0]

    def _listen(self, listener: HttpListener, stack: ExitStack) -> LazyPort:
        try:
            port = LazyPort(
                listener.host, listener.port, partial(self._serve, listener), "pykbroker registry"
            )
        except OSError as error:
            message = (
                f"the schema registry on port {listener.port}: {explain_bind_error(error, listener.port)}"
            )
            raise StartError(message, ExitCode.UNAVAILABLE) from error
        stack.callback(port.close)
        return port

    def _serve(self, listener: HttpListener, port: LazyPort) -> None:
        server = RegistryServer(self, port)
        server.tls = listener.tls
        if self._authenticator is None:
            server.host_check = HostCheck(
                filter(None, (listener.host, self._options.advertised_host, gethostname()))
            )
        server.serve()

    def start(self) -> Components:
        """Start reading the topic and join the election, unless that has already happened."""
        with self._lock:
            if self._components is None:
                connect = self._cluster_access.connect
                new_subjects = partial(Subjects, self._options.default_config, self._options.is_mode_mutable)
                follower = StoreReader(connect, self._options.topic, new_subjects)
                election = self._create_election()
                self._components = Components(follower, election, StoreWriter(follower, election, connect))
                follower.start()
            return self._components

    def _create_election(self) -> Election:
        if self._is_alone:
            return SoleInstance(self.identity)
        return GroupElection(
            self.identity, self._cluster_access.connect, self._options.group_id, self._options.requires_https
        )

    def reset(self) -> None:
        """Discard all state before the topic is deleted. The next request starts the registry again."""
        with self._lock:
            parts, self._components = self._components, None
        if parts is not None:
            parts.close()

    def ready(self, timeout_s: float) -> Components:
        """Wait until the registry has read the topic to its end, or found it missing.

        Raises:
            RegistryError: The topic could not be read in time.
        """
        parts = self.start()
        if not parts.follower.wait_ready(timeout_s):
            raise store_unavailable(
                parts.follower.failure or f"the schemas topic was not read within {timeout_s:g} s"
            )
        return parts

    def cluster_ids(self) -> tuple[str, str]:
        """Return the ID of the Kafka cluster and the group ID of its registries.

        Raises:
            StartError: A request to the cluster failed.
        """
        if self._cluster_id is None:
            with self._cluster_access.connect() as cluster:
                self._cluster_id = cluster.metadata(MetadataRequest(topics=[])).cluster_id or ""
        return self._cluster_id, self._options.group_id

    def authenticate(self, authorization: str | None) -> None:
        """Check the Authorization header of a request.

        Raises:
            HttpError: The credentials are missing or wrong, or the user has no access.
        """
        if self._authenticator is not None:
            self._authenticator.check(authorization)

    def close(self) -> None:
        self._ports.close()
        self.reset()

    def __enter__(self) -> Registry:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
