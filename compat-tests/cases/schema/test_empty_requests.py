"""Requests with empty arrays, and with null arrays where the schema allows them.

Two such requests are omitted, because Kafka never responds to them and no client sends them: AddPartitionsToTxn v4+
with no transactions and, in 3.9, OffsetFetch v8 and v9 with no groups.
"""

from __future__ import annotations

from typing import Any

from pykbroker_conformance.cases.schema.requests import APIS, BUILDERS, scene
from pykbroker_conformance.cases.schema.test_responses import check_response
from pykbroker_conformance.frame import ClusterChanges, Kafka, api_name, case, make
from pykbroker_conformance.frame.foreign_changes import CLUSTER_APIS
from wire.messages.add_partitions_to_txn import AddPartitionsToTxnRequest
from wire.messages.describe_delegation_token import DescribeDelegationTokenRequest
from wire.messages.describe_log_dirs import DescribeLogDirsRequest
from wire.messages.describe_user_scram_credentials import DescribeUserScramCredentialsRequest
from wire.messages.elect_leaders import ElectLeadersRequest
from wire.messages.list_partition_reassignments import ListPartitionReassignmentsRequest
from wire.messages.metadata import MetadataRequest
from wire.messages.offset_fetch import OffsetFetchRequest
from wire.schema import Array, Message

SOMETIMES_UNANSWERED = (AddPartitionsToTxnRequest, OffsetFetchRequest)
WITH_ARRAYS = tuple(
    api
    for api in APIS
    if any(isinstance(field.type, Array) for field in api.fields) and api not in SOMETIMES_UNANSWERED
)


def emptied(kafka: Kafka, api: Message, **changed: Any) -> Any:
    """Return the well-formed request with all top-level arrays empty, and then apply `changed`."""
    if api_name(api) in CLUSTER_APIS:
        kafka.require(ClusterChanges())
    values = BUILDERS[api_name(api)](scene(kafka))
    empty = {name: [] if isinstance(value, list) else value for name, value in values.items()}
    return make(api, {**empty, **changed})


@case(*WITH_ARRAYS, feature="empty arrays", why="Kafka's JSON message definitions")
def test_empty_arrays(kafka: Kafka, api: Message, version: int) -> None:
    """A request whose top-level arrays are empty gets a response that matches the schema of its version."""
    check_response(kafka.request(emptied(kafka, api), version))


@case(OffsetFetchRequest, versions="1-7", feature="empty arrays", why="Kafka's JSON message definitions")
def test_offset_fetch_without_topics(kafka: Kafka, version: int) -> None:
    """An OffsetFetch with an empty topic list gets a response that matches the schema of its version."""
    check_response(kafka.request(emptied(kafka, OffsetFetchRequest), version))


@case(MetadataRequest, versions="1+", feature="null arrays", why="KIP-4; MetadataRequest.json")
def test_metadata_of_all(kafka: Kafka) -> None:
    """A null topic list returns all topics, and an empty list returns none."""
    topic = scene(kafka).topic
    everything = kafka.request(emptied(kafka, MetadataRequest, topics=None))
    assert topic.name in {row.name for row in everything.topics}
    assert kafka.request(emptied(kafka, MetadataRequest)).topics == []


@case(DescribeLogDirsRequest, feature="null arrays", why="KIP-113; DescribeLogDirsRequest.json")
def test_log_dirs_of_all(kafka: Kafka) -> None:
    """A null topic list returns all topics that have a replica on the broker."""
    response = kafka.request(
        emptied(kafka, DescribeLogDirsRequest, topics=None), to=kafka.leader(scene(kafka).topic)
    )
    assert scene(kafka).topic.name in {row.name for found in response.results for row in found.topics}


@case(
    DescribeDelegationTokenRequest,
    DescribeUserScramCredentialsRequest,
    ListPartitionReassignmentsRequest,
    feature="null arrays",
    why="KIP-48, KIP-554, KIP-455; Kafka's JSON message definitions",
)
def test_null_list_selects_everything(kafka: Kafka, api: Message, version: int) -> None:
    """A request with a null list, which selects everything, gets a response that matches the schema of its version."""
    nulls = {field.name: None for field in api.fields if isinstance(field.type, Array)}
    check_response(kafka.request(emptied(kafka, api, **nulls), version))


@case(
    ElectLeadersRequest,
    feature="null arrays",
    why="KIP-460; ReplicationControlManager.electLeaders",
    needs=(ClusterChanges(),),
)
def test_election_of_all(kafka: Kafka, version: int) -> None:
    """ElectLeaders with null topic_partitions, which selects all partitions, succeeds."""
    response = kafka.request(emptied(kafka, ElectLeadersRequest, topic_partitions=None), version)
    check_response(response)
    assert response.error_code == 0


@case(OffsetFetchRequest, versions="2-7", feature="null arrays", why="KIP-88; OffsetFetchRequest.json")
def test_offsets_of_all_topics(kafka: Kafka) -> None:
    """A null topic list selects all committed offsets, so an unknown group returns no topics and no error."""
    response = kafka.request(emptied(kafka, OffsetFetchRequest, group_id=kafka.group(), topics=None))
    assert (response.error_code, response.topics) == (0, [])
