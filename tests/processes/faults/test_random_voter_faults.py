"""Kill, pause or isolate random nodes of a three-voter cluster, one at a time.

    make voter-faults                        # 100 faults, in 20 to 30 minutes
    make voter-faults FAULT_COUNT=10 SEED=7

Meanwhile stock clients produce, consume and copy in transactions, and probes change configs, topics and users. Nothing
acknowledged may be lost. `make voter-faults` needs an idle machine, because it also fails if a stall lasts longer than the
broker session timeout plus GRACE_S. tests/simulated_clusters/znodes/test_voters.py checks that bound in virtual time.
"""

from __future__ import annotations

import os
import random
import sys
import threading
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack
from pathlib import Path

import pytest
from confluent_kafka.admin import NewTopic

from tests.support.faults.history_check import MAX_REPORTED
from tests.support.processes.cluster import BROKERS, VOTER_SESSION_S, VoterCluster
from tests.support.processes.copier_supervisor import CopierSupervisor
from tests.support.processes.faults import FAULTS, Victim
from tests.support.processes.probes import METADATA, MetadataProbe, ProduceProbe, Progress
from tests.support.processes.socket_client import SocketClient
from tests.support.processes.workload import RecordingConsumer, RecordingProducer, read_partitions, violations
from tests.support.seeds import seeded_random
from tests.support.waiting import eventually

FAULT_COUNT = int(os.environ.get("FAULT_COUNT", "0"))
DEFAULT_CASES = [("killed", False)]
"""This case does not wait for a session to expire."""
NODE_FAULTS = (
    "killed",
    "killed",
    "stopped",
    "paused",
    "partitioned_from_peers",
    "isolated",
    "outbound_blocked",
)

GRACE_S = 2.0
COPY_TIMEOUT_S = 300.0  # The time for copying the remaining records at the end.
SHORT_S, LONG_S = 2.0, VOTER_SESSION_S + 4
PARTITIONS, RECORDS_PER_SECOND = 3, 60
TRANSACTION_SIZE = 500
NEVER = 1 << 60


class BackgroundCopier:
    """Copy partition 0 of a topic in transactions, and restart the copier whenever it fails."""

    def __init__(self, bootstrap: str, source: str) -> None:
        self._upto = NEVER
        self._supervisor = CopierSupervisor(self._command, bootstrap)
        self._source = source
        self._restart_requested = threading.Event()
        self._thread = threading.Thread(target=self._run, daemon=True)

    def _command(self, bootstrap: str, start: int) -> list[str]:
        numbers = map(str, (self._upto, TRANSACTION_SIZE, start))
        return [
            sys.executable,
            "-m",
            "tests.support.processes.copier",
            bootstrap,
            self._source,
            "copy",
            *numbers,
        ]

    def _run(self) -> None:
        for process in self._supervisor.steps():
            if self._restart_requested.is_set():
                self._restart_requested.clear()
                process.kill()

    def __enter__(self) -> BackgroundCopier:
        self._thread.start()
        return self

    def __exit__(self, *exc: object) -> None:
        if any(exc):
            self.finish(0)

    def finish(self, upto: int) -> None:
        """Wait until the copier has copied this many records."""
        self._upto = upto
        self._restart_requested.set()
        self._thread.join(COPY_TIMEOUT_S)
        assert not self._thread.is_alive(), "the copier did not finish"


def choose_faults(rng: random.Random) -> Iterator[tuple[str, str, bool]]:
    """Yield a node, a fault, and whether the fault lasts until other nodes have taken over."""
    for fault, is_long in DEFAULT_CASES if not FAULT_COUNT else ():
        yield rng.choice(BROKERS), fault, is_long
    for _ in range(FAULT_COUNT):
        yield rng.choice(BROKERS), rng.choice(NODE_FAULTS), rng.random() < 0.6


