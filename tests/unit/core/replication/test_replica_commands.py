"""Tests of the replica commands that a broker gets for a change of the cluster image."""

from __future__ import annotations

from pykbroker.core.cluster.image import BrokerImage, ClusterImage, DeletedTopic, PartitionImage
from pykbroker.core.replication.replica_commands import (
    HostReplica,
    StopReplica,
    commands_for,
    is_safe_to_send,
    without_own_leadership,
)
from tests.support.handlers.storage_broker import topic

EPOCH_DURING_DELETE = -2  # Apache Kafka's brokers expect this value in StopReplica.

NOTHING = ClusterImage(controller_epoch=4)
ONE = NOTHING.with_topics(
    [topic("t", 2, {"retention.ms": "5"}, replicas=(0, 1)), topic("u", replicas=(1,), leader=1)]
)


def test_new_topic_is_hosted_by_its_replicas() -> None:
    commands = commands_for(0, NOTHING, ONE)
    t = ONE.topics["t"]
    assert commands.host == tuple(HostReplica("t", t.topic_id, each) for each in t.partitions)
    assert (commands.controller_epoch, commands.configs, commands.stop) == (
        4,
        {"t": {"retention.ms": "5"}},
        (),
    )
    assert [command.topic for command in commands_for(1, NOTHING, ONE).host] == ["t", "t", "u"]
    assert commands_for(2, NOTHING, ONE) == (4, {}, (), ())


def test_unchanged_partitions_get_no_command() -> None:
    t = ONE.topics["t"]
    moved = t.partitions[1]._replace(leader=1, leader_epoch=1)
    after = ONE.with_topics([t._replace(partitions=(t.partitions[0], moved))])
    assert commands_for(0, ONE, after) == (4, {}, (), (HostReplica("t", t.topic_id, moved),))
    assert commands_for(0, ONE, ONE.with_topic_config("t", {})) == (4, {"t": {}}, (), ())


def test_reassigned_and_deleted_replicas_are_stopped() -> None:
    t = ONE.topics["t"]
    away = t.partitions[0]._replace(replicas=(1,), isr=(1,), leader=1, leader_epoch=7)
    after = ONE.with_topics([t._replace(partitions=(away, t.partitions[1]))])
    assert commands_for(0, ONE, after).stop == (StopReplica("t", 0, 7, True),)
    gone = ONE.without_topics(["t"])
    deleted = gone._replace(deleted={t.topic_id: DeletedTopic("t", t.topic_id, {0: (0, 1)})})
    for image, deletes in ((deleted, True), (gone, False)):  # Without a recorded deletion, the log is kept.
        assert commands_for(0, ONE, image).stop == (
            StopReplica("t", 0, EPOCH_DURING_DELETE, deletes),
            StopReplica("t", 1, EPOCH_DURING_DELETE, deletes),
        )


def test_recreated_topic_is_stopped_and_hosted_again() -> None:
    after = ONE.with_topics([topic("t", generation=1)])
    commands = commands_for(0, ONE, after)
    assert [command.index for command in commands.stop] == [0, 1]
    assert [command.topic_id for command in commands.host] == [after.topics["t"].topic_id]


def test_added_replica_receives_the_existing_topic_configuration() -> None:
    """Otherwise the broker would apply the default retention, and a compacted topic would lose keys."""
    u = ONE.with_topic_config("u", {"cleanup.policy": "compact"}).topics["u"]
    before = ONE.with_topics([u])
    after = ONE.with_topics([u._replace(partitions=(u.partitions[0]._replace(replicas=(1, 0)),))])
    assert commands_for(0, before, after).configs == {"u": {"cleanup.policy": "compact"}}
    assert commands_for(1, before, after).configs == {}


def test_deletion_missed_by_a_broker_stops_its_replicas_unless_they_belong_to_a_new_topic() -> None:
    t, old_id = ONE.topics["t"], b"\xff" * 16
    out_of_sync = t.partitions[1]._replace(isr=(1,), leader=1)
    before = ONE.with_topics([t._replace(partitions=(t.partitions[0], out_of_sync))])
    after = before._replace(deleted={old_id: DeletedTopic("t", old_id, {0: (0, 1, 2)})})
    assert commands_for(0, before, after).stop == tuple(
        StopReplica("t", index, EPOCH_DURING_DELETE, True) for index in (1, 2)
    )


def test_broker_with_a_new_log_incarnation_is_not_made_leader() -> None:
    partition = PartitionImage(0, 1, 5, (1, 2), (1, 2), isr_incarnations={1: 7, 2: 7})
    command = HostReplica("t", bytes(16), partition)
    for broker_id, incarnation, is_safe in ((1, 7, True), (1, 8, False), (2, 8, True)):
        assert is_safe_to_send(command, BrokerImage(broker_id, 1, (), incarnation=incarnation)) is is_safe
    assert without_own_leadership(partition, 2) is partition
    assert without_own_leadership(partition, 1) == partition._replace(leader=-1, leader_epoch=4)
