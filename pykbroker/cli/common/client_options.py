"""Options and helpers that all client commands share: the connection, the output format and confirmation prompts.

    @topic.command("pykbroker topic list")
    def list_topics(output: str = OUTPUT, cluster: Cluster = CLUSTER) -> None: ...

Commands import the client only when they run, so that `--help` is fast.
"""

from __future__ import annotations

import signal
import sys
import threading
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from functools import partial
from typing import TYPE_CHECKING, Any

import click

from pykbroker.cli.common.options import flag, option, options
from pykbroker.tools.client import cluster
from pykbroker.tools.client.errors import CommandError
from pykbroker.tools.client.settings import ClientSettings, read_client_settings

if TYPE_CHECKING:
    from pykbroker.tools.client.cluster import Cluster as Cluster
else:
    Cluster = object  # Only annotations use it here, and importing it takes longer than --help.

TERMINATED = 128 + signal.SIGTERM

OUTPUT = option("", "Print a table, or JSON for scripts.", shown_default="table", choices=["table", "json"])
YES = flag("Do not ask for confirmation.")
DRY_RUN = flag("Only let the broker validate the request.")


def connect_cluster(servers: str, client: ClientSettings, retries: bool = False) -> Cluster:
    """Connect to the cluster for the duration of the command. With `retries`, wait for a broker that is not up yet."""
    context = click.get_current_context()
    context.with_resource(exit_on_sigterm())
    return context.with_resource(cluster.Cluster.bootstrap(servers, client, waits_for_start=retries))


CONNECT_WITH_RETRIES = partial(connect_cluster, retries=True)


def connection_options(
    address: str = "",
    settings: str = "",
    properties: str = "",
    connect: Callable[[str, ClientSettings], Any] = connect_cluster,
) -> Any:
    """Declare the connection options. The parameter receives what `connect` returns for their values.

    Args:
        address: Further names for --bootstrap-server, separated by spaces.
        settings: Further names for --command-config.
        properties: The names of an option that sets single client settings, if the command has one.
    """

    def connection(
        command_property: tuple[str, ...] = option(
            f"{properties} NAME=VALUE", "A client setting; it overrides --command-config."
        )
        if properties
        else (),
        bootstrap_server: str | None = option(
            f"--bootstrap-server {address} HOST:PORT", "Any broker of the cluster. [127.0.0.1:9092]"
        ),
        command_config: str | None = option(
            f"--command-config {settings} FILE",
            "Client settings for brokers that require SASL or TLS.",
            envvar="PYKBROKER_COMMAND_CONFIG",
        ),
    ) -> Any:
        client = read_client_settings(
            command_config, dict(parse_pairs("--command-property", command_property))
        )
        return connect(client.servers(bootstrap_server), client)

    return options(connection)


CLUSTER = connection_options()
"""The connected cluster of a client command."""


@contextmanager
def exit_on_sigterm() -> Iterator[None]:
    """Handle SIGTERM like Ctrl-C, so that a command under `timeout` removes partial files and leaves its group."""
    if threading.current_thread() is not threading.main_thread():
        yield
        return
    previous = signal.signal(signal.SIGTERM, lambda *_: sys.exit(TERMINATED))
    try:
        yield
    finally:
        signal.signal(signal.SIGTERM, previous)


def confirm(question: str, is_confirmed: bool) -> None:
    """Ask for confirmation unless --yes was given. Raise click.Abort if the user declines."""
    if is_confirmed:
        return
    if not sys.stdin.isatty():
        raise CommandError(f"{question} Standard input is not a terminal; add --yes to confirm.", exit_code=2)
    click.confirm(question, abort=True)


def parse_pairs(option: str, given: Iterable[str]) -> list[tuple[str, str]]:
    """Parse NAME=VALUE arguments. `option` names their source in the error message."""
    parsed = []
    for text in given:
        name, equals, value = text.partition("=")
        if not equals or not name:
            raise CommandError(f"{option} {text}: expected NAME=VALUE", exit_code=2)
        parsed.append((name.strip(), value))
    return parsed
