"""The Kerberos settings of brokers and commands, as far as they need no Kerberos library."""

from __future__ import annotations

import sys

import pytest

from pykbroker.base.machine.clock import SystemClock
from pykbroker.config.broker import BrokerConfig
from pykbroker.config.file_view import FileView
from pykbroker.config.jaas import KERBEROS_MODULE
from pykbroker.config.kerberos import KerberosLogin, read_login
from pykbroker.config.listener_settings import ListenerSettings
from pykbroker.config.loading import load
from pykbroker.credentials.kerberos_credentials import kerberos_credentials
from pykbroker.errors import ConfigError
from pykbroker.tools.client.settings import ClientSettings
from tests.support.handlers.sasl_listener import SaslListener

KEYTAB = 'useKeyTab=true keyTab="/k" principal="kafka/b0"'
LISTENER = [
    "listeners=SASL_PLAINTEXT://127.0.0.1:0",
    f"sasl.jaas.config={KERBEROS_MODULE} required {KEYTAB};",
]


def settings_of(options, service=None):
    values = {"sasl.jaas.config": f"{KERBEROS_MODULE} required {options};"}
    return ListenerSettings(
        BrokerConfig(values | ({"sasl.kerberos.service.name": service} if service else {})), "a"
    )


@pytest.mark.parametrize(
    ("options", "login"),
    [
        (f"{KEYTAB} storeKey=true debug=TRUE useFirstPass=false", KerberosLogin("kafka/b0", "/k")),
        (
            'useKeyTab=true keyTab="file:///k" principal=a serviceName=s',
            KerberosLogin("a", "/k", service="s"),
        ),
        (f"{KEYTAB} renewTicket=true", KerberosLogin("kafka/b0", "/k")),
        (f"{KEYTAB} isInitiator=false", KerberosLogin("kafka/b0", "/k", is_initiator=False)),
        ("useTicketCache=true keyTab=/k ticketCache=/c", KerberosLogin(None, None, True, "/c")),
    ],
)
def test_login_module_options_are_read(options, login):
    assert read_login(settings_of(options)) == login


@pytest.mark.parametrize(
    ("options", "message"),
    [
        (f"{KEYTAB} principle=a", "has no option principle; write principal"),
        (f"{KEYTAB} storeKey=yes", "true or false for storeKey"),
        (f"{KEYTAB} tryFirstPass=true", "remove tryFirstPass"),
        (f"{KEYTAB} ticketCache=/c", "needs useTicketCache=true"),
        (f"{KEYTAB} serviceName=other", "has serviceName=other"),
        ("useKeyTab=true keyTab=/k", "principal="),
        ("keyTab=/k principal=a", "set useKeyTab=true"),
    ],
)
def test_option_that_cannot_be_enforced_is_an_error(options, message):
    with pytest.raises(ConfigError, match=message):
        read_login(settings_of(options, "kafka"))


@pytest.mark.parametrize(
    ("options", "more", "message"),
    [
        ("useTicketCache=true", {}, "it needs a keytab"),
        ("useKeyTab=true keyTab=/k principal=*", {}, "every service in the keytab"),
        (KEYTAB, {"sasl_kerberos_principal_to_local_rules": "RULE:x"}, "the rule RULE:x cannot be used"),
        (KEYTAB, {"sasl_server_callback_handler_class": "org.example.Check"}, "cannot load a Java class"),
        (KEYTAB, {}, "Kerberos needs another package: .* libkrb5-dev"),
    ],
)
def test_listener_with_unusable_settings_does_not_start(monkeypatch, options, more, message):
    monkeypatch.setitem(sys.modules, "gssapi", None)
    jaas = f"{KERBEROS_MODULE} required {options};"
    with pytest.raises(ConfigError, match=message):
        SaslListener(sasl_enabled_mechanisms="GSSAPI", listener_name_ext_gssapi_sasl_jaas_config=jaas, **more)


@pytest.mark.parametrize(
    ("options", "service", "message"),
    [
        (KEYTAB, None, "sasl.kerberos.service.name"),
        (f"{KEYTAB} isInitiator=false", "kafka", "cannot connect to a broker"),
        (KEYTAB, "kafka", "cannot read /k"),
    ],
)
def test_node_needs_a_keytab_and_a_service_name_to_connect(options, service, message):
    settings = settings_of(options, service)
    with pytest.raises(ConfigError, match=message):
        kerberos_credentials(settings, read_login(settings))


def test_command_without_a_mechanism_does_not_try_kerberos():
    settings = ClientSettings({"security.protocol": "SASL_SSL", "sasl.username": "a", "sasl.password": "b"})
    with pytest.raises(ConfigError, match=r"sasl\.mechanism=: not set"):
        settings.sasl_credentials(SystemClock())


def test_jvm_option_names_the_kerberos_configuration():
    loaded = load(environ={"KAFKA_OPTS": "-Xmx1g -Djava.security.krb5.conf=/etc/other.conf"})
    assert loaded.config.text("pykbroker.krb5.conf") == "/etc/other.conf"
    assert not loaded.notes.warnings
    assert not loaded.config.is_set("listeners")


def test_realm_in_a_jvm_option_stops_a_broker_that_uses_kerberos():
    environ = {"KAFKA_OPTS": "-Djava.security.krb5.realm=OTHER"}
    assert "has no effect" in load(environ=environ).notes.warnings[0]
    with pytest.raises(ConfigError, match="set the realm and its KDC"):
        load(environ=environ, sets=LISTENER)


def test_kerberos_to_zookeeper_is_rejected(tmp_path):
    module = f"{KERBEROS_MODULE} required {KEYTAB};"
    (tmp_path / "jaas.conf").write_text(f"KafkaServer {{ {module} }}; Client {{ {module} }};")
    environ = {"KAFKA_OPTS": f"-Djava.security.auth.login.config={tmp_path / 'jaas.conf'}"}
    with pytest.raises(ConfigError, match="SASL to ZooKeeper, which is not supported"):
        load(environ=environ, sets=["zookeeper.connect=127.0.0.1:2181"])


def test_kerberos_in_place_of_a_container_is_rejected():
    with pytest.raises(ConfigError, match="not supported in place of a container"):
        load(sets=LISTENER, files=FileView())
