"""Every request between brokers is safe to repeat after it took effect and its response was lost.

Each scenario runs once for each of its APIs. In that run, every distinct request of the API loses its first response.
"""

from __future__ import annotations

from typing import Any

import pytest
import trio

from pykbroker.server.net.connection import ProtocolError
from pykbroker.server.peers.peer import Peer, Unreachable
from pykbroker.server.peers.request_chain import RequestChain
from tests.support.world.admin import TOPIC, alter_config, create_topic_on, elect_leader
from tests.support.world.client import new_topic
from tests.support.world.cluster import UNLIMITED_RETENTION, Cluster
from tests.support.world.decorators import on_cluster
from tests.support.world.share_member import ACCEPT, GROUP, MEMBER, RELEASE, ShareMember, configure_group
from tests.support.world.transactional import TRANSACTION, ClusterClient, TransactionalProducer
from wire.errors import ErrorCode
from wire.messages.create_partitions import CreatePartitionsTopic
from wire.messages.delete_records import DeleteRecordsPartition, DeleteRecordsTopic
from wire.messages.describe_share_group_offsets import DescribeShareGroupOffsetsRequestGroup

FORWARDED = "forwarded requests"
SETTINGS = UNLIMITED_RETENTION | {
    "offsets.topic.num.partitions": "1",
    "transaction.state.log.num.partitions": "1",
    "share.coordinator.state.topic.num.partitions": "1",
}


def replicas_of(cluster: Cluster, topic: str) -> set[int]:
    return {
        n for n, broker in cluster.brokers.items() if any(each.topic == topic for each in broker.replicas)
    }


async def move_leader(cluster: Cluster, topic: str, leader: int) -> None:
    await cluster.reassign(topic, leader, *cluster.others(leader))
    await elect_leader(cluster, topic)
    await cluster.wait_until(
        lambda: all(cluster.partition(topic, known_by=n).leader == leader for n in cluster.brokers)
    )


async def replication(cluster: Cluster) -> None:
    """A leader shuts down and returns after its records were deleted. A replica is removed, and the others crash."""
    third = cluster.controller
    first, second = cluster.others(third)
    await create_topic_on(cluster, "t", first, second, third)
    await cluster.produce("t", b"a")
    await cluster.stop(first)
    for value in b"b", b"c":
        await cluster.produce("t", value)
    topics = [DeleteRecordsTopic(name="t", partitions=[DeleteRecordsPartition(partition_index=0, offset=2)])]
    await cluster.request(second, "DeleteRecords", topics=topics, timeout_ms=10_000)
    await cluster.start(first)
    await cluster.wait_until_in_sync("t")
    await cluster.reassign("t", first, third)
    await cluster.wait_until(lambda: replicas_of(cluster, "t") == cluster.isr("t") == {first, third})
    cluster.kill(first)
    cluster.kill(third)
    await cluster.start(first, third)
    assert await cluster.produce("t", b"d") == 3
    assert await cluster.consume("t", 2) == [b"c", b"d"]


async def log_comparison(cluster: Cluster) -> None:
    """The last ISR member loses the record of the last leader epoch, which a stopped replica still has."""
    first, second = cluster.others(cluster.controller)
    await create_topic_on(cluster, "t", first, second)
    assert await alter_config(cluster, first, TOPIC, "t", "flush.messages", "1000") == 0
    await cluster.produce("t", b"a")
    await cluster.stop(first)
    await cluster.start(first)
    await cluster.wait_until(lambda: cluster.isr("t") == {first, second})
    await cluster.produce("t", b"b")
    await cluster.stop(second)
    await cluster.produce("t", b"lost")  # The stopped replica is no longer eligible.
    cluster.host(first).crash()
    cluster.kill(first)
    await cluster.start(first, second)
    await cluster.produce("t", b"c")
    assert await cluster.consume("t") == [b"a", b"b", b"c"]


async def forwarding(cluster: Cluster) -> None:
    """A client changes a topic through another broker than the controller."""
    broker = cluster.others(cluster.controller)[0]
    more = CreatePartitionsTopic(name="t", count=2, assignments=None)
    for api, version, fields, results, count in (
        ("CreateTopics", 7, {"topics": [new_topic("t", 1, 3)]}, "topics", 1),
        ("CreatePartitions", 3, {"topics": [more]}, "results", 2),
        ("DeleteTopics", 5, {"topic_names": ["t"]}, "responses", 0),
    ):
        (row,) = getattr(await cluster.request(broker, api, version, timeout_ms=30_000, **fields), results)
        # Never an error that denies the change.
        assert row.error_code in (ErrorCode.NONE, ErrorCode.NOT_CONTROLLER)
        await cluster.wait_until(lambda count=count: cluster.partition_counts("t") == {count})
    await cluster.wait_until(lambda: not replicas_of(cluster, "t"))


