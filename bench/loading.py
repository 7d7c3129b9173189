"""Measure how long a restarted broker loads transactions or offsets, and the latency of other requests meanwhile.

    python bench/loading.py [--ids 100000] [--transactions 1]
    python bench/loading.py --commits 1000000 [--compacted]

Each transaction leaves four records in __transaction_state; compaction leaves one per ID. The commits come from one
group and cycle through 100 partitions. The records are written directly to the log files, and the measured start
follows a clean shutdown.
"""

from __future__ import annotations

import argparse
import tempfile
import time
from collections.abc import Awaitable, Callable, Iterator
from contextlib import suppress
from pathlib import Path

import trio
from procfs import CpuMeter

from pykbroker.base.machine.world import real_world
from pykbroker.core.cluster.placement import partition_of
from pykbroker.core.coordinator_machine import Producer
from pykbroker.core.groups.records import OffsetRecord, StoredOffset, encode_offset
from pykbroker.core.transactions import records
from pykbroker.core.transactions.records import Transaction
from pykbroker.core.transactions.states import TxnState
from pykbroker.server.upkeep.log_cleaner import MAX_INTERNAL_ACTIVE_BYTES
from pykbroker.testing.simulated.client import Client
from pykbroker_conformance.harness.process import PykbrokerProcess
from wire.messages.offset_fetch import OffsetFetchRequestTopic
from wire.records.record import Record, build_batch

TOPIC, OFFSETS_TOPIC = "__transaction_state", "__consumer_offsets"
PARTITIONS = 50
GROUP, COMMITTED = "group", 100
HISTORY = (TxnState.EMPTY, TxnState.ONGOING, TxnState.PREPARE_COMMIT, TxnState.COMPLETE_COMMIT)


async def connect(bootstrap: str) -> Client:
    host, _, port = bootstrap.rpartition(":")
    return await Client.connect(real_world().network, host, int(port))


async def make_topic(bootstrap: str, key_type: int) -> None:
    async with await connect(bootstrap) as client:
        while True:
            response = await client.request(
                "FindCoordinator", 4, key_type=key_type, coordinator_keys=["first"]
            )
            if not response.coordinators[0].error_code:
                return
            await trio.sleep(0.01)


def history(number: int, transactions: int) -> Iterator[Transaction]:
    """Yield the stored states of one transactional ID."""
    now_ms = int(time.time() * 1000)
    for epoch in range(max(1, transactions)):
        for state in HISTORY if transactions else HISTORY[-1:]:
            partitions = [("topic", number % 10)] if state in HISTORY[1:3] else []
            yield Transaction(
                f"id-{number}", Producer(number, epoch), 60_000, state, frozenset(partitions), now_ms, now_ms
            )


def fill_transactions(log_dir: Path, ids: int, transactions: int) -> int:
    """Write a stopped broker's transaction logs, and return the number of records."""
    folders = [log_dir / f"{TOPIC}-{index}" for index in range(PARTITIONS)]
    for folder in folders:
        folder.mkdir(exist_ok=True)
    files = [open(folder / f"{0:020}.log", "wb") for folder in folders]  # noqa: SIM115
    ends = [0] * PARTITIONS
    for number in range(ids):
        index = partition_of(f"id-{number}", PARTITIONS)
        for each in history(number, transactions):
            record = Record(0, each.updated_ms, *records.encode(each))
            files[index].write(build_batch([record], base_offset=ends[index], leader_epoch=0))
            ends[index] += 1
    for file in files:
        file.close()
    return sum(ends)


def fill_offsets(log_dir: Path, commits: int) -> int:
    """Write one group's offset commits, and return the number of records."""
    folder = log_dir / f"{OFFSETS_TOPIC}-{partition_of(GROUP, PARTITIONS)}"
    folder.mkdir(exist_ok=True)
    now_ms = int(time.time() * 1000)
    with open(folder / f"{0:020}.log", "wb") as file:
        for number in range(commits):
            stored = StoredOffset(number, -1, "", now_ms)
            row = encode_offset(OffsetRecord(GROUP, "topic", number % COMMITTED, stored))
            file.write(build_batch([Record(0, now_ms, *row)], base_offset=number, leader_epoch=0))
    return commits


