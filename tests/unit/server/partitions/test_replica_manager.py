"""The replica manager on real logs: applying cluster changes, looking up partitions, and restarts."""

from __future__ import annotations

from pathlib import Path

import pytest
import trio
import trio.testing

from pykbroker.core.cluster.image import ClusterImage
from pykbroker.core.replication.replica_commands import (
    EPOCH_DURING_DELETE,
    ReplicaCommands,
    StopReplica,
    commands_for,
)
from pykbroker.log.checkpoints import parse_partition_metadata
from pykbroker.server.partitions import partition_settings
from pykbroker.server.partitions.local_commands import LocalCommands
from tests.support.handlers.loop_monitor import monitor_loop
from tests.support.handlers.storage_broker import (
    BROKER_ID,
    CLIENT,
    StorageBroker,
    append_batch,
    batch,
    raised_code,
    topic,
    topic_id,
    values,
)
from wire.errors import ErrorCode


def test_logs_are_created_and_deleted_with_their_topic(broker: StorageBroker, tmp_path: Path) -> None:
    broker.set_topics(topic("t", 2), topic("u"))
    assert sorted(path.name for path in (tmp_path / "log0").iterdir() if path.is_dir()) == [
        "t-0",
        "t-1",
        "u-0",
    ]
    deleted = broker.partition("t", 1)
    broker.delete_topics("t")
    assert deleted.closed
    assert raised_code(broker.partition, "t", 1) == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    assert raised_code(deleted.append_as_leader, batch(), CLIENT) == ErrorCode.NOT_LEADER_OR_FOLLOWER
    assert broker.log_dirs.purge() == 2
    assert [path.name for path in (tmp_path / "log0").iterdir() if path.is_dir()] == ["u-0"]


def test_recreated_topic_is_empty_and_has_its_new_id(broker: StorageBroker) -> None:
    broker.set_topics(topic("t"))
    append_batch(broker.partition())
    broker.set_topics(topic("t", generation=1))
    assert broker.partition().log_end_offset == 0
    assert broker.partition().log.topic_id == topic_id("t", 1)
    assert broker.replicas.partition_by_id(topic_id("t", 1), 0) is broker.partition()
    assert raised_code(broker.replicas.partition_by_id, topic_id("t"), 0) == ErrorCode.UNKNOWN_TOPIC_ID


def test_adding_partitions_keeps_the_existing_ones(broker: StorageBroker) -> None:
    broker.set_topics(topic("t"))
    first = broker.partition()
    append_batch(first)
    broker.set_topics(topic("t", 3))
    assert broker.partition("t", 0) is first
    assert append_batch(broker.partition("t", 2)) == 0


def test_remote_and_unknown_partitions_return_different_errors(broker: StorageBroker) -> None:
    broker.set_topics(topic("t", leader=1, replicas=(1,)))
    assert raised_code(broker.partition, "t", 0) == ErrorCode.NOT_LEADER_OR_FOLLOWER
    assert raised_code(broker.partition, "t", 1) == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    assert raised_code(broker.replicas.partition_by_id, topic_id("t"), 0) == ErrorCode.NOT_LEADER_OR_FOLLOWER


def test_reassigned_replica_is_closed_and_deleted(broker: StorageBroker) -> None:
    broker.set_topics(topic("t", 2))
    broker.update_partitions("t", replicas=(1,), isr=(1,), leader=1, leader_epoch=1)
    assert raised_code(broker.partition, "t", 0) == ErrorCode.NOT_LEADER_OR_FOLLOWER
    assert not broker.log_dirs.logs


def test_resigned_broker_leads_only_single_replica_partitions(broker: StorageBroker) -> None:
    """This covers both existing and new partitions. No other broker could lead a partition with one replica."""
    shared = {"replicas": (BROKER_ID, 1)}
    broker.set_topics(topic("before", **shared))
    commands = LocalCommands(BROKER_ID, broker.replicas)
    commands.resign_all()
    broker.update_partitions("before", leader_epoch=1)
    broker.set_topics(topic("meanwhile", **shared), topic("alone"))
    names = "before", "meanwhile", "alone"
    assert [broker.partition(name).is_leader for name in names] == [False, False, True]
    commands.allow_leading()
    commands.reapply(broker.metadata.image._replace(controller_id=BROKER_ID))
    assert [broker.partition(name).is_leader for name in names] == [True, True, True]


