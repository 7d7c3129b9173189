"""The client side of SASL/GSSAPI. gssapi_common.py shows the exchange.

With a keytab, the tickets are kept in memory, and never in the user's ticket cache. For the first connection after half
of a ticket's lifetime, the Kerberos library reads the keytab again and gets a new ticket. If that fails, it uses the old
ticket until it expires, and tries again after 30 seconds.

Kafka counterparts: KerberosLogin, and Java's GssKrb5Client.
"""

from __future__ import annotations

from itertools import count
from threading import Lock

from gssapi import raw

from pykbroker.config.kerberos import KerberosLogin
from pykbroker.core.security.sasl_clients import CredentialsUnavailable, ServerVerificationError
from pykbroker.credentials.gssapi_common import (
    KERBEROS,
    LAYER_MESSAGE,
    NO_SECURITY_LAYER,
    acquire_credentials,
    describe_error,
)

FLAGS = (raw.RequirementFlag.mutual_authentication, raw.RequirementFlag.integrity)

_cache_numbers = count()


class GssapiClient:
    """The `SaslClient` for one authentication. The constructor may wait for the KDC, and raises GSSError."""

    def __init__(self, credentials: raw.Creds, target: raw.Name) -> None:
        self._credentials = credentials
        self._target = target
        self._context = None
        self._is_established = self._has_chosen_layer = False
        self._first = self._continue(None)

    def _continue(self, token: bytes | None) -> bytes:
        result = raw.init_sec_context(
            self._target, self._credentials, self._context, KERBEROS, FLAGS, input_token=token
        )
        self._context = result.context
        self._is_established = not result.more_steps
        return bytes(result.token or b"")

    def initial_response(self) -> bytes:
        return self._first

    def evaluate_challenge(self, data: bytes) -> bytes | None:
        if self._has_chosen_layer:
            return None
        try:
            if not self._is_established:
                return self._continue(data)
            offer = raw.unwrap(self._context, data).message
            if len(offer) != len(LAYER_MESSAGE) or not offer[0] & NO_SECURITY_LAYER:
                raise ServerVerificationError(
                    "the server requires a SASL security layer, which is not supported"
                )
            self._has_chosen_layer = True
            return bytes(raw.wrap(self._context, bytes([NO_SECURITY_LAYER, 0, 0, 0]), False).message)
        except raw.GSSError as error:
            raise ServerVerificationError(f"invalid Kerberos response: {describe_error(error)}") from None


class Tickets:
    """The tickets of one principal, for any number of connections and threads."""

    def __init__(self, login: KerberosLogin) -> None:
        self._login = login
        self._cache = f"MEMORY:pykbroker-{next(_cache_numbers)}"
        self._exported = b""
        self._copy: raw.Creds | None = None
        self._lock = Lock()

    def create_client(self, host: str) -> GssapiClient:
        """Begin to authenticate to the broker at `host`. This may wait for the KDC. Raise CredentialsUnavailable."""
        login = self._login
        service = f"{login.service}@{host}"
        sources = [self._cached_credentials] if login.uses_ticket_cache else []
        sources += [self._keytab_credentials] if login.keytab else []
        reason = ""
        for source in sources:
            try:
                return GssapiClient(
                    source(), raw.import_name(service.encode(), raw.NameType.hostbased_service)
                )
            except raw.GSSError as error:
                reason = describe_error(error)
        self.forget_service_tickets()
        owner = (
            f"as {login.principal} with {login.keytab}"
            if login.keytab
            else "from the ticket cache (see kinit)"
        )
        raise CredentialsUnavailable(
            f"cannot get a Kerberos ticket for {login.service}/{host} {owner}: {reason}"
        )

    def forget_service_tickets(self) -> None:
        """Make the next connection request a new ticket, because the server may no longer have the old one's key."""
        self._exported = b""

    def _cached_credentials(self) -> raw.Creds:
        cache = self._login.ticket_cache
        return acquire_credentials("initiate", self._login.principal, **({"ccache": cache} if cache else {}))

    def _keytab_credentials(self) -> raw.Creds:
        # The library renews the ticket-granting ticket only while credentials are acquired, and cannot empty a named
        # cache. So the service tickets go into a copy of the cache, which is destroyed with its last reference.
        with self._lock:
            if self._export_cache() != self._exported:
                # The export that renews the ticket differs from all later ones.
                self._exported = self._export_cache()
                self._copy = raw.import_cred(self._exported)
            return self._copy

    def _export_cache(self) -> bytes:
        sources = {"client_keytab": f"FILE:{self._login.keytab}", "ccache": self._cache}
        return bytes(raw.export_cred(acquire_credentials("initiate", self._login.principal, **sources)))
