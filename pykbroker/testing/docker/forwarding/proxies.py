"""Keep a proxy running for each local server that shares a network with real containers."""

from __future__ import annotations

import threading
from collections.abc import Collection, Mapping
from contextlib import AbstractContextManager, ExitStack, suppress
from dataclasses import dataclass, field
from functools import partial

from pykbroker.base.machine.daemon_thread import DaemonThread
from pykbroker.base.program_log import get_logger
from pykbroker.base.web.web_server import HttpError
from pykbroker.testing.docker.containers.programs.endpoints import FORWARDED, Endpoint
from pykbroker.testing.docker.engine.config import Attachment
from pykbroker.testing.docker.engine.container import Container
from pykbroker.testing.docker.engine.engine import Engine
from pykbroker.testing.docker.engine.images import Kind
from pykbroker.testing.docker.forwarding.cleanup import Janitor
from pykbroker.testing.docker.forwarding.discovery import FoundEngine
from pykbroker.testing.docker.forwarding.proxy import DEFAULT_NETWORK, Proxy, ProxyStream, proxy_container
from pykbroker.testing.docker.forwarding.proxy_image import ProxyImage, provide_image

logger = get_logger(__package__)


@dataclass
class Deployment:
    """The proxy of a container in these networks. `proxy` is None if it could not start, which is not retried."""

    networks: Mapping[str, Attachment]
    proxy: Proxy | None = None
    cleanup: ExitStack = field(default_factory=ExitStack)


class Proxies:
    """The proxies of a run. A thread follows the local engine, so that no broker's start waits for Docker."""

    def __init__(self, engine: Engine, found: FoundEngine, janitor: Janitor, run_id: str) -> None:
        self._engine, self._found, self._janitor, self._run_id = engine, found, janitor, run_id
        self.identifiers: set[str] = set()  # the container IDs of all proxies so far
        self._image: ProxyImage | None = None
        self._real_names: dict[str, frozenset[str]] = {}  # by the ID of each network that has real containers
        self._linked: set[str] = set()  # the IDs of the containers that need a proxy in the default network
        self._probing: set[str] = set()  # the IDs of those whose scripts probe real containers
        self._deployments: dict[Container, Deployment] = {}
        self._lock = threading.RLock()
        self._is_closed = False
        self._thread = DaemonThread(target=self._follow_engine, name="docker proxies")
        self._thread.start()

    def add_real_names(self, network_id: str, names: Collection[str]) -> None:
        """Record that a network has real containers with these names."""
        with self._engine.changed:
            known = self._real_names.get(network_id, frozenset())
            self._real_names[network_id] = known | {each.lower() for each in names}
            self._engine.changed.notify_all()

    def link(self, container: Container) -> str:
        """Return a container's address in the default network, which has no name resolution.

        Raises:
            HttpError: The container runs no server in that network.
        """
        self._linked.add(container.id)
        proxy = self._proxy_of(container)
        if proxy is None or DEFAULT_NETWORK not in proxy.addresses:
            raise HttpError(400, f"cannot link to {container.name}: it runs no server in the default network")
        return str(proxy.addresses[DEFAULT_NETWORK].ip)

    def real_endpoints(self, container: Container) -> list[Endpoint]:
        """Return the real containers whose ports a script in a local container can probe."""
        names = {name for each in [*container.networks] for name in self._real_names.get(each.id, ())}
        return [Endpoint(names, 0, FORWARDED, 0, None, False, partial(self._probe, container))]

    def _probe(self, container: Container, host: str, port: int) -> bool:
        self._probing.add(container.id)
        proxy = self._proxy_of(container)
        return proxy is not None and proxy.can_connect(host, port)

    def _proxy_of(self, container: Container) -> Proxy | None:
        with self._lock:
            self.update()
            return self._deployments[container].proxy if container in self._deployments else None

    def _networks_of(self, container: Container) -> dict[str, Attachment]:
        """Return the networks in which a container needs a proxy now. The caller holds the engine's lock."""
        process = container.process
        if process is None or not container.is_running or container.image.kind is not Kind.SERVICE:
            return {}
        is_server = process.is_settled and process.endpoints()
        if not (is_server or container in self._deployments or container.id in self._probing):
            return {}
        networks = {}
        for network, attachment in container.networks.items():
            if network.name == DEFAULT_NETWORK and container.id in self._linked:
                networks[network.name] = Attachment()
            elif network.id in self._real_names:
                names = {container.name, container.hostname, container.id[:12], *container.link_names}
                networks[network.name] = attachment._replace(
                    aliases=(*sorted(names.union(attachment.aliases)),)
                )
        return networks

    def _wanted(self) -> dict[Container, dict[str, Attachment]]:
        with self._engine.changed:
            containers = [] if self._is_closed else self._engine.all_containers()
            return {each: networks for each in containers if (networks := self._networks_of(each))}

    def _follow_engine(self) -> None:
        def state() -> object:
            return self._wanted(), [each.process.endpoints() for each in self._wanted() if each.process]

        seen = None
        while not self._is_closed:
            with self._engine.changed:
                while state() == seen and not self._is_closed:
                    self._engine.changed.wait()
                seen = state()
            self.update()

    def update(self) -> None:
        """Start and remove proxies, and return when they match the local containers."""
        with self._lock:
            wanted = self._wanted()
            for container, each in [*self._deployments.items()]:
                if each.networks != wanted.get(container) or (each.proxy and each.proxy.has_ended):
                    with suppress(HttpError):  # The cleanup at the end of the run tries again.
                        self._deployments.pop(container).cleanup.close()
            for container, networks in wanted.items():
                try:
                    self._deploy(container, networks)
                except HttpError as error:
                    self._deployments[container].proxy = None
                    problem = f"real containers cannot reach it, because it has no proxy container: {error}"
                    logger.warning("%s: %s", container.name, problem)
                    container.report_unmet(problem)

    def _deploy(self, container: Container, networks: Mapping[str, Attachment]) -> None:
        if (deployment := self._deployments.get(container)) is None:
            deployment = self._deployments[container] = Deployment(networks)
            for each in map(self._engine.network, networks):
                if each.driver != "bridge":
                    raise HttpError(
                        501, f"the {each.driver} network {each.name} could open it to other machines"
                    )
            with self._janitor.creating():
                stream = deployment.cleanup.enter_context(self._launch(container.name, networks))
            deployment.proxy = Proxy(container, stream)
        if deployment.proxy is not None:
            deployment.proxy.update_ports()

    def _launch(self, name: str, networks: Mapping[str, Attachment]) -> AbstractContextManager[ProxyStream]:
        upstream = self._found.upstream
        # A prune can remove it.
        if self._image is None or not upstream.find(f"/images/{self._image.name}/json"):
            self._image = provide_image(upstream, self._found.version.get("Arch", ""), self._run_id)
        return proxy_container(upstream, self._image, self._run_id, name, networks, self.identifiers)

    def close(self) -> None:
        with self._engine.changed:
            self._is_closed = True
            self._engine.changed.notify_all()
        self._thread.join()
        self.update()
