"""DescribeLogDirs (key 35): report the size of each replica in this broker's log directories (KIP-113).

A replica that is moving appears in both directories, in the destination as a future replica with its offset lag.

Versions: v3 adds a top-level error code. v4 adds the volume's total and usable bytes (KIP-827). v5 reports whether a
directory is cordoned (KIP-1066).

Kafka counterpart: ReplicaManager.describeLogDirs.
"""

from __future__ import annotations

from collections.abc import Container

from pykbroker.api.context import Context
from pykbroker.api.partitions.partition_results import distinct_partitions
from pykbroker.base.machine.files import Files, printable_path
from pykbroker.errors import ApiError
from pykbroker.log.directories.disk_usage import LogDirSnapshot, LogDirUsage, measure, snapshot_log_dirs
from wire.errors import ErrorCode
from wire.messages.describe_log_dirs import (
    DescribeLogDirsPartition,
    DescribeLogDirsRequest,
    DescribeLogDirsResponse,
    DescribeLogDirsResult,
    DescribeLogDirsTopic,
)

FIRST_WITH_TOP_LEVEL_ERROR = 3


async def handle(ctx: Context, request: DescribeLogDirsRequest) -> DescribeLogDirsResponse:
    topics = request.topics
    partitions = None
    if topics is not None:
        partitions = await ctx.maybe_offload(
            distinct_partitions, ((topic.topic, topic.partitions) for topic in topics)
        )
    log_dirs = ctx.broker.log_dirs
    return await ctx.run_in_thread(
        build_response, log_dirs.files, snapshot_log_dirs(log_dirs), partitions, log_dirs.cordoned
    )


def build_response(
    files: Files,
    surveys: list[LogDirSnapshot],
    partitions: Container[tuple[str, int]] | None,
    cordoned: Container[str] = (),
) -> DescribeLogDirsResponse:
    return DescribeLogDirsResponse(
        results=[
            directory_result(measure(files, each, partitions), each.directory.path in cordoned)
            for each in surveys
        ]
    )


def directory_result(directory: LogDirUsage, is_cordoned: bool = False) -> DescribeLogDirsResult:
    topics: dict[str, list[DescribeLogDirsPartition]] = {}
    for (topic, index), size in sorted(directory.sizes.items()):
        partition = DescribeLogDirsPartition(partition_index=index, partition_size=size)
        topics.setdefault(topic, []).append(partition)
    for (topic, index), (size, lag) in sorted(directory.future_logs.items()):
        partition = DescribeLogDirsPartition(
            partition_index=index, partition_size=size, offset_lag=lag, is_future_key=True
        )
        topics.setdefault(topic, []).append(partition)
    return DescribeLogDirsResult(
        error_code=ErrorCode.NONE if directory.error is None else ErrorCode.KAFKA_STORAGE_ERROR,
        log_dir=printable_path(directory.path),
        topics=[DescribeLogDirsTopic(name=topic, partitions=rows) for topic, rows in topics.items()],
        total_bytes=directory.total_bytes,
        usable_bytes=directory.usable_bytes,
        is_cordoned=is_cordoned,
    )


def error_response(
    ctx: Context, _request: DescribeLogDirsRequest, error: ApiError
) -> DescribeLogDirsResponse:
    """Before v3, report the error for each directory, because clients read an empty response as an authorization failure."""
    response = DescribeLogDirsResponse(error_code=error.code)
    if ctx.version < FIRST_WITH_TOP_LEVEL_ERROR and error.code is not ErrorCode.CLUSTER_AUTHORIZATION_FAILED:
        response.results = [
            DescribeLogDirsResult(error_code=error.code, log_dir=printable_path(directory.path))
            for directory in ctx.broker.log_dirs.dirs
        ]
    return response
