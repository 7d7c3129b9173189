"""Reads and changes a test broker's topics, groups and records without a client.

These functions run on the broker's event loop and call its services as request handlers do. So they need no connection,
and injected request faults do not affect them.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from functools import partial
from itertools import islice
from typing import TYPE_CHECKING, NamedTuple

import trio

from pykbroker.core.cluster.image import DEFAULT_ENTITY
from pykbroker.core.cluster.topics import TRANSACTION_STATE_TOPIC, is_internal
from pykbroker.core.cluster.znodes import desanitize
from pykbroker.core.controller.config_rules import ConfigAlteration, ConfigResourceType
from pykbroker.core.controller.topic_creation_rules import NewTopic
from pykbroker.errors import ApiError
from pykbroker.log.validate import AppendOrigin
from pykbroker.server.partitions.partition_reads import READ_COMMITTED, READ_UNCOMMITTED, PartitionRead
from pykbroker.testing.supervisor import BrokerDownError, Supervisor
from wire.errors import ErrorCode
from wire.records.batch import iterate_batches
from wire.records.record import Header, Record, build_batch
from wire.records.visible import visible_records

if TYPE_CHECKING:
    from pykbroker.broker import Broker as Server
    from pykbroker.core.groups.commands import GroupDescription
    from pykbroker.core.groups.consumer.commands import ConsumerGroupDescription
    from pykbroker.core.groups.share.commands import ShareGroupDescription
    from pykbroker.core.groups.streams.commands import StreamsGroupDescription
    from pykbroker.server.partitions.partition import Partition

    AnyGroup = GroupDescription | ConsumerGroupDescription | ShareGroupDescription | StreamsGroupDescription

READ_BYTES = 1024 * 1024
POLL_INTERVAL_S = 0.002
MAX_HINT_NAMES = 10
TEMPORARY_CLIENT_TIMEOUT_MS = 60_000  # For members and producers that faults create.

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


class ShareProgress(NamedTuple):
    """A share group's progress in a partition. All offsets before `start` are complete, and so are `done` later records."""

    start: int
    done: int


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


async def topics(server: Server) -> dict[str, Topic]:
    """Return all topics except the internal ones."""
    return {
        name: Topic(name, len(topic.partitions), dict(topic.config))
        for name, topic in sorted(server.metadata.image.topics.items())
        if not is_internal(name)
    }


async def create_topic(server: Server, name: str, partitions: int, config: Mapping[str, str]) -> None:
    (result,) = await server.controller.topics.create([NewTopic(name, partitions, config=dict(config))])
    if isinstance(result, ApiError):
        raise result


async def delete_topic(server: Server, name: str) -> None:
    (error,) = await server.controller.topics.delete([name])
    if error is not None:
        raise error


async def groups(server: Server) -> dict[str, Group]:
    from pykbroker.core.groups.commands import FetchOffsets, ListGroups
    from pykbroker.core.groups.share.commands import ShareGroupDescription

    result = {}
    for listed in await server.groups.submit_to_all(ListGroups()):
        for name in sorted(group.group_id for group in listed):
            described = await describe_group(server, name)
            if described is not None:
                if isinstance(described, ShareGroupDescription):
                    offsets = {
                        topic_partition: each.start
                        for topic_partition, each in (await share_progress(server, name)).items()
                    }
                else:
                    committed = await server.groups.submit(name, FetchOffsets(name, None))
                    offsets = {(each.topic, each.partition): each.offset for each in committed}
                clients = tuple(sorted(member.client_id for member in described.members))
                result[name] = Group(name, described.state, clients, offsets)
    return result


async def describe_group(server: Server, name: str) -> AnyGroup | None:
    """Describe a group of any type, or return None if it does not exist."""
    from pykbroker.core.groups.commands import DescribeGroup
    from pykbroker.core.groups.consumer.commands import DescribeConsumerGroup
    from pykbroker.core.groups.share.commands import DescribeShareGroup
    from pykbroker.core.groups.streams.commands import DescribeStreamsGroup

    if (classic := await server.groups.submit(name, DescribeGroup(name))) is not None:
        return classic
    if (consumer := await server.groups.submit(name, DescribeConsumerGroup(name))) is not None:
        return consumer
    if (sharing := await server.groups.submit(name, DescribeShareGroup(name))) is not None:
        return sharing
    return await server.groups.submit(name, DescribeStreamsGroup(name))


