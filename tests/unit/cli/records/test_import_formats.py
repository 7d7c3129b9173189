"""`pykbroker import` reads the formats of other tools, or reports the error and writes nothing."""

from __future__ import annotations

import csv
import io
import json
from datetime import UTC, date, datetime
from pathlib import Path
from typing import Any

import pytest

from pykbroker.testing import Broker
from pykbroker.tools.client.record_files.import_options import ImportOptions
from pykbroker.tools.client.record_files.import_source import read_records_file
from pykbroker.tools.client.record_files.import_state import ImportState
from pykbroker.tools.client.record_files.record_form import RecordForm
from tests.support.cli.fixtures import Run
from tests.support.seeds import seeded_random

FEBRUARY_MS = 1_769_940_000_000  # 2026-02-01 10:00 UTC
ONE = [(b"42", b"a book", FEBRUARY_MS, [("source", b"shop")])]
PLAIN = {
    "key": "42",
    "value": "a book",
    "timestamp": FEBRUARY_MS,
    "headers": [{"name": "source", "value": "shop"}],
}
KCAT = {
    "topic": "t", "partition": 0, "offset": 5, "tstype": "create", "ts": FEBRUARY_MS, "broker": 1,
    "headers": ["source", "shop"], "key": "42", "payload": "a book",
}  # fmt: skip

