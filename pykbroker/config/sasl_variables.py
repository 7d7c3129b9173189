"""Translate Bitnami's SASL environment variables, and the JAAS files of all images, into settings (see environ.py).

KAFKA_CLIENT_USERS and KAFKA_CLIENT_PASSWORDS define users for both PLAIN and SCRAM, and enable both. KAFKA_INTER_BROKER_USER
and KAFKA_INTER_BROKER_PASSWORD add the user with which this broker authenticates to others. A JAAS file, named by
-Djava.security.auth.login.config=FILE in KAFKA_OPTS, overrides them and can have a section per listener.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from contextlib import suppress
from hmac import compare_digest

from pykbroker.base.text.words import parse_list, strip_quotes
from pykbroker.config.file_view import HOST_FILES, FileView
from pykbroker.config.jaas import (
    PLAIN_MODULE,
    SCRAM_MODULE,
    UNUSABLE_FILE_MARK,
    parse_options,
    parse_sections,
    quote_value,
)
from pykbroker.config.jvm_options import KRB5_PROPERTY, system_properties
from pykbroker.config.property_lines import PropertyLine, escaped_line
from pykbroker.errors import ConfigError
from wire.text_encoding import decode_text

JAAS = "sasl.jaas.config"
CREATE_USERS = "pykbroker.create.users"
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
"""The variables that hold JVM options. The first is the usual place for a JAAS file."""
MOUNTED_JAAS_FILES = ("/opt/bitnami/kafka/config/kafka_jaas.conf", "/bitnami/kafka/config/kafka_jaas.conf")
"""The JAAS files that Bitnami's image reads by default."""
JAAS_FILES = frozenset((*JAVA_OPTIONS, *MOUNTED_JAAS_FILES))
"""The possible origins of a setting that comes from a JAAS file."""
SECTION = "KafkaServer"  # The section for all listeners. LISTENER.KafkaServer applies to one.


USERS, PASSWORDS = "KAFKA_CLIENT_USERS", "KAFKA_CLIENT_PASSWORDS"
INTER_BROKER_USER, INTER_BROKER_PASSWORD = "KAFKA_INTER_BROKER_USER", "KAFKA_INTER_BROKER_PASSWORD"
LEGACY_NAMES = {USERS: "KAFKA_BROKER_USER", PASSWORDS: "KAFKA_BROKER_PASSWORD"}
CONTROLLER_USER, CONTROLLER_PASSWORD = "KAFKA_CONTROLLER_USER", "KAFKA_CONTROLLER_PASSWORD"
# As in Bitnami's image. Its default password is deliberately not used.
DEFAULT_CONTROLLER_USER = "controller_user"
VARIABLES = {
    USERS,
    PASSWORDS,
    INTER_BROKER_USER,
    INTER_BROKER_PASSWORD,
    CONTROLLER_USER,
    CONTROLLER_PASSWORD,
    *LEGACY_NAMES.values(),
}
"""The variables that this module reads, and that do not name a setting."""


def sasl_settings(
    variables: Mapping[str, str], configured: Mapping[str, str], files: FileView = HOST_FILES
) -> list[PropertyLine]:
    """Return the SASL settings that the variables and JAAS files define, or raise ConfigError.

    `configured` holds the settings that are given directly, by any source.
    """
    settings = user_settings(variables)
    derived = {name: value for name, (value, _) in settings.items()}
    settings |= controller_user_settings(variables, {**configured, **derived})
    mounted = next(filter(files.is_file, MOUNTED_JAAS_FILES), None)
    options = {name: variables[name] for name in JAVA_OPTIONS if JAAS_OPTION in variables.get(name, "")}
    if not options and mounted is not None:
        options = {mounted: f"{JAAS_OPTION}={mounted}"}
    for variable, text in options.items():
        settings |= {name: (value, variable) for name, (value, _) in jaas_file_settings(text, files).items()}
    return [escaped_line(name, value, variable) for name, (value, variable) in settings.items()]


def krb5_settings(variables: Mapping[str, str]) -> list[PropertyLine]:
    """Return the setting for -Djava.security.krb5.conf, if a variable has that option."""
    paths = {name: system_properties(variables.get(name, "")).get(KRB5_PROPERTY) for name in JAVA_OPTIONS}
    return [escaped_line("pykbroker.krb5.conf", path, name) for name, path in paths.items() if path][:1]


