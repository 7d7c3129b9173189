"""After a power cut of all brokers, the replica with the longest log becomes the leader."""

from __future__ import annotations

from collections.abc import Sequence

import pytest
import trio

from tests.support.world.admin import create_topic_on, elect_leader
from tests.support.world.client import batch_of
from tests.support.world.cluster import NO_FLUSHES, UNLIMITED_RETENTION, Cluster
from tests.support.world.decorators import on_cluster
from tests.support.world.reassignment import assert_readable
from wire.errors import ErrorCode

# The tests decide which replicas have flushed.
SETTINGS = UNLIMITED_RETENTION | NO_FLUSHES | {"auto.leader.rebalance.enable": "false"}
VALUES = [b"%d" % number for number in range(10)]


async def cut_power(cluster: Cluster) -> tuple[list[int], int]:
    """Cut the power when only one replica has flushed all records. Return the other replicas and that one."""
    await cluster.create_topic("t")
    for value in VALUES:
        await cluster.produce("t", value)
    await cluster.wait_until_in_sync("t")
    *others, last = cluster.partition("t").replicas
    await trio.sleep(5)
    for partition in cluster.brokers[last].replicas:
        await partition.flush()
    cluster.host(last).disk.sync_directory("/data/log")
    for each in range(3):
        cluster.host(each).crash()
        cluster.kill(each)
    return others, last


@on_cluster(SETTINGS)
async def test_longest_log_leads_regardless_of_restart_order(cluster: Cluster) -> None:
    others, last = await cut_power(cluster)
    # The partition stays offline until all logs can be compared.
    await cluster.start(*others)
    await trio.sleep(10)
    assert cluster.partition("t", known_by=others[0]).leader == -1
    await cluster.start(last)
    assert await cluster.leader("t") == last
    await cluster.wait_until_in_sync("t")
    assert await cluster.consume("t") == VALUES


@on_cluster(SETTINGS)
async def test_preferred_election_is_rejected_until_the_logs_are_compared(cluster: Cluster) -> None:
    others, last = await cut_power(cluster)
    await cluster.start(*others)
    await trio.sleep(1)
    assert await elect_leader(cluster, "t") == ErrorCode.PREFERRED_LEADER_NOT_AVAILABLE
    # The replica with all records returns.
    await cluster.start(last)
    await cluster.wait_until_in_sync("t")
    assert await cluster.consume("t") == VALUES


@on_cluster(SETTINGS)
async def test_possible_data_loss_is_remembered_across_further_kills(cluster: Cluster) -> None:
    others, last = await cut_power(cluster)
    for _ in range(2):
        await cluster.start(*others)
        for each in others:
            cluster.kill(each)
    # The replica with all records returns last.
    await cluster.start(*others)
    await trio.sleep(10)
    await cluster.start(last)
    await cluster.wait_until_in_sync("t")
    assert await cluster.consume("t") == VALUES


@on_cluster(SETTINGS)
async def test_possible_data_loss_is_remembered_across_a_clean_restart(cluster: Cluster) -> None:
    others, last = await cut_power(cluster)
    # An operator restarts the other brokers, because the partition has no leader.
    await cluster.start(*others)
    for each in others:
        await cluster.stop(each)
    await cluster.start(*others)
    await trio.sleep(10)
    # The replica with all records returns last.
    await cluster.start(last)
    await cluster.wait_until_in_sync("t")
    assert await cluster.consume("t") == VALUES


@on_cluster(SETTINGS)
async def test_cleanly_stopped_replica_leads_if_its_log_is_longer(cluster: Cluster) -> None:
    """The last in-sync replica lost its tail in a power cut."""
    await cluster.create_topic("t")
    await cluster.wait_until_in_sync("t")
    last = await cluster.leader("t")
    await cluster.produce("t", VALUES[0])
    for partition in cluster.brokers[last].replicas:
        await partition.flush()
    cluster.host(last).disk.sync_directory("/data/log")
    await cluster.produce("t", *VALUES[1:])
    others = cluster.others(last)
    for each in others:
        await cluster.stop(each)
    await cluster.wait_until(lambda: cluster.isr("t") == {last})
    cluster.host(last).crash()
    cluster.kill(last)
    # The last in-sync replica restarts first, and has to wait for the others.
    await cluster.start(last)
    await trio.sleep(10)
    await cluster.start(*others)
    await cluster.wait_until_in_sync("t")
    assert await cluster.consume("t") == VALUES


