"""The probes and metrics of a single broker whose disk fails, is slow or hangs."""

from __future__ import annotations

import errno
from typing import Any
from unittest.mock import Mock

import pytest
import trio

from pykbroker.log.flushing.flush import FlushJob
from pykbroker.server.partitions.flush_watchdog import MIN_BLIND_TIMEOUT_S
from pykbroker.testing.simulated.disk import MemoryFile, failure
from pykbroker.testing.simulated.threads import InlineThreads
from pykbroker.testing.simulated.world import MemoryWorld
from tests.support.scraping import PORT, get, scrape
from tests.support.world.broker import running_broker
from tests.support.world.client import connect, create_topic, produce, send_batch
from tests.support.world.decorators import in_world
from wire.errors import ErrorCode
from wire.records.record import Record, build_batch

METRICS_PORT = {"pykbroker.metrics.listen": f"b0:{PORT}"}
REJECTING = "pykbroker_logs_rejecting_writes"
FLUSH_RUNNING = "pykbroker_disk_flush_running_seconds"
HANGING = "pykbroker_disk_hanging"
BATCH = build_batch([Record(0, 1000, None, b"value")])


async def failing_probes(world: MemoryWorld) -> dict[str, str]:
    """Return the text of each probe that fails."""
    network = world.host("client").world.network
    pages = {path: await get(network, "b0", path) for path in ("/live", "/ready", "/in-sync", "/health")}
    return {path: page.text.strip() for path, page in pages.items() if page.status != 200}


async def metric(world: MemoryWorld, name: str, **labels: str) -> float:
    return (await scrape(world.host("client").world.network, "b0")).value(name, **labels)


@in_world()
async def test_health_fails_after_a_failed_flush_until_the_log_is_gone(world: MemoryWorld) -> None:
    host = world.host("b0")
    async with running_broker(host, METRICS_PORT) as broker, await connect(world, "b0") as client:
        await create_topic(client, "orders")
        await produce(client, "orders", b"one")
        assert await failing_probes(world) == {}
        assert await metric(world, REJECTING) == 0

        partition = broker.replicas.partition("orders", 0)
        partition.log.append(BATCH, 0, 1000)
        host.disk.fsync_fails = True
        with pytest.raises(OSError, match="Input/output"):
            await broker.replicas.flusher.flush(partition)
        host.disk.fsync_fails = False

        assert await failing_probes(world) == {
            "/health": "logs of this broker that reject writes: 1, such as orders-0 ([Errno 5] Input/output error);"
            " repair the disk, and then restart the broker"
        }
        assert await metric(world, REJECTING) == 1

        await client.request("DeleteTopics", 5, topic_names=["orders"], timeout_ms=10_000)
        assert await failing_probes(world) == {}


@in_world()
async def test_health_fails_while_a_read_only_disk_rejects_appends(world: MemoryWorld) -> None:
    async with running_broker(world.host("b0"), METRICS_PORT), await connect(world, "b0") as client:
        await create_topic(client, "orders")
        await produce(client, "orders", b"one")

        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(MemoryFile, "pwritev", Mock(side_effect=failure(errno.EROFS)))
            assert (await send_batch(client, "orders", BATCH)).error_code == ErrorCode.KAFKA_STORAGE_ERROR
        assert "such as orders-0" in (await failing_probes(world))["/health"]

        await produce(client, "orders", b"two")
        assert await failing_probes(world) == {}


@in_world()
async def test_hanging_flush_fails_health_and_in_sync_but_a_slow_one_does_not(world: MemoryWorld) -> None:
    released = trio.Event()
    run = InlineThreads.run

    async def hang_in_flushes(threads: InlineThreads, work: Any, *arguments: Any, **options: Any) -> Any:
        if isinstance(getattr(work, "__self__", None), FlushJob):
            await released.wait()
        return await run(threads, work, *arguments, **options)

    async with running_broker(world.host("b0"), METRICS_PORT) as broker, await connect(world, "b0") as client:
        await create_topic(client, "orders")
        await produce(client, "orders", b"one")
        partition = broker.replicas.partition("orders", 0)
        partition.log.append(BATCH, 0, 1000)

        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(InlineThreads, "run", hang_in_flushes)
            async with trio.open_nursery() as nursery:
                nursery.start_soon(broker.replicas.flusher.flush, partition)
                await trio.sleep(MIN_BLIND_TIMEOUT_S - 5)  # The time is virtual.
                while_slow = await failing_probes(world)
                await trio.sleep(20)
                while_hanging = await failing_probes(world)
                running_s = await metric(world, FLUSH_RUNNING, path="/data/log")
                hanging = await metric(world, HANGING, path="/data/log")
                released.set()

        assert while_slow == {}
        assert [*while_hanging] == ["/in-sync", "/health"]
        assert while_hanging["/health"].startswith("log directory /data/log of this broker hangs")
        assert running_s > MIN_BLIND_TIMEOUT_S
        assert hanging == 1
        assert await failing_probes(world) == {}
        assert await metric(world, FLUSH_RUNNING, path="/data/log") == 0
        assert await metric(world, HANGING, path="/data/log") == 0


@in_world()
async def test_log_that_cannot_be_opened_on_a_full_disk_needs_no_restart(world: MemoryWorld) -> None:
    async with running_broker(world.host("b0"), METRICS_PORT) as broker, await connect(world, "b0") as client:
        await create_topic(client, "orders")
        await produce(client, "orders", b"one")
        broker.log_dirs.offline["orders", 0] = failure(errno.ENOSPC)
        assert (await failing_probes(world))["/health"].endswith("; free some space")
