"""The GSSAPI credentials of a node or a command."""

from __future__ import annotations

from typing import TYPE_CHECKING

from pykbroker.config.kerberos import (
    ANY_PRINCIPAL,
    JAAS,
    KEYTAB_EXAMPLE,
    MECHANISM,
    SERVICE_NAME,
    KerberosLogin,
)
from pykbroker.credentials.kerberos_library import CONFIG_FILE, load_library, require_readable
from pykbroker.credentials.sasl_credentials import SaslCredentials
from pykbroker.errors import ConfigError

if TYPE_CHECKING:
    from pykbroker.config.listener_settings import ListenerSettings


def kerberos_credentials(settings: ListenerSettings, login: KerberosLogin | None) -> SaslCredentials:
    """Return credentials whose `create_client` blocks while it waits for the KDC, or raise ConfigError."""
    if login is None:
        raise ConfigError(settings.name(JAAS), "[hidden]", f"GSSAPI needs a keytab; give {KEYTAB_EXAMPLE}")
    if not login.is_initiator or login.principal == ANY_PRINCIPAL:
        fix = "with isInitiator=false or principal=*, Krb5LoginModule cannot connect to a broker; name one principal"
        raise ConfigError(settings.name(JAAS), "[hidden]", fix)
    if not login.service:
        fix = "GSSAPI needs the first component of the brokers' principals; give for example kafka"
        raise ConfigError(settings.name(SERVICE_NAME), "", fix)
    if login.keytab and not login.uses_ticket_cache:
        require_readable(settings.name(JAAS), "[hidden]", login.keytab)
    load_library("sasl.mechanism", settings.config.text(CONFIG_FILE))
    from pykbroker.credentials.gssapi_client import Tickets  # noqa: PLC0415

    tickets = Tickets(login)
    return SaslCredentials(MECHANISM, tickets.create_client, tickets.forget_service_tickets)
