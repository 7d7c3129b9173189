"""`Broker.records` decodes keys and values with their registered schemas."""

from __future__ import annotations

import json
import ssl
from base64 import b64encode
from typing import Any
from urllib.parse import unquote, urlsplit
from urllib.request import Request, urlopen
from uuid import UUID

import pytest

from pykbroker.testing import Broker
from pykbroker.testing.security import certificates
from tests.support.waiting import DEADLINE_S

INT = b'{"schema": "\\"int\\""}'
SEVEN = b"\0\0\0\0\x01\x0e"
TRUNCATED = b"\0\0\0\0\x01\x80"


def register(broker: Broker, subject: str = "orders-value") -> None:
    """Register the schema that gets the ID 1."""
    url = urlsplit(broker.schema_registry_url)
    host = url.netloc.rpartition("@")[2]
    login = b64encode(unquote(url.netloc.rpartition("@")[0]).encode()).decode()
    headers = {"Content-Type": "application/json"} | (
        {"Authorization": f"Basic {login}"} if url.username else {}
    )
    trust = ssl.create_default_context(cafile=certificates().ca) if url.scheme == "https" else None
    request = Request(f"{url.scheme}://{host}/subjects/{subject}/versions", INT, headers)
    with urlopen(request, context=trust) as response:
        assert response.status == 200


@pytest.mark.slower
@pytest.mark.parametrize("protection", [{}, {"sasl": "PLAIN", "tls": True, "users": {"alice": "pass word"}}])
def test_records_are_decoded_on_request(protection: dict[str, Any]) -> None:
    with Broker(**protection) as broker:
        register(broker)
        broker.produce("orders", b"\0\0\0\0\x01\x0e", key="a")
        (found,) = broker.records("orders", 1, decoded=True, timeout=DEADLINE_S)
        assert (found.key, found.value, found.offset) == ("a", 7, 0)
        broker.produce("orders", b"\0\0\0\0\x02\x0e")
        with pytest.raises(
            ValueError, match="the value of orders-0 at offset 1 cannot be decoded: schema 2: "
        ):
            broker.records("orders", decoded=True)


@pytest.mark.parametrize(
    ("data", "expected"),
    [
        pytest.param((42).to_bytes(8), "\0\0\0\0\0\0\0*", id="small Long"),
        pytest.param((0x01_80_80_80).to_bytes(8), {"base64": "AAAAAAGAgIA="}, id="Long with a known ID"),
        pytest.param(
            (1_700_000_000_000).to_bytes(8), {"base64": "AAABi8/laAA="}, id="Long with an unknown ID"
        ),
        pytest.param(b"\0\xff\xff\xff\xff", {"base64": "AP////8="}, id="largest ID"),
        pytest.param(b"\x01" + b"a" * 20, "\x01" + "a" * 20, id="unknown GUID"),
    ],
)
def test_data_that_only_begins_like_a_schema_id_has_no_schema(data: bytes, expected: object) -> None:
    with Broker() as broker:
        register(broker)
        broker.produce("orders", SEVEN, key=data)
        broker.produce("counts", data, key=SEVEN)
        assert [(each.key, each.value) for each in broker.records("orders", decoded=True)] == [(expected, 7)]
        assert [(each.key, each.value) for each in broker.records("counts", decoded=True)] == [(7, expected)]


@pytest.mark.parametrize(
    ("subject", "key"),
    [("orders-key", TRUNCATED), ("orders-key", (42).to_bytes(8)), ("shop.OrderId", TRUNCATED)],
)
def test_undecodable_key_with_a_subject_is_reported(subject: str, key: bytes) -> None:
    with Broker() as broker:
        register(broker, subject)
        broker.produce("orders", "a book", key=key)
        with pytest.raises(ValueError, match="the key of orders-0 at offset 0 cannot be decoded"):
            broker.records("orders", decoded=True)


def test_undecodable_value_with_a_schema_header_or_a_registered_guid_is_reported() -> None:
    with Broker() as broker:
        register(broker)
        with urlopen(f"{broker.schema_registry_url}/subjects/orders-value/versions/1") as response:
            guid = UUID(json.load(response)["guid"])
        broker.produce("prefix", b"\x01" + guid.bytes + b"\x80")
        broker.produce("header", b"\x0e", headers={"__value_schema_id": b"\x01" + bytes(16)})
        for topic in ("prefix", "header"):
            with pytest.raises(ValueError, match=f"the value of {topic}-0 at offset 0 cannot be decoded"):
                broker.records(topic, decoded=True)


def test_registry_failure_is_reported() -> None:
    with Broker() as broker:
        broker.produce("orders", SEVEN)
        broker.faults.registry_fails(500)
        with pytest.raises(ValueError, match="status 500"):
            broker.records("orders", decoded=True)
