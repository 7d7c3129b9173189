"""What a container is created with, whether a compose file, an Engine API request or a container class describes it."""

from __future__ import annotations

import re
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import NamedTuple

from pykbroker.errors import ConfigError
from pykbroker.testing.docker.containers.files import ContainerFiles
from pykbroker.testing.docker.containers.images.families import family_of
from pykbroker.testing.docker.containers.images.family import Family, Role
from pykbroker.testing.docker.containers.images.releases import kafka_release, supported_releases
from pykbroker.testing.docker.containers.images.sample_files import image_files
from pykbroker.testing.docker.containers.report import Report


class Hook(NamedTuple):
    """A command that Docker runs in a started container. `key` is "post_start" or "healthcheck"."""

    key: str
    argv: list[str]
    environment: dict[str, str]
    working_dir: str | None = None


@dataclass
class Service:
    """A service.

    Attributes:
        is_derived: Whether its image is only based on `image`, and may have further files.
        command: The entry point, followed by the command; empty for the image's default.
        command_key: Which of the two keys error messages name.
        ports: Maps a container port to its host ports; 0 is a free port.
        uses_host_network: Every port is published as it is.
        hostnames: The names by which other services reach it, in lower case.
        hostname: What `hostname` prints in the container, if it is not the service's name.
        address: What `hostname -i` prints.
        has_real_clients: Whether real containers can connect to it, also at ports that are not published.
        may_have_proxy: Whether a proxy of the tests may listen at a port of this machine.
        working_dir: The default is the image's.
        report: The input that is not applied. An error prevents only this service from starting.
        optional_dependencies: Those of `dependencies` that are started only if their profile is enabled.
        unset_variables: The variables that it refers to and that are not set.
    """

    name: str
    image: str = ""
    is_built: bool = False
    environment: dict[str, str] = field(default_factory=dict)
    command: list[str] = field(default_factory=list)
    command_key: str = "command"
    ports: dict[int, list[int]] = field(default_factory=dict)
    uses_host_network: bool = False
    files: ContainerFiles = field(default_factory=ContainerFiles)
    hostnames: set[str] = field(default_factory=set)
    profiles: list[str] = field(default_factory=list)
    dependencies: list[str] = field(default_factory=list)
    optional_dependencies: set[str] = field(default_factory=set)
    replicas: int = 1
    hostname: str = ""
    address: str = "127.0.0.1"
    has_real_clients: bool = False
    may_have_proxy: Callable[[int], bool] = lambda port: False
    working_dir: str = ""
    hooks: list[Hook] = field(default_factory=list)
    report: Report = field(default_factory=Report)
    unset_variables: list[str] = field(default_factory=list)
    is_derived: bool = False

    def __post_init__(self) -> None:
        self.use_image(self.image, self.working_dir)

    @property
    def family(self) -> Family | None:
        return family_of(self.image)

    def use_image(self, image: str, working_dir: str | None = None) -> None:
        """Set the image, with its files and, unless `working_dir` is given, its working directory."""
        self.image = image
        family = self.family
        self.working_dir = working_dir or (family.working_dir if family else "/")
        if family is not None and family.role is Role.KAFKA:
            release = kafka_release(image, uses_zookeeper=False) or supported_releases()[-1]
            self.files.image = image_files(family, release)

    def host_ports(self, container_port: int) -> list[int]:
        """Return the ports at which this machine reaches a container port."""
        return [container_port] if self.uses_host_network else self.ports.get(container_port, [])

    def configured_ports(self) -> dict[str, int]:
        """Return the container ports that the family's `port_variables` select.

        Raises:
            ConfigError: A value is not a port number.
        """
        ports = {}
        for server, (variable, default) in self.family.port_variables.items() if self.family else ():
            text = self.environment.get(variable) or str(default)
            if not re.fullmatch("[0-9]{1,5}", text):
                raise ConfigError(variable, text, "not a port number")
            ports[server] = int(text)
        return ports
