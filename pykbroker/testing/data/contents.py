"""Reads and changes a test broker's topics and records without a client.

These functions run on the broker's event loop and call its services as request handlers do. So they need no connection,
and injected request faults do not affect them.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from itertools import islice
from typing import TYPE_CHECKING, NamedTuple

import trio

from pykbroker.core.cluster.image import ClusterImage
from pykbroker.core.cluster.topics import is_internal
from pykbroker.core.controller.topic_creation_rules import NewTopic
from pykbroker.core.transactions.commands import InitProducerId, ListTransactions
from pykbroker.core.transactions.states import DECIDED, IDLE
from pykbroker.errors import ApiError
from pykbroker.log.batches.validate import AppendOrigin
from pykbroker.server.partitions.partition_reads import READ_COMMITTED, READ_UNCOMMITTED, PartitionRead
from pykbroker.tools.client.record_files.record_form import check_partitioner
from wire.errors import ErrorCode
from wire.records.batch import iterate_batches
from wire.records.compression import MAX_LIMIT
from wire.records.record import Header, Record, build_batch
from wire.records.visible import visible_records

if TYPE_CHECKING:
    from pykbroker.assembly.broker import Broker as Server
    from pykbroker.server.partitions.partition import Partition

SCHEMAS_TOPIC = "_schemas"
READ_BYTES = 1024 * 1024
POLL_INTERVAL_S = 0.002
MAX_HINT_NAMES = 10
TEMPORARY_CLIENT_TIMEOUT_MS = 60_000  # For the producers that faults create.

Data = str | bytes | None  # Strings are encoded as UTF-8.
Headers = Mapping[str, Data] | Iterable[tuple[str, Data]]


class Topic(NamedTuple):
    """A topic, as returned by `Broker.topics`.

    Attributes:
        name: The topic's name.
        partitions: The number of partitions.
        config: The settings that are set on the topic itself.
    """

    name: str
    partitions: int
    config: Mapping[str, str]


class Group(NamedTuple):
    """A consumer group, as returned by `Broker.groups`.

    Attributes:
        name: The group ID.
        state: Kafka's name of the state, such as "Stable" or "Empty".
        members: The client IDs of the members.
        offsets: The committed offsets by (topic, partition). For a share group, the start offsets of the partitions
            that it has begun to read.
    """

    name: str
    state: str
    members: tuple[str, ...]
    offsets: Mapping[tuple[str, int], int]


class Member(NamedTuple):
    """A member of a group, as returned by `Broker.assignment`.

    Attributes:
        client_id, member_id: The member's IDs.
        partitions: Its assigned (topic, partition) pairs, in order. For a streams group, the input partitions
            of its active tasks.
    """

    client_id: str
    member_id: str
    partitions: tuple[tuple[str, int], ...]


class StoredRecord(NamedTuple):
    """A record, as returned by `Broker.records`.

    Attributes:
        topic, partition, offset: The record's position.
        timestamp_ms: Milliseconds since the Unix epoch.
        key, value: Bytes, or None for null.
        headers: A tuple of (name, value) pairs.
    """

    topic: str
    partition: int
    offset: int
    timestamp_ms: int
    key: bytes | None
    value: bytes | None
    headers: tuple[Header, ...]


def topics(image: ClusterImage) -> dict[str, Topic]:
    """Return all topics except the internal ones."""
    return {
        name: Topic(name, len(topic.partitions), dict(topic.config))
        for name, topic in sorted(image.topics.items())
        if not is_internal(name)
    }


async def last_known_topics(server: Server) -> dict[str, Topic]:
    return topics(server.metadata.image)


async def create_topic(
    server: Server, name: str, partitions: int, config: Mapping[str, str], replication_factor: int = -1
) -> bytes:
    """Create a topic on the controller, and return its ID."""
    topic = NewTopic(name, partitions, replication_factor, config=dict(config))
    (result,) = await server.controller.topics.create([topic])
    if isinstance(result, ApiError):
        raise result
    return result.topic_id


async def ensure_topic(server: Server, name: str) -> bytes:
    """Create a topic with its defaults if it is missing, and return its ID."""
    return (await server.controller.topic_auto_creation.ensure(name)).topic_id


async def delete_topic(server: Server, name: str) -> bytes | None:
    """Delete a topic on the controller, and return the ID that it had."""
    topic = server.metadata.image.topics.get(name)
    (error,) = await server.controller.topics.delete([name])
    if error is not None:
        raise error
    return None if topic is None else topic.topic_id


async def complete_races(server: Server, topic: str) -> None:
    assert server.races is not None
    server.races.complete_topic(topic)


def led_partition(server: Server, topic: str, index: int) -> Partition:
    """Return a partition that this broker leads and whose committed records it knows, or raise ApiError."""
    partition = server.replicas.partition(topic, index)
    partition.check_leader()
    if not partition.knows_committed_end:
        raise ApiError(
            ErrorCode.OFFSET_NOT_AVAILABLE, f"the new leader of {partition} does not know what is committed"
        )
    return partition


async def wait_flushed(partition: Partition) -> None:
    """Wait for the flush that commits the log's records, because a producer with `acks=1` has its response before that."""
    if not partition.flush_rule.is_explicit:  # With that setting, the producer has waited itself.
        with suppress(OSError):  # A disk fault is active, so the records are not committed.
            await partition.wait_flushed(partition.log_end_offset)


