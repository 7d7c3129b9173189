"""`pykbroker user`: manage SCRAM credentials.

A password comes from a prompt or a file, never from an argument, because all users of a machine can see arguments.
"""

from __future__ import annotations

import sys

import click

from pykbroker.base.text.files import read_first_line
from pykbroker.cli.common.client_options import CLUSTER, OUTPUT, Cluster
from pykbroker.cli.common.command_tree import command_group
from pykbroker.cli.common.options import argument, option
from pykbroker.cli.common.tables import print_json, print_line
from pykbroker.core.security.scram_limits import MAX_ITERATIONS, MECHANISM_IDS, MIN_ITERATIONS
from pykbroker.errors import ExitCode, StartError
from pykbroker.tools.client import credentials
from pykbroker.tools.client.errors import print_notice

MECHANISMS = option(
    "--mechanism", "The SASL mechanism; may be repeated. [all]", choices=list(MECHANISM_IDS.values())
)


@command_group(
    "pykbroker user add alice", "pykbroker user list", "pykbroker user remove alice", default_command="list"
)
def user() -> None:
    """Add, remove and list SASL/SCRAM users."""


@user.command("pykbroker user add alice", "pykbroker user add alice --password-file alice.txt")
def add(
    name: str = argument(),
    password_file: str | None = option(
        "FILE", "Read the password from this file's first line; - is standard input. [prompt]"
    ),
    mechanisms: tuple[str, ...] = MECHANISMS,
    iterations: int = option(
        "",
        "More iterations slow down both authentication and password guessing.",
        shown_default=MIN_ITERATIONS,
        minimum=MIN_ITERATIONS,
        maximum=MAX_ITERATIONS,
    ),
    cluster: Cluster = CLUSTER,
) -> None:
    """Add a user, or change a user's password."""
    password = read_password(name, password_file)
    credentials.upsert_credentials(cluster, name, password, mechanisms, iterations)
    print_line(f"Saved the credentials of user {name}.")


@user.command("pykbroker user remove alice", "pykbroker user remove alice --mechanism SCRAM-SHA-256")
def remove(
    name: str = argument(), mechanisms: tuple[str, ...] = MECHANISMS, cluster: Cluster = CLUSTER
) -> None:
    """Remove a user's credentials.

    Connections that are already authenticated stay open.
    """
    removed = credentials.delete_credentials(cluster, name, mechanisms)
    print_line(f"Removed the {' and '.join(removed)} credentials of user {name}.")


@user.command("pykbroker user list", "pykbroker user list --output json", name="list")
def list_users(output: str = OUTPUT, cluster: Cluster = CLUSTER) -> None:
    """List users with their mechanisms and iteration counts."""
    users = credentials.describe_credentials(cluster)
    if output == "json":
        print_json([{"name": name, "mechanisms": counts} for name, counts in users.items()])
        return
    if not users:
        print_notice("There are no users yet. `pykbroker user add NAME` creates one.")
    for name, counts in users.items():
        print_line(f"{name}  {', '.join(f'{mechanism} ({count})' for mechanism, count in counts.items())}")


def read_password(name: str, path: str | None) -> str:
    """Read the password from a file, or prompt for it."""
    if path is not None:
        return read_first_line(path, "--password-file")
    if not sys.stdin.isatty():
        raise StartError(
            "standard input is not a terminal; give the password with --password-file FILE", ExitCode.USAGE
        )
    password: str = click.prompt(f"Password for {name}", hide_input=True, confirmation_prompt=True)
    return password
