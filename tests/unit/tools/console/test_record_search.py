"""The search, the field filter, the key views and the lines of a download, through the console's API."""

from __future__ import annotations

import json
from collections.abc import Iterator
from typing import Any
from uuid import UUID

import pytest

from pykbroker.base.web.web_server import HttpError
from pykbroker.testing import Broker
from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.group_offsets import commit
from pykbroker.tools.console import download, records, topic_scan
from pykbroker.tools.console.client_pool import ClientPool, MonitoredCluster
from pykbroker.tools.console.routes import ConsoleApi
from pykbroker.tools.decoding import field_filter
from pykbroker.tools.registry.values.client import RegistryClient, schema_document
from pykbroker.tools.registry.values.serde import Serializer
from tests.support.cli.backups import transactional_producer
from tests.support.waiting import DEADLINE_S
from wire.records.json_lines import record_from_json

LONG = 2**53 + 1  # JavaScript rounds this to 2**53.
ID = UUID("0192f3a4-5b6c-7d8e-9fa0-b1c2d3e4f506")
STATUS = {"type": "enum", "name": "Status", "symbols": ["PAID", "REFUNDED"]}
FIELDS = {"id": "long", "payer": "string", "status": STATUS}
SCHEMAS = {
    "AVRO": json.dumps(
        {
            "type": "record",
            "name": "Order",
            "fields": [{"name": name, "type": kind} for name, kind in FIELDS.items()],
        }
    ),
    "JSON": '{"type": "object"}',
    "PROTOBUF": """syntax = "proto3";
        message Order { int64 id = 1; string payer = 2; Status status = 3; enum Status { PAID = 0; REFUNDED = 1; } }""",
}
ORDERS = [
    {"id": LONG - 1, "payer": "anna", "status": "PAID"},
    {"id": LONG, "payer": 'Jörg "Joe" Groß', "status": "REFUNDED"},
]


@pytest.fixture(autouse=True)
def no_scan_timeout(monkeypatch: pytest.MonkeyPatch) -> None:
    """Keep a search from pausing on a busy machine."""
    monkeypatch.setattr(topic_scan, "SCAN_TIMEOUT_MS", 10**9)


@pytest.fixture
def registry(broker: Broker) -> RegistryClient:
    return RegistryClient(broker.schema_registry_url)


@pytest.fixture
def api(broker: Broker, registry: RegistryClient) -> Iterator[ConsoleApi]:
    with ClientPool(broker.bootstrap_servers) as pool:
        yield ConsoleApi(pool, None, may_write=False, schemas=registry)


def get(api: ConsoleApi, route: str = "records", **query: Any) -> Any:
    return api.handle("GET", route, {"topic": "t", "order": "oldest"} | query)


def offsets(api: ConsoleApi, **query: Any) -> list[int]:
    return [row["offset"] for row in get(api, **query)["rows"]]


def highlights(api: ConsoleApi, **query: Any) -> list[tuple[str, str]]:
    return [(match["place"], match["text"]) for row in get(api, **query)["rows"] for match in row["matches"]]


def serialize(registry: RegistryClient, kind: str, order: Any, part: str = "value") -> bytes:
    schema = registry.register(f"t-{part}", schema_document(kind, SCHEMAS[kind]))
    return Serializer(lambda: schema, part).serialize(json.dumps(order))


@pytest.mark.parametrize("part", ["key", "value"])
@pytest.mark.parametrize("kind", SCHEMAS)
def test_decoded_records_are_found(
    api: ConsoleApi, broker: Broker, registry: RegistryClient, kind: str, part: str
) -> None:
    for order in ORDERS:
        broker.produce("t", **{"value": None, part: serialize(registry, kind, order, part)})
    listed = get(api)["rows"][1][part]["decoded"]["text"]
    opened = get(api, "record", partition=0, offset=1)[part]["decoded"]["text"]
    for text in (listed, opened, str(LONG), "refunded", '"status":"REFUNDED"', "JÖRG", '"Joe" Gross'):
        assert offsets(api, search=text) == [1], text
    assert highlights(api, search="refund") == [(part, "REFUND")]
    assert offsets(api, field=f"{part}.id", equals=str(LONG)) == [1]
    assert offsets(api, field=f"{part}.status", equals="PAID") == [0]
    assert offsets(api, field=f"{part}.status", equals="PAID", search="Joe") == []


