"""Connections to a broker that requires TLS or SASL, configured by --command-config."""

from __future__ import annotations

from pykbroker.client.connection import way_in
from pykbroker.client.settings import read_client_settings
from pykbroker_conformance.frame.connection import Entrance


def entrance_by(client_settings: str) -> Entrance:
    """Return a connector for a client settings file in Java or librdkafka style."""
    connect = way_in(read_client_settings(client_settings))
    return lambda address: connect(*address).detach()
