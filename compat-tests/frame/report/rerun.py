"""The options with which `pykbroker conformance` runs a check again, and the removal of secrets from them."""

from __future__ import annotations

import os
import re
from collections.abc import Callable, Mapping
from typing import Any

from pykbroker.base.processes.programs import quote_argument

DEFAULT_TIMEOUT_S = 30.0  # That of `pykbroker conformance`.
HIDDEN = "HIDDEN"
SECRET_VALUE = re.compile(
    r"""(?P<name>[\w.-]*(?:password|secret|secret[._-]key|jaas[._-]config)=|--[\w-]*(?:password|secret)\ )
        (?:"[^"]*"|'[^']*'|(?<=config=).*?;|[^\s"']+)""",
    re.IGNORECASE | re.VERBOSE,
)


def without_secrets(command: str) -> str:
    """Replace the value of each password, secret and JAAS setting in a command line."""
    return SECRET_VALUE.sub(rf"\g<name>{HIDDEN}", command)


def rerun_options(option: Callable[[str], Any]) -> list[str]:
    """Return the run's options that decide whether a check can run. `option` looks up one of pytest's.

    Users and client settings appear as the paths of their files.
    """
    words = [word for listener in option("--listener") for word in ("--listener", listener)]
    for name in ("--credentials", "--command-config"):
        if path := option(name):
            words += [name, os.path.abspath(path)]
    if option("--clients") != "python":
        words += ["--clients", option("--clients")]
    if option("--check-timeout") not in (None, DEFAULT_TIMEOUT_S):
        words += ["--timeout", f"{option('--check-timeout'):g}"]
    return words


def broker_arguments(broker: Mapping[str, Any]) -> str:
    """Return the shell text between `pykbroker conformance` and the check, for a `BrokerInfo.description`."""
    if command := broker.get("started_by"):
        words = ["--start", command]
        if broker.get("brokers", 1) > 1:
            words += ["--nodes", str(broker["brokers"])]
    else:
        words = [broker.get("bootstrap") or "HOST:PORT"]
        if broker.get("allows_cluster_changes"):
            words.append("--allow-cluster-changes")
    return " ".join(map(quote_argument, [*words, *broker.get("options", ())]))
