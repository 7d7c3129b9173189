"""After SIGKILL during continuous compaction, each key still has its last acknowledged value.

The broker is killed after some number of requests, wherever the cleaner happens to be. The tests in tests/unit/log use an
in-memory disk to crash at chosen points.
"""

from __future__ import annotations

from pathlib import Path

from tests.support.processes.process import ServerProcess
from tests.support.processes.socket_client import SocketClient
from tests.support.waiting import eventually
from wire.records.batch import iterate_batches
from wire.records.record import Record, build_batch, read_records

SETTINGS = {
    "log.cleanup.policy": "compact",
    "log.segment.bytes": "20000",
    "log.cleaner.backoff.ms": "0",
    "log.cleaner.min.cleanable.ratio": "0.01",
    "log.cleaner.delete.retention.ms": "0",
    "log.segment.delete.delay.ms": "0",
}
ROUNDS = 5
PRODUCES = 150
KEYS = 40


def produce(client: SocketClient, table: dict[bytes, bytes | None], number: int) -> None:
    """Produce five records, some of which are tombstones."""
    records = []
    for index in range(5):
        key = b"key %d" % ((number * 7 + index) % KEYS)
        value = None if (number + index) % 11 == 0 else b"%d" % number + b"x" * 100
        table[key] = value
        records.append(Record(0, 1_700_000_000_000 + number, key, value))
    assert client.produce("t", build_batch(records)).error_code == 0


def read_table(client: SocketClient) -> tuple[dict[bytes, bytes | None], int]:
    """Read the whole log, and return the last value of each key and the number of records."""
    table: dict[bytes, bytes | None] = {}
    offset = count = 0
    while data := client.fetch("t", offset).records:
        for position, header in iterate_batches(data):
            for record in read_records(data, header, position):
                assert record.key is not None
                table[record.key] = record.value
                count += 1
            offset = header.next_offset
    return table, count


def without_tombstones(table: dict[bytes, bytes | None]) -> dict[bytes, bytes | None]:
    return {key: value for key, value in table.items() if value is not None}


def test_every_acknowledged_value_survives(own_broker: ServerProcess, tmp_path: Path) -> None:
    own_broker.arguments += [f"--set={name}={value}" for name, value in SETTINGS.items()]
    expected: dict[bytes, bytes | None] = {}
    number = 0
    for round_number in range(ROUNDS):
        own_broker.start()
        with SocketClient(own_broker.address) as client:
            if not round_number:
                assert client.create_topic("t") == 0
            found, _ = read_table(client)
            assert without_tombstones(found) == without_tombstones(expected)
            for _ in range(PRODUCES + 13 * round_number):
                number += 1
                produce(client, expected, number)
        own_broker.kill()
        assert not own_broker.warnings_and_errors()
    own_broker.start()
    with SocketClient(own_broker.address) as client:

        def is_compacted() -> bool:
            found, count = read_table(client)
            assert without_tombstones(found) == without_tombstones(expected)
            return count < number * 5 / 4

        eventually(is_compacted)
