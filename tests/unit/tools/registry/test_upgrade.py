"""A `_schemas` topic that commit 0354a9da wrote is read without loss.

The data file has the topic's records, and the registrations that produced them with the responses of that commit.
"""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from pykbroker.testing import Broker
from pykbroker.tools.client.settings import ClientSettings
from pykbroker.tools.registry.records import TOPIC
from pykbroker.tools.registry.registry import ClusterAccess, HttpListener, Registry
from tests.support.registry.rest_client import register, send

DATA = json.loads((Path(__file__).with_name("earlier_data") / "0354a9da.json").read_text(encoding="utf-8"))
HIGHEST_ID = 11  # It was hard-deleted.


@pytest.fixture
def url(kafka_broker: Broker) -> Iterator[str]:
    kafka_broker.create_topic(TOPIC, 1, config={"cleanup.policy": "compact"})
    for key, value in DATA["records"]:
        kafka_broker.produce(TOPIC, value, key=key)
    way = ClusterAccess(kafka_broker.bootstrap_servers, ClientSettings({}))
    with Registry(way, HttpListener("127.0.0.1", 0), is_alone=True) as registry:
        yield registry.url


def assert_registrations_unchanged(url: str) -> None:
    for old in DATA["registrations"]:
        status, again = send(url, "POST", old["path"], old["body"])
        assert status == 200, again
        assert [again[name] for name in ("id", "version", "guid")] == [old["id"], old["version"], old["guid"]]
        assert send(url, "GET", f"/schemas/guids/{old['guid']}")[1]["schema"] == old["schema"]


@pytest.mark.slower
def test_schemas_keep_their_ids_versions_and_guids(url: str) -> None:
    assert_registrations_unchanged(url)
    assert send(url, "GET", "/subjects?deletedOnly=true")[1] == ["soft"]
    assert send(url, "GET", "/subjects/money/versions/1/referencedby")[1] == [2]
    assert send(url, "GET", "/subjects/metadata/metadata?key=major&value=1")[1]["metadata"]["other"] == [1]
    assert send(url, "GET", "/config/defaults")[1]["compatibilityLevel"] == "FULL"
    assert send(url, "GET", "/mode/frozen")[1] == {"mode": "READONLY"}
    assert register(url, "new", '"bytes"') == HIGHEST_ID + 1


def test_first_write_repairs_records_that_confluent_cannot_read(url: str, kafka_broker: Broker) -> None:
    def unreadable_for_confluent() -> int:
        latest = {record.key: record.value for record in kafka_broker.records(TOPIC)}
        return sum(
            b":null" in value or value.count(b'"CEL"') > value.count(b'"kind"')
            for value in latest.values()
            if value
        )

    assert unreadable_for_confluent() == 4
    register(url, "new", '"bytes"')
    assert unreadable_for_confluent() == 0
    assert_registrations_unchanged(url)
