"""The tap rewrites the broker addresses in responses to its own, and changes nothing else."""

from __future__ import annotations

from typing import Any

import pytest

from pykbroker.tools.traffic.address_rewriting import MIN_VERSION_WITH_ADDRESSES, rewrite_response
from wire.catalog import apis
from wire.framing import LENGTH_BYTES, frame
from wire.headers import build_response_header, parse_response_header
from wire.messages.api_versions import ApiVersion, ApiVersionsResponse
from wire.messages.describe_cluster import DescribeClusterBroker, DescribeClusterResponse
from wire.messages.fetch import FetchResponse
from wire.messages.fetch import NodeEndpoint as FetchEndpoint
from wire.messages.find_coordinator import Coordinator, FindCoordinatorResponse
from wire.messages.metadata import MetadataResponse, MetadataResponseBroker
from wire.messages.produce import NodeEndpoint, ProduceResponse

PORTS = {("kafka-1", 9092): 5001, ("kafka-2", 9092): 5002}
BROKERS = [
    MetadataResponseBroker(node_id=1, host="kafka-1", port=9092),
    MetadataResponseBroker(node_id=2, host="kafka-2", port=9092, rack="b"),
]


def tap_address(host: str, port: int) -> tuple[str, int]:
    return "tap", PORTS[host, port]


def rewritten(message: Any, version: int, body: Any) -> Any:
    head = build_response_header(message.key, version, 7)
    response = frame([head, *message.build(version, body)])
    made = rewrite_response(message.key, version, response, tap_address)
    assert int.from_bytes(made[:LENGTH_BYTES], "big") == len(made) - LENGTH_BYTES
    correlation_id, start = parse_response_header(message.key, version, made, LENGTH_BYTES)
    assert correlation_id == 7
    found, end = message.parse(version, made, start)
    assert end == len(made)
    return found


@pytest.mark.parametrize("version", [0, 9, 13])
def test_metadata_brokers_are_rewritten(version: int) -> None:
    body = MetadataResponse(brokers=BROKERS, cluster_id="c")
    found = rewritten(MetadataResponse, version, body)
    assert [(row.node_id, row.host, row.port) for row in found.brokers] == [
        (1, "tap", 5001),
        (2, "tap", 5002),
    ]
    assert found.cluster_id == ("c" if version else None)


def test_coordinator_addresses_are_rewritten() -> None:
    old = rewritten(FindCoordinatorResponse, 3, FindCoordinatorResponse(node_id=1, host="kafka-1", port=9092))
    assert (old.host, old.port) == ("tap", 5001)
    rows = [
        Coordinator(key="a", node_id=2, host="kafka-2", port=9092),
        Coordinator(key="b", host="", port=-1),
    ]
    new = rewritten(FindCoordinatorResponse, 4, FindCoordinatorResponse(coordinators=rows))
    assert [(row.host, row.port) for row in new.coordinators] == [("tap", 5002), ("", -1)], (
        "a missing coordinator keeps its empty address"
    )


def test_describe_cluster_and_node_endpoints_are_rewritten() -> None:
    broker = DescribeClusterBroker(broker_id=1, host="kafka-1", port=9092)
    assert (
        rewritten(DescribeClusterResponse, 1, DescribeClusterResponse(brokers=[broker])).brokers[0].port
        == 5001
    )
    responses: list[Any] = [(FetchResponse, 17, FetchEndpoint), (ProduceResponse, 12, NodeEndpoint)]
    for message, version, endpoint in responses:
        body = message(node_endpoints=[endpoint(node_id=2, host="kafka-2", port=9092)])
        assert rewritten(message, version, body).node_endpoints[0].port == 5002


def test_every_response_with_node_endpoints_is_covered() -> None:
    """The table lists each client-facing response that has the field, from the version that introduced it."""
    found = {}
    for key, (_, response) in apis().items():
        for field in response.fields:
            if field.name == "node_endpoints" and any(each.name == "error_code" for each in response.fields):
                found[key] = field.versions.first
    between_brokers = {52, 53, 54, 59}  # The APIs of KRaft controllers.
    found = {key: first for key, first in found.items() if key not in between_brokers}
    assert found.items() <= {**MIN_VERSION_WITH_ADDRESSES, 0: None}.items()


def test_api_versions_are_capped_at_what_the_tap_can_rewrite() -> None:
    rows = [
        ApiVersion(api_key=3, min_version=0, max_version=99),
        ApiVersion(api_key=8, min_version=0, max_version=99),
    ]
    found = rewritten(ApiVersionsResponse, 3, ApiVersionsResponse(api_keys=rows)).api_keys
    assert [row.max_version for row in found] == [apis()[3][1].versions.last, 99], (
        "only APIs with addresses are capped"
    )
