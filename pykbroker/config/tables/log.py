"""Broker settings for topics, logs, retention and compaction. `pykbroker.config.setting` describes the row format."""

from __future__ import annotations

ROWS = """
# Topics
auto.create.topics.enable | boolean true |  | read-only | used
    Whether a Metadata request for an unknown topic can create that topic.
num.partitions | int 1 | >=1 | read-only | used
    The partition count of a topic that is created without one.
default.replication.factor | int 1 |  | read-only | used
    The replication factor of a topic that is created without one. Creation fails if there are too few brokers.
delete.topic.enable | boolean true |  | read-only | used
    Whether topics can be deleted. If not, DeleteTopics fails with TOPIC_DELETION_DISABLED.
min.insync.replicas | int 1 | >=1 | cluster-wide | used
    The smallest ISR that accepts writes with `acks=all`. Below it, they fail with NOT_ENOUGH_REPLICAS.
unclean.leader.election.enable | boolean false |  | cluster-wide | used
    Whether an out-of-sync replica can become leader when no in-sync replica is available. This can lose records.
unclean.leader.election.interval.ms | long 300000 | >=1 | read-only* | ignored:kraft
    How often the controller checks leaderless partitions for an unclean election.
max.request.partition.size.limit | int 2000 | >=1 | read-only | used
    The maximum number of partitions in one DescribeTopicPartitions response.

# Log directories, segments and record format
log.dir | list pykbroker-data/log kafka=/tmp/kafka-logs |  | read-only | used
    The log directory, if `log.dirs` is not set.
log.dirs | list null |  | read-only | used
    A comma-separated list of log directories. Partitions are spread across them.
cordoned.log.dirs | list '' |  | per-broker | used
    The absolute paths of log directories that get no new partitions, or * for all.
log.dir.failure.timeout.ms | long 30000 | >=1 | read-only | ignored:kraft
    How long a broker tries to report a failed log directory to the controller before it exits.
log.segment.bytes | int 1073741824 | >=14 | cluster-wide | used
    The size at which the active segment is rolled.
log.roll.ms | long null |  | cluster-wide | used
    The age in milliseconds at which the active segment is rolled. It overrides `log.roll.hours`.
log.roll.hours | int 168 | >=1 | read-only | used
    The age in hours at which the active segment is rolled.
log.roll.jitter.ms | long null |  | cluster-wide | used
    The maximum random reduction of the roll time in milliseconds, so that logs do not all roll at once.
log.roll.jitter.hours | int 0 | >=0 | read-only | used
    The maximum random reduction of the roll time in hours, so that logs do not all roll at once.
log.index.interval.bytes | int 4096 | >=0 | cluster-wide | used
    The number of log bytes between two entries of the offset index.
log.index.size.max.bytes | int 10485760 | >=4 | cluster-wide | used
    The maximum size of an index file. A segment is rolled when its index is full.
log.preallocate | boolean false |  | cluster-wide | used
    Whether a new segment file is created at its full length. The file is sparse, so it reserves no disk space.
log.flush.interval.messages | long 9223372036854775807 | >=1 | cluster-wide | used
    The log is flushed when this many records are unflushed. If unset, a leader flushes before it commits.
log.flush.interval.ms | long null |  | cluster-wide | used
    The log is flushed to disk when its oldest unflushed record reaches this age.
log.flush.scheduler.interval.ms | long 9223372036854775807 |  | read-only | used
    How often the broker checks whether logs are due to be flushed.
log.flush.offset.checkpoint.interval.ms | int 60000 | >=0 | read-only | used
    How often the recovery points are written to disk. They shorten recovery after a crash.
log.flush.start.offset.checkpoint.interval.ms | int 60000 | >=0 | read-only | ignored:combined
    How often the log start offsets are written to disk.
log.initial.task.delay.ms | long 30000 | >=0 | read-only* | used
    The delay between startup and the first retention check, or the start of the background scan.
log.segment.delete.delay.ms | long 60000 | >=0 | cluster-wide | used
    How long a deleted segment's files stay on disk, under a new name, before they are removed.
log.message.timestamp.type | string CreateTime | one of CreateTime, LogAppendTime | cluster-wide | used
    Whether records keep the producer's timestamp (CreateTime) or get the broker's (LogAppendTime).
log.message.timestamp.before.max.ms | long 9223372036854775807 | >=0 | cluster-wide | used
    How far in the past a record's timestamp may be. Older records are rejected with INVALID_TIMESTAMP.
log.message.timestamp.after.max.ms | long 3600000 | >=0 | cluster-wide | used
    How far in the future a record's timestamp may be. Later records are rejected with INVALID_TIMESTAMP.
log.message.timestamp.difference.max.ms | long 9223372036854775807 | >=0 | cluster-wide | used
    The limit for timestamps in both the past and the future. The newer `before` and `after` settings override it.
log.message.format.version | string 3.0-IV1 |  | read-only | ignored:format
    The record format on disk. pykbroker always writes version 2.
log.message.downconversion.enable | boolean true |  | cluster-wide | used
    Whether batches are converted for consumers older than Kafka 0.11. If not, they get UNSUPPORTED_VERSION.
message.max.bytes | int 1048588 | >=0 | cluster-wide | used
    The maximum size of a record batch, after compression.
max.decompressed.message.bytes | int 104857600 kafka=2147483639 | 1..2147483639 | cluster-wide | used
    The maximum decompressed size of a record. If it is set, every batch is checked.
compression.type | string producer | one of uncompressed, zstd, lz4, snappy, gzip, producer | cluster-wide | used
    The codec with which batches are stored. `producer` keeps the codec that the producer used.
compression.gzip.level | int -1 | 1..9 or -1 | cluster-wide | used
    The level at which the broker compresses with gzip.
compression.lz4.level | int 9 | 1..17 | cluster-wide | used
    The level at which the broker compresses with lz4. Before cramjam 2.15, it is ignored with a warning.
compression.zstd.level | int 3 | -131072..22 | cluster-wide | used
    The level at which the broker compresses with zstd.
num.recovery.threads.per.data.dir | int 2 | >=1 | cluster-wide | used
    The number of threads per log directory that recover logs at startup.
num.replica.alter.log.dirs.threads | int null |  | read-only | ignored:runtime
    The number of threads that move replicas between log directories.

# Record validation
pykbroker.validate.all.records | boolean true |  | cluster-wide | used
    Whether compressed records are validated. False is for tests that store an invalid batch, which can stop every consumer.
pykbroker.log.scan.bytes.per.second | long 4194304 | >=0 | cluster-wide | used
    The read rate of the background scan for damage in replicated logs. 0 stops it, and is the default in test brokers.
pykbroker.log.scan.interval.ms | long 604800000 | >=0 | cluster-wide | used
    The time between the starts of two passes of the background scan.
pykbroker.log.repair.enable | boolean true |  | cluster-wide | used
    Whether the broker replaces a replica that is marked as damaged with a copy from all replicas.

# Retention and compaction
pykbroker.log.dir.max.bytes | long -1 | 1048576..9223372036854775807 or -1 | cluster-wide | used
    The size of the logs in each log directory, above which the largest topic loses its oldest records. -1 means no limit.
log.cleanup.policy | list delete | any of compact, delete | cluster-wide | used
    How old records are removed: `delete` applies retention, and `compact` keeps each key's latest. Both or none work.
log.retention.ms | long null |  | cluster-wide | used
    The age in milliseconds after which segments are deleted, or -1 for no limit. It overrides minutes and hours.
log.retention.minutes | int null |  | read-only | used
    The age in minutes after which segments are deleted. It overrides `log.retention.hours`.
log.retention.hours | int 168 |  | read-only | used
    The age in hours after which segments are deleted.
log.retention.bytes | long -1 |  | cluster-wide | used
    The size of a partition above which its oldest segments are deleted. -1 means no limit.
log.retention.check.interval.ms | long 300000 | >=1 | read-only | used
    How often the broker checks for segments to delete.
log.local.retention.ms | long -2 | >=-2 | cluster-wide | ignored:tiered
    The age after which the local copy of a segment in remote storage is deleted.
log.local.retention.bytes | long -2 | >=-2 | cluster-wide | ignored:tiered
    The local size of a partition above which the local copies of segments in remote storage are deleted.
log.remote.copy.lag.ms | long 0 | >=-1 | cluster-wide | ignored:tiered
    The age at which a segment is uploaded to remote storage. -1 uses the local retention time.
log.remote.copy.lag.bytes | long -1 | >=-1 | cluster-wide | ignored:tiered
    How much newer data must exist before a segment is uploaded to remote storage. -1 uses the local retention size.
log.cleaner.enable | boolean true |  | read-only | used
    Whether the log cleaner runs. Without it, topics are not compacted.
log.cleaner.threads | int 1 | >=0 | cluster-wide | used
    The number of logs that are compacted at the same time, each in its own thread.
log.cleaner.io.max.bytes.per.second | double 1.7976931348623157E308 |  | cluster-wide | used
    The limit on the log cleaner's combined read and write rate.
log.cleaner.io.buffer.size | int 524288 | >=0 | cluster-wide | ignored:runtime
    The memory for the log cleaner's I/O buffers.
log.cleaner.io.buffer.load.factor | double 0.9 |  | cluster-wide | ignored:runtime
    The maximum load factor of the log cleaner's offset map.
log.cleaner.dedupe.buffer.size | long 134217728 |  | cluster-wide | used
    The memory for the log cleaner's offset maps, shared by all of its threads.
log.cleaner.backoff.ms | long 15000 | >=0 | cluster-wide | used
    How long the log cleaner sleeps when no log needs compaction.
log.cleaner.min.cleanable.ratio | double 0.5 | 0..1 | cluster-wide | used
    The fraction of a log that must be uncompacted before the log cleaner compacts it.
log.cleaner.delete.retention.ms | long 86400000 | >=0 | cluster-wide | used
    How long tombstones and transaction markers stay readable in a compacted topic.
log.cleaner.min.compaction.lag.ms | long 0 | >=0 | cluster-wide | used
    The minimum age of a record before compaction can remove it.
log.cleaner.max.compaction.lag.ms | long 9223372036854775807 | >=1 | cluster-wide | used
    The age at which an uncompacted record makes its log due for compaction.
"""
