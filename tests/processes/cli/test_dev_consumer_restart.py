"""Under `pykbroker dev`, a consumer that was killed and started again does not wait for its former session."""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from confluent_kafka import Producer

from tests.support.processes.process import ServerProcess
from tests.support.waiting import DEADLINE_S, eventually

# Each program prints the partition of every record, commits nothing, and has a session that outlasts its restart.
CONFLUENT_KAFKA = """
import sys
from confluent_kafka import Consumer

consumer = Consumer({"bootstrap.servers": sys.argv[1], "group.id": "g", "group.protocol": "PROTOCOL",
                     "auto.offset.reset": "earliest", "enable.auto.commit": False})
consumer.subscribe(["t"])
while True:
    if not (message := consumer.poll()).error():
        print(message.partition(), flush=True)
"""
KAFKA_PYTHON = """
import sys
from kafka import KafkaConsumer

for record in KafkaConsumer("t", bootstrap_servers=sys.argv[1], group_id="g",
                            auto_offset_reset="earliest", enable_auto_commit=False):
    print(record.partition, flush=True)
"""
AIOKAFKA = """
import asyncio, sys
from aiokafka import AIOKafkaConsumer

async def main():
    async with AIOKafkaConsumer("t", bootstrap_servers=sys.argv[1], group_id="g", session_timeout_ms=35_000,
                                auto_offset_reset="earliest", enable_auto_commit=False) as consumer:
        async for record in consumer:
            print(record.partition, flush=True)

asyncio.run(main())
"""
PROGRAMS = {
    "confluent-kafka": CONFLUENT_KAFKA.replace("PROTOCOL", "classic"),
    "confluent-kafka-kip-848": CONFLUENT_KAFKA.replace("PROTOCOL", "consumer"),
    "kafka-python": KAFKA_PYTHON,
    "aiokafka": AIOKAFKA,
}
EXPIRY_LINE = "Expiring the session of member"


@contextmanager
def consuming(client: str, server: ServerProcess, output: Path) -> Iterator[None]:
    """Start a consumer, wait for its first record, and kill it at the end of the block."""
    command = [sys.executable, "-c", PROGRAMS[client], server.bootstrap]
    with output.open("w") as file, subprocess.Popen(command, stdout=file) as process:
        try:
            eventually(output.read_text)
            yield
        finally:
            process.kill()


@pytest.mark.slower
@pytest.mark.parametrize("client", PROGRAMS)
def test_only_the_killed_consumer_loses_its_session(tmp_path: Path, client: str) -> None:
    options = ["--port=0", "--console=0", "--set=num.partitions=2"]
    with ServerProcess(tmp_path, *options, command="dev", default_options=False).start() as server:
        producer = Producer({"bootstrap.servers": server.bootstrap})
        for partition in range(2):
            producer.produce("t", "x", partition=partition)
        assert producer.flush(DEADLINE_S) == 0
        with consuming(client, server, tmp_path / "alive"):
            with consuming(client, server, tmp_path / "killed"):
                assert EXPIRY_LINE not in server.err
            with consuming(client, server, tmp_path / "restarted"):
                eventually(lambda: EXPIRY_LINE in server.err)
        assert server.err.count(EXPIRY_LINE) == 1
