"""Model test of `flush.messages` with concurrent producers and a slow disk."""

from __future__ import annotations

from pathlib import PurePosixPath

import pytest
import trio

from pykbroker.testing.simulated.disk import MemoryDisk
from pykbroker.testing.simulated.threads import InlineThreads
from tests.support.clocks import TrioClock
from tests.support.handlers.storage_broker import StorageBroker, append_batch, topic
from tests.support.seeds import seeded_random

FLUSH_S = 1.0


@pytest.mark.parametrize("flush_messages", [1, 2, 5])
@pytest.mark.parametrize("acks", [1, -1])
async def test_producer_waits_for_a_flush_exactly_if_too_many_records_are_unflushed(
    autojump_clock: object, flush_messages: int, acks: int
) -> None:
    rng, threads = seeded_random(flush_messages), InlineThreads(lambda: FLUSH_S)
    broker = StorageBroker(PurePosixPath("/data"), files=MemoryDisk(), clock=TrioClock(), threads=threads)
    broker.set_topics(topic("t", config={"flush.messages": str(flush_messages)}))
    partition = broker.partition()
    log, waits = partition.log, []

    async def produce() -> None:
        start, end = trio.current_time(), append_batch(partition) + 1
        must_wait = end - log.recovery_point >= flush_messages
        assert partition.needs_flush == must_wait
        assert partition.may_acknowledge(partition.log_end_offset) != must_wait
        assert (partition.high_watermark < end) == must_wait
        await (partition.wait_high_watermark(end) if acks == -1 else partition.wait_flushed(end))
        assert end - log.recovery_point < flush_messages
        waits.append(trio.current_time() - start)
        # It waits for the flush in progress and for one that covers its record, but not for those of later producers.
        assert waits[-1] <= 2 * FLUSH_S * must_wait

    async with trio.open_nursery() as nursery:
        for _ in range(80):
            nursery.start_soon(produce)
            await trio.sleep(rng.choice((0, 0.125, 0.375, 3)))
    assert partition.high_watermark == 80
    assert max(waits) >= FLUSH_S
    assert broker.replicas.flusher.is_idle
