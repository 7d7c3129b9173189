"""Wait for the leaders of the topics that a backup copies, and read the offsets between which it copies them."""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, NamedTuple

from pykbroker.base.partition_ids import TopicPartition
from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.errors import BrokerUnavailable, CommandError
from pykbroker.tools.client.read_ends import readable_ends, stable_ends
from pykbroker.tools.client.retries import SETTLE_TIMEOUT_MS
from pykbroker.tools.client.topic_lookup import (
    EARLIEST,
    all_topics,
    leaders_of,
    list_offsets_entries,
    partitions_by_key,
    send_to_leaders,
)
from wire.errors import ErrorCode
from wire.messages.metadata import MetadataRequest

if TYPE_CHECKING:
    from wire.messages.metadata import MetadataResponseTopic


@dataclass
class Bounds:
    """The offsets of all partitions that have a leader.

    Attributes:
        ends: The high watermarks. Those of the `uncertain` partitions may be too low.
        stable: The ends up to which a run can copy.
    """

    starts: dict[TopicPartition, int] = field(default_factory=dict)
    ends: dict[TopicPartition, int] = field(default_factory=dict)
    uncertain: set[TopicPartition] = field(default_factory=set)
    stable: dict[TopicPartition, int] = field(default_factory=dict)

    def read(self, cluster: Cluster, names: Collection[str], transaction_wait_ms: int | None) -> None:
        """Add or replace the offsets of these topics."""
        topics = [topic for topic in all_topics(cluster) if topic.name in names]
        ends = readable_ends(cluster, topics, skip_errors=True)
        self.ends |= ends.offsets
        self.uncertain -= ends.offsets.keys()
        self.uncertain.update(ends.uncertain)
        self.stable |= stable_ends(cluster, ends.offsets, transaction_wait_ms)
        starts = list_offsets_entries(cluster, topics, EARLIEST, error_timeout_ms=SETTLE_TIMEOUT_MS)
        self.starts |= {key: row.offset for key, row in starts.items() if not row.error_code}

    def has_all(self, topic: MetadataResponseTopic) -> bool:
        return all(key in self.starts and key in self.stable for key in partitions_by_key([topic]))


class ProbeResult(NamedTuple):
    """Why a leader cannot be used. The error code says whether waiting may help."""

    error_code: int
    error_message: str


def await_responding_leaders(cluster: Cluster, names: Collection[str]) -> dict[str, str]:
    """Wait until the leaders of these topics respond. Return why those of some topics do not.

    The cluster lists a failed broker as a leader until its session has expired.
    """

    def find_leaders(cluster: Cluster, partitions: list[TopicPartition]) -> dict[TopicPartition, int]:
        leaders = leaders_of(all_topics(cluster))
        return {tp: leaders[tp] for tp in partitions if tp in leaders}

    def probe(leader: int, partitions: list[TopicPartition]) -> dict[TopicPartition, ProbeResult]:
        try:
            cluster.send_once(MetadataRequest(topics=[]), leader)
        except CommandError as error:
            is_transient = isinstance(error, BrokerUnavailable) and error.is_transient
            code = ErrorCode.NETWORK_EXCEPTION if is_transient else ErrorCode.UNKNOWN_SERVER_ERROR
            return dict.fromkeys(partitions, ProbeResult(code, str(error)))
        return {}

    leaders = leaders_of(each for each in all_topics(cluster) if each.name in names)
    failures = send_to_leaders(cluster, leaders, probe, find_leaders=find_leaders)
    return {
        topic: failure.error_message or f"partition {number} has no leader"
        for (topic, number), failure in sorted(failures.items(), reverse=True)
    }
