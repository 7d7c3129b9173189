"""`Broker.load` and the option --records write the records of files."""

import json

import pytest

from pykbroker.errors import ApiError, StartError
from pykbroker.machine.clock import SystemClock
from pykbroker.testing import Broker
from pykbroker.testing.data.loading import load_at_startup, read_option
from tests.programs.dumps.topics import SAMPLES
from tests.support.cli.fixtures import broker, module_broker, run, run_plain

__all__ = ["broker", "module_broker", "run", "run_plain"]

OLD = {"value": "old", "timestamp": "2019-05-01T10:00:00Z"}


def write(path, *documents):
    path.write_text("".join(json.dumps(each) + "\n" for each in documents))
    return path


def values(broker, topic="orders"):
    return [each.value for each in broker.records(topic)]


def load_option(broker, *options, is_persistent=False):
    load_at_startup(broker, read_option([*map(str, options)], SystemClock().now_ms()), is_persistent)


def test_topic_gets_the_partitions_that_the_file_needs(broker, tmp_path):
    path = write(tmp_path / "a.jsonl", {"key": "42", "value": {"id": 42}, "partition": 2})
    assert broker.load("orders", path) == 1
    (record,) = broker.records("orders")
    assert (record.partition, record.key, record.value) == (2, b"42", b'{"id": 42}')
    assert broker.topics["orders"] == ("orders", 3, {})


@pytest.mark.parametrize("exists", [False, True])
def test_old_records_survive_retention(tmp_path, exists):
    with Broker() as broker:
        if exists:
            broker.create_topic("orders", config={"segment.ms": 1000})
        broker.load("orders", write(tmp_path / "a.jsonl", OLD))
        broker.clock.advance(days=30)
        assert [(each.value, each.timestamp_ms) for each in broker.records("orders")] == [
            (b"old", 1_556_704_800_000)
        ]
        assert ("segment.ms" in broker.topics["orders"].config) is exists


@pytest.mark.parametrize(
    ("documents", "reason"),
    [
        ([{"value": "a"}, {"value": 7}], "a.jsonl, line 2: value is the number 7"),
        (
            [{"value": "a"}, {"value": "b", "partition": 1}],
            "has partition 1, but topic orders has 1 partition",
        ),
        ([{"value": "a"}, OLD], "retention.ms=60000, which would delete"),
    ],
)
def test_file_that_cannot_be_loaded_changes_nothing(broker, tmp_path, documents, reason):
    broker.create_topic("orders", config={"retention.ms": 60_000})
    with pytest.raises(ValueError, match=reason):
        broker.load("orders", write(tmp_path / "a.jsonl", *documents))
    assert values(broker) == []


def test_topic_is_deleted_again_if_the_broker_rejects_a_record(broker, tmp_path):
    path = write(
        tmp_path / "a.jsonl", {"value": "a", "partition": 0}, {"value": "x" * 1_100_000, "partition": 1}
    )
    with pytest.raises(ApiError):
        broker.load("orders", path)
    assert "orders" not in broker.topics


@pytest.mark.parametrize("name", ["orders.jsonl", "orders.parquet", "segments"])
def test_export_is_loaded_unchanged(run, broker, tmp_path, name):
    if name.endswith("parquet"):
        pytest.importorskip("pyarrow")
    broker.create_topic("orders", 3, {"retention.ms": -1})
    broker.produce(
        "orders", b"\xff", "", None, "b'x'", key=b"\0", headers={"h": None}, partition=2, timestamp_ms=5
    )
    broker.produce("orders", '{"base64": "YQ=="}', "YQ==")
    before = broker.records("orders")
    is_segments = name == "segments"
    folder = tmp_path / "seed"
    target = folder if is_segments else folder / name
    assert run("export", "orders", "--to", str(target), *["--format", "segments"] * is_segments).code == 0
    for option in (folder, f"orders={target}"):
        broker.delete_topic("orders")
        load_option(broker, option)
        assert broker.records("orders") == before


def test_folder_loads_each_file_into_the_topic_of_its_name(broker, tmp_path, capsys):
    write(tmp_path / "orders.v1.jsonl", {"value": "a"})
    (tmp_path / "stock.csv").write_text("key,value\nlamp,4\n")
    for name in ("README.md", ".gitkeep", "_notes.txt"):
        (tmp_path / name).write_text("")
    load_option(
        broker,
        tmp_path,
        write(tmp_path / "stock.json", {"value": "5"}),
        f"jobs={SAMPLES / 'spark-text-cast-json'}",
    )
    assert [*broker.topics] == ["jobs", "orders.v1", "stock"]
    assert (values(broker, "orders.v1"), len(values(broker, "jobs"))) == ([b"a"], 5)
    assert values(broker, "stock") == [b"4", b"5", b"5"]
    assert not capsys.readouterr().err


def test_folder_with_an_unreadable_file_loads_nothing(broker, tmp_path):
    write(tmp_path / "prices.jsonl", {"value": "a"})
    (tmp_path / "orders.jsonl.gz").write_bytes(b"")
    with pytest.raises(StartError, match=r"orders\.jsonl\.gz: it is not JSON"):
        load_option(broker, tmp_path)
    assert not broker.topics


def test_only_a_stored_topic_with_records_is_skipped(broker, tmp_path, capsys):
    path = write(tmp_path / "orders.jsonl", {"value": "a"})
    broker.create_topic("orders")
    for _ in range(2):
        load_option(broker, path, is_persistent=True)
    assert values(broker) == [b"a"]
    assert "not loading orders (1 record), because the topic already has 1" in capsys.readouterr().err
    load_option(broker, path)
    assert values(broker) == [b"a", b"a"]


@pytest.mark.parametrize(
    ("option", "reason", "exit_code"),
    [
        ("orders=missing.jsonl", "missing.jsonl: No such file", 66),
        ("data.bin", "write TOPIC=data.bin", 65),
        ("a b=data.bin", "a b", 65),
        ("__consumer_offsets=data.bin", "is internal", 65),
        ("empty", "has no files of records", 65),
    ],
)
def test_bad_option_stops_the_startup(tmp_path, monkeypatch, option, reason, exit_code):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "data.bin").write_text("")
    (tmp_path / "empty").mkdir()
    with pytest.raises(StartError, match=reason) as raised:
        read_option([option], 0)
    assert raised.value.exit_code == exit_code
