"""The follower's side of an incremental fetch session (KIP-227). Kafka counterpart: FetchSessionHandler."""

from __future__ import annotations

from typing import NamedTuple

from pykbroker.base.partition_ids import TopicIdPartition
from pykbroker.core.fetch_sessions import NO_SESSION, next_epoch
from wire.messages.fetch import (
    FetchPartition,
    FetchRequest,
    FetchResponse,
    FetchTopic,
    ForgottenTopic,
    ReplicaState,
)

# The leader epoch, fetch offset, last fetched epoch and log start offset.
FetchPosition = tuple[int, int, int, int]
NEVER_FETCHED: FetchPosition = (-1, -1, -1, -1)

new_request = FetchRequest.cls
new_topic = FetchTopic.cls
new_entry = FetchPartition.cls


class FetcherOptions(NamedTuple):
    """The `replica.fetch.*` settings.

    Attributes:
        max_bytes: `replica.fetch.response.max.bytes`.
        partition_max_bytes: `replica.fetch.max.bytes`.
        idle_wait_ms: Replaces `wait_ms` after an empty response, so that an idle cluster rarely wakes up.
    """

    wait_ms: int = 500
    min_bytes: int = 1
    max_bytes: int = 10_485_760
    partition_max_bytes: int = 1_048_576
    backoff_ms: int = 1_000
    idle_wait_ms: int = 5_000


class FetchSessionHandler:
    """Remembers the fetch positions that the leader knows, so that a request carries only the changes."""

    def __init__(self) -> None:
        self.id = NO_SESSION
        self.epoch = 0
        self.positions: dict[TopicIdPartition, FetchPosition] = {}

    def reset(self) -> None:
        """Make the next request start a session, because the leader may no longer have this one."""
        self.id = NO_SESSION
        self.epoch = 0

    def restart(self) -> None:
        """Make the next request replace the session, because the leader may or may not have processed the last one."""
        self.epoch = 0

    def build_request(
        self,
        updates: dict[TopicIdPartition, FetchPosition | None],
        rules: FetcherOptions,
        wait_ms: int,
        replica: ReplicaState,
    ) -> FetchRequest | None:
        """Apply the updates, in which None removes a partition. Return the request, or None if no partition is left."""
        changed = {}
        removed = []
        for key, position in updates.items():
            if position == self.positions.get(key):
                continue
            if position is None:
                del self.positions[key]
                removed.append(key)
            else:
                self.positions[key] = position
                changed[key] = position
        if not self.positions:
            self.restart()  # The leader does not learn of these removals.
            return None
        if self.epoch == 0:
            changed = self.positions
            removed = []
        return new_request(
            replica_state=replica,
            max_wait_ms=wait_ms,
            min_bytes=rules.min_bytes,
            max_bytes=rules.max_bytes,
            session_id=self.id,
            session_epoch=self.epoch,
            topics=topics_of(changed, rules.partition_max_bytes),
            forgotten_topics_data=[
                ForgottenTopic(topic_id=topic_id, partitions=[index]) for topic_id, index in removed
            ],
        )

    def handle_response(self, response: FetchResponse) -> bool:
        """Advance the session. Return False if the response only reports that the session has ended."""
        if response.error_code:
            self.reset()
            return False
        self.id = response.session_id
        self.epoch = next_epoch(self.epoch) if self.id != NO_SESSION else 0
        return True


def topics_of(positions: dict[TopicIdPartition, FetchPosition], max_bytes: int) -> list[FetchTopic]:
    entries: dict[bytes, list[FetchPartition]] = {}
    for (topic_id, index), (leader_epoch, offset, last_epoch, log_start) in positions.items():
        entry = new_entry(
            partition=index,
            current_leader_epoch=leader_epoch,
            fetch_offset=offset,
            last_fetched_epoch=last_epoch,
            log_start_offset=log_start,
            partition_max_bytes=max_bytes,
        )
        entries.setdefault(topic_id, []).append(entry)
    return [new_topic(topic_id=topic_id, partitions=partitions) for topic_id, partitions in entries.items()]
