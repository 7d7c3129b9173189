"""The options of Java's Krb5LoginModule, which say where a Kerberos principal has its keys or tickets.

    com.sun.security.auth.module.Krb5LoginModule required
        useKeyTab=true storeKey=true keyTab="/etc/kafka/kafka.keytab" principal="kafka/b0.example@EXAMPLE.COM";

Java ignores an unknown option. Here it is an error, because it may be a misspelled `principal` or `keyTab`. Only
`renewTicket`, which many guides copy from each other, gets a warning.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import TYPE_CHECKING, NamedTuple

from pykbroker.base.program_log import get_logger
from pykbroker.base.text.words import closest_name
from pykbroker.config.jaas import KERBEROS_MODULE, login_options
from pykbroker.errors import ConfigError

if TYPE_CHECKING:
    from pykbroker.config.listener_settings import ListenerSettings

logger = get_logger(__name__)

MECHANISM = "GSSAPI"
JAAS = "sasl.jaas.config"
SERVICE_NAME = "sasl.kerberos.service.name"
ANY_PRINCIPAL = "*"
KEYTAB_EXAMPLE = f'{KERBEROS_MODULE} required useKeyTab=true keyTab="FILE" principal="NAME/HOST@REALM";'

TEXT_OPTIONS = ("keyTab", "principal", "serviceName", "ticketCache")
FLAGS = ("isInitiator", "useKeyTab", "useTicketCache")
INEFFECTIVE_FLAGS = (
    "clearPass",
    "client",
    "debug",
    "doNotPrompt",
    "refreshKrb5Config",
    "renewTGT",
    "storeKey",
)
"""The options that only tune Java's implementation."""
PASSWORD_FLAGS = ("storePass", "tryFirstPass", "useFirstPass")
"""The options that share a password with other login modules."""
OPTIONS = (*TEXT_OPTIONS, *FLAGS, *INEFFECTIVE_FLAGS, *PASSWORD_FLAGS)
IGNORED_OPTION = "renewTicket"
FILE_PREFIX = re.compile(r"\Afile:(//(?=/))?", re.IGNORECASE)


class KerberosLogin(NamedTuple):
    """The Kerberos identity of a listener or a client.

    Attributes:
        principal: None for the owner of the ticket cache, and `ANY_PRINCIPAL` for all keys of the service in the keytab.
        ticket_cache: None for the user's default cache.
        is_initiator: False if the principal only accepts tickets, and must not request any.
        service: The first component of the brokers' principals.
    """

    principal: str | None = None
    keytab: str | None = None
    uses_ticket_cache: bool = False
    ticket_cache: str | None = None
    is_initiator: bool = True
    service: str | None = None


def read_login(settings: ListenerSettings) -> KerberosLogin | None:
    """Return the login in the JAAS settings, or None if they have no Krb5LoginModule. Raise ConfigError if it is invalid."""
    options = login_options(settings, KERBEROS_MODULE)
    if not options:
        return None
    try:
        login = parse_login(options)
    except ValueError as error:
        raise ConfigError(settings.name(JAAS), "[hidden]", f"Krb5LoginModule {error}") from None
    service = settings.text(SERVICE_NAME)
    if service and login.service and service != login.service:
        fix = f"Krb5LoginModule has serviceName={login.service}; remove one of them"
        raise ConfigError(settings.name(SERVICE_NAME), service, fix)
    return login._replace(service=service or login.service)


def warn_about_ignored_option(settings: ListenerSettings) -> None:
    if IGNORED_OPTION in (login_options(settings, KERBEROS_MODULE) or ()):
        logger.warning(
            "%s: Krb5LoginModule has no option %s, so it is ignored, as in Java",
            settings.name(JAAS),
            IGNORED_OPTION,
        )


def parse_login(options: Mapping[str, str]) -> KerberosLogin:
    """Raise a ValueError whose message can follow the module's name."""
    for name, value in options.items():
        if name == IGNORED_OPTION:
            continue
        if name not in OPTIONS:
            closest = closest_name(name, OPTIONS)
            raise ValueError(f"has no option {name}; {f'write {closest}' if closest else 'remove it'}")
        if name not in TEXT_OPTIONS and value.lower() not in ("true", "false"):
            raise ValueError(f"needs true or false for {name}")
    enabled = {
        name for name, value in ({"isInitiator": "true"} | dict(options)).items() if value.lower() == "true"
    }
    if shared := sorted(enabled.intersection(PASSWORD_FLAGS)):
        raise ValueError(f"cannot use passwords; remove {shared[0]}, and use a keytab")
    keytab, principal = options.get("keyTab"), options.get("principal")
    if "useKeyTab" in enabled and not (keytab and principal):
        raise ValueError('needs keyTab="FILE" and principal="NAME" with useKeyTab=true')
    if enabled.isdisjoint(("useKeyTab", "useTicketCache")):
        raise ValueError(
            "cannot prompt for a password; set useKeyTab=true, or in a client useTicketCache=true"
        )
    if "ticketCache" in options and "useTicketCache" not in enabled:
        raise ValueError("needs useTicketCache=true with ticketCache")
    return KerberosLogin(
        principal or None,
        FILE_PREFIX.sub("", keytab) if keytab and "useKeyTab" in enabled else None,
        "useTicketCache" in enabled,
        options.get("ticketCache") or None,
        "isInitiator" in enabled,
        options.get("serviceName") or None,
    )
