"""In a cluster of pykbroker and Apache Kafka 3.9, a disk failure moves leadership to the other broker.

The tests are skipped if Java or the jars are missing.
"""

from __future__ import annotations

import shutil
from collections.abc import Mapping
from pathlib import Path

import pytest
import trio

from pykbroker_conformance.harness.fetched import Unavailable
from pykbroker_conformance.reference.kafka import ApacheKafkaWithZooKeeper
from tests.support.processes.mixed_cluster import force_controller, start_zookeeper
from tests.support.processes.process import ServerProcess, parse_address
from tests.support.processes.socket_client import SocketClient, batch
from tests.support.waiting import eventually
from tests.support.zk.process_ensemble import open_session
from wire.errors import ErrorCode
from wire.messages.create_topics import CreatableReplicaAssignment, CreatableTopic
from wire.messages.list_offsets import ListOffsetsPartition, ListOffsetsTopic
from wire.messages.metadata import MetadataRequestTopic
from wire.messages.produce import PartitionProduceData, TopicProduceData

resource = pytest.importorskip("resource", reason="Windows has no limit on file size")

OURS, THEIRS = 0, 1
Address = tuple[str, int]


class KafkaOnTwoDisks(ApacheKafkaWithZooKeeper):
    def _settings(self) -> dict[str, str]:
        return {**super()._settings(), "log.dirs": ",".join(map(str, self.disks))}

    @property
    def disks(self) -> list[Path]:
        return [self.data_dir / "one", self.data_dir / "two"]


def create_topic(address: Address, topic: str, *brokers: int) -> None:
    """Create a topic with one partition on these brokers. The first one is the leader."""
    assignment = CreatableReplicaAssignment(partition_index=0, broker_ids=list(brokers))
    wanted = CreatableTopic(name=topic, num_partitions=-1, replication_factor=-1, assignments=[assignment])
    with SocketClient(address) as client:

        def is_created() -> bool:
            code = client.call("CreateTopics", 5, topics=[wanted], timeout_ms=10_000).topics[0].error_code
            # Kafka writes /controller before it acts as the controller.
            assert code in (ErrorCode.NONE, ErrorCode.NOT_CONTROLLER)
            return code == ErrorCode.NONE

        eventually(is_created)


def leader_and_isr(address: Address, topic: str) -> tuple[int, set[int]]:
    """Return the leader and the ISR, according to this broker."""
    with SocketClient(address) as client:
        (found,) = client.call("Metadata", 7, topics=[MetadataRequestTopic(name=topic)]).topics
    return (
        (found.partitions[0].leader_id, set(found.partitions[0].isr_nodes))
        if found.partitions
        else (-1, set())
    )


def write(address: Address, topic: str) -> ErrorCode:
    data = TopicProduceData(name=topic, partition_data=[PartitionProduceData(index=0, records=batch(b"x"))])
    with SocketClient(address) as client:
        response = client.call("Produce", 9, acks=-1, timeout_ms=5000, topic_data=[data])
    return ErrorCode(response.responses[0].partition_responses[0].error_code)


def limit_file_size(broker: ServerProcess, size: int) -> None:
    """Set RLIMIT_FSIZE of a running broker."""
    _, most = resource.prlimit(broker.process.pid, resource.RLIMIT_FSIZE)
    resource.prlimit(broker.process.pid, resource.RLIMIT_FSIZE, (size, most))


def check_failover_from_pykbroker(
    ours: ServerProcess, addresses: Mapping[int, Address], controller: int
) -> None:
    topic = f"ours-{controller}"
    create_topic(addresses[controller], topic, OURS, THEIRS)
    eventually(lambda: write(addresses[OURS], topic) == ErrorCode.NONE)
    limit_file_size(ours, 0)
    assert write(addresses[OURS], topic) == ErrorCode.KAFKA_STORAGE_ERROR
    eventually(lambda: all(leader_and_isr(each, topic)[0] == THEIRS for each in addresses.values()))
    assert write(addresses[THEIRS], topic) == ErrorCode.NONE
    limit_file_size(ours, resource.RLIM_INFINITY)
    eventually(lambda: leader_and_isr(addresses[THEIRS], topic)[1] == {OURS, THEIRS})