def test_internal_topic_is_searched_decoded(api: ConsoleApi, broker: Broker) -> None:
    broker.create_topic("orders")
    with Cluster.bootstrap(broker.bootstrap_servers, None) as cluster:
        for offset in (700107, 5):
            commit(cluster, "billing", {("orders", 0): offset})
    assert highlights(api, topic="__consumer_offsets", search="700107") == [("value", "700107")]
    (line,) = get(api, "record-lines", topic="__consumer_offsets", field="offset", equals="700107")["lines"]
    assert json.loads(line)["decoded_key"]["group"] == "billing"


@pytest.mark.parametrize(
    ("value", "search", "expected"),
    [
        ("Größe: Straße 5", "STRASSE", ("value", "Straße")),
        ("Maße", "mas", ("value", "Maß")),
        ("ΟΔΟΣΤΡΩΜΑ", "οδος", ("value", "ΟΔΟΣ")),
        ("İİİ 注文 🙂", "注文 🙂", ("value", "注文 🙂")),
        ("un cafe\u0301 noir", "café", ("value", "cafe\u0301")),
        (json.dumps({"city": "Zürich 🙂"}), "ZÜRICH 🙂", ("value", "Zürich 🙂")),
        (json.dumps({"city": "Zürich"}), "Z\\u00fc", ("value", "Z\\u00fc")),
        ('{"id":7,"paid":true}', '"id": 7,\n  "paid"', ("value", '"id":7,"paid"')),
        ("one\n\n  two", "one two", ("value", "one two")),
        ("a (.*) b", "(.*)", ("value", "(.*)")),
        ("x" * 500, "x" * 400, ("value", "x" * 200)),
        (b"\x01\xca\xfe\x02", "CA FE", ("value", "ca fe")),
        (b"\xff\x08anna\x02", "anna", ("value as text", "anna")),
        ("anna", "an na", None),
        ("anna", ".", None),
        ("anna", "61", None),
        (None, "null", None),
    ],
)
def test_displayed_text_is_found_and_highlighted(
    api: ConsoleApi, broker: Broker, value: Any, search: str, expected: Any
) -> None:
    broker.produce("t", value)
    assert highlights(api, search=search) == ([expected] if expected else [])


def test_excerpt_has_the_start_of_the_text_and_a_distant_match(api: ConsoleApi, broker: Broker) -> None:
    broker.produce("t", "start " + "ße\u0301" * 60_000 + " needle " + "x" * 1000)
    (match,) = get(api, search="needle")["rows"][0]["matches"]
    assert (match["before"][:6], match["before"][-4:], match["text"]) == ("start ", "ße\u0301 ", "needle")
    assert len(match["before"] + match["after"]) < 400


def test_headers_are_searched_and_filtered(api: ConsoleApi, broker: Broker) -> None:
    broker.produce("t", "a", headers=[("trace.id", "x"), ("trace.id", "Ärger"), ("raw\udcff", b"\xca\xfe")])
    broker.produce("t", "b", headers=[("trace.id", None)])
    assert highlights(api, search="ärger") == [("header trace.id", "Ärger")]
    assert highlights(api, search="RAW") == [("header", "raw")]
    assert offsets(api, search="ca fe") == [0]
    assert offsets(api, field="header.trace.id", equals="Ärger") == [0]
    assert offsets(api, field="header.trace.id", equals="null") == [1]
    assert offsets(api, field="header.trace.id") == [0, 1]
    assert offsets(api, field="header.trace") == []


DOCUMENT = """{"id": 9007199254740993, "price": 1.50, "rate": 0.10000000000000000001, "zip": "007", "paid": true,
    "note": null, "empty": "", "http.status": 200, "customer": {"name": "Zo\\u00eb"}, "key": "inner",
    "tags": ["a", "b"], "lines": [{"name": "lamp"}, {"name": "desk"}]}"""