def wait_compacted(log_dir: Path) -> None:
    """Wait until the log cleaner has shrunk every oversized segment."""
    while True:
        with suppress(FileNotFoundError):  # A segment was just deleted.
            if all(
                file.stat().st_size <= MAX_INTERNAL_ACTIVE_BYTES
                for file in log_dir.glob(f"{OFFSETS_TOPIC}-*/*.log")
            ):
                return
        time.sleep(0.1)


async def has_transactions(client: Client) -> bool:
    return not (await client.request("ListTransactions", state_filters=["Ongoing"])).error_code


async def has_offsets(client: Client) -> bool:
    topic = OffsetFetchRequestTopic(name="topic", partition_indexes=[COMMITTED - 1])
    return not (await client.request("OffsetFetch", 5, group_id=GROUP, topics=[topic])).error_code


async def measure_loading(
    bootstrap: str, is_loaded: Callable[[Client], Awaitable[bool]]
) -> tuple[float, list[float]]:
    """Return the seconds until loading has finished, and the sorted latencies of other requests."""
    began = trio.current_time()
    latencies: list[float] = []

    async def poll_metadata() -> None:
        async with await connect(bootstrap) as client:
            while True:
                sent_at = trio.current_time()
                await client.request("Metadata", topics=None)
                latencies.append(trio.current_time() - sent_at)
                await trio.sleep(0.002)

    async with trio.open_nursery() as nursery, await connect(bootstrap) as client:
        nursery.start_soon(poll_metadata)
        while not await is_loaded(client):  # noqa: ASYNC110
            await trio.sleep(0.02)
        elapsed_s = trio.current_time() - began
        nursery.cancel_scope.cancel()
    return elapsed_s, sorted(latencies)


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--ids", type=int, default=100_000)
    parser.add_argument("--transactions", type=int, default=1, help="per ID; 0 simulates a compacted log")
    parser.add_argument("--commits", type=int, help="load this many offset commits instead")
    parser.add_argument("--compacted", action="store_true", help="with --commits: compact the log first")
    arguments = parser.parse_args()
    is_loaded = has_transactions if arguments.commits is None else has_offsets
    with tempfile.TemporaryDirectory() as folder:
        broker = PykbrokerProcess(Path(folder))
        broker.start()
        trio.run(make_topic, broker.bootstrap, int(arguments.commits is None))
        broker.stop()
        log_dir = broker.data_dir / "log"
        if arguments.commits is None:
            what, count = (
                f"{arguments.ids} transactional ids",
                fill_transactions(log_dir, arguments.ids, arguments.transactions),
            )
        else:
            what, count = f"{COMMITTED} offsets", fill_offsets(log_dir, arguments.commits)
        if arguments.compacted:
            broker.settings["log.cleaner.backoff.ms"] = "100"
        broker.start()  # Recover the logs, which have no checkpoint.
        if arguments.compacted:
            wait_compacted(log_dir)
        broker.stop()
        started = time.perf_counter()
        broker.start()
        ready_s = time.perf_counter() - started
        meter = CpuMeter(broker.pid)
        try:
            took_s, latencies = trio.run(measure_loading, broker.bootstrap, is_loaded)
            cpu_us = meter.us_per(count)
        finally:
            broker.close()
    print(
        f"{what}, {count} records: ready after {ready_s:.2f} s, all loaded {took_s:.2f} s later, "
        f"CPU {cpu_us:.1f} us per record"
    )
    if latencies:
        median, longest = 1e3 * latencies[len(latencies) // 2], 1e3 * latencies[-1]
        print(f"Metadata latency meanwhile: p50 {median:.1f} ms, maximum {longest:.1f} ms")


if __name__ == "__main__":
    main()
