"""Fault filters find a request's topics, partitions and groups through its schema, even if fields are null."""

from __future__ import annotations

from typing import Any

import pytest

from pykbroker.api.security.named_resources import NamedPartition, merge, split
from pykbroker.api.served_versions import APIS, Api
from pykbroker.testing.requests import Filter, Request
from tests.support.faults.sample_requests import sample_struct
from wire.messages.describe_configs import DescribeConfigsRequest, DescribeConfigsResource
from wire.messages.elect_leaders import ElectLeadersRequest, TopicPartitions
from wire.messages.metadata import MetadataRequest
from wire.messages.produce import (
    PartitionProduceData,
    PartitionProduceResponse,
    ProduceRequest,
    ProduceResponse,
    TopicProduceData,
    TopicProduceResponse,
)
from wire.schema import Array, Group

ORDERS = b"o" * 16
NAMES = {ORDERS: "orders"}
FOREIGN_FILTERS = [
    Filter(topic="other"),
    Filter(topic="other", partition=0),
    Filter(group="other"),
    Filter(transactional_id="other"),
    Filter(client_id="x"),
]


def request(body: Any) -> Request:
    return Request("Any", 0, None, "127.0.0.1:1", 0, body, NAMES, 0)


def with_nulls(group: Group) -> Any:
    """Return a struct whose nullable fields are null, and whose other arrays of structs have one element."""
    values: dict[str, Any] = {}
    for field in group.fields:
        if field.nullable.first <= field.nullable.last:
            values[field.name] = None
        elif isinstance(field.type, Array) and isinstance(field.type.element, Group):
            values[field.name] = [with_nulls(field.type.element)]
    return group(**values)


@pytest.mark.parametrize("api", APIS, ids=lambda api: api.name)
def test_filters_match_what_any_request_names(api: Api) -> None:
    message, _ = api.messages()
    for body in (message(), with_nulls(message), sample_struct(message, ORDERS)):
        seen = request(body)
        assert "Any v0" in repr(seen)
        assert Filter(topic="orders").matches(seen) == ("orders" in seen.topics)
        assert Filter(group="orders").matches(seen) == ("orders" in seen.groups)
        assert Filter(transactional_id="orders").matches(seen) == ("orders" in seen.transactional_ids)
        assert not any(each.matches(seen) for each in FOREIGN_FILTERS)


def test_topics_are_found_by_name_id_and_config_resource() -> None:
    by_id = ProduceRequest(
        topic_data=[TopicProduceData(topic_id=ORDERS, partition_data=[PartitionProduceData(index=3)])]
    )
    assert request(by_id).topic_partitions == [NamedPartition("orders", 3)]
    resources = [
        DescribeConfigsResource(resource_type=2, resource_name="orders"),
        DescribeConfigsResource(resource_type=4, resource_name="0"),
    ]
    assert request(DescribeConfigsRequest(resources=resources)).topics == ["orders"]
    election = ElectLeadersRequest(topic_partitions=[TopicPartitions(topic="orders", partitions=[1, 2])])
    assert request(election).topic_partitions == [NamedPartition("orders", 1), NamedPartition("orders", 2)]
    assert request(MetadataRequest(topics=None)).topic_partitions == []


def test_request_is_split_and_responses_are_merged() -> None:
    rows = [PartitionProduceData(index=index) for index in range(3)]
    original = ProduceRequest(topic_data=[TopicProduceData(name="orders", partition_data=rows)])
    matching, rest = split(original, NAMES, Filter(partition=1).matches_partition)
    assert (request(matching).topic_partitions, request(rest).topic_partitions) == (
        [NamedPartition("orders", 1)],
        [NamedPartition("orders", 0), NamedPartition("orders", 2)],
    )
    assert len(request(original).topic_partitions) == 3, "the original request was modified"

    def response_for(*indexes: int) -> Any:
        partitions = [PartitionProduceResponse(index=index) for index in indexes]
        return ProduceResponse(
            responses=[TopicProduceResponse(name="orders", partition_responses=partitions)]
        )

    assert merge(response_for(0, 2), response_for(1)) == response_for(0, 2, 1)
