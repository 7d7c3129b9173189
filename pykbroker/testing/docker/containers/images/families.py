"""The image families, described from their Dockerfiles and entry point scripts.

planning/image_input.py applies a Kafka family's variables and files.
"""

from __future__ import annotations

import re
from dataclasses import replace

from pykbroker.testing.docker.containers.images.family import Family, Role
from pykbroker.testing.docker.containers.images.names import parse_image

SECRET_FILE_VARIABLES = r"KAFKA_SSL_(KEY|KEYSTORE|TRUSTSTORE)_(FILENAME|CREDENTIALS)"
CONFLUENT_SCRIPTS = ("/etc/confluent/docker/run", "/etc/confluent/docker/launch")

APACHE = Family(
    "apache",
    Role.KAFKA,
    images=r"apache/kafka(-native)?",
    example="apache/kafka",
    programs="/opt/kafka/bin/{}.sh",
    empty_directories=(
        "/mnt/shared",
        "/mnt/shared/config",
        "/etc/kafka/secrets",
        "/var/lib/kafka",
        "/var/lib/kafka/data",
    ),
    log_lines=("===> Configuring ...", "===> Launching ... "),
    entrypoint=("/__cacert_entrypoint.sh",),
    command=("/etc/kafka/docker/run",),
    exposed_ports=(9092,),
    start_scripts=("/etc/kafka/docker/run", "/etc/kafka/docker/launch"),
    home="/opt/kafka",
    reads_settings=True,
    variables=f"CLUSTER_ID|{SECRET_FILE_VARIABLES}",
    defaults={"CLUSTER_ID": "5L6g3nShT-eMCtK--X86sw"},
    properties_files=("/mnt/shared/config/server.properties",),
    kraft_since=(0, 0),
)
APACHE_DEFAULT_FILE = "/etc/kafka/docker/server.properties"
"""Apache's image uses this file only if no variable and no mounted file has a setting."""

CONFLUENT = Family(
    "confluent",
    Role.KAFKA,
    images=r".*/cp-(kafka|server|enterprise-kafka)",
    example="confluentinc/cp-kafka",
    programs="/usr/bin/{}",
    directories=("/usr/share/java", "/var/log/kafka"),
    empty_directories=("/etc/kafka/secrets", "/home/appuser", "/var/lib/kafka", "/var/lib/kafka/data"),
    log_lines=(*APACHE.log_lines, "===> Launching kafka ... "),
    command=CONFLUENT_SCRIPTS[:1],
    working_dir="/home/appuser",
    exposed_ports=(9092,),
    start_scripts=CONFLUENT_SCRIPTS,
    reads_settings=True,
    variables=APACHE.variables,
    generated_file="/etc/kafka/kafka.properties",
    log_dir="/var/lib/kafka/data",
)
CONFLUENT_LOCAL = replace(
    CONFLUENT,
    name="confluent-local",
    images=r".*/confluent-local",
    example="confluentinc/confluent-local",
    exposed_ports=(9092, 8082),
    # The image also has a default for the advertised listeners, which are replaced by loopback addresses anyway.
    defaults={
        "CLUSTER_ID": "4L6g3nShT-eMCtK--X86sw",
        "KAFKA_NODE_ID": "1",
        "KAFKA_PROCESS_ROLES": "broker,controller",
        "KAFKA_LISTENERS": "PLAINTEXT://localhost:29092,CONTROLLER://localhost:29093,PLAINTEXT_HOST://0.0.0.0:9092",
        "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP": "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,PLAINTEXT_HOST:PLAINTEXT",
        "KAFKA_INTER_BROKER_LISTENER_NAME": "PLAINTEXT",
        "KAFKA_CONTROLLER_LISTENER_NAMES": "CONTROLLER",
        "KAFKA_CONTROLLER_QUORUM_VOTERS": "1@localhost:29093",
        "KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS": "0",
        "KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR": "1",
        "KAFKA_TRANSACTION_STATE_LOG_MIN_ISR": "1",
        "KAFKA_TRANSACTION_STATE_LOG_REPLICATION_FACTOR": "1",
    },
    log_dir="/tmp/kraft-combined-logs",
)

