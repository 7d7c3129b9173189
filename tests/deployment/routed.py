"""Run clusters behind a router that delays packets, drops them and forgets connections: make test-routed.

The tests require that the cluster recovers, and print the slowest write of each fault. The simulation in
tests/programs/simulation/network checks the time limits. ROUND_TRIP_MS sets the distance between the nodes.
"""

import os
import socket
import time
from contextlib import suppress

import pytest
import trio
from confluent_kafka import Producer

from pykbroker.base.machine.tcp_options import DEAD_PEER_S, detect_dead_peer
from pykbroker_conformance.reference.kafka import jars
from tests.deployment.counting_client import producing, stored_values
from tests.deployment.pods import PODS, Pods, create_topic, start_all
from tests.support.processes.hosts import isolated
from tests.support.processes.router import Firewall, RoutedHosts
from tests.support.waiting import DEADLINE_S, eventually
from tests.support.zk.process_ensemble import ProcessEnsemble, create
from zk.errors import ConnectionLoss, SessionExpired

ROUND_TRIP_MS = float(os.environ.get("ROUND_TRIP_MS", "30"))
OUTAGE_S = 60

pytestmark = pytest.mark.timeout(900)


def write_probes(producers):
    """Wait until each producer has written to its own partition. It needs a connection to only one node for that."""
    errors = []
    for partition, producer in enumerate(producers):
        producer.produce(
            "probes", b"", partition=partition, on_delivery=lambda error, _: errors.append(error)
        )
    assert not any(producer.flush(DEADLINE_S) for producer in producers)
    assert not any(errors)


def start_again(pods, pod):
    pods.start(pod)
    pods.publish(pod)


def cut_off_one_node(pods, firewall, producers):
    firewall.block(pods.address(0))
    write_probes(producers)
    firewall.block()


def cut_off_all_nodes(pods, firewall, producers):
    firewall.block(*map(pods.address, PODS))
    time.sleep(OUTAGE_S)
    firewall.block()


def forget_connections(pods, firewall, producers):
    firewall.forget_connections()


def stop_quorum_leader(pods, firewall, producers):
    leader = pods.quorum_leader()
    pods.evict(leader)
    write_probes(producers)
    start_again(pods, leader)


@isolated
def test_cluster_recovers_from_network_faults(tmp_path):
    with RoutedHosts(tmp_path, ROUND_TRIP_MS) as hosts:
        pods = Pods(hosts, tmp_path)
        settings = pods.client_settings()
        acknowledged = []
        try:
            start_all(pods)
            create_topic(pods, "orders", 3)
            create_topic(pods, "probes", 3)
            producers = [Producer(settings) for _ in PODS]
            write_probes(producers)
            for fault in (cut_off_one_node, cut_off_all_nodes, forget_connections, stop_quorum_leader):
                with producing(settings, acknowledged, fault.__name__):
                    fault(pods, hosts.firewall, producers)
                    write_probes(producers)
                    pods.wait_for("/health")
            assert sorted(stored_values(settings)) == sorted(acknowledged)
            assert "Controlled shutdown failed" not in pods.logs()
            assert "Traceback" not in pods.logs()
        except BaseException:
            print(pods.logs())
            raise
        finally:
            pods.kill_all()


async def try_to_write(ensemble, index, path):
    async with ensemble.client(index) as store:
        with suppress(ConnectionLoss, SessionExpired):
            await create(store, path)
            return True
    return False


@pytest.fixture
def zookeeper_jars():
    """Download them before the test is isolated."""
    jars("zookeeper-3.9.3")


@pytest.mark.usefixtures("zookeeper_jars")
@pytest.mark.parametrize("kinds", ["ours 3.9.3 ours", "3.9.3 ours ours"])
@isolated
def test_election_with_apache_zookeeper_replaces_a_forgotten_connection(tmp_path, kinds):
    """Servers 1 and 2 remain. Which of them opens their connection depends on their IDs."""
    firewall = Firewall("input")
    ensemble = ProcessEnsemble(tmp_path, kinds.split())
    try:
        for index in range(3):
            ensemble.start(index)
        for index in range(3):
            eventually(lambda index=index: trio.run(try_to_write, ensemble, index, "/before"))
        firewall.forget_connections()
        ensemble.kill(2)
        eventually(lambda: trio.run(try_to_write, ensemble, 0, "/after"))
        assert {"/before", "/after"} <= trio.run(ensemble.contents, 1).keys()
    finally:
        ensemble.close()


@pytest.mark.parametrize("unacknowledged", [b"", b"request"])
@isolated
def test_kernel_fails_a_dead_connection_but_not_a_slow_one(tmp_path, unacknowledged):
    firewall = Firewall("input")
    with (
        socket.create_server(("127.0.0.1", 0)) as server,
        socket.create_connection(server.getsockname()) as client,
    ):
        detect_dead_peer(client)
        client.sendall(b"request")
        client.settimeout(2 * DEAD_PEER_S)
        with pytest.raises(TimeoutError, match=r"^timed out"):  # Python's timeout
            client.recv(1)
        firewall.forget_connections()
        client.sendall(unacknowledged)
        client.settimeout(DEADLINE_S)
        with pytest.raises(TimeoutError, match="Connection timed out"):  # the kernel's
            client.recv(1)
