"""`pykbroker.testing.Broker`, used from test code as users do."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest
import trio
import trio.testing
from confluent_kafka import Consumer, Producer
from confluent_kafka.admin import (
    AclBinding,
    AclBindingFilter,
    AclOperation,
    AclPermissionType,
    AdminClient,
    ResourcePatternType,
    ResourceType,
)

from pykbroker.base.machine.network import SocketNetwork
from pykbroker.errors import ApiError, StartError
from pykbroker.testing import Broker
from pykbroker.testing.simulated.client import Client
from tests.support.waiting import DEADLINE_MS, DEADLINE_S
from wire.errors import ErrorCode
from wire.messages.join_group import JoinGroupRequestProtocol
from wire.messages.offset_commit import OffsetCommitRequestPartition, OffsetCommitRequestTopic


@pytest.fixture
def broker() -> Iterator[Broker]:
    with Broker() as running:
        yield running


def produce(broker: Broker, *values: bytes) -> None:
    """Produce to t-0 with a stock client."""
    producer = Producer({"bootstrap.servers": broker.bootstrap_servers})
    for value in values:
        producer.produce("t", value, partition=0)
    assert producer.flush(DEADLINE_S) == 0


def consume(broker: Broker, count: int) -> list[bytes | None]:
    """Consume `count` records in the group g, commit them and leave."""
    settings = {
        "bootstrap.servers": broker.bootstrap_servers,
        "group.id": "g",
        "auto.offset.reset": "earliest",
        "client.id": "reader",
    }
    consumer = Consumer(settings)
    try:
        consumer.subscribe(["t"])
        messages = consumer.consume(count, DEADLINE_S)
        assert [message.error() for message in messages] == [None] * count
        consumer.commit(asynchronous=False)
        return [message.value() for message in messages]
    finally:
        consumer.close()


def values(broker: Broker) -> list[bytes | None]:
    return [record.value for record in broker.records("t")]


@pytest.mark.filterwarnings("ignore:records.. read the topic missing")
def test_records_and_produce_interoperate_with_clients(broker: Broker) -> None:
    produce(broker, b"1", b"2")
    assert broker.produce("t", "3", None, key="k", headers={"h": b"x"}, timestamp_ms=5) == 2
    assert consume(broker, 4) == [b"1", b"2", b"3", None]
    last = broker.records("t")[-1]
    assert (last.offset, last.timestamp_ms, last.key, last.value, last.headers) == (
        3,
        5,
        b"k",
        None,
        (("h", b"x"),),
    )
    assert broker.records("missing") == []
    assert len(broker.find_mistakes()) == 1


def test_topics_and_groups_are_listed(broker: Broker) -> None:
    broker.create_topic("t", partitions=2, config={"cleanup.policy": "compact"})
    broker.produce("t", b"1", key=b"k", partition=0)
    consume(broker, 1)
    assert list(broker.topics) == ["t"]
    assert broker.topics["t"][1:] == (2, {"cleanup.policy": "compact"})
    assert broker.groups["g"].offsets == {("t", 0): 1}
    assert broker.groups["g"].state == "Empty"
    with pytest.raises(ApiError, match="exists") as refusal:
        broker.create_topic("t")
    # The traceback does not lead into the broker's internals.
    assert refusal.traceback[-1].path.name == "loop.py"


def test_records_and_wait_consumed_wait_and_time_out(broker: Broker) -> None:
    broker.create_topic("orders")
    with pytest.raises(
        TimeoutError, match=r"0 of 1 records are in t, which does not exist \(existing: orders\), after"
    ):
        broker.records("t", 1, timeout=0.01)
    with pytest.raises(TimeoutError, match=r"no such topic \(existing: orders\): topic t, group g"):
        broker.wait_consumed("t", "g", timeout=0.01)
    worker = threading.Thread(target=lambda: (produce(broker, b"1"), consume(broker, 1)))
    worker.start()
    assert [record.value for record in broker.records("t", 1, timeout=DEADLINE_S)] == [b"1"]
    broker.wait_consumed("t", "g", timeout=DEADLINE_S)
    worker.join()


def test_timeout_mentions_a_blocked_event_loop(broker: Broker) -> None:
    """A consumer that runs on the blocked loop cannot commit."""

    async def wait() -> None:
        for method, arguments in (
            (broker.records, ("t", 1)),
            (broker.wait_consumed, ("t", "g")),
            (broker.requests.wait, ()),
        ):
            with pytest.raises(TimeoutError, match=r"blocked this event loop: wait with .*to_thread"):
                method(*arguments, timeout=0.01)

    asyncio.run(wait())
    trio.run(wait)


@pytest.mark.slower
def test_aborted_and_open_transactions_are_left_out(broker: Broker) -> None:
    producer = Producer({"bootstrap.servers": broker.bootstrap_servers, "transactional.id": "x"})
    producer.init_transactions(DEADLINE_S)
    for value, end in ((b"1", producer.commit_transaction), (b"2", producer.abort_transaction), (b"3", None)):
        producer.begin_transaction()
        producer.produce("t", value)
        producer.flush(DEADLINE_S)
        if end is not None:
            end(DEADLINE_S)
    assert values(broker) == [b"1"]
    assert [record.value for record in broker.records("t", uncommitted=True)] == [b"1", b"2", b"3"]
    with pytest.raises(TimeoutError, match=r"1 of 2 records are in t.*; 2 more belong to open or aborted"):
        broker.records("t", 2, timeout=0)
    broker.faults.expire_transaction("x")
    broker.produce("t", b"4")
    assert values(broker) == [b"1", b"4"]


def test_clock_advance_applies_retention() -> None:
    with Broker({"log.retention.hours": "72"}) as broker:
        begin = broker.clock.now()
        produce(broker, b"old")
        broker.clock.advance(days=2)
        broker.produce("t", b"young")
        assert values(broker) == [b"old", b"young"]
        broker.clock.advance(days=3, hours=1)
        assert values(broker) == []
        assert (broker.clock.now() - begin).days == 5


def test_clock_advance_expires_groups_and_offsets(broker: Broker) -> None:
    produce(broker, b"1")
    consume(broker, 1)
    broker.clock.advance(days=6)
    assert list(broker.groups) == ["g"]
    broker.clock.advance(days=1, hours=1)
    assert broker.groups == {}


def test_clock_advance_runs_compaction(broker: Broker) -> None:
    config = {"cleanup.policy": "compact", "min.cleanable.dirty.ratio": "0", "segment.ms": "60000"}
    broker.create_topic("t", config=config)
    for value in b"1", b"2":
        broker.produce("t", value, key=b"k")
    broker.clock.advance(minutes=2)
    broker.produce("t", b"3", key=b"other")  # The active segment is not compacted.
    broker.clock.advance(minutes=1)
    assert values(broker) == [b"2", b"3"]


@pytest.mark.slower
def test_clear_resets_the_broker_and_keeps_clients(broker: Broker) -> None:
    producer = Producer({"bootstrap.servers": broker.bootstrap_servers})
    for _ in range(2):
        producer.produce("t", b"x")
        assert producer.flush(DEADLINE_S) == 0
        assert consume(broker, 1) == [b"x"]
        broker.clock.advance(days=1)
        broker.clear()
        assert (broker.topics, broker.groups) == ({}, {})


def test_clear_deletes_acls() -> None:
    everybody = {
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": "User:ANONYMOUS",
    }
    where = ResourceType.TOPIC, "t", ResourcePatternType.LITERAL
    who = "User:alice", "*", AclOperation.READ, AclPermissionType.ALLOW
    binding, wanted = AclBinding(*where, *who), AclBindingFilter(*where, *who)
    with Broker(everybody) as broker:
        admin = AdminClient({"bootstrap.servers": broker.bootstrap_servers})
        admin.create_acls([binding])[binding].result()
        assert admin.describe_acls(wanted).result() == [binding]
        broker.clear()
        assert admin.describe_acls(wanted).result() == []


def test_clear_restarts_a_broker_that_is_down(broker: Broker) -> None:
    broker.produce("t", "x")
    broker.faults.down()
    broker.clear()
    broker.produce("t", "y")
    assert values(broker) == [b"y"]


def test_data_dir_is_reopened(tmp_path: Path) -> None:
    for number in range(2):
        with Broker(data_dir=str(tmp_path)) as broker:
            produce(broker, b"x")
            assert len(broker.records("t")) == number + 1


def test_data_api_includes_acknowledged_records_that_wait_for_their_flush(tmp_path: Path) -> None:
    with Broker(data_dir=str(tmp_path)) as broker:
        broker.create_topic("t")
        broker.share(topics=["t"])
        producer = Producer({"bootstrap.servers": broker.bootstrap_servers, "acks": 1})

        def write(value: bytes) -> None:
            broker.faults.disk_slow(0.2)
            producer.produce("t", value)
            assert producer.flush(DEADLINE_S) == 0

        write(b"x")
        assert values(broker) == [b"x"]

        write(b"y")
        broker.clear()
        broker.produce("t", b"z")
        assert values(broker) == [b"z"]


def test_failed_start_reports_the_cause(broker: Broker) -> None:
    port = int(broker.bootstrap_servers.rpartition(":")[2])
    with pytest.raises(StartError, match="in use"):
        Broker(port=port)


def test_stop_leaks_nothing_and_rejects_later_calls() -> None:
    before = set(threading.enumerate())
    with Broker() as broker:
        pass
    assert set(threading.enumerate()) <= before  # An idle thread of an earlier test may have ended.
    broker.stop()
    with pytest.raises(trio.RunFinishedError, match="the broker has stopped"):
        _ = broker.topics


def test_calls_fail_while_the_broker_is_down(broker: Broker) -> None:
    broker.produce("t", "x")
    with broker.faults.down():
        for ask in (lambda: broker.records("t"), lambda: broker.produce("t", "x"), lambda: broker.groups):
            with pytest.raises(ValueError, match="the broker is down"):
                ask()
        for wait in (lambda: broker.records("t", 1, timeout=0), lambda: broker.wait_consumed("t", "g", 0)):
            with pytest.raises(TimeoutError, match="the broker is down"):
                wait()
    assert len(broker.records("t")) == 1


def test_kill_fails_a_pending_call(broker: Broker) -> None:
    """The killed broker's coordinators never respond, so the call must not wait for them."""
    supervisor = broker._supervisor

    async def never_responds(_: object) -> None:
        await trio.sleep_forever()

    async def pending_call() -> None:
        with pytest.raises(ValueError, match="the broker is down"):
            await supervisor.call(never_responds)

    async def killed_meanwhile() -> None:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(pending_call)
            await trio.testing.wait_all_tasks_blocked()
            await supervisor.kill()

    broker._call(killed_meanwhile, timeout=DEADLINE_S)
    broker.faults.restart()


