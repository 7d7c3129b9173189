"""DescribeConfigs, AlterConfigs and IncrementalAlterConfigs, and the metadata that they store."""

from __future__ import annotations

import logging
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from pykbroker.config.dynamic import is_dynamic
from pykbroker.config.tables import BROKER as SETTINGS
from pykbroker.core.controller.config_changes import Operation
from pykbroker.core.controller.config_rules import ConfigResourceType
from pykbroker.core.controller.topic_creation_rules import NewTopic
from pykbroker.server.cluster.notifications import PURGE_INTERVAL_MS, RETENTION_MS
from tests.support.handlers.controller_broker import ControllerClient, controller_client
from tests.support.handlers.handler_client import versions_of
from wire.errors import ErrorCode
from wire.messages import alter_configs, incremental_alter_configs
from wire.messages.describe_configs import DescribeConfigsResource

TOPIC, BROKER, LOGGER, METRICS, GROUP = ConfigResourceType
DEFAULT, STATIC, DYNAMIC_DEFAULT, DYNAMIC_BROKER, DYNAMIC_TOPIC, DYNAMIC_GROUP = 5, 4, 3, 2, 1, 8


async def describe(
    client: ControllerClient, kind: int, name: str, *keys: str, version: int = 4, **more: bool
) -> tuple[Any, dict[str, Any]]:
    """Send DescribeConfigs for one resource. Return its result, and its configs by name."""
    resource = DescribeConfigsResource(
        resource_type=kind, resource_name=name, configuration_keys=list(keys) or None
    )
    response = await client.call("DescribeConfigs", version, resources=[resource], **more)
    (result,) = response.results
    assert (result.resource_type, result.resource_name) == (kind, name)
    return result, {each.name: each for each in result.configs}


async def alter_incrementally(
    client: ControllerClient,
    kind: int,
    name: str,
    *ops: tuple[str, int, str | None],
    validate_only: bool = False,
) -> Any:
    """Send IncrementalAlterConfigs for one resource, and return its result."""
    configs = [
        incremental_alter_configs.AlterableConfig(name=key, config_operation=operation, value=value)
        for key, operation, value in ops
    ]
    resource = incremental_alter_configs.AlterConfigsResource(
        resource_type=kind, resource_name=name, configs=configs
    )
    response = await client.call(
        "IncrementalAlterConfigs", 1, resources=[resource], validate_only=validate_only
    )
    (result,) = response.responses
    return result


async def alter_all(
    client: ControllerClient, kind: int, name: str, version: int = 2, **configs: str | None
) -> Any:
    """Send AlterConfigs for one resource, and return its result."""
    resource = alter_configs.AlterConfigsResource(
        resource_type=kind,
        resource_name=name,
        configs=[
            alter_configs.AlterableConfig(name=key.replace("_", "."), value=value)
            for key, value in configs.items()
        ],
    )
    response = await client.call("AlterConfigs", version, resources=[resource])
    (result,) = response.responses
    return result


async def create_topic(client: ControllerClient, name: str = "t", **config: str) -> None:
    settings = {key.replace("_", "."): value for key, value in config.items()}
    await client.broker.controller.topics.create([NewTopic(name, 1, 1, config=settings)])


def notifications(tree: dict[str, bytes | None]) -> list[bytes | None]:
    return [data for path, data in sorted(tree.items()) if path.startswith("/config/changes/")]


