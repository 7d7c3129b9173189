"""Each image family reads its own variables and files, and has its own defaults."""

from __future__ import annotations

import json
from collections.abc import Callable
from contextlib import closing
from http.client import HTTPConnection
from typing import Any

import pytest

from pykbroker.errors import StartError
from pykbroker.testing.docker.containers.images.families import FAMILIES, family_of
from pykbroker.testing.docker.containers.images.recognition import declared_image
from pykbroker.testing.docker.containers.planning.plan import Plan
from pykbroker.tools.client.errors import BrokerUnavailable
from tests.support.run.compose import Load, advertised, running

Read = Callable[..., dict[str, str]]
TOPICS = "pykbroker.create.topics"


@pytest.fixture
def read(load: Load) -> Read:
    """Return the settings of a broker, given the keys of its service in YAML's flow style."""

    def read(keys: str, files: dict[str, str] | None = None) -> dict[str, str]:
        services = load(f"\nzk: {{image: zookeeper}}\nkafka: {{{keys}}}", files=files or {})
        return Plan([*services.values()]).spec.clusters[0].brokers[0].settings

    return read


def test_example_image_belongs_to_its_family() -> None:
    assert [family_of(each.example) for each in FAMILIES] == [*FAMILIES]


@pytest.mark.parametrize(
    ("keys", "expected"),
    [
        (
            "image: apache/kafka:3.9.1",
            {"process.roles": "broker,controller", "node.id": "1", "log.dirs": "/tmp/kraft-combined-logs"},
        ),
        (
            "image: apache/kafka:3.9.1, environment: {KAFKA_NUM_PARTITIONS: 2}",
            {"process.roles": "broker,controller", "pykbroker.cluster.id": "5L6g3nShT-eMCtK--X86sw"},
        ),
        ("image: confluentinc/cp-kafka:7.6.1", {"process.roles": None, "log.dirs": "/var/lib/kafka/data"}),
        (
            "image: confluentinc/confluent-local:7.6.1, environment: {KAFKA_BROKER_ID: 4,"
            " KAFKA_ADVERTISED_LISTENERS: 'PLAINTEXT://k:29092,PLAINTEXT_HOST://localhost:1'}",
            {"node.id": "4", "group.initial.rebalance.delay.ms": "0", "process.roles": "broker,controller"},
        ),
        (
            "image: bitnami/kafka:3.6, environment: {KAFKA_CFG_LISTENERS: 'SASL_PLAINTEXT://:9092',"
            " KAFKA_NUM_PARTITIONS: 2, KAFKA_CFG_NUM_PARTITIONS: 3}",
            {"pykbroker.create.users": 'user="bitnami"', "num.partitions": "2"},
        ),
        (
            "image: bitnami/kafka:3.6, environment: {KAFKA_CFG_LISTENERS: 'SASL_PLAINTEXT://:9092', KAFKA_CLIENT_USERS: a,"
            " KAFKA_CLIENT_PASSWORDS: b, KAFKA_CFG_INTER_BROKER_LISTENER_NAME: SASL_PLAINTEXT}",
            {"pykbroker.create.users": 'a="b" user="bitnami"'},
        ),
        (
            "image: lensesio/fast-data-dev:3.6.1-L0, ports: ['1:49092'], environment: {BROKER_PORT: 49092}",
            {"listeners": "PLAINTEXT://127.0.0.1:1", "broker.id": "0", "pykbroker.emulate": "3.6"},
        ),
        ("image: bitnami/kafka:2, environment: {KAFKA_CFG_TLS_TYPE: PEM}", {"ssl.keystore.type": "PEM"}),
        (
            "image: wurstmeister/kafka, environment: {KAFKA_ZOOKEEPER_CONNECT: zk, KAFKA_CREATE_TOPICS: 'a:2:1'}",
            {"broker.id": "1001", TOPICS: "a:2:1", "group.initial.rebalance.delay.ms": "0"},
        ),
        (
            "image: debezium/kafka:2.7, environment: {ZOOKEEPER_CONNECT: zk, CREATE_TOPICS: 'a:2:1:compact, b:1:1'}",
            {"broker.id": "1", TOPICS: "a:2:1:compact,b:1:1", "process.roles": None},
        ),
        (
            "image: debezium/kafka:2.7, environment: {CLUSTER_ID: abc, NODE_ID: 5}",
            {"broker.id": "5", "process.roles": "broker,controller", "pykbroker.emulate": "3.7"},
        ),
        (
            "image: quay.io/strimzi/kafka:latest-kafka-3.7.0, environment: {KAFKA_N: 3, KAFKA_LOG_RETENTION_MS: 5},"
            " command: [sh, -c, 'bin/kafka-server-start.sh config/kraft/server.properties"
            " --override num.partitions=$${KAFKA_N}']",
            {"process.roles": "broker,controller", "num.partitions": "3", "log.retention.ms": None},
        ),
        ("image: ubuntu/kafka", {"pykbroker.emulate": "3.1", "broker.id": "0"}),
        (
            "image: ubuntu/kafka:3.6-22.04_edge, environment: {ZOOKEEPER_HOST: zk},"
            " command: /etc/kafka/server.properties --override num.partitions=3",
            {"pykbroker.emulate": "3.6", "num.partitions": "3"},
        ),
        ("image: ubuntu/kafka, command: --override broker.id=4", {"broker.id": "4"}),
    ],
)
def test_family_supplies_its_defaults(read: Read, keys: str, expected: dict[str, str | None]) -> None:
    settings = read(keys)
    assert {name: settings.get(name) for name in expected} == expected


