"""The error codes that each API version may return, and where a failed request reports its error.

Each request goes through the dispatcher to a handler that only raises the error. How clients react to each code was
taken from the sources of the Java clients (0.9 to 4.4), librdkafka, KafkaJS and Sarama.
"""

from __future__ import annotations

from collections.abc import Iterator
from types import SimpleNamespace
from typing import Any

import pytest

from pykbroker.api.dispatch import Dispatcher
from pykbroker.api.dispatching.bound_apis import BoundApi
from pykbroker.api.error_codes import client_code
from pykbroker.api.served_versions import APIS
from pykbroker.core.cluster.image import ClusterImage
from pykbroker.errors import ApiError
from pykbroker.server.cluster.metadata_cache import MetadataCache
from tests.support.handlers.group_broker import local_topic
from tests.support.handlers.handler_client import (
    APIS_BY_NAME,
    FakeConnection,
    decode_response,
    encode_request,
    minimal_broker,
)
from tests.support.wire.extreme_requests import EXISTING_NAME, FieldValues, fill_message
from wire.errors import ErrorCode
from wire.schema import WireStruct

NONE = ErrorCode.NONE
LOADING = ErrorCode.COORDINATOR_LOAD_IN_PROGRESS
UNAVAILABLE = ErrorCode.COORDINATOR_NOT_AVAILABLE
NOT_COORDINATOR = ErrorCode.NOT_COORDINATOR
STORAGE_ERROR = ErrorCode.KAFKA_STORAGE_ERROR
NOT_LEADER = ErrorCode.NOT_LEADER_OR_FOLLOWER
REBALANCE = ErrorCode.REBALANCE_IN_PROGRESS
TOO_FEW_REPLICAS = ErrorCode.NOT_ENOUGH_REPLICAS
CONCURRENT = ErrorCode.CONCURRENT_TRANSACTIONS
FENCED, OLD_EPOCH = ErrorCode.PRODUCER_FENCED, ErrorCode.INVALID_PRODUCER_EPOCH
ABORTABLE, TXN_STATE = ErrorCode.TRANSACTION_ABORTABLE, ErrorCode.INVALID_TXN_STATE
NO_GROUP, GENERATION = ErrorCode.GROUP_ID_NOT_FOUND, ErrorCode.ILLEGAL_GENERATION

RETRIABLE = {LOADING, UNAVAILABLE, NOT_COORDINATOR}
TOPIC_ID = b"\1" * 16  # the ID in a request that is filled with "one of each"
NO_LIMIT = 99
"""A version above every supported one."""


def failed_response(api: str, version: int, error: ApiError) -> Any:
    """Dispatch a request with one entry in each list to a handler that raises `error`, and return the response."""
    spec = APIS_BY_NAME[api]
    request, _ = spec.messages()
    broker = minimal_broker()
    broker.metadata = MetadataCache(ClusterImage().with_topics([local_topic(EXISTING_NAME, 2, TOPIC_ID)]))
    broker.controller_id = 0
    broker.replicas = SimpleNamespace(get=lambda topic, index: None)
    broker.log_dirs = SimpleNamespace(dirs=[SimpleNamespace(path="/logs")])
    bound = BoundApi(spec, version)

    def handle(_ctx: Any, _request: Any) -> Any:
        raise error

    bound.wrap(lambda _: handle)
    dispatcher = Dispatcher(broker)
    dispatcher._bound[spec.key, version] = bound
    frame = encode_request(version, fill_message(request, version, FieldValues("one of each"), 1))
    return decode_response(spec, version, dispatcher.serve(FakeConnection(), frame, 0, len(frame)))


def codes_in(response: WireStruct, depth: int = 0) -> Iterator[tuple[int, ErrorCode]]:
    """Yield each error code of a response with its nesting depth, which is 0 for the top level."""
    for field in response._group.fields:
        value = getattr(response, field.name)
        if field.name.endswith("error_code"):
            yield depth, ErrorCode(value)
        for each in value if isinstance(value, list) else [value]:
            if isinstance(each, WireStruct):
                yield from codes_in(each, depth + 1)


