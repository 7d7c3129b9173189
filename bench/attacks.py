"""Measure how an abusive client affects another client's produce and fetch latency.

    python bench/attacks.py                     all attacks, with 5,000 idle connections
    python bench/attacks.py --only "one-record produces,decompression"
    python bench/attacks.py --idle 0 --list

Each attack gets a fresh broker, on which a bystander process repeatedly produces (acks=all) and fetches one record.
After a restart, the broker must have every acknowledged record. `loop ms` is the maximum CPU time of the event loop
during one such cycle; on a busy machine it is more reliable than latency.

Targets on two idle cores: 5 ms median, 50 ms maximum, and at most 120 MB of memory above the default of
`queued.max.request.bytes`, which depends on the machine.
"""

from __future__ import annotations

import argparse
import json
import resource
import socket
import struct
import subprocess
import sys
import threading
import time
from collections.abc import Callable
from contextlib import closing, suppress
from statistics import median

from procfs import loop_cpu_s

from pykbroker_conformance.harness import rawwire
from pykbroker_conformance.harness.process import PykbrokerProcess
from tests.support.processes.socket_client import SocketClient, module_of, request
from wire.records.compression import Codec
from wire.records.record import Record, build_batch

IDLE_CONNECTIONS = 5000
DURATION_S = 3.0
TIMEOUT_S = 120.0
BYSTANDER_TOPIC = "others"
WARM_UP_REQUESTS = 10  # Not counted, because they trigger the broker's imports.


class Client(SocketClient):
    def __init__(self, bootstrap: str) -> None:
        self.sock = rawwire.connect(bootstrap, TIMEOUT_S)

    def close(self) -> None:
        self.sock.close()

    def create(self, topic: str, **configs: object) -> None:
        module = module_of("CreateTopics")
        rows = [
            module.CreatableTopicConfig(name=name.replace("_", "."), value=str(value))
            for name, value in configs.items()
        ]
        new_topic = module.CreatableTopic(name=topic, num_partitions=1, replication_factor=1, configs=rows)
        self.call("CreateTopics", 4, topics=[new_topic], timeout_ms=30_000)

    def pipeline(self, frame: bytes, count: int) -> None:
        """Pipeline `count` copies of a request and read the responses."""
        reader = threading.Thread(target=self._read, args=(count,))
        reader.start()
        with suppress(OSError):
            for _ in range(0, count, 500):
                self.sock.sendall(frame * 500)
        reader.join()

    def _read(self, count: int) -> None:
        with suppress(OSError):
            for _ in range(count):
                rawwire.read_frame(self.sock)


def now_ms() -> int:
    return int(time.time() * 1000)


def small_batch(producer_id: int = -1) -> bytes:
    sequence = (
        {"producer_id": producer_id, "producer_epoch": 0, "base_sequence": 0} if producer_id >= 0 else {}
    )
    return build_batch([Record(0, now_ms(), b"k", b"v" * 100)], **sequence)


def bomb(records: int, value: bytes) -> bytes:
    """Build a batch of under 1 MB that decompresses to a very large size."""
    return build_batch([Record(each, now_ms(), b"k", value) for each in range(records)], codec=Codec.GZIP)


def one_record_produces(client: Client) -> None:
    client.create("t")
    frame = rawwire.produce_request(0, "t", small_batch())
    end = time.monotonic() + DURATION_S
    while time.monotonic() < end:
        client.pipeline(frame, 20_000)


def timestamp_searches(client: Client) -> None:
    client.create("t")
    client.sock.sendall(rawwire.produce_request(0, "t", bomb(200_000, b"")))
    rawwire.read_frame(client.sock)
    module = module_of("ListOffsets")
    partition = module.ListOffsetsPartition(partition_index=0, timestamp=now_ms())
    frame = request("ListOffsets", 1, topics=[module.ListOffsetsTopic(name="t", partitions=[partition])])
    client.sock.sendall(frame * 10)
    for _ in range(10):
        rawwire.read_frame(client.sock)


def decompression(**configs: object) -> Callable[[Client], None]:
    """Return an attack that sends batches which the topic's configuration forces the broker to decompress."""

    def attack(client: Client) -> None:
        client.create("t", **configs)
        frame = rawwire.produce_request(0, "t", bomb(60, bytes(1 << 20)))
        for _ in range(10):
            client.sock.sendall(frame)
            rawwire.read_frame(client.sock)

    return attack