@pytest.mark.parametrize(
    ("image", "variable", "value", "setting"),
    [
        ("confluentinc/cp-kafka", "KAFKA_CREATE_TOPICS", "a:1:1", TOPICS),
        ("apache/kafka", "KAFKA_CFG_NUM_PARTITIONS", "2", "num.partitions"),
        ("bitnami/kafka", "KAFKA_COMPRESSION_TYPE", "gzip", "compression.type"),
        ("bitnami/kafka", "KAFKA_CREATE_TOPICS", "a:1:1", TOPICS),
        ("wurstmeister/kafka", "CREATE_TOPICS", "a:1:1", TOPICS),
    ],
)
def test_variable_of_another_family_is_ignored_with_a_warning(
    read: Read, caplog: pytest.LogCaptureFixture, image: str, variable: str, value: str, setting: str
) -> None:
    assert setting not in read(f"image: {image}, environment: {{{variable}: '{value}'}}")
    assert caplog.messages == [f"kafka: {variable}: ignored, because {image} does not read it"]


def test_ubuntu_brokers_with_one_zookeeper_form_a_cluster(load: Load) -> None:
    broker = "{{image: ubuntu/kafka, environment: [ZOOKEEPER_HOST=zk], command: --override broker.id={}}}"
    services = load(f"\nzk: {{image: ubuntu/zookeeper}}\na: {broker.format(1)}\nb: {broker.format(2)}")
    assert [len(each.brokers) for each in Plan([*services.values()]).spec.clusters] == [2]


def test_security_variable_of_another_family_is_enforced(
    read: Read, caplog: pytest.LogCaptureFixture
) -> None:
    authorizer = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"
    settings = read(f"image: bitnami/kafka, environment: {{KAFKA_AUTHORIZER_CLASS_NAME: {authorizer}}}")
    assert settings["authorizer.class.name"] == authorizer
    assert "KAFKA_AUTHORIZER_CLASS_NAME: applied, although bitnami/kafka does not read it" in caplog.text


def test_properties_file_is_relative_to_the_working_directory(read: Read) -> None:
    keys = "image: apache/kafka, volumes: ['./c:/c'], command: kafka-server-start.sh broker.properties"
    files = {"c/broker.properties": "num.partitions=7"}
    assert read(f"{keys}, working_dir: /c", files)["num.partitions"] == "7"
    with pytest.raises(StartError, match=r"^kafka: command: the file /broker\.properties was not found"):
        read(keys, files)


def test_unknown_image_reads_the_variables_of_all_families(
    read: Read, caplog: pytest.LogCaptureFixture
) -> None:
    settings = read(
        "image: someone/kafka, environment: {KAFKA_CFG_NUM_PARTITIONS: 2, BROKER_ID: 3, TOPICS: a}"
    )
    assert (settings["num.partitions"], settings["broker.id"]) == ("2", "3")
    assert "kafka: TOPICS: ignored, because pykbroker does not know the image" in caplog.messages


