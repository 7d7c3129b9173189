"""`pykbroker import` stores the original bytes of what the real programs have dumped, or refuses and names the option."""

import json

import pytest

from tests.programs.dumps.topics import SAMPLES, TIMESTAMP_MS, TOPICS

BASE64 = "--key-encoding", "base64", "--value-encoding", "base64"


@pytest.fixture
def import_path(run, broker):
    """Return a function that imports a path, and returns the command's stderr and the topic's records."""
    broker.create_topic("copy", 2, {"retention.ms": -1})

    def load(path, *options):
        done = run("import", str(path), "--topic", "copy", *options)
        stored = sorted(broker.records("copy"), key=lambda each: (each.partition, each.offset))
        assert (done.code == 0) is bool(stored), done.err
        return done.err, stored

    return load


@pytest.fixture
def import_text(import_path, tmp_path):
    def load(text, *options):
        (tmp_path / "file").write_text(text, encoding="utf-8")
        messages, stored = import_path(tmp_path / "file", *options)
        return messages, [each.value for each in stored]

    return load


EXACT = [
    *((f"kcat-{topic}.json", topic, ()) for topic in TOPICS),
    *((f"rpk-{topic}.json", topic, ()) for topic in ("text", "compacted")),
    *((f"pandas-{topic}.csv", topic, ()) for topic in TOPICS),
    *((f"pandas-{topic}.{kind}", topic, ()) for topic in ("text", "compacted") for kind in ("json", "jsonl")),
    *((f"spark-{topic}-{kind}", topic, ()) for topic in TOPICS for kind in ("csv", "parquet")),
    *((f"spark-{topic}-json", topic, BASE64) for topic in TOPICS),
    *((f"spark-text-{kind}", "text", ()) for kind in ("cast-json", "cast-csv", "cast-rfc-csv")),
    ("spark-compacted-cast-json", "compacted", ("--header-encoding", "base64")),
    ("spark-text-cast-value-json", "text", BASE64[:2]),
]


@pytest.mark.parametrize(("name", "topic", "options"), EXACT, ids=[name for name, *_ in EXACT])
def test_dump_is_restored_exactly(import_path, name, topic, options):
    if name.endswith("parquet"):
        pytest.importorskip("pyarrow")
    _, stored = import_path(SAMPLES / name, *options)
    has_headers = not (name.startswith("spark") and name.endswith("csv"))  # Spark cannot write them as CSV.
    expected = [(*record, headers if has_headers else ()) for *record, headers in TOPICS[topic]]
    assert [(each.partition, each.key, each.value, each.headers) for each in stored] == expected
    assert {each.timestamp_ms for each in stored} == {TIMESTAMP_MS}


@pytest.mark.parametrize(
    ("name", "option"),
    [
        ("spark-text-json", "--value-encoding base64"),
        ("spark-text-cast-value-json", "--key-encoding base64"),
        ("spark-compacted-cast-json", "--header-encoding base64"),
        ("rpk-binary.json", "--value-encoding text"),
    ],
)
def test_ambiguous_dump_is_refused_with_the_option_that_settles_it(import_path, name, option):
    messages, stored = import_path(SAMPLES / name)
    assert (option in messages, stored) == (True, [])


def test_base64_without_sparks_columns_is_stored_as_text_with_one_notice(import_path):
    messages, stored = import_path(SAMPLES / "spark-text-two-columns-json")
    assert b"bm9uZQ==" in [each.value for each in stored]
    assert messages.count("--value-encoding base64") == 1


@pytest.mark.parametrize(
    ("escape", "value"), [(None, None), ("backslash", b"two\\\\"), ("quote", b"two\\\\\\\\")]
)
def test_backslashes_in_sparks_csv_need_the_option_if_no_quote_shows_the_escape(import_path, escape, value):
    (part,) = (SAMPLES / "spark-text-cast-csv").glob("part-00001*")
    messages, stored = import_path(part, *(["--csv-escape", escape] if escape else []))
    assert [each.value.partition(b",")[0] for each in stored] == ([b"back\\slash", value] if escape else [])
    assert escape or "--csv-escape backslash" in messages


def test_escaped_quote_after_the_first_rows_names_the_option(import_text):
    text = "key,value\n" + "1,plain\n" * 100 + '2,"a \\"b\\""\n'
    messages, values = import_text(text)
    assert ("line 102" in messages, "--csv-escape backslash" in messages, values) == (True, True, [])
    assert import_text(text, "--csv-escape", "backslash")[1].count(b'a "b"') == 1


def test_folder_with_a_bad_part_writes_nothing(import_path, tmp_path):
    (tmp_path / "part-0.json").write_text('{"value": "a book"}\n')
    (tmp_path / "part-1.json").write_text('{"value": 1}\n')
    messages, stored = import_path(tmp_path)
    assert ("part-1.json, line 1" in messages, stored) == (True, [])


def test_dump_without_any_value_is_refused(import_text):
    messages, values = import_text('{"key": "a", "offset": 0}\n{"key": "b", "offset": 1}\n')
    assert ("would delete every key" in messages, values) == (True, [])


def test_many_tombstones_may_precede_the_first_value(import_text):
    documents = [{"key": "a", "partition": 0, "offset": offset} for offset in range(1200)]
    documents[-1]["value"] = "a book"
    assert import_text(json.dumps(documents, indent=1))[1] == [None] * 1199 + [b"a book"]


