"""Builds a listener's TLS context from settings, and runs a handshake against it in memory."""

from __future__ import annotations

import ssl
from contextlib import suppress

from pykbroker.base.machine.files import DiskFiles
from pykbroker.config.broker import BrokerConfig
from pykbroker.config.listener_settings import ListenerSettings
from pykbroker.server.net.listener_tls import ListenerTls


def listener_tls(**settings: str) -> ListenerTls:
    """Return a listener's TLS state. The argument keystore_location sets ssl.keystore.location, and so on."""
    given = {f"ssl.{name.replace('_', '.')}": value for name, value in settings.items()}
    return ListenerTls(ListenerSettings(BrokerConfig(given), "X"), DiskFiles(), uses_sasl=False)


def complete_handshake(broker: ssl.SSLContext, client: ssl.SSLContext, name: str) -> ssl.SSLObject:
    """Run a handshake in memory, and return the broker's end."""
    to_broker, to_client = ssl.MemoryBIO(), ssl.MemoryBIO()
    client_end = client.wrap_bio(to_client, to_broker, server_hostname=name)
    broker_end = broker.wrap_bio(to_broker, to_client, server_side=True)
    for side in (client_end, broker_end, client_end, broker_end):
        with suppress(ssl.SSLWantReadError):
            side.do_handshake()
    return broker_end
