"""Users and passwords as variables of Bitnami's image give them, and the JAAS files of all (config/environ.py).

KAFKA_CLIENT_USERS and KAFKA_CLIENT_PASSWORDS are users of PLAIN and of SCRAM, with both on offer. KAFKA_INTER_BROKER_USER
and KAFKA_INTER_BROKER_PASSWORD are how this broker logs in at others, and one more such user. KAFKA_OPTS with
-Djava.security.auth.login.config=FILE names a file of JAAS settings, for each listener its own, which count more.
"""

from __future__ import annotations

import re
from collections.abc import Mapping

from pykbroker.config.file_view import HOST_FILES, FileView
from pykbroker.config.written_lines import Line, meant
from pykbroker.errors import ConfigError
from pykbroker.text.words import list_of, unquoted

JAAS = "sasl.jaas.config"
MECHANISMS = "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512"
JAAS_OPTION = "-Djava.security.auth.login.config"
JAAS_FILE = r"-Djava\.security\.auth\.login\.config==?(\"[^\"]*\"|'[^']*'|\S+)"
JAVA_OPTIONS = (
    "KAFKA_OPTS",
    "KAFKA_JMX_OPTS",
    "KAFKA_HEAP_OPTS",
    "KAFKA_JVM_PERFORMANCE_OPTS",
    "EXTRA_ARGS",
    "JAVA_TOOL_OPTIONS",
    "JDK_JAVA_OPTIONS",
    "_JAVA_OPTIONS",
)
"""Variables with options of Java, of which the first is meant for this one."""
MOUNTED = ("/opt/bitnami/kafka/config/kafka_jaas.conf", "/bitnami/kafka/config/kafka_jaas.conf")
"""Where Bitnami's image finds such a file without being told."""
JAAS_FILES = frozenset((*JAVA_OPTIONS, *MOUNTED))
"""What settings of JAAS files have for their variable."""
SECTION = "KafkaServer"  # for all listeners; LISTENER.KafkaServer for one


USERS, PASSWORDS = "KAFKA_CLIENT_USERS", "KAFKA_CLIENT_PASSWORDS"
OWN_USER, OWN_PASSWORD = "KAFKA_INTER_BROKER_USER", "KAFKA_INTER_BROKER_PASSWORD"
FORMER = {USERS: "KAFKA_BROKER_USER", PASSWORDS: "KAFKA_BROKER_PASSWORD"}
CONTROLLER_USER, CONTROLLER_PASSWORD = "KAFKA_CONTROLLER_USER", "KAFKA_CONTROLLER_PASSWORD"
TAKEN = {USERS, PASSWORDS, OWN_USER, OWN_PASSWORD, CONTROLLER_USER, CONTROLLER_PASSWORD, *FORMER.values()}
"""Variables that are no settings, and are not passed over."""


def lines_of(given: Mapping[str, str], files: FileView = HOST_FILES) -> list[Line]:
    """Raises: ConfigError."""
    found = of_users(given) | of_controller_user(given)
    mounted = next(filter(files.is_file, MOUNTED), None)
    options = {name: given[name] for name in JAVA_OPTIONS if JAAS_OPTION in given.get(name, "")}
    if not options and mounted is not None:
        options = {mounted: f"{JAAS_OPTION}={mounted}"}
    for variable, text in options.items():
        found |= {name: (value, variable) for name, (value, _) in of_jaas_file(text, files).items()}
    return [meant(name, value, variable) for name, (value, variable) in found.items()]


def of_jaas_file(java_options: str, files: FileView) -> dict[str, tuple[str, str]]:
    """The settings that the file of a Java option has for brokers.

    One that cannot be read is an error only where somebody needs it: the variable may have come along from another machine.
    Raises: ConfigError.
    """
    named = re.search(JAAS_FILE, java_options)
    if named is None:
        return {}
    from pykbroker.config.jaas import UNREAD, parse_sections  # few have them
    from wire.saved_text import text_of

    path = unquoted(named[1])
    try:
        sections = parse_sections(text_of(files.read_bytes(path), "latin-1"))
    except OSError as error:
        return {JAAS: (f"{UNREAD}{path}{UNREAD}{error.strerror}", "KAFKA_OPTS")}
    except ValueError as error:
        fix = f"{error}; mend that file, or take the option away"
        raise ConfigError("java.security.auth.login.config", path, fix) from None
    found = {}
    for name, modules in sections.items():
        listener, _, section = name.rpartition(".")
        if section == SECTION:
            setting = f"listener.name.{listener.lower()}.{JAAS}" if listener else JAAS
            found[setting] = modules, "KAFKA_OPTS"
    if not found:
        others = f", only {', '.join(sections)}" if sections else ""
        return {JAAS: (f"{UNREAD}{path}{UNREAD}it has no section {SECTION}{others}", "KAFKA_OPTS")}
    return found


def of_controller_user(given: Mapping[str, str]) -> dict[str, tuple[str, str]]:
    """Return the settings that make Bitnami's controller user the only PLAIN user of the controller listeners."""
    user, password = (unquoted(given.get(name, "")) for name in (CONTROLLER_USER, CONTROLLER_PASSWORD))
    if not user or not password:
        return {}
    from pykbroker.config.jaas import PLAIN_MODULE, quoted

    jaas = f"{PLAIN_MODULE} required username={quoted(user)} password={quoted(password)} user_{user}={quoted(password)};"
    names = given.get("KAFKA_CFG_CONTROLLER_LISTENER_NAMES") or given.get("KAFKA_CONTROLLER_LISTENER_NAMES")
    settings = {}
    for name in list_of(unquoted(names or "CONTROLLER").lower()):
        settings[f"listener.name.{name}.plain.{JAAS}"] = jaas, CONTROLLER_USER
        settings[f"listener.name.{name}.sasl.enabled.mechanisms"] = "PLAIN", CONTROLLER_USER
    return settings


def of_users(given: Mapping[str, str]) -> dict[str, tuple[str, str]]:
    """Raises: ConfigError."""
    if TAKEN.isdisjoint(given):
        return {}
    from pykbroker.config.jaas import PLAIN_MODULE, SCRAM_MODULE, quoted  # few have them

    def told(variable: str) -> str:
        return unquoted(given.get(variable) or given.get(FORMER.get(variable, ""), ""))

    names, passwords = (re.split(r"[,;\s]+", told(variable).strip(",; ")) for variable in (USERS, PASSWORDS))
    if len(names) != len(passwords):
        fix = f"{len(names)} users, and {len(passwords)} in {PASSWORDS}; give each user a password"
        raise ConfigError(USERS, ",".join(names), fix)
    users = {name: password for name, password in zip(names, passwords, strict=True) if name and password}
    own, secret = told(OWN_USER), told(OWN_PASSWORD)
    login = ""
    if own and secret:
        users[own] = secret
        login = f" username={quoted(own)} password={quoted(secret)}"
    if not users:
        return {}
    options = "".join(f" user_{name}={quoted(password)}" for name, password in users.items())
    created = " ".join(f"{name}={quoted(password)}" for name, password in users.items())
    variable = USERS if names != [""] else OWN_USER
    return {
        JAAS: (f"{PLAIN_MODULE} required{login}{options}; {SCRAM_MODULE} required{login};", variable),
        "sasl.enabled.mechanisms": (MECHANISMS, variable),
        "pykbroker.create.users": (created, variable),
    }
