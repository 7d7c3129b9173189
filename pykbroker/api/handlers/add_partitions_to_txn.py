"""AddPartitionsToTxn (key 24): add partitions to a transaction, all or none, before the producer writes to them.

Versions: clients send v0 to v3, for one transaction. v3 is flexible. Brokers send v4 and v5 (KIP-890), for several
transactions that each get their own result. With `verify_only`, they check that the partitions are in the transaction
instead of adding them.

Kafka counterpart: TransactionCoordinator.handleAddPartitionsToTransaction.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from functools import partial
from typing import TypeVar

from pykbroker.api.context import Context
from pykbroker.api.dispatching.eager import eager
from pykbroker.api.error_codes import client_code
from pykbroker.api.transactions import map_concurrently, topic_partitions, unknown_partitions
from pykbroker.base.machine.time_slice import TimeSlice
from pykbroker.base.partition_ids import TopicPartition
from pykbroker.core.cluster.topics import is_internal
from pykbroker.core.coordinator_machine import CommandWithResult, Producer
from pykbroker.core.transactions.commands import AddPartitions, VerifyPartitions
from pykbroker.errors import ApiError
from wire.errors import ErrorCode
from wire.messages.add_partitions_to_txn import (
    AddPartitionsToTxnPartitionResult,
    AddPartitionsToTxnRequest,
    AddPartitionsToTxnResponse,
    AddPartitionsToTxnResult,
    AddPartitionsToTxnTopic,
    AddPartitionsToTxnTopicResult,
    AddPartitionsToTxnTransaction,
)

FIRST_BATCHED = 4
TRANSACTION_V2 = 2

Result = TypeVar("Result")
Codes = dict[TopicPartition, ErrorCode]


@eager
async def handle(ctx: Context, request: AddPartitionsToTxnRequest) -> AddPartitionsToTxnResponse:
    if ctx.version >= FIRST_BATCHED:
        return await ctx.run_in_task(handle_batched, ctx, request.transactions)
    command, codes = await ctx.maybe_offload(to_command, ctx, request)
    if codes:
        return await ctx.maybe_offload(build_response, ctx.version, request, codes)
    code = await ctx.call_coordinator(ctx.broker.transactions, command.transactional_id, command)
    return await ctx.maybe_offload(build_response, ctx.version, request, code)


def to_command(ctx: Context, request: AddPartitionsToTxnRequest) -> tuple[AddPartitions, Codes]:
    """Return the command for a client's request, and the partitions' errors if it must not be submitted."""
    partitions = topic_partitions(request.v3_and_below_topics)
    codes = partition_errors(ctx, partitions, from_client=True)
    transactional_id = request.v3_and_below_transactional_id
    if not transactional_id and not codes:
        raise ApiError(ErrorCode.INVALID_REQUEST)
    producer = Producer(request.v3_and_below_producer_id, request.v3_and_below_producer_epoch)
    return AddPartitions(transactional_id, producer, frozenset(partitions)), codes


def build_response(
    version: int, request: AddPartitionsToTxnRequest, result: ErrorCode | Codes
) -> AddPartitionsToTxnResponse:
    """`result` is one error code for all partitions, or one for each."""
    topics = request.v3_and_below_topics
    codes = dict.fromkeys(topic_partitions(topics), result) if isinstance(result, ErrorCode) else result
    return AddPartitionsToTxnResponse(results_by_topic_v3_and_below=topic_results(topics, codes, version))


async def handle_batched(
    ctx: Context, transactions: Sequence[AddPartitionsToTxnTransaction]
) -> AddPartitionsToTxnResponse:
    validated = await ctx.maybe_offload(validate_transactions, ctx, transactions)
    results = await map_concurrently(TimeSlice(ctx.broker.clock), partial(add_or_verify, ctx), validated)
    return await ctx.maybe_offload(build_batched_response, transactions, results)


def build_batched_response(
    transactions: Iterable[AddPartitionsToTxnTransaction], results: Iterable[Codes]
) -> AddPartitionsToTxnResponse:
    return AddPartitionsToTxnResponse(
        results_by_transaction=[
            AddPartitionsToTxnResult(
                transactional_id=each.transactional_id, topic_results=topic_results(each.topics, codes)
            )
            for each, codes in zip(transactions, results, strict=True)
        ]
    )


ValidatedTransaction = tuple[AddPartitionsToTxnTransaction, list[TopicPartition], Codes]
"""A transaction of a batched request, its partitions, and their errors if validation failed."""


def validate_transactions(
    ctx: Context, transactions: Iterable[AddPartitionsToTxnTransaction]
) -> list[ValidatedTransaction]:
    validated = []
    for transaction in transactions:
        partitions = topic_partitions(transaction.topics)
        validated.append((transaction, partitions, partition_errors(ctx, partitions, from_client=False)))
    return validated


async def add_or_verify(ctx: Context, transaction: ValidatedTransaction) -> Codes:
    entry, partitions, codes = transaction
    if codes:
        return codes
    producer = Producer(entry.producer_id, entry.producer_epoch)
    if entry.verify_only:
        verification = VerifyPartitions(entry.transactional_id, producer, tuple(partitions))
        result = await submit(ctx, verification.transactional_id, verification)
        return (
            dict.fromkeys(partitions, result)
            if isinstance(result, ErrorCode)
            else dict(zip(partitions, result, strict=True))
        )
    command = AddPartitions(entry.transactional_id, producer, frozenset(partitions), TRANSACTION_V2)
    return dict.fromkeys(partitions, await submit(ctx, command.transactional_id, command))


async def submit(
    ctx: Context, transactional_id: str, command: CommandWithResult[Result]
) -> Result | ErrorCode:
    if not transactional_id:
        return ErrorCode.INVALID_REQUEST
    try:
        return await ctx.broker.transactions.submit(transactional_id, command)
    except ApiError as error:
        return error.code


def partition_errors(ctx: Context, partitions: list[TopicPartition], from_client: bool) -> Codes:
    """Return an error for every partition if any is unknown, or is internal and named by a client. Otherwise return {}."""
    absent = unknown_partitions(ctx.broker.metadata.image, partitions)
    forbidden = {each for each in partitions if from_client and is_internal(each[0])}
    if not absent and not forbidden:
        return {}
    errors = {}
    for partition in partitions:
        if partition in forbidden:
            errors[partition] = ErrorCode.TOPIC_AUTHORIZATION_FAILED
        elif partition in absent:
            errors[partition] = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
        else:
            errors[partition] = ErrorCode.OPERATION_NOT_ATTEMPTED
    return errors


def topic_results(
    topics: Iterable[AddPartitionsToTxnTopic], codes: Codes, version: int = FIRST_BATCHED
) -> list[AddPartitionsToTxnTopicResult]:
    return [
        AddPartitionsToTxnTopicResult(
            name=topic.name,
            results_by_partition=[
                AddPartitionsToTxnPartitionResult(
                    partition_index=index,
                    partition_error_code=client_code("AddPartitionsToTxn", version, codes[topic.name, index]),
                )
                for index in topic.partitions
            ],
        )
        for topic in topics
    ]


def error_response(
    ctx: Context, request: AddPartitionsToTxnRequest, error: ApiError
) -> AddPartitionsToTxnResponse:
    if ctx.version >= FIRST_BATCHED:
        return AddPartitionsToTxnResponse(error_code=error.code)
    return build_response(ctx.version, request, error.code)
