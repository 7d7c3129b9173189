"""Each request fault has its documented effect, and returns what Kafka returns in that state."""

from __future__ import annotations

from typing import Any

import pytest
import trio

from pykbroker.testing.fault_injection.faults import Faults
from pykbroker.testing.mistakes import KafkaTestWarning
from pykbroker.testing.requests import Requests
from tests.support.faults.sample_requests import error_codes
from tests.support.world.fault_injection import TOPICS, BrokerWithFaults, run_with_faults
from wire.errors import ErrorCode, WireError
from wire.messages.fetch import FetchPartition, FetchTopic
from wire.messages.metadata import MetadataRequestTopic
from wire.messages.offset_fetch import OffsetFetchRequestGroup
from wire.records.batch import read_header, verify_crc

NOT_LEADER = ErrorCode.NOT_LEADER_OR_FOLLOWER


def test_fail_returns_the_error_and_appends_nothing() -> None:
    async def main(target: BrokerWithFaults) -> None:
        fault = target.faults.on(api="Produce", topic="orders").fail("NOT_LEADER_OR_FOLLOWER")
        assert await target.produce("orders", "others") == {"others": 0, "orders": NOT_LEADER}
        assert (await target.high_watermark("orders"), await target.high_watermark("others")) == (0, 1)
        assert fault.hits == 1
        fault.remove()
        assert await target.produce("orders") == {"orders": 0}

    run_with_faults(main)


def test_requests_record_faults_and_errors() -> None:
    """This covers immediate and delayed responses, raised errors, and injected faults."""

    async def main(target: BrokerWithFaults) -> None:
        await target.produce("orders", "missing", "missing too")
        await target.request("FindCoordinator", 0, key="g")
        await target.request("Heartbeat", 0, group_id="g", generation_id=1, member_id="m")
        with target.faults.on("Produce").fail("NOT_LEADER_OR_FOLLOWER"):
            await target.produce("orders")
        reported = [(each.api, each.errors) for each in target.requests if each.api != "ApiVersions"]
        assert reported == [
            ("Produce", ("UNKNOWN_TOPIC_OR_PARTITION",)),
            ("FindCoordinator", ()),
            ("Heartbeat", ("UNKNOWN_MEMBER_ID",)),
            ("Produce", ("NOT_LEADER_OR_FOLLOWER",)),
        ]
        assert repr(target.requests[-1]).endswith(" orders-0 from test (fail): NOT_LEADER_OR_FOLLOWER>")

    run_with_faults(main)


def test_unknown_api_is_rejected() -> None:
    requests = Requests()
    for method in (requests.of, requests.wait, Faults(requests).on):
        with pytest.raises(
            ValueError, match=r"Prodcue is not an API of this broker; did you mean Produce\?$"
        ):
            method("Prodcue")
    with pytest.raises(
        TimeoutError, match=r"0 of 1 requests arrived within 0 s \(api=Produce, topic=orders\)"
    ):
        requests.wait("Produce", topic="orders", timeout=0)


def test_filters_select_requests_by_position_attributes_and_probability() -> None:
    async def main(target: BrokerWithFaults) -> None:
        async def failed(count: int) -> list[int]:
            error_codes = [(await target.produce("orders"))["orders"] for _ in range(count)]
            return [number for number, code in enumerate(error_codes, 1) if code]

        on = target.faults.on
        on("Produce", nth=3).fail("NOT_LEADER_OR_FOLLOWER")
        assert await failed(5) == [3]
        on("Produce", nth=2, times=2).fail("NOT_LEADER_OR_FOLLOWER")
        assert await failed(5) == [2, 3]
        on("Produce", client_id="another").fail("NOT_LEADER_OR_FOLLOWER")
        on("Produce", topic="others").fail("NOT_LEADER_OR_FOLLOWER")
        on("Produce", partition=1).fail("NOT_LEADER_OR_FOLLOWER")
        with pytest.warns(KafkaTestWarning, match="can never match"):
            on("Produce", group="g").fail("NOT_LEADER_OR_FOLLOWER")
        assert await failed(2) == []
        chosen = []
        for _ in range(2):
            with on("Produce", probability=0.3, seed=7).fail("NOT_LEADER_OR_FOLLOWER"):
                chosen.append(await failed(20))
        assert chosen[0] == chosen[1]
        assert 0 < len(chosen[0]) < 20

    run_with_faults(main)


def test_fail_after_appends_and_then_returns_the_error() -> None:
    async def main(target: BrokerWithFaults) -> None:
        target.faults.on("Produce", times=1).fail_after("REQUEST_TIMED_OUT")
        assert await target.produce("orders") == {"orders": ErrorCode.REQUEST_TIMED_OUT}
        assert await target.high_watermark("orders") == 1

    run_with_faults(main)


