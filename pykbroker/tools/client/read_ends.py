"""The offsets up to which a command reads if it must deliver everything that a topic has.

Three things can hide records from such a command, and none may end in success:

- An open transaction. A `read_committed` consumer stops at the last stable offset, although other producers have
  committed records after it. So the end is the high watermark at the start, and the command waits until the last stable
  offset has reached it. Transactions that begin later do not matter, so a topic that always has one open can be read.
- A new leader that does not know its high watermark yet (KIP-207). That lasts for as long as too few replicas are in
  sync, as on full disks. It rejects ListOffsets but serves Fetch, whose response has a lower bound of the end. Such an
  end is uncertain. It is good for reading, but a group that is reset to it would repeat records.
- A leader whose disk is slow or has failed, so that acknowledged records are not flushed and committed yet. It rejects
  ListOffsets too, and its end is uncertain in the same way.

    ends = readable_ends(cluster, topics)
    require_stable(cluster, ends.offsets)
    ...  # read up to ends.offsets
    ends.require_certain()
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, NamedTuple

from pykbroker.base.partition_ids import TopicPartition
from pykbroker.base.text.words import join_first
from pykbroker.tools.client.acl_requests import has_authorizer
from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.errors import BrokerUnavailable, CommandError, print_notice, require_success
from pykbroker.tools.client.record_reader import fetch
from pykbroker.tools.client.retries import BRIEF, BRIEF_TIMEOUT_MS, SETTLE_TIMEOUT_MS, polls
from pykbroker.tools.client.topic_lookup import (
    EARLIEST,
    LATEST,
    Leaderless,
    current_metadata,
    format_partition,
    leader_rule,
    leaders_of,
    list_offsets,
    list_offsets_entries,
    send_to_leaders,
)
from pykbroker.tools.client.transaction_requests import all_transactions, describe_producers, get_transaction
from wire.errors import ErrorCode

if TYPE_CHECKING:
    from wire.messages.fetch import PartitionData
    from wire.messages.metadata import MetadataResponseTopic

TRANSACTION_WAIT_MS = 30_000
"""The default wait, and the time after a transaction's timeout within which its coordinator aborts it."""
MAX_TRANSACTION_TIMEOUT_MS = 900_000  # the default of transaction.max.timeout.ms
SILENT_WAIT_MS = 1000
UNCERTAIN_END_ERRORS = (ErrorCode.OFFSET_NOT_AVAILABLE, ErrorCode.LEADER_NOT_AVAILABLE)


class ReadableEnds(NamedTuple):
    """The end offset of each partition that has a leader. Those of the `uncertain` partitions may be too low."""

    offsets: dict[TopicPartition, int]
    uncertain: list[TopicPartition]

    def require_certain(self, consequence: str = "the output may be incomplete") -> None:
        if self.uncertain:
            names = join_first([f"{topic}-{number}" for topic, number in self.uncertain])
            raise CommandError(
                f"{consequence}, because the high watermark of {names} is unknown; that lasts while the leader has not"
                " flushed its latest records, or while too few replicas are in sync after a change of leader;"
                " check for a slow, full or failed disk"
            )


def readable_ends(
    cluster: Cluster,
    topics: Sequence[MetadataResponseTopic],
    committed_only: bool = False,
    skip_errors: bool = False,
) -> ReadableEnds:
    """Return the high watermarks, or the last stable offsets with `committed_only`.

    With `skip_errors`, omit the partitions for which the leader returns an error.
    """
    ends = ReadableEnds({}, [])
    for tp, row in sorted(
        list_offsets_entries(cluster, topics, LATEST, committed_only, SETTLE_TIMEOUT_MS).items()
    ):
        if row.error_code in UNCERTAIN_END_ERRORS:
            ends.uncertain.append(tp)
        elif not (skip_errors and row.error_code):
            require_success(row, f"{tp[0]}-{tp[1]}")
            ends.offsets[tp] = row.offset
    if ends.uncertain:
        ends.offsets.update(fetched_ends(cluster, ends.uncertain, committed_only))
    return ends


def fetched_ends(
    cluster: Cluster, partitions: Sequence[TopicPartition], committed_only: bool
) -> dict[TopicPartition, int]:
    """Return the ends that the leaders report in Fetch responses. Omit the partitions that cannot be fetched."""
    topics = current_metadata(cluster, partitions)
    starts = list_offsets(cluster, topics, EARLIEST)

    def send(leader: int, led: list[TopicPartition]) -> dict[TopicPartition, PartitionData]:
        return {
            (topic, number): row
            for topic, number in led
            for row in fetch(cluster, topic, leader, {number: starts[topic, number]}, 0, committed_only)
        }

    leaders = {tp: leader for tp, leader in leaders_of(topics).items() if tp in starts}
    rows = send_to_leaders(cluster, leaders, send, leader_rule(error_timeout_ms=BRIEF_TIMEOUT_MS))
    return {
        tp: row.last_stable_offset if committed_only else row.high_watermark
        for tp, row in rows.items()
        if not isinstance(row, Leaderless) and not row.error_code
    }


