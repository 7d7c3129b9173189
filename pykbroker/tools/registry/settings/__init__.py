"""Read the registry's settings from schema-registry.properties, SCHEMA_REGISTRY_* variables and command-line options.

    with read_settings(os.environ).open() as registry:
        registry.start()

Options override variables, and variables override the file. Every property is used, ignored with a notice, or rejected
(keys.py). A request for authentication, TLS or a bind address is never ignored.
"""

from __future__ import annotations

import socket
from collections.abc import Callable, Mapping
from importlib.util import find_spec
from typing import TYPE_CHECKING, Any, NamedTuple

from pykbroker.base.installation.install_commands import extra_install_command
from pykbroker.base.program_log import get_logger
from pykbroker.base.text.addresses import MAX_PORT
from pykbroker.errors import ExitCode, StartError
from pykbroker.tools.registry.election import DEFAULT_GROUP_ID
from pykbroker.tools.registry.registry import (
    Authenticator,
    ClusterAccess,
    HttpListener,
    Registry,
    RegistryOptions,
)
from pykbroker.tools.registry.settings.authentication import METHOD, read_authenticator
from pykbroker.tools.registry.settings.jaas_file import JaasFile
from pykbroker.tools.registry.settings.kafkastore import read_kafkastore
from pykbroker.tools.registry.settings.keys import check_unused
from pykbroker.tools.registry.settings.listeners import read_listeners
from pykbroker.tools.registry.settings.properties import Properties, variable_lines
from pykbroker.tools.registry.topic import SchemasTopic

if TYPE_CHECKING:
    from pykbroker.tools.client.settings import ClientSettings

logger = get_logger(__name__)

DEFAULT_BROKER_TIMEOUT_S = 40  # as in Confluent's image
OPTIONAL_TYPES = {"JSON": "jsonschema_rs", "Protobuf": "google.protobuf"}
WILDCARD_HOSTS = ("0.0.0.0", "::")
COMPATIBILITY_LEVELS = (
    "NONE",
    *(f"{level}{suffix}" for level in ("BACKWARD", "FORWARD", "FULL") for suffix in ("", "_TRANSITIVE")),
)


class CommandLine(NamedTuple):
    """The options of `pykbroker registry`. None means that an option was not given."""

    config: str | None = None
    host: str | None = None
    port: int | None = None
    advertise: str | None = None
    tls_certificate: str | None = None
    no_authentication: bool = False
    bootstrap_server: str | None = None
    command_config: ClientSettings | None = None


NO_OPTIONS = CommandLine()


class RegistrySettings(NamedTuple):
    """Everything that is needed to run a registry.

    Attributes:
        listeners: The first is advertised to the other registries.
        authenticator: None if no setting asks for authentication.
        allows_anonymous: A setting turns authentication off explicitly.
        broker_timeout_s: How long to wait at startup for a broker.
        notices: Lines for the log about settings that have no effect.
    """

    kafkastore: ClusterAccess
    listeners: tuple[HttpListener, ...]
    authenticator: Authenticator | None
    allows_anonymous: bool
    options: RegistryOptions
    broker_timeout_s: float
    notices: tuple[str, ...]

    def log_notices(self) -> None:
        """Log the settings that have no effect, and the schema types whose packages are not installed."""
        for notice in self.notices:
            logger.warning("%s", notice)
        if missing := [kind for kind, module in OPTIONAL_TYPES.items() if not is_installed(module)]:
            kinds = " and ".join(missing)
            logger.warning(
                "This registry rejects %s schemas; to accept them, run: %s",
                kinds,
                extra_install_command("registry"),
            )

    def open(self) -> Registry:
        """Create the registry, which starts to listen.

        Raises:
            StartError: A listener cannot be opened.
        """
        return Registry(
            self.kafkastore, self.listeners, authenticator=self.authenticator, options=self.options
        )


