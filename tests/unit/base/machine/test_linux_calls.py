"""A Python that was built against an old C library, as conda's is, can still make the newer system calls."""

from __future__ import annotations

import os
import platform
import socket
import sys

import pytest

from pykbroker.base.machine.linux_calls import memfd_create, read_byte_nowait

pytestmark = pytest.mark.skipif(
    sys.platform != "linux" or platform.libc_ver()[0] != "glibc", reason="needs Linux with glibc"
)


@pytest.fixture(autouse=True)
def like_conda(monkeypatch: pytest.MonkeyPatch) -> None:
    for name in ("RWF_NOWAIT", "preadv", "memfd_create"):
        monkeypatch.delattr(os, name, raising=False)


def test_read_takes_one_byte_or_reports_that_it_would_wait() -> None:
    """A blocking socket stands in for a file, whose cache a test cannot control. The position -1 is the current one."""
    reader, writer = socket.socketpair()
    with reader, writer:
        with pytest.raises(BlockingIOError):
            read_byte_nowait(reader.fileno(), -1)
        writer.sendall(b"ab")
        read_byte_nowait(reader.fileno(), -1)
        assert reader.recv(2) == b"b"


def test_file_is_created_in_memory_and_not_inherited() -> None:
    with open(memfd_create("key"), "wb") as file:
        assert os.readlink(f"/proc/self/fd/{file.fileno()}").startswith("/memfd:key")
        assert not os.get_inheritable(file.fileno())
