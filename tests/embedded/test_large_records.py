"""The test API and `pykbroker export` read every record that the broker stored, whatever its decompressed size."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest
from confluent_kafka import Producer

from pykbroker import cli
from pykbroker.testing import Broker
from tests.support.waiting import DEADLINE_S

SIZE = 101 << 20  # above the default of max.decompressed.message.bytes


@pytest.fixture(scope="module")
def broker() -> Iterator[Broker]:
    """A broker with one record of SIZE bytes in the topic `t`."""
    with Broker() as broker:
        broker.create_topic("t", config={"max.decompressed.message.bytes": 2 * SIZE})
        settings = {"compression.type": "zstd", "message.max.bytes": 2 * SIZE}
        producer = Producer(broker.client_settings() | settings)
        producer.produce("t", b"v" * SIZE, b"key")
        assert producer.flush(DEADLINE_S) == 0
        yield broker


def test_records_reads_a_record_above_the_default_limit(broker: Broker) -> None:
    assert [len(record.value or b"") for record in broker.records("t")] == [SIZE]


def test_export_writes_a_record_above_the_default_limit(broker: Broker, tmp_path: Path) -> None:
    file = tmp_path / "t.jsonl"
    assert cli.main(["export", "t", "--to", str(file), "--bootstrap-server", broker.bootstrap_servers]) == 0
    assert file.stat().st_size > SIZE
    file.unlink()


def test_consume_until_the_end_prints_a_record_above_the_default_limit(broker, capsysbinary):
    assert cli.main(["consume", "t", "--stop-at-end", "--bootstrap-server", broker.bootstrap_servers]) == 0
    assert len(capsysbinary.readouterr().out) == SIZE + 1


def test_consume_reports_a_batch_that_its_client_cannot_decompress(broker, capsys):
    assert cli.main(
        [
            "consume",
            "t",
            "--from",
            "beginning",
            "--max-messages",
            "1",
            "--bootstrap-server",
            broker.bootstrap_servers,
        ]
    )
    assert "Decompression" in capsys.readouterr().err
