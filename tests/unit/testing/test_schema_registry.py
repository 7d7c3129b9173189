"""The schema registry that a test gets with its broker."""

from __future__ import annotations

import ssl
from base64 import b64encode
from concurrent.futures import ThreadPoolExecutor
from http.client import HTTPSConnection
from urllib.parse import urlsplit

import pytest

from pykbroker.testing import Broker
from tests.support.registry.rest_client import register, send


def test_registry_starts_on_demand(kafka_broker: Broker) -> None:
    url = kafka_broker.schema_registry_url
    assert register(url, "orders", '"int"') == 1
    assert kafka_broker.schema_registry_url == url
    assert kafka_broker.topics == {}
    assert len(kafka_broker.requests) == 0


@pytest.mark.slower
def test_clear_empties_the_registry(kafka_broker: Broker) -> None:
    url = kafka_broker.schema_registry_url
    for text in '"int"', '"string"':
        assert register(url, "orders", text) == 1
        kafka_broker.clear()
        assert send(url, "GET", "/subjects") == (200, [])


@pytest.mark.slower
def test_registry_survives_a_restart(kafka_broker: Broker) -> None:
    url = kafka_broker.schema_registry_url
    register(url, "orders", '"int"')
    kafka_broker.faults.restart()
    assert register(url, "bills", '"string"') == 2
    assert send(url, "GET", "/subjects") == (200, ["bills", "orders"])


def test_registry_fails_fault_fails_requests(kafka_broker: Broker) -> None:
    url = kafka_broker.schema_registry_url
    with kafka_broker.faults.registry_fails(503, method="post", times=1):
        assert send(url, "GET", "/subjects")[0] == 200
        assert send(url, "POST", "/subjects/orders", {"schema": '"int"'})[0] == 503
        assert send(url, "POST", "/subjects/orders", {"schema": '"int"'})[0] == 404
    with pytest.raises(ValueError, match="between 400 and 599"):
        kafka_broker.faults.registry_fails(200)


def test_registry_hangs_fault_blocks_requests(kafka_broker: Broker) -> None:
    url = kafka_broker.schema_registry_url
    with ThreadPoolExecutor() as threads:
        with kafka_broker.faults.registry_hangs("POST"):
            registering = threads.submit(register, url, "orders", '"int"')
            assert send(url, "GET", "/subjects") == (200, [])
            assert not registering.done()
        assert registering.result() == 1


@pytest.mark.slower
@pytest.mark.kafka(sasl="SCRAM-SHA-512", tls=True, users={"a": "p@ss:word"})
def test_registry_has_the_security_of_the_broker(kafka_broker: Broker) -> None:
    url = urlsplit(kafka_broker.schema_registry_url)
    assert (url.scheme, url.username, url.password) == ("https", "a", "p%40ss%3Aword")
    trusted = ssl.create_default_context(cafile=kafka_broker.client_settings()["ssl.ca.location"])
    for login, status in ("a:p@ss:word", 200), ("a:wrong", 401), ("a:", 401), ("b:p@ss:word", 401), ("", 401):
        connection = HTTPSConnection(f"{url.hostname}:{url.port}", context=trusted)
        headers = {"Authorization": f"Basic {b64encode(login.encode()).decode()}"} if login else {}
        connection.request("GET", "/subjects", headers=headers)
        assert connection.getresponse().status == status, login
        connection.close()
