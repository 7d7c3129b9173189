"""What both sides of SASL/GSSAPI (RFC 4752) share. The exchange is:

    client                                       server
    ticket and authenticator (AP-REQ)      ->
                                           <-    proof of its key (AP-REP), if the client asked for mutual authentication
    empty, after an AP-REP                 ->
                                           <-    signed: the security layers that it offers, and a buffer size
    signed: its choice, a buffer size      ->
    and an authorization ID

Like Kafka, both sides use no security layer: later requests are neither signed nor encrypted, except by TLS.
"""

from __future__ import annotations

import os

from gssapi import raw

KERBEROS = raw.MechType.kerberos
NO_SECURITY_LAYER = 1
LAYER_MESSAGE = bytes([NO_SECURITY_LAYER, 1, 0, 0])
"""The layer, and a three-byte buffer size of 64 KiB. The size has no meaning without a layer, but Kafka sends it."""


def principal_name(principal: str) -> raw.Name:
    return raw.import_name(principal.encode(), raw.NameType.kerberos_principal)


def acquire_credentials(usage: str, principal: str | None, **sources: str) -> raw.Creds:
    """Return credentials from a `keytab`, a `client_keytab` or a `ccache`. This blocks, and raises GSSError."""
    # Given text, the gssapi package passes pointers to freed memory, and the library may then use its default keytab.
    store = {kind.encode(): os.fsencode(name) for kind, name in sources.items()}
    name = None if principal is None else principal_name(principal)
    return raw.acquire_cred_from(store or None, name, mechs=[KERBEROS], usage=usage).creds


def display_name(name: raw.Name) -> str:
    """Return a name as text. Raise ValueError if it is not UTF-8."""
    return bytes(raw.display_name(name, name_type=False).name).decode()


def describe_error(error: raw.GSSError, default: str = "") -> str:
    """Return the details of a GSSError, or else `default` or its category. Only the thread that got it has the details."""
    messages = error.get_all_statuses(error.min_code, False) if error.min_code else []
    if not messages or messages[0] in ("Success", "Unknown error"):
        messages = [default] if default else error.get_all_statuses(error.maj_code, True)
    return "; ".join(messages)
