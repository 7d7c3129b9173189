"""What a test broker has loaded at its startup, in the form in which each reset restores it.

The records are already encoded and partitioned, and the schemas are records of the registry's topic. So a reset reads no
file and does not start the registry, and every schema keeps its ID.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, NamedTuple

from pykbroker.core.cluster.image import EMPTY_MAP
from pykbroker.testing.data import contents
from wire.records.record import Record

if TYPE_CHECKING:
    from pykbroker.assembly.broker import Broker as Server
    from pykbroker.testing.data.kept_schemas import SchemaRecord


class InitialState(NamedTuple):
    """`records` are by topic and partition. `read_ms` is the timestamp of those that have none in their file."""

    topics: Mapping[str, contents.Topic] = EMPTY_MAP
    schemas: Sequence[SchemaRecord] = ()
    records: Mapping[tuple[str, int], Sequence[Record]] = EMPTY_MAP
    read_ms: int = 0

    def record_count(self, topic: str) -> int:
        return sum(len(records) for (name, _), records in self.records.items() if name == topic)


async def write_records(server: Server, state: InitialState) -> None:
    """Append the records. Those without a timestamp in their file get the current time, so that they do not age."""
    now_ms = server.clock.now_ms()
    for (topic, index), records in state.records.items():
        if server.metadata.image.partition(topic, index) is None:  # A wider fixture has deleted it.
            continue
        stamped = [
            Record(offset, now_ms if timestamp == state.read_ms else timestamp, key, value, headers)
            for offset, timestamp, key, value, headers in records
        ]
        await contents.append(server, topic, index, stamped)
