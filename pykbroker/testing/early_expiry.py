"""Finds a client's records that retention has deleted early, because the client stamps them with the real time."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from contextlib import suppress
from typing import TYPE_CHECKING

from pykbroker.base.machine.clock import SystemClock
from pykbroker.errors import ApiError
from pykbroker.log.batches.validate import header_of
from pykbroker.server.partitions.partition_reads import READ_UNCOMMITTED
from pykbroker.testing.data.contents import read_all

if TYPE_CHECKING:
    from pykbroker.assembly.broker import Broker as Server
    from pykbroker.testing.requests import Request

# The client has probably chosen a timestamp that is further behind the real time.
MAX_AGE_MS = 10 * 60 * 1000


async def explain_early_expiry(server: Server, produced: Iterable[Request]) -> str | None:
    """Return a warning if the records of one of these Produce requests have expired early."""
    now_ms = server.clock.now_ms()
    real_ms = SystemClock().now_ms()
    for topic, index, arrived_ms, stamped_ms in batches_of(server, produced):
        with suppress(ApiError):  # The partition is gone.
            partition = server.replicas.partition(topic, index)
            retention_ms = partition.settings.retention_ms
            has_real_timestamp = 0 <= real_ms - stamped_ms < MAX_AGE_MS
            expires_early = now_ms - arrived_ms < retention_ms < now_ms - stamped_ms
            has_deleted_records = partition.log_start_offset > 0
            if not (has_real_timestamp and expires_early and has_deleted_records):
                continue
            is_still_stored = any(
                record.timestamp == stamped_ms for record in read_all(partition, READ_UNCOMMITTED)
            )
            if not is_still_stored:
                return (
                    f"records of {topic} expired early: the client stamped them with the real time, which was"
                    f" {(arrived_ms - stamped_ms) / 1000:.0f} s behind the advanced clock; give them timestamps from"
                    " clock.now(), or set message.timestamp.type=LogAppendTime on the topic"
                )
    return None


def batches_of(server: Server, produced: Iterable[Request]) -> Iterator[tuple[str, int, int, int]]:
    """Yield the topic, the partition, the arrival time and the largest timestamp of each stored batch."""
    for request in produced:
        if request.errors:
            continue
        for topic in request.body.topic_data:
            name = topic.name or server.metadata.image.topic_names.get(topic.topic_id, "")
            for partition in topic.partition_data:
                if (header := header_of(partition.records)) is not None:
                    yield name, partition.index, request.at_ms, header.max_timestamp
