"""Several brokers in this process, which follow each other: for tests of what a client does when a leader goes.

    with Cluster(3) as cluster:
        cluster.kill(cluster.leader("orders"))

Their store is a ZooKeeper of its own, as a cluster has it. Each broker has a thread and a port, and keeps the time of the
machine: a jump would part it from the others, as if it had slept. For that, use a single one.
"""

from __future__ import annotations

import logging
import time
from collections.abc import Callable, Mapping
from types import TracebackType
from typing import Any, Self

import trio

from pykbroker.core.cluster.znodes import broker_path
from pykbroker.machine.clock import SystemClock
from pykbroker.machine.network import SocketNetwork
from pykbroker.machine.world import World
from pykbroker.program_log import get_logger
from pykbroker.server.cluster.broker_stores import open_database, serve_znodes
from pykbroker.testing.broker import HOST, IN_MEMORY, PATIENCE_S, Broker
from pykbroker.testing.clock import VirtualClock
from pykbroker.testing.contents import but
from pykbroker.testing.disk import MemoryDisk
from pykbroker.testing.faults import Condition
from pykbroker.testing.given import check_type
from pykbroker.testing.logins import client_settings, protection
from pykbroker.testing.loop import Loop
from pykbroker.testing.threads import InlineThreads
from zk.operations import CloseSession

LOOK_AGAIN_S = 0.01


class Ensemble:
    """The store. address: HOST:PORT, for zookeeper.connect."""

    def __init__(self) -> None:
        clock = VirtualClock(SystemClock().now_ms(), rate=1.0, jumps=False, seed=None)
        self._world = World(clock, MemoryDisk(now_ms=clock.now_ms), SocketNetwork(), InlineThreads())
        self._scope = trio.CancelScope()
        self._database = open_database(IN_MEMORY.store_dir, self._world, "background")
        self.address = ""
        self._loop = Loop(self._serve, clock)

    async def _serve(self, ready: Callable[[], None]) -> None:
        port = self._world.network.listen(HOST, 0)
        self.address = f"{HOST}:{port.port}"
        with self._scope:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._database.run)
                nursery.start_soon(serve_znodes, self._database, port, self._world.clock)
                ready()

    def forget(self, broker_id: int) -> None:
        """Its session expires now."""
        self._loop.ask(self._forget, broker_id)

    async def _forget(self, broker_id: int) -> None:
        registration = self._database.tree.nodes.get(broker_path(broker_id))
        if registration is not None:
            self._database.submit(CloseSession(), registration.ephemeral_owner)

    def stop(self) -> None:
        self._loop.end(self._scope.cancel)


def between_brokers(protocol: str) -> dict[str, str]:
    """Settings by which brokers reach each other without a login, where clients need one."""
    return {
        "listeners": f"{protocol}://{HOST}:0,BROKERS://{HOST}:0",
        "listener.security.protocol.map": f"{protocol}:{protocol},BROKERS:PLAINTEXT",
        "inter.broker.listener.name": "BROKERS",
    }


class Cluster:
    """brokers: by their ids, 0 and up. settings: of all of them, by Kafka's names. sasl, tls, users, emulate: as in Broker.

    Raises: StartError, TypeError, ValueError.
    """

    def __init__(
        self,
        count: int = 3,
        settings: Mapping[str, object] | None = None,
        *,
        sasl: str | None = None,
        tls: bool = False,
        users: Mapping[str, str] | None = None,
        emulate: str | None = None,
    ) -> None:
        check_type(int, count=count)
        if count < 1:
            raise ValueError("a cluster has one broker or more")
        replicas = str(min(count, 3))
        shared = {
            "default.replication.factor": replicas,
            "offsets.topic.replication.factor": replicas,
            "transaction.state.log.replication.factor": replicas,
        }
        self._protection = protection(sasl, tls, users)
        if self._protection.protocol != "PLAINTEXT":
            shared |= between_brokers(self._protection.protocol)
        self.brokers: list[Broker] = []
        self._store = Ensemble()
        try:
            for number in range(count):
                own = {"broker.id": str(number), "zookeeper.connect": self._store.address}
                wanted = shared | own | dict(settings or {})
                self.brokers.append(Broker(wanted, sasl=sasl, tls=tls, users=users, emulate=emulate))
        except BaseException:
            self.stop()
            raise

    @property
    def bootstrap_servers(self) -> str:
        return ",".join(broker.bootstrap_servers for broker in self.brokers)

    def client_settings(self, library: str = "confluent-kafka", *, user: str | None = None) -> dict[str, Any]:
        """See Broker.client_settings."""
        return client_settings(self.bootstrap_servers, self._protection, library, user)

    def leader(self, topic: str, partition: int = 0, timeout: float = PATIENCE_S) -> Broker:
        """The broker that leads it, as soon as one that runs does. Raises: TimeoutError."""
        __tracebackhide__ = True
        for _ in range(round(timeout / LOOK_AGAIN_S)):
            for broker in self.brokers:
                leader = broker.leader_of(topic, partition) if broker.is_running else None
                if leader is not None and self.brokers[leader].is_running:
                    return self.brokers[leader]
            time.sleep(LOOK_AGAIN_S)
        there = next((broker.topics for broker in self.brokers if broker.is_running), {})
        why = "" if topic in there else f": there is no such topic{but(there)}"
        raise TimeoutError(f"nobody leads {topic}-{partition} after {timeout:g} s{why}")

    def kill(self, broker: Broker) -> Condition:
        """As kill -9, and the others notice at once. It starts again when what is returned is removed."""
        down = broker.faults.down()
        self._store.forget(self.brokers.index(broker))
        return down

    def stop(self) -> None:
        """All of them, cleanly."""
        log = get_logger("pykbroker")
        level = log.level
        # Each warns that the one before is gone, and the report of a failed test would show it.
        log.setLevel(logging.ERROR)
        try:
            for broker in self.brokers:
                broker.stop()
            self._store.stop()
        finally:
            log.setLevel(level)

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.stop()
