"""Compose services are turned into clusters that listen on loopback."""

from __future__ import annotations

from http.client import HTTPConnection

import pytest
import trio

from pykbroker.errors import StartError
from pykbroker.testing.docker.containers.images.releases import kafka_release
from pykbroker.testing.docker.containers.planning.clusters import MissingService
from pykbroker.testing.docker.containers.planning.plan import Plan
from pykbroker.testing.docker.containers.service import Service
from pykbroker.testing.docker.stack.network import ContainerClients, LoopbackNetwork
from pykbroker.tools.client.errors import BrokerUnavailable
from tests.support.run.compose import Load, advertised, plan_of, running


@pytest.mark.parametrize(
    ("image", "release"),
    [
        ("apache/kafka:3.9.1", (3, 9)),
        ("docker.io/apache/kafka-native:4.1.0@sha256:00", (4, 1)),
        ("confluentinc/cp-kafka:5.5.3", (2, 5)),
        ("confluentinc/cp-kafka:6.2.1", (2, 8)),
        ("confluentinc/cp-server:7.6.0.arm64", (3, 6)),
        ("confluentinc/confluent-local:8.1.0", (4, 1)),
        ("bitnami/kafka:3.4.1-debian-11-r0", (3, 4)),
        ("bitnamilegacy/kafka:3", (3, 9)),
        ("bitnami/kafka", (4, 0)),
        ("wurstmeister/kafka:2.13-2.7.1", (2, 7)),
        ("wurstmeister/kafka:latest", (2, 8)),
        ("quay.io/strimzi/kafka:0.40.0-kafka-3.7.0", (3, 7)),
        ("debezium/kafka:2.5", (3, 6)),
        ("quay.io/debezium/kafka:3.0.0.Final", (3, 9)),
        ("confluentinc/cp-kafka:7", (3, 9)),
        ("someone/kafka:2.5", None),
    ],
)
def test_release_comes_from_the_image_tag(image: str, release: object) -> None:
    assert kafka_release(image, uses_zookeeper=False) == release


def test_kraft_nodes_are_grouped_by_their_voters(load: Load) -> None:
    def node(name: str, number: int, roles: str, voters: str) -> str:
        settings = f"KAFKA_NODE_ID: {number}, KAFKA_PROCESS_ROLES: '{roles}', KAFKA_CONTROLLER_QUORUM_VOTERS: '{voters}'"
        return f"\n{name}: {{image: 'apache/kafka:3.8.0', environment: {{{settings}}}}}"

    alone = [node(name, 1, "broker,controller", "1@localhost:9093") for name in "de"]
    text = (
        node("c", 9, "controller", "9@c:9093")
        + node("a", 1, "broker", "9@c:9093")
        + node("b", 2, "broker", "9@c:9093")
    )
    spec = plan_of(load(text + "".join(alone))).spec
    assert [[each.name for each in cluster.brokers] for cluster in spec.clusters] == [
        ["a", "b"],
        ["d"],
        ["e"],
    ]
    assert [store.ports for store in spec.stores] == [{}]
    assert spec.clusters[0].brokers[0].settings["pykbroker.emulate"] == "3.8"


def test_redpanda_with_sasl_and_its_registry(load: Load) -> None:
    text = """
        redpanda:
          image: redpandadata/redpanda:v24.1.1
          command:
            - redpanda start
            - --kafka-addr internal://0.0.0.0:9092,external://0.0.0.0:19092
            - --schema-registry-addr internal://0.0.0.0:8081,external://0.0.0.0:18081
            - --node-id=7
            - --set
            - redpanda.default_topic_partitions=4
          ports: ["19092", "18081"]
          environment: {RP_BOOTSTRAP_USER: "admin:secret"}
          volumes: ["./bootstrap.yml:/etc/redpanda/.bootstrap.yaml"]
    """
    services = load(text, files={"bootstrap.yml": "enable_sasl: true\nsuperusers: [admin]"})
    assert plan_of(services).spec.clusters[0].brokers[0].settings["num.partitions"] == "4"
    with running(services) as stack:
        assert stack.brokers["redpanda"].listeners[0].name == "EXTERNAL"
        admin = {
            "security_protocol": "SASL_PLAINTEXT",
            "sasl_mechanism": "SCRAM-SHA-256",
            "sasl_username": "admin",
        }
        assert [*advertised(stack.bootstrap_servers, **admin, sasl_password="secret")] == [7]
        with pytest.raises(BrokerUnavailable):
            advertised(stack.bootstrap_servers, **admin, sasl_password="wrong")
        connection = HTTPConnection(stack.registry_urls["redpanda"].removeprefix("http://"))
        connection.request("GET", "/subjects")
        assert connection.getresponse().status == 200
        connection.close()


