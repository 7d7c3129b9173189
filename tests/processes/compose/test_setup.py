"""Setup commands are applied to the running cluster, or reported."""

from __future__ import annotations

import json
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
import trustme
from confluent_kafka.admin import AdminClient, ConfigResource

from pykbroker.errors import ConfigError, StartError
from pykbroker.testing.docker.containers.planning.plan import Plan
from pykbroker.testing.docker.containers.spec import spec_of_options
from pykbroker.testing.docker.stack.running import Stack
from pykbroker.testing.docker.stack.setup import WAY_OUT, run_setup
from tests.support.paths import ROOT
from tests.support.run.compose import Load
from tests.support.waiting import DEADLINE_S

KAFKA = """
kafka:
  image: confluentinc/cp-kafka:7.6.0
  environment:
    KAFKA_ZOOKEEPER_CONNECT: zookeeper:2181
    KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://kafka:29092
zookeeper:
  image: confluentinc/cp-zookeeper:7.6.0
"""
CREATE = "kafka-topics --bootstrap-server kafka:29092 --create"
LIST = "kafka-topics --bootstrap-server kafka:29092 --list"


def script(service: str, text: str, image: str = "confluentinc/cp-kafka:7.6.0") -> str:
    return (
        f"\n{service}:\n  image: {image}\n  command: {json.dumps(['bash', '-c', text.replace('$', '$$')])}\n"
    )


@contextmanager
def running(load: Load, *texts: str, files: dict[str, str] | None = None) -> Iterator[Stack]:
    plan = Plan([*load(*texts, files=files or {}).values()])
    stack = Stack(plan.spec)
    try:
        run_setup(plan, stack)
        yield stack
    finally:
        stack.stop()


def partitions(stack: Stack) -> dict[str, int]:
    topics = (
        AdminClient({"bootstrap.servers": stack.bootstrap_servers}).list_topics(timeout=DEADLINE_S).topics
    )
    return {name: len(topic.partitions) for name, topic in topics.items()}


def test_commands_apply_wherever_they_are(load: Load, caplog: pytest.LogCaptureFixture) -> None:
    own = f"/etc/confluent/docker/run & for name in a b; do {CREATE} --topic $name --partitions 2; done; wait"
    hooks = f"""
    kafka:
      post_start: [{{command: kafka-topics --zookeeper zookeeper:2181 --create --topic hook}}]
      healthcheck: {{test: {CREATE.replace("kafka:", "localhost:")} --if-not-exists --topic health}}
    init:
      volumes: [./init.sh:/init.sh]
      depends_on: [kafka]
    """
    init = f"""
    cub kafka-ready -b kafka:29092 1 60
    for name in a init; do
        if ! kafka-topics --bootstrap-server kafka:29092 --list | grep -qx $name; then
            {CREATE} --topic $name --partitions 3 --config retention.ms=1234
        fi
    done
    echo seed | kafka-console-producer --bootstrap-server kafka:29092 --topic init
    """
    texts = KAFKA, script("kafka", own), script("init", "/init.sh"), hooks
    with running(load, *texts, files={"init.sh": init}) as stack:
        assert not list(stack.brokers["kafka"].requests)
        assert partitions(stack) == {"a": 2, "b": 2, "hook": 1, "health": 1, "init": 3}
        assert [each.value for each in stack.brokers["kafka"].records("init")] == [b"seed"]
        admin = AdminClient({"bootstrap.servers": stack.bootstrap_servers})
        (configs,) = admin.describe_configs([ConfigResource("topic", "init")]).values()
        assert configs.result(DEADLINE_S)["retention.ms"].value == "1234"
    assert not [each for each in caplog.messages if each.startswith(("kafka:", "init:"))]


def test_documented_example_creates_its_topics(load: Load) -> None:
    page = (ROOT / "docs" / "testing/container-scripts.md").read_text()
    with running(load, page.split("```")[1].removeprefix("yaml"), files={".env": "KAFKA_PORT=0"}) as stack:
        assert partitions(stack) == {"orders": 3, "payments": 3}


def test_script_with_a_missing_source_is_reported_as_not_found(
    load: Load, caplog: pytest.LogCaptureFixture
) -> None:
    init = script("init", "bash /create.sh; /scripts/more.sh")
    init += "  volumes: [./typo.sh:/create.sh, ./absent:/scripts]\n"
    with running(load, KAFKA, init):
        first, second = (each for each in caplog.messages if each.startswith("init: command: "))
    assert "`/create.sh` is mounted from " in first
    assert first.endswith("typo.sh, which was not found")
    assert second.endswith(f"more.sh, which was not found; {WAY_OUT}")


