"""Random histories of a standalone store, in which every acknowledgement is checked by recovering a copy of the disk.

In-process and network clients write concurrently, while the store takes snapshots and the disk fills up. Each process ends
before a random file operation, by a kill or a power cut, and the next one recovers from what is left.
"""

from __future__ import annotations

import random
from collections.abc import Callable
from functools import partial
from typing import Any

import pytest
import trio

from pykbroker.testing.simulated.disk import MemoryDisk
from tests.support.seeds import seeded_random, seeded_world
from tests.support.zk.durability import AppliedStates, ObservedDisk, flushed_copy
from tests.support.zk.standalone_server import SECRET, Network, StandaloneServer
from zk.data import Stat
from zk.database import Database
from zk.errors import StorageError, ZkError
from zk.operations import Create, SetData
from zk.server import Limits, Server
from zk.snapshot import Snapshot
from zk.store import Store

PROCESSES = 12
SNAPSHOT_INTERVALS = 2, 6, 20, 1_000_000


class Process:
    """One run of the store, from recovery to a kill or a power cut.

    Attributes:
        acknowledged: The paths whose creation this process has acknowledged.
        next_disk: What the next process finds, once this one has ended.
    """

    def __init__(
        self, disk: MemoryDisk, log_directory: str | None, snapshot_every: int, rng: random.Random
    ) -> None:
        self.acknowledged: set[str] = set()
        self.next_disk: MemoryDisk | None = None
        self._disk, self._rng = disk, rng
        self._open = partial(Database.open, "/zk", now_ms=int, log_directory=log_directory)
        self._scope = trio.CancelScope()
        self._operations_left = rng.choice((60, 100, 200)) * rng.random()
        disk.before, disk.capacity = lambda kind: None, None
        self._check_first_flush(disk.after_kill())
        self.database = self._open(files=disk, run_blocking=self._run_slowly, snapshot_every=snapshot_every)
        self._applied = AppliedStates(self.database)
        storage: Any = self.database.storage
        storage.write_snapshot = partial(self._write_and_check_snapshot, storage.write_snapshot)

    async def run(self) -> None:
        server, network = Server(self.database, SECRET, limits=Limits(max_connections_per_ip=0)), Network()
        with self._scope:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self.database.run)
                nursery.start_soon(server.run, [network])
                client = StandaloneServer(self.database, server, network, nursery).client()
                # A read must not show what only the killed process's page cache had.
                await client.children("/")
                self._check_recovery(client.last_zxid)
                for store in client, client, self.database.connect(), self.database.connect():
                    nursery.start_soon(self._write, store)
                self._disk.before = self._inject_fault

    async def _run_slowly(self, work: Callable[[], None]) -> None:
        await trio.sleep(0.1 * self._rng.random() ** 2)
        work()
        await trio.sleep(0.1 * self._rng.random() ** 2)

    def _inject_fault(self, kind: str) -> None:
        disk, rng = self._disk, self._rng
        # A missing directory sync shows only if the process ends just before one, so those count for more.
        self._operations_left -= 10 if kind == "open directory" else 1
        if self._operations_left < 0 and self.next_disk is None:
            self.next_disk = disk.after_kill() if rng.random() < 0.6 else disk.after_crash(rng)
            self._scope.cancel()
        disk.capacity = disk.used_bytes + rng.randrange(100) if rng.random() < 0.1 else None

    async def _write(self, store: Store) -> None:
        while True:
            await trio.sleep(self._rng.choice((0, 0.1, 1)) * self._rng.random())
            try:
                path, stat = await store.multi([Create("/n-", b"x", sequential=True), SetData("/", b"y")])
            except ZkError as error:
                if error.code != StorageError.code:  # The disk may be full.
                    raise
                continue
            assert isinstance(path, str)
            assert isinstance(stat, Stat)
            if self.next_disk is None:
                self._check_recovery(stat.mzxid)
                self.acknowledged.add(path)

    def _write_and_check_snapshot(self, write: Callable[[Snapshot], None], snapshot: Snapshot) -> None:
        write(snapshot)
        assert self._check_recovery(snapshot.zxid).recovery.snapshot_zxid == snapshot.zxid

    def _check_first_flush(self, disk: MemoryDisk) -> None:
        """Check that one flush makes everything durable that startup has found, without a write that would hide a gap."""
        database = self._open(files=disk, is_member=True)
        if job := database.storage.unsynced():
            job.run()
        recovered = self._open(files=flushed_copy(disk), is_member=True)
        assert AppliedStates(database).find_violation(recovered, database.tree.zxid) is None

    def _check_recovery(self, promised_zxid: int) -> Database:
        # A member of an ensemble writes nothing when it opens the database, so the state is exactly the recovered one.
        recovered = self._open(files=flushed_copy(self._disk), is_member=True)
        assert self._applied.find_violation(recovered, promised_zxid) is None
        return recovered


@pytest.mark.slower(keep=1)
@pytest.mark.parametrize("seed", range(8))
def test_every_acknowledged_write_and_snapshot_is_recoverable(
    seed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    # Rolling the log is the delicate step, so nothing may delay a snapshot that is due.
    monkeypatch.setattr("zk.database.SNAPSHOT_PAUSE_S", 0)
    monkeypatch.setattr("zk.database.SNAPSHOT_TREE_DIVISOR", 1_000)
    rng, acknowledged = seeded_random(seed), set[str]()

    async def main() -> None:
        disk: MemoryDisk = ObservedDisk()
        for finished in range(3 * PROCESSES):
            # Early faults can leave a history with few writes, which is then extended.
            if finished >= PROCESSES and len(acknowledged) > PROCESSES:
                break
            process = Process(disk, "/log" if seed % 2 else None, SNAPSHOT_INTERVALS[seed // 2], rng)
            assert acknowledged <= process.database.tree.nodes.keys()
            await process.run()
            acknowledged.update(process.acknowledged)
            assert process.next_disk is not None
            disk = process.next_disk

    seeded_world(seed).run(main)
    assert len(acknowledged) > PROCESSES
