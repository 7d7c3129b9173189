"""Connections to a broker that requires TLS or SASL, configured by --command-config."""

from __future__ import annotations

from pykbroker.tools.client.connection import make_connector
from pykbroker.tools.client.settings import ClientSettings, read_client_settings
from pykbroker_conformance.frame.connection import Connector


def connector_from_settings(client_settings: str | ClientSettings) -> Connector:
    """Return a connector for client settings, or for their file in Java or librdkafka style."""
    if isinstance(client_settings, str):
        client_settings = read_client_settings(client_settings)
    connect = make_connector(client_settings)
    return lambda address: connect(*address).detach()
