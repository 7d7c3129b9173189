"""The server side of SASL/GSSAPI. credentials/gssapi_common.py shows the exchange.

Accepting a ticket needs no KDC. It reads the keytab, so a replaced keytab applies at once, and it records the
authenticator in the Kerberos library's replay cache, which is a file. The other steps only compute a checksum.

As on Kafka, a client does not learn why it failed, and the session outlasts the ticket.

Kafka counterparts: SaslServerCallbackHandler, and Java's GssKrb5Server.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

import trio
from gssapi import raw

from pykbroker.base.program_log import get_logger
from pykbroker.config.kerberos import ANY_PRINCIPAL, KerberosLogin
from pykbroker.core.security.principals import Principal
from pykbroker.credentials.gssapi_common import (
    KERBEROS,
    LAYER_MESSAGE,
    NO_SECURITY_LAYER,
    acquire_credentials,
    describe_error,
    display_name,
    principal_name,
)
from pykbroker.errors import shorten
from pykbroker.server.security.mechanisms import AsyncStep, SaslAuthenticationError, SaslSuccess

if TYPE_CHECKING:
    from pykbroker.base.machine.threads import Threads
    from pykbroker.core.security.kerberos_names import ShortNamer

logger = get_logger(__name__)

MAX_THREADS = 4  # Per listener, so that unauthenticated clients cannot occupy the threads that flush logs.
MAX_CAUSE_LENGTH = 400  # The library's messages quote names from the token.
FAILURE = "Authentication failed during authentication due to invalid credentials with SASL mechanism GSSAPI"
LIBRDKAFKA_AUTHORIZATION_ID = "kafkaclient"


def rejection(cause: str, principal: str = "") -> SaslAuthenticationError:
    printable = "".join(each if each.isprintable() else "?" for each in shorten(cause, MAX_CAUSE_LENGTH))
    return SaslAuthenticationError(FAILURE, principal, printable)


class AcceptedTicket(NamedTuple):
    """A verified ticket. `reply` is the AP-REP, or None without mutual authentication."""

    context: raw.SecurityContext
    reply: bytes | None
    principal: str
    user: str
    service: str


class Acceptor:
    """Verifies tickets with a listener's keytab, and maps their principals to users."""

    def __init__(self, login: KerberosLogin, namer: ShortNamer, threads: Threads) -> None:
        self._login = login
        self._namer = namer
        self._threads = threads
        self._limiter = trio.CapacityLimiter(MAX_THREADS)

    def check_keytab(self) -> str | None:
        """Return why the keytab cannot be used, if that is so. This blocks."""
        try:
            self._credentials()
        except raw.GSSError as error:
            return describe_error(error)
        return None

    async def accept(self, token: bytes) -> AcceptedTicket:
        """Verify a client's first token, or raise SaslAuthenticationError."""
        return await self._threads.run(self._accept, token, limiter=self._limiter)

    def _credentials(self) -> raw.Creds:
        principal = None if self._login.principal == ANY_PRINCIPAL else self._login.principal
        return acquire_credentials("accept", principal, keytab=f"FILE:{self._login.keytab}")

    def _accept(self, token: bytes) -> AcceptedTicket:
        if not token:  # The library would offer SPNEGO.
            raise rejection("the token is empty")
        try:
            result = raw.accept_sec_context(token, self._credentials())
            if result.more_steps:
                raise rejection("the token is not a Kerberos ticket")
            principal = display_name(result.initiator_name)
            target = display_name(raw.inquire_context(result.context).target_name)
        except raw.GSSError as error:
            raise rejection(describe_error(error, "the token is malformed")) from None
        except ValueError:
            raise rejection("the name in the ticket is not UTF-8") from None
        service = target.partition("@")[0].partition("/")[0]
        if self._login.principal == ANY_PRINCIPAL and service != self._login.service:
            raise rejection(
                f"the ticket is for {target}, not for the service {self._login.service}", principal
            )
        if principal.startswith("WELLKNOWN/ANONYMOUS@"):
            raise rejection("the ticket is anonymous", principal)
        try:
            user = self._namer.short_name(principal, default_realm())
        except ValueError as error:
            raise rejection(f"{error} (sasl.kerberos.principal.to.local.rules)", principal) from None
        return AcceptedTicket(result.context, result.token, principal, user, service)


def default_realm() -> str | None:
    """Return the default realm of krb5.conf, or None if it has none. This blocks."""
    try:
        return display_name(raw.canonicalize_name(principal_name("user"), KERBEROS)).partition("@")[2]
    except raw.GSSError:
        return None


class GssapiServer:
    """The `SaslServer` for one authentication."""

    def __init__(self, acceptor: Acceptor) -> None:
        self._acceptor = acceptor
        self._ticket: AcceptedTicket | None = None
        self._has_offered_layer = False

    def step(self, data: bytes) -> bytes | SaslSuccess | AsyncStep:
        ticket = self._ticket
        if ticket is None:
            return self._accept(data)
        if self._has_offered_layer:
            return self._finish(ticket, data)
        if data:
            raise rejection("the response to the server's proof is not empty", ticket.principal)
        return self._offer_layer(ticket)

    async def _accept(self, token: bytes) -> bytes:
        ticket = self._ticket = await self._acceptor.accept(token)
        return ticket.reply or self._offer_layer(ticket)

    def _offer_layer(self, ticket: AcceptedTicket) -> bytes:
        self._has_offered_layer = True
        try:
            return bytes(raw.wrap(ticket.context, LAYER_MESSAGE, False).message)
        except raw.GSSError as error:
            raise rejection(describe_error(error), ticket.principal) from None

    def _finish(self, ticket: AcceptedTicket, data: bytes) -> SaslSuccess:
        try:
            choice = bytes(raw.unwrap(ticket.context, data).message)
        except raw.GSSError as error:
            raise rejection(
                f"invalid choice of a security layer: {describe_error(error)}", ticket.principal
            ) from None
        if len(choice) < len(LAYER_MESSAGE) or choice[0] != NO_SECURITY_LAYER:
            raise rejection("it chose a security layer that was not offered", ticket.principal)
        authorization_id = choice[len(LAYER_MESSAGE) :].decode(errors="replace")
        if names_other_user(authorization_id, ticket):
            logger.warning(
                "Ignoring the authorization ID %r of %r: the client is authenticated as %r",
                shorten(authorization_id, 100),
                ticket.principal,
                f"User:{ticket.user}",
            )
        return SaslSuccess(Principal("User", ticket.user), response=None)


def names_other_user(authorization_id: str, ticket: AcceptedTicket) -> bool:
    """Return whether the client seems to ask for another identity.

    Kafka ignores the authorization ID, and clients rely on that: kafka-python and aiokafka send the broker's name, and
    librdkafka a placeholder.
    """
    own = ticket.principal.partition("@")[0].partition("/")[0]
    name = authorization_id.partition("@")[0].partition("/")[0]
    return name not in ("", own, ticket.user, ticket.service, LIBRDKAFKA_AUTHORIZATION_ID)
