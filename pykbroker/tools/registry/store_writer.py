"""Write to the schemas topic, so that no ID is assigned twice and no acknowledged write is lost.

Several registries can believe that they are the leader: a former leader may have been paused, and resume in the middle of a
request. So each writer has a *term*, and the partition's leader fences writers of older terms:

1. All writers appear as one idempotent producer with a reserved producer ID (see store_reader.py). The producer epoch is the
   number of the term. A log rejects a batch whose epoch is lower than the highest that it has seen from that producer.
2. A term begins with a NOOP record in the next epoch. After that record, no older term can write. The writer reads up to
   it before it assigns any ID, so it knows everything that was written earlier.
3. Two writers can begin with the same epoch. The log treats the second NOOP as a duplicate of the first and returns the
   first one's offset. The second writer reads another name than its own there, and tries the next epoch.
4. A request is acknowledged when its records have been read back. If another implementation wrote in between, the writer
   checks whether its records took effect, and otherwise decides the request again.
5. If it is unknown whether a write arrived, the term ends. In the next term, the state after its NOOP decides: a schema
   that is there is returned with its ID, and a deletion that is done is acknowledged.

A log forgets a producer a day after its last write (producer.id.expiration.ms). So a term has one connection and ends
with it: brokers close a connection after ten idle minutes (connections.max.idle.ms), and a writer that was paused for
longer finds it closed. The highest epoch is 32767. It is not a term; it only closes the producer ID, and the next ID
starts at epoch 0.

A paused writer of another implementation cannot be fenced in this way. The protection against it is the one that all
registries have: an ID keeps its first schema (see subjects.py).
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from threading import Lock
from typing import Any, NamedTuple

from pykbroker.base.machine.clock import SystemClock
from pykbroker.base.program_log import get_logger
from pykbroker.errors import StartError
from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.connection import BrokerConnection
from pykbroker.tools.client.errors import CommandError, broker_error, error_of
from pykbroker.tools.client.topic_lookup import require_topics
from pykbroker.tools.registry.decisions.commands import Command, Decision
from pykbroker.tools.registry.decisions.decide import decide
from pykbroker.tools.registry.decisions.request_cache import CacheMiss, request_cache, under_write_lock
from pykbroker.tools.registry.election import Election
from pykbroker.tools.registry.errors import (
    RegistryError,
    operation_timeout,
    schema_too_large,
    store_unavailable,
)
from pykbroker.tools.registry.records import NOOP, Key, StoreRecord, serialize_key, serialize_value
from pykbroker.tools.registry.store_reader import WRITER, StoreReader, Term
from pykbroker.tools.registry.subjects import HIGHEST_IDS
from wire.errors import ErrorCode, FrameError
from wire.messages.produce import PartitionProduceData, ProduceRequest, TopicProduceData
from wire.records.record import Record, build_batch

logger = get_logger(__name__)

LAST_EPOCH = 32767
WRITE_TIMEOUT_MS = 15_000
"""How long a write request waits for the write lock, and how long it then retries."""
PRODUCE_TIMEOUT_MS = 10_000
RETRY_BACKOFF_S = 0.05
ELECTION_TIMEOUT_S = 10.0
ATTEMPTS_OUTSIDE_LOCK = 3
MAX_BATCH_BYTES = 500_000
"""The records of one request are split into batches of this size. A single record can be larger."""
TOO_LARGE_ERRORS = (ErrorCode.MESSAGE_TOO_LARGE, ErrorCode.RECORD_LIST_TOO_LARGE)
FENCED_ERRORS = (
    ErrorCode.INVALID_PRODUCER_EPOCH,
    ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER,
    ErrorCode.DUPLICATE_SEQUENCE_NUMBER,
)
"""Another writer has begun this term or a later one."""
ACKS_ALL = -1
PRODUCE_VERSIONS = (3, 12)  # The versions that identify a topic by its name.


class NotLeader(Exception):
    """This registry is not the leader. As far as it knows, the request has changed nothing."""


class TermEnded(Exception):
    """A write failed. `error` is the broker's error, or None if it is unknown whether the write succeeded."""

    def __init__(self, error: ErrorCode | None) -> None:
        super().__init__(error)
        self.error = error