@pytest.mark.parametrize(
    ("field", "accepted", "rejected"),
    [
        ("id", ["9007199254740993", ""], ["9007199254740992", "900", '"9007199254740993"']),
        ("price", ["1.5", "1.50", "15e-1"], ["1", "1e999999999", '"']),
        ("rate", ["0.10000000000000000001"], ["0.1"]),
        ("zip", ["007", '"007"'], ["7"]),
        ("paid", ["true"], ["1", "false"]),
        ("note", ["null", ""], ['"null"']),
        ("empty", ['""'], ["null"]),
        ("http.status", ["200"], ["404"]),
        ("customer.name", ["Zoë"], ["zoë", "Zo"]),
        ("value.key", ["inner"], ["outer"]),
        ("key", ["outer"], ["inner", "null"]),
        ("tags", ["a", "b"], ["c"]),
        ("lines.name", ["lamp", "desk"], ["chair"]),
        ("lines.1.name", ["desk"], ["lamp"]),
        ("missing", [], ["", "null"]),
        ("id.more", [], [""]),
    ],
)
def test_field_filter_compares_exactly(
    api: ConsoleApi, broker: Broker, field: str, accepted: list[str], rejected: list[str]
) -> None:
    broker.produce("t", DOCUMENT, key="outer")
    assert [each for each in accepted + rejected if offsets(api, field=field, equals=each)] == accepted


def test_field_filter_compares_a_decimal_as_a_number(
    api: ConsoleApi, broker: Broker, registry: RegistryClient
) -> None:
    decimal = {"type": "bytes", "logicalType": "decimal", "precision": 6, "scale": 2}
    fields = [{"name": "price", "type": ["null", decimal]}, {"name": "label", "type": "string"}]
    text = json.dumps({"type": "record", "name": "Item", "fields": fields})
    schema = registry.register("t-value", schema_document("AVRO", text))
    broker.produce("t", Serializer(lambda: schema).serialize('{"price": 12.5, "label": "12.50"}'))
    candidates = ["12.5", "12.50", "12.500", '"12.50"', '"12.5"', "12"]
    assert [each for each in candidates if offsets(api, field="price", equals=each)] == candidates[:4]
    assert offsets(api, field="label", equals="12.5") == []


@pytest.mark.slower
@pytest.mark.parametrize("order", ["newest", "oldest"])
def test_download_has_only_committed_records(
    api: ConsoleApi, broker: Broker, monkeypatch: pytest.MonkeyPatch, order: str
) -> None:
    monkeypatch.setattr(topic_scan, "MAX_CHUNK_OFFSETS", 2)  # Reads begin inside the aborted transaction.
    broker.create_topic("t")
    producer = transactional_producer(broker, "payments")
    for values, finish in (
        (["first"], producer.commit_transaction),
        (["aborted"] * 100, producer.abort_transaction),
        (["second"], producer.commit_transaction),
        (["open"], None),
    ):
        producer.begin_transaction()
        for value in values:
            producer.produce("t", value)
        assert producer.flush(DEADLINE_S) == 0
        if finish:
            finish(DEADLINE_S)
    piece = get(api, "record-lines", order=order)
    assert sorted(json.loads(line)["value"] for line in piece["lines"]) == ["first", "second"]
    assert (piece["unstable_partitions"], piece["unreadable"], piece["cursor"]) == (1, [], None)
    producer.abort_transaction(DEADLINE_S)


def test_field_filter_finds_tombstones(api: ConsoleApi, broker: Broker) -> None:
    broker.produce("t", "a", None, "")
    assert offsets(api, field="value", equals="null") == [1]


