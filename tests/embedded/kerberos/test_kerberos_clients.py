"""Client libraries, commands and a node's own client authenticate with Kerberos."""

from __future__ import annotations

import asyncio
import os
import re
import shutil
import socket
import subprocess
import sys
import urllib.request
from contextlib import closing
from pathlib import Path

import pytest
import trio
from aiokafka import AIOKafkaProducer
from kafka import KafkaProducer
from kafka.errors import TopicAuthorizationFailedError

from pykbroker.base.machine.world import real_world
from pykbroker.config.broker import BrokerConfig
from pykbroker.config.jaas import KERBEROS_MODULE
from pykbroker.config.listener_settings import ListenerSettings
from pykbroker.server.peers.sasl_authentication import inter_broker_credentials
from pykbroker.testing import Broker
from pykbroker.testing.kdc import Kdc
from pykbroker.testing.kerberos import realm
from pykbroker.tools.client.connection import make_connector
from pykbroker.tools.client.errors import AuthenticationFailed
from pykbroker.tools.client.settings import ClientSettings
from tests.support.kerberos import needs_kerberos
from tests.support.waiting import DEADLINE_S
from wire.messages.create_delegation_token import CreateDelegationTokenRequest

pytestmark = needs_kerberos

USERS = {"orders/host1": 'a "secret" -x', "guest": "secret"}
ACLS = {"authorizer.class.name": "kafka.security.authorizer.AclAuthorizer", "super.users": "User:orders"}
JAAS = "listener.name.sasl_plaintext.gssapi.sasl.jaas.config"
kerberos = pytest.mark.kafka(sasl="GSSAPI", users=USERS)


def produce(target, user=None):
    with closing(
        KafkaProducer(**target.client_settings("kafka-python", user=user), enable_idempotence=False)
    ) as producer:
        return producer.send("orders", b"a book").get(DEADLINE_S).offset


def address_of(broker):
    host, port = broker.bootstrap_servers.split(":")
    return host, int(port)


@kerberos
@pytest.mark.kafka(settings=ACLS)
def test_acls_apply_to_the_mapped_name_of_each_user(kafka_broker, caplog):
    assert produce(kafka_broker) == 0
    with pytest.raises(TopicAuthorizationFailedError):
        produce(kafka_broker, "guest")
    assert produce(kafka_broker, "orders/host1") == 1
    assert "authorization ID" not in caplog.text


@kerberos
@pytest.mark.kafka(tls=True)
def test_aiokafka_authenticates_over_tls(kafka_broker):
    async def main():
        async with AIOKafkaProducer(**kafka_broker.client_settings("aiokafka", user="guest")) as producer:
            await producer.send_and_wait("orders", b"a book")

    asyncio.run(main())
    assert [each.value for each in kafka_broker.records("orders")] == [b"a book"]


@kerberos
def test_cluster_accepts_kerberos_clients(kafka_cluster):
    assert produce(kafka_cluster) == 0


@kerberos
@pytest.mark.kafka(settings={"delegation.token.secret.key": "key"})
def test_delegation_token_belongs_to_the_mapped_name(kafka_broker):
    connect = make_connector(ClientSettings(kafka_broker.client_settings("java")))
    with closing(connect(*address_of(kafka_broker))) as connection:
        response = connection.send(2, CreateDelegationTokenRequest(renewers=[], max_lifetime_ms=-1))
    assert (response.error_code, response.principal_name) == (0, "orders")


@kerberos
def test_schema_registry_connects_with_kerberos(kafka_broker):
    with urllib.request.urlopen(f"{kafka_broker.schema_registry_url}/subjects") as response:
        assert response.read().strip() == b"[]"


def test_environment_is_restored_after_the_last_broker(monkeypatch, tmp_path):
    monkeypatch.setenv("KRB5CCNAME", f"FILE:{tmp_path}/own")
    monkeypatch.setenv("JAVA_TOOL_OPTIONS", "-Xmx1g")
    before = dict(os.environ)
    with Broker(sasl="GSSAPI") as first:
        with Broker(sasl="GSSAPI", users=USERS) as second:
            assert os.environ["JAVA_TOOL_OPTIONS"].startswith("-Xmx1g -Djava.security.krb5.conf=")
            assert produce(second) == 0
        assert produce(first) == 0
        first.stop()
        assert dict(os.environ) == before
        first.renew()
        assert produce(first) == 0
    assert dict(os.environ) == before
    assert not [*tmp_path.iterdir()]


