"""A single broker loses no acknowledged record in any sequence of shutdowns, kills and power cuts."""

from __future__ import annotations

import pytest
import trio

from tests.support.seeds import seeded_random, seeded_world
from tests.support.world.broker import broker_client, running_broker
from tests.support.world.client import connect, consume, create_topic, produce

TOPICS = ("t0", "t1", "t2")


@pytest.mark.slower(keep=2)
@pytest.mark.parametrize("seed", range(4))
def test_acknowledged_records_survive_random_restarts(seed: int) -> None:
    """Three producers write during six runs of the broker, each of which ends in one of the three ways."""
    rng = seeded_random(seed)
    world = seeded_world(seed, delay=lambda start, end: rng.uniform(0, 0.02))
    host = world.host("a")
    acknowledged: dict[str, dict[int, bytes]] = {topic: {} for topic in TOPICS}
    settings = {
        "log.flush.interval.messages": "1",
        "log.retention.ms": "-1",
        "log.segment.bytes": str(rng.choice([200, 1000, 1_000_000])),
        "log.flush.offset.checkpoint.interval.ms": str(rng.choice([500, 60_000])),
    }

    async def write(name: int) -> None:
        while True:
            try:
                async with await connect(world, "a") as client:
                    while True:
                        topic, value = rng.choice(TOPICS), f"{name} {trio.current_time()}".encode()
                        acknowledged[topic][await produce(client, topic, value)] = value
                        await trio.sleep(rng.uniform(0, 5))
            except (OSError, trio.BrokenResourceError):
                await trio.sleep(0.5)  # The broker is down.

    async def check() -> None:
        async with await connect(world, "a") as client:
            for topic in TOPICS:
                expected = dict(acknowledged[topic])
                found = dict(enumerate(await consume(client, topic)))
                assert {offset: found.get(offset) for offset in expected} == expected

    async def main() -> None:
        async with broker_client(host) as client:
            for topic in TOPICS:
                await create_topic(client, topic)
        async with trio.open_nursery() as nursery:
            for name in range(3):
                nursery.start_soon(write, name)
            for _ in range(6):
                async with running_broker(host, settings):
                    await check()
                    await trio.sleep(rng.uniform(1, 60))
                    how = rng.choice(["stop", "kill", "crash"])
                    if how == "kill":
                        host.kill()
                    elif how == "crash":
                        host.crash(rng)
            nursery.cancel_scope.cancel()

    world.run(main)
    assert sum(map(len, acknowledged.values())) > 50
