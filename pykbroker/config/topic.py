"""Resolution, validation and description of topic settings. Kafka counterpart: LogConfig.

A topic's own values override the broker's. Most topic settings default to a broker setting with another name:
retention.ms defaults to log.retention.ms, .minutes or .hours. `SYNONYMS` is that map (Kafka's
ServerTopicConfigSynonyms).
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, Any

from pykbroker.config.broker import BrokerConfig
from pykbroker.config.config_entry import ConfigEntry, ConfigSource, ConfigSynonym
from pykbroker.config.kafka_messages import RejectedValue
from pykbroker.config.overrides import described_names, invalid_config, parse_override, reject_nulls
from pykbroker.config.release_rules import topic_overrides
from pykbroker.config.setting import Table
from pykbroker.config.tables import BROKER, topic
from pykbroker.config.topic_settings import MAX_JAVA_ARRAY_BYTES, TopicSettings
from pykbroker.config.values import TYPE_CODES, Value, render
from pykbroker.errors import ConfigError

if TYPE_CHECKING:
    from pykbroker.config.emulation import Release

SYNONYMS = {
    "cleanup.policy": "log.cleanup.policy",
    "compression.gzip.level": "compression.gzip.level",
    "compression.lz4.level": "compression.lz4.level",
    "compression.type": "compression.type",
    "compression.zstd.level": "compression.zstd.level",
    "delete.retention.ms": "log.cleaner.delete.retention.ms",
    "file.delete.delay.ms": "log.segment.delete.delay.ms",
    "flush.messages": "log.flush.interval.messages",
    "flush.ms": "log.flush.interval.ms",
    "index.interval.bytes": "log.index.interval.bytes",
    "local.retention.bytes": "log.local.retention.bytes",
    "local.retention.ms": "log.local.retention.ms",
    "max.compaction.lag.ms": "log.cleaner.max.compaction.lag.ms",
    "max.decompressed.message.bytes": "max.decompressed.message.bytes",
    "max.message.bytes": "message.max.bytes",
    "message.downconversion.enable": "log.message.downconversion.enable",
    "message.format.version": "log.message.format.version",
    "message.timestamp.after.max.ms": "log.message.timestamp.after.max.ms",
    "message.timestamp.before.max.ms": "log.message.timestamp.before.max.ms",
    "message.timestamp.difference.max.ms": "log.message.timestamp.difference.max.ms",
    "message.timestamp.type": "log.message.timestamp.type",
    "min.cleanable.dirty.ratio": "log.cleaner.min.cleanable.ratio",
    "min.compaction.lag.ms": "log.cleaner.min.compaction.lag.ms",
    "min.insync.replicas": "min.insync.replicas",
    "preallocate": "log.preallocate",
    "remote.copy.lag.bytes": "log.remote.copy.lag.bytes",
    "remote.copy.lag.ms": "log.remote.copy.lag.ms",
    "retention.bytes": "log.retention.bytes",
    "retention.ms": "log.retention.ms",
    "segment.bytes": "log.segment.bytes",
    "segment.index.bytes": "log.index.size.max.bytes",
    "segment.jitter.ms": "log.roll.jitter.ms",
    "segment.ms": "log.roll.ms",
    "unclean.leader.election.enable": "unclean.leader.election.enable",
}
"""The broker setting that provides each topic setting's default. Other topic settings have none."""

TOPIC = Table(topic.ROWS).with_synonyms(BROKER, SYNONYMS)
"""Every topic setting of Kafka 3.9.2 and 4.4.0."""

BROKER_WIDE_FIELDS = {"validate_all_records": "pykbroker.validate.all.records"}
"""The fields of TopicSettings that topics cannot override, with their broker settings."""

_WITH_UNIT_SYNONYMS = {"retention.ms", "segment.ms", "segment.jitter.ms", "flush.ms"}


def topic_value(broker: BrokerConfig, overrides: Mapping[str, str], name: str) -> Value:
    """Return the effective value of a topic setting. Raise KeyError for an unknown name."""
    setting = TOPIC[name]
    if name in overrides:
        return setting.parse(overrides[name])
    synonym = SYNONYMS.get(name)
    if synonym is None:
        return None if setting.default is None else setting.parse(setting.default)
    if name in _WITH_UNIT_SYNONYMS:
        value = broker.duration_ms(synonym)
        return value if value is not None else setting.parse(setting.default or "")
    return broker.parsed(synonym)


def resolve(broker: BrokerConfig, overrides: Mapping[str, str]) -> TopicSettings:
    """Return the effective settings of a topic with these overrides."""
    values: dict[str, Any] = {}
    for field in TopicSettings.__dataclass_fields__:
        broker_name = BROKER_WIDE_FIELDS.get(field)
        if broker_name is None:
            value = topic_value(broker, overrides, field.replace("_", "."))
        else:
            value = broker.parsed(broker_name)
        values[field] = tuple(value) if isinstance(value, list) else value
    if "flush.messages" not in overrides and not broker.is_set(SYNONYMS["flush.messages"]):
        values["flush_messages"] = None
    if "internal.segment.bytes" in overrides:
        values["segment_bytes"] = topic_value(broker, overrides, "internal.segment.bytes")
    # The default limit protects only the broker's memory. An explicit one also protects consumers, so it is always checked.
    limit = "max.decompressed.message.bytes"
    if limit in overrides or broker.is_set(limit):
        values["validate_all_records"] |= topic_value(broker, overrides, limit) != MAX_JAVA_ARRAY_BYTES
    return TopicSettings(**values | _legacy_timestamp_limits(broker, overrides))


