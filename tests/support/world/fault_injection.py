"""Run a test against an in-memory broker with fault injection and request recording.

The broker uses virtual time, so an injected delay of a day takes no real time.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from typing import Any

from pykbroker.api.security.authorization import authorization_wrapper
from pykbroker.api.security.client_authorizer import ClientAuthorizer
from pykbroker.assembly.broker import Broker
from pykbroker.core.cluster.image import EMPTY_MAP
from pykbroker.testing.broker import TEST_DEFAULTS
from pykbroker.testing.fault_injection.faults import Faults
from pykbroker.testing.requests import Requests
from pykbroker.testing.simulated.client import Client
from pykbroker.testing.simulated.world import MemoryWorld
from tests.support.seeds import seeded_world
from tests.support.world.broker import running_broker
from tests.support.world.client import batch_of, connect, create_topic, fetch, topic_data

TOPICS = ("orders", "others")
HOST = "b"


class BrokerWithFaults:
    """A running broker that has the topics in `TOPICS`, with its `faults` and its recorded `requests`."""

    broker: Broker

    def __init__(self, world: MemoryWorld) -> None:
        self._world = world
        self.requests = Requests()
        self.faults = Faults(self.requests)

    async def connect(self, client_id: str = "test") -> Client:
        return await connect(self._world, HOST, client_id)

    async def request(self, api: str, version: int | None = None, /, **fields: Any) -> Any:
        """Send one request over a new connection."""
        async with await self.connect() as client:
            return await client.request(api, version, **fields)

    async def produce(self, *topics: str, version: int = 9, acks: int = -1) -> dict[str, int]:
        """Write one record to partition 0 of each topic in one request, and return the error codes."""
        data = [topic_data(topic, batch_of(b"value")) for topic in topics]
        response = await self.request("Produce", version, acks=acks, timeout_ms=1000, topic_data=data)
        return {topic.name: topic.partition_responses[0].error_code for topic in response.responses}

    async def fetch(self, topic: str) -> Any:
        """Fetch partition 0 from offset 0, and return the partition's response."""
        async with await self.connect() as client:
            return await fetch(client, topic)

    async def high_watermark(self, topic: str) -> int:
        return int((await self.fetch(topic)).high_watermark)


def run_with_faults(
    main: Callable[[BrokerWithFaults], Awaitable[None]],
    authorizer: ClientAuthorizer | None = None,
    settings: Mapping[str, str] = EMPTY_MAP,
) -> None:
    """Run `main` while a broker is running. Faults apply only to requests that `authorizer` allows."""
    world = seeded_world()
    target = BrokerWithFaults(world)
    all_settings = {"log.retention.ms": "-1", **TEST_DEFAULTS, **settings}
    wrappers = [target.faults.wrap_handler]
    if authorizer is not None:
        wrappers.append(authorization_wrapper(authorizer))

    async def run() -> None:
        async with running_broker(world.host(HOST), all_settings, wrappers=wrappers) as target.broker:
            target.broker.security.client_authorizer = authorizer  # The settings configure none.
            async with await target.connect() as client:
                for topic in TOPICS:
                    await create_topic(client, topic)
            target.requests.clear()
            await main(target)
            target.faults.clear()

    world.run(run)
