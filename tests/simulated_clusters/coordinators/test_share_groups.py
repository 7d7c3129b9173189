"""Share groups on a cluster redeliver exactly the unaccepted records after broker failures."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import pytest
import trio
import trio.testing

from pykbroker.api.fetching.record_memory import MAX_IN_MEMORY_BYTES
from pykbroker.api.handlers import share_fetch
from pykbroker.core.share_state.commands import StateCommand, WriteState
from pykbroker.log.segments.file_pool import FilePool
from pykbroker.server.coordinators.share_states import ShareStatePersister
from pykbroker.server.net.response_queue import SEND_ABOVE
from pykbroker.testing.data.contents import records
from tests.support.batches import records_in
from tests.support.world.client import batch_of
from tests.support.world.cluster import UNLIMITED_RETENTION, Cluster
from tests.support.world.decorators import on_cluster
from tests.support.world.share_member import (
    ACCEPT,
    GAP,
    GROUP,
    MEMBER,
    REJECT,
    RELEASE,
    ShareMember,
    configure_group,
)
from tests.support.world.transactional import ClusterClient, TransactionalProducer
from wire.errors import ErrorCode
from wire.messages.create_topics import CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig
from wire.messages.delete_records import DeleteRecordsPartition, DeleteRecordsTopic
from wire.messages.describe_share_group_offsets import DescribeShareGroupOffsetsRequestGroup
from wire.messages.share_fetch import FetchPartition, FetchTopic

SETTINGS = {
    "share.coordinator.state.topic.replication.factor": "3",
    "share.coordinator.state.topic.num.partitions": "3",
    "share.coordinator.state.topic.min.isr": "2",
}


@on_cluster(SETTINGS)
async def test_accepted_records_are_not_redelivered_after_failovers(cluster: Cluster) -> None:
    await cluster.create_topic("t")
    await configure_group(cluster)
    member = ShareMember(cluster)
    await cluster.produce("t", b"a", b"b", b"c", b"d")
    await member.join()
    assert await member.poll((0, 0, ACCEPT), (1, 1, RELEASE), (2, 2, ACCEPT)) == [(n, 1) for n in range(4)]
    for _ in range(2):
        leader = await cluster.leader("t")
        cluster.kill(leader)
        # Offset 1 was released, and offset 3 was acquired when the connection closed.
        assert [offset for offset, _ in await member.poll()] == [1, 3]
        await cluster.start(leader)
        await cluster.wait_until_in_sync("t", "__share_group_state")
    counts = dict(await member.poll((1, 1, ACCEPT), (3, 3, ACCEPT)))
    assert counts.keys() == {1, 3}
    assert counts[1] >= 2
    cluster.kill_all()
    await cluster.start(0, 1, 2)
    await cluster.produce("t", b"e")
    assert await member.poll() == [(4, 1)]


@on_cluster(SETTINGS)
async def test_start_offset_survives_a_failover_before_the_first_acknowledgement(cluster: Cluster) -> None:
    """The group starts at the log end offset. It must not skip records when the next leader takes over."""
    await cluster.create_topic("t")
    member = ShareMember(cluster)
    await member.join()
    leader = await cluster.leader("t")
    async with await cluster.connect(leader) as client:
        assert await member.fetch(client) == []
    await cluster.produce("t", b"a")
    cluster.kill(leader)
    with trio.fail_after(60):
        assert await member.poll() == [(0, 1)]


@on_cluster(SETTINGS)
async def test_member_with_a_backlog_does_not_wait_for_min_bytes(cluster: Cluster) -> None:
    """max_bytes equals min_bytes and ends inside a batch, so no response reaches min_bytes."""
    await cluster.create_topic("t")
    await configure_group(cluster)
    member = ShareMember(cluster)
    for _ in range(10):
        await cluster.produce("t", bytes(1000))
    await member.join()
    counts, waits = [], []
    async with await cluster.connect(await cluster.leader("t")) as client:
        for epoch in range(4):
            start = trio.current_time()
            found = await member.fetch(
                client, 5000, min_bytes=3500, max_bytes=3500, share_session_epoch=epoch
            )
            counts.append(len(found))
            waits.append(trio.current_time() - start >= 5)
    assert (counts, waits) == ([3, 3, 3, 1], [False, False, False, True])


@on_cluster(SETTINGS)
async def test_member_makes_progress_with_a_max_wait_below_the_coordinator_latency(cluster: Cluster) -> None:
    """Its connections close before the share state is loaded, and a later connection finds it loaded."""
    assignments = [CreatableReplicaAssignment(partition_index=0, broker_ids=[0])]
    topic = CreatableTopic(name="t", num_partitions=-1, replication_factor=-1, assignments=assignments)
    await cluster.request(cluster.controller, "CreateTopics", topics=[topic], timeout_ms=10_000)
    await configure_group(cluster)
    await cluster.produce("t", b"a")
    member = ShareMember(cluster)
    await member.join()
    cluster.world.network.delay = lambda start, end: 0.001 if "client" in (start, end) else 0.3
    found: list[tuple[int, int]] = []
    with trio.fail_after(30):
        while not found:
            async with await cluster.connect(0) as client:
                found = await member.fetch(client, max_wait_ms=10)
            await trio.sleep(0.1)
    assert found[0][0] == 0


async def prepare_dead_letter(cluster: Cluster) -> ShareMember:
    """Give the group a record on broker 0, and a dead-letter topic on broker 1."""
    enabled = [CreatableTopicConfig(name="errors.deadletterqueue.group.enable", value="true")]
    for name, broker_id, configs in (("t", 0, []), ("dlq.g", 1, enabled)):
        assignments = [CreatableReplicaAssignment(partition_index=0, broker_ids=[broker_id])]
        topic = CreatableTopic(
            name=name, num_partitions=-1, replication_factor=-1, assignments=assignments, configs=configs
        )
        response = await cluster.request(
            cluster.controller, "CreateTopics", topics=[topic], timeout_ms=10_000
        )
        assert response.topics[0].error_code == 0, response.topics[0].error_message
    await configure_group(cluster, errors_deadletterqueue_topic_name="dlq.g")
    await cluster.produce("t", b"a")
    member = ShareMember(cluster)
    await member.join()
    return member


async def wait_for_dead_letters(cluster: Cluster) -> list[bytes | None]:
    """Return the offsets of the originals."""
    with trio.fail_after(30):
        while not (found := await records(cluster.brokers[1], "dlq.g", False)):  # noqa: ASYNC110 - no event to wait for
            await trio.sleep(0.1)
    return [dict(each.headers or ())["__dlq.errors.offset"] for each in found]


@on_cluster(SETTINGS)
async def test_dead_letters_go_to_the_leader_of_their_topic(cluster: Cluster) -> None:
    member = await prepare_dead_letter(cluster)
    await member.poll((0, 0, REJECT))
    assert await wait_for_dead_letters(cluster) == [b"0"]


@on_cluster(SETTINGS)
async def test_dead_letter_waits_while_its_topic_is_offline(cluster: Cluster) -> None:
    member = await prepare_dead_letter(cluster)
    cluster.kill(1)
    await member.poll((0, 0, REJECT))
    await trio.sleep(120)

    await cluster.produce("t", b"b")
    assert await member.poll((1, 1, ACCEPT)) == [(1, 1)]

    await cluster.start(1)
    await cluster.wait_until(lambda: cluster.brokers[1].replicas.partition("dlq.g", 0).is_leader)
    assert await wait_for_dead_letters(cluster) == [b"0"]


@on_cluster(SETTINGS | UNLIMITED_RETENTION, within_s=600)
async def test_deleted_group_starts_again_although_its_dead_letter_waited(cluster: Cluster) -> None:
    member = await prepare_dead_letter(cluster)
    cluster.kill(1)
    await member.poll((0, 0, REJECT))
    await cluster.produce("t", b"b")
    await trio.sleep(60)  # The member's session expires.

    found = await cluster.request(0, "FindCoordinator", 6, coordinator_keys=[GROUP])
    deleted = await cluster.request(found.coordinators[0].node_id, "DeleteGroups", groups_names=[GROUP])
    assert deleted.results[0].error_code == 0
    await trio.sleep(60)

    await member.join()
    assert await member.poll() == [(0, 1), (1, 1)]


async def elect_uncleanly(cluster: Cluster, accepted: tuple[int, int]) -> ShareMember:
    """Elect broker 1 uncleanly with only the first of three records, after the group accepted a range of them."""
    unclean = [CreatableTopicConfig(name="unclean.leader.election.enable", value="true")]
    assignments = [CreatableReplicaAssignment(partition_index=0, broker_ids=[0, 1])]
    topic = CreatableTopic(
        name="t", num_partitions=-1, replication_factor=-1, assignments=assignments, configs=unclean
    )
    await cluster.request(cluster.controller, "CreateTopics", topics=[topic], timeout_ms=10_000)
    await configure_group(cluster)
    member = ShareMember(cluster)
    await cluster.produce("t", b"a")
    await member.join()
    await cluster.wait_until(lambda: cluster.isr("t") == {0, 1})
    cluster.kill(1)
    await cluster.produce("t", b"lost", b"lost, too")
    await member.poll((*accepted, ACCEPT))
    cluster.kill(0)
    await cluster.start(1)
    return member


@pytest.mark.parametrize(("accepted", "delivered"), [((0, 2), [1, 2]), ((2, 2), [0, 1, 2])])
@on_cluster(SETTINGS)
async def test_records_that_reuse_truncated_offsets_are_delivered(
    cluster: Cluster, accepted: tuple[int, int], delivered: list[int]
) -> None:
    member = await elect_uncleanly(cluster, accepted)
    assert await cluster.produce("t", b"new", b"newer") == 1
    with trio.fail_after(60):
        found = await member.poll()
    assert [offset for offset, _ in found] == delivered


@on_cluster(SETTINGS)
async def test_reused_offsets_are_delivered_if_the_unclean_leader_could_not_persist_the_state(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def fail_writes(_: ShareStatePersister, commands: Sequence[StateCommand]) -> list[Any]:
        if any(isinstance(each, WriteState) for each in commands):
            return [ErrorCode.COORDINATOR_NOT_AVAILABLE for _ in commands]
        return await submit_all(_, commands)

    member = await elect_uncleanly(cluster, (0, 2))
    assert await cluster.produce("t", b"new", b"newer") == 1
    submit_all = ShareStatePersister.submit_all
    with monkeypatch.context() as patched, trio.fail_after(60):
        patched.setattr(ShareStatePersister, "submit_all", fail_writes)
        found: list[tuple[int, int]] = []
        while not found:
            await trio.sleep(0.1)
            async with await cluster.connect(1) as client:
                found = await member.fetch(client)
    # The leader changes again before the state is written.
    await cluster.start(0)
    await cluster.wait_until(lambda: cluster.isr("t") == {0, 1})
    cluster.kill(1)
    with trio.fail_after(60):
        assert {1, 2} <= {offset for offset, _ in await member.poll()}


@pytest.mark.parametrize("cause", ["marker", "aborted", "deleted"])
@on_cluster(SETTINGS)
async def test_lag_excludes_offsets_with_nothing_to_deliver(cluster: Cluster, cause: str) -> None:
    await cluster.create_topic("t")
    await configure_group(cluster, share_isolation_level="read_committed")
    await cluster.produce("t", b"a")
    member = ShareMember(cluster)
    await member.join()
    assert await member.poll((0, 0, ACCEPT)) == [(0, 1)]
    leader = await cluster.leader("t")
    if cause == "deleted":
        await cluster.produce("t", b"b")
        topics = [
            DeleteRecordsTopic(name="t", partitions=[DeleteRecordsPartition(partition_index=0, offset=2)])
        ]
        await cluster.request(leader, "DeleteRecords", topics=topics, timeout_ms=10_000)
    else:
        producer = TransactionalProducer(cluster, "writer")
        await producer.init_transactions()
        await producer.send("t", 0, b"b")
        await producer.end_transaction(committed=cause == "marker")
        await cluster.wait_until(
            lambda: cluster.brokers[leader].replicas.partition("t", 0).high_watermark == 3
        )
        if cause == "marker":
            assert await member.poll((1, 1, ACCEPT), (2, 2, GAP)) == [(1, 1), (2, 1)]
        else:
            assert await member.poll((2, 2, GAP)) == [(2, 1)]
    async with await cluster.connect(leader) as client:
        assert await member.fetch(client, 2_000) == []
    coordinator = await ClusterClient(cluster).coordinator(GROUP, 0)
    groups = [DescribeShareGroupOffsetsRequestGroup(group_id=GROUP, topics=None)]
    (group,) = (await cluster.request(coordinator, "DescribeShareGroupOffsets", 1, groups=groups)).groups
    assert group.topics[0].partitions[0].lag == 0


@on_cluster(SETTINGS)
async def test_session_ends_before_the_next_request_when_its_connection_closes(cluster: Cluster) -> None:
    await cluster.create_topic("t")
    leader = await cluster.leader("t")
    manager = cluster.brokers[leader].sharing.manager
    async with await cluster.connect(leader) as client:
        await ShareMember(cluster).fetch(client)
        (connection,) = manager._connections.values()
        connection.close()
        assert not manager.sessions.by_member


@on_cluster(SETTINGS)
async def test_request_on_a_closed_connection_leaves_no_session(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    await cluster.create_topic("t")
    leader = await cluster.leader("t")
    monkeypatch.setattr(share_fetch, "check_share_groups_enabled", lambda ctx: ctx.connection.close())
    async with await cluster.connect(leader) as client:
        with pytest.raises(trio.BrokenResourceError):
            await ShareMember(cluster).fetch(client)
    await trio.testing.wait_all_tasks_blocked()
    assert not cluster.brokers[leader].sharing.manager.sessions.by_member


@pytest.mark.parametrize("has_descriptors", [True, False])
@on_cluster(SETTINGS)
async def test_share_fetch_of_a_backlog_holds_few_records_in_memory(cluster, monkeypatch, has_descriptors):
    partitions = 20
    await cluster.create_topic("t", partitions, replicas=1)
    await configure_group(cluster)
    member = ShareMember(cluster)
    await member.join()
    leader = await cluster.leader("t")
    led = [index for index in range(partitions) if cluster.partition("t", index).leader == leader]
    values = {index: bytes([index]) * 700_000 for index in led}
    for index, value in values.items():
        assert (await cluster.send_batch(leader, "t", batch_of(value), index)).error_code == 0

    held = []
    build_response = share_fetch.build_response

    def measure(ctx, rows, lock_ms):
        held.append(sum(len(row.records) for row in rows.values() if isinstance(row.records, bytes)))
        return build_response(ctx, rows, lock_ms)

    monkeypatch.setattr(share_fetch, "build_response", measure)
    monkeypatch.setattr(FilePool, "is_crowded", not has_descriptors)
    topics = [
        FetchTopic(
            topic_id=member.topic_id, partitions=[FetchPartition(partition_index=each) for each in led]
        )
    ]
    fields = {
        "group_id": GROUP,
        "member_id": MEMBER,
        "max_wait_ms": 500,
        "max_records": 100,
        "topics": topics,
    }
    received = {}
    async with await cluster.connect(leader) as client:
        for epoch in range(2 * len(led)):
            response = await client.request("ShareFetch", 2, share_session_epoch=epoch, **fields)
            for row in (row for topic in response.responses for row in topic.partitions if row.records):
                (record,) = records_in(row.records)
                received[row.partition_index] = record.value
            await trio.sleep(0.1)
    assert received == values
    assert max(held) <= (SEND_ABOVE if has_descriptors else MAX_IN_MEMORY_BYTES)