TOLERATED: list[tuple[str, int, int, set[ErrorCode]]] = [
    # API, first version, version after the last, and the codes that all clients survive while a coordinator is down.
    ("FindCoordinator", 0, NO_LIMIT, RETRIABLE),
    ("JoinGroup", 0, NO_LIMIT, {LOADING, NOT_COORDINATOR}),  # Sarama fails on UNAVAILABLE
    ("SyncGroup", 0, NO_LIMIT, {REBALANCE, NOT_COORDINATOR}),  # the Java consumer throws on LOADING
    ("Heartbeat", 0, NO_LIMIT, {NONE, UNAVAILABLE, NOT_COORDINATOR}),
    ("LeaveGroup", 0, NO_LIMIT, RETRIABLE),
    ("OffsetCommit", 0, NO_LIMIT, RETRIABLE),
    # The Java consumer throws on UNAVAILABLE until 3.9. librdkafka stalls permanently on it and on NOT_COORDINATOR.
    ("OffsetFetch", 0, NO_LIMIT, {LOADING}),
    ("DescribeGroups", 0, NO_LIMIT, RETRIABLE),
    ("DeleteGroups", 0, NO_LIMIT, RETRIABLE),
    ("OffsetDelete", 0, NO_LIMIT, RETRIABLE),
    (
        "ListGroups",
        0,
        NO_LIMIT,
        {LOADING, UNAVAILABLE},
    ),  # the Java admin client does not retry NOT_COORDINATOR
    # On UNAVAILABLE, the Java producer looks for a coordinator even if it has no transactional ID.
    ("InitProducerId", 0, NO_LIMIT, {LOADING, NOT_COORDINATOR}),
    ("AddPartitionsToTxn", 0, NO_LIMIT, RETRIABLE),
    ("AddOffsetsToTxn", 0, NO_LIMIT, RETRIABLE),
    ("EndTxn", 0, NO_LIMIT, RETRIABLE),
    ("TxnOffsetCommit", 0, 2, {UNAVAILABLE, NOT_COORDINATOR}),  # KAFKA-7296
    ("TxnOffsetCommit", 2, NO_LIMIT, RETRIABLE),
    ("DescribeTransactions", 0, NO_LIMIT, RETRIABLE),
    ("ListTransactions", 0, NO_LIMIT, {LOADING}),  # the Java admin client retries no other code
    ("Produce", 0, 4, {TOO_FEW_REPLICAS, NOT_LEADER}),
    ("Produce", 4, NO_LIMIT, {TOO_FEW_REPLICAS, STORAGE_ERROR}),
]


@pytest.mark.parametrize(("api", "since", "below", "tolerated"), TOLERATED, ids=lambda value: str(value)[:20])
@pytest.mark.parametrize(
    "cause", [LOADING, UNAVAILABLE, NOT_COORDINATOR, STORAGE_ERROR], ids=lambda code: code.name
)
def test_unavailable_coordinator_returns_only_codes_that_clients_retry(
    api: str, since: int, below: int, tolerated: set[ErrorCode], cause: ErrorCode
) -> None:
    spec = APIS_BY_NAME[api]
    for version in range(max(since, spec.lowest), min(below, spec.highest + 1)):
        codes = {code for _, code in codes_in(failed_response(api, version, ApiError(cause)))}
        assert codes - {NONE} or NONE in tolerated, version
        assert codes - {NONE} <= tolerated, version