# -- describe ----------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize("version", versions_of("DescribeConfigs"))
async def test_describe_topic_configs_in_every_version(tmp_path: Path, version: int) -> None:
    async with controller_client(tmp_path, {"log.segment.bytes": "1048576"}) as client:
        await create_topic(client, retention_ms="5")
        more = {"include_synonyms": True} if version >= 1 else {}
        if version >= 3:
            more["include_documentation"] = True
        result, configs = await describe(client, TOPIC, "t", version=version, **more)
        assert result.error_code == 0
        assert len(configs) >= 33
        own, inherited, default = configs["retention.ms"], configs["segment.bytes"], configs["cleanup.policy"]
        assert (own.value, inherited.value, default.value) == ("5", "1048576", "delete")
        assert not any(each.is_sensitive or each.read_only for each in configs.values())
        if version == 0:
            assert (own.is_default, default.is_default) == (False, True)
        else:
            sources = [each.config_source for each in (own, inherited, default)]
            assert sources == [DYNAMIC_TOPIC, STATIC, DEFAULT]
            synonyms = [(each.name, each.value, each.source) for each in inherited.synonyms]
            assert synonyms == [
                ("log.segment.bytes", "1048576", STATIC),
                ("log.segment.bytes", "1073741824", DEFAULT),
            ]
            assert [each.name for each in own.synonyms] == ["retention.ms"]
        if version >= 3:
            assert (own.config_type, default.config_type) == (5, 7)
            assert own.documentation


async def test_describe_returns_only_the_requested_keys(tmp_path: Path) -> None:
    async with controller_client(tmp_path) as client:
        await create_topic(client)
        _, configs = await describe(client, TOPIC, "t", "retention.ms", "nonsense", "segment.bytes")
        assert set(configs) == {"retention.ms", "segment.bytes"}
        assert list(configs["retention.ms"].synonyms) == []
        assert configs["retention.ms"].documentation is None


async def test_describe_broker_returns_all_configs(tmp_path: Path) -> None:
    async with controller_client(tmp_path, {"num.partitions": "3"}) as client:
        _, configs = await describe(client, BROKER, "0", include_synonyms=True, include_documentation=True)
        assert len(configs) >= 300
        assert (configs["num.partitions"].value, configs["num.partitions"].config_source) == ("3", STATIC)
        assert configs["num.partitions"].read_only
        assert not configs["log.retention.ms"].read_only
        assert all(each.documentation for each in configs.values())
        assert configs["ssl.keystore.password"].is_sensitive
        assert configs["ssl.keystore.password"].value is None


async def test_default_broker_resource_lists_only_dynamic_configs(tmp_path: Path) -> None:
    async with controller_client(tmp_path) as client:
        result, configs = await describe(client, BROKER, "")
        assert (result.error_code, configs) == (0, {})
        await alter_incrementally(client, BROKER, "", ("log.cleaner.threads", Operation.SET, "2"))
        _, configs = await describe(client, BROKER, "")
        assert [(name, each.value, each.config_source) for name, each in configs.items()] == [
            ("log.cleaner.threads", "2", DYNAMIC_DEFAULT)
        ]


@pytest.mark.parametrize(
    ("kind", "name", "code"),
    [
        (TOPIC, "nope", ErrorCode.UNKNOWN_TOPIC_OR_PARTITION),
        (TOPIC, "bad name", ErrorCode.INVALID_TOPIC_EXCEPTION),
        (BROKER, "1", ErrorCode.INVALID_REQUEST),
        (BROKER, "one", ErrorCode.INVALID_REQUEST),
        (LOGGER, "", ErrorCode.INVALID_REQUEST),
        (LOGGER, "3", ErrorCode.INVALID_REQUEST),
        (GROUP, "", ErrorCode.INVALID_REQUEST),
        (METRICS, "", ErrorCode.INVALID_REQUEST),
        (99, "x", ErrorCode.INVALID_REQUEST),
    ],
)
async def test_describe_rejects_invalid_resource(
    tmp_path: Path, kind: int, name: str, code: ErrorCode
) -> None:
    async with controller_client(tmp_path) as client:
        result, configs = await describe(client, kind, name)
        assert (result.error_code, configs) == (code, {})
        assert result.error_message


