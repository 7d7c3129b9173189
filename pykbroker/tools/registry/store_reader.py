"""Consume the schemas topic from its beginning, and apply each record to `Subjects`.

The counterpart in Confluent's registry is `KafkaStoreReaderThread`. Read requests never wait for this thread, because
`Subjects` can be read at any time. A write request waits here until its own records have been read back.
"""

from __future__ import annotations

from collections.abc import Callable
from threading import Condition
from typing import NamedTuple

from pykbroker.base.machine.clock import SystemClock
from pykbroker.base.machine.daemon_thread import DaemonThread
from pykbroker.base.program_log import get_logger
from pykbroker.errors import StartError
from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.errors import CommandError, NotFound
from pykbroker.tools.client.record_reader import RecordReader
from pykbroker.tools.client.topic_lookup import LATEST, list_offsets, require_topics
from pykbroker.tools.client.topic_requests import topic_exists
from pykbroker.tools.registry.records import NOOP, parse_key, parse_value
from pykbroker.tools.registry.subjects import Subjects
from pykbroker.tools.registry.topic import SchemasTopic, ensure_compacted, try_create_topic
from wire.records.batch import MAGIC_OFFSET, MAGIC_V2, peek_size, read_header
from wire.records.visible import visible_records

logger = get_logger(__name__)

FIRST_PRODUCER_ID = 1 << 62
"""Brokers assign small producer IDs, so the registries can use this one and the following ones (see store_writer.py)."""
PRODUCER_ID_COUNT = 1 << 20
WRITER = "writer"
"""The field of a NOOP record that names the writer whose term begins with that record."""
UNKNOWN_WRITER = "~"
"""Stands for a writer whose NOOP record was removed by compaction. It sorts after every real name."""
RETRY_BACKOFF_S = 0.2
STOP_TIMEOUT_S = 2.0


class Term(NamedTuple):
    """The period in which one registry writes. A later term compares greater. `writer` is unique to the term."""

    producer_id: int
    epoch: int
    writer: str = ""


