"""Broker settings that Kafka's built-in plugins read, and that are not in KafkaConfig.

Like Kafka, DescribeConfigs treats them as unknown names. `pykbroker.config.setting` describes the row format.
"""

from __future__ import annotations

ROWS = """
# Authorizer
super.users | string '' |  | read-only | used
    Principals that bypass all ACLs, such as User:admin;User:broker. It requires `authorizer.class.name`.
allow.everyone.if.no.acl.found | boolean false |  | read-only | used
    Whether a resource without ACLs is open to every principal. It requires `authorizer.class.name`.
authorizer.zookeeper.url | string null |  | read-only | refused:security
    A separate ZooKeeper ensemble for ACLs. pykbroker stores ACLs with the other metadata.
authorizer.zookeeper.connection.timeout.ms | int null |  | read-only | ignored:zookeeper
    The connection timeout for the authorizer's own ZooKeeper client.
authorizer.zookeeper.session.timeout.ms | int null |  | read-only | ignored:zookeeper
    The session timeout for the authorizer's own ZooKeeper client.
authorizer.zookeeper.max.in.flight.requests | int null |  | read-only | ignored:zookeeper
    The maximum number of unanswered requests of the authorizer's own ZooKeeper client.
# Metrics reporters
metrics.jmx.include | string .* |  | read-only | ignored:runtime
    A pattern for the metrics that the JMX reporter exposes.
metrics.jmx.exclude | string '' |  | read-only | ignored:runtime
    A pattern for the metrics that the JMX reporter omits.
kafka.csv.metrics.reporter.enabled | boolean false |  | read-only | ignored:runtime
    Whether Kafka writes its Yammer metrics to CSV files.
kafka.csv.metrics.dir | string kafka_metrics |  | read-only | ignored:runtime
    The directory for the CSV files with metrics.
"""
