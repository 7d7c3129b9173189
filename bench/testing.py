"""Measure the cost of `pykbroker.testing` in a test, with confluent-kafka as the client.

    python bench/testing.py [--rounds 50] [--starts 1000]

Times are in ms. `CPU` is this process's median CPU time, including the client. In a new group's first poll, librdkafka
itself waits at least 100 ms: 50 ms for each connection after its first. containers.py adds the rows for Testcontainers.
"""

from __future__ import annotations

import argparse
import gc
import json
import os
import subprocess
import sys
import threading
import time
from collections.abc import Callable
from http.client import HTTPConnection
from statistics import median, quantiles

from confluent_kafka import Consumer, Producer
from procfs import resident_mb

from pykbroker.testing import Broker
from pykbroker.testing.control_port.control import ControlPort

TIMEOUT_S = 30
WORKERS = 8
WORKER_SCRIPT = "from pykbroker.testing import Broker; broker = Broker(); print('ready', flush=True); input(); broker.stop()"


class Stopwatch:
    def __init__(self) -> None:
        self.figures: dict[str, list[tuple[float, float]]] = {}

    def time(self, name: str, action: Callable[[], object]) -> None:
        begin, cpu = time.perf_counter(), time.process_time()
        action()
        figure = (time.perf_counter() - begin) * 1e3, (time.process_time() - cpu) * 1e3
        self.figures.setdefault(name, []).append(figure)

    def print(self) -> None:
        print(f"| {'measure':44} | min | median | p95 | CPU |\n|---|---|---|---|---|")
        for name, figures in self.figures.items():
            wall = [each for each, _ in figures]
            last = quantiles(wall, n=20)[-1] if len(wall) > 1 else wall[0]
            row = min(wall), median(wall), last, median(cpu for _, cpu in figures)
            print(f"| {name:44} | {' | '.join(f'{each:.1f}' for each in row)} |")


def produce(bootstrap_servers: str, **settings: object) -> None:
    producer = Producer({"bootstrap.servers": bootstrap_servers, "linger.ms": 0, **settings})
    producer.produce("t", b"x")
    assert producer.flush(TIMEOUT_S) == 0


def first_record() -> None:
    with Broker() as broker:
        produce(broker.bootstrap_servers)


def first_record_via_control_port(control: ControlPort) -> None:
    """Create and delete a broker over HTTP, as a test in another language would."""
    connection = HTTPConnection("127.0.0.1", control.port, timeout=TIMEOUT_S)
    connection.request("POST", "/brokers", "{}", {"Content-Type": "application/json"})
    created = json.loads(connection.getresponse().read())
    produce(created["bootstrap_servers"])
    connection.request("DELETE", f"/brokers/{created['name']}")
    assert connection.getresponse().read()
    connection.close()


def retention_test(broker: Broker) -> None:
    broker.produce("old", b"x")
    broker.clock.advance(days=7, hours=1)
    assert broker.records("old") == []


def new_consumer(broker: Broker) -> Consumer:
    settings = {
        "bootstrap.servers": broker.bootstrap_servers,
        "group.id": "g",
        "auto.offset.reset": "earliest",
    }
    consumer = Consumer(settings)
    consumer.subscribe(["t"])
    return consumer


def one_test(watch: Stopwatch, broker: Broker) -> None:
    broker.produce("t", b"x")
    consumer = new_consumer(broker)
    watch.time("first poll of a new group", lambda: consumer.poll(TIMEOUT_S))
    watch.time("close of a consumer", consumer.close)
    watch.time("a test of 7 days' retention", lambda: retention_test(broker))
    watch.time("reset between two tests", broker.clear)


def start_workers() -> None:
    """Start WORKERS interpreters, and wait until each has a ready broker."""
    started = [
        subprocess.Popen(
            [sys.executable, "-c", WORKER_SCRIPT], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
        )
        for _ in range(WORKERS)
    ]
    for process in started:
        assert process.stdout is not None
        assert process.stdout.readline() == "ready\n"
    for process in started:
        process.communicate("\n", TIMEOUT_S)


def resource_usage() -> str:
    gc.collect()
    files = len(os.listdir("/proc/self/fd"))
    return f"{threading.active_count()} threads, {files} descriptors, {resident_mb(os.getpid()):.1f} MB"


def measure(rounds: int) -> Stopwatch:
    watch = Stopwatch()
    first_record()  # Warm up.
    for _ in range(rounds):
        watch.time("start to first acknowledged record, and stop", first_record)
        watch.time("the same with librdkafka's mock", lambda: produce("", **{"test.mock.num.brokers": 1}))
    with Broker() as broker, ControlPort(broker) as control:
        first_record_via_control_port(control)
        for _ in range(rounds):
            one_test(watch, broker)
            watch.time(
                "first record through the control port", lambda: first_record_via_control_port(control)
            )
    return watch


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--rounds", type=int, default=50)
    parser.add_argument("--starts", type=int, default=1000)
    options = parser.parse_args()
    watch = measure(options.rounds)
    watch.time(f"{WORKERS} interpreters, each with a broker", start_workers)
    watch.print()
    containers = [
        sys.executable,
        os.path.join(os.path.dirname(__file__), "containers.py"),
        str(options.rounds),
    ]
    sys.stdout.flush()
    subprocess.run([sys.executable, "-m", "pykbroker", "run", "--docker", "--", *containers], check=True)
    print(f"load average {os.getloadavg()[0]:.0f} on {os.cpu_count()} cores")
    for count in (100, options.starts - 100):
        for _ in range(count):
            Broker().stop()
        print(f"after {count} starts: {resource_usage()}", flush=True)


if __name__ == "__main__":
    main()
