"""Each kind of trouble for each victim, with real processes and stock clients. `make faults` tries all, `make test` a few.

    make faults
    make faults ARGS="-k 'leader and killed'"

Nothing that was acknowledged may be lost, doubled or out of order, whoever is in trouble. All partitions can be written
again while it lasts. Once it is over, all replicas are in sync and byte for byte the same. Each wait is for an event.
"""

from __future__ import annotations

import os
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from itertools import count
from pathlib import Path

import pytest
from confluent_kafka.admin import NewTopic

from tests.faults.processes.cluster import BROKERS, ProcessCluster, eventually
from tests.faults.processes.faults import KINDS, Victim
from tests.faults.processes.links import ZNODES
from tests.faults.processes.traffic import Reader, Writer, findings, left_in
from tests.simulation.history_check import MOST_TOLD

MESSAGES = int(os.environ.get("FAULT_MESSAGES", "0"))
FEW = 400  # messages, where nobody says how many
OF_EVERY_RUN = [("leader", "disk_failing"), (ZNODES, "killed")]
"""Neither waits for the end of a session."""
VICTIMS = "leader", "follower", "controller", ZNODES
ALL = [(victim, name) for name in KINDS for victim in VICTIMS]

PARTITIONS = 4
TRAFFIC_S = 12  # in which many messages would be written without any trouble
LEAST_A_SECOND = 300
WRITES_AGAIN_S = 60.0
IN_SYNC_S = 120.0

topics = count(1)


class Clusters:
    """One for all cells, until one of them has failed: who comes next gets another."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._numbers = count(1)
        self._now: ProcessCluster | None = None
        self._end = ExitStack()

    def lend(self) -> ProcessCluster:
        if self._now is None:
            self._now = self._end.enter_context(ProcessCluster(self._folder / f"{next(self._numbers)}"))
        return self._now

    def drop(self) -> None:
        self._now = None
        self._end.close()


@pytest.fixture(scope="module")
def clusters(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Clusters]:
    made = Clusters(tmp_path_factory.mktemp("clusters"))
    yield made
    made.drop()


def seconds_until(what: str, is_so: Callable[[], object], within_s: float) -> float:
    """Raises: AssertionError."""
    begun = time.monotonic()
    try:
        eventually(is_so, within_s)
    except AssertionError:
        raise AssertionError(f"not within {within_s:.0f} s: {what}") from None
    return time.monotonic() - begun


def make_topic(cluster: ProcessCluster) -> tuple[str, dict[str, str]]:
    """Its name, and who is who: the controller and another broker lead half of the partitions each, and the third none."""
    controller = cluster.controller()
    leader, follower = (int(each) for each in BROKERS if int(each) != controller)
    name = f"t{next(topics)}"
    chosen = [[leader, controller, follower], [controller, leader, follower]] * (PARTITIONS // 2)
    cluster.admin.create_topics([NewTopic(name, PARTITIONS, replica_assignment=chosen)])[name].result()
    return name, dict(zip(VICTIMS, (str(leader), str(follower), str(controller), ZNODES), strict=True))


@pytest.mark.slow
@pytest.mark.timeout(900)
@pytest.mark.parametrize(("victim", "trouble"), ALL if MESSAGES else OF_EVERY_RUN)
def test_nothing_is_lost_and_clients_go_on(clusters: Clusters, victim: str, trouble: str) -> None:
    cluster = clusters.lend()
    try:
        told = try_cell(cluster, victim, trouble, MESSAGES or FEW)
    except BaseException as error:
        print(f"\n{victim} {trouble}: {str(error) or error!r}", flush=True)
        clusters.drop()
        raise
    print(f"\n{victim} {trouble}: {told}", flush=True)


def try_cell(cluster: ProcessCluster, victim: str, trouble: str, messages: int) -> str:
    """What is to be told of it. Raises: AssertionError, with all that is wrong."""
    eventually(cluster.is_in_sync, IN_SYNC_S)
    topic, names = make_topic(cluster)
    with Reader(cluster.bootstrap, topic, topic) as reader:
        with Writer(
            cluster.bootstrap, topic, PARTITIONS, max(messages // TRAFFIC_S, LEAST_A_SECOND)
        ) as writer:

            def get_on() -> float:
                before = [*writer.sent]
                return seconds_until(
                    "all partitions are written", lambda: not writer.stuck(before), WRITES_AGAIN_S
                )

            def write(total: int) -> None:
                eventually(lambda: writer.total >= total, IN_SYNC_S)

            get_on()
            write(messages // 3)
            with KINDS[trouble](Victim(cluster, names[victim], get_on)):
                paused_s = get_on()
                write(writer.total + messages // 3)
            back_s = seconds_until("all replicas are in sync", cluster.is_in_sync, IN_SYNC_S)
            get_on()
            write(messages)
        left = [*left_in(cluster.bootstrap, topic, PARTITIONS)]
        ends = {index: records[-1][0] + 1 for index, records in enumerate(left)}
        seconds_until("the group has read all", lambda: reader.committed == ends, IN_SYNC_S)
    eventually(cluster.is_in_sync, IN_SYNC_S)
    wrong = [
        *findings(topic, writer, reader, left),
        *cluster.differing(topic, PARTITIONS),
        *cluster.outcries(),
    ]
    assert not wrong, "\n".join(wrong[:MOST_TOLD])
    cluster.admin.delete_topics([topic])[topic].result()  # the metadata can be written, too
    return (
        f"written again after {paused_s:.1f} s, in sync {back_s:.1f} s after its end, {writer.total} messages"
    )
