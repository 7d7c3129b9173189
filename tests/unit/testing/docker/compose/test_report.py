"""Input of a started service that is not applied gets a warning, or an error if it could affect security."""

from __future__ import annotations

import re

import pytest

from pykbroker.errors import StartError
from pykbroker.testing.docker.containers.planning.plan import Plan
from tests.support.run.compose import Load

FILES = {
    "open.properties": "num.partitions=2\n# ssl.client.auth=required",
    "closed.properties": "listeners=SASL_PLAINTEXT://:9092",
    "script": "true",
    "data/meta.properties": "",
}
APACHE = "image: apache/kafka, "


def plan(load: Load, keys: str) -> Plan:
    unused = "app: {image: app, enviroment: {}, volumes: ['./missing:/server.properties']}"
    return Plan([*load(f"\nkafka: {{{keys}}}\n{unused}", files=FILES).values()])


@pytest.mark.parametrize(
    ("keys", "warning"),
    [
        (APACHE + "colour: red", "colour: ignored, because it is not a key of a service"),
        (APACHE + "pre_start: [{command: a}]", "pre_start: not supported"),
        (APACHE + "ports: ['10.0.0.1::9092']", "ports: listening on 127.0.0.1, not on 10.0.0.1"),
        (
            APACHE + "command: /etc/kafka/docker/run && a",
            "command: as in Docker Compose, the text from `&` on",
        ),
        (APACHE + "hostname: $UNSET", "UNSET: not set"),
        (APACHE + "volumes: ['./data:/data']", "volumes: the data in .* is not loaded"),
        (APACHE + "volumes: ['./missing:/mnt/shared/config']", "volumes: .*missing was not found, so"),
        (
            APACHE + "volumes: ['./open.properties:/etc/kafka/server.properties']",
            "volumes: /etc/kafka/server.properties is ignored, because apache/kafka does not read it",
        ),
        (
            "image: confluentinc/cp-kafka, volumes: ['./open.properties:/mnt/shared/config/server.properties']",
            "volumes: applying /mnt/shared/config/server.properties, although",
        ),
        (
            "image: redpanda, command: redpanda start --set cloud_storage_disable_tls=true",
            "redpanda.cloud_.*: ignored",
        ),
        ("image: wurstmeister/kafka, environment: {RACK_COMMAND: a}", "RACK_COMMAND: not executed"),
    ],
)
def test_harmless_input_gets_one_warning(
    load: Load, caplog: pytest.LogCaptureFixture, keys: str, warning: str
) -> None:
    assert plan(load, keys).spec.clusters
    (message,) = caplog.messages
    assert re.match(f"kafka: {warning}", message)


@pytest.mark.parametrize(
    ("keys", "error"),
    [
        (APACHE + "enviroment: {}", "enviroment: not a key of a service; did you mean environment"),
        (APACHE + "KAFKA_LISTENERS: a", "KAFKA_LISTENERS: not a key of a service; indent it"),
        (
            APACHE
            + "ports: ['9092'], environment: {KAFKA_PROCESS_ROLES: broker}, command: sh -c 'echo no key; exit 3'",
            "command: it exits with status 3 after `no key`",
        ),
        (APACHE + "secrets: [a]", "secrets: a is not defined"),
        (
            APACHE + "volumes: ['./missing:/mnt/shared/config/server.properties']",
            "volumes: .*missing was not found",
        ),
        (
            "image: cp-kafka, volumes: ['./script:/etc/confluent/docker/kafka.properties.template']",
            "volumes: .* replaces a script of the image",
        ),
        (
            "image: someone/kafka, volumes: ['./closed.properties:/own/server.properties']",
            "volumes: /own/server.properties has security settings, but the image is unknown",
        ),
        (
            "image: wurstmeister/kafka, environment: {CUSTOM_INIT_SCRIPT: a}",
            "CUSTOM_INIT_SCRIPT: not supported",
        ),
    ],
)
def test_input_that_could_affect_security_is_an_error(load: Load, keys: str, error: str) -> None:
    with pytest.raises(StartError, match=f"^kafka: {error}"):
        plan(load, keys)


def test_input_without_effect_gets_no_message(load: Load, caplog: pytest.LogCaptureFixture) -> None:
    volumes = "['./missing:/var/lib/kafka/data', './script:/etc/localtime']"
    plan(load, APACHE + f"restart: always, mem_limit: 1g, environment: {{TZ: UTC}}, volumes: {volumes}")
    assert caplog.messages == []
