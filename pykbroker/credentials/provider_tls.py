"""TLS for the connections to an identity provider. As in Kafka, its settings are options of the JAAS login module:

    sasl.jaas.config=...OAuthBearerLoginModule required ssl.truststore.location="provider-ca.pem";

The `ssl.*` settings outside of the login module apply only to connections with brokers.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING

from pykbroker.base.machine.files import DiskFiles
from pykbroker.config.broker import BrokerConfig
from pykbroker.config.listener_settings import ListenerSettings
from pykbroker.config.refused_settings import refusal_reason
from pykbroker.config.tables import BROKER
from pykbroker.credentials.tls_settings import client_context
from pykbroker.errors import ConfigError

if TYPE_CHECKING:
    from ssl import SSLContext

    from pykbroker.base.web.url_fetch import TrustFactory


def provider_tls(setting: str, options: Mapping[str, str]) -> TrustFactory | None:
    """Return the TLS that a login module's options configure, or None for the system's defaults.

    Raises:
        ConfigError: A TLS option is not supported. The error names `setting`.
    """
    values = {name: value for name, value in options.items() if name.startswith("ssl.")}
    for name, value in values.items():
        if name not in BROKER or refusal_reason(name, value):
            raise ConfigError(setting, "[hidden]", f"the option {name} is not supported; remove it")

    def create_context() -> SSLContext:
        try:
            return client_context(ListenerSettings(BrokerConfig(values), ""), DiskFiles())
        except ConfigError as error:
            raise OSError(str(error)) from None

    return create_context if values else None
