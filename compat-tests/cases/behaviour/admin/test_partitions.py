"""ElectLeaders, AlterPartitionReassignments, ListPartitionReassignments, DescribeLogDirs, AlterReplicaLogDirs."""

from __future__ import annotations

from typing import Any

import pytest

from pykbroker_conformance.frame import Brokers, ClusterChanges, Kafka, Topic, case, eventually, make
from pykbroker_conformance.frame.admin import topic_row
from wire.errors import ErrorCode
from wire.messages.alter_partition_reassignments import AlterPartitionReassignmentsRequest
from wire.messages.alter_replica_log_dirs import AlterReplicaLogDirsRequest
from wire.messages.describe_log_dirs import DescribeLogDirsRequest
from wire.messages.elect_leaders import ElectLeadersRequest
from wire.messages.list_partition_reassignments import ListPartitionReassignmentsRequest

PREFERRED, UNCLEAN = 0, 1
ELECT, REASSIGN, DIRS = "elect leaders", "reassignments", "log dirs"

# --- elections


def elect(kafka: Kafka, topics: dict[str, list[int]] | None, kind: int = PREFERRED) -> Any:
    """Send ElectLeaders, for all partitions if `topics` is None."""
    rows = (
        None
        if topics is None
        else [{"topic": name, "partitions": indexes} for name, indexes in topics.items()]
    )
    values = {"election_type": kind, "topic_partitions": rows, "timeout_ms": 10_000}
    return kafka.request(make(ElectLeadersRequest, values))


def codes(response: Any) -> dict[tuple[str, int], int]:
    """Return the error code of each (topic, partition) in an ElectLeaders response."""
    return {
        (row.topic, each.partition_id): each.error_code
        for row in response.replica_election_results
        for each in row.partition_result
    }


@case(ElectLeadersRequest, feature=ELECT, why="KIP-183; ReplicationControlManager.electLeaders")
def test_not_needed(kafka: Kafka) -> None:
    """A preferred election returns ELECTION_NOT_NEEDED if the preferred replica is already the leader."""
    topic = kafka.topic(2)
    response = elect(kafka, {topic.name: [0, 1]})
    assert response.error_code == 0
    assert codes(response) == dict.fromkeys(
        [(topic.name, 0), (topic.name, 1)], int(ErrorCode.ELECTION_NOT_NEEDED)
    )


@case(ElectLeadersRequest, versions="1+", feature=ELECT, why="KIP-460")
def test_unclean_not_needed(kafka: Kafka) -> None:
    """An unclean election returns ELECTION_NOT_NEEDED if the partition has a leader."""
    topic = kafka.topic()
    response = elect(kafka, {topic.name: [0]}, UNCLEAN)
    assert codes(response) == {(topic.name, 0): ErrorCode.ELECTION_NOT_NEEDED}


@case(ElectLeadersRequest, feature=ELECT, why="ReplicationControlManager.electLeader")
def test_unknown_partitions(kafka: Kafka) -> None:
    """An unknown topic or partition returns UNKNOWN_TOPIC_OR_PARTITION without affecting the other partitions."""
    topic, unknown = kafka.topic(), kafka.name("topic")
    assert codes(elect(kafka, {topic.name: [0, 7], unknown: [0]})) == {
        (topic.name, 0): ErrorCode.ELECTION_NOT_NEEDED,
        (topic.name, 7): ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
        (unknown, 0): ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
    }


@pytest.mark.parametrize("kind", [PREFERRED, UNCLEAN], ids=["preferred", "unclean"])
@case(
    ElectLeadersRequest,
    versions="1+",
    feature=ELECT,
    why="KIP-183; KafkaAdminClient.electLeaders",
    needs=(ClusterChanges(),),
)
def test_all_partitions(kafka: Kafka, kind: int) -> None:
    """Null topic_partitions selects all partitions, and the response omits those that need no election."""
    topic = kafka.topic()
    response = elect(kafka, None, kind)
    assert response.error_code == 0
    assert (topic.name, 0) not in codes(response)


@case(ElectLeadersRequest, feature=ELECT, why="ReplicationControlManager.electLeaders")
def test_elect_nothing(kafka: Kafka) -> None:
    """Empty topic_partitions selects no partitions."""
    assert codes(elect(kafka, {})) == {}