def test_unapplied_command_is_a_warning(load: Load, caplog: pytest.LogCaptureFixture) -> None:
    init = f"""
    until [ -f /ready ]; do sleep 1; done
    curl -X POST http://connect:8083/connectors
    for i in $(seq 30); do {CREATE} --topic wide --replication-factor 3 && break; done
    kafka-topics --bootstrap-server localhost:0 --create --topic elsewhere
    kafka-console-consumer --bootstrap-server kafka:29092 --topic a
    while true; do {CREATE} --topic $RANDOM; done
    """
    with running(load, KAFKA, script("init", init)) as stack:
        assert partitions(stack) == {}
    expected = [
        "skipped the loop `until [ -f /ready ]`",
        "cannot reproduce the effect of `curl`",
        "`kafka-topics --create wide` failed: ",
        "no broker that pykbroker runs listens at localhost:0",
        "`kafka-console-consumer a` was not applied",
        "the loop `while true` never ends",
    ]
    warnings = [each for each in caplog.messages if each.startswith("init: command: ")]
    assert len(warnings) == len(expected), warnings
    assert all(part in warning for part, warning in zip(expected, warnings, strict=True)), warnings


@pytest.mark.parametrize(
    "init",
    [
        "kafka-acls --bootstrap-server localhost:0 --add --deny-principal User:a --topic t",
        "kafka-configs --bootstrap-server kafka:29092 --alter --add-config SCRAM-SHA-256=[password=$(vault)]",
        "diff <(a) b; kafka-acls --bootstrap-server kafka:29092 --add --deny-principal User:a --topic t",
    ],
)
def test_security_command_that_is_not_applied_is_an_error(load: Load, init: str) -> None:
    with pytest.raises(StartError, match=r"^init: command: "), running(load, KAFKA, script("init", init)):
        pass


@pytest.mark.slower(keep=4)
@pytest.mark.parametrize(
    "skipped",
    [
        f"for name in $(echo a,b | sed 's/,/ /'); do {CREATE} --topic $name; done",
        f"create() {{ {CREATE} --topic $1; }}; for name in $(jq .); do create $name; done",
        f"jq . | while read name; do {CREATE} --topic $name; done",
        f"jq . | xargs -n1 {CREATE} --topic",
        f"my-probe || {CREATE} --topic a",
        f"if my-probe; then true; else {CREATE} --topic a; fi",
        f"create='{CREATE} --topic'; my-probe || $create a",
        f"my-probe && exit 0; {CREATE} --topic a",
        f"create() {{ if my-probe; then return; fi; {CREATE} --topic $1; }}; create a",
        f"for name in a b; do my-probe && continue; {CREATE} --topic $name; done",
        "kafka-configs --bootstrap-server kafka:29092 --alter --topic first --add-config $(jq .)",
    ],
)
def test_skipped_change_of_a_topic_is_an_error(load: Load, skipped: str) -> None:
    init = script("init", f"{CREATE} --topic first; {skipped}")
    with pytest.raises(StartError, match=r"leave out the service with --skip"), running(load, KAFKA, init):
        pass


TOO_MANY = "for number in $(seq 20000); do echo $number; done"


@pytest.mark.slower(keep=3)
@pytest.mark.parametrize(
    "text",
    [
        f"if {LIST} | sed 1d | grep -q a; then exit 0; fi; {CREATE} --topic a",
        f"create='{CREATE} --topic'; echo a | xargs $create",
        f"my-shell <<END\n{CREATE} --topic a\nEND",
        f"{CREATE} --topic a; {TOO_MANY}; {CREATE} --topic b",
        f"{CREATE} --topic a && {TOO_MANY} && {CREATE} --topic b",
        f"{CREATE} --topic a; if {TOO_MANY}; then {CREATE} --topic b; fi",
        f"for name in a b; do {CREATE} --topic $name; {TOO_MANY}; done",
    ],
)
def test_change_that_another_skipped_command_prevents_is_an_error(load: Load, text: str) -> None:
    with pytest.raises(StartError, match=r"with --skip"), running(load, KAFKA, script("init", text)):
        pass


