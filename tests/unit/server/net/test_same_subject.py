"""A certificate with the subject of its CA is accepted if, and only if, a trusted CA has signed it."""

from __future__ import annotations

import ssl
import sys

import pytest
from cryptography import x509

from pykbroker.base.machine.files import DiskFiles
from pykbroker.base.tls.certificate_errors import describe_rejection
from pykbroker.base.tls.keystores import load_identity, read_pem_identity
from pykbroker.base.tls.same_subject import SameSubjectContext
from pykbroker.config.broker import BrokerConfig
from pykbroker.config.listener_settings import ListenerSettings
from pykbroker.server.net.certificate_checks import handshake_error
from pykbroker.server.net.listener_tls import ListenerTls
from tests.support.certificates import IS_CA, PAST, Issued, hosts, issue

NAME = "localhost"
CA = issue(NAME, extensions=[IS_CA])
BROKER, CLIENT = issue(NAME, CA, [hosts(NAME)]), issue(NAME, CA)
OTHER_CA = issue(NAME, extensions=[IS_CA])
EXPIRED_CA = issue(NAME, extensions=[IS_CA], years=PAST)
NO_CA = issue(NAME, extensions=[x509.BasicConstraints(False, None)])
LIMITED_CA = issue(NAME, extensions=[IS_CA, x509.NameConstraints([x509.DNSName("example.org")], None)])
BY_CLIENT = issue("admin", CLIENT)


def listener(own: Issued = BROKER, trusted: str = CA.pem, version: str = "TLSv1.3") -> ListenerTls:
    given = {
        "ssl.keystore.key": own.with_key,
        "ssl.truststore.certificates": trusted,
        "ssl.client.auth": "required",
        "ssl.enabled.protocols": version,
    }
    return ListenerTls(ListenerSettings(BrokerConfig(given), "SSL"), DiskFiles(), False, is_inter_broker=True)


def rejection(tls: ListenerTls, key_store: str) -> ssl.SSLError | None:
    """Run a handshake with the client's key store, and return the listener's error or None."""
    client = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    client.check_hostname, client.verify_mode = False, ssl.CERT_NONE
    load_identity(client, read_pem_identity(key_store), None)
    return handshake_error(client, tls.context)


@pytest.mark.parametrize("version", ["TLSv1.2", "TLSv1.3"])
def test_certificates_of_the_ca_are_accepted(version: str, caplog: pytest.LogCaptureFixture) -> None:
    tls = listener(version=version)
    assert "has the same subject as its CA" in caplog.text
    for key_store in (
        BROKER.with_key,
        CLIENT.with_key,
        CLIENT.with_key + CA.pem,
        issue("alice", CA).with_key,
    ):
        assert rejection(tls, key_store) is None
    other_broker = listener(issue(NAME, CA, [hosts("b1")]), version=version)
    assert handshake_error(tls.client_context(), other_broker.context, "b1") is None
    assert "mismatch" in str(handshake_error(tls.client_context(), other_broker.context, "b2"))


@pytest.mark.parametrize("version", ["TLSv1.2", "TLSv1.3"])
@pytest.mark.parametrize(
    "key_store",
    [
        pytest.param(issue(NAME).with_key, id="self-signed"),
        pytest.param(issue(NAME, OTHER_CA).with_key + OTHER_CA.pem, id="another CA with the same name"),
        pytest.param(issue(NAME, CA, years=PAST).with_key, id="expired"),
        pytest.param(issue(NAME, CLIENT).with_key + CLIENT.pem, id="signed by an accepted client"),
        pytest.param(BY_CLIENT.with_key + CLIENT.pem, id="another name signed by an accepted client"),
        pytest.param(issue(NAME, BROKER).with_key + BROKER.pem, id="signed by the broker"),
    ],
)
def test_other_certificates_are_rejected(key_store: str, version: str) -> None:
    tls = listener(version=version)
    assert rejection(tls, CLIENT.with_key) is None
    assert isinstance(rejection(tls, key_store), ssl.SSLCertVerificationError)


@pytest.mark.parametrize(
    "issuer", [EXPIRED_CA, NO_CA, LIMITED_CA], ids=["expired", "no CA", "name constraints"]
)
def test_trusted_certificate_that_may_not_sign_is_not_an_issuer(issuer: Issued) -> None:
    tls = listener(trusted=CA.pem + issuer.pem)
    assert isinstance(rejection(tls, issue(NAME, issuer).with_key), ssl.SSLCertVerificationError)


def test_listener_with_an_ordinary_certificate_names_the_cause_and_the_fix() -> None:
    tls = listener(issue("broker", CA, [hosts(NAME)]))
    assert not isinstance(tls.context, SameSubjectContext)
    error = rejection(tls, CLIENT.with_key)
    assert isinstance(error, ssl.SSLCertVerificationError)
    assert "same subject as that CA" in describe_rejection(error)


def test_certificates_are_rejected_without_the_auth_extra(monkeypatch: pytest.MonkeyPatch) -> None:
    key_store = CLIENT.with_key
    tls = listener()
    monkeypatch.setitem(sys.modules, "cryptography", None)
    assert isinstance(rejection(tls, key_store), ssl.SSLCertVerificationError)
