"""UpdateMetadata (key 6): what the cluster looks like; from here clients of this broker learn it.

Kafka's controller says nothing of partitions that no broker has been able to lead so far; clients are told that they have no
leader.

It names all live brokers, which this broker watches itself, and the partitions that have changed; leader -2 means that the
topic is deleted. An older state than the known one changes nothing: a broker reads the znodes itself when it registers.
v8 may say that it names all topics there are (KIP-866): others are gone then, and so are replicas here that it gives to
other brokers. Served is what Kafka 3.9 sends, also with an older inter.broker.protocol.version.
"""

from __future__ import annotations

from collections.abc import Mapping

from pykbroker.api.context import Context
from pykbroker.api.from_controller import asking_store, check, logs_to_keep
from pykbroker.core.cluster.image import NO_LEADER, NOTHING, ClusterImage, PartitionImage, TopicImage
from pykbroker.core.replication.replica_orders import Orders
from pykbroker.server.cluster.stored_topics import topic_configs
from pykbroker.server.partitions.own_orders import moved_away
from wire.messages.update_metadata import (
    UpdateMetadataRequest,
    UpdateMetadataResponse,
    UpdateMetadataTopicState,
)

DELETED = -2
FULL = 2


async def handle(ctx: Context, request: UpdateMetadataRequest) -> UpdateMetadataResponse:
    await check(ctx, request)
    broker = ctx.broker
    async with broker.controller.hold() as image:
        await check(ctx, request)
        if broker.controller.active and request.controller_id == broker.id:
            return UpdateMetadataResponse()
        new = [
            each.topic_name
            for each in request.topic_states
            if bytes(each.topic_id) not in image.topic_names  # one of that name may have been deleted
        ]
        with asking_store():
            configs = await topic_configs(broker.store, new)
        after = image.with_controller(request.controller_id, request.controller_epoch)
        broker.metadata.swap(updated(after, request, configs))
    if request.type == FULL:
        await stop_moved_away(ctx, request.controller_epoch)
    return UpdateMetadataResponse()


async def stop_moved_away(ctx: Context, controller_epoch: int) -> None:
    """As if StopReplica had come for what was moved to other brokers. Raises: ApiError."""
    replicas = ctx.broker.replicas
    stop = moved_away(replicas, ctx.broker.id, ctx.broker.metadata.image)
    if stop:
        kept = await logs_to_keep(ctx, [(each.topic, each.index) for each in stop])
        stop = [each for each in stop if (each.topic, each.index) not in kept]
        replicas.follow(Orders(controller_epoch, {}, tuple(stop), ()))


def updated(
    image: ClusterImage, request: UpdateMetadataRequest, configs: Mapping[str, Mapping[str, str]]
) -> ClusterImage:
    gone: set[str] = set()
    if request.type == FULL:
        gone = image.topics.keys() - {each.topic_name for each in request.topic_states}
    there: list[TopicImage] = []
    for topic in request.topic_states:
        name = topic.topic_name
        if any(each.leader == DELETED for each in topic.partition_states):
            known = image.topics.get(name)
            if known is not None and known.topic_id == bytes(topic.topic_id):
                gone.add(name)
            continue
        there.append(merged(image.topics.get(name), topic, configs.get(name, NOTHING)))
    return image.without_topics(gone).with_topics(there)


def merged(
    before: TopicImage | None, topic: UpdateMetadataTopicState, config: Mapping[str, str]
) -> TopicImage:
    """What is told of some partitions, with what is known of the others."""
    topic_id = bytes(topic.topic_id)
    if before is not None and before.topic_id != topic_id:
        before = None
    partitions = {} if before is None else {each.index: each for each in before.partitions}
    for state in topic.partition_states:
        known = partitions.get(state.partition_index)
        if known is not None and (known.leader_epoch, known.partition_epoch) > (
            state.leader_epoch,
            state.zk_version,
        ):
            continue
        partitions[state.partition_index] = PartitionImage(
            state.partition_index,
            state.leader,
            state.leader_epoch,
            tuple(state.isr),
            tuple(state.replicas),
            state.zk_version,
        )
    rows = tuple(
        partitions.get(index) or PartitionImage(index, NO_LEADER, -1, (), ())
        for index in range(max(partitions) + 1)
    )
    return TopicImage(topic.topic_name, topic_id, rows, config if before is None else before.config)
