"""The `kafka` fixture: the client through which a case talks to the broker.

`request` routes a request to its leader, coordinator or controller. It sends the API under test in the check's version, and
other APIs in the highest version that both sides support. All generated names are unique, so cases neither interfere
nor need to clean up.

In a cluster, each case has a home broker. It leads all the case's partitions, so that one request can cover several,
and receives the requests that any broker can handle. Likewise, the case's groups share one coordinator and its
transactional IDs another.
"""

from __future__ import annotations

from typing import Any

from pykbroker_conformance.frame.brokers import COORDINATOR_NOT_READY, Brokers, Topic, eventually
from pykbroker_conformance.frame.cases import NotSupported
from pykbroker_conformance.frame.names import unique_name
from pykbroker_conformance.frame.records import batch, records_in
from pykbroker_conformance.frame.report.results import NO_TOPIC
from pykbroker_conformance.frame.routing import GROUP, TRANSACTION
from pykbroker_conformance.frame.security import AuthenticationFailed
from pykbroker_conformance.frame.setup_steps import setup_step
from wire.errors import ErrorCode
from wire.messages.create_topics import (
    CreatableReplicaAssignment,
    CreatableTopic,
    CreatableTopicConfig,
    CreateTopicsRequest,
)
from wire.messages.describe_transactions import DescribeTransactionsRequest
from wire.messages.fetch import FetchPartition, FetchRequest, FetchTopic
from wire.messages.list_offsets import ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic
from wire.messages.metadata import MetadataRequestTopic
from wire.messages.offset_fetch import OffsetFetchRequest, OffsetFetchRequestGroup
from wire.messages.produce import PartitionProduceData, ProduceRequest, TopicProduceData
from wire.records.record import Record

NO_ID = bytes(16)
CREATION_TIMEOUT_S = 20  # A new broker creates its internal topics during the first cases.

# Special timestamps of ListOffsets.
LATEST = -1
EARLIEST = -2