@pytest.mark.parametrize(
    ("declaration", "expected"),
    [
        ("host:5000/corp/mq=confluent", "confluentinc/cp-kafka:7.5"),
        ("host:5000/corp/mq:7.5=apache:3.9", "apache/kafka:3.9"),
        ("queue=strimzi:3.7", "quay.io/strimzi/kafka:latest-kafka-3.7"),
        ("other=apache", "host:5000/corp/mq:7.5"),
    ],
)
def test_declared_family_replaces_the_image(declaration: str, expected: str) -> None:
    assert declared_image("host:5000/corp/mq:7.5", [declaration], "queue") == expected


def test_unknown_family_is_rejected() -> None:
    with pytest.raises(StartError, match="the families are apache, confluent, "):
        declared_image("a", ["a=b"])


def call(url: str, path: str, body: dict[str, Any] | None = None) -> Any:
    with closing(HTTPConnection(url.removeprefix("http://"))) as connection:
        text = None if body is None else json.dumps(body)
        connection.request("POST" if body else "GET", path, text, {"Content-Type": "application/json"})
        return json.load(connection.getresponse())


@pytest.mark.parametrize(
    ("tag", "registered", "with_metadata", "by_id", "by_version"),
    [
        ("5.5.3", "id", "id", "schema", "subject version id schema"),
        ("7.9.1", "id", "version id metadata schema", "schema", "subject version id schema"),
    ],
)
def test_registry_returns_the_fields_of_its_release(
    load: Load, tag: str, registered: str, with_metadata: str, by_id: str, by_version: str
) -> None:
    text = f"""
        kafka: {{image: apache/kafka}}
        registry:
          image: confluentinc/cp-schema-registry:{tag}
          environment: {{SCHEMA_REGISTRY_KAFKASTORE_BOOTSTRAP_SERVERS: "kafka:9092"}}
    """
    with running(load(text)) as stack:
        url, schema = stack.registry_urls["registry"], {"schema": '"string"'}
        responses = [
            call(url, "/subjects/a/versions", schema),
            call(url, "/subjects/b/versions", schema | {"metadata": {"properties": {"x": "y"}}}),
            call(url, "/schemas/ids/1"),
            call(url, "/subjects/a/versions/1"),
            call(url, "/schemas")[0],
        ]
    assert [" ".join(each) for each in responses] == [
        registered,
        with_metadata,
        by_id,
        by_version,
        by_version,
    ]


def test_redpanda_creates_the_schemas_topic_on_first_use(load: Load) -> None:
    with running(load("\nredpanda: {image: redpandadata/redpanda, ports: ['8081']}")) as stack:
        assert "_schemas" not in stack.brokers["redpanda"].topics
        assert call(stack.registry_urls["redpanda"], "/subjects/a/versions", {"schema": '"int"'}) == {"id": 1}
        assert "_schemas" in stack.brokers["redpanda"].topics


def test_redpanda_reads_its_variables_and_reports_unknown_properties(
    read: Read, caplog: pytest.LogCaptureFixture
) -> None:
    settings = read(
        "image: redpandadata/redpanda, environment: {REDPANDA_KAFKA_ADDRESS: 'one://0.0.0.0:1'},"
        " volumes: ['./node.yml:/etc/redpanda/redpanda.yaml']",
        {"node.yml": "redpanda: {data_directory: /data, tombstone_retention_ms: 5}"},
    )
    assert (settings["listeners"], settings["auto.create.topics.enable"]) == ("ONE://127.0.0.1:0", "false")
    assert caplog.messages == [
        "kafka: redpanda.tombstone_retention_ms: ignored, because Kafka has no such setting"
    ]


def test_unknown_registry_variable_is_reported(load: Load, caplog: pytest.LogCaptureFixture) -> None:
    variables = "{SCHEMA_REGISTRY_KAFKASTORE_BOOTSTRAP_SERVERS: kafka:9092, SCHEMA_REGISTRY_DEBUG: 1, SCHEMA_REGISTRY_X: 1}"
    Plan(
        [
            *load(
                f"\nkafka: {{image: apache/kafka}}\nr: {{image: cp-schema-registry, environment: {variables}}}"
            ).values()
        ]
    )
    assert caplog.messages == ["r: SCHEMA_REGISTRY_X: ignored, because it is not a known setting"]


