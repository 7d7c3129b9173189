"""A broker has more partitions than it may have open files, and its clients notice nothing of that."""

from __future__ import annotations

from pathlib import Path

from tests.broker.client import Client, batch
from tests.broker.process import Serve
from wire.messages.fetch import FetchPartition, FetchTopic
from wire.messages.produce import PartitionProduceData, TopicProduceData
from wire.records.batch import HEADER_SIZE

OPEN_FILES, PARTITIONS = 256, 600
RECORDS = batch(b"x" * 2000)  # together more than an answer has in memory


def read_all(client: Client) -> None:
    """Each fetch asks for all partitions that have not come yet."""
    left = {*range(PARTITIONS)}
    while left:
        asked = [FetchPartition(partition=index, partition_max_bytes=1 << 20) for index in sorted(left)]
        answer = client.call("Fetch", 11, max_bytes=1 << 24, topics=[FetchTopic(topic="t", partitions=asked)])
        rows = answer.responses[0].partitions
        assert {row.error_code for row in rows} == {0}
        came = {row.partition_index: row.records[HEADER_SIZE:] for row in rows if row.records}
        assert {*map(bytes, came.values())} == {RECORDS[HEADER_SIZE:]}
        left -= came.keys()


def test_all_are_written_and_read_and_a_stop_is_clean(tmp_path: Path) -> None:
    serve = Serve(tmp_path, limit_open_files=OPEN_FILES).start()
    try:
        with Client(serve.address) as client:
            assert client.create("t", PARTITIONS) == 0
            rows = [PartitionProduceData(index=index, records=RECORDS) for index in range(PARTITIONS)]
            data = [TopicProduceData(name="t", partition_data=rows)]
            answer = client.call("Produce", 9, acks=-1, timeout_ms=60_000, topic_data=data)
            assert {row.error_code for row in answer.responses[0].partition_responses} == {0}
        with Client(serve.address) as newcomer:
            read_all(newcomer)
        assert serve.stop() == 0
        with Client(serve.start().address) as client:
            read_all(client)
    finally:
        serve.stop()
    assert serve.complaints() == []
