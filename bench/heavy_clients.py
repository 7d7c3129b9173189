"""Run well-behaved clients that together need several times a memory limit of 128 MiB.

    python bench/heavy_clients.py                   five minutes
    python bench/heavy_clients.py --seconds 30 --stalled 100

Each confluent-kafka producer sends records of 1 to 30 MB, one at a time and without idempotence, so that a closed connection
would cause a duplicate. The consumers read through a relay that limits each of them to 200 KB/s. `--stalled` adds peers that
stop in the middle of a large request, and connect again when the broker closes them. Each share consumer has its own group
and default settings, and reads a backlog of 50 partitions.

Targets: no client is disconnected, no record is duplicated, and the peak memory does not depend on the number of clients.
"""

from __future__ import annotations

import argparse
import multiprocessing
import os
import random
import socket
import struct
import sys
import threading
import time
from collections import Counter
from contextlib import suppress

from attacks import peak_memory_mb
from confluent_kafka import OFFSET_END, Consumer, KafkaError, Producer, ShareConsumer, TopicPartition
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource, NewTopic

from pykbroker_conformance.harness import rawwire
from pykbroker_conformance.harness.process import PykbrokerProcess, free_port

TOPIC, MB = "videos", 1_000_000
MAX_RECORD_BYTES = 30 * MB
CONSUMER_BYTES_PER_S = 200_000
SHARED_TOPIC = "jobs"
SHARED_PARTITIONS = 50
SHARED_RECORDS = 1350
SHARED_RECORD_BYTES = 100_000
DATA = os.urandom(MAX_RECORD_BYTES)


class TwoListeners(PykbrokerProcess):
    """A broker whose listeners are in its settings."""

    def _listener_settings(self) -> dict[str, str]:
        return {}


