"""The log lines by which tests recognize that a server is ready, in the order in which the server logs them."""

from __future__ import annotations

from pykbroker.testing.docker.containers.images.family import Role

_COORDINATORS = (
    "[GroupCoordinator {id}]: Startup complete. (kafka.coordinator.group.GroupCoordinator)",
    "[TransactionCoordinator id={id}] Startup complete. (kafka.coordinator.transaction.TransactionCoordinator)",
)
_LISTENING = "Awaiting socket connections on 0.0.0.0:{port}. (kafka.network.DataPlaneAcceptor)"
_APP_INFO = (
    "Kafka version: {release} (org.apache.kafka.common.utils.AppInfoParser)",
    "Kafka startTimeMs: {now_ms} (org.apache.kafka.common.utils.AppInfoParser)",
)
_CONTROLLER = (  # Older releases log the first form, and newer ones the second.
    "Recorded new controller, from now on will use node {controller}",
    "Recorded new {mode} controller, from now on will use node {controller}",
)
KRAFT_LINES = (
    "[BrokerServer id={id}] Transition from SHUTDOWN to STARTING (kafka.server.BrokerServer)",
    *_CONTROLLER,
    "[BrokerLifecycleManager id={id}] Successfully registered broker {id}",
    "[BrokerLifecycleManager id={id}] The broker has caught up. Transitioning from STARTING to RECOVERY.",
    *_COORDINATORS,
    "[BrokerLifecycleManager id={id}] The broker has been unfenced. Transitioning from RECOVERY to RUNNING.",
    _LISTENING,
    "[BrokerServer id={id}] Transition from STARTING to STARTED (kafka.server.BrokerServer)",
    *_APP_INFO,
    "[KafkaRaftServer nodeId={id}] Kafka Server started (kafka.server.KafkaRaftServer)",
)
SERVER_LINES = {
    Role.KAFKA: (
        "Registered broker {id} at path /brokers/ids/{id} (kafka.zk.KafkaZkClient)",
        *_COORDINATORS,
        _LISTENING,
        *_APP_INFO,
        "[KafkaServer id={id}] started (kafka.server.KafkaServer)",
        *_CONTROLLER,
        "[Controller id={id}] Processing automatic preferred replica leader election (kafka.controller.KafkaController)",
        "[Controller id={id}] Checking need to trigger auto leader balancing (kafka.controller.KafkaController)",
    ),
    Role.REDPANDA: ("Started Kafka API server listening at port {port}", "Successfully started Redpanda!"),
    Role.ZOOKEEPER: (
        "binding to port 0.0.0.0/0.0.0.0:{port}",
        "ZooKeeper audit is disabled.",
        "Creating new log file: log.1",
    ),
    Role.REGISTRY: ("Server started, listening for requests...",),
}
"""Those of Kafka are for ZooKeeper mode. A line with {port} is repeated for each listener."""