@pytest.mark.parametrize(
    ("version", "error", "reported"),
    [
        (6, "INVALID_REQUEST", (0, [42])),
        (12, "INVALID_REQUEST", (42, [42])),
        (13, "INVALID_REQUEST", (42, [])),
        (12, "NOT_LEADER_OR_FOLLOWER", (0, [6])),
        (18, "NOT_LEADER_OR_FOLLOWER", (0, [6])),
    ],
)
def test_fetch_error_is_placed_where_each_version_expects_it(
    version: int, error: str, reported: tuple[int, list[int]]
) -> None:
    async def main(target: BrokerWithFaults) -> None:
        target.faults.on("Fetch").fail(error)
        topics = [FetchTopic(topic="orders", topic_id=b"o" * 16, partitions=[FetchPartition()])]
        response = await target.request("Fetch", version, topics=topics)
        assert (
            response.error_code,
            [each.partitions[0].error_code for each in response.responses],
        ) == reported

    run_with_faults(main)


@pytest.mark.parametrize("version", [7, 9])
def test_offset_fetch_of_all_topics_reports_topic_errors(version: int) -> None:
    async def main(target: BrokerWithFaults) -> None:
        target.faults.on("OffsetFetch").fail("TOPIC_AUTHORIZATION_FAILED")
        groups = [OffsetFetchRequestGroup(group_id="readers", topics=None)]
        response = await target.request(
            "OffsetFetch", version, group_id="readers", topics=None, groups=groups
        )
        assert error_codes(response) - {0} == {ErrorCode.TOPIC_AUTHORIZATION_FAILED}

    run_with_faults(main)


def test_cluster_state_faults_return_kafkas_errors() -> None:
    async def main(target: BrokerWithFaults) -> None:
        on = target.faults.on
        with on(topic="orders").leader_unavailable():
            assert await target.produce("orders", "others") == {"orders": NOT_LEADER, "others": 0}
            found = await target.request(
                "Metadata", topics=[MetadataRequestTopic(name=each) for each in TOPICS]
            )
            orders, others = sorted(found.topics, key=lambda topic: topic.name != "orders")
            assert (orders.error_code, others.partitions[0].leader_id, len(found.brokers)) == (0, 0, 1)
            assert orders.partitions[0].error_code == ErrorCode.LEADER_NOT_AVAILABLE
            assert orders.partitions[0].leader_id == -1
        with on(topic="orders").unknown_topic():
            assert (await target.fetch("orders")).error_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
            found = await target.request("Metadata", topics=[MetadataRequestTopic(name="orders")])
            (topic,) = found.topics
            assert (topic.error_code, topic.topic_id) == (ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, bytes(16))
            found = await target.request(
                "Metadata", topics=[MetadataRequestTopic(name=None, topic_id=orders.topic_id)]
            )
            (topic,) = found.topics
            assert (topic.error_code, topic.topic_id) == (ErrorCode.UNKNOWN_TOPIC_ID, orders.topic_id)
        with on(topic="orders").topic_unauthorized():
            assert (await target.fetch("orders")).error_code == ErrorCode.TOPIC_AUTHORIZATION_FAILED
        with on().not_enough_replicas():
            assert await target.produce("orders") == {"orders": ErrorCode.NOT_ENOUGH_REPLICAS}
            assert await target.produce("orders", acks=1) == {"orders": 0}
        heartbeat = {"group_id": "g", "generation_id": 1, "member_id": "m"}
        with on(group="g").coordinator_unavailable():
            assert (await target.request("Heartbeat", **heartbeat)).error_code == ErrorCode.NOT_COORDINATOR
            found = await target.request("FindCoordinator", coordinator_keys=["g"])
            assert found.coordinators[0].error_code == ErrorCode.COORDINATOR_NOT_AVAILABLE
        with on(group="g").group_unauthorized():
            assert (
                await target.request("Heartbeat", **heartbeat)
            ).error_code == ErrorCode.GROUP_AUTHORIZATION_FAILED
        with on(group="g").coordinator_loading():
            found = await target.request("LeaveGroup", group_id="g")
            assert found.error_code == ErrorCode.COORDINATOR_LOAD_IN_PROGRESS
            assert (await target.request("Heartbeat", **heartbeat)).error_code == 0
            synced = await target.request("SyncGroup", **heartbeat)
            assert synced.error_code == ErrorCode.REBALANCE_IN_PROGRESS, (
                "the Java consumer throws on COORDINATOR_LOAD_IN_PROGRESS here"
            )
        assert target.faults.list() == []

    run_with_faults(main)


