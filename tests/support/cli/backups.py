"""Run `pykbroker backup` and `pykbroker restore` between two brokers, and compare them."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest
from confluent_kafka import Producer

from pykbroker.base.machine.clock import SystemClock
from pykbroker.testing import Broker
from pykbroker.tools.backups import backup_run
from pykbroker.tools.backups.folder import BackupFolder
from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.group_offsets import commit
from pykbroker.tools.client.record_writer import RecordWriter
from pykbroker.tools.client.topic_lookup import offset_bounds, require_topics
from tests.support.cli.fixtures import CommandResult, Run
from tests.support.waiting import DEADLINE_S

DAY_MS = 86_400_000
QUEUE_BATCH = RecordWriter.write_batch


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


@pytest.fixture(scope="module")
def kafka_target() -> Iterator[Broker]:
    """A broker that cannot keep the original offsets."""
    with Broker({"log.initial.task.delay.ms": 86_400_000, "pykbroker.emulate": "4.1"}) as broker:
        yield broker


@pytest.fixture(params=["pykbroker", "kafka"])
def any_site(request: pytest.FixtureRequest, site: Site) -> Site:
    if request.param == "kafka":
        site.new = request.getfixturevalue("kafka_target")
        site.new.clear()
    return site


@pytest.fixture
def site(run_plain: Run, broker: Broker, module_target: Broker, tmp_path: Path) -> Site:
    module_target.clear()
    return Site(run_plain, broker, module_target, tmp_path / "backup")


def run_later(monkeypatch, days):
    """Move the time of the command, and not that of the brokers."""

    class LaterClock(SystemClock):
        def now_ms(self):
            return super().now_ms() + days * DAY_MS

    monkeypatch.setattr("pykbroker.cli.backups.backup.SystemClock", LaterClock)
    monkeypatch.setattr(backup_run, "SystemClock", LaterClock)


def values(broker, topic: str = "orders") -> list[str | None]:
    return [each.value and each.value.decode() for each in broker.records(topic)]


def contents(broker, topic: str = "orders") -> list[tuple]:
    """Return the records without their offsets."""
    return [(each.partition, *each[3:]) for each in broker.records(topic)]


def bounds(broker, topic: str = "orders") -> list[tuple[int, int]]:
    """Return the log start offset and the end offset of each partition."""
    with Cluster.bootstrap(broker.bootstrap_servers, None) as cluster:
        starts, ends = offset_bounds(cluster, require_topics(cluster, [topic]))
    return [(starts[key], ends[key]) for key in sorted(ends)]


def unread(broker, group: str, topic: str = "orders") -> list[str]:
    offsets = broker.groups[group].offsets
    return [
        each.value.decode() for each in broker.records(topic) if each.offset >= offsets[topic, each.partition]
    ]


def set_offset(broker, group: str, offset: int, topic: str = "orders", metadata: str = "") -> None:
    with Cluster.bootstrap(broker.bootstrap_servers, None) as cluster:
        commit(cluster, group, {(topic, 0): offset}, metadata={(topic, 0): metadata})


def write_batch_at_once(writer: RecordWriter, partition: int, batch: bytes) -> None:
    """Replace `RecordWriter.write_batch`, so that a test can act between two stored batches."""
    QUEUE_BATCH(writer, partition, batch)
    writer.flush()


def transactional_producer(broker, name: str) -> Producer:
    producer = Producer(broker.client_settings() | {"transactional.id": name, "log_level": 0})
    producer.init_transactions(DEADLINE_S)
    return producer


def write_transactions(broker, *transactions: tuple[bool, list[str]]) -> None:
    """Write each list of values to `orders`, and commit or abort it."""
    producer = transactional_producer(broker, "shop")
    for commits, texts in transactions:
        begin(producer, *texts)
        producer.commit_transaction(DEADLINE_S) if commits else producer.abort_transaction(DEADLINE_S)


def begin(producer: Producer, *texts: str) -> None:
    producer.begin_transaction()
    for text in texts:
        producer.produce("orders", text, key="k")
    producer.flush(DEADLINE_S)