async def check_leader(server: Server, topic: str, index: int) -> None:
    server.replicas.partition(topic, index).check_leader()


async def produce(
    server: Server,
    topic: str,
    values: Sequence[bytes | None],
    key: bytes | None,
    headers: Sequence[Header],
    index: int,
    timestamp_ms: int | None,
) -> int:
    """Append a record for each value, and return the first offset."""
    now_ms = server.clock.now_ms() if timestamp_ms is None else timestamp_ms
    return await append(server, topic, index, [Record(0, now_ms, key, value, headers) for value in values])


async def append(server: Server, topic: str, index: int, new_records: Sequence[Record]) -> int:
    """Append the records in as many batches as the topic's size limit needs, and return the first offset."""
    target = server.replicas.partition(topic, index)
    limit = min(target.settings.max_message_bytes, target.settings.segment_bytes)
    batches = [*build_batches(new_records, limit)]
    oversized = [each for each in batches if len(each) > limit]
    if oversized and len(batches) > 1:  # The log would reject it only after it has appended the earlier ones.
        raise ApiError(
            ErrorCode.MESSAGE_TOO_LARGE,
            f"one record needs {len(oversized[0])} bytes, but the topic's limit is {limit}",
        )
    target.check_min_insync_replicas()
    appended = [target.append_as_leader(each, AppendOrigin.CLIENT) for each in batches]
    await target.wait_high_watermark(appended[-1].last_offset + 1)
    return appended[0].base_offset


