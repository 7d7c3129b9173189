from __future__ import annotations

import json
from collections.abc import Mapping

from pykbroker.base.text.words import parse_list
from pykbroker.cli.common.client_options import CLUSTER, Cluster
from pykbroker.cli.common.options import flag, option
from pykbroker.cli.common.tables import print_lines
from pykbroker.cli.kafka_scripts.java_errors import java_exception
from pykbroker.cli.kafka_scripts.script import script
from pykbroker.cli.reassigning.reassign import parse_broker_ids
from pykbroker.tools.client.errors import CommandError
from pykbroker.tools.client.log_dir_requests import LogDirs, describe_log_dirs


@script(
    "pykbroker kafka-log-dirs --describe",
    "pykbroker kafka-log-dirs --describe --topic-list orders --broker-list 1,2",
)
def kafka_log_dirs(
    describe: bool = flag("Describe the log directories (required)."),
    topics: str = option("--topic-list NAME,...", "[all]", default=""),
    brokers: str = option("--broker-list N,...", "[all]", default=""),
    cluster: Cluster = CLUSTER,
) -> None:
    """Show each replica's log directory and size."""
    if not describe:
        raise CommandError("--describe is required")
    nodes = cluster.nodes()
    selected = parse_broker_ids("--broker-list", brokers) if brokers else list(nodes)
    if missing := sorted(set(selected) - set(nodes)):
        unknown = ",".join(map(str, missing))
        known = ",".join(map(str, nodes))
        raise CommandError(
            f"The given brokers do not exist from --broker-list: {unknown}. Current existent brokers: {known}"
        )
    print_lines("Querying brokers for log directories information")
    by_broker = {node: describe_log_dirs(cluster, node) for node in selected}
    print_lines(f"Received log directory information from brokers {','.join(map(str, selected))}")
    print_lines(log_dirs_as_json(by_broker, {*parse_list(topics)}))


def log_dirs_as_json(by_broker: Mapping[int, LogDirs], topics: set[str]) -> str:
    """Format the log directories as Kafka's script does. An empty `topics` selects all."""
    brokers = [
        {
            "broker": node,
            "logDirs": [
                {
                    "partitions": [
                        {
                            "partition": f"{topic.name}-{each.partition_index}",
                            "size": each.partition_size,
                            "offsetLag": each.offset_lag,
                            "isFuture": each.is_future_key,
                        }
                        for topic in sorted(log_dir.topics, key=lambda topic: topic.name)
                        if not topics or topic.name in topics
                        for each in sorted(topic.partitions, key=lambda each: each.partition_index)
                    ],
                    "error": java_exception(log_dir.error_code) if log_dir.error_code else None,
                    "logDir": log_dir.log_dir,
                }
                for log_dir in log_dirs
            ],
        }
        for node, log_dirs in by_broker.items()
    ]
    return json.dumps({"brokers": brokers, "version": 1}, separators=(",", ":"))