_BITNAMI_WITHOUT_CFG = """
    ADVERTISED_LISTENERS AUTO_CREATE_TOPICS_ENABLE BROKER_ID CONTROLLER_QUORUM_VOTERS DEFAULT_REPLICATION_FACTOR
    DELETE_TOPIC_ENABLE INTER_BROKER_LISTENER_NAME LISTENERS LISTENER_SECURITY_PROTOCOL_MAP LOG_DIRS
    LOG_FLUSH_INTERVAL_MESSAGES LOG_FLUSH_INTERVAL_MS LOG_MESSAGE_FORMAT_VERSION LOG_RETENTION_BYTES
    LOG_RETENTION_CHECK_INTERVALS_MS LOG_RETENTION_HOURS LOG_SEGMENT_BYTES MESSAGE_MAX_BYTES NODE_ID NUM_IO_THREADS
    NUM_NETWORK_THREADS NUM_PARTITIONS NUM_RECOVERY_THREADS_PER_DATA_DIR OFFSETS_TOPIC_REPLICATION_FACTOR PROCESS_ROLES
    SOCKET_RECEIVE_BUFFER_BYTES SOCKET_REQUEST_MAX_BYTES SOCKET_SEND_BUFFER_BYTES SSL_ENDPOINT_IDENTIFICATION_ALGORITHM
    TRANSACTION_STATE_LOG_MIN_ISR TRANSACTION_STATE_LOG_REPLICATION_FACTOR ZOOKEEPER_CONNECT
    ZOOKEEPER_CONNECTION_TIMEOUT_MS
"""
BITNAMI = Family(
    "bitnami",
    Role.KAFKA,
    images=r"bitnami\w*/kafka",
    example="bitnami/kafka",
    programs="/opt/bitnami/kafka/bin/{}.sh",
    empty_directories=(
        "/bitnami/kafka",
        "/bitnami/kafka/config",
        "/bitnami/kafka/data",
        "/docker-entrypoint-initdb.d",
    ),
    inter_broker_user=("user", "bitnami"),
    log_lines=("INFO  ==> ** Kafka setup finished! **", "INFO  ==> ** Starting Kafka **"),
    entrypoint=("/opt/bitnami/scripts/kafka/entrypoint.sh",),
    command=("/opt/bitnami/scripts/kafka/run.sh",),
    exposed_ports=(9092,),
    start_scripts=("/opt/bitnami/scripts/kafka/run.sh", "/run.sh"),
    home="/opt/bitnami/kafka",
    variables=(
        r"KAFKA_(CFG|TLS|ZOOKEEPER_TLS)_.*|KAFKA_CLIENT_(USERS|PASSWORDS)|KAFKA_CERTIFICATE_PASSWORD"
        r"|KAFKA_(BROKER|INTER_BROKER|CONTROLLER|ZOOKEEPER)_(USER|PASSWORD)|KAFKA_ZOOKEEPER_PROTOCOL"
        r"|KAFKA_(KRAFT_)?CLUSTER_ID|KAFKA_INITIAL_CONTROLLERS|KAFKA_\w+_COMMAND|BROKER_ID_COMMAND|KAFKA_EXTRA_FLAGS"
        r"|KAFKA_(LOGS_DIRS|SEGMENT_BYTES|MAX_MESSAGE_BYTES|ZOOKEEPER_CONNECT_TIMEOUT_MS)"
    ),
    aliases={
        **{f"KAFKA_{name}": f"KAFKA_CFG_{name}" for name in _BITNAMI_WITHOUT_CFG.split()},
        **{f"KAFKA_CFG_TLS_{name}": f"KAFKA_TLS_{name}" for name in ("TYPE", "CLIENT_AUTH")},  # in older tags
    },
    sasl_defaults={"KAFKA_CLIENT_USERS": "user", "KAFKA_CLIENT_PASSWORDS": "bitnami"},
    properties_files=(
        "/bitnami/kafka/config/server.properties",
        "/opt/bitnami/kafka/config/server.properties",
    ),
    generated_file="/opt/bitnami/kafka/config/server.properties",
    log_dir="/bitnami/kafka/data",
    kraft_since=(3, 4),
    latest=(4, 0),
)
BITNAMI_INIT_SCRIPTS = "/docker-entrypoint-initdb.d"

