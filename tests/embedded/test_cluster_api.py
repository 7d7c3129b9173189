"""`Cluster` routes the test API to the responsible broker, and each of its brokers gives the same results."""

from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest
from confluent_kafka import Consumer, Producer

from pykbroker.errors import ApiError
from pykbroker.testing import Broker, BrokerDownError, Cluster
from pykbroker.testing.data.broker_lookup import Router
from pykbroker_conformance.frame import consumer_groups, groups, transactions
from pykbroker_conformance.frame.broker_info import BrokerInfo
from pykbroker_conformance.frame.kafka import Kafka
from pykbroker_conformance.frame.share_groups import ShareMember
from pykbroker_conformance.harness.process import free_port
from tests.support.waiting import DEADLINE_S
from wire.errors import ErrorCode


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    racks = {number: {"broker.rack": f"rack-{number}"} for number in range(3)}
    with Cluster(3, {"offsets.topic.num.partitions": 3}, broker_settings=racks) as cluster:
        yield cluster


@pytest.fixture
def kafka(cluster: Cluster) -> Iterator[Kafka]:
    with closing(Kafka(BrokerInfo(cluster.brokers[0].bootstrap_servers))) as kafka:
        yield kafka


def test_every_broker_reads_and_writes_all_partitions(cluster: Cluster) -> None:
    cluster.brokers[2].create_topic("spread", 3, replication_factor=1)
    assert len({cluster.leader("spread", index) for index in range(3)}) == 3
    for index in range(3):
        assert cluster.brokers[1].produce("spread", f"{index}", partition=index) == 0
    for each in (cluster, *cluster.brokers):
        assert [record.value for record in each.records("spread")] == [b"0", b"1", b"2"]
    with pytest.raises(ApiError, match="there is no partition spread-3"):
        cluster.produce("spread", "x", partition=3)
    cluster.brokers[1].delete_topic("spread")
    assert all("spread" not in each.topics for each in cluster.brokers)


@pytest.mark.filterwarnings("ignore:the group billing has committed orders without reading it")
def test_wait_consumed_counts_the_partitions_of_all_brokers(cluster: Cluster, kafka: Kafka) -> None:
    cluster.create_topic("orders", 3, replication_factor=1)
    topic, coordinator = kafka.wait_for_leaders("orders", 3), cluster.coordinator("billing")
    kafka.wait_coordinator("billing")
    assert groups.commit(kafka, "billing", topic, 0) == 0
    elsewhere = [index for index in range(3) if cluster.leader("orders", index) is not coordinator]
    for index in elsewhere:
        cluster.produce("orders", "unread", partition=index)
    for each in (cluster, *cluster.brokers):
        with pytest.raises(TimeoutError, match="2 offsets are not committed: topic orders, group billing"):
            each.wait_consumed("orders", "billing", timeout=0.1)
    for index in elsewhere:
        assert groups.commit(kafka, "billing", topic, 1, index) == 0
    for each in (cluster, *cluster.brokers):
        each.wait_consumed("orders", "billing", timeout=DEADLINE_S)
        assert sum(each.groups["billing"].offsets.values()) == 2


def test_records_include_a_transaction_that_was_just_committed(cluster: Cluster, kafka: Kafka) -> None:
    topic, producer = kafka.topic(replicas=3), transactions.transactional(kafka)
    producer.write(topic, b"committed")
    assert producer.end(True).error_code == 0
    assert [record.value for record in cluster.records(topic.name)] == [b"committed"]


@pytest.mark.parametrize("protocol", ["classic", "consumer"])
def test_wait_assigned_returns_the_partitions_of_each_member(cluster: Cluster, protocol: str) -> None:
    name = f"assigned-{protocol}"
    cluster.create_topic(name, 2)
    with pytest.raises(TimeoutError, match="there is no such group"):
        cluster.wait_assigned(name, timeout=0)
    settings = {"group.id": name, "client.id": "reader", "group.protocol": protocol}
    with closing(Consumer(cluster.client_settings() | settings)) as consumer:
        consumer.subscribe([name])
        while not consumer.assignment():
            consumer.poll(0.05)
        (member,) = cluster.wait_assigned(name, members=1, timeout=DEADLINE_S)
        assert (member.client_id, member.partitions) == ("reader", ((name, 0), (name, 1)))
        assert all(each.assignment(name) == [member] for each in cluster.brokers)
        with pytest.raises(TimeoutError, match="it is Stable, with 1 of 2 members and 2 partitions"):
            cluster.wait_assigned(name, members=2, timeout=0)


def test_share_group_has_an_assignment(cluster: Cluster, kafka: Kafka) -> None:
    topic = kafka.topic()
    member = ShareMember(kafka, kafka.group(), topic)
    assert member.join().error_code == 0
    member.settle({topic.id: [0]})
    assert [each.partitions for each in cluster.wait_assigned(member.group, timeout=DEADLINE_S)] == [
        ((topic.name, 0),)
    ]


