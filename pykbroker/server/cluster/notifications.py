"""Change notifications, which tell brokers that configs, ACLs or delegation tokens have changed.

The transaction that changes a znode also creates a sequential znode that names it. Every broker watches the parent of
these notifications, and reads the znodes that they name. Reading does not consume a notification: each broker processes
those after the last one it has seen, and writers purge those that are 15 minutes older than the newest. Only the server's
timestamps are compared, because a broker with a skewed clock could purge notifications that others have not read.

Kafka counterpart: ZkNodeChangeNotificationListener.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from itertools import islice

import trio

from pykbroker.base.machine.clock import Clock
from pykbroker.server.cluster.image_loading import children
from pykbroker.server.cluster.pipelined import map_concurrently
from pykbroker.server.cluster.watches import OneShotWatch
from zk.errors import ZkError
from zk.operations import Create, Delete, Step
from zk.store import Store

RETENTION_MS = 15 * 60 * 1000
PURGE_BATCH_SIZE = 100
PURGE_INTERVAL_MS = 60_000
# A listing of many notifications is followed by a pause.
MANY = 500
PAUSE_S_PER_NAME = 5e-6
DIGITS = 10  # in the suffix of a sequential znode


class Notifications:
    """The notifications of one kind. `prefix` is their path without the sequence number."""

    def __init__(self, store: Store, prefix: str, clock: Clock) -> None:
        self.store = store
        self.prefix = prefix
        self._clock = clock
        self._purged_ms = 0  # when the last purge left nothing expired

    @property
    def directory(self) -> str:
        return self.prefix.rpartition("/")[0]

    def create(self, data: bytes) -> Step:
        return Create(self.prefix, data, sequential=True)

    async def watch(self, handle: Callable[[Sequence[str]], Awaitable[None]]) -> None:
        """Pass the paths of all existing notifications to `handle` in order, and then of new ones, until cancelled."""
        seen = ""
        while True:
            changed = OneShotWatch()
            names, _ = await self.store.children(self.directory, changed)
            new_names = sorted(name for name in names if name > seen and self.is_notification(name))
            await handle([f"{self.directory}/{name}" for name in new_names])
            seen = max([seen, *new_names])
            if len(names) > MANY:  # Otherwise a burst of changes would take quadratic time.
                await trio.sleep(len(names) * PAUSE_S_PER_NAME)
            await changed.wait()

    async def purge(self) -> None:
        """Delete expired notifications before a change. This is rate-limited: with a remote store it outlasts the change."""
        if abs(self._clock.now_ms() - self._purged_ms) < PURGE_INTERVAL_MS:
            return
        with suppress(ZkError):  # Another broker may be purging too.
            outdated = await self.expired_deletes()
            if outdated:
                await self.store.multi(outdated)
            if len(outdated) < PURGE_BATCH_SIZE:
                self._purged_ms = self._clock.now_ms()

    async def expired_deletes(self) -> list[Step]:
        """Return the deletes for the oldest notifications that every broker must have seen."""
        names = await children(self.store, self.directory)  # There can be thousands.
        last = next(filter(self.is_notification, reversed(names)), None)
        if last is None:
            return []
        paths = [
            f"{self.directory}/{name}"
            for name in islice(filter(self.is_notification, names), PURGE_BATCH_SIZE)
        ]
        oldest, latest = await map_concurrently([paths[0], f"{self.directory}/{last}"], self.store.exists)
        oldest_ms = 0 if latest is None else latest.ctime - RETENTION_MS
        if oldest is None or oldest.ctime >= oldest_ms:
            return []
        stats = zip(paths, await map_concurrently(paths, self.store.exists), strict=True)
        return [
            Delete(path)
            for path, stat in stats
            if stat is not None and stat.ctime < oldest_ms and not stat.num_children
        ]

    def is_notification(self, name: str) -> bool:
        """Return whether a child is named like a notification. Any other name could sort last and hide real ones."""
        number = f"{self.directory}/{name}".removeprefix(self.prefix)
        return len(number) == DIGITS and number.isascii() and number.isdecimal()