async def test_invalid_resource_does_not_fail_the_others(tmp_path: Path) -> None:
    async with controller_client(tmp_path) as client:
        await create_topic(client)
        resources = [
            DescribeConfigsResource(resource_type=kind, resource_name=name, configuration_keys=[])
            for kind, name in ((TOPIC, "t"), (99, "x"), (BROKER, "0"))
        ]
        response = await client.call("DescribeConfigs", 4, resources=resources)
        assert [each.error_code for each in response.results] == [0, ErrorCode.INVALID_REQUEST, 0]
        assert [bool(each.configs) for each in response.results] == [True, False, True]


# -- topics ------------------------------------------------------------------------------------------------------------


async def test_topic_config_changes_are_stored_and_notified(tmp_path: Path) -> None:
    async with controller_client(tmp_path) as client:
        await create_topic(client, retention_ms="5", segment_bytes="1000")
        result = await alter_incrementally(
            client,
            TOPIC,
            "t",
            ("retention.ms", Operation.SET, "7"),
            ("segment.bytes", Operation.DELETE, None),
            ("cleanup.policy", Operation.APPEND, "compact"),
        )
        assert (result.error_code, result.error_message) == (0, None)
        expected = {"retention.ms": "7", "cleanup.policy": "delete,compact"}
        assert client.broker.image.topics["t"].config == expected
        tree = await client.broker.tree("/config")
        assert tree["/config/topics/t"] == (
            b'{"version":1,"config":{"retention.ms":"7","cleanup.policy":"delete,compact"}}'
        )
        assert notifications(tree) == [b'{"version":2,"entity_path":"topics/t"}']
        assert "/config/changes/config_change_0000000000" in tree
        _, configs = await describe(client, TOPIC, "t", "cleanup.policy")
        assert configs["cleanup.policy"].value == "delete,compact"
    async with controller_client(tmp_path) as client:
        assert client.broker.image.topics["t"].config == expected


async def test_alter_configs_replaces_all_configs(tmp_path: Path) -> None:
    async with controller_client(tmp_path) as client:
        await create_topic(client, retention_ms="5", segment_bytes="1000")
        for version in versions_of("AlterConfigs"):
            assert (await alter_all(client, TOPIC, "t", version, flush_ms=str(version))).error_code == 0
            assert client.broker.image.topics["t"].config == {"flush.ms": str(version)}
        assert (await alter_all(client, TOPIC, "t")).error_code == 0
        assert client.broker.image.topics["t"].config == {}


@pytest.mark.parametrize(
    ("name", "op", "code", "message"),
    [
        ("nope", ("retention.ms", 0, "1"), ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, "does not exist"),
        ("", ("retention.ms", 0, "1"), ErrorCode.INVALID_REQUEST, "Default topic resources"),
        ("bad name", ("retention.ms", 0, "1"), ErrorCode.INVALID_TOPIC_EXCEPTION, "invalid"),
        ("t", ("nonsense", 0, "1"), ErrorCode.INVALID_CONFIG, "Unknown topic config name: nonsense"),
        ("t", ("retention.ms", 0, "soon"), ErrorCode.INVALID_CONFIG, "Invalid value soon for configuration"),
        (
            "t",
            ("retention.ms", 0, None),
            ErrorCode.INVALID_REQUEST,
            "Null value not supported for : retention.ms",
        ),
        ("t", ("retention.ms", 2, "1"), ErrorCode.INVALID_CONFIG, "type is not LIST"),
        ("t", ("nonsense", 3, "1"), ErrorCode.INVALID_CONFIG, "type is not LIST"),
        ("t", ("retention.ms", 7, "1"), ErrorCode.INVALID_REQUEST, "Unknown operations type 7"),
        # The change is validated before the topic is looked up.
        ("nope", ("retention.ms", 2, "1"), ErrorCode.INVALID_CONFIG, "type is not LIST"),
        ("nope", ("retention.ms", 0, "x"), ErrorCode.INVALID_CONFIG, "retention.ms"),
    ],
)
async def test_invalid_topic_config_change_is_rejected(
    tmp_path: Path, name: str, op: tuple[str, int, str | None], code: ErrorCode, message: str
) -> None:
    async with controller_client(tmp_path) as client:
        await create_topic(client)
        tree = await client.broker.tree("/config")
        result = await alter_incrementally(client, TOPIC, name, op)
        assert result.error_code == code
        assert message in result.error_message
        assert await client.broker.tree("/config") == tree


