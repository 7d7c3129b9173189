"""Brokers keep working while the voters change, and report what the change waits for."""

from __future__ import annotations

from contextlib import suppress

import pytest
import trio

from tests.support.scraping import get, scrape
from tests.support.world.controller_listener import listener_settings, sasl_settings
from tests.support.world.transactional import TransactionalProducer
from tests.support.world.voters import VotingCluster, on_voting_cluster
from wire.messages.describe_quorum import RequestPartitionData, RequestTopicData
from zk.errors import ConnectionLoss

METRICS = {"pykbroker.metrics.listen": "b{id}:9308"}
PENDING = "pykbroker_quorum_voter_change_pending"


async def describe_quorum(nodes: VotingCluster, node: int):
    topic = RequestTopicData(topic_name="__cluster_metadata", partitions=[RequestPartitionData()])
    return await nodes.request(node, "DescribeQuorum", topics=[topic])


async def pending_samples(nodes: VotingCluster, node: int):
    samples = (await scrape(nodes.network, f"b{node}")).samples[PENDING]
    return [(dict(labels), value) for labels, value in samples.items()]


async def change_voters(nodes: VotingCluster, *ids: int) -> None:
    """Follow the manual: start the new nodes, and then edit the files of the others."""
    new = [each for each in ids if each not in nodes.alive]
    nodes.edit_voters(ids, on=new)
    await nodes.start(*new)
    nodes.edit_voters(ids, on=ids)
    await nodes.wait_for_voters(*ids)


async def elect_one_of(nodes: VotingCluster, *candidates: int) -> None:
    await trio.sleep(3)
    while (leader := nodes.quorum_leader) not in candidates:
        nodes.isolate(leader)
        await trio.sleep(4)
        nodes.heal()
        await trio.sleep(10)


@on_voting_cluster(METRICS)
async def test_every_broker_reports_a_change_that_is_pending_on_one_follower(nodes: VotingCluster) -> None:
    await nodes.wait_for_voters(0, 1, 2)
    follower = nodes.others(nodes.quorum_leader)[0]
    nodes.edit_voters((0, 1, 2, 3), on=[follower])
    await trio.sleep(3)
    for node in 0, 1, 2:
        partition = (await describe_quorum(nodes, node)).topics[0].partitions[0]
        assert partition.error_code == 0
        assert [each.replica_id for each in partition.current_voters] == [0, 1, 2]
        assert "from 0,1,2 to 0,1,2,3 is pending" in partition.error_message
        assert "node 3 does not respond at b3:9093" in partition.error_message
        health = await get(nodes.network, f"b{node}", "/health")
        assert (health.status, health.text.splitlines()[1:]) == (200, [partition.error_message])
    waiting_for = ",".join(map(str, [*sorted(nodes.others(follower)), 3]))
    labels = {"voters": "0,1,2", "pending_voters": "0,1,2,3", "waiting_for": waiting_for}
    assert await pending_samples(nodes, follower) == [(labels, 1)]

    await change_voters(nodes, 0, 1, 2, 3)
    await trio.sleep(2)
    labels = {"voters": "0,1,2,3", "pending_voters": "", "waiting_for": ""}
    assert await pending_samples(nodes, follower) == [(labels, 0)]
    assert len((await get(nodes.network, f"b{follower}", "/health")).text.splitlines()) == 1


@on_voting_cluster(METRICS)
async def test_pending_change_is_reported_without_a_quorum(nodes: VotingCluster) -> None:
    nodes.kill(1)
    nodes.kill(2)
    nodes.edit_voters((0, 1, 3), on=[0])
    await trio.sleep(15)
    health = await get(nodes.network, "b0", "/health")
    assert health.status == 503
    assert "from 0,1,2 to 0,1,3 is pending" in health.text
    partition = (await describe_quorum(nodes, 0)).topics[0].partitions[0]
    assert "from 0,1,2 to 0,1,3 is pending" in partition.error_message


@on_voting_cluster(METRICS)
async def test_broker_with_an_outdated_list_finds_the_quorum(nodes: VotingCluster) -> None:
    nodes.node_overrides[9] = {"process.roles": "broker"}
    await nodes.start(9)
    await change_voters(nodes, 0, 1, 3)
    await change_voters(nodes, 0, 3, 4)
    await elect_one_of(nodes, 3, 4)
    response = await describe_quorum(nodes, 9)
    assert [(each.node_id, each.listeners[0].host) for each in response.nodes] == [
        (0, "b0"),
        (3, "b3"),
        (4, "b4"),
    ]
    health = await get(nodes.network, "b9", "/health")
    assert health.status == 200
    assert "uses the voters 0,1,2, but the quorum has 0,3,4" in health.text


