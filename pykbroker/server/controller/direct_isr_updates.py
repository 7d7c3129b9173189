"""ISR shrinks that a leader writes directly to ZooKeeper while the controller does not respond.

A leader that cannot reach the controller may still reach ZooKeeper and its clients. If it also loses a follower, that
follower stays in the ISR, and writes with `acks=all` block for as long as the outage lasts. So the leader shrinks the
ISR itself, as all Kafka leaders did before AlterPartition. It writes the partition state, and names the partition below
/isr_change_notification. The controller reads the state again and informs the other brokers. Kafka's ZooKeeper-based
controller still supports this.

It is safe however many brokers consider themselves in charge:

1. The write is conditional on a znode version in which this broker leads in this leader epoch. If a leader and a
   controller write at the same time, one of them fails and reads the state again.
2. The same transaction checks that this broker is registered, so it fails after the session has expired.
3. The new ISR is a subset of the old one, so all of its members have all committed records. The write also
   releases the eligible leader replicas.
4. The ISR never falls below `min.insync.replicas`. Such an ISR could commit nothing, so that change is left to the
   controller, which records the eligible leader replicas (core/controller/eligible_leaders.py).

In that last case the leader is *isolated*: it cannot serve `acks=all`, but another leader perhaps could. It then asks
for other leaders in a notification, with an added field that Kafka's controller ignores. Our controller treats the
replicas as offline. The leader sees the result in ZooKeeper and rejects its clients.

Kafka counterpart: KafkaController.processIsrChangeNotification.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import NamedTuple

from pykbroker.base.partition_ids import TopicPartition
from pykbroker.base.program_log import get_logger
from pykbroker.core.cluster import znodes
from pykbroker.core.cluster.image import ClusterImage, PartitionImage
from pykbroker.core.controller.leader_election import with_isr, without_eligible
from pykbroker.errors import shorten
from pykbroker.server.cluster.cluster_writer import ClusterWriter
from pykbroker.server.cluster.image_loading import with_incarnations
from pykbroker.server.cluster.pipelined import map_concurrently
from pykbroker.server.cluster.watches import consume_children
from pykbroker.server.controller.partition_state_machine import PartitionStateMachine
from zk.errors import MultiError, NoNode
from zk.operations import Check, Create, SetData, Step
from zk.store import Store

logger = get_logger(__name__)

RETRY_S = 0.5
WRITE_BATCH_SIZE = 100  # A transaction with this many partitions takes some tens of kilobytes.
# This many partitions take at most 300 KB, and a znode holds one megabyte.
MAX_PARTITIONS_PER_NOTIFICATION = 1000


class IsrShrink(NamedTuple):
    """A partition as its leader knows it. `isr` is the smaller ISR to write, or None to only read the state."""

    topic: str
    partition: int
    topic_id: bytes
    leader_epoch: int
    partition_epoch: int
    isr: tuple[int, ...] | None


async def shrink_isrs_directly(
    store: Store, broker_id: int, image: ClusterImage, led: Sequence[IsrShrink]
) -> dict[TopicPartition, PartitionImage]:
    """Write the smaller ISRs, and return the states that are stored now.

    The result covers the partitions that this broker still leads in the same epoch, and those that another broker leads
    by now. A state that is newer than the leader's is not overwritten, because the controller's response may have been
    lost. This may raise ZkError.
    """

    async def read(each: IsrShrink) -> PartitionImage | None:
        with suppress(NoNode, znodes.MalformedZnode):
            data, stat = await store.get(znodes.state_path(each.topic, each.partition))
            assignment = znodes.parse_topic(each.topic, (await store.get(znodes.topic_path(each.topic)))[0])
            state = znodes.parse_state(each.topic, each.partition, data, stat.version, assignment)
            is_led = state.leader == broker_id and state.leader_epoch == each.leader_epoch
            is_replaced = state.leader != broker_id and state.leader_epoch > each.leader_epoch
            if assignment.topic_id == each.topic_id and (is_led or is_replaced):
                return with_incarnations(state, stat.mzxid, image.brokers)
        return None

    states: dict[TopicPartition, PartitionImage] = {}
    smaller: dict[TopicPartition, PartitionImage] = {}
    for each, state in zip(led, await map_concurrently(led, read), strict=True):
        if state is None:
            continue
        key = each.topic, each.partition
        if each.isr is None or state.partition_epoch != each.partition_epoch:
            states[key] = state
        else:
            shrunk = with_isr(state, each.isr, {})._replace(leader_recovery_state=0)
            smaller[key] = without_eligible(shrunk, shrunk.eligible)
    keys = list(smaller)
    for start in range(0, len(keys), WRITE_BATCH_SIZE):
        batch = {key: smaller[key] for key in keys[start : start + WRITE_BATCH_SIZE]}
        try:
            await store.multi(_shrink_transaction(broker_id, image.controller_epoch, batch))
        except MultiError as error:
            logger.debug("Did not write %d ISRs, because the stored state has changed: %s", len(batch), error)
            continue
        logger.warning(
            "Shrank the ISRs of %d partitions directly in ZooKeeper: the controller does not respond",
            len(batch),
        )
        states |= batch
    return states


async def request_other_leaders(
    store: Store, broker_id: int, keys: Sequence[TopicPartition], previous: str | None
) -> str | None:
    """Ask the controller to elect other leaders for these partitions, and return the path of the request's znode.

    `previous` is the result of the last call. No new request is made while that znode exists. This may raise ZkError.
    """
    if not keys or (previous is not None and await store.exists(previous) is not None):
        return previous
    logger.warning(
        "Requesting other leaders for %d partitions: this broker reaches too few replicas to commit writes",
        len(keys),
    )
    data = znodes.format_isr_change(keys[:MAX_PARTITIONS_PER_NOTIFICATION], broker_id)
    return await store.create(znodes.ISR_CHANGE_PREFIX, data, ephemeral=True, sequential=True)


def _shrink_transaction(
    broker_id: int, controller_epoch: int, states: Mapping[TopicPartition, PartitionImage]
) -> list[Step]:
    return [
        Check(znodes.broker_path(broker_id)),
        *(
            SetData(
                znodes.state_path(*key),
                znodes.format_state(each, controller_epoch),
                each.partition_epoch - 1,
            )
            for key, each in states.items()
        ),
        Create(znodes.ISR_CHANGE_PREFIX, znodes.format_isr_change(states), sequential=True),
    ]


async def handle_isr_notifications(
    store: Store, writer: ClusterWriter, state_machine: PartitionStateMachine
) -> None:
    """Handle the leaders' notifications on the controller, until cancelled."""

    async def handle(path: str, data: bytes | None) -> None:
        keys = {(each.topic, each.partition) for each in znodes.parse_partition_entries(path, data)}
        async with writer.change() as image:
            if await state_machine.reload_states(image, keys) is not image:
                topics = ", ".join(sorted({topic for topic, _ in keys}))
                logger.info("Leaders have changed ISRs directly in ZooKeeper, in topics %s", shorten(topics))
        isolated = znodes.parse_isolated_leader(path, data)
        if isolated is not None:
            states = {key: writer.image.partition(*key) for key in keys}
            led = {key for key, each in states.items() if each is not None and each.leader == isolated}
            await state_machine.remove_offline_replicas(isolated, led, "it cannot reach the other replicas")

    await consume_children(store, znodes.ISR_CHANGES, handle)
