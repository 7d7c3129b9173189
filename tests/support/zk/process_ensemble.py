"""An ensemble of server processes on loopback: pykbroker's, Apache ZooKeeper's, or a mix of both."""

from __future__ import annotations

import os
from collections.abc import AsyncIterator, Sequence
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from pathlib import Path

import trio

from pykbroker_conformance.harness.process import BrokerProcess, free_port
from pykbroker_conformance.reference.ensemble import TIMES, Member
from pykbroker_conformance.reference.kafka import write_properties
from tests.support.processes.process import ServerProcess
from tests.support.waiting import DEADLINE_S
from tests.support.zk.subtree import read_subtree
from zk.client import ClientStore
from zk.data import Stat
from zk.errors import NodeExists
from zk.store import Store


@asynccontextmanager
async def open_session(servers: str, timeout_ms: int = 10_000) -> AsyncIterator[ClientStore]:
    """Provide a client of server processes, for at most DEADLINE_S."""
    store = ClientStore(servers, timeout_ms=timeout_ms, random_bytes=os.urandom)
    with trio.fail_after(DEADLINE_S):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(store.run)
            yield store
            await store.close()
            nursery.cancel_scope.cancel()


class PykbrokerMember(ServerProcess):
    """A `pykbroker zookeeper` process, configured with a zoo.cfg as Apache ZooKeeper is."""

    def __init__(self, work_dir: Path, number: int, ports: dict[int, tuple[int, int]]) -> None:
        super().__init__(work_dir, "--config", "zoo.cfg", command="zookeeper", default_options=False)
        (work_dir / "data").mkdir(parents=True)
        (work_dir / "data" / "myid").write_text(f"{number}\n")
        self.address = "127.0.0.1", free_port()
        settings = {
            "tickTime": "500",
            "dataDir": str(work_dir / "data"),
            "clientPort": str(self.address[1]),
            "clientPortAddress": "127.0.0.1",
            **TIMES,
            **{f"server.{each}": f"127.0.0.1:{peers}:{votes}" for each, (peers, votes) in ports.items()},
        }
        write_properties(work_dir / "zoo.cfg", settings)


class ProcessEnsemble:
    """One process per entry of `kinds`, which is "ours" or a version of Apache ZooKeeper. Server IDs start at 1."""

    def __init__(self, work_dir: Path, kinds: Sequence[str]) -> None:
        ports = {number: (free_port(), free_port()) for number in range(1, len(kinds) + 1)}
        self.members: list[PykbrokerMember | Member] = []
        for number, kind in enumerate(kinds, 1):
            home = work_dir / str(number)
            if kind == "ours":
                self.members.append(PykbrokerMember(home, number, ports))
            else:
                home.mkdir(parents=True)
                self.members.append(Member(home, kind, number, ports))

    def start(self, index: int) -> None:
        """Start a member. This blocks, and raises Unavailable if Apache ZooKeeper cannot be run.

        Do not call it in a worker thread, because Apache's servers are killed when the thread that started them ends.
        """
        member = self.members[index]
        if isinstance(member, PykbrokerMember):
            member.start()
        else:
            member.launch()

    def kill(self, index: int) -> None:
        member = self.members[index]
        if isinstance(member, BrokerProcess):
            member.kill9()
        else:
            member.kill()

    def close(self) -> None:
        for index, member in enumerate(self.members):
            self.kill(index)
            if isinstance(member, BrokerProcess):
                member.close()

    def client(self, index: int | None = None) -> AbstractAsyncContextManager[ClientStore]:
        """Provide a client of one member, or of all."""
        members = self.members if index is None else [self.members[index]]
        return open_session(",".join(member.bootstrap for member in members), 5_000)

    async def contents(self, index: int) -> dict[str, tuple[bytes | None, Stat]]:
        """Return all znodes of one member, after a `sync`."""
        async with self.client(index) as store:
            await store.sync("/")
            return await read_subtree(store, skip="/zookeeper")


async def create(store: Store, path: str) -> None:
    """Create a znode unless it exists, so that a caller can retry after a connection loss."""
    try:
        await store.create(path, b"x")
    except NodeExists:
        return
