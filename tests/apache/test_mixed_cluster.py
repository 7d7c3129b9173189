"""One pykbroker and two Apache Kafka 3.9.2 brokers form a cluster, and each is leader, follower and controller.

Each controller also moves a replica away from pykbroker and deletes a topic, and all brokers share their ACLs. The test
is skipped if Java or the jars are missing.
"""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path

import pytest

from pykbroker.core.security.acls import ALLOW, LITERAL, PREFIXED
from pykbroker.core.security.operations import AclOperation, ResourceType
from pykbroker_conformance.frame.acls import EVERY_ACL
from pykbroker_conformance.harness.fetched import Unavailable
from pykbroker_conformance.reference.kafka import ApacheKafkaWithZooKeeper
from tests.support.processes.mixed_cluster import force_controller, start_zookeeper
from tests.support.processes.process import ServerProcess, parse_address
from tests.support.processes.socket_client import SocketClient, batch
from tests.support.waiting import eventually
from wire.errors import ErrorCode
from wire.messages.alter_partition_reassignments import ReassignablePartition, ReassignableTopic
from wire.messages.create_acls import AclCreation
from wire.messages.create_topics import CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig
from wire.messages.delete_acls import DeleteAclsFilter
from wire.messages.produce import PartitionProduceData, TopicProduceData

OURS, THEIRS = 0, (1, 2)
BROKERS = (OURS, *THEIRS)
ACL = {
    "resource_type": ResourceType.TOPIC,
    "host": "*",
    "operation": AclOperation.READ,
    "permission_type": ALLOW,
}


def create_topic(address: tuple[str, int], topic: str) -> None:
    """Create a topic in which each broker leads one partition, with min.insync.replicas=3."""
    wanted = CreatableTopic(
        name=topic,
        num_partitions=-1,
        replication_factor=-1,
        assignments=[
            CreatableReplicaAssignment(
                partition_index=each, broker_ids=[each, (each + 1) % 3, (each + 2) % 3]
            )
            for each in BROKERS
        ],
        configs=[CreatableTopicConfig(name="min.insync.replicas", value="3")],
    )

    def created() -> bool:
        with SocketClient(address) as client:
            response = client.call("CreateTopics", 5, topics=[wanted], timeout_ms=10_000)
            code = ErrorCode(response.topics[0].error_code)
            assert code in (ErrorCode.NONE, ErrorCode.NOT_CONTROLLER), code
            return code is ErrorCode.NONE

    eventually(created)


def write(address: tuple[str, int], topic: str, partition: int) -> None:
    """Produce one record with acks=all, retrying until it is acknowledged."""
    data = TopicProduceData(
        name=topic, partition_data=[PartitionProduceData(index=partition, records=batch(b"x"))]
    )

    def written() -> bool:
        with SocketClient(address) as client:
            response = client.call("Produce", 9, acks=-1, timeout_ms=5000, topic_data=[data])
            return not response.responses[0].partition_responses[0].error_code

    eventually(written)


def remove_replica_and_topic(address: tuple[str, int], topic: str, logs: Path) -> None:
    """Reassign a replica away from pykbroker, then delete the topic, and check pykbroker's log directory `logs`."""
    moved = ReassignablePartition(partition_index=1, replicas=list(THEIRS))
    with SocketClient(address) as client:
        topics = [ReassignableTopic(name=topic, partitions=[moved])]
        response = client.call("AlterPartitionReassignments", 0, topics=topics, timeout_ms=10_000)
        assert response.error_code == 0, response
        assert response.responses[0].partitions[0].error_code == 0
        eventually(lambda: not [*logs.glob(f"{topic}-1")])
        assert [*logs.glob(f"{topic}-0")]
        response = client.call("DeleteTopics", 5, topic_names=[topic], timeout_ms=5000)
        assert response.responses[0].error_code in (ErrorCode.NONE, ErrorCode.REQUEST_TIMED_OUT)
        eventually(lambda: not [*logs.glob(f"{topic}-[0-2]")])


def check_acls_are_shared(addresses: Mapping[int, tuple[str, int]]) -> None:
    """Create ACLs on each broker, check that all brokers have them, and delete them on another broker."""
    for creator in BROKERS:
        principal = f"User:of{creator}"
        rows = [
            AclCreation(**ACL, principal=principal, resource_pattern_type=form, resource_name=f"t-{creator}")
            for form in (LITERAL, PREFIXED)
        ]
        with SocketClient(addresses[creator]) as client:
            response = client.call("CreateAcls", 2, creations=rows)
            assert [each.error_code for each in response.results] == [0, 0], response

        def acl_count(broker: int, of: str = principal) -> int:
            with SocketClient(addresses[broker]) as client:
                return len(client.call("DescribeAcls", 2, **{**EVERY_ACL, "principal_filter": of}).resources)

        eventually(lambda count=acl_count: [count(each) for each in BROKERS] == [2, 2, 2])
        with SocketClient(addresses[(creator + 1) % 3]) as client:
            given = DeleteAclsFilter(**{**EVERY_ACL, "principal_filter": principal})
            (result,) = client.call("DeleteAcls", 2, filters=[given]).filter_results
            assert len(result.matching_acls) == 2
        eventually(lambda count=acl_count: [count(each) for each in BROKERS] == [0, 0, 0])


@pytest.mark.slower
@pytest.mark.timeout(400)
def test_each_broker_works_as_leader_follower_and_controller(tmp_path: Path) -> None:
    zookeeper = start_zookeeper(tmp_path)
    settings = {
        "zookeeper.session.timeout.ms": "18000",
        "authorizer.class.name": "kafka.security.authorizer.AclAuthorizer",
        "super.users": "User:ANONYMOUS",
    }
    kafkas = {
        n: ApacheKafkaWithZooKeeper(tmp_path / f"{n}", settings | {"broker.id": str(n)}, zookeeper=zookeeper)
        for n in THEIRS
    }
    ours = ServerProcess(tmp_path / "ours", settings=settings | {"zookeeper.connect": zookeeper.bootstrap})
    try:
        for kafka in kafkas.values():
            try:
                kafka.launch()
            except Unavailable as error:
                pytest.skip(str(error))
        ours.start()
        addresses = {OURS: ours.address}
        for number, kafka in kafkas.items():
            kafka.wait_ready()
            addresses[number] = parse_address(kafka.bootstrap)
        check_acls_are_shared(addresses)
        pids = {OURS: ours.process.pid} | {number: kafka.pid for number, kafka in kafkas.items()}
        for controller in BROKERS:
            force_controller(zookeeper, controller, pids)
            create_topic(addresses[controller], f"t{controller}")
            for leader in BROKERS:
                write(addresses[leader], f"t{controller}", leader)
            remove_replica_and_topic(addresses[controller], f"t{controller}", ours.data_dir / "log")
        assert ours.stop() == 0
    finally:
        ours.kill()
        for kafka in kafkas.values():
            kafka.close()
        zookeeper.kill()
