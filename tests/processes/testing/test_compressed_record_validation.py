"""Every kind of broker rejects malformed compressed records by default, as Kafka does."""

from __future__ import annotations

import subprocess
import sys
import time
from pathlib import Path

import trio

from pykbroker.testing import Broker, Cluster
from pykbroker.testing.simulated.client import Client
from tests.support.paths import ROOT
from tests.support.processes.process import PYKBROKER, ServerProcess, parse_address
from tests.support.waiting import DEADLINE_S
from wire.errors import ErrorCode
from wire.messages.metadata import MetadataRequestTopic
from wire.messages.produce import PartitionProduceData, TopicProduceData
from wire.records.batch import HEADER_SIZE, LOG_OVERHEAD, Codec, pack_header, read_header
from wire.records.compression import compress
from wire.records.record import Record, build_batch


def produce_compressed_twice(address: str) -> int:
    """Send a batch that has a correct checksum but was compressed twice, and return the error code."""
    valid = build_batch([Record(0, time.time_ns() // 1_000_000, None, b"v")], codec=Codec.GZIP)
    body = compress(Codec.GZIP, valid[HEADER_SIZE:])
    header = read_header(valid)._replace(batch_length=HEADER_SIZE - LOG_OVERHEAD + len(body))
    partition = PartitionProduceData(index=0, records=pack_header(header, [body]) + body)

    async def main() -> int:
        async with Client(await trio.open_tcp_stream(*parse_address(address))) as client:
            await client.request("Metadata", 1, topics=[MetadataRequestTopic(name="t")])
            data = [TopicProduceData(name="t", partition_data=[partition])]
            response = await client.request("Produce", 9, acks=1, topic_data=data)
            return int(response.responses[0].partition_responses[0].error_code)

    return trio.run(main)


def test_fixture_rejects_malformed_compressed_records(kafka_broker: Broker) -> None:
    assert produce_compressed_twice(kafka_broker.bootstrap_servers) == ErrorCode.INVALID_RECORD


def test_cluster_rejects_malformed_compressed_records() -> None:
    with Cluster(1) as cluster:
        cluster.create_topic("t")
        assert produce_compressed_twice(cluster.bootstrap_servers) == ErrorCode.INVALID_RECORD


def test_validation_can_be_disabled() -> None:
    with Broker({"pykbroker.validate.all.records": "false"}) as broker:
        assert produce_compressed_twice(broker.bootstrap_servers) == ErrorCode.NONE


def test_dev_rejects_malformed_compressed_records(tmp_path: Path) -> None:
    with ServerProcess(tmp_path, "--port", "0", command="dev", default_options=False) as dev:
        assert produce_compressed_twice(dev.start().bootstrap) == ErrorCode.INVALID_RECORD


def test_serve_rejects_malformed_compressed_records(tmp_path: Path) -> None:
    with ServerProcess(tmp_path) as server:
        assert produce_compressed_twice(server.start().bootstrap) == ErrorCode.INVALID_RECORD


def test_run_rejects_malformed_compressed_records() -> None:
    program = (
        "import os; from tests.processes.testing.test_compressed_record_validation import produce_compressed_twice; "
        "print(produce_compressed_twice(os.environ['KAFKA_BOOTSTRAP_SERVERS']))"
    )
    command = [*PYKBROKER, "run", "--", sys.executable, "-c", program]
    assert int(subprocess.check_output(command, cwd=ROOT, timeout=DEADLINE_S)) == ErrorCode.INVALID_RECORD
