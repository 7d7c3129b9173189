"""The system properties (`-Dname=value`) in environment variables that hold JVM options."""

from __future__ import annotations

import re

from pykbroker.text.words import unquoted

JAAS_PROPERTY = "java.security.auth.login.config"
_PROPERTY = re.compile(r"""(?<![^\s"'])-D([^\s="']+)(?:=("[^"]*"|'[^']*'|[^\s"']*))?""")


def system_properties(options: str) -> dict[str, str]:
    """Return the properties that the options set. As in Java, the last value of a name wins."""
    # A second "=" before a JAAS file tells Java to read no other file.
    options = options.replace(f"{JAAS_PROPERTY}==", f"{JAAS_PROPERTY}=")
    return {name: unquoted(value) for name, value in _PROPERTY.findall(options)}
