"""Decorators that run an async test in a memory world, with or without a cluster.

    @on_cluster({"min.insync.replicas": "2"}, delay_s=0.001)
    async def test_record_is_replicated(cluster: Cluster) -> None:
        await cluster.create_topic("t")

    @in_world()
    async def test_broker_restarts(world: MemoryWorld) -> None:
        async with broker_client(world.host("a")) as client:  # See broker.py.
            await create_topic(client, "t")  # See client.py.

The parameters after the first are ordinary fixtures and parametrized values. A parameter named `seed` also
seeds the order in which the world runs its tasks.
"""

from __future__ import annotations

import inspect
import math
from collections.abc import Awaitable, Callable, Mapping
from functools import wraps
from typing import Any

import trio

from pykbroker.testing.simulated.world import MemoryWorld
from tests.support.seeds import seeded_world
from tests.support.world.cluster import Cluster

Delay = Callable[[str, str], float]
Test = Callable[..., Awaitable[None]]
NO_SETTINGS: Mapping[str, str] = {}


def in_world(
    delay_s: float = 0, delay: Delay | None = None, within_s: float = math.inf
) -> Callable[[Test], Any]:
    """Run a test with a `MemoryWorld` as its first argument.

    Args:
        delay_s: The network latency between any two hosts.
        delay: A function that returns the latency between two hosts, as in `MemoryNetwork`.
        within_s: The test's time limit, in virtual time.
    """
    if delay_s:
        delay = lambda start, end: delay_s  # noqa: E731

    def decorate(test: Test) -> Callable[..., None]:
        @wraps(test)
        def run(**given: Any) -> None:
            world = seeded_world(given.get("seed", 0), delay)

            async def main() -> None:
                with trio.fail_after(within_s):
                    await test(world, **given)

            world.run(main)

        signature = inspect.signature(test)
        run.__signature__ = signature.replace(parameters=[*signature.parameters.values()][1:])
        return run

    return decorate


def on_cluster(
    settings: Mapping[str, str] = NO_SETTINGS, *, brokers: int = 3, **world: Any
) -> Callable[[Test], Any]:
    """Run a test with a running `Cluster` as its first argument. `world` holds arguments of `in_world`."""

    def decorate(test: Test) -> Any:
        @wraps(test)
        async def run(world: MemoryWorld, **given: Any) -> None:
            async with Cluster.running(world, brokers, **settings) as cluster:
                await test(cluster, **given)

        return in_world(**world)(run)

    return decorate
