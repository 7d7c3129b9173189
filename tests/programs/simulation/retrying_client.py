"""The base class of the clients: it finds the current leader or coordinator, and retries until it gets a response."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Any

import trio

from pykbroker.testing.simulated.client import Client
from pykbroker.testing.simulated.sockets import MemoryStream
from tests.programs.simulation.commit_check import committed_upto
from tests.programs.simulation.run_context import InvariantViolation, RunContext
from wire.errors import ErrorCode
from wire.messages.fetch import FetchPartition, FetchTopic
from wire.messages.metadata import MetadataRequestTopic
from wire.records.batch import iterate_batches
from wire.records.record import read_records

CONNECTION_ERRORS = (OSError, trio.BrokenResourceError, trio.ClosedResourceError)
PAUSE_S = 0.25
REQUEST_S = 5.0  # the timeout, after which the client tries another broker


class RetryingClient:
    """A client that keeps one connection to each broker, and looks up leaders and coordinators."""

    def __init__(self, context: RunContext) -> None:
        self._context = context
        self._cluster = context.cluster
        self._log = context.log
        self._pace = context.pace
        self._streams: dict[int, Client] = {}
        self._reached: dict[int, int] = {}  # the broker at each connection's end, which a stale name changes
        self._epoch = -1  # the highest leader epoch that any broker has reported
        self._epoch_of = b""  # the ID of that epoch's topic
        self._leader: int | None = None  # cached until a request fails
        self._first_broker = 0  # the broker that gets the next FindCoordinator request

    async def request(self, broker_id: int, api: str, version: int, **fields: Any) -> Any:
        """Send a request, and return its response or None."""
        responses = await self.request_all(broker_id, api, version, [fields])
        return responses[0] if responses else None

    async def request_all(
        self,
        broker_id: int,
        api: str,
        version: int,
        requests: Sequence[Mapping[str, Any]],
        reads_responses: bool = True,
    ) -> list[Any]:
        """Send all requests before reading any response, and return the responses that arrive in time."""
        client, responses = self._streams.get(broker_id), []
        with trio.move_on_after(REQUEST_S):
            try:
                if client is None:
                    stream = await self._cluster.network.connect(f"b{broker_id}", 9092)
                    assert isinstance(stream, MemoryStream)
                    self._reached[broker_id] = int(stream.transport.peer_host.removeprefix("b"))
                    client = self._streams[broker_id] = Client(stream)
                for fields in requests:
                    await client.send(api, version, **fields)
                while reads_responses and len(responses) < len(requests):
                    responses.append(await client.receive(api, version))
                # A connection that a stale name has led to another broker would otherwise stay there permanently.
                if reads_responses and self._reached[broker_id] == broker_id:
                    return responses
            except CONNECTION_ERRORS:
                pass
        self._leader = None
        client = self._streams.pop(broker_id, None)
        if client is not None:
            await trio.aclose_forcefully(client)
        return responses

    async def leader(self, topic: str, index: int) -> int | None:
        """Return the leader of the client's only partition, which is cached until `forget_leader`.

        Like standard clients, this ignores a broker that has missed an election (KIP-320), because an isolated leader
        still reports itself.
        """
        if self._leader is not None:
            return self._leader
        for broker_id in range(len(self._cluster.host_names)):
            response = await self.request(
                broker_id, "Metadata", 10, topics=[MetadataRequestTopic(name=topic)]
            )
            if response is not None and response.topics[0].partitions:
                # A recreated topic starts with epoch 0 again.
                if response.topics[0].topic_id != self._epoch_of:
                    self._epoch, self._epoch_of = -1, response.topics[0].topic_id
                row = next(row for row in response.topics[0].partitions if row.partition_index == index)
                if row.leader_id >= 0 and row.leader_epoch >= self._epoch:
                    self._epoch, self._leader = row.leader_epoch, int(row.leader_id)
                    return self._leader
        return None

    def forget_leader(self) -> None:
        """Make the next call of `leader` request the metadata again."""
        self._leader = None

    async def coordinator(self, group: str) -> int | None:
        """Return the group's coordinator or None. Successive calls start with different brokers."""
        count = len(self._cluster.host_names)
        self._first_broker = (self._first_broker + 1) % count
        for turn in range(count):
            broker_id = (self._first_broker + turn) % count
            response = await self.request(broker_id, "FindCoordinator", 3, key=group, key_type=0)
            if response is not None and not response.error_code:
                return int(response.node_id)
        return None

    async def read(
        self, topic: str, index: int, start: int, replica: int | None = None
    ) -> list[tuple[int, bytes]]:
        """Fetch once from `start` on, check that only committed records arrive, and return their offsets and values.

        Args:
            replica: The broker to fetch from (KIP-392), or None for the leader.
        """
        broker_id = await self.leader(topic, index) if replica is None else replica
        if broker_id is None:
            return []
        partition = FetchPartition(partition=index, fetch_offset=start, partition_max_bytes=1 << 20)
        topics = [FetchTopic(topic=topic, partitions=[partition])]
        runs = dict(self._cluster.brokers)
        response = await self.request(
            broker_id, "Fetch", 11, max_wait_ms=100, min_bytes=1, max_bytes=1 << 20, topics=topics
        )
        if response is None:
            return []
        broker_id = self._reached[broker_id]
        (row,) = response.responses[0].partitions
        if row.error_code == ErrorCode.OFFSET_OUT_OF_RANGE and replica is None:
            raise InvariantViolation(
                f"{topic}-{index}: broker {broker_id} returned OFFSET_OUT_OF_RANGE for offset {start}"
            )
        if row.error_code:
            self.forget_leader()
        found = [*after(row.records or b"", start)]
        # A restarted broker has yet to learn the earlier high watermark.
        is_known = broker_id in runs and runs[broker_id] is self._cluster.brokers.get(broker_id)
        if found and is_known and found[-1][0] >= committed_upto(self._cluster, broker_id, (topic, index)):
            raise InvariantViolation(
                f"{topic}-{index}: broker {broker_id} exposed offset {found[-1][0]} before it was committed"
            )
        return found


def after(records: bytes, offset: int) -> Iterable[tuple[int, bytes]]:
    """Yield the offsets and values of the records from `offset` on."""
    for position, header in iterate_batches(records):
        for record in read_records(records, header, position):
            if record.offset >= offset:
                yield record.offset, record.value or b""
