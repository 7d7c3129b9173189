"""Broker settings for classic, consumer, share and streams groups. `pykbroker.config.setting` describes the row format."""

# ruff: noqa: E501 - a row is one line

from __future__ import annotations

ROWS = """
# Classic groups and committed offsets
group.min.session.timeout.ms | int 6000 |  | read-only | used
    The lowest session timeout that a member of a classic group may request.
group.max.session.timeout.ms | int 1800000 |  | read-only | used
    The highest session timeout that a member of a classic group may request.
group.initial.rebalance.delay.ms | int 0 kafka=3000 |  | read-only | used
    How long an empty classic group waits for more members before its first rebalance.
pykbroker.group.expire.disconnected.members | boolean false |  | read-only | used
    For development: a join ends the sessions of members that closed their connections 2 s ago. `pykbroker dev` enables it.
group.max.size | int 2147483647 | >=1 | read-only | used
    The maximum number of members in a classic group.
offset.metadata.max.bytes | int 4096 |  | read-only | used
    The size limit of the metadata string in an offset commit.
offsets.topic.num.partitions | int 50 | >=1 | read-only | used
    The partition count of `__consumer_offsets`. It cannot change once the topic exists.
offsets.topic.replication.factor | short 1 kafka=3 | >=1 | read-only | used
    The replication factor of `__consumer_offsets`. By default, each running broker gets a replica, up to 3.
offsets.topic.segment.bytes | int 104857600 | >=1 | read-only | used
    The segment size of `__consumer_offsets`.
offsets.topic.compression.codec | int 0 | 0..4 | read-only | used
    The compression codec for `__consumer_offsets`: 0 none, 1 gzip, 2 snappy, 3 lz4, 4 zstd.
offsets.load.buffer.size | int 5242880 | >=1 | read-only | ignored:runtime
    The read size for loading `__consumer_offsets`.
offsets.commit.timeout.ms | int 5000 | >=1 | read-only | used
    How long an offset commit waits to be replicated. The wait for the broker's own flush has no limit.
offsets.commit.required.acks | short -1 |  | read-only | ignored:format
    The acknowledgements that an offset commit waits for. pykbroker always waits for all in-sync replicas.
offsets.retention.minutes | int 10080 | >=1 | read-only | used
    How long the committed offsets of an empty group are kept.
offsets.retention.check.interval.ms | long 600000 | >=1 | read-only | used
    How often the coordinator removes expired offsets.
group.coordinator.threads | int 4 | >=1 | read-only | ignored:runtime
    The number of group coordinator threads.
group.coordinator.background.threads | int 2 | >=1 | read-only | ignored:runtime
    The number of threads for the group coordinator's background tasks.
group.coordinator.append.linger.ms | int -1 | >=-1 | read-only | ignored:runtime
    How long the group coordinator batches writes.
group.coordinator.cached.buffer.max.bytes | int 1048588 | >=524288 | cluster-wide | ignored:runtime
    The size of the largest buffer that the group coordinator reuses.
group.coordinator.rebalance.protocols | list classic,consumer,streams | any of classic, consumer, share, streams | read-only | used
    The enabled group protocols.
group.coordinator.new.enable | boolean false |  | read-only* | ignored:preview
    Selects the new group coordinator in Kafka 3.9.

# Consumer groups (KIP-848)
group.consumer.session.timeout.ms | int 45000 | >=1 | read-only | used
    The session timeout of a consumer group's members.
group.consumer.min.session.timeout.ms | int 45000 | >=1 | read-only | used
    The lower limit for a group's own `consumer.session.timeout.ms`.
group.consumer.max.session.timeout.ms | int 60000 | >=1 | read-only | used
    The upper limit for a group's own `consumer.session.timeout.ms`.
group.consumer.heartbeat.interval.ms | int 5000 | >=1 | read-only | used
    How often a consumer group's members send heartbeats.
group.consumer.min.heartbeat.interval.ms | int 5000 | >=1 | read-only | used
    The lower limit for a group's own `consumer.heartbeat.interval.ms`.
group.consumer.max.heartbeat.interval.ms | int 15000 | >=1 | read-only | used
    The upper limit for a group's own `consumer.heartbeat.interval.ms`.
group.consumer.assignment.interval.ms | int 1000 | >=0 | cluster-wide | used
    The minimum time between two assignments of a consumer group.
group.consumer.min.assignment.interval.ms | int 0 | >=0 | read-only | used
    The lower limit for a group's own `consumer.assignment.interval.ms`.
group.consumer.max.assignment.interval.ms | int 15000 | >=0 | read-only | used
    The upper limit for a group's own `consumer.assignment.interval.ms`.
group.consumer.max.size | int 2147483647 | >=1 | read-only | used
    The maximum number of members in a consumer group.
group.consumer.assignors | list uniform,range | any of uniform, range | read-only | used
    The server-side assignors that members can choose. The first is the default.
group.consumer.migration.policy | string bidirectional | any case of disabled, downgrade, upgrade, bidirectional | read-only | used
    The directions in which a group with members may migrate between the classic and the consumer protocol.
group.consumer.assignor.offload.enable | boolean true |  | cluster-wide* | ignored:runtime
    Whether a consumer group's assignments are computed in a background thread.
group.consumer.regex.refresh.interval.ms | int 600000 | >=10000 | read-only* | used
    How often regular expression subscriptions are matched against the topics again.

# Share groups (KIP-932)
group.share.enable | boolean false |  | read-only* | ignored:preview
    Enables share groups in Kafka 3.9. Use `pykbroker.share.version` instead.
group.share.max.groups | short 10 | 1..100 | read-only | ignored:preview
    The maximum number of share groups.
group.share.max.size | int 200 | 1..1000 | read-only | used
    The maximum number of members in a share group.
group.share.session.timeout.ms | int 45000 | >=1 | read-only | used
    The session timeout of a share group's members.
group.share.min.session.timeout.ms | int 45000 | >=1 | read-only | used
    The lower limit for a group's own `share.session.timeout.ms`.
group.share.max.session.timeout.ms | int 60000 | >=1 | read-only | used
    The upper limit for a group's own `share.session.timeout.ms`.
group.share.heartbeat.interval.ms | int 5000 | >=1 | read-only | used
    How often a share group's members send heartbeats.
group.share.min.heartbeat.interval.ms | int 5000 | >=1 | read-only | used
    The lower limit for a group's own `share.heartbeat.interval.ms`.
group.share.max.heartbeat.interval.ms | int 15000 | >=1 | read-only | used
    The upper limit for a group's own `share.heartbeat.interval.ms`.
group.share.assignment.interval.ms | int 1000 | >=0 | cluster-wide | used
    The minimum time between two assignments of a share group.
group.share.min.assignment.interval.ms | int 0 | >=0 | read-only | used
    The lower limit for a group's own `share.assignment.interval.ms`.
group.share.max.assignment.interval.ms | int 15000 | >=0 | read-only | used
    The upper limit for a group's own `share.assignment.interval.ms`.
group.share.assignors | list simple |  | read-only | refused:class
    The assignor of share groups.
group.share.assignor.offload.enable | boolean true |  | cluster-wide* | ignored:runtime
    Whether a share group's assignments are computed in a background thread.
group.share.record.lock.duration.ms | int 30000 | 1000..3600000 | read-only | used
    How long a record stays locked for the share consumer that acquired it.
group.share.min.record.lock.duration.ms | int 15000 | 1000..30000 | read-only | used
    The lower limit for a group's own `share.record.lock.duration.ms`.
group.share.max.record.lock.duration.ms | int 60000 | 30000..3600000 | read-only | used
    The upper limit for a group's own `share.record.lock.duration.ms`.
group.share.delivery.count.limit | int 5 | 2..10 | read-only | used
    The maximum number of times that a share group delivers a record.
group.share.min.delivery.count.limit | int 2 | 2..5 | read-only | used
    The lower limit for a group's own `share.delivery.count.limit`.
group.share.max.delivery.count.limit | int 10 | 5..25 | read-only | used
    The upper limit for a group's own `share.delivery.count.limit`.
group.share.partition.max.record.locks | int 2000 | 100..10000 | read-only | used
    The maximum number of in-flight records per share partition.
group.share.min.partition.max.record.locks | int 100 | 100..2000 | read-only | used
    The lower limit for a group's own `share.partition.max.record.locks`.
group.share.max.partition.max.record.locks | int 4000 | 2000..10000 | read-only | used
    The upper limit for a group's own `share.partition.max.record.locks`.
group.share.max.share.sessions | int 2000 | >=1 | read-only | used
    The maximum number of share sessions on a broker.
group.share.initialize.retry.interval.ms | int 30000 | >=1 | read-only* | used
    The delay before the coordinator retries initializing a share partition's state.
group.share.persister.class.name | string org.apache.kafka.server.share.persister.DefaultStatePersister |  | read-only* | refused:class
    The Java class that persists the state of share groups.
group.share.dlq.manager.class.name | string org.apache.kafka.server.share.dlq.DefaultShareGroupDLQManager |  | read-only* | refused:class
    The Java class that writes to dead-letter queues.
errors.deadletterqueue.auto.create.topics.enable | boolean false |  | cluster-wide | used
    Whether a missing dead-letter queue topic is created automatically (KIP-1191).
errors.deadletterqueue.topic.name.prefix | string dlq. |  | cluster-wide | used
    The prefix that the name of a dead-letter queue topic must have. Empty allows any name.
share.fetch.purgatory.purge.interval.requests | int 1000 |  | read-only | ignored:runtime
    How many share fetches complete between purges of Kafka's purgatory.
share.coordinator.state.topic.num.partitions | int 50 | >=1 | read-only | used
    The partition count of `__share_group_state`.
share.coordinator.state.topic.replication.factor | short 1 kafka=3 | >=1 | read-only | used
    The replication factor of `__share_group_state`. By default, each running broker gets a replica, up to 3.
share.coordinator.state.topic.min.isr | short 1 kafka=2 | >=1 | read-only | used
    The `min.insync.replicas` of `__share_group_state`. By default, it is 2 once the topic has three replicas.
share.coordinator.state.topic.segment.bytes | int 104857600 | >=1 | read-only | used
    The segment size of `__share_group_state`.
share.coordinator.state.topic.compression.codec | int 0 |  | read-only | used
    The compression codec for `__share_group_state`: 0 none, 1 gzip, 2 snappy, 3 lz4, 4 zstd.
share.coordinator.state.topic.prune.interval.ms | int 300000 | >=1 | read-only* | used
    How often obsolete records are deleted from `__share_group_state`.
share.coordinator.load.buffer.size | int 5242880 | >=1 | read-only | ignored:runtime
    The read size for loading `__share_group_state`.
share.coordinator.write.timeout.ms | int 5000 | >=1 | read-only | used
    How long a write of share state waits to be replicated.
share.coordinator.append.linger.ms | int -1 | >=-1 | read-only | ignored:runtime
    How long the share coordinator batches writes.
share.coordinator.cached.buffer.max.bytes | int 1048588 | >=524288 | cluster-wide | ignored:runtime
    The size of the largest buffer that the share coordinator reuses.
share.coordinator.threads | int 1 | >=1 | read-only | ignored:runtime
    The number of share coordinator threads.
share.coordinator.snapshot.update.records.per.snapshot | int 500 | 0..500 | read-only | used
    The number of update records between two snapshots of a share partition's state.
share.coordinator.cold.partition.snapshot.interval.ms | int 300000 | >=1 | read-only* | ignored:combined
    How often the state of idle share partitions is written as a snapshot.

# Streams groups (KIP-1071)
group.streams.session.timeout.ms | int 45000 | >=1 | read-only | used
    The session timeout of a streams group's members.
group.streams.min.session.timeout.ms | int 45000 | >=1 | read-only | used
    The lower limit for a group's own `streams.session.timeout.ms`.
group.streams.max.session.timeout.ms | int 60000 | >=1 | read-only | used
    The upper limit for a group's own `streams.session.timeout.ms`.
group.streams.heartbeat.interval.ms | int 5000 | >=1 | read-only | used
    How often a streams group's members send heartbeats.
group.streams.min.heartbeat.interval.ms | int 5000 | >=1 | read-only | used
    The lower limit for a group's own `streams.heartbeat.interval.ms`.
group.streams.max.heartbeat.interval.ms | int 15000 | >=1 | read-only | used
    The upper limit for a group's own `streams.heartbeat.interval.ms`.
group.streams.assignment.interval.ms | int 1000 | >=0 | cluster-wide | used
    The minimum time between two assignments of a streams group.
group.streams.min.assignment.interval.ms | int 0 | >=0 | read-only | used
    The lower limit for a group's own `streams.assignment.interval.ms`.
group.streams.max.assignment.interval.ms | int 15000 | >=0 | read-only | used
    The upper limit for a group's own `streams.assignment.interval.ms`.
group.streams.initial.rebalance.delay.ms | int 0 kafka=3000 | >=0 | read-only | used
    How long a new streams group waits for more members before its first assignment.
group.streams.max.size | int 2147483647 | >=1 | read-only | used
    The maximum number of members in a streams group.
group.streams.num.standby.replicas | int 0 | >=0 | read-only | used
    The number of standby replicas of each stateful task.
group.streams.max.standby.replicas | int 2 | >=0 | read-only | used
    The upper limit for a group's own `streams.num.standby.replicas`.
group.streams.num.warmup.replicas | int 2 | >=0 | read-only* | ignored:unsupported
    The maximum number of warm-up replicas, which restore a task's state before the task moves.
group.streams.max.warmup.replicas | int 20 | >=0 | read-only* | ignored:unsupported
    The upper limit for a group's own `streams.num.warmup.replicas`.
group.streams.acceptable.recovery.lag | long 10000 | >=0 | read-only* | used
    The lag up to which a task's replica counts as caught up. pykbroker only passes it on to the members.
group.streams.task.offset.interval.ms | int 60000 | >=1 | read-only* | used
    How often a streams group's members report the offsets of their tasks.
group.streams.min.task.offset.interval.ms | int 15000 | >=1 | read-only* | used
    The lower limit for a group's own `streams.task.offset.interval.ms`.
group.streams.assignors | list sticky |  | read-only | ignored:unsupported
    The task assignors that a group can choose. pykbroker always uses the sticky assignor.
group.streams.assignor.offload.enable | boolean true |  | cluster-wide* | ignored:runtime
    Whether a streams group's assignments are computed in a background thread.
group.streams.rack.aware.assignment.tags | list '' |  | read-only | used
    The client tags across which a streams group's standby replicas are spread.
group.streams.topology.description.plugin.class | class null | one of org.apache.kafka.server.streams.InMemoryTopologyDescriptionPlugin | read-only | used
    The plugin that stores the topology descriptions of applications (KIP-1331). Kafka's own is built in.
"""
