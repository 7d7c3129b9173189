"""The ACL matrix on a cluster, while a node's metadata and its replicas disagree about a topic.

A user whom the settled cluster denies a request must get, at any moment of a topic's life, either that denial or the
response for a topic that does not exist.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping
from enum import Enum, auto

import pytest
import trio

from pykbroker.api.dispatching.bound_apis import call_handler
from pykbroker.api.served_versions import APIS
from pykbroker.core.cluster.image import EMPTY_MAP
from pykbroker.core.security.operations import ResourceType
from pykbroker.core.security.principals import Principal
from tests.programs.acl_matrix import matrix
from tests.programs.acl_matrix.matrix import ADMIN, MESSAGES, prepare, summarize
from tests.programs.acl_matrix.profiles import PREFIX, profiles
from tests.programs.acl_matrix.requests import CASES, Case, Names, request_of
from tests.support.world.acls import AUTHORIZER
from tests.support.world.broker import create_broker
from tests.support.world.cluster import Cluster
from tests.support.world.decorators import in_world
from wire.messages.create_topics import CreatableReplicaAssignment, CreatableTopic

SETTINGS = AUTHORIZER | {"super.users": f"User:ANONYMOUS;User:{ADMIN}", "auto.create.topics.enable": "false"}
USERS = [name for name in profiles() if "-topic-" in name]
HIGHEST = {api.name: api.highest for api in APIS}
TOPIC_APIS = {
    *(api.name for api in APIS if any(need.resource_type is ResourceType.TOPIC for need in api.permissions)),
    "ShareFetch",
    "StreamsGroupHeartbeat",
}
TOPIC_CASES = [case for case in CASES if case.api in TOPIC_APIS and case.versions[1] >= HIGHEST[case.api]]
CREATED, DELETED, RECREATED = (f"{PREFIX}{name}" for name in ("created", "deleted", "recreated"))


class Delivery(Enum):
    """What a node does with one kind of request from the controller."""

    NORMAL = auto()
    BLOCKED = auto()  # This also blocks the controller's later requests.
    IGNORED = auto()  # The node responds without executing it.


class LaggingCluster(Cluster):
    """A cluster whose node `lagging` handles the controller's requests as `deliveries` says.

    The client ID of a user's ApiVersions request becomes the principal of its connection.
    """

    lagging = None
    deliveries: Mapping[str, Delivery] = EMPTY_MAP

    def new_broker(self, broker_id, overrides=EMPTY_MAP):
        settings = {"broker.id": str(broker_id), **self.settings}
        return create_broker(self.host(broker_id), settings, self.paths, wrappers=[self.wrap])

    def wrap(self, bound):
        handle = bound.handle

        def authenticate(ctx, request):
            if ctx.client_id in (ADMIN, *profiles()):
                ctx.connection.principal = Principal("User", ctx.client_id)
            return handle(ctx, request)

        async def deliver(ctx, request):
            def delivery():
                return self.deliveries.get(bound.api.name) if ctx.broker.id == self.lagging else None

            await self.wait_until(lambda: delivery() is not Delivery.BLOCKED)
            if delivery() is Delivery.IGNORED:
                return bound.cls()
            return await call_handler(handle, ctx, request)

        if bound.api.name in ("LeaderAndIsr", "UpdateMetadata", "StopReplica"):
            return deliver
        return authenticate if bound.api.name == "ApiVersions" else handle

    async def create_on(self, name, broker_id):
        assignments = [CreatableReplicaAssignment(partition_index=0, broker_ids=[broker_id])]
        topic = CreatableTopic(name=name, num_partitions=-1, replication_factor=-1, assignments=assignments)
        await self.request_controller("CreateTopics", topics=[topic], timeout_ms=10_000)

    def names(self, topic):
        """Return the resources of a request about a topic that the controller knows."""
        image = self.brokers[self.controller].metadata.image
        return Names(topic, image.topics[topic].topic_id, topic, topic)


class Node(matrix.Broker):
    def __init__(self, cluster, broker_id):
        super().__init__()
        self._cluster = cluster
        self._id = broker_id

    async def connect(self, user):
        client = await self._cluster.connect(self._id, user)
        await client.request("ApiVersions")
        return client

    async def pause(self):
        await trio.sleep(0.1)

    async def result(self, user, case, names):
        request = request_of(case, MESSAGES[case.api][0], names)
        response = await self.send(user, request, HIGHEST[case.api])
        return " ".join(sorted({*summarize(response, names)}))


async def settled_denials(cluster, node):
    """Return the acceptable results of each case and user that lacks a permission for the case's topic."""
    found = {}
    await cluster.create_on(f"{PREFIX}settled", cluster.lagging)
    for position, case in enumerate(TOPIC_CASES):
        for user in USERS:
            topic = f"{PREFIX}settled"
            if case.api == "DeleteTopics":
                topic = f"{PREFIX}deleted-{position}-{user}"
                await cluster.create_on(topic, cluster.lagging)
            denied = await node.result(user, case, cluster.names(topic))
            if "TOPIC_AUTHORIZATION_FAILED" in denied:
                absent = f"{PREFIX}absent"
                missing = await node.result(user, case, Names(absent, b"\1" * 16, absent, absent))
                found[position, user] = {denied, missing}
    return found