def test_header_that_rpk_has_destroyed_is_refused(import_text):
    dump = json.dumps({"value": "a", "headers": [{"key": "trace", "value": "\ufffd"}], "offset": 0})
    messages, values = import_text(dump)
    assert ("its header has the character U+FFFD" in messages, values) == (True, [])
    assert import_text(dump, "--value-encoding", "text")[1] == [b"a"]


def test_handwritten_record_without_a_value_is_no_tombstone(import_text):
    messages, values = import_text('{"key": "a", "value": "a book"}\n{"key": "b"}\n')
    assert ("line 2: this is not a record" in messages, values) == (True, [])


@pytest.mark.parametrize(
    ("text", "options", "values"),
    [
        ("key,value\n1,b'x'\n1,a note\n", (), [b"b'x'", b"a note"]),
        ("key,value\n1,b'x'\n", ("--value-encoding", "text"), [b"b'x'"]),
        ("key,value\n1,[17]\n", (), [b"[17]"]),
        ('{"value": "none"}\n', (), [b"none"]),
        ('{"value": "b\'x\'"}\n', (), [b"b'x'"]),
        ('{"value": "\\ufffd"}\n', (), ["\ufffd".encode()]),
    ],
)
def test_text_that_only_looks_encoded_stays_text(import_text, text, options, values):
    assert import_text(text, *options)[1] == values


@pytest.mark.parametrize(
    "value",
    [
        '{"id": 42, "city": "Z\u00fcrich", "price": 19.90, "large": 1e400}',
        "[1, [true, null]]",
        '{"base64": "YQ==", "x": 1}',
    ],
)
@pytest.mark.parametrize("layout", ['{{"key": "42", "value": {}}}', '[{{\n"key": "42",\n"value": {}\n}}]'])
def test_json_value_is_stored_as_it_was_written(import_text, layout, value):
    assert import_text(layout.format(value))[1] == [value.encode()]


def test_objects_as_key_and_value_are_not_taken_for_columns(import_text):
    assert import_text('{"key": {"id": 1}, "value": {"id": 2}}')[1] == [b'{"id": 2}']


def test_one_object_of_numbered_members_is_ambiguous(import_text):
    messages, values = import_text('{"value": {"1999": "a"}}')
    assert ('add "key": null' in messages, values) == (True, [])


@pytest.mark.parametrize(
    ("column", "reason"),
    [("note", "the columns note are not fields of a record"), ("topic", "several topics (b, c)")],
)
def test_parquet_whose_columns_would_be_lost_is_refused(import_path, tmp_path, column, reason):
    pyarrow = pytest.importorskip("pyarrow")
    parquet = pytest.importorskip("pyarrow.parquet")
    table = pyarrow.table({"value": ["a", "a"], "checksum": [1, 2], column: ["b", "c"]})
    parquet.write_table(table, tmp_path / "a.parquet")
    messages, stored = import_path(tmp_path / "a.parquet")
    assert (reason in messages, stored) == (True, [])


@pytest.mark.parametrize(
    "text",
    [
        '{"topic": "a", "value": "1"}\n{"topic": "b", "value": "2"}\n',
        "".join(f'{{"topic": "{name}", "timestamp_type": "CreateTime", "value": "1"}}\n' for name in "ab"),
        "Topic,value\n" + "a,1\n" * 1500 + "b,2\n",
    ],
    ids=["JSON", "export", "CSV"],
)
def test_dump_of_several_topics_is_refused(import_text, text):
    messages, values = import_text(text)
    assert ("several topics (a, b)" in messages, values) == (True, [])


@pytest.mark.parametrize(
    ("timestamp_type", "options", "header"),
    [
        ("CREATE_TIME", (), b"application/json"),
        (0, (), None),
        (0, ("--value-encoding", "text"), None),
        (0, ("--header-encoding", "text"), b"application/json"),
    ],
)
def test_header_that_looks_like_base64_is_not_decoded_on_a_guess(
    import_path, tmp_path, timestamp_type, options, header
):
    headers = [{"key": "content-type", "value": "application/json"}]
    (tmp_path / "file").write_text(
        json.dumps({"timestampType": timestamp_type, "value": "a book", "headers": headers})
    )
    messages, stored = import_path(tmp_path / "file", *options)
    assert [each.headers for each in stored] == ([(("content-type", header),)] if header else [])
    assert header or "--header-encoding text" in messages


@pytest.mark.parametrize(
    ("row", "values"), [("0,[17]", []), ("0,[31 37]", [b"17"]), ("CREATE_TIME,[17]", [b"[17]"])]
)
def test_json_array_in_csv_is_not_decoded_as_hex_on_a_guess(import_text, row, values):
    assert import_text(f"timestampType,value\n{row}\n")[1] == values


def test_export_may_continue_with_handwritten_lines(import_path, tmp_path):
    exported = {"partition": 0, "timestamp": 5, "timestamp_type": "CreateTime", "value": "a"}
    handwritten = {"partition": 0, "timestamp": 1_700_000_000, "value": "b"}
    (tmp_path / "file").write_text(f"{json.dumps(exported)}\n{json.dumps(handwritten)}\n")
    _, stored = import_path(tmp_path / "file")
    assert [each.timestamp_ms for each in stored] == [5, 1_700_000_000_000]


def test_replacement_character_in_a_dump_of_kcat_is_original(import_text):
    text = "caf\N{REPLACEMENT CHARACTER}"
    line = {"offset": 0, "tstype": "create", "ts": 5, "headers": ["note", text], "key": text, "payload": text}
    assert import_text(json.dumps(line, ensure_ascii=False))[1] == [text.encode()]
