"""In every supported version, a cache takes repeated requests, and responds as construct and the handler do."""

from __future__ import annotations

import pytest

from pykbroker.api.dispatch import cache_type_of
from pykbroker.api.dispatching.bound_apis import Hooks
from pykbroker.api.fetching.request import FIRST_WITH_ZSTD
from pykbroker.api.served_versions import APIS
from tests.support.handlers.dispatch_server import Server, closing, metadata_frame, produce_frame
from tests.support.handlers.handler_client import encode_request
from tests.support.handlers.storage_broker import batch, topic_id
from wire.messages.fetch import FetchPartition, FetchRequest, FetchTopic


def fetch_frame(version):
    partitions = [FetchPartition(partition=index, partition_max_bytes=1000) for index in range(2)]
    topics = [FetchTopic("t", topic_id("t"), partitions)]
    return encode_request(version, FetchRequest(min_bytes=1, max_bytes=10_000, topics=topics))


FRAMES = {
    "Produce": lambda version: produce_frame(("t", 0, batch(b"a")), version=version),
    "Fetch": fetch_frame,
    "Metadata": lambda version: metadata_frame("t", version=version),
}
VERSIONS = [
    (api.name, each) for api in APIS if cache_type_of(api) for each in range(api.lowest, api.highest + 1)
]


@pytest.mark.parametrize(
    ("api", "version"), [each for each in VERSIONS if each[0] != "Fetch" or each[1] >= FIRST_WITH_ZSTD]
)
async def test_cached_response_equals_that_of_the_handler(tmp_path, api, version):
    cached, plain, hits = Server(tmp_path / "cached"), Server(tmp_path / "plain", uses_construct=True), []
    cached.dispatcher.set_wrappers(lambda bound: Hooks(on_cached=lambda *_: hits.append(bound.api.name)))
    with closing(cached, plain):
        for server in cached, plain:
            server.send(
                produce_frame(("t", 0, batch(b"first")), ("t", 1, batch(b"second"))), server.connect()
            )
        for _ in range(3):
            assert cached.send(FRAMES[api](version)) == plain.send(FRAMES[api](version))
    assert hits.count(api) >= 2
