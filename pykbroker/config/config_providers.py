"""Config providers (KIP-421), which keep passwords out of the settings by replacing ${PROVIDER:PATH:KEY} placeholders.

    config.providers=file
    config.providers.file.class=org.apache.kafka.common.config.provider.FileConfigProvider
    ssl.keystore.password=${file:/run/secrets/kafka.properties:keystore}        a property in a file
    ssl.keystore.password=${directory:/run/secrets:keystore}                    a file in a directory
    ssl.keystore.password=${env:KEYSTORE_PASSWORD}                              an environment variable

Kafka's three built-in providers are supported, under any name. Placeholders are resolved once, at startup.
"""

from __future__ import annotations

import os
import re
from collections.abc import Callable, Mapping

from pykbroker.base.text.java_patterns import compile_pattern
from pykbroker.base.text.paths import is_within
from pykbroker.base.text.words import parse_list
from pykbroker.config.file_view import HOST_FILES, FileView
from pykbroker.config.properties import parse_properties
from pykbroker.errors import ConfigError

PROVIDERS = "config.providers"
PACKAGE = "org.apache.kafka.common.config.provider."
VARIABLE = re.compile(r"\$\{([^}:]*):(?:((?:[A-Za-z]:[\\/])?[^}:]*):)?([^}]*)\}")

Provider = Callable[[str, str], str | None]
"""Return the value for a path and a key, or None if there is none. May raise StartError or ValueError."""


def resolve_placeholders(
    values: Mapping[str, str], environ: Mapping[str, str], files: FileView = HOST_FILES
) -> dict[str, str]:
    """Return the settings with their placeholders replaced, or raise ConfigError or StartError."""
    providers = {
        name: build_provider(name, values, environ, files) for name in parse_list(values.get(PROVIDERS, ""))
    }
    return {
        name: value if name.startswith(PROVIDERS) or "${" not in value else substitute(name, value, providers)
        for name, value in values.items()
    }


def build_provider(
    name: str, values: Mapping[str, str], environ: Mapping[str, str], files: FileView
) -> Provider:
    setting = f"{PROVIDERS}.{name}.class"
    given = values.get(setting, "").strip()

    def parameter(key: str) -> str:
        return values.get(f"{PROVIDERS}.{name}.param.{key}", "").strip()

    def allowed_path(path: str) -> str:
        real, allowed = files.real_path(path), parameter("allowed.paths")
        if allowed and not any(is_within(real, files.real_path(each)) for each in parse_list(allowed)):
            raise ValueError(f"{path} is not among {PROVIDERS}.{name}.param.allowed.paths")
        return real

    def from_file(path: str, key: str) -> str | None:
        return parse_properties(files.read_text(allowed_path(path), f"${{{name}:...}}")).get(key)

    def from_directory(path: str, key: str) -> str | None:
        return files.read_text(allowed_path(os.path.join(path, key)), f"${{{name}:...}}")

    def from_environment(_path: str, key: str) -> str | None:
        allowed = compile_pattern(parameter("allowlist.pattern") or ".*")
        return environ.get(key) if allowed.fullmatch(key) else None

    built_in: dict[str, Provider] = {
        f"{PACKAGE}FileConfigProvider": from_file,
        f"{PACKAGE}DirectoryConfigProvider": from_directory,
        f"{PACKAGE}EnvVarConfigProvider": from_environment,
    }
    if given not in built_in:
        fix = f"pykbroker cannot load other Java classes; give one of {', '.join(built_in)}"
        raise ConfigError(setting, given, fix)
    return built_in[given]


def substitute(name: str, value: str, providers: Mapping[str, Provider]) -> str:
    """Replace the placeholders in the value of the setting `name`."""

    def lookup(match: re.Match[str]) -> str:
        provider = providers.get(match[1])
        if provider is None:  # Like Kafka, keep a placeholder with an unknown provider.
            return match[0]
        try:
            replacement = provider(match[2] or "", match[3])
        except ValueError as error:
            raise ConfigError(name, match[0], str(error)) from None
        if replacement is None:
            raise ConfigError(name, match[0], "the config provider has no value for this key")
        return replacement

    return VARIABLE.sub(lookup, value)
