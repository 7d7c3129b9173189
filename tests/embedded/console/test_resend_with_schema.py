"""An edited resend is what Confluent's serializer would have written, and its deserializer reads the edit."""

from __future__ import annotations

import json
from functools import cache
from uuid import UUID

import pytest
from confluent_kafka.schema_registry import (
    SchemaRegistryClient,
    header_schema_id_serializer,
    prefix_schema_id_serializer,
)
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import SerializationContext

from pykbroker.base.web.web_server import HttpError
from pykbroker.tools.console.client_pool import ClientPool
from pykbroker.tools.console.routes import ConsoleApi
from pykbroker.tools.registry.schemas import parse
from pykbroker.tools.registry.values.client import RegistryClient, schema_document
from pykbroker.tools.registry.values.protobuf_data import new_message
from tests.support.json_http import request_json

FIELDS = [{"name": "amount", "type": "long"}, {"name": "payee", "type": "string"}]
AVRO = {"type": "record", "name": "Payment", "fields": FIELDS}
AVRO_V2 = AVRO | {"fields": [*FIELDS, {"name": "note", "type": "string", "default": ""}]}
JSON = '{"title": "Payment", "type": "object"}'
# The first type accepts the JSON of the second, with other field numbers.
PROTOBUF = """syntax = "proto3"; package shop;
message Refund { string payee = 1; int32 amount = 2; }
message Payment { int32 amount = 1; string payee = 2; }"""
PAYMENT = {"amount": 100, "payee": "shop"}
EDITED = {"amount": 250, "payee": "shop"}
FRAMINGS = {"prefix": prefix_schema_id_serializer, "header": header_schema_id_serializer}


@pytest.fixture
def registry(broker):
    return RegistryClient(broker.schema_registry_url)


@pytest.fixture
def client(broker):
    with SchemaRegistryClient({"url": broker.schema_registry_url}) as client:
        yield client


@pytest.fixture
def api(broker, registry):
    with ClientPool(broker.bootstrap_servers) as pool:
        yield ConsoleApi(pool, None, may_write=True, schemas=registry)


@cache
def payment_class():
    return type(new_message(parse("PROTOBUF", PROTOBUF), [1]))


def serialize(client, kind, payment, framing="prefix", part="value"):
    """Return the data and the headers that Confluent's serializer writes to the topic t."""
    context = SerializationContext("t", part, [])
    settings = {"schema.id.serializer": FRAMINGS[framing]}
    if kind == "AVRO":
        data = AvroSerializer(client, json.dumps(AVRO), conf=settings)(payment, context)
    elif kind == "JSON":
        data = JSONSerializer(JSON, client, conf=settings)(payment, context)
    else:
        data = ProtobufSerializer(payment_class(), client, settings)(payment_class()(**payment), context)
    return data, context.headers


def deserialize(client, kind, record, part="value"):
    arguments = getattr(record, part), SerializationContext("t", part, list(record.headers))
    if kind == "AVRO":
        return AvroDeserializer(client)(*arguments)
    if kind == "JSON":
        return JSONDeserializer(None, schema_registry_client=client)(*arguments)
    message = ProtobufDeserializer(payment_class(), {}, client)(*arguments)
    return {"amount": message.amount, "payee": message.payee}


def produce(api, **body):
    preview = api.handle("POST", "produce", {"topic": "t"} | body)
    api.handle("POST", "apply", {"change": preview["change"]})
    return preview


def resend(api, source="t", **body):
    return produce(api, like={"topic": source, "partition": 0, "offset": 0}, **body)


def as_json(payment):
    return {"schema": json.dumps(payment)}


@pytest.mark.slower(
    keep=["AVRO-prefix-value", "JSON-header-key", "PROTOBUF-prefix-key", "PROTOBUF-header-value"]
)
@pytest.mark.parametrize("part", ["key", "value"])
@pytest.mark.parametrize("framing", FRAMINGS)
@pytest.mark.parametrize("kind", ["AVRO", "JSON", "PROTOBUF"])
def test_edit_keeps_the_schema_the_message_type_and_the_framing(api, broker, client, kind, framing, part):
    data, headers = serialize(client, kind, PAYMENT, framing, part)
    broker.produce("t", **{"value": None, part: data}, headers=headers)
    opened = api.handle("GET", "record", {"topic": "t", "partition": 0, "offset": 0})
    preview = resend(api, **{part: as_json(EDITED)})

    first, again = broker.records("t")
    assert deserialize(client, kind, again, part) == EDITED
    assert again.headers == first.headers
    if kind != "JSON":  # JSON has more than one layout.
        assert getattr(again, part) == serialize(client, kind, EDITED, framing, part)[0]
    assert json.loads(preview[part]["decoded"]["text"]) == EDITED
    assert preview[part]["schema"] == opened[part]["schema"]
    assert opened[part]["schema"]["versions"] == [(f"t-{part}", 1)]
    assert opened[part]["schema"]["message_type"] == ("shop.Payment" if kind == "PROTOBUF" else None)