def test_failed_restart_leaves_the_broker_down(broker: Broker) -> None:
    broker.produce("t", "x")
    full = broker.faults.disk_full()
    with pytest.raises(StartError, match="No space left on device"):
        broker.faults.restart()
    with pytest.raises(ValueError, match="the broker is down"):
        broker.records("t")
    full.remove()
    broker.faults.restart()
    assert len(broker.records("t")) == 1
    broker.faults.down()
    broker.faults.disk_full()
    broker.clear()
    broker.produce("t", "x")
    broker.faults.disk_full()
    with pytest.raises(StartError):
        broker.faults.power_cut()
    broker.clear()
    assert broker.topics == {}


def test_waiting_for_records_survives_a_restart(broker: Broker) -> None:
    with ThreadPoolExecutor() as threads:
        with broker.faults.down():
            waits = threads.submit(broker.records, "t", 1, timeout=DEADLINE_S)
            with pytest.raises(TimeoutError):  # This gives the other wait time to begin.
                waits.result(0.05)
        broker.produce("t", "x")
        assert len(waits.result()) == 1


@pytest.mark.parametrize("run", [asyncio.run, lambda main: trio.run(lambda: main)])
def test_broker_works_as_an_async_context_manager(run) -> None:
    async def main() -> None:
        async with Broker() as broker:
            broker.produce("t", b"x")
            assert values(broker) == [b"x"]

    run(main())


