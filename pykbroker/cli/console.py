"""`pykbroker console`: the web console for a cluster."""

from __future__ import annotations

from typing import TYPE_CHECKING

import click

from pykbroker.cli.asking import brokers
from pykbroker.cli.command_tree import command
from pykbroker.cli.options import flag, option
from pykbroker.cli.readable_records import schema_registry, source_at
from pykbroker.machine.this_process import exit_code_queue

if TYPE_CHECKING:
    from pykbroker.client.settings import ClientSettings


@command(
    "pykbroker console",
    "pykbroker console --bootstrap-server 127.0.0.1:9092 --write",
    "pykbroker console --host 0.0.0.0 --port 8080",
)
def console(
    port: int = option("N", "The port to listen on; 0 picks a free one.", usual=8092, least=0, most=65535),
    host: str = option(
        "ADDRESS",
        "The address to listen on. With 0.0.0.0, other machines can connect if they have the printed link.",
        usual="127.0.0.1",
    ),
    write: bool = flag("Allow changes from the browser, after confirmation."),
    registry: str | None = schema_registry(
        "Decode and encode keys and values with the schemas in this registry."
    ),
    connection: tuple[str, ClientSettings] = brokers(reach=lambda servers, client: (servers, client)),
) -> int:
    """Run the web console until Ctrl-C."""
    from pykbroker.cli.web_console.answers import Answers
    from pykbroker.cli.web_console.clusters import Clusters
    from pykbroker.cli.web_console.entrance import Entrance

    schemas = source_at(registry)
    with Clusters(*connection) as clusters:
        clusters.look(lambda cluster: cluster.nodes())  # Fail early on a wrong address or credentials.
        answers = Answers(clusters, None, write, schemas=schemas)
        site = Entrance(lambda: answers, port, host, has_secrets=bool(connection[1].values))
        with exit_code_queue() as exit_codes:
            click.echo(f"The console is at {site.url}")
            with site:
                return exit_codes.get()
