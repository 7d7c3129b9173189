from __future__ import annotations

from collections import defaultdict

from pykbroker.cli.client_options import CLUSTER, Cluster
from pykbroker.cli.kafka_scripts.java_errors import java_error
from pykbroker.cli.kafka_scripts.json_files import read_rows
from pykbroker.cli.kafka_scripts.script import script
from pykbroker.cli.options import option
from pykbroker.cli.tables import print_lines
from pykbroker.client import TopicPartition
from pykbroker.client.errors import CommandError
from pykbroker.client.topic_lookup import group_by_topic, partitions_by_key, require_topics
from wire.errors import ErrorCode
from wire.messages.delete_records import (
    DeleteRecordsPartition,
    DeleteRecordsPartitionResult,
    DeleteRecordsRequest,
    DeleteRecordsTopic,
)

TIMEOUT_MS = 20_000  # This is shorter than the client's request timeout.


@script("pykbroker kafka-delete-records --offset-json-file records_to_delete.json")
def kafka_delete_records(
    path: str = option(
        "--offset-json-file FILE",
        '{"version": 1, "partitions": [{"topic": "orders", "partition": 0, "offset": 7}]}; offset -1 deletes all.',
    ),
    cluster: Cluster = CLUSTER,
) -> int:
    """Delete the records before given offsets.

    The command does not ask for confirmation.
    """
    offsets: dict[TopicPartition, int] = {}
    for row in read_rows("--offset-json-file", path, "partitions", topic="orders", partition=0, offset=0):
        partition = row["topic"], row["partition"]
        if partition in offsets:
            raise CommandError(f"{path}: partition {partition[0]}-{partition[1]} is listed twice")
        offsets[partition] = row["offset"]
    print_lines("Executing records delete operation")
    by_leader: dict[int, list[TopicPartition]] = defaultdict(list)
    results: dict[TopicPartition, DeleteRecordsPartitionResult] = {}
    for partition, each in partitions_by_key(
        require_topics(cluster, sorted({name for name, _ in offsets}))
    ).items():
        if partition in offsets and each.leader_id >= 0:
            by_leader[each.leader_id].append(partition)
    for leader, partitions in by_leader.items():
        rows = [
            DeleteRecordsTopic(
                name=name,
                partitions=[
                    DeleteRecordsPartition(partition_index=number, offset=offsets[name, number])
                    for number in numbers
                ],
            )
            for name, numbers in group_by_topic(partitions).items()
        ]
        response = cluster.send(DeleteRecordsRequest(topics=rows, timeout_ms=TIMEOUT_MS), leader)
        results |= {
            (topic.name, each.partition_index): each for topic in response.topics for each in topic.partitions
        }
    print_lines("Records delete operation completed:")
    exit_code = 0
    for name, number in offsets:
        result = results.get((name, number))
        code = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION if result is None else result.error_code
        exit_code |= code != 0
        status = (
            f"low_watermark: {result.low_watermark}" if result and not code else f"error: {java_error(code)}"
        )
        print_lines(f"partition: {name}-{number}\t{status}")
    return int(exit_code)