def test_stopped_replica_is_deleted_by_a_later_request(broker: StorageBroker) -> None:
    """Kafka's controller sends one StopReplica request to stop a replica, and another to delete it."""
    broker.set_topics(topic("t"))
    for deletes in (False, True):
        path = Path(broker.log_dirs.logs["t", 0].path)
        assert path.exists()
        broker.replicas.apply_commands(
            ReplicaCommands(1, {}, (StopReplica("t", 0, EPOCH_DURING_DELETE, deletes),), ())
        )
    assert not path.exists()


def test_pending_deletion_spares_the_log_of_a_recreated_topic(
    broker: StorageBroker,
) -> None:
    """The replica has caught up while the old topic's deletion was still pending, and is about to join the ISR."""
    broker.set_topics(topic("t", generation=1))
    append_batch(broker.partition())
    image = broker.metadata.image
    hold = commands_for(BROKER_ID, ClusterImage(), image).host
    broker.replicas.apply_commands(
        ReplicaCommands(image.controller_epoch, {}, (StopReplica("t", 0, EPOCH_DURING_DELETE, True),), hold)
    )
    assert broker.partition().log_end_offset == 1


def test_stale_controller_cannot_delete_a_replica(broker: StorageBroker) -> None:
    """It may not know that it has been replaced, or which topics were created since."""
    old = broker.metadata.image._replace(controller_epoch=1)
    broker.set_image(old)
    broker.set_image(old._replace(controller_epoch=2).with_topics([topic("t")]))
    append_batch(broker.partition())
    commands = commands_for(BROKER_ID, broker.metadata.image, old)
    assert commands.stop
    assert raised_code(broker.replicas.apply_commands, commands) == ErrorCode.STALE_CONTROLLER_EPOCH
    assert broker.partition().log_end_offset == 1


def test_new_partition_goes_to_the_log_dir_with_the_fewest_logs(tmp_path: Path) -> None:
    broker = StorageBroker(tmp_path, dirs=3)
    broker.set_topics(topic("t", 6))
    assert [len(directory.logs) for directory in broker.log_dirs.dirs] == [2, 2, 2]
    broker.log_dirs.abandon()


def test_changed_topic_settings_reach_the_log(broker: StorageBroker) -> None:
    broker.set_topics(topic("t"))
    broker.set_topics(topic("t", config={"segment.bytes": "4096", "min.insync.replicas": "2"}))
    assert broker.partition().log.settings.segment_bytes == 4096
    for _ in range(10):
        append_batch(broker.partition(), b"x" * 1000)
    assert len(broker.partition().log.segments) > 1


def test_changed_broker_settings_reach_the_log(broker: StorageBroker) -> None:
    broker.set_topics(topic("t"), topic("u", config={"max.message.bytes": "500"}))
    broker.replicas.reconfigure(broker.config.with_dynamic(default={"message.max.bytes": "100"}))
    assert (
        raised_code(broker.partition("t").append_as_leader, batch(b"x" * 200), CLIENT)
        == ErrorCode.MESSAGE_TOO_LARGE
    )
    assert append_batch(broker.partition("u"), b"x" * 200) == 0


async def test_settings_of_many_logs_are_updated_in_batches(
    broker: StorageBroker, monkeypatch: pytest.MonkeyPatch
) -> None:
    """If the settings change again during the update, the newer ones win."""
    monkeypatch.setattr(partition_settings, "UPDATE_BATCH_SIZE", 3)
    broker.set_topics(topic("t", 10))
    partitions = [broker.partition("t", index) for index in range(10)]

    def limited_to(limit: int) -> int:
        return sum(each.log.settings.max_message_bytes == limit for each in partitions)

    broker.replicas.reconfigure(broker.config.with_dynamic(default={"message.max.bytes": "100"}))
    assert limited_to(100) == 3
    broker.replicas.settings.configure("t", {"max.message.bytes": "200"})
    with monitor_loop(lambda: limited_to(200)) as monitor:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(broker.upkeep.run)
            await trio.testing.wait_all_tasks_blocked()
            nursery.cancel_scope.cancel()
    assert limited_to(200) == 10
    assert monitor.max_per_iteration == 3


