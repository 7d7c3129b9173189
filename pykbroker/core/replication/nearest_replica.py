"""The preferred read replica for a consumer: a follower in its rack, or the leader (KIP-392).

Only ISR members that have the requested offset qualify, because a lagging follower would delay its consumers.

Kafka counterparts: ReplicaManager.findPreferredReadReplica, RackAwareReplicaSelector.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from pykbroker.core.replication.in_sync_replicas import LeaderState

RACK_AWARE = "org.apache.kafka.common.replica.RackAwareReplicaSelector"
"""The only supported value of `replica.selector.class`."""


def preferred_read_replica(
    leader: LeaderState, rack: str, offset: int, racks: Mapping[int, str | None]
) -> int | None:
    """Return the most up-to-date follower in the consumer's rack, or None for the leader.

    `racks` covers the live brokers.
    """
    if not rack or racks.get(leader.broker_id) == rack:
        return None
    candidates = [
        (each.log_end_offset, each.caught_up_ms if each.idle is None else each.idle.fetched_ms, broker_id)
        for broker_id, each in leader.followers.items()
        if broker_id in leader.isr
        and racks.get(broker_id) == rack
        and each.log_start_offset <= offset <= each.log_end_offset
    ]
    return max(candidates)[2] if candidates else None


def has_follower_among(leader: LeaderState | None, broker_ids: Iterable[int]) -> bool:
    """Return whether a replica has a follower on one of these brokers, which may qualify at any time."""
    return leader is not None and any(broker_id in leader.followers for broker_id in broker_ids)
