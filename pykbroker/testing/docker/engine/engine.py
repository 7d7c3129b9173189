"""The containers, networks and volumes that exist, and the events that have happened to them."""

from __future__ import annotations

import re
import threading
import time
from collections import Counter, deque
from collections.abc import Callable, Collection, Mapping, Sequence
from itertools import count
from typing import Any, TypeVar

from pykbroker.base.web.web_server import HttpError
from pykbroker.testing.docker.containers.programs import Endpoint
from pykbroker.testing.docker.engine.config import ContainerConfig, new_id
from pykbroker.testing.docker.engine.container import Container
from pykbroker.testing.docker.engine.executions import Execution
from pykbroker.testing.docker.engine.images import Image, Images
from pykbroker.testing.docker.engine.networks import BUILT_IN_NETWORKS, Network
from pykbroker.testing.docker.engine.servers import SharedServers
from pykbroker.testing.docker.engine.unmet import UnmetRequests
from pykbroker.testing.docker.engine.uploads import UploadStore
from pykbroker.testing.docker.engine.volumes import Volume
from pykbroker.testing.hosting.launcher import quiet_brokers

NAME = re.compile(r"[a-zA-Z0-9][a-zA-Z0-9_.-]{0,254}")
ANONYMOUS_LABEL = "com.docker.volume.anonymous"
MAX_CONTAINERS = 1000
MAX_EVENTS = 256  # as in Docker


T = TypeVar("T", Container, Network)