async def violations(node, denials, names):
    """Return the results that are not acceptable, each with the users that got it."""
    found = defaultdict(list)
    for (position, user), acceptable in denials.items():
        result = await node.result(user, TOPIC_CASES[position], names)
        if result not in acceptable:
            found[f"{names.topic}, {TOPIC_CASES[position]}: {result}"].append(user)
    return dict(found)


LAGS = {
    "no request arrives": {"LeaderAndIsr": Delivery.BLOCKED, "UpdateMetadata": Delivery.BLOCKED},
    "the metadata is late": {"UpdateMetadata": Delivery.IGNORED},
    "new replicas are late": {"LeaderAndIsr": Delivery.IGNORED},
    "old replicas stop late": {"StopReplica": Delivery.IGNORED},
}


async def start_lagging_node(cluster):
    cluster.lagging = cluster.others(cluster.controller)[0]
    node = Node(cluster, cluster.lagging)
    await prepare(node)
    return node


async def start_change(cluster, nursery, change, topic, *arguments):
    """Start creating or deleting a topic, and return once the controller and the lagging node have done what they can."""
    metadata = cluster.brokers[cluster.controller].metadata
    was_known = topic in metadata.image.topics
    nursery.start_soon(change, topic, *arguments)
    await cluster.wait_until(lambda: (topic in metadata.image.topics) != was_known)
    await trio.sleep(0.5)


@pytest.mark.parametrize("lag", LAGS)
@in_world()
async def test_denied_request_stays_denied_while_topics_are_created_and_deleted(world, lag):
    async with LaggingCluster.running(world, 3, **SETTINGS) as cluster, trio.open_nursery() as changes:
        node = await start_lagging_node(cluster)
        denials = await settled_denials(cluster, node)
        for topic in (DELETED, RECREATED):
            await cluster.create_on(topic, cluster.lagging)
        resources = [cluster.names(DELETED), cluster.names(RECREATED)]

        cluster.deliveries = LAGS[lag]
        for topic in (DELETED, RECREATED):
            await start_change(cluster, changes, cluster.delete_topic, topic)
        found = {}
        for names in resources:
            found |= await violations(node, denials, names)

        for topic in (CREATED, RECREATED):
            await start_change(cluster, changes, cluster.create_on, topic, cluster.lagging)
            resources.append(cluster.names(topic))
        for names in resources:
            found |= await violations(node, denials, names)
        changes.cancel_scope.cancel()

    assert {"Produce", "ShareFetch", "DeleteTopics by id"} <= {str(TOPIC_CASES[at]) for at, _ in denials}
    assert not found, "\n".join(f"{result} to {users}" for result, users in found.items())


@in_world()
async def test_permitted_producer_reaches_a_new_replica_before_the_metadata_has_its_topic(world):
    async with LaggingCluster.running(world, 3, **SETTINGS) as cluster:
        node = await start_lagging_node(cluster)
        cluster.deliveries = LAGS["the metadata is late"]
        await cluster.create_on(CREATED, cluster.lagging)
        assert CREATED not in cluster.brokers[cluster.lagging].metadata.image.topics
        result = await node.result("only-topic-write", Case("Produce"), cluster.names(CREATED))
    assert "partition_responses.error_code=NONE" in result
