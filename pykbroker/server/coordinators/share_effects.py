"""Runs the effects of share groups: initializing and deleting share-partition state on the share coordinator."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Any

from pykbroker.core.groups.share.commands import DropState, Effect, MakeState, StateDropped, StateMade
from pykbroker.core.share_state import commands as state_commands
from pykbroker.core.share_state.records import ShareKey
from wire.errors import ErrorCode

if TYPE_CHECKING:
    from pykbroker.server.coordinators.shard import Shard
    from pykbroker.server.coordinators.share_states import ShareStates


async def perform(shard: Shard[Any, Any], states: ShareStates, effect: Effect) -> None:
    group_id = effect.group_id
    commands: Sequence[state_commands.MakeState | state_commands.DropState]
    if isinstance(effect, MakeState):
        commands = [
            state_commands.MakeState(ShareKey(group_id, topic_id, partition), effect.state_epoch, offset)
            for topic_id, offsets in effect.offsets.items()
            for partition, offset in offsets.items()
        ]
    else:
        commands = [
            state_commands.DropState(ShareKey(group_id, topic_id, partition))
            for topic_id, partitions in effect.partitions.items()
            for partition in partitions
        ]
    codes: list[ErrorCode] = await states.ask(commands)
    errors = {
        (each.key.topic_id, each.key.partition): code
        for each, code in zip(commands, codes, strict=True)
        if code is not ErrorCode.NONE
    }
    shard.tell(StateDropped(effect, errors) if isinstance(effect, DropState) else StateMade(effect, errors))
