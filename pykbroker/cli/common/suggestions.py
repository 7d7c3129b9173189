"""Suggestions for mistyped command lines, mostly for options that other tools have."""

from __future__ import annotations

import re
from collections.abc import Collection

EQUIVALENT_OPTIONS = {
    "-b": "--bootstrap-server",
    "-f": "--from",
    "-n": "--max-messages",
    "-o": "--from",
    "-p": "--partition",
    "-t": "--topic",
    "-y": "--yes",
    "--address": "--listen",
    "--broker": "--bootstrap-server",
    "--broker-list": "--bootstrap-server",
    "--brokers": "--bootstrap-server",
    "--config": "--command-config",
    "--count": "--max-messages",
    "--force": "--yes",
    "--format": "--output",
    "--from-beginning": "--from beginning",
    "--host": "--listen",
    "--json": "--output json",
    "--limit": "--max-messages",
    "--listen": "--port",
    "--offset": "--from",
    "--port": "--listen",
    "--server": "--bootstrap-server",
    "--to-earliest": "--to earliest",
    "--to-latest": "--to latest",
    "--to-offset": "--to",
}
"""Maps options of other tools to our equivalent, which is suggested if the command has it."""

OPTION_HINTS = {
    "--follow": "This command waits for new records by default.",
    "--group": "`pykbroker kafka-console-consumer --group NAME` consumes as a member of a group.",
    "--bootstrap-controller": "Connect to a broker instead of a controller: --bootstrap-server HOST:PORT",
    "--metadata": "Give feature levels instead: --feature NAME=LEVEL",
    "--release-version": "Give feature levels instead: --feature NAME=LEVEL",
    **dict.fromkeys(
        ["--controller-id", "--controller-directory-id", "--unregister", "-i", "-d"],
        "Use Kafka's own script to add and remove controllers.",
    ),
    "-C": "Connect to a broker instead of a controller: --bootstrap-server HOST:PORT",
    "--zk-tls-config-file": "Connect to a broker instead of ZooKeeper: --bootstrap-server HOST:PORT",
    "--zookeeper": "Connect to a broker instead of ZooKeeper: --bootstrap-server HOST:PORT",
}
"""Hints for options of other tools that have no equivalent."""

LISTENERS_HINT = (
    "To listen on all interfaces, as in a container, give --set listeners=PLAINTEXT://0.0.0.0:9092"
)

PAIR_METAVAR = "NAME=VALUE"

DASHES = "-\N{HYPHEN}\N{NON-BREAKING HYPHEN}\N{EN DASH}\N{EM DASH}\N{MINUS SIGN}"

EXTRA_ARGUMENT = re.compile(r"Got unexpected extra arguments? \((\S+).*\)", re.DOTALL)


def restore_hyphens(word: str, known: Collection[str] | None = None) -> str:
    """Restore an option's hyphens where a word processor or a web page has replaced them with a dash.

    The result must be one of `known`, unless that is None.
    """
    option = f"--{word.lstrip(DASHES)}"
    is_option = word[:1] in set(DASHES[1:]) and (known is None or option.partition("=")[0] in known)
    return option if is_option else word


def option_hint(name: str, known: Collection[str], arguments: Collection[str] = (), parent: str = "") -> str:
    """Return a hint for an unknown option, or "".

    Args:
        arguments: The metavars of the command's arguments.
        parent: The name of the command's group. In `topic create NAME`, it says what NAME is.
    """
    equivalent = EQUIVALENT_OPTIONS.get(name, "")
    # `dev` has no --listen, and its --port cannot give an address.
    if (
        "--listen" in (name, equivalent)
        and "--listen" not in known
        and "--data-dir" in known
        and "--port" in known
    ):
        return f"Did you mean '--port'? {LISTENERS_HINT}"
    if equivalent.partition(" ")[0] in known:
        return f"Did you mean '{equivalent}'?"
    metavar = (equivalent or name).lstrip("-").upper()
    if metavar == parent.upper():
        metavar = "NAME"
    if metavar in (argument.strip("[].") for argument in arguments):
        return f"Give {metavar} as an argument, without '{name}'."
    takes_pairs = any(PAIR_METAVAR in argument for argument in arguments)
    if takes_pairs and name not in OPTION_HINTS:
        return f"Did you mean '{name.lstrip('-')}=VALUE'?"
    return OPTION_HINTS.get(name, "")


def argument_hint(message: str, command: str, known: Collection[str]) -> str:
    """Return a hint for Click's error message about an unexpected argument, or ""."""
    match = EXTRA_ARGUMENT.match(message)
    if match is None:
        return ""
    if f"--{match[1]}" in known:
        return f"Did you mean '--{match[1]}'?"
    if match[1].endswith((".properties", ".cfg")):
        # A client command's --config, if it has one, takes no file.
        for option in ("--command-config", "--config"):
            if option in known:
                return f"Did you mean '{option} {match[1]}'?"
    option = "--group" if "group" in command else "--topic"
    return f"Did you mean '{option} {match[1]}'?" if option in known else ""
