"""Voters use Kerberos on their inter-broker and controller listeners, while tickets expire, and keys and voters change."""

from __future__ import annotations

import os
import re
from contextlib import ExitStack, closing
from pathlib import Path

import pytest
from confluent_kafka import Producer

from pykbroker.config.jaas import KERBEROS_MODULE
from pykbroker.testing.kdc import Kdc
from pykbroker_conformance.harness.process import free_port
from tests.support.kerberos import needs_kerberos
from tests.support.processes.process import ServerProcess, start_together
from tests.support.waiting import eventually

pytestmark = needs_kerberos

LIFETIME_S = 6
PRINCIPAL = "kafka/localhost"


def node_settings(node, voters):
    return {
        "process.roles": "broker,controller",
        "node.id": str(node),
        "controller.quorum.voters": ",".join(f"{each}@localhost:{port}" for each, port in voters.items()),
        "controller.listener.names": "CONTROLLER",
        "listeners": f"CLIENT://127.0.0.1:0,NODES://localhost:0,CONTROLLER://localhost:{voters[node]}",
        "listener.security.protocol.map": "CLIENT:PLAINTEXT,NODES:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT",
        "inter.broker.listener.name": "NODES",
        "sasl.kerberos.service.name": "kafka",
        "connections.max.reauth.ms": str(LIFETIME_S * 500),  # An established connection would need no ticket.
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": "User:kafka;User:ANONYMOUS",
        "default.replication.factor": "3",
        "min.insync.replicas": "3",
        "log.dirs": "data",
    }


def ticket_times(kdc):
    """Return the Unix times at which the KDC has issued ticket-granting tickets."""
    return [
        *map(int, re.findall(r"AS_REQ .* ISSUE: authtime (\d+)", Path(kdc.path("kdc", "log")).read_text()))
    ]


def write(producer):
    """Write one record to all three replicas, and return its offset."""
    results = []
    producer.produce("orders", b"a book", on_delivery=lambda *result: results.append(result))
    while not results:
        producer.poll(1)
    error, message = results[0]
    assert error is None
    return message.offset()


def kerberos_environment(kdc, keytab, tmp_path):
    jaas = tmp_path / "jaas.conf"
    jaas.write_text(
        f'KafkaServer {{ {KERBEROS_MODULE} required useKeyTab=true keyTab="{keytab}" principal="{PRINCIPAL}"; }};'
    )
    return {
        "KAFKA_OPTS": f"-Djava.security.auth.login.config={jaas} -Djava.security.krb5.conf={kdc.config}",
        "KRB5CCNAME": f"FILE:{tmp_path}/own.cache",
        "KRB5RCACHEDIR": kdc.folder,
    }


@pytest.mark.slower
def test_voter_is_added(tmp_path):
    ports = {node: free_port() for node in (1, 2, 3)}

    def configure(node, voters):
        settings = node_settings(node, {each: ports[each] for each in voters})
        (tmp_path / f"{node}.properties").write_text(
            "".join(f"{name}={value}\n" for name, value in settings.items())
        )

    with closing(Kdc("NODES.TEST", LIFETIME_S)) as kdc, ExitStack() as stack:
        environ = kerberos_environment(kdc, kdc.add_service("nodes", PRINCIPAL), tmp_path)
        nodes = []
        for node in ports:
            configure(node, (1, 2, 3) if node == 3 else (1, 2))
            arguments = "--config", str(tmp_path / f"{node}.properties")
            server = ServerProcess(tmp_path / str(node), *arguments, environ=environ, default_options=False)
            nodes.append(stack.enter_context(server))
        start_together(*nodes[:2])
        nodes[2].start()
        configure(1, ports)
        configure(2, ports)
        eventually(lambda: all("they are 1,2,3" in each.err for each in nodes[:2]))
        assert write(Producer({"bootstrap.servers": nodes[0].bootstrap})) == 0
        assert not any(each.log_lines("ERROR") for each in nodes)


@pytest.mark.slower
def test_no_write_fails_through_two_ticket_lifetimes_and_a_rotation(tmp_path):
    with closing(Kdc("NODES.TEST", LIFETIME_S)) as kdc, ExitStack() as stack:
        keytab = kdc.add_service("nodes", PRINCIPAL)
        environ = kerberos_environment(kdc, keytab, tmp_path)
        voters = {node: free_port() for node in (1, 2, 3)}
        nodes = [
            stack.enter_context(
                ServerProcess(
                    tmp_path / str(node),
                    settings=node_settings(node, voters),
                    environ=environ,
                    default_options=False,
                )
            )
            for node in voters
        ]
        start_together(*nodes)
        producer = Producer(
            {"bootstrap.servers": nodes[0].bootstrap, "enable.idempotence": True, "linger.ms": 100}
        )
        offsets = [write(producer)]

        def write_for_a_lifetime():
            begin = max(ticket_times(kdc))
            while max(ticket_times(kdc)) <= begin + LIFETIME_S:
                offsets.append(write(producer))

        write_for_a_lifetime()
        assert not any("GSSAPI authentication failed" in each.err for each in nodes)
        kdc.admin("ktadd", "-k", f"{keytab}.new", PRINCIPAL)
        os.replace(f"{keytab}.new", keytab)  # Without the old key, the nodes' cached tickets are useless.
        write_for_a_lifetime()
        assert offsets == [*range(len(offsets))]
        assert not (tmp_path / "own.cache").exists()
        assert not any("Traceback" in each.err for each in nodes)