@pytest.mark.parametrize("replicas", [1, 3])
def test_move_leader_keeps_the_records(cluster: Cluster, kafka: Kafka, replicas: int) -> None:
    name = f"moved-{replicas}"
    cluster.create_topic(name, replication_factor=replicas)
    cluster.produce(name, "before")
    first = cluster.leader(name)
    second = cluster.move_leader(name, timeout=DEADLINE_S)
    assert second is not first
    assert kafka.leader(name) == cluster.brokers.index(second)
    assert cluster.move_leader(name, to=first, timeout=DEADLINE_S) is cluster.leader(name) is first
    assert [record.value for record in cluster.records(name)] == [b"before"]


def test_move_coordinator_keeps_the_offsets(cluster: Cluster, kafka: Kafka) -> None:
    topic, group = kafka.topic(), kafka.group()
    assert groups.commit(kafka, group, topic, 5) == 0
    first = cluster.coordinator(group)
    second = cluster.move_coordinator(group, timeout=DEADLINE_S)
    assert second is not first
    assert kafka.coordinator(group) == cluster.brokers.index(second)
    assert cluster.groups[group].offsets == {(topic.name, 0): 5}
    with pytest.raises(TypeError, match="either a group or a transactional_id"):
        cluster.coordinator()


def test_request_fault_counts_across_brokers_and_spares_replication(cluster: Cluster, kafka: Kafka) -> None:
    cluster.create_topic("faulty", 3)
    topic = kafka.wait_for_leaders("faulty", 3)
    with cluster.faults.on("Fetch").fail("CORRUPT_MESSAGE") as fetches:
        with cluster.faults.on("Produce", times=2).fail("MESSAGE_TOO_LARGE"):
            codes = [kafka.produce(topic, b"x", partition=index).error_code for index in range(3)]
        assert codes == [ErrorCode.MESSAGE_TOO_LARGE, ErrorCode.MESSAGE_TOO_LARGE, 0]
        assert fetches.hits == 0


def test_faults_of_groups_producers_and_partitions_are_routed(cluster: Cluster, kafka: Kafka) -> None:
    topic = kafka.topic()
    for each in (cluster, *cluster.brokers):
        member = consumer_groups.joined(kafka, topic)
        each.faults.expire_session(member.group)
        assert member.heartbeat().error_code == ErrorCode.UNKNOWN_MEMBER_ID

        producer = transactions.transactional(kafka)
        each.faults.fence_producer(str(producer.transactional_id))
        assert producer.add_offsets(member.group) == ErrorCode.PRODUCER_FENCED

        each.produce(topic.name, "lost")
        each.faults.lose_records(topic.name)
        assert each.records(topic.name) == []


def test_brokers_have_their_own_settings(kafka: Kafka) -> None:
    assert {each.node_id: each.rack for each in kafka._metadata([]).brokers} == {
        n: f"rack-{n}" for n in range(3)
    }


def test_partition_without_a_running_leader_gives_no_result() -> None:
    ports = [free_port(), free_port()]
    with Cluster(2, ports=ports) as cluster:
        assert cluster.bootstrap_servers == ",".join(f"127.0.0.1:{port}" for port in ports)
        cluster.create_topic("t", replication_factor=1)
        cluster.produce("t", "x")
        leader = cluster.leader("t")
        with cluster.kill(leader):
            with pytest.raises(TimeoutError, match="leader of t-0"):
                cluster.records("t", timeout=0)
            with pytest.raises(TimeoutError):
                cluster.wait_consumed("t", "g", timeout=0)
            with pytest.raises(BrokerDownError):
                leader.records("t")
        cluster.faults.restart()
        assert len(cluster.records("t", timeout=DEADLINE_S)) == 1


def test_invalid_arguments_start_no_broker() -> None:
    with pytest.raises(ValueError, match="broker_settings names broker 3, but the IDs are 0 to 2"):
        Cluster(3, broker_settings={3: {}})
    with pytest.raises(ValueError, match="one port for each of the 3 brokers"):
        Cluster(3, ports=[0])


@pytest.mark.parametrize(
    ("partitioner", "setting"), [("murmur2", "murmur2_random"), ("crc32", "consistent_random")]
)
def test_partitioner_agrees_with_the_client(kafka_broker: Broker, partitioner: str, setting: str) -> None:
    keys = [f"key-{number}" for number in range(20)]
    for name in ("ours", "theirs"):
        kafka_broker.create_topic(name, 7)
    producer = Producer(kafka_broker.client_settings() | {"partitioner": setting})
    for key in keys:
        producer.produce("theirs", key=key)
        kafka_broker.produce("ours", None, key=key, partitioner=partitioner)
    assert producer.flush(DEADLINE_S) == 0
    ours, theirs = (
        {each.key: each.partition for each in kafka_broker.records(name)} for name in ("ours", "theirs")
    )
    assert ours == theirs
    with pytest.raises(ValueError, match="needs a key"):
        kafka_broker.produce("ours", "x", partitioner="murmur2")


