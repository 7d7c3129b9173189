from __future__ import annotations

from collections.abc import Sequence

from pykbroker.base.machine.clock import SystemClock
from pykbroker.base.partition_ids import TopicPartition
from pykbroker.cli.common.client_options import CLUSTER, Cluster
from pykbroker.cli.common.options import argument, option
from pykbroker.cli.common.tables import print_lines
from pykbroker.cli.kafka_scripts.script import script
from pykbroker.tools.client.cluster import TRANSACTION
from pykbroker.tools.client.errors import CommandError
from pykbroker.tools.client.topic_lookup import (
    all_topics,
    await_leaders,
    partitions_by_key,
    require_topics,
    with_partitions,
)
from pykbroker.tools.client.transaction_requests import (
    abort_transaction,
    all_transactions,
    describe_producers,
    force_terminate,
    get_transaction,
)

ACTIONS = ("list", "describe", "describe-producers", "abort", "find-hanging", "forceTerminateTransaction")
MS_PER_MINUTE = 60_000


START_OFFSET_FIELD = "current_txn_start_offset"
PRODUCER_COLUMNS = {
    "ProducerId": "producer_id",
    "ProducerEpoch": "producer_epoch",
    "LatestCoordinatorEpoch": "coordinator_epoch",
    "LastSequence": "last_sequence",
    "LastTimestamp": "last_timestamp",
    "CurrentTransactionStartOffset": START_OFFSET_FIELD,
}
"""The columns of describe-producers, with the field of DescribeProducers that each shows."""


@script(
    "pykbroker kafka-transactions list",
    "pykbroker kafka-transactions describe --transactional-id shop",
    "pykbroker kafka-transactions find-hanging --topic orders",
    "pykbroker kafka-transactions abort --topic orders --partition 0 --start-offset 7",
)
def kafka_transactions(
    action: str = argument(choices=ACTIONS),
    name: str | None = option("--transactional-id ID", only_for="describe"),
    id_to_terminate: str | None = option(
        "--transactionalId ID",
        "forceTerminateTransaction: the transactional ID whose transaction to abort.",
        only_for="forceTerminateTransaction",
    ),
    pattern: str | None = option(
        "--transactional-id-pattern REGEX", "list: only transactional IDs that match.", only_for="list"
    ),
    topic: str | None = option("NAME", only_for="describe-producers abort find-hanging"),
    partition: int | None = option("N", minimum=0, only_for="describe-producers abort find-hanging"),
    node: int | None = option(
        "--broker-id N",
        "The broker to query. [each partition's leader]",
        minimum=0,
        only_for="describe-producers find-hanging",
    ),
    duration_filter: int | None = option(
        "MS", "list: only transactions that have been open for longer.", only_for="list"
    ),
    minutes: int = option(
        "--max-transaction-timeout MINUTES",
        "find-hanging: only transactions whose last write is older.",
        shown_default=15,
        only_for="find-hanging",
    ),
    start_offset: int | None = option("N", "abort: the transaction's first offset.", only_for="abort"),
    producer_id: int | None = option(
        "N",
        "abort: use this with --producer-epoch and --coordinator-epoch instead of --start-offset.",
        only_for="abort",
    ),
    producer_epoch: int | None = option("N", only_for="abort"),
    coordinator_epoch: int | None = option("N", only_for="abort"),
    cluster: Cluster = CLUSTER,
) -> None:
    """List, describe and abort transactions."""
    if action == "list":
        print_transactions(cluster, duration_filter, pattern)
    elif action == "forceTerminateTransaction":
        if id_to_terminate is None:
            raise CommandError("forceTerminateTransaction needs --transactionalId ID")
        force_terminate(cluster, id_to_terminate)
    elif action == "describe":
        if name is None:
            raise CommandError("describe needs --transactional-id ID")
        describe_transaction(cluster, name)
    elif action == "find-hanging":
        if topic is None and node is None:
            raise CommandError("find-hanging needs --topic NAME or --broker-id N")
        if partition is not None and topic is None:
            raise CommandError("The --partition argument requires --topic to be provided")
        print_hanging(cluster, topic, partition, node, minutes)
    else:
        if topic is None or partition is None:
            raise CommandError(f"{action} needs --topic NAME and --partition N")
        topic_partition = topic, partition
        if action == "describe-producers":
            print_producers(cluster, topic_partition, node)
        elif start_offset is not None:
            abort_at(cluster, topic_partition, start_offset)
        elif producer_id is not None and producer_epoch is not None and coordinator_epoch is not None:
            abort_transaction(
                cluster,
                topic_partition,
                leader_of(cluster, topic_partition),
                producer_id,
                producer_epoch,
                coordinator_epoch,
            )
        else:
            raise CommandError(
                "abort needs --start-offset N, or --producer-id, --producer-epoch and --coordinator-epoch"
            )


def print_table(headings: Sequence[str], rows: Sequence[Sequence[object]]) -> None:
    lines = [headings, *(["None" if cell is None else str(cell) for cell in row] for row in rows)]
    widths = [max(map(len, column)) for column in zip(*lines, strict=True)]
    for line in lines:
        print_lines("\t".join(cell.ljust(width) for cell, width in zip(line, widths, strict=True)))


