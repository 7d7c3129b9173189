"""The system properties (`-Dname=value`) in environment variables that hold JVM options."""

from __future__ import annotations

import re

from pykbroker.base.text.words import strip_quotes
from pykbroker.config.file_view import FileView
from pykbroker.config.jaas import parse_sections
from wire.text_encoding import decode_text

JAAS_PROPERTY = "java.security.auth.login.config"
KRB5_PROPERTY = "java.security.krb5.conf"
_PROPERTY = re.compile(r"""(?<![^\s"'])-D([^\s="']+)(?:=("[^"]*"|'[^']*'|[^\s"']*))?""")


def system_properties(options: str) -> dict[str, str]:
    """Return the properties that the options set. As in Java, the last value of a name wins."""
    # A second "=" before a JAAS file tells Java to read no other file.
    options = options.replace(f"{JAAS_PROPERTY}==", f"{JAAS_PROPERTY}=")
    return {name: strip_quotes(value) for name, value in _PROPERTY.findall(options)}


def jaas_sections(path: str, files: FileView) -> list[str] | None:
    """Return the names of the sections in a JAAS file, or None if it cannot be read."""
    try:
        # An option that is not valid UTF-8 must not hide the sections.
        return [*parse_sections(decode_text(files.read_bytes(path), errors="ignore"))]
    except (OSError, ValueError):
        return None
