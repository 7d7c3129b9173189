"""The follower's side of an incremental fetch session (KIP-227). Kafka counterpart: FetchSessionHandler."""

from __future__ import annotations

from typing import NamedTuple

from pykbroker.core.fetch_sessions import NO_SESSION, next_epoch
from pykbroker.partition_ids import TopicIdPartition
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


class FetcherOptions(NamedTuple):
    """The `replica.fetch.*` settings.

    Attributes:
        max_bytes: `replica.fetch.response.max.bytes`.
        partition_max_bytes: `replica.fetch.max.bytes`.
        idle_wait_ms: Replaces `wait_ms` after an empty response, because each scan of thousands of partitions costs
            both brokers a few milliseconds.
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
        self._sent: dict[TopicIdPartition, FetchPosition] = {}

    def restart(self) -> None:
        """Make the next request replace the session, because the leader may or may not have processed the last one."""
        self.epoch = 0

    def build_request(
        self,
        positions: dict[TopicIdPartition, FetchPosition],
        rules: FetcherOptions,
        wait_ms: int,
        replica: ReplicaState,
    ) -> FetchRequest:
        full = self.epoch == 0
        changed = {
            key: position for key, position in positions.items() if full or self._sent.get(key) != position
        }
        removed = [] if full else [key for key in self._sent if key not in positions]
        self._sent = dict(positions)
        return FetchRequest(
            replica_state=replica,
            max_wait_ms=wait_ms,
            min_bytes=rules.min_bytes,
            max_bytes=rules.max_bytes,
            session_id=self.id,
            session_epoch=self.epoch,
            topics=[
                FetchTopic(
                    topic_id=topic_id,
                    partitions=[
                        FetchPartition(
                            partition=index,
                            current_leader_epoch=leader_epoch,
                            fetch_offset=offset,
                            last_fetched_epoch=last_epoch,
                            log_start_offset=start,
                            partition_max_bytes=rules.partition_max_bytes,
                        )
                    ],
                )
                for (topic_id, index), (leader_epoch, offset, last_epoch, start) in changed.items()
            ],
            forgotten_topics_data=[
                ForgottenTopic(topic_id=topic_id, partitions=[index]) for topic_id, index in removed
            ],
        )

    def handle_response(self, response: FetchResponse) -> bool:
        """Advance the session. Return False if the response only reports that the session has ended."""
        if response.error_code:
            self.__init__()  # type: ignore[misc]
            return False
        self.id = response.session_id
        self.epoch = next_epoch(self.epoch) if self.id != NO_SESSION else 0
        return True