@on_cluster(SETTINGS)
async def test_replica_counts_as_trusted_again_after_catching_up(cluster: Cluster) -> None:
    def incarnation_of(broker_id: int) -> int:
        return cluster.brokers[broker_id].metadata.image.brokers[broker_id].incarnation

    await cluster.create_topic("t")
    await cluster.wait_until_in_sync("t")
    # One broker loses power and rejoins the ISR with a new log incarnation.
    one = cluster.others(await cluster.leader("t"))[0]
    before = incarnation_of(one)
    cluster.host(one).crash()
    cluster.kill(one)
    await cluster.wait_until(lambda: one not in cluster.isr("t"))
    await cluster.start(one)
    await cluster.wait_until_in_sync("t")
    now = incarnation_of(one)
    assert now > before
    # The ISR records that incarnation, and a clean restart keeps it.
    assert cluster.partition("t", known_by=cluster.controller).isr_incarnations[one] == now
    await cluster.stop(one)
    await cluster.start(one)
    assert incarnation_of(one) == now


@on_cluster(SETTINGS)
async def test_election_waits_for_a_replica_that_reported_the_longest_log(cluster: Cluster) -> None:
    """The simulation found a loss of all records in this scenario."""
    (first, second), last = await cut_power(cluster)
    await cluster.start(first)
    await cluster.start(last)
    await trio.sleep(5)
    cluster.kill(last)
    await trio.sleep(60)
    await cluster.start(second)
    await trio.sleep(60)
    await cluster.start(last)
    await cluster.wait_until_in_sync("t")
    assert await cluster.consume("t") == VALUES


@on_cluster(SETTINGS)
async def test_only_an_unclean_election_ends_the_wait_for_a_missing_replica(
    cluster: Cluster, caplog: pytest.LogCaptureFixture
) -> None:
    (first, missing), last = await cut_power(cluster)
    await cluster.start(first, last)
    await trio.sleep(400)
    assert cluster.partition("t").leader == -1
    assert f"(t-0) until brokers [{missing}] report their logs" in caplog.text
    assert await elect_leader(cluster, "t", unclean=True) == 0
    assert cluster.partition("t").leader == last
    assert f"broker {last}: epoch 0, end offset 10" in caplog.text
    assert await cluster.consume("t") == VALUES


@on_cluster(SETTINGS | {"unclean.leader.election.enable": "true"})
async def test_unclean_election_setting_gives_the_replicas_time_to_restart(cluster: Cluster) -> None:
    (first, _), last = await cut_power(cluster)
    await cluster.start(first)
    await trio.sleep(20)
    await cluster.start(last)
    assert await cluster.consume("t") == VALUES


@on_cluster(SETTINGS | {"log.flush.interval.messages": "1"}, brokers=4)
async def test_later_epoch_that_no_follower_fetched_does_not_win(cluster: Cluster) -> None:
    first, second, third = cluster.others(cluster.controller)
    await create_topic_on(cluster, "t", first, second, third)
    await cluster.produce("t", b"one")
    # Only the third replica fetches the next record.
    cluster.block_link(first, second)
    cluster.block_link(second, third)
    await cluster.send_batch(first, "t", batch_of(b"two"), acks=1)
    await trio.sleep(1)
    cluster.kill(first)
    # The second replica leads for a moment, and writes another record at that offset.
    assert await cluster.leader("t") == second
    await trio.sleep(1)
    assert (await cluster.send_batch(second, "t", batch_of(b"obsolete"), acks=1)).base_offset == 1
    cluster.kill(second)
    # The third commits its record without writing one in its own epoch, and loses power.
    assert await cluster.leader("t") == third
    await trio.sleep(1)
    assert await cluster.consume("t") == [b"one", b"two"]
    cluster.host(third).crash()
    cluster.kill(third)
    cluster.heal()
    await cluster.start(first, second, third)
    await cluster.wait_until(lambda: len(cluster.isr("t")) == 3)
    assert await cluster.consume("t") == [b"one", b"two"]


async def write_uncommitted(cluster: Cluster, leader: int, value: bytes) -> int:
    """Wait until this broker leads, write with acks=1, and return the offset after the reachable followers have fetched."""
    await cluster.wait_until(lambda: cluster.brokers[leader].replicas.partition("t", 0).is_leader)
    row = await cluster.send_batch(leader, "t", batch_of(value), acks=1)
    assert row.error_code == 0
    await trio.sleep(1)
    return int(row.base_offset)


async def restart_after_power_cut(cluster: Cluster, replicas: Sequence[int]) -> None:
    for each in replicas:
        cluster.host(each).crash()
        if each in cluster.brokers:
            cluster.kill(each)
    cluster.heal()
    await cluster.start(*replicas)
    await cluster.wait_until(lambda: cluster.isr("t") == {*replicas})


