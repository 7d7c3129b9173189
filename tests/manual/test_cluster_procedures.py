"""The manual's procedures for voters, backups and the move to a quorum work as they are written, and lose nothing."""

from __future__ import annotations

import re
import shutil
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from tests.support.processes.doc_examples import blocks
from tests.support.processes.documented_cluster import (
    BOOTSTRAP,
    METRICS,
    cluster_settings,
    consumed_values,
    produce,
    start_cluster,
)
from tests.support.processes.procedures import Machines, section, steps_of

pytestmark = [
    pytest.mark.timeout(600),
    pytest.mark.skipif(not (shutil.which("bash") and shutil.which("curl")), reason="needs bash and curl"),
]
GROW = "From one broker to a cluster"
CHANGE = "Add, remove or replace voters"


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
def test_secured_broker_grows_into_a_cluster(machines: Machines) -> None:
    settings, admin = blocks(section("security.md", "Add an ACL"), "properties")
    (machines.home("a") / "server.properties").write_text(settings + METRICS)
    (machines.home("a") / "admin.properties").write_text(admin)
    as_admin = "--command-config admin.properties --bootstrap-server"
    machines.run("a", "pykbroker tls dev tls")
    machines.start("a")
    machines.run("a", "curl -s localhost:9308/health", ["the broker is healthy, ..."])
    machines.run("a", f"pykbroker acl allow reader read --topic orders {as_admin} a:9092")
    produce(machines, "first", f"{as_admin} a:9092")

    for step in steps_of("migration.md", GROW):
        machines.perform(step._replace(command=step.command.replace("--bootstrap-server", as_admin)))
    machines.stop("a")
    produce(machines, "second", f"{as_admin} b:9092")
    machines.run("a", f"pykbroker consume orders --stop-at-end {as_admin} c:9092", ["first", "second"])
    machines.run("a", f"pykbroker acl list {as_admin} c:9092", ["...reader..."])


@pytest.mark.slower
def test_one_broker_grows_into_a_cluster(machines: Machines) -> None:
    start_cluster(machines, single_broker_settings().replace("node.id=1\n", ""), "a")
    for step in steps_of("migration.md", GROW):
        is_for_security = "node-secret" in step.command or "tls" in step.command.split()
        if not is_for_security:
            machines.perform(step)
    machines.stop("a")
    produce(machines, "second", "--bootstrap-server b:9092")
    machines.run("b", "pykbroker topic create later --replicas 2 --bootstrap-server b:9092")
    machines.start("a")
    machines.run("a", "curl -s localhost:9308/health", ["the broker is healthy, ..."])
    assert consumed_values(machines) == ["first", "second"]


@pytest.mark.slower
def test_disk_and_voter_are_replaced(machines: Machines) -> None:
    start_cluster(machines, cluster_settings())
    machines.follow("quorum.md", "Replace a voter's disk")
    machines.follow("failures.md", "Replace a failed disk")
    check, *start_new, edit, wait = steps_of("quorum.md", CHANGE)[:6]
    for step in check, *start_new, edit._replace(machines=["a"]):
        machines.perform(step)
    pending = "The change of the voters from 1,2,3 to 1,2,4 is pending: node 2 has the voters 1,2,3"
    describe = f"pykbroker kafka-metadata-quorum {BOOTSTRAP} describe"
    machines.run("a", f"{describe} --status", [f"PendingChange: {pending}"])
    machines.run("a", f"{describe} --replication 2>&1 >/dev/null", [pending])
    machines.run("b", "curl -sf localhost:9308/health", ["the broker is healthy, ...", pending])
    for step in edit._replace(machines=["b"]), wait, *steps_of("quorum.md", CHANGE)[6:]:
        machines.perform(step)
    produce(machines, "second")
    assert consumed_values(machines) == ["first", "second"]


def block_a_recorded_change(machines: Machines) -> None:
    """Make it look as if node 1 had missed its admission after 1,2,9 became 1,2,3, and empty the metadata of node 2."""
    machines.stop("a", "b", "c")
    membership = machines.home("a") / "lib/log/__cluster_metadata-0/zk/version-2/membership"
    membership.write_text("node.id=1\nvoters=1,2,9\n")
    shutil.rmtree(machines.home("b") / "lib/log/__cluster_metadata-0")
    for name in "abc":
        machines.start(name)


