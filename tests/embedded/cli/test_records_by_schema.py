"""The commands and the web console exchange records with Confluent's Python serializers."""

from __future__ import annotations

import json
from collections.abc import Iterator
from functools import cache
from pathlib import Path
from typing import Any

import pytest
from confluent_kafka.schema_registry import Schema as StockSchema
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext

from pykbroker.testing import Broker
from pykbroker.tools.client.settings import ClientSettings
from pykbroker.tools.console.client_pool import ClientPool
from pykbroker.tools.console.listener import ConsoleListener
from pykbroker.tools.console.routes import ConsoleApi
from pykbroker.tools.registry.registry import ClusterAccess, HttpListener, Registry
from pykbroker.tools.registry.schemas import parse
from pykbroker.tools.registry.schemas.protobuf.schema import ProtobufSchema
from pykbroker.tools.registry.values.client import RegistryClient
from pykbroker.tools.registry.values.protobuf_data import new_message
from tests.support.chromium import PATH, Page
from tests.support.cli.fixtures import Run
from tests.support.json_http import apply_api, call_api, request_json
from tests.support.waiting import DEADLINE_S

ORDER: dict[str, Any] = {"id": 7, "note": None, "lines": [{"name": "a book", "count": 2}]}
AVRO = json.dumps(
    {
        "type": "record",
        "name": "shop.Order",
        "fields": [
            {"name": "id", "type": "long"},
            {"name": "note", "type": ["null", "string"], "default": None},
            {
                "name": "lines",
                "type": {
                    "type": "array",
                    "items": {
                        "type": "record",
                        "name": "Line",
                        "fields": [{"name": "name", "type": "string"}, {"name": "count", "type": "int"}],
                    },
                },
            },
        ],
    }
)
JSON = json.dumps(
    {"title": "Order", "type": "object", "required": ["id"], "properties": {"id": {"type": "integer"}}}
)
PROTOBUF = """syntax = "proto3"; package shop;
message Other {}
message Order {
  optional string note = 2; int32 id = 1; repeated Line lines = 3;
  message Line { string name = 1; int32 count = 2; }
}"""


@pytest.fixture
def registry(broker: Broker) -> Iterator[str]:
    """Return the URL of a running registry."""
    way = ClusterAccess(broker.bootstrap_servers, ClientSettings({}))
    with Registry(way, HttpListener("127.0.0.1", 0), is_alone=True) as running:
        yield running.url


@pytest.fixture
def client(registry: str) -> Iterator[SchemaRegistryClient]:
    with SchemaRegistryClient({"url": registry}) as client:
        yield client


def serializers(kind: str, client: SchemaRegistryClient) -> tuple[Any, Any]:
    """Return Confluent's serializer and deserializer for ORDER."""
    if kind == "AVRO":
        return AvroSerializer(client, AVRO), AvroDeserializer(client)
    if kind == "JSON":
        return JSONSerializer(JSON, client), JSONDeserializer(None, schema_registry_client=client)
    own = {"use.deprecated.format": False}
    return ProtobufSerializer(order_class(), client, own), ProtobufDeserializer(order_class(), own, client)


@cache
def order_class() -> Any:
    """Return the Protobuf message class of an order."""
    schema = parse("PROTOBUF", PROTOBUF)
    assert isinstance(schema, ProtobufSchema)
    return type(new_message(schema, [1]))


@pytest.mark.parametrize("kind", ["AVRO", "JSON", "PROTOBUF"])
def test_commands_and_serializers_read_each_other(
    run: Run, broker: Broker, registry: str, client: SchemaRegistryClient, kind: str
) -> None:
    write, read = serializers(kind, client)
    context = SerializationContext("orders", MessageField.VALUE)
    value = order_class()(id=7, lines=ORDER["lines"]) if kind == "PROTOBUF" else ORDER
    broker.produce("orders", write(value, context))
    option = f"--schema-registry={registry}"
    shown = json.loads(run("consume", "orders", "--stop-at-end", option).out)
    assert shown == {name: each for name, each in ORDER.items() if each is not None or kind != "PROTOBUF"}

    line = json.loads(run("export", "orders", "--to=-", option).out)
    assert line["decoded_value"] == shown

    assert run("produce", "orders", json.dumps(ORDER), option).code == 0
    assert read(broker.records("orders", 2, timeout=DEADLINE_S)[1].value, context) == value
    rejected = run("produce", "orders", '{"id": "seven"}', option)
    assert rejected.code == 1
    assert "seven" in rejected.err


