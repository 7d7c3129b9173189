"""Collect the registry's properties from schema-registry.properties and from SCHEMA_REGISTRY_* environment variables."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager

from pykbroker.base.text.files import read_text
from pykbroker.base.text.words import parse_bool, parse_list, strip_quotes
from pykbroker.config import property_lines
from pykbroker.config.config_providers import PROVIDERS, resolve_placeholders
from pykbroker.config.properties import parse_properties_file
from pykbroker.errors import ConfigError, ExitCode, StartError

PREFIX = "SCHEMA_REGISTRY_"
KUBERNETES_PREFIXES = ("SCHEMA_REGISTRY_SERVICE_", "SCHEMA_REGISTRY_PORT_")
"""Kubernetes injects these variables, and SCHEMA_REGISTRY_PORT=tcp://..., if a service is named schema-registry."""


ALIASES = {
    "avro.compatibility.level": "schema.compatibility.level",
    "master.eligibility": "leader.eligibility",
    "schema.registry.inter.instance.protocol": "inter.instance.protocol",
    "schema.registry.resource.extension.class": "resource.extension.class",
}
"""Deprecated names and their replacements."""
SECRET_WORDS = re.compile(r"password|passphrase|secret|jaas|key$|user\.info|token$|opts$")


def is_secret(name: str) -> bool:
    return SECRET_WORDS.search(name) is not None


class Properties:
    """Property values that remember where they came from and whether they have been read.

    A property that no code reads is reported by `keys.check_unused`, so none can be dropped silently.

    Attributes:
        host_path: Translates a path in a property to a path on this machine.
        notices: Lines for the log about properties that have no effect.
    """

    def __init__(
        self, variables: Mapping[str, str], file: str | None, host_path: Callable[[str], str]
    ) -> None:
        """Read both sources. A variable overrides the file.

        Raises:
            StartError: The file is unreadable or malformed.
        """
        self.host_path = host_path
        self.notices: list[str] = []
        self._values: dict[str, str] = {}
        self._origins: dict[str, str] = {}
        self._used: set[str] = set()
        if file is not None:
            try:
                self._add(parse_properties_file(read_text(file, "--config", errors="surrogateescape")), {})
            except ValueError as error:
                raise StartError(f"--config {file}: {error}", ExitCode.CONFIG) from None
        self._add(*property_lines.parse_lines(variable_lines(variables)))
        with self.naming_origins():
            self._values = resolve_placeholders(self._values, variables)
        self._used.update(self.names(PROVIDERS))

    def _add(self, values: Mapping[str, str], origins: Mapping[str, str]) -> None:
        # The current name overrides an old one.
        for name in sorted(values, key=lambda name: name not in ALIASES):
            self.set(ALIASES.get(name, name), values[name], origins.get(name, name))

    def set(self, name: str, value: str, origin: str) -> None:
        self._values[name], self._origins[name] = value.strip(), origin

    def origin(self, name: str) -> str:
        """Return the name as the user wrote it: a property, an environment variable or an option."""
        return self._origins.get(name, name)

    def names(self, prefix: str) -> list[str]:
        return [name for name in self._values if name.startswith(prefix)]

    def unused(self) -> list[str]:
        return [name for name in self._values if name not in self._used]

    def text(self, name: str) -> str:
        """Return the value, or an empty string if it is not set, and mark the property as used."""
        self._used.add(name)
        value = self._values.get(name, "")
        return value if is_secret(name) else strip_quotes(value)

    def listing(self, name: str) -> Sequence[str]:
        return parse_list(self.text(name))

    def boolean(self, name: str) -> bool | None:
        """Return None if the property is not set.

        Raises:
            ConfigError: The value is neither true nor false.
        """
        try:
            return parse_bool(text) if (text := self.text(name)) else None
        except ValueError:
            raise self.error(name, "use true or false") from None

    def integer(self, name: str, minimum: int, maximum: int = (1 << 31) - 1) -> int | None:
        """Return None if the property is not set.

        Raises:
            ConfigError: The value is not an integer in the range.
        """
        if not (text := self.text(name)):
            return None
        if not (text.isdecimal() and len(text) < 20 and minimum <= int(text) <= maximum):
            raise self.error(name, f"use an integer from {minimum} to {maximum}")
        return int(text)

    def choice(self, name: str, choices: Sequence[str]) -> str | None:
        """Return the choice that the value names, in any letter case.

        Raises:
            ConfigError: The value is none of the choices.
        """
        text = self.text(name).lower()
        chosen = next((choice for choice in choices if choice.lower() == text), None)
        if text and chosen is None:
            raise self.error(name, f"use one of {', '.join(choices)}")
        return chosen

    def error(self, name: str, fix: str) -> ConfigError:
        return ConfigError(
            self.origin(name), "[hidden]" if is_secret(name) else self._values.get(name, ""), fix
        )

    def ignore(self, name: str, reason: str) -> None:
        self._used.add(name)
        self.notices.append(f"Ignoring {self.origin(name)}: {reason}")

    @contextmanager
    def naming_origins(self, *prefixes: str) -> Iterator[None]:
        """Make a ConfigError name the property as the user wrote it, possibly with one of the `prefixes`."""
        try:
            yield
        except ConfigError as error:
            names = [prefix + error.setting for prefix in prefixes or [""]]
            name = next((name for name in names if name in self._origins), names[-1])
            raise ConfigError(self.origin(name), error.value, error.fix) from None


def variable_lines(variables: Mapping[str, str]) -> Iterator[property_lines.PropertyLine]:
    """Convert variables as Confluent's image does: `_` becomes `.`, `__` becomes `_`, and `___` becomes `-`."""
    for variable, value in sorted(variables.items()):
        is_injected = variable.startswith(KUBERNETES_PREFIXES) or (
            variable == "SCHEMA_REGISTRY_PORT" and value.startswith("tcp://")
        )
        if variable.startswith(PREFIX) and not is_injected:
            words = variable.removeprefix(PREFIX).lower().replace("___", "-").split("__")
            name = "_".join(word.replace("_", ".") for word in words)
            yield property_lines.verbatim_line(name, value, variable)
