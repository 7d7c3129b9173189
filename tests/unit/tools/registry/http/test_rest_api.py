"""The REST API that clients of Confluent's registry rely on: paths, parameters, fields and error codes."""

from __future__ import annotations

import json
import socket
from collections.abc import Iterator
from contextlib import ExitStack
from http.client import HTTPConnection
from typing import Any

import pytest

from pykbroker.testing import Broker
from pykbroker.tools.client.settings import ClientSettings
from pykbroker.tools.registry.http import server
from pykbroker.tools.registry.http.server import MAX_LARGE_BODIES
from pykbroker.tools.registry.registry import ClusterAccess, HttpListener, Registry
from tests.support.registry.history import record
from tests.support.registry.rest_client import send

FIRST, SECOND = record(a="int"), record(a="int", b=("int", 0))


class Client:
    """Send requests and assert their status."""

    def __init__(self, url: str) -> None:
        self.url = url

    def __call__(self, line: str, body: Any = None, status: int = 200, **headers: str) -> Any:
        """Send a request such as "GET /subjects" and return the response body."""
        method, _, path = line.partition(" ")
        found, response = send(self.url, method, path, body, **headers)
        assert found == status, response
        return response

    def expect_error(self, line: str, code: int, body: Any = None) -> str:
        """Assert the error code and return the message."""
        response = self(line, body, code if code < 1000 else code // 100)
        assert response["error_code"] == code, response
        message: str = response["message"]
        return message

    def register(self, subject: str, text: str, **fields: Any) -> Any:
        return self(f"POST /subjects/{subject}/versions", {"schema": text, **fields})


@pytest.fixture
def client(kafka_broker: Broker) -> Iterator[Client]:
    way = ClusterAccess(kafka_broker.bootstrap_servers, ClientSettings({}))
    with Registry(way, HttpListener("127.0.0.1", 0), is_alone=True) as registry:
        yield Client(registry.url)


def test_subjects_and_versions_are_registered_and_listed(client: Client) -> None:
    assert client("GET /") == {}
    assert client("GET /subjects") == []
    first = client.register("a", FIRST)
    assert (first["id"], first["version"]) == (1, 1)
    client.register("a", SECOND, metadata={"properties": {"owner": "x"}})
    client.register("b%2Fc", FIRST)
    assert client("GET /subjects") == ["a", "b/c"]
    assert client("GET /subjects?offset=1&limit=5") == ["b/c"]
    assert client("GET /subjects?subjectPrefix=b") == ["b/c"]
    assert client("GET /subjects/a/versions") == [1, 2]
    latest = client("GET /subjects/a/versions/latest")
    assert {name: latest[name] for name in ("subject", "version", "id", "schema")} == {
        "subject": "a",
        "version": 2,
        "id": 2,
        "schema": SECOND,
    }
    assert latest["metadata"] == {"properties": {"owner": "x"}}
    assert client("GET /subjects/a/versions/-1") == latest
    assert client("GET /subjects/a/versions/1/schema") == json.loads(FIRST)
    assert client("GET /subjects/a/metadata?key=owner&value=x")["version"] == 2
    client.expect_error("GET /subjects/a/metadata?key=owner&value=y", 40403)
    assert [each["version"] for each in client("GET /schemas?subjectPrefix=a&latestOnly=true")] == [2]
    client.expect_error("GET /subjects/no/versions", 40401)
    client.expect_error("GET /subjects/no/versions/1", 40401)
    client.expect_error("GET /subjects/a/versions/3", 40402)
    for wrong in "0", "-2", "x", "99999999999", "1.0":
        client.expect_error(f"GET /subjects/a/versions/{wrong}", 42202)


def test_schemas_are_fetched_by_id_and_guid(client: Client) -> None:
    guid = client.register("a", FIRST)["guid"]
    client.register("b", FIRST)
    found = client("GET /schemas/ids/1")
    assert (found["schema"], found["schemaType"]) == (FIRST, "AVRO")
    assert (found["subject"], found["version"]) == ("a", 1)
    assert client("GET /schemas/ids/1?subject=b")["subject"] == "b"
    assert client("GET /schemas/ids/1?fetchMaxId=true")["maxId"] == 1
    assert client("GET /schemas/ids/1/schema") == json.loads(FIRST)
    assert client("GET /schemas/ids/1/subjects") == ["a", "b"]
    assert client("GET /schemas/ids/1/versions")[1] == {"subject": "b", "version": 1}
    assert client(f"GET /schemas/guids/{guid}")["schema"] == FIRST
    assert client(f"GET /schemas/guids/{guid}/ids") == [{"context": ".", "id": 1}]
    client.expect_error("GET /schemas/ids/2", 40403)
    client.expect_error("GET /schemas/ids/x", 404)
    client.expect_error("GET /schemas/guids/x", 40403)
    assert client("GET /schemas/types") == ["AVRO", "JSON", "PROTOBUF"]


def test_schema_is_looked_up_under_a_subject(client: Client) -> None:
    client.expect_error("POST /subjects/a", 40401, {"schema": FIRST})
    client.register("a", FIRST)
    assert client("POST /subjects/a", {"schema": FIRST})["version"] == 1
    client.expect_error("POST /subjects/a", 40403, {"schema": SECOND})
    client.expect_error("POST /subjects/a", 42201, {"schema": "{"})


def test_soft_and_hard_delete(client: Client) -> None:
    client.expect_error("DELETE /subjects/a", 40401)
    client.register("a", FIRST)
    client.register("a", SECOND)
    client.expect_error("DELETE /subjects/a/versions/1?permanent=true", 40407)
    assert client("DELETE /subjects/a/versions/1") == 1
    client.expect_error("DELETE /subjects/a/versions/1", 40406)
    assert client("GET /subjects/a/versions?deleted=true") == [1, 2]
    assert client("GET /subjects/a/versions?deletedOnly=true") == [1]
    assert client("GET /subjects/a/versions?deletedAsNegative=true") == [-1, 2]
    assert client("GET /subjects/a/versions/1?deleted=true")["deleted"] is True
    assert client("GET /schemas/ids/1")["schema"] == FIRST
    assert client("DELETE /subjects/a/versions/1?permanent=true") == 1
    client.expect_error("GET /schemas/ids/1", 40403)
    client.expect_error("DELETE /subjects/a?permanent=true", 40405)
    assert client("DELETE /subjects/a") == [2]
    client.expect_error("DELETE /subjects/a", 40404)
    assert (client("GET /subjects"), client("GET /subjects?deletedOnly=true")) == ([], ["a"])
    assert client("DELETE /subjects/a?permanent=true") == [2]
    assert client("GET /subjects?deleted=true") == []


def test_references_are_resolved_and_protect_the_referenced_version(client: Client) -> None:
    client.register("money", record("Money", cents="long"))
    references = [{"name": "Money", "subject": "money", "version": 1}]
    client.register("a", record(price="Money"), references=references)
    assert client("GET /subjects/a/versions/1")["references"] == references
    assert client("GET /subjects/money/versions/1/referencedby") == [2]
    resolved = client("GET /schemas/ids/2?format=resolved")["schema"]
    assert json.loads(resolved)["fields"][0]["type"]["name"] == "Money"
    client.expect_error("DELETE /subjects/money/versions/1", 42206)
    client.expect_error("DELETE /subjects/money", 42206)
    client.expect_error(
        "POST /subjects/a/versions", 42201, {"schema": FIRST, "references": [{"name": "Money"}]}
    )
    for wrong in ["Money"], [{"name": "Money", "subject": "money", "version": "x"}], {}:
        client.expect_error("POST /subjects/a/versions", 400, {"schema": FIRST, "references": wrong})


def test_compatibility_levels_are_set_and_enforced(client: Client) -> None:
    assert client("GET /config") == {"compatibilityLevel": "BACKWARD"}
    client.expect_error("GET /config/a", 40408)
    assert client("GET /config/a?defaultToGlobal=true") == {"compatibilityLevel": "BACKWARD"}
    client.register("a", FIRST)
    wrong = {"schema": record(a="string")}
    assert "compatibility: 'BACKWARD'" in client.expect_error("POST /subjects/a/versions", 409, wrong)
    for path in "/versions", "/versions/latest", "/versions/1":
        checked = client(f"POST /compatibility/subjects/a{path}?verbose=true", wrong)
        assert checked["is_compatible"] is False
        assert "TYPE_MISMATCH" in checked["messages"][0]
        assert client(f"POST /compatibility/subjects/a{path}", {"schema": SECOND}) == {"is_compatible": True}
    client.expect_error("POST /compatibility/subjects/a/versions/2", 40402, wrong)
    assert client("POST /compatibility/subjects/no/versions", wrong) == {"is_compatible": True}
    assert client("PUT /config/a", {"compatibility": "none"}) == {"compatibility": "NONE"}
    client.register("a", record(a="string"))
    assert client("DELETE /config/a") == {"compatibilityLevel": "NONE"}
    client.expect_error("PUT /config", 42203, {"compatibility": "SOME"})
    client.expect_error("PUT /config", 422, {"compatibilty": "FULL"})
    client.expect_error("PUT /config", 400, {"normalize": "yes"})


def test_modes_are_set_and_enforced(client: Client) -> None:
    assert client("GET /mode") == {"mode": "READWRITE"}
    client.expect_error("GET /mode/a", 40409)
    assert client("PUT /mode/a", {"mode": "READONLY"}) == {"mode": "READONLY"}
    client.expect_error("POST /subjects/a/versions", 42205, {"schema": FIRST})
    assert client("DELETE /mode/a") == {"mode": "READONLY"}
    client.register("a", FIRST)
    client.expect_error("PUT /mode", 42205, {"mode": "IMPORT"})
    assert client("PUT /mode?force=true", {"mode": "IMPORT"}) == {"mode": "IMPORT"}
    client.expect_error("PUT /mode", 42204, {"mode": "SOME"})


def test_contexts_separate_subjects_and_ids(client: Client) -> None:
    client.register(":.shop:a", FIRST)
    client("POST /contexts/shop/subjects/b/versions", {"schema": SECOND})
    assert client("GET /contexts") == [".", ".shop"]
    assert client("GET /subjects") == [":.shop:a", ":.shop:b"]
    assert client("GET /contexts/.shop/subjects/b/versions") == [1]
    assert client("GET /contexts/shop/schemas/ids/2")["schema"] == SECOND
    client.expect_error("GET /schemas/ids/2", 40403)
    assert client("GET /schemas/ids/2?subject=b")["subject"] == ":.shop:b"
    assert client("GET /subjects/a/versions/1")["subject"] == ":.shop:a"
    assert client("PUT /contexts/shop/config", {"compatibility": "FULL"}) == {"compatibility": "FULL"}
    assert client("GET /config/:.shop:a?defaultToGlobal=true") == {"compatibilityLevel": "FULL"}
    assert client("GET /config") == {"compatibilityLevel": "BACKWARD"}
    client.expect_error("DELETE /contexts/shop", 42211)


def test_alias_resolves_to_its_subject(client: Client) -> None:
    client.register("orders", FIRST)
    client("PUT /config/purchases", {"alias": "orders"})
    assert client("GET /subjects/purchases/versions/1")["subject"] == "orders"


def test_invalid_rules_are_rejected(client: Client) -> None:
    rule = {"name": "r", "kind": "CONDITION", "mode": "WRITE", "type": "CEL", "expr": "true"}
    found = client.register("a", FIRST, ruleSet={"domainRules": [rule]})
    assert found["ruleSet"] == {"domainRules": [{**rule, "disabled": False}]}
    for wrong in {"mode": "UPGRADE"}, {"name": "1"}, {"name": None}, {"type": None}, {"onFailure": "A,B"}:
        rules = {"domainRules": [{**rule, **wrong}]}
        client.expect_error("POST /subjects/a/versions", 42210, {"schema": FIRST, "ruleSet": rules})


@pytest.mark.parametrize(
    ("line", "body", "code"),
    [
        ("GET /nothing", None, 404),
        ("PUT /subjects", {}, 405),
        ("GET /subjects?limit=x", None, 400),
        ("POST /subjects/a/versions", {"schema": {}}, 400),
        ("POST /subjects/a/versions", {"schema": '"int"', "id": 1 << 40}, 400),
        ("POST /subjects/a/versions", {"schema": '"int"', "schemaType": "XML"}, 42201),
        ("POST /subjects/a/versions", {"schema": '"int"', "schemaTagsToAdd": [{"tags": ["PII"]}]}, 42201),
        (
            "POST /subjects/a/versions",
            {"schema": '{"maximum":1e99999999999999999999}', "schemaType": "JSON"},
            42201,
        ),
        ("GET " + "/contexts/a" * 2000 + "/subjects", None, 404),
        ("POST /subjects/a%00/versions", {"schema": '"int"'}, 42208),
        ("POST /subjects/__GLOBAL/versions", {"schema": '"int"'}, 42208),
        ("POST /subjects/a/versions", {"schema": "[" * 100_000}, 42201),
        ("POST /subjects/a%FF/versions", {"schema": '"int"'}, 400),
        ("GET /subjects?subjectPrefix=%FF", None, 400),
        ("GET /subjects?" + "a=1&" * 101, None, 400),
        ("GET /contexts/a:b/subjects", None, 400),
        ("POST /subjects/a/versions", {"schema": '"int"', "metadata": {"properties": {"a": {}}}}, 400),
        ("POST /subjects/a/versions", {"schema": '"int"', "metadata": {"tags": {"a": "b"}}}, 400),
        ("POST /subjects/a/versions", {"schema": '"int"', "ruleSet": {"domainRules": [1]}}, 400),
        ("POST /subjects/a/versions", {"schema": '"int"', "metadata": {"sensitive": [0] * 5000}}, 42209),
        ("PUT /config/a", {"defaultMetadata": {"properties": 5}}, 400),
    ],
)
def test_malformed_request_gets_an_error_with_a_message(
    client: Client, line: str, body: Any, code: int
) -> None:
    assert client.expect_error(line, code, body)


def test_wrong_content_type_origin_and_protocol_are_rejected(client: Client) -> None:
    assert send(client.url, "POST", "/subjects/a", {}, **{"Content-Type": "text/plain"})[0] == 415
    assert send(client.url, "GET", "/subjects", None, Origin="http://example.org")[0] == 403
    host, port = client.url.removeprefix("http://").split(":")
    with socket.create_connection((host, int(port))) as stream:
        stream.sendall(b"no HTTP at all\r\n\r\n")
        assert b"error_code" in stream.recv(10_000)


@pytest.mark.slower
def test_stalled_uploads_do_not_block_other_clients(client: Client) -> None:
    """The oldest stalled uploads are closed when the limit is exceeded. Small requests need no slot."""
    host, port = client.url.removeprefix("http://").split(":")
    head = b"POST /subjects/a/versions HTTP/1.1\r\nContent-Type: application/json\r\nContent-Length: 1000000\r\n\r\n{"
    with ExitStack() as stack:
        for _ in range(MAX_LARGE_BODIES + 5):
            stack.enter_context(socket.create_connection((host, int(port)))).sendall(head)
        fields = {f"f{number}": "string" for number in range(5000)}
        assert client.register("a", record(**fields))["id"] == 1
        assert client.register("b", FIRST)["id"] == 2


def test_fields_are_coerced_as_by_jackson(client: Client) -> None:
    client("PUT /mode/a", {"mode": "import"})
    properties = {"major": 1, "ratio": 0.5, "final": True, "unset": None}
    found = client.register(
        "a", FIRST, id="7", version=3.0, metadata={"properties": properties, "unknown": 1}
    )
    assert (found["id"], found["version"]) == (7, 3)
    assert found["metadata"] == {"properties": {"final": "true", "major": "1", "ratio": "0.5"}}
    assert client("GET /subjects/a/metadata?key=major&value=1")["version"] == 3
    config = {"normalize": "true", "compatibilityPolicy": "lenient", "compatibilityGroup": 2, "alias": ""}
    expected = {"normalize": True, "compatibilityPolicy": "LENIENT", "compatibilityGroup": "2"}
    assert client("PUT /config/b", config) == expected
    assert client("PUT /config/b", {}) == expected


def test_rules_get_defaults_and_replace_default_rules(client: Client) -> None:
    client("PUT /config/a", {"defaultRuleSet": {"domainRules": [{"name": n, "type": "CEL"} for n in "xy"]}})
    rule = {"type": "CEL", "name": "x", "tags": ["b", "a", "b"], "params": {}, "doc": ""}
    first, second = client.register("a", FIRST, ruleSet={"domainRules": [rule]})["ruleSet"]["domainRules"]
    assert first["name"] == "y"
    assert json.dumps(second, separators=(",", ":")) == (
        '{"name":"x","kind":"TRANSFORM","mode":"WRITEREAD","type":"CEL","tags":["a","b"],"disabled":false}'
    )
    wrong = {"schema": FIRST, "ruleSet": {"domainRules": [{**rule, "kind": "CHECK"}]}}
    assert "ruleSet.domainRules.kind must be one of" in client.expect_error(
        "POST /subjects/a/versions", 400, wrong
    )


def test_format_keeps_the_guid(client: Client) -> None:
    client.register("money", record("Money", cents="long"))
    body = {
        "schema": record(price="Money"),
        "references": [{"name": "Money", "subject": "money", "version": 1}],
    }
    registered = client("POST /subjects/a/versions?format=resolved", body)
    assert "cents" in registered["schema"]
    assert client("GET /subjects/a/versions/1?format=resolved")["guid"] == registered["guid"]
    assert "cents" not in client(f"GET /schemas/guids/{registered['guid']}")["schema"]


def test_schemas_are_listed_with_their_aliases(client: Client) -> None:
    client.register("orders", FIRST)
    client("PUT /config/purchases", {"alias": "orders"})
    assert client("GET /schemas?subjectPrefix=pur") == []
    (found,) = client("GET /schemas?subjectPrefix=pur&aliases=true")
    assert (found["subject"], found["aliases"]) == ("orders", ["purchases"])


def test_list_larger_than_the_buffer_is_complete(client: Client, monkeypatch: pytest.MonkeyPatch) -> None:
    for subject in "abc":
        client.register(subject, FIRST)
    monkeypatch.setattr(server, "MAX_BUFFERED_BYTES", 300)
    assert [each["subject"] for each in client("GET /schemas")] == ["a", "b", "c"]


def test_server_metadata(client: Client) -> None:
    clusters = client("GET /v1/metadata/id")["scope"]["clusters"]
    assert clusters["schema-registry-cluster"] == "schema-registry"
    assert clusters["kafka-cluster"]
    assert client("GET /v1/metadata/version")["version"]


def test_responses_on_one_connection_have_the_requested_type_and_no_stray_body(client: Client) -> None:
    connection = HTTPConnection(client.url.removeprefix("http://"))
    for method, path, accept, status, content_type in [
        ("DELETE", "/contexts/.unused", "*/*", 204, None),
        ("HEAD", "/subjects", "*/*", 200, "application/vnd.schemaregistry.v1+json"),
        ("GET", "/config", "application/json", 200, "application/json"),
        (
            "GET",
            "/config",
            "application/vnd.schemaregistry+json;q=0.5, application/json",
            200,
            "application/json",
        ),
    ]:
        connection.request(method, path, headers={"Accept": accept})
        response = connection.getresponse()
        response.read()
        assert (response.status, response.getheader("Content-Type")) == (status, content_type)
    connection.close()


def test_unpaired_surrogate_is_stored(client: Client) -> None:
    text = client.register("a", '{"pattern":"[\\ud800-\\udbff]"}', schemaType="JSON")["schema"]
    assert client("GET /schemas/ids/1")["schema"] == text == '{"pattern":"[\ud800-\udbff]"}'


def test_go_client_gets_protobuf_maps_in_map_syntax(client: Client) -> None:
    entry = "message CountsEntry { option map_entry = true; string key = 1; int32 value = 2; }"
    text = f'syntax = "proto3"; message Order {{ repeated CountsEntry counts = 1; {entry} }}'
    guid = client.register("a", text, schemaType="PROTOBUF")["guid"]
    for path in "/schemas/ids/1", f"/schemas/guids/{guid}", "/subjects/a/versions/1":
        assert "map_entry" in client(f"GET {path}")["schema"]
        for_go = client(f"GET {path}", None, 200, **{"Confluent-Client-Version": "go/2.12.0"})
        assert "map<string, int32> counts" in for_go["schema"]
        assert for_go["guid"] == guid


def test_ignore_extensions_omits_custom_options(client: Client) -> None:
    client.register(
        "a", 'syntax = "proto3"; message A { string id = 1 [(note) = "x"]; }', schemaType="PROTOBUF"
    )
    assert "(note)" in client("GET /schemas/ids/1")["schema"]
    assert "(note)" not in client("GET /schemas/ids/1?format=ignore_extensions")["schema"]
