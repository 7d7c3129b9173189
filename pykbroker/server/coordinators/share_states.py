"""This broker's share coordinator, which runs core/share_state on the partitions of __share_group_state.

`ShareStatePersister` is the client through which partition leaders and group coordinators reach the share coordinator
of a share-partition, on this broker or another.

Kafka counterparts: ShareCoordinatorService and PersisterStateManager.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from typing import Any, TypeVar

import trio

from pykbroker.base.machine.clock import Clock
from pykbroker.base.program_log import get_logger
from pykbroker.config.broker import BrokerConfig
from pykbroker.core.cluster.image import ClusterImage
from pykbroker.core.cluster.placement import partition_of
from pykbroker.core.cluster.topics import SHARE_GROUP_STATE_TOPIC
from pykbroker.core.coordinator_machine import CommandWithResult
from pykbroker.core.share_state.commands import DeleteBefore, MeasureLog, SnapshotAll, StateCommand
from pykbroker.core.share_state.machine import ShareCoordinatorRules, ShareStateMachine
from pykbroker.core.share_state.records import Record
from pykbroker.errors import ApiError
from pykbroker.server.coordinators.coordinator import Coordinator
from pykbroker.server.coordinators.shard import Shard, ShardOptions
from pykbroker.server.partitions.partition import Partition
from pykbroker.server.partitions.record_deletion import delete_records
from pykbroker.server.peers.peer import Peer
from pykbroker.server.peers.share_state_requests import (
    SHARE_STATE_APIS,
    StateRequest,
    StateResult,
    parse_results,
    to_request,
)
from wire.errors import ErrorCode
from wire.records.batch import Codec

logger = get_logger(__name__)

Result = TypeVar("Result")

RETRIABLE_ERRORS = (
    ErrorCode.NOT_COORDINATOR,
    ErrorCode.COORDINATOR_NOT_AVAILABLE,
    ErrorCode.COORDINATOR_LOAD_IN_PROGRESS,
)
BACKOFFS_S = (0.02, 0.05, 0.1, 0.2, 0.5, 1.0, 2.0)
COMMANDS_PER_YIELD = 20  # This many local commands take a few milliseconds.


class ShareStateCoordinator(Coordinator[StateCommand, Record]):
    def __init__(
        self, broker_id: int, config: BrokerConfig, clock: Clock, partition: Callable[[str, int], Partition]
    ) -> None:
        rules = ShareCoordinatorRules(
            config.integer("share.coordinator.snapshot.update.records.per.snapshot"),
            config.integer("share.coordinator.state.topic.prune.interval.ms"),
        )
        options = ShardOptions(
            config.integer("share.coordinator.write.timeout.ms") / 1000,
            Codec(config.integer("share.coordinator.state.topic.compression.codec")),
            replay_all=True,
        )
        super().__init__(
            SHARE_GROUP_STATE_TOPIC,
            lambda _partition: ShareStateMachine(rules),
            broker_id,
            clock,
            partition,
            self._perform_effect,
            options,
        )

    def _perform_effect(self, shard: Shard[StateCommand, Record], effect: MeasureLog | DeleteBefore) -> None:
        """Run a step of pruning, which deletes the records that snapshots have superseded."""
        index = next(index for index, each in self._shards.items() if each is shard)
        partition = self._partition(self.topic, index)
        if isinstance(effect, MeasureLog):
            end = partition.log_end_offset
            if end - partition.log_start_offset > effect.max_records:
                shard.enqueue(SnapshotAll(end))
            return
        try:
            delete_records(partition, effect.offset)
        except (ApiError, OSError) as error:
            logger.warning("Cannot prune obsolete share group state from %s: %s", shard.name, error)


class ShareStatePersister:
    """Routes commands to the share coordinator of each share-partition.

    Args:
        ensure_topic: Creates __share_group_state if it is missing.
        peer: Returns the connection to a broker for a named purpose.
    """

    def __init__(
        self,
        broker_id: int,
        local: ShareStateCoordinator,
        image: Callable[[], ClusterImage],
        peer: Callable[[int, str], Peer],
        ensure_topic: Callable[[str], Awaitable[object]],
    ) -> None:
        self._broker_id = broker_id
        self._local = local
        self._image = image
        self._peer = peer
        self._ensure_topic = ensure_topic

    async def submit(self, command: CommandWithResult[Result]) -> Result:
        (result,) = await self.submit_all([command])
        return result

    async def submit_all(self, commands: Sequence[CommandWithResult[Result]]) -> list[Result]:
        """Run commands of one type and group, and return their results in order.

        Retry transient errors for a few seconds.
        """
        if not commands:
            return []
        outcomes: dict[int, Any] = {}
        remaining: dict[int, Any] = dict(enumerate(commands))
        for backoff_s in (*BACKOFFS_S, None):
            outcomes |= await self._send_once(remaining)
            remaining = {at: remaining[at] for at in remaining if error_of(outcomes[at]) in RETRIABLE_ERRORS}
            if not remaining or backoff_s is None:
                break
            await trio.sleep(backoff_s)
        return [outcomes[at] for at in range(len(commands))]

    async def _send_once(self, commands: dict[int, StateRequest]) -> dict[int, StateResult]:
        if SHARE_GROUP_STATE_TOPIC not in self._image().topics:
            try:
                await self._ensure_topic(SHARE_GROUP_STATE_TOPIC)
            except ApiError:
                return {at: error_result(command) for at, command in commands.items()}
        outcomes: dict[int, StateResult] = {}
        remote: dict[int, dict[int, StateRequest]] = {}
        for at, command in commands.items():
            leader = self._leader(command.key.coordinator_key)
            if leader == self._broker_id:
                outcomes[at] = await self._send_local(command)
                if not len(outcomes) % COMMANDS_PER_YIELD:
                    await trio.lowlevel.checkpoint()
            elif leader < 0:
                outcomes[at] = error_result(command)
            else:
                remote.setdefault(leader, {})[at] = command
        for leader, batch in remote.items():
            outcomes |= zip(batch, await self._send_remote(leader, list(batch.values())), strict=True)
        return outcomes

    def _leader(self, key: str) -> int:
        image = self._image()
        topic = image.topics.get(SHARE_GROUP_STATE_TOPIC)
        return -1 if topic is None else topic.partitions[partition_of(key, len(topic.partitions))].leader

    async def _send_local(self, command: StateRequest) -> StateResult:
        try:
            return await self._local.submit(command.key.coordinator_key, command)
        except ApiError as error:
            return error_result(command, error.code)

    async def _send_remote(self, leader: int, commands: Sequence[StateRequest]) -> list[StateResult]:
        api = SHARE_STATE_APIS[type(commands[0])].api
        try:
            response = await self._peer(leader, "share state").request(api, to_request(commands))
        except OSError as error:
            logger.warning("Cannot reach the share coordinator on broker %d: %s", leader, error)
            return [error_result(command) for command in commands]
        return parse_results(commands, response)


def error_result(command: StateRequest, code: ErrorCode = ErrorCode.COORDINATOR_NOT_AVAILABLE) -> StateResult:
    return SHARE_STATE_APIS[type(command)].failed(code)


def error_of(result: StateResult) -> ErrorCode:
    return result if isinstance(result, ErrorCode) else result.error
