"""Compose projects with several brokers."""

from __future__ import annotations

import socket
from pathlib import Path

import pytest
import trustme

from pykbroker.errors import StartError
from pykbroker.testing.docker.containers.planning.omissions import describe_omissions
from pykbroker.testing.docker.stack.running import Stack
from pykbroker.tools.client.cluster import Cluster
from pykbroker_conformance.harness.process import free_port
from tests.support.run.compose import Load, advertised, plan_of, running
from wire.messages.describe_log_dirs import DescribeLogDirsRequest


def test_zookeeper_cluster_with_a_registry(load: Load) -> None:
    first, second = free_port(), free_port()
    services = load(f"""
        x-kafka: &kafka
          KAFKA_ZOOKEEPER_CONNECT: zk:2181/kafka
          KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: PLAINTEXT:PLAINTEXT,HOST:PLAINTEXT
          KAFKA_PYKBROKER_CREATE_TOPICS: "orders:1:2"
        services:
          zookeeper: {{image: zookeeper, hostname: zk, ports: ["2181"]}}
          a:
            image: confluentinc/cp-kafka
            ports: ["{first}:9092", "{second}:9092", "9999:9999"]
            environment: {{<<: *kafka, KAFKA_ADVERTISED_LISTENERS: "PLAINTEXT://a:29092,HOST://a.invalid:9092"}}
          b:
            image: confluentinc/cp-kafka
            environment: {{<<: *kafka, KAFKA_ADVERTISED_LISTENERS: "PLAINTEXT://b:29092,HOST://b:9092"}}
          registry:
            image: confluentinc/cp-schema-registry
            environment: {{SCHEMA_REGISTRY_KAFKASTORE_CONNECTION_URL: "zk:2181", SCHEMA_REGISTRY_HOST_NAME: registry}}
          setup: {{image: confluentinc/cp-kafka, command: "kafka-topics --create --topic other"}}
          app: {{image: app, env_file: missing.env, environment: ["A=${{REQUIRED:?}}"]}}
    """)
    assert describe_omissions([*services.values()], plan_of(services)) == [
        "services not started: app",
        "published ports not opened: a:9999",
    ]
    with running(services) as stack:
        assert stack.bootstrap_servers == f"127.0.0.1:{first}"
        brokers = advertised(f"127.0.0.1:{second}")
        assert (sorted(brokers), brokers[1001]) == ([1001, 1002], f"localhost:{first}")
        assert ("orders" in stack.brokers["b"].topics, [*stack.registry_urls]) == (True, ["registry"])
        with Cluster.bootstrap(stack.bootstrap_servers, None) as cluster:
            response = cluster.send(DescribeLogDirsRequest(topics=None))
        assert [each.log_dir for each in response.results] == ["/var/lib/kafka/data"]
        assert all("127.0.0.1:" in address for _, address in stack.addresses)
        with socket.create_connection(
            ("127.0.0.1", int(dict(stack.addresses)["zookeeper"].split(":")[1]))
        ) as zookeeper:
            zookeeper.sendall(b"ruok")
            assert zookeeper.recv(4) == b"imok"


@pytest.mark.parametrize("certified_name", ["a", "elsewhere"])
def test_inter_broker_tls_verifies_the_service_name(load: Load, certified_name: str, tmp_path: Path) -> None:
    authority = trustme.CA()
    authority.cert_pem.write_to_path(tmp_path / "ca.pem")
    authority.issue_cert(certified_name, "b").private_key_and_cert_chain_pem.write_to_path(
        tmp_path / "key.pem"
    )
    stores = "KAFKA_SSL_KEYSTORE_LOCATION: /certs/key.pem, KAFKA_SSL_TRUSTSTORE_LOCATION: /certs/ca.pem"
    common = (
        f"{stores}, KAFKA_SSL_KEYSTORE_TYPE: PEM, KAFKA_SSL_TRUSTSTORE_TYPE: PEM, KAFKA_ZOOKEEPER_CONNECT: zk"
    )
    brokers = [
        f"\n{name}: {{image: apache/kafka, volumes: ['.:/certs'],"
        f" environment: {{{common}, KAFKA_ADVERTISED_LISTENERS: 'SSL://{name}:9093'}}}}"
        for name in "ba"
    ]
    services = load("\nzk: {image: zookeeper}" + "".join(brokers))
    if certified_name == "a":
        with running(services) as stack:
            assert [each.protocol for each in stack.brokers["a"].listeners] == ["SSL"]
            assert stack.bootstrap_servers.startswith("localhost:")
    else:
        with pytest.raises(
            StartError, match=r"^b: cannot use the inter-broker listener of broker 1002.*certificate"
        ):
            Stack(plan_of(services).spec)