class Engine:
    """The state behind the socket. Its methods raise HttpError, and any thread may call them.

    Attributes:
        changed: Guards the state of the engine and of its containers, and is notified of each change.
        created_count: How many containers have been created, here or in a real engine.
        event_count: How many events there have been; `events` has the latest.
        on_reap: With --forward-to, removes the real objects that have all labels of one of Ryuk's filters.
        real_endpoints: With --forward-to, returns the real containers that a container can reach.
    """

    def __init__(self, servers: SharedServers, images: Images, uploads: UploadStore) -> None:
        self.servers, self.images, self.uploads = servers, images, uploads
        self.id = new_id()
        self.unmet = UnmetRequests()
        self.changed = threading.Condition()
        self.containers: dict[str, Container] = {}
        self.networks = {
            each.id: each
            for each in (Network(name, {}, driver) for name, driver in BUILT_IN_NETWORKS.items())
        }
        self.volumes: dict[str, Volume] = {}
        self.executions: dict[str, Execution] = {}
        self.events: deque[dict[str, Any]] = deque(maxlen=MAX_EVENTS)
        self.created_count = self.event_count = 0
        self.is_closed = False
        self.on_reap: Callable[[Sequence[str]], None] = lambda labels: None
        self.real_endpoints: Callable[[Container], list[Endpoint]] = lambda container: []

    def all_containers(self) -> list[Container]:
        with self.changed:
            return [*self.containers.values()]

    def container(self, reference: str) -> Container:
        return self._find(self.containers, reference.removeprefix("/"), f"No such container: {reference}")

    def network(self, reference: str) -> Network:
        name = "bridge" if reference == "default" else reference
        return self._find(self.networks, name, f"network {reference} not found")

    def planned_network(self, reference: str) -> Network:
        """Return a network or a placeholder. A container needs its networks only when it starts."""
        try:
            return self.network(reference)
        except HttpError:
            return Network(reference, id="")

    def volume(self, name: str) -> Volume:
        if (volume := self.volumes.get(name)) is None:
            raise HttpError(404, f"get {name}: no such volume")
        return volume

    def _find(self, objects: Mapping[str, T], reference: str, error: str) -> T:
        """Return the object with this name, or the only one whose ID starts with `reference`."""
        with self.changed:
            found = [each for each in objects.values() if each.name == reference]
            found = found or [
                each for each in objects.values() if reference and each.id.startswith(reference)
            ]
        if len(found) != 1:
            raise HttpError(404, error)
        return found[0]

    def create_container(self, name: str, image: Image, config: ContainerConfig) -> Container:
        with self.changed:
            if self.is_closed:
                raise HttpError(503, "pykbroker is stopping")
            if len(self.containers) >= MAX_CONTAINERS:
                raise HttpError(403, f"pykbroker keeps at most {MAX_CONTAINERS} containers; remove some")
            identifier = new_id()
            name = self.check_name(
                name or f"{re.sub(r'[:@].*', '', image.name.rpartition('/')[2])}-{identifier[:6]}"
            )
            for target, uses in Counter(each.target for each in config.mounts).items():
                if uses > 1:
                    raise HttpError(400, f"Duplicate mount point: {target}")
            for source in config.volumes_from:
                config.mounts[:0] = self.container(source).config.mounts
            networks = {self.planned_network(network): each for network, each in config.networks.items()}
            for network, attachment in networks.items():
                network.check(attachment)
            links = [(self.container(other), alias) for other, alias in config.links]
            config.mounts = [
                each._replace(source=self.create_volume(each.source, {}).name)
                if each.kind == "volume"
                else each
                for each in config.mounts
            ]
            container = Container(self, identifier, name, image, config, self._free_address())
            container.networks = networks
            container.update_hostnames()
            for other, alias in links:
                other.link_names.append(alias)
                other.update_hostnames()
            self.containers[identifier] = container
            self.created_count += 1
            self.publish(container, "create")
        return container

    def check_name(self, name: str) -> str:
        """Return a container name without its leading slash, if it is valid and unused. The caller holds `changed`."""
        name = name.removeprefix("/")
        if not NAME.fullmatch(name):
            raise HttpError(
                400, f"Invalid container name ({name}), only [a-zA-Z0-9][a-zA-Z0-9_.-] are allowed"
            )
        if owner := next((each for each in self.containers.values() if each.name == name), None):
            raise HttpError(
                409, f'Conflict. The container name "/{name}" is already in use by container "{owner.id}".'
            )
        return name

    def _free_address(self) -> str:
        """Return an address that only names a container. It is on loopback, so that no connection leaves this machine."""
        used = {each.address for each in self.containers.values()}
        addresses = (f"127.77.{number // 250}.{number % 250 + 2}" for number in count())
        return next(each for each in addresses if each not in used)

    def forget(self, container: Container, removes_volumes: bool) -> None:
        """Delete a container that does not run, and optionally its anonymous volumes."""
        with self.changed:
            if self.containers.pop(container.id, None) is None:
                return
            self.executions = {
                key: each for key, each in self.executions.items() if each.container is not container
            }
        container.release()
        with self.changed:
            for volume in container.volumes.values():
                if removes_volumes and volume.is_anonymous and not self.is_in_use(volume):
                    self.remove_volume(volume)
            container.is_removed = True
            self.publish(container, "destroy")

    def members(self, network: Network) -> list[Container]:
        """Return the running containers of a network."""
        return [each for each in self.all_containers() if network in each.networks and each.is_running]

    def add_network(self, network: Network) -> None:
        with self.changed:
            if network.name in ("", "default", *(each.name for each in self.networks.values())):
                raise HttpError(409, f"network with name {network.name} already exists")
            self.networks[network.id] = network
            self.publish(network, "create")

    def check_removable(self, network: Network) -> None:
        if network.name in BUILT_IN_NETWORKS:
            raise HttpError(403, f"{network.name} is a pre-defined network and cannot be removed")
        if self.members(network):
            raise HttpError(403, f"error while removing network: network {network.name} has active endpoints")

    def remove_network(self, network: Network) -> None:
        with self.changed:
            self.check_removable(network)
            if self.networks.pop(network.id, None):
                self.publish(network, "destroy")

    def create_volume(self, name: str, labels: dict[str, str]) -> Volume:
        """Return the volume with this name, and create it if it is missing. Without a name, it is anonymous."""
        if name and not NAME.fullmatch(name):
            raise HttpError(
                400, f"{name!r} is not a valid volume name; use an absolute path for a host directory"
            )
        volume = Volume(name or new_id(), labels if name else labels | {ANONYMOUS_LABEL: ""}, not name)
        with self.changed:
            if self.volumes.setdefault(volume.name, volume) is volume:
                self.publish(volume, "create")
            return self.volumes[volume.name]

    def is_in_use(self, volume: Volume) -> bool:
        return any(volume in each.volumes.values() for each in self.all_containers())

    def remove_volume(self, volume: Volume) -> None:
        with self.changed:
            if self.is_in_use(volume):
                raise HttpError(409, f"remove {volume.name}: volume is in use")
            if self.volumes.pop(volume.name, None):
                for data in volume.data.values():
                    self.servers.discard(data)
                for path in volume.uploaded.values():
                    self.uploads.remove(path)
                self.publish(volume, "destroy")

    def ports_in_use(self) -> Collection[int]:
        """Return the host ports of the running containers."""
        published = (each.ports.by_container_port for each in self.all_containers() if each.is_running)
        return {port for each in published for ports in each.values() for port in ports}

    def publish(self, actor: Container | Network | Volume, action: str, **details: str) -> None:
        """Record an event for `docker events`, and wake all threads that wait for a change."""
        now = time.time()
        former = {}  # the fields of old API versions
        if isinstance(actor, Container):
            identifier, attributes = (
                actor.id,
                actor.config.labels | {"name": actor.name, "image": actor.config.image},
            )
            former = {"status": action, "id": actor.id, "from": actor.config.image}
        elif isinstance(actor, Network):
            identifier, attributes = actor.id, {"name": actor.name, "type": actor.driver}
        else:
            identifier, attributes = actor.name, {"driver": "local"}
        event = {
            "Type": type(actor).__name__.lower(),
            "Action": action,
            "Actor": {"ID": identifier, "Attributes": attributes | details},
        }
        with self.changed:
            self.events.append(
                {**former, **event, "scope": "local", "time": int(now), "timeNano": int(now * 1e9)}
            )
            self.event_count += 1
            self.changed.notify_all()

    def close(self) -> None:
        """Remove all containers, the newest first."""
        with self.changed:
            self.is_closed = True
            self.changed.notify_all()
        for container in self.all_containers():  # A frozen broker would delay the others.
            if (process := container.process) is not None:
                process.thaw()
        with quiet_brokers():
            for container in reversed(self.all_containers()):
                container.remove(force=True)
