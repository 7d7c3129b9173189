"""Find the JAAS file that the JVM options of Confluent's registry name."""

from __future__ import annotations

import re
from collections.abc import Mapping

from pykbroker.base.text.files import read_text
from pykbroker.config.jaas import parse_sections
from pykbroker.errors import ConfigError
from pykbroker.tools.registry.settings.properties import Properties

OPTION = "java.security.auth.login.config"
OPTION_PATTERN = re.compile(rf"""-D{re.escape(OPTION)}==?(?:file:)?("[^"]*"|'[^']*'|[^\s"']+)""")
VARIABLES = ("SCHEMA_REGISTRY_OPTS", "JAVA_TOOL_OPTIONS")


class JaasFile:
    """The file is read only when a section is needed. `path` is None if no variable names a file."""

    def __init__(self, properties: Properties, variables: Mapping[str, str]) -> None:
        self.path: str | None = None
        for variable in VARIABLES:
            if paths := OPTION_PATTERN.findall(variables.get(variable, "")):
                self.path = properties.host_path(paths[-1].strip("\"'"))
                break
        self._properties = properties

    def section(self, name: str) -> str | None:
        """Return the login modules of a section, or None if there is no such section.

        Raises:
            StartError: The file is unreadable or malformed.
        """
        if self.path is None:
            return None
        self._properties.text("opts")  # SCHEMA_REGISTRY_OPTS has an effect, so it gets no notice
        try:
            return parse_sections(read_text(self.path, OPTION, errors="replace")).get(name)
        except ValueError as error:
            raise ConfigError(OPTION, self.path, str(error)) from None
