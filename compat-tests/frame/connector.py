"""Connections to a broker that requires TLS or SASL, configured by --command-config."""

from __future__ import annotations

from pykbroker.client.connection import make_connector
from pykbroker.client.settings import read_client_settings
from pykbroker_conformance.frame.connection import Connector


def connector_from_settings(client_settings: str) -> Connector:
    """Return a connector for a client settings file in Java or librdkafka style."""
    connect = make_connector(read_client_settings(client_settings))
    return lambda address: connect(*address).detach()
