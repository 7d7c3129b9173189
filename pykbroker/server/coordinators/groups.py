"""This broker's group coordinator, which runs core/groups on the partitions of __consumer_offsets.

Kafka counterpart: GroupCoordinatorService.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Mapping
from functools import cached_property
from typing import TYPE_CHECKING

from pykbroker.base.machine.clock import Clock, ClockJumpDetector
from pykbroker.base.machine.threads import Threads, WorkerThreads
from pykbroker.base.program_log import get_logger
from pykbroker.core.cluster.topics import OFFSETS_TOPIC
from pykbroker.core.groups.commands import GroupDowngraded
from pykbroker.core.groups.consumer.commands import MatchTopics, TopicsMatched
from pykbroker.core.groups.machine import GroupCommand, GroupMachine
from pykbroker.core.groups.modern_manager import OffloadedDecision, fail_offloaded, run_offloaded
from pykbroker.core.groups.records import Record
from pykbroker.core.groups.rules import GroupRules
from pykbroker.core.groups.share.commands import Effect as ShareEffect
from pykbroker.errors import ApiError
from pykbroker.server.coordinators.coordinator import Coordinator
from pykbroker.server.coordinators.disconnected_members import DisconnectedMembers
from pykbroker.server.coordinators.pattern_matching import matching_names
from pykbroker.server.coordinators.shard import Shard, ShardOptions
from pykbroker.server.coordinators.share_effects import run_share_effect
from pykbroker.server.coordinators.streams_topics import InternalTopicCreator
from wire.errors import ErrorCode
from wire.records.batch import Codec

logger = get_logger(__name__)

if TYPE_CHECKING:
    from pykbroker.config.broker import BrokerConfig
    from pykbroker.server.coordinators.share_states import ShareStatePersister
    from pykbroker.server.partitions.partition import Partition

GroupShard = Shard[GroupCommand, Record]
BeforeMatched = Callable[[str, Mapping[str, frozenset[str]]], Awaitable[None]]


class GroupCoordinator(Coordinator[GroupCommand, Record]):
    """The coordinator of groups and their offsets.

    Args:
        threads: Runs expensive decisions.
        share_states: Returns the client of the share coordinators.
        before_matched: Awaited before a group gets the topics that match its patterns (pykbroker/races).
    """

    def __init__(
        self,
        broker_id: int,
        config: BrokerConfig,
        clock: Clock,
        partition: Callable[[str, int], Partition],
        threads: Threads | None = None,
        share_states: Callable[[], ShareStatePersister] | None = None,
        before_matched: BeforeMatched | None = None,
        jumps: ClockJumpDetector | None = None,
    ) -> None:
        self.rules = rules = GroupRules.resolve(config)._replace(
            offset_value_version=config.behavior.offset_value_version
        )
        options = ShardOptions(
            config.integer("offsets.commit.timeout.ms") / 1000,
            Codec(config.integer("offsets.topic.compression.codec")),
        )

        def make_machine(partition: Partition) -> GroupMachine:
            return GroupMachine(rules._replace(max_batch_bytes=lambda: partition.settings.max_batch_bytes))

        super().__init__(
            OFFSETS_TOPIC, make_machine, broker_id, clock, partition, self._perform_effect, options, jumps
        )
        self._threads = threads or WorkerThreads()
        self._before_matched = before_matched
        self._share_states = share_states

    def machines(self) -> list[GroupMachine]:
        """Return the loaded state machines. Their state changes, so read or copy it before the next await."""
        return [each for each in self.loaded_machines() if isinstance(each, GroupMachine)]

    @cached_property
    def internal_topics(self) -> InternalTopicCreator:
        assert self._nursery is not None, "start() must be called first"
        return InternalTopicCreator(self._nursery, self._clock)

    @cached_property
    def disconnected_members(self) -> DisconnectedMembers:
        assert self._nursery is not None, "start() must be called first"
        return DisconnectedMembers(self.shard_for, self._nursery, self._clock)

    def _perform_effect(
        self, shard: GroupShard, effect: GroupDowngraded | MatchTopics | ShareEffect | OffloadedDecision
    ) -> None:
        assert self._nursery is not None
        if isinstance(effect, GroupDowngraded):
            shard.send(effect)
        elif isinstance(effect, MatchTopics):
            self._nursery.start_soon(self._match_topics, shard, effect)
        elif isinstance(effect, OffloadedDecision):
            self._nursery.start_soon(self._run_offloaded, shard, effect)
        else:
            assert self._share_states is not None
            self._nursery.start_soon(run_share_effect, shard, self._share_states(), effect)

    async def _run_offloaded(self, shard: GroupShard, decision: OffloadedDecision) -> None:
        try:
            result = await self._threads.run(run_offloaded, decision)
        except Exception as error:
            logger.error(
                "Unexpected error while updating group %s", decision.command.group_id, exc_info=error
            )
            result = fail_offloaded(decision, ApiError(ErrorCode.UNKNOWN_SERVER_ERROR))
        shard.send(result)

    async def _match_topics(self, shard: GroupShard, effect: MatchTopics) -> None:
        group_id, patterns, image, can_describe = effect
        matches = {
            pattern: await self._matching_topics(pattern, image.topics, can_describe) for pattern in patterns
        }
        if self._before_matched is not None:
            await self._before_matched(group_id, matches)
        shard.send(TopicsMatched(group_id, matches, image))

    async def _matching_topics(
        self, pattern: str, topics: Iterable[str], can_describe: Callable[[str], bool] | None
    ) -> frozenset[str]:
        """Return the matching topics that the client may describe.

        A pattern that another broker accepted, but this one does not support, matches nothing.
        """
        try:
            matched = await matching_names(self.turns, pattern, topics)
        except ValueError as error:
            logger.warning("Ignoring the unsupported subscription pattern %.100r: %s", pattern, error)
            return frozenset()
        allowed = []
        for topic in matched:
            if can_describe is None or can_describe(topic):
                allowed.append(topic)
            await self.turns.yield_if_due()
        return frozenset(allowed)
