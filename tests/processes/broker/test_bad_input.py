"""Bad input closes only the connection that sent it, and the broker logs one line with the reason.

The `bystander` fixture holds a well-behaved connection open and checks it afterwards.
"""

from __future__ import annotations

import struct
from collections.abc import Iterator

import pytest

from tests.support.processes.process import ServerProcess
from tests.support.processes.socket_client import API_VERSIONS, SocketClient, batch, framed, header, request
from tests.support.waiting import eventually

LIMIT = 104857600  # socket.request.max.bytes
TLS_HELLO = b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03" + bytes(32)


@pytest.fixture
def bystander(shared_broker: ServerProcess) -> Iterator[SocketClient]:
    """A connection that must work both before and after the test."""
    with SocketClient(shared_broker.address) as other:
        assert other.is_responsive()
        yield other
        assert other.is_responsive()


def new_log_line(shared_broker: ServerProcess, before: int) -> str:
    """Wait for a warning or error after the first `before`, and check that it is the only one."""
    eventually(lambda: len(shared_broker.warnings_and_errors()) > before)
    (line,) = shared_broker.warnings_and_errors()[before:]
    return line


BAD_FRAMES = {
    "a length above the limit": (
        struct.pack(">i", LIMIT + 1),
        "a frame length of 104857601 is above socket.request.max.bytes of 104857600",
    ),
    "the largest length": (b"\x7f\xff\xff\xff", "a frame length of 2147483647 is above"),
    "a negative length": (struct.pack(">i", -1), "a frame length of -1 is negative"),
    "an empty frame": (framed(b""), "a request of 0 bytes is too short for a header"),
    "a frame shorter than a header": (
        framed(b"\0\x12\0\0"),
        "a request of 4 bytes is too short for a header",
    ),
    "an unknown key": (framed(header(999, 3, 1)), "the unknown API key 999 (version 3)"),
    "a negative key": (framed(header(-1, 0, 1)), "the unknown API key -1"),
    "a key that is not supported": (framed(header(52, 0, 1)), "the unknown API key 52"),
    "a version above the range": (
        framed(header(3, 99, 1)),
        "Metadata v99; the supported versions are 0 to 13",
    ),
    "a negative version": (framed(header(3, -1, 1)), "Metadata v-1; the supported versions are 0 to 13"),
    "a truncated body": (framed(header(3, 4, 1) + b"\0\0"), "Metadata v4:"),
    "a body that lacks its last byte": (framed(request("Metadata", 4, topics=[])[4:-1]), "Metadata v4:"),
    "a string longer than the frame": (framed(header(3, 0, 1) + b"\0\0\0\1\x7f\xffabc"), "Metadata v0:"),
    "an array count that the frame cannot hold": (
        framed(header(3, 4, 1) + b"\x7f\xff\xff\xff\1"),
        "Metadata v4:",
    ),
    "a compact array count that the frame cannot hold": (
        framed(header(3, 9, 1) + b"\0" + b"\xff\xff\xff\xff\x07" + b"\1\0\0\0"),
        "Metadata v9:",
    ),
    "an endless varint": (framed(header(3, 9, 1) + b"\0" + b"\xff" * 12), "Metadata v9:"),
    "a client id longer than the frame": (
        framed(struct.pack(">hhih", 3, 4, 1, 32767) + b"abc"),
        "Metadata v4:",
    ),
    "a record set longer than the frame": (
        framed(
            header(0, 7, 1)
            + struct.pack(">hhi", -1, 1, 1000)
            + struct.pack(">i", 1)
            + b"\0\1t"
            + struct.pack(">iii", 1, 0, 1 << 30)
        ),
        "Produce v7:",
    ),
    "HTTP GET": (b"GET / HTTP/1.1\r\nHost: x\r\n\r\n", "it is HTTP, not a Kafka request"),
    "HTTP POST": (b"POST /topics HTTP/1.1\r\n\r\n", "it is HTTP, not a Kafka request"),
    "HTTP/2": (b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", "it is HTTP, not a Kafka request"),
    "TLS": (TLS_HELLO, "an SSL listener, or set security.protocol=PLAINTEXT or SASL_PLAINTEXT"),
    "SSH": (b"SSH-2.0-OpenSSH_9.2\r\n", "it is SSH, not a Kafka request"),
}


@pytest.mark.parametrize("what", BAD_FRAMES)
def test_bad_frame_closes_the_connection_and_logs_the_reason(
    shared_broker: ServerProcess, bystander: SocketClient, what: str
) -> None:
    data, reason = BAD_FRAMES[what]
    before = len(shared_broker.warnings_and_errors())
    with SocketClient(shared_broker.address) as client:
        host, port = client.sock.getsockname()
        client.send(data)
        assert client.is_closed_by_broker()
    line = new_log_line(shared_broker, before)
    assert reason in line
    assert line.startswith(f"closed the connection of {host}:{port}: ")
    assert "Traceback" not in line


def test_valid_requests_before_a_bad_one_get_responses(
    shared_broker: ServerProcess, bystander: SocketClient
) -> None:
    """Ten valid requests and a bad one in a single write get ten responses, and then the connection closes."""
    before = len(shared_broker.warnings_and_errors())
    with SocketClient(shared_broker.address) as client:
        client.send(API_VERSIONS * 10 + framed(header(999, 0, 1)) + API_VERSIONS)
        assert [client.read_frame()[:4] for _ in range(10)] == [struct.pack(">i", 77)] * 10
        assert client.is_closed_by_broker()
    assert "unknown API key 999" in new_log_line(shared_broker, before)


def test_bytes_after_a_complete_body_are_ignored(shared_broker: ServerProcess, client: SocketClient) -> None:
    """Kafka ignores them too, in both the classic and the flexible encoding, and reads the next request correctly."""
    before = len(shared_broker.warnings_and_errors())
    for version in (4, 9):
        frame = request("Metadata", version, topics=[])
        client.send(framed(frame[4:] + b"\xde\xad\xbe\xef" * 10) + API_VERSIONS)
        assert client.read_response("Metadata", version).cluster_id
        assert client.read_frame()[:4] == struct.pack(">i", 77)
    assert shared_broker.warnings_and_errors()[before:] == []


@pytest.mark.parametrize("version", [6, 99, 32767])
@pytest.mark.parametrize("body", [b"", b"\xff" * 100])
def test_unsupported_api_versions_request_gets_a_v0_error_response(
    client: SocketClient, version: int, body: bytes
) -> None:
    """KIP-511: the response is UNSUPPORTED_VERSION with only the ApiVersions row, and the connection stays open."""
    client.send(framed(header(18, version, 5) + b"\0" + body))
    assert client.read_frame() == struct.pack(">ihihhh", 5, 35, 1, 18, 0, 5)
    assert client.is_responsive()


def test_batch_with_a_bad_crc_is_not_stored(client: SocketClient) -> None:
    client.create_topic("crc")
    good = batch(b"first", b"second")
    for at in (20, 30, 61, len(good) - 1):  # The CRC field, the header, the first record and the last byte.
        bad = bytearray(good)
        bad[at] ^= 0x10
        assert client.produce("crc", bytes(bad)).error_code == 2  # CORRUPT_MESSAGE
    assert client.fetch("crc").high_watermark == 0
    assert client.produce("crc", good).base_offset == 0
    assert bytes(client.fetch("crc").records)[61:] == good[61:]


@pytest.mark.parametrize("length", [1, 16, 60, 61])
def test_truncated_batch_is_not_stored(client: SocketClient, length: int) -> None:
    client.create_topic(f"cut-{length}")
    row = client.produce(f"cut-{length}", batch(b"first", b"second")[:length])
    assert row.error_code != 0
    assert client.fetch(f"cut-{length}").high_watermark == 0


def test_failed_produce_with_acks_0_closes_the_connection_and_logs_one_line(
    shared_broker: ServerProcess, bystander: SocketClient
) -> None:
    """No response can report the error. The topic name is escaped, so that it cannot forge a log line."""
    before = len(shared_broker.warnings_and_errors())
    from wire.messages.produce import PartitionProduceData, TopicProduceData

    data = TopicProduceData(
        name="no-such\n12:00:00.000 ERROR   forged \x1b[2J",
        partition_data=[PartitionProduceData(index=0, records=batch(b"x"))],
    )
    with SocketClient(shared_broker.address) as client:
        client.send(request("Produce", 9, acks=0, timeout_ms=1000, topic_data=[data], transactional_id=None))
        assert client.is_closed_by_broker()
    line = new_log_line(shared_broker, before)
    assert "acks=0" in line
    assert r"no-such\n12:00:00.000 ERROR   forged \x1b[2J" in line