def build_batches(records: Sequence[Record], limit: int) -> Iterator[bytes]:
    """Yield batches of at most `limit` bytes. Only a batch with a single record can be larger."""
    batch = build_batch(records)
    if len(batch) <= limit or len(records) == 1:
        yield batch
        return
    # The records may differ in size, so each part gets half of those that fit on average.
    fitting_count = len(records) * limit // len(batch)
    step = max(fitting_count // 2, 1)
    for start in range(0, len(records), step):
        yield from build_batches(records[start : start + step], limit)


def check_partitioned(partitioner: str, key: bytes | None, partition: int | None) -> None:
    """Raise ValueError unless a partitioner can choose the partition of a record."""
    __tracebackhide__ = True
    check_partitioner(partitioner)
    if partition:
        raise ValueError("give either partition or partitioner")
    if key is None or (not key and partitioner == "crc32"):  # Clients choose any partition for these.
        raise ValueError(f"the partitioner {partitioner} needs a key")


def as_bytes(data: Data) -> bytes | None:
    if isinstance(data, str):
        return data.encode()
    if data is None:
        return None
    if isinstance(data, bytes | bytearray | memoryview):
        return bytes(data)
    __tracebackhide__ = True
    hint = ", or pass several values as *values" if isinstance(data, list | tuple | Iterator) else ""
    raise TypeError(
        f"a record takes bytes, str or None, not {type(data).__name__}; serialize it, for example with json.dumps{hint}"
    )


def as_headers(headers: Headers) -> tuple[Header, ...]:
    __tracebackhide__ = True
    pairs = [*headers.items()] if isinstance(headers, Mapping) else [*headers]
    if not all(isinstance(pair, tuple | list) and len(pair) == 2 and type(pair[0]) is str for pair in pairs):
        raise TypeError(f'headers must be a dict or pairs such as ("source", "shop"), not {headers!r}')
    return tuple((name, as_bytes(value)) for name, value in pairs)


async def count_offsets(server: Server, topic: str, indexes: Iterable[int]) -> int:
    """Return an upper bound for the number of records in these partitions, without reading them."""
    partitions = (led_partition(server, topic, index) for index in indexes)
    return sum(each.high_watermark - each.log_start_offset for each in partitions)


async def records(
    server: Server, topic: str, uncommitted: bool, indexes: Iterable[int] | None = None
) -> list[StoredRecord]:
    """Return the records that a consumer would read from these partitions, by default from all that the topic has."""
    if indexes is None:
        image = server.metadata.image.topics.get(topic)
        indexes = range(0 if image is None else len(image.partitions))
    isolation = READ_UNCOMMITTED if uncommitted else READ_COMMITTED
    found = []
    for index in indexes:
        await wait_flushed(server.replicas.partition(topic, index))
        partition = led_partition(server, topic, index)
        for offset, timestamp_ms, key, value, headers in read_all(partition, isolation):
            found.append(StoredRecord(topic, index, offset, timestamp_ms, key, value, tuple(headers)))
    return found


def read_all(partition: Partition, isolation: int, offset: int = 0) -> Iterator[Record]:
    """Yield the records from `offset` on."""
    offset = max(offset, partition.log_start_offset)
    while True:
        read = partition.read(offset, READ_BYTES, isolation)
        if not read.records:
            return
        for record in visible(read):
            if record.offset >= offset:
                yield record
        for _, header in iterate_batches(records_bytes(read)):
            offset = header.next_offset


def visible(read: PartitionRead) -> Iterator[Record]:
    """Yield a read's records without control records and aborted transactions."""
    return visible_records(records_bytes(read), read.aborted, MAX_LIMIT)


def records_bytes(read: PartitionRead) -> bytes:
    assert isinstance(read.records, bytes), "no file region was requested"
    return read.records


async def ending_transactions(server: Server, indexes: Iterable[int], topic: str) -> set[tuple[str, int]]:
    """Return the ID and start time of each transaction on a topic that is decided but not complete."""
    found: set[tuple[str, int]] = set()
    for index in indexes:
        pending = server.transactions.shard_at(index).post(ListTransactions())
        transactions = pending.result if pending.is_done else await pending.wait()
        for transaction in transactions:
            if transaction.state in DECIDED and any(name == topic for name, _ in transaction.partitions):
                found.add((transaction.transactional_id, transaction.started_ms))
    return found


def existing_names(names: Iterable[str]) -> str:
    """Return a hint that lists the existing names, in case of a typo."""
    first = [*islice(names, MAX_HINT_NAMES)]
    return f" (existing: {', '.join(first)})" if first else ""


async def reset_races(server: Server) -> None:
    """Complete all changes and forget the hits, as after a startup."""
    if server.races is not None:
        server.races.pause()
        server.races.pending.hits.clear()
        server.races.resume()


async def abort_transactions(server: Server) -> list[str]:
    """Abort the open transactions, and return their transactional IDs."""
    listed = await server.transactions.submit_to_all(ListTransactions())
    names = [each.transactional_id for part in listed for each in part if each.state not in IDLE]
    for name in names:
        await fence_producer(server, name)
    return names


async def abort_as_coordinator(server: Server, indexes: Iterable[int]) -> None:
    """Abort the open transactions, or raise ApiError unless this broker coordinates these partitions."""
    for index in indexes:
        server.transactions.shard_at(index)
    await abort_transactions(server)


async def fence_producer(server: Server, transactional_id: str) -> None:
    """Fence a producer as a new one with the same transactional ID would."""
    while True:
        result = await server.transactions.submit(
            transactional_id, InitProducerId(transactional_id, TEMPORARY_CLIENT_TIMEOUT_MS)
        )
        if result.error is ErrorCode.NONE:
            return
        if not result.error.retriable:
            raise ApiError(result.error)
        await trio.sleep(0.001)  # The previous producer's transaction is being aborted.
