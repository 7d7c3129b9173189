"""The check of a client certificate's expiry when a TLS session is resumed.

OpenSSL verifies a certificate only in a full handshake. A resumed session keeps the identity, and each resumption of TLS 1.3
yields a new ticket. A client that reconnects every two hours would therefore keep its access forever, and Java's client
resumes by default. So the handshake of a resumed session fails here once the certificate has expired.

A session holds only the client's own certificate, and not those of its CAs. All sessions end when a listener reloads its
certificates, because a new context has new ticket keys.
"""

from __future__ import annotations

import ssl

from pykbroker.base.machine.clock import SystemClock
from pykbroker.base.tls.certificates import parse_certificate

CERTIFICATE_HAS_EXPIRED = 10  # X509_V_ERR_CERT_HAS_EXPIRED


def check_resumed_sessions(context: ssl.SSLContext) -> None:
    """Make `do_handshake` raise ssl.SSLCertVerificationError if a client resumes with an expired certificate."""
    context.sslobject_class = CheckedObject
    context.sslsocket_class = CheckedSocket


class CheckedObject(ssl.SSLObject):
    def do_handshake(self) -> None:
        super().do_handshake()
        _reject_expired(self)


class CheckedSocket(ssl.SSLSocket):
    def do_handshake(self, block: bool = False) -> None:
        super().do_handshake(block)
        _reject_expired(self)


def _reject_expired(tls: ssl.SSLObject | ssl.SSLSocket) -> None:
    encoded = tls.getpeercert(binary_form=True) if tls.session_reused else None
    if encoded is None:
        return
    certificate = parse_certificate(encoded)
    # This is OpenSSL's clock, even in a broker with a virtual one.
    now_s = SystemClock().now_ms() // 1000
    if certificate is None or now_s > certificate.not_after_s:
        message = "certificate has expired"
        error = ssl.SSLCertVerificationError(ssl.SSLErrorNumber.SSL_ERROR_SSL, message)
        error.verify_code = CERTIFICATE_HAS_EXPIRED
        error.verify_message = message
        raise error
