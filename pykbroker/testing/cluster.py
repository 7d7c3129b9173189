"""A cluster of brokers in this process, for testing how clients handle a leader failover."""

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
from pykbroker.testing.arguments import check_type
from pykbroker.testing.broker import DEFAULT_TIMEOUT_S, HOST, IN_MEMORY, Broker
from pykbroker.testing.clock import VirtualClock
from pykbroker.testing.contents import existing_names
from pykbroker.testing.disk import MemoryDisk
from pykbroker.testing.faults import ActiveFault
from pykbroker.testing.loop import LoopThread
from pykbroker.testing.security import client_settings, make_security
from pykbroker.testing.threads import InlineThreads
from zk.operations import CloseSession

POLL_INTERVAL_S = 0.01


class MemoryZooKeeper:
    """The cluster's in-memory ZooKeeper server. `address` is the value for zookeeper.connect."""

    def __init__(self) -> None:
        clock = VirtualClock(SystemClock().now_ms(), rate=1.0, jumps=False, seed=None)
        self._world = World(clock, MemoryDisk(now_ms=clock.now_ms), SocketNetwork(), InlineThreads())
        self._scope = trio.CancelScope()
        self._database = open_database(IN_MEMORY.store_dir, self._world, "background")
        self.address = ""
        self._loop = LoopThread(self._serve, clock)

    async def _serve(self, ready: Callable[[], None]) -> None:
        port = self._world.network.listen(HOST, 0)
        self.address = f"{HOST}:{port.port}"
        with self._scope:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._database.run)
                nursery.start_soon(serve_znodes, self._database, port, self._world.clock)
                ready()

    def expire_session(self, broker_id: int) -> None:
        """Expire a broker's session immediately."""
        self._loop.call(self._expire_session, broker_id)

    async def _expire_session(self, broker_id: int) -> None:
        registration = self._database.tree.nodes.get(broker_path(broker_id))
        if registration is not None:
            self._database.submit(CloseSession(), registration.ephemeral_owner)

    def stop(self) -> None:
        self._loop.stop(self._scope.cancel)


def inter_broker_settings(protocol: str) -> dict[str, str]:
    """Return settings that give brokers a PLAINTEXT listener of their own while clients need `protocol`."""
    return {
        "listeners": f"{protocol}://{HOST}:0,BROKERS://{HOST}:0",
        "listener.security.protocol.map": f"{protocol}:{protocol},BROKERS:PLAINTEXT",
        "inter.broker.listener.name": "BROKERS",
    }


class Cluster:
    """Several brokers in this process that replicate each other's partitions.

    The cluster runs until `stop` is called or its `with` block ends. Topics get up to three replicas by default. Each
    broker has its own thread and port. Do not advance a broker's clock: to the others it would look as if that broker
    had been paused. Use a single `Broker` for clock jumps.

    Args:
        count: The number of brokers.
        settings: Settings for all brokers. These, `sasl`, `tls`, `users` and `emulate` are as for `Broker`.

    Attributes:
        brokers: The list of `Broker` objects, indexed by broker ID.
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
            raise ValueError(f"a cluster needs at least one broker, not {count}")
        replicas = str(min(count, 3))
        shared = {
            "default.replication.factor": replicas,
            "offsets.topic.replication.factor": replicas,
            "transaction.state.log.replication.factor": replicas,
        }
        self._security = make_security(sasl, tls, users)
        if self._security.protocol != "PLAINTEXT":
            shared |= inter_broker_settings(self._security.protocol)
        self.brokers: list[Broker] = []
        self._store = MemoryZooKeeper()
        try:
            for number in range(count):
                own = {"broker.id": str(number), "zookeeper.connect": self._store.address}
                merged = shared | own | dict(settings or {})
                self.brokers.append(Broker(merged, sasl=sasl, tls=tls, users=users, emulate=emulate))
        except BaseException:
            self.stop()
            raise

    @property
    def bootstrap_servers(self) -> str:
        """The comma-separated addresses of all brokers."""
        return ",".join(broker.bootstrap_servers for broker in self.brokers)

    def client_settings(self, library: str = "confluent-kafka", *, user: str | None = None) -> dict[str, Any]:
        """Return the settings that a client needs to connect. See `Broker.client_settings`."""
        return client_settings(self.bootstrap_servers, self._security, library, user)

    def leader(self, topic: str, partition: int = 0, timeout: float = DEFAULT_TIMEOUT_S) -> Broker:
        """Wait until a running broker leads the partition, and return that broker, or raise TimeoutError."""
        __tracebackhide__ = True
        for _ in range(round(timeout / POLL_INTERVAL_S)):
            for broker in self.brokers:
                leader = broker.leader_id(topic, partition) if broker.is_running else None
                if leader is not None and self.brokers[leader].is_running:
                    return self.brokers[leader]
            time.sleep(POLL_INTERVAL_S)
        topics = next((broker.topics for broker in self.brokers if broker.is_running), {})
        reason = "" if topic in topics else f": there is no such topic{existing_names(topics)}"
        raise TimeoutError(f"{topic}-{partition} has no leader after {timeout:g} s{reason}")

    def kill(self, broker: Broker) -> ActiveFault:
        """Kill a broker as `kill -9` would. The others elect new leaders immediately, without a session timeout.

        Removing the returned fault starts the broker again.
        """
        down = broker.faults.down()
        self._store.expire_session(self.brokers.index(broker))
        return down

    def stop(self) -> None:
        """Shut all brokers down cleanly."""
        log = get_logger("pykbroker")
        level = log.level
        # Each broker would warn that the previous one is gone, which would clutter the report of a failed test.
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
