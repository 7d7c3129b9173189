"""A broker keeps working while the three servers of its Apache ZooKeeper ensemble are killed and restarted in turn.

Meanwhile a producer writes, a group consumes, and a client changes the metadata. No request may fail permanently, no
record may be lost, and the broker must keep its session. Each server is killed once, or repeatedly for ENSEMBLE_MINUTES.
The test prints the highest latencies, and is skipped if Java or the jars are missing.
"""

from __future__ import annotations

import os
import threading
import time
from collections.abc import Callable, Sequence
from pathlib import Path

import pytest

from pykbroker_conformance.harness.fetched import Unavailable
from pykbroker_conformance.reference.ensemble import ZooKeeperEnsemble
from tests.support.processes.process import ServerProcess
from tests.support.waiting import DEADLINE_S, eventually

confluent_kafka = pytest.importorskip("confluent_kafka")
admin = pytest.importorskip("confluent_kafka.admin")

MINUTES = float(os.environ.get("ENSEMBLE_MINUTES", "0"))
STEPS = 20  # The steps that each client takes between two kills.
CLIENT_TIMEOUT_S = 60
PAUSE_S = 0 if MINUTES else 0.02  # The pause between two steps.


class Worker:
    """Repeat an operation in a thread, and record its highest latency. An exception fails the test."""

    def __init__(self, name: str, work: Callable[[], object]) -> None:
        self.name, self._work = name, work
        self.times, self.longest_s = 0, 0.0
        self.error: Exception | None = None
        self._over = threading.Event()
        self._thread = threading.Thread(target=self._run, name=name)

    def _run(self) -> None:
        while not self._over.wait(PAUSE_S):
            begin = time.monotonic()
            try:
                self._work()
            except Exception as error:
                self.error = error
                return
            self.longest_s = max(self.longest_s, time.monotonic() - begin)
            self.times += 1

    def wait_for(self, steps: int) -> None:
        """Wait until the operation has run this many more times, or raise the error that stopped it."""
        wanted = self.times + steps
        eventually(lambda: self.times >= wanted or self.error is not None, what=f"progress of {self.name}")
        if self.error is not None:
            raise self.error

    def __enter__(self) -> Worker:
        self._thread.start()
        return self

    def __exit__(self, *exc: object) -> None:
        self._over.set()
        self._thread.join()


@pytest.mark.slower
def test_broker_survives_the_loss_of_each_ensemble_member(tmp_path: Path) -> None:
    ensemble = ZooKeeperEnsemble(tmp_path / "zookeeper")
    broker = ServerProcess(tmp_path / "broker")
    try:
        try:
            ensemble.start()
        except Unavailable as error:
            pytest.skip(str(error))
        broker.arguments += ["--zookeeper", f"{ensemble.bootstrap}/kafka"]
        broker.start()
        kills = kill_members_under_load(broker.bootstrap, ensemble)
        assert not [line for line in broker.log_lines("WARNING", "ERROR") if "expired" in line], (
            "the broker's session expired"
        )
        print(f"{kills} members killed")
        assert broker.stop() == 0
    finally:
        broker.kill()
        ensemble.close()


def kill_members_in_turn(ensemble: ZooKeeperEnsemble, clients: Sequence[Worker]) -> int:
    """Kill each member once, or repeatedly for MINUTES, after all clients made progress. Return the number of kills."""
    ends, kills = time.monotonic() + MINUTES * 60, 0
    while kills < len(ensemble.members) or time.monotonic() < ends:
        member = ensemble.members[kills % len(ensemble.members)]
        for client in clients:
            client.wait_for(STEPS)
        member.kill9()
        member.start()
        kills += 1
    return kills


def kill_members_under_load(bootstrap: str, ensemble: ZooKeeperEnsemble) -> int:
    """Kill members while clients work, check the clients' results, and return the number of kills."""
    servers = {"bootstrap.servers": bootstrap}
    producer = confluent_kafka.Producer({**servers, "enable.idempotence": True, "linger.ms": 0})
    administrator = admin.AdminClient(servers)
    reader = confluent_kafka.Consumer({**servers, "group.id": "readers", "auto.offset.reset": "earliest"})
    topic = admin.ConfigResource(admin.ConfigResource.Type.TOPIC, "counted")
    sent, seen, setting = [0], [], [10**9]

    def produce() -> None:
        producer.produce("counted", str(sent[0]).encode())
        assert producer.flush(DEADLINE_S) == 0, "a record was not acknowledged"
        sent[0] += 1

    def read() -> bool:
        """Poll once, and return whether a record arrived."""
        message = reader.poll(1)
        if message is not None:
            assert message.error() is None, message.error()
            seen.append(int(message.value()))
        return message is not None

    def alter_config() -> None:
        setting[0] += 1
        entry = admin.ConfigEntry(
            "retention.ms", str(setting[0]), incremental_operation=admin.AlterConfigOpType.SET
        )
        wanted = admin.ConfigResource(topic.restype, topic.name, incremental_configs=[entry])
        errors = []

        def is_altered() -> bool:
            try:
                administrator.incremental_alter_configs([wanted], request_timeout=CLIENT_TIMEOUT_S)[
                    wanted
                ].result()
            except confluent_kafka.KafkaException as error:
                errors.append(error)
                return False
            return True

        eventually(is_altered, what=lambda: f"the config change, which failed with {errors[-1]}")

    administrator.create_topics([admin.NewTopic("counted", 1)])["counted"].result()
    reader.subscribe(["counted"])
    with (
        Worker("produce", produce) as first,
        Worker("read", read) as second,
        Worker("set", alter_config) as third,
    ):
        workers = (first, second, third)
        kills = kill_members_in_turn(ensemble, workers)
    while len(seen) < sent[0]:
        eventually(read, what=f"record {len(seen)} of {sent[0]}")
    reader.close()
    for worker in workers:
        print(f"{worker.name}: {worker.times} times, {worker.longest_s:.2f} s at most")
        assert worker.error is None, worker.error
    assert seen == list(range(sent[0]))
    assert administrator.describe_configs([topic])[topic].result()["retention.ms"].value == str(setting[0])
    return kills
