"""Write the saved records of a topic that has its loading settings."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING

from pykbroker.base.partition_ids import TopicPartition
from pykbroker.tools.backups.restore_plan import TopicPlan
from pykbroker.tools.backups.restored_batches import batches_with_offsets, renumbered_batches
from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.errors import CommandError, broker_error
from pykbroker.tools.client.record_writer import REQUEST_TIMEOUT_MS, RecordWriter
from pykbroker.tools.client.request_effects import Effect
from pykbroker.tools.client.topic_lookup import (
    current_leaders,
    format_partition,
    leader_rule,
    send_to_leaders,
)
from wire.errors import ErrorCode
from wire.messages.api_versions import ApiVersionsRequest
from wire.messages.delete_records import DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic
from wire.records import gaps

if TYPE_CHECKING:
    from wire.messages.delete_records import DeleteRecordsPartitionResult

TAGS = {gaps.TAG: b""}
TAGGED_API_VERSIONS = (3, 3)


def can_keep_offsets(cluster: Cluster) -> bool:
    """Return whether all brokers accept the batches of wire/records/gaps.py."""
    if not cluster.supports(ApiVersionsRequest, TAGGED_API_VERSIONS):
        return False
    request = ApiVersionsRequest(
        client_software_name="pykbroker", client_software_version="1", unknown_tags=TAGS
    )
    responses = cluster.send_to_all(request, TAGGED_API_VERSIONS)
    return all(gaps.TAG in (each.unknown_tags or ()) for each in responses.values())


def load_topic(cluster: Cluster, plan: TopicPlan, show_progress: Callable[[str], None]) -> None:
    ends = [each.existing_end for each in plan.partitions]
    restored_count = plan.restored_count
    record_count = plan.record_count
    other_producer = CommandError(
        f"another producer writes to {plan.name}, so its groups' offsets would be wrong; stop that producer, delete the"
        " topic, and restore again"
    )

    def check_stored(number: int, base_offset: int, offset_count: int) -> None:
        if base_offset != ends[number]:
            raise other_producer
        if writer.has_replaced_timestamps:
            raise CommandError(
                f"the broker has replaced timestamps in {plan.name}; delete the topic, and restore again"
            )
        ends[number] += offset_count
        done_count = restored_count + writer.written
        show_progress(f"{plan.name}: {done_count:,} records, {done_count * 100 // max(record_count, 1)} %")

    writer = RecordWriter(
        cluster, plan.name, on_stored=check_stored, tags=TAGS if plan.keeps_offsets else None
    )
    try:
        for number in range(plan.partition_count):
            for batch in missing_batches(plan, number):
                writer.write_batch(number, batch)
        writer.flush()
    except CommandError as error:
        if error.code is ErrorCode.OFFSET_OUT_OF_RANGE:
            raise other_producer from error
        raise


def missing_batches(plan: TopicPlan, number: int) -> Iterator[bytes]:
    partition = plan.partitions[number]
    chunks = plan.records.chunks(number, partition.restored.next_offset)
    if plan.keeps_offsets:
        offsets = range(partition.existing_end, partition.offsets.stop)
        return batches_with_offsets(chunks, plan.max_merged_bytes, offsets)
    return renumbered_batches(chunks, plan.max_merged_bytes)


def set_log_start_offsets(cluster: Cluster, plan: TopicPlan) -> None:
    """Delete the unused offsets before the original log start offsets of a loaded topic."""
    starts = {
        (plan.name, number): each.offsets.start
        for number, each in enumerate(plan.partitions)
        if each.offsets.start
    }
    if not starts or not plan.keeps_offsets:
        return

    def send(
        leader: int, partitions: list[TopicPartition]
    ) -> dict[TopicPartition, DeleteRecordsPartitionResult]:
        rows = [DeleteRecordsPartition(partition_index=tp[1], offset=starts[tp]) for tp in partitions]
        request = DeleteRecordsRequest(
            topics=[DeleteRecordsTopic(name=plan.name, partitions=rows)], timeout_ms=REQUEST_TIMEOUT_MS
        )
        (topic,) = cluster.send_once(request, leader).topics
        return {(plan.name, row.partition_index): row for row in topic.partitions}

    results = send_to_leaders(cluster, current_leaders(cluster, starts), send, leader_rule(Effect.IDEMPOTENT))
    for tp, row in results.items():
        if row.error_code:
            subject = f"cannot set the log start offset of {format_partition(tp)}"
            raise broker_error(row.error_code, None, subject, "DELETE")