def stable_ends(
    cluster: Cluster, ends: Mapping[TopicPartition, int], timeout_ms: int | None
) -> dict[TopicPartition, int]:
    """Wait until no transaction is open before these ends. Return them, lowered to where one is still open.

    Without a timeout, wait for as long as the transactions' own timeouts allow.
    """
    stable = dict.fromkeys(ends, 0)

    def wait(wait_ms: int) -> list[TopicPartition]:
        waiting = [tp for tp, end in ends.items() if stable[tp] < end]
        for _ in polls(wait_ms):
            for tp, offset in last_stable_offsets(cluster, waiting).items():
                stable[tp] = min(offset, ends[tp])
            waiting = [tp for tp in waiting if stable[tp] < ends[tp]]
            if not waiting:
                break
        return waiting

    waiting = wait(SILENT_WAIT_MS if timeout_ms is None else min(timeout_ms, SILENT_WAIT_MS))
    if waiting and (timeout_ms is None or timeout_ms > SILENT_WAIT_MS):
        if timeout_ms is None:
            timeout_ms = longest_timeout_ms(cluster, {tp: ends[tp] for tp in waiting}) + TRANSACTION_WAIT_MS
        print_notice(
            f"Waiting up to {timeout_ms // 1000} s for an open transaction in {format_partition(waiting[0])}."
        )
        wait(timeout_ms - SILENT_WAIT_MS)
    return stable


def longest_timeout_ms(cluster: Cluster, ends: Mapping[TopicPartition, int]) -> int:
    """Return the longest timeout of the transactions that are open before these ends. A hanging one has none."""
    try:
        producer_ids = {
            producer.producer_id
            for tp, producer in describe_producers(cluster, list(ends))
            if 0 <= producer.current_txn_start_offset < ends[tp]
        }
        if not producer_ids:
            return 0
        names = {
            each.transactional_id
            for _, each in all_transactions(cluster, producer_id_filters=list(producer_ids))
        }
        if len(names) < len(producer_ids) and has_authorizer(cluster):
            return MAX_TRANSACTION_TIMEOUT_MS  # The list omits what the user may not describe.
        return max((get_transaction(cluster, name).transaction_timeout_ms for name in names), default=0)
    except BrokerUnavailable:
        raise
    except CommandError:  # The user lacks a permission, or the broker an API.
        return MAX_TRANSACTION_TIMEOUT_MS


def last_stable_offsets(cluster: Cluster, partitions: Sequence[TopicPartition]) -> dict[TopicPartition, int]:
    """Return what the leaders report at once. A lower bound will do, so this does not wait for a new leader."""
    if not partitions:
        return {}
    topics = current_metadata(cluster, partitions)
    offsets = list_offsets(cluster, topics, LATEST, committed_only=True, skip_errors=True)
    if missing := [tp for tp in partitions if tp not in offsets]:
        offsets |= fetched_ends(cluster, missing, committed_only=True)
    return offsets


def require_stable(
    cluster: Cluster, ends: Mapping[TopicPartition, int], timeout_ms: int | None = None
) -> None:
    """Wait as `stable_ends` does, and raise CommandError if a transaction is still open."""
    require_reached(cluster, stable_ends(cluster, ends, timeout_ms), ends)


def require_reached(
    cluster: Cluster, stable: Mapping[TopicPartition, int], ends: Mapping[TopicPartition, int]
) -> None:
    """Raise CommandError, which names a transaction, if the result of `stable_ends` is lower than `ends`."""
    for tp, end in ends.items():
        if stable[tp] < end:
            raise CommandError(
                f"{tp[0]}-{tp[1]}: {describe_open_transaction(cluster, tp, stable[tp])} is still open, and hides"
                f" the offsets {stable[tp]} to {end - 1}; try again when it has ended, or, if its producer is"
                " gone, end it with `pykbroker transactions abort`"
            )


def describe_open_transaction(cluster: Cluster, tp: TopicPartition, first_offset: int) -> str:
    """Name the transaction that begins at an offset, as far as the user's permissions and the broker allow."""
    description = "a transaction"
    with suppress(CommandError), cluster.retrier.using(BRIEF):
        for _, producer in describe_producers(cluster, [tp]):
            if 0 <= producer.current_txn_start_offset <= first_offset:
                description = f"the transaction of producer {producer.producer_id}"
                for _, listed in all_transactions(cluster, producer_id_filters=[producer.producer_id]):
                    return f"transaction {listed.transactional_id}"
    return description
