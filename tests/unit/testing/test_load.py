"""`Broker.load` and the option --records write the records of files."""

import json

import pytest
from confluent_kafka import Producer

from pykbroker.base.machine.clock import SystemClock
from pykbroker.errors import ApiError, StartError
from pykbroker.testing import Broker
from pykbroker.testing.data.initial_state import InitialState
from pykbroker.testing.data.startup_data import StartupData
from pykbroker.tools.client.record_files.record_form import RecordForm
from tests.programs.dumps.topics import SAMPLES
from tests.support.cli.fixtures import broker, module_broker, run, run_plain
from wire.records.json_lines import to_json_line
from wire.records.record import Record

__all__ = ["broker", "module_broker", "run", "run_plain"]

OPTION = RecordForm(is_option=True)
OLD = {"value": "old", "timestamp": "2019-05-01T10:00:00Z"}


def write(path, *documents):
    path.write_text("".join(json.dumps(each) + "\n" for each in documents))
    return path


def values(broker, topic="orders"):
    return [each.value for each in broker.records(topic)]


def load_option(broker, *options, is_persistent=False):
    StartupData([*map(str, options)], SystemClock().now_ms(), OPTION).load(broker, None, is_persistent)
    broker.harness.set_initial_state(InitialState())  # The module shares the broker.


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
    notices = capsys.readouterr().err.splitlines()
    assert [each for each in notices if not each.startswith("Topic jobs gets retention.ms=-1")] == []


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


def test_next_startup_completes_a_load_that_stopped_halfway(broker, tmp_path):
    def load(last_value):
        first = {"value": "a", "partition": 0, "headers": [{"name": "source", "value": "shop"}]}
        path = write(tmp_path / "orders.jsonl", first, {"value": last_value, "partition": 1})
        load_option(broker, path, is_persistent=True)

    broker.create_topic("orders", 2, config={"max.message.bytes": 200})
    for _ in range(2):
        with pytest.raises(StartError, match="cannot load orders"):
            load("b" * 300)
        assert values(broker) == [b"a"]
    for _ in range(2):
        load("b")
        assert values(broker) == [b"a", b"b"]


@pytest.mark.parametrize(("stored", "expected"), [("ab", "abc"), ("b", "b"), ("ax", "ax")])
def test_only_a_topic_with_the_start_of_its_file_gets_the_rest(broker, tmp_path, stored, expected):
    broker.produce("orders", *stored)
    path = write(tmp_path / "orders.jsonl", *({"value": each} for each in "abc"))
    load_option(broker, path, is_persistent=True)
    assert values(broker) == [each.encode() for each in expected]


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
        StartupData([option], 0, OPTION)
    assert raised.value.exit_code == exit_code


SHOP = [
    {"topic": "customers", "value": "gold"},
    {"topic": "orders", "value": "a lamp"},
    {"topic": None, "value": "open"},
    {"topic": "orders", "value": "a chair"},
]


def write_as(path, documents):
    if path.suffix != ".parquet":
        return write(path, *documents)
    pyarrow = pytest.importorskip("pyarrow")
    pytest.importorskip("pyarrow.parquet").write_table(pyarrow.Table.from_pylist(documents), path)
    return path


@pytest.mark.parametrize("name", ["shop.jsonl", "shop.parquet"])
def test_records_go_to_the_topics_that_they_name(broker, tmp_path, name):
    load_option(broker, write_as(tmp_path / name, SHOP))
    assert {topic: values(broker, topic) for topic in broker.topics} == {
        "customers": [b"gold"],
        "orders": [b"a lamp", b"a chair"],
        "shop": [b"open"],
    }


def test_given_topic_takes_the_records_of_only_one_other(broker, tmp_path):
    with pytest.raises(StartError, match=r"several topics .customers, orders.*`--records FILE`"):
        load_option(broker, f"copy={write(tmp_path / 'shop.jsonl', *SHOP)}")
    load_option(broker, f"copy={write(tmp_path / 'shop.jsonl', *SHOP[1:])}")
    assert ([*broker.topics], len(values(broker, "copy"))) == (["copy"], 3)


@pytest.mark.parametrize(
    ("topic", "reason"),
    [(7, "line 1: topic must be a string"), ("a b", "a b"), ("__consumer_offsets", "internal")],
)
def test_bad_topic_in_a_file_stops_the_startup(tmp_path, topic, reason):
    with pytest.raises(StartError, match=reason):
        StartupData([str(write(tmp_path / "a.jsonl", {"topic": topic, "value": "a"}))], 0, OPTION)


