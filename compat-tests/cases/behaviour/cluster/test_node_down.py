"""Existing cases while one of three brokers is down, and on that broker after it has returned."""

from __future__ import annotations

from contextlib import suppress
from dataclasses import replace

import pytest

from pykbroker_conformance.frame import TRANSACTION, BrokerInfo, Brokers, Kafka, case, eventually
from pykbroker_conformance.frame.failover import FAILOVER_TIMEOUT_S, Outages
from pykbroker_conformance.frame.reuse import cases_in, run_case

SELECTIONS = {
    "topics": (
        "metadata/test_metadata.py",
        "metadata/test_describe_cluster.py",
        "metadata/test_describe_topic_partitions.py",
        "admin/test_create_topics.py",
        "admin/test_create_partitions.py",
        "admin/test_delete_topics.py",
        "admin/test_alter_configs.py",
        "records/test_delete_records.py",
    ),
    "coordinators": (
        "groups/test_find_coordinator.py",
        "groups/test_offset_fetch.py",
        "groups/test_offset_delete.py",
        "groups/test_list_groups.py",
        "groups/test_delete_groups.py",
        "transactions/test_producer_ids.py",
        "transactions/test_end_txn.py",
        "transactions/test_describe_transactions.py",
    ),
}

# A cluster may assign replicas to a stopped broker, which these cases do not count.
NEED_ALL_BROKERS = {"test_more_replicas_than_brokers"}


def view_of_running_brokers(kafka: Kafka) -> BrokerInfo:
    """Return new facts about the cluster, once each running broker lists exactly the running ones."""
    views = []
    for host, port in kafka.nodes.values():

        def current_view(address: str = f"{host}:{port}") -> BrokerInfo | None:
            view = replace(kafka.broker_info, bootstrap=address, shared={})
            return view if view.nodes.keys() == kafka.nodes.keys() else None

        views.append(eventually(current_view, FAILOVER_TIMEOUT_S))
    assert views[0] is not None
    return views[0]


def run_selection(kafka: Kafka, name: str, home: int) -> None:
    broker_info = view_of_running_brokers(kafka)
    for file in SELECTIONS[name]:
        functions = [function for function in cases_in(file) if function.__name__ not in NEED_ALL_BROKERS]
        assert functions, f"{file} has no case that can be reused"
        for function in functions:
            with suppress(pytest.skip.Exception):  # The case's own checks report why it cannot run.
                run_case(function, kafka, broker_info, number=sorted(broker_info.nodes).index(home))


@pytest.mark.parametrize("name", SELECTIONS)
@case(feature="a broker is down", why="KIP-631; ReplicationControlManager", needs=(Brokers(3),), slow=True)
def test_cases_around_an_outage(kafka: Kafka, outages: Outages, name: str) -> None:
    """While one broker is down, the others respond as usual, and so does that broker after its return."""
    kafka.group()  # The internal topics need three brokers.
    kafka.coordinator(kafka.name("txn"), TRANSACTION)
    outages.wait_in_sync()
    stopped = max(kafka.nodes)
    other = min(kafka.nodes)
    outages.stop(stopped)
    run_selection(kafka, name, home=other)
    outages.restore()
    run_selection(kafka, name, home=stopped)
