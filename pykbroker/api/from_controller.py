"""What the controller's requests have in common: from whom they are taken.

They come in by the same port as those of clients, and could delete every log. A broker whose znodes nobody shares is its own
controller and takes none. Others want to hear the epoch of their registration, which is told to nobody but brokers, and an
epoch of the controller that is not over; but the first is a small number that can be guessed. Kafka relies on authorization
alone. Before logs are deleted the store is asked, too.

A controller may hear of a new registration before the broker itself has come to know its epoch: after a lost session, its
orders come while the broker still reads what the cluster looks like. Kafka's controller never repeats an order that was
refused. So one for a later registration than is known here is held against the store, which has the latest.

A controller gives one order at a time. When it gets no answer, it gives up that connection and goes on over a new one, and
what it has said first may still come last: a topic that was deleted since would be back. So an order is taken only if no
other one has come over a newer connection. Its connection is closed, and a controller that still waits there asks again.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from typing import TYPE_CHECKING

from pykbroker.api.context import Context
from pykbroker.core.cluster.topics import invalid_topic_name
from pykbroker.core.cluster.znodes import MalformedZnode, broker_path
from pykbroker.errors import ApiError
from pykbroker.program_log import get_logger
from pykbroker.server.cluster.image_loading import staying_topics
from pykbroker.server.net.connection import ProtocolError
from wire.errors import ErrorCode
from zk.errors import ZkError

if TYPE_CHECKING:
    from pykbroker.api.services import Services
    from wire.messages.leader_and_isr import LeaderAndIsrRequest
    from wire.messages.stop_replica import StopReplicaRequest
    from wire.messages.update_metadata import UpdateMetadataRequest

    Order = LeaderAndIsrRequest | StopReplicaRequest | UpdateMetadataRequest

logger = get_logger(__name__)


async def check(ctx: Context, request: Order) -> None:
    """Raises: ApiError CLUSTER_AUTHORIZATION_FAILED, STALE_BROKER_EPOCH, STALE_CONTROLLER_EPOCH, KAFKA_STORAGE_ERROR;
    ProtocolError.
    """
    broker = ctx.broker
    if not broker.znodes.is_shared:
        raise ApiError(ErrorCode.CLUSTER_AUTHORIZATION_FAILED, "this broker is its own controller")
    registered = broker.registration.current
    if (registered is None or request.broker_epoch != registered.epoch) and (
        (registered is not None and request.broker_epoch < registered.epoch)
        or request.broker_epoch != await stored_epoch(broker)
    ):
        raise ApiError(ErrorCode.STALE_BROKER_EPOCH, "the request is not for this registration of the broker")
    if request.controller_epoch < broker.metadata.image.controller_epoch:
        raise ApiError(ErrorCode.STALE_CONTROLLER_EPOCH, "another controller has been elected since")
    if not request.topic_states:  # it may only ask for a sign of life, over a connection of its own
        return
    if ctx.connection.number < broker.registration.ordered_over:
        raise ProtocolError("an order of the controller has come after later ones, which it must not undo")
    broker.registration.ordered_over = ctx.connection.number


async def stored_epoch(broker: Services) -> int | None:
    """Of the registration that this broker's session holds; None if it holds none. Raises: ApiError KAFKA_STORAGE_ERROR."""
    path = broker_path(broker.id)
    with asking_store():
        await broker.store.sync(path)
        stat = await broker.store.exists(path)
    return None if stat is None or stat.ephemeral_owner != broker.store.session_id else stat.czxid


def check_names(request: LeaderAndIsrRequest | StopReplicaRequest) -> None:
    """The topics' names become those of directories and znodes. Raises: ApiError INVALID_REQUEST."""
    for topic in request.topic_states:
        if reason := invalid_topic_name(topic.topic_name):
            raise ApiError(ErrorCode.INVALID_REQUEST, reason)


async def logs_to_keep(ctx: Context, doomed: list[tuple[str, int]]) -> set[tuple[str, int]]:
    """Those of these partitions, which are to be deleted here, that the store says stay. Raises: ApiError."""
    broker = ctx.broker
    if not doomed:
        return set()
    held = {name: broker.replicas.held_id(name) for name, _ in doomed}
    with asking_store():
        staying = await staying_topics(broker.store, held)
    # Topics that came while the store was asked:
    anew = {name for name, before in held.items() if broker.replicas.held_id(name) not in (None, before)}

    def stays(name: str, index: int) -> bool:
        if name in anew:
            return True
        topic = staying.get(name)
        if topic is None or not topic.keeps(broker.id, index):
            return False
        return held[name] == topic.topic_id or None in (held[name], topic.topic_id)

    kept = {place for place in doomed if stays(*place)}
    if kept:
        logger.warning(
            "refused a late order to delete logs that are to stay: %s-%d (%d in all)", *min(kept), len(kept)
        )
    return kept


@contextmanager
def asking_store() -> Iterator[None]:
    """An order that the store cannot confirm fails as a whole, and comes again. Raises: ApiError KAFKA_STORAGE_ERROR."""
    try:
        yield
    except (ZkError, MalformedZnode) as error:
        raise ApiError(ErrorCode.KAFKA_STORAGE_ERROR, f"the store cannot be asked: {error}") from error
