"""Each race keeps its change incomplete until the broker's clock has advanced, and weakens no guarantee."""

import re
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager
from types import SimpleNamespace

import pytest
from confluent_kafka import Consumer, TopicPartition

from pykbroker.cli.common.server_options import with_emulation
from pykbroker.config.emulation import load_release, recordings
from pykbroker.config.loading import load
from pykbroker.races.catalog import CLIENT_RACES, MAX_EXPLAINED, Race, RaceHit, explain
from pykbroker.testing import Broker
from pykbroker_conformance.frame import admin, groups, polling, transactions
from pykbroker_conformance.frame.brokers import Topic
from pykbroker_conformance.frame.kafka import Kafka, produce_request
from pykbroker_conformance.frame.records import batch
from pykbroker_conformance.reference import race_probes
from tests.support.paths import ROOT
from tests.support.waiting import DEADLINE_S
from wire.errors import ErrorCode

DELAY_S = 10
SLOW = {"pykbroker.races.delay.ms": DELAY_S * 1000}
SETTINGS = {
    **race_probes.SETTINGS,
    **SLOW,
    "listeners": "PLAINTEXT://127.0.0.1:0,SASL_PLAINTEXT://127.0.0.1:0",
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
}
KRAFT = {"process.roles": "broker,controller"}


@contextmanager
def client_of(broker: Broker) -> Iterator[race_probes.Client]:
    """Yield a client for which every pause between two retries completes the broker's changes."""
    clock = SimpleNamespace(monotonic=time.monotonic, sleep=lambda _: broker.clock.advance(seconds=DELAY_S))
    kafka = race_probes.connect(broker.bootstrap_servers, f"127.0.0.1:{broker.listeners[-1].port}")
    with pytest.MonkeyPatch.context() as patch, closing(kafka):
        patch.setattr(polling, "time", clock)
        yield kafka


def commit_is_incomplete(kafka: Kafka) -> bool:
    is_stale = race_probes.transaction_markers(kafka)
    return is_stale is not None and is_stale()


@pytest.fixture
def broker() -> Iterator[Broker]:
    with Broker(SETTINGS, races=True) as broker:
        yield broker


@pytest.fixture
def kafka(broker: Broker) -> Iterator[race_probes.Client]:
    with client_of(broker) as kafka:
        yield kafka


@pytest.mark.parametrize("race", sorted(set(Race) - CLIENT_RACES))
def test_change_is_incomplete_until_the_delay_has_passed(race: Race, broker: Broker, kafka: Kafka) -> None:
    is_stale = race_probes.PROBES[race](kafka)
    assert is_stale is not None
    earlier = len(broker.race_hits)
    assert is_stale()
    assert race in {hit.race for hit in broker.race_hits[earlier:]}

    broker.clock.advance(seconds=DELAY_S)
    earlier = len(broker.race_hits)
    race_probes.wait_for_new_state(race, is_stale)
    if race is not Race.PATTERN_SUBSCRIPTION:
        assert broker.race_hits[earlier:] == []


@pytest.mark.slower
def test_without_races_no_probe_sees_the_old_state() -> None:
    with Broker(SETTINGS) as broker, client_of(broker) as kafka:
        counts = race_probes.count_races(kafka, attempts=1, busy_attempts=0)
    del counts[Race.PATTERN_SUBSCRIPTION]  # It waits for the group's assignment interval.
    assert {seen for seen, _ in counts.values()} == {0}
    assert broker.race_hits == []


@pytest.mark.slower
@pytest.mark.parametrize(("version", "mode"), [("3.9", "zookeeper"), ("4.4", "kraft")])
def test_emulation_has_only_the_races_of_its_release(version: str, mode: str) -> None:
    settings = SETTINGS | (KRAFT if mode == "kraft" else {}) | {"group.consumer.assignment.interval.ms": 0}
    with Broker(settings, emulate=version, races=True) as broker, client_of(broker) as kafka:
        counts = race_probes.count_races(kafka, attempts=1, busy_attempts=0)
    seen = {race for race, (hits, _) in counts.items() if hits}
    assert seen == load_release(version, mode).races
    assert (Race.TOPIC_RECREATION in seen, Race.DESCRIBED_CONFIG in seen) == (
        mode != "kraft",
        mode == "kraft",
    )