async def share_progress(server: Server, name: str) -> dict[tuple[str, int], ShareProgress]:
    """Return a share group's progress in each partition that it has begun to read."""
    from pykbroker.core.groups.share.commands import ListInitializedPartitions
    from pykbroker.core.share_state.commands import ReadSummary
    from pykbroker.core.share_state.records import ShareKey

    names = server.metadata.image.topic_names
    keys = [
        ShareKey(name, topic_id, index)
        for topic_id, partitions in (
            await server.groups.submit(name, ListInitializedPartitions(name))
        ).items()
        for index in partitions
        if topic_id in names
    ]
    result = {}
    summaries = await server.sharing.persister.submit_all([ReadSummary(key) for key in keys])
    for key, persisted in zip(keys, summaries, strict=True):
        in_memory = server.sharing.manager.get_loaded(key)  # It is more recent than the persisted state.
        progress = (
            ShareProgress(persisted.start_offset, persisted.complete_count)
            if in_memory is None
            else ShareProgress(in_memory.start, in_memory.complete_count)
        )
        if progress.start >= 0:
            result[names[key.topic_id], key.partition] = progress
    return result


async def produce(
    server: Server,
    topic: str,
    values: Sequence[bytes | None],
    key: bytes | None,
    headers: Sequence[Header],
    partition: int,
    timestamp_ms: int | None,
) -> int:
    """Append the values as one batch, creating the topic if necessary, and return the first offset."""
    if is_internal(topic):  # The coordinators would not see such records, or could not parse them.
        raise ApiError(
            ErrorCode.INVALID_TOPIC_EXCEPTION, f"{topic} is internal: only the broker writes to it"
        )
    await server.controller.topic_auto_creation.ensure(topic)
    now_ms = server.clock.now_ms() if timestamp_ms is None else timestamp_ms
    batch = build_batch([Record(0, now_ms, key, value, headers) for value in values])
    target = server.replicas.partition(topic, partition)
    appended = target.append_as_leader(batch, AppendOrigin.CLIENT)
    await target.wait_high_watermark(appended.last_offset + 1)
    return appended.base_offset


def as_bytes(data: Data) -> bytes | None:
    if isinstance(data, str):
        return data.encode()
    if data is None or isinstance(data, bytes | bytearray | memoryview):
        return data if data is None else bytes(data)
    __tracebackhide__ = True
    raise TypeError(
        f"a record takes bytes, str or None, not {type(data).__name__}; serialize it, for example with json.dumps"
    )


def as_headers(headers: Headers) -> tuple[Header, ...]:
    __tracebackhide__ = True
    pairs = [*headers.items()] if isinstance(headers, Mapping) else [*headers]
    if not all(isinstance(pair, tuple | list) and len(pair) == 2 and type(pair[0]) is str for pair in pairs):
        raise TypeError(f'headers must be a dict or pairs such as ("source", "shop"), not {headers!r}')
    return tuple((name, as_bytes(value)) for name, value in pairs)


async def records(server: Server, topic: str, uncommitted: bool) -> list[StoredRecord]:
    """Return the records that a consumer would read, by partition and offset. A missing topic has none."""
    image = server.metadata.image.topics.get(topic)
    result: list[StoredRecord] = []
    for each in () if image is None else image.partitions:
        partition = server.replicas.partition(topic, each.index)
        isolation = READ_UNCOMMITTED if uncommitted else READ_COMMITTED
        result.extend(
            StoredRecord(topic, each.index, offset, timestamp_ms, key, value, tuple(headers))
            for offset, timestamp_ms, key, value, headers in read_all(partition, isolation)
        )
    return result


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
    return visible_records(records_bytes(read), read.aborted)


def records_bytes(read: PartitionRead) -> bytes:
    assert isinstance(read.records, bytes), "no file region was requested"
    return read.records


async def wait_records(
    supervisor: Supervisor, topic: str, count: int, uncommitted: bool
) -> list[StoredRecord]:
    """Return all records of a topic once it has `count`. This survives a broker restart, and the caller sets the
    deadline.
    """
    while True:
        partitions = [each for each in supervisor.server.replicas if each.topic == topic]
        if sum(each.high_watermark - each.log_start_offset for each in partitions) >= count:
            with suppress(BrokerDownError):
                result = await supervisor.call(records, topic, uncommitted)
                if len(result) >= count:
                    return result
        await trio.sleep(POLL_INTERVAL_S)


async def wait_consumed(supervisor: Supervisor, group: str, topic: str) -> None:
    """Wait until the group's lag on the topic is 0. This survives a broker restart, and the caller sets the deadline."""
    while True:
        with suppress(BrokerDownError):
            if await supervisor.call(lag, group, topic) == 0:
                return
        await trio.sleep(POLL_INTERVAL_S)


