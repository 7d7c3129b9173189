"""Controller election: /controller names the controller, and /controller_epoch counts the elections.

/controller is ephemeral, so it lasts as long as the winner's session. If its content is unreadable, the owning session
identifies the broker. A /controller without a session names no broker, and the next election replaces it. The epoch
never decreases, whatever was written to its znode, because brokers reject requests with an older controller epoch.

Kafka counterpart: KafkaZkClient.registerControllerAndIncrementControllerEpoch.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from typing import NamedTuple

from pykbroker.base.program_log import get_logger
from pykbroker.core.cluster import znodes
from pykbroker.core.cluster.image import NO_CONTROLLER
from pykbroker.server.cluster.image_loading import list_subtree_children_first
from zk.data import WatchEvent
from zk.errors import MultiError, NoNode
from zk.operations import Create, Delete, SetData, Step
from zk.store import Store

logger = get_logger(__name__)

MISSING = -1


class ControllerTerm(NamedTuple):
    """A controller, its epoch, and the version of /controller_epoch that its writes check."""

    controller_id: int
    epoch: int
    version: int


class ControllerZnode(NamedTuple):
    """The content of /controller. `controller_id` is NO_CONTROLLER if it names no broker."""

    controller_id: int
    version: int
    is_malformed: bool = False


async def read_controller(
    store: Store, watch: Callable[[WatchEvent], object] | None = None
) -> ControllerZnode:
    """Read /controller. Raise NoNode if it does not exist."""
    data, stat = await store.get(znodes.CONTROLLER, watch)
    if not stat.ephemeral_owner:
        logger.error("Ignoring %s: it belongs to no session, so it names no controller", znodes.CONTROLLER)
        return ControllerZnode(NO_CONTROLLER, stat.version)
    try:
        return ControllerZnode(znodes.parse_controller(data), stat.version)
    except znodes.MalformedZnode as error:
        broker_id = await _broker_of(store, stat.ephemeral_owner)
        logger.error("%s; its session belongs to broker %d", error, broker_id)
        return ControllerZnode(broker_id, stat.version, is_malformed=True)


async def _broker_of(store: Store, session_id: int) -> int:
    """Return the broker that is registered in this session, or NO_CONTROLLER."""
    for name in (await store.children(znodes.BROKER_IDS))[0]:
        stat = await store.exists(f"{znodes.BROKER_IDS}/{name}")
        if stat is not None and stat.ephemeral_owner == session_id:
            try:
                return znodes.parse_broker_id(name)
            except znodes.MalformedZnode:
                continue
    return NO_CONTROLLER


async def try_elect(store: Store, broker_id: int, now_ms: int, min_epoch: int = 0) -> ControllerTerm | None:
    """Try to become the controller. Return the term, or None if another broker is the controller."""
    steps, term = await election_steps(store, broker_id, now_ms, min_epoch)
    if steps:
        try:
            await store.multi(steps)
        except MultiError:
            return None
    return term if term.controller_id == broker_id else None


async def election_steps(
    store: Store, broker_id: int, now_ms: int, min_epoch: int = 0
) -> tuple[list[Step], ControllerTerm]:
    """Return the writes that elect this broker, and the resulting term. If there is a controller, there are no writes.

    Args:
        min_epoch: The highest controller epoch that this broker has seen.
    """
    steps: list[Step] = []
    current = await _read_if_present(store)
    # Read the epoch second, because a controller writes it together with /controller.
    epoch, version = await _epoch(store, min_epoch)
    if (
        current is not None
        and current.controller_id == broker_id
        and await _read_if_present(store) != current
    ):
        # /controller was deleted in between, so the epoch may be the next controller's.
        return await election_steps(store, broker_id, now_ms, min_epoch)
    if current is not None:
        if current.controller_id != NO_CONTROLLER:
            return [], ControllerTerm(current.controller_id, epoch, version)
        *descendants, _ = await list_subtree_children_first(store, znodes.CONTROLLER)
        steps += [*map(Delete, descendants), Delete(znodes.CONTROLLER, current.version)]
    steps.append(Create(znodes.CONTROLLER, znodes.format_controller(broker_id, now_ms), ephemeral=True))
    data = znodes.format_controller_epoch(epoch + 1)
    if version == MISSING:
        steps.append(Create(znodes.CONTROLLER_EPOCH, data))
    else:
        steps.append(SetData(znodes.CONTROLLER_EPOCH, data, version))
    return steps, ControllerTerm(broker_id, epoch + 1, version + 1)


async def _read_if_present(store: Store) -> ControllerZnode | None:
    with suppress(NoNode):
        return await read_controller(store)
    return None


async def _epoch(store: Store, min_epoch: int) -> tuple[int, int]:
    """Return the last controller epoch, and its znode's version or MISSING."""
    try:
        data, stat = await store.get(znodes.CONTROLLER_EPOCH)
    except NoNode:
        return min_epoch, MISSING
    try:
        return max(min_epoch, znodes.parse_controller_epoch(data)), stat.version
    except znodes.MalformedZnode as error:
        logger.error("%s; the next controller will rewrite it", error)
        return max(min_epoch, stat.version + 1), stat.version  # Each election has written it once.


async def read_controller_epoch(store: Store, min_epoch: int) -> int:
    """Return the current controller epoch, which is at least `min_epoch`."""
    return (await _epoch(store, min_epoch))[0]