def inject_fault(
    cluster: VoterCluster, progress: Progress, name: str, fault: str, is_long: bool
) -> Sequence[str]:
    """Inject a fault and wait for recovery. Return a description of each stall that lasted too long."""
    progress.reset()
    started = time.monotonic()

    def wait_for_progress() -> None:
        since = time.monotonic()
        eventually(lambda: progress.has_progressed(since), what="writes and metadata changes to resume")

    with FAULTS[fault](Victim(cluster, name, wait_for_progress, LONG_S if is_long else SHORT_S)):
        if is_long:
            wait_for_progress()
    fault_ended = time.monotonic()
    eventually(cluster.is_healthy, what="all nodes to catch up")
    recovery_s = time.monotonic() - fault_ended
    wait_for_progress()
    longest = progress.longest_stalls()
    waited = ", ".join(f"{what} {longest_s:.1f} s" for what, longest_s in longest.items())
    length = "(long)" if is_long else "(short)"
    print(
        f"{time.strftime('%H:%M:%S')} node {name} {fault} {length}: {waited}; recovered after {recovery_s:.1f} s,"
        f" {time.monotonic() - started:.0f} s in total",
        flush=True,
    )
    return [
        f"{what} stalled for {longest_s:.1f} s, while node {name} was {fault} {length}"
        for what, longest_s in longest.items()
        if FAULT_COUNT and longest_s > VOTER_SESSION_S + GRACE_S
    ]


@pytest.mark.slower
@pytest.mark.timeout(0 if FAULT_COUNT else 240)
def test_random_voter_faults_lose_nothing_and_stall_briefly(tmp_path: Path) -> None:
    with ExitStack() as stack:
        cluster = stack.enter_context(VoterCluster(tmp_path))
        addresses = dict(zip(BROKERS, cluster.bootstrap.split(","), strict=True))
        written = [f"written-{name}" for name in BROKERS]
        progress = Progress([METADATA, *written])
        changes = [MetadataProbe(address, name, progress) for name, address in addresses.items()]
        topics = [NewTopic("t", PARTITIONS), NewTopic("copy", 1)]
        topics += [
            NewTopic(topic, replica_assignment=[[(first + n) % 3 for n in range(3)]], num_partitions=1)
            for first, topic in enumerate(written)
        ]
        topics += [NewTopic(each.altered_topic, 1) for each in changes]
        for created in cluster.admin.create_topics(topics).values():
            created.result()
        eventually(cluster.is_healthy)
        problems: list[str] = []
        late: list[str] = []
        with RecordingConsumer(cluster.bootstrap, "t", "readers") as consumer:
            with ExitStack() as working:
                copier = working.enter_context(BackgroundCopier(cluster.bootstrap, "t"))
                producer = working.enter_context(
                    RecordingProducer(cluster.bootstrap, "t", PARTITIONS, RECORDS_PER_SECOND)
                )
                for each in changes:
                    working.enter_context(each)
                for address in addresses.values():
                    working.enter_context(ProduceProbe(address, written, progress))
                eventually(
                    lambda: all(each.has_created_topic_and_user for each in changes),
                    what="a metadata change on every node",
                )
                eventually(
                    lambda: consumer.committed and not producer.stalled_partitions([0] * PARTITIONS),
                    what="all clients to make progress",
                )
                for name, fault, is_long in choose_faults(seeded_random(1)):
                    late += inject_fault(cluster, progress, name, fault, is_long)
            stored = [*read_partitions(cluster.bootstrap, "t", PARTITIONS)]
            ends = {index: records[-1][0] + 1 for index, records in enumerate(stored)}
            eventually(lambda: consumer.committed == ends, what="the group to consume all records")
        eventually(cluster.is_healthy)
        problems += violations("t", producer, consumer, stored)
        problems += cluster.replica_differences("t", PARTITIONS)
        problems += cluster.tracebacks()
        for name, node in cluster.nodes.items():
            with SocketClient(node.address) as client:
                problems += [
                    f"node {name}: {each}" for change in changes for each in change.violations(client)
                ]
        problems += [repr(each.error) for each in changes if each.error is not None]
        print("\n".join((problems + late)[:MAX_REPORTED]), flush=True)
        copier.finish(ends[0])
        (copied,) = read_partitions(cluster.bootstrap, "copy", 1)
        if [value for _, value in copied] != [value for _, value in stored[0]]:
            problems.append(f"the copy of {len(stored[0])} records differs, and has {len(copied)}")
        print(
            f"{producer.total} records, {len(copied)} copied, {sum(len(each.created) for each in changes)} topics and"
            f" {sum(len(each.users) for each in changes)} users",
            flush=True,
        )
        problems += late  # Data loss is reported first.
        assert not problems, "\n".join(problems[:MAX_REPORTED])
