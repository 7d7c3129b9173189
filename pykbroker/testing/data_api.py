"""The methods that read and change topics, records and groups. `Broker` and `Cluster` both inherit them."""

from __future__ import annotations

import os
from collections.abc import Awaitable, Callable, Mapping
from functools import partial
from types import EllipsisType, TracebackType
from typing import TYPE_CHECKING, Any, Literal, Self, overload

from pykbroker.core.cluster.topics import OFFSETS_TOPIC, TRANSACTION_STATE_TOPIC, is_internal
from pykbroker.errors import ApiError
from pykbroker.testing.arguments import check_type, stringify_settings
from pykbroker.testing.data import contents, group_contents
from pykbroker.testing.data.broker_lookup import DEFAULT_TIMEOUT_S, Node, NotYet, Router
from pykbroker.testing.data.consumer_history import USE_EARLIEST, ConsumerHistory
from pykbroker.testing.data.contents import (
    SCHEMAS_TOPIC,
    Data,
    Group,
    Headers,
    Member,
    StoredRecord,
    Topic,
    existing_names,
)
from pykbroker.testing.data.propagation import wait_until_settled
from pykbroker.testing.data.record_form import RecordForm, partition_of_key
from pykbroker.testing.mistakes import FinalChecks, warn
from wire.errors import ErrorCode

if TYPE_CHECKING:
    from pykbroker.testing.data.decoded import DecodedRecord
    from pykbroker.testing.fault_injection.faults import Faults
    from pykbroker.testing.security import Security
    from pykbroker.tools.registry.values.client import RegistryClient
    from pykbroker.tools.registry.values.exact_json import Json


