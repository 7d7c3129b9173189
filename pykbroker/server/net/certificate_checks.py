"""The checks that a listener's new certificates must pass before they replace the current ones.

A replacement is refused if it fails a check that the current certificates pass. So a working listener keeps working, and
one that is already broken can be repaired step by step.

Kafka counterparts: SslFactory.validateReconfiguration and its SslEngineValidator.
"""

from __future__ import annotations

import ssl
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from pykbroker.base.tls.certificate_errors import ADVICE, UNKNOWN_ISSUER
from pykbroker.base.tls.certificates import Certificate, format_time
from pykbroker.base.tls.transport import handshake_step
from pykbroker.base.tls.weak_certificates import allow_weak_certificates

MAX_ROUND_TRIPS = 5
ROTATION = (
    "to change the CA, first add the new one to the trust stores of all nodes (`pykbroker manual rotation`)"
)


class LoadedTls(NamedTuple):
    """What a listener has loaded.

    Attributes:
        client: The context for connections to other nodes, if they use this listener.
        trial_client: A copy of `client` that verifies no host name, for handshakes in memory.
        chain: The listener's certificate and its issuers. It is empty if the node only connects, and has no key.
    """

    server: ssl.SSLContext
    client: ssl.SSLContext | None
    trial_client: ssl.SSLContext | None
    chain: Sequence[Certificate]
    trusted: Sequence[Certificate]

    def expiring(self) -> Iterator[tuple[str, Certificate]]:
        """Yield the listener's own certificate as "own", and the first of its known issuers to expire as "ca"."""
        if not self.chain:
            return
        own, *issuers = self.chain
        yield "own", own
        # A root may have been renewed, and then its longest-lived copy counts.
        roots = [
            each
            for each in (*issuers, *self.trusted)
            if each.subject == self.chain[-1].issuer and each != own
        ]
        issuers = [each for each in issuers if each.subject != each.issuer]
        issuers += sorted(roots, key=lambda each: each.not_after_s)[-1:]
        if issuers:
            yield "ca", min(issuers, key=lambda each: each.not_after_s)


def find_regression(current: LoadedTls, new: LoadedTls, host: str | None, now_s: int) -> str | None:
    """Return why `new` must not replace `current`, or None. `host` is the name under which the listener is reached."""
    if (problem := validity_problem(new, now_s)) and not validity_problem(current, now_s):
        return problem
    if host and (problem := _host_problem(new, host)) and not _host_problem(current, host):
        return f"{problem}. If that is intended, set ssl.allow.san.changes=true"
    current_client = current.trial_client
    new_client = new.trial_client
    if current_client is None or new_client is None or handshake_error(current_client, current.server):
        return None
    for client, server, peer in (
        (new_client, new.server, "a node with the new certificates"),
        (current_client, new.server, "a node with the current certificates"),
        (new_client, current.server, "a node with the current certificates"),
    ):
        if error := handshake_error(client, server):
            return f"a TLS handshake with {peer} would fail: {_describe(error)}"
    return None


def _describe(error: ssl.SSLError) -> str:
    if not isinstance(error, ssl.SSLCertVerificationError):
        return str(error.reason or error)
    advice = ROTATION if error.verify_code in UNKNOWN_ISSUER else ADVICE.get(error.verify_code)
    return f"{error.verify_message}; {advice}" if advice else error.verify_message


def validity_problem(loaded: LoadedTls, now_s: int) -> str | None:
    if not loaded.chain:
        return None
    own = loaded.chain[0]
    if now_s > own.not_after_s:
        return f"the certificate expired on {format_time(own.not_after_s)}"
    if now_s < own.not_before_s:
        return f"the certificate is not valid before {format_time(own.not_before_s)}"
    return None


def _host_problem(loaded: LoadedTls, host: str) -> str | None:
    """Return why a client that trusts the certificate would still reject it, or None."""
    if not loaded.chain:
        return None
    client = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    allow_weak_certificates(client)
    client.load_verify_locations(cadata=loaded.chain[0].der)
    client.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    error = handshake_error(client, loaded.server, host)
    if isinstance(error, ssl.SSLCertVerificationError):
        return f"clients of {host} would reject the certificate: {error.verify_message.rstrip('.')}"
    return None


def handshake_error(
    client: ssl.SSLContext, server: ssl.SSLContext, host: str | None = None
) -> ssl.SSLError | None:
    """Run a handshake in memory and return its error, if any. A client that verifies host names needs `host`."""
    assert host or not client.check_hostname
    to_server = ssl.MemoryBIO()
    to_client = ssl.MemoryBIO()
    try:
        connecting = client.wrap_bio(to_client, to_server, server_hostname=host)
        accepting = server.wrap_bio(to_server, to_client, server_side=True)
        for _ in range(MAX_ROUND_TRIPS):
            is_client_done = handshake_step(connecting)
            is_server_done = handshake_step(accepting)
            if is_client_done and is_server_done:
                break
    except ssl.SSLError as error:
        return error
    except ValueError:  # TLS cannot verify a host with such a name.
        return None
    return None