def test_every_race_has_a_probe_a_row_in_the_manual_and_was_seen_on_kafka() -> None:
    page = (ROOT / "docs" / "testing/races.md").read_text(encoding="utf-8")
    releases = [load_release(version, mode) for version, modes in recordings().items() for mode in modes]
    assert set(Race) - CLIENT_RACES == set(race_probes.PROBES)
    assert set(Race) == set(re.findall(r"^\| `([a-z-]+)` \|", page, re.M))
    assert set(Race) - CLIENT_RACES == {race for release in releases for race in release.races}


def test_leaders_are_not_ready_when_several_partitions_are_first_listed(broker: Broker, kafka: Kafka) -> None:
    admin.create(kafka, admin.new_topic("orders", 3))
    topic = Topic("orders", bytes(16), 3)
    broker.clock.advance(seconds=DELAY_S)
    assert admin.topic_row(kafka, "orders").error_code == 0
    assert race_probes.produce_error(kafka, topic) == ErrorCode.NOT_LEADER_OR_FOLLOWER
    broker.clock.advance(seconds=DELAY_S)
    assert race_probes.produce_error(kafka, topic) == 0


def test_consumer_at_latest_skips_a_record_until_it_has_a_position(broker: Broker, kafka: Kafka) -> None:
    topic, group = kafka.topic(), kafka.group()
    groups.committed(kafka, group, topic)
    broker.reset_races()
    broker.requests.clear()
    with closing(Consumer(broker.client_settings() | {"group.id": group})) as consumer:
        broker.clock.advance(seconds=DELAY_S)
        consumer.assign([TopicPartition(topic.name, 0)])
        broker.requests.wait("ListOffsets", timeout=DEADLINE_S)
        broker.produce(topic.name, "skipped")
        broker.clock.advance(seconds=DELAY_S)
        broker.requests.wait("Fetch", timeout=DEADLINE_S)
        broker.produce(topic.name, "received")
        assert consumer.consume(1, DEADLINE_S)[0].value() == b"received"
    assert broker.race_hits[-1][:2] == (Race.CONSUMER_POSITION, "ListOffsets")


@pytest.mark.parametrize("client_id", ["broker-42-trades", "broker-0-transactions"])
def test_client_with_a_name_like_a_broker_races(kafka: Kafka, client_id: str) -> None:
    response = race_probes.produce(kafka, race_probes.create(kafka), client_id=client_id)
    assert response.responses[0].partition_responses[0].error_code == ErrorCode.NOT_LEADER_OR_FOLLOWER


def test_successive_changes_become_visible_in_order(broker: Broker, kafka: Kafka) -> None:
    broker.create_topic("t", config={"retention.ms": 1000})
    seen = []
    for value in ("2000", "3000", None, None):
        if value is not None:
            assert admin.alter(kafka, admin.TOPIC, "t", ("retention.ms", admin.SET, value)).error_code == 0
        seen.append(admin.entry(kafka, admin.TOPIC, "t", "retention.ms").value)
        broker.clock.advance(seconds=DELAY_S / 2)
    assert seen == ["1000", "1000", "2000", "3000"]


def test_other_topics_of_a_request_are_not_affected(broker: Broker, kafka: Kafka) -> None:
    deleted = race_probes.delete(kafka)
    rows = admin.create(kafka, admin.new_topic(deleted), admin.new_topic("other"))
    assert {row.name: row.error_code for row in rows} == {deleted: ErrorCode.TOPIC_ALREADY_EXISTS, "other": 0}


def test_later_batch_does_not_overtake_a_rejected_one(broker: Broker, kafka: Kafka) -> None:
    producer, topic = transactions.idempotent(kafka), race_probes.create(kafka)

    def send(value: bytes, sequence: int) -> int:
        return int(producer.send(topic, value, sequence=sequence, version=9).error_code)

    assert send(b"first", 0) == ErrorCode.NOT_LEADER_OR_FOLLOWER
    broker.clock.advance(seconds=DELAY_S)
    assert [send(b"second", 1), send(b"first", 0), send(b"second", 1)] == [
        ErrorCode.NOT_LEADER_OR_FOLLOWER,
        0,
        0,
    ]
    assert [record.value for record in broker.records(topic.name)] == [b"first", b"second"]


