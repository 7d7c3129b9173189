"""One registry: its parts, and how they are started and stopped.

    clients -> http/server.py -> http/reads.py        -> subjects.py <- following.py <- the topic
                              -> writing.py: decide, write, wait until it was read          ^
                              -> the registry that writes, (group_election.py) -------------'

What is asked before the topic was read waits for that.
"""

from __future__ import annotations

from collections.abc import Callable
from threading import Lock
from typing import TYPE_CHECKING, NamedTuple

from pykbroker.client.cluster import Cluster
from pykbroker.client.connection import Habits
from pykbroker.client.settings import ClientSettings
from pykbroker.errors import ExitCode, StartError
from pykbroker.machine.open_port import OpenPort
from pykbroker.registry.election import Election, Identity, SoleInstance
from pykbroker.registry.following import Follower
from pykbroker.registry.http.logins import Logins
from pykbroker.registry.refusals import store_failed
from pykbroker.registry.topic import SchemasTopic
from pykbroker.registry.writing import Writer

if TYPE_CHECKING:
    from ssl import SSLContext


class Way(NamedTuple):
    """To the cluster. servers: HOST:PORT,... name: as which brokers see the registry (client.id)."""

    servers: str
    client: ClientSettings
    name: str = "pykbroker-registry"

    def reach(self) -> Cluster:
        """Raises: StartError."""
        return Cluster.reach(self.servers, self.client, Habits(self.name))


class Place(NamedTuple):
    """Where the registry is found. advertised: the host that other registries ask; None: as it listens.

    tls: None: in the clear. trusted: how other registries are known that speak TLS.
    """

    host: str
    port: int
    advertised: str | None = None
    tls: SSLContext | None = None
    trusted: SSLContext | None = None


class Parts(NamedTuple):
    """What is made anew when the topic was emptied."""

    follower: Follower
    election: Election
    writer: Writer

    def close(self) -> None:
        self.election.stop()
        self.follower.stop()
        self.writer.close()


class Registry:
    """Its port is open from its making on, until `close`; the rest of it begins with `begin`, or with the first request.

    is_alone: there is no other one on the cluster, and no group to ask. logins: who may come in; None: everybody.
    meet: called with the method and the path of each request; it may wait, or raise Refused. Raises: StartError.
    """

    def __init__(
        self,
        way: Way,
        place: Place,
        is_alone: bool = False,
        logins: Logins | None = None,
        meet: Callable[[str, str], None] = lambda method, path: None,
    ) -> None:
        self._way, self._is_alone, self._logins = way, is_alone, logins
        self.tls, self.trusted, self.meet = place.tls, place.trusted, meet
        try:
            self._port = OpenPort(place.host, place.port, self._serve, "pykbroker registry")
        except OSError as error:
            from pykbroker.server.net.binding import why_not

            what = f"the schema registry on port {place.port}: {why_not(error, place.port)}"
            raise StartError(what, ExitCode.UNAVAILABLE) from error
        scheme = "http" if place.tls is None else "https"
        self.identity = Identity(place.advertised or self._port.host, self._port.number, scheme)
        self._parts: Parts | None = None
        self._lock = Lock()

    def _serve(self, port: OpenPort) -> None:
        from pykbroker.registry.http.server import RegistryServer

        RegistryServer(self, port).answer_all()

    def begin(self) -> Parts:
        """Again: returns what runs."""
        with self._lock:
            if self._parts is None:
                reach = self._way.reach
                follower = Follower(reach, SchemasTopic())
                election = self._election()
                self._parts = Parts(follower, election, Writer(follower, election, reach))
                follower.start()
            return self._parts

    def _election(self) -> Election:
        if self._is_alone:
            return SoleInstance(self.identity)
        from pykbroker.registry.group_election import GroupElection

        return GroupElection(self.identity, self._way.reach)

    def forget(self) -> None:
        """The topic is to be deleted. The next request begins anew."""
        with self._lock:
            parts, self._parts = self._parts, None
        if parts is not None:
            parts.close()

    def ready(self, patience_s: float) -> Parts:
        """When all was read that the topic had. Raises: Refused."""
        parts = self.begin()
        if not parts.follower.wait_ready(patience_s):
            raise store_failed(parts.follower.failure or "the topic was not read in time")
        return parts

    @property
    def url(self) -> str:
        """Where this machine finds it."""
        return self._port.url if self.tls is None else self._port.url.replace("http:", "https:", 1)

    def check_login(self, authorization: str | None) -> None:
        """authorization: that header. Raises: HttpRefusal."""
        if self._logins is not None:
            self._logins.check(authorization)

    def close(self) -> None:
        self._port.close()
        self.forget()

    def __enter__(self) -> Registry:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


def trusting(certificate: str) -> SSLContext:
    """How a registry knows others of its kind: by who the system trusts, or by what stands in its own file."""
    import ssl

    context = ssl.create_default_context()
    context.load_verify_locations(certificate)
    return context
