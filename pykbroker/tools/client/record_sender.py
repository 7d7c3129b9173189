"""A producer based on librdkafka that tracks every record, so that undelivered ones are reported and set the exit code.

    with RecordSender(cluster, "orders") as sender:
        sender.send(1, OutgoingRecord(b"42", b"a book"))

The send buffer is bounded, so an input pipe blocks while the brokers are down. An invalid or oversized record does not
block later ones. Any other error would affect all records, and ends the command.

A delivery report costs nearly as much as sending the record, so librdkafka reports only failures. A record counts as written
once it has left librdkafka's queue without such a report.
"""

from __future__ import annotations

from collections import defaultdict, deque
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from functools import cached_property, partial
from typing import NamedTuple

from confluent_kafka import KafkaError, KafkaException, Message, Producer

from pykbroker.base.machine.clock import SystemClock
from pykbroker.base.text.words import pluralize
from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.config_requests import TOPIC, describe_configs
from pykbroker.tools.client.errors import CommandError, print_notice
from pykbroker.tools.client.librdkafka import (
    OutageNotifier,
    convert_error,
    create_client,
    librdkafka_settings,
    upgrade_hint,
)
from pykbroker.tools.client.partitioner import LIBRDKAFKA_PARTITIONERS, MURMUR2

DEFAULT_SETTINGS = {
    "partitioner": LIBRDKAFKA_PARTITIONERS[MURMUR2],
    "queue.buffering.max.kbytes": 64 * 1024,
    # Brokers enforce the real limit. A record only has to fit in the buffer.
    "message.max.bytes": 60 * 1024 * 1024,
}
BATCH_BYTES = 500_000
# confluent-kafka continues a long `flush` after a fatal error, and a callback can then clear that exception.
POLL_TIMEOUT_S = 0.1
ABORT_FLUSH_TIMEOUT_MS = 5000  # for buffered records after Ctrl-C
PURGE_TIMEOUT_MS = 5000  # for the delivery reports of discarded records, which normally come at once
STALL_NOTICE_MS = 5000  # after which a notice says that the broker accepts no records
MAX_REPORTED_FAILURES = 10
ANY_PARTITION = -1
SAME_BATCH_AS_INVALID = getattr(KafkaError, "_INVALID_DIFFERENT_RECORD", None)
"""The error of a valid record that was rejected with its batch. Before 2.4, librdkafka reports INVALID_RECORD instead."""

RECORD_ERRORS = (
    KafkaError.MSG_SIZE_TOO_LARGE,
    KafkaError.INVALID_MSG,
    KafkaError.INVALID_MSG_SIZE,
    KafkaError.INVALID_RECORD,
    KafkaError.INVALID_TIMESTAMP,
)
"""Errors that concern one record, after which others can still succeed."""


class OutgoingRecord(NamedTuple):
    """A record to send. librdkafka requires header names to be valid Unicode, and truncates them at a zero byte."""

    key: bytes | None
    value: bytes | None
    headers: Sequence[tuple[str, bytes | None]] = ()


SentRecord = tuple[int, OutgoingRecord, int]
"""A record with its number and its partition."""


class ValueBlock:
    """Records that differ only in their values, by which a failed one is found. Equal ones count as failing in order."""

    def __init__(self, first_number: int, key: bytes | None, values: Sequence[bytes], partition: int) -> None:
        self._first_number = first_number
        self._key = key
        self._values = values
        self._partition = partition
        self._excluded: set[int] = set()

    @cached_property
    def _numbers(self) -> dict[bytes, deque[int]]:
        numbers: dict[bytes, deque[int]] = defaultdict(deque)
        for number, value in enumerate(self._values, self._first_number):
            numbers[value].append(number)
        return numbers

    def exclude(self, number: int) -> None:
        """Never return this record, which is sent by itself."""
        self._excluded.add(number)

    def take(self, value: bytes) -> SentRecord:
        """Return the first record with this value that has not been returned yet."""
        number = self._numbers[value].popleft()
        while number in self._excluded:
            number = self._numbers[value].popleft()
        return number, OutgoingRecord(self._key, value), self._partition


