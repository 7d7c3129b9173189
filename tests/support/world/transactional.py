"""A transactional producer and a `read_committed` reader that retry while brokers fail and restart.

With the protocol of KIP-890, writing to a partition adds it to the transaction, and each EndTxn bumps the epoch.
With the legacy protocol, which most clients use, the producer adds partitions first and the epoch stays the same.
Sequence numbers make retries idempotent.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from typing import Any

import trio

from pykbroker.testing.simulated.client import Client
from tests.support.world.client import topic_data
from tests.support.world.cluster import Cluster
from wire.errors import ErrorCode
from wire.messages.add_partitions_to_txn import AddPartitionsToTxnTopic
from wire.messages.fetch import FetchPartition, FetchTopic
from wire.messages.offset_fetch import OffsetFetchRequestGroup, OffsetFetchRequestTopics
from wire.messages.txn_offset_commit import TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic
from wire.records.batch import TRANSACTIONAL_BIT, iterate_batches
from wire.records.markers import read_marker
from wire.records.record import Record, build_batch, read_records

PAUSE_S = 0.2
GROUP, TRANSACTION = 0, 1

KeyValue = tuple[bytes | None, bytes | None]
"""A record's key and value."""


class NonRetriableError(Exception):
    """A broker returned an error that a retry cannot fix."""

    def __init__(self, code: ErrorCode) -> None:
        super().__init__(code.name)
        self.code = code


class ClusterClient:
    """Send requests to the current leader or coordinator, with retries.

    Attributes:
        closes_on_timeout: Whether the client closes the connection of an abandoned request. Otherwise the broker
            does not notice, and continues to process the request.
    """

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.closes_on_timeout = True
        # Coordinators and leaders, until an error.
        self._cached_brokers: dict[tuple[str, str, int], int] = {}
        self._clients: dict[int, Client] = {}  # Idle connections, by broker ID.

    async def request(self, broker_id: int, api: str, version: int, **fields: Any) -> Any:
        """Send one request over a reused connection. Raise OSError or trio.BrokenResourceError if that fails."""
        client = self._clients.pop(broker_id, None)
        if client is None:
            client = await self.cluster.connect(broker_id)
        try:
            response = await client.request(api, version, **fields)
        except BaseException:
            if self.closes_on_timeout:
                await trio.aclose_forcefully(client)
            raise
        self._clients[broker_id] = client
        return response

    async def request_with_retries(
        self,
        where: Callable[[], Awaitable[int]],
        code: Callable[[Any], int],
        api: str,
        version: int,
        **fields: Any,
    ) -> Any:
        """Return the first response without an error, or raise NonRetriableError.

        Args:
            where: Returns the ID of the broker for the next attempt.
            code: Extracts the error code from a response.
        """
        while True:
            with suppress(OSError, trio.BrokenResourceError, trio.TooSlowError):
                with trio.fail_after(10):
                    response = await self.request(await where(), api, version, **fields)
                found = ErrorCode(code(response))
                if found is ErrorCode.NONE:
                    return response
                if not found.retriable:
                    raise NonRetriableError(found)
            self._cached_brokers.clear()
            await trio.sleep(PAUSE_S)

    async def any_broker(self) -> int:
        while not self.cluster.brokers:  # noqa: ASYNC110 - another task starts the brokers
            await trio.sleep(PAUSE_S)
        return min(self.cluster.brokers)

    async def coordinator(self, key: str, kind: int) -> int:
        if ("coordinator", key, kind) in self._cached_brokers:
            return self._cached_brokers["coordinator", key, kind]
        response = await self.request_with_retries(
            self.any_broker,
            lambda response: response.coordinators[0].error_code,
            "FindCoordinator",
            4,
            key_type=kind,
            coordinator_keys=[key],
        )
        found = self._cached_brokers["coordinator", key, kind] = int(response.coordinators[0].node_id)
        return found

    async def leader(self, topic: str, index: int) -> int:
        if ("leader", topic, index) not in self._cached_brokers:
            self._cached_brokers["leader", topic, index] = await self.cluster.leader(topic, index)
        return self._cached_brokers["leader", topic, index]

    async def read_committed(
        self, topic: str, index: int = 0, from_offset: int = 0
    ) -> list[tuple[int, bytes]]:
        """Return the offset and value of each record that `read_committed_records` returns."""
        found = await self.read_committed_records(topic, index, from_offset)
        return [(each.offset, each.value or b"") for each in found]

    async def read_committed_records(self, topic: str, index: int = 0, from_offset: int = 0) -> list[Record]:
        """Return what a `read_committed` consumer reads, up to the current last stable offset."""
        found: list[Record] = []
        offset = from_offset
        while True:
            records, next_offset = await self.fetch_committed(topic, index, offset)
            if next_offset == offset:
                return found
            found += records
            offset = next_offset

    async def fetch_committed(
        self, topic: str, index: int, offset: int, max_bytes: int = 1 << 20
    ) -> tuple[list[Record], int]:
        """Fetch once as a `read_committed` consumer, and return its records and its next offset."""
        requested = FetchPartition(partition=index, fetch_offset=offset, partition_max_bytes=max_bytes)
        response = await self.request_with_retries(
            lambda: self.leader(topic, index),
            lambda response: response.error_code or response.responses[0].partitions[0].error_code,
            "Fetch",
            11,
            max_wait_ms=0,
            max_bytes=1 << 20,
            isolation_level=1,
            topics=[FetchTopic(topic=topic, partitions=[requested])],
        )
        (row,) = response.responses[0].partitions
        found: list[Record] = []
        aborted = sorted((each.first_offset, each.producer_id) for each in row.aborted_transactions or ())
        skipped: set[int] = set()
        for position, header in iterate_batches(row.records or b""):
            while aborted and aborted[0][0] <= header.last_offset:
                skipped.add(aborted.pop(0)[1])
            records = read_records(row.records, header, position)
            if header.is_control:
                if any((marker := read_marker(each)) and not marker.committed for each in records):
                    skipped.discard(header.producer_id)
            elif not (header.is_transactional and header.producer_id in skipped):
                found += [each for each in records if each.offset >= offset]
            offset = header.next_offset
        return found, offset


