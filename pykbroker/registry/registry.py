"""Assemble one schema registry from its components, and start and stop them.

    clients -> http/server.py -> http/reads.py        -> subjects.py <- following.py <- the schemas topic
                              -> writing.py: decide, write, wait until it is read back      ^
                              -> the leader, if this is not it (group_election.py) ---------'

A request that arrives before the topic has been read waits until it has.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack
from functools import partial
from threading import Lock
from typing import TYPE_CHECKING, Any, NamedTuple, Protocol

from pykbroker.client.cluster import Cluster
from pykbroker.client.connection import Connect, Habits
from pykbroker.client.settings import ClientSettings
from pykbroker.errors import ExitCode, StartError
from pykbroker.machine.open_port import OpenPort
from pykbroker.registry.election import DEFAULT_GROUP_ID, Election, Identity, SoleInstance
from pykbroker.registry.following import Follower
from pykbroker.registry.refusals import store_failed
from pykbroker.registry.subjects import Subjects
from pykbroker.registry.topic import SchemasTopic
from pykbroker.registry.writing import Writer
from wire.messages.metadata import MetadataRequest

if TYPE_CHECKING:
    from ssl import SSLContext

    from pykbroker.machine.web_server import ServerTls


class Way(NamedTuple):
    """How the registry connects to the Kafka cluster.

    `servers` is a comma-separated list of HOST:PORT. `connector`, if given, creates the function that opens connections.
    """

    servers: str
    client: ClientSettings
    client_id: str = "pykbroker-registry"
    connector: Callable[[Habits], Connect] | None = None

    def reach(self) -> Cluster:
        """Connect to the cluster. Raises: StartError."""
        habits = Habits(self.client_id)
        return Cluster.reach(
            self.servers, self.client, habits, self.connector(habits) if self.connector else None
        )


class Place(NamedTuple):
    """An HTTP listener of the registry. Port 0 picks a free port."""

    host: str
    port: int
    tls: ServerTls | None = None


class Authenticator(Protocol):
    def check(self, authorization: str | None) -> None:
        """Check the Authorization header of a request. Raises: HttpRefusal."""


class RegistryOptions(NamedTuple):
    """The settings that concern neither the listeners nor the connection to the brokers.

    Attributes:
        advertised_host: Where other registries reach this one; by default the address of its first listener.
        advertised_port: Likewise.
        forwarding_tls: Used to forward writes to a leader that advertises HTTPS.
        requires_https: Never forward writes to a leader over plain HTTP.
        default_config: The fields of a CONFIG record that apply where no stored record sets them.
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


DEFAULT_OPTIONS = RegistryOptions()


class Parts(NamedTuple):
    """The components that are created again after `Registry.forget`."""

    follower: Follower
    election: Election
    writer: Writer

    def close(self) -> None:
        self.election.stop()
        self.follower.stop()
        self.writer.close()


class Registry:
    """A schema registry. It listens from its creation until `close`, and connects at `start` or at the first request.

    Args:
        way: The connection to the cluster.
        listeners: One or several. The first is advertised to the other registries.
        is_alone: The cluster has no other registry, so there is no leader election.
        authenticator: Checks every request. With None, anyone can use the registry.
        before_request: Called with the method and the path of each request. It may block or raise HttpRefusal.

    Raises:
        StartError: A listener cannot be opened.
    """

    def __init__(
        self,
        way: Way,
        listeners: Place | Sequence[Place],
        is_alone: bool = False,
        authenticator: Authenticator | None = None,
        before_request: Callable[[str, str], None] = lambda method, path: None,
        options: RegistryOptions = DEFAULT_OPTIONS,
    ) -> None:
        self._way, self._is_alone, self._authenticator, self._options = way, is_alone, authenticator, options
        self.trusted, self.meet = options.forwarding_tls, before_request
        self._parts: Parts | None = None
        self._lock = Lock()
        self._cluster_id: str | None = None
        listeners = [listeners] if isinstance(listeners, Place) else listeners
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

    def _listen(self, listener: Place, stack: ExitStack) -> OpenPort:
        try:
            port = OpenPort(
                listener.host, listener.port, partial(self._serve, listener), "pykbroker registry"
            )
        except OSError as error:
            from pykbroker.server.net.binding import why_not

            message = f"the schema registry on port {listener.port}: {why_not(error, listener.port)}"
            raise StartError(message, ExitCode.UNAVAILABLE) from error
        stack.callback(port.close)
        return port

    def _serve(self, listener: Place, port: OpenPort) -> None:
        from pykbroker.registry.http.server import RegistryServer

        server = RegistryServer(self, port)
        server.tls = listener.tls
        server.answer_all()

    def start(self) -> Parts:
        """Start reading the topic and join the election, unless that has already happened."""
        with self._lock:
            if self._parts is None:
                connect = self._way.reach
                new_subjects = partial(Subjects, self._options.default_config, self._options.is_mode_mutable)
                follower = Follower(connect, self._options.topic, new_subjects)
                election = self._create_election()
                self._parts = Parts(follower, election, Writer(follower, election, connect))
                follower.start()
            return self._parts

    def _create_election(self) -> Election:
        if self._is_alone:
            return SoleInstance(self.identity)
        from pykbroker.registry.group_election import GroupElection

        return GroupElection(
            self.identity, self._way.reach, self._options.group_id, self._options.requires_https
        )

    def forget(self) -> None:
        """Discard all state before the topic is deleted. The next request starts the registry again."""
        with self._lock:
            parts, self._parts = self._parts, None
        if parts is not None:
            parts.close()

    def ready(self, timeout_s: float) -> Parts:
        """Wait until the registry has read the topic to its end. Raises: RegistryError."""
        parts = self.start()
        if not parts.follower.wait_ready(timeout_s):
            raise store_failed(
                parts.follower.failure or f"the schemas topic was not read within {timeout_s:g} s"
            )
        return parts

    def cluster_ids(self) -> tuple[str, str]:
        """Return the ID of the Kafka cluster and the group ID of its registries. Raises: StartError."""
        if self._cluster_id is None:
            with self._way.reach() as cluster:
                self._cluster_id = cluster.metadata(MetadataRequest(topics=[])).cluster_id or ""
        return self._cluster_id, self._options.group_id

    def check_login(self, authorization: str | None) -> None:
        """Check the Authorization header of a request. Raises: HttpRefusal."""
        if self._authenticator is not None:
            self._authenticator.check(authorization)

    def close(self) -> None:
        self._ports.close()
        self.forget()

    def __enter__(self) -> Registry:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