def test_zookeeper_port_and_whitelist_come_from_its_variables(load: Load) -> None:
    variables = "{ZOO_SERVERS: 'server.1=zk:2888:3888;2182', ZOO_4LW_COMMANDS_WHITELIST: ruok}"
    (store,) = plan_of(
        load(f"\nzk: {{image: zookeeper, ports: ['1:2181', '2:2182'], environment: {variables}}}")
    ).spec.stores
    assert (store.ports, store.four_letter_words) == ({"zk": [2]}, {"ruok", "srvr"})


def test_secured_zookeeper_gets_no_port(load: Load) -> None:
    plan = plan_of(
        load("""
        zk: {image: bitnami/zookeeper, ports: ["2181:2181"], environment: {ZOO_ENABLE_AUTH: yes}}
        kafka: {image: bitnami/kafka, environment: {KAFKA_CFG_ZOOKEEPER_CONNECT: zk, KAFKA_CFG_ZOOKEEPER_SET_ACL: true}}
    """)
    )
    assert (plan.spec.stores[0].ports, plan.closed_ports) == ({"zk": []}, ["zk:2181"])


KAFKA = "image: apache/kafka, environment: "


@pytest.mark.parametrize(
    ("service", "key"),
    [
        (KAFKA + "{KAFKA_ZOOKEEPER_CONNECT: 'zk.invalid:2182'}", "zookeeper.connect=zk.invalid"),
        (KAFKA + "{KAFKA_ZOOKEEPER_CONNECT: zk, KAFKA_ZOOKEEPER_SET_ACL: true}", "zookeeper.set.acl"),
        (KAFKA + "{KAFKA_ZOOKEEPER_CONNECT: zk, KAFKA_BROKER_ID: 1}", "broker.id=1: first has the same ID"),
        (
            KAFKA + "{KAFKA_PROCESS_ROLES: broker, KAFKA_CONTROLLER_QUORUM_VOTERS: '5@c.invalid:1'}",
            "controller.quorum.voters",
        ),
        (
            KAFKA + "{KAFKA_SASL_OAUTHBEARER_JWKS_ENDPOINT_URL: 'https://idp.invalid/'}",
            "sasl.oauthbearer.jwks.endpoint.url",
        ),
        (
            KAFKA + "{KAFKA_LISTENERS: 'SSL://:1', KAFKA_SSL_KEYSTORE_LOCATION: /etc/hosts}",
            "KAFKA_SSL_KEYSTORE_LOCATION",
        ),
        (KAFKA + "{KAFKA_A: '${UNSET:?}'}", "environment: the required variable UNSET"),
        ("image: apache/kafka, ports: ['${PORT}:${PORT}']", r"ports: .*unset variables: PORT"),
        ("image: apache/kafka, env_file: missing.env", "env_file"),
        ("image: apache/kafka, deploy: {replicas: 2}", "deploy.replicas"),
        (
            "image: apache/kafka, command: sh -c './setup; /etc/kafka/docker/run'",
            "command: pykbroker executes nothing",
        ),
        ("image: someone/kafka, environment: {ENABLE_SASL: 1}", "ENABLE_SASL"),
        (
            "image: redpanda, command: 'redpanda start --set redpanda.kafka_api_tls={enabled:true}'",
            "redpanda.kafka_api_tls",
        ),
        (
            "image: cp-schema-registry, environment: {SCHEMA_REGISTRY_KAFKASTORE_BOOTSTRAP_SERVERS: 'k.invalid:1'}",
            "SCHEMA_REGISTRY_KAFKASTORE_BOOTSTRAP_SERVERS",
        ),
    ],
)
def test_error_names_the_service_and_the_key(load: Load, service: str, key: str) -> None:
    others = "\nzk: {image: zookeeper, ports: ['2181']}"
    others += f"\nfirst: {{{KAFKA}{{KAFKA_ZOOKEEPER_CONNECT: zk, KAFKA_BROKER_ID: 1}}}}"
    with pytest.raises(StartError, match=f"^broken: {key}"):
        plan_of(load(f"{others}\nbroken: {{{service}}}"))


