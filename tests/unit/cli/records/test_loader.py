"""`produce`, `import`, --records and `load` read the same forms, and encode them with the same schemas."""

import json
import re

import pytest

from pykbroker.errors import StartError
from pykbroker.testing.data.startup_data import StartupData
from pykbroker.tools.client.record_files.record_form import RecordForm

EVENTS = [{"id": 1, "city": "Lisbon"}, {"id": 2, "city": "Porto"}]
ORDER = {"id": 7, "cents": 1250}


def schema(path, *fields):
    members = [{"name": each, "type": "long"} for each in fields]
    path.write_text(json.dumps({"type": "record", "name": "Order", "fields": members}))
    return path


def stored(broker, topic="orders", **options):
    return [(each.key, each.value) for each in broker.records(topic, **options)]


@pytest.fixture(params=["load", "import", "produce"])
def load(request, run, broker, tmp_path):
    """Load a text into the topic orders, or raise ValueError. The options are those of `Broker.load`."""

    def load(text, form, **options):
        (path := tmp_path / "input").write_text(text)
        if request.param == "load":
            return broker.load("orders", path, form=form, **options)
        words = ["--records-as", form]
        for name, value in options.items():
            words += ["--" + {"schema": "value-schema"}.get(name, name.replace("_", "-")), str(value)]
        if "schema" in options:
            words += ["--schema-registry", broker.schema_registry_url]
        if request.param == "import":
            done = run("import", str(path), "--topic", "orders", *words)
        else:
            done = run("produce", "orders", *words, stdin=text.encode())
        if done.code:
            raise ValueError(done.err)
        return None

    broker.create_topic("orders")
    return load


@pytest.mark.parametrize(
    ("text", "form", "options", "expected"),
    [
        ("7|a\n", "lines", {"key_separator": "|"}, [(b"7", b"a")]),
        (
            '[{"id":"a", "p":1.50},\n{\n "id": 2\n}]',
            "array",
            {"key_column": "id"},
            [(b"a", b'{"id":"a", "p":1.50}'), (b"2", b'{"id": 2}')],
        ),
        ("PK\x03\x04 a\n\nb\n", "file", {}, [(None, b"PK\x03\x04 a\n\nb\n")]),
        ("id,city\n7,Lisbon\n", "table", {"key_column": "id"}, [(b"7", b'{"id": "7", "city": "Lisbon"}')]),
    ],
)
def test_form_gives_the_same_records(load, broker, text, form, options, expected):
    load(text, form, **options)
    assert stored(broker) == expected


@pytest.mark.parametrize(
    ("text", "form", "options"),
    [
        ('7:{"id": 7, "cents": 1250}', "lines", {"key_separator": ":"}),
        (json.dumps([ORDER], indent=2), "array", {"key_column": "id"}),
    ],
)
def test_form_is_encoded_with_schemas(load, broker, tmp_path, text, form, options):
    (key_schema := tmp_path / "key.avsc").write_text('"long"')
    load(text, form, schema=schema(tmp_path / "a.avsc", *ORDER), key_schema=key_schema, **options)
    assert stored(broker, decoded=True) == [(7, ORDER)]


def test_bad_element_loads_nothing(load, broker):
    with pytest.raises(ValueError, match="line 2: it has no field 'id' for the key; did you mean ids"):
        load('[{"id": 1},\n{"ids": 2}]', "array", key_column="id")
    assert stored(broker) == []


@pytest.mark.parametrize(
    ("text", "values"),
    [
        (json.dumps(EVENTS, indent=2), EVENTS),
        (json.dumps(EVENTS), EVENTS),
        ("\n".join(json.dumps(each, indent=2) for each in EVENTS), EVENTS),
        ("\n".join(map(json.dumps, EVENTS)), EVENTS),
        (json.dumps(EVENTS[0], indent=2), EVENTS[:1]),
        ("[1, 2]\n[3, 4]\n", [[1, 2], [3, 4]]),
    ],
)
def test_recommended_form_loads_the_events(broker, tmp_path, text, values):
    (path := tmp_path / "a.json").write_text(text)
    with pytest.raises(ValueError, match="form=") as raised:
        broker.load("orders", path)
    broker.load("orders", path, form=re.search(r'form="(\w+)"', str(raised.value))[1])
    assert [json.loads(value) for _, value in stored(broker)] == values


@pytest.mark.parametrize(
    ("name", "text", "value"),
    [
        ("a.jsonl", '{"value": {"id": 7}}', b"\0\0\0\0\1\x0e"),
        ("a.jsonl", '{"value": "{\\"id\\": 7}"}', b"\0\0\0\0\1\x0e"),
        ("a.csv", 'value\n"{""id"": 7}"', b"\0\0\0\0\1\x0e"),
        ("a.jsonl", '{"value": null}', None),
        ("a.jsonl", '{"value": {"base64": "e30="}}', b"{}"),
        ("a.jsonl", '{"value": "\\u0000\\u0000\\u0000\\u0000\\u0001\\u000e"}', b"\0\0\0\0\1\x0e"),
        ("a.jsonl", '{"offset": 3, "value": "{}"}', b"{}"),
    ],
)
def test_only_readable_values_are_encoded(broker, tmp_path, name, text, value):
    (path := tmp_path / name).write_text(text)
    broker.load("orders", path, schema=schema(tmp_path / "a.avsc", "id"))
    assert stored(broker) == [(None, value)]