def test_records_without_acknowledgment_are_not_lost(broker: Broker, kafka: Kafka) -> None:
    topic = race_probes.create(kafka)
    kafka.connection().send(produce_request(topic, batch(b"x"), acks=0), 9, expects_response=False)
    assert len(broker.records(topic.name, 1, timeout=DEADLINE_S)) == 1


def test_settings_that_protect_records_apply_at_once(broker: Broker, kafka: Kafka) -> None:
    topic = kafka.topic()
    changes = ("cleanup.policy", admin.SET, "compact"), ("max.message.bytes", admin.SET, "100")
    assert admin.alter(kafka, admin.TOPIC, topic.name, *changes).error_code == 0
    assert race_probes.produce_error(kafka, topic, bytes(1000)) == ErrorCode.INVALID_RECORD  # It has no key.


def test_incomplete_changes_survive_a_crash(broker: Broker, kafka: Kafka) -> None:
    assert commit_is_incomplete(kafka)
    created = race_probes.create(kafka)
    broker.faults.restart()
    broker.clock.advance(seconds=DELAY_S)
    assert created.name in broker.topics
    assert [record.value for record in broker.records(race_probes.shared_topic(kafka).name)] == [b"committed"]
    assert Race.TRANSACTION_MARKERS in {hit.race for hit in broker.race_hits}


def test_stable_offsets_are_never_outdated(broker: Broker, kafka: Kafka) -> None:
    topic, group, other = kafka.topic(), kafka.group(), kafka.group()
    producer = transactions.transactional(kafka)
    assert (producer.add_offsets(group), producer.commit_offset(group, topic, 7)) == (0, 0)
    assert producer.end(True).error_code == 0
    earlier = len(broker.race_hits)
    _, (row,) = groups.fetched(kafka, group, {topic: [0]}, require_stable=True)
    assert row.partitions[0].error_code == ErrorCode.UNSTABLE_OFFSET_COMMIT
    assert groups.committed(kafka, other, topic).committed_offset == -1
    assert broker.race_hits[earlier:] == []
    assert producer.add_offsets(group) == ErrorCode.CONCURRENT_TRANSACTIONS
    assert "CONCURRENT_TRANSACTIONS" in str(broker.race_hits[-1])


def test_methods_of_the_test_api_do_not_race(broker: Broker, kafka: Kafka) -> None:
    broker.create_topic("created")
    broker.produce("produced", "x")
    assert [admin.topic_row(kafka, name).error_code for name in ("created", "produced")] == [0, 0]
    broker.delete_topic("created")
    assert admin.create_one(kafka, "created").error_code == 0
    assert broker.race_hits == []

    assert commit_is_incomplete(kafka)
    with pytest.raises(TimeoutError, match=r"the transaction of txn-\S+ is not complete"):
        broker.records(race_probes.shared_topic(kafka).name, timeout=0)
    broker.clear()
    assert (broker.race_hits, kafka._metadata(None).topics[1:]) == ([], [])


def test_report_merges_hits_and_puts_retried_ones_last() -> None:
    offsets = RaceHit(Race.TRANSACTION_MARKERS, "OffsetFetch", "group billing", 2)
    loading = RaceHit(Race.COORDINATOR_LOADING, "JoinGroup", "group billing", 1)
    first, second = explain([offsets, offsets, loading])
    assert first == (
        "OffsetFetch for group billing came 2 ms after the transaction ended, before its markers were written. Kafka can"
        " return the previous offset here; wait for it, or use read_committed. (2 times)"
    )
    assert second.startswith("JoinGroup")
    many = [offsets._replace(subject=f"group {number}") for number in range(MAX_EXPLAINED + 3)]
    assert explain(many)[-1] == "... and 3 more"


def test_flag_sets_the_setting() -> None:
    assert load(sets=with_emulation([], "3.9", True)).config.boolean("pykbroker.races")
