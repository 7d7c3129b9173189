"""The settings of a Kafka service, as its image and its start command would produce them."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import NamedTuple

from pykbroker.base.program_log import get_logger
from pykbroker.base.text.words import parse_list
from pykbroker.config.broker import BrokerConfig, base_setting
from pykbroker.config.emulation import SETTING as EMULATE
from pykbroker.config.environ import setting_name
from pykbroker.config.image_variables import LOOPBACK
from pykbroker.config.listeners import broker_listeners
from pykbroker.config.loading import MOUNTED_FILES, LoadedSettings, load
from pykbroker.config.startup_notes import StartupNotes
from pykbroker.errors import ConfigError
from pykbroker.testing.docker.containers.files import ContainerFiles
from pykbroker.testing.docker.containers.images.families import UBUNTU
from pykbroker.testing.docker.containers.images.family import Family
from pykbroker.testing.docker.containers.images.releases import kafka_release, nearest_supported
from pykbroker.testing.docker.containers.planning.image_input import image_input
from pykbroker.testing.docker.containers.planning.missing_jaas import check_file_is_unused
from pykbroker.testing.docker.containers.planning.redpanda_ports import HttpPort
from pykbroker.testing.docker.containers.planning.start_command import StartCommand
from pykbroker.testing.docker.containers.service import Service
from pykbroker.testing.docker.containers.spec import ScramCredential

logger = get_logger("pykbroker.testing.docker.containers")

SET_ACL = "zookeeper.set.acl"
REGISTRY_PORT = 8081
JAAS_TRUST_STORE = re.compile(r"""(ssl\.truststore\.location\s*=\s*)["']?([^"'\s;]+)["']?""")


class NodeAddress(NamedTuple):
    """The address of a ZooKeeper server, a controller or a seed broker. `id` is a controller's node ID, if it is given."""

    host: str
    port: int
    id: str | None = None


@dataclass
class BrokerService:
    """A Kafka or Redpanda service, still with its container's addresses.

    Attributes:
        settings: Its settings, with paths of this machine.
        peers: The controllers or seed servers by which it joins a cluster, if it does not use ZooKeeper.
        peers_key: The setting or flag that names them.
        registry_port: The container port of its built-in schema registry.
        http_ports: Redpanda's ports "registry", "admin" and "proxy".
        sets_zookeeper_acls: zookeeper.set.acl, which is enforced by giving the metadata store no port.
    """

    service: Service
    settings: dict[str, str]
    notes: StartupNotes
    scram: Sequence[ScramCredential] = ()
    peers: list[NodeAddress] = field(default_factory=list)
    peers_key: str = ""
    registry_port: int | None = None
    sets_zookeeper_acls: bool = False
    http_ports: dict[str, HttpPort] = field(default_factory=dict)

    @property
    def config(self) -> BrokerConfig:
        return BrokerConfig(self.settings)

    def log_notes(self) -> None:
        name, notes = self.service.name, self.notes
        for warning in notes.warnings:
            logger.warning("%s: %s", name, warning)
        for line in filter(None, (*notes.lines, notes.summary)):
            logger.info("%s: %s", name, line)
        for detail in notes.details:
            logger.debug("%s: %s", name, detail)


def read_kafka(service: Service, command: StartCommand, sets: Sequence[str]) -> BrokerService:
    """Read a Kafka service.

    Args:
        sets: NAME=VALUE settings that override the service's.

    Raises:
        StartError: A setting is invalid or unsupported.
    """
    files = service.files
    file, variables, missing_jaas_file = image_input(service, command)
    environ = {"container": "compose", **variables}
    sets_acls = "true" in [environ.pop(name).lower() for name in [*environ] if setting_name(name) == SET_ACL]
    service.report.flush(service.name)  # it may explain an error of the loader
    overrides = [*_image_overrides(service), *command.overrides, *sets]
    loaded = load(None if file in MOUNTED_FILES else file, environ, overrides, files=files)
    if missing_jaas_file is not None:
        check_file_is_unused(missing_jaas_file, loaded)
    settings = _emulation(service, loaded.config) | _with_host_paths(loaded, files)
    given_dirs = parse_list(loaded.config.raw("log.dirs") or loaded.config.raw("log.dir") or "")
    log_dirs = given_dirs or [service.family.log_dir if service.family else Family.log_dir]
    settings["log.dirs"] = ",".join(map(files.real_path, log_dirs))
    reject_remote_urls(settings)
    broker = BrokerService(service, settings, loaded.notes, command.scram, sets_zookeeper_acls=sets_acls)
    if (port := service.configured_ports().get("registry")) and service.host_ports(port):
        broker.registry_port = port
    for key in "controller.quorum.voters", "controller.quorum.bootstrap.servers":
        if not broker.peers and not settings.get("zookeeper.connect"):
            broker.peers, broker.peers_key = node_addresses(settings.get(key, ""), 9093), key
    return broker