class DataApi:
    """The base class of `Broker` and `Cluster`. Each method is routed to the responsible broker (data/broker_lookup.py)."""

    faults: Faults
    _router: Router
    _security: Security
    stop: Callable[[], None]

    @property
    def schema_registry_url(self) -> str:
        raise NotImplementedError

    @property
    def has_schema_registry(self) -> bool:
        raise NotImplementedError

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        try:
            if error is None:
                self.warn_of_mistakes()
        finally:
            self.stop()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.__exit__(kind, error, trace)

    def find_mistakes(self) -> list[tuple[str, tuple[str, int]]]:
        """Run the checks that wait for the end of a test. Return each mistake with its file and line.

        :meta private:
        """
        return [mistake for checks in self._final_checks() for mistake in checks.run()]

    def discard_checks(self) -> None:
        """Remove the checks that `find_mistakes` would run.

        :meta private:
        """
        for checks in self._final_checks():
            checks.clear()

    def _final_checks(self) -> list[FinalChecks]:
        injectors = dict.fromkeys((self.faults, *(node.faults for node in self._router.targets())))
        return [each._checks for each in injectors]

    def warn_of_mistakes(self, report: Callable[[str, tuple[str, int]], None] = warn) -> None:
        """Report each result of `find_mistakes`.

        :meta private:
        """
        for message, location in self.find_mistakes():
            report(message, location)

    # --- topics

    @property
    def topics(self) -> dict[str, Topic]:
        """The topics by name, without the internal topics of the broker and its schema registry."""
        targets = self._router.targets()
        if any(each.supervisor.is_up for each in targets):
            found = contents.topics(self._router.image())
        else:
            found = targets[0].call(contents.last_known_topics, targets[0].server)
        if self.has_schema_registry:
            found.pop(SCHEMAS_TOPIC, None)
        return found

    def replicas(self, topic: str, partition: int = 0) -> list[int]:
        """Return the broker IDs of a partition's replicas, the preferred leader first, or raise `ApiError`."""
        __tracebackhide__ = True
        return [*self._router.partition(topic, partition).replicas]

    def isr(self, topic: str, partition: int = 0) -> list[int]:
        """Return the sorted broker IDs of a partition's in-sync replicas, or raise `ApiError`."""
        __tracebackhide__ = True
        return sorted(self._router.partition(topic, partition).isr)

    def create_topic(
        self,
        name: str,
        partitions: int = 1,
        config: Mapping[str, object] | None = None,
        *,
        replication_factor: int = -1,
    ) -> None:
        """Create a topic, and return when every broker knows it. Kafka's errors are raised as `ApiError`.

        Args:
            config: Topic settings by their Kafka names.
            replication_factor: The default is `default.replication.factor`.
        """
        __tracebackhide__ = True
        check_type(int, partitions=partitions, replication_factor=replication_factor)
        settings = stringify_settings(config)
        self._create(contents.create_topic, name, partitions, settings, replication_factor)

    def delete_topic(self, name: str) -> None:
        """Delete a topic and its records. Kafka's errors are raised as `ApiError`."""
        __tracebackhide__ = True
        controller = self._router.retry(self._router.controller)
        topic_id = controller.run(contents.delete_topic, name)
        self.faults._checks.waive(("topic", name))
        self._router.wait_until_known(
            f"that {name} was deleted", lambda image: topic_id not in image.topic_names
        )
        self._complete_races(name)

    def _create(self, create: Callable[..., Awaitable[bytes]], name: str, *arguments: object) -> None:
        """Create a topic on the controller, and wait until every broker shows it."""
        __tracebackhide__ = True
        try:
            controller = self._router.retry(self._router.controller)
            topic_id = controller.run(create, name, *arguments)
        except ApiError as error:
            is_degraded = not all(each.supervisor.is_up for each in self._router.targets())
            if error.code is ErrorCode.INVALID_REPLICATION_FACTOR and is_degraded:
                error.add_note(
                    "A broker that is down counts only if it already has replicas. Create a topic before you kill it."
                )
            raise
        self._router.wait_until_known(f"the topic {name}", lambda image: topic_id in image.topic_names)
        wait_until_settled(self._router.running()[0], name)
        self.faults._checks.waive(("topic", name))
        self._complete_races(name)

    def _complete_races(self, topic: str) -> None:
        for node in self._router.running():
            if node.server.races is not None:
                node.run(contents.complete_races, topic)

    # --- records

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
            partition: The default is 0. For a key in a topic with several partitions, that causes a `KafkaTestWarning`,
                because the application's records with that key may be in another one.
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
            return partition_of_key(partitioner, key, count)
        warn(
            f"produce() writes a key to partition 0 of the {count} in {topic}, where the application's records with that"
            ' key may not be; give partition=, partitioner="crc32" for confluent-kafka, or partitioner="murmur2"'
        )
        return 0

    def _registry_client(self) -> RegistryClient:
        from pykbroker.testing.data.decoded import registry_client  # noqa: PLC0415

        return registry_client(self.schema_registry_url, self._security)

    def load(
        self,
        topic: str,
        path: str | os.PathLike[str],
        *,
        form: Literal["records", "lines", "table"] = "records",
        key_separator: str | None = None,
        key_column: str | None = None,
        partitioner: Literal["murmur2", "crc32"] = "murmur2",
    ) -> int:
        """Append the records of a file, wait until they are committed, and return their number.

        A missing topic is created with the partitions that the file needs. If the file has timestamps in the past, the
        topic gets `retention.ms=-1`, unless it has its own retention. A bad file raises ValueError with its line, and
        Kafka's errors are raised as `ApiError`.

        Args:
            form: "records" is anything that `pykbroker import` reads, such as lines of `{"key": "42", "value": {"id": 42}}`.
                With "lines", each line that is not blank is a value. With "table", each row of a CSV file becomes a
                JSON object.
            key_separator: With "lines": separates the key from the value.
            key_column: With "table": the column that has each record's key.
            partitioner: Chooses the partition of a record that has a key and names no partition, as in `produce`.
        """
        __tracebackhide__ = True
        from pykbroker.testing.data import loading  # noqa: PLC0415
        from pykbroker.tools.client.errors import CommandError  # noqa: PLC0415

        record_form = RecordForm(form, key_separator, key_column, partitioner)
        record_form.check()
        now_ms = self._router.running()[0].server.clock.now_ms()
        try:
            records = loading.read_records(topic, [os.fspath(path)], now_ms, record_form)
            loading.write_records(self, records)
        except CommandError as error:
            raise ValueError(str(error)) from None
        return records.size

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

    # --- groups

    @property
    def groups(self) -> dict[str, Group]:
        """The consumer groups by name, with their members and committed offsets."""
        __tracebackhide__ = True
        self._router.retry(EndedTransactions(self._router, OFFSETS_TOPIC).check_complete)
        return self._router.retry(partial(group_contents.groups, self._router))

    def set_offsets(self, topic: str, group: str, offsets: int | Mapping[int, int]) -> None:
        """Commit offsets for a group that has no members, so that its next consumer starts there.

        A missing group is created. Kafka's errors, such as that for a missing topic, are raised as `ApiError`.

        Args:
            offsets: The offset of the next record to read, for all partitions or by partition.
        """
        __tracebackhide__ = True
        group_contents.set_offsets(self._router, group, topic, offsets)

    def lag(self, topic: str, group: str) -> int:
        """Return how many offsets of a topic a group has not committed. It is 0 when `wait_consumed` would return.

        A group without offsets lags by the whole topic. A missing topic raises `ApiError`.
        """
        __tracebackhide__ = True
        self._router.partition(topic, 0)
        ended = EndedTransactions(self._router, topic)
        ended_commits = EndedTransactions(self._router, OFFSETS_TOPIC)

        def read() -> int:
            ended.check_complete()
            ended_commits.check_complete()
            return group_contents.lag(self._router, group, topic)

        return self._router.retry(read)

    def wait_consumed(self, topic: str, group: str, timeout: float = DEFAULT_TIMEOUT_S) -> None:
        """Wait until a consumer group has committed all records of a topic, or raise TimeoutError with the likely cause."""
        __tracebackhide__ = True
        ended = EndedTransactions(self._router, topic)

        def check() -> None:
            ended.check_complete()
            try:
                lag = group_contents.lag(self._router, group, topic)
            except ApiError as error:
                if error.code.retriable:
                    raise NotYet(str(error)) from None
                raise error from None
            if lag:
                raise NotYet(f"{lag} offsets are not committed")

        def explain(reason: str) -> str:
            if topic not in self._router.image().topics:
                reason = f"there is no such topic{existing_names(self.topics)}"
            else:
                reason = self._missing_group(group) or reason
            cause = ConsumerHistory(self._router, group, topic).likely_cause()
            hint = f". Likely cause: {cause}" if cause else ""
            return f"{reason}: topic {topic}, group {group}, after {timeout:g} s{hint}"

        self._router.wait(check, timeout, explain)
        self.faults._checks.add(
            ("consumed", group, topic), partial(self._explain_nothing_consumed, topic, group)
        )

    def _explain_nothing_consumed(self, topic: str, group: str) -> str | None:
        history = ConsumerHistory(self._router, group, topic)
        if history.has_skipped_everything():
            return f"the group {group} has committed {topic} without reading it: {USE_EARLIEST}"
        are_all_up = all(node.supervisor.is_up for node in self._router.targets())
        if history.has_clients or not are_all_up:
            return None
        if missing := self._missing_group(group):
            return f"wait_consumed() returned only because {topic} was empty; for {group}, {missing}"
        return None

    def assignment(self, group: str) -> list[Member]:
        """Return the members of a group with their current partitions, ordered by client ID. A missing group has none."""
        __tracebackhide__ = True
        found = self._router.retry(partial(group_contents.assignment, self._router, group))
        if found is None:
            return []
        _, members = found
        return members

    def wait_assigned(
        self, group: str, members: int | None = None, timeout: float = DEFAULT_TIMEOUT_S
    ) -> list[Member]:
        """Wait until a group is stable and has partitions, and return its `assignment`, or raise TimeoutError.

        A consumer looks up its starting offset only after that. So with `auto.offset.reset=latest`, it can still miss a
        record that is produced at once.

        Args:
            members: Also wait until the group has exactly this many members.
        """
        __tracebackhide__ = True
        check_type(int, members=members)

        def check() -> list[Member]:
            state, found = group_contents.assignment(self._router, group) or ("Dead", [])
            count = sum(len(each.partitions) for each in found)
            is_assigned = state == "Stable" and count > 0
            has_expected_size = members is None or members == len(found)
            if not (is_assigned and has_expected_size):
                expected = "" if members is None else f" of {members}"
                raise NotYet(f"it is {state}, with {len(found)}{expected} members and {count} partitions")
            return found

        def explain(reason: str) -> str:
            history = ConsumerHistory(self._router, group)
            cause = history.explain_absent_members() or history.explain_no_members()
            hint = f". Likely cause: {cause}" if cause else ""
            return f"{self._missing_group(group) or reason}: group {group}, after {timeout:g} s{hint}"

        return self._router.wait(check, timeout, explain)

    def _missing_group(self, group: str) -> str | None:
        """Return a reason for a timeout if the group is known not to exist."""
        try:
            known = group_contents.groups(self._router)
        except (NotYet, ApiError):
            return None
        return None if group in known else f"there is no such group{existing_names(known)}"


class EndedTransactions:
    """The transactions on a topic that had been committed or aborted at the first check, but lacked their markers.

    Their producers have already moved on, so a result without their records or offsets would be wrong.
    """

    def __init__(self, router: Router, topic: str) -> None:
        self._router = router
        self._topic = topic
        self._ending: set[tuple[str, int]] | None = None

    def check_complete(self) -> None:
        if self._ending is None or self._ending:
            now: set[tuple[str, int]] = set()
            for node, indexes in self._router.leaders(TRANSACTION_STATE_TOPIC).items():
                now |= self._router.ask(node, contents.ending_transactions, indexes, self._topic)
            self._ending = now if self._ending is None else self._ending & now
        if self._ending:
            raise NotYet(f"the transaction of {min(self._ending)[0]} is not complete")