class Kafka(Brokers):
    """A client that creates topics, groups and records for one case."""

    # --- resources

    def name(self, what: str = "case") -> str:
        """Return a name that is unique across cases, workers and runs."""
        return unique_name(what)

    @setup_step("create a topic")
    def topic(
        self, partitions: int = 1, *, replicas: int = 1, name: str | None = None, **configs: Any
    ) -> Topic:
        """Create a topic and wait for its leaders. In `configs`, `max_message_bytes` stands for max.message.bytes.

        Without CreateTopics, a topic with default settings is auto-created through Metadata.
        """
        try:
            return self._topic(name or self.name("topic"), partitions, replicas, configs)
        except AuthenticationFailed:
            raise
        except (AssertionError, ValueError) as error:
            raise AssertionError(f"{NO_TOPIC}: {error}") from error

    def _topic(self, name: str, partitions: int, replicas: int, configs: dict[str, Any]) -> Topic:
        if not self.announces(CreateTopicsRequest):
            if configs or replicas > 1:
                raise NotSupported("the broker does not advertise CreateTopics")
            self._metadata([MetadataRequestTopic(name=name)], create=True)
            return self.wait_for_leaders(name, partitions)
        settings = [
            CreatableTopicConfig(name=key.replace("_", "."), value=str(value))
            for key, value in configs.items()
        ]
        creation = CreatableTopic(
            name=name, num_partitions=partitions, replication_factor=replicas, configs=settings
        )
        if len(self.nodes) > 1:
            creation.num_partitions = creation.replication_factor = -1
            creation.assignments = self._home_assignments(partitions, replicas)
        # With ZooKeeper, Kafka responds only when every partition has a leader.
        timeout_s = CREATION_TIMEOUT_S + partitions // 10
        request = CreateTopicsRequest(topics=[creation], timeout_ms=timeout_s * 1000)
        version = self.broker_info.version(CreateTopicsRequest)
        (created,) = self.request(request, version, timeout_s=timeout_s + 5).topics
        assert created.error_code == 0, (
            f"CreateTopics of {name}: {ErrorCode(created.error_code)!r} {created.error_message}"
        )
        self.broker_info.register_topic(name, bytes(created.topic_id))
        return self.wait_for_leaders(name, partitions)

    def _home_assignments(self, partitions: int, replicas: int) -> list[Any]:
        nodes = sorted(self.nodes)
        first = nodes.index(self.home)
        chosen = (nodes[first:] + nodes[:first])[:replicas]
        return [
            CreatableReplicaAssignment(partition_index=index, broker_ids=chosen)
            for index in range(partitions)
        ]

    def wait_for_leaders(self, name: str, partitions: int) -> Topic:
        """Wait until every broker knows the topic's leaders and these accept requests."""
        topic_id = NO_ID
        for node in self.nodes:

            def ready_topic(node: int = node) -> Any:
                rows = self._metadata([MetadataRequestTopic(name=name)], to=node).topics
                if len(rows) != 1:
                    raise ValueError(f"Metadata returned {len(rows)} topics instead of 1")
                (row,) = rows
                if bytes(row.topic_id) in self.broker_info.deleted_topic_ids:
                    raise AssertionError("Metadata returns the ID of the deleted topic for the new one")
                has_partitions = row.error_code == 0 and len(row.partitions) >= partitions
                has_leaders = all(state.leader_id >= 0 and state.error_code == 0 for state in row.partitions)
                return row if has_partitions and has_leaders else None

            row = eventually(ready_topic)
            topic_id = row.topic_id
        self.broker_info.topic_ids[name] = bytes(topic_id)
        if self.broker_info.assigns_topic_ids is None:
            self.broker_info.assigns_topic_ids = topic_id != NO_ID
        if self.announces(ListOffsetsRequest):
            for index in range(partitions):
                eventually(lambda index=index: self._offset(name, index, LATEST).error_code == 0)
        return Topic(name, bytes(topic_id), partitions)

    def group(self, *, ready: bool = True) -> str:
        """Return a new group ID. With `ready`, wait until its coordinator has loaded."""
        group = self._coordinated("group", GROUP) if ready else self.name("group")
        self.broker_info.groups.append(group)
        if ready:
            self.wait_coordinator(group)
        return group

    def _coordinated(self, prefix: str, kind: int) -> str:
        """Return a new name that has the same coordinator as the case's other keys of this type."""

        def candidate() -> str | None:
            name = self.name(prefix)
            node = self.coordinator(name, kind)
            common_node = self._common_coordinators.setdefault(kind, node)
            return name if node == common_node else None

        return eventually(candidate, every_s=0)

    @setup_step("wait for a group coordinator")
    def wait_coordinator(self, group: str) -> None:
        """Wait until the group's coordinator has loaded.

        The probe is an OffsetFetch, because Kafka responds to a Heartbeat while it is still loading.
        """
        self.coordinator(group, GROUP)
        if not self.announces(OffsetFetchRequest):
            return
        version = self.broker_info.version(OffsetFetchRequest)
        requested = OffsetFetchRequestGroup(group_id=group, topics=[])
        request = OffsetFetchRequest(group_id=group, topics=[], groups=[requested])

        def code() -> int:
            response = self.request(request, version)
            return int((response.groups[0] if version >= 8 else response).error_code)

        eventually(lambda: code() not in COORDINATOR_NOT_READY)

    @setup_step("wait for a transaction coordinator")
    def transactional_id(self, *, ready: bool = True) -> str:
        """Return a new transactional ID. With `ready`, wait until its coordinator has loaded."""
        if not ready:
            return self.name("txn")
        key = self._coordinated("txn", TRANSACTION)
        if self.announces(DescribeTransactionsRequest):
            request = DescribeTransactionsRequest(transactional_ids=[key])
            eventually(
                lambda: self.request(request).transaction_states[0].error_code not in COORDINATOR_NOT_READY
            )
        return key

    # --- records

    def produce(
        self,
        topic: Topic,
        *values: bytes | Record | None,
        partition: int = 0,
        records: bytes | None = None,
        acks: int = -1,
        transactional_id: str | None = None,
        version: int | None = None,
        **options: Any,
    ) -> Any:
        """Produce one batch and return the partition's response, without checking its error code.

        `values` and `options` go to `batch`. Pass `records` to send prepared bytes instead.
        """
        data = batch(*values, **options) if records is None else records
        request = produce_request(topic, data, partition, acks=acks, transactional_id=transactional_id)
        (topic_response,) = self.request(request, version).responses
        (result,) = topic_response.partition_responses
        return result

    def fetch(
        self, topic: Topic, offset: int = 0, *, partition: int = 0, version: int | None = None, **options: Any
    ) -> Any:
        """Send a `fetch_request` and return the partition's response, without checking its error code."""
        response = self.request(fetch_request(topic, offset, partition, **options), version)
        assert response.error_code == 0, f"Fetch: {ErrorCode(response.error_code)!r}"
        (found,) = response.responses
        (result,) = found.partitions
        return result

    def records(self, topic: Topic, offset: int = 0, *, partition: int = 0, **options: Any) -> list[Record]:
        """Fetch all records from `offset` to the end of the partition."""
        found: list[Record] = []
        while True:
            version = self.broker_info.version(FetchRequest)
            result = self.fetch(topic, offset, partition=partition, version=version, **options)
            assert result.error_code == 0, f"Fetch: {ErrorCode(result.error_code)!r}"
            batch_records = [
                record for record in records_in(result.records, control=True) if record.offset >= offset
            ]
            if not batch_records:
                return found
            found += [record for record in records_in(result.records) if record.offset >= offset]
            offset = batch_records[-1].offset + 1

    def offset(self, topic: Topic, timestamp: int = LATEST, partition: int = 0) -> int:
        """Return the offset that ListOffsets gives for LATEST, EARLIEST or a time in milliseconds."""
        row = self._offset(topic.name, partition, timestamp)
        assert row.error_code == 0, f"ListOffsets: {ErrorCode(row.error_code)!r}"
        return int(row.offset)

    def _offset(self, name: str, partition: int, timestamp: int) -> Any:
        requested = ListOffsetsPartition(partition_index=partition, timestamp=timestamp)
        request = ListOffsetsRequest(
            replica_id=-1, topics=[ListOffsetsTopic(name=name, partitions=[requested])]
        )
        (row,) = self.request(request, self.broker_info.version(ListOffsetsRequest)).topics
        return row.partitions[0]


