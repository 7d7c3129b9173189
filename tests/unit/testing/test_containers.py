"""KafkaContainer and RedpandaContainer, the replacements for testcontainers' classes."""

from __future__ import annotations

import socket
from http.client import HTTPConnection
from pathlib import Path

import pytest
from confluent_kafka.admin import AdminClient

from pykbroker.errors import StartError
from pykbroker.testing import KafkaContainer, RedpandaContainer
from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.errors import BrokerUnavailable
from pykbroker.tools.client.settings import ClientSettings
from pykbroker_conformance.harness.process import free_port


def test_kafka_container_advertises_its_bound_port_until_it_stops() -> None:
    port = free_port()
    with KafkaContainer().with_kraft().with_cluster_id("my-cluster").with_bind_ports(9093, port) as kafka:
        assert kafka.get_bootstrap_server() == f"localhost:{port}"
        metadata = AdminClient({"bootstrap.servers": kafka.get_bootstrap_server()}).list_topics()
        assert (metadata.cluster_id, metadata.brokers[1].port) == ("my-cluster", port)
        with pytest.raises(ValueError, match="nothing listens at container port 1234"):
            kafka.get_exposed_port(1234)
    with pytest.raises(ConnectionRefusedError):
        socket.create_connection(("127.0.0.1", port))
    with pytest.raises(RuntimeError, match="not running"):
        kafka.get_bootstrap_server()


def test_sasl_from_a_mounted_jaas_file_is_enforced(tmp_path: Path) -> None:
    module = "org.apache.kafka.common.security.plain.PlainLoginModule"
    (tmp_path / "jaas.conf").write_text(f'KafkaServer {{ {module} required user_alice="secret"; }};')
    container = KafkaContainer(listener_name="CLIENT", security_protocol="SASL_PLAINTEXT")
    container.with_volume_mapping(tmp_path, "/etc/kafka/secrets").with_envs(
        KAFKA_OPTS="-Djava.security.auth.login.config=/etc/kafka/secrets/jaas.conf",
        KAFKA_SASL_ENABLED_MECHANISMS="PLAIN",
    )
    alice = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN", "sasl.username": "alice"}
    with container:
        address = container.broker.bootstrap_servers
        Cluster.bootstrap(address, ClientSettings(alice | {"sasl.password": "secret"})).close()
        with pytest.raises(BrokerUnavailable):
            Cluster.bootstrap(address, ClientSettings(alice | {"sasl.password": "wrong"}))


def test_invalid_variable_fails_the_start() -> None:
    with pytest.raises(StartError, match=r"num.partitions=x.*KAFKA_NUM_PARTITIONS"):
        KafkaContainer(env={"KAFKA_NUM_PARTITIONS": "x"}).start()


def test_redpanda_container_has_a_schema_registry() -> None:
    with RedpandaContainer() as redpanda:
        connection = HTTPConnection(redpanda.get_schema_registry_address().removeprefix("http://"))
        connection.request("GET", "/subjects")
        assert connection.getresponse().read().strip() == b"[]"
        # The registry serves reads before it has created its topic. A write waits for the topic.
        connection.request(
            "PUT", "/config", '{"compatibility": "NONE"}', {"Content-Type": "application/json"}
        )
        assert connection.getresponse().status == 200
        connection.close()
        assert (
            "_schemas"
            in AdminClient({"bootstrap.servers": redpanda.get_bootstrap_server()}).list_topics().topics
        )