# --- commands


@pytest.fixture
def run_with(run_plain, kafka_broker, tmp_path):
    """Run a command with these further client settings."""

    def run(settings, *arguments):
        (tmp_path / "client.properties").write_text(f"security.protocol=SASL_PLAINTEXT\n{settings}\n")
        options = (
            "--bootstrap-server",
            kafka_broker.bootstrap_servers,
            "--command-config",
            f"{tmp_path}/client.properties",
        )
        return run_plain(*arguments, *options)

    return run


@kerberos
@pytest.mark.kafka(settings=ACLS)
@pytest.mark.parametrize(
    "settings",
    [
        'sasl.jaas.config={module} required useKeyTab=true keyTab="{keytab}" principal="orders/host1" serviceName=kafka;',
        'sasl.jaas.config={module} required useTicketCache=true ticketCache="{cache}";',
        'sasl.jaas.config={module} required useTicketCache=true useKeyTab=true keyTab="{keytab}" principal="orders/host1";',
        "sasl.mechanisms=GSSAPI\nsasl.kerberos.keytab={keytab}\nsasl.kerberos.principal=orders/host1",
    ],
)
def test_command_uses_the_named_credentials(kafka_broker, run_with, settings):
    files = {suffix: realm().kdc.path("orders/host1", suffix) for suffix in ("keytab", "cache")}
    kafka_broker.client_settings(user="guest")
    result = run_with(settings.format(module=KERBEROS_MODULE, **files), "topic", "create", "orders")
    assert (result.code, [*kafka_broker.topics]) == (0, ["orders"]), result.err


@kerberos
@pytest.mark.kafka(settings=ACLS)
def test_command_reads_a_jaas_file(kafka_broker, run_with, monkeypatch, tmp_path):
    (tmp_path / "jaas.conf").write_text(f"KafkaClient {{ {realm().client_jaas('orders/host1')} }};")
    kafka_broker.client_settings(user="guest")
    assert run_with("sasl.mechanism=GSSAPI", "topic", "create", "orders").code != 0
    monkeypatch.setenv("KAFKA_OPTS", f"-Djava.security.auth.login.config={tmp_path}/jaas.conf")
    assert run_with("sasl.mechanism=GSSAPI", "topic", "create", "orders").code == 0


@kerberos
def test_command_without_a_ticket_says_so(run_with, tmp_path):
    # The library would get a ticket with it. The broker's end restores it.
    del os.environ["KRB5_CLIENT_KTNAME"]
    jaas = f'{KERBEROS_MODULE} required useTicketCache=true ticketCache="{tmp_path}/none";'
    result = run_with(f"sasl.jaas.config={jaas}", "topic", "list")
    assert result.code != 0
    assert "cannot get a Kerberos ticket for kafka/127.0.0.1 from the ticket cache" in result.err


@kerberos
def test_command_that_needs_librdkafka_explains_that(kafka_broker, run_with):
    kafka_broker.create_topic("orders")
    result = run_with("sasl.mechanism=GSSAPI", "produce", "orders", "a book")
    assert result.code == 2
    assert "confluent-kafka" in result.err


# --- rotated keys and a failed KDC


def test_client_requests_a_new_ticket_after_a_rejection():
    kdc = realm().kdc
    keytab = kdc.add_service("replaced", "replaced/127.0.0.1")
    jaas = f'{KERBEROS_MODULE} required useKeyTab=true keyTab="{keytab}" principal="replaced/127.0.0.1";'
    with Broker({JAAS: jaas}, sasl="GSSAPI") as broker:
        connect = make_connector(
            ClientSettings(broker.client_settings("java") | {"sasl.kerberos.service.name": "replaced"})
        )
        connect(*address_of(broker)).close()
        os.remove(keytab)
        kdc.admin("ktadd", "-k", keytab, "replaced/127.0.0.1")
        with pytest.raises(AuthenticationFailed):
            connect(*address_of(broker))
        connect(*address_of(broker)).close()