async def test_validate_only_changes_nothing(tmp_path: Path) -> None:
    async with controller_client(tmp_path) as client:
        await create_topic(client)
        tree = await client.broker.tree("/config")
        good = await alter_incrementally(client, TOPIC, "t", ("retention.ms", 0, "1"), validate_only=True)
        bad = await alter_incrementally(client, TOPIC, "t", ("retention.ms", 0, "x"), validate_only=True)
        assert (good.error_code, bad.error_code) == (0, ErrorCode.INVALID_CONFIG)
        assert await client.broker.tree("/config") == tree


async def test_duplicate_resource_is_rejected_and_the_others_are_altered(tmp_path: Path) -> None:
    async with controller_client(tmp_path) as client:
        await create_topic(client, "a")
        await create_topic(client, "b")
        resources = [
            incremental_alter_configs.AlterConfigsResource(
                resource_type=TOPIC,
                resource_name=name,
                configs=[
                    incremental_alter_configs.AlterableConfig(
                        name="flush.ms", config_operation=Operation.SET, value="9"
                    )
                ],
            )
            for name in ("a", "b", "a")
        ]
        response = await client.call("IncrementalAlterConfigs", 0, resources=resources)
        codes = [(each.resource_name, each.error_code) for each in response.responses]
        assert codes == [("a", ErrorCode.INVALID_REQUEST), ("b", 0), ("a", ErrorCode.INVALID_REQUEST)]
        assert client.broker.image.topics["a"].config == {}
        assert client.broker.image.topics["b"].config == {"flush.ms": "9"}


async def test_change_notifications_are_purged_after_their_retention(tmp_path: Path) -> None:
    async with controller_client(tmp_path) as client:
        await create_topic(client)
        for step_ms, left in (
            (0, 1),
            (RETENTION_MS, 2),
            (PURGE_INTERVAL_MS, 3),
            (PURGE_INTERVAL_MS, 3),
            (0, 4),
        ):
            client.broker.clock.time_ms += step_ms
            await alter_incrementally(client, TOPIC, "t", ("flush.ms", 0, "9"))
            assert len(notifications(await client.broker.tree("/config"))) == left


# -- brokers -----------------------------------------------------------------------------------------------------------


async def test_per_broker_config_overrides_the_cluster_default(tmp_path: Path) -> None:
    async with controller_client(tmp_path) as client:
        await alter_incrementally(client, BROKER, "", ("message.max.bytes", 0, "2000"))
        assert client.broker.config.integer("message.max.bytes") == 2000
        await alter_incrementally(client, BROKER, "0", ("message.max.bytes", 0, "3000"))
        assert client.broker.config.integer("message.max.bytes") == 3000
        _, configs = await describe(client, BROKER, "0", "message.max.bytes", include_synonyms=True)
        row = configs["message.max.bytes"]
        assert (row.value, row.config_source) == ("3000", DYNAMIC_BROKER)
        assert [(each.value, each.source) for each in row.synonyms] == [
            ("3000", DYNAMIC_BROKER),
            ("2000", DYNAMIC_DEFAULT),
            ("1048588", DEFAULT),
        ]
        tree = await client.broker.tree("/config")
        assert tree["/config/brokers/<default>"] == b'{"version":1,"config":{"message.max.bytes":"2000"}}'
        assert notifications(tree) == [
            b'{"version":2,"entity_path":"brokers/<default>"}',
            b'{"version":2,"entity_path":"brokers/0"}',
        ]
    async with controller_client(tmp_path) as client:
        assert client.broker.config.integer("message.max.bytes") == 3000
        await alter_incrementally(client, BROKER, "0", ("message.max.bytes", 1, None))
        assert client.broker.config.integer("message.max.bytes") == 2000