def describe_broker_configs(client: Client) -> None:
    resource_ = module_of("DescribeConfigs").DescribeConfigsResource(
        resource_type=4, resource_name="0", configuration_keys=None
    )
    for _ in range(5):
        client.call("DescribeConfigs", 4, resources=[resource_] * 8000, include_synonyms=True)


def empty_names(api: str, version: int, field: str) -> Callable[[Client], None]:
    def attack(client: Client) -> None:
        for _ in range(3):
            client.call(api, version, **{field: [""] * 2_000_000})

    return attack


def new_topics(client: Client) -> None:
    topics = [module_of("Metadata").MetadataRequestTopic(name=f"m{number}") for number in range(5000)]
    client.call("Metadata", 4, topics=topics, allow_auto_topic_creation=True)


def tiny_segments(client: Client) -> None:
    client.create("t", segment_bytes=100)
    client.pipeline(rawwire.produce_request(0, "t", small_batch()), 2000)
    time.sleep(8)  # Long enough to include a checkpoint.


def many_producers(client: Client) -> None:
    client.create("t")
    for first in range(0, 100_000, 500):
        client.sock.sendall(
            b"".join(rawwire.produce_request(0, "t", small_batch(first + each)) for each in range(500))
        )
        for _ in range(500):
            rawwire.read_frame(client.sock)
    module = module_of("IncrementalAlterConfigs")
    change = module.AlterableConfig(name="segment.bytes", config_operation=0, value="100")
    change = module.AlterConfigsResource(resource_type=2, resource_name="t", configs=[change])
    client.call("IncrementalAlterConfigs", 0, resources=[change])
    client.pipeline(rawwire.produce_request(0, "t", small_batch()), 1000)


def leaving_members(client: Client) -> None:
    client.call("FindCoordinator", 0, key="g")
    identity = module_of("LeaveGroup").MemberIdentity
    members = [identity(member_id=f"m{number}") for number in range(100_000)]
    for _ in range(5):
        client.call("LeaveGroup", 3, group_id="g", members=members)


def unexpiring_offsets(client: Client) -> None:
    """Commit offsets with a retention time that overflows the expiry timestamp."""
    client.call("FindCoordinator", 0, key="g")
    module = module_of("OffsetCommit")
    row = module.OffsetCommitRequestPartition(partition_index=0, committed_offset=1)
    topics = [module.OffsetCommitRequestTopic(name=BYSTANDER_TOPIC, partitions=[row])]
    for _ in range(500):
        client.call("OffsetCommit", 2, group_id="g", retention_time_ms=2**63 - 1, topics=topics)


def many_partitions(client: Client) -> None:
    """Send 100 MB that name 12 million partitions. The broker may close the connection."""
    count = 12_000_000
    body = struct.pack(">hhii", -1, 1, 5000, 1) + rawwire.string("t") + struct.pack(">i", count)
    with suppress(ConnectionError):
        client.sock.sendall(rawwire.request(rawwire.PRODUCE, 7, 1, body + struct.pack(">ii", 0, -1) * count))
        rawwire.read_frame(client.sock)


def long_polls(client: Client) -> None:
    """Start 4,000 long polls and disconnect."""
    module = module_of("Fetch")
    rows = [module.FetchPartition(partition=0, fetch_offset=0, partition_max_bytes=1)]
    client.create("t")
    frame = request(
        "Fetch", 4, max_wait_ms=2**31 - 1, min_bytes=1, topics=[module.FetchTopic(topic="t", partitions=rows)]
    )
    address = client.sock.getpeername()
    for _ in range(2):
        waiting = [socket.create_connection(address) for _ in range(4000)]
        for sock in waiting:
            sock.sendall(frame)
        for sock in waiting:
            sock.close()


def stalled_consumers(client: Client) -> None:
    """Fetch 18 MB on each of 200 connections without reading."""
    client.create("t")
    client.sock.sendall(
        rawwire.produce_request(0, "t", build_batch([Record(0, now_ms(), None, bytes(900_000))]))
    )
    rawwire.read_frame(client.sock)
    module = module_of("Fetch")
    rows = [module.FetchPartition(partition=0, fetch_offset=0, partition_max_bytes=1 << 20)]
    frame = request("Fetch", 4, max_bytes=1 << 20, topics=[module.FetchTopic(topic="t", partitions=rows)])
    stalled = [socket.create_connection(client.sock.getpeername()) for _ in range(200)]
    for sock in stalled:
        sock.sendall(frame * 20)
    time.sleep(DURATION_S)
    for sock in stalled:
        sock.close()


