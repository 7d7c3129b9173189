"""`pykbroker conformance --faults` from the command line, its schedule of faults, and its proxy."""

from __future__ import annotations

import json
import shlex
import socket
import subprocess
import sys
from contextlib import closing
from itertools import islice
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import Mock

import pytest
from confluent_kafka import KafkaError, KafkaException

from pykbroker.base.processes.programs import quote_argument
from pykbroker.cli import main
from pykbroker_conformance.faults.clients import CLIENT_ID, Client, Context
from pykbroker_conformance.faults.history import Op, Recorder, read_events
from pykbroker_conformance.faults.injector import CUT_CLIENTS, CUT_PEERS, KILL, KILL_AHEAD, Fault, schedule
from pykbroker_conformance.faults.network import Proxies
from pykbroker_conformance.faults.relay import CLIENT_ID_AT, PEERS
from pykbroker_conformance.faults.report import check_history
from pykbroker_conformance.faults.run import Plan, Run, SetupFailed
from pykbroker_conformance.faults.topics import NotRecovered, Topics
from pykbroker_conformance.faults.workloads import WORKLOADS, TableWriter
from pykbroker_conformance.harness.command_broker import broker_name
from pykbroker_conformance.harness.process import free_port

BROKER = (
    f"{quote_argument(sys.executable)} -m pykbroker serve --listen 127.0.0.1:{{port}} --data-dir {{data}}"
    " --set group.initial.rebalance.delay.ms=0"
)

# Deletes the records but keeps their topic, so that the run need not wait for a missing one.
FORGETFUL = """
import os, pathlib, sys
for segment in pathlib.Path(sys.argv[2]).glob("**/plain-*/*"):
    segment.unlink()
os.execv(sys.executable, [sys.executable, "-m", "pykbroker", "serve", "--listen", sys.argv[1], "--data-dir", sys.argv[2]])
"""


def conformance(folder: Path, *arguments: str) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, "-m", "pykbroker", "conformance", *arguments]
    return subprocess.run(command, cwd=folder, capture_output=True, text=True, check=False)


@pytest.mark.slower
def test_pykbroker_passes_and_its_history_can_be_checked_again(tmp_path: Path) -> None:
    run = conformance(tmp_path, "--faults", "--start", BROKER, "--minutes", "0", "--seed", "1")
    assert run.returncode == 0, run.stdout + run.stderr
    again = conformance(tmp_path, "--check-history", "faults-1.jsonl", "--output", "json")
    report = json.loads(again.stdout)
    assert (again.returncode, report["passed"], report["counts"]["fault"]) == (0, True, 1)
    assert {"ack", "read", "final", "transaction committed", "offset fetched", "leader"} <= report[
        "counts"
    ].keys()
    assert '"op": "read", "client": "uncommitted-reader#1"' in (tmp_path / "faults-1.jsonl").read_text()


@pytest.mark.slower
@pytest.mark.skipif(sys.platform == "win32", reason="the broker's script uses exec")
def test_broker_that_loses_its_segments_fails(tmp_path: Path) -> None:
    (tmp_path / "forgetful.py").write_text(FORGETFUL)
    start = f"{quote_argument(sys.executable)} forgetful.py 127.0.0.1:{{port}} {{data}}"
    run = conformance(
        tmp_path, "--faults", "--start", start, "--minutes", "0", "--seed", "1", "--only", "produce"
    )
    assert run.returncode == 1, run.stdout + run.stderr
    assert run.stdout.startswith("[data loss] lost record in plain-")
    assert "faults: kill node 1 (SIGKILL)" in run.stdout
    assert run.stdout.count("[data loss]") == 1, run.stdout


@pytest.mark.parametrize(
    ("command", "name"),
    [
        ("./broker --port {port}", "broker"),
        ("/bin/sh -eu scripts/start.sh {port}", "start.sh"),
        ("bash -c 'PORT={port} exec ./broker'", "broker"),
        ("env LEVEL=debug python3.12 -X dev -m broker {port}", "broker"),
        ("java -Xmx1g -cp libs/* kafka.Kafka {port}", "kafka.Kafka"),
        ("python -c 'import broker' {port}", "python"),
    ],
)
def test_broker_is_not_named_after_its_interpreter(command: str, name: str) -> None:
    assert broker_name(shlex.split(command)) == name


class StubTopics(Topics):
    """A healthy cluster that rejects DeleteTopics. Each wait has one attempt."""

    def __init__(self, context: Context, nodes: int, timeout_s: float) -> None:
        super().__init__(context, nodes, -1)

    def metadata(self) -> dict[str, SimpleNamespace]:
        partitions = dict.fromkeys(range(3), SimpleNamespace(leader=1, isrs=[1], replicas=[1]))
        return {
            name: SimpleNamespace(partitions=partitions)
            for each in WORKLOADS.values()
            for name in each.topics
        }

    def create(self, name: str, settings: object) -> None:
        pass

    def delete(self, name: str) -> None:
        raise NotRecovered("DeleteTopics failed")

    def read_final_log(self, name: str) -> None:
        self.record_missing(name)