@case(ElectLeadersRequest, versions="1+", feature=ELECT, why="KIP-460; ElectionType.valueOf", line="4.x")
def test_unknown_election(kafka: Kafka) -> None:
    """An unknown election type returns INVALID_REQUEST at the top level and for each partition."""
    topic = kafka.topic()
    response = elect(kafka, {topic.name: [0]}, 5)
    assert response.error_code == ErrorCode.INVALID_REQUEST
    assert codes(response) == {(topic.name, 0): ErrorCode.INVALID_REQUEST}


# --- reassignments


def reassign(kafka: Kafka, *partitions: tuple[str, int, list[int] | None], **options: Any) -> Any:
    """Send AlterPartitionReassignments. A replica list of None cancels the reassignment."""
    rows = [
        {"name": name, "partitions": [{"partition_index": index, "replicas": replicas}]}
        for name, index, replicas in partitions
    ]
    return kafka.request(
        make(AlterPartitionReassignmentsRequest, {"topics": rows, "timeout_ms": 10_000, **options})
    )


def reassigned(response: Any) -> dict[tuple[str, int], int]:
    """Return the error code of each (topic, partition) in the response."""
    assert response.error_code == 0
    return {
        (row.name, each.partition_index): each.error_code
        for row in response.responses
        for each in row.partitions
    }


@case(AlterPartitionReassignmentsRequest, feature=REASSIGN, why="KIP-455; cancelPartitionReassignment")
def test_cancel_nothing(kafka: Kafka) -> None:
    """Cancelling a reassignment that is not in progress returns NO_REASSIGNMENT_IN_PROGRESS."""
    topic = kafka.topic()
    response = reassigned(reassign(kafka, (topic.name, 0, None)))
    assert response == {(topic.name, 0): ErrorCode.NO_REASSIGNMENT_IN_PROGRESS}


@case(AlterPartitionReassignmentsRequest, feature=REASSIGN, why="KIP-455; changePartitionReassignment")
def test_reassign_to_current_replicas(kafka: Kafka) -> None:
    """Reassigning a partition to its current replicas succeeds, and the partition stays available."""
    topic = kafka.topic()
    replicas = list(topic_row(kafka, topic.name).partitions[0].replica_nodes)
    assert reassigned(reassign(kafka, (topic.name, 0, replicas))) == {(topic.name, 0): 0}
    assert kafka.offset(topic) == 0


@pytest.mark.parametrize("replicas", [[], [9999], [-1], "twice"], ids=str)
@case(
    AlterPartitionReassignmentsRequest,
    feature=REASSIGN,
    why="KIP-455; ReplicationControlManager.validateManualPartitionAssignment",
)
def test_invalid_assignment(kafka: Kafka, replicas: list[int] | str) -> None:
    """An empty replica list or an unknown or duplicate broker returns INVALID_REPLICA_ASSIGNMENT."""
    topic = kafka.topic()
    wanted = [min(kafka.nodes)] * 2 if replicas == "twice" else list(replicas)
    response = reassigned(reassign(kafka, (topic.name, 0, wanted)))
    assert response == {(topic.name, 0): ErrorCode.INVALID_REPLICA_ASSIGNMENT}