def test_undecodable_record_is_shown_with_the_reason(run: Run, broker: Broker, registry: str) -> None:
    broker.produce("orders", b"\0\0\0\0\x63\xff", key=b"42")
    option = f"--schema-registry={registry}"
    shown = run("consume", "orders", "--stop-at-end", "--keys", option).out
    assert shown.startswith('42\t{"base64": "AAAAAGP/"} (schema 99: ')
    line = json.loads(run("consume", "orders", "--stop-at-end", "--output=json", option).out)
    assert line["value_not_decoded"].startswith("schema 99: ")


def test_exported_line_with_decoded_values_imports_unchanged(
    run: Run, broker: Broker, registry: str, client: SchemaRegistryClient
) -> None:
    write, _ = serializers("AVRO", client)
    data = write(ORDER, SerializationContext("orders", MessageField.VALUE))
    broker.produce("orders", data)
    lines = run("export", "orders", "--to=-", f"--schema-registry={registry}").out
    broker.create_topic("copy")
    assert run("import", "-", "--topic=copy", stdin=lines.encode()).code == 0
    assert broker.records("copy", 1, timeout=DEADLINE_S)[0].value == data


def test_schema_is_registered_from_a_file(run: Run, broker: Broker, registry: str, tmp_path: Path) -> None:
    option = f"--schema-registry={registry}"
    for name, text in (("a.avsc", AVRO), ("b.json", JSON), ("c.proto", PROTOBUF)):
        path = tmp_path / name
        path.write_text(text)
        topic = path.stem
        assert run("produce", topic, '{"id": 7, "lines": []}', option, f"--value-schema={path}").code == 0
        assert json.loads(run("consume", topic, "--stop-at-end", option).out)["id"] == 7
    assert "--value-schema FILE" in run("produce", "d", "{}", option).err
    path = tmp_path / "a.avsc"
    path.write_text('{"type": "record"}')
    rejected = run("produce", "a", "{}", option, f"--value-schema={path}")
    assert (rejected.code, "without a name" in rejected.err) == (1, True)
    assert "--schema-registry" in run("produce", "a", "{}", f"--value-schema={path}").err


def test_confluent_console_formatters_are_supported(
    run: Run, broker: Broker, registry: str, client: SchemaRegistryClient
) -> None:
    """kafka-avro-console-consumer is kafka-console-consumer with such a formatter class."""
    for kind, formatter, line in (
        ("AVRO", "AvroMessageFormatter", '{"id":7,"note":{"string":"é"},"lines":[]}'),
        ("JSON", "json.JsonSchemaMessageFormatter", '{"id":7,"note":"é","lines":[]}'),
        ("PROTOBUF", "protobuf.ProtobufMessageFormatter", '{"id":7,"note":"é","lines":[]}'),
    ):
        value = order_class()(id=7, note="é") if kind == "PROTOBUF" else {"id": 7, "note": "é", "lines": []}
        write, _ = serializers(kind, client)
        broker.produce(kind, write(value, SerializationContext(kind, MessageField.VALUE)))
        options = "--from-beginning", "--max-messages=1", f"--property=schema.registry.url={registry}"
        request = f"--formatter=io.confluent.kafka.formatter.{formatter}"
        assert run("kafka-console-consumer", f"--topic={kind}", request, *options).out == line + "\n"