async def why_not_consumed(server: Server, group: str, topic: str) -> str:
    if topic not in server.metadata.image.topics:
        return f"there is no such topic{existing_names(await topics(server))}"
    if group not in (known := await groups(server)):
        return f"there is no such group{existing_names(known)}"
    return f"{await lag(server, group, topic)} offsets are not committed"


def existing_names(names: Iterable[str]) -> str:
    """Return a hint that lists the existing names, in case of a typo."""
    first = [*islice(names, MAX_HINT_NAMES)]
    return f" (existing: {', '.join(first)})" if first else ""


async def lag(server: Server, group: str, topic: str) -> int | None:
    """Return how many offsets of a topic the group has not committed, or None if the topic or the coordinator is
    missing.

    Offsets that no consumer sees, such as a trailing transaction marker, do not keep the lag above 0.
    """
    from pykbroker.core.groups.commands import FetchOffsets

    partitions = [each for each in server.replicas if each.topic == topic]
    if not partitions:
        return None
    requested = ((topic, tuple(each.index for each in partitions)),)
    try:
        committed = await server.groups.submit(group, FetchOffsets(group, requested))
        done = await share_progress(server, group)
    except ApiError as error:
        if error.code.retriable:
            return None
        raise
    total_lag = 0
    for each, row in zip(partitions, committed, strict=True):
        start, completed_ahead = row.offset, 0
        if (topic, each.index) in done:
            start, completed_ahead = done[topic, each.index]
        left = each.last_stable_offset - max(start, each.log_start_offset) - max(completed_ahead, 0)
        if left > 0 and next(read_all(each, READ_COMMITTED, start), None) is not None:
            total_lag += left
    return total_lag


async def clear(server: Server, initial_configs: Mapping[str, Mapping[str, str]]) -> None:
    """Delete all topics, groups, ACLs and dynamic settings, abort open transactions, and recreate the startup topics.

    Groups disappear with their internal topic. Users and quotas are reset to `initial_configs`, which is keyed by
    entity path. Transactional IDs stay, because running programs may still use them (stale_clients.py).
    """
    image = server.metadata.image
    if TRANSACTION_STATE_TOPIC in image.topics:
        await abort_transactions(server)
    names = [name for name in image.topics if name != TRANSACTION_STATE_TOPIC]
    for error in await server.controller.topics.delete(names):
        if error is not None and error.code != ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
            raise error
    if image.configs != initial_configs:
        await delete_dynamic_configs(server)
        for entity in image.configs.keys() | initial_configs.keys():
            if entity.startswith(("users/", "clients/", "ips/")):
                await server.controller.configs.change(
                    entity, partial(initial_config, initial_configs, entity)
                )
    if server.authorizer is not None and len(server.authorizer.acls):
        from pykbroker.core.security.acls import AclFilter

        await server.authorizer.delete([AclFilter()], server.authorizer.deletion_candidates([AclFilter()]))
    if server.startup_topics:
        await server.controller.topic_auto_creation.create_via_controller(server.startup_topics)


def initial_config(
    initial_configs: Mapping[str, Mapping[str, str]], entity: str, _: Mapping[str, str]
) -> Mapping[str, str]:
    return initial_configs.get(entity, {})


async def abort_transactions(server: Server) -> None:
    from pykbroker.core.transactions.commands import ListTransactions
    from pykbroker.core.transactions.states import IDLE

    for listed in await server.transactions.submit_to_all(ListTransactions()):
        for each in listed:
            if each.state not in IDLE:
                await fence_producer(server, each.transactional_id)


async def fence_producer(server: Server, transactional_id: str) -> None:
    """Fence a producer as a new one with the same transactional ID would."""
    from pykbroker.core.transactions.commands import InitProducerId

    while True:
        result = await server.transactions.submit(
            transactional_id, InitProducerId(transactional_id, TEMPORARY_CLIENT_TIMEOUT_MS)
        )
        if result.error is ErrorCode.NONE:
            return
        if not result.error.retriable:
            raise ApiError(result.error)
        await trio.sleep(0.001)  # The previous producer's transaction is being aborted.


async def delete_dynamic_configs(server: Server) -> None:
    """Delete the dynamic settings of brokers, groups and client metrics."""

    kinds = {
        "brokers": ConfigResourceType.BROKER,
        "groups": ConfigResourceType.GROUP,
        "client-metrics": ConfigResourceType.CLIENT_METRICS,
    }
    result = [entity.partition("/") for entity in server.metadata.image.configs]
    changes = [
        ConfigAlteration(
            kinds[kind], "" if name == DEFAULT_ENTITY else desanitize(name), (), incremental=False
        )
        for kind, _, name in result
        if kind in kinds
    ]
    for error in await server.controller.configs.alter(changes):
        if error is not None:
            raise error