def test_validate_all_records_can_be_changed_dynamically(broker: StorageBroker) -> None:
    broker.set_topics(topic("t"))
    for enabled in ("true", "false"):
        config = broker.config.with_dynamic(default={"pykbroker.validate.all.records": enabled})
        broker.replicas.reconfigure(config)
        assert broker.partition().log.settings.validate_all_records == (enabled == "true")


def test_restart_keeps_records_and_high_watermark(broker: StorageBroker) -> None:
    broker.set_topics(topic("t", 2))
    append_batch(broker.partition("t", 1), b"a", b"b")
    broker.restart()
    assert broker.partition("t", 1).high_watermark == 2
    assert values(broker.partition("t", 1).read(0, 1000).records) == [b"a", b"b"]


def test_crash_keeps_what_was_written(broker: StorageBroker) -> None:
    broker.set_topics(topic("t"))
    append_batch(broker.partition(), b"a")
    append_batch(broker.partition(), b"b")
    broker.restart(crash=True)
    assert values(broker.partition().read(0, 1000).records) == [b"a", b"b"]


def test_high_watermark_of_a_replicated_partition_comes_from_the_checkpoint(broker: StorageBroker) -> None:
    broker.set_topics(topic("t"))
    append_batch(broker.partition(), b"a")
    broker.set_topics(topic("t", replicas=(0, 1), leader_epoch=1))
    append_batch(broker.partition(), b"b")
    broker.restart()
    assert (broker.partition().high_watermark, broker.partition().log_end_offset) == (1, 2)


def test_unknown_log_is_renamed_to_stray_instead_of_deleted(broker: StorageBroker, tmp_path: Path) -> None:
    broker.set_topics(topic("t"), topic("u"))
    append_batch(broker.partition("t"))
    append_batch(broker.partition("u"))
    broker.metadata.swap(broker.metadata.image.without_topics(["t"]).with_topics([topic("u", generation=1)]))
    broker.restart()
    assert broker.partition("u").log_end_offset == 0
    names = sorted(path.name for path in (tmp_path / "log0").iterdir() if path.is_dir())
    assert [name.split(".")[0] for name in names] == ["t-0", "u-0", "u-0"]
    assert sum(name.endswith("-stray") for name in names) == 2
    broker.set_topics(topic("t", generation=1))
    assert broker.partition("t").log_end_offset == 0
    broker.restart()


def test_empty_log_with_another_topic_id_is_deleted(broker: StorageBroker, tmp_path: Path) -> None:
    """Two brokers can start to create the same topic, and only the controller succeeds."""
    broker.set_topics(topic("t"))
    broker.set_topics(topic("t", generation=1))
    append_batch(broker.partition())
    names = [path.name for path in (tmp_path / "log0").iterdir() if path.is_dir()]
    assert not any(name.endswith("-stray") for name in names), names


@pytest.mark.slower
def test_one_flipped_bit_in_partition_metadata_does_not_empty_a_partition(
    broker: StorageBroker, tmp_path: Path
) -> None:
    """The flip can produce another valid topic ID, which must not make the log a stray."""
    broker.set_topics(topic("t"))
    append_batch(broker.partition(), b"a")
    file = tmp_path / "log0/t-0/partition.metadata"
    good = file.read_bytes()
    for bit in range(0, len(good) * 8, 3):
        damaged = bytearray(good)
        damaged[bit // 8] ^= 1 << bit % 8
        file.write_bytes(damaged)
        broker.restart(crash=bool(bit % 2))
        assert values(broker.partition().read(0, 1000).records) == [b"a"], bytes(damaged)
        assert parse_partition_metadata(file.read_bytes()) == topic_id("t")