def test_cluster_id_from_another_container_is_generated_instead(read: Read) -> None:
    script = 'echo "export CLUSTER_ID=$(cat /shared/id)" >> /etc/confluent/docker/bash-config\n/etc/confluent/docker/run'
    settings = read("image: cp-kafka, volumes: ['./start:/start'], command: /start", {"start": script})
    assert "pykbroker.cluster.id" not in settings


def test_unknown_image_is_a_broker_if_it_mounts_a_brokers_properties(
    load: Load, caplog: pytest.LogCaptureFixture
) -> None:
    text = """
        queue: {image: queue, ports: ["9092"], volumes: ["./kafka:/own/server.properties"]}
        game: {image: game, ports: ["9092"], volumes: ["./game:/own/server.properties"]}
    """
    plan = Plan([*load(text, files={"kafka": "broker.id=7", "game": "motd=hello"}).values()])
    assert {name: each.node_id for name, each in plan.servers.items()} == {"queue": "7"}
    assert "game: image: not started, because game is unknown; if it runs a broker" in caplog.text


@pytest.mark.parametrize("declared", ["corp/mq", "docker.io/corp/mq:1"])
@pytest.mark.parametrize("image", ["corp/mq:1", "docker.io/corp/mq:1", "corp/mq:1@sha256:0a"])
def test_spellings_of_an_image_are_equal(declared: str, image: str) -> None:
    assert declared_image(image, [f"{declared}=apache:3.9"]) == "apache/kafka:3.9"


def test_all_in_one_image_moves_its_servers(load: Load) -> None:
    services = load(
        "\nk: {image: lensesio/fast-data-dev, ports: [9092, 81, 21], environment: {REGISTRY_PORT: 81, ZK_PORT: 21}}"
    )
    assert Plan([*services.values()]).container_ports["k"] == {
        "PLAINTEXT": 9092,
        "registry": 81,
        "zookeeper": 21,
    }


def bitnami_without_jaas_file(variables: str) -> str:
    return f"""
        kafka:
          image: bitnamilegacy/kafka:4.0.0
          ports: ["9092"]
          environment: {{
            KAFKA_CFG_LISTENERS: 'OUTSIDE://:9092,INSIDE://:9094',
            KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP: 'OUTSIDE:SASL_PLAINTEXT,INSIDE:PLAINTEXT',
            KAFKA_CFG_INTER_BROKER_LISTENER_NAME: INSIDE,
            KAFKA_OPTS: -Djava.security.auth.login.config=/opt/bitnami/kafka/config/kafka_jaas.conf,
            {variables}
          }}
    """


ALICE = "KAFKA_CLIENT_USERS: alice, KAFKA_CLIENT_PASSWORDS: secret"
WITH_OAUTH = f"{ALICE}, KAFKA_CFG_SASL_ENABLED_MECHANISMS: 'PLAIN,SCRAM-SHA-512,OAUTHBEARER'"
OAUTH_JAAS = (
    "KAFKA_CFG_LISTENER_NAME_OUTSIDE_OAUTHBEARER_SASL_JAAS_CONFIG:"
    " org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required unsecuredLoginStringClaim_sub=a;"
)


@pytest.mark.slower
@pytest.mark.parametrize("variables", [ALICE, f"{WITH_OAUTH}, {OAUTH_JAAS}"])
def test_bitnami_users_need_no_jaas_file(
    load: Load, variables: str, caplog: pytest.LogCaptureFixture
) -> None:
    with running(load(bitnami_without_jaas_file(variables))) as stack:
        for mechanism in "PLAIN", "SCRAM-SHA-512":
            alice = {
                "security_protocol": "SASL_PLAINTEXT",
                "sasl_mechanism": mechanism,
                "sasl_username": "alice",
            }
            assert advertised(stack.bootstrap_servers, **alice, sasl_password="secret")
            with pytest.raises(BrokerUnavailable):
                advertised(stack.bootstrap_servers, **alice, sasl_password="wrong")
    assert "kafka_jaas.conf does not exist" in caplog.text


@pytest.mark.parametrize("variables", ["KAFKA_CFG_SASL_ENABLED_MECHANISMS: PLAIN", WITH_OAUTH])
def test_listener_that_needs_the_missing_jaas_file_stops_startup(load: Load, variables: str) -> None:
    with (
        pytest.raises(StartError, match=r"kafka_jaas\.conf.*correct the JVM option"),
        running(load(bitnami_without_jaas_file(variables))),
    ):
        pass
