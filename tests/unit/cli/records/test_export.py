"""`pykbroker export` and `import` preserve records exactly, and never leave partial output that looks complete."""

from __future__ import annotations

import json
import os
import signal
import sys
from pathlib import Path

import pytest
from confluent_kafka import Producer
from hypothesis import given, settings
from hypothesis import strategies as st

from pykbroker.testing import Broker
from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.record_chunks import RecordChunk
from pykbroker.tools.client.record_files.segment_files import read_segments
from tests.support.cli.fixtures import Run
from tests.support.waiting import DEADLINE_S
from wire.records.batch import TRANSACTIONAL_BIT, Codec, read_header
from wire.records.json_lines import record_from_json, to_json_line
from wire.records.markers import EndMarker, build_marker
from wire.records.parsing import RawRecords
from wire.records.record import Record, build_batch, decompress_records
from wire.records.retain import retain_records

UNUSUAL_RECORDS = [
    Record(0, 1_700_000_000_000, None, b""),
    Record(0, 1_700_000_000_001, b"", None),
    Record(
        0, 1_700_000_000_001, b"\xff\x00", b"=1+1\x1b[2J", [("a", b"1"), ("b", None), ("a", b""), ("a", b"1")]
    ),
    Record(0, 1_600_000_000_000, "Grüße".encode(), b'"\n\\', [("\udcff", b"\xff"), ("", b"\x00")]),
]
"""Records with everything that a file format might lose."""


def stored(broker: Broker, topic: str) -> list[object]:
    return [
        (each.partition, each.timestamp_ms, each.key, each.value, [*each.headers])
        for each in broker.records(topic)
    ]


def fill_orders(broker: Broker) -> None:
    """Write unusual, compressed and aborted records to two of the three partitions of `orders`."""
    broker.create_topic("orders", 3)
    for _, timestamp, key, value, headers in UNUSUAL_RECORDS:
        broker.produce("orders", value, key=key, headers=headers, partition=0, timestamp_ms=timestamp)
    settings = {"transactional.id": "shop", "compression.type": "zstd", "log_level": 0}
    producer = Producer(broker.client_settings() | settings)
    producer.init_transactions(DEADLINE_S)
    for end in (producer.abort_transaction, producer.commit_transaction):
        producer.begin_transaction()
        for _, timestamp, key, value, _ in UNUSUAL_RECORDS:
            producer.produce("orders", value, key, 2, timestamp=timestamp)
        producer.flush(DEADLINE_S)
        end(10)


@pytest.mark.slower(keep=1)
@pytest.mark.parametrize("target", ["orders.jsonl", "orders.parquet", "backup/"])
def test_export_and_import_preserve_records(target: str, run: Run, broker: Broker, tmp_path: Path) -> None:
    if target.endswith(".parquet"):
        pytest.importorskip("pyarrow")
    fill_orders(broker)
    path = str(tmp_path / target)
    if target == "backup/":
        path += "/"
        assert run("export", "orders", "--to", path, "--format", "segments").code == 0
    else:
        assert run("export", "orders", "--to", path).err == f"8 records exported from orders to {path}\n"
    broker.create_topic("again", 3, {"retention.ms": -1})
    assert "8 records written to again\n" in run("import", path, "--topic", "again").err
    assert stored(broker, "again") == stored(broker, "orders")
    assert len(stored(broker, "again")) == 8


def test_import_warns_that_log_append_times_become_create_times(
    run: Run, broker: Broker, tmp_path: Path
) -> None:
    broker.create_topic("orders", 1, {"message.timestamp.type": "LogAppendTime"})
    broker.produce("orders", "a book", timestamp_ms=5)
    for format in ("jsonl", "segments"):
        path = str(tmp_path / format)
        run("export", "orders", "--to", path, "--format", format)
        broker.create_topic(format)
        assert "their type is now CreateTime" in run("import", path, "--topic", format).err
        assert stored(broker, format) == stored(broker, "orders")
    assert (
        "replaced the timestamps, because orders has"
        in run("import", path, "--topic", "orders", "--append").err
    )