def jaas_file_settings(java_options: str, files: FileView) -> dict[str, tuple[str, str]]:
    """Return the broker settings in the JAAS file that the JVM options name.

    A missing file is an error only if a listener needs it, because the variable may have been copied from another machine.
    """
    named = re.search(JAAS_FILE, java_options)
    if named is None:
        return {}
    path = strip_quotes(named[1])
    try:
        sections = parse_sections(decode_text(files.read_bytes(path), errors="replace"))
    except OSError as error:
        return {JAAS: (f"{UNUSABLE_FILE_MARK}{path}{UNUSABLE_FILE_MARK}{error.strerror}", "KAFKA_OPTS")}
    except ValueError as error:
        fix = f"{error}; correct that file, or remove the option"
        raise ConfigError("java.security.auth.login.config", path, fix) from None
    settings = {}
    for name, modules in sections.items():
        listener, _, section = name.rpartition(".")
        if section == SECTION:
            setting = f"listener.name.{listener.lower()}.{JAAS}" if listener else JAAS
            settings[setting] = modules, "KAFKA_OPTS"
    if not settings:
        others = f", only {', '.join(sections)}" if sections else ""
        return {
            JAAS: (
                f"{UNUSABLE_FILE_MARK}{path}{UNUSABLE_FILE_MARK}it has no section {SECTION}{others}",
                "KAFKA_OPTS",
            )
        }
    return settings


def controller_user_settings(
    variables: Mapping[str, str], configured: Mapping[str, str]
) -> dict[str, tuple[str, str]]:
    """Return the settings with which nodes authenticate to the controller listeners as Bitnami's controller user.

    With PLAIN, it is the only user of those listeners. With SCRAM, it is added to the initial users.
    """
    user, password = (
        strip_quotes(variables.get(name, "")) for name in (CONTROLLER_USER, CONTROLLER_PASSWORD)
    )
    if not password:
        if user:
            raise ConfigError(
                CONTROLLER_USER, user, f"this user has no password; set {CONTROLLER_PASSWORD} too"
            )
        return {}
    user = user or DEFAULT_CONTROLLER_USER
    credentials = f"username={quote_value(user)} password={quote_value(password)}"
    mechanism = strip_quotes(configured.get("sasl.mechanism.controller.protocol", ""))
    settings = {}
    if mechanism.startswith("SCRAM-"):
        jaas = f"{SCRAM_MODULE} required {credentials};"
        settings[CREATE_USERS] = _with_controller_user(configured.get(CREATE_USERS, ""), user, password)
    else:
        mechanism, jaas = (
            "PLAIN",
            f"{PLAIN_MODULE} required {credentials} user_{user}={quote_value(password)};",
        )
    for name in parse_list(configured.get("controller.listener.names", "").lower()) or ["controller"]:
        settings[f"listener.name.{name}.{mechanism.lower()}.{JAAS}"] = jaas
        settings[f"listener.name.{name}.sasl.enabled.mechanisms"] = mechanism
    return {name: (value, CONTROLLER_USER) for name, value in settings.items()}


def _with_controller_user(users: str, user: str, password: str) -> str:
    """Add the controller user to the initial SCRAM users.

    It comes first, because a voter stops accepting its initial users once as many have been stored, and a controller-only
    node may know no others (server/security/controller_access.py).
    """
    with suppress(ValueError):  # The broker reports a malformed list when it creates the users.
        if not compare_digest(parse_options(users).get(user, password).encode(), password.encode()):
            fix = f"a SCRAM user has only one password, but another definition differs from {CONTROLLER_PASSWORD}"
            raise ConfigError(CONTROLLER_USER, user, f"{fix}; use the same password, or another name")
    return f"{user}={quote_value(password)} {users}".strip()


def user_settings(variables: Mapping[str, str]) -> dict[str, tuple[str, str]]:
    """Return the settings for Bitnami's client users and inter-broker user."""
    if VARIABLES.isdisjoint(variables):
        return {}

    def read(variable: str) -> str:
        return strip_quotes(variables.get(variable) or variables.get(LEGACY_NAMES.get(variable, ""), ""))

    names, passwords = (re.split(r"[,;\s]+", read(variable).strip(",; ")) for variable in (USERS, PASSWORDS))
    if len(names) != len(passwords):
        fix = (
            f"it lists {len(names)} users, but {PASSWORDS} lists {len(passwords)}; give each user a password"
        )
        raise ConfigError(USERS, ",".join(names), fix)
    users = {name: password for name, password in zip(names, passwords, strict=True) if name and password}
    broker_user, broker_password = read(INTER_BROKER_USER), read(INTER_BROKER_PASSWORD)
    credentials = ""
    if broker_user and broker_password:
        users[broker_user] = broker_password
        credentials = f" username={quote_value(broker_user)} password={quote_value(broker_password)}"
    if not users:
        return {}
    options = "".join(f" user_{name}={quote_value(password)}" for name, password in users.items())
    created = " ".join(f"{name}={quote_value(password)}" for name, password in users.items())
    variable = USERS if names != [""] else INTER_BROKER_USER
    return {
        JAAS: (
            f"{PLAIN_MODULE} required{credentials}{options}; {SCRAM_MODULE} required{credentials};",
            variable,
        ),
        "sasl.enabled.mechanisms": (MECHANISMS, variable),
        CREATE_USERS: (created, variable),
    }
