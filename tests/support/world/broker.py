"""Create and run a broker on a host of the memory world.

`create_broker` is the only place that constructs one. Clusters and brokers with injected faults use it too.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from typing import Any

import trio

from pykbroker.assembly.broker import Broker
from pykbroker.config.broker import BrokerConfig
from pykbroker.config.paths import DataPaths
from pykbroker.core.cluster.image import EMPTY_MAP
from pykbroker.testing.simulated.client import Client
from pykbroker.testing.simulated.disk import MemoryDisk
from pykbroker.testing.simulated.world import Host
from tests.support.world.client import connect

PATHS = DataPaths(("/data/log",), "/data/zk")
METADATA_DIR = "/data/zk/"


def create_broker(
    host: Host, settings: Mapping[str, str] = EMPTY_MAP, paths: DataPaths = PATHS, **options: Any
) -> Broker:
    """Return a broker that has not started yet. By default it listens on port 9092 of its host.

    `options` are further keyword arguments of `Broker`.
    """
    config = BrokerConfig({"listeners": f"PLAINTEXT://{host.name}:9092", **settings})
    return Broker(config, paths, host.world, **options)


@asynccontextmanager
async def running_broker(
    host: Host, settings: Mapping[str, str] = EMPTY_MAP, paths: DataPaths = PATHS, **options: Any
) -> AsyncIterator[Broker]:
    """Start a broker, wait until it is ready, and shut it down cleanly at the end of the block."""
    broker, ready = create_broker(host, settings, paths, **options), trio.Event()
    async with trio.open_nursery() as nursery:
        nursery.start_soon(broker.run, ready.set)
        await ready.wait()
        yield broker
        broker.stop()


@asynccontextmanager
async def broker_client(
    host: Host, settings: Mapping[str, str] = EMPTY_MAP, paths: DataPaths = PATHS
) -> AsyncIterator[Client]:
    """Run a broker as `running_broker` does, and yield a client that is connected to it."""
    async with running_broker(host, settings, paths), await connect(host.owner, host.name) as client:
        yield client


def restore_metadata(host: Host, backup: MemoryDisk) -> None:
    """Kill the host and replace its metadata directory with that of `backup`. All other files stay."""
    kept = {path: data for path, data in host.disk.contents().items() if not path.startswith(METADATA_DIR)}
    restored = {path: data for path, data in backup.contents().items() if path.startswith(METADATA_DIR)}
    host.kill(MemoryDisk.from_contents(kept | restored))
