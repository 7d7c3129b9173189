"""A model test of the queue of woken fetches, and timestamp searches whose log changes under them."""

from __future__ import annotations

import errno
from dataclasses import dataclass
from pathlib import PurePosixPath
from unittest.mock import Mock

import pytest

from pykbroker.log.segments import timestamp_search
from pykbroker.log.segments.timestamp_search import TimestampSearch
from pykbroker.server.partitions import waiters
from pykbroker.server.partitions.offset_lookups import MAX_TIMESTAMP
from pykbroker.server.partitions.waiters import PartitionWaiters, RequestWaiter, WakeupQueue
from pykbroker.testing.simulated.disk import MemoryDisk
from pykbroker.testing.simulated.threads import InlineThreads
from tests.support.handlers.loop_monitor import monitor_loop
from tests.support.handlers.storage_broker import NOW_MS, StorageBroker, append_batch, topic
from tests.support.seeds import seeded_random

MAX_RUNNING = 2


@dataclass(eq=False)
class Fetch:
    waiter: RequestWaiter
    missing_bytes: int


def test_fetches_run_in_the_order_in_which_they_got_their_bytes(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(waiters, "MAX_RUNNING_FETCHES", MAX_RUNNING)
    rng, queue, partition = seeded_random(1), WakeupQueue(), Mock(waiters=PartitionWaiters())
    fetches: list[Fetch] = []
    woken: list[Fetch] = []
    for _ in range(2_000):
        if len(fetches) < 6:
            fetches.append(Fetch(RequestWaiter([partition], 3, queue), 3))
        fetch, step = rng.choice(fetches), rng.choice(("append", "append", "append", "rearm", "close"))
        if step == "append":
            fetch.waiter.appended(count := rng.randint(1, 3))
            fetch.missing_bytes -= count
            woken += [fetch] * (fetch.missing_bytes <= 0 and fetch not in woken)
        elif step == "close":
            fetch.waiter.close()
            fetches.remove(fetch)
            woken = [each for each in woken if each is not fetch]
        elif fetch in woken[:MAX_RUNNING]:
            fetch.missing_bytes = 2
            fetch.waiter.rearm(2)
            woken.remove(fetch)
        assert {each for each in fetches if each.waiter._state == waiters.RUNNING} == {*woken[:MAX_RUNNING]}
        assert [*partition.waiters.fetches[0]] == [each.waiter for each in fetches]


@pytest.mark.parametrize("timestamp", [MAX_TIMESTAMP, NOW_MS])
@pytest.mark.parametrize("event", ["nothing", "segment deleted", "topic deleted", "disk failed"])
async def test_search_starts_again_only_if_a_segment_was_removed(
    monkeypatch: pytest.MonkeyPatch, timestamp: int, event: str
) -> None:
    monkeypatch.setattr(timestamp_search, "MAX_INLINE_RECORDS", 0)
    broker = StorageBroker(PurePosixPath("/data"), files=MemoryDisk(), threads=InlineThreads())
    broker.set_topics(topic("t"))
    partition = broker.partition()
    for offset in range(3):
        partition.log.roll_segment(offset, NOW_MS)
        append_batch(partition, timestamp=(NOW_MS - 1, NOW_MS + 1, NOW_MS)[offset])

    def fail(*_: object) -> None:
        raise OSError(errno.EIO, "the disk has failed")

    def interfere_and_step(search: TimestampSearch) -> object:
        monkeypatch.setattr(TimestampSearch, "step", step)
        if event == "segment deleted":
            partition.log.increment_log_start_offset(2)
        elif event == "topic deleted":
            broker.delete_topics("t")
        elif event == "disk failed":
            monkeypatch.setattr(timestamp_search.BatchLookup, "run", fail)
        return step(search)

    step = TimestampSearch.step
    monkeypatch.setattr(TimestampSearch, "step", interfere_and_step)
    if event in ("nothing", "segment deleted"):
        found = await broker.replicas.searches.run(partition, timestamp)
        assert found == ((NOW_MS + 1, 1, 0) if event == "nothing" else (NOW_MS, 2, 0))
    else:
        with pytest.raises(OSError, match="closed" if event == "topic deleted" else "failed"):
            await broker.replicas.searches.run(partition, timestamp)
    assert partition.faults.unreadable_from == (0 if event == "disk failed" else None)


async def test_search_yields_to_other_tasks_before_it_starts_again(monkeypatch):
    broker = StorageBroker(PurePosixPath("/data"), files=MemoryDisk(), threads=InlineThreads())
    broker.set_topics(topic("t"))
    partition = broker.partition()
    log = partition.log
    for offset in range(4):
        log.roll_segment(offset, NOW_MS)
        append_batch(partition)

    def delete_oldest_segment_and_step(search):
        if len(log.segments) > 1:
            log.increment_log_start_offset(log.log_start_offset + 1)
        return step(search)

    step = TimestampSearch.step
    monkeypatch.setattr(TimestampSearch, "step", delete_oldest_segment_and_step)
    with monitor_loop(lambda: log.log_start_offset) as restarts:
        found = await broker.replicas.searches.run(partition, NOW_MS)
    assert found == (NOW_MS, 3, 0)
    assert restarts.max_per_iteration == 1
