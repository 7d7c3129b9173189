"""`pykbroker transactions`: list, describe and abort transactions. Kafka counterpart: TransactionsCommand."""

from __future__ import annotations

from datetime import datetime

from pykbroker.cli.common.client_options import CLUSTER, OUTPUT, YES, Cluster, confirm
from pykbroker.cli.common.command_tree import command_group
from pykbroker.cli.common.options import argument, flag
from pykbroker.cli.common.tables import print_line, print_rows
from pykbroker.tools.client.errors import CommandError
from pykbroker.tools.client.transaction_requests import all_transactions, force_terminate, get_transaction

OPEN = "Ongoing"


@command_group(
    "pykbroker transactions list --open", "pykbroker transactions describe shop", default_command="list"
)
def transactions() -> None:
    """List, describe and abort transactions."""


@transactions.command("pykbroker transactions list", "pykbroker transactions list --open", name="list")
def list_transactions(
    only_open: bool = flag("List only ongoing transactions.", "--open"),
    output: str = OUTPUT,
    cluster: Cluster = CLUSTER,
) -> None:
    """List transactional IDs and their states."""
    rows = [
        {"id": each.transactional_id, "state": each.transaction_state, "producer_id": each.producer_id}
        for _, each in all_transactions(cluster, state_filters=[OPEN] if only_open else [])
    ]
    print_rows(sorted(rows, key=lambda row: str(row["id"])), output, if_none="There are no transactions.")


@transactions.command("pykbroker transactions describe shop")
def describe(
    names: tuple[str, ...] = argument("ID..."), output: str = OUTPUT, cluster: Cluster = CLUSTER
) -> None:
    """Show a transaction's state, start time and partitions."""
    documents = []
    for name in names:
        transaction = get_transaction(cluster, name)
        partitions = [
            f"{topic.topic}-{number}" for topic in transaction.topics for number in topic.partitions
        ]
        start_ms = transaction.transaction_start_time_ms
        row = {
            "id": name,
            "state": transaction.transaction_state,
            "producer_id": transaction.producer_id,
            "producer_epoch": transaction.producer_epoch,
            "timeout_ms": transaction.transaction_timeout_ms,
            "begun": datetime.fromtimestamp(start_ms / 1000).astimezone().isoformat()
            if start_ms > 0
            else None,
            "partitions": partitions,
        }
        documents.append(row)
    print_rows(documents, output)


@transactions.command("pykbroker transactions abort shop", "pykbroker transactions abort shop --yes")
def abort(name: str = argument("ID"), yes: bool = YES, cluster: Cluster = CLUSTER) -> None:
    """Abort an open transaction that blocks consumers.

    This fences its producer, which has to be restarted.
    """
    transaction = get_transaction(cluster, name)
    if transaction.transaction_state != OPEN:
        raise CommandError(f"transaction {name} is not open: its state is {transaction.transaction_state}")
    confirm(f"This aborts the transaction of {name} and fences its producer. Continue?", yes)
    force_terminate(cluster, name, transaction.transaction_timeout_ms)
    print_line(f"Aborted transaction {name}.")
