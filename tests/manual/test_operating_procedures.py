"""The manual's procedures for upgrades, restarts, disks, replicas and brokers work as they are written, on one cluster."""

from __future__ import annotations

import shutil
from contextlib import closing
from pathlib import Path

import pytest

from tests.support.processes.doc_examples import DOCS, check_output
from tests.support.processes.documented_cluster import (
    BOOTSTRAP,
    cluster_settings,
    consumed_values,
    produce,
    start_cluster,
)
from tests.support.processes.procedures import Machines, Step, steps_of
from tests.support.processes.releases import LAST_RELEASE, RELEASES, check_out

pytestmark = [
    pytest.mark.timeout(900),
    pytest.mark.skipif(
        not all(map(shutil.which, ["bash", "curl", "git"])), reason="needs bash, curl and git"
    ),
]
WITH_LOG_ZK = "da761cbb"  # a commit that keeps the metadata in `log.zk`


class Installations(Machines):
    """Machines with a Git checkout of an earlier commit. `pip install` is emulated: it selects that source or this one."""

    def __init__(self, root: Path, commit: str) -> None:
        super().__init__(root)
        self.on_previous = set("abc")
        self._commit = commit
        self._previous = check_out(commit, root)
        current = check_output(DOCS, "git", "rev-parse", "HEAD").strip()
        check_output(self._previous, "git", "branch", "--force", "upgraded", current)
        for name in self.on_previous:
            clone = "clone", "--shared", "--sparse", "--branch=upgraded", str(self._previous), "checkout"
            check_output(self.home(name), "git", *clone)
            check_output(self.home(name) / "checkout", "git", "reset", "--hard", commit)

    def server_environment(self, machine: str) -> dict[str, str]:
        source = {"PYTHONPATH": str(self._previous)} if machine in self.on_previous else {}
        return {**super().server_environment(machine), **source}

    def perform(self, step: Step) -> None:
        if step.command != "pip install ./checkout":
            return super().perform(step)
        for name in step.machines:
            self.on_previous.discard(name)
            if self.run(name, "git -C checkout rev-parse HEAD").startswith(self._commit):
                self.on_previous.add(name)

    def roll(self, title: str) -> None:
        """Follow a procedure of upgrading.md, with the steps of the first node repeated on the others."""
        steps = steps_of("upgrading.md", title)
        commands = [step.command for step in steps]
        first = commands.index("systemctl stop pykbroker")
        repeated = [step._replace(machines=[name]) for name in "abc" for step in steps[first:-1]]
        for step in *steps[:first], *repeated, steps[-1]:
            self.perform(step)


def damage_and_repair_replica(machines: Machines) -> None:
    segment = machines.home("c") / "lib/log/orders-0/00000000000000000000.log"
    intact = segment.read_bytes()
    with segment.open("r+b") as file:
        file.seek(intact.index(b"first"))
        file.write(b"F")
    machines.follow("damaged-replicas.md", "Replace a replica manually")
    assert segment.read_bytes() == intact


@pytest.mark.slower
def test_cluster_is_upgraded_operated_and_rolled_back(tmp_path: Path) -> None:
    with closing(Installations(tmp_path, RELEASES[LAST_RELEASE])) as machines:
        # The delay keeps the scan from repairing the replica before the manual procedure does.
        settings = "offsets.topic.num.partitions=4\nlog.initial.task.delay.ms=86400000\n"
        start_cluster(machines, cluster_settings() + settings)
        machines.roll("Rolling upgrade of three nodes")
        assert machines.on_previous == set()
        machines.run("a", f"pykbroker group reset readers --topic orders --to 1 --execute {BOOTSTRAP}")
        produce(machines, "second")

        machines.follow("operations.md", "Restart a broker: controlled shutdown")
        machines.follow("failures.md", "Replace a failed disk")
        assert (machines.home("c") / "lib/log/__cluster_metadata-0/zk").is_dir()
        damage_and_repair_replica(machines)
        machines.follow("operations.md", "Add a broker")
        machines.follow("operations.md", "Decommission a broker")

        machines.roll("Roll back")
        assert machines.on_previous == set("abc")
        produce(machines, "third")
        assert consumed_values(machines) == ["first", "second", "third"]
        machines.run("a", f"pykbroker group describe readers {BOOTSTRAP}", ["orders 0 1 3 2..."])
        assert machines.errors() == []


@pytest.mark.slower
def test_stopped_cluster_is_upgraded_and_its_log_zk_is_moved(tmp_path: Path) -> None:
    with closing(Installations(tmp_path, WITH_LOG_ZK)) as machines:
        start_cluster(machines, cluster_settings() + "offsets.topic.num.partitions=4\n", probe="ready")
        assert (machines.home("c") / "lib/log.zk").is_dir()
        machines.follow("changelog", "Upgrade with all nodes stopped")
        assert machines.on_previous == set()
        produce(machines, "second")

        machines.follow("changelog", "Move the metadata directory")
        assert (machines.home("a") / "lib/log/__cluster_metadata-0/zk").is_dir()
        assert not (machines.home("a") / "lib/log.zk").exists()
        produce(machines, "third")
        assert consumed_values(machines) == ["first", "second", "third"]
        assert machines.errors() == []
