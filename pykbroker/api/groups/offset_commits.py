"""Helpers for OffsetCommit and TxnOffsetCommit.

Unknown topics and partitions are rejected here. The rest go to the group coordinator, which returns one error code for
all of them or one for each.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, NamedTuple, TypeVar

from pykbroker.api.context import Context
from pykbroker.core.groups.commands import NO_TIMESTAMP, CommitResult, OffsetToCommit
from wire.errors import ErrorCode

if TYPE_CHECKING:
    from wire.messages import offset_commit, txn_offset_commit

    Request = offset_commit.OffsetCommitRequest | txn_offset_commit.TxnOffsetCommitRequest
    Topics = Sequence[offset_commit.OffsetCommitRequestTopic | txn_offset_commit.TxnOffsetCommitRequestTopic]
    Partitions = Sequence[
        offset_commit.OffsetCommitRequestPartition | txn_offset_commit.TxnOffsetCommitRequestPartition
    ]

AUTHORIZATION_ERRORS = {
    ErrorCode.TOPIC_AUTHORIZATION_FAILED,
    ErrorCode.GROUP_AUTHORIZATION_FAILED,
    ErrorCode.TRANSACTIONAL_ID_AUTHORIZATION_FAILED,
    ErrorCode.UNKNOWN_TOPIC_ID,  # The topic could not be authorized.
}

Row = TypeVar("Row")

Codes = list[list[int]]
"""Error codes by topic and partition, in request order."""


class ResolvedCommit(NamedTuple):
    """A commit request, checked against the cluster metadata.

    Attributes:
        codes: The error code of every partition, so far set only for unknown ones.
        offsets: The offsets of the partitions that exist.
        positions: The position of each of these offsets in `codes`.
    """

    codes: Codes
    offsets: list[OffsetToCommit]
    positions: list[tuple[int, int]]

    def apply_result(self, result: CommitResult) -> Codes:
        """Fill in the coordinator's result and return `codes`."""
        results = [result] * len(self.positions) if isinstance(result, ErrorCode) else result
        for (i, j), code in zip(self.positions, results, strict=True):
            self.codes[i][j] = code
        return self.codes


def resolve(ctx: Context, request: Request, by_id: bool) -> ResolvedCommit:
    """Look up the request's partitions, by topic ID if `by_id` and by name otherwise."""
    image = ctx.broker.metadata.image
    unknown = ErrorCode.UNKNOWN_TOPIC_ID if by_id else ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    commit = ResolvedCommit([], [], [])
    topics: Topics = request.topics
    for i, topic in enumerate(topics):
        known = image.topic_by_id(topic.topic_id) if by_id else image.topics.get(topic.name)
        if known is None:
            commit.codes.append([unknown] * len(topic.partitions))
            continue
        count = len(known.partitions)
        row: list[int] = []
        commit.codes.append(row)
        partitions: Partitions = topic.partitions
        for j, each in enumerate(partitions):
            if not 0 <= each.partition_index < count:
                row.append(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
                continue
            row.append(ErrorCode.NONE)
            commit.positions.append((i, j))
            commit.offsets.append(
                OffsetToCommit(
                    known.name,
                    each.partition_index,
                    each.committed_offset,
                    each.committed_leader_epoch,
                    each.committed_metadata,
                    getattr(each, "commit_timestamp", NO_TIMESTAMP),
                    known.topic_id,
                )
            )
    return commit


def failure_codes(ctx: Context, request: Request, by_id: bool, code: ErrorCode) -> Codes:
    """Return the codes for a request that failed as a whole.

    Unknown partitions keep their own error, except after an authorization failure, which must not reveal what exists.
    """
    if code in AUTHORIZATION_ERRORS:
        return [[code] * len(topic.partitions) for topic in request.topics]
    return resolve(ctx, request, by_id).apply_result(code)


def build_topics(
    request: Request, codes: Codes, topic_row: Callable[..., Row], partition_row: Callable[..., object]
) -> list[Row]:
    """Build the response's topic list with the API's own topic and partition types."""
    topics: Topics = request.topics
    topic_rows = []
    for topic, row in zip(topics, codes, strict=True):
        requested: Partitions = topic.partitions
        partitions = [
            partition_row(each.partition_index, code) for each, code in zip(requested, row, strict=True)
        ]
        topic_rows.append(topic_row(name=topic.name, topic_id=topic.topic_id, partitions=partitions))
    return topic_rows