@pytest.mark.slower
@pytest.mark.timeout(400)
def test_leadership_moves_away_from_a_failed_disk(tmp_path: Path) -> None:
    zookeeper = start_zookeeper(tmp_path)
    settings = {"zookeeper.session.timeout.ms": "18000", "auto.leader.rebalance.enable": "false"}
    theirs = KafkaOnTwoDisks(tmp_path / "theirs", settings | {"broker.id": str(THEIRS)}, zookeeper=zookeeper)
    ours = ServerProcess(tmp_path / "ours", settings=settings | {"zookeeper.connect": zookeeper.bootstrap})
    try:
        try:
            theirs.launch()
        except Unavailable as error:
            pytest.skip(str(error))
        ours.start()
        theirs.wait_ready()
        addresses = {OURS: ours.address, THEIRS: parse_address(theirs.bootstrap)}

        for controller in (THEIRS, OURS):
            force_controller(zookeeper, controller, {OURS: ours.process.pid, THEIRS: theirs.pid})
            check_failover_from_pykbroker(ours, addresses, controller)

        create_topic(addresses[OURS], "theirs", THEIRS, OURS)
        eventually(lambda: write(addresses[THEIRS], "theirs") == ErrorCode.NONE)
        disk = next(each for each in theirs.disks if (each / "theirs-0").exists())
        disk.rename(tmp_path / "gone")
        disk.write_text("no directory")
        eventually(lambda: leader_and_isr(addresses[OURS], "theirs")[0] == OURS)
        assert write(addresses[OURS], "theirs") == ErrorCode.NONE
    finally:
        ours.kill()
        theirs.close()
        zookeeper.kill()


async def wait_for_sessions_to_expire(zookeeper: ServerProcess) -> None:
    async with open_session(zookeeper.bootstrap) as store:
        while True:
            changed = trio.Event()
            registered, _ = await store.children("/brokers/ids", lambda _, changed=changed: changed.set())
            if not registered:
                break
            await changed.wait()


@pytest.mark.slower
@pytest.mark.timeout(400)
def test_kafka_broker_with_erased_disks_is_not_elected(tmp_path: Path) -> None:
    """Both replicas were offline, and the empty one returns first."""
    zookeeper = start_zookeeper(tmp_path)
    settings = {"zookeeper.session.timeout.ms": "6000", "auto.leader.rebalance.enable": "false"}
    theirs = KafkaOnTwoDisks(tmp_path / "theirs", settings | {"broker.id": str(THEIRS)}, zookeeper=zookeeper)
    shared = settings | {"zookeeper.connect": zookeeper.bootstrap}
    controller = ServerProcess(tmp_path / "controller", settings=shared | {"broker.id": "2"})
    ours = ServerProcess(tmp_path / "ours", settings=shared)
    try:
        controller.start()
        ours.start()
        try:
            theirs.launch()
        except Unavailable as error:
            pytest.skip(str(error))
        theirs.wait_ready()
        create_topic(controller.address, "t", THEIRS, OURS)
        eventually(lambda: write(parse_address(theirs.bootstrap), "t") == ErrorCode.NONE)
        eventually(lambda: leader_and_isr(controller.address, "t")[1] == {OURS, THEIRS})
        controller.kill()  # Otherwise the replica whose session expires first would leave the ISR.
        theirs.kill9()
        ours.kill()
        trio.run(wait_for_sessions_to_expire, zookeeper)
        controller.start()
        eventually(lambda: leader_and_isr(controller.address, "t") == (-1, {OURS, THEIRS}))
        for disk in theirs.disks:
            shutil.rmtree(disk)
        theirs.launch()
        theirs.wait_ready()
        ours.start()
        eventually(lambda: leader_and_isr(controller.address, "t") == (OURS, {OURS, THEIRS}))
        eventually(lambda: write(ours.address, "t") == ErrorCode.NONE)  # It may not know yet that it leads.
        with SocketClient(ours.address) as client:
            topic = ListOffsetsTopic(
                name="t", partitions=[ListOffsetsPartition(partition_index=0, timestamp=-1)]
            )
            response = client.call("ListOffsets", 7, replica_id=-1, topics=[topic])
        assert response.topics[0].partitions[0].offset == 2
    finally:
        ours.kill()
        controller.kill()
        theirs.close()
        zookeeper.kill()
