"""A cluster of broker processes, with a shared ZooKeeper if it needs one.

with PykbrokerCluster(work_dir) as cluster:
    cluster.nodes[1].kill9()
    cluster.nodes[1].start()  # With the same address and data.
"""

from __future__ import annotations

import contextlib
import struct
import time
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Self

from pykbroker_conformance.harness.process import BrokerProcess, PykbrokerProcess, StartFailed
from pykbroker_conformance.harness.rawwire import broker_count

REPLICATED = {
    "offsets.topic.replication.factor": "3",
    "transaction.state.log.replication.factor": "3",
    "transaction.state.log.min.isr": "2",
}
SHARE_STATE = {
    "share.coordinator.state.topic.replication.factor": "3",
    "share.coordinator.state.topic.min.isr": "2",
}


def node_settings(settings: Mapping[str, str], number: int) -> dict[str, str]:
    """Return the settings with the node's number in place of `{id}`."""
    return {name: str(value).replace("{id}", str(number)) for name, value in settings.items()}


class Cluster:
    """Broker processes that form one cluster. `owned` is False, so that single-broker restart tests are skipped."""

    owned = False
    start_timeout_s = 60.0

    def __init__(self, name: str, nodes: list[BrokerProcess], zookeeper: BrokerProcess | None = None) -> None:
        self.name = f"{name} with {len(nodes)} nodes"
        self.version = nodes[0].version
        self.nodes = nodes
        self.zookeeper = zookeeper

    @property
    def bootstrap(self) -> str:
        return ",".join(node.bootstrap for node in self.nodes)

    def start(self) -> None:
        if self.zookeeper is not None:
            self.zookeeper.start()
        for node in self.nodes:
            node.launch()
        for node in self.nodes:
            node.wait_ready()
        self.wait_complete()

    def wait_complete(self) -> None:
        """Wait until every broker knows all the others, or raise StartFailed."""
        deadline = time.monotonic() + self.start_timeout_s
        while not all(self._is_complete(node) for node in self.nodes):
            if time.monotonic() > deadline:
                raise StartFailed(
                    f"{self.name}: the brokers did not discover each other in {self.start_timeout_s:.0f} s:\n{self.log()}"
                )
            time.sleep(0.02)

    def _is_complete(self, node: BrokerProcess) -> bool:
        with contextlib.suppress(OSError, struct.error):
            return broker_count(node.bootstrap, 1.0) == len(self.nodes)
        return False

    def close(self) -> None:
        """Stop all brokers concurrently, and then ZooKeeper."""
        for node in self.nodes:
            with contextlib.suppress(OSError):
                node.terminate()
        for node in self.nodes:
            node.close()
        if self.zookeeper is not None:
            self.zookeeper.close()

    def log(self) -> str:
        return "\n".join(f"--- node {number}\n{node.log(4096)}" for number, node in enumerate(self.nodes))

    def __enter__(self) -> Self:
        try:
            self.start()
        except BaseException:
            self.close()
            raise
        return self

    def __exit__(self, *exc: object) -> None:
        self.close()


class PykbrokerZooKeeper(PykbrokerProcess):
    """A `pykbroker zookeeper` process."""

    name = "pykbroker-zookeeper"

    def command(self) -> list[str]:
        listen = self.bootstrap or "127.0.0.1:0"
        options = ["--listen", listen, "--data-dir", str(self.data_dir), "--tick-ms", "500"]
        return [self.python, "-m", "pykbroker", "zookeeper", *options]

    def _probe(self) -> bool:
        return bool(self.bootstrap)  # Set by the ready line.


class PykbrokerNode(PykbrokerProcess):
    """A cluster member. `zookeeper` must be started first."""

    def __init__(
        self,
        work_dir: Path,
        settings: Mapping[str, str],
        number: int,
        zookeeper: BrokerProcess,
        protocols: Sequence[str] = (),
    ) -> None:
        super().__init__(
            work_dir, node_settings(settings, number) | {"broker.id": str(number)}, protocols=protocols
        )
        self.zookeeper = zookeeper

    @property
    def certificates(self) -> Path:
        """A directory that all brokers share, so that one CA signs their certificates."""
        return self.work_dir.parent / "tls"

    def command(self) -> list[str]:
        return [*super().command(), "--set", f"zookeeper.connect={self.zookeeper.bootstrap}"]


class PykbrokerCluster(Cluster):
    """A cluster like that of `pykbroker cluster`, except that a broker that exits is not restarted."""

    def __init__(
        self,
        work_dir: Path,
        settings: Mapping[str, str] | None = None,
        count: int = 3,
        protocols: Sequence[str] = (),
    ) -> None:
        self._work_dir = work_dir
        self._protocols = protocols
        self._settings = {
            **REPLICATED,
            **SHARE_STATE,
            "zookeeper.session.timeout.ms": "6000",
            **(settings or {}),
        }
        self._zookeeper = PykbrokerZooKeeper(work_dir / "zookeeper")
        nodes: list[BrokerProcess] = [self._node(number) for number in range(count)]
        super().__init__(PykbrokerProcess.name, nodes, self._zookeeper)

    def _node(self, number: int) -> PykbrokerNode:
        folder = self._work_dir / f"node-{number}"
        return PykbrokerNode(folder, self._settings, number, self._zookeeper, self._protocols)

    @property
    def listeners(self) -> dict[str, str]:
        return self._first.listeners

    @property
    def ca_file(self) -> str | None:
        return self._first.ca_file

    @property
    def _first(self) -> PykbrokerNode:
        first = self.nodes[0]
        assert isinstance(first, PykbrokerNode)
        return first

    def add(self) -> None:
        """Start one more broker, and wait until the others know it."""
        self.nodes.append(self._node(len(self.nodes)))
        self.nodes[-1].start()
        self.wait_complete()