@case(AlterPartitionReassignmentsRequest, feature=REASSIGN, why="KIP-455")
def test_reassign_unknown(kafka: Kafka) -> None:
    """Reassigning an unknown topic or partition returns UNKNOWN_TOPIC_OR_PARTITION for that partition."""
    topic, unknown, node = kafka.topic(), kafka.name("topic"), min(kafka.nodes)
    response = reassign(kafka, (unknown, 0, [node]), (topic.name, 7, [node]))
    assert reassigned(response) == dict.fromkeys(
        [(unknown, 0), (topic.name, 7)], int(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
    )


@case(AlterPartitionReassignmentsRequest, feature=REASSIGN, why="KIP-455", line="4.x")
def test_cancel_unknown(kafka: Kafka) -> None:
    """Cancelling the reassignment of an unknown partition returns UNKNOWN_TOPIC_OR_PARTITION."""
    topic = kafka.topic()
    response = reassigned(reassign(kafka, (topic.name, 7, None)))
    assert response == {(topic.name, 7): ErrorCode.UNKNOWN_TOPIC_OR_PARTITION}


@case(AlterPartitionReassignmentsRequest, feature=REASSIGN, why="KIP-455")
def test_reassign_nothing(kafka: Kafka) -> None:
    """A request with no topics gets a response with no topics."""
    assert reassigned(reassign(kafka)) == {}


@case(AlterPartitionReassignmentsRequest, versions="1+", feature=REASSIGN, why="KIP-860")
def test_replication_factor_stays(kafka: Kafka) -> None:
    """With allow_replication_factor_change=false, keeping the factor succeeds and the response echoes the flag."""
    topic = kafka.topic()
    replicas = list(topic_row(kafka, topic.name).partitions[0].replica_nodes)
    response = reassign(kafka, (topic.name, 0, replicas), allow_replication_factor_change=False)
    assert reassigned(response) == {(topic.name, 0): 0}
    assert response.allow_replication_factor_change is False


@case(AlterPartitionReassignmentsRequest, versions="1+", feature=REASSIGN, why="KIP-860", needs=(Brokers(2),))
def test_replication_factor_may_not_change(kafka: Kafka) -> None:
    """With allow_replication_factor_change=false, changing the replication factor returns INVALID_REPLICATION_FACTOR."""
    topic = kafka.topic()
    nodes = sorted(kafka.nodes)[:2]
    response = reassign(kafka, (topic.name, 0, nodes), allow_replication_factor_change=False)
    assert reassigned(response) == {(topic.name, 0): ErrorCode.INVALID_REPLICATION_FACTOR}


@case(AlterPartitionReassignmentsRequest, feature=REASSIGN, why="KIP-455", needs=(Brokers(2),))
def test_move(kafka: Kafka) -> None:
    """A reassignment moves a partition and its records to another broker."""
    topic = kafka.topic()
    kafka.produce(topic, b"kept")
    here = topic_row(kafka, topic.name).partitions[0].leader_id
    there = min(node for node in kafka.nodes if node != here)
    assert reassigned(reassign(kafka, (topic.name, 0, [there]))) == {(topic.name, 0): 0}
    eventually(lambda: list(topic_row(kafka, topic.name).partitions[0].replica_nodes) == [there])
    eventually(lambda: kafka.offset(topic) == 1)


@pytest.mark.parametrize("which", ["all", "none", "unknown", "quiet"])
@case(ListPartitionReassignmentsRequest, feature=REASSIGN, why="KIP-455; listPartitionReassignments")
def test_list_without_ongoing_reassignments(kafka: Kafka, which: str) -> None:
    """Only ongoing reassignments are listed. Other partitions and unknown topics are omitted without an error."""
    topic = kafka.topic()
    names = {"all": None, "none": [], "unknown": [kafka.name("topic")], "quiet": [topic.name]}[which]
    rows = None if names is None else [{"name": name, "partition_indexes": [0]} for name in names]
    response = kafka.request(make(ListPartitionReassignmentsRequest, {"topics": rows, "timeout_ms": 10_000}))
    assert response.error_code == 0
    assert topic.name not in {row.name for row in response.topics}


# --- log dirs


def log_dirs(kafka: Kafka, topics: dict[str, list[int]] | None, *, to: int | None = None) -> list[Any]:
    rows = (
        None
        if topics is None
        else [{"topic": name, "partitions": indexes} for name, indexes in topics.items()]
    )
    response = kafka.request(make(DescribeLogDirsRequest, {"topics": rows}), to=to)
    assert response.error_code == 0
    return list(response.results)


def sizes(kafka: Kafka, topic: Topic, *indexes: int) -> dict[int, int]:
    """Return the size in bytes of each partition, as the leader of partition 0 reports it."""
    found = log_dirs(kafka, {topic.name: list(indexes)}, to=kafka.leader(topic))
    return {
        each.partition_index: each.partition_size
        for result in found
        for row in result.topics
        for each in row.partitions
    }


@case(DescribeLogDirsRequest, feature=DIRS, why="KIP-113; ReplicaManager.describeLogDirs")
def test_directories(kafka: Kafka) -> None:
    """With an empty topic list, each log directory is returned with its absolute path, no error and no topics."""
    results = log_dirs(kafka, {})
    assert results
    for result in results:
        assert (result.error_code, list(result.topics)) == (0, [])
        assert result.log_dir.startswith("/")


@case(DescribeLogDirsRequest, feature=DIRS, why="KIP-113; ReplicaManager.describeLogDirs")
def test_size(kafka: Kafka) -> None:
    """partition_size is the size of the partition's log in bytes."""
    topic = kafka.topic()
    assert sizes(kafka, topic, 0) == {0: 0}
    kafka.produce(topic, b"x" * 1000)
    assert 1000 < sizes(kafka, topic, 0)[0] < 1200


@case(DescribeLogDirsRequest, feature=DIRS, why="KIP-113; ReplicaManager.describeLogDirs")
def test_some_partitions(kafka: Kafka) -> None:
    """The response has only the requested partitions and omits unknown ones."""
    topic = kafka.topic(2)
    node = kafka.leader(topic, 1)
    found = log_dirs(kafka, {topic.name: [1, 9], kafka.name("topic"): [0]}, to=node)
    rows = [
        (row.name, [each.partition_index for each in row.partitions])
        for result in found
        for row in result.topics
    ]
    assert rows == [(topic.name, [1])]


@case(DescribeLogDirsRequest, feature=DIRS, why="KIP-113; ReplicaManager.describeLogDirs")
def test_all_topics(kafka: Kafka) -> None:
    """A null topic list returns all partitions on the broker."""
    topic = kafka.topic()
    found = log_dirs(kafka, None, to=kafka.leader(topic))
    assert topic.name in {row.name for result in found for row in result.topics}


@case(DescribeLogDirsRequest, feature=DIRS, why="KIP-113")
def test_not_moving(kafka: Kafka) -> None:
    """A replica that is not moving between log directories has offset_lag 0 and is not a future replica."""
    topic = kafka.topic()
    kafka.produce(topic, b"x")
    found = log_dirs(kafka, {topic.name: [0]}, to=kafka.leader(topic))
    (each,) = [each for result in found for row in result.topics for each in row.partitions]
    assert (each.offset_lag, each.is_future_key) == (0, False)


@case(DescribeLogDirsRequest, versions="4+", feature=DIRS, why="KIP-827")
def test_volume(kafka: Kafka) -> None:
    """Each log directory reports the total and usable bytes of its volume."""
    for result in log_dirs(kafka, {}):
        assert 0 <= result.usable_bytes <= result.total_bytes
        assert result.total_bytes > 0


def move(kafka: Kafka, path: str, topic: str, index: int, *, to: int | None) -> int:
    """Send AlterReplicaLogDirs for one partition and return its error code."""
    row = {"path": path, "topics": [{"name": topic, "partitions": [index]}]}
    (result,) = kafka.request(make(AlterReplicaLogDirsRequest, {"dirs": [row]}), to=to).results
    assert result.topic_name == topic
    (each,) = result.partitions
    assert each.partition_index == index
    return int(each.error_code)


@case(
    AlterReplicaLogDirsRequest,
    feature=DIRS,
    why="KIP-113; ReplicaManager.alterReplicaLogDirs",
    also=(DescribeLogDirsRequest,),
)
def test_move_to_current_directory(kafka: Kafka) -> None:
    """Moving a replica to its current log directory succeeds."""
    topic = kafka.topic()
    node = kafka.leader(topic)
    found = log_dirs(kafka, {topic.name: [0]}, to=node)
    (path,) = [result.log_dir for result in found if result.topics]
    assert move(kafka, path, topic.name, 0, to=node) == 0


@pytest.mark.parametrize("path", ["/no/such/directory", "relative", ""])
@case(AlterReplicaLogDirsRequest, feature=DIRS, why="KIP-113; ReplicaManager.alterReplicaLogDirs")
def test_move_to_unknown_directory(kafka: Kafka, path: str) -> None:
    """A path that is not a log directory of the broker returns LOG_DIR_NOT_FOUND, even for an unknown topic."""
    topic = kafka.topic()
    node = kafka.leader(topic)
    assert move(kafka, path, topic.name, 0, to=node) == ErrorCode.LOG_DIR_NOT_FOUND
    assert move(kafka, path, kafka.name("topic"), 0, to=node) == ErrorCode.LOG_DIR_NOT_FOUND


@case(
    AlterReplicaLogDirsRequest,
    feature=DIRS,
    why="KIP-113; ReplicaManager.alterReplicaLogDirs",
    also=(DescribeLogDirsRequest,),
)
def test_move_of_unknown(kafka: Kafka) -> None:
    """Moving a replica of an unknown topic or partition returns UNKNOWN_TOPIC_OR_PARTITION."""
    topic, node = kafka.topic(), kafka.home
    path = log_dirs(kafka, {}, to=node)[0].log_dir
    assert move(kafka, path, kafka.name("topic"), 0, to=node) == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    assert move(kafka, path, topic.name, 9, to=node) == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION


@case(AlterReplicaLogDirsRequest, feature=DIRS, why="KIP-113")
def test_move_nothing(kafka: Kafka) -> None:
    """A request with no directories gets a response with no results."""
    assert list(kafka.request(make(AlterReplicaLogDirsRequest, {"dirs": []})).results) == []
