"""A broker that is not the controller forwards admin requests to the controller."""

from __future__ import annotations

from typing import Any

import pytest
import trio

from pykbroker.core.security.acls import ALLOW, LITERAL
from pykbroker.core.security.operations import AclOperation, ResourceType
from tests.support.handlers.quota_requests import quota_entry
from tests.support.world.cluster import Cluster
from tests.support.world.decorators import on_cluster
from wire.errors import ErrorCode
from wire.messages.alter_partition_reassignments import ReassignablePartition, ReassignableTopic
from wire.messages.create_acls import AclCreation
from wire.messages.create_partitions import CreatePartitionsTopic
from wire.messages.create_topics import CreatableTopic
from wire.messages.elect_leaders import TopicPartitions
from wire.schema import has_error

SESSION_S = 6


def create_topics_fields(name: str, replicas: int = 3) -> dict[str, Any]:
    requested = CreatableTopic(name=name, num_partitions=1, replication_factor=replicas)
    return {"topics": [requested], "timeout_ms": 10_000}


@on_cluster(brokers=4)
async def test_every_broker_forwards_admin_requests(cluster: Cluster) -> None:
    for each in cluster.others(cluster.controller):
        created = await cluster.request(each, "CreateTopics", **create_topics_fields("t"))
        assert created.topics[0].error_code == 0, created
        assert created.topics[0].topic_id == cluster.brokers[each].metadata.image.topics["t"].topic_id
        grown = [CreatePartitionsTopic(name="t", count=2, assignments=None)]
        response = await cluster.request(each, "CreatePartitions", topics=grown, timeout_ms=10_000)
        assert response.results[0].error_code == 0, response
        replicas = cluster.partition("t").replicas
        moved = [
            ReassignablePartition(
                partition_index=0, replicas=[({*range(4)} - {*replicas}).pop(), *replicas[:2]]
            )
        ]
        requested = [ReassignableTopic(name="t", partitions=moved)]
        response = await cluster.request(
            each, "AlterPartitionReassignments", topics=requested, timeout_ms=10_000
        )
        assert [row.error_code for row in response.responses[0].partitions] == [0], response
        response = await cluster.request(each, "ListPartitionReassignments", topics=None, timeout_ms=10_000)
        assert response.error_code == 0
        partitions = [TopicPartitions(topic="t", partitions=[1])]
        response = await cluster.request(each, "ElectLeaders", topic_partitions=partitions, timeout_ms=10_000)
        assert has_error(response, ErrorCode.ELECTION_NOT_NEEDED), response
        deleted = await cluster.request(each, "DeleteTopics", 5, topic_names=["t", "none"], timeout_ms=10_000)
        assert [row.error_code for row in deleted.responses] == [0, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION]


@pytest.mark.parametrize("uses_old_controller", [True, False])
@on_cluster()
async def test_forwarding_works_across_a_controller_failover(
    cluster: Cluster, uses_old_controller: bool
) -> None:
    """The client uses either the old controller after it resumes, or another broker during the election."""
    former = cluster.controller
    broker_id = former if uses_old_controller else cluster.others(former)[0]
    async with await cluster.connect(broker_id) as client:
        if uses_old_controller:
            cluster.pause(former)
            await trio.sleep(2 * SESSION_S)
            cluster.resume(former)
            await cluster.wait_until(lambda: cluster.brokers[former].controller_id not in (former, -1))
        else:
            cluster.kill(former)
        created = await client.request("CreateTopics", **create_topics_fields("t", 2))
        assert created.topics[0].error_code == 0, created


@on_cluster()
async def test_forwarded_request_is_not_forwarded_again(cluster: Cluster) -> None:
    broker_id = cluster.others(cluster.controller)[0]
    async with await cluster.connect(broker_id, "broker-7-pykbroker.internal-forwarding") as client:
        rejected = await client.request("CreateTopics", **create_topics_fields("t"))
    assert rejected.topics[0].error_code == ErrorCode.NOT_CONTROLLER


async def create_via_other_broker(cluster: Cluster) -> int:
    """Send CreateTopics to a broker that is not the controller, and return the error code."""
    broker_id = cluster.others(cluster.controller)[0]
    response = await cluster.request(broker_id, "CreateTopics", **create_topics_fields("t"))
    return int(response.topics[0].error_code)


@on_cluster()
async def test_forwarding_does_not_bypass_the_controller_mutation_quota(cluster: Cluster) -> None:
    limited = quota_entry({"client-id": "test"}, controller_mutation_rate=1.0)
    response = await cluster.request(0, "AlterClientQuotas", entries=[limited], validate_only=False)
    assert response.entries[0].error_code == 0
    await cluster.wait_until(
        lambda: all(each.security.quotas is not None for each in cluster.brokers.values())
    )
    assert await create_via_other_broker(cluster) == ErrorCode.NOT_CONTROLLER


PERMISSIVE_AUTHORIZER = {
    "authorizer.class.name": "kafka.security.authorizer.AclAuthorizer",
    "allow.everyone.if.no.acl.found": "true",
}


@pytest.mark.parametrize(
    ("host", "code"),
    [
        ("*", ErrorCode.NONE),
        ("client", ErrorCode.NOT_CONTROLLER),
        ("elsewhere", ErrorCode.TOPIC_AUTHORIZATION_FAILED),
    ],
)
@on_cluster(PERMISSIVE_AUTHORIZER)
async def test_forwarding_respects_the_clients_acls(cluster: Cluster, host: str, code: ErrorCode) -> None:
    """The ACL allows the creation from any host, only from the client's host, or only from another host."""
    create, cluster_action = AclOperation.CREATE, AclOperation.CLUSTER_ACTION
    permissions = [
        (ResourceType.TOPIC, "t", create, host),
        (ResourceType.CLUSTER, "kafka-cluster", create, host),
    ]
    acls = [
        AclCreation(
            resource_type=kind,
            resource_name=name,
            resource_pattern_type=LITERAL,
            principal="User:*",
            host=source,
            operation=operation,
            permission_type=ALLOW,
        )
        for kind, name, operation, source in [
            *permissions,
            (ResourceType.CLUSTER, "kafka-cluster", cluster_action, "*"),
        ]
    ]
    response = await cluster.request(0, "CreateAcls", creations=acls)
    assert not any(each.error_code for each in response.results)
    await cluster.wait_until(
        lambda: all(len([*each.authorizer.acls.patterns()]) == 2 for each in cluster.brokers.values())
    )
    assert await create_via_other_broker(cluster) == code
