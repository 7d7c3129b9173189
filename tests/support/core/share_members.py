"""Simulated share group members (KIP-932), and their group driver."""

from __future__ import annotations

from typing import Any

from pykbroker.base.partition_ids import TopicIdPartition
from pykbroker.core.groups.commands import GroupHeartbeatResult
from pykbroker.core.groups.share.commands import (
    DeletePartitionState,
    DescribeShareGroup,
    InitializePartitions,
    PartitionsInitialized,
    PartitionStateDeleted,
    ShareGroupDescription,
    ShareHeartbeat,
)
from tests.support.core.group_driver import GROUP, TopicAwareDriver
from wire.errors import ErrorCode


class ShareGroupDriver(TopicAwareDriver):
    """A driver for share groups, which also stands in for the share coordinator.

    Attributes:
        defer_effects: Whether requests to the share coordinator wait until `finish_effects` is called.
        states: The start offset of each initialized partition.
        errors: The error with which the initialization of a partition fails.
    """

    def __init__(self, **topics: int) -> None:
        self.states: dict[TopicIdPartition, int] = {}
        super().__init__()
        self.set_topics(**topics)

    def _load(self) -> None:
        self.defer_effects = False
        self.waiting: list[InitializePartitions | DeletePartitionState] = []
        self.errors: dict[TopicIdPartition, ErrorCode] = {}
        super()._load()

    def perform(self, effect: Any) -> None:
        self.waiting.append(effect)
        if not self.defer_effects:
            self.finish_effects()

    def finish_effects(self) -> None:
        while self.waiting:
            effect = self.waiting.pop(0)
            if isinstance(effect, InitializePartitions):
                requested = {
                    (topic, i): offset for topic, each in effect.offsets.items() for i, offset in each.items()
                }
                self.states |= {key: offset for key, offset in requested.items() if key not in self.errors}
                self.notify(
                    PartitionsInitialized(
                        effect, {key: self.errors[key] for key in requested if key in self.errors}
                    )
                )
            else:
                for topic, partitions in effect.partitions.items():
                    for index in partitions:
                        self.states.pop((topic, index), None)
                self.notify(PartitionStateDeleted(effect, {}))
        self.advance(0)

    def describe(self) -> ShareGroupDescription | None:
        found: ShareGroupDescription | None = self.call(DescribeShareGroup(GROUP))
        return found


class ShareMember:
    """A share group member that applies each assignment that it receives."""

    def __init__(self, driver: ShareGroupDriver, member_id: str, *topics: str) -> None:
        self.driver, self.id, self.topics = driver, member_id, topics
        self.epoch = 0
        self.owned: dict[bytes, list[int]] = {}

    def heartbeat(self, **changes: Any) -> GroupHeartbeatResult:
        fields: dict[str, Any] = {"group_id": GROUP, "member_id": self.id, "epoch": self.epoch}
        if not self.epoch:
            fields["topics"] = self.topics
        result: GroupHeartbeatResult = self.driver.call(ShareHeartbeat(**fields | changes))
        if isinstance(result, GroupHeartbeatResult) and result.error is ErrorCode.NONE:
            self.epoch = max(result.epoch, 0)
            if result.assignment is not None:
                self.owned = {topic: sorted(each) for topic, each in result.assignment.items()}
        return result