def _image_overrides(service: Service) -> list[str]:
    """Return the settings that an image's entry point applies to any properties file."""
    variables = service.environment
    if service.family is UBUNTU and (host := variables.get("ZOOKEEPER_HOST")):
        return [f"zookeeper.connect={host}:{variables.get('ZOOKEEPER_PORT') or 2181}"]
    return []


def _emulation(service: Service, config: BrokerConfig) -> dict[str, str]:
    """Return the settings that emulate the release and the default mode of the service's image."""
    uses_zookeeper = bool(config.raw("zookeeper.connect"))
    release = kafka_release(service.image, uses_zookeeper)
    if release is None:
        return {}
    settings = {}
    if service.family and release >= service.family.kraft_since and not uses_zookeeper:
        settings["process.roles"] = "broker,controller"
    if not config.raw(EMULATE):
        nearest = nearest_supported(release)
        settings[EMULATE] = "{}.{}".format(*nearest)
        if nearest != release:
            service.report.warn(
                "image", f"emulating Kafka {settings[EMULATE]}, the nearest to {service.image}"
            )
    return settings


def node_addresses(text: str, default_port: int) -> list[NodeAddress]:
    """Parse a list of [ID@]HOST[:PORT]."""
    found = []
    for entry in parse_list(text):
        node_id, _, address = entry.rpartition("@")
        host, _, port = address.rpartition("://")[2].partition(":")
        found.append(
            NodeAddress(host.lower(), int(port) if port.isdecimal() else default_port, node_id or None)
        )
    return found


def reject_remote_urls(settings: Mapping[str, str]) -> None:
    """Reject an OAuth endpoint on another host: it is a container that does not run, or not ours.

    Raises:
        ConfigError: A setting has such a URL.
    """
    for name, value in settings.items():
        found = re.match(r"https?://(?:[^/]*@)?([^/:?]*)", value.strip(), re.IGNORECASE)
        if found and name.lower().replace("_", ".").endswith("endpoint.url") and found[1] not in LOOPBACK:
            fix = "with --compose, pykbroker connects to loopback only; use a file: URL or a server on localhost"
            raise ConfigError(name, f"...{found[1]}...", fix)


def _with_host_paths(loaded: LoadedSettings, files: ContainerFiles) -> dict[str, str]:
    """Return the known settings, with each container path replaced by the mounted file.

    Raises:
        StartError: A file that a setting needs is not available.
    """
    uses_tls = any(each.protocol.endswith("SSL") for each in broker_listeners(loaded.config))
    settings = {}
    for name, value in loaded.config.given.items():
        origin = loaded.origins.get(name, name)
        if base_setting(name) is None or name in ("log.dir", "log.dirs"):
            continue
        if name.endswith(".location") and value:
            if not uses_tls and not name.startswith("zookeeper.") and not files.exists(value):
                continue  # Kafka does not open the key stores either unless a listener uses TLS
            value = files.require(value, origin)
        elif name.endswith(".url") and value.startswith("file:"):
            value = Path(files.require(value.removeprefix("file:"), origin)).as_uri()
        elif name.endswith("sasl.jaas.config"):
            for found in JAAS_TRUST_STORE.finditer(value):
                path = files.require(found[2], origin).replace("\\", "/")
                value = value.replace(found[0], f'{found[1]}"{path}"')
        settings[name] = value
    return settings
