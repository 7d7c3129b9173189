"""Measure how the cost of a job grows: each job runs in several sizes, on a fresh broker.

    python bench/growth.py                     all jobs, in a minute or two
    python bench/growth.py users scrape        selected jobs
    python bench/growth.py --broker dev        the jobs that need only the Kafka port and the registry; also `fixture`

CPU time and memory are the broker's. `others wait` is another client's maximum Metadata latency, which needs an idle
machine. With `fixture`, each job ends with the reset before the next test.
"""

from __future__ import annotations

import argparse
import json
import os
import resource
import signal
import socket
import subprocess
import sys
import time
import urllib.request
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager
from http.client import HTTPConnection
from typing import Any

import fixture_host
import znodes
from attacks import Client, small_batch
from bystander import bystander
from procfs import CpuMeter, resident_mb

from pykbroker_conformance.harness import rawwire
from pykbroker_conformance.harness.process import PykbrokerProcess, free_port
from wire.errors import ErrorCode
from wire.messages.alter_client_quotas import EntityData, OpData, RequestEntryData
from wire.messages.alter_user_scram_credentials import ScramCredentialUpsertion
from wire.messages.create_acls import AclCreation
from wire.messages.create_topics import CreatableTopic
from wire.messages.offset_commit import OffsetCommitRequestPartition, OffsetCommitRequestTopic
from zk import proto, schemas
from zk.data import OPEN_ACL_UNSAFE

ROWS_PER_REQUEST = 1000
SAMPLES = 20  # Single additions over which the mean is taken.
# The metadata is written to the log directories now and then, which belongs to their cost.
TOPIC_SAMPLES = 200
MAX_SESSIONS_PER_IP = 50  # The ZooKeeper port rejects more.
SETTINGS = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:ANONYMOUS",
    "group.share.max.size": "1000",
    "offsets.topic.num.partitions": "10",
}


class BrokerWithPorts(PykbrokerProcess):
    """`pykbroker serve` with its metrics, ZooKeeper and schema registry ports enabled."""

    def __init__(self) -> None:
        super().__init__(settings=SETTINGS)
        self.bootstrap, self.metrics, self.znodes, self.registry = (
            f"127.0.0.1:{free_port()}" for _ in range(4)
        )

    def command(self) -> list[str]:
        ports = [
            "--metrics",
            self.metrics,
            "--zookeeper-listen",
            self.znodes,
            "--schema-registry",
            self.registry,
        ]
        return [*super().command(), *ports]


class Dev(BrokerWithPorts):
    def command(self) -> list[str]:
        settings = [f"--set={name}={value}" for name, value in SETTINGS.items()]
        return [
            self.python,
            "-m",
            "pykbroker",
            "dev",
            "--port",
            "0",
            "--schema-registry",
            self.registry,
            *settings,
        ]


class Fixture(BrokerWithPorts):
    """The fixture `kafka_broker`, in a pytest session."""

    def command(self) -> list[str]:
        settings = map("=".join, SETTINGS.items())
        return [self.python, fixture_host.__file__, self.registry.rpartition(":")[2], *settings]

    def begin_next_test(self) -> None:
        os.kill(self.pid, signal.SIGUSR1)
        while fixture_host.NEXT_TEST not in self.log():
            assert self.running, self.log()
            time.sleep(0.001)


BROKERS = {"serve": BrokerWithPorts, "dev": Dev, "fixture": Fixture}


class Run:
    """One job in one size."""

    def __init__(self, broker: BrokerWithPorts, client: Client, worst_ms: Callable[[], float]) -> None:
        self.broker = broker
        self.client = client
        self._worst_ms = worst_ms

    @contextmanager
    def measured(self, title: str, times: int = 1) -> Iterator[None]:
        """Measure the block, which performs the operation `times` times, and print a row."""
        os.sync()
        self._worst_ms()
        meter, begin = CpuMeter(self.broker.pid), time.perf_counter()
        yield
        elapsed_ms, cpu_us = (time.perf_counter() - begin) * 1e3 / times, meter.us_per(times) or 0.0
        figures = f"{cpu_us / 1e3:,.1f} | {elapsed_ms:,.1f} | {self._worst_ms():.0f} | {resident_mb(self.broker.pid):.0f}"
        print(f"| {title} | {figures} |", flush=True)

    def add(
        self, api: str, version: int, field: str, rows: Sequence[Any], result_field: str, **fields: Any
    ) -> None:
        """Send `rows` in the request's `field`, and check the error codes in the response's `result_field`."""
        for first in range(0, len(rows), ROWS_PER_REQUEST):
            response = self.client.call(
                api, version, **{field: rows[first : first + ROWS_PER_REQUEST]}, **fields
            )
            assert not any(each.error_code for each in getattr(response, result_field)), getattr(
                response, result_field
            )[0]

    def create(self, count: int, partitions: int = 1) -> None:
        rows = [
            CreatableTopic(name=f"t{n}", num_partitions=partitions, replication_factor=1)
            for n in range(count)
        ]
        self.add("CreateTopics", 5, "topics", rows, "topics", timeout_ms=60_000)

    def call_coordinator(self, api: str, version: int, code: Callable[[Any], int], **fields: Any) -> None:
        while error := ErrorCode(code(self.client.call(api, version, **fields))):
            assert error.retriable, error
            self.client.call("FindCoordinator", 3, key=fields["group_id"])
            time.sleep(0.05)

    def commit(self, group: str, names: Sequence[str]) -> None:
        """Commit offsets for the first two partitions of these topics."""
        offsets = [
            OffsetCommitRequestPartition(partition_index=index, committed_offset=0) for index in (0, 1)
        ]
        rows = [OffsetCommitRequestTopic(name=name, partitions=offsets) for name in names]
        fields = {"group_id": group, "generation_id_or_member_epoch": -1, "topics": rows}
        self.call_coordinator(
            "OffsetCommit", 8, lambda response: response.topics[0].partitions[0].error_code, **fields
        )

    def join(self, api: str, group: str, number: int, **fields: Any) -> None:
        member = {"group_id": group, "member_id": f"{number:036}", "member_epoch": 0}
        self.call_coordinator(api, 1, lambda response: response.error_code, **member, **fields)

    def measure_single_additions(
        self, title: str, rows: Sequence[Any], add: Callable[[Sequence[Any]], None]
    ) -> None:
        """Add the rows, and measure the last SAMPLES of them one by one."""
        add(rows[:-SAMPLES])
        with self.measured(title, SAMPLES):
            for row in rows[-SAMPLES:]:
                add([row])