def test_network_binds_to_loopback_and_reaches_no_other_host() -> None:
    network = LoopbackNetwork(hosts=(), store=None, clients=ContainerClients(), addresses={})
    listening = network.listen("0.0.0.0", 0)
    listening.close()
    assert listening.host == "127.0.0.1"
    for connect in network.connect, network.connect_transport:
        with pytest.raises(OSError, match="not among the services"):
            trio.run(connect, "127.0.0.2", listening.port)


def test_services_added_one_by_one_share_the_store_of_their_cluster(load: Load) -> None:
    services = load("""
        zk: {image: zookeeper, ports: ["1:2181"]}
        a: {image: confluentinc/cp-kafka:7.6.1, environment: {KAFKA_ZOOKEEPER_CONNECT: "zk:2181"}}
        b: {image: confluentinc/cp-kafka:7.6.1, environment: {KAFKA_ZOOKEEPER_CONNECT: "zk:2181"}}
        other: {image: apache/kafka:3.9.1}
        registry: {image: cp-schema-registry, environment: {SCHEMA_REGISTRY_KAFKASTORE_BOOTSTRAP_SERVERS: "b:9092"}}
    """)
    plan = Plan([])
    with pytest.raises(MissingService, match=r"^a: zookeeper\.connect=zk:2181"):
        plan.add(services["a"])
    assert (plan.servers, plan.commands) == ({}, [])
    (store,) = plan.add(services["zk"]).stores
    (a,), (b,), (other,), (registry,) = (
        plan.add(services[name]).clusters for name in ("a", "b", "other", "registry")
    )
    assert [each.store is store for each in (a, b, other, registry)] == [True, True, False, True]
    assert [each.settings["broker.id"] for each in (*a.brokers, *b.brokers)] == ["1001", "1002"]
    assert (store.ports, registry.brokers, len(registry.registries)) == ({"zk": [1]}, [], 1)
    assert plan.container_ports["registry"] == {"registry": 8081}
    assert "[KafkaServer id=1002] started" in "".join(plan.servers["b"].ready_lines())
    assert "[KafkaRaftServer nodeId=1] Kafka Server started" in plan.servers["other"].ready_lines()[-1]


def test_single_broker_keeps_the_replication_default_so_that_it_warns_about_it() -> None:
    variables = {"KAFKA_NODE_ID": "1", "KAFKA_CONTROLLER_QUORUM_VOTERS": "1@n1:9093"}
    (cluster,) = Plan([]).add(Service("1", "apache/kafka", environment=variables)).clusters
    assert "offsets.topic.replication.factor" not in cluster.brokers[0].settings


def test_kraft_voters_can_be_added_in_any_order() -> None:
    plan, clusters = Plan([]), []
    for number in "312":
        voters = "1@n1:9093,2@n2:9093,3@n3:9093"
        variables = {"KAFKA_NODE_ID": number, "KAFKA_CONTROLLER_QUORUM_VOTERS": voters}
        clusters += plan.add(Service(number, "apache/kafka", environment=variables)).clusters
    assert len({id(each.store) for each in clusters}) == 1
    assert clusters[0].brokers[0].settings["offsets.topic.replication.factor"] == "3"
