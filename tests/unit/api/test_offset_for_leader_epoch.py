"""OffsetForLeaderEpoch (KIP-101, KIP-279, KIP-320)."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from pykbroker.log.batches.validate import AppendOrigin
from tests.support.handlers.handler_client import versions_of
from tests.support.handlers.storage_broker import StorageBroker, batch, topic
from wire.errors import ErrorCode
from wire.messages.offset_for_leader_epoch import (
    OffsetForLeaderEpochRequest,
    OffsetForLeaderPartition,
    OffsetForLeaderTopic,
)


@pytest.fixture
def broker(tmp_path: Path) -> Iterator[StorageBroker]:
    """A broker whose log has offsets 0 to 2 from epoch 2, and offsets 3 and 4 from epoch 5."""
    broker = StorageBroker(tmp_path)
    broker.set_topics(topic("t", leader_epoch=2))
    broker.partition().append_as_leader(batch(b"a", b"b", b"c"), AppendOrigin.CLIENT, 1)
    broker.update_partitions("t", leader_epoch=5)
    broker.partition().append_as_leader(batch(b"d", b"e"), AppendOrigin.CLIENT, 1)
    yield broker
    broker.log_dirs.abandon()


def epoch_end(
    broker: StorageBroker, epoch: int, current: int = -1, version: int = 4, name: str = "t", index: int = 0
) -> tuple[int, int, int]:
    """Send the request for one partition, and return the error code, leader epoch and end offset."""
    requested = OffsetForLeaderPartition(partition=index, current_leader_epoch=current, leader_epoch=epoch)
    request = OffsetForLeaderEpochRequest(topics=[OffsetForLeaderTopic(topic=name, partitions=[requested])])
    (topic_response,) = broker.client.send(version, request).topics
    (row,) = topic_response.partitions
    assert (topic_response.topic, row.partition) == (name, index)
    return row.error_code, row.leader_epoch, row.end_offset


@pytest.mark.parametrize("version", versions_of("OffsetForLeaderEpoch"))
def test_end_offset_of_an_epoch_is_returned_in_every_version(broker: StorageBroker, version: int) -> None:
    assert epoch_end(broker, 2, version=version) == (0, 2 if version >= 1 else -1, 3)
    assert epoch_end(broker, 5, version=version) == (0, 5 if version >= 1 else -1, 5)


def test_epoch_without_records_returns_the_previous_epoch(broker: StorageBroker) -> None:
    assert epoch_end(broker, 3) == (0, 2, 3)


@pytest.mark.parametrize("epoch", [1, 0, -2])
def test_epoch_before_the_first_ends_at_the_first_epochs_start(broker: StorageBroker, epoch: int) -> None:
    """This includes negative epochs other than -1, as in Kafka's LeaderEpochFileCache.endOffsetFor."""
    assert epoch_end(broker, epoch) == (0, epoch, 0)


@pytest.mark.parametrize("epoch", [6, -1])
def test_future_or_undefined_epoch_returns_no_offset(broker: StorageBroker, epoch: int) -> None:
    assert epoch_end(broker, epoch) == (0, -1, -1)


def test_epochs_survive_a_crash(broker: StorageBroker) -> None:
    broker.restart(crash=True)
    assert epoch_end(broker, 2) == (0, 2, 3)


def test_current_leader_epoch_is_checked(broker: StorageBroker) -> None:
    assert epoch_end(broker, 2, current=4) == (ErrorCode.FENCED_LEADER_EPOCH, -1, -1)
    assert epoch_end(broker, 2, current=5) == (0, 2, 3)
    assert epoch_end(broker, 2, current=6) == (ErrorCode.UNKNOWN_LEADER_EPOCH, -1, -1)


def test_unknown_or_remote_partition_returns_an_error(broker: StorageBroker) -> None:
    broker.set_topics(topic("far", leader=1, replicas=(1,)))
    assert epoch_end(broker, 2, name="nope") == (ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, -1, -1)
    assert epoch_end(broker, 2, index=1) == (ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, -1, -1)
    assert epoch_end(broker, 2, name="far") == (ErrorCode.NOT_LEADER_OR_FOLLOWER, -1, -1)