def topics(run: Run, count: int) -> None:
    def create(name: str) -> None:
        rows = [CreatableTopic(name=name, num_partitions=1, replication_factor=1)]
        run.add("CreateTopics", 5, "topics", rows, "topics", timeout_ms=60_000)

    for number in range(count):
        create(f"t{number}")
    with run.measured(f"one more topic is created and deleted at {count:,}", TOPIC_SAMPLES):
        for number in range(TOPIC_SAMPLES):
            create(f"more{number}")
            run.add("DeleteTopics", 5, "topic_names", [f"more{number}"], "responses", timeout_ms=60_000)


def groups(run: Run, count: int) -> None:
    def commit(names: Sequence[str]) -> None:
        for name in names:
            run.commit(name, ["t0"])

    run.create(1, 2)
    run.measure_single_additions(
        f"one more group at {count:,}", [f"g{n}" for n in range(count + SAMPLES)], commit
    )


def subjects(run: Run, count: int) -> None:
    def register(numbers: Sequence[int]) -> None:
        for number in numbers:
            body = json.dumps({"schema": json.dumps({"type": "fixed", "name": f"F{number}", "size": 1})})
            registry.request(
                "POST", f"/subjects/s{number}/versions", body, {"Content-Type": "application/json"}
            )
            with registry.getresponse() as response:
                assert (response.status, bool(response.read())) == (200, True)

    with closing(HTTPConnection(run.broker.registry)) as registry:
        run.measure_single_additions(f"one more schema at {count:,}", range(count + SAMPLES), register)


def members(run: Run, count: int) -> None:
    run.create(1, count)
    run.join("ShareGroupHeartbeat", "first", 0, subscribed_topic_names=["t0"])
    with run.measured(f"{count:,} members join a share group"):
        for number in range(count):
            run.join("ShareGroupHeartbeat", "g", number, subscribed_topic_names=["t0"])


def pattern(run: Run, count: int) -> None:
    run.create(count)
    fields = {"subscribed_topic_names": [], "rebalance_timeout_ms": 60_000, "topic_partitions": []}
    run.join("ConsumerGroupHeartbeat", "first", 0, subscribed_topic_regex="t0", **fields)
    with run.measured(f"a member joins by a pattern over {count:,} topics", SAMPLES):
        for number in range(SAMPLES):
            run.join("ConsumerGroupHeartbeat", "g", number, subscribed_topic_regex="t.*[0-9]+", **fields)


def acls(run: Run, count: int) -> None:
    of_topic = {"resource_type": 2, "resource_name": "t", "resource_pattern_type": 3}
    may_read = {"host": "*", "operation": 3, "permission_type": 3}
    rows = [AclCreation(**of_topic, principal=f"User:u{n}", **may_read) for n in range(count + SAMPLES)]
    title = f"add an ACL to a resource with {count:,} users"
    run.measure_single_additions(
        title, rows, lambda some: run.add("CreateAcls", 2, "creations", some, "results")
    )


def resources(run: Run, count: int) -> None:
    rule = {
        "principal": "User:u",
        "host": "*",
        "operation": 3,
        "permission_type": 3,
        "resource_pattern_type": 3,
    }
    rows = [AclCreation(resource_type=2, resource_name=f"t{n}", **rule) for n in range(count + SAMPLES)]
    title = f"one more resource with an ACL at {count:,}"
    run.measure_single_additions(
        title, rows, lambda some: run.add("CreateAcls", 2, "creations", some, "results")
    )


def users(run: Run, count: int) -> None:
    secret = {"mechanism": 1, "iterations": 4096, "salt": bytes(16), "salted_password": bytes(32)}
    rows = [ScramCredentialUpsertion(name=f"u{n}", **secret) for n in range(count + SAMPLES)]
    title = f"one more user at {count:,}"
    run.measure_single_additions(
        title, rows, lambda some: run.add("AlterUserScramCredentials", 0, "upsertions", some, "results")
    )


