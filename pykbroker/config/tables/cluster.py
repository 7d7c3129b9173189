"""Broker settings for transactions, replication, KRaft, ZooKeeper and tiered storage.

`pykbroker.config.setting` describes the row format.
"""

# ruff: noqa: E501 - a row is one line

from __future__ import annotations

ROWS = """
# Transactions, idempotent producers and features
producer.id.expiration.ms | int 86400000 | >=1 | cluster-wide | used
    How long a partition keeps the state of a producer ID after that producer's last write.
producer.id.expiration.check.interval.ms | int 600000 | >=1 | read-only* | used
    How often the broker removes expired producer IDs.
transaction.state.log.num.partitions | int 50 | >=1 | read-only | used
    The partition count of `__transaction_state`.
transaction.state.log.replication.factor | short 1 kafka=3 | >=1 | read-only | used
    The replication factor of `__transaction_state`. By default, each running broker gets a replica, up to 3.
transaction.state.log.min.isr | int 1 kafka=2 | >=1 | read-only | used
    The `min.insync.replicas` of `__transaction_state`. By default, it is 2 once the topic has three replicas.
transaction.state.log.segment.bytes | int 104857600 | >=1 | read-only | used
    The segment size of `__transaction_state`.
transaction.state.log.load.buffer.size | int 5242880 | >=1 | read-only | ignored:runtime
    The read size for loading `__transaction_state`.
transaction.max.timeout.ms | int 900000 | >=1 | read-only | used
    The highest `transaction.timeout.ms` that a producer may request.
transactional.id.expiration.ms | int 604800000 | >=1 | read-only | used
    How long the coordinator keeps an unused transactional ID.
transaction.abort.timed.out.transaction.cleanup.interval.ms | int 10000 | >=1 | read-only | ignored:timer
    How often the coordinator looks for timed-out transactions to abort.
transaction.remove.expired.transaction.cleanup.interval.ms | int 3600000 | >=1 | read-only | used
    How often the coordinator removes expired transactional IDs.
transaction.partition.verification.enable | boolean true |  | cluster-wide | used
    Whether the leader confirms with the coordinator that a partition is in the transaction before it appends.
transaction.two.phase.commit.enable | boolean false |  | read-only | ignored:unsupported
    Whether transactions can take part in an external two-phase commit (KIP-939).
pykbroker.transaction.version | short 2 | 0..2 | cluster-wide | used
    The level of the feature `transaction.version`. At level 2, each transaction bumps the producer epoch.
pykbroker.group.version | short 1 | 0..1 | cluster-wide | used
    The level of the feature `group.version`. Level 1 enables the consumer group protocol (KIP-848).
pykbroker.streams.version | short 1 | 0..1 | cluster-wide | used
    The level of the feature `streams.version`. Level 1 enables streams groups (KIP-1071).
pykbroker.share.version | short 2 | 0..2 | cluster-wide | used
    The level of the feature `share.version`. 1 enables share groups (KIP-932); 2 adds dead-letter queues (KIP-1191).
pykbroker.emulate | string null |  | read-only | used
    The Apache Kafka release to emulate, such as 3.9: its API versions, features and client-visible behavior.
pykbroker.codec | string generated | one of generated, construct | read-only | used
    For debugging: `construct` decodes requests and encodes responses with construct, and turns all request caches off.
pykbroker.races | boolean false |  | read-only | used
    For tests: changes that Kafka completes after its response stay incomplete for `pykbroker.races.delay.ms`.
pykbroker.races.delay.ms | int 500 | 1..10000 | read-only | used
    How long a change stays incomplete with `pykbroker.races`.
pykbroker.cluster.id | string null |  | read-only | used
    The cluster ID. A new cluster takes it, and startup fails if the data or the metadata belongs to another cluster.
pykbroker.create.topics | list null |  | read-only | used
    Missing topics to create at startup, as a list of NAME:PARTITIONS:REPLICAS[:POLICY]. Startup fails for an invalid one.
pykbroker.extra.topic.settings | list null |  | read-only | used
    Further topic settings, such as redpanda.remote.* or remote.storage.enable, that are stored but have no effect.
pykbroker.features.epoch | int 0 | >=0 | cluster-wide | used
    A counter of changes to feature levels. Clients use the levels with the highest epoch that they have seen.
add.partitions.to.txn.retry.backoff.ms | int 20 | >=1 | read-only | used
    The delay before the broker retries adding a partition while the previous transaction is still completing.
add.partitions.to.txn.retry.backoff.max.ms | int 100 | >=0 | read-only | used
    How long the broker keeps retrying to add that partition before it returns a retriable error to the producer.

# Replication
replica.lag.time.max.ms | long 30000 |  | read-only | used
    A follower leaves the ISR if it has not caught up for this long. Unless this is set, an unreachable one leaves sooner.
replica.fetch.max.bytes | int 1048576 | >=0 | read-only | used
    The size limit per partition in a follower's fetch request.
replica.fetch.min.bytes | int 1 |  | read-only | used
    The amount of data that a follower's fetch request waits for.
replica.fetch.response.max.bytes | int 10485760 | >=0 | read-only | used
    The size limit of a whole response to a follower's fetch request.
replica.fetch.wait.max.ms | int 500 |  | read-only | used
    How long a follower's fetch request waits for data. An idle follower waits ten times as long.
replica.fetch.backoff.ms | int 1000 | >=0 | read-only | used
    How long a follower waits before it retries a failed fetch.
replica.socket.timeout.ms | int 30000 |  | read-only | ignored:fixed
    The network timeout of a follower's requests.
replica.socket.receive.buffer.bytes | int 65536 |  | read-only | ignored:fixed
    The receive buffer size of a follower's socket.
replica.high.watermark.checkpoint.interval.ms | long 5000 |  | read-only | used
    How often the high watermarks of replicated partitions are written to disk.
replica.selector.class | string null | one of org.apache.kafka.common.replica.RackAwareReplicaSelector | read-only | used
    Lets consumers that set `client.rack` fetch from a replica in their rack (KIP-392). By default they use the leader.
num.replica.fetchers | int 1 | >=1 | cluster-wide | ignored:fixed
    The number of fetchers for each leader broker. pykbroker uses one.
follower.fetch.last.tiered.offset.enable | boolean false |  | cluster-wide | ignored:tiered
    Whether a new follower skips the records that are already in remote storage.
auto.leader.rebalance.enable | boolean true |  | read-only | used
    Whether the controller periodically moves leadership back to the preferred replicas.
leader.imbalance.check.interval.seconds | long 300 | >=1 | read-only | used
    How often the controller checks for leader imbalance.
leader.imbalance.per.broker.percentage | int 10 |  | read-only | used
    The controller rebalances when others lead more than this percentage of the partitions that prefer a broker.
eligible.leader.replicas.enable | boolean false |  | read-only | ignored:kraft
    Enables eligible leader replicas (KIP-966). pykbroker always tracks them.
inter.broker.protocol.version | string 3.9-IV0 |  | read-only | ignored:format
    The version of the inter-broker protocol in Kafka's ZooKeeper mode.
controlled.shutdown.enable | boolean true |  | read-only | used
    Whether a broker that is stopping first moves its partition leaderships to other brokers.
controlled.shutdown.max.retries | int 3 |  | read-only | ignored:fixed
    How often a failed controlled shutdown is retried. pykbroker retries three times, within 10 seconds.
controlled.shutdown.retry.backoff.ms | long 5000 |  | read-only | ignored:fixed
    The delay between attempts at a controlled shutdown.
controller.socket.timeout.ms | int 30000 |  | read-only | ignored:fixed
    The timeout of the controller's requests to brokers.

# KRaft
process.roles | list null | any of broker, controller | read-only | used
    The node's roles. Controllers store the metadata as a quorum. A node that is only a controller serves no clients.
controller.listener.names | list null |  | read-only | used
    The listeners on which voters serve the metadata. Nodes connect to voters with the security protocol of the first one.
controller.quorum.voters | list '' |  | read-only | used
    The voters of the metadata quorum, as ID@HOST:PORT. A running voter rereads this list from its settings file.
controller.quorum.bootstrap.servers | list '' |  | read-only | used
    The addresses of the voters, if `controller.quorum.voters` is not set. An unlisted controller does not vote.
controller.quorum.auto.join.enable | boolean false |  | read-only | ignored:kraft
    Whether a new controller adds itself to the voters.
controller.quorum.append.linger.ms | int 25 | >=0 | read-only | ignored:kraft
    How long the quorum leader batches writes.
controller.quorum.election.timeout.ms | int 1000 | >=0 | read-only | ignored:kraft
    How long a candidate waits for votes before it starts a new election.
controller.quorum.election.backoff.max.ms | int 1000 | >=0 | read-only | ignored:kraft
    The maximum delay before an election is retried.
controller.quorum.fetch.timeout.ms | int 2000 | >=0 | read-only | ignored:kraft
    How long a voter can go without a successful fetch before it starts an election.
controller.quorum.fetch.max.bytes | int 1048576 | >=1 | read-only | ignored:kraft
    The size limit of a fetch from the metadata log.
controller.quorum.fetch.snapshot.max.bytes | int 1048576 | >=1 | read-only | ignored:kraft
    The size limit of one chunk of a metadata snapshot.
controller.quorum.request.timeout.ms | int 2000 | >=0 | read-only | ignored:kraft
    The timeout of requests between voters.
controller.quorum.retry.backoff.ms | int 20 | >=0 | read-only | ignored:kraft
    The delay before a request between voters is retried.
controller.performance.sample.period.ms | long 60000 | >=100 | read-only* | ignored:kraft
    How often the controller logs statistics about its event processing times.
controller.performance.always.log.threshold.ms | long 2000 | >=0 | read-only* | ignored:kraft
    The processing time above which the controller always logs an event.
broker.heartbeat.interval.ms | int 2000 |  | read-only | ignored:kraft
    How often a broker sends a heartbeat to the controller.
broker.session.timeout.ms | int 9000 |  | read-only | used
    How long the metadata quorum waits for a silent broker before it considers the broker dead.
initial.broker.registration.timeout.ms | int 60000 |  | read-only | ignored:kraft
    How long a new broker tries to register before it exits.
metadata.log.dir | string null |  | read-only | used
    The directory in which a node stores the cluster metadata. The default is the first log directory.
metadata.log.segment.bytes | int 1073741824 | >=8388608 | read-only | ignored:kraft
    The segment size of the metadata log.
metadata.log.segment.min.bytes | int 8388608 | >=12 | read-only* | ignored:kraft
    The lower limit for the segment size of the metadata log.
metadata.log.segment.ms | long 604800000 |  | read-only | ignored:kraft
    The age at which a segment of the metadata log is rolled.
metadata.log.max.record.bytes.between.snapshots | long 20971520 | >=1 | read-only | ignored:kraft
    The growth of the metadata log that triggers a snapshot.
metadata.log.max.snapshot.interval.ms | long 3600000 | >=0 | read-only | ignored:kraft
    The maximum time between snapshots of the metadata log.
metadata.max.idle.interval.ms | int 500 | >=0 | read-only | ignored:kraft
    How often an idle controller writes a no-op record.
metadata.max.retention.bytes | long 104857600 |  | read-only | ignored:kraft
    The total size of the metadata log and its snapshots above which the oldest are deleted.
metadata.max.retention.ms | long 604800000 |  | read-only | ignored:kraft
    The age after which metadata segments and snapshots are deleted.
internal.metadata.delete.delay.millis | long 60000 |  | read-only* | ignored:kraft
    How long a deleted file of the metadata log stays on disk.
internal.metadata.log.segment.bytes | int null |  | read-only* | ignored:kraft
    The segment size of the metadata log in Kafka's own tests.
internal.metadata.max.batch.size.in.bytes | int 8388608 |  | read-only* | ignored:kraft
    The maximum batch size in the metadata log.

# ZooKeeper
zookeeper.connect | string null |  | read-only | used
    The ZooKeeper ensemble that stores the metadata, as HOST:PORT,HOST:PORT/CHROOT. By default the store is embedded.
zookeeper.session.timeout.ms | int 18000 |  | read-only | used
    The ZooKeeper session timeout. When the session expires, other brokers take over this broker's partitions.
pykbroker.crash.detection.enable | boolean true |  | read-only | used
    Lets the metadata store end this broker's session once its connection is closed and its listener refuses connections.
zookeeper.connection.timeout.ms | int null |  | read-only | used
    How long startup waits for a connection to ZooKeeper. By default it waits indefinitely.
zookeeper.max.in.flight.requests | int 10 | >=1 | read-only | ignored:zookeeper
    The maximum number of unanswered requests to ZooKeeper.
zookeeper.set.acl | boolean false |  | read-only | refused:security
    Whether znodes are created with ACLs that let only the brokers modify them.
zookeeper.clientCnxnSocket | string null |  | read-only | ignored:zookeeper
    The Java class of ZooKeeper's client socket.
zookeeper.metadata.migration.enable | boolean false |  | read-only | ignored:zookeeper
    Enables Kafka's migration of the metadata from ZooKeeper to KRaft.
zookeeper.metadata.migration.min.batch.size | int 200 | >=1 | read-only* | ignored:zookeeper
    The minimum batch size during a migration to KRaft.
zookeeper.ssl.client.enable | boolean false |  | read-only | used
    Whether the broker uses TLS to connect to `zookeeper.connect`.
zookeeper.ssl.cipher.suites | list null |  | read-only | used
    The cipher suites allowed for connections to ZooKeeper. The default is OpenSSL's list.
zookeeper.ssl.crl.enable | boolean false |  | read-only | refused:security
    Whether ZooKeeper's certificate is checked against revocation lists.
zookeeper.ssl.ocsp.enable | boolean false |  | read-only | refused:security
    Whether ZooKeeper's certificate is checked for revocation with OCSP.
zookeeper.ssl.enabled.protocols | list null |  | read-only | used
    The TLS versions allowed for connections to ZooKeeper. The default is OpenSSL's list.
zookeeper.ssl.protocol | string TLSv1.2 |  | read-only | ignored:java
    The name of Java's TLS context. Use `zookeeper.ssl.enabled.protocols` to select TLS versions.
zookeeper.ssl.endpoint.identification.algorithm | string HTTPS |  | read-only | used
    Enables host name verification of ZooKeeper's certificate. An empty value disables it.
zookeeper.ssl.keystore.location | string null |  | read-only | used
    The file with the private key and certificates that the broker presents to ZooKeeper: PEM, PKCS12 or JKS.
zookeeper.ssl.keystore.password | password null |  | read-only | used
    The password of the key store for ZooKeeper, or of the key in it.
zookeeper.ssl.keystore.type | string null |  | read-only | ignored:detected
    The format of the key store for ZooKeeper.
zookeeper.ssl.truststore.location | string null |  | read-only | used
    The file with the CAs to trust for ZooKeeper: PEM, PKCS12 or JKS. The default is the system's CAs.
zookeeper.ssl.truststore.password | password null |  | read-only | used
    The password of a PKCS12 or JKS trust store for ZooKeeper.
zookeeper.ssl.truststore.type | string null |  | read-only | ignored:detected
    The format of the trust store for ZooKeeper.

# Tiered storage
remote.log.storage.system.enable | boolean false |  | read-only | ignored:tiered
    Enables tiered storage, which moves older segments to a remote store.
remote.log.storage.manager.class.name | string null |  | read-only | ignored:tiered
    The Java class that accesses remote storage.
remote.log.storage.manager.class.path | string null |  | read-only | ignored:tiered
    The class path of the remote storage manager.
remote.log.storage.manager.impl.prefix | string rsm.config. |  | read-only | ignored:tiered
    The prefix of the remote storage manager's own settings.
remote.log.metadata.manager.class.name | string org.apache.kafka.server.log.remote.metadata.storage.TopicBasedRemoteLogMetadataManager |  | read-only | ignored:tiered
    The Java class that tracks the remote segments.
remote.log.metadata.manager.class.path | string null |  | read-only | ignored:tiered
    The class path of the remote log metadata manager.
remote.log.metadata.manager.impl.prefix | string rlmm.config. |  | read-only | ignored:tiered
    The prefix of the remote log metadata manager's own settings.
remote.log.metadata.manager.listener.name | string null |  | read-only | ignored:tiered
    The listener to which the remote log metadata manager connects.
remote.log.metadata.custom.metadata.max.bytes | int 128 | >=0 | read-only | ignored:tiered
    The size limit of the custom metadata of a remote segment.
remote.log.index.file.cache.total.size.bytes | long 1073741824 | >=1 | cluster-wide | ignored:tiered
    The disk space for caching the indexes of remote segments.
remote.log.index.file.cache.ttl.ms | long 900000 | >=-1 | read-only* | ignored:tiered
    How long the indexes of remote segments stay in the cache.
remote.log.manager.thread.pool.size | int 2 | >=1 | read-only | ignored:tiered
    The number of threads that manage remote segments.
remote.log.manager.copier.thread.pool.size | int 10 | >=1 | cluster-wide | ignored:tiered
    The number of threads that upload segments.
remote.log.manager.expiration.thread.pool.size | int 10 | >=1 | cluster-wide | ignored:tiered
    The number of threads that delete expired remote segments.
remote.log.manager.follower.thread.pool.size | int 2 | >=1 | cluster-wide | ignored:tiered
    The number of threads that track remote segments for followers.
remote.log.manager.task.interval.ms | long 30000 | >=1 | read-only | ignored:tiered
    How often segments are checked for upload and expiry.
remote.log.manager.task.retry.backoff.ms | long 500 | >=1 | read-only* | ignored:tiered
    The initial delay before a failed remote storage task is retried.
remote.log.manager.task.retry.backoff.max.ms | long 30000 | >=1 | read-only* | ignored:tiered
    The maximum delay before a failed remote storage task is retried.
remote.log.manager.task.retry.jitter | double 0.2 | 0..0.5 | read-only* | ignored:tiered
    The random variation of the delay before a remote storage task is retried.
remote.log.manager.copy.max.bytes.per.second | long 9223372036854775807 | >=1 | cluster-wide | ignored:tiered
    The rate limit for uploads to remote storage.
remote.log.manager.copy.quota.window.num | int 11 | >=1 | read-only | ignored:tiered
    The number of samples over which the upload rate is measured.
remote.log.manager.copy.quota.window.size.seconds | int 1 | >=1 | read-only | ignored:tiered
    The duration of one sample of the upload rate.
remote.log.manager.fetch.max.bytes.per.second | long 9223372036854775807 | >=1 | cluster-wide | ignored:tiered
    The rate limit for reads from remote storage.
remote.log.manager.fetch.quota.window.num | int 11 | >=1 | read-only | ignored:tiered
    The number of samples over which the remote read rate is measured.
remote.log.manager.fetch.quota.window.size.seconds | int 1 | >=1 | read-only | ignored:tiered
    The duration of one sample of the remote read rate.
remote.log.reader.threads | int 10 | >=1 | cluster-wide | ignored:tiered
    The number of threads that read from remote storage.
remote.log.reader.max.pending.tasks | int 100 | >=1 | read-only | ignored:tiered
    The maximum number of queued remote reads.
remote.fetch.max.wait.ms | int 500 | >=1 | cluster-wide | ignored:tiered
    How long a fetch request waits for a remote read.
remote.list.offsets.request.timeout.ms | long 30000 | >=1 | cluster-wide | ignored:tiered
    How long a ListOffsets request waits for remote storage.
"""