class StoreReader:
    """The thread that reads the schemas topic.

    Attributes:
        topic: The name of the topic.
        subjects: The state after all records read so far.
        position: The next offset to read.
        term: The latest term seen in the topic.
        failure: Why the topic cannot be read at the moment, or None.
    """

    def __init__(
        self, connect: Callable[[], Cluster], topic: SchemasTopic, new_subjects: Callable[[], Subjects]
    ) -> None:
        self._new_subjects = new_subjects
        self._connect = connect
        self._topic_spec = topic
        self.topic = topic.name
        self._topic_id = b""
        self._progress = Condition()
        self._clock = SystemClock()
        self._is_stopped = False
        self._cluster: Cluster | None = None
        self.failure: str | None = None
        self._has_fatal_error = False
        self._reset()
        self._thread = DaemonThread(target=self._run, name="registry reader")

    def _reset(self) -> None:
        self.subjects = self._new_subjects()
        self.position = 0
        self.end: int | None = None
        self.term = Term(FIRST_PRODUCER_ID, -1)

    def start(self) -> None:
        self._thread.start()

    def stop(self) -> None:
        """Stop reading, and wait for the thread to end."""
        self._is_stopped = True
        with self._progress:
            self._progress.notify_all()
        cluster = self._cluster
        if cluster is not None:
            cluster.abort()
        self._thread.join(STOP_TIMEOUT_S)

    @property
    def is_ready(self) -> bool:
        """Whether the reader has reached the end offset that the topic had when it connected."""
        return self.end is not None and self.position >= self.end

    def wait_ready(self, timeout_s: float) -> bool:
        """Wait until `is_ready`. Unavailable brokers are waited for; a fatal error, such as a missing ACL, is not."""
        return self._wait(lambda: self.is_ready or self._has_fatal_error, timeout_s) and self.is_ready

    def wait_until_read(self, offset: int, timeout_s: float) -> bool:
        """Wait until the record at `offset` has been read."""
        return self._wait(lambda: self.position > offset, timeout_s)

    def sleep(self, seconds: float) -> None:
        """Sleep for `seconds`, or until the next fetch returns."""
        with self._progress:
            self._progress.wait(seconds)

    def _wait(self, predicate: Callable[[], bool], timeout_s: float) -> bool:
        with self._progress:
            return self._progress.wait_for(lambda: predicate() or self._is_stopped, timeout_s) and predicate()

    # The following methods run in the reader thread.

    def _run(self) -> None:
        while not self._is_stopped:
            try:
                with self._connect() as cluster:
                    self._cluster = cluster
                    self._read_topic(cluster)
            except NotFound:
                if self._is_stopped:
                    return
                logger.warning(
                    "Topic %s was deleted; the schema registry starts again with no schemas", self.topic
                )
                self._reset()
            except StartError as error:
                if self.failure is None and not self._is_stopped:
                    logger.warning(
                        "The schema registry cannot read topic %s and keeps trying: %s", self.topic, error
                    )
                self.failure = str(error)
                self._has_fatal_error = isinstance(error, CommandError) and error.is_final
                with self._progress:
                    self._progress.notify_all()
                self.sleep(RETRY_BACKOFF_S)
            except Exception:
                if self._is_stopped:
                    return  # `stop` aborted the connection
                logger.exception(
                    "Unexpected error in the schema registry's reader; reloading topic %s", self.topic
                )
                self._reset()
                self.sleep(RETRY_BACKOFF_S)

    def _read_topic(self, cluster: Cluster) -> None:
        """Create or check the topic, then read it until `stop`.

        Raises:
            CommandError: The topic is missing or has no leader, or a request failed.
        """
        is_new = False
        if not topic_exists(cluster, self.topic):
            self.end, self.failure = 0, None  # read requests need not wait for the topic's creation
            with self._progress:
                self._progress.notify_all()
            is_new = try_create_topic(cluster, self._topic_spec)
        if not is_new:
            ensure_compacted(cluster, self.topic)
        (topic,) = require_topics(cluster, [self.topic])
        end = 0 if is_new else list_offsets(cluster, [topic], LATEST).get((self.topic, 0))
        if end is None:
            raise CommandError(f"the topic {self.topic} has no leader")
        previous_id, self._topic_id = self._topic_id, bytes(topic.topic_id)
        if self.position and (end < self.position or previous_id != self._topic_id):
            logger.warning("Topic %s was recreated or truncated; the schema registry reloads it", self.topic)
            self._reset()
        self.end, self.failure, self._has_fatal_error = end, None, False
        reader = RecordReader(cluster, self.topic, {0: self.position}, ends=None, skips_deleted=True)
        while not self._is_stopped:
            with self._progress:
                self._progress.notify_all()
            for fetched in reader.fetch():
                if fetched.data:
                    self._apply(fetched.data)
                self.position = max(self.position, reader.positions[0])

    def _apply(self, data: bytes) -> None:
        position, end = 0, len(data)
        while (size := peek_size(data, position, end)) is not None and position + size <= end:
            batch = data[position : position + size]
            position += size
            term = batch_term(batch)
            for record in visible_records(batch):
                key, value = parse_key(record.key), parse_value(record.value)
                if key is None or record.offset < self.position:
                    continue
                if key.kind == NOOP and value and term is not None and term > self.term:
                    self.term = term._replace(writer=str(value.get(WRITER)))
                self.subjects.apply(key, value, record.timestamp, record.key or b"")
            if term is not None and term > self.term:  # compaction removed the term's NOOP record
                self.term = term._replace(writer=UNKNOWN_WRITER)


def batch_term(batch: bytes) -> Term | None:
    """Return the term in which a batch was written, or None if a pykbroker registry did not write it."""
    if batch[MAGIC_OFFSET] < MAGIC_V2:
        return None
    header = read_header(batch)
    if not 0 <= header.producer_id - FIRST_PRODUCER_ID < PRODUCER_ID_COUNT:
        return None
    return Term(header.producer_id, header.producer_epoch)
