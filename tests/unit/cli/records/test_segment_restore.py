"""Exported segments restore a topic with its offsets, as docs/tools/commands.md describes."""

from __future__ import annotations

import json
import os
import shutil
from pathlib import Path
from typing import Any

import pytest
from confluent_kafka import Producer

from pykbroker.testing import Broker
from tests.support.cli.fixtures import Run


def test_topic_is_restored_with_its_offsets(run_plain: Run, tmp_path: Path) -> None:
    backup, data = tmp_path / "backup", tmp_path / "data"
    with Broker() as old:
        where = ("--bootstrap-server", old.bootstrap_servers)
        for value in ("a", "b", "c"):
            old.produce("orders", value)
        plan = {"partitions": [{"topic": "orders", "partition": 0, "offset": 1}]}
        (tmp_path / "plan.json").write_text(json.dumps(plan))
        run_plain("kafka-delete-records", "--offset-json-file", str(tmp_path / "plan.json"), *where)
        assert run_plain("export", "orders", "--to", str(backup), "--format", "segments", *where).code == 0
        kept = old.records("orders")
    assert [record.offset for record in kept] == [1, 2]
    with Broker(data_dir=str(data)):
        pass
    shutil.copytree(backup, data / "log", dirs_exist_ok=True)
    assert "orders: recovered 1 of 1 partitions" in run_plain("recover", "--data-dir", str(data)).out
    with Broker(data_dir=str(data)) as new:
        assert new.records("orders") == kept


def test_recover_fails_if_another_topic_has_taken_the_name(run_plain: Run, tmp_path: Path) -> None:
    for name in ("old", "new"):
        with Broker(data_dir=str(tmp_path / name)) as broker:
            broker.produce("orders", name)
    (tmp_path / "old/log/orders-0").rename(tmp_path / f"new/log/orders-0.{'0' * 32}-stray")
    done = run_plain("recover", "--data-dir", str(tmp_path / "new"))
    assert (done.code, done.err) == (1, "pykbroker: some logs of 1 topic were not restored\n")
    assert "another topic has this name" in done.out


@pytest.mark.parametrize("codec", ["none", "gzip"])
def test_deleted_records_of_the_first_batch_are_not_exported(
    run_plain: Run, tmp_path: Path, codec: str
) -> None:
    with Broker() as broker:
        where = ("--bootstrap-server", broker.bootstrap_servers)
        for name in "orders", "copy":
            broker.create_topic(name)
        settings = {"linger.ms": 60_000, "batch.num.messages": 10, "compression.type": codec}
        producer = Producer({"bootstrap.servers": broker.bootstrap_servers, **settings})
        producer.list_topics("orders")
        for number in range(10):
            producer.produce("orders", str(number) * 100, partition=0)
        assert producer.flush() == 0
        plan = {"partitions": [{"topic": "orders", "partition": 0, "offset": 4}]}
        (tmp_path / "plan.json").write_text(json.dumps(plan))
        run_plain("kafka-delete-records", "--offset-json-file", str(tmp_path / "plan.json"), *where)
        backup = str(tmp_path / "backup")
        assert run_plain("export", "orders", "--to", backup, "--format", "segments", *where).code == 0
        assert run_plain("import", backup, "--topic", "copy", *where).code == 0
        assert [record.value for record in broker.records("copy")] == [
            b"%d" % each * 100 for each in range(4, 10)
        ]


def test_recover_on_a_voter_writes_to_the_quorum(run_plain: Run, monkeypatch: pytest.MonkeyPatch) -> None:
    connect_strings = []

    async def recover(_paths: Any, _world: Any, _config: Any, quorum: Any) -> list[str]:
        connect_strings.append(quorum.settings["zookeeper.connect"])
        return []

    monkeypatch.setattr("pykbroker.cli.storage.recover.recover_topics", recover)
    for node in (0, 1):
        sets = f"process.roles=broker,controller;node.id={node};controller.quorum.voters=0@a:9093,1@b:9093"
        assert run_plain("recover", *(f"--set={each}" for each in sets.split(";"))).code == 0
    assert connect_strings == ["a:9093,b:9093"] * 2


@pytest.mark.skipif(not hasattr(os, "geteuid"), reason="needs user IDs")
def test_root_cannot_recover_the_data_of_another_user(
    run_plain: Run, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    properties = tmp_path / "data/log/meta.properties"
    properties.parent.mkdir(parents=True)
    properties.write_text("version=0\nbroker.id=0\ncluster.id=c\n")
    os.chown(properties, os.geteuid() or 65534, -1)
    monkeypatch.setattr(os, "geteuid", lambda: 0)
    result = run_plain("recover", "--data-dir", str(tmp_path / "data"))
    assert result.code == os.EX_NOPERM
    assert "run the command as that user" in result.err
    assert {*(tmp_path / "data").rglob("*")} == {properties, properties.parent}
