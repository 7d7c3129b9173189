"""Validation of the controller's requests: LeaderAndIsr, StopReplica and UpdateMetadata.

These requests arrive on the same port as client requests and could delete every log. Kafka protects them with ACLs
alone. Here they must also pass these checks:

1. A standalone broker is its own controller and rejects them all.
2. The broker epoch must be that of this broker's registration, which clients are never sent. After a lost session, the
   controller can see the new registration while this broker is still loading the metadata, and Kafka's controller never
   repeats a rejected request. So an epoch newer than the known one is compared with the metadata store.
3. The controller epoch must not be stale.
4. No controller request may have arrived on a newer connection. The controller sends one request at a time, and after a
   timeout it continues on a new connection. The abandoned request can still arrive last, and could restore a deleted
   topic. Its connection is closed, so a controller that still waits there retries.
5. A log is deleted only if the metadata store agrees, because a broker epoch is a small number that can be guessed.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from typing import TYPE_CHECKING

from pykbroker.api.context import Context
from pykbroker.base.program_log import get_logger
from pykbroker.core.cluster.topics import invalid_topic_name
from pykbroker.core.cluster.znodes import MalformedZnode, broker_path
from pykbroker.core.replication.replica_commands import may_hold_last_copy
from pykbroker.errors import ApiError
from pykbroker.server.cluster.image_loading import existing_topics, stored_partitions
from pykbroker.server.cluster.pipelined import map_concurrently
from pykbroker.server.net.connection import ProtocolError
from wire.errors import ErrorCode
from zk.errors import ZkError

if TYPE_CHECKING:
    from pykbroker.api.services import Services
    from wire.messages.leader_and_isr import LeaderAndIsrRequest
    from wire.messages.stop_replica import StopReplicaRequest
    from wire.messages.update_metadata import UpdateMetadataRequest

    ControllerRequest = LeaderAndIsrRequest | StopReplicaRequest | UpdateMetadataRequest

logger = get_logger(__name__)


async def check_controller_request(ctx: Context, request: ControllerRequest) -> None:
    """Raise an error unless the request passes checks 1 to 4 of the module docstring.

    Raises:
        ApiError: CLUSTER_AUTHORIZATION_FAILED, STALE_BROKER_EPOCH, STALE_CONTROLLER_EPOCH or KAFKA_STORAGE_ERROR.
        ProtocolError: A later request has overtaken this one.
    """
    broker = ctx.broker
    if not broker.metadata_store.is_shared:
        raise ApiError(
            ErrorCode.CLUSTER_AUTHORIZATION_FAILED, "A standalone broker accepts no controller requests."
        )
    registered = broker.registration.current
    if (registered is None or request.broker_epoch != registered.epoch) and (
        (registered is not None and request.broker_epoch < registered.epoch)
        or request.broker_epoch != await stored_broker_epoch(broker)
    ):
        raise ApiError(
            ErrorCode.STALE_BROKER_EPOCH, "The broker epoch is not that of the current registration."
        )
    if request.controller_epoch < broker.metadata.image.controller_epoch:
        raise ApiError(ErrorCode.STALE_CONTROLLER_EPOCH, "A newer controller has been elected.")
    if not request.topic_states:  # possibly a liveness probe, which has its own connection
        return
    if ctx.connection.number < broker.registration.controller_connection:
        raise ProtocolError("its controller request arrived after newer ones, which it must not undo")
    broker.registration.controller_connection = ctx.connection.number


async def stored_broker_epoch(broker: Services) -> int | None:
    """Return the broker epoch that the metadata store has for this broker's session, or None if it is not registered."""
    path = broker_path(broker.id)
    with translate_store_errors():
        await broker.store.sync(path)
        stat = await broker.store.exists(path)
    return None if stat is None or stat.ephemeral_owner != broker.store.session_id else stat.czxid


def check_topic_names(request: LeaderAndIsrRequest | StopReplicaRequest) -> None:
    """Raise INVALID_REQUEST for an invalid topic name, because the names become directories and znodes."""
    for topic in request.topic_states:
        if reason := invalid_topic_name(topic.topic_name):
            raise ApiError(ErrorCode.INVALID_REQUEST, reason)


async def logs_to_keep(ctx: Context, to_delete: list[tuple[str, int]]) -> set[tuple[str, int]]:
    """Return the partitions among `to_delete` that the metadata store still assigns to this broker."""
    broker = ctx.broker
    if not to_delete:
        return set()
    local_ids = {name: broker.replicas.hosted_topic_id(name) for name, _ in to_delete}
    with translate_store_errors():
        staying = await existing_topics(broker.store, local_ids)
    # These topics were created or recreated while the store was being read.
    recreated = {
        name
        for name, before in local_ids.items()
        if broker.replicas.hosted_topic_id(name) not in (None, before)
    }

    def is_assigned_here(name: str, index: int) -> bool:
        if name in recreated:
            return True
        topic = staying.get(name)
        if topic is None or not topic.keeps(broker.id, index):
            return False
        return local_ids[name] == topic.topic_id or None in (local_ids[name], topic.topic_id)

    kept = {partition for partition in to_delete if is_assigned_here(*partition)}
    if kept:
        logger.warning(
            "Rejecting a stale controller request to delete %s-%d: the replica is still assigned to this broker"
            " (%d such replicas)",
            *min(kept),
            len(kept),
        )
    return kept


async def logs_to_set_aside(ctx: Context, removed: Iterable[tuple[str, int]]) -> set[tuple[str, int]]:
    """Return the partitions among `removed` of which this broker may hold the last copy. StopReplica cannot say that."""
    indexes: defaultdict[str, set[int]] = defaultdict(set)
    for name, index in removed:
        indexes[name].add(index)
    found: set[tuple[str, int]] = set()

    async def check_topic(name: str) -> None:
        states = await stored_partitions(ctx.broker.store, name, lambda each: each.index in indexes[name], {})
        found.update((name, state.index) for state in states if may_hold_last_copy(state))

    with translate_store_errors():
        await map_concurrently(list(indexes), check_topic)
    return found


@contextmanager
def translate_store_errors() -> Iterator[None]:
    """Convert a metadata store failure into KAFKA_STORAGE_ERROR, which fails the whole request so that it is sent again."""
    try:
        yield
    except (ZkError, MalformedZnode) as error:
        raise ApiError(
            ErrorCode.KAFKA_STORAGE_ERROR, f"The metadata store is unavailable: {error}"
        ) from error