def test_edit_keeps_a_guid_prefix(api, broker, client):
    payload, ((_, guid),) = serialize(client, "AVRO", PAYMENT, "header")
    broker.produce("t", guid + payload)
    resend(api, value=as_json(EDITED))
    assert broker.records("t")[1].value == guid + serialize(client, "AVRO", EDITED, "header")[0]


def test_edit_adds_no_message_indexes_to_a_record_without_them(api, broker, registry):
    schema = 'syntax = "proto3"; message Count { int32 number = 1; }'
    prefix = b"\0" + registry.register("t-value", schema_document("PROTOBUF", schema)).id.to_bytes(4)
    broker.produce("t", prefix + b"\x08\x01")
    resend(api, value=as_json({"number": 2}))
    assert broker.records("t")[1].value == prefix + b"\x08\x02"


def test_edit_keeps_an_old_version_and_a_new_record_gets_the_latest(api, broker, client, registry):
    broker.produce("t", serialize(client, "AVRO", PAYMENT)[0])
    registry.register("t-value", schema_document("AVRO", json.dumps(AVRO_V2)))
    assert resend(api, value=as_json(EDITED))["value"]["schema"]["versions"] == [("t-value", 1)]
    assert produce(api, value=as_json(EDITED))["value"]["schema"]["versions"] == [("t-value", 2)]
    written = [deserialize(client, "AVRO", each) for each in broker.records("t")[1:]]
    assert written == [EDITED, EDITED | {"note": ""}]


@pytest.mark.parametrize("target", ["dead-letters", "t"])
def test_record_of_a_topic_without_a_subject_is_edited(api, broker, client, target):
    broker.create_topic("t")
    broker.produce("dead-letters", serialize(client, "AVRO", PAYMENT)[0])
    preview = resend(api, "dead-letters", topic=target, value=as_json(EDITED))
    assert preview["value"]["schema"]["versions"] == [("t-value", 1)]
    assert deserialize(client, "AVRO", broker.records(target)[-1]) == EDITED


def test_new_key_is_encoded_with_its_schema(api, broker, client):
    expected, _ = serialize(client, "AVRO", PAYMENT, part="key")
    broker.create_topic("t")
    assert api.handle("GET", "topic-subjects", {"name": "t"}) == {"key": [], "value": None}
    assert produce(api, key=as_json(PAYMENT), value="a")["warnings"] == []
    assert broker.records("t")[0].key == expected


def test_preview_warns_of_a_part_without_its_schema(api, broker, client):
    broker.create_topic("t")
    broker.produce("dead-letters", serialize(client, "AVRO", PAYMENT)[0])
    (warning,) = produce(api, value="{id:")["warnings"]
    assert "the subject t-value exists" in warning
    (warning,) = resend(api, "dead-letters", topic="dead-letters", value="{id:")["warnings"]
    assert "the original has one" in warning
    assert produce(api, value=None)["warnings"] == []


def test_new_record_gets_the_message_of_its_topic_unless_another_is_chosen(api, broker, client):
    broker.produce("t", serialize(client, "PROTOBUF", PAYMENT)[0])
    broker.produce("t", None, key="deleted")
    assert api.handle("GET", "topic-subjects", {"name": "t"})["value"] == ["shop.Refund", "shop.Payment"]
    produce(api, value=as_json(EDITED))
    assert broker.records("t")[-1].value == serialize(client, "PROTOBUF", EDITED)[0]
    chosen = produce(api, value=as_json(EDITED), value_message="shop.Refund")
    assert chosen["value"]["schema"]["message_type"] == "shop.Refund"


