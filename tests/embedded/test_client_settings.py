"""`Broker.client_settings` is enough for each client library to connect, with each SASL and TLS combination."""

from __future__ import annotations

import shutil
import subprocess
from typing import Any

import pytest
from aiokafka import AIOKafkaProducer
from confluent_kafka import KafkaException, Producer
from confluent_kafka.admin import AdminClient
from confluent_kafka.schema_registry import SchemaRegistryClient
from kafka import KafkaProducer

from pykbroker.testing import Broker, Cluster, KafkaTestWarning
from pykbroker_conformance.clients.drivers.asyncio_runner import run_program
from tests.support.waiting import DEADLINE_S

SECURITY_MODES = [
    (None, True),
    ("PLAIN", False),
    ("SCRAM-SHA-256", False),
    ("SCRAM-SHA-512", True),
    ("OAUTHBEARER", False),
]


def produce_with_confluent_kafka(settings: dict[str, Any]) -> None:
    producer = Producer(settings)
    producer.produce("orders", b"x")
    assert producer.flush(DEADLINE_S) == 0


def produce_with_kafka_python(settings: dict[str, Any]) -> None:
    producer = KafkaProducer(**settings)
    producer.send("orders", b"x").get(DEADLINE_S)
    producer.close()


def produce_with_aiokafka(settings: dict[str, Any]) -> None:
    async def send() -> None:
        async with AIOKafkaProducer(**settings) as producer:
            await producer.send_and_wait("orders", b"x")

    run_program(send())


PROGRAMS = {
    "confluent-kafka": produce_with_confluent_kafka,
    "kafka-python": produce_with_kafka_python,
    "aiokafka": produce_with_aiokafka,
}


@pytest.mark.parametrize(("sasl", "tls"), SECURITY_MODES)
def test_each_library_connects_with_the_generated_settings(sasl: str | None, tls: bool) -> None:
    with Broker(sasl=sasl, tls=tls) as broker:
        for number, (library, program) in enumerate(PROGRAMS.items()):
            program(broker.client_settings(library))
            assert len(broker.records("orders")) == number + 1


@pytest.mark.parametrize(
    ("sasl", "setting"), [(None, "ssl.client.auth"), ("PLAIN", "listener.name.sasl_ssl.ssl.client.auth")]
)
def test_each_library_and_the_registry_connect_with_mutual_tls(sasl: str | None, setting: str) -> None:
    with Broker({setting: "required"}, sasl=sasl, tls=True) as broker:
        for number, (library, program) in enumerate(PROGRAMS.items()):
            program(broker.client_settings(library))
            assert len(broker.records("orders")) == number + 1
        trust = {"ssl.ca.location": broker.client_settings()["ssl.ca.location"]}
        with SchemaRegistryClient({"url": broker.schema_registry_url} | trust) as registry:
            assert registry.get_subjects() == []


def test_client_certificate_has_the_documented_principal() -> None:
    settings = {
        "ssl.client.auth": "required",
        "authorizer.class.name": "kafka.security.authorizer.AclAuthorizer",
        "super.users": "User:CN=client;User:ANONYMOUS",  # The brokers use PLAINTEXT among themselves.
    }
    with Cluster(2, settings, tls=True) as cluster:
        produce_with_confluent_kafka(cluster.client_settings())
        assert len(cluster.records("orders")) == 1


def test_cluster_says_why_it_ignores_a_node_id() -> None:
    with (
        pytest.warns(KafkaTestWarning, match="node.id=1 has no effect"),
        Cluster(2, {"node.id": 1}) as cluster,
    ):
        assert [each.id for each in cluster.brokers] == [0, 1]


def test_wrong_password_is_rejected_and_users_survive_clear() -> None:
    with Broker(sasl="SCRAM-SHA-256", users={"alice": 'a "b"', "bob": "c"}) as broker:
        wrong = broker.client_settings() | {"sasl.password": "c"}
        with pytest.raises(KafkaException):
            AdminClient(wrong | {"log_level": 0}).list_topics(timeout=5)
        broker.clear()
        for user in ("alice", "bob"):
            produce_with_confluent_kafka(broker.client_settings(user=user))
        with pytest.raises(ValueError, match="no user 'eve'; the users are alice, bob"):
            broker.client_settings(user="eve")


def test_clear_removes_client_quotas() -> None:
    with Broker() as broker:
        server = broker._server
        broker._call(server.controller.configs.change, "clients/app", lambda _: {"producer_byte_rate": "1"})
        assert server.metadata.image.config("clients/app")
        broker.clear()
        assert not server.metadata.image.config("clients/app")


def test_cluster_supports_sasl_over_tls() -> None:
    with Cluster(2, sasl="PLAIN", tls=True) as cluster:
        produce_with_confluent_kafka(cluster.client_settings())
        assert len(cluster.leader("orders").records("orders", 1, timeout=DEADLINE_S)) == 1


def test_invalid_sasl_arguments_are_rejected() -> None:
    with pytest.raises(ValueError, match="give one of PLAIN"):
        Broker(sasl="SCRAM")
    with pytest.raises(ValueError, match="users requires sasl"):
        Broker(users={"alice": "x"})


@pytest.mark.skipif(shutil.which("kcat") is None, reason="kcat is not installed")
def test_kcat_authenticates_with_scram():
    """Debian 12 builds it with a librdkafka that repeats its nonce."""
    with Broker(sasl="SCRAM-SHA-512", tls=True) as broker:
        options = [f"-X{name}={value}" for name, value in broker.client_settings().items()]
        subprocess.run(["kcat", "-P", "-t", "orders", *options], input=b"x\n", check=True, timeout=DEADLINE_S)
        assert [record.value for record in broker.records("orders")] == [b"x"]


@pytest.mark.parametrize("library", PROGRAMS)
def test_unsigned_token_names_its_user_and_outlives_an_advanced_clock(library):
    settings = {
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": "User:bob",
    }
    with Broker(settings, sasl="OAUTHBEARER", tls=True, users={"alice": "", "bob": ""}) as broker:
        broker.clock.advance(days=3)
        PROGRAMS[library](broker.client_settings(library, user="bob"))
        assert len(broker.records("orders")) == 1


def test_cluster_with_unsigned_tokens_serves_clients_and_its_registry():
    with Cluster(2, sasl="OAUTHBEARER") as cluster:
        produce_with_confluent_kafka(cluster.client_settings())
        assert len(cluster.records("orders")) == 1
        with SchemaRegistryClient({"url": cluster.schema_registry_url}) as registry:
            assert registry.get_subjects() == []
