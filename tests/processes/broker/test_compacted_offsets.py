"""__consumer_offsets is compacted under a running coordinator, and every restart loads each group's last commit."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.support.processes.process import ServerProcess
from tests.support.processes.socket_client import SocketClient
from tests.support.waiting import eventually
from wire.messages.offset_commit import OffsetCommitRequestPartition, OffsetCommitRequestTopic
from wire.messages.offset_fetch import OffsetFetchRequestTopic

SETTINGS = {
    "offsets.topic.num.partitions": "1",
    "offsets.topic.segment.bytes": "8192",
    "log.cleaner.backoff.ms": "100",
    "log.cleaner.min.cleanable.ratio": "0.05",
    "log.cleaner.delete.retention.ms": "0",
    "log.segment.delete.delay.ms": "0",
}
COMMIT_BYTES = 900  # The size of one commit in the log.
COMMITS = 120
GROUPS = ("one", "two", "three")
PARTITIONS = 3


def commit(client: SocketClient, group: str, partition: int, offset: int) -> None:
    row = OffsetCommitRequestPartition(
        partition_index=partition, committed_offset=offset, committed_metadata="m" * 800
    )
    topic = OffsetCommitRequestTopic(name="t", partitions=[row])
    response = client.call("OffsetCommit", 5, group_id=group, topics=[topic])
    assert response.topics[0].partitions[0].error_code == 0


def committed(client: SocketClient, group: str) -> dict[int, int]:
    requested = OffsetFetchRequestTopic(name="t", partition_indexes=list(range(PARTITIONS)))
    response = client.call("OffsetFetch", 5, group_id=group, topics=[requested])
    assert response.error_code == 0
    return {row.partition_index: row.committed_offset for row in response.topics[0].partitions}


def wait_for_coordinator(client: SocketClient) -> None:
    eventually(lambda: client.call("FindCoordinator", 1, key="one", key_type=0).error_code == 0)
    # OffsetFetch fails while the coordinator is loading.
    eventually(lambda: client.call("OffsetFetch", 5, group_id="one", topics=[]).error_code == 0)


def log_bytes(directory: Path) -> int:
    """Return the total size of the segments, which the cleaner may be renaming."""
    total = 0
    for path in directory.glob("*.log"):
        try:
            total += path.stat().st_size
        except FileNotFoundError:
            continue
    return total


def wait_for_compaction(client: SocketClient, directory: Path, expected: dict[int, int]) -> None:
    """Wait until the log has shrunk, and check meanwhile that group "one" keeps the expected offsets."""

    def is_compacted() -> bool:
        assert committed(client, "one") == expected
        return log_bytes(directory) <= COMMITS * COMMIT_BYTES / 2

    eventually(is_compacted)


@pytest.mark.slower
@pytest.mark.parametrize("kill", [False, True])
def test_offsets_survive_compaction_and_restarts(
    own_broker: ServerProcess, tmp_path: Path, kill: bool
) -> None:
    own_broker.arguments += [f"--set={name}={value}" for name, value in SETTINGS.items()]
    expected = {group: dict.fromkeys(range(PARTITIONS), -1) for group in GROUPS}
    offset = 0
    for _ in range(3):
        own_broker.start()
        directory = own_broker.data_dir / "log" / "__consumer_offsets-0"
        with SocketClient(own_broker.address) as client:
            client.create_topic("t", PARTITIONS)
            wait_for_coordinator(client)
            assert {group: committed(client, group) for group in GROUPS} == expected
            for _ in range(COMMITS):
                offset += 1
                group, partition = GROUPS[offset % 3], offset // 3 % PARTITIONS
                commit(client, group, partition, offset)
                expected[group][partition] = offset
            wait_for_compaction(client, directory, expected["one"])
            response = client.call("DeleteGroups", 1, groups_names=["three"])
            assert response.results[0].error_code == 0
            expected["three"] = dict.fromkeys(range(PARTITIONS), -1)
        assert not own_broker.warnings_and_errors()
        if kill:
            own_broker.kill()
        else:
            assert own_broker.stop() == 0
