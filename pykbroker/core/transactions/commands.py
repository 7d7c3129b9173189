"""Commands, results and effects of the transaction coordinator, independent of API versions.

Times are in milliseconds. In a request, `producer` is the ID and epoch that the client claims to have.
"""

from __future__ import annotations

from typing import NamedTuple

from pykbroker.base.partition_ids import TopicPartition
from pykbroker.core.coordinator_machine import Expire, ImageChanged, Producer
from pykbroker.core.transactions.records import Transaction
from wire.errors import ErrorCode

NO_PRODUCER = Producer(-1, -1)


class InitProducerId(NamedTuple):
    """InitProducerId with a transactional ID. `expected` is the client's current ID and epoch, if it sent them (KIP-360)."""

    transactional_id: str
    timeout_ms: int
    expected: Producer | None = None

    def result_type(self) -> ProducerResult: ...


class ProducerResult(NamedTuple):
    error: ErrorCode
    producer: Producer = NO_PRODUCER


class AddPartitions(NamedTuple):
    """AddPartitionsToTxn, AddOffsetsToTxn, or the implicit addition for Produce v12+ (KIP-890).

    Attributes:
        client_version: The client's transaction protocol version, as far as the request reveals it.
    """

    transactional_id: str
    producer: Producer
    partitions: frozenset[TopicPartition]
    client_version: int = 0

    def result_type(self) -> ErrorCode: ...


class VerifyPartitions(NamedTuple):
    """A check that the partitions belong to the ongoing transaction (KIP-890).

    The result is one error code for the whole request, or one for each partition.
    """

    transactional_id: str
    producer: Producer
    partitions: tuple[TopicPartition, ...]

    def result_type(self) -> ErrorCode | list[ErrorCode]: ...


class EndTransaction(NamedTuple):
    """EndTxn. From v5 on `raises_epoch` is set: every commit or abort bumps the producer epoch (KIP-890)."""

    transactional_id: str
    producer: Producer
    committed: bool
    raises_epoch: bool = False

    def result_type(self) -> ProducerResult: ...


class DescribeTransaction(NamedTuple):
    """DescribeTransactions for one transactional ID. The result is None if the ID is unknown."""

    transactional_id: str

    def result_type(self) -> Transaction | None: ...


class ListTransactions(NamedTuple):
    def result_type(self) -> list[Transaction]: ...


# --- effects and their results -----------------------------------------------------------------------------------------


class AllocateProducerId(NamedTuple):
    """An effect that allocates an unused producer ID. It completes with `ProducerIdAllocated`."""

    transactional_id: str


class ProducerIdAllocated(NamedTuple):
    """The result of `AllocateProducerId`. On failure, `producer_id` is -1 and `error` is the reason."""

    transactional_id: str
    producer_id: int
    error: ErrorCode = ErrorCode.NONE


class SendMarkers(NamedTuple):
    """An effect that writes transaction markers, retrying indefinitely. It completes with `MarkersWritten`."""

    transactional_id: str
    producer: Producer
    committed: bool
    partitions: frozenset[TopicPartition]
    client_version: int


class MarkersWritten(NamedTuple):
    transactional_id: str
    producer: Producer


# --- timer commands ----------------------------------------------------------------------------------------------------


class TransactionTimedOut(NamedTuple):
    """The timeout of the transaction that began at `started_ms`. It is ignored if that transaction has ended."""

    transactional_id: str
    producer: Producer
    started_ms: int


class WriteCompletions(NamedTuple):
    """A command that writes the deferred CompleteCommit and CompleteAbort records."""


TransactionCommand = (
    InitProducerId
    | AddPartitions
    | VerifyPartitions
    | EndTransaction
    | DescribeTransaction
    | ListTransactions
    | ImageChanged
    | ProducerIdAllocated
    | MarkersWritten
    | TransactionTimedOut
    | WriteCompletions
    | Expire
)
