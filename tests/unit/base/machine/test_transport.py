"""Tests of the socket and in-memory implementations of Transport."""

from __future__ import annotations

import os
import socket
from pathlib import Path

import pytest

from pykbroker.base.machine.files import DiskFiles
from pykbroker.base.machine.transport import SocketTransport, skip_bytes
from pykbroker.log.segments.file_pool import FileHandle, FilePool
from pykbroker.log.segments.file_slice import FileSlice
from tests.support.handlers.memory_transport import MemoryTransport
from tests.support.machine.transport_conformance import InMemory, check_transport


def test_socket_transport_meets_the_contract() -> None:
    with (
        socket.create_server(("127.0.0.1", 0)) as server,
        socket.create_connection(server.getsockname()) as peer,
    ):
        accepted, _ = server.accept()

        def read(count: int) -> bytes:
            data = b""
            while len(data) < count:
                data += peer.recv(count - len(data))
            return data

        def send(data: bytes) -> None:
            peer.sendall(data)
            accepted.setblocking(True)
            accepted.recv(1, socket.MSG_PEEK)
            accepted.setblocking(False)

        check_transport(lambda: (SocketTransport(accepted), send, read))


def test_full_socket_accepts_no_data() -> None:
    with socket.create_server(("127.0.0.1", 0)) as server, socket.create_connection(server.getsockname()):
        accepted, _ = server.accept()
        transport = SocketTransport(accepted)
        for _ in range(1000):
            if transport.send([b"x" * 1_000_000, b"y"], 1_000_001) == 0:
                break
        else:
            raise AssertionError("a socket whose peer does not read accepted a gigabyte")
        transport.close()


def test_memory_transport_meets_the_contract() -> None:
    pipe = MemoryTransport()
    check_transport(lambda: (pipe, pipe.push, lambda count: pipe.take()[:count]))


def test_skip_bytes_drops_a_prefix_across_buffers() -> None:
    assert b"".join(skip_bytes([b"abc", b"def", b"gh"], 4)) == b"efgh"
    assert skip_bytes([b"abc"], 3) == []


def test_file_region_is_sent(tmp_path: Path) -> None:
    """A file that has been truncated raises an error instead of blocking forever."""
    file = DiskFiles().open(str(tmp_path / "file"), create=True)
    file.pwritev([b"0123456789"], 10, 0)
    handle = FileHandle(FilePool(DiskFiles()), str(tmp_path / "file"))
    with (
        socket.create_server(("127.0.0.1", 0)) as server,
        socket.create_connection(server.getsockname()) as peer,
    ):
        transport = SocketTransport(server.accept()[0])
        region = FileSlice(handle, 2, 6, 0)
        assert transport.send_stored(region, 4) == 4
        assert transport.send_stored(region.after(4), 2) == 2
        assert peer.recv(6, socket.MSG_WAITALL) == b"234567"
        file.truncate(2)
        with pytest.raises(OSError, match="the file ended before"):
            transport.send_stored(region, 4)
        transport.close()
    file.close()
    del region
    assert not handle.is_pinned


def test_file_is_read_if_sendfile_is_unsupported(tmp_path: Path) -> None:
    """Some file systems do not support sendfile. A directory descriptor simulates one."""

    class UnsendableRegion(InMemory):
        def file_position(self) -> tuple[int, int]:
            return directory_fd, 0

    directory_fd = os.open(tmp_path, os.O_RDONLY)
    with (
        socket.create_server(("127.0.0.1", 0)) as server,
        socket.create_connection(server.getsockname()) as peer,
    ):
        with pytest.raises(OSError, match="Invalid argument"):
            os.sendfile(peer.fileno(), directory_fd, 0, 4)
        transport = SocketTransport(server.accept()[0])
        assert transport.send_stored(UnsendableRegion(b"stored bytes"), 6) == 6
        assert peer.recv(6, socket.MSG_WAITALL) == b"stored"
        transport.close()
    os.close(directory_fd)


def test_ipv4_client_of_an_ipv6_socket_has_its_ipv4_address() -> None:
    """ACLs, quotas and connection limits use this form."""
    with socket.socket(socket.AF_INET6) as server:
        server.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 0)
        server.bind(("::ffff:127.0.0.1", 0))
        server.listen()
        with socket.create_connection(("127.0.0.1", server.getsockname()[1])):
            transport = SocketTransport(server.accept()[0])
            assert (transport.peer_host, transport.local_host) == ("127.0.0.1", "127.0.0.1")
            transport.close()
