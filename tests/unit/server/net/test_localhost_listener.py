"""A broker on localhost treats the clients of ::1 exactly as those of 127.0.0.1."""

import socket
from contextlib import closing
from http.client import HTTPConnection
from urllib.parse import urlsplit

import pytest
from confluent_kafka.admin import AclBinding, AdminClient

from pykbroker.base.machine.network import SocketNetwork
from pykbroker.base.machine.task_poller import TaskPoller
from pykbroker.config.loading import load
from pykbroker.server.net.ports import Ports
from pykbroker.testing import Broker, ControlPort
from tests.support.machine.ipv6 import accepts_ipv6, needs_ipv6
from tests.support.processes.socket_client import SocketClient
from tests.support.waiting import DEADLINE_S

pytestmark = needs_ipv6


def connect(broker, host="::1"):
    return SocketClient((host, broker.listeners[0].port))


def is_rejected(broker):
    with socket.create_connection(("::1", broker.listeners[0].port), DEADLINE_S) as client:
        return client.recv(1) == b""


@pytest.mark.parametrize("has_epoll", [True, False])
@pytest.mark.parametrize(
    ("settings", "advertised"), [({}, "127.0.0.1"), ({"listeners": "PLAINTEXT://localhost:0"}, "localhost")]
)
def test_both_addresses_get_the_same_metadata(monkeypatch, settings, advertised, has_epoll):
    if not has_epoll:
        monkeypatch.setattr(SocketNetwork, "new_poller", lambda *_: TaskPoller())
    with Broker(settings) as broker:
        for host in "::1", "::1", "127.0.0.1", "127.0.0.1", "::1":
            with connect(broker, host) as client:
                assert client.metadata().brokers[0].host == advertised


def test_default_listener_of_serve_accepts_ipv6():
    class FreePorts(SocketNetwork):
        def listen(self, host, port, **options):
            return super().listen(host, 0, **options)

    with closing(Ports(FreePorts(), load().config)) as ports:
        assert ports.endpoints[0].host == "127.0.0.1"
        assert accepts_ipv6(ports.endpoints[0].port)


def test_explicit_ipv4_address_gets_no_second_socket():
    with Broker({"listeners": "PLAINTEXT://127.0.0.1:0"}) as broker:
        broker.faults.restart()
        broker.open_schema_registry(host="127.0.0.1")
        assert not accepts_ipv6(broker.listeners[0].port)
        assert not accepts_ipv6(urlsplit(broker.schema_registry_url).port)


def test_faults_and_restarts_apply_to_ipv6():
    with Broker() as broker:
        port = broker.listeners[0].port
        with broker.faults.down():
            assert not accepts_ipv6(port)
        with broker.faults.refuse_connections():
            assert is_rejected(broker)
        broker.stop()
        assert not accepts_ipv6(port)
        broker.renew()
        with connect(broker) as client:
            assert client.metadata().brokers


@pytest.mark.parametrize(
    "limit",
    [
        {"max.connections": 1},
        {"max.connections.per.ip": 1},
        {"max.connections.per.ip.overrides": "127.0.0.1:1"},
    ],
)
def test_connection_limits_count_both_addresses_together(limit):
    with Broker(limit) as broker, connect(broker, "127.0.0.1") as first:
        first.metadata()
        assert is_rejected(broker)


def test_acls_for_the_ipv4_address_allow_and_deny_ipv6_clients():
    settings = {
        "authorizer.class.name": "kafka.security.authorizer.AclAuthorizer",
        "allow.everyone.if.no.acl.found": True,
    }
    rules = [("allowed", "127.0.0.1", "ALLOW"), ("denied", "*", "ALLOW"), ("denied", "127.0.0.1", "DENY")]
    acls = [AclBinding("TOPIC", topic, "LITERAL", "User:*", host, "ALL", kind) for topic, host, kind in rules]
    with Broker(settings) as broker:
        broker.create_topic("allowed")
        broker.create_topic("denied")
        admin = AdminClient(broker.client_settings())
        for created in admin.create_acls(acls).values():
            created.result(DEADLINE_S)
        with connect(broker) as client:
            topics = client.metadata("allowed", "denied").topics
        assert {topic.name: bool(topic.error_code) for topic in topics} == {"allowed": False, "denied": True}


def test_http_ports_serve_both_addresses():
    with Broker({"pykbroker.metrics.listen": "0"}) as broker, ControlPort(broker) as control:
        paths = {
            control.port: "/topics",
            urlsplit(broker.schema_registry_url).port: "/",
            broker.harness.server.metrics.port.port: "/live",
        }
        for port, path in paths.items():
            for host in "::1", "127.0.0.1":
                with closing(HTTPConnection(host, port, timeout=DEADLINE_S)) as connection:
                    connection.request("GET", path)
                    assert connection.getresponse().status == 200
