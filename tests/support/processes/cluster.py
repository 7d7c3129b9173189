"""A cluster of three broker processes, with a proxy on every connection and disks that can fail.

`ProcessCluster` keeps its metadata in `pykbroker zookeeper`, and `VoterCluster` in a quorum of its own three nodes.
"""

from __future__ import annotations

import shutil
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Any, Self

from confluent_kafka.admin import AdminClient

from pykbroker_conformance.harness.process import free_port
from tests.support.processes import faulty_disk_main
from tests.support.processes.network_proxy import CLIENTS, ZOOKEEPER, NetworkProxy
from tests.support.processes.process import ServerProcess, start_together
from tests.support.processes.socket_client import SocketClient, four_letter_word
from tests.support.waiting import eventually

BROKERS = ("0", "1", "2")
VOTER_SESSION_S = 9.0  # The default of broker.session.timeout.ms.
COMMON_SETTINGS = {
    "min.insync.replicas": "2",
    "default.replication.factor": "3",
    "offsets.topic.num.partitions": "3",
    "group.initial.rebalance.delay.ms": "0",
}
ZOOKEEPER_SETTINGS = COMMON_SETTINGS | {
    "zookeeper.session.timeout.ms": "6000",
    "replica.lag.time.max.ms": "10000",
    "offsets.topic.replication.factor": "3",
}
VOTER_SETTINGS = COMMON_SETTINGS | {
    "process.roles": "broker,controller",
    "controller.listener.names": "CONTROLLER",
    "transaction.state.log.num.partitions": "3",
}


class Disk:
    """The data directory of one process, and the faults that are injected into it."""

    def __init__(self, work_dir: Path) -> None:
        self.data_dir = work_dir / "data"
        self.faults_dir = work_dir / "faults"
        self.faults_dir.mkdir(parents=True)
        self._backup = work_dir / "backup"

    def inject(self, *faults: str) -> None:
        for each in faults:
            (self.faults_dir / each).touch()

    def repair(self) -> None:
        for each in self.faults_dir.iterdir():
            each.unlink()

    def back_up(self) -> None:
        shutil.copytree(self.data_dir, self._backup)

    def erase(self) -> None:
        shutil.rmtree(self.data_dir)

    def restore_backup(self) -> None:
        self.erase()
        self._backup.rename(self.data_dir)


