"""With an authorizer, metrics, quotas, faults and request recording, the caches change nothing that anyone can observe."""

import logging
from collections import Counter

import pytest
import trio

from pykbroker.api.dispatching.bound_apis import Hooks
from pykbroker.core.security.acls import AclFilter
from pykbroker.metrics.traffic import TopicTraffic
from pykbroker.testing.fault_injection.faults import Faults
from pykbroker.testing.requests import Requests
from tests.support.handlers.quota_requests import quota_entry
from tests.support.seeds import seeded_random, seeded_world
from tests.support.world.broker import running_broker
from tests.support.world.client import batch_of, connect, create_topic, topic_data
from wire.messages.create_acls import AclCreation
from wire.messages.fetch import FetchPartition, FetchTopic
from wire.messages.metadata import MetadataRequestTopic

TOPICS = ("orders", "bills")
SETTINGS = {
    "authorizer.class.name": "kafka.security.authorizer.AclAuthorizer",
    "allow.everyone.if.no.acl.found": "true",
    "auto.create.topics.enable": "false",
    "log.retention.ms": "-1",
    "pykbroker.metrics.listen": "b:9308",
}
TOPIC, LITERAL, ALL, ALLOW = 2, 3, 2, 3


class History:
    """Random requests to one broker. `seen` has every response."""

    def __init__(self, seed, broker, faults, client, other):
        self.rng, self.broker, self.faults, self.client, self.other = (
            seeded_random(seed),
            broker,
            faults,
            client,
            other,
        )
        self.seen, self.ends, self.produce_version = [], Counter(), (7, 9)[seed % 2]

    async def produce(self, topic=None):
        topic = topic or self.rng.choice(TOPICS)
        data = [topic_data(topic, batch_of(b"x" * self.rng.choice((1, 300, 3000))))]
        response = await self.other.request(
            "Produce", self.produce_version, acks=1, timeout_ms=1000, topic_data=data
        )
        self.ends[topic] += not response.responses[0].partition_responses[0].error_code
        self.seen.append(response)

    async def fetch(self, max_wait_ms=0):
        topics = [
            FetchTopic(
                name,
                self.broker.metadata.image.topics[name].topic_id,
                [
                    FetchPartition(partition=0, fetch_offset=offset, partition_max_bytes=10**5),
                    FetchPartition(partition=1, partition_max_bytes=10**5),
                ],
            )
            for name in self.rng.sample(TOPICS, self.rng.randint(1, 2))
            for offset in [
                self.ends[name]
                if max_wait_ms
                else max(0, self.ends[name] + self.rng.choice((-2, -1, -1, 0) * 9 + (5,)))
            ]
        ]
        fields = {"max_wait_ms": max_wait_ms, "min_bytes": 1, "topics": topics}
        self.seen.append(await self.client.request("Fetch", self.rng.choice((11, 12, 16)), **fields))

    async def wait_for_records(self):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self.fetch, 5000)
            await trio.sleep(1)
            await self.produce("orders")
        self.seen[-2:] = sorted(self.seen[-2:], key=repr)

    async def metadata(self):
        names = self.rng.choice((None, ["orders"], TOPICS, ["orders", "missing"]))
        topics = names and [MetadataRequestTopic(name=name) for name in names]
        self.seen.append(
            (
                await self.client.request(
                    "Metadata", 9, topics=topics, include_topic_authorized_operations=True
                )
            ).topics
        )

    async def change_acls(self):
        authorizer = self.broker.authorizer
        if len(authorizer.acls):
            await authorizer.delete([AclFilter()], authorizer.deletion_candidates([AclFilter()]))
        else:
            await self.other.request(
                "CreateAcls", creations=[AclCreation(TOPIC, "bills", LITERAL, "User:x", "*", ALL, ALLOW)]
            )

    async def change_quota(self):
        rate = self.rng.choice((1e9, 300.0))
        entry = quota_entry({"user": None}, consumer_byte_rate=rate, producer_byte_rate=rate / 3)
        await self.other.request("AlterClientQuotas", entries=[entry])

    async def change_faults(self):
        self.faults.clear()
        self.faults.on(self.rng.choice(("Fetch", "Metadata", "Produce")), topic="orders", times=2).fail(
            "LEADER_NOT_AVAILABLE"
        )

    async def run(self):
        weights = {self.produce: 8, self.fetch: 16, self.metadata: 8, self.wait_for_records: 3}
        weights |= dict.fromkeys((self.change_acls, self.change_quota, self.change_faults), 1)
        await self.other.request(
            "AlterClientQuotas",
            entries=[quota_entry({"user": None}, consumer_byte_rate=300.0, producer_byte_rate=100.0)],
        )
        # Every seed has the same number of each step, so that none leaves a cache or a feature unused.
        steps = [step for step, weight in weights.items() for _ in range(7 * weight)]
        self.rng.shuffle(steps)
        for step in steps:
            await trio.sleep_until(trio.current_time() // 1 + 1)
            await step()


def observe(seed, codec, caplog):
    world, requests, observed, cached = seeded_world(), Requests(), {}, Counter()
    faults = Faults(requests)
    wrappers = [
        faults.wrap_handler,
        lambda bound: Hooks(on_cached=lambda *_: cached.update([bound.api.name])),
    ]

    async def main():
        async with (
            running_broker(
                world.host("b"), SETTINGS | {"pykbroker.codec": codec}, wrappers=wrappers
            ) as broker,
            await connect(world, "b") as client,
            await connect(world, "b", "other") as other,
        ):
            for topic in TOPICS:
                await create_topic(client, topic, 2)
            history = History(seed, broker, faults, client, other)
            await history.run()
            faults.clear()
            traffic = broker.metrics.traffic
            observed["responses"] = history.seen
            observed["topics"] = [
                [getattr(each, name) for name in TopicTraffic.__slots__] for each in traffic.topics.values()
            ]
            observed["counts"] = {name: each.count for name, each in traffic.requests().items()}

    caplog.clear()
    with caplog.at_level(logging.WARNING):
        world.run(main)
    observed["log"] = [each.getMessage() for each in caplog.records if "Authorization" in each.getMessage()]
    observed["requests"] = [
        (each.api, each.version, each.client_id, each.body, each.faults, each.errors) for each in requests
    ]
    return observed, cached


@pytest.mark.slower(keep=1)
@pytest.mark.parametrize("seed", range(4))
def test_cached_requests_are_observed_like_plain_ones(seed, caplog, monkeypatch):
    monkeypatch.setattr("pykbroker.api.fetching.cached.UNCACHED_FETCHES", 0)
    monkeypatch.setattr("pykbroker.api.producing.cached.UNCACHED_PRODUCES", 0)
    (expected, unused), (observed, cached) = (
        observe(seed, codec, caplog) for codec in ("construct", "generated")
    )
    for name, value in expected.items():
        assert observed[name] == value, name
    assert not unused
    assert min(cached["Produce"], cached["Fetch"], cached["Metadata"]) > 5, (
        "the history hardly used the caches"
    )
    assert observed["log"]
    throttled = {
        type(each).__name__ for each in observed["responses"] if getattr(each, "throttle_time_ms", 0)
    }
    assert throttled == {"ProduceResponse", "FetchResponse"}
