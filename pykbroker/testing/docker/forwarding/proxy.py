"""One proxy: a real container that has the names and ports of a local container."""

from __future__ import annotations

import socket
import struct
import threading
from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import ExitStack, contextmanager
from functools import partial
from io import BufferedIOBase
from ipaddress import IPv4Address, IPv4Interface
from itertools import count
from typing import Any, NamedTuple

from pykbroker.base.machine.daemon_thread import DaemonThread
from pykbroker.base.web.web_server import HttpError
from pykbroker.testing.docker.containers.spec import HOST
from pykbroker.testing.docker.engine.config import Attachment, new_id
from pykbroker.testing.docker.engine.container import Container
from pykbroker.testing.docker.engine.output import STDOUT
from pykbroker.testing.docker.forwarding.cleanup import remove_container
from pykbroker.testing.docker.forwarding.ownership import PROXY_LABEL, RUN_LABEL
from pykbroker.testing.docker.forwarding.proxy_image import ProxyImage
from pykbroker.testing.docker.forwarding.relay import shut_down
from pykbroker.testing.docker.forwarding.tunnel import LISTEN, OPEN, PROBE, Tunnel
from pykbroker.testing.docker.forwarding.upstream import TIMEOUT_S, Upstream

DEFAULT_NETWORK = "bridge"
NAME_PREFIX = "pykbroker-proxy-"
OUTPUT_HEADER = struct.Struct(">BxxxI")
MAX_ERROR_BYTES = 300


class ProxyStream(NamedTuple):
    """The output and input of a running proxy, its address in each network, and the end of its error output."""

    read: Callable[[int], bytes]
    write: Callable[[bytes], object]
    addresses: Mapping[str, IPv4Interface]
    errors: bytearray


class Proxy:
    """Connects the clients of a proxy to the servers of a local container, until the stream ends."""

    def __init__(self, container: Container, stream: ProxyStream) -> None:
        self.addresses = stream.addresses
        self.has_ended = False
        self._container, self._errors = container, stream.errors
        self._tunnel = Tunnel(stream.read, stream.write)
        self._ports: Collection[int] | None = None
        self._numbers = count()
        self._results: dict[int, bytes] = {}
        self._changed = threading.Condition()
        DaemonThread(target=self._run, name=f"proxy of {container.name}").start()

    def update_ports(self) -> None:
        """Listen where the container's servers listen now.

        Raises:
            HttpError: The proxy reported an error.
        """
        if (ports := self._targets().keys()) != self._ports:
            if error := self._request(LISTEN, " ".join(map(str, ports))):
                raise HttpError(500, error)
            self._ports = ports

    def can_connect(self, host: str, port: int) -> bool:
        return not self._request(PROBE, f"{host} {port}")

    def _targets(self) -> dict[int, int]:
        """Map the open container ports to ports on loopback."""
        process = self._container.process
        return {
            each.container_port: each.port for each in (process.endpoints() if process else ()) if each.port
        }

    def _request(self, kind: int, text: str) -> str:
        """Send a request to the proxy, and return its error message, or "" on success."""
        number = next(self._numbers)
        self._tunnel.send(kind, number, text.encode())
        with self._changed:
            self._changed.wait_for(lambda: number in self._results or self.has_ended, TIMEOUT_S)
            result = self._results.pop(number, b"the proxy container does not respond. " + self._errors)
        return result.decode(errors="replace").strip()

    def _run(self) -> None:
        try:
            for kind, number, data in self._tunnel.frames():
                if kind == OPEN:
                    client, port = data.decode().split()
                    connection = socket.socket()
                    self._tunnel.add(
                        number, connection, partial(self._connect, connection, client, int(port))
                    )
                else:
                    with self._changed:
                        self._results[number] = data
                        self._changed.notify_all()
        finally:
            with self._changed:
                self.has_ended = True
                self._changed.notify_all()

    def _connect(self, connection: socket.socket, client: str, port: int) -> None:
        # Before release 28, Docker lets other machines reach a container's address if they have a route to it.
        is_member = any(IPv4Address(client) in each.network for each in self.addresses.values())
        if is_member and (target := self._targets().get(port)):
            connection.bind((HOST, 0))
            self._container.engine.servers.stack.container_clients.add(connection, client)
            connection.connect((HOST, target))


