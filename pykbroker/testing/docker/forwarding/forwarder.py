"""The state of a run that forwards, and which engine owns an object."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import Any

from pykbroker.base.program_log import get_logger
from pykbroker.base.web.web_server import HttpError
from pykbroker.testing.docker.engine.config import labels_of, new_id
from pykbroker.testing.docker.engine.container import Container
from pykbroker.testing.docker.engine.engine import Engine
from pykbroker.testing.docker.engine.images import UnknownImage
from pykbroker.testing.docker.engine.networks import BUILT_IN_NETWORKS, Network
from pykbroker.testing.docker.forwarding.cleanup import Janitor, remove_objects
from pykbroker.testing.docker.forwarding.discovery import FoundEngine
from pykbroker.testing.docker.forwarding.ownership import RUN_LABEL
from pykbroker.testing.docker.forwarding.proxies import Proxies

logger = get_logger(__package__)

SHORT_ID_LENGTH = 12
REUSE_LABELS = frozenset(
    (
        "org.testcontainers.hash",  # Java
        "org.testcontainers.container-hash",  # Node.js
        "org.testcontainers.reuse-hash",  # .NET
        "org.pykbroker.keep",
    )
)


class Forwarder:
    """Joins the local engine and the upstream engine. Any thread may call its methods, which raise HttpError.

    Attributes:
        upstream: Sends requests on behalf of a client, which decides how long to wait.
        socket_path: Where clients connect to pykbroker.
        real_volumes: The names of the volumes that the run's real containers have mounted.
    """

    def __init__(self, engine: Engine, found: FoundEngine, socket_path: str) -> None:
        self.engine, self.found, self.upstream = engine, found, found.upstream.without_timeout()
        self.socket_path = socket_path
        self.run_id = new_id()[:16]
        self.janitor = Janitor(found.upstream, self.run_id)
        self.proxies = Proxies(engine, found, self.janitor, self.run_id)
        self.real_volumes: set[str] = set()

    def labelled(self, body: Mapping[str, Any]) -> dict[str, Any]:
        """Return the body that creates an object with the run's label, unless the client wants to reuse it."""
        labels = labels_of(body)
        return {
            **body,
            "Labels": labels if REUSE_LABELS & labels.keys() else labels | {RUN_LABEL: self.run_id},
        }

    def warn(self, message: str) -> None:
        """Log a problem once, and list it again if the command fails."""
        if self.engine.unmet.add(message):
            logger.warning("%s", message)

    def is_local_image(self, reference: str) -> bool:
        try:
            self.engine.images.classify(reference)
        except UnknownImage:
            return False
        return True

    def local_container(self, reference: str) -> Container | None:
        try:
            container = self.engine.container(reference)
        except HttpError:
            return None
        # The name of a real container, such as "db", can also be the start of a local ID.
        is_certain = len(reference) >= SHORT_ID_LENGTH or container.name == reference.removeprefix("/")
        return container if is_certain or not self.upstream.find(f"/containers/{reference}/json") else None

    def copy_network(self, reference: str) -> Network | None:
        """Return the local copy of a network, or None if the upstream engine has no such network."""
        if reference in ("default", *BUILT_IN_NETWORKS):
            return self.engine.network(reference)
        if not reference or (found := self.upstream.find(f"/networks/{reference}")) is None:
            return None
        if found["Name"] in BUILT_IN_NETWORKS:
            return self.engine.network(found["Name"])
        with self.engine.changed:
            if found["Id"] not in self.engine.networks:
                for each in [*self.engine.networks.values()]:
                    if each.name == found["Name"]:  # Another client of the engine has replaced it.
                        self.engine.remove_network(each)
                self.engine.add_network(
                    Network(found["Name"], labels_of(found), found["Driver"], found, found["Id"])
                )
                # Containers from outside the run can use it.
                if labels_of(found).get(RUN_LABEL) != self.run_id:
                    names = [each["Name"] for each in (found.get("Containers") or {}).values()]
                    self.proxies.add_real_names(found["Id"], names)
            return self.engine.networks[found["Id"]]

    def prepare_networks(self, reference: str) -> None:
        """Make the local servers reachable in the networks of a real container, if it exists."""
        if (details := self.upstream.find(f"/containers/{reference}/json")) is None:
            return
        names = (
            details["Name"].removeprefix("/"),
            details["Config"]["Hostname"],
            details["Id"][:SHORT_ID_LENGTH],
        )
        for name, endpoint in (details["NetworkSettings"]["Networks"] or {}).items():
            if (network := self.copy_network(name)) and network.name not in BUILT_IN_NETWORKS:
                self.proxies.add_real_names(network.id, [*names, *(endpoint.get("Aliases") or ())])
        self.proxies.update()

    def remove_network(self, reference: str) -> None:
        self.proxies.update()
        if (network := self.copy_network(reference)) is not None:
            self.engine.check_removable(network)
        self.upstream.call("DELETE", f"/networks/{reference}")
        if network is not None:
            self.engine.remove_network(network)

    def remove_volume(self, name: str, force: bool = False) -> None:
        volume = self.engine.volumes.get(name)
        if volume is not None and self.engine.is_in_use(volume):
            raise HttpError(409, f"remove {name}: volume is in use")
        self.upstream.call("DELETE", f"/volumes/{name}", force=force or volume is not None)
        self.real_volumes.discard(name)
        if volume is not None:
            self.engine.remove_volume(volume)

    def reap(self, labels: Sequence[str]) -> None:
        """Remove the run's real objects that have these labels, as Ryuk would."""
        self.proxies.update()
        # The cleanup at the end reports what is left.
        remove_objects(self.found.upstream, self.run_id, labels)

    def adopt_built_in_networks(self) -> None:
        """Give the local copies the IDs by which clients know these networks."""
        with suppress(HttpError):
            identifiers = {each["Name"]: each["Id"] for each in self.found.upstream.call("GET", "/networks")}
            with self.engine.changed:
                for network in self.engine.networks.values():
                    network.id = identifiers.get(network.name, network.id)
                self.engine.networks = {each.id: each for each in self.engine.networks.values()}

    def close(self) -> None:
        try:
            self.proxies.close()
        finally:
            if reason := self.janitor.finish():
                logger.error(
                    "The cleanup is incomplete: %s. The containers, networks and volumes of this run have the label %s=%s",
                    *(reason, RUN_LABEL, self.run_id),
                )
