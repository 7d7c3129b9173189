"""Broker settings of transactions, replication, KRaft, ZooKeeper and tiered storage.

The form of a row stands at the head of `pykbroker.config.setting`.
"""

# ruff: noqa: E501 - a row is one line

from __future__ import annotations

ROWS = """
# transactions and idempotent producers
producer.id.expiration.ms | int 86400000 | >=1 | cluster-wide | used
    A producer id that wrote nothing to a partition for this long is forgotten there.
producer.id.expiration.check.interval.ms | int 600000 | >=1 | read-only* | used
    How often producer ids are looked at for ones to forget.
transaction.state.log.num.partitions | int 50 | >=1 | read-only | used
    Partitions of __transaction_state.
transaction.state.log.replication.factor | short 1 kafka=3 | >=1 | read-only | used
    Replicas of __transaction_state.
transaction.state.log.min.isr | int 1 kafka=2 | >=1 | read-only | used
    In-sync replicas that __transaction_state needs.
transaction.state.log.segment.bytes | int 104857600 | >=1 | read-only | used
    Segment size of __transaction_state.
transaction.state.log.load.buffer.size | int 5242880 | >=1 | read-only | ignored:runtime
    Size of the reads when transactions are loaded.
transaction.max.timeout.ms | int 900000 | >=1 | read-only | used
    Longest transaction that a producer may ask for.
transactional.id.expiration.ms | int 604800000 | >=1 | read-only | used
    A transactional id that is not used for this long is forgotten.
transaction.abort.timed.out.transaction.cleanup.interval.ms | int 10000 | >=1 | read-only | ignored:punctual
    How often transactions are looked at for ones past their timeout.
transaction.remove.expired.transaction.cleanup.interval.ms | int 3600000 | >=1 | read-only | used
    How often transactional ids are looked at for ones to forget.
transaction.partition.verification.enable | boolean true |  | cluster-wide | used
    Ask the coordinator whether a partition belongs to the transaction before a write.
transaction.two.phase.commit.enable | boolean false |  | read-only | ignored:later
    Allow transactions that another system commits.
pykbroker.transaction.version | short 2 | 0..2 | cluster-wide | used
    Level of the feature transaction.version; from 2 on each transaction has an epoch of its own.
pykbroker.group.version | short 1 | 0..1 | cluster-wide | used
    Level of the feature group.version; with 1 there are consumer groups (KIP-848).
pykbroker.streams.version | short 1 | 0..1 | cluster-wide | used
    Level of the feature streams.version; with 1 there are streams groups (KIP-1071).
pykbroker.share.version | short 2 | 0..2 | cluster-wide | used
    Level of the feature share.version; 1: there are share groups (KIP-932). 2: they have dead letters (KIP-1191).
pykbroker.emulate | string null |  | read-only | used
    The Apache Kafka release to emulate, such as 3.9: its API versions, features and client-visible behavior.
pykbroker.cluster.id | string null |  | read-only | used
    The cluster ID. A new cluster takes it, and startup fails if the data or the metadata belongs to another cluster.
pykbroker.create.topics | list null |  | read-only | used
    Topics to be there after a start: NAME:PARTITIONS:REPLICAS[:POLICY], separated by commas.
pykbroker.features.epoch | int 0 | >=0 | cluster-wide | used
    How often the levels of features were changed; clients go by the highest that they have seen.
add.partitions.to.txn.retry.backoff.ms | int 20 | >=1 | read-only | used
    Wait before a partition is added again to a transaction that is still ending.
add.partitions.to.txn.retry.backoff.max.ms | int 100 | >=0 | read-only | used
    For how long it is tried before the producer is told to come back.

# replication
replica.lag.time.max.ms | long 30000 |  | read-only | used
    A follower that has not caught up for this long leaves the in-sync replicas.
replica.fetch.max.bytes | int 1048576 | >=0 | read-only | used
    Bytes of one partition in a follower's fetch.
replica.fetch.min.bytes | int 1 |  | read-only | used
    Least bytes that a follower's fetch waits for.
replica.fetch.response.max.bytes | int 10485760 | >=0 | read-only | used
    Bytes of a whole follower's fetch.
replica.fetch.wait.max.ms | int 500 |  | read-only | used
    Longest wait of a follower's fetch; ten times as long while nothing comes.
replica.fetch.backoff.ms | int 1000 | >=0 | read-only | used
    Wait of a follower after a failed fetch.
replica.socket.timeout.ms | int 30000 |  | read-only | ignored:later
    Network timeout of a follower.
replica.socket.receive.buffer.bytes | int 65536 |  | read-only | ignored:later
    Receive buffer of a follower's socket.
replica.high.watermark.checkpoint.interval.ms | long 5000 |  | read-only | ignored:joined
    How often the high watermarks are written.
replica.selector.class | string null | one of org.apache.kafka.common.replica.RackAwareReplicaSelector | read-only | used
    With this, consumers that name their rack read from a replica there (KIP-392); unset: from the leader.
num.replica.fetchers | int 1 | >=1 | cluster-wide | ignored:later
    Fetchers from each other broker.
follower.fetch.last.tiered.offset.enable | boolean false |  | cluster-wide | ignored:tiered
    A new follower begins after what is already in the remote tier.
auto.leader.rebalance.enable | boolean true |  | read-only | used
    Give leadership back to the preferred replicas by itself.
leader.imbalance.check.interval.seconds | long 300 | >=1 | read-only | used
    How often leadership is looked at for that.
leader.imbalance.per.broker.percentage | int 10 |  | read-only | used
    Share of partitions led by others above which leadership is given back.
eligible.leader.replicas.enable | boolean false |  | read-only | ignored:kraft
    Remember replicas that are still safe to lead (KIP-966).
inter.broker.protocol.version | string 3.9-IV0 |  | read-only | ignored:format
    Version in which brokers talk to each other, as Kafka 3.9 with ZooKeeper states it.
controlled.shutdown.enable | boolean true |  | read-only | ignored:later
    Move leadership away before a broker stops.
controlled.shutdown.max.retries | int 3 |  | read-only | ignored:later
    How often that is tried.
controlled.shutdown.retry.backoff.ms | long 5000 |  | read-only | ignored:later
    Wait between the tries.
controller.socket.timeout.ms | int 30000 |  | read-only | ignored:later
    Timeout of requests from the controller to brokers.

# KRaft
process.roles | list null | any of broker, controller | read-only | used
    A controller keeps the metadata, together with the other voters; one that is no broker does nothing else.
controller.listener.names | list null |  | read-only | used
    The listeners on which voters serve the metadata. Nodes connect to voters with the security protocol of the first one.
controller.quorum.voters | list '' |  | read-only | used
    Several nodes that have the same list and process.roles are one cluster, whose metadata the voters keep together.
controller.quorum.bootstrap.servers | list '' |  | read-only | used
    The addresses of the voters, if controller.quorum.voters is not set. A controller that is not listed does not vote.
controller.quorum.auto.join.enable | boolean false |  | read-only | ignored:kraft
    Join the quorum by itself.
controller.quorum.append.linger.ms | int 25 | >=0 | read-only | ignored:kraft
    How long the quorum's leader collects writes.
controller.quorum.election.timeout.ms | int 1000 | >=0 | read-only | ignored:kraft
    Time without a vote after which an election begins anew.
controller.quorum.election.backoff.max.ms | int 1000 | >=0 | read-only | ignored:kraft
    Longest wait before an election is tried again.
controller.quorum.fetch.timeout.ms | int 2000 | >=0 | read-only | ignored:kraft
    Time without a fetch after which the quorum's leader is given up.
controller.quorum.fetch.max.bytes | int 1048576 | >=1 | read-only | ignored:kraft
    Bytes of a fetch within the quorum.
controller.quorum.fetch.snapshot.max.bytes | int 1048576 | >=1 | read-only | ignored:kraft
    Bytes of a piece of a snapshot within the quorum.
controller.quorum.request.timeout.ms | int 2000 | >=0 | read-only | ignored:kraft
    Timeout of requests within the quorum.
controller.quorum.retry.backoff.ms | int 20 | >=0 | read-only | ignored:kraft
    Wait before a request within the quorum is sent again.
controller.performance.sample.period.ms | long 60000 | >=100 | read-only* | ignored:kraft
    How often the quorum's event times are summed up.
controller.performance.always.log.threshold.ms | long 2000 | >=0 | read-only* | ignored:kraft
    Event time above which the quorum always logs.
broker.heartbeat.interval.ms | int 2000 |  | read-only | ignored:kraft
    Time between a broker's heartbeats to the quorum.
broker.session.timeout.ms | int 9000 |  | read-only | used
    A broker without heartbeats for this long is taken for dead.
initial.broker.registration.timeout.ms | int 60000 |  | read-only | ignored:kraft
    How long a broker tries to register before it stops.
metadata.log.dir | string null |  | read-only | ignored:kraft
    Directory of the metadata log.
metadata.log.segment.bytes | int 1073741824 | >=8388608 | read-only | ignored:kraft
    Segment size of the metadata log.
metadata.log.segment.min.bytes | int 8388608 | >=12 | read-only* | ignored:kraft
    Least segment size of the metadata log.
metadata.log.segment.ms | long 604800000 |  | read-only | ignored:kraft
    Segment age of the metadata log.
metadata.log.max.record.bytes.between.snapshots | long 20971520 | >=1 | read-only | ignored:kraft
    Bytes of the metadata log between two snapshots.
metadata.log.max.snapshot.interval.ms | long 3600000 | >=0 | read-only | ignored:kraft
    Time between two snapshots of the metadata log.
metadata.max.idle.interval.ms | int 500 | >=0 | read-only | ignored:kraft
    How often an idle quorum writes a no-op.
metadata.max.retention.bytes | long 104857600 |  | read-only | ignored:kraft
    Size of metadata log and snapshots above which the oldest go.
metadata.max.retention.ms | long 604800000 |  | read-only | ignored:kraft
    Age of metadata log and snapshots above which they go.
internal.metadata.delete.delay.millis | long 60000 |  | read-only* | ignored:kraft
    How long deleted files of the metadata log stay.
internal.metadata.log.segment.bytes | int null |  | read-only* | ignored:kraft
    Segment size of the metadata log, for Kafka's own tests.
internal.metadata.max.batch.size.in.bytes | int 8388608 |  | read-only* | ignored:kraft
    Largest batch of the metadata log.

# ZooKeeper
zookeeper.connect | string null |  | read-only | used
    HOST:PORT,HOST:PORT/CHROOT of a ZooKeeper ensemble that keeps the metadata; unset: this broker does.
zookeeper.session.timeout.ms | int 18000 |  | read-only | used
    How long the ensemble waits for this broker before others may take over.
zookeeper.connection.timeout.ms | int null |  | read-only | used
    How long a start waits for the ensemble; unset: until it is there.
zookeeper.max.in.flight.requests | int 10 | >=1 | read-only | ignored:zookeeper
    Requests sent before an answer is awaited.
zookeeper.set.acl | boolean false |  | read-only | refused:protection
    Let nobody else write the znodes.
zookeeper.clientCnxnSocket | string null |  | read-only | ignored:zookeeper
    Java class of the connection.
zookeeper.metadata.migration.enable | boolean false |  | read-only | ignored:zookeeper
    Move the metadata from ZooKeeper to a quorum.
zookeeper.metadata.migration.min.batch.size | int 200 | >=1 | read-only* | ignored:zookeeper
    Records of such a move in one batch.
zookeeper.ssl.client.enable | boolean false |  | read-only | used
    Use TLS towards the ensemble.
zookeeper.ssl.cipher.suites | list null |  | read-only | used
    Cipher suites that are allowed towards the ensemble; unset: OpenSSL's choice.
zookeeper.ssl.crl.enable | boolean false |  | read-only | refused:protection
    Look at revocation lists.
zookeeper.ssl.ocsp.enable | boolean false |  | read-only | refused:protection
    Ask for revocations online.
zookeeper.ssl.enabled.protocols | list null |  | read-only | used
    TLS versions that are spoken with the ensemble; unset: OpenSSL's choice.
zookeeper.ssl.protocol | string TLSv1.2 |  | read-only | ignored:java
    Name of Java's TLS implementation; zookeeper.ssl.enabled.protocols has the versions.
zookeeper.ssl.endpoint.identification.algorithm | string HTTPS |  | read-only | used
    Check the names of the ensemble's hosts; empty: do not.
zookeeper.ssl.keystore.location | string null |  | read-only | used
    File with the key and the certificates that this broker shows the ensemble: PEM, PKCS12 or JKS.
zookeeper.ssl.keystore.password | password null |  | read-only | used
    Password of that file, or of the key in it.
zookeeper.ssl.keystore.type | string null |  | read-only | ignored:seen
    Format of that file.
zookeeper.ssl.truststore.location | string null |  | read-only | used
    File with the certificates to trust for the ensemble: PEM, PKCS12 or JKS; unset: the system's.
zookeeper.ssl.truststore.password | password null |  | read-only | used
    Password of that file, if it is PKCS12 or JKS.
zookeeper.ssl.truststore.type | string null |  | read-only | ignored:seen
    Format of that file.

# tiered storage
remote.log.storage.system.enable | boolean false |  | read-only | ignored:tiered
    Keep older segments in a remote store.
remote.log.storage.manager.class.name | string null |  | read-only | ignored:tiered
    Java class of the remote store.
remote.log.storage.manager.class.path | string null |  | read-only | ignored:tiered
    Where that class is found.
remote.log.storage.manager.impl.prefix | string rsm.config. |  | read-only | ignored:tiered
    Prefix of that class's own settings.
remote.log.metadata.manager.class.name | string org.apache.kafka.server.log.remote.metadata.storage.TopicBasedRemoteLogMetadataManager |  | read-only | ignored:tiered
    Java class that keeps the list of remote segments.
remote.log.metadata.manager.class.path | string null |  | read-only | ignored:tiered
    Where that class is found.
remote.log.metadata.manager.impl.prefix | string rlmm.config. |  | read-only | ignored:tiered
    Prefix of that class's own settings.
remote.log.metadata.manager.listener.name | string null |  | read-only | ignored:tiered
    Listener that it uses.
remote.log.metadata.custom.metadata.max.bytes | int 128 | >=0 | read-only | ignored:tiered
    Longest note on a remote segment.
remote.log.index.file.cache.total.size.bytes | long 1073741824 | >=1 | cluster-wide | ignored:tiered
    Disk for indexes of remote segments.
remote.log.index.file.cache.ttl.ms | long 900000 | >=-1 | read-only* | ignored:tiered
    How long such indexes are kept.
remote.log.manager.thread.pool.size | int 2 | >=1 | read-only | ignored:tiered
    Threads for remote segments.
remote.log.manager.copier.thread.pool.size | int 10 | >=1 | cluster-wide | ignored:tiered
    Threads that copy segments away.
remote.log.manager.expiration.thread.pool.size | int 10 | >=1 | cluster-wide | ignored:tiered
    Threads that delete remote segments.
remote.log.manager.follower.thread.pool.size | int 2 | >=1 | cluster-wide | ignored:tiered
    Threads of followers.
remote.log.manager.task.interval.ms | long 30000 | >=1 | read-only | ignored:tiered
    How often segments are looked at.
remote.log.manager.task.retry.backoff.ms | long 500 | >=1 | read-only* | ignored:tiered
    Wait before a retry.
remote.log.manager.task.retry.backoff.max.ms | long 30000 | >=1 | read-only* | ignored:tiered
    Longest wait before a retry.
remote.log.manager.task.retry.jitter | double 0.2 | 0..0.5 | read-only* | ignored:tiered
    Spread of that wait.
remote.log.manager.copy.max.bytes.per.second | long 9223372036854775807 | >=1 | cluster-wide | ignored:tiered
    Bytes a second for copies.
remote.log.manager.copy.quota.window.num | int 11 | >=1 | read-only | ignored:tiered
    Samples over which copies are measured.
remote.log.manager.copy.quota.window.size.seconds | int 1 | >=1 | read-only | ignored:tiered
    Length of one sample of copies.
remote.log.manager.fetch.max.bytes.per.second | long 9223372036854775807 | >=1 | cluster-wide | ignored:tiered
    Bytes a second for remote reads.
remote.log.manager.fetch.quota.window.num | int 11 | >=1 | read-only | ignored:tiered
    Samples over which remote reads are measured.
remote.log.manager.fetch.quota.window.size.seconds | int 1 | >=1 | read-only | ignored:tiered
    Length of one sample of remote reads.
remote.log.reader.threads | int 10 | >=1 | cluster-wide | ignored:tiered
    Threads that read remotely.
remote.log.reader.max.pending.tasks | int 100 | >=1 | read-only | ignored:tiered
    Remote reads that may wait.
remote.fetch.max.wait.ms | int 500 | >=1 | cluster-wide | ignored:tiered
    Longest wait for a remote read.
remote.list.offsets.request.timeout.ms | long 30000 | >=1 | cluster-wide | ignored:tiered
    Longest wait for a remote search by time.
"""
