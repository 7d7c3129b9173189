"""ListGroups (key 16): list the groups that this broker coordinates.

Versions: v3 is flexible. v4 adds the group state and a filter for it (KIP-518). v5 does the same for
the group type (KIP-848).
"""

from __future__ import annotations

from collections.abc import Container, Iterable, Sequence

from pykbroker.api.context import Context
from pykbroker.core.groups.classic.states import ClassicGroupState
from pykbroker.core.groups.commands import ListedGroup as Listed
from pykbroker.core.groups.commands import ListGroups
from pykbroker.core.groups.group_types import GROUP_TYPES
from pykbroker.core.groups.membership import GroupState
from wire.messages.list_groups import ListedGroup, ListGroupsRequest, ListGroupsResponse

STATES = frozenset(("not_ready", *(state.value.lower() for state in (*ClassicGroupState, *GroupState))))
MAX_INLINE_GROUPS = 100  # more are listed in a worker thread


def normalize_filter(names: Iterable[str], known: Container[str]) -> tuple[str, ...]:
    """Reduce a filter to its known values in lower case, since every coordinator shard iterates over it.

    If no value is known, one unknown value remains, because an empty filter would match everything.
    """
    matched: set[str] = set()
    unknown: tuple[str, ...] = ()
    for name in names:
        normalized = name.strip().lower()
        if normalized in known:
            matched.add(normalized)
        elif not unknown:
            unknown = (normalized,)
    return tuple(matched) or unknown


async def handle(ctx: Context, request: ListGroupsRequest) -> ListGroupsResponse:
    states = await ctx.maybe_offload(normalize_filter, request.states_filter, STATES)
    command = ListGroups(
        states, await ctx.maybe_offload(normalize_filter, request.types_filter, frozenset(GROUP_TYPES))
    )
    shards = await ctx.broker.groups.submit_to_all(command)
    ctx.is_large = ctx.is_large or sum(map(len, shards)) > MAX_INLINE_GROUPS
    return await ctx.maybe_offload(build_response, shards)


def build_response(shards: Sequence[Sequence[Listed]]) -> ListGroupsResponse:
    return ListGroupsResponse(
        groups=[
            ListedGroup(
                group_id=group.group_id,
                protocol_type=group.protocol_type,
                group_state=group.state,
                group_type=group.type,
            )
            for groups in shards
            for group in groups
        ]
    )
