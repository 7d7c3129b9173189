"""Eligible leader replicas (ELR, KIP-966): replicas outside the ISR that still have all committed records.

The high watermark does not advance while the ISR is smaller than `min.insync.replicas`. So a replica whose removal
leaves the ISR that small keeps all committed records, however much more the leader appends, and it may be elected if
the last ISR member fails. Kafka with ZooKeeper waits for that last member instead. If its machine lost power, it
returns with a shorter log, becomes the leader, and the other replicas truncate theirs.

The partition state lists these replicas in `eligible_lives`, a field that pykbroker adds. Kafka's brokers ignore the
field and drop it with their next write, after which the partition waits as it does in Kafka. An entry is valid only if:

1. The replica's log is still in the listed incarnation (leader_election.py).
2. The topic's configuration is still in the listed version. With a smaller `min.insync.replicas`, the leader could have
   committed records alone.
3. The topic itself sets `min.insync.replicas`, because the brokers' defaults may differ.
"""

from __future__ import annotations

from collections.abc import Mapping

from pykbroker.core.cluster.image import EligibleLeaders, PartitionImage
from pykbroker.core.controller.leader_election import Incarnations

MIN_ISR = "min.insync.replicas"


def is_under_min_isr(partition: PartitionImage, config: Mapping[str, str]) -> bool:
    """Return whether the ISR is smaller than the `min.insync.replicas` in the topic's own `config`."""
    min_isr = config.get(MIN_ISR, "")
    return min_isr.isdecimal() and len(partition.isr) < min(int(min_isr), len(partition.replicas))


def eligible_after(
    before: PartitionImage, after: PartitionImage, config_version: int
) -> EligibleLeaders | None:
    """Return the eligible replicas after a change that leaves the ISR below `min.insync.replicas`."""
    if after.leader_recovery_state:
        return None
    incarnations = {
        each: incarnation for each, incarnation in before.isr_incarnations.items() if each in before.isr
    }
    if before.eligible is not None and before.eligible.config_version == config_version:
        incarnations = {**before.eligible.incarnations, **incarnations}
    kept = {
        each: incarnation
        for each, incarnation in incarnations.items()
        if each not in after.isr and each in after.replicas
    }
    return EligibleLeaders(kept, config_version) if kept else None


def electable_replicas(
    partition: PartitionImage, incarnations: Incarnations, config_version: int | None
) -> tuple[int, ...]:
    """Return the listed replicas that are registered and whose entries are still valid."""
    listed = partition.eligible
    if listed is None or listed.config_version != config_version:
        return ()
    return tuple(
        each
        for each in partition.replicas
        if each in incarnations and listed.incarnations.get(each) == incarnations[each]
    )