def print_transactions(cluster: Cluster, longer_than_ms: int | None, pattern: str | None) -> None:
    min_version = 2 if pattern is not None else 0 if longer_than_ms is None else 1
    duration_ms = -1 if longer_than_ms is None else longer_than_ms
    transactions = all_transactions(
        cluster, min_version, duration_filter=duration_ms, transactional_id_pattern=pattern
    )
    rows = [
        (each.transactional_id, node, each.producer_id, each.transaction_state) for node, each in transactions
    ]
    print_table(["TransactionalId", "Coordinator", "ProducerId", "TransactionState"], rows)


def describe_transaction(cluster: Cluster, name: str) -> None:
    transaction = get_transaction(cluster, name)
    start_ms = transaction.transaction_start_time_ms if transaction.transaction_start_time_ms > 0 else None
    row = {
        "CoordinatorId": cluster.coordinator(name, TRANSACTION),
        "TransactionalId": name,
        "ProducerId": transaction.producer_id,
        "ProducerEpoch": transaction.producer_epoch,
        "TransactionState": transaction.transaction_state,
        "TransactionTimeoutMs": transaction.transaction_timeout_ms,
        "CurrentTransactionStartTimeMs": start_ms,
        "TransactionDurationMs": None if start_ms is None else SystemClock().now_ms() - start_ms,
        "TopicPartitions": ",".join(
            f"{topic.topic}-{number}" for topic in transaction.topics for number in topic.partitions
        ),
    }
    print_table([*row], [[*row.values()]])


def leader_of(cluster: Cluster, topic_partition: TopicPartition) -> int:
    name, number = topic_partition
    (topic,) = require_topics(cluster, [name])
    (awaited,) = await_leaders(cluster, [with_partitions(topic, [number])])
    partitions = [*topic.partitions, *awaited.partitions]
    leaders = {each.partition_index: each.leader_id for each in partitions if each.leader_id >= 0}
    if number not in leaders:
        raise CommandError(
            f"partition {name}-{number} does not exist or has no leader; available partitions: {sorted(leaders)}"
        )
    return leaders[number]


def print_producers(cluster: Cluster, topic_partition: TopicPartition, node: int | None) -> None:
    if node is None:
        leader_of(cluster, topic_partition)  # It rejects an unknown partition.
    producers = describe_producers(cluster, [topic_partition], node)
    rows = [
        [
            number if number >= 0 or field != START_OFFSET_FIELD else None
            for field in PRODUCER_COLUMNS.values()
            for number in [getattr(each, field)]
        ]
        for _, each in producers
    ]
    print_table([*PRODUCER_COLUMNS], rows)


def abort_at(cluster: Cluster, topic_partition: TopicPartition, offset: int) -> None:
    """Abort the open transaction that starts at `offset`."""
    leader = leader_of(cluster, topic_partition)
    for _, each in describe_producers(cluster, [topic_partition]):
        if each.current_txn_start_offset == offset:
            epochs = each.producer_epoch, max(each.coordinator_epoch, 0)
            return abort_transaction(cluster, topic_partition, leader, each.producer_id, *epochs)
    name, number = topic_partition
    raise CommandError(
        f"Could not find any open transactions starting at offset {offset} on partition {name}-{number}"
    )


def print_hanging(
    cluster: Cluster, topic: str | None, partition: int | None, node: int | None, minutes: int
) -> None:
    """Print the open transactions whose last write is older than `minutes` and that no coordinator knows."""
    now_ms = SystemClock().now_ms()
    partitions = []
    topics = all_topics(cluster) if topic is None else require_topics(cluster, [topic])
    for topic_partition, part in partitions_by_key(topics).items():
        is_available = part.leader_id >= 0 and (node is None or node in part.replica_nodes)
        if is_available and partition in (None, topic_partition[1]):
            partitions.append(topic_partition)
    known = open_transaction_partitions(cluster)
    rows = [
        (
            *topic_partition,
            each.producer_id,
            each.producer_epoch,
            each.coordinator_epoch,
            each.current_txn_start_offset,
            each.last_timestamp,
            (now_ms - each.last_timestamp) // MS_PER_MINUTE,
        )
        for topic_partition, each in describe_producers(cluster, partitions, node)
        if each.current_txn_start_offset >= 0
        and now_ms - each.last_timestamp > minutes * MS_PER_MINUTE
        and (each.producer_id, topic_partition) not in known
    ]
    headings = ["Topic", "Partition", "ProducerId", "ProducerEpoch", "CoordinatorEpoch", "StartOffset"]
    print_table([*headings, "LastTimestamp", "Duration(min)"], rows)


def open_transaction_partitions(cluster: Cluster) -> set[tuple[int, TopicPartition]]:
    """Return the producer ID and the partitions of each transaction that a coordinator considers open."""
    return {
        (each.producer_id, (topic.topic, number))
        for _, each in all_transactions(cluster)
        if each.transaction_state not in ("Empty", "CompleteCommit", "CompleteAbort", "Dead")
        for topic in get_transaction(cluster, each.transactional_id).topics
        for number in topic.partitions
    }
