"""Read the SCRAM credentials that a command writes directly to the metadata, without a broker."""

from __future__ import annotations

import re
from collections.abc import Sequence
from itertools import pairwise

from pykbroker.testing.docker.containers.shell.system import Unsupported
from pykbroker.testing.docker.containers.spec import ScramCredential

SCRAM = re.compile(r"(SCRAM-SHA-(?:256|512))=\[([^\]]*)\]")


def option_values(words: Sequence[str], *names: str) -> list[str]:
    """Return the values of an option that is given as `--name value` or `--name=value`."""
    values = [value for word, value in pairwise(words) if word in names]
    return values + [
        word.partition("=")[2] for word in words if "=" in word and word.partition("=")[0] in names
    ]


def parse_credentials(text: str, user: str = "") -> list[ScramCredential]:
    """Parse `SCRAM-SHA-256=[name=alice,password=secret],...`.

    Raises:
        Unsupported: The text is not a list of credentials with a user name and a password.
    """
    found = []
    for mechanism, options in SCRAM.findall(text):
        values = {
            name: value.strip('"') for name, _, value in (each.partition("=") for each in options.split(","))
        }
        found.append(ScramCredential(values.get("name", user), mechanism, values.get("password", "")))
    if not found or not all(each.user and each.password for each in found) or SCRAM.sub("", text).strip(", "):
        raise Unsupported(
            "without a broker, only SCRAM credentials with a user name and a password can be added"
        )
    return found


def credentials_for_zookeeper(arguments: Sequence[str]) -> list[ScramCredential]:
    """Return the credentials that `kafka-configs --zookeeper` adds, if that is what these arguments do."""
    text = "".join(option_values(arguments, "--add-config"))
    if not option_values(arguments, "--zookeeper") or "SCRAM-" not in text:
        return []
    return parse_credentials(text, "".join(option_values(arguments, "--entity-name", "--user")))