def stalled_producers(client: Client) -> None:
    """Send 8 MB of a 30 MB request on each of 100 connections, as far as the broker reads. Then produce 900 KB."""
    client.create("t")
    partial = struct.pack(">ih", 30_000_000, rawwire.PRODUCE) + bytes(8_000_000)

    def stall(sock: socket.socket) -> None:
        with suppress(OSError):
            sock.sendall(partial)

    stalled = [socket.create_connection(client.sock.getpeername()) for _ in range(100)]
    for sock in stalled:
        threading.Thread(target=stall, args=(sock,), daemon=True).start()
    time.sleep(DURATION_S)
    batch = build_batch([Record(0, now_ms(), None, bytes(900_000))])
    for _ in range(20):
        client.sock.sendall(rawwire.produce_request(0, "t", batch))
        assert rawwire.produce_error(rawwire.read_frame(client.sock)) == 0
    for sock in stalled:
        with suppress(OSError):
            sock.shutdown(socket.SHUT_RDWR)
        sock.close()


def stalled_small_fetches(client: Client) -> None:
    """Fetch 250 KB, which the broker reads into memory, on each of 2,000 connections without reading."""
    client.create("t")
    client.sock.sendall(
        rawwire.produce_request(0, "t", build_batch([Record(0, now_ms(), None, bytes(250_000))]))
    )
    rawwire.read_frame(client.sock)
    module = module_of("Fetch")
    rows = [module.FetchPartition(partition=0, fetch_offset=0, partition_max_bytes=1 << 20)]
    frame = request("Fetch", 4, max_bytes=1 << 20, topics=[module.FetchTopic(topic="t", partitions=rows)])
    stalled = [socket.create_connection(client.sock.getpeername()) for _ in range(2000)]
    for sock in stalled:
        sock.sendall(frame * 3)
    time.sleep(DURATION_S)
    client.call("Metadata", 4, topics=None)
    for sock in stalled:
        sock.close()


ATTACKS: dict[str, Callable[[Client], None]] = {
    "idle connections only": lambda _: time.sleep(DURATION_S),
    "one-record produces, pipelined": one_record_produces,
    "timestamp searches in a compressed batch": timestamp_searches,
    "decompression for a compacted topic": decompression(cleanup_policy="compact"),
    "decompression for LogAppendTime": decompression(message_timestamp_type="LogAppendTime"),
    "decompression for another codec": decompression(compression_type="lz4"),
    "8,000 broker configs described": describe_broker_configs,
    "2 million empty groups described": empty_names("DescribeGroups", 5, "groups"),
    "2 million empty groups deleted": empty_names("DeleteGroups", 2, "groups_names"),
    "2 million coordinator lookups": empty_names("FindCoordinator", 4, "coordinator_keys"),
    "5,000 auto-created topics": new_topics,
    "2,000 segments of one record": tiny_segments,
    "100,000 producer IDs": many_producers,
    "100,000 members leave": leaving_members,
    "offsets that never expire": unexpiring_offsets,
    "a Produce of 12 million partitions": many_partitions,
    "4,000 abandoned long polls": long_polls,
    "200 consumers that do not read": stalled_consumers,
    "2,000 consumers of small responses that do not read": stalled_small_fetches,
    "100 producers that stall in large requests": stalled_producers,
}


def run_bystander(bootstrap: str, pid: int) -> None:
    """Produce and fetch until stdin closes, then print the results."""
    done = threading.Event()
    threading.Thread(target=lambda: (sys.stdin.read(), done.set()), daemon=True).start()
    producer, consumer = Client(bootstrap), Client(bootstrap)
    module = module_of("Fetch")
    latencies: dict[str, list[float]] = {"produce": [], "fetch": []}
    frame = rawwire.produce_request(0, BYSTANDER_TOPIC, small_batch())
    offset, loop_s = 0, 0.0
    while not done.is_set():
        before = loop_cpu_s(pid)
        begin = time.perf_counter()
        producer.sock.sendall(frame)
        assert rawwire.produce_error(rawwire.read_frame(producer.sock)) == 0
        latencies["produce"].append(time.perf_counter() - begin)
        rows = [module.FetchPartition(partition=0, fetch_offset=offset, partition_max_bytes=1000)]
        fetch = request(
            "Fetch", 4, max_wait_ms=0, topics=[module.FetchTopic(topic=BYSTANDER_TOPIC, partitions=rows)]
        )
        begin = time.perf_counter()
        consumer.sock.sendall(fetch)
        rawwire.read_frame(consumer.sock)
        latencies["fetch"].append(time.perf_counter() - begin)
        if offset >= WARM_UP_REQUESTS:
            loop_s = max(loop_s, loop_cpu_s(pid) - before)
        if offset == WARM_UP_REQUESTS:
            print("ready", flush=True)
        offset += 1
        time.sleep(0.002)
    figures = {
        what: [median(times[WARM_UP_REQUESTS:]) * 1e3, max(times[WARM_UP_REQUESTS:]) * 1e3]
        for what, times in latencies.items()
    }
    print(json.dumps({**figures, "loop": loop_s * 1e3, "acknowledged": offset}))