JWKS_URL = "listener.name.ext.sasl.oauthbearer.jwks.endpoint.url"
CALLBACK_HANDLER = "listener.name.ext.oauthbearer.sasl.server.callback.handler.class"


@pytest.mark.parametrize(
    ("name", "op", "message"),
    [
        ("0", ("num.partitions", 0, "3"), "Cannot update these configs dynamically: num.partitions"),
        ("0", ("message.max.bytes", 0, "many"), "Invalid value many for configuration message.max.bytes"),
        ("0", ("listeners", 0, "PLAINTEXT://:1"), "Cannot update these configs dynamically: listeners"),
        ("1", ("message.max.bytes", 0, "1"), "Unexpected broker id, expected 0, but received 1"),
        ("x", ("message.max.bytes", 0, "1"), "must be an integer"),
        ("", ("cordoned.log.dirs", 0, "a"), "at default cluster level"),
        ("0", (JWKS_URL, 0, "https://else.example/keys"), f"dynamically: {JWKS_URL}"),
        ("0", (CALLBACK_HANDLER, 0, "org.example.Check"), f"dynamically: {CALLBACK_HANDLER}"),
        (
            "0",
            ("listener.name.ext.max.connections", 0, "many"),
            "Invalid value many for configuration listener.",
        ),
        ("0", ("max.connections", 0, "0"), "no client could connect"),
        ("0", ("max.connections.per.ip", 0, "0"), "no client could connect"),
        ("0", ("max.connections.per.ip.overrides", 0, "garbage"), "'garbage' is not HOST:COUNT"),
        ("0", ("max.connections.per.ip.overrides", 0, "127.0.0.1:0"), "no local client could connect"),
        ("0", ("log.cleaner.io.max.bytes.per.second", 0, "0"), "compaction would never end"),
        ("0", ("log.cleaner.threads", 0, "1000"), "more than 1 MiB for each of log.cleaner.threads"),
    ],
)
async def test_invalid_broker_config_change_is_rejected(
    tmp_path: Path, name: str, op: tuple[str, int, str | None], message: str
) -> None:
    async with controller_client(tmp_path) as client:
        for result in (
            await alter_incrementally(client, BROKER, name, op),
            await alter_all(client, BROKER, name, **{op[0].replace(".", "_"): op[2]}),
        ):
            assert result.error_code == ErrorCode.INVALID_REQUEST
            assert message in result.error_message
        assert client.broker.image.configs == {}


async def test_config_provider_placeholders_are_not_resolved(tmp_path: Path) -> None:
    """CVE-2024-31141: ${provider:...} stays plain text, so a client cannot read the broker's files or environment."""
    name, value = "ssl.endpoint.identification.algorithm", "${env:HOME}"
    async with controller_client(tmp_path) as client:
        assert (await alter_incrementally(client, BROKER, "0", (name, 0, value))).error_code == 0
        _, configs = await describe(client, BROKER, "0")
        assert configs[name].value == client.broker.config.text(name) == value