FORMS: dict[str, Any] = {
    "our own": PLAIN,
    "kcat -J": KCAT,
    "rpk": PLAIN
    | {"topic": "t", "partition": 0, "offset": 5, "headers": [{"key": "source", "value": "shop"}]},
    "capitals": {name.title(): value for name, value in PLAIN.items()},
    "headers as an object": PLAIN | {"headers": {"source": "shop"}},
    "headers in pairs": PLAIN | {"headers": [["source", "shop"]]},
    "seconds": PLAIN | {"timestamp": FEBRUARY_MS // 1000},
    "seconds with a fraction": PLAIN | {"timestamp": FEBRUARY_MS / 1000},
    "microseconds": PLAIN | {"timestamp": FEBRUARY_MS * 1000},
    "nanoseconds": PLAIN | {"timestamp": FEBRUARY_MS * 1_000_000},
    "ISO": PLAIN | {"timestamp": "2026-02-01T10:00:00.000"},
    "ISO with a zone": PLAIN | {"timestamp": "2026-02-01T11:00:00+01:00"},
    "whole numbers with a point": PLAIN | {"partition": 0.0, "timestamp": float(FEBRUARY_MS)},
}


def stored(broker: Broker, topic: str = "orders") -> list[Any]:
    return [(each.key, each.value, each.timestamp_ms, [*each.headers]) for each in broker.records(topic)]


@pytest.fixture
def import_file(run: Run, broker: Broker, tmp_path: Path) -> Any:
    """Return a function that imports these bytes, and returns the command's stderr and the topic's records."""
    broker.create_topic("orders", 1, {"retention.ms": -1})

    def load(data: bytes, name: str = "r.json", *options: str) -> tuple[str, list[Any]]:
        (tmp_path / name).write_bytes(data)
        done = run("import", str(tmp_path / name), "--topic", "orders", "--append", *options)
        assert (done.code == 0) is ("written to orders" in done.err)
        return done.err, stored(broker)

    return load


@pytest.mark.parametrize("form", FORMS)
def test_json_formats_of_other_tools_are_imported(import_file: Any, form: str) -> None:
    assert import_file(json.dumps(FORMS[form]).encode())[1] == ONE


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16", "utf-16-le"])
@pytest.mark.parametrize("end", ["\n", "\r\n", "\r"])
def test_windows_encodings_and_line_endings_are_accepted(import_file: Any, encoding: str, end: str) -> None:
    text = "".join(json.dumps(PLAIN, ensure_ascii=False) + end for _ in range(2))
    assert import_file(text.encode(encoding))[1] == ONE * 2


def test_concatenated_files_are_accepted(import_file: Any) -> None:
    line = json.dumps(PLAIN) + "\r\n"
    assert import_file((line.encode() + line.encode("utf-8-sig")) * 2 + b"\x1a")[1] == ONE * 4


@pytest.mark.parametrize("indent", [None, 2])
def test_json_array_is_accepted_with_any_indentation(import_file: Any, indent: int | None) -> None:
    assert import_file(json.dumps([PLAIN] * 3, indent=indent).encode())[1] == ONE * 3


@pytest.mark.parametrize("separator", [",", ";", "\t"])
def test_csv_is_accepted_with_any_separator(import_file: Any, separator: str) -> None:
    rows = ["Key,Value,Timestamp,Headers", '42,a book,2026-02-01 10:00,"{""source"": ""shop""}"']
    text = "\r\n".join(rows).replace(",", separator)
    assert import_file(text.encode("utf-8-sig"))[1] == ONE
    assert import_file(f'value{separator}key\n"a{separator}\nb"{separator}\n'.encode())[1][1][:2] == (
        None,
        f"a{separator}\nb".encode(),
    )


@pytest.mark.parametrize(
    ("text", "header_line"),
    [
        ("sep=;\r\nkey;value\r\nk;a, b\r\n", None),
        ("sep=:\nkey:value\nk:a, b\n", None),
        (',,\nkey,value,\nk,"a, b",\n', None),
        ('Orders of March\n\nkey,value\nk,"a, b"\n', 3),
        ("Orders, March\n\nkey;value\nk;a, b\n", 3),
        ("sep=;\nOrders;\nMarch;\nkey;value\nk;a, b\n", 4),
    ],
)
@pytest.mark.parametrize(
    ("options", "value"), [((), b"a, b"), (("--key-column", "Key"), b'{"key": "k", "value": "a, b"}')]
)
def test_lines_above_a_csv_header_are_skipped(import_file, text, header_line, options, value):
    stderr, records = import_file(text.encode(), "r.csv", *options)
    assert [each[:2] for each in records] == [(b"k", value)]
    notices = [line for line in stderr.splitlines() if "Skipping" in line]
    assert notices == [f"Skipping the text above the header in line {header_line}."] * bool(header_line)


@pytest.mark.parametrize(
    ("text", "rows"),
    [
        ('id;price\n007;"1,5"\n\n;\n8;\n', [{"id": "007", "price": "1,5"}, {"id": "8", "price": ""}]),
        ('city\nÉvora\n"a,\nb"\n', [{"city": "Évora"}, {"city": "a,\nb"}]),
        (",city\n0,Oslo\n", [{"index": "0", "city": "Oslo"}]),
        (",city\n,Oslo\n", [{"city": "Oslo"}]),
        ('note\n"a\n\nb, c\nd, e"\n', [{"note": "a\n\nb, c\nd, e"}]),
        ('Title\n\nid;note\n1;"a\n\nb,c\nd,e\nf,g"\n', [{"id": "1", "note": "a\n\nb,c\nd,e\nf,g"}]),
        ('id;note;\n1;"a\n\nb, c, d";\n', [{"id": "1", "note": "a\n\nb, c, d"}]),
        ('Title;;;\nid;note;;\n1;"a\n\nb, c, d";;\n', [{"id": "1", "note": "a\n\nb, c, d"}]),
        ("id,note\t\n1,a\t\n", [{"id": "1", "note": "a\t"}]),
        ("Title,\t\nid,note\t\n1,a\t\n", [{"id": "1", "note": "a\t"}]),
        ('note;\n"a\n\nb, c, d";\n', [{"note": "a\n\nb, c, d"}]),
        ("id,note\n\n1,a\n", [{"id": "1", "note": "a"}]),
        ("date;weight, kg\n1;51\n", [{"date": "1", "weight, kg": "51"}]),
        ('id;"weight, kg"\n1;"51,5"\n', [{"id": "1", "weight, kg": "51,5"}]),
        ("unit price\nNew York\n", [{"unit price": "New York"}]),
        ('note\n"a\n\nb, c"\n1;5\n', [{"note": "a\n\nb, c"}, {"note": "1;5"}]),
        ('"a, b";it\'s\n"\\"c\\"";2\n', [{"a, b": '"c"', "it's": "2"}]),
        ('Orders, March\n\nid;note\n1;"a \\"b\\""\n', [{"id": "1", "note": 'a "b"'}]),
        ("[id]\tname, first\n1\ta\n", [{"[id]": "1", "name, first": "a"}]),
    ],
)
def test_plain_table_becomes_json_objects(import_file, text, rows):
    records = import_file(text.encode(), "r.csv", "--table")[1]
    assert [(key, json.loads(value)) for key, value, *_ in records] == [(None, each) for each in rows]


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("a,b\n1,2\n", "line 1: --key-column id is not among the columns a, b"),
        ("id,a,a\n1,2,3\n", "line 1: two columns have the name 'a'"),
        ("id,,a\n0,1,2\n", "line 2: column 2 has a value, but no name in line 1"),
        ("id;a, b;\n1;2,3;\n", "the separator could be ',' or ';'"),
        ("id;a,b\n1;2,3\n", "the separator could be ',' or ';'"),
        ("id\nSmith, J\nDoe, A\n", "if it is a title, add an empty line"),
        ("Exported\nMarch\nid;a\n1;2\n", "if it is a title, add an empty line"),
        ("id,a\n1,2\n3,4,5\n", "line 3: it has 3 fields, but the header has 2"),
        ("id;a b\n1;2\n3;4;5\n", "line 3: it has 3 fields, but the header has 2"),
        ("id;weight, kg\n1;2\n3;4\n5;6;7\n", "line 4: it has 3 fields, but the header has 2"),
        ('note\n"a\n\nb, c"\n1,5\n', "put text that contains the separator in double quotes"),
        ("sep=;\n", "no header"),
        ('{"id": 1}\n', "it is JSON, but only CSV can be read as a table"),
    ],
)
def test_unclear_table_is_rejected_with_the_reason(import_file, text, expected):
    stderr, records = import_file(text.encode(), "r.csv", "--key-column", "id")
    assert (expected in stderr, records) == (True, []), stderr


