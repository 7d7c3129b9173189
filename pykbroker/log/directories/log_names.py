"""The names of the subdirectories of a log directory.

    <topic>-<partition>                   a log
    <topic>-<partition>.<id>-delete       a log that awaits removal
    <topic>-<partition>.<id>-stray        a log that was set aside; it is kept, because it may be the only copy
    <topic>-<partition>.<id>-future       a log that is being moved here from another log directory

A file name can have 255 bytes and a topic name 249. If the suffix does not fit, the topic name is shortened, as in
Kafka's LocalLog.logDirNameWithSuffixCappedLength.
"""

from __future__ import annotations

import re

from pykbroker.base.partition_ids import TopicPartition

DELETE = "-delete"
STRAY = "-stray"
FUTURE = "-future"
MARKS = (DELETE, STRAY, FUTURE)
# Directories that Kafka or the file system create.
NOT_OURS = "remote-log-index-cache", "__cluster_metadata-0", "lost+found"
NAME_MAX = 255
LOG_NAME = re.compile(r"(?P<topic>[A-Za-z0-9._-]{1,249})-(?P<partition>0|[1-9]\d{0,9})")


def parse_log_name(name: str) -> TopicPartition | None:
    """Return the topic and partition of a log's directory name, or None for any other name."""
    match = LOG_NAME.fullmatch(name)
    if match is None or name.endswith(MARKS) or name in NOT_OURS:
        return None
    return match["topic"], int(match["partition"])


def is_expected_subdirectory(name: str) -> bool:
    """Return whether a subdirectory with this name is expected in a log directory."""
    return parse_log_name(name) is not None or name.endswith(MARKS) or name in NOT_OURS


def marked_path(path: str, unique: bytes, mark: str) -> str:
    """Return a log's path with the 16 bytes `unique` and the suffix `mark` appended."""
    parent, name = path.rsplit("/", 1)
    topic, partition = name.rsplit("-", 1)
    suffix = f"-{partition}.{unique.hex()}{mark}"
    return f"{parent}/{topic[: NAME_MAX - len(suffix)]}{suffix}"


def unique_id_of(name: str) -> str:
    """Return the <id> in a marked name."""
    return name.rpartition(".")[2].partition("-")[0]
