"""Select the properties file and the environment variables that a Kafka image would use.

The broker's own loader understands the variables of all images at once (pykbroker/config/environ.py). This module passes
it only those that the service's image reads, adds the image's defaults, and reports the others.
"""

from __future__ import annotations

import re
from collections.abc import Collection
from typing import NamedTuple

from pykbroker.base.text.words import parse_list
from pykbroker.config.environ import setting_name
from pykbroker.config.image_variables import CLUSTER_IDS
from pykbroker.config.sasl_variables import (
    INTER_BROKER_PASSWORD,
    INTER_BROKER_USER,
    LEGACY_NAMES,
    MOUNTED_JAAS_FILES,
    PASSWORDS,
    USERS,
)
from pykbroker.errors import ExitCode, StartError
from pykbroker.testing.docker.containers.images import families
from pykbroker.testing.docker.containers.images.families import KAFKA_FAMILIES
from pykbroker.testing.docker.containers.images.family import Family
from pykbroker.testing.docker.containers.images.recognition import broker_properties
from pykbroker.testing.docker.containers.planning.missing_jaas import remove_missing_file
from pykbroker.testing.docker.containers.planning.start_command import StartCommand
from pykbroker.testing.docker.containers.service import Service

FAMILY_VARIABLES = re.compile("|".join(each.variables for each in KAFKA_FAMILIES))
"""The variables that only some families read."""
PROPERTIES_FILES = (
    *(path for each in KAFKA_FAMILIES if each is not families.UBUNTU for path in each.properties_files),
    families.APACHE_DEFAULT_FILE,
)
"""The files that count in any image. Ubuntu's does not, because Confluent's images have an unused sample at its path."""
UNPREFIXED = {
    "ADVERTISED_HOST": "KAFKA_ADVERTISED_HOST_NAME",
    "ADVERTISED_HOST_NAME": "KAFKA_ADVERTISED_HOST_NAME",
    "ADVERTISED_PORT": "KAFKA_ADVERTISED_PORT",
    "BROKER_ID": "KAFKA_BROKER_ID",
    "NUM_PARTITIONS": "KAFKA_NUM_PARTITIONS",
    "ZOOKEEPER_CONNECT": "KAFKA_ZOOKEEPER_CONNECT",
}
"""Variables that Spotify's image introduced, and that many unknown images have."""
PLACEHOLDERS = {"_{HOSTNAME_COMMAND}": "localhost", "_{PORT_COMMAND}": "0"}
"""wurstmeister's image computes these. Advertised addresses are replaced anyway."""
SECURITY_WORDS = re.compile(
    r"(^|_)(SSL|TLS|SASL|SECURITY|AUTH\w*|ACLS?|JAAS|(KEY|TRUST)STORE|USERS?|PASSWORDS?|PRINCIPAL|EVERYONE)(_|$)"
)
TOPOLOGY_WORDS = re.compile(r"LISTENER|ADVERTISED|_(PORT|ROLES|CONNECT|VOTERS|(BROKER|NODE)_ID)$")
DISABLED = ("", "0", "false", "no")
LISTENER_SETTINGS = {"listeners", "advertised.listeners", "advertised.host.name"}
WITHOUT_EFFECT = re.compile(
    r"TZ|LANG|LC_\w+|PATH|HOSTNAME|CLUSTER_ID|ALLOW_PLAINTEXT_LISTENER|\w*(JMX|JVM|JAVA|HEAP|LOG4J|LOG_LEVEL|LOG_DIR|DEBUG)\w*"
)
"""The variables of an unknown image that need no warning."""
NAME_IN_PROPERTIES = re.compile(r"^[ \t]*([\w.-]+)[ \t]*[=:]", re.MULTILINE)


class ImageInput(NamedTuple):
    """What configures a broker. `file` and `missing_jaas_file` are container paths."""

    file: str | None
    variables: dict[str, str]
    missing_jaas_file: str | None = None


def image_input(service: Service, command: StartCommand) -> ImageInput:
    """Return what the service's image would configure Kafka from, and report the rest.

    Raises:
        StartError: A configuration file is missing or invalid.
    """
    family, variables = service.family, dict(service.environment)
    for placeholder, value in PLACEHOLDERS.items():
        variables = {name: text.replace(placeholder, value) for name, text in variables.items()}
    named = named_properties(service, command)
    overridden = {each.partition("=")[0] for each in command.overrides}
    if family is None:
        return _unknown_image(service, named, variables)
    if command.properties and command.properties != family.generated_file:
        # Kafka's own start script runs, so nothing translates the variables.
        return ImageInput(named, _without_foreign(service, None, variables, named, overridden))
    file = named or _mounted_properties(service, family)
    variables = _without_foreign(service, family, variables, file, overridden)
    _report_commands(service, variables)
    for alias, name in family.aliases.items():
        if alias in variables:
            variables.pop(name, None)
            # Keep a name that the loader understands, so that its messages name the user's variable.
            variables[alias if name.startswith("KAFKA_CFG_") else name] = variables.pop(alias)
    if family is families.DEBEZIUM:
        file = _configure_debezium(service, variables)
    elif family is families.APACHE and file is None and not any(map(setting_name, variables)):
        file = families.APACHE_DEFAULT_FILE
    missing_jaas_file = remove_missing_file(service, variables) if family is families.BITNAMI else None
    given = {_setting_of(name) for name, value in variables.items() if value}
    ports, needs_users = service.configured_ports(), _needs_users(service, variables, file)
    defaults = {**family.defaults, **(family.sasl_defaults if needs_users else {})}
    variables |= {
        name: value.format(**ports) for name, value in defaults.items() if _setting_of(name) not in given
    }
    if needs_users and family.inter_broker_user:
        _add_inter_broker_user(variables, *family.inter_broker_user)
    if family.ignored_variables is not None:
        own = {
            name: value
            for name, value in variables.items()
            if not re.fullmatch(family.ignored_variables, name) and value.lower() not in DISABLED
        }
        _report_unknown(
            service, own, "pykbroker replaces only the broker, ZooKeeper and the registry of this image"
        )
    return ImageInput(file, variables, missing_jaas_file)


