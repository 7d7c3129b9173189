"""Helpers for watching the metadata store."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from contextlib import suppress

import trio

from pykbroker.base.program_log import get_logger
from pykbroker.core.cluster.stored_json import MalformedZnode
from pykbroker.errors import ApiError
from zk.data import WatchEvent
from zk.errors import NoNode, ZkError
from zk.store import Store

logger = get_logger(__name__)

RETRY_S = 0.5


class OneShotWatch:
    """A one-shot watch callback that a task can wait for."""

    def __init__(self) -> None:
        self._event = trio.Event()

    def __call__(self, _event: WatchEvent) -> None:
        self._event.set()

    async def wait(self) -> None:
        await self._event.wait()


async def consume_children(
    store: Store, directory: str, handle: Callable[[str, bytes | None], Awaitable[object]]
) -> None:
    """Pass the path and data of each child of `directory` to `handle`, and then delete the child. Run until cancelled.

    A malformed child is deleted too. After any other failure, the child is retried.
    """
    while True:
        changed = OneShotWatch()
        try:
            for name in (await store.children(directory, changed))[0]:
                path = f"{directory}/{name}"
                with suppress(NoNode):
                    data, _ = await store.get(path)
                    try:
                        await handle(path, data)
                    except MalformedZnode as error:
                        logger.warning("Skipping a malformed notification: %s", error)
                    await store.delete(path)
        except (ZkError, ApiError) as error:
            logger.debug("Failed to process %s; retrying: %s", directory, error)
            await trio.sleep(RETRY_S)
            continue
        await changed.wait()
