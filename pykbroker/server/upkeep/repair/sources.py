"""Reads of a partition's records from any of its replicas. The results are not verified (batch_reader.py)."""

from __future__ import annotations

import errno
from collections.abc import Callable

import trio

from pykbroker.base.machine.threads import Threads
from pykbroker.core.cluster.image import BrokerImage, ClusterImage
from pykbroker.errors import ApiError
from pykbroker.server.partitions.partition import Partition
from pykbroker.server.peers.connections import Peers
from pykbroker.server.peers.log_requests import DEBUGGING_REPLICA_ID, FETCH
from pykbroker.server.peers.peer import MAX_RESPONSE_BYTES, Peer
from wire.errors import ErrorCode
from wire.messages.fetch import FetchPartition, FetchRequest, FetchTopic, ReplicaState

MAX_INLINE_BYTES = 1024 * 1024  # A worker thread reads more.


class ReplicaSources(trio.abc.AsyncResource):
    """The replicas of `partition`, with connections of their own. `image` returns the current metadata image."""

    def __init__(
        self, partition: Partition, peers: Peers, image: Callable[[], ClusterImage], threads: Threads
    ) -> None:
        self.partition = partition
        self.image = image
        self.threads = threads
        self._peers = peers
        self._connections: dict[int, Peer] = {}

    def is_in_sync(self, broker_id: int) -> bool:
        state = self.image().partition(self.partition.topic, self.partition.index)
        return state is not None and broker_id in state.isr

    def is_marked(self, broker_id: int) -> bool:
        return broker_id in self.image().damaged_replicas(self.partition.topic, self.partition.index)

    def gap_sources(self) -> list[BrokerImage]:
        """Return the other brokers from which a log can be copied with its gaps, the leader first."""
        partition = self.partition
        brokers = self.image().brokers
        running = [brokers[each] for each in partition.replicas if each in brokers]
        usable = [
            broker
            for broker in running
            if broker.id != partition.broker_id
            and broker.is_repair_source
            and self.is_in_sync(broker.id)
            and not self.is_marked(broker.id)
        ]
        return sorted(usable, key=lambda broker: broker.id != partition.leader)

    async def read(self, broker_id: int, offset: int, max_bytes: int) -> bytes:
        """Return at least one batch from `offset` on, if the replica has one. Another broker returns only committed ones.

        Raises:
            ApiError, OSError: The replica cannot be reached or read.
        """
        if broker_id == self.partition.broker_id:
            return await self._read_own(offset, max_bytes)
        return await self._fetch(broker_id, offset, max_bytes)

    async def _read_own(self, offset: int, max_bytes: int) -> bytes:
        partition = self.partition
        await partition.options.cold_data.load_records(partition, offset, max_bytes)
        log = partition.log
        records = log.read_or_slice(offset, max_bytes, log.log_end_offset, max_in_memory=MAX_INLINE_BYTES)
        if isinstance(records, bytes):
            return records
        if len(records) > MAX_RESPONSE_BYTES:  # A corrupt length can span the whole segment.
            raise OSError(errno.EIO, f"the batch claims {len(records)} bytes")
        return await self.threads.run(bytes, records)

    async def _fetch(self, broker_id: int, offset: int, max_bytes: int) -> bytes:
        requested = FetchPartition(
            partition=self.partition.index, fetch_offset=offset, partition_max_bytes=max_bytes
        )
        request = FetchRequest(
            replica_state=ReplicaState(replica_id=DEBUGGING_REPLICA_ID),
            max_wait_ms=0,
            max_bytes=max_bytes,
            topics=[FetchTopic(topic_id=self.partition.topic_id, partitions=[requested])],
        )
        peer = self._connection_to(broker_id)
        response = await peer.request(FETCH, request)
        # A default quota applies to this request as it does to a consumer's.
        while response.throttle_time_ms > 0 and not response.responses and not self.partition.closed:
            await trio.sleep(response.throttle_time_ms / 1000)
            response = await peer.request(FETCH, request)
        rows = [row for topic in response.responses for row in topic.partitions]
        error_code = rows[0].error_code if rows else response.error_code
        if error_code:
            raise ApiError(ErrorCode(error_code))
        return bytes(rows[0].records or b"") if rows else b""

    def _connection_to(self, broker_id: int) -> Peer:
        broker = self.image().brokers.get(broker_id)
        if broker is None:
            raise OSError("it is not running")
        if broker_id not in self._connections:
            self._connections[broker_id] = self._peers.new_peer(broker, "repair")
        return self._connections[broker_id]

    async def aclose(self) -> None:
        for peer in self._connections.values():
            await peer.aclose()