def test_fault_applies_and_requests_are_recorded(broker: Broker) -> None:
    fault = broker.faults.on("Produce", topic="t", times=1).fail("NOT_LEADER_OR_FOLLOWER")
    produce(broker, b"x")  # The client retries.
    assert fault.hits == 1
    assert [request.faults for request in broker.requests.of("Produce")] == [("fail",), ()]
    assert [record.value for record in broker.records("t")] == [b"x"]
    broker.faults.on().close_connection()
    broker.clear()
    assert (broker.faults.list(), len(broker.requests)) == ([], 0)


def test_settings_accept_python_values() -> None:
    with Broker({"num_partitions": 3, "auto.create.topics.enable": True, "broker.rack": None}) as broker:
        broker.produce("t", b"x")
        assert broker.topics["t"].partitions == 3
        broker.create_topic("u", config={"retention.ms": 1000, "cleanup.policy": ["compact", "delete"]})
        assert broker.topics["u"].config == {"retention.ms": "1000", "cleanup.policy": "compact,delete"}


def test_unknown_setting_warns() -> None:
    with pytest.warns(UserWarning, match=r"num\.partition is not a setting.*num\.partitions"):
        Broker({"num.partition": 3}).stop()


def test_delete_topic_removes_the_topic(broker: Broker) -> None:
    broker.produce("t", b"x")
    broker.delete_topic("t")
    assert broker.topics == {}
    with pytest.raises(ApiError):
        broker.delete_topic("t")