@pytest.mark.slower
def test_delay_faults_take_the_given_time() -> None:
    async def main(target: BrokerWithFaults) -> None:
        async def appended_after(seconds: float) -> int:
            """Start a Produce request, and return how many records it has appended after this time."""
            async with trio.open_nursery() as nursery:
                before = await target.high_watermark("orders")
                nursery.start_soon(target.produce, "orders")
                await trio.sleep(seconds)
                return await target.high_watermark("orders") - before

        on, start = target.faults.on, trio.current_time()
        with on("Produce").delay(3600):
            assert await appended_after(3599) == 0
        with on("Produce").delay_response(3600):
            assert await appended_after(1) == 1
        assert trio.current_time() - start == pytest.approx(7200)
        with on("Produce").trickle(10):
            assert await target.produce("orders") == {"orders": 0}
        assert trio.current_time() - start == pytest.approx(7210)
        held = on().hold()
        async with trio.open_nursery() as nursery:
            nursery.start_soon(target.produce, "orders")
            await trio.sleep(1000)
            assert len(target.requests.of("Produce")) == 4
            held.remove()
        assert await target.high_watermark("orders") == 4
        with on("Produce").throttle(250):
            response = await target.request("Produce", 9, acks=1)
            assert response.throttle_time_ms == 250

    run_with_faults(main)


def test_connection_faults_append_only_in_their_after_variants() -> None:
    async def main(target: BrokerWithFaults) -> None:
        async def is_disconnected() -> bool:
            try:
                await target.produce("orders")
            except trio.BrokenResourceError:
                return True
            return False

        on = target.faults.on
        for fault, appended in (
            (on("Produce").close_connection, 0),
            (on("Produce").close_connection_after, 1),
            (lambda: on("Produce").truncate_response(10), 1),
        ):
            before = await target.high_watermark("orders")
            with fault():
                assert await is_disconnected()
            assert await target.high_watermark("orders") - before == appended
        for silent, appended in ((on("Produce").blackhole, 0), (on("Produce").blackhole_after, 1)):
            before = await target.high_watermark("orders")
            with silent() as silenced, trio.move_on_after(60) as waited:
                await target.produce("orders")
            assert waited.cancelled_caught
            assert silenced.hits == 1
            assert await target.high_watermark("orders") - before == appended
        assert not await is_disconnected()

    run_with_faults(main)


def test_corrupt_breaks_the_crc_of_fetched_records_only() -> None:
    async def main(target: BrokerWithFaults) -> None:
        await target.produce("orders")
        good = bytes((await target.fetch("orders")).records)
        with target.faults.on(topic="orders").corrupt():
            bad = bytes((await target.fetch("orders")).records)
        assert len(good) == len(bad)
        verify_crc(good, read_header(good, 0))
        with pytest.raises(WireError):
            verify_crc(bad, read_header(bad, 0))
        assert bytes((await target.fetch("orders")).records) == good

    run_with_faults(main)


def test_faults_of_one_request_apply_together() -> None:
    async def main(target: BrokerWithFaults) -> None:
        start = trio.current_time()
        target.faults.on("Produce").delay(5)
        target.faults.on("Produce").fail("MESSAGE_TOO_LARGE")
        assert await target.produce("orders") == {"orders": ErrorCode.MESSAGE_TOO_LARGE}
        assert trio.current_time() - start == pytest.approx(5)
        (request,) = target.requests.of("Produce")
        assert request.faults == ("delay", "fail")

    run_with_faults(main)


def test_closed_connection_ends_the_other_faults(caplog: pytest.LogCaptureFixture) -> None:
    async def main(target: BrokerWithFaults) -> None:
        target.faults.on(topic="orders").unknown_topic()
        target.faults.on().trickle(1)
        target.faults.on().close_connection()
        for api, fields in (
            ("Metadata", {"topics": [MetadataRequestTopic(name="orders")]}),
            ("Heartbeat", {}),
        ):
            with pytest.raises(trio.BrokenResourceError):
                await target.request(api, **fields)
        with pytest.raises(trio.BrokenResourceError):
            await target.produce("orders", "others")

    run_with_faults(main)
    assert caplog.records == []


def test_invalid_arguments_are_rejected() -> None:
    faults = Faults(Requests())
    for filters in ({"api": "Prduce"}, {"nth": 0}, {"times": 0}, {"probability": 2.0}):
        with pytest.raises(ValueError, match=r"."):
            faults.on(**filters)
    wrong: Any
    for wrong in (
        {"nth": "3"},
        {"times": 2.5},
        {"probability": "1"},
        {"partition": "0"},
        {"topic": b"orders"},
    ):
        with pytest.raises(TypeError, match=f"{next(iter(wrong))} must be an? .*, not "):
            faults.on(**wrong)
    wrong = "1"
    with pytest.raises(TypeError, match="seconds must be a number, not '1'"):
        faults.on().delay(wrong)
    with pytest.raises(TypeError, match="seconds must be a number, not '1'"):
        faults.disk_slow(wrong)
    for error in ("NONE", "NO_SUCH_ERROR", "fail"):
        with pytest.raises(ValueError, match="not the name of a Kafka error"):
            faults.on().fail(error)
    assert faults.list() == []