def test_produce_reads_what_consume_prints(
    run: Run, broker: Broker, registry: str, client: SchemaRegistryClient
) -> None:
    """The key contains the separator, the input has blank lines, and the text has characters that control a terminal."""
    key_schema = '{"type": "record", "name": "Key", "fields": [{"name": "id", "type": "int"}]}'
    for topic in "orders", "copy":
        client.register_schema(f"{topic}-key", StockSchema(key_schema, "AVRO"))
        client.register_schema(f"{topic}-value", StockSchema('"string"', "AVRO"))
    option = f"--schema-registry={registry}"
    typed = b'{"id": 3}:"a\\u007f\\u0085\\u202e"\n\n \r\nnull:null\n'
    assert run("produce", "orders", "--key-separator=:", "--null=null", option, stdin=typed).code == 0
    printed = run("consume", "orders", "--stop-at-end", "--keys", option).out
    assert (
        run("produce", "copy", "--key-separator=\t", "--null=null", option, stdin=printed.encode()).code == 0
    )
    for topic in "orders", "copy":
        assert [(each.key, each.value) for each in broker.records(topic, 2, timeout=DEADLINE_S)] == [
            (b"\0\0\0\0\1\6", b"\0\0\0\0\2\x0e" + "a\x7f\x85\u202e".encode()),
            (None, None),
        ]
    assert "--plain-key" in run("produce", "orders", '"a"', "--key=text", option).err
    assert run("produce", "orders", '"a"', "--key=text", "--plain-key", option).code == 0
    assert broker.records("orders", 3, timeout=DEADLINE_S)[2].key == b"text"


SPLIT_SCHEMAS = {
    "shop/sale.proto": 'syntax = "proto3"; // import "x";\nimport "shop/money.proto"; message Sale { Money price = 1; }',
    "shop/money.proto": 'syntax = "proto3"; import "cents.proto"; message Money { Cents cents = 1; }',
    "lib/cents.proto": 'syntax = "proto3"; import "google/protobuf/any.proto"; message Cents { int32 n = 1; }',
    "shop/sale.avsc": '{"type": "record", "name": "shop.Sale", "fields": [{"name": "price", "type": ["null", "Money"]}]}',
    "shop/money.avsc": '{"type": "record", "name": "shop.Money", "fields": [{"name": "cents", "type": "lib.Cents"}]}',
    "lib/cents.avsc": '{"type": "record", "name": "lib.Cents", "fields": [{"name": "n", "type": "int"}]}',
    "shop/sale.json": '{"properties": {"price": {"$ref": "parts/money.json#/definitions/Money"}}}',
    "shop/parts/money.json": '{"definitions": {"Money": {"properties": {"cents": {"$ref": "cents.json"}}}}}',
    "lib/cents.json": '{"properties": {"n": {"type": "integer"}}}',
}


@pytest.mark.slower(keep=1)
@pytest.mark.parametrize("suffix", ["proto", "avsc", "json"])
def test_referenced_files_are_registered(
    run: Run, broker: Broker, registry: str, tmp_path: Path, suffix: str
) -> None:
    for name, text in SPLIT_SCHEMAS.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    options = f"--schema-registry={registry}", f"--value-schema={tmp_path / 'shop' / f'sale.{suffix}'}"
    value = '{"price": {"cents": {"n": 5}}}'
    assert "add --schema-path DIR" in run("produce", "sales", value, *options).err
    search = f"--schema-path={tmp_path / 'lib'}"
    assert run("produce", "sales", value, *options, search).code == 0
    assert run("produce", "sales", value.replace("5", '"five"'), *options, search).code == 1
    assert run("consume", "sales", "--stop-at-end", options[0]).out == value + "\n"