class Load:
    """The threads of all clients, and what they have counted."""

    def __init__(self, address: str, seconds: float) -> None:
        self.address = address
        self.end = time.monotonic() + seconds
        self.counts = Counter[str]()
        self.slowest_s = 0.0
        self._lock = threading.Lock()

    def count(self, name: str, number: int = 1) -> None:
        with self._lock:
            self.counts[name] += number

    def on_error(self, error: KafkaError) -> None:
        self.count(f"client error {error.name()}")
        print(f"{self.end - time.monotonic():.0f} s before the end: {error.str()}", file=sys.stderr)

    def produce(self, seed: int) -> None:
        def on_delivery(error: KafkaError | None, _message: object) -> None:
            self.count("acknowledged" if error is None else f"client error {error.name()}")

        settings = {"bootstrap.servers": self.address, "message.max.bytes": 2 * MAX_RECORD_BYTES}
        producer, rng = Producer(settings | {"error_cb": self.on_error, "log_level": 0}), random.Random(seed)
        while (begin := time.monotonic()) < self.end:
            size = rng.randint(MB, MAX_RECORD_BYTES)
            producer.produce(TOPIC, DATA[:size], on_delivery=on_delivery)
            producer.flush()
            self.count("MB produced", size // MB)
            self.slowest_s = max(self.slowest_s, time.monotonic() - begin)

    def consume(self, address: str) -> None:
        settings = {"bootstrap.servers": address, "group.id": "unused", "enable.auto.commit": False}
        limits = {
            "socket.timeout.ms": 300_000,
            "queued.max.messages.kbytes": 1,
            "auto.offset.reset": "latest",
        }
        consumer = Consumer(settings | limits | {"error_cb": self.on_error, "log_level": 0})
        consumer.assign([TopicPartition(TOPIC, 0, OFFSET_END)])
        while time.monotonic() < self.end:
            if (message := consumer.poll(0.5)) is not None:
                self.count(
                    "consumed" if message.error() is None else f"client error {message.error().name()}"
                )

    def consume_shared(self, group: str) -> None:
        received = set()
        with ShareConsumer(
            {"bootstrap.servers": self.address, "group.id": group, "log_level": 0}
        ) as consumer:
            consumer.subscribe([SHARED_TOPIC])
            while len(received) < SHARED_RECORDS and time.monotonic() < self.end:
                for message in consumer.poll(0.5):
                    if message.error() is None:
                        received.add((message.partition(), message.offset()))
                    else:
                        self.count(f"client error {message.error().name()}")
        self.count("consumed by share groups", len(received))

    def stall(self) -> None:
        start = struct.pack(">ih", MAX_RECORD_BYTES, rawwire.PRODUCE)
        while time.monotonic() < self.end:
            with suppress(OSError), socket.create_connection(rawwire.parse_address(self.address)) as sock:
                sock.sendall(start)
                sock.sendall(memoryview(DATA)[: 8 * MB])
                sock.recv(1)
            self.count("stalled peers closed")


def relay(port: int, address: str) -> None:
    """Forward connections to `address`, and pass its responses on slowly."""

    def copy(source: socket.socket, target: socket.socket, bytes_per_s: float) -> None:
        with suppress(OSError), source, target:
            while data := source.recv(65536):
                target.sendall(data)
                time.sleep(len(data) / bytes_per_s)

    with socket.create_server(("127.0.0.1", port), backlog=1000) as server:
        while True:
            client, broker = server.accept()[0], socket.create_connection(rawwire.parse_address(address))
            threading.Thread(target=copy, args=(client, broker, 1e9), daemon=True).start()
            threading.Thread(target=copy, args=(broker, client, CONSUMER_BYTES_PER_S), daemon=True).start()


def prepare_share_groups(admin: AdminClient, address: str, groups: list[str]) -> None:
    """Write a backlog, and let the groups start at its beginning."""
    admin.create_topics([NewTopic(SHARED_TOPIC, SHARED_PARTITIONS, 1)])[SHARED_TOPIC].result()
    producer = Producer({"bootstrap.servers": address, "log_level": 0})
    for number in range(SHARED_RECORDS):
        producer.produce(SHARED_TOPIC, DATA[:SHARED_RECORD_BYTES], partition=number % SHARED_PARTITIONS)
    producer.flush()

    earliest = ConfigEntry("share.auto.offset.reset", "earliest", incremental_operation=AlterConfigOpType.SET)
    for group in groups:
        resource = ConfigResource(ConfigResource.Type.GROUP, group, incremental_configs=[earliest])
        admin.incremental_alter_configs([resource])[resource].result()


def main() -> int:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--seconds", type=float, default=300)
    parser.add_argument(
        "--clients", type=int, default=50, help="producers, and as many consumers (default 50)"
    )
    parser.add_argument("--stalled", type=int, default=0, help="peers that stall (default 0)")
    parser.add_argument("--share-groups", type=int, default=16, help="share groups (default 16)")
    arguments = parser.parse_args()
    fast, slow, relayed = (f"127.0.0.1:{free_port()}" for _ in range(3))
    settings = {
        "queued.max.request.bytes": str(128 << 20),  # The default depends on the machine.
        "listeners": f"PLAINTEXT://{fast},SLOW://{slow}",
        "advertised.listeners": f"PLAINTEXT://{fast},SLOW://{relayed}",
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,SLOW:PLAINTEXT",
        "message.max.bytes": str(2 * MAX_RECORD_BYTES),
        "log.segment.bytes": str(500 * MB),
        "log.retention.bytes": str(2000 * MB),
        "log.retention.check.interval.ms": "1000",
        "log.initial.task.delay.ms": "0",
        "log.segment.delete.delay.ms": "0",
    }
    # The relay has its own process, because the producers keep the GIL while they copy their records.
    multiprocessing.Process(target=relay, args=(rawwire.parse_address(relayed)[1], slow), daemon=True).start()
    with TwoListeners(settings=settings, protocols=["SLOW"]) as broker:
        admin = AdminClient({"bootstrap.servers": fast, "log_level": 0})
        admin.create_topics([NewTopic(TOPIC, 1, 1)])[TOPIC].result()
        groups = [f"workers-{number}" for number in range(arguments.share_groups)]
        prepare_share_groups(admin, fast, groups)
        load = Load(fast, arguments.seconds)
        threads = [threading.Thread(target=load.produce, args=(seed,)) for seed in range(arguments.clients)]
        threads += [threading.Thread(target=load.consume, args=(relayed,)) for _ in range(arguments.clients)]
        threads += [threading.Thread(target=load.consume_shared, args=(group,)) for group in groups]
        for each in threads:
            each.start()
        for _ in range(arguments.stalled):
            threading.Thread(target=load.stall, daemon=True).start()
        for each in threads:
            each.join()
        reader = Consumer({"bootstrap.servers": fast, "group.id": "unused", "log_level": 0})
        counts = dict(load.counts, stored=reader.get_watermark_offsets(TopicPartition(TOPIC, 0), 60)[1])
        print(", ".join(f"{name}: {count}" for name, count in counts.items()))
        print(f"slowest record: {load.slowest_s:.1f} s, peak memory: {peak_memory_mb(broker.pid):.0f} MB")
        closed = broker.log(1 << 20).count("closed the connection")
        print(f"log lines about closed connections: {closed}")
    return int(
        counts["stored"] != counts["acknowledged"]
        or any("error" in name for name in counts)
        or (closed > 0 and not arguments.stalled)
    )


if __name__ == "__main__":
    sys.exit(main())
