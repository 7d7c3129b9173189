"""Feature levels, which the whole cluster agrees on and clients rely on (KIP-584).

    transaction.version   1 changes nothing for clients. From 2, the end of every transaction bumps the producer epoch,
                          and producing to a partition adds it to the transaction (KIP-890). 0 keeps
                          __transaction_state in the format that Kafka before 3.8 reads.
    group.version         1 enables consumer groups (KIP-848).
    streams.version       1 enables streams groups (KIP-1071).
    share.version         1 enables share groups (KIP-932), and 2 their dead-letter queues.

A level is stored as a cluster-wide setting. It can thus be given at startup, and does not disturb a ZooKeeper-based
Kafka that takes over the data without knowing the feature. The finalized level is capped at the highest level that
every broker supports according to its registration.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from operator import attrgetter
from typing import NamedTuple

from pykbroker.core.cluster.image import BrokerImage
from pykbroker.errors import ApiError
from wire.errors import ErrorCode

TRANSACTION_VERSION = "transaction.version"
GROUP_VERSION = "group.version"
STREAMS_VERSION = "streams.version"
SHARE_VERSION = "share.version"
MIN_LEVEL = 0
MAX_LEVELS: Mapping[str, int] = {
    TRANSACTION_VERSION: 2,
    GROUP_VERSION: 1,
    STREAMS_VERSION: 1,
    SHARE_VERSION: 2,
}
SETTINGS = {
    TRANSACTION_VERSION: "pykbroker.transaction.version",
    GROUP_VERSION: "pykbroker.group.version",
    STREAMS_VERSION: "pykbroker.streams.version",
    SHARE_VERSION: "pykbroker.share.version",
}
"""The setting that holds each feature's level."""
UPGRADE = 1
SAFE_DOWNGRADE = 2
UNSAFE_DOWNGRADE = 3


class FeatureUpdate(NamedTuple):
    """One entry of an UpdateFeatures request. `kind` is UPGRADE, SAFE_DOWNGRADE or UNSAFE_DOWNGRADE."""

    feature: str
    level: int
    kind: int


def finalized_level(feature: str, configured: int, brokers: Iterable[BrokerImage]) -> int:
    """Return the configured level, capped at what all brokers support."""
    levels: Iterable[int] = map(attrgetter(feature.replace(".", "_")), brokers)
    return min([configured, *levels])


def check_update(update: FeatureUpdate, current: int) -> None:
    """Raise ApiError with INVALID_UPDATE_VERSION unless the update is valid. Kafka counterpart: FeatureControlManager."""
    feature, level, kind = update
    problem = None
    if feature not in MAX_LEVELS:
        problem = "it is not a feature of this cluster"
    elif not MIN_LEVEL <= level <= MAX_LEVELS[feature]:
        problem = f"the supported levels are {MIN_LEVEL} to {MAX_LEVELS[feature]}"
    elif kind not in (UPGRADE, SAFE_DOWNGRADE, UNSAFE_DOWNGRADE):
        problem = f"unknown upgrade type {kind}"
    elif level < current and kind == UPGRADE:
        problem = f"the current level is {current}, and a downgrade needs a downgrade type"
    elif level > current and kind != UPGRADE:
        problem = f"the current level is {current}, and a downgrade cannot raise it"
    if problem is not None:
        raise ApiError(
            ErrorCode.INVALID_UPDATE_VERSION,
            f"Invalid update version {level} for feature {feature}: {problem}.",
        )
