from __future__ import annotations

import click

from pykbroker.base.partition_ids import TopicPartition
from pykbroker.cli.common.client_options import Cluster, connection_options
from pykbroker.cli.common.options import flag, option
from pykbroker.cli.common.tables import print_lines
from pykbroker.cli.kafka_scripts.java_errors import java_error
from pykbroker.cli.kafka_scripts.json_files import read_rows
from pykbroker.cli.kafka_scripts.script import script
from pykbroker.tools.client.errors import CommandError, require_success
from pykbroker.tools.client.reassignment_requests import ELECTION_TIMEOUT_MS
from pykbroker.tools.client.topic_lookup import group_by_topic
from wire.errors import ErrorCode
from wire.messages.elect_leaders import ElectLeadersRequest, TopicPartitions

TYPES = ("preferred", "unclean")


@script(
    "pykbroker kafka-leader-election --election-type preferred --all-topic-partitions",
    "pykbroker kafka-leader-election --election-type unclean --topic orders --partition 0",
)
def kafka_leader_election(
    election_type: str = option(
        "--election-type",
        "An unclean election can lose acknowledged records.",
        type=click.Choice(TYPES, case_sensitive=False),
    ),
    topic: str | None = option("NAME"),
    partition: int | None = option("N", minimum=0),
    all_partitions: bool = flag(words="--all-topic-partitions"),
    path: str | None = option(
        "--path-to-json-file FILE", '{"partitions": [{"topic": "orders", "partition": 0}]}'
    ),
    cluster: Cluster = connection_options(settings="--admin.config"),
) -> None:
    """Trigger a preferred or unclean leader election."""
    if sum([topic is not None, all_partitions, path is not None]) != 1:
        raise CommandError(
            "use exactly one of --topic NAME --partition N, --all-topic-partitions and --path-to-json-file FILE"
        )
    if (topic is None) != (partition is None):
        raise CommandError("--topic and --partition must be given together")
    partitions: list[TopicPartition] = []
    if path is not None:
        partitions = [
            (row["topic"], row["partition"])
            for row in read_rows("--path-to-json-file", path, "partitions", topic="orders", partition=0)
        ]
    elif topic is not None and partition is not None:
        partitions = [(topic, partition)]
    rows = [
        TopicPartitions(topic=name, partitions=numbers)
        for name, numbers in group_by_topic(partitions).items()
    ]
    request = ElectLeadersRequest(
        election_type=TYPES.index(election_type.lower()),
        topic_partitions=None if all_partitions else rows,
        timeout_ms=ELECTION_TIMEOUT_MS,
    )
    response = cluster.send_to_controller(request)
    require_success(response, "leader election", "ALTER")
    elected, not_needed, failed = [], [], []
    for row in response.replica_election_results:
        for each in row.partition_result:
            name = f"{row.topic}-{each.partition_id}"
            if each.error_code == ErrorCode.ELECTION_NOT_NEEDED:
                not_needed.append(name)
            elif each.error_code:
                failed.append((name, java_error(each.error_code, each.error_message)))
            else:
                elected.append(name)
    if elected:
        print_lines(
            f"Successfully completed leader election ({election_type.upper()}) for partitions {', '.join(elected)}"
        )
    if not_needed:
        print_lines(f"Valid replica already elected for partitions {', '.join(not_needed)}")
    for name, reason in failed:
        print_lines(
            f"Error completing leader election ({election_type.upper()}) for partition: {name}: {reason}"
        )
    if failed:
        raise CommandError(f"{len(failed)} replica(s) could not be elected")
