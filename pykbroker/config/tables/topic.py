"""The topic settings that have no broker setting, or whose row differs from it. `config.topic` copies the other rows.

The defaults here are Kafka's; a topic without an override uses the broker's value. `pykbroker.config.setting` describes
the row format.
"""

from __future__ import annotations

ROWS = """
# Topic overrides
errors.deadletterqueue.group.enable | boolean false |  | dynamic | used
    Whether share groups may use this topic as a dead-letter queue (KIP-1191).
flush.ms | long 9223372036854775807 | >=0 | dynamic | used
    The log is flushed to disk when its oldest unflushed record reaches this age.
internal.segment.bytes | int null | >=14 | dynamic* | used
    Overrides `segment.bytes`, for tests.
leader.replication.throttled.replicas | list '' | replicas | dynamic | used
    The replicas whose outgoing replication is limited by `leader.replication.throttled.rate`.
follower.replication.throttled.replicas | list '' | replicas | dynamic | used
    The replicas whose incoming replication is limited by `follower.replication.throttled.rate`.
remote.log.copy.disable | boolean false |  | dynamic | ignored:tiered
    Stops uploading this topic's segments to remote storage.
remote.log.delete.on.disable | boolean false |  | dynamic | ignored:tiered
    Whether disabling tiered storage deletes this topic's remote segments.
remote.storage.enable | boolean false |  | dynamic | refused:tiered
    Enables tiered storage for this topic.
retention.ms | long 604800000 | >=-1 | dynamic | used
    The age after which segments are deleted. -1 means no limit.
segment.jitter.ms | long 0 | >=0 | dynamic | used
    The maximum random reduction of `segment.ms`, so that logs do not all roll at once.
segment.ms | long 604800000 | >=1 | dynamic | used
    The age at which the active segment is rolled.
"""
