"""A broker serves more partitions than its limit on open files."""

from __future__ import annotations

from contextlib import ExitStack
from pathlib import Path

from tests.support.processes.process import ServerProcess
from tests.support.processes.socket_client import SocketClient, batch
from tests.support.waiting import DEADLINE_MS, eventually
from wire.messages.fetch import FetchPartition, FetchTopic
from wire.messages.produce import PartitionProduceData, TopicProduceData
from wire.records.batch import HEADER_SIZE

OPEN_FILES, PARTITIONS = 256, 300
RECORDS = batch(b"x" * 2000)  # Large enough in total that a response refers to the files instead of copying.


def read_all(client: SocketClient) -> None:
    partitions = [FetchPartition(partition=index, partition_max_bytes=1 << 20) for index in range(PARTITIONS)]
    response = client.call(
        "Fetch", 11, max_bytes=1 << 24, topics=[FetchTopic(topic="t", partitions=partitions)]
    )
    found = [(row.error_code, bytes(row.records[HEADER_SIZE:])) for row in response.responses[0].partitions]
    assert found == [(0, RECORDS[HEADER_SIZE:])] * PARTITIONS


def write_all(client: SocketClient) -> None:
    rows = [PartitionProduceData(index=index, records=RECORDS) for index in range(PARTITIONS)]
    data = [TopicProduceData(name="t", partition_data=rows)]
    response = client.call("Produce", 9, acks=-1, timeout_ms=DEADLINE_MS, topic_data=data)
    assert {row.error_code for row in response.responses[0].partition_responses} == {0}


def test_logs_can_open_files_while_clients_use_all_connections(tmp_path: Path) -> None:
    broker = ServerProcess(
        tmp_path, settings={"log.flush.interval.messages": "1"}, limit_open_files=OPEN_FILES
    ).start()
    with ExitStack() as stack:
        stack.callback(broker.stop)
        client = stack.enter_context(SocketClient(broker.address))
        assert client.is_responsive()
        for _ in range(OPEN_FILES * 3 // 4):
            stack.enter_context(SocketClient(broker.address))
        eventually(lambda: any("cannot accept connections" in line for line in broker.warnings_and_errors()))
        assert client.create_topic("t", PARTITIONS) == 0
        write_all(client)
        read_all(client)


def test_all_partitions_are_written_and_read_across_a_restart(tmp_path: Path) -> None:
    broker = ServerProcess(tmp_path, limit_open_files=OPEN_FILES).start()
    try:
        with SocketClient(broker.address) as client:
            assert client.create_topic("t", PARTITIONS) == 0
            write_all(client)
        with SocketClient(broker.address) as second_client:
            read_all(second_client)
        assert broker.stop() == 0
        with SocketClient(broker.start().address) as client:
            read_all(client)
    finally:
        broker.stop()
    assert broker.warnings_and_errors() == []
