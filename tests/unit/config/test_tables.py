"""The settings tables are consistent, and match Kafka's own definitions (kafka_settings.tsv)."""

from __future__ import annotations

from pathlib import Path
from typing import NamedTuple

import pytest

from pykbroker.config.broker import PLUGIN_SETTINGS, SYNONYM_GROUPS, BrokerConfig
from pykbroker.config.group import GROUP
from pykbroker.config.setting import IGNORE_REASONS, REFUSAL_REASONS, Setting, Table
from pykbroker.config.tables import BROKER
from pykbroker.config.topic import TOPIC

TABLES = {"broker": BROKER, "topic": TOPIC, "group": GROUP}

CHANGED_DEFAULTS = {
    "queued.max.request.bytes": "1073741824",
    "socket.listen.backlog.size": "4096",
    "socket.receive.buffer.bytes": "-1",
    "socket.send.buffer.bytes": "-1",
    "max.decompressed.message.bytes": "104857600",
    "broker.id": "0",
    "node.id": "0",
    "listeners": "PLAINTEXT://127.0.0.1:9092",
    "log.dir": "pykbroker-data/log",
    "offsets.topic.replication.factor": "1",
    "transaction.state.log.replication.factor": "1",
    "transaction.state.log.min.isr": "1",
    "share.coordinator.state.topic.replication.factor": "1",
    "share.coordinator.state.topic.min.isr": "1",
    "group.initial.rebalance.delay.ms": "0",
    "group.streams.initial.rebalance.delay.ms": "0",
}
"""The defaults that differ from Kafka's, mostly so that a single broker starts without any setting."""

NOT_IN_CONFIGDEF = {
    "leader.replication.throttled.rate",
    "follower.replication.throttled.rate",
    "replica.alter.log.dirs.io.max.bytes.per.second",
}
"""Kafka has these only as dynamic settings (DynamicConfig.Broker)."""


class KafkaSetting(NamedTuple):
    kind: str
    name: str
    type: str
    default: str | None
    mode: str
    internal: bool
    versions: tuple[str, ...]


def _read_kafka_settings() -> list[KafkaSetting]:
    settings = []
    for line in (Path(__file__).parent / "kafka_settings.tsv").read_text().splitlines():
        if line.startswith("#"):
            continue
        kind, name, type_, default, mode, internal, versions = line.split("\t")
        value = None if default == "null" else "" if default == "''" else default
        settings.append(
            KafkaSetting(kind, name, type_, value, mode, internal == "internal", tuple(versions.split(",")))
        )
    return settings


KAFKA_SETTINGS = _read_kafka_settings()


def test_every_setting_of_kafka_is_known() -> None:
    for kind, table in TABLES.items():
        known = {setting.name for setting in KAFKA_SETTINGS if setting.kind == kind}
        others = {
            name for name in set(table) - known if kind != "broker" or not name.startswith("pykbroker.")
        }
        assert others == (NOT_IN_CONFIGDEF if kind == "broker" else set())
        assert known - set(table) == set()


def test_recorded_settings_have_the_counts_that_kafka_describes() -> None:
    """DescribeConfigs lists 350 broker and 37 topic settings in Kafka 4.4.0, and 36 topic settings in 3.9.2."""
    listed = [setting for setting in KAFKA_SETTINGS if not setting.internal]
    assert len([f for f in listed if f.kind == "broker" and "4.4.0" in f.versions]) == 350
    assert len([f for f in listed if f.kind == "topic" and "4.4.0" in f.versions]) == 37
    assert len([f for f in KAFKA_SETTINGS if f.kind == "topic" and "3.9.2" in f.versions]) == 36


@pytest.mark.parametrize("kind", TABLES)
def test_rows_agree_with_kafka(kind: str) -> None:
    for setting in (setting for setting in KAFKA_SETTINGS if setting.kind == kind):
        row = TABLES[kind][setting.name]
        assert (row.type, row.internal) == (setting.type, setting.internal), setting
        assert row.kafka_default == setting.default, setting
        assert row.mode == setting.mode, setting


def test_only_the_listed_defaults_differ_from_kafkas() -> None:
    assert {
        row.name: row.default for row in BROKER.rows() if row.default != row.kafka_default
    } == CHANGED_DEFAULTS
    for table, changed in (TOPIC, ["max.decompressed.message.bytes"]), (GROUP, []):
        assert [row.name for row in table.rows() if row.default != row.kafka_default] == changed


def _all_rows() -> list[Setting]:
    return [row for table in (*TABLES.values(), PLUGIN_SETTINGS) for row in table.rows()]


def test_plugin_settings_are_described_as_sensitive() -> None:
    """Kafka describes them as unknown settings, whose values may be secrets."""
    for name in PLUGIN_SETTINGS:
        assert name not in BROKER
        [row] = BrokerConfig({name: "x"}).describe([name])
        assert (row.value, row.type_code, row.sensitive) == (None, 0, True)


def test_every_default_is_valid_and_canonical() -> None:
    for row in _all_rows():
        for default in (row.default, row.kafka_default):
            if default is not None and not (row.name == "broker.id" and default == "-1"):
                assert row.canonical(default) == default, row


def test_every_row_has_a_description_and_a_status() -> None:
    for row in _all_rows():
        assert row.doc.endswith("."), row
        assert row.doc[0].isupper() or row.doc[0] == "`", row
        assert len(row.doc) <= 120, row
        if row.handling == "ignored":
            assert row.reason in IGNORE_REASONS, row
        elif row.handling == "refused":
            assert row.reason in REFUSAL_REASONS, row
        else:
            assert row.handling == "used", row
            assert row.reason == "", row


def test_synonym_groups_contain_only_known_settings() -> None:
    for family in SYNONYM_GROUPS:
        assert all(member in BROKER for member in family)


def test_closest_name_suggests_only_similar_names() -> None:
    assert BROKER.closest_name("num.partitons") == "num.partitions"
    assert BROKER.closest_name("log.retention.mss") == "log.retention.ms"
    assert BROKER.closest_name("xyzzy") is None


def test_table_may_have_headings_and_blank_lines() -> None:
    text = """
# one
a.b | int 1 | >=0 | read-only | used
    A.

# two
c | string '' |  | read-only* | ignored:unsupported
    C.
"""
    table = Table(text)
    assert list(table) == ["a.b", "c"]
    assert table["a.b"].default == "1"
    assert table["c"].default == ""
    assert table["c"].internal
    assert table.get("d") is None