def test_produce_rejects_an_unserialized_value(broker: Broker) -> None:
    with pytest.raises(TypeError, match="bytes, str or None, not dict"):
        broker.produce("t", {"order": 1})


@pytest.mark.parametrize(
    ("given", "how", "said"),
    [
        ((), {}, "no value was given"),
        (("x",), {"headers": "source"}, "headers must be a dict or pairs"),
        (("x",), {"headers": {"source": 1}}, "json.dumps"),
        (("x",), {"partition": "0"}, "partition must be an integer, not '0'"),
        (("x",), {"timestamp_ms": 1.5}, "timestamp_ms must be an integer"),
    ],
)
def test_produce_rejects_invalid_arguments(
    broker: Broker, given: tuple[str, ...], how: dict[str, Any], said: str
) -> None:
    with pytest.raises(TypeError, match=said):
        broker.produce("t", *given, **how)


def test_produce_rejects_internal_topics(broker: Broker) -> None:
    with pytest.raises(ApiError, match="only the broker writes to it"):
        broker.produce("__consumer_offsets", "x", key="x")


def test_settings_must_be_a_dict() -> None:
    wrong: Any = ["num.partitions=3"]
    with pytest.raises(TypeError, match="settings must be a dict"):
        Broker(wrong)


@pytest.mark.slower
def test_wait_consumed_ignores_a_trailing_transaction_marker(broker: Broker) -> None:
    producer = Producer({"bootstrap.servers": broker.bootstrap_servers, "transactional.id": "shop"})
    producer.init_transactions(DEADLINE_S)
    producer.begin_transaction()
    producer.produce("t", b"paid")
    producer.commit_transaction(DEADLINE_S)
    with pytest.raises(TimeoutError, match="no such group"):
        broker.wait_consumed("t", "g", timeout=0.1)
    assert consume(broker, 1) == [b"paid"]
    broker.wait_consumed("t", "g", timeout=DEADLINE_S)


def test_renew_restarts_at_the_same_address(broker: Broker) -> None:
    address = broker.bootstrap_servers
    broker.produce("t", b"x")
    broker.stop()
    broker.renew()
    assert (broker.bootstrap_servers, broker.topics) == (address, {})
    produce(broker, b"y")
    assert values(broker) == [b"y"]