@pytest.mark.parametrize(
    ("avro_type", "cell", "value"),
    [
        ('"string"', '"""q"""', '"q"'),
        ('["null", "string"]', "null", "null"),
        ('["long", "string"]', "42", "42"),
        ('"long"', "42", 42),
        ('"boolean"', "true", True),
    ],
)
def test_cell_stays_text_if_the_schema_allows_it(broker, tmp_path, avro_type, cell, value):
    (avsc := tmp_path / "a.avsc").write_text(avro_type)
    (path := tmp_path / "a.csv").write_text(f"value\n{cell}\n")
    broker.load("orders", path, schema=avsc)
    assert stored(broker, decoded=True) == [(None, value)]


def test_decimal_keeps_all_digits(broker, tmp_path):
    (decimal := tmp_path / "a.avsc").write_text(
        '{"type": "bytes", "logicalType": "decimal", "precision": 30, "scale": 2}'
    )
    (path := tmp_path / "a.jsonl").write_text('{"value": 12345678901234567890.01}')
    broker.load("orders", path, schema=decimal)
    assert stored(broker, decoded=True) == [(None, "12345678901234567890.01")]


@pytest.fixture
def export(run, broker, tmp_path):
    """An export whose ID 1 now means another schema, while the subject orders-value has the right one."""
    order = schema(tmp_path / "order.avsc", *ORDER)
    broker.produce("orders", ORDER, schema=order)
    path = tmp_path / "orders.jsonl"
    assert (
        run("export", "orders", "--to", str(path), "--schema-registry", broker.schema_registry_url).code == 0
    )
    broker.clear()
    broker.produce("other", None, schema=schema(tmp_path / "other.avsc", "cents", "order"))
    broker.produce("orders", None, schema=order)
    broker.delete_topic("orders")
    broker.create_topic("orders")
    return path


def test_import_refuses_an_id_that_means_another_schema(run, broker, export):
    words = ["import", str(export), "--topic", "orders", "--schema-registry", broker.schema_registry_url]
    done = run(*words)
    assert 'would become {"cents": 7, "order": 1250}; --reencode' in done.err
    assert (done.code, stored(broker)) == (1, [])
    assert run(*words, "--reencode")[::2] == (0, "1 record written to orders\n")
    assert stored(broker, decoded=True) == [(None, ORDER)]


def test_load_refuses_an_id_that_means_another_schema(broker, export):
    with pytest.raises(ValueError, match="reencode=True"):
        broker.load("orders", export)
    broker.load("orders", export, reencode=True)
    assert stored(broker, decoded=True) == [(None, ORDER)]


def test_reencoding_needs_a_schema(export):
    with pytest.raises(
        StartError,
        match=r"line 1: decoded_value cannot be encoded, because there is no schema.* orders-value\.avsc ",
    ):
        StartupData([str(export)], 0, RecordForm(reencode=True))


def test_import_without_a_registry_reports_the_ids(run, export):
    done = run("import", str(export), "--topic", "orders")
    assert (done.code, done.err.count("keep the schema IDs of the file (1)")) == (0, 1)


def test_registry_variable_alone_does_not_affect_an_import(run, broker, tmp_path, monkeypatch):
    broker.produce("orders", None, schema=schema(tmp_path / "order.avsc", "id"))
    monkeypatch.setenv("PYKBROKER_SCHEMA_REGISTRY", broker.schema_registry_url)
    (path := tmp_path / "a.jsonl").write_text('{"value": {"id": 7}}')
    assert run("import", str(path), "--topic", "orders", "--append").code == 0
    assert stored(broker)[1:] == [(None, b'{"id": 7}')]


def test_reencoding_uses_the_registry_variable(run, broker, export, monkeypatch):
    monkeypatch.setenv("PYKBROKER_SCHEMA_REGISTRY", broker.schema_registry_url)
    assert run("import", str(export), "--topic", "orders", "--reencode").code == 0
    assert stored(broker, decoded=True) == [(None, ORDER)]


def test_verified_id_is_not_reported(run, broker, tmp_path):
    broker.produce("orders", ORDER, schema=schema(tmp_path / "order.avsc", *ORDER))
    registry = ["--schema-registry", broker.schema_registry_url]
    run("export", "orders", "--to", str(tmp_path / "a.jsonl"), *registry)
    done = run("import", str(tmp_path / "a.jsonl"), "--topic", "orders", "--append", *registry)
    assert (done.code, "Warning" in done.err) == (0, False)


@pytest.mark.parametrize(("form", "text"), [("records", '{"value": {"id": 7}}'), ("lines", "a book")])
def test_import_does_not_write_text_in_place_of_a_missing_schema(run, broker, tmp_path, form, text):
    broker.create_topic("orders")
    (path := tmp_path / "a.jsonl").write_text(text)
    words = ["import", str(path), "--topic", "orders", "--schema-registry", broker.schema_registry_url]
    done = run(*words, "--records-as", form)
    assert (done.code, stored(broker)) == (1, [])
    assert "has no subject orders-value; give --value-schema" in done.err

    path.write_text('{"partition": 0, "offset": 0, "timestamp": null, "value": "exported"}')
    assert run(*words)[::2] == (0, "1 record written to orders\n")


def test_zero_byte_is_reported_only_with_a_subject(broker, tmp_path, capsys):
    broker.produce("orders", None, schema=schema(tmp_path / "order.avsc", "id"))
    binary = {"base64": "AAAAAAEAAP8="}
    (path := tmp_path / "a.jsonl").write_text(json.dumps({"key": binary, "value": binary}))
    broker.load("orders", path)
    (warning,) = capsys.readouterr().err.splitlines()
    assert "the values for orders keep the schema IDs of the file (1)" in warning
