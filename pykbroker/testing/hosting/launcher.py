"""Start and stop the services that run together in this process. `Cluster` and `pykbroker run` are built on it.

A *service* is a name that owns brokers, ports and anything else that must be stopped. Services can be added and removed
at any time. A metadata store belongs to all services that asked for it, and stops with the last of them.
"""

from __future__ import annotations

import logging
import threading
from collections.abc import Callable, Hashable, Iterator, Mapping
from contextlib import ExitStack, contextmanager, nullcontext
from functools import partial
from typing import TYPE_CHECKING, Any, NamedTuple

import trio

from pykbroker.base.program_log import get_logger
from pykbroker.base.text.words import parse_list
from pykbroker.config.dynamic import IN_PROCESS_STORE_HOST
from pykbroker.testing.broker import HOST, Broker
from pykbroker.testing.hosting.metadata_store import MetadataStore
from pykbroker.testing.hosting.sockets import UnpatchedNetwork, connect_ipv4

if TYPE_CHECKING:
    from pykbroker.testing.simulated.disk import MemoryDisk


class StoreNetwork(UnpatchedNetwork):
    """The machine's network, in which IN_PROCESS_STORE_HOST leads to an in-process metadata store."""

    def __init__(self, store: MetadataStore | None) -> None:
        self.store = store

    async def connect(self, host: str, port: int) -> trio.abc.Stream:
        if host == IN_PROCESS_STORE_HOST and self.store is not None:
            return self.store.connect()
        return await super().connect(host, port)

    async def lookup(self, host: str) -> list[str]:
        return [HOST] if host == IN_PROCESS_STORE_HOST else await super().lookup(host)

    async def open_stream(self, address: str, port: int) -> trio.abc.Stream:
        if address == HOST:  # Trio's own function would use a test's mock of `socket`.
            return await connect_ipv4(address, port)
        return await super().open_stream(address, port)


class LaunchedBroker(Broker):
    """A broker that keeps its metadata in the store of its network, under `chroot`, if that network has a store.

    With a `disk`, it continues with the data of an earlier broker. See `Ports` for `has_default_host`.
    The other arguments are those of `Broker`.
    """

    def __init__(
        self,
        settings: Mapping[str, object],
        network: StoreNetwork,
        chroot: str = "",
        disk: MemoryDisk | None = None,
        has_default_host: bool = False,
        **options: Any,
    ) -> None:
        self._has_default_host = has_default_host
        self._memory_disk = disk
        self._network = network
        self._store = network.store
        self._chroot = chroot
        if network.store is not None:
            settings = {"zookeeper.connect": f"{IN_PROCESS_STORE_HOST}:2181{chroot}", **settings}
        # DescribeLogDirs reports these paths, although they exist only in memory.
        log_dirs = settings.get("log.dirs")
        if isinstance(log_dirs, str) and parse_list(log_dirs):
            self._memory_paths = self._memory_paths._replace(log_dirs=tuple(parse_list(log_dirs)))
        super().__init__(settings, **options)

    def _cluster_key(self) -> Hashable:
        return super()._cluster_key() if self._store is None else (self._store, self._chroot)

    def expire_session(self) -> None:
        """Let the other brokers elect new leaders at once after this one was killed."""
        if self._store is not None:
            self._store.expire_session(self._server.id, self._chroot)

    def discard(self) -> None:
        """Stop without a controlled shutdown, which takes time and would only preserve data that is about to be lost."""
        if not self._loop.has_ended:
            self._call(self._supervisor.discard)
        self.stop()


@contextmanager
def quiet_brokers() -> Iterator[None]:
    """Suppress the log while a cluster stops. The brokers that still run would warn about each one that has stopped."""
    logger = get_logger("pykbroker")
    level = logger.level
    logger.setLevel(logging.CRITICAL)
    try:
        yield
    finally:
        logger.setLevel(level)


class _Resource(NamedTuple):
    """Something that a service owns."""

    service: str
    stop: Callable[[], object]


class Launcher:
    """The running services. Any thread may add and remove them."""

    def __init__(self) -> None:
        self._lock = threading.RLock()
        self._stops: list[_Resource] = []  # in the order of starting
        self._stores: dict[Hashable, tuple[MetadataStore, list[str]]] = {}  # with the services that use each

    def own(self, service: str, stop: Callable[[], object]) -> None:
        """Call `stop` when the service is removed, before whatever the service already owns is stopped."""
        with self._lock:
            self._stops.append(_Resource(service, stop))

    def store(
        self,
        service: str,
        key: Hashable = None,
        four_letter_words: frozenset[str] | None = None,
        directory: str | None = None,
    ) -> MetadataStore:
        """Return the metadata store with this key for a service to use, and start it if it does not run."""
        with self._lock:
            if key not in self._stores:
                self._stores[key] = MetadataStore(four_letter_words, directory), []
            store, users = self._stores[key]
            users.append(service)
            self.own(service, partial(self._release_store, service, key))
        return store

    def _release_store(self, service: str, key: Hashable) -> None:
        with self._lock:
            store, users = self._stores[key]
            users.remove(service)
            if not users:
                del self._stores[key]
                store.stop()

    @contextmanager
    def adding(self, service: str) -> Iterator[None]:
        """Stop whatever the block has started for a service if the block fails."""
        with self._lock:
            before = {id(resource) for resource in self._stops if resource.service == service}
        try:
            yield
        except BaseException:
            self._stop(lambda resource: resource.service == service and id(resource) not in before)
            raise

    def remove(self, service: str) -> None:
        """Stop everything that a service owns. Raises whatever ended one of its brokers earlier."""
        self._stop(lambda resource: resource.service == service)

    def stop(self) -> None:
        """Remove all services, the last one first. Raises whatever ended a broker earlier."""
        with quiet_brokers() if self._stores else nullcontext():
            self._stop(lambda resource: True)

    def _stop(self, is_selected: Callable[[_Resource], bool]) -> None:
        with ExitStack() as stops, self._lock:  # The lock is released before anything is stopped.
            for resource in filter(is_selected, self._stops):
                stops.callback(resource.stop)
            self._stops = [each for each in self._stops if not is_selected(each)]
