"""A test can set a group's offsets, read its lag, wait for matching records, and produce with a schema."""

import json

import confluent_kafka
import pytest
from confluent_kafka import Consumer

from pykbroker.errors import ApiError
from pykbroker.testing import Broker, Cluster
from tests.support.share_consumers import count_fetching_members
from tests.support.waiting import eventually

ORDER = {"type": "record", "name": "Order", "fields": [{"name": "id", "type": "int"}]}


@pytest.fixture(params=[Broker, Cluster])
def kafka(request):
    with request.param() as running:
        yield running


@pytest.fixture
def broker():
    with Broker() as running:
        yield running


def test_offsets_are_set_without_a_consumer(kafka):
    kafka.create_topic("orders", 2)
    kafka.produce("orders", "a", "b", "c")
    kafka.produce("orders", "d", partition=1)
    assert kafka.lag("orders", "g") == 4
    kafka.set_offsets("orders", "g", 1)
    assert kafka.lag("orders", "g") == 2
    kafka.set_offsets("orders", "g", {0: 3})
    assert (kafka.lag("orders", "g"), kafka.groups["g"].offsets) == (0, {("orders", 0): 3, ("orders", 1): 1})


@pytest.mark.parametrize("protocol", ["classic", "consumer"])
def test_consumer_starts_at_the_offset_and_then_keeps_it_from_being_set(broker, protocol):
    broker.produce("orders", "a", "b")
    broker.set_offsets("orders", "g", 1)
    consumer = Consumer(broker.client_settings() | {"group.id": "g", "group.protocol": protocol})
    try:
        consumer.subscribe(["orders"])
        assert eventually(lambda: consumer.poll(0.1)).value() == b"b"
        with pytest.raises(ApiError, match="close its consumers"):
            broker.set_offsets("orders", "g", 0)
    finally:
        consumer.close()


@pytest.mark.skipif(
    not hasattr(confluent_kafka, "ShareConsumer"), reason="this version of the client has no share groups"
)
def test_offsets_of_a_share_group_are_rejected_with_the_reason(broker):
    broker.create_topic("orders")
    consumer = confluent_kafka.ShareConsumer(broker.client_settings() | {"group.id": "g"})
    try:
        consumer.subscribe(["orders"])
        eventually(lambda: consumer.poll(0.1) or count_fetching_members(broker))
    finally:
        consumer.close()
    with pytest.raises(ApiError, match="g is a share group"):
        broker.set_offsets("orders", "g", 0)


def test_missing_topic_or_partition_and_a_negative_offset_are_errors(broker):
    broker.create_topic("orders")
    for topic, offsets in ("typo", 0), ("orders", {1: 0}):
        with pytest.raises(ApiError, match="UNKNOWN_TOPIC_OR_PARTITION"):
            broker.set_offsets(topic, "g", offsets)
    with pytest.raises(ApiError, match="UNKNOWN_TOPIC_OR_PARTITION"):
        broker.lag("typo", "g")
    with pytest.raises(ValueError, match="at least 0"):
        broker.set_offsets("orders", "g", -1)
    assert not broker.groups


def test_where_waits_for_matching_records(kafka):
    def is_b(record):
        return record.value == b"b"

    kafka.produce("orders", "a")
    assert kafka.records("orders", 0, where=is_b) == []
    with pytest.raises(TimeoutError, match="0 of the 1 records in orders match"):
        kafka.records("orders", where=is_b, timeout=0.01)
    kafka.produce("orders", "b", "c", "b")
    assert [each.offset for each in kafka.records("orders", where=is_b)] == [1, 3]


def test_values_and_keys_are_encoded_with_their_schemas(kafka, tmp_path):
    (tmp_path / "order.avsc").write_text(json.dumps(ORDER))
    (tmp_path / "key.avsc").write_text('"string"')
    kafka.produce("orders", {"id": 7}, key="k", schema=tmp_path / "order.avsc")
    kafka.produce("orders", {"id": 8}, key="k", encoded=True, key_schema=tmp_path / "key.avsc")
    kafka.produce("orders", None, key="k", encoded=True)
    assert [(each.key, each.value) for each in kafka.records("orders")] == [
        (b"k", b"\0\0\0\0\1\x0e"),
        (b"\0\0\0\0\2\2k", b"\0\0\0\0\1\x10"),
        (b"\0\0\0\0\2\2k", None),
    ]
    [found] = kafka.records("orders", decoded=True, where=lambda record: record.value == {"id": 8})
    assert found.offset == 1
    with pytest.raises(ValueError, match="id"):
        kafka.produce("orders", {"id": 9}, {"id": "nine"}, encoded=True)
    assert len(kafka.records("orders")) == 3


def test_encoding_needs_a_schema(broker):
    with pytest.raises(ValueError, match="orders-value"):
        broker.produce("orders", {"id": 7}, encoded=True)
    with pytest.raises(ValueError, match=r"missing\.avsc"):
        broker.produce("orders", {"id": 7}, schema="missing.avsc")


def test_topic_with_tiered_storage_can_be_admitted(broker):
    tiered = {"remote.storage.enable": "true", "local.retention.ms": "1"}
    with pytest.raises(ApiError, match=r"pykbroker\.extra\.topic\.settings=remote\.storage\.enable"):
        broker.create_topic("orders", config=tiered)
    with Broker({"pykbroker.extra.topic.settings": "remote.storage.enable"}) as admitting:
        admitting.create_topic("orders", config=tiered)
        admitting.produce("orders", "a")
        admitting.clock.advance(hours=1)
        assert (admitting.topics["orders"].config, len(admitting.records("orders"))) == (tiered, 1)