def quotas(run: Run, count: int) -> None:
    rate = [OpData(key="producer_byte_rate", value=1e9)]
    rows = [
        RequestEntryData(entity=[EntityData(entity_type="user", entity_name=f"u{n}")], ops=rate)
        for n in range(count + SAMPLES)
    ]
    title = f"one more quota at {count:,}"
    run.measure_single_additions(
        title, rows, lambda some: run.add("AlterClientQuotas", 1, "entries", some, "entries")
    )


def scrape(run: Run, count: int) -> None:
    request = urllib.request.Request(
        f"http://{run.broker.metrics}/metrics", headers={"Accept-Encoding": "gzip"}
    )
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    opener.open(request).close()
    with run.measured(f"100 topics of {count // 100} partitions are made"):
        run.create(100, count // 100)
    with run.measured(f"a compressed scrape of {count:,} partitions"), opener.open(request) as response:
        response.read()


def lag(run: Run, count: int) -> None:
    run.create(count, 2)
    for number in range(count):
        run.commit(f"g{number}", [f"t{(number + n) % count}" for n in range(5)])
    command = [sys.executable, "-m", "pykbroker", "lag", "--bootstrap-server", run.broker.bootstrap]
    with run.measured(f"`pykbroker lag` of {count:,} groups"):
        subprocess.run(command, stdout=subprocess.DEVNULL, check=True)


def watches(run: Run, count: int) -> None:
    """Measure writes to a watched znode. The watchers never read their notifications."""

    def packet(op: proto.Op, message: Any, **fields: Any) -> bytes:
        return proto.request_packet(1, op, proto.build(message, path=znodes.PATH, **fields))

    def session(number: int) -> socket.socket:
        source = f"127.0.1.{1 + number // MAX_SESSIONS_PER_IP}", 0
        address = rawwire.parse_address(run.broker.znodes)
        return znodes.with_session(socket.create_connection(address, znodes.TIMEOUT_S, source))

    with ExitStack() as stack:
        writer, *watchers = (stack.enter_context(session(number)) for number in range(count + 1))
        assert not znodes.call(writer, packet(proto.Op.CREATE, schemas.CreateRequest, acl=OPEN_ACL_UNSAFE))
        for each in watchers:
            assert not znodes.call(each, packet(proto.Op.ADD_WATCH, schemas.WatchesRequest, type=0))
        with run.measured(f"a change of a znode that {count:,} sessions watch", SAMPLES):
            for _ in range(SAMPLES):
                assert not znodes.call(writer, znodes.SET)


def restart(run: Run, count: int) -> None:
    """Measure startup after SIGKILL, which also ends the bystander."""
    run.create(count)
    for number in range(count):
        run.client.sock.sendall(rawwire.produce_request(0, f"t{number}", small_batch()))
        rawwire.read_frame(run.client.sock)
    run.broker.kill9()
    begin = time.perf_counter()
    run.broker.start()
    print(
        f"| a start after a kill, with {count:,} topics | | {(time.perf_counter() - begin) * 1e3:,.1f} | | |"
    )


JOBS: dict[Callable[[Run, int], None], tuple[int, ...]] = {
    topics: (500, 5000),
    groups: (1000, 10_000),
    subjects: (500, 5000),
    members: (100, 300, 1000),
    pattern: (500, 1500, 5000),
    acls: (300, 3000),
    resources: (1000, 10_000),
    users: (1000, 10_000),
    quotas: (1000, 3000, 10_000),
    scrape: (1000, 3000, 10_000),
    lag: (200, 600, 2000),
    watches: (100, 300, 1000),
    restart: (500, 1500, 5000),
}
ONLY_WITH_SERVE = scrape, watches, restart


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    by_name = {job.__name__: job for job in JOBS}
    parser.add_argument("jobs", nargs="*", metavar="JOB", help=", ".join(by_name))
    parser.add_argument("--broker", choices=BROKERS, default="serve")
    arguments = parser.parse_args()
    names, kind = arguments.jobs, BROKERS[arguments.broker]
    if kind is not BrokerWithPorts:
        by_name = {name: job for name, job in by_name.items() if job not in ONLY_WITH_SERVE}
    if unknown := set(names) - by_name.keys():
        parser.error(f"unknown job {min(unknown)}; choose from {', '.join(by_name)}")
    _, hard_limit = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard_limit, hard_limit))
    print("| | CPU time, ms | wall time, ms | others wait, ms | memory, MB |\n|---|---|---|---|---|")
    for job in map(by_name.__getitem__, names or by_name):
        for count in JOBS[job]:
            with (
                kind() as broker,
                closing(Client(broker.bootstrap)) as client,
                bystander(broker.bootstrap) as worst_ms,
            ):
                run = Run(broker, client, worst_ms)
                job(run, count)
                if isinstance(broker, Fixture):
                    with run.measured("the reset after that"):
                        broker.begin_next_test()


if __name__ == "__main__":
    main()
