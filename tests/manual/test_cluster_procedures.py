"""The manual's procedures for voters, backups and the move to a quorum work as they are written, and lose nothing."""

from __future__ import annotations

import re
import shutil
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from tests.support.processes.documented_cluster import (
    BOOTSTRAP,
    cluster_settings,
    consumed_values,
    produce,
    start_cluster,
)
from tests.support.processes.procedures import Machines, steps_of

pytestmark = [
    pytest.mark.timeout(600),
    pytest.mark.skipif(not (shutil.which("bash") and shutil.which("curl")), reason="needs bash and curl"),
]


@pytest.fixture
def machines(tmp_path: Path) -> Iterator[Machines]:
    with closing(Machines(tmp_path)) as created:
        yield created
        assert created.errors() == []


def without_quorum(settings: str) -> str:
    return re.sub(r"(?m)^(process\.roles|controller\.).*\n|,CONTROLLER://:9093", "", settings)


def single_broker_settings() -> str:
    return re.sub(r"(?m)^.*(replica|isr).*\n", "", without_quorum(cluster_settings()))


@pytest.mark.slower
def test_one_broker_grows_into_a_cluster(machines: Machines) -> None:
    start_cluster(machines, single_broker_settings(), "a")
    machines.follow("migration.md", "From one broker to a cluster")
    machines.stop("a")
    produce(machines, "second", "--bootstrap-server b:9092")
    machines.run("b", "pykbroker topic create later --replicas 2 --bootstrap-server b:9092")
    machines.start("a")
    machines.run("a", "curl -s localhost:9308/health", ["the broker is healthy, ..."])
    assert consumed_values(machines) == ["first", "second"]


@pytest.mark.slower
def test_voters_are_added_removed_and_replaced(machines: Machines) -> None:
    start_cluster(machines, cluster_settings())
    machines.follow("quorum.md", "Replace a voter's disk")
    machines.follow("operations.md", "Replace a failed disk")
    for title in "Add voters", "Remove voters", "Replace a voter":
        machines.follow("quorum.md", title)
    produce(machines, "second")
    assert consumed_values(machines) == ["first", "second"]


@pytest.mark.parametrize("store", ["log/__cluster_metadata-0/zk", "log.zk"])
def test_one_broker_is_backed_up_and_restored(machines: Machines, store: str) -> None:
    (machines.home("a") / "lib" / store).mkdir(parents=True)
    start_cluster(machines, single_broker_settings(), "a")
    machines.follow("backup.md", "Back up one broker")
    machines.run("a", f"pykbroker topic delete orders --yes {BOOTSTRAP}")
    machines.follow("backup.md", "Restore one broker")
    assert (machines.home("a") / "lib" / store / "version-2").is_dir()
    assert ("log.zk" in machines.logs()) == (store == "log.zk")
    assert consumed_values(machines) == ["first"]


@pytest.mark.slower
def test_cluster_is_restored_from_its_newest_backup(machines: Machines) -> None:
    start_cluster(machines, cluster_settings())
    machines.run("a", f"pykbroker topic create deleted {BOOTSTRAP}")
    machines.follow("backup.md", "Back up a running cluster")
    machines.follow("backup.md", "Back up one broker")
    produce(machines, "second")
    machines.run("a", f"pykbroker topic delete deleted --yes {BOOTSTRAP}")
    for name in "bc":
        for step in steps_of("backup.md", "Back up one broker"):
            machines.perform(step._replace(machines=[name]))
    produce(machines, "lost")
    machines.follow("backup.md", "Restore a cluster")
    assert consumed_values(machines) == ["first", "second"]
    assert machines.run("a", f"pykbroker kafka-topics --list --exclude-internal {BOOTSTRAP}").split() == [
        "orders"
    ]
    assert "The quorum has formed from backups" in machines.logs()


@pytest.mark.slower
def test_stray_logs_are_restored_on_every_broker(machines: Machines) -> None:
    start_cluster(machines, cluster_settings())
    machines.stop("a")
    produce(machines, "second", "--bootstrap-server b:9092")
    machines.stop("b", "c")
    for name in "abc":
        machines.run(name, "rm -r lib/log/__cluster_metadata-0 lib/log/meta.properties")
        machines.start(name)
    *steps, check = steps_of("operations.md", "Restore stray logs")
    machines.perform(check)
    for name in "abc":
        for step in steps:
            machines.perform(step._replace(machines=[name]))
    machines.perform(check)
    assert consumed_values(machines) == ["first", "second"]


@pytest.mark.slower
def test_cluster_moves_from_zookeeper_to_a_quorum(machines: Machines) -> None:
    machines.start("z", "zookeeper", "--listen", "z:2181", "--data-dir", "/var/lib/pykbroker/zk")
    start_cluster(machines, without_quorum(cluster_settings()) + "zookeeper.connect=z:2181/kafka\n")
    machines.follow("migration.md", "From ZooKeeper to a quorum")
    machines.stop("z")
    produce(machines, "second")
    assert consumed_values(machines) == ["first", "second"]
