"""The HTTP control port offers the Python testing API to other languages, and rejects unsafe requests."""

from __future__ import annotations

import socket
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from typing import Any
from urllib.parse import urlsplit

import pytest
from click.testing import CliRunner
from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient

from pykbroker.base.web.web_server import MAX_BODY_BYTES, MAX_CONNECTIONS, MAX_HEADER_BYTES
from pykbroker.cli.testing.fault import fault
from pykbroker.testing import Broker
from pykbroker.testing.control_port import broker_pool, routes
from pykbroker.testing.control_port.control import ControlPort
from tests.support.faults.clients import control_request, send
from tests.support.waiting import DEADLINE_S
from wire.framing import frame
from wire.headers import build_request_header

API_VERSIONS = 18


@pytest.fixture(scope="module")
def broker() -> Iterator[Broker]:
    with Broker() as running:
        yield running


@pytest.fixture
def control(broker: Broker) -> Iterator[ControlPort]:
    with ControlPort(broker) as running:
        yield running
    broker.clear()


def test_routes_for_faults_requests_clock_and_topics(broker: Broker, control: ControlPort) -> None:
    assert control_request(control, "GET", "/health") == (
        200,
        {"bootstrap_servers": broker.bootstrap_servers},
    )
    assert (
        control_request(
            control, "POST", "/topics", {"name": "t", "partitions": 2, "config": {"retention.ms": 1000}}
        )[0]
        == 200
    )
    (topic,) = control_request(control, "GET", "/topics")[1]
    assert topic == {"name": "t", "partitions": 2, "config": {"retention.ms": "1000"}}

    fault = {"kind": "fail", "error": "NOT_LEADER_OR_FOLLOWER", "api": "Produce", "topic": "t", "times": 1}
    _, added = control_request(control, "POST", "/faults", fault)
    assert send(broker, b"x") is None
    assert control_request(control, "GET", "/faults") == (200, [fault | {"id": added["id"], "hits": 1}])
    status, produced = control_request(control, "GET", "/requests?api=Produce&topic=t&count=2")
    assert (status, [each["faults"] for each in produced]) == (200, [["fail"], []])
    assert produced[0]["body"]["acks"] == -1
    assert control_request(control, "DELETE", "/requests")[0] == 200
    assert control_request(control, "GET", "/requests") == (200, [])
    assert control_request(control, "GET", "/requests?api=Produce&count=1&timeout=0.01")[0] == 504
    assert control_request(control, "GET", "/requests?api=Produce&count=1&timeout=nan")[0] == 400

    assert control_request(control, "DELETE", f"/faults/{added['id']}") == (200, {"removed": 1})
    assert control_request(control, "DELETE", f"/faults/{added['id']}")[0] == 404
    assert control_request(control, "POST", "/faults", {"kind": "restart"}) == (200, {"done": True})
    before = control_request(control, "GET", "/clock")[1]["now"]
    assert control_request(control, "POST", "/clock/advance", {"days": 7})[1]["now"] > before
    control_request(control, "POST", "/faults", {"kind": "down"})
    assert control_request(control, "POST", "/reset") == (200, {"done": True})
    assert (control_request(control, "GET", "/faults")[1], control_request(control, "GET", "/topics")[1]) == (
        [],
        [],
    )


