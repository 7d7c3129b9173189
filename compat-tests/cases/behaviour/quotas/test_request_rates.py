"""request_percentage and controller_mutation_rate."""

from __future__ import annotations

import time
from collections.abc import Iterator
from functools import partial
from typing import Any

import pytest

from pykbroker_conformance.cases.schema.requests import APIS, BETWEEN_BROKERS, well_formed
from pykbroker_conformance.frame import Kafka, api_name, case, eventually, make, response_of
from pykbroker_conformance.frame.admin import new_topic, topic_row
from pykbroker_conformance.frame.quotas import CLIENT_ID, QUOTA_APIS, quota, request_once, until_throttled
from wire.errors import ErrorCode
from wire.messages.create_partitions import CreatePartitionsRequest
from wire.messages.create_topics import CreateTopicsRequest
from wire.messages.delete_topics import DeleteTopicsRequest
from wire.messages.metadata import MetadataRequest
from wire.messages.produce import ProduceRequest
from wire.schema import Message

NO_TIME = 1e-9  # percent of a thread
FEW_MUTATIONS = 0.001  # partitions per second
THROTTLED = [
    api
    for api in (ProduceRequest, *APIS)
    if "throttle_time_ms" in response_of(api).slots and api_name(api) not in BETWEEN_BROKERS
]
FIRST_STRICT = {CreateTopicsRequest: 6, CreatePartitionsRequest: 3, DeleteTopicsRequest: 5}

time_case = partial(
    case,
    versions="latest",
    feature="throttling",
    why="KIP-124; KIP-219; ClientRequestQuotaManager",
    also=QUOTA_APIS,
)
mutation_case = partial(
    case,
    feature="throttling",
    why="KIP-599; ControllerMutationQuotaManager",
    also=(*QUOTA_APIS, CreateTopicsRequest),
)


@pytest.fixture
def busy_client(kafka: Kafka) -> Iterator[str]:
    """Yield a client ID whose every request exceeds its request_percentage."""
    with quota(kafka, {CLIENT_ID: (client := kafka.name("client"))}, request_percentage=NO_TIME):
        yield client


@time_case(*THROTTLED)
def test_request_quota_throttles_every_api(kafka: Kafka, api: Message, busy_client: str) -> None:
    """A client above its request_percentage gets a throttle time in the response to any request."""
    eventually(lambda: request_once(kafka, well_formed(kafka, api), busy_client).throttle_time_ms > 0)


@time_case(MetadataRequest, slow=True)
def test_request_quota_mutes_the_connection(kafka: Kafka, busy_client: str) -> None:
    """After a response with a throttle time, the next request waits for that time. Other clients do not."""
    request, started_s = MetadataRequest(topics=[]), time.monotonic()
    connection, response = until_throttled(kafka, request, busy_client)
    assert kafka.request(request).throttle_time_ms == 0
    assert connection.request(request, client_id=busy_client).brokers
    assert time.monotonic() - started_s > 0.9 * response.throttle_time_ms / 1000 - 0.02


# --- partitions that are created or deleted


def creation(name: str) -> Any:
    return CreateTopicsRequest(topics=[new_topic(name)], timeout_ms=10_000)


@pytest.fixture
def busy_admin(kafka: Kafka) -> Iterator[str]:
    """Yield a client ID that has used up its controller_mutation_rate for many minutes."""
    client = kafka.name("client")

    def creation_is_throttled() -> bool:
        with kafka.connection(about=(request := creation(kafka.name("topic")))) as connection:
            response = connection.request(
                request, kafka.broker_info.version(CreateTopicsRequest), client_id=client
            )
        return bool(response.throttle_time_ms > 0)

    with quota(kafka, {CLIENT_ID: client}, controller_mutation_rate=FEW_MUTATIONS):
        eventually(creation_is_throttled, every_s=0.05)
        yield client


@mutation_case(*FIRST_STRICT, versions="2+")
def test_mutation_above_the_quota(kafka: Kafka, api: Message, version: int, busy_admin: str) -> None:
    """Above the controller_mutation_rate, a request gets a throttle time. From CreateTopics v6, CreatePartitions v3 and
    DeleteTopics v5 it also fails with THROTTLING_QUOTA_EXCEEDED, whereas earlier versions take effect.
    """
    if api is CreateTopicsRequest:
        name, before, after = kafka.name("topic"), 0, 1
        request = creation(name)
    else:
        name, before, after = kafka.topic().name, 1, 2 if api is CreatePartitionsRequest else 0
        fields = {"topics": [{"name": name, "count": 2, "assignments": None}]}
        request = make(api, fields if after else {"topics": [{"name": name}], "topic_names": [name]})
        request.timeout_ms = 10_000
    response = request_once(kafka, request, busy_admin)
    (result,) = getattr(response, "topics", None) or getattr(response, "results", None) or response.responses
    is_strict = version >= FIRST_STRICT[api]
    assert result.error_code == (ErrorCode.THROTTLING_QUOTA_EXCEEDED if is_strict else 0)
    assert response.throttle_time_ms > 0
    eventually(lambda: len(topic_row(kafka, name).partitions) == (before if is_strict else after))


@mutation_case(CreateTopicsRequest, versions="5")
def test_mutation_quota_mutes_an_old_client(kafka: Kafka, busy_admin: str) -> None:
    """A client that cannot receive THROTTLING_QUOTA_EXCEEDED has its connection muted instead."""
    connection, _ = until_throttled(kafka, creation(kafka.name("topic")), busy_admin)
    connection.send(MetadataRequest(topics=[]), client_id=busy_admin)
    assert connection.silent(0.2)
