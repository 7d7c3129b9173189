"""Each failed Kerberos authentication gets Kafka's error and one log line with the cause, and other clients continue."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys

import pytest

from pykbroker.config.jaas import KERBEROS_MODULE
from pykbroker.errors import ConfigError
from pykbroker.testing import Broker
from pykbroker.testing.kerberos import REALM, realm
from tests.support.kerberos import authenticate, needs_kerberos, new_context, select_gssapi, send_token
from tests.support.paths import ROOT
from tests.support.processes.socket_client import SocketClient, framed
from wire.errors import ErrorCode
from wire.messages.incremental_alter_configs import AlterableConfig, AlterConfigsResource

pytestmark = needs_kerberos

JAAS = "listener.name.sasl_plaintext.gssapi.sasl.jaas.config"
RULES = "sasl.kerberos.principal.to.local.rules"
USERS = {"alice": "secret", "admin": "secret", "orders/host1": "secret"}
ACLS = {"authorizer.class.name": "kafka.security.authorizer.AclAuthorizer", "super.users": "User:admin"}


def start(settings=None):
    return Broker(
        {"connection.failed.authentication.delay.ms": 0, **(settings or {})}, sasl="GSSAPI", users=USERS
    )


def jaas(keytab, principal=f"kafka/localhost@{REALM}"):
    return {JAAS: f'{KERBEROS_MODULE} required useKeyTab=true keyTab="{keytab}" principal="{principal}";'}


def log_in(broker, user="alice", service="kafka@localhost", **options):
    """Authenticate on a new connection, and return the error code."""
    broker.client_settings(user=user)
    with select_gssapi(broker.bootstrap_servers) as client:
        code = authenticate(client, new_context(service), **options).error_code
        assert client.is_closed_by_broker() if code else client.is_responsive()
        return code


def assert_rejected(broker, token):
    with select_gssapi(broker.bootstrap_servers) as client:
        response = send_token(client, token)
        assert response.error_code == ErrorCode.SASL_AUTHENTICATION_FAILED
        assert response.error_message.endswith("invalid credentials with SASL mechanism GSSAPI")
        assert client.is_closed_by_broker()


def only_warning(broker, caplog):
    broker.stop()
    (line,) = (each.getMessage() for each in caplog.records if each.levelname in ("WARNING", "ERROR"))
    return line


def token_of_new_realm(name, keytab, offset="+0"):
    """Return a token from a KDC and a client whose clocks differ from ours by `offset`."""
    if shutil.which("faketime") is None:
        pytest.skip("faketime is not installed")
    command = ["faketime", "-f", offset, sys.executable, "-m", "tests.support.kerberos", name, keytab]
    return bytes.fromhex(subprocess.check_output(command, cwd=ROOT, text=True))


@pytest.mark.slower(keep=1)
@pytest.mark.parametrize(
    ("offset", "cause"),
    [("-2d", "Ticket expired"), ("-1h", "Clock skew too great"), ("+1h", "not yet valid")],
)
def test_ticket_from_another_time_is_rejected(tmp_path, caplog, offset, cause):
    token = token_of_new_realm(REALM, tmp_path / "keytab", offset)
    with start(jaas(tmp_path / "keytab")) as broker:
        assert_rejected(broker, token)
        assert cause in only_warning(broker, caplog)


def test_ticket_of_a_foreign_realm_is_rejected(tmp_path, caplog):
    with start() as broker:
        assert_rejected(broker, token_of_new_realm("OTHER.TEST", tmp_path / "keytab"))
        assert log_in(broker) == 0
        assert "kafka/localhost@OTHER.TEST" in only_warning(broker, caplog)


def test_replayed_token_is_rejected(caplog):
    with start() as broker:
        token = new_context().step()
        with select_gssapi(broker.bootstrap_servers) as first:
            assert send_token(first, token).error_code == 0
            assert_rejected(broker, token)
        assert log_in(broker) == 0
        assert "replay" in only_warning(broker, caplog)


@pytest.mark.parametrize(("principal", "name"), [("*", "any"), ("kafka/one", "one")])
def test_ticket_for_another_service_in_the_keytab_is_rejected(caplog, principal, name):
    keytab = realm().kdc.add_service(name, f"kafka/{name}", f"hdfs/{name}")
    with start(jaas(keytab, principal)) as broker:
        assert log_in(broker, service=f"hdfs@{name}") == ErrorCode.SASL_AUTHENTICATION_FAILED
        assert log_in(broker, service=f"kafka@{name}") == 0
        assert f"hdfs/{name}" in only_warning(broker, caplog)


def test_principal_without_a_rule_is_rejected(caplog):
    with start({RULES: "RULE:[2:$1]"}) as broker:
        assert log_in(broker, "alice") == ErrorCode.SASL_AUTHENTICATION_FAILED
        assert log_in(broker, "orders/host1") == 0
        assert f"as 'alice@{REALM}' failed: no rule matches it" in only_warning(broker, caplog)


def test_changed_rules_apply_to_the_next_authentication():
    with start() as broker, select_gssapi(broker.bootstrap_servers) as client:
        assert authenticate(client, new_context()).error_code == 0

        def change(rules):
            configs = [AlterableConfig(name=RULES, config_operation=0, value=rules)]
            resource = AlterConfigsResource(resource_type=4, resource_name=str(broker.id), configs=configs)
            return client.call("IncrementalAlterConfigs", 0, resources=[resource]).responses[0].error_code

        assert change("RULE:[1:$2]") != 0
        assert log_in(broker) == 0
        assert change("RULE:[2:$1]") == 0
        assert log_in(broker) == ErrorCode.SASL_AUTHENTICATION_FAILED


def test_authorization_id_of_another_user_grants_nothing(caplog):
    with start(ACLS) as broker, select_gssapi(broker.bootstrap_servers) as client:
        caplog.clear()
        assert authenticate(client, new_context(), b"\1\0\0\0admin").error_code == 0
        assert "Ignoring the authorization ID 'admin'" in caplog.text
        assert client.create_topic("orders") == ErrorCode.TOPIC_AUTHORIZATION_FAILED
        assert "User:alice" in caplog.text


@pytest.mark.parametrize("choice", [b"\2\0\0\0", b"\4\0\0\0", b"\0\0\0\0", b"\1"])
def test_security_layer_that_was_not_offered_is_rejected(caplog, choice):
    with start() as broker:
        assert log_in(broker, choice=choice) == ErrorCode.SASL_AUTHENTICATION_FAILED
        assert "security layer" in only_warning(broker, caplog)


def test_client_without_mutual_authentication_is_accepted():
    with start() as broker, select_gssapi(broker.bootstrap_servers) as client:
        assert authenticate(client, new_context(is_mutual=False)).error_code == 0
        assert client.is_responsive()


def test_reauthentication_cannot_change_the_principal():
    with (
        start({"connections.max.reauth.ms": 3_600_000}) as broker,
        select_gssapi(broker.bootstrap_servers) as client,
    ):
        assert authenticate(client, new_context()).session_lifetime_ms == 3_600_000
        broker.client_settings(user="admin")
        assert client.call("SaslHandshake", 1, mechanism="GSSAPI").error_code == 0
        assert "cannot change the principal" in authenticate(client, new_context()).error_message


def test_rotated_keytab_applies_without_a_restart(caplog):
    kdc = realm().kdc
    keytab = kdc.add_service("rotated", "kafka/rotated")
    with start(jaas(keytab, "kafka/rotated")) as broker:
        assert log_in(broker, "alice", "kafka@rotated") == 0
        kdc.admin("ktadd", "-k", keytab, "kafka/rotated")
        assert log_in(broker, "alice", "kafka@rotated") == 0  # with the cached ticket for the old key
        assert log_in(broker, "admin", "kafka@rotated") == 0
        kdc.admin("ktremove", "-k", keytab, "kafka/rotated", "old")
        assert log_in(broker, "admin", "kafka@rotated") == 0
        assert log_in(broker, "alice", "kafka@rotated") == ErrorCode.SASL_AUTHENTICATION_FAILED
        assert "kvno 1" in only_warning(broker, caplog)


def test_removed_keytab_rejects_clients_until_it_is_back(caplog):
    keytab = realm().kdc.add_service("removed", "kafka/removed")
    with start(jaas(keytab, "kafka/removed")) as broker:
        os.rename(keytab, f"{keytab}.old")
        assert log_in(broker, service="kafka@removed") == ErrorCode.SASL_AUTHENTICATION_FAILED
        os.rename(f"{keytab}.old", keytab)
        assert log_in(broker, service="kafka@removed") == 0
        assert keytab in only_warning(broker, caplog)


def test_every_truncated_token_is_rejected():
    with start() as broker:
        token = new_context().step()
        for length in (*range(40), *range(40, len(token), 23)):
            assert_rejected(broker, token[:length])
        assert log_in(broker) == 0


def test_large_token_is_rejected(caplog):
    with start() as broker:
        assert_rejected(broker, new_context().step()[:60] + bytes(400_000))
        assert log_in(broker) == 0
        assert "GSSAPI authentication failed: the token is malformed" in only_warning(broker, caplog)


def test_oversized_token_closes_the_connection(caplog):
    with start() as broker, select_gssapi(broker.bootstrap_servers) as client:
        client.send((600_000).to_bytes(4))
        assert client.is_closed_by_broker()
        assert log_in(broker) == 0
        assert "524288" in only_warning(broker, caplog).replace(",", "")


def test_unusable_files_stop_startup_and_restore_the_environment(tmp_path):
    before = dict(os.environ)
    keytab = realm().kdc.add_service("other", "hdfs/other")
    for settings, message in (
        (jaas(tmp_path / "missing"), "cannot read .*missing: No such file"),
        (jaas(keytab), "cannot use .* for kafka/localhost"),
        ({"pykbroker.krb5.conf": tmp_path / "krb5.conf"}, "cannot read .*krb5.conf"),
    ):
        with pytest.raises(ConfigError, match=message):
            start({name: str(value) for name, value in settings.items()})
        assert dict(os.environ) == before


@pytest.mark.parametrize("emulate", [None, "3.9", "4.0"])
def test_token_without_a_handshake_works_before_kafka_4(emulate):
    with Broker(sasl="GSSAPI", users=USERS, emulate=emulate) as broker:
        broker.client_settings(user="alice")
        host, port = broker.bootstrap_servers.split(":")
        context = new_context(is_mutual=False)
        with SocketClient((host, int(port))) as client:
            client.send(framed(context.step()))
            if emulate == "4.0":
                assert client.is_closed_by_broker()
                return
            client.send(framed(context.wrap(context.unwrap(client.read_frame()).message, False).message))
            assert client.call("Metadata", 1, topics=[]).brokers


def test_unusable_replay_cache_is_reported_at_startup(tmp_path, monkeypatch, caplog):
    with start() as broker:
        assert (log_in(broker), "replay cache" in caplog.text) == (0, False)
        for name in "KRB5RCACHENAME", "KRB5RCACHETYPE":
            monkeypatch.delenv(name, raising=False)
        monkeypatch.setenv("KRB5RCACHEDIR", str(tmp_path / "missing"))
        with broker.kill():
            pass
        assert f"replay cache is unusable: cannot write {tmp_path}/missing/krb5_" in caplog.text
        assert_rejected(broker, new_context().step())


def test_renew_ticket_option_is_ignored_with_a_warning(tmp_path, caplog):
    with start():
        keytab = realm().kdc.add_service("renewing", "kafka/renewing")
    login = jaas(keytab, f"kafka/renewing@{REALM}")[JAAS].replace(";", " renewTicket=true;")
    with start({JAAS: login}) as broker:
        assert "has no option renewTicket, so it is ignored" in only_warning(broker, caplog)
