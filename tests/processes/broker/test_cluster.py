"""`pykbroker cluster` as a process: failover, restarts, startup failures and shutdown."""

from __future__ import annotations

import os
import re
import subprocess
import sys
from contextlib import suppress
from pathlib import Path

import pytest

from pykbroker.cli.cluster.supervisor import known_cluster_id
from pykbroker.log.checkpoints import format_meta_properties
from pykbroker.testing.simulated.disk import MemoryDisk
from pykbroker_conformance.harness.process import request_shutdown
from tests.support.processes.process import ServerProcess, parse_address
from tests.support.processes.socket_client import SocketClient
from tests.support.waiting import DEADLINE_S, eventually


def process_name(pid: str) -> str:
    """Return the name that `ps -o comm` shows, or "" if the process has exited."""
    try:
        return Path(f"/proc/{pid}/comm").read_text()
    except OSError:
        return ""


def test_empty_broker_gets_the_cluster_id_from_the_other_log_directories() -> None:
    """If the metadata is lost as well, the broker would otherwise create a new cluster."""
    disk = MemoryDisk.from_contents({"/data/1/log/meta.properties": format_meta_properties(1, "ours")})
    assert known_cluster_id(disk, "/data", 3) == ["pykbroker.cluster.id=ours"]
    assert known_cluster_id(disk, "/new", 3) == []


def test_cluster_exits_if_a_broker_cannot_start(tmp_path: Path) -> None:
    cluster = ServerProcess(tmp_path, "2", settings={"num.partitions": "x"}, command="cluster")
    os.close(cluster.launch())
    try:
        assert cluster.process.wait(DEADLINE_S) == 78
    finally:
        cluster.kill()
    assert "cannot start: num.partitions=x: not a whole number" in cluster.err


@pytest.mark.slower
def test_failed_broker_restart_is_retried_until_it_succeeds(tmp_path: Path) -> None:
    """The other brokers keep running meanwhile."""
    cluster = ServerProcess(tmp_path, "2", "--kill-one", command="cluster", stdin=subprocess.PIPE)
    folder, away = cluster.data_dir / "1", cluster.data_dir / "away"
    try:
        cluster.start()
        first, second = map(parse_address, cluster.bootstrap.split(","))

        def broker_count() -> int:
            with SocketClient(first) as client:
                return len(client.call("Metadata", 12, topics=None).brokers)

        folder.rename(away)
        folder.write_text("This is in the way.")
        assert cluster.process.stdin is not None
        with cluster.process.stdin as stdin:
            stdin.write(b"1\n")
        eventually(lambda: any("broker 1 cannot start" in line for line in cluster.warnings_and_errors()))
        eventually(lambda: broker_count() == 1)
        folder.unlink()
        away.rename(folder)
        eventually(lambda: broker_count() == 2)
        with SocketClient(second) as client:
            assert client.is_responsive()
        cluster.process.terminate()
        assert cluster.process.wait(DEADLINE_S) == (1 if sys.platform == "win32" else 0)
    finally:
        cluster.kill()


def test_brokers_do_not_inherit_the_ready_descriptor(tmp_path: Path) -> None:
    """Otherwise a caller that reads it to the end would block until the brokers exit."""
    cluster = ServerProcess(tmp_path, "2", command="cluster")
    with open(cluster.launch()) as ready:
        try:
            assert len(ready.read().split(",")) == 2
            request_shutdown(cluster.process)
            assert cluster.process.wait(DEADLINE_S) == 0
        finally:
            cluster.kill()


needs_forked_children = pytest.mark.skipif(
    not hasattr(os, "pidfd_open"),
    reason="finds the children in /proc by the names that only forked ones have",
)


def children(cluster: ServerProcess) -> list[str]:
    """Return the process IDs of the brokers and the metadata server, but not of a helper that an import runs."""
    pid = cluster.process.pid
    found = Path(f"/proc/{pid}/task/{pid}/children").read_text().split()
    return [each for each in found if process_name(each).startswith("pykbroker-")]


@needs_forked_children
def test_brokers_end_when_the_cluster_command_is_killed(tmp_path: Path) -> None:
    def is_running(pid: str) -> bool:
        with suppress(OSError):
            return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] != "Z"
        return False

    cluster = ServerProcess(tmp_path, "2", command="cluster")
    try:
        cluster.start()
        started = children(cluster)
        assert len(started) == 3
        cluster.process.kill()
        cluster.wait()
        eventually(lambda: not any(map(is_running, started)))
    finally:
        cluster.kill()


@needs_forked_children
def test_sigterm_during_startup_leaves_no_broker_running(tmp_path: Path) -> None:
    cluster = ServerProcess(tmp_path, "2", command="cluster")
    os.close(cluster.launch())
    try:
        eventually(lambda: children(cluster) != [])
        brokers = children(cluster)
        cluster.process.terminate()
        assert cluster.process.wait(DEADLINE_S) == 0
        assert not [each for each in brokers if Path(f"/proc/{each}").exists()]
    finally:
        cluster.kill()


def test_log_lines_of_brokers_keep_their_level(tmp_path: Path) -> None:
    cluster = ServerProcess(tmp_path, "1", "--log-level=info", command="cluster")
    try:
        cluster.start()
        eventually(lambda: "broker 0: " in cluster.err)
        assert re.search(r"INFO +supervisor +broker 0: [a-z]", cluster.err)
        assert "ERROR" not in cluster.err
    finally:
        cluster.kill()
