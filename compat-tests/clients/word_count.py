"""A driver for the exactly-once Kafka Streams word count in programs/java-streams.

Each input word yields one record with its count. Whatever crashes, a read_committed consumer must see 1, 2, 3 and so on
for each word.
"""

from __future__ import annotations

import random
import subprocess
from collections import Counter, defaultdict
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from confluent_kafka import Consumer, IsolationLevel, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic, OffsetSpec

from pykbroker_conformance.clients.drivers.building import command

WORDS_PER_LINE = 5
WORDS = [f"word-{number}" for number in range(40)]
PARTITIONS = 2
POLL_TIMEOUT_S = 90


class WordCount:
    """The application's input and output.

    Attributes:
        expected_counts: How often each word was written.
        of: The counts that were read for each word.
    """

    def __init__(self, bootstrap: str, prefix: str = "", protocol: str = "classic") -> None:
        self._bootstrap, self._prefix, self._protocol = bootstrap, prefix, protocol
        self._rng = random.Random(3)
        self.application = f"{prefix}word-count"
        self.expected_counts: Counter[str] = Counter()
        self.of: defaultdict[str, list[int]] = defaultdict(list)
        self.read = 0
        self._reader: Consumer | None = None

    def make_topics(self) -> None:
        admin = AdminClient({"bootstrap.servers": self._bootstrap})
        topics = [NewTopic(self._prefix + name, PARTITIONS, 1) for name in ("lines", "counts")]
        for created in admin.create_topics(topics).values():
            created.result(30)

    @contextmanager
    def instance(self, state: Path) -> Iterator[subprocess.Popen[bytes]]:
        """Run one instance of the application with this state directory, or raise Unavailable."""
        program = command("java-streams", "WordCount")
        process = subprocess.Popen([*program, self._bootstrap, str(state), self._protocol, self._prefix])
        try:
            yield process
        finally:
            process.kill()
            process.wait()

    def write(self, lines: int) -> None:
        producer = Producer({"bootstrap.servers": self._bootstrap, "enable.idempotence": True})
        for number in range(lines):
            words = self._rng.choices(WORDS, k=WORDS_PER_LINE)
            self.expected_counts.update(words)
            producer.produce(f"{self._prefix}lines", " ".join(words), partition=number % PARTITIONS)
        assert producer.flush(30) == 0

    def has_open_transaction(self) -> bool:
        """Return whether the output topic's last stable offset is below its end offset."""
        admin = AdminClient({"bootstrap.servers": self._bootstrap})
        latest = {each: OffsetSpec.latest() for each in self._partitions()}

        def ends(level: IsolationLevel) -> list[int]:
            found = admin.list_offsets(latest, isolation_level=level)
            return [found[partition].result(30).offset for partition in latest]

        end = ends(IsolationLevel.READ_UNCOMMITTED)
        return any(
            stable < last for stable, last in zip(ends(IsolationLevel.READ_COMMITTED), end, strict=True)
        )

    def write_until_transaction_is_open(self, lines: int) -> None:
        """Write at least this many lines, and continue until a transaction is open."""
        self.write(lines)
        while not self.has_open_transaction():
            self.write(lines // 10)

    def _partitions(self) -> list[TopicPartition]:
        return [TopicPartition(f"{self._prefix}counts", partition, 0) for partition in range(PARTITIONS)]

    def read_until(self, total: int) -> None:
        if self._reader is None:
            settings = {"group.id": f"{self._prefix}reader", "isolation.level": "read_committed"}
            self._reader = Consumer({"bootstrap.servers": self._bootstrap} | settings)
            self._reader.assign(self._partitions())
        while self.read < total:
            message = self._reader.poll(POLL_TIMEOUT_S)
            assert message is not None, f"read only {self.read} of {total} counts"
            if message.error() is None:
                self.of[(message.key() or b"").decode()].append(int(message.value() or b""))
                self.read += 1

    def check(self) -> None:
        """Assert that each count of each word was committed once and in order."""
        self.read_until(self.expected_counts.total())
        assert self.of == {word: list(range(1, count + 1)) for word, count in self.expected_counts.items()}

    def close(self) -> None:
        if self._reader is not None:
            self._reader.close()