def produce_request(
    topic: Topic,
    records: bytes | None,
    partition: int = 0,
    *,
    acks: int = -1,
    transactional_id: str | None = None,
) -> Any:
    data = PartitionProduceData(index=partition, records=records)
    row = TopicProduceData(name=topic.name, topic_id=topic.id, partition_data=[data])
    return ProduceRequest(transactional_id=transactional_id, acks=acks, timeout_ms=10_000, topic_data=[row])


def fetch_request(
    topic: Topic,
    offset: int = 0,
    partition: int = 0,
    *,
    max_wait_ms: int = 0,
    min_bytes: int = 1,
    max_bytes: int = 1 << 20,
    partition_max_bytes: int = 1 << 20,
    isolation_level: int = 0,
    **options: Any,
) -> Any:
    """Build a sessionless Fetch for one partition. `options` are further fields of FetchPartition."""
    requested = FetchPartition(
        partition=partition, fetch_offset=offset, partition_max_bytes=partition_max_bytes, **options
    )
    return FetchRequest(
        max_wait_ms=max_wait_ms,
        min_bytes=min_bytes,
        max_bytes=max_bytes,
        isolation_level=isolation_level,
        topics=[FetchTopic(topic=topic.name, topic_id=topic.id, partitions=[requested])],
    )
