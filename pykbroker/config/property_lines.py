"""Lines of a generated server.properties, each with the environment variable that it comes from.

The images' start scripts copy a variable into the file verbatim, so its backslashes are escapes: Kafka reads two as
one. Only line breaks are treated differently here. In the file they would end the setting and silently lose the rest.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import NamedTuple

from pykbroker.config.properties import parse_properties
from pykbroker.errors import ConfigError

LINE_END = r"(\\*)(?:\r\n|\r|\n)"
ESCAPES = {"\\": "\\\\", "\n": "\\n", "\r": "\\r", "\t": "\\t", "\f": "\\f"}


class PropertyLine(NamedTuple):
    """One setting. `text` is the part after the equals sign, still escaped."""

    name: str
    text: str
    variable: str

    def __str__(self) -> str:
        return f"{self.name}={self.text}"


def verbatim_line(name: str, value: str, variable: str) -> PropertyLine:
    """Return the line that a start script would copy. A backslash before a line break continues the line, as in the file."""
    value = value.strip("\r\n")
    if "\n" in value or "\r" in value:
        value = re.sub(LINE_END, _escape_line_end, value)
    return PropertyLine(name, value, variable)


def _escape_line_end(end: re.Match[str]) -> str:
    backslashes = end[1]
    return end[0] if len(backslashes) % 2 else f"{backslashes}\\n"


def escaped_line(name: str, value: str, variable: str) -> PropertyLine:
    """Return a line that parses to exactly `value`."""
    return PropertyLine(name, "".join(ESCAPES.get(char, char) for char in value), variable)


def escape_for_java(text: str) -> str:
    r"""Write the non-ASCII characters of a properties file as \uXXXX, because Java reads the file as Latin-1.

    Characters above U+FFFF stay, because `parse_properties` does not join surrogate pairs.
    """
    return re.sub(r"[\x80-\uffff]", lambda found: f"\\u{ord(found[0]):04x}", text)


def parse_lines(lines: Iterable[PropertyLine]) -> tuple[dict[str, str], dict[str, str]]:
    """Parse the lines, and return the value and the variable of each setting. The last line for a name wins."""
    values, variables = {}, {}
    for line in lines:
        try:
            (value,) = parse_properties(f"value={line.text}").values()
        except ValueError as error:
            fix = f"{error}; write each backslash twice, as in a server.properties"
            raise ConfigError(line.name, "[hidden]", f"{fix} (from {line.variable})") from None
        values[line.name], variables[line.name] = value, line.variable
    return values, variables