def test_offset_time_and_partition_options_select_records(run: Run, broker: Broker) -> None:
    broker.create_topic("orders", 2)
    for number in range(6):
        broker.produce("orders", str(number), partition=number % 2, timestamp_ms=1_700_000_000_000 + number)
    parts = {
        "--from 1": "2345",
        "--from -1": "45",
        "--until 1": "01",
        "--until -1": "0123",
        "--partition 1": "135",
        "--from 2023-11-14T22:13:20.002+00:00 --until 2023-11-14T22:13:20.004+00:00": "23",
        "--from 2 --until 1": "",
    }
    for words, values in parts.items():
        done = run("export", "orders", "--to", "-", *words.split())
        found = sorted(json.loads(line)["value"] for line in done.out.splitlines())
        assert "".join(found) == values, words
        assert done.err == f"{len(values)} record{'s'[: len(values) != 1]} exported from orders\n"
    done = run("export", "orders", "--to", "nowhere/", "--dry-run")
    assert done.out.splitlines()[1].split() == ["orders", "0", "0", "3"]
    assert not os.path.exists("nowhere")


def test_topic_that_ends_with_a_transaction_marker_is_not_treated_as_empty(
    run: Run, broker: Broker, tmp_path: Path
) -> None:
    fill_orders(broker)
    (tmp_path / "x.jsonl").write_text('{"value": "x"}\n' * 99)
    before = len(stored(broker, "orders"))
    into = ["import", str(tmp_path / "x.jsonl"), "--topic", "orders"]
    assert "could duplicate" in run(*into).err
    assert "is not a partial import of" in run(*into, "--resume").err
    assert len(stored(broker, "orders")) == before


def interrupt(*_: object) -> None:
    raise KeyboardInterrupt


def terminate(*_: object) -> None:
    """Send SIGTERM, as the `timeout` command does."""
    assert signal.getsignal(signal.SIGTERM) is not signal.SIG_DFL, "SIGTERM would end the test process"
    signal.raise_signal(signal.SIGTERM)