def test_only_the_start_of_a_huge_header_is_sniffed(import_file, monkeypatch):
    lengths = []
    sniff = csv.Sniffer.sniff

    def measured(self, sample, delimiters):
        lengths.append(len(sample))
        return sniff(self, sample, delimiters)

    monkeypatch.setattr(csv.Sniffer, "sniff", measured)
    stderr, _ = import_file(b"id;" + b"a" * 100_000 + b"\n1;2;3\n", "r.csv", "--table")
    assert "line 2: it has 3 fields, but the header has 2" in stderr
    assert max(lengths) < 1000


@pytest.mark.slower
def test_generated_tables_survive_a_round_trip_through_the_csv_module() -> None:
    pieces = ["word", "é", "7", " ", ",", ", ", ";", "\t", "|", '"', "\n", "\n\n", "a, b, c\n" * 20]
    for seed in range(500):
        rng = seeded_random(seed)
        names = rng.sample(["id", "city", "unit price", "note", "value"], rng.randint(2, 5))
        rows = []
        for number in range(rng.randint(1, 12)):
            row = {name: "".join(rng.choices(pieces, k=rng.randint(0, 6))) for name in names}
            row[rng.choice(names)] += str(number)  # An import skips empty rows.
            rows.append(row)
        text = io.StringIO()
        writer = csv.DictWriter(
            text,
            names,
            delimiter=rng.choice(",;\t|"),
            quoting=rng.choice([csv.QUOTE_MINIMAL, csv.QUOTE_ALL]),
            lineterminator=rng.choice(["\n", "\r\n"]),
        )
        writer.writeheader()
        writer.writerows(rows)
        file = io.BufferedReader(io.BytesIO(text.getvalue().encode()))
        chunks = read_records_file(file, "-", "orders", ImportState(ImportOptions(RecordForm("table"))))
        values = [record.value for chunk in chunks for record in chunk.decode()]
        assert [json.loads(value or "") for value in values] == rows, seed


def test_spaces_after_csv_separators_are_ignored(import_file: Any) -> None:
    text = (
        'key, value, timestamp, partition, headers\n42, a book, 1769940000, 0, "[""source"", ""shop""]"\n  \n'
    )
    assert import_file(text.encode())[1] == ONE


def test_consecutive_multiline_json_documents_are_accepted(import_file: Any) -> None:
    assert import_file((json.dumps(PLAIN, indent=2) + "\n").encode() * 3)[1] == ONE * 3


def test_json_array_is_read_incrementally(import_file: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("pykbroker.base.text.json_text.MIN_READ_CHARS", 100)
    monkeypatch.setattr("pykbroker.tools.client.record_files.import_source.READ_BYTES", 64)
    monkeypatch.setattr("pykbroker.tools.client.record_files.import_source.RECORDS_PER_CHUNK", 7)
    assert import_file(json.dumps([PLAIN] * 50, indent=1).encode())[1] == ONE * 50


def test_exported_timestamps_are_not_reinterpreted(import_file: Any) -> None:
    """A producer may have written seconds instead of milliseconds, and the import preserves them."""
    own = PLAIN | {"timestamp": 1_769_940_000, "timestamp_type": "CreateTime"}
    assert import_file(json.dumps(own).encode())[1] == [(*ONE[0][:2], 1_769_940_000, ONE[0][3])]


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("id,name\n42,a\n", "line 1: this is CSV without a `value` column"),
        ("id,kind\n1,value\n2,a\n", "`--records-as table` loads each row"),
        ("a list\nvalue\nmore\n", "this is plain text"),
        ("key,value\n42,\n", "line 2: its value is empty, which could be an empty string"),
        ("key,value\n42,a,b\n", "line 2: it has 3 fields, but the header has 2"),
        ("key,value\n42,a\n43,\xff\n", "line 3: invalid UTF-8; save the file as UTF-8"),
        ("value,time\na,b\n", "line 2: unknown field 'time'"),
        ("a book\n", "line 1: this is plain text, or a table without a `value` column"),
        ('{"value": 42}', 'value is the number 42; write "42" for the text, or'),
        ('{"key": 42, "value": "a"}', "key is the number 42"),
        ('{"value": true}', "write nested JSON as a string"),
        ('{"id": 1}', "`--records-as lines` loads each line as a value"),
        ('{"value": "a", "timestamp": "01/02/2026"}', "it could mean 2026-02-01 or 2026-01-02"),
        ('{"value": "a", "payload": "b"}', "it has the field value twice"),
        ('{"value": "a", "headers": ["a"]}', "its headers are not a list"),
        ('[{"value": "a"}', "the JSON is incomplete: a ] is missing"),
        ('[\n{"value": "a"},\n{"value": a"}]', "line 3: invalid JSON: Expecting value at 'a"),
        ("{'value': 'a'}", "line 1: invalid JSON: Expecting property name enclosed in double quotes"),
        ("PK\x03\x04", "it is a ZIP file or a workbook"),
        ("Obj\x01", "it is Avro"),
        ("BZh9", "it is compressed; `bzip2 -dc "),
    ],
)
def test_invalid_input_is_rejected_with_the_reason(import_file: Any, text: str, expected: str) -> None:
    stderr, records = import_file(text.encode("latin-1"))
    assert expected in stderr
    assert ": line" not in stderr  # The line number appears only once.
    assert records == []