def test_routes_for_records_and_groups(broker: Broker, control: ControlPort) -> None:
    """A test can write records, read them back, and wait for a group to consume them."""
    record = {
        "topic": "t",
        "key": "42",
        "value": "Grüße",
        "headers": [{"name": "h", "value": {"base64": "/w=="}}],
    }
    assert control_request(control, "POST", "/records", record) == (200, {"offset": 0})
    binary = {"topic": "t", "key": None, "value": {"base64": "AAAAAAf/"}, "headers": [], "timestamp": 1}
    assert control_request(control, "POST", "/records", binary) == (200, {"offset": 1})
    assert broker.records("t")[1].value == b"\0\0\0\0\7\xff"
    first, second = control_request(control, "GET", "/records?topic=t&count=2")[1]
    assert (first.pop("timestamp") > 1, first) == (True, {"partition": 0, "offset": 0} | record)
    assert second == {"partition": 0, "offset": 1} | binary
    assert control_request(control, "GET", "/records?topic=t&uncommitted=true")[1][1] == second

    status, response = control_request(control, "GET", "/records?topic=t&count=3&timeout=0.01")
    assert (status, "2 of 3" in response["error"]) == (504, True)
    status, response = control_request(control, "GET", "/consumed?topic=t&group=billing&timeout=0.01")
    assert (status, "no such group" in response["error"]) == (504, True)
    consumer = Consumer({"bootstrap.servers": broker.bootstrap_servers, "group.id": "billing"})
    consumer.commit(offsets=[TopicPartition("t", 0, 2)], asynchronous=False)
    consumer.close()
    assert control_request(control, "GET", "/consumed?topic=t&group=billing") == (200, {"done": True})
    committed = [{"topic": "t", "partition": 0, "offset": 2}]
    group = {"name": "billing", "state": "Empty", "members": [], "offsets": committed}
    assert control_request(control, "GET", "/groups") == (200, [group])

    assert control_request(control, "DELETE", "/topics/t") == (200, {"deleted": 1})
    assert control_request(control, "DELETE", "/topics/t")[0] == 409
    assert control_request(control, "DELETE", "/topics") == (200, {"deleted": 0})


@pytest.mark.parametrize(
    ("body", "message"),
    [
        ({"value": "x"}, "needs a topic"),
        ({"topic": "t", "key": "x"}, "this is not a record"),
        ({"topic": "t", "value": {"a": 1}}, "write nested JSON as a string"),
        ({"topic": "t", "value": "x", "key": {"base64": "/w"}}, "key is not valid base64"),
        ({"topic": "t", "value": "x", "headers": {"a": "b"}}, "headers must be a list"),
        ({"topic": "t", "values": ["x"]}, "this is not a record"),
    ],
)
def test_invalid_record_is_rejected(control: ControlPort, body: Any, message: str) -> None:
    status, response = control_request(control, "POST", "/records", body)
    assert (status, message in response["error"], control_request(control, "GET", "/topics")[1]) == (
        400,
        True,
        [],
    )


def test_disk_fault_is_not_an_internal_error(control: ControlPort) -> None:
    record = {"topic": "t", "value": "x"}
    assert control_request(control, "POST", "/records", record)[0] == 200
    for kind, *request_arguments in (
        ("disk_full", "POST", "/records", record),
        ("disk_unreadable", "GET", "/records?topic=t"),
    ):
        control_request(control, "POST", "/faults", {"kind": kind})
        status, response = control_request(control, *request_arguments)
        assert (status, "disk" in response["error"]) == (409, True)
        assert control_request(control, "DELETE", "/faults")[0] == 200


def test_all_faults_are_removed_in_any_order(control: ControlPort) -> None:
    """A broker that is down cannot restart while its disk is full."""
    for kind in ("down", "disk_full"):
        assert control_request(control, "POST", "/faults", {"kind": kind})[0] == 200
    assert control_request(control, "DELETE", "/faults") == (200, {"removed": 2})


