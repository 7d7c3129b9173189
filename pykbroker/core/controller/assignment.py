"""The assignment of replicas to brokers.

First replicas are assigned round-robin from a random start, so that leaders are spread even across topics with few
partitions. The other replicas follow at a shift that grows by one after each round, so that the load of a failed broker
falls on all others. With racks, the order alternates between them, and each replica goes to a rack that has the fewest
so far. A partition's racks therefore differ by at most one replica, as far as they have brokers.

Kafka counterpart: AdminUtils.assignReplicasToBrokers, which spreads only the first replica of each rack.
"""

from __future__ import annotations

import itertools
from collections import Counter
from collections.abc import Mapping, Sequence

from pykbroker.errors import ApiError
from wire.errors import ErrorCode

Replicas = tuple[int, ...]


def assign_replicas(
    brokers: Mapping[int, str | None],
    partitions: int,
    replication_factor: int,
    *,
    start: int,
    shift: int,
    first_partition: int = 0,
    cordoned: int = 0,
) -> list[Replicas]:
    """Return the replicas of `partitions` partitions, numbered from `first_partition`.

    Args:
        brokers: The rack, or None, of each live broker that accepts new partitions.
        start, shift: Random numbers below `len(brokers)`.
        cordoned: The number of live brokers that accept no new partitions, for the error message.

    Raises:
        ApiError: INVALID_PARTITIONS or INVALID_REPLICATION_FACTOR.
    """
    if partitions <= 0:
        raise ApiError(ErrorCode.INVALID_PARTITIONS, "Number of partitions must be larger than 0.")
    if replication_factor <= 0:
        raise ApiError(ErrorCode.INVALID_REPLICATION_FACTOR, "Replication factor must be larger than 0.")
    if replication_factor > len(brokers):
        reason = f"only {len(brokers)} broker(s) are registered. Ask for at most that many replicas, or -1 for the default."
        if cordoned:
            reason = f"only {len(brokers)} broker(s) take new partitions, and {cordoned} are cordoned (cordoned.log.dirs)."
        raise ApiError(
            ErrorCode.INVALID_REPLICATION_FACTOR,
            f"Unable to replicate the partition {replication_factor} time(s): {reason}",
        )
    racks = {rack for rack in brokers.values() if rack is not None}
    if racks and None not in brokers.values():
        order = rack_alternated(brokers)
        step = len(racks)
    else:  # Racks are ignored unless every broker has one.
        brokers = dict.fromkeys(brokers)
        order = sorted(brokers)
        step = 1
    result = []
    for partition in range(first_partition, first_partition + partitions):
        if partition > 0 and partition % len(order) == 0:
            shift += 1
        first = (partition + start) % len(order)
        result.append(_partition_replicas(order, brokers, first, shift * step, replication_factor))
    return result


def _partition_replicas(
    order: Sequence[int], racks: Mapping[int, str | None], first: int, shift: int, count: int
) -> Replicas:
    rack_sizes = Counter(racks.values())
    chosen: list[int] = []
    # The replicas in each rack that still has a broker without one.
    open_racks = dict.fromkeys(rack_sizes, 0)
    steps = itertools.chain([0], (1 + attempt % (len(order) - 1) for attempt in itertools.count(shift)))
    while len(chosen) < count:
        broker = order[(first + next(steps)) % len(order)]
        rack = racks[broker]
        if broker in chosen or open_racks[rack] > min(open_racks.values()):
            continue
        chosen.append(broker)
        open_racks[rack] += 1
        if open_racks[rack] == rack_sizes[rack]:
            del open_racks[rack]
    return tuple(chosen)


def rack_alternated(brokers: Mapping[int, str | None]) -> list[int]:
    """Return the broker IDs in an order that alternates racks. For example, {0: "a", 1: "a", 2: "b"} gives 0, 2, 1."""
    by_rack: dict[str, list[int]] = {}
    for broker in sorted(brokers):
        by_rack.setdefault(brokers[broker] or "", []).append(broker)
    order: list[int] = []
    queues = [by_rack[rack] for rack in sorted(by_rack)]
    for round_number in range(max(map(len, queues))):
        order.extend(queue[round_number] for queue in queues if round_number < len(queue))
    return order
