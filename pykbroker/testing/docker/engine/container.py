"""One container: its state, its files and its networks."""

from __future__ import annotations

import threading
import time
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, BinaryIO

from pykbroker.base.web.web_server import HttpError
from pykbroker.testing.docker.containers.files import ContainerFiles, Entry
from pykbroker.testing.docker.containers.images.names import parse_image
from pykbroker.testing.docker.containers.service import Service
from pykbroker.testing.docker.containers.spec import DOCKER_HOSTS
from pykbroker.testing.docker.engine.config import Attachment, ContainerConfig
from pykbroker.testing.docker.engine.images import Image, Kind
from pykbroker.testing.docker.engine.networks import BUILT_IN_NETWORKS, Network
from pykbroker.testing.docker.engine.output import Output
from pykbroker.testing.docker.engine.ports import PublishedPorts
from pykbroker.testing.docker.engine.process import Ending, Process, SkippedProcess
from pykbroker.testing.docker.engine.reaper import ReaperProcess
from pykbroker.testing.docker.engine.servers import ServerData
from pykbroker.testing.docker.engine.service_process import ServiceProcess
from pykbroker.testing.docker.engine.uploads import UploadedFiles

if TYPE_CHECKING:
    from pykbroker.testing.docker.containers.programs import Endpoint
    from pykbroker.testing.docker.engine.engine import Engine

PROCESSES = {Kind.SERVICE: ServiceProcess, Kind.REAPER: ReaperProcess, Kind.SKIPPED: SkippedProcess}


CANNOT_START = 128
MIN_RESTART_DELAY_S, MAX_RESTART_DELAY_S, STABLE_RUN_S = 0.1, 60.0, 10.0  # as in Docker


