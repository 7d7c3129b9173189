"""The settings tables match the code and the docs: exactly the settings that the code reads are marked as used."""

from __future__ import annotations

import re

import pytest

from pykbroker.config.broker import SYNONYM_GROUPS
from pykbroker.config.setting import Table
from pykbroker.config.settings_document import page
from pykbroker.config.tables import BROKER
from pykbroker.config.topic import BROKER_WIDE_FIELDS, SYNONYMS, TOPIC
from pykbroker.config.topic_settings import TopicSettings
from tests.support.paths import ROOT

READ_WHILE_LOADING = {
    "authorizer.class.name",
    "broker.session.timeout.ms",
    "config.providers",
    "controller.listener.names",
    "listener.security.protocol.map",
    "listeners",
    "metadata.log.dir",
    "advertised.listeners",
    "log.dir",
    "log.dirs",
    "max.connections.per.ip.overrides",
    "node.id",
    "security.inter.broker.protocol",
    "controller.quorum.bootstrap.servers",
    "controller.quorum.voters",
}
"""Settings that the config package itself consumes, for listeners, paths, IDs, the authorizer and the metadata store."""

TIMES = ("session.timeout.ms", "heartbeat.interval.ms", "assignment.interval.ms")
RECORD_LIMITS = ("record.lock.duration.ms", "delivery.count.limit", "partition.max.record.locks")
BOUNDS = {
    "group.streams.max.standby.replicas",
    "group.streams.min.task.offset.interval.ms",
    *(
        f"group.{kind}.{bound}.{name}"
        for kind, names in (("consumer", TIMES), ("streams", TIMES), ("share", (*TIMES, *RECORD_LIMITS)))
        for bound in ("min", "max")
        for name in names
    ),
}
"""The bounds of group settings, which config/group.py checks."""

SET_OTHER_FIELDS = ("internal.segment.bytes", "message.timestamp.difference.max.ms")
"""Topic settings that have no field of their own in TopicSettings."""

ZOOKEEPER_PREFIX = "zookeeper."
"""The prefix of TLS settings that the code reads under one name for both listeners and ZooKeeper."""

_READ = re.compile(r'\.(?:integer|boolean|text|listing|number|integer_or_none|duration_ms)\(\s*"([a-z.]+)"')


def _code() -> str:
    files = (ROOT / "pykbroker").rglob("*.py")
    return "\n".join(file.read_text() for file in files if "config" not in file.relative_to(ROOT).parts)


def used(table: Table) -> list[str]:
    return [setting.name for setting in table.rows() if setting.handling == "used"]


def test_every_setting_that_the_code_reads_is_marked_as_used() -> None:
    # Other classes have methods with these names.
    read = {name for name in _READ.findall(_code()) if name in BROKER}
    assert read
    assert {name for name in read if BROKER[name].handling != "used"} == set()


@pytest.mark.slower
def test_every_setting_marked_as_used_is_read() -> None:
    """A setting that the code never reads would silently have no effect."""
    code = _code()
    topic_defaults = {*SYNONYMS.values(), *BROKER_WIDE_FIELDS.values()} | {
        member for family in SYNONYM_GROUPS for member in family
    }
    unread = [
        name
        for name in used(BROKER)
        if not any(f'"{each}"' in code for each in (name, name.removeprefix(ZOOKEEPER_PREFIX)))
        and name not in topic_defaults | READ_WHILE_LOADING | BOUNDS
    ]
    assert unread == []


def test_every_topic_setting_marked_as_used_is_read() -> None:
    code = _code()
    for name in used(TOPIC):
        field = name.replace(".", "_")
        if name not in SET_OTHER_FIELDS:
            assert field in TopicSettings.__dataclass_fields__, name
            assert f".{field}" in code or f'"{name}"' in code or name == "message.timestamp.type", name


def test_topic_setting_and_its_broker_synonym_have_the_same_status() -> None:
    for name, broker_name in SYNONYMS.items():
        assert TOPIC[name].handling == BROKER[broker_name].handling, name


def test_generated_settings_page_is_up_to_date() -> None:
    """Regenerate it with `python -m pykbroker.config.settings_document > docs/generated/settings.md`."""
    assert (ROOT / "docs" / "generated" / "settings.md").read_text() == page()
