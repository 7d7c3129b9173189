"""Commands that wait for a broker which they cannot reach."""

from __future__ import annotations

import socket

import pytest

from pykbroker.client.cluster import Cluster, attempts
from pykbroker.client.record_reader import RecordReader
from pykbroker.testing import Broker
from pykbroker.testing import Cluster as Brokers
from tests.support.cli.fixtures import Run
from tests.support.waiting import eventually
from wire.messages.metadata import MetadataRequest


def test_unreachable_advertised_address_is_explained(run_plain: Run, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(attempts, "__defaults__", (300,))  # the retry timeout in ms
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        wrong = f"127.0.0.1:{unused.getsockname()[1]}"
        with Broker({"advertised.listeners": f"PLAINTEXT://{wrong}"}) as broker:
            done = run_plain("topic", "create", "orders", "--bootstrap-server", broker.bootstrap_servers)
    expected = f"{broker.bootstrap_servers} responds, but broker 0 is advertised at {wrong}, which cannot be reached: "
    assert expected in done.err
    assert done.err.endswith("; that broker is down, or its advertised.listeners is wrong\n")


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