def _add_inter_broker_user(variables: dict[str, str], user: str, password: str) -> None:
    """Apply the default user only if the brokers need it, because its password is public."""
    settings = {_setting_of(name): value for name, value in variables.items() if value}
    protocols = dict(
        each.partition(":")[::2] for each in parse_list(settings.get("listener.security.protocol.map", ""))
    )
    listener = settings.get("inter.broker.listener.name") or settings.get(
        "security.inter.broker.protocol", ""
    )
    if (
        protocols.get(listener, listener).startswith("SASL")
        and INTER_BROKER_PASSWORD + "_FILE" not in variables
    ):
        clients = dict(
            zip(
                *(parse_list(settings.get(_setting_of(each), "")) for each in (USERS, PASSWORDS)),
                strict=False,
            )
        )
        user = variables.setdefault(INTER_BROKER_USER, user)
        variables.setdefault(INTER_BROKER_PASSWORD, clients.get(user, password))


def named_properties(service: Service, command: StartCommand) -> str | None:
    """Return the file that the start command names, unless the image generates it.

    Raises:
        StartError: The file was not found.
    """
    path = command.properties
    if path is None or service.files.is_file(path):
        return path
    if service.family is not None and path == service.family.generated_file:
        return None
    fix = "mount it" if service.family else "mount it, or name the image's family with --image-family"
    raise StartError(f"{service.command_key}: the file {path} was not found; {fix}", ExitCode.NOINPUT)


def _mounted_properties(service: Service, family: Family) -> str | None:
    """Return the file to which the variables are added. One at another family's path counts too: it may enable security."""
    files = service.files
    own = (*family.properties_files, *([families.APACHE_DEFAULT_FILE] if family is families.APACHE else []))
    for path in (*own, *PROPERTIES_FILES):
        if files.is_file(path) and not files.is_from_image(path):
            if path not in own:
                service.report.warn("volumes", f"applying {path}, although {service.image} does not read it")
            return path
    return next(filter(files.is_file, family.properties_files), None)


def _setting_of(variable: str) -> str:
    """Return a name that is equal for all variables with the same purpose."""
    if variable in CLUSTER_IDS:
        return "cluster.id"
    current = next((new for new, old in LEGACY_NAMES.items() if old == variable), variable)
    name = setting_name(current.removesuffix("_FILE")) or variable
    return "broker.id" if name in ("node.id", "broker.id.command", "BROKER_ID_COMMAND") else name


def _is_foreign(variable: str, family: Family | None) -> bool:
    """Return whether the broker's loader would apply a variable that the family does not read."""
    name = variable.removesuffix("_FILE")
    if family is not None and (name in family.aliases or re.fullmatch(family.variables, name)):
        return False
    if FAMILY_VARIABLES.fullmatch(name):
        return family is not None or name != "CLUSTER_ID"  # start commands pass that one to kafka-storage
    return setting_name(variable) is not None and not (family and family.reads_settings)


def _without_foreign(
    service: Service,
    family: Family | None,
    variables: dict[str, str],
    file: str | None,
    overridden: Collection[str],
) -> dict[str, str]:
    """Remove and report the variables that the image ignores.

    Two kinds stay, unless the image gets the same setting in another way. Those for security stay because the author
    evidently wants a closed broker. Those for listeners and cluster membership stay if nothing else defines a listener.
    """
    is_mounted = file is not None and not service.files.is_from_image(file)
    text = service.files.read_text(file, "volumes", errors="replace") if file and is_mounted else ""
    foreign = [name for name in variables if _is_foreign(name, family) and f":{name}}}" not in text]
    kept = {name: value for name, value in variables.items() if name not in foreign}
    own_values = {_setting_of(name): value for name, value in kept.items()}
    configured = {*overridden, *NAME_IN_PROPERTIES.findall(text)}
    has_listeners = not LISTENER_SETTINGS.isdisjoint({*own_values, *configured})
    applied, ignored = [], []
    for name in foreign:
        setting, value = _setting_of(name), variables[name]
        is_referenced = re.search(rf"\$\{{?{re.escape(name)}\b", " ".join(service.command))
        if is_referenced or not value or setting in overridden or own_values.get(setting) == value:
            continue
        is_security = SECURITY_WORDS.search(name) or re.search(r"(SSL|SASL_PLAINTEXT)://", value)
        is_needed = is_security or (TOPOLOGY_WORDS.search(name) and not has_listeners)
        if is_needed and setting not in own_values and setting not in configured:
            kept[name] = value
            applied.append(name)
        else:
            ignored.append(name)
    reader = service.image if family else f"its {service.command_key}"
    for names, outcome in (ignored, "ignored, because"), (applied, "applied, although"):
        if names:
            service.report.warn(
                ", ".join(names), f"{outcome} {reader} does not read {'it' if len(names) == 1 else 'them'}"
            )
    return kept