def run_with_failing_client(failing: str, history: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Run all workloads without a broker. Every other client always makes progress."""
    monkeypatch.setattr("pykbroker_conformance.faults.run.Topics", StubTopics)
    monkeypatch.setattr(Run, "_fetch_offsets", lambda *_: None)
    monkeypatch.setattr(Client, "_run", lambda _: None)
    with closing(Recorder(history, {})) as recorder:
        run = Run(
            Plan("", 1, -1, 1, 1, history),
            Context("", recorder, 1),
            [Mock(running=True)],
            lambda _: None,
        )
        for client in run._all_clients():
            if client.name == failing:
                client._record_error(KafkaError(KafkaError.GROUP_ID_NOT_FOUND, "no group"), "OffsetFetch")
            else:
                client.progress.clear()
        run.execute(SimpleNamespace(inject=lambda _: recorder.add(Op.HEALED)), has_proxies=False)


def test_run_continues_without_the_workloads_that_cannot_start(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    run_with_failing_client("copier", tmp_path / "h", monkeypatch)
    report = check_history(tmp_path / "h")
    assert {each.place: each.text for each in report.problems} == {
        "recreation": "DeleteTopics failed",
        "transactions": "copier cannot commit a transaction: OffsetFetch failed with GROUP_ID_NOT_FOUND: no group",
    }
    assert [each.place for each in read_events(tmp_path / "h") if each.op is Op.SEALED] == [
        "plain",
        "compacted",
    ]
    assert (report.verdict.counts[Op.HEALED], report.is_complete, report.has_passed) == (1, True, False)


@pytest.mark.parametrize("error", [SystemError, AttributeError])
def test_callback_that_a_fatal_error_breaks_ends_only_the_session(error: type[Exception]) -> None:
    writer = TableWriter(Context("", Mock(), 1), "writer")
    with pytest.raises(KafkaException, match="a fatal error"):
        writer._end_transaction(Mock(flush=Mock(side_effect=error)), 1, 0.0)


@pytest.mark.parametrize(("kind", "node"), [(KILL_AHEAD, 1), (KILL, 0)])
def test_node_that_gets_ahead_is_a_leader(monkeypatch: pytest.MonkeyPatch, kind: str, node: int) -> None:
    brokers = {7: Mock(id=7, port=19092), 8: Mock(id=8, port=9092)}
    cluster = Mock(brokers=brokers, topics={"plain": Mock(partitions={0: Mock(leader=8)})})
    monkeypatch.setattr(Topics, "_admin", lambda _: Mock(list_topics=Mock(return_value=cluster)))
    run = Run(Plan("", 2, 0, 1, 1, Path()), Context("127.0.0.1:19092,127.0.0.1:9092", Mock(), 1), [], Mock())
    assert run._aim(Fault(kind, 0, 1.0)) == Fault(kind, node, 1.0)


def test_run_needs_the_produce_workload(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    with pytest.raises(SetupFailed, match="writer-a cannot write to plain-0"):
        run_with_failing_client("writer-a", tmp_path / "h", monkeypatch)


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (["--faults"], "--faults needs --start COMMAND"),
        (["--start", "x {port}", "--seed", "0"], "--seed needs --faults"),
        (["--start", "x {port}", "--faults", "--quick"], "--quick cannot be combined with --faults"),
        (["--start", "x {port}", "--faults", "--only", "acls"], "the workloads are produce, groups"),
        (["--check-history", __file__], "is not a history"),
    ],
)
def test_usage_error(capsys: pytest.CaptureFixture[str], arguments: list[str], message: str) -> None:
    assert main(["conformance", *arguments]) == 2
    assert message in capsys.readouterr().err


def test_seed_decides_the_faults_and_partitions_need_proxies() -> None:
    first, again, other = (list(islice(schedule(seed, 3, True), 16)) for seed in (1, 1, 2))
    assert first == again != other
    assert {CUT_CLIENTS, CUT_PEERS} <= {fault.kind for fault in first}
    assert not {CUT_CLIENTS, CUT_PEERS} & {fault.kind for fault in islice(schedule(1, 3, False), 16)}


def test_partition_holds_back_peers_but_not_clients() -> None:
    with socket.create_server(("127.0.0.1", 0)) as node:
        port, target = free_port(), node.getsockname()[1]
        with closing(Proxies([port], [target])) as proxies:
            proxies.block(target, PEERS)
            request = bytes(CLIENT_ID_AT) + CLIENT_ID.encode()
            with socket.create_connection(("127.0.0.1", port)) as peer:
                peer.sendall(b"replicate")
                with node.accept()[0] as from_peer, socket.create_connection(("127.0.0.1", port)) as client:
                    client.sendall(request)
                    with node.accept()[0] as from_client:
                        assert from_client.recv(100) == request
                    from_peer.setblocking(False)
                    with pytest.raises(BlockingIOError):
                        from_peer.recv(100)
                    proxies.heal()
                    from_peer.setblocking(True)
                    assert from_peer.recv(100) == b"replicate"
