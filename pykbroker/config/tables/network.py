"""Broker settings for the broker's identity, listeners, connections, fetching, quotas, metrics and plugins.

`pykbroker.config.setting` describes the row format.
"""

# ruff: noqa: E501 - a row is one line

from __future__ import annotations

ROWS = """
# Broker identity and startup
broker.id | int 0 kafka=-1 | >=0 | read-only | used
    The unique ID of this broker in the cluster. With `zookeeper.connect`, it defaults to the ID in the log directories.
node.id | int 0 kafka=null | >=0 | read-only | used
    The KRaft name for `broker.id`. Set either one.
broker.id.generation.enable | boolean true |  | read-only | ignored:zookeeper
    Whether a broker without an ID gets one from ZooKeeper.
reserved.broker.max.id | int 1000 | >=0 | read-only | ignored:zookeeper
    The highest broker ID that can be configured when IDs are also generated.
broker.rack | string null |  | read-only | used
    The rack of this broker, for rack-aware replica placement and for clients.
background.threads | int 10 | >=1 | cluster-wide | ignored:runtime
    The number of threads for background tasks.
server.max.startup.time.ms | long 9223372036854775807 | >=0 | read-only* | ignored:kraft
    How long a KRaft node may take to start.
unstable.api.versions.enable | boolean false |  | read-only* | ignored:format
    Whether API versions that are still in development are enabled.
unstable.feature.versions.enable | boolean false |  | read-only* | ignored:format
    Whether feature levels that are still in development are enabled.

# Listeners and connections
listeners | list PLAINTEXT://127.0.0.1:9092 kafka=PLAINTEXT://:9092 |  | per-broker | used
    The addresses to listen on, as a comma-separated list of NAME://HOST:PORT. A change needs a restart.
advertised.listeners | list null |  | read-only | used
    The addresses that clients are given. The default is the listener's host name, or else the address a client used.
listener.security.protocol.map | string SASL_SSL:SASL_SSL,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT |  | per-broker | used
    The security protocol of each listener, as NAME:PROTOCOL. A name that is itself a protocol needs no entry.
inter.broker.listener.name | string null |  | read-only | used
    The listener that brokers use to connect to each other.
security.inter.broker.protocol | string PLAINTEXT | one of PLAINTEXT, SSL, SASL_PLAINTEXT, SASL_SSL | read-only | used
    The security protocol between brokers, if `inter.broker.listener.name` is not set.
control.plane.listener.name | string null |  | read-only | ignored:unsupported
    A dedicated listener for controller requests. pykbroker sends them to the inter-broker listener.
early.start.listeners | list null |  | read-only | ignored:kraft
    The listeners that open before the authorizer is ready.
num.network.threads | int 3 | >=1 | cluster-wide | ignored:runtime
    The number of threads for socket I/O.
num.io.threads | int 8 | >=1 | cluster-wide | ignored:runtime
    The number of request handler threads.
queued.max.requests | int 500 | >=1 | read-only | ignored:runtime
    The size of Kafka's request queue. In pykbroker, a connection's requests wait in its own socket.
queued.max.request.bytes | long 1073741824 kafka=-1 |  | read-only | used
    The memory for requests; above it, clients wait. The default is at most a quarter of the memory, but at least 128 MiB.
request.timeout.ms | int 30000 |  | read-only | ignored:fixed
    How long a broker waits for a response from another broker.
socket.request.max.bytes | int 104857600 | >=1 | read-only | used
    The maximum size of a request. A larger request closes the connection.
socket.listen.backlog.size | int 4096 kafka=50 | >=1 | read-only | used
    The number of connections that can wait to be accepted.
socket.send.buffer.bytes | int -1 kafka=102400 |  | read-only | used
    The size of a socket's send buffer. -1 lets the operating system tune it, so a distant client reads faster.
socket.receive.buffer.bytes | int -1 kafka=102400 |  | read-only | used
    The size of a socket's receive buffer. -1 lets the operating system tune it, so a large batch needs fewer reads.
socket.connection.setup.timeout.ms | long 10000 |  | read-only | ignored:fixed
    The initial timeout for connecting to another broker.
socket.connection.setup.timeout.max.ms | long 30000 |  | read-only | ignored:fixed
    The maximum timeout for connecting to another broker, after repeated failures.
connections.max.idle.ms | long 600000 |  | read-only | used
    The broker closes a connection that has been idle for this long.
connection.failed.authentication.delay.ms | int 100 | >=0 | read-only | used
    The delay before the broker responds to a failed authentication.
max.connections | int 2147483647 | >=0 | cluster-wide | used
    The maximum number of open connections.
max.connections.per.ip | int 2147483647 | >=0 | cluster-wide | used
    The maximum number of connections from one IP address.
max.connections.per.ip.overrides | string '' |  | cluster-wide | used
    Exceptions to `max.connections.per.ip`, as a comma-separated list of HOST:COUNT.
max.connection.creation.rate | int 2147483647 | >=0 | cluster-wide | used
    The maximum number of new connections per second, for the broker or one listener. Further connections wait.

# Fetch requests
fetch.max.bytes | int 57671680 | >=1024 | read-only | used
    The size limit of a Fetch response, even if the client allows more.
max.incremental.fetch.session.cache.slots | int 1000 | >=0 | read-only | used
    The maximum number of incremental fetch sessions.
fetch.purgatory.purge.interval.requests | int 1000 |  | read-only | ignored:runtime
    How many fetch requests complete between purges of Kafka's purgatory.
producer.purgatory.purge.interval.requests | int 1000 |  | read-only | ignored:runtime
    How many produce requests complete between purges of Kafka's purgatory.
delete.records.purgatory.purge.interval.requests | int 1 |  | read-only | ignored:runtime
    How many DeleteRecords requests complete between purges of Kafka's purgatory.

# Quotas and throttling
quota.window.num | int 11 | >=1 | read-only | used
    The number of samples over which a client's rate is measured.
quota.window.size.seconds | int 1 | >=1 | read-only | used
    The duration of one sample of a client's rate. It is also the longest throttle time for `request_percentage`.
replication.quota.window.num | int 11 | >=1 | read-only | ignored:runtime
    The number of samples over which the replication rate is measured.
replication.quota.window.size.seconds | int 1 | >=1 | read-only | ignored:runtime
    The duration of one sample of the replication rate.
alter.log.dirs.replication.quota.window.num | int 11 | >=1 | read-only | ignored:runtime
    The number of samples over which the rate of log directory moves is measured.
alter.log.dirs.replication.quota.window.size.seconds | int 1 | >=1 | read-only | ignored:runtime
    The duration of one sample of the rate of log directory moves.
controller.quota.window.num | int 11 | >=1 | read-only | used
    The number of samples over which unused `controller_mutation_rate` quota accumulates for a burst.
controller.quota.window.size.seconds | int 1 | >=1 | read-only | used
    The duration of one sample for `controller_mutation_rate`.
client.quota.callback.class | class null |  | read-only | refused:class
    The Java class that computes client quotas.
leader.replication.throttled.rate | long 9223372036854775807 | >=0 | cluster-wide* | used
    The rate limit, in bytes per second, for sending throttled replicas to followers.
follower.replication.throttled.rate | long 9223372036854775807 | >=0 | cluster-wide* | used
    The rate limit, in bytes per second, for fetching throttled replicas from leaders.
replica.alter.log.dirs.io.max.bytes.per.second | long 9223372036854775807 | >=0 | cluster-wide* | used
    The rate limit for moving replicas between log directories.

# Metrics, telemetry and plugins
pykbroker.metrics.listen | string null |  | read-only | used
    Where to serve /metrics, /ready and /live: HOST:PORT, SSL://HOST:PORT or a loopback port. Off by default.
metrics.num.samples | int 2 | >=1 | read-only | ignored:runtime
    The number of samples from which Kafka computes a metric.
metrics.sample.window.ms | long 30000 | >=1 | read-only | ignored:runtime
    The duration of one sample of a metric.
metrics.recording.level | string INFO |  | read-only | ignored:runtime
    The level of detail of Kafka's metrics.
metric.reporters | list org.apache.kafka.common.metrics.JmxReporter |  | cluster-wide | ignored:runtime
    The Java classes that receive Kafka's metrics.
auto.include.jmx.reporter | boolean true |  | read-only | ignored:runtime
    Whether the JMX reporter is always enabled.
kafka.metrics.reporters | list '' |  | read-only | ignored:runtime
    The Java classes that receive Kafka's Yammer metrics.
kafka.metrics.polling.interval.secs | int 10 | >=1 | read-only | ignored:runtime
    How often the Yammer metrics are polled.
telemetry.max.bytes | int 1048576 | >=1 | read-only | used
    The maximum size of one push of client metrics (KIP-714).
create.topic.policy.class.name | class null |  | read-only | refused:class
    The Java class that can reject the creation of topics.
alter.config.policy.class.name | class null |  | read-only | refused:class
    The Java class that can reject configuration changes.
alter.config.policy.kraft.compatibility.enable | boolean false |  | read-only | ignored:kraft
    Whether the config policy receives its values in the form that KRaft uses.
config.providers | list '' |  | cluster-wide | used
    The names of the config providers that resolve ${...} placeholders at startup. Kafka's built-in ones work.
"""
