"""The settings of a group. `pykbroker.config.setting` describes the row format."""

from __future__ import annotations

INHERITED = """
consumer.session.timeout.ms consumer.heartbeat.interval.ms consumer.assignment.interval.ms
consumer.assignor.offload.enable
share.session.timeout.ms share.heartbeat.interval.ms share.assignment.interval.ms share.assignor.offload.enable
streams.session.timeout.ms streams.heartbeat.interval.ms streams.assignment.interval.ms streams.num.standby.replicas
streams.num.warmup.replicas streams.acceptable.recovery.lag streams.task.offset.interval.ms
streams.assignor.offload.enable streams.rack.aware.assignment.tags
"""
"""The group settings whose rows are copied from the broker setting with the prefix `group.`."""

ROWS = """
# Group overrides
share.record.lock.duration.ms | int 30000 | >=1000 | dynamic | used
    How long a record stays locked for the share consumer that acquired it.
share.delivery.count.limit | int 5 | >=2 | dynamic | used
    The maximum number of times that a share group delivers a record.
share.partition.max.record.locks | int 2000 | >=100 | dynamic | used
    The maximum number of in-flight records per share partition.
share.auto.offset.reset | string latest | duration | dynamic | used
    Where a share group starts reading a partition for which it has no state.
share.isolation.level | string read_uncommitted | one of read_committed, read_uncommitted | dynamic | used
    Whether a share group reads the records of open and aborted transactions.
share.renew.acknowledge.enable | boolean true |  | dynamic | used
    Whether a share consumer may renew its lock on a record.
errors.deadletterqueue.topic.name | string '' |  | dynamic | used
    The dead-letter queue topic for records that a share group could not deliver (KIP-1191). Empty disables it.
errors.deadletterqueue.copy.record.enable | boolean false |  | dynamic | used
    Whether a dead-letter record includes the original key and value, and not only the original's position.
streams.initial.rebalance.delay.ms | int 3000 | >=0 | dynamic | used
    How long a new streams group waits for more members before its first assignment.
streams.assignor.name | string null |  | dynamic | ignored:unsupported
    The task assignor of a streams group. pykbroker always uses the sticky assignor.
"""
