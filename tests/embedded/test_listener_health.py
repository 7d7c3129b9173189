"""/health and /in-sync fail on a node whose listener rejects every client, and the metrics port serves IPv6 probes."""

import time
from contextlib import closing, contextmanager
from datetime import UTC, datetime
from http.client import HTTPConnection

import pytest
import trustme

from pykbroker.base.machine.network import reaches_listener
from pykbroker.config.jaas import KERBEROS_MODULE
from pykbroker.testing import Broker
from pykbroker.testing.kerberos import REALM, realm
from pykbroker_conformance.harness.process import free_port
from tests.support.identity_provider import AUDIENCE, ISSUER, IdentityProvider
from tests.support.kerberos import needs_kerberos
from tests.support.waiting import eventually


@contextmanager
def probed(settings, listen="127.0.0.1", host="127.0.0.1", **options):
    """Run a broker, and yield a function that returns its problems. Both probes must agree."""
    port = free_port()

    def problems():
        found = set()
        for path in ("/health", "/in-sync"):
            with closing(HTTPConnection(host, port)) as connection:
                connection.request("GET", path)
                response = connection.getresponse()
                found.add("" if response.status == 200 else response.read().decode())
        return found.pop() if len(found) == 1 else "the probes differ"

    with Broker(settings | {"pykbroker.metrics.listen": f"{listen}:{port}"}, **options):
        yield problems


def test_node_is_unhealthy_until_it_has_the_keys_of_the_identity_provider(tmp_path):
    (keys := tmp_path / "keys").write_text("{}")
    settings = {
        "listeners": "SASL_PLAINTEXT://127.0.0.1:0",
        "sasl.enabled.mechanisms": "OAUTHBEARER",
        "sasl.oauthbearer.jwks.endpoint.url": keys.as_uri(),
        "sasl.oauthbearer.expected.issuer": ISSUER,
        "sasl.oauthbearer.expected.audience": AUDIENCE,
    }
    with probed(settings) as problems:
        eventually(lambda: f"cannot load the identity provider's keys from {keys}: not a JSON" in problems())
        assert problems().startswith("no client can authenticate with OAUTHBEARER on listener SASL_PLAINTEXT")
        keys.write_bytes(IdentityProvider(time.time).keys)
        eventually(lambda: not problems())


@needs_kerberos
def test_node_is_unhealthy_without_its_keytab_or_its_replay_cache(tmp_path, monkeypatch):
    with Broker(sasl="GSSAPI"):
        (keytab := tmp_path / "keytab").symlink_to(realm().kdc.add_service("health", "kafka/health"))
        login = (
            f'{KERBEROS_MODULE} required useKeyTab=true keyTab="{keytab}" principal="kafka/health@{REALM}";'
        )
        with probed(
            {"listener.name.sasl_plaintext.gssapi.sasl.jaas.config": login}, sasl="GSSAPI"
        ) as problems:
            assert not problems()
            keytab.unlink()
            assert "no client can authenticate with GSSAPI" in problems()
            with monkeypatch.context() as patch:
                patch.setenv("KRB5RCACHENAME", "dfl:")
                patch.setenv("KRB5RCACHEDIR", str(tmp_path / "missing"))
                assert "set the environment variable KRB5RCACHEDIR" in problems()


def test_node_with_an_expired_certificate_is_unhealthy(tmp_path):
    expired = trustme.CA().issue_cert("localhost", not_after=datetime(2001, 1, 1, tzinfo=UTC))
    expired.private_key_and_cert_chain_pem.write_to_path(tmp_path / "node.pem")
    with probed(
        {"listeners": "SSL://127.0.0.1:0", "ssl.keystore.location": tmp_path / "node.pem"}
    ) as problems:
        assert problems().startswith("clients reject listener SSL: the certificate expired on 2001-01-01")


@pytest.mark.skipif(not reaches_listener("", "::1"), reason="this machine has no IPv6 loopback")
@pytest.mark.parametrize("host", ["127.0.0.1", "::1"])
def test_metrics_port_on_all_interfaces_serves_both_families(host):
    with probed({}, "0.0.0.0", host) as problems:
        assert not problems()
