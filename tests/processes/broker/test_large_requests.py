"""A very large request does not block other clients.

The tests measure the event loop's CPU time during another client's round trip, so other load on the machine does not count.
"""

from __future__ import annotations

import select
import struct
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from tests.support.processes.process import ServerProcess
from tests.support.processes.socket_client import KEYS, SocketClient, framed, header, module_of, request
from tests.support.waiting import DEADLINE_MS, DEADLINE_S
from wire.messages.create_topics import CreatableTopic
from wire.runtime import uvarint

MANY = 100_000
MAX_STALL_S = 0.4
"""The bugs behind these tests took 2 to 5 s. Correct code takes up to 0.12 s, or 0.2 s with contended CPU caches."""


def large_request_fields(api: str) -> dict[str, Any]:
    """Return the fields of a request with very many elements, either identical or distinct."""
    messages = module_of(api)
    names = [f"n{number}" for number in range(MANY // 10)]
    partitions = range(MANY // 2)
    match api:
        case "DescribeGroups":
            return {"groups": [*names, *[""] * 10 * MANY]}
        case "DeleteGroups":
            return {"groups_names": [*names, *[""] * 10 * MANY]}
        case "FindCoordinator":
            return {"coordinator_keys": [*names, *[""] * 10 * MANY]}
        case "Metadata":
            topics = [messages.MetadataRequestTopic(name=name) for name in names]
            return {"topics": topics, "allow_auto_topic_creation": False}
        case "DeleteTopics":
            return {"topic_names": [*names, *[""] * 10 * MANY], "timeout_ms": 1000}
        case "DescribeConfigs":
            resource = messages.DescribeConfigsResource(
                resource_type=4, resource_name="0", configuration_keys=None
            )
            topics = [messages.DescribeConfigsResource(resource_type=2, resource_name=name) for name in names]
            return {"resources": [resource] * 8000 + topics, "include_synonyms": True}
        case "OffsetFetch":
            topic = messages.OffsetFetchRequestTopic(name="t", partition_indexes=list(partitions))
            return {"group_id": "g", "topics": [topic]}
        case "ListOffsets":
            rows = [
                messages.ListOffsetsPartition(partition_index=index, timestamp=-1) for index in partitions
            ]
            return {"topics": [messages.ListOffsetsTopic(name="t", partitions=rows)]}
        case "Produce":
            rows = [
                messages.PartitionProduceData(index=index, records=bytes(24)) for index in range(MANY // 2)
            ]
            return {"topic_data": [messages.TopicProduceData(name="t", partition_data=rows)], "acks": 1}
        case "OffsetCommit":
            rows = [messages.OffsetCommitRequestPartition(partition_index=0) for _ in partitions]
            return {"group_id": "g", "topics": [messages.OffsetCommitRequestTopic(name="t", partitions=rows)]}
        case "ElectLeaders":
            topic = messages.TopicPartitions(topic="t", partitions=[*range(3 * MANY)])
            return {"topic_partitions": [topic], "timeout_ms": 1000}
        case "AlterReplicaLogDirs":
            topic = messages.AlterReplicaLogDirTopic(name="t", partitions=[*range(3 * MANY)])
            return {"dirs": [messages.AlterReplicaLogDir(path="/nowhere", topics=[topic])]}
        case "Fetch":
            rows = [messages.FetchPartition(partition=index) for index in range(MANY // 2)]
            return {"topics": [messages.FetchTopic(topic="u", partitions=rows)], "max_wait_ms": 0}
    raise AssertionError(api)


VERSIONS = {
    "Produce": 9,
    "DescribeGroups": 5,
    "DeleteGroups": 2,
    "FindCoordinator": 4,
    "Metadata": 9,
    "DeleteTopics": 5,
    "DescribeConfigs": 4,
    "OffsetFetch": 5,
    "ListOffsets": 5,
    "OffsetCommit": 5,
    "ElectLeaders": 2,
    "AlterReplicaLogDirs": 2,
    "Fetch": 12,
}


def loop_cpu_s(shared_broker: ServerProcess) -> float:
    """Return the CPU time of the process's main thread, which runs the event loop."""
    pid = shared_broker.process.pid
    return int(Path(f"/proc/{pid}/task/{pid}/schedstat").read_text().split()[0]) / 1e9


def longest_stall_s(
    shared_broker: ServerProcess, other: SocketClient, is_finished: Callable[[], bool]
) -> float:
    """Return the most CPU time that the loop used during one round trip of another client."""
    longest, round_trips = 0.0, 0
    while not is_finished():
        before = loop_cpu_s(shared_broker)
        assert other.is_responsive()
        longest = max(longest, loop_cpu_s(shared_broker) - before)
        round_trips += 1
    assert round_trips > 1, "the large request finished before the other client could measure"
    return longest


def has_response(greedy: SocketClient) -> bool:
    """Wait briefly for the response, so that the other client's requests leave the broker some CPU time."""
    return bool(select.select([greedy.sock], [], [], 0.005)[0])


@pytest.fixture(scope="module")
def broker(shared_broker: ServerProcess) -> ServerProcess:
    """The shared broker, with a topic and a group coordinator."""
    with SocketClient(shared_broker.address) as client:
        client.create_topic("t")
        client.call("FindCoordinator", 0, key="g")
    return shared_broker


@pytest.mark.slower(
    keep=["Produce", "Metadata", "DescribeConfigs", "OffsetFetch", "ListOffsets", "OffsetCommit", "Fetch"]
)
@pytest.mark.parametrize("api", VERSIONS)
def test_large_request_does_not_block_other_clients(broker: ServerProcess, api: str) -> None:
    before = len(broker.warnings_and_errors())
    version = VERSIONS[api]
    frame = request(api, version, **large_request_fields(api))
    with SocketClient(broker.address) as greedy, SocketClient(broker.address) as other:
        greedy.sock.settimeout(DEADLINE_S)
        assert other.is_responsive()
        greedy.send(frame)
        longest = longest_stall_s(broker, other, lambda: has_response(greedy))
        assert greedy.read_frame()
    assert longest < MAX_STALL_S
    assert broker.warnings_and_errors()[before:] == []


def test_oversized_request_without_records_is_rejected(broker: ServerProcess) -> None:
    """Parsing could turn each of its bytes into an object."""
    with SocketClient(broker.address) as client:
        client.send(framed(header(KEYS["Metadata"], 1, 1) + struct.pack(">i", 3_000_000) + bytes(6_000_000)))
        assert client.is_closed_by_broker()


def test_produce_with_a_million_partitions_is_rejected(broker: ServerProcess) -> None:
    """Records may be large, but each partition becomes an object."""
    rows = struct.pack(">ii", 0, -1) * 1_000_000
    head = header(KEYS["Produce"], 7, 1) + struct.pack(">hhiih", -1, 1, 1000, 1, 1) + b"t"
    with SocketClient(broker.address) as client:
        client.send(framed(head + struct.pack(">i", 1_000_000) + rows))
        assert client.is_closed_by_broker()


def test_header_with_too_many_tagged_fields_is_rejected(broker: ServerProcess) -> None:
    """The header is parsed on the event loop, before any work can move to a thread."""
    count, tags = 100_000, bytearray()
    for number in range(count):
        tags += uvarint(number) + b"\0"
    few = (
        header(KEYS["Metadata"], 9, 1) + uvarint(100) + b"".join(uvarint(each) + b"\0" for each in range(100))
    )
    with SocketClient(broker.address) as client:
        client.send(framed(few + b"\1\0\0\0\0"))  # No topics, three flags and no tagged fields.
        assert client.read_frame()
        client.send(framed(header(KEYS["Metadata"], 9, 1) + uvarint(count) + tags))
        assert client.is_closed_by_broker()


@pytest.mark.parametrize(("topics", "partitions"), [(1, 1000), (300, 1)])
def test_creating_many_partitions_does_not_block_other_clients(
    broker: ServerProcess, topics: int, partitions: int
) -> None:
    wanted = [
        CreatableTopic(name=f"new-{topics}-{number}", num_partitions=partitions, replication_factor=1)
        for number in range(topics)
    ]
    with SocketClient(broker.address) as greedy, SocketClient(broker.address) as other:
        greedy.sock.settimeout(DEADLINE_S)
        assert other.is_responsive()
        greedy.send(request("CreateTopics", 5, topics=wanted, timeout_ms=DEADLINE_MS))
        longest = longest_stall_s(broker, other, lambda: has_response(greedy))
        response = greedy.read_response("CreateTopics", 5)
    assert {each.error_code for each in response.topics} == {0}
    assert longest < MAX_STALL_S