async def transactions(cluster: Cluster) -> None:
    """Producers of both protocols commit, abort and are fenced, with records and offsets on other brokers."""
    client = ClusterClient(cluster)
    first, second = cluster.others(await client.coordinator("id", TRANSACTION))
    await client.coordinator(GROUP, 0)
    await move_leader(cluster, "__consumer_offsets", second)
    await create_topic_on(cluster, "t", first)
    for number, legacy_protocol in enumerate((False, True)):
        producer = TransactionalProducer(cluster, "id", legacy_protocol)
        await producer.init_transactions()
        for offset, committed in enumerate((False, True, False), 10 * number):
            await producer.send("t", 0, b"%d" % offset)
            await producer.commit_offset(GROUP, "t", offset)
            await producer.end_transaction(committed)
        await producer.send("t", 0, b"fenced")
        assert await producer.group_offset(GROUP, "t") == 10 * number + 1
    await producer.init_transactions()
    await cluster.produce("t", b"end")
    assert [value for _, value in await client.read_committed("t")] == [b"1", b"11", b"end"]


async def sharing(cluster: Cluster) -> None:
    """A share group is used, described and deleted. Its state is on another broker than the group and the topic."""
    client = ClusterClient(cluster)
    coordinator = await client.coordinator(GROUP, 0)
    await create_topic_on(cluster, "t", coordinator)
    # Only a broker other than the controller sends CreateTopics for the state's topic.
    forwarder = cluster.others(cluster.controller)[0]
    await cluster.request(forwarder, "FindCoordinator", 6, key_type=2, coordinator_keys=[f"g:{'A' * 21}Q:0"])
    await cluster.wait_until_in_sync("__share_group_state")
    await move_leader(cluster, "__share_group_state", cluster.others(coordinator)[0])
    await configure_group(cluster)
    await cluster.produce("t", b"a", b"b", b"c")
    member = ShareMember(cluster)
    await member.join()
    await member.poll((0, 0, ACCEPT), (1, 1, RELEASE), (2, 2, ACCEPT))
    assert [offset for offset, _ in await member.poll((1, 1, ACCEPT))] == [1]

    async def request(api: str, code: Any, **fields: Any) -> Any:
        return await client.request_with_retries(lambda: client.coordinator(GROUP, 0), code, api, 1, **fields)

    response = await request(
        "DescribeShareGroupOffsets",
        lambda response: (
            response.groups[0].error_code or response.groups[0].topics[0].partitions[0].error_code
        ),
        groups=[DescribeShareGroupOffsetsRequestGroup(group_id=GROUP, topics=None)],
    )
    assert response.groups[0].topics[0].partitions[0].lag == 0
    await request(
        "ShareGroupHeartbeat",
        lambda response: response.error_code,
        group_id=GROUP,
        member_id=MEMBER,
        member_epoch=-1,
    )
    await request("DeleteGroups", lambda response: response.results[0].error_code, groups_names=[GROUP])
    await member.join()
    assert await member.poll() == [(0, 1), (1, 1), (2, 1)]


def run_with_losses(scenario: Any, lost_api: str) -> set[str]:
    """Return the APIs that the brokers used."""
    exchange, run_chain, used, lost = Peer._exchange, RequestChain.run, set(), set()

    def is_lost(request: Any, *route: str) -> bool:
        api = FORWARDED if isinstance(request, list) else type(request).__name__.removesuffix("Request")
        used.add(api)
        if api != lost_api or (key := (repr(request), *route)) in lost:
            return False
        lost.add(key)
        return True

    async def exchange_and_lose(peer: Peer, stream: Any, api: Any, request: Any) -> Any:
        response = await exchange(peer, stream, api, request)
        if is_lost(request, peer.client_id, peer.host):
            await trio.sleep(2)  # The cluster moves on before the sender notices.
            raise Unreachable("the response was lost")
        return response

    async def run_chain_and_lose(chain: Any, request: Any, next_request: Any) -> None:
        def receive(response: Any) -> Any:
            nonlocal request
            if is_lost(request, chain._client_id, chain._host):
                raise ProtocolError("the response was lost")
            request = next_request(response)
            return request

        await run_chain(chain, request, receive)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Peer, "_exchange", exchange_and_lose)
        patch.setattr(RequestChain, "run", run_chain_and_lose)
        on_cluster(SETTINGS, within_s=300)(scenario)()
    return used


APIS = {
    replication: (
        "LeaderAndIsr",
        "UpdateMetadata",
        "StopReplica",
        "ControlledShutdown",
        "AlterPartition",
        "Fetch",
        "ListOffsets",
    ),
    log_comparison: ("ListOffsets", "OffsetForLeaderEpoch"),
    forwarding: (FORWARDED, "ApiVersions", "LeaderAndIsr", "StopReplica"),
    transactions: ("AddPartitionsToTxn", "WriteTxnMarkers"),
    sharing: (
        "CreateTopics",
        "InitializeShareGroupState",
        "ReadShareGroupState",
        "WriteShareGroupState",
        "ReadShareGroupStateSummary",
        "DeleteShareGroupState",
    ),
}


@pytest.mark.slower(
    keep=[
        "replication-LeaderAndIsr",
        "replication-AlterPartition",
        "replication-Fetch",
        "log_comparison-OffsetForLeaderEpoch",
        "forwarding-forwarded requests",
        "transactions-WriteTxnMarkers",
        "sharing-WriteShareGroupState",
    ]
)
@pytest.mark.parametrize(("scenario", "api"), [(each, api) for each, apis in APIS.items() for api in apis])
def test_scenario_has_the_same_result_with_lost_responses(scenario: Any, api: str) -> None:
    used = run_with_losses(scenario, api)
    assert api in used
    assert used <= {each for apis in APIS.values() for each in apis}, "add the new API to APIS"
