"""A blocking Kafka client on a raw socket, which can also send what no stock client would."""

from __future__ import annotations

import socket
import struct
import time
from contextlib import suppress
from importlib import import_module
from typing import Any

from pykbroker.testing.simulated.client import BY_NAME, messages
from pykbroker_conformance.harness.rawwire import read_exactly
from tests.support.processes.process import parse_address
from tests.support.waiting import DEADLINE_MS, DEADLINE_S
from wire.headers import build_request_header, parse_response_header
from wire.messages.create_topics import CreatableTopic
from wire.messages.fetch import FetchPartition, FetchTopic
from wire.messages.metadata import MetadataRequestTopic
from wire.messages.produce import PartitionProduceData, TopicProduceData
from wire.records.record import Record, build_batch

KEYS = {name: api.key for name, api in BY_NAME.items()}


def module_of(api: str) -> Any:
    return import_module(f"wire.messages.{BY_NAME[api].module}")


def header(key: int, version: int, correlation_id: int, client_id: str = "raw") -> bytes:
    """Encode a version 1 request header without the `wire` package, so that invalid values are possible."""
    name = client_id.encode()
    return struct.pack(">hhih", key, version, correlation_id, len(name)) + name


def framed(data: bytes) -> bytes:
    return struct.pack(">i", len(data)) + data


def request(api: str, version: int, correlation_id: int = 1, **fields: Any) -> bytes:
    """Return a complete request frame, with its size prefix."""
    message, _ = messages(api)
    head = build_request_header(KEYS[api], version, correlation_id, "raw")
    return framed(b"".join([head, *message.build(version, message(**fields))]))


API_VERSIONS = framed(header(18, 0, 77))


class SocketClient:
    """One connection to a broker. Leaving a `with` block closes it."""

    def __init__(self, address: tuple[str, int], receive_buffer_bytes: int | None = None) -> None:
        family = socket.AF_INET6 if ":" in address[0] else socket.AF_INET
        self.sock = socket.socket(family, socket.SOCK_STREAM)
        self.sock.settimeout(DEADLINE_S)
        if receive_buffer_bytes is not None:
            self.sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, receive_buffer_bytes)
        try:
            self.sock.connect(address)
        except OSError:
            self.sock.close()
            raise

    def __enter__(self) -> SocketClient:
        return self

    def __exit__(self, *exc: object) -> None:
        self.sock.close()

    def send(self, data: bytes) -> None:
        self.sock.sendall(data)

    def read(self, count: int) -> bytes:
        """Read exactly `count` bytes, or raise EOFError."""
        try:
            return read_exactly(self.sock, count)
        except ConnectionError:
            raise EOFError from None

    def read_frame(self) -> bytes:
        """Return the next response without its size prefix, or raise EOFError."""
        return self.read(struct.unpack(">i", self.read(4))[0])

    def is_closed_by_broker(self) -> bool:
        """Wait for the broker to close the connection. Return False if it sends data instead."""
        try:
            self.read(1)
        except EOFError:
            return True
        return False

    def call(self, api: str, version: int, **fields: Any) -> Any:
        """Send a request, and return the parsed response."""
        self.send(request(api, version, **fields))
        return self.read_response(api, version)

    def read_response(self, api: str, version: int) -> Any:
        data = self.read_frame()
        _, at = parse_response_header(KEYS[api], version, data)
        response, end = messages(api)[1].parse(version, data, at)
        assert end == len(data)
        return response

    # Shortcuts for common requests.

    def is_responsive(self) -> bool:
        """Return whether the broker responds to ApiVersions."""
        self.send(API_VERSIONS)
        return self.read_frame()[:6] == struct.pack(">ih", 77, 0)

    def create_topic(self, name: str, partitions: int = 1, replicas: int = 1) -> int:
        """Send CreateTopics, and return the error code."""
        topic = CreatableTopic(name=name, num_partitions=partitions, replication_factor=replicas)
        return int(self.call("CreateTopics", 5, topics=[topic], timeout_ms=DEADLINE_MS).topics[0].error_code)

    def produce(self, topic: str, records: bytes, acks: int = -1, transactional_id: str | None = None) -> Any:
        """Produce to partition 0, and return that partition's response."""
        data = TopicProduceData(name=topic, partition_data=[PartitionProduceData(index=0, records=records)])
        response = self.call(
            "Produce",
            9,
            acks=acks,
            timeout_ms=DEADLINE_MS,
            topic_data=[data],
            transactional_id=transactional_id,
        )
        return response.responses[0].partition_responses[0]

    def fetch(self, topic: str, offset: int = 0, isolation_level: int = 0) -> Any:
        """Fetch from partition 0, and return that partition's response."""
        return (
            self.call("Fetch", 11, **fetch_fields(topic, offset, 0, isolation_level))
            .responses[0]
            .partitions[0]
        )

    def metadata(self, *names: str, create: bool = False, version: int = 9) -> Any:
        topics = [MetadataRequestTopic(name=name) for name in names]
        return self.call("Metadata", version, topics=topics, allow_auto_topic_creation=create)


def fetch_fields(topic: str, offset: int, max_wait_ms: int, isolation_level: int = 0) -> dict[str, Any]:
    partition = FetchPartition(partition=0, fetch_offset=offset, partition_max_bytes=1 << 20)
    return {
        "max_wait_ms": max_wait_ms,
        "min_bytes": 1,
        "max_bytes": 1 << 20,
        "isolation_level": isolation_level,
        "topics": [FetchTopic(topic=topic, partitions=[partition])],
    }


def batch(*values: bytes, **fields: Any) -> bytes:
    """Return a v2 record batch with the current time, so that retention does not delete it."""
    now_ms = time.time_ns() // 1_000_000
    records = [
        Record(offset=number, timestamp=now_ms, key=None, value=value, headers=[])
        for number, value in enumerate(values)
    ]
    return bytes(build_batch(records, **fields))


def produce_to_any(brokers: list[str], topic: str) -> bool:
    """Send a record with acks=all to each broker in turn, and return whether one of them, the leader, accepted it."""
    for each in brokers:
        with suppress(OSError, EOFError), SocketClient(parse_address(each)) as client:
            if client.produce(topic, batch(b"x")).error_code == 0:
                return True
    return False


def four_letter_word(address: tuple[str, int], word: bytes) -> bytes:
    """Send a ZooKeeper command such as `ruok`, and return all that arrives until the connection closes."""
    response = b""
    with SocketClient(address) as client, suppress(ConnectionError):
        client.send(word)
        while chunk := client.sock.recv(4096):
            response += chunk
    return response