def _report_commands(service: Service, variables: dict[str, str]) -> None:
    """Report the variables and mounted scripts that the image would execute."""
    for name in "CUSTOM_INIT_SCRIPT", "KAFKA_EXTRA_FLAGS":
        if variables.pop(name, None):
            service.report.error(name, "not supported, and it may change any setting; use KAFKA_* variables")
    if variables.get("RACK_COMMAND") and not variables.get("KAFKA_BROKER_RACK"):
        service.report.warn("RACK_COMMAND", "not executed, so the broker has no rack; set KAFKA_BROKER_RACK")


def _needs_users(service: Service, variables: dict[str, str], file: str | None) -> bool:
    """Return whether the broker has a SASL listener whose users no JAAS configuration defines."""
    text = " ".join(f"{name}={value}" for name, value in variables.items())
    has_jaas = re.search("JAAS_CONFIG|auth.login.config", text) or any(
        map(service.files.is_file, MOUNTED_JAAS_FILES)
    )
    is_mounted = file is not None and not service.files.is_from_image(file)
    return bool(re.search("SASL_(PLAINTEXT|SSL)", text)) and not has_jaas and not is_mounted


def _configure_debezium(service: Service, variables: dict[str, str]) -> str:
    """Derive the mode and the listeners as Debezium's entry point does. Return the properties file."""
    file, kraft_file = "/kafka/config/server.properties", "/kafka/config/kraft/server.properties"
    has_zookeeper = service.files.is_file(kraft_file)  # before Kafka 4.0
    is_kraft = bool(variables.get("CLUSTER_ID")) or not has_zookeeper
    if "KAFKA_ZOOKEEPER_CONNECT" in variables and not variables.get("CLUSTER_ID") and not has_zookeeper:
        return file  # written when `latest` still supported ZooKeeper
    port = variables.pop("KAFKA_PORT", None) or variables.get("PORT") or "9092"
    host = variables.pop("KAFKA_ADVERTISED_HOST_NAME", None) or variables.get("ADVERTISED_HOST_NAME", "")
    public = variables.pop("KAFKA_ADVERTISED_PORT", None) or variables.get("ADVERTISED_PORT") or "9092"
    role = variables.get("NODE_ROLE", "")
    variables.pop("KAFKA_NODE_ID", None)  # the script replaces it with NODE_ID
    controller = f",CONTROLLER://:{variables.get('CONTROLLER_PORT') or 9093}"
    if "KAFKA_LISTENERS" not in variables and "KAFKA_ADVERTISED_LISTENERS" not in variables:
        variables["KAFKA_ADVERTISED_LISTENERS"] = f"PLAINTEXT://{host}:{public}"
        variables["KAFKA_LISTENERS"] = (
            f"PLAINTEXT://:{port}{controller if is_kraft and role != 'broker' else ''}"
        )
    if not is_kraft:
        return file
    variables.pop("KAFKA_ZOOKEEPER_CONNECT", None)
    if role in ("broker", "controller"):
        variables.setdefault("KAFKA_PROCESS_ROLES", role)
    if role == "controller":
        variables.pop("KAFKA_ADVERTISED_LISTENERS", None)
    return kraft_file if has_zookeeper else file


def _report_unknown(service: Service, variables: dict[str, str], reason: str) -> None:
    """Report the variables that no family applies."""
    unknown = []
    for name, value in variables.items():
        if name.startswith("KAFKA_") or name in UNPREFIXED or WITHOUT_EFFECT.fullmatch(name):
            continue
        if SECURITY_WORDS.search(name) and value.lower() not in DISABLED:
            fix = "use KAFKA_* variables, or name the image's family with --image-family"
            service.report.error(
                name, f"pykbroker does not know how {service.image or 'this image'} applies it; {fix}"
            )
        else:
            unknown.append(name)
    if unknown:
        service.report.warn(", ".join(unknown), f"ignored, because {reason}")


def _unknown_image(service: Service, named: str | None, variables: dict[str, str]) -> ImageInput:
    """Apply the variables of all families, and report those that none of them has."""
    _report_unknown(service, variables, "pykbroker does not know the image")
    renamed = {UNPREFIXED[name]: value for name, value in variables.items() if name in UNPREFIXED}
    file = named or next(filter(service.files.is_file, PROPERTIES_FILES), None) or broker_properties(service)
    return ImageInput(file, renamed | variables)
