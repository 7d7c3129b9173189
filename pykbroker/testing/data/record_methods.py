"""The methods of `Broker` and `Cluster` that write and read records."""

from __future__ import annotations

import os
from collections.abc import Callable
from functools import partial
from types import EllipsisType
from typing import TYPE_CHECKING, Any, Literal, overload

from pykbroker.core.cluster.topics import is_internal
from pykbroker.errors import ApiError
from pykbroker.testing.arguments import check_type
from pykbroker.testing.data import contents
from pykbroker.testing.data.broker_lookup import DEFAULT_TIMEOUT_S, Node, NotYet
from pykbroker.testing.data.contents import Data, Headers, StoredRecord, existing_names
from pykbroker.testing.data.ended_transactions import EndedTransactions
from pykbroker.testing.data.topic_methods import TopicMethods
from pykbroker.tools.client.partitioner import partition_for_key
from pykbroker.tools.client.record_files.record_form import RecordForm
from wire.errors import ErrorCode

if TYPE_CHECKING:
    from pykbroker.testing.data.decoded import DecodedRecord
    from pykbroker.tools.registry.values.client import RegistryClient
    from pykbroker.tools.registry.values.exact_json import Json


class RecordMethods(TopicMethods):
    """The part of `DataApi` for records."""

    def produce(
        self,
        topic: str,
        *values: Data | Json,
        value: Data | Json | EllipsisType = ...,
        key: Data | Json = None,
        headers: Headers = (),
        partition: int | None = None,
        partitioner: Literal["murmur2", "crc32"] | None = None,
        timestamp_ms: int | None = None,
        encoded: bool = False,
        schema: str | os.PathLike[str] | None = None,
        key_schema: str | os.PathLike[str] | None = None,
    ) -> int:
        """Append one record per value, wait until they are committed, and return the offset of the first.

        A missing topic is created. Kafka's errors are raised as `ApiError`.

        Args:
            *values: Bytes, strings (encoded as UTF-8) or None. The same types apply to `key` and to header values.
            value: A single value, in place of `values`.
            headers: A mapping, or a sequence of (name, value) pairs.
            partition: The default is 0. If a client writes the same key to another partition, that default causes a
                `KafkaTestWarning` at the end of the test.
            partitioner: Choose the partition by the hash of the key, in place of `partition`. "murmur2" is the default
                of the Java client, kafka-python and aiokafka, and "crc32" that of confluent-kafka and librdkafka.
            timestamp_ms: Milliseconds since the Unix epoch. The default is the broker's current time.
            encoded: The values are JSON values, such as `{"id": 7}`. Encode them with the latest schema of `TOPIC-value`
                in the broker's schema registry, and the key with that of `TOPIC-key` if it exists. A value that does not
                fit raises ValueError.
            schema: Register this .avsc, .json or .proto file for the values. It implies `encoded`.
            key_schema: The same for the key.
        """
        __tracebackhide__ = True
        if not isinstance(value, EllipsisType):
            if values:
                raise TypeError("give either value= or values after the topic")
            values = (value,)
        if not values:
            raise TypeError(
                'no value was given: pass one or more after the topic, as in produce("orders", "a book")'
            )
        check_type(int, partition=partition, timestamp_ms=timestamp_ms)
        if is_internal(topic):  # The coordinators would not see such records, or could not parse them.
            raise ApiError(
                ErrorCode.INVALID_TOPIC_EXCEPTION, f"{topic} is internal: only the broker writes to it"
            )

        if encoded or schema is not None or key_schema is not None:
            from pykbroker.testing.data.encoded import encode_all  # noqa: PLC0415

            source = self._registry_client()
            if encoded or schema is not None:
                values = tuple(encode_all(source, topic, "value", values, schema))
            if key is not None and (key_schema is not None or source.has_subject(f"{topic}-key")):
                (key,) = encode_all(source, topic, "key", [key], key_schema)
        key_bytes = contents.as_bytes(key)
        value_bytes = [*map(contents.as_bytes, values)]
        encoded_headers = contents.as_headers(headers)
        if partitioner is not None:
            contents.check_partitioned(partitioner, key_bytes, partition)

        if topic not in self._router.image().topics:
            self._create(contents.ensure_topic, topic)
        if partition is None or partitioner is not None:
            partition = self._choose_partition(topic, key_bytes, partitioner)
        # The append is never repeated, because a failure could come after the records were written.
        return self._leader(topic, partition).run(
            contents.produce, topic, value_bytes, key_bytes, encoded_headers, partition, timestamp_ms
        )

    def _choose_partition(self, topic: str, key: bytes | None, partitioner: str | None) -> int:
        __tracebackhide__ = True
        count = len(self._router.image().topics[topic].partitions)
        if key is None or count == 1:
            return 0
        if partitioner is not None:
            return partition_for_key(key, count, partitioner)
        self.faults._checks.add_unplaced_key(topic, key)
        return 0

    def _registry_client(self) -> RegistryClient:
        from pykbroker.testing.data.decoded import registry_client  # noqa: PLC0415

        return registry_client(self.schema_registry_url, self._security)

    def load(
        self,
        topic: str,
        path: str | os.PathLike[str],
        *,
        form: Literal["records", "lines", "array", "file", "table"] = "records",
        key_separator: str | None = None,
        key_column: str | None = None,
        partitioner: Literal["murmur2", "crc32"] = "murmur2",
        encoded: bool = False,
        schema: str | os.PathLike[str] | None = None,
        key_schema: str | os.PathLike[str] | None = None,
        reencode: bool = False,
    ) -> int:
        """Append the records of a file, wait until they are committed, and return their number.

        A missing topic is created with the partitions that the file needs. If the file has timestamps in the past, the
        topic gets `retention.ms=-1`, unless it has its own retention. A bad file raises ValueError with its line, and
        Kafka's errors are raised as `ApiError`.

        Args:
            form: "records" is anything that `pykbroker import` reads, such as lines of
                `{"key": "42", "value": {"id": 42}}`. With "lines", each line that is not blank is a value. With "array",
                each element of a JSON array is one, and with "file" the whole file. With "table", each row of a CSV file
                becomes a JSON object.
            key_separator: With "lines": separates the key from the value.
            key_column: With "table" or "array": the column or field that has each record's key.
            partitioner: Chooses the partition of a record that has a key and names no partition, as in `produce`.
            encoded, schema, key_schema: Encode the file's JSON with schemas, as in `produce`. Base64 is stored as it is.
            reencode: Encode `decoded_key` and `decoded_value` of an export, instead of keeping its bytes with the schema
                IDs of another registry. It implies `encoded`.
        """
        __tracebackhide__ = True
        from pykbroker.testing.data import loading  # noqa: PLC0415
        from pykbroker.tools.client.errors import CommandError  # noqa: PLC0415

        record_form = RecordForm(form, key_separator, key_column, partitioner, reencode)
        record_form.check()
        encodes_values = encoded or reencode or schema is not None
        encoders = None
        if encodes_values or key_schema is not None:
            from pykbroker.testing.data.encoded import file_encoders  # noqa: PLC0415

            encoders = file_encoders(self._registry_client(), topic, encodes_values, schema, key_schema)
        try:
            return loading.load_file(self, topic, os.fspath(path), record_form, encoders)
        except CommandError as error:
            raise ValueError(str(error)) from None

    def _leader(self, topic: str, partition: int) -> Node:
        """Wait until a partition has a leader that accepts records, and return it."""
        __tracebackhide__ = True

        def find_leader() -> Node:
            __tracebackhide__ = True
            leader = self._router.leader(topic, partition)
            self._router.ask(leader, contents.check_leader, topic, partition)
            return leader

        return self._router.retry(find_leader)

    @overload
    def records(
        self,
        topic: str,
        count: int | None = None,
        *,
        where: Callable[[Any], object] | None = None,
        uncommitted: bool = False,
        timeout: float = DEFAULT_TIMEOUT_S,
        decoded: Literal[False] = False,
    ) -> list[StoredRecord]: ...
    @overload
    def records(
        self,
        topic: str,
        count: int | None = None,
        *,
        where: Callable[[Any], object] | None = None,
        uncommitted: bool = False,
        timeout: float = DEFAULT_TIMEOUT_S,
        decoded: Literal[True],
    ) -> list[DecodedRecord]: ...
    def records(
        self,
        topic: str,
        count: int | None = None,
        *,
        where: Callable[[Any], object] | None = None,
        uncommitted: bool = False,
        timeout: float = DEFAULT_TIMEOUT_S,
        decoded: bool = False,
    ) -> list[StoredRecord] | list[DecodedRecord]:
        """Return a topic's records as `StoredRecord`, ordered by partition and offset. A missing topic has none.

        If the topic is still missing when the test ends, the test fails with a `KafkaTestWarning`.

        Args:
            count: Wait until the topic has at least this many records. The default is 0, or 1 with `where`.
            where: Count and return only the records for which this function returns true. It gets them as they are returned.
            uncommitted: Include the records of open and aborted transactions.
            decoded: Return `DecodedRecord` instead, using the broker's schema registry.

        Raises:
            TimeoutError: After `timeout` seconds, the topic has fewer than `count` records, or a partition has no leader.
            ValueError: A record cannot be decoded.
        """
        __tracebackhide__ = True
        check_type(int, count=count)
        router = self._router
        ended = EndedTransactions(self._router, topic)
        wanted = int(where is not None) if count is None else count
        source = self._registry_client() if decoded else None

        def select(stored: list[StoredRecord]) -> list[Any]:
            __tracebackhide__ = True
            if source is None:
                return [*filter(where, stored)]
            from pykbroker.testing.data.decoded import decoded_records  # noqa: PLC0415

            return [*filter(where, decoded_records(stored, source))]

        def read() -> list[Any]:
            __tracebackhide__ = True
            ended.check_complete()
            if wanted and self._count_offsets(topic) < wanted:
                raise NotYet
            found = select(self._read(topic, uncommitted))
            if len(found) < wanted:
                raise NotYet
            return found

        def explain(reason: str) -> str:
            if reason:
                return f"{reason} after {timeout:g} s"
            if where is not None and (stored := router.retry(partial(self._read, topic, uncommitted))):
                matching = f"{len(select(stored))} of the {len(stored)} records in {topic} match"
                return f"{matching} after {timeout:g} s, instead of {wanted}"
            return self._explain_too_few_records(topic, wanted, uncommitted, timeout)

        selected = router.wait(read, timeout, explain) if wanted else router.retry(read, timeout)
        topic_exists = any(topic in node.server.metadata.image.topics for node in router.targets())
        if selected or topic_exists:
            self.faults._checks.waive(("topic", topic))
        else:
            self.faults._checks.add(("topic", topic), partial(self._explain_missing_topic, topic))
        return selected

    def _explain_too_few_records(self, topic: str, count: int, uncommitted: bool, timeout: float) -> str:
        router = self._router
        found = len(router.retry(partial(self._read, topic, uncommitted=uncommitted)))
        written = len(router.retry(partial(self._read, topic, uncommitted=True)))
        message = f"{found} of {count} records are in {topic}"
        if topic not in self.topics:
            message += f", which does not exist{existing_names(self.topics)},"
        message += f" after {timeout:g} s"
        if written > found:
            message += f"; {written - found} more belong to open or aborted transactions"
        is_sent = written > 0 or any(node.faults._requests.of("Produce") for node in router.running())
        if not is_sent:
            message += "; no Produce request has arrived, so check that the producer flushes"
        return message

    def _explain_missing_topic(self, topic: str) -> str | None:
        known = {name for each in self._router.targets() for name in each.server.metadata.image.topics}
        if topic in known:
            return None
        existing = existing_names(sorted(name for name in known if not is_internal(name)))
        return f"records() read the topic {topic}, which does not exist{existing}; create it to check that it stays empty"

    def _count_offsets(self, topic: str) -> int:
        leaders = self._router.leaders(topic).items()
        return sum(
            self._router.ask(node, contents.count_offsets, topic, indexes) for node, indexes in leaders
        )

    def _read(self, topic: str, uncommitted: bool) -> list[StoredRecord]:
        found: list[StoredRecord] = []
        for node, indexes in self._router.leaders(topic).items():
            found += self._router.ask(node, contents.records, topic, uncommitted, indexes)
        return sorted(found, key=lambda each: each.partition)