def test_edit_warns_of_the_protobuf_fields_that_it_drops(api, broker, client):
    broker.produce("t", serialize(client, "PROTOBUF", PAYMENT)[0] + b"\x48\x07")
    assert resend(api)["warnings"] == []
    (warning,) = resend(api, value=as_json(EDITED))["warnings"]
    assert "fields that its schema lacks" in warning


def test_resend_warns_of_a_schema_of_another_subject(api, broker, client, registry):
    broker.produce("t", serialize(client, "PROTOBUF", PAYMENT)[0])
    broker.create_topic("avro")
    assert resend(api, topic="avro")["warnings"] == []
    registry.register("avro-value", schema_document("AVRO", json.dumps(AVRO)))
    (warning,) = resend(api, topic="avro")["warnings"]
    assert "belongs to t-value, not to avro-value" in warning


@pytest.mark.parametrize("damage", ["truncated", "unknown ID"])
def test_damaged_dead_letter_is_repaired_with_the_subject_of_its_target(api, broker, client, damage):
    data, _ = serialize(client, "PROTOBUF", PAYMENT)
    broker.produce("t", data)
    broker.produce("dead-letters", data[:-1] if damage == "truncated" else b"\0\x7f" + data[2:])
    resend(api, "dead-letters", value=as_json(EDITED))
    assert deserialize(client, "PROTOBUF", broker.records("t")[-1]) == EDITED


@pytest.mark.parametrize("framing", ["id", "guid"])
def test_schema_is_found_in_the_context_of_the_topics_subject(api, broker, registry, framing):
    def register(subject, schema, references=()):
        document = json.dumps(schema_document("AVRO", json.dumps(schema), references))
        status, response = request_json(
            broker.schema_registry_url, "POST", f"/subjects/{subject}/versions", document, {}
        )
        assert status == 200
        return response

    # Both contexts have the same IDs, and a subject `payment`, for other schemas.
    register("payment", AVRO | {"fields": FIELDS[::-1]})
    register(":.shop:payment", AVRO)
    foreign = register("other-value", "string")
    own = register(":.shop:t-value", ["Payment"], [{"name": "Payment", "subject": "payment", "version": 1}])
    assert own["id"] == foreign["id"]
    prefix = b"\0" + own["id"].to_bytes(4) if framing == "id" else b"\1" + UUID(own["guid"]).bytes
    broker.produce("t", prefix + b"\0\x02\x02x")
    broker.create_topic("dead-letters")

    opened = api.handle("GET", "record", {"topic": "t", "partition": 0, "offset": 0})["value"]
    assert json.loads(opened["decoded"]["text"]) == {"amount": 1, "payee": "x"}
    assert opened["schema"]["versions"] == [(":.shop:t-value", 1)]
    assert resend(api, value=as_json({"amount": 2, "payee": "y"}))["warnings"] == []
    assert broker.records("t")[1].value == prefix + b"\0\x04\x02y"
    warnings = resend(api, topic="dead-letters")["warnings"]
    assert ["in another context" in each for each in warnings] == ([True] if framing == "id" else [])


def test_schema_header_cannot_contradict_the_encoding(api, broker, client):
    data, ((name, guid),) = serialize(client, "AVRO", PAYMENT, "header")
    broker.produce("t", data, headers=[(name, guid)])
    with pytest.raises(HttpError, match="__value_schema_id selects the schema"):
        resend(api, value=as_json(EDITED), headers=[])
    with pytest.raises(HttpError, match="__value_schema_id selects the schema"):
        produce(api, value=as_json(EDITED), headers=[[name, {"hex": guid.hex()}]])


@pytest.mark.parametrize("place", ["version", "subject's default"])
def test_record_whose_schema_encrypts_cannot_be_edited(api, broker, registry, place):
    rules = {"domainRules": [{"name": "hide", "type": "ENCRYPT", "tags": ["PII"]}]}
    document = {"schema": json.dumps(AVRO)} | ({"ruleSet": rules} if place == "version" else {})
    schema = registry.register("shop.Payment", document)
    if place != "version":
        config = json.dumps({"defaultRuleSet": rules})
        assert request_json(broker.schema_registry_url, "PUT", "/config/shop.Payment", config, {})[0] == 200
    broker.produce("t", b"\0" + schema.id.to_bytes(4) + b"\x02\x02x")
    with pytest.raises(HttpError, match="ENCRYPT"):
        resend(api, value=as_json(EDITED))
