"""The registry with a schemas topic that another client has created, deleted or misconfigured."""

from __future__ import annotations

import json

import pytest

from pykbroker.base.machine.clock import SystemClock
from pykbroker.testing import Broker
from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.config_requests import TOPIC as KIND
from pykbroker.tools.client.config_requests import describe_configs
from pykbroker.tools.client.settings import ClientSettings
from pykbroker.tools.registry import store_writer
from pykbroker.tools.registry.records import TOPIC, Version, serialize_key, serialize_value
from pykbroker.tools.registry.registry import ClusterAccess, HttpListener, Registry
from tests.support.registry.rest_client import register, send
from tests.support.waiting import DEADLINE_S


def registry_of(broker: Broker) -> Registry:
    return Registry(
        ClusterAccess(broker.bootstrap_servers, ClientSettings({}), "registry"),
        HttpListener("127.0.0.1", 0),
        is_alone=True,
    )


def test_registry_serves_reads_while_another_client_creates_the_topic_first(kafka_broker: Broker) -> None:
    with registry_of(kafka_broker) as registry:
        with kafka_broker.faults.on(api="CreateTopics", client_id="registry").hold():
            assert send(registry.url, "GET", "/subjects") == (200, [])
            kafka_broker.requests.wait("CreateTopics", client_id="registry", timeout=DEADLINE_S)
            assert TOPIC not in kafka_broker.topics
            kafka_broker.create_topic(TOPIC, 1, config={"cleanup.policy": "compact"})
        assert register(registry.url, "orders", '"int"') == 1
    (creation,) = kafka_broker.requests.of("CreateTopics", client_id="registry")
    assert creation.errors == ("TOPIC_ALREADY_EXISTS",)


@pytest.mark.parametrize("policy", ["delete", "compact,delete"])
def test_cleanup_policy_is_changed_to_compact(kafka_broker: Broker, policy: str) -> None:
    kafka_broker.create_topic(TOPIC, 3, config={"cleanup.policy": policy})
    kafka_broker.produce(TOPIC, "no JSON", key="{", partition=0)
    with registry_of(kafka_broker) as registry:
        assert register(registry.url, "orders", '"int"') == 1
        with Cluster.bootstrap(kafka_broker.bootstrap_servers, None) as cluster:
            values = {each.name: each.value for each in describe_configs(cluster, KIND, TOPIC)}
        assert values["cleanup.policy"] == "compact"


def test_error_names_the_fix_if_the_policy_cannot_be_changed(kafka_broker: Broker) -> None:
    kafka_broker.create_topic(TOPIC, 1, config={"cleanup.policy": "delete"})
    kafka_broker.faults.on(api="IncrementalAlterConfigs").fail("TOPIC_AUTHORIZATION_FAILED")
    with registry_of(kafka_broker) as registry:
        status, response = send(registry.url, "POST", "/subjects/orders/versions", {"schema": '"int"'})
        assert (status, response["error_code"]) == (500, 50001)
        assert "set cleanup.policy=compact" in response["message"]


@pytest.mark.parametrize(
    ("code", "expected"),
    [("TOPIC_AUTHORIZATION_FAILED", "--command-config"), ("KAFKA_STORAGE_ERROR", "a disk error")],
)
def test_rejected_write_reports_the_cause(
    kafka_broker: Broker, monkeypatch: pytest.MonkeyPatch, code: str, expected: str
) -> None:
    class WriterClock(SystemClock):
        """A class that only the writer uses, so that the test can replace its time."""

    def one_timeout_per_attempt(_clock: WriterClock) -> int:
        return len(kafka_broker.requests.of("Produce")) * store_writer.WRITE_TIMEOUT_MS

    monkeypatch.setattr(store_writer, "SystemClock", WriterClock)
    with registry_of(kafka_broker) as registry:
        register(registry.url, "orders", '"int"')
        with monkeypatch.context() as patched, kafka_broker.faults.on(api="Produce").fail(code):
            patched.setattr(WriterClock, "monotonic_ms", one_timeout_per_attempt)
            status, response = send(registry.url, "POST", "/subjects/bills/versions", {"schema": '"long"'})
            assert status == 500
            assert expected in response["message"]
        assert register(registry.url, "bills", '"long"') == 2


def test_recreated_topic_is_read_from_its_beginning(kafka_broker: Broker) -> None:
    """The new topic is longer than the old one, so the end offset does not reveal the change."""
    with registry_of(kafka_broker) as registry:
        assert register(registry.url, "old", '"int"') == 1
        with kafka_broker.faults.on(api="Fetch", client_id="registry").hold():
            kafka_broker.delete_topic(TOPIC)
            kafka_broker.create_topic(TOPIC, 1, config={"cleanup.policy": "compact"})
            for number in range(1, 11):
                key, value = Version(f"s{number}", 1, number, json.dumps("long")).to_record()
                assert value is not None
                kafka_broker.produce(TOPIC, serialize_value(value), key=serialize_key(key))
        assert register(registry.url, "new", '"string"') == 11
        assert len(send(registry.url, "GET", "/subjects")[1]) == 11