def _legacy_timestamp_limits(broker: BrokerConfig, overrides: Mapping[str, str]) -> dict[str, Value]:
    """Apply message.timestamp.difference.max.ms, which Kafka 4 removed, to each direction without a limit of its own."""

    def is_set(name: str) -> bool:
        return name in overrides or broker.is_set(SYNONYMS[name])

    legacy, known = "message.timestamp.difference.max.ms", broker.behavior.topic_settings
    if not is_set(legacy) or (known is not None and legacy not in known):
        return {}
    return {
        name.replace(".", "_"): topic_value(broker, overrides, legacy)
        for name in ("message.timestamp.before.max.ms", "message.timestamp.after.max.ms")
        if not is_set(name)
    }


def describe_topic(
    broker: BrokerConfig, overrides: Mapping[str, str], names: Iterable[str] | None = None
) -> list[ConfigEntry]:
    """Return a topic's DescribeConfigs entries: all of them, or those in `names` if that is not empty."""
    known, names = broker.behavior.topic_settings, set(names or ())
    extra = [
        ConfigEntry(name, value, ConfigSource.TOPIC, (), False, False, TYPE_CODES["string"], "")
        for name, value in overrides.items()
        if _is_extra(broker, name) and (not names or name in names)
    ]
    return extra + [
        _describe(broker, overrides, name)
        for name in described_names(TOPIC, overrides, names)
        if known is None or name in known or name in overrides
    ]


def _is_extra(broker: BrokerConfig, name: str) -> bool:
    return name not in TOPIC and _is_listed(broker, name)


def _is_listed(broker: BrokerConfig, name: str) -> bool:
    return any(
        name.startswith(each[:-1]) if each.endswith("*") else name == each
        for each in broker.listing("pykbroker.extra.topic.settings")
    )


def _describe(broker: BrokerConfig, overrides: Mapping[str, str], name: str) -> ConfigEntry:
    if name in overrides:
        return _build_entry(broker, overrides, name)
    row = broker.topic_rows.get(name)
    if row is None:
        row = broker.topic_rows[name] = _build_entry(broker, overrides, name)
    return row


def _build_entry(broker: BrokerConfig, overrides: Mapping[str, str], name: str) -> ConfigEntry:
    setting = TOPIC[name]
    value = render(topic_value(broker, overrides, name))
    synonyms = broker.synonyms(SYNONYMS[name]) if name in SYNONYMS else ()
    if name in overrides:
        synonyms = (ConfigSynonym(name, value, ConfigSource.TOPIC), *synonyms)
    return ConfigEntry(
        name=name,
        value=value,
        source=synonyms[0].source if synonyms else ConfigSource.DEFAULT,
        synonyms=synonyms,
        read_only=False,
        sensitive=setting.sensitive,
        type_code=setting.type_code,
        doc=setting.doc,
    )


# --- validation for CreateTopics and AlterConfigs


def validate_topic_overrides(broker: BrokerConfig, configs: Mapping[str, str | None]) -> dict[str, str]:
    """Validate a topic's overrides and return them for storage.

    Raises:
        ApiError: INVALID_CONFIG for an unknown name, a null, an invalid value, or values that contradict each other.
    """
    overrides = reject_nulls("topic", configs)
    if broker.release is not None:
        overrides = _check_for_release(broker, broker.release, overrides)
    for name, value in overrides.items():
        if not _is_extra(broker, name):
            _check_override(broker, name, value)
    if broker.release is not None:
        _check_preview_retention(broker, broker.release, overrides)
    min_lag = topic_value(broker, overrides, "min.compaction.lag.ms")
    max_lag = topic_value(broker, overrides, "max.compaction.lag.ms")
    assert isinstance(min_lag, int)
    assert isinstance(max_lag, int)
    if min_lag > max_lag:
        if broker.release is not None:
            raise invalid_config(
                f"conflict topic config setting min.compaction.lag.ms ({min_lag}) > max.compaction.lag.ms ({max_lag})"
            )
        raise invalid_config(f"min.compaction.lag.ms ({min_lag}) is above max.compaction.lag.ms ({max_lag})")
    return overrides


def _check_for_release(
    broker: BrokerConfig, release: Release, overrides: Mapping[str, str]
) -> dict[str, str]:
    for name in overrides:
        if name in TOPIC and name not in release.topic_settings:
            raise invalid_config(f"Unknown topic config name: {name}")
    try:
        return topic_overrides(broker, TOPIC, overrides)
    except RejectedValue as error:
        raise invalid_config(error.for_client) from None
    except ConfigError as error:
        raise invalid_config(
            f"Invalid value {error.value} for configuration {error.setting}: {error.fix}"
        ) from None


def _check_preview_retention(broker: BrokerConfig, release: Release, overrides: Mapping[str, str]) -> None:
    """A release that still hides the settings of tiered storage compares them with the retention of every topic."""
    for name in overrides.keys() & {"local.retention.ms", "local.retention.bytes"}:
        total_name = name.removeprefix("local.")
        local, total = (int(str(topic_value(broker, overrides, each))) for each in (name, total_name))
        if (
            release.topic_settings[name].mode == "internal"
            and local != -2
            and (local > total or local == -1 != total)
        ):
            raise invalid_config(f"{name} ({local}) is above {total_name} ({total}), which {release} rejects")


def _check_override(broker: BrokerConfig, name: str, value: str) -> None:
    """Validate one override, or raise ApiError with INVALID_CONFIG."""
    parsed = parse_override("topic", TOPIC, name, value, broker.release is not None)
    if name == "remote.storage.enable" and parsed and not _is_listed(broker, name):
        raise invalid_config(
            "remote.storage.enable=true: this broker has no tiered storage; to accept the setting and keep all records"
            " local, start the broker with pykbroker.extra.topic.settings=remote.storage.enable"
        )