def peak_memory_mb(pid: int) -> float:
    with open(f"/proc/{pid}/status") as file:
        return next(int(line.split()[1]) * 1024 / 1e6 for line in file if line.startswith("VmHWM:"))


def bystander_end_offset(bootstrap: str) -> int:
    module = module_of("ListOffsets")
    partition = module.ListOffsetsPartition(partition_index=0, timestamp=-1)
    topics = [module.ListOffsetsTopic(name=BYSTANDER_TOPIC, partitions=[partition])]
    with closing(Client(bootstrap)) as client:
        return int(client.call("ListOffsets", 1, topics=topics).topics[0].partitions[0].offset)


def measure(name: str, attack: Callable[[Client], None], idle: int) -> str:
    """Run one attack and return its table row."""
    settings = {
        "log.flush.offset.checkpoint.interval.ms": "3000",  # The default of a minute outlasts most attacks.
        "socket.listen.backlog.size": "1000",  # Otherwise connecting takes minutes on a busy machine.
    }
    broker = PykbrokerProcess(settings=settings)
    broker.stop_timeout_s = broker.start_timeout_s = TIMEOUT_S
    with broker:
        waiting = [rawwire.connect(broker.bootstrap, TIMEOUT_S) for _ in range(idle)]
        client = Client(broker.bootstrap)
        client.create(BYSTANDER_TOPIC)
        with subprocess.Popen(
            [sys.executable, __file__, "--bystander", broker.bootstrap, str(broker.pid)],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
        ) as bystander:
            assert bystander.stdout is not None
            bystander.stdout.readline()  # It has warmed up.
            begin = time.monotonic()
            attack(client)
            duration = time.monotonic() - begin
            printed, _ = bystander.communicate(timeout=TIMEOUT_S)
        figures = json.loads(printed)
        memory = peak_memory_mb(broker.pid)
        for each in [*waiting, client]:
            each.close()
        begin = time.monotonic()
        broker.stop()
        stopped = time.monotonic() - begin
        broker.start()
        started = time.monotonic() - begin - stopped
        assert bystander_end_offset(broker.bootstrap) >= figures["acknowledged"], (
            "acknowledged records were lost"
        )
    times = [f"{value:.1f}" for what in ("produce", "fetch") for value in figures[what]]
    times.append(f"{figures['loop']:.1f}")
    return " | ".join([name, f"{duration:.1f}", *times, f"{memory:.0f}", f"{stopped:.1f}", f"{started:.1f}"])


def main() -> int:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument(
        "--only", default="", help="run the attacks whose names contain one of these comma-separated texts"
    )
    parser.add_argument(
        "--idle",
        type=int,
        default=IDLE_CONNECTIONS,
        help=f"number of idle connections (default {IDLE_CONNECTIONS})",
    )
    parser.add_argument("--list", action="store_true", help="list the attacks and exit")
    parser.add_argument("--bystander", nargs=2, help=argparse.SUPPRESS)
    arguments = parser.parse_args()
    if arguments.bystander:
        address, pid = arguments.bystander
        run_bystander(address, int(pid))
        return 0
    words = arguments.only.split(",")
    chosen = [name for name in ATTACKS if any(word in name for word in words)]
    if arguments.list:
        print("\n".join(chosen))
        return 0
    _, hard_limit = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard_limit, hard_limit))
    print(
        "| attack | s | produce: median ms | max | fetch: median ms | max | loop ms | peak MB | stop s | start s |"
    )
    print("|---" * 10 + "|")
    failed = False
    for name in chosen:
        try:
            print(f"| {measure(name, ATTACKS[name], arguments.idle)} |", flush=True)
        except Exception as error:
            failed = True
            print(f"| {name} | failed: {error!r:.300} |", flush=True)
    return int(failed)


if __name__ == "__main__":
    sys.exit(main())
