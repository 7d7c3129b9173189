"""`pykbroker export` and `import` with failing requests, and with a topic that does not fit the file."""

from __future__ import annotations

from pathlib import Path

from pykbroker.testing import Broker
from tests.support.cli.fixtures import Run


def lines(*partitions: int, value: str = "x") -> str:
    return "".join(f'{{"partition": {number}, "value": "{value}"}}\n' for number in partitions)


def test_import_writes_nothing_if_a_partition_is_missing(run: Run, broker: Broker, tmp_path: Path) -> None:
    broker.create_topic("orders", 2)
    (tmp_path / "orders.jsonl").write_text(lines(0, 1, 2))
    done = run("import", str(tmp_path / "orders.jsonl"), "--topic", "orders")
    assert (done.code, "the file has partition 2" in done.err) == (1, True)
    assert not broker.records("orders")


def test_import_respects_a_small_max_message_bytes(run: Run, broker: Broker, tmp_path: Path) -> None:
    broker.create_topic("orders", config={"max.message.bytes": 1000})
    (tmp_path / "orders.jsonl").write_text(lines(*[0] * 20, value="x" * 300))
    assert run("import", str(tmp_path / "orders.jsonl"), "--topic", "orders").code == 0
    assert len(broker.records("orders")) == 20
    run("export", "orders", "--to", str(tmp_path / "segments"), "--format", "segments")
    (tmp_path / "large.jsonl").write_text(lines(0, value="y" * 3000))
    done = run("import", str(tmp_path / "large.jsonl"), "--topic", "orders", "--append")
    assert (done.code, "max.message.bytes" in done.err) == (1, True)


def test_import_does_not_duplicate_after_a_lost_response(run: Run, broker: Broker, tmp_path: Path) -> None:
    broker.create_topic("orders", 2)
    (tmp_path / "orders.jsonl").write_text(lines(0, 1))
    broker.faults.on("Produce", times=1).close_connection_after()
    assert run("import", str(tmp_path / "orders.jsonl"), "--topic", "orders").code == 0
    assert len(broker.records("orders")) == 2


def test_export_retries_failed_fetches(run: Run, broker: Broker) -> None:
    broker.produce("orders", "a", "b")
    broker.faults.on("Fetch", nth=2, times=1).close_connection()
    broker.faults.on("Fetch", times=1).fail("NOT_LEADER_OR_FOLLOWER")
    assert run("export", "orders", "--to", "-").out.count("\n") == 2
