"""pykbroker authorizes like Apache Kafka, for every API and permission, and for existing and missing resources.

To record Kafka's results again: python -m tests.programs.acl_matrix.record 4.4.0
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any, NamedTuple

import pytest
import trio

from pykbroker.api.context import Context
from pykbroker.api.dispatching.bound_apis import BoundApi
from pykbroker.api.served_versions import APIS
from pykbroker.assembly.broker import Broker
from pykbroker.config.broker import BrokerConfig
from pykbroker.core.security.principals import Principal
from pykbroker.testing.broker import TEST_DEFAULTS
from pykbroker.testing.simulated.client import Client
from pykbroker.testing.simulated.world import MemoryWorld
from tests.programs.acl_matrix import matrix
from tests.programs.acl_matrix.matrix import ADMIN, Results, collect, results_by_user
from tests.support.paths import ROOT
from tests.support.seeds import seeded_world
from tests.support.world.broker import PATHS

NEWEST, WITH_ZOOKEEPER = "4.4.0", "3.9.2"
MIN_CELLS = 1500
AUTHORIZER = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": f"User:{ADMIN}",
    "listeners": "PLAINTEXT://b:9092",
    "group.streams.topology.description.plugin.class": (  # as on the recorded Kafka
        "org.apache.kafka.server.streams.InMemoryTopologyDescriptionPlugin"
    ),
}


def client_id_as_principal(bound: BoundApi) -> Callable[..., Any]:
    """Wrap a handler so that an ApiVersions request sets the connection's principal to its client ID."""
    handle = bound.handle

    def handle_request(ctx: Context, request: Any) -> Any:
        if bound.api.name == "ApiVersions":
            ctx.connection.principal = Principal("User", ctx.client_id or "")
        return handle(ctx, request)

    return handle_request


class InMemoryBroker(matrix.Broker):
    """A pykbroker under test, on an in-memory network."""

    def __init__(self, world: MemoryWorld) -> None:
        self._network = world.host("client").world.network
        super().__init__()

    async def connect(self, user: str) -> Client:
        client = await Client.connect(self._network, "b", 9092, user)
        await client.request("ApiVersions")
        return client

    async def pause(self) -> None:
        await trio.sleep(0.1)


def run_matrix(tested_versions: Callable[[str], set[int]]) -> Results:
    """Run the matrix against a new pykbroker."""
    world = seeded_world()
    config = BrokerConfig(TEST_DEFAULTS | AUTHORIZER)
    broker = Broker(config, PATHS, world.host("b").world, wrappers=[client_id_as_principal])
    results: Results = {}

    async def main() -> None:
        ready = trio.Event()
        async with trio.open_nursery() as nursery:
            nursery.start_soon(broker.run, ready.set)
            await ready.wait()
            results.update(await collect(InMemoryBroker(world), tested_versions))
            broker.stop()

    world.run(main)
    return results


def in_one_version(recorded: Results, choose: Callable[[Iterable[int]], int]) -> Results:
    """Return the recorded results of one chosen version of each API."""
    chosen = {api: choose(found) for api, found in versions(recorded).items()}
    return {line: each for line, each in recorded.items() if version_of(line) == chosen[api_of(line)]}


def versions(recorded: Results) -> dict[str, set[int]]:
    """Return the recorded versions of each API."""
    found: dict[str, set[int]] = {}
    for line in recorded:
        found.setdefault(api_of(line), set()).add(version_of(line))
    return found


def api_of(line: str) -> str:
    return line.split()[0]


def version_of(line: str) -> int:
    return int(line.rpartition(" v")[2].split(",")[0])


class KnownDifference(NamedTuple):
    """A deliberate difference from Kafka.

    Attributes:
        name: Its entry in docs/reference/all-differences.md.
        lines: The prefix of the affected requests.
        ours: A substring of pykbroker's result.
        kafka: The Kafka versions that differ.
    """

    name: str
    lines: str
    ours: str
    kafka: tuple[str, ...] = (NEWEST, WITH_ZOOKEEPER)