WURSTMEISTER = Family(
    "wurstmeister",
    Role.KAFKA,
    images=r"wurstmeister/kafka",
    example="wurstmeister/kafka",
    programs=APACHE.programs,
    empty_directories=("/kafka",),
    command=("start-kafka.sh",),
    start_scripts=("/usr/bin/start-kafka.sh",),
    home="/opt/kafka",
    reads_settings=True,
    variables=(
        r"KAFKA_CREATE_TOPICS(_SEPARATOR)?|KAFKA_ADVERTISED_(HOST_NAME|PORT)|KAFKA_PORT"
        r"|(BROKER_ID|RACK)_COMMAND|CUSTOM_INIT_SCRIPT"
    ),
    defaults={"KAFKA_BROKER_ID": "-1"},
    properties_files=("/opt/kafka/config/server.properties",),
    log_dir="/kafka/kafka-logs",
    latest=(2, 8),
)
DEBEZIUM = Family(
    "debezium",
    Role.KAFKA,
    images=r"debezium/kafka",
    example="quay.io/debezium/kafka",
    programs="/kafka/bin/{}.sh",
    empty_directories=("/kafka/data", "/kafka/logs"),
    entrypoint=("/docker-entrypoint.sh",),
    command=("start",),
    working_dir="/kafka",
    exposed_ports=(9092,),
    start_scripts=("/docker-entrypoint.sh",),
    home="/kafka",
    reads_settings=True,
    variables=r"CLUSTER_ID|CREATE_TOPICS|KAFKA_ADVERTISED_(HOST_NAME|PORT)|KAFKA_PORT",
    aliases={
        "BROKER_ID": "KAFKA_BROKER_ID",
        "NODE_ID": "KAFKA_BROKER_ID",
        "ZOOKEEPER_CONNECT": "KAFKA_ZOOKEEPER_CONNECT",
        "CREATE_TOPICS": "KAFKA_CREATE_TOPICS",
    },
    defaults={"KAFKA_BROKER_ID": "1"},
    properties_files=("/kafka/config/server.properties",),
    log_dir="/kafka/data/1",
)
DEBEZIUM_RELEASES = {
    (0, 0): (0, 9), (1, 0): (2, 4), (1, 2): (2, 5), (1, 3): (2, 6), (1, 5): (2, 7), (1, 7): (2, 8), (1, 8): (3, 0),
    (1, 9): (3, 2), (2, 0): (3, 3), (2, 2): (3, 4), (2, 4): (3, 5), (2, 5): (3, 6), (2, 6): (3, 7), (3, 0): (3, 9),
    (3, 2): (4, 0), (3, 3): (4, 1), (3, 5): (4, 2), (3, 6): (4, 3),
}  # fmt: skip
"""Maps a Debezium release to the Kafka release in its image, where that changes."""

STRIMZI = Family(
    "strimzi",
    Role.KAFKA,
    images=r"strimzi/kafka|strimzi-test-container/test-container",
    example="quay.io/strimzi/kafka",
    programs=APACHE.programs,
    working_dir="/opt/kafka",
    home="/opt/kafka",
)
# Its entry point is not published. This follows the image's documentation and the compose files that use it.
UBUNTU = Family(
    "ubuntu",
    Role.KAFKA,
    images=r"ubuntu/kafka",
    example="ubuntu/kafka",
    programs=APACHE.programs,
    directories=("/etc/kafka", "/var/lib/kafka"),
    exposed_ports=(9092,),
    home="/opt/kafka",
    properties_files=("/etc/kafka/server.properties",),
    latest=(3, 1),
)
FAST_DATA_DEV = Family(
    "fast-data-dev",
    Role.KAFKA,
    images=r".*/fast-data-dev",
    example="lensesio/fast-data-dev",
    command=("/usr/local/bin/setup-and-run.sh",),
    exposed_ports=(2181, 3030, 3031, 8081, 8082, 8083, 9092),
    start_scripts=("/usr/local/bin/setup-and-run.sh",),
    directories=("/data",),
    port_variables={
        "kafka": ("BROKER_PORT", 9092),
        "zookeeper": ("ZK_PORT", 2181),
        "registry": ("REGISTRY_PORT", 8081),
    },
    reads_settings=True,
    # USER and PASSWORD are for its web page.
    ignored_variables=r"ADV_HOST|\w+_PORT|FORWARDLOGS|RUNTESTS|BROWSECONFIGS|RUN_AS_ROOT|USER|PASSWORD",
    defaults={
        "KAFKA_BROKER_ID": "0",
        "KAFKA_LISTENERS": "PLAINTEXT://:{kafka}",
        "KAFKA_ZOOKEEPER_CONNECT": "127.0.0.1:{zookeeper}",
        "KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS": "1000",
        "KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR": "1",
        "KAFKA_TRANSACTION_STATE_LOG_MIN_ISR": "1",
        "KAFKA_TRANSACTION_STATE_LOG_REPLICATION_FACTOR": "1",
    },
    log_dir="/data/kafka/logdir",
    log_lines=tuple(
        f"INFO success: {each} entered RUNNING state" for each in ("zookeeper", "broker", "schema-registry")
    ),
)