BY_VERSION = [
    # API, internal error, the code for older versions, the first newer version, and the code for newer versions.
    ("Produce", CONCURRENT, TOO_FEW_REPLICAS, 12, CONCURRENT),
    ("Produce", FENCED, OLD_EPOCH, 0, OLD_EPOCH),
    ("Produce", ABORTABLE, TXN_STATE, 11, ABORTABLE),
    ("Produce", STORAGE_ERROR, NOT_LEADER, 4, STORAGE_ERROR),
    ("Fetch", STORAGE_ERROR, NOT_LEADER, 6, STORAGE_ERROR),
    ("Fetch", ErrorCode.OFFSET_NOT_AVAILABLE, NOT_LEADER, 11, ErrorCode.OFFSET_NOT_AVAILABLE),
    ("Metadata", ErrorCode.NOT_CONTROLLER, ErrorCode.LEADER_NOT_AVAILABLE, 0, ErrorCode.LEADER_NOT_AVAILABLE),
    ("ListOffsets", STORAGE_ERROR, NOT_LEADER, 3, STORAGE_ERROR),
    (
        "ListOffsets",
        ErrorCode.OFFSET_NOT_AVAILABLE,
        ErrorCode.LEADER_NOT_AVAILABLE,
        5,
        ErrorCode.OFFSET_NOT_AVAILABLE,
    ),
    ("OffsetCommit", NO_GROUP, GENERATION, 9, NO_GROUP),
    ("TxnOffsetCommit", NO_GROUP, GENERATION, 6, NO_GROUP),
    ("TxnOffsetCommit", FENCED, OLD_EPOCH, 0, OLD_EPOCH),
    ("TxnOffsetCommit", ABORTABLE, TXN_STATE, 4, ABORTABLE),
    ("TxnOffsetCommit", CONCURRENT, UNAVAILABLE, 2, LOADING),
    ("InitProducerId", FENCED, OLD_EPOCH, 4, FENCED),
    ("AddPartitionsToTxn", FENCED, OLD_EPOCH, 2, FENCED),
    ("AddOffsetsToTxn", FENCED, OLD_EPOCH, 2, FENCED),
    ("EndTxn", FENCED, OLD_EPOCH, 2, FENCED),
    ("WriteTxnMarkers", LOADING, NOT_LEADER, 0, NOT_LEADER),
]


@pytest.mark.parametrize(("api", "cause", "older", "since", "newer"), BY_VERSION, ids=str)
def test_error_code_is_mapped_to_one_that_the_version_knows(
    api: str, cause: ErrorCode, older: ErrorCode, since: int, newer: ErrorCode
) -> None:
    spec = APIS_BY_NAME[api]
    for version in range(spec.lowest, spec.highest + 1):
        assert client_code(api, version, cause) is (newer if version >= since else older), version


def test_error_message_names_the_original_error() -> None:
    """Otherwise NOT_ENOUGH_REPLICAS would send the operator looking for a replication problem."""
    response = failed_response("Produce", 11, ApiError(CONCURRENT))
    (partition,) = response.responses[0].partition_responses
    assert partition.error_code == TOO_FEW_REPLICAS
    assert partition.error_message == CONCURRENT.meaning


RESULT_DEPTHS = {
    # The depth at which the Java admin client looks for each entry's result. If it finds none there, it reports
    # missing results instead of the error.
    "CreateTopics": 1,
    "DeleteTopics": 1,
    "CreatePartitions": 1,
    "DeleteRecords": 2,
    "DescribeConfigs": 1,
    "AlterConfigs": 1,
    "IncrementalAlterConfigs": 1,
    "AlterReplicaLogDirs": 2,
    "AlterPartitionReassignments": 2,
    "ElectLeaders": 2,
    "DescribeProducers": 2,
    "DescribeTransactions": 1,
    "DescribeGroups": 1,
    "DeleteGroups": 1,
    "WriteTxnMarkers": 3,
    "ListOffsets": 2,
}


@pytest.mark.parametrize("api", APIS, ids=lambda api: api.name)
def test_failed_request_reports_its_error_where_clients_look_for_it(api: Any) -> None:
    error = ApiError(ErrorCode.INVALID_REQUEST, "the cause")
    for version in range(api.lowest, api.highest + 1):
        depths = {
            depth
            for depth, code in codes_in(failed_response(api.name, version, error))
            if code is ErrorCode.INVALID_REQUEST
        }
        assert depths, version
        assert RESULT_DEPTHS.get(api.name, 0) in depths or api.name not in RESULT_DEPTHS, version


def test_failed_reassignment_has_its_message_at_both_levels() -> None:
    response = failed_response(
        "AlterPartitionReassignments", 1, ApiError(ErrorCode.NOT_CONTROLLER, "the cause")
    )
    (partition,) = response.responses[0].partitions
    assert response.error_message == partition.error_message == "the cause"
