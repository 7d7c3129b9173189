"""The addresses that a program in a container can reach."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence
from typing import NamedTuple, Protocol

from pykbroker.testing.docker.containers.spec import ScramCredential

LOCAL_NAMES = ("", "localhost", "127.0.0.1", "0.0.0.0", "::1", "[::1]")


STARTING = "starting"
"""The kind of an endpoint without a port, which stands for a container whose server does not listen yet."""
FORWARDED = "forwarded"
"""The kind of an endpoint without a port, which stands for the containers of a real engine."""


class RunningBroker(Protocol):
    """What the programs that bypass Kafka's protocol need from a broker. `StackBroker` documents the methods."""

    @property
    def chroot(self) -> str: ...

    def add_scram_credential(self, credential: ScramCredential) -> None: ...

    def own_client_settings(self) -> tuple[int, Mapping[str, str]] | None: ...

    def znode_children(self, path: str) -> list[str] | None: ...

    def znode_data(self, path: str) -> bytes | None: ...

    def has_unhealthy_partitions(self) -> bool: ...


class Endpoint(NamedTuple):
    """A port at which a container listens.

    Attributes:
        hostnames: The names and addresses of its container, in lower case.
        kind: "kafka", "zookeeper", "registry", "other", STARTING or FORWARDED.
        port: Where it listens on this machine's loopback interface, or 0 if it has no socket.
        broker: The broker that listens there. For ZooKeeper, it is any running broker that uses it.
        is_own: Whether it belongs to the calling container, so that localhost reaches it.
        probe: For FORWARDED, returns whether a host accepts connections at a port.
    """

    hostnames: Collection[str]
    container_port: int
    kind: str
    port: int
    broker: RunningBroker | None
    is_own: bool
    probe: Callable[[str, int], bool] | None = None

    def listens(self, host: str, port: str) -> bool:
        if self.probe is None:
            return self.is_at(host) and str(self.container_port) == port
        return self.is_at(host) and port.isdecimal() and len(port) <= 5 and self.probe(host, int(port))

    def is_at(self, host: str) -> bool:
        return host.lower() in self.hostnames or (self.is_own and host.lower() in LOCAL_NAMES)


Network = Callable[[], Sequence[Endpoint]]
"""Returns the endpoints that listen at the moment."""


def find_endpoint(
    network: Network, addresses: str, kind: str | None = None, default_port: int = 0
) -> Endpoint | None:
    """Return the first endpoint that listens at one of `[PROTOCOL://]HOST[:PORT],...`."""
    for address in addresses.split(","):
        address = address.strip().rpartition("://")[2].partition("/")[0]
        host, _, port = address.rpartition(":") if ":" in address else (address, "", str(default_port))
        for endpoint in network():
            if kind in (None, endpoint.kind) and endpoint.listens(host, port):
                return endpoint
    return None
