"""Existing cases as the first requests of a new broker, which has no topics, internal topics or producer IDs yet."""

from __future__ import annotations

from contextlib import closing

import pytest

from pykbroker_conformance.cases.schema.requests import BUILDERS, Scene
from pykbroker_conformance.frame import BrokerInfo, Brokers, Kafka, all_requests, api_name, case, make
from pykbroker_conformance.frame.histories import expect
from pykbroker_conformance.frame.messages import error_codes
from pykbroker_conformance.frame.reuse import cases_in, run_case
from pykbroker_conformance.frame.routing import CommonCoordinator, Coordinator, destination_of
from wire.errors import ErrorCode

SELECTION = {
    "metadata": "metadata/test_metadata.py::test_null_is_all_topics",
    "produce": "records/test_produce_and_fetch.py::test_several_producers_at_once",
    "find_coordinator": "groups/test_find_coordinator.py::test_several_keys",
    "list_groups": "groups/test_list_groups.py::test_an_unknown_state",
    "consumer_group": "groups/test_consumer_members.py::test_the_first_member",
    "share_group": "groups/test_share_fetch.py::test_records_are_acquired",
    "producer_id": "transactions/test_producer_ids.py::test_a_fresh_id_at_epoch_0",
    "list_transactions": "transactions/test_describe_transactions.py::test_unknown_producer_ids",
    "transactional_offsets": "transactions/test_offsets.py::test_offsets_show_after_the_commit",
}


@pytest.mark.parametrize("name", SELECTION)
@case(feature="first requests", why="AutoTopicCreationManager; the loading of coordinators", slow=True)
def test_case_on_a_new_broker(kafka: Kafka, new_broker_info: BrokerInfo, name: str) -> None:
    """A broker that has just started for the first time responds like one that has been in use."""
    (function,) = cases_in(SELECTION[name])
    run_case(function, kafka, new_broker_info)


@case(
    feature="first requests",
    why="GroupCoordinatorService; TransactionCoordinator",
    needs=(Brokers(at_most=1),),
    slow=True,
)
def test_coordinator_requests_before_find_coordinator(kafka: Kafka, new_broker_info: BrokerInfo) -> None:
    """Before any FindCoordinator, each request for a coordinator gets a response without UNKNOWN_SERVER_ERROR."""
    with closing(Kafka(new_broker_info, trace=kafka.trace)) as client:
        scene = Scene(client.topic(), client.name("first"), client.home)
        for api in all_requests():
            if api_name(api) not in BUILDERS or not client.announces(api):
                continue
            request = make(api, BUILDERS[api_name(api)](scene))
            if isinstance(destination_of(request), Coordinator | CommonCoordinator):
                has_failed = ErrorCode.UNKNOWN_SERVER_ERROR in error_codes(client.request(request))
                expect(api_name(api), "whether it returns UNKNOWN_SERVER_ERROR", has_failed, False)