@pytest.mark.slower(keep=1)
@pytest.mark.parametrize(
    ("name", "schema", "line"),
    [
        ("avro", AVRO, '{"id":7,"note":{"string":"é"},"lines":[]}'),
        ("json-schema", JSON, '{"id":7,"price":1.10}'),
        ("protobuf", PROTOBUF, '{"id":7,"note":"é","lines":[]}'),
    ],
)
def test_confluent_console_scripts_produce_and_consume(
    run: Run, broker: Broker, registry: str, name: str, schema: str, line: str
) -> None:
    properties = {
        "schema.registry.url": registry,
        "parse.key": "true",
        "key.separator": "|",
        "value.schema": schema,
    }
    properties["key.serializer"] = "org.apache.kafka.common.serialization.LongSerializer"
    properties |= {"value.schema.full.name": "shop.Order"} if name == "protobuf" else {}
    options = ["--topic=orders", *(f"--property={key}={value}" for key, value in properties.items())]
    assert run(f"kafka-{name}-console-producer", *options, stdin=f"42|{line}\n".encode()).code == 0
    assert "line 1: the value" in run(f"kafka-{name}-console-producer", *options, stdin=b'1|{"id":"x"}\n').err
    options = [
        "--topic=orders",
        "--from-beginning",
        "--max-messages=1",
        f"--property=schema.registry.url={registry}",
    ]
    options += [
        "--property=print.key=true",
        "--property=print.schema.ids=true",
        "--key-deserializer=LongDeserializer",
    ]
    assert run(f"kafka-{name}-console-consumer", *options).out == f"42\t{line}\t1\n"


def test_console_producer_finds_registered_schemas(
    run: Run, broker: Broker, registry: str, client: SchemaRegistryClient
) -> None:
    def produce(*properties: str) -> str:
        options = (f"--property={each}" for each in (f"schema.registry.url={registry}", *properties))
        return run(
            "kafka-avro-console-producer", "--topic=orders", *options, stdin=b'{"id":7,"lines":[]}'
        ).err

    broker.create_topic("orders")
    assert "give the value schema" in produce()
    assert "status 404" in produce(f"value.schema={AVRO}", "auto.register.schemas=false")
    assert not produce(f"value.schema={AVRO}", "value.subject.name.strategy=TopicRecordNameStrategy")
    assert not produce("value.schema.id=1")
    assert not produce("use.latest.version=true", "auto.register.schemas=false")
    assert client.get_subjects() == ["orders-shop.Order", "orders-value"]
    assert [each.value for each in broker.records("orders", 3, timeout=DEADLINE_S)] == [
        b"\0\0\0\0\1\x0e\0\0"
    ] * 3


@pytest.fixture
def console(broker: Broker, registry: str) -> Iterator[ConsoleListener]:
    """A web console that uses the registry."""
    with ClientPool(broker.bootstrap_servers) as clients:
        responses = ConsoleApi(clients, None, may_write=True, schemas=RegistryClient(registry))
        with ConsoleListener(lambda: responses, 0) as site:
            yield site


def test_web_console_shows_and_writes_decoded_records(
    broker: Broker, client: SchemaRegistryClient, console: ConsoleListener
) -> None:
    broker.create_topic("orders")
    client.register_schema("orders-value", StockSchema(AVRO, "AVRO"))
    request = {"schema": json.dumps(ORDER)}
    assert apply_api(console, "/api/produce", {"topic": "orders", "value": request})[0] == 200
    _, found = call_api(console, "/api/records?topic=orders")
    assert json.loads(found["rows"][0]["value"]["decoded"]["text"]) == ORDER
    status, rejected = call_api(console, "/api/produce", {"topic": "orders", "value": {"schema": "{}"}})
    assert (status, "the value.id is missing" in json.dumps(rejected)) == (400, True)
    broker.produce("orders", b"\0\0\0\0\x63\xff")
    _, found = call_api(console, "/api/record?topic=orders&partition=0&offset=1")
    assert found["value"]["reason"].startswith("schema 99: ")


@pytest.mark.skipif(PATH is None, reason="needs Chromium on the PATH")
def test_web_page_edits_a_decoded_record(
    broker: Broker, client: SchemaRegistryClient, console: ConsoleListener, tmp_path: Path
) -> None:
    write, _ = serializers("AVRO", client)
    broker.produce("orders", write(ORDER, SerializationContext("orders", MessageField.VALUE)))
    page = Page(tmp_path)
    try:
        page.open(console.url)
        page.wait("document.querySelector('h1')")
        page.run("location.hash = 'topics/orders/records'")
        page.wait("document.querySelector('tr.record button.open')")
        page.run("document.querySelector('tr.record button.open').click()")
        page.wait("document.querySelector('tr.details pre')")
        page.run("document.querySelector('button.resend').click()")
        page.wait("document.querySelector('textarea')")
        assert json.loads(page.run("document.querySelector('textarea').value")) == ORDER
        assert page.errors == []
    finally:
        page.close()