class ProcessCluster:
    """Three brokers and `pykbroker zookeeper`, which run inside a `with` block.

    Attributes:
        nodes: The processes by name: "0", "1", "2" and ZOOKEEPER. Each keeps its address across restarts.
        disks: Their disks, by the same names.
        bootstrap: The brokers' addresses for clients, which lead through `network`.
    """

    names: Sequence[str] = (ZOOKEEPER, *BROKERS)

    def __init__(self, work_dir: Path) -> None:
        self.network = NetworkProxy()
        self.disks = {name: Disk(work_dir / name) for name in self.names}
        self.nodes: dict[str, ServerProcess] = {}
        self.bootstrap = ""
        self.admin: AdminClient
        self._work_dir = work_dir
        self._stack = ExitStack()

    def __enter__(self) -> Self:
        with ExitStack() as stack:
            stack.enter_context(self.network)
            stack.callback(self._kill_nodes)
            ports = {name: free_port() for name in BROKERS}
            advertised = {name: self._proxy_address(name, port) for name, port in ports.items()}
            self._start_nodes(ports, advertised)
            self.bootstrap = ",".join(advertised.values())
            self.admin = AdminClient({"log_level": 0, "bootstrap.servers": self.bootstrap})
            self._stack = stack.pop_all()
        return self

    def __exit__(self, *exc: object) -> None:
        self._stack.close()

    def _start_nodes(self, ports: Mapping[str, int], advertised: Mapping[str, str]) -> None:
        port = free_port()
        options = "--listen", f"127.0.0.1:{port}", "--tick-ms", "500"
        self._add_node(ZOOKEEPER, {}, *options, command="zookeeper").start()
        for name in BROKERS:
            settings = {
                "broker.id": name,
                "listeners": f"PLAINTEXT://127.0.0.1:{ports[name]}",
                "advertised.listeners": f"PLAINTEXT://{advertised[name]}",
                "zookeeper.connect": self._proxy_address(ZOOKEEPER, port, caller=name),
            }
            self._add_node(name, ZOOKEEPER_SETTINGS | settings).start()

    def _add_node(
        self, name: str, settings: Mapping[str, str], *arguments: str, command: str = "serve"
    ) -> ServerProcess:
        disk = self.disks[name]
        self.nodes[name] = ServerProcess(
            self._work_dir / name,
            *("--data-dir", str(disk.data_dir), *arguments),
            settings=settings,
            default_options=False,
            command=command,
            program=faulty_disk_main.program(disk.faults_dir),
        )
        return self.nodes[name]

    def _proxy_address(self, name: str, port: int, caller: str | None = None) -> str:
        return f"127.0.0.1:{self.network.forward_to(name, ('127.0.0.1', port), caller)}"

    def _kill_nodes(self) -> None:
        for node in self.nodes.values():
            node.kill()

    def other_endpoints(self, name: str) -> list[str]:
        return [each for each in (*self.names, CLIENTS) if each != name]

    def _metadata_responses(self) -> Iterator[Any]:
        """Request the metadata of all topics from each broker, bypassing the proxy."""
        for name in BROKERS:
            with SocketClient(self.nodes[name].address) as client:
                yield client.call("Metadata", 7, topics=None)

    def controller(self) -> int:
        """Wait until all brokers report the same controller, and return its ID."""
        controller_id = -1

        def brokers_agree() -> bool:
            nonlocal controller_id
            reported = {response.controller_id for response in self._metadata_responses()}
            controller_id = min(reported)
            return len(reported) == 1 and controller_id >= 0

        eventually(brokers_agree)
        return controller_id

    def is_in_sync(self) -> bool:
        """Return whether every broker reports a leader and a full ISR for every partition."""
        with suppress(OSError):
            return all(
                len(response.brokers) == len(BROKERS)
                and all(
                    row.leader_id >= 0 and sorted(row.isr_nodes) == sorted(row.replica_nodes)
                    for topic in response.topics
                    for row in topic.partitions
                )
                for response in self._metadata_responses()
            )
        return False

    def replica_differences(self, topic: str, partitions: int) -> list[str]:
        """Describe each partition whose replicas are empty or not byte for byte identical."""
        return [
            f"the replicas of {topic}-{index} differ: they have {sorted(map(len, logs))} bytes"
            for index in range(partitions)
            if len(logs := {self._log_bytes(name, f"{topic}-{index}") for name in BROKERS}) > 1
            or logs == {b""}
        ]

    def _log_bytes(self, name: str, partition: str) -> bytes:
        """Return the segments of a replica, without the preallocated space of the last one."""
        folder = self.disks[name].data_dir / "log" / partition
        return b"".join(segment.read_bytes() for segment in sorted(folder.glob("*.log"))).rstrip(b"\0")

    def tracebacks(self) -> Sequence[str]:
        """Describe each node that has logged a traceback, or another sign of a bug."""
        return [
            f"node {name} logged a bug: {sign}{node.err.partition(sign)[2][-600:]}"
            for name, node in self.nodes.items()
            for sign in ("Traceback", "A fetch session missed a change")
            if sign in node.err
        ]


class VoterCluster(ProcessCluster):
    """Three nodes with process.roles=broker,controller, which are the voters of their metadata quorum."""

    names = BROKERS

    def _start_nodes(self, ports: Mapping[str, int], advertised: Mapping[str, str]) -> None:
        self._controller_ports = {name: free_port() for name in BROKERS}
        for name, controller_port in self._controller_ports.items():
            settings = {
                "node.id": name,
                "controller.quorum.voters": ",".join(self._voters_for(name)),
                "listeners": f"PLAINTEXT://127.0.0.1:{ports[name]},CONTROLLER://127.0.0.1:{controller_port}",
                "advertised.listeners": f"PLAINTEXT://{advertised[name]}",
            }
            self._add_node(name, VOTER_SETTINGS | settings)
        start_together(*self.nodes.values())

    def _voters_for(self, name: str) -> Iterator[str]:
        """Yield the voters as one node sees them: it reaches the other two through the proxy."""
        for voter, port in self._controller_ports.items():
            address = f"127.0.0.1:{port}" if voter == name else self._proxy_address(voter, port, caller=name)
            yield f"{voter}@{address}"

    def is_healthy(self) -> bool:
        """Return whether all voters are in the quorum and all replicas are in sync, so that any node may fail."""
        return all(map(_is_in_quorum, self._controller_ports.values())) and self.is_in_sync()


def _is_in_quorum(controller_port: int) -> bool:
    with suppress(OSError):
        return b"Mode: " in four_letter_word(("127.0.0.1", controller_port), b"srvr")
    return False