@on_voting_cluster()
async def test_broker_of_a_remaining_voter_connects_to_the_new_voters(nodes: VotingCluster) -> None:
    await change_voters(nodes, 0, 1, 3)
    await change_voters(nodes, 0, 3, 4)
    await trio.sleep(2)
    nodes.voter(0).replica.database.storage._reserve._resize(0)
    nodes.host(0).disk.capacity = 0
    with suppress(ConnectionLoss):
        await nodes.brokers[3].store.create("/large", bytes(200_000))
    await nodes.wait_until(lambda: nodes.voter(0).status().leader_id == -1)
    with trio.fail_after(10):
        assert await nodes.brokers[0].store.exists("/brokers")


@on_voting_cluster()
async def test_transaction_spans_the_replacement_of_a_silent_voter(nodes: VotingCluster) -> None:
    await nodes.create_topic("t")
    producer = TransactionalProducer(nodes, "id")
    await producer.init_transactions()
    await producer.commit_offset("group", "t", 1)
    await producer.end_transaction(committed=True)
    nodes.pause(2)
    nodes.isolate(2)
    await nodes.wait_until(lambda: 2 not in nodes.brokers[0].metadata.image.brokers)
    nodes.kill(2)
    nodes.isolate(2)
    await producer.send("t", 0, b"before")
    await producer.commit_offset("group", "t", 2)
    epochs = [nodes.brokers[0].metadata.image.brokers[each].epoch for each in (0, 1)]

    await change_voters(nodes, 0, 1, 3)
    await producer.send("t", 0, b"after")
    await producer.end_transaction(committed=True)
    await trio.sleep(15)
    assert await producer.read_committed("t") == [(0, b"before"), (1, b"after")]
    assert await producer.group_offset("group", "t") == 2
    assert [nodes.brokers[0].metadata.image.brokers[each].epoch for each in (0, 1)] == epochs


@on_voting_cluster(
    listener_settings("SASL_PLAINTEXT") | sasl_settings("PLAIN") | {"connections.max.reauth.ms": "5000"}
)
async def test_sasl_sessions_with_a_new_voter_are_renewed(
    nodes: VotingCluster, caplog: pytest.LogCaptureFixture
) -> None:
    await change_voters(nodes, 0, 1, 3)
    await elect_one_of(nodes, 3)
    caplog.clear()
    await trio.sleep(20)
    assert not any("Stopped following" in each for each in caplog.messages)


@pytest.mark.slower(keep=["in another order"])
@pytest.mark.parametrize(
    "node_ids", [(0, 1, 2), (2, 0, 1)], ids=["in the order of the addresses", "in another order"]
)
@on_voting_cluster(start=())
async def test_addresses_are_converted_to_node_ids_in_a_rolling_restart(
    nodes: VotingCluster, node_ids: tuple[int, ...]
) -> None:
    # The names x, y and z sort in this order, whichever nodes they stand for.
    addresses = {}
    for name, node in zip("xyz", node_ids, strict=True):
        nodes.world.network.host(name)
        nodes.world.network.stale_addresses[name] = f"b{node}"
        addresses[node] = f"{name}:9093"
    for node, address in addresses.items():
        nodes.node_overrides[node] = {
            "advertised.listeners": f"PLAINTEXT://b{node}:9092,CONTROLLER://{address}",
            "controller.listener.names": "CONTROLLER",
            "controller.quorum.voters": "",
            "controller.quorum.bootstrap.servers": ",".join(addresses.values()),
        }
    await nodes.start(0, 1, 2)
    await nodes.wait_until(lambda: not any(nodes.voter(each).replica.is_provisional for each in node_ids))

    for node in 0, 1, 2:
        await nodes.stop(node)
        await nodes.create_topic(f"without-{node}", replicas=2)
        nodes.node_overrides[node]["controller.quorum.voters"] = ",".join(
            f"{n}@{at}" for n, at in addresses.items()
        )
        await nodes.start(node)
        await nodes.wait_until(lambda: not any(nodes.voter(each).replica.is_provisional for each in node_ids))
    await nodes.wait_for_voters(0, 1, 2)
    await change_voters(nodes, 0, 1, 3)
