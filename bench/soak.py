"""One broker under a steady load for an hour: does its memory stay flat, and how long do others wait?

    python bench/soak.py                             100,000 messages of 100 bytes a second, for 60 minutes
    python bench/soak.py --minutes 5 --rate 50000

An idempotent producer writes half of the messages to a topic that retention keeps at 768 MiB, and half to a compacted one
with 100,000 keys. A group reads both and commits. A bystander produces one record and fetches it, 100 times a second. Its
waits are those of the wall clock, and mean something only on a machine that does nothing else.

Each row of the table is a twelfth of the time.
"""

from __future__ import annotations

import argparse
import multiprocessing
import os
import sys
import time
from collections.abc import Iterator
from contextlib import suppress
from multiprocessing.sharedctypes import Synchronized
from pathlib import Path

from attacks import OTHERS, Client, messages, request, small_batch
from confluent_kafka import Consumer, Producer
from confluent_kafka.admin import AdminClient, NewTopic
from procfs import cpu_s, resident_mb

from pykbroker_conformance.harness import rawwire
from pykbroker_conformance.harness.process import PykbrokerProcess

MIB = 1 << 20
PARTITIONS, KEYS, ROWS = 3, 100_000, 12
TOPICS = {
    "events": {"retention.bytes": 256 * MIB, "segment.bytes": 64 * MIB},
    "table": {"cleanup.policy": "compact", "segment.bytes": 64 * MIB},
    OTHERS: {},
}
SETTINGS = {"log.retention.check.interval.ms": "10000"}
TICK_S = 0.01


def make_topics(bootstrap: str) -> None:
    admin = AdminClient({"bootstrap.servers": bootstrap})
    topics = [NewTopic(name, PARTITIONS, 1, config=config) for name, config in TOPICS.items()]
    for made in admin.create_topics(topics).values():
        made.result(30)


def write(bootstrap: str, rate: int, written: Synchronized[int]) -> None:
    """Until it is killed. It ends by itself only if a record is refused."""

    def refused(error: object, _message: object) -> None:
        sys.exit(f"a record was refused: {error}")

    producer = Producer(
        {
            "bootstrap.servers": bootstrap,
            "enable.idempotence": True,
            "delivery.report.only.error": True,
            "on_delivery": refused,
        }
    )
    value, keys = os.urandom(100), [b"key-%d" % number for number in range(KEYS)]
    begin, pairs = time.monotonic(), 0
    while True:
        with suppress(BufferError):  # the broker is behind, which the rate in the table shows
            for _ in range(int((time.monotonic() - begin) * rate / 2) - pairs):
                producer.produce("events", value, None, pairs % PARTITIONS)
                producer.produce("table", value, keys[pairs % KEYS])
                pairs += 1
        written.value = 2 * pairs
        producer.poll(TICK_S)


def read(bootstrap: str, got: Synchronized[int]) -> None:
    """Until it is killed."""
    consumer = Consumer({"bootstrap.servers": bootstrap, "group.id": "soak", "auto.offset.reset": "earliest"})
    consumer.subscribe(["events", "table"])
    while True:
        got.value += len(consumer.consume(5_000, 0.1))


def waits_ms(bootstrap: str) -> Iterator[float]:
    """Of the bystander, for each of its requests."""
    client, names = Client(bootstrap), messages("Fetch")
    for offset in range(sys.maxsize):
        rows = [names.FetchPartition(partition=0, fetch_offset=offset, partition_max_bytes=1000)]
        fetch = request("Fetch", 4, max_wait_ms=0, topics=[names.FetchTopic(topic=OTHERS, partitions=rows)])
        for frame in (rawwire.produce_request(0, OTHERS, small_batch()), fetch):
            begin = time.perf_counter()
            client.sock.sendall(frame)
            rawwire.read_frame(client.sock)
            yield (time.perf_counter() - begin) * 1e3
        time.sleep(TICK_S)


def disk_mb(folder: Path, topic: str) -> float:
    total = 0
    for file in folder.glob(f"**/{topic}-*/*.log"):
        with suppress(FileNotFoundError):
            total += file.stat().st_size
    return total / 1e6


def percentiles(waits: list[float]) -> str:
    ordered = sorted(waits)
    return " | ".join(f"{ordered[int((len(ordered) - 1) * share)]:.1f}" for share in (0.5, 0.999, 1.0))


def watch(broker: PykbrokerProcess, minutes: float, counts: list[Synchronized[int]]) -> None:
    """Prints the table. counts: of the messages that are written, and of those that are read."""
    print(
        "| minute | written/s | read/s | CPU % | memory MB | events MB | table MB | wait: median ms | 99.9 % | worst |"
    )
    print("|---" * 10 + "|")
    row_s, bystander, all_waits = minutes * 60 / ROWS, waits_ms(broker.bootstrap), []
    for row in range(1, ROWS + 1):
        before, cpu_before_s = [each.value for each in counts], cpu_s(broker.pid) or 0.0
        end, waits = time.monotonic() + row_s, []
        while time.monotonic() < end:
            waits.append(next(bystander))
        all_waits += waits
        figures = [
            *((each.value - then) / row_s for each, then in zip(counts, before, strict=True)),
            ((cpu_s(broker.pid) or 0.0) - cpu_before_s) / row_s * 100,
            resident_mb(broker.pid),
            *(disk_mb(broker.data_dir, topic) for topic in ("events", "table")),
        ]
        cells = " | ".join(f"{each:,.0f}" for each in figures)
        print(f"| {row * row_s / 60:.3g} | {cells} | {percentiles(waits)} |", flush=True)
    print(f"| all | | | | | | | {percentiles(all_waits)} |")


def main() -> int:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--minutes", type=float, default=60)
    parser.add_argument("--rate", type=int, default=100_000, help="messages a second")
    arguments = parser.parse_args()
    fresh = multiprocessing.get_context("spawn")  # librdkafka's threads do not survive a fork
    written, got = fresh.Value("q"), fresh.Value("q")
    with PykbrokerProcess(settings=SETTINGS) as broker:
        make_topics(broker.bootstrap)
        clients = [
            fresh.Process(target=write, args=(broker.bootstrap, arguments.rate, written), daemon=True),
            fresh.Process(target=read, args=(broker.bootstrap, got), daemon=True),
        ]
        for each in clients:
            each.start()
        watch(broker, arguments.minutes, [written, got])
        have_lasted = all(each.is_alive() for each in clients)
        for each in clients:
            each.kill()
    return 0 if have_lasted else 1


if __name__ == "__main__":
    sys.exit(main())