def test_input_is_read_from_its_current_position(tmp_path: Path) -> None:
    (tmp_path / "r.jsonl").write_text('not for us\n{"value": "a"}\n')
    with open(tmp_path / "r.jsonl", "rb") as file:
        file.readline()
        pieces = [*read_records_file(file, "-", "orders", ImportState(ImportOptions()))]
    assert [record.value for piece in pieces for record in piece.decode()] == [b"a"]


def test_error_near_the_end_is_reported_before_any_write(import_file: Any) -> None:
    lines = b'{"value": "a"}\n' * 2000
    stderr, records = import_file(lines + b'{"value": "a", "timestamp": "01/02/2026"}\n')
    assert "line 2001: timestamp '01/02/2026': it could mean 2026-02-01 or 2026-01-02" in stderr
    assert records == []


def parquet(tmp_path: Path, **columns: Any) -> bytes:
    pa = pytest.importorskip("pyarrow")
    import pyarrow.parquet

    pyarrow.parquet.write_table(pa.table(columns), tmp_path / "made.parquet")
    return (tmp_path / "made.parquet").read_bytes()


def test_parquet_of_other_tools_is_imported(import_file: Any, tmp_path: Path) -> None:
    pa = pytest.importorskip("pyarrow")
    moment = datetime(2026, 2, 1, 10, 0, 0, 456)
    headers = {
        "as Spark has them": pa.array([[{"key": "source", "value": b"shop"}]]),
        "as a map": pa.array([[("source", "shop")]], pa.map_(pa.string(), pa.string())),
    }
    times = {
        "us": pa.array([moment], pa.timestamp("us")),
        "ns with a zone": pa.array([moment], pa.timestamp("ns", "UTC")),
        "seconds": [FEBRUARY_MS // 1000],
        "ms": [FEBRUARY_MS],
        "text": ["2026-02-01 10:00"],
    }
    forms = [{"Timestamp": time, "headers": headers["as a map"]} for time in times.values()]
    forms += [{"timestamp": [FEBRUARY_MS], "Headers": each} for each in headers.values()]
    for number, form in enumerate(forms, 1):
        text = pa.array(["42"]).dictionary_encode()
        data = (
            parquet(tmp_path, Key=text, VALUE=["a book"], partition=[0.0], timestampType=[0], **form)
            if number > len(times)
            else parquet(tmp_path, Key=text, VALUE=["a book"], **form)
        )
        assert import_file(data, "r.parquet")[1] == ONE * number, form
    data = parquet(tmp_path, value=["a book"], timestamp=[date(2026, 2, 1)])
    _, records = import_file(data, "r.parquet")
    assert records[-1][2] == int(datetime(2026, 2, 1, tzinfo=UTC).timestamp() * 1000)


def test_ambiguous_parquet_columns_are_rejected(import_file: Any, tmp_path: Path) -> None:
    for columns, expected in (
        ({"key": [42]}, "key has the type int64, which could mean the text '42' or the bytes"),
        ({"key": [[1]]}, "key has the type list"),
        ({"timestamp": [[1]]}, "timestamp must be an integer"),
        ({"partition": [-1]}, "partition must be an integer from 0"),
        ({"Value": ["b"]}, "are both the field value"),
        (
            {"headers": [[{"title": "a", "value": "b"}]]},
            'a header must have the form {"name": ..., "value": ...}',
        ),
    ):
        stderr, records = import_file(parquet(tmp_path, value=["a"], **columns), "r.parquet")
        assert expected in stderr
        assert records == []
