"""The group coordinator of this broker: machines of core/groups over the partitions of __consumer_offsets.

(Kafka: GroupCoordinatorService)
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from pykbroker.core.cluster.topics import OFFSETS_TOPIC
from pykbroker.core.groups.rules import GroupRules
from pykbroker.errors import ApiError
from pykbroker.machine.clock import Clock
from pykbroker.machine.threads import Threads, WorkerThreads
from pykbroker.program_log import get_logger
from pykbroker.server.coordinators.coordinator import Coordinator
from pykbroker.server.coordinators.shard import ShardOptions
from wire.errors import ErrorCode
from wire.records.batch import Codec

logger = get_logger(__name__)

if TYPE_CHECKING:
    from pykbroker.config.broker import BrokerConfig
    from pykbroker.core.groups.commands import GroupCommand
    from pykbroker.core.groups.consumer.commands import MatchTopics
    from pykbroker.core.groups.decisions import LongDecision
    from pykbroker.core.groups.machine import GroupMachine
    from pykbroker.core.groups.records import Record
    from pykbroker.core.groups.share.commands import Effect as ShareEffect
    from pykbroker.server.coordinators.shard import Shard
    from pykbroker.server.coordinators.share_states import ShareStates
    from pykbroker.server.coordinators.streams_topics import InternalTopics
    from pykbroker.server.coordinators.topic_patterns import TopicPatterns
    from pykbroker.server.partitions.partition import Partition

    Base = Coordinator[GroupCommand, Record]
    GroupShard = Shard[GroupCommand, Record]
else:
    Base = Coordinator  # a start does not import what it is made for


class GroupCoordinator(Base):
    """rules: the limits of groups, as the broker's settings have them. threads: for what takes long. share_states: keep what
    share groups have done with partitions.
    """

    def __init__(
        self,
        broker_id: int,
        config: BrokerConfig,
        clock: Clock,
        partition: Callable[[str, int], Partition],
        threads: Threads | None = None,
        share_states: Callable[[], ShareStates] | None = None,
    ) -> None:
        self.rules = rules = GroupRules.resolve(config)
        options = ShardOptions(
            config.integer("offsets.commit.timeout.ms") / 1000,
            Codec(config.integer("offsets.topic.compression.codec")),
        )

        def make_machine(partition: Partition) -> GroupMachine:
            from pykbroker.core.groups.machine import GroupMachine  # nothing that a start should pay for

            return GroupMachine(
                rules._replace(max_batch_bytes=lambda: partition.settings.largest_batch_bytes)
            )

        super().__init__(
            OFFSETS_TOPIC, make_machine, broker_id, clock, partition, self._perform_effect, options
        )
        self._threads = threads or WorkerThreads()
        self._patterns: TopicPatterns | None = None
        self._internal_topics: InternalTopics | None = None
        self._share_states = share_states

    @property
    def patterns(self) -> TopicPatterns:
        """Of what consumers subscribe to."""
        if self._patterns is None:
            from pykbroker.server.coordinators.topic_patterns import TopicPatterns

            self._patterns = TopicPatterns(self.turns)
        return self._patterns

    def machines(self) -> list[GroupMachine]:
        """What they know of groups is to be read at once, or copied: it changes."""
        machines: list[Any] = self.loaded_machines()
        return machines

    @property
    def internal_topics(self) -> InternalTopics:
        """Of applications of Kafka Streams."""
        if self._internal_topics is None:
            from pykbroker.server.coordinators.streams_topics import InternalTopics

            assert self._nursery is not None, "start() comes first"
            self._internal_topics = InternalTopics(self._nursery, self._clock)
        return self._internal_topics

    def _perform_effect(self, shard: GroupShard, effect: MatchTopics | ShareEffect | LongDecision) -> None:
        from pykbroker.core.groups.consumer.commands import MatchTopics
        from pykbroker.core.groups.decisions import LongDecision

        assert self._nursery is not None
        if isinstance(effect, MatchTopics):
            self._nursery.start_soon(self._match, shard, effect)
        elif isinstance(effect, LongDecision):
            self._nursery.start_soon(self._decide, shard, effect)
        else:
            assert self._share_states is not None
            from pykbroker.server.coordinators.share_effects import perform

            self._nursery.start_soon(perform, shard, self._share_states(), effect)

    async def _decide(self, shard: GroupShard, decision: LongDecision) -> None:
        from pykbroker.core.groups.decisions import decide, failed

        try:
            decided = await self._threads.run(decide, decision)
        except Exception as error:
            logger.error("the group %s cannot go on", decision.command.group_id, exc_info=error)
            decided = failed(decision, ApiError(ErrorCode.UNKNOWN_SERVER_ERROR))
        shard.tell(decided)

    async def _match(self, shard: GroupShard, effect: MatchTopics) -> None:
        from pykbroker.core.groups.consumer.commands import TopicsMatched

        group_id, patterns, image, sees = effect
        matches = {pattern: await self.patterns.match(pattern, image.topics, sees) for pattern in patterns}
        shard.tell(TopicsMatched(group_id, matches, image))
