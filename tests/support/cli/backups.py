"""Run `pykbroker backup` and `pykbroker restore` between two brokers, and compare them."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest
from confluent_kafka import Producer

from pykbroker.testing import Broker
from pykbroker.tools.backups.folder import BackupFolder
from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.group_offsets import commit
from tests.support.cli.fixtures import CommandResult, Run
from tests.support.waiting import DEADLINE_S


@dataclass
class Site:
    """The broker `old` is backed up into `path`, which is restored into `new`."""

    run_plain: Run
    old: Broker
    new: Broker
    path: Path

    def run(self, broker, *arguments: str) -> CommandResult:
        return self.run_plain(*arguments, "--bootstrap-server", broker.bootstrap_servers)

    def backup(self, *options: str, code: int = 0) -> CommandResult:
        done = self.run(self.old, "backup", str(self.path), *options)
        assert done.code == code, done.err
        return done

    def restore(self, *options: str, code: int = 0) -> CommandResult:
        done = self.run(self.new, "restore", str(self.path), *options)
        assert done.code == code, done.err
        return done

    def delete_before(self, offset: int, topic: str = "orders") -> None:
        plan = self.path.with_name("plan.json")
        plan.write_text(f'{{"partitions": [{{"topic": "{topic}", "partition": 0, "offset": {offset}}}]}}')
        assert self.run(self.old, "kafka-delete-records", "--offset-json-file", str(plan)).code == 0

    def generations(self, topic: str = "orders"):
        return BackupFolder(str(self.path)).read_manifest().generations_of(topic)

    def segments(self) -> list[Path]:
        return sorted(self.path.rglob("*.log"))


@pytest.fixture(scope="module")
def module_target() -> Iterator[Broker]:
    with Broker({"log.initial.task.delay.ms": 86_400_000}) as broker:
        yield broker


@pytest.fixture
def site(run_plain: Run, broker: Broker, module_target: Broker, tmp_path: Path) -> Site:
    module_target.clear()
    return Site(run_plain, broker, module_target, tmp_path / "backup")


def values(broker, topic: str = "orders") -> list[str | None]:
    return [each.value and each.value.decode() for each in broker.records(topic)]


def contents(broker, topic: str = "orders") -> list[tuple]:
    """Return the records without their offsets."""
    return [(each.partition, *each[3:]) for each in broker.records(topic)]


def unread(broker, group: str, topic: str = "orders") -> list[str]:
    offsets = broker.groups[group].offsets
    return [
        each.value.decode() for each in broker.records(topic) if each.offset >= offsets[topic, each.partition]
    ]


def set_offset(broker, group: str, offset: int, topic: str = "orders", metadata: str = "") -> None:
    with Cluster.bootstrap(broker.bootstrap_servers, None) as cluster:
        commit(cluster, group, {(topic, 0): offset}, metadata={(topic, 0): metadata})


def transactional_producer(broker, name: str) -> Producer:
    producer = Producer(broker.client_settings() | {"transactional.id": name, "log_level": 0})
    producer.init_transactions(DEADLINE_S)
    return producer


def begin(producer: Producer, *texts: str) -> None:
    producer.begin_transaction()
    for text in texts:
        producer.produce("orders", text)
    producer.flush(DEADLINE_S)