@pytest.mark.slower(keep=2)
@pytest.mark.parametrize(
    ("text", "topics"),
    [
        (f'if [ -n "$EXTRA" ]; then {CREATE} --topic a; fi; kafka-console-consumer --topic a', {}),
        (f"{LIST} > /dev/null || {CREATE} --topic a; my-application", {}),
        (f"{CREATE} --topic a; my-probe && exit 0; echo failed; exit 1", {"a": 1}),
        (f"for try in 1 2; do my-probe && break; sleep 1; done; {CREATE} --topic a", {"a": 1}),
        (f"{CREATE} --topic a; my-probe; {LIST} | grep -q a && exit 0; {CREATE} --topic b", {"a": 1}),
        (f"{CREATE} --topic a && {TOO_MANY} | kafka-console-producer --topic a", {"a": 1}),
    ],
)
def test_skipped_workload_is_no_error_if_no_change_was_due(load, text, topics):
    with running(load, KAFKA, script("init", text)) as stack:
        assert partitions(stack) == topics


def test_existing_topic_and_a_skipped_workload_are_no_errors(load: Load) -> None:
    init = f"{CREATE} --topic a; {CREATE} --topic a; my-producer --topic a; kafka-console-consumer --topic a"
    with running(load, KAFKA, script("init", init)) as stack:
        assert partitions(stack) == {"a": 1}


def test_commands_for_zookeeper_reach_a_secured_cluster(load: Load) -> None:
    secured = """
    kafka: &kafka
      image: confluentinc/cp-kafka:7.6.0
      environment:
        KAFKA_ZOOKEEPER_CONNECT: zookeeper:2181
        KAFKA_ADVERTISED_LISTENERS: SASL_PLAINTEXT://:9092
        KAFKA_SASL_ENABLED_MECHANISMS: SCRAM-SHA-256
        KAFKA_LISTENER_NAME_SASL__PLAINTEXT_SCRAM___SHA___256_SASL_JAAS_CONFIG: >-
          org.apache.kafka.common.security.scram.ScramLoginModule required username="admin" password="example";
        KAFKA_AUTHORIZER_CLASS_NAME: kafka.security.authorizer.AclAuthorizer
        KAFKA_SUPER_USERS: User:admin
    second: *kafka
    """
    init = """
    kafka-configs --zookeeper zookeeper --alter --add-config SCRAM-SHA-256=[password=example] --user admin
    kafka-acls --authorizer-properties zookeeper.connect=zookeeper:2181 --add --allow-principal User:a --topic t
    """
    with running(load, KAFKA, secured, script("init", init, image="example/tools")) as stack:
        assert stack.brokers["kafka"].znode_children("/kafka-acl/Topic") == ["t"]


def test_rpk_creates_users_acls_and_topics(load: Load, caplog: pytest.LogCaptureFixture) -> None:
    redpanda = """
    redpanda:
      image: redpandadata/redpanda:v24.2.1
      command: redpanda start --set redpanda.enable_sasl=true --set 'redpanda.superusers=["admin"]'
    """
    init = """
    export RPK_BROKERS=redpanda:9092
    rpk acl user create admin -p 'se"cret' --api-urls redpanda:9644
    rpk acl user create app -p example -X admin.hosts=redpanda:9644
    rpk acl create --allow-principal app --operation create --topic a,b --user admin --password 'se"cret'
    rpk topic create a b denied -p 2 -c cleanup.policy=compact -X user=app -X pass=example
    """
    with running(load, redpanda, script("init", init, "redpandadata/redpanda")) as stack:
        broker = stack.brokers["redpanda"]
        assert sorted(broker.znode_children("/brokers/topics") or ()) == ["a", "b"]
        assert len(broker.znode_children("/brokers/topics/a/partitions") or ()) == 2
    (warning,) = [each for each in caplog.messages if each.startswith("init: ")]
    assert "`rpk topic create a` failed: denied" in warning


def test_startup_topic_with_too_many_replicas_is_an_error() -> None:
    with pytest.raises(ConfigError, match="orders:3:3: cannot create this topic"):
        Stack(spec_of_options({"pykbroker.create.topics": "orders:3:3"}, 1, None))


