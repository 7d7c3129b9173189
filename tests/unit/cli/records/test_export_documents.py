"""The conversion of many exported lines at once agrees with that of single lines."""

from __future__ import annotations

import json

import pytest

from pykbroker.tools.client.record_files.export_documents import convert_export, outline_export
from wire.records.json_lines import record_from_json, to_json_line
from wire.records.record import Record

UNUSUAL_RECORDS = [
    Record(0, 1_700_000_000_000, None, b""),
    Record(0, 1_700_000_000_001, b"", None),
    Record(1, 1_700_000_000_001, b"\xff\x00", b"\xfe", (("a", b"1"), ("b", None))),
    Record(1, 1_600_000_000_000, "Grüße".encode(), b'"\n\\', (("\udcff", b"\xff"),)),
]
LINES = [
    to_json_line("orders", number % 2, record, is_append_time=number % 2 == 1).encode()
    for number, record in enumerate(UNUSUAL_RECORDS)
]


def test_columns_give_the_same_records_as_single_lines():
    documents = [json.loads(line) for line in LINES]
    topics, chunks = convert_export(documents)
    converted = [
        (chunk.partition, record, chunk.is_append_time) for chunk in chunks for record in chunk.records
    ]
    assert topics == {"orders"}
    assert converted == [record_from_json(documents[number], 0) for number in (0, 2, 1, 3)]


@pytest.mark.parametrize(
    "change",
    [
        {"partition": True},
        {"partition": -1},
        {"offset": 1.0},
        {"timestamp": 1 << 63},
        {"timestamp_type": "0"},
        {"topic": ["orders"]},
        {"key": 7},
        {"value": "\ud800"},
        {"value": {"id": 7}},
        {"headers": {"a": "b"}},
        {"headers": [{"key": "a", "value": "b"}]},
        {"sensor": "north"},
    ],
)
def test_unusual_document_is_left_to_the_general_conversion(change):
    document = json.loads(LINES[0])
    assert convert_export([document, document | change]) is None


def test_outline_has_the_partitions_the_counts_and_the_oldest_timestamp():
    topics, chunks = outline_export(LINES)
    oldest = min(record.timestamp for record in UNUSUAL_RECORDS)
    assert topics == {"orders"}
    assert [(each.partition, each.count, each.records[0].timestamp) for each in chunks] == [
        (0, 2, oldest),
        (1, 2, oldest),
    ]
    assert outline_export([*LINES, b'{"value": "typed"}']) is None


@pytest.mark.parametrize(
    ("topic", "partition", "config", "reason"),
    [
        ("clients", 0, {}, "several topics (clients, orders)"),
        ("orders", 2, {}, "the file has partition 2"),
        ("orders", 0, {"retention.bytes": 1000}, "exceed retention.bytes=1000"),
    ],
)
def test_unsuitable_end_of_an_export_is_found_before_anything_is_written(
    run, broker, tmp_path, monkeypatch, topic, partition, config, reason
):
    monkeypatch.setattr("pykbroker.tools.client.record_files.import_source.READ_BYTES", 500)
    broker.create_topic("orders", 2, {"retention.ms": -1} | config)
    last = to_json_line(topic, partition, UNUSUAL_RECORDS[0]._replace(value=b"x" * 2000), False)
    (tmp_path / "file").write_bytes(b"".join(LINES) + last.encode())
    done = run("import", str(tmp_path / "file"), "--topic", "orders")
    assert (done.code, reason in done.err, broker.records("orders")) == (1, True, [])