class Container:
    """A container. Its methods raise HttpError, and any thread may call them.

    Attributes:
        status: "created", "running", "paused", "restarting" or "exited".
        error: Why its last run failed, if pykbroker could not do what the container asked for.
        health: The result of its health check: "starting", "healthy" or "unhealthy".
        exit_count: How many of its runs have ended.
        hostnames: The names by which the containers of its networks reach it.
        link_names: The names that other containers have given it with `--link`.
        volumes: The mounted volumes, by their targets.
        data: What its broker or ZooKeeper keeps between runs, unless a volume keeps it.
        is_isolated: Whether it was disconnected from its last network.
        stdin: The input of an attached client.
    """

    def __init__(
        self, engine: Engine, identifier: str, name: str, image: Image, config: ContainerConfig, address: str
    ) -> None:
        self.engine, self.id, self.name, self.image, self.config = engine, identifier, name, image, config
        self.address = address
        self.hostname = config.hostname or identifier[:12]
        self.hostnames: set[str] = set()
        self.link_names: list[str] = []
        self.networks: dict[Network, Attachment] = {}
        self.volumes = {
            each.target: engine.volume(each.source) for each in config.mounts if each.kind == "volume"
        }
        self.status, self.error, self.health = "created", "", "starting"
        self.health_output: str | None = None
        self.exit_code = self.exit_count = self.restart_count = 0
        self.is_removed = self.is_isolated = self.was_log_read = False
        self.created = time.time()
        self.started: float | None = None
        self.finished: float | None = None
        self.output = Output(engine.changed)
        self.ports = PublishedPorts(config.bindings)
        self.files = UploadedFiles(engine.uploads, config.mounts, self.volumes)
        self.data = ServerData(f"data of {identifier}")
        self.stdin: BinaryIO | None = None
        self.process: Process | None = None
        self._restart_timer: threading.Timer | None = None
        self._restart_delay_s = 0.0
        self._operation = threading.RLock()  # Clients hold it to change the status. The process never does.

    @property
    def is_running(self) -> bool:
        return self.status in ("running", "paused", "restarting")

    @property
    def uses_host_network(self) -> bool:
        return any(each.name == "host" for each in [*self.networks])

    def service(self, files: ContainerFiles | None = None) -> Service:
        """Describe the container for the container model. It has the container's own files by default."""
        config = self.config
        return Service(
            self.name,
            self.image.runs_as,
            environment=dict(config.environment),
            command=config.start_command,
            command_key=config.start_key,
            ports=self.ports.by_container_port,
            uses_host_network=self.uses_host_network,
            files=files or self.files,
            hostnames=self.hostnames,
            hostname=self.hostname,
            address=next(filter(None, (each.address for each in [*self.networks.values()])), self.address),
            is_derived=str(parse_image(self.image.runs_as)) != self.image.name,
            may_have_proxy=self._may_have_proxy,
            has_real_clients=self.engine.servers.has_real_clients,
            working_dir=config.working_dir,
        )

    def _may_have_proxy(self, port: int) -> bool:
        skipped = (each.config for each in self.engine.all_containers() if each.image.kind is Kind.SKIPPED)
        return not any(port in ports for each in skipped for ports in each.bindings.values())

    def report_unmet(self, text: str) -> None:
        self.engine.unmet.add(f"{self.name}: {text}")

    def update_hostnames(self) -> None:
        """Recompute `hostnames` in place, because the plan of its servers has the same set."""
        attached = (name for each in self.networks.values() for name in (*each.aliases, each.address) if name)
        names = {
            each.lower()
            for each in (self.name, self.hostname, self.id[:12], self.address, *self.link_names, *attached)
        }
        self.hostnames |= names
        self.hostnames &= names

    def _network(self, reference: str) -> Network:
        return self.engine.network(reference) if self.is_running else self.engine.planned_network(reference)

    def connect(self, reference: str, attachment: Attachment) -> None:
        with self._operation, self.engine.changed:
            network = self._network(reference)
            network.check(attachment)
            if attachment.aliases and network.name in BUILT_IN_NETWORKS:
                raise HttpError(400, "an alias is supported only in a user-defined network")
            if not network.id:
                self.networks = {
                    each: value for each, value in self.networks.items() if each.name != network.name
                }
            if any(each.name == network.name for each in self.networks):
                if self.is_running:
                    raise HttpError(
                        403, f"endpoint with name {self.name} already exists in network {network.name}"
                    )
                return
            if network.id:
                _check_combination([*self.networks, network])
            if self.is_running:
                self.engine.publish(network, "connect", container=self.id)
            self.networks[network] = attachment
            self._on_networks_changed()

    def disconnect(self, reference: str) -> None:
        with self._operation, self.engine.changed:
            name = self._network(reference).name
            if (network := next((each for each in self.networks if each.name == name), None)) is None:
                raise HttpError(500, f"container {self.id} is not connected to the network {name}")
            if self.is_running:
                remaining = self.networks.keys() - {network}
                for peer in self.engine.servers.peers(self) if remaining else ():
                    if network in peer.networks and remaining.isdisjoint(peer.networks):
                        raise HttpError(
                            501,
                            f"pykbroker cannot separate {self.name} from {peer.name} while clients still reach it; "
                            "disconnect it from its other networks first",
                        )
            if network.id in self.engine.networks:
                self.engine.publish(network, "disconnect", container=self.id)
            del self.networks[network]
            self._on_networks_changed()

    def _on_networks_changed(self) -> None:
        self.update_hostnames()
        self.is_isolated = not self.networks
        if self.process is not None:
            self.process.on_networks_changed()

    def shares_network_with(self, other: Container) -> bool:
        return any(each in other.networks and each.name != "none" for each in [*self.networks])

    def reachable_endpoints(self) -> list[Endpoint]:
        """Return what listens right now, as a program in this container sees it."""
        found = []
        for other in self.engine.all_containers():
            for each in other.process.endpoints() if other.is_running and other.process else ():
                is_own = other is self or (self.uses_host_network and other.uses_host_network)
                if is_own or self.shares_network_with(other):
                    found.append(each._replace(is_own=is_own))
                found += [
                    each._replace(hostnames=DOCKER_HOSTS, container_port=port, is_own=self.uses_host_network)
                    for port in other.ports.by_container_port.get(each.container_port, ())
                    if not (self.is_isolated or other.is_isolated)
                ]
        return found + self.engine.real_endpoints(self)

    def start(self) -> bool:
        """Start the command, and wait until it has settled. Return False if it was already running."""
        with self._operation, self.engine.changed:
            self.engine.container(self.id)  # It may have been removed in the meantime.
            if self.status == "paused":
                raise HttpError(409, "cannot start a paused container, try unpause instead")
            if self.is_running:
                return False
            self.restart_count, self._restart_delay_s = 0, 0.0
            try:
                self.networks = {
                    self.engine.network(each.name): value for each, value in self.networks.items()
                }
                _check_combination([*self.networks])
                self.ports.publish(self.engine.ports_in_use())
            except HttpError as error:
                self.exit_code, self.error = self.exit_code or CANNOT_START, str(error)
                if self.config.auto_remove:
                    self.engine.forget(self, removes_volumes=True)
                raise
            process = self._run()
        process.wait_until_settled()
        return True

    def _run(self) -> Process:
        self.status, self.error, self.health, self.exit_code = "running", "", "starting", 0
        self.started = time.time()
        process = self.process = PROCESSES[self.image.kind](self)
        for network in self.networks:
            self.engine.publish(network, "connect", container=self.id)
        self.engine.publish(self, "start")
        process.start()
        return process

    def stop(self, ending: Ending) -> bool:
        """End the command and wait until it has ended. Return False if it did not run."""
        with self._operation:
            if not self.is_running or (process := self.process) is None:
                return False
            self.engine.publish(self, "kill", signal="15" if ending.is_clean else "9")
            if self.status == "paused" and ending.is_clean:
                self.engine.publish(self, "unpause")
            process.stop(ending)
            with self.engine.changed:
                if self._restart_timer is not None:
                    self._restart_timer.cancel()
                    self.status, self._restart_timer = "exited", None
                    self.engine.changed.notify_all()
        return True

    def on_exit(self, exit_code: int, error: str, ending: Ending | None) -> None:
        """Record that the process has ended. It calls this as its last step."""
        with self.engine.changed:
            self.status, self.exit_code, self.error, self.health = "exited", exit_code, error, "unhealthy"
            self.finished, self.stdin = time.time(), None
            self.exit_count += 1
            # What pykbroker could not do would fail again, and a client that waits must see the failure.
            if (
                ending is None
                and not error
                and self.config.restart_policy.applies(exit_code, self.restart_count)
            ):
                self._schedule_restart(self.finished - (self.started or 0))
            for network in self.networks:
                self.engine.publish(network, "disconnect", container=self.id)
            self.engine.publish(self, "die", exitCode=str(exit_code))
            self.notify_volume_users()
        if self.config.auto_remove and ending is not Ending.RESTART:
            self.engine.forget(self, removes_volumes=True)

    def _schedule_restart(self, duration_s: float) -> None:
        def restart() -> None:
            with self._operation, self.engine.changed:
                if self._restart_timer is timer:
                    self._restart_timer = None
                    self._run()

        doubled_s = 2 * self._restart_delay_s if duration_s < STABLE_RUN_S else 0
        self._restart_delay_s = min(max(doubled_s, MIN_RESTART_DELAY_S), MAX_RESTART_DELAY_S)
        self.status, self.restart_count = "restarting", self.restart_count + 1
        timer = self._restart_timer = threading.Timer(self._restart_delay_s, restart)
        timer.daemon = True
        timer.start()

    def notify_volume_users(self) -> None:
        """Wake the scripts of other containers that may wait for a file in one of its volumes."""
        with self.engine.changed:
            for other in self.engine.all_containers() if self.volumes else ():
                if (
                    other is not self
                    and other.process
                    and {*other.volumes.values()} & {*self.volumes.values()}
                ):
                    other.process.on_files_changed(())

    def set_health(self, health: str, output: str) -> None:
        with self.engine.changed:
            self.health_output = output
            if health != self.health:
                self.health = health
                self.engine.publish(self, f"health_status: {health}")

    def pause(self) -> None:
        with self._operation:
            self.require_running().pause()
            self._set_status("paused", "pause")

    def unpause(self) -> None:
        with self._operation:
            if self.status != "paused" or self.process is None:
                raise HttpError(500, f"Container {self.id} is not paused")
            self.process.unpause()
            self._set_status("running", "unpause")

    def _set_status(self, status: str, event: str) -> None:
        with self.engine.changed:
            if self.is_running:
                self.status = status
                self.engine.publish(self, event)

    def require_running(self) -> Process:
        if self.status != "running" or self.process is None:
            state = self.status if self.is_running else "not running"
            raise HttpError(409, f"container {self.id} is {state}{self.error and f': {self.error}'}")
        return self.process

    def rename(self, name: str) -> None:
        with self._operation, self.engine.changed:
            if name.removeprefix("/") == self.name:
                raise HttpError(400, "the container already has this name")
            if self.is_running and self.process and self.process.endpoints():
                raise HttpError(
                    501, "pykbroker cannot rename the container of a running server; stop it first"
                )
            old_name, self.name = self.name, self.engine.check_name(name)
            self.update_hostnames()
            self.engine.publish(self, "rename", oldName=f"/{old_name}")

    def upload(self, entries: Mapping[str, Entry]) -> None:
        """Add files and folders, and wait until the command has reacted to them."""
        with self._operation, self.engine.changed:
            self.engine.container(self.id)
            for path, entry in entries.items():
                self.files.upload(path, entry)
            self.notify_volume_users()
            process = self.process if self.is_running else None
            if process is not None:
                process.on_files_changed([path for path, entry in entries.items() if entry.kind == "file"])
        if process is not None:
            process.wait_until_settled()

    def remove(self, force: bool, removes_volumes: bool = False) -> None:
        with self._operation:
            if self.is_running and not force:
                fix = "stop the container before removing or force remove"
                raise HttpError(409, f'cannot remove container "{self.name}": container is running: {fix}')
            self.stop(Ending.REMOVE)
            self.engine.forget(self, removes_volumes or self.config.auto_remove)

    def release(self) -> None:
        """Free the ports, files and data of a container that the engine has forgotten."""
        self.engine.servers.discard(self.data)
        self.ports.close()
        self.files.close()
        self.process = None


def _check_combination(networks: Sequence[Network]) -> None:
    if len(networks) > 1 and not all(each.has_addresses for each in networks):
        raise HttpError(400, "a container in the network host or none cannot be connected to another network")
