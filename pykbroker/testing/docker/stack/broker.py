"""A broker of a stack."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import TYPE_CHECKING

from pykbroker.core.cluster.znodes import sanitize
from pykbroker.core.security.scram import make_salt, stored_credential
from pykbroker.errors import ConfigError, ExitCode, StartError
from pykbroker.server.peers.control_requests import API_VERSIONS
from pykbroker.server.security.initial_users import SALT_BYTES
from pykbroker.testing.broker import HOST
from pykbroker.testing.docker.containers.spec import ScramCredential
from pykbroker.testing.hosting.launcher import LaunchedBroker
from pykbroker.testing.simulated.disk import MemoryDisk
from pykbroker.tools.registry.settings.local_broker import choose_listener
from wire.messages.api_versions import ApiVersionsRequest
from zk.errors import NoNode

if TYPE_CHECKING:
    from pykbroker.assembly.broker import Broker as Server

JOIN_TIMEOUT_S = 60.0


class StackBroker(LaunchedBroker):
    """A broker that can join a cluster, and can be stopped and paused like a container."""

    _has_loaded_settings = True

    @property
    def client_address(self) -> str:
        """HOST:PORT of the first listener. With TLS the host is "localhost", which test certificates usually name."""
        first = self.listeners[0]
        host = "localhost" if first.protocol.endswith("SSL") else HOST
        return f"{host}:{first.port}"

    @property
    def has_rejected_clients(self) -> bool:
        """Whether a client has failed to authenticate."""
        return any(listener.failed_authentications for listener in self._server.ports.listeners)

    @property
    def has_ended(self) -> bool:
        """Whether it has stopped permanently. One that a fault has taken down has not."""
        return self._loop.has_ended

    @property
    def chroot(self) -> str:
        return self._chroot

    def add_scram_credential(self, credential: ScramCredential) -> None:
        self._call(self._supervisor.call, _store_credential, credential)

    def user_config(self, user: str) -> Mapping[str, str]:
        """Return a user's stored SCRAM credentials by mechanism, and its quotas."""
        return self._server.metadata.image.config(f"users/{sanitize(user)}")

    def own_client_settings(self) -> tuple[int, Mapping[str, str]] | None:
        """Return a port and the client settings with which the broker can connect to itself, if there are any."""
        try:
            listener, settings = choose_listener(self._server.config, self.listeners)
        except ConfigError:
            return None
        return listener.port, settings.values

    def znode_children(self, path: str) -> list[str] | None:
        """Return the children of a znode below the broker's chroot, or None if it does not exist."""
        children: list[str] | None = self._call(self._supervisor.call, _znode_children, path)
        return children

    def znode_data(self, path: str) -> bytes | None:
        data: bytes | None = self._call(self._supervisor.call, _znode_data, path)
        return data

    def has_unhealthy_partitions(self) -> bool:
        """Return whether a partition has no leader or has a replica outside its ISR."""
        return bool(self._call(self._supervisor.call, _has_unhealthy_partitions))

    def wait_for_brokers(self, count: int) -> None:
        """Wait until this broker's Metadata response lists `count` brokers.

        Raises:
            StartError: The brokers did not form a cluster in time.
        """
        try:
            self._call(self._supervisor.call, _wait_for_brokers, count, timeout=JOIN_TIMEOUT_S)
        except TimeoutError:
            raise StartError(
                f"the {count} brokers did not form a cluster within {JOIN_TIMEOUT_S:g} s"
            ) from None

    def check_peers(self) -> None:
        """Connect to every other broker, to detect wrong inter-broker certificates or credentials.

        Raises:
            StartError: A connection failed.
        """
        self._call(self._supervisor.call, _check_peers)

    def shut_down(self, timeout_s: float) -> None:
        """Wait for a clean shutdown, but at most `timeout_s`. `take_disk` then returns the data."""
        with suppress(TimeoutError):
            self._call(self._supervisor.shut_down, timeout=timeout_s)

    def take_disk(self) -> MemoryDisk:
        """Kill the broker if it still runs, and return its disk for a later broker."""
        if not self._loop.has_ended:
            self._call(self._supervisor.kill)
        disk = self._supervisor.disk
        assert isinstance(disk, MemoryDisk)
        return disk

    def pause(self) -> Callable[[], None]:
        """Stop responding, with all connections open, until the returned function is called."""
        return self._loop.freeze()


async def _znode_children(server: Server, path: str) -> list[str] | None:
    try:
        return (await server.store.children(path))[0]
    except NoNode:
        return None


async def _znode_data(server: Server, path: str) -> bytes | None:
    try:
        return (await server.store.get(path))[0]
    except NoNode:
        return None


async def _has_unhealthy_partitions(server: Server) -> bool:
    partitions = (each for topic in server.metadata.image.topics.values() for each in topic.partitions)
    return any(each.leader < 0 or len(each.isr) < len(each.replicas) for each in partitions)


async def _wait_for_brokers(server: Server, count: int) -> None:
    while len(server.metadata.image.brokers) < count:
        await server.metadata.wait_change()


async def _check_peers(server: Server) -> None:
    for other in server.metadata.image.brokers.values():
        if other.id != server.id:
            try:
                async with server.peers.new_peer(other) as peer:
                    await peer.request(API_VERSIONS, ApiVersionsRequest(), JOIN_TIMEOUT_S)
            except OSError as error:
                reason = f"cannot use the inter-broker listener of broker {other.id}: {error}"
                raise StartError(reason, ExitCode.CONFIG) from None


async def _store_credential(server: Server, credential: ScramCredential) -> None:
    user, mechanism, password = credential
    salt = make_salt(server.clock.random_bytes(SALT_BYTES))
    stored = stored_credential(password, mechanism, salt)
    await server.controller.configs.change(f"users/{sanitize(user)}", lambda old: {**old, mechanism: stored})