def test_record_listing_is_limited(
    broker: Broker, control: ControlPort, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(routes, "MAX_RECORDS", 2)
    broker.produce("t", "a", "b")
    assert control_request(control, "GET", "/records?topic=t")[0] == 200
    broker.produce("t", "c")
    status, response = control_request(control, "GET", "/records?topic=t")
    assert (status, "use a consumer" in response["error"]) == (413, True)


@pytest.mark.slower
def test_additional_brokers_are_independent(broker: Broker, control: ControlPort) -> None:
    """Ten brokers start concurrently, as they would for parallel test classes."""
    given = [{"name": f"org.shop.Test${n}", "settings": {"num.partitions": n}} for n in range(1, 11)]
    with ThreadPoolExecutor(10) as suites:
        responses = list(suites.map(lambda body: control_request(control, "POST", "/brokers", body), given))
    assert [status for status, _ in responses] == [200] * 10
    started = [response for _, response in responses]
    assert len({each["bootstrap_servers"] for each in started}) == 10
    assert started[2]["control"] == f"{control.url}/brokers/org.shop.Test$3"
    producer = Producer({"bootstrap.servers": started[2]["bootstrap_servers"]})
    producer.produce("t", b"x")
    assert producer.flush(DEADLINE_S) == 0
    paths = [urlsplit(each["control"]).path for each in started]
    assert control_request(control, "GET", f"{paths[2]}/topics")[1] == [
        {"name": "t", "partitions": 3, "config": {}}
    ]
    assert control_request(control, "POST", f"{paths[3]}/faults", {"kind": "down"})[0] == 200
    for path in (paths[3], paths[4], ""):
        assert control_request(control, "GET", f"{path}/topics")[1] == []
    assert [len(control_request(control, "GET", f"{path}/faults")[1]) for path in (*paths[2:5], "")] == [
        0,
        1,
        0,
        0,
    ]
    shell = ["--control", f"{control.port}", "--broker", "org.shop.Test$4", "list"]
    assert CliRunner().invoke(fault, shell).output == "id=1 kind=down\n"

    again = control_request(control, "POST", "/brokers", {"name": "org.shop.Test$3"})[1]
    assert control_request(control, "GET", f"{paths[2]}/topics")[1] == []
    listed = control_request(control, "GET", "/brokers")[1]
    assert (len(listed), again in listed, started[2] in listed) == (10, True, False)
    assert control_request(control, "DELETE", paths[0].replace("$", "%24")) == (200, {"ended": 1})
    assert control_request(control, "DELETE", paths[0])[0] == 404
    assert control_request(control, "POST", f"{paths[0]}/faults", {"kind": "close_connection"})[0] == 404
    assert control_request(control, "DELETE", "/brokers") == (200, {"ended": 9})
    assert (control_request(control, "GET", "/brokers")[1], broker.is_running) == ([], True)


def test_additional_broker_supports_sasl_and_tls(control: ControlPort) -> None:
    request_arguments = {"sasl": "SCRAM-SHA-256", "tls": True, "users": {"alice": "her password"}}
    path = urlsplit(control_request(control, "POST", "/brokers", request_arguments)[1]["control"]).path
    assert (
        "alice"
        in control_request(control, "GET", f"{path}/client_settings?library=java")[1]["sasl.jaas.config"]
    )
    assert control_request(control, "GET", f"{path}/client_settings?user=bob")[0] == 400
    _, settings = control_request(control, "GET", f"{path}/client_settings")
    assert AdminClient(settings).list_topics(timeout=DEADLINE_S).topics == {}


@contextmanager
def connected(bootstrap_servers: str) -> Iterator[None]:
    """Keep a connection open that is idle after its first request."""
    host, _, port = bootstrap_servers.partition(":")
    with socket.create_connection((host, int(port)), DEADLINE_S) as sock:
        sock.sendall(frame([build_request_header(API_VERSIONS, 0, 1, "idle")]))
        assert sock.recv(1)
        yield


def test_unused_brokers_are_evicted(control: ControlPort, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(broker_pool, "MAX_BROKERS", 2)

    def start() -> tuple[int, str]:
        status, response = control_request(control, "POST", "/brokers", {})
        return status, response.get("bootstrap_servers") or response["error"]

    def names() -> list[str]:
        return sorted(each["name"] for each in control_request(control, "GET", "/brokers")[1])

    with connected(start()[1]):
        start()
        control_request(control, "POST", "/brokers/2/reset")
        _, third = start()
        assert names() == ["1", "3"]
        with connected(third):
            status, message = start()
            assert (status, "stop one" in message, names()) == (409, True, ["1", "3"])


@pytest.mark.parametrize(
    ("body", "message"),
    [
        ({"name": "a/b"}, "a letter followed by"),
        ({"name": "1"}, "a letter followed by"),
        ({"settings": {"num.partition": 3}}, "nearest: num.partitions"),
        ({"settings": {"num.partitions": "x"}}, "not a whole number"),
        ({"settings": ["num.partitions=3"]}, "settings must be a JSON object"),
        ({"num.partitions": 3}, "it takes name, settings"),
        ({"tls": "yes"}, "tls must be true or false"),
        ({"sasl": "NTLM"}, "give one of PLAIN"),
        ({"users": {"alice": "x"}}, "users requires sasl"),
    ],
)
def test_invalid_broker_arguments_are_rejected(control: ControlPort, body: Any, message: str) -> None:
    status, response = control_request(control, "POST", "/brokers", body)
    assert (status, message in response["error"], control_request(control, "GET", "/brokers")[1]) == (
        400,
        True,
        [],
    )


@pytest.mark.parametrize(
    ("body", "message"),
    [
        ({"kind": "nonsense"}, "not a kind of fault"),
        ({"kind": "fail"}, "needs error"),
        ({"kind": "fail", "error": "NONE"}, "not the name of a Kafka error"),
        ({"kind": "close_connection", "api": "Prduce"}, "not an API"),
        ({"kind": "close_connection", "colour": "red"}, "does not take colour"),
        ({"kind": "close_connection", "nth": 1.5}, "nth must be an integer"),
        ({"kind": "close_connection", "nth": True}, "nth must be an integer"),
        ({"kind": "close_connection", "topic": 7}, "topic must be a string"),
        ({"kind": "delay", "seconds": "soon"}, "seconds must be a number"),
        ({"kind": "delay", "seconds": -1}, "seconds"),
        ({"kind": "rebalance", "group": "nobody"}, "has no members"),
        ({"kind": "fence_producer", "transactional_id": "x"}, "no producer with the transactional ID"),
        ({"kind": ["fail"]}, "not a kind of fault"),
        ([], "JSON object"),
        ("{", "not JSON"),
        ('{"seconds": NaN}', "not JSON"),
        ("[" * 100_000, "not JSON"),
    ],
)
def test_invalid_fault_is_rejected(control: ControlPort, broker: Broker, body: Any, message: str) -> None:
    status, response = control_request(control, "POST", "/faults", body)
    assert status == 400
    assert message in response["error"]
    assert broker.faults.list() == []


def test_requests_from_web_pages_are_rejected(control: ControlPort) -> None:
    """A page of another site can send simple requests to loopback, or any request through DNS rebinding."""
    assert control_request(control, "POST", "/reset", {}, Origin="http://example.com")[0] == 403
    assert control_request(control, "GET", "/requests", None, Host=f"example.com:{control.port}")[0] == 403
    assert control_request(control, "POST", "/reset", "{}", **{"Content-Type": "text/plain"})[0] == 415
    assert control_request(control, "GET", "/health", None, Host=f"localhost:{control.port}")[0] == 200


def send_raw(control: ControlPort, data: bytes) -> bytes:
    """Send raw bytes, and return everything that the port sends until it closes the connection."""
    with socket.create_connection(("127.0.0.1", control.port), DEADLINE_S) as sock:
        sock.sendall(data)
        sock.shutdown(socket.SHUT_WR)
        with sock.makefile("rb") as response:
            return response.read()


def test_malformed_http_is_rejected(control: ControlPort) -> None:
    host = f"Host: 127.0.0.1:{control.port}\r\n".encode()
    post = b"POST /reset HTTP/1.1\r\nContent-Type: application/json\r\n" + host
    assert b" 413 " in send_raw(control, post + b"Content-Length: %d\r\n\r\n" % (MAX_BODY_BYTES + 1))
    header = b"A: %s\r\n" % (b"a" * (MAX_HEADER_BYTES // 16 - 5))
    assert b" 431 " in send_raw(control, b"GET /health HTTP/1.1\r\n" + 16 * header)
    assert b" 413 " in send_raw(control, post + b"Content-Length: " + b"9" * 5000 + b"\r\n\r\n")
    assert b" 400 " in send_raw(control, post + b"Content-Length: -1\r\n\r\n")
    assert b" 400 " in send_raw(control, post + b"Content-Length: 9\r\n\r\n{}")
    assert b" 501 " in send_raw(control, b"PUT /reset HTTP/1.1\r\n" + host + b"\r\n")
    assert b" 404 " in send_raw(control, b"GET /../etc/passwd HTTP/1.1\r\n" + host + b"\r\n")
    assert b" 403 " in send_raw(control, b"GET /health HTTP/1.1\r\n\r\n")
    assert b"error" in send_raw(control, b"\x00\x00\x00\x10\x00\x12\x00\x03 a Kafka client\r\n\r\n")


CHUNKED = b"POST /reset HTTP/1.1\r\nContent-Type: application/json\r\nTransfer-Encoding: chunked\r\n"


@pytest.mark.parametrize(
    ("body", "status"),
    [
        (b"\r\n1\r\n{\r\n01;a=b\r\n}\r\n0\r\n\r\n", 200),
        (b"\r\n0\r\n\r\n", 200),
        (b"Content-Length: 2\r\n\r\n2\r\n{}\r\n0\r\n\r\n", 400),
        (b"\r\n2\r\n{}}\r\n0\r\n\r\n", 400),
        (b"\r\n-2\r\n{}\r\n0\r\n\r\n", 400),
        (b"\r\n2\r\n{}\r\n", 400),
        (b"\r\n2\r\n{}\r\n0\r\nMore: x\r\n\r\n", 400),
        (b"\r\n2\r\n{}\r\n%x\r\n" % (MAX_BODY_BYTES - 1), 413),
    ],
)
def test_chunked_body_is_accepted_and_validated(control: ControlPort, body: bytes, status: int) -> None:
    """The HTTP clients of .NET and Spring use chunked encoding by default."""
    host = f"Host: 127.0.0.1:{control.port}\r\n".encode()
    assert send_raw(control, CHUNKED + host + body).startswith(b"HTTP/1.1 %d " % status)


def test_response_is_sent_in_one_write(control: ControlPort) -> None:
    """On a persistent connection, a delayed ACK would hold back a second write for 40 ms."""
    with socket.create_connection(("127.0.0.1", control.port), DEADLINE_S) as sock:
        for _ in range(3):
            sock.sendall(f"GET /faults HTTP/1.1\r\nHost: localhost:{control.port}\r\n\r\n".encode())
            assert sock.recv(10_000).endswith(b"\r\n\r\n[]\n")


@pytest.fixture
def no_idle_timeout(monkeypatch: pytest.MonkeyPatch) -> None:
    """Leave eviction as the only reason for the port to close a connection."""
    monkeypatch.setattr("pykbroker.base.web.web_server.WebHandler.timeout", 2 * DEADLINE_S)


@pytest.mark.usefixtures("no_idle_timeout")
def test_idle_connections_are_evicted_at_the_connection_limit(control: ControlPort) -> None:
    address = ("127.0.0.1", control.port)
    held = [socket.create_connection(address, DEADLINE_S) for _ in range(MAX_CONNECTIONS)]
    for _ in range(2):
        assert control_request(control, "GET", "/health")[0] == 200
    assert held[0].recv(1) == b""
    held[-1].sendall(f"GET /health HTTP/1.1\r\nHost: localhost:{control.port}\r\n\r\n".encode())
    assert held[-1].recv(12) == b"HTTP/1.1 200"
    for sock in held:
        sock.close()


@pytest.mark.slower
@pytest.mark.parametrize(
    "partial_request", [b"GET /health HTTP/1.1\r\nHost: ", CHUNKED + b"Host: localhost:%d\r\n\r\n1"]
)
@pytest.mark.usefixtures("no_idle_timeout")
def test_stalled_requests_do_not_block_others(control: ControlPort, partial_request: bytes) -> None:
    address = ("127.0.0.1", control.port)
    held = [socket.create_connection(address, DEADLINE_S) for _ in range(MAX_CONNECTIONS)]
    for sock in held:
        sock.sendall(partial_request.replace(b"%d", b"%d" % control.port))
    for _ in range(2 * MAX_CONNECTIONS):
        assert control_request(control, "GET", "/health")[0] == 200
    for sock in held:
        sock.close()
