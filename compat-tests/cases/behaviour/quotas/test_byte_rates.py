"""producer_byte_rate and consumer_byte_rate: the throttle time, muting, and the entities that share a quota."""

from __future__ import annotations

import time
from collections.abc import Iterator
from functools import partial
from typing import Any

import pytest

from pykbroker_conformance.frame import (
    Exclusive,
    Kafka,
    Listener,
    NotObservable,
    Setting,
    Topic,
    batch,
    case,
    eventually,
    fetch_request,
    produce_request,
)
from pykbroker_conformance.frame.partitions import part, parts, topic_with
from pykbroker_conformance.frame.quotas import (
    CLIENT_ID,
    QUOTA_APIS,
    USER,
    quota,
    request_once,
    set_quotas,
    until_throttled,
)
from pykbroker_conformance.frame.scram_users import SCRAM_USER_APIS, scram_user
from wire.messages.api_versions import ApiVersionsRequest
from wire.messages.fetch import FetchRequest
from wire.messages.produce import ProduceRequest

RATE = 1000  # bytes per second
LARGE = 300_000  # Five minutes of the quota, and far more than its windows allow at once.
UNREACHABLE = 10**9
MUTED_S = 0.2
WINDOWS = (Setting("quota.window.num", at_most=11), Setting("quota.window.size.seconds", at_most=1))

quota_case = partial(
    case, feature="throttling", why="KIP-13; KIP-219; ClientQuotaManager", also=QUOTA_APIS, versions="latest"
)
user_case = partial(
    case,
    ProduceRequest,
    versions="latest",
    feature="throttling",
    why="KIP-55; ClientQuotaManager.DefaultQuotaCallback",
    also=(*QUOTA_APIS, *SCRAM_USER_APIS),
)
SCRAM = (Listener("SASL_PLAINTEXT"), Setting("sasl.enabled.mechanisms", lists="SCRAM-SHA-256"))


@pytest.fixture
def producer(kafka: Kafka) -> Iterator[str]:
    """Yield a client ID with a producer_byte_rate."""
    with quota(kafka, {CLIENT_ID: (client := kafka.name("client"))}, producer_byte_rate=RATE):
        yield client


@pytest.fixture
def consumer(kafka: Kafka) -> Iterator[str]:
    """Yield a client ID with a consumer_byte_rate."""
    with quota(kafka, {CLIENT_ID: (client := kafka.name("client"))}, consumer_byte_rate=RATE):
        yield client


def produce(topic: Topic, size: int = LARGE, **options: Any) -> Any:
    return produce_request(topic, batch(bytes(size)), **options)


def throttle_time(kafka: Kafka, request: Any, client: str) -> int:
    return int(request_once(kafka, request, client).throttle_time_ms)


# --- producers


@quota_case(ProduceRequest, versions="3+")
def test_throttled_produce(kafka: Kafka, producer: str) -> None:
    """A Produce above the quota is appended, and its response arrives at once with the time that the excess takes."""
    topic = kafka.topic()
    _, response = until_throttled(kafka, produce(topic), producer)
    assert part(response, topic).error_code == 0
    count = kafka.offset(topic)
    assert part(response, topic).base_offset == count - 1
    assert LARGE / RATE / 2 < response.throttle_time_ms / 1000 < count * LARGE / RATE * 1.1


@quota_case(ProduceRequest)
def test_produce_within_the_quota(kafka: Kafka) -> None:
    """A client within its quota has no throttle time."""
    topic, client = kafka.topic(), kafka.name("client")
    with quota(kafka, {CLIENT_ID: client}, producer_byte_rate=UNREACHABLE):
        assert [throttle_time(kafka, produce(topic), client) for _ in range(3)] == [0, 0, 0]


@quota_case(ProduceRequest)
def test_throttled_producer_is_muted(kafka: Kafka, producer: str) -> None:
    """During the throttle time, the broker reads no request from the connection of a client that ignores it."""
    topic = kafka.topic()
    connection, response = until_throttled(kafka, produce(topic), producer)
    connection.send(produce(topic, 1), client_id=producer)
    assert connection.silent(MUTED_S)
    assert kafka.offset(topic) == part(response, topic).base_offset + 1