@pytest.mark.slower
def test_clock_advance_causes_no_duplicates(broker: Broker) -> None:
    """Offsets of a group with members never expire."""
    broker.create_topic("t", config={"retention.ms": -1})
    produce(broker, b"1", b"2")
    settings = {
        "bootstrap.servers": broker.bootstrap_servers,
        "group.id": "g",
        "auto.offset.reset": "earliest",
    }
    consumer = Consumer(settings | {"heartbeat.interval.ms": 100, "session.timeout.ms": DEADLINE_MS})
    try:
        consumer.subscribe(["t"])
        assert [message.value() for message in consumer.consume(2, DEADLINE_S)] == [b"1", b"2"]
        consumer.commit(asynchronous=False)
        broker.clock.advance(days=30)
        assert broker.groups["g"].offsets == {("t", 0): 2}
        broker.produce("t", b"3")
        assert [message.value() for message in consumer.consume(1, DEADLINE_S)] == [b"3"]
    finally:
        consumer.close()


@pytest.mark.slower
def test_transactional_producer_survives_clear(broker: Broker) -> None:
    producer = Producer({"bootstrap.servers": broker.bootstrap_servers, "transactional.id": "shop"})
    producer.init_transactions(DEADLINE_S)
    for number in range(3):
        producer.begin_transaction()
        producer.produce("t", b"%d" % number)
        producer.commit_transaction(DEADLINE_S)
        assert values(broker) == [b"%d" % number]
        broker.clear()


def test_stale_commit_is_rejected_after_clear(broker: Broker) -> None:
    """aiokafka sends such a commit after a rejected heartbeat, before it rejoins."""
    commit = {
        "group_id": "g",
        "topics": [OffsetCommitRequestTopic(name="t", partitions=[OffsetCommitRequestPartition()])],
    }
    host, port = broker.bootstrap_servers.split(":")

    async def main() -> None:
        broker.produce("t", b"x")
        async with await Client.connect(SocketNetwork(), host, int(port)) as client:
            joined: dict[str, object] = {"member_id": ""}

            async def join() -> None:
                while (await client.request("FindCoordinator", 3, key="g", key_type=0)).error_code:
                    pass
                protocols = [JoinGroupRequestProtocol(name="range", metadata=b"")]
                more = {
                    "session_timeout_ms": DEADLINE_MS,
                    "protocol_type": "consumer",
                    "protocols": protocols,
                }
                response = await client.request("JoinGroup", 3, group_id="g", member_id="", **more)
                joined.update(member_id=response.member_id, generation_id=response.generation_id)
                assert (await client.request("SyncGroup", 3, group_id="g", **joined)).error_code == 0

            async def error_of_commit() -> int:
                response = await client.request("OffsetCommit", 7, **commit)
                return int(response.topics[0].partitions[0].error_code)

            await join()
            await trio.to_thread.run_sync(broker.clear)
            broker.produce("t", b"y")
            assert await error_of_commit() == ErrorCode.UNKNOWN_MEMBER_ID
            await join()

    trio.run(main)


@pytest.mark.slower
def test_coordinator_failure_is_logged_once(caplog: pytest.LogCaptureFixture) -> None:
    """A client would retry forever without reporting it."""
    with Broker({"offsets.topic.replication.factor": 3}) as broker:
        consumer = Consumer({"bootstrap.servers": broker.bootstrap_servers, "group.id": "g"})
        consumer.subscribe(["t"])
        while len(broker.requests.of("FindCoordinator")) < 3:
            consumer.poll(0.1)
        consumer.close()
    logged = [
        record.getMessage() for record in caplog.records if "groups are unavailable" in record.getMessage()
    ]
    assert len(logged) == 1
    assert "offsets.topic.replication.factor" in logged[0]


def test_produce_splits_values_into_batches_and_writes_all_or_none(kafka_broker: Broker) -> None:
    kafka_broker.create_topic("t", config={"max.message.bytes": 1000})
    values = [bytes(size) for size in (*range(100), 900, 900)]
    assert kafka_broker.produce("t", value=None) == 0
    assert kafka_broker.produce("t", *values) == 1
    with pytest.raises(ApiError, match="MESSAGE_TOO_LARGE"):
        kafka_broker.produce("t", "small", bytes(1000))
    assert [each.value for each in kafka_broker.records("t")] == [None, *values]
