"""Makes the cooperative consumers of a classic group revoke all of their partitions, for `RevokeAll`.

An eager consumer revokes everything whenever it rejoins. A cooperative one (KIP-429) revokes only what its new assignment
lacks, and then rejoins by itself. So it gets an empty assignment once, and the rebalance that it starts assigns the
partitions again. A member that owns nothing would not rejoin, and therefore gets what the leader has assigned.
"""

from __future__ import annotations

from collections.abc import Mapping

from pykbroker.core.groups.classic.group import ClassicGroup
from pykbroker.core.version_prefix import INT16, read_prefix
from wire.errors import WireError
from wire.stored.consumer_protocol import ConsumerProtocolAssignment, ConsumerProtocolSubscription

OWNED_PARTITIONS_VERSION = 1  # Later versions of a subscription only append fields.


def without_owners(group: ClassicGroup, assignments: Mapping[str, bytes]) -> Mapping[str, bytes]:
    """Return the leader's assignments, with an empty one for each cooperative member that owns partitions."""
    if not group.uses_consumer_protocol or "cooperative" not in (group.protocol_name or ""):
        return assignments
    empty = INT16.pack(0) + b"".join(ConsumerProtocolAssignment.build(0, ConsumerProtocolAssignment()))
    owners = [
        member_id
        for member_id, member in group.members.items()
        if owns_partitions(member.metadata(group.protocol_name))
    ]
    return {**assignments, **dict.fromkeys(owners, empty)}


def owns_partitions(subscription: bytes) -> bool:
    try:
        version = min(read_prefix(subscription), OWNED_PARTITIONS_VERSION)
        fields, _ = ConsumerProtocolSubscription.parse(version, subscription, INT16.size)
    except WireError:
        return False
    return any(topic.partitions for topic in fields.owned_partitions)