def read_settings(
    variables: Mapping[str, str],
    command_line: CommandLine = NO_OPTIONS,
    *,
    in_container: bool = False,
    host_path: Callable[[str], str] = lambda path: path,
) -> RegistrySettings:
    """Read and check the settings. This reads the files that they name, but opens no socket.

    Args:
        variables: Environment variables. Those of other programs are skipped.
        command_line: The options, including the path of schema-registry.properties.
        in_container: Without `listeners`, a registry with Confluent's `host.name` then listens on all addresses, as
            Confluent's does. Otherwise it listens on localhost.
        host_path: Translates the path of a key store, JAAS file or password file, for example through a volume.

    Raises:
        StartError: A setting is invalid, or it asks for security that is not supported.
    """
    properties = Properties(variables, command_line.config, host_path)
    jaas = JaasFile(properties, variables)
    host_name = properties.text("host.name")
    default_host = "0.0.0.0" if in_container and host_name else "localhost"
    listeners = read_listeners(
        properties, default_host, command_line.host, command_line.port, command_line.tls_certificate
    )
    authenticator = read_authenticator(properties, jaas)
    if authenticator is not None and command_line.no_authentication:
        raise properties.error(METHOD, "it contradicts --no-authentication; remove one of them")
    kafkastore = read_kafkastore(properties, jaas, command_line.command_config, command_line.bootstrap_server)
    advertised_host = command_line.advertise or host_name or None
    if advertised_host is None and listeners.places[0].host in WILDCARD_HOSTS:
        advertised_host = socket.getfqdn()
    options = RegistryOptions(
        topic=read_topic(properties),
        group_id=properties.text("schema.registry.group.id") or DEFAULT_GROUP_ID,
        is_leader_eligible=properties.boolean("leader.eligibility") is not False,
        advertised_host=advertised_host,
        advertised_port=properties.integer("host.port", 0, MAX_PORT),
        forwarding_tls=listeners.forwarding_tls,
        requires_https=listeners.requires_https,
        default_config=read_default_config(properties),
        is_mode_mutable=properties.boolean("mode.mutability") is not False,
    )
    allows_anonymous = command_line.no_authentication or properties.text(METHOD).upper() == "NONE"
    timeout_s = read_broker_timeout(properties)
    check_unused(properties)
    notices = tuple(properties.notices)
    return RegistrySettings(
        kafkastore, listeners.places, authenticator, allows_anonymous, options, timeout_s, notices
    )


def is_installed(module: str) -> bool:
    try:
        return find_spec(module) is not None
    except ModuleNotFoundError:  # its parent package is missing
        return False


def read_topic(properties: Properties) -> SchemasTopic:
    """Read the name and replication factor of the schemas topic.

    Raises:
        ConfigError: A property is invalid.
    """
    default = SchemasTopic()
    return SchemasTopic(
        properties.text("kafkastore.topic") or default.name,
        properties.integer("kafkastore.topic.replication.factor", 1) or default.replication_factor,
    )


def read_default_config(properties: Properties) -> dict[str, Any]:
    """Read the defaults of all subjects, as fields of a CONFIG record.

    Raises:
        ConfigError: A property is invalid.
    """
    fields = {
        "compatibilityLevel": properties.choice("schema.compatibility.level", COMPATIBILITY_LEVELS),
        "validateFields": properties.boolean("schema.validate.fields"),
        "validateNewSchemas": properties.boolean("schema.validate.new.schemas"),
    }
    return {name: value for name, value in fields.items() if value is not None}


def read_broker_timeout(properties: Properties) -> float:
    """Return seconds. Confluent's image waits for a broker, and then its registry waits again.

    Raises:
        ConfigError: A property is invalid.
    """
    image_s = properties.integer("cub.kafka.timeout", 0)
    registry_ms = properties.integer("kafkastore.init.timeout.ms", 0)
    if image_s is None and registry_ms is None:
        return DEFAULT_BROKER_TIMEOUT_S
    return (image_s or 0) + (registry_ms or 0) / 1000


def reject_security_variables(variables: Mapping[str, str], command: str) -> None:
    """Stop a `command` whose registry does not read SCHEMA_REGISTRY_* variables if they ask for security.

    Raises:
        StartError: A variable asks for security.
    """
    names = [line.variable for line in variable_lines(variables) if line.name != "url"]
    if not names:
        return
    settings = read_settings(variables)
    has_tls = any(listener.tls for listener in settings.listeners)
    if settings.authenticator is not None or has_tls or settings.kafkastore.client.protocol != "PLAINTEXT":
        cause = f"the SCHEMA_REGISTRY_* variables ask for authentication or TLS, which `{command}` does not configure"
        raise StartError(
            f"{cause}; use `pykbroker serve --schema-registry` or `pykbroker registry`", ExitCode.CONFIG
        )
    logger.warning(
        "Ignoring %s: the registry of `%s` does not read these variables", ", ".join(names), command
    )
