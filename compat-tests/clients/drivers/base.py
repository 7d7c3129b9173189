"""The interface between scenarios and client libraries.

A driver maps each method to calls of its library, and the library's exceptions to `BrokerError`. `Driver.cannot` lists
the features that the library lacks, with reasons; scenarios that need them are skipped.
"""

from __future__ import annotations

import time
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

from pykbroker_conformance.frame.cases import ClientLimitation

if TYPE_CHECKING:
    from pykbroker_conformance.clients.members import Member

Headers = tuple[tuple[str, bytes | None], ...]


@dataclass(frozen=True, slots=True)
class Message:
    """A record to produce. None leaves the partition or the timestamp to the client."""

    value: bytes | None
    key: bytes | None = None
    partition: int | None = 0
    timestamp_ms: int | None = None
    headers: Headers = ()


@dataclass(frozen=True, slots=True)
class Received:
    """A consumed record."""

    partition: int
    offset: int
    timestamp_ms: int
    key: bytes | None
    value: bytes | None
    headers: Headers = ()


def deadline_in(timeout_s: float) -> Callable[[], bool]:
    """Return a function that returns True once the timeout has passed."""
    end = time.monotonic() + timeout_s
    return lambda: time.monotonic() > end


class BrokerError(Exception):
    """An error from the broker, with Kafka's error code."""

    def __init__(self, code: int, text: str) -> None:
        super().__init__(f"error {code}: {text}")
        self.code = code


class Cannot(ClientLimitation):
    """The library lacks a feature or is unavailable, which skips the scenario."""


class Producer(ABC):
    """An open producer. `send` only queues a message.

    A transactional producer has already sent InitProducerId. `commit` and `abort` wait for queued messages, and
    transaction errors are raised by `commit` at the latest.
    """

    @abstractmethod
    def send(self, topic: str, message: Message) -> None: ...

    @abstractmethod
    def flush(self, timeout_s: float = 20.0) -> list[tuple[int, int]]:
        """Return (partition, offset) of each message sent since the last flush, or raise if one was not acknowledged."""

    @abstractmethod
    def begin(self) -> None:
        """Begin a transaction."""

    @abstractmethod
    def send_offsets(self, group: str, topic: str, offsets: dict[int, int]) -> None:
        """Commit offsets of a group as part of the transaction."""

    @abstractmethod
    def commit(self) -> None: ...

    @abstractmethod
    def abort(self) -> None: ...

    @abstractmethod
    def close(self) -> None: ...

    def __enter__(self) -> Producer:
        return self

    def __exit__(self, *exc: object) -> None:
        self.close()


class Driver(ABC):
    """A client library, connected to one broker."""

    name = ""
    codecs: frozenset[str] = frozenset({"none", "gzip", "snappy", "lz4", "zstd"})
    assignors: frozenset[str] = frozenset()
    cannot: dict[str, str] = {}

    def __init__(self, bootstrap: str) -> None:
        self.bootstrap = bootstrap

    def close(self) -> None:  # noqa: B027 - most drivers keep nothing
        """Release the resources that the driver keeps between calls."""

    def needs(self, *features: str) -> None:
        """Skip the scenario unless the library has these features: keys of `cannot`, `codec NAME` or `assignor NAME`."""
        for feature in features:
            kind, _, name = feature.partition(" ")
            if feature in self.cannot:
                raise Cannot(self.cannot[feature])
            if (kind == "codec" and name not in self.codecs) or (
                kind == "assignor" and name not in self.assignors
            ):
                raise Cannot(f"{self.name} has no {name} {kind}")

    # Producing and reading

    @abstractmethod
    def producer(
        self,
        *,
        acks: str = "all",
        codec: str = "none",
        idempotent: bool = False,
        transactional_id: str | None = None,
        max_bytes: int | None = None,
    ) -> Producer:
        """Open a producer. `acks` is "0", "1" or "all", and `max_bytes` is the client's message size limit."""

    def produce(
        self,
        topic: str,
        messages: Iterable[Message],
        *,
        acks: str = "all",
        codec: str = "none",
        idempotent: bool = False,
        max_bytes: int | None = None,
    ) -> list[tuple[int, int]]:
        """Send the messages and return (partition, offset) of each. With acks=0, the offsets are meaningless."""
        with self.producer(acks=acks, codec=codec, idempotent=idempotent, max_bytes=max_bytes) as producer:
            for message in messages:
                producer.send(topic, message)
            return producer.flush()

    @abstractmethod
    def read(
        self,
        topic: str,
        starts: dict[int, int],
        count: int,
        timeout_s: float = 20.0,
        *,
        partition_bytes: int | None = None,
        committed_only: bool = False,
    ) -> list[Received]:
        """Read from these partitions and offsets until `count` records have arrived or the timeout has passed.

        `partition_bytes` limits a fetch per partition, and 1.5 times that limits the whole fetch.
        """

    @abstractmethod
    def offsets_for_times(self, topic: str, times_ms: dict[int, int]) -> dict[int, int | None]:
        """Return each partition's first offset at or after a time. If there is none, clients return None or the end."""

    @abstractmethod
    def watermarks(self, topic: str, partition: int) -> tuple[int, int]:
        """Return the log start offset and the end offset."""

    # Groups

    @abstractmethod
    def run_member(self, member: Member) -> None:
        """Poll and commit in the member's thread until `member.leaving` is set."""

    @abstractmethod
    def commit(self, group: str, topic: str, offsets: dict[int, int]) -> None: ...

    @abstractmethod
    def committed(self, group: str, topic: str, partitions: Sequence[int]) -> dict[int, int | None]: ...

    # Administration

    @abstractmethod
    def create_topic(
        self, topic: str, partitions: int = 1, configs: dict[str, str] | None = None
    ) -> None: ...

    @abstractmethod
    def delete_topic(self, topic: str) -> None: ...

    @abstractmethod
    def topics(self) -> set[str]: ...

    @abstractmethod
    def partition_count(self, topic: str) -> int:
        """Return the partition count, or raise BrokerError with UNKNOWN_TOPIC_OR_PARTITION."""

    @abstractmethod
    def create_partitions(self, topic: str, total: int) -> None: ...

    @abstractmethod
    def topic_configs(self, topic: str) -> dict[str, str | None]: ...

    @abstractmethod
    def broker_configs(self, broker_id: int) -> dict[str, str | None]: ...

    @abstractmethod
    def alter_topic_config(self, topic: str, name: str, value: str) -> None: ...

    @abstractmethod
    def delete_records(self, topic: str, before: dict[int, int]) -> dict[int, int]:
        """Delete records, and return each partition's new low watermark."""

    @abstractmethod
    def groups(self) -> set[str]: ...

    @abstractmethod
    def describe_group(self, group: str) -> tuple[str, int]:
        """Return the group's state, such as "Stable", and its number of members."""

    @abstractmethod
    def delete_group(self, group: str) -> None: ...

    @abstractmethod
    def broker_ids(self) -> set[int]:
        """Return the broker IDs that the client sees."""
