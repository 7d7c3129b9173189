"""Find the client settings and sizes with which pykbroker is slower than Apache Kafka. This needs Java 17 and Maven.

    python bench/sweep.py --seed 1                        100 combinations, in about an hour
    python bench/sweep.py --case client=java,size=1000    one combination

A seed draws combinations in which each pair of the values in sweep_cases.py occurs. Each runs on the production
configuration, on `dev` if it has one replica, and on Kafka, after Kafka's JIT compiler has seen other combinations.
A backlog is timed twice, while it is produced and while it is consumed. A consumer at the log's end is timed together
with its producer. A combination with a ratio above 1.5 is repeated, and its median counts.
"""

from __future__ import annotations

import argparse
import json
import select
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path
from statistics import median
from typing import NamedTuple

import peers
from clients import fresh_topic
from confluent_kafka import KafkaException, TopicPartition, admin
from procfs import cpu_s, wait_until_idle
from sweep_cases import Case, draw, format_case, parse_case, record_count
from sweep_clients import MAX_REQUEST_BYTES, MECHANISM, PASSWORD, PROTOCOLS, USER

from pykbroker_conformance.harness.cluster import PykbrokerCluster
from pykbroker_conformance.reference.cluster import KafkaCluster
from pykbroker_conformance.reference.kafka import ApacheKafka, jars, java_command

HERE = Path(__file__).parent
KAFKA = "kafka"
LISTENERS = ("SSL", "SASL_SSL")
SETTINGS = {
    "sasl.enabled.mechanisms": MECHANISM,
    "listener.name.sasl_ssl.scram-sha-256.sasl.jaas.config": (
        "org.apache.kafka.common.security.scram.ScramLoginModule required;"
    ),
    "group.initial.rebalance.delay.ms": "0",
    "log.segment.delete.delay.ms": "1000",
    "log.flush.interval.messages": str(2**63 - 1),  # Kafka's default, so that neither broker flushes
}
CLUSTER_SETTINGS = peers.AUTHORIZER | SETTINGS | {"super.users": "User:ANONYMOUS"}  # Kafka's quorum needs it.
OUTLIER, OUTLIER_ROUNDS = 1.5, 3
STEP_TIMEOUT_S = 120.0
SETTLE_S = 0.25
WORST_SHOWN = 8
COMMAND = "python bench/sweep.py --case "


class ClientFailed(Exception):
    """A client has exited, or has not completed a step in time."""


class Broker(NamedTuple):
    """A running broker or cluster. `listeners` has the bootstrap servers for each security protocol."""

    target: peers.Target
    listeners: dict[str, str]
    ca_file: str


class Cost(NamedTuple):
    elapsed_s: float
    cpu_s: float


class Comparison(NamedTuple):
    """One timed phase of a case, with the median costs of one of our brokers and of Kafka."""

    case: str
    phase: str
    broker: str
    ours: Cost
    kafka: Cost

    def ratio(self, figure: str) -> float:
        return float(getattr(self.ours, figure) / getattr(self.kafka, figure))


class Worker:
    """A client process that runs jobs (sweep_clients.py). It lives for the whole sweep, so that a JVM stays warm."""

    def __init__(self, is_java: bool) -> None:
        self._command = [sys.executable, str(HERE / "sweep_clients.py")]
        if is_java:
            options = ["-Xmx4g", "-Dorg.slf4j.simpleLogger.log.org.apache.kafka=error"]
            self._command = java_command(jars(ApacheKafka.artifact), options, str(HERE / "SweepClient.java"))
        self._process: subprocess.Popen[bytes] | None = None

    def begin_step(self, job: Case | None = None) -> None:
        """Begin a job's first step, or without `job` the next one."""
        if self._process is None:
            self._process = subprocess.Popen(self._command, 0, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        assert self._process.stdin is not None
        self._process.stdin.write("\t".join(map("=".join, (job or {}).items())).encode() + b"\n")

    def wait(self) -> None:
        assert self._process is not None
        assert self._process.stdout is not None
        if not select.select([self._process.stdout], [], [], STEP_TIMEOUT_S)[0]:
            raise ClientFailed(f"a step took more than {STEP_TIMEOUT_S:.0f} s")
        if not self._process.stdout.read(1):
            raise ClientFailed("the client exited")

    def step(self, job: Case | None = None) -> None:
        self.begin_step(job)
        self.wait()

    def stop(self) -> None:
        if self._process is not None:
            self._process.kill()
            self._process.communicate()
            self._process = None


Workers = dict[bool, tuple[Worker, Worker]]
"""The producer and the consumer, for Java and for the other clients."""


@contextmanager
def running_brokers(replicas: int, names: list[str]) -> Iterator[list[Broker]]:
    with ExitStack() as stack:
        folder, brokers = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="sweep-"))), []
        for name in names:
            if replicas == 1:
                system = peers.make(name, protocols=LISTENERS, settings=SETTINGS)
            elif name == KAFKA:
                settings = CLUSTER_SETTINGS
                system = KafkaCluster(
                    folder / name, ApacheKafka.version, settings, False, replicas, True, LISTENERS
                )
            elif name == "pykbroker":
                system = PykbrokerCluster(folder / name, CLUSTER_SETTINGS, replicas, LISTENERS)
            else:
                continue
            stack.enter_context(system)
            processes = [*system.nodes, *filter(None, [system.zookeeper])] if replicas > 1 else [system]
            target = peers.Target(name, system.bootstrap, None, tuple(each.pid for each in processes))
            prepare(target)
            brokers.append(
                Broker(target, {"PLAINTEXT": system.bootstrap, **system.listeners}, str(system.ca_file))
            )
        yield brokers


