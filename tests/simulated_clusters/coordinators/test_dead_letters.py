"""Share groups copy the records that they archive to their dead-letter topic (KIP-1191)."""

from __future__ import annotations

import errno

import pytest
import trio

from pykbroker.server.partitions.partition import Partition
from pykbroker.server.sharing.dead_letters import MAX_BATCH_BYTES, decode_contents
from pykbroker.testing.data.contents import StoredRecord, create_topic, ensure_topic, produce, records
from pykbroker.testing.simulated.client import Client
from tests.support.world.fault_injection import BrokerWithFaults, run_with_faults
from wire.messages.incremental_alter_configs import AlterableConfig, AlterConfigsResource
from wire.messages.share_acknowledge import AcknowledgementBatch, AcknowledgePartition, AcknowledgeTopic
from wire.messages.share_fetch import FetchPartition, FetchTopic
from wire.records.batch import Codec
from wire.records.markers import EndMarker, build_marker
from wire.records.record import Record, build_batch

ACCEPT, RELEASE, REJECT = 1, 2, 3
TOPIC, BROKER, GROUP = 2, 4, 32


async def configure(target: BrokerWithFaults, kind: int, name: str, **settings: str) -> None:
    configs = [AlterableConfig(name=key.replace("_", "."), value=value) for key, value in settings.items()]
    resource = AlterConfigsResource(resource_type=kind, resource_name=name, configs=configs)
    response = await target.request("IncrementalAlterConfigs", resources=[resource])
    assert response.responses[0].error_code == 0, response.responses[0].error_message


async def prepare(target: BrokerWithFaults, copies: str, *values: bytes) -> None:
    """Produce the values, and configure group "g" to read from the start with a delivery limit of 2."""
    await configure(target, BROKER, "", errors_deadletterqueue_auto_create_topics_enable="true")
    await configure(
        target,
        GROUP,
        "g",
        share_auto_offset_reset="earliest",
        share_delivery_count_limit="2",
        errors_deadletterqueue_topic_name="dlq.g",
        errors_deadletterqueue_copy_record_enable=copies,
    )
    await ensure_topic(target.broker, "orders")
    await produce(target.broker, "orders", values, b"k", (), 0, None)


async def fetch_and_acknowledge(client: Client, *rounds: list[int]) -> None:
    """Join the group, then fetch and acknowledge records once for each list of acknowledgement types."""
    await client.request("FindCoordinator", coordinator_keys=["g"])
    join = {"group_id": "g", "member_id": "m", "member_epoch": 0}
    response = await client.request("ShareGroupHeartbeat", 1, subscribed_topic_names=["orders"], **join)
    while not (response.assignment and response.assignment.topic_partitions):  # Kafka assigns them later.
        await trio.sleep(1)
        join["member_epoch"] = response.member_epoch
        response = await client.request("ShareGroupHeartbeat", 1, **join)
    topic_id = response.assignment.topic_partitions[0].topic_id
    rows = [FetchTopic(topic_id=topic_id, partitions=[FetchPartition(partition_index=0)])]
    limits = {"max_wait_ms": 500, "min_bytes": 1, "max_records": 9, "batch_size": 9}
    member = {"group_id": "g", "member_id": "m"}
    for number, types in enumerate(rounds):
        epoch = 2 * number
        response = await client.request(
            "ShareFetch", 2, topics=rows, share_session_epoch=epoch, **member, **limits
        )
        (acquired,) = response.responses[0].partitions[0].acquired_records
        batch = AcknowledgementBatch(
            first_offset=acquired.first_offset, last_offset=acquired.last_offset, acknowledge_types=types
        )
        partition = AcknowledgePartition(partition_index=0, acknowledgement_batches=[batch])
        topics = [AcknowledgeTopic(topic_id=topic_id, partitions=[partition])]
        response = await client.request(
            "ShareAcknowledge", 2, topics=topics, share_session_epoch=epoch + 1, **member
        )
        assert response.responses[0].partitions[0].error_code == 0


async def wait_for_dead_letters(target: BrokerWithFaults, count: int) -> list[StoredRecord]:
    with trio.fail_after(10):
        while len(found := await records(target.broker, "dlq.g", False)) < count:  # noqa: ASYNC110 - no event to wait for
            await trio.sleep(0.1)
    return found


@pytest.mark.parametrize("copies", ["true", "false"])
def test_rejected_and_overdelivered_records_become_dead_letters(copies: str) -> None:
    async def main(target: BrokerWithFaults) -> None:
        await prepare(target, copies, b"a", b"b", b"c")
        async with await target.connect("member") as client:
            await fetch_and_acknowledge(client, [REJECT, RELEASE, ACCEPT], [RELEASE])
        found = await wait_for_dead_letters(target, 2)
        headers = [
            {name.removeprefix("__dlq.errors."): value for name, value in each.headers or ()}
            for each in found
        ]
        origin = {"topic": b"orders", "partition": b"0", "group": b"g"}
        rejected, too_often = b"Offset rejected by client.", b"Offset delivery count exceeded the threshold."
        assert headers == [
            origin | {"offset": b"0", "delivery.count": b"1", "message": rejected},
            origin | {"offset": b"1", "delivery.count": b"2", "message": too_often},
        ]
        copied = [(b"k", b"a"), (b"k", b"b")]
        assert [(each.key, each.value) for each in found] == (
            copied if copies == "true" else [(None, None)] * 2
        )

    run_with_faults(main)


