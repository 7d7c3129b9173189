from __future__ import annotations

from contextlib import suppress

from pykbroker.base.partition_ids import TopicPartition
from pykbroker.cli.common.client_options import CLUSTER, Cluster
from pykbroker.cli.common.options import option
from pykbroker.cli.common.tables import print_lines
from pykbroker.cli.kafka_scripts.java_errors import java_error
from pykbroker.cli.kafka_scripts.json_files import read_rows
from pykbroker.cli.kafka_scripts.script import script
from pykbroker.tools.client.errors import CommandError
from pykbroker.tools.client.request_effects import Effect
from pykbroker.tools.client.retries import BRIEF
from pykbroker.tools.client.topic_lookup import (
    EARLIEST,
    Leaderless,
    current_metadata,
    group_by_topic,
    leader_rule,
    leaders_of,
    list_offsets,
    require_topics,
    send_to_leaders,
)
from wire.errors import ErrorCode
from wire.messages.delete_records import (
    DeleteRecordsPartition,
    DeleteRecordsPartitionResult,
    DeleteRecordsRequest,
    DeleteRecordsTopic,
)

TIMEOUT_MS = 20_000  # This is shorter than the client's request timeout.
PARTIAL_DELETIONS = {
    ErrorCode.LEADER_NOT_AVAILABLE: "and later ones may remain, because the leader has not flushed or replicated them yet",
    ErrorCode.REQUEST_TIMED_OUT: "but only on the leader, because a follower has not confirmed it in time",
    ErrorCode.KAFKA_STORAGE_ERROR: "but the leader could not store that on its disk",
}
"""The errors after which the leader may have advanced its log start offset."""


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
    leaders = leaders_of(require_topics(cluster, sorted({name for name, _ in offsets})))

    def send(
        leader: int, partitions: list[TopicPartition]
    ) -> dict[TopicPartition, DeleteRecordsPartitionResult]:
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
        response = cluster.send_once(DeleteRecordsRequest(topics=rows, timeout_ms=TIMEOUT_MS), leader)
        return {
            (topic.name, each.partition_index): each for topic in response.topics for each in topic.partitions
        }

    existing = {tp: leaders[tp] for tp in offsets if tp in leaders}
    results = send_to_leaders(cluster, existing, send, leader_rule(Effect.IDEMPOTENT))
    print_lines("Records delete operation completed:")
    exit_code = 0
    for name, number in offsets:
        result = results.get((name, number))
        code = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION if result is None else result.error_code
        exit_code |= code != 0
        if result and not code and not isinstance(result, Leaderless):
            status = f"low_watermark: {result.low_watermark}"
        else:
            status = f"error: {java_error(code, describe_partial_deletion(cluster, (name, number), code))}"
        print_lines(f"partition: {name}-{number}\t{status}")
    return int(exit_code)


def describe_partial_deletion(cluster: Cluster, tp: TopicPartition, code: int) -> str | None:
    """Say which records are gone after an error that does not undo the deletion, or return None."""
    if code not in PARTIAL_DELETIONS:
        return None
    # The original error says enough about a leader that is gone.
    with suppress(CommandError), cluster.retrier.using(BRIEF):
        start = list_offsets(cluster, current_metadata(cluster, [tp]), EARLIEST, skip_errors=True).get(tp)
        if start is not None:
            deleted = f"the records before offset {start} are deleted" if start else "no record is deleted"
            return f"{deleted} (low_watermark: {start}), {PARTIAL_DELETIONS[ErrorCode(code)]}; run the command again"
    return None
