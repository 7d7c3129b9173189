"""A JVM option of a Bitnami service that names a JAAS file which does not exist.

The image writes a JAAS setting for each listener from its user variables, and Kafka opens the file only for a mechanism
that has no such setting. Those variables cover PLAIN and SCRAM.
"""

from __future__ import annotations

import re

from pykbroker.base.text.words import parse_list, strip_quotes
from pykbroker.config.listener_settings import ListenerSettings
from pykbroker.config.listeners import broker_listeners
from pykbroker.config.loading import LoadedSettings
from pykbroker.config.sasl_variables import (
    JAAS,
    JAAS_FILE,
    JAVA_OPTIONS,
    LEGACY_NAMES,
    MECHANISMS,
    MOUNTED_JAAS_FILES,
    USERS,
)
from pykbroker.errors import ConfigError
from pykbroker.testing.docker.containers.service import Service

USER_VARIABLES = [name + suffix for name in (USERS, LEGACY_NAMES[USERS]) for suffix in ("", "_FILE")]


def remove_missing_file(service: Service, variables: dict[str, str]) -> str | None:
    """Remove the option if the variables define the users instead. Return the path that it named."""
    defines_users = any(variables.get(name) for name in USER_VARIABLES)
    if not defines_users or any(service.files.is_file(path) for path in MOUNTED_JAAS_FILES):
        return None
    missing = None
    for name in JAVA_OPTIONS:
        found = re.search(JAAS_FILE, variables.get(name, ""))
        if found is None:
            continue
        path = strip_quotes(found[1])
        if not service.files.is_file(path):
            variables[name] = variables[name].replace(found[0], "")
            missing = path
            service.report.warn(name, f"the JAAS file {path} does not exist; the users are those of {USERS}")
    return missing


def check_file_is_unused(path: str, loaded: LoadedSettings) -> None:
    """Reject a listener that would read the missing file.

    Raises:
        ConfigError: There is such a listener.
    """
    if JAAS in loaded.origins and loaded.origins[JAAS] not in USER_VARIABLES:
        return  # The service gives its own JAAS configuration for all listeners.
    for listener in broker_listeners(loaded.config):
        if "SASL" not in listener.protocol:
            continue
        setting = ListenerSettings(loaded.config, listener.name).name("sasl.enabled.mechanisms")
        for mechanism in parse_list(loaded.config.raw(setting) or ""):
            has_own_config = ListenerSettings(loaded.config, listener.name, mechanism).name(JAAS) != JAAS
            has_users_from_variables = mechanism in parse_list(MECHANISMS) and JAAS in loaded.origins
            if not has_own_config and not has_users_from_variables:
                fix = f"no such file, but {mechanism} on {listener.name} needs it; mount it or correct the JVM option"
                raise ConfigError("java.security.auth.login.config", path, fix)