@on_cluster(SETTINGS | {"min.insync.replicas": "2"}, brokers=4)
async def test_log_that_lacks_the_last_epoch_of_the_candidate_does_not_win(cluster: Cluster) -> None:
    replicas = first, second, third = cluster.others(cluster.controller)
    await create_topic_on(cluster, "t", *replicas)
    await cluster.produce("t", b"one")
    # The second replica misses a record, leads for a moment, and writes another one at that offset.
    cluster.block_link(first, second)
    cluster.block_link(second, third)
    assert await write_uncommitted(cluster, first, b"obsolete") == 1
    cluster.kill(first)
    assert await write_uncommitted(cluster, second, b"two") == 1
    cluster.kill(second)
    # The third gets the latest epoch. Its first epoch ends at the same offset as the log of the second.
    assert await write_uncommitted(cluster, third, b"obsolete") == 2
    await cluster.brokers[third].replicas.partition("t", 0).flush()
    cluster.kill(third)
    # The second commits its record, without writing one in its new epoch.
    cluster.heal()
    await cluster.start(first, second)
    await assert_readable(cluster, b"one", b"two")
    await cluster.brokers[second].replicas.partition("t", 0).flush()

    await restart_after_power_cut(cluster, replicas)
    assert await cluster.consume("t") == [b"one", b"two"]


@on_cluster(SETTINGS, brokers=6)
async def test_obsolete_log_does_not_win_after_the_candidates_have_lost_their_tails(cluster: Cluster) -> None:
    replicas = first, second, third, fourth, fifth = cluster.others(cluster.controller)
    await create_topic_on(cluster, "t", *replicas)
    await cluster.produce("t", b"one")
    for each in replicas:
        await cluster.brokers[each].replicas.partition("t", 0).flush()
    # The second replica misses a record, leads for a moment, and writes another one at that offset.
    for other in (first, third, fourth, fifth):
        cluster.block_link(second, other)
    assert await write_uncommitted(cluster, first, b"two") == 1
    cluster.kill(first)
    assert await write_uncommitted(cluster, second, b"obsolete") == 1
    await cluster.brokers[second].replicas.partition("t", 0).flush()
    cluster.kill(second)
    # The third flushes and commits the record, without writing one in its own epoch. The last two do not flush it.
    await cluster.wait_until(lambda: cluster.isr("t") == {third, fourth, fifth})
    await assert_readable(cluster, b"one", b"two")
    await cluster.brokers[third].replicas.partition("t", 0).flush()
    await trio.sleep(1)
    cluster.kill(third)
    await cluster.wait_until(lambda: cluster.isr("t") == {fourth, fifth})

    await restart_after_power_cut(cluster, replicas)
    assert await cluster.consume("t") == [b"one", b"two"]


@on_cluster(SETTINGS)
async def test_killed_broker_leads_without_a_log_comparison(cluster: Cluster) -> None:
    await cluster.create_topic("t")
    await cluster.produce("t", b"one")
    await cluster.wait_until_in_sync("t")
    for each in range(3):
        cluster.kill(each)
    await cluster.start(1)
    with trio.fail_after(10):  # The other brokers' sessions have to expire.
        await cluster.produce("t", b"two")
    assert await cluster.consume("t") == [b"one", b"two"]


@on_cluster(SETTINGS)
async def test_leader_that_lost_records_does_not_lead_before_a_new_election(
    cluster: Cluster,
) -> None:
    """Otherwise its followers would truncate their logs to match it. The simulation found this bug."""
    await cluster.create_topic("t")
    leader = cluster.others(cluster.controller)[0]
    await cluster.reassign("t", leader, *cluster.others(leader))
    await cluster.wait_until_in_sync("t")
    await elect_leader(cluster, "t")
    await cluster.wait_until(lambda: cluster.partition("t", known_by=leader).leader == leader)
    controller = cluster.brokers[cluster.controller]
    await trio.sleep(10)
    await cluster.produce("t", *VALUES)
    # The controller sees the new registration, but makes no decisions yet.
    async with controller.controller.hold():
        cluster.host(leader).crash()
        cluster.kill(leader)
        await cluster.start(leader)
        brokers = await controller.controller.registered_brokers.read({})
        controller.metadata.swap(controller.metadata.image._replace(brokers=brokers))
        await trio.sleep(5)
        assert not cluster.brokers[leader].replicas.partition("t", 0).is_leader


@on_cluster(SETTINGS)
async def test_only_replica_leads_even_after_data_loss(cluster: Cluster) -> None:
    await cluster.create_topic("t")
    alone = cluster.others(cluster.controller)[0]
    await cluster.reassign("t", alone)
    await cluster.wait_until(lambda: cluster.partition("t").replicas == (alone,))
    cluster.host(alone).crash()
    cluster.kill(alone)
    await cluster.start(alone)
    await cluster.produce("t", b"one")
    assert await cluster.consume("t") == [b"one"]