@pytest.mark.parametrize("layout", ["%s\n%s\n", "%s\n\n%s\n", "[\n%s,\n%s\n]"])
@pytest.mark.parametrize("key", ['{"id":42}', '{ "a" : "\\u00e9}", "key":[1.0] }', "[1,2]"])
def test_json_key_keeps_its_bytes(broker, tmp_path, layout, key):
    path = tmp_path / "a.json"
    path.write_text(layout % (f'{{"key":{key},"value":"a"}}', f'{{"value": {{"key": [3]}}, "Key" : {key} }}'))
    broker.load("orders", path)
    assert [each.key for each in broker.records("orders")] == [key.encode()] * 2


def test_key_that_spans_lines_is_stored_on_one(broker, tmp_path):
    path = tmp_path / "a.json"
    path.write_text(json.dumps({"key": {"id": 42}, "value": "a"}, indent=2))
    broker.load("orders", path)
    assert broker.records("orders")[0].key == b'{"id": 42}'


@pytest.mark.parametrize("name", ["a.jsonl", "a.parquet"])
def test_records_with_and_without_a_partition_keep_their_order(broker, tmp_path, name):
    partitions = [None, 0, None, 0, 0]
    documents = [{"key": "k", "value": str(at), "partition": each} for at, each in enumerate(partitions)]
    broker.load("orders", write_as(tmp_path / name, documents))
    assert values(broker) == [b"0", b"1", b"2", b"3", b"4"]


@pytest.mark.parametrize("topics", [["a"], ["a", "b"]])
def test_exports_return_to_their_topics(broker, tmp_path, topics):
    path = tmp_path / "dump.jsonl"
    path.write_text(
        "".join(to_json_line(each, 0, Record(0, 5, None, each.encode()), False) for each in topics)
    )
    load_option(broker, path)
    assert {topic: values(broker, topic) for topic in broker.topics} == {
        each: [each.encode()] for each in topics
    }


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
@pytest.mark.parametrize("ending", ["\n", "\r\n"])
def test_lines_become_values_with_their_bytes(broker, tmp_path, encoding, ending):
    lines = ['k|{"price":19.90,"value":1}', "", "|é|", ""]
    (path := tmp_path / "a.txt").write_bytes(ending.join(lines).encode(encoding))
    broker.load("whole", path, form="lines")
    assert values(broker, "whole") == [line.encode() for line in lines if line]
    broker.load("keyed", path, form="lines", key_separator="|")
    assert [(each.key, each.value) for each in broker.records("keyed")] == [
        (b"k", b'{"price":19.90,"value":1}'),
        (b"", "é|".encode()),
    ]


def test_rows_of_a_table_become_json(broker, tmp_path):
    (path := tmp_path / "a.csv").write_text("id,item\n7,lamp\n")
    broker.load("orders", path, form="table", key_column="id")
    assert [(each.key, each.value) for each in broker.records("orders")] == [
        (b"7", b'{"id": "7", "item": "lamp"}')
    ]


@pytest.mark.parametrize(
    ("text", "form"),
    [
        ('{"order":1}', "lines"),
        ('{"sensor":1,"value":3}', "lines"),
        ('k|{"order":1}', "lines"),
        ("a book", "lines"),
        ("id,item\n7,lamp", "table"),
    ],
)
def test_error_names_the_form_that_reads_the_file(broker, tmp_path, text, form):
    (path := tmp_path / "a.txt").write_text(text)
    with pytest.raises(ValueError, match=f'form="{form}"'):
        broker.load("orders", path)
    with pytest.raises(StartError, match=f"`--records-as {form}`"):
        load_option(broker, path)
    assert broker.load("orders", path, form=form) == 1


@pytest.mark.parametrize(
    ("arguments", "reason"),
    [
        ({"form": "lines", "key_separator": ":"}, "line 2: there is no ':'"),
        ({"key_separator": ":"}, 'needs form="lines"'),
        ({"form": "lines", "key_column": "id"}, 'needs form="table"'),
        ({"form": "text"}, "form must be"),
        ({"partitioner": "fnv"}, "partitioner must be"),
    ],
)
def test_bad_form_loads_nothing(broker, tmp_path, arguments, reason):
    (path := tmp_path / "a.txt").write_text("k:a\nb\n")
    with pytest.raises(ValueError, match=reason):
        broker.load("orders", path, **arguments)
    assert not broker.topics


def test_crc32_places_keys_as_confluent_kafka_does(broker, tmp_path):
    keys = [str(number) for number in range(20)]
    broker.create_topic("orders", 7)
    broker.load(
        "orders",
        write(tmp_path / "a.jsonl", *({"key": key, "value": ""} for key in keys)),
        partitioner="crc32",
    )
    producer = Producer(broker.client_settings())
    for key in keys:
        producer.produce("orders", "", key)
    producer.flush()
    assert len({(each.key, each.partition) for each in broker.records("orders", 40)}) == 20
