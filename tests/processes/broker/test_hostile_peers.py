"""Slow, silent, greedy and vanished clients use few of the broker's resources, and do not affect other clients."""

from __future__ import annotations

import socket
import struct
import sys
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.support.processes.process import ServerProcess
from tests.support.processes.socket_client import (
    API_VERSIONS,
    SocketClient,
    batch,
    fetch_fields,
    framed,
    header,
    request,
)
from tests.support.waiting import DEADLINE_MS, eventually
from wire.messages.delete_topics import DeleteTopicState
from wire.records.batch import iterate_batches, verify_crc

MIB = 1024 * 1024
IMPORT_FIRST = """
import contextlib, importlib, runpy, trio
from pykbroker.assembly import late_imports
from pykbroker.testing.simulated.threads import InlineThreads

trio.run(late_imports.import_codecs, InlineThreads())
for name in late_imports.modules():
    with contextlib.suppress(ImportError):
        importlib.import_module(name)
runpy.run_module("pykbroker", run_name="__main__")
"""


@pytest.fixture(scope="module")
def shared_broker(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ServerProcess]:
    """A broker that has already done its background imports, whose memory a test would otherwise measure."""
    program = [sys.executable, "-c", IMPORT_FIRST]
    with ServerProcess(tmp_path_factory.mktemp("broker"), program=program) as broker:
        yield broker.start()


def connect_many(stack: ExitStack, shared_broker: ServerProcess, count: int) -> list[SocketClient]:
    return [stack.enter_context(SocketClient(shared_broker.address)) for _ in range(count)]


def test_announced_sizes_are_not_allocated(shared_broker: ServerProcess, client: SocketClient) -> None:
    """Memory stays flat when 50 connections announce a 100 MB frame, and 50 more a 100 MB record set."""
    assert client.is_responsive()
    produce = header(0, 7, 1) + struct.pack(">hhi", -1, 1, 1000) + struct.pack(">i", 1) + b"\0\1t"
    record_set = produce + struct.pack(">iii", 1, 0, 100_000_000)
    with ExitStack() as stack:
        peers = connect_many(stack, shared_broker, 100)
        for peer in peers:
            peer.send(API_VERSIONS)
        for peer in peers:
            peer.read_frame()
        before = shared_broker.memory_kib()
        for peer in peers[:50]:
            peer.send(struct.pack(">i", 100_000_000) + b"\0\3\0\4")
        for peer in peers[50:]:
            peer.send(struct.pack(">i", 100_000_100) + record_set)
        for _ in range(20):  # After these round trips the broker has read everything sent earlier.
            assert client.is_responsive()
        grown = shared_broker.memory_kib() - before
    assert grown < 12 * 1024, f"memory grew by {grown} KiB"


def test_huge_array_counts_in_small_frames_allocate_nothing(
    shared_broker: ServerProcess, client: SocketClient
) -> None:
    assert client.is_responsive()
    before = shared_broker.memory_kib()
    for count in (0x7FFFFFFF, 1 << 28, 1 << 20, 10_000):
        with SocketClient(shared_broker.address) as peer:
            peer.send(framed(header(3, 4, 1) + struct.pack(">i", count) + b"\1"))
            assert peer.is_closed_by_broker()
    assert shared_broker.memory_kib() - before < 4 * 1024


def test_request_sent_byte_by_byte_gets_a_response(
    shared_broker: ServerProcess, client: SocketClient
) -> None:
    """Another client gets a response between any two bytes."""
    with SocketClient(shared_broker.address) as slow:
        slow.sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        for at in range(len(API_VERSIONS)):
            slow.send(API_VERSIONS[at : at + 1])
            assert client.is_responsive()
        assert slow.read_frame()[:4] == struct.pack(">i", 77)


def test_half_closed_client_gets_its_responses(shared_broker: ServerProcess) -> None:
    """The broker responds to the requests that it has received, and then closes its side."""
    before = shared_broker.warnings_and_errors()
    with SocketClient(shared_broker.address) as peer:
        peer.send(API_VERSIONS * 3)
        peer.sock.shutdown(socket.SHUT_WR)
        for _ in range(3):
            assert peer.read_frame()[:4] == struct.pack(">i", 77)
        assert peer.is_closed_by_broker()
    assert shared_broker.warnings_and_errors() == before


def test_abrupt_disconnects_leak_nothing_and_log_nothing(
    shared_broker: ServerProcess, client: SocketClient
) -> None:
    """Clients disconnect within a frame, with a reset, and while their response is being sent."""
    assert client.is_responsive()
    before, descriptors = shared_broker.warnings_and_errors(), open_descriptors(shared_broker)
    for _ in range(10):
        with SocketClient(shared_broker.address) as peer:
            peer.send(API_VERSIONS[:9])
        with SocketClient(shared_broker.address) as peer:
            peer.send(API_VERSIONS * 50)
            peer.sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    assert client.is_responsive()
    eventually(lambda: open_descriptors(shared_broker) <= descriptors)
    assert shared_broker.warnings_and_errors() == before