@quota_case(ProduceRequest)
def test_throttled_producer_without_acks_is_muted(kafka: Kafka, producer: str) -> None:
    """A producer with acks=0 gets no throttle time, but its connection is muted too."""
    topic = kafka.topic()
    until_throttled(kafka, request := produce(topic), producer)
    connection = kafka.connection(about=request)
    connection.send(produce(topic, 1, acks=0), client_id=producer, expects_response=False)
    connection.send(ApiVersionsRequest(), 0, client_id=producer)
    assert connection.silent(MUTED_S)


# Kafka also counts the bytes that arrive before it enforces the quota, and can then throttle for a minute.
@quota_case(ProduceRequest, needs=WINDOWS, slow=True)
def test_muting_ends_after_the_throttle_time(kafka: Kafka) -> None:
    """A request on a muted connection gets its response when the throttle time has passed."""
    topic, client = kafka.topic(), kafka.name("client")
    with quota(kafka, {CLIENT_ID: client}, producer_byte_rate=100 * RATE):
        connection, request = kafka.connection(about=produce(topic)), produce(topic, 50 * RATE)
        for _ in range(200):
            sent_s = time.monotonic()
            if throttle_ms := connection.request(request, client_id=client).throttle_time_ms:
                break
        assert throttle_ms > 0
        connection.request(ApiVersionsRequest(), 0, client_id=client, timeout_s=15 + throttle_ms / 1000)
        assert time.monotonic() - sent_s > 0.9 * throttle_ms / 1000 - 0.02


@quota_case(ProduceRequest)
def test_connections_of_a_client_id_share_its_quota(kafka: Kafka, producer: str) -> None:
    """A new connection with the throttled client ID is throttled too, but other client IDs and its own Fetch are not."""
    topic = kafka.topic()
    until_throttled(kafka, produce(topic), producer)
    assert throttle_time(kafka, produce(topic, 1), producer) > 0
    assert throttle_time(kafka, produce(topic), kafka.name("client")) == 0
    assert throttle_time(kafka, fetch_request(topic), producer) == 0


@pytest.mark.parametrize("rate", [None, UNREACHABLE], ids=["removed", "raised"])
@quota_case(ProduceRequest)
def test_quota_change_ends_throttling(kafka: Kafka, producer: str, rate: int | None) -> None:
    """Removing or raising a quota applies to a client that is being throttled."""
    topic = kafka.topic()
    until_throttled(kafka, produce(topic), producer)
    set_quotas(kafka, {CLIENT_ID: producer}, {"producer_byte_rate": rate})
    eventually(lambda: throttle_time(kafka, produce(topic, 1), producer) == 0)


@quota_case(ProduceRequest)
def test_quota_applies_to_an_open_connection(kafka: Kafka) -> None:
    """A new quota also applies to a client that is already connected and producing."""
    topic, client = kafka.topic(), kafka.name("client")
    connection = kafka.connection(about=(request := produce(topic)))
    assert [connection.request(request, client_id=client).throttle_time_ms for _ in range(3)] == [0, 0, 0]
    with quota(kafka, {CLIENT_ID: client}, producer_byte_rate=RATE):
        eventually(lambda: connection.request(request, client_id=client).throttle_time_ms > 0)


# --- consumers


@quota_case(FetchRequest, versions="4+")
def test_throttled_fetch(kafka: Kafka, consumer: str) -> None:
    """A Fetch above the quota gets a throttle time and no records. A Produce of the same client is not throttled."""
    topic = topic_with(kafka, bytes(8 * RATE))
    _, response = until_throttled(kafka, fetch_request(topic), consumer)
    assert response.error_code == 0
    assert not any(row.records or row.error_code for _, _, row in parts(response))
    assert throttle_time(kafka, produce(topic), consumer) == 0


@quota_case(FetchRequest, versions="8+")
def test_throttled_fetch_is_not_held_back(kafka: Kafka, consumer: str) -> None:
    """A throttled Fetch response arrives before its throttle time has passed, because the client waits for that itself."""
    topic = topic_with(kafka, bytes(LARGE))
    started_s = time.monotonic()
    _, response = until_throttled(kafka, fetch_request(topic), consumer)
    waited_ms = (time.monotonic() - started_s) * 1000
    assert waited_ms < response.throttle_time_ms


