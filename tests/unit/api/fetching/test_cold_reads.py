"""Requests load cold records and indexes in worker threads, and return the same whether or not that works."""

from __future__ import annotations

import errno
import threading
from collections.abc import Coroutine
from types import SimpleNamespace

import pytest
import trio
import trio.testing

from pykbroker.api.fetching.reading import PARTITIONS_PER_STEP
from pykbroker.base.machine import page_cache
from pykbroker.base.machine.files import DiskFile, DiskFiles
from pykbroker.log.segments.segment import LogSegment
from pykbroker.server.partitions import cold_reads
from pykbroker.server.partitions.offset_lookups import MAX_TIMESTAMP
from tests.support.handlers.fetch_requests import fetch, fetch_topic, only_partition, partitions_of
from tests.support.handlers.storage_broker import StorageBroker, append_batch, topic, values
from tests.support.waiting import DEADLINE_S

VALUES = [b"%5000d" % number for number in range(30)]  # nine in each segment


@pytest.fixture
def broker(tmp_path, monkeypatch):
    """A restarted broker for which all records count as cold."""
    monkeypatch.setattr(page_cache, "IS_SUPPORTED", True)
    monkeypatch.setattr(page_cache, "is_cold", lambda file, positions: True)
    broker = StorageBroker(tmp_path, files=DiskFiles())
    broker.set_topics(topic("t", config={"segment.bytes": "50000"}))
    for number, value in enumerate(VALUES):
        append_batch(broker.partition(), value, timestamp=1000 + number)
    broker.restart()
    broker.partition()
    yield broker
    broker.log_dirs.abandon()


@pytest.fixture
def blocking_reads(broker, monkeypatch):
    """The reads on the event loop of bytes that no worker thread has read before."""
    loaded = set()
    blocking = []
    pread = DiskFile.pread

    def record(file, length, position):
        data = pread(file, length, position)
        if not trio.lowlevel.in_trio_run():
            loaded.add(data)
        elif not any(data in each for each in loaded):
            blocking.append((position, length))
        return data

    monkeypatch.setattr(DiskFile, "pread", record)
    return blocking


@pytest.mark.parametrize("max_bytes", [1, 12_000, 100_000])
async def test_event_loop_reads_only_loaded_records(broker, blocking_reads, max_bytes):
    found = VALUES[:4]
    while len(found) < 27:
        response = await fetch(broker, fetch_topic("t", 0, len(found), partition_max_bytes=max_bytes))
        found += values(only_partition(response).records)
    assert found == VALUES[:27]
    assert not blocking_reads


@pytest.mark.parametrize(("timestamp", "offset"), [(0, 0), (1013, 13), (MAX_TIMESTAMP, 29), (2000, None)])
async def test_search_reads_only_loaded_records(broker, blocking_reads, timestamp, offset):
    found = await broker.replicas.searches.run(broker.partition(), timestamp)
    assert (found and found.offset) == offset
    assert not blocking_reads


async def test_corrupt_index_is_rebuilt_in_a_thread_and_saved(broker, blocking_reads):
    index = broker.path / f"log0/t-0/{9:020}.index"
    content = index.read_bytes()
    index.write_bytes(b"\xff" * 16)
    response = await fetch(broker, fetch_topic("t", 0, 16))
    assert values(only_partition(response).records) == VALUES[16:18]
    assert index.read_bytes() == content
    assert not blocking_reads


async def test_indexes_are_not_adopted_after_an_append(broker):
    log = broker.partition().log
    (load,) = log.loads_for_read(29, 1000)
    load.run()
    append_batch(broker.partition(), b"new", timestamp=5000)
    load.end()
    assert log.segments.active.largest_timestamp() == 5000


async def test_reader_at_the_log_end_needs_no_load(broker):
    await fetch(broker, fetch_topic("t", 0, 29))
    append_batch(broker.partition(), b"new", timestamp=1030)
    assert not isinstance(fetch(broker, fetch_topic("t", 0, 30)), Coroutine)


async def test_failed_loads_change_no_result(broker, monkeypatch):
    def fail(*arguments):
        raise OSError(errno.EMFILE, "too many open files")

    monkeypatch.setattr(page_cache, "load", fail)
    monkeypatch.setattr(LogSegment, "adopt_indexes", fail)
    for _ in range(2):
        assert values(only_partition(await fetch(broker, fetch_topic("t"))).records) == VALUES[:9]