def prepare(target: peers.Target) -> None:
    for key in () if target.name == "dev" else peers.QUOTAS:
        peers.set_quota(target.bootstrap.split(",")[0], key)
    client = admin.AdminClient({"bootstrap.servers": target.bootstrap})
    credential = admin.ScramCredentialInfo(admin.ScramMechanism.SCRAM_SHA_256, 4096)
    user = admin.UserScramCredentialUpsertion(USER, credential, PASSWORD.encode())
    client.alter_user_scram_credentials([user])[USER].result(30)


def wait_for_records(client: admin.AdminClient, topic: str, partitions: int, count: int) -> None:
    """Wait until all leaders respond, and have at least `count` records together."""
    wanted = {TopicPartition(topic, each): admin.OffsetSpec.latest() for each in range(partitions)}
    deadline = time.monotonic() + STEP_TIMEOUT_S
    while time.monotonic() < deadline:
        try:
            if sum(each.result().offset for each in client.list_offsets(wanted).values()) >= count:
                return
        except KafkaException:
            pass
        time.sleep(0.01)
    raise ClientFailed(f"the topic did not get {count} records")


def run_case(case: Case, broker: Broker, workers: Workers, settle: Callable[[], None]) -> dict[str, Cost]:
    """Run a case on a fresh topic, and return the cost of each phase."""
    target, (producer, consumer) = broker.target, workers[case["client"] == "java"]
    partitions, count, costs = int(case["partitions"]), record_count(case), {}
    config = {
        "cleanup.policy": "compact" if case["compacted"] == "yes" else "delete",
        "compression.type": case["topic_codec"],
        "max.message.bytes": str(MAX_REQUEST_BYTES),
    }

    @contextmanager
    def timed(phase: str) -> Iterator[None]:
        settle()
        used_s, began_s = cpu_s(*target.pids) or 0.0, time.perf_counter()
        yield
        costs[phase] = Cost(time.perf_counter() - began_s, (cpu_s(*target.pids) or 0.0) - used_s)

    with fresh_topic(target, partitions, int(case["replicas"]), config) as topic:
        client = admin.AdminClient({"bootstrap.servers": target.bootstrap, "log_level": 0})
        wait_for_records(client, topic, partitions, 0)
        if case["group"] == "share":
            entry = admin.ConfigEntry(
                "share.auto.offset.reset", "earliest", incremental_operation=admin.AlterConfigOpType.SET
            )
            group = admin.ConfigResource(admin.ResourceType.GROUP, topic, incremental_configs=[entry])
            client.incremental_alter_configs([group])[group].result(30)
        job = case | {
            "bootstrap": broker.listeners[PROTOCOLS[case["security"]]],
            "ca": broker.ca_file,
            "topic": topic,
            "count": str(count),
            "start_ms": str(time.time_ns() // 1_000_000 - count),
        }
        producer.step(job | {"role": "producer"})
        consumer.step(job | {"role": "consumer"})
        if case["position"] == "end":
            with timed("end to end"):
                consumer.begin_step()
                producer.step()
                consumer.wait()
        else:
            with timed("produce"):
                producer.step()
                if case["delivery"] == "acks-0":
                    wait_for_records(client, topic, partitions, count + 1)
            with timed("consume"):
                consumer.step()
        producer.step()
        consumer.step()
    return costs


def compare(case: Case, brokers: list[Broker], workers: Workers, rounds: int) -> list[Comparison]:
    """Run a case on each broker, of which Kafka is the last. Raise ClientFailed."""
    settle = partial(
        wait_until_idle, *(pid for each in brokers for pid in each.target.pids), interval_s=SETTLE_S
    )
    costs: dict[str, list[dict[str, Cost]]] = {each.target.name: [] for each in brokers}

    def median_cost(name: str, phase: str) -> Cost:
        return Cost(*map(median, zip(*(each[phase] for each in costs[name]), strict=True)))

    while True:
        for broker in brokers:
            try:
                costs[broker.target.name].append(run_case(case, broker, workers, settle))
            except (ClientFailed, KafkaException) as error:
                for worker in workers[case["client"] == "java"]:
                    worker.stop()
                raise ClientFailed(f"{broker.target.name}: {error}") from None
        found = [
            Comparison(format_case(case), phase, name, median_cost(name, phase), median_cost(KAFKA, phase))
            for phase in costs[KAFKA][0]
            for name in costs
            if name != KAFKA
        ]
        is_outlier = any(each.ratio(figure) > OUTLIER for each in found for figure in Cost._fields)
        done = len(costs[KAFKA])
        if done >= rounds and done % 2 and not (is_outlier and done < OUTLIER_ROUNDS):
            return found


def describe(each: Comparison) -> str:
    figures = (
        f"{title} {each.ratio(figure):.2f} ({getattr(each.ours, figure):.2f} s to {getattr(each.kafka, figure):.2f} s)"
        for title, figure in (("elapsed", "elapsed_s"), ("CPU", "cpu_s"))
    )
    return f"{each.broker}, {each.phase}: {', '.join(figures)}"


def report(results: list[Comparison], failures: list[str]) -> None:
    for name in dict.fromkeys(each.broker for each in results):
        own = [each for each in results if each.broker == name]
        print(f"\n{name} to Kafka, in {len(own)} phases of {len({each.case for each in own})} combinations")
        for title, figure in (("elapsed time", "elapsed_s"), ("broker CPU time", "cpu_s")):
            own.sort(key=lambda each: -each.ratio(figure))
            ratios = [each.ratio(figure) for each in own]
            above = sum(each > OUTLIER for each in ratios)
            print(f"\n  {title}: median {median(ratios):.2f}, worst {ratios[0]:.2f}, {above} above {OUTLIER}")
            for each in own[:WORST_SHOWN]:
                print(f"    {describe(each)}\n      {COMMAND}{each.case}")
    for each in failures:
        print(f"\nFailed on {each}")


def main() -> int:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument(
        "--count", type=int, default=100, help="the minimum number of combinations (default 100)"
    )
    parser.add_argument(
        "--case", type=parse_case, action="append", help="run only this combination; can be repeated"
    )
    parser.add_argument(
        "--rounds", type=int, default=1, help="the minimum number of rounds of a combination (default 1)"
    )
    parser.add_argument(
        "--warm-up", type=int, default=20, help="the number of discarded combinations (default 20)"
    )
    parser.add_argument("--json", metavar="FILE", help="save all figures")
    arguments = parser.parse_args()
    cases = arguments.case or draw(arguments.seed, arguments.count)
    results: list[Comparison] = []
    failures: list[str] = []
    workers = {is_java: (Worker(is_java), Worker(is_java)) for is_java in (False, True)}
    try:
        for replicas in sorted({each["replicas"] for each in cases}):
            with running_brokers(int(replicas), ["pykbroker", "dev", KAFKA]) as brokers:
                for case in draw(0, 0)[: arguments.warm_up]:
                    small = case | {"replicas": replicas, "partitions": "10", "fetch_wait": "100"}
                    for broker in brokers:
                        run_case(small, broker, workers, lambda: None)
                for case in (each for each in cases if each["replicas"] == replicas):
                    print(format_case(case), file=sys.stderr, flush=True)
                    try:
                        found = compare(case, brokers, workers, arguments.rounds)
                    except ClientFailed as error:
                        failures.append(f"{error}\n  {COMMAND}{format_case(case)}")
                        print(f"    failed on {error}", file=sys.stderr, flush=True)
                        continue
                    results += found
                    print(*(f"    {describe(each)}" for each in found), sep="\n", file=sys.stderr, flush=True)
    finally:
        for pair in workers.values():
            for worker in pair:
                worker.stop()
    report(results, failures)
    if arguments.json:
        Path(arguments.json).write_text(json.dumps([each._asdict() for each in results], indent=1))
    return 1 if failures else 0


if __name__ == "__main__":
    sys.exit(main())