@pytest.fixture
def own_kdc(monkeypatch):
    """A KDC that a test may stop, with the user alice. The environment points to it."""
    with closing(Kdc("OWN.TEST", lifetime_s=540)) as kdc:
        kdc.add_user("alice", "secret")
        for name, value in kdc.variables("alice").items():
            monkeypatch.setenv(name, value)
        yield kdc


def alice_settings(kdc):
    jaas = (
        f'{KERBEROS_MODULE} required useKeyTab=true keyTab="{kdc.path("alice", "keytab")}" principal="alice";'
    )
    return {
        "security.protocol": "SASL_PLAINTEXT",
        "sasl.kerberos.service.name": "kafka",
        "sasl.jaas.config": jaas,
    }


def test_only_clients_without_a_ticket_need_the_kdc(own_kdc):
    keytab = own_kdc.add_service("broker", "kafka/127.0.0.1")
    jaas = f'{KERBEROS_MODULE} required useKeyTab=true keyTab="{keytab}" principal="kafka/127.0.0.1";'
    settings = {"listeners": "SASL_PLAINTEXT://127.0.0.1:0", JAAS: jaas}
    connect = make_connector(ClientSettings(alice_settings(own_kdc)))
    with Broker(settings) as broker:
        connect(*address_of(broker)).close()
    own_kdc.stop()
    with Broker(settings) as broker:
        with pytest.raises(AuthenticationFailed, match="Cannot contact any KDC"):
            make_connector(ClientSettings(alice_settings(own_kdc)))(*address_of(broker))
        connect(*address_of(broker)).close()


RENEWAL = """
import os, pathlib, sys
from pykbroker.config.kerberos import KerberosLogin
from pykbroker.credentials.gssapi_client import Tickets

tickets = Tickets(KerberosLogin("alice", sys.argv[1], service="kafka"))
for seconds in (0, 10, 280):  # The KDC tolerates a clock skew of 300 s.
    os.environ["FAKETIME"] = f"+{seconds}"
    tickets.create_client("localhost")
    print(*(pathlib.Path(sys.argv[2]).read_text().count(kind) for kind in ("AS_REQ", "TGS_REQ")))
"""


@pytest.mark.skipif(shutil.which("faketime") is None, reason="faketime is not installed")
def test_ticket_is_reused_for_half_of_its_lifetime_and_then_renewed(own_kdc):
    own_kdc.add_service("broker", "kafka/localhost")
    files = own_kdc.path("alice", "keytab"), own_kdc.path("kdc", "log")
    command = "faketime", "-f", "+0", sys.executable, "-c", RENEWAL, *files
    output = subprocess.check_output(command, env=os.environ | {"FAKETIME_NO_CACHE": "1"}, text=True)
    assert output.splitlines() == ["2 1", "2 1", "3 2"]  # The fixture has requested the first ticket.


def test_silent_kdc_blocks_neither_the_event_loop_nor_cancellation(own_kdc):
    own_kdc.stop()
    config = Path(own_kdc.config)
    settings = ListenerSettings(BrokerConfig(alice_settings(own_kdc)), "internal", "GSSAPI")
    credentials = inter_broker_credentials(settings, "GSSAPI", real_world())

    async def main(silent):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(credentials.create_client, "localhost")
            await trio.lowlevel.wait_readable(silent)
            nursery.cancel_scope.cancel()

    with socket.create_server(("127.0.0.1", 0)) as silent:
        config.write_text(re.sub(r"(?<=127.0.0.1:)\d+", str(silent.getsockname()[1]), config.read_text()))
        trio.run(main, silent)
        with silent.accept()[0] as waiting:
            waiting.recv(65536)
            waiting.setblocking(False)
            with pytest.raises(BlockingIOError):  # The library has not given up yet.
                waiting.recv(1)
