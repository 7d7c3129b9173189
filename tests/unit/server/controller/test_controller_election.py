"""Controller election when several brokers compete at the same moment."""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path
from typing import Any

from pykbroker.base.machine.clock import SystemClock
from pykbroker.base.machine.files import DiskFiles
from pykbroker.server.cluster import broker_registration, controller_election
from zk.database import Database
from zk.embedded import EmbeddedStore
from zk.errors import NoNode


class RacingStore:
    """A store in which another broker wins the election between the first read and the second."""

    def __init__(self, database: Database) -> None:
        self._store, self._other = database.connect(), database.connect()
        self._reads = 0

    async def get(self, path: str, watch: Any = None) -> Any:
        self._reads += 1
        if self._reads == 2:
            with suppress(NoNode):
                await self._other.delete("/controller")
            assert await controller_election.try_elect(self._other, 2, 0) is not None
        return await self._store.get(path, watch)


async def test_lost_election_reports_the_epoch_of_the_winner(tmp_path: Path) -> None:
    store = EmbeddedStore.open(str(tmp_path), now_ms=lambda: 0, files=DiskFiles(), sync="background")
    database = store.database
    first = database.connect()  # the previous controller
    await broker_registration.prepare_cluster(first, None, SystemClock())
    assert await controller_election.try_elect(first, 0, 0) is not None
    await first.close()
    steps, leadership = await controller_election.election_steps(RacingStore(database), 1, 0)
    assert steps or leadership == controller_election.ControllerTerm(2, 2, 2)
    await store.close()


async def test_controller_whose_znode_was_deleted_does_not_adopt_the_next_epoch(tmp_path: Path) -> None:
    """Otherwise two controllers would write metadata and send requests in the same epoch."""
    store = EmbeddedStore.open(str(tmp_path), now_ms=lambda: 0, files=DiskFiles(), sync="background")
    await broker_registration.prepare_cluster(store, None, SystemClock())
    assert await controller_election.try_elect(store, 1, 0) is not None
    assert await controller_election.try_elect(RacingStore(store.database), 1, 0) is None
    await store.close()
