"""UpdateMetadata (key 6): the controller sends the partition states that this broker reports to its clients.

The request has the partitions that changed, and leader -2 marks a deleted topic. Its list of live brokers is ignored,
because this broker watches their registrations itself. A state older than the known one is ignored too, since a broker
reads the metadata store when it registers. Kafka's controller omits partitions that have never had a leader, and
clients see them as leaderless. A local replica that the request assigns only to other brokers is deleted, if its leader
epoch is not newer and the metadata store agrees.

A request without partitions can instead announce planned changes (server/peers/planned_change_tag.py).

Versions: those that Kafka 3.9 sends, including with an old inter.broker.protocol.version. v8 can mark the request as
full (KIP-866). Topics that it omits are then removed.

Kafka counterpart: ZkMetadataCache.updateMetadata.
"""

from __future__ import annotations

from collections.abc import Mapping

from pykbroker.api.context import Context
from pykbroker.api.controller.controller_requests import (
    check_controller_request,
    logs_to_keep,
    translate_store_errors,
)
from pykbroker.core.cluster.image import EMPTY_MAP, NO_LEADER, ClusterImage, PartitionImage, TopicImage
from pykbroker.core.replication.replica_commands import ReplicaCommands
from pykbroker.server.cluster.stored_topics import topic_configs
from pykbroker.server.partitions.local_commands import reassigned_replicas
from pykbroker.server.peers.eligible_tag import with_tagged_eligible
from pykbroker.server.peers.planned_change_tag import planned_change_tag, tagged_changes
from wire.messages.update_metadata import (
    UpdateMetadataRequest,
    UpdateMetadataResponse,
    UpdateMetadataTopicState,
)

DELETED = -2
FULL = 2


async def handle(ctx: Context, request: UpdateMetadataRequest) -> UpdateMetadataResponse:
    await check_controller_request(ctx, request)
    broker = ctx.broker
    if changes := tagged_changes(request.unknown_tags):
        lagging = await broker.replicas.prepare_changes(changes)
        return UpdateMetadataResponse(unknown_tags=planned_change_tag(lagging))

    async with broker.controller.hold() as image:
        await check_controller_request(ctx, request)
        if broker.controller.active and request.controller_id == broker.id:
            return UpdateMetadataResponse()
        new = [
            each.topic_name
            for each in request.topic_states
            # by ID, since a deleted topic may have had the same name
            if bytes(each.topic_id) not in image.topic_names
        ]
        with translate_store_errors():
            configs = await topic_configs(broker.store, new)
        after = image.with_controller(request.controller_id, request.controller_epoch)
        broker.metadata.swap(apply_update(after, request, configs))
    await stop_reassigned_replicas(ctx, request)
    return UpdateMetadataResponse()


async def stop_reassigned_replicas(ctx: Context, request: UpdateMetadataRequest) -> None:
    """Remove the local replicas that the request assigns only to other brokers, as a StopReplica request would.

    No such request may follow. The controller that reassigned a replica may have failed. Or this broker has read the
    replica from the metadata store at startup, and the reassignment was cancelled before the controller sent it.
    """
    broker = ctx.broker
    assigned_elsewhere = [
        (topic.topic_name, state.partition_index)
        for topic in request.topic_states
        for state in topic.partition_states
        if broker.id not in state.replicas
    ]
    stop = reassigned_replicas(broker.replicas, broker.id, broker.metadata.image, assigned_elsewhere)
    if not stop:
        return
    to_delete = [(each.topic, each.index) for each in stop]
    kept = await logs_to_keep(ctx, to_delete)
    # A later request may have assigned a replica to this broker again during the wait.
    await check_controller_request(ctx, request)
    confirmed = [each for each in to_delete if each not in kept]
    stop = reassigned_replicas(broker.replicas, broker.id, broker.metadata.image, confirmed)
    broker.replicas.apply_commands(ReplicaCommands(request.controller_epoch, {}, tuple(stop), ()))


def apply_update(
    image: ClusterImage, request: UpdateMetadataRequest, configs: Mapping[str, Mapping[str, str]]
) -> ClusterImage:
    deleted: set[str] = set()
    if request.type == FULL:
        deleted = image.topics.keys() - {each.topic_name for each in request.topic_states}
    present: list[TopicImage] = []
    for topic in request.topic_states:
        name = topic.topic_name
        if any(each.leader == DELETED for each in topic.partition_states):
            known = image.topics.get(name)
            if known is not None and known.topic_id == bytes(topic.topic_id):
                deleted.add(name)
            continue
        present.append(merge_topic(image.topics.get(name), topic, configs.get(name, EMPTY_MAP)))
    return image.without_topics(deleted).with_topics(present)


def merge_topic(
    before: TopicImage | None, topic: UpdateMetadataTopicState, config: Mapping[str, str]
) -> TopicImage:
    """Merge the partition states of the request into the known state of the topic."""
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
        partition = PartitionImage(
            state.partition_index,
            state.leader,
            state.leader_epoch,
            tuple(state.isr),
            tuple(state.replicas),
            state.zk_version,
        )
        partitions[partition.index] = with_tagged_eligible(partition, state.unknown_tags)
    rows = tuple(
        partitions.get(index) or PartitionImage(index, NO_LEADER, -1, (), ())
        for index in range(max(partitions) + 1)
    )
    return TopicImage(topic.topic_name, topic_id, rows, config if before is None else before.config)
