"""Concurrent requests to the metadata store.

Each request to a remote store takes a round trip, so 10,000 sequential requests take 20 seconds at 2 ms. Many are
therefore in flight at once. Their number is bounded, because each response can be a megabyte. An embedded store
responds immediately, and then one task does all the work.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from typing import TypeVar

import trio

Item = TypeVar("Item")
Result = TypeVar("Result")

MAX_IN_FLIGHT = 256
REQUESTS_PER_YIELD = 64  # Yield to other tasks this often, even if no request blocks.


async def map_concurrently(
    items: Sequence[Item], request: Callable[[Item], Awaitable[Result]], max_in_flight: int = MAX_IN_FLIGHT
) -> list[Result]:
    """Call `request` for each item concurrently, and return the results in the order of the items.

    The first exception cancels the calls in flight and is raised.
    """
    if len(items) < 2:
        return [await request(item) for item in items]
    results: dict[int, Result] = {}
    numbered = iter(enumerate(items))
    started = 0
    failures: list[Exception] = []

    async def work() -> None:
        nonlocal started
        for number, item in numbered:
            started += 1
            if started % REQUESTS_PER_YIELD == 0:
                await trio.lowlevel.checkpoint()
            try:
                results[number] = await request(item)
            except Exception as error:
                failures.append(error)
                nursery.cancel_scope.cancel()
                return

    async with trio.open_nursery() as nursery:
        for _ in range(max_in_flight):
            if started == len(items):
                break
            nursery.start_soon(work)
            await trio.lowlevel.checkpoint()
    if failures:
        raise failures[0]
    return [results[number] for number in range(len(items))]