TOPIC_DENIED = "TOPIC_AUTHORIZATION_FAILED"
KNOWN_DIFFERENCES = (
    KnownDifference("auto-creation-returns-leader", "Metadata v0, absent", "topics.error_code=NONE"),
    KnownDifference("topic-deletion-permission", "DeleteTopics", TOPIC_DENIED, (NEWEST,)),
    KnownDifference("authorization-before-lookup", "OffsetDelete v0, absent", TOPIC_DENIED),
    KnownDifference("authorization-before-lookup", "DeleteShareGroupOffsets v0, absent", TOPIC_DENIED),
    KnownDifference("share-fetch-unknown-topic", "ShareFetch", "UNKNOWN_TOPIC_ID"),
    *(
        KnownDifference(
            "external-controller-requests", api, "error_code=CLUSTER_AUTHORIZATION_FAILED", (WITH_ZOOKEEPER,)
        )
        for api in ("LeaderAndIsr", "StopReplica", "UpdateMetadata")
    ),
)


class Difference(NamedTuple):
    """A request, the differing results of Kafka and pykbroker, and the users that get them."""

    line: str
    kafka: str
    ours: str
    users: tuple[str, ...]

    def __str__(self) -> str:
        some = " ".join(self.users[:8])
        return f"{self.line}: Kafka: {self.kafka}; pykbroker: {self.ours}; to {len(self.users)}: {some}"

    def matches(self, each: KnownDifference, version: str) -> bool:
        return version in each.kafka and self.line.startswith(each.lines) and each.ours in self.ours


def differences(ours: Results, theirs: Results, newer: Results) -> list[Difference]:
    """Where Kafka 3.9 and 4.x respond differently, pykbroker responds like 4.x ("authorization-as-in-kafka-4")."""
    by_newer: dict[tuple[str, str], set[str]] = {}
    for line, results in newer.items():
        for user, result in results_by_user(results).items():
            by_newer.setdefault((without_version(line), user), set()).add(result)
    found = []
    for line, results in theirs.items():
        pairs: dict[tuple[str, str], list[str]] = {}
        here = results_by_user(ours[line])
        for user, result in results_by_user(results).items():
            if here[user] != result and here[user] not in by_newer.get((without_version(line), user), ()):
                pairs.setdefault((result, here[user]), []).append(user)
        found += [Difference(line, *pair, tuple(users)) for pair, users in pairs.items()]
    return found


def without_version(line: str) -> str:
    """Return a request's label without its version."""
    request, _, rest = line.rpartition(" v")
    return request + rest.partition(",")[2]


@pytest.mark.timeout(1200)  # 10 s of CPU time, which takes much longer on a busy machine
def test_authorization_results_match_kafkas() -> None:
    """Each API is tested in its newest version against Kafka 4, and in its oldest version against Kafka 3.9."""
    newest = matrix.read(NEWEST)
    recorded = {
        NEWEST: in_one_version(newest, max),
        WITH_ZOOKEEPER: in_one_version(matrix.read(WITH_ZOOKEEPER), min),
    }
    tested_versions = versions(recorded[NEWEST] | recorded[WITH_ZOOKEEPER])
    ours = run_matrix(lambda api: tested_versions.get(api, set()))
    used = set()
    unexpected = []
    for version, theirs in recorded.items():
        for each in differences(ours, theirs, {} if version == NEWEST else newest):
            reason = next((one for one in KNOWN_DIFFERENCES if each.matches(one, version)), None)
            if reason is None:
                unexpected.append(f"{version}, {each}")
            used.add(reason)
    assert not unexpected, "\n".join(unexpected)
    assert used == {*KNOWN_DIFFERENCES}, "some known differences no longer occur"


def test_known_differences_are_documented() -> None:
    explained = (ROOT / "docs/reference/all-differences.md").read_text()
    for name in {"authorization-as-in-kafka-4", *(each.name for each in KNOWN_DIFFERENCES)}:
        assert f"\n| {name} |" in explained


def test_every_api_with_permissions_has_recorded_results() -> None:
    tested_versions = {*versions(matrix.read(NEWEST)), *versions(matrix.read(WITH_ZOOKEEPER))}
    missing = {api.name for api in APIS if api.permissions} - tested_versions
    assert not missing, "add a Case to requests.py, and record Kafka's results with record.py"
    assert matrix.cell_count(matrix.read(NEWEST)) >= MIN_CELLS
