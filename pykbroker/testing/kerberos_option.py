"""`--kerberos` of `pykbroker run` and `pykbroker dev`: the test realm, for clients in other processes."""

from __future__ import annotations

import shlex
from collections.abc import Mapping

from pykbroker.base.text.words import parse_list
from pykbroker.config.property_lines import escape_for_java, escaped_line
from pykbroker.errors import ConfigError
from pykbroker.testing.security import Security, client_settings, kerberos_realm, make_security

OPTION = "--kerberos"


def kerberos_security(users: str, settings: Mapping[str, str]) -> Security:
    """Return the security for the option's comma-separated users and these broker settings, or raise ConfigError."""
    if "listeners" in settings:
        fix = f"{OPTION} defines the listeners; remove this setting, and use --port"
        raise ConfigError("listeners", settings["listeners"], fix)
    try:
        return make_security("GSSAPI", False, {name: f"{name}-secret" for name in parse_list(users)})
    except ValueError as error:
        raise ConfigError(OPTION, users, str(error)) from None


def write_client_files(security: Security, bootstrap: str) -> tuple[dict[str, str], str]:
    """Write USER.properties for each user. Return the first user's variables, and a shell script that exports them.

    The realm must be held.
    """
    kdc = kerberos_realm().kdc
    for user in security.users:
        settings = client_settings(bootstrap, security, "java", user)
        del settings["bootstrap.servers"]  # It would override PYKBROKER_BOOTSTRAP_SERVER.
        with open(kdc.path(user, "properties"), "w", encoding="utf-8") as file:
            for name, value in settings.items():
                file.write(escape_for_java(f"{escaped_line(name, value, OPTION)}\n"))
    first_user = next(iter(security.users))
    variables = kerberos_realm().held_variables() | {
        "PYKBROKER_COMMAND_CONFIG": kdc.path(first_user, "properties"),
        "PYKBROKER_KERBEROS_DIR": kdc.folder,
    }
    script = kdc.path("variables", "sh")
    with open(script, "w", encoding="utf-8") as file:
        file.writelines(f"export {name}={shlex.quote(value)}\n" for name, value in variables.items())
    return variables, script