@quota_case(FetchRequest, needs=WINDOWS)
def test_throttled_consumer_is_muted(kafka: Kafka, consumer: str) -> None:
    """After a throttled Fetch, the connection's next request waits for the throttle time."""
    topic = topic_with(kafka, bytes(9 * RATE))
    started_s = time.monotonic()
    connection, response = until_throttled(kafka, fetch_request(topic), consumer)
    connection.send(ApiVersionsRequest(), 0, client_id=consumer)
    assert connection.silent(MUTED_S) or time.monotonic() - started_s > 0.9 * response.throttle_time_ms / 1000


@quota_case(FetchRequest, why="KIP-219; KIP-227; FetchContext.getThrottledResponse")
def test_throttled_fetch_session_loses_nothing(kafka: Kafka, consumer: str) -> None:
    """A throttled incremental Fetch keeps its session, whose next Fetch returns the records that were withheld."""
    topic = topic_with(kafka, bytes(4 * RATE))
    request = fetch_request(topic)
    request.session_epoch = 0
    request.session_id = request_once(kafka, request, "conformance").session_id
    if not request.session_id:
        raise NotObservable("the broker has no room for another fetch session")
    request.topics = []

    def next_fetch(client: str) -> Any:
        request.session_epoch += 1
        with kafka.connection(kafka.leader(topic)) as connection:
            response = connection.request(request, client_id=client)
        assert (response.error_code, response.session_id) == (0, request.session_id)
        return response

    eventually(lambda: next_fetch(consumer).throttle_time_ms > 0)
    assert part(next_fetch("conformance"), topic).records


# --- entities


@user_case(needs=SCRAM)
def test_user_quota_covers_all_client_ids(kafka: Kafka) -> None:
    """All client IDs of a user share the user's quota, which does not apply to other users."""
    topic = kafka.topic()
    with scram_user(kafka) as (name, user), quota(kafka, {USER: name}, producer_byte_rate=RATE):
        until_throttled(user, produce(topic), "first")
        assert throttle_time(user, produce(topic, 1), "second") > 0
        assert throttle_time(kafka, produce(topic), "first") == 0


@user_case(needs=SCRAM)
def test_most_specific_quota_applies(kafka: Kafka) -> None:
    """A quota for a user with a client ID takes precedence over the user's, and the user's over the client ID's."""
    topic, free, other = kafka.topic(), kafka.name("client"), kafka.name("client")
    with (
        scram_user(kafka) as (name, user),
        quota(kafka, {USER: name, CLIENT_ID: free}, producer_byte_rate=UNREACHABLE),
        quota(kafka, {CLIENT_ID: other}, producer_byte_rate=UNREACHABLE),
        quota(kafka, {USER: name}, producer_byte_rate=RATE),
    ):
        until_throttled(user, produce(topic), other)
        assert throttle_time(user, produce(topic), free) == 0


@user_case(needs=SCRAM)
def test_quota_for_each_client_id_of_a_user(kafka: Kafka) -> None:
    """A quota for a user with the default client ID applies to each of the user's client IDs separately."""
    topic = kafka.topic()
    with (
        scram_user(kafka) as (name, user),
        quota(kafka, {USER: name, CLIENT_ID: None}, producer_byte_rate=RATE),
    ):
        until_throttled(user, produce(topic), "first")
        assert throttle_time(user, produce(topic, 1), "second") == 0


@quota_case(ProduceRequest, needs=(Exclusive(),))
def test_default_client_id_quota(kafka: Kafka) -> None:
    """The default client ID quota applies to each client ID separately."""
    topic = kafka.topic()
    with quota(kafka, {CLIENT_ID: None}, producer_byte_rate=RATE):
        until_throttled(kafka, produce(topic), kafka.name("client"))
        assert throttle_time(kafka, produce(topic, 1), kafka.name("client")) == 0
    eventually(lambda: throttle_time(kafka, produce(topic), kafka.name("client")) == 0)


@user_case(needs=(*SCRAM, Exclusive()))
def test_default_user_quota(kafka: Kafka) -> None:
    """The default user quota applies to each user separately."""
    topic = kafka.topic()
    with scram_user(kafka) as (_, first), scram_user(kafka) as (_, second):
        with quota(kafka, {USER: None}, producer_byte_rate=RATE):
            until_throttled(first, produce(topic), "client")
            assert throttle_time(second, produce(topic, 1), "client") == 0
        eventually(lambda: throttle_time(first, produce(topic, 1), "client") == 0)