def test_field_filter_counts_values_that_it_cannot_parse(
    api: ConsoleApi, broker: Broker, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(field_filter, "MAX_JSON_BYTES", 5000)
    broker.produce("t", '{"id": 1}', "text", None, '{"id": 1', b"\xff", "[" * 4000, '{"id": 1}' + " " * 5000)
    page = get(api, field="id", equals="1")
    assert (len(page["rows"]), page["searched"], page["undecoded"]) == (1, 7, 4)
    assert page["undecoded_example"].startswith("partition 0, offset 3, value: ")


@pytest.mark.parametrize(
    ("key", "view", "shown"),
    [
        ((-2).to_bytes(2, signed=True), "integer", "-2"),
        ((700107).to_bytes(4), "integer", "700107"),
        ((700107).to_bytes(8), "integer", "700107"),
        (LONG.to_bytes(8), "integer", str(LONG)),
        ((-(2**63)).to_bytes(8, signed=True), "integer", str(-(2**63))),
        (ID.bytes, "uuid", str(ID)),
        (UUID(int=7).bytes, "uuid", str(UUID(int=7))),
    ],
)
def test_binary_key_is_found_as_integer_or_uuid(
    api: ConsoleApi, broker: Broker, key: bytes, view: str, shown: str
) -> None:
    broker.produce("t", "a", key=key)
    broker.produce("t", "b", key="other")
    assert get(api, "record", partition=0, offset=0)["key"][view] == shown
    assert highlights(api, keys=view, search=shown) == [("key", shown)]
    for keys in ("auto", view):
        assert (
            offsets(api, keys=keys, search=shown) == offsets(api, keys=keys, field="key", equals=shown) == [0]
        )
        assert get(api, keys=keys, search=shown)["undecoded"] == 0
    assert str(json.loads(get(api, "record-lines", keys=view)["lines"][0])["decoded_key"]) == shown


def test_text_key_is_an_integer_only_in_that_view(api: ConsoleApi, broker: Broker) -> None:
    broker.produce("t", "a", key="abcd")
    assert offsets(api, search="1633837924") == []
    assert (
        offsets(api, search="1633837924", keys="integer")
        == offsets(api, search="abcd", keys="integer")
        == [0]
    )
    with pytest.raises(HttpError, match="keys must be one of"):
        get(api, keys="float")


def test_undecodable_records_are_reported(api: ConsoleApi, broker: Broker, registry: RegistryClient) -> None:
    good = serialize(registry, "AVRO", ORDERS[1])
    broker.produce("t", good, good[:8], b"\0\0\0\1\0anna")
    page = get(api, search="REFUNDED")
    assert (len(page["rows"]), page["undecoded"]) == (1, 2)
    assert offsets(api, search="anna") == [2]
    lines = [json.loads(line) for line in get(api, "record-lines")["lines"]]
    assert ["value_not_decoded" in line for line in lines] == [False, True, True]


def test_failing_registry_is_reported(api: ConsoleApi, broker: Broker, registry: RegistryClient) -> None:
    broker.produce("t", serialize(registry, "AVRO", {"id": 1, "payer": "", "status": "PAID"}))
    failing = api._replace(schemas=RegistryClient(f"{broker.schema_registry_url}/wrong"))
    page = get(failing, search="PAID")
    assert (page["rows"], page["undecoded"]) == ([], 1)


def test_offline_partition_is_reported(
    api: ConsoleApi, broker: Broker, monkeypatch: pytest.MonkeyPatch
) -> None:
    broker.create_topic("t", 2)
    broker.produce("t", "a")
    require_topics = records.require_topics

    def without_last_leader(*arguments: Any) -> Any:
        (topic,) = require_topics(*arguments)
        topic.partitions[1].leader_id = -1
        return [topic]

    monkeypatch.setattr(records, "require_topics", without_last_leader)
    assert get(api, search="a")["offline_partitions"] == 1
    assert get(api, search="a", partition=0)["offline_partitions"] == 0


def test_partition_of_an_unresponsive_leader_is_reported(
    api: ConsoleApi, broker: Broker, monkeypatch: pytest.MonkeyPatch
) -> None:
    broker.produce("t", "a")
    monkeypatch.setattr(MonitoredCluster, "skips", lambda self, node: True)
    piece = get(api, "record-lines")
    assert (piece["lines"], piece["offline_partitions"]) == ([], 1)


def test_lines_restore_the_records_exactly(api: ConsoleApi, broker: Broker, registry: RegistryClient) -> None:
    broker.create_topic("t", config={"message.timestamp.type": "LogAppendTime"})
    broker.produce("t", serialize(registry, "AVRO", ORDERS[1]), key=b"\xff", headers=[("a\udcff", None)])
    broker.produce("t", "ä\n" * 200_000, None)
    lines = get(api, "record-lines")["lines"]
    assert all(line.isascii() and line.count("\n") == 1 for line in lines)
    assert json.loads(lines[0])["decoded_value"] == ORDERS[1]
    for line, stored in zip(lines, broker.records("t"), strict=True):
        _, record, is_append_time = record_from_json(json.loads(line), 0)
        assert record == (stored.offset, stored.timestamp_ms, stored.key, stored.value, tuple(stored.headers))
        assert is_append_time


def test_lines_come_in_pieces_of_limited_size(
    api: ConsoleApi, broker: Broker, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(download, "MAX_PIECE_BYTES", 2000)
    broker.produce("t", *["x" * 1000] * 3)
    first = get(api, "record-lines")
    second = get(api, "record-lines", cursor=first["cursor"])
    assert (len(first["lines"]), len(second["lines"]), second["cursor"]) == (2, 1, None)