def test_disconnect_during_a_delayed_fetch_frees_the_descriptor(
    shared_broker: ServerProcess, client: SocketClient
) -> None:
    """Without an append, the fetch would wait for 24 days."""
    client.create_topic("waited-for")
    descriptors = open_descriptors(shared_broker)
    for number in range(20):
        with SocketClient(shared_broker.address) as peer:
            peer.send(request("Fetch", 11, **fetch_fields("waited-for", 0, 2**31 - 1)))
            if number % 2:  # The other clients disconnect before the broker reads their request.
                assert client.is_responsive()
    eventually(lambda: open_descriptors(shared_broker) <= descriptors)


def test_delayed_fetch_completes_when_the_client_half_closes(
    shared_broker: ServerProcess, client: SocketClient
) -> None:
    """The client can still read, so it gets a response at once."""
    client.create_topic("half-closed")
    with SocketClient(shared_broker.address) as peer:
        peer.send(request("Fetch", 11, **fetch_fields("half-closed", 0, 2**31 - 1)))
        peer.sock.shutdown(socket.SHUT_WR)
        response = peer.read_response("Fetch", 11)
        assert response.responses[0].partitions[0].error_code == 0
        assert peer.is_closed_by_broker()


def open_descriptors(shared_broker: ServerProcess) -> int:
    if sys.platform != "linux":
        pytest.skip("needs /proc to list the descriptors of another process")
    return len(list(Path(f"/proc/{shared_broker.process.pid}/fd").iterdir()))


def test_client_that_pipelines_without_reading_gets_backpressure(
    shared_broker: ServerProcess, client: SocketClient
) -> None:
    """The broker buffers the responses to one read at most. When the client reads, it gets all of them in order."""
    client.create_topic("large")
    assert client.produce("large", batch(bytes(200_000))).error_code == 0
    before = shared_broker.memory_kib()
    frames = [request("Fetch", 11, number, **fetch_fields("large", 0, 0)) for number in range(1000)]
    with SocketClient(shared_broker.address, receive_buffer_bytes=4096) as greedy:
        greedy.send(b"".join(frames))
        for _ in range(50):
            assert client.is_responsive()
        assert shared_broker.memory_kib() - before < 8 * 1024
        for number in range(1000):
            response = greedy.read_frame()
            assert response[:4] == struct.pack(">i", number)
            assert len(response) > 200_000


def test_fifty_clients_that_never_read_use_bounded_memory(
    shared_broker: ServerProcess, client: SocketClient
) -> None:
    client.create_topic("unread")
    assert client.produce("unread", batch(bytes(500_000))).error_code == 0
    before = shared_broker.memory_kib()
    with ExitStack() as stack:
        for _ in range(50):
            greedy = stack.enter_context(SocketClient(shared_broker.address, receive_buffer_bytes=4096))
            greedy.send(request("Fetch", 11, **fetch_fields("unread", 0, 0)) * 100)
        for _ in range(50):
            assert client.is_responsive()
        assert shared_broker.memory_kib() - before < 50 * MIB // 1024


def test_large_fetch_responses_are_not_held_in_memory(
    shared_broker: ServerProcess, client: SocketClient
) -> None:
    """Forty consumers fetch 18 MB each and stall. The responses stay on disk, and survive the topic's deletion."""
    client.create_topic("long")
    sent = [batch(bytes([number]) * 900_000) for number in range(20)]
    for each in sent:
        assert client.produce("long", each).error_code == 0
    before = shared_broker.memory_kib()
    fields = fetch_fields("long", 0, 0) | {"max_bytes": 1 << 30}
    fields["topics"][0].partitions[0].partition_max_bytes = 1 << 30
    with ExitStack() as stack:
        stalled = [
            stack.enter_context(SocketClient(shared_broker.address, receive_buffer_bytes=4096))
            for _ in range(40)
        ]
        for peer in stalled:
            peer.send(request("Fetch", 11, **fields))
        for _ in range(50):
            assert client.is_responsive()
        assert shared_broker.memory_kib() - before < 12 * 1024
        topics = [DeleteTopicState(name="long")]
        assert (
            client.call("DeleteTopics", 6, topics=topics, timeout_ms=DEADLINE_MS).responses[0].error_code == 0
        )
        records = stalled[0].read_response("Fetch", 11).responses[0].partitions[0].records
        found = list(iterate_batches(records))
        assert [each.base_offset for _, each in found] == list(range(20))
        for position, each in found:
            verify_crc(records, each, position)