class LeaderConnection(NamedTuple):
    """A term's connection to the partition's leader."""

    connection: BrokerConnection
    produce_version: int


class StoreWriter:
    """Execute write commands one at a time (Confluent's KafkaStore)."""

    def __init__(self, follower: StoreReader, election: Election, connect: Callable[[], Cluster]) -> None:
        self._follower = follower
        self._election = election
        self._connect = connect
        self._clock = SystemClock()
        self._lock = Lock()
        self._leader: LeaderConnection | None = None
        self._term = follower.term
        self._sequence = 0

    def execute(self, command: Command) -> Any:
        """Return the command's result once its records have taken effect. Raise RegistryError or NotLeader."""
        with request_cache():
            for _ in range(ATTEMPTS_OUTSIDE_LOCK - 1):
                with suppress(CacheMiss):
                    return self._attempt(command, is_last=False)
            return self._attempt(command, is_last=True)

    def _attempt(self, command: Command, is_last: bool) -> Any:
        try:
            decide(self._follower.subjects, command)  # Fills the request cache.
        except RegistryError as error:  # The command may be valid by the time this writer has the lock.
            if error.status == 429:
                raise
        if not self._lock.acquire(timeout=WRITE_TIMEOUT_MS / 1000):
            raise operation_timeout("too many writes are waiting")
        try:
            with under_write_lock(is_last):
                return self._execute_locked(command)
        finally:
            self._lock.release()

    def _execute_locked(self, command: Command) -> Any:
        deadline_ms = self._clock.monotonic_ms() + WRITE_TIMEOUT_MS
        decision: Decision | None = None
        reason = "no broker responds"
        while self._clock.monotonic_ms() < deadline_ms:
            self._election.wait(ELECTION_TIMEOUT_S)
            if not self._election.is_leader:
                raise NotLeader
            try:
                self._ensure_term()
                if decision is not None and self._took_effect(decision.changes):
                    return decision.result  # The unacknowledged write did arrive.
                position = self._follower.position
                decision = decide(self._follower.subjects, command)
                changes = decision.changes
                if not changes or self._write(changes) == position or self._took_effect(changes):
                    return decision.result
            except TermEnded as ended:
                self._end_term()
                if ended.error in TOO_LARGE_ERRORS:
                    raise schema_too_large() from None
                if ended.error == ErrorCode.TOPIC_AUTHORIZATION_FAILED:
                    raise store_unavailable(
                        str(broker_error(ended.error, None, f"the topic {self._follower.topic}", "WRITE"))
                    ) from None
                if ended.error in FENCED_ERRORS:
                    self._election.confirm_leader()
                else:
                    self._follower.sleep(RETRY_BACKOFF_S)
                reason = (
                    "the partition's leader did not respond" if ended.error is None else ended.error.meaning
                )
            except StartError as error:
                self._end_term()
                reason = str(error)
                self._follower.sleep(RETRY_BACKOFF_S)
        raise operation_timeout(reason) if decision is not None else store_unavailable(reason)

    def _took_effect(self, changes: Sequence[StoreRecord]) -> bool:
        return all(self._follower.subjects.reflects(change) for change in changes)

    def _write(self, changes: Sequence[StoreRecord]) -> int:
        """Write records and wait until they have been read back. Return the first offset, or raise TermEnded."""
        offsets = []
        for batch in split_into_batches([*self._to_records(changes)]):
            offsets.append(self._produce(batch))
            if not self._follower.wait_until_read(offsets[-1] + len(batch) - 1, WRITE_TIMEOUT_MS / 1000):
                raise TermEnded(None)
        return offsets[0]

    def _to_records(self, changes: Sequence[StoreRecord]) -> Iterator[Record]:
        now_ms = self._clock.now_ms()
        for key, value in changes:
            yield Record(0, now_ms, serialize_key(key), None if value is None else serialize_value(value))
            if value is None:
                for foreign_key in self._follower.subjects.foreign_keys(key):
                    yield Record(0, now_ms, foreign_key, None)

    def _ensure_term(self) -> None:
        """Begin a new term unless the current one's connection is still open. Raise TermEnded or StartError."""
        if self._leader is not None and not self._leader.connection.is_stale:
            return
        self._end_term()
        if not self._follower.wait_ready(WRITE_TIMEOUT_MS / 1000):
            raise CommandError(self._follower.failure or "timed out while loading the topic")
        with self._connect() as cluster:
            self._leader = connect_to_leader(cluster, self._follower.topic)
        name = self._clock.random_bytes(8).hex()
        latest = max(self._follower.term, self._term)
        if latest.epoch >= LAST_EPOCH - 1:
            if latest.epoch < LAST_EPOCH:
                self._begin_term(latest._replace(epoch=LAST_EPOCH, writer=name))
            self._begin_term(Term(latest.producer_id + 1, 0, name))
        else:
            self._begin_term(latest._replace(epoch=latest.epoch + 1, writer=name))
        if self._follower.term != self._term:
            raise TermEnded(ErrorCode.INVALID_PRODUCER_EPOCH)
        if repairs := self._follower.subjects.take_repairs():
            logger.info("Rewriting the metadata and rules of %d records in Confluent's format", len(repairs))
            self._write(repairs)

    def _begin_term(self, term: Term) -> None:
        """Write the NOOP record that fences older terms, and wait until it has been read back."""
        self._term, self._sequence = term, 0
        value = {WRITER: term.writer, HIGHEST_IDS: dict(self._follower.subjects.highest_ids)}
        self._write([StoreRecord(Key(NOOP), value)])

    def _end_term(self) -> None:
        if self._leader is not None:
            self._leader.connection.close()
            self._leader = None

    def close(self) -> None:
        with self._lock:
            self._end_term()

    def _produce(self, records: Sequence[Record]) -> int:
        """Send one batch. Return its base offset, or raise TermEnded."""
        assert self._leader is not None, "a term has begun"
        connection, version = self._leader
        producer_id, epoch, _ = self._term
        batch = build_batch(
            records, producer_id=producer_id, producer_epoch=epoch, base_sequence=self._sequence
        )
        partitions = [PartitionProduceData(index=0, records=batch)]
        topics = [TopicProduceData(name=self._follower.topic, partition_data=partitions)]
        request = ProduceRequest(acks=ACKS_ALL, timeout_ms=PRODUCE_TIMEOUT_MS, topic_data=topics)
        try:
            (response,) = connection.send(version, request).responses[0].partition_responses
        except (OSError, FrameError, ValueError) as error:
            logger.info("The schema registry got no response to a Produce request: %s", error)
            raise TermEnded(None) from None
        if response.error_code:
            raise TermEnded(error_of(response.error_code))
        self._sequence += len(records)
        return response.base_offset


def connect_to_leader(cluster: Cluster, topic_name: str) -> LeaderConnection:
    """Connect to the leader of the topic's partition 0, or raise Failed."""
    (topic,) = require_topics(cluster, [topic_name])
    leader = topic.partitions[0].leader_id
    if leader < 0:
        raise CommandError(f"the topic {topic_name} has no leader")
    version = cluster.negotiated_version(ProduceRequest, PRODUCE_VERSIONS)
    if version is None:
        raise CommandError("the broker supports none of the Produce versions 3 to 12")
    try:
        return LeaderConnection(cluster.connect(cluster.address(leader)), version)
    except (OSError, FrameError) as error:
        raise CommandError(f"cannot connect to the leader of {topic_name}: {error}") from error


def split_into_batches(records: Sequence[Record]) -> Iterator[list[Record]]:
    batch: list[Record] = []
    size = 0
    for record in records:
        length = len(record.key or b"") + len(record.value or b"")
        if batch and size + length > MAX_BATCH_BYTES:
            yield batch
            batch, size = [], 0
        batch.append(record)
        size += length
    yield batch
