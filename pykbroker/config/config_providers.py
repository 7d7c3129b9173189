"""${PROVIDER:PATH:KEY} in a value stands for what is there: so passwords need not stand in the settings (KIP-421).

    config.providers=file
    config.providers.file.class=org.apache.kafka.common.config.provider.FileConfigProvider
    ssl.keystore.password=${file:/run/secrets/kafka.properties:keystore}        a line of a file
    ssl.keystore.password=${directory:/run/secrets:keystore}                    a file of a folder
    ssl.keystore.password=${env:KEYSTORE_PASSWORD}                              a variable

Kafka's own three classes are served, each under the name that the settings give it. They look once, when the broker starts.
"""

from __future__ import annotations

import os
import re
from collections.abc import Callable, Mapping

from pykbroker.config.file_view import HOST_FILES, FileView
from pykbroker.errors import ConfigError
from pykbroker.text.paths import is_within
from pykbroker.text.words import list_of

PROVIDERS = "config.providers"
PACKAGE = "org.apache.kafka.common.config.provider."
VARIABLE = re.compile(r"\$\{([^}:]*):(?:((?:[A-Za-z]:[\\/])?[^}:]*):)?([^}]*)\}")

Look = Callable[[str, str], str | None]
"""What a provider has: (path, key); None: nothing. Raises: StartError, ValueError."""


def resolved(
    values: Mapping[str, str], environ: Mapping[str, str], files: FileView = HOST_FILES
) -> dict[str, str]:
    """The settings with what stands elsewhere. Raises: ConfigError, StartError."""
    looks = {name: provider_of(name, values, environ, files) for name in list_of(values.get(PROVIDERS, ""))}
    return {
        name: value if name.startswith(PROVIDERS) or "${" not in value else filled(name, value, looks)
        for name, value in values.items()
    }


def provider_of(name: str, values: Mapping[str, str], environ: Mapping[str, str], files: FileView) -> Look:
    """Raises: ConfigError."""
    setting = f"{PROVIDERS}.{name}.class"
    given = values.get(setting, "").strip()

    def parameter(what: str) -> str:
        return values.get(f"{PROVIDERS}.{name}.param.{what}", "").strip()

    def checked(path: str) -> str:
        """Raises: ValueError."""
        real, allowed = files.real_path(path), parameter("allowed.paths")
        if allowed and not any(is_within(real, files.real_path(each)) for each in list_of(allowed)):
            raise ValueError(f"{path} is not among {PROVIDERS}.{name}.param.allowed.paths")
        return real

    def in_file(path: str, key: str) -> str | None:
        from pykbroker.config.properties import parse_properties

        return parse_properties(files.read_text(checked(path), f"${{{name}:...}}")).get(key)

    def in_folder(path: str, key: str) -> str | None:
        return files.read_text(checked(os.path.join(path, key)), f"${{{name}:...}}")

    def in_environment(_path: str, key: str) -> str | None:
        from pykbroker.text.java_patterns import compiled

        allowed = compiled(parameter("allowlist.pattern") or ".*")
        return environ.get(key) if allowed.fullmatch(key) else None

    served: dict[str, Look] = {
        f"{PACKAGE}FileConfigProvider": in_file,
        f"{PACKAGE}DirectoryConfigProvider": in_folder,
        f"{PACKAGE}EnvVarConfigProvider": in_environment,
    }
    if given not in served:
        fix = f"no other Java class can be loaded; give one of {', '.join(served)}"
        raise ConfigError(setting, given, fix)
    return served[given]


def filled(name: str, value: str, looks: Mapping[str, Look]) -> str:
    """name: of the setting. Raises: ConfigError, StartError."""

    def put_in(found: re.Match[str]) -> str:
        look = looks.get(found[1])
        if look is None:  # Kafka, too, takes it as it is
            return found[0]
        try:
            there = look(found[2] or "", found[3])
        except ValueError as error:
            raise ConfigError(name, found[0], str(error)) from None
        if there is None:
            raise ConfigError(name, found[0], "nothing of that name is there")
        return there

    return VARIABLE.sub(put_in, value)
