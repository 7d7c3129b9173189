"""Expire sessions with their ephemeral znodes, and delete empty containers and znodes whose TTL has passed.

The work is done in small batches, because a session may own very many znodes. ZooKeeper's counterparts are
SessionTrackerImpl and ContainerManager.
"""

from __future__ import annotations

from contextlib import suppress
from itertools import islice
from typing import TYPE_CHECKING

import trio

from zk.errors import ZkError
from zk.operations import CloseSession, Delete, DeleteContainer, Multi

if TYPE_CHECKING:
    from zk.database import Database

SESSIONS_PER_TURN = 20  # The sessions that expire before other tasks get a turn.
RETRY_S = 1.0  # The delay after a failed write.
EPHEMERALS_PER_TXN = 300  # The ephemerals that one transaction deletes.
CONTAINER_CHECK_INTERVAL_S = 60  # The interval of the check for containers and TTLs.


def monotonic_ms() -> int:
    """Return Trio's clock, which measures session timeouts and is virtual in tests."""
    return int(trio.current_time() * 1000)


class Expiry:
    def __init__(self, database: Database) -> None:
        self._database = database
        self._session_added = trio.Event()
        self._unfinished: list[int] = []  # Expired sessions that still own znodes.
        self._unfinished_added = trio.Event()

    def session_added(self) -> None:
        """Wake the expiry task, because a new session may expire before all others."""
        self._session_added.set()

    def start(self, nursery: trio.Nursery) -> None:
        """Start the tasks, which run until the nursery is cancelled."""
        nursery.start_soon(self._expire_sessions)
        nursery.start_soon(self._delete_remaining_ephemerals)
        nursery.start_soon(self._delete_expired_containers)

    async def _expire_sessions(self) -> None:
        while True:
            self._session_added = trio.Event()
            next_ms = self._database.sessions.next_expiry_ms()
            with trio.CancelScope() as scope:
                if next_ms is not None:
                    scope.deadline = next_ms / 1000 + 0.001
                await self._session_added.wait()
            if self._database.closed:
                return
            for session_id in self._database.sessions.expired(monotonic_ms(), SESSIONS_PER_TURN):
                with suppress(ZkError):  # On a full disk, `expired` returns it again later.
                    self._database.submit(CloseSession(EPHEMERALS_PER_TXN), session_id)
                    if session_id in self._database.tree.ephemerals:
                        self._unfinished.append(session_id)
                        self._unfinished_added.set()

    async def _delete_remaining_ephemerals(self) -> None:
        """Delete the remaining ephemerals of expired sessions, yielding between batches."""
        while True:
            await self._unfinished_added.wait()
            self._unfinished_added = trio.Event()
            while self._unfinished and not self._database.closed:
                session_id = self._unfinished[-1]
                try:
                    self._database.submit(CloseSession(EPHEMERALS_PER_TXN), session_id)
                except ZkError:  # The disk is full.
                    await trio.sleep(RETRY_S)
                if session_id not in self._database.tree.ephemerals:
                    self._unfinished.remove(session_id)
                await trio.lowlevel.checkpoint()

    def delete_ephemeral_batch(self, session_id: int) -> bool:
        """Delete one batch of a closing session's ephemerals, or return False if they fit into one batch.

        Raises:
            ZkError: The deletion failed.
        """
        owned = self._database.tree.ephemerals.get(session_id, ())
        if len(owned) <= EPHEMERALS_PER_TXN:
            return False
        batch = tuple([Delete(path) for path in islice(owned, EPHEMERALS_PER_TXN)])
        self._database.submit(Multi(batch), session_id)
        return True

    async def _delete_expired_containers(self) -> None:
        """Delete empty containers and expired TTL znodes periodically."""
        database = self._database
        while True:
            await trio.sleep(CONTAINER_CHECK_INTERVAL_S)
            if database.closed:
                continue
            for path in database.tree.expired_containers(database.now_ms()):
                with suppress(ZkError):  # It has a child again, or the disk is full.
                    database.submit(DeleteContainer(path), 0)