class RecordSender:
    """A context manager that sends records, and waits on exit until each is acknowledged or has failed.

    Attributes:
        written: The number of acknowledged records. It can lag while others are pending.
        rejected: The number of failed records.
    """

    def __init__(
        self, cluster: Cluster, topic: str, overrides: Mapping[str, str] = {}, unit: str = "line"
    ) -> None:
        """`overrides` are producer settings under Kafka's names. `unit` is what messages call one input."""
        self.rejected = 0
        self.written = 0
        # The records that librdkafka has taken, without those that it has reported as failed
        self._queued = 0
        self._topic, self._unit = topic, unit
        self.outages = OutageNotifier("Unsent records are kept until one is back.")
        self._clock = SystemClock()
        self._last_progress_ms = self._clock.monotonic_ms()  # when a record was last acknowledged
        self._has_reported_stall = False
        self._failure: CommandError | None = None
        self._to_resend: deque[SentRecord] = deque()
        configured = {**cluster.client.values, **overrides}
        # Idempotence prevents duplicates after a disconnect, but requires acks=all and retries.
        is_idempotent = configured.get("acks", "all") in ("all", "-1") and configured.get("retries") != "0"
        defaults = {
            **DEFAULT_SETTINGS,
            "enable.idempotence": is_idempotent,
            "batch.size": batch_bytes(cluster, topic),
        }
        settings = librdkafka_settings(cluster, defaults, overrides)
        self._producer = create_client(
            Producer, settings | {"error_cb": self.outages.on_error, "delivery.report.only.error": True}
        )

    def send(self, number: int, record: OutgoingRecord, partition: int = ANY_PARTITION) -> None:
        """Queue a record, blocking while the buffer is full. Raise CommandError if an earlier one failed fatally."""
        key, value, headers = record
        on_delivery = partial(self._on_delivery, (number, record, partition))
        while True:
            self._raise_if_failed()
            header_list = list(headers) or None
            self._queued += 1  # This comes first, because Ctrl-C takes effect as a call returns.
            try:
                self._producer.produce(self._topic, value, key, partition, on_delivery, headers=header_list)
                return
            except BufferError:
                self._queued -= 1
                self._wait(self._producer.poll, POLL_TIMEOUT_S)
                self._check_progress()
            except KafkaException as error:
                self._queued -= 1
                return self._on_failure(number, error.args[0])

    def send_values(
        self, first_number: int, key: bytes | None, values: Sequence[bytes], partition: int
    ) -> None:
        """Call `send` for consecutively numbered records without headers, but faster, because they share one callback."""
        self._raise_if_failed()
        produce = self._producer.produce
        topic = self._topic
        block = ValueBlock(first_number, key, values, partition)
        on_failure = partial(self._on_block_failure, block)
        for number, value in enumerate(values, first_number):
            self._queued += 1
            try:
                produce(topic, value, key, partition, on_failure)
            except (BufferError, KafkaException):
                self._queued -= 1
                block.exclude(number)
                self.send(number, OutgoingRecord(key, value), partition)  # It waits, or reports the error.

    def _on_block_failure(self, block: ValueBlock, error: KafkaError, message: Message) -> None:
        self._queued -= 1
        self._handle_report(block.take(message.value() or b""), error)

    def _on_delivery(self, sent: SentRecord, error: KafkaError, _message: object) -> None:
        self._queued -= 1
        self._handle_report(sent, error)

    def _handle_report(self, sent: SentRecord, error: KafkaError) -> None:
        if error.code() == SAME_BATCH_AS_INVALID:
            self._to_resend.append(sent)
        else:
            number, _, _ = sent
            self._on_failure(number, error)

    def poll(self) -> None:
        """Handle delivery reports, and resend the valid records of rejected batches."""
        self._wait(self._producer.poll, 0)
        self._raise_if_failed()
        while self._to_resend:
            self.send(*self._to_resend.popleft())

    def flush(self) -> None:
        """Wait until every record is acknowledged or has failed."""
        self._last_progress_ms = self._clock.monotonic_ms()
        while self._wait(self._producer.flush, POLL_TIMEOUT_S) or self._to_resend:
            self.poll()
            self._check_progress()
        self._raise_if_failed()

    def _wait(self, method: Callable[[float], int], timeout_s: float) -> int:
        """Call the producer's `poll` or `flush`, and remember a fatal error for `_raise_if_failed`."""
        try:
            return method(timeout_s)
        except (KafkaException, SystemError) as raised:
            # If confluent-kafka runs a callback while its exception is pending, Python wraps that in a SystemError.
            cause: BaseException | None = raised
            while isinstance(cause, SystemError):
                cause = cause.__cause__
            if not isinstance(cause, KafkaException):
                raise
            self._failure = self._convert(cause.args[0], f"cannot write to {self._topic}")
            return 0
        finally:
            self._count_written()

    def _count_written(self) -> None:
        # The producer's length also includes unhandled events, so this is exact only once it is 0.
        written = self._queued - len(self._producer)
        if written > self.written:
            self.written = written
            self._last_progress_ms = self._clock.monotonic_ms()
            self.outages.end()

    def _convert(self, error: KafkaError, subject: str) -> CommandError:
        """Convert an error. InitProducerId reports a missing WRITE permission as CLUSTER_AUTHORIZATION_FAILED."""
        if error.code() in (KafkaError.CLUSTER_AUTHORIZATION_FAILED, KafkaError.TOPIC_AUTHORIZATION_FAILED):
            fix = f"`pykbroker acl allow USER write --topic {self._topic}` grants it"
            return CommandError(
                f"{subject}: the user needs the WRITE permission on the topic ({error.name()}); {fix}"
            )
        return convert_error(error, subject)

    def _check_progress(self) -> None:
        """Report a stall once. librdkafka retries silently if a disk is full or too few replicas are in sync."""
        is_stalled = self._clock.monotonic_ms() - self._last_progress_ms > STALL_NOTICE_MS
        if is_stalled and not self._has_reported_stall and not self.outages.is_down:
            self._has_reported_stall = True
            print_notice(
                f"The broker is reachable but has accepted no record for {STALL_NOTICE_MS // 1000} s; retrying."
                " Its log shows the cause, such as a full disk or too few in-sync replicas."
            )

    def _on_failure(self, number: int, error: KafkaError) -> None:
        self.rejected += 1
        failure = self._convert(error, f"{self._unit} {number} was not written")
        if error.code() not in RECORD_ERRORS:
            self._failure = self._failure or failure
        elif self.rejected <= MAX_REPORTED_FAILURES:
            print_notice(str(failure))
            if (
                self.rejected == 1
                and SAME_BATCH_AS_INVALID is None
                and error.code() == KafkaError.INVALID_RECORD
            ):
                print_notice(upgrade_hint("Resending the valid records of a rejected batch", (2, 4)))

    def _raise_if_failed(self) -> None:
        if self._failure is not None:
            raise self._failure

    def __enter__(self) -> RecordSender:
        return self

    def __exit__(self, _kind: object, error: BaseException | None, _trace: object) -> None:
        """Raise CommandError if a record was not written."""
        if error is None:
            try:
                self.flush()
            except BaseException:
                self._abort()
                raise
            self._close()
            if self.rejected:
                raise CommandError(
                    f"{pluralize(self.rejected, 'record')} not written, and {self.written} written"
                )
        else:
            self._abort()

    def _abort(self) -> None:
        """Flush briefly and report how many records were written, so that the user can avoid writing them twice."""
        deadline_ms = self._clock.monotonic_ms() + ABORT_FLUSH_TIMEOUT_MS
        while (
            self._failure is None
            and self._wait(self._producer.flush, POLL_TIMEOUT_S)
            and self._clock.monotonic_ms() < deadline_ms
        ):
            pass

        unreported = self._purge()
        lost = unreported + len(self._to_resend) + self.rejected
        if self.written or lost:
            rest = f", and {lost} not written" if lost else ""
            print_notice(f"Stopped: {pluralize(self.written, 'record')} written to {self._topic}{rest}")

        if not unreported:
            self._close()

    def _purge(self) -> int:
        """Fail the undelivered records, and handle their delivery reports. Return the number that are still pending.

        A pending report refers to this sender from within librdkafka, where the garbage collector cannot see it. The
        producer would then keep reconnecting until the process ends, and auto-create its topic on a later broker.
        """
        self._producer.purge()
        deadline_ms = self._clock.monotonic_ms() + PURGE_TIMEOUT_MS
        while (pending := len(self._producer)) and self._clock.monotonic_ms() < deadline_ms:
            self._wait(self._producer.poll, POLL_TIMEOUT_S)
        return pending

    def _close(self) -> None:
        """Stop the producer's threads. This would wait for any pending record, without a timeout."""
        # Older releases of confluent-kafka stop them only when the producer is garbage-collected.
        if hasattr(self._producer, "close"):
            # Every record has its result by now, so a late fatal error changes nothing.
            with suppress(KafkaException, SystemError):
                self._producer.close()


def batch_bytes(cluster: Cluster, topic: str) -> int:
    """Return a batch size within the topic's max.message.bytes, because a broker rejects a batch as a whole."""
    try:
        max_bytes = next(
            each.value for each in describe_configs(cluster, TOPIC, topic) if each.name == "max.message.bytes"
        )
    except (CommandError, StopIteration):  # A producer may lack the DescribeConfigs permission.
        return BATCH_BYTES
    return max(min(int(max_bytes or 0), BATCH_BYTES), 1)
