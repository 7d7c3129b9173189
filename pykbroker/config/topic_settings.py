"""The effective settings of a topic, as an immutable typed value. Kafka counterpart: LogConfig.

The defaults are those of Kafka 4, except for max.decompressed.message.bytes. `config.topic` resolves the values from the
topic's overrides and the broker's settings.
"""

from __future__ import annotations

from dataclasses import dataclass

NEVER = (1 << 63) - 1  # Long.MAX_VALUE, which means no limit.
MAX_JAVA_ARRAY_BYTES = (1 << 31) - 9  # The size of the largest Java array.
# The default of socket.request.max.bytes, so a batch may be as large after decompression as it could be without compression.
DEFAULT_DECOMPRESSED_BYTES = 100 * 1024 * 1024

CREATE_TIME = "CreateTime"
LOG_APPEND_TIME = "LogAppendTime"


@dataclass(frozen=True, slots=True)
class TopicSettings:
    """The settings of one topic. Each field but the last is named after Kafka's setting, with `_` for `.`."""

    segment_bytes: int = 1 << 30
    segment_ms: int = 7 * 24 * 60 * 60 * 1000
    segment_jitter_ms: int = 0
    segment_index_bytes: int = 10 * 1024 * 1024
    index_interval_bytes: int = 4096
    max_message_bytes: int = 1024 * 1024 + 12  # The limit for a whole batch.
    max_decompressed_message_bytes: int = DEFAULT_DECOMPRESSED_BYTES  # For one record of a compressed batch.
    message_timestamp_type: str = CREATE_TIME
    message_timestamp_before_max_ms: int = NEVER
    message_timestamp_after_max_ms: int = 60 * 60 * 1000  # KIP-1030; unlimited before Kafka 4.
    compression_type: str = "producer"  # or uncompressed, gzip, snappy, lz4, zstd
    compression_gzip_level: int = -1
    compression_lz4_level: int = 9
    compression_zstd_level: int = 3
    cleanup_policy: tuple[str, ...] = ("delete",)
    retention_ms: int = 7 * 24 * 60 * 60 * 1000  # -1 means no limit.
    retention_bytes: int = -1
    delete_retention_ms: int = 24 * 60 * 60 * 1000
    min_cleanable_dirty_ratio: float = 0.5
    min_compaction_lag_ms: int = 0
    max_compaction_lag_ms: int = NEVER
    # None unless it is set explicitly. A leader then flushes before it commits a record that no follower has.
    flush_messages: int | None = None
    flush_ms: int = NEVER
    message_downconversion_enable: bool = True
    preallocate: bool = False
    file_delete_delay_ms: int = 60_000
    unclean_leader_election_enable: bool = False
    min_insync_replicas: int = 1
    leader_replication_throttled_replicas: tuple[str, ...] = ()  # "partition:broker", or "*" for all
    follower_replication_throttled_replicas: tuple[str, ...] = ()
    errors_deadletterqueue_group_enable: bool = False
    # pykbroker.validate.all.records, or an explicit limit for record sizes
    validate_all_records: bool = True

    @property
    def is_compacted(self) -> bool:
        return "compact" in self.cleanup_policy

    @property
    def max_batch_bytes(self) -> int:
        """The maximum size of a batch, which must also fit in a segment."""
        return min(self.max_message_bytes, self.segment_bytes)

    @property
    def decompression_limit(self) -> int:
        """The most that the broker decompresses into memory at once: a record, or a whole message set of an old client.

        A low limit for one record must not reject a message set of many small ones, so only a higher value than
        the default changes this.
        """
        return max(self.max_decompressed_message_bytes, DEFAULT_DECOMPRESSED_BYTES)

    @property
    def is_log_append_time(self) -> bool:
        return self.message_timestamp_type == LOG_APPEND_TIME
