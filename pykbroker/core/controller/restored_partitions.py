"""What becomes of a partition when its znodes are older than its logs.

Theory of operation. The znodes were lost, or put back from a copy. Who was in sync when the copy was made may lack records
now, and a leader epoch may be given out that has been there. So nothing counts that the znodes say of who may lead, and the
logs are heard: each broker says in the partition's state, in a field of ours, how far its log goes, before it registers.
When the last replica has done so, those whose logs go furthest are the ISR: by leader epoch first, then by length, as one
that goes on in a later epoch has all that was committed before. The new epoch lies far above all that the logs know, since
there may have been others in which nobody wrote anything, and clients remember them.

Where acks=all means several replicas (min.insync.replicas on the topic), as many may be missing as cannot have had something
for themselves. Partitions wait for the others without a leader; an unclean election ends that.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import NamedTuple

from pykbroker.core.cluster.image import NO_LEADER, NOTHING, PartitionImage
from pykbroker.core.controller.leader_election import without_leader

EPOCHS_SKIPPED = 1000
NO_LOG = (-1, -1)

Heard = Mapping[int, tuple[int, int]]
"""By broker: leader epoch of its last record, and the offset behind it; NO_LOG if it has no log of the partition."""


class LogTestimony(NamedTuple):
    """What one broker says. log: see Heard. latest_epoch: the latest that its log has heard of, -1 if none. is_sure: it has
    found out itself that the znodes are older. life: of the log (leader_election.py).
    """

    broker_id: int
    log: tuple[int, int]
    latest_epoch: int
    is_sure: bool = True
    life: int = 0


def unheard(partition: PartitionImage) -> PartitionImage:
    """The partition while all of its replicas are still to be heard."""
    return without_leader(partition, ())._replace(whole=NOTHING, eligible=None)


def heard(
    partition: PartitionImage,
    before: Heard,
    said: LogTestimony,
    live: Collection[int],
    min_isr: int = 1,
    leader_end: int | None = None,
) -> tuple[PartitionImage, Heard | None]:
    """The partition after a broker has spoken, and who was heard; None if that is enough. live: brokers that are registered;
    they cannot speak any more. leader_end: of the log of one that leads, and has known of no loss; None if it has.
    """
    broker_id = said.broker_id
    replicas = partition.replicas
    if broker_id not in replicas and said.log != NO_LOG:
        replicas = (*replicas, broker_id)
    version = partition.partition_epoch + 1
    partition = partition._replace(replicas=replicas, partition_epoch=version, eligible=None)
    if partition.leader in live and not (
        is_refuted(partition, said) or falls_short(partition, said, leader_end)
    ):
        return partition._replace(isr=tuple(each for each in partition.isr if each != broker_id)), None
    epoch = max(partition.leader_epoch, said.latest_epoch + EPOCHS_SKIPPED)
    now = {**before, broker_id: said.log}
    lives = {each: partition.whole[each] for each in before if each in partition.whole}
    partition = partition._replace(
        leader=NO_LEADER, leader_epoch=epoch, whole={**lives, broker_id: said.life}
    )
    missing = [each for each in replicas if each not in now and each not in live]
    most = max(now.values())
    if len(missing) >= min_isr or (missing and most == NO_LOG):
        return partition._replace(isr=()), now
    return partition._replace(isr=tuple(each for each in replicas if now.get(each) == most)), None


def is_refuted(partition: PartitionImage, said: LogTestimony) -> bool:
    """Does a log know a later leader than the one that the znodes name? That one has begun too early, with less than others
    have. Without a loss no log knows a later epoch than the znodes, but a follower's knows the same.
    """
    return said.latest_epoch > partition.leader_epoch - said.is_sure


def falls_short(partition: PartitionImage, said: LogTestimony, leader_end: int | None) -> bool:
    """Has a leader less than others, that was put back from a copy together with the znodes? It begins where they are, or
    later, so it is the length that tells. Who was elected after a hearing is far above.
    """
    return (
        leader_end is not None
        and said.log[1] > leader_end
        and partition.leader_epoch < said.latest_epoch + EPOCHS_SKIPPED
    )
