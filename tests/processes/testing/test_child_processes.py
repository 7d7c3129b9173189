"""A test broker and the processes that a test starts."""

from __future__ import annotations

import multiprocessing
import socket
import subprocess
import sys
from collections.abc import Iterator

import pytest

from pykbroker.testing import Broker
from tests.support.faults.clients import send
from tests.support.waiting import DEADLINE_S


@pytest.fixture
def broker() -> Iterator[Broker]:
    with Broker({"group.initial.rebalance.delay.ms": "0"}) as running:
        yield running


# Python 3.12 warns about fork() in a process with threads.
@pytest.mark.filterwarnings("ignore:This process:DeprecationWarning")
def test_forked_program_keeps_no_port_or_connection(broker: Broker) -> None:
    """On Linux, multiprocessing forks by default up to Python 3.13."""
    host, port = broker.bootstrap_servers.split(":")
    fork = multiprocessing.get_context("fork")
    ours, theirs = fork.Pipe()

    def program() -> None:
        try:
            theirs.send(list(broker.topics))
        except RuntimeError as error:
            theirs.send(str(error))
        theirs.recv()

    with socket.create_connection((host, int(port)), DEADLINE_S) as client:
        broker.produce("t", b"before")  # By now the broker has accepted the connection.
        forked = fork.Process(target=program)
        forked.start()
        assert "was forked" in ours.recv()
        broker.faults.restart()
        assert client.recv(1) == b""
        assert send(broker, b"after") is None
    ours.send(None)
    forked.join(DEADLINE_S)


PROGRAM = """
import sys
from confluent_kafka import Consumer, Producer
settings = {"bootstrap.servers": sys.argv[1]}
consumer = Consumer(settings | {"group.id": "g", "auto.offset.reset": "earliest"})
consumer.subscribe(["t"])
consumer.consume(1)
producer = Producer(settings | {"transactional.id": "shop"})
producer.init_transactions()
producer.begin_transaction()
producer.produce("bills", "never")
producer.flush()
print("ready", flush=True)
sys.stdin.read()
"""


def test_session_and_transaction_of_a_killed_client_expire(broker: Broker) -> None:
    """After the timeouts, the member is removed and its transaction is aborted."""
    broker.produce("t", "one")
    command = [sys.executable, "-c", PROGRAM, broker.bootstrap_servers]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as program:
        assert program.stdout is not None
        assert program.stdout.readline() == b"ready\n"
        broker.clock.advance(minutes=20)
        assert len(broker.groups["g"].members) == 1
        assert len(broker.records("bills", uncommitted=True)) == 1
        program.kill()
        program.wait()
    broker.clock.advance(minutes=2)
    assert broker.groups == {}
    broker.produce("bills", "next")
    assert [record.value for record in broker.records("bills")] == [b"next"]
