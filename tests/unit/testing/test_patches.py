"""What a test patches does not reach the broker. tests/processes/testing/test_other_plugins.py uses the real libraries."""

import socket
import threading
import time
from unittest.mock import Mock

import pytest
from confluent_kafka import Producer

from pykbroker.testing import Broker
from pykbroker.testing.patches import GreenThreadsError
from tests.support.waiting import DEADLINE_S


def test_broker_ignores_patched_time_and_sockets(monkeypatch):
    began_ms = time.time_ns() // 10**6
    with monkeypatch.context() as patch:
        for name in ("time", "time_ns", "monotonic", "monotonic_ns", "perf_counter", "sleep"):
            patch.setattr(time, name, lambda *_: 1)
        for name in ("socket", "socketpair", "create_connection"):
            patch.setattr(socket, name, Mock(side_effect=AssertionError(name)))
        patched = socket.socket
        with Broker() as broker:
            assert socket.socket is patched
            patch.setattr("os.getpid", lambda: 1)
            broker.faults.restart()
            producer = Producer(broker.client_settings())
            producer.produce("orders", "from a client")
            assert producer.flush(DEADLINE_S) == 0
            broker.produce("orders", "from the test")
            assert [each.timestamp_ms > began_ms - 60_000 for each in broker.records("orders")] == [
                True,
                True,
            ]
            with pytest.raises(TimeoutError):
                broker.records("orders", count=3, timeout=0.01)


def test_green_threads_are_reported_with_a_way_out(monkeypatch):
    def get_ident(real=threading.get_ident):
        return real()

    get_ident.__module__ = "gevent.thread"
    monkeypatch.setattr(threading, "get_ident", get_ident)
    with pytest.raises(GreenThreadsError, match=r"patch_all\(select=False, thread=False\)"):
        Broker()
