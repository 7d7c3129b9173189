"""Sends records by librdkafka, and keeps account of each: what no broker took is told, and makes the exit code.

    with RecordSender(cluster, "orders") as sender:
        sender.send(1, Outgoing(b"42", b"a book"))

What waits to be sent is bounded, so that a pipe waits as well while the broker is away. A record that is refused for what it
is does not hold up those behind it. After any other failure nothing more would get through, and it ends there.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Mapping, Sequence
from typing import NamedTuple

from confluent_kafka import KafkaError, KafkaException, Producer

from pykbroker.client.cluster import Cluster
from pykbroker.client.failure import Failed, note
from pykbroker.client.librdkafka import Outage, failure_of, made, settings_for_library, upgrade_hint
from pykbroker.machine.clock import SystemClock
from pykbroker.text.words import counted

USUAL = {
    "partitioner": "murmur2_random",  # a key goes where Kafka's own clients look for it
    "queue.buffering.max.kbytes": 64 * 1024,
    "message.max.bytes": 60 * 1024 * 1024,  # brokers judge what is too large, but it has to fit in here
}
BATCH_BYTES = 500_000
LOOK_S = 0.5
LAST_CHANCE_MS = 5000  # for what waits when somebody presses Ctrl-C
SILENT_MS = 5000  # before somebody is told that a broker answers, and takes nothing
MOST_TOLD = 10
ANY_PARTITION = -1
SAME_BATCH_AS_INVALID = getattr(KafkaError, "_INVALID_DIFFERENT_RECORD", None)
"""The error of a valid record that was rejected with its batch. Before 2.4, librdkafka reports INVALID_RECORD instead."""

FOR_WHAT_IT_IS = (
    KafkaError.MSG_SIZE_TOO_LARGE,
    KafkaError.INVALID_MSG,
    KafkaError.INVALID_MSG_SIZE,
    KafkaError.INVALID_RECORD,
    KafkaError.INVALID_TIMESTAMP,
)
"""Another record may well get through."""


class Outgoing(NamedTuple):
    """Names of headers have to be Unicode, and end at a zero byte: librdkafka does not take others."""

    key: bytes | None
    value: bytes | None
    headers: Sequence[tuple[str, bytes | None]] = ()


class RecordSender:
    """written: how many records brokers have taken. refused: how many they have not.

    A context manager, which waits at its end until all are written or refused.
    """

    def __init__(self, cluster: Cluster, topic: str, own: Mapping[str, str] = {}, unit: str = "line") -> None:
        """own: settings of a producer, by Kafka's names. unit: what `number` counts."""
        self.written = self.refused = 0
        self._topic, self._unit = topic, unit
        self._outage = Outage("What was not written waits until one does.")
        self._clock = SystemClock()
        self._moved_ms = self._clock.monotonic_ms()  # when a record was taken, or nothing waited
        self._is_stuck = False
        self._failure: Failed | None = None
        self._again: deque[tuple[int, Outgoing, int]] = deque()
        given = {**cluster.client.values, **own}
        # An idempotent producer doubles nothing after a broken connection; it wants to hear from all in-sync replicas.
        is_idempotent = given.get("acks", "all") in ("all", "-1") and given.get("retries") != "0"
        defaults = {**USUAL, "enable.idempotence": is_idempotent, "batch.size": batch_bytes(cluster, topic)}
        settings = settings_for_library(cluster, defaults, own)
        self._producer = made(Producer, settings | {"error_cb": self._outage.on_error})

    def send(self, number: int, record: Outgoing, partition: int = ANY_PARTITION) -> None:
        """Waits where brokers take no more now. Raises: Failed, where an earlier one has ended it all."""

        def delivered(error: KafkaError | None, _: object) -> None:
            if error is None:
                self.written += 1
                self._moved_ms = self._clock.monotonic_ms()
                if self._outage.is_on:
                    self._outage.end()
            elif error.code() == SAME_BATCH_AS_INVALID:
                self._again.append((number, record, partition))  # another one in its batch was refused
            else:
                self._refuse(number, error)

        while True:
            self._require_sense()
            try:
                key, value, headers = record
                self._producer.produce(
                    self._topic, value, key, partition, delivered, headers=list(headers) or None
                )
                return
            except BufferError:
                self._producer.poll(LOOK_S)
                self._look_whether_it_moves()
            except KafkaException as error:
                return self._refuse(number, error.args[0])

    def serve(self) -> None:
        """Hears what became of records that were sent."""
        self._producer.poll(0)
        self._require_sense()
        while self._again:
            self.send(*self._again.popleft())

    def finish(self) -> None:
        """Until all are written or refused."""
        self._moved_ms = self._clock.monotonic_ms()
        while self._producer.flush(LOOK_S) or self._again:
            self.serve()
            self._look_whether_it_moves()
        self._require_sense()

    def _look_whether_it_moves(self) -> None:
        """librdkafka asks again and again where a disk is full or too few replicas are in sync, and does not say so."""
        is_silent = self._clock.monotonic_ms() - self._moved_ms > SILENT_MS
        if is_silent and not self._is_stuck and not self._outage.is_on:
            self._is_stuck = True
            note(
                f"The broker answers, and has taken no record for {SILENT_MS // 1000} s: it is asked again. Its log says"
                " why: a full disk, or too few replicas in sync."
            )

    def _refuse(self, number: int, error: KafkaError) -> None:
        self.refused += 1
        failure = failure_of(error, f"{self._unit} {number} was not written")
        if error.code() not in FOR_WHAT_IT_IS:
            self._failure = self._failure or failure
        elif self.refused <= MOST_TOLD:
            note(str(failure))
            if (
                self.refused == 1
                and SAME_BATCH_AS_INVALID is None
                and error.code() == KafkaError.INVALID_RECORD
            ):
                note(upgrade_hint("Resending the valid records of a rejected batch", (2, 4)))

    def _require_sense(self) -> None:
        if self._failure is not None:
            raise self._failure

    def __enter__(self) -> RecordSender:
        return self

    def __exit__(self, _kind: object, error: BaseException | None, _trace: object) -> None:
        """Raises: Failed, if something was not written."""
        if error is None:
            try:
                self.finish()
            except BaseException:
                self._give_up()
                raise
            if self.refused:
                raise Failed(f"{counted(self.refused, 'record')} not written, and {self.written} written")
        else:
            self._give_up()

    def _give_up(self) -> None:
        """Whoever is interrupted has to know how far it came, so as not to write the same again."""
        until_ms = self._clock.monotonic_ms() + LAST_CHANCE_MS
        while (
            self._failure is None and self._producer.flush(LOOK_S) and self._clock.monotonic_ms() < until_ms
        ):
            pass
        lost = len(self._producer) + len(self._again) + self.refused
        self._producer.purge()
        if self.written or lost:
            rest = f", and {lost} not" if lost else ""
            note(f"{counted(self.written, 'record')} written to {self._topic} before that{rest}")


def batch_bytes(cluster: Cluster, topic: str) -> int:
    """No more than the topic takes at once: a broker refuses a batch as a whole."""
    from pykbroker.client.config_requests import TOPIC, configs_of

    try:
        most = next(
            each.value for each in configs_of(cluster, TOPIC, topic) if each.name == "max.message.bytes"
        )
    except (Failed, StopIteration):  # whoever may write need not be allowed to see the settings
        return BATCH_BYTES
    return max(min(int(most or 0), BATCH_BYTES), 1)
