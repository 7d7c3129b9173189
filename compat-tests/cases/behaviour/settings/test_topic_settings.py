"""Each topic setting has its effect, whether it is set at creation, changed later, or inherited from the broker."""

from __future__ import annotations

from functools import partial

import pytest

from pykbroker_conformance.cases.behaviour.settings.effects import (
    EFFECTS,
    HOUR,
    OF_ONE_RELEASE,
    Effect,
    record,
)
from pykbroker_conformance.frame import Exclusive, Kafka, NotObservable, NotSupported, Topic, case, eventually
from pykbroker_conformance.frame.admin import (
    BROKER,
    CONFIG_APIS,
    DYNAMIC_DEFAULT_BROKER,
    TOPIC,
    TOPIC_CONFIG,
    entry,
    overridden,
    override,
    replace,
)
from pykbroker_conformance.frame.logs import CLEANER, FILLER, RETENTION, CompactedLog, SegmentedLog
from wire.messages.alter_configs import AlterConfigsRequest
from wire.messages.create_topics import CreateTopicsRequest
from wire.messages.fetch import FetchRequest
from wire.messages.incremental_alter_configs import IncrementalAlterConfigsRequest
from wire.messages.list_offsets import ListOffsetsRequest
from wire.messages.produce import ProduceRequest

ALSO = (*CONFIG_APIS, ProduceRequest, FetchRequest, ListOffsetsRequest)
IMMEDIATE = [name for name, effect in EFFECTS.items() if not effect.needs]

effect_case = partial(
    case, feature="effects of topic settings", versions="latest", why="TopicConfig; LogConfig", also=ALSO
)


@pytest.fixture
def effect(kafka: Kafka, name: str) -> Effect:
    if name in OF_ONE_RELEASE and OF_ONE_RELEASE[name].lack(kafka.broker_info):
        raise NotSupported(f"the broker does not describe {OF_ONE_RELEASE[name].name}")
    for need in EFFECTS[name].needs:
        if lack := need.lack(kafka.broker_info):
            raise NotObservable(lack)
    return EFFECTS[name]


def topic_in_use(kafka: Kafka, effect: Effect) -> Topic:
    topic = kafka.topic(**effect.base)
    assert kafka.produce(topic, record(age_ms=3 * HOUR)).error_code == 0
    return topic


def check_effect(kafka: Kafka, topic: Topic, name: str, source: int) -> None:
    def has_the_effect() -> bool:
        return EFFECTS[name].is_seen(kafka, topic)

    eventually(lambda: entry(kafka, TOPIC, topic.name, name).config_source == source)
    eventually(has_the_effect, every_s=0.05)


@pytest.mark.parametrize("name", EFFECTS)
@effect_case(CreateTopicsRequest, slow=True)
def test_setting_of_a_new_topic(kafka: Kafka, name: str, effect: Effect) -> None:
    """A setting in CreateTopics takes effect, and has the source TOPIC_CONFIG."""
    check_effect(kafka, kafka.topic(**effect.base, **{name: effect.value}), name, TOPIC_CONFIG)


@pytest.mark.parametrize("name", EFFECTS)
@effect_case(IncrementalAlterConfigsRequest)
def test_changed_setting(kafka: Kafka, name: str, effect: Effect) -> None:
    """A changed setting takes effect on a topic that already has records, and has the source TOPIC_CONFIG."""
    topic = topic_in_use(kafka, effect)
    override(kafka, TOPIC, topic.name, {name: effect.value})
    check_effect(kafka, topic, name, TOPIC_CONFIG)


@pytest.mark.parametrize("name", IMMEDIATE)
@effect_case(IncrementalAlterConfigsRequest)
def test_deleted_setting(kafka: Kafka, name: str, effect: Effect) -> None:
    """When a topic's setting is deleted, its effect ends."""
    topic = kafka.topic(**effect.base, **{name: effect.value})
    assert effect.is_seen(kafka, topic)
    override(kafka, TOPIC, topic.name, {name: None})
    eventually(lambda: not effect.is_seen(kafka, topic))


@pytest.mark.parametrize("name", EFFECTS)
@effect_case(
    IncrementalAlterConfigsRequest, why="KIP-226; DynamicLogConfig", needs=(Exclusive(),), profile="expiry"
)
def test_changed_broker_default(kafka: Kafka, name: str, effect: Effect) -> None:
    """A changed cluster-wide default takes effect on an existing topic, with the source DYNAMIC_DEFAULT_BROKER_CONFIG."""
    topic = topic_in_use(kafka, effect)
    with overridden(kafka, BROKER, "", effect.default_name, effect.value):
        check_effect(kafka, topic, name, DYNAMIC_DEFAULT_BROKER)


@effect_case(AlterConfigsRequest, versions="all")
def test_replaced_settings(kafka: Kafka) -> None:
    """AlterConfigs brings the listed setting into effect, and ends the effect of the one that it omits."""
    old, new = "max.message.bytes", "message.timestamp.type"
    topic = kafka.topic(**{old: EFFECTS[old].value})
    assert replace(kafka, TOPIC, topic.name, (new, EFFECTS[new].value)).error_code == 0
    eventually(lambda: [EFFECTS[name].is_seen(kafka, topic) for name in (old, new)] == [False, True])


@effect_case(IncrementalAlterConfigsRequest, needs=CLEANER)
def test_topic_becomes_compacted(kafka: Kafka) -> None:
    """After a change to cleanup.policy=compact, the earlier records are compacted, and those without a key are removed."""
    log = SegmentedLog(kafka, min_cleanable_dirty_ratio=0.001)
    for key, value in (b"a", b"1"), (None, b"2"), (b"b", b"3"), (b"a", b"4"), (FILLER, b""):
        log.append(log.record(key, value))
    override(kafka, TOPIC, log.topic.name, {"cleanup.policy": "compact"})
    eventually(lambda: [each.value for each in kafka.records(log.topic)] == [b"3", b"4", b""])


@effect_case(FetchRequest, why="KIP-58; LogCleanerManager.cleanableOffsets", needs=(*CLEANER, *RETENTION))
def test_compaction_lag_counts_from_the_timestamp(kafka: Kafka) -> None:
    """Records whose timestamps are older than min.compaction.lag.ms are compacted, even if they were just mirrored."""
    log = CompactedLog(kafka, min_compaction_lag_ms=HOUR)
    for age_ms in 3 * HOUR, 2 * HOUR:
        log.append(record(b"old", age_ms=age_ms))
    for _ in range(3):
        log.append(log.record(b"young", b""))
    eventually(lambda: [each.offset for each in kafka.records(log.topic)] == [1, 2, 3, 4])