class TransactionalProducer(ClusterClient):
    """A producer with one transaction at a time. Call `init_transactions` first; a write begins a transaction.

    With `legacy_protocol`, it uses the protocol from before KIP-890.
    """

    def __init__(self, cluster: Cluster, transactional_id: str, legacy_protocol: bool = False) -> None:
        super().__init__(cluster)
        self.transactional_id = transactional_id
        self.id, self.epoch = -1, -1
        self._legacy_protocol = legacy_protocol
        self._added: set[tuple[str, int]] = set()  # The transaction's partitions (legacy protocol only).
        self._sequences: Counter[tuple[str, int]] = Counter()

    async def init_transactions(self, timeout_ms: int = 60_000) -> None:
        """Acquire the transactional ID, which fences its previous producer."""
        response = await self._request_coordinator("InitProducerId", 5, transaction_timeout_ms=timeout_ms)
        self._adopt_epoch(response)
        self._added.clear()

    async def bump_epoch(self, timeout_ms: int = 60_000) -> None:
        """Continue in a new epoch without fencing a successor, as a producer does after an error (KIP-360)."""
        response = await self._request_coordinator(
            "InitProducerId", 5, transaction_timeout_ms=timeout_ms, **self._identity()
        )
        self._adopt_epoch(response)

    async def end_transaction(self, committed: bool) -> None:
        response = await self._request_coordinator(
            "EndTxn", 4 if self._legacy_protocol else 5, **self._identity(), committed=committed
        )
        if self._legacy_protocol:
            self._added.clear()
        else:
            self._adopt_epoch(response)

    def _adopt_epoch(self, response: Any) -> None:
        self.id, self.epoch = response.producer_id, response.producer_epoch
        self._sequences.clear()

    def _identity(self) -> dict[str, int]:
        return {"producer_id": self.id, "producer_epoch": self.epoch}

    async def _request_coordinator(self, api: str, version: int, **fields: Any) -> Any:
        return await self.request_with_retries(
            lambda: self.coordinator(self.transactional_id, TRANSACTION),
            lambda response: response.error_code,
            api,
            version,
            transactional_id=self.transactional_id,
            **fields,
        )

    async def add(self, topic: str, index: int) -> None:
        """Add a partition to the transaction with AddPartitionsToTxn, as the legacy protocol requires."""
        if (topic, index) in self._added:
            return
        await self.request_with_retries(
            lambda: self.coordinator(self.transactional_id, TRANSACTION),
            lambda response: (
                response.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code
            ),
            "AddPartitionsToTxn",
            3,
            v3_and_below_transactional_id=self.transactional_id,
            v3_and_below_producer_id=self.id,
            v3_and_below_producer_epoch=self.epoch,
            v3_and_below_topics=[AddPartitionsToTxnTopic(name=topic, partitions=[index])],
        )
        self._added.add((topic, index))

    def batch(self, topic: str, index: int, *values: bytes, keyed: Sequence[KeyValue] = ()) -> bytes:
        """Build the next batch for a partition, from either `values` or the key-value pairs in `keyed`."""
        keyed = keyed or [(None, value) for value in values]
        sequence = self._sequences[topic, index]
        self._sequences[topic, index] += len(keyed)
        return build_batch(
            [Record(0, self.cluster.record_time_ms(), key, value) for key, value in keyed],
            producer_id=self.id,
            producer_epoch=self.epoch,
            base_sequence=sequence,
            attributes=TRANSACTIONAL_BIT,
        )

    async def send(self, topic: str, index: int, *values: bytes, keyed: Sequence[KeyValue] = ()) -> None:
        batch = self.batch(topic, index, *values, keyed=keyed)
        if self._legacy_protocol:
            await self.add(topic, index)
        await self.send_batch(topic, index, batch, 11 if self._legacy_protocol else 12)

    async def send_batch(self, topic: str, index: int, batch: bytes, version: int = 12) -> int:
        """Write a batch, and return its base offset."""
        data = topic_data(topic, batch, index)
        response = await self.request_with_retries(
            lambda: self.leader(topic, index),
            lambda response: response.responses[0].partition_responses[0].error_code,
            "Produce",
            version,
            transactional_id=self.transactional_id,
            acks=-1,
            timeout_ms=5_000,
            topic_data=[data],
        )
        return int(response.responses[0].partition_responses[0].base_offset)

    async def commit_offset(
        self, group: str, topic: str, offset: int, index: int = 0, member_id: str = "", generation: int = -1
    ) -> None:
        """Commit a partition's offset in the transaction. `member_id` and `generation` allow fencing (KIP-447)."""
        if self._legacy_protocol:
            await self._request_coordinator("AddOffsetsToTxn", 3, **self._identity(), group_id=group)
        row = TxnOffsetCommitRequestPartition(partition_index=index, committed_offset=offset)
        await self.request_with_retries(
            lambda: self.coordinator(group, GROUP),
            lambda response: response.topics[0].partitions[0].error_code,
            "TxnOffsetCommit",
            4 if self._legacy_protocol else 5,
            transactional_id=self.transactional_id,
            group_id=group,
            member_id=member_id,
            generation_id_or_member_epoch=generation,
            **self._identity(),
            topics=[TxnOffsetCommitRequestTopic(name=topic, partitions=[row])],
        )

    async def group_offset(self, group: str, topic: str, index: int = 0) -> int:
        """Return the group's committed offset, or 0 if it has none. This waits for pending transactions."""
        requested = OffsetFetchRequestGroup(
            group_id=group, topics=[OffsetFetchRequestTopics(name=topic, partition_indexes=[index])]
        )

        def code(response: Any) -> int:
            (found,) = response.groups
            return int(found.error_code or found.topics[0].partitions[0].error_code)

        response = await self.request_with_retries(
            lambda: self.coordinator(group, GROUP),
            code,
            "OffsetFetch",
            8,
            groups=[requested],
            require_stable=True,
        )
        return max(0, int(response.groups[0].topics[0].partitions[0].committed_offset))
