"""The share coordinator's APIs (KIP-932), through which partition leaders store the state of deliveries."""

from __future__ import annotations

import base64
from functools import partial
from random import Random
from typing import Any

import pytest

from pykbroker_conformance.frame import (
    SHARE,
    Kafka,
    case,
    eventually,
    make,
)
from pykbroker_conformance.frame.share_groups import SHARE_GROUPS
from wire.errors import ErrorCode
from wire.messages.delete_share_group_state import DeleteShareGroupStateRequest
from wire.messages.initialize_share_group_state import InitializeShareGroupStateRequest
from wire.messages.read_share_group_state import ReadShareGroupStateRequest
from wire.messages.read_share_group_state_summary import ReadShareGroupStateSummaryRequest
from wire.messages.write_share_group_state import WriteShareGroupStateRequest
from wire.schema import Message

# Delivery states
AVAILABLE = 0
ACKNOWLEDGED = 2
ARCHIVED = 4

STATE_EPOCH = 5
APIS = (
    InitializeShareGroupStateRequest,
    ReadShareGroupStateRequest,
    WriteShareGroupStateRequest,
    ReadShareGroupStateSummaryRequest,
    DeleteShareGroupStateRequest,
)

state_case = partial(
    case,
    versions="latest",
    feature="share groups",
    why="KIP-932; ShareCoordinatorShard",
    also=APIS,
    needs=SHARE_GROUPS,
)


class StoredState:
    """The initialized state of a new group for partition 0 of a new topic."""

    def __init__(self, kafka: Kafka) -> None:
        self.kafka = kafka
        self.group = kafka.name("group")
        self.topic = kafka.topic()
        eventually(
            lambda: self.send(InitializeShareGroupStateRequest, state_epoch=STATE_EPOCH).error_code == 0
        )

    def send(self, api: Message, partition: int = 0, **fields: Any) -> Any:
        topic_id = base64.urlsafe_b64encode(self.topic.id).decode().rstrip("=")
        coordinator = self.kafka.coordinator(f"{self.group}:{topic_id}:{partition}", SHARE)
        topics = [{"topic_id": self.topic.id, "partitions": [{"partition": partition} | fields]}]
        (result,) = self.kafka.request(
            make(api, {"group_id": self.group, "topics": topics}), to=coordinator
        ).results
        return result.partitions[0]

    def write(self, **fields: Any) -> int:
        return int(self.send(WriteShareGroupStateRequest, **{"state_epoch": STATE_EPOCH} | fields).error_code)


@state_case(WriteShareGroupStateRequest)
def test_earlier_epochs_are_fenced(kafka: Kafka) -> None:
    """A read with a new leader epoch fences earlier leaders, and an initialization fences earlier state epochs."""
    state = StoredState(kafka)
    assert state.send(ReadShareGroupStateRequest, leader_epoch=3).state_epoch == STATE_EPOCH
    assert state.send(ReadShareGroupStateRequest, leader_epoch=2).error_code == ErrorCode.FENCED_LEADER_EPOCH
    assert state.write(leader_epoch=2) == ErrorCode.FENCED_LEADER_EPOCH
    assert state.write(leader_epoch=3, state_epoch=STATE_EPOCH - 1) == ErrorCode.FENCED_STATE_EPOCH
    assert state.write(leader_epoch=3, start_offset=7) == 0
    stale = state.send(InitializeShareGroupStateRequest, state_epoch=STATE_EPOCH - 1)
    assert stale.error_code == ErrorCode.FENCED_STATE_EPOCH
    summary = state.send(ReadShareGroupStateSummaryRequest)
    assert (summary.state_epoch, summary.leader_epoch, summary.start_offset) == (STATE_EPOCH, 3, 7)
    assert state.send(DeleteShareGroupStateRequest).error_code == 0
    assert state.send(ReadShareGroupStateSummaryRequest).start_offset == -1


@state_case(InitializeShareGroupStateRequest, ReadShareGroupStateSummaryRequest, DeleteShareGroupStateRequest)
def test_state_of_an_unknown_partition(kafka: Kafka, api: Message) -> None:
    """A partition that the topic does not have returns UNKNOWN_TOPIC_OR_PARTITION."""
    state = StoredState(kafka)
    eventually(lambda: state.send(api, partition=1).error_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)


@pytest.mark.parametrize("seed", range(2), ids="seed{}".format)
@state_case(WriteShareGroupStateRequest, why="KIP-932; PersisterStateBatchCombiner")
def test_overlapping_writes(kafka: Kafka, seed: int) -> None:
    """The coordinator keeps the write with the highest delivery count, then state, for each offset from the start offset."""
    state = StoredState(kafka)
    rng = Random(seed)
    expected: dict[int, tuple[int, int]] = {}
    for start in range(20):
        first = max(0, start + rng.randint(-4, 10))
        last = first + rng.randrange(6)
        written = rng.randint(1, 3), rng.choice((AVAILABLE, ACKNOWLEDGED, ARCHIVED))
        row = {
            "first_offset": first,
            "last_offset": last,
            "delivery_count": written[0],
            "delivery_state": written[1],
        }
        assert state.write(start_offset=start, state_batches=[row]) == 0
        for offset in range(max(first, start), last + 1):
            expected[offset] = max(written, expected.get(offset, written))
        expected.pop(start - 1, None)
        stored = state.send(ReadShareGroupStateRequest)
        found = {
            offset: (row.delivery_count, row.delivery_state)
            for row in stored.state_batches
            for offset in range(row.first_offset, row.last_offset + 1)
        }
        assert (stored.start_offset, found) == (start, expected)


@state_case(ReadShareGroupStateSummaryRequest, DeleteShareGroupStateRequest)
def test_state_of_a_negative_partition(kafka: Kafka, api: Message) -> None:
    """A negative partition returns INVALID_REQUEST."""
    state = StoredState(kafka)
    eventually(lambda: state.send(api, partition=-1).error_code == ErrorCode.INVALID_REQUEST)