@pytest.mark.filterwarnings("ignore:wait_consumed.. returned only because")
def test_waits_see_the_logs_of_a_reopened_data_directory(tmp_path: Path) -> None:
    with Broker(data_dir=str(tmp_path)) as broker:
        broker.produce("orders", "first", "second")
        broker.create_topic("empty")
    with Broker(data_dir=str(tmp_path)) as broker:
        assert len(broker.records("orders", count=2, timeout=0)) == 2
        broker.wait_consumed("empty", "billing", timeout=0)


@pytest.mark.kafka(brokers=3, settings={"num.partitions": 3})
def test_every_broker_shows_a_kill_a_restart_and_a_stop_at_once(kafka_cluster: Cluster) -> None:
    def assert_only(ids: set[int]) -> None:
        for image in [kafka_cluster.brokers[each]._server.metadata.image for each in ids]:
            assert set(image.brokers) == ids
            assert all(set(each.isr) == ids and each.leader in ids for each in image.topics["t"].partitions)
        assert kafka_cluster.isr("t") == sorted(ids)

    kafka_cluster.produce("t", "lost", "kept")
    kafka_cluster.faults.lose_records("t", before=1)
    for victim in kafka_cluster.replicas("t"):
        with kafka_cluster.kill(victim):
            assert_only({0, 1, 2} - {victim})
            assert [each.value for each in kafka_cluster.records("t")] == [b"kept"]
        assert_only({0, 1, 2})
    kafka_cluster.brokers[1].faults.restart()
    assert_only({0, 1, 2})
    kafka_cluster.brokers[2].stop()
    assert_only({0, 1})
    with pytest.raises(ValueError, match="an ID from 0 to 2, not 3"):
        kafka_cluster.kill(3)


@pytest.mark.kafka(brokers=2)
def test_cluster_records_requests_and_can_be_cleared(kafka_cluster: Cluster) -> None:
    fault = kafka_cluster.faults.on("Produce").delay(0)
    with closing(Kafka(BrokerInfo(kafka_cluster.brokers[0].bootstrap_servers))) as kafka:
        topic = kafka.topic()
        transactions.transactional(kafka).write(topic, b"open")
    assert len(kafka_cluster.requests.of("Produce")) == fault.hits > 0
    assert kafka_cluster.requests.of("Fetch") == []
    kafka_cluster.kill(0)
    kafka_cluster.produce("late", "x")
    assert (kafka_cluster.replicas("late"), kafka_cluster.isr("late")) == ([1, 0], [1])
    kafka_cluster.clear()
    assert [(each.id, each.leader_id(topic.name)) for each in kafka_cluster.brokers] == [(0, None), (1, None)]
    assert (kafka_cluster.topics, len(kafka_cluster.requests)) == ({}, 0)
    assert kafka_cluster.produce(topic.name, "x") == 0
    assert kafka_cluster.isr(topic.name) == [0, 1]


def test_clear_aborts_a_transaction_whose_coordinator_moves(monkeypatch: pytest.MonkeyPatch) -> None:
    with (
        Cluster(3, {"transaction.state.log.num.partitions": 1}) as cluster,
        closing(Kafka(BrokerInfo(cluster.brokers[0].bootstrap_servers))) as kafka,
    ):
        producer = transactions.transactional(kafka)
        producer.write(kafka.topic(), b"open")
        name = producer.transactional_id
        old, new = {0, 1, 2} - {kafka._metadata([]).controller_id}
        cluster.move_coordinator(transactional_id=name, to=old, timeout=DEADLINE_S)

        def outdated_leaders(router, topic):
            monkeypatch.undo()
            leaders = router.leaders(topic)
            cluster.move_coordinator(transactional_id=name, to=new, timeout=DEADLINE_S)
            return leaders

        monkeypatch.setattr(Router, "leaders", outdated_leaders)
        cluster.clear()
        assert cluster.coordinator(transactional_id=name).id == new
        with closing(Kafka(BrokerInfo(cluster.brokers[0].bootstrap_servers))) as uncached:
            producer.kafka = uncached
            assert producer.add_offsets("billing") == ErrorCode.PRODUCER_FENCED


def test_follower_is_selected_by_its_client_id(cluster: Cluster) -> None:
    cluster.produce("followed", "first")
    leader = cluster.leader("followed")
    client_id = f"broker-{(leader.id + 1) % 3}-pykbroker.internal-fetcher-0"
    with leader.faults.on("Fetch", client_id=client_id).delay(0) as fault:
        cluster.produce("followed", "second")
    assert fault.hits > 0
    assert len({each.client_id for each in leader.requests.of("Fetch", client_id=client_id)}) == 1


@pytest.mark.kafka(brokers=2)
def test_first_topic_after_a_kill_fails_with_advice(kafka_cluster: Cluster) -> None:
    kafka_cluster.kill(1)
    with pytest.raises(ApiError, match="Create a topic before you kill it"):
        kafka_cluster.produce("orders", "x")