@pytest.mark.slower
@pytest.mark.parametrize("role", ["broker", "controller"])
def test_blocked_change_is_recovered_and_the_quorum_grows_again(tmp_path: Path, role: str) -> None:
    with closing(Machines(tmp_path)) as machines:
        settings = cluster_settings()
        if role == "broker":
            start_cluster(machines, settings)
        else:
            start_dedicated_controllers(machines, settings)
        broker = "a" if role == "broker" else "d"
        block_a_recorded_change(machines)
        machines.run("a", "curl -s localhost:9308/health", ["...`pykbroker recover --config FILE`..."])

        machines.follow("quorum.md", "Continue with one voter")
        machines.start("b")
        machines.start("c")
        machines.run("a", "mv server.properties.old server.properties")
        machines.stop("a")
        machines.start("a")
        for name in "abc":
            machines.run(name, "curl -s localhost:9308/health", [f"the {role} is healthy, ..."])
        machines.run(broker, "curl -s localhost:9308/health", ["the broker is healthy, ..."])
        machines.run(
            broker, f"pykbroker consume orders --stop-at-end --bootstrap-server {broker}:9092", ["first"]
        )


def start_dedicated_controllers(machines: Machines, settings: str) -> None:
    """Start three controllers and a broker on `d`, and write a record."""
    common = (
        re.sub(r"(?m)^(node.id|process.roles|.*listeners|.*replica.*|.*isr)=.*\n", "", settings) + METRICS
    )
    for node_id, name in enumerate("abcd", 1):
        role, listener = (
            ("broker", "PLAINTEXT://d:9092") if name == "d" else ("controller", "CONTROLLER://:9093")
        )
        own = f"node.id={node_id}\nprocess.roles={role}\nlisteners={listener}\n"
        (machines.home(name) / "server.properties").write_text(own + common)
        machines.start(name)
    for name in "abcd":
        machines.run(name, "curl -s localhost:9308/health", ["the ... is healthy, ..."])
    machines.run("d", "pykbroker topic create orders --bootstrap-server d:9092")
    produce(machines, "first", "--bootstrap-server d:9092")


@pytest.mark.slower
def test_nightly_backup_restores_a_deleted_topic_and_a_lost_machine(machines: Machines) -> None:
    start_cluster(machines, single_broker_settings(), "a")
    machines.follow("backup.md", "Back up every night")
    machines.run("a", f"pykbroker topic delete orders --yes {BOOTSTRAP}")
    machines.follow("backup.md", "Restore a deleted topic")
    assert consumed_values(machines) == ["first"]

    machines.stop("a")
    shutil.rmtree(machines.home("a") / "lib")
    machines.start("a")
    machines.run("a", "curl -s localhost:9308/health", ["the broker is healthy, ..."])
    machines.follow("backup.md", "Restore after losing the machine")
    assert consumed_values(machines) == ["first"]


@pytest.mark.slower(keep=1)
@pytest.mark.parametrize("store", ["log/__cluster_metadata-0/zk", "log.zk"])
def test_one_broker_is_backed_up_and_restored(machines: Machines, store: str) -> None:
    (machines.home("a") / "lib" / store).mkdir(parents=True)
    start_cluster(machines, single_broker_settings(), "a")
    machines.follow("copy-a-node.md", "Back up one broker")
    machines.run("a", f"pykbroker topic delete orders --yes {BOOTSTRAP}")
    machines.follow("copy-a-node.md", "Restore one broker")
    assert (machines.home("a") / "lib" / store / "version-2").is_dir()
    assert ("log.zk" in machines.logs()) == (store == "log.zk")
    assert consumed_values(machines) == ["first"]


@pytest.mark.slower
def test_cluster_is_restored_from_its_newest_backup(machines: Machines) -> None:
    start_cluster(machines, cluster_settings())
    machines.run("a", f"pykbroker topic create deleted {BOOTSTRAP}")
    machines.follow("copy-a-node.md", "Back up a running cluster")
    machines.follow("copy-a-node.md", "Back up one broker")
    produce(machines, "second")
    machines.run("a", f"pykbroker topic delete deleted --yes {BOOTSTRAP}")
    for name in "bc":
        for step in steps_of("copy-a-node.md", "Back up one broker"):
            machines.perform(step._replace(machines=[name]))
    produce(machines, "lost")
    machines.follow("copy-a-node.md", "Restore a cluster")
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
    *steps, check = steps_of("failures.md", "Restore stray logs")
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