ENCRYPTING = {"domainRules": [{"name": "hide", "type": "ENCRYPT", "tags": ["PII"]}]}


@pytest.mark.parametrize("place", ["version", "subject's default", "global default"])
def test_nothing_is_written_with_a_schema_that_encrypts(
    run, broker, registry, console, tmp_path, place
) -> None:
    schemas = RegistryClient(registry)
    schemas.register(
        "orders-value", {"schema": AVRO} | ({"ruleSet": ENCRYPTING} if place == "version" else {})
    )
    if place != "version":
        path = "/config" if place == "global default" else "/config/orders-value"
        assert request_json(registry, "PUT", path, json.dumps({"defaultRuleSet": ENCRYPTING}), {})[0] == 200
    broker.create_topic("orders")
    (tmp_path / "order.avsc").write_text(AVRO)
    line = '{"id": 7, "lines": []}'
    produce = "produce", "orders", f"--schema-registry={registry}"
    script = "kafka-avro-console-producer", "--topic=orders", f"--property=schema.registry.url={registry}"

    for command in (
        produce,
        (*produce, "--skip-conditions"),
        (*produce, f"--value-schema={tmp_path / 'order.avsc'}"),
        (*script, "--property=value.schema.id=1"),
        (*script, f"--property=value.schema={AVRO}"),
        (*script, "--property=use.latest.version=true", "--property=auto.register.schemas=false"),
    ):
        refused = run(*command, stdin=line.encode())
        assert refused.code == 1
        assert "cannot execute: 'hide' (ENCRYPT)" in refused.err
    status, response = call_api(console, "/api/produce", {"topic": "orders", "value": {"schema": line}})
    assert (status, "ENCRYPT" in json.dumps(response)) == (400, True)
    assert broker.records("orders") == []


def test_produce_skips_a_condition_on_request(run, broker, registry) -> None:
    rules = {"domainRules": [{"name": "positive", "type": "CEL", "kind": "CONDITION", "expr": "message > 0"}]}
    RegistryClient(registry).register("orders-value", {"schema": '"int"', "ruleSet": rules})
    produce = "produce", "orders", "1", f"--schema-registry={registry}"
    assert "--skip-conditions" in run(*produce).err
    assert run(*produce, "--skip-conditions").code == 0
    assert [each.value for each in broker.records("orders")] == [b"\0\0\0\0\1\2"]


def test_every_reader_finds_the_schema_in_the_context_of_the_topics_subject(run, broker):
    url = broker.schema_registry_url
    client = RegistryClient(url)
    for subject, names in (("other-value", "ab"), (":.shop:t-value", "ba")):
        schema = {"type": "record", "name": "R", "fields": [{"name": name, "type": "int"} for name in names]}
        assert client.register(subject, {"schema": json.dumps(schema)}).id == 1
    broker.produce("t", b"\0\0\0\0\x01\x02\x04")
    expected = {"b": 1, "a": 2}

    consume = ("consume", "t", "--stop-at-end", "--schema-registry", url)
    assert json.loads(run(*consume).out) == expected
    assert json.loads(run(*consume, "--output", "json").out)["decoded_value"] == expected
    assert (
        json.loads(run("export", "t", "--to", "-", "--schema-registry", url).out)["decoded_value"] == expected
    )
    script = ("kafka-avro-console-consumer", "--topic", "t", "--from-beginning", "--max-messages", "1")
    assert json.loads(run(*script, "--property", f"schema.registry.url={url}").out) == expected
    assert broker.records("t", decoded=True)[0].value == expected