REDPANDA = Family(
    "redpanda",
    Role.REDPANDA,
    images=r".*/redpanda",
    example="redpandadata/redpanda",
    directories=("/etc/redpanda", "/opt/redpanda"),
    empty_directories=("/var/lib/redpanda", "/var/lib/redpanda/data"),
    log_dir="/var/lib/redpanda/data",
    entrypoint=("/entrypoint.sh",),
    command=("redpanda", "start", "--overprovisioned"),
    exposed_ports=(8081, 8082, 9092, 9644),
    start_scripts=("/entrypoint.sh",),
)

CONFLUENT_REGISTRY = Family(
    "confluent-registry",
    Role.REGISTRY,
    images=r".*/cp-schema-registry",
    example="confluentinc/cp-schema-registry",
    empty_directories=("/etc/schema-registry/secrets",),
    command=CONFLUENT.command,
    working_dir=CONFLUENT.working_dir,
    exposed_ports=(8081,),
    start_scripts=CONFLUENT_SCRIPTS,
    generated_file="/etc/schema-registry/schema-registry.properties",
)
BITNAMI_REGISTRY = Family(
    "bitnami-registry",
    Role.REGISTRY,
    images=r"bitnami\w*/schema-registry",
    example="bitnami/schema-registry",
    entrypoint=("/opt/bitnami/scripts/schema-registry/entrypoint.sh",),
    command=("/opt/bitnami/scripts/schema-registry/run.sh",),
    exposed_ports=(8081,),
    start_scripts=("/opt/bitnami/scripts/schema-registry/run.sh",),
)

CONFLUENT_ZOOKEEPER = Family(
    "confluent-zookeeper",
    Role.ZOOKEEPER,
    images=r".*/cp-zookeeper",
    example="confluentinc/cp-zookeeper",
    programs=CONFLUENT.programs,
    empty_directories=("/etc/zookeeper/secrets", "/var/lib/zookeeper/data", "/var/lib/zookeeper/log"),
    log_dir="/var/lib/zookeeper/data",
    command=CONFLUENT.command,
    working_dir=CONFLUENT.working_dir,
    exposed_ports=(2181, 2888, 3888),
    start_scripts=CONFLUENT_SCRIPTS,
    generated_file="/etc/kafka/zookeeper.properties",
)
BITNAMI_ZOOKEEPER = Family(
    "bitnami-zookeeper",
    Role.ZOOKEEPER,
    images=r"bitnami\w*/zookeeper",
    example="bitnami/zookeeper",
    directories=("/bitnami/zookeeper",),
    log_dir="/bitnami/zookeeper/data",
    entrypoint=("/opt/bitnami/scripts/zookeeper/entrypoint.sh",),
    command=("/opt/bitnami/scripts/zookeeper/run.sh",),
    exposed_ports=(2181, 2888, 3888, 8080),
    start_scripts=("/opt/bitnami/scripts/zookeeper/run.sh", "/run.sh"),
)
ZOOKEEPER = Family(
    "zookeeper",
    Role.ZOOKEEPER,
    images=r".*/zookeeper",  # the official image, wurstmeister's, Debezium's and others
    example="zookeeper",
    directories=("/conf",),
    empty_directories=("/data", "/datalog", "/logs"),
    log_dir="/data",
    entrypoint=("/docker-entrypoint.sh",),
    command=("zkServer.sh", "start-foreground"),
    exposed_ports=(2181, 2888, 3888, 8080),
    start_scripts=("zkServer.sh", "/docker-entrypoint.sh"),
)

KAFKA_FAMILIES = (
    APACHE,
    CONFLUENT,
    CONFLUENT_LOCAL,
    BITNAMI,
    WURSTMEISTER,
    DEBEZIUM,
    STRIMZI,
    UBUNTU,
    FAST_DATA_DEV,
)
FAMILIES = (
    *KAFKA_FAMILIES,
    REDPANDA,
    CONFLUENT_REGISTRY,
    BITNAMI_REGISTRY,
    CONFLUENT_ZOOKEEPER,
    BITNAMI_ZOOKEEPER,
    ZOOKEEPER,
)


def family_of(image: str) -> Family | None:
    """Return the family of an image, or None if the image is unknown."""
    name = parse_image(image)
    return next(
        (each for each in FAMILIES if re.fullmatch(each.images, f"{name.publisher}/{name.name}")), None
    )
