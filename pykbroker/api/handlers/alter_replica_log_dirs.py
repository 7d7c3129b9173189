"""AlterReplicaLogDirs (key 34): move replicas to other log directories of this broker (KIP-113).

The response is sent once the move is scheduled, and DescribeLogDirs shows its progress. A move resumes after a restart.
A replica that is not on this broker yet gets REPLICA_NOT_AVAILABLE, and will be created in the requested directory.

Versions: v2 is flexible.
"""

from __future__ import annotations

from collections.abc import Callable

from pykbroker.api.context import Context
from pykbroker.api.dispatching.eager import eager
from pykbroker.api.dispatching.long_requests import Steps, run_inline
from pykbroker.errors import ApiError
from wire.errors import ErrorCode
from wire.messages.alter_replica_log_dirs import (
    AlterReplicaLogDirPartitionResult,
    AlterReplicaLogDirsRequest,
    AlterReplicaLogDirsResponse,
    AlterReplicaLogDirTopicResult,
)

Rows = dict[str, list[AlterReplicaLogDirPartitionResult]]
"""The partition results by topic name."""


@eager
async def handle(ctx: Context, request: AlterReplicaLogDirsRequest) -> AlterReplicaLogDirsResponse:
    def start_move(topic: str, index: int, path: str) -> ErrorCode:
        try:
            ctx.broker.upkeep.moves.request_move(topic, index, path)
        except ApiError as error:
            return error.code
        return ErrorCode.NONE

    rows = await ctx.run_steps(build_rows(request, start_move))
    return await ctx.maybe_offload(build_response, rows)


def error_response(
    _ctx: Context, request: AlterReplicaLogDirsRequest, error: ApiError
) -> AlterReplicaLogDirsResponse:
    return build_response(run_inline(build_rows(request, lambda _topic, _index, _path: error.code)))


def build_rows(
    request: AlterReplicaLogDirsRequest, code_of: Callable[[str, int, str], ErrorCode]
) -> Steps[Rows]:
    """Build a result for each partition, with the code that `code_of(topic, index, path)` returns."""
    topics: Rows = {}
    for directory in request.dirs:
        for topic in directory.topics:
            for index in topic.partitions:
                code = code_of(topic.name, index, directory.path)
                row = AlterReplicaLogDirPartitionResult(partition_index=index, error_code=code)
                topics.setdefault(topic.name, []).append(row)
                yield
    return topics


def build_response(topics: Rows) -> AlterReplicaLogDirsResponse:
    return AlterReplicaLogDirsResponse(
        results=[
            AlterReplicaLogDirTopicResult(topic_name=name, partitions=partitions)
            for name, partitions in topics.items()
        ]
    )
