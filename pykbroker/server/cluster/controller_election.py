"""Who controls the cluster: /controller says it, and /controller_epoch how many there have been.

/controller is ephemeral, so it stands as long as the session of the broker that won the election. What it says may have been
overwritten: then the session behind it says whose it is. One that belongs to no session stands for nobody, and the next
election takes its place. The epoch never goes back, whatever somebody wrote there: brokers refuse the orders of a former
controller.

Kafka counterpart: KafkaZkClient.registerControllerAndIncrementControllerEpoch.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from typing import NamedTuple

from pykbroker.core.cluster import znodes
from pykbroker.core.cluster.image import NO_CONTROLLER
from pykbroker.program_log import get_logger
from pykbroker.server.cluster.image_loading import below
from zk.data import WatchEvent
from zk.errors import MultiError, NoNode
from zk.operations import Create, Delete, SetData, Step
from zk.store import Store

logger = get_logger(__name__)

MISSING = -1


class ControllerTerm(NamedTuple):
    """Who controls the cluster. epoch: that of the controller. version: of /controller_epoch, what its writes check."""

    controller_id: int
    epoch: int
    version: int


class ControllerZnode(NamedTuple):
    """What /controller says. controller_id: NO_CONTROLLER if it stands for nobody. is_odd: it cannot be read."""

    controller_id: int
    version: int
    is_odd: bool = False


async def controller(store: Store, watch: Callable[[WatchEvent], object] | None = None) -> ControllerZnode:
    """Raises: NoNode when there is none; ZkError."""
    data, stat = await store.get(znodes.CONTROLLER, watch)
    if not stat.ephemeral_owner:
        logger.error("%s belongs to no session, so it stands for no controller", znodes.CONTROLLER)
        return ControllerZnode(NO_CONTROLLER, stat.version)
    try:
        return ControllerZnode(znodes.parse_controller(data), stat.version)
    except znodes.MalformedZnode as error:
        broker_id = await _broker_of(store, stat.ephemeral_owner)
        logger.error("%s; by its session it is that of broker %d", error, broker_id)
        return ControllerZnode(broker_id, stat.version, is_odd=True)


async def _broker_of(store: Store, session_id: int) -> int:
    """NO_CONTROLLER if none is registered in that session."""
    for name in (await store.children(znodes.BROKER_IDS))[0]:
        stat = await store.exists(f"{znodes.BROKER_IDS}/{name}")
        if stat is not None and stat.ephemeral_owner == session_id:
            try:
                return znodes.parse_broker_id(name)
            except znodes.MalformedZnode:
                continue
    return NO_CONTROLLER


async def stand(store: Store, broker_id: int, now_ms: int, least_epoch: int = 0) -> ControllerTerm | None:
    """Stand for election if there is no controller; None if another broker is it. least_epoch: as `candidacy`.

    Raises: ZkError.
    """
    steps, leadership = await candidacy(store, broker_id, now_ms, least_epoch)
    if steps:
        try:
            await store.multi(steps)
        except MultiError:
            return None
    return leadership if leadership.controller_id == broker_id else None


async def candidacy(
    store: Store, broker_id: int, now_ms: int, least_epoch: int = 0
) -> tuple[list[Step], ControllerTerm]:
    """The writes that make this broker the controller, none if there is one; and who it is then.

    least_epoch: that this broker has heard of. Raises: ZkError.
    """
    steps: list[Step] = []
    standing = await _standing(store)
    epoch, version = await _epoch(store, least_epoch)  # behind it: a controller writes its epoch with itself
    if standing is not None and standing.controller_id == broker_id and await _standing(store) != standing:
        # Somebody has deleted it in between, and that epoch may be the next controller's.
        return await candidacy(store, broker_id, now_ms, least_epoch)
    if standing is not None:
        if standing.controller_id != NO_CONTROLLER:
            return [], ControllerTerm(standing.controller_id, epoch, version)
        *inside, _ = await below(store, znodes.CONTROLLER)
        steps += [*map(Delete, inside), Delete(znodes.CONTROLLER, standing.version)]
    steps.append(Create(znodes.CONTROLLER, znodes.format_controller(broker_id, now_ms), ephemeral=True))
    data = znodes.format_controller_epoch(epoch + 1)
    if version == MISSING:
        steps.append(Create(znodes.CONTROLLER_EPOCH, data))
    else:
        steps.append(SetData(znodes.CONTROLLER_EPOCH, data, version))
    return steps, ControllerTerm(broker_id, epoch + 1, version + 1)


async def _standing(store: Store) -> ControllerZnode | None:
    with suppress(NoNode):
        return await controller(store)
    return None


async def _epoch(store: Store, least: int) -> tuple[int, int]:
    """The last controller's epoch, and the version of the znode that says it, or MISSING."""
    try:
        data, stat = await store.get(znodes.CONTROLLER_EPOCH)
    except NoNode:
        return least, MISSING
    try:
        return max(least, znodes.parse_controller_epoch(data)), stat.version
    except znodes.MalformedZnode as error:
        logger.error("%s; the next controller writes it anew", error)
        return max(least, stat.version + 1), stat.version  # each election has written it once


async def epoch_of_controller(store: Store, least: int) -> int:
    """Of the broker that is the controller now. least: that this broker has heard of. Raises: ZkError."""
    return (await _epoch(store, least))[0]