def test_registry_starts_after_the_command_that_creates_its_user(load: Load) -> None:
    module = "org.apache.kafka.common.security.scram.ScramLoginModule required"
    secured = f"""
        kafka:
          environment:
            KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://kafka:29092,SASL_PLAINTEXT://kafka:9092
            KAFKA_SASL_ENABLED_MECHANISMS: SCRAM-SHA-256
            KAFKA_LISTENER_NAME_SASL__PLAINTEXT_SCRAM___SHA___256_SASL_JAAS_CONFIG: {module};
        registry:
          image: confluentinc/cp-schema-registry
          environment:
            SCHEMA_REGISTRY_KAFKASTORE_BOOTSTRAP_SERVERS: SASL_PLAINTEXT://kafka:9092
            SCHEMA_REGISTRY_KAFKASTORE_SECURITY_PROTOCOL: SASL_PLAINTEXT
            SCHEMA_REGISTRY_KAFKASTORE_SASL_MECHANISM: SCRAM-SHA-256
            SCHEMA_REGISTRY_KAFKASTORE_SASL_JAAS_CONFIG: {module} username="registry" password="p";
    """
    user = "--add-config 'SCRAM-SHA-256=[password=p]' --entity-type users --entity-name registry"
    init = script("init", f"kafka-configs --bootstrap-server kafka:29092 --alter {user}")
    with running(load, KAFKA, secured, init) as stack:
        assert [*stack.registry_urls] == ["registry"]


def test_tool_reaches_brokers_that_advertise_their_service_names(load: Load, tmp_path: Path) -> None:
    authority = trustme.CA()
    authority.cert_pem.write_to_path(tmp_path / "ca.pem")
    authority.issue_cert("*.invalid.test").private_key_and_cert_chain_pem.write_to_path(tmp_path / "key.pem")
    trust = "ssl.truststore.type=PEM\nssl.truststore.location=/mnt/shared/config/ca.pem\n"
    key = "ssl.keystore.type=PEM\nssl.keystore.location=/mnt/shared/config/key.pem\n"
    files = {
        "server.properties": f"{trust}{key}zookeeper.connect=zk",
        "client": f"{trust}security.protocol=SSL",
    }
    common = "image: apache/kafka, volumes: ['.:/mnt/shared/config']"
    text = "\nzk: {image: zookeeper}" + "".join(
        f"\n{name}: {{{common}, environment: [KAFKA_ADVERTISED_LISTENERS=SSL://{name}:9093]}}"
        for name in ("a.invalid.test", "b.invalid.test")
    )
    options = "--bootstrap-server a.invalid.test:9093 --command-config /mnt/shared/config/client"
    text += f"\ninit: {{{common}, command: kafka-topics.sh {options} --create --topic orders}}"
    with running(load, text, files=files) as stack:
        assert any("orders" in each.topics for each in stack.brokers.values())


def test_rpk_describes_a_topic_and_fails_for_a_missing_one(load, caplog):
    redpanda = """
    redpanda:
      image: redpandadata/redpanda:v24.3.5
      command: redpanda start --advertise-kafka-addr redpanda:9092
    """
    init = """
    export RPK_BROKERS=redpanda:9092
    rpk topic describe in.voices >/dev/null 2>&1 || rpk topic create in.voices -p 6 -c cleanup.policy=compact
    rpk topic describe in.voices >/dev/null 2>&1 || rpk topic create unwanted
    if rpk topic describe in-voices; then rpk topic create unwanted; fi
    rpk topic describe in.voices | grep -E '^PARTITIONS +6' && rpk topic create has-six
    rpk topic describe in.voices | grep -E '^cleanup.policy +compact +DYNAMIC_TOPIC_CONFIG' && rpk topic create is-compact
    """
    with running(load, redpanda, script("init", init, "redpandadata/redpanda")) as stack:
        assert [*stack.brokers["redpanda"].topics] == ["has-six", "in.voices", "is-compact"]
    assert not [each for each in caplog.messages if each.startswith("init: ")]


@pytest.mark.parametrize(
    ("text", "choice"),
    [
        (f"my-probe || {LIST}", "`kafka-topics` was not run"),
        (f"my-probe && {LIST}", "`kafka-topics` was run"),
        (f"if ! my-probe | cat; then {LIST}; fi", "`kafka-topics` was not run"),
        (f"my-probe; if [ $? -ne 0 ]; then {LIST}; fi", "`kafka-topics` was not run"),
        (
            f"has() {{ kafka-console-consumer; }}; until has; do {LIST}; done",
            "`kafka-topics` was not run",
        ),
        (f"my-probe; true && {LIST}", None),
    ],
)
def test_branch_that_a_skipped_command_decides_is_named(load, caplog, text, choice):
    with running(load, KAFKA, script("init", text)):
        pass
    choices = [each for each in caplog.messages if "counted as a success in a condition" in each]
    assert [f"so the branch with {choice}" in each for each in choices] == ([True] if choice else [])