async def test_sensitive_values_are_neither_returned_nor_logged(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    """Covers every sensitive setting, and a listener-prefixed JAAS config."""
    caplog.set_level(logging.DEBUG)
    secret = [setting.name for setting in SETTINGS.rows() if setting.sensitive]
    assert "ssl.keystore.password" in secret
    async with controller_client(tmp_path) as client:
        for name in secret:
            for result in (
                await alter_incrementally(client, BROKER, "0", (name, 0, "hunter2")),
                await alter_all(client, BROKER, "0", **{name.replace(".", "_"): "hunter2"}),
            ):
                assert "hunter2" not in str(result)
                if is_dynamic(name):
                    assert result.error_code == 0
                else:
                    assert result.error_code == ErrorCode.INVALID_REQUEST
                    assert name in result.error_message
        result = await alter_incrementally(
            client, BROKER, "0", ("listener.name.x.sasl.jaas.config", 0, "hunter2")
        )
        assert result.error_code == 0
        _, configs = await describe(client, BROKER, "0")
        assert "listener.name.x.sasl.jaas.config" in configs
        assert "hunter2" not in str(configs)
    assert "hunter2" not in caplog.text


# -- groups, loggers, others -------------------------------------------------------------------------------------------


async def test_group_configs_are_validated_and_survive_a_restart(tmp_path: Path) -> None:
    async with controller_client(tmp_path) as client:
        name = "my group/ü"
        result = await alter_incrementally(client, GROUP, name, ("consumer.session.timeout.ms", 0, "50000"))
        assert (result.error_code, result.error_message) == (0, None)
        _, configs = await describe(client, GROUP, name)
        row = configs["consumer.session.timeout.ms"]
        assert (row.value, row.config_source) == ("50000", DYNAMIC_GROUP)
        result = await alter_incrementally(client, GROUP, name, ("nonsense", 0, "1"))
        assert result.error_code == ErrorCode.INVALID_CONFIG
    async with controller_client(tmp_path) as client:
        _, configs = await describe(client, GROUP, name)
        assert configs["consumer.session.timeout.ms"].value == "50000"
        result = await alter_incrementally(client, GROUP, "", ("consumer.session.timeout.ms", 0, "50000"))
        assert result.error_code == ErrorCode.INVALID_REQUEST


@pytest.fixture
def logger() -> Iterator[logging.Logger]:
    found = logging.getLogger("pykbroker.server.controller.controller")
    before = found.level
    yield found
    found.setLevel(before)


async def test_log_levels_can_be_described_set_and_reset(tmp_path: Path, logger: logging.Logger) -> None:
    async with controller_client(tmp_path) as client:
        _, configs = await describe(client, LOGGER, "0")
        assert {"root", logger.name} <= set(configs)
        validated = await alter_incrementally(
            client, LOGGER, "0", (logger.name, 0, "DEBUG"), validate_only=True
        )
        assert (validated.error_code, logger.level) == (0, logging.NOTSET)
        await alter_incrementally(client, LOGGER, "0", (logger.name, 0, "FATAL"))
        assert logger.level == logging.CRITICAL
        _, configs = await describe(client, LOGGER, "0", logger.name)
        assert {name: each.value for name, each in configs.items()} == {logger.name: "FATAL"}
        await alter_incrementally(client, LOGGER, "0", (logger.name, 1, None))
        assert logger.level == logging.NOTSET


@pytest.mark.parametrize(
    ("op", "code"),
    [
        (("pykbroker.server.controller.controller", 0, "LOUD"), ErrorCode.INVALID_CONFIG),
        (("no.such.logger", 0, "INFO"), ErrorCode.INVALID_CONFIG),
        (("root", 1, None), ErrorCode.INVALID_REQUEST),
        (("root", 2, "INFO"), ErrorCode.INVALID_REQUEST),
    ],
)
async def test_invalid_log_level_change_is_rejected(
    tmp_path: Path, op: tuple[str, int, str | None], code: ErrorCode
) -> None:
    async with controller_client(tmp_path) as client:
        result = await alter_incrementally(client, LOGGER, "0", op)
        assert result.error_code == code
        assert result.error_message


async def test_unsupported_resource_type_cannot_be_altered(tmp_path: Path) -> None:
    async with controller_client(tmp_path) as client:
        for result in (
            await alter_all(client, LOGGER, "0", root="INFO"),
            await alter_incrementally(client, 99, "m", ("x", 0, "1")),
        ):
            assert result.error_code == ErrorCode.INVALID_REQUEST
            assert "Unknown resource type" in result.error_message
