"""The calls that behave differently on macOS. `make test-macos` runs these tests with its rules imposed."""

import errno
import os
import socket
import sys
from contextlib import ExitStack

import pytest

from pykbroker.base.machine import files, network
from pykbroker.base.processes.standard_streams import has_reader
from pykbroker.testing import Broker
from pykbroker.testing.data.broker_lookup import poll
from tests.support.waiting import DEADLINE_S

fcntl = pytest.importorskip("fcntl")


def test_rules_are_imposed_exactly_when_requested() -> None:
    is_linux = sys.platform == "linux" and "programs/macos" not in os.environ.get("PYTHONPATH", "")
    assert network.CAN_BIND_RESERVED_PORT is is_linux


def test_pipe_without_a_reader_is_noticed() -> None:
    reader, writer = os.pipe()
    assert has_reader(writer)
    os.close(reader)
    assert not has_reader(writer)
    os.close(writer)


def test_restarted_broker_accepts_more_connections_than_the_default_limit_allows() -> None:
    with Broker({"socket.listen.backlog.size": 200}) as broker, ExitStack() as stack:
        broker.faults.restart()
        for _ in range(150):
            stack.enter_context(socket.create_connection(("127.0.0.1", broker.listeners[0].port), DEADLINE_S))

        def check() -> None:
            assert len(broker._server.ports.listeners[0].connections) == 150

        poll(check, 60, AssertionError)


def test_full_flush_falls_back_only_if_it_is_unsupported(monkeypatch: pytest.MonkeyPatch) -> None:
    errors = [errno.ENOTSUP, errno.EIO]
    flushed: list[int] = []

    def fail(_fd: int, _command: int) -> None:
        raise OSError(errors.pop(0), "the flush failed")

    monkeypatch.delattr(os, "fdatasync", raising=False)
    monkeypatch.setattr(os, "fsync", flushed.append)
    monkeypatch.setattr(fcntl, "F_FULLFSYNC", 51, raising=False)
    monkeypatch.setattr(fcntl, "fcntl", fail)
    sync = files._platform_fdatasync()
    sync(1)
    with pytest.raises(OSError, match="the flush failed"):
        sync(2)
    assert flushed == [1]