async def test_partitions_are_loaded_concurrently(broker, monkeypatch):
    threads = cold_reads.THREADS_PER_DIRECTORY
    count = threads * (PARTITIONS_PER_STEP // threads + 1)
    broker.set_topics(topic("wide", count))
    for index in range(count):
        append_batch(broker.partition("wide", index), b"v")
    barrier = threading.Barrier(threads)
    arrivals = []
    monkeypatch.setattr(page_cache, "load", lambda *arguments: arrivals.append(barrier.wait(DEADLINE_S)))
    response = await fetch(broker, *(fetch_topic("wide", index) for index in range(count)))
    assert [values(each.records) for each in partitions_of(response)] == [[b"v"]] * count
    assert len(arrivals) >= count


async def test_indexes_are_loaded_only_for_partitions_that_fit(broker):
    broker.set_topics(topic("wide", 10))
    for index in range(10):
        append_batch(broker.partition("wide", index), VALUES[0])
    broker.restart()
    segments = [broker.partition("wide", index).log.segments.active for index in range(10)]
    response = await fetch(broker, *(fetch_topic("wide", index) for index in range(10)), max_bytes=1000)
    assert len(partitions_of(response)) == 10
    assert [each.has_indexes for each in segments] == [True] + [False] * 9


async def test_wide_fetch_near_the_log_ends_loads_all_indexes_in_threads(broker, monkeypatch):
    broker.set_topics(topic("wide", 10))
    for index in range(10):
        for value in VALUES:
            append_batch(broker.partition("wide", index), value)
    broker.restart()
    for index in range(10):
        broker.partition("wide", index)
    on_event_loop = []
    load_indexes = LogSegment.load_indexes

    def record(segment):
        on_event_loop.append(trio.lowlevel.in_trio_run())
        load_indexes(segment)

    monkeypatch.setattr(LogSegment, "load_indexes", record)
    await fetch(broker, *(fetch_topic("wide", index, 29) for index in range(10)), max_bytes=200_000)
    assert on_event_loop == [False] * 10


async def test_hanging_load_counts_as_a_disk_failure(broker, monkeypatch, autojump_clock):
    async def hang(work, limiter):
        await trio.sleep_forever()

    monkeypatch.setattr(cold_reads, "run_abandonable", hang)
    failures = []
    broker.partition().faults.on_failure = lambda error: failures.append((trio.current_time(), error.errno))
    response = await fetch(broker, fetch_topic("t"))
    assert failures == [(18, errno.ETIMEDOUT)]
    assert values(only_partition(response).records) == VALUES[:9]


async def test_waiting_for_other_loads_is_no_disk_failure(broker, monkeypatch, autojump_clock):
    disk = trio.Lock()

    async def load_in_turn(work, limiter):
        async with disk:
            await trio.sleep(10)

    monkeypatch.setattr(cold_reads, "run_abandonable", load_in_turn)
    broker.set_topics(topic("wide", 4))
    partitions = [broker.partition("wide", index) for index in range(4)]
    for partition in partitions:
        append_batch(partition, b"v")
    await fetch(broker, *(fetch_topic("wide", index) for index in range(4)))
    assert trio.current_time() >= 40
    assert [each.faults.unreadable_from for each in partitions] == [None] * 4


@pytest.fixture
def one_second_read(broker, monkeypatch):
    async def load_for_a_second(work, limiter):
        await trio.sleep(1)

    monkeypatch.setattr(cold_reads, "run_abandonable", load_for_a_second)
    load = SimpleNamespace(run=None, poll_progress=lambda: True, size=1 << 20)
    (read,) = cold_reads.cold_reads(broker.partition(), 0, [load])
    return read


async def test_small_read_takes_turns_with_wide_ones(one_second_read, autojump_clock):
    reads = [one_second_read] * 40
    loader = cold_reads.ColdDataLoader(18_000)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(loader.load, reads)
        nursery.start_soon(loader.load, reads)
        await trio.sleep(0.5)
        await loader.load(reads[:1])
        assert trio.current_time() == 2
    assert trio.current_time() == 11  # The 81 loads kept all eight threads busy.


@pytest.mark.parametrize(("load_bytes", "turns"), [(10_000, 1), (1 << 20, 16)])
async def test_small_reads_do_not_starve_a_wide_one(one_second_read, autojump_clock, load_bytes, turns):
    one_second_read.load.size = load_bytes
    loader = cold_reads.ColdDataLoader(18_000)

    async def keep_reading():
        while True:
            await loader.load([one_second_read])

    async with trio.open_nursery() as nursery:
        for _ in range(16):
            nursery.start_soon(keep_reading)
        await loader.load([one_second_read] * 128)
        nursery.cancel_scope.cancel()
    # Its own loads take 16 s, and the others at most 2 s in each of its turns.
    assert trio.current_time() <= 16 + 2 * turns


async def test_readers_of_a_segment_share_one_rebuild(broker, monkeypatch):
    (broker.path / f"log0/t-0/{0:020}.index").write_bytes(b"\xff" * 16)
    loaded = []
    load = LogSegment.load_indexes
    monkeypatch.setattr(LogSegment, "load_indexes", lambda segment: loaded.append(load(segment)))
    async with trio.open_nursery() as nursery:
        for _ in range(4):
            nursery.start_soon(fetch, broker, fetch_topic("t"))
    assert len(loaded) == 1


@pytest.mark.parametrize("pauses_s", [[60], [5] * 4], ids=["one pause", "slow reads"])
async def test_slow_rebuild_or_load_is_no_disk_failure(broker, monkeypatch, autojump_clock, pauses_s):
    monkeypatch.setattr(page_cache, "READ_BYTES", 5000)
    autojump_clock.autojump_threshold = float("inf")
    (broker.path / f"log0/t-0/{0:020}.index").write_bytes(b"\xff" * 16)
    pread = DiskFile.pread

    async def pause():
        for seconds in pauses_s:
            autojump_clock.jump(seconds)
            await trio.testing.wait_all_tasks_blocked()

    def slow_pread(file, length, position):
        if not trio.lowlevel.in_trio_run() and position:
            trio.from_thread.run(pause)
        return pread(file, length, position)

    monkeypatch.setattr(DiskFile, "pread", slow_pread)
    monkeypatch.setattr(cold_reads, "HANDOVER_S", 0)
    await fetch(broker, fetch_topic("t"))
    assert broker.partition().faults.unreadable_from is None
