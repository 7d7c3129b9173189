"""`pykbroker console`: the web console for a cluster."""

from __future__ import annotations

import click

from pykbroker.base.processes.this_process import exit_code_queue
from pykbroker.cli.common.client_options import connection_options
from pykbroker.cli.common.command_tree import command
from pykbroker.cli.common.decoded_records import registry_client, schema_registry
from pykbroker.cli.common.options import flag, option
from pykbroker.tools.client.settings import ClientSettings
from pykbroker.tools.console.client_pool import ClientPool
from pykbroker.tools.console.listener import ConsoleListener
from pykbroker.tools.console.routes import ConsoleApi


@command(
    "pykbroker console",
    "pykbroker console --bootstrap-server 127.0.0.1:9092 --write",
    "pykbroker console --host 0.0.0.0 --port 8080",
)
def console(
    port: int = option(
        "N", "The port to listen on; 0 picks a free one.", shown_default=8092, minimum=0, maximum=65535
    ),
    host: str = option(
        "ADDRESS",
        "The address to listen on. With 0.0.0.0, other machines can connect if they have the printed link.",
        shown_default="localhost",
    ),
    write: bool = flag("Allow changes from the browser, after confirmation."),
    registry: str | None = schema_registry(
        "Decode and encode keys and values with the schemas in this registry."
    ),
    connection: tuple[str, ClientSettings] = connection_options(
        connect=lambda servers, client: (servers, client)
    ),
) -> int:
    """Run the web console until Ctrl-C."""
    schemas = registry_client(registry)
    with ClientPool(*connection) as clusters:
        clusters.read(lambda cluster: cluster.nodes())  # Fail early on a wrong address or credentials.
        answers = ConsoleApi(clusters, None, write, schemas=schemas)
        site = ConsoleListener(lambda: answers, port, host, requires_token=bool(connection[1].values))
        with exit_code_queue() as exit_codes:
            click.echo(f"The console is at {site.url}")
            with site:
                return exit_codes.get()
