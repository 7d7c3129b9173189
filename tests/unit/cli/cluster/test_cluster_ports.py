"""The ports that `pykbroker cluster` chooses for its processes."""

import socket

import pytest

from pykbroker.base.machine.network import CAN_BIND_RESERVED_PORT
from pykbroker.base.text.addresses import parse_host_port
from pykbroker.cli.cluster import supervisor
from pykbroker.cli.cluster.member import ClusterPlan
from pykbroker.testing.simulated.disk import MemoryDisk


@pytest.mark.skipif(not CAN_BIND_RESERVED_PORT, reason="only Linux lets a server bind a reserved port")
def test_metadata_port_is_reserved_while_its_server_is_down(tmp_path, monkeypatch):
    def run_processes(plan, main, world, metadata_address):
        address = parse_host_port(metadata_address)
        for _ in "start", "restart":
            with socket.socket() as other, pytest.raises(OSError, match="in use"):
                other.bind(address)
            world.network.listen(*address).close()
        return 130

    monkeypatch.setattr(supervisor, "run_processes", run_processes)
    monkeypatch.setattr(supervisor, "raise_open_files_limit", lambda: None)
    plan = ClusterPlan(brokers=1, listen="127.0.0.1:0", data_dir=str(tmp_path), sets=(), log_level="warning")
    assert supervisor.run(plan, main=None) == 130


def test_each_broker_advertises_its_own_port():
    plan = ClusterPlan(brokers=2, listen="127.0.0.1:9092", data_dir="/data", has_default_host=True)
    server = supervisor.plan_metadata_server(plan, "127.0.0.1:2181")
    _, second = supervisor.broker_processes(plan, server, MemoryDisk())
    assert "--set=advertised.listeners=PLAINTEXT://127.0.0.1:9093" in second._arguments(second.listen)