@pytest.fixture(scope="module")
def strict_broker(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ServerProcess]:
    """A broker with low limits."""
    settings = {
        "max.connections.per.ip": "3",
        "max.connections.per.ip.overrides": "127.0.0.2:1",
        "socket.request.max.bytes": "20000",
        "queued.max.request.bytes": "-1",
    }
    broker = ServerProcess(tmp_path_factory.mktemp("strict"), settings=settings)
    try:
        yield broker.start()
    finally:
        broker.kill()


def test_max_connections_per_ip_is_enforced(strict_broker: ServerProcess) -> None:
    with ExitStack() as stack:
        peers = connect_many(stack, strict_broker, 3)
        assert all(peer.is_responsive() for peer in peers)
        assert stack.enter_context(SocketClient(strict_broker.address)).is_closed_by_broker()
        assert all(peer.is_responsive() for peer in peers)
        peers[0].sock.close()
        eventually(lambda: is_accepted(strict_broker))
    assert any("max.connections.per.ip=3 reached" in line for line in strict_broker.warnings_and_errors())


def is_accepted(shared_broker: ServerProcess) -> bool:
    with SocketClient(shared_broker.address) as peer:
        try:
            return peer.is_responsive()
        except (EOFError, OSError):
            return False


def test_only_idle_connections_are_closed(own_broker: ServerProcess) -> None:
    """For connections.max.idle.ms, a delayed Fetch is not idle, and a partial request is not activity."""
    own_broker.arguments += ["--set=connections.max.idle.ms=1500"]
    own_broker.start()
    # Create the topic first, because that can take longer than the other connections may be idle.
    with SocketClient(own_broker.address) as client:
        assert client.create_topic("idle") == 0
    with (
        SocketClient(own_broker.address) as waiting,
        SocketClient(own_broker.address) as idle,
        SocketClient(own_broker.address) as slow,
    ):
        waiting.send(request("Fetch", 11, **fetch_fields("idle", 0, 4000)))
        slow.send(API_VERSIONS[:5])
        assert idle.is_responsive()
        assert idle.is_closed_by_broker()
        assert slow.is_closed_by_broker()
        assert waiting.read_response("Fetch", 11).error_code == 0


def test_socket_request_max_bytes_is_enforced(strict_broker: ServerProcess) -> None:
    with SocketClient(strict_broker.address) as peer:
        peer.send(framed(header(18, 0, 77) + bytes(20000 - 13)))  # Padding after the body, up to the limit.
        assert peer.read_frame()[:4] == struct.pack(">i", 77)
        peer.send(struct.pack(">i", 20001))
        assert peer.is_closed_by_broker()
    eventually(
        lambda: any(
            "above socket.request.max.bytes of 20000" in line for line in strict_broker.warnings_and_errors()
        )
    )


def test_max_connections_is_enforced(own_broker: ServerProcess) -> None:
    own_broker.arguments += ["--set=max.connections=2"]
    own_broker.start()
    with ExitStack() as stack:
        peers = connect_many(stack, own_broker, 2)
        assert all(peer.is_responsive() for peer in peers)
        assert stack.enter_context(SocketClient(own_broker.address)).is_closed_by_broker()
        assert all(peer.is_responsive() for peer in peers)
    assert sum("max.connections=2 reached" in line for line in own_broker.warnings_and_errors()) == 1


def test_clients_cannot_exhaust_file_descriptors(own_broker: ServerProcess) -> None:
    """The broker reserves descriptors for the logs of a new topic, the metadata store and late imports."""
    resource = pytest.importorskip("resource", reason="Windows has no limit on open files")
    own_broker.start()
    resource.prlimit(own_broker.process.pid, resource.RLIMIT_NOFILE, (600, 600))
    with ExitStack() as stack:
        first = stack.enter_context(SocketClient(own_broker.address))
        assert first.is_responsive()
        others = connect_many(stack, own_broker, 600)
        eventually(
            lambda: any("cannot accept connections" in line for line in own_broker.warnings_and_errors())
        )
        assert first.create_topic("late", partitions=20) == 0
        assert first.produce("late", batch(b"x")).error_code == 0
        assert first.call("InitProducerId", 1, transactional_id=None).error_code == 0
        assert first.call("FindCoordinator", 0, key="g").error_code == 0
        for peer in others:  # Each one that had to wait gets the descriptor of an earlier one.
            assert peer.is_responsive()
            peer.sock.close()
    eventually(lambda: is_accepted(own_broker))
    assert own_broker.stop() == 0
