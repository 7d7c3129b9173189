"""The identifiers of a partition: by topic name, or by topic ID, which is never reused."""

from __future__ import annotations

TopicPartition = tuple[str, int]
TopicIdPartition = tuple[bytes, int]

NO_TOPIC_ID = bytes(16)