@contextmanager
def proxy_container(
    upstream: Upstream,
    image: ProxyImage,
    run_id: str,
    name: str,
    networks: Mapping[str, Attachment],
    identifiers: set[str],
) -> Iterator[ProxyStream]:
    """Run the proxy of the container `name` until the block ends, and add its ID to `identifiers`.

    Raises:
        HttpError: The proxy cannot be started.
    """
    first, *others = sorted(networks, key=lambda each: each != DEFAULT_NETWORK)
    # Podman's default network has another name, and is "bridge" only as a network mode.
    endpoints = {} if first == DEFAULT_NETWORK else {first: _endpoint(networks[first])}
    body = {
        "Image": image.name,
        "Entrypoint": [*image.command, "0.0.0.0"],
        "Env": image.environment,
        "Labels": {RUN_LABEL: run_id, PROXY_LABEL: name},
        "StopSignal": "SIGKILL",  # Podman's forced removal sends this signal first, and waits.
        "User": "65534:65534",
        **dict.fromkeys(("OpenStdin", "StdinOnce", "AttachStdin", "AttachStdout", "AttachStderr"), True),
        "HostConfig": {
            "NetworkMode": first,
            "CapDrop": ["ALL"],
            "ReadonlyRootfs": True,
            "LogConfig": {"Type": "none"},  # Its output is the clients' traffic.
        },
        "NetworkingConfig": {"EndpointsConfig": endpoints},
    }
    with ExitStack() as cleanup:
        identifier = upstream.call("POST", "/containers/create", body, name=NAME_PREFIX + new_id()[:12])["Id"]
        identifiers.add(identifier)
        cleanup.callback(remove_container, upstream, identifier)
        for each in others:
            membership = {"Container": identifier, "EndpointConfig": _endpoint(networks[each])}
            upstream.call("POST", f"/networks/{each}/connect", membership)
        connection = cleanup.enter_context(upstream.without_timeout().connect())
        attach = upstream.target(f"/containers/{identifier}/attach", stream=1, stdin=1, stdout=1, stderr=1)
        upstream.open(connection, "POST", attach, headers={"Connection": "Upgrade", "Upgrade": "tcp"}).close()
        output = AttachedOutput(cleanup.enter_context(connection.makefile("rb")))
        cleanup.callback(shut_down, connection)
        upstream.call("POST", f"/containers/{identifier}/start")
        joined = upstream.call("GET", f"/containers/{identifier}/json")["NetworkSettings"]["Networks"]
        addresses = {
            network if network in networks else DEFAULT_NETWORK: IPv4Interface(
                (each["IPAddress"], each["IPPrefixLen"])
            )
            for network, each in joined.items()
            if each["IPAddress"]
        }
        yield ProxyStream(output.read, connection.sendall, addresses, output.errors)


def _endpoint(attachment: Attachment) -> dict[str, Any]:
    fixed = {"IPv4Address": attachment.address} if attachment.address else None
    return {"Aliases": attachment.aliases, "IPAMConfig": fixed}


class AttachedOutput:
    """Separates the two streams of an attached container."""

    def __init__(self, file: BufferedIOBase) -> None:
        self._file = file
        self._buffer = bytearray()
        self.errors = bytearray()

    def read(self, size: int) -> bytes:
        """Read `size` bytes of standard output, or none if it ends first."""
        while len(self._buffer) < size:
            try:
                stream, length = OUTPUT_HEADER.unpack(self._file.read(OUTPUT_HEADER.size))
                (self._buffer if stream == STDOUT else self.errors).extend(self._file.read(length))
            except (struct.error, ValueError):  # The stream has ended, or the file was closed.
                return b""
            del self.errors[:-MAX_ERROR_BYTES]
        data = bytes(self._buffer[:size])
        del self._buffer[:size]
        return data
