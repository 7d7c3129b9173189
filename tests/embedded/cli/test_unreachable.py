"""Commands that wait for a broker which they cannot reach."""

from __future__ import annotations

import socket
from itertools import count

import pytest

from pykbroker.api.handlers import metadata
from pykbroker.errors import ApiError
from pykbroker.testing import Broker
from pykbroker.testing import Cluster as Brokers
from pykbroker.tools.client import retries
from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.record_reader import RecordReader
from tests.support.cli.fixtures import Run
from tests.support.waiting import eventually
from wire.errors import ErrorCode
from wire.messages.metadata import MetadataRequest


def test_unreachable_advertised_address_is_explained(run_plain: Run) -> None:
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        wrong = f"127.0.0.1:{unused.getsockname()[1]}"
        with Broker({"advertised.listeners": f"PLAINTEXT://{wrong}"}) as broker:
            done = run_plain("topic", "create", "orders", "--bootstrap-server", broker.bootstrap_servers)
    expected = f"{broker.bootstrap_servers} responds, but broker 0 is advertised at {wrong}, which cannot be reached: "
    assert expected in done.err
    assert done.err.endswith("; that broker is down, or its advertised.listeners is wrong\n")
    assert "Retrying" not in done.err


def fail_metadata_requests(monkeypatch: pytest.MonkeyPatch, times: int) -> None:
    """Make the broker's next Metadata requests fail as a whole, so that their responses have no brokers."""
    build_response = metadata._build_response
    numbers = count()

    def fail_at_first(*arguments):
        if next(numbers) < times:
            raise ApiError(ErrorCode.UNKNOWN_SERVER_ERROR)
        return build_response(*arguments)

    monkeypatch.setattr(metadata, "_build_response", fail_at_first)


def test_failed_metadata_request_is_retried(run_plain: Run, monkeypatch: pytest.MonkeyPatch) -> None:
    with Broker() as broker:
        broker.create_topic("orders")
        fail_metadata_requests(monkeypatch, times=2)
        done = run_plain("topic", "list", "--bootstrap-server", broker.bootstrap_servers)
    assert done.code == 0
    assert "orders" in done.out


@pytest.mark.slower(keep=2)
@pytest.mark.parametrize(
    "command",
    [
        "topic list",
        "kafka-topics --describe --under-replicated-partitions",
        "reassign balance",
        "reassign drain 0",
        "reassign drain 0 --execute",
    ],
)
def test_failed_metadata_request_is_not_an_empty_cluster(
    run_plain: Run, monkeypatch: pytest.MonkeyPatch, command: str
) -> None:
    monkeypatch.setattr(retries, "RETRY_TIMEOUT_MS", 300)
    with Broker() as broker:
        broker.create_topic("orders")
        fail_metadata_requests(monkeypatch, times=1000)
        where = broker.bootstrap_servers
        done = run_plain(*command.split(), "--bootstrap-server", where)
    assert done.code != 0
    assert f"{where}: this broker returns no cluster metadata" in done.out + done.err


def test_drain_fails_if_a_topic_cannot_be_described(run_plain: Run) -> None:
    with Broker() as broker:
        broker.create_topic("orders")
        broker.faults.on(api="Metadata").fail("UNKNOWN_SERVER_ERROR")
        done = run_plain("reassign", "drain", "0", "--bootstrap-server", broker.bootstrap_servers)
    assert (done.code, done.out) == (1, "")
    assert "orders" in done.err
    assert "UNKNOWN_SERVER_ERROR" in done.err


def test_reader_fails_over_to_another_broker(run_plain: Run) -> None:
    """Both the bootstrap broker and the leader are killed."""
    with Brokers(3) as cluster:
        where = cluster.bootstrap_servers.split(",")[0]
        assert (
            run_plain("topic", "create", "orders", "--replicas", "3", "--bootstrap-server", where).code == 0
        )
        cluster.leader("orders").produce("orders", "a")
        with Cluster.bootstrap(where, None) as client:
            reader = RecordReader(client, "orders", {0: 0}, None)
            assert [found.record.value for found in reader.poll()] == [b"a"]
            cluster.kill(cluster.leader("orders"))
            alive = next(each.bootstrap_servers for each in cluster.brokers if each.is_running)
            assert run_plain("produce", "orders", "b", "--bootstrap-server", alive).code == 0
            found = eventually(reader.poll)
            assert [each.record.value for each in found] == [b"b"]
            if cluster.brokers[0].is_running:
                cluster.kill(cluster.brokers[0])
            assert client.metadata(MetadataRequest(topics=[])).brokers
