"""How the web console of `pykbroker dev` connects to its broker.

The console is a client like any other, so a secured listener needs credentials. It takes those in the broker's own settings,
as the schema registry does, and its link then has an access token. Without credentials that work, there is no console.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import NamedTuple

from pykbroker.base.program_log import get_logger
from pykbroker.errors import ConfigError, StartError
from pykbroker.server.peers.client_ids import OBSERVER_CLIENT_ID
from pykbroker.testing.broker import HOST, Broker

logger = get_logger(__name__)


class ConsoleAccess(NamedTuple):
    """How the web console connects. It calls the functions at its first request."""

    bootstrap_servers: str
    client_settings: Callable[[], Mapping[str, str]]
    registry_url: Callable[[], str | None]


def own_access(broker: Broker, registry_url: Callable[[], str | None]) -> ConsoleAccess | None:
    """Return the access with the broker's own credentials. If there is none, log a warning and return None."""
    # These imports would delay the start of a broker without security.
    from pykbroker.tools.client.cluster import Cluster  # noqa: PLC0415
    from pykbroker.tools.client.connection import ConnectionOptions  # noqa: PLC0415
    from pykbroker.tools.client.retries import BRIEF  # noqa: PLC0415
    from pykbroker.tools.registry.settings.local_broker import choose_listener  # noqa: PLC0415

    try:
        listener, settings = choose_listener(broker._server.config, broker.listeners)
    except ConfigError:
        warn_of_missing_console("the broker's settings contain no credentials for a client")
        return None

    host = "localhost" if listener.protocol.endswith("SSL") else HOST
    address = f"{host}:{listener.port}"
    if listener.protocol != "PLAINTEXT":
        try:
            with Cluster.bootstrap(
                address, settings, ConnectionOptions(OBSERVER_CLIENT_ID), policy=BRIEF
            ) as cluster:
                cluster.nodes()
        except StartError:
            warn_of_missing_console(
                f"it cannot connect to listener {listener.name} with the broker's own settings"
            )
            return None
    return ConsoleAccess(address, lambda: settings.values, registry_url)


def warn_of_missing_console(reason: str) -> None:
    logger.warning(
        "Not starting the web console, because %s; start one with"
        " `pykbroker console --bootstrap-server HOST:PORT --command-config FILE`",
        reason,
    )