def test_oversized_dead_letter_has_only_its_position(caplog: pytest.LogCaptureFixture) -> None:
    async def main(target: BrokerWithFaults) -> None:
        settings = {"errors.deadletterqueue.group.enable": "true", "max.message.bytes": "1000"}
        await create_topic(target.broker, "dlq.g", 1, settings)
        await prepare(target, "true", b"x" * 300, b"x" * 2000, b"x" * 301, b"x" * 302)
        async with await target.connect("member") as client:
            await fetch_and_acknowledge(client, [REJECT])
        found = await wait_for_dead_letters(target, 4)
        assert [len(each.value or b"") for each in found] == [300, 0, 301, 302]
        assert dict(found[1].headers or ())["__dlq.errors.offset"] == b"1"
        assert "a record of orders-0 to the dead-letter topic dlq.g without its key and value" in caplog.text

    run_with_faults(main)


def test_rejected_dead_letter_does_not_block_others() -> None:
    """A compacted topic rejects the oversized record's position too, because that has no key."""

    async def main(target: BrokerWithFaults) -> None:
        settings = {"errors.deadletterqueue.group.enable": "true", "max.message.bytes": "1000"}
        await create_topic(target.broker, "dlq.g", 1, settings | {"cleanup.policy": "compact"})
        await prepare(target, "true", b"x" * 300, b"x" * 2000, b"x" * 301, b"x" * 302)
        async with await target.connect("member") as client:
            await fetch_and_acknowledge(client, [REJECT])
        assert [len(each.value or b"") for each in await wait_for_dead_letters(target, 3)] == [300, 301, 302]

    run_with_faults(main)


@pytest.mark.parametrize("problem", ["does not exist", "does not have errors.deadletterqueue.group.enable"])
def test_dead_letter_waits_until_its_topic_can_be_used(problem, caplog) -> None:
    async def main(target: BrokerWithFaults) -> None:
        await prepare(target, "true", b"a")
        await configure(target, BROKER, "", errors_deadletterqueue_auto_create_topics_enable="false")
        if problem != "does not exist":
            await create_topic(target.broker, "dlq.g", 1, {})
        async with await target.connect("member") as client:
            await fetch_and_acknowledge(client, [REJECT])
        await trio.sleep(20)
        assert "until it can write them to the dead-letter topic dlq.g" in caplog.text
        assert f"the topic {problem}" in caplog.text

        await ensure_topic(target.broker, "dlq.g")
        await configure(target, TOPIC, "dlq.g", errors_deadletterqueue_group_enable="true")
        assert [each.value for each in await wait_for_dead_letters(target, 1)] == [b"a"]

    run_with_faults(main)


def test_dead_letter_waits_until_its_original_can_be_read(monkeypatch, caplog) -> None:
    read = Partition.read
    failures = [OSError(errno.EMFILE, "Too many open files")]

    def read_or_fail(self, offset, max_bytes, *others, **named):
        if max_bytes == MAX_BATCH_BYTES and failures:
            raise failures.pop()
        return read(self, offset, max_bytes, *others, **named)

    async def main(target: BrokerWithFaults) -> None:
        await prepare(target, "true", b"a")
        monkeypatch.setattr(Partition, "read", read_or_fail)
        async with await target.connect("member") as client:
            await fetch_and_acknowledge(client, [REJECT])
        await trio.sleep(20)
        assert "the originals cannot be read" in caplog.text
        assert [each.value for each in await wait_for_dead_letters(target, 1)] == [b"a"]

    run_with_faults(main)


def test_emulated_kafka_archives_a_record_if_the_topic_accepts_no_dead_letters(caplog) -> None:
    async def main(target: BrokerWithFaults) -> None:
        await create_topic(target.broker, "dlq.g", 1, {})
        await prepare(target, "true", b"a")
        async with await target.connect("member") as client:
            await fetch_and_acknowledge(client, [REJECT])
        with trio.fail_after(10):
            while "group g is archiving records of orders-0 from offset 0" not in caplog.text:  # noqa: ASYNC110 - no event to wait for
                await trio.sleep(0.1)

    run_with_faults(main, settings={"pykbroker.emulate": "4.4"})


def test_nonadjacent_records_of_one_batch_become_dead_letters() -> None:
    async def main(target: BrokerWithFaults) -> None:
        await prepare(target, "true", b"a", b"b", b"c")
        async with await target.connect("member") as client:
            await fetch_and_acknowledge(client, [REJECT, ACCEPT, REJECT])
        assert [each.value for each in await wait_for_dead_letters(target, 2)] == [b"a", b"c"]

    run_with_faults(main)


def test_decode_contents_keeps_only_the_requested_offsets() -> None:
    """A batch can contain millions of records."""
    batch = build_batch([Record(0, 0, None, b"%d" % number, ()) for number in range(100)], codec=Codec.GZIP)
    assert decode_contents(batch, 7, 8) == {7: (None, b"7"), 8: (None, b"8")}


def test_transaction_marker_has_no_contents_to_copy() -> None:
    assert decode_contents(build_marker(EndMarker(True, 0), 7, 0, 1), 0, 0) == {}