def test_failed_export_leaves_no_complete_looking_file(
    run: Run, broker: Broker, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    broker.produce("orders", "a book")
    for target in ("orders.jsonl", "segments/"):
        format = ["--format", "segments"] if target == "segments/" else []
        with broker.faults.on(api="Fetch").fail("UNKNOWN_SERVER_ERROR"):
            assert run("export", "orders", "--to", str(tmp_path / target), *format).code == 1
    assert {each.name for each in tmp_path.rglob("*")} <= {"segments", "stdin"}
    with monkeypatch.context() as patch:
        patch.setattr("pykbroker.tools.client.record_reader.RecordReader.poll", interrupt)
        stopped = run("export", "orders", "--to", str(tmp_path / "orders.jsonl"))
    assert (stopped.code, stopped.err.strip()) == (130, "Interrupted: orders was not exported.")
    assert {each.name for each in tmp_path.rglob("*")} <= {"segments", "stdin"}
    with monkeypatch.context() as patch:
        patch.setattr("pykbroker.tools.client.record_reader.RecordReader.poll", terminate)
        with pytest.raises(SystemExit, match="143"):
            run("export", "orders", "--to", str(tmp_path / "orders.jsonl"))
    assert {each.name for each in tmp_path.rglob("*")} <= {"segments", "stdin"}
    (tmp_path / "orders.jsonl").write_text("older")
    assert "will be replaced" in run("export", "orders", "--to", str(tmp_path / "orders.jsonl")).err
    assert (tmp_path / "orders.jsonl").read_text() == "older"


def test_interrupted_import_resumes_without_duplicates(run: Run, broker: Broker, tmp_path: Path) -> None:
    """The broker writes a batch, but responds with an error."""
    path = tmp_path / "orders.jsonl"
    path.write_text("".join(f'{{"partition": {number % 2}, "value": "{number}"}}\n' for number in range(9)))
    broker.create_topic("orders", 2)
    into = ["import", str(path), "--topic", "orders"]
    with broker.faults.on(api="Produce", times=1).fail_after("UNKNOWN_SERVER_ERROR"):
        done = run(*into)
    assert (
        "incomplete: 0 records written to orders, and possibly more; run the same command with --resume to write the rest"
        in done.err
    )
    assert "may have been stored" in done.err
    again = run(*into)
    assert (
        again.code,
        "topic orders already has 9 records, and importing again could duplicate" in again.err,
    ) == (
        1,
        True,
    )
    nowhere = run("import", "nowhere.jsonl", "--topic", "orders")
    assert nowhere.err == "pykbroker: nowhere.jsonl: No such file or directory\n"
    assert run(*into, "--resume").err == "0 records written to orders\n"
    with path.open("a") as file:
        file.write('{"partition": 1, "value": "more"}\n')
    assert run(*into, "--resume").err == "1 record written to orders\n"
    assert [each.value for each in broker.records("orders")] == [
        b"0",
        b"2",
        b"4",
        b"6",
        b"8",
        b"1",
        b"3",
        b"5",
        b"7",
        b"more",
    ]
    path.write_text('{"value": "other"}\n' * 20)
    assert "is not a partial import of" in run(*into, "--resume").err
    path.write_text("")
    assert "partition 0 has 5 records, and the file has 0" in run(*into, "--resume").err


def test_resume_skips_only_a_prefix_of_the_file(run: Run, broker: Broker, tmp_path: Path) -> None:
    """Another producer has written records that match the file, and one that does not."""
    path = tmp_path / "states.jsonl"
    path.write_text('{"value": "on"}\n{"value": "off"}\n' * 9)
    broker.produce("states", "on", "broken", "on", "off")
    done = run("import", str(path), "--topic", "states", "--resume")
    assert "the last records of partition 0 differ; --append writes the whole file" in done.err
    assert len(broker.records("states")) == 4


def test_batch_with_a_lost_response_is_written_once(
    run: Run, broker: Broker, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """In a cluster, another broker soon becomes the leader and may already have the batch."""
    nodes = Cluster.nodes
    monkeypatch.setattr(Cluster, "nodes", lambda cluster: [*nodes(cluster), 99])
    monkeypatch.setattr("pykbroker.tools.client.record_writer.BATCH_BYTES", 60)
    broker.create_topic("orders")
    lines = "".join(f'{{"value": "{number}"}}\n' for number in range(9)).encode()
    with broker.faults.on(api="Produce", nth=2).close_connection_after():
        assert run("import", "-", "--topic", "orders", stdin=lines).err == "9 records written to orders\n"
    assert [each.value for each in broker.records("orders")] == [b"%d" % number for number in range(9)]


def test_resume_ignores_the_offsets_of_an_emptied_topic(run: Run, broker: Broker, tmp_path: Path) -> None:
    broker.produce("orders", "older")
    everything = {"partitions": [{"topic": "orders", "partition": 0, "offset": -1}]}
    (tmp_path / "all.json").write_text(json.dumps({"version": 1, **everything}))
    assert run("kafka-delete-records", "--offset-json-file", str(tmp_path / "all.json")).code == 0
    (tmp_path / "orders.jsonl").write_text('{"value": "a book", "timestamp_type": "CreateTime"}\nwrong\n')
    done = run("import", str(tmp_path / "orders.jsonl"), "--topic", "orders")
    assert "1 record written to orders; --resume will not work" in done.err


text_or_bytes = st.none() | st.binary(max_size=9) | st.sampled_from(["Grüße", "\u202e"]).map(str.encode)
names = st.binary(max_size=5).map(lambda name: name.decode("utf-8", "surrogateescape"))


@settings(max_examples=50)
@given(
    st.builds(
        Record,
        st.integers(0, 1 << 62),
        st.integers(-1, 1 << 62),
        text_or_bytes,
        text_or_bytes,
        st.lists(st.tuples(names, text_or_bytes), max_size=3).map(tuple),
    ),
    st.booleans(),
)
def test_json_line_preserves_the_whole_record(record: Record, is_append_time: bool) -> None:
    line = to_json_line("orders", 3, record, is_append_time)
    assert line.isascii()
    assert "\x1b" not in line
    assert record_from_json(json.loads(line), 0) == (3, record, is_append_time)


def test_segments_of_a_compacted_topic_are_imported(tmp_path: Path) -> None:
    """They contain batches that Kafka stores, but that a broker does not accept from a producer."""
    records = [Record(0, 7 + number, b"%d" % number, b"x" * 99) for number in range(4)]
    batch = build_batch(records, base_offset=10, codec=Codec.GZIP, producer_id=1, base_sequence=0)
    header = read_header(batch)
    data = decompress_records(batch, header)
    kept = [each for each in RawRecords(data, header) if each.key != b"1"]
    transactional = {"producer_epoch": 0, "attributes": TRANSACTIONAL_BIT}
    (tmp_path / "orders-3").mkdir()
    (tmp_path / "orders-3" / f"{10:020}.log").write_bytes(
        retain_records(header, data, kept, delete_horizon_ms=1000)
        + build_batch([Record(0, 20, None, b"kept")], base_offset=14, producer_id=2, **transactional)
        + build_marker(EndMarker(True, 0), 2, 0, 21)
        + build_batch([Record(0, 20, None, b"left open")], base_offset=16, producer_id=2, **transactional)
    )
    first, second, third = read_segments(str(tmp_path), "orders")
    assert first.partition == 3
    assert [each[1:4] for each in first.decode()] == [each[1:4] for each in records if each.key != b"1"]
    for piece in (first, second):
        sent = read_header(piece.batch or b"")
        assert (sent.last_offset_delta + 1, sent.producer_id, sent.attributes >> 3) == (piece.count, -1, 0)
    assert read_header(first.batch or b"").codec == Codec.GZIP
    assert third == RecordChunk(3, 16, 1, is_aborted=True)


def test_bad_files_and_options_are_reported(
    run: Run, broker: Broker, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setitem(sys.modules, "pyarrow", None)
    monkeypatch.setattr("pykbroker.tools.client.record_files.import_source.READ_BYTES", 100)
    monkeypatch.setattr("pykbroker.tools.client.record_files.import_source.MAX_LINE_BYTES", 200)
    broker.create_topic("orders")
    files = {
        "typo.jsonl": b'{"value": "1"}\n\n{"vlaue": "2"}',
        "half.jsonl": b'{"value": "1"}\n{"value": "2',
        "unknown.jsonl": b'{"value": "1", "kye": "2"}',
        "boolean.jsonl": b'{"value": true}',
        "array.jsonl": b"[%b]" % b",".join([b'{"value": "1"}'] * 99),
        "time.jsonl": b'{"value": "1", "timestamp": "2026"}',
        "five.jsonl": b'{"value": "1", "partition": 4}',
        "packed.jsonl": b"\x1f\x8b\x08",
        "table.parquet": b"PAR1",
        "cut.log": build_batch([Record(0, 0, None, b"")])[:-1],
        "text.log": b"some text that is no segment",
    }
    for name, data in files.items():
        Path(name).write_bytes(data)
    Path("empty").mkdir()
    bad_commands = {
        "import typo.jsonl --dry-run": "typo.jsonl, line 3: this is not a record; expected an object such as",
        "import half.jsonl --dry-run": "half.jsonl, line 2: invalid JSON: Unterminated string",
        "import unknown.jsonl": "unknown field 'kye'; the fields of a record are headers, key,",
        "import boolean.jsonl": "write nested JSON as a string",
        "import array.jsonl": "array.jsonl, line 1 is longer than 200 bytes",
        "import time.jsonl": "timestamp '2026': not a time; give one such as",
        "import five.jsonl": "run `pykbroker topic alter orders --partitions 5`, or use --by-key",
        "import packed.jsonl": "`gunzip -c packed.jsonl | pykbroker import - --topic orders` reads it",
        "import table.parquet": "pip install 'pyarrow>=18'`, or use JSON Lines",
        "import cut.log": "it ends in the middle of a batch; `truncate -s 0 cut.log` keeps the complete batches",
        "import text.log": "not a log segment, or corrupt at byte 0",
        "import empty": "it contains no segments",
        "import missing.jsonl": "missing.jsonl: No such file or directory",
        "import - --resume": "--resume reads the file twice",
    }
    for words, said in bad_commands.items():
        done = run(*words.split(), "--topic", "orders")
        assert done.code in (1, 2), words
        assert said in done.err, words
    assert not broker.records("orders")
    bad_commands = {
        "export orders --to orders.csv": "give --format jsonl, parquet or segments",
        "export orders --to x.parquet": "pip install 'pyarrow>=18'`, or use JSON Lines",
        "export orders --to - --format segments": "takes only JSON Lines of one topic",
        "export orders clients --to x.jsonl": "several topics need a directory, such as backup/",
        "export ordrs --to x": "did you mean orders?",
        "export orders --to x --partition 7": "topic orders has no partition 7",
        "export orders --to typo.jsonl/x": "typo.jsonl/x: ",
    }
    for words, said in bad_commands.items():
        assert said in run(*words.split()).err, words
    assert {*os.listdir()} == {*files, "empty", "stdin"}
